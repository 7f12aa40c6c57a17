//! The `on-fail` responses to failed starts, stops, promotions and demotions.

use crate::world::*;
use hearth_cib::{ClearSubject, Entry, RequestId, ResourceState};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(30);
const NONE: [&str; 0] = [];
const ROLE: &str = "disk:promoted";

fn policy(id: &str, action: OpAction, response: OnFail) -> ExecutorInput<'static> {
    let response_for = |wanted| (action == wanted).then_some(response);
    let settings = FailureOptions {
        on_start_fail: response_for(OpAction::Start),
        on_stop_fail: response_for(OpAction::Stop),
        ..FailureOptions::default()
    };
    ExecutorInput::FailurePolicy(FailurePolicy::new(FailureOptions::default(), [(id.into(), settings)].into()))
}

/// Returns a node on which the start of `db`, the first of two members, has just failed.
fn failed_start(response: OnFail, wire_version: u8) -> World {
    let mut world = World::ready(&["db web"]);
    world.cluster_state.wire_version = wire_version;
    world.handle(policy("db", OpAction::Start, response));
    world.assign("db");
    world.history.clear();
    world.fail("start db");
    world
}

/// Returns a node on which the stop of `db` has just failed.
fn failed_stop(response: OnFail) -> World {
    let mut world = World::running(&["db"]);
    world.cluster_state.wire_version = NEWEST_WIRE_VERSION;
    world.handle(policy("db", OpAction::Stop, response));
    world.unassign("db");
    world.history.clear();
    world.fail("stop db");
    world
}

/// Returns a node on which the promotion (`Start`) or demotion (`Stop`) of `disk` has just failed.
fn failed_role(action: OpAction, response: OnFail) -> World {
    let mut world = World::ready(&["disk@a", ROLE]);
    world.cluster_state.wire_version = NEWEST_WIRE_VERSION;
    world.graph("clone disks disk meta promotable=true");
    world.handle(policy(ROLE, action, response));
    world.assign("disk@a");
    world.run();
    world.assign(ROLE);
    if action == OpAction::Stop {
        world.run();
        world.unassign(ROLE);
    }
    world.history.clear();
    world.fail(&format!("{action} {ROLE}"));
    world
}

fn clear(world: &mut World) {
    let request = RequestId { incarnation: world.incarnation, ..request(1) };
    world.decide(Entry::Clear { request, subject: ClearSubject::All });
    world.sync_state();
}

/// Returns whether a resource may be active on this node, and how often the action has failed.
fn agreed(world: &World, id: &str, action: OpAction) -> (bool, u32) {
    let (id, node) = (ResourceId::from(id), NodeName::from(LOCAL));
    (world.cluster_state.flag(&id, &node).is_some(), world.cluster_state.failure_count(&id, &node, action))
}

#[test]
fn an_ignored_start_failure_is_logged_and_the_next_member_starts() {
    let mut world = failed_start(OnFail::Ignore, NEWEST_WIRE_VERSION);
    assert_eq!(world.actions(Duration::ZERO), ["start web"]);
    assert_eq!(world.count_events(hearth_executor::ResourceEventKind::StartFailed), 1);
    assert!(world.cluster_state.is_started(&"db".into(), &LOCAL.into()));
}

/// Harm: the stop that cleans up destroys what the operator wanted to examine, or a daemon restart retries the start.
#[test]
fn a_blocked_start_is_not_cleaned_up_until_it_is_cleared() {
    let mut world = failed_start(OnFail::Block, NEWEST_WIRE_VERSION);
    assert_eq!(world.actions(SETTLE_TIME), NONE);
    assert_eq!(agreed(&world, "db", OpAction::Start), (true, 1));
    world.restart();
    world.handle(policy("db", OpAction::Start, OnFail::Block));
    world.set_permissions(ALL_PERMISSIONS);
    world.run();
    world.admit();
    assert_eq!(world.actions(SETTLE_TIME), NONE);
    assert_eq!(agreed(&world, "db", OpAction::Start), (true, 1));
    clear(&mut world);
    assert_eq!(world.actions(SETTLE_TIME), ["start db", "start web"]);
}

