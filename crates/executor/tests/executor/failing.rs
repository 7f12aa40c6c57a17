//! What people want to follow when something fails while it runs.

use crate::world::*;
use hearth_cib::{ClearSubject, Entry, RequestId, ResourceState};
use hearth_executor::{ExecutorInput, LocalState, NoteKind};
use hearth_types::*;
use std::time::Duration;

/// A group that runs, of which `db` is treated so.
fn treated(on_fail: OnFail) -> World {
    let mut world = World::running(&["10.0.0.1 db web"]);
    tell(&mut world, on_fail);
    world
}

fn tell(world: &mut World, on_fail: OnFail) {
    let written = Failing { on_fail: Some(on_fail), ..Failing::default() };
    world.handle(ExecutorInput::Failing(FailurePolicy::new(Failing::default(), [("db".into(), written)].into())));
}

/// Lets `db` end by itself, and somebody look.
fn ends(world: &mut World) {
    world.runs.remove(&ResourceId::from("db"));
    while !world.under_way().contains(&"monitor db".to_owned()) {
        assert!(world.next(), "nobody asks for it");
    }
    world.history.clear();
    world.run();
}

fn changes(world: &World) -> Vec<&str> {
    world.history.iter().map(String::as_str).filter(|it| !it.starts_with("monitor")).collect()
}

fn clear(world: &mut World) {
    world.history.clear();
    let request = RequestId { incarnation: world.incarnation, ..request(1) };
    world.decide(Entry::Clear { request, subject: ClearSubject::Resource("db".into()) });
    world.show();
    world.run();
    world.pass(Duration::from_secs(3));
    world.run();
}

fn failures(world: &World) -> u32 {
    world.record.failure_count(&"db".into(), &ME.into(), OpAction::Monitor)
}

/// Harm: a database that people wanted to look at is started again, and what had befallen it is gone.
#[test]
fn what_people_want_to_see_is_left_as_it_is() {
    let mut world = treated(OnFail::Block);
    ends(&mut world);
    world.pass(Duration::from_secs(60));
    world.run();
    assert_eq!((changes(&world), failures(&world)), (vec![], 1));
    let shown = world.record.states.get(&("db".into(), ME.into()));
    assert_eq!(shown, Some(&ResourceState::Failed));
    assert_eq!(world.executor.state_for_people(&"db".into()), LocalState::Failed);
    clear(&mut world);
    assert!(changes(&world).contains(&"start db"), "{:?}", world.history);
    assert_eq!((world.running_ids().len(), failures(&world)), (3, 0));
}

#[test]
fn what_is_to_stay_stopped_does_with_what_stands_behind_it() {
    let mut world = treated(OnFail::Stop);
    ends(&mut world);
    world.pass(Duration::from_secs(60));
    world.run();
    assert_eq!(changes(&world), ["stop web", "stop db"]);
    assert_eq!(world.running_ids(), ["10.0.0.1"]);
    assert_eq!(world.executor.state_for_people(&"db".into()), LocalState::Failed);
    assert!(world.waits("db").is_some_and(|why| why.contains("`hearth clear db`")), "{:?}", world.waits("db"));
    clear(&mut world);
    assert_eq!(changes(&world), ["start db", "start web"]);
}

/// Harm: an update of hearthd starts the database that people wanted to look at first.
#[test]
fn a_restart_of_the_daemon_is_nobodys_look_at_what_failed() {
    for (on_fail, left) in [(OnFail::Stop, &["10.0.0.1"][..]), (OnFail::Block, &["10.0.0.1", "web"][..])] {
        let mut world = treated(on_fail);
        ends(&mut world);
        // Twice: what the second one finds is what the first one knew.
        for _ in 0..2 {
            world.restart();
            tell(&mut world, on_fail);
            world.rights(ALL);
            world.run();
            world.admit();
            world.run();
            world.pass(Duration::from_secs(60));
            world.run();
            assert_eq!(world.running_ids(), left, "{on_fail}");
            assert_eq!(world.executor.state_for_people(&"db".into()), LocalState::Failed, "{on_fail}");
            assert_eq!(failures(&world), 1, "{on_fail}");
        }
        clear(&mut world);
        assert_eq!((world.running_ids().len(), failures(&world)), (3, 0), "{on_fail}");
        assert!(world.failures.is_empty(), "{on_fail}: {:?}", world.failures);
    }
}

/// Harm: a group runs on the other node, and the next time that one is stopped in order nobody starts it, for a failure of long ago.
#[test]
fn what_runs_elsewhere_by_now_is_not_told_again() {
    let mut world = treated(OnFail::Stop);
    ends(&mut world);
    world.unassign("10.0.0.1");
    world.run();
    world.decide(Entry::Assign { group: "10.0.0.1".into(), node: PEER.into(), reason: "test".into() });
    world.restart();
    tell(&mut world, OnFail::Stop);
    world.rights(ALL);
    world.run();
    world.admit();
    world.run();
    world.pass(Duration::from_secs(1));
    assert_eq!((failures(&world), &world.failures), (0, &Default::default()));
}

/// Harm: each look at it is one more failure, in the record, the log and a mail.
#[test]
fn what_is_ignored_is_told_once() {
    let mut world = treated(OnFail::Ignore);
    ends(&mut world);
    world.pass(Duration::from_secs(60));
    world.run();
    assert_eq!((changes(&world), failures(&world), world.noted(NoteKind::MonitorFailed)), (vec![], 1, 1));
    assert_eq!(world.executor.local_state(&"db".into()), LocalState::Started);
}
