//! Predicts which groups fail over after each fault, and how long clients wait. No failover time is promised for a
//! group that does not move.

use super::forecast::Forecast;
use super::guarantees::{Fault, format_upper_bound, predict_interruptions};
use hearth_config::{ClusterConfig, Config, PingTarget};
use hearth_forecast::Risk;
use hearth_types::fence::reset::TIMEOUTS_UNTIL_RESET;
use hearth_types::with_clock_drift;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NO_PROOF_TEXT: &str = "no failover: nothing proves that the resources have stopped; restart that node, or run \
    `hearth node confirm-off` once it is off";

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

/// Returns one outcome if the fault affects all groups alike. Otherwise, returns one for the groups that move, followed by
/// one for each kind of wait.
fn outcomes_for_fault(
    config: &Config,
    forecast: &Forecast<'_>,
    fault: Fault,
    interruption: String,
) -> Vec<FaultOutcome> {
    let is_node_loss = fault.may_be_frozen() || fault.may_be_powered_off();
    let waiting = if is_node_loss { forecast.waiting_groups(fault.may_be_frozen()) } else { BTreeMap::new() };
    let unproven: BTreeSet<_> =
        forecast.risks().filter(|(_, risk)| **risk == Risk::NoProof).map(|(group, _)| &group.id).collect();

    let mut groups_by_wait: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (index, group) in config.resources.groups.iter().enumerate() {
        let wait = match unproven.contains(&group.id) && (is_node_loss || fault == Fault::LoneStart) {
            true => Some(Some((NO_PROOF_TEXT.to_owned(), false))),
            false => waiting.get(&index).map(|risk| describe_wait(&config.cluster, risk)),
        };
        groups_by_wait.entry(wait).or_default().push(group.id.to_string());
    }
    if groups_by_wait.len() < 2 {
        groups_by_wait = [(groups_by_wait.into_keys().next().flatten(), Vec::new())].into();
    }

    let to_outcome = |(wait, groups): (Option<_>, _)| {
        let (text, is_automatic) = wait.unwrap_or_else(|| Some((interruption.clone(), true)))?;
        Some(FaultOutcome { fault, text, is_automatic, groups })
    };
    groups_by_wait.into_iter().filter_map(to_outcome).collect()
}

/// Returns what the groups with this risk wait for, and whether that happens without an operator. Returns `None` for fencing,
/// which has its own line.
fn describe_wait(cluster: &ClusterConfig, risk: &Risk) -> Option<(String, bool)> {
    let text = match (risk, &cluster.watchdog) {
        _ if cluster.fencing.is_configured() => return None,
        (Risk::NoProof, Some(watchdog)) => {
            let reset_time = cluster.timing.lease() + watchdog.timeout * TIMEOUTS_UNTIL_RESET;
            let proof_time = with_clock_drift(reset_time) + Duration::from_secs(1);
            let text = "provided that a hardware watchdog has reset that node by then; longer with iTCO_wdt or the \
                SBSA watchdog";
            return Some((format!("about {}, {text}", format_upper_bound(proof_time)), true));
        }
        (Risk::HostAnswers, _) => {
            "no failover while that node still answers on the network; start hearthd there, or power it off"
        }
        _ => NO_PROOF_TEXT,
    };
    Some((text.to_owned(), false))
}
