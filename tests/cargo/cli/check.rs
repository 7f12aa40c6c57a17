//! Tests of `hearth check` on real directories. They run anywhere, because they use the interface `lo`, and `nodeinfo`
//! sets the node name.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

const HA_CF: &str = "keepalive 200ms\ndeadtime 2\ninitdead 10\nmcast lo 239.0.0.1 694 1 0\nnode h1\nnode h2\n";

fn config_dir(ha_cf: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str, mode: u32| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
    };

    write("ha.cf", ha_cf, 0o644);
    write("haresources", "h1 IPaddr2::127.0.0.50/8/lo\n", 0o644);
    write("authkeys", "auth 1\n1 sha256 a-key-that-is-long-enough-to-be-one\n", 0o600);
    write("nodeinfo", "h1\n", 0o644);
    dir
}

fn run_check(dir: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_hearth")).env_clear().args(["check", "-d"]).arg(dir).output().unwrap()
}

#[test]
fn valid_configuration_is_reported_with_its_timing_guarantees() {
    let dir = config_dir(HA_CF);
    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}{}", String::from_utf8_lossy(&output.stderr));
    for expected in
        ["is valid", "Nodes are not fenced.", "deadtime                 2s", "= 1.1s to spare", "at most 2.1 s"]
    {
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }
    assert!(!text.contains("a-key-that-is-long"), "{text}");
}

/// Harm: an administrator who comes from Heartbeat first learns in a failover that a fenced pair waits.
#[test]
fn the_waits_of_a_fenced_pair_are_named() {
    let dir = config_dir(HA_CF);
    assert!(!String::from_utf8_lossy(&run_check(dir.path()).stdout).contains("[fence-turn]"));

    let plugin = dir.path().join("external/strip");
    std::fs::create_dir(dir.path().join("external")).unwrap();
    std::os::unix::fs::symlink("/bin/true", &plugin).unwrap();
    let ha_cf = format!("{HA_CF}timeout fence 5s\nstonith_host * {} hostlist=h1,h2\n", plugin.display());
    std::fs::write(dir.path().join("ha.cf"), ha_cf).unwrap();
    let text = String::from_utf8_lossy(&run_check(dir.path()).stdout).into_owned();
    for expected in ["note[fence-turn]", "up to 7.0 s later", "note[wait-for-all]"] {
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }
}

/// Harm: an administrator who comes from Heartbeat first learns in a failover that a script which sleeps is killed.
#[test]
fn the_default_timeouts_of_a_script_are_named() {
    for (timeouts, is_named) in
        [("", true), ("timeout start 5m\n", true), ("timeout start 5m\ntimeout stop 5m\n", false)]
    {
        let dir = config_dir(&format!("{HA_CF}{timeouts}"));
        let is_printed = || String::from_utf8_lossy(&run_check(dir.path()).stdout).contains("[hung-script]");
        assert!(!is_printed(), "an address is no script");

        std::fs::create_dir(dir.path().join("resource.d")).unwrap();
        std::fs::copy("/bin/true", dir.path().join("resource.d/shop")).unwrap();
        std::fs::write(dir.path().join("haresources"), "h1 shop\n").unwrap();
        assert_eq!(is_printed(), is_named, "{timeouts}");
    }
}

/// Harm: a pair with a single network appears to have a redundant one.
#[test]
fn ucast_lines_on_one_interface_count_as_one_path() {
    let dir = config_dir("ucast lo 198.51.100.1\nucast lo 198.51.100.2\nnode h1 h2\n");
    let output = run_check(dir.path());
    assert!(String::from_utf8_lossy(&output.stdout).contains("* 1 heartbeat path,"), "{output:?}");
}

/// Harm: a script without a `status` action is never monitored, and its author finds out only during an outage.
#[test]
fn script_without_status_action_is_reported() {
    let dir = config_dir(HA_CF);
    let scripts = dir.path().join("resource.d");
    std::fs::create_dir(&scripts).unwrap();
    for (name, text) in
        [("mute", "case $1 in start) ;; esac"), ("good", "case $1 in status) pgrep db && echo running ;; esac")]
    {
        std::fs::write(scripts.join(name), format!("#!/bin/sh\n{text}\n")).unwrap();
        std::fs::set_permissions(scripts.join(name), PermissionsExt::from_mode(0o755)).unwrap();
    }
    std::fs::write(dir.path().join("haresources"), "h1 mute good\n").unwrap();

    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("resource.d/mute has no `status`") && !text.contains("resource.d/good"), "{text}");
}

