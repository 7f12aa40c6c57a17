//! A pair with fence devices (R-PAIR-1 .. 3, R-TAKE-8, R-LEASE-6). Under any mix of node faults, link faults and
//! operator commands, no resource runs twice, and all resources run in the end.

use crate::seeds::seeds;
use hearth_sim::act::SwitchMode;
use hearth_sim::agent::AgentFault;
use hearth_sim::layout::{Layout, PowerSupplies, filesystem, group, ms, us};
use hearth_sim::{Act, Rng, Simulator};

const MOUNT_POINTS: [&str; 2] = ["/srv", "/var"];

/// Returns a pair in which each node owns a file system. A node is fenced by a power switch, or by the power strips of
/// its two supplies.
fn start_fenced_pair(seed: u64, rng: &mut Rng) -> Simulator {
    let mut layout = Layout::new(2);
    let strips = rng.chance(300);
    layout.supplies = if strips { PowerSupplies::BothRequired } else { PowerSupplies::One };
    (layout.stonith, layout.drift, layout.fence_timeout) = (!strips, true, ms(6000));
    layout.watchdog = rng.chance(300).then_some(ms(3000));
    (layout.has_retry_window, layout.fence_agents) = (seed % 3 == 1, seed % 2 == 1);
    layout.variants = vec![vec![group(&["a"], vec![filesystem("/srv")]), group(&["b"], vec![filesystem("/var")])]];
    Simulator::with_healthy_cluster(layout, seed, None)
}

fn set_agent_fault(node: usize, directory: &str, fault: Option<AgentFault>) -> Act {
    Act::Agent { node, resource: directory.to_owned(), fault }
}

/// Draws a random fault, repair or operator command.
fn draw_fault(rng: &mut Rng) -> Vec<Act> {
    let modes = [SwitchMode::Works, SwitchMode::Slow, SwitchMode::Busy, SwitchMode::RespondsLate, SwitchMode::Fails];
    let node = rng.index(2);
    let other = 1 - node;
    let mode = modes[rng.index(modes.len())];
    let directory = MOUNT_POINTS[rng.index(2)];

    match rng.index(19) {
        0 | 1 => vec![Act::Switch(node, mode), Act::Supply(node, rng.index(2), mode)],
        2 => vec![Act::Freeze(node)],
        3 => vec![Act::Thaw(node)],
        4 | 5 => vec![Act::Split(vec![node])],
        6 => vec![Act::Heal],
        7 | 8 => vec![Act::Kill(node), Act::Start(node)],
        9 => vec![Act::PowerCycle(node)],
        10 | 11 => vec![Act::Fence(node, other)],
        12 => vec![Act::Stop(node)],
        13 => vec![set_agent_fault(
            node,
            directory,
            Some(if rng.chance(700) { AgentFault::FailStop } else { AgentFault::HangStop }),
        )],
        14 => vec![set_agent_fault(node, directory, None)],
        15 => vec![Act::Standby(node)],
        16 => vec![Act::Failback(node)],
        _ => vec![Act::Heal, Act::Thaw(node), Act::Thaw(other), Act::Start(node), Act::Start(other)],
    }
}

/// Repairs every fault. Then an operator switches on the nodes that were left off, and clears the failures.
fn repair_all(world: &mut Simulator) {
    world.act(&Act::Heal);
    for node in world.site.nodes() {
        world.act(&Act::Switch(node, SwitchMode::Works));
        (0..2).for_each(|side| world.act(&Act::Supply(node, side, SwitchMode::Works)));
        MOUNT_POINTS.iter().for_each(|directory| world.act(&set_agent_fault(node, directory, None)));
        world.act(&Act::Thaw(node));
    }

    world.run(ms(8000));
    world.power_on_all();
    for _ in 0..2 {
        world.run(ms(5000));
        world.site.nodes().for_each(|node| world.act(&Act::Clear(node)));
    }
    world.run(ms(30_000));
}

