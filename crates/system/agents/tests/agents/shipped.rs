//! Runs every script in resources/heartbeat through the runner. Tests that change addresses, routes or filters run in a
//! child with a private network namespace. Needs root.

use crate::namespaces::run_in_namespaces;
use crate::support::*;
use hearth_types::{OpAction, OpOutcome};
use std::fs;
use std::future::Future;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// Runs `body` in a child whose network has only a loopback device and the veth pair `v0`, `v1`.
fn in_network_namespace(body: impl Future<Output = ()>) {
    let links = "ip link set lo up && ip link add v0 type veth peer name v1 && ip link set v0 up && ip link set v1 up";
    run_in_namespaces(&["--net"], || assert!(run_shell(links)), body);
}

fn run_shell(command: &str) -> bool {
    Command::new("sh").args(["-c", command]).status().expect("sh").success()
}

fn stdout_of(command: &str) -> String {
    let output = Command::new("sh").args(["-c", command]).output().expect("sh");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a probe, start, monitor and stop cycle, and checks that repeated starts and stops succeed.
async fn assert_lifecycle(site: &TestSite, agent: &str, args: &[&str]) {
    use OpAction::{Monitor, Probe, Start, Stop};
    for (action, outcome) in [
        (Probe, OpOutcome::NotRunning),
        (Stop, OpOutcome::Ok),
        (Start, OpOutcome::Ok),
        (Monitor, OpOutcome::Ok),
        (Start, OpOutcome::Ok),
        (Stop, OpOutcome::Ok),
        (Probe, OpOutcome::NotRunning),
        (Stop, OpOutcome::Ok),
    ] {
        assert_eq!(site.run(heartbeat_request(action, agent, args)).await, outcome, "{agent} {action}");
    }
}

#[test]
fn scripts_are_executable_and_function_libraries_are_not() {
    let mut names = Vec::new();
    for entry in fs::read_dir(repository_root().join("resources/heartbeat")).expect("the directory").flatten() {
        if entry.file_name() == "README" {
            continue;
        }
        let mode = entry.metadata().expect("its metadata").permissions().mode();
        let name = entry.file_name().to_string_lossy().into_owned();
        assert_eq!(mode & 0o111 != 0, !["shellfuncs", "assigned-functions"].contains(&name.as_str()), "{name}");
        assert!(run_shell(&format!("sh -n {}", entry.path().display())), "{name}");
        names.push(name);
    }
    names.sort();

    let tested = [
        "Delay",
        "Filesystem",
        "IPaddr",
        "IPaddr2",
        "IProute",
        "IPrule",
        "IPsrcaddr",
        "MailTo",
        "SendArp",
        // tests/namespaces/clouds/run tests these five.
        "assigned-aws",
        "assigned-azure",
        "assigned-functions",
        "assigned-hcloud",
        "assigned-openstack",
        // containers.rs tests these two.
        "compose",
        "container",
        "portblock",
        "sample",
        "shellfuncs",
    ];
    assert_eq!(names, tested, "each has a test here");
}

/// Harm: the package resource-agents installs shell functions with the same names that print nothing. If the scripts
/// used those, their `status` would always count as unreliable.
#[test]
fn scripts_use_the_shell_functions_in_their_own_directory() {
    let site = TestSite::new();
    let other = site.file("shellfuncs");
    fs::write(&other, "ha_pseudo_resource() { return 3; }\n").expect("functions");
    let delay = repository_root().join("resources/heartbeat/Delay");
    let (state_dir, other, delay) = (site.dir.path().display(), other.display(), delay.display());
    assert_eq!(stdout_of(&format!("HA_RSCTMP={state_dir} HA_FUNCS={other} {delay} 0 status")), "stopped\n");
}

#[tokio::test]
async fn customised_sample_script_runs_a_service() {
    let site = TestSite::new();
    let sample = fs::read_to_string(repository_root().join("resources/heartbeat/sample")).expect("the sample");
    let pidfile = site.file("own.pid").display().to_string();
    site.write_script("own", &sample.replace("/run/${0##*/}.pid", &pidfile));
    assert_lifecycle(&site, "own", &[]).await;
    assert!(site.processes().is_empty());
}

/// For the agents that hearthd implements natively, the scripts only check this node and ask the cluster for any move.
#[test]
#[ignore = "needs root: ./run test"]
fn scripts_of_native_agents_check_locally_and_delegate_moves_to_the_cluster() {
    in_network_namespace(async {
        let site = TestSite::new();
        let responses = r#"case $1 in status) echo '  "local": "a",' ;; owns) [ "$2" = 10.77.0.50 ] ;; esac"#;
        site.write_script(
            "hearth",
            &format!("[ $1 != move ] || echo \"$*\" >>{}\n{responses}", site.file("asked").display()),
        );
        let script = |name: &str, args: &str| {
            let path = repository_root().join("resources/heartbeat").join(name);
            format!("PATH={}:$PATH {} {args}", site.dir.path().join("resource.d").display(), path.display())
        };

        assert!(run_shell("ip addr add 10.77.0.50/24 dev v0"));
        assert_eq!(stdout_of(&script("IPaddr", "10.77.0.50/24/eth0 status")), "running\n");
        assert_eq!(stdout_of(&script("IPaddr2", "10.77.0.5 status")), "stopped\n");
        assert_eq!(stdout_of(&script("Filesystem", "proc /proc proc status")), "running\n");
        assert_eq!(stdout_of(&script("Filesystem", "/dev/sdb1 /nowhere status")), "stopped\n");
        assert!(run_shell(&script("IPaddr", "10.77.0.50 start")), "the address is already on this node");
        assert!(run_shell(&script("IPaddr", "10.77.0.50/24 stop")));
        assert!(run_shell(&script("Filesystem", "/dev/sdb1 /nowhere ext4 start")));
        assert!(!run_shell(&script("Filesystem", "proc /proc proc stop")), "the group is running on another node");
        assert_eq!(site.read_file("asked"), "move 10.77.0.50\nmove Filesystem::/dev/sdb1::/nowhere a\n");
    });
}

#[tokio::test]
async fn delay_waits_at_start_and_at_stop() {
    let site = TestSite::new();
    assert_lifecycle(&site, "Delay", &["0.1", "0"]).await;
    let started_at = Instant::now();
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "Delay", &["0.3", "0"])).await, OpOutcome::Ok);
    assert!(started_at.elapsed().as_millis() >= 300);
    let other = heartbeat_request(OpAction::Probe, "Delay", &["0.1", "0"]);
    assert_eq!(site.run(other).await, OpOutcome::NotRunning, "each keeps its own state");
    let error = failure_message(site.run(heartbeat_request(OpAction::Start, "Delay", &["soon"])).await);
    assert!(error.contains("\"soon\" is not a number of seconds"), "{error}");
}

