//! Tests of the `on-fail` responses to failed starts, stops, promotions and demotions.

use crate::fixture::*;
use hearth_cib::{ClearSubject, Entry, RequestId, ResourceState};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(30);
const NO_ACTIONS: [&str; 0] = [];
const PROMOTED_ROLE: &str = "disk:promoted";

fn on_fail_policy(id: &str, action: OpAction, response: OnFail) -> ExecutorInput<'static> {
    let response_for = |wanted| (action == wanted).then_some(response);
    let settings = FailureOptions {
        on_start_fail: response_for(OpAction::Start),
        on_stop_fail: response_for(OpAction::Stop),
        ..FailureOptions::default()
    };
    ExecutorInput::FailurePolicy(FailurePolicy::new(FailureOptions::default(), [(id.into(), settings)].into()))
}

/// Returns a node on which the start of `db`, the first of two members, has just failed.
fn after_failed_start(response: OnFail) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(&["db web"]);
    fixture.handle(on_fail_policy("db", OpAction::Start, response));
    fixture.assign("db");
    fixture.op_history.clear();
    fixture.fail_op("start db");
    fixture
}

/// Returns a node on which the stop of `db` has just failed.
fn after_failed_stop(response: OnFail) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::with_running_groups(&["db"]);
    fixture.handle(on_fail_policy("db", OpAction::Stop, response));
    fixture.unassign("db");
    fixture.op_history.clear();
    fixture.fail_op("stop db");
    fixture
}

/// Returns a node on which the promotion (`Start`) or demotion (`Stop`) of `disk` has just failed.
fn after_failed_role_change(action: OpAction, response: OnFail) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(&["disk@a", PROMOTED_ROLE]);
    fixture.load_graph("clone disks disk meta promotable=true");
    fixture.handle(on_fail_policy(PROMOTED_ROLE, action, response));
    fixture.assign("disk@a");
    fixture.run_until_idle();
    fixture.assign(PROMOTED_ROLE);
    if action == OpAction::Stop {
        fixture.run_until_idle();
        fixture.unassign(PROMOTED_ROLE);
    }
    fixture.op_history.clear();
    fixture.fail_op(&format!("{action} {PROMOTED_ROLE}"));
    fixture
}

fn clear_failures(fixture: &mut ExecutorFixture) {
    let request = RequestId { incarnation: fixture.incarnation, ..request_id(1) };
    fixture.apply_entry(Entry::Clear { request, subject: ClearSubject::All });
    fixture.sync_state();
}

/// Returns whether a resource may be active on this node, and how often the action has failed.
fn recorded_status(fixture: &ExecutorFixture, id: &str, action: OpAction) -> (bool, u32) {
    let (id, node) = (ResourceId::from(id), NodeName::from(LOCAL_NODE));
    (fixture.cluster_state.active_flag(&id, &node).is_some(), fixture.cluster_state.failure_count(&id, &node, action))
}

#[test]
fn an_ignored_start_failure_is_logged_and_the_next_member_starts() {
    let mut fixture = after_failed_start(OnFail::Ignore);
    assert_eq!(fixture.run_and_take_actions(Duration::ZERO), ["start web"]);
    assert_eq!(fixture.count_events(hearth_executor::ResourceEventKind::StartFailed), 1);
    assert!(fixture.cluster_state.is_started(&"db".into(), &LOCAL_NODE.into()));
}

/// Harm: the cleanup stop destroys the state that the operator wanted to examine, or a daemon restart retries the
/// start.
#[test]
fn a_blocked_start_is_not_cleaned_up_until_it_is_cleared() {
    let mut fixture = after_failed_start(OnFail::Block);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), NO_ACTIONS);
    assert_eq!(recorded_status(&fixture, "db", OpAction::Start), (true, 1));
    fixture.restart_daemon();
    fixture.handle(on_fail_policy("db", OpAction::Start, OnFail::Block));
    fixture.set_permissions(ALL_PERMISSIONS);
    fixture.run_until_idle();
    fixture.admit_local_node();
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), NO_ACTIONS);
    assert_eq!(recorded_status(&fixture, "db", OpAction::Start), (true, 1));
    clear_failures(&mut fixture);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start db", "start web"]);
}

