//! Bounds the length of every node's lease when the nodes have different deadtimes (R-LEASE-14).
//!
//! The length of a lease follows from its holder's deadtime. A takeover that waited only for the local deadtime could
//! start a resource that its owner is still serving. Each node therefore stores the longest deadtime on which another
//! node's lease may be based, and waits for that long. In turn, a holder's lease never exceeds the length that its
//! voters have stored.

use crate::cluster::Cluster;
use crate::cluster::replica::Replica;
use crate::effects::Effects;
use hearth_config::{address_lifetime, lease_of};
use hearth_ledger::{Deadtimes, Note};
use hearth_types::{NodeName, Timestamp, with_clock_drift};
use hearth_wire::{Heartbeat, PeerReport};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The kernel removes an address at most this long after its lifetime (R-LEASE-11).
const ADDRESS_EXPIRY_DELAY: Duration = Duration::from_secs(1);

/// The longest deadtime of each node, including the local one, under which it may still hold a lease.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LeaseBounds {
    longest: Deadtimes,
    /// The deadtime bounds that are known to be on disk. This node grants a peer only a deadtime that is durable.
    durable: Deadtimes,
    /// The nodes that now report a shorter deadtime: that deadtime, and when it was first received.
    lowered: BTreeMap<NodeName, (Duration, Timestamp)>,
}

impl LeaseBounds {
    /// Reads the stored deadtime bounds. If none are stored, the state is assumed to have been written under the
    /// current deadtime.
    pub(super) fn restore(replica: &mut Replica, local: &NodeName, deadtime: Duration) -> LeaseBounds {
        let longest = replica.longest_deadtimes().unwrap_or_else(|| {
            let first = [(local.clone(), deadtime_millis(deadtime))].into();
            replica.defer_longest_deadtimes(&first);
            first
        });
        LeaseBounds { durable: longest.clone(), longest, lowered: BTreeMap::new() }
    }

    /// Records that all deadtime bounds are on disk. Returns true if this node can now grant some node a longer
    /// deadtime.
    fn mark_durable(&mut self, local: &NodeName) -> bool {
        if self.durable == self.longest {
            return false;
        }
        let is_raised =
            self.longest.iter().any(|(node, longest)| *longest > deadtime_bound(&self.durable, local, node));
        self.durable.clone_from(&self.longest);
        is_raised
    }
}

impl Cluster {
    /// Returns the deadtime for which this node must wait before it takes over from `node`. The result is never shorter
    /// than the local deadtime.
    pub(crate) fn longest_deadtime(&self, node: &NodeName) -> Duration {
        let stored = deadtime_bound(&self.lease_bounds.longest, &self.local, node);
        self.config.cluster.timing.deadtime.max(from_millis(stored))
    }

    /// Returns the longest lease that `node` may hold.
    pub(crate) fn longest_lease(&self, node: &NodeName) -> Duration {
        lease_of(self.longest_deadtime(node))
    }

    /// Returns how long an ungated virtual IP may outlast the lease of `node` (R-LEASE-11).
    pub(crate) fn ungated_address_overrun(&self, node: &NodeName) -> Duration {
        address_lifetime(self.longest_lease(node)) + ADDRESS_EXPIRY_DELAY
    }

    /// Returns the length of the local lease: 4/5 of the local deadtime, or less while no majority has granted that much.
    pub(crate) fn lease(&self) -> Duration {
        let local_lease = self.config.cluster.timing.lease();
        let voters = self.cluster_state().map_or(&[][..], |state| &state.voters);
        let granted = || voters.iter().map(|voter| self.lease_granted_by(&voter.name));
        if granted().all(|lease| lease == local_lease) {
            return local_lease;
        }

        let is_granted_by_majority =
            |lease: &Duration| granted().filter(|granted| granted >= lease).count() > voters.len() / 2;
        granted().filter(is_granted_by_majority).max().unwrap_or(local_lease)
    }

    /// Returns the length of the lease that the newest acknowledgement by `voter` supports.
    pub(super) fn lease_granted_by(&self, voter: &NodeName) -> Duration {
        let local_deadtime = self.config.cluster.timing.deadtime;
        let granted = self.members.peer(voter).and_then(|peer| peer.granted_deadtime_ms);
        // A deadtime is transmitted in whole milliseconds, and rounding must not count as a difference.
        lease_of(
            granted.filter(|granted| *granted < deadtime_millis(local_deadtime)).map_or(local_deadtime, from_millis),
        )
    }

