//! Tests of checks: a service that is running but does not respond is restarted.

use crate::world::*;
use hearth_executor::{ExecutorInput, UnmetCheck};
use hearth_types::*;
use std::time::Duration;

fn changes(world: &World) -> Vec<&str> {
    world.history.iter().map(String::as_str).filter(|action| !action.starts_with("monitor")).collect()
}

/// Advances time until `check` is monitored, and fails that monitor.
fn fail_check(world: &mut World, check: &str) {
    let monitor = format!("monitor {check}");
    while !world.pending_ops().contains(&monitor) {
        assert!(world.advance_to_deadline(), "{check} is never monitored");
    }
    world.history.clear();
    world.fail(&monitor);
    world.run();
}

/// Harm: a hung web server is left alone for as long as its process exists.
#[test]
fn a_failed_check_restarts_the_services_before_it() {
    let mut world = World::running(&["10.0.0.1 /srv db web check"]);
    fail_check(&mut world, "check");
    let restarted = ["stop check", "stop web", "stop db", "start db", "start web", "start check"];
    assert_eq!(changes(&world), restarted, "address and file system stay");
    // The failure is counted on the check, and the group moves after the third.
    assert_eq!(world.cluster_state.failure_count(&"check".into(), &LOCAL.into(), OpAction::Monitor), 1);
    assert_eq!(world.cluster_state.failure_count(&"web".into(), &LOCAL.into(), OpAction::Monitor), 0);
}

/// Harm: the database is restarted each time that the web server in front of it hangs.
#[test]
fn a_service_with_its_own_check_is_not_restarted() {
    let mut world = World::running(&["10.0.0.1 db check-db web check-web check-mail"]);
    fail_check(&mut world, "check-web");
    let restarted =
        ["stop check-mail", "stop check-web", "stop web", "start web", "start check-web", "start check-mail"];
    assert_eq!(changes(&world), restarted);
    world.advance(Duration::from_secs(3));
    // Two checks that test the same service.
    fail_check(&mut world, "check-mail");
    assert!(changes(&world).contains(&"stop web") && !changes(&world).contains(&"stop db"), "{:?}", changes(&world));
}

fn set_unmet(world: &mut World, unmet: Option<UnmetCheck>) {
    world.history.clear();
    world.handle(ExecutorInput::UnmetChecks(unmet.map(|unmet| ("db".into(), unmet)).into_iter().collect()));
    world.run();
}

/// Harm: a node without a quorum keeps serving from a database that is no longer the leader.
#[test]
fn a_failed_node_check_stops_its_group_without_the_dc() {
    let mut world = World::running(&["db web", "mail"]);
    set_unmet(&mut world, Some(UnmetCheck::Pending("needs::leader".into())));
    assert_eq!(changes(&world), [""; 0]);
    set_unmet(&mut world, Some(UnmetCheck::Failed("needs::leader".into())));
    assert_eq!(changes(&world), ["stop web", "stop db"]);
    assert!(world.wait_reason("db").is_some_and(|reason| reason.contains("fails the check needs::leader")));
    set_unmet(&mut world, None);
    assert_eq!(changes(&world), ["start db", "start web"]);
}

/// Harm: after a power failure, the group starts on the strength of a result from before the boot.
#[test]
fn nothing_starts_before_the_first_result_of_a_node_check() {
    let mut world = World::ready(&["db web"]);
    set_unmet(&mut world, Some(UnmetCheck::Pending("needs::disk".into())));
    world.assign("db");
    world.run();
    assert_eq!(changes(&world), [""; 0]);
    set_unmet(&mut world, None);
    assert_eq!(changes(&world), ["start db", "start web"]);
}
