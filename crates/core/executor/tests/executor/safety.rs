//! Tests of the executor's safety rules for each state and event.
//!
//! In one file: the tests form a list, and each is independent.

use crate::fixture::{
    ALL_PERMISSIONS, ExecutorFixture, LOCAL_NODE, NO_PERMISSIONS, PEER_NODE, group_spec, resource_model, resource_spec,
};
use hearth_cib::{Entry, ReportKind, ResourceState};
use hearth_executor::{ExecutorInput, ExecutorOutput, LocalState, Permissions, ResourceEventKind};
use hearth_types::*;
use std::time::Duration;

fn timeout_outcome() -> Option<OpOutcome> {
    Some(OpOutcome::TimedOut { message: String::new() })
}

/// A new daemon must probe every resource before it starts any (R-TAKE-4).
#[test]
fn nothing_starts_before_everything_is_probed() {
    let mut node = ExecutorFixture::new(&["10.0.0.1 web", "db"]);
    node.set_permissions(ALL_PERMISSIONS);
    node.sync_state();
    assert_eq!(node.pending_ops(), ["probe 10.0.0.1", "probe db", "probe web"]);
    node.finish_op("probe db", None);
    assert_eq!(node.pending_ops(), ["probe 10.0.0.1", "probe web"], "nothing else before all is probed");
    node.run_until_idle();
    assert!(node.cluster_state.nodes[&NodeName::from(LOCAL_NODE)].has_probed);
    assert_eq!(node.running_ids(), Vec::<String>::new());
}

/// The DC may act on a node's probes only after it has received their reports (R-TAKE-1).
#[test]
fn probes_are_done_only_when_the_cluster_state_shows_their_reports() {
    let mut node = ExecutorFixture::new(&["web"]);
    node.running_resources.insert("web".into(), resource_spec("web").into());
    node.set_permissions(ALL_PERMISSIONS);
    node.sync_state();
    node.finish_op("probe web", None);
    assert_eq!(node.describe_reports(), ["web Running"]);
    let done = |node: &ExecutorFixture| node.out.contains(&ExecutorOutput::ProbesDone);
    assert!(!done(&node));
    node.deliver_reports();
    assert!(done(&node));
}

/// The members of a group start in their configured order, and stop in reverse (protocol section 8, 6).
#[test]
fn a_group_starts_in_order_and_stops_in_reverse_order() {
    let mut node = ExecutorFixture::probed(&["10.0.0.1 /srv web"]);
    node.assign("10.0.0.1");
    assert_eq!(node.pending_ops(), ["start 10.0.0.1"]);
    node.finish_op("start 10.0.0.1", None);
    assert_eq!(node.pending_ops(), ["start /srv"]);
    node.run_until_idle();

    node.op_history.clear();
    node.unassign("10.0.0.1");
    node.run_until_idle();
    assert_eq!(node.op_history, ["stop web", "stop /srv", "stop 10.0.0.1"]);
    assert_eq!(node.running_ids(), Vec::<String>::new());
    assert!(node.cluster_state.may_be_active.is_empty());
    assert!(!node.executor.may_have_active_resources());
}

/// A new daemon must probe every resource before it stops any, even one that is not assigned to it (R-TAKE-4).
#[test]
fn nothing_stops_before_everything_is_probed() {
    let mut node = ExecutorFixture::new(&["web", "db"]);
    node.running_resources.insert("web".into(), resource_spec("web").into());
    node.set_permissions(ALL_PERMISSIONS);
    node.sync_state();
    node.finish_op("probe web", None);
    assert_eq!(node.pending_ops(), ["probe db"]);
    node.finish_op("probe db", None);
    assert_eq!(node.pending_ops(), ["stop web"]);
}

#[test]
fn a_slow_group_does_not_delay_another() {
    let mut node = ExecutorFixture::probed(&["10.0.0.1 web", "10.0.0.2 db"]);
    node.assign("10.0.0.1");
    node.assign("10.0.0.2");
    node.finish_op("start 10.0.0.2", None);
    node.finish_op("start db", None);
    assert_eq!(node.pending_ops(), ["start 10.0.0.1"]);
    assert_eq!(node.executor.local_state(&"db".into()), LocalState::Started);
}

