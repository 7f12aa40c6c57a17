//! Tests which packets make a peer alive or late, including replays and duplicated names.
//!
//! In one file: this is a flat list of independent tests.

use crate::samples;
use hearth_membership::{LateCause, Liveness, Membership, MembershipParams, PeerEvent};
use hearth_types::{Incarnation, LinkId, MembershipGeneration, MessageNumber, NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus, PeerReport};
use std::sync::Arc;
use std::time::Duration;

const LOCAL_INCARNATION: Incarnation = Incarnation(1);
const PEER_INCARNATION: Incarnation = Incarnation(77);
const TEST_PATH: LinkId = LinkId(0);

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn at_ms(ms: u64) -> Timestamp {
    Timestamp(ms * 1_000_000)
}

fn node_b() -> NodeName {
    NodeName::new("b")
}

fn new_membership() -> Membership {
    let params = MembershipParams {
        local: NodeName::new("a"),
        incarnation: LOCAL_INCARNATION,
        peers: vec![node_b()],
        keepalive: ms(50),
        deadtime: ms(500),
        warntime: ms(250),
        initdead: ms(2000),
    };
    Membership::new(params, at_ms(1000))
}

/// Returns a heartbeat of node b. It reports that b received message `echoed` from the local incarnation
/// `named_incarnation`, and that this was `age` ago.
fn peer_heartbeat(
    incarnation: Incarnation,
    number: u64,
    named_incarnation: Incarnation,
    echoed: u64,
    age: Duration,
) -> Heartbeat {
    let report = PeerReport {
        node: NodeName::new("a"),
        incarnation: named_incarnation,
        last_received: MessageNumber(echoed),
        age_us: age.as_micros() as u32,
        live_link_mask: 1,
        acknowledged: Some(MessageNumber(echoed)),
        alive: None,
        rolled_back_from: None,
        granted_deadtime_ms: None,
    };
    Heartbeat {
        generation: Some(MembershipGeneration(1)),
        ..samples::heartbeat_of_b(incarnation, number, Some(report))
    }
}

/// Exchanges heartbeats with node b once per `keepalive`, from `from` until `until` (in milliseconds).
fn exchange_heartbeats(members: &mut Membership, from: u64, until: u64, number: &mut u64) -> Vec<PeerEvent> {
    let mut events = Vec::new();
    let mut now = from;
    while now <= until {
        let sent = members.next_message_number(at_ms(now));
        *number += 1;
        members.on_heartbeat(
            at_ms(now),
            at_ms(now),
            TEST_PATH,
            &peer_heartbeat(PEER_INCARNATION, *number, LOCAL_INCARNATION, sent.0, ms(0)).into(),
            &mut events,
        );
        members.evaluate_timers(at_ms(now), &mut events);
        now += 50;
    }
    events
}

fn receive_heartbeat(members: &mut Membership, now: u64, heartbeat: &Heartbeat) -> (bool, Vec<PeerEvent>) {
    let mut events = Vec::new();
    let fresh = members.on_heartbeat(at_ms(now), at_ms(now), TEST_PATH, &Arc::new(heartbeat.clone()), &mut events);
    (fresh, events)
}

fn advance_timers(members: &mut Membership, now: u64) -> Vec<PeerEvent> {
    let mut events = Vec::new();
    members.evaluate_timers(at_ms(now), &mut events);
    events
}

#[test]
fn a_peer_that_does_not_name_this_incarnation_is_ignored() {
    // Such a heartbeat must be ignored, or a replay of an old incarnation would revive a dead peer (R-WIRE-4).
    let mut members = new_membership();
    members.next_message_number(at_ms(1000));
    let (fresh, _) =
        receive_heartbeat(&mut members, 1001, &peer_heartbeat(PEER_INCARNATION, 1, Incarnation(9), 40, ms(0)));
    assert!(!fresh);
    assert!(!members.is_alive(&node_b()));

    // The next local heartbeat names the peer's incarnation, so that the peer can respond.
    let reports = members.build_peer_reports(at_ms(1010), |_| true);
    assert_eq!(reports[0].incarnation, PEER_INCARNATION);
    assert_eq!(reports[0].acknowledged, None);

    let (fresh, events) =
        receive_heartbeat(&mut members, 1020, &peer_heartbeat(PEER_INCARNATION, 2, LOCAL_INCARNATION, 1, ms(0)));
    assert!(fresh && members.is_alive(&node_b()));
    assert!(matches!(events[..], [PeerEvent::Appeared { silence: None, .. }]), "{events:?}");
}

