//! The owner's cables are pulled and plugged back in (R-MEM-7).

use crate::testbed::{DEADTIME, MAX_GAP_WITHOUT_OUTAGE, TIMEOUT, Testbed, measure_fault, ms};
use hearth_lab::{Net, now, wait_until};
use std::time::Duration;

#[test]
#[ignore = "needs root: ./run test"]
fn all_pulled_and_put_back() {
    let mut reconnect_sample = None;
    measure_fault("06 all cables pulled", DEADTIME + ms(100), || {
        let testbed = Testbed::start_with_address("");
        let from = testbed.cluster.lab.pull_cables("a", &Net::ALL).unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);

        let reconnected_at = testbed.cluster.lab.reconnect_cables("a", &Net::ALL).unwrap();
        // A restored carrier counts only after one second. The nodes then find each other, and nothing moves.
        testbed.observe_for(ms(1500));
        let rejoined = wait_until(TIMEOUT, Duration::from_millis(20), || {
            let status = testbed.cluster.status("b").ok()?;
            status.nodes.iter().all(|node| node.online && !node.unclean).then_some(())
        });
        if rejoined.is_none() {
            testbed.fail("the nodes do not find each other after the cables were put back");
        }

        let end = testbed.observe_for(ms(500));
        reconnect_sample = Some(testbed.sample(reconnected_at, end));
        if testbed.client.stats(reconnected_at, end).last_host.as_deref() != Some("b") {
            testbed.fail("b does not keep the address");
        }
        testbed.is_inconclusive(reconnect_sample.as_ref().unwrap(), MAX_GAP_WITHOUT_OUTAGE, 0);
        (testbed, sample)
    });
    crate::testbed::record_samples("07 all cables put back", MAX_GAP_WITHOUT_OUTAGE, &[reconnect_sample.unwrap()], 0);
}

/// Harm: the node that was cut off reports an older failover as the latest, or none.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_that_was_cut_off_reports_the_failover() {
    let testbed = Testbed::start_with_address("");
    let from = testbed.cluster.lab.pull_cables("a", &Net::ALL).unwrap();
    testbed.wait_until_served_by("b", from);
    let expected = testbed.wait_for_status("b", "reports the failover", |status| status.last_failover.is_some());

    testbed.cluster.lab.reconnect_cables("a", &Net::ALL).unwrap();
    testbed.wait_for_status("a", "reports the same failover", |status| status.last_failover == expected.last_failover);
}

/// Harm: the owner sees only the beginning of the outage, and lists the rest as a second, shorter one.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_that_was_cut_off_reports_the_same_outage_as_its_peer() {
    let testbed = Testbed::start_with_group("ping 10.77.0.1\ncarrier_grace 300ms\n");
    // The peer dates the outage from the last heartbeat, which is later than the loss of the first link.
    let from = testbed.cluster.lab.pull_cables("a", &[Net::Service]).unwrap();
    testbed.observe_for(ms(100));
    testbed.cluster.lab.pull_cables("a", &[Net::Heartbeat]).unwrap();
    testbed.wait_until_served_by("b", from);
    let expected = testbed.wait_for_status("b", "reports the failover", |status| status.last_failover.is_some());
    testbed.observe_for(2 * DEADTIME);

    testbed.cluster.lab.reconnect_cables("a", &Net::ALL).unwrap();
    testbed.wait_for_status("a", "reports the same outage", |status| {
        status.availability.first().is_some_and(|group| group.outages == expected.availability[0].outages)
    });
}

/// Harm: after a switch has rebooted, the status shows an older outage as the last one, or a fraction of the real one.
#[test]
#[ignore = "needs root: ./run test"]
fn both_nodes_report_the_outage_after_all_cables_were_pulled() {
    let testbed = Testbed::start_with_group("ping 10.77.0.1\n");
    let from = testbed.cluster.lab.pull_cables("a", &Net::ALL).unwrap();
    testbed.cluster.lab.pull_cables("b", &Net::ALL).unwrap();
    testbed.observe_for(ms(5500));
    let reconnected_at = testbed.cluster.lab.reconnect_cables("a", &Net::ALL).unwrap();
    testbed.cluster.lab.reconnect_cables("b", &Net::ALL).unwrap();

    let shortest_ms = (reconnected_at - from - DEADTIME) / ms(1);
    for node in ["a", "b"] {
        testbed.wait_for_status(node, "reports the whole outage and its cause", |status| {
            let last = status.availability.first().and_then(|group| group.outages.first());
            last.is_some_and(|last| last.took_ms >= Some(shortest_ms) && last.cause.contains("link"))
        });
    }
}

/// Harm: an operator restarts the owner's network during maintenance, and the service stays down (R-TAKE-10).
#[test]
#[ignore = "needs root: ./run test"]
fn an_owner_that_was_cut_off_in_maintenance_serves_again() {
    let testbed = Testbed::start_with_group("");
    testbed.wait_for_status("a", "the protocol allows a return", |status| status.protocol_version >= Some(8));
    testbed.run_command("a", &["maintenance", "on"]);
    testbed.cluster.lab.pull_cables("a", &Net::ALL).unwrap();
    testbed.wait_for_status("b", "the group has lost its node", |status| {
        status.groups.iter().all(|group| group.node.is_none())
    });

    let reconnected_at = testbed.cluster.lab.reconnect_cables("a", &Net::ALL).unwrap();
    testbed.wait_until_served_by("a", reconnected_at);
    testbed.wait_for_status("b", "the maintenance continues", |status| !status.maintenance.is_empty());
}

/// R-MEM-7: heartbeats continue on the other network, so the address makes a planned move after carrier_grace (50 ms).
#[test]
#[ignore = "needs root: ./run test"]
fn service_cable_pulled() {
    measure_fault("08 service cable pulled, heartbeat cable stays", ms(50 + 50), || {
        let testbed = Testbed::start_with_address("");
        let from = testbed.cluster.lab.pull_cables("a", &[Net::Service]).unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// A common configuration: the service moves to the node that has a carrier, and fails back when the preferred node's
/// cable returns (R-MEM-7).
#[test]
#[ignore = "needs root: ./run test"]
fn service_cable_pulled_and_put_back_with_auto_failback() {
    let mut last_failback = None;
    measure_fault("08a service cable pulled, auto_failback on", ms(50 + 50), || {
        let testbed = Testbed::start_with_address("auto_failback on\n");
        let from = testbed.cluster.lab.pull_cables("a", &[Net::Service]).unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);

        let reconnected_at = testbed.cluster.lab.reconnect_cables("a", &[Net::Service]).unwrap();
        testbed.wait_until_served_by("a", reconnected_at);
        testbed.wait_until_settled("a");
        let failback = testbed.sample(reconnected_at, now());
        testbed.is_inconclusive(&failback, ms(50), 0);
        if failback.ownership.owner_sequence() != ["b", "a"] {
            testbed.fail(&format!("the address did not fail back exactly once: {:?}", failback.ownership));
        }
        last_failback = Some(failback);
        (testbed, sample)
    });
    crate::testbed::record_samples("08b its cable put back: home again", ms(50), &[last_failback.unwrap()], 0);
}
