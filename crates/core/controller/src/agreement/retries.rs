//! Limits the rate of messages that are sent in response to a peer's heartbeats until they take effect.

use crate::agreement::RETRY_INTERVAL;
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The time at which a message was last sent to each peer. With a single timer, the peer whose heartbeat arrives first
/// would get every retry.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RetryTimers(BTreeMap<NodeName, Timestamp>);

impl RetryTimers {
    /// Returns true if the message to `peer` is due, and then records it as sent.
    pub(crate) fn try_send(&mut self, peer: &NodeName, now: Timestamp) -> bool {
        self.0.retain(|_, sent_at| now.since(*sent_at) < RETRY_INTERVAL);
        let is_due = !self.0.contains_key(peer);
        if is_due {
            self.0.insert(peer.clone(), now);
        }
        is_due
    }
}
