//! What a node costs while nothing happens. `HEARTH_KEEPALIVE=10` looks at a heartbeat every 10 ms, and 200 at the times
//! that ha.cf has if it says nothing, as `./run bench` does too.

use crate::bench::{ADDRESS_LINE, Bench, UDP};
use crate::figures::{record_cost, record_guard};
use hearth_lab::{Client, Files, Observer, Space, now, wait_until};
use serde_json::json;
use std::time::Duration;

/// Duration of one measurement.
const WINDOW: Duration = Duration::from_secs(6);
/// Number of measurements, of which the median counts, when `HEARTH_KEEPALIVE` is set: a single one varies by a tenth.
const WINDOWS: usize = 9;
const SETTLED: Duration = Duration::from_secs(4);
/// Time between two heartbeats, in milliseconds, if nobody asks for another one.
const KEEPALIVE: u64 = 50;
const DEFAULT_KEEPALIVE: u64 = 200;
/// Limits for an idle owner at the default times, including its supervisor.
const MAX_CPU_MS_PER_S: f64 = 3.0;
const MAX_RESIDENT_MB: f64 = 16.0;
/// Wake-ups a second of all threads at that pace: 20 for its own heartbeats, 20 to 40 for the peer's (whose two packets
/// come as one or one by one), 2 for the recording.
const WAKES: f64 = 65.0;
/// Heartbeats a second at that pace: 20 on each of two networks.
const HEARTBEATS: f64 = 40.0;
/// Packets a second for neighbour discovery, which does not depend on the pace.
const OTHER_PACKETS: f64 = 5.0;

/// What a machine's daemons have used up.
struct Used {
    at: u64,
    cpu: u64,
    wakes: u64,
    resident: u64,
    processes: usize,
    packets: u64,
    bytes: u64,
}

fn used(machine: &Space) -> Used {
    let processes: Vec<_> = machine.processes().into_iter().filter(|process| process.name == "hearthd").collect();
    let sum = |of: fn(i32) -> u64| processes.iter().map(|process| of(process.pid)).sum::<u64>();
    let counter = |word: &str| -> u64 {
        let count = |card| machine.run(&["cat", &format!("/sys/class/net/{card}/statistics/{word}")]).unwrap();
        ["eth0", "eth1"].map(|card| count(card).trim().parse::<u64>().unwrap()).iter().sum()
    };
    Used {
        at: now(),
        cpu: sum(|pid| cpu_ns(pid, None)),
        wakes: sum(wakes),
        resident: sum(resident_kb),
        processes: processes.len(),
        packets: counter("tx_packets"),
        bytes: counter("tx_bytes"),
    }
}

/// Harm: an idle node does needless work. Wake-ups and packets are checked; CPU time depends on the machine and is only shown.
#[test]
#[ignore = "needs root: ./run test"]
fn cost() {
    let asked = std::env::var("HEARTH_KEEPALIVE").ok().map(|span| span.parse().expect("HEARTH_KEEPALIVE is a number"));
    let keepalive: u64 = asked.unwrap_or(KEEPALIVE);
    let mut files = Files { haresources: ADDRESS_LINE.into(), ..Files::default() };
    files.ha_cf = files.ha_cf.replace("keepalive 50ms", &format!("keepalive {keepalive}ms"));
    if keepalive == DEFAULT_KEEPALIVE {
        files.ha_cf.clear();
    }
    let bench = Bench::cold(files, UDP).warm();
    // Questions cost too: client and observer are gone meanwhile.
    let Bench { cluster, client, observer, .. } = bench;
    drop::<(Client, Observer)>((client, observer));
    // What is said of a start, and the announcements of the address, are over then.
    wait_until(SETTLED, Duration::from_secs(1), || None::<()>);
    let read = || ["a", "b"].map(|name| used(cluster.lab.machine(name).unwrap()));
    let mut readings = vec![read()];
    for _ in 0..asked.map_or(1, |_| WINDOWS) {
        wait_until(WINDOW, Duration::from_secs(1), || None::<()>);
        readings.push(read());
    }
    for (node, role) in ["owner", "standby"].into_iter().enumerate() {
        let mut windows: Vec<_> = readings.windows(2).map(|pair| (&pair[0][node], &pair[1][node])).collect();
        windows.sort_by_key(|(before, after)| after.cpu - before.cpu);
        let (before, after) = windows[windows.len() / 2];
        judge(role, before, after, keepalive);
    }
}

