//! Tests of the executor's safety rules for each state and event. In one file: the tests form a list, and each is
//! independent.

use crate::world::{ALL_PERMISSIONS, LOCAL, NO_PERMISSIONS, PEER, World, group, model, resource};
use hearth_cib::{Entry, FAILURE_EXPIRY_WIRE_VERSION, ReportKind, ResourceState};
use hearth_executor::{ExecutorInput, ExecutorOutput, LocalState, Permissions, ResourceEventKind};
use hearth_types::*;
use std::time::Duration;

fn timed_out() -> Option<OpOutcome> {
    Some(OpOutcome::TimedOut { message: String::new() })
}

/// R-TAKE-4
#[test]
fn nothing_starts_before_everything_is_probed() {
    let mut world = World::new(&["10.0.0.1 web", "db"]);
    world.set_permissions(ALL_PERMISSIONS);
    world.sync_state();
    assert_eq!(world.pending_ops(), ["probe 10.0.0.1", "probe db", "probe web"]);
    world.finish("probe db", None);
    assert_eq!(world.pending_ops(), ["probe 10.0.0.1", "probe web"], "nothing else before all is probed");
    world.run();
    assert!(world.cluster_state.nodes[&NodeName::from(LOCAL)].probed);
    assert_eq!(world.running_ids(), Vec::<String>::new());
}

/// R-TAKE-1: the DC may act on the probes only when it has their reports.
#[test]
fn probes_are_done_only_when_the_cluster_state_shows_their_reports() {
    let mut world = World::new(&["web"]);
    world.active.insert("web".into(), resource("web").into());
    world.set_permissions(ALL_PERMISSIONS);
    world.sync_state();
    world.finish("probe web", None);
    assert_eq!(world.reports(), ["web Running"]);
    let done = |world: &World| world.out.contains(&ExecutorOutput::ProbesDone);
    assert!(!done(&world));
    world.deliver_reports();
    assert!(done(&world));
}

/// Protocol section 8, 6.
#[test]
fn a_group_starts_in_order_and_stops_in_reverse_order() {
    let mut world = World::ready(&["10.0.0.1 /srv web"]);
    world.assign("10.0.0.1");
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
    world.finish("start 10.0.0.1", None);
    assert_eq!(world.pending_ops(), ["start /srv"]);
    world.run();

    world.history.clear();
    world.unassign("10.0.0.1");
    world.run();
    assert_eq!(world.history, ["stop web", "stop /srv", "stop 10.0.0.1"]);
    assert_eq!(world.running_ids(), Vec::<String>::new());
    assert!(world.cluster_state.may_be_active.is_empty());
    assert!(!world.executor.holds_anything());
}

/// R-TAKE-4: a node that has not finished probing gets no assignment, and would finish probing first if it did.
#[test]
fn nothing_stops_before_everything_is_probed() {
    let mut world = World::new(&["web", "db"]);
    world.active.insert("web".into(), resource("web").into());
    world.set_permissions(ALL_PERMISSIONS);
    world.sync_state();
    world.finish("probe web", None);
    assert_eq!(world.pending_ops(), ["probe db"]);
    world.finish("probe db", None);
    assert_eq!(world.pending_ops(), ["stop web"]);
}

#[test]
fn a_slow_group_does_not_delay_another() {
    let mut world = World::ready(&["10.0.0.1 web", "10.0.0.2 db"]);
    world.assign("10.0.0.1");
    world.assign("10.0.0.2");
    world.finish("start 10.0.0.2", None);
    world.finish("start db", None);
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
    assert_eq!(world.executor.local_state(&"db".into()), LocalState::Started);
}

/// R-LEASE-5
#[test]
fn addresses_are_removed_when_the_lease_ends() {
    let mut world = World::running(&["10.0.0.1 web 10.0.0.2"]);
    world.set_permissions(NO_PERMISSIONS);
    let withdrawn = world.out.iter().find_map(|output| match output {
        ExecutorOutput::WithdrawAddresses(resources) => Some(resources.len()),
        _ => None,
    });
    assert_eq!(withdrawn, Some(2));
    assert_eq!(
        world.pending_ops(),
        ["stop 10.0.0.1", "stop 10.0.0.2"],
        "the addresses stop in parallel, and the service keeps running"
    );
    assert!(world.executor.running_addresses().is_empty());
    world.run();
    assert_eq!(world.running_ids(), ["web"]);
    assert_eq!(world.cluster_state.may_be_active.len(), 3, "an involuntary stop releases no assignment");
}

