//! Large clusters: the nodes form a cluster, a third of them lose power at once, and the others settle. A split ends
//! without an outage.
//!
//! The default sizes are moderate. `HEARTH_MACHINES=96`, which `./run matrix` sets, tests the maximum number of nodes
//! with 1,000 groups.

use crate::stories::cluster::{A, IP, TestCluster};
use hearth_controller::{Input, Output};
use hearth_sim::check::health_problem;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::{Act, Simulator};
use hearth_types::Timestamp;
use hearth_wire::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Returns the number of nodes that `HEARTH_MACHINES` requests, or `default`.
fn requested_node_count(default: usize) -> usize {
    let requested = std::env::var("HEARTH_MACHINES").ok();
    requested.map_or(default, |count| count.parse().expect("HEARTH_MACHINES is a number"))
}

/// Returns the nodes that lose power, about a third in total: the owner, two other voters, and every third non-voter.
fn failing_nodes(nodes: usize) -> impl Iterator<Item = usize> {
    [0, 2, 4].into_iter().chain((8..nodes).step_by(3))
}

fn start_cluster(nodes: usize, groups: usize) -> Simulator {
    let mut layout = Layout::new(nodes);
    let timing = &mut layout.timing;
    (timing.keepalive, timing.warntime) = (ms(1000), ms(3000));
    (timing.deadtime, timing.initdead) = (ms(10_000), ms(20_000));

    let first = group(&["a"], vec![address("10.0.0.50"), script("web")]);
    let others = (1..groups).map(|number| {
        let home = layout.names[number % nodes].as_str();
        group(&[home], vec![address(&format!("10.1.{}.{}", number / 250, 1 + number % 250))])
    });
    layout.variants = vec![std::iter::once(first).chain(others).collect()];

    let mut world = Simulator::new(layout, 1, None);
    (0..nodes).for_each(|node| world.act(&Act::Start(node)));
    world
}

/// Runs until the cluster is healthy, and returns the number of inputs that this took.
fn run_until_healthy(world: &mut Simulator, timeout: Duration, phase: &str) -> u64 {
    let (from, before) = (world.site.now, world.inputs);
    while let Some(problem) = health_problem(&world.site) {
        assert!(world.site.now < from + timeout, "{phase}: {problem}, {:?}", world.violations);
        world.run(ms(20));
    }

    let inputs = world.inputs - before;
    println!("{phase} in {:?}, {inputs} inputs", world.site.now.since(from));
    inputs
}

/// Harm: many nodes overload each other and never form a cluster, or the loss of a third of them brings down the others
/// (R-JOIN-1, R-LEDGER-2, R-LEASE-2).
#[test]
fn many_nodes_form_a_cluster_and_survive_the_loss_of_a_third() {
    let nodes = requested_node_count(32);
    let mut world = start_cluster(nodes, 1);
    let inputs = run_until_healthy(&mut world, ms(10_000), "formed");
    // The budget for the whole cluster: each node may receive 75 inputs from each peer on each of the two networks.
    let max_inputs = (nodes * (nodes - 1) * 2 * 75) as u64;
    assert!(inputs <= max_inputs, "{inputs} inputs until all nodes had joined, more than {max_inputs}");

    world.run(ms(5000));
    failing_nodes(nodes).for_each(|node| world.act(&Act::PowerOff(node)));
    run_until_healthy(&mut world, ms(15_000), "settled");
    world.run(ms(10_000));
    world.run_final_checks();
    assert!(world.violations.is_empty(), "{:?}", world.violations);
}

/// Harm: hundreds of groups on many nodes are not placed, or the groups of the lost nodes are not taken over.
#[test]
fn many_groups_survive_the_loss_of_a_third() {
    let nodes = requested_node_count(12);
    let groups = if nodes < 96 { 5 * nodes } else { 1000 };
    let mut world = start_cluster(nodes, groups);
    run_until_healthy(&mut world, ms(60_000), "formed and started all groups");

    failing_nodes(nodes).for_each(|node| world.act(&Act::PowerOff(node)));
    run_until_healthy(&mut world, ms(60_000), "settled and restarted all groups");
    world.run_final_checks();
    assert!(world.violations.is_empty(), "{:?}", world.violations);
}