/// Gives the site a search path with the standard tools and no mail program.
pub(crate) fn remove_mail_program(site: &mut TestSite) {
    let tools = site.file("bin");
    fs::create_dir(&tools).expect("a directory");
    for tool in ["awk", "base64", "cat", "cksum", "date", "grep", "mkdir", "rm", "sed", "sleep", "tr", "uname"] {
        let real = stdout_of(&format!("command -v {tool}"));
        std::os::unix::fs::symlink(real.trim(), tools.join(tool)).expect("a link");
    }
    site.scripts.env.insert("PATH".into(), tools.display().to_string());
}

/// Harm: a node fails together with the mail server, and the service stays down because a mail cannot be sent.
#[tokio::test]
async fn undeliverable_mail_does_not_keep_a_service_down() {
    let mut site = TestSite::new();
    remove_mail_program(&mut site);
    let assert_warns = async |site: &TestSite, args: &[&str], part: &str| {
        let started = site.run_for_result(heartbeat_request(OpAction::Start, "MailTo", args)).await;
        assert_eq!(started.outcome, OpOutcome::Ok, "{args:?}");
        let remark = started.remark.expect("the lost mail is reported");
        assert!(remark.starts_with("WARNING: ") && remark.contains(part), "{remark}");
        assert_eq!(site.run(heartbeat_request(OpAction::Monitor, "MailTo", args)).await, OpOutcome::Ok, "{args:?}");
        assert_eq!(site.run(heartbeat_request(OpAction::Stop, "MailTo", args)).await, OpOutcome::Ok, "{args:?}");
    };

    assert_warns(&site, &["root@localhost"], "could not send mail to root@localhost").await;
    assert_warns(&site, &[], "not a mail address").await;
    assert_warns(&site, &["-v", "Web"], "not a mail address").await;
    for (mail, part) in
        [("echo 'no route to host' >&2; exit 1", "could not send mail to"), ("sleep 600", "still being sent")]
    {
        site.write_script("mail", mail);
        fs::copy(site.dir.path().join("resource.d/mail"), site.file("bin/mail")).expect("a mail program");
        assert_warns(&site, &["root@localhost", "Web"], part).await;
    }
}

