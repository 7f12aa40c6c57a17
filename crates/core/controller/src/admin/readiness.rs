//! Refuses a planned move to a node whose readiness test for the group is failing.
//!
//! An earlier failed start is no reason to refuse, because a move is the way to prove the repair.

use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::refused;
use hearth_api::Reply;
use hearth_cib::{ClusterState, Entry};
use hearth_forecast::{Risk, move_objection};
use hearth_types::GroupId;
use hearth_types::NodeFact;

/// Checks the nodes that the groups would get from `entry`, which moves `groups`.
pub(super) fn check_destinations(dc: &Dc, cluster: &Cluster, entry: &Entry, groups: &[GroupId]) -> Result<(), Reply> {
    let has_failed_test = |state: &&ClusterState| {
        state
            .attributes
            .iter()
            .any(|(_, name, _)| matches!(NodeFact::parse(name), Some(NodeFact::Unready(_) | NodeFact::OlderFiles(_))))
    };
    let Some(state) = cluster.cluster_state().filter(has_failed_test) else { return Ok(()) };
    let mut next = state.clone();
    // The caller reports a rejection.
    let _ = next.apply(next.applied.next(), entry);
    next.assignments.retain(|group, _| !groups.contains(group));

    let destinations = hearth_scheduler::destinations(&next, &dc.live_view(cluster), |_, _| false);
    for (group, destination) in state.model.groups.iter().zip(destinations) {
        let Some(owner) = state.assignments.get(&group.id).map(|assignment| &assignment.node) else { continue };
        let node = destination.node.filter(|node| node != owner);
        if let Some(risk) = node.and_then(|node| move_objection(state, group, owner, &node)) {
            let reason = format!("{} was not moved: {}", cluster.config().group_label(&group.id), risk.reason(owner));
            let remedy = match risk {
                Risk::FilesDiffer { .. } => "run `hearth sync` on the node whose files are right",
                _ => "fix that, and run `hearth drill --dry-run`",
            };
            let help = format!("{remedy}; or try anyway with `hearth node drain {owner} --force`");
            return Err(refused(reason, Some(&help), false));
        }
    }
    Ok(())
}