#[test]
fn services_stop_in_order_when_the_lease_ends() {
    let mut world = World::running(&["10.0.0.1 /srv web"]);
    world.stop_all_on_loss();
    world.set_permissions(NO_PERMISSIONS);
    assert_eq!(
        world.pending_ops(),
        ["stop 10.0.0.1", "stop web"],
        "addresses stop in parallel with the ordered services"
    );
    world.finish("stop web", None);
    assert_eq!(world.pending_ops(), ["stop 10.0.0.1", "stop /srv"]);
    world.run();
    assert_eq!(world.running_ids(), Vec::<String>::new());
}

/// R-MEM-7, R-TAKE-6
#[test]
fn an_address_needs_a_conflict_probe_after_a_lost_lease() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.set_permissions(NO_PERMISSIONS);
    world.run();
    world.set_permissions(ALL_PERMISSIONS);
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    assert!(world.conflict_probes.contains(&"10.0.0.1".into()));

    world.answer_conflict_probe("10.0.0.1", Some("aa:bb"));
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    assert!(world.wait_reason("10.0.0.1").unwrap().contains("aa:bb"));

    world.answer_conflict_probe("10.0.0.1", None);
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
    assert!(world.conflict_probes.is_empty());
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
    assert_eq!(world.wait_reason("10.0.0.1"), None);
}

/// R-TAKE-6
#[test]
fn a_sole_voter_probes_for_conflicts_before_adding_an_address() {
    let mut world = World::ready(&["10.0.0.1"]);
    world.cluster_state.voters.truncate(1);
    world.sync_state();
    world.assign("10.0.0.1");
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    world.answer_conflict_probe("10.0.0.1", Some("aa:bb"));
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    world.answer_conflict_probe("10.0.0.1", None);
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
}

/// R-TAKE-8
#[test]
fn a_failed_address_stop_is_not_forgotten_when_the_lease_returns() {
    let mut world = World::running(&["10.0.0.1", "mail"]);
    world.removal_fails = true;
    world.set_permissions(NO_PERMISSIONS);
    world.fail("stop 10.0.0.1");
    world.set_permissions(ALL_PERMISSIONS);
    world.configure(&["mail"]);
    assert_eq!(world.running_ids(), ["10.0.0.1", "mail"]);
    assert!(
        world.cluster_state.active_nodes(&"10.0.0.1".into()).next().is_some(),
        "the cluster state must not show the address as stopped"
    );
    world.advance(Duration::from_secs(6));
    world.run();
    assert_eq!(world.running_ids(), ["mail"]);
    assert!(world.cluster_state.orphans.is_empty());
}

#[test]
fn a_running_start_is_cancelled_when_the_lease_ends() {
    let mut world = World::ready(&["10.0.0.1"]);
    world.assign("10.0.0.1");
    world.set_permissions(NO_PERMISSIONS);
    assert_eq!(world.cancelled.len(), 1);
    world.finish("start 10.0.0.1", None);
    assert_eq!(world.pending_ops(), ["stop 10.0.0.1"], "its effect is unknown");
    world.run();
    assert_eq!(world.running_ids(), Vec::<String>::new());
}

/// R-TAKE-7
#[test]
fn an_address_that_is_being_given_up_is_not_announced() {
    let announced = |world: &World| world.out.iter().any(|output| matches!(output, ExecutorOutput::Announce { .. }));
    let mut world = World::ready(&["10.0.0.1"]);
    world.assign("10.0.0.1");
    world.unassign("10.0.0.1");
    world.finish("start 10.0.0.1", None);
    world.run();
    assert!(!announced(&world), "announced after an unwanted start succeeded");

    let mut world = World::running(&["10.0.0.1"]);
    world.advance(Duration::from_secs(12));
    assert!(announced(&world));
    world.out.clear();
    world.unassign("10.0.0.1");
    world.advance(Duration::from_secs(3));
    assert!(!announced(&world), "while it was being stopped");
}

