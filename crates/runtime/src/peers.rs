//! From which addresses the packets of peers come: each is told to the controller once a run, so that it can ask there
//! whether a silent peer is still up. And whose packets are refused, as they say: that one may live, with another key.

use crate::media::Source;
use hearth_controller::Input;
use hearth_types::{Incarnation, NodeName, Timestamp};
use hearth_wire::{Heartbeat, Refusal, said_sender};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Sources remembered. An authentic packet that is sent again from forged addresses must not fill the memory.
const KNOWN: usize = 64;
/// A refused packet of one source is looked into once in so long: to read it costs some microseconds, and a flood costs none.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What was told.
pub(crate) struct PeerAddresses {
    local: NodeName,
    /// All nodes of ha.cf.
    nodes: Vec<NodeName>,
    /// With the sender's run, and the run of ours that it has heard: a packet that names none may be an old one.
    told: BTreeMap<(NodeName, IpAddr), (Incarnation, Option<Incarnation>)>,
    /// Sources of refused packets, and when one was looked into; none: a serial line.
    refused: BTreeMap<Option<IpAddr>, Timestamp>,
}

impl PeerAddresses {
    /// None told yet; packets of `local` itself are no news.
    pub(crate) fn new(local: NodeName, nodes: Vec<NodeName>) -> PeerAddresses {
        PeerAddresses { local, nodes, told: BTreeMap::new(), refused: BTreeMap::new() }
    }

    /// New files name these.
    pub(crate) fn change(&mut self, nodes: &[NodeName]) {
        self.nodes = nodes.to_vec();
    }

    /// This node.
    pub(crate) fn local(&self) -> &NodeName {
        &self.local
    }

    /// How many nodes ha.cf names.
    pub(crate) fn count(&self) -> usize {
        self.nodes.len()
    }

    /// The news in an authenticated packet.
    pub(crate) fn of(&mut self, heartbeat: &Heartbeat, source: &Source) -> Option<Input> {
        let Source::Address(source) = source else { return None };
        let address = source.ip();
        // A link-local address says nothing without its interface, which a question would need.
        let local = matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
        if local || heartbeat.from == self.local {
            return None;
        }
        let key = (heartbeat.from.clone(), address);
        let ours = heartbeat.peers.iter().find(|report| report.node == self.local).map(|report| report.incarnation);
        let runs = (heartbeat.incarnation, ours);
        let known = self.told.get(&key);
        if known == Some(&runs) || (known.is_none() && self.told.len() >= KNOWN) {
            return None;
        }
        self.told.insert(key, runs);
        Some(Input::PeerAddress { node: heartbeat.from.clone(), address })
    }

    /// What a refused packet says of its sender, if it is time to look.
    pub(crate) fn refused(&mut self, now: Timestamp, why: Refusal, bytes: &[u8], source: &Source) -> Option<Input> {
        let address = match source {
            Source::Address(source) => Some(source.ip()),
            Source::Device(_) => None,
            Source::Unknown => return None,
        };
        if self.refused.get(&address).is_some_and(|at| now.since(*at) < LOOK_EVERY) {
            return None;
        }
        if self.refused.len() >= KNOWN {
            self.refused.retain(|_, at| now.since(*at) < LOOK_EVERY);
        }
        if self.refused.len() >= KNOWN && !self.refused.contains_key(&address) {
            return None;
        }
        self.refused.insert(address, now);
        let node = said_sender(bytes, &self.nodes).filter(|name| *name != self.local)?;
        Some(Input::PeerRefused { node, address, reason: why.kind() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;
    use hearth_wire::{Message, RefusalKind};
    use std::net::SocketAddr;

    fn from(name: &str) -> Heartbeat {
        Heartbeat { from: name.into(), ..samples::heartbeat() }
    }

    fn told(addresses: &mut PeerAddresses, name: &str, source: &str) -> Option<(String, IpAddr)> {
        let source: SocketAddr = source.parse().unwrap();
        addresses.of(&from(name), &Source::Address(source)).map(|input| match input {
            Input::PeerAddress { node, address } => (node.to_string(), address),
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn each_address_of_a_peer_is_told_once() {
        let mut addresses = PeerAddresses::new("a".into(), vec!["a".into(), "b".into()]);
        let first: IpAddr = [10, 0, 0, 2].into();
        assert_eq!(told(&mut addresses, "b", "10.0.0.2:694"), Some(("b".into(), first)));
        assert_eq!(told(&mut addresses, "b", "10.0.0.2:1024"), None, "another port is no other machine");
        assert!(told(&mut addresses, "b", "10.0.1.2:694").is_some());
        assert!(told(&mut addresses, "b", "[fd77::2]:694").is_some());
        assert_eq!(told(&mut addresses, "b", "[fe80::2%3]:694"), None);
        assert_eq!(told(&mut addresses, "a", "10.0.0.1:694"), None, "our own packet came back");
        assert!(told(&mut addresses, "c", "10.0.0.2:694").is_some());
        assert!(addresses.of(&from("b"), &Source::Device("/dev/ttyS0".into())).is_none());
    }

    /// Harm: two machines with two keys take each other for dead.
    #[test]
    fn whose_packets_are_refused_is_told_and_a_flood_is_not_read() {
        let mut addresses = PeerAddresses::new("a".into(), vec!["a".into(), "b".into()]);
        let ours = samples::ring("home", 1);
        let sealed = |key: u8| {
            let mut packet = Vec::new();
            let message = Message::Heartbeat(from("b").into());
            samples::ring("away", key).seal(2, hearth_types::LinkId(0), &message, &mut packet).unwrap();
            packet
        };
        let (packet, encrypted) = (sealed(1), sealed(5));
        let why = ours.open(&packet).unwrap_err();
        let mut refused = |ms: u64, source: &str, bytes: &[u8]| {
            let source: SocketAddr = source.parse().unwrap();
            let input = addresses.refused(Timestamp(ms * 1_000_000), why, bytes, &Source::Address(source))?;
            let Input::PeerRefused { node, address, reason } = input else { panic!("{input:?}") };
            Some((node.to_string(), address, reason))
        };
        let told = Some(("b".to_owned(), Some(IpAddr::from([10, 0, 0, 2])), RefusalKind::OtherCluster));
        assert_eq!(refused(1000, "10.0.0.2:694", &packet), told);
        assert_eq!(refused(1050, "10.0.0.2:694", &packet), None, "so soon it is not read");
        assert_eq!(refused(1100, "10.0.0.2:694", &packet), told);
        assert_eq!(refused(1200, "10.0.0.2:694", &encrypted), told, "nobody can read it, and its sender lives");
        assert_eq!(refused(1300, "10.0.0.2:694", b"rubbish"), None);
        for number in 0..10_000_u32 {
            refused(1400, &format!("{}:694", std::net::Ipv4Addr::from(number)), b"rubbish");
        }
        assert!(addresses.refused.len() <= KNOWN);
    }

    #[test]
    fn r_wire_1_a_packet_that_is_sent_again_from_everywhere_takes_bounded_memory() {
        let mut addresses = PeerAddresses::new("a".into(), vec!["a".into(), "b".into()]);
        let news = (0..10_000_u32).filter(|number| {
            told(&mut addresses, "b", &format!("{}:694", std::net::Ipv4Addr::from(*number))).is_some()
        });
        assert_eq!(news.count(), KNOWN);
    }
}
