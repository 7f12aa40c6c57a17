//! The wall clock of both nodes is stepped by a day in each direction (R-LEASE-9).
//!
//! Namespaces share the wall clock, and a test must not set that of the test machine. The daemons therefore preload a
//! small library (wallclock.c) that shifts the time they see. The kernel's receive timestamps are not shifted, so they
//! differ from the daemon's clock by a day, which is worse than a real step.

use crate::testbed::{ADDRESS_LINE, DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault};
use hearth_lab::{ConfigFiles, now};

const SECONDS_PER_DAY: i64 = 86_400;

#[test]
#[ignore = "needs root: ./run test"]
fn wall_clock_steps_do_not_disturb_the_service() {
    measure_fault("26 wall clock stepped a day forward, then two days back", MAX_GAP_WITHOUT_OUTAGE, || {
        let files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
        let mut testbed = Testbed::new_pair(files, ECHO_PORT);
        testbed.cluster.set_env("LD_PRELOAD", testbed.build_library("wallclock", &[]));
        testbed.cluster.set_env("LAB_WALL_CLOCK", "/mnt/wall".into());
        let testbed = testbed.start_all();

        let before = testbed.cluster.status("a").unwrap().wall_ms;
        let from = now();
        for step in [SECONDS_PER_DAY, -SECONDS_PER_DAY] {
            for name in ["a", "b"] {
                std::fs::write(testbed.cluster.lab.host_dir(name).join("wall"), step.to_string()).unwrap();
            }
            testbed.observe_for(2 * DEADTIME);
            // Check that the daemons see the step in their time of day.
            let observed_step = testbed.cluster.status("a").unwrap().wall_ms.cast_signed() - before.cast_signed();
            assert!((observed_step - step * 1000).abs() < 60_000, "the daemon sees a step of {observed_step} ms");
        }

        let to = testbed.observe_for(DEADTIME);
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}
