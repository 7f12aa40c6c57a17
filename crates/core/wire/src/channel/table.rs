//! The transition table of one channel endpoint: the result of every event in every reachable state (R-LEDGER-8).
//!
//! The events simulate the peer, and include anything that a peer, an eavesdropper or a faulty program could send.
//! Starting from a new endpoint, every event is applied to every discovered state until no new state appears.

#[path = "../../../../../tests/cargo/table.rs"]
mod grid;

use super::*;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::{format, vec};
use grid::{Cells, compare};

/// The limit on the number of states. Exceeding it means that [`Endpoint::send_state`] includes a counter, which must
/// be left out.
const MAX_STATES: usize = 2000;
/// Another incarnation of the peer's daemon.
const OTHER_INCARNATION: Incarnation = Incarnation(7);
const PEER_INCARNATION: Incarnation = Incarnation(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Deadline,
    SendShort,
    SendLong,
    SendLongest,
    SendTooLong,
    Reset,
    SerialOnly(bool),
    OtherIncarnation,
    OlderSession,
    NextSession,
    SessionRequest,
    DataForOldSession,
    EmptySegment,
    AcknowledgesOne,
    AcknowledgesAll,
    AcknowledgesUnsent,
    FinalFragment,
    PartialFragment,
    DuplicateOnOtherPath,
    Retransmission,
    FragmentAfterGap,
    BeyondWindow,
}

const ALL_EVENTS: [Event; 23] = [
    Event::Deadline,
    Event::SendShort,
    Event::SendLong,
    Event::SendLongest,
    Event::SendTooLong,
    Event::Reset,
    Event::SerialOnly(true),
    Event::SerialOnly(false),
    Event::OtherIncarnation,
    Event::OlderSession,
    Event::NextSession,
    Event::SessionRequest,
    Event::DataForOldSession,
    Event::EmptySegment,
    Event::AcknowledgesOne,
    Event::AcknowledgesAll,
    Event::AcknowledgesUnsent,
    Event::FinalFragment,
    Event::PartialFragment,
    Event::DuplicateOnOtherPath,
    Event::Retransmission,
    Event::FragmentAfterGap,
    Event::BeyondWindow,
];

/// Returns the name of an event in the table.
fn event_name(event: Event) -> &'static str {
    match event {
        Event::Deadline => "its deadline",
        Event::SendShort => "to send: a short message",
        Event::SendLong => "to send: more than the window",
        Event::SendLongest => "to send: the longest message",
        Event::SendTooLong => "to send: a longer one",
        Event::Reset => "its owner resets it",
        Event::SerialOnly(true) => "a serial line alone leads to the peer",
        Event::SerialOnly(false) => "a network leads to the peer",
        Event::OtherIncarnation => "a segment of another run of the peer",
        Event::OlderSession => "a segment of a session before",
        Event::NextSession => "the peer's next session",
        Event::SessionRequest => "a question for our session",
        Event::DataForOldSession => "bytes for a session of ours that is over",
        Event::EmptySegment => "nothing new",
        Event::AcknowledgesOne => "acknowledges one more",
        Event::AcknowledgesAll => "acknowledges all",
        Event::AcknowledgesUnsent => "acknowledges what was never sent",
        Event::FinalFragment => "the next bytes, the end of a message",
        Event::PartialFragment => "the next bytes, a part of a message",
        Event::DuplicateOnOtherPath => "the last bytes by another link",
        Event::Retransmission => "the last bytes again, in a later packet",
        Event::FragmentAfterGap => "bytes behind a gap",
        Event::BeyondWindow => "bytes beyond the window",
    }
}

fn local_name() -> NodeName {
    NodeName::new("a")
}

/// A channel endpoint with its clock.
#[derive(Clone)]
struct Endpoint {
    channel: Channel,
    now: Timestamp,
}

impl Endpoint {
    fn new() -> Endpoint {
        let channel = Channel::new(local_name(), Incarnation(1), NodeName::new("b"), PEER_INCARNATION, 5);
        Endpoint { channel, now: Timestamp(1_000_000_000) }
    }

