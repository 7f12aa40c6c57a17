//! Tests the channel over a network that loses, duplicates and reorders segments, with restarts at any time
//! (R-LEDGER-8).

use core::time::Duration;
use hearth_types::{Incarnation, NodeName, Timestamp};
use hearth_wire::{Channel, MAX_FRAGMENT, MAX_MESSAGE, MAX_QUEUED, Segment, SendError, SessionBreak};
use proptest::prelude::*;
use std::collections::BTreeMap;

/// The sender's incarnation, the receiver's incarnation and the sender's session.
type Connection = (u64, u64, u64);

/// A channel endpoint and the messages that it has delivered, in order.
struct Endpoint {
    channel: Channel,
    incarnation: u64,
    sent: u64,
    delivered: Vec<(Connection, Vec<u8>)>,
    opened: usize,
}

/// Two endpoints and the segments between them. A segment stays in transit until the test delivers or drops it.
struct Network {
    now: Timestamp,
    ends: [Endpoint; 2],
    in_transit: Vec<(usize, Segment)>,
    /// The messages that each endpoint has sent in each connection, in order.
    sent: BTreeMap<(usize, Connection), Vec<Vec<u8>>>,
}

fn name(end: usize) -> NodeName {
    NodeName::new(["alpha", "beta"][end])
}

fn channel(end: usize, local: u64, peer: u64, session: u64) -> Channel {
    Channel::new(name(end), Incarnation(local), name(1 - end), Incarnation(peer), session)
}

impl Network {
    fn new() -> Network {
        let end =
            |n: usize| Endpoint { channel: channel(n, 1, 1, 1), incarnation: 1, sent: 0, delivered: vec![], opened: 0 };
        Network { now: Timestamp(1), ends: [end(0), end(1)], in_transit: vec![], sent: BTreeMap::new() }
    }

    fn send(&mut self, end: usize, length: usize) {
        let peer = self.ends[1 - end].incarnation;
        let endpoint = &mut self.ends[end];
        endpoint.sent += 1;
        let mut message = endpoint.sent.to_be_bytes().to_vec();
        message.resize(8 + length, end as u8);

        let key = (end, (endpoint.incarnation, peer, endpoint.channel.session()));
        endpoint.channel.send(message.clone()).expect("the queue has space");
        self.sent.entry(key).or_default().push(message);
    }

    fn poll(&mut self, end: usize) {
        let mut out = vec![];
        self.ends[end].channel.poll(self.now, &mut out);
        self.in_transit.extend(out.into_iter().map(|segment| (1 - end, segment)));
    }

    fn deliver(&mut self, index: usize, keep: bool) {
        if self.in_transit.is_empty() {
            return;
        }
        let index = index % self.in_transit.len();
        let (end, segment) = if keep { self.in_transit[index].clone() } else { self.in_transit.remove(index) };
        let endpoint = &mut self.ends[end];
        let received = endpoint.channel.receive(self.now, &segment);

        assert!(received.broken.is_none() || received.messages.is_empty(), "a broken session delivered a message");
        assert_ne!(received.broken, Some(SessionBreak::ProtocolViolation), "both endpoints follow the protocol");
        endpoint.opened += usize::from(received.opened);
        let connection = (segment.incarnation.0, segment.to_incarnation.0, segment.session);
        endpoint.delivered.extend(received.messages.into_iter().map(|message| (connection, message)));
    }

    /// Starts a new incarnation of `end`. The other endpoint learns of it through membership.
    fn restart(&mut self, end: usize) {
        let incarnation = self.ends[end].incarnation + 1;
        let peer = self.ends[1 - end].incarnation;
        self.ends[end].incarnation = incarnation;
        self.ends[end].channel = channel(end, incarnation, peer, 1);
        self.ends[1 - end].channel = channel(1 - end, peer, incarnation, 1);
    }

