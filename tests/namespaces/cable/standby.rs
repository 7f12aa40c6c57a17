//! A fault of the standby has no effect on the service (docs/internals/protocol.md, section 3).

use crate::testbed::{DEADTIME, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault};
use hearth_lab::{Direction, Net};

fn expect_no_outage(fault: &str, mut inject_fault: impl FnMut(&mut Testbed) -> u64) {
    measure_fault(fault, MAX_GAP_WITHOUT_OUTAGE, || {
        let mut testbed = Testbed::start_with_address("");
        let from = inject_fault(&mut testbed);
        let to = testbed.observe_for(4 * DEADTIME);
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn power_loss_of_the_standby_causes_no_outage() {
    expect_no_outage("19 standby node powered off", |testbed| testbed.cluster.lab.power_off("b").unwrap());
}

#[test]
#[ignore = "needs root: ./run test"]
fn frozen_standby_causes_no_outage() {
    expect_no_outage("20 standby node frozen", |testbed| testbed.cluster.lab.freeze("b").unwrap());
}

#[test]
#[ignore = "needs root: ./run test"]
fn disconnected_standby_causes_no_outage() {
    expect_no_outage("21 standby node cut off by its cables", |testbed| {
        testbed.cluster.lab.pull_cables("b", &Net::ALL).unwrap()
    });
}

/// R-MEM-3: the standby receives the owner's heartbeats, but its own are dropped. It does not count as lost, and takes
/// nothing over.
#[test]
#[ignore = "needs root: ./run test"]
fn standby_whose_heartbeats_are_lost_takes_nothing_over() {
    expect_no_outage("22 standby node heard by nobody", |testbed| {
        testbed.cluster.lab.drop_packets("b", &Net::ALL, &[Direction::Out]).unwrap()
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn killed_standby_daemon_causes_no_outage() {
    expect_no_outage("23 standby node's daemon killed for good", |testbed| {
        testbed.cluster.lab.kill_daemon("b", true).unwrap()
    });
}
