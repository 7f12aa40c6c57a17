//! Tests of the lock on a shared disk (`tiebreaker disk`), checked against the resources that really run. When all
//! heartbeat paths fail, one node of the pair continues, and the other must have stopped its resources by then. This
//! must hold under any disk fault on either node.

use crate::seeds::seeds;
use hearth_sim::disk_state::PathMode;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::{Act, Mutant, Rng, Simulator, timeline};
use hearth_types::{ResourceId, Timestamp};
use std::time::Duration;

const A: usize = 0;
const B: usize = 1;
const ADDRESSES: [&str; 2] = ["10.0.0.50", "10.0.0.51"];

/// Returns a pair in which each node owns an address. With a watchdog, each node also runs a script.
fn start_pair(seed: u64, watchdog: Option<Duration>, mutant: Option<Mutant>) -> Simulator {
    let mut layout = Layout::new(2);
    (layout.tiebreaker_disk, layout.watchdog, layout.drift) = (true, watchdog, mutant.is_none());
    let group_of = |node: &str, index: usize| {
        let script = watchdog.map(|_| script(["web", "mail"][index]));
        group(&[node], [address(ADDRESSES[index])].into_iter().chain(script).collect())
    };
    layout.variants = vec![vec![group_of("a", 0), group_of("b", 1)]];

    let world = Simulator::with_healthy_cluster(layout, seed, mutant);
    for (node, id) in [A, B].into_iter().zip(ADDRESSES) {
        assert_eq!(world.site.running_on(&id.into()), [node], "seed {seed}");
    }
    world
}

fn has_two_owners(world: &Simulator) -> bool {
    world.violations.iter().any(|violation| violation.checker == "one owner")
}

/// Returns the number of addresses that each node holds.
fn address_counts(world: &Simulator) -> [usize; 2] {
    [A, B].map(|node| {
        ADDRESSES.iter().filter(|id| world.site.hosts[node].kernel.is_running(&ResourceId::from(**id))).count()
    })
}

#[test]
fn after_a_split_one_node_takes_over_all_groups() {
    for seed in 0..20 {
        let mut world = start_pair(seed, None, None);
        world.act(&Act::Split(vec![A]));
        world.run(ms(4000));
        assert_eq!(world.violations, [], "seed {seed}");
        let mut counts = address_counts(&world);
        counts.sort_unstable();
        assert_eq!(counts, [0, 2], "seed {seed}");
    }
}

#[test]
fn a_lock_acquired_with_a_single_read_causes_two_owners() {
    let mut world = start_pair(1, None, Some(Mutant::LocksAfterOneRead));
    world.act(&Act::Split(vec![A]));
    world.run(ms(4000));
    assert!(has_two_owners(&world), "the mutant was not detected: {:?}", world.violations);
}

/// The node may have learned that it has the lock, so its peer cannot tell whether it is still running resources.
#[test]
fn the_vote_of_a_node_that_then_loses_power_keeps_the_peer_from_taking_over() {
    let mut world = start_pair(1, None, None);
    world.act(&Act::Split(vec![A]));
    assert!(world.run_until(world.site.now + ms(4000), |site| site.shared_disk.lock_vote().is_some()));
    let holder =
        world.site.shared_disk.lock_vote().and_then(|vote| world.site.layout.node(vote.holder.as_str())).unwrap();
    assert!(world.site.hosts[holder].events.iter().all(|logged| logged.event.name != "claimed"));

    world.act(&Act::PowerOff(holder));
    world.act(&Act::Heal);
    world.run(ms(10_000));
    assert_eq!((address_counts(&world), &world.violations[..]), ([0, 0], &[][..]));
}

#[test]
fn a_node_that_loses_the_disk_before_it_has_released_the_lock_keeps_it() {
    let mut world = start_pair(1, None, None);
    world.act(&Act::PowerOff(A));
    world.run(ms(4000));
    for act in [Act::Start(A), Act::Path(B, PathMode::Broken)] {
        world.act(&act);
    }
    world.run(ms(4000));
    world.act(&Act::PowerOff(B));
    world.run(ms(10_000));
    assert_eq!((address_counts(&world), &world.violations[..]), ([0, 0], &[][..]));
}

/// Harm: a node keeps the lock from an earlier failover, so its own failure leaves the groups nowhere.
#[test]
fn the_lock_is_released_when_the_peer_returns() {
    for mutant in [None, Some(Mutant::KeepsDiskLock)] {
        let mut world = start_pair(1, None, mutant);
        for act in [Act::PowerOff(A), Act::Start(A), Act::PowerOff(B)] {
            world.act(&act);
            world.run(ms(8000));
        }
        let is_reported = world.violations.iter().any(|violation| violation.checker == "never nowhere");
        let expected = if mutant.is_some() { ([0, 0], true) } else { ([2, 0], false) };
        assert_eq!((address_counts(&world), is_reported), expected, "{:?}", world.violations);
    }
}

