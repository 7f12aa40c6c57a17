//! The shortest deadtime, 50 ms (R-LEASE-10): the peer takes over, and the address never has two owners.
//!
//! The failover time is shown beside its limit and fails no test. `HEARTH_RUNS=20` shows the median of that many runs, as
//! `./run bench` does.

use crate::figures::record_limit_check;
use crate::testbed::{ADDRESS_LINE, ECHO_PORT, FailoverSample, IDLE_AFTER, Testbed, ms, record_samples, run_count};
use hearth_lab::{ConfigFiles, Net, millis, now};

/// The limit for the median failover time.
const MEDIAN_LIMIT: u64 = ms(50 + 15);

/// Injects a fault at the owner, and measures until 500 ms after the peer has taken over.
fn run_once(inject_fault: &impl Fn(&mut Testbed) -> u64) -> (Testbed, FailoverSample) {
    let timing = "deadtime 50ms\ninitdead 2s\n";
    let files = ConfigFiles { haresources: ADDRESS_LINE.into(), ha_cf: timing.into(), ..ConfigFiles::default() };
    let mut testbed = Testbed::new_pair(files, ECHO_PORT).start_all();

    // Real failures hit a pair that is idle.
    testbed.observe_for(IDLE_AFTER);
    let from = inject_fault(&mut testbed);
    testbed.wait_until_served_by("b", from);
    let to = testbed.observe_for(ms(500));
    let sample = testbed.sample(from, to);
    (testbed, sample)
}

fn measure_failover(fault: &str, inject_fault: impl Fn(&mut Testbed) -> u64) {
    let mut samples = Vec::new();
    for _ in 0..run_count() {
        let (testbed, sample) = run_once(&inject_fault);
        if sample.ownership.overlap > 0 {
            testbed.fail(&format!("two owners: {:?}", sample.ownership));
        }
        samples.push(sample);
    }

    record_samples(fault, MEDIAN_LIMIT, &samples, 0);
    samples.sort_by_key(|sample| sample.gap);
    let two_owners = samples.iter().map(|sample| sample.ownership.overlap).sum();
    let name = fault.trim_start_matches(char::is_numeric).trim_start();
    record_limit_check(
        &format!("{name}: median failover, ms"),
        millis(samples[samples.len() / 2].gap),
        millis(MEDIAN_LIMIT),
    );
    record_limit_check(&format!("{name}: two owners, ms"), millis(two_owners), 0.0);
}

#[test]
#[ignore = "needs root: ./run test"]
fn fails_over_when_the_owner_loses_power() {
    measure_failover("60 deadtime 50ms: power off", |testbed| testbed.cluster.lab.power_off("a").unwrap());
}

#[test]
#[ignore = "needs root: ./run test"]
fn fails_over_when_the_owner_is_cut_off() {
    measure_failover("61 deadtime 50ms: all cables of the owner pulled", |testbed| {
        testbed.cluster.lab.pull_cables("a", &Net::ALL).unwrap()
    });
}

/// The old owner is thawed while its peer is serving.
#[test]
#[ignore = "needs root: ./run test"]
fn fails_over_when_the_owner_is_frozen() {
    measure_failover("62 deadtime 50ms: all processes frozen for 300 ms", |testbed| {
        let from = testbed.cluster.lab.freeze("a").unwrap();
        testbed.wait_until_served_by("b", from);
        while now() < from + ms(300) {
            testbed.observe_for(ms(10));
        }
        testbed.cluster.lab.thaw("a").unwrap();
        from
    });
}
