//! Carries messages and proposals to the DC, through another voter if the DC is not reachable directly.

use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::cluster::Cluster;
use hearth_cib::Entry;
use hearth_types::NodeName;
use std::time::Duration;

impl Agreement {
    /// Proposes entries if this node is the DC, and otherwise sends them to the DC. Returns false if no DC is
    /// reachable.
    pub(crate) fn submit_entries(&mut self, cluster: &mut Cluster, entries: Vec<Entry>) -> bool {
        match cluster.replica().dc() {
            Some(dc) if dc == *cluster.local() => {
                for entry in entries {
                    cluster.propose_once(entry);
                }
                true
            }
            _ => self.send_to_dc(cluster, PeerMessage::Propose(entries)),
        }
    }

    /// Sends a message to the DC, through another voter if the DC is not reachable directly. Returns false if there is
    /// no route.
    pub(crate) fn send_to_dc(&mut self, cluster: &Cluster, message: PeerMessage) -> bool {
        let Some(dc) = cluster.known_dc().filter(|dc| *dc != *cluster.local()) else { return false };
        if cluster.members().is_alive(&dc) || !cluster.is_majority_mode() {
            self.send_to(cluster, &dc, &message);
            return true;
        }

        let Some(state) = cluster.cluster_state() else { return false };
        let relay = state
            .voters
            .iter()
            .find(|voter| cluster.voter_heartbeat(voter).is_some_and(|heartbeat| heartbeat.dc.is_some()));
        let Some(relay) = relay.map(|voter| voter.name.clone()) else { return false };
        self.send_to(
            cluster,
            &relay,
            &PeerMessage::Relay { origin: cluster.local().clone(), message: Box::new(message) },
        );
        true
    }

    /// Handles a message for the DC from a node that cannot reach the DC directly. Returns the message if this node is
    /// the DC, and forwards it otherwise.
    ///
    /// A message is forwarded only once, so that it cannot loop. An origin in the cluster state is accepted even if the
    /// local ha.cf does not list it, because it could otherwise neither report nor leave.
    pub(crate) fn relay_to_dc(
        &mut self,
        cluster: &Cluster,
        from: &NodeName,
        origin: &NodeName,
        message: PeerMessage,
    ) -> Option<PeerMessage> {
        let is_agreed = || cluster.cluster_state().is_some_and(|state| state.nodes.contains_key(origin));
        let is_known = cluster.config().cluster.nodes.contains(origin) || is_agreed();
        if !is_known || matches!(message, PeerMessage::Relay { .. }) {
            return None;
        }

        if cluster.is_dc() {
            return Some(message);
        }
        let dc = cluster.replica().dc().filter(|dc| cluster.members().is_alive(dc));
        if let Some(dc) = dc.filter(|_| from == origin) {
            self.send_to(cluster, &dc, &PeerMessage::Relay { origin: origin.clone(), message: Box::new(message) });
        }
        None
    }

    /// Returns the interval after which a message to the DC is sent again. If this node is the DC, the slowest peer
    /// determines the interval, because a proposal must wait for the peers' responses.
    pub(crate) fn dc_retry_interval(&self, cluster: &Cluster, default: Duration) -> Duration {
        match cluster.replica().dc() {
            Some(dc) if dc != *cluster.local() => cluster.retry_interval(&dc, default),
            _ => self.channels.keys().map(|node| cluster.retry_interval(node, default)).max().unwrap_or(default),
        }
    }
}
