//! Addresses of `everybody` lines. `real/routers.rs` runs them with routing daemons.

use crate::bench::{Bench, PATIENCE, UDP};
use hearth_lab::{Files, wait_until};
use std::time::Duration;

const LINE: &str = "everybody 192.0.2.54/32/lo IPv6addr::2001:db8::54/128/lo needs::test::!::-e::/mnt/ha.d/sick\n";

/// Waits until exactly these nodes have both addresses, and the others have neither.
#[track_caller]
fn await_holders(bench: &Bench, expected: &str) {
    let lab = &bench.cluster.lab;
    let count = |node: &str| {
        let listed = lab.machine(node).ok()?.run(&["ip", "-o", "addr", "show", "dev", "lo"]).unwrap();
        Some(["192.0.2.54/", "2001:db8::54/"].iter().filter(|ip| listed.contains(**ip)).count())
    };
    let is_right = |node: &String| count(node).is_none_or(|count| count == if expected.contains(node) { 2 } else { 0 });
    if wait_until(PATIENCE, Duration::from_millis(20), || lab.names().iter().all(is_right).then_some(())).is_none() {
        bench.fail(&format!("the addresses are not exactly on `{expected}`"));
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn every_fit_node_has_the_address_with_or_without_a_quorum() {
    let mut files = Files { haresources: LINE.into(), ..Files::default() };
    files.ha_cf.push_str("monitor 100ms needs\n");
    let mut bench = Bench::of(&["a", "b", "c"], files, UDP);
    ["a", "b", "c"].into_iter().for_each(|node| bench.cluster.start(node).unwrap());
    await_holders(&bench, "abc");
    bench.wait("a", "all serve", |it| it.health == "ok" && it.summary.contains("192.0.2.54 is on a, b and c"));

    let sick = bench.cluster.lab.room("b").join("ha.d/sick");
    std::fs::write(&sick, "").unwrap();
    await_holders(&bench, "ac");
    bench.wait("a", "b is named", |it| it.health == "degraded" && it.summary.contains("withdrawn on b: needs::test"));
    std::fs::remove_file(sick).unwrap();
    bench.order("c", &["node", "standby"]);
    await_holders(&bench, "ab");
    bench.order("c", &["node", "online"]);
    await_holders(&bench, "abc");

    let apply = |line: &str| {
        std::fs::write(bench.cluster.lab.room("a").join("ha.d/haresources"), line).unwrap();
        bench.cluster.hearth("a", &["apply", "--yes", "-d", "/mnt/ha.d"]).unwrap()
    };
    let refused = apply(&LINE.replace("needs::test", "needs::tset"));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("fails on every online node"), "{refused:?}");
    for (line, holders) in [("everybody 192.0.2.55/32/lo needs::true\n", ""), (LINE, "abc")] {
        let applied = apply(line);
        assert!(applied.status.success(), "{applied:?}");
        await_holders(&bench, holders);
    }
    let check = bench.cluster.order("a", &["check", "-d", "/mnt/ha.d"]).unwrap().1;
    assert!(check.contains("Anycast of 192.0.2.54, 2001:db8::54: on every node that passes needs::test"), "{check}");

    bench.cluster.lab.freeze("a").unwrap();
    await_holders(&bench, "bc");
    bench.cluster.lab.thaw("a").unwrap();
    await_holders(&bench, "abc");
    bench.order("b", &["stop"]);
    await_holders(&bench, "ac");
    bench.cluster.lab.power_off("c").unwrap();
    bench.wait("a", "the quorum is lost", |status| !status.quorum);
    // Longer than a lifetime and the kernel's delay in removing an address.
    bench.watch(crate::bench::ms(2500));
    await_holders(&bench, "a");

    std::fs::write(bench.cluster.lab.room("a").join("ha.d/sick"), "").unwrap();
    await_holders(&bench, "");
}
