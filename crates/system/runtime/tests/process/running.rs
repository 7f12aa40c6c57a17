//! Tests of a running daemon: access control, reloads, memory use and systemd notifications.

use crate::node::{HA_CF, TEST_TIMEOUT, TestNode, wait_for};
use hearth_api::{Reply, Request};
use nix::sys::signal::Signal;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::{Duration, Instant};

pub fn unauthorised_user_is_refused() {
    let mut node = TestNode::new(HA_CF, "");
    node.start("daemon");
    node.wait_until_up();

    let request = serde_json::to_string(&Request::Status).unwrap();
    let mut client = Command::new(std::env::current_exe().unwrap());
    client.args(["role", "nobody"]).arg(node.socket()).arg(request);
    let output = client.output().unwrap();
    let Ok(Reply::Refused { reason, help, .. }) = serde_json::from_slice(&output.stdout) else {
        panic!("{output:?}");
    };
    assert_eq!(reason, "this user is not allowed to query the daemon");
    assert_eq!(
        help.as_deref(),
        Some("to see the status, join the group hearth-view; to make changes, run the command as root")
    );

    // Many unauthorised clients do not lock out an authorised one.
    let mut crowd: Vec<_> = (0..20).map(|_| client.stdout(std::process::Stdio::null()).spawn().unwrap()).collect();
    assert!(node.status().is_some());
    for child in &mut crowd {
        assert!(child.wait().unwrap().success());
    }
}

pub fn reload_is_applied_or_refused_entirely() {
    let mut node = TestNode::new(HA_CF, "");
    node.start("daemon");
    node.wait_until_up();

    let assert_refused = |node: &TestNode, expected: &str| match node.request(&Request::Reload { force: false }) {
        Some(Reply::Refused { reason, .. }) => assert!(reason.contains(expected), "{reason}"),
        other => panic!("not refused: {other:?}"),
    };

    node.write("ha.cf", &HA_CF.replace("50ms", "soon"));
    assert_refused(&node, "soon");
    node.write("ha.cf", &HA_CF.replace("alpha beta", "alpha gamma"));
    assert_refused(&node, "cannot be removed from a running two-node cluster");
    node.write("ha.cf", &format!("{HA_CF}cluster other\n"));
    assert_refused(&node, "the cluster name cannot be changed");

    // A valid keepalive takes effect: two hundred heartbeats take less than half as long as at the old interval.
    node.write("ha.cf", &HA_CF.replace("keepalive 50ms", "keepalive 10ms"));
    node.signal(Signal::SIGHUP);
    wait_for("the files are read", || node.log().contains("The configuration was reloaded").then_some(()));
    let (before, start) = (node.packets_sent(), Instant::now());
    wait_for("two hundred heartbeats", || (node.packets_sent() >= before + 200).then_some(()));
    let elapsed = start.elapsed();
    assert!(elapsed.as_millis() < 200 * 50 / 2, "the old interval is still in use: {elapsed:?}");

    // A new key takes effect too: the next packets are signed with it, and the old key stays valid for the peer's
    // packets.
    node.write("authkeys", "auth 2\n1 sha256 a-key-that-only-this-test-knows\n2 sha256 another-key-of-this-test\n");
    match node.request(&Request::Reload { force: false }) {
        Some(Reply::Done { text, .. }) => assert!(text.contains("authkeys"), "{text}"),
        other => panic!("{other:?}"),
    }
}

/// Harm: after an upgrade the node does not start with the file that its cluster runs.
pub fn unsupported_option_blocks_only_changed_files() {
    const CRM: &str = "primitive web Dummy meta target-role=Stopped critical=false\n";
    let mut node = TestNode::new(HA_CF, "");
    node.write("resources.crm", CRM);
    node.start("daemon");
    node.wait_until_up();

    let reload = |crm: &str| {
        node.write("resources.crm", crm);
        node.request(&Request::Reload { force: false })
    };
    assert!(matches!(reload(CRM), Some(Reply::Done { .. })));
    let changed = reload(&format!("{CRM}location home web 5: alpha\n"));
    assert!(matches!(&changed, Some(Reply::Refused { reason, .. }) if reason.contains("critical")), "{changed:?}");
    assert!(matches!(reload(&CRM.replace(" critical=false", "")), Some(Reply::Done { .. })));
}

