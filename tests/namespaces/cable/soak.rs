//! Checks that healthy pairs do not fail over on an overloaded machine. One pair has `deadtime 50ms`, and the other has
//! the default timing and a web server that is checked twice a second.
//!
//! The test runs for a few seconds by default. `HEARTH_MINUTES=60` selects a longer run, as `./run soak` does, and adds
//! keepalived for comparison if it is installed.

use crate::beside::KEEPALIVED;
use crate::figures::record_soak;
use crate::slots::TestSlot;
use crate::testbed::{ADDRESS, ADDRESS_LINE, ECHO_PORT, WEB_UDP_PORT, host_disk_root, ms, programs};
use hearth_lab::{Cluster, ConfigFiles, Observer, StallMeter, millis, now, wait_until};
use std::time::Duration;

/// The duration of the test in nanoseconds, unless `HEARTH_MINUTES` is set.
const DEFAULT_DURATION: u64 = ms(12_000);
/// The length of each interval that is evaluated, in nanoseconds.
const CHECK_INTERVAL: u64 = ms(4000);
/// The time between two probes of a host, in nanoseconds.
const PROBE_INTERVAL: u64 = ms(20);
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A CPU load, which is started once for each processor.
const BUSY_LOOP: &str = "while :; do :; done";
/// The disk, memory and process load, each in its own session. `$0` is a file on a real disk, and `$1` is a share of
/// the free memory in bytes.
const LOAD_SCRIPTS: [&str; 3] = [
    "while :; do dd if=/dev/zero of=$0 bs=1M count=64 conv=fsync; done",
    // The input has no newline, so `tail` keeps all of it in memory.
    "while :; do head -c $1 /dev/zero | tail | wc -c; done",
    "while :; do for i in 1 2 3 4 5 6 7 8 9 10; do sleep 0.05 & done; wait; done",
];

/// Two nodes, an observer for their address, and the failovers that were counted.
struct SoakPair {
    name: &'static str,
    cluster: Cluster,
    observer: Observer,
    /// The `deadtime` of a Hearth pair, or `None` for a keepalived pair, whose results never fail the test.
    deadtime: Option<u64>,
    owner: String,
    failovers: usize,
    /// The number of failovers that a stall of the test machine explains.
    excused_failovers: usize,
    max_overlap: u64,
}

impl SoakPair {
    fn new(name: &'static str, timing: &str, members: &str, deadtime: Option<u64>) -> SoakPair {
        let haresources = format!("{} {members}\n", ADDRESS_LINE.trim_end());
        let scripts = vec![("web".into(), Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80))];
        let files = ConfigFiles { haresources, ha_cf: timing.into(), scripts, ..ConfigFiles::default() };
        let cluster = Cluster::new(&programs(), &host_disk_root(), &["a", "b"], &files).unwrap();
        for name in ["a", "b"] {
            cluster.start_echo_service(name, ECHO_PORT).unwrap();
        }

        let observer = Observer::start(&cluster.lab, ADDRESS, ECHO_PORT, PROBE_INTERVAL).unwrap();
        for name in ["a", "b"] {
            match deadtime {
                Some(_) => cluster.start(name).unwrap(),
                None => KEEPALIVED.start(&cluster, name),
            }
        }

