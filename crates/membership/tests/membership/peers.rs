//! Tests which packets make a peer alive or late, including replays and duplicated names.

use crate::samples;
use hearth_membership::{LateCause, Liveness, Membership, MembershipParams, PeerEvent};
use hearth_types::{Incarnation, LinkId, MembershipGeneration, MessageNumber, NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus, PeerReport};
use std::sync::Arc;
use std::time::Duration;

const LOCAL_INCARNATION: Incarnation = Incarnation(1);
const PEER_INCARNATION: Incarnation = Incarnation(77);
const LINK: LinkId = LinkId(0);

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn at(ms: u64) -> Timestamp {
    Timestamp(ms * 1_000_000)
}

fn b() -> NodeName {
    NodeName::new("b")
}

fn members() -> Membership {
    let params = MembershipParams {
        local: NodeName::new("a"),
        incarnation: LOCAL_INCARNATION,
        peers: vec![b()],
        keepalive: ms(50),
        deadtime: ms(500),
        warntime: ms(250),
        initdead: ms(2000),
    };
    Membership::new(params, at(1000))
}

/// Returns a heartbeat of node b, which received the message `echoed` of `named_incarnation` at a time `age` ago.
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
        received: MessageNumber(echoed),
        age_us: age.as_micros() as u32,
        links: 1,
        acknowledged: Some(MessageNumber(echoed)),
        alive: None,
        rolled_back_from: None,
        granted_ms: None,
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
        let sent = members.next_message(at(now));
        *number += 1;
        members.on_heartbeat(
            at(now),
            at(now),
            LINK,
            &peer_heartbeat(PEER_INCARNATION, *number, LOCAL_INCARNATION, sent.0, ms(0)).into(),
            &mut events,
        );
        members.tick(at(now), &mut events);
        now += 50;
    }
    events
}

fn receive(members: &mut Membership, now: u64, heartbeat: &Heartbeat) -> (bool, Vec<PeerEvent>) {
    let mut events = Vec::new();
    let fresh = members.on_heartbeat(at(now), at(now), LINK, &Arc::new(heartbeat.clone()), &mut events);
    (fresh, events)
}

fn tick(members: &mut Membership, now: u64) -> Vec<PeerEvent> {
    let mut events = Vec::new();
    members.tick(at(now), &mut events);
    events
}

#[test]
fn a_peer_that_does_not_name_this_incarnation_is_ignored() {
    // R-WIRE-4: otherwise a replay of an old incarnation would revive a dead peer.
    let mut members = members();
    members.next_message(at(1000));
    let (fresh, _) = receive(&mut members, 1001, &peer_heartbeat(PEER_INCARNATION, 1, Incarnation(9), 40, ms(0)));
    assert!(!fresh);
    assert!(!members.is_alive(&b()));

    // The next local heartbeat names the peer's incarnation, so that the peer can respond.
    let reports = members.reports(at(1010), |_| true);
    assert_eq!(reports[0].incarnation, PEER_INCARNATION);
    assert_eq!(reports[0].acknowledged, None);

    let (fresh, events) =
        receive(&mut members, 1020, &peer_heartbeat(PEER_INCARNATION, 2, LOCAL_INCARNATION, 1, ms(0)));
    assert!(fresh && members.is_alive(&b()));
    assert!(matches!(events[..], [PeerEvent::Appeared { silence: None, .. }]), "{events:?}");
}

#[test]
fn a_repeated_packet_is_not_a_sign_of_life() {
    // R-WIRE-4
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 2000, &mut number);
    let old = peer_heartbeat(PEER_INCARNATION, number, LOCAL_INCARNATION, 1, ms(0));
    let (fresh, _) = receive(&mut members, 2300, &old);
    assert!(!fresh);
    assert!(tick(&mut members, 2500).iter().any(|event| matches!(event, PeerEvent::Died { .. })));
}

