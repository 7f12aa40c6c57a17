//! A shared disk as a heartbeat path in addition to the networks (R-WIRE-7).

use crate::poison_pill::{create_disk, run_disk_command, shared_disk_path};
use crate::testbed::{DEADTIME, Testbed, WEB_UDP_PORT, ms, programs};
use hearth_api::Status;
use hearth_lab::{Cluster, ConfigFiles, Net, now};

/// Starts a pair with a group of the address and a service on `a`. Heartbeats use both networks and the disk.
fn start_pair() -> Testbed {
    let script = Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80);
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0 web\n".into(), ..ConfigFiles::default() };
    files.scripts.push(("web".into(), script));
    let mut testbed = Testbed::new_pair(files.clone(), WEB_UDP_PORT);

    let path = shared_disk_path(&testbed);
    create_disk(&path);
    let output = run_disk_command(&["init", "a", "b"], &path);
    assert!(output.starts_with("0 "), "{output}");

    files.ha_cf = format!("keepalive 100ms\nwarntime 400ms\ndeadtime 1s\ninitdead 3s\ndisk {}\n", path.display());
    for name in ["a", "b"] {
        testbed.cluster.write_config(name, &files).unwrap();
    }
    testbed.files = files;

    let testbed = testbed.start_all();
    for name in ["a", "b"] {
        testbed.wait_for_status(name, "every link is up", |status| link_states_match(status, |_| true));
    }
    testbed
}

/// Returns true if exactly those links are up whose names `should_be_up` accepts.
fn link_states_match(status: &Status, should_be_up: impl Fn(&str) -> bool) -> bool {
    let peers = status.nodes.iter().filter(|node| !node.local);
    peers.flat_map(|node| &node.links).all(|link| (link.state == "up") == should_be_up(&link.name))
}

fn is_disk(link: &str) -> bool {
    link.contains("disk")
}

/// When all cables of the owner are pulled, it reports through the disk which resources it has stopped, and the peer
/// takes over on that report. Neither node declares the other dead, so they remain one cluster.
#[test]
#[ignore = "needs root: ./run test"]
fn with_all_cables_pulled_the_owner_hands_over_through_the_disk() {
    let testbed = start_pair();
    let epoch = testbed.cluster.status("b").unwrap().epoch;

    let from = testbed.cluster.lab.pull_cables("a", &Net::ALL).unwrap();
    testbed.wait_until_served_by("b", from);
    for name in ["a", "b"] {
        testbed.wait_for_status(name, "only the disk link is up", |status| link_states_match(status, is_disk));
    }
    let to = testbed.observe_for(3 * DEADTIME);
    assert_eq!(testbed.sample(from, to).ownership.overlap, 0, "two owners");

    for name in ["a", "b"] {
        let status = testbed.cluster.status(name).unwrap();
        if status.epoch != epoch || !status.nodes.iter().all(|node| node.online && !node.unclean) {
            testbed.fail(&format!("{name} is no longer in one cluster with its peer: {status:#?}"));
        }
    }

    testbed.cluster.lab.reconnect_cables("a", &Net::ALL).unwrap();
    testbed.wait_for_status("b", "every link is up again", |status| link_states_match(status, |_| true));
}

/// A failed disk causes no failover, and works as a heartbeat path again when it returns.
#[test]
#[ignore = "needs root: ./run test"]
fn failed_disk_only_takes_its_heartbeat_path_down() {
    let testbed = start_pair();
    let from = now();
    std::fs::File::options().write(true).open(shared_disk_path(&testbed)).unwrap().set_len(0).unwrap();
    for name in ["a", "b"] {
        testbed.wait_for_status(name, "the disk is down", |status| link_states_match(status, |link| !is_disk(link)));
    }

    let to = testbed.observe_for(ms(3000));
    let sample = testbed.sample(from, to);
    assert_eq!(
        (sample.ownership.overlap, sample.ownership.owner_sequence()),
        (0, vec!["a"]),
        "a should have stayed the only owner"
    );

    create_disk(&shared_disk_path(&testbed));
    let output = run_disk_command(&["init", "a", "b"], &shared_disk_path(&testbed));
    assert!(output.starts_with("0 "), "{output}");
    testbed.wait_for_status("b", "the disk is up again", |status| link_states_match(status, |_| true));
}