/// Harm: the nodes of a rack lose power shortly after each other. The cluster replaces the first lost voters, which
/// begins a new epoch, while the owner is already silent. The failover of the owner then has to wait until the new
/// epoch is older than one lease (R-LEASE-12).
#[test]
fn a_change_of_voters_does_not_delay_the_failover_of_a_silent_owner() {
    const OWNER: usize = 2;
    // Nine nodes replace a lost voter. Seven nodes shrink to five voters.
    for (nodes, first_lost) in [(9, &[4][..]), (7, &[4, 5][..])] {
        for tenths in 1..10 {
            let mut layout = Layout::new(nodes);
            layout.variants = vec![vec![group(&["c"], vec![address("10.0.0.50")])]];
            let timing = layout.timing;
            let mut world = Simulator::new(layout, 1, None);
            (0..nodes).for_each(|node| world.act(&Act::Start(node)));
            run_until_healthy(&mut world, ms(10_000), "formed");
            world.run(timing.deadtime * 2);
            let vip = "10.0.0.50".into();
            assert_eq!(world.site.running_on(&vip), [OWNER]);

            first_lost.iter().for_each(|node| world.act(&Act::PowerOff(*node)));
            world.run(timing.deadtime * tenths / 10);
            world.act(&Act::PowerOff(OWNER));
            let lost_at = world.site.now;
            assert!(world.run_until(lost_at + timing.deadtime * 3, |site| !site.running_on(&vip).is_empty()));
            let outage = world.site.now.since(lost_at);
            assert!(outage <= timing.deadtime + timing.keepalive * 2, "{nodes} nodes, {tenths}/10 apart: {outage:?}");

            run_until_healthy(&mut world, ms(10_000), "settled");
            world.run_final_checks();
            assert!(world.violations.is_empty(), "{:?}", world.violations);
        }
    }
}

/// Harm: the nodes that return after a split change the epoch or the voters so often that the owner loses its lease.
#[test]
fn the_end_of_a_split_between_many_nodes_interrupts_nothing() {
    let nodes = 32;
    let mut cluster = TestCluster::with_layout(nodes, vec![group(&["a"], vec![address(IP)])], |layout| {
        let timing = &mut layout.timing;
        (timing.keepalive, timing.warntime) = (ms(1000), ms(3000));
        (timing.deadtime, timing.initdead) = (ms(10_000), ms(20_000));
        layout.auto_failback = false;
    });
    cluster.outputs = None;
    cluster.start_all();
    run_until_healthy(&mut cluster, ms(10_000), "formed");

    cluster.split(&Vec::from_iter(failing_nodes(nodes)));
    cluster.run(ms(25_000));
    let owner = cluster.owner();
    assert!(owner.is_some_and(|owner| owner != A), "{owner:?}");

    cluster.restart_measurement();
    cluster.heal();
    cluster.run(ms(5000));
    run_until_healthy(&mut cluster, ms(15_000), "met");
    assert_eq!(cluster.owner(), owner);
    cluster.assert_max_gap(0);
}

/// Harm: a large cluster retransmits less often, and each lost segment of a failover then costs so much that clients wait
/// far longer than the deadtime.
#[test]
fn packet_loss_barely_delays_a_failover_among_many_nodes() {
    for offset in 0..4 {
        let mut cluster = TestCluster::new(16, vec![group(&["a"], vec![address(IP)])]);
        cluster.outputs = None;
        cluster.start_all();
        run_until_healthy(&mut cluster, ms(5000), "formed");
        cluster.run(ms(1500 + 13 * offset));

        cluster.restart_measurement();
        (0..2).for_each(|link| cluster.act(&Act::Loss { link, permille: 200 }));
        cluster.power_off(A);
        cluster.wait_for(ms(2000), "the failover", |it| it.owner().is_some());
        let deadtime = cluster.site.layout.timing.deadtime;
        cluster.assert_max_gap(deadtime.as_millis() as u64 + 300);
    }
}

