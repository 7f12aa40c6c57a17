//! The orderly shutdown of this node. `admin/shutdown.rs` carries it out.

use crate::cluster::{Cluster, Shutdown};
use crate::effects::Effects;
use crate::effects::event::{STOPPING_EVENT, Severity};
use hearth_types::{Incarnation, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The progress of a shutdown of all nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClusterShutdown {
    /// The daemons that should also stop. A daemon that is restarted meanwhile keeps running.
    pub incarnations: BTreeMap<NodeName, Incarnation>,
    /// The peers that have reported that all their resources are stopped.
    pub stopped_peers: BTreeSet<NodeName>,
    /// The time at which the peers were last notified, and whether this node had stopped all its resources then.
    pub last_notified: Option<(Timestamp, bool)>,
}

impl Cluster {
    pub(crate) fn begin_shutdown(&mut self, fx: &mut Effects, now: Timestamp, by: String, token: Option<u64>) {
        if let Some(shutdown) = self.shutdown.as_mut() {
            shutdown.tokens.extend(token);
            return;
        }

        let text = format!("{} is shutting down ({by}).", self.local);
        fx.events.record_cause(now, Severity::Info, STOPPING_EVENT, self.local.clone(), text);
        self.leaving.insert(self.local.clone());
        self.shutdown = Some(Shutdown {
            by,
            since: now,
            tokens: token.into_iter().collect(),
            resources_stopped: false,
            leave_at: None,
            requested_at: Timestamp::ZERO,
            quorum_lost_at: None,
            halted: false,
            cluster_wide: None,
        });
    }

    /// Shuts this node down together with all others. No node is left to take over, so every resource stops in place.
    pub(crate) fn begin_cluster_shutdown(&mut self, fx: &mut Effects, now: Timestamp, by: String, token: Option<u64>) {
        self.begin_shutdown(fx, now, by, token);
        let Some(shutdown) = self.shutdown.as_mut().filter(|shutdown| shutdown.cluster_wide.is_none()) else { return };
        let alive = self.members.peers().filter(|(_, peer)| peer.is_alive());
        let incarnations: BTreeMap<_, _> =
            alive.filter_map(|(name, peer)| Some((name.clone(), peer.incarnation?))).collect();
        self.leaving.extend(incarnations.keys().cloned());
        shutdown.cluster_wide =
            Some(ClusterShutdown { incarnations, stopped_peers: BTreeSet::new(), last_notified: None });
    }

    /// Records that `peer`, which stops together with this node, has stopped all its resources.
    pub(crate) fn on_peer_resources_stopped(&mut self, peer: &NodeName) {
        if let Some(cluster_wide) = self.shutdown.as_mut().and_then(|shutdown| shutdown.cluster_wide.as_mut()) {
            cluster_wide.stopped_peers.insert(peer.clone());
        }
    }

    /// Stores the progress of the shutdown.
    pub(crate) fn update_shutdown(&mut self, shutdown: Shutdown) {
        self.shutdown = Some(shutdown);
    }

    /// Allows the daemon to exit now if its shutdown has stopped all resources. Returns false if no shutdown has
    /// reached that point.
    pub(crate) fn allow_exit(&mut self, now: Timestamp) -> bool {
        let Some(shutdown) = self.shutdown.as_mut().filter(|shutdown| shutdown.resources_stopped) else { return false };
        shutdown.leave_at = Some(now);
        true
    }

    /// Records whether a node is shutting down. Returns true if that is a change.
    pub(crate) fn set_leaving(&mut self, node: &NodeName, is_leaving: bool) -> bool {
        if is_leaving { self.leaving.insert(node.clone()) } else { self.leaving.remove(node) }
    }
}