    /// Adds the granted deadtime to each acknowledgement for which it differs from the local deadtime.
    pub(crate) fn add_granted_deadtimes(&self, reports: &mut [PeerReport]) {
        let local_ms = deadtime_millis(self.config.cluster.timing.deadtime);
        for report in reports.iter_mut().filter(|report| report.acknowledged.is_some()) {
            let durable = deadtime_bound(&self.lease_bounds.durable, &self.local, &report.node);
            // Granting more than the peer uses would let it lengthen its lease unnoticed.
            let granted = self.reported_deadtime_ms(&report.node).map(|reported| reported.min(durable));
            report.granted_deadtime_ms = granted.filter(|granted| *granted != local_ms);
        }
    }

    /// Returns the longest deadtime that this node may have granted `node`, unless it equals the local deadtime.
    pub(crate) fn longest_grant_ms(&self, node: &NodeName) -> Option<u32> {
        let longest = &self.lease_bounds.longest;
        let granted = longest.get(node).or(longest.get(&self.local)).copied();
        granted.filter(|granted| *granted != deadtime_millis(self.config.cluster.timing.deadtime))
    }

    /// Updates the deadtime bounds from a peer's newest heartbeat. The heartbeat reports the peer's own deadtime, and
    /// the deadtimes that the peer granted to nodes that it has since revoked. Returns true if a bound has risen.
    pub(crate) fn track_peer_deadtimes(&mut self, now: Timestamp, heartbeat: &Heartbeat) -> bool {
        let revoked = heartbeat.quorum_report.iter().flat_map(|statement| &statement.revoked);
        let grants = revoked
            .map(|revocation| {
                (revocation.node.clone(), revocation.granted_deadtime_ms.unwrap_or(heartbeat.deadtime_ms))
            })
            .collect();
        let has_new_grant = self.merge_lease_bounds(&grants);
        let alive_since = self.members.peer(&heartbeat.from).map_or(now, |peer| peer.alive_since);
        self.track_deadtime(now, &heartbeat.from, heartbeat.deadtime_ms, alive_since) || has_new_grant
    }

    /// Updates the bound for the local deadtime, which a reload or a restart may have changed. Returns true if the
    /// bound has risen.
    pub(crate) fn track_local_deadtime(&mut self, now: Timestamp) -> bool {
        let (local, deadtime) = (self.local.clone(), self.config.cluster.timing.deadtime);
        self.track_deadtime(now, &local, deadtime_millis(deadtime), Timestamp::ZERO)
    }

    /// Updates the deadtime bound of `node`, and returns true if it has risen.
    ///
    /// A longer deadtime raises the bound at once. A shorter one lowers it only after the node has reported that same
    /// value for so long that all its earlier leases and address lifetimes have ended.
    fn track_deadtime(&mut self, now: Timestamp, node: &NodeName, deadtime_ms: u32, alive_since: Timestamp) -> bool {
        let bounds = &mut self.lease_bounds;
        let Some(longest) = bounds.longest.get(node).copied().filter(|longest| *longest > deadtime_ms) else {
            return self.raise_deadtime_bound(node, deadtime_ms);
        };

        let deadtime = from_millis(deadtime_ms);
        let lowered = bounds.lowered.entry(node.clone()).or_insert((deadtime, now));
        if lowered.0 != deadtime || lowered.1 < alive_since {
            *lowered = (deadtime, now);
        }

        let lifetime = address_lifetime(lease_of(from_millis(longest)));
        if now.since(lowered.1) >= with_clock_drift(lifetime) + ADDRESS_EXPIRY_DELAY {
            bounds.lowered.remove(node);
            bounds.longest.insert(node.clone(), deadtime_ms);
            bounds.durable.insert(node.clone(), deadtime_ms);
            self.replica.store_note(Note::LongestDeadtimes(&bounds.longest));
        }
        false
    }

    /// Records that `node` may be using `deadtime_ms` now. Returns true if its bound has changed.
    fn raise_deadtime_bound(&mut self, node: &NodeName, deadtime_ms: u32) -> bool {
        let bounds = &mut self.lease_bounds;
        bounds.lowered.remove(node);
        if bounds.longest.get(node).is_some_and(|longest| *longest >= deadtime_ms) {
            return false;
        }

        let is_covered = deadtime_ms <= deadtime_bound(&bounds.longest, &self.local, node);
        bounds.longest.retain(|name, _| self.config.cluster.nodes.contains(name));
        bounds.longest.insert(node.clone(), deadtime_ms);
        if is_covered {
            self.replica.defer_longest_deadtimes(&bounds.longest);
        } else {
            self.replica.store_note(Note::LongestDeadtimes(&bounds.longest));
        }
        true
    }

