//! Fences a node on which a stop has failed, or on which a resource with `on_fail fence` has failed, so that the
//! resource may run elsewhere (R-TAKE-8).

use crate::Severity;
use crate::cluster::Cluster;
use crate::context::{Context, ContextMut};
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::requests::Requests;
use hearth_cib::{ClusterState, Entry, MemberState, ResourceState};
use hearth_types::shell::quote;
use hearth_types::{GroupSpec, MembershipGeneration, NodeName, OnFail, OpAction, PermitKind, ResourceId, Timestamp};

/// Returns the first resource on `node` that has a failed stop or a fatal failure, and cannot be released by lease
/// expiry.
///
/// The node must be a member, or have been declared lost because of that failure. A failed stop counts if all its
/// stages failed in the node's admitted incarnation, and the failure has not been cleared since.
pub(crate) fn blocking_resource<'a>(
    cluster: &Cluster,
    state: &'a ClusterState,
    node: &NodeName,
) -> Option<&'a ResourceId> {
    let node_state = state.nodes.get(node)?;
    let incarnation = match *node == *cluster.local() {
        true => Some(cluster.incarnation()),
        false => cluster.members().peer(node).filter(|peer| peer.is_alive()).and_then(|peer| peer.incarnation),
    };
    // Only a live node in its admitted incarnation is considered. A silent node will be declared lost anyway, and a
    // restarted daemon reports its running resources itself.
    if incarnation != Some(node_state.incarnation)
        || !matches!(node_state.member, MemberState::Admitted | MemberState::Lost)
    {
        return None;
    }

    let stop_needs_fence = |id: &ResourceId| {
        let blocked = state.states.get(&(id.clone(), node.clone())) == Some(&ResourceState::Blocked);
        let cleared_by_expiry =
            cluster.is_majority_mode() && state.spec(id).is_some_and(|spec| spec.address().is_some());
        let policy_is_fence = cluster.failure_policy().failure_response(id, OpAction::Stop) == OnFail::Fence;
        blocked && !cleared_by_expiry && policy_is_fence && state.failure_count(id, node, OpAction::Stop) > 0
    };

    // Few stops fail, so with hundreds of resources the list of failures is the shorter one to search.
    let failed = state.failures.keys().filter(|(id, failed_node, action)| {
        failed_node == node
            && if *action == OpAction::Stop {
                stop_needs_fence(id)
            } else {
                has_fatal_failure(cluster, state, id, node)
            }
    });
    let failed = failed.map(|(id, ..)| id).filter(|id| state.active_flag(id, node).is_some());
    failed.filter_map(|id| Some((state.model.resource_position(id)?, id))).min().map(|(_, id)| id)
}

fn has_fatal_failure(cluster: &Cluster, state: &ClusterState, id: &ResourceId, node: &NodeName) -> bool {
    state.has_fatal_failure(&cluster.failure_policy(), id, node)
}

/// Returns "failed" or "did not stop", to follow the resource's name in a message.
fn describe_failure(cluster: &Cluster, state: &ClusterState, id: &ResourceId, node: &NodeName) -> &'static str {
    if has_fatal_failure(cluster, state, id, node) { "failed" } else { "did not stop" }
}

/// Returns the resource for which `node` must be fenced, if a device can switch the node off and another node could
/// then run the resource.
pub(crate) fn resource_requiring_fence<'a>(
    cluster: &Cluster,
    state: &'a ClusterState,
    node: &NodeName,
) -> Option<&'a ResourceId> {
    let targets_node = |device: &hearth_config::FenceDevice| device.targets.contains_key(node);
    let resource = blocking_resource(cluster, state, node)?;

    let node_state = state.nodes.get(node)?;
    let lost = node_state.member == MemberState::Lost;
    let can_take_over = |other: &&NodeName| {
        let is_online = **other == *cluster.local() || cluster.members().is_alive(other);
        let is_eligible = state.check_node_assignable(other).is_ok() && !state.model.is_witness(other);
        let accepts_groups = !cluster.leaving().contains(*other) && !state.overrides.standby.contains_key(*other);
        *other != node
            && is_online
            && is_eligible
            && accepts_groups
            && blocking_resource(cluster, state, other).is_none()
    };

    let is_useful =
        lost || (!cluster.leaving().contains(node) && state.nodes.keys().any(|other| can_take_over(&other)));
    let has_device = cluster.fence_devices().iter().any(targets_node) || cluster.peer_has_own_fence_devices();
    (has_device && is_useful).then_some(resource)
}

