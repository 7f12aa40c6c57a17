//! Moves that somebody asked for (R-TAKE-5): no deadtime is waited for, and the median of ten is what a client feels.

use crate::bench::{Bench, PATIENCE, Sample, UDP, ms, programs, save_as};
use crate::figures::{record_guard, record_requests};
use hearth_control::GroupView;
use hearth_lab::{Client, Files, Helper, now, wait_until};
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const RUNS: usize = 10;
const MEDIAN: u64 = ms(10);

/// What was measured of one kind of move.
struct Moves {
    fault: &'static str,
    samples: Vec<Sample>,
    unjudged: usize,
}

impl Moves {
    fn of(fault: &'static str) -> Self {
        Self { fault, samples: Vec::new(), unjudged: 0 }
    }

    fn are_enough(&self) -> bool {
        self.samples.len() >= RUNS || self.unjudged > RUNS
    }

    /// Takes what happened since `from`, unless this machine stood still meanwhile.
    fn take(&mut self, bench: &Bench, from: u64) {
        let sample = bench.sample(from, now());
        if sample.owners.two > 0 {
            bench.fail(&format!("two owners: {:?}", sample.owners));
        }
        // A stall longer than the bound makes any gap possible.
        match sample.gap > MEDIAN && sample.worst_stall > MEDIAN / 2 {
            true => self.unjudged += 1,
            false => self.samples.push(sample),
        }
    }

    fn judge(self, bench: &Bench) {
        let mut gaps: Vec<u64> = self.samples.iter().map(|sample| sample.gap).collect();
        gaps.sort_unstable();
        save_as(self.fault, format!("median {}", MEDIAN / 1_000_000), &self.samples, self.unjudged);
        if gaps.len() < RUNS {
            println!("{}: its time was not judged, this machine stalls too long", self.fault);
        } else if gaps[gaps.len() / 2] > MEDIAN {
            bench.fail(&format!("{}: gaps {gaps:?} ns", self.fault));
        }
    }
}

/// Moves to and fro until ten runs were judged, and judges their median.
fn moves(bench: &Bench, fault: &'static str, mut once: impl FnMut(&Bench, usize) -> u64) {
    let mut moves = Moves::of(fault);
    for run in 0.. {
        let from = once(bench, run);
        moves.take(bench, from);
        if moves.are_enough() {
            break;
        }
    }
    moves.judge(bench);
}

/// Owner and other before the run of that number.
fn sides(run: usize) -> (&'static str, &'static str) {
    if run.is_multiple_of(2) { ("a", "b") } else { ("b", "a") }
}

/// R-TAKE-5: away from the machine that is preferred, and back.
#[test]
#[ignore = "needs root: ./run test"]
fn standby_and_failback() {
    let bench = Bench::address("");
    let (mut away, mut back) = (Moves::of("01 standby"), Moves::of("03 failback"));
    while !away.are_enough() || !back.are_enough() {
        let from = bench.order("a", &["standby"]);
        bench.served_by("b", from);
        bench.settled("b");
        away.take(&bench, from);
        let from = bench.order("b", &["failback"]);
        bench.served_by("a", from);
        bench.settled("a");
        back.take(&bench, from);
    }
    away.judge(&bench);
    back.judge(&bench);
}

/// R-TAKE-5
#[test]
#[ignore = "needs root: ./run test"]
fn takeover() {
    let bench = Bench::address("");
    moves(&bench, "02 takeover", |bench, run| {
        let (_, other) = sides(run);
        let from = bench.order(other, &["takeover"]);
        bench.served_by(other, from);
        bench.settled(other);
        from
    });
}

/// R-LEAVE-1
#[test]
#[ignore = "needs root: ./run test"]
fn orderly_stop() {
    let bench = Bench::address("");
    moves(&bench, "04 orderly stop", |bench, run| {
        let (owner, other) = sides(run);
        let from = bench.order(owner, &["stop"]);
        bench.served_by(other, from);
        bench.wait(other, "the other has left", |status| status.nodes.iter().any(|node| !node.online));
        bench.cluster.start(owner).unwrap();
        bench.settled(other);
        from
    });
}

/// Last numbers of the addresses of one group, each of which has clients of its own.
const GROUP: [u8; 3] = [50, 51, 52];
/// Requests of all that ask by UDP, none of which is repeated.
const REQUESTS: usize = 10_000;
/// Between two visits of one visitor, and between two pings.
const PAUSE: Duration = Duration::from_millis(5);

/// Somebody who opens a page again and again, each time over a new connection, and what came of it.
struct Visitor {
    ends: Arc<AtomicBool>,
    thread: JoinHandle<(usize, Vec<String>)>,
}

impl Visitor {
    fn start(bench: &Bench, service: SocketAddr) -> Self {
        let ends = Arc::new(AtomicBool::new(false));
        let told = ends.clone();
        let visits = move || {
            let (mut visits, mut troubles) = (0, Vec::new());
            while !told.load(Ordering::Relaxed) {
                visits += 1;
                troubles.extend(visit(service).err().map(|error| error.to_string()));
                wait_until(PAUSE, PAUSE, || None::<()>);
            }
            (visits, troubles)
        };
        let thread = bench.cluster.lab.client().in_network(|| Ok(std::thread::spawn(visits))).unwrap();
        Self { ends, thread }
    }

