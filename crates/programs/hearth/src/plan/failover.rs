//! Describes how a change of the node list affects failover.

use crate::check::forecast;
use hearth_config::Config;
use std::collections::BTreeSet;

/// The maximum number of groups that a warning names.
const MAX_NAMED_GROUPS: usize = 5;
/// The maximum number of voters (R-LEDGER-2).
const MAX_VOTERS: usize = 7;

/// A description of how failover changes with the number of nodes.
pub(crate) struct FailoverChange {
    pub(crate) lines: Vec<String>,
    pub(crate) is_weaker: bool,
}

/// Compares the failover of two configurations with different node lists.
pub(crate) fn compare_failover(old: &Config, new: &Config) -> FailoverChange {
    let (before, after) = (old.cluster.nodes.len(), new.cluster.nodes.len());
    let mut lines = Vec::new();
    let (old_forecast, new_forecast) = (forecast::Forecast::new(old), forecast::Forecast::new(new));

    let already_at_risk: BTreeSet<_> = old_forecast.risks().map(|(group, _)| &group.id).collect();
    let newly_at_risk = new_forecast.risks().filter(|(group, _)| !already_at_risk.contains(&group.id));
    let mut newly_at_risk: Vec<&str> = newly_at_risk.map(|(group, _)| new.group_label(&group.id)).collect();
    newly_at_risk.dedup();
    if !newly_at_risk.is_empty() {
        let more = if newly_at_risk.len() > MAX_NAMED_GROUPS {
            format!(" and {} more", newly_at_risk.len() - MAX_NAMED_GROUPS)
        } else {
            String::new()
        };
        let names = newly_at_risk[..newly_at_risk.len().min(MAX_NAMED_GROUPS)].join(", ");
        lines.push(format!("WARNING: with {after} nodes, {names}{more} will no longer fail over when a node dies."));
        lines.push(
            "Only virtual IPs move without proof that their node is off. To keep failover, configure a fence device or a \
             hardware watchdog, or declare the services `stateless` (hearth-data-safety(7))."
                .to_owned(),
        );
    }

    let may_split = before > 2 && after == 2 && !new.cluster.fencing.is_configured();
    if may_split {
        lines.push("WARNING: two nodes have no majority. Add a tiebreaker or a fence device afterwards.".to_owned());
    }

    if old_forecast.protection_summary() == new_forecast.protection_summary() {
        lines.push("The rules for failover stay the same.".to_owned());
    } else {
        lines.push(format!("Afterwards: {}", new_forecast.protection_summary()));
    }
    if after > 2 {
        let voters = after.min(MAX_VOTERS);
        lines.push(format!("{} of the {voters} voting nodes must be online.", voters / 2 + 1));
    }
    FailoverChange { lines, is_weaker: may_split || !newly_at_risk.is_empty() }
}