/// When the lease expires, all virtual IPs are withdrawn at once, regardless of the group order (R-LEASE-5).
#[test]
fn addresses_are_removed_when_the_lease_ends() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web 10.0.0.2"]);
    node.set_permissions(NO_PERMISSIONS);
    let withdrawn = node.out.iter().find_map(|output| match output {
        ExecutorOutput::WithdrawAddresses(resources) => Some(resources.len()),
        _ => None,
    });
    assert_eq!(withdrawn, Some(2));
    assert_eq!(
        node.pending_ops(),
        ["stop 10.0.0.1", "stop 10.0.0.2"],
        "the addresses stop in parallel, and the service keeps running"
    );
    assert!(node.executor.running_addresses().is_empty());
    node.run_until_idle();
    assert_eq!(node.running_ids(), ["web"]);
    assert_eq!(node.cluster_state.may_be_active.len(), 3, "an involuntary stop releases no assignment");
}

#[test]
fn services_stop_in_order_when_the_lease_ends() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 /srv web"]);
    node.enable_stop_all_on_lease_loss();
    node.set_permissions(NO_PERMISSIONS);
    assert_eq!(
        node.pending_ops(),
        ["stop 10.0.0.1", "stop web"],
        "addresses stop in parallel with the ordered services"
    );
    node.finish_op("stop web", None);
    assert_eq!(node.pending_ops(), ["stop 10.0.0.1", "stop /srv"]);
    node.run_until_idle();
    assert_eq!(node.running_ids(), Vec::<String>::new());
}

/// Another node may have taken over the address while this node had no lease (R-MEM-7, R-TAKE-6).
#[test]
fn an_address_needs_a_conflict_probe_after_a_lost_lease() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    node.set_permissions(NO_PERMISSIONS);
    node.run_until_idle();
    node.set_permissions(ALL_PERMISSIONS);
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    assert!(node.conflict_probes.contains(&"10.0.0.1".into()));

    node.answer_conflict_probe("10.0.0.1", Some("aa:bb"));
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    assert!(node.wait_reason("10.0.0.1").unwrap().contains("aa:bb"));

    node.answer_conflict_probe("10.0.0.1", None);
    assert_eq!(node.pending_ops(), ["start 10.0.0.1"]);
    assert!(node.conflict_probes.is_empty());
    node.run_until_idle();
    assert_eq!(node.running_ids(), ["10.0.0.1", "web"]);
    assert_eq!(node.wait_reason("10.0.0.1"), None);
}

/// A sole voter gets no reports from its peer, so only a conflict probe shows that an address is unused (R-TAKE-6).
#[test]
fn a_sole_voter_probes_for_conflicts_before_adding_an_address() {
    let mut node = ExecutorFixture::probed(&["10.0.0.1"]);
    node.cluster_state.voters.truncate(1);
    node.sync_state();
    node.assign("10.0.0.1");
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    node.answer_conflict_probe("10.0.0.1", Some("aa:bb"));
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    node.answer_conflict_probe("10.0.0.1", None);
    assert_eq!(node.pending_ops(), ["start 10.0.0.1"]);
}

/// An address whose removal failed may still be configured, so its stop must be retried (R-TAKE-8).
#[test]
fn a_failed_address_stop_is_not_forgotten_when_the_lease_returns() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1", "mail"]);
    node.removal_fails = true;
    node.set_permissions(NO_PERMISSIONS);
    node.fail_op("stop 10.0.0.1");
    node.set_permissions(ALL_PERMISSIONS);
    node.configure_groups(&["mail"]);
    assert_eq!(node.running_ids(), ["10.0.0.1", "mail"]);
    assert!(
        node.cluster_state.active_nodes(&"10.0.0.1".into()).next().is_some(),
        "the cluster state must not show the address as stopped"
    );
    node.advance_time(Duration::from_secs(6));
    node.run_until_idle();
    assert_eq!(node.running_ids(), ["mail"]);
    assert!(node.cluster_state.orphaned_resources.is_empty());
}

#[test]
fn a_running_start_is_cancelled_when_the_lease_ends() {
    let mut node = ExecutorFixture::probed(&["10.0.0.1"]);
    node.assign("10.0.0.1");
    node.set_permissions(NO_PERMISSIONS);
    assert_eq!(node.cancelled_ops.len(), 1);
    node.finish_op("start 10.0.0.1", None);
    assert_eq!(node.pending_ops(), ["stop 10.0.0.1"], "its effect is unknown");
    node.run_until_idle();
    assert_eq!(node.running_ids(), Vec::<String>::new());
}

