//! `needs::`, `prefers::`, `notify::`, delayed failback, and what else moves with an address, under a client.

use crate::bench::{Bench, PATIENCE, UDP, ms};
use hearth_control::{AttributeOf, AttributeView, Status};
use hearth_lab::{Files, now, wait_until};
use std::time::Duration;

const FAST: &str = "monitor 100ms needs\nfall 2\nrise 2\n";
/// Passes unless `/mnt/ha.d/sick` exists on the node.
const WELL: &str = "test::!::-e::/mnt/ha.d/sick";
const HOOK: &str = "#!/bin/sh\necho \"$*\" >>/mnt/ha.d/calls\n[ ! -e /mnt/ha.d/broken ] || { rm /mnt/ha.d/broken; echo 'no such table' >&2; exit 3; }\n";

fn cold(line: &str, ha_cf: &str) -> Bench {
    let shipped = ["IProute", "IPrule", "shellfuncs"].map(|name| {
        let path = format!("{}/resources/heartbeat/{name}", env!("CARGO_MANIFEST_DIR"));
        (name.to_owned(), std::fs::read_to_string(path).unwrap())
    });
    let scripts = shipped.into_iter().chain([("hook".to_owned(), HOOK.to_owned())]).collect();
    let mut files = Files { haresources: format!("a {line}\n"), scripts, ..Files::default() };
    files.ha_cf.push_str(ha_cf);
    Bench::cold(files, UDP)
}

fn sh(bench: &Bench, node: &str, script: &str) -> String {
    bench
        .cluster
        .lab
        .machine(node)
        .unwrap()
        .run(&["sh", "-c", script])
        .unwrap_or_else(|error| bench.fail(&format!("{error:#}")))
}

fn set(bench: &Bench, node: &str, file: &str, exists: bool) -> u64 {
    let (path, at) = (bench.cluster.lab.room(node).join("ha.d").join(file), now());
    if exists { std::fs::write(path, "") } else { std::fs::remove_file(path) }.unwrap();
    at
}

fn await_summary(bench: &Bench, node: &str, text: &str) {
    bench.wait(node, text, |status| status.summary.contains(text));
}

/// Waits until the hook of `node` has been told exactly these states.
#[track_caller]
fn await_calls(bench: &Bench, node: &str, expected: &str) {
    let calls = || {
        let text = std::fs::read_to_string(bench.cluster.lab.room(node).join("ha.d/calls")).unwrap_or_default();
        text.lines().filter_map(|line| line.split(' ').nth_back(1)).collect::<Vec<_>>().join(" ")
    };
    if wait_until(PATIENCE, Duration::from_millis(10), || (calls() == expected).then_some(())).is_none() {
        bench.fail(&format!("{node} was told `{}`, not `{expected}`", calls()));
    }
}

/// Harm: the address stays with a dead proxy, or moves to a node whose proxy is dead too.
#[test]
#[ignore = "needs root: ./run test"]
fn the_address_follows_a_required_check() {
    let bench = cold(&format!("10.77.0.50/24/eth0 needs::{WELL}"), FAST).warm();
    let began = set(&bench, "b", "sick", true);
    await_summary(&bench, "a", "There is no standby: b fails the check needs::test");
    assert!(!bench.cluster.hearth("a", &["standby"]).unwrap().status.success());
    assert!(!bench.cluster.hearth("a", &["node", "standby"]).unwrap().status.success());
    set(&bench, "b", "sick", false);
    await_summary(&bench, "a", "every node is online");

    bench.served_by("b", set(&bench, "a", "sick", true));
    await_summary(&bench, "b", "a fails the check");
    set(&bench, "b", "sick", true);
    bench.wait("a", "the group is stopped", |status| status.groups[0].node.is_none() && status.health == "failed");
    bench.served_by("a", set(&bench, "a", "sick", false));
    assert_eq!(bench.sample(began, now()).owners.two, 0);
}

