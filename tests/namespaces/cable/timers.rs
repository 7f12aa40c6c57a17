//! Nodes with different deadtimes (R-LEASE-14). The address is not probed before a takeover, so only the leases prevent
//! two owners.

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, Testbed, ms};
use crate::three::wait_for_takeover;
use hearth_lab::{ConfigFiles, millis};

/// Returns a cluster whose owner `a` has six times the deadtime of the other nodes.
fn start_with_long_owner_deadtime(hosts: &[&str]) -> Testbed {
    let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
    files.ha_cf.push_str("wire_check no\n");
    let ha_cf = files.ha_cf.replace("deadtime 500ms", "deadtime 3s").replace("initdead 2s", "initdead 3s");
    let slow_files = ConfigFiles { ha_cf, ..files.clone() };

    let testbed = Testbed::new(hosts, files, ECHO_PORT);
    testbed.cluster.write_config("a", &slow_files).unwrap();
    testbed.start_all()
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_takeover_waits_for_the_longer_lease_of_a_frozen_owner() {
    for hosts in [&["a", "b"][..], &["a", "b", "c"]] {
        let testbed = start_with_long_owner_deadtime(hosts);
        let from = testbed.cluster.lab.freeze("a").unwrap();
        wait_for_takeover(&testbed, from);
        let ownership = testbed.sample(from, testbed.observe_for(ms(500))).ownership;
        if ownership.overlap > 0 {
            testbed.fail(&format!("two owners for {:.1} ms: {ownership:?}", millis(ownership.overlap)));
        }
    }
}
