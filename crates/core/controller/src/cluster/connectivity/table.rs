//! Table tests for carriers and ping nodes, which apply every event to every state.

use super::{Connectivity, PingTarget};
use crate::Carrier;
use crate::table::{Cells, compare};
use hearth_types::{ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const CARRIER_GRACE: Duration = Duration::from_millis(50);
const LEASE_DURATION: Duration = Duration::from_millis(1600);
const DEADPING: Duration = Duration::from_secs(2);
const ETH0: &str = "eth0";

/// A node with one interface, which carries the only heartbeat path and one virtual IP.
#[derive(Clone)]
struct ConnectivityFixture {
    connectivity: Connectivity,
    now: Timestamp,
    /// True if the node holds the virtual IP.
    is_held: bool,
}

impl ConnectivityFixture {
    fn new(is_held: bool) -> ConnectivityFixture {
        let connectivity = Connectivity {
            ports: BTreeMap::new(),
            address_interfaces: BTreeMap::from([(test_address(), Some(ETH0.to_owned()))]).into(),
            kept_addresses: BTreeSet::new(),
            last_resort_addresses: BTreeSet::new(),
            targets: ["one", "two"]
                .map(|name| PingTarget { name: name.into(), answered_sent_at: None, addresses: Vec::new() })
                .into(),
            member_addresses: BTreeMap::new(),
            member_targets: BTreeSet::new(),
            nodes: Vec::new(),
            virtual_ips: BTreeSet::new(),
            majority_since: None,
            path_interfaces: BTreeSet::from([ETH0.to_owned()]),
            has_no_open_path: false,
            third_machines: Default::default(),
            probes: Default::default(),
            scripts: Default::default(),
            awaited: Default::default(),
            foreign: Default::default(),
            peer_faults: BTreeMap::new(),
        };
        ConnectivityFixture { connectivity, now: Timestamp(1_000_000_000_000), is_held }
    }

    fn report_carrier(mut self, carrier: Carrier) -> ConnectivityFixture {
        // A real node does the same for every carrier report.
        if self.connectivity.on_carrier_changed(self.now, ETH0, carrier, CARRIER_GRACE) && carrier == Carrier::Up {
            let is_held = self.is_held;
            self.connectivity.on_carrier_restored(ETH0, |_| is_held);
        }
        self
    }

    fn advance_time(mut self, duration: Duration) -> ConnectivityFixture {
        self.now = self.now + duration;
        let is_held = self.is_held;
        self.connectivity.prune_kept_addresses(self.now, |_| is_held);
        self
    }

    fn remove_address(mut self) -> ConnectivityFixture {
        self.is_held = false;
        self.advance_time(Duration::ZERO)
    }

    /// Drops the carrier for the given time, and then restores it.
    fn flap_carrier(self, down_for: Duration) -> ConnectivityFixture {
        self.report_carrier(Carrier::Down).advance_time(down_for).report_carrier(Carrier::Up)
    }

    fn ping_reply(mut self, target: &str, age: Duration) -> ConnectivityFixture {
        let sent_at = self.now.saturating_sub(age);
        self.connectivity.on_ping_reply(self.now, (target, None), sent_at, LEASE_DURATION);
        self
    }

    /// Describes the conclusions that the node draws from its carrier.
    fn describe_carrier(&self) -> String {
        let held: BTreeSet<ResourceId> = self.is_held.then(test_address).into_iter().collect();
        let unservable = !self.connectivity.unservable_resources(self.now, CARRIER_GRACE).is_empty();
        let is_withdrawn = !self.connectivity.addresses_without_carrier(self.now, LEASE_DURATION).is_empty();
        let isolated = self.connectivity.is_isolated(self.now, &held, LEASE_DURATION);
        assert!(!isolated || !self.connectivity.has_carrier(&held), "isolated with a carrier");

        let mut parts = vec![match (unservable, self.is_held) {
            (false, true) => "the address stays",
            (false, false) => "the address may come",
            (true, true) => "the address should go elsewhere",
            (true, false) => "the address may not come",
        }];
        parts.extend(is_withdrawn.then_some("it is withdrawn"));
        parts.extend(isolated.then_some("isolated"));
        self.with_deadline(parts.join(", "))
    }

    fn describe_pings(&self) -> String {
        let (reached, total) = self.connectivity.ping_counts(self.now, DEADPING);
        let favoured = match self.connectivity.ping_majority_until(LEASE_DURATION).filter(|end| self.now < *end) {
            Some(end) => format!(
                "favoured for {} ms more, since {} ms",
                end.since(self.now).as_millis(),
                self.connectivity.ping_majority_duration(self.now, LEASE_DURATION).as_millis()
            ),
            None => "not favoured".to_owned(),
        };
        self.with_deadline(format!("reaches {reached} of {total}, {favoured}"))
    }

    /// Appends the next deadline, before which the passage of time alone changes nothing.
    fn with_deadline(&self, text: String) -> String {
        match self.connectivity.next_deadline(self.now, CARRIER_GRACE, LEASE_DURATION, DEADPING) {
            Some(at) => format!("{text}; looks again in {} ms", at.since(self.now).as_millis()),
            None => text,
        }
    }
}

fn test_address() -> ResourceId {
    "ip".into()
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

type Transition = fn(ConnectivityFixture) -> ConnectivityFixture;

const CARRIER_EVENTS: [(&str, Transition); 8] = [
    ("it is lost", |fixture| fixture.report_carrier(Carrier::Down)),
    ("it is there", |fixture| fixture.report_carrier(Carrier::Up)),
    ("it says nothing any more (bridge, driver)", |fixture| fixture.report_carrier(Carrier::Unknown)),
    ("the address leaves", ConnectivityFixture::remove_address),
    ("carrier_grace (50 ms) passes", |fixture| fixture.advance_time(CARRIER_GRACE)),
    ("a lease (1.6 s) passes", |fixture| fixture.advance_time(LEASE_DURATION)),
    ("10 s pass", |fixture| fixture.advance_time(ms(10_000))),
    ("11 min pass", |fixture| fixture.advance_time(ms(660_000))),
];

/// Checks how a node reacts to each carrier event in each carrier state (R-MEM-7).
#[test]
fn carrier_transitions_match_the_table() {
    let up = || ConnectivityFixture::new(true).report_carrier(Carrier::Up);
    let away = || ConnectivityFixture::new(false).report_carrier(Carrier::Up);
    let flapped = |fixture: ConnectivityFixture, times: usize| {
        (0..times).fold(fixture, |fixture, _| fixture.flap_carrier(ms(1000)).advance_time(ms(1000)))
    };
    let states = [
        ("01 nothing was said of it yet", ConnectivityFixture::new(true)),
        ("02 there", up()),
        ("03 there, link state unknown", ConnectivityFixture::new(true).report_carrier(Carrier::Unknown)),
        ("04 lost a moment ago", up().report_carrier(Carrier::Down).advance_time(ms(20))),
        ("05 lost for half a lease", up().report_carrier(Carrier::Down).advance_time(LEASE_DURATION / 2)),
        ("06 lost for a lease", up().report_carrier(Carrier::Down).advance_time(LEASE_DURATION)),
        ("07 not there from the start", ConnectivityFixture::new(false).report_carrier(Carrier::Down)),
        ("08 back after less than carrier_grace", up().flap_carrier(ms(20))),
        ("09 back after a second, the address stayed", up().flap_carrier(ms(1000))),
        ("10 back after a second, the address is elsewhere", away().flap_carrier(ms(1000))),
        ("11 back since a second, the address is elsewhere", away().flap_carrier(ms(1000)).advance_time(ms(1000))),
        ("12 back for the fifth time, the address is elsewhere", flapped(away(), 4).flap_carrier(ms(1000))),
        ("13 back for the fifth time, the address stayed", flapped(up(), 4).flap_carrier(ms(1000))),
    ];

    let mut cells = Cells::default();
    for (state, fixture) in states {
        cells.note(state, "(is)", fixture.describe_carrier());
        for (event, transition) in CARRIER_EVENTS {
            cells.note(state, event, transition(fixture.clone()).describe_carrier());
        }
    }

    let header = "One interface of a node, which carries its link and an address (crates/core/controller/src/cluster/connectivity).";
    compare("carrier.txt", header, &cells.print("-"));
}

const PING_EVENTS: [(&str, Transition); 6] = [
    ("one answers what was sent 100 ms ago", |fixture| fixture.ping_reply("one", ms(100))),
    ("two answers what was sent 100 ms ago", |fixture| fixture.ping_reply("two", ms(100))),
    ("two answers what was sent a lease ago", |fixture| fixture.ping_reply("two", LEASE_DURATION)),
    ("a target of before answers", |fixture| fixture.ping_reply("three", ms(100))),
    ("half a lease passes", |fixture| fixture.advance_time(LEASE_DURATION / 2)),
    ("2 s pass", |fixture| fixture.advance_time(ms(2000))),
];

/// Checks how a node reacts to each ping event in each state of its ping targets (R-MEM-9).
#[test]
fn ping_transitions_match_the_table() {
    let both = || ConnectivityFixture::new(false).ping_reply("one", ms(0)).ping_reply("two", ms(0));
    let states = [
        ("01 none has answered yet", ConnectivityFixture::new(false)),
        ("02 one has answered", ConnectivityFixture::new(false).ping_reply("one", ms(0))),
        ("03 both have answered", both()),
        ("04 both had answered half a lease ago", both().advance_time(LEASE_DURATION / 2)),
        (
            "05 both answer again and again",
            both().advance_time(LEASE_DURATION / 2).ping_reply("one", ms(0)).ping_reply("two", ms(0)),
        ),
        ("06 one answers, two is silent for a lease", both().advance_time(LEASE_DURATION).ping_reply("one", ms(0))),
        ("07 both are silent for longer than deadping", both().advance_time(ms(3000))),
    ];

    let mut cells = Cells::default();
    for (state, fixture) in states {
        cells.note(state, "(is)", fixture.describe_pings());
        for (event, transition) in PING_EVENTS {
            cells.note(state, event, transition(fixture.clone()).describe_pings());
        }
    }

    let header = "Two ping targets (crates/core/controller/src/cluster/connectivity): lease 1.6 s, deadping 2 s. Favoured: more than half have\n\
                answered what was sent within a lease (`tiebreaker ping`).";
    compare("ping.txt", header, &cells.print("-"));
}
