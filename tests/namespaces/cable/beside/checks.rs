//! The time from a service's failure until the peer answers, when a check moves the address: Hearth beside keepalived.

use super::{KEEPALIVED, Product, keepalived, served_by_b};
use crate::bench::{Bench, Sample, UDP, ms, save_as};
use hearth_lab::{Files, now};

const WELL: &str = "/usr/bin/test ! -e /mnt/sick";
const TRACKING: Product =
    Product { start: |cluster, name| keepalived::start_tracking(cluster, name, WELL), ..KEEPALIVED };

/// Fails the check on `a` at evenly spread moments of its interval. Each sample's gap is the time until `b` answers.
fn measure(row: &str, pair: impl Fn() -> Bench) {
    let runs = std::env::var("HEARTH_RUNS").ok().map_or(1, |runs| runs.parse().expect("HEARTH_RUNS is a number"));
    let once = |run: u64| {
        let bench = pair();
        bench.watch(ms(1 + run * 1000 / runs));
        let from = now();
        std::fs::write(bench.cluster.lab.room("a").join("sick"), "").unwrap();
        served_by_b(&bench, from);
        let gap = now() - from;
        let to = bench.watch(ms(100));
        assert_eq!(bench.observer.answering(), ["b"]);
        Sample { gap, ..bench.sample(from, to) }
    };
    save_as(row, "not judged".into(), &(0..runs).map(once).collect::<Vec<_>>(), 0);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_failed_check_moves_the_address() {
    measure("72 Hearth: a check fails (interval 1 s, fall 2)", || {
        let haresources = format!("a 10.77.0.50/24/eth0 needs::{}\n", WELL.replace(' ', "::"));
        Bench::cold(Files { haresources, ..Files::default() }, UDP).warm()
    });
    if TRACKING.is_installed() {
        measure("73 keepalived: a check fails (interval 1 s, fall 2)", || TRACKING.pair());
    }
}