#[test]
fn nothing_starts_without_permission() {
    let mut world = World::ready(&["web"]);
    world.set_permissions(Permissions { keep: true, start: false, restart_only: false, not_after: None });
    world.assign("web");
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    assert!(world.wait_reason("web").is_some());
    let past = Permissions { keep: true, start: true, restart_only: false, not_after: Some(world.now) };
    world.set_permissions(past);
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    let soon = world.now + Duration::from_millis(300);
    world.set_permissions(Permissions { keep: true, start: true, restart_only: false, not_after: Some(soon) });
    assert_eq!(world.ops[0].not_after, Some(soon), "the agent receives the expiry time");
}

/// R-MEM-6
#[test]
fn restart_only_permits_only_resources_that_have_run_here() {
    let mut world = World::ready(&["db", "web"]);
    world.assign("db");
    world.run();
    world.set_permissions(Permissions { restart_only: true, ..ALL_PERMISSIONS });
    world.assign("web");
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    assert!(world.wait_reason("web").is_some_and(|reason| reason.contains("may be running on a node whose")));

    let mut changed = model(&["db", "web"]);
    changed.groups[0].resources[0].args = vec!["-x".into()];
    world.configure_as(changed);
    world.run();
    assert_eq!(world.history, ["probe db", "probe web", "start db", "stop db", "start db"]);
    world.set_permissions(ALL_PERMISSIONS);
    assert_eq!(world.pending_ops(), ["start web"]);
}

#[test]
fn a_start_that_began_after_the_lease_expired_is_not_a_failure() {
    let mut world = World::ready(&["web"]);
    let soon = world.now + Duration::from_millis(300);
    world.set_permissions(Permissions { keep: true, start: true, restart_only: false, not_after: Some(soon) });
    world.assign("web");
    world.now = soon + Duration::from_millis(10);
    world.fail("start web");
    world.run();
    assert!(world.cluster_state.failures.is_empty());
}

#[test]
fn a_start_that_began_within_the_lease_and_fails_later_is_a_failure() {
    let mut world = World::ready(&["web"]);
    let soon = world.now + Duration::from_millis(300);
    world.set_permissions(Permissions { keep: true, start: true, restart_only: false, not_after: Some(soon) });
    world.assign("web");
    world.now = soon + Duration::from_millis(1);
    world.set_permissions(ALL_PERMISSIONS);
    world.fail("start web");
    world.finish("stop web", None);
    assert!(world.reports().iter().any(|report| report.contains("StartFailed")));
}

#[test]
fn a_failed_start_is_cleaned_up_before_it_is_reported() {
    let mut world = World::ready(&["10.0.0.1 web"]);
    world.assign("10.0.0.1");
    world.finish("start 10.0.0.1", None);
    world.fail("start web");
    assert!(world.reports().iter().all(|report| !report.contains("StartFailed")), "not before the stop is confirmed");
    world.finish("stop web", None);
    world.deliver_reports();
    let failures = world.cluster_state.failure_count(&"web".into(), &LOCAL.into(), OpAction::Start);
    assert_eq!(failures, 1);
    assert_eq!(world.cluster_state.flag(&"web".into(), &LOCAL.into()), None);
    world.run();
    world.advance(Duration::from_secs(30));
    assert_eq!(world.history.iter().filter(|action| *action == "start web").count(), 1, "not tried again by itself");
}

/// R-TAKE-1: an assignment is released when the report is made, not when it arrives.
#[test]
fn nothing_starts_under_a_released_assignment() {
    let mut world = World::ready(&["web"]);
    world.assign("web");
    world.fail("start web");
    world.finish("stop web", None);
    world.advance(Duration::from_secs(60));
    world.sync_state();
    assert_eq!(world.pending_ops(), ["probe web"], "only a probe may run");
    assert_eq!(world.reports().last().unwrap().split_whitespace().nth(1), Some("StartFailed"));
}

