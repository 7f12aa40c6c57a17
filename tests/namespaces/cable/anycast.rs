//! Anycast addresses, which `everybody` lines configure. `real/routers.rs` tests them with routing daemons.

use crate::testbed::{ECHO_PORT, TIMEOUT, Testbed};
use hearth_lab::{ConfigFiles, wait_until};
use std::time::Duration;

const ANYCAST_LINE: &str =
    "everybody 192.0.2.54/32/lo IPv6addr::2001:db8::54/128/lo needs::test::!::-e::/mnt/ha.d/sick\n";

/// Waits until exactly these nodes have both addresses, and the others have neither.
#[track_caller]
fn await_holders(testbed: &Testbed, expected: &str) {
    let lab = &testbed.cluster.lab;
    let address_count = |node: &str| {
        let listing = lab.host(node).ok()?.run(&["ip", "-o", "addr", "show", "dev", "lo"]).unwrap();
        Some(["192.0.2.54/", "2001:db8::54/"].iter().filter(|ip| listing.contains(**ip)).count())
    };
    let expected_count = |node: &String| if expected.contains(node) { 2 } else { 0 };
    let is_as_expected = |node: &String| address_count(node).is_none_or(|actual| actual == expected_count(node));
    if wait_until(TIMEOUT, Duration::from_millis(20), || lab.host_names().iter().all(is_as_expected).then_some(()))
        .is_none()
    {
        testbed.fail(&format!("the addresses are not exactly on `{expected}`"));
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn every_healthy_node_has_the_address_with_or_without_quorum() {
    let mut files = ConfigFiles { haresources: ANYCAST_LINE.into(), ..ConfigFiles::default() };
    files.ha_cf.push_str("monitor 100ms needs\n");
    let mut testbed = Testbed::new(&["a", "b", "c"], files, ECHO_PORT);
    ["a", "b", "c"].into_iter().for_each(|node| testbed.cluster.start(node).unwrap());
    await_holders(&testbed, "abc");
    testbed.wait_for_status("a", "all nodes have the address", |status| {
        status.health == "ok" && status.summary.contains("192.0.2.54 is on a, b and c")
    });

    let failure_flag = testbed.cluster.lab.host_dir("b").join("ha.d/sick");
    std::fs::write(&failure_flag, "").unwrap();
    await_holders(&testbed, "ac");
    testbed.wait_for_status("a", "the withdrawal on b is reported", |status| {
        status.health == "degraded" && status.summary.contains("withdrawn on b: needs::test")
    });
    std::fs::remove_file(failure_flag).unwrap();
    testbed.run_command("c", &["node", "standby"]);
    await_holders(&testbed, "ab");
    testbed.run_command("a", &["node", "standby", "b"]);
    assert!(crate::apply::run_hearth(&testbed, "a", &["node", "standby"], 2).contains("last node that serves"));
    testbed.run_command("a", &["node", "online", "b"]);
    testbed.run_command("c", &["node", "online"]);
    await_holders(&testbed, "abc");

    let apply = |line: &str| {
        std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/haresources"), line).unwrap();
        testbed.cluster.run_hearth("a", &["apply", "--yes", "-d", "/mnt/ha.d"]).unwrap()
    };
    let refused = apply(&ANYCAST_LINE.replace("needs::test", "needs::tset"));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("fails on every online node"), "{refused:?}");
    assert!(crate::apply::run_hearth(&testbed, "a", &["reload"], 6).contains("fails on this node"));
    for (line, holders) in [("everybody 192.0.2.55/32/lo needs::true\n", ""), (ANYCAST_LINE, "abc")] {
        let applied = apply(line);
        assert!(applied.status.success(), "{applied:?}");
        await_holders(&testbed, holders);
    }
    let check = testbed.cluster.run_command("a", &["check", "-d", "/mnt/ha.d"]).unwrap().1;
    assert!(check.contains("Anycast of 192.0.2.54, 2001:db8::54: on every node that passes needs::test"), "{check}");

    testbed.cluster.lab.freeze("a").unwrap();
    await_holders(&testbed, "bc");
    testbed.cluster.lab.thaw("a").unwrap();
    await_holders(&testbed, "abc");
    testbed.run_command("b", &["stop"]);
    await_holders(&testbed, "ac");
    testbed.cluster.lab.power_off("c").unwrap();
    testbed.wait_for_status("a", "the quorum is lost", |status| !status.quorum);
    // Wait for longer than the address lifetime plus the kernel's delay in removing an address.
    testbed.observe_for(crate::testbed::ms(2500));
    await_holders(&testbed, "a");

    std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/sick"), "").unwrap();
    await_holders(&testbed, "");
}
