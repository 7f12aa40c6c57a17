//! Predicts which groups fail over after each fault, and how long clients wait. No failover time is promised for a
//! group that does not move.

use super::forecast::Forecast;
use super::guarantees::{Fault, format_upper_bound, predict_interruptions};
use hearth_config::{ClusterConfig, Config, PingTarget};
use hearth_forecast::Risk;
use hearth_types::fence::reset::TIMEOUTS_UNTIL_RESET;
use hearth_types::{GroupSpec, ResourceKind, with_clock_drift};
use std::collections::BTreeSet;
use std::time::Duration;

/// The effect of a fault on some or all groups.
pub(crate) struct FaultOutcome {
    /// The fault that has occurred.
    pub(crate) fault: Fault,
    /// A description of how long clients are interrupted, or of the condition that the groups must wait for.
    pub(crate) text: String,
    /// True if the groups continue, on any node, without an operator.
    pub(crate) is_automatic: bool,
    /// The groups to which the outcome applies; empty for all groups.
    pub(crate) groups: Vec<String>,
}

impl FaultOutcome {
    /// Returns the text for display, followed by the names of the groups if it does not apply to all.
    pub(crate) fn describe(&self) -> String {
        match &self.groups[..] {
            [] => self.text.clone(),
            groups => format!("{} ({})", self.text, groups.join(", ")),
        }
    }
}

/// The outcome for the groups that do not fail over together with the others.
enum RemainingGroups {
    /// The groups fail over only after a delay or a condition, which the string describes. The flag is true if no
    /// operator action is needed.
    Wait(String, bool),
    /// Another line of the output covers these groups.
    ReportedElsewhere,
}

/// Returns the outcomes of all faults, in the order in which they are shown.
pub(super) fn predict_fault_outcomes(config: &Config, forecast: &Forecast<'_>) -> Vec<FaultOutcome> {
    let cluster = &config.cluster;
    let has_ping_nodes = cluster.ping_targets.iter().any(PingTarget::is_usable);
    let mut faults = predict_interruptions(cluster);
    faults.retain(|(fault, _)| has_ping_nodes || *fault != Fault::PingNodesLost);

    let mut results: Vec<FaultOutcome> = faults
        .into_iter()
        .flat_map(|(fault, interruption)| outcomes_for_fault(config, forecast, fault, interruption))
        .collect();
    if forecast.risks().any(|(_, risk)| *risk == Risk::Manual) {
        let text = "no failover until an operator confirms that the node is off (hearth node confirm-off)".to_owned();
        let fault = Fault::OwnerOffFrozenOrCut;
        results.insert(1, FaultOutcome { fault, text, is_automatic: false, groups: Vec::new() });
    }
    separate_pinned_groups(config, forecast, results)
}

/// Removes the groups that no other node may run from the outcomes that promise a failover, and gives them separate
/// outcomes.
fn separate_pinned_groups(config: &Config, forecast: &Forecast<'_>, outcomes: Vec<FaultOutcome>) -> Vec<FaultOutcome> {
    let groups = &config.resources.groups;
    let confined = forecast.risks().filter(|(_, risk)| **risk == Risk::Confined);
    let pinned: BTreeSet<String> = confined.map(|(group, _)| group.id.to_string()).collect();

    let mut results = Vec::new();
    for outcome in outcomes {
        let is_takeover = outcome.is_automatic
            && !matches!(outcome.fault, Fault::DaemonRestart | Fault::PartialStart | Fault::LoneStart);
        let all_groups = || groups.iter().map(|group| group.id.to_string()).collect();
        let affected: Vec<String> = if outcome.groups.is_empty() { all_groups() } else { outcome.groups.clone() };
        let (staying, moving): (Vec<_>, Vec<_>) =
            affected.into_iter().partition(|id| is_takeover && pinned.contains(id));
        if staying.is_empty() {
            results.push(outcome);
            continue;
        }

        let (fault, text) = (outcome.fault, "no failover: no other node is allowed to run the group".to_owned());
        if !moving.is_empty() {
            results.push(FaultOutcome { groups: moving, ..outcome });
        }
        results.push(FaultOutcome { fault, text, is_automatic: false, groups: staying });
    }
    results
}

