//! Tests of starts and stops that outlast their timeout.

use crate::fixture::*;
use hearth_executor::ResourceEventKind;

fn with_delayed_start() -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(&["db"]);
    fixture.assign("db");
    assert_eq!(fixture.wait_reason("db"), None);
    assert!(fixture.advance_to_deadline());
    fixture
}

#[test]
fn delay_is_reported_until_the_operation_ends() {
    let mut fixture = with_delayed_start();
    assert_eq!(fixture.wait_reason("db").as_deref(), Some("the start of db is taking longer than 60s"));
    assert_eq!(fixture.count_events(ResourceEventKind::Delayed), 1);
    fixture.finish_op("start db", None);
    assert_eq!(fixture.wait_reason("db"), None);
}

/// Harm: a failback kills a recovery; or a start that hangs cannot be ended by a rollback.
#[test]
fn delayed_start_is_cancelled_by_its_removal_but_not_by_a_decision_of_the_planner() {
    let mut fixture = with_delayed_start();
    fixture.unassign("db");
    assert!(fixture.cancelled_ops.is_empty());
    fixture.configure_groups(&["mail"]);
    assert_eq!(fixture.cancelled_ops.len(), 1);
}

/// Harm: a healthy database is killed in its shutdown, or a hung one is waited for.
#[test]
fn only_the_stop_of_a_failed_service_or_one_on_a_failed_mount_is_urgent() {
    for (failed, is_urgent) in [(None, false), (Some("proxy"), false), (Some("db"), true), (Some("/srv"), true)] {
        let mut fixture = ExecutorFixture::with_running_groups(&["/srv proxy db"]);
        match failed {
            Some(id) => fixture.fail_monitor(id),
            None => fixture.unassign("/srv"),
        }
        let position = fixture.pending_ops().iter().position(|op| op == "stop db").expect("a stop");
        assert_eq!(fixture.running_ops[position].options.is_urgent, is_urgent, "{failed:?}");
    }
}

/// Harm: a hanging stop keeps a service down for an hour after the crash of another member.
#[test]
fn a_stop_follows_a_fault_if_another_member_has_failed() {
    for has_failed in [false, true] {
        let mut fixture = ExecutorFixture::with_running_groups(&["proxy db"]);
        if has_failed {
            fixture.fail_monitor("proxy")
        } else {
            fixture.unassign("proxy")
        }
        let position = fixture.pending_ops().iter().position(|op| op == "stop db").expect("a stop");
        assert_eq!(fixture.running_ops[position].options.follows_fault, has_failed);
    }
}
