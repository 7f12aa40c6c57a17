//! Compares two configurations for a reload: what changes, and what needs a restart.

use crate::Config;
use crate::ha_cf::DIRECTIVES;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::NodeName;

/// Returns the names of the settings of ha.cf that differ, without the nodes and heartbeat paths.
pub fn changed_settings(old: &Config, new: &Config) -> Vec<&'static str> {
    let mut labels = Vec::new();
    for (label, differs) in DIRECTIVES.iter().filter_map(|directive| directive.reload.change) {
        if !labels.contains(&label) && differs(old, new) {
            labels.push(label);
        }
    }
    labels
}

/// Returns one message, with its reason, for each change that a reload cannot apply. If there is none, `new` can be
/// used at once.
pub fn reload_refusals(old: &Config, new: &Config) -> Vec<String> {
    let mut refusals = Vec::new();
    if old.cluster.local != new.cluster.local {
        refusals.push(format!(
            "this node's name would change from {} to {}, but its peers know it by the old name; stop hearthd, \
             then start it",
            old.cluster.local, new.cluster.local
        ));
    }
    refusals.extend(DIRECTIVES.iter().filter_map(|directive| (directive.reload.refusal)(old, new)));
    refusals
}

/// Returns the reason why a running daemon can never switch from the node list `old` to `new`, if there is one
/// (R-LEDGER-4).
pub fn node_list_refusal(old: &[NodeName], new: &[NodeName]) -> Option<String> {
    let kept: Vec<&str> = old.iter().filter(|node| new.contains(node)).map(|node| node.as_str()).collect();
    if !new.iter().filter(|node| old.contains(node)).map(|node| node.as_str()).eq(kept.iter().copied()) {
        return Some(format!(
            "the order of the nodes must not change, because the first seven are the voters; keep this order across \
             all `node` and `witness` lines: {}",
            kept.join(", ")
        ));
    }

    let removed: Vec<&str> = old.iter().filter(|node| !new.contains(node)).map(|node| node.as_str()).collect();
    let is_kept = |node: &&NodeName| old.contains(node);
    let is_three_to_pair = old.len() == 3 && new.iter().filter(is_kept).count() == 2;
    if removed.is_empty() || new.len() > 2 || is_three_to_pair {
        return None;
    }

    let removed = removed.join(", ");
    Some(match old.len() {
        0..=2 => format!(
            "{removed} cannot be removed from a running two-node cluster; run `hearth stop` on {removed} instead, and the \
             other node continues without it"
        ),
        _ => format!("{removed} cannot be removed in one step: remove one node at a time with `hearth node remove`"),
    })
}
