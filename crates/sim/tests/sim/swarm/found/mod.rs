//! What seeds found, as small as the search made it and named for its harm: where a cluster and its chance are those of the
//! seed, and the acts stand here.

mod excused;
mod features;
mod founding;
mod more;
mod pairs;
mod returns;
mod unread;

use hearth_sim::Mutant;
use hearth_sim::act::{parse, span};
use hearth_sim::swarm::{Run, Step, draw_without_features, judge};
use std::time::Duration;

/// Acts and waits (`run 25037us`), one a line, in the cluster of that seed.
fn told(seed: u64, story: &str) -> Run {
    with_story(draw_without_features(seed, None), story)
}

/// Replaces the steps of a run.
pub fn with_story(mut run: Run, story: &str) -> Run {
    run.steps.clear();
    for line in story.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match line.strip_prefix("run ") {
            Some(time) => run.steps.last_mut().expect("an act goes first").then += span(time).expect("a span"),
            None => run.steps.push(Step { act: parse(&run.layout, line).expect("an act"), then: Duration::ZERO }),
        }
    }
    run
}

fn must_be_well(seed: u64, story: &str) {
    for run in [told(seed, story), told(seed, story).plain()] {
        let verdict = judge(&run, None);
        assert!(verdict.complaints.is_empty(), "{:?}\n{}", verdict.complaints, verdict.story);
    }
}

/// In the first seed, a node without addresses left no note of its lease. In the second, the stop was an operator's takeover,
/// which a hung disk had delayed.
#[test]
fn a_healthy_node_restarts_its_database() {
    for seed in [7_020_102, 7_013_962] {
        let verdict = judge(&draw_without_features(seed, None), None);
        assert!(verdict.complaints.is_empty(), "seed {seed}: {:?}\n{}", verdict.complaints, verdict.story);
    }
}

/// It is well, and with the mutant something runs twice.
fn must_rest_on(mutant: Mutant, seed: u64, story: &str) {
    must_suffer_from((mutant, &["one owner", "shown"]), seed, story);
}

/// It is well, and with the mutant one of those checkers complains.
fn must_suffer_from((mutant, checkers): (Mutant, &[&str]), seed: u64, story: &str) {
    must_be_well(seed, story);
    let complaints = judge(&told(seed, story).plain(), Some(mutant)).complaints;
    let is_seen = complaints.iter().any(|it| checkers.contains(&it.checker));
    assert!(is_seen, "{mutant:?} is not seen: {complaints:?}");
}
