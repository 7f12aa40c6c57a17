//! A decision takes long, and heartbeats go on without it (R-MEM-10).

use crate::stories::cluster::*;
use hearth_controller::{Input, Output, Repeater};
use hearth_sim::{Act, Mutant};
use hearth_types::Timestamp;
use hearth_wire::Message;

fn serving(count: usize) -> Cluster {
    Cluster::new(count, vec![group(&["a"], vec![address(IP)])]).serving()
}

/// Harm: a node that works out a long plan is taken for dead, and fenced.
#[test]
fn a_decision_that_takes_longer_than_deadtime_kills_nobody() {
    for count in [2, 3] {
        let mut cluster = serving(count);
        cluster.ponder(B, ms(700), &[]);
        cluster.run(ms(3000));
        assert!(!cluster.has_event(A, "node-died"), "{}", cluster.story());
        cluster.fine(0);
        cluster.healthy();
    }
}

/// Harm: a daemon that hangs is heard for ever, and nobody serves.
#[test]
fn an_owner_that_decides_nothing_any_more_is_taken_over() {
    for count in [2, 3] {
        let mut cluster = serving(count);
        cluster.ponder(A, ms(2000), &[]);
        assert!(cluster.owner().is_some_and(|owner| owner != A), "{}", cluster.story());
        cluster.run(ms(3000));
        cluster.fine(700);
        cluster.healthy();
    }
}

/// For how long the owner answers after it is cut off, in milliseconds, behind a decision of that length.
fn answers_for(span: u64, mutant: Option<Mutant>) -> u128 {
    let mut cluster = serving(3);
    cluster.site.mutant = mutant;
    cluster.ponder(A, ms(span), &[Act::Split(vec![A])]);
    let (cut_at, mut last) = (cluster.site.now, cluster.site.now);
    for _ in 0..1500 {
        cluster.run(ms(1));
        last = if cluster.servers(IP).contains(&A) { cluster.site.now } else { last };
    }
    assert!(mutant.is_some() || cluster.overlap().is_zero(), "{}", cluster.story());
    last.since(cut_at).as_millis()
}

/// Harm: a vouch for a repetition is taken for one of a later heartbeat, and the lease outlasts what the voters count on.
#[test]
fn a_repetition_does_not_lengthen_the_lease() {
    let lease = 400;
    for span in (70..330).step_by(20) {
        assert!(answers_for(span, None) <= u128::from(lease - span), "{span}");
    }
    let longest = (70..330).step_by(20).map(|span| answers_for(span, Some(Mutant::RepeatsUntold))).max();
    assert!(longest > Some(lease.into()), "the mutant is not seen: {longest:?}");
}

/// Harm: one number says two things; or a node that has stood still says what is old before what is new.
#[test]
fn a_heartbeat_that_a_repetition_has_overtaken_stays_here_and_a_new_one_follows() {
    let mut cluster = serving(2);
    let timing = cluster.site.layout.timing;
    let beats = |cluster: &Cluster| -> Vec<_> {
        let beats = cluster.orders(A).filter_map(|(_, output)| match output {
            Output::Send { message: Message::Heartbeat(heartbeat), link, .. } if link.0 == 0 => Some(heartbeat.clone()),
            _ => None,
        });
        beats.rev().take(2).collect()
    };
    let [overtaken, first] = &beats(&cluster)[..] else { panic!("it beats") };
    let (mut repeater, at) = (Repeater::default(), |millis| Timestamp::ZERO + ms(millis));
    assert!(repeater.lets_pass(at(0), &timing, 5, first) && repeater.lets_pass(at(0), &timing, 5, first));
    let repeats = |millis: &u64| repeater.repeat(at(*millis)).is_some();
    assert_eq!([50, 63, 64, 113, 200, 213, 401, 420].into_iter().filter(repeats).collect::<Vec<_>>(), [63, 113, 213]);
    assert_eq!(repeater.due(), None);
    assert!(!repeater.lets_pass(at(430), &timing, 5, overtaken));
    let told = repeater.untold().expect("it has repeated");
    assert!(matches!(told, Input::Repeated { of, .. } if of == first.number) && repeater.untold().is_none());
    cluster.feed(A, told);
    cluster.run(timing.keepalive);
    let next = beats(&cluster).into_iter().rfind(|it| it.number > overtaken.number).expect("it beats on");
    assert_eq!((next.number.0, next.sequence), (first.number.0 + 4, first.sequence + 4));
    assert!(repeater.lets_pass(at(431), &timing, 5, &next));
}

/// Harm: the thread that beats goes through hundreds of resources, because they stand in a few groups.
#[test]
fn what_may_bring_news_is_slight_only_among_few_groups_and_few_resources() {
    for (groups, each, is_slight) in [(1, 1, true), (8, 4, true), (9, 1, false), (1, 33, false)] {
        let members = |of: usize| (0..each).map(|number| address(&format!("10.1.{of}.{}", number + 1))).collect();
        let mut cluster = Cluster::new(2, (0..groups).map(|of| group(&["a"], members(of))).collect());
        cluster.start_all();
        cluster.run(ms(20_000));
        let machine = &cluster.site.machines[A];
        let (controller, now) = (machine.controller.as_ref().unwrap(), machine.clock.local(cluster.site.now));
        let answer = Input::PingAnswered { target: "router".into(), sent_at: now, from: None };
        assert_eq!(controller.is_slight(now, &answer), is_slight, "{groups} groups of {each}");
        assert!(!controller.is_slight(now, &Input::Listening(false)));
    }
}
