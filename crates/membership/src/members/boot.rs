//! For how long peers are waited for that were not heard since the start (R-MEM-8).

use super::Members;
use crate::Liveness;
use hearth_types::{NodeName, Timestamp};

impl Members {
    /// Whether a witness or a tiebreaker answers: the network is up, and who is silent in it is not waited for much longer.
    pub fn answered(&mut self, now: Timestamp, answers: bool) {
        if now < self.boot_ends() {
            self.answered_since = answers.then(|| self.answered_since.unwrap_or(now));
        }
    }

    /// Until when a peer may still come up that was never heard in this run (R-MEM-8).
    pub fn boot_ends(&self) -> Timestamp {
        let ends = self.started_at + self.params.initdead;
        self.answered_since.map_or(ends, |since| ends.min(since + self.params.deadtime))
    }

    /// What the fence devices of a peer say. One that is off and was never heard gets deadtime, not initdead.
    pub fn called_off(&mut self, node: &NodeName, is_off: bool) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.is_called_off = is_off && peer.liveness == Liveness::NeverSeen;
        }
    }

    /// Whether some peers were never heard, and all of them are off.
    pub fn are_absent_off(&self) -> bool {
        let mut absent = self.peers.iter().filter(|(_, peer)| peer.liveness == Liveness::NeverSeen).peekable();
        absent.peek().is_some() && absent.all(|(_, peer)| peer.is_called_off)
    }
}
