//! Keeps a node of a pair from using data that its peer may be using, or may have used in the meantime (R-MEM-12, R-TAKE-20).

use crate::cluster::Cluster;
use crate::cluster::connectivity::third_machines::Reach;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::lease::isolation::NETWORK_WAIT;
use crate::lease::participation::may_resume_alone;
use hearth_cib::Entry;
use hearth_fencer::HostProbe;
use hearth_types::{NodeName, ResourceId, ResourceKind, ResourceSpec, Timestamp};
use std::collections::BTreeSet;

impl EpochState {
    /// Returns true while a node that has booted must not start groups that hold data, because it cannot tell whether it
    /// would receive the heartbeats of a running peer.
    pub(super) fn must_block_data(&self, cluster: &Cluster, lease: &Lease, fencing: &Fencing, now: Timestamp) -> bool {
        let is_undecided = !lease.confirmed() || lease.blocks_data();
        let Some(peer) = cluster.any_pair_peer().filter(|_| is_undecided && has_booted_alone(cluster, lease)) else {
            return false;
        };
        // Without a default router, a blocked port looks like an empty network. Only the end of the wait tells them apart.
        let listened_since = now.saturating_sub(cluster.config().cluster.timing.deadtime);
        let may_be_blocked = may_resume_alone(cluster)
            && now < cluster.members().started_at() + NETWORK_WAIT
            && cluster.connectivity().third_machines.had_reached_nobody(listened_since)
            && !cluster.members().peer(&peer).is_some_and(|view| view.is_reported_off)
            && !self.is_host_up(cluster, &peer);
        let is_network_unproven =
            may_be_blocked || cluster.reach(now) == Reach::NotYet || now < cluster.network_proven_at();
        fencing.fencing_confirmation(cluster, &peer).is_none()
            && (is_network_unproven || self.may_peer_be_serving(cluster, lease, fencing, &peer))
    }

    fn is_host_up(&self, cluster: &Cluster, peer: &NodeName) -> bool {
        matches!(self.host_probe(cluster, peer, cluster.last_wake_at()), HostProbe::Answering { .. })
    }

    /// Returns true if the fence devices suggest that the silent `peer` is running. If its host answers, its heartbeats would
    /// arrive too.
    pub(super) fn may_peer_be_serving(
        &self,
        cluster: &Cluster,
        lease: &Lease,
        fencing: &Fencing,
        peer: &NodeName,
    ) -> bool {
        has_booted_alone(cluster, lease) && fencing.may_be_powered_on(cluster, peer) && !self.is_host_up(cluster, peer)
    }

    /// Returns the entry that keeps this node from starting what `peer` may be starting too: after a restart the file systems
    /// if the peer's host is up, and with `keeps_data` all data that is not running here. In a split, both sides would
    /// otherwise start a group that was just moving.
    pub(super) fn unknown_use_entry(
        &self,
        cluster: &Cluster,
        lease: &Lease,
        peer: &NodeName,
        keeps_data: bool,
    ) -> Option<Entry> {
        let is_up = !lease.confirmed() && self.is_host_up(cluster, peer);
        let is_in_doubt = |spec: &&ResourceSpec| {
            (is_up && matches!(spec.kind, ResourceKind::Filesystem { .. })) || (keeps_data && spec.holds_data())
        };
        let running: BTreeSet<&ResourceId> = lease.running_specs().map(|spec| &spec.id).collect();
        let state = cluster.cluster_state()?;
        let ids = state.model.resources().map(|(_, spec)| spec).filter(is_in_doubt).map(|spec| &spec.id);
        let unflagged = ids.filter(|id| state.active_flag(id, peer).is_none() && !running.contains(id));
        doubt_entry(peer, if lease.confirmed() { "has lost contact" } else { "was down" }, unflagged.cloned().collect())
    }
}

/// Returns true if this daemon has received nothing from a peer, and has either found nothing running or inherited the wait.
fn has_booted_alone(cluster: &Cluster, lease: &Lease) -> bool {
    cluster.any_peer_heard_at().is_none() && (lease.inherited_resources().is_empty() || lease.blocks_data())
}

/// Returns the entry that marks `running` as possibly active on `peer`, unless it is empty.
pub(super) fn doubt_entry(peer: &NodeName, cause: &str, running: Vec<ResourceId>) -> Option<Entry> {
    let reason = format!("this node {cause} and cannot tell what {peer} is running");
    (!running.is_empty()).then(|| Entry::Unclean { node: peer.clone(), reason, running, identity: None })
}
