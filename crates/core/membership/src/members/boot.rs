//! The time to wait for peers that have not been seen since the daemon started (R-MEM-8).

use super::Membership;
use crate::Liveness;
use hearth_types::{NodeName, Timestamp};

impl Membership {
    /// Records whether a witness or tiebreaker is responding. A response shows that the network is up, which shortens
    /// the wait for silent peers to `deadtime`.
    pub fn set_network_up(&mut self, now: Timestamp, is_up: bool) {
        if now < self.boot_deadline() {
            self.network_up_since = is_up.then(|| self.network_up_since.unwrap_or(now));
        }
    }

    /// Measures `initdead` from `at`, which may be in the future, instead of the start of the daemon.
    pub fn restart_boot_wait(&mut self, at: Timestamp) {
        (self.boot_wait_from, self.network_up_since) = (at, None);
    }

    /// Returns the time at which `initdead` ends, unless something shortens it.
    pub fn initdead_ends_at(&self) -> Timestamp {
        self.boot_wait_from + self.params.initdead
    }

    /// Returns the time until which a peer that this incarnation has never seen may still be booting (R-MEM-8).
    pub fn boot_deadline(&self) -> Timestamp {
        let deadline = self.initdead_ends_at();
        self.network_up_since.map_or(deadline, |since| deadline.min(since + self.params.deadtime))
    }

    /// Records the power state that a peer's fence devices or an operator report. If the peer is off and has never been
    /// seen, it cannot be booting, so it counts as lost after `deadtime` instead of `initdead`.
    pub fn set_reported_off(&mut self, node: &NodeName, is_off: bool) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.is_reported_off = is_off && peer.liveness == Liveness::NeverSeen;
        }
    }

    /// Returns true if at least one peer has never been seen, and all such peers are reported as off.
    pub fn are_unseen_peers_off(&self) -> bool {
        let mut unseen = self.peers.iter().filter(|(_, peer)| peer.liveness == Liveness::NeverSeen).peekable();
        unseen.peek().is_some() && unseen.all(|(_, peer)| peer.is_reported_off)
    }
}
