//! Tests of which running operations a start or stop waits for, and which it must not wait for.

use crate::fixture;
use crate::fixture::{ALL_PERMISSIONS, ExecutorFixture, NO_PERMISSIONS, PEER_NODE, resource_model};
use hearth_cib::{Entry, Report, ReportKind};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Returns a node on which the first `count` of the groups are running, whatever the orders in `text` require.
fn running_with_graph(groups: &[&str], count: usize, text: &str) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(groups);
    fixture.enable_stop_all_on_lease_loss();
    groups[..count].iter().for_each(|group| fixture.assign(group.split(' ').next().unwrap()));
    fixture.run_and_take_actions(SETTLE_TIME);
    fixture.load_graph(text);
    assert_eq!(fixture.run_and_take_actions(Duration::ZERO), [""; 0]);
    fixture
}

fn start_on_peer(fixture: &mut ExecutorFixture, id: &str) {
    fixture.apply_entry(Entry::Assign { group: id.into(), node: PEER_NODE.into(), reason: "test".into() });
    let (node, up_to_assignment) = (NodeName::from(PEER_NODE), AssignmentId(fixture.cluster_state.applied.0));
    let (number, incarnation, kind) =
        (fixture.cluster_state.nodes[&node].last_report_number + 1, Incarnation(22), ReportKind::Started);
    fixture.apply_entry(Entry::Report(Report {
        node,
        incarnation,
        number,
        resource: id.into(),
        up_to_assignment,
        kind,
        wall_ms: None,
    }));
    fixture.sync_state();
}

/// Harm: clients reach a service that is still stopping.
#[test]
fn an_address_returns_only_after_a_later_member_has_stopped() {
    let mut fixture = running_with_graph(&["10.0.0.1 one"], 1, "");
    fixture.set_permissions(NO_PERMISSIONS);
    fixture.finish_op("stop 10.0.0.1", None);
    fixture.set_permissions(ALL_PERMISSIONS);
    assert_eq!(fixture.pending_ops(), ["stop one"]);
    assert_eq!(fixture.wait_reason("10.0.0.1").as_deref(), Some("it is waiting for one"));
}

/// Harm: one process is promoted and demoted at the same time.
#[test]
fn a_promotion_waits_for_the_demotion_of_another_role() {
    let mut fixture = running_with_graph(&["disk@a", "disk:promoted", "disk:promoted2"], 2, "");
    fixture.unassign("disk:promoted");
    fixture.assign("disk:promoted2");
    assert_eq!(fixture.pending_ops(), ["stop disk:promoted"]);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop disk:promoted", "start disk:promoted2"]);
}

#[test]
fn a_promotion_continues_under_another_role_without_a_demotion() {
    let mut fixture = running_with_graph(&["disk@a", "disk:promoted", "disk:promoted2"], 2, "");
    fixture.assign("disk:promoted2");
    assert_eq!(fixture.pending_ops(), [""; 0]);
    fixture.unassign("disk:promoted");
    assert_eq!(fixture.pending_ops(), ["monitor disk:promoted2"]);
}

#[test]
fn a_stop_waits_for_a_dependent_that_is_starting_only_if_the_order_is_mandatory() {
    for (kind, waits) in [("Mandatory", true), ("Optional", false)] {
        let mut fixture = running_with_graph(&["two", "one"], 1, &format!("order o {kind}: two one"));
        fixture.assign("one");
        fixture.unassign("two");
        assert_eq!(fixture.pending_ops().contains(&"stop two".to_owned()), !waits, "{kind}");
    }
}

/// Harm: a disk is stopped under a database whose state is not known yet.
#[test]
fn a_stop_waits_for_the_probe_of_a_dependent_that_should_stop() {
    let text = "order o Mandatory: two one";
    let mut fixture = running_with_graph(&["two", "one"], 2, text);
    fixture.restart_daemon();
    fixture.load_graph(text);
    fixture.handle(ExecutorInput::StopEverything);
    fixture.finish_op("probe two", None);
    assert_eq!(fixture.pending_ops(), ["probe one"]);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop one", "stop two"]);
}

#[test]
fn a_stop_ordered_after_a_start_does_not_wait_for_a_blocked_start() {
    let text = "order o Optional: two:start one:stop symmetrical=false\norder needs Mandatory: three two";
    for (assigned, expected) in
        [(0, &["stop one"][..]), (1, &["stop one"]), (2, &["start three", "start two", "stop one"])]
    {
        let mut fixture = running_with_graph(&["one", "two", "three"], 1, text);
        ["two", "three"].iter().take(assigned).for_each(|group| fixture.assign(group));
        if assigned == 2 {
            fixture.finish_op("start three", None);
        }
        fixture.unassign("one");
        assert_eq!(fixture.pending_ops().len(), 1);
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), expected);
    }
}

