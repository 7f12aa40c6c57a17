//! Machines with two power supplies, whose strips must both be off (R-PAIR-1): whatever befalls daemons and strips
//! between the orders, nothing runs twice, and in the end everything runs.

use crate::seeds::seeds;
use hearth_sim::act::SwitchMode;
use hearth_sim::layout::{Layout, Supplies, filesystem, group, ms};
use hearth_sim::{Act, Rng, World};

const SIDES: usize = 2;

/// The first machine owns a file system, the second one another.
fn cluster(seed: u64, supplies: Supplies) -> World {
    let mut rng = Rng::new(seed, "supplied");
    let mut layout = Layout::new(2 + rng.index(2));
    (layout.supplies, layout.stonith, layout.drift) = (supplies, rng.chance(300), true);
    layout.fence_timeout = ms(6000);
    layout.variants = vec![vec![group(&["a"], vec![filesystem("/srv")]), group(&["b"], vec![filesystem("/var")])]];
    World::settled(layout, seed, None)
}

/// What befalls it, one thing after the other.
fn befalls(rng: &mut Rng, nodes: usize) -> Vec<Act> {
    let (node, side) = (rng.index(nodes), rng.index(SIDES));
    let other = (node + 1) % nodes;
    let modes = [SwitchMode::Works, SwitchMode::Works, SwitchMode::Slow, SwitchMode::SaysLate, SwitchMode::Fails];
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

fn two_owners(world: &World) -> bool {
    world.complaints.iter().any(|complaint| complaint.checker == "one owner")
}

/// A cluster to which so much has happened, and what that was.
fn befallen(seed: u64, supplies: Supplies) -> (World, Vec<String>) {
    let (mut world, mut rng, mut befell) = (cluster(seed, supplies), Rng::new(seed, "supplies"), Vec::new());
    let nodes = world.site.machines.len();
    for _ in 0..14 {
        let acts = befalls(&mut rng, nodes);
        acts.iter().for_each(|act| world.act(act));
        befell.push(format!("{} {acts:?}", world.site.now));
        world.run(rng.span(ms(50), ms(7000)));
    }
    (world, befell)
}

/// What was wrong with that seed, if anything.
fn wrong(seed: u64) -> Option<String> {
    let (mut world, befell) = befallen(seed, Supplies::BothCount);
    // Whatever it was: strips and networks are mended, and a person switches on what was left off.
    world.act(&Act::Heal);
    for node in world.site.nodes() {
        (0..SIDES).for_each(|side| world.act(&Act::Supply(node, side, SwitchMode::Works)));
        world.act(&Act::Thaw(node));
    }
    world.run(ms(8000));
    world.switch_on();
    world.run(ms(40_000));
    let unwell = hearth_sim::check::unwell(&world.site);
    if world.complaints.is_empty() && unwell.is_none() {
        return None;
    }
    Some(format!("seed {seed}: {:?}, {unwell:?}\n  {}", world.complaints.first(), befell.join("\n  ")))
}

#[test]
fn never_two_owners_by_one_supply_of_two() {
    let wrong: Vec<String> = seeds(0..150).filter_map(wrong).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The worlds above see it, where each strip counts alone.
#[test]
fn two_owners_where_one_supply_of_two_is_believed() {
    let seen = (0..100).any(|seed| two_owners(&befallen(seed, Supplies::EachCounts).0));
    assert!(seen, "nobody saw it");
}