/// An announcement would attract clients to an address that is about to be removed (R-TAKE-7).
#[test]
fn an_address_that_is_being_given_up_is_not_announced() {
    let announced =
        |node: &ExecutorFixture| node.out.iter().any(|output| matches!(output, ExecutorOutput::Announce { .. }));
    let mut node = ExecutorFixture::probed(&["10.0.0.1"]);
    node.assign("10.0.0.1");
    node.unassign("10.0.0.1");
    node.finish_op("start 10.0.0.1", None);
    node.run_until_idle();
    assert!(!announced(&node), "announced after an unwanted start succeeded");

    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1"]);
    node.advance_time(Duration::from_secs(12));
    assert!(announced(&node));
    node.out.clear();
    node.unassign("10.0.0.1");
    node.advance_time(Duration::from_secs(3));
    assert!(!announced(&node), "while it was being stopped");
}

#[test]
fn nothing_starts_without_permission() {
    let mut node = ExecutorFixture::probed(&["web"]);
    node.set_permissions(Permissions {
        may_keep: true,
        may_start: false,
        restart_only: false,
        blocks_data: false,
        not_after: None,
    });
    node.assign("web");
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    assert!(node.wait_reason("web").is_some());
    let past = Permissions {
        may_keep: true,
        may_start: true,
        restart_only: false,
        blocks_data: false,
        not_after: Some(node.now),
    };
    node.set_permissions(past);
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    let soon = node.now + Duration::from_millis(300);
    node.set_permissions(Permissions {
        may_keep: true,
        may_start: true,
        restart_only: false,
        blocks_data: false,
        not_after: Some(soon),
    });
    assert_eq!(node.running_ops[0].not_after, Some(soon), "the agent receives the expiry time");
}

/// A resource that has not run here may be running on a node whose heartbeats are not getting through (R-MEM-6).
#[test]
fn restart_only_permits_only_resources_that_have_run_here() {
    let mut node = ExecutorFixture::probed(&["db", "web"]);
    node.assign("db");
    node.run_until_idle();
    node.set_permissions(Permissions { restart_only: true, ..ALL_PERMISSIONS });
    node.assign("web");
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    assert!(node.wait_reason("web").is_some_and(|reason| reason.contains("may be running on a node whose")));

    let mut changed = resource_model(&["db", "web"]);
    changed.groups[0].resources[0].args = vec!["-x".into()];
    node.configure_model(changed);
    node.run_until_idle();
    assert_eq!(node.op_history, ["probe db", "probe web", "start db", "stop db", "start db"]);
    node.set_permissions(ALL_PERMISSIONS);
    assert_eq!(node.pending_ops(), ["start web"]);
}

#[test]
fn a_start_that_began_after_the_lease_expired_is_not_a_failure() {
    let mut node = ExecutorFixture::probed(&["web"]);
    let soon = node.now + Duration::from_millis(300);
    node.set_permissions(Permissions {
        may_keep: true,
        may_start: true,
        restart_only: false,
        blocks_data: false,
        not_after: Some(soon),
    });
    node.assign("web");
    node.now = soon + Duration::from_millis(10);
    node.fail_op("start web");
    node.run_until_idle();
    assert!(node.cluster_state.failures.is_empty());
}

#[test]
fn a_start_that_began_within_the_lease_and_fails_later_is_a_failure() {
    let mut node = ExecutorFixture::probed(&["web"]);
    let soon = node.now + Duration::from_millis(300);
    node.set_permissions(Permissions {
        may_keep: true,
        may_start: true,
        restart_only: false,
        blocks_data: false,
        not_after: Some(soon),
    });
    node.assign("web");
    node.now = soon + Duration::from_millis(1);
    node.set_permissions(ALL_PERMISSIONS);
    node.fail_op("start web");
    node.finish_op("stop web", None);
    assert!(node.describe_reports().iter().any(|report| report.contains("StartFailed")));
}

#[test]
fn a_failed_start_is_cleaned_up_before_it_is_reported() {
    let mut node = ExecutorFixture::probed(&["10.0.0.1 web"]);
    node.assign("10.0.0.1");
    node.finish_op("start 10.0.0.1", None);
    node.fail_op("start web");
    assert!(
        node.describe_reports().iter().all(|report| !report.contains("StartFailed")),
        "not before the stop is confirmed"
    );
    node.finish_op("stop web", None);
    node.deliver_reports();
    let failures = node.cluster_state.failure_count(&"web".into(), &LOCAL_NODE.into(), OpAction::Start);
    assert_eq!(failures, 1);
    assert_eq!(node.cluster_state.active_flag(&"web".into(), &LOCAL_NODE.into()), None);
    node.run_until_idle();
    node.advance_time(Duration::from_secs(30));
    assert_eq!(node.op_history.iter().filter(|action| *action == "start web").count(), 1, "not tried again by itself");
}

