//! Pairs side by side on a machine that has more to do than it can: nobody fails over. One has `deadtime 50ms`, one the times
//! that ha.cf has if it says nothing.
//!
//! Some seconds here; `HEARTH_MINUTES=60` looks for so long, as `./run soak` does, and shows keepalived beside them where it
//! is installed.

use crate::bench::{ADDRESS, ADDRESS_LINE, UDP, disks, ms, programs};
use crate::beside::KEEPALIVED;
use crate::figures::record_soak;
use crate::places::Place;
use hearth_lab::{Cluster, Files, Observer, StallMeter, millis, now, wait_until};
use std::time::Duration;

/// How long it is looked at if nobody says.
const SPAN: u64 = ms(12_000);
/// Judged at once.
const SLICE: u64 = ms(4000);
/// Time between two questions to a machine.
const STEP: u64 = ms(20);
const STARTED_WITHIN: Duration = Duration::from_secs(30);

/// As often as there are processors.
const BUSY: &str = "while :; do :; done";
/// What else a loaded machine does, each in a session of its own: `$0` is a file on a disk, `$1` a share of the free memory.
const LOAD: [&str; 3] = [
    "while :; do dd if=/dev/zero of=$0 bs=1M count=64 conv=fsync; done",
    // Without an end of line `tail` keeps all of it.
    "while :; do head -c $1 /dev/zero | tail | wc -c; done",
    "while :; do for i in 1 2 3 4 5 6 7 8 9 10; do sleep 0.05 & done; wait; done",
];

/// Two machines, and who answers for their address.
struct Pair {
    name: &'static str,
    cluster: Cluster,
    observer: Observer,
    /// Who has silence for longer than this is lost; none: nothing is judged.
    deadtime: Option<u64>,
    owner: String,
    failovers: usize,
    /// Of those: in a stall of the machine.
    excused: usize,
    two: u64,
}

impl Pair {
    fn new(name: &'static str, times: &str, deadtime: Option<u64>) -> Pair {
        let files = Files { haresources: ADDRESS_LINE.into(), ha_cf: times.into(), ..Files::default() };
        let cluster = Cluster::new(&programs(), &disks(), &["a", "b"], &files).unwrap();
        for name in ["a", "b"] {
            cluster.serve(name, UDP).unwrap();
        }
        let observer = Observer::start(&cluster.lab, ADDRESS, UDP, STEP).unwrap();
        for name in ["a", "b"] {
            match deadtime {
                Some(_) => cluster.start(name).unwrap(),
                None => KEEPALIVED.start(&cluster, name),
            }
        }
        let mut pair =
            Pair { name, cluster, observer, deadtime, owner: String::new(), failovers: 0, excused: 0, two: 0 };
        pair.owner = pair.quiet();
        pair
    }

    /// Waits until one machine alone has answered for two seconds; returns which.
    fn quiet(&self) -> String {
        let (mut since, mut owner) = (now(), Vec::new());
        let found = wait_until(STARTED_WITHIN, Duration::from_millis(10), || {
            let answering = self.observer.answering();
            if answering != owner || answering.len() != 1 {
                (since, owner) = (now(), answering);
            }
            (now() - since > ms(2000)).then(|| owner.concat())
        });
        found.unwrap_or_else(|| panic!("{}: {owner:?} answer\n{}", self.name, self.cluster.log("a", 40)))
    }

    /// Looks at a span: every other owner is a failover, and only a stall in which a heartbeat may have been missing for
    /// nearly all of deadtime excuses it.
    fn judge(&mut self, stalls: &StallMeter, from: u64, to: u64) {
        let owners = self.observer.owners(from, to);
        self.two = self.two.max(owners.two);
        for run in owners.runs.iter().filter(|run| run.to > run.from + STEP) {
            if run.machine == self.owner {
                continue;
            }
            self.owner.clone_from(&run.machine);
            self.failovers += 1;
            let deadtime = self.deadtime.unwrap_or(ms(40));
            // Who was frozen answers again at first, and the other one asks before it takes the address.
            let stall = stalls.worst(run.from.saturating_sub(deadtime + ms(500)), run.from);
            let excused = stall >= deadtime - deadtime / 4;
            self.excused += usize::from(excused);
            println!("{}: {} took over; the machine stood still for {:.1} ms", self.name, run.machine, millis(stall));
        }
    }

    fn log(&self) -> String {
        ["a", "b"].map(|name| format!("\n--- log of {name}\n{}", self.cluster.log(name, 60))).concat()
    }
}

/// A third of the free memory, in bytes.
fn memory() -> u64 {
    let known = std::fs::read_to_string("/proc/meminfo").unwrap();
    let line = known.lines().find_map(|line| line.strip_prefix("MemAvailable:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024 / 3
}

#[test]
#[ignore = "needs root: ./run test"]
fn nobody_fails_over_on_a_busy_machine() {
    let _place = Place::take();
    let minutes = std::env::var("HEARTH_MINUTES").ok().map(|span| span.parse::<u64>().expect("HEARTH_MINUTES"));
    let span = minutes.map_or(SPAN, |minutes| ms(minutes * 60_000));
    let mut pairs = vec![
        Pair::new("deadtime 50ms", "deadtime 50ms\ninitdead 2s\n", Some(ms(50))),
        Pair::new("the usual times", "initdead 2s\n", Some(ms(2000))),
    ];
    if minutes.is_some() && KEEPALIVED.is_installed() {
        pairs.push(Pair::new(KEEPALIVED.name, "", None));
    }
    let stalls = StallMeter::urgent().unwrap();
    let disk = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    // It ends with the machines.
    let client = pairs[0].cluster.lab.client();
    let (file, share) = (disk.path().join("load"), memory().to_string());
    let processors = std::thread::available_parallelism().map_or(2, usize::from);
    for words in LOAD.into_iter().chain(std::iter::repeat_n(BUSY, processors)) {
        let all = ["sh", "-c", words, file.to_str().unwrap(), &share];
        client.detach(&all, &[], "/dev/null".as_ref()).unwrap();
    }
    let (begin, mut from) = (now(), now());
    while from < begin + span {
        let to = from + SLICE;
        wait_until(Duration::from_nanos(2 * SLICE), Duration::from_millis(100), || (now() >= to).then_some(()));
        pairs.iter_mut().for_each(|pair| pair.judge(&stalls, from, to));
        from = to;
    }
    let worst = millis(stalls.worst(begin, from));
    for pair in &pairs {
        let Pair { name, failovers, excused, two, .. } = pair;
        record_soak(name, (from - begin) / ms(1000), [*failovers, *excused], [millis(*two), worst]);
        if pair.deadtime.is_some() {
            assert_eq!(failovers, excused, "{name}: a healthy owner was taken for dead{}", pair.log());
            assert_eq!(*two, 0, "{name}: two owners{}", pair.log());
        }
    }
}