/// Harm: an upgrade of the daemon moves the address, because its checks have no result yet.
#[test]
#[ignore = "needs root: ./run test"]
fn a_restarted_daemon_moves_nothing_and_calls_no_hook() {
    let bench = cold(&format!("10.77.0.50/24/eth0 needs::{WELL} notify::/mnt/ha.d/resource.d/hook"), FAST).warm();
    await_calls(&bench, "a", "BACKUP MASTER");
    let began = now();
    for node in ["a", "b"] {
        let machine = bench.cluster.lab.machine(node).unwrap();
        let daemon = machine.processes().into_iter().filter(|it| it.name == "hearthd").max_by_key(|it| it.pid).unwrap();
        machine.signal(&daemon, nix::sys::signal::Signal::SIGKILL).unwrap();
        bench.settled("a");
    }
    assert!(!bench.sample(began, now()).has_left("a"));
    bench.order("a", &["standby"]);
    await_calls(&bench, "a", "BACKUP MASTER BACKUP");
    await_calls(&bench, "b", "BACKUP MASTER");
}

/// Harm: the node whose check returns first gets the group, and keeps it without `auto_failback`.
#[test]
#[ignore = "needs root: ./run test"]
fn the_first_start_waits_for_the_checks_of_all_nodes() {
    for kind in ["needs", "prefers"] {
        let bench = cold(&format!("10.77.0.50/24/eth0 {kind}::/mnt/ha.d/slow"), "");
        for (node, seconds) in [("a", "0.7"), ("b", "0")] {
            let script = format!("printf '#!/bin/sh\\nsleep {seconds}\\n' >/mnt/ha.d/slow; chmod +x /mnt/ha.d/slow");
            sh(&bench, node, &script);
        }
        let began = now();
        ["a", "b"].iter().for_each(|node| bench.cluster.start(node).unwrap());
        bench.settled("a");
        assert_eq!(bench.sample(began, now()).owners.order(), ["a"]);
    }
}

/// Harm: the address waits for the next interval although the process has exited.
#[test]
#[ignore = "needs root: ./run test"]
fn the_exit_of_a_process_counts_at_once() {
    let bench = cold("10.77.0.50/24/eth0 needs::process:proxy", "monitor 1000s needs\nfall 5\n");
    let start = "ln -s $(command -v sleep) /mnt/ha.d/proxy; /mnt/ha.d/proxy infinity >/dev/null 2>&1 & echo $!";
    let pids = ["a", "b"].map(|node| sh(&bench, node, start));
    let bench = bench.warm();
    let killed = now();
    sh(&bench, "a", &format!("kill {}", pids[0].trim()));
    bench.served_by("b", killed);
}

/// Harm: a group leaves for a node that is no better, or stops although a preferred check is not required.
#[test]
#[ignore = "needs root: ./run test"]
fn a_preferred_check_moves_only_to_a_better_node() {
    let bench = cold(&format!("10.77.0.50/24/eth0 prefers::{WELL}"), "monitor 100ms prefers\n").warm();
    bench.order("a", &["clear"]);
    bench.served_by("b", set(&bench, "a", "sick", true));
    bench.settled("b");
    let since = set(&bench, "b", "sick", true);
    let failures = |status: &Status| status.attributes.iter().filter(|it| it.value.starts_with("no")).count();
    bench.wait("a", "both checks fail", |status| failures(status) == 2);
    assert!(!bench.sample(since, bench.watch(ms(300))).has_left("b"));
    bench.served_by("a", set(&bench, "a", "sick", false));
}

/// Harm: the address returns to a node the moment that its proxy is up, and leaves again with the next failure.
#[test]
#[ignore = "needs root: ./run test"]
fn failback_waits_for_its_delay() {
    let bench = cold(&format!("10.77.0.50/24/eth0 needs::{WELL}"), &format!("{FAST}auto_failback on 2s\n")).warm();
    bench.order("a", &["clear"]);
    bench.served_by("b", set(&bench, "a", "sick", true));
    let recovered = set(&bench, "a", "sick", false);
    assert!(bench.served_by("a", recovered) - recovered >= ms(2000));
}

