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
    sent_count: u64,
    delivered: Vec<(Connection, Vec<u8>)>,
    sessions_opened: usize,
}

/// Two endpoints and the segments between them. A segment stays in transit until the test delivers or drops it.
struct TestNetwork {
    now: Timestamp,
    endpoints: [Endpoint; 2],
    in_transit: Vec<(usize, Segment)>,
    /// The messages that each endpoint has sent in each connection, in order.
    sent: BTreeMap<(usize, Connection), Vec<Vec<u8>>>,
}

fn endpoint_name(end: usize) -> NodeName {
    NodeName::new(["alpha", "beta"][end])
}

fn new_channel(end: usize, local: u64, peer: u64, session: u64) -> Channel {
    Channel::new(endpoint_name(end), Incarnation(local), endpoint_name(1 - end), Incarnation(peer), session)
}

impl TestNetwork {
    fn new() -> TestNetwork {
        let end = |n: usize| Endpoint {
            channel: new_channel(n, 1, 1, 1),
            incarnation: 1,
            sent_count: 0,
            delivered: vec![],
            sessions_opened: 0,
        };
        TestNetwork { now: Timestamp(1), endpoints: [end(0), end(1)], in_transit: vec![], sent: BTreeMap::new() }
    }

    fn send(&mut self, end: usize, length: usize) {
        let peer = self.endpoints[1 - end].incarnation;
        let endpoint = &mut self.endpoints[end];
        endpoint.sent_count += 1;
        let mut message = endpoint.sent_count.to_be_bytes().to_vec();
        message.resize(8 + length, end as u8);

        let key = (end, (endpoint.incarnation, peer, endpoint.channel.session()));
        endpoint.channel.send(message.clone()).expect("the queue has space");
        self.sent.entry(key).or_default().push(message);
    }

    fn poll(&mut self, end: usize) {
        let mut out = vec![];
        self.endpoints[end].channel.poll(self.now, &mut out);
        self.in_transit.extend(out.into_iter().map(|segment| (1 - end, segment)));
    }

    fn deliver_segment(&mut self, index: usize, keep: bool) {
        if self.in_transit.is_empty() {
            return;
        }
        let index = index % self.in_transit.len();
        let (end, segment) = if keep { self.in_transit[index].clone() } else { self.in_transit.remove(index) };
        let endpoint = &mut self.endpoints[end];
        let received = endpoint.channel.receive(self.now, &segment);

        assert!(
            received.session_break.is_none() || received.messages.is_empty(),
            "a broken session delivered a message"
        );
        assert_ne!(received.session_break, Some(SessionBreak::ProtocolViolation), "both endpoints follow the protocol");
        endpoint.sessions_opened += usize::from(received.session_opened);
        let connection = (segment.incarnation.0, segment.to_incarnation.0, segment.session);
        endpoint.delivered.extend(received.messages.into_iter().map(|message| (connection, message)));
    }

    /// Starts a new incarnation of `end`, with a dormant channel. The other endpoint learns of it through membership, and
    /// its channel is dormant too if `end` is 0.
    fn restart_endpoint(&mut self, end: usize) {
        let incarnation = self.endpoints[end].incarnation + 1;
        let peer = self.endpoints[1 - end].incarnation;
        self.endpoints[end].incarnation = incarnation;
        self.endpoints[end].channel = new_channel(end, incarnation, peer, 1).throttled(4, true);
        self.endpoints[1 - end].channel = new_channel(1 - end, peer, incarnation, 1).throttled(1, end == 0);
    }

    /// Replaces the channel of `end`, as a node does whose peer has returned after a silence.
    fn replace_channel(&mut self, end: usize) {
        let (old, incarnation) = (&self.endpoints[end].channel, self.endpoints[end].incarnation);
        let new = new_channel(end, incarnation, old.peer_incarnation().0, old.session() + 1);
        self.endpoints[end].channel = new.throttled(4, old.is_dormant());
    }

