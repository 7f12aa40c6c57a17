//! Tracks the age of failures. A failed start or monitor expires after `failure_timeout` without another failure.

use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::dc::flap_damping::{FlapDamping, last_owner, runs_elsewhere};
use hearth_cib::{ClusterState, Entry, VerificationStage};
use hearth_types::{FailureScope, GroupSpec, Index, NodeName, OpAction, ResourceId, ResourceSpec, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The exit code with which an agent reports that its program or device does not exist on the node.
const EXIT_NOT_INSTALLED: i32 = 5;
/// The delay before the first retry of a resource that is running nowhere. It doubles with each retry.
const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(10);
/// The longest retry delay after an agent has reported "not installed". The limit is short, because the missing device
/// may be a disk that appears late.
const MAX_NOT_INSTALLED_DELAY: Duration = Duration::from_secs(60);
/// The longest retry delay for a resource that has failed and is running nowhere.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);
/// The delay before a partly running group is retried on another node. The delay is long, because the retry interrupts
/// the members that are running.
const DISRUPTIVE_RETRY_DELAY: Duration = Duration::from_secs(3600);

/// A failure in the cluster state, and the time at which this node learned of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct TrackedFailure {
    resource: ResourceId,
    node: NodeName,
    action: OpAction,
    index: Index,
    first_seen_at: Timestamp,
}

impl TrackedFailure {
    /// Returns true if the failure can expire. After a failed stop the resource may still be active, however much time
    /// passes. A failed probe is repeated by the node that ran it.
    fn can_expire(&self) -> bool {
        !matches!(self.action, OpAction::Stop | OpAction::Probe)
    }

    fn matches(&self, resource: &ResourceId, node: &NodeName, action: OpAction) -> bool {
        (&self.resource, &self.node, self.action) == (resource, node, action)
    }
}

/// The ages of the failures in the cluster state.
///
/// The cluster state has no timestamps. Each node counts from when it applied a failure, or from the start of its
/// daemon if that is later, so that no failure expires too early.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FailureAges {
    tracked: Vec<TrackedFailure>,
}

impl FailureAges {
    /// Updates the list from the cluster state, and keeps the times of unchanged failures.
    fn sync_with_state(&mut self, now: Timestamp, state: Option<&ClusterState>) {
        let Some(state) = state.filter(|state| !state.failures.is_empty()) else {
            self.tracked.clear();
            return;
        };

        let first_seen =
            |tracked: &TrackedFailure, index: Index| (tracked.index == index).then_some(tracked.first_seen_at);
        self.tracked = state
            .failures
            .iter()
            .map(|((resource, node, action), failure)| {
                let previous = self.tracked.iter().find(|tracked| tracked.matches(resource, node, *action));
                TrackedFailure {
                    resource: resource.clone(),
                    node: node.clone(),
                    action: *action,
                    index: failure.index,
                    first_seen_at: previous.and_then(|tracked| first_seen(tracked, failure.index)).unwrap_or(now),
                }
            })
            .collect();
    }

    /// Returns the time at which this node learned of a failure, and the time at which the failure expires under
    /// `timeout`, if it does.
    pub(crate) fn failure_times(
        &self,
        resource: &ResourceId,
        node: &NodeName,
        action: OpAction,
        timeout: impl Fn(&ResourceId, &NodeName) -> Option<Duration>,
    ) -> Option<(Timestamp, Option<Timestamp>)> {
        let tracked = self.tracked.iter().find(|tracked| tracked.matches(resource, node, action))?;
        let timeout = timeout(resource, node).filter(|_| tracked.can_expire());
        Some((tracked.first_seen_at, timeout.map(|timeout| tracked.first_seen_at + timeout)))
    }
}

/// Returns the resource's `failure_timeout`, or `None` if its failures do not expire.
pub(crate) fn failure_timeout(cluster: &Cluster, resource: &ResourceId) -> Option<Duration> {
    let resource_timeout = cluster.failure_policy().options_for(resource).timeout;
    resource_timeout.map_or(cluster.config().cluster.timing.failure_timeout, |resource_timeout| {
        Some(resource_timeout).filter(|resource_timeout| !resource_timeout.is_zero())
    })
}

