//! Tests liveness with two nodes, no network and explicit times.

use crate::samples;
use hearth_membership::{LateCause, Liveness, Membership, MembershipParams, PeerEvent};
use hearth_types::{Incarnation, LinkId, MessageNumber, NodeName, Timestamp};
use hearth_wire::{Heartbeat, PacketErrorKind, PeerReport};
use std::sync::Arc;
use std::time::Duration;

const KEEPALIVE_MS: u64 = 50;
const DEADTIME_MS: u64 = 500;
const LOCAL_INCARNATION: Incarnation = Incarnation(1);
const PEER_INCARNATION: Incarnation = Incarnation(2);
const FIRST_PATH: LinkId = LinkId(0);
const SECOND_PATH: LinkId = LinkId(1);

fn at_ms(ms: u64) -> Timestamp {
    Timestamp::ZERO + Duration::from_millis(1_000_000 + ms)
}

fn peer_name() -> NodeName {
    NodeName::new("b")
}

fn new_membership() -> Membership {
    let ms = Duration::from_millis;
    let params = MembershipParams {
        local: NodeName::new("a"),
        incarnation: LOCAL_INCARNATION,
        peers: vec![peer_name()],
        keepalive: ms(KEEPALIVE_MS),
        deadtime: ms(DEADTIME_MS),
        warntime: ms(DEADTIME_MS / 2),
        initdead: ms(10 * DEADTIME_MS),
    };
    Membership::new(params, at_ms(0))
}

/// Returns heartbeat `number` of node b, which acknowledges the local message `echoed`.
fn peer_heartbeat(number: u64, echoed: u64) -> Heartbeat {
    let report = PeerReport {
        node: NodeName::new("a"),
        incarnation: LOCAL_INCARNATION,
        last_received: MessageNumber(echoed),
        age_us: 0,
        live_link_mask: 1,
        acknowledged: Some(MessageNumber(echoed)),
        alive: None,
        rolled_back_from: None,
        granted_deadtime_ms: None,
    };
    samples::heartbeat_of_b(PEER_INCARNATION, number, Some(report))
}

fn receive_heartbeat(members: &mut Membership, ms: u64, link: LinkId, heartbeat: &Heartbeat) -> (bool, Vec<PeerEvent>) {
    let mut events = Vec::new();
    let fresh = members.on_heartbeat(at_ms(ms), at_ms(ms), link, &Arc::new(heartbeat.clone()), &mut events);
    (fresh, events)
}

fn advance_timers(members: &mut Membership, ms: u64) -> Vec<PeerEvent> {
    let mut events = Vec::new();
    members.evaluate_timers(at_ms(ms), &mut events);
    events
}

/// Exchanges `count` heartbeats with node b on one path, one for each `keepalive`, starting at `from`. Returns the time
/// of the last one in milliseconds.
fn exchange_heartbeats(members: &mut Membership, from: u64, count: u64) -> u64 {
    for i in 0..count {
        let ms = from + i * KEEPALIVE_MS;
        let number = members.next_message_number(at_ms(ms)).0;
        receive_heartbeat(members, ms, FIRST_PATH, &peer_heartbeat(number, number));
    }
    from + (count - 1) * KEEPALIVE_MS
}

fn peer_liveness(members: &Membership) -> Liveness {
    members.peer(&peer_name()).expect("configured").liveness
}

/// R-MEM-2: a peer is alive while any path carries packets, and dead exactly when all paths have been silent for
/// `deadtime`.
#[test]
fn a_peer_is_alive_while_any_link_has_carried_a_packet_within_deadtime() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 4);
    assert_eq!(peer_liveness(&members), Liveness::Alive);

    // The first path falls silent, but the second keeps working.
    let (fresh, _) = receive_heartbeat(&mut members, last + 400, SECOND_PATH, &peer_heartbeat(5, 4));
    assert!(fresh);
    let events = advance_timers(&mut members, last + DEADTIME_MS);
    assert!(events.contains(&PeerEvent::LinkDied { node: peer_name(), link: FIRST_PATH }), "{events:?}");
    assert_eq!(peer_liveness(&members), Liveness::Alive);

    assert!(
        !advance_timers(&mut members, last + 400 + DEADTIME_MS - 1)
            .iter()
            .any(|event| matches!(event, PeerEvent::Died { .. }))
    );
    let events = advance_timers(&mut members, last + 400 + DEADTIME_MS);
    assert!(events.iter().any(|event| matches!(event, PeerEvent::Died { .. })), "{events:?}");
    assert!(!members.is_alive(&peer_name()));
}

