//! Order constraints between groups on one node, kept without any help from the DC.

use crate::world;
use crate::world::{ALL_PERMISSIONS, NO_PERMISSIONS, PEER, World, graph, model};
use hearth_cib::{Entry, Report, ReportKind};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);
/// Named so that alphabetical order is the wrong one for stops and for starts.
const CHAIN: &str = "order first Mandatory: two one\norder second Mandatory: one three";
const PROMOTABLE: &str = "clone disks disk meta promotable=true\ncolocation with inf: app disks:Promoted\n\
                          order after Mandatory: disks:promote app:start";

fn running(groups: &[&str], text: &str) -> World {
    let mut world = World::running(groups);
    world.stop_all_on_loss();
    world.graph(text);
    assert_eq!(world.actions(Duration::ZERO), [""; 0]);
    world
}

/// Finishes operations one at a time, and fails if two are ever under way together.
fn one_by_one(world: &mut World) -> Vec<String> {
    while !world.ops.is_empty() {
        assert_eq!(world.ops.len(), 1, "{:?}", world.pending_ops());
        world.finish_at(0, None);
    }
    world.actions(Duration::ZERO)
}

/// Harm: a disk is restarted under the database that uses it.
#[test]
fn a_failure_restarts_its_dependents_in_order() {
    let mut world = running(&["one", "two", "three"], CHAIN);
    world.fail_monitor("two");
    let expected = ["stop three", "stop one", "stop two", "start two", "start one", "start three"];
    assert_eq!(world.actions(SETTLE_TIME), expected);
    world.fail_monitor("one");
    assert_eq!(world.actions(SETTLE_TIME), ["stop three", "stop one", "start one", "start three"]);
}

#[test]
fn optional_and_asymmetrical_orders_restart_no_dependent() {
    for order in ["order o Optional: two one", "order o Mandatory: two one symmetrical=false"] {
        let mut world = running(&["one", "two"], order);
        world.fail_monitor("two");
        assert_eq!(world.actions(SETTLE_TIME), ["stop two", "start two"], "{order}");
    }
}

#[test]
fn a_shutdown_and_a_lost_lease_stop_in_reverse_order() {
    for loses_lease in [false, true] {
        let mut world = running(&["one", "two", "three"], CHAIN);
        match loses_lease {
            true => world.set_permissions(NO_PERMISSIONS),
            false => world.handle(ExecutorInput::StopEverything),
        }
        assert_eq!(one_by_one(&mut world), ["stop three", "stop one", "stop two"]);
    }
}

/// Harm: the address at the end of a group goes first, and with it the link between the group and its dependent.
#[test]
fn an_address_that_goes_first_does_not_break_the_chain() {
    let mut world = running(&["one 10.0.0.1", "two"], "group g one 10.0.0.1\norder o Mandatory: g two");
    world.set_permissions(NO_PERMISSIONS);
    world.finish("stop 10.0.0.1", None);
    assert_eq!(one_by_one(&mut world), ["stop 10.0.0.1", "stop two", "stop one"]);
}

/// Harm: after a power failure all assignments are still there, and everything starts at once.
#[test]
fn a_boot_starts_in_order() {
    for kind in ["Mandatory", "Optional", "Serialize"] {
        let text = CHAIN.replace("Mandatory", kind);
        let mut world = running(&["one", "two", "three"], &text);
        world.active.clear();
        world.started.clear();
        world.restart();
        world.graph(&text);
        world.admit();
        world.run();
        world.set_permissions(ALL_PERMISSIONS);
        assert_eq!(one_by_one(&mut world), ["start two", "start one", "start three"], "{kind}");
    }
}

#[test]
fn an_optional_order_does_not_wait_for_a_resource_that_cannot_start() {
    let mut world = World::ready(&["one", "two", "three"]);
    world.graph("order needs Mandatory: three two\norder prefers Optional: two one");
    world.assign("two");
    world.assign("one");
    assert_eq!(world.actions(SETTLE_TIME), ["start one"]);
    assert_eq!(world.wait_reason("two").as_deref(), Some("it needs three, which is not running"));
}

#[test]
fn a_predecessor_on_another_node_counts_once_it_has_started() {
    let mut world = World::ready(&["one", "two"]);
    world.graph("order o Mandatory: two one");
    world.decide(Entry::Assign { group: "two".into(), node: PEER.into(), reason: "test".into() });
    world.assign("one");
    assert_eq!(world.actions(SETTLE_TIME), [""; 0]);
    let upto = AssignmentId(world.cluster_state.applied.0);
    let (node, incarnation, kind) = (PEER.into(), Incarnation(22), ReportKind::Started);
    let resource = "two".into();
    world.decide(Entry::Report(Report { node, incarnation, number: 1, resource, upto, kind, wall_ms: None }));
    assert_eq!(world.actions(SETTLE_TIME), ["start one"]);
}

