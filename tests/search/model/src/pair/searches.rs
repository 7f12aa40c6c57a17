//! The searches: the faults that each protection covers, the exceptions that docs/how-to/data-safety.md lists, and the
//! safeguards.

use super::data_and_network;
use super::world::{Fault, PairModel, Protection, ResourceKind, Safeguard, SafetyProperty, ThirdMachine};

/// A search in which the safety property must hold, and the situations that the search must reach.
pub type CoveredSearch = (PairModel, &'static [&'static str]);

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

pub(super) fn one_owner_search(protection: Protection, resource: ResourceKind, extra_faults: &[Fault]) -> PairModel {
    PairModel {
        name: format!("one owner: {protection:?}, {resource:?}"),
        safety_property: SafetyProperty::OneOwner,
        protection,
        resource,
        has_consent: false,
        third_machine: ThirdMachine::Absent,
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
    PairModel { name: format!("{}, {faults:?}", world.name), third_machine: ThirdMachine::Answering, ..world }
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

/// Returns a search with a device that takes longer than deadtime, so that its command is still in flight in the next split.
fn slow_device_search() -> PairModel {
    let world = PairModel { fence_timeout: 5, faults: vec![Fault::Split], ..one_survivor_search() };
    with(PairModel { name: format!("{}, slow device", world.name), ..world }, Fault::FlapDuringFence)
}

pub(super) fn with(world: PairModel, fault: Fault) -> PairModel {
    PairModel {
        name: format!("{}, with {fault:?}", world.name),
        faults: [&world.faults[..], &[fault]].concat(),
        ..world
    }
}

pub(super) fn without(world: PairModel, safeguard: Safeguard) -> PairModel {
    PairModel { name: format!("{}, without {safeguard:?}", world.name), omitted_safeguard: Some(safeguard), ..world }
}

/// Returns the searches in which the safety property must hold, each with the situations that it must reach.
pub fn covered_fault_searches() -> Vec<CoveredSearch> {
    let searches = protection_searches().into_iter().chain(data_and_network::small_searches());
    searches.chain(data_and_network::large_searches()).collect()
}

/// Returns a smaller selection of [`covered_fault_searches`], without pauses.
pub fn quick_searches() -> Vec<CoveredSearch> {
    let searches = protection_searches().into_iter().chain(data_and_network::small_searches());
    searches.map(|(world, expected)| (world.without_pauses(), expected)).collect()
}

fn protection_searches() -> Vec<CoveredSearch> {
    vec![
        (fencing_search(), &["fenced", "resigned", "saved permit"]),
        (manual_takeover_search(), &["fenced", "resigned", "saved permit"]),
        (disk_lock_search(Protection::DiskLock, ResourceKind::Address), &["tiebreaker", "resigned"]),
        (disk_lock_search(Protection::DiskLock, ResourceKind::FileSystem), &["tiebreaker", "lost again"]),
        (disk_lock_search(Protection::DiskLockAndWatchdog, ResourceKind::FileSystem), &["watchdog", "lost again"]),
        (ping_search(&[Fault::CarrierLoss, Fault::SilentPort, Fault::PulledCable]), &["tiebreaker", "resigned"]),
        (ping_search(&[Fault::Freeze]), &["tiebreaker", "resigned"]),
        (unfenced_search(), &["unfenced", "resigned"]),
        (with_unequal_timers(unfenced_search()), &["unfenced"]),
        (with_unequal_timers(disk_lock_search(Protection::DiskLock, ResourceKind::Address)), &["tiebreaker"]),
        (one_survivor_search(), &["fenced", "second node fences", "fence after off report", "borrowed turn"]),
        (slow_device_search(), &["second node fences", "borrowed turn"]),
    ]
}

/// Returns one search for each exception that docs/how-to/data-safety.md lists. Each search must find a violation.
pub fn exception_searches() -> Vec<PairModel> {
    vec![
        with(unfenced_search(), Fault::Split),
        with(unfenced_search(), Fault::PulledCableWithoutOwner),
        with(ping_search(&[]), Fault::Split),
        with(ping_search(&[Fault::SilentPort]), Fault::ConfirmOffWhileCutOff),
        with(disk_lock_search(Protection::DiskLock, ResourceKind::Address), Fault::GuestPause),
        with(disk_lock_search(Protection::DiskLock, ResourceKind::Address), Fault::LateLock),
        with(fencing_search(), Fault::RestoredAloneState),
        with(fencing_search(), Fault::ConfirmOffLastOwner),
        with(fencing_search(), Fault::LyingDevice),
        with(one_survivor_search(), Fault::LateDevice),
        with(one_survivor_search(), Fault::RestartInSplit),
        with(one_survivor_search(), Fault::GuestPause),
        with(one_survivor_search(), Fault::SplitDuringMove),
        with(slow_device_search(), Fault::DaemonCrash),
        with(unfenced_search(), Fault::SilentPort),
    ]
}

/// Returns one search for each safeguard, which is left out. Each must find a violation.
pub fn safeguard_searches() -> Vec<PairModel> {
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
        without(one_survivor_search(), Safeguard::ProbedNodeYields),
        without(slow_device_search(), Safeguard::TurnCoversTimeout),
        without(slow_device_search(), Safeguard::TargetYields),
        without(with_unequal_timers(unfenced_search()), Safeguard::LongestDeadtime),
        without(
            with_unequal_timers(disk_lock_search(Protection::DiskLock, ResourceKind::Address)),
            Safeguard::LongestDeadtime,
        ),
        without(ping_search(&[Fault::SilentPort]), Safeguard::Isolation),
    ]
}
