//! The searches: the faults that each protection covers, the exceptions that docs/split-brain.md lists, and the safeguards.

use super::evidence::situation;
use super::state::State;
use super::steps::Step;
use super::world::{Claim, Fault, Protection, Resource, Safeguard, World};
use hearth_fencer::{Situation, TakeoverDecision};
use hearth_types::PermitKind;
use stateright::{Checker, HasDiscoveries, Model, Property};

/// The name of the safety property that a search checks.
const CLAIM: &str = "the claim";
/// The faults that every protection covers for a virtual IP.
const BASIC: [Fault; 7] = [
    Fault::PowerLoss,
    Fault::DaemonCrash,
    Fault::Freeze,
    Fault::LostState,
    Fault::RestoredState,
    Fault::ConfirmOff,
    Fault::CarrierLoss,
];

/// The result of a search.
#[derive(Debug)]
pub struct Outcome {
    /// The number of different states that were visited.
    pub states: usize,
    /// A trace to a state that violates the claim.
    pub violation: Option<String>,
    /// The permits and situations that have occurred. They show that the search was not trivial.
    pub seen: Vec<&'static str>,
}

fn one_owner(protection: Protection, resource: Resource, extra_faults: &[Fault]) -> World {
    World {
        name: format!("one owner: {protection:?}, {resource:?}"),
        claim: Claim::OneOwner,
        protection,
        resource,
        faults: [&BASIC, extra_faults].concat(),
        without: None,
        fence_timeout: 2,
        longer_by: 0,
    }
}

fn fencing() -> World {
    one_owner(Protection::Fencing, Resource::FileSystem, &[Fault::Split, Fault::GuestPause])
}

fn manual() -> World {
    one_owner(Protection::Manual, Resource::FileSystem, &[Fault::Split, Fault::GuestPause])
}

fn disk(protection: Protection, resource: Resource) -> World {
    one_owner(protection, resource, &[Fault::Split, Fault::RestoredAloneState, Fault::ConfirmOffLastOwner])
}

/// Daemons that pause exactly while a flapping uplink works never receive each other's heartbeats, and both reach the
/// ping nodes. That is a split, so pauses and network faults are searched separately.
fn ping(faults: &[Fault]) -> World {
    let mut world =
        one_owner(Protection::Ping, Resource::Address, &[Fault::RestoredAloneState, Fault::ConfirmOffLastOwner]);
    world.faults.retain(|fault| ![Fault::Freeze, Fault::CarrierLoss].contains(fault));
    world.faults.extend(faults);
    World { name: format!("{}, {faults:?}", world.name), ..world }
}

fn unfenced() -> World {
    one_owner(Protection::Unfenced, Resource::Address, &[Fault::RestoredAloneState, Fault::ConfirmOffLastOwner])
}

/// Gives node 0 a lease that outlasts the deadtime of node 1. A node that has lost its state would not know that.
fn unequal(mut world: World) -> World {
    let kept = [Fault::PowerLoss, Fault::DaemonCrash, Fault::Freeze, Fault::CarrierLoss, Fault::Split];
    world.faults.retain(|fault| kept.contains(fault));
    World { name: format!("{}, unequal timers", world.name), longer_by: 4, ..world }
}

fn one_survives() -> World {
    let faults = vec![Fault::PowerLoss, Fault::DaemonCrash, Fault::Freeze, Fault::Split];
    World { name: "one survives: Fencing".to_owned(), claim: Claim::OneSurvives, faults, ..fencing() }
}

/// Returns the searches in which the claim must hold, each with what must occur in it.
pub fn covered() -> Vec<(World, &'static [&'static str])> {
    vec![
        (fencing(), &["fenced", "resigned", "saved permit"]),
        (manual(), &["fenced", "resigned", "saved permit"]),
        (disk(Protection::DiskLock, Resource::Address), &["tiebreaker", "resigned"]),
        (disk(Protection::DiskLock, Resource::FileSystem), &["tiebreaker", "lost again"]),
        (disk(Protection::DiskLockAndWatchdog, Resource::FileSystem), &["watchdog", "lost again"]),
        (ping(&[Fault::CarrierLoss, Fault::DeadUplink]), &["tiebreaker", "resigned"]),
        (ping(&[Fault::Freeze]), &["tiebreaker", "resigned"]),
        (unfenced(), &["unfenced", "resigned"]),
        (unequal(unfenced()), &["unfenced"]),
        (unequal(disk(Protection::DiskLock, Resource::Address)), &["tiebreaker"]),
        (one_survives(), &["fenced", "second node fences"]),
    ]
}