    /// Asserts that the messages delivered in each connection are a prefix of those sent in it, and that connections do
    /// not interleave.
    fn check(&self) {
        for (end, endpoint) in self.ends.iter().enumerate() {
            let mut next: BTreeMap<Connection, usize> = BTreeMap::new();
            let mut newest = (0, 0, 0);
            for (connection, message) in &endpoint.delivered {
                let connection = *connection;
                assert!(connection >= newest, "a message of an older connection followed one of a newer connection");
                newest = connection;
                let index = next.entry(connection).or_default();
                let sent = self.sent.get(&(1 - end, connection)).map_or(&[][..], |sent| sent);
                assert_eq!(sent.get(*index), Some(message), "lost, repeated or out of order");
                *index += 1;
            }
        }
    }

    /// Runs the network without loss until both endpoints are idle.
    fn settle(&mut self) {
        for _ in 0..4000 {
            for end in 0..2 {
                self.poll(end);
            }
            while !self.in_transit.is_empty() {
                self.deliver(0, false);
            }
            let due = self.ends.iter().filter_map(|endpoint| endpoint.channel.next_deadline()).min();
            match due {
                None if self
                    .ends
                    .iter()
                    .all(|endpoint| endpoint.channel.is_open() && endpoint.channel.queued() == 0) =>
                {
                    return;
                }
                _ => self.now = self.now.max(due.unwrap_or(self.now)) + Duration::from_micros(100),
            }
        }
        panic!("the channel never becomes idle");
    }
}

#[derive(Clone, Debug)]
enum Step {
    Send(usize, usize),
    Poll(usize),
    Deliver(usize),
    Duplicate(usize),
    Lose(usize),
    Wait(u64),
    Reset(usize),
    Restart(usize),
    /// Sets the microseconds that 1000 bytes take on a serial line. `None` selects a network.
    Pace(usize, Option<u64>),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..2usize, prop_oneof![Just(0), 0..50usize, 900..4000usize]).prop_map(|(end, length)| Step::Send(end, length)),
        8 => (0..2usize).prop_map(Step::Poll),
        12 => any::<usize>().prop_map(Step::Deliver),
        3 => any::<usize>().prop_map(Step::Duplicate),
        3 => any::<usize>().prop_map(Step::Lose),
        4 => (1..60_000u64).prop_map(Step::Wait),
        1 => (0..2usize).prop_map(Step::Reset),
        1 => (0..2usize, prop::option::of(1..300_000u64)).prop_map(|(end, pace)| Step::Pace(end, pace)),
    ]
}

fn step_with_restarts() -> impl Strategy<Value = Step> {
    prop_oneof![30 => step(), 1 => (0..2usize).prop_map(Step::Restart)]
}

