//! Compares Hearth with keepalived: the time from the failure of a service until the peer answers, when a check moves
//! the address.

use super::{ComparedProduct, KEEPALIVED, keepalived, wait_until_served_by_b};
use crate::testbed::{ECHO_PORT, FailoverSample, Testbed, ms, record_samples_with_label};
use hearth_lab::{ConfigFiles, now};

const HEALTH_CHECK: &str = "/usr/bin/test ! -e /mnt/sick";
const KEEPALIVED_WITH_CHECK: ComparedProduct = ComparedProduct {
    start: |cluster, name| keepalived::start_with_track_script(cluster, name, HEALTH_CHECK),
    ..KEEPALIVED
};

/// Fails the check on `a` at evenly spread moments of its interval. Each sample's gap is the time until `b` answers.
fn measure_check_failover(row: &str, start_pair: impl Fn() -> Testbed) {
    let runs = std::env::var("HEARTH_RUNS").ok().map_or(1, |runs| runs.parse().expect("HEARTH_RUNS is a number"));
    let run_once = |run: u64| {
        let testbed = start_pair();
        testbed.observe_for(ms(1 + run * 1000 / runs));

        let from = now();
        std::fs::write(testbed.cluster.lab.host_dir("a").join("sick"), "").unwrap();
        wait_until_served_by_b(&testbed, from);
        let gap = now() - from;

        let to = testbed.observe_for(ms(100));
        assert_eq!(testbed.observer.responding_hosts(), ["b"]);
        FailoverSample { gap, ..testbed.sample(from, to) }
    };

    record_samples_with_label(row, "not judged".into(), &(0..runs).map(run_once).collect::<Vec<_>>(), 0);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_failed_check_moves_the_address() {
    measure_check_failover("72 Hearth: a check fails (interval 1 s, fall 2)", || {
        let haresources = format!("a 10.77.0.50/24/eth0 needs::{}\n", HEALTH_CHECK.replace(' ', "::"));
        Testbed::new_pair(ConfigFiles { haresources, ..ConfigFiles::default() }, ECHO_PORT).start_all()
    });
    if KEEPALIVED_WITH_CHECK.is_installed() {
        measure_check_failover("73 keepalived: a check fails (interval 1 s, fall 2)", || {
            KEEPALIVED_WITH_CHECK.start_pair()
        });
    }
}