/// An assignment is released as soon as the report is made, and not only when the report reaches the DC (R-TAKE-1).
#[test]
fn nothing_starts_under_a_released_assignment() {
    let mut node = ExecutorFixture::probed(&["web"]);
    node.assign("web");
    node.fail_op("start web");
    node.finish_op("stop web", None);
    node.advance_time(Duration::from_secs(60));
    node.sync_state();
    assert_eq!(node.pending_ops(), ["probe web"], "only a probe may run");
    assert_eq!(node.describe_reports().last().unwrap().split_whitespace().nth(1), Some("StartFailed"));
}

/// The daemon restarts while its stop report is lost or undecided. Its cluster state still shows the assignment, but
/// the report may already have moved the resource to another node (R-TAKE-1).
#[test]
fn the_next_daemon_starts_nothing_under_a_released_assignment() {
    let mut node = ExecutorFixture::probed(&["web"]);
    node.assign("web");
    node.fail_op("start web");
    node.finish_op("stop web", None);
    node.restart_daemon();
    node.admit_local_node();
    node.set_permissions(ALL_PERMISSIONS);
    node.run_until_idle();
    node.advance_time(Duration::from_secs(60));
    assert_eq!(node.op_history.iter().filter(|action| *action == "start web").count(), 1, "{:?}", node.op_history);

    // A newer assignment allows a start again.
    node.unassign("web");
    node.run_until_idle();
    node.assign("web");
    node.run_until_idle();
    assert_eq!(node.op_history.iter().filter(|action| *action == "start web").count(), 2, "{:?}", node.op_history);
}

#[test]
fn a_failed_stop_blocks_the_resource_and_is_retried() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    node.unassign("10.0.0.1");
    node.fail_op("stop web");
    assert_eq!(node.pending_ops(), Vec::<String>::new(), "the address stays while the service may run");
    assert_eq!(node.executor.local_state(&"web".into()), LocalState::Blocked);
    node.deliver_reports();
    assert!(node.cluster_state.active_flag(&"web".into(), &LOCAL_NODE.into()).is_some());
    assert_eq!(node.cluster_state.states[&("web".into(), LOCAL_NODE.into())], ResourceState::Blocked);

    node.advance_time(Duration::from_secs(4));
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    node.advance_time(Duration::from_secs(2));
    assert_eq!(node.pending_ops(), ["stop web"], "tried again, at a bounded rate");
    node.finish_op("stop web", timeout_outcome());
    let failed =
        |node: &ExecutorFixture| node.describe_reports().iter().filter(|report| report.contains("StopFailed")).count();
    assert_eq!(failed(&node), 1, "reported once");

    node.advance_time(Duration::from_secs(6));
    node.run_until_idle();
    assert!(node.cluster_state.may_be_active.is_empty());
}

#[test]
fn a_forced_stop_counts_as_stopped_and_is_logged() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    node.unassign("10.0.0.1");
    node.remark = Some("it did not end within 20 s; SIGKILL sent to web: they ended".into());
    node.finish_op("stop web", None);

    // The resource counts as stopped, and the timeline shows that force was needed (R-TAKE-8).
    let text = node.out.iter().find_map(|output| match output {
        ExecutorOutput::Event(event) if event.kind == ResourceEventKind::StopForced => Some(event.text.clone()),
        _ => None,
    });
    let text = text.unwrap_or_default();
    assert!(text.contains("stopped by force") && text.contains("it did not end within 20 s"), "{text}");
    let reports = node.describe_reports();
    assert!(reports.iter().any(|report| report.starts_with("web StopForced")), "{reports:?}");
    node.deliver_reports();
    assert!(node.cluster_state.active_flag(&"web".into(), &LOCAL_NODE.into()).is_none());
}

