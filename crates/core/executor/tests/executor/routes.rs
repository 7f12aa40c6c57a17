//! Tests in which another program removes a route of a running group (R-TAKE-7).

use crate::fixture::ExecutorFixture;
use hearth_executor::{AddressChange, ResourceEventKind};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn running_group() -> ExecutorFixture {
    let mut fixture = ExecutorFixture::with_running_groups(&["10.0.0.1 IProute web"]);
    fixture.run_and_take_actions(Duration::ZERO);
    fixture
}

fn remove_route(fixture: &mut ExecutorFixture) {
    fixture.running_resources.retain(|id, _| id.as_str() != "IProute");
}

#[test]
fn a_route_returns_with_its_address_even_if_it_is_removed_a_moment_later() {
    for change in [AddressChange::Removed, AddressChange::Expired] {
        let mut fixture = running_group();
        fixture.delegates_monitors = true;
        remove_route(&mut fixture);
        fixture.change_address("10.0.0.1", change);
        if change == AddressChange::Expired {
            fixture.answer_conflict_probe("10.0.0.1", None);
            fixture.op_history.retain(|action| action != "clear 10.0.0.1");
        }
        assert_eq!(fixture.run_and_take_actions(Duration::ZERO), ["start 10.0.0.1", "start IProute"]);

        remove_route(&mut fixture);
        assert_eq!(fixture.run_and_take_actions(SECOND), ["start IProute"]);
        assert!(fixture.cluster_state.failures.is_empty());
    }
}

/// Harm: a program that fights with Hearth over a route interrupts clients for ever, while the status shows no fault.
#[test]
fn only_a_route_that_is_removed_again_and_again_fails() {
    for (interval, fails) in [(SECOND * 300, true), (SECOND * 900, false)] {
        let mut fixture = running_group();
        let restarts = (0..12).position(|_| {
            remove_route(&mut fixture);
            fixture.run_and_take_actions(interval).contains(&"stop web".to_owned())
        });
        assert_eq!(restarts, fails.then_some(8));
        assert_eq!(fixture.count_events(ResourceEventKind::MonitorFailed), usize::from(fails));
    }
}

/// Harm: the service restarts because DHCP needs some seconds, or stays on a node that has lost the gateway for good.
#[test]
fn a_route_that_cannot_be_added_fails_only_after_the_network_has_settled() {
    let mut fixture = running_group();
    remove_route(&mut fixture);
    fixture.change_address("10.0.0.1", AddressChange::Removed);
    fixture.finish_op("start 10.0.0.1", None);
    fixture.finish_op("monitor IProute", None);
    for _ in 0..=10 {
        assert_eq!(fixture.count_events(ResourceEventKind::StartFailed), 0);
        fixture.fail_op("start IProute");
        fixture.advance_time(SECOND);
    }
    assert_eq!(fixture.count_events(ResourceEventKind::StartFailed), 1);
}
