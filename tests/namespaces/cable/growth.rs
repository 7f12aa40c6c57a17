//! Measures the cost of an idle node relative to the bytes that it receives, for growing clusters and for faster serial
//! lines. `HEARTH_CROWDS=4,8,16,32` selects the cluster sizes, as `./run bench` does.

use crate::crowd::{FORMATION_TIMEOUT, config_files, node_name, wait_for_agreement};
use crate::figures::record_growth;
use crate::idle::{count_wakeups, cpu_ns};
use crate::slots::TestSlot;
use crate::testbed::{host_disk_root, programs};
use hearth_lab::{Client, Cluster, Namespaces, Observer, now, wait_until};
use std::path::{Path, PathBuf};
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);
const MEASUREMENT_DURATION: Duration = Duration::from_secs(6);

/// Returns the CPU nanoseconds and the wake-ups per received byte, averaged over the given nodes, and records the row.
fn cost_per_byte(
    label: &str,
    cluster: &Cluster,
    names: &[String],
    received_bytes: fn(&Namespaces) -> u64,
) -> (f64, f64) {
    let hosts = || names.iter().map(|name| cluster.lab.host(name).unwrap());
    let cpu = |host| daemon_pids(host).map(|pid| cpu_ns(pid, None)).sum::<u64>();
    let total_wakeups = || hosts().flat_map(daemon_pids).map(count_wakeups).sum::<u64>();
    let read_counters =
        || (now(), hosts().map(cpu).sum::<u64>(), hosts().map(received_bytes).sum::<u64>(), total_wakeups());

    wait_until(SETTLE_TIME, Duration::from_secs(1), || None::<()>);
    let (start, cpu_before, bytes_before, wakeups_before) = read_counters();
    wait_until(MEASUREMENT_DURATION, Duration::from_secs(1), || None::<()>);
    let (end, cpu_after, bytes_after, wakeups_after) = read_counters();

    let seconds = (end - start) as f64 / 1e9;
    let rate_per_node = |from: u64, to: u64| (to - from) as f64 / names.len() as f64 / seconds;
    let (cpu, bytes) = (rate_per_node(cpu_before, cpu_after), rate_per_node(bytes_before, bytes_after));
    record_growth(label, cpu / 1e6, bytes);
    (cpu / bytes, rate_per_node(wakeups_before, wakeups_after) / bytes)
}

fn daemon_pids(host: &Namespaces) -> impl Iterator<Item = i32> {
    host.processes().into_iter().filter(|process| process.name == "hearthd").map(|process| process.pid)
}

fn network_bytes_received(host: &Namespaces) -> u64 {
    let devices = std::fs::read_to_string(format!("/proc/{}/net/dev", host.pid())).unwrap();
    let line = devices.lines().find_map(|line| line.trim().strip_prefix("eth1:")).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}

/// Returns the bytes that an idle daemon has read from its serial line. Only the thread that lists client connections
/// reads anything else.
fn serial_bytes_received(host: &Namespaces) -> u64 {
    let bytes_read = |task: &Path| {
        let counts = std::fs::read_to_string(task.join("io")).unwrap();
        counts.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok()).unwrap()
    };
    let lists_clients =
        |task: &PathBuf| std::fs::read_to_string(task.join("comm")).is_ok_and(|comm| comm == "clients\n");
    let serial_bytes = |pid| {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let threads = std::fs::read_dir(process.join("task")).unwrap().flatten().map(|thread| thread.path());
        let other_bytes: u64 = threads.filter(lists_clients).map(|thread| bytes_read(&thread)).sum();
        bytes_read(&process) - other_bytes
    };
    daemon_pids(host).map(serial_bytes).sum()
}

/// Harm: every heartbeat makes a node check all its peers, so a large cluster spends its CPU time on itself.
#[test]
#[ignore = "needs root: ./run test"]
fn cpu_time_per_byte_does_not_grow_with_the_number_of_nodes() {
    let _slot = TestSlot::acquire();
    let counts = std::env::var("HEARTH_CROWDS").unwrap_or_else(|_| "3,9".into());
    let cost = |count: &str| {
        let names: Vec<String> = (0..count.parse().expect("HEARTH_CROWDS has numbers")).map(node_name).collect();
        let hosts: Vec<&str> = names.iter().map(String::as_str).collect();
        let cluster = Cluster::new(&programs(), &host_disk_root(), &hosts, &config_files()).unwrap();
        names.iter().for_each(|name| cluster.start(name).unwrap());
        wait_for_agreement(&cluster, &names, &names, FORMATION_TIMEOUT, "all nodes form a cluster");
        cost_per_byte(&format!("one of {count:>2} nodes"), &cluster, &names, network_bytes_received).0
    };

    let costs: Vec<f64> = counts.split(',').map(cost).collect();
    assert!(costs.iter().all(|cost| *cost <= costs[0]), "ns a byte among {counts}: {costs:?}");
}

/// Harm: a node polls a faster serial line more often to see whether it can write, so its wake-ups grow faster than its
/// traffic.
#[test]
#[ignore = "needs root: ./run test"]
fn wakeups_grow_only_linearly_with_the_serial_line_speed() {
    let cost = |(baud, keepalive): (u32, u32)| {
        let timing = format!("keepalive {keepalive}ms\ndeadtime {}ms\n", 10 * keepalive);
        let (testbed, _line) = crate::serial::new_pair(&[], &timing, baud);
        let testbed = testbed.start_all();
        drop::<(Client, Observer)>((testbed.client, testbed.observer));
        cost_per_byte(
            &format!("one of two, {baud:>6} baud"),
            &testbed.cluster,
            &["a".into(), "b".into()],
            serial_bytes_received,
        )
        .1
    };

    let [slow, fast] = [(38_400, 600), (230_400, 100)].map(cost);
    // The fast line carries six times the bytes. Quadratic growth would mean six times the wake-ups per byte.
    assert!(fast <= 1.5 * slow, "wake-ups a byte: {slow:.3} on the slow line, {fast:.3} on the fast one");
}