/// Harm: a database password appears on the screen, because only the preceding argument identifies it as a password.
#[test]
fn password_in_script_arguments_is_masked() {
    let dir = config_dir(HA_CF);
    std::fs::write(dir.path().join("haresources"), "h1 db::-u::root::-p::not-for-all\n").unwrap();
    for json in [false, true] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        command.env_clear().args(["check", "-d"]).arg(dir.path()).args(json.then_some("--json"));
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(text.contains("-u root -p ***") && !text.contains("not-for-all"), "{text}");
    }
}

/// Harm: a line in ha.cf makes the wrong node the witness, and nobody notices.
#[test]
fn witness_and_alert_recipients_are_reported() {
    let dir = config_dir(&format!("{HA_CF}witness h3\nalert /bin/true night@example.org\n"));
    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("this is h1: [ h1 h2 ], and h3 as a witness, which votes but runs no resources"), "{text}");
    assert!(text.contains("alerts are sent to: /bin/true night@example.org"), "{text}");
}

#[test]
fn takeover_time_is_itemised_and_the_configured_pause_is_tolerated() {
    // Of the 1.5 s that `max_outage` allows, 0.1 s is reserved for the takeover itself (R-LEASE-10, R-LEASE-6).
    let ha_cf =
        HA_CF.replace("keepalive 200ms\n", "").replace("deadtime 2\n", "max_outage 1500ms\nworst_pause 600ms\n");
    let dir = config_dir(&format!("{ha_cf}watchdog /dev/watchdog 5s\n"));
    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}{}", String::from_utf8_lossy(&output.stderr));
    for expected in [
        "takeover: 1.4 s to detect (deadtime) + at most 100 ms to agree + no fencing + ",
        "longest tolerated freeze: 600 ms",
        "self-fence: /dev/watchdog resets this node 5.0 s after it was last fed",
        "has 4.5 s to stop",
    ] {
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }
}

/// R-PAIR-4: a fence agent that would fail in an emergency is reported in advance, without contacting the device.
#[test]
fn fence_agent_that_cannot_power_off_is_reported() {
    let dir = config_dir(HA_CF);
    let program = dir.path().join("fence_test");
    let agent_script = |actions: &str| {
        format!(
            "#!/bin/sh\n[ \"$1 $2\" = '-o metadata' ] || {{ echo asked >>{}/asked; exit 1; }}\necho '<resource-agent name=\"x\">\
             <parameters><parameter name=\"ip\" required=\"1\"/></parameters><actions>{actions}</actions></resource-agent>'\n",
            dir.path().display()
        )
    };
    let device = format!("stonith_host * {} pcmk_host_list=h1,h2\n", program.display());
    std::fs::write(dir.path().join("ha.cf"), format!("{HA_CF}{device}")).unwrap();

    for (actions, expected) in [
        ("<action name=\"monitor\"/>", "would NOT fence h2: the agent supports neither off nor reboot"),
        ("<action name=\"off\"/><action name=\"reboot\"/>", "for h2: the agent requires the parameter `ip`"),
    ] {
        std::fs::write(&program, agent_script(actions)).unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        let text = String::from_utf8_lossy(&run_check(dir.path()).stdout).into_owned();
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }
    assert!(!dir.path().join("asked").exists(), "the check sent a command to a fence device");
}

