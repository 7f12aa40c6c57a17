//! Combines the answers of third machines with the contact to the peers (R-MEM-11).

use crate::ThirdMachineProbe;
use crate::cluster::Cluster;
use crate::cluster::connectivity::third_machines::Reach;
use hearth_membership::Liveness;
use hearth_types::Timestamp;
use std::net::IpAddr;

impl Cluster {
    pub(crate) fn handle_third_machine_round(&mut self, now: Timestamp, result: ThirdMachineProbe) {
        let (heard_at, timing) = (self.any_peer_heard_at(), self.config().cluster.timing);
        self.connectivity.third_machines.record_round(now, result, heard_at, &timing);
    }

    pub(crate) fn handle_ping_reply(&mut self, now: Timestamp, target: (&str, Option<IpAddr>), sent_at: Timestamp) {
        let (heard_at, timing) = (self.any_peer_heard_at(), self.config().cluster.timing);
        if self.connectivity.on_ping_reply(now, target, sent_at, timing.lease()) {
            self.connectivity.third_machines.record_answer(now, true, heard_at, &timing);
        }
    }

    /// Returns what the third machines show about this node's network. Where a majority decides, they do not matter.
    pub(crate) fn reach(&self, now: Timestamp) -> Reach {
        match self.config().cluster.nodes.len() == 2 || self.config().cluster.permits.without_majority {
            true => {
                self.connectivity.third_machines.reach(now, self.any_peer_heard_at(), &self.config().cluster.timing)
            }
            false => Reach::Unsuspected,
        }
    }

    pub(crate) fn knows_third_machine(&self) -> bool {
        self.connectivity.third_machines.is_known(self.any_peer_heard_at(), &self.config().cluster.timing)
    }

    /// Returns the time from which the silence of a peer can count as its loss, because the network has worked for `deadtime`.
    pub(crate) fn network_proven_at(&self) -> Timestamp {
        self.connectivity.third_machines.returned_at() + self.config().cluster.timing.deadtime
    }

    /// Returns the time of the last packet from any peer, or `None` if there was none since this daemon started.
    pub(crate) fn any_peer_heard_at(&self) -> Option<Timestamp> {
        let seen = self.members().peers().filter(|(_, peer)| peer.liveness != Liveness::NeverSeen);
        seen.map(|(_, peer)| peer.last_received_at).max()
    }
}
