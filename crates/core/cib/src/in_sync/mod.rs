//! The in-sync sets of the replicated resources, and the entries that change them (R-SYNC-1).

mod set;

pub use set::{InSyncSet, MembershipChange};

use alloc::collections::BTreeSet;
use hearth_types::replication::DataStamp;
use hearth_types::{EpochName, GroupSpec, Incarnation, NodeName, REPLICATION_WIRE_VERSION, ResourceId};
use serde::{Deserialize, Serialize};

use crate::{ClusterState, Rejection};

/// The content of an [`crate::Entry::InSync`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InSyncUpdate {
    /// The node has found this stamp with its data.
    Stamp(DataStamp),
    /// The primary has derived this change from this revision of the set.
    Members(u64, MembershipChange),
}

impl ClusterState {
    /// Returns the nodes that keep a copy of a group's replicated data, which are those that may run the group.
    pub fn data_nodes<'a>(&'a self, group: &'a GroupSpec) -> impl Iterator<Item = &'a NodeName> {
        let is_confined = group.preferred_nodes.iter().any(|node| node.is_nobody() && !self.nodes.contains_key(node));
        let is_allowed = move |node: &NodeName| !is_confined || group.preferred_nodes.contains(node);
        self.node_order.iter().filter(move |node| !self.model.is_witness(node) && is_allowed(node))
    }

    /// Returns true if any resource is replicated.
    pub fn has_replicated_resources(&self) -> bool {
        self.model.has_replicated_resources()
    }

    /// Begins the recovery of every set. Call it only for the first state of a forced epoch (R-SYNC-4).
    pub fn recover_in_sync_sets(&mut self) {
        let mut sets = core::mem::take(&mut self.in_sync);
        for (id, set) in &mut sets {
            let nodes = self.model.resource(id).into_iter().flat_map(|(group, _)| self.data_nodes(group));
            set.begin_recovery(nodes.cloned().collect());
        }
        self.in_sync = sets;
    }

    /// Gives every replicated resource a set, and removes the members that may no longer run its group.
    pub(crate) fn configure_in_sync_sets(&mut self) {
        let mut before = core::mem::take(&mut self.in_sync);
        let is_supported = self.has_rules_of(REPLICATION_WIRE_VERSION);
        let replicated = self.model.resources().filter(|(_, spec)| is_supported && spec.is_replicated());
        let sets = replicated.map(|(group, spec)| {
            let nodes: BTreeSet<NodeName> = self.data_nodes(group).cloned().collect();
            let new = || InSyncSet { unreported: nodes.clone(), is_recovering: true, ..InSyncSet::default() };
            let mut set = before.remove(&spec.id).unwrap_or_else(new);
            let excluded =
                set.members.iter().chain(&set.joining).filter(|node| !set.is_recovering && !nodes.contains(node));
            for node in excluded.cloned().collect::<BTreeSet<_>>() {
                set.remove(&node);
                set.revision += 1;
            }
            (spec.id.clone(), set)
        });
        self.in_sync = sets.collect();
    }

    /// Requires a joining node to report its stamps again, because its data may have been lost or replaced.
    pub(crate) fn expect_stamps(&mut self, node: &NodeName) {
        let mut sets = core::mem::take(&mut self.in_sync);
        for (id, set) in &mut sets {
            let nodes = self.model.resource(id).into_iter().flat_map(|(group, _)| self.data_nodes(group));
            set.unreported.extend(nodes.filter(|other| *other == node).cloned());
        }
        self.in_sync = sets;
    }

    /// Makes `node` the primary of the group's replicated resources, if it has every acknowledged write (R-SYNC-3).
    pub(crate) fn promote_replicas(&mut self, group: &GroupSpec, node: &NodeName) -> Result<(), Rejection> {
        // Release 0.4.0 must compute the same state. Without a set, no node gets the duty of a primary.
        let is_supported = self.has_rules_of(REPLICATION_WIRE_VERSION);
        let is_extension = self.assignments.contains_key(&group.id);
        for spec in group.replicated().filter(|_| is_supported) {
            let is_running = is_extension && self.is_started(&spec.id, node);
            if !self.in_sync.get_mut(&spec.id).is_some_and(|set| set.promote(node)) && !is_running {
                return Err(Rejection::NotInSync { resource: spec.id.clone(), node: node.clone() });
            }
        }
        Ok(())
    }

    pub(crate) fn update_in_sync_set(
        &mut self,
        resource: &ResourceId,
        (node, incarnation, epoch): (&NodeName, Incarnation, &EpochName),
        update: &InSyncUpdate,
    ) -> Result<(), Rejection> {
        let is_current =
            self.node_mut(node)?.incarnation == incarnation && self.is_admitted(node) && *epoch == self.epoch;
        // A primary that is stopping for a move loses its replicas, which must nevertheless stay promotable.
        let is_assigned = self.assignment_for(resource, node).is_some();
        let is_applied = self.in_sync.get_mut(resource).filter(|_| is_current).is_some_and(|set| match update {
            InSyncUpdate::Stamp(stamp) => set.report(node, Some(*stamp)),
            InSyncUpdate::Members(revision, change) => is_assigned && set.change(node, *revision, change),
        });
        if is_applied { Ok(()) } else { Err(Rejection::StaleInSync { node: node.clone() }) }
    }

    /// Makes `node` the only member of a set, whatever data it has (R-SYNC-5).
    pub(crate) fn force_promotion(&mut self, resource: &ResourceId, node: &NodeName) -> Result<(), Rejection> {
        self.check_node_assignable(node)?;
        if let Some(holder) = self.active_nodes(resource).find(|holder| self.is_admitted(holder) && *holder != node) {
            return Err(Rejection::MayBeActive { resource: resource.clone(), node: holder.clone() });
        }

        // Both sides of a split may force a promotion, and their epochs have different nonces.
        let lineage = self.epoch.nonce ^ self.applied.0;
        let set =
            self.in_sync.get_mut(resource).ok_or_else(|| Rejection::UnknownResource { resource: resource.clone() })?;
        set.force(node, lineage);
        Ok(())
    }
}