/// R-PAIR-6. Harm: the operator is not warned about the risk of `wait_for_all no`, or the output asks for a
/// confirmation that is not needed.
#[test]
fn risk_of_starting_without_the_peer_is_reported() {
    for (line, starts_alone) in [("wait_for_all no", true), ("wait_for_all yes", false)] {
        let dir = config_dir(&format!("{HA_CF}{line}\n"));
        let program = dir.path().join("fence_test");
        std::fs::write(&program, "#!/bin/sh\n").unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        let crm = format!("primitive board stonith:{} params pcmk_host_list=\"h1 h2\"\n", program.display());
        std::fs::write(dir.path().join("resources.crm"), crm).unwrap();

        let output = run_check(dir.path());
        let text = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(output.status.code(), Some(0), "{text}{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(text.contains("even if the peer has newer data"), starts_alone, "{text}");
        assert_eq!(text.contains("only one comes up"), !starts_alone, "{text}");
    }
}

/// R-PAIR-1: the fence devices of each node are listed level by level, and the takeover time includes all of their
/// operations.
#[test]
fn fence_devices_of_one_level_are_listed_together() {
    let dir = config_dir(&format!("{HA_CF}timeout fence 3\n"));
    let program = dir.path().join("fence_test");
    std::fs::write(&program, "#!/bin/sh\n").unwrap();
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
    let device =
        |name: &str| format!("primitive {name} stonith:{} params pcmk_host_list=\"h1 h2\"\n", program.display());
    let levels = "fencing_topology h1: left,right board h2: board\n";
    let crm = format!("{}{}{}{levels}", device("left"), device("right"), device("board"));
    std::fs::write(dir.path().join("resources.crm"), crm).unwrap();

    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}{}", String::from_utf8_lossy(&output.stderr));
    for expected in [
        "h1: left and right (all are switched off, then on again), then board\n",
        "h2: board\n",
        // Three operations of 3 s each, tried twice, plus one deadtime.
        "at most 20.0 s to fence",
    ] {
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }
}

#[test]
fn self_fence_is_described_with_its_limits() {
    // `hearth check` must state when the node resets itself, and which failures that does not cover (R-LEASE-6).
    let text = check_output(HA_CF, "self_fence reboot\n");
    for expected in [
        "self-fence: this node resets itself 10.0 s (only virtual IPs need to be stopped) after losing the right",
        "only covers a failed stop. If the kernel crashes, or hearthd dies, hangs or is frozen, the node is not reset",
        "Other nodes never rely on self_fence for a failover",
    ] {
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }

    // Whether self-fencing is available depends on the host that runs this test.
    let refusal = hearth_runtime::self_fence_refusal();
    assert_eq!(text.contains("NOT available on this node"), refusal.is_some(), "{refusal:?}: {text}");
    assert!(!check_output(HA_CF, "").contains("self-fence"));
}

fn check_output(ha_cf: &str, extra_lines: &str) -> String {
    let dir = config_dir(&format!("{ha_cf}{extra_lines}"));
    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

#[test]
fn every_error_is_shown_and_the_exit_code_is_6() {
    let dir = config_dir(&HA_CF.replace("keepalive", "keepalvie").replace("deadtime 2", "deadtime soon"));
    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(6), "{text}");
    for expected in ["keepalvie", "soon", "ha.cf:1:1", "ha.cf:2:10"] {
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }
    assert!(String::from_utf8_lossy(&output.stderr).contains("2 errors in "), "{output:?}");
}

#[test]
fn missing_directory_is_a_configuration_error() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(run_check(&dir.path().join("nowhere")).status.code(), Some(6));
}

#[test]
fn unreadable_file_is_named_in_the_error() {
    let dir = config_dir(HA_CF);
    let path = dir.path().join("haresources");
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(6), "{text}");
    assert!(text.contains(&format!("cannot read {}", path.display())) && text.contains("-d DIR"), "{text}");
}

fn write_file(dir: &tempfile::TempDir, name: &str, text: &str) {
    std::fs::write(dir.path().join(name), text).unwrap();
}