#[test]
fn a_replaced_incarnation_is_ignored() {
    // R-WIRE-4
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let new = Incarnation(78);
    assert!(!receive(&mut members, 1590, &peer_heartbeat(new, 1, LOCAL_INCARNATION, 0, ms(0))).0);
    let challenge = members.next_message(at(1591));
    let (fresh, events) = receive(&mut members, 1600, &peer_heartbeat(new, 2, LOCAL_INCARNATION, challenge.0, ms(0)));
    assert!(fresh);
    assert!(events.contains(&PeerEvent::Restarted { node: b(), old: PEER_INCARNATION, new, was_gone: false }));

    for later in [1610, 2200, 9000] {
        let (fresh, events) = receive(
            &mut members,
            later,
            &peer_heartbeat(PEER_INCARNATION, number + later, LOCAL_INCARNATION, 6, ms(0)),
        );
        assert!(!fresh, "at {later}");
        assert!(!events.iter().any(|event| matches!(event, PeerEvent::Restarted { .. })));
    }
    assert_eq!(members.peer(&b()).and_then(|peer| peer.incarnation), Some(new));
}

#[test]
fn two_hosts_with_one_name_are_not_acknowledged() {
    // R-WIRE-4
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let new = Incarnation(78);
    let mut seen = Vec::new();
    for i in 1..6u64 {
        let now = 1500 + i * 50;
        let sent = members.next_message(at(now));
        seen.extend(receive(&mut members, now, &peer_heartbeat(new, i, LOCAL_INCARNATION, sent.0, ms(0))).1);
        seen.extend(
            receive(
                &mut members,
                now + 1,
                &peer_heartbeat(PEER_INCARNATION, number + i, LOCAL_INCARNATION, sent.0, ms(0)),
            )
            .1,
        );
    }

    assert!(seen.contains(&PeerEvent::DuplicateName { node: b() }), "{seen:?}");
    assert_eq!(members.acked_heartbeat_sent_at(&b()), None);
    assert_eq!(members.reports(at(1800), |_| true)[0].acknowledged, None);
    let later_events = tick(&mut members, 2400);
    assert!(later_events.contains(&PeerEvent::DuplicateGone { node: b() }), "{later_events:?}");
}

/// Runs two incarnations of node b until 2000 ms. The second replaces the first, which keeps sending and receives every
/// heartbeat. Returns the last packet of the first.
fn duplicate_peer(members: &mut Membership) -> Heartbeat {
    let mut number = 0;
    exchange_heartbeats(members, 1000, 1500, &mut number);
    let second = Incarnation(78);
    let mut last = peer_heartbeat(PEER_INCARNATION, 0, LOCAL_INCARNATION, 0, ms(0));
    for i in 1..=10u64 {
        let now = 1500 + i * 50;
        let sent = members.next_message(at(now));
        receive(members, now, &peer_heartbeat(second, i, LOCAL_INCARNATION, sent.0, ms(0)));
        last = peer_heartbeat(PEER_INCARNATION, number + i, LOCAL_INCARNATION, sent.0, ms(0));
        receive(members, now + 1, &last);
        tick(members, now + 1);
    }
    assert_eq!(members.peer(&b()).and_then(|peer| peer.incarnation), Some(second));
    last
}

#[test]
fn a_replaced_incarnation_is_restored_when_its_duplicate_dies() {
    // R-WIRE-4: once the duplicate is gone, an incarnation that answers a new challenge cannot be a replay.
    let mut members = members();
    let last = duplicate_peer(&mut members);
    let mut seen = Vec::new();
    let mut number = last.number.0;
    for now in (2050..=2700).step_by(50) {
        let sent = members.next_message(at(now));
        number += 1;
        let (fresh, events) =
            receive(&mut members, now, &peer_heartbeat(PEER_INCARNATION, number, LOCAL_INCARNATION, sent.0, ms(0)));
        assert!(!fresh || now > 2500, "the duplicate may still be alive at {now}");
        seen.extend(events);
        seen.extend(tick(&mut members, now));
    }

    assert!(
        !seen.iter().any(|event| matches!(event, PeerEvent::Died { .. })),
        "a live peer was declared dead: {seen:?}"
    );
    assert!(seen.contains(&PeerEvent::Returned { node: b(), old: Incarnation(78), new: PEER_INCARNATION }), "{seen:?}");
    assert!(seen.contains(&PeerEvent::DuplicateGone { node: b() }), "{seen:?}");
    assert!(members.is_alive(&b()));
    assert!(members.reports(at(2700), |_| true)[0].acknowledged.is_some());

    // The duplicate now counts as replaced, and is ignored in turn.
    let newest = members.next_message(at(2700));
    let (fresh, _) =
        receive(&mut members, 2701, &peer_heartbeat(Incarnation(78), 11, LOCAL_INCARNATION, newest.0, ms(0)));
    assert!(!fresh);
}

