//! Decides whether a fence device's confirmation counts, or is contradicted by packets from the node (R-TAKE-1).

use crate::cluster::Cluster;
use crate::fencing::{FenceTarget, Fencing};
use hearth_cib::{ClusterState, FenceConfirmation};
use hearth_config::{FenceDevice, FenceKind};
use hearth_types::{Index, NodeName, ResourceId, Timestamp};

/// Returns true if the fence was confirmed by a poison pill on a shared disk.
///
/// A node that could not read its pill is not reset while its peers acknowledge its heartbeats. The node must therefore
/// have been silent for the whole fencing timeout before it counts as reset.
fn is_confirmed_by_disk(cluster: &Cluster, target: &FenceTarget) -> bool {
    let is_disk =
        |index: &usize| cluster.fence_devices().get(*index).is_some_and(|device| device.kind == FenceKind::Disk);
    target.fence.confirmed().is_some() && target.fence.current_level_devices().iter().any(is_disk)
}

/// Returns true if the fence devices' confirmation proves that the node was off.
///
/// Normally no packet may have arrived from the node since the fence command. If the node was alive at the time of the
/// command, that incarnation must instead have been silent since the confirmation, and for at least `warntime`. A node
/// that is still sending was not switched off.
fn is_confirmation_valid(cluster: &Cluster, peer: &NodeName, target: &FenceTarget) -> bool {
    let view = cluster.members().peer(peer);
    let heard_at = view.map_or(Timestamp::ZERO, |view| view.last_received_at);
    let by_disk = is_confirmed_by_disk(cluster, target);

    // If the command took longer than its timeout, the silence must last as long as the command did.
    let took = target
        .fence
        .confirmed()
        .map(|confirmation| confirmation.confirmed_at.since(confirmation.issued_at))
        .unwrap_or_default();
    let required_silence = match by_disk {
        true => cluster.config().cluster.fencing.timeout.max(took),
        false => cluster.config().cluster.timing.warntime,
    };

    let silent_long_enough = cluster.last_wake_at().since(heard_at) >= required_silence;
    // With a disk, a new incarnation proves nothing, because the host may not have been reset.
    let restarted = !by_disk && !is_same_incarnation(cluster, peer, target);
    let observed = target.incarnation.is_none() || silent_long_enough || restarted;
    observed && is_confirmation_uncontradicted(cluster, peer, target)
}

/// Returns true if the peer's newest known incarnation is the one that the fence was aimed at.
pub(super) fn is_same_incarnation(cluster: &Cluster, peer: &NodeName, target: &FenceTarget) -> bool {
    cluster.members().peer(peer).and_then(|view| view.incarnation) == target.incarnation
}

/// Returns true if the devices have confirmed the fence, and no packet from the node contradicts that.
pub(super) fn is_confirmation_uncontradicted(cluster: &Cluster, peer: &NodeName, target: &FenceTarget) -> bool {
    let view = cluster.members().peer(peer);
    let heard_at = view.map_or(Timestamp::ZERO, |view| view.last_received_at);

    // In a pair, a restarted node invalidates the confirmation, because it may have received new assignments. With
    // three or more nodes it receives none until it is admitted again, and a later loss needs a new fence.
    let same_incarnation = is_same_incarnation(cluster, peer, target);
    let incarnation_ended = |confirmed_at: Timestamp| {
        target.incarnation.is_some()
            && if same_incarnation { heard_at <= confirmed_at } else { target.generation.is_some() }
    };
    target
        .fence
        .confirmed()
        .is_some_and(|confirmation| heard_at <= confirmation.issued_at || incarnation_ended(confirmation.confirmed_at))
}

impl Fencing {
    /// Returns the confirmation that `peer` has been off since it was lost, or `None` if there is none.
    ///
    /// The confirmation comes from an operator, or from all devices of a level in response to commands issued after the
    /// peer's last packet.
    pub(crate) fn fencing_confirmation(&self, cluster: &Cluster, peer: &NodeName) -> Option<FenceConfirmation> {
        if let Some(confirmation) = self.operator_confirmations.get(peer) {
            return Some(FenceConfirmation::Statement(confirmation.clone()));
        }

        let target = self.fences.get(peer).filter(|target| is_confirmation_valid(cluster, peer, target))?;
        let name = |index: &usize| Some(cluster.fence_devices().get(*index)?.name.clone());
        let names: Vec<String> = target.fence.current_level_devices().iter().map(name).collect::<Option<_>>()?;
        (!names.is_empty()).then_some(FenceConfirmation::Devices(names))
    }

    /// Returns true if the confirmation that `peer` is off, if there is one, rests only on the device `null`.
    pub(crate) fn is_confirmation_simulated(&self, cluster: &Cluster, peer: &NodeName) -> bool {
        let is_null = |index: &usize| cluster.fence_devices().get(*index).is_some_and(FenceDevice::is_null);
        !self.is_confirmed_by_operator(peer)
            && self.fences.get(peer).is_some_and(|target| target.fence.current_level_devices().iter().all(is_null))
    }

    /// Returns true if an operator has confirmed on this node that `node` is off.
    pub(crate) fn is_confirmed_by_operator(&self, node: &NodeName) -> bool {
        self.operator_confirmations.contains_key(node)
    }

    /// Returns true if the devices have confirmed the fence, but a resource was flagged as active on `node` after the
    /// command was issued.
    pub(super) fn has_activity_after_command(&self, state: &ClusterState, node: &NodeName) -> bool {
        let Some(target) = self.fences.get(node) else { return false };
        let is_newer =
            |id: &ResourceId| state.active_flag(id, node).is_some_and(|flag| flag.0 > target.applied_at_command.0);
        target.fence.confirmed().is_some()
            && !target.fence.is_running()
            && state.resources_active_on(node).any(is_newer)
    }

    /// Returns the applied log index at the time of the last command to switch `node` off.
    pub(crate) fn applied_at_command(&self, node: &NodeName) -> Index {
        self.fences.get(node).map_or(Index(0), |target| target.applied_at_command)
    }
}
