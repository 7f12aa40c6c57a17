//! Handles the reports of running resources from peers that do not support the protocol version in use (R-WIRE-6).

use crate::cluster::Cluster;
use crate::epoch::EpochState;
use hearth_cib::Entry;
use hearth_ledger::JoinRequest;
use hearth_types::{NodeName, PermitKind};

impl EpochState {
    /// Returns the join request from the current incarnation of a peer whose protocol version is incompatible. The
    /// request lists the resources that may be running on that peer.
    fn refused_peer_request(&self, cluster: &Cluster, name: &NodeName) -> Option<&JoinRequest> {
        let join = self.join_requests.get(name)?;
        let current =
            cluster.members().peer(name).filter(|peer| peer.is_alive() && cluster.is_incompatible(name))?.incarnation;
        (current == Some(join.incarnation)).then_some(join)
    }

    /// Drops a node's join request once the cluster state shows that the node runs nothing, so that the old request
    /// cannot flag resources again. A node that is still running resources repeats its request.
    pub(crate) fn drop_stale_join_request(&mut self, entry: &Entry) {
        if let Entry::Resigned { node, .. } = entry {
            self.join_requests.retain(|name, join| name != node || join.possibly_active.is_empty());
        }
    }

    /// Returns true if a peer with an incompatible protocol version has reported its running resources, and the cluster
    /// state shows them.
    pub(crate) fn refused_peer_has_reported(&self, cluster: &Cluster, name: &NodeName) -> bool {
        let Some((state, join)) = cluster.cluster_state().zip(self.refused_peer_request(cluster, name)) else {
            return false;
        };
        state.is_unclean_with(name, &join.possibly_active)
            || (join.possibly_active.is_empty() && state.resources_active_on(name).next().is_none())
    }
}

/// Records the reports of refused peers in the cluster state. Runs on the DC.
///
/// A refused peer is not admitted, but its report counts like that of any returning node (protocol section 5,
/// `resigned`). Its running resources are not started elsewhere, and its stopped ones are not blocked.
pub(crate) fn propose_refused_peer_reports(cluster: &mut Cluster, epoch: &EpochState) {
    let Some(state) = cluster.state_with_pending() else { return };
    let mut entries = Vec::new();
    for (name, node) in &state.nodes {
        let Some(join) = epoch.refused_peer_request(cluster, name) else { continue };
        if !join.possibly_active.is_empty() && !state.is_unclean_with(name, &join.possibly_active) {
            let reason = "it does not support the protocol version in use, and has not stopped everything".to_owned();
            // A node that was never admitted is not bound to an identity. It may return with another one once it
            // supports the version.
            let (running, identity) = (join.possibly_active.clone(), node.identity.map(|_| join.identity));
            entries.push(Entry::Unclean { node: name.clone(), reason, running, identity });
        } else if join.possibly_active.is_empty() && state.resources_active_on(name).next().is_some() {
            entries.push(Entry::Forced {
                node: name.clone(),
                permit: PermitKind::Resigned,
                node_silent: false,
                kept: [].into(),
            });
        }
    }

    for entry in entries {
        // The cluster state rejects the entry in two cases. A voter's report leads to a permit instead, and a cluster
        // of three or more relies on the proof of lease expiry.
        if cluster.would_apply(&entry).is_some() {
            cluster.propose(entry);
        }
    }
}