#[tokio::test]
async fn mailto_sends_mail_on_start_and_on_stop() {
    let mut site = TestSite::new();
    remove_mail_program(&mut site);
    site.write_script("mail", "{ echo \"$*\"; cat; } >>\"$SITE/mails\"");
    fs::copy(site.dir.path().join("resource.d/mail"), site.file("bin/mail")).expect("a mail program");
    assert_lifecycle(&site, "MailTo", &["root@localhost", "Web"]).await;
    let mails = site.read_file("mails");
    assert_eq!(mails.matches("Takeover in progress").count(), 2, "one start, in subject and text: {mails}");
    assert!(
        mails.contains("-s Web Migrating resource away at ") && mails.contains(" on nodea root@localhost"),
        "{mails}"
    );
}

/// Harm: the mail about a failing check blames the group's address, and the healthy node that has sent it.
#[tokio::test]
async fn a_mail_about_a_group_blames_neither_its_first_member_nor_the_sender() {
    let mut site = TestSite::new();
    remove_mail_program(&mut site);
    site.write_script("mail", "{ echo \"$*\"; cat; } >>\"$SITE/mails\"");
    fs::copy(site.dir.path().join("resource.d/mail"), site.file("bin/mail")).expect("a mail program");
    let mut env = site.scripts.base_environment();
    let variables = [
        ("CRM_alert_kind", "resource"),
        ("CRM_alert_recipient", "root"),
        ("CRM_alert_rsc", "10.0.0.50"),
        ("CRM_alert_node", "backup"),
        ("HEARTH_alert_name", "group-down"),
    ];
    env.extend(variables.map(|(name, value)| (name.to_owned(), value.into())));
    let env = env.into_iter().map(|(name, value)| (name.into(), value)).collect();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../resources/heartbeat/MailTo");
    hearth_agents::alert::run(&script, env, Duration::from_secs(10)).await.expect("the mail is sent");

    let mail = site.read_file("mails");
    assert!(
        mail.starts_with("-s hearth: group-down 10.0.0.50 root\n") && mail.contains("Group:       10.0.0.50\n"),
        "{mail}"
    );
    assert!(!mail.contains("backup") && !mail.contains("exit code"), "{mail}");
}

