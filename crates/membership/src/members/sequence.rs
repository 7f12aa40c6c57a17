//! The numbers and creation times of the local heartbeats. A lease counts from the creation of a heartbeat.

use super::Membership;
use hearth_types::{MessageNumber, Timestamp};

/// The number of creation times that are stored. With K = D/8, a lease needs 8 and a round trip fewer. The remainder
/// allows for slow paths.
const MAX_SEND_TIMES: usize = 128;

impl Membership {
    /// Returns the message number for a heartbeat that is created at `now`.
    pub fn next_message(&mut self, now: Timestamp) -> MessageNumber {
        self.number = self.number.next();
        if self.sent.len() == MAX_SEND_TIMES {
            self.sent.pop_front();
        }
        self.sent.push_back((self.number, now));
        self.number
    }

    /// Returns the sequence number for the next heartbeat, which is the same on all paths.
    pub fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Skips the numbers that the driver has used to repeat the newest heartbeat. The repetitions count as created with
    /// that heartbeat, because none of them was sent earlier (R-MEM-10).
    pub fn skip_to(&mut self, number: MessageNumber, sequence: u64) {
        let created_at = self.sent.back().map_or(self.started_at, |(_, at)| *at);
        if number.0.saturating_sub(self.number.0) > MAX_SEND_TIMES as u64 {
            self.sent.clear();
            self.number = MessageNumber(number.0 - MAX_SEND_TIMES as u64);
        }
        while self.number < number {
            self.next_message(created_at);
        }
        self.sequence = self.sequence.max(sequence);
    }

    /// Returns the creation time of the local heartbeat `number`, or `None` if it is unknown or too old.
    pub fn sent_at(&self, number: MessageNumber) -> Option<Timestamp> {
        let (oldest, _) = self.sent.front()?;
        let position = number.0.checked_sub(oldest.0)? as usize;
        self.sent.get(position).map(|(_, at)| *at)
    }
}