#[test]
fn only_mandatory_orders_are_transitive_across_a_remote_resource() {
    for (kind, at_once) in [("Mandatory", 1), ("Optional", 2)] {
        let mut fixture = ExecutorFixture::probed(&["one", "two", "three"]);
        start_on_peer(&mut fixture, "two");
        fixture.assign("one");
        fixture.assign("three");
        fixture.run_and_take_actions(SETTLE_TIME);
        fixture.enable_stop_all_on_lease_loss();
        fixture.load_graph(&format!("order first {kind}: one two\norder second Mandatory: two three"));
        fixture.set_permissions(NO_PERMISSIONS);
        assert_eq!(fixture.pending_ops().len(), at_once, "{kind}: {:?}", fixture.pending_ops());
    }
}

/// Harm: an application stops although another instance of the clone that it needs is still running.
#[test]
fn a_dependent_stops_only_with_the_last_instance_of_a_clone() {
    let text = "clone disks disk meta globally-unique=true clone-max=2 clone-node-max=2\norder o Mandatory: disks app";
    let numbered = |groups: &[&str]| {
        let mut model = resource_model(groups);
        for spec in model.groups.iter_mut().flat_map(|group| &mut group.resources).filter(|spec| spec.is_cloned()) {
            spec.exclusive_objects.insert(format!("instance:{}", spec.id));
        }
        model
    };
    for other in ["here", "on the peer", "nowhere"] {
        let groups = ["disk@1", "disk@2", "app"];
        let mut fixture = ExecutorFixture::probed(&groups);
        fixture.configure_model(numbered(&groups));
        fixture.run_until_idle();
        match other {
            "here" => fixture.assign("disk@2"),
            "on the peer" => start_on_peer(&mut fixture, "disk@2"),
            _ => {}
        }
        fixture.assign("disk@1");
        fixture.assign("app");
        fixture.run_and_take_actions(SETTLE_TIME);
        fixture.load_graph(text);
        fixture.unassign("disk@1");
        let expected = if other == "nowhere" { &["stop app", "stop disk@1"][..] } else { &["stop disk@1"] };
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), expected, "the other instance runs {other}");
    }
}

#[test]
fn a_stop_ordered_after_a_start_does_not_wait_for_the_other_stop() {
    let text = "order o Optional: two:start one:stop symmetrical=false";
    let mut fixture = running_with_graph(&["one", "two"], 1, text);
    fixture.apply_entry(Entry::Assign { group: "two".into(), node: fixture::LOCAL_NODE.into(), reason: "test".into() });
    fixture.unassign("one");
    assert_eq!(fixture.pending_ops(), ["start two"]);

    let mut fixture = running_with_graph(&["one", "two"], 2, text);
    fixture.unassign("two");
    fixture.unassign("one");
    assert_eq!(fixture.pending_ops(), ["stop two", "stop one"]);
}

/// Harm: when the lease expires, the address at the start of a group is removed first. The group's predecessor then
/// stops without waiting for the rest of the group.
#[test]
fn a_stop_waits_for_the_rest_of_the_group_of_a_stopped_dependent() {
    let mut fixture = running_with_graph(&["one", "10.0.0.1 two"], 2, "order o Mandatory: one 10.0.0.1");
    fixture.set_permissions(NO_PERMISSIONS);
    fixture.finish_op("stop 10.0.0.1", None);
    assert_eq!(fixture.pending_ops(), ["stop two"]);
}

/// Harm: a disk is stopped under a database that `on_fail block` has left running.
#[test]
fn a_blocked_dependent_in_another_group_keeps_its_predecessor_up() {
    let mut fixture = running_with_graph(&["two", "one"], 2, "order o Mandatory: two one");
    let blocks = FailureOptions { on_fail: Some(OnFail::Block), ..FailureOptions::default() };
    fixture.handle(ExecutorInput::FailurePolicy(FailurePolicy::new(
        FailureOptions::default(),
        [("one".into(), blocks)].into(),
    )));
    fixture.fail_monitor("one");
    fixture.run_and_take_actions(SETTLE_TIME);
    fixture.unassign("two");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), [""; 0]);
}
