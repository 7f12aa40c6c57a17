//! Which media lead to a peer, and how slow they are: a serial line and a shared disk are spared while a network does its
//! work (R-WIRE-8).

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::effects::event::Severity;
use hearth_config::{Medium, kept_paths};
use hearth_types::{LinkId, NodeName, Timestamp};
use hearth_wire::{Channel, Segment};
use std::net::IpAddr;
use std::time::Duration;

/// What a pace is counted for.
const KILOBYTE: u128 = 1000;
/// A thousand bytes of packets in their frames on a line, ten bits each.
const BITS_PER_KILOBYTE: u128 = 1100 * 10;

/// What a segment is of what was said before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentKind {
    /// New bytes.
    First,
    /// It acknowledges and carries nothing; whatever is repeated is acknowledged again.
    Acknowledgement,
    /// A copy of it may have been lost.
    Again,
}

impl SegmentKind {
    /// Of a segment that the last poll of that channel gave out.
    pub(crate) fn of(channel: &Channel, segment: &Segment) -> SegmentKind {
        if channel.is_first_copy(segment) {
            SegmentKind::First
        } else if segment.bytes.is_empty() && !segment.ask {
            SegmentKind::Acknowledgement
        } else {
            SegmentKind::Again
        }
    }
}

/// The lines that lead to a peer, or may: of the `ucast` lines of one path those to its addresses, where one
/// of them is known; all others.
pub(super) fn lines_to(media: &[Medium], is_theirs: impl Fn(IpAddr) -> bool) -> Vec<usize> {
    let theirs: Vec<&Medium> =
        media.iter().filter(|medium| matches!(medium, Medium::Ucast { peer, .. } if is_theirs(*peer))).collect();
    let leads_elsewhere =
        |medium: &Medium| theirs.iter().any(|line| medium.is_path_of(line)) && !theirs.contains(&medium);
    (0..media.len()).filter(|position| !leads_elsewhere(&media[*position])).collect()
}

impl Cluster {
    /// Whether a network carries what we say to that peer: packets of it come, and it says that ours do.
    fn has_network_to(&self, node: &NodeName) -> bool {
        let Some(peer) = self.members.peer(node) else { return false };
        let report =
            peer.last_heartbeat.as_ref().and_then(|claimed| claimed.peers.iter().find(|it| it.node == self.local));
        let hears = report.map_or(0, |report| report.links);
        peer.links.iter().any(|(link, known)| {
            known.up && link.0 < 64 && hears & (1 << link.0) != 0 && !self.is_line(usize::from(link.0))
        })
    }

    fn is_line(&self, position: usize) -> bool {
        self.config.cluster.media.get(position).is_some_and(|medium| medium.baud().is_some())
    }

    /// The time that a thousand bytes to that peer take where a serial line alone is left, with its heartbeats between
    /// them; none: a network is there, or was until now.
    pub(crate) fn pace_to(&self, node: &NodeName) -> Option<Duration> {
        let settings = &self.config.cluster;
        let is_line = |medium: &Medium| medium.baud().is_some();
        // Asked for each peer with everything that comes.
        if !settings.media.iter().any(is_line) {
            return None;
        }
        let up = |position: usize| {
            let links = self.members.peer(node).map(|peer| &peer.links);
            links.and_then(|links| links.get(&LinkId(position as u8))).is_some_and(|link| link.up)
        };
        let alone = settings.media.iter().all(is_line);
        if !alone && self.has_network_to(node) {
            return None;
        }
        let lines = settings.media.iter().enumerate().filter(|(position, _)| alone || up(*position));
        let speeds = lines.filter_map(|(_, medium)| medium.baud());
        let baud = speeds.max()?;
        let keepalive = settings.timing.keepalive.as_micros();
        // Heartbeats never take more than every other frame.
        let heartbeat = hearth_config::serial_heartbeat(baud).as_micros().min(keepalive / 2);
        let micros =
            BITS_PER_KILOBYTE * 1_000_000 / u128::from(baud.max(1)) * keepalive / (keepalive - heartbeat).max(1);
        Some(Duration::from_micros(micros.min(10_000 * KILOBYTE) as u64))
    }