    /// Describes the session and the outgoing data, without counters and timers.
    fn send_state(&self) -> String {
        let channel = &self.channel;
        let mut parts = vec![self.session_state()];
        match (channel.in_flight.len() as u64, channel.send_queue.len()) {
            (0, 0) => {}
            (0, _) => parts.push("messages wait"),
            (SEND_WINDOW, 0) => parts.push("a window is under way"),
            (_, 0) => parts.push("bytes are under way"),
            (SEND_WINDOW, _) => parts.push("a window is under way, more waits"),
            (_, _) => parts.push("bytes are under way, more waits"),
        }
        if channel.queued_bytes + MAX_MESSAGE * 5 / 4 > MAX_QUEUED {
            parts.push("almost full");
        }
        if channel.serial_time_per_kb.is_some() {
            parts.push("over a line");
        }
        parts.join(", ")
    }

    /// Describes the session and the incoming data.
    fn receive_state(&self) -> String {
        let channel = &self.channel;
        let mut parts = vec![self.session_state()];
        if channel.partial_message.len() + MAX_FRAGMENT > MAX_MESSAGE {
            parts.push("all that a message may be is here, and no end");
        } else if !channel.partial_message.is_empty() {
            parts.push("part of a message is here");
        }
        if !channel.out_of_order.is_empty() {
            parts.push("a gap");
        }
        if let Some(due) = channel.ack_due {
            parts.push(if due > self.now { "to acknowledge soon" } else { "to acknowledge" });
        }
        parts.join(", ")
    }

