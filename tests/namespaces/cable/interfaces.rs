//! Interfaces are added, removed and renamed while the daemon is running, or the virtual IP is removed manually.

use crate::testbed::{ADDRESS_LINE, DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, TIMEOUT, Testbed, measure_fault, ms};
use hearth_lab::{ConfigFiles, Net, now, wait_until};
use std::time::Duration;

fn run_ip_on_a(testbed: &Testbed, command: &str) {
    let args: Vec<&str> = std::iter::once("ip").chain(command.split(' ')).collect();
    testbed.cluster.lab.host("a").unwrap().run(&args).unwrap();
}

/// Waits until b reports that all its links to a are up.
fn wait_until_links_are_up(testbed: &Testbed) {
    testbed.wait_for_status("b", "every link to a is up", |status| {
        let a = status.nodes.iter().find(|node| node.name == "a");
        a.is_some_and(|a| a.online && !a.links.is_empty() && a.links.iter().all(|link| link.state == "up"))
    });
}

/// A heartbeat path must recover when its interface is deleted and created again (R-WIRE-7).
#[test]
#[ignore = "needs root: ./run test"]
fn recreated_heartbeat_interface_is_used_again() {
    measure_fault("27 heartbeat interface deleted and made again", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        let from = now();
        run_ip_on_a(&testbed, "link del eth1");
        testbed.observe_for(2 * DEADTIME);

        testbed.cluster.lab.add_interface("a", Net::Heartbeat).unwrap();
        wait_until_links_are_up(&testbed);
        let to = testbed.observe_for(DEADTIME);
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// A heartbeat path must recover when its interface is renamed and then gets its old name back (R-WIRE-7).
#[test]
#[ignore = "needs root: ./run test"]
fn heartbeat_interface_is_used_again_after_being_renamed_back() {
    measure_fault("28 heartbeat interface renamed, and back", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        let from = now();
        run_ip_on_a(&testbed, "link set eth1 down");
        run_ip_on_a(&testbed, "link set eth1 name eth9");
        run_ip_on_a(&testbed, "link set eth9 up");
        testbed.observe_for(2 * DEADTIME);

        run_ip_on_a(&testbed, "link set eth9 down");
        run_ip_on_a(&testbed, "link set eth9 name eth1");
        run_ip_on_a(&testbed, "link set eth1 up");
        wait_until_links_are_up(&testbed);
        let to = testbed.observe_for(DEADTIME);
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// The owner must restore a virtual IP that an operator has removed manually (R-TAKE-7).
#[test]
#[ignore = "needs root: ./run test"]
fn manually_removed_address_is_restored() {
    measure_fault("29 address removed by hand: put back", ms(50), || {
        let testbed = Testbed::start_with_address("");
        let text = testbed.cluster.lab.host("a").unwrap().run(&["ip", "-o", "addr", "show", "dev", "eth0"]).unwrap();
        let line = text.lines().find(|line| line.contains("10.77.0.50/")).unwrap();
        let address = line.split_whitespace().find(|word| word.starts_with("10.77.0.50/")).unwrap();

        let from = now();
        run_ip_on_a(&testbed, &format!("addr del {address} dev eth0"));
        let responder = wait_until(TIMEOUT, Duration::from_millis(1), || testbed.client.last_responder(from + ms(10)));
        if responder.as_deref() != Some("a") {
            testbed.fail("the address was not restored");
        }

        let to = testbed.observe_for(2 * DEADTIME);
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// Harm: a bridge, bond or VLAN comes up after hearthd, which has already exited permanently by then. Or the interface
/// is recreated, and no address is served on it any more.
#[test]
#[ignore = "needs root: ./run test"]
fn interfaces_that_appear_after_the_daemon_starts_are_used() {
    let testbed =
        Testbed::new_pair(ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() }, ECHO_PORT);
    let add_interface = |net| testbed.cluster.lab.add_interface("a", net).unwrap();
    run_ip_on_a(&testbed, "link del eth0");
    run_ip_on_a(&testbed, "link del eth1");
    testbed.cluster.start("a").unwrap();
    testbed.wait_for_status("a", "the daemon is running without interfaces and has started no group", |status| {
        status.groups.iter().all(|group| group.state != "started")
    });

    add_interface(Net::Heartbeat);
    add_interface(Net::Service);
    testbed.wait_until_served_by("a", now());

    run_ip_on_a(&testbed, "link del eth0");
    let silent = wait_until(TIMEOUT, Duration::from_millis(5), || {
        testbed.client.last_responder(now() - ms(100)).is_none().then_some(())
    });
    assert!(silent.is_some(), "the address answers without an interface");

    add_interface(Net::Service);
    testbed.wait_until_served_by("a", now());
}
