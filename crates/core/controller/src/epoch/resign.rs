//! Lets a node of a pair resign when its state disk fails. The pair can decide nothing while that node has a vote, so
//! neither node could start a stopped resource (R-LEDGER-3).
//!
//! The node reports that it runs no resources and that this incarnation will not vote again, which gives the peer the
//! permit `resigned`. The node postpones this, and keeps its resources, as long as no group is waiting to be started.
//! When the disk accepts writes again, the daemon restarts from the stored state.

use crate::Severity;
use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::epoch::EpochState;
use crate::resources::Resources;
use hearth_cib::ClusterState;
use hearth_executor::LocalState;
use hearth_ledger::{JoinRequest, LogMessage};
use hearth_types::{EpochName, GroupSpec, NodeName};
use hearth_wire::NodeStatus;

/// Returns true if the peer is active in the same epoch and can write its own state. Resigning would otherwise gain
/// nothing.
pub(crate) fn peer_can_continue_alone(cluster: &Cluster, peer: &NodeName) -> bool {
    let heartbeat =
        cluster.members().peer(peer).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
    heartbeat
        .is_some_and(|heartbeat| heartbeat.epoch.as_ref() == cluster.epoch() && heartbeat.status == NodeStatus::Active)
}

/// Notifies the peer that this node runs nothing, and has left `abandoned_epoch`.
pub(crate) fn send_resignation(
    agreement: &mut Agreement,
    cluster: &Cluster,
    peer: &NodeName,
    abandoned_epoch: Option<EpochName>,
) {
    let join = JoinRequest {
        identity: cluster.replica().identity(),
        incarnation: cluster.incarnation(),
        possibly_active: Vec::new(),
        highest_epoch_number: cluster.replica().highest_epoch_number(),
        overlap_ms: None,
        abandoned_epochs: abandoned_epoch.into_iter().collect(),
    };
    agreement.send_to(cluster, peer, &PeerMessage::Log(Box::new(LogMessage::Join(join))));
}

impl EpochState {
    /// Notifies a peer that is already running alone that this node runs nothing. The peer starts nothing until it
    /// knows that, and this node cannot rejoin without writing.
    pub(crate) fn report_idle(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        resources: &Resources,
        peer: &NodeName,
    ) {
        let Some(view) = cluster.members().peer(peer).filter(|view| view.is_alive()) else { return };
        let peer_epoch = view
            .last_heartbeat
            .as_ref()
            .filter(|heartbeat| heartbeat.status == NodeStatus::Active)
            .and_then(|heartbeat| heartbeat.epoch.clone());
        let incarnation = view.incarnation;
        let is_confirmed_idle =
            (resources.shadow_probed() || resources.probes_done()) && !resources.executor().may_have_active_resources();
        if peer_epoch.is_none()
            || peer_epoch.as_ref() == cluster.epoch()
            || !is_confirmed_idle
            || self.idle_reported_to == incarnation
        {
            return;
        }

        self.idle_reported_to = incarnation;
        send_resignation(agreement, cluster, peer, peer_epoch);
    }
}

/// Returns true if this node, whose state disk has failed, should stop all its resources so that the peer can take
/// over. That is necessary when a group cannot start without a new decision. Starts and stops that are in progress may
/// finish first.
pub(crate) fn should_stop_for_peer(resources: &Resources, cx: &mut Context<'_>, peer: &NodeName) -> bool {
    let Some(state) = cx.cluster.cluster_state() else { return false };
    if !state.model.groups.iter().any(|group| is_blocked_by_failed_disk(resources, cx.cluster, state, group)) {
        return false;
    }

    let is_in_transition =
        |id| matches!(resources.executor().local_state(id), LocalState::Starting | LocalState::Stopping);
    if state.model.resources().any(|(_, spec)| is_in_transition(&spec.id)) {
        return false;
    }

    let text = format!(
        "Some resources are not running, and the cluster cannot start them while this node cannot write its state. \
         This node is stopping its resources so that {peer} can run all of them."
    );
    cx.report_problem(Severity::Error, "makes-room", peer.as_str(), text);
    true
}

/// Returns true if `group` is not running, but would be if this node could write. The peer starts its own assignments
/// by itself, and a failed group is waiting for an operator.
fn is_blocked_by_failed_disk(
    resources: &Resources,
    cluster: &Cluster,
    state: &ClusterState,
    group: &GroupSpec,
) -> bool {
    let is_started = |id| resources.executor().local_state(id) == LocalState::Started;
    let has_failure = || state.failures.keys().any(|(id, ..)| group.resources.iter().any(|member| member.id == *id));
    let members = state.overrides.enabled_members(group);
    match state.assignments.get(&group.id) {
        Some(assignment) if assignment.node == *cluster.local() => !members.iter().all(|member| is_started(&member.id)),
        Some(_) => false,
        None => !has_failure() && !members.is_empty(),
    }
}
