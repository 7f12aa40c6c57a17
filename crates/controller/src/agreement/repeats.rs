//! What is said to a peer in answer to its heartbeat, again and again until it has had its effect.

use crate::agreement::REPEAT;
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// When it was last said to each. With one time for all, the peer whose heartbeat comes first would have every turn.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Repeats(BTreeMap<NodeName, Timestamp>);

impl Repeats {
    /// Whether it is time to say it to that peer; then it counts as said.
    pub(crate) fn take_turn(&mut self, peer: &NodeName, now: Timestamp) -> bool {
        self.0.retain(|_, said_at| now.since(*said_at) < REPEAT);
        let is_due = !self.0.contains_key(peer);
        if is_due {
            self.0.insert(peer.clone(), now);
        }
        is_due
    }
}
