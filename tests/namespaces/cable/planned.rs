//! Planned moves (R-TAKE-5), which wait for neither `deadtime` nor a periodic heartbeat.
//!
//! The nodes' timers are longer than the tests' timeout, so a move that waits for one fails the test on a machine of any
//! speed. The client's gap depends on the machine's speed. It is shown beside its limit, and fails no test.

use crate::figures::{record_limit_check, record_requests};
use crate::testbed::{
    ADDRESS_LINE, ECHO_PORT, FailoverSample, TIMEOUT, Testbed, ms, programs, record_samples, run_count,
};
use hearth_api::GroupView;
use hearth_lab::{Client, ConfigFiles, HelperCommand, millis, now, wait_until};
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const MEDIAN_LIMIT: u64 = ms(10);

/// Starts a pair whose periodic heartbeats are further apart than the [`TIMEOUT`] of the tests.
fn start_slow_pair() -> Testbed {
    let keepalive = 2 * TIMEOUT.as_secs();
    let ha_cf = format!("keepalive {keepalive}s\ndeadtime {}s\n", 8 * keepalive);
    let files = ConfigFiles { ha_cf, haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    ["a", "b"].iter().for_each(|name| testbed.cluster.start(name).unwrap());
    testbed.wait_for_status("a", "the pair is healthy", |status| status.health == "ok");
    finish_move(&testbed, "a", testbed.run_command("a", &["move", "--to", "a"]));
    testbed
}

/// Returns the number of moves of each kind. One is not enough, because a heartbeat may happen to be due.
fn move_count() -> usize {
    run_count().max(4)
}

/// Waits until the move that began at `from` has ended on `owner`, and returns its measurements.
fn finish_move(testbed: &Testbed, owner: &str, from: u64) -> FailoverSample {
    if testbed.wait_until_served_by(owner, from) - from > TIMEOUT.as_nanos() as u64 {
        testbed.fail("the command has waited for a timer");
    }
    testbed.wait_for_status(owner, "the move has ended", |status| {
        status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() == Some(owner))
    });
    let sample = testbed.sample(from, testbed.observe_for(ms(300)));
    if sample.ownership.overlap > 0 {
        testbed.fail(&format!("two owners: {:?}", sample.ownership));
    }
    sample
}

fn record_moves(row: &str, mut samples: Vec<FailoverSample>) {
    record_samples(row, MEDIAN_LIMIT, &samples, 0);
    samples.sort_by_key(|sample| sample.gap);
    let name = row.trim_start_matches(char::is_numeric).trim_start();
    let median = millis(samples[samples.len() / 2].gap);
    record_limit_check(&format!("{name}: median gap, ms"), median, millis(MEDIAN_LIMIT));
}

/// Returns the owner and the standby before the run with this number.
fn owner_and_standby(run: usize) -> (&'static str, &'static str) {
    if run.is_multiple_of(2) { ("a", "b") } else { ("b", "a") }
}

/// R-TAKE-5: the address moves away from its preferred node, and back.
#[test]
#[ignore = "needs root: ./run test"]
fn standby_and_failback_wait_for_no_timer() {
    let testbed = start_slow_pair();
    let round_trip = |_| {
        let away = finish_move(&testbed, "b", testbed.run_command("a", &["move", "--from", "a"]));
        (away, finish_move(&testbed, "a", testbed.run_command("b", &["move", "--back"])))
    };
    let (away, back) = (0..move_count()).map(round_trip).unzip();
    record_moves("01 standby", away);
    record_moves("03 failback", back);
}

/// `hearth move --to` is a planned move, so it must not wait for `deadtime` (R-TAKE-5).
#[test]
#[ignore = "needs root: ./run test"]
fn takeover_waits_for_no_timer() {
    let testbed = start_slow_pair();
    let take_over = |run| {
        let (_, standby) = owner_and_standby(run);
        finish_move(&testbed, standby, testbed.run_command(standby, &["move", "--to", standby]))
    };
    record_moves("02 takeover", (0..move_count()).map(take_over).collect());
}

/// An owner that is stopped hands its address over before its daemon exits (R-LEAVE-1).
#[test]
#[ignore = "needs root: ./run test"]
fn orderly_stop_waits_for_no_timer() {
    // The daemon exits only after two more heartbeats, so each run has its own pair.
    let stop_owner = |_| {
        let testbed = start_slow_pair();
        let (host, from) = (testbed.cluster.lab.host("a").unwrap(), now());
        let supervisor =
            host.processes().into_iter().filter(|process| process.name == "hearthd").min_by_key(|process| process.pid);
        host.signal(&supervisor.unwrap(), Signal::SIGTERM).unwrap();
        finish_move(&testbed, "b", from)
    };
    record_moves("04 orderly stop", (0..move_count()).map(stop_owner).collect());
}

/// The last octets of the addresses in the group. Each address has its own clients.
const GROUP_OCTETS: [u8; 3] = [50, 51, 52];
/// The minimum number of requests of all UDP clients together. No request is retried.
const MIN_REQUESTS: usize = 10_000;
/// The pause between two requests of an HTTP client, and between two pings.
const REQUEST_PAUSE: Duration = Duration::from_millis(5);

/// A background thread that fetches a page repeatedly, each time over a new connection, and collects the errors.
struct HttpClient {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<(usize, Vec<String>)>,
}

impl HttpClient {
    fn start(testbed: &Testbed, service: SocketAddr) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let thread_stop = stop.clone();
        let fetch_loop = move || {
            let (mut requests, mut errors) = (0, Vec::new());
            while !thread_stop.load(Ordering::Relaxed) {
                requests += 1;
                errors.extend(fetch_page(service).err().map(|error| error.to_string()));
                wait_until(REQUEST_PAUSE, REQUEST_PAUSE, || None::<()>);
            }
            (requests, errors)
        };
        let thread = testbed.cluster.lab.client().in_network(|| Ok(std::thread::spawn(fetch_loop))).unwrap();
        Self { stop, thread }
    }

    fn stop_and_collect(self) -> (usize, Vec<String>) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