/// Returns one search for each exception. Each must find a violation.
pub fn exceptions() -> Vec<World> {
    let with = |world: World, fault: Fault| World {
        name: format!("{}, with {fault:?}", world.name),
        faults: [&world.faults[..], &[fault]].concat(),
        ..world
    };

    vec![
        with(unfenced(), Fault::Split),
        with(ping(&[]), Fault::Split),
        with(ping(&[]), Fault::DeadUplinkWhileAlone),
        with(disk(Protection::DiskLock, Resource::Address), Fault::GuestPause),
        with(disk(Protection::DiskLock, Resource::Address), Fault::LateLock),
        with(fencing(), Fault::RestoredAloneState),
        with(fencing(), Fault::ConfirmOffLastOwner),
        with(fencing(), Fault::LyingDevice),
        with(one_survives(), Fault::LateDevice),
        with(one_survives(), Fault::RestartInSplit),
        with(one_survives(), Fault::GuestPause),
        with(one_survives(), Fault::SplitDuringMove),
        // This needs a device that takes longer than deadtime.
        with(World { fence_timeout: 5, faults: vec![Fault::Split], ..one_survives() }, Fault::FlapDuringFence),
    ]
}

/// Returns one search for each safeguard, which is left out. Each must find a violation.
pub fn without_safeguards() -> Vec<World> {
    let without = |world: World, safeguard: Safeguard| World {
        name: format!("{}, without {safeguard:?}", world.name),
        without: Some(safeguard),
        ..world
    };

    vec![
        without(fencing(), Safeguard::RightToFence),
        without(fencing(), Safeguard::PacketCancelsFence),
        without(unfenced(), Safeguard::Listening),
        without(disk(Protection::DiskLockAndWatchdog, Resource::FileSystem), Safeguard::WaitForReset),
        without(disk(Protection::DiskLock, Resource::Address), Safeguard::PersistentLock),
        without(one_survives(), Safeguard::RetriesTakeTurns),
        without(unequal(unfenced()), Safeguard::LongestDeadtime),
        without(unequal(disk(Protection::DiskLock, Resource::Address)), Safeguard::LongestDeadtime),
    ]
}

impl Model for World {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::both_off()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.extend(self.steps(state));
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        Some(self.after(state, step)).filter(|after| after != state)
    }

    fn properties(&self) -> Vec<Property<World>> {
        vec![
            Property::always(CLAIM, |world: &World, state: &State| match world.claim {
                Claim::OneOwner => !state.nodes.iter().all(|node| node.serves(world.resource)),
                Claim::OneSurvives => state.nodes.iter().any(|node| node.command.is_none()),
            }),
            Property::sometimes("fenced", |world: &World, state| world.grants(state, PermitKind::Fenced)),
            Property::sometimes("resigned", |world: &World, state| world.grants(state, PermitKind::Resigned)),
            Property::sometimes("watchdog", |world: &World, state| world.grants(state, PermitKind::Watchdog)),
            Property::sometimes("tiebreaker", |world: &World, state| world.grants(state, PermitKind::Tiebreaker)),
            Property::sometimes("unfenced", |world: &World, state| world.grants(state, PermitKind::Unfenced)),
            Property::sometimes("saved permit", |world: &World, state| {
                world.decision(state, 0) == Some(TakeoverDecision::KeepPermit)
            }),
            Property::sometimes("lost again", |_, state| situation(state, 0) == Some(Situation::LostAgain)),
            Property::sometimes("second node fences", |world: &World, state: &State| {
                state.nodes[1].command.is_some() && state.nodes[1].daemon.since_contact > 2 * world.turn()
            }),
        ]
    }
}

impl World {
    fn grants(&self, state: &State, permit: PermitKind) -> bool {
        matches!(self.decision(state, 0), Some(TakeoverDecision::Permit { kind, .. }) if kind == permit)
    }

    /// Visits every reachable state, or stops at the first violation. With one thread, the trace is a shortest one.
    pub fn search(self, threads: usize) -> Outcome {
        let names: Vec<&'static str> = self.properties().iter().map(|property| property.name).collect();
        let at_violation = HasDiscoveries::AnyOf([CLAIM].into());
        let checker = self.checker().threads(threads).finish_when(at_violation).spawn_bfs().join();

        let describe = |steps: Vec<Step>| steps.iter().map(|step| format!("{step:?}")).collect::<Vec<_>>().join(", ");
        Outcome {
            states: checker.unique_state_count(),
            violation: checker.discovery(CLAIM).map(|path| describe(path.into_actions())),
            seen: names.into_iter().filter(|name| checker.discovery(name).is_some()).collect(),
        }
    }
}
