//! R-TAKE-11: this node's half of a live migration.

use crate::world::*;
use hearth_cib::{Entry, MIGRATES_FROM, Report, ReportKind};
use hearth_types::*;

const VM: &str = "ocf:heartbeat:VirtualDomain";

fn migrate(world: &mut World, to: &str) {
    world.decide(Entry::Migrate { group: VM.into(), node: to.into(), reason: "test".into() });
    world.show();
}

/// What the other node says of it.
fn peer_says(world: &mut World, what: ReportKind) {
    let node = &world.record.nodes[&NodeName::from(PEER)];
    let (number, incarnation) = (node.reported + 1, node.incarnation);
    let upto = AssignmentId(world.record.applied.0);
    world.decide(Entry::Report(Report {
        node: PEER.into(),
        incarnation,
        number,
        resource: VM.into(),
        upto,
        what,
        wall_ms: None,
    }));
    world.show();
}

fn failed() -> ReportKind {
    ReportKind::MigrationFailed { code: Some(1), message: "no".into() }
}

/// It runs here.
fn sender() -> World {
    let mut world = World::ready(&[VM]);
    world.decide(Entry::Noop);
    world.record.wire_version = MIGRATES_FROM;
    world.assign(VM);
    world.run();
    world.history.clear();
    migrate(&mut world, PEER);
    world
}

/// The other node runs it and sends it here.
fn taker() -> World {
    let mut world = World::ready(&[VM]);
    world.record.wire_version = MIGRATES_FROM;
    world.decide(Entry::Assign { group: VM.into(), node: PEER.into(), reason: "test".into() });
    peer_says(&mut world, ReportKind::Started);
    world.history.clear();
    migrate(&mut world, ME);
    world
}

#[test]
fn it_is_sent_and_stopped_only_when_it_has_arrived() {
    let mut world = sender();
    assert_eq!(world.under_way(), [format!("migrate_to {VM}")]);
    let told = &world.ops[0].resource.args;
    assert_eq!(told[..], ["CRM_meta_migrate_source=a", "CRM_meta_migrate_target=b"]);
    world.run();
    assert_eq!(world.history, [format!("migrate_to {VM}")], "until the other node has it nothing is done here");
    peer_says(&mut world, ReportKind::Started);
    assert_eq!(world.under_way(), [format!("stop {VM}")]);
    world.run();
    assert!(world.executor.held().is_empty() && world.record.flag(&VM.into(), &ME.into()).is_none());
}

#[test]
fn what_cannot_be_sent_is_stopped() {
    let mut world = sender();
    world.fail(&format!("migrate_to {VM}"));
    assert!(world.under_way().is_empty());
    world.deliver();
    assert_eq!(world.under_way(), [format!("stop {VM}")]);
    world.run();
    assert!(world.record.flag(&VM.into(), &ME.into()).is_none());
}

#[test]
fn it_is_taken_in_when_it_was_sent_and_not_before() {
    let mut world = taker();
    assert!(world.under_way().is_empty());
    assert!(world.executor.holds_anything(), "it may arrive at any moment");
    world.run();
    assert!(world.record.flag(&VM.into(), &ME.into()).is_some());
    peer_says(&mut world, ReportKind::Sent);
    assert_eq!(world.under_way(), [format!("migrate_from {VM}")]);
    world.run();
    assert_eq!(world.history, [format!("migrate_from {VM}")]);
    assert!(world.record.migrations.is_empty());
    // What it was started with is what the files say: it is not started anew for the words about its way.
    world.run();
    assert_eq!(world.running_ids(), [VM]);
}

/// Harm: the virtual machine has come up here though its old node says that it was not sent, and runs there again, too.
#[test]
fn whatever_has_arrived_is_stopped_after_the_old_node_has_stopped_it() {
    let mut world = taker();
    let spec = world.record.model.resource(&VM.into()).unwrap().1.clone();
    world.runs.insert(VM.into(), spec.into());
    peer_says(&mut world, failed());
    world.run();
    assert!(world.history.is_empty() && world.record.flag(&VM.into(), &ME.into()).is_some());
    peer_says(&mut world, ReportKind::Stopped);
    assert_eq!(world.under_way(), [format!("stop {VM}")]);
    world.run();
    assert!(world.running_ids().is_empty() && world.record.flag(&VM.into(), &ME.into()).is_none());
    assert!(!world.executor.holds_anything());
}

#[test]
fn what_could_not_be_taken_in_is_not_taken_in_again() {
    let mut world = taker();
    peer_says(&mut world, ReportKind::Sent);
    world.fail(&format!("migrate_from {VM}"));
    world.run();
    assert!(!world.history[1..].contains(&format!("migrate_from {VM}")), "{:?}", world.history);
    peer_says(&mut world, ReportKind::Stopped);
    world.run();
    assert_eq!(world.history.last(), Some(&format!("stop {VM}")));
    assert!(world.record.migrations.is_empty());
}

/// R-LEASE-5
#[test]
fn who_loses_its_right_sends_nothing_more() {
    let mut world = sender();
    world.stop_all_on_loss();
    world.rights(NOTHING);
    assert_eq!(world.cancelled.len(), 1);
    world.finish(&format!("migrate_to {VM}"), Some(OpOutcome::Cancelled));
    assert_eq!(world.under_way(), [format!("stop {VM}")]);
}

/// Harm: a shutdown kills the agent while the virtual machine is half on each node.
#[test]
fn a_shutdown_lets_both_halves_of_a_migration_finish() {
    let mut taker = taker();
    peer_says(&mut taker, ReportKind::Sent);
    for mut world in [sender(), taker] {
        world.handle(hearth_executor::ExecutorInput::StopEverything);
        assert_eq!((world.ops.len(), world.cancelled.len()), (1, 0));
        world.run();
        assert_eq!(world.history.last(), Some(&format!("stop {VM}")));
    }
}

#[test]
fn the_loss_of_the_destination_cancels_a_migration() {
    let mut world = sender();
    let admission = world.record.nodes[&NodeName::from(PEER)].admission;
    world.decide(Entry::Lost { node: PEER.into(), admission });
    world.show();
    assert_eq!(world.cancelled.len(), 1);
}
