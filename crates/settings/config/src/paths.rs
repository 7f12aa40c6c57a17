//! Determines which lines of ha.cf form one heartbeat path, and which paths survive a change to those lines.

use crate::HeartbeatPath;
use alloc::collections::BTreeMap;
use core::fmt;
use core::net::IpAddr;

impl HeartbeatPath {
    /// Returns true if both ha.cf lines belong to the same heartbeat path.
    ///
    /// Several `ucast` lines with the same interface and port form one path to different peers. The hop limit and the
    /// speed may differ.
    pub fn is_same_path(&self, other: &HeartbeatPath) -> bool {
        use HeartbeatPath::{Bcast, Disk, Mcast, Mcast6, Serial, Ucast};
        match (self, other) {
            (Ucast { interface: a, port: p, .. }, Ucast { interface: b, port: q, .. })
            | (Bcast { interface: a, port: p }, Bcast { interface: b, port: q }) => (a, p) == (b, q),
            (Mcast { interface: a, group: g, port: p, .. }, Mcast { interface: b, group: h, port: q, .. }) => {
                (a, g, p) == (b, h, q)
            }
            (Mcast6 { interface: a, group: g, port: p, .. }, Mcast6 { interface: b, group: h, port: q, .. }) => {
                (a, g, p) == (b, h, q)
            }
            (Serial { device: a, .. }, Serial { device: b, .. }) | (Disk { device: a }, Disk { device: b }) => a == b,
            _ => false,
        }
    }
}

/// Formats the path in the style of ha.cf.
impl fmt::Display for HeartbeatPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HeartbeatPath::Ucast { interface, peer, port } => write!(f, "ucast {interface} {peer} (port {port})"),
            HeartbeatPath::Bcast { interface, port } => write!(f, "bcast {interface} (port {port})"),
            HeartbeatPath::Mcast { interface, group, port, ttl, loopback } => {
                write!(f, "mcast {interface} {group} {port} {ttl} {}", u8::from(*loopback))
            }
            HeartbeatPath::Mcast6 { interface, group, port, hops, loopback } => {
                write!(f, "mcast6 {interface} {group} {port} {hops} {}", u8::from(*loopback))
            }
            HeartbeatPath::Serial { device, baud } => write!(f, "serial {device} (baud {baud})"),
            HeartbeatPath::Disk { device } => write!(f, "disk {device}"),
        }
    }
}

/// Returns the index of the first ha.cf line that belongs to the same heartbeat path as the line at `position`. Returns
/// `None` if `position` is out of range.
pub fn first_line_of_path(lines: &[HeartbeatPath], position: usize) -> Option<usize> {
    let line = lines.get(position)?;
    lines.iter().position(|other| line.is_same_path(other))
}

/// Maps each path that keeps working to its new position. A path is identified by the index of its first line.
///
/// A path keeps working if all its lines are still present, with the same settings where both ends must agree (speed,
/// group, port). A `ucast` line to one of `removed_peers`, which are leaving the cluster, may be dropped.
pub fn kept_paths(old: &[HeartbeatPath], new: &[HeartbeatPath], removed_peers: &[IpAddr]) -> BTreeMap<usize, usize> {
    let kept = |first: usize| {
        let survives = |line: &HeartbeatPath| {
            let targets_removed_peer =
                matches!(line, HeartbeatPath::Ucast { peer, .. } if removed_peers.contains(peer));
            targets_removed_peer
                || new.iter().any(|other| match (line, other) {
                    // With a hop limit of 0, no packet would leave the node.
                    (
                        HeartbeatPath::Mcast { .. } | HeartbeatPath::Mcast6 { .. },
                        HeartbeatPath::Mcast { ttl: 0, .. } | HeartbeatPath::Mcast6 { hops: 0, .. },
                    ) => false,
                    (HeartbeatPath::Mcast { .. } | HeartbeatPath::Mcast6 { .. }, _) => line.is_same_path(other),
                    _ => line == other,
                })
        };

        let mut lines = old.iter().filter(|line| line.is_same_path(&old[first]));
        let new_index = new.iter().position(|line| line.is_same_path(&old[first]))?;
        lines.all(survives).then_some((first, new_index))
    };
    (0..old.len()).filter(|position| first_line_of_path(old, *position) == Some(*position)).filter_map(kept).collect()
}
