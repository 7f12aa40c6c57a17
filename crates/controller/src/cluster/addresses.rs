//! Where peers are: addresses that their packets came from, in this run or before, and those that ha.cf names.

use crate::cluster::Cluster;
use hearth_config::Medium;
use hearth_types::{NodeName, Timestamp};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Addresses that are remembered of a peer: one a medium, and some that it changed.
const PEER_ADDRESSES_MAX: usize = 16;

impl Cluster {
    /// Whether packets of that peer came from there, and of no other: one that somebody sends again from elsewhere makes no
    /// address another machine's.
    pub(crate) fn is_address_of(&self, node: &NodeName, address: IpAddr) -> bool {
        let mut from = self.peer_addresses.iter().filter(|(_, known)| known.contains(&address)).map(|(name, _)| name);
        from.next() == Some(node) && from.next().is_none()
    }

    /// Where packets of a peer came from.
    pub(crate) fn addresses_of(&self, node: &NodeName) -> Vec<IpAddr> {
        self.peer_addresses.get(node).into_iter().flatten().copied().collect()
    }

    /// Of two machines, every ucast line that does not lead to ourselves leads to the peer; the driver leaves out our own
    /// addresses.
    fn written_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.config.cluster.media.iter().filter_map(|medium| match medium {
            Medium::Ucast { peer, .. } => Some(*peer),
            _ => None,
        })
    }

    /// Addresses at which a peer can be asked: those of ha.cf and those that its packets came from, in this run or, if it was
    /// not heard since, before.
    pub(crate) fn addresses_to_ask(&self, peer: &NodeName) -> Vec<IpAddr> {
        let seen = match self.peer_addresses.get(peer) {
            Some(seen) => seen.clone(),
            None => self.ledger.peer_addresses(peer),
        };
        self.written_addresses().chain(seen).collect::<BTreeSet<IpAddr>>().into_iter().collect()
    }

    /// Addresses of machines that this list does not name any more: where their packets came from, and those of nobody else. [An
    /// old packet of theirs may have been sent again from anywhere.]
    pub(crate) fn gone_addresses(&self, nodes: &[NodeName]) -> Vec<IpAddr> {
        let (stay, gone): (Vec<&NodeName>, Vec<&NodeName>) =
            self.config.cluster.nodes.iter().partition(|name| nodes.contains(name));
        let others: Vec<IpAddr> = stay.into_iter().flat_map(|name| self.addresses_of(name)).collect();
        let theirs = gone.into_iter().flat_map(|name| self.addresses_of(name));
        theirs.filter(|address| !others.contains(address)).collect()
    }

    /// Where the heartbeat of that peer that is being looked at came from, if that was told right before it.
    pub(crate) fn take_source(&mut self, node: &NodeName) -> Option<IpAddr> {
        self.heard_from.take().filter(|(from, _)| from == node).map(|(_, address)| address)
    }

    /// Records durably that a ping node at this address is a node of the cluster (R-MEM-9).
    pub(crate) fn note_node_address(&mut self, now: Timestamp, node: &NodeName, address: IpAddr) {
        if self.connectivity.member_speaks_from(now, node, address) {
            self.ledger.set_node_addresses(self.connectivity.node_addresses());
        }
    }

    /// Packets of a peer came from there. What ha.cf does not say of the only other machine is written down: after a power cut
    /// that it does not outlive it can be asked there, and nothing waits for it for ever.
    pub(crate) fn take_peer_address(&mut self, node: NodeName, address: IpAddr) {
        self.heard_from = Some((node.clone(), address));
        let known = self.peer_addresses.entry(node.clone()).or_default();
        if known.len() < PEER_ADDRESSES_MAX {
            known.insert(address);
        }
        let unwritten = !self.written_addresses().any(|written| written == address);
        if unwritten && self.peer().as_ref() == Some(&node) {
            let seen = self.addresses_of(&node);
            self.ledger.set_peer_addresses(&node, &seen);
        }
    }
}