/// R-TAKE-1: the report was lost or is not decided yet, and the daemon has restarted. Its cluster state still shows the
/// assignment, although the previous daemon's report may already have moved the resource to another node.
#[test]
fn the_next_daemon_starts_nothing_under_a_released_assignment() {
    let mut world = World::ready(&["web"]);
    world.assign("web");
    world.fail("start web");
    world.finish("stop web", None);
    world.restart();
    world.admit();
    world.set_permissions(ALL_PERMISSIONS);
    world.run();
    world.advance(Duration::from_secs(60));
    assert_eq!(world.history.iter().filter(|action| *action == "start web").count(), 1, "{:?}", world.history);

    // A newer assignment allows a start again.
    world.unassign("web");
    world.run();
    world.assign("web");
    world.run();
    assert_eq!(world.history.iter().filter(|action| *action == "start web").count(), 2, "{:?}", world.history);
}

#[test]
fn a_failed_stop_blocks_the_resource_and_is_retried() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.unassign("10.0.0.1");
    world.fail("stop web");
    assert_eq!(world.pending_ops(), Vec::<String>::new(), "the address stays while the service may run");
    assert_eq!(world.executor.local_state(&"web".into()), LocalState::Blocked);
    world.deliver_reports();
    assert!(world.cluster_state.flag(&"web".into(), &LOCAL.into()).is_some());
    assert_eq!(world.cluster_state.states[&("web".into(), LOCAL.into())], ResourceState::Blocked);

    world.advance(Duration::from_secs(4));
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    world.advance(Duration::from_secs(2));
    assert_eq!(world.pending_ops(), ["stop web"], "tried again, at a bounded rate");
    world.finish("stop web", timed_out());
    let failed = |world: &World| world.reports().iter().filter(|report| report.contains("StopFailed")).count();
    assert_eq!(failed(&world), 1, "reported once");

    world.advance(Duration::from_secs(6));
    world.run();
    assert!(world.cluster_state.may_be_active.is_empty());
}

#[test]
fn a_forced_stop_counts_as_stopped_and_is_logged() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.unassign("10.0.0.1");
    world.remark = Some("it did not end within 20 s; SIGKILL sent to web: they ended".into());
    world.finish("stop web", None);

    // R-TAKE-8: the resource counts as stopped, and the timeline shows that force was needed.
    let text = world.out.iter().find_map(|output| match output {
        ExecutorOutput::Event(event) if event.kind == ResourceEventKind::StopForced => Some(event.text.clone()),
        _ => None,
    });
    let text = text.unwrap_or_default();
    assert!(text.contains("stopped by force") && text.contains("it did not end within 20 s"), "{text}");
    // R-WIRE-6: at a wire version that every daemon supports, the forced stop is not reported. The next test covers the
    // newer version.
    assert!(!world.reports().iter().any(|report| report.contains("StopForced")), "{:?}", world.reports());
    world.deliver_reports();
    assert!(world.cluster_state.flag(&"web".into(), &LOCAL.into()).is_none());
}

/// R-TAKE-8: the other nodes learn of a forced stop even in a restart in place, which reports no stop.
#[test]
fn a_forced_stop_during_a_restart_is_reported() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.cluster_state.wire_version = FAILURE_EXPIRY_WIRE_VERSION;
    world.sync_state();
    world.active.remove(&"web".into());
    world.advance(Duration::from_secs(10));
    world.finish("monitor web", None);
    world.remark = Some("SIGKILL sent to web".into());
    world.finish("stop web", None);
    world.remark = None;

    world.deliver_reports();
    assert_eq!(world.cluster_state.failure_count(&"web".into(), &LOCAL.into(), OpAction::Stop), 1);
    assert!(world.cluster_state.flag(&"web".into(), &LOCAL.into()).is_some(), "a restart in place reports no stop");
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
    assert_eq!(world.cluster_state.states[&("web".into(), LOCAL.into())], ResourceState::Started);

    world.unassign("10.0.0.1");
    world.run();
    assert!(world.cluster_state.may_be_active.is_empty());
}

#[test]
fn an_ignorable_stop_failure_does_not_block_the_group() {
    let mut groups = model(&["10.0.0.1 mail"]);
    groups.groups[0].resources[1].on_stop_fail = OnStopFail::Ignore;
    let mut world = World::ready(&[]);
    world.configure_as(groups);
    world.run();
    world.assign("10.0.0.1");
    // An address that a change adds is probed on the network before its first start.
    world.answer_conflict_probe("10.0.0.1", None);
    world.run();
    world.unassign("10.0.0.1");
    world.fail("stop mail");
    assert_eq!(world.pending_ops(), ["stop 10.0.0.1"]);
    world.run();
    assert!(world.cluster_state.may_be_active.is_empty());
}