/// Plays the random faults of a seed, and returns a report if the run fails.
fn failure_report(seed: u64) -> Option<String> {
    let mut rng = Rng::new(seed, "pairs");
    let (mut world, mut history) = (start_fenced_pair(seed, &mut rng), Vec::new());
    for _ in 0..14 {
        let acts = draw_fault(&mut rng);
        acts.iter().for_each(|act| world.act(act));
        history.push(format!("{} {acts:?}", world.site.now));
        world.run(rng.duration(ms(50), ms(6000)));
    }

    repair_all(&mut world);
    let problem = hearth_sim::check::health_problem(&world.site);
    if world.violations.is_empty() && problem.is_none() {
        return None;
    }
    Some(format!("seed {seed}: {:?}, {problem:?}\n  {}", world.violations.first(), history.join("\n  ")))
}

#[test]
fn random_faults_and_commands_never_cause_two_owners() {
    let failures: Vec<String> = seeds(0..250).filter_map(failure_report).collect();
    assert!(failures.is_empty(), "{} seeds\n{}", failures.len(), failures.join("\n"));
}

/// R-PAIR-3: once a node has agreed to leave, its peer may continue alone. The node's next daemon must not fence the
/// peer, whatever it finds in /run.
#[test]
fn a_node_that_has_left_does_not_fence_after_a_restart() {
    for step in 0..80 {
        let mut layout = Layout::new(2);
        layout.stonith = true;
        layout.variants = vec![vec![group(&["a"], vec![filesystem("/srv")])]];
        let mut world = Simulator::with_healthy_cluster(layout, step, None);

        world.act(&Act::Stop(1));
        world.run(us(100 * step));
        [Act::Kill(1), Act::Split(vec![1]), Act::Start(1)].iter().for_each(|act| world.act(act));
        world.run(ms(10_000));
        assert!(world.violations.is_empty(), "killed after {step}00 us: {:?}", world.violations.first());

        repair_all(&mut world);
        assert_eq!(hearth_sim::check::health_problem(&world.site), None, "killed after {step}00 us");
    }
}

/// Freezes `a` until its disk key is removed, cuts it off, and restarts its daemon while the service is still running
/// there. Then calls `meanwhile`. Returns the violations and the world.
fn fence_by_disk_key(meanwhile: impl Fn(&mut Simulator)) -> (Vec<String>, Simulator) {
    let mut layout = Layout::new(2);
    layout.stonith = true;
    layout.variants = vec![vec![group(&["a"], vec![filesystem("/srv")])]];
    let mut world = Simulator::new(layout, 1, None);
    world.enable_disk_key_fencing();

    [Act::Start(0), Act::Start(1)].iter().for_each(|act| world.act(act));
    world.run(ms(5000));
    assert_eq!(world.site.disk_keys, Some([0, 1].into()), "each node registers its key when it joins");

    world.act(&Act::Freeze(0));
    world.run(ms(5000));
    assert_eq!((world.site.running_on(&"/srv".into()), &world.site.disk_keys), (vec![0, 1], &Some([1].into())));

    [Act::Split(vec![0]), Act::Kill(0), Act::Start(0)].iter().for_each(|act| world.act(act));
    meanwhile(&mut world);
    world.run(ms(5000));
    (world.violations.iter().map(|violation| violation.text.clone()).collect(), world)
}

/// A node whose disk key was removed may register it again only after it has stopped its resources. Otherwise it could
/// write to the disk at the same time as the new owner (R-PAIR-1).
#[test]
fn a_fenced_node_does_not_register_its_key_while_it_runs_resources() {
    let (violations, mut world) = fence_by_disk_key(|_| ());
    assert_eq!(violations, [""; 0]);
    assert_eq!(world.site.disk_keys, Some([1].into()));

    world.act(&Act::Heal);
    world.run(ms(10_000));
    assert_eq!((world.violations.len(), hearth_sim::check::health_problem(&world.site)), (0, None));
    assert_eq!(world.site.disk_keys, Some([0, 1].into()), "a has stopped its resources and rejoined");

    // The checker detects two writers if the node registers its key at once.
    let (violations, _) = fence_by_disk_key(|world| drop(world.site.disk_keys.replace([0, 1].into())));
    assert!(violations.contains(&"/srv runs on a and b".to_owned()), "{violations:?}");
}
