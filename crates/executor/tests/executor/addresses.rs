//! Tests in which the kernel or another program changes an address that is running on this node.

use crate::fixture::{ExecutorFixture, LOCAL_NODE};
use hearth_executor::{AddressChange, ExecutorInput, ExecutorOutput, ResourceEventKind};
use hearth_types::OpAction;
use std::time::Duration;

/// An address that another program removes is restored at once, but at most once per second (R-TAKE-7).
#[test]
fn a_removed_address_is_restored_at_a_limited_rate() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    fixture.change_address("10.0.0.1", AddressChange::Removed);
    assert_eq!(fixture.pending_ops(), ["start 10.0.0.1"], "at once, and nothing else is touched");
    fixture.finish_op("start 10.0.0.1", None);
    assert!(fixture.out.contains(&ExecutorOutput::Announce { resource: "10.0.0.1".into(), burst: true }));

    fixture.change_address("10.0.0.1", AddressChange::Removed);
    assert_eq!(fixture.pending_ops(), Vec::<String>::new(), "then at most once a second");
    assert!(fixture.advance_to_deadline());
    fixture.advance_time(Duration::from_secs(1));
    assert_eq!(fixture.pending_ops(), ["start 10.0.0.1"]);
    fixture.change_address("10.0.0.1", AddressChange::Removed);
    fixture.run_until_idle();
    assert_eq!(fixture.running_ids(), ["10.0.0.1", "web"]);
    assert!(fixture.cluster_state.failures.is_empty());
}

#[test]
fn a_removal_during_a_repair_is_not_missed() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1"]);
    fixture.change_address("10.0.0.1", AddressChange::Removed);
    fixture.change_address("10.0.0.1", AddressChange::Removed);
    fixture.finish_op("start 10.0.0.1", None);
    fixture.running_resources.clear();
    fixture.advance_time(Duration::from_millis(1100));
    assert_eq!(fixture.pending_ops(), ["start 10.0.0.1"]);
}

#[test]
fn a_changed_lifetime_is_corrected() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1"]);
    fixture.change_address("10.0.0.1", AddressChange::LifetimeChanged);
    assert_eq!(fixture.pending_ops(), ["start 10.0.0.1"]);
    fixture.run_until_idle();
    assert_eq!(fixture.count_events(ResourceEventKind::AddressRepaired), 1);
}

/// Another node may have taken over an address whose kernel lifetime has expired (R-LEASE-11).
#[test]
fn an_expired_address_is_restored_only_after_a_conflict_probe() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    fixture.change_address("10.0.0.1", AddressChange::Expired);
    assert_eq!(fixture.pending_ops(), Vec::<String>::new());
    assert!(
        !fixture.executor.running_addresses().contains(&"10.0.0.1".into()),
        "the gate is no longer renewed for the address"
    );
    assert!(fixture.conflict_probes.contains(&"10.0.0.1".into()));
    fixture.answer_conflict_probe("10.0.0.1", None);
    assert_eq!(fixture.pending_ops(), ["start 10.0.0.1"]);
    fixture.run_until_idle();
    assert_eq!(fixture.running_ids(), ["10.0.0.1", "web"]);
}

/// A service that died at the same time as its address was removed must wait until the address is restored (protocol
/// section 8, 6).
#[test]
fn a_service_restarts_only_after_its_address_is_restored() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    fixture.running_resources.remove(&"web".into());
    fixture.advance_time(Duration::from_secs(10));
    fixture.finish_op("monitor 10.0.0.1", None);
    fixture.change_address("10.0.0.1", AddressChange::Removed);
    fixture.finish_op("monitor web", None);
    fixture.finish_op("stop web", None);
    assert_eq!(fixture.pending_ops(), ["start 10.0.0.1"]);
    fixture.run_until_idle();
    assert_eq!(fixture.running_ids(), ["10.0.0.1", "web"]);
}

#[test]
fn a_missing_interface_does_not_count_as_a_failed_start() {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    fixture.handle(ExecutorInput::InterfaceChanged { resource: "10.0.0.1".into(), present: false });
    fixture.change_address("10.0.0.1", AddressChange::InterfaceGone);
    fixture.advance_time(Duration::from_secs(5));
    assert!(fixture.pending_ops().iter().all(|op| op.starts_with("monitor")), "there is no interface for the address");

    fixture.handle(ExecutorInput::InterfaceChanged { resource: "10.0.0.1".into(), present: true });
    assert!(fixture.pending_ops().contains(&"start 10.0.0.1".to_string()), "the address is restored at once");
    fixture.fail_op("start 10.0.0.1");
    fixture.advance_time(Duration::from_millis(1100));
    assert!(fixture.pending_ops().contains(&"start 10.0.0.1".to_string()));
    fixture.run_until_idle();
    assert_eq!(fixture.cluster_state.failure_count(&"10.0.0.1".into(), &LOCAL_NODE.into(), OpAction::Start), 0);
    assert_eq!(fixture.running_ids(), ["10.0.0.1", "web"]);
}