/// Writes the row; fails on what can be counted.
fn judge(role: &str, before: &Used, after: &Used, keepalive: u64) {
    let has_limits = role == "owner" && keepalive == DEFAULT_KEEPALIVE;
    let role = if keepalive == KEEPALIVE { role.to_owned() } else { format!("{role}, every {keepalive} ms") };
    let oftener = KEEPALIVE as f64 / keepalive as f64;
    let seconds = (after.at - before.at) as f64 / 1e9;
    let each = |from: u64, to: u64| (to - from) as f64 / seconds;
    let (cpu, wakes) = (each(before.cpu, after.cpu) / 1e6, each(before.wakes, after.wakes));
    let (resident, packets) = (after.resident as f64 / 1024.0, each(before.packets, after.packets));
    println!(
        "{role}: {cpu:.2} ms/s, {wakes:.1} wakes/s, {packets:.1} packets/s, {resident:.1} MB, {} \
         processes",
        after.processes
    );
    record_cost(
        &role,
        json!({
            "cpu_ms_per_s": cpu, "resident_mb": resident, "processes": after.processes,
            "packets_per_s": packets, "bytes_per_s": each(before.bytes, after.bytes),
        }),
    );
    if has_limits {
        record_guard("idle owner, default times: CPU, ms a second", cpu, MAX_CPU_MS_PER_S);
        record_guard("idle owner, default times: resident memory, MB", resident, MAX_RESIDENT_MB);
    }
    assert_eq!(after.processes, 2, "one process beside its supervisor");
    let (most_wakes, most_packets) = (WAKES * oftener, HEARTBEATS * oftener + OTHER_PACKETS);
    assert!(wakes <= most_wakes, "{role}: {wakes:.1} wakes/s, the bound is {most_wakes}");
    assert!(packets <= most_packets, "{role}: {packets:.1} packets/s, the bound is {most_packets}");
}

/// Time on a processor of all threads, or of those with that name, in nanoseconds.
pub fn cpu_ns(pid: i32, name: Option<&str>) -> u64 {
    if name.is_none() {
        // Also of threads that have ended: else their time would be missing from one reading to the next.
        let time = nix::time::clock_getcpuclockid(nix::unistd::Pid::from_raw(pid)).and_then(|clock| clock.now());
        return time.map_or(0, |time| Duration::from(time).as_nanos() as u64);
    }
    of_threads(pid, name, "schedstat", |text| text.split(' ').next()?.parse().ok())
}

/// How often its threads have waited for something.
pub fn wakes(pid: i32) -> u64 {
    let count = |line: &str| line.strip_prefix("voluntary_ctxt_switches:")?.trim().parse().ok();
    of_threads(pid, None, "status", |text| text.lines().find_map(count))
}

fn of_threads(pid: i32, name: Option<&str>, file: &str, figure: impl Fn(&str) -> Option<u64>) -> u64 {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else { return 0 };
    let read = |thread: std::fs::DirEntry| figure(&std::fs::read_to_string(thread.path().join(file)).ok()?);
    let named = |thread: &std::fs::DirEntry| {
        let known = || std::fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        name.is_none_or(|name| known().trim() == name)
    };
    threads.flatten().filter(named).filter_map(read).sum()
}

fn resident_kb(pid: i32) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = text.lines().find(|line| line.starts_with("VmRSS"));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok()).unwrap_or(0)
}
