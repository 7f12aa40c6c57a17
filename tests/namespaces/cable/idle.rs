//! Measures the cost of an idle node. `HEARTH_KEEPALIVE=10` selects a heartbeat every 10 ms, and 200 selects the
//! default timing. `./run bench` measures both.

use crate::figures::{record_idle_cost, record_limit_check};
use crate::testbed::{ADDRESS_LINE, ECHO_PORT, Testbed};
use hearth_lab::{Client, ConfigFiles, Namespaces, Observer, now, wait_until};
use serde_json::json;
use std::time::Duration;

/// The duration of one measurement.
const MEASUREMENT_DURATION: Duration = Duration::from_secs(6);
/// The number of measurements when `HEARTH_KEEPALIVE` is set. The median counts, because a single measurement varies by
/// a tenth.
const MEASUREMENT_COUNT: usize = 9;
const SETTLE_TIME: Duration = Duration::from_secs(4);
/// The time between two heartbeats in milliseconds, unless `HEARTH_KEEPALIVE` is set.
const TEST_KEEPALIVE_MS: u64 = 50;
const DEFAULT_KEEPALIVE_MS: u64 = 200;
/// The limits for an idle owner with the default timing, including its supervisor.
const MAX_CPU_MS_PER_S: f64 = 3.0;
const MAX_RESIDENT_MB: f64 = 16.0;
/// The limit for the wake-ups per second that heartbeats cause at [`TEST_KEEPALIVE_MS`]: 20 for the local ones, and 20 to 40 for
/// the peer's, whose two packets may arrive together or separately.
const MAX_HEARTBEAT_WAKEUPS_PER_S: f64 = 63.0;
/// The wake-ups per second that do not depend on the keepalive: two for the recording, and three for the probe for third
/// machines (its request, the response and the report).
const OTHER_WAKEUPS_PER_S: f64 = 5.0;
/// The heartbeats per second at [`TEST_KEEPALIVE_MS`]: 20 on each of two networks.
const HEARTBEATS_PER_S: f64 = 40.0;
/// The packets per second that do not depend on the keepalive: five for neighbour discovery, and three for the probe for
/// third machines (requests to a neighbour and to the peer, and the reply to the peer's request).
const OTHER_PACKETS_PER_S: f64 = 8.0;

/// The resources that the daemon processes of a host have used so far.
struct ResourceUsage {
    measured_at: u64,
    cpu_time_ns: u64,
    wakeups: u64,
    resident_memory_kb: u64,
    processes: usize,
    packets_sent: u64,
    bytes_sent: u64,
}

fn resource_usage(host: &Namespaces) -> ResourceUsage {
    let processes: Vec<_> = host.processes().into_iter().filter(|process| process.name == "hearthd").collect();
    let sum = |metric: fn(i32) -> u64| processes.iter().map(|process| metric(process.pid)).sum::<u64>();
    let counter = |counter_name: &str| -> u64 {
        let count =
            |interface| host.run(&["cat", &format!("/sys/class/net/{interface}/statistics/{counter_name}")]).unwrap();
        ["eth0", "eth1"].map(|interface| count(interface).trim().parse::<u64>().unwrap()).iter().sum()
    };

    ResourceUsage {
        measured_at: now(),
        cpu_time_ns: sum(|pid| cpu_ns(pid, None)),
        wakeups: sum(count_wakeups),
        resident_memory_kb: sum(resident_kb),
        processes: processes.len(),
        packets_sent: counter("tx_packets"),
        bytes_sent: counter("tx_bytes"),
    }
}

/// Harm: an idle node does needless work. Wake-ups and packets are checked; CPU time depends on the machine and is only shown.
#[test]
#[ignore = "needs root: ./run test"]
fn idle_node_does_no_needless_work() {
    let requested_keepalive =
        std::env::var("HEARTH_KEEPALIVE").ok().map(|value| value.parse().expect("HEARTH_KEEPALIVE is a number"));
    let keepalive: u64 = requested_keepalive.unwrap_or(TEST_KEEPALIVE_MS);
    let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
    files.ha_cf = files.ha_cf.replace("keepalive 50ms", &format!("keepalive {keepalive}ms"));
    if keepalive == DEFAULT_KEEPALIVE_MS {
        files.ha_cf.clear();
    }

    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    // Stop the client and the observer, because answering them costs CPU time and packets too.
    let Testbed { cluster, client, observer, .. } = testbed;
    drop::<(Client, Observer)>((client, observer));

    // Wait until the startup messages and the announcements of the address are over.
    wait_until(SETTLE_TIME, Duration::from_secs(1), || None::<()>);
    let read = || ["a", "b"].map(|name| resource_usage(cluster.lab.host(name).unwrap()));
    let mut readings = vec![read()];
    for _ in 0..requested_keepalive.map_or(1, |_| MEASUREMENT_COUNT) {
        wait_until(MEASUREMENT_DURATION, Duration::from_secs(1), || None::<()>);
        readings.push(read());
    }

    for (node, role) in ["owner", "standby"].into_iter().enumerate() {
        let mut windows: Vec<_> = readings.windows(2).map(|pair| (&pair[0][node], &pair[1][node])).collect();
        windows.sort_by_key(|(before, after)| after.cpu_time_ns - before.cpu_time_ns);
        let (before, after) = windows[windows.len() / 2];
        record_and_check(role, before, after, keepalive);
    }
}

