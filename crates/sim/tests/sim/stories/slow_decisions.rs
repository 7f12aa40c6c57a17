//! While a decision takes a long time, the heartbeat thread repeats the last heartbeat (R-MEM-10).

use crate::stories::cluster::*;
use hearth_controller::{Input, Output, Repeater};
use hearth_sim::{Act, Mutant};
use hearth_types::Timestamp;
use hearth_wire::Message;

fn start_serving_cluster(count: usize) -> TestCluster {
    TestCluster::new(count, vec![group(&["a"], vec![address(IP)])]).start_serving()
}

/// Harm: a node that is computing a long plan is declared dead and fenced.
#[test]
fn a_decision_longer_than_deadtime_does_not_get_the_node_declared_dead() {
    for count in [2, 3] {
        let mut cluster = start_serving_cluster(count);
        cluster.simulate_slow_decision(B, ms(700), &[]);
        cluster.run(ms(3000));
        assert!(!cluster.has_event(A, "node-died"), "{}", cluster.report());
        cluster.assert_max_gap(0);
        cluster.assert_healthy();
    }
}

/// Harm: a hung daemon keeps sending heartbeats for ever, so its resources are never taken over.
#[test]
fn an_owner_whose_decisions_hang_is_taken_over() {
    for count in [2, 3] {
        let mut cluster = start_serving_cluster(count);
        cluster.simulate_slow_decision(A, ms(2000), &[]);
        assert!(cluster.owner().is_some_and(|owner| owner != A), "{}", cluster.report());
        cluster.run(ms(3000));
        cluster.assert_max_gap(700);
        cluster.assert_healthy();
    }
}

/// Cuts the owner off during a decision of `decision_ms`, and returns for how many milliseconds it still answers after
/// that decision.
fn answer_time_ms(decision_ms: u64, mutant: Option<Mutant>) -> u128 {
    let mut cluster = start_serving_cluster(3);
    cluster.site.mutant = mutant;
    cluster.simulate_slow_decision(A, ms(decision_ms), &[Act::Split(vec![A])]);

    let (cut_at, mut last) = (cluster.site.now, cluster.site.now);
    for _ in 0..1500 {
        cluster.run(ms(1));
        if cluster.nodes_running(IP).contains(&A) {
            last = cluster.site.now;
        }
    }
    assert!(mutant.is_some() || cluster.overlap().is_zero(), "{}", cluster.report());
    last.since(cut_at).as_millis()
}

/// Harm: the acknowledgement of a repeated heartbeat is mistaken for that of a later one, so the lease lasts longer
/// than the voters assume.
#[test]
fn a_repeated_heartbeat_does_not_extend_the_lease() {
    let lease = 400;
    for decision_ms in (70..330).step_by(20) {
        assert!(answer_time_ms(decision_ms, None) <= u128::from(lease - decision_ms), "{decision_ms}");
    }

    let longest = (70..330)
        .step_by(20)
        .map(|decision_ms| answer_time_ms(decision_ms, Some(Mutant::HidesRepeatedHeartbeats)))
        .max();
    assert!(longest > Some(lease.into()), "the mutant was not detected: {longest:?}");
}

/// Harm: two different heartbeats have the same number, or a node that was stalled sends a stale heartbeat before a
/// current one.
#[test]
fn a_heartbeat_overtaken_by_a_repetition_is_dropped_and_replaced() {
    let mut cluster = start_serving_cluster(2);
    let timing = cluster.site.layout.timing;
    let last_heartbeats = |cluster: &TestCluster| -> Vec<_> {
        let heartbeats = cluster.outputs_of(A).filter_map(|(_, output)| match output {
            Output::Send { message: Message::Heartbeat(heartbeat), link, .. } if link.0 == 0 => Some(heartbeat.clone()),
            _ => None,
        });
        heartbeats.rev().take(2).collect()
    };
    let [overtaken, first] = &last_heartbeats(&cluster)[..] else { panic!("a should have sent two heartbeats") };

    let (mut repeater, at) = (Repeater::default(), |millis| Timestamp::ZERO + ms(millis));
    assert!(repeater.admit_heartbeat(at(0), &timing, 5, first) && repeater.admit_heartbeat(at(0), &timing, 5, first));
    let repeats = |millis: &u64| repeater.repeat_heartbeat(at(*millis)).is_some();
    let repeated_at: Vec<_> = [50, 63, 64, 113, 200, 213, 401, 420].into_iter().filter(repeats).collect();
    assert_eq!(repeated_at, [63, 113, 213]);
    assert_eq!(repeater.next_repeat_at(), None);
    assert!(!repeater.admit_heartbeat(at(430), &timing, 5, overtaken));

    let repeated = repeater.take_repetition_notice().expect("a heartbeat was repeated");
    assert!(matches!(repeated, Input::HeartbeatRepeated { original, .. } if original == first.number));
    assert!(repeater.take_repetition_notice().is_none());

    cluster.feed_input(A, repeated);
    cluster.run(timing.keepalive);
    let next = last_heartbeats(&cluster)
        .into_iter()
        .rfind(|heartbeat| heartbeat.number > overtaken.number)
        .expect("a new heartbeat follows");
    assert_eq!((next.number.0, next.sequence), (first.number.0 + 4, first.sequence + 4));
    assert!(repeater.admit_heartbeat(at(431), &timing, 5, &next));
}

/// Harm: the heartbeat thread iterates over hundreds of resources because they are in only a few groups.
#[test]
fn an_input_that_may_change_state_is_cheap_only_with_few_groups_and_resources() {
    for (groups, group_size, is_cheap) in [(1, 1, true), (8, 4, true), (9, 1, false), (1, 33, false)] {
        let members =
            |index: usize| (0..group_size).map(|number| address(&format!("10.1.{index}.{}", number + 1))).collect();
        let mut cluster = TestCluster::new(2, (0..groups).map(|index| group(&["a"], members(index))).collect());
        cluster.start_all();
        cluster.run(ms(20_000));

        let host = &cluster.site.hosts[A];
        let (controller, now) = (host.controller.as_ref().unwrap(), host.clock.to_local(cluster.site.now));
        let ping_reply = Input::PingAnswered { target: "router".into(), sent_at: now, from: None };
        assert_eq!(controller.is_cheap_input(now, &ping_reply), is_cheap, "{groups} groups of {group_size}");
        assert!(!controller.is_cheap_input(now, &Input::Listening(false)));
    }
}
