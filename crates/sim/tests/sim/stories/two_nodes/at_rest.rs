//! What a healthy owner does while nothing happens.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::pair;
use hearth_controller::{Input, Output};
use hearth_sim::Act;
use hearth_types::{LinkId, Timestamp};
use hearth_wire::Message;
use std::collections::BTreeSet;
use std::sync::Arc;

/// When a daemon ordered something of a kind.
fn times(cluster: &Cluster, node: usize, is_it: impl Fn(&Output) -> bool) -> BTreeSet<Timestamp> {
    cluster.orders(node).filter(|(_, output)| is_it(output)).map(|(at, _)| at).collect()
}

#[test]
fn a_gate_tick_of_an_idle_owner_costs_no_wake_up_of_its_own() {
    let mut cluster = pair();
    [A, B].into_iter().for_each(|node| cluster.act(&Act::Ping(node, false)));
    let beat_at = cluster.site.machines[A].due.expect("it runs");
    cluster.run((beat_at + ms(40)).since(cluster.site.now));
    // Whatever is told shortly before a beat takes the tick along, and out of step; the next beat brings it back.
    cluster.feed(A, Input::LinkChanged { link: LinkId(0), trouble: None });
    cluster.ordered = Some(Vec::new());
    cluster.run(ms(5_000));
    let ticks = times(&cluster, A, |output| matches!(output, Output::GateTick { .. }));
    let beats = times(&cluster, A, |output| matches!(output, Output::Send { message: Message::Heartbeat(_), .. }));
    let alone = ticks.difference(&beats).count();
    assert!(ticks.len() > 50 && alone <= 2, "{alone} of {} ticks came without a heartbeat", ticks.len());
    assert_eq!(cluster.owner(), Some(A));
}

/// R-MEM-1. Harm: a node that follows the rhythm of another one leaves a heartbeat out for it.
#[test]
fn another_rhythm_begins_with_an_early_heartbeat_and_never_a_late_one() {
    let mut cluster = pair();
    cluster.ordered = Some(Vec::new());
    cluster.run(ms(513));
    let (now, local) = (cluster.site.now, cluster.site.machines[B].local(cluster.site.now));
    [local, local + ms(400)].into_iter().for_each(|at| cluster.feed(B, Input::Rhythm { at }));
    cluster.run(ms(220));
    let beats = times(&cluster, B, |output| matches!(output, Output::Send { message: Message::Heartbeat(_), .. }));
    let later: Vec<u128> = beats.range(now..).map(|at| at.since(now).as_millis()).collect();
    assert_eq!(later, [0, 50, 100, 150, 200]);
    cluster.healthy();
}

/// Harm: news that wait in a row keep a heartbeat back until all of them are worked off.
#[test]
fn a_due_heartbeat_leaves_with_the_next_input_whatever_that_is() {
    let mut cluster = pair();
    let now = cluster.site.now;
    let machine = &mut cluster.site.machines[A];
    let (began, step) = (machine.local(now), ms(1));
    let controller = machine.controller.as_mut().expect("it runs");
    let (mut last, mut beats) = (began, 0);
    for number in 1..=100 {
        let (now, mut out) = (began + step * number, Vec::new());
        controller.handle(now, Input::RequestEnded { token: 99 }, &mut out);
        if out.iter().any(|it| matches!(it, Output::Send { message: Message::Heartbeat(_), .. })) {
            (last, beats) = (now, beats + 1);
        }
        assert!(now.since(last) <= controller.keepalive() + step, "no heartbeat for {:?}", now.since(last));
    }
    assert!((1..=12).contains(&beats), "{beats} heartbeats in 100 ms");
}

/// Harm: an owner of hundreds of addresses writes down the names of all of them at every tick of its gate.
#[test]
fn an_idle_owner_names_its_addresses_once() {
    let mut cluster = pair();
    let now = cluster.site.now;
    let machine = &mut cluster.site.machines[A];
    let began = machine.local(now);
    let controller = machine.controller.as_mut().expect("it runs");
    let mut named = Vec::new();
    for number in 1..=20 {
        let mut out = Vec::new();
        controller.handle(began + ms(10) * number, Input::Deadline, &mut out);
        named.extend(out.into_iter().filter_map(|output| match output {
            Output::GateTick { resources, .. } | Output::RenewLifetime { resources, .. } => Some(resources),
            _ => None,
        }));
    }
    assert!(named.len() > 4, "{named:?}");
    assert!(named.iter().all(|names| Arc::ptr_eq(names, &named[0])), "{named:?}");
}
