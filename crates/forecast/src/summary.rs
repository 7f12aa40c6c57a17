//! Line 2 of `hearth status` and `hearth check`.

use crate::takeover::policy;
use crate::{Forecast, Risk};
use alloc::format;
use alloc::string::String;
use hearth_cib::Record;
use hearth_config::Config;
use hearth_fencer::Policy;

/// Says whether the groups would survive the loss of a node, and what the configuration does not protect from (R-PAIR-4).
///
/// `forecast` is `None` on a node that is not a working member of the cluster.
pub fn protection(config: &Config, forecast: Option<(&Record, &Forecast)>) -> String {
    let (settings, policy) = (&config.cluster, policy(&config.cluster));
    if settings.nodes.len() < 2 {
        return "Single node: no other node can take over if it fails.".into();
    }

    let is_pair = settings.nodes.len() == 2;
    let caveat = match policy {
        Policy { fencing: true, .. } if is_pair && !settings.fencing.starts_alone => {
            " If fencing fails, or if both nodes boot and only one comes up, run `hearth node confirm-off NODE`."
        }
        Policy { fencing: true, .. } => " If fencing fails, run `hearth node confirm-off NODE`.",
        _ if !is_pair => "",
        Policy { tiebreaker_ping: true, .. } => {
            " If the nodes lose each other while both still reach the ping nodes, both may run everything until they meet \
             again (split-brain)."
        }
        Policy { tiebreaker_disk: true, .. } => {
            " In a split the node that holds the disk lock continues. Scripts that do not stop on the other node keep running \
             there, unless its hardware watchdog resets it. If the disk fails too, both nodes stop."
        }
        Policy { unfenced: true, .. } => {
            " If every link between the nodes fails while both are up, both run everything until they meet again (split-brain)."
        }
        _ => {
            return "No automatic failover: if a node dies, run `hearth node confirm-off NODE` on the other one."
                .into();
        }
    };
    let fencing = if policy.fencing { "Fenced" } else { "Not fenced" };
    let verdict = forecast.map_or_else(|| "this node cannot predict a failover now.".into(), |it| verdict(config, it));
    format!("{fencing}: {verdict}{caveat}")
}

/// Describes the configured risks. Line 1 describes a risk that a fault causes, so those are only counted.
fn verdict(config: &Config, (record, forecast): (&Record, &Forecast)) -> String {
    let label = |at: usize| config.label(&record.model.groups[at].id);
    let at_risk = |counts: fn(&Risk) -> bool| {
        let has_risk = |at: &usize| forecast.groups[*at].iter().filter_map(|loss| loss.risk.as_ref()).any(counts);
        let mut all = (0..forecast.groups.len()).filter(has_risk);
        let first = all.next()?;
        Some(match all.count() {
            0 => label(first).into(),
            1 => format!("{} and 1 more group", label(first)),
            more => format!("{} and {more} more groups", label(first)),
        })
    };

    if let Some(groups) = at_risk(|risk| !risk.is_configured()) {
        return format!("{groups} would not survive the loss of a node now.");
    }
    match (at_risk(|_| true), forecast.risks().next()) {
        (Some(groups), Some((at, loss, _))) => {
            let others = if groups == label(at) { String::new() } else { format!(" This concerns {groups}.") };
            loss.view(record, &record.model.groups[at]).describe(label(at)) + &others
        }
        _ if record.assignments.is_empty() => "no group is running.".into(),
        _ => "every running group would survive the loss of any one node.".into(),
    }
}
