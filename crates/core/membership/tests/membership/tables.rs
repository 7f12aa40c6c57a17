//! The transition tables of a peer and of a heartbeat path: the result of every event in every state.

use crate::samples;
use crate::table::{Cells, compare};
use hearth_membership::{LateCause, Liveness, Membership, MembershipParams, PeerEvent};
use hearth_types::{Incarnation, LinkId, NodeName, Timestamp};
use hearth_wire::PeerReport;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const KEEPALIVE_MS: u64 = 50;
const DEADTIME_MS: u64 = 500;
const LOCAL_INCARNATION: Incarnation = Incarnation(1);
const PEER_INCARNATION: Incarnation = Incarnation(2);
const NEXT_INCARNATION: Incarnation = Incarnation(3);
const OLD_INCARNATION: Incarnation = Incarnation(9);
const TEST_LINK: LinkId = LinkId(0);
const OTHER_LINK: LinkId = LinkId(1);

fn node_b() -> NodeName {
    NodeName::new("b")
}

/// Returns the name of a state in the table. The match is exhaustive, so a new state must be added to the table.
fn liveness_name(state: Liveness) -> &'static str {
    match state {
        Liveness::NeverSeen => "never seen",
        Liveness::Alive => "alive",
        Liveness::OneWay => "one-way",
        Liveness::Dead => "dead",
    }
}

/// Returns the name of an event in the table.
fn event_name(event: &PeerEvent) -> &'static str {
    match event {
        PeerEvent::Appeared { silence: None, .. } => "appeared",
        PeerEvent::Appeared { silence: Some(_), .. } => "appeared again",
        PeerEvent::Restarted { .. } => "restarted",
        PeerEvent::Returned { .. } => "returned",
        PeerEvent::Died { .. } => "died",
        PeerEvent::OneWay { .. } => "one-way",
        PeerEvent::TwoWay { .. } => "two-way",
        PeerEvent::Late { .. } => "late",
        PeerEvent::LateEnded { cause: LateCause::SenderStalled, .. } => "was late: it stalled",
        PeerEvent::LateEnded { cause: LateCause::ReceiverStalled, .. } => "was late: we stalled",
        PeerEvent::LateEnded { cause: LateCause::LinkLost, .. } => "was late: packets were lost",
        PeerEvent::LinkUp { .. } => "link up",
        PeerEvent::LinkDied { .. } => "link died",
        PeerEvent::DuplicateName { .. } => "cloned",
        PeerEvent::DuplicateGone { .. } => "clone gone",
    }
}

/// The local node, its clock, and the number of the last heartbeat of node b.
#[derive(Clone)]
struct TestNode {
    members: Membership,
    now: u64,
    peer_message_number: u64,
    events: Vec<PeerEvent>,
}

impl TestNode {
    fn new() -> TestNode {
        let ms = Duration::from_millis;
        let params = MembershipParams {
            local: NodeName::new("a"),
            incarnation: LOCAL_INCARNATION,
            peers: vec![node_b()],
            keepalive: ms(KEEPALIVE_MS),
            deadtime: ms(DEADTIME_MS),
            warntime: ms(DEADTIME_MS / 2),
            initdead: ms(4 * DEADTIME_MS),
        };
        TestNode { members: Membership::new(params, at_ms(0)), now: 0, peer_message_number: 0, events: Vec::new() }
    }

    fn advance_clock(&mut self, millis: u64) {
        self.now += millis;
        self.members.evaluate_timers(at_ms(self.now), &mut self.events);
    }

    /// Receives a heartbeat of node b. If it names the local incarnation, `report_age_ms` is the time since b last
    /// received a heartbeat.
    fn receive_heartbeat(&mut self, link: LinkId, incarnation: Incarnation, number: u64, report_age_ms: Option<u64>) {
        let last_received = self.members.next_message_number(at_ms(self.now));
        let report = report_age_ms.map(|age| PeerReport {
            node: NodeName::new("a"),
            incarnation: LOCAL_INCARNATION,
            last_received,
            age_us: age as u32 * 1000,
            live_link_mask: 1,
            acknowledged: Some(last_received),
            alive: None,
            rolled_back_from: None,
            granted_deadtime_ms: None,
        });
        let heartbeat = Arc::new(samples::heartbeat_of_b(incarnation, number, report));
        self.members.on_heartbeat(at_ms(self.now), at_ms(self.now), link, &heartbeat, &mut self.events);
    }

