//! `hearth setup` chooses the kind of heartbeat path by trying the network.

use crate::bench::{Bench, UDP, programs};
use hearth_lab::Files;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

/// Harm: in a cloud, the nodes never hear each other and both serve.
#[test]
#[ignore = "needs root: ./run test"]
fn setup_chooses_unicast_where_broadcast_is_not_delivered() {
    let bench = Bench::cold(Files::default(), UDP);
    let lab = &bench.cluster.lab;
    let rules = "table bridge cloud { chain pass { type filter hook forward priority 0; \
                 iifname \"m0n0\" ether type ip meta pkttype broadcast drop; }; }";
    lab.switch().run(&["nft", rules]).unwrap();
    let [a, b] = ["a", "b"].map(|name| lab.machine(name).unwrap().pid());
    // The machines have no name server, and the lab's `ssh` only enters their namespaces.
    let ssh = format!(
        "#!/bin/sh\ncase \" $* \" in *' a '*) pid={a} ;; *) pid={b} ;; esac\n\
         {{ echo 'getent() {{ :; }}'; cat; }} | nsenter -t $pid -n -m -u -i -p sh\n"
    );
    std::fs::write(lab.disk().join("ssh"), ssh).unwrap();
    std::fs::set_permissions(lab.disk().join("ssh"), PermissionsExt::from_mode(0o755)).unwrap();
    let hearth = programs().hearth;
    let path =
        format!("{}:{}:{}", lab.disk().display(), hearth.parent().unwrap().display(), std::env::var("PATH").unwrap());
    // Without a confirmation it prints the files and writes nothing.
    let words = ["setup", "a", "b", "--address", "10.77.0.50", "--replace"];
    let output = Command::new(hearth).args(words).env("PATH", path).stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let paths: Vec<&str> = text.lines().map(str::trim).filter(|line| line.get(1..6) == Some("cast ")).collect();
    assert_eq!(paths, ["ucast eth0 10.77.0.10", "ucast eth0 10.77.0.11", "bcast eth1"], "{output:?}");
}