/// The other nodes must learn of a forced stop even during a restart in place, which normally reports no stop
/// (R-TAKE-8).
#[test]
fn a_forced_stop_during_a_restart_is_reported() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    node.sync_state();
    node.running_resources.remove(&"web".into());
    node.advance_time(Duration::from_secs(10));
    node.finish_op("monitor web", None);
    node.remark = Some("SIGKILL sent to web".into());
    node.finish_op("stop web", None);
    node.remark = None;

    node.deliver_reports();
    assert_eq!(node.cluster_state.failure_count(&"web".into(), &LOCAL_NODE.into(), OpAction::Stop), 1);
    assert!(
        node.cluster_state.active_flag(&"web".into(), &LOCAL_NODE.into()).is_some(),
        "a restart in place reports no stop"
    );
    node.run_until_idle();
    assert_eq!(node.running_ids(), ["10.0.0.1", "web"]);
    assert_eq!(node.cluster_state.states[&("web".into(), LOCAL_NODE.into())], ResourceState::Started);

    node.unassign("10.0.0.1");
    node.run_until_idle();
    assert!(node.cluster_state.may_be_active.is_empty());
}

#[test]
fn an_ignorable_stop_failure_does_not_block_the_group() {
    let mut groups = resource_model(&["10.0.0.1 mail"]);
    groups.groups[0].resources[1].on_stop_fail = OnStopFail::Ignore;
    let mut node = ExecutorFixture::probed(&[]);
    node.configure_model(groups);
    node.run_until_idle();
    node.assign("10.0.0.1");
    // An address that a change adds is probed on the network before its first start.
    node.answer_conflict_probe("10.0.0.1", None);
    node.run_until_idle();
    node.unassign("10.0.0.1");
    node.fail_op("stop mail");
    assert_eq!(node.pending_ops(), ["stop 10.0.0.1"]);
    node.run_until_idle();
    assert!(node.cluster_state.may_be_active.is_empty());
}

#[test]
fn a_dead_service_is_restarted() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    node.running_resources.remove(&"web".into());
    node.advance_time(Duration::from_secs(10));
    node.finish_op("monitor web", None);
    assert_eq!(node.pending_ops().last().unwrap(), "stop web");
    assert!(node.describe_reports().iter().any(|report| report.contains("MonitorFailed")));
    node.run_until_idle();
    assert_eq!(node.running_ids(), ["10.0.0.1", "web"]);
    let count = node.cluster_state.failure_count(&"web".into(), &LOCAL_NODE.into(), OpAction::Monitor);
    assert_eq!(count, 1);
    assert_eq!(node.cluster_state.states[&("web".into(), LOCAL_NODE.into())], ResourceState::Started);
    assert!(
        node.describe_reports().iter().all(|report| !report.contains("Stopped")),
        "a restart in place reports no stop"
    );
}

#[test]
fn a_service_is_restarted_with_its_failed_file_system() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 /srv web"]);
    node.running_resources.remove(&"/srv".into());
    node.advance_time(Duration::from_secs(10));
    node.op_history.clear();
    node.finish_op("monitor /srv", None);
    for op in node.pending_ops() {
        if op.starts_with("monitor") {
            node.finish_op(&op, None);
        }
    }
    node.run_until_idle();
    let changes: Vec<&String> = node.op_history.iter().filter(|action| !action.starts_with("monitor")).collect();
    assert_eq!(changes, ["stop web", "stop /srv", "start /srv", "start web"]);
}

#[test]
fn restarts_of_a_crashing_service_are_rate_limited() {
    let mut node = ExecutorFixture::with_running_groups(&["web"]);
    let began = node.now;
    let mut starts = 0;
    while node.now.since(began) < Duration::from_secs(120) {
        node.running_resources.clear();
        if node.running_ops.is_empty() {
            assert!(node.advance_to_deadline(), "nothing to wait for");
            continue;
        }
        let op = node.pending_ops()[0].clone();
        starts += usize::from(op == "start web");
        node.finish_op(&op, if op.starts_with("monitor") { Some(OpOutcome::NotRunning) } else { None });
    }
    assert!((5..=30).contains(&starts), "{starts} starts in two minutes");
}

/// Restarting the daemon must not interrupt the services (R-LEAVE-2, R-TAKE-4).
#[test]
fn a_daemon_restart_adopts_the_running_services() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web", "db"]);
    node.restart_daemon();
    assert_eq!(
        **node.executor.running_addresses(),
        ["10.0.0.1".into()].into(),
        "the gate stays open during the probes"
    );
    node.set_permissions(ALL_PERMISSIONS);
    node.admit_local_node();
    node.run_until_idle();
    assert_eq!(node.op_history, ["probe 10.0.0.1", "probe db", "probe web"]);
    assert_eq!(node.count_events(ResourceEventKind::Adopted), 3);
    assert_eq!(node.running_ids(), ["10.0.0.1", "db", "web"]);
    assert!(node.cluster_state.nodes[&NodeName::from(LOCAL_NODE)].has_probed);
}

