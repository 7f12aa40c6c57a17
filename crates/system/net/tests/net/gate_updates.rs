//! Tests of changes to an installed address gate, and of their cost on a host with many interfaces.

use crate::gate::{LEASE, V4, V6, add_virtual_ips, interfaces, ip, ping_for, scoped_ip};
use crate::netns::{connect_pair, enter_namespace};
use hearth_net::Gate;
use std::time::{Duration, Instant};

/// Harm: on a container host, the kernel's responses overflow the socket and the gate cannot be installed; or every new
/// container replaces thousands of rules.
#[test]
#[ignore = "needs root: ./run test"]
fn a_new_interface_changes_only_its_own_chains_among_many() {
    enter_namespace();
    let mut names: Vec<String> = (0..1500).map(|number| format!("guest{number}")).collect();
    let mut gate = Gate::open(LEASE).unwrap();
    gate.configure(&[scoped_ip(V4)], &names).unwrap();

    names[0] = "newcomer".into();
    // Two chains with one rule each are deleted, two are added, and one message ends the transaction.
    assert!(count_ruleset_events(|| gate.update_interfaces(&names).unwrap()) <= 9);
    gate.check_integrity().unwrap();
}

fn count_ruleset_events(change: impl FnOnce()) -> usize {
    let events = hearth_net::netlink::Netlink::open(nix::sys::socket::SockProtocol::NetlinkNetFilter, 1 << 6).unwrap();
    change();
    std::iter::from_fn(|| Some(events.receive().unwrap().len()).filter(|count| *count > 0)).sum()
}

/// Harm: on a container host, a new virtual IP or `deadtime` holds up the heartbeats and causes a failover.
#[test]
#[ignore = "needs root: ./run test"]
fn new_addresses_and_leases_cost_the_same_with_any_number_of_interfaces() {
    let [few, many] = [1, 200].map(|count| {
        enter_namespace();
        let names: Vec<String> = (0..count).map(|number| format!("guest{number}")).collect();
        let mut gate = Gate::open(LEASE).unwrap();
        gate.configure(&[scoped_ip(V4)], &names).unwrap();
        [
            count_ruleset_events(|| _ = gate.configure(&[scoped_ip(V4), scoped_ip("10.99.0.1")], &names).unwrap()),
            count_ruleset_events(|| gate.set_lease(LEASE * 2).unwrap()),
        ]
    });
    assert_eq!(few, many);
}

/// Harm: an address that was added to an installed gate answers without a lease, or a removed one stays silent.
#[test]
#[ignore = "needs root: ./run test"]
fn a_reconfigured_gate_filters_exactly_its_new_addresses() {
    let peer = connect_pair();
    add_virtual_ips(&peer);
    let answers = |address: &'static str| !peer.run(move || ping_for(ip(address), LEASE / 4)).is_empty();
    let mut gate = Gate::open(LEASE).unwrap();

    for (gated, free) in [(V6, V4), (V4, V6), (V6, V4)] {
        // The second address lies in another network, which the rules must not keep as the only filtered one.
        gate.configure(&[scoped_ip(gated), scoped_ip("10.99.0.1")], &interfaces()).unwrap();
        let started = Instant::now();
        while !answers(free) {
            assert!(started.elapsed() < Duration::from_secs(10), "{free} does not answer");
        }
        assert!(!answers(gated), "{gated} answers");
        gate.check_integrity().unwrap();
    }
}
