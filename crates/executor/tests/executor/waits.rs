//! Tests of which running operations a start or stop waits for, and which it must not wait for.

use crate::world;
use crate::world::{ALL_PERMISSIONS, NO_PERMISSIONS, PEER, World, model};
use hearth_cib::{Entry, Report, ReportKind};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Returns a node on which the first `count` of the groups are running, whatever the orders in `text` require.
fn running(groups: &[&str], count: usize, text: &str) -> World {
    let mut world = World::ready(groups);
    world.stop_all_on_loss();
    groups[..count].iter().for_each(|group| world.assign(group.split(' ').next().unwrap()));
    world.actions(SETTLE_TIME);
    world.graph(text);
    assert_eq!(world.actions(Duration::ZERO), [""; 0]);
    world
}

fn start_on_peer(world: &mut World, id: &str) {
    world.decide(Entry::Assign { group: id.into(), node: PEER.into(), reason: "test".into() });
    let (node, upto) = (NodeName::from(PEER), AssignmentId(world.cluster_state.applied.0));
    let (number, incarnation, kind) =
        (world.cluster_state.nodes[&node].reported + 1, Incarnation(22), ReportKind::Started);
    world.decide(Entry::Report(Report { node, incarnation, number, resource: id.into(), upto, kind, wall_ms: None }));
    world.sync_state();
}

/// Harm: clients reach a service that is still stopping.
#[test]
fn an_address_returns_only_after_a_later_member_has_stopped() {
    let mut world = running(&["10.0.0.1 one"], 1, "");
    world.set_permissions(NO_PERMISSIONS);
    world.finish("stop 10.0.0.1", None);
    world.set_permissions(ALL_PERMISSIONS);
    assert_eq!(world.pending_ops(), ["stop one"]);
    assert_eq!(world.wait_reason("10.0.0.1").as_deref(), Some("it is waiting for one"));
}

/// Harm: one process is promoted and demoted at the same time.
#[test]
fn a_promotion_waits_for_the_demotion_of_another_role() {
    let mut world = running(&["disk@a", "disk:promoted", "disk:promoted2"], 2, "");
    world.unassign("disk:promoted");
    world.assign("disk:promoted2");
    assert_eq!(world.pending_ops(), ["stop disk:promoted"]);
    assert_eq!(world.actions(SETTLE_TIME), ["stop disk:promoted", "start disk:promoted2"]);
}

#[test]
fn a_stop_waits_for_a_dependent_that_is_starting_only_if_the_order_is_mandatory() {
    for (kind, waits) in [("Mandatory", true), ("Optional", false)] {
        let mut world = running(&["two", "one"], 1, &format!("order o {kind}: two one"));
        world.assign("one");
        world.unassign("two");
        assert_eq!(world.pending_ops().contains(&"stop two".to_owned()), !waits, "{kind}");
    }
}

/// Harm: a disk is stopped under a database whose state is not known yet.
#[test]
fn a_stop_waits_for_the_probe_of_a_dependent_that_should_stop() {
    let text = "order o Mandatory: two one";
    let mut world = running(&["two", "one"], 2, text);
    world.restart();
    world.graph(text);
    world.handle(ExecutorInput::StopEverything);
    world.finish("probe two", None);
    assert_eq!(world.pending_ops(), ["probe one"]);
    assert_eq!(world.actions(SETTLE_TIME), ["stop one", "stop two"]);
}

#[test]
fn a_stop_that_follows_a_start_waits_only_if_that_start_can_happen() {
    let text = "order o Optional: two:start one:stop symmetrical=false\norder needs Mandatory: three two";
    for (assigned, expected) in
        [(0, &["stop one"][..]), (1, &["stop one"]), (2, &["start three", "start two", "stop one"])]
    {
        let mut world = running(&["one", "two", "three"], 1, text);
        ["two", "three"].iter().take(assigned).for_each(|group| world.assign(group));
        if assigned == 2 {
            world.finish("start three", None);
        }
        world.unassign("one");
        assert_eq!(world.pending_ops().len(), 1);
        assert_eq!(world.actions(SETTLE_TIME), expected);
    }
}