#[test]
fn a_dead_service_is_restarted() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.active.remove(&"web".into());
    world.advance(Duration::from_secs(10));
    world.finish("monitor web", None);
    assert_eq!(world.pending_ops().last().unwrap(), "stop web");
    assert!(world.reports().iter().any(|report| report.contains("MonitorFailed")));
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
    let count = world.cluster_state.failure_count(&"web".into(), &LOCAL.into(), OpAction::Monitor);
    assert_eq!(count, 1);
    assert_eq!(world.cluster_state.states[&("web".into(), LOCAL.into())], ResourceState::Started);
    assert!(world.reports().iter().all(|report| !report.contains("Stopped")), "a restart in place reports no stop");
}

#[test]
fn a_service_is_restarted_with_its_failed_file_system() {
    let mut world = World::running(&["10.0.0.1 /srv web"]);
    world.active.remove(&"/srv".into());
    world.advance(Duration::from_secs(10));
    world.history.clear();
    world.finish("monitor /srv", None);
    for op in world.pending_ops() {
        if op.starts_with("monitor") {
            world.finish(&op, None);
        }
    }
    world.run();
    let changes: Vec<&String> = world.history.iter().filter(|action| !action.starts_with("monitor")).collect();
    assert_eq!(changes, ["stop web", "stop /srv", "start /srv", "start web"]);
}

#[test]
fn restarts_of_a_crashing_service_are_rate_limited() {
    let mut world = World::running(&["web"]);
    let began = world.now;
    let mut starts = 0;
    while world.now.since(began) < Duration::from_secs(120) {
        world.active.clear();
        if world.ops.is_empty() {
            assert!(world.advance_to_deadline(), "nothing to wait for");
            continue;
        }
        let op = world.pending_ops()[0].clone();
        starts += usize::from(op == "start web");
        world.finish(&op, if op.starts_with("monitor") { Some(OpOutcome::NotRunning) } else { None });
    }
    assert!((5..=30).contains(&starts), "{starts} starts in two minutes");
}

/// R-LEAVE-2, R-TAKE-4
#[test]
fn a_daemon_restart_adopts_the_running_services() {
    let mut world = World::running(&["10.0.0.1 web", "db"]);
    world.restart();
    assert_eq!(
        **world.executor.running_addresses(),
        ["10.0.0.1".into()].into(),
        "the gate stays open during the probes"
    );
    world.set_permissions(ALL_PERMISSIONS);
    world.admit();
    world.run();
    assert_eq!(world.history, ["probe 10.0.0.1", "probe db", "probe web"]);
    assert_eq!(world.count_events(ResourceEventKind::Adopted), 3);
    assert_eq!(world.running_ids(), ["10.0.0.1", "db", "web"]);
    assert!(world.cluster_state.nodes[&NodeName::from(LOCAL)].probed);
}

/// R-TAKE-4, R-TAKE-9: the stop order (protocol section 8, 6) also applies to resources that were removed from the
/// files.
#[test]
fn a_new_daemon_stops_a_removed_group_in_order() {
    let mut world = World::running(&["/srv nfs 10.0.0.1", "db"]);
    world.configure(&["db"]);
    world.restart();
    world.history.clear();
    world.set_permissions(ALL_PERMISSIONS);
    world.admit();
    world.run();
    let stops: Vec<&String> = world.history.iter().filter(|action| action.starts_with("stop")).collect();
    assert_eq!(stops, ["stop 10.0.0.1", "stop nfs", "stop /srv"]);
    assert_eq!(world.running_ids(), ["db"]);
}

#[test]
fn a_service_that_died_with_the_daemon_is_started_again() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.active.clear();
    world.restart();
    world.set_permissions(ALL_PERMISSIONS);
    world.finish("probe 10.0.0.1", None);
    world.finish("probe web", None);
    assert_eq!(world.pending_ops(), Vec::<String>::new(), "not before this incarnation has joined");
    world.admit();
    world.run();
    assert!(
        world.conflict_probes.contains(&"10.0.0.1".into()),
        "the address may have expired, and another node may have it"
    );
    world.answer_conflict_probe("10.0.0.1", None);
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
}

