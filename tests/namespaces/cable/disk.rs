//! A node's stored state is damaged, or replaced by an older backup (R-LEDGER-3).

use crate::testbed::{DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, TIMEOUT, Testbed, measure_fault, ms};
use hearth_lab::{now, wait_until};
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

/// The files that make up the stored state. The recording in the same directory is not part of it.
const STATE_FILES: [&str; 3] = ["state", "spare", "log"];

fn host_subdirectory(testbed: &Testbed, name: &str, subdirectory: &str) -> PathBuf {
    let directory = testbed.cluster.lab.host_dir(name).join(subdirectory);
    fs::create_dir_all(&directory).unwrap();
    directory
}

/// Copies the state files, as a backup would.
fn back_up_state(testbed: &Testbed, name: &str) {
    for file in STATE_FILES {
        fs::copy(
            host_subdirectory(testbed, name, "state").join(file),
            host_subdirectory(testbed, name, "saved").join(file),
        )
        .unwrap();
    }
}

/// Overwrites the state files with the backup.
fn restore_state(testbed: &Testbed, name: &str) {
    for file in STATE_FILES {
        fs::copy(
            host_subdirectory(testbed, name, "saved").join(file),
            host_subdirectory(testbed, name, "state").join(file),
        )
        .unwrap();
    }
}

/// Powers a host on and starts its daemon. Returns the time just before the daemon starts.
fn power_on_and_start(testbed: &mut Testbed, name: &str) -> u64 {
    testbed.cluster.lab.power_on(name).unwrap();
    testbed.observer.attach_host(&testbed.cluster.lab, name).unwrap();
    testbed.cluster.start_echo_service(name, ECHO_PORT).unwrap();
    let at = now();
    testbed.cluster.start(name).unwrap();
    at
}

/// Waits until the timeline of a node contains an event called `event`.
fn wait_for_event(testbed: &Testbed, name: &str, event: &str) {
    let reported = wait_until(TIMEOUT, Duration::from_millis(20), || {
        let timeline = testbed.cluster.run_hearth(name, &["timeline", "--json"]).ok()?;
        let text = String::from_utf8_lossy(&timeline.stdout).into_owned();
        let mut events = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        events.any(|entry| entry["name"] == event).then_some(())
    });
    if reported.is_none() {
        testbed.fail(&format!("{name} did not report the event {event}"));
    }
}

/// Starts a pair, backs up the state of `name`, and then moves the group to `b` and back, so that the backup is
/// outdated.
fn start_with_old_backup(name: &str) -> Testbed {
    let testbed = Testbed::start_with_address("");
    back_up_state(&testbed, name);
    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.wait_until_settled("b");
    testbed.run_command("a", &["move", "--to", "a"]);
    testbed.wait_until_settled("a");
    testbed
}

/// Harm: a virtual machine that was reset to yesterday's snapshot votes with its outdated state.
#[test]
#[ignore = "needs root: ./run test"]
fn standby_restored_from_an_old_backup_is_detected() {
    measure_fault("50 standby node's disk put back to an older copy", MAX_GAP_WITHOUT_OUTAGE, || {
        let mut testbed = start_with_old_backup("b");
        testbed.cluster.lab.power_off("b").unwrap();
        restore_state(&testbed, "b");

        let from = power_on_and_start(&mut testbed, "b");
        wait_for_event(&testbed, "b", "state-rolled-back");
        wait_for_event(&testbed, "a", "node-rolled-back");
        testbed.wait_until_settled("a");
        let sample = testbed.sample(from, now());
        (testbed, sample)
    });
}

/// Harm: an owner that was restored from a backup starts resources that its peer has taken over meanwhile.
#[test]
#[ignore = "needs root: ./run test"]
fn owner_restored_from_an_old_backup_does_not_take_the_address() {
    measure_fault("51 owner's disk put back to an older copy while it was off", MAX_GAP_WITHOUT_OUTAGE, || {
        let mut testbed = start_with_old_backup("a");
        let powered_off_at = testbed.cluster.lab.power_off("a").unwrap();
        restore_state(&testbed, "a");
        testbed.wait_until_served_by("b", powered_off_at);
        testbed.observe_for(DEADTIME);

        let from = power_on_and_start(&mut testbed, "a");
        wait_for_event(&testbed, "a", "state-rolled-back");
        wait_for_event(&testbed, "b", "node-rolled-back");
        testbed.wait_until_settled("b");
        let sample = testbed.sample(from, now());
        (testbed, sample)
    });
}

/// Harm: a node with a damaged state does not rejoin until an operator has read its log.
#[test]
#[ignore = "needs root: ./run test"]
fn standby_with_a_damaged_state_rejoins_by_itself() {
    measure_fault("52 standby node comes back with a damaged state", MAX_GAP_WITHOUT_OUTAGE, || {
        let mut testbed = Testbed::start_with_address("");
        testbed.cluster.lab.power_off("b").unwrap();
        let state_dir = host_subdirectory(&testbed, "b", "state");
        for copy in ["state", "spare"] {
            fs::OpenOptions::new().append(true).open(state_dir.join(copy)).unwrap().write_all(b"x").unwrap();
        }
        let damaged = fs::read(state_dir.join("state")).unwrap();

        let from = power_on_and_start(&mut testbed, "b");
        testbed.wait_until_settled("a");
        let sample = testbed.sample(from, testbed.observe_for(ms(100)));
        assert_eq!(fs::read(state_dir.join("damaged-1/state")).unwrap(), damaged);
        assert!(testbed.cluster.log_tail("b", 100).contains("is damaged"), "{}", testbed.cluster.log_tail("b", 100));
        (testbed, sample)
    });
}
