//! With default settings, a group that holds data never runs twice, and a node behind a silent switch port decides nothing.

use crate::testbed::Testbed;
use hearth_api::Status;
use hearth_lab::{Direction, Net, now};

/// Starts a pair whose nodes have a default router, and waits until `a` runs the service.
fn start_routed_pair(extra_ha_cf: &str) -> Testbed {
    let testbed = Testbed::with_group(extra_ha_cf);
    let router = testbed.cluster.lab.ping_target_address().to_string();
    for name in ["a", "b"] {
        testbed.cluster.lab.host(name).unwrap().run(&["ip", "route", "add", "default", "via", &router]).unwrap();
    }
    testbed.start_all()
}

/// The address of the observer, whose ARP requests bypass the switch. A node ignores them while it has that address itself.
const OBSERVER: &str = "10.77.0.250/32";

/// Makes the switch ports of `a` forward nothing, and returns the time of that.
fn silence_owner(testbed: &Testbed) -> u64 {
    testbed.cluster.lab.host("a").unwrap().run(&["ip", "address", "add", OBSERVER, "dev", "lo"]).unwrap();
    testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap()
}

fn repair_ports(testbed: &Testbed) {
    testbed.cluster.lab.heal().unwrap();
    testbed.cluster.lab.host("a").unwrap().run(&["ip", "address", "del", OBSERVER, "dev", "lo"]).unwrap();
}

fn is_started_on(status: &Status, node: &str) -> bool {
    status.groups[0].state == "started" && status.groups[0].node.as_deref() == Some(node)
}

fn wait_until_isolated(testbed: &Testbed, name: &str) {
    testbed.wait_for_status(name, "the node is isolated and has stopped its service", |status| {
        status.summary.contains("No other machine answers") && status.resources.iter().all(|it| it.state == "stopped")
    });
}

fn wait_until_blocked(testbed: &Testbed, name: &str) {
    testbed.wait_for_status(name, "the group waits for proof", |status| {
        status.groups[0].state == "blocked" && status.summary.contains("confirm-off a")
    });
}

/// R-MEM-11, R-LEDGER-6. Harm: the cut-off owner keeps running the service, and takes it back after the repair.
#[test]
#[ignore = "needs root: ./run test"]
fn an_owner_behind_a_silent_port_stops_and_does_not_win() {
    let testbed = start_routed_pair("");
    let from = silence_owner(&testbed);
    testbed.wait_until_served_by("b", from);
    wait_until_isolated(&testbed, "a");

    repair_ports(&testbed);
    testbed.wait_until_settled("b");
}

/// R-TAKE-20, R-TAKE-21. Harm: both nodes write, or the data resumes on the node that has missed the last writes.
#[test]
#[ignore = "needs root: ./run test"]
fn data_waits_behind_a_silent_port_and_resumes_on_its_node() {
    let testbed = start_routed_pair("data web\n");
    let from = silence_owner(&testbed);
    wait_until_isolated(&testbed, "a");
    wait_until_blocked(&testbed, "b");

    repair_ports(&testbed);
    testbed.wait_until_settled("a");
    assert!(!testbed.observer.ownership(from, now()).owner_sequence().contains(&"b"));
}

/// R-TAKE-20. Harm: the health is `ok` although nothing will fail over, or the operator cannot end the wait.
#[test]
#[ignore = "needs root: ./run test"]
fn unfenced_data_is_degraded_and_fails_over_when_its_node_is_confirmed_off() {
    let mut testbed = Testbed::start_with_group("data web\n");
    testbed.wait_for_status("b", "the health names the choice", |status| {
        status.health == "degraded" && status.summary.contains("unfenced_takeover")
    });

    testbed.cluster.lab.power_off("a").unwrap();
    wait_until_blocked(&testbed, "b");
    testbed.run_command("b", &["node", "confirm-off", "a", "--yes"]);
    testbed.wait_for_status("b", "the group has failed over", |status| is_started_on(status, "b"));
}

/// R-MEM-12. Harm: the address attracts clients to a node whose service is waiting, or the status sends the operator to start
/// data that is out of date.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_that_stopped_first_starts_nothing_of_its_data_group() {
    let testbed = Testbed::start_with_group("data web\nunfenced_takeover yes\n");
    testbed.wait_until_served_by("b", testbed.run_command("a", &["stop"]));
    testbed.run_command("b", &["stop"]);

    testbed.cluster.start("a").unwrap();
    let status = testbed
        .wait_for_status("a", "the status names the newer data", |status| status.summary.contains("has newer data"));
    assert!(status.resources.iter().all(|resource| resource.state != "started"), "{status:?}");

    testbed.cluster.start("b").unwrap();
    testbed.wait_until_settled("b");
}