#[test]
fn a_repeated_packet_is_not_a_sign_of_life() {
    // A replayed heartbeat must not postpone the death of its sender (R-WIRE-4).
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 2000, &mut number);
    let old = peer_heartbeat(PEER_INCARNATION, number, LOCAL_INCARNATION, 1, ms(0));
    let (fresh, _) = receive_heartbeat(&mut members, 2300, &old);
    assert!(!fresh);
    assert!(advance_timers(&mut members, 2500).iter().any(|event| matches!(event, PeerEvent::Died { .. })));
}

#[test]
fn a_replaced_incarnation_is_ignored() {
    // After the peer has restarted, heartbeats of its previous incarnation are rejected (R-WIRE-4).
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let new = Incarnation(78);
    assert!(!receive_heartbeat(&mut members, 1590, &peer_heartbeat(new, 1, LOCAL_INCARNATION, 0, ms(0))).0);
    let challenge = members.next_message_number(at_ms(1591));
    let (fresh, events) =
        receive_heartbeat(&mut members, 1600, &peer_heartbeat(new, 2, LOCAL_INCARNATION, challenge.0, ms(0)));
    assert!(fresh);
    assert!(events.contains(&PeerEvent::Restarted {
        node: node_b(),
        old: PEER_INCARNATION,
        new,
        was_dead_or_leaving: false
    }));

    for later in [1610, 2200, 9000] {
        let (fresh, events) = receive_heartbeat(
            &mut members,
            later,
            &peer_heartbeat(PEER_INCARNATION, number + later, LOCAL_INCARNATION, 6, ms(0)),
        );
        assert!(!fresh, "at {later}");
        assert!(!events.iter().any(|event| matches!(event, PeerEvent::Restarted { .. })));
    }
    assert_eq!(members.peer(&node_b()).and_then(|peer| peer.incarnation), Some(new));
}

#[test]
fn two_hosts_with_one_name_are_not_acknowledged() {
    // While two live incarnations use one node name, neither is acknowledged (R-WIRE-4).
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let new = Incarnation(78);
    let mut seen = Vec::new();
    for i in 1..6u64 {
        let now = 1500 + i * 50;
        let sent = members.next_message_number(at_ms(now));
        seen.extend(receive_heartbeat(&mut members, now, &peer_heartbeat(new, i, LOCAL_INCARNATION, sent.0, ms(0))).1);
        seen.extend(
            receive_heartbeat(
                &mut members,
                now + 1,
                &peer_heartbeat(PEER_INCARNATION, number + i, LOCAL_INCARNATION, sent.0, ms(0)),
            )
            .1,
        );
    }

    assert!(seen.contains(&PeerEvent::DuplicateName { node: node_b() }), "{seen:?}");
    assert_eq!(members.acked_heartbeat_sent_at(&node_b()), None);
    assert_eq!(members.build_peer_reports(at_ms(1800), |_| true)[0].acknowledged, None);
    let later_events = advance_timers(&mut members, 2400);
    assert!(later_events.contains(&PeerEvent::DuplicateGone { node: node_b() }), "{later_events:?}");
}

/// Runs two incarnations of node b until 2000 ms. The second incarnation replaces the first, but the first keeps
/// sending and receiving heartbeats. Returns the last heartbeat of the first incarnation.
fn run_duplicate_incarnations(members: &mut Membership) -> Heartbeat {
    let mut number = 0;
    exchange_heartbeats(members, 1000, 1500, &mut number);
    let second = Incarnation(78);
    let mut last = peer_heartbeat(PEER_INCARNATION, 0, LOCAL_INCARNATION, 0, ms(0));
    for i in 1..=10u64 {
        let now = 1500 + i * 50;
        let sent = members.next_message_number(at_ms(now));
        receive_heartbeat(members, now, &peer_heartbeat(second, i, LOCAL_INCARNATION, sent.0, ms(0)));
        last = peer_heartbeat(PEER_INCARNATION, number + i, LOCAL_INCARNATION, sent.0, ms(0));
        receive_heartbeat(members, now + 1, &last);
        advance_timers(members, now + 1);
    }
    assert_eq!(members.peer(&node_b()).and_then(|peer| peer.incarnation), Some(second));
    last
}

