//! An ordered, bounded channel between two incarnations, with retransmission and fragmentation.
//!
//! Rule R-LEDGER-8: Log messages travel over such a channel, with lower priority than heartbeats. A channel can be
//! reset, so the replicated log must recover from the loss of any message.
//!
//! Each side numbers its own sessions in increasing order. Data is sent and accepted only under a pair of sessions (the
//! sender's and the receiver's) that both sides have confirmed to each other. A side that resets moves to its next
//! session, and so does a side that sees a new session of its peer. A pair of sessions therefore identifies one
//! connection. Fragment numbers are unique within it, and the data of two connections never mixes.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{Incarnation, NodeName, Timestamp};
use serde::{Deserialize, Serialize};

use crate::message::Segment;

mod outcome;

pub use outcome::{ReceiveOutcome, SendError, SessionBreak};

/// The maximum number of message bytes in one segment. The other fields (two names of up to 64 bytes, and numbers) stay
/// below [`crate::MAX_PAYLOAD`] - 1000 = 357 bytes.
pub const MAX_FRAGMENT: usize = 1000;
/// The maximum number of unacknowledged fragments.
pub const SEND_WINDOW: u64 = 64;
/// The maximum length of a message, in bytes.
pub const MAX_MESSAGE: usize = 1 << 20;
/// The maximum number of bytes that are queued or in flight. `send` fails beyond this limit.
pub const MAX_QUEUED: usize = 4 << 20;
/// The initial and minimum retransmission timeout.
pub const MIN_RTO: Duration = Duration::from_millis(20);
/// The maximum retransmission timeout on a network.
pub const MAX_RTO: Duration = Duration::from_millis(200);
/// The bytes that a packet adds to a fragment: the header, names, numbers and tag, assuming short names.
const SEGMENT_OVERHEAD: usize = 80;
/// The maximum number of unacknowledged bytes while a serial line is the only path. The limit keeps the queue of the
/// serial line short. Further data waits in the channel, so that acknowledgements and responses are not stuck behind
/// it.
const MAX_SERIAL_IN_FLIGHT: usize = 2000;
/// The number of bytes that may be queued on a serial line, in both directions together, ahead of an acknowledgement.
/// The time to transmit them is the minimum retransmission timeout on a serial line.
const SERIAL_ROUND_TRIP_BYTES: usize = 2000;
/// The longest time for which an acknowledgement is delayed so that it can travel with data.
pub const ACK_DELAY: Duration = Duration::from_millis(2);
/// The maximum number of acknowledgements within [`ACK_BURST_WINDOW`]. After a disk has hung, its delayed messages
/// arrive all at once, and acknowledging each of them on every path would keep both daemons busy.
const MAX_ACK_BURST: u32 = 8;
/// The period to which [`MAX_ACK_BURST`] applies.
const ACK_BURST_WINDOW: Duration = Duration::from_millis(1);
/// The period after an acknowledgement in which a duplicate segment is not acknowledged again. Such a duplicate is the
/// same packet arriving on another path, and the acknowledgement has already been sent on all paths. The value is below
/// [`MIN_RTO`], so real retransmissions are still acknowledged.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Fragment {
    bytes: Vec<u8>,
    ends_message: bool,
    /// The time at which the fragment was sent. On a serial line, this is the time at which its transmission will be
    /// complete.
    sent_at: Timestamp,
    /// True if the fragment has been retransmitted. It then gives no round-trip sample, because the acknowledgement may
    /// refer to the first copy.
    retransmitted: bool,
}

