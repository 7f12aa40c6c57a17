//! What a node costs while nothing happens. `HEARTH_KEEPALIVE=10` looks at a heartbeat every 10 ms, and 200 at the times
//! that ha.cf has if it says nothing, as `./run bench` does too.

use crate::bench::{ADDRESS_LINE, Bench, UDP, programs};
use crate::figures::record_cost;
use hearth_lab::{BareLoop, Client, Files, Observer, Space, now, wait_until};
use serde_json::json;
use std::time::Duration;

/// For so long it is looked at, or for so many beats where that is longer.
const WINDOW: Duration = Duration::from_secs(6);
const BEATS: u32 = 150;
/// Of so many the median counts, where a keepalive is asked for: one alone varies by a tenth.
const WINDOWS: usize = 5;
const SETTLED: Duration = Duration::from_secs(4);
/// As long as a heartbeat of a pair, in bytes.
const PACKET: usize = 170;
/// Time between two heartbeats, in milliseconds, if nobody asks for another one.
const KEEPALIVE: u64 = 50;
const DEFAULT_KEEPALIVE: u64 = 200;
/// Wake-ups a second of all threads at that pace: 20 for its own heartbeats, 20 to 40 for the peer's (whose two packets
/// come as one or one by one), 2 for the recording.
const WAKES: f64 = 65.0;
/// Packets a second: 20 heartbeats on each of two networks, and what finds the neighbours.
const PACKETS: f64 = 45.0;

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

/// Harm: a node at rest works without need. What that costs in processor time depends on the machine: it is written beside
/// what a loop costs at the same time that does nothing but send and receive such packets, and judged by nobody.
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
    // Who wakes right behind another one finds the kernel's code in the caches, and needs half the time. So the loop is a little
    // faster, and meets the daemons in every phase; its time is counted by the beat.
    let period = Duration::from_millis(keepalive) * (BEATS - 1) / BEATS;
    let bare = BareLoop::start(&programs().helper, cluster.lab.disk(), PACKET, period).unwrap();
    // What is said of a start, and the announcements of the address, are over then.
    wait_until(SETTLED, Duration::from_secs(1), || None::<()>);
    let read = || (now(), bare.cpu().unwrap(), ["a", "b"].map(|name| used(cluster.lab.machine(name).unwrap())));
    let window = asked.map_or(WINDOW, |keepalive| (Duration::from_millis(keepalive) * BEATS).max(2 * WINDOW));
    let mut readings = vec![read()];
    for _ in 0..asked.map_or(1, |_| WINDOWS) {
        wait_until(window, Duration::from_secs(1), || None::<()>);
        readings.push(read());
    }
    for (node, role) in ["owner", "standby"].into_iter().enumerate() {
        let mut windows = Vec::new();
        for ((from, bare_before, before), (to, bare_after, after)) in readings.iter().zip(&readings[1..]) {
            let bare = (bare_after - bare_before) as f64 * f64::from(BEATS - 1) / f64::from(BEATS);
            let times = (after[node].cpu - before[node].cpu) as f64 / bare;
            windows.push((times, &before[node], &after[node], bare / (to - from) as f64 * 1e3));
        }
        println!("{role}: {:.2?} times the bare loop", windows.iter().map(|it| it.0).collect::<Vec<_>>());
        windows.sort_by(|one, other| one.0.total_cmp(&other.0));
        let (_, before, after, bare) = windows[windows.len() / 2];
        judge(role, before, after, bare, keepalive);
    }
}

/// Writes the row; fails on what can be counted.
fn judge(role: &str, before: &Used, after: &Used, bare: f64, keepalive: u64) {
    let role = if keepalive == KEEPALIVE { role.to_owned() } else { format!("{role}, every {keepalive} ms") };
    let oftener = KEEPALIVE as f64 / keepalive as f64;
    let seconds = (after.at - before.at) as f64 / 1e9;
    let each = |from: u64, to: u64| (to - from) as f64 / seconds;
    let (cpu, wakes) = (each(before.cpu, after.cpu) / 1e6, each(before.wakes, after.wakes));
    let (resident, packets) = (after.resident as f64 / 1024.0, each(before.packets, after.packets));
    println!(
        "{role}: {cpu:.2} ms/s (bare loop {bare:.2}), {wakes:.1} wakes/s, {packets:.1} packets/s, {resident:.1} MB, {} \
         processes",
        after.processes
    );
    record_cost(
        &role,
        json!({
            "cpu_ms_per_s": cpu, "bare_ms_per_s": bare, "resident_mb": resident, "processes": after.processes,
            "packets_per_s": packets, "bytes_per_s": each(before.bytes, after.bytes),
        }),
    );
    assert_eq!(after.processes, 2, "one process beside its supervisor");
    let (most_wakes, most_packets) = (WAKES * oftener, PACKETS * oftener);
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
