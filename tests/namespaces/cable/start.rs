//! Nodes start one after the other, at the same time, and after a power cut (docs/internals/protocol.md, section 7).

use crate::testbed::{
    ADDRESS_LINE, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms, record_samples, run_count,
};
use hearth_lab::{ConfigFiles, now};

/// The `initdead` of the default test configuration.
const INITDEAD: u64 = ms(2000);

fn new_pair() -> Testbed {
    Testbed::new_pair(ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() }, ECHO_PORT)
}

/// R-JOIN-2: a lone node founds the cluster with a permit after `initdead`. R-JOIN-3: the second node joins, and
/// nothing moves.
#[test]
#[ignore = "needs root: ./run test"]
fn lone_node_serves_after_initdead_and_the_second_joins_without_a_move() {
    let mut join_sample = None;
    measure_fault("33 lone start of one of two: served after initdead", INITDEAD + ms(500), || {
        let testbed = new_pair();
        let from = now();
        testbed.cluster.start("b").unwrap();
        let served_at = testbed.wait_until_served_by("b", from);
        if served_at - from < INITDEAD - ms(100) {
            testbed.fail(&format!("b did not wait for its peer: {} ns", served_at - from));
        }
        let sample = testbed.sample(from, testbed.observe_for(ms(500)));

        let second_started_at = now();
        testbed.cluster.start("a").unwrap();
        testbed.wait_until_settled("b");
        let after_join = testbed.sample(second_started_at, now());
        testbed.is_inconclusive(&after_join, MAX_GAP_WITHOUT_OUTAGE, 0);
        join_sample = Some(after_join);
        (testbed, sample)
    });
    record_samples("34 start of the second", MAX_GAP_WITHOUT_OUTAGE, &[join_sample.unwrap()], 0);
}

/// Nodes that all see each other found the cluster at once (R-JOIN-1). The time is measured from the launch of the
/// second daemon, so it includes that daemon's whole startup.
#[test]
#[ignore = "needs root: ./run test"]
fn nodes_that_start_together_serve_without_waiting_for_initdead() {
    let (fault, limit) = ("35 both started at once: served after", ms(1000));
    let run_once = || {
        let testbed = new_pair();
        testbed.cluster.start("b").unwrap();
        let from = now();
        testbed.cluster.start("a").unwrap();
        testbed.wait_until_served_by("a", from);
        let sample = testbed.sample(from, testbed.observe_for(ms(300)));
        (testbed, sample)
    };

    if run_count() == 1 {
        return measure_fault(fault, limit, run_once);
    }

    let conclusive_sample = |_| {
        let (testbed, sample) = run_once();
        (!testbed.is_inconclusive(&sample, limit, 0)).then_some(sample)
    };
    let samples: Vec<_> = (0..run_count()).filter_map(conclusive_sample).collect();
    record_samples(fault, limit, &samples, run_count() - samples.len());
}

/// R-JOIN-2: voters with a persisted epoch resume it.
#[test]
#[ignore = "needs root: ./run test"]
fn power_cut_of_both_nodes_is_followed_by_recovery() {
    measure_fault("36 power cut of both: served after the power is back", ms(3000), || {
        let mut testbed = Testbed::start_with_address("");
        for name in ["a", "b"] {
            testbed.cluster.lab.power_off(name).unwrap();
        }

        for name in ["a", "b"] {
            testbed.cluster.lab.power_on(name).unwrap();
            testbed.observer.attach_host(&testbed.cluster.lab, name).unwrap();
            testbed.cluster.start_echo_service(name, ECHO_PORT).unwrap();
        }

        let from = now();
        testbed.cluster.start("a").unwrap();
        testbed.cluster.start("b").unwrap();
        testbed.wait_until_served_by("a", from);
        let sample = testbed.sample(from, testbed.observe_for(ms(1000)));
        testbed.wait_until_settled("a");
        (testbed, sample)
    });
}
