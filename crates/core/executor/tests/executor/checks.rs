//! Tests of checks: a service that is running but does not respond is restarted.

use crate::fixture::*;
use hearth_executor::{ExecutorInput, UnmetCheck};
use hearth_types::*;
use std::time::Duration;

fn non_monitor_actions(fixture: &ExecutorFixture) -> Vec<&str> {
    fixture.op_history.iter().map(String::as_str).filter(|action| !action.starts_with("monitor")).collect()
}

/// Advances time until `check` is monitored, and fails that monitor.
fn fail_check(fixture: &mut ExecutorFixture, check: &str) {
    let monitor = format!("monitor {check}");
    while !fixture.pending_ops().contains(&monitor) {
        assert!(fixture.advance_to_deadline(), "{check} is never monitored");
    }
    fixture.op_history.clear();
    fixture.fail_op(&monitor);
    fixture.run_until_idle();
}

/// Harm: a hung web server is left alone for as long as its process exists.
#[test]
fn a_failed_check_restarts_the_services_before_it() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 /srv db web check"]);
    fail_check(&mut fixture, "check");
    let restarted = ["stop check", "stop web", "stop db", "start db", "start web", "start check"];
    assert_eq!(non_monitor_actions(&fixture), restarted, "address and file system stay");
    // The failure is counted on the check, and the group moves after the third.
    assert_eq!(fixture.cluster_state.failure_count(&"check".into(), &LOCAL_NODE.into(), OpAction::Monitor), 1);
    assert_eq!(fixture.cluster_state.failure_count(&"web".into(), &LOCAL_NODE.into(), OpAction::Monitor), 0);
}

/// Harm: a service that exits right after its start stays down for as long as its check may wait.
#[test]
fn a_starting_check_does_not_delay_the_restart_of_its_service() {
    let mut fixture = ExecutorFixture::probed(&["web check"]);
    fixture.assign("web");
    fixture.finish_op("start web", None);
    while !fixture.pending_ops().contains(&"monitor web".to_owned()) {
        assert!(fixture.advance_to_deadline(), "web is never monitored");
    }
    assert!(fixture.cancelled_ops.is_empty());

    fixture.fail_op("monitor web");
    assert_eq!(fixture.cancelled_ops.len(), 1);
    fixture.op_history.clear();
    fixture.run_until_idle();
    assert_eq!(non_monitor_actions(&fixture), ["stop check", "stop web", "start web", "start check"]);
}

/// Harm: the database is restarted each time that the web server in front of it hangs.
#[test]
fn a_service_with_its_own_check_is_not_restarted() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 db check-db web check-web check-mail"]);
    fail_check(&mut fixture, "check-web");
    let restarted =
        ["stop check-mail", "stop check-web", "stop web", "start web", "start check-web", "start check-mail"];
    assert_eq!(non_monitor_actions(&fixture), restarted);
    fixture.advance_time(Duration::from_secs(3));
    // Two checks that test the same service.
    fail_check(&mut fixture, "check-mail");
    assert!(
        non_monitor_actions(&fixture).contains(&"stop web") && !non_monitor_actions(&fixture).contains(&"stop db"),
        "{:?}",
        non_monitor_actions(&fixture)
    );
}

fn set_unmet_check(fixture: &mut ExecutorFixture, unmet: Option<UnmetCheck>) {
    fixture.op_history.clear();
    fixture.handle(ExecutorInput::UnmetChecks(unmet.map(|unmet| ("db".into(), unmet)).into_iter().collect()));
    fixture.run_until_idle();
}

/// Harm: a node without a quorum keeps serving from a database that is no longer the leader.
#[test]
fn a_failed_node_check_stops_its_group_without_the_dc() {
    let mut fixture = ExecutorFixture::with_running_groups(&["db web", "mail"]);
    set_unmet_check(&mut fixture, Some(UnmetCheck::Pending("needs::leader".into())));
    assert_eq!(non_monitor_actions(&fixture), [""; 0]);
    set_unmet_check(&mut fixture, Some(UnmetCheck::Failed("needs::leader".into())));
    assert_eq!(non_monitor_actions(&fixture), ["stop web", "stop db"]);
    assert!(fixture.wait_reason("db").is_some_and(|reason| reason.contains("fails the check needs::leader")));
    set_unmet_check(&mut fixture, None);
    assert_eq!(non_monitor_actions(&fixture), ["start db", "start web"]);
}

/// Harm: after a power failure, the group starts because of a check result from before the reboot.
#[test]
fn nothing_starts_before_the_first_result_of_a_node_check() {
    let mut fixture = ExecutorFixture::probed(&["db web"]);
    set_unmet_check(&mut fixture, Some(UnmetCheck::Pending("needs::disk".into())));
    fixture.assign("db");
    fixture.run_until_idle();
    assert_eq!(non_monitor_actions(&fixture), [""; 0]);
    set_unmet_check(&mut fixture, None);
    assert_eq!(non_monitor_actions(&fixture), ["start db", "start web"]);
}
