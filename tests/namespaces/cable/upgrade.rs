//! R-LEAVE-2, R-WIRE-6: the daemons of a pair are replaced one at a time, as in the manual's rolling upgrade.

use crate::testbed::{DEADTIME, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault};
use hearth_lab::now;
use hearth_types::BASELINE_WIRE_VERSION;

#[test]
#[ignore = "needs root: ./run test"]
fn rolling_upgrade_causes_no_outage() {
    measure_fault(
        "40 both daemons replaced under a pinned version, one after the other",
        MAX_GAP_WITHOUT_OUTAGE,
        || {
            let testbed = Testbed::start_with_address(&format!("wire_version {BASELINE_WIRE_VERSION}\n"));
            let from = now();
            for (name, peer) in [("b", "a"), ("a", "b")] {
                let applied = testbed.cluster.status(peer).unwrap().applied;
                // The supervisor restarts the daemon, while its resources keep running.
                testbed.cluster.lab.kill_daemon(name, false).unwrap();
                testbed.wait_for_status(peer, "the new daemon has joined", |status| status.applied > applied);
                testbed.wait_until_settled("a");
                assert_eq!(testbed.cluster.status(name).unwrap().protocol_version, Some(BASELINE_WIRE_VERSION));
            }

            let to = testbed.observe_for(2 * DEADTIME);
            let sample = testbed.sample(from, to);
            if sample.has_moved_from("a") {
                testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
            }
            (testbed, sample)
        },
    );
}
