//! Faults in a pair that has been idle for a while, so that the `heartbeat` thread runs the loop.

use crate::bench::{Bench, DEADTIME, NONE, RESTS_AFTER, ms};
use hearth_lab::{Net, now};
use hearth_recording::Replay;

/// Fails unless every recording of that node replays with the outputs that it recorded.
fn assert_replays(bench: &Bench, name: &str) {
    for file in std::fs::read_dir(bench.cluster.lab.room(name).join("state/recording")).unwrap() {
        let bytes = std::fs::read(file.unwrap().path()).unwrap();
        let mut replay = Replay::new(&bytes).unwrap();
        while let Some(step) = replay.step().unwrap() {
            assert!(step.agrees, "{name}: different outputs at input {}", step.number);
        }
    }
}

/// Harm: the address gate closes on an idle owner; a killed daemon leaves an expired lease to its successor; or a heartbeat
/// path fails unnoticed.
#[test]
#[ignore = "needs root: ./run test"]
fn the_address_is_served_through_a_rest_a_cut_path_and_a_killed_daemon() {
    let bench = Bench::address("");
    let from = now();
    bench.watch(RESTS_AFTER + 2 * DEADTIME);
    bench.cluster.lab.pull("b", &[Net::ALL[1]]).unwrap();
    bench.watch(RESTS_AFTER + 3 * DEADTIME);
    for name in ["a", "b"] {
        if !bench.cluster.log(name, usize::MAX).contains("event=link-died") {
            bench.fail(&format!("{name} has not seen that a path is dead"));
        }
    }
    bench.cluster.lab.kill_daemon("a", false).unwrap();
    let sample = bench.sample(from, bench.watch(2 * DEADTIME));
    bench.says_nothing(&sample, NONE, 0);
    assert_eq!(sample.owners.order(), ["a"]);
    assert_replays(&bench, "a");
    assert_replays(&bench, "b");
}

/// R-MEM-5. Harm: a thawed owner opens its address gate while the new owner is serving.
#[test]
#[ignore = "needs root: ./run test"]
fn an_owner_that_is_frozen_while_idle_does_not_answer_again() {
    let bench = Bench::address("");
    bench.watch(RESTS_AFTER + DEADTIME);
    let from = bench.cluster.lab.freeze("a").unwrap();
    bench.served_by("b", from);
    bench.cluster.lab.thaw("a").unwrap();
    let sample = bench.sample(from, bench.watch(3 * DEADTIME));
    bench.says_nothing(&sample, DEADTIME + ms(100), 0);
    assert_eq!(sample.owners.order(), ["a", "b"]);
    assert_replays(&bench, "a");
}
