//! The turns of a fenced pair, and commands that are in flight when contact returns (R-PAIR-2, R-PAIR-9).

use crate::stories::cluster::{A, B, IP, TestCluster, address, ms};
use hearth_sim::act::SwitchMode;
use hearth_sim::layout::{Layout, filesystem, group};
use hearth_sim::{Act, Simulator};

fn configure_fencing(layout: &mut Layout) {
    (layout.stonith, layout.fence_agents, layout.default_router) = (true, true, true);
    (layout.fence_timeout, layout.has_retry_window) = (ms(60_000), true);
}

/// Returns a pair in which `a` has mounted a file system. Its switches need 5 s of their timeout of 60 s.
fn start_pair(seed: u64, mode: SwitchMode, has_router: bool) -> Simulator {
    let mut layout = Layout::new(2);
    configure_fencing(&mut layout);
    layout.default_router = has_router;
    layout.variants = vec![vec![group(&["a"], vec![filesystem("/srv")])]];
    let mut world = Simulator::with_healthy_cluster(layout, seed, None);
    [A, B].iter().for_each(|node| world.act(&Act::Switch(*node, mode)));
    world.run(ms(3000 + 7 * seed));
    world
}

fn count_events(world: &Simulator, node: usize, name: &str) -> usize {
    world.site.hosts[node].events.iter().filter(|logged| logged.event.name == name).count()
}

fn orders(world: &Simulator) -> [usize; 2] {
    [A, B].map(|node| count_events(world, node, "fence-ordered"))
}

/// Harm: clients wait for a whole turn although only one node is alive.
#[test]
fn a_frozen_node_is_fenced_without_waiting_for_a_turn() {
    for (seed, has_router, frozen) in (0..16).map(|seed| (seed, seed % 2 == 0, seed as usize / 2 % 2)) {
        let mut world = start_pair(seed, SwitchMode::Works, has_router);
        world.act(&Act::Freeze(frozen));
        world.run(ms(600));
        assert_eq!(orders(&world)[1 - frozen], 1, "seed {seed}");
    }
}

/// Harm: both nodes are switched off; or a filtered port costs the healthy owner its service.
#[test]
fn only_one_node_fences_in_a_split() {
    let filter = [Act::DropHeartbeats(A, true), Act::DropHeartbeats(B, true)];
    for seed in 0..8 {
        let cases = [
            (true, &[Act::Split(vec![A])][..], [0, 1]),
            (false, &[Act::Split(vec![A])], [1, 0]),
            (true, &filter, [1, 0]),
        ];
        for (has_router, acts, expected) in cases {
            let mut world = start_pair(seed, SwitchMode::Slow, has_router);
            acts.iter().for_each(|act| world.act(act));
            world.run(ms(5400));
            assert_eq!(orders(&world), expected, "seed {seed}: {acts:?}");
            world.run(ms(20_000));
            assert_eq!((world.site.running_on(&"/srv".into()).len(), world.violations.len()), (1, 0));
        }
    }
}

/// Harm: an order that the agent is still repeating switches off a node that has long returned.
#[test]
fn the_return_of_the_peer_cancels_the_command() {
    let mut world = start_pair(0, SwitchMode::Busy, true);
    let incarnation = world.site.hosts[B].incarnation;
    world.act(&Act::Freeze(B));
    world.run(ms(1000));
    world.act(&Act::Thaw(B));
    world.run(ms(30_000));
    assert_eq!((count_events(&world, A, "fence-cancelled"), world.site.hosts[B].incarnation), (1, incarnation));

    for node in [A, B] {
        let status = world.site.status(node).expect("a status");
        assert!(
            status.health == "degraded" && status.summary.contains("b may still be switched off"),
            "{}",
            status.summary
        );
    }
    world.run(ms(32_000));
    assert_eq!(hearth_sim::check::health_problem(&world.site), None);
}

/// Harm: a service starts on a node that loses power in the middle of that start.
#[test]
fn a_node_that_may_still_be_switched_off_gets_no_group() {
    let mut world = start_pair(0, SwitchMode::Slow, true);
    world.act(&Act::Freeze(B));
    world.run(ms(1000));
    world.act(&Act::Thaw(B));
    world.run(ms(1500));
    world.act(&Act::Takeover(B));
    world.act(&Act::Standby(A));
    world.run(ms(15_000));
    assert_eq!(world.site.hosts[B].start_counts.len(), 0);
    assert_eq!((world.site.running_on(&"/srv".into()), world.violations.len()), (vec![A], 0));
}

