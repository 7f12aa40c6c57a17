//! Runs the tests of nftables and of source addresses again, with a preloaded library that emulates Linux 4.18
//! (R-LEASE-8).

use std::process::Command;

/// The environment variable that is set for tests which run with the emulated old kernel.
pub const EXPECT_FALLBACK: &str = "HEARTH_TEST_FALLBACK";

/// Runs the selected tests with the library that is compiled with `flags`, and returns their report.
fn run_tests(name: &str, flags: &[&str], selection: &[&str]) -> String {
    let library = format!("{}/{name}.so", env!("CARGO_TARGET_TMPDIR"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/namespaces/cable/old_kernel.c");
    let compiled = Command::new("cc").args(["-shared", "-fPIC", "-O1", "-o", &library, source]).args(flags).status();
    assert!(compiled.unwrap().success());
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--include-ignored", "--test-threads=1"])
        .args(selection)
        .envs([("LD_PRELOAD", library.as_str()), (EXPECT_FALLBACK, "1")])
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{report}");
    report
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_gate_and_the_relay_work_without_the_egress_hook_and_table_owners() {
    let tests = [
        "gate::",
        "gate_updates::",
        "ipv6::",
        "relay::",
        "source::",
        "virtual_mac::",
        "probes::an_owner_responds_only",
        "probes::announcements",
    ];
    // Skip the two tests that need table owners and per-interface chains, which the old kernel lacks.
    let skipped = ["--skip=a_flush_of_all_rules", "--skip=new_interfaces_get_chains"];
    let report = run_tests("net-old-kernel", &[], &[&tests[..], &skipped].concat());
    assert!(report.contains("a_killed_owner_is_silent_by_the_end_of_its_lease ... ok"), "{report}");
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_fallback_gate_loads_from_a_saved_rule_set() {
    let report = run_tests(
        "net-dynamic-sets",
        &["-DDYNAMIC_SETS"],
        &["saved::the_gate", "saved::a_saved_gate", "saved::the_table_of_a_planned_move"],
    );
    assert!(report.contains("4 passed"), "{report}");
}
