//! Random testing. A seed determines a cluster, its configuration and its faults. After the faults, everything is
//! repaired, and the cluster must recover within a time limit.

pub use crate::faults::direct_cable::draw as draw_direct_cable;
pub use crate::faults::environment::draw_environment;
pub use crate::faults::odd_scripts::draw_odd_scripts;
pub use crate::faults::outages::draw_outages;
pub use crate::faults::replication::{database_layout, draw_replication};
pub use crate::faults::sick_services::draw_sick_services;
pub use crate::faults::sparse::draw as draw_sparse;
pub use crate::generate::{draw_run, draw_without_features};

use crate::check::Violation;
use crate::heal::{is_unrecoverable, repair_and_await_recovery};
use crate::mutant::Mutant;
use crate::record::Recording;
use crate::run::{RECOVERY_TIMEOUT, Run};
use crate::timeline;
use crate::world::{RunHashes, Simulator};
use hearth_types::Timestamp;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

/// The result of a run.
pub struct Verdict {
    /// The violations that the checkers have found.
    pub violations: Vec<Violation>,
    /// The hashes of the outputs and the final state, if they were requested.
    pub trace: Option<RunHashes>,
    /// The readable history of the run; empty if there are no violations.
    pub timeline: String,
}

/// Plays a run. A panic is returned as a violation.
pub fn play_catching_panics(run: &Run, mutant: Option<Mutant>) -> Verdict {
    let result = std::panic::catch_unwind(|| self::run(run, mutant, false));
    result.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let text = text.unwrap_or_else(|| "(no panic message)".to_owned());
        let violation = Violation { at: Timestamp::ZERO, checker: "panic", text };
        Verdict { violations: vec![violation], trace: None, timeline: String::new() }
    })
}

/// Plays a run, optionally with a mutant. If `trace` is true, the outputs are hashed.
pub fn run(run: &Run, mutant: Option<Mutant>, trace: bool) -> Verdict {
    let mut world = Simulator::new(run.layout.clone(), run.seed, mutant);
    if trace {
        world.hash_outputs();
    }
    play_steps_and_recover(&mut world, run);

    let mut timeline = String::new();
    if !world.violations.is_empty() {
        timeline = timeline::format_events(&world.site, Timestamp::ZERO, false);
        timeline.push_str(&timeline::format_state(&world.site));
    }
    Verdict { violations: world.violations, trace: world.trace, timeline }
}

/// Plays a run and returns its hashes (see [`Simulator::hash_outputs`]), and the hashed lines if `keep_lines` is true.
///
/// With `never_idle`, the daemons re-evaluate everything after every input, which must not change the result.
pub fn run_traced(run: &Run, never_idle: bool, keep_lines: bool) -> (Option<RunHashes>, Vec<String>) {
    let mut world = Simulator::new(run.layout.clone(), run.seed, None);
    world.never_idle = never_idle;
    world.trace_lines = keep_lines.then(Vec::new);
    world.hash_outputs();
    play_steps_and_recover(&mut world, run);
    (world.trace, world.trace_lines.unwrap_or_default())
}

/// Plays a run and returns the recordings of all daemons. After a panic, they end with the input that caused it.
pub fn record_run(run: &Run) -> Vec<Recording> {
    let mut world = Simulator::new(run.layout.clone(), run.seed, None);
    world.start_recording();

    // After a panic, the world is used only to fetch the recordings, so its state may be inconsistent.
    let _ = std::panic::catch_unwind(AssertUnwindSafe(|| play_steps_and_recover(&mut world, run)));
    world.take_recordings()
}

fn play_steps_and_recover(world: &mut Simulator, run: &Run) {
    for step in &run.steps {
        world.act(&step.act);
        world.run(step.wait);
    }
    recover_and_check(world, run, None);
}

/// Repairs all faults, requires the cluster to recover, and runs the final checks.
///
/// With `quiet`, the recovery ends early once the cluster has been healthy for that long with no activity except
/// heartbeats and monitors.
pub fn recover_and_check(world: &mut Simulator, run: &Run, quiet: Option<Duration>) {
    world.site.final_node_list.clone_from(&run.final_node_list);
    if let Err(pending) = repair_and_await_recovery(world, &run.lost_nodes, quiet)
        && !is_unrecoverable(world, run)
    {
        let at = world.site.now;
        let text = format!("not healed within {RECOVERY_TIMEOUT:?}: {pending}");
        world.violations.push(Violation { at, checker: "liveness", text });
    }
    world.run_final_checks();
}

/// Plays the steps of a run, and returns the times since its beginning at which anything other than routine heartbeats
/// happened.
pub fn event_times(run: &Run) -> Vec<Duration> {
    let mut world = Simulator::new(run.layout.clone(), run.seed, None);
    let began = world.site.now;
    world.event_times = Some(Vec::new());
    for step in &run.steps {
        world.act(&step.act);
        world.run(step.wait);
    }
    world.event_times.unwrap_or_default().into_iter().map(|at| at.since(began)).collect()
}
