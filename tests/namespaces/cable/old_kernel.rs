//! Real daemons on a kernel that seems to be Linux 4.18, where the address gate uses its fallback (R-LEASE-8, R-LEASE-13).

use crate::bench::{ADDRESS_LINE, Bench, DEADTIME, NONE, PATIENCE, UDP, ms, programs, row};
use crate::freeze::frozen;
use crate::providers::{await_probes, probe};
use hearth_lab::{Files, wait_until};
use std::time::Duration;

const FALLBACK_TABLES: [&str; 2] = ["table arp hearth-gate", "table inet hearth-gate"];

fn cold_pair(haresources: &str) -> Bench {
    Bench::cold(Files { haresources: haresources.into(), ..Files::default() }, UDP)
}

fn pair(haresources: &str) -> Bench {
    let mut bench = cold_pair(haresources);
    bench.cluster.set_variable("LD_PRELOAD", bench.build_library("old_kernel", &[]));
    let bench = bench.warm();
    await_tables(&bench, "b", &FALLBACK_TABLES);
    bench
}

fn await_tables(bench: &Bench, node: &str, expected: &[&str]) {
    let list = || bench.cluster.lab.machine(node).unwrap().run(&["nft", "list", "tables"]).unwrap();
    let matches = |list: String| list.lines().count() == expected.len() && expected.iter().all(|it| list.contains(it));
    if wait_until(PATIENCE, Duration::from_millis(20), || matches(list()).then_some(())).is_none() {
        bench.fail(&format!("{node} has these tables instead of {expected:?}:\n{}", list()));
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_frozen_owner_is_silent_in_time_even_after_a_flush() {
    let flushed = || {
        let bench = pair(ADDRESS_LINE);
        bench.cluster.lab.machine("a").unwrap().run(&["nft", "flush", "ruleset"]).unwrap();
        await_tables(&bench, "a", &FALLBACK_TABLES);
        bench.settled("a");
        bench
    };
    frozen(flushed, "17 all processes frozen 5 x deadtime, fallback gate", DEADTIME + ms(100));
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_restarted_daemon_takes_over_the_tables_without_a_gap() {
    row("14 kill -9 of the daemon, restarted, fallback gate", NONE, || {
        let bench = pair(ADDRESS_LINE);
        let from = bench.cluster.lab.kill_daemon("a", false).unwrap();
        let sample = bench.sample(from, bench.watch(3 * DEADTIME));
        assert!(!sample.has_left("a"), "{:?}", sample.owners);
        (bench, sample)
    });
}

/// Harm: a table without an owner stays behind, and blocks a port or an address.
#[test]
#[ignore = "needs root: ./run test"]
fn the_probe_port_is_guarded_and_a_stopped_node_keeps_no_table() {
    let bench = pair("a 10.77.0.50/24/eth0 probe::61000\n");
    await_probes(&bench, [Some(true), None]);
    bench.order("a", &["stop"]);
    await_probes(&bench, [None, Some(true)]);
    await_tables(&bench, "a", &[]);
    bench.cluster.lab.freeze("b").unwrap();
    bench.watch(ms(1500));
    assert_eq!(probe(&bench, "b"), None);
    bench.cluster.lab.thaw("b").unwrap();
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_kernel_without_netfilter_serves_and_reports_the_missing_gate() {
    let mut bench = cold_pair(ADDRESS_LINE);
    bench.cluster.set_variable("LD_PRELOAD", bench.build_library("old_kernel", &["-DNO_NETFILTER"]));
    let bench = bench.warm();
    assert!(bench.cluster.log("a", usize::MAX).contains("event=gate-broken"));
    bench.order("a", &["standby"]);
    bench.settled("b");
}

#[test]
#[ignore = "needs root: ./run test"]
fn check_and_drill_report_what_the_kernel_lacks() {
    let bench = cold_pair(ADDRESS_LINE);
    let run = |library: &str, arguments: &[&str]| {
        let mut command = bench.cluster.lab.machine("a").unwrap().command(programs().hearth);
        let output = command.env("LD_PRELOAD", library).args(arguments).output().unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    let check = |library: &str| {
        let (code, text) = run(library, &["check", "--json", "-d", "/mnt/ha.d"]);
        assert_eq!(code, Some(0), "{text}");
        ["fallback-gate", "no-gate", "until the kernel removes the virtual IP"].map(|part| text.contains(part))
    };
    assert_eq!(check(""), [false, false, false]);
    assert_eq!(check(&bench.build_library("old_kernel", &["-DNO_NETFILTER"])), [false, true, true]);
    let old = bench.build_library("old_kernel", &[]);
    assert_eq!(check(&old), [true, false, false]);
    let (code, text) = run(&old, &["withdraw", "eth0", "0"]);
    assert!(code == Some(2) && text.contains("netdev egress hook"), "{text}");
}