    /// Merges the deadtime bounds that another node has stored into the local ones. Returns true if a local bound has
    /// changed.
    pub(crate) fn merge_lease_bounds(&mut self, reported: &Deadtimes) -> bool {
        let mut is_new = false;
        for (node, deadtime_ms) in reported {
            if self.config.cluster.nodes.contains(node) {
                is_new |= self.raise_deadtime_bound(node, *deadtime_ms);
            }
        }
        is_new
    }

    /// Returns the deadtime bounds that exceed the deadtime of `peer`. The peer does not need the others, because it
    /// always waits for at least its own deadtime.
    pub(crate) fn lease_bounds_for(&self, peer: &NodeName) -> Deadtimes {
        let peer_deadtime_ms = self.reported_deadtime_ms(peer).unwrap_or(0);
        let longer = self.lease_bounds.longest.iter().filter(|(_, longest)| **longest > peer_deadtime_ms);
        longer.map(|(node, longest)| (node.clone(), *longest)).collect()
    }

    /// Returns true if every known deadtime equals the local one, so that no peer needs any bounds.
    pub(crate) fn has_equal_deadtimes(&self) -> bool {
        let local_ms = deadtime_millis(self.config.cluster.timing.deadtime);
        self.lease_bounds.lowered.is_empty() && self.lease_bounds.longest.values().all(|longest| *longest == local_ms)
    }

    /// Marks the deadtime bounds as durable once no write is in progress, so that heartbeats may grant them to the
    /// peers.
    pub(super) fn grant_durable_bounds(&mut self, fx: &mut Effects) {
        if self.durable_ticket == self.ticket && !self.replica.has_output() && self.disk_error.is_none() {
            fx.heartbeat_now |= self.lease_bounds.mark_durable(&self.local);
        }
    }

    /// Explains the wait for silent nodes that do not count as lost yet, and names a deadtime that prolongs it.
    pub(crate) fn describe_silence(&self, nodes: &[NodeName]) -> String {
        let names = Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(", ");
        let longest = nodes.iter().map(|node| self.longest_deadtime(node)).max();
        let longer = longest.filter(|longest| *longest > self.config.cluster.timing.deadtime);
        let cause = longer.map(|longest| format!(", because a longer deadtime of {longest:?} still applies"));
        format!("still waiting for a heartbeat from {names}{}", cause.unwrap_or_default())
    }

    /// Returns a status note for each peer that has another deadtime, or for which a former, longer one still applies.
    pub(crate) fn deadtime_notes(&self) -> impl Iterator<Item = String> {
        let local = self.config.cluster.timing.deadtime;
        self.members.peers().filter(|(_, peer)| peer.is_alive()).filter_map(move |(name, _)| {
            let (reported_ms, longest) = (self.reported_deadtime_ms(name)?, self.longest_deadtime(name));
            if reported_ms != deadtime_millis(local) {
                return Some(format!(
                    "{name} has deadtime {:?}, and this node has {local:?}. A failover can take as long as the longer one \
                     requires. Set the same deadtime on all nodes.",
                    from_millis(reported_ms)
                ));
            }
            (longest > local).then(|| {
                format!(
                    "A failover from {name} would still wait for the former deadtime of {longest:?}. The shorter one takes \
                     effect after the nodes have been in contact for a little longer than that."
                )
            })
        })
    }

    fn reported_deadtime_ms(&self, peer: &NodeName) -> Option<u32> {
        Some(self.members.peer(peer)?.last_heartbeat.as_ref()?.deadtime_ms)
    }
}

/// Returns the deadtime bound of `node` in milliseconds, which is at least the bound of the local node.
///
/// There are two reasons for that minimum. An acknowledgement without an explicit grant supports the local deadtime,
/// and both nodes of a pair must compute their fencing time slots from the same value (R-PAIR-2).
fn deadtime_bound(deadtimes: &Deadtimes, local: &NodeName, node: &NodeName) -> u32 {
    deadtimes.get(node).max(deadtimes.get(local)).copied().unwrap_or(0)
}

fn deadtime_millis(deadtime: Duration) -> u32 {
    u32::try_from(deadtime.as_millis()).unwrap_or(u32::MAX)
}

fn from_millis(deadtime_ms: u32) -> Duration {
    Duration::from_millis(deadtime_ms.into())
}