#[test]
fn only_mandatory_orders_reach_through_a_resource_on_another_node() {
    for (kind, at_once) in [("Mandatory", 1), ("Optional", 2)] {
        let mut world = World::ready(&["one", "two", "three"]);
        start_on_peer(&mut world, "two");
        world.assign("one");
        world.assign("three");
        world.actions(SETTLE_TIME);
        world.stop_all_on_loss();
        world.graph(&format!("order first {kind}: one two\norder second Mandatory: two three"));
        world.set_permissions(NO_PERMISSIONS);
        assert_eq!(world.pending_ops().len(), at_once, "{kind}: {:?}", world.pending_ops());
    }
}

/// Harm: an application stops although another instance of the clone that it needs is still running.
#[test]
fn a_dependent_stops_only_with_the_last_instance_of_a_clone() {
    let text = "clone disks disk meta globally-unique=true clone-max=2 clone-node-max=2\norder o Mandatory: disks app";
    let numbered = |groups: &[&str]| {
        let mut model = model(groups);
        for spec in model.groups.iter_mut().flat_map(|group| &mut group.resources).filter(|spec| spec.is_cloned()) {
            spec.owns.insert(format!("instance:{}", spec.id));
        }
        model
    };
    for other in ["here", "on the peer", "nowhere"] {
        let groups = ["disk@1", "disk@2", "app"];
        let mut world = World::ready(&groups);
        world.configure_as(numbered(&groups));
        world.run();
        match other {
            "here" => world.assign("disk@2"),
            "on the peer" => start_on_peer(&mut world, "disk@2"),
            _ => {}
        }
        world.assign("disk@1");
        world.assign("app");
        world.actions(SETTLE_TIME);
        world.graph(text);
        world.unassign("disk@1");
        let expected = if other == "nowhere" { &["stop app", "stop disk@1"][..] } else { &["stop disk@1"] };
        assert_eq!(world.actions(SETTLE_TIME), expected, "the other instance runs {other}");
    }
}

#[test]
fn a_stop_that_follows_a_start_waits_for_that_start_but_not_for_a_stop() {
    let text = "order o Optional: two:start one:stop symmetrical=false";
    let mut world = running(&["one", "two"], 1, text);
    world.decide(Entry::Assign { group: "two".into(), node: world::LOCAL.into(), reason: "test".into() });
    world.unassign("one");
    assert_eq!(world.pending_ops(), ["start two"]);

    let mut world = running(&["one", "two"], 2, text);
    world.unassign("two");
    world.unassign("one");
    assert_eq!(world.pending_ops(), ["stop two", "stop one"]);
}

/// Harm: the address at the start of a group goes first, and with it the link between the group and its predecessor.
#[test]
fn a_stop_waits_for_the_rest_of_the_group_of_a_stopped_dependent() {
    let mut world = running(&["one", "10.0.0.1 two"], 2, "order o Mandatory: one 10.0.0.1");
    world.set_permissions(NO_PERMISSIONS);
    world.finish("stop 10.0.0.1", None);
    assert_eq!(world.pending_ops(), ["stop two"]);
}

/// Harm: a disk is stopped under a database that `on_fail block` has left running.
#[test]
fn a_blocked_dependent_in_another_group_keeps_its_predecessor_up() {
    let mut world = running(&["two", "one"], 2, "order o Mandatory: two one");
    let blocks = FailureOptions { on_fail: Some(OnFail::Block), ..FailureOptions::default() };
    world.handle(ExecutorInput::FailurePolicy(FailurePolicy::new(
        FailureOptions::default(),
        [("one".into(), blocks)].into(),
    )));
    world.fail_monitor("one");
    world.actions(SETTLE_TIME);
    world.unassign("two");
    assert_eq!(world.actions(SETTLE_TIME), [""; 0]);
}