/// Harm: the address stays with a dead proxy, because an operator once moved it there.
#[test]
#[ignore = "needs root: ./run test"]
fn a_move_lasts_until_a_check_begins_to_fail() {
    let bench = cold(&format!("10.77.0.50/24/eth0 prefers::{WELL}"), "monitor 100ms prefers\n").warm();
    let await_result = |node: &str, passes: bool| {
        let is_reported = |it: &AttributeView| {
            it.of == AttributeOf::Run { node: node.to_owned() } && !it.waits && (it.value == "yes") == passes
        };
        for viewer in ["a", "b"] {
            bench.wait(viewer, "the result is agreed", |status| status.attributes.iter().any(is_reported));
        }
    };
    set(&bench, "b", "sick", true);
    await_result("b", false);
    bench.order("a", &["standby"]);
    // A sample reaches back a little, so it must not begin at the moment of the move.
    bench.settled("b");
    assert!(!bench.sample(now(), bench.watch(ms(500))).has_left("b"), "the operator has accepted that failure");
    set(&bench, "b", "sick", false);
    await_result("b", true);
    bench.served_by("a", set(&bench, "b", "sick", true));
    assert!(bench.cluster.status("a").unwrap().groups[0].asked.is_empty());
}

/// Harm: a failback or a drill pins the group, so that its checks no longer move it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_failback_and_a_drill_leave_no_move_in_effect() {
    let bench = cold("10.77.0.50/24/eth0", "").warm();
    let await_no_move = |what: &str| {
        bench.wait("a", what, |it| it.groups[0].asked.is_empty() && it.groups[0].node.as_deref() == Some("a"));
    };
    bench.order("a", &["standby"]);
    bench.order("a", &["failback"]);
    await_no_move("the failback has ended");
    bench.order("a", &["standby"]);
    bench.order("a", &["takeover"]);
    bench.settled("a");
    let drill = ["drill", "10.77.0.50", "--yes", "--keep", "/mnt/drills"];
    bench.order("a", &drill);
    bench.settled("a");
    assert_eq!(bench.cluster.status("a").unwrap().groups[0].asked, ["a"], "the drill restores the earlier move");
    bench.order("a", &["failback"]);
    await_no_move("the failback has ended the move");
    bench.order("a", &drill);
    await_no_move("the drill has ended");
}

/// Harm: an owner that has lost its standby keeps the address although its database is no longer the leader.
#[test]
#[ignore = "needs root: ./run test"]
fn a_required_check_acts_without_a_quorum() {
    let mut bench = cold(&format!("10.77.0.50/24/eth0 needs::{WELL}"), &format!("{FAST}unfenced_takeover no\n")).warm();
    bench.cluster.lab.power_off("b").unwrap();
    bench.wait("a", "there is no quorum", |status| !status.quorum);
    set(&bench, "a", "sick", true);
    let is_down = |status: &Status| status.health == "failed" && status.groups[0].reason.contains("a fails the check");
    bench.wait("a", "the address is gone", |status| is_down(status) && !sh(&bench, "a", "ip address").contains(".50/"));
    bench.served_by("a", set(&bench, "a", "sick", false));
}

/// Harm: the group starts on, or waits for, a node whose check has never passed since its boot.
#[test]
#[ignore = "needs root: ./run test"]
fn no_result_outlasts_a_power_failure() {
    for kind in ["needs", "prefers"] {
        let ha_cf = format!("monitor 100ms {kind}\nfall 100\n");
        let mut bench = cold(&format!("10.77.0.50/24/eth0 {kind}::{WELL}"), &ha_cf).warm();
        bench.order("a", &["clear"]);
        ["a", "b"].iter().for_each(|node| bench.cluster.lab.machine(node).unwrap().freeze().unwrap());
        ["a", "b"].iter().for_each(|node| _ = bench.cluster.lab.power_off(node).unwrap());
        ["a", "b"].iter().for_each(|node| bench.cluster.lab.power_on(node).unwrap());
        set(&bench, "a", "sick", true);
        ["a", "b"].iter().for_each(|node| bench.cluster.start(node).unwrap());
        bench.wait("b", "b has the group", |it| it.groups.iter().any(|it| it.node.as_deref() == Some("b")));
        let timeline = String::from_utf8(bench.cluster.hearth("a", &["timeline"]).unwrap().stdout).unwrap();
        let since_boot = timeline.rsplit("hearthd started").next().unwrap();
        assert!(!since_boot.contains("has failed"), "b has waited for `fall` failures:\n{timeline}");
        assert!(kind == "prefers" || !since_boot.contains("eth0: starting"), "{timeline}");
    }
}

