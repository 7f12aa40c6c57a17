//! R-LEASE-16: a virtual IP on a virtual MAC has the same safeguards as a plain one. R-TAKE-7: addresses are announced
//! after a change of the MAC address.

use crate::testbed::{ADDRESS_LINE, DEADTIME, ECHO_PORT, TIMEOUT, Testbed, ms};
use hearth_lab::{ConfigFiles, Net, now, wait_until};
use std::time::Duration;

const VIRTUAL_MAC: &str = "00:00:5e:00:01:07";

fn new_pair(addresses: &str) -> Testbed {
    let haresources = format!("a VirtualMAC::shared::eth0::{VIRTUAL_MAC} {addresses}\n");
    Testbed::new_pair(ConfigFiles { haresources, ..ConfigFiles::default() }, ECHO_PORT)
}

fn start_pair() -> Testbed {
    new_pair("10.77.0.50/24/shared").start_all()
}

fn run_shell(testbed: &Testbed, node: &str, script: &str) -> String {
    let output = testbed.cluster.lab.host(node).unwrap().run(&["sh", "-c", script]);
    output.unwrap_or_else(|error| testbed.fail(&format!("{error:#}")))
}

fn wait_for(testbed: &Testbed, description: &str, mut condition: impl FnMut() -> bool) {
    if wait_until(TIMEOUT, Duration::from_millis(20), || condition().then_some(())).is_none() {
        testbed.fail(&format!("timed out waiting until {description}"));
    }
}

/// Harm: the standby lacks the virtual interface, so it does not appear to have a link, and the group stays on a node
/// without one.
#[test]
#[ignore = "needs root: ./run test"]
fn group_moves_when_the_parent_interface_loses_carrier() {
    let testbed = start_pair();
    testbed.wait_until_served_by("b", testbed.cluster.lab.pull_cables("a", &[Net::Service]).unwrap());
    wait_for(&testbed, "a deletes its interface", || !run_shell(&testbed, "a", "ip link").contains(VIRTUAL_MAC));
}

/// Harm: the standby has the same MAC address, and mistakes the owner's responses to its probes for its own.
#[test]
#[ignore = "needs root: ./run test"]
fn standby_without_heartbeats_leaves_ipv4_and_ipv6_addresses_to_the_owner() {
    for addresses in
        ["10.77.0.50/24/shared IPv6addr::fd77::50/64/shared", "IPv6addr::fd77::50/64/shared 10.77.0.50/24/shared"]
    {
        let testbed = new_pair(addresses).start_all();
        for node in ["a", "b"] {
            let rules = "add table inet cut; add chain inet cut in { type filter hook input priority 0; }; \
                         add rule inet cut in udp dport 694 drop";
            run_shell(&testbed, node, &format!("nft '{rules}'"));
        }

        testbed.wait_for_status("b", "b reports the owner's MAC address", |status| {
            format!("{status:?}").contains(&format!(": {VIRTUAL_MAC}"))
        });
        testbed.observe_for(2 * DEADTIME);
        assert_eq!(run_shell(&testbed, "b", "ip -o address | grep -e 10.77.0.50/ -e fd77::50/; true").trim(), "");
    }
}

/// Harm: udev applies sysctl.d to the new interface, or a network manager deletes it, and clients are cut off
/// permanently.
#[test]
#[ignore = "needs root: ./run test"]
fn settings_and_the_interface_itself_are_restored() {
    let testbed = start_pair();
    run_shell(
        &testbed,
        "a",
        "cd /proc/sys/net/ipv4/conf; for name in all eth0 shared; do echo 1 >$name/rp_filter; done",
    );
    wait_for(&testbed, "the filter is loose", || {
        run_shell(&testbed, "a", "cat /proc/sys/net/ipv4/conf/shared/rp_filter").trim() == "2"
    });
    testbed.wait_until_settled("a");

    run_shell(&testbed, "a", "ip link delete shared");
    testbed.wait_until_served_by("a", now() + ms(20));
    testbed.wait_until_settled("a");

    run_shell(&testbed, "a", "ip link set shared down");
    wait_for(&testbed, "a node has the interface up again", || {
        ["a", "b"].iter().any(|node| run_shell(&testbed, node, "ip -o link show up").contains(VIRTUAL_MAC))
    });
}

/// Harm: the status is healthy although the standby cannot create the interface.
#[test]
#[ignore = "needs root: ./run test"]
fn a_standby_whose_interface_name_is_taken_is_reported() {
    let testbed = start_pair();
    testbed.wait_for_status("a", "the cluster is healthy", |status| status.health == "ok");
    run_shell(&testbed, "b", "ip link add shared type veth");
    testbed.wait_for_status("a", "the cluster is not healthy", |status| status.health != "ok");
    run_shell(&testbed, "b", "ip link delete shared");
    testbed.wait_for_status("a", "the cluster is healthy again", |status| status.health == "ok");
}

/// Harm: a bond or bridge takes another MAC address, and clients use the old one until the next periodic announcement.
#[test]
#[ignore = "needs root: ./run test"]
fn a_changed_mac_address_is_announced() {
    let testbed =
        Testbed::new_pair(ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() }, ECHO_PORT)
            .start_all();
    let neighbour = || testbed.cluster.lab.client().run(&["ip", "neighbour", "show", "10.77.0.50"]).unwrap();
    // The MAC address is changed eight times, because a periodic announcement could update the client in time for one
    // change by chance.
    let started_at = now();
    for octet in 1..=8 {
        let mac = format!("02:00:00:00:07:0{octet}");
        run_shell(&testbed, "a", &format!("ip link set eth0 address {mac}"));
        wait_for(&testbed, "the client learns the new MAC address", || neighbour().contains(&mac));
    }
    assert!(now() - started_at < ms(8000));
}