/// Harm: a predecessor whose node was lost starts here under the dependent that is still stopping.
#[test]
fn a_start_waits_for_the_stop_of_a_dependent() {
    let mut world = World::ready(&["one", "two"]);
    world.assign("one");
    world.actions(SETTLE_TIME);
    world.graph("order o Mandatory: two one");
    world.unassign("one");
    world.assign("two");
    assert_eq!(one_by_one(&mut world), ["stop one", "start two"]);
}

#[test]
fn one_of_a_set_is_enough() {
    let mut world = World::ready(&["one", "two", "three"]);
    world.graph("order o Mandatory: [ one two ] three");
    world.assign("three");
    assert_eq!(world.actions(SETTLE_TIME), [""; 0]);
    world.assign("two");
    assert_eq!(world.actions(SETTLE_TIME), ["start two", "start three"]);
}

/// Harm: a replicated disk is demoted while its file system is mounted.
#[test]
fn a_lost_lease_demotes_after_the_dependents_and_before_the_stop() {
    let mut world = running(&["disk@a", "disk:promoted", "app"], PROMOTABLE);
    world.set_permissions(NO_PERMISSIONS);
    assert_eq!(one_by_one(&mut world), ["stop app", "stop disk:promoted", "stop disk@a"]);
}

#[test]
fn a_failed_promoted_instance_is_restarted_unless_on_fail_is_demote() {
    let groups = ["disk@a", "disk:promoted", "app"];
    let mut world = running(&groups, PROMOTABLE);
    world.fail_monitor("disk:promoted");
    let restart = ["stop app", "stop disk:promoted", "stop disk@a", "start disk@a", "start disk:promoted", "start app"];
    assert_eq!(world.actions(SETTLE_TIME), restart);

    let mut world = running(&groups, PROMOTABLE);
    let demotes = FailureOptions { on_fail: Some(OnFail::Demote), ..FailureOptions::default() };
    world.handle(ExecutorInput::FailurePolicy(FailurePolicy::new(demotes, Default::default())));
    world.fail_monitor("disk:promoted");
    assert_eq!(world.actions(SETTLE_TIME), ["stop app", "stop disk:promoted", "start disk:promoted", "start app"]);
}

/// Harm: with `promoted-max=2` the unassigned role finds the instance promoted, and demotes it again and again.
#[test]
fn a_spare_promoted_role_does_not_demote_the_instance() {
    for (assigned, spare) in [("disk:promoted", "disk:promoted2"), ("disk:promoted2", "disk:promoted")] {
        let mut world = World::ready(&["disk@a", "disk:promoted", "disk:promoted2"]);
        world.assign("disk@a");
        world.assign(assigned);
        assert_eq!(world.actions(SETTLE_TIME).len(), 2);
        // Both roles probe the same agent.
        world.active.insert(spare.into(), world::resource(spare).into());
        assert_eq!(world.actions(Duration::from_secs(200)), [""; 0]);
        world.restart();
        world.admit();
        world.set_permissions(ALL_PERMISSIONS);
        assert_eq!(world.actions(Duration::from_secs(200)), [""; 0]);
    }
}

#[test]
fn a_dependent_that_cannot_stop_keeps_its_predecessor_up() {
    let mut world = running(&["one", "two"], "order o Mandatory: two one");
    world.handle(ExecutorInput::StopEverything);
    world.fail("stop one");
    assert!(world.pending_ops().is_empty());
    assert_eq!(world.wait_reason("two").as_deref(), Some("it cannot stop while one is active"));
}

#[test]
fn removed_resources_stop_in_their_old_order_and_restart_nothing() {
    let mut world = running(&["one", "two", "three"], CHAIN);
    let (remaining, _) = hearth_crm::read("primitive three Dummy");
    world.handle(ExecutorInput::Graph { graph: hearth_model::graph::Graph::compile(&remaining), digest: 2 });
    world.configure_as(model(&["three"]));
    assert_eq!(one_by_one(&mut world), ["stop one", "stop two"]);
}

#[test]
fn files_that_differ_from_the_cluster_state_are_not_used() {
    let mut world = World::running(&["one", "two", "three"]);
    world.handle(ExecutorInput::Graph { graph: graph(CHAIN), digest: 77 });
    world.fail_monitor("two");
    assert_eq!(world.actions(SETTLE_TIME), ["stop two", "start two"]);
}

#[test]
fn contradictory_orders_do_not_deadlock() {
    let text = "order up Mandatory: one two\norder down Mandatory: one:stop two:stop symmetrical=false";
    let mut world = running(&["one", "two"], text);
    world.handle(ExecutorInput::StopEverything);
    assert_eq!(one_by_one(&mut world), ["stop two", "stop one"]);
}