    fn session_state(&self) -> &'static str {
        match (self.channel.open, self.channel.peer_session) {
            (true, _) => "open",
            (false, None) => "asks for the peer's session",
            (false, Some(_)) => "has named the peer's session",
        }
    }

    /// Returns the segment of a peer that is fully up to date and has no data to send.
    fn empty_segment(&self) -> Segment {
        Segment {
            from: NodeName::new("b"),
            incarnation: PEER_INCARNATION,
            to: local_name(),
            to_incarnation: Incarnation(1),
            number: 0,
            acknowledged: self.channel.oldest_unacked - 1,
            ends_message: false,
            bytes: Vec::new(),
            session: self.channel.peer_session.unwrap_or(1),
            to_session: Some(self.channel.session),
            wants_response: false,
            write_counter: None,
            is_encrypted: None,
        }
    }

    fn data_segment(&self, ahead: u64, ends_message: bool) -> Segment {
        Segment {
            number: self.channel.received_up_to + ahead,
            bytes: vec![1; MAX_FRAGMENT],
            ends_message,
            ..self.empty_segment()
        }
    }

    /// Applies an event and describes its effects. Returns `None` if the event is impossible in this state.
    fn apply_event(&mut self, event: Event) -> Option<Vec<String>> {
        let in_flight = self.channel.in_flight.len() as u64;
        let empty = self.empty_segment();
        let segment = match event {
            Event::Deadline => {
                self.now = self.now.max(self.channel.next_deadline()?);
                return Some(self.poll());
            }
            Event::SendShort => return Some(self.send(100)),
            Event::SendLong => return Some(self.send(MAX_FRAGMENT * (SEND_WINDOW as usize + 2))),
            Event::SendLongest => return Some(self.send(MAX_MESSAGE)),
            Event::SendTooLong => return Some(self.send(MAX_MESSAGE + 1)),
            Event::Reset => {
                self.channel.reset();
                return Some(self.poll());
            }
            Event::SerialOnly(is_serial) => {
                self.channel.set_serial_pace(self.now, is_serial.then_some(Duration::from_millis(100)));
                return Some(self.poll());
            }
            Event::OtherIncarnation => Segment { incarnation: OTHER_INCARNATION, ..self.data_segment(1, true) },
            Event::OlderSession => {
                Segment { session: self.channel.peer_session?.checked_sub(1)?, ..self.data_segment(1, true) }
            }
            Event::NextSession => Segment {
                session: self.channel.peer_session.unwrap_or(0) + 1,
                to_session: None,
                acknowledged: 0,
                wants_response: true,
                ..empty
            },
            Event::SessionRequest => Segment { wants_response: true, to_session: None, ..empty },
            Event::DataForOldSession => {
                Segment { to_session: Some(self.channel.session - 1), ..self.data_segment(1, true) }
            }
            Event::EmptySegment => empty,
            Event::AcknowledgesOne if in_flight > 1 => Segment { acknowledged: empty.acknowledged + 1, ..empty },
            Event::AcknowledgesAll if in_flight > 0 => {
                Segment { acknowledged: empty.acknowledged + in_flight, ..empty }
            }
            Event::AcknowledgesOne | Event::AcknowledgesAll => return None,
            Event::AcknowledgesUnsent => Segment { acknowledged: empty.acknowledged + in_flight + 1, ..empty },
            Event::FinalFragment => self.data_segment(1, true),
            Event::PartialFragment => self.data_segment(1, false),
            Event::DuplicateOnOtherPath | Event::Retransmission if self.channel.received_up_to == 0 => return None,
            Event::DuplicateOnOtherPath => self.data_segment(0, true),
            Event::Retransmission => {
                self.now = self.now + MIN_RTO;
                self.data_segment(0, true)
            }
            Event::FragmentAfterGap => self.data_segment(3, true),
            Event::BeyondWindow => self.data_segment(SEND_WINDOW + 1, true),
        };
        Some(self.receive(&segment))
    }

    fn send(&mut self, length: usize) -> Vec<String> {
        let refused = match self.channel.send(vec![0; length]) {
            Ok(()) => None,
            Err(SendError::Full) => Some("refused: full".to_string()),
            Err(SendError::TooLong) => Some("refused: too long".to_string()),
        };
        refused.into_iter().chain(self.poll()).collect()
    }

    fn receive(&mut self, segment: &Segment) -> Vec<String> {
        let was_open = self.channel.open;
        let received = self.channel.receive(self.now, segment);
        assert!(
            received.session_break.is_none() || received.messages.is_empty(),
            "a broken session delivered a message"
        );
        assert!(
            received.messages.is_empty() || self.channel.open,
            "a message was delivered before the session was open"
        );
        assert!(!received.session_opened || !was_open, "opened twice");

        let mut effects = Vec::new();
        effects.extend(received.session_opened.then(|| "opened".to_string()));
        effects.extend(received.session_break.map(|reason| match reason {
            SessionBreak::PeerReset => "broken: the peer reset".to_string(),
            SessionBreak::ProtocolViolation => "broken: nonsense".to_string(),
        }));
        effects.extend((!received.messages.is_empty()).then(|| "delivers".to_string()));
        effects.extend(self.poll());
        effects
    }

    /// Polls the channel, as its owner does after every input, and describes the segments that it sends.
    fn poll(&mut self) -> Vec<String> {
        let next_number = self.channel.oldest_unacked + self.channel.in_flight.len() as u64;
        let mut out = Vec::new();
        self.channel.poll(self.now, &mut out);

        let mut effects: Vec<String> = Vec::new();
        for segment in &out {
            let effect = match (segment.number, segment.wants_response) {
                (0, true) => "asks",
                (0, false) => "acknowledges",
                (number, _) if number < next_number => "repeats",
                (_, _) => "sends",
            };
            if effects.last().is_none_or(|last| last != effect) {
                effects.push(effect.into());
            }
        }

        self.assert_invariants();
        effects
    }

    /// Asserts the invariants that hold in every state.
    fn assert_invariants(&self) {
        let channel = &self.channel;
        let in_flight_bytes: usize = channel.in_flight.iter().map(|fragment| queue_cost(&fragment.bytes)).sum();
        let unsent_bytes: usize = channel.send_queue.iter().map(|(bytes, _)| queue_cost(bytes)).sum();
        assert_eq!(channel.queued_bytes, in_flight_bytes + unsent_bytes, "the count of queued bytes is wrong");
        assert!(
            channel.queued_bytes <= MAX_QUEUED && channel.in_flight.len() as u64 <= SEND_WINDOW,
            "the send limits are exceeded: {}",
            self.send_state()
        );
        assert!(
            channel.out_of_order.len() as u64 <= SEND_WINDOW && channel.partial_message.len() <= MAX_MESSAGE,
            "the receive limits are exceeded: {}",
            self.send_state()
        );

        let idle = channel.open && channel.queued_bytes == 0 && channel.ack_due.is_none();
        assert_eq!(
            channel.next_deadline().is_none(),
            idle,
            "only an idle channel may have no deadline: {}",
            self.send_state()
        );
        assert!(channel.open || channel.in_flight.is_empty(), "data is in flight without an open session");
    }
}

