//! R-TAKE-11: a virtual machine that moves while it runs, and what befalls both nodes meanwhile.

use crate::stories::by_file::cluster;
use hearth_sim::layout::ms;
use hearth_sim::{Act, Mutant, World};
use hearth_types::ResourceId;

const CRM: &str = "primitive vm ocf:heartbeat:VirtualDomain meta allow-migrate=true\n\
    primitive web ocf:heartbeat:apache\norder vm-first Mandatory: vm web\n";

fn home(world: &World) -> usize {
    let homes = world.site.running_on(&"vm".into());
    assert_eq!(homes.len(), 1, "it runs on {homes:?}");
    homes[0]
}

fn starts(world: &World, id: &str) -> u32 {
    world.site.machines.iter().filter_map(|machine| machine.starts.get(&ResourceId::from(id))).sum()
}

#[test]
fn it_moves_by_hand_without_a_stop() {
    for nodes in [2, 3] {
        let mut world = cluster(CRM, nodes, 1, None);
        world.run(ms(3000));
        let to = (home(&world) + 1) % nodes;
        world.act(&Act::Takeover(to));
        world.run(ms(3000));
        assert_eq!((home(&world), starts(&world, "vm")), (to, 1), "of {nodes}");
        assert!(world.complaints.is_empty(), "{:?}", world.complaints);
    }
}

/// What befalls it on its way, by the seed.
fn play(seed: u64, mutant: Option<Mutant>) -> World {
    let nodes = 2 + (seed % 2) as usize;
    let mut world = cluster(CRM, nodes, seed, mutant);
    world.run(ms(3000));
    let from = home(&world);
    let to = (from + 1) % nodes;
    if seed.is_multiple_of(3) {
        (0..nodes).for_each(|node| world.act(&Act::Trouble(node, 400)));
    }
    world.act(&Act::Takeover(to));
    world.run(ms(seed * 7 % 180));
    let hit = if seed % 7 < 3 { to } else { from };
    match seed % 5 {
        0 => world.act(&Act::PowerOff(hit)),
        1 => world.act(&Act::Freeze(hit)),
        2 => world.act(&Act::Split(vec![hit])),
        3 => world.act(&Act::Kill(hit)),
        // Somebody wants it back.
        _ => world.act(&Act::Takeover(from)),
    }
    world.run(ms(2000));
    (0..nodes).for_each(|node| world.act(&Act::Trouble(node, 0)));
    world.run(ms(20_000));
    world
}

/// Harm: it is started anew while it comes up where it was sent, and two write to one disk.
#[test]
fn it_never_runs_twice_whatever_befalls_it_on_its_way() {
    for seed in 0..24 {
        let world = play(seed, None);
        assert!(world.complaints.is_empty(), "seed {seed}: {:?}", world.complaints);
        let trouble = seed.is_multiple_of(3);
        assert!(trouble || world.site.running_on(&"vm".into()).len() == 1, "seed {seed}: it does not run again");
    }
}

#[test]
fn who_keeps_what_has_come_is_found_out() {
    let is_seen = |seed: u64| {
        let world = play(seed, Some(Mutant::KeepsArrivals));
        world.complaints.iter().any(|complaint| complaint.checker == "one owner")
    };
    // Agents fail, and it is wanted back.
    assert!((19..31).map(|number| number * 15 + 9).any(is_seen));
}
