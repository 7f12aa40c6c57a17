//! Applies log entries to the cluster state.
//!
//! This module dispatches each entry. `nodes` handles membership and epochs, `configure` and `assign` handle resources
//! and groups, and `report` handles the nodes' reports about their resources.

use hearth_types::{Index, NodeName};

use crate::state::NodeState;
use crate::{ClusterState, Entry, Rejection};

impl ClusterState {
    /// Applies the decided entry at `index`. The result is deterministic, and any input is allowed.
    ///
    /// A rejected entry changes only `applied`. An index at or below `applied` is rejected and changes nothing.
    pub fn apply(&mut self, index: Index, entry: &Entry) -> Result<(), Rejection> {
        if index <= self.applied {
            return Err(Rejection::OutOfOrder { index: index.0, applied: self.applied.0 });
        }

        self.applied = index;
        // Work on a copy, so that a rejected entry or batch leaves no partial changes.
        let mut next = self.clone();
        match entry {
            Entry::Batch(entries) => entries.iter().try_for_each(|entry| next.apply_single_entry(entry))?,
            entry => next.apply_single_entry(entry)?,
        }
        next.inherit_watched_groups(self);
        *self = next;
        Ok(())
    }

    /// Applies one entry at the index `applied`. After an error, the caller must discard the state.
    fn apply_single_entry(&mut self, entry: &Entry) -> Result<(), Rejection> {
        match entry {
            Entry::Noop => Ok(()),
            Entry::Batch(_) => Err(Rejection::NestedBatch),
            Entry::Configure { model, digest, nodes } => self.apply_configuration(model, *digest, nodes),
            Entry::Graph { digest, source } => self.set_graph(*digest, source),
            Entry::Admit { node, identity, incarnation } => self.admit_node(node, *identity, *incarnation),
            Entry::Probed { node, incarnation } => self.mark_probed(node, *incarnation),
            Entry::Forced { node, permit, node_silent, kept } => {
                self.continue_without_peer(node, *permit, *node_silent, kept)
            }
            Entry::Lost { node, generation } => self.declare_lost(node, *generation),
            Entry::Renew { node, generation } => self.renew_generation(node, *generation),
            Entry::Leased { node, incarnation, epoch } => self.mark_leased(node, *incarnation, epoch),
            Entry::LeaseExpired { node, generation, addresses } => {
                self.clear_after_lease_expiry(node, *generation, addresses)
            }
            Entry::WatchdogStatus { node, incarnation, timeout_ms } => {
                self.set_watchdog(node, *incarnation, *timeout_ms)
            }
            Entry::WatchdogReset { node, generation } => self.clear_after_watchdog_reset(node, *generation),
            Entry::Resigned { node, generation } => self.clear_after_resignation(node, *generation),
            Entry::Fenced { node, generation, confirmation, up_to_index, request } => {
                if let Some(request) = request {
                    self.record_request(request)?;
                }
                self.clear_after_fence(node, *generation, confirmation, *up_to_index)
            }
            Entry::Left { node } => self.mark_left(node),
            Entry::Unclean { node, reason, running, identity } => self.mark_unclean(node, reason, running, *identity),
            Entry::ConfirmedClean { node } => self.mark_clean(node),
            Entry::Connectivity { node, unservable, pings } => self.set_connectivity(node, unservable, *pings),
            Entry::Attributes { node, incarnation, number, changes } => {
                self.set_attributes(node, *incarnation, *number, changes)
            }
            Entry::Epoch { name, voters, permit } => self.begin_epoch(name, voters, *permit),
            Entry::Assign { group, node, reason } => self.assign_group(group, node, reason),
            Entry::Migrate { group, node, reason } => self.begin_migration(group, node, reason),
            Entry::Unassign { group, reason } => self.unassign_group(group, reason),
            Entry::Limit { group, first_excluded, reason } => {
                self.set_group_limit(group, first_excluded.as_ref(), reason)
            }
            Entry::Override { request, change, by, guard } => {
                self.record_request(request)?;
                self.apply_override(change, by, guard.as_ref())
            }
            Entry::Report(report) => self.apply_report(report),
            Entry::Move { request, groups, to, away_from, by } => {
                self.record_request(request)?;
                self.request_placement(request, groups, to.as_ref(), away_from.as_ref(), by)
            }
            Entry::Failback { request, groups, by } => {
                self.record_request(request)?;
                self.request_failback(request, groups, by)
            }
            Entry::EndPlacement { group, index, .. } => self.end_placement(group, *index),
            Entry::Maintain { request, subject, is_enabled, author } => {
                self.record_request(request)?;
                self.set_maintenance(subject, *is_enabled, author)
            }
            Entry::Rewrite { request, base_digest, digest, text, .. } => {
                self.record_request(request)?;
                self.rewrite_crm_file(*base_digest, *digest, text)
            }
            Entry::Version { request, version } => {
                self.record_request(request)?;
                self.commit_version(version)
            }
            Entry::Verify { fallback } => self.begin_verification(fallback),
            Entry::Verified { began_at_index, revert_reason, wall_ms } => {
                self.end_verification(*began_at_index, revert_reason.as_deref(), *wall_ms)
            }
            Entry::FailureExpired { resource, node, action, index } => {
                self.expire_failure(resource, node, *action, *index)
            }
            Entry::InSync { resource, node, incarnation, epoch, update } => {
                self.update_in_sync_set(resource, (node, *incarnation, epoch), update)
            }
            Entry::Promote { request, resource, node, .. } => {
                self.record_request(request)?;
                self.force_promotion(resource, node)
            }
            Entry::RaiseWireVersion { version, support } => self.raise_wire_version(*version, support),
            Entry::Clear { request, subject } => {
                self.record_request(request)?;
                self.clear_failures_and_placements(subject)
            }
        }
    }

    pub(crate) fn node_mut(&mut self, node: &NodeName) -> Result<&mut NodeState, Rejection> {
        self.nodes.get_mut(node).ok_or_else(|| Rejection::UnknownNode { node: node.clone() })
    }
}
