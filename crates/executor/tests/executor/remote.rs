//! A restart on this node that is ordered with a resource on the peer.

use crate::world::{LOCAL, PEER, World, model};
use hearth_cib::{Entry, Outlook, Report, ReportKind, ResourceState};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::collections::BTreeMap;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);
const ORDER: &str = "order o Mandatory: disk app";
const RESTART: [&str; 2] = ["stop disk", "start disk"];

fn peer_reports(world: &mut World, id: &str, kind: ReportKind) {
    let (node, upto) = (NodeName::from(PEER), AssignmentId(world.cluster_state.applied.0));
    let (number, incarnation) = (world.cluster_state.nodes[&node].reported + 1, Incarnation(22));
    world.decide(Entry::Report(Report { node, incarnation, number, resource: id.into(), upto, kind, wall_ms: None }));
}

/// Returns a node on which `local` is running, while the peer runs `remote`.
fn split(local: &str, remote: &str, wire_version: u8) -> World {
    let mut world = World::ready(&["disk", "app"]);
    world.cluster_state.wire_version = wire_version;
    world.decide(Entry::Assign { group: remote.into(), node: PEER.into(), reason: "test".into() });
    peer_reports(&mut world, remote, ReportKind::Started);
    world.graph(ORDER);
    world.assign(local);
    assert_eq!(world.actions(SETTLE_TIME), [format!("start {local}")]);
    world
}

fn disk_state(world: &World) -> ResourceState {
    *world.cluster_state.states.get(&("disk".into(), LOCAL.into())).unwrap()
}

/// Harm: a file server is restarted under the application that has it mounted on another node.
#[test]
fn a_failed_resource_is_restarted_after_its_remote_dependent_has_stopped() {
    let mut world = split("disk", "app", NEWEST_WIRE_VERSION);
    world.fail_monitor("disk");
    assert_eq!(world.actions(SETTLE_TIME), [""; 0]);
    assert_eq!(world.wait_reason("disk"), Some(format!("it is waiting for app to stop on {PEER}")));
    peer_reports(&mut world, "app", ReportKind::Stopped);
    assert_eq!(world.actions(SETTLE_TIME), RESTART);
    assert_eq!(disk_state(&world), ResourceState::Started);
}

#[test]
fn a_changed_resource_is_reported_as_stale_and_not_as_failed() {
    let mut world = split("disk", "app", NEWEST_WIRE_VERSION);
    let mut changed = model(&["disk", "app"]);
    changed.groups[0].resources[0].agent = "another".into();
    world.configure_as(changed);
    assert_eq!(world.actions(SETTLE_TIME), [""; 0]);
    assert_eq!((disk_state(&world), world.cluster_state.failures.len()), (ResourceState::Stale, 0));
    peer_reports(&mut world, "app", ReportKind::Stopped);
    assert_eq!(world.actions(SETTLE_TIME), RESTART);
}

/// Harm: a silent peer keeps a failed resource down, or its application survives the restart unnoticed.
#[test]
fn a_silent_peer_is_not_waited_for_and_its_dependent_is_restarted_later() {
    let mut world = split("disk", "app", NEWEST_WIRE_VERSION);
    world.handle(ExecutorInput::Peers(BTreeMap::new()));
    world.fail_monitor("disk");
    assert_eq!(world.actions(SETTLE_TIME), RESTART);
    assert_eq!(disk_state(&world), ResourceState::Failed);
    peer_reports(&mut world, "app", ReportKind::Stopped);
    assert_eq!(world.actions(SETTLE_TIME), [""; 0]);
    assert_eq!(disk_state(&world), ResourceState::Started);
}

/// Harm: an older DC does not stop the dependent, and the restart waits for ever.
#[test]
fn before_wire_version_6_a_restart_waits_for_no_other_node() {
    let mut world = split("disk", "app", 5);
    world.fail_monitor("disk");
    assert_eq!(world.actions(SETTLE_TIME), RESTART);
}

/// Harm: after a power failure an application starts because the cluster state still shows its disk as started.
#[test]
fn the_states_of_a_peer_that_has_rebooted_do_not_count() {
    let mut world = split("app", "disk", NEWEST_WIRE_VERSION);
    let peers = |incarnation| ExecutorInput::Peers([(PEER.into(), Incarnation(incarnation))].into());
    world.handle(peers(23));
    world.fail_monitor("app");
    assert_eq!(world.actions(SETTLE_TIME), ["stop app"]);
    world.handle(peers(22));
    assert_eq!(world.actions(SETTLE_TIME), ["start app"]);
}

/// Stores a graph in the cluster state, as a change of the configuration does, and gives `id` another agent.
fn change(world: &mut World, constraint: &str, id: &str) {
    let mut changed = model(&["disk", "app"]);
    changed
        .groups
        .iter_mut()
        .filter(|group| group.id.as_str() == id)
        .for_each(|group| group.resources[0].agent = "another".into());
    let text = format!("primitive disk Dummy\nprimitive app Dummy\n{constraint}").into();
    let source = hearth_codec::GraphSource { text, ..Default::default() };
    world.graph(constraint);
    let (digest, nodes) = (world.cluster_state.digest, world.cluster_state.node_order.clone());
    world.decide(Entry::Batch(vec![
        Entry::Configure { model: changed, digest, nodes },
        Entry::Graph { digest, source },
    ]));
}

/// Harm: one change restarts two resources, and the faster node ignores their optional order.
#[test]
fn a_restart_waits_until_the_peer_knows_whether_it_restarts_too() {
    let mut world = split("disk", "app", NEWEST_WIRE_VERSION);
    change(&mut world, "order o Optional: disk app", "disk");
    assert_eq!(world.actions(SETTLE_TIME), [""; 0]);
    assert_eq!(world.wait_reason("disk"), Some(format!("it is waiting for app to stop on {PEER}")));
    peer_reports(&mut world, "app", ReportKind::Outlook(None));
    assert_eq!(world.actions(SETTLE_TIME), RESTART);
    assert_eq!(world.cluster_state.outlook(&"disk".into(), &LOCAL.into()), None);
}

#[test]
fn a_restart_keeps_an_optional_order_after_a_restart_on_the_peer() {
    for report in [ReportKind::Started, ReportKind::Outlook(Some(Outlook::Stalled))] {
        let mut world = split("app", "disk", NEWEST_WIRE_VERSION);
        world.graph("order o Optional: disk app");
        peer_reports(&mut world, "disk", ReportKind::Stale);
        world.fail_monitor("app");
        assert_eq!(world.actions(SETTLE_TIME), ["stop app"]);
        peer_reports(&mut world, "disk", report);
        assert_eq!(world.actions(SETTLE_TIME), ["start app"]);
    }
}

/// Harm: two nodes wait for each other, and neither applies the change.
#[test]
fn a_restart_waits_for_a_start_on_the_peer_unless_that_start_waits_for_it() {
    for (symmetrical, expected) in [(false, &[][..]), (true, &RESTART[..])] {
        let mut world = split("disk", "app", NEWEST_WIRE_VERSION);
        change(&mut world, &format!("order o Mandatory: app:start disk:stop symmetrical={symmetrical}"), "disk");
        assert_eq!(world.actions(SETTLE_TIME), expected);
    }
}