/// The stop order of a group also applies after the group was removed from the configuration (R-TAKE-4, R-TAKE-9;
/// protocol section 8, 6).
#[test]
fn a_new_daemon_stops_a_removed_group_in_order() {
    let mut node = ExecutorFixture::with_running_groups(&["/srv nfs 10.0.0.1", "db"]);
    node.configure_groups(&["db"]);
    node.restart_daemon();
    node.op_history.clear();
    node.set_permissions(ALL_PERMISSIONS);
    node.admit_local_node();
    node.run_until_idle();
    let stops: Vec<&String> = node.op_history.iter().filter(|action| action.starts_with("stop")).collect();
    assert_eq!(stops, ["stop 10.0.0.1", "stop nfs", "stop /srv"]);
    assert_eq!(node.running_ids(), ["db"]);
}

#[test]
fn a_service_that_died_with_the_daemon_is_started_again() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    node.running_resources.clear();
    node.restart_daemon();
    node.set_permissions(ALL_PERMISSIONS);
    node.finish_op("probe 10.0.0.1", None);
    node.finish_op("probe web", None);
    assert_eq!(node.pending_ops(), Vec::<String>::new(), "not before this incarnation has joined");
    node.admit_local_node();
    node.run_until_idle();
    assert!(
        node.conflict_probes.contains(&"10.0.0.1".into()),
        "the address may have expired, and another node may have it"
    );
    node.answer_conflict_probe("10.0.0.1", None);
    node.run_until_idle();
    assert_eq!(node.running_ids(), ["10.0.0.1", "web"]);
}

#[test]
fn a_resource_found_running_without_an_assignment_is_stopped() {
    let mut node = ExecutorFixture::new(&["10.0.0.1 web"]);
    node.running_resources.insert("web".into(), resource_spec("web").into());
    node.set_permissions(ALL_PERMISSIONS);
    node.sync_state();
    node.run_until_idle();
    assert_eq!(node.running_ids(), Vec::<String>::new());
    assert!(node.cluster_state.may_be_active.is_empty());
    assert_eq!(node.describe_reports(), ["web Running", "web NotRunning"]);
}

/// A resource whose probe has failed may be active, so it must be stopped before another node starts it (R-TAKE-1).
#[test]
fn a_probe_without_a_result_counts_as_possibly_active() {
    let mut node = ExecutorFixture::new(&["web"]);
    node.set_permissions(ALL_PERMISSIONS);
    node.sync_state();
    node.finish_op("probe web", timeout_outcome());
    node.deliver_reports();
    assert!(node.cluster_state.active_flag(&"web".into(), &LOCAL_NODE.into()).is_some());
    node.run_until_idle();
    assert_eq!(node.op_history, ["probe web", "stop web"]);
    assert!(node.cluster_state.may_be_active.is_empty());
}

#[test]
fn a_script_that_is_not_installed_counts_as_stopped() {
    let mut node = ExecutorFixture::new(&["web"]);
    node.set_permissions(ALL_PERMISSIONS);
    node.sync_state();
    node.finish_op("probe web", Some(OpOutcome::Failed { code: Some(5), message: "not installed".into() }));
    node.run_until_idle();
    assert_eq!(node.op_history, ["probe web"]);
    assert!(node.cluster_state.may_be_active.is_empty());
}

