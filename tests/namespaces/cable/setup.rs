//! `hearth setup` chooses the kind of heartbeat path by testing the network.

use crate::testbed::{ECHO_PORT, Testbed, programs};
use hearth_lab::ConfigFiles;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

/// Harm: in a cloud, the nodes never receive each other's heartbeats, and both run the service.
#[test]
#[ignore = "needs root: ./run test"]
fn setup_chooses_unicast_where_broadcast_is_not_delivered() {
    let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
    let lab = &testbed.cluster.lab;
    let rules = "table bridge cloud { chain pass { type filter hook forward priority 0; \
                 iifname \"m0n0\" ether type ip meta pkttype broadcast drop; }; }";
    lab.switch().run(&["nft", rules]).unwrap();

    let [a, b] = ["a", "b"].map(|name| lab.host(name).unwrap().pid());
    // The hosts have no name server, and this replacement for `ssh` only enters their namespaces.
    let ssh = format!(
        "#!/bin/sh\ncase \" $* \" in *' a '*) pid={a} ;; *) pid={b} ;; esac\n\
         {{ echo 'getent() {{ :; }}'; cat; }} | nsenter -t $pid -n -m -u -i -p sh\n"
    );
    std::fs::write(lab.root_dir().join("ssh"), ssh).unwrap();
    std::fs::set_permissions(lab.root_dir().join("ssh"), PermissionsExt::from_mode(0o755)).unwrap();

    let hearth = programs().hearth;
    let path = format!(
        "{}:{}:{}",
        lab.root_dir().display(),
        hearth.parent().unwrap().display(),
        std::env::var("PATH").unwrap()
    );
    // Without a confirmation, the command prints the files and writes nothing.
    let args = ["setup", "a", "b", "--address", "10.77.0.50", "--replace"];
    let output = Command::new(hearth).args(args).env("PATH", path).stdin(Stdio::null()).output().unwrap();

    let text = String::from_utf8_lossy(&output.stdout);
    let paths: Vec<&str> = text.lines().map(str::trim).filter(|line| line.get(1..6) == Some("cast ")).collect();
    assert_eq!(paths, ["ucast eth0 10.77.0.10", "ucast eth0 10.77.0.11", "bcast eth1"], "{output:?}");
}
