//! Tests that an action that changes a service is cancelled only if continuing would be unsafe.

use crate::fixture::*;
use hearth_cib::{Entry, Report, ReportKind};
use hearth_executor::ExecutorInput;
use hearth_types::{AssignmentId, Incarnation};

fn with_starting_group(group: &str) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(&[group]);
    fixture.assign(group);
    fixture.op_history.clear();
    fixture
}

/// Harm: a database is killed while it replays its journal, only because the planner now slightly prefers another node.
#[test]
fn a_start_is_not_cancelled_when_its_assignment_ends() {
    let reasons: [fn(&mut ExecutorFixture, &str); 3] = [
        |fixture, id| fixture.unassign(id),
        |fixture, _| fixture.configure_groups(&["mail"]),
        |fixture, _| fixture.handle(ExecutorInput::StopEverything),
    ];
    for (id, reason) in ["service", "/srv"].into_iter().flat_map(|id| reasons.map(|reason| (id, reason))) {
        let mut fixture = with_starting_group(id);
        reason(&mut fixture, id);
        assert!(fixture.cancelled_ops.is_empty(), "{id}");
        assert!(
            fixture.cluster_state.active_flag(&id.into(), &LOCAL_NODE.into()).is_some(),
            "another node could start {id}"
        );
        fixture.finish_op(&format!("start {id}"), None);
        assert!(fixture.pending_ops().contains(&format!("stop {id}")), "{:?}", fixture.pending_ops());
    }
}

#[test]
fn a_reassignment_during_a_start_does_not_repeat_the_start() {
    let mut fixture = with_starting_group("service");
    fixture.unassign("service");
    fixture.assign("service");
    fixture.run_until_idle();
    assert_eq!((fixture.op_history.len(), fixture.running_ids()), (0, vec!["service".to_owned()]));
}

/// Harm: the file system is unmounted under a database that is still starting.
#[test]
fn a_predecessor_stops_after_the_unwanted_start_of_its_dependent() {
    let mut fixture = ExecutorFixture::probed(&["/srv service"]);
    fixture.assign("/srv");
    fixture.finish_op("start /srv", None);
    fixture.unassign("/srv");
    assert_eq!(fixture.pending_ops(), ["start service"]);
    fixture.op_history.clear();
    fixture.run_until_idle();
    assert_eq!(fixture.op_history, ["stop service", "stop /srv"]);
}

/// A start must not continue after the lease has expired, because another node may take over (R-LEASE-5).
#[test]
fn the_end_of_the_lease_cancels_a_start() {
    let mut fixture = with_starting_group("service");
    fixture.unassign("service");
    fixture.set_permissions(NO_PERMISSIONS);
    assert_eq!(fixture.cancelled_ops.len(), 1);
}

/// Harm: a mount is completed although another node has the file system.
#[test]
fn an_instance_on_another_node_cancels_an_unwanted_start() {
    let mut fixture = with_starting_group("/srv");
    fixture.unassign("/srv");
    let (up_to_assignment, kind) = (AssignmentId(fixture.cluster_state.applied.0), ReportKind::Running);
    let (node, incarnation, resource) = (PEER_NODE.into(), Incarnation(22), "/srv".into());
    fixture.apply_entry(Entry::Report(Report {
        node,
        incarnation,
        number: 1,
        resource,
        up_to_assignment,
        kind,
        wall_ms: None,
    }));
    fixture.sync_state();
    assert_eq!(fixture.cancelled_ops.len(), 1);
}