/// Harm: `alert MailTo ADDRESS` sends no mail or falsely reports success, or the sample script does not run.
#[tokio::test]
async fn alert_scripts_report_the_event() {
    let mut site = TestSite::new();
    remove_mail_program(&mut site);
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let run_alert = async |site: &TestSite, script: &str, recipient: &str| {
        let mut env = site.scripts.base_environment();
        let variables = [
            ("CRM_alert_kind", "resource"),
            ("CRM_alert_recipient", recipient),
            ("CRM_alert_rsc", "192.0.2.1"),
            ("HEARTH_alert_group", "web\n"),
            ("HEARTH_alert_name", "takeover"),
            ("HEARTH_alert_text", "web\r\n\u{1b}[32mruns\u{1b}[0m on b.\0"),
            ("HEARTH_alert_left_out", "3"),
            ("CRM_alert_timestamp", r"C:\new"),
        ];
        env.extend(variables.map(|(name, value)| (name.to_owned(), value.into())));
        let env = env.into_iter().map(|(name, value)| (name.into(), value)).collect();
        hearth_agents::alert::run(&shipped.join(script), env, Duration::from_secs(10))
            .await
            .map_err(|error| format!("{error:#}"))
    };

    let mail_to = "resources/heartbeat/MailTo";
    let error = run_alert(&site, mail_to, "root@localhost").await.expect_err("there is no mail program");
    assert!(error.contains("exited with 5") && error.contains("neither mail nor sendmail"), "{error}");

    site.write_script("mail", "{ echo \"$*\"; cat; } >>\"$SITE/mails\"");
    fs::copy(site.dir.path().join("resource.d/mail"), site.file("bin/mail")).expect("a mail program");
    run_alert(&site, mail_to, "root@localhost").await.expect("the mail is sent");
    let mails = site.read_file("mails");
    assert!(
        mails.starts_with("-s hearth: takeover web ") && mails.contains("root@localhost\nweb runs on b."),
        "{mails}"
    );
    assert!(mails.contains("3 similar alerts"), "{mails}");

    let error = run_alert(&site, mail_to, "").await.expect_err("there is no recipient");
    assert!(error.contains("not a mail address"), "{error}");
    let log = site.file("alerts.log").display().to_string();
    run_alert(&site, "etc/alert.sh", &log).await.expect("the log is written");
    assert!(
        site.read_file("alerts.log").starts_with(r"C:\new takeover: web runs on b. (3 similar alerts"),
        "{}",
        site.read_file("alerts.log")
    );
}

