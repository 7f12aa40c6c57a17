//! Tests in which the kernel or another program changes an address that is running on this node.

use crate::world::{LOCAL, World};
use hearth_executor::{AddressChange, ExecutorInput, ExecutorOutput, ResourceEventKind};
use hearth_types::OpAction;
use std::time::Duration;

/// R-TAKE-7
#[test]
fn a_removed_address_is_restored_at_a_limited_rate() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.change_address("10.0.0.1", AddressChange::Removed);
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"], "at once, and nothing else is touched");
    world.finish("start 10.0.0.1", None);
    assert!(world.out.contains(&ExecutorOutput::Announce { resource: "10.0.0.1".into(), burst: true }));

    world.change_address("10.0.0.1", AddressChange::Removed);
    assert_eq!(world.pending_ops(), Vec::<String>::new(), "then at most once a second");
    assert!(world.advance_to_deadline());
    world.advance(Duration::from_secs(1));
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
    world.change_address("10.0.0.1", AddressChange::Removed);
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
    assert!(world.cluster_state.failures.is_empty());
}

#[test]
fn a_removal_during_a_repair_is_not_missed() {
    let mut world = World::running(&["10.0.0.1"]);
    world.change_address("10.0.0.1", AddressChange::Removed);
    world.change_address("10.0.0.1", AddressChange::Removed);
    world.finish("start 10.0.0.1", None);
    world.active.clear();
    world.advance(Duration::from_millis(1100));
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
}

#[test]
fn a_changed_lifetime_is_corrected() {
    let mut world = World::running(&["10.0.0.1"]);
    world.change_address("10.0.0.1", AddressChange::LifetimeChanged);
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
    world.run();
    assert_eq!(world.count_events(ResourceEventKind::AddressRepaired), 1);
}

/// R-LEASE-11
#[test]
fn an_expired_address_is_restored_only_after_a_conflict_probe() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.change_address("10.0.0.1", AddressChange::Expired);
    assert_eq!(world.pending_ops(), Vec::<String>::new());
    assert!(
        !world.executor.running_addresses().contains(&"10.0.0.1".into()),
        "the gate is no longer renewed for the address"
    );
    assert!(world.conflict_probes.contains(&"10.0.0.1".into()));
    world.answer_conflict_probe("10.0.0.1", None);
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
}

/// Protocol section 8, 6: a service that died at the same time waits until the address is back.
#[test]
fn a_service_restarts_only_after_its_address_is_restored() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.active.remove(&"web".into());
    world.advance(Duration::from_secs(10));
    world.finish("monitor 10.0.0.1", None);
    world.change_address("10.0.0.1", AddressChange::Removed);
    world.finish("monitor web", None);
    world.finish("stop web", None);
    assert_eq!(world.pending_ops(), ["start 10.0.0.1"]);
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
}

#[test]
fn a_missing_interface_does_not_count_as_a_failed_start() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.handle(ExecutorInput::InterfaceChanged { resource: "10.0.0.1".into(), present: false });
    world.change_address("10.0.0.1", AddressChange::InterfaceGone);
    world.advance(Duration::from_secs(5));
    assert!(world.pending_ops().iter().all(|op| op.starts_with("monitor")), "there is no interface for the address");

    world.handle(ExecutorInput::InterfaceChanged { resource: "10.0.0.1".into(), present: true });
    assert!(world.pending_ops().contains(&"start 10.0.0.1".to_string()), "the address is restored at once");
    world.fail("start 10.0.0.1");
    world.advance(Duration::from_millis(1100));
    assert!(world.pending_ops().contains(&"start 10.0.0.1".to_string()));
    world.run();
    assert_eq!(world.cluster_state.failure_count(&"10.0.0.1".into(), &LOCAL.into(), OpAction::Start), 0);
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
}