/// One end of a channel. A new incarnation on either side requires a new channel.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Channel {
    local: NodeName,
    incarnation: Incarnation,
    peer: NodeName,
    peer_incarnation: Incarnation,
    session: u64,
    /// The newest session that the peer has reported.
    peer_session: Option<u64>,
    /// True if the peer can decrypt segments. Data is sent only after a segment of the peer has shown whether it can.
    peer_decrypts: bool,
    /// True if both sides have confirmed the pair of `session` and `peer_session`.
    open: bool,
    /// True while the handshake waits for the first message from either side.
    is_dormant: bool,

    /// The unsent fragments, each with a flag that marks the end of a message.
    send_queue: VecDeque<(Vec<u8>, bool)>,
    in_flight: VecDeque<Fragment>,
    queued_bytes: usize,
    /// The number of the first fragment in `in_flight`.
    oldest_unacked: u64,

    /// The highest fragment number up to which all fragments have been received.
    received_up_to: u64,
    out_of_order: BTreeMap<u64, (Vec<u8>, bool)>,
    partial_message: Vec<u8>,

    ack_due: Option<Timestamp>,
    /// The time of the last segment that acknowledged all received fragments.
    acknowledged_at: Option<Timestamp>,
    /// The start of the current [`ACK_BURST_WINDOW`], and the number of acknowledgements sent in it.
    ack_burst: (Timestamp, u32),
    handshake_due: Timestamp,
    smoothed_rtt: Option<Duration>,
    rtt_deviation: Duration,
    backoff: u32,
    /// The factor for [`MIN_RTO`] and [`MAX_RTO`].
    rto_scale: u32,

    /// The transmission time for 1000 bytes, while a serial line is the only path to the peer.
    serial_time_per_kb: Option<Duration>,
    /// The time at which the serial line will have transmitted everything sent so far.
    serial_idle_at: Timestamp,
}

impl Channel {
    /// Creates a channel between the given incarnations of `local` and `peer`. `session` must be higher than that of
    /// every earlier channel between the same two incarnations.
    pub fn new(
        local: NodeName,
        incarnation: Incarnation,
        peer: NodeName,
        peer_incarnation: Incarnation,
        session: u64,
    ) -> Channel {
        Channel {
            local,
            incarnation,
            peer,
            peer_incarnation,
            session,
            peer_session: None,
            peer_decrypts: false,
            open: false,
            is_dormant: false,
            send_queue: VecDeque::new(),
            in_flight: VecDeque::new(),
            queued_bytes: 0,
            oldest_unacked: 1,
            received_up_to: 0,
            out_of_order: BTreeMap::new(),
            partial_message: Vec::new(),
            ack_due: None,
            acknowledged_at: None,
            ack_burst: (Timestamp::ZERO, 0),
            handshake_due: Timestamp::ZERO,
            smoothed_rtt: None,
            rtt_deviation: Duration::ZERO,
            backoff: 0,
            rto_scale: 1,
            serial_time_per_kb: None,
            serial_idle_at: Timestamp::ZERO,
        }
    }

    /// Makes a new channel retransmit `rto_scale` times less often. If `is_dormant` is true, it sends nothing until either
    /// side has a message.
    ///
    /// The successor of a channel that has been used must not be dormant. The peer may still have the old session, and
    /// would lose its next message, however late it sends it.
    #[must_use]
    pub fn throttled(self, rto_scale: u32, is_dormant: bool) -> Channel {
        Channel { is_dormant, rto_scale, ..self }
    }

    /// Returns true if the channel is still waiting for its first message, and has sent nothing.
    pub fn is_dormant(&self) -> bool {
        self.is_dormant
    }

    /// Sets the total time that 1000 bytes take to reach the peer while a serial line is the only remaining path.
    /// `None` means that the transmission time is negligible.
    ///
    /// Without pacing, retransmissions of data that the line cannot have carried yet would saturate it, and their
    /// acknowledgements would be late as well.
    pub fn set_serial_pace(&mut self, now: Timestamp, time_per_kilobyte: Option<Duration>) {
        if time_per_kilobyte.is_none() && self.serial_time_per_kb.is_some() {
            // Fragments that were waiting for the serial line can now take another path.
            self.serial_idle_at = Timestamp::ZERO;
            self.in_flight.iter_mut().for_each(|fragment| fragment.sent_at = fragment.sent_at.min(now));
        }
        self.serial_time_per_kb = time_per_kilobyte;
    }

    /// Returns true if several consecutive retransmissions are unanswered. In a small cluster, that takes half a second.
    pub fn is_stalled(&self) -> bool {
        self.backoff >= 5
    }

    /// Returns true if `message` has been queued and is not acknowledged yet.
    pub fn is_pending(&self, message: &[u8]) -> bool {
        let in_flight = self.in_flight.iter().map(|fragment| (&fragment.bytes, fragment.ends_message));
        let mut remaining = Some(message);
        for (bytes, last) in in_flight.chain(self.send_queue.iter().map(|(bytes, last)| (bytes, *last))) {
            remaining = remaining.and_then(|remaining| remaining.strip_prefix(bytes.as_slice()));
            if last {
                if remaining.is_some_and(<[u8]>::is_empty) {
                    return true;
                }
                remaining = Some(message);
            }
        }
        false
    }

