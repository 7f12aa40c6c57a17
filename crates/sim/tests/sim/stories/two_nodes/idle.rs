//! The behaviour of a healthy, idle owner.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::start_pair;
use hearth_controller::{Input, Output};
use hearth_sim::Act;
use hearth_types::{LinkId, Timestamp};
use hearth_wire::Message;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the times at which a daemon emitted an output that matches `predicate`.
fn output_times(cluster: &TestCluster, node: usize, predicate: impl Fn(&Output) -> bool) -> BTreeSet<Timestamp> {
    cluster.outputs_of(node).filter(|(_, output)| predicate(output)).map(|(at, _)| at).collect()
}

#[test]
fn renewing_the_address_gate_of_an_idle_owner_needs_no_extra_wakeup() {
    let mut cluster = start_pair();
    [A, B].into_iter().for_each(|node| cluster.act(&Act::Ping(node, false)));
    let heartbeat_at = cluster.site.hosts[A].deadline.expect("the daemon is running");
    cluster.run((heartbeat_at + ms(40)).since(cluster.site.now));

    // An input shortly before a heartbeat renews the address gate early. The next heartbeat must bring the renewals
    // back in phase with the heartbeats.
    cluster.feed_input(A, Input::LinkChanged { link: LinkId(0), error: None });
    cluster.outputs = Some(Vec::new());
    cluster.run(ms(5_000));

    let ticks = output_times(&cluster, A, |output| matches!(output, Output::GateTick { .. }));
    let heartbeats =
        output_times(&cluster, A, |output| matches!(output, Output::Send { message: Message::Heartbeat(_), .. }));
    let lone_ticks = ticks.difference(&heartbeats).count();
    assert!(ticks.len() > 50 && lone_ticks <= 2, "{lone_ticks} of {} ticks came without a heartbeat", ticks.len());
    assert_eq!(cluster.owner(), Some(A));
}

/// R-MEM-1. Harm: a node skips a heartbeat when it aligns itself with the phase of its peer.
#[test]
fn a_phase_change_sends_a_heartbeat_early_and_never_late() {
    let mut cluster = start_pair();
    cluster.outputs = Some(Vec::new());
    cluster.run(ms(513));

    let (now, local) = (cluster.site.now, cluster.site.hosts[B].local_time(cluster.site.now));
    [local, local + ms(400)].into_iter().for_each(|at| cluster.feed_input(B, Input::AlignHeartbeat { at }));
    cluster.run(ms(220));

    let heartbeats =
        output_times(&cluster, B, |output| matches!(output, Output::Send { message: Message::Heartbeat(_), .. }));
    let later: Vec<u128> = heartbeats.range(now..).map(|at| at.since(now).as_millis()).collect();
    assert_eq!(later, [0, 50, 100, 150, 200]);
    cluster.assert_healthy();
}

/// Harm: a queue of inputs delays a heartbeat until all of them have been handled.
#[test]
fn a_due_heartbeat_is_sent_with_the_next_input_of_any_kind() {
    let mut cluster = start_pair();
    let now = cluster.site.now;
    let host = &mut cluster.site.hosts[A];
    let (started_at, step) = (host.local_time(now), ms(1));
    let controller = host.controller.as_mut().expect("the daemon is running");

    let (mut last, mut heartbeats) = (started_at, 0);
    for number in 1..=100 {
        let (now, mut out) = (started_at + step * number, Vec::new());
        controller.handle(now, Input::ClientDisconnected { token: 99 }, &mut out);
        if out.iter().any(|output| matches!(output, Output::Send { message: Message::Heartbeat(_), .. })) {
            (last, heartbeats) = (now, heartbeats + 1);
        }
        assert!(now.since(last) <= controller.keepalive() + step, "no heartbeat for {:?}", now.since(last));
    }
    assert!((1..=12).contains(&heartbeats), "{heartbeats} heartbeats in 100 ms");
}

/// Harm: an owner of hundreds of addresses rebuilds the list of their names at every renewal of the address gate.
#[test]
fn an_idle_owner_reuses_its_list_of_addresses() {
    let mut cluster = start_pair();
    let now = cluster.site.now;
    let host = &mut cluster.site.hosts[A];
    let started_at = host.local_time(now);
    let controller = host.controller.as_mut().expect("the daemon is running");

    let mut name_lists = Vec::new();
    for number in 1..=20 {
        let mut out = Vec::new();
        controller.handle(started_at + ms(10) * number, Input::Deadline, &mut out);
        name_lists.extend(out.into_iter().filter_map(|output| match output {
            Output::GateTick { resources, .. } | Output::RenewLifetime { resources, .. } => Some(resources),
            _ => None,
        }));
    }

    assert!(name_lists.len() > 4, "{name_lists:?}");
    assert!(name_lists.iter().all(|names| Arc::ptr_eq(names, &name_lists[0])), "{name_lists:?}");
}