/// A node whose epoch loses against a diverged one must stop the resources that the winner is running (R-LEDGER-6).
#[test]
fn the_loser_of_a_split_stops_its_resources() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    let mut winner = node.cluster_state.clone();
    let epoch = EpochName { number: 2, founder: PEER_NODE.into(), nonce: 7 };
    let voters = vec![hearth_cib::Voter { name: PEER_NODE.into(), identity: NodeIdentity(2) }];
    let permit = Some(PermitKind::Unfenced);
    for entry in [
        Entry::Epoch { name: epoch, voters, permit },
        Entry::Forced { node: LOCAL_NODE.into(), permit: PermitKind::Unfenced, node_silent: true, kept: [].into() },
        Entry::Assign { group: "10.0.0.1".into(), node: PEER_NODE.into(), reason: "a is lost".into() },
        Entry::Unclean {
            node: LOCAL_NODE.into(),
            reason: "split".into(),
            running: vec!["10.0.0.1".into(), "web".into()],
            identity: None,
        },
    ] {
        winner.apply(winner.applied.next(), &entry).unwrap();
    }

    // Meanwhile the loser's own log has grown longer than the winner's.
    for number in 0..20 {
        node.apply_entry(Entry::Connectivity {
            node: LOCAL_NODE.into(),
            unservable: Default::default(),
            pings: (number, 20),
        });
    }
    node.sync_state();

    node.cluster_state = winner;
    node.sync_state();
    assert!(node.out.iter().any(|output| matches!(output, ExecutorOutput::WithdrawAddresses(_))));
    assert_eq!(node.pending_ops(), ["stop 10.0.0.1", "stop web"]);
    node.admit_local_node();
    node.run_until_idle();
    assert_eq!(node.running_ids(), Vec::<String>::new());
    assert_eq!(node.cluster_state.resources_active_on(&LOCAL_NODE.into()).count(), 0);
    assert!(node.try_apply_entry(Entry::ConfirmedClean { node: LOCAL_NODE.into() }));

    // The node can start resources again later, although the winner's indices are below those of its abandoned epoch.
    node.apply_entry(Entry::Unassign { group: "10.0.0.1".into(), reason: "back".into() });
    node.cluster_state.may_be_active.clear();
    node.assign("10.0.0.1");
    node.answer_conflict_probe("10.0.0.1", None);
    node.run_until_idle();
    assert_eq!(node.running_ids(), ["10.0.0.1", "web"]);
}

/// Harm: two nodes lose their state, and a resource that one of them could not stop is started on the other (R-TAKE-1,
/// R-TAKE-4).
#[test]
fn a_possibly_active_resource_is_reported_to_a_new_cluster_state() {
    let mut node = ExecutorFixture::new(&["web"]);
    node.set_permissions(ALL_PERMISSIONS);
    node.sync_state();
    let founded = node.cluster_state.clone();
    node.finish_op("probe web", timeout_outcome());
    node.deliver_reports();
    node.fail_op("stop web");

    // The cluster is founded again, and the new state has none of the earlier reports.
    node.cluster_state = founded;
    let voters = vec![hearth_cib::Voter { name: LOCAL_NODE.into(), identity: NodeIdentity(1) }];
    node.cluster_state.epoch = EpochName { number: 1, founder: PEER_NODE.into(), nonce: 9 };
    node.cluster_state.voters = voters;
    node.out.clear();
    node.sync_state();
    assert!(node.out.iter().all(|output| *output != ExecutorOutput::ProbesDone), "{:?}", node.out);
    let reports = node.describe_reports();
    assert!(
        reports.last().is_some_and(|report| report.contains("it may still be running here from before")),
        "{reports:?}"
    );
    node.deliver_reports();
    assert!(node.cluster_state.active_flag(&"web".into(), &LOCAL_NODE.into()).is_some());
}

/// Harm: the result of an operation carries a log index of the abandoned epoch. It sets a flag that no stop can clear
/// until the new log is as long as the old one, so the resource cannot start on another node.
#[test]
fn an_operation_from_an_abandoned_epoch_leaves_no_flag_behind() {
    let mut node = ExecutorFixture::new(&["web"]);
    let mut founded = node.cluster_state.clone();
    founded.epoch = EpochName { number: 1, founder: PEER_NODE.into(), nonce: 9 };
    for number in 0..20 {
        let entry =
            Entry::Connectivity { node: LOCAL_NODE.into(), unservable: Default::default(), pings: (number, 20) };
        node.cluster_state.apply(node.cluster_state.applied.next(), &entry).unwrap();
    }
    node.set_permissions(ALL_PERMISSIONS);
    node.sync_state();
    assert_eq!(node.pending_ops(), ["probe web"]);

    node.cluster_state = founded;
    node.sync_state();
    node.finish_op("probe web", timeout_outcome());
    node.deliver_reports();
    assert_eq!(node.cluster_state.check_invariants(), Ok(()));
    node.run_until_idle();
    assert_eq!(node.op_history, ["probe web", "stop web"]);
    assert!(node.cluster_state.may_be_active.is_empty());
}

