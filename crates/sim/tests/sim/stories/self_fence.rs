//! A node without a watchdog resets itself if it cannot stop a resource after losing its lease (R-LEASE-6). The tests
//! check what really runs on the node.

use crate::stories::owner::{self, cluster, is_script_running, make_stop_fail, take_over_from_frozen_owner};
use hearth_sim::layout::ms;
use hearth_sim::{Act, Simulator, Site};
use hearth_types::{ResourceId, Timestamp};
use std::time::Duration;

const SELF_FENCE_DELAY: Duration = ms(3000);
/// The lease, plus the time that the daemon needs to notice its expiry.
const LEASE_EXPIRY_TIME: Duration = ms(400 + 100);

fn self_fencing_pair(budget: Duration) -> Simulator {
    cluster(2, None, |layout| layout.self_fence = Some(budget))
}

/// Isolates node a, and returns the time at which that happened.
fn isolate(world: &mut Simulator) -> Timestamp {
    owner::isolate(world, 0);
    world.site.now
}

fn reset_count(site: &Site) -> usize {
    site.timeline.iter().filter(|(_, text)| text.starts_with("a resets itself, for it cannot stop web")).count()
}

fn is_reset_by(world: &mut Simulator, end: Timestamp) -> bool {
    world.run_until(end, |site| reset_count(site) > 0)
}

fn event_count(world: &Simulator, name: &str) -> usize {
    world.site.hosts[0].events.iter().filter(|logged| logged.event.name == name).count()
}

#[test]
fn an_isolated_owner_that_cannot_stop_resets_itself_after_its_budget() {
    let mut world = self_fencing_pair(SELF_FENCE_DELAY);
    make_stop_fail(&mut world);
    let isolated_at = isolate(&mut world);
    world.run(SELF_FENCE_DELAY);

    assert_eq!(
        (reset_count(&world.site), event_count(&world, "self-fence-begun")),
        (0, 1),
        "the countdown should be running"
    );
    let status = world.site.status(0).expect("the daemon is running");
    assert!(
        status.notes.contains(&"This node will reset itself in 1 s unless web stops.".to_owned()),
        "{:?}",
        status.notes
    );

    assert!(is_reset_by(&mut world, isolated_at + LEASE_EXPIRY_TIME + SELF_FENCE_DELAY), "the node was not reset");
    assert_eq!(event_count(&world, "self-fenced"), 1, "the reset was not reported");
    assert!(!is_script_running(&world, 0));
    assert_eq!(world.violations, []);
}

#[test]
fn an_owner_that_stops_in_time_is_not_reset() {
    let mut world = self_fencing_pair(SELF_FENCE_DELAY);
    isolate(&mut world);
    world.run(ms(8000));
    assert!(!is_script_running(&world, 0));
    assert_eq!(reset_count(&world.site), 0);

    // There is no reset either if an operator ends the hung service before the stop is retried, 5 s after the first
    // attempt.
    let mut world = self_fencing_pair(SELF_FENCE_DELAY * 3);
    make_stop_fail(&mut world);
    isolate(&mut world);
    world.run(ms(1500));
    world.act(&Act::Agent { node: 0, resource: "web".into(), fault: None });
    world.act(&Act::ResourceDies { node: 0, resource: "web".into() });
    world.run(ms(12_000));
    assert_eq!((reset_count(&world.site), event_count(&world, "self-fence-over")), (0, 1));
    assert_eq!(world.violations, []);
}

/// R-LEDGER-6: the peer has taken the service over. Rejoining the cluster does not entitle the node to keep running it.
#[test]
fn a_superseded_node_that_cannot_stop_resets_itself_even_after_rejoining() {
    let mut world = self_fencing_pair(SELF_FENCE_DELAY);
    let thawed = take_over_from_frozen_owner(&mut world);
    assert!(is_script_running(&world, 0) && is_script_running(&world, 1));
    assert!(is_reset_by(&mut world, thawed + SELF_FENCE_DELAY + ms(300)), "both nodes keep running the service");

    world.run(ms(8000));
    assert_eq!(reset_count(&world.site), 1, "the node should be reset exactly once");
    let web = ResourceId::from("web");
    assert_eq!(world.site.hosts[1].start_counts.get(&web), Some(&1), "the service was restarted on the peer");
    assert!(!is_script_running(&world, 0) && is_script_running(&world, 1));
    assert_eq!(world.violations, []);
}