    /// How long something is waited for before it is said to that peer again: over a line longer than elsewhere, where
    /// the repetition itself would hold up the answer.
    pub(crate) fn repeat_after(&self, node: &NodeName, usual: Duration) -> Duration {
        self.pace_to(node).map_or(usual, |pace| usual.max(pace * 3))
    }

    /// The media for a segment to that peer. [A line that is given everything that a network has carried long ago is
    /// seconds behind when it is needed.]
    pub(crate) fn media_to(&self, node: &NodeName, copy: SegmentKind) -> Vec<LinkId> {
        let spared = copy == SegmentKind::First && self.has_network_to(node);
        // What may have been lost goes everywhere, whatever we believe of where the peer is.
        let is_theirs = |address| copy != SegmentKind::Again && self.is_address_of(node, address);
        let lines = lines_to(&self.config.cluster.media, is_theirs).into_iter();
        lines.filter(|position| !(spared && self.is_line(*position))).map(|position| LinkId(position as u8)).collect()
    }

    /// Links keep what is known of them under their new numbers: nobody is late or lost because a line moved.
    pub(crate) fn change_media(&mut self, fx: &mut Effects, now: Timestamp, before: &[Medium], gone: &[IpAddr]) {
        let after = &self.config.cluster.media;
        let link = |position: usize| LinkId(position as u8);
        let moved = kept_paths(before, after, gone).into_iter().map(|(from, to)| (link(from), link(to))).collect();
        self.members.renumber(&moved);
        let troubles = std::mem::take(&mut self.media_trouble);
        for (position, medium) in after.iter().enumerate() {
            let known = before.iter().position(|other| other == medium);
            let trouble = known.and_then(|known| troubles.get(&(known as u8)));
            self.media_trouble.extend(trouble.map(|trouble| (position as u8, trouble.clone())));
        }
        let new = after.iter().filter(|medium| !before.contains(medium)).map(|medium| format!("{medium} was added"));
        let left = before.iter().filter(|medium| !after.contains(medium)).map(|medium| format!("{medium} was removed"));
        let changed: Vec<String> = new.chain(left).collect();
        if !changed.is_empty() {
            let text = format!("Heartbeat paths changed: {}.", changed.join(", "));
            fx.events.note(now, Severity::Info, "media-changed", self.local.clone(), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: what is for one machine goes to 31, or to none.
    #[test]
    fn what_is_for_one_peer_takes_its_lines_and_all_that_may_lead_to_it() {
        let ucast = |wire: u8, host: u8| {
            let (interface, peer) = (format!("eth{wire}"), IpAddr::from([10, 0, wire, host]));
            Medium::Ucast { interface, peer, port: 694 }
        };
        let bcast = Medium::Bcast { interface: "eth2".into(), port: 694 };
        let line = Medium::Serial { device: "/dev/ttyS0".into(), baud: 115_200 };
        let media = [ucast(0, 1), ucast(1, 1), ucast(0, 2), ucast(1, 2), ucast(0, 3), ucast(1, 3), bcast, line];
        let to = |known: &[[u8; 4]]| lines_to(&media, |address| known.iter().any(|it| IpAddr::from(*it) == address));
        assert_eq!(to(&[]), [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(to(&[[10, 0, 0, 2], [10, 0, 1, 2]]), [2, 3, 6, 7]);
        // Nothing is known of the other network, and nothing of where a stranger's packets come from.
        assert_eq!(to(&[[10, 0, 0, 2]]), [1, 2, 3, 5, 6, 7]);
        assert_eq!(to(&[[10, 9, 9, 9]]), [0, 1, 2, 3, 4, 5, 6, 7]);
    }
}
