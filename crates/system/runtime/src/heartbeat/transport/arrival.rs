//! A received packet, and the link to which it is attributed.

use super::PathEntry;
use hearth_config::HeartbeatPath;
use hearth_types::{LinkId, Timestamp};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// A set of links of one port, with one bit for each link number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkSet(pub(super) u64);

impl LinkSet {
    /// Returns the links that carry packets addressed to `destination`. Returns all links of the port if the
    /// destination is unknown or matches none.
    pub(super) fn for_destination(lines: &[PathEntry], destination: Option<IpAddr>) -> LinkSet {
        let all = LinkSet(lines.iter().fold(0, |bits, line| bits | 1 << line.link.0));
        let Some(destination) = destination else { return all };

        let carries = |line: &&PathEntry| match (&line.config, destination) {
            (HeartbeatPath::Mcast { group, .. }, IpAddr::V4(destination)) => destination == *group,
            (HeartbeatPath::Mcast6 { group, .. }, IpAddr::V6(destination)) => destination == *group,
            (HeartbeatPath::Bcast { .. }, IpAddr::V4(destination)) => destination.is_broadcast(),
            (HeartbeatPath::Ucast { .. }, IpAddr::V4(destination)) => {
                !destination.is_broadcast() && !destination.is_multicast()
            }
            (HeartbeatPath::Ucast { .. }, IpAddr::V6(destination)) => !destination.is_multicast(),
            _ => false,
        };
        match lines.iter().filter(carries).fold(0, |bits, line| bits | 1 << line.link.0) {
            0 => all,
            bits => LinkSet(bits),
        }
    }

    /// Returns the lowest link, under which an undecodable packet is counted.
    pub(crate) fn first(self) -> LinkId {
        LinkId(self.0.trailing_zeros() as u8)
    }

    /// Returns the local link for a packet whose header names the link `claimed`: that link if it is in this set, and
    /// otherwise the first.
    pub(crate) fn resolve(self, claimed: LinkId) -> LinkId {
        let is_member = self.0.checked_shr(u32::from(claimed.0)).is_some_and(|bits| bits & 1 == 1);
        if is_member { claimed } else { self.first() }
    }
}

/// A received packet that has not been authenticated yet.
pub(crate) struct ReceivedPacket<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) links: LinkSet,
    pub(crate) source: PacketSource,
    pub(crate) received_at: Timestamp,
}

/// The origin of a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PacketSource {
    Address(SocketAddr),
    Device(Arc<str>),
    Unknown,
}
