//! The configuration files are changed and reloaded while the service is running.

use crate::testbed::{DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms};
use hearth_lab::{AddressChangeKind, AddressWatch, ConfigFiles, Net, now};
use std::net::IpAddr;

fn reload_both(testbed: &Testbed, files: &ConfigFiles) {
    for name in ["a", "b"] {
        testbed.cluster.write_config(name, files).unwrap();
        testbed.run_command(name, &["reload"]);
        testbed.observe_for(ms(100));
    }
}

/// R-WIRE-3: a key is added, activated and the old one removed, each step on all nodes. No packet is refused in
/// between, even while only one node encrypts.
#[test]
#[ignore = "needs root: ./run test"]
fn key_rotation_refuses_no_packet() {
    measure_fault("30 key rolled on both nodes", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        let from = now();

        for keys in [
            "auth 1\n1 sha256 a-key-that-only-this-lab-knows\n2 aes-siv the-next-one-of-this-lab\n",
            "auth 2\n1 sha256 a-key-that-only-this-lab-knows\n2 aes-siv the-next-one-of-this-lab\n",
            "auth 2\n2 aes-siv the-next-one-of-this-lab\n",
        ] {
            reload_both(&testbed, &ConfigFiles { authkeys: keys.into(), ..testbed.files.clone() });
        }

        let to = testbed.observe_for(DEADTIME);
        for name in ["a", "b"] {
            let status = testbed.cluster.status(name).unwrap();
            if status.notes.iter().any(|note| note.contains("refused")) {
                testbed.fail(&format!("{name} refused packets: {:?}", status.notes));
            }
        }

        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

/// R-WIRE-3: a key that the peer still signs with cannot be removed. The nodes would lose contact, and both would own
/// the address.
#[test]
#[ignore = "needs root: ./run test"]
fn removing_a_key_that_the_peer_still_uses_is_refused() {
    let testbed = Testbed::start_with_address("");
    let from = now();

    let files = ConfigFiles { authkeys: "auth 2\n2 sha256 the-next-one-of-this-lab\n".into(), ..testbed.files.clone() };
    testbed.cluster.write_config("b", &files).unwrap();
    let refused = testbed.cluster.run_hearth("b", &["reload"]).unwrap();
    let message = String::from_utf8_lossy(&refused.stderr).into_owned() + &String::from_utf8_lossy(&refused.stdout);
    if refused.status.success() || !message.contains("a still signs with key 1") || !message.contains("`auth`") {
        testbed.fail(&format!("the reload is not refused with its reason: {message}"));
    }

    let to = testbed.observe_for(3 * DEADTIME);
    let sample = testbed.sample(from, to);
    if sample.ownership.owner_sequence() != ["a"] || sample.ownership.overlap > 0 {
        testbed.fail(&format!("a does not keep the address alone: {:?}", sample.ownership));
    }
}

/// A reload touches only the group that changed. For the other two addresses, the kernel sees only lifetime renewals.
#[test]
#[ignore = "needs root: ./run test"]
fn reload_touches_only_the_changed_group() {
    measure_fault("31 reload of one group of three", MAX_GAP_WITHOUT_OUTAGE, || {
        let files = ConfigFiles {
            haresources: "a 10.77.0.50/24/eth0\na 10.77.0.51/24/eth0\na 10.77.0.52/24/eth0\n".into(),
            ..ConfigFiles::default()
        };
        let testbed = Testbed::new_pair(files.clone(), ECHO_PORT).start_all();
        let watch = AddressWatch::start(testbed.cluster.lab.host("a").unwrap()).unwrap();
        let from = now();

        let haresources = files.haresources.replace("0.52", "0.53");
        reload_both(&testbed, &ConfigFiles { haresources, ..files });
        testbed.wait_for_status("a", "the new address is there", |status| {
            let started = |address: &str| {
                status.resources.iter().any(|resource| resource.id.contains(address) && resource.state == "started")
            };
            started("10.77.0.53") && !status.resources.iter().any(|resource| resource.id.contains("10.77.0.52"))
        });

        let to = testbed.observe_for(DEADTIME);
        let removals = watch.changes_since(from).into_iter().filter(|change| change.kind == AddressChangeKind::Removed);
        let removed: Vec<IpAddr> = removals.map(|change| change.address).collect();
        if removed != [IpAddr::from([10, 77, 0, 52])] {
            testbed.fail(&format!("the kernel removed {removed:?}"));
        }

        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// Fails the test if a node has reported a dead node or link, a damaged address gate or a restored address.
/// `removed_links` are ignored, because one node removes them from its ha.cf before the other.
fn assert_no_loss_reported(testbed: &Testbed, removed_links: &[&str]) {
    for name in ["a", "b"] {
        let output = testbed.cluster.run_hearth(name, &["timeline", "--last", "200"]).unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let is_expected = |line: &str| removed_links.iter().any(|link| line.contains(&format!("Link {link} to")));
        let phrases = ["is dead", "is down", "address gate is damaged", "was put back"];
        let reports_loss = |line: &str| phrases.iter().any(|phrase| line.contains(phrase));
        let lost = text.lines().find(|line| !is_expected(line) && reports_loss(line));
        if let Some(lost) = lost {
            testbed.fail(&format!("{name} reports: {lost}"));
        }
    }
}

/// Waits until both nodes have exactly these links to each other, and all of them are up.
fn wait_for_links(testbed: &Testbed, links: &[&str]) {
    for name in ["a", "b"] {
        testbed.wait_for_status(name, &format!("links {links:?} are up"), |status| {
            let peer = status.nodes.iter().find(|node| node.name != name);
            let all_up = |peer: &hearth_api::NodeView| peer.links.iter().all(|link| link.state == "up");
            peer.is_some_and(|peer| {
                all_up(peer) && peer.links.iter().map(|link| link.name.as_str()).eq(links.iter().copied())
            })
        });
    }
}

/// Heartbeat paths are added, removed and reordered, one node at a time. No heartbeat that matters is missed, no
/// working link is reported as dead, and a reload that would leave the nodes without a common path is refused.
#[test]
#[ignore = "needs root: ./run test"]
fn heartbeat_paths_are_added_and_removed_without_an_outage() {
    measure_fault("31a media added and removed by reloads", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        wait_for_links(&testbed, &["eth0 ucast", "eth1 ucast"]);
        let from = now();
        let mcast_line = "mcast eth1 239.7.7.7 694 1 0\n";
        let config_with = |lines: &str, nets: &[Net]| ConfigFiles {
            ha_cf: format!("{}{lines}", testbed.files.ha_cf),
            nets: nets.into(),
            ..testbed.files.clone()
        };

        testbed.cluster.write_config("a", &config_with("udpport 700\n", &Net::ALL)).unwrap();
        let output = testbed.cluster.run_hearth("a", &["reload"]).unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        if output.status.code() != Some(6) || !message.contains("the last working heartbeat path to b") {
            testbed
                .fail(&format!("changing all heartbeat paths at once was not refused: {}: {message}", output.status));
        }

        reload_both(&testbed, &config_with(&format!("bcast eth0\n{mcast_line}"), &Net::ALL));
        wait_for_links(&testbed, &["eth0 bcast", "eth1 mcast 239.7.7.7", "eth0 ucast", "eth1 ucast"]);
        reload_both(&testbed, &config_with(mcast_line, &[Net::Heartbeat]));
        wait_for_links(&testbed, &["eth1 mcast 239.7.7.7", "eth1 ucast"]);

        // An operator who edits the files of two nodes manually needs longer than `deadtime`.
        for name in ["a", "b"] {
            testbed.cluster.write_config(name, &config_with("", &[Net::Heartbeat])).unwrap();
            testbed.run_command(name, &["reload"]);
            testbed.observe_for(2 * DEADTIME);
        }
        wait_for_links(&testbed, &["eth1 ucast"]);

        reload_both(&testbed, &config_with("", &Net::ALL));
        wait_for_links(&testbed, &["eth0 ucast", "eth1 ucast"]);

        let to = testbed.observe_for(2 * DEADTIME);
        assert_no_loss_reported(&testbed, &["eth0 bcast", "eth0 ucast", "eth1 mcast 239.7.7.7"]);
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

/// The address gate is enabled for an address that clients are using.
#[test]
#[ignore = "needs root: ./run test"]
fn address_gate_is_enabled_without_an_outage() {
    measure_fault("31b gate put up by a reload", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("gate no\n");
        let from = now();
        let ha_cf = testbed.files.ha_cf.replace("gate no\n", "");
        reload_both(&testbed, &ConfigFiles { ha_cf, ..testbed.files.clone() });
        testbed.wait_for_status("a", "the gate is open", |status| {
            status.resources.iter().all(|resource| resource.gate.as_deref() == Some("open"))
        });

        let to = testbed.observe_for(2 * DEADTIME);
        assert_no_loss_reported(&testbed, &[]);
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}