#[test]
fn a_replaced_incarnation_is_restored_when_its_duplicate_dies() {
    // R-WIRE-4: once the duplicate is gone, an incarnation that answers a new challenge cannot be a replay.
    let mut members = new_membership();
    let last = run_duplicate_incarnations(&mut members);
    let mut seen = Vec::new();
    let mut number = last.number.0;
    for now in (2050..=2700).step_by(50) {
        let sent = members.next_message_number(at_ms(now));
        number += 1;
        let (fresh, events) = receive_heartbeat(
            &mut members,
            now,
            &peer_heartbeat(PEER_INCARNATION, number, LOCAL_INCARNATION, sent.0, ms(0)),
        );
        assert!(!fresh || now > 2500, "the duplicate may still be alive at {now}");
        seen.extend(events);
        seen.extend(advance_timers(&mut members, now));
    }

    assert!(
        !seen.iter().any(|event| matches!(event, PeerEvent::Died { .. })),
        "a live peer was declared dead: {seen:?}"
    );
    assert!(
        seen.contains(&PeerEvent::Returned { node: node_b(), old: Incarnation(78), new: PEER_INCARNATION }),
        "{seen:?}"
    );
    assert!(seen.contains(&PeerEvent::DuplicateGone { node: node_b() }), "{seen:?}");
    assert!(members.is_alive(&node_b()));
    assert!(members.build_peer_reports(at_ms(2700), |_| true)[0].acknowledged.is_some());

    // The duplicate now counts as replaced, and is ignored in turn.
    let newest = members.next_message_number(at_ms(2700));
    let (fresh, _) =
        receive_heartbeat(&mut members, 2701, &peer_heartbeat(Incarnation(78), 11, LOCAL_INCARNATION, newest.0, ms(0)));
    assert!(!fresh);
}

#[test]
fn a_replaced_incarnation_is_restored_after_both_were_silent() {
    // A replaced incarnation can revive a dead peer, but only by answering a new challenge (R-WIRE-4).
    let mut members = new_membership();
    let last = run_duplicate_incarnations(&mut members);
    assert!(advance_timers(&mut members, 2600).iter().any(|event| matches!(event, PeerEvent::Died { .. })));
    assert!(
        !receive_heartbeat(
            &mut members,
            3000,
            &peer_heartbeat(PEER_INCARNATION, last.number.0 + 1, LOCAL_INCARNATION, 0, ms(0))
        )
        .0
    );
    let challenge = members.next_message_number(at_ms(3001));
    let (fresh, events) = receive_heartbeat(
        &mut members,
        3050,
        &peer_heartbeat(PEER_INCARNATION, last.number.0 + 2, LOCAL_INCARNATION, challenge.0, ms(0)),
    );
    assert!(fresh && members.is_alive(&node_b()), "{events:?}");
    // A packet from before the return is no longer a sign of life.
    let (fresh, _) = receive_heartbeat(
        &mut members,
        3060,
        &peer_heartbeat(PEER_INCARNATION, last.number.0 + 1, LOCAL_INCARNATION, challenge.0, ms(0)),
    );
    assert!(
        members.peer(&node_b()).is_some_and(|peer| peer.last_received_at == at_ms(3050)),
        "an old packet counted as a sign of life: {fresh}"
    );
}