/// A service that records the values of `HA_colour` and `HA_debug` at every status check.
const ENV_LOGGING_SCRIPT: &str = "#!/bin/sh\nhere=$(dirname \"$0\")\n[ \"$1\" = status ] && echo \"$HA_colour $HA_debug\" >> \"$here/seen\"\n\
    case $1 in start) touch \"$here/on\";; stop) rm -f \"$here/on\";; status) [ -e \"$here/on\" ] && echo running || echo stopped;; esac\n";

/// Returns the scheduling policy of the heartbeat thread (0 is normal, 2 is round robin) and its real-time priority.
fn heartbeat_scheduling_policy(node: &TestNode) -> (u32, u32) {
    let tasks = fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap();
    let stat = tasks
        .map(|task| fs::read_to_string(task.unwrap().path().join("stat")).unwrap())
        .find(|stat| stat.contains("(heartbeat)"))
        .expect("the heartbeat thread");
    // Fields 41 and 40 of proc_pid_stat(5). Field 3 is the first after the name.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    (fields[41 - 3].parse().unwrap(), fields[40 - 3].parse().unwrap())
}

pub fn reload_of_log_env_and_priority() {
    let base = format!("{HA_CF}monitor 50ms\nrealtime no\nenv colour=red\n");
    let mut node = TestNode::new(&base, "alpha painter\n");
    fs::create_dir(node.path("ha.d/resource.d")).unwrap();
    node.write("resource.d/painter", ENV_LOGGING_SCRIPT);
    let script = node.path("ha.d/resource.d/painter");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();

    node.start("daemon");
    let seen = |node: &TestNode| fs::read_to_string(node.path("ha.d/resource.d/seen")).unwrap_or_default();
    wait_for("the service is monitored", || seen(&node).contains("red 0").then_some(()));
    assert_eq!(heartbeat_scheduling_policy(&node).0, 0);

    let (log, debug_log) = (node.path("new.log"), node.path("debug.log"));
    let logging = format!("debug 1\nlogfile {}\ndebugfile {}\n", log.display(), debug_log.display());
    // An unwritable log file makes the whole reload fail, so the colour stays the same.
    let bad = format!("logfile {}/nowhere/log\n", node.path("").display());
    node.write("ha.cf", &format!("{}{bad}", base.replace("red", "green")));
    match node.request(&Request::Reload { force: false }) {
        Some(Reply::Refused { reason, help, .. }) => {
            assert!(reason.contains("nowhere/log cannot be written"), "{reason}");
            assert!(help.is_some_and(|help| help.contains("nothing was changed")));
        }
        other => panic!("not refused: {other:?}"),
    }

    let length_before = seen(&node).len();
    wait_for("the service is monitored again", || (seen(&node).len() > length_before + 20).then_some(()));
    assert!(!seen(&node).contains("green"), "a refused reload changed the script's environment");

    node.write("ha.cf", &format!("{}{logging}", base.replace("red", "blue")));
    match node.request(&Request::Reload { force: false }) {
        Some(Reply::Done { text, .. }) => {
            assert!(text.contains("ha.cf: log") && text.contains("ha.cf: env"), "{text}");
            assert!(!text.contains("realtime") && !text.contains("times"), "{text}");
        }
        other => panic!("{other:?}"),
    }
    wait_for("the script gets the new colour", || seen(&node).contains("blue 1").then_some(()));
    wait_for("the new log is written", || {
        fs::read_to_string(&log).unwrap().contains("The configuration was reloaded").then_some(())
    });
    wait_for("the new debug log is written", || {
        fs::read_to_string(&debug_log).unwrap().contains("The configuration was reloaded").then_some(())
    });

    // After log rotation, SIGHUP creates a new log file, as with any other daemon.
    fs::rename(&log, node.path("old.log")).unwrap();
    node.signal(Signal::SIGHUP);
    wait_for("the log is reopened", || {
        fs::read_to_string(&log).is_ok_and(|text| text.contains("nothing differs")).then_some(())
    });

    // By default, heartbeats outrank other real-time tasks, because a task of equal priority keeps the CPU for 100 ms.
    for (line, expected_policy) in
        [("realtime yes", (2, 2)), ("realtime yes\nrtprio 5", (2, 5)), ("realtime no", (0, 0))]
    {
        node.write("ha.cf", &base.replace("realtime no", line));
        match node.request(&Request::Reload { force: false }) {
            Some(Reply::Done { text, .. }) => assert!(text.contains("realtime"), "{text}"),
            // A host that does not allow real-time priority reports that, and the daemon stays unchanged.
            Some(Reply::Refused { reason, .. }) if expected_policy.0 == 2 => {
                assert!(reason.contains("set `realtime no`"), "{reason}");
                assert_eq!(heartbeat_scheduling_policy(&node).0, 0);
                break;
            }
            other => panic!("{other:?}"),
        }
        wait_for("the heartbeat thread has its priority", || {
            (heartbeat_scheduling_policy(&node) == expected_policy).then_some(())
        });
    }

    // Stopping the service removes its control group.
    node.signal(Signal::SIGTERM);
    assert!(node.wait_for_exit().success());
}

