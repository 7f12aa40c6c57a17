//! Real daemons on a kernel that pretends to be Linux 4.18, where the address gate uses its fallback (R-LEASE-8,
//! R-LEASE-13).

use crate::freeze::measure_freeze_and_thaw;
use crate::providers::{await_probes, query_probe_port};
use crate::testbed::{
    ADDRESS_LINE, DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, TIMEOUT, Testbed, measure_fault, ms, programs,
};
use hearth_lab::{ConfigFiles, wait_until};
use std::time::Duration;

const FALLBACK_TABLES: [&str; 2] = ["table arp hearth-gate", "table inet hearth-gate"];

fn new_pair(haresources: &str) -> Testbed {
    Testbed::new_pair(ConfigFiles { haresources: haresources.into(), ..ConfigFiles::default() }, ECHO_PORT)
}

fn start_with_old_kernel(haresources: &str) -> Testbed {
    let mut testbed = new_pair(haresources);
    testbed.cluster.set_env("LD_PRELOAD", testbed.build_library("old_kernel", &[]));
    let testbed = testbed.start_all();
    await_tables(&testbed, "b", &FALLBACK_TABLES);
    testbed
}

fn await_tables(testbed: &Testbed, node: &str, expected: &[&str]) {
    let list = || testbed.cluster.lab.host(node).unwrap().run(&["nft", "list", "tables"]).unwrap();
    let matches =
        |list: String| list.lines().count() == expected.len() && expected.iter().all(|table| list.contains(table));
    if wait_until(TIMEOUT, Duration::from_millis(20), || matches(list()).then_some(())).is_none() {
        testbed.fail(&format!("{node} has these tables instead of {expected:?}:\n{}", list()));
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn frozen_owner_falls_silent_in_time_even_after_a_ruleset_flush() {
    let start_and_flush = || {
        let testbed = start_with_old_kernel(ADDRESS_LINE);
        testbed.cluster.lab.host("a").unwrap().run(&["nft", "flush", "ruleset"]).unwrap();
        await_tables(&testbed, "a", &FALLBACK_TABLES);
        testbed.wait_until_settled("a");
        testbed
    };
    measure_freeze_and_thaw(start_and_flush, "17 all processes frozen 5 x deadtime, fallback gate", DEADTIME + ms(100));
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_restarted_daemon_takes_over_the_tables_without_a_gap() {
    measure_fault("14 kill -9 of the daemon, restarted, fallback gate", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = start_with_old_kernel(ADDRESS_LINE);
        let from = testbed.cluster.lab.kill_daemon("a", false).unwrap();
        let sample = testbed.sample(from, testbed.observe_for(3 * DEADTIME));
        assert!(!sample.has_moved_from("a"), "{:?}", sample.ownership);
        (testbed, sample)
    });
}

/// Harm: an nftables table without an owner stays behind, and blocks a port or an address.
#[test]
#[ignore = "needs root: ./run test"]
fn the_probe_port_is_guarded_and_a_stopped_node_keeps_no_table() {
    let testbed = start_with_old_kernel("a 10.77.0.50/24/eth0 probe::61000\n");
    await_probes(&testbed, [Some(true), None]);

    testbed.run_command("a", &["stop"]);
    await_probes(&testbed, [None, Some(true)]);
    await_tables(&testbed, "a", &[]);

    testbed.cluster.lab.freeze("b").unwrap();
    testbed.observe_for(ms(1500));
    assert_eq!(query_probe_port(&testbed, "b"), None);
    testbed.cluster.lab.thaw("b").unwrap();
}

/// Harm: the address is silent, the status is healthy, and nothing moves.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_whose_gate_does_not_open_gives_up_its_address_and_is_no_backup() {
    let testbed = start_with_old_kernel(ADDRESS_LINE);
    let set_arp =
        |state| testbed.cluster.lab.host("a").unwrap().run(&["ip", "link", "set", "lo", "arp", state]).unwrap();
    set_arp("off");
    testbed.wait_until_served_by("b", hearth_lab::now());
    let names_gate = |status: &hearth_api::Status| status.health != "ok" && status.summary.contains("address gate");
    testbed.wait_for_status("b", "the status names the gate", names_gate);

    let drill = || testbed.cluster.run_hearth("a", &["drill", "--dry-run"]).unwrap().stdout;
    let has_failed_test =
        || String::from_utf8(drill()).unwrap().contains("the address gate does not open").then_some(());
    testbed.run_command("b", &["clear"]);
    assert!(wait_until(TIMEOUT, Duration::from_millis(200), has_failed_test).is_some());
    testbed.wait_for_status("b", "the readiness test names the gate", names_gate);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_kernel_without_netfilter_serves_and_reports_the_missing_gate() {
    let mut testbed = new_pair(ADDRESS_LINE);
    testbed.cluster.set_env("LD_PRELOAD", testbed.build_library("old_kernel", &["-DNO_NETFILTER"]));
    let testbed = testbed.start_all();
    assert!(testbed.cluster.log_tail("a", usize::MAX).contains("event=gate-broken"));
    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.wait_until_settled("b");
}

#[test]
#[ignore = "needs root: ./run test"]
fn check_and_drill_report_what_the_kernel_lacks() {
    let testbed = new_pair(ADDRESS_LINE);
    let run = |library: &str, arguments: &[&str]| {
        let mut command = testbed.cluster.lab.host("a").unwrap().command(programs().hearth);
        let output = command.env("LD_PRELOAD", library).args(arguments).output().unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    let check = |library: &str| {
        let (code, text) = run(library, &["check", "--json", "-d", "/mnt/ha.d"]);
        assert_eq!(code, Some(0), "{text}");
        ["fallback-gate", "no-gate", "until the kernel removes the virtual IP"].map(|part| text.contains(part))
    };

    assert_eq!(check(""), [false, false, false]);
    assert_eq!(check(&testbed.build_library("old_kernel", &["-DNO_NETFILTER"])), [false, true, true]);
    let old_kernel = testbed.build_library("old_kernel", &[]);
    assert_eq!(check(&old_kernel), [true, false, false]);

    let (code, text) = run(&old_kernel, &["withdraw", "eth0", "0"]);
    assert!(code == Some(2) && text.contains("netdev egress hook"), "{text}");
}