/// Returns one outcome if the fault affects all groups alike, and otherwise one for the groups that move and one for
/// the others.
fn outcomes_for_fault(
    config: &Config,
    forecast: &Forecast<'_>,
    fault: Fault,
    interruption: String,
) -> Vec<FaultOutcome> {
    let for_all_groups = |text| vec![FaultOutcome { fault, text, is_automatic: true, groups: Vec::new() }];
    let Some((moves, remaining)) = partial_failover(&config.cluster, fault) else {
        return for_all_groups(interruption);
    };

    // A group also waits if it depends on one that waits.
    let waiting: BTreeSet<_> =
        forecast.risks().filter(|(_, risk)| **risk == Risk::NoProof).map(|(group, _)| &group.id).collect();
    let (moving, staying): (Vec<_>, Vec<_>) =
        config.resources.groups.iter().partition(|group| moves(group) && !waiting.contains(&group.id));
    if staying.is_empty() {
        return for_all_groups(interruption);
    }

    let names = |groups: &[&GroupSpec]| groups.iter().map(|group| group.id.to_string()).collect::<Vec<_>>();
    let mut results = Vec::new();
    if !moving.is_empty() {
        results.push(FaultOutcome { fault, text: interruption, is_automatic: true, groups: names(&moving) });
    }
    if let RemainingGroups::Wait(text, is_automatic) = remaining {
        let groups = if moving.is_empty() { Vec::new() } else { names(&staying) };
        results.push(FaultOutcome { fault, text, is_automatic, groups });
    }
    results
}

/// A predicate that selects groups.
type GroupPredicate = fn(&GroupSpec) -> bool;

/// Determines whether only some groups fail over immediately after `fault`. If so, returns a predicate that selects
/// those groups, and the outcome for the remaining groups. Returns `None` if all groups fail over.
fn partial_failover(cluster: &ClusterConfig, fault: Fault) -> Option<(GroupPredicate, RemainingGroups)> {
    let has_fencing = cluster.fencing.is_configured();
    let may_be_frozen = fault.may_be_frozen();
    match cluster.nodes.len() {
        // R-PAIR-8: only file systems wait, and only while the old owner's kernel still responds.
        3.. if cluster.permits.unfenced => may_be_frozen.then(|| {
            let text = "no failover while that node still answers on the network; start hearthd there, or power it off";
            (has_no_mounts as GroupPredicate, RemainingGroups::Wait(text.to_owned(), false))
        }),
        3.. if cluster.permits.without_majority => None,
        // R-TAKE-2: virtual IPs move after a timeout, but all other resources need proof that they have stopped.
        3.. if fault.may_be_powered_off() || may_be_frozen => Some((
            needs_no_fencing,
            if has_fencing { RemainingGroups::ReportedElsewhere } else { outcome_awaiting_stop_proof(cluster) },
        )),
        2 if has_fencing || !may_be_frozen => None,
        2 if cluster.tiebreaker_disk.is_some() => Some((has_no_mounts, outcome_awaiting_stop_proof(cluster))),
        // A pair without fencing (permit `unfenced`): if only hearthd has failed, the old owner's kernel still responds
        // and its file systems stay mounted.
        2 => {
            let text =
                "no failover: that node still has its file systems mounted; start hearthd there, or power it off";
            Some((has_no_mounts, RemainingGroups::Wait(text.to_owned(), false)))
        }
        _ => None,
    }
}

fn needs_no_fencing(group: &GroupSpec) -> bool {
    group.resources.iter().all(|resource| resource.address().is_some() || resource.is_stateless())
}

fn has_no_mounts(group: &GroupSpec) -> bool {
    !group.resources.iter().any(|resource| matches!(resource.kind, ResourceKind::Filesystem { .. }))
}

/// Returns the outcome for groups that move only once their old node has provably stopped them.
fn outcome_awaiting_stop_proof(cluster: &ClusterConfig) -> RemainingGroups {
    match &cluster.watchdog {
        Some(watchdog) => {
            let reset_time = cluster.timing.lease() + watchdog.timeout * TIMEOUTS_UNTIL_RESET;
            let proof_time = with_clock_drift(reset_time) + Duration::from_secs(1);
            let text = "provided that a hardware watchdog has reset that node by then; longer with iTCO_wdt or the \
                SBSA watchdog";
            RemainingGroups::Wait(format!("about {}, {text}", format_upper_bound(proof_time)), true)
        }
        None => {
            let text = "no failover: nothing proves that the resources have stopped; restart that node, or run \
                `hearth node confirm-off` once it is off";
            RemainingGroups::Wait(text.to_owned(), false)
        }
    }
}
