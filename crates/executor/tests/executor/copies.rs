//! Copies that hear of each other before one of them is changed (`notify`).

use crate::world::*;
use hearth_executor::{ExecutorInput, ExecutorOutput};
use hearth_types::*;

fn heard(world: &mut World, action: OpAction) {
    world.handle(ExecutorInput::CopiesTold { resource: "db@a".into(), action });
}

fn told(world: &World) -> Vec<(OpAction, bool)> {
    let told = |output: &ExecutorOutput| match output {
        ExecutorOutput::TellCopies { action, is_done, .. } => Some((*action, *is_done)),
        _ => None,
    };
    world.out.iter().filter_map(told).collect()
}

/// Harm: a replica becomes the primary while another one has newer data, and nobody has compared them.
#[test]
fn nothing_is_done_before_the_others_have_heard_of_it() {
    let mut world = World::ready(&["db@a"]);
    world.assign("db@a");
    assert!(world.under_way().is_empty(), "{:?}", world.under_way());
    // What was not asked for any more changes nothing.
    heard(&mut world, OpAction::Stop);
    assert!(world.under_way().is_empty());
    heard(&mut world, OpAction::Start);
    assert_eq!(world.under_way(), ["start db@a"]);
    world.run();
    world.unassign("db@a");
    assert!(world.under_way().is_empty());
    heard(&mut world, OpAction::Stop);
    assert_eq!(world.under_way(), ["stop db@a"]);
    world.run();
    let (start, stop) = (OpAction::Start, OpAction::Stop);
    assert_eq!(told(&world), [(start, false), (start, true), (stop, false), (stop, true)]);
}

/// R-LEASE-5. Harm: a node that is cut off goes on writing because it cannot tell the others that it stops.
#[test]
fn who_has_lost_its_right_tells_nobody_before_it_stops() {
    let mut world = World::ready(&["db@a"]);
    world.stop_all_on_loss();
    world.assign("db@a");
    heard(&mut world, OpAction::Start);
    world.run();
    world.unassign("db@a");
    assert!(world.under_way().is_empty());
    world.rights(NOTHING);
    assert_eq!(world.under_way(), ["stop db@a"]);
    world.run();
    // Nothing is left over for the next time.
    world.rights(ALL);
    world.assign("db@a");
    assert!(world.under_way().is_empty());
    heard(&mut world, OpAction::Start);
    assert_eq!(world.under_way(), ["start db@a"]);
}

/// Harm: a primary that has died is stopped before it is demoted, which it refuses, and nobody serves the database.
#[test]
fn what_has_failed_while_promoted_is_demoted_before_it_is_stopped() {
    let mut world = World::ready(&["db@a", "db:promoted"]);
    world.assign("db@a");
    heard(&mut world, OpAction::Start);
    world.run();
    world.assign("db:promoted");
    world.run();
    while !world.under_way().contains(&"monitor db@a".to_owned()) {
        assert!(world.next(), "nobody asks db@a");
    }
    world.history.clear();
    world.fail("monitor db@a");
    heard(&mut world, OpAction::Stop);
    world.run();
    heard(&mut world, OpAction::Stop);
    world.run();
    world.pass(std::time::Duration::from_secs(3));
    heard(&mut world, OpAction::Start);
    world.run();
    let changes: Vec<&str> = world.history.iter().map(String::as_str).filter(|it| !it.starts_with("monitor")).collect();
    assert_eq!(changes, ["stop db:promoted", "stop db@a", "start db@a", "start db:promoted"]);
}