    /// Returns true if `segment`, which the last `poll` produced, is the first transmission of its fragment. Returns
    /// false for a retransmission and for a segment without data.
    pub fn is_first_transmission(&self, segment: &Segment) -> bool {
        let index = segment.number.checked_sub(self.oldest_unacked).and_then(|index| usize::try_from(index).ok());
        index.and_then(|index| self.in_flight.get(index)).is_some_and(|fragment| !fragment.retransmitted)
    }

    /// Returns the incarnation of the peer at the other end.
    pub fn peer_incarnation(&self) -> Incarnation {
        self.peer_incarnation
    }

    /// Returns the local session number.
    pub fn session(&self) -> u64 {
        self.session
    }

    /// Returns true if both sides have confirmed the current pair of sessions.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Returns true if no data is queued or in flight, and `poll` has nothing to send at `now`.
    pub fn has_nothing_to_send(&self, now: Timestamp) -> bool {
        self.is_dormant || (self.open && self.queued_bytes == 0 && self.ack_due.is_none_or(|due| now < due))
    }

    /// Returns the number of bytes that are queued or in flight.
    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Queues a message. The next `poll` sends it if the session is open and the window has space.
    pub fn send(&mut self, message: Vec<u8>) -> Result<(), SendError> {
        if message.len() > MAX_MESSAGE {
            return Err(SendError::TooLong);
        }
        if self.queued_bytes + queue_cost(&message) > MAX_QUEUED {
            return Err(SendError::Full);
        }

        self.is_dormant = false;
        let mut remaining = message.as_slice();
        loop {
            let (fragment, after) = remaining.split_at(remaining.len().min(MAX_FRAGMENT));
            self.queued_bytes += queue_cost(fragment);
            self.send_queue.push_back((fragment.to_vec(), after.is_empty()));
            if after.is_empty() {
                return Ok(());
            }
            remaining = after;
        }
    }

    /// Drops all undelivered data and starts the next session. The peer ends its session too when it notices.
    pub fn reset(&mut self) {
        self.session += 1;
        self.open = false;
        self.send_queue.clear();
        self.in_flight.clear();
        self.queued_bytes = 0;
        self.oldest_unacked = 1;
        self.received_up_to = 0;
        self.out_of_order.clear();
        self.partial_message = Vec::new();
        self.ack_due = None;
        self.acknowledged_at = None;
        self.handshake_due = Timestamp::ZERO;
        self.backoff = 0;
    }

    /// Handles a segment from any path. A segment for other incarnations or for an ended session is ignored.
    pub fn receive(&mut self, now: Timestamp, segment: &Segment) -> ReceiveOutcome {
        let mut received = ReceiveOutcome::default();
        let is_for_this_channel = segment.from == self.peer
            && segment.incarnation == self.peer_incarnation
            && segment.to == self.local
            && segment.to_incarnation == self.incarnation;
        if !is_for_this_channel || self.peer_session.is_some_and(|newest| segment.session < newest) {
            return received;
        }

        self.is_dormant = false;
        self.peer_decrypts = segment.is_encrypted.is_some();
        if self.peer_session.is_none_or(|newest| segment.session > newest) {
            self.peer_session = Some(segment.session);
            if self.open {
                self.reset();
                received.session_break = Some(SessionBreak::PeerReset);
                return received;
            }
        }

        if segment.wants_response {
            self.ack_due = Some(now);
        }
        if segment.to_session != Some(self.session) {
            return received;
        }

        if !self.open {
            self.open = true;
            self.backoff = 0;
            self.ack_due = Some(now);
            received.session_opened = true;
        }

        let handled = self
            .handle_ack(now, segment.acknowledged)
            .and_then(|()| self.handle_data(now, segment, &mut received.messages));
        if handled.is_none() {
            self.reset();
            return ReceiveOutcome {
                session_break: Some(SessionBreak::ProtocolViolation),
                session_opened: false,
                messages: Vec::new(),
            };
        }
        received
    }