/// Harm: an older daemon cannot read the log.
#[test]
fn before_wire_version_6_a_failed_start_has_only_the_old_report() {
    let mut world = failed_start(OnFail::Block, 5);
    assert_eq!(world.actions(SETTLE_TIME), ["stop db"]);
    assert!(!world.reports().iter().any(|report| report.contains("ActionFailed")), "{:?}", world.reports());
    assert_eq!(agreed(&world, "db", OpAction::Start), (false, 1));
}

/// Harm: a node that cannot be fenced keeps a resource that does not start there.
#[test]
fn a_start_that_waits_for_fencing_is_given_up_after_its_second_failure() {
    let mut world = failed_start(OnFail::Fence, NEWEST_WIRE_VERSION);
    assert_eq!(world.actions(SETTLE_TIME), ["stop db"]);
    assert_eq!(agreed(&world, "db", OpAction::Start), (true, 1));
    while !world.pending_ops().contains(&"start db".to_owned()) {
        world.run();
        assert!(world.advance_to_deadline());
    }
    world.fail("start db");
    world.run();
    assert_eq!(agreed(&world, "db", OpAction::Start), (false, 2));
}

#[test]
fn a_blocked_stop_is_repeated_only_after_it_is_cleared() {
    let mut world = failed_stop(OnFail::Block);
    assert_eq!(world.actions(SETTLE_TIME), NONE);
    assert_eq!(world.cluster_state.states.get(&("db".into(), LOCAL.into())), Some(&ResourceState::Blocked));
    clear(&mut world);
    assert_eq!(world.actions(SETTLE_TIME), ["stop db"]);
    assert_eq!(failed_stop(OnFail::Restart).actions(SETTLE_TIME), ["stop db"]);
}

/// Harm: an isolated node does not even try to stop what the others are about to take over.
#[test]
fn a_blocked_stop_is_repeated_when_the_lease_ends() {
    let mut world = failed_stop(OnFail::Block);
    world.run();
    world.set_permissions(NO_PERMISSIONS);
    assert_eq!(world.pending_ops(), ["stop db"]);
}

/// Harm: every probe finds the process again, and blocks or restarts the instance that has taken over.
#[test]
fn an_ignored_stop_failure_is_counted_once_and_releases_the_resource() {
    let mut world = failed_stop(OnFail::Ignore);
    assert_eq!(world.actions(Duration::from_secs(300)), NONE);
    assert_eq!(agreed(&world, "db", OpAction::Stop), (false, 1));
}

#[test]
fn a_failed_promotion_stops_the_instance_as_on_fail_says() {
    for (response, actions) in [
        (OnFail::Restart, &["stop disk:promoted", "stop disk@a", "start disk@a"][..]),
        (OnFail::Demote, &["stop disk:promoted"]),
        (OnFail::Stop, &["stop disk:promoted", "stop disk@a"]),
        (OnFail::Block, &[]),
    ] {
        assert_eq!(failed_role(OpAction::Start, response).actions(SETTLE_TIME), actions, "{response}");
    }
}

#[test]
fn a_failed_demotion_ends_with_a_stop_of_the_instance() {
    for (response, actions, is_promoted) in [
        (OnFail::Restart, &["stop disk@a", "start disk@a"][..], false),
        (OnFail::Stop, &["stop disk@a"], false),
        (OnFail::Block, &[], true),
    ] {
        let mut world = failed_role(OpAction::Stop, response);
        assert_eq!(world.actions(SETTLE_TIME), actions, "{response}");
        assert_eq!(agreed(&world, ROLE, OpAction::Stop), (is_promoted, 1), "{response}");
    }
}

/// Harm: two primaries, because neither the demotion nor the stop has ended the first.
#[test]
fn the_promoted_role_is_not_released_by_a_failed_stop_of_its_instance() {
    for response in [OnFail::Fence, OnFail::Ignore] {
        let mut world = failed_role(OpAction::Stop, OnFail::Restart);
        world.handle(policy("disk@a", OpAction::Stop, response));
        world.fail("stop disk@a");
        world.deliver_reports();
        assert_eq!(agreed(&world, ROLE, OpAction::Stop), (true, 1), "{response}");
    }
}
