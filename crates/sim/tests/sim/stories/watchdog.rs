//! The watchdog resets a node that cannot stop a resource after losing its lease (R-LEASE-6, R-LEASE-7). The tests
//! check what really runs on the node.

use crate::stories::owner::{cluster, is_script_running, isolate, make_stop_fail, take_over_from_frozen_owner};
use hearth_sim::layout::ms;
use hearth_sim::{Act, Mutant, Simulator, Site};
use std::time::Duration;

fn pair_with_watchdog(mutant: Option<Mutant>) -> Simulator {
    let world = cluster(2, mutant, |layout| layout.watchdog = Some(ms(3000)));
    for host in &world.site.hosts {
        assert!(host.reset_at.is_some(), "the watchdog was not armed");
        assert!(host.announced.is_some());
    }
    world
}

fn reset_count(site: &Site) -> usize {
    site.timeline.iter().filter(|(_, text)| text == "the watchdog resets a").count()
}

fn is_reset_within(world: &mut Simulator, timeout: Duration) -> bool {
    let end = world.site.now + timeout;
    world.run_until(end, |site| reset_count(site) > 0)
}

#[test]
fn an_isolated_owner_that_cannot_stop_is_reset_within_its_timeout() {
    let mut world = pair_with_watchdog(None);
    assert!(is_script_running(&world, 0));
    make_stop_fail(&mut world);
    isolate(&mut world, 0);
    // The lease, the watchdog timeout, and the polling interval of the simulated watchdog.
    assert!(is_reset_within(&mut world, ms(400 + 3000 + 200)), "the node was not reset");
    assert!(!is_script_running(&world, 0));
    assert_eq!(world.violations, []);
}

#[test]
fn an_isolated_owner_that_has_stopped_everything_is_not_reset() {
    let mut world = pair_with_watchdog(None);
    isolate(&mut world, 0);
    world.run(ms(8000));
    assert!(!is_script_running(&world, 0));
    assert_eq!(reset_count(&world.site), 0);
    assert_eq!(world.violations, []);
}

#[test]
fn a_killed_daemon_causes_a_reset_unless_it_restarts_in_time() {
    let mut world = pair_with_watchdog(None);
    world.act(&Act::Kill(0));
    world.run(ms(1000));
    world.act(&Act::Start(0));
    world.run(ms(6000));
    assert_eq!(reset_count(&world.site), 0);

    world.act(&Act::Kill(0));
    assert!(is_reset_within(&mut world, ms(3200)), "a node without a daemon was not reset");
}

#[test]
fn an_orderly_stop_disarms_the_watchdog() {
    let mut world = pair_with_watchdog(None);
    world.act(&Act::Stop(0));
    world.run(ms(8000));
    let host = &world.site.hosts[0];
    assert!(host.controller.is_none() && host.powered && host.reset_at.is_none());
}

#[test]
fn a_frozen_node_is_reset() {
    let mut world = pair_with_watchdog(None);
    world.act(&Act::Freeze(0));
    assert!(is_reset_within(&mut world, ms(3200)));
}

/// R-LEDGER-6: the peer has taken the service over. Rejoining the cluster does not entitle the node to keep running it.
#[test]
fn a_superseded_node_that_cannot_stop_is_reset_even_after_rejoining() {
    let world = assert_superseded_node_is_reset(|_| {});
    assert_eq!(reset_count(&world.site), 1, "the node should be reset exactly once");
}

/// A node whose service has been taken over is also reset if its daemon is killed and a new daemon joins the cluster.
#[test]
fn a_superseded_node_is_reset_even_after_a_daemon_restart() {
    assert_superseded_node_is_reset(|world| {
        world.act(&Act::Kill(0));
        world.run(ms(60));
        world.act(&Act::Start(0));
    });
}

