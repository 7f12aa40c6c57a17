//! A first start with `maintenance-mode=true`, which is how another cluster manager hands its services over.
//!
//! A node without state normally stops what it finds, because it may be a wiped member whose resources run elsewhere. In
//! maintenance mode it leaves them running until the first epoch has begun and they can be assigned where they are.

use crate::cluster::Cluster;
use hearth_executor::Rights;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};

/// Exists from such a start until the node is a member with a lease, or learns that the cluster already exists.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FirstStart {
    /// When another node was first heard in an epoch.
    epoch_heard_at: Option<Timestamp>,
}

impl FirstStart {
    /// Returns the next state, or `None` once the ordinary rules apply.
    pub(super) fn advance(self, cluster: &Cluster, rights: Option<Rights>, now: Timestamp) -> Option<FirstStart> {
        let alive = cluster.members.peers().filter(|(_, peer)| peer.is_alive());
        let hears_epoch = alive.filter_map(|(_, peer)| peer.last_heartbeat.as_ref()).any(|beat| beat.epoch.is_some());
        let epoch_heard_at = self.epoch_heard_at.or(hears_epoch.then_some(now));
        let own = cluster.ledger.record().map(|record| record.nodes.get(&cluster.local));
        let is_latecomer = match own {
            Some(own) => own.is_some_and(|node| node.unclean.is_some()),
            // A founding member may hear of the epoch a moment before it is handed the cluster state.
            None => epoch_heard_at.is_some_and(|at| now.since(at) >= cluster.config.cluster.timing.deadtime),
        };
        let is_member = own.flatten().is_some_and(|node| node.probed) && rights.is_some_and(|rights| rights.keep);
        let waits = cluster.config.graph.is_in_maintenance() && !is_member && !is_latecomer;
        waits.then_some(FirstStart { epoch_heard_at })
    }
}
