//! How the time of a planned move grows with the number of addresses, and how long keepalived takes for the same move.
//!
//! A move lasts from the operator's command until the kernel of the other node has every address. `HEARTH_ADDRESSES=FEW,MANY`
//! selects other sizes.

use super::{KEEPALIVED, keepalived};
use crate::bench::{disks, programs, runs};
use crate::figures::record_guard;
use crate::idle::cpu_ns;
use crate::places::Place;
use hearth_lab::{Cluster, Files, millis, now, wait_until};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(300);
/// Linear growth, with a margin: ten times as many addresses may take twelve times as long.
const MARGIN: f64 = 1.2;
/// The largest size for the comparison. With 1,300 addresses in one instance, keepalived 2.2.7 does not add all of them.
const KEEPALIVED_MAX: usize = 130;

fn sizes(usual: [usize; 2]) -> [usize; 2] {
    let Ok(text) = std::env::var("HEARTH_ADDRESSES") else { return usual };
    let sizes = text.split_once(',').and_then(|(few, many)| Some([few.parse().ok()?, many.parse().ok()?]));
    sizes.expect("HEARTH_ADDRESSES is two numbers with a comma")
}

fn addresses(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("10.77.{}.{}/16", 1 + number / 250, 1 + number % 250)).collect()
}

/// Waits until a node has `count` virtual IPs, and returns the time.
fn wait_for_addresses(cluster: &Cluster, node: &str, count: usize) -> u64 {
    let count_addresses = || {
        let ips = nix::ifaddrs::getifaddrs()?.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip().octets()));
        Ok(ips.filter(|ip| ip[..2] == [10, 77] && ip[2] > 0).count())
    };
    let has_all = || cluster.lab.machine(node).unwrap().in_network(count_addresses).unwrap() == count;
    // Listing all addresses takes about a millisecond per thousand, which must not slow the move.
    let step = Duration::from_micros(2000 + 15 * count as u64);
    let done = wait_until(DEADLINE, step, || has_all().then(now));
    done.unwrap_or_else(|| panic!("{node} does not have {count} addresses\n{}", cluster.log(node, 40)))
}

/// Returns the processor time of all daemons so far, in nanoseconds.
fn daemons_cpu(cluster: &Cluster) -> u64 {
    let processes = ["a", "b"].into_iter().flat_map(|node| cluster.lab.machine(node).unwrap().processes());
    processes.filter(|it| it.name == "hearthd").map(|it| cpu_ns(it.pid, None)).sum()
}

/// Waits until `owner` has everything, and the announcements and the relaying of the last move have ended.
fn wait_for_rest(cluster: &Cluster, owner: &str, count: usize) {
    let arrived = wait_for_addresses(cluster, owner, count);
    let rests = wait_until(DEADLINE, Duration::from_millis(500), || {
        let status = cluster.status(owner).ok().filter(|_| now() - arrived > 2_000_000_000)?;
        let all_run = status.resources.iter().all(|it| it.state == "started");
        (all_run && status.nodes.iter().all(|node| node.state == "active")).then_some(())
    });
    assert!(rests.is_some(), "the cluster does not come to rest\n{}", cluster.log(owner, 40));
}

fn median(mut times: Vec<f64>) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}

/// Returns the median time of `hearth standby` in milliseconds, with `per_line` addresses in each line of haresources.
fn hearth_move(count: usize, per_line: usize) -> f64 {
    let line = |ips: &[String]| format!("a {}/eth0\n", ips.join("/eth0 "));
    let haresources = addresses(count).chunks(per_line).map(line).collect();
    let files = Files { ha_cf: "initdead 60s\n".into(), haresources, ..Files::default() };
    let cluster = Cluster::new(&programs(), &disks(), &["a", "b"], &files).unwrap();
    ["a", "b"].iter().for_each(|node| cluster.start(node).unwrap());
    wait_for_rest(&cluster, "a", count);
    let once = |run: usize| {
        let (from, to) = if run.is_multiple_of(2) { ("a", "b") } else { ("b", "a") };
        let (cpu, began) = (daemons_cpu(&cluster), now());
        let took = std::thread::scope(|scope| {
            scope.spawn(|| cluster.order(from, &["standby"]).unwrap());
            millis(wait_for_addresses(&cluster, to, count) - began)
        });
        let cpu = millis(daemons_cpu(&cluster) - cpu);
        println!(
            "{count} addresses, {per_line} per line: {took:.0} ms; both daemons used {cpu:.0} ms of processor time"
        );
        wait_for_rest(&cluster, to, count);
        took
    };
    median((0..runs().min(5)).map(once).collect())
}

/// Returns the median time from stopping the owner's keepalived, in milliseconds.
fn keepalived_move(count: usize) -> f64 {
    let once = |_| {
        let cluster = Cluster::new(&programs(), &disks(), &["a", "b"], &Files::default()).unwrap();
        keepalived::start_with(&cluster, "a", "0.1", &addresses(count));
        wait_for_addresses(&cluster, "a", count);
        keepalived::start_with(&cluster, "b", "0.1", &addresses(count));
        let log = || std::fs::read_to_string(cluster.lab.room("b").join("log/beside.log")).unwrap_or_default();
        let is_backup =
            wait_until(DEADLINE, Duration::from_millis(100), || log().contains("BACKUP STATE").then_some(()));
        assert!(is_backup.is_some(), "{}", log());
        wait_for_addresses(&cluster, "b", 0);
        let began = now();
        cluster.lab.machine("a").unwrap().run(&["sh", "-c", "kill $(cat /run/keepalived.pid)"]).unwrap();
        millis(wait_for_addresses(&cluster, "b", count) - began)
    };
    median((0..runs().min(5)).map(once).collect())
}

fn measure(shape: &str, usual: [usize; 2], per_line: fn(usize) -> usize) {
    let _place = Place::take();
    let [few, many] = sizes(usual);
    let [short, long] = [few, many].map(|count| hearth_move(count, per_line(count)));
    let limit = MARGIN * many as f64 / few as f64;
    record_guard(&format!("planned move, {shape}: time for {many} addresses / for {few}"), long / short, limit);
    if KEEPALIVED.is_installed() {
        let (count, took) = if many <= KEEPALIVED_MAX { (many, long) } else { (few, short) };
        let guard = format!("planned move, {shape}: ms for {count} addresses; the limit is keepalived's time");
        record_guard(&guard, took, keepalived_move(count).round());
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn one_address_per_line() {
    measure("one address per line", [130, 1300], |_| 1);
}

/// The sizes are smaller, because the executor's work for one group grows with the square of its length.
#[test]
#[ignore = "needs root: ./run test"]
fn all_addresses_in_one_line() {
    measure("all in one line", [13, 130], |count| count);
}