#[test]
fn a_change_made_while_the_daemon_was_down_is_applied() {
    let mut world = World::running(&["db", "web"]);
    let mut changed = model(&["db", "web"]);
    changed.groups[1].resources[0].args = vec!["-x".into()];
    world.decide(Entry::Configure { model: changed, digest: 3, nodes: vec![LOCAL.into(), PEER.into()] });
    world.restart();
    world.set_permissions(ALL_PERMISSIONS);
    world.admit();
    world.run();
    assert_eq!(world.history, ["probe db", "probe web", "stop web", "start web"]);
    assert_eq!(world.active[&ResourceId::from("web")].args, ["-x"]);
}

#[test]
fn a_resource_found_running_without_an_assignment_is_stopped() {
    let mut world = World::new(&["10.0.0.1 web"]);
    world.active.insert("web".into(), resource("web").into());
    world.set_permissions(ALL_PERMISSIONS);
    world.sync_state();
    world.run();
    assert_eq!(world.running_ids(), Vec::<String>::new());
    assert!(world.cluster_state.may_be_active.is_empty());
    assert_eq!(world.reports(), ["web Running", "web NotRunning"]);
}

/// R-TAKE-1: after a probe error, the resource may be active.
#[test]
fn a_probe_without_a_result_counts_as_possibly_active() {
    let mut world = World::new(&["web"]);
    world.set_permissions(ALL_PERMISSIONS);
    world.sync_state();
    world.finish("probe web", timed_out());
    world.deliver_reports();
    assert!(world.cluster_state.flag(&"web".into(), &LOCAL.into()).is_some());
    world.run();
    assert_eq!(world.history, ["probe web", "stop web"]);
    assert!(world.cluster_state.may_be_active.is_empty());
}

#[test]
fn a_script_that_is_not_installed_counts_as_stopped() {
    let mut world = World::new(&["web"]);
    world.set_permissions(ALL_PERMISSIONS);
    world.sync_state();
    world.finish("probe web", Some(OpOutcome::Failed { code: Some(5), message: "not installed".into() }));
    world.run();
    assert_eq!(world.history, ["probe web"]);
    assert!(world.cluster_state.may_be_active.is_empty());
}

#[test]
fn a_reload_leaves_unchanged_resources_alone() {
    let mut world = World::running(&["10.0.0.1 web", "db"]);
    let mut changed = model(&["10.0.0.1 web", "db", "10.0.0.9"]);
    changed.groups[0].resources[1].timeouts.stop = Duration::from_secs(5);
    changed.groups[1].resources[0].args = vec!["-x".into()];
    world.configure_as(changed);
    world.run();
    assert_eq!(world.history, ["stop db", "probe 10.0.0.9", "start db"]);
    assert_eq!(world.active[&ResourceId::from("db")].args, ["-x"]);
}

#[test]
fn a_stop_uses_the_parameters_of_the_start() {
    let mut world = World::running(&["db"]);
    let mut changed = model(&["db"]);
    changed.groups[0].resources[0].args = vec!["-x".into()];
    world.configure_as(changed);
    assert!(world.ops[0].resource.args.is_empty(), "stopped as it was started");
    world.finish("stop db", None);
    assert_eq!(world.ops[0].resource.args, ["-x"]);
}

#[test]
fn a_reverted_change_ends_the_restart() {
    let mut world = World::running(&["10.0.0.1 /srv web"]);
    let mut changed = model(&["10.0.0.1 /srv web"]);
    changed.groups[0].resources[1].args = vec!["-x".into()];
    world.configure_as(changed);
    assert_eq!(world.pending_ops(), ["stop web"]);
    world.configure(&["10.0.0.1 /srv web"]);
    world.run();
    assert_eq!(world.history, ["stop web", "start web"]);
}

#[test]
fn a_restart_for_a_change_waits_for_the_permission_to_start() {
    let mut world = World::running(&["db"]);
    world.set_permissions(Permissions { keep: true, start: false, restart_only: false, not_after: None });
    let mut changed = model(&["db"]);
    changed.groups[0].resources[0].args = vec!["-x".into()];
    world.configure_as(changed);
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    world.set_permissions(ALL_PERMISSIONS);
    assert_eq!(world.pending_ops(), ["stop db"]);
}

