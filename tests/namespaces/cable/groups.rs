//! What hundreds of groups cost, and that no healthy machine is taken for dead while all of them move.
//!
//! A few of them here; `HEARTH_GROUPS=50,200,500,500crm` looks at so many, as `./run bench` does. Those with `crm` stand in
//! resources.crm.

use crate::bench::{disks, programs};
use crate::figures::record_groups;
use crate::idle::cpu_ns;
use crate::places::Place;
use hearth_control::Status;
use hearth_lab::{Cluster, Files, StallMeter, millis, now, wait_until};
use serde_json::{Value, json};
use std::time::Duration;

const USUAL: &str = "50";
/// For how long a pair is looked at that has nothing to do, and how long after its last move that begins.
const REST: Duration = Duration::from_secs(20);
const SETTLED: Duration = Duration::from_secs(10);
/// A status of hundreds of groups is work, too: it is asked for rarely.
const BETWEEN: Duration = Duration::from_millis(500);
const PATIENCE: Duration = Duration::from_secs(120);

/// Processor time so far, in nanoseconds.
#[derive(Clone, Copy, Default)]
struct Used {
    heartbeat: u64,
    decisions: u64,
    daemon: u64,
}

struct Many {
    cluster: Cluster,
    count: usize,
}

impl Many {
    /// Both daemons of a pair with ha.cf's own times; each group is an address.
    fn start(asked: &str) -> Self {
        let count = asked.trim_end_matches("crm").parse().expect("HEARTH_GROUPS is a list of numbers");
        let addresses = (0..count).map(|number| format!("10.77.{}.{}", 1 + number / 250, 1 + number % 250));
        let mut files = Files { ha_cf: "initdead 10s\n".into(), ..Files::default() };
        if asked.ends_with("crm") {
            let primitive = |ip| format!("primitive ip-{ip} IPaddr2 params ip={ip} cidr_netmask=16 nic=eth0\n");
            files.crm = Some(addresses.map(primitive).collect::<String>() + "location home /ip-.*/ 100: a\n");
        } else {
            files.haresources = addresses.map(|ip| format!("a {ip}/16/eth0\n")).collect();
        }
        let cluster = Cluster::new(&programs(), &disks(), &["a", "b"], &files).unwrap();
        for name in ["a", "b"] {
            cluster.start(name).unwrap();
        }
        Self { cluster, count }
    }

    /// Waits until that node says that it runs all groups.
    fn all_on(&self, name: &str) -> Status {
        let here = |status: &Status| {
            let started =
                |group: &&hearth_control::GroupView| group.state == "started" && group.node.as_deref() == Some(name);
            status.groups.iter().filter(started).count()
        };
        let mut seen = 0;
        let found = wait_until(PATIENCE, BETWEEN, || {
            let status = self.cluster.status(name).ok()?;
            seen = here(&status);
            (seen == self.count).then_some(status)
        });
        found.unwrap_or_else(|| panic!("{name} runs {seen} of {}\n{}", self.count, self.cluster.log(name, 60)))
    }

    fn used(&self) -> [Used; 2] {
        ["a", "b"].map(|name| {
            let Ok(machine) = self.cluster.lab.machine(name) else { return Used::default() };
            let daemons = machine.processes().into_iter().filter(|process| process.name == "hearthd");
            daemons.fold(Used::default(), |sum, process| Used {
                heartbeat: sum.heartbeat + cpu_ns(process.pid, Some("heartbeat")),
                decisions: sum.decisions + cpu_ns(process.pid, Some("decisions")),
                daemon: sum.daemon + cpu_ns(process.pid, None),
            })
        })
    }

    /// What each daemon and two of its threads used while something was done, in milliseconds, and how long it took.
    fn cost(&self, what: impl FnOnce()) -> Value {
        let (from, before) = (now(), self.used());
        what();
        let (after, took) = (self.used(), now() - from);
        let spent =
            |of: fn(&Used) -> u64| [0, 1].map(|node| millis(of(&after[node]).saturating_sub(of(&before[node]))));
        json!({
            "took_ms": millis(took),
            "heartbeat_ms": spent(|used| used.heartbeat),
            "decisions_ms": spent(|used| used.decisions),
            "daemon_ms": spent(|used| used.daemon),
        })
    }
}

/// Harm: `standby` of hundreds of groups keeps a node so busy that the other one takes it for dead; or groups cost much
/// while nothing happens.
#[test]
#[ignore = "needs root: ./run test"]
fn nobody_is_taken_for_dead_while_all_groups_move() {
    let counts = std::env::var("HEARTH_GROUPS").unwrap_or_else(|_| USUAL.to_owned());
    for count in counts.split(',').map(str::trim) {
        let _place = Place::take();
        let stalls = StallMeter::start().unwrap();
        let from = now();
        let mut many = Many::start(count);
        let start = many.cost(|| drop(many.all_on("a")));
        println!("{count} groups: start {start}");
        let pass = |span: Duration| {
            wait_until(span, Duration::from_secs(1), || None::<()>);
        };
        pass(SETTLED);
        let rest = many.cost(|| pass(REST));
        println!("at rest {rest}");
        let moved = many.cost(|| {
            many.cluster.order("a", &["standby"]).unwrap();
            many.all_on("b");
        });
        println!("standby {moved}");
        for node in 0..2 {
            let (beats, decides) = (&moved["heartbeat_ms"][node], &moved["decisions_ms"][node]);
            assert!(beats.as_f64() < decides.as_f64(), "the move is worked out by the thread that beats");
        }
        for name in ["a", "b"] {
            let log = many.cluster.log(name, usize::MAX);
            let died: Vec<&str> = log.lines().filter(|line| line.contains("event=node-died")).collect();
            assert!(died.is_empty(), "{name}: {died:#?}");
        }
        let before = many.used();
        let at = many.cluster.lab.power_off("b").unwrap();
        many.all_on("a");
        let off = json!({
            "took_ms": millis(now() - at),
            "decisions_ms": millis(many.used()[0].decisions - before[0].decisions),
        });
        let worst = millis(stalls.worst(from, now()));
        println!("power off {off}, worst stall {worst:.1} ms");
        record_groups(
            count,
            json!({ "start": start, "rest": rest, "rest_s": REST.as_secs(), "standby": moved, "off": off, "worst_stall_ms": worst }),
        );
    }
}
