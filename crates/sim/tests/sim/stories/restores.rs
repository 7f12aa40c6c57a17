//! The limits of detecting a disk that was restored from an old copy (R-LEDGER-3). If no node with newer state is
//! reachable, the remaining nodes cannot tell the situation from one in which they must continue.

use hearth_sim::check::Violation;
use hearth_sim::layout::{Layout, LinkKind, address, group, ms, script};
use hearth_sim::{Act, Simulator};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
const IP: &str = "10.0.0.50";

/// The state with which a node boots: its state file, the log that follows it, and its notes in /run.
type BootState = (Option<String>, Vec<String>, Option<String>);

/// Returns a running cluster with one network and one virtual IP, which prefers a.
fn start_cluster(nodes: usize) -> Simulator {
    let mut layout = Layout::new(nodes);
    layout.links = vec![LinkKind::Network];
    layout.variants = vec![vec![group(&["a"], vec![address(IP)])]];
    let mut world = Simulator::new(layout, 1, None);
    (0..nodes).for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(3000));
    world
}

/// Switches c off and backs up a's disk. If `decided`, a and b then commit a change. Then both lose power, a's disk is
/// restored, and a and c boot. Returns the world and the boot state of a and c.
fn boot_after_restore(decided: bool) -> (Simulator, [BootState; 2]) {
    let mut world = start_cluster(3);
    world.act(&Act::PowerOff(C));
    world.run(ms(1000));
    world.act(&Act::Backup(A));
    if decided {
        world.act(&Act::Standby(A));
        world.run(ms(600));
        assert_eq!(world.site.running_on(&IP.into()), [B], "the move was committed");
    }

    (A..=B).for_each(|node| world.act(&Act::PowerOff(node)));
    world.act(&Act::Restore(A));
    world.run(ms(100));

    let boot_state = [A, C].map(|node| {
        let host = &world.site.hosts[node];
        (host.disk.state.clone(), host.disk.log.clone(), host.boot_note.clone())
    });
    [A, C].iter().for_each(|node| world.act(&Act::Start(*node)));
    (world, boot_state)
}

fn violated_checkers(violations: &[Violation]) -> Vec<&str> {
    let mut checkers: Vec<&str> = violations.iter().map(|violation| violation.checker).collect();
    checkers.sort_unstable();
    checkers.dedup();
    checkers
}

/// Shows that no implementation can detect this rollback. Nodes a and c store and receive the same data whether or not
/// a committed change was lost. If nothing was lost, they must continue, or a three-node cluster could not survive the
/// loss of one node.
#[test]
fn two_of_three_nodes_cannot_detect_a_restored_disk_without_the_third() {
    let ((mut rolled_back_world, boot_state), (mut intact_world, other_boot_state)) =
        (boot_after_restore(true), boot_after_restore(false));
    assert_eq!(boot_state, other_boot_state);

    for world in [&mut rolled_back_world, &mut intact_world] {
        // An isolated node is as silent as one that is off.
        world.act(&Act::Pull { node: B, link: 0 });
        world.act(&Act::Start(B));
        assert!(world.run_until(world.site.now + ms(3000), |site| site.running_on(&IP.into()) == [A]));
        // Nodes a and c continue to commit changes.
        world.run(ms(2000));
        world.act(&Act::Standby(A));
        assert!(world.run_until(world.site.now + ms(3000), |site| site.running_on(&IP.into()) == [C]));
    }

    assert_eq!(violated_checkers(&intact_world.violations), [""; 0]);
    // Only an outside observer can see that a committed change was undone.
    assert!(
        violated_checkers(&rolled_back_world.violations).contains(&"agreement"),
        "{:?}",
        rolled_back_world.violations
    );
}