/// Harm: nodes that join or lack a lease respond to each other at the speed of the network, and the load starves the
/// services on all nodes.
#[test]
fn nodes_without_a_lease_do_not_flood_each_other() {
    let mut cluster = TestCluster::new(9, vec![group(&["a"], vec![address(IP)])]).start_serving();
    cluster.outputs = Some(Vec::new());
    cluster.split(&[5, 6, 7, 8]);
    cluster.run(ms(5000));
    cluster.heal();
    run_until_healthy(&mut cluster, ms(2000), "met");

    let times = heartbeat_times(&cluster, 8);
    let busiest = (0..times.len()).map(|first| times[first..].partition_point(|at| at.since(times[first]) < ms(500)));
    let count = busiest.max().expect("the node sends heartbeats");
    // The limit allows for 10 keepalives, a burst, and 14 further extra heartbeats.
    assert!(count <= 28, "{count} heartbeats within 500 ms");
}

/// Harm: every node responds to a node that needs a lease, although only the voters can grant one. That doubles the
/// heartbeats of a large cluster just when it is in trouble.
#[test]
fn only_voters_respond_to_a_node_without_a_lease() {
    const LEARNER: usize = 7;
    let mut cluster = TestCluster::new(9, vec![group(&["a"], vec![address(IP)])]).start_serving();
    cluster.run(ms(2000));
    cluster.outputs = Some(Vec::new());
    cluster.split(&[LEARNER, 8]);
    // Both learners ask for responses once half of their lease has passed, and neither has declared a peer dead yet.
    cluster.run(ms(450));

    let asks = |(_, output): (_, &Output)| matches!(output, Output::Send { message: Message::Heartbeat(heartbeat), .. } if heartbeat.wants_response);
    assert!(cluster.outputs_of(8).any(asks));
    let times = heartbeat_times(&cluster, LEARNER);
    assert!(times.len() <= 9, "more heartbeats than keepalives: {times:?}");
}

/// Returns the times at which `node` has sent its heartbeats, each counted once for all paths.
fn heartbeat_times(cluster: &TestCluster, node: usize) -> Vec<Timestamp> {
    let sequences = cluster.outputs_of(node).filter_map(|(at, output)| match output {
        Output::Send { message: Message::Heartbeat(heartbeat), .. } => Some((heartbeat.sequence, at)),
        _ => None,
    });
    Vec::from_iter(BTreeMap::from_iter(sequences).into_values())
}

/// Harm: all nodes shake hands with each other, although most have nothing to exchange. With multicast, each of these
/// segments reaches every node, so the load of a start grows with the third power of the size.
#[test]
fn learners_exchange_no_segments() {
    let mut cluster = TestCluster::new(10, vec![group(&["a"], vec![address(IP)])]);
    cluster.outputs = Some(Vec::new());
    cluster.start_all();
    run_until_healthy(&mut cluster, ms(5000), "formed");

    let recipients = BTreeSet::from_iter(cluster.outputs_of(9).filter_map(|(_, output)| match output {
        Output::Send { message: Message::Segment(segment), .. } => Some(segment.to.to_string()),
        _ => None,
    }));
    assert!(!recipients.is_empty() && recipients.is_subset(&cluster.voters(9).into_iter().collect()), "{recipients:?}");
}

/// Harm: only one side has closed a channel that is seldom used. Much later, a command or a file is lost on it.
#[test]
fn a_message_between_learners_arrives_after_one_has_declared_the_other_dead() {
    let mut cluster = TestCluster::new(9, vec![group(&["a"], vec![address(IP)])]).start_serving();
    let recipient = cluster.site.name(7).to_owned();
    for round in 0..2 {
        cluster.feed_input(8, Input::ToPeer { node: recipient.as_str().into(), payload: vec![round] });
        let is_message = |output: &Output| matches!(output, Output::FromPeer { payload, .. } if *payload == [round]);
        cluster.wait_for(ms(100), "the message arrives", |it| it.outputs_of(7).any(|(_, output)| is_message(output)));

        cluster.freeze(8);
        cluster.run(ms(2000));
        cluster.thaw(8);
        run_until_healthy(&mut cluster, ms(5000), "returned");
        cluster.run(ms(2000));
    }
}
