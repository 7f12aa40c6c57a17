//! Tests in which the kernel or another program changes an address that is running on this node.

use crate::fixture::{ExecutorFixture, LOCAL_NODE};
use hearth_executor::{AddressChange, ExecutorInput, ExecutorOutput, ResourceEventKind};
use hearth_types::{OpAction, OpOutcome, OpResult};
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

/// The start may be waiting for a slow write, or may finish before the cancellation reaches it.
#[test]
fn an_address_that_is_lost_while_starting_is_not_announced_and_is_probed_again() {
    for outcome in [OpOutcome::Cancelled, OpOutcome::Ok] {
        let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1"]);
        fixture.change_address("10.0.0.1", AddressChange::Removed);
        fixture.change_address("10.0.0.1", AddressChange::Expired);
        fixture.change_address("10.0.0.1", AddressChange::Removed);
        assert_eq!(fixture.cancelled_ops.len(), 1);

        fixture.out.clear();
        fixture.finish_op("start 10.0.0.1", Some(outcome));
        assert!(!fixture.out.iter().any(|output| matches!(output, ExecutorOutput::Announce { .. })));
        fixture.finish_op("stop 10.0.0.1", None);
        fixture.advance_time(Duration::from_secs(2));
        assert_eq!(fixture.pending_ops(), Vec::<String>::new());

        fixture.answer_conflict_probe("10.0.0.1", None);
        assert_eq!(fixture.pending_ops(), ["start 10.0.0.1"]);
    }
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

#[test]
fn consecutive_addresses_start_and_stop_together_and_in_order() {
    let mut fixture = ExecutorFixture::probed(&["10.0.0.3 10.0.0.1 10.0.0.2 web 10.0.0.5 10.0.0.4"]);
    let expect_and_finish = |fixture: &mut ExecutorFixture, steps: &[&[&str]]| {
        for step in steps {
            assert_eq!(fixture.pending_ops(), *step);
            for (position, op) in step.iter().enumerate().rev() {
                assert_eq!(fixture.pending_ops(), step[..=position], "the next member waits for all addresses");
                fixture.finish_op(op, None);
            }
        }
    };

    fixture.assign("10.0.0.3");
    let starts: [&[&str]; 3] = [
        &["start 10.0.0.3", "start 10.0.0.1", "start 10.0.0.2"],
        &["start web"],
        &["start 10.0.0.5", "start 10.0.0.4"],
    ];
    expect_and_finish(&mut fixture, &starts);
    fixture.deliver_reports();

    fixture.unassign("10.0.0.3");
    let stops: [&[&str]; 3] =
        [&["stop 10.0.0.4", "stop 10.0.0.5"], &["stop web"], &["stop 10.0.0.2", "stop 10.0.0.1", "stop 10.0.0.3"]];
    expect_and_finish(&mut fixture, &stops);
}

#[test]
fn an_address_that_cannot_start_holds_back_the_addresses_after_it() {
    let mut fixture = ExecutorFixture::probed(&["10.0.0.1 10.0.0.2 10.0.0.3"]);
    fixture.handle(ExecutorInput::InterfaceChanged { resource: "10.0.0.2".into(), present: false });
    fixture.assign("10.0.0.1");
    assert_eq!(fixture.pending_ops(), ["start 10.0.0.1"]);
    fixture.run_until_idle();
    assert_eq!(fixture.running_ids(), ["10.0.0.1"]);
}

/// Harm: every result evaluates the whole group, so that a move takes quadratic time.
#[test]
fn the_results_of_many_addresses_evaluate_each_once() {
    let members: Vec<String> = (1..=100).map(|host| format!("10.0.0.{host}")).collect();
    let mut fixture = ExecutorFixture::probed(&[&members.join(" ")]);
    fixture.assign("10.0.0.1");
    assert_eq!(fixture.running_ops.len(), 100);

    let result = |id| OpResult { id, outcome: OpOutcome::Ok, duration: Duration::ZERO, remark: None };
    let results = fixture.running_ops.iter().map(|op| ExecutorInput::OpFinished(result(op.id)));
    let (before, mut out) = (fixture.executor.evaluation_count(), Vec::new());
    fixture.executor.handle_all(fixture.now, results, &mut out);
    assert_eq!(fixture.executor.evaluation_count() - before, 100);
    assert_eq!(out.iter().filter(|output| matches!(output, ExecutorOutput::Report(_))).count(), 100);
}