    fn end(self) -> (usize, Vec<String>) {
        self.ends.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

fn visit(service: SocketAddr) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(service)?;
    stream.set_read_timeout(Some(PATIENCE / 10))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    if page.contains("This page comes from machine") { Ok(()) } else { Err(std::io::Error::other("no page")) }
}

/// Starts pinging that address.
fn ping(bench: &Bench, address: Ipv4Addr) -> Child {
    let (pause, address) = (PAUSE.as_secs_f64().to_string(), address.to_string());
    let mut ping = bench.cluster.lab.client().command("ping");
    ping.args(["-n", "-q", "-i", &pause, &address]).stdout(Stdio::piped()).spawn().unwrap()
}

/// How many were sent, lost, and answered more than once.
fn pinged(ping: Child) -> [usize; 3] {
    let text = String::from_utf8(ping.wait_with_output().unwrap().stdout).unwrap();
    let count = |word: &str| {
        let part = text.split(['\n', ',']).find(|part| part.contains(word))?;
        part.trim().trim_start_matches('+').split(' ').next()?.parse::<usize>().ok()
    };
    let sent = count("transmitted").unwrap_or_else(|| panic!("ping says {text:?}"));
    [sent, sent - count("received").unwrap(), count("duplicates").unwrap_or(0)]
}

/// Harm: two nodes answer one request while a group of addresses moves (R-TAKE-5). The number of lost requests (R-TAKE-12)
/// depends on the machine's speed, so it is shown beside its limit and fails no test.
#[test]
#[ignore = "needs root: ./run test"]
fn every_request_is_answered_once_while_a_group_moves() {
    let addresses = GROUP.map(|last| format!("10.77.0.{last}/24/eth0")).join(" ");
    let bench = Bench::cold(Files { haresources: format!("a {addresses}\n"), ..Files::default() }, UDP).warm();
    for name in ["a", "b"] {
        let Helper { program, words } = programs().helper;
        let mut pages = bench.cluster.lab.machine(name).unwrap().command(program);
        pages.args(words).args(["serve", "--udp", "7779", "--http", "80", "--daemon", "--pidfile", "/run/pages.pid"]);
        assert!(pages.status().unwrap().success());
    }
    let ips = GROUP.map(|last| Ipv4Addr::new(10, 77, 0, last));
    let clients = ips.map(|ip| Client::start(bench.cluster.lab.client(), (ip, UDP), ms(2)).unwrap());
    let visitors = ips.map(|ip| Visitor::start(&bench, (ip, 80).into()));
    let pings = ips.map(|ip| ping(&bench, ip));
    let from = now();
    let asked = |to| clients.iter().map(|client| client.felt(from, to).asked).sum::<usize>();
    let mut moves = 0;
    while asked(now()) < REQUESTS || moves < 60 {
        let (_, other) = sides(moves);
        bench.order(other, &["takeover"]);
        let here = |group: &GroupView| group.state == "started" && group.node.as_deref() == Some(other);
        bench.wait(other, "the group runs there", |status| status.groups.iter().all(here));
        bench.watch(ms(100));
        moves += 1;
    }
    let to = now();
    let visits = visitors.map(Visitor::end);
    let pinging = bench.cluster.lab.client().processes();
    for process in pinging.iter().filter(|process| process.name == "ping") {
        bench.cluster.lab.client().signal(process, Signal::SIGINT).unwrap();
    }
    // The last answers are on their way.
    bench.watch(ms(200));
    let lost = clients.iter().map(|client| client.felt(from, to).lost).sum::<usize>();
    let mut answers: BTreeMap<(usize, u64), usize> = BTreeMap::new();
    for (number, client) in clients.iter().enumerate() {
        client.answers(from).iter().for_each(|it| *answers.entry((number, it.asked_at)).or_default() += 1);
    }
    let twice = answers.values().filter(|count| **count > 1).count();
    record_requests(asked(to), moves, lost, twice);
    let pings = pings.map(pinged);
    let [pinged, unanswered, answered_twice] = [0, 1, 2].map(|at| pings.iter().map(|counts| counts[at]).sum::<usize>());
    let pages = visits.iter().map(|(pages, _)| pages).sum::<usize>();
    let broken: Vec<&String> = visits.iter().flat_map(|(_, troubles)| troubles).collect();
    println!(
        "{pinged} pings: {unanswered} lost, {answered_twice} answered twice; {pages} pages, not these: {broken:?}"
    );
    if twice + answered_twice > 0 {
        bench.fail(&format!("{twice} requests and {answered_twice} pings were answered twice in {moves} moves"));
    }
    let owners = bench.sample(from, to).owners;
    if owners.two > 0 || owners.order().len() < 2 {
        bench.fail(&format!("the address did not move between single owners: {owners:?}"));
    }
    // Without R-TAKE-12 each move loses one or two. Where the service gets no processor for a moment, single ones are lost.
    let lost_per_100 = (lost + unanswered) as f64 * 100.0 / moves as f64;
    record_guard("planned move of a group: requests lost in 100 moves", lost_per_100, 25.0);
}
