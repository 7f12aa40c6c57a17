//! Nodes with different deadtimes (R-LEASE-14). The address is not probed, so only the leases keep two owners apart.

use crate::bench::{ADDRESS_LINE, Bench, UDP, ms};
use crate::three::taken_over;
use hearth_lab::{Files, millis};

/// Returns a cluster whose owner `a` has six times the deadtime of the other nodes.
fn with_slow_owner(machines: &[&str]) -> Bench {
    let mut files = Files { haresources: ADDRESS_LINE.into(), ..Files::default() };
    files.ha_cf.push_str("wire_check no\n");
    let ha_cf = files.ha_cf.replace("deadtime 500ms", "deadtime 3s").replace("initdead 2s", "initdead 3s");
    let slow = Files { ha_cf, ..files.clone() };
    let bench = Bench::of(machines, files, UDP);
    bench.cluster.write("a", &slow).unwrap();
    bench.warm()
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_takeover_waits_for_the_longer_lease_of_a_frozen_owner() {
    for machines in [&["a", "b"][..], &["a", "b", "c"]] {
        let bench = with_slow_owner(machines);
        let from = bench.cluster.lab.freeze("a").unwrap();
        taken_over(&bench, from);
        let owners = bench.sample(from, bench.watch(ms(500))).owners;
        if owners.two > 0 {
            bench.fail(&format!("two owners for {:.1} ms: {owners:?}", millis(owners.two)));
        }
    }
}
