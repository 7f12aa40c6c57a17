//! Measures Hearth and keepalived on hosts that are busy with other work: the owner's CPU time and memory, and the
//! failover after a power loss.
//!
//! Both products use their default timers. Each scene runs at its usual size and at ten times that size.
//! `HEARTH_SCALES=1` selects other factors.

use super::clients::open_idle_connections;
use super::{KEEPALIVED, keepalived};
use crate::figures::record_limit_check;
use crate::idle::{cpu_ns, resident_kb};
use crate::testbed::{ADDRESS_LINE, ECHO_PORT, Testbed, ms};
use hearth_lab::{ConfigFiles, millis, now, wait_until};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);
/// The time in which the start of the products and of the load have their last effects, in nanoseconds.
const SETTLE_TIME: u64 = ms(6000);
const MEASUREMENT_DURATION: u64 = ms(10_000);
const DEFAULT_DEADTIME_MS: f64 = 2000.0;
const MAX_RESIDENT_MB: f64 = 20.0;

/// A kind of load. The shell commands run on both hosts, with the size in `$N`.
struct Scene {
    name: &'static str,
    usual_size: usize,
    /// The command that runs before the products start.
    prepare: &'static str,
    /// The command that runs during the measurement.
    load: &'static str,
    /// True if the size is a number of client connections to the owner.
    has_connections: bool,
    max_cpu_ms_per_s: f64,
    /// The limit for the part of the failover that follows `deadtime`.
    max_takeover_ms: f64,
}

const QUIET: Scene = Scene {
    name: "",
    usual_size: 0,
    prepare: "true",
    load: "true",
    has_connections: false,
    max_cpu_ms_per_s: 5.0,
    max_takeover_ms: 200.0,
};

struct Measurement {
    cpu_ms_per_s: f64,
    resident_mb: f64,
    failover_ms: f64,
}

impl Scene {
    /// Records Hearth's figures with their limits. keepalived's figures become part of the labels.
    fn compare(&self) {
        let scales = std::env::var("HEARTH_SCALES").unwrap_or_else(|_| "1,10".into());
        for scale in scales.split(',') {
            let size = self.usual_size * scale.parse::<usize>().expect("HEARTH_SCALES is a list of numbers");
            let hearth = self.measure("hearthd", size);
            let keepalived = KEEPALIVED.is_installed().then(|| self.measure("keepalived", size));
            let record = |what: &str, figure: fn(&Measurement) -> f64, limit: f64| {
                let beside = keepalived.as_ref().map(|other| format!(" (keepalived: {:.1})", figure(other)));
                let guard = format!("{size} {}: {what}{}", self.name, beside.unwrap_or_default());
                record_limit_check(&guard, figure(&hearth), limit);
            };
            record("CPU, ms per second", |measured| measured.cpu_ms_per_s, self.max_cpu_ms_per_s);
            record("resident memory, MB", |measured| measured.resident_mb, MAX_RESIDENT_MB);
            record("failover, ms", |measured| measured.failover_ms, DEFAULT_DEADTIME_MS + self.max_takeover_ms);
        }
    }

