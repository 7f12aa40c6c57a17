//! The nodes that a fence command may still switch off. Heartbeats carry them, so any contact informs the DC and the target
//! (R-PAIR-9).

use crate::cluster::Cluster;
use hearth_types::NodeName;
use std::collections::BTreeSet;

impl Cluster {
    pub(crate) fn set_local_fence_targets(&mut self, nodes: Vec<NodeName>) {
        self.local_fence_targets = nodes;
    }

    /// Returns the targets of this node's commands, or `None` if there are none.
    pub(crate) fn local_fence_targets(&self) -> Option<Vec<NodeName>> {
        Some(self.local_fence_targets.clone()).filter(|nodes| !nodes.is_empty())
    }

    /// Returns the targets of this node and of all peers that are alive.
    pub(crate) fn fence_targets(&self) -> BTreeSet<NodeName> {
        let alive = self.members().peers().filter(|(_, peer)| peer.is_alive());
        let reported = alive.filter_map(|(_, peer)| peer.last_heartbeat.as_ref()?.fence_targets.as_ref());
        reported.flatten().chain(&self.local_fence_targets).cloned().collect()
    }
}
