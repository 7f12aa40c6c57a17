//! Somebody else changes an address that runs here; each test named for the harm it prevents.

use crate::world::{ME, World};
use hearth_executor::{AddressChange, ExecutorInput, ExecutorOutput, NoteKind};
use hearth_types::OpAction;
use std::time::Duration;

/// R-TAKE-7
#[test]
fn removed_address_stays_away() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.disturb("10.0.0.1", AddressChange::Removed);
    assert_eq!(world.under_way(), ["start 10.0.0.1"], "at once, and nothing else is touched");
    world.finish("start 10.0.0.1", None);
    assert!(world.out.contains(&ExecutorOutput::Announce { resource: "10.0.0.1".into(), burst: true }));
    world.disturb("10.0.0.1", AddressChange::Removed);
    assert_eq!(world.under_way(), Vec::<String>::new(), "then at most once a second");
    assert!(world.next());
    world.pass(Duration::from_secs(1));
    assert_eq!(world.under_way(), ["start 10.0.0.1"]);
    world.disturb("10.0.0.1", AddressChange::Removed);
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
    assert!(world.record.failures.is_empty());
}

#[test]
fn address_removed_while_it_is_put_back_is_missed() {
    let mut world = World::running(&["10.0.0.1"]);
    world.disturb("10.0.0.1", AddressChange::Removed);
    world.disturb("10.0.0.1", AddressChange::Removed);
    world.finish("start 10.0.0.1", None);
    world.runs.clear();
    world.pass(Duration::from_millis(1100));
    assert_eq!(world.under_way(), ["start 10.0.0.1"]);
}

#[test]
fn changed_lifetime_lets_the_address_run_out() {
    let mut world = World::running(&["10.0.0.1"]);
    world.disturb("10.0.0.1", AddressChange::LifetimeChanged);
    assert_eq!(world.under_way(), ["start 10.0.0.1"]);
    world.run();
    assert_eq!(world.noted(NoteKind::AddressRepaired), 1);
}

/// R-LEASE-11
#[test]
fn expired_address_repaired_while_another_may_have_it() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.disturb("10.0.0.1", AddressChange::Expired);
    assert_eq!(world.under_way(), Vec::<String>::new());
    assert!(!world.executor.running_addresses().contains(&"10.0.0.1".into()), "no more ticks for it");
    assert!(world.need_wire.contains(&"10.0.0.1".into()));
    world.wire("10.0.0.1", None);
    assert_eq!(world.under_way(), ["start 10.0.0.1"]);
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
}

/// Protocol section 8, 6: what died at the same time waits until the address is back.
#[test]
fn service_started_before_its_address_is_put_back() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.runs.remove(&"web".into());
    world.pass(Duration::from_secs(10));
    world.finish("monitor 10.0.0.1", None);
    world.disturb("10.0.0.1", AddressChange::Removed);
    world.finish("monitor web", None);
    world.finish("stop web", None);
    assert_eq!(world.under_way(), ["start 10.0.0.1"]);
    world.run();
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
}

#[test]
fn vanished_interface_counts_as_a_failed_start() {
    let mut world = World::running(&["10.0.0.1 web"]);
    world.handle(ExecutorInput::AddressHome { resource: "10.0.0.1".into(), present: false });
    world.disturb("10.0.0.1", AddressChange::InterfaceGone);
    world.pass(Duration::from_secs(5));
    assert!(world.under_way().iter().all(|op| op.starts_with("monitor")), "nothing to put it on");
    world.handle(ExecutorInput::AddressHome { resource: "10.0.0.1".into(), present: true });
    assert!(world.under_way().contains(&"start 10.0.0.1".to_string()), "put back at once");
    world.fail("start 10.0.0.1");
    world.pass(Duration::from_millis(1100));
    assert!(world.under_way().contains(&"start 10.0.0.1".to_string()));
    world.run();
    assert_eq!(world.record.failure_count(&"10.0.0.1".into(), &ME.into(), OpAction::Start), 0);
    assert_eq!(world.running_ids(), ["10.0.0.1", "web"]);
}
