//! Many machines: they form a cluster, a third of them loses power at once, and the rest settles.
//!
//! A few of them here; `HEARTH_MACHINES=96` looks at as many as a cluster can have, with 1,000 groups, as `./run matrix` does.

use hearth_sim::check::unwell;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::{Act, World};
use std::time::Duration;

/// How many machines, where nobody asks for another number.
fn machines(usual: usize) -> usize {
    let asked = std::env::var("HEARTH_MACHINES").ok();
    asked.map_or(usual, |count| count.parse().expect("HEARTH_MACHINES is a number"))
}

/// The owner, others that vote, and every third one that does not: a third of all.
fn lost(machines: usize) -> impl Iterator<Item = usize> {
    [0, 2, 4].into_iter().chain((8..machines).step_by(3))
}

fn begun(machines: usize, groups: usize) -> World {
    let mut layout = Layout::new(machines);
    let timing = &mut layout.timing;
    (timing.keepalive, timing.warntime) = (ms(1000), ms(3000));
    (timing.deadtime, timing.initdead) = (ms(10_000), ms(20_000));
    let first = group(&["a"], vec![address("10.0.0.50"), script("web")]);
    let others = (1..groups).map(|number| {
        let home = layout.names[number % machines].as_str();
        group(&[home], vec![address(&format!("10.1.{}.{}", number / 250, 1 + number % 250))])
    });
    layout.variants = vec![std::iter::once(first).chain(others).collect()];
    let mut world = World::new(layout, 1, None);
    (0..machines).for_each(|node| world.act(&Act::Start(node)));
    world
}

/// How many inputs that took.
fn settles(world: &mut World, within: Duration, what: &str) -> u64 {
    let (from, before) = (world.site.now, world.inputs);
    while let Some(missing) = unwell(&world.site) {
        assert!(world.site.now < from + within, "{what}: {missing}, {:?}", world.complaints);
        world.run(ms(20));
    }
    let inputs = world.inputs - before;
    println!("{what} in {:?}, {inputs} inputs", world.site.now.since(from));
    inputs
}

/// Harm: so many machines keep each other so busy that they form no cluster, or a third of them takes the others with it
/// (R-JOIN-1, R-LEDGER-2, R-LEASE-2).
#[test]
fn many_machines_form_a_cluster_and_lose_a_third() {
    let machines = machines(32);
    let mut world = begun(machines, 1);
    let told = settles(&mut world, ms(10_000), "formed");
    // All of them together: 75 things by each peer over each of two networks.
    let most = (machines * (machines - 1) * 2 * 75) as u64;
    assert!(told <= most, "{told} inputs until all took part, more than {most}");
    world.run(ms(5000));
    lost(machines).for_each(|node| world.act(&Act::PowerOff(node)));
    settles(&mut world, ms(15_000), "settled");
    world.run(ms(10_000));
    world.close();
    assert!(world.complaints.is_empty(), "{:?}", world.complaints);
}

/// Harm: hundreds of groups over so many machines do not find their places, or what a third of them ran is not taken over.
#[test]
fn many_groups_survive_the_loss_of_a_third() {
    let machines = machines(12);
    let groups = if machines < 96 { 5 * machines } else { 1000 };
    let mut world = begun(machines, groups);
    settles(&mut world, ms(60_000), "formed, and all runs");
    lost(machines).for_each(|node| world.act(&Act::PowerOff(node)));
    settles(&mut world, ms(60_000), "settled, and all runs");
    world.close();
    assert!(world.complaints.is_empty(), "{:?}", world.complaints);
}

/// Harm: a rack loses power, one node shortly after another. The votes of the first nodes are given away while the owner is
/// already silent, and its failover has to wait until the new epoch is older than a lease (R-LEASE-12).
#[test]
fn a_change_of_voters_does_not_delay_the_failover_of_a_silent_owner() {
    const OWNER: usize = 2;
    // Nine nodes replace a lost voter. Seven nodes shrink to five voters.
    for (nodes, first_lost) in [(9, &[4][..]), (7, &[4, 5][..])] {
        for tenths in 1..10 {
            let mut layout = Layout::new(nodes);
            layout.variants = vec![vec![group(&["c"], vec![address("10.0.0.50")])]];
            let timing = layout.timing;
            let mut world = World::new(layout, 1, None);
            (0..nodes).for_each(|node| world.act(&Act::Start(node)));
            settles(&mut world, ms(10_000), "formed");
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

            settles(&mut world, ms(10_000), "settled");
            world.close();
            assert!(world.complaints.is_empty(), "{:?}", world.complaints);
        }
    }
}