#[test]
fn a_replay_of_a_duplicate_does_not_keep_a_dead_peer_alive() {
    // The replayed packet comes from an incarnation that was live when the packet was captured. It answers only the
    // challenge of that time, and not the current one (R-WIRE-4).
    let mut members = new_membership();
    let last = run_duplicate_incarnations(&mut members);
    let mut seen = Vec::new();
    for now in (2050..6000).step_by(10) {
        if now % 50 == 0 {
            members.next_message_number(at_ms(now));
        }
        // Replay the packet unchanged, and with higher numbers. Neither can echo a heartbeat that was sent later.
        let renumbered = peer_heartbeat(
            PEER_INCARNATION,
            last.number.0 + now,
            LOCAL_INCARNATION,
            last.peers[0].last_received.0,
            ms(0),
        );
        for packet in [&last, &renumbered] {
            let (fresh, events) = receive_heartbeat(&mut members, now, packet);
            assert!(!fresh, "at {now}");
            seen.extend(events);
        }
        seen.extend(advance_timers(&mut members, now));
    }
    assert!(seen.iter().any(|event| matches!(event, PeerEvent::Died { .. })), "{seen:?}");
    assert!(
        !seen.iter().any(|event| matches!(event, PeerEvent::Returned { .. } | PeerEvent::Appeared { .. })),
        "{seen:?}"
    );
}

#[test]
fn a_delayed_packet_does_not_revive_a_dead_peer() {
    // R-WIRE-4: a live host answered the challenge, but an attacker delivers the response long after that host has
    // died.
    let mut members = new_membership();
    let last = run_duplicate_incarnations(&mut members);
    advance_timers(&mut members, 2550);
    assert!(
        !receive_heartbeat(
            &mut members,
            2551,
            &peer_heartbeat(PEER_INCARNATION, last.number.0 + 1, LOCAL_INCARNATION, 0, ms(0))
        )
        .0
    );
    let challenge = members.next_message_number(at_ms(2600));
    let delayed = peer_heartbeat(PEER_INCARNATION, last.number.0 + 2, LOCAL_INCARNATION, challenge.0, ms(0));
    for now in (2650..3300).step_by(50) {
        members.next_message_number(at_ms(now));
    }
    assert!(!receive_heartbeat(&mut members, 3300, &delayed).0);
    assert!(!members.is_alive(&node_b()));
}

#[test]
fn another_host_with_the_local_name_is_reported() {
    // Heartbeats with this node's name and another incarnation reveal a duplicate host (R-WIRE-4).
    let mut members = new_membership();
    let mut seen = Vec::new();
    for number in 1..5 {
        let mut duplicate = peer_heartbeat(Incarnation(55), number, LOCAL_INCARNATION, 0, ms(0));
        duplicate.from = NodeName::new("a");
        duplicate.peers[0].node = node_b();
        seen.extend(receive_heartbeat(&mut members, 1000 + number * 50, &duplicate).1);
    }
    assert!(seen.contains(&PeerEvent::DuplicateName { node: NodeName::new("a") }));
    assert!(members.is_local_name_duplicated());
}

#[test]
fn a_peer_that_receives_no_heartbeats_is_one_way_and_not_alive() {
    // A peer is alive only while the contact is two-way (R-MEM-3).
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let mut seen = Vec::new();
    for now in (1550..2200).step_by(50) {
        number += 1;
        seen.extend(
            receive_heartbeat(
                &mut members,
                now,
                &peer_heartbeat(PEER_INCARNATION, number, LOCAL_INCARNATION, 11, ms(now - 1500)),
            )
            .1,
        );
    }

    assert!(seen.contains(&PeerEvent::OneWay { node: node_b() }), "{seen:?}");
    assert_eq!(members.peer(&node_b()).map(|peer| peer.liveness), Some(Liveness::OneWay));
    assert_eq!(members.build_peer_reports(at_ms(2200), |_| true)[0].acknowledged, None);
}

#[test]
fn silence_alone_does_not_make_a_peer_one_way() {
    // R-MEM-3: a silent peer becomes dead. Only its own reports can make it one-way.
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let sent = members.next_message_number(at_ms(1549));
    receive_heartbeat(
        &mut members,
        1550,
        &peer_heartbeat(PEER_INCARNATION, number + 1, LOCAL_INCARNATION, sent.0 - 1, ms(49)),
    );
    let mut seen = Vec::new();
    for now in (1560..2200).step_by(10) {
        seen.extend(advance_timers(&mut members, now));
    }

    assert!(seen.iter().any(|event| matches!(event, PeerEvent::Died { .. })));
    assert!(!seen.iter().any(|event| matches!(event, PeerEvent::OneWay { .. })), "{seen:?}");
}

