//! Measures how the duration of a planned move grows with the number of addresses, and how long keepalived takes for
//! the same move. Both use their default timers.
//!
//! A move lasts from the operator's command until the kernel of the other node has every address.
//! `HEARTH_ADDRESSES=FEW,MANY` selects other sizes.

use super::{KEEPALIVED, keepalived};
use crate::figures::record_limit_check;
use crate::idle::cpu_ns;
use crate::slots::TestSlot;
use crate::testbed::{host_disk_root, programs, run_count};
use hearth_lab::{Cluster, ConfigFiles, millis, now, wait_until};
use std::collections::HashMap;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(300);
/// The margin over linear growth: ten times as many addresses may take twelve times as long.
const LINEAR_GROWTH_MARGIN: f64 = 1.2;
/// The largest size for the comparison. With 1,300 addresses in one instance, keepalived 2.2.7 does not add all of them.
const KEEPALIVED_MAX_ADDRESSES: usize = 1200;

fn address_counts(default_sizes: [usize; 2]) -> [usize; 2] {
    let Ok(text) = std::env::var("HEARTH_ADDRESSES") else { return default_sizes };
    let sizes = text.split_once(',').and_then(|(few, many)| Some([few.parse().ok()?, many.parse().ok()?]));
    sizes.expect("HEARTH_ADDRESSES is two numbers with a comma")
}

fn addresses(count: usize) -> Vec<String> {
    (0..count).map(|index| format!("10.77.{}.{}/16", 1 + index / 250, 1 + index % 250)).collect()
}

/// Returns the logs of both nodes. Of each event, only the first three lines are kept, because the lines for hundreds of
/// addresses would hide the cause of a failure.
fn condensed_logs(cluster: &Cluster) -> String {
    let condense = |node: &str| {
        let log = cluster.log_tail(node, usize::MAX);
        let mut counts = HashMap::new();
        let lines = log.lines().filter(|line| {
            let count = counts.entry(line.split(' ').find(|word| word.starts_with("event="))).or_insert(0);
            *count += 1;
            *count <= 3
        });
        format!("--- {node}\n{}\n", lines.collect::<Vec<_>>().join("\n"))
    };
    ["a", "b"].map(condense).concat()
}

/// Waits until a node has `count` virtual IPs, and returns the time.
fn wait_for_addresses(cluster: &Cluster, node: &str, count: usize) -> u64 {
    let count_addresses = || {
        let ips = nix::ifaddrs::getifaddrs()?.filter_map(|entry| Some(entry.address?.as_sockaddr_in()?.ip().octets()));
        Ok(ips.filter(|ip| ip[..2] == [10, 77] && ip[2] > 0).count())
    };
    let has_all = || cluster.lab.host(node).unwrap().in_network(count_addresses).unwrap() == count;

    // Listing all addresses takes about a millisecond per thousand, which must not slow the move.
    let poll_interval = Duration::from_micros(2000 + 15 * count as u64);
    let arrived_at = wait_until(TIMEOUT, poll_interval, || has_all().then(now));
    arrived_at.unwrap_or_else(|| panic!("{node} does not have {count} addresses\n{}", condensed_logs(cluster)))
}

/// Returns the processor time of all daemons so far, in nanoseconds.
fn daemons_cpu(cluster: &Cluster) -> u64 {
    let processes = ["a", "b"].into_iter().flat_map(|node| cluster.lab.host(node).unwrap().processes());
    processes.filter(|process| process.name == "hearthd").map(|process| cpu_ns(process.pid, None)).sum()
}

/// Waits until `owner` has all addresses, and the last move's announcements and packet relaying have ended.
fn wait_until_idle(cluster: &Cluster, owner: &str, count: usize) {
    let arrived_at = wait_for_addresses(cluster, owner, count);
    let idle = wait_until(TIMEOUT, Duration::from_millis(500), || {
        let status = cluster.status(owner).ok().filter(|_| now() - arrived_at > 2_000_000_000)?;
        let all_running = status.resources.iter().all(|resource| resource.state == "started");
        (all_running && status.nodes.iter().all(|node| node.state == "active")).then_some(())
    });
    assert!(idle.is_some(), "the cluster did not become idle\n{}", condensed_logs(cluster));
}