#[test]
fn a_disk_failure_does_not_affect_a_connected_pair() {
    for path in [PathMode::Hangs, PathMode::Broken] {
        let mut world = start_pair(2, None, None);
        [A, B].into_iter().for_each(|node| world.act(&Act::Path(node, path)));
        world.run(ms(20_000));
        assert_eq!(world.violations, []);
        assert_eq!(address_counts(&world), [1, 1], "{path:?}");

        // The status reports the disk fault, and stops reporting it after the repair.
        for (mode, expect_note) in [(path, true), (PathMode::Works, false)] {
            [A, B].into_iter().for_each(|node| world.act(&Act::Path(node, mode)));
            world.run(ms(8000));
            let status = world.site.status(A).expect("the daemon is running");
            assert_eq!(
                status.notes.iter().any(|note| note.starts_with("The tiebreaker")),
                expect_note,
                "{:?}",
                status.notes
            );
        }
    }
}

/// When an operator confirms that a node is off, its disk lock is void, and the node must not resume anything when it
/// returns.
#[test]
fn a_node_confirmed_off_does_not_resume_with_its_old_lock() {
    let mut world = start_pair(3, None, None);
    world.act(&Act::PowerOff(A));
    world.run(ms(4000));
    assert_eq!(address_counts(&world), [0, 2]);

    world.act(&Act::PowerOff(B));
    world.act(&Act::Start(A));
    world.run(ms(5000));
    assert_eq!(address_counts(&world), [0, 0], "b holds the disk lock");

    world.act(&Act::ConfirmOff(A, B));
    world.run(ms(2000));
    assert_eq!(address_counts(&world), [2, 0]);

    world.act(&Act::Split(vec![A]));
    world.act(&Act::Start(B));
    world.run(ms(10_000));
    assert_eq!((address_counts(&world), has_two_owners(&world)), ([2, 0], false));

    world.act(&Act::Heal);
    world.run(ms(10_000));
    assert!(hearth_sim::check::health_problem(&world.site).is_none());
}

/// Draws a random fault or repair for the pair or its disk.
fn draw_fault(rng: &mut Rng) -> Vec<Act> {
    let node = rng.index(2);
    let modes = [PathMode::Works, PathMode::Works, PathMode::Slow, PathMode::Hangs, PathMode::Broken];
    match rng.index(14) {
        0..=2 => vec![Act::Split(vec![A])],
        3..=5 => vec![Act::Heal],
        6 | 7 => vec![Act::Path(node, modes[rng.index(modes.len())])],
        8 => vec![Act::Kill(node), Act::Start(node)],
        9 => vec![Act::PowerCycle(node)],
        10 => vec![Act::Cut { from: node, to: 1 - node, link: 0 }, Act::Cut { from: node, to: 1 - node, link: 1 }],
        11 => vec![Act::Freeze(node), Act::Path(node, PathMode::Works)],
        12 => vec![Act::Stop(node)],
        _ => vec![Act::Thaw(node), Act::Start(node)],
    }
}

/// Plays the random faults of a seed, and returns a report if the run fails.
fn failure_report(seed: u64, watchdog: Option<Duration>) -> Option<String> {
    let (mut world, mut rng) = (start_pair(seed, watchdog, None), Rng::new(seed, "claims"));
    let mut history = Vec::new();
    for _ in 0..14 {
        let acts = draw_fault(&mut rng);
        acts.iter().for_each(|act| world.act(act));
        let duration = rng.duration(ms(100), ms(5000));
        history.push(format!("{} {acts:?}", world.site.now));
        world.run(duration);
    }

    // After any sequence of faults, the nodes must rejoin and run the resources.
    world.act(&Act::Heal);
    for node in [A, B] {
        [Act::Path(node, PathMode::Works), Act::Thaw(node)].iter().for_each(|act| world.act(act));
    }
    // A stop command may still be pending.
    world.run(ms(5000));
    [A, B].into_iter().for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(15_000));

    let problem = hearth_sim::check::health_problem(&world.site);
    if !has_two_owners(&world) && problem.is_none() {
        return None;
    }
    let timeline = timeline::format_events(&world.site, Timestamp::ZERO, false) + &timeline::format_state(&world.site);
    Some(format!("seed {seed}: {problem:?} {:?}\n{history:#?}\n{timeline}", world.violations))
}

fn check_random_runs(watchdog: Option<Duration>) {
    let failures: Vec<String> = seeds(0..120).filter_map(|seed| failure_report(seed, watchdog)).collect();
    assert!(failures.is_empty(), "{} seeds: {}", failures.len(), failures.join("\n"));
}

#[test]
fn random_faults_never_cause_two_owners_of_an_address() {
    check_random_runs(None);
}

#[test]
fn random_faults_never_cause_two_owners_of_any_resource_with_a_watchdog() {
    check_random_runs(Some(ms(3000)));
}