#[test]
fn a_paused_node_declares_no_peer_dead() {
    // The time in which this node was paused does not count as the peer's silence (R-MEM-5).
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    members.on_local_stall(at_ms(3500), ms(2000));
    assert_eq!(advance_timers(&mut members, 3500), []);
    assert!(members.is_alive(&node_b()));
    assert_eq!(members.lost_at(&node_b()), at_ms(4000));
    assert!(advance_timers(&mut members, 4000).iter().any(|event| matches!(event, PeerEvent::Died { .. })));
}

#[test]
fn a_peer_is_dead_exactly_after_deadtime() {
    // A silent peer is late after `warntime`, and dead after `deadtime` (R-MEM-2).
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    assert!(members.next_deadline().is_some_and(|due| due <= at_ms(1750)));
    assert!(advance_timers(&mut members, 1750).iter().any(|event| matches!(event, PeerEvent::Late { .. })));
    assert_eq!(advance_timers(&mut members, 1800), [], "lateness is reported only once");
    assert!(advance_timers(&mut members, 1999).iter().all(|event| !matches!(event, PeerEvent::Died { .. })));
    assert!(members.is_alive(&node_b()));
    assert!(advance_timers(&mut members, 2000).contains(&PeerEvent::Died { node: node_b(), silence: ms(500) }));
}

#[test]
fn initdead_replaces_deadtime_until_the_first_packet() {
    // A peer that has never been seen is lost only after `initdead` (R-MEM-8).
    let members = new_membership();
    assert_eq!(members.lost_at(&node_b()), at_ms(3000));
}

#[test]
fn a_late_heartbeat_is_reported_with_its_cause() {
    // The report of a late heartbeat distinguishes packet loss from a stall of either node (R-MEM-2).
    let cause = |skip: u64, stall: u32, paused: bool| {
        let mut members = new_membership();
        let mut number = 0;
        exchange_heartbeats(&mut members, 1000, 1500, &mut number);
        advance_timers(&mut members, 1800);
        if paused {
            members.on_local_stall(at_ms(1840), ms(340));
        }
        let mut late = peer_heartbeat(PEER_INCARNATION, number + 1 + skip, LOCAL_INCARNATION, 11, ms(0));
        late.stall_us = stall;
        let (_, events) = receive_heartbeat(&mut members, 1850, &late);
        events.into_iter().find_map(|event| match event {
            PeerEvent::LateEnded { cause, .. } => Some(cause),
            _ => None,
        })
    };

    assert_eq!(cause(6, 0, false), Some(LateCause::LinkLost));
    assert_eq!(cause(0, 340_000, false), Some(LateCause::SenderStalled));
    assert_eq!(cause(0, 0, true), Some(LateCause::ReceiverStalled));
}

/// Harm: after an operator restarts a daemon within `deadtime`, Hearth wrongly blames the network.
#[test]
fn a_restart_is_not_reported_as_packet_loss() {
    // The silence during a restart of the peer is not reported as a late heartbeat afterwards (R-MEM-2).
    for is_leaving in [false, true] {
        let mut members = new_membership();
        let mut number = 0;
        exchange_heartbeats(&mut members, 1000, 1500, &mut number);
        if is_leaving {
            let last = Heartbeat {
                status: NodeStatus::Leaving,
                ..peer_heartbeat(PEER_INCARNATION, number + 1, LOCAL_INCARNATION, 11, ms(0))
            };
            assert!(receive_heartbeat(&mut members, 1510, &last).0);
        }
        assert!(advance_timers(&mut members, 1800).iter().any(|event| matches!(event, PeerEvent::Late { .. })));
        let new = Incarnation(78);
        assert!(!receive_heartbeat(&mut members, 1850, &peer_heartbeat(new, 1, LOCAL_INCARNATION, 0, ms(0))).0);
        let challenge = members.next_message_number(at_ms(1851));
        let (fresh, events) =
            receive_heartbeat(&mut members, 1860, &peer_heartbeat(new, 4, LOCAL_INCARNATION, challenge.0, ms(0)));
        assert!(
            fresh
                && events.contains(&PeerEvent::Restarted {
                    node: node_b(),
                    old: PEER_INCARNATION,
                    new,
                    was_dead_or_leaving: is_leaving
                })
        );
        assert!(!events.iter().any(|event| matches!(event, PeerEvent::LateEnded { .. })), "{events:?}");
    }
}