/// Lets `b` take over a service that `a` cannot stop, lets `a` rejoin, calls `after_rejoin`, and asserts that `a` is
/// reset.
fn assert_superseded_node_is_reset(after_rejoin: impl FnOnce(&mut Simulator)) -> Simulator {
    let mut world = pair_with_watchdog(None);
    take_over_from_frozen_owner(&mut world);
    after_rejoin(&mut world);
    assert!(is_reset_within(&mut world, ms(3000 + 300)), "both nodes keep running the service");
    assert!(!is_script_running(&world, 0) && is_script_running(&world, 1));
    world.run(ms(8000));
    world
}

/// An isolated node cannot rejoin, but its own probe shows that the superseded service has stopped.
#[test]
fn an_isolated_superseded_node_whose_service_has_stopped_is_not_reset() {
    let mut world = pair_with_watchdog(None);
    make_stop_fail(&mut world);
    world.act(&Act::Freeze(0));
    world.run(ms(1000));
    world.act(&Act::Thaw(0));

    let has_stopped_petting =
        |site: &Site| site.hosts[0].events.iter().any(|logged| logged.event.name == "watchdog-left");
    let soon = world.site.now + ms(1000);
    assert!(world.run_until(soon, has_stopped_petting), "the daemon did not stop petting the watchdog");

    world.act(&Act::Kill(0));
    isolate(&mut world, 0);
    world.act(&Act::ResourceDies { node: 0, resource: "web".into() });
    world.act(&Act::Start(0));
    world.run(ms(8000));
    assert!(!is_script_running(&world, 0) && world.site.hosts[0].controller.is_some());
    assert_eq!(reset_count(&world.site), 0);
}

/// The checker detects a daemon that keeps petting the watchdog after it has lost its lease.
#[test]
fn the_checkers_detect_a_watchdog_that_is_petted_while_unclean() {
    let mut world = pair_with_watchdog(Some(Mutant::PetsWhileUnclean));
    make_stop_fail(&mut world);
    isolate(&mut world, 0);
    world.run(ms(6000));
    assert_eq!(reset_count(&world.site), 0);
    assert!(
        world.violations.iter().any(|violation| violation.checker == "isolated owner"),
        "the mutant was not detected"
    );
}

/// Freezes node `a`, and kills its daemon just before the watchdog would fire. The kernel pets the watchdog once more
/// when it closes the device. With `late`, the hardware takes twice its timeout to reset.
fn kill_just_before_reset(nodes: usize, late: bool, mutant: Option<Mutant>) -> Simulator {
    let mut world = cluster(nodes, mutant, |layout| {
        (layout.watchdog, layout.late_watchdog, layout.tiebreaker_disk) = (Some(ms(3000)), late, nodes == 2);
    });

    // The watchdog may have been petted up to 300 ms ago.
    let timeout = ms(if late { 6000 } else { 3000 });
    world.act(&Act::Freeze(0));
    world.run(timeout - ms(400));
    assert_eq!(reset_count(&world.site), 0);

    world.act(&Act::Kill(0));
    world.run(timeout - ms(200));
    assert_eq!(reset_count(&world.site), 0, "the kernel did not pet the watchdog");

    // The simulation stops advancing once it has detected two owners.
    assert!(is_reset_within(&mut world, ms(500)) || !world.violations.is_empty());
    world.run(ms(5000));
    world
}

#[test]
fn a_takeover_allows_for_the_kernels_last_pet_of_the_watchdog() {
    // The kernel pets the watchdog once more when the daemon dies, so the takeover must wait for a second timeout
    // (R-TAKE-2, R-LEASE-7).
    for (nodes, late) in [(2, false), (2, true), (3, false), (3, true)] {
        let world = kill_just_before_reset(nodes, late, None);
        assert_eq!(world.violations, [], "{nodes} nodes, late: {late}");
        assert!(
            !is_script_running(&world, 0) && (1..nodes).any(|node| is_script_running(&world, node)),
            "the service was not taken over"
        );

        let mutant_world = kill_just_before_reset(nodes, late, Some(Mutant::ForgetsLastPet));
        let is_detected = mutant_world.violations.iter().any(|violation| violation.checker == "one owner");
        assert!(is_detected, "{nodes} nodes, late: {late}: the mutant was not detected");
    }
}