/// The detectable case: the node with the newer state returns within warntime, and is connected.
#[test]
fn a_restored_disk_is_detected_if_a_newer_node_returns_within_warntime() {
    let (mut world, _) = boot_after_restore(true);
    let warntime = world.site.layout.timing.warntime;
    world.run(warntime * 3 / 4);
    world.act(&Act::Start(B));
    world.run(ms(8000));

    assert_eq!(violated_checkers(&world.violations), [""; 0], "{:?}", world.violations);
    let rolled_back = |logged: &hearth_sim::host::LoggedEvent| logged.event.name == "state-rolled-back";
    assert!(world.site.hosts[A].events.iter().any(rolled_back), "a should report the rollback");
}

/// Lets b fence a and run alone, and backs up b's disk. If `was_back`, a then returns and takes `db` over. Finally b
/// boots from the backup, while a is up without a daemon. Returns the world and the boot state of b.
fn boot_from_lone_backup(was_back: bool) -> (Simulator, BootState) {
    let mut layout = Layout::new(2);
    layout.stonith = true;
    layout.variants = vec![vec![group(&["a"], vec![script("db")])]];
    let mut world = Simulator::new(layout, 1, None);

    (A..=B).for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(3000));

    world.act(&Act::PowerOff(A));
    assert!(world.run_until(world.site.now + ms(5000), |site| site.running_on(&"db".into()) == [B]));
    world.run(ms(500));
    world.act(&Act::Backup(B));

    if was_back {
        world.act(&Act::Start(A));
        world.run(ms(3000));
        world.act(&Act::Takeover(A));
        world.run(ms(1000));
    }

    [Act::PowerOff(B), Act::Start(A), Act::Kill(A), Act::Restore(B)].iter().for_each(|act| world.act(act));
    let host = &world.site.hosts[B];
    let boot_state = (host.disk.state.clone(), host.disk.log.clone(), host.boot_note.clone());
    world.act(&Act::Start(B));
    world.run(ms(2000));
    (world, boot_state)
}

/// Shows why protocol section 8, item 1 makes an exception for a restored disk. Node b stores and receives the same
/// data in both histories. In one of them no other node runs the service, so b has to start it.
#[test]
fn a_node_that_boots_alone_cannot_detect_its_restored_disk() {
    let ((rolled_back_world, boot_state), (stayed_alone, other_boot_state)) =
        (boot_from_lone_backup(true), boot_from_lone_backup(false));
    assert_eq!(boot_state, other_boot_state);
    assert_eq!(stayed_alone.site.running_on(&"db".into()), [B]);
    assert_eq!(rolled_back_world.site.running_on(&"db".into()), [A, B]);
}

/// Harm: only the restored node reports the rollback, so the timeline of its peer does not show it. If the restored node
/// receives a heartbeat before its own arrive, the contact can still be one-way when the peer notifies it.
#[test]
fn the_peer_reports_a_restored_disk_whichever_heartbeat_arrives_first() {
    for (downtime, muted_for) in [(0, 0), (0, 100), (450, 0), (450, 100), (1000, 0), (1000, 100)] {
        let mut world = start_cluster(2);
        for act in [Act::Backup(B), Act::Standby(A), Act::Takeover(A)] {
            world.act(&act);
            world.run(ms(1000));
        }

        [Act::PowerOff(B), Act::Restore(B)].iter().for_each(|act| world.act(act));
        world.run(ms(downtime));
        [Act::Cut { from: B, to: A, link: 0 }, Act::Start(B)].iter().for_each(|act| world.act(act));
        world.run(ms(muted_for));
        world.act(&Act::Heal);
        world.run(ms(3000));

        let count =
            |node: usize, name| world.site.hosts[node].events.iter().filter(|logged| logged.event.name == name).count();
        let reports = (count(B, "state-rolled-back"), count(A, "node-rolled-back"));
        assert_eq!(reports, (1, 1), "b was off for {downtime} ms and muted for {muted_for} ms");
        assert_eq!(violated_checkers(&world.violations), [""; 0], "{:?}", world.violations);
    }
}
