//! Tests of the configured responses to the failure of a running resource.

use crate::fixture::*;
use hearth_cib::{ClearSubject, Entry, RequestId, ResourceState};
use hearth_executor::{ExecutorInput, LocalState, ResourceEventKind};
use hearth_types::*;
use std::time::Duration;

/// Returns a node with a running group whose member `db` has this `on-fail` response.
fn running_with_on_fail(on_fail: OnFail) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 db web"]);
    set_on_fail(&mut fixture, on_fail);
    fixture
}

fn set_on_fail(fixture: &mut ExecutorFixture, on_fail: OnFail) {
    let options = FailureOptions { on_fail: Some(on_fail), ..FailureOptions::default() };
    fixture.handle(ExecutorInput::FailurePolicy(FailurePolicy::new(
        FailureOptions::default(),
        [("db".into(), options)].into(),
    )));
}

/// Makes `db` exit by itself, and lets its monitor notice.
fn crash_db(fixture: &mut ExecutorFixture) {
    fixture.running_resources.remove(&ResourceId::from("db"));
    while !fixture.pending_ops().contains(&"monitor db".to_owned()) {
        assert!(fixture.advance_to_deadline(), "db is never monitored");
    }
    fixture.op_history.clear();
    fixture.run_until_idle();
}

fn non_monitor_actions(fixture: &ExecutorFixture) -> Vec<&str> {
    fixture.op_history.iter().map(String::as_str).filter(|action| !action.starts_with("monitor")).collect()
}

fn clear_failure(fixture: &mut ExecutorFixture) {
    fixture.op_history.clear();
    let request = RequestId { incarnation: fixture.incarnation, ..request_id(1) };
    fixture.apply_entry(Entry::Clear { request, subject: ClearSubject::Resource("db".into()) });
    fixture.sync_state();
    fixture.run_until_idle();
    fixture.advance_time(Duration::from_secs(3));
    fixture.run_until_idle();
}

fn monitor_failure_count(fixture: &ExecutorFixture) -> u32 {
    fixture.cluster_state.failure_count(&"db".into(), &LOCAL_NODE.into(), OpAction::Monitor)
}

/// Harm: a database that operators wanted to examine is restarted, which destroys the evidence.
#[test]
fn on_fail_block_leaves_the_resource_untouched() {
    let mut fixture = running_with_on_fail(OnFail::Block);
    crash_db(&mut fixture);
    fixture.advance_time(Duration::from_secs(60));
    fixture.run_until_idle();
    assert_eq!((non_monitor_actions(&fixture), monitor_failure_count(&fixture)), (vec![], 1));
    let shown = fixture.cluster_state.states.get(&("db".into(), LOCAL_NODE.into()));
    assert_eq!(shown, Some(&ResourceState::Failed));
    assert_eq!(fixture.executor.displayed_state(&"db".into()), LocalState::Failed);

    clear_failure(&mut fixture);
    assert!(non_monitor_actions(&fixture).contains(&"start db"), "{:?}", fixture.op_history);
    assert_eq!((fixture.running_ids().len(), monitor_failure_count(&fixture)), (3, 0));
}

#[test]
fn on_fail_stop_keeps_the_resource_and_later_members_stopped() {
    let mut fixture = running_with_on_fail(OnFail::Stop);
    crash_db(&mut fixture);
    fixture.advance_time(Duration::from_secs(60));
    fixture.run_until_idle();
    assert_eq!(non_monitor_actions(&fixture), ["stop web", "stop db"]);
    assert_eq!(fixture.running_ids(), ["10.0.0.1"]);
    assert_eq!(fixture.executor.displayed_state(&"db".into()), LocalState::Failed);
    assert!(
        fixture.wait_reason("db").is_some_and(|reason| reason.contains("`hearth clear db`")),
        "{:?}",
        fixture.wait_reason("db")
    );

    clear_failure(&mut fixture);
    assert_eq!(non_monitor_actions(&fixture), ["start db", "start web"]);
}

/// Harm: an update of hearthd starts a database that operators wanted to examine first.
#[test]
fn a_daemon_restart_does_not_clear_an_open_failure() {
    for (on_fail, remaining) in [(OnFail::Stop, &["10.0.0.1"][..]), (OnFail::Block, &["10.0.0.1", "web"][..])] {
        let mut fixture = running_with_on_fail(on_fail);
        crash_db(&mut fixture);
        // Restart twice, so that the second daemon depends on the state saved by the first.
        for _ in 0..2 {
            fixture.restart_daemon();
            set_on_fail(&mut fixture, on_fail);
            fixture.set_permissions(ALL_PERMISSIONS);
            fixture.run_until_idle();
            fixture.admit_local_node();
            fixture.run_until_idle();
            fixture.advance_time(Duration::from_secs(60));
            fixture.run_until_idle();
            assert_eq!(fixture.running_ids(), remaining, "{on_fail}");
            assert_eq!(fixture.executor.displayed_state(&"db".into()), LocalState::Failed, "{on_fail}");
            assert_eq!(monitor_failure_count(&fixture), 1, "{on_fail}");
        }
        clear_failure(&mut fixture);
        assert_eq!((fixture.running_ids().len(), monitor_failure_count(&fixture)), (3, 0), "{on_fail}");
        assert!(fixture.saved_failures.is_empty(), "{on_fail}: {:?}", fixture.saved_failures);
    }
}

/// Harm: a group has moved to the other node. When that node next stops cleanly, an old failure keeps the group from
/// starting here.
#[test]
fn a_failure_is_not_reported_again_after_the_group_has_moved() {
    let mut fixture = running_with_on_fail(OnFail::Stop);
    crash_db(&mut fixture);
    fixture.unassign("10.0.0.1");
    fixture.run_until_idle();
    fixture.apply_entry(Entry::Assign { group: "10.0.0.1".into(), node: PEER_NODE.into(), reason: "test".into() });

    fixture.restart_daemon();
    set_on_fail(&mut fixture, OnFail::Stop);
    fixture.set_permissions(ALL_PERMISSIONS);
    fixture.run_until_idle();
    fixture.admit_local_node();
    fixture.run_until_idle();
    fixture.advance_time(Duration::from_secs(1));
    assert_eq!((monitor_failure_count(&fixture), &fixture.saved_failures), (0, &Default::default()));
}

/// Harm: every monitor adds another failure to the cluster state, the log and the alert mails.
#[test]
fn an_ignored_failure_is_reported_once() {
    let mut fixture = running_with_on_fail(OnFail::Ignore);
    crash_db(&mut fixture);
    fixture.advance_time(Duration::from_secs(60));
    fixture.run_until_idle();
    assert_eq!(
        (
            non_monitor_actions(&fixture),
            monitor_failure_count(&fixture),
            fixture.count_events(ResourceEventKind::MonitorFailed)
        ),
        (vec![], 1, 1)
    );
    assert_eq!(fixture.executor.local_state(&"db".into()), LocalState::Started);
}