#[test]
fn a_dead_path_does_not_affect_the_others() {
    // Each heartbeat path goes up and down independently of the others (R-MEM-4).
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let mut events = Vec::new();
    for now in (1550..2200).step_by(50) {
        let sent = members.next_message_number(at_ms(now));
        number += 1;
        let heartbeat = peer_heartbeat(PEER_INCARNATION, number, LOCAL_INCARNATION, sent.0, ms(0));
        members.on_heartbeat(at_ms(now), at_ms(now), LinkId(1), &Arc::new(heartbeat), &mut events);
        members.evaluate_timers(at_ms(now), &mut events);
    }

    assert!(events.contains(&PeerEvent::LinkUp { node: node_b(), link: LinkId(1) }));
    assert!(events.contains(&PeerEvent::LinkDied { node: node_b(), link: TEST_PATH }));
    assert!(members.is_alive(&node_b()));
    assert!(!events.iter().any(|event| matches!(event, PeerEvent::Died { .. })));
}

#[test]
fn queued_packets_are_read_after_a_short_stall_before_a_peer_is_dead() {
    // R-MEM-5: a timer may be handled before the socket is read.
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    members.on_local_stall(at_ms(2010), ms(300));
    assert!(advance_timers(&mut members, 2010).iter().all(|event| !matches!(event, PeerEvent::Died { .. })));
    assert!(members.lost_at(&node_b()) > at_ms(2010));
    let mut events = Vec::new();
    members.on_heartbeat(
        at_ms(2011),
        at_ms(1950),
        TEST_PATH,
        &peer_heartbeat(PEER_INCARNATION, number + 9, LOCAL_INCARNATION, 11, ms(0)).into(),
        &mut events,
    );
    assert!(members.is_alive(&node_b()));
    assert!(!events.iter().any(|event| matches!(event, PeerEvent::Died { .. })));
}

#[test]
fn a_replay_of_an_unknown_incarnation_does_not_replace_the_live_one() {
    // If a replay could replace the live incarnation, this node would ignore the live peer and take over its resources
    // (R-WIRE-4).
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let old = Incarnation(76);
    for now in [1510, 1700, 1900] {
        // The replay names the local incarnation, and a heartbeat that had been sent at that time.
        let (fresh, events) =
            receive_heartbeat(&mut members, now, &peer_heartbeat(old, 9, LOCAL_INCARNATION, 11, ms(1)));
        assert!(!fresh && events.is_empty(), "{events:?}");
        members.next_message_number(at_ms(now + 1));
    }
    assert_eq!(members.peer(&node_b()).and_then(|peer| peer.incarnation), Some(PEER_INCARNATION));
    assert!(
        receive_heartbeat(
            &mut members,
            1950,
            &peer_heartbeat(PEER_INCARNATION, number + 1, LOCAL_INCARNATION, 14, ms(0))
        )
        .0
    );
    assert!(members.is_alive(&node_b()));
}

#[test]
fn a_restarted_peer_is_accepted_after_one_round_trip() {
    // R-WIRE-4: the peer echoes this node's heartbeats even before it has accepted this node.
    let mut members = new_membership();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let new = Incarnation(78);
    let unnamed = peer_heartbeat(new, 1, Incarnation(0), 0, ms(0));
    assert!(!receive_heartbeat(&mut members, 1510, &unnamed).0);
    let challenge = members.next_message_number(at_ms(1511));
    assert!(receive_heartbeat(&mut members, 1512, &peer_heartbeat(new, 2, LOCAL_INCARNATION, challenge.0, ms(0))).0);
    assert!(members.peer(&node_b()).is_some_and(|peer| peer.incarnation == Some(new)));
}