/// Harm: a node that cannot be fenced keeps a resource that does not start there.
#[test]
fn a_start_that_waits_for_fencing_is_given_up_after_its_second_failure() {
    let mut fixture = after_failed_start(OnFail::Fence);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop db"]);
    assert_eq!(recorded_status(&fixture, "db", OpAction::Start), (true, 1));
    while !fixture.pending_ops().contains(&"start db".to_owned()) {
        fixture.run_until_idle();
        assert!(fixture.advance_to_deadline());
    }
    fixture.fail_op("start db");
    fixture.run_until_idle();
    assert_eq!(recorded_status(&fixture, "db", OpAction::Start), (false, 2));
}

#[test]
fn a_blocked_stop_is_repeated_only_after_it_is_cleared() {
    let mut fixture = after_failed_stop(OnFail::Block);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), NO_ACTIONS);
    assert_eq!(fixture.cluster_state.states.get(&("db".into(), LOCAL_NODE.into())), Some(&ResourceState::Blocked));
    clear_failures(&mut fixture);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop db"]);
    assert_eq!(after_failed_stop(OnFail::Restart).run_and_take_actions(SETTLE_TIME), ["stop db"]);
}

/// Harm: an isolated node does not even try to stop a resource that another node is about to take over.
#[test]
fn a_blocked_stop_is_repeated_when_the_lease_ends() {
    let mut fixture = after_failed_stop(OnFail::Block);
    fixture.run_until_idle();
    fixture.set_permissions(NO_PERMISSIONS);
    assert_eq!(fixture.pending_ops(), ["stop db"]);
}

/// Harm: every probe finds the process again, and blocks or restarts the instance that has taken over.
#[test]
fn an_ignored_stop_failure_is_counted_once_and_releases_the_resource() {
    let mut fixture = after_failed_stop(OnFail::Ignore);
    assert_eq!(fixture.run_and_take_actions(Duration::from_secs(300)), NO_ACTIONS);
    assert_eq!(recorded_status(&fixture, "db", OpAction::Stop), (false, 1));
}

#[test]
fn on_fail_decides_whether_a_failed_promotion_stops_the_instance() {
    for (response, actions) in [
        (OnFail::Restart, &["stop disk:promoted", "stop disk@a", "start disk@a"][..]),
        (OnFail::Demote, &["stop disk:promoted"]),
        (OnFail::Stop, &["stop disk:promoted", "stop disk@a"]),
        (OnFail::Block, &[]),
    ] {
        assert_eq!(
            after_failed_role_change(OpAction::Start, response).run_and_take_actions(SETTLE_TIME),
            actions,
            "{response}"
        );
    }
}

#[test]
fn a_failed_demotion_ends_with_a_stop_of_the_instance() {
    for (response, actions, is_promoted) in [
        (OnFail::Restart, &["stop disk@a", "start disk@a"][..], false),
        (OnFail::Stop, &["stop disk@a"], false),
        (OnFail::Block, &[], true),
    ] {
        let mut fixture = after_failed_role_change(OpAction::Stop, response);
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), actions, "{response}");
        assert_eq!(recorded_status(&fixture, PROMOTED_ROLE, OpAction::Stop), (is_promoted, 1), "{response}");
    }
}

/// Harm: there are two primaries, because the role is released although both the demotion and the stop of the first
/// primary have failed.
#[test]
fn the_promoted_role_is_not_released_by_a_failed_stop_of_its_instance() {
    for response in [OnFail::Fence, OnFail::Ignore] {
        let mut fixture = after_failed_role_change(OpAction::Stop, OnFail::Restart);
        fixture.handle(on_fail_policy("disk@a", OpAction::Stop, response));
        fixture.fail_op("stop disk@a");
        fixture.deliver_reports();
        assert_eq!(recorded_status(&fixture, PROMOTED_ROLE, OpAction::Stop), (true, 1), "{response}");
    }
}
