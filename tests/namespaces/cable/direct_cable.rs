//! A pair whose only heartbeat path is a direct cable, which loses its carrier at both ends.

use crate::testbed::{DEADTIME, ECHO_PORT, Testbed, WEB_UDP_PORT, measure_fault, ms, programs};
use hearth_lab::{Cluster, ConfigFiles, Net};

fn files(haresources: &str) -> ConfigFiles {
    let scripts = vec![("web".into(), Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80))];
    ConfigFiles { haresources: haresources.into(), nets: vec![Net::Heartbeat], scripts, ..ConfigFiles::default() }
}

fn start_pair(haresources: &str, port: u16) -> Testbed {
    let mut testbed = Testbed::new_pair(files(haresources), port);
    testbed.cluster.lab.use_direct_cable().unwrap();
    testbed.start_all()
}

fn wait_for_group_on(testbed: &Testbed, node: &str) {
    testbed.wait_for_status(node, "the group is running here", |status| {
        status.groups.iter().any(|group| group.state == "started" && group.node.as_deref() == Some(node))
    });
}

/// R-MEM-7: the dark cable does not isolate the survivor.
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_the_owner_loses_power() {
    measure_fault("05 power off, direct cable", DEADTIME + ms(100), || {
        let mut testbed = start_pair("a 10.77.0.50/24/eth0\n", ECHO_PORT);
        let from = testbed.cluster.lab.power_off("a").unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        assert!(testbed.cluster.log_tail("b", 200).contains("No link on eth1"), "the cable kept its carrier");
        (testbed, sample)
    });
}

/// The service precedes the address, so only the owner's replies keep the backup node from starting it.
#[test]
#[ignore = "needs root: ./run test"]
fn pulled_cable_starts_nothing_on_the_backup_node_until_the_owner_is_off() {
    let mut testbed = start_pair("a web 10.77.0.50/24/eth0\n", WEB_UDP_PORT);
    testbed.cluster.lab.pull_cables("a", &[Net::Heartbeat]).unwrap();
    testbed.wait_for_status("b", "the status names the cable", |status| status.summary.contains("no link on eth1"));
    testbed.observe_for(DEADTIME * 2);
    assert!(!testbed.cluster.log_tail("b", 200).contains("web: starting"), "{}", testbed.cluster.log_tail("b", 200));

    let from = testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_until_served_by("b", from);
}

/// No virtual IP shows which interface leads to the clients.
#[test]
#[ignore = "needs root: ./run test"]
fn group_without_an_address_fails_over_and_starts_on_a_node_that_boots_alone() {
    let mut testbed = Testbed::new_pair(files("a web\n"), WEB_UDP_PORT);
    testbed.cluster.lab.use_direct_cable().unwrap();
    ["a", "b"].into_iter().for_each(|node| testbed.cluster.start(node).unwrap());
    wait_for_group_on(&testbed, "a");

    testbed.cluster.lab.power_off("a").unwrap();
    wait_for_group_on(&testbed, "b");

    testbed.cluster.lab.power_off("b").unwrap();
    testbed.cluster.lab.power_on("a").unwrap();
    testbed.cluster.start("a").unwrap();
    wait_for_group_on(&testbed, "a");
}
