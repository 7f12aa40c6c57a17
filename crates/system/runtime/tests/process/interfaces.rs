//! Tests that add and remove interfaces while the daemon is running.

use crate::node::{HA_CF, TestNode, wait_for};
use crate::roles::NETWORK_SETUP;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::signal::Signal;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::process::Command;

/// R-LEASE-8: an address that is moved to a new interface must not bypass the gate.
pub fn gate_on_new_interfaces() {
    let mut node = TestNode::new(HA_CF, "alpha 10.77.0.50\n");
    node.start("daemon");
    node.wait_until_up();

    let rules = || node.run("nft list ruleset");
    wait_for("the gate covers eth0", || rules().contains("\"eth0\"").then_some(()));
    node.run("ip link add eth5 type veth peer name far5");
    wait_for("the gate covers eth5", || rules().contains("\"eth5\"").then_some(()));
    node.run("ip link set eth5 name eth6");
    wait_for("the gate covers eth6", || rules().contains("\"eth6\"").then_some(()));
    node.run("ip link del eth6");
    wait_for("nothing is left of eth6", || (!rules().contains("\"eth6\"")).then_some(()));
    assert!(!node.log().contains("eth5"), "an unrelated interface was reported to the controller: {}", node.log());

    // The heartbeat interface is removed and created again.
    node.run("ip link del eth0");
    wait_for("the loss is reported", || node.log().contains("there is no interface eth0").then_some(()));
    for args in NETWORK_SETUP {
        node.run(&format!("ip {args}"));
    }
    wait_for("heartbeats go out again", || (node.packets_sent() >= 20).then_some(()));
    wait_for("the gate covers the new eth0", || rules().contains("\"eth0\"").then_some(()));
    wait_for("the address is served there", || node.run("ip addr show dev eth0").contains("10.77.0.50").then_some(()));

    // An orderly stop removes the gate, so that an address that an operator adds by hand works.
    let network = File::open(format!("/proc/{}/ns/net", node.pid())).unwrap();
    node.signal(Signal::SIGTERM);
    assert_eq!(node.wait_for_exit().code(), Some(0), "{}", node.log());

    let namespace_arg = format!("--net=/proc/self/fd/{}", network.as_raw_fd());
    fcntl(&network, FcntlArg::F_SETFD(FdFlag::empty())).unwrap();
    let output = Command::new("nsenter").args([&namespace_arg, "--", "nft", "list", "tables"]).output().unwrap();
    assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");
    assert!(!node.log().contains("gate-broken"), "{}", node.log());
}

/// Checks that an nftables change causes no busy loop on a node without virtual IPs. Such a node has no address gate,
/// so it must ignore the change. If the real-time thread kept polling the event, it would never sleep, and nothing else
/// could run on its CPU.
pub fn firewall_without_addresses() {
    let mut node = TestNode::new(HA_CF, "");
    node.start("daemon");
    node.wait_until_up();
    node.run("nft add table ip somebody");

    let read_thread_file = |thread: &str, file: &str| {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap();
        let has_name = |task: &std::path::PathBuf| std::fs::read_to_string(task.join("comm")).unwrap().trim() == thread;
        let task = tasks.map(|task| task.unwrap().path()).find(has_name).expect("a thread of that name");
        std::fs::read_to_string(task.join(file)).unwrap()
    };
    let sleep_count = || {
        let text = read_thread_file("heartbeat", "status");
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))
            .expect("the number of context switches");
        line.trim().parse::<u64>().unwrap()
    };
    let decisions_cpu_ns =
        || read_thread_file("decisions", "schedstat").split(' ').next().unwrap().parse::<u128>().unwrap();

    let (started_at, before) = (std::time::Instant::now(), (sleep_count(), decisions_cpu_ns()));
    wait_for("the heartbeat thread sleeps", || (sleep_count() >= before.0 + 20).then_some(()));
    assert!(decisions_cpu_ns() - before.1 < started_at.elapsed().as_nanos() / 2, "the decisions thread never sleeps");
}