/// Harm: after a short contact, the target goes first in a new split, while the order against it is still in the device.
#[test]
fn the_target_of_a_command_in_flight_does_not_fence_back() {
    let mut world = start_pair(0, SwitchMode::Slow, true);
    world.act(&Act::Freeze(B));
    world.run(ms(1000));
    world.act(&Act::Thaw(B));
    world.run(ms(1500));
    world.act(&Act::Split(vec![A]));
    world.run(ms(2900));
    assert_eq!(orders(&world), [1, 0]);
}

/// Harm: the agent is killed between `off` and `on`, and a node that needs no further fence stays off.
#[test]
fn a_cancelled_reboot_is_completed() {
    let source = "cluster a b c\nstonith yes\nfence_agents yes\nfence_timeout 20s\ngroup a web\nbegin\nswitch a slow\nsplit a\nunwatched 2s\n\
        heal\nrun 6s\nexpect event fence-cancelled of a\nunwatched 20s\nexpect well\n";
    let played = hearth_sim::scenario::play_scenario(source, None);
    assert!(
        played.failures.is_empty() && played.text.contains("orders a on"),
        "{:?}\n{}",
        played.failures,
        played.text
    );
}

/// Harm: after a one-way fault, the service waits for several turns although the device reports the owner as off.
#[test]
fn an_owner_that_is_off_is_fenced_at_once_after_a_one_way_fault() {
    let mut world = start_pair(0, SwitchMode::Fails, false);
    (0..2).for_each(|link| world.act(&Act::Cut { from: B, to: A, link }));
    world.run(ms(2000));
    [Act::Switch(A, SwitchMode::Works), Act::PowerOff(A)].iter().for_each(|act| world.act(act));
    world.run(ms(2000));
    assert_eq!(world.site.running_on(&"/srv".into()), [B]);
}

/// Returns a pair that has just been split, in which `a` is serving an address and neither node can fence.
fn split_with_failing_switches() -> TestCluster {
    let mut cluster =
        TestCluster::with_layout(2, vec![group(&["a"], vec![address(IP)])], configure_fencing).start_serving();
    cluster.act(&Act::Switch(A, SwitchMode::Fails));
    cluster.act(&Act::Switch(B, SwitchMode::Fails));
    cluster.run(ms(3000));
    cluster.split(&[B]);
    cluster
}

/// Harm: a restart of the owner's daemon, while it waits for its turn, costs the clients their address or delays the fence.
#[test]
fn a_restarted_owner_keeps_its_address_and_its_turn() {
    let mut cluster = split_with_failing_switches();
    for _ in 0..2 {
        cluster.run(ms(20_000));
        cluster.kill(A);
        cluster.start(A);
    }
    cluster.run(ms(5000));
    assert!(cluster.status(A).summary.contains("`hearth fence b` tries now"), "{}", cluster.status(A).summary);
    assert!(cluster.status(A).health == "degraded");
    cluster.wait_for(ms(40_000), "the turn of a", |cluster| cluster.has_event(A, "fence-ordered"));
    cluster.assert_max_gap(10);
}

/// Harm: a daemon that was down for longer than its lease serves an address that the peer may have, or claims to do so.
#[test]
fn a_lease_that_has_lapsed_is_not_continued() {
    let mut cluster = split_with_failing_switches();
    cluster.run(ms(5000));
    cluster.kill(A);
    cluster.run(ms(500));
    cluster.start(A);
    cluster.run(ms(200));
    assert_eq!(cluster.owner(), None);
    assert!(cluster.status(A).summary.contains("are not answering"), "{}", cluster.status(A).summary);
}

/// Harm: a restarted daemon forgets its predecessor's command, and gives a group to a node that is about to lose power.
#[test]
fn a_command_in_flight_outlives_a_restart_of_the_daemon() {
    let mut world = start_pair(0, SwitchMode::Busy, true);
    world.act(&Act::Freeze(B));
    world.run(ms(1000));
    [Act::Kill(A), Act::Start(A), Act::Thaw(B)].iter().for_each(|act| world.act(act));
    world.run(ms(30_000));
    let summary = world.site.status(A).expect("a status").summary;
    assert!(summary.contains("b may still be switched off"), "{summary}");
    world.run(ms(32_000));
    assert_eq!(hearth_sim::check::health_problem(&world.site), None);
}