    /// Asserts that the messages delivered in each connection are a prefix of those sent in it, and that connections do
    /// not interleave.
    fn assert_delivery_order(&self) {
        for (end, endpoint) in self.endpoints.iter().enumerate() {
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
    fn run_until_idle(&mut self) {
        for _ in 0..4000 {
            for end in 0..2 {
                self.poll(end);
            }
            while !self.in_transit.is_empty() {
                self.deliver_segment(0, false);
            }
            let due = self.endpoints.iter().filter_map(|endpoint| endpoint.channel.next_deadline()).min();
            match due {
                None if self.endpoints.iter().all(|endpoint| endpoint.channel.has_nothing_to_send(self.now)) => return,
                _ => self.now = self.now.max(due.unwrap_or(self.now)) + Duration::from_micros(100),
            }
        }
        panic!("the channel never becomes idle");
    }
}

#[derive(Clone, Debug)]
enum NetworkStep {
    Send(usize, usize),
    Poll(usize),
    Deliver(usize),
    Duplicate(usize),
    Lose(usize),
    Wait(u64),
    Reset(usize),
    Restart(usize),
    Replace(usize),
    /// Sets the microseconds that 1000 bytes take on a serial line. `None` selects a network.
    Pace(usize, Option<u64>),
}

fn arbitrary_step() -> impl Strategy<Value = NetworkStep> {
    prop_oneof![
        4 => (0..2usize, prop_oneof![Just(0), 0..50usize, 900..4000usize]).prop_map(|(end, length)| NetworkStep::Send(end, length)),
        8 => (0..2usize).prop_map(NetworkStep::Poll),
        12 => any::<usize>().prop_map(NetworkStep::Deliver),
        3 => any::<usize>().prop_map(NetworkStep::Duplicate),
        3 => any::<usize>().prop_map(NetworkStep::Lose),
        4 => (1..60_000u64).prop_map(NetworkStep::Wait),
        1 => (0..2usize).prop_map(NetworkStep::Reset),
        1 => (0..2usize, prop::option::of(1..300_000u64)).prop_map(|(end, pace)| NetworkStep::Pace(end, pace)),
    ]
}

fn step_with_restarts() -> impl Strategy<Value = NetworkStep> {
    prop_oneof![30 => arbitrary_step(), 1 => (0..2usize).prop_map(NetworkStep::Restart), 1 => (0..2usize).prop_map(NetworkStep::Replace)]
}

fn run_steps(steps: Vec<NetworkStep>) -> TestNetwork {
    let mut net = TestNetwork::new();
    for step in steps {
        match step {
            NetworkStep::Send(end, length) => net.send(end, length),
            NetworkStep::Poll(end) => net.poll(end),
            NetworkStep::Deliver(index) => net.deliver_segment(index, false),
            NetworkStep::Duplicate(index) => net.deliver_segment(index, true),
            NetworkStep::Lose(index) if !net.in_transit.is_empty() => {
                drop(net.in_transit.remove(index % net.in_transit.len()))
            }
            NetworkStep::Lose(_) => {}
            NetworkStep::Wait(us) => net.now = net.now + Duration::from_micros(us),
            NetworkStep::Reset(end) => net.endpoints[end].channel.reset(),
            NetworkStep::Restart(end) => net.restart_endpoint(end),
            NetworkStep::Replace(end) => net.replace_channel(end),
            NetworkStep::Pace(end, pace) => {
                net.endpoints[end].channel.set_serial_pace(net.now, pace.map(Duration::from_micros));
            }
        }
    }
    net.assert_delivery_order();
    net
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    /// R-LEDGER-8: within a connection, messages arrive once and in order. Afterwards, both sides reopen the channel
    /// and deliver new messages.
    #[test]
    fn messages_arrive_once_and_in_order_in_each_connection(steps in prop::collection::vec(step_with_restarts(), 1..200)) {
        let mut net = run_steps(steps);
        net.run_until_idle();
        net.assert_delivery_order();

        let before = [net.endpoints[0].delivered.len(), net.endpoints[1].delivered.len()];
        for end in 0..2 {
            net.send(end, 2500);
        }
        net.run_until_idle();
        net.assert_delivery_order();
        prop_assert_eq!([net.endpoints[0].delivered.len(), net.endpoints[1].delivered.len()], before.map(|count| count + 1));
    }

    /// Without a reset, no message is lost, whatever the network does.
    #[test]
    fn nothing_is_lost_without_a_reset(steps in prop::collection::vec(arbitrary_step(), 1..200)) {
        let steps = steps.into_iter().filter(|step| !matches!(step, NetworkStep::Reset(_))).collect();
        let mut net = run_steps(steps);
        net.run_until_idle();
        net.assert_delivery_order();
        for end in 0..2 {
            prop_assert_eq!(net.endpoints[end].delivered.len() as u64, net.endpoints[1 - end].sent_count);
            prop_assert_eq!(net.endpoints[end].sessions_opened, 1);
        }
    }

    /// A faulty peer that knows the key can neither crash the channel nor make it exceed its memory bound.
    #[test]
    fn arbitrary_segments_cause_no_panic(
        numbers in prop::collection::vec((any::<u64>(), any::<u64>(), 0..4u64, 0..4u64, any::<bool>(), 0..1200usize), 1..60),
    ) {
        let mut local = new_channel(0, 1, 1, 1);
        let mut out = vec![];
        for (number, acknowledged, session, to_session, ends_message, length) in numbers {
            let segment = Segment {
                from: endpoint_name(1), incarnation: Incarnation(1), to: endpoint_name(0), to_incarnation: Incarnation(1),
                number: number >> (number % 64), acknowledged: acknowledged >> (acknowledged % 64), ends_message,
                bytes: vec![0; length], is_encrypted: None, session, to_session: Some(to_session), wants_response: ends_message, write_counter: None,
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
        let mut net = TestNetwork::new();
        net.send(0, 0);
        net.send(1, 1500);

        for position in 0..LENGTH {
            match code / MOVES.pow(position) % MOVES {
                0 => net.poll(0),
                1 => net.poll(1),
                2 => net.deliver_segment(0, false),
                3 => net.deliver_segment(net.in_transit.len().wrapping_sub(1), true),
                4 => net.endpoints[0].channel.reset(),
                _ => net.endpoints[1].channel.reset(),
            }
            net.now = net.now + Duration::from_millis(15);
        }
        net.run_until_idle();
        net.assert_delivery_order();
    }
}

/// A complete message is acknowledged at once, and a lost one is retransmitted after 20 ms.
#[test]
fn retransmits_after_20_ms_and_backs_off() {
    let mut net = TestNetwork::new();
    net.run_until_idle();
    net.send(0, 10);
    let start = net.now;
    net.poll(0);
    assert_eq!(net.in_transit.len(), 1);
    net.in_transit.clear();

    let mut waits = vec![];
    let mut before = start;
    for _ in 0..6 {
        net.now = net.endpoints[0].channel.next_deadline().expect("a retransmission is due");
        waits.push(net.now.since(before).as_millis());
        before = net.now;
        net.poll(0);
    }
    assert_eq!(waits, [20, 40, 80, 160, 200, 200]);

    net.deliver_segment(0, false);
    net.poll(1);
    assert!(net.in_transit.iter().any(|(end, segment)| *end == 0 && segment.acknowledged == 1));
    net.run_until_idle();
    assert_eq!(net.endpoints[1].delivered.len(), 1, "six copies, one delivery");
}

/// Harm: the idle channels of a large cluster flood it, or a channel that is silent on one side never opens.
#[test]
fn a_dormant_channel_is_silent_until_either_side_has_a_message() {
    let mut net = TestNetwork::new();
    net.restart_endpoint(0);
    (0..2).for_each(|end| net.poll(end));
    assert!(net.in_transit.is_empty() && net.endpoints[0].channel.next_deadline().is_none());

    net.send(0, 10);
    let waits = [(); 6].map(|()| {
        net.poll(0);
        let due = net.endpoints[0].channel.next_deadline().expect("the handshake is repeated");
        due.since(std::mem::replace(&mut net.now, due)).as_millis()
    });
    assert_eq!(waits, [80, 160, 320, 640, 800, 800]);
    net.run_until_idle();
    assert_eq!(net.endpoints[1].delivered.len(), 1);
}

/// Harm: with two paths, every copy is acknowledged on both, and acknowledgements keep a loaded daemon busy.
///
/// The receiver recognises a copy from the other path because it arrives soon after the acknowledgement. A later
/// duplicate is a retransmission. It shows that the acknowledgement was lost, so it is acknowledged at once.
#[test]
fn a_duplicate_on_another_path_is_not_acknowledged_again() {
    let mut net = TestNetwork::new();
    net.run_until_idle();
    net.send(0, 10);
    net.poll(0);
    let copy = net.in_transit[0].clone();
    net.deliver_segment(0, false);
    net.poll(1);
    assert_eq!(net.in_transit.len(), 1, "the first copy is acknowledged");
    net.in_transit.clear();

    net.now = net.now + Duration::from_millis(9);
    net.in_transit.push(copy.clone());
    net.deliver_segment(0, false);
    assert!(net.endpoints[1].channel.has_nothing_to_send(net.now), "the duplicate is not acknowledged");

    net.now = net.endpoints[0].channel.next_deadline().expect("the acknowledgement was lost");
    net.poll(0);
    net.deliver_segment(0, false);
    net.poll(1);
    assert!(
        net.in_transit.iter().any(|(end, segment)| *end == 0 && segment.acknowledged == 1),
        "the retransmission is acknowledged"
    );
    net.run_until_idle();
    assert_eq!(net.endpoints[1].delivered.len(), 1, "three copies, one delivery");
}

/// Harm: a disk that has hung releases several seconds of messages at once, and acknowledging each of them on every
/// path keeps both daemons busy.
#[test]
fn a_burst_of_messages_is_acknowledged_together() {
    let mut net = TestNetwork::new();
    net.run_until_idle();
    (0..50).for_each(|_| net.send(0, 10));
    net.poll(0);

    let mut acks = 0;
    while net.in_transit.iter().any(|(end, _)| *end == 1) {
        net.deliver_segment(0, false);
        net.poll(1);
        acks += net.in_transit.iter().filter(|(end, _)| *end == 0).count();
        net.in_transit.retain(|(end, _)| *end == 1);
    }

    assert_eq!(net.endpoints[1].delivered.len(), 50);
    assert!((1..=8).contains(&acks), "{acks} acknowledgements at the same time");
    net.now = net.endpoints[1].channel.next_deadline().expect("the rest is acknowledged");
    net.poll(1);
    assert_eq!(net.in_transit.iter().map(|(_, segment)| segment.acknowledged).collect::<Vec<_>>(), [50]);
}

/// When one side resets, the other reports a broken session.
#[test]
fn a_reset_ends_the_session_of_the_peer() {
    let mut net = TestNetwork::new();
    net.run_until_idle();
    net.endpoints[0].channel.reset();
    net.poll(0);
    let (_, segment) = net.in_transit.remove(0);
    let received = net.endpoints[1].channel.receive(net.now, &segment);
    assert_eq!(received.session_break, Some(SessionBreak::PeerReset));
    net.run_until_idle();
    assert_eq!([net.endpoints[0].sessions_opened, net.endpoints[1].sessions_opened], [2, 2]);
}

/// The queue is bounded, and reports when it is full.
#[test]
fn the_queue_is_bounded() {
    let mut local = new_channel(0, 1, 1, 1);
    assert_eq!(local.send(vec![0; MAX_MESSAGE + 1]), Err(SendError::TooLong));
    let accepted = (0..100).take_while(|_| local.send(vec![0; MAX_FRAGMENT * 100]).is_ok()).count();
    assert!((30..42).contains(&accepted), "{accepted}");
    assert_eq!(local.send(vec![0; MAX_FRAGMENT * 100]), Err(SendError::Full));
    assert!(local.queued_bytes() <= MAX_QUEUED);
}

/// Late data of an ended session is not mistaken for data of the next one, although both name the same session of the
/// receiver.
#[test]
fn late_data_of_a_closed_session_is_dropped() {
    let mut net = TestNetwork::new();
    net.poll(1);
    net.deliver_segment(0, false);
    net.poll(0);
    net.deliver_segment(0, false);

    net.send(1, 0);
    net.poll(1);
    let late = net.in_transit.remove(0);
    assert_eq!((late.1.number, late.1.session, late.1.to_session), (1, 1, Some(1)));
    net.in_transit.clear();

    net.endpoints[1].channel.reset();
    net.poll(1);
    net.deliver_segment(0, false);
    assert!(net.endpoints[0].channel.is_open() && net.endpoints[0].channel.session() == 1);

    net.in_transit.push(late);
    net.deliver_segment(0, false);
    assert_eq!(net.endpoints[0].delivered, []);
    net.send(1, 3);
    net.run_until_idle();
    net.assert_delivery_order();
    assert_eq!(net.endpoints[0].delivered.len(), 1);
}

/// Retransmissions must be paced on a serial line (R-WIRE-8). With one every 20 ms, a line of 9600 baud would carry
/// only duplicates, and no acknowledgement would arrive in time.
#[test]
fn slow_serial_line_is_not_saturated_by_retransmissions() {
    let (pace, start) = (Duration::from_secs(1), Timestamp(1_000_000_000));
    let mut net = TestNetwork::new();
    net.run_until_idle();
    net.now = start;
    net.endpoints[0].channel.set_serial_pace(net.now, Some(pace));
    (0..6).for_each(|_| net.send(0, 900));

    let mut sent = vec![];
    while net.now.since(start) < Duration::from_secs(5) {
        net.poll(0);
        sent.extend(net.in_transit.drain(..).map(|(_, segment)| (net.now.since(start), segment.number)));
        net.now =
            net.endpoints[0].channel.next_deadline().expect("more to come").max(net.now + Duration::from_millis(1));
    }

    // Three fragments are sent without an acknowledgement. The first is retransmitted two seconds after its
    // transmission on the serial line has completed.
    assert_eq!(sent.iter().map(|(_, number)| *number).collect::<Vec<_>>(), [1, 2, 3, 1]);
    let retransmitted_at = sent[3].0;
    assert!(
        (Duration::from_millis(2900)..Duration::from_millis(3100)).contains(&retransmitted_at),
        "{retransmitted_at:?}"
    );
    assert!(!net.endpoints[0].channel.is_idle());
    net.run_until_idle();
    assert_eq!(net.endpoints[1].delivered.len(), 6);
    assert!(net.endpoints.iter().all(|end| end.channel.is_idle()));
}

/// R-WIRE-7: data that would take seconds on a serial line is sent at once when a network path returns.
#[test]
fn data_queued_for_a_slow_line_is_sent_when_a_network_returns() {
    let mut net = TestNetwork::new();
    net.run_until_idle();
    net.endpoints[0].channel.set_serial_pace(net.now, Some(Duration::from_secs(1)));
    (0..10).for_each(|_| net.send(0, 900));
    net.poll(0);
    let sent_count = net.in_transit.len();
    assert!((1..5).contains(&sent_count), "{sent_count}");
    net.in_transit.clear();

    net.endpoints[0].channel.set_serial_pace(net.now, None);
    let before = net.now;
    net.run_until_idle();
    assert_eq!(net.endpoints[1].delivered.len(), 10);
    assert!(net.now.since(before) < Duration::from_secs(2), "{:?}", net.now.since(before));
}

/// A request need not be sent again while an earlier copy is still queued. Its sender checks that with `is_pending`.
#[test]
fn a_message_is_pending_until_it_is_acknowledged() {
    let mut net = TestNetwork::new();
    net.run_until_idle();
    let message = vec![5; MAX_FRAGMENT * 2 + 7];
    let other = [message.as_slice(), &[0]].concat();
    net.endpoints[0].channel.send(vec![5; 3]).expect("the queue has space");
    net.endpoints[0].channel.send(message.clone()).expect("the queue has space");
    let pending = |net: &TestNetwork| {
        [message.as_slice(), &other, &[5; 3], &[], &message[..MAX_FRAGMENT]]
            .map(|candidate| net.endpoints[0].channel.is_pending(candidate))
    };
    assert_eq!(pending(&net), [true, false, true, false, false]);

    let mut out = vec![];
    net.endpoints[0].channel.poll(net.now, &mut out);
    assert!(out.iter().all(|segment| net.endpoints[0].channel.is_first_transmission(segment)));
    assert_eq!(pending(&net), [true, false, true, false, false]);

    net.now = net.now + Duration::from_secs(1);
    let mut retransmitted = vec![];
    net.endpoints[0].channel.poll(net.now, &mut retransmitted);
    assert_eq!(retransmitted.len(), 1);
    assert!(!net.endpoints[0].channel.is_first_transmission(&retransmitted[0]));
    net.run_until_idle();
    assert_eq!(pending(&net), [false; 5]);
}

/// Harm: data travels in clear text; or a node that is not upgraded yet gets data that it cannot read.
#[test]
fn data_is_encrypted_from_the_first_fragment_unless_the_peer_cannot_decrypt() {
    for can_decrypt in [true, false] {
        let (now, mut ends) = (Timestamp(1), [new_channel(0, 1, 1, 1), new_channel(1, 1, 1, 1)]);
        let mut flags = Vec::new();
        for from in [0, 1].repeat(4) {
            let _ = ends[0].send(b"password".to_vec());
            let mut segments = Vec::new();
            ends[from].poll(now, &mut segments);
            for mut segment in segments {
                flags.extend(segment.is_encrypted.filter(|_| !segment.bytes.is_empty()));
                segment.is_encrypted.take_if(|_| from == 1 && !can_decrypt);
                ends[1 - from].receive(now, &segment);
            }
        }
        assert!(!flags.is_empty() && flags.iter().all(|flag| *flag == can_decrypt), "{flags:?}");
    }
}