/// Explains in one sentence why `node` will be fenced, and which other resources that will stop.
pub(crate) fn describe_stop_fence(cluster: &Cluster, state: &ClusterState, node: &NodeName) -> Option<String> {
    let resource = resource_requiring_fence(cluster, state, node)?;
    let group = |id: &ResourceId| state.model.resource(id).map(|(group, _)| &group.id);
    let others = state.resources_active_on(node).filter(|id| group(id) != group(resource));
    let others: Vec<&str> = others.map(ResourceId::as_str).collect();
    let side_effects = match others.is_empty() {
        true => String::new(),
        false => format!(", which also stops {}", others.join(", ")),
    };
    let failure = describe_failure(cluster, state, resource, node);
    Some(format!("{resource} {failure} on {node}, so {node} will be fenced{side_effects}"))
}

/// Returns true if a lost node must not be admitted although it is alive, because it has to be fenced first.
pub(crate) fn waits_for_fence(cluster: &Cluster, state: &ClusterState, node: &NodeName) -> bool {
    let lost = state.nodes.get(node).is_some_and(|node_state| node_state.member == MemberState::Lost);
    lost && cluster.is_majority_mode() && resource_requiring_fence(cluster, state, node).is_some()
}

impl Fencing {
    /// Explains that `group` is waiting for a node to be fenced. The text includes the progress as far as this node
    /// knows it, and how to avoid the fence.
    pub(crate) fn describe_fence_wait(
        &self,
        cluster: &Cluster,
        state: &ClusterState,
        group: &GroupSpec,
    ) -> Option<String> {
        let mut blocked =
            state.nodes.keys().filter_map(|node| Some((node, resource_requiring_fence(cluster, state, node)?)));
        let (node, id) = blocked.find(|(_, id)| group.resources.iter().any(|member| member.id == **id))?;
        let progress = self.describe_progress(cluster, cluster.last_wake_at(), node);
        let progress = if progress.is_empty() { progress } else { format!(" ({progress})") };
        let reason = describe_stop_fence(cluster, state, node)?;
        Some(format!(
            "{reason}{progress}, unless you stop {id} there by hand and run `hearth clear {word}`",
            word = quote(id)
        ))
    }

    /// Schedules a fence of `node` after `deadtime`, so that its other resources can stop cleanly. Returns true if this
    /// creates a new fence.
    pub(crate) fn require_fence_after_failed_stop(
        &mut self,
        cluster: &Cluster,
        now: Timestamp,
        node: &NodeName,
        generation: Option<MembershipGeneration>,
    ) -> bool {
        self.require_fence(cluster, now, node, cluster.config().cluster.timing.deadtime, generation)
    }

    /// Returns true if the peer cannot be relying on the disk lock, even if it holds the lock. That is the case if the
    /// peer is confirmed off, or if it has left cleanly or resigned and this node is running alone.
    pub(crate) fn peer_needs_no_disk_lock(&self, cluster: &Cluster, peer: &NodeName) -> bool {
        let Some(state) = cluster.cluster_state().filter(|_| cluster.is_sole_voter()) else {
            return self.fencing_confirmation(cluster, peer).is_some();
        };
        let has_left = state.nodes.get(peer).is_some_and(|node| node.member == MemberState::Left);
        let permit_proves_stop = matches!(state.permit, Some(PermitKind::Fenced | PermitKind::Resigned));
        (has_left || permit_proves_stop || self.fencing_confirmation(cluster, peer).is_some())
            && !cluster.members().is_alive(peer)
    }
}