/// A node that is shutting down stops all its resources and reports the stops (R-LEAVE-1).
#[test]
fn a_leaving_node_stops_all_resources() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    node.handle(ExecutorInput::StopEverything);
    assert!(node.executor.may_have_active_resources());
    node.run_until_idle();
    assert_eq!(node.running_ids(), Vec::<String>::new());
    assert!(!node.executor.may_have_active_resources());
    assert!(node.cluster_state.may_be_active.is_empty(), "the stops are reported");
    node.sync_state();
    assert_eq!(node.pending_ops(), Vec::<String>::new());
}

#[test]
fn a_report_stays_pending_until_the_cluster_state_shows_it() {
    let mut node = ExecutorFixture::probed(&["web"]);
    node.assign("web");
    node.finish_op("start web", None);
    let waiting: Vec<u64> = node.executor.unconfirmed_reports().map(|report| report.number).collect();
    assert_eq!(waiting, [1]);
    node.sync_state();
    assert_eq!(
        node.executor.unconfirmed_reports().count(),
        1,
        "the report is pending until the cluster state shows it"
    );
    node.deliver_reports();
    assert_eq!(node.executor.unconfirmed_reports().count(), 0);
}

/// A new address is announced several times in quick succession, and then once a minute (R-TAKE-7).
#[test]
fn an_address_is_announced_repeatedly() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1"]);
    node.advance_time(Duration::from_secs(5));
    let announcements = |node: &ExecutorFixture| {
        let announced = |output: &&ExecutorOutput| matches!(output, ExecutorOutput::Announce { .. });
        node.out.iter().filter(announced).count()
    };
    let early = announcements(&node);
    assert!(early >= 3, "{early}");
    node.running_ops.clear();
    node.advance_time(Duration::from_secs(180));
    assert!((early + 2..=early + 4).contains(&announcements(&node)));
}

#[test]
fn the_number_of_pending_reports_is_bounded() {
    let mut node = ExecutorFixture::with_running_groups(&["web"]);
    for _ in 0..3000 {
        node.running_resources.clear();
        while node.running_ops.is_empty() {
            assert!(node.advance_to_deadline());
        }
        let op = node.pending_ops()[0].clone();
        node.finish_op(&op, if op.starts_with("monitor") { Some(OpOutcome::NotRunning) } else { None });
    }
    assert!(node.executor.unconfirmed_reports().count() <= 1024);
}

#[test]
fn a_resource_reassigned_during_its_stop_starts_again() {
    let mut node = ExecutorFixture::with_running_groups(&["web"]);
    node.unassign("web");
    assert_eq!(node.pending_ops(), ["stop web"]);
    node.assign("web");
    node.finish_op("stop web", None);
    assert_eq!(node.pending_ops(), ["start web"]);
    node.run_until_idle();
    assert_eq!(node.running_ids(), ["web"]);
    assert!(node.cluster_state.active_flag(&"web".into(), &LOCAL_NODE.into()).is_some());
}

#[test]
fn a_stop_report_does_not_clear_a_later_assignment() {
    let mut node = ExecutorFixture::with_running_groups(&["web"]);
    node.unassign("web");
    node.finish_op("stop web", None);
    let stopped = node.sent_reports.last().cloned().unwrap();
    assert_eq!(stopped.kind, ReportKind::Stopped);
    node.assign("web");
    assert_eq!(node.pending_ops(), ["start web"]);
    node.deliver_reports();
    assert!(
        node.cluster_state
            .active_flag(&"web".into(), &LOCAL_NODE.into())
            .is_some_and(|flag| flag > stopped.applied_index)
    );
    assert_eq!(group_spec("web").resources.len(), 1);
}

/// After a split has healed, the losing node may still be running a resource that is assigned here. The start must wait
/// until it has stopped there (R-TAKE-3).
#[test]
fn a_resource_does_not_start_while_the_loser_of_a_split_is_running_it() {
    let mut node = ExecutorFixture::probed(&["web"]);
    node.apply_entry(Entry::Assign { group: "web".into(), node: LOCAL_NODE.into(), reason: "test".into() });
    let running = vec!["web".into()];
    node.apply_entry(Entry::Unclean { node: PEER_NODE.into(), reason: "split".into(), running, identity: None });
    node.sync_state();
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    node.cluster_state.may_be_active.remove(&("web".into(), PEER_NODE.into()));
    node.sync_state();
    assert_eq!(node.pending_ops(), ["start web"]);
}