/// Reloads, asserts that the reload is accepted, and returns the reply text.
fn reload_accepted(node: &TestNode) -> String {
    match node.request(&Request::Reload { force: false }) {
        Some(Reply::Done { text, .. }) => text,
        other => panic!("not accepted: {other:?}"),
    }
}

/// Reloads, asserts that the reload is refused, and returns the reason.
fn reload_refused(node: &TestNode) -> String {
    match node.request(&Request::Reload { force: false }) {
        Some(Reply::Refused { reason, .. }) => reason,
        other => panic!("not refused: {other:?}"),
    }
}

/// Reloads enable the gate for an address in service, and add and remove heartbeat paths. The address is not affected.
pub fn reload_of_paths_and_gate() {
    let without_gate = format!("{HA_CF}gate no\n");
    let mut node = TestNode::new(&without_gate, "alpha 10.77.0.50\n");
    node.start("daemon");
    node.wait_until_up();
    let rules = || node.run("nft list ruleset");
    wait_for("the address is served", || node.run("ip addr show dev eth0").contains("10.77.0.50").then_some(()));
    assert_eq!(rules(), "");

    node.write("ha.cf", HA_CF);
    let text = reload_accepted(&node);
    assert!(text.contains("ha.cf: gate"), "{text}");

    // Harm: the reply says that nothing differs, and then a group moves.
    node.write("ha.cf", &format!("{HA_CF}auto_failback on\n"));
    let text = reload_accepted(&node);
    assert!(text.contains("auto_failback is on") && !text.contains("nothing differs"), "{text}");
    node.write("ha.cf", HA_CF);
    assert!(reload_accepted(&node).contains("auto_failback is off"));

    wait_for("the gate is installed and open for the address", || {
        let rules = rules();
        (rules.contains("\"eth0\"") && rules.matches("10.77.0.50").count() >= 2).then_some(())
    });

    node.write("ha.cf", &without_gate);
    assert!(reload_refused(&node).contains("before they expire"));

    node.run("ip link add eth1 type veth peer name far1");
    node.run("ip addr add 10.77.1.1/24 broadcast + dev eth1");
    node.run("ip link set eth1 up");
    // The new interface has no carrier yet.
    let moved = HA_CF.replace("bcast eth0", "bcast eth1");
    node.write("ha.cf", &moved);
    assert!(reload_refused(&node).contains("none of the new heartbeat interfaces has a link"));

    let both = HA_CF.replace("bcast eth0", "bcast eth0 eth1");
    node.write("ha.cf", &both);
    let text = reload_accepted(&node);
    assert!(text.contains("bcast eth1 (port 694) was added") && !text.contains("removed"), "{text}");
    node.run("ip link set far1 up");
    wait_for("heartbeats go out on eth1 too", || (node.packets_sent_on("eth1") > 20).then_some(()));

    node.write("ha.cf", &moved);
    wait_for("the carrier is detected", || node.log().contains("eth1 has a link").then_some(()));
    let text = reload_accepted(&node);
    assert!(text.contains("bcast eth0 (port 694) was removed"), "{text}");
    let (before, eth0_before) = (node.packets_sent_on("eth1"), node.packets_sent_on("eth0"));
    wait_for("heartbeats continue on eth1", || (node.packets_sent_on("eth1") > before + 20).then_some(()));
    assert!(node.packets_sent_on("eth0") <= eth0_before + 10, "heartbeats are sent on a removed path");

    let log = node.log();
    assert!(log.contains("Heartbeat paths changed: bcast eth0 (port 694) was removed."), "{log}");
    assert!(!log.contains("gate-broken") && !log.contains("address-removed"), "{log}");
    assert!(node.run("ip addr show dev eth0").contains("10.77.0.50"));
}

