//! Ends the requested placements that have served their purpose, or whose node has begun to fail a check (R-TAKE-15).

use crate::cluster::Cluster;
use crate::dc::Dc;
use hearth_cib::{Assignment, ClusterState, Entry, PlacementKind, RequestedPlacement};
use hearth_model::graph::NodeCheck;
use hearth_types::{GroupId, Index, NodeName, ResourceId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of undecided log entries at which the DC stops ending placements, so that a failover never queues behind
/// hundreds of entries.
const MAX_UNDECIDED_ENTRIES: usize = 16;

/// A node, and the name of a node check that fails there.
type FailedCheck = (NodeName, String);

/// The node checks that were already failing when a group's placement was requested, and have not passed since. They
/// are kept by group, with the log index of the placement.
///
/// An operator who moves a group to a node accepts the checks that already fail there. Every node tracks them, because
/// it may become the DC.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct AcceptedFailures(BTreeMap<GroupId, (Index, BTreeSet<FailedCheck>)>);

fn check_result(state: &ClusterState, (node, check): &FailedCheck) -> Option<bool> {
    NodeCheck::parse_result(state.attribute(node, check))
}

impl Dc {
    /// Notes the checks that fail when a placement appears, and forgets those that pass again.
    pub(crate) fn track_placements(&mut self, cluster: &Cluster) {
        let Some(state) = cluster.cluster_state() else { return };
        let accepted = &mut self.accepted_failures.0;
        accepted.retain(|group, (index, failures)| {
            failures.retain(|failure| check_result(state, failure) != Some(true));
            state.placements.get(group).is_some_and(|placement| placement.index == *index)
        });

        for (group, checks) in cluster.graph().checks() {
            let Some(placement) = state.placements.get(group).filter(|_| !accepted.contains_key(group)) else {
                continue;
            };
            let nodes = state.node_order.iter().filter(|node| placement.allows_node(node));
            let all_checks = nodes.flat_map(|node| checks.iter().map(|check| (node.clone(), check.attribute.clone())));
            // An adoption happens before the checks have reported results, so an unknown result counts as an accepted
            // failure. Otherwise a check that fails on all nodes would make the group move.
            let is_adoption = placement.kind() == PlacementKind::Adoption;
            let failures =
                all_checks.filter(|failure| check_result(state, failure).map_or(is_adoption, |passes| !passes));
            accepted.insert(group.clone(), (placement.index, failures.collect()));
        }
    }

    /// Proposes the end of the placements that no longer apply.
    pub(crate) fn propose_placement_ends(&self, cluster: &mut Cluster) {
        let Some(state) = cluster.state_with_pending() else {
            return;
        };

        let end_entry = |(group, placement): (&GroupId, &RequestedPlacement)| {
            let failed_check = self.newly_failed_check(cluster, state, group, placement);
            let entry =
                |failed_check| Entry::EndPlacement { group: group.clone(), index: placement.index, failed_check };
            (failed_check.is_some() || is_return_complete(state, group, placement)).then(|| entry(failed_check))
        };

        let limit = MAX_UNDECIDED_ENTRIES.saturating_sub(cluster.replica().undecided_count());
        for entry in state.placements.iter().filter_map(end_entry).take(limit).collect::<Vec<_>>() {
            cluster.propose(entry);
        }
    }

    /// Ends the returns of groups to their data once everything that the plan has placed is running. Until its dependents
    /// have started and add their stickiness, a promoted role would leave for an outdated replica (R-TAKE-21).
    pub(crate) fn end_data_returns(&self, cluster: &mut Cluster) {
        let Some(state) = cluster.state_with_pending().filter(|_| self.planning.is_complete()) else { return };
        let is_running = |(group, owner): (&GroupId, &Assignment)| {
            let mut members = state.model.group(group).into_iter().flat_map(|spec| state.included_members(spec));
            members.all(|member| state.is_started(&member.id, &owner.node))
        };
        // While this node still expects a return, it would request that return again at once.
        let returns = state.placements.iter().filter(|(group, placement)| {
            placement.kind() == PlacementKind::DataReturn
                && state.assignments.contains_key(*group)
                && !cluster.data_owners().contains_key(*group)
        });
        let ends = Vec::from_iter(returns.map(|(group, placement)| (group.clone(), placement.index)));
        // A dependent is not assigned while another group is still making room for it.
        let is_stopping =
            |(id, node): &(ResourceId, NodeName)| state.is_admitted(node) && state.assignment_for(id, node).is_none();
        if !ends.is_empty() && state.assignments.iter().all(is_running) && !state.may_be_active.keys().any(is_stopping)
        {
            for (group, index) in ends.into_iter().take(MAX_UNDECIDED_ENTRIES) {
                cluster.propose(Entry::EndPlacement { group, index, failed_check: None });
            }
        }
    }

    /// Returns a check that has begun to fail on the node of a placement. In maintenance, checks are expected to fail.
    fn newly_failed_check(
        &self,
        cluster: &Cluster,
        state: &ClusterState,
        group: &GroupId,
        placement: &RequestedPlacement,
    ) -> Option<FailedCheck> {
        let (_, accepted) = self.accepted_failures.0.get(group).filter(|(index, _)| *index == placement.index)?;
        let owner = || {
            state.assignments.get(group).map(|assignment| &assignment.node).filter(|node| placement.allows_node(node))
        };
        let node = placement.to.as_ref().or_else(owner).filter(|_| state.maintenance_of(group).is_none())?;
        let mut checks =
            cluster.graph().checks().get(group)?.iter().map(|check| (node.clone(), check.attribute.clone()));
        checks.find(|failure| check_result(state, failure) == Some(false) && !accepted.contains(failure))
    }
}

/// Returns true if a failback or the last move of a drill is complete.
fn is_return_complete(state: &ClusterState, group: &GroupId, placement: &RequestedPlacement) -> bool {
    let has_arrived = || {
        let Some((spec, owner)) = state.model.group(group).zip(state.assignments.get(group)) else { return false };
        placement.allows_node(&owner.node)
            && state.included_members(spec).iter().all(|member| state.is_started(&member.id, &owner.node))
    };
    matches!(placement.kind(), PlacementKind::Failback | PlacementKind::DrillReturn) && has_arrived()
}