/// R-TAKE-9
#[test]
fn a_removed_resource_is_stopped() {
    let mut world = World::running(&["10.0.0.1 web", "db"]);
    world.configure(&["10.0.0.1", "db"]);
    assert!(world.cluster_state.orphans.contains_key(&"web".into()));
    world.run();
    assert_eq!(world.history, ["stop web"]);
    assert!(world.cluster_state.orphans.is_empty());
    assert_eq!(world.running_ids(), ["10.0.0.1", "db"]);
}

#[test]
fn a_new_first_member_does_not_restart_the_group() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.configure(&["/srv 10.0.0.1 web"]);
    world.run();
    assert_eq!(world.history, ["probe /srv"]);
    world.assign("/srv");
    world.run();
    assert_eq!(world.history, ["probe /srv", "start /srv"]);
}

/// R-LEDGER-6
#[test]
fn the_loser_of_a_split_stops_its_resources() {
    let mut world = World::running(&["10.0.0.1 web"]);
    let mut winner = world.cluster_state.clone();
    let epoch = EpochName { number: 2, founder: PEER.into(), nonce: 7 };
    let voters = vec![hearth_cib::Voter { name: PEER.into(), identity: NodeIdentity(2) }];
    let permit = Some(PermitKind::Unfenced);
    for entry in [
        Entry::Epoch { name: epoch, voters, permit },
        Entry::Forced { node: LOCAL.into(), permit: PermitKind::Unfenced, node_silent: true },
        Entry::Assign { group: "10.0.0.1".into(), node: PEER.into(), reason: "a is lost".into() },
        Entry::Unclean {
            node: LOCAL.into(),
            reason: "split".into(),
            running: vec!["10.0.0.1".into(), "web".into()],
            identity: None,
        },
    ] {
        winner.apply(winner.applied.next(), &entry).unwrap();
    }

    // Meanwhile the loser's own log has grown longer than the winner's.
    for number in 0..20 {
        world.decide(Entry::Connectivity { node: LOCAL.into(), unservable: Default::default(), pings: (number, 20) });
    }
    world.sync_state();

    world.cluster_state = winner;
    world.sync_state();
    assert!(world.out.iter().any(|output| matches!(output, ExecutorOutput::WithdrawAddresses(_))));
    assert_eq!(world.pending_ops(), ["stop 10.0.0.1", "stop web"]);
    world.admit();
    world.run();
    assert_eq!(world.running_ids(), Vec::<String>::new());
    assert_eq!(world.cluster_state.active_on(&LOCAL.into()).count(), 0);
    assert!(world.try_decide(Entry::ConfirmedClean { node: LOCAL.into() }));

    // The node can start resources again later, although the winner's indices are below those of its abandoned epoch.
    world.decide(Entry::Unassign { group: "10.0.0.1".into(), reason: "back".into() });
    world.cluster_state.may_be_active.clear();
    world.assign("10.0.0.1");
    world.answer_conflict_probe("10.0.0.1", None);
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
}

/// R-TAKE-1, R-TAKE-4. Harm: two nodes lose their state, and a resource that one could not stop is started on the
/// other.
#[test]
fn a_possibly_active_resource_is_reported_to_a_new_cluster_state() {
    let mut world = World::new(&["web"]);
    world.set_permissions(ALL_PERMISSIONS);
    world.sync_state();
    let founded = world.cluster_state.clone();
    world.finish("probe web", timed_out());
    world.deliver_reports();
    world.fail("stop web");

    // The cluster is founded again, and the new state has none of the earlier reports.
    world.cluster_state = founded;
    let voters = vec![hearth_cib::Voter { name: LOCAL.into(), identity: NodeIdentity(1) }];
    world.cluster_state.epoch = EpochName { number: 1, founder: PEER.into(), nonce: 9 };
    world.cluster_state.voters = voters;
    world.out.clear();
    world.sync_state();
    assert!(world.out.iter().all(|output| *output != ExecutorOutput::ProbesDone), "{:?}", world.out);
    let reports = world.reports();
    assert!(
        reports.last().is_some_and(|report| report.contains("it may still be running here from before")),
        "{reports:?}"
    );
    world.deliver_reports();
    assert!(world.cluster_state.flag(&"web".into(), &LOCAL.into()).is_some());
}

