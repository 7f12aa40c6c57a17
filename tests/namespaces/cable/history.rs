//! What a node remembers across restarts of its daemon: events, the time of a failure, and a state that an older release reads.

use crate::bench::{Bench, PATIENCE, UDP};
use hearth_control::{RunState, Status, TimelineEvent};
use hearth_lab::{Files, wait_until};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

const PASSWORD: &str = "medlar-31";
const SCRIPT: &str = "#!/bin/sh
case $2 in
start) : >/mnt/shop-runs ;;
stop) rm -f /mnt/shop-runs ;;
status) if [ -e /mnt/shop-runs ]; then echo running; else echo stopped; exit 3; fi ;;
esac
";

/// Starts a pair in which a runs a script with a password in its name.
fn shop(lines: &str) -> Bench {
    let mut files =
        Files { haresources: format!("a 10.77.0.50/24/eth0 shop::--password={PASSWORD}\n"), ..Files::default() };
    files.ha_cf = files.ha_cf + "monitor 200ms\n" + lines;
    files.scripts.push(("shop".into(), SCRIPT.into()));
    Bench::cold(files, UDP).warm()
}

fn timeline(bench: &Bench, name: &str) -> Vec<TimelineEvent> {
    let mut command = bench.cluster.lab.machine(name).unwrap().command(env!("CARGO_BIN_EXE_hearth"));
    let output = command.env("HEARTH_RECORDING", "/mnt/state/recording").args(["timeline", "--json"]).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn stop(bench: &Bench, name: &str) {
    bench.order(name, &["stop"]);
    let machine = bench.cluster.lab.machine(name).unwrap();
    let is_gone = || machine.processes().iter().all(|process| process.name != "hearthd").then_some(());
    wait_until(PATIENCE, Duration::from_millis(10), is_gone).unwrap_or_else(|| bench.fail("hearthd does not exit"));
}

fn rejoin(bench: &Bench, name: &str) {
    bench.cluster.start(name).unwrap();
    bench.wait(name, "both nodes are online", |status| status.nodes.iter().all(|node| node.online));
}

/// Harm: the history of a node is lost with its daemon, or differs from what the daemon reported.
#[test]
#[ignore = "needs root: ./run test"]
fn events_outlive_the_daemon_without_a_recording() {
    let bench = shop("record off\n");
    let identify =
        |events: &[TimelineEvent]| Vec::from_iter(events.iter().map(|it| (it.run.clone(), it.id, it.text.clone())));
    let before = timeline(&bench, "b");
    stop(&bench, "b");
    rejoin(&bench, "b");
    let after = timeline(&bench, "b");
    assert!(before.len() > 3 && identify(&after).starts_with(&identify(&before)), "{before:#?}\n{after:#?}");
    let mut runs: Vec<_> = after.iter().map(|event| event.run.clone().unwrap()).collect();
    runs.dedup();
    assert_eq!(runs.len(), 2, "{runs:?}");
    let stored = std::fs::read_to_string(bench.cluster.lab.room("b").join("state/events/current.jsonl")).unwrap();
    assert!(stored.contains("shop::") && !stored.contains(PASSWORD), "{stored}");
}

/// Harm: the node that was stopped first boots alone, starts a service that an operator has stopped, and erases the history.
/// R-LEDGER-10
#[test]
#[ignore = "needs root: ./run test"]
fn commands_and_versions_survive_the_boot_of_the_node_that_stopped_first() {
    let bench = shop("");
    let apply = |name: &str, address: &str| {
        let path = bench.cluster.lab.room(name).join("ha.d/haresources");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, format!("{text}a {address}/24/eth0\n")).unwrap();
        bench.order(name, &["apply", "--yes", "-m", address, "-d", "/mnt/ha.d"]);
    };
    let disabled = |status: &Status| -> Vec<String> {
        status.resources.iter().filter(|it| it.disabled).map(|it| it.id.chars().take(10).collect()).collect()
    };
    apply("a", "10.77.0.51");
    bench.order("a", &["resource", "stop", &format!("shop::--password={PASSWORD}")]);
    bench.order("a", &["resource", "stop", "10.77.0.51"]);
    stop(&bench, "a");
    bench.order("b", &["resource", "start", "10.77.0.51"]);
    apply("b", "10.77.0.52");
    stop(&bench, "b");

    bench.cluster.start("a").unwrap();
    let alone =
        bench.wait("a", "a serves alone", |status| status.groups.iter().any(|it| it.state == RunState::Started));
    assert_eq!(disabled(&alone).len(), 2, "{alone:#?}");
    rejoin(&bench, "b");
    for name in ["a", "b"] {
        let is_merged = |status: &Status| status.groups.iter().filter(|it| it.state == RunState::Started).count() == 3;
        assert_eq!(disabled(&bench.wait(name, "all three groups are running", is_merged)), ["shop::--pa"]);
        let machine = bench.cluster.lab.machine(name).unwrap();
        let history = machine.command(env!("CARGO_BIN_EXE_hearth")).arg("history").output().unwrap().stdout;
        let history = String::from_utf8(history).unwrap();
        assert!(history.contains("10.77.0.51") && history.contains("10.77.0.52"), "{history}");
        assert!(!bench.cluster.lab.room(name).join("shop-runs").exists());
    }
}

/// Harm: an old failure looks as if it had just happened, on a node that was restarted or was down at the time.
#[test]
#[ignore = "needs root: ./run test"]
fn a_failure_has_the_same_time_on_every_node_and_in_every_run() {
    let bench = shop("");
    stop(&bench, "b");
    std::fs::remove_file(bench.cluster.lab.room("a").join("shop-runs")).unwrap();
    let time =
        |name| bench.wait(name, "the failure is shown", |status| !status.failures.is_empty()).failures[0].wall_ms;
    let failed_ms = time("a");
    for _ in 0..2 {
        rejoin(&bench, "b");
        assert_eq!(time("b"), failed_ms);
        stop(&bench, "b");
    }
}

/// Harm: the old package is put back and cannot read the state.
#[test]
#[ignore = "needs root: ./run test"]
fn the_state_is_encrypted_unless_wire_version_4_is_written() {
    let held = "wire_version 4\n";
    let bench = shop(held);
    let paths = ["state/state", "state/log"].map(|file| bench.cluster.lab.room("b").join(file));
    let files = || paths.iter().map(|path| std::fs::read_to_string(path).unwrap()).collect::<String>();
    let is_plain = || files().contains(PASSWORD) && !files().contains("sealed ");
    assert!(is_plain());
    // The other node holds the cluster at version 4.
    bench.cluster.write("b", &Files { ha_cf: bench.files.ha_cf.replace(held, ""), ..bench.files.clone() }).unwrap();
    bench.order("b", &["reload"]);
    stop(&bench, "b");
    assert!(!files().contains(PASSWORD));
    bench.cluster.write("b", &bench.files).unwrap();
    rejoin(&bench, "b");
    assert!(is_plain());
    assert!(paths.iter().all(|path| path.metadata().unwrap().permissions().mode() & 0o077 == 0));
}
