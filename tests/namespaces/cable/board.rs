//! A shared disk as a heartbeat path, beside the networks (R-WIRE-7).

use crate::bench::{Bench, DEADTIME, WEB_UDP, ms, programs};
use crate::pill::{disk, hearth_disk, make};
use hearth_control::Status;
use hearth_lab::{Cluster, Files, Net, now};

/// The address and a service as one group on `a`; heartbeats go over both networks and the disk.
fn bench() -> Bench {
    let script = Cluster::service_script(&programs().helper, WEB_UDP, 80);
    let mut files = Files { haresources: "a 10.77.0.50/24/eth0 web\n".into(), ..Files::default() };
    files.scripts.push(("web".into(), script));
    let mut bench = Bench::cold(files.clone(), WEB_UDP);
    let path = disk(&bench);
    make(&path);
    let said = hearth_disk(&["init", "a", "b"], &path);
    assert!(said.starts_with("0 "), "{said}");
    files.ha_cf = format!("keepalive 100ms\nwarntime 400ms\ndeadtime 1s\ninitdead 3s\ndisk {}\n", path.display());
    for name in ["a", "b"] {
        bench.cluster.write(name, &files).unwrap();
    }
    bench.files = files;
    let bench = bench.warm();
    for name in ["a", "b"] {
        bench.wait(name, "every link is up", |status| linked(status, |_| true));
    }
    bench
}

/// Whether exactly the links that `wanted` picks by name are up.
fn linked(status: &Status, wanted: impl Fn(&str) -> bool) -> bool {
    let peers = status.nodes.iter().filter(|node| !node.local);
    peers.flat_map(|node| &node.links).all(|link| (link.state == "up") == wanted(&link.name))
}

fn is_disk(link: &str) -> bool {
    link.contains("disk")
}

/// All cables of the owner are out: it says over the disk what it has stopped, and the other one takes over on that word. Nobody
/// gives anybody up, so that both are one cluster still.
#[test]
#[ignore = "needs root: ./run test"]
fn all_cables_pulled_and_the_disk_says_what_has_stopped() {
    let bench = bench();
    let epoch = bench.cluster.status("b").unwrap().epoch;
    let from = bench.cluster.lab.pull("a", &Net::ALL).unwrap();
    bench.served_by("b", from);
    for name in ["a", "b"] {
        bench.wait(name, "the disk alone is up", |status| linked(status, is_disk));
    }
    let to = bench.watch(3 * DEADTIME);
    assert_eq!(bench.sample(from, to).owners.two, 0, "two owners");
    for name in ["a", "b"] {
        let status = bench.cluster.status(name).unwrap();
        if status.epoch != epoch || !status.nodes.iter().all(|node| node.online && !node.unclean) {
            bench.fail(&format!("{name} is no longer of one cluster with its peer: {status:#?}"));
        }
    }
    bench.cluster.lab.put("a", &Net::ALL).unwrap();
    bench.wait("b", "every link is up again", |status| linked(status, |_| true));
}

/// A disk that fails hastens nothing, and one that is back is a path again.
#[test]
#[ignore = "needs root: ./run test"]
fn a_disk_that_fails_is_a_link_that_is_down() {
    let bench = bench();
    let from = now();
    std::fs::File::options().write(true).open(disk(&bench)).unwrap().set_len(0).unwrap();
    for name in ["a", "b"] {
        bench.wait(name, "the disk is down", |status| linked(status, |link| !is_disk(link)));
    }
    let to = bench.watch(ms(3000));
    let sample = bench.sample(from, to);
    assert_eq!((sample.owners.two, sample.owners.order()), (0, vec!["a"]), "somebody gave it up");
    make(&disk(&bench));
    let again = hearth_disk(&["init", "a", "b"], &disk(&bench));
    assert!(again.starts_with("0 "), "{again}");
    bench.wait("b", "the disk is up again", |status| linked(status, |_| true));
}
