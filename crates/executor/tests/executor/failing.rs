//! Tests of the configured responses to the failure of a running resource.

use crate::world::*;
use hearth_cib::{ClearSubject, Entry, RequestId, ResourceState};
use hearth_executor::{ExecutorInput, LocalState, ResourceEventKind};
use hearth_types::*;
use std::time::Duration;

/// Returns a node with a running group whose member `db` has this `on-fail` response.
fn running_with(on_fail: OnFail) -> World {
    let mut world = World::running(&["10.0.0.1 db web"]);
    set_on_fail(&mut world, on_fail);
    world
}

fn set_on_fail(world: &mut World, on_fail: OnFail) {
    let options = FailureOptions { on_fail: Some(on_fail), ..FailureOptions::default() };
    world.handle(ExecutorInput::FailurePolicy(FailurePolicy::new(
        FailureOptions::default(),
        [("db".into(), options)].into(),
    )));
}

/// Makes `db` exit by itself, and lets its monitor notice.
fn crash_db(world: &mut World) {
    world.active.remove(&ResourceId::from("db"));
    while !world.pending_ops().contains(&"monitor db".to_owned()) {
        assert!(world.advance_to_deadline(), "db is never monitored");
    }
    world.history.clear();
    world.run();
}

fn changes(world: &World) -> Vec<&str> {
    world.history.iter().map(String::as_str).filter(|action| !action.starts_with("monitor")).collect()
}

fn clear(world: &mut World) {
    world.history.clear();
    let request = RequestId { incarnation: world.incarnation, ..request(1) };
    world.decide(Entry::Clear { request, subject: ClearSubject::Resource("db".into()) });
    world.sync_state();
    world.run();
    world.advance(Duration::from_secs(3));
    world.run();
}

fn failures(world: &World) -> u32 {
    world.cluster_state.failure_count(&"db".into(), &LOCAL.into(), OpAction::Monitor)
}

/// Harm: a database that operators wanted to examine is restarted, which destroys the evidence.
#[test]
fn on_fail_block_leaves_the_resource_untouched() {
    let mut world = running_with(OnFail::Block);
    crash_db(&mut world);
    world.advance(Duration::from_secs(60));
    world.run();
    assert_eq!((changes(&world), failures(&world)), (vec![], 1));
    let shown = world.cluster_state.states.get(&("db".into(), LOCAL.into()));
    assert_eq!(shown, Some(&ResourceState::Failed));
    assert_eq!(world.executor.displayed_state(&"db".into()), LocalState::Failed);

    clear(&mut world);
    assert!(changes(&world).contains(&"start db"), "{:?}", world.history);
    assert_eq!((world.running_ids().len(), failures(&world)), (3, 0));
}

#[test]
fn on_fail_stop_keeps_the_resource_and_later_members_stopped() {
    let mut world = running_with(OnFail::Stop);
    crash_db(&mut world);
    world.advance(Duration::from_secs(60));
    world.run();
    assert_eq!(changes(&world), ["stop web", "stop db"]);
    assert_eq!(world.running_ids(), ["10.0.0.1"]);
    assert_eq!(world.executor.displayed_state(&"db".into()), LocalState::Failed);
    assert!(
        world.wait_reason("db").is_some_and(|reason| reason.contains("`hearth clear db`")),
        "{:?}",
        world.wait_reason("db")
    );

    clear(&mut world);
    assert_eq!(changes(&world), ["start db", "start web"]);
}

/// Harm: an update of hearthd starts a database that operators wanted to examine first.
#[test]
fn a_daemon_restart_does_not_clear_an_open_failure() {
    for (on_fail, remaining) in [(OnFail::Stop, &["10.0.0.1"][..]), (OnFail::Block, &["10.0.0.1", "web"][..])] {
        let mut world = running_with(on_fail);
        crash_db(&mut world);
        // Restart twice, so that the second daemon depends on the state saved by the first.
        for _ in 0..2 {
            world.restart();
            set_on_fail(&mut world, on_fail);
            world.set_permissions(ALL_PERMISSIONS);
            world.run();
            world.admit();
            world.run();
            world.advance(Duration::from_secs(60));
            world.run();
            assert_eq!(world.running_ids(), remaining, "{on_fail}");
            assert_eq!(world.executor.displayed_state(&"db".into()), LocalState::Failed, "{on_fail}");
            assert_eq!(failures(&world), 1, "{on_fail}");
        }
        clear(&mut world);
        assert_eq!((world.running_ids().len(), failures(&world)), (3, 0), "{on_fail}");
        assert!(world.failures.is_empty(), "{on_fail}: {:?}", world.failures);
    }
}

/// Harm: a group has moved to the other node. When that node next stops cleanly, an old failure keeps the group from
/// starting here.
#[test]
fn a_failure_is_not_reported_again_after_the_group_has_moved() {
    let mut world = running_with(OnFail::Stop);
    crash_db(&mut world);
    world.unassign("10.0.0.1");
    world.run();
    world.decide(Entry::Assign { group: "10.0.0.1".into(), node: PEER.into(), reason: "test".into() });

    world.restart();
    set_on_fail(&mut world, OnFail::Stop);
    world.set_permissions(ALL_PERMISSIONS);
    world.run();
    world.admit();
    world.run();
    world.advance(Duration::from_secs(1));
    assert_eq!((failures(&world), &world.failures), (0, &Default::default()));
}

/// Harm: every monitor adds another failure to the cluster state, the log and the alert mails.
#[test]
fn an_ignored_failure_is_reported_once() {
    let mut world = running_with(OnFail::Ignore);
    crash_db(&mut world);
    world.advance(Duration::from_secs(60));
    world.run();
    assert_eq!(
        (changes(&world), failures(&world), world.count_events(ResourceEventKind::MonitorFailed)),
        (vec![], 1, 1)
    );
    assert_eq!(world.executor.local_state(&"db".into()), LocalState::Started);
}
