//! The numbers and creation times of the local heartbeats. A lease counts from the creation of a heartbeat.

use super::Membership;
use hearth_types::{MessageNumber, Timestamp};

/// The number of local heartbeats whose creation times are stored. With a `keepalive` of one eighth of `deadtime`, a
/// lease spans 8 heartbeats and a round trip fewer. The remainder allows for slow paths.
const MAX_SEND_TIMES: usize = 128;

impl Membership {
    /// Returns the message number for a heartbeat that is created at `now`.
    pub fn next_message_number(&mut self, now: Timestamp) -> MessageNumber {
        self.last_message_number = self.last_message_number.next();
        if self.send_times.len() == MAX_SEND_TIMES {
            self.send_times.pop_front();
        }
        self.send_times.push_back((self.last_message_number, now));
        self.last_message_number
    }

    /// Returns the sequence number for the next heartbeat, which is the same on all paths.
    pub fn next_sequence(&mut self) -> u64 {
        self.last_sequence += 1;
        self.last_sequence
    }

    /// Advances the message and sequence numbers past those that the runtime has used to resend the newest heartbeat.
    ///
    /// Each resent copy is recorded with the creation time of the original. That is safe for the lease, because no copy
    /// was sent earlier than that (R-MEM-10).
    pub fn skip_repeated_numbers(&mut self, number: MessageNumber, sequence: u64) {
        let created_at = self.send_times.back().map_or(self.started_at, |(_, at)| *at);
        if number.0.saturating_sub(self.last_message_number.0) > MAX_SEND_TIMES as u64 {
            self.send_times.clear();
            self.last_message_number = MessageNumber(number.0 - MAX_SEND_TIMES as u64);
        }
        while self.last_message_number < number {
            self.next_message_number(created_at);
        }
        self.last_sequence = self.last_sequence.max(sequence);
    }

    /// Returns the creation time of the local heartbeat `number`, or `None` if it is unknown or too old.
    pub fn sent_at(&self, number: MessageNumber) -> Option<Timestamp> {
        let (oldest, _) = self.send_times.front()?;
        let position = number.0.checked_sub(oldest.0)? as usize;
        self.send_times.get(position).map(|(_, at)| *at)
    }
}
