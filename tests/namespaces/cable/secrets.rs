//! Plants a secret in every kind of configuration item, runs programs that repeat it, and searches every output for it.

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, Testbed};
use hearth_lab::ConfigFiles;

/// The prefix of every planted secret. Some secrets are ordinary words, which are masked by a different rule than the
/// others.
const SECRET_PREFIX: &str = "hush";
const CONFIG_DIRECTORY: &str = "/mnt/ha.d";

/// A script that fails while `/mnt/ha.d/fail` exists, and then prints its arguments, parameters and input. As the fence
/// agent and as the hook, it always fails.
const ECHOING_AGENT: &str = r#"#!/bin/sh
run=/run/parrot-$(basename "$0")
for action; do :; done
case $action in
meta-data | metadata) exit 1 ;;
status) if [ -e "$run" ]; then echo running; else echo stopped; fi; exit ;;
stop) rm -f "$run"; exit ;;
esac
if [ -e /mnt/ha.d/fail ] || basename "$0" | grep -qx -e fence_parrot -e curl; then
	echo "parrot cannot use" "$@" "$HA_API_TOKEN" "$CRM_alert_recipient" $(sed -n 's/^passwd=//p') >&2
	exit 1
fi
: >"$run"
case $* in *where*) echo here ;; esac
"#;
const ALERT_SCRIPT: &str = "#!/bin/sh\nenv | grep _alert_ | grep -v ^CRM_alert_recipient >>/mnt/log/alerts\n\
                      echo \"$CRM_alert_recipient\" >>/mnt/ha.d/recipient\n";

const HARESOURCES_WITH_SECRETS: &str =
    "a 10.77.0.50/24/eth0 assigned::/mnt/ha.d/resource.d/cloud::--token=hush-provider-1 \
    prefers::/mnt/ha.d/resource.d/redis-cli::-a::hushprefers::ping \
    prefers::http://127.0.0.1:9/health?api_key=hush-url-2 \
    notify::/mnt/ha.d/resource.d/curl::-u::ops:hushhook
a db::--password=hush-script-3 check::/mnt/ha.d/resource.d/mysqladmin::-phushcheck::ping
a 10.77.0.51/24/eth0 needs::/mnt/ha.d/resource.d/ldapsearch::-w::hush\"needs
everybody 192.0.2.54/32/lo needs::/mnt/ha.d/resource.d/snmpget::-c::hushanycast
";
const HA_CF_WITH_SECRETS: &str = "env API_TOKEN=hush-env-4
alert /mnt/ha.d/resource.d/scribe https://chat.example.org/hooks/hush-webhook-5
alert /mnt/ha.d/resource.d/post https://chat.example.org/hushalert
stonith_host * /mnt/ha.d/resource.d/fence_parrot pcmk_host_list=a,b passwd=hushfence
fall 1 prefers::/mnt/ha.d/resource.d/redis-cli::-a::hushprefers::ping
timeout monitor 20s prefers::/mnt/ha.d/resource.d/redis-cli::-a::hushprefers::ping
monitor 200ms
monitor 200ms assigned
logfile /mnt/log/file
debugfile /mnt/log/debug
record 8M
";
const CRM_WITH_SECRET: &str = "primitive app heartbeat:app params 1=\"--secret=hush-crm-6\"\n";

/// The `hearth` commands whose stdout and stderr are searched for secrets. The configuration directory is appended
/// after a trailing `-d`.
const CHECKED_COMMANDS: [&str; 19] = [
    "status",
    "status --json",
    "list",
    "timeline --verbose",
    "timeline --json",
    "why 10.77.0.50",
    "why db",
    "history",
    "history 2",
    "alert test",
    "reload",
    "check -d",
    "check --json -d",
    "rollback --dry-run -d",
    "rollback --dry-run --json -d",
    "configure show -d",
    "simulate --config /mnt/ha.d/resources.crm",
    "replay /mnt/state/recording",
    "report - -d",
];

