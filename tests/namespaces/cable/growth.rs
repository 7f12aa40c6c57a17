//! What a node at rest costs beside what its wire brings: among more and more nodes, and on faster serial lines.
//! `HEARTH_CROWDS=4,8,16,32` names the sizes, as `./run bench` does.

use crate::bench::{disks, programs};
use crate::crowd::{FORMED_WITHIN, files, name, settled};
use crate::figures::record_growth;
use crate::idle::{cpu_ns, wakes};
use crate::places::Place;
use hearth_lab::{Client, Cluster, Observer, Space, now, wait_until};
use std::path::{Path, PathBuf};
use std::time::Duration;

const SETTLED: Duration = Duration::from_secs(3);
const WINDOW: Duration = Duration::from_secs(6);

/// Nanoseconds of a processor and wake-ups for each byte that came, the mean of these machines; writes the row.
fn cost_of_a_byte(what: &str, cluster: &Cluster, names: &[String], brought: fn(&Space) -> u64) -> (f64, f64) {
    let machines = || names.iter().map(|name| cluster.lab.machine(name).unwrap());
    let cpu = |machine| daemons(machine).map(|pid| cpu_ns(pid, None)).sum::<u64>();
    let woken = || machines().flat_map(daemons).map(wakes).sum::<u64>();
    let read = || (now(), machines().map(cpu).sum::<u64>(), machines().map(brought).sum::<u64>(), woken());
    wait_until(SETTLED, Duration::from_secs(1), || None::<()>);
    let before = read();
    wait_until(WINDOW, Duration::from_secs(1), || None::<()>);
    let after = read();
    let each = |from: u64, to: u64| (to - from) as f64 / names.len() as f64 / ((after.0 - before.0) as f64 / 1e9);
    let (cpu, bytes) = (each(before.1, after.1), each(before.2, after.2));
    record_growth(what, cpu / 1e6, bytes);
    (cpu / bytes, each(before.3, after.3) / bytes)
}

fn daemons(machine: &Space) -> impl Iterator<Item = i32> {
    machine.processes().into_iter().filter(|process| process.name == "hearthd").map(|process| process.pid)
}

fn by_network(machine: &Space) -> u64 {
    let devices = std::fs::read_to_string(format!("/proc/{}/net/dev", machine.pid())).unwrap();
    let line = devices.lines().find_map(|line| line.trim().strip_prefix("eth1:")).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}

/// Returns the bytes that an idle daemon has read from its line. Only the thread that lists clients reads anything else.
fn by_line(machine: &Space) -> u64 {
    let read = |task: &Path| {
        let counts = std::fs::read_to_string(task.join("io")).unwrap();
        counts.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok()).unwrap()
    };
    let lists_clients = |task: &PathBuf| std::fs::read_to_string(task.join("comm")).is_ok_and(|it| it == "clients\n");
    let from_line = |pid| {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let threads = std::fs::read_dir(process.join("task")).unwrap().flatten().map(|thread| thread.path());
        let other: u64 = threads.filter(lists_clients).map(|thread| read(&thread)).sum();
        read(&process) - other
    };
    daemons(machine).map(from_line).sum()
}

/// Harm: each heartbeat has a node look at all others, and a large cluster is busy with itself.
#[test]
#[ignore = "needs root: ./run test"]
fn among_more_nodes_a_byte_costs_no_more() {
    let _place = Place::take();
    let counts = std::env::var("HEARTH_CROWDS").unwrap_or_else(|_| "3,9".into());
    let cost = |count: &str| {
        let names: Vec<String> = (0..count.parse().expect("HEARTH_CROWDS has numbers")).map(name).collect();
        let machines: Vec<&str> = names.iter().map(String::as_str).collect();
        let cluster = Cluster::new(&programs(), &disks(), &machines, &files()).unwrap();
        names.iter().for_each(|name| cluster.start(name).unwrap());
        settled(&cluster, &names, &names, FORMED_WITHIN, "all form a cluster");
        cost_of_a_byte(&format!("one of {count:>2} nodes"), &cluster, &names, by_network).0
    };
    let costs: Vec<f64> = counts.split(',').map(cost).collect();
    assert!(costs.iter().all(|cost| *cost <= costs[0]), "ns a byte among {counts}: {costs:?}");
}

/// Harm: a faster line has a node look more often whether it may write.
#[test]
#[ignore = "needs root: ./run test"]
fn on_a_faster_line_wake_ups_grow_with_the_bytes() {
    let cost = |(baud, keepalive): (u32, u32)| {
        let times = format!("keepalive {keepalive}ms\ndeadtime {}ms\n", 10 * keepalive);
        let (bench, _line) = crate::serial::cold(&[], &times, baud);
        let bench = bench.warm();
        drop::<(Client, Observer)>((bench.client, bench.observer));
        cost_of_a_byte(&format!("one of two, {baud:>6} baud"), &bench.cluster, &["a".into(), "b".into()], by_line).1
    };
    let [slow, fast] = [(38_400, 600), (230_400, 100)].map(cost);
    // Six times the bytes. With the square of the speed it would be six times the wake-ups for each.
    assert!(fast <= 1.5 * slow, "wake-ups a byte: {slow:.3} on the slow line, {fast:.3} on the fast one");
}
