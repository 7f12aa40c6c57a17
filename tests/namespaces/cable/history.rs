//! Checks what a node keeps across restarts of its daemon: events, the time of a failure, and a state that an older
//! release can read.

use crate::testbed::{ECHO_PORT, TIMEOUT, Testbed};
use hearth_api::{RunState, Status, TimelineEvent};
use hearth_lab::{ConfigFiles, wait_until};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

const PASSWORD: &str = "medlar-31";
const SHOP_SCRIPT: &str = "#!/bin/sh
case $2 in
start) : >/mnt/shop-runs ;;
stop) rm -f /mnt/shop-runs ;;
status) if [ -e /mnt/shop-runs ]; then echo running; else echo stopped; exit 3; fi ;;
esac
";

/// Starts a pair in which node a runs a script whose resource id contains a password.
fn start_pair(extra_ha_cf: &str) -> Testbed {
    let mut files = ConfigFiles {
        haresources: format!("a 10.77.0.50/24/eth0 shop::--password={PASSWORD}\n"),
        ..ConfigFiles::default()
    };
    files.ha_cf = files.ha_cf + "monitor 200ms\n" + extra_ha_cf;
    files.scripts.push(("shop".into(), SHOP_SCRIPT.into()));
    Testbed::new_pair(files, ECHO_PORT).start_all()
}

fn timeline(testbed: &Testbed, name: &str) -> Vec<TimelineEvent> {
    timeline_with(testbed, name, &[])
}

