//! Faults in a pair that has been idle for a while, so that the `heartbeat` thread runs the loop.

use crate::testbed::{DEADTIME, IDLE_AFTER, MAX_GAP_WITHOUT_OUTAGE, Testbed, ms};
use hearth_lab::{Net, now};
use hearth_recording::Replay;

/// Fails the test unless every recording of the node replays with the outputs that it recorded.
fn assert_replays(testbed: &Testbed, name: &str) {
    for file in std::fs::read_dir(testbed.cluster.lab.host_dir(name).join("state/recording")).unwrap() {
        let bytes = std::fs::read(file.unwrap().path()).unwrap();
        let mut replay = Replay::new(&bytes).unwrap();
        while let Some(step) = replay.step().unwrap() {
            assert!(step.matches_recording, "{name}: different outputs at input {}", step.input_number);
        }
    }
}

/// Harm: the address gate closes on an idle owner; a killed daemon leaves an expired lease to its successor; or a heartbeat
/// path fails unnoticed.
#[test]
#[ignore = "needs root: ./run test"]
fn idle_owner_keeps_serving_through_a_cut_path_and_a_daemon_restart() {
    let testbed = Testbed::start_with_address("");
    let from = now();
    testbed.observe_for(IDLE_AFTER + 2 * DEADTIME);

    testbed.cluster.lab.pull_cables("b", &[Net::ALL[1]]).unwrap();
    testbed.observe_for(IDLE_AFTER + 3 * DEADTIME);
    for name in ["a", "b"] {
        if !testbed.cluster.log_tail(name, usize::MAX).contains("event=link-died") {
            testbed.fail(&format!("{name} has not seen that a path is dead"));
        }
    }

    testbed.cluster.lab.kill_daemon("a", false).unwrap();
    let sample = testbed.sample(from, testbed.observe_for(2 * DEADTIME));
    testbed.is_inconclusive(&sample, MAX_GAP_WITHOUT_OUTAGE, 0);
    assert_eq!(sample.ownership.owner_sequence(), ["a"]);

    assert_replays(&testbed, "a");
    assert_replays(&testbed, "b");
}

/// R-MEM-5. Harm: a thawed owner opens its address gate while the new owner is serving.
#[test]
#[ignore = "needs root: ./run test"]
fn an_owner_that_is_frozen_while_idle_does_not_answer_again() {
    let testbed = Testbed::start_with_address("");
    testbed.observe_for(IDLE_AFTER + DEADTIME);

    let from = testbed.cluster.lab.freeze("a").unwrap();
    testbed.wait_until_served_by("b", from);
    testbed.cluster.lab.thaw("a").unwrap();
    let sample = testbed.sample(from, testbed.observe_for(3 * DEADTIME));
    testbed.is_inconclusive(&sample, DEADTIME + ms(100), 0);
    assert_eq!(sample.ownership.owner_sequence(), ["a", "b"]);
    assert_replays(&testbed, "a");
}
