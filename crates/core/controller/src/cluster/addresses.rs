//! The IP addresses of the peers: the source addresses of their packets, in this incarnation or an earlier one, and the
//! addresses in ha.cf.

use crate::cluster::Cluster;
use hearth_config::HeartbeatPath;
use hearth_ledger::Note;
use hearth_types::{NodeName, Timestamp};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The most addresses that are remembered for a peer: one for each heartbeat path, and a few earlier ones.
const PEER_ADDRESSES_MAX: usize = 16;

impl Cluster {
    /// Returns true if packets of `node`, and of no other peer, have come from `address`. A packet that is replayed
    /// from elsewhere must not attribute one node's address to another.
    pub(super) fn is_address_of(&self, node: &NodeName, address: IpAddr) -> bool {
        let mut owners =
            self.peer_addresses.iter().filter(|(_, addresses)| addresses.contains(&address)).map(|(name, _)| name);
        owners.next() == Some(node) && owners.next().is_none()
    }

    /// Returns the source addresses of a peer's packets.
    pub(crate) fn addresses_of(&self, node: &NodeName) -> Vec<IpAddr> {
        self.peer_addresses.get(node).into_iter().flatten().copied().collect()
    }

    /// Returns the destinations of the `ucast` lines in ha.cf. In a pair, each one belongs to the peer or to this node,
    /// and the driver filters out the local addresses.
    fn configured_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.config.cluster.heartbeat_paths.iter().filter_map(|path| match path {
            HeartbeatPath::Ucast { peer, .. } if !path.is_unresolved() => Some(*peer),
            _ => None,
        })
    }

    /// Returns the addresses at which a peer can be probed: those in ha.cf, and the source addresses of its packets. If
    /// this incarnation has received no packet from the peer, the stored source addresses are used.
    pub(crate) fn addresses_to_probe(&self, peer: &NodeName) -> Vec<IpAddr> {
        let seen = match self.peer_addresses.get(peer) {
            Some(seen) => seen.clone(),
            None => self.replica.peer_addresses(peer),
        };
        // With three or more nodes, the addresses in ha.cf include those of nodes that are alive.
        let configured = self.configured_addresses().filter(|_| !self.has_three_or_more_nodes());
        configured.chain(seen).collect::<BTreeSet<IpAddr>>().into_iter().collect()
    }

    /// Returns the source addresses of the nodes that are configured now but missing from `nodes`. Addresses that a
    /// remaining node has also used are omitted, because an old packet may have been replayed from anywhere.
    pub(crate) fn removed_node_addresses(&self, nodes: &[NodeName]) -> Vec<IpAddr> {
        let (kept, removed): (Vec<&NodeName>, Vec<&NodeName>) =
            self.config.cluster.nodes.iter().partition(|name| nodes.contains(name));
        let kept_addresses: Vec<IpAddr> = kept.into_iter().flat_map(|name| self.addresses_of(name)).collect();
        let removed_addresses = removed.into_iter().flat_map(|name| self.addresses_of(name));
        removed_addresses.filter(|address| !kept_addresses.contains(address)).collect()
    }

    /// Returns the source address of the heartbeat from `node` that is being handled, if the driver reported it just
    /// before.
    pub(crate) fn take_heartbeat_source(&mut self, node: &NodeName) -> Option<IpAddr> {
        self.heartbeat_source.take().filter(|(from, _)| from == node).map(|(_, address)| address)
    }

    /// Records durably that a ping node at this address is a node of the cluster (R-MEM-9).
    pub(crate) fn note_node_address(&mut self, now: Timestamp, node: &NodeName, address: IpAddr) {
        if self.connectivity.note_member_address(now, node, address) {
            self.replica.store_note(Note::NodeAddresses(self.connectivity.node_addresses()));
        }
    }

    /// Records a source address of a peer's packets.
    ///
    /// In a pair, an address that is not in ha.cf is stored on disk. If only this node comes back after a power cut, it
    /// can then probe the peer instead of waiting for ever.
    pub(crate) fn handle_peer_address(&mut self, node: NodeName, address: IpAddr) {
        self.heartbeat_source = Some((node.clone(), address));
        let addresses = self.peer_addresses.entry(node.clone()).or_default();
        if addresses.len() < PEER_ADDRESSES_MAX {
            addresses.insert(address);
        }

        let is_unconfigured = !self.configured_addresses().any(|configured| configured == address);
        if is_unconfigured && self.pair_peer().as_ref() == Some(&node) {
            let seen = self.addresses_of(&node);
            self.replica.store_note(Note::PeerAddresses(&node, &seen));
        }
    }
}