fn median(mut times: Vec<f64>) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}

/// Returns the median time of `hearth move --from` in milliseconds, with `per_line` addresses in each line of haresources.
fn median_hearth_move_ms(count: usize, per_line: usize) -> f64 {
    let line = |ips: &[String]| format!("a {}/eth0\n", ips.join("/eth0 "));
    let haresources = addresses(count).chunks(per_line).map(line).collect();
    let files = ConfigFiles { ha_cf: "initdead 60s\n".into(), haresources, ..ConfigFiles::default() };
    let cluster = Cluster::new(&programs(), &host_disk_root(), &["a", "b"], &files).unwrap();
    ["a", "b"].iter().for_each(|node| cluster.start(node).unwrap());
    wait_until_idle(&cluster, "a", count);

    let run_once = |run: usize| {
        let (from, to) = if run.is_multiple_of(2) { ("a", "b") } else { ("b", "a") };
        let (cpu, started_at) = (daemons_cpu(&cluster), now());
        let duration_ms = std::thread::scope(|scope| {
            scope.spawn(|| cluster.run_command(from, &["move", "--from", from]).unwrap());
            millis(wait_for_addresses(&cluster, to, count) - started_at)
        });

        let cpu = millis(daemons_cpu(&cluster) - cpu);
        println!(
            "{count} addresses, {per_line} per line: {duration_ms:.0} ms; both daemons used {cpu:.0} ms of processor time"
        );
        wait_until_idle(&cluster, to, count);
        duration_ms
    };

    median((0..run_count().min(5)).map(run_once).collect())
}

/// Returns the median duration of a move after the owner's keepalived is stopped, in milliseconds.
fn median_keepalived_move_ms(count: usize) -> f64 {
    let run_once = |_| {
        let cluster = Cluster::new(&programs(), &host_disk_root(), &["a", "b"], &ConfigFiles::default()).unwrap();
        keepalived::start_with_defaults(&cluster, "a", &addresses(count));
        wait_for_addresses(&cluster, "a", count);

        keepalived::start_with_defaults(&cluster, "b", &addresses(count));
        let log = || std::fs::read_to_string(cluster.lab.host_dir("b").join("log/beside.log")).unwrap_or_default();
        let is_backup =
            wait_until(TIMEOUT, Duration::from_millis(100), || log().contains("BACKUP STATE").then_some(()));
        assert!(is_backup.is_some(), "{}", log());
        wait_for_addresses(&cluster, "b", 0);
        // A backup that has only just started would miss the owner's last advert, and wait for its timeout instead.
        wait_until(Duration::from_secs(2), Duration::from_secs(1), || None::<()>);

        let started_at = now();
        cluster.lab.host("a").unwrap().run(&["sh", "-c", "kill $(cat /run/keepalived.pid)"]).unwrap();
        millis(wait_for_addresses(&cluster, "b", count) - started_at)
    };
    median((0..run_count().min(5)).map(run_once).collect())
}

fn measure_move_scaling(shape: &str, default_sizes: [usize; 2], per_line: fn(usize) -> usize) {
    let _slot = TestSlot::acquire();
    let [few, many] = address_counts(default_sizes);
    let [few_ms, many_ms] = [few, many].map(|count| median_hearth_move_ms(count, per_line(count)));

    let limit = LINEAR_GROWTH_MARGIN * many as f64 / few as f64;
    record_limit_check(
        &format!("planned move, {shape}: time for {many} addresses / for {few}"),
        many_ms / few_ms,
        limit,
    );
    for (count, duration_ms) in [(few, few_ms), (many, many_ms)] {
        if KEEPALIVED.is_installed() && count <= KEEPALIVED_MAX_ADDRESSES {
            let guard = format!("planned move, {shape}: ms for {count} addresses; the limit is keepalived's time");
            record_limit_check(&guard, duration_ms, median_keepalived_move_ms(count).round());
        }
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn one_address_per_line() {
    measure_move_scaling("one address per line", [120, 1200], |_| 1);
}

#[test]
#[ignore = "needs root: ./run test"]
fn all_addresses_in_one_line() {
    measure_move_scaling("all in one line", [120, 1200], |count| count);
}