/// Records the row, and checks the figures that do not depend on the machine's speed.
fn record_and_check(role: &str, before: &ResourceUsage, after: &ResourceUsage, keepalive: u64) {
    let has_limits = role == "owner" && keepalive == DEFAULT_KEEPALIVE_MS;
    let role = if keepalive == TEST_KEEPALIVE_MS { role.to_owned() } else { format!("{role}, every {keepalive} ms") };
    let rate_factor = TEST_KEEPALIVE_MS as f64 / keepalive as f64;

    let seconds = (after.measured_at - before.measured_at) as f64 / 1e9;
    let per_second = |from: u64, to: u64| (to - from) as f64 / seconds;
    let (cpu, wakeups) =
        (per_second(before.cpu_time_ns, after.cpu_time_ns) / 1e6, per_second(before.wakeups, after.wakeups));
    let (resident, packets) =
        (after.resident_memory_kb as f64 / 1024.0, per_second(before.packets_sent, after.packets_sent));

    println!(
        "{role}: {cpu:.2} ms/s, {wakeups:.1} wakes/s, {packets:.1} packets/s, {resident:.1} MB, {} \
         processes",
        after.processes
    );
    record_idle_cost(
        &role,
        json!({
            "cpu_ms_per_s": cpu, "resident_mb": resident, "processes": after.processes,
            "packets_per_s": packets, "bytes_per_s": per_second(before.bytes_sent, after.bytes_sent),
        }),
    );

    if has_limits {
        record_limit_check("idle owner, default times: CPU, ms a second", cpu, MAX_CPU_MS_PER_S);
        record_limit_check("idle owner, default times: resident memory, MB", resident, MAX_RESIDENT_MB);
    }

    assert_eq!(after.processes, 2, "only the daemon and its supervisor should be running");
    let max_wakeups = MAX_HEARTBEAT_WAKEUPS_PER_S * rate_factor + OTHER_WAKEUPS_PER_S;
    let max_packets = HEARTBEATS_PER_S * rate_factor + OTHER_PACKETS_PER_S;
    assert!(wakeups <= max_wakeups, "{role}: {wakeups:.1} wakes/s, the limit is {max_wakeups}");
    assert!(packets <= max_packets, "{role}: {packets:.1} packets/s, the limit is {max_packets}");
}

/// Returns the CPU time of the threads called `name`, or of the whole process, in nanoseconds.
pub fn cpu_ns(pid: i32, name: Option<&str>) -> u64 {
    if name.is_none() {
        // The process clock includes threads that have exited, whose time would otherwise vanish between two readings.
        let time = nix::time::clock_getcpuclockid(nix::unistd::Pid::from_raw(pid)).and_then(|clock| clock.now());
        return time.map_or(0, |time| Duration::from(time).as_nanos() as u64);
    }
    sum_over_threads(pid, name, "schedstat", |text| text.split(' ').next()?.parse().ok())
}

/// Returns the number of voluntary context switches of all threads of a process.
pub fn count_wakeups(pid: i32) -> u64 {
    let count = |line: &str| line.strip_prefix("voluntary_ctxt_switches:")?.trim().parse().ok();
    sum_over_threads(pid, None, "status", |text| text.lines().find_map(count))
}

fn sum_over_threads(pid: i32, name: Option<&str>, file: &str, parse: impl Fn(&str) -> Option<u64>) -> u64 {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else { return 0 };
    let read = |thread: std::fs::DirEntry| parse(&std::fs::read_to_string(thread.path().join(file)).ok()?);
    let has_name = |thread: &std::fs::DirEntry| {
        let thread_name = || std::fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        name.is_none_or(|name| thread_name().trim() == name)
    };
    threads.flatten().filter(has_name).filter_map(read).sum()
}

/// Returns the resident memory of a process in kB.
pub fn resident_kb(pid: i32) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = text.lines().find(|line| line.starts_with("VmRSS"));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok()).unwrap_or(0)
}