/// Declares a node with a failed stop lost, on the DC of a cluster of three or more. The node then stops its other
/// resources cleanly before it is switched off, and a fence that is issued from then on counts as evidence.
pub(crate) fn propose_loss_after_failed_stop(cx: &mut ContextMut<'_>, requests: &Requests, lease: &Lease) {
    let Some(state) = state_if_fencing_allowed(cx.cluster, requests, lease) else { return };
    let is_fenceable_member = |name: &&NodeName| {
        let admitted =
            state.is_admitted(name) && cx.cluster.state_with_pending().is_some_and(|pending| pending.is_admitted(name));
        admitted && **name != *cx.cluster.local() && !cx.cluster.fence_levels(name).is_empty()
    };

    let found = state.nodes.keys().filter(is_fenceable_member).find_map(|name| {
        let resource = resource_requiring_fence(cx.cluster, state, name)?;
        let text = describe_stop_fence(cx.cluster, state, name)?;
        let reason = format!(
            "{resource} {} there, so the node must be fenced",
            describe_failure(cx.cluster, state, resource, name)
        );
        Some((name.clone(), state.nodes.get(name)?.generation, reason, text))
    });
    let Some((node, generation, reason, text)) = found else { return };

    cx.fx.events.record_cause(cx.now, Severity::Error, "fence-for-stop", &node, format!("{text}."));
    let lost = Entry::Lost { node: node.clone(), generation };
    let unclean = Entry::Unclean { node, reason, running: Vec::new(), identity: None };
    cx.cluster.propose(Entry::Batch(vec![lost, unclean]));
}

/// Returns true if the DC itself must be fenced for a failed stop. This node, which can fence it, then has to become
/// the DC.
pub(crate) fn dc_needs_fencing(cluster: &Cluster, requests: &Requests, lease: &Lease) -> bool {
    let Some((state, dc)) = state_if_fencing_allowed(cluster, requests, lease)
        .filter(|_| cluster.is_majority_mode())
        .zip(cluster.replica().dc())
    else {
        return false;
    };
    let can_fence_dc =
        dc != *cluster.local() && state.is_admitted(cluster.local()) && !cluster.fence_levels(&dc).is_empty();
    can_fence_dc
        && blocking_resource(cluster, state, cluster.local()).is_none()
        && resource_requiring_fence(cluster, state, &dc).is_some()
}

/// Returns the cluster state, if this node is currently allowed to fence.
fn state_if_fencing_allowed<'a>(cluster: &'a Cluster, requests: &Requests, lease: &Lease) -> Option<&'a ClusterState> {
    let allowed = cluster.config().cluster.fencing.is_configured()
        && !lease.is_isolated()
        && cluster.shutdown().is_none()
        && !requests.is_fencing_suspended(cluster);
    cluster.cluster_state().filter(|_| allowed)
}

impl Fencing {
    /// Fences the peer of a pair after a failed stop. This node then continues as after any other loss.
    pub(crate) fn fence_peer_after_failed_stop(
        &mut self,
        cx: &mut Context<'_>,
        requests: &Requests,
        lease: &Lease,
        peer: &NodeName,
    ) {
        let (cluster, now) = (cx.cluster, cx.now);
        let Some(state) = state_if_fencing_allowed(cluster, requests, lease)
            .filter(|_| lease.confirmed() && !cluster.is_sole_voter())
        else {
            return;
        };
        if cluster.fence_levels(peer).is_empty() || !state.is_admitted(peer) {
            return;
        }

        let Some(text) = describe_stop_fence(cluster, state, peer) else { return };
        if self.require_fence_after_failed_stop(cluster, now, peer, None) {
            cx.fx.events.record_cause(now, Severity::Error, "fence-for-stop", peer, format!("{text}."));
        }
    }
}
