//! The owner loses power.

use crate::testbed::{DEADTIME, Testbed, measure_fault, ms};

/// The gap is `deadtime` plus the time to decide, add the address and announce it. Nothing on the old owner can answer
/// any more.
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_the_owner_loses_power() {
    measure_fault("05 power off", DEADTIME + ms(100), || {
        let mut testbed = Testbed::start_with_address("");
        let from = testbed.cluster.lab.power_off("a").unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}