#[test]
#[ignore = "needs root: ./run test"]
fn portblock_blocks_and_unblocks() {
    in_network_namespace(async {
        let site = TestSite::new();
        assert!(run_shell("nft add table inet other && nft add chain inet other c"));
        assert_lifecycle(&site, "portblock", &["tcp", "80,443", "block"]).await;
        assert_lifecycle(&site, "portblock", &["udp", "8000:8010", "block"]).await;

        // The usual pattern: block the port while the address moves, unblock it at the end, and block it again before
        // the address leaves.
        let (first, last) = (["tcp", "80", "block"], ["tcp", "80", "unblock"]);
        let blocked = || stdout_of("nft list table inet hearth_portblock").contains("tcp dport 80 drop");
        for (action, args, expected) in [
            (OpAction::Start, first, true),
            (OpAction::Start, last, false),
            (OpAction::Monitor, first, false),
            (OpAction::Monitor, last, false),
            (OpAction::Stop, last, true),
            (OpAction::Stop, first, false),
            (OpAction::Stop, last, false),
        ] {
            assert_eq!(
                site.run(heartbeat_request(action, "portblock", &args)).await,
                OpOutcome::Ok,
                "{action} {args:?}"
            );
            assert_eq!(blocked(), expected, "after {action} {args:?}");
        }
        assert!(stdout_of("nft list ruleset").contains("table inet other"), "other rules are not touched");
        let error =
            failure_message(site.run(heartbeat_request(OpAction::Start, "portblock", &["tcp", "http", "block"])).await);
        assert!(error.contains("\"http\" is not a list of ports"), "{error}");
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn ipsrcaddr_sets_the_source_of_the_default_route_and_the_local_network() {
    in_network_namespace(async {
        let site = TestSite::new();
        assert!(run_shell("ip addr add 10.77.0.1/24 dev v0 && ip route add default via 10.77.0.254 dev v0 metric 7"));
        let error = failure_message(site.run(heartbeat_request(OpAction::Start, "IPsrcaddr", &["10.77.0.50"])).await);
        assert!(error.contains("not an address of this node"), "{error}");

        assert!(run_shell("ip addr add 10.77.0.50/24 dev v0"));
        let before = stdout_of("ip route");
        assert_lifecycle(&site, "IPsrcaddr", &["10.77.0.50"]).await;
        assert_eq!(stdout_of("ip route"), before, "the routes are as they were");
        site.run(heartbeat_request(OpAction::Start, "IPsrcaddr", &["10.77.0.50"])).await;
        assert!(stdout_of("ip route get 192.0.2.1").contains("src 10.77.0.50"));
        assert!(stdout_of("ip route get 10.77.0.9").contains("src 10.77.0.50"));
        assert!(run_shell("ip addr del 10.77.0.50/24 dev v0"));
        assert_eq!(stdout_of("ip route"), before, "the node keeps its routes when the address expires");

        let v6 = "ip addr add fd77::1/64 dev v0 nodad; ip addr add fd77::50/64 dev v0 nodad; \
                  ip -6 route add default via fd77::fe dev v0";
        assert!(run_shell(v6));
        assert_lifecycle(&site, "IPsrcaddr", &["fd77::50"]).await;
        let routes = stdout_of("ip -6 route show default");
        assert!(routes.lines().count() == 1 && !routes.contains("src"), "{routes}");
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn sendarp_announces_only_configured_addresses() {
    in_network_namespace(async {
        let site = TestSite::new();
        for (argument, part) in [("10.77.0.50/v9", "no interface v9"), ("10.77.0.50/v0", "not an address of v0")] {
            let started = site.run_for_result(heartbeat_request(OpAction::Start, "SendArp", &[argument])).await;
            assert_eq!(started.outcome, OpOutcome::Ok, "a failed announcement keeps no service down");
            assert!(started.remark.as_ref().is_some_and(|remark| remark.contains(part)), "{started:?}");
            assert_eq!(site.run(heartbeat_request(OpAction::Stop, "SendArp", &[argument])).await, OpOutcome::Ok);
        }

        assert!(run_shell("ip addr add 10.77.0.50/24 dev v0"));
        let capture = fs::File::create(site.file("heard")).expect("a file");
        let stderr = fs::File::create(site.file("noted")).expect("a file");
        let listener = Command::new("tcpdump").args(["-lnn", "-i", "v1", "arp"]).stdout(capture).stderr(stderr).spawn();
        let listener = PacketCapture(listener.expect("tcpdump"));
        eventually("tcpdump is listening", || site.read_file("noted").contains("listening on")).await;
        assert_lifecycle(&site, "SendArp", &["10.77.0.50/v0"]).await;
        eventually("the other end receives a request and a reply", || {
            let capture = site.read_file("heard");
            capture.contains("who-has 10.77.0.50") && capture.contains("Reply 10.77.0.50 is-at")
        })
        .await;
        drop(listener);
    });
}

/// A child process that is killed on drop.
struct PacketCapture(std::process::Child);

impl Drop for PacketCapture {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn routes_and_rules_leave_nothing_behind() {
    in_network_namespace(async {
        let site = TestSite::new();
        assert!(run_shell("ip addr add 10.77.0.1/24 dev v0 && ip route add default via 10.77.0.254"));
        let state = || stdout_of("ip -4 route show table all; ip rule");
        let before = state();
        assert_lifecycle(&site, "IProute", &["default", "via", "10.77.0.9"]).await;
        assert_lifecycle(&site, "IProute", &["192.0.2.0/24", "via", "10.77.0.9", "table", "7"]).await;
        for action in [&["table", "7"][..], &["prohibit"], &["type", "blackhole"], &["goto", "32766"]] {
            assert_lifecycle(&site, "IPrule", &[&["from", "192.0.2.7"], action].concat()).await;
        }
        assert_eq!(state(), before);
    });
}

/// Runs an action of the resource `id`, which is written as in haresources.
async fn run_as(site: &TestSite, id: &str, action: OpAction) -> OpOutcome {
    let words: Vec<&str> = id.split('#').next().expect("a token").split("::").collect();
    let mut request = heartbeat_request(action, words[0], &words[1..]);
    std::sync::Arc::make_mut(&mut request.resource).id = id.into();
    site.run(request).await
}

/// Harm: a group that leaves the node takes the route of a group that stays.
#[test]
#[ignore = "needs root: ./run test"]
fn a_shared_object_stays_until_its_last_resource_stops() {
    use OpAction::{Monitor, Probe, Start, Stop};
    in_network_namespace(async {
        let site = TestSite::new();
        assert!(run_shell(
            "ip addr add 10.77.0.1/24 dev v0 && ip addr add 10.77.0.2/24 dev v0 && ip route add default via 10.77.0.9 && \
             ip -6 route add fd00:1:2:3:4:5:6:0/112 dev v0"
        ));
        let state = || stdout_of("ip -4 route show table all; ip rule; ip -6 route show root fd00::/8");
        let before = state();
        for (first, second) in [
            ("IProute::default::via::10.77.0.9", "IProute::default::via::10.77.0.9#2"),
            ("IProute::0.0.0.0/0::via::10.77.0.8::dev::v0", "IProute::default::via::10.77.0.8"),
            ("IProute::192.0.2.0/24::dev::v0", "IProute::192.0.2.0/24::dev::v0::src::10.77.0.2"),
            ("IProute::192.0.2.0/24::dev::v0", "IProute::192.0.2.0/24::dev::v0::metric::5"),
            ("IProute::[fd00:1:2:3:4:5:6:0]/112::dev::v0", "IProute::[fd00:1:2:3:4:5:6:0]/112::dev::v0#2"),
            ("IPrule::from::192.0.2.7::table::7", "IPrule::from::192.0.2.7/32::lookup::7"),
            ("Delay::0::0", "Delay::0::0#2"),
        ] {
            for (id, action, outcome) in [
                (first, Start, OpOutcome::Ok),
                (second, Probe, OpOutcome::NotRunning),
                (second, Start, OpOutcome::Ok),
                (first, Stop, OpOutcome::Ok),
                (second, Monitor, OpOutcome::Ok),
                (second, Stop, OpOutcome::Ok),
            ] {
                assert_eq!(run_as(&site, id, action).await, outcome, "{action} of {id}");
            }
            assert_eq!(state(), before, "{first}");
        }

        // The route leads through an interface that leaves with the first group.
        let ids = ["IProute::192.0.2.0/24::via::10.78.0.9", "IProute::192.0.2.0/24::via::10.78.0.9#2"];
        for (number, id) in ids.into_iter().enumerate() {
            assert!(run_shell(&format!(
                "ip link add m{number} up link v0 type macvlan && ip addr add 10.78.0.1{number}/24 dev m{number}"
            )));
            assert_eq!(run_as(&site, id, Start).await, OpOutcome::Ok);
        }
        assert_eq!(run_as(&site, ids[0], Stop).await, OpOutcome::Ok);
        assert!(run_shell("ip link delete m0"));
        assert_eq!(run_as(&site, ids[1], Monitor).await, OpOutcome::Ok);
        assert!(stdout_of("ip route show 192.0.2.0/24").contains("dev m1"));

        let ids = ["IPrule::table::8", "IPrule::table::8#2"];
        for (action, rules) in [(Start, "1\n"), (Stop, "0\n")] {
            let outcomes = tokio::join!(run_as(&site, ids[0], action), run_as(&site, ids[1], action));
            assert_eq!(outcomes, (OpOutcome::Ok, OpOutcome::Ok));
            assert_eq!(stdout_of("ip rule | grep -c 'lookup 8'"), rules);
        }
    });
}