/// Returns endpoints in states that only a long sequence of events can reach.
fn seed_endpoints() -> Vec<Endpoint> {
    let open = || {
        let mut endpoint = Endpoint::new();
        let _ = endpoint.apply_event(Event::NextSession);
        let _ = endpoint.apply_event(Event::EmptySegment);
        endpoint
    };

    let mut almost_complete = open();
    while almost_complete.channel.partial_message.len() + MAX_FRAGMENT <= MAX_MESSAGE {
        let _ = almost_complete.apply_event(Event::PartialFragment);
    }

    let mut full = open();
    while full.channel.queued_bytes + MAX_MESSAGE * 5 / 4 <= MAX_QUEUED {
        let _ = full.apply_event(Event::SendLongest);
    }
    vec![almost_complete, full]
}

/// Returns whether an event affects the sending side and the receiving side. An event that ends a session affects both.
fn affected_sides(event: Event) -> (bool, bool) {
    match event {
        Event::SendShort | Event::SendLong | Event::SendLongest | Event::SendTooLong | Event::SerialOnly(_) => {
            (true, false)
        }
        Event::AcknowledgesOne | Event::AcknowledgesAll => (true, false),
        Event::OtherIncarnation | Event::OlderSession | Event::DataForOldSession => (false, true),
        Event::FinalFragment | Event::PartialFragment | Event::DuplicateOnOtherPath | Event::Retransmission => {
            (false, true)
        }
        Event::FragmentAfterGap | Event::BeyondWindow => (false, true),
        Event::Deadline | Event::Reset | Event::NextSession | Event::SessionRequest | Event::EmptySegment => {
            (true, true)
        }
        Event::AcknowledgesUnsent => (true, true),
    }
}

fn record_cell(cells: &mut Cells, event: Event, before: &str, after: &str, effects: &[String], ignored: &[&str]) {
    let effects: Vec<&str> = effects.iter().map(String::as_str).filter(|effect| !ignored.contains(effect)).collect();
    let mut parts: Vec<String> = Vec::new();
    if after != before {
        parts.push(format!("-> {after}"));
    }
    if !effects.is_empty() {
        parts.push(format!("[{}]", effects.join(", ")));
    }
    cells.note(before, event_name(event), if parts.is_empty() { "-".into() } else { parts.join("  ") });
}

#[test]
fn channel_transitions_match_the_table() {
    let (mut sending, mut receiving) = (Cells::default(), Cells::default());
    let mut visited: BTreeSet<(String, String)> = BTreeSet::new();
    let mut queue: VecDeque<Endpoint> = [Endpoint::new()].into_iter().chain(seed_endpoints()).collect();
    visited.extend(queue.iter().map(|endpoint| (endpoint.send_state(), endpoint.receive_state())));

    while let Some(endpoint) = queue.pop_front() {
        let before = (endpoint.send_state(), endpoint.receive_state());
        for event in ALL_EVENTS {
            let mut next = endpoint.clone();
            let Some(effects) = next.apply_event(event) else { continue };
            let after = (next.send_state(), next.receive_state());
            let (affects_sending, affects_receiving) = affected_sides(event);
            if affects_sending {
                record_cell(&mut sending, event, &before.0, &after.0, &effects, &["acknowledges", "delivers"]);
            }
            if affects_receiving {
                record_cell(&mut receiving, event, &before.1, &after.1, &effects, &["sends", "repeats"]);
            }
            if visited.insert(after) {
                queue.push_back(next);
            }
        }
        assert!(
            visited.len() < MAX_STATES,
            "{} states so far: the state description includes a counter",
            visited.len()
        );
    }

    for event in ALL_EVENTS {
        let name = event_name(event);
        assert!(sending.has_event(name) || receiving.has_event(name), "{event:?} never occurred");
    }

    let head = "One end of the channel between two daemons (crates/core/wire), its two sides: what comes of every event in every state\n\
                that can be reached. -> the state after it, [what it tells its owner, then what it sends]. Its owner lets it\n\
                send after every event. A segment names our session and acknowledges nothing new, unless it is said otherwise.\n\
                Where there are several, the other side decides: bytes that go anyway carry the acknowledgement.";
    let (sending, receiving) = (sending.print("-"), receiving.print("-"));
    compare("channel.txt", head, &format!("What is sent: {sending}\n\nWhat is received: {receiving}"));
}