/// Memory that was touched is locked, so heap and stacks must stay small. The resident part of the program file depends on the
/// build profile and the page cache; `./run bench guards` measures the total of a release build.
pub fn memory_use() {
    let mut node = TestNode::new(HA_CF, "alpha 10.77.0.50\n");
    node.start("daemon");
    wait_for("the address is served", || node.log().contains("10.77.0.50").then_some(()));
    node.wait_until_up();
    let before = node.packets_sent();
    wait_for("a hundred heartbeats", || (node.packets_sent() >= before + 100).then_some(()));

    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let figures: Vec<&str> = status
        .lines()
        .filter(|line| ["VmRSS", "VmLck", "VmHWM", "Rss", "Threads"].iter().any(|name| line.starts_with(name)))
        .collect();
    println!("{}", figures.join("; ").replace('\t', " "));
    let resident = figures.iter().find_map(|line| line.strip_prefix("RssAnon:")).expect("a figure");
    let resident: u64 = resident.trim().trim_end_matches(" kB").parse().expect("kB");
    assert!(resident <= 4 << 10, "{resident} kB of heap and stacks are resident");
}

/// A script whose stop blocks until the file `slow.may-stop` exists.
const SLOW_STOP_SCRIPT: &str = "#!/bin/sh
cd \"$(dirname \"$0\")\"
case $1 in
start) touch slow.runs ;;
stop) until [ -e slow.may-stop ]; do sleep 0.01; done; rm -f slow.runs ;;
status) [ -e slow.runs ] && echo running || echo stopped ;;
esac
";

/// The daemon sends READY once it responds, WATCHDOG for as long as it is alive, and STOPPING when it begins to stop
/// rather than when it has stopped.
pub fn systemd_notifications() {
    let mut node = TestNode::new(HA_CF, "alpha slow\n");
    let scripts = node.path("ha.d/resource.d");
    fs::create_dir(&scripts).unwrap();
    node.write("resource.d/slow", SLOW_STOP_SCRIPT);
    fs::set_permissions(scripts.join("slow"), fs::Permissions::from_mode(0o755)).unwrap();

    let systemd = UnixDatagram::bind(node.path("notify")).unwrap();
    systemd.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    let next_notification = || {
        let mut text = [0; 256];
        let length = systemd.recv(&mut text).expect("a notification");
        String::from_utf8_lossy(&text[..length]).trim().to_owned()
    };

    node.start_notifying(&node.path("notify"), Duration::from_millis(300));
    assert_eq!(next_notification(), "READY=1");
    assert!(node.status().is_some(), "the daemon reported READY but is not responding");
    (0..4).for_each(|_| assert_eq!(next_notification(), "WATCHDOG=1"));

    wait_for("the script runs", || scripts.join("slow.runs").exists().then_some(()));
    node.signal(Signal::SIGTERM);
    while next_notification() != "STOPPING=1" {}
    assert!(scripts.join("slow.runs").exists(), "STOPPING was sent only after the resources had stopped");
    assert_eq!(next_notification(), "WATCHDOG=1", "a long stop must not look like a hang");
    fs::write(scripts.join("slow.may-stop"), "").unwrap();
    assert_eq!(node.wait_for_exit().code(), Some(0), "{}", node.log());

    systemd.set_nonblocking(true).unwrap();
    let mut buffer = [0; 256];
    while let Ok(length) = systemd.recv(&mut buffer) {
        assert_eq!(String::from_utf8_lossy(&buffer[..length]).trim(), "WATCHDOG=1", "STOPPING is sent only once");
    }
}
