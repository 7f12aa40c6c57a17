//! Tracks the source addresses of the peers' packets.
//!
//! Each address is reported to the controller once per incarnation, so that the controller can probe it when the peer
//! falls silent. The claimed sender of a refused packet is reported too, because that node may be alive and only have a
//! different key.

use crate::heartbeat::transport::PacketSource;
use hearth_controller::Input;
use hearth_types::{Incarnation, NodeName, Timestamp};
use hearth_wire::{Heartbeat, PacketError, claimed_sender};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The maximum number of remembered sources. An authentic packet that is replayed from forged addresses must not fill
/// the memory.
const MAX_SOURCES: usize = 64;
/// The minimum time between two inspections of refused packets from one source. An inspection takes a few microseconds,
/// which a flood must not multiply.
const INSPECT_INTERVAL: Duration = Duration::from_millis(100);

/// The source addresses of peers that have been reported to the controller.
pub(crate) struct PeerAddresses {
    local: NodeName,
    /// All nodes in ha.cf.
    nodes: Vec<NodeName>,
    /// The incarnations last reported for each peer and address: the peer's own, and this node's as named in the peer's
    /// heartbeat. A heartbeat that names no incarnation of this node may be an old one.
    reported_incarnations: BTreeMap<(NodeName, IpAddr), (Incarnation, Option<Incarnation>)>,
    /// The time of the last inspection for each source of refused packets. The key `None` represents a serial line.
    inspected_at: BTreeMap<Option<IpAddr>, Timestamp>,
}

impl PeerAddresses {
    /// Creates an empty tracker. Packets from `local` itself are ignored.
    pub(crate) fn new(local: NodeName, nodes: Vec<NodeName>) -> PeerAddresses {
        PeerAddresses { local, nodes, reported_incarnations: BTreeMap::new(), inspected_at: BTreeMap::new() }
    }

    /// Replaces the node list after a reload.
    pub(crate) fn set_nodes(&mut self, nodes: &[NodeName]) {
        self.nodes = nodes.to_vec();
    }

    /// Returns the name of this node.
    pub(crate) fn local(&self) -> &NodeName {
        &self.local
    }

    /// Returns the number of nodes in ha.cf.
    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns `Input::PeerAddress` if the source of an authenticated heartbeat has not been reported for these
    /// incarnations yet.
    pub(crate) fn on_heartbeat(&mut self, heartbeat: &Heartbeat, source: &PacketSource) -> Option<Input> {
        let PacketSource::Address(source) = source else { return None };
        let address = source.ip();
        // A probe of a link-local address would need its interface, which is not reported.
        let is_link_local = matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
        if is_link_local || heartbeat.from == self.local {
            return None;
        }

        let key = (heartbeat.from.clone(), address);
        let local_incarnation =
            heartbeat.peers.iter().find(|report| report.node == self.local).map(|report| report.incarnation);
        let incarnations = (heartbeat.incarnation, local_incarnation);
        let previous = self.reported_incarnations.get(&key);
        if previous == Some(&incarnations) || (previous.is_none() && self.reported_incarnations.len() >= MAX_SOURCES) {
            return None;
        }

        self.reported_incarnations.insert(key, incarnations);
        Some(Input::PeerAddress { node: heartbeat.from.clone(), address })
    }

