//! Selects the heartbeat paths that lead to a peer, and estimates their speed.
//!
//! Rule R-WIRE-8: Heartbeats have priority on a serial line, and all other traffic is paced to its speed. While a
//! network path works, the line carries only heartbeats and retransmissions. A shared disk is treated like a serial
//! line.

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::effects::event::Severity;
use hearth_config::{HeartbeatPath, kept_paths};
use hearth_types::{LinkId, NodeName, Timestamp};
use hearth_wire::{Channel, Segment};
use std::net::IpAddr;
use std::time::Duration;

/// The number of bytes whose transmission time on a serial line is called its pace.
const PACE_UNIT_BYTES: u128 = 1000;
/// The bits on a serial line for 1000 bytes of packets: 1100 bytes with framing, at ten bits each.
const BITS_PER_KILOBYTE: u128 = 1100 * 10;

/// The relation of a segment to the data that was sent before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentKind {
    /// The first transmission of new bytes.
    First,
    /// An acknowledgement without data. Its loss is harmless, because every retransmission is acknowledged again.
    Acknowledgement,
    /// A segment whose earlier transmission may have been lost.
    Retransmission,
}

impl SegmentKind {
    /// Classifies a segment that the last poll of `channel` returned.
    pub(crate) fn of(channel: &Channel, segment: &Segment) -> SegmentKind {
        if channel.is_first_transmission(segment) {
            SegmentKind::First
        } else if segment.bytes.is_empty() && !segment.wants_response {
            SegmentKind::Acknowledgement
        } else {
            SegmentKind::Retransmission
        }
    }
}

/// Returns the indices of the paths that may lead to a peer. A `ucast` line is omitted if another line of the same path
/// leads to a known address of the peer.
pub(super) fn paths_to(paths: &[HeartbeatPath], is_peer_address: impl Fn(IpAddr) -> bool) -> Vec<usize> {
    let peer_paths: Vec<&HeartbeatPath> = paths
        .iter()
        .filter(|path| matches!(path, HeartbeatPath::Ucast { peer, .. } if is_peer_address(*peer)))
        .collect();
    let leads_elsewhere = |path: &HeartbeatPath| {
        peer_paths.iter().any(|peer_path| path.is_same_path(peer_path)) && !peer_paths.contains(&path)
    };
    (0..paths.len()).filter(|index| !leads_elsewhere(&paths[*index])).collect()
}

/// Returns true if the peer's packets arrive on one of the `networks`, and its mask of `received_links` shows that this
/// node's packets arrive on a network too.
///
/// The peer may number its paths differently. If it receives on more paths than there are serial lines, one of them is a
/// network under any numbering.
fn has_two_way_network(mut networks: impl Iterator<Item = LinkId>, received_links: u64, serial_lines: usize) -> bool {
    let exceeds_serial_lines = received_links.count_ones() as usize > serial_lines;
    networks.any(|link| exceeds_serial_lines || (link.0 < 64 && received_links & (1 << link.0) != 0))
}

impl Cluster {
    /// Returns true if a network path to the peer works in both directions: its packets arrive there, and it reports
    /// that this node's do too.
    fn has_network_to(&self, node: &NodeName) -> bool {
        let Some(peer) = self.members.peer(node) else { return false };
        let report = peer
            .last_heartbeat
            .as_ref()
            .and_then(|heartbeat| heartbeat.peers.iter().find(|report| report.node == self.local));
        let received_links = report.map_or(0, |report| report.live_link_mask);
        let up_links = peer.links.iter().filter(|(_, status)| status.up).map(|(link, _)| *link);
        let networks = up_links.filter(|link| !self.is_serial(usize::from(link.0)));
        let serial_lines = self.config.cluster.heartbeat_paths.iter().filter_map(HeartbeatPath::baud).count();
        has_two_way_network(networks, received_links, serial_lines)
    }

    fn is_serial(&self, index: usize) -> bool {
        self.config.cluster.heartbeat_paths.get(index).is_some_and(|path| path.baud().is_some())
    }

    /// Returns how long 1000 bytes take to reach the peer if only a serial line is left, allowing for the heartbeats in
    /// between. Returns `None` while a network path works, or if no serial line is up.
    pub(crate) fn serial_pace(&self, node: &NodeName) -> Option<Duration> {
        let settings = &self.config.cluster;
        let is_serial = |path: &HeartbeatPath| path.baud().is_some();
        // Return early, because this function is called for each peer on every input.
        if !settings.heartbeat_paths.iter().any(is_serial) {
            return None;
        }

        let is_up = |index: usize| {
            let links = self.members.peer(node).map(|peer| &peer.links);
            links.and_then(|links| links.get(&LinkId(index as u8))).is_some_and(|link| link.up)
        };
        let is_serial_only = settings.heartbeat_paths.iter().all(is_serial);
        if !is_serial_only && self.has_network_to(node) {
            return None;
        }

        let usable = settings.heartbeat_paths.iter().enumerate().filter(|(index, _)| is_serial_only || is_up(*index));
        let speeds = usable.filter_map(|(_, path)| path.baud());
        let baud = speeds.max()?;

        let keepalive = settings.timing.keepalive.as_micros();
        // Heartbeats alternate with other frames on a serial line, so they use at most half of its time.
        let heartbeat = hearth_config::serial_heartbeat_time(baud).as_micros().min(keepalive / 2);
        let micros =
            BITS_PER_KILOBYTE * 1_000_000 / u128::from(baud.max(1)) * keepalive / (keepalive - heartbeat).max(1);
        Some(Duration::from_micros(micros.min(10_000 * PACE_UNIT_BYTES) as u64))
    }