fn run(steps: Vec<Step>) -> Network {
    let mut net = Network::new();
    for step in steps {
        match step {
            Step::Send(end, length) => net.send(end, length),
            Step::Poll(end) => net.poll(end),
            Step::Deliver(index) => net.deliver(index, false),
            Step::Duplicate(index) => net.deliver(index, true),
            Step::Lose(index) if !net.in_transit.is_empty() => {
                drop(net.in_transit.remove(index % net.in_transit.len()))
            }
            Step::Lose(_) => {}
            Step::Wait(us) => net.now = net.now + Duration::from_micros(us),
            Step::Reset(end) => net.ends[end].channel.reset(),
            Step::Restart(end) => net.restart(end),
            Step::Pace(end, pace) => {
                net.ends[end].channel.set_serial_pace(net.now, pace.map(Duration::from_micros));
            }
        }
    }
    net.check();
    net
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    /// R-LEDGER-8: within a connection, messages arrive once and in order. Afterwards, both sides reopen the channel
    /// and deliver new messages.
    #[test]
    fn messages_arrive_once_and_in_order_in_each_connection(steps in prop::collection::vec(step_with_restarts(), 1..200)) {
        let mut net = run(steps);
        net.settle();
        net.check();

        let before = [net.ends[0].delivered.len(), net.ends[1].delivered.len()];
        for end in 0..2 {
            net.send(end, 2500);
        }
        net.settle();
        net.check();
        prop_assert_eq!([net.ends[0].delivered.len(), net.ends[1].delivered.len()], before.map(|count| count + 1));
    }

    /// Without a reset, no message is lost, whatever the network does.
    #[test]
    fn nothing_is_lost_without_a_reset(steps in prop::collection::vec(step(), 1..200)) {
        let steps = steps.into_iter().filter(|step| !matches!(step, Step::Reset(_))).collect();
        let mut net = run(steps);
        net.settle();
        net.check();
        for end in 0..2 {
            prop_assert_eq!(net.ends[end].delivered.len() as u64, net.ends[1 - end].sent);
            prop_assert_eq!(net.ends[end].opened, 1);
        }
    }

    /// A faulty peer that knows the key can neither crash the channel nor make it exceed its memory bound.
    #[test]
    fn arbitrary_segments_cause_no_panic(
        numbers in prop::collection::vec((any::<u64>(), any::<u64>(), 0..4u64, 0..4u64, any::<bool>(), 0..1200usize), 1..60),
    ) {
        let mut local = channel(0, 1, 1, 1);
        let mut out = vec![];
        for (number, acknowledged, session, to_session, last, length) in numbers {
            let segment = Segment {
                from: name(1), incarnation: Incarnation(1), to: name(0), to_incarnation: Incarnation(1),
                number: number >> (number % 64), acknowledged: acknowledged >> (acknowledged % 64), last,
                bytes: vec![0; length], session, to_session: Some(to_session), wants_response: last, write_counter: None,
            };
            local.receive(Timestamp(5), &segment);
            local.poll(Timestamp(5), &mut out);
        }
    }
}

/// Every short interleaving of the two handshakes and resets ends with an open channel.
#[test]
fn every_short_interleaving_of_handshakes_converges() {
    const MOVES: u32 = 6;
    const LENGTH: u32 = 6;
    for code in 0..MOVES.pow(LENGTH) {
        let mut net = Network::new();
        net.send(0, 0);
        net.send(1, 1500);

        for position in 0..LENGTH {
            match code / MOVES.pow(position) % MOVES {
                0 => net.poll(0),
                1 => net.poll(1),
                2 => net.deliver(0, false),
                3 => net.deliver(net.in_transit.len().wrapping_sub(1), true),
                4 => net.ends[0].channel.reset(),
                _ => net.ends[1].channel.reset(),
            }
            net.now = net.now + Duration::from_millis(15);
        }
        net.settle();
        net.check();
    }
}

/// A complete message is acknowledged at once, and a lost one is retransmitted after 20 ms.
#[test]
fn retransmits_after_20_ms_and_backs_off() {
    let mut net = Network::new();
    net.settle();
    net.send(0, 10);
    let start = net.now;
    net.poll(0);
    assert_eq!(net.in_transit.len(), 1);
    net.in_transit.clear();

    let mut waits = vec![];
    let mut before = start;
    for _ in 0..6 {
        net.now = net.ends[0].channel.next_deadline().expect("a retransmission is due");
        waits.push(net.now.since(before).as_millis());
        before = net.now;
        net.poll(0);
    }
    assert_eq!(waits, [20, 40, 80, 160, 200, 200]);

    net.deliver(0, false);
    net.poll(1);
    assert!(net.in_transit.iter().any(|(end, segment)| *end == 0 && segment.acknowledged == 1));
    net.settle();
    assert_eq!(net.ends[1].delivered.len(), 1, "six copies, one delivery");
}