/// R-MEM-2: a late heartbeat is reported once, with the cause that the evidence supports.
#[test]
fn a_late_heartbeat_is_reported_once_with_its_cause() {
    let late_cause = |stall_us: u32, number: u64, paused: bool| {
        let mut members = new_membership();
        let last = exchange_heartbeats(&mut members, 0, 4);
        let late = advance_timers(&mut members, last + DEADTIME_MS / 2);
        assert!(late.iter().any(|event| matches!(event, PeerEvent::Late { .. })), "{late:?}");
        assert!(advance_timers(&mut members, last + DEADTIME_MS / 2 + 10).is_empty());
        if paused {
            members.on_local_stall(at_ms(last + 300), Duration::from_millis(290));
        }

        let message = Heartbeat { stall_us, ..peer_heartbeat(number, 4) };
        let (_, events) = receive_heartbeat(&mut members, last + 300, FIRST_PATH, &message);
        let cause = events.iter().find_map(|event| match event {
            PeerEvent::LateEnded { cause, .. } => Some(*cause),
            _ => None,
        });
        cause.expect("the lateness ended")
    };

    assert_eq!(late_cause(280_000, 5, false), LateCause::SenderStalled);
    assert_eq!(late_cause(0, 10, false), LateCause::LinkLost);
    assert_eq!(late_cause(0, 10, true), LateCause::ReceiverStalled);
}

/// R-MEM-3: a peer whose heartbeats arrive, but which does not receive ours, is not alive.
#[test]
fn a_peer_that_receives_no_heartbeats_is_one_way_and_not_alive() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 4);
    let mut ms = last;
    for number in 5..20 {
        ms += KEEPALIVE_MS;
        let mut one_way = peer_heartbeat(number, 4);
        one_way.peers[0].age_us = u32::try_from((ms - last) * 1000).expect("short");
        receive_heartbeat(&mut members, ms, FIRST_PATH, &one_way);
    }
    assert_eq!(peer_liveness(&members), Liveness::OneWay);
    assert!(!members.is_alive(&peer_name()));
    // R-LEASE-1: a one-way peer is not acknowledged.
    let reports = members.build_peer_reports(at_ms(ms), |_| true);
    assert_eq!(reports[0].acknowledged, None);
}

/// R-MEM-4: a path is up after three consecutive packets and down after `deadtime`, regardless of the other paths.
#[test]
fn each_path_is_evaluated_separately() {
    let mut members = new_membership();
    let up = PeerEvent::LinkUp { node: peer_name(), link: FIRST_PATH };
    for number in 1..=3 {
        members.next_message_number(at_ms(number * KEEPALIVE_MS));
        let (_, events) =
            receive_heartbeat(&mut members, number * KEEPALIVE_MS, FIRST_PATH, &peer_heartbeat(number, number));
        assert_eq!(events.contains(&up), number == 3, "after {number}");
    }
    receive_heartbeat(&mut members, 3 * KEEPALIVE_MS, SECOND_PATH, &peer_heartbeat(3, 3));
    let links = &members.peer(&peer_name()).expect("configured").links;
    assert!(links[&FIRST_PATH].up && !links[&SECOND_PATH].up);
}

/// R-MEM-5: the time in which this node was paused does not count as a peer's silence.
#[test]
fn a_paused_node_declares_no_peer_dead() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 4);
    let resumed_at = last + 5 * DEADTIME_MS;
    members.on_local_stall(at_ms(resumed_at), Duration::from_millis(5 * DEADTIME_MS));
    assert!(advance_timers(&mut members, resumed_at).is_empty());
    assert_eq!(peer_liveness(&members), Liveness::Alive);
    assert!(
        !advance_timers(&mut members, resumed_at + DEADTIME_MS - 1)
            .iter()
            .any(|event| matches!(event, PeerEvent::Died { .. }))
    );
    assert!(
        advance_timers(&mut members, resumed_at + DEADTIME_MS)
            .iter()
            .any(|event| matches!(event, PeerEvent::Died { .. }))
    );
}

/// R-MEM-8: initdead counts from the start until the peer's first packet, deadtime from then on.
#[test]
fn initdead_replaces_deadtime_until_the_first_packet() {
    let mut members = new_membership();
    assert_eq!(members.lost_at(&peer_name()), at_ms(10 * DEADTIME_MS));
    let last = exchange_heartbeats(&mut members, 0, 4);
    assert_eq!(members.lost_at(&peer_name()), at_ms(last + DEADTIME_MS));
}

