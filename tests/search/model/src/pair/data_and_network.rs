//! The searches for resources that hold data (R-TAKE-20), silent switch ports (R-MEM-11) and boots (R-MEM-12).

use super::searches::{CoveredSearch, one_owner_search, with, without};
use super::world::{Fault, PairModel, Protection, ResourceKind, Safeguard, SafetyProperty, ThirdMachine};

/// Returns a search with power losses and only the given further faults.
fn search_with(
    safety_property: SafetyProperty,
    protection: Protection,
    resource: ResourceKind,
    third_machine: ThirdMachine,
    faults: &[Fault],
) -> PairModel {
    PairModel {
        name: format!("{safety_property:?}: {protection:?}, {resource:?}, third machine {third_machine:?}"),
        safety_property,
        third_machine,
        faults: [&[Fault::PowerLoss], faults].concat(),
        ..one_owner_search(protection, resource, &[])
    }
}

/// Returns a search for two owners of data without the operator's consent, in splits and after daemon crashes.
fn data_search(protection: Protection, third_machine: ThirdMachine) -> PairModel {
    let faults = [Fault::Split, Fault::DaemonCrash, Fault::ConfirmOff];
    search_with(SafetyProperty::OneOwner, protection, ResourceKind::Data, third_machine, &faults)
}

/// Returns the searches for two owners of data under `protection`. Each adds one group of faults to [`data_search`], because
/// all of them together have too many states.
fn data_searches_by_fault(protection: Protection, third_machine: ThirdMachine) -> Vec<PairModel> {
    let silent_ports = [Fault::SilentPort, Fault::LongSilenceAtBoot, Fault::ConfirmOffWhileCutOff];
    let groups: [(ThirdMachine, &[Fault]); 6] = [
        (third_machine, &[Fault::Freeze]),
        (third_machine, &[Fault::GuestPause]),
        (third_machine, &[Fault::LostState, Fault::RestoredState]),
        (third_machine, &[Fault::CarrierLoss, Fault::SilentPort, Fault::PulledCable, Fault::PulledCableWithoutOwner]),
        (ThirdMachine::Answering, &silent_ports),
        (ThirdMachine::Failing, &silent_ports),
    ];

    let create_search = |(third_machine, faults): (ThirdMachine, &[Fault])| {
        let mut world = data_search(protection, third_machine);
        world.faults.retain(|fault| third_machine != ThirdMachine::Failing || *fault != Fault::DaemonCrash);
        faults.iter().copied().fold(world, with)
    };
    groups.map(create_search).into()
}

/// Returns a search in which a node boots behind a silent port, with an outdated state that allows it to resume alone.
fn outdated_boot_search() -> PairModel {
    let faults = [
        Fault::SilentPortAtBoot,
        Fault::LongSilenceAtBoot,
        Fault::ConfirmOff,
        Fault::ConfirmOffLastOwner,
        Fault::RestoredAloneState,
    ];
    let world = search_with(
        SafetyProperty::OneOwner,
        Protection::Unfenced,
        ResourceKind::Data,
        ThirdMachine::Answering,
        &faults,
    );
    PairModel { name: format!("{}, outdated state", world.name), ..world }
}

/// Returns a search in which one port is silent. A service also runs twice without any silent port if its daemon is dead
/// or frozen, so those faults are left out.
fn silent_port_search(resource: ResourceKind) -> PairModel {
    let faults = [Fault::SilentPort, Fault::LostState, Fault::RestoredState, Fault::ConfirmOff];
    search_with(SafetyProperty::OneOwner, Protection::Unfenced, resource, ThirdMachine::Answering, &faults)
}

fn silent_node_search(protection: Protection, third_machine: ThirdMachine) -> PairModel {
    let faults = [Fault::SilentPort, Fault::Split];
    search_with(SafetyProperty::SilentNodeWaits, protection, ResourceKind::Service, third_machine, &faults)
}

fn failover_search(protection: Protection, resource: ResourceKind, third_machine: ThirdMachine) -> PairModel {
    let faults = [Fault::SilentPort, Fault::LongSilenceAtBoot];
    search_with(SafetyProperty::PowerLossFailsOver, protection, resource, third_machine, &faults)
}

fn with_consent(world: PairModel) -> PairModel {
    PairModel { name: format!("{}, with consent", world.name), has_consent: true, ..world }
}

/// Returns the searches with restarted daemons and lost probes, each with the safeguard that makes it hold.
fn searches_with_safeguard() -> Vec<(PairModel, Safeguard)> {
    let silent_node = || silent_node_search(Protection::Fencing, ThirdMachine::Answering);
    vec![
        (with(silent_port_search(ResourceKind::Address), Fault::DaemonCrash), Safeguard::RestartKeepsThirdMachine),
        (with(silent_node(), Fault::DaemonCrash), Safeguard::RestartKeepsThirdMachine),
        (with(outdated_boot_search(), Fault::RestartWithOtherGroup), Safeguard::RestartKeepsDataBlocked),
        (with(silent_port_search(ResourceKind::Service), Fault::LostProbe), Safeguard::OnlyProbesDuringContactCount),
        (with(silent_node(), Fault::Freeze), Safeguard::OnlyProbesDuringContactCount),
    ]
}

