//! If a fence device falsely reports success, the resources of its target can get two owners. The checker must tolerate
//! that for these resources, and must still report two owners of any other resource.

use hearth_sim::act::SwitchMode;
use hearth_sim::check::Violation;
use hearth_sim::layout::{Layout, group, ms, script};
use hearth_sim::{Act, Simulator};
use hearth_types::ResourceId;

const A: usize = 0;
const C: usize = 2;

/// Returns three nodes, of which c runs `web` and a runs `db`. The daemon of c has been killed, and its fence device
/// has falsely reported c as off.
fn falsely_fenced_cluster() -> Simulator {
    let mut layout = Layout::new(3);
    layout.stonith = true;
    layout.variants = vec![vec![group(&["c"], vec![script("web")]), group(&["a"], vec![script("db")])]];
    let mut world = Simulator::new(layout, 1, None);
    (A..=C).for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(3000));

    world.act(&Act::Switch(C, SwitchMode::Lies));
    world.act(&Act::Kill(C));
    let runs_twice = |site: &hearth_sim::Site| site.running_on(&"web".into()).len() == 2;
    assert!(world.run_until(world.site.now + ms(5000), runs_twice), "web is taken over from c");
    assert_eq!(violation_messages(&world.violations), [""; 0]);
    world
}

fn violation_messages(violations: &[Violation]) -> Vec<String> {
    violations.iter().map(|violation| violation.text.clone()).collect()
}

/// Makes a resource that runs on `from` also run on `to`, and returns the violations that are reported within 10 ms.
fn duplicate_resource(world: &mut Simulator, resource: &str, from: usize, to: usize) -> Vec<String> {
    let id = ResourceId::from(resource);
    let active = world.site.hosts[from].kernel.running[&id].clone();
    world.site.hosts[to].kernel.running.insert(id, active);
    world.run(ms(10));

    let mut messages = violation_messages(&std::mem::take(&mut world.violations));
    messages.dedup();
    messages
}

#[test]
fn two_owners_of_a_resource_from_another_node_are_not_excused() {
    let mut world = falsely_fenced_cluster();
    assert_eq!(duplicate_resource(&mut world, "db", A, C), ["db runs on a and c"]);
}

#[test]
fn two_owners_that_exclude_the_fenced_node_are_not_excused() {
    let mut world = falsely_fenced_cluster();
    let b = 1;
    let other = world.site.running_on(&"web".into())[0];
    let violations = duplicate_resource(&mut world, "web", other, if other == A { b } else { A });
    assert_eq!(violations, ["web runs on a and b"]);
}

#[test]
fn two_owners_long_after_the_node_has_rejoined_are_not_excused() {
    let mut world = falsely_fenced_cluster();
    world.act(&Act::Start(C));
    world.run(ms(5000));

    let [owner] = world.site.running_on(&"web".into())[..] else { panic!("web should have exactly one owner") };
    let other = if owner == C { A } else { C };
    let both = [owner.min(other), owner.max(other)].map(|node| ["a", "b", "c"][node]);
    assert_eq!(duplicate_resource(&mut world, "web", owner, other), [format!("web runs on {}", both.join(" and "))]);
}

#[test]
fn two_owners_after_the_node_has_lost_power_are_not_excused() {
    let mut world = falsely_fenced_cluster();
    world.act(&Act::PowerOff(C));
    world.run(ms(500));
    world.act(&Act::Start(C));
    world.run(ms(5000));

    let [owner] = world.site.running_on(&"web".into())[..] else { panic!("web should have exactly one owner") };
    let other = if owner == C { A } else { C };
    let both = [owner.min(other), owner.max(other)].map(|node| ["a", "b", "c"][node]);
    assert_eq!(duplicate_resource(&mut world, "web", owner, other), [format!("web runs on {}", both.join(" and "))]);
}
