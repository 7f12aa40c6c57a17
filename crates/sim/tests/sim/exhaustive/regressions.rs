//! Regression tests for the bugs that the exhaustive search found. Each test is a minimised failing case, and is named
//! after the harm that it prevents.

use crate::exhaustive::base_scenarios::layout;
use hearth_sim::act::{parse, parse_duration};
use hearth_sim::run::{Run, Step};
use hearth_sim::swarm::play_catching_panics;
use std::time::Duration;

/// Plays a script with one action or wait (`run 25037us`) per line, and asserts that no checker reports a violation.
fn assert_no_violations(tiebreaker: bool, script: &str) {
    let layout = layout(tiebreaker);
    let mut steps: Vec<Step> = Vec::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match line.strip_prefix("run ") {
            Some(time) => {
                steps.last_mut().expect("a script begins with an action").wait +=
                    parse_duration(time).expect("a duration")
            }
            None => steps.push(Step { act: parse(&layout, line).expect("an act"), wait: Duration::ZERO }),
        }
    }

    let verdict =
        play_catching_panics(&Run { seed: 1, layout, steps, lost_nodes: Vec::new(), final_node_list: None }, None);
    assert!(verdict.violations.is_empty(), "{:?}\n{}", verdict.violations, verdict.timeline);
}

#[test]
fn a_shutdown_does_not_hang_on_a_diverged_epoch() {
    // R-LEAVE-1, R-LEDGER-6: A is shutting down and has let B rejoin. Meanwhile B has declared A dead and continued
    // without it.
    assert_no_violations(
        false,
        "start a
         start b
         run 1250ms
         power-off b
         run 750ms
         start b
         run 25037us
         freeze a
         stop a
         run 550ms",
    );
}

#[test]
fn an_abandoned_epoch_is_not_founded_again_for_voters_that_lost_their_state() {
    // R-JOIN-1: B abandons its epoch in favour of A, whose state is lost at that moment, so B's earlier agreement is
    // void. Then B loses its state too, and neither node is a voter of the epoch that B reported to A.
    assert_no_violations(
        true,
        "start a
         start b
         run 1250ms
         split a
         run 750ms
         heal
         run 375us
         lose-state a
         start a
         run 35477us
         lose-state b",
    );
}

#[test]
fn an_address_is_not_started_until_the_peer_has_reported_its_resources() {
    // R-TAKE-1, R-TAKE-4: A found a group's service running locally, so the location of the group counted as known. But
    // the group's address was on B, whose daemon had lost its state and had not reported anything yet.
    assert_no_violations(
        false,
        "start a
         start b
         run 2500000us
         kill a
         run 554447us
         start a
         run 5768us
         lose-state b
         run 100000us",
    );
}

#[test]
fn a_sole_owner_that_was_frozen_restarts_nothing_when_its_peer_joins() {
    assert_no_violations(
        true,
        "start a
         run 1007491us
         freeze a
         run 2299869us",
    );
}

#[test]
fn a_thawed_node_does_not_restore_an_address_that_its_peer_has_taken_over() {
    // R-MEM-5: the loss of the address is the first input after the thaw.
    assert_no_violations(
        false,
        "start a
         start b
         run 2500000us
         standby a
         run 18665us
         freeze b
         run 4us
         dies b 10.0.0.50
         run 699995us
         thaw b",
    );
}