/// Harm: with two paths, every copy is acknowledged on both, and acknowledgements keep a loaded daemon busy.
///
/// A copy on the other path is recognised by its arrival time. A retransmission shows that the acknowledgement was
/// lost, and is acknowledged at once.
#[test]
fn a_duplicate_on_another_path_is_not_acknowledged_again() {
    let mut net = Network::new();
    net.settle();
    net.send(0, 10);
    net.poll(0);
    let copy = net.in_transit[0].clone();
    net.deliver(0, false);
    net.poll(1);
    assert_eq!(net.in_transit.len(), 1, "the first copy is acknowledged");
    net.in_transit.clear();

    net.now = net.now + Duration::from_millis(9);
    net.in_transit.push(copy.clone());
    net.deliver(0, false);
    assert!(net.ends[1].channel.has_nothing_to_send(net.now), "the duplicate is not acknowledged");

    net.now = net.ends[0].channel.next_deadline().expect("the acknowledgement was lost");
    net.poll(0);
    net.deliver(0, false);
    net.poll(1);
    assert!(
        net.in_transit.iter().any(|(end, segment)| *end == 0 && segment.acknowledged == 1),
        "the retransmission is acknowledged"
    );
    net.settle();
    assert_eq!(net.ends[1].delivered.len(), 1, "three copies, one delivery");
}

/// Harm: a disk that has hung releases several seconds of messages at once, and acknowledging each of them on every
/// path keeps both daemons busy.
#[test]
fn a_burst_of_messages_is_acknowledged_together() {
    let mut net = Network::new();
    net.settle();
    (0..50).for_each(|_| net.send(0, 10));
    net.poll(0);

    let mut acks = 0;
    while net.in_transit.iter().any(|(end, _)| *end == 1) {
        net.deliver(0, false);
        net.poll(1);
        acks += net.in_transit.iter().filter(|(end, _)| *end == 0).count();
        net.in_transit.retain(|(end, _)| *end == 1);
    }

    assert_eq!(net.ends[1].delivered.len(), 50);
    assert!((1..=8).contains(&acks), "{acks} acknowledgements at the same time");
    net.now = net.ends[1].channel.next_deadline().expect("the rest is acknowledged");
    net.poll(1);
    assert_eq!(net.in_transit.iter().map(|(_, segment)| segment.acknowledged).collect::<Vec<_>>(), [50]);
}

/// When one side resets, the other reports a broken session.
#[test]
fn a_reset_ends_the_session_of_the_peer() {
    let mut net = Network::new();
    net.settle();
    net.ends[0].channel.reset();
    net.poll(0);
    let (_, segment) = net.in_transit.remove(0);
    let received = net.ends[1].channel.receive(net.now, &segment);
    assert_eq!(received.broken, Some(SessionBreak::PeerReset));
    net.settle();
    assert_eq!([net.ends[0].opened, net.ends[1].opened], [2, 2]);
}

/// The queue is bounded, and reports when it is full.
#[test]
fn the_queue_is_bounded() {
    let mut local = channel(0, 1, 1, 1);
    assert_eq!(local.send(vec![0; MAX_MESSAGE + 1]), Err(SendError::TooLong));
    let accepted = (0..100).take_while(|_| local.send(vec![0; MAX_FRAGMENT * 100]).is_ok()).count();
    assert!((30..42).contains(&accepted), "{accepted}");
    assert_eq!(local.send(vec![0; MAX_FRAGMENT * 100]), Err(SendError::Full));
    assert!(local.queued() <= MAX_QUEUED);
}

/// Late data of an ended session is not mistaken for data of the next one, although both name the same session of the
/// receiver.
#[test]
fn late_data_of_an_ended_session_is_dropped() {
    let mut net = Network::new();
    net.poll(1);
    net.deliver(0, false);
    net.poll(0);
    net.deliver(0, false);

    net.send(1, 0);
    net.poll(1);
    let late = net.in_transit.remove(0);
    assert_eq!((late.1.number, late.1.session, late.1.to_session), (1, 1, Some(1)));
    net.in_transit.clear();

    net.ends[1].channel.reset();
    net.poll(1);
    net.deliver(0, false);
    assert!(net.ends[0].channel.is_open() && net.ends[0].channel.session() == 1);

    net.in_transit.push(late);
    net.deliver(0, false);
    assert_eq!(net.ends[0].delivered, []);
    net.send(1, 3);
    net.settle();
    net.check();
    assert_eq!(net.ends[0].delivered.len(), 1);
}