    fn receive_next(&mut self, report_age_ms: Option<u64>) {
        self.peer_message_number += 1;
        self.receive_heartbeat(TEST_LINK, PEER_INCARNATION, self.peer_message_number, report_age_ms);
    }

    fn after_heartbeats(mut self, count: u64) -> TestNode {
        for _ in 0..count {
            self.advance_clock(KEEPALIVE_MS);
            self.receive_next(Some(0));
        }
        self
    }

    fn after_silence(mut self, millis: u64) -> TestNode {
        self.advance_clock(millis);
        self
    }

    /// Node b keeps sending for `millis`, but reports an ever longer time since it last received a heartbeat.
    fn after_one_way_contact(mut self, millis: u64) -> TestNode {
        for age in (KEEPALIVE_MS..=millis).step_by(KEEPALIVE_MS as usize) {
            self.advance_clock(KEEPALIVE_MS);
            self.receive_next(Some(age));
        }
        self
    }

    fn with_duplicate(mut self) -> TestNode {
        self.restart_peer();
        for number in 1..=4 {
            self.receive_heartbeat(TEST_LINK, PEER_INCARNATION, self.peer_message_number + number, Some(0));
        }
        self
    }

    /// A new incarnation of node b proves that it is live, by echoing a heartbeat that was sent after it first
    /// appeared.
    fn restart_peer(&mut self) {
        self.receive_heartbeat(TEST_LINK, NEXT_INCARNATION, 1, None);
        self.receive_heartbeat(TEST_LINK, NEXT_INCARNATION, 2, Some(0));
        self.receive_heartbeat(TEST_LINK, NEXT_INCARNATION, 3, Some(0));
    }

    fn describe_peer(&self) -> String {
        let peer = self.members.peer(&node_b()).expect("configured");
        let late = if peer.is_alive() && self.is_late() { ", late" } else { "" };
        let duplicated = if peer.is_duplicated() { ", cloned" } else { "" };
        let incarnation_known =
            if peer.incarnation.is_some() && peer.liveness == Liveness::NeverSeen { ", a run known" } else { "" };
        format!("{}{late}{duplicated}{incarnation_known}", liveness_name(peer.liveness))
    }

    fn is_late(&self) -> bool {
        at_ms(self.now).since(self.members.silent_since(&node_b())) >= Duration::from_millis(DEADTIME_MS / 2)
    }

    fn describe_link(&self) -> &'static str {
        let peer = self.members.peer(&node_b()).expect("configured");
        match peer.links.get(&TEST_LINK) {
            None => "unknown",
            Some(link) if link.up => "up",
            Some(_) => "down",
        }
    }

    /// Describes the report about node b in the next local heartbeat.
    fn next_report(&mut self) -> String {
        let reports = self.members.build_peer_reports(at_ms(self.now), |_| true);
        match reports.first() {
            None => "not named".into(),
            Some(report) if report.acknowledged.is_some() => "vouched for".into(),
            Some(report) if report.age_us == u32::MAX => "named as a candidate".into(),
            Some(_) => "named".into(),
        }
    }
}

fn at_ms(ms: u64) -> Timestamp {
    Timestamp::ZERO + Duration::from_millis(1_000_000 + ms)
}

type ApplyEvent = fn(&mut TestNode);
type BoxedEvent = Box<dyn Fn(&mut TestNode)>;

