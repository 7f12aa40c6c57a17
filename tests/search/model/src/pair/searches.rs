//! The searches: the faults that each protection covers, the exceptions that docs/how-to/split-brain.md lists, and the
//! safeguards.

use super::evidence::takeover_situation;
use super::state::PairState;
use super::steps::Step;
use super::world::{Fault, PairModel, Protection, ResourceKind, Safeguard, SafetyProperty};
use hearth_fencer::{TakeoverDecision, TakeoverSituation};
use hearth_types::PermitKind;
use stateright::{Checker, HasDiscoveries, Model, Property};

/// The name of the safety property that a search checks.
const SAFETY_PROPERTY_NAME: &str = "the claim";
/// The faults that every protection covers for a virtual IP.
const BASIC_FAULTS: [Fault; 7] = [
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
pub struct PairSearchResult {
    /// The number of different states that were visited.
    pub states: usize,
    /// A trace to a state that violates the claim.
    pub violation: Option<String>,
    /// The permits and situations that have occurred. They show that the search was not trivial.
    pub reached_situations: Vec<&'static str>,
}

fn one_owner_search(protection: Protection, resource: ResourceKind, extra_faults: &[Fault]) -> PairModel {
    PairModel {
        name: format!("one owner: {protection:?}, {resource:?}"),
        safety_property: SafetyProperty::OneOwner,
        protection,
        resource,
        faults: [&BASIC_FAULTS, extra_faults].concat(),
        omitted_safeguard: None,
        fence_timeout: 2,
        extra_lease_ticks: 0,
    }
}

fn fencing_search() -> PairModel {
    one_owner_search(Protection::Fencing, ResourceKind::FileSystem, &[Fault::Split, Fault::GuestPause])
}

fn manual_takeover_search() -> PairModel {
    one_owner_search(Protection::Manual, ResourceKind::FileSystem, &[Fault::Split, Fault::GuestPause])
}

fn disk_lock_search(protection: Protection, resource: ResourceKind) -> PairModel {
    one_owner_search(protection, resource, &[Fault::Split, Fault::RestoredAloneState, Fault::ConfirmOffLastOwner])
}

/// Returns a search with a ping tiebreaker and the given faults. Pauses and network faults must be searched separately.
/// If the daemons are paused exactly while a flapping uplink works, they never receive each other's heartbeats although
/// both reach the ping nodes. That amounts to a split, which this protection does not cover.
fn ping_search(faults: &[Fault]) -> PairModel {
    let mut world = one_owner_search(
        Protection::Ping,
        ResourceKind::Address,
        &[Fault::RestoredAloneState, Fault::ConfirmOffLastOwner],
    );
    world.faults.retain(|fault| ![Fault::Freeze, Fault::CarrierLoss].contains(fault));
    world.faults.extend(faults);
    PairModel { name: format!("{}, {faults:?}", world.name), ..world }
}

fn unfenced_search() -> PairModel {
    one_owner_search(
        Protection::Unfenced,
        ResourceKind::Address,
        &[Fault::RestoredAloneState, Fault::ConfirmOffLastOwner, Fault::PulledCable],
    )
}

/// Gives node 0 a lease that outlasts the deadtime of node 1. The faults that erase a node's state are removed, because
/// such a node would not know about the longer lease.
fn with_unequal_timers(mut world: PairModel) -> PairModel {
    let kept = [Fault::PowerLoss, Fault::DaemonCrash, Fault::Freeze, Fault::CarrierLoss, Fault::Split];
    world.faults.retain(|fault| kept.contains(fault));
    PairModel { name: format!("{}, unequal timers", world.name), extra_lease_ticks: 4, ..world }
}

fn one_survivor_search() -> PairModel {
    let faults = vec![Fault::PowerLoss, Fault::DaemonCrash, Fault::Freeze, Fault::Split];
    PairModel {
        name: "one survives: Fencing".to_owned(),
        safety_property: SafetyProperty::OneSurvives,
        faults,
        ..fencing_search()
    }
}

/// Returns the searches in which the safety property must hold, each with the situations that it must reach.
pub fn covered_fault_searches() -> Vec<(PairModel, &'static [&'static str])> {
    vec![
        (fencing_search(), &["fenced", "resigned", "saved permit"]),
        (manual_takeover_search(), &["fenced", "resigned", "saved permit"]),
        (disk_lock_search(Protection::DiskLock, ResourceKind::Address), &["tiebreaker", "resigned"]),
        (disk_lock_search(Protection::DiskLock, ResourceKind::FileSystem), &["tiebreaker", "lost again"]),
        (disk_lock_search(Protection::DiskLockAndWatchdog, ResourceKind::FileSystem), &["watchdog", "lost again"]),
        (ping_search(&[Fault::CarrierLoss, Fault::DeadUplink, Fault::PulledCable]), &["tiebreaker", "resigned"]),
        (ping_search(&[Fault::Freeze]), &["tiebreaker", "resigned"]),
        (unfenced_search(), &["unfenced", "resigned"]),
        (with_unequal_timers(unfenced_search()), &["unfenced"]),
        (with_unequal_timers(disk_lock_search(Protection::DiskLock, ResourceKind::Address)), &["tiebreaker"]),
        (one_survivor_search(), &["fenced", "second node fences", "fence after off report"]),
    ]
}

