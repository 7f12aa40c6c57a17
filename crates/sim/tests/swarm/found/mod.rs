//! What seeds found, as small as the search made it and named for its harm: where a cluster and its chance are those of the
//! seed, and the acts stand here.

mod excused;
mod more;
mod pairs;

use hearth_sim::act::{parse, span};
use hearth_sim::swarm::{Run, Step, draw, judge};
use std::time::Duration;

/// Plays acts and waits (`run 25037us`), one a line, in the cluster of that seed, and judges.
fn must_be_well(seed: u64, story: &str) {
    let mut run: Run = draw(seed, None);
    run.steps.clear();
    for line in story.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match line.strip_prefix("run ") {
            Some(time) => run.steps.last_mut().expect("an act goes first").then += span(time).expect("a span"),
            None => run.steps.push(Step { act: parse(&run.layout, line).expect("an act"), then: Duration::ZERO }),
        }
    }
    let verdict = judge(&run, None);
    assert!(verdict.complaints.is_empty(), "{:?}\n{}", verdict.complaints, verdict.story);
}
