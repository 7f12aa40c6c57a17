//! Swarm: a seed draws a cluster, its files and the mix of faults. First anything goes, then all heals and must come to
//! rest within a bound.

pub use crate::draw::{draw, draw_without_features};
pub use crate::faults::sparse::draw as draw_sparse;

use crate::act::Act;
use crate::check::Complaint;
use crate::heal::{beyond_help, heal};
use crate::layout::{Layout, ms};
use crate::mutant::Mutant;
use crate::record::Recording;
use crate::story;
use crate::world::{Trace, World};
use hearth_types::Timestamp;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

/// Within this span after the last fault everything runs exactly once again. The longest chain: a stop that failed is
/// tried again after 5 s and may take 1 s, a carrier that flapped counts as back after 4 s, a lone start waits initdead
/// (1.5 s), a comparison of rivals takes some round trips, and an operator clears the failures of agents once a second.
pub const HEALED_WITHIN: Duration = ms(30_000);

/// One thing to do, and how long to wait after it.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// What.
    pub act: Act,
    /// Then time passes.
    pub then: Duration,
}

/// Everything that a run depends on besides the program.
#[derive(Clone, Debug)]
pub struct Run {
    /// Where chance of networks, disks and agents comes from.
    pub seed: u64,
    /// The cluster.
    pub layout: Layout,
    /// What befalls it.
    pub steps: Vec<Step>,
    /// Machines that stay off when all heals: the rest is the core that must go on.
    pub lost: Vec<usize>,
    /// The machines that somebody sees to it that all files name when all heals, where the list of nodes changes.
    pub list: Option<Vec<usize>>,
}

impl Run {
    /// Returns the same run with equal timers and with fence devices that cannot be queried. Both shift what happens, which
    /// would spoil a seed that was picked because of a coincidence.
    #[must_use]
    pub fn plain(mut self) -> Run {
        (self.layout.fence_agents, self.layout.starts_alone) = (false, false);
        self.steps.retain(|step| !matches!(step.act, Act::Deadtime(..)));
        self
    }
}

/// How a run ended.
pub struct Verdict {
    /// What was wrong, if anything.
    pub complaints: Vec<Complaint>,
    /// What it ordered and knew, if it was wanted.
    pub trace: Option<Trace>,
    /// The run for a person.
    pub story: String,
}

/// Runs it; a panic of the program is a complaint like any other.
pub fn judge(run: &Run, mutant: Option<Mutant>) -> Verdict {
    let ended = std::panic::catch_unwind(|| self::run(run, mutant, false));
    ended.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let text = text.unwrap_or_else(|| "without a word".to_owned());
        let complaint = Complaint { at: Timestamp::ZERO, checker: "panic", text };
        Verdict { complaints: vec![complaint], trace: None, story: String::new() }
    })
}

/// Runs it. With a mutant, something in it is broken on purpose.
pub fn run(run: &Run, mutant: Option<Mutant>, trace: bool) -> Verdict {
    let mut world = World::new(run.layout.clone(), run.seed, mutant);
    if trace {
        world.hash_outputs();
    }
    live(&mut world, run);
    let mut told = String::new();
    if !world.complaints.is_empty() {
        told = story::told(&world.site, Timestamp::ZERO, false);
        told.push_str(&story::now(&world.site));
    }
    Verdict { complaints: world.complaints, trace: world.trace, story: told }
}

/// Runs it, and hashes what [`World::hash_outputs`] says; restless: no daemon leaves out what it need not judge again, and
/// nothing may come of that. With every line that the hash is made of, if wanted.
pub fn traced(run: &Run, restless: bool, lines: bool) -> (Option<Trace>, Vec<String>) {
    let mut world = World::new(run.layout.clone(), run.seed, None);
    world.restless = restless;
    world.lines = lines.then(Vec::new);
    world.hash_outputs();
    live(&mut world, run);
    (world.trace, world.lines.unwrap_or_default())
}

/// Runs it once more and records every daemon; where the program panics, to that moment.
pub fn recordings(run: &Run) -> Vec<Recording> {
    let mut world = World::new(run.layout.clone(), run.seed, None);
    world.record();
    // What is left of the world after a panic is only asked for what was recorded before it.
    let _ = std::panic::catch_unwind(AssertUnwindSafe(|| live(&mut world, run)));
    world.recordings()
}

fn live(world: &mut World, run: &Run) {
    for step in &run.steps {
        world.act(&step.act);
        world.run(step.then);
    }
    conclude(world, run, None);
}

/// What follows the steps of a run: all heals and must come to rest, and what is only known at the end is judged. With
/// `quiet`, all that has been well for that long, while nothing happened but keepalives and looks at what runs, is
/// believed to stay so.
pub fn conclude(world: &mut World, run: &Run, quiet: Option<Duration>) {
    world.site.list.clone_from(&run.list);
    if let Err(pending) = heal(world, &run.lost, quiet)
        && !beyond_help(world, run)
    {
        let at = world.site.now;
        let text = format!("not healed within {HEALED_WITHIN:?}: {pending}");
        world.complaints.push(Complaint { at, checker: "liveness", text });
    }
    world.close();
}

/// When something other than the beat of keepalives happens while the steps of a run are played, since its beginning.
pub fn moments(run: &Run) -> Vec<Duration> {
    let mut world = World::new(run.layout.clone(), run.seed, None);
    let began = world.site.now;
    world.moments = Some(Vec::new());
    for step in &run.steps {
        world.act(&step.act);
        world.run(step.then);
    }
    world.moments.unwrap_or_default().into_iter().map(|at| at.since(began)).collect()
}