    /// Appends the segments that are due to `out`: a retransmission, new fragments, an acknowledgement or a session
    /// request. The caller sends each of them on every path that is up.
    pub fn poll(&mut self, now: Timestamp, out: &mut Vec<Segment>) {
        let before = out.len();
        if !self.open {
            if now >= self.handshake_due && !self.is_dormant {
                self.handshake_due = now + self.rto();
                self.backoff = (self.backoff + 1).min(8);
                out.push(self.control_segment(true));
                self.ack_due = None;
            }
        } else {
            self.retransmit_oldest(now, out);
            self.send_new_fragments(now, out);
        }

        if self.ack_due.is_some_and(|due| now >= due) {
            out.push(self.control_segment(!self.open));
            self.ack_due = None;
            self.ack_burst = if now < self.ack_burst.0 + ACK_BURST_WINDOW {
                (self.ack_burst.0, self.ack_burst.1 + 1)
            } else {
                (now, 1)
            };
        }
        if out.len() > before {
            self.acknowledged_at = Some(now);
        }
    }

    /// Returns the time at which `poll` next has work, unless a segment arrives first. A time in the past means
    /// immediately.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        if !self.open {
            let due = self.ack_due.map_or(self.handshake_due, |due| due.min(self.handshake_due));
            return (!self.is_dormant).then_some(due);
        }
        let can_send = (!self.send_queue.is_empty() && self.has_window_space()).then_some(Timestamp::ZERO);
        let retransmission = self.in_flight.front().map(|fragment| fragment.sent_at + self.rto());
        [can_send, retransmission, self.ack_due].into_iter().flatten().min()
    }

    /// Returns true if another fragment may be sent.
    fn has_window_space(&self) -> bool {
        let bytes_in_flight =
            || self.in_flight.iter().map(|fragment| fragment.bytes.len() + SEGMENT_OVERHEAD).sum::<usize>();
        (self.in_flight.len() as u64) < SEND_WINDOW
            && (self.serial_time_per_kb.is_none() || bytes_in_flight() < MAX_SERIAL_IN_FLIGHT)
    }

    /// Returns true if all sent data is acknowledged and no incoming message is incomplete.
    pub fn is_idle(&self) -> bool {
        (self.open || self.is_dormant)
            && self.queued_bytes == 0
            && self.partial_message.is_empty()
            && self.out_of_order.is_empty()
    }

    /// Returns the transmission time of `bytes`, which is zero on a network.
    fn transmission_time(&self, bytes: usize) -> Duration {
        self.serial_time_per_kb.map_or(Duration::ZERO, |serial_time_per_kb| {
            serial_time_per_kb * u32::try_from(bytes).unwrap_or(u32::MAX) / 1000
        })
    }

    /// Reserves time on the serial line for a fragment of `bytes` that is sent now, and returns the time at which its
    /// transmission will be complete.
    fn schedule_transmission(&mut self, now: Timestamp, bytes: usize) -> Timestamp {
        self.serial_idle_at = self.serial_idle_at.max(now) + self.transmission_time(bytes + SEGMENT_OVERHEAD);
        self.serial_idle_at
    }

    fn retransmit_oldest(&mut self, now: Timestamp, out: &mut Vec<Segment>) {
        // Only the oldest fragment has a timer. Once it is acknowledged, the next missing one is the oldest and is
        // already overdue.
        let rto = self.rto();
        let Some(front) = self.in_flight.front_mut() else { return };
        if now < front.sent_at + rto {
            return;
        }

        front.retransmitted = true;
        let (bytes, last) = (front.bytes.clone(), front.ends_message);
        let sent_at = self.schedule_transmission(now, bytes.len());
        if let Some(front) = self.in_flight.front_mut() {
            front.sent_at = sent_at;
        }

        self.backoff = (self.backoff + 1).min(8);
        out.push(self.data_segment(self.oldest_unacked, bytes, last));
        self.ack_due = None;
    }

    fn send_new_fragments(&mut self, now: Timestamp, out: &mut Vec<Segment>) {
        while self.has_window_space() {
            let Some((bytes, ends_message)) = self.send_queue.pop_front() else { return };
            let sent_at = self.schedule_transmission(now, bytes.len());
            out.push(self.data_segment(self.oldest_unacked + self.in_flight.len() as u64, bytes.clone(), ends_message));
            self.in_flight.push_back(Fragment { bytes, ends_message, sent_at, retransmitted: false });
            self.ack_due = None;
        }
    }

    /// Releases the acknowledged fragments. Returns `None` if the peer acknowledges a fragment that was never sent.
    fn handle_ack(&mut self, now: Timestamp, acknowledged: u64) -> Option<()> {
        if acknowledged >= self.oldest_unacked + self.in_flight.len() as u64 {
            return None;
        }

        while self.oldest_unacked <= acknowledged {
            let fragment = self.in_flight.pop_front()?;
            self.oldest_unacked += 1;
            self.queued_bytes -= queue_cost(&fragment.bytes);
            self.backoff = 0;
            if !fragment.retransmitted && self.oldest_unacked > acknowledged {
                self.update_rtt(now.since(fragment.sent_at));
            }
        }
        Some(())
    }

    /// Reassembles messages and schedules an acknowledgement. Returns `None` if a message exceeds [`MAX_MESSAGE`].
    fn handle_data(&mut self, now: Timestamp, segment: &Segment, messages: &mut Vec<Vec<u8>>) -> Option<()> {
        if segment.number == 0 {
            return Some(());
        }

        let is_duplicate = segment.number <= self.received_up_to;
        let is_after_gap = segment.number > self.received_up_to + 1;
        let is_storable =
            !is_duplicate && segment.number - self.received_up_to <= SEND_WINDOW && segment.bytes.len() <= MAX_FRAGMENT;
        if is_storable {
            self.out_of_order.entry(segment.number).or_insert_with(|| (segment.bytes.clone(), segment.ends_message));
        }

        while let Some((bytes, last)) = self.out_of_order.remove(&(self.received_up_to + 1)) {
            self.received_up_to += 1;
            if self.partial_message.len() + bytes.len() > MAX_MESSAGE {
                return None;
            }
            self.partial_message.extend_from_slice(&bytes);
            if last {
                messages.push(core::mem::take(&mut self.partial_message));
            }
        }

        let is_unexpected = is_duplicate || is_after_gap;
        let was_just_acked =
            self.ack_due.is_none() && self.acknowledged_at.is_some_and(|at| now < at + DUPLICATE_WINDOW);
        if is_unexpected && was_just_acked {
            return Some(());
        }

        // Acknowledge at once in two cases. A duplicate or a gap shows that a segment or an acknowledgement was lost.
        // After a complete message, the sender is waiting for the acknowledgement.
        let (since, count) = self.ack_burst;
        let soonest = if count < MAX_ACK_BURST { now } else { now.max(since + ACK_BURST_WINDOW) };
        let ack_at = if is_unexpected || !messages.is_empty() { soonest } else { now + ACK_DELAY };
        self.ack_due = Some(self.ack_due.map_or(ack_at, |due| due.min(ack_at)));
        Some(())
    }

    fn update_rtt(&mut self, sample: Duration) {
        match self.smoothed_rtt {
            None => {
                self.smoothed_rtt = Some(sample);
                self.rtt_deviation = sample / 2;
            }
            Some(smoothed_rtt) => {
                self.rtt_deviation = (self.rtt_deviation * 3 + smoothed_rtt.abs_diff(sample)) / 4;
                self.smoothed_rtt = Some((smoothed_rtt * 7 + sample) / 8);
            }
        }
    }

    /// Returns the current retransmission timeout, including the backoff.
    fn rto(&self) -> Duration {
        let measured =
            self.smoothed_rtt.map_or(MIN_RTO, |smoothed_rtt| smoothed_rtt + self.rtt_deviation * 4 + ACK_DELAY);
        let min_rto = (MIN_RTO * self.rto_scale).max(self.transmission_time(SERIAL_ROUND_TRIP_BYTES));
        let max_rto = (MAX_RTO * self.rto_scale).max(min_rto * 2);
        (measured.clamp(min_rto, max_rto) * (1 << self.backoff)).min(max_rto)
    }

    fn control_segment(&self, wants_response: bool) -> Segment {
        Segment { wants_response, ..self.data_segment(0, Vec::new(), false) }
    }

    fn data_segment(&self, number: u64, bytes: Vec<u8>, ends_message: bool) -> Segment {
        Segment {
            from: self.local.clone(),
            incarnation: self.incarnation,
            to: self.peer.clone(),
            to_incarnation: self.peer_incarnation,
            number,
            acknowledged: self.received_up_to,
            ends_message,
            is_encrypted: Some(self.peer_decrypts && !bytes.is_empty()),
            bytes,
            session: self.session,
            to_session: self.peer_session,
            wants_response: false,
            write_counter: None,
        }
    }
}

/// Returns the amount that `bytes` count towards [`MAX_QUEUED`]. Even an empty fragment uses memory.
fn queue_cost(bytes: &[u8]) -> usize {
    bytes.len() + 64 * (bytes.len() / MAX_FRAGMENT + 1)
}

#[cfg(test)]
mod table;
