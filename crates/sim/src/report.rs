//! Formats a failure: the violations, the command that reproduces them, and the timeline of the shrunk run.

use crate::run::Run;
use crate::swarm;
use crate::swarm::Verdict;
use std::fmt::Write as _;

/// Returns the first violation as one line, or an empty string if there is none.
pub fn first_violation(verdict: &Verdict) -> String {
    verdict
        .violations
        .first()
        .map_or_else(String::new, |violation| format!("{} {}: {}", violation.at, violation.checker, violation.text))
}

/// Returns a self-contained report of a failing seed. `nodes` is the cluster size that was requested, and `recordings`
/// is the directory with the recordings of the shrunk run.
pub fn format_failure(
    seed: u64,
    nodes: Option<usize>,
    commit: &str,
    verdict: &Verdict,
    shrunk: &Run,
    recordings: &str,
) -> String {
    let mut text = format!("seed {seed} breaks a rule at commit {commit}\n\n");
    for violation in verdict.violations.iter().take(3) {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  {} {}: {}", violation.at, violation.checker, violation.text);
    }

    let size = nodes.map_or_else(String::new, |nodes| format!("HEARTH_NODES={nodes} "));
    let _ = writeln!(text, "\nAgain: {size}HEARTH_SEEDS={seed}..{} ./run swarm", seed + 1);
    let _ = writeln!(text, "Recordings of the smallest run: {recordings}/*.rec, for hearth replay");
    let drawn = swarm::draw_environment(swarm::draw_run(seed, nodes)).steps.len();
    let _ = writeln!(text, "\nThe smallest run found, {} acts of {drawn}:\n", shrunk.steps.len());
    text.push_str(&self::format_run(shrunk));
    text
}

/// Returns the acts of a run in scenario syntax, followed by its timeline and its violations.
pub fn format_run(shrunk: &Run) -> String {
    let mut text = String::new();
    for step in &shrunk.steps {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  {}", step.act.text(&shrunk.layout));
        if !step.wait.is_zero() {
            let _ = writeln!(text, "  run {}us", step.wait.as_micros());
        }
    }

    let verdict = swarm::play_catching_panics(shrunk, None);
    let _ = writeln!(text, "\nTimeline:\n\n{}", verdict.timeline);
    for violation in verdict.violations.iter().take(3) {
        let _ = writeln!(text, "  {} {}: {}", violation.at, violation.checker, violation.text);
    }
    text
}