    fn measure(&self, program: &str, size: usize) -> Measurement {
        let (ha_cf, haresources) = ("initdead 60s\n".into(), ADDRESS_LINE.into());
        let mut testbed = Testbed::new_pair(ConfigFiles { ha_cf, haresources, ..ConfigFiles::default() }, ECHO_PORT);
        let with_size = |command: &str| format!("N={size}; {command}");
        for name in ["a", "b"] {
            testbed.cluster.lab.host(name).unwrap().run(&["sh", "-ec", &with_size(self.prepare)]).unwrap();
        }
        for name in ["a", "b"] {
            match program {
                "hearthd" => testbed.cluster.start(name).unwrap(),
                _ => keepalived::start_with_defaults(&testbed.cluster, name, &[]),
            }
        }
        if program == "hearthd" {
            // With thousands of interfaces, either node may stall at its start for longer than `deadtime`.
            let is_ready = || testbed.cluster.status("a").ok().filter(|status| status.health == "ok");
            wait_until(TIMEOUT, Duration::from_millis(500), is_ready).expect("the pair becomes healthy");
            testbed.run_command("a", &["move", "--to", "a"]);
        }
        let is_served = || (testbed.observer.responding_hosts() == ["a"]).then_some(());
        assert!(wait_until(TIMEOUT, Duration::from_millis(50), is_served).is_some(), "{program} does not start");

        let _listeners = self.has_connections.then(|| open_idle_connections(&testbed, size));
        for name in ["a", "b"] {
            let (host, log) =
                (testbed.cluster.lab.host(name).unwrap(), testbed.cluster.lab.host_dir(name).join("log/load.log"));
            host.spawn_detached(&["bash", "-c", &with_size(self.load)], &[], &log).unwrap();
        }
        testbed.observe_for(SETTLE_TIME);

        let processes = testbed.cluster.lab.host("a").unwrap().processes();
        let pids = || processes.iter().filter(|process| process.name == program).map(|process| process.pid);
        let cpu_time = || pids().map(|pid| cpu_ns(pid, None)).sum::<u64>();
        let (cpu_before, started_at) = (cpu_time(), now());
        testbed.observe_for(MEASUREMENT_DURATION);
        let cpu_ms_per_s = 1000.0 * millis(cpu_time() - cpu_before) / millis(now() - started_at);
        let resident_mb = pids().map(resident_kb).sum::<u64>() as f64 / 1024.0;

        let powered_off_at = testbed.cluster.lab.power_off("a").unwrap();
        let first_response =
            || testbed.client.responses_since(powered_off_at).into_iter().find(|response| response.host == "b");
        let response = wait_until(TIMEOUT, Duration::from_millis(50), first_response);
        let served_at = response.unwrap_or_else(|| panic!("{program} does not fail over")).received_at;
        Measurement { cpu_ms_per_s, resident_mb, failover_ms: millis(served_at - powered_off_at) }
    }
}

/// One pair of interfaces is replaced five times a second, each time under new names.
#[test]
#[ignore = "needs root: ./run test"]
fn containers() {
    let prepare = r#"for i in $(seq $((N / 2))); do echo "link add v$i up type veth peer name w$i
        link set w$i up"; done | ip -batch -"#;
    let load = r#"for ((old = 1, i = N / 2 + 1; ; old++, i++)); do echo "link del v$old
        link add v$i up type veth peer name w$i
        link set w$i up" | ip -batch -; sleep 0.2; done"#;
    Scene { name: "interfaces that change", usual_size: 500, prepare, load, max_cpu_ms_per_s: 10.0, ..QUIET }.compare();
}

/// A local connection opens five times a second, so that Hearth has to keep listing all of them.
#[test]
#[ignore = "needs root: ./run test"]
fn connections() {
    let load = "while true; do (: </dev/tcp/127.0.0.1/1) 2>/dev/null; sleep 0.2; done";
    Scene { name: "connections", usual_size: 50_000, load, has_connections: true, max_cpu_ms_per_s: 15.0, ..QUIET }
        .compare();
}

/// The writers share the disk of the cluster state if `HEARTH_ON_DISK` is set.
#[test]
#[ignore = "needs root: ./run test"]
fn busy_disk() {
    let load = r#"[ "$(hostname)" = b ] || exit; for i in $(seq $N); do
        while true; do dd if=/dev/zero of=/mnt/backup$i bs=1M count=$((200 / N)) conv=fsync status=none; done & done; wait"#;
    Scene { name: "writers on the standby's disk", usual_size: 4, load, max_takeover_ms: 700.0, ..QUIET }.compare();
}

#[test]
#[ignore = "needs root: ./run test"]
fn processes_and_mounts() {
    let prepare = "for i in $(seq $N); do mkdir -p /run/guests/$i; mount -t tmpfs guest /run/guests/$i; \
                   sleep 3600 >/dev/null 2>&1 & done";
    Scene { name: "processes and mounts", usual_size: 200, prepare, ..QUIET }.compare();
}