/// Harm: a hook misses a change, gets two out of order, or fails unnoticed.
#[test]
#[ignore = "needs root: ./run test"]
fn hooks_are_told_every_change_in_order() {
    let line = format!("10.77.0.50/24/eth0 name::web needs::{WELL} notify::/mnt/ha.d/resource.d/hook::own");
    let bench = cold(&line, FAST).warm();
    await_calls(&bench, "a", "BACKUP MASTER");
    assert_eq!(sh(&bench, "b", "cat /mnt/ha.d/calls").trim(), "own INSTANCE web BACKUP 99");
    set(&bench, "a", "sick", true);
    await_calls(&bench, "a", "BACKUP MASTER FAULT");
    set(&bench, "a", "broken", true);
    set(&bench, "a", "sick", false);
    await_calls(&bench, "a", "BACKUP MASTER FAULT BACKUP");
    // The call has failed, and is repeated.
    await_calls(&bench, "a", "BACKUP MASTER FAULT BACKUP BACKUP");
    bench.order("b", &["stop"]);
    await_calls(&bench, "a", "BACKUP MASTER FAULT BACKUP BACKUP MASTER");
    await_calls(&bench, "b", "BACKUP MASTER STOP");
    let timeline = String::from_utf8(bench.cluster.hearth("a", &["timeline"]).unwrap().stdout).unwrap();
    assert!(timeline.contains("failed for web BACKUP") && timeline.contains("no such table"), "{timeline}");
}

/// Harm: `hearth apply` of a mistyped check stops the group on all nodes.
#[test]
#[ignore = "needs root: ./run test"]
fn a_new_check_that_passes_nowhere_is_refused() {
    let (bench, since) = (cold("10.77.0.50/24/eth0", "").warm(), now());
    let apply = |check: &str| {
        let line = format!("a 10.77.0.50/24/eth0 needs::{check}\n");
        std::fs::write(bench.cluster.lab.room("a").join("ha.d/haresources"), line).unwrap();
        bench.cluster.hearth("a", &["apply", "--yes", "-d", "/mnt/ha.d"]).unwrap()
    };
    let refused = apply("process:haprxy");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("fails on every online node"), "{refused:?}");
    let applied = apply(WELL);
    assert!(String::from_utf8_lossy(&applied.stdout).contains("nothing starts, stops or moves"), "{applied:?}");
    bench.settled("a");
    assert!(!bench.sample(since, now()).has_left("a"));
    bench.served_by("b", set(&bench, "a", "sick", true));
}

/// Harm: the group stays for a minute on a node where nothing could be restarted.
#[test]
#[ignore = "needs root: ./run test"]
fn a_check_with_nothing_to_restart_moves_the_group() {
    let bench = cold(&format!("10.77.0.50/24/eth0 check::{WELL}"), "monitor 100ms check\n").warm();
    bench.served_by("b", set(&bench, "a", "sick", true));
}

/// Harm: clients see another MAC address after a move, or a route stays behind.
#[test]
#[ignore = "needs root: ./run test"]
fn a_virtual_mac_routes_and_rules_move_with_the_address() {
    let line = "VirtualMAC::vmac5::eth0::00:00:5e:00:01:05 10.77.0.50/32/vmac5 IProute::192.0.2.0/24::via::10.77.0.9::table::7 \
                IPrule::from::192.0.2.7::table::7 IProute::[2001:db8::]/64::dev::eth0";
    let (bench, began) = (cold(line, "").warm(), now());
    let listed =
        "ip -o link show type macvlan; ip route show table all proto 106; ip rule show | sed -n '/proto 106/p'";
    let lines = |node| sh(&bench, node, listed).lines().count();
    for (from, to) in [("a", "b"), ("b", "a")] {
        assert_eq!((lines(from), lines(to)), (4, 0), "{}", sh(&bench, from, listed));
        let neighbour = bench.cluster.lab.client().run(&["ip", "neighbour", "show", "10.77.0.50"]).unwrap();
        assert!(neighbour.contains("00:00:5e:00:01:05"), "{neighbour}");
        bench.served_by(to, bench.order(from, &["standby"]));
    }
    let frozen = now();
    bench.cluster.lab.machine("a").unwrap().freeze().unwrap();
    bench.served_by("b", frozen);
    assert!(bench.sample(began, bench.watch(ms(500))).owners.order().ends_with(&["b"]));
    bench.cluster.lab.machine("a").unwrap().thaw();
    bench.wait("b", "a has stopped its copy", |_| lines("a") == 0);
}