/// Returns one search for each exception that docs/how-to/split-brain.md lists. Each search must find a violation.
pub fn exception_searches() -> Vec<PairModel> {
    let with = |world: PairModel, fault: Fault| PairModel {
        name: format!("{}, with {fault:?}", world.name),
        faults: [&world.faults[..], &[fault]].concat(),
        ..world
    };

    vec![
        with(unfenced_search(), Fault::Split),
        with(unfenced_search(), Fault::PulledCableWithoutOwner),
        with(ping_search(&[]), Fault::Split),
        with(ping_search(&[]), Fault::DeadUplinkWhileAlone),
        with(disk_lock_search(Protection::DiskLock, ResourceKind::Address), Fault::GuestPause),
        with(disk_lock_search(Protection::DiskLock, ResourceKind::Address), Fault::LateLock),
        with(fencing_search(), Fault::RestoredAloneState),
        with(fencing_search(), Fault::ConfirmOffLastOwner),
        with(fencing_search(), Fault::LyingDevice),
        with(one_survivor_search(), Fault::LateDevice),
        with(one_survivor_search(), Fault::RestartInSplit),
        with(one_survivor_search(), Fault::GuestPause),
        with(one_survivor_search(), Fault::SplitDuringMove),
        // This needs a device that takes longer than deadtime.
        with(
            PairModel { fence_timeout: 5, faults: vec![Fault::Split], ..one_survivor_search() },
            Fault::FlapDuringFence,
        ),
    ]
}

/// Returns one search for each safeguard, which is left out. Each must find a violation.
pub fn safeguard_searches() -> Vec<PairModel> {
    let without = |world: PairModel, safeguard: Safeguard| PairModel {
        name: format!("{}, without {safeguard:?}", world.name),
        omitted_safeguard: Some(safeguard),
        ..world
    };

    vec![
        without(fencing_search(), Safeguard::RightToFence),
        without(fencing_search(), Safeguard::PacketCancelsFence),
        without(unfenced_search(), Safeguard::Listening),
        without(unfenced_search(), Safeguard::RepliesReplaceHeartbeats),
        without(unfenced_search(), Safeguard::RepliesProlongListening),
        without(disk_lock_search(Protection::DiskLockAndWatchdog, ResourceKind::FileSystem), Safeguard::WaitForReset),
        without(disk_lock_search(Protection::DiskLock, ResourceKind::Address), Safeguard::PersistentLock),
        without(one_survivor_search(), Safeguard::RetriesTakeTurns),
        without(one_survivor_search(), Safeguard::PacketCancelsOffReport),
        without(with_unequal_timers(unfenced_search()), Safeguard::LongestDeadtime),
        without(
            with_unequal_timers(disk_lock_search(Protection::DiskLock, ResourceKind::Address)),
            Safeguard::LongestDeadtime,
        ),
    ]
}

impl Model for PairModel {
    type State = PairState;
    type Action = Step;

    fn init_states(&self) -> Vec<PairState> {
        vec![PairState::both_off()]
    }

    fn actions(&self, state: &PairState, steps: &mut Vec<Step>) {
        steps.extend(self.steps(state));
    }

    fn next_state(&self, state: &PairState, step: Step) -> Option<PairState> {
        Some(self.state_after(state, step)).filter(|after| after != state)
    }

    fn properties(&self) -> Vec<Property<PairModel>> {
        vec![
            Property::always(SAFETY_PROPERTY_NAME, |world: &PairModel, state: &PairState| {
                match world.safety_property {
                    SafetyProperty::OneOwner => !state.nodes.iter().all(|node| node.serves(world.resource)),
                    SafetyProperty::OneSurvives => !state.has_fence_race(),
                }
            }),
            Property::sometimes("fenced", |world: &PairModel, state| world.grants_permit(state, PermitKind::Fenced)),
            Property::sometimes("resigned", |world: &PairModel, state| {
                world.grants_permit(state, PermitKind::Resigned)
            }),
            Property::sometimes("watchdog", |world: &PairModel, state| {
                world.grants_permit(state, PermitKind::Watchdog)
            }),
            Property::sometimes("tiebreaker", |world: &PairModel, state| {
                world.grants_permit(state, PermitKind::Tiebreaker)
            }),
            Property::sometimes("unfenced", |world: &PairModel, state| {
                world.grants_permit(state, PermitKind::Unfenced)
            }),
            Property::sometimes("saved permit", |world: &PairModel, state| {
                world.takeover_decision(state, 0) == Some(TakeoverDecision::KeepPermit)
            }),
            Property::sometimes("lost again", |_, state| {
                takeover_situation(state, 0) == Some(TakeoverSituation::LostAgain)
            }),
            Property::sometimes("fence after off report", |_, state: &PairState| {
                state.nodes.iter().any(|node| node.fence_command.is_some_and(|command| command.follows_off_report))
            }),
            Property::sometimes("second node fences", |world: &PairModel, state: &PairState| {
                state.nodes[1].fence_command.is_some()
                    && state.nodes[1].daemon.since_contact > 2 * world.fence_slot_length()
            }),
        ]
    }
}

impl PairModel {
    fn grants_permit(&self, state: &PairState, permit: PermitKind) -> bool {
        matches!(self.takeover_decision(state, 0), Some(TakeoverDecision::Permit { kind, .. }) if kind == permit)
    }

    /// Visits every reachable state, or stops at the first violation. With one thread, the trace is a shortest one.
    pub fn search(self, threads: usize) -> PairSearchResult {
        let names: Vec<&'static str> = self.properties().iter().map(|property| property.name).collect();
        let at_violation = HasDiscoveries::AnyOf([SAFETY_PROPERTY_NAME].into());
        let checker = self.checker().threads(threads).finish_when(at_violation).spawn_bfs().join();

        let describe = |steps: Vec<Step>| steps.iter().map(|step| format!("{step:?}")).collect::<Vec<_>>().join(", ");
        PairSearchResult {
            states: checker.unique_state_count(),
            violation: checker.discovery(SAFETY_PROPERTY_NAME).map(|path| describe(path.into_actions())),
            reached_situations: names.into_iter().filter(|name| checker.discovery(name).is_some()).collect(),
        }
    }
}