        let mut pair = SoakPair {
            name,
            cluster,
            observer,
            deadtime,
            owner: String::new(),
            failovers: 0,
            excused_failovers: 0,
            max_overlap: 0,
        };
        pair.owner = pair.wait_for_stable_owner();
        pair
    }

    /// Waits until one host has been the only owner for two seconds, and returns its name.
    fn wait_for_stable_owner(&self) -> String {
        let (mut since, mut owner) = (now(), Vec::new());
        let stable_owner = wait_until(STARTUP_TIMEOUT, Duration::from_millis(10), || {
            let answering = self.observer.responding_hosts();
            if answering != owner || answering.len() != 1 {
                (since, owner) = (now(), answering);
            }
            (now() - since > ms(2000)).then(|| owner.concat())
        });
        stable_owner.unwrap_or_else(|| {
            panic!("{}: the responding hosts are {owner:?}\n{}", self.name, self.cluster.log_tail("a", 40))
        })
    }

    /// Counts every change of owner between `from` and `to` as a failover. It is excused only by a stall of at least
    /// three quarters of `deadtime`.
    fn count_failovers(&mut self, stalls: &StallMeter, from: u64, to: u64) {
        let ownership = self.observer.ownership(from, to);
        self.max_overlap = self.max_overlap.max(ownership.overlap);
        for period in ownership.periods.iter().filter(|period| period.to > period.from + PROBE_INTERVAL) {
            if period.host == self.owner {
                continue;
            }

            self.owner.clone_from(&period.host);
            self.failovers += 1;
            let deadtime = self.deadtime.unwrap_or(ms(40));
            // Search further back than `deadtime`: a node that was frozen answers again at first, and its peer probes
            // the address before taking it.
            let stall = stalls.longest_series(period.from.saturating_sub(deadtime + ms(500)), period.from);
            let excused = stall >= deadtime - deadtime / 4;
            self.excused_failovers += usize::from(excused);
            println!("{}: {} took over; the machine stalled for {:.1} ms", self.name, period.host, millis(stall));
        }
    }

    fn logs(&self) -> String {
        ["a", "b"].map(|name| format!("\n--- log of {name}\n{}", self.cluster.log_tail(name, 60))).concat()
    }
}

/// Returns a third of the available memory, in bytes.
fn memory_to_consume() -> u64 {
    let meminfo = std::fs::read_to_string("/proc/meminfo").unwrap();
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024 / 3
}

#[test]
#[ignore = "needs root: ./run test"]
fn healthy_pairs_do_not_fail_over_on_an_overloaded_machine() {
    let _slot = TestSlot::acquire();
    let minutes = std::env::var("HEARTH_MINUTES").ok().map(|value| value.parse::<u64>().expect("HEARTH_MINUTES"));
    let duration = minutes.map_or(DEFAULT_DURATION, |minutes| ms(minutes * 60_000));
    let mut pairs = vec![
        SoakPair::new("deadtime 50ms", "deadtime 50ms\ninitdead 2s\n", "", Some(ms(50))),
        SoakPair::new(
            "the usual times",
            "initdead 2s\nmonitor 500ms check\n",
            "web check::http://10.77.0.50/",
            Some(ms(2000)),
        ),
    ];
    if minutes.is_some() && KEEPALIVED.is_installed() {
        pairs.push(SoakPair::new(KEEPALIVED.name, "", "", None));
    }

    let stalls = StallMeter::start_realtime().unwrap();
    let disk = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();

    // The load runs on the client's host, so that it is killed with the lab.
    let client = pairs[0].cluster.lab.client();
    let (file, memory_bytes) = (disk.path().join("load"), memory_to_consume().to_string());
    let processors = std::thread::available_parallelism().map_or(2, usize::from);
    for script in LOAD_SCRIPTS.into_iter().chain(std::iter::repeat_n(BUSY_LOOP, processors)) {
        let args = ["sh", "-c", script, file.to_str().unwrap(), &memory_bytes];
        client.spawn_detached(&args, &[], "/dev/null".as_ref()).unwrap();
    }

    let (started_at, mut from) = (now(), now());
    while from < started_at + duration {
        let to = from + CHECK_INTERVAL;
        wait_until(Duration::from_nanos(2 * CHECK_INTERVAL), Duration::from_millis(100), || {
            (now() >= to).then_some(())
        });
        pairs.iter_mut().for_each(|pair| pair.count_failovers(&stalls, from, to));
        from = to;
    }

    let worst = millis(stalls.longest_series(started_at, from));
    for pair in &pairs {
        let SoakPair { name, failovers, excused_failovers, max_overlap, .. } = pair;
        record_soak(
            name,
            (from - started_at) / ms(1000),
            [*failovers, *excused_failovers],
            [millis(*max_overlap), worst],
        );
        if pair.deadtime.is_some() {
            assert_eq!(failovers, excused_failovers, "{name}: a healthy owner was declared dead{}", pair.logs());
            assert_eq!(*max_overlap, 0, "{name}: two owners{}", pair.logs());
            let has_failed = |host| pair.cluster.log_tail(host, usize::MAX).contains("event=monitor-failed");
            assert!(!has_failed("a") && !has_failed("b"), "{name}: a healthy service was restarted{}", pair.logs());
        }
    }
}
