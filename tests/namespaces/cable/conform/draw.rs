//! Generates a random configuration and its events from a seed.

use hearth_sim::Rng;
use hearth_sim::crm::{CrmDesign, DesignEdit, MetaFlag};

/// An event in a test run. The cluster becomes idle before the next one.
#[derive(Clone, Debug)]
pub enum Step {
    /// Powers on every node that is off, and starts every daemon that is not running.
    StartAll,
    /// A running instance of the primitive dies. The number selects the instance.
    Crash(String, usize),
    /// The node loses power, and is fenced.
    PowerOff(usize),
    /// Runs `hearth stop` on a node.
    StopDaemon(usize),
    /// Runs `hearth node standby` for a node, or `hearth node online` if the flag is false.
    Standby(usize, bool),
    /// Runs `hearth resource stop` for a resource, or `hearth resource start` if the flag is false.
    Disable(String, bool),
    /// Runs `hearth resource restart` for a resource.
    Restart(String),
    /// Edits the configuration, and loads it with `hearth configure load`.
    Load(DesignEdit),
}

/// The configuration and the events of one test run. Apart from timing, they determine the run completely.
pub struct ConformancePlan {
    pub design: CrmDesign,
    /// The events. The first one starts the cluster.
    pub steps: Vec<Step>,
}

/// The number of kinds of incident. An incident is an event and the events that reverse it.
const INCIDENT_KINDS: u64 = 9;
const INCIDENTS_PER_SEED: u64 = 3;

pub fn generate_plan(seed: u64) -> ConformancePlan {
    let mut rng = Rng::new(seed, "conform");
    let mut design = hearth_sim::crm::draw_plan(seed, Some(2 + (seed % 2) as usize)).design;
    let mut steps = vec![Step::StartAll];
    if rng.chance(200) {
        let unit = rng.pick(&design.units).name.clone();
        design.apply(&DesignEdit::Set(unit.clone(), MetaFlag::Unmanaged, true));
        steps.push(Step::Load(DesignEdit::Set(unit, MetaFlag::Unmanaged, false)));
    }

    // The kinds rotate, so that a few seeds cover all of them.
    let mut kinds: Vec<u64> =
        (seed % INCIDENTS_PER_SEED..INCIDENT_KINDS).step_by(INCIDENTS_PER_SEED as usize).collect();
    while !kinds.is_empty() {
        let kind = kinds.swap_remove(rng.index(kinds.len()));
        steps.extend(incident_steps(kind, &design, &mut rng));
    }
    ConformancePlan { design, steps }
}

fn incident_steps(kind: u64, design: &CrmDesign, rng: &mut Rng) -> Vec<Step> {
    let (unit, node) = (rng.pick(&design.units), rng.index(design.nodes));
    let (name, member) = (unit.name.clone(), rng.pick(&unit.members).name.clone());
    let unmanage = |on| Step::Load(DesignEdit::Set(name.clone(), MetaFlag::Unmanaged, on));
    match kind {
        0 => vec![Step::PowerOff(node), Step::StartAll],
        1 => vec![Step::StopDaemon(node), Step::StartAll],
        2 => vec![Step::Standby(node, true), Step::Standby(node, false)],
        3 => vec![Step::Restart(member)],
        4 => vec![Step::Crash(member, node)],
        5 => vec![Step::Load(DesignEdit::Port(member))],
        6 => vec![Step::Load(DesignEdit::Level(member))],
        7 => vec![Step::Disable(name.clone(), true), Step::Disable(name, false)],
        _ => {
            let cause = if rng.chance(500) { Step::Crash(member, node) } else { Step::Load(DesignEdit::Port(member)) };
            vec![unmanage(true), cause, unmanage(false)]
        }
    }
}