fn timeline_with(testbed: &Testbed, name: &str, args: &[&str]) -> Vec<TimelineEvent> {
    let mut command = testbed.cluster.lab.host(name).unwrap().command(env!("CARGO_BIN_EXE_hearth"));
    let output = command
        .env("HEARTH_RECORDING", "/mnt/state/recording")
        .args(["timeline", "--json"])
        .args(args)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn stop_daemon(testbed: &Testbed, name: &str) {
    testbed.run_command(name, &["stop"]);
    let host = testbed.cluster.lab.host(name).unwrap();
    let is_gone = || host.processes().iter().all(|process| process.name != "hearthd").then_some(());
    wait_until(TIMEOUT, Duration::from_millis(10), is_gone).unwrap_or_else(|| testbed.fail("hearthd does not exit"));
}

fn start_and_rejoin(testbed: &Testbed, name: &str) {
    testbed.cluster.start(name).unwrap();
    testbed.wait_for_status(name, "both nodes are online", |status| status.nodes.iter().all(|node| node.online));
}

/// Harm: the history of a node is lost with its daemon, or differs from what the daemon reported.
#[test]
#[ignore = "needs root: ./run test"]
fn events_outlive_the_daemon_without_a_recording() {
    let testbed = start_pair("record off\n");
    let identify = |events: &[TimelineEvent]| {
        Vec::from_iter(events.iter().map(|event| (event.incarnation.clone(), event.id, event.text.clone())))
    };

    let before = timeline(&testbed, "b");
    stop_daemon(&testbed, "b");
    start_and_rejoin(&testbed, "b");
    let after = timeline(&testbed, "b");
    assert!(before.len() > 3 && identify(&after).starts_with(&identify(&before)), "{before:#?}\n{after:#?}");

    let mut incarnations: Vec<_> = after.iter().map(|event| event.incarnation.clone().unwrap()).collect();
    incarnations.dedup();
    assert_eq!(incarnations.len(), 2, "{incarnations:?}");

    let stored = std::fs::read_to_string(testbed.cluster.lab.host_dir("b").join("state/events/current.jsonl")).unwrap();
    assert!(stored.contains("shop::") && !stored.contains(PASSWORD), "{stored}");
}

/// Harm: the timeline of a group omits its service, or everything before the last restart of the daemon.
#[test]
#[ignore = "needs root: ./run test"]
fn the_timeline_of_a_group_includes_its_members_and_earlier_runs() {
    let testbed = start_pair("");
    testbed.wait_for_status("a", "the group runs", |status| status.health == hearth_api::Health::Ok);
    stop_daemon(&testbed, "a");
    start_and_rejoin(&testbed, "a");
    let subjects = |name| {
        let started =
            timeline_with(&testbed, "a", &[name]).into_iter().filter(|event| event.name == "resource-started");
        Vec::from_iter(started.map(|event| event.subject.chars().take(4).collect::<String>()))
    };
    assert!(subjects("10.77.0.50").contains(&"shop".to_owned()));
    assert_eq!(subjects("shop")[0], "shop");
    assert!(timeline_with(&testbed, "a", &["b"]).iter().all(|event| event.subject == "b"));
}

/// Harm: the node that was stopped first boots alone, starts a service that an operator has stopped, and erases the
/// configuration history (R-LEDGER-10).
#[test]
#[ignore = "needs root: ./run test"]
fn commands_and_versions_survive_the_boot_of_the_node_that_stopped_first() {
    let testbed = start_pair("");
    let apply = |name: &str, address: &str| {
        let path = testbed.cluster.lab.host_dir(name).join("ha.d/haresources");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, format!("{text}a {address}/24/eth0\n")).unwrap();
        testbed.run_command(name, &["apply", "--yes", "-m", address, "-d", "/mnt/ha.d"]);
    };
    let disabled = |status: &Status| -> Vec<String> {
        status
            .resources
            .iter()
            .filter(|resource| resource.disabled)
            .map(|resource| resource.id.chars().take(10).collect())
            .collect()
    };

    apply("a", "10.77.0.51");
    testbed.run_command("a", &["resource", "stop", &format!("shop::--password={PASSWORD}")]);
    testbed.run_command("a", &["resource", "stop", "10.77.0.51"]);
    stop_daemon(&testbed, "a");

    testbed.run_command("b", &["resource", "start", "10.77.0.51"]);
    apply("b", "10.77.0.52");
    stop_daemon(&testbed, "b");

    testbed.cluster.start("a").unwrap();
    let alone = testbed.wait_for_status("a", "a is serving without its peer", |status| {
        status.groups.iter().any(|group| group.state == RunState::Started)
    });
    assert_eq!(disabled(&alone).len(), 2, "{alone:#?}");

    start_and_rejoin(&testbed, "b");
    for name in ["a", "b"] {
        let is_merged =
            |status: &Status| status.groups.iter().filter(|group| group.state == RunState::Started).count() == 3;
        assert_eq!(disabled(&testbed.wait_for_status(name, "all three groups are running", is_merged)), ["shop::--pa"]);

        let host = testbed.cluster.lab.host(name).unwrap();
        let history = host.command(env!("CARGO_BIN_EXE_hearth")).arg("history").output().unwrap().stdout;
        let history = String::from_utf8(history).unwrap();
        assert!(history.contains("10.77.0.51") && history.contains("10.77.0.52"), "{history}");
        assert!(!testbed.cluster.lab.host_dir(name).join("shop-runs").exists());
    }
}

/// Harm: an old failure looks as if it had just happened, on a node that was restarted or was down at the time.
#[test]
#[ignore = "needs root: ./run test"]
fn failure_has_the_same_time_on_every_node_and_after_restarts() {
    let testbed = start_pair("");
    stop_daemon(&testbed, "b");
    std::fs::remove_file(testbed.cluster.lab.host_dir("a").join("shop-runs")).unwrap();

    let failure_time = |name| {
        testbed.wait_for_status(name, "the failure is shown", |status| !status.failures.is_empty()).failures[0].wall_ms
    };
    let failed_ms = failure_time("a");
    for _ in 0..2 {
        start_and_rejoin(&testbed, "b");
        assert_eq!(failure_time("b"), failed_ms);
        stop_daemon(&testbed, "b");
    }
}

/// Harm: anyone who receives a node's state for analysis can read a database password.
#[test]
#[ignore = "needs root: ./run test"]
fn state_with_a_password_is_encrypted() {
    let testbed = start_pair("");
    stop_daemon(&testbed, "b");
    for path in ["state/state", "state/log"].map(|file| testbed.cluster.lab.host_dir("b").join(file)) {
        assert!(!std::fs::read_to_string(&path).unwrap().contains(PASSWORD));
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0);
    }
}
