//! Measures the cost of hundreds of groups, and checks that no healthy node is declared dead while all of them move.
//!
//! The default is 50 groups. `HEARTH_GROUPS=50,200,500,500crm` selects other numbers, as `./run bench` does. With the
//! suffix `crm`, the groups are defined in resources.crm.

use crate::figures::record_group_cost;
use crate::idle::cpu_ns;
use crate::slots::TestSlot;
use crate::testbed::{host_disk_root, programs};
use hearth_api::Status;
use hearth_lab::{Cluster, ConfigFiles, StallMeter, millis, now, wait_until};
use serde_json::{Value, json};
use std::time::Duration;

const DEFAULT_GROUP_COUNTS: &str = "50";
/// The time for which the idle pair is measured.
const IDLE_WINDOW: Duration = Duration::from_secs(20);
/// The pause between the start of the groups and the idle measurement.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// The time between two status requests. It is long, because a status of hundreds of groups costs CPU time too.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const GROUP_START_TIMEOUT: Duration = Duration::from_secs(120);

/// The CPU time that a daemon and two of its threads have used so far, in nanoseconds.
#[derive(Clone, Copy, Default)]
struct CpuTime {
    heartbeat_thread: u64,
    decisions_thread: u64,
    whole_daemon: u64,
}

struct ManyGroupsPair {
    cluster: Cluster,
    count: usize,
}

impl ManyGroupsPair {
    /// Starts a pair with the default timing and the number of groups in `spec`. Each group is one address.
    fn start(spec: &str) -> Self {
        let count = spec.trim_end_matches("crm").parse().expect("HEARTH_GROUPS is a list of numbers");
        let addresses = (0..count).map(|index| format!("10.77.{}.{}", 1 + index / 250, 1 + index % 250));
        let mut files = ConfigFiles { ha_cf: "initdead 10s\n".into(), ..ConfigFiles::default() };
        if spec.ends_with("crm") {
            let primitive = |ip| format!("primitive ip-{ip} IPaddr2 params ip={ip} cidr_netmask=16 nic=eth0\n");
            files.crm = Some(addresses.map(primitive).collect::<String>() + "location home /ip-.*/ 100: a\n");
        } else {
            files.haresources = addresses.map(|ip| format!("a {ip}/16/eth0\n")).collect();
        }

        let cluster = Cluster::new(&programs(), &host_disk_root(), &["a", "b"], &files).unwrap();
        for name in ["a", "b"] {
            cluster.start(name).unwrap();
        }
        Self { cluster, count }
    }

    /// Waits until the node `name` reports that it is running all groups.
    fn wait_until_all_on(&self, name: &str) -> Status {
        let count_running = |status: &Status| {
            let started =
                |group: &&hearth_api::GroupView| group.state == "started" && group.node.as_deref() == Some(name);
            status.groups.iter().filter(started).count()
        };

        let mut running = 0;
        let status = wait_until(GROUP_START_TIMEOUT, POLL_INTERVAL, || {
            let status = self.cluster.status(name).ok()?;
            running = count_running(&status);
            (running == self.count).then_some(status)
        });
        status.unwrap_or_else(|| panic!("{name} runs {running} of {}\n{}", self.count, self.cluster.log_tail(name, 60)))
    }

    fn cpu_times(&self) -> [CpuTime; 2] {
        ["a", "b"].map(|name| {
            let Ok(host) = self.cluster.lab.host(name) else { return CpuTime::default() };
            let daemons = host.processes().into_iter().filter(|process| process.name == "hearthd");
            daemons.fold(CpuTime::default(), |sum, process| CpuTime {
                heartbeat_thread: sum.heartbeat_thread + cpu_ns(process.pid, Some("heartbeat")),
                decisions_thread: sum.decisions_thread + cpu_ns(process.pid, Some("decisions")),
                whole_daemon: sum.whole_daemon + cpu_ns(process.pid, None),
            })
        })
    }

    /// Runs `action`, and returns its duration and the CPU time that each daemon and two of its threads used, in
    /// milliseconds.
    fn measure_cost(&self, action: impl FnOnce()) -> Value {
        let (from, before) = (now(), self.cpu_times());
        action();
        let (after, duration) = (self.cpu_times(), now() - from);

        let spent = |metric: fn(&CpuTime) -> u64| {
            [0, 1].map(|node| millis(metric(&after[node]).saturating_sub(metric(&before[node]))))
        };
        json!({
            "took_ms": millis(duration),
            "heartbeat_ms": spent(|cpu| cpu.heartbeat_thread),
            "decisions_ms": spent(|cpu| cpu.decisions_thread),
            "daemon_ms": spent(|cpu| cpu.whole_daemon),
        })
    }
}

/// Harm: moving hundreds of groups keeps a node so busy that its peer declares it dead, or idle groups are expensive.
#[test]
#[ignore = "needs root: ./run test"]
fn no_node_is_declared_dead_while_all_groups_move() {
    let counts = std::env::var("HEARTH_GROUPS").unwrap_or_else(|_| DEFAULT_GROUP_COUNTS.to_owned());
    for count in counts.split(',').map(str::trim) {
        let _slot = TestSlot::acquire();
        let stalls = StallMeter::start().unwrap();
        let from = now();
        let mut pair = ManyGroupsPair::start(count);
        let start = pair.measure_cost(|| drop(pair.wait_until_all_on("a")));
        println!("{count} groups: start {start}");

        let pause_for = |duration: Duration| {
            wait_until(duration, Duration::from_secs(1), || None::<()>);
        };
        pause_for(SETTLE_TIME);
        let idle = pair.measure_cost(|| pause_for(IDLE_WINDOW));
        println!("idle {idle}");

        let moved = pair.measure_cost(|| {
            pair.cluster.run_command("a", &["move", "--from", "a"]).unwrap();
            pair.wait_until_all_on("b");
        });
        println!("standby {moved}");
        for node in 0..2 {
            let (heartbeat_ms, decisions_ms) = (&moved["heartbeat_ms"][node], &moved["decisions_ms"][node]);
            assert!(heartbeat_ms.as_f64() < decisions_ms.as_f64(), "the heartbeat thread did the work of the move");
        }

        for name in ["a", "b"] {
            let log = pair.cluster.log_tail(name, usize::MAX);
            let died: Vec<&str> = log.lines().filter(|line| line.contains("event=node-died")).collect();
            assert!(died.is_empty(), "{name}: {died:#?}");
        }

        let before = pair.cpu_times();
        let at = pair.cluster.lab.power_off("b").unwrap();
        pair.wait_until_all_on("a");
        let off = json!({
            "took_ms": millis(now() - at),
            "decisions_ms": millis(pair.cpu_times()[0].decisions_thread - before[0].decisions_thread),
        });

        let worst = millis(stalls.longest_stall(from, now()));
        println!("power off {off}, worst stall {worst:.1} ms");
        record_group_cost(
            count,
            json!({ "start": start, "rest": idle, "rest_s": IDLE_WINDOW.as_secs(), "standby": moved, "off": off, "worst_stall_ms": worst }),
        );
    }
}