/// Returns the longest delay between two retries of a resource that is running nowhere. Returns `None` if the resource
/// has a usable node or must not be retried.
fn max_retry_delay(cluster: &Cluster, resource: &ResourceId, node: &NodeName) -> Option<Duration> {
    let state = cluster.cluster_state()?;
    let (group, spec) = state.model.resource(resource)?;

    // A failure that is waiting for an operator is not retried, even while its node is away.
    let awaits_operator = state.blocking_failure(&cluster.failure_policy(), resource, node).is_some();
    let has_node =
        |owner: &NodeName| !has_failed_start(cluster, state, group, owner) && !state.is_excluded_by_limit(resource);

    // A fatal error stops every instance of a clone, so each retry would start and stop the healthy ones.
    let is_fatal = |action| {
        let failure = state.failures.get(&(resource.clone(), node.clone(), action));
        failure.is_some_and(|failure| spec.failure_scope(failure.code) == FailureScope::Cluster)
    };
    let is_fatal =
        cluster.graph().edges(spec).is_some() && [OpAction::Start, OpAction::Monitor].into_iter().any(is_fatal);
    if awaits_operator || is_fatal || is_moving(state, group) || last_owner(state, group).is_some_and(has_node) {
        return None;
    }

    let failure = state.failures.get(&(resource.clone(), node.clone(), OpAction::Start));
    let was_missing = failure.is_some_and(|failure| failure.code == Some(EXIT_NOT_INSTALLED));
    Some(if was_missing { MAX_NOT_INSTALLED_DELAY } else { MAX_RETRY_DELAY })
}

/// Returns true if a group has been withdrawn and is still stopping. Whether another node will take it is not known yet.
fn is_moving(state: &ClusterState, group: &GroupSpec) -> bool {
    let is_stopping = |member: &ResourceSpec| {
        state.active_nodes(&member.id).any(|node| state.is_admitted(node) && !state.is_blocked(&member.id, node))
    };
    !state.assignments.contains_key(&group.id) && group.resources.iter().any(is_stopping)
}

/// Returns true if a resource has a failed start or monitor on a node.
pub(super) fn has_expiring_failure(cluster: &Cluster, resource: &ResourceId, node: &NodeName) -> bool {
    let has_failed =
        |action| cluster.cluster_state().is_some_and(|state| state.failure_count(resource, node, action) > 0);
    has_failed(OpAction::Start) || has_failed(OpAction::Monitor)
}

/// Returns true if a retry on `node` would take the healthy first members of a failed group away from another node.
/// Virtual IPs alone do not count, because they serve nothing.
fn retry_would_interrupt(cluster: &Cluster, resource: &ResourceId, node: &NodeName) -> bool {
    let Some(state) = cluster.cluster_state() else {
        return false;
    };
    let Some((group, _)) = state.model.resource(resource) else { return false };
    let Some(owner) =
        state.assignments.get(&group.id).map(|assignment| &assignment.node).filter(|owner| *owner != node)
    else {
        return false;
    };

    let mut running = group.resources.iter().take_while(|member| state.is_started(&member.id, owner));
    (has_failed_start(cluster, state, group, owner) || !state.is_started(resource, owner))
        && running.any(|member| member.address().is_none())
}

/// Returns true if a failed start bans a member of a group from a node.
fn has_failed_start(cluster: &Cluster, state: &ClusterState, group: &GroupSpec, node: &NodeName) -> bool {
    group.resources.iter().any(|member| state.is_banned_by_failed_start(&cluster.failure_policy(), &member.id, node))
}

/// Returns true if a start has failed since a configuration change that is still being verified or reverted (R-JOIN-7).
///
/// Such a failure must not expire. If starts fail slowly, the first node would otherwise be retried as soon as the last
/// one has failed, so the group would never count as down, and the change would not be reverted.
fn awaits_verification(cluster: &Cluster, resource: &ResourceId, node: &NodeName) -> bool {
    let Some(state) = cluster.cluster_state() else { return false };
    let Some(verification) = &state.versions.verification else { return false };
    let failure = state.failures.get(&(resource.clone(), node.clone(), OpAction::Start));
    verification.stage != VerificationStage::Installing
        && failure.is_some_and(|failure| failure.index > verification.began_at_index)
}