/// R-MEM-8. Harm: a node that starts alone serves nothing for `initdead`, although a tiebreaker shows that the network
/// is up.
#[test]
fn initdead_ends_early_when_a_tiebreaker_responds() {
    let mut members = new_membership();
    members.set_network_up(at_ms(DEADTIME_MS), true);
    members.set_network_up(at_ms(DEADTIME_MS + DEADTIME_MS / 2), true);
    assert_eq!(members.lost_at(&peer_name()), at_ms(2 * DEADTIME_MS));
    members.set_network_up(at_ms(2 * DEADTIME_MS - 1), false);
    assert_eq!(
        members.lost_at(&peer_name()),
        at_ms(10 * DEADTIME_MS),
        "the tiebreaker fell silent before deadtime had passed"
    );
    members.set_network_up(at_ms(3 * DEADTIME_MS), true);
    members.set_network_up(at_ms(4 * DEADTIME_MS), false);
    assert_eq!(members.lost_at(&peer_name()), at_ms(4 * DEADTIME_MS), "the wait does not resume once it has ended");
}

/// R-WIRE-4: a packet is ignored if it does not name the local incarnation, comes from a replaced incarnation, or
/// repeats a sequence number.
#[test]
fn replays_and_replaced_incarnations_are_ignored() {
    let mut members = new_membership();
    let mut stale = peer_heartbeat(1, 0);
    stale.peers[0].incarnation = Incarnation(99);
    assert!(!receive_heartbeat(&mut members, 0, FIRST_PATH, &stale).0, "the packet names another local incarnation");
    let reports = members.build_peer_reports(at_ms(1), |_| true);
    assert_eq!(
        (reports[0].incarnation, reports[0].acknowledged),
        (PEER_INCARNATION, None),
        "the report must name the candidate, or it could never be accepted"
    );

    exchange_heartbeats(&mut members, 10, 4);
    assert!(!receive_heartbeat(&mut members, 200, FIRST_PATH, &peer_heartbeat(2, 2)).0, "a replayed sequence number");

    let restarted = Heartbeat { incarnation: Incarnation(3), ..peer_heartbeat(1, 4) };
    assert!(
        !receive_heartbeat(&mut members, 205, FIRST_PATH, &restarted).0,
        "the new incarnation has not answered its challenge"
    );
    members.next_message_number(at_ms(206));
    let restarted = Heartbeat { incarnation: Incarnation(3), ..peer_heartbeat(2, 5) };
    let (fresh, events) = receive_heartbeat(&mut members, 210, FIRST_PATH, &restarted);
    assert!(
        fresh
            && events.contains(&PeerEvent::Restarted {
                node: peer_name(),
                old: PEER_INCARNATION,
                new: Incarnation(3),
                was_dead_or_leaving: false
            })
    );
    assert!(
        !receive_heartbeat(&mut members, 220, FIRST_PATH, &peer_heartbeat(40, 4)).0,
        "the replaced incarnation is ignored"
    );
}

/// R-WIRE-4: two hosts with the same name are reported, and neither is acknowledged.
#[test]
fn two_live_incarnations_of_one_name_are_not_acknowledged() {
    let mut members = new_membership();
    exchange_heartbeats(&mut members, 0, 4);
    receive_heartbeat(
        &mut members,
        160,
        FIRST_PATH,
        &Heartbeat { incarnation: Incarnation(3), ..peer_heartbeat(1, 4) },
    );
    members.next_message_number(at_ms(161));
    receive_heartbeat(
        &mut members,
        162,
        FIRST_PATH,
        &Heartbeat { incarnation: Incarnation(3), ..peer_heartbeat(2, 5) },
    );
    for number in 50..56 {
        assert_eq!(
            receive_heartbeat(&mut members, 165, FIRST_PATH, &peer_heartbeat(number, 4)).1,
            [],
            "a replay echoes no newer heartbeat"
        );
    }

    let mut reported = false;
    for number in 56..62 {
        let echoed = members.next_message_number(at_ms(170)).0;
        reported |= receive_heartbeat(&mut members, 170, FIRST_PATH, &peer_heartbeat(number, echoed))
            .1
            .contains(&PeerEvent::DuplicateName { node: peer_name() });
    }
    assert!(reported);
    assert_eq!(members.acked_heartbeat_sent_at(&peer_name()), None);
    assert_eq!(members.build_peer_reports(at_ms(171), |_| true)[0].acknowledged, None);
}

/// R-LEASE-1: a lease counts from the creation of the newest heartbeat that the peer has acknowledged.
#[test]
fn a_missing_acknowledgement_neither_renews_nor_shortens_the_lease() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 4);
    assert_eq!(members.acked_heartbeat_sent_at(&peer_name()), Some(at_ms(last)));
    let mut without_ack = peer_heartbeat(5, members.next_message_number(at_ms(last + KEEPALIVE_MS)).0);
    without_ack.peers[0].acknowledged = None;
    receive_heartbeat(&mut members, last + KEEPALIVE_MS, FIRST_PATH, &without_ack);
    assert_eq!(members.acked_heartbeat_sent_at(&peer_name()), Some(at_ms(last)));
}

