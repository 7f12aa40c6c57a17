//! R-LEASE-16: a virtual IP on a virtual MAC has the safeguards of a plain one. R-TAKE-7: announcements after a change of MAC.

use crate::bench::{ADDRESS_LINE, Bench, DEADTIME, PATIENCE, UDP, ms};
use hearth_lab::{Files, Net, now, wait_until};
use std::time::Duration;

const MAC: &str = "00:00:5e:00:01:07";

fn cold(addresses: &str) -> Bench {
    let haresources = format!("a VirtualMAC::shared::eth0::{MAC} {addresses}\n");
    Bench::cold(Files { haresources, ..Files::default() }, UDP)
}

fn pair() -> Bench {
    cold("10.77.0.50/24/shared").warm()
}

fn sh(bench: &Bench, node: &str, script: &str) -> String {
    let output = bench.cluster.lab.machine(node).unwrap().run(&["sh", "-c", script]);
    output.unwrap_or_else(|error| bench.fail(&format!("{error:#}")))
}

fn wait_for(bench: &Bench, what: &str, mut holds: impl FnMut() -> bool) {
    if wait_until(PATIENCE, Duration::from_millis(20), || holds().then_some(())).is_none() {
        bench.fail(&format!("this did not happen: {what}"));
    }
}

/// Harm: the standby lacks the virtual interface, so nothing shows that it has a link, and the group stays without one.
#[test]
#[ignore = "needs root: ./run test"]
fn the_carrier_of_the_parent_decides() {
    let bench = pair();
    bench.served_by("b", bench.cluster.lab.pull("a", &[Net::Service]).unwrap());
    wait_for(&bench, "a deletes its interface", || !sh(&bench, "a", "ip link").contains(MAC));
}

/// Harm: the standby has the same MAC address, and mistakes the owner's responses to its probes for its own.
#[test]
#[ignore = "needs root: ./run test"]
fn a_standby_without_heartbeats_leaves_both_families_to_the_owner() {
    for addresses in
        ["10.77.0.50/24/shared IPv6addr::fd77::50/64/shared", "IPv6addr::fd77::50/64/shared 10.77.0.50/24/shared"]
    {
        let bench = cold(addresses).warm();
        for node in ["a", "b"] {
            let rules = "add table inet cut; add chain inet cut in { type filter hook input priority 0; }; \
                         add rule inet cut in udp dport 694 drop";
            sh(&bench, node, &format!("nft '{rules}'"));
        }
        bench.wait("b", "it names the owner's MAC address", |status| {
            format!("{status:?}").contains(&format!(": {MAC}"))
        });
        bench.watch(2 * DEADTIME);
        assert_eq!(sh(&bench, "b", "ip -o address | grep -e 10.77.0.50/ -e fd77::50/; true").trim(), "");
    }
}

/// Harm: udev applies sysctl.d to the new interface, or a network manager deletes it, and clients are cut off for good.
#[test]
#[ignore = "needs root: ./run test"]
fn settings_and_the_interface_itself_are_restored() {
    let bench = pair();
    sh(&bench, "a", "cd /proc/sys/net/ipv4/conf; for name in all eth0 shared; do echo 1 >$name/rp_filter; done");
    wait_for(&bench, "the filter is loose", || {
        sh(&bench, "a", "cat /proc/sys/net/ipv4/conf/shared/rp_filter").trim() == "2"
    });
    bench.settled("a");
    sh(&bench, "a", "ip link delete shared");
    bench.served_by("a", now() + ms(20));
    bench.settled("a");
    sh(&bench, "a", "ip link set shared down");
    wait_for(&bench, "a node has the interface up again", || {
        ["a", "b"].iter().any(|node| sh(&bench, node, "ip -o link show up").contains(MAC))
    });
}

/// Harm: the status is healthy although the standby cannot create the interface.
#[test]
#[ignore = "needs root: ./run test"]
fn a_standby_whose_interface_name_is_taken_is_reported() {
    let bench = pair();
    bench.wait("a", "the cluster is healthy", |status| status.health == "ok");
    sh(&bench, "b", "ip link add shared type veth");
    bench.wait("a", "the cluster is not healthy", |status| status.health != "ok");
    sh(&bench, "b", "ip link delete shared");
    bench.wait("a", "the cluster is healthy again", |status| status.health == "ok");
}

/// Harm: a bond or bridge takes another MAC address, and clients use the old one until the next periodic announcement.
#[test]
#[ignore = "needs root: ./run test"]
fn a_changed_mac_address_is_announced() {
    let bench = Bench::cold(Files { haresources: ADDRESS_LINE.into(), ..Files::default() }, UDP).warm();
    let neighbour = || bench.cluster.lab.client().run(&["ip", "neighbour", "show", "10.77.0.50"]).unwrap();
    // The periodic announcements could explain one of these in time, but not all.
    let began = now();
    for last in 1..=8 {
        let mac = format!("02:00:00:00:07:0{last}");
        sh(&bench, "a", &format!("ip link set eth0 address {mac}"));
        wait_for(&bench, "the client learns the new MAC address", || neighbour().contains(&mac));
    }
    assert!(now() - began < ms(8000));
}