impl FlapDamping {
    /// Returns the time after which a failure of `resource` on `node` expires.
    ///
    /// While another node is running the resource, the time grows with each repeated failure. A resource that is
    /// running nowhere is retried automatically, regardless of the configuration, because a failure should make the
    /// cluster prefer another node and should not keep the resource down permanently.
    pub(crate) fn effective_failure_timeout(
        &self,
        cluster: &Cluster,
        resource: &ResourceId,
        node: &NodeName,
    ) -> Option<Duration> {
        if awaits_verification(cluster, resource, node) {
            return None;
        }
        if retry_would_interrupt(cluster, resource, node) {
            return failure_timeout(cluster, resource)
                .or(max_retry_delay(cluster, resource, node).map(|_| DISRUPTIVE_RETRY_DELAY));
        }
        if let Some(max_delay) = max_retry_delay(cluster, resource, node) {
            let delay = max_delay.min(self.timeout_with_backoff(resource, node, INITIAL_RETRY_DELAY));
            return Some(failure_timeout(cluster, resource).map_or(delay, |timeout| timeout.min(delay)));
        }

        let timeout = failure_timeout(cluster, resource)?;
        let should_back_off = runs_elsewhere(cluster, resource, node);
        Some(if should_back_off { self.timeout_with_backoff(resource, node, timeout) } else { timeout })
    }
}

impl Dc {
    pub(crate) fn track_failures(&mut self, cluster: &Cluster, now: Timestamp) {
        self.failure_ages.sync_with_state(now, cluster.cluster_state());
        self.flap_damping.forget_old_recurrences(now);
    }

    /// Proposes the expiry of failures that are old enough. Runs on the DC. The cluster state rejects the entry if the
    /// resource has failed again in the meantime.
    pub(crate) fn propose_expired_failures(&self, cluster: &mut Cluster, now: Timestamp) {
        let timeout = |tracked: &TrackedFailure| {
            self.flap_damping.effective_failure_timeout(cluster, &tracked.resource, &tracked.node)
        };
        // A group that is about to be assigned is not running nowhere.
        let is_being_placed = |tracked: &TrackedFailure| {
            let group = cluster.cluster_state().and_then(|state| state.model.resource(&tracked.resource));
            let mut planned = cluster.replica().undecided_entries().filter_map(Entry::planned_group);
            group.is_some_and(|(group, _)| planned.any(|id| *id == group.id))
        };
        let is_expired = |tracked: &&TrackedFailure| {
            tracked.can_expire()
                && timeout(tracked).is_some_and(|timeout| now.since(tracked.first_seen_at) >= timeout)
                && !is_being_placed(tracked)
        };
        let entries: Vec<Entry> = self.failure_ages.tracked.iter().filter(is_expired).map(expiry_entry).collect();
        for entry in entries {
            if cluster.would_apply(&entry).is_some() {
                cluster.propose(entry);
            }
        }
    }

    /// Returns the time at which the next failure expires, or `None` if none will or this node is not the DC. An expiry
    /// that is due but could not be proposed is retried with every heartbeat.
    pub(crate) fn failure_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let tracked = self.failure_ages.tracked.iter().filter(|tracked| tracked.can_expire() && cluster.is_dc());
        let expiry_times = tracked.filter_map(|tracked| {
            Some(
                tracked.first_seen_at
                    + self.flap_damping.effective_failure_timeout(cluster, &tracked.resource, &tracked.node)?,
            )
        });
        expiry_times.filter(|at| *at > cluster.last_wake_at()).min()
    }
}

fn expiry_entry(tracked: &TrackedFailure) -> Entry {
    Entry::FailureExpired {
        resource: tracked.resource.clone(),
        node: tracked.node.clone(),
        action: tracked.action,
        index: tracked.index,
    }
}