/// Harm: the configuration files are reported as valid, but the operator cannot see that they mean something other than
/// intended.
#[test]
fn parsed_configuration_is_shown_without_secrets() {
    let dir = config_dir(&format!("{HA_CF}ping 192.0.2.254\nauto_failback on\n"));
    let program = dir.path().join("fence_test");
    std::fs::write(&program, "#!/bin/sh\n").unwrap();
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
    let device =
        format!("stonith_host * {} ip=192.0.2.9 password='top hat' pcmk_host_map=H1:3;H2:4\n", program.display());
    write_file(&dir, "ha.cf", &format!("{HA_CF}ping 192.0.2.254\nauto_failback on\n{device}"));
    write_file(&dir, "haresources", "h2 127.0.0.50/8/lo Filesystem::tmpfs::/srv::tmpfs\n");

    let output = run_check(dir.path());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}{}", String::from_utf8_lossy(&output.stderr));
    for expected in [
        "  * mcast lo 239.0.0.1 694 1 0\n",
        "  * 192.0.2.254\n",
        "  * on h2, else h1; moves back when its preferred node is online again\n",
        "address 127.0.0.50 on lo\n",
        "mounts tmpfs at /srv, tmpfs\n",
        "for h1 (3), h2 (4): ",
        " ip=192.0.2.9 password=***\n",
    ] {
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }
    assert!(!text.contains("top hat"), "{text}");
}

