//! An action that changes a service is cancelled only for safety.

use crate::world::*;
use hearth_cib::{Entry, Report, ReportKind};
use hearth_executor::ExecutorInput;
use hearth_types::{AssignmentId, Incarnation};

fn starting(group: &str) -> World {
    let mut world = World::ready(&[group]);
    world.assign(group);
    world.history.clear();
    world
}

/// Harm: a database is killed while it replays its journal, because another node has become slightly better.
#[test]
fn a_start_that_is_no_longer_wanted_runs_to_its_end() {
    let reasons: [fn(&mut World, &str); 3] = [
        |world, id| world.unassign(id),
        |world, _| world.configure(&["mail"]),
        |world, _| world.handle(ExecutorInput::StopEverything),
    ];
    for (id, reason) in ["service", "/srv"].into_iter().flat_map(|id| reasons.map(|reason| (id, reason))) {
        let mut world = starting(id);
        reason(&mut world, id);
        assert!(world.cancelled.is_empty(), "{id}");
        assert!(world.cluster_state.flag(&id.into(), &LOCAL.into()).is_some(), "another node could start {id}");
        world.finish(&format!("start {id}"), None);
        assert!(world.pending_ops().contains(&format!("stop {id}")), "{:?}", world.pending_ops());
    }
}

#[test]
fn a_start_that_is_wanted_again_is_not_repeated() {
    let mut world = starting("service");
    world.unassign("service");
    world.assign("service");
    world.run();
    assert_eq!((world.history.len(), world.running_ids()), (0, vec!["service".to_owned()]));
}

/// Harm: the file system is unmounted under a database that is still starting.
#[test]
fn a_predecessor_stops_after_the_unwanted_start_of_its_dependent() {
    let mut world = World::ready(&["/srv service"]);
    world.assign("/srv");
    world.finish("start /srv", None);
    world.unassign("/srv");
    assert_eq!(world.pending_ops(), ["start service"]);
    world.history.clear();
    world.run();
    assert_eq!(world.history, ["stop service", "stop /srv"]);
}

/// R-LEASE-5
#[test]
fn the_end_of_the_lease_cancels_a_start() {
    let mut world = starting("service");
    world.unassign("service");
    world.set_permissions(NO_PERMISSIONS);
    assert_eq!(world.cancelled.len(), 1);
}

/// Harm: a mount is completed although another node has the file system.
#[test]
fn an_instance_on_another_node_cancels_an_unwanted_start() {
    let mut world = starting("/srv");
    world.unassign("/srv");
    let (upto, kind) = (AssignmentId(world.cluster_state.applied.0), ReportKind::Running);
    let (node, incarnation, resource) = (PEER.into(), Incarnation(22), "/srv".into());
    world.decide(Entry::Report(Report { node, incarnation, number: 1, resource, upto, kind, wall_ms: None }));
    world.sync_state();
    assert_eq!(world.cancelled.len(), 1);
}