/// R-LEAVE-1
#[test]
fn a_leaving_node_stops_all_resources() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.handle(ExecutorInput::StopEverything);
    assert!(world.executor.holds_anything());
    world.run();
    assert_eq!(world.running_ids(), Vec::<String>::new());
    assert!(!world.executor.holds_anything());
    assert!(world.cluster_state.may_be_active.is_empty(), "the stops are reported");
    world.sync_state();
    assert_eq!(world.pending_ops(), Vec::<String>::new());
}

#[test]
fn a_report_stays_pending_until_the_cluster_state_shows_it() {
    let mut world = World::ready(&["web"]);
    world.assign("web");
    world.finish("start web", None);
    let waiting: Vec<u64> = world.executor.unconfirmed_reports().map(|report| report.number).collect();
    assert_eq!(waiting, [1]);
    world.sync_state();
    assert_eq!(
        world.executor.unconfirmed_reports().count(),
        1,
        "the report is pending until the cluster state shows it"
    );
    world.deliver_reports();
    assert_eq!(world.executor.unconfirmed_reports().count(), 0);
}

/// R-TAKE-7
#[test]
fn an_address_is_announced_repeatedly() {
    let mut world = World::running(&["10.0.0.1"]);
    world.advance(Duration::from_secs(5));
    let announcements = |world: &World| {
        let announced = |output: &&ExecutorOutput| matches!(output, ExecutorOutput::Announce { .. });
        world.out.iter().filter(announced).count()
    };
    let early = announcements(&world);
    assert!(early >= 3, "{early}");
    world.ops.clear();
    world.advance(Duration::from_secs(180));
    assert!((early + 2..=early + 4).contains(&announcements(&world)));
}

#[test]
fn the_number_of_pending_reports_is_bounded() {
    let mut world = World::running(&["web"]);
    for _ in 0..3000 {
        world.active.clear();
        while world.ops.is_empty() {
            assert!(world.advance_to_deadline());
        }
        let op = world.pending_ops()[0].clone();
        world.finish(&op, if op.starts_with("monitor") { Some(OpOutcome::NotRunning) } else { None });
    }
    assert!(world.executor.unconfirmed_reports().count() <= 1024);
}

#[test]
fn a_resource_reassigned_during_its_stop_starts_again() {
    let mut world = World::running(&["web"]);
    world.unassign("web");
    assert_eq!(world.pending_ops(), ["stop web"]);
    world.assign("web");
    world.finish("stop web", None);
    assert_eq!(world.pending_ops(), ["start web"]);
    world.run();
    assert_eq!(world.running_ids(), ["web"]);
    assert!(world.cluster_state.flag(&"web".into(), &LOCAL.into()).is_some());
}

#[test]
fn a_stop_report_does_not_clear_a_later_assignment() {
    let mut world = World::running(&["web"]);
    world.unassign("web");
    world.finish("stop web", None);
    let stopped = world.sent.last().cloned().unwrap();
    assert_eq!(stopped.kind, ReportKind::Stopped);
    world.assign("web");
    assert_eq!(world.pending_ops(), ["start web"]);
    world.deliver_reports();
    assert!(world.cluster_state.flag(&"web".into(), &LOCAL.into()).is_some_and(|flag| flag > stopped.upto));
    assert_eq!(group("web").resources.len(), 1);
}

/// R-TAKE-3: after a split has healed, the cluster state shows what the loser is still running, even if it is assigned
/// here.
#[test]
fn nothing_starts_while_the_loser_of_a_split_still_runs_it() {
    let mut world = World::ready(&["web"]);
    world.decide(Entry::Assign { group: "web".into(), node: LOCAL.into(), reason: "test".into() });
    let running = vec!["web".into()];
    world.decide(Entry::Unclean { node: PEER.into(), reason: "split".into(), running, identity: None });
    world.sync_state();
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    world.cluster_state.may_be_active.remove(&("web".into(), PEER.into()));
    world.sync_state();
    assert_eq!(world.pending_ops(), ["start web"]);
}