const PEER_EVENTS: [(&str, ApplyEvent); 16] = [
    ("a heartbeat that heard us", |world| world.receive_next(Some(0))),
    ("a heartbeat that has not heard us for deadtime", |world| world.receive_next(Some(DEADTIME_MS))),
    ("a heartbeat that does not name us", |world| world.receive_next(None)),
    ("one that skips some numbers", |world| {
        world.peer_message_number += 3;
        world.receive_next(Some(0));
    }),
    ("the newest one again, on the other link", |world| {
        world.receive_heartbeat(OTHER_LINK, PEER_INCARNATION, world.peer_message_number.max(1), Some(0))
    }),
    ("the newest one again", |world| {
        world.receive_heartbeat(TEST_LINK, PEER_INCARNATION, world.peer_message_number.max(1), Some(0))
    }),
    ("the first one again", |world| world.receive_heartbeat(TEST_LINK, PEER_INCARNATION, 1, Some(0))),
    ("another run, that does not name us", |world| world.receive_heartbeat(TEST_LINK, NEXT_INCARNATION, 1, None)),
    ("another run, recorded: names us, heard nothing new", |world| {
        world.receive_heartbeat(TEST_LINK, OLD_INCARNATION, 700, Some(0));
    }),
    ("another run, that hears what we say", TestNode::restart_peer),
    ("a heartbeat of the run before", |world| {
        let old = match world.members.peer(&node_b()).and_then(|peer| peer.incarnation) {
            Some(NEXT_INCARNATION) => PEER_INCARNATION,
            _ => OLD_INCARNATION,
        };
        world.receive_heartbeat(TEST_LINK, old, world.peer_message_number + 1, Some(0));
    }),
    ("silence of warntime", |world| world.advance_clock(DEADTIME_MS / 2)),
    ("silence of deadtime", |world| world.advance_clock(DEADTIME_MS)),
    ("we stood still for deadtime", |world| {
        world.now += DEADTIME_MS;
        world.members.on_local_stall(at_ms(world.now), Duration::from_millis(DEADTIME_MS));
        world.advance_clock(0);
    }),
    ("all our links were dead, and are back", |world| world.members.restart_silence_timers(at_ms(world.now))),
    ("it is taken out of the list and put back", |world| {
        let params = |peers| MembershipParams {
            local: NodeName::new("a"),
            incarnation: LOCAL_INCARNATION,
            peers,
            keepalive: Duration::from_millis(KEEPALIVE_MS),
            deadtime: Duration::from_millis(DEADTIME_MS),
            warntime: Duration::from_millis(DEADTIME_MS / 2),
            initdead: Duration::from_millis(4 * DEADTIME_MS),
        };
        world.members.reconfigure(params(Vec::new()));
        world.members.reconfigure(params(vec![node_b()]));
    }),
];

/// Returns every state, each reached by the shortest sequence of events.
fn nodes_in_every_state() -> Vec<TestNode> {
    let candidate = || {
        let mut world = TestNode::new().after_silence(KEEPALIVE_MS);
        world.receive_heartbeat(TEST_LINK, PEER_INCARNATION, 1, None);
        world.peer_message_number = 1;
        world
    };
    let one_way_at_first = || {
        let mut world = TestNode::new().after_silence(2 * DEADTIME_MS);
        world.receive_next(Some(DEADTIME_MS));
        world
    };
    vec![
        TestNode::new().after_silence(KEEPALIVE_MS),
        TestNode::new().after_silence(5 * DEADTIME_MS),
        candidate(),
        one_way_at_first(),
        TestNode::new().after_heartbeats(1),
        TestNode::new().after_heartbeats(4),
        TestNode::new().after_heartbeats(4).after_silence(DEADTIME_MS / 2),
        TestNode::new().after_heartbeats(4).after_one_way_contact(DEADTIME_MS),
        TestNode::new().after_heartbeats(4).after_one_way_contact(DEADTIME_MS).after_silence(DEADTIME_MS),
        TestNode::new().after_heartbeats(4).after_silence(DEADTIME_MS),
        TestNode::new().after_heartbeats(4).with_duplicate(),
        TestNode::new().after_heartbeats(4).with_duplicate().after_silence(DEADTIME_MS / 2),
    ]
}

