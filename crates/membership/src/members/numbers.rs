//! The numbers of our own heartbeats, and when each was made: a lease counts from there.

use super::Members;
use hearth_types::{MessageNumber, Timestamp};

/// Send times that are remembered: at K = D/8 a lease needs 8, a round trip fewer; the rest is room for slow links.
const SENT_MAX: usize = 128;

impl Members {
    /// Number for a new heartbeat that is made now.
    pub fn next_message(&mut self, now: Timestamp) -> MessageNumber {
        self.number = self.number.next();
        if self.sent.len() == SENT_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((self.number, now));
        self.number
    }

    /// Sequence number of the next heartbeat that is sent, on whichever links.
    pub fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// The driver has used the numbers up to these. They count as made with the newest heartbeat: none of them left before it
    /// was (R-MEM-10).
    pub fn skip_to(&mut self, number: MessageNumber, sequence: u64) {
        let made_at = self.sent.back().map_or(self.started_at, |(_, at)| *at);
        if number.0.saturating_sub(self.number.0) > SENT_MAX as u64 {
            self.sent.clear();
            self.number = MessageNumber(number.0 - SENT_MAX as u64);
        }
        while self.number < number {
            self.next_message(made_at);
        }
        self.sequence = self.sequence.max(sequence);
    }

    /// When the message of that number was made; none if it is too old.
    pub fn sent_at(&self, number: MessageNumber) -> Option<Timestamp> {
        let (oldest, _) = self.sent.front()?;
        let position = number.0.checked_sub(oldest.0)? as usize;
        self.sent.get(position).map(|(_, at)| *at)
    }
}
