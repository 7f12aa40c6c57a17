//! Poison pills on a shared disk, checked against what really runs. The fenced node must have reset before its peer
//! starts anything, whatever happens to its disk path.

use hearth_sim::agent::AgentFault;
use hearth_sim::disk_state::PathMode;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::{Act, Mutant, Rng, Simulator};
use hearth_types::ResourceId;

const A: usize = 0;
const B: usize = 1;

/// Returns a pair with a shared disk. Node `a` owns an address and a script that fails to stop.
fn start_pair(seed: u64, mutant: Option<Mutant>) -> Simulator {
    let mut layout = Layout::new(2);
    (layout.shared_disk, layout.watchdog, layout.fence_timeout) = (true, Some(ms(3000)), ms(10_000));
    // With a router, an owner without its service cable would stop by itself before the pill is written (R-MEM-11).
    layout.default_router = false;
    layout.variants = vec![vec![group(&["a"], vec![address("10.0.0.50"), script("web")])]];

    let mut world = Simulator::with_healthy_cluster(layout, seed, mutant);
    assert_eq!(world.site.running_on(&"web".into()), [A]);
    world.act(&Act::Agent { node: A, resource: "web".into(), fault: Some(AgentFault::FailStop) });
    world
}

fn web_id() -> ResourceId {
    ResourceId::from("web")
}

/// Isolates the owner and pulls its service cable, so that node b fences first, after a delay of 10.5 s. Shortly before
/// the fencing, the owner's disk path changes to `path`.
fn fence_owner(mutant: Option<Mutant>, path: PathMode) -> Simulator {
    let mut world = start_pair(1, mutant);
    world.act(&Act::Split(vec![A]));
    world.act(&Act::Pull { node: A, link: 0 });
    world.run(ms(10_000));

    world.act(&Act::Path(A, path));
    let end = world.site.now + ms(25_000);
    world.run_until(end, |site| site.hosts[B].kernel.is_running(&web_id()));
    world.run(ms(500));
    world
}

fn has_two_owners(world: &Simulator) -> bool {
    world.violations.iter().any(|violation| violation.checker == "one owner")
}

#[test]
fn a_pill_counts_only_after_its_node_has_reset() {
    for path in [PathMode::Works, PathMode::Slow, PathMode::Hangs, PathMode::Broken] {
        let world = fence_owner(None, path);
        assert_eq!(world.violations, [], "{path:?}");
        assert!(world.site.hosts[B].kernel.is_running(&web_id()), "{path:?}: nothing was taken over");
    }
}

fn assert_detected(mutant: Mutant, path: PathMode) {
    let world = fence_owner(Some(mutant), path);
    assert!(has_two_owners(&world), "the mutant was not detected: {:?}", world.violations);
}

#[test]
fn a_node_that_ignores_its_pill_causes_two_owners() {
    assert_detected(Mutant::IgnoresPill, PathMode::Works);
}

#[test]
fn trusting_a_pill_as_soon_as_it_is_written_causes_two_owners() {
    assert_detected(Mutant::PillProvesAtOnce, PathMode::Broken);
}

#[test]
fn a_node_that_continues_without_reading_its_slot_causes_two_owners() {
    assert_detected(Mutant::FakesSlotReads, PathMode::Broken);
}

#[test]
fn a_disk_failure_does_not_affect_a_connected_pair() {
    for path in [PathMode::Hangs, PathMode::Broken] {
        let mut world = start_pair(2, None);
        [A, B].into_iter().for_each(|node| world.act(&Act::Path(node, path)));
        world.run(ms(20_000));
        assert_eq!(world.violations, []);
        assert!(world.site.hosts[A].kernel.is_running(&web_id()), "{path:?}");
    }
}

/// Draws a random fault or repair for the pair or its disk.
fn draw_fault(rng: &mut Rng) -> Vec<Act> {
    let node = rng.index(2);
    let modes = [PathMode::Works, PathMode::Works, PathMode::Slow, PathMode::Hangs, PathMode::Broken];
    match rng.index(9) {
        0 | 1 => vec![Act::Split(vec![A])],
        2 | 3 => vec![Act::Heal],
        4 | 5 => vec![Act::Path(node, modes[rng.index(modes.len())])],
        6 => vec![Act::Kill(node), Act::Start(node)],
        7 => vec![Act::Freeze(node), Act::Path(node, PathMode::Works)],
        _ => vec![Act::Thaw(node), Act::Start(node)],
    }
}

#[test]
fn random_faults_never_cause_two_owners() {
    for seed in 0..100 {
        let (mut world, mut rng) = (start_pair(seed, None), Rng::new(seed, "pills"));
        for _ in 0..12 {
            draw_fault(&mut rng).iter().for_each(|act| world.act(act));
            world.run(rng.duration(ms(200), ms(9000)));
        }
        assert!(!has_two_owners(&world), "seed {seed}: {:?}", world.violations);
    }
}