/// R-WIRE-8: with a retransmission every 20 ms, a line of 9600 baud would carry only duplicates, and no acknowledgement
/// would arrive in time.
#[test]
fn a_slow_line_is_not_saturated_by_retransmissions() {
    let (pace, start) = (Duration::from_secs(1), Timestamp(1_000_000_000));
    let mut net = Network::new();
    net.settle();
    net.now = start;
    net.ends[0].channel.set_serial_pace(net.now, Some(pace));
    (0..6).for_each(|_| net.send(0, 900));

    let mut sent = vec![];
    while net.now.since(start) < Duration::from_secs(5) {
        net.poll(0);
        sent.extend(net.in_transit.drain(..).map(|(_, segment)| (net.now.since(start), segment.number)));
        net.now = net.ends[0].channel.next_deadline().expect("more to come").max(net.now + Duration::from_millis(1));
    }

    // Three fragments are sent without an acknowledgement. The first is retransmitted two seconds after it has left the
    // line.
    assert_eq!(sent.iter().map(|(_, number)| *number).collect::<Vec<_>>(), [1, 2, 3, 1]);
    let retransmitted_at = sent[3].0;
    assert!(
        (Duration::from_millis(2900)..Duration::from_millis(3100)).contains(&retransmitted_at),
        "{retransmitted_at:?}"
    );
    assert!(!net.ends[0].channel.is_idle());
    net.settle();
    assert_eq!(net.ends[1].delivered.len(), 6);
    assert!(net.ends.iter().all(|end| end.channel.is_idle()));
}

/// R-WIRE-7: data that would take seconds on a serial line is sent at once when a network path returns.
#[test]
fn data_queued_for_a_slow_line_is_sent_when_a_network_returns() {
    let mut net = Network::new();
    net.settle();
    net.ends[0].channel.set_serial_pace(net.now, Some(Duration::from_secs(1)));
    (0..10).for_each(|_| net.send(0, 900));
    net.poll(0);
    let sent_count = net.in_transit.len();
    assert!((1..5).contains(&sent_count), "{sent_count}");
    net.in_transit.clear();

    net.ends[0].channel.set_serial_pace(net.now, None);
    let before = net.now;
    net.settle();
    assert_eq!(net.ends[1].delivered.len(), 10);
    assert!(net.now.since(before) < Duration::from_secs(2), "{:?}", net.now.since(before));
}

/// A request need not be sent again while an earlier copy is still queued. Its sender checks that with `is_pending`.
#[test]
fn a_message_is_pending_until_it_is_acknowledged() {
    let mut net = Network::new();
    net.settle();
    let message = vec![5; MAX_FRAGMENT * 2 + 7];
    let other = [message.as_slice(), &[0]].concat();
    net.ends[0].channel.send(vec![5; 3]).expect("the queue has space");
    net.ends[0].channel.send(message.clone()).expect("the queue has space");
    let pending = |net: &Network| {
        [message.as_slice(), &other, &[5; 3], &[], &message[..MAX_FRAGMENT]]
            .map(|candidate| net.ends[0].channel.is_pending(candidate))
    };
    assert_eq!(pending(&net), [true, false, true, false, false]);

    let mut out = vec![];
    net.ends[0].channel.poll(net.now, &mut out);
    assert!(out.iter().all(|segment| net.ends[0].channel.is_first_transmission(segment)));
    assert_eq!(pending(&net), [true, false, true, false, false]);

    net.now = net.now + Duration::from_secs(1);
    let mut retransmitted = vec![];
    net.ends[0].channel.poll(net.now, &mut retransmitted);
    assert_eq!(retransmitted.len(), 1);
    assert!(!net.ends[0].channel.is_first_transmission(&retransmitted[0]));
    net.settle();
    assert_eq!(pending(&net), [false; 5]);
}