/// A restarted daemon continues the countdown of its predecessor.
#[test]
fn daemon_restarts_do_not_postpone_the_reset() {
    let mut world = self_fencing_pair(SELF_FENCE_DELAY);
    make_stop_fail(&mut world);
    let isolated_at = isolate(&mut world);
    for _ in 0..2 {
        world.run(ms(1200));
        world.act(&Act::Kill(0));
        world.run(ms(200));
        world.act(&Act::Start(0));
    }

    assert_eq!(reset_count(&world.site), 0);
    assert!(
        is_reset_by(&mut world, isolated_at + LEASE_EXPIRY_TIME + SELF_FENCE_DELAY + ms(100)),
        "each daemon restarted the countdown"
    );
}

/// A resource that the previous daemon could not stop may have stopped since, so the new daemon probes first.
#[test]
fn a_daemon_that_starts_after_the_deadline_resets_only_if_the_resource_still_runs() {
    for is_still_running in [false, true] {
        let mut world = self_fencing_pair(SELF_FENCE_DELAY);
        make_stop_fail(&mut world);
        isolate(&mut world);
        world.run(ms(1500));
        world.act(&Act::Kill(0));
        world.run(ms(4000));

        if !is_still_running {
            world.act(&Act::ResourceDies { node: 0, resource: "web".into() });
        }
        world.act(&Act::Start(0));
        let soon = world.site.now + ms(300);
        assert_eq!(is_reset_by(&mut world, soon), is_still_running);
        world.run(ms(6000));
        assert_eq!(reset_count(&world.site), usize::from(is_still_running));
    }
}

#[test]
fn a_daemon_restart_while_the_peer_is_off_causes_no_reset() {
    let mut world = cluster(2, None, |layout| {
        (layout.self_fence, layout.unfenced_takeover) = (Some(SELF_FENCE_DELAY), Some(false))
    });
    world.act(&Act::PowerOff(1));
    world.run(ms(2000));
    world.act(&Act::Kill(0));
    world.run(ms(1000));
    world.act(&Act::Start(0));
    world.run(ms(8000));
    assert!(is_script_running(&world, 0), "the service should keep running, because no stop was attempted");
    assert_eq!(reset_count(&world.site), 0);
}

/// Harm: a reset warning appears at every start, so operators learn to ignore it.
/// `watchdog-says-nothing-at-a-start.txt` checks the same for the watchdog.
#[test]
fn an_ordinary_start_does_not_warn_of_a_reset() {
    let mut world = cluster(3, None, |layout| layout.self_fence = Some(SELF_FENCE_DELAY));
    world.act(&Act::PowerOff(0));
    world.run(ms(3000));
    world.act(&Act::Start(0));
    world.run(ms(3000));
    assert_eq!((event_count(&world, "self-fence-armed"), event_count(&world, "self-fence-begun")), (2, 0));

    // Self-fencing is armed nevertheless.
    let owner = (0..3).find(|node| is_script_running(&world, *node)).expect("some node runs the service");
    owner::isolate(&mut world, owner);
    world.run(ms(1000));
    let events = &world.site.hosts[owner].events;
    assert!(events.iter().any(|logged| logged.event.name == "self-fence-begun"));
}

#[test]
fn a_node_that_was_never_active_does_not_reset_itself() {
    let mut world = self_fencing_pair(SELF_FENCE_DELAY);
    world.act(&Act::PowerOff(0));
    isolate(&mut world);
    make_stop_fail(&mut world);
    world.act(&Act::Start(0));
    world.act(&Act::StartByHand { node: 0, resource: "web".into() });
    world.run(ms(10_000));
    assert_eq!(reset_count(&world.site), 0);
}

/// Self-fencing cannot handle a frozen node, which is why no peer may rely on it.
#[test]
fn a_frozen_node_cannot_reset_itself() {
    let mut world = self_fencing_pair(SELF_FENCE_DELAY);
    make_stop_fail(&mut world);
    world.act(&Act::Freeze(0));
    world.run(ms(10_000));
    assert_eq!(reset_count(&world.site), 0);
    assert!(is_script_running(&world, 0));
}