/// R-LEASE-1: a node with a new identity is a different voter, even under the same name.
#[test]
fn an_acknowledgement_is_not_credited_to_a_new_identity() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 4);
    let mut other = peer_heartbeat(5, 4);
    (other.identity.0, other.peers[0].acknowledged) = (other.identity.0 + 1, None);
    receive_heartbeat(&mut members, last + KEEPALIVE_MS, FIRST_PATH, &other);
    assert_eq!(members.acked_heartbeat_sent_at(&peer_name()), None);
}

/// Packets that were lost on a cut path are unknown to that path's replay window. A replay of them is still not a sign
/// of life, because their message numbers are old (R-WIRE-4).
#[test]
fn a_replay_on_a_cut_path_does_not_keep_a_dead_peer_alive() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 40);
    // Node b is dead. An attacker replays on the second path the packets that never arrived there.
    let mut died = false;
    for (i, number) in (5..40).enumerate() {
        let ms = last + (i as u64 + 1) * KEEPALIVE_MS;
        let (_, events) = receive_heartbeat(&mut members, ms, SECOND_PATH, &peer_heartbeat(number, 40));
        died |= events
            .into_iter()
            .chain(advance_timers(&mut members, ms))
            .any(|event| matches!(event, PeerEvent::Died { .. }));
    }
    assert!(died && !members.is_alive(&peer_name()), "{:?}", members.peer(&peer_name()));
}

/// A path that a reload has added starts with an empty replay window. It must still reject old packets (R-WIRE-4).
#[test]
fn an_old_replay_does_not_bring_a_new_path_up() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 300);
    for number in 1..=44 {
        let (fresh, events) = receive_heartbeat(&mut members, last, SECOND_PATH, &peer_heartbeat(number, 1));
        assert!(!fresh && events.is_empty(), "{number}: {events:?}");
    }
    assert!(!members.peer(&peer_name()).expect("configured").links.contains_key(&SECOND_PATH));
}

#[test]
fn renumbered_paths_keep_their_state() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 4);
    receive_heartbeat(&mut members, last, SECOND_PATH, &peer_heartbeat(4, 4));
    members.renumber_links(&[(FIRST_PATH, SECOND_PATH)].into());
    let links = &members.peer(&peer_name()).expect("configured").links;
    assert!(links[&SECOND_PATH].up && links.len() == 1);
    // The replay window has moved with the path, so an earlier packet is still rejected there.
    assert!(!receive_heartbeat(&mut members, last, SECOND_PATH, &peer_heartbeat(4, 4)).0);
    assert!(
        !advance_timers(&mut members, last + DEADTIME_MS)
            .iter()
            .any(|event| matches!(event, PeerEvent::LinkDied { link: FIRST_PATH, .. }))
    );
}

/// A local pause must not make a dead peer alive again (R-MEM-5). Otherwise the survivor of a pair would record contact
/// with its dead peer, and would wait for that peer after the next boot (R-MEM-8).
#[test]
fn a_local_pause_does_not_revive_a_dead_peer() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 4);
    advance_timers(&mut members, last + DEADTIME_MS);
    assert_eq!(peer_liveness(&members), Liveness::Dead);

    members.on_local_stall(at_ms(last + 5 * DEADTIME_MS), Duration::from_millis(4 * DEADTIME_MS));
    assert_eq!(advance_timers(&mut members, last + 5 * DEADTIME_MS), []);
    members.restart_silence_timers(at_ms(last + 6 * DEADTIME_MS));
    assert_eq!(advance_timers(&mut members, last + 6 * DEADTIME_MS), []);
    assert_eq!(peer_liveness(&members), Liveness::Dead);
    assert!(
        members
            .build_peer_reports(at_ms(last + 6 * DEADTIME_MS), |_| true)
            .iter()
            .all(|report| report.acknowledged.is_none())
    );

    exchange_heartbeats(&mut members, last + 6 * DEADTIME_MS + KEEPALIVE_MS, 1);
    assert_eq!(peer_liveness(&members), Liveness::Alive);
}

