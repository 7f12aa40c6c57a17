//! Nodes with two power supplies, whose power strips must both be switched off (R-PAIR-1). Whichever faults hit the
//! daemons and strips between the fence commands, no resource runs twice, and all resources run in the end.

use crate::seeds::seeds;
use hearth_sim::act::SwitchMode;
use hearth_sim::layout::{Layout, PowerSupplies, filesystem, group, ms};
use hearth_sim::{Act, Rng, Simulator};

const SUPPLY_COUNT: usize = 2;

/// Returns a cluster of two or three nodes, of which a and b each own a file system.
fn start_cluster(seed: u64, supplies: PowerSupplies) -> Simulator {
    let mut rng = Rng::new(seed, "supplied");
    let mut layout = Layout::new(2 + rng.index(2));
    (layout.supplies, layout.stonith, layout.drift) = (supplies, rng.chance(300), true);
    layout.fence_timeout = ms(6000);
    layout.variants = vec![vec![group(&["a"], vec![filesystem("/srv")]), group(&["b"], vec![filesystem("/var")])]];
    Simulator::with_healthy_cluster(layout, seed, None)
}

/// Draws a random fault, repair or operator command.
fn draw_fault(rng: &mut Rng, nodes: usize) -> Vec<Act> {
    let (node, side) = (rng.index(nodes), rng.index(SUPPLY_COUNT));
    let other = (node + 1) % nodes;
    let modes = [SwitchMode::Works, SwitchMode::Works, SwitchMode::Slow, SwitchMode::RespondsLate, SwitchMode::Fails];
    match rng.index(12) {
        0..=2 => vec![Act::Supply(node, side, modes[rng.index(modes.len())])],
        3 | 4 => vec![Act::Freeze(node)],
        5 => vec![Act::Thaw(node)],
        6 => vec![Act::Split(vec![node])],
        7 => vec![Act::Heal],
        8 | 9 => vec![Act::Kill(node), Act::Start(node)],
        10 => vec![Act::Fence(node, other)],
        _ => vec![Act::Heal, Act::Thaw(node), Act::Thaw(other), Act::Start(node), Act::Start(other)],
    }
}

fn has_two_owners(world: &Simulator) -> bool {
    world.violations.iter().any(|violation| violation.checker == "one owner")
}

/// Returns a cluster after 14 random faults, and a description of those faults.
fn run_random_faults(seed: u64, supplies: PowerSupplies) -> (Simulator, Vec<String>) {
    let (mut world, mut rng, mut history) = (start_cluster(seed, supplies), Rng::new(seed, "supplies"), Vec::new());
    let nodes = world.site.hosts.len();
    for _ in 0..14 {
        let acts = draw_fault(&mut rng, nodes);
        acts.iter().for_each(|act| world.act(act));
        history.push(format!("{} {acts:?}", world.site.now));
        world.run(rng.duration(ms(50), ms(7000)));
    }
    (world, history)
}

/// Plays the random faults of a seed, and returns a report if the run fails.
fn failure_report(seed: u64) -> Option<String> {
    let (mut world, history) = run_random_faults(seed, PowerSupplies::BothRequired);

    // Repair the strips and networks. Then an operator switches on the nodes that were left off.
    world.act(&Act::Heal);
    for node in world.site.nodes() {
        (0..SUPPLY_COUNT).for_each(|side| world.act(&Act::Supply(node, side, SwitchMode::Works)));
        world.act(&Act::Thaw(node));
    }
    world.run(ms(8000));
    world.power_on_all();
    world.run(ms(40_000));

    let problem = hearth_sim::check::health_problem(&world.site);
    if world.violations.is_empty() && problem.is_none() {
        return None;
    }
    Some(format!("seed {seed}: {:?}, {problem:?}\n  {}", world.violations.first(), history.join("\n  ")))
}

#[test]
fn fencing_both_supplies_never_causes_two_owners() {
    let failures: Vec<String> = seeds(0..150).filter_map(failure_report).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Verifies that the random runs detect two owners if a single strip counts as a fence.
#[test]
fn trusting_one_of_two_supplies_causes_two_owners() {
    let is_detected = (0..100).any(|seed| has_two_owners(&run_random_faults(seed, PowerSupplies::EitherSuffices).0));
    assert!(is_detected, "no run had two owners");
}
