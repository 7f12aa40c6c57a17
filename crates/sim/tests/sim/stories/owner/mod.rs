//! Helpers for the tests that reset a node that cannot stop its resources (R-LEASE-6). Node `a` owns an address and a
//! script, which the other nodes can take over.

use hearth_sim::agent::AgentFault;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::{Act, Mutant, Simulator, Site};
use hearth_types::{ResourceId, Timestamp};

/// Returns a cluster of `nodes` nodes that has been running for three seconds.
pub fn cluster(nodes: usize, mutant: Option<Mutant>, configure: impl FnOnce(&mut Layout)) -> Simulator {
    let mut layout = Layout::new(nodes);
    layout.variants = vec![vec![group(&["a"], vec![address("10.0.0.50"), script("web")])]];
    configure(&mut layout);

    let mut world = Simulator::new(layout, 1, mutant);
    (0..nodes).for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(3000));
    assert!(is_script_running(&world, 0));
    world
}

/// Returns true if the script is running on `node`.
pub fn is_script_running(world: &Simulator, node: usize) -> bool {
    world.site.hosts[node].kernel.running.contains_key(&ResourceId::from("web"))
}

/// Pulls all cables of a node.
pub fn isolate(world: &mut Simulator, node: usize) {
    (0..2).for_each(|link| world.act(&Act::Pull { node, link }));
}

/// Makes every further stop of the script fail on `a`.
pub fn make_stop_fail(world: &mut Simulator) {
    world.act(&Act::Agent { node: 0, resource: "web".into(), fault: Some(AgentFault::FailStop) });
}

/// Lets `b` take over the script that `a` cannot stop, and lets `a` rejoin (R-LEDGER-6). Returns the time at which `a`
/// thawed.
pub fn take_over_from_frozen_owner(world: &mut Simulator) -> Timestamp {
    make_stop_fail(world);
    world.act(&Act::Freeze(0));
    world.run(ms(1000));
    assert!(is_script_running(world, 1), "nothing was taken over");

    world.act(&Act::Thaw(0));
    let has_rejoined = |site: &Site| site.hosts[0].events.iter().any(|logged| logged.event.text.starts_with("Epoch 3"));
    let thawed = world.site.now;
    assert!(world.run_until(thawed + ms(1000), has_rejoined), "a did not rejoin, so the test proves nothing");
    thawed
}