fn run_shell(testbed: &Testbed, node: &str, script: &str) -> String {
    let output = testbed.cluster.lab.host(node).unwrap().command("sh").args(["-c", script]).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn run_hearth(testbed: &Testbed, node: &str, command: &str) -> String {
    let program = crate::testbed::programs().hearth;
    let command =
        command.strip_suffix("-d").map_or(command.to_owned(), |prefix| format!("{prefix}-d {CONFIG_DIRECTORY}"));
    let output =
        run_shell(testbed, node, &format!("HEARTH_RECORDING=/mnt/state/recording {} {command}", program.display()));
    assert!(!output.is_empty() && !output.contains("Usage:"), "hearth {command}: {output}");
    output
}

#[test]
#[ignore = "needs root: ./run test"]
fn no_output_contains_a_planted_secret() {
    let agent_names =
        ["cloud", "redis-cli", "curl", "db", "app", "mysqladmin", "ldapsearch", "snmpget", "post", "fence_parrot"];
    let scripts = agent_names.map(|name| (name, ECHOING_AGENT)).into_iter().chain([("scribe", ALERT_SCRIPT)]);
    let scripts = scripts.map(|(name, text)| (name.to_owned(), text.to_owned())).collect();
    let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), scripts, ..ConfigFiles::default() };
    files.authkeys = "auth 1\n1 sha256 hush-key-of-this-cluster\n".into();
    files.ha_cf.push_str("record 8M\n");
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();

    let (ha_cf, haresources) =
        (testbed.files.ha_cf.replace("record 8M\n", HA_CF_WITH_SECRETS), HARESOURCES_WITH_SECRETS.into());
    testbed
        .cluster
        .write_config(
            "a",
            &ConfigFiles { ha_cf, haresources, crm: Some(CRM_WITH_SECRET.into()), ..testbed.files.clone() },
        )
        .unwrap();

    let mut outputs = Vec::new();
    for command in ["apply --dry-run --json -d", "apply --yes -d"] {
        outputs.push((format!("hearth {command}"), run_hearth(&testbed, "a", command)));
    }
    // A check runs only after the resource before it has started.
    testbed.wait_for_status("a", "all groups are running", |status| {
        status.groups.iter().filter(|group| group.state == "started").count() == 4
    });

    for node in ["a", "b"] {
        run_shell(&testbed, node, ": >/mnt/ha.d/fail");
    }
    for failure in ["check-failed", "hook-failed", "mysqladmin", "fence_parrot", "--token=*"] {
        let has_failed = |line: &str| line.contains(failure) && line.contains("parrot cannot use");
        // The failing checks may move a group before its own failure shows.
        let is_logged = |node: &&str| run_shell(&testbed, node, "cat /mnt/log/debug").lines().any(has_failed);
        testbed.wait_for_status("a", failure, |_| ["a", "b"].iter().any(is_logged));
    }

    for node in ["a", "b"] {
        outputs.extend(
            CHECKED_COMMANDS
                .map(|command| (format!("hearth {command} on {node}"), run_hearth(&testbed, node, command))),
        );
        let readable =
            "find /mnt/ha.d/ha.cf /mnt/ha.d/haresources /mnt/ha.d/resources.crm /mnt/state /run -type f -perm -004";
        for script in [
            "cat /mnt/log/* /mnt/state/events/* /mnt/state/state /mnt/state/log /mnt/state/served /mnt/state/hooks.json",
            &format!("{readable} -exec grep -aH '' {{}} +"),
            "find /run /mnt/state; find /sys/fs/cgroup -path '*/hearth-*' -name 'db*'",
        ] {
            outputs.push((format!("`{script}` on {node}"), run_shell(&testbed, node, script)));
        }
    }

    let find_leaks = |(source, text): &(String, String)| {
        let leaking = text.lines().filter(|line| line.contains(SECRET_PREFIX));
        leaking.take(3).map(|line| format!("{source}: {line}\n")).collect::<String>()
    };
    let leaks: String = outputs.iter().map(find_leaks).collect();
    assert!(leaks.is_empty(), "{leaks}");

    // The programs get the real values, and the masked name of a resource is accepted in commands.
    assert_eq!(
        run_shell(&testbed, "a", "head -n 1 /mnt/ha.d/recipient"),
        "https://chat.example.org/hooks/hush-webhook-5\n"
    );
    assert_eq!(run_shell(&testbed, "b", "cat /mnt/ha.d/haresources"), HARESOURCES_WITH_SECRETS);
    testbed.run_command("a", &["why", "db::--password=*************"]);
}
