//! A restart on this node, with a mandatory dependent on the peer.

mod world;

use hearth_cib::{Entry, Report, ReportKind, ResourceState};
use hearth_executor::ExecutorInput;
use hearth_types::*;
use std::collections::BTreeMap;
use std::time::Duration;
use world::{ME, PEER, World, model};

const A_WHILE: Duration = Duration::from_secs(3);
const ORDER: &str = "order o Mandatory: disk app";
const RESTART: [&str; 2] = ["stop disk", "start disk"];

fn peer_reports(world: &mut World, id: &str, what: ReportKind) {
    let (node, upto) = (NodeName::from(PEER), AssignmentId(world.record.applied.0));
    let (number, incarnation) = (world.record.nodes[&node].reported + 1, Incarnation(22));
    world.decide(Entry::Report(Report { node, incarnation, number, resource: id.into(), upto, what, wall_ms: None }));
}

/// Returns a node on which `local` is running, while the peer runs `remote`.
fn split(local: &str, remote: &str, wire_version: u8) -> World {
    let mut world = World::ready(&["disk", "app"]);
    world.record.wire_version = wire_version;
    world.decide(Entry::Assign { group: remote.into(), node: PEER.into(), reason: "test".into() });
    peer_reports(&mut world, remote, ReportKind::Started);
    world.graph(ORDER);
    world.assign(local);
    assert_eq!(world.actions(A_WHILE), [format!("start {local}")]);
    world
}

fn disk_state(world: &World) -> ResourceState {
    *world.record.states.get(&("disk".into(), ME.into())).unwrap()
}

/// Harm: a file server is restarted under the application that has it mounted on another node.
#[test]
fn a_failed_resource_is_restarted_after_its_remote_dependent_has_stopped() {
    let mut world = split("disk", "app", NEWEST_WIRE_VERSION);
    world.fail_monitor("disk");
    assert_eq!(world.actions(A_WHILE), [""; 0]);
    assert_eq!(world.waits("disk"), Some(format!("it is waiting for app to stop on {PEER}")));
    peer_reports(&mut world, "app", ReportKind::Stopped);
    assert_eq!(world.actions(A_WHILE), RESTART);
    assert_eq!(disk_state(&world), ResourceState::Started);
}

#[test]
fn a_changed_resource_is_reported_as_stale_and_not_as_failed() {
    let mut world = split("disk", "app", NEWEST_WIRE_VERSION);
    let mut changed = model(&["disk", "app"]);
    changed.groups[0].resources[0].agent = "another".into();
    world.configure_as(changed);
    assert_eq!(world.actions(A_WHILE), [""; 0]);
    assert_eq!((disk_state(&world), world.record.failures.len()), (ResourceState::Stale, 0));
    peer_reports(&mut world, "app", ReportKind::Stopped);
    assert_eq!(world.actions(A_WHILE), RESTART);
}

/// Harm: a silent peer keeps a failed resource down, or its application survives the restart unnoticed.
#[test]
fn a_silent_peer_is_not_waited_for_and_its_dependent_is_restarted_later() {
    let mut world = split("disk", "app", NEWEST_WIRE_VERSION);
    world.handle(ExecutorInput::Peers(BTreeMap::new()));
    world.fail_monitor("disk");
    assert_eq!(world.actions(A_WHILE), RESTART);
    assert_eq!(disk_state(&world), ResourceState::Failed);
    peer_reports(&mut world, "app", ReportKind::Stopped);
    assert_eq!(world.actions(A_WHILE), [""; 0]);
    assert_eq!(disk_state(&world), ResourceState::Started);
}

/// Harm: an older DC does not stop the dependent, and the restart waits for ever.
#[test]
fn before_wire_version_6_a_restart_waits_for_no_other_node() {
    let mut world = split("disk", "app", 5);
    world.fail_monitor("disk");
    assert_eq!(world.actions(A_WHILE), RESTART);
}

/// Harm: after a power failure an application starts because the cluster state still shows its disk as started.
#[test]
fn the_states_of_a_peer_that_has_rebooted_do_not_count() {
    let mut world = split("app", "disk", NEWEST_WIRE_VERSION);
    let peers = |incarnation| ExecutorInput::Peers([(PEER.into(), Incarnation(incarnation))].into());
    world.handle(peers(23));
    world.fail_monitor("app");
    assert_eq!(world.actions(A_WHILE), ["stop app"]);
    world.handle(peers(22));
    assert_eq!(world.actions(A_WHILE), ["start app"]);
}
