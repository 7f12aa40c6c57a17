//! A cluster that uses only IPv6 for its heartbeat paths, its virtual IP and its client (R-WIRE-7, R-LEASE-8,
//! R-TAKE-7).

use crate::testbed::{DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms, record_samples};
use hearth_lab::ConfigFiles;
use std::net::Ipv6Addr;

const ADDRESS: Ipv6Addr = Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, 0x50);

/// Starts a pair with `ucast6` on the service network and `mcast6` on the heartbeat network.
fn start_pair() -> Testbed {
    let mut files = ConfigFiles {
        haresources: format!("a IPv6addr::{ADDRESS}/64/eth0\n"),
        nets: Vec::new(),
        ..ConfigFiles::default()
    };
    files.ha_cf.push_str("ucast6 eth0 fd77::10\nucast6 eth0 fd77::11\nmcast6 eth1 ff02::694 694 1 0\n");
    let testbed = Testbed::with_address(&["a", "b"], ADDRESS.into(), files, ECHO_PORT).start_all();

    for name in ["a", "b"] {
        testbed.wait_for_status(name, "both heartbeat paths are up", |status| {
            let peer = status.nodes.iter().find(|node| !node.local);
            peer.is_some_and(|peer| peer.links.len() == 2 && peer.links.iter().all(|link| link.state == "up"))
        });
    }
    testbed
}

/// The address gate also silences an IPv6 address when the daemon is killed, so the peer can take it over (R-LEASE-8).
#[test]
#[ignore = "needs root: ./run test"]
fn an_ipv6_address_is_taken_over() {
    measure_fault("41 IPv6: kill -9 of daemon and supervisor", DEADTIME + ms(100), || {
        let testbed = start_pair();
        let from = testbed.cluster.lab.kill_daemon("a", true).unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(1500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// R-LEASE-8, R-MEM-5: without the address gate, the kernel of the frozen node would answer neighbour solicitations for
/// the address.
#[test]
#[ignore = "needs root: ./run test"]
fn frozen_ipv6_owner_fails_over_and_stays_silent_after_the_thaw() {
    let mut thaw_sample = None;
    measure_fault("42 IPv6: all processes frozen 5 x deadtime", DEADTIME + ms(100), || {
        let testbed = start_pair();
        let from = testbed.cluster.lab.freeze("a").unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(5 * DEADTIME);
        let sample = testbed.sample(from, to);

        let thawed_at = testbed.cluster.lab.thaw("a").unwrap();
        let after_thaw = testbed.sample(thawed_at, testbed.observe_for(4 * DEADTIME));
        if after_thaw.ownership.owner_sequence() != ["b"] {
            testbed.fail(&format!("b does not keep the address after the thaw: {:?}", after_thaw.ownership));
        }
        testbed.is_inconclusive(&after_thaw, MAX_GAP_WITHOUT_OUTAGE, 0);
        testbed.wait_until_settled("b");
        thaw_sample = Some(after_thaw);
        (testbed, sample)
    });
    record_samples(
        "42 IPv6: all processes frozen 5 x deadtime; thawed",
        MAX_GAP_WITHOUT_OUTAGE,
        &[thaw_sample.unwrap()],
        0,
    );
}