fn fetch_page(service: SocketAddr) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(service)?;
    stream.set_read_timeout(Some(TIMEOUT / 10))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    if page.contains("This page comes from machine") { Ok(()) } else { Err(std::io::Error::other("no page")) }
}

/// Starts pinging `address` from the client's host.
fn start_ping(testbed: &Testbed, address: Ipv4Addr) -> Child {
    let (pause, address) = (REQUEST_PAUSE.as_secs_f64().to_string(), address.to_string());
    let mut ping = testbed.cluster.lab.client().command("ping");
    ping.args(["-n", "-q", "-i", &pause, &address]).stdout(Stdio::piped()).spawn().unwrap()
}

/// Returns the numbers of pings that were sent, lost, and answered more than once.
fn ping_counts(ping: Child) -> [usize; 3] {
    let text = String::from_utf8(ping.wait_with_output().unwrap().stdout).unwrap();
    let count = |keyword: &str| {
        let part = text.split(['\n', ',']).find(|part| part.contains(keyword))?;
        part.trim().trim_start_matches('+').split(' ').next()?.parse::<usize>().ok()
    };
    let sent = count("transmitted").unwrap_or_else(|| panic!("ping printed {text:?}"));
    [sent, sent - count("received").unwrap(), count("duplicates").unwrap_or(0)]
}

/// Harm: two nodes answer one request while a group of addresses moves (R-TAKE-5). The number of lost requests (R-TAKE-12)
/// depends on the machine's speed, so it is shown beside its limit and fails no test.
#[test]
#[ignore = "needs root: ./run test"]
fn every_request_is_answered_once_while_a_group_moves() {
    let addresses = GROUP_OCTETS.map(|octet| format!("10.77.0.{octet}/24/eth0")).join(" ");
    let testbed =
        Testbed::new_pair(ConfigFiles { haresources: format!("a {addresses}\n"), ..ConfigFiles::default() }, ECHO_PORT)
            .start_all();

    for name in ["a", "b"] {
        let HelperCommand { program, args } = programs().helper;
        let mut server = testbed.cluster.lab.host(name).unwrap().command(program);
        server.args(args).args(["serve", "--udp", "7779", "--http", "80", "--daemon", "--pidfile", "/run/pages.pid"]);
        assert!(server.status().unwrap().success());
    }

    let ips = GROUP_OCTETS.map(|octet| Ipv4Addr::new(10, 77, 0, octet));
    let clients = ips.map(|ip| Client::start(testbed.cluster.lab.client(), (ip, ECHO_PORT), ms(2)).unwrap());
    let http_clients = ips.map(|ip| HttpClient::start(&testbed, (ip, 80).into()));
    let pings = ips.map(|ip| start_ping(&testbed, ip));

    let from = now();
    let requests_until = |to| clients.iter().map(|client| client.stats(from, to).requests).sum::<usize>();
    let mut moves = 0;
    while requests_until(now()) < MIN_REQUESTS || moves < 60 {
        let (_, standby) = owner_and_standby(moves);
        testbed.run_command(standby, &["move", "--to", standby]);
        let runs_on_target = |group: &GroupView| group.state == "started" && group.node.as_deref() == Some(standby);
        testbed.wait_for_status(standby, "the group has moved", |status| status.groups.iter().all(runs_on_target));
        testbed.observe_for(ms(100));
        moves += 1;
    }

    let to = now();
    let http_results = http_clients.map(HttpClient::stop_and_collect);
    let processes = testbed.cluster.lab.client().processes();
    for process in processes.iter().filter(|process| process.name == "ping") {
        testbed.cluster.lab.client().signal(process, Signal::SIGINT).unwrap();
    }

    // Wait for the responses that are still in flight.
    testbed.observe_for(ms(200));
    let lost = clients.iter().map(|client| client.stats(from, to).lost_requests).sum::<usize>();
    let mut response_counts: BTreeMap<(usize, u64), usize> = BTreeMap::new();
    for (index, client) in clients.iter().enumerate() {
        for response in client.responses_since(from) {
            *response_counts.entry((index, response.sent_at)).or_default() += 1;
        }
    }
    let twice = response_counts.values().filter(|count| **count > 1).count();
    record_requests(requests_until(to), moves, lost, twice);

    let pings = pings.map(ping_counts);
    let [pings_sent, unanswered, answered_twice] =
        [0, 1, 2].map(|column| pings.iter().map(|counts| counts[column]).sum::<usize>());
    let pages = http_results.iter().map(|(pages, _)| pages).sum::<usize>();
    let errors: Vec<&String> = http_results.iter().flat_map(|(_, errors)| errors).collect();
    println!(
        "{pings_sent} pings: {unanswered} lost, {answered_twice} answered twice; {pages} pages, errors: {errors:?}"
    );

    if twice + answered_twice > 0 {
        testbed.fail(&format!("{twice} requests and {answered_twice} pings were answered twice in {moves} moves"));
    }
    let ownership = testbed.sample(from, to).ownership;
    if ownership.overlap > 0 || ownership.owner_sequence().len() < 2 {
        testbed.fail(&format!("the address did not move between single owners: {ownership:?}"));
    }

    // Without R-TAKE-12, each move loses one or two requests. A few are still lost when the service is not scheduled
    // for a moment.
    let lost_per_100 = (lost + unanswered) as f64 * 100.0 / moves as f64;
    record_limit_check("planned move of a group: requests lost in 100 moves", lost_per_100, 25.0);
}