    /// Returns how long to wait before a message to the peer is sent again. The interval is longer than `default` on a
    /// serial line, where a retransmission would delay the response.
    pub(crate) fn retry_interval(&self, node: &NodeName, default: Duration) -> Duration {
        self.serial_pace(node).map_or(default, |pace| default.max(pace * 3))
    }

    /// Returns the links on which to send a segment to the peer.
    ///
    /// New data skips the serial lines while a network path works. A serial line that carried all traffic would have a
    /// backlog of several seconds by the time the network fails.
    pub(crate) fn links_for_segment(&self, node: &NodeName, kind: SegmentKind) -> Vec<LinkId> {
        let skips_serial = kind == SegmentKind::First && self.has_network_to(node);
        // A retransmission uses every path, in case the known addresses of the peer are wrong.
        let is_peer_address = |address| kind != SegmentKind::Retransmission && self.is_address_of(node, address);
        let paths = paths_to(&self.config.cluster.heartbeat_paths, is_peer_address).into_iter();
        paths.filter(|index| !(skips_serial && self.is_serial(*index))).map(|index| LinkId(index as u8)).collect()
    }

    /// Renumbers the links after a reload has changed the heartbeat paths. Each link keeps its state, so that no peer
    /// counts as late or dead because a line moved in ha.cf.
    pub(crate) fn on_paths_changed(
        &mut self,
        fx: &mut Effects,
        now: Timestamp,
        before: &[HeartbeatPath],
        removed_addresses: &[IpAddr],
    ) {
        let after = &self.config.cluster.heartbeat_paths;
        let link = |index: usize| LinkId(index as u8);
        let moved =
            kept_paths(before, after, removed_addresses).into_iter().map(|(from, to)| (link(from), link(to))).collect();
        self.members.renumber_links(&moved);

        let errors = std::mem::take(&mut self.path_errors);
        for (index, path) in after.iter().enumerate() {
            let old_index = before.iter().position(|other| other == path);
            let error = old_index.and_then(|old_index| errors.get(&(old_index as u8)));
            self.path_errors.extend(error.map(|error| (index as u8, error.clone())));
        }

        let added = after.iter().filter(|path| !before.contains(path)).map(|path| format!("{path} was added"));
        let removed = before.iter().filter(|path| !after.contains(path)).map(|path| format!("{path} was removed"));
        let changed: Vec<String> = added.chain(removed).collect();
        if !changed.is_empty() {
            let text = format!("Heartbeat paths changed: {}.", changed.join(", "));
            fx.events.note(now, Severity::Info, "media-changed", self.local.clone(), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: the log is replicated at the speed of the serial line although the network works (R-WIRE-8).
    #[test]
    fn a_network_is_found_if_the_peer_numbers_its_paths_differently() {
        // This node lists the serial line and then the network. The peer lists two `ucast` lines before the serial line.
        assert!(has_two_way_network([LinkId(1)].into_iter(), 0b101, 1));

        assert!(has_two_way_network([LinkId(1)].into_iter(), 0b10, 1), "the serial line is down");
        assert!(!has_two_way_network([LinkId(1)].into_iter(), 0b01, 1), "the peer receives only on the serial line");
        assert!(!has_two_way_network([].into_iter(), 0b11, 1), "this node receives only on the serial line");
    }

    /// Harm: a segment for one node is sent to 31 nodes, or to none.
    #[test]
    fn segment_uses_only_the_paths_that_may_reach_the_peer() {
        let ucast = |network: u8, host: u8| {
            let (interface, peer) = (format!("eth{network}"), IpAddr::from([10, 0, network, host]));
            HeartbeatPath::Ucast { interface, peer, port: 694 }
        };
        let bcast = HeartbeatPath::Bcast { interface: "eth2".into(), port: 694 };
        let serial = HeartbeatPath::Serial { device: "/dev/ttyS0".into(), baud: 115_200 };
        let paths = [ucast(0, 1), ucast(1, 1), ucast(0, 2), ucast(1, 2), ucast(0, 3), ucast(1, 3), bcast, serial];
        let paths_for = |addresses: &[[u8; 4]]| {
            paths_to(&paths, |address| addresses.iter().any(|octets| IpAddr::from(*octets) == address))
        };

        assert_eq!(paths_for(&[]), [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(paths_for(&[[10, 0, 0, 2], [10, 0, 1, 2]]), [2, 3, 6, 7]);
        // An address on one network rules out no path on the other network, and an address outside ha.cf rules out none
        // at all.
        assert_eq!(paths_for(&[[10, 0, 0, 2]]), [1, 2, 3, 5, 6, 7]);
        assert_eq!(paths_for(&[[10, 9, 9, 9]]), [0, 1, 2, 3, 4, 5, 6, 7]);
    }
}