/// Returns the searches that must hold and take less than a second each.
pub(super) fn small_searches() -> Vec<CoveredSearch> {
    let service_failover = |third_machine| failover_search(Protection::Unfenced, ResourceKind::Service, third_machine);
    vec![
        (data_search(Protection::Unfenced, ThirdMachine::Absent), &["unfenced", "fenced", "data waits"]),
        (data_search(Protection::DiskLock, ThirdMachine::Absent), &["tiebreaker", "data waits"]),
        (data_search(Protection::Ping, ThirdMachine::Answering), &["tiebreaker", "data waits"]),
        (outdated_boot_search(), &["unfenced", "data blocked after boot"]),
        (silent_port_search(ResourceKind::Service), &["unfenced", "isolated"]),
        (silent_node_search(Protection::Unfenced, ThirdMachine::Answering), &["unfenced", "isolated"]),
        (silent_node_search(Protection::Fencing, ThirdMachine::Answering), &["fenced", "isolated"]),
        (service_failover(ThirdMachine::Absent), &["working pair"]),
        (service_failover(ThirdMachine::Failing), &["working pair without router"]),
    ]
}

/// Returns the other searches that must hold.
pub(super) fn large_searches() -> Vec<CoveredSearch> {
    let data_failover = |protection| failover_search(protection, ResourceKind::Data, ThirdMachine::Failing);
    let late_lock = [Fault::LostState, Fault::ConfirmOffLastOwner, Fault::LateLock]
        .into_iter()
        .fold(data_search(Protection::DiskLock, ThirdMachine::Absent), with);
    let mut searches: Vec<CoveredSearch> = vec![
        (silent_node_search(Protection::Unfenced, ThirdMachine::Failing), &["unfenced", "isolated"]),
        (silent_node_search(Protection::Fencing, ThirdMachine::Failing), &["fenced", "isolated"]),
        (with_consent(data_failover(Protection::Unfenced)), &["working pair without router"]),
        (data_failover(Protection::Fencing), &["working pair without router"]),
        (data_search(Protection::NullDevice, ThirdMachine::Absent), &["unfenced", "data waits"]),
        (late_lock, &["fenced", "resigned"]),
    ];
    for (world, _) in searches_with_safeguard() {
        searches.push((world, &["working pair"]));
    }
    // The ping nodes are third machines, so that tiebreaker always has one.
    for (protection, third_machine) in [
        (Protection::Unfenced, ThirdMachine::Absent),
        (Protection::Ping, ThirdMachine::Answering),
        (Protection::DiskLock, ThirdMachine::Absent),
    ] {
        for world in data_searches_by_fault(protection, third_machine) {
            searches.push((world, &["fenced", "working pair"]));
        }
    }
    searches
}

/// Returns a search for each safeguard, which is left out, and for each intended limit of the rules. Each search must find
/// a violation.
pub fn data_and_network_violations() -> Vec<PairModel> {
    let data = |protection| data_search(protection, ThirdMachine::Absent);
    let service = || silent_port_search(ResourceKind::Service);
    let silent_node = || silent_node_search(Protection::Fencing, ThirdMachine::Answering);
    let failover = || failover_search(Protection::Unfenced, ResourceKind::Service, ThirdMachine::Failing);

    let mut searches = vec![
        without(data(Protection::Unfenced), Safeguard::UnassignedDataWaits),
        without(data(Protection::Unfenced), Safeguard::DataNeedsProof),
        without(data_search(Protection::Ping, ThirdMachine::Answering), Safeguard::DataNeedsProof),
        without(data(Protection::DiskLock), Safeguard::DataNeedsProof),
        without(data(Protection::NullDevice), Safeguard::NullIsNoProof),
        without(data(Protection::Unfenced), Safeguard::BootedNodeDoubtsState),
        without(outdated_boot_search(), Safeguard::DataWaitsForNetwork),
        without(service(), Safeguard::Isolation),
        without(service(), Safeguard::ListenAfterIsolation),
        without(service(), Safeguard::DeadtimeAfterFirstReply),
        without(service(), Safeguard::WaitForNetwork),
        without(silent_node(), Safeguard::Isolation),
        without(silent_node(), Safeguard::WaitForReply),
        without(failover(), Safeguard::ForgetFailedThirdMachine),
        with_consent(data(Protection::Unfenced)),
        with(service(), Fault::LongSilenceAtBoot),
        with(failover(), Fault::CommonPowerLoss),
    ];
    searches.extend(searches_with_safeguard().into_iter().map(|(world, safeguard)| without(world, safeguard)));
    searches
}

/// Returns the searches in which a node that ran alone boots into a split, after an operator has confirmed it as off or has
/// restored its state. It resumes its data, because it cannot tell this from the boot of the last owner. Each search must find
/// that violation, which docs/how-to/data-safety.md describes.
pub fn outdated_owner_searches() -> Vec<PairModel> {
    let data = |protection| data_search(protection, ThirdMachine::Answering);
    let mut searches = vec![with(data(Protection::DiskLock), Fault::RestoredAloneState)];
    for protection in [Protection::Unfenced, Protection::Ping] {
        searches
            .extend([Fault::ConfirmOffLastOwner, Fault::RestoredAloneState].map(|fault| with(data(protection), fault)));
    }
    searches
}
