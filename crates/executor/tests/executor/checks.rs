//! Checks: a service that runs and does not answer is started again.

use crate::world::*;
use hearth_executor::{ExecutorInput, UnmetCheck};
use hearth_types::*;
use std::time::Duration;

fn changes(world: &World) -> Vec<&str> {
    world.history.iter().map(String::as_str).filter(|it| !it.starts_with("monitor")).collect()
}

/// Lets everything be monitored once, with that check failing.
fn fails(world: &mut World, check: &str) {
    let asked = format!("monitor {check}");
    while !world.under_way().contains(&asked) {
        assert!(world.next(), "nobody asks {check}");
    }
    world.history.clear();
    world.fail(&asked);
    world.run();
}

/// Harm: a web server that hangs is left so for as long as its process is there.
#[test]
fn services_that_do_not_answer_run_for_ever() {
    let mut world = World::running(&["10.0.0.1 /srv db web check"]);
    fails(&mut world, "check");
    let restarted = ["stop check", "stop web", "stop db", "start db", "start web", "start check"];
    assert_eq!(changes(&world), restarted, "address and file system stay");
    // Its failures count for the group, which moves after the third.
    assert_eq!(world.record.failure_count(&"check".into(), &ME.into(), OpAction::Monitor), 1);
    assert_eq!(world.record.failure_count(&"web".into(), &ME.into(), OpAction::Monitor), 0);
}

/// Harm: the database is restarted each time that the web server in front of it hangs.
#[test]
fn what_has_a_check_of_its_own_is_left_alone() {
    let mut world = World::running(&["10.0.0.1 db check-db web check-web check-mail"]);
    fails(&mut world, "check-web");
    let restarted =
        ["stop check-mail", "stop check-web", "stop web", "start web", "start check-web", "start check-mail"];
    assert_eq!(changes(&world), restarted);
    world.pass(Duration::from_secs(3));
    // Two that ask the same service.
    fails(&mut world, "check-mail");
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
    assert!(world.waits("db").is_some_and(|reason| reason.contains("fails the check needs::leader")));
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