/// Harm: the check promises a failover within two seconds, but the service would stay down indefinitely.
#[test]
fn a_takeover_that_will_not_happen_is_not_promised() {
    let failover_lines = |ha_cf: &str, groups: &str| {
        let dir = config_dir(ha_cf);
        write_file(&dir, "haresources", groups);
        let output = run_check(dir.path());
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.lines()
            .filter(|line| line.contains("killed for good") || line.contains("frozen or"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };

    let (address, mount) = ("h1 127.0.0.50/8/lo\n", "h2 127.0.0.51/8/lo Filesystem::tmpfs::/srv::tmpfs\n");
    let address_only = failover_lines(HA_CF, address);
    assert!(address_only.len() == 1 && address_only[0].ends_with("at most 2.1 s"), "{address_only:?}");
    let mount_only = failover_lines(HA_CF, mount);
    assert!(
        mount_only.len() == 1 && mount_only[0].contains("no failover") && !mount_only[0].contains("at most"),
        "{mount_only:?}"
    );
    let both = failover_lines(HA_CF, &format!("{address}{mount}"));
    assert!(both.len() == 2 && both[0].ends_with("at most 2.1 s (127.0.0.50/8/lo)"), "{both:?}");
    assert!(both[1].contains("no failover") && both[1].ends_with("(127.0.0.51/8/lo)"), "{both:?}");
    let unfenced_refused = failover_lines(&format!("{HA_CF}unfenced_takeover no\n"), address);
    assert!(
        unfenced_refused.len() == 1 && unfenced_refused[0].contains("until an operator confirms"),
        "{unfenced_refused:?}"
    );
    // R-TAKE-2: the kernel may feed the watchdog once more after the daemon has died. 1.05 x (1.6 s + 2 x 10 s) + 1 s
    let with_watchdog = failover_lines(&format!("{HA_CF}node h3\nwatchdog /dev/watchdog 10s\n"), mount);
    assert!(with_watchdog.len() == 1 && with_watchdog[0].contains("about 23.7 s"), "{with_watchdog:?}");
}

/// Harm: the check promises that a disk will fail over because the pair has a watchdog, or hides that an address still will.
#[test]
fn data_without_proof_is_shown_as_waiting() {
    let check = |more: &str| {
        let dir = config_dir(&format!("{HA_CF}{more}"));
        let groups = "h1 127.0.0.50/8/lo\nh2 127.0.0.51/8/lo Filesystem::/dev/sdb1::/srv::ext4\n";
        write_file(&dir, "haresources", groups);
        let output = run_check(dir.path());
        assert_eq!(output.status.code(), Some(i32::from(!more.contains("unfenced_takeover"))), "{more}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };

    for more in ["", "watchdog /dev/watchdog 10s\n"] {
        let text = check(more);
        assert!(text.contains("[wait-for-proof]"), "{text}");
        for fault in ["owner powered off or cut off", "start without the peer"] {
            let lines: Vec<&str> = text.lines().filter(|line| line.contains(fault)).collect();
            let [address, disk] = lines[..] else { panic!("{text}") };
            assert!(!address.contains("no failover") && address.ends_with("(127.0.0.50/8/lo)"), "{text}");
            assert!(disk.contains("confirm-off") && disk.ends_with("(127.0.0.51/8/lo)"), "{text}");
        }
    }

    let text = check("unfenced_takeover yes\n");
    assert!(!text.contains("[wait-for-proof]") && !text.contains("nothing proves"), "{text}");
}

/// Harm: after an upgrade, a built-in resource replaces a site's script, or the daemon rejects the configuration.
#[test]
fn site_script_overrides_a_built_in_resource_of_the_same_name() {
    let describe = |entry: &str, script: &str, file: &str| {
        let dir = config_dir(HA_CF);
        let path = dir.path().join("resource.d").join(entry.split("::").next().unwrap());
        std::fs::create_dir(path.parent().unwrap()).unwrap();
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
        std::fs::write(dir.path().join(file), "").unwrap();
        std::fs::write(dir.path().join("haresources"), format!("h1 127.0.0.50/8/lo {entry}\n")).unwrap();

        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        let output = command.env_clear().args(["check", "--json", "-d"]).arg(dir.path()).output().unwrap();
        let json: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let resources = json["groups"][0]["resources"].as_array().unwrap().iter();
        let descriptions: Vec<_> = resources.map(|resource| resource["does"].as_str().unwrap().to_owned()).collect();
        let has_directors = json["directors"] != serde_json::json!([]);
        (descriptions, has_directors)
    };

    for entry in ["balance", "balance::web", "ldirectord", "LVSSyncDaemonSwap::master"] {
        let script = format!("heartbeat script {}", entry.replace("::", " "));
        assert_eq!(
            describe(entry, "status", "ldirectord.cf"),
            (vec!["address 127.0.0.50 on lo".to_owned(), script], false)
        );
    }
    assert!(describe("balance::web", "status", "web.balance").1);
    assert!(describe("ldirectord", "# Author: Horms <horms@verge.net.au>", "ldirectord.cf").1, "the packaged script");
}

/// Harm: `check` reports a different node than the one on which the daemon starts a resource, or promises an impossible
/// takeover.
#[test]
fn resources_of_a_crm_file_are_described_by_their_constraints() {
    let dir = config_dir(HA_CF);
    let crm = "primitive home systemd:a\nlocation l1 home 200: h2\n\
               primitive sticky systemd:b meta resource-stickiness=500\nlocation l2 sticky 10: h2\n\
               primitive follower systemd:c\ncolocation c inf: follower home\n\
               primitive pinned systemd:d\nlocation l3 pinned -inf: h1\n\
               primitive off systemd:e meta target-role=Stopped\n\
               primitive probed systemd:f\nlocation l4 probed rule -inf: not_defined reachable\n\
               property default-action-timeout=90s\n";
    std::fs::write(dir.path().join("resources.crm"), crm).unwrap();
    std::fs::write(dir.path().join("haresources"), "").unwrap();

    let text = String::from_utf8_lossy(&run_check(dir.path()).stdout).into_owned();
    for expected in [
        "home: on h2, else h1; moves back when h2 returns",
        "sticky: on h2, else h1; does not move back when h2 returns",
        "follower: on h2, else h1",
        "pinned: on h2, else nowhere",
        "no other node is allowed to run the group (pinned)",
        "up to 90.0 s to start the resources",
        "off: stopped by the configuration",
        "probed: on a node that depends on",
    ] {
        assert!(text.contains(expected), "no `{expected}` in {text}");
    }
    assert!(!text.contains("auto_failback") && !text.contains("haresources"), "{text}");
}

/// Harm: the operator follows the advice to use root, although the file is simply not a configuration.
#[test]
fn a_binary_file_gets_no_advice_to_use_root() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("ha.cf"), b"\x7fELF\0\0\0\0\0\0\0\0\0\x03").unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hearth"));
    let stderr = command.args(["check", "-d"]).arg(directory.path()).output().unwrap().stderr;
    let stderr = String::from_utf8(stderr).unwrap();
    assert!(stderr.contains("NUL bytes") && !stderr.contains("as root"), "{stderr}");
}
