//! The shortest deadtime, 50 ms (R-LEASE-10): the peer takes over, and the address never has two owners.
//!
//! The failover time is shown beside its limit and fails no test. `HEARTH_RUNS=20` shows the median of that many runs, as
//! `./run bench` does.

use crate::bench::{ADDRESS_LINE, Bench, RESTS_AFTER, Sample, UDP, ms, runs, save};
use crate::figures::record_guard;
use hearth_lab::{Files, Net, millis, now};

/// Limit for the median failover time.
const BOUND: u64 = ms(50 + 15);

/// Does something to the owner, and watches until long after the other machine serves.
fn once(happens: &impl Fn(&mut Bench) -> u64) -> (Bench, Sample) {
    let times = "deadtime 50ms\ninitdead 2s\n";
    let files = Files { haresources: ADDRESS_LINE.into(), ha_cf: times.into(), ..Files::default() };
    let mut bench = Bench::cold(files, UDP).warm();
    // Failures come to a pair that rests.
    bench.watch(RESTS_AFTER);
    let from = happens(&mut bench);
    bench.served_by("b", from);
    let to = bench.watch(ms(500));
    let sample = bench.sample(from, to);
    (bench, sample)
}

fn after(fault: &str, happens: impl Fn(&mut Bench) -> u64) {
    let mut samples = Vec::new();
    for _ in 0..runs() {
        let (bench, sample) = once(&happens);
        if sample.owners.two > 0 {
            bench.fail(&format!("two owners: {:?}", sample.owners));
        }
        samples.push(sample);
    }
    save(fault, BOUND, &samples, 0);
    samples.sort_by_key(|sample| sample.gap);
    let two_owners = samples.iter().map(|sample| sample.owners.two).sum();
    let name = fault.trim_start_matches(char::is_numeric).trim_start();
    record_guard(&format!("{name}: median failover, ms"), millis(samples[samples.len() / 2].gap), millis(BOUND));
    record_guard(&format!("{name}: two owners, ms"), millis(two_owners), 0.0);
}

#[test]
#[ignore = "needs root: ./run test"]
fn owner_off() {
    after("60 deadtime 50ms: power off", |bench| bench.cluster.lab.power_off("a").unwrap());
}

#[test]
#[ignore = "needs root: ./run test"]
fn owner_cut_off() {
    after("61 deadtime 50ms: all cables of the owner pulled", |bench| bench.cluster.lab.pull("a", &Net::ALL).unwrap());
}

/// It goes on while the other one serves.
#[test]
#[ignore = "needs root: ./run test"]
fn owner_frozen() {
    after("62 deadtime 50ms: all processes frozen for 300 ms", |bench| {
        let from = bench.cluster.lab.freeze("a").unwrap();
        bench.served_by("b", from);
        while now() < from + ms(300) {
            bench.watch(ms(10));
        }
        bench.cluster.lab.thaw("a").unwrap();
        from
    });
}