/// Compares every transition of a peer with the stored table: the new state, the emitted events, and the report about
/// the peer in the next heartbeat (R-MEM-2, R-MEM-3, R-MEM-5, R-WIRE-4).
#[test]
fn peer_transitions_match_the_table() {
    let mut cells = Cells::default();
    for world in nodes_in_every_state() {
        for (event, apply) in PEER_EVENTS {
            let mut next = world.clone();
            next.events.clear();
            let before = (world.describe_peer(), world.clone().next_report());
            apply(&mut next);
            let reported: Vec<&str> = next.events.iter().map(event_name).collect();

            let mut parts: Vec<String> = Vec::new();
            if next.describe_peer() != before.0 {
                parts.push(format!("-> {}", next.describe_peer()));
            }
            if !reported.is_empty() {
                parts.push(format!("[{}]", reported.join(", ")));
            }
            if next.next_report() != before.1 {
                parts.push(format!("({})", next.next_report()));
            }
            cells.note(&before.0, event, if parts.is_empty() { "-".into() } else { parts.join("  ") });
        }
    }

    for state in [Liveness::NeverSeen, Liveness::Alive, Liveness::OneWay, Liveness::Dead] {
        let name = liveness_name(state);
        assert!(
            cells.states().iter().any(|state_name| state_name.starts_with(name)),
            "{name}: the state is missing from the table"
        );
    }

    let head = "One peer as this node sees it (crates/core/membership): what comes of every event in every state.\n\
                -> the state after it, [reported changes], (what our next heartbeat says of it, if that is another).\n\
                Where there are several, something else decides: whether it was ever heard, and on which link.";
    compare("membership-peer.txt", head, &cells.print("-"));
}

/// Compares every transition of a heartbeat path with the stored table (R-MEM-4).
#[test]
fn path_transitions_match_the_table() {
    let renumber = |world: &mut TestNode, renumber: &[(LinkId, LinkId)]| {
        world.members.renumber_links(&renumber.iter().copied().collect::<BTreeMap<_, _>>());
    };
    let mut cells = Cells::default();
    let others = [
        TestNode::new().after_heartbeats(2),
        TestNode::new().after_heartbeats(3),
        TestNode::new().after_heartbeats(4).after_silence(DEADTIME_MS).after_heartbeats(2),
        TestNode::new().after_heartbeats(3).after_silence(DEADTIME_MS - 1),
    ];

    for world in nodes_in_every_state().into_iter().chain(others) {
        let renumbered: [(&str, BoxedEvent); 3] = [
            ("a reload keeps it", Box::new(move |world| renumber(world, &[(TEST_LINK, TEST_LINK)]))),
            ("a reload drops it", Box::new(move |world| renumber(world, &[]))),
            (
                "a reload gives its number to another",
                Box::new(move |world| renumber(world, &[(OTHER_LINK, TEST_LINK)])),
            ),
        ];
        let events = PEER_EVENTS.into_iter().map(|(event, apply)| (event, Box::new(apply) as BoxedEvent));
        for (event, apply) in events.chain(renumbered) {
            let mut next = world.clone();
            next.events.clear();
            apply(&mut next);
            let is_link_event = |event: &&PeerEvent| {
                matches!(event, PeerEvent::LinkUp { link: TEST_LINK, .. } | PeerEvent::LinkDied { link: TEST_LINK, .. })
            };
            let reported: Vec<&str> = next.events.iter().filter(is_link_event).map(event_name).collect();

            let mut parts: Vec<String> = Vec::new();
            if next.describe_link() != world.describe_link() {
                parts.push(format!("-> {}", next.describe_link()));
            }
            if !reported.is_empty() {
                parts.push(format!("[{}]", reported.join(", ")));
            }
            cells.note(world.describe_link(), event, if parts.is_empty() { "-".into() } else { parts.join("  ") });
        }
    }

    assert_eq!(cells.states(), ["down", "unknown", "up"]);
    let head = "One link to one peer (crates/core/membership): what comes of every event in every state, [reported changes].\n\
                Where there are several, something else decides: how many packets came in a row, and whether they count.";
    compare("membership-link.txt", head, &cells.print("-"));
}
