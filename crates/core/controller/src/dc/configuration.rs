//! Puts the DC's configuration into the cluster state: at the first start, and when all nodes have the same new files.
//!
//! Rule R-JOIN-4: The cluster state defines the resources, so an outdated file on one node changes nothing. Changed
//! files take effect when all nodes report the same digest, or through `hearth reload`. The agreed node list changes
//! only by equal digests, and only while all listed nodes are running.

use super::Dc;
use crate::Severity;
use crate::cluster::Cluster;
use crate::context::ContextMut;
use hearth_cib::ClusterState;
use hearth_types::Index;
use hearth_wire::Heartbeat;

impl Dc {
    /// Proposes the local files if the cluster state has no configuration, or if every node reports the same files.
    pub(crate) fn propose_configuration(&mut self, cx: &mut ContextMut<'_>) {
        let Some(state) = cx.cluster.state_with_pending() else { return };
        let changed_at = self.track_configuration(state);
        let is_first = state.node_order.is_empty();
        let is_due = if is_first {
            // The voters had the same ha.cf when they founded the epoch. If one has changed since, this node list may be wrong.
            let has_other_files = |voter| {
                cx.cluster.voter_heartbeat(voter).is_some_and(|heartbeat| !cx.cluster.has_same_settings(heartbeat))
            };
            !state.voters.iter().any(has_other_files)
        } else {
            let differs = state.digest != cx.cluster.digest().1 || cx.cluster.has_different_node_list(state);
            differs && all_nodes_have_same_files(cx.cluster, state, changed_at)
        };
        if !is_due {
            return;
        }

        // A node that still votes, or may be running something, is not removed just because no file names it.
        let entry = cx.cluster.configuration_with_local_nodes();
        if state.clone().apply(state.applied.next(), &entry).is_err() {
            return;
        }
        // A missing script switches the form of the digest, although the files are unchanged.
        let is_unchanged = state.digest == hearth_config::config_digests(cx.cluster.config()).1
            && !cx.cluster.has_different_node_list(state);
        if !is_first && !is_unchanged {
            let text = "All nodes have loaded the same configuration, so it is being applied.";
            cx.fx.events.record_cause(cx.now, Severity::Info, "files-taken", "record", text.to_owned());
        }
        cx.cluster.propose(entry);
    }

    /// Returns the index at which the configured resources last changed, or zero if this DC has seen no change.
    fn track_configuration(&mut self, state: &ClusterState) -> Index {
        let changed_at = match self.config_change {
            None => Index::default(),
            // The log of a diverged epoch that has won may be shorter.
            Some((digest, index)) if digest == state.digest => index.min(state.applied),
            Some(_) => state.applied,
        };
        self.config_change = Some((state.digest, changed_at));
        changed_at
    }
}

/// Returns true if every other node reports the same configuration files as this node.
///
/// A member's heartbeat counts only if that member has decided the log entry `since`. Its reload can reach the DC
/// before its next heartbeat does, and the outdated heartbeat would otherwise make the DC undo the reload.
fn all_nodes_have_same_files(cluster: &Cluster, state: &ClusterState, since: Index) -> bool {
    let peers = cluster.members().peers().filter(|(_, peer)| peer.is_alive());
    let heartbeats: Vec<&Heartbeat> = peers.filter_map(|(_, peer)| peer.last_heartbeat.as_deref()).collect();
    let is_outdated =
        |heartbeat: &Heartbeat| heartbeat.epoch.as_ref() == Some(&state.epoch) && heartbeat.decided_index < since;
    heartbeats.len() + 1 == cluster.config().cluster.nodes.len()
        && heartbeats.iter().all(|heartbeat| cluster.has_same_files(heartbeat) && !is_outdated(heartbeat))
}