#[test]
fn a_replaced_incarnation_is_restored_after_both_were_silent() {
    // R-WIRE-4
    let mut members = members();
    let last = duplicate_peer(&mut members);
    assert!(tick(&mut members, 2600).iter().any(|event| matches!(event, PeerEvent::Died { .. })));
    assert!(
        !receive(&mut members, 3000, &peer_heartbeat(PEER_INCARNATION, last.number.0 + 1, LOCAL_INCARNATION, 0, ms(0)))
            .0
    );
    let challenge = members.next_message(at(3001));
    let (fresh, events) = receive(
        &mut members,
        3050,
        &peer_heartbeat(PEER_INCARNATION, last.number.0 + 2, LOCAL_INCARNATION, challenge.0, ms(0)),
    );
    assert!(fresh && members.is_alive(&b()), "{events:?}");
    // A packet from before the return is no longer a sign of life.
    let (fresh, _) = receive(
        &mut members,
        3060,
        &peer_heartbeat(PEER_INCARNATION, last.number.0 + 1, LOCAL_INCARNATION, challenge.0, ms(0)),
    );
    assert!(
        members.peer(&b()).is_some_and(|peer| peer.last_received_at == at(3050)),
        "an old packet counted as a sign of life: {fresh}"
    );
}

#[test]
fn a_replay_of_a_duplicate_does_not_keep_a_dead_peer_alive() {
    // R-WIRE-4: the incarnation was live when it was recorded, and had answered the challenge of that time.
    let mut members = members();
    let last = duplicate_peer(&mut members);
    let mut seen = Vec::new();
    for now in (2050..6000).step_by(10) {
        if now % 50 == 0 {
            members.next_message(at(now));
        }
        // Replay the packet unchanged, and with higher numbers. Neither can echo a heartbeat that was sent later.
        let renumbered =
            peer_heartbeat(PEER_INCARNATION, last.number.0 + now, LOCAL_INCARNATION, last.peers[0].received.0, ms(0));
        for packet in [&last, &renumbered] {
            let (fresh, events) = receive(&mut members, now, packet);
            assert!(!fresh, "at {now}");
            seen.extend(events);
        }
        seen.extend(tick(&mut members, now));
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
    let mut members = members();
    let last = duplicate_peer(&mut members);
    tick(&mut members, 2550);
    assert!(
        !receive(&mut members, 2551, &peer_heartbeat(PEER_INCARNATION, last.number.0 + 1, LOCAL_INCARNATION, 0, ms(0)))
            .0
    );
    let challenge = members.next_message(at(2600));
    let delayed = peer_heartbeat(PEER_INCARNATION, last.number.0 + 2, LOCAL_INCARNATION, challenge.0, ms(0));
    for now in (2650..3300).step_by(50) {
        members.next_message(at(now));
    }
    assert!(!receive(&mut members, 3300, &delayed).0);
    assert!(!members.is_alive(&b()));
}

#[test]
fn another_host_with_the_local_name_is_reported() {
    // R-WIRE-4
    let mut members = members();
    let mut seen = Vec::new();
    for number in 1..5 {
        let mut duplicate = peer_heartbeat(Incarnation(55), number, LOCAL_INCARNATION, 0, ms(0));
        duplicate.from = NodeName::new("a");
        duplicate.peers[0].node = b();
        seen.extend(receive(&mut members, 1000 + number * 50, &duplicate).1);
    }
    assert!(seen.contains(&PeerEvent::DuplicateName { node: NodeName::new("a") }));
    assert!(members.is_local_name_duplicated());
}

#[test]
fn a_peer_that_receives_no_heartbeats_is_one_way_and_not_alive() {
    // R-MEM-3
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let mut seen = Vec::new();
    for now in (1550..2200).step_by(50) {
        number += 1;
        seen.extend(
            receive(
                &mut members,
                now,
                &peer_heartbeat(PEER_INCARNATION, number, LOCAL_INCARNATION, 11, ms(now - 1500)),
            )
            .1,
        );
    }

    assert!(seen.contains(&PeerEvent::OneWay { node: b() }), "{seen:?}");
    assert_eq!(members.peer(&b()).map(|peer| peer.liveness), Some(Liveness::OneWay));
    assert_eq!(members.reports(at(2200), |_| true)[0].acknowledged, None);
}

#[test]
fn silence_alone_does_not_make_a_peer_one_way() {
    // R-MEM-3: a silent peer becomes dead. Only its own reports can make it one-way.
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let sent = members.next_message(at(1549));
    receive(&mut members, 1550, &peer_heartbeat(PEER_INCARNATION, number + 1, LOCAL_INCARNATION, sent.0 - 1, ms(49)));
    let mut seen = Vec::new();
    for now in (1560..2200).step_by(10) {
        seen.extend(tick(&mut members, now));
    }

    assert!(seen.iter().any(|event| matches!(event, PeerEvent::Died { .. })));
    assert!(!seen.iter().any(|event| matches!(event, PeerEvent::OneWay { .. })), "{seen:?}");
}

#[test]
fn a_paused_node_declares_no_peer_dead() {
    // R-MEM-5
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    members.on_local_stall(at(3500), ms(2000));
    assert_eq!(tick(&mut members, 3500), []);
    assert!(members.is_alive(&b()));
    assert_eq!(members.lost_at(&b()), at(4000));
    assert!(tick(&mut members, 4000).iter().any(|event| matches!(event, PeerEvent::Died { .. })));
}

#[test]
fn a_peer_is_dead_exactly_after_deadtime() {
    // R-MEM-2
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    assert!(members.next_deadline().is_some_and(|due| due <= at(1750)));
    assert!(tick(&mut members, 1750).iter().any(|event| matches!(event, PeerEvent::Late { .. })));
    assert_eq!(tick(&mut members, 1800), [], "lateness is reported only once");
    assert!(tick(&mut members, 1999).iter().all(|event| !matches!(event, PeerEvent::Died { .. })));
    assert!(members.is_alive(&b()));
    assert!(tick(&mut members, 2000).contains(&PeerEvent::Died { node: b(), silence: ms(500) }));
}

#[test]
fn initdead_replaces_deadtime_until_the_first_packet() {
    // R-MEM-8
    let members = members();
    assert_eq!(members.lost_at(&b()), at(3000));
}

#[test]
fn a_late_heartbeat_is_reported_with_its_cause() {
    // R-MEM-2
    let cause = |skip: u64, stall: u32, paused: bool| {
        let mut members = members();
        let mut number = 0;
        exchange_heartbeats(&mut members, 1000, 1500, &mut number);
        tick(&mut members, 1800);
        if paused {
            members.on_local_stall(at(1840), ms(340));
        }
        let mut late = peer_heartbeat(PEER_INCARNATION, number + 1 + skip, LOCAL_INCARNATION, 11, ms(0));
        late.stall_us = stall;
        let (_, events) = receive(&mut members, 1850, &late);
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
    // R-MEM-2
    for is_leaving in [false, true] {
        let mut members = members();
        let mut number = 0;
        exchange_heartbeats(&mut members, 1000, 1500, &mut number);
        if is_leaving {
            let last = Heartbeat {
                status: NodeStatus::Leaving,
                ..peer_heartbeat(PEER_INCARNATION, number + 1, LOCAL_INCARNATION, 11, ms(0))
            };
            assert!(receive(&mut members, 1510, &last).0);
        }
        assert!(tick(&mut members, 1800).iter().any(|event| matches!(event, PeerEvent::Late { .. })));
        let new = Incarnation(78);
        assert!(!receive(&mut members, 1850, &peer_heartbeat(new, 1, LOCAL_INCARNATION, 0, ms(0))).0);
        let challenge = members.next_message(at(1851));
        let (fresh, events) =
            receive(&mut members, 1860, &peer_heartbeat(new, 4, LOCAL_INCARNATION, challenge.0, ms(0)));
        assert!(
            fresh
                && events.contains(&PeerEvent::Restarted {
                    node: b(),
                    old: PEER_INCARNATION,
                    new,
                    was_gone: is_leaving
                })
        );
        assert!(!events.iter().any(|event| matches!(event, PeerEvent::LateEnded { .. })), "{events:?}");
    }
}

#[test]
fn a_dead_path_does_not_affect_the_others() {
    // R-MEM-4
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let mut events = Vec::new();
    for now in (1550..2200).step_by(50) {
        let sent = members.next_message(at(now));
        number += 1;
        let heartbeat = peer_heartbeat(PEER_INCARNATION, number, LOCAL_INCARNATION, sent.0, ms(0));
        members.on_heartbeat(at(now), at(now), LinkId(1), &Arc::new(heartbeat), &mut events);
        members.tick(at(now), &mut events);
    }

    assert!(events.contains(&PeerEvent::LinkUp { node: b(), link: LinkId(1) }));
    assert!(events.contains(&PeerEvent::LinkDied { node: b(), link: LINK }));
    assert!(members.is_alive(&b()));
    assert!(!events.iter().any(|event| matches!(event, PeerEvent::Died { .. })));
}

#[test]
fn queued_packets_are_read_after_a_short_stall_before_a_peer_is_dead() {
    // R-MEM-5: a timer may be handled before the socket is read.
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    members.on_local_stall(at(2010), ms(300));
    assert!(tick(&mut members, 2010).iter().all(|event| !matches!(event, PeerEvent::Died { .. })));
    assert!(members.lost_at(&b()) > at(2010));
    let mut events = Vec::new();
    members.on_heartbeat(
        at(2011),
        at(1950),
        LINK,
        &peer_heartbeat(PEER_INCARNATION, number + 9, LOCAL_INCARNATION, 11, ms(0)).into(),
        &mut events,
    );
    assert!(members.is_alive(&b()));
    assert!(!events.iter().any(|event| matches!(event, PeerEvent::Died { .. })));
}

#[test]
fn a_replay_of_an_unknown_incarnation_does_not_replace_the_live_one() {
    // R-WIRE-4: otherwise the live incarnation would count as replaced and be ignored, and its resources would be taken
    // over.
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let old = Incarnation(76);
    for now in [1510, 1700, 1900] {
        // The replay names the local incarnation, and a heartbeat that had been sent at that time.
        let (fresh, events) = receive(&mut members, now, &peer_heartbeat(old, 9, LOCAL_INCARNATION, 11, ms(1)));
        assert!(!fresh && events.is_empty(), "{events:?}");
        members.next_message(at(now + 1));
    }
    assert_eq!(members.peer(&b()).and_then(|peer| peer.incarnation), Some(PEER_INCARNATION));
    assert!(receive(&mut members, 1950, &peer_heartbeat(PEER_INCARNATION, number + 1, LOCAL_INCARNATION, 14, ms(0))).0);
    assert!(members.is_alive(&b()));
}

#[test]
fn a_restarted_peer_is_accepted_after_one_round_trip() {
    // R-WIRE-4: the peer echoes this node's heartbeats even before it has accepted this node.
    let mut members = members();
    let mut number = 0;
    exchange_heartbeats(&mut members, 1000, 1500, &mut number);
    let new = Incarnation(78);
    let unnamed = peer_heartbeat(new, 1, Incarnation(0), 0, ms(0));
    assert!(!receive(&mut members, 1510, &unnamed).0);
    let challenge = members.next_message(at(1511));
    assert!(receive(&mut members, 1512, &peer_heartbeat(new, 2, LOCAL_INCARNATION, challenge.0, ms(0))).0);
    assert!(members.peer(&b()).is_some_and(|peer| peer.incarnation == Some(new)));
}
