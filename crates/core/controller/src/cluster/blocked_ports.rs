//! Finds the nodes whose service interface has a link but passes no heartbeats (R-MEM-7).
//!
//! Under spanning tree, a switch port forwards nothing for up to 50 s after its link has come up. A failback in that time takes a
//! working service off the network.

use crate::cluster::Cluster;
use crate::cluster::connectivity::interface_of;
use crate::cluster::paths::paths_to;
use hearth_cib::PlacementKind;
use hearth_membership::PeerLink;
use hearth_types::{AutoFailback, GroupId, GroupSpec, LinkId, NodeName};
use std::collections::BTreeSet;

/// The number of keepalive intervals for which a received heartbeat proves that its path works. The normal link state
/// stays up for a whole deadtime, which is too long to detect a blocked switch port.
const FRESH_KEEPALIVES: u32 = 2;

impl Cluster {
    /// Returns each pair of a group and a node that the group prefers to its current owner, if the switch port of the
    /// group's service interface is blocked on that node.
    pub(crate) fn blocked_ports(&self) -> BTreeSet<(GroupId, NodeName)> {
        let mut blocked = BTreeSet::new();
        let Some(state) = self.state_with_pending() else { return blocked };
        let rank = |group: &GroupSpec, node: &NodeName| {
            group.preferred_nodes.iter().take_while(|preferred| *preferred != node).count()
        };
        for (interface, addresses) in self.connectivity.heartbeat_interface_addresses() {
            let paths = self.config.cluster.heartbeat_paths.iter().enumerate();
            let links: Vec<usize> = paths
                .filter(|(_, path)| interface_of(path).as_deref() == Some(interface))
                .map(|(index, _)| index)
                .collect();
            for node in state.node_order.iter().filter(|node| self.is_port_blocked(node, interface, &links)) {
                let groups = addresses.iter().filter_map(|id| Some(state.model.resource(id)?.0));
                let is_away = |group: &&GroupSpec| {
                    state
                        .assignments
                        .get(&group.id)
                        .is_some_and(|assignment| rank(group, node) < rank(group, &assignment.node))
                };
                blocked.extend(groups.filter(is_away).map(|group| (group.id.clone(), node.clone())));
            }
        }
        blocked
    }

    /// Returns the value of [`hearth_scheduler::LiveView::blocked_ports`]. It is empty unless a failback is possible, so that a late
    /// heartbeat causes no planning.
    pub(crate) fn blocked_failbacks(&self) -> BTreeSet<(GroupId, NodeName)> {
        let fails_back = self.state_with_pending().is_some_and(|state| {
            state.model.auto_failback == AutoFailback::On
                || state.placements.values().any(|placement| placement.kind() == PlacementKind::Failback)
        });
        if fails_back { self.blocked_ports() } else { BTreeSet::new() }
    }

    /// Returns true if a live node should exchange heartbeats over the `links` of an interface, and does so with no other node.
    fn is_port_blocked(&self, node: &NodeName, interface: &str, links: &[usize]) -> bool {
        let mut peers = self.members.peers().filter(|(_, peer)| peer.is_alive()).map(|(name, _)| name);
        let has_exchange = |peer: &NodeName| self.exchanges_heartbeats(peer, interface, links);
        let has_path = |peer: &NodeName| {
            let paths = paths_to(&self.config.cluster.heartbeat_paths, |address| self.is_address_of(peer, address));
            paths.iter().any(|path| links.contains(path))
        };

        if *node == self.local {
            let peers: Vec<&NodeName> = peers.collect();
            return !peers.iter().copied().any(has_exchange) && peers.into_iter().any(has_path);
        }

        if has_exchange(node) || !self.members.is_alive(node) || !has_path(node) {
            return false;
        }
        // If this node receives no heartbeats there, its own port may be the blocked one. In that case, the peer's
        // report on third nodes decides.
        let receives_from_others = self
            .reported_links(node)
            .any(|(reported, mask)| *reported != self.local && mask_includes_link(mask, links));
        !receives_from_others || peers.any(has_exchange)
    }

    /// Returns true if a heartbeat of a peer has just arrived over one of `links`, and the peer also receives this
    /// node's heartbeats there.
    fn exchanges_heartbeats(&self, node: &NodeName, interface: &str, links: &[usize]) -> bool {
        let Some(peer) = self.members.peer(node) else { return false };
        let limit = self.config.cluster.timing.keepalive * FRESH_KEEPALIVES;
        // Ignore heartbeats from before the last carrier change, because a cable may have been unplugged for less than
        // `limit`.
        let disturbed_at = self.connectivity.path_disturbed_at(node, interface);
        let is_fresh = |(link, state): (&LinkId, &PeerLink)| {
            links.contains(&usize::from(link.0))
                && state.last_received_at >= disturbed_at
                && self.last_wake_at().since(state.last_received_at) <= limit
        };

        // The peer may number its paths differently. If it reports as many working paths as this node sees, it receives
        // on all of them.
        let is_received = |mask: u64| {
            mask_includes_link(mask, links)
                || mask.count_ones() as usize >= peer.links.values().filter(|link| link.up).count()
        };
        peer.links.iter().any(is_fresh)
            && self
                .reported_links(node)
                .find(|(reported, _)| **reported == self.local)
                .is_none_or(|(_, mask)| is_received(mask))
    }

    /// Returns the nodes whose heartbeats a peer receives, each with a bit for every path on which they arrive.
    fn reported_links(&self, node: &NodeName) -> impl Iterator<Item = (&NodeName, u64)> + use<'_> {
        let heartbeat = self.members.peer(node).and_then(|peer| peer.last_heartbeat.as_ref());
        heartbeat.into_iter().flat_map(|heartbeat| &heartbeat.peers).map(|report| (&report.node, report.live_link_mask))
    }
}

/// Returns true if a mask has the bit of one of `links`. A link without a bit counts as included.
fn mask_includes_link(mask: u64, links: &[usize]) -> bool {
    links.iter().any(|link| *link >= u64::BITS as usize || mask & (1 << link) != 0)
}