    /// Returns `Input::PeerRefused` with the claimed sender of a refused packet, unless its source was inspected too
    /// recently.
    pub(crate) fn on_refused(
        &mut self,
        now: Timestamp,
        error: PacketError,
        bytes: &[u8],
        source: &PacketSource,
    ) -> Option<Input> {
        let address = match source {
            PacketSource::Address(source) => Some(source.ip()),
            PacketSource::Device(_) => None,
            PacketSource::Unknown => return None,
        };

        if self.inspected_at.get(&address).is_some_and(|at| now.since(*at) < INSPECT_INTERVAL) {
            return None;
        }
        if self.inspected_at.len() >= MAX_SOURCES {
            self.inspected_at.retain(|_, at| now.since(*at) < INSPECT_INTERVAL);
        }
        if self.inspected_at.len() >= MAX_SOURCES && !self.inspected_at.contains_key(&address) {
            return None;
        }

        self.inspected_at.insert(address, now);
        let node = claimed_sender(bytes, &self.nodes).filter(|name| *name != self.local)?;
        Some(Input::PeerRefused { node, address, reason: error.kind() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;
    use hearth_wire::{Message, PacketErrorKind};
    use std::net::SocketAddr;

    fn heartbeat_from(name: &str) -> Heartbeat {
        Heartbeat { from: name.into(), ..samples::sample_heartbeat() }
    }

    fn reported_address(addresses: &mut PeerAddresses, name: &str, source: &str) -> Option<(String, IpAddr)> {
        let source: SocketAddr = source.parse().unwrap();
        addresses.on_heartbeat(&heartbeat_from(name), &PacketSource::Address(source)).map(|input| match input {
            Input::PeerAddress { node, address } => (node.to_string(), address),
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn each_address_of_a_peer_is_reported_once() {
        let mut addresses = PeerAddresses::new("a".into(), vec!["a".into(), "b".into()]);
        let first: IpAddr = [10, 0, 0, 2].into();
        assert_eq!(reported_address(&mut addresses, "b", "10.0.0.2:694"), Some(("b".into(), first)));
        assert_eq!(reported_address(&mut addresses, "b", "10.0.0.2:1024"), None, "a different port is the same node");
        assert!(reported_address(&mut addresses, "b", "10.0.1.2:694").is_some());
        assert!(reported_address(&mut addresses, "b", "[fd77::2]:694").is_some());
        assert_eq!(reported_address(&mut addresses, "b", "[fe80::2%3]:694"), None);
        assert_eq!(reported_address(&mut addresses, "a", "10.0.0.1:694"), None, "this node's packet was looped back");
        assert!(reported_address(&mut addresses, "c", "10.0.0.2:694").is_some());
        assert!(addresses.on_heartbeat(&heartbeat_from("b"), &PacketSource::Device("/dev/ttyS0".into())).is_none());
    }

    /// Harm: two nodes with different keys each consider the other dead.
    #[test]
    fn sender_of_refused_packets_is_reported_and_a_flood_is_not_inspected() {
        let mut addresses = PeerAddresses::new("a".into(), vec!["a".into(), "b".into()]);
        let local_ring = samples::test_key_ring("home", 1);
        let sealed = |key: u8| {
            let mut packet = Vec::new();
            let message = Message::Heartbeat(heartbeat_from("b").into());
            samples::test_key_ring("away", key).seal(2, hearth_types::LinkId(0), &message, &mut packet).unwrap();
            packet
        };
        let (packet, encrypted) = (sealed(1), sealed(5));
        let error = local_ring.open(&packet).unwrap_err();
        let mut refused = |ms: u64, source: &str, bytes: &[u8]| {
            let source: SocketAddr = source.parse().unwrap();
            let input =
                addresses.on_refused(Timestamp(ms * 1_000_000), error, bytes, &PacketSource::Address(source))?;
            let Input::PeerRefused { node, address, reason } = input else { panic!("{input:?}") };
            Some((node.to_string(), address, reason))
        };
        let expected = Some(("b".to_owned(), Some(IpAddr::from([10, 0, 0, 2])), PacketErrorKind::OtherCluster));
        assert_eq!(refused(1000, "10.0.0.2:694", &packet), expected);
        assert_eq!(refused(1050, "10.0.0.2:694", &packet), None, "too soon for another inspection");
        assert_eq!(refused(1100, "10.0.0.2:694", &packet), expected);
        assert_eq!(
            refused(1200, "10.0.0.2:694", &encrypted),
            expected,
            "an encrypted packet still identifies its sender"
        );
        assert_eq!(refused(1300, "10.0.0.2:694", b"rubbish"), None);
        for number in 0..10_000_u32 {
            refused(1400, &format!("{}:694", std::net::Ipv4Addr::from(number)), b"rubbish");
        }
        assert!(addresses.inspected_at.len() <= MAX_SOURCES);
    }

    #[test]
    fn r_wire_1_packet_replayed_from_many_addresses_uses_bounded_memory() {
        let mut addresses = PeerAddresses::new("a".into(), vec!["a".into(), "b".into()]);
        let reported = (0..10_000_u32).filter(|number| {
            reported_address(&mut addresses, "b", &format!("{}:694", std::net::Ipv4Addr::from(*number))).is_some()
        });
        assert_eq!(reported.count(), MAX_SOURCES);
    }
}
