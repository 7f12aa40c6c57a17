//! Generates a random configuration and its events from a seed.

use hearth_sim::Rng;
use hearth_sim::crm::{Design, Edit, Flag};

/// An event in a test run. The cluster becomes idle before the next one.
#[derive(Clone, Debug)]
pub enum Step {
    /// Powers on every node that is off, and starts every daemon that is not running.
    StartAll,
    /// A running instance of the primitive dies. The number selects the instance.
    Crash(String, usize),
    /// The node loses power, and is fenced.
    PowerOff(usize),
    /// `hearth stop`.
    StopDaemon(usize),
    /// `hearth node standby`, or `hearth node online` if the flag is false.
    Standby(usize, bool),
    /// `hearth resource stop`, or `hearth resource start` if the flag is false.
    Disable(String, bool),
    /// `hearth resource restart`.
    Restart(String),
    /// `hearth configure load`.
    Load(Edit),
}

/// Everything that a run depends on, apart from timing.
pub struct Plan {
    pub design: Design,
    /// The events. The first one starts the cluster.
    pub steps: Vec<Step>,
}

/// The number of kinds of incident. An incident is an event and the events that reverse it.
const INCIDENT_KINDS: u64 = 9;
const INCIDENTS_PER_SEED: u64 = 3;

pub fn draw(seed: u64) -> Plan {
    let mut rng = Rng::new(seed, "conform");
    let mut design = hearth_sim::crm::draw(seed, Some(2 + (seed % 2) as usize)).design;
    let mut steps = vec![Step::StartAll];
    if rng.chance(200) {
        let unit = rng.pick(&design.units).name.clone();
        design.apply(&Edit::Set(unit.clone(), Flag::Unmanaged, true));
        steps.push(Step::Load(Edit::Set(unit, Flag::Unmanaged, false)));
    }

    // The kinds rotate, so that a few seeds cover all of them.
    let mut kinds: Vec<u64> =
        (seed % INCIDENTS_PER_SEED..INCIDENT_KINDS).step_by(INCIDENTS_PER_SEED as usize).collect();
    while !kinds.is_empty() {
        let kind = kinds.swap_remove(rng.index(kinds.len()));
        steps.extend(incident_steps(kind, &design, &mut rng));
    }
    Plan { design, steps }
}

fn incident_steps(kind: u64, design: &Design, rng: &mut Rng) -> Vec<Step> {
    let (unit, node) = (rng.pick(&design.units), rng.index(design.nodes));
    let (name, member) = (unit.name.clone(), rng.pick(&unit.members).name.clone());
    let unmanage = |on| Step::Load(Edit::Set(name.clone(), Flag::Unmanaged, on));
    match kind {
        0 => vec![Step::PowerOff(node), Step::StartAll],
        1 => vec![Step::StopDaemon(node), Step::StartAll],
        2 => vec![Step::Standby(node, true), Step::Standby(node, false)],
        3 => vec![Step::Restart(member)],
        4 => vec![Step::Crash(member, node)],
        5 => vec![Step::Load(Edit::Port(member))],
        6 => vec![Step::Load(Edit::Level(member))],
        7 => vec![Step::Disable(name.clone(), true), Step::Disable(name, false)],
        _ => {
            let cause = if rng.chance(500) { Step::Crash(member, node) } else { Step::Load(Edit::Port(member)) };
            vec![unmanage(true), cause, unmanage(false)]
        }
    }
}