/// A local pause does not turn one-way contact into two-way contact, so the peer's heartbeats are still not
/// acknowledged (R-LEASE-1, R-MEM-3).
#[test]
fn a_one_way_peer_is_not_acknowledged_after_a_local_pause() {
    let mut members = new_membership();
    let mut last = exchange_heartbeats(&mut members, 0, 4);
    let receive_one_way = |members: &mut Membership, ms: u64, number: u64, age: u64| {
        let mut heartbeat = peer_heartbeat(number, 4);
        heartbeat.peers[0].age_us = age as u32 * 1000;
        receive_heartbeat(members, ms, FIRST_PATH, &heartbeat);
    };
    for i in 1..=DEADTIME_MS / KEEPALIVE_MS {
        last += KEEPALIVE_MS;
        receive_one_way(&mut members, last, 4 + i, i * KEEPALIVE_MS);
    }
    assert_eq!(peer_liveness(&members), Liveness::OneWay);

    members.on_local_stall(at_ms(last + DEADTIME_MS), Duration::from_millis(DEADTIME_MS));
    receive_one_way(&mut members, last + DEADTIME_MS, 100, 2 * DEADTIME_MS);
    assert_eq!(advance_timers(&mut members, last + DEADTIME_MS), []);
    assert_eq!(peer_liveness(&members), Liveness::OneWay);
    assert!(
        members
            .build_peer_reports(at_ms(last + DEADTIME_MS), |_| true)
            .iter()
            .all(|report| report.acknowledged.is_none())
    );
}

/// A paused node cannot receive packets from the second host with a duplicated name. The pause therefore does not show
/// that the duplicate is gone (R-WIRE-4, R-MEM-5).
#[test]
fn a_duplicated_name_stays_duplicated_after_a_local_pause() {
    let mut members = new_membership();
    let last = exchange_heartbeats(&mut members, 0, 4);
    let next = members.next_message_number(at_ms(last)).0;
    for number in 1..=3 {
        let restarted = Heartbeat { incarnation: Incarnation(3), ..peer_heartbeat(number, next + 1) };
        receive_heartbeat(&mut members, last, FIRST_PATH, &restarted);
        let echoed = members.next_message_number(at_ms(last)).0;
        receive_heartbeat(&mut members, last, FIRST_PATH, &peer_heartbeat(10 + number, echoed));
    }
    for number in 14..=17 {
        let echoed = members.next_message_number(at_ms(last)).0;
        receive_heartbeat(&mut members, last, FIRST_PATH, &peer_heartbeat(number, echoed));
    }
    assert!(members.peer(&peer_name()).expect("configured").is_duplicated());

    members.on_local_stall(at_ms(last + 2 * DEADTIME_MS), Duration::from_millis(2 * DEADTIME_MS));
    assert_eq!(advance_timers(&mut members, last + 2 * DEADTIME_MS), []);
    assert!(
        members.next_deadline().is_some_and(|due| due > at_ms(last + 2 * DEADTIME_MS)),
        "a deadline in the past would fire continuously"
    );
    assert!(members.peer(&peer_name()).expect("configured").is_duplicated());
    let events = advance_timers(&mut members, last + 3 * DEADTIME_MS);
    assert!(events.contains(&PeerEvent::DuplicateGone { node: peer_name() }), "{events:?}");
}

#[test]
fn r_mem_6_a_peer_is_not_lost_while_its_rejected_packets_arrive() {
    let mut members = new_membership();
    let lost_at = |members: &Membership| members.lost_at(&peer_name());
    assert_eq!(lost_at(&members), at_ms(10 * DEADTIME_MS), "a peer that was never seen is lost after initdead");
    let reject = |members: &mut Membership, ms: u64| {
        members.on_rejected_packet(at_ms(ms), &peer_name(), None, PacketErrorKind::BadTag)
    };
    assert!(reject(&mut members, 9 * DEADTIME_MS + 400), "the first rejected packet is new");
    assert!(!reject(&mut members, 10 * DEADTIME_MS), "the second rejected packet continues the series");
    assert_eq!(lost_at(&members), at_ms(11 * DEADTIME_MS));
    assert_eq!(members.silence_deadline(&peer_name()), at_ms(10 * DEADTIME_MS), "rejected packets are not heartbeats");
    assert!(
        members.rejected_packets(&peer_name(), at_ms(11 * DEADTIME_MS - 1)).is_some()
            && members.rejected_packets(&peer_name(), at_ms(11 * DEADTIME_MS)).is_none()
    );
    assert_eq!(peer_liveness(&members), Liveness::NeverSeen, "rejected packets do not change the liveness");
    // No host answers at the source address.
    members.set_rejected_forged(&peer_name(), true);
    assert_eq!(lost_at(&members), at_ms(10 * DEADTIME_MS));
    assert!(reject(&mut members, 12 * DEADTIME_MS), "a new series begins after deadtime");
}
