//! Tests `needs::`, `prefers::`, `notify::`, delayed failback, and the resources that move with an address, while a
//! client uses the service.

use crate::apply::SERVER_SCRIPT;
use crate::testbed::{ECHO_PORT, TIMEOUT, Testbed, ms};
use hearth_api::{AttributeScope, AttributeView, Status};
use hearth_lab::{ConfigFiles, Net, now, wait_until};
use nix::sys::socket::{setsockopt, sockopt::ReceiveTimeout};
use nix::sys::time::TimeVal;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

const FAST_CHECK_CONFIG: &str = "monitor 100ms needs\nfall 2\nrise 2\n";
/// A check that passes unless `/mnt/ha.d/sick` exists on the node.
const HEALTH_CHECK: &str = "test::!::-e::/mnt/ha.d/sick";
/// A hook that fails once after `broken` was created. It logs its call last, so that the flag can affect only later calls.
const HOOK_SCRIPT: &str = r#"#!/bin/sh
code=0
[ ! -e /mnt/ha.d/broken ] || { rm /mnt/ha.d/broken; echo 'no such table' >&2; code=3; }
echo "$*" >>/mnt/ha.d/calls
exit $code
"#;

pub fn new_pair(line: &str, ha_cf: &str) -> Testbed {
    let shipped = ["IProute", "IPrule", "IPsrcaddr", "shellfuncs"].map(|name| {
        let path = format!("{}/resources/heartbeat/{name}", env!("CARGO_MANIFEST_DIR"));
        (name.to_owned(), std::fs::read_to_string(path).unwrap())
    });
    let own = [("hook", HOOK_SCRIPT), ("server", SERVER_SCRIPT)].map(|(name, text)| (name.to_owned(), text.to_owned()));
    let scripts = shipped.into_iter().chain(own).collect();
    let mut files = ConfigFiles { haresources: format!("a {line}\n"), scripts, ..ConfigFiles::default() };
    files.ha_cf.push_str(ha_cf);
    Testbed::new_pair(files, ECHO_PORT)
}

fn run_shell(testbed: &Testbed, node: &str, script: &str) -> String {
    let host = testbed.cluster.lab.host(node).unwrap();
    host.run(&["sh", "-c", script]).unwrap_or_else(|error| testbed.fail(&format!("{error:#}")))
}

/// Creates or removes a flag file in the node's ha.d. Returns the time just before the change.
fn set_flag(testbed: &Testbed, node: &str, file: &str, exists: bool) -> u64 {
    let (path, at) = (testbed.cluster.lab.host_dir(node).join("ha.d").join(file), now());
    if exists { std::fs::write(path, "") } else { std::fs::remove_file(path) }.unwrap();
    at
}

fn await_summary(testbed: &Testbed, node: &str, text: &str) {
    testbed.wait_for_status(node, text, |status| status.summary.contains(text));
}

/// Waits until the hook of `node` has been called with exactly these states.
#[track_caller]
fn await_calls(testbed: &Testbed, node: &str, expected: &str) {
    let calls = || {
        let text = std::fs::read_to_string(testbed.cluster.lab.host_dir(node).join("ha.d/calls")).unwrap_or_default();
        text.lines().filter_map(|line| line.split(' ').nth_back(1)).collect::<Vec<_>>().join(" ")
    };
    if wait_until(TIMEOUT, Duration::from_millis(10), || (calls() == expected).then_some(())).is_none() {
        testbed.fail(&format!("the hook on {node} received `{}`, not `{expected}`", calls()));
    }
}

/// Harm: the address stays with a dead proxy, or moves to a node whose proxy is dead too.
#[test]
#[ignore = "needs root: ./run test"]
fn the_address_follows_a_required_check() {
    let testbed = new_pair(&format!("10.77.0.50/24/eth0 needs::{HEALTH_CHECK}"), FAST_CHECK_CONFIG).start_all();
    let started_at = set_flag(&testbed, "b", "sick", true);
    await_summary(&testbed, "a", "There is no backup node: b fails the check needs::test");
    assert!(!testbed.cluster.run_hearth("a", &["move", "--from", "a"]).unwrap().status.success());
    assert!(!testbed.cluster.run_hearth("a", &["node", "standby"]).unwrap().status.success());
    set_flag(&testbed, "b", "sick", false);
    await_summary(&testbed, "a", "every node is online");

    testbed.wait_until_served_by("b", set_flag(&testbed, "a", "sick", true));
    await_summary(&testbed, "b", "a fails the check");
    set_flag(&testbed, "b", "sick", true);
    testbed.wait_for_status("a", "the group is stopped", |status| {
        status.groups[0].node.is_none() && status.health == "failed"
    });
    testbed.wait_until_served_by("a", set_flag(&testbed, "a", "sick", false));
    assert_eq!(testbed.sample(started_at, now()).ownership.overlap, 0);
}

/// Answers every request on port 8008 of a node with the returned status, until that is dropped.
fn serve_role(testbed: &Testbed, node: &str, status: u16) -> Arc<AtomicU16> {
    let listen = || Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 8008))?);
    let listener = testbed.cluster.lab.host(node).unwrap().in_network(listen).unwrap();
    // The timeout of `accept` lets the thread notice its end.
    setsockopt(&listener, ReceiveTimeout, &TimeVal::new(1, 0)).unwrap();
    let status = Arc::new(AtomicU16::new(status));
    let shared = Arc::downgrade(&status);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Some(status) = shared.upgrade().map(|status| status.load(Ordering::Relaxed)) else { return };
            let Ok(mut stream) = stream else { continue };
            let _ = stream.read(&mut [0; 1024]);
            let _ = write!(stream, "HTTP/1.1 {status} Role\r\nContent-Length: 0\r\n\r\n");
        }
    });
    status
}

/// Harm: a cluster that follows Patroni is always degraded, or is healthy with a broken replica or two primaries.
#[test]
#[ignore = "needs root: ./run test"]
fn a_check_for_the_primary_is_healthy_on_exactly_one_node() {
    let testbed = new_pair("10.77.0.50/24/eth0 needs::http://127.0.0.1:8008/primary", FAST_CHECK_CONFIG);
    let (a, b) = (serve_role(&testbed, "a", 200), serve_role(&testbed, "b", 503));
    let testbed = testbed.start_all();
    let await_health = |node| testbed.wait_for_status(node, "the health is ok", |status| status.health == "ok");
    await_health("a");

    b.store(500, Ordering::Relaxed);
    await_summary(&testbed, "a", "There is no backup node: b fails the check");
    b.store(200, Ordering::Relaxed);
    await_summary(&testbed, "a", "a and b each claim to be the primary");
    let demoted_at = now();
    a.store(503, Ordering::Relaxed);
    testbed.wait_until_served_by("b", demoted_at);
    await_health("b");
}

/// Harm: an imported check or notify script is not run, or an edit of its line has no effect.
#[test]
#[ignore = "needs root: ./run test"]
fn named_scripts_act_as_checks_and_hooks_and_can_be_reloaded() {
    let scripts = "script health test ! -e /mnt/ha.d/sick\nscript tell /mnt/ha.d/resource.d/hook $STATE $PRIORITY\n";
    let line = "10.77.0.50/24/eth0 needs::script:health notify::script:tell";
    let testbed = new_pair(line, &format!("{FAST_CHECK_CONFIG}{scripts}")).start_all();
    await_calls(&testbed, "a", "BACKUP MASTER");

    testbed.wait_until_served_by("b", set_flag(&testbed, "a", "sick", true));
    await_summary(&testbed, "b", "a fails the check needs::script:health");
    await_calls(&testbed, "a", "BACKUP MASTER FAULT");

    run_shell(&testbed, "a", "sed -i 's/test ! -e/test -e/' /mnt/ha.d/ha.cf");
    testbed.run_command("a", &["reload"]);
    await_calls(&testbed, "a", "BACKUP MASTER FAULT BACKUP");
}

/// Harm: a script for `FAULT` runs a second time, and stops a database that has just been repaired.
#[test]
#[ignore = "needs root: ./run test"]
fn a_reconnected_owner_ends_its_fault_only_once() {
    let testbed = new_pair("10.77.0.50/24/eth0 notify::/mnt/ha.d/resource.d/hook", "").start_all();
    await_calls(&testbed, "a", "BACKUP MASTER");
    testbed.wait_until_served_by("b", testbed.cluster.lab.pull_cables("a", &Net::ALL).unwrap());
    await_calls(&testbed, "a", "BACKUP MASTER FAULT");

    testbed.cluster.lab.reconnect_cables("a", &Net::ALL).unwrap();
    await_summary(&testbed, "b", "every node is online");
    testbed.wait_for_status("b", "a could take over", |status| status.health == "ok");
    await_calls(&testbed, "a", "BACKUP MASTER FAULT BACKUP");
}

/// Harm: an upgrade of the daemon moves the address, because its checks have no result yet.
#[test]
#[ignore = "needs root: ./run test"]
fn a_restarted_daemon_moves_nothing_and_calls_no_hook() {
    let testbed = new_pair(
        &format!("10.77.0.50/24/eth0 needs::{HEALTH_CHECK} notify::/mnt/ha.d/resource.d/hook"),
        FAST_CHECK_CONFIG,
    )
    .start_all();
    await_calls(&testbed, "a", "BACKUP MASTER");

    let started_at = now();
    for node in ["a", "b"] {
        let host = testbed.cluster.lab.host(node).unwrap();
        let daemons = host.processes().into_iter().filter(|process| process.name == "hearthd");
        let daemon = daemons.max_by_key(|process| process.pid).unwrap();
        host.signal(&daemon, nix::sys::signal::Signal::SIGKILL).unwrap();
        testbed.wait_until_settled("a");
    }

    assert!(!testbed.sample(started_at, now()).has_moved_from("a"));
    testbed.run_command("a", &["move", "--from", "a"]);
    await_calls(&testbed, "a", "BACKUP MASTER BACKUP");
    await_calls(&testbed, "b", "BACKUP MASTER");
}

/// Harm: the node whose check returns first gets the group, and keeps it without `auto_failback`.
#[test]
#[ignore = "needs root: ./run test"]
fn the_first_start_waits_for_the_checks_of_all_nodes() {
    for kind in ["needs", "prefers"] {
        let testbed = new_pair(&format!("10.77.0.50/24/eth0 {kind}::/mnt/ha.d/slow"), "");
        for (node, seconds) in [("a", "0.7"), ("b", "0")] {
            let script = format!("printf '#!/bin/sh\\nsleep {seconds}\\n' >/mnt/ha.d/slow; chmod +x /mnt/ha.d/slow");
            run_shell(&testbed, node, &script);
        }

        let started_at = now();
        ["a", "b"].iter().for_each(|node| testbed.cluster.start(node).unwrap());
        testbed.wait_until_settled("a");
        assert_eq!(testbed.sample(started_at, now()).ownership.owner_sequence(), ["a"]);
    }
}

/// Harm: the address waits for the next interval although the process has exited.
#[test]
#[ignore = "needs root: ./run test"]
fn exit_of_a_checked_process_is_noticed_at_once() {
    let testbed = new_pair("10.77.0.50/24/eth0 needs::process:proxy", "monitor 1000s needs\nfall 5\n");
    let start = "ln -s $(command -v sleep) /mnt/ha.d/proxy; /mnt/ha.d/proxy infinity >/dev/null 2>&1 & echo $!";
    let pids = ["a", "b"].map(|node| run_shell(&testbed, node, start));
    let testbed = testbed.start_all();
    let killed_at = now();
    run_shell(&testbed, "a", &format!("kill {}", pids[0].trim()));
    testbed.wait_until_served_by("b", killed_at);
}

/// Harm: a group moves to a node that is no better, or stops although the failing check is only preferred.
#[test]
#[ignore = "needs root: ./run test"]
fn a_preferred_check_moves_only_to_a_better_node() {
    let testbed =
        new_pair(&format!("10.77.0.50/24/eth0 prefers::{HEALTH_CHECK}"), "monitor 100ms prefers\n").start_all();
    testbed.run_command("a", &["clear"]);
    testbed.wait_until_served_by("b", set_flag(&testbed, "a", "sick", true));
    testbed.wait_until_settled("b");

    let since = set_flag(&testbed, "b", "sick", true);
    let failures =
        |status: &Status| status.attributes.iter().filter(|attribute| attribute.value.starts_with("no")).count();
    testbed.wait_for_status("a", "both checks fail", |status| failures(status) == 2);
    assert!(!testbed.sample(since, testbed.observe_for(ms(300))).has_moved_from("b"));
    testbed.wait_until_served_by("a", set_flag(&testbed, "a", "sick", false));
}

/// Harm: the address returns to a node the moment that its proxy is up, and leaves again with the next failure.
#[test]
#[ignore = "needs root: ./run test"]
fn failback_waits_for_its_delay() {
    let testbed = new_pair(
        &format!("10.77.0.50/24/eth0 needs::{HEALTH_CHECK}"),
        &format!("{FAST_CHECK_CONFIG}auto_failback on 2s\n"),
    )
    .start_all();
    testbed.run_command("a", &["clear"]);
    testbed.wait_until_served_by("b", set_flag(&testbed, "a", "sick", true));
    let recovered_at = set_flag(&testbed, "a", "sick", false);
    assert!(testbed.wait_until_served_by("a", recovered_at) - recovered_at >= ms(2000));
}

/// Harm: the address stays with a dead proxy, because an operator once moved it there.
#[test]
#[ignore = "needs root: ./run test"]
fn a_move_lasts_until_a_check_begins_to_fail() {
    let testbed =
        new_pair(&format!("10.77.0.50/24/eth0 prefers::{HEALTH_CHECK}"), "monitor 100ms prefers\n").start_all();
    let await_result = |node: &str, passes: bool| {
        let is_reported = |attribute: &AttributeView| {
            attribute.of == AttributeScope::Run { node: node.to_owned() }
                && !attribute.is_pending
                && (attribute.value == "yes") == passes
        };
        for viewer in ["a", "b"] {
            testbed.wait_for_status(viewer, "the result is in the cluster state", |status| {
                status.attributes.iter().any(is_reported)
            });
        }
    };

    set_flag(&testbed, "b", "sick", true);
    await_result("b", false);
    testbed.run_command("a", &["move", "--from", "a"]);
    // A sample includes the 20 ms before its start, so it must not begin at the moment of the move.
    testbed.wait_until_settled("b");
    assert!(
        !testbed.sample(now(), testbed.observe_for(ms(500))).has_moved_from("b"),
        "the operator has accepted that failure"
    );

    set_flag(&testbed, "b", "sick", false);
    await_result("b", true);
    testbed.wait_until_served_by("a", set_flag(&testbed, "b", "sick", true));
    assert!(testbed.cluster.status("a").unwrap().groups[0].requested_nodes.is_empty());
}

/// Harm: a failback or a drill pins the group, so that its checks no longer move it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_failback_and_a_drill_leave_no_move_in_effect() {
    let testbed = new_pair("10.77.0.50/24/eth0", "").start_all();
    let await_no_move = |description: &str| {
        testbed.wait_for_status("a", description, |status| {
            let group = &status.groups[0];
            group.requested_nodes.is_empty() && group.node.as_deref() == Some("a")
        });
    };

    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.run_command("a", &["move", "--back"]);
    await_no_move("the failback has ended");

    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.run_command("a", &["move", "--to", "a"]);
    testbed.wait_until_settled("a");
    let drill = ["drill", "10.77.0.50", "--yes", "--keep", "/mnt/drills"];
    testbed.run_command("a", &drill);
    testbed.wait_until_settled("a");
    assert_eq!(
        testbed.cluster.status("a").unwrap().groups[0].requested_nodes,
        ["a"],
        "the drill restores the earlier move"
    );

    testbed.run_command("a", &["move", "--back"]);
    await_no_move("the failback has ended the move");
    testbed.run_command("a", &drill);
    await_no_move("the drill has ended");
}

/// Harm: an owner that has lost its standby keeps the address although its database is no longer the leader.
#[test]
#[ignore = "needs root: ./run test"]
fn a_required_check_acts_without_a_quorum() {
    let mut testbed = new_pair(
        &format!("10.77.0.50/24/eth0 needs::{HEALTH_CHECK}"),
        &format!("{FAST_CHECK_CONFIG}unfenced_takeover no\n"),
    )
    .start_all();
    testbed.cluster.lab.power_off("b").unwrap();
    testbed.wait_for_status("a", "there is no quorum", |status| !status.quorum);

    set_flag(&testbed, "a", "sick", true);
    let is_down = |status: &Status| status.health == "failed" && status.groups[0].reason.contains("a fails the check");
    testbed.wait_for_status("a", "the address is gone", |status| {
        is_down(status) && !run_shell(&testbed, "a", "ip address").contains(".50/")
    });
    testbed.wait_until_served_by("a", set_flag(&testbed, "a", "sick", false));
}

/// Harm: the group starts on, or waits for, a node whose check has never passed since its boot.
#[test]
#[ignore = "needs root: ./run test"]
fn check_results_do_not_survive_a_power_failure() {
    for kind in ["needs", "prefers"] {
        let ha_cf = format!("monitor 100ms {kind}\nfall 100\n");
        let mut testbed = new_pair(&format!("10.77.0.50/24/eth0 {kind}::{HEALTH_CHECK}"), &ha_cf).start_all();
        testbed.run_command("a", &["clear"]);

        ["a", "b"].iter().for_each(|node| testbed.cluster.lab.host(node).unwrap().freeze().unwrap());
        ["a", "b"].iter().for_each(|node| _ = testbed.cluster.lab.power_off(node).unwrap());
        ["a", "b"].iter().for_each(|node| testbed.cluster.lab.power_on(node).unwrap());
        set_flag(&testbed, "a", "sick", true);
        ["a", "b"].iter().for_each(|node| testbed.cluster.start(node).unwrap());
        testbed.wait_for_status("b", "b has the group", |status| {
            status.groups.iter().any(|group| group.node.as_deref() == Some("b"))
        });

        let timeline = String::from_utf8(testbed.cluster.run_hearth("a", &["timeline"]).unwrap().stdout).unwrap();
        let since_boot = timeline.rsplit("hearthd started").next().unwrap();
        assert!(!since_boot.contains("has failed"), "b has waited for `fall` failures:\n{timeline}");
        assert!(kind == "prefers" || !since_boot.contains("eth0: starting"), "{timeline}");
    }
}

/// Harm: a hook misses a change, gets two out of order, or fails unnoticed.
#[test]
#[ignore = "needs root: ./run test"]
fn hooks_receive_every_change_in_order() {
    let line = format!("10.77.0.50/24/eth0 name::web needs::{HEALTH_CHECK} notify::/mnt/ha.d/resource.d/hook::own");
    let testbed = new_pair(&line, FAST_CHECK_CONFIG).start_all();
    await_calls(&testbed, "a", "BACKUP MASTER");
    assert_eq!(run_shell(&testbed, "b", "cat /mnt/ha.d/calls").trim(), "own INSTANCE web BACKUP 99");

    set_flag(&testbed, "a", "sick", true);
    await_calls(&testbed, "a", "BACKUP MASTER FAULT");
    set_flag(&testbed, "a", "broken", true);
    set_flag(&testbed, "a", "sick", false);
    // The first call fails, and is repeated.
    await_calls(&testbed, "a", "BACKUP MASTER FAULT BACKUP BACKUP");

    testbed.run_command("b", &["stop"]);
    await_calls(&testbed, "a", "BACKUP MASTER FAULT BACKUP BACKUP MASTER");
    await_calls(&testbed, "b", "BACKUP MASTER STOP");

    let timeline = String::from_utf8(testbed.cluster.run_hearth("a", &["timeline"]).unwrap().stdout).unwrap();
    assert!(timeline.contains("failed for web BACKUP") && timeline.contains("no such table"), "{timeline}");
}

/// Harm: `hearth apply` of a mistyped check stops the group on all nodes.
#[test]
#[ignore = "needs root: ./run test"]
fn new_check_that_fails_on_every_node_is_refused() {
    let (testbed, since) = (new_pair("10.77.0.50/24/eth0", "").start_all(), now());
    let apply = |check: &str| {
        let line = format!("a 10.77.0.50/24/eth0 needs::{check}\n");
        std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/haresources"), line).unwrap();
        testbed.cluster.run_hearth("a", &["apply", "--yes", "-d", "/mnt/ha.d"]).unwrap()
    };

    let refused = apply("process:haprxy");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("fails on every online node"), "{refused:?}");

    let applied = apply(HEALTH_CHECK);
    assert!(String::from_utf8_lossy(&applied.stdout).contains("nothing starts, stops or moves"), "{applied:?}");
    testbed.wait_until_settled("a");
    assert!(!testbed.sample(since, now()).has_moved_from("a"));
    testbed.wait_until_served_by("b", set_flag(&testbed, "a", "sick", true));
}

/// Harm: a new virtual IP is applied, and seconds later its group fails on all nodes, because the check still has the old one.
#[test]
#[ignore = "needs root: ./run test"]
fn removal_of_an_address_that_a_check_tests_is_refused() {
    let line = |ip: &str, tested: &str| format!("{ip}/24/eth0 check::true::-s::http://{tested}:8080/");
    let testbed = new_pair(&line("10.77.0.50", "10.77.0.50"), "").start_all();
    let apply = |line: String, code| {
        std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/haresources"), format!("a {line}\n")).unwrap();
        crate::apply::run_hearth(&testbed, "a", &["apply", "--yes"], code)
    };
    assert!(apply(line("10.77.0.5", "10.77.0.50"), 6).contains("this change removes 10.77.0.50, but check::"));
    for keyword in ["needs", "prefers", "ready"] {
        let refusal =
            apply(format!("{} {keyword}::true::http://root:s3cret@10.77.0.50/", line("10.77.0.5", "10.77.0.5")), 6);
        assert!(
            refusal.contains(&format!("removes 10.77.0.50, but {keyword}::")) && !refusal.contains("s3cret"),
            "{refusal}"
        );
    }
    apply(line("10.77.0.5", "10.77.0.501"), 0);
}

/// Harm: the group stays for a minute on a node where nothing could be restarted.
#[test]
#[ignore = "needs root: ./run test"]
fn a_check_with_nothing_to_restart_moves_the_group() {
    let testbed = new_pair(&format!("10.77.0.50/24/eth0 check::{HEALTH_CHECK}"), "monitor 100ms check\n").start_all();
    testbed.wait_until_served_by("b", set_flag(&testbed, "a", "sick", true));
}

/// Harm: monitoring gets a different state and exit code from each node while a check is failing, and the plan
/// of its removal says that the check will be started.
#[test]
#[ignore = "needs root: ./run test"]
fn both_nodes_report_that_a_restarted_service_is_waiting_for_its_check() {
    // Without the operator's timeout, the group would move to b at once (R-TAKE-23).
    let settings = "monitor 100ms check\ntimeout start 60s check\n";
    let testbed = new_pair(&format!("10.77.0.50/24/eth0 server::one check::{HEALTH_CHECK}"), settings);
    let testbed = testbed.start_all();
    set_flag(&testbed, "a", "sick", true);
    for node in ["a", "b"] {
        await_summary(&testbed, node, "Hearth is waiting for it");
    }

    let other_check = "a 10.77.0.50/24/eth0 server::one check::true\n";
    std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/haresources"), other_check).unwrap();
    let plan = crate::apply::run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    assert!(plan.contains("1. stop check::") && !plan.contains("start check::test"), "{plan}");
}

/// Harm: clients see another MAC address after a move, or a route stays behind.
#[test]
#[ignore = "needs root: ./run test"]
fn a_virtual_mac_routes_and_rules_move_with_the_address() {
    let line = "VirtualMAC::vmac5::eth0::00:00:5e:00:01:05 10.77.0.50/32/vmac5 IProute::192.0.2.0/24::via::10.77.0.9::table::7 \
                IPrule::from::192.0.2.7::table::7 IProute::[2001:db8::]/64::dev::eth0";
    let (testbed, started_at) = (new_pair(line, "").start_all(), now());
    let list_command =
        "ip -o link show type macvlan; ip route show table all proto 106; ip rule show | sed -n '/proto 106/p'";
    let line_count = |node| run_shell(&testbed, node, list_command).lines().count();

    for (from, to) in [("a", "b"), ("b", "a")] {
        assert_eq!((line_count(from), line_count(to)), (4, 0), "{}", run_shell(&testbed, from, list_command));
        let neighbour = testbed.cluster.lab.client().run(&["ip", "neighbour", "show", "10.77.0.50"]).unwrap();
        assert!(neighbour.contains("00:00:5e:00:01:05"), "{neighbour}");
        testbed.wait_until_served_by(to, testbed.run_command(from, &["move", "--from", from]));
    }

    let frozen_at = now();
    testbed.cluster.lab.host("a").unwrap().freeze().unwrap();
    testbed.wait_until_served_by("b", frozen_at);
    assert!(testbed.sample(started_at, testbed.observe_for(ms(500))).ownership.owner_sequence().ends_with(&["b"]));

    testbed.cluster.lab.host("a").unwrap().thaw();
    testbed.wait_for_status("b", "a has removed its interface, routes and rules", |_| line_count("a") == 0);
}

/// Harm: a network manager removes the routes with the address, and remote clients wait for a monitor and a restart of the service.
#[test]
#[ignore = "needs root: ./run test"]
fn routes_and_rules_return_with_their_address() {
    let line = "10.77.0.50/24/eth0 IPsrcaddr::10.77.0.50 IProute::192.0.2.0/24::via::10.77.0.9::table::7 \
                IPrule::from::10.77.0.50::table::7 server::one";
    let testbed = new_pair(line, "monitor 1000s\n").start_all();
    let list = || run_shell(&testbed, "a", "ip -4 route show table all | grep 'proto 10[56]'; ip rule");
    let before = list();

    run_shell(&testbed, "a", "ip address del 10.77.0.50/24 dev eth0 && ip route flush table 7 && ip rule del table 7");
    let status = testbed.wait_for_status("a", "everything is back", |_| list() == before);
    let (_, timeline) = testbed.cluster.run_command("a", &["timeline", "--json"]).unwrap();
    let (_, since_removal) = timeline.split_once("address-disturbed").unwrap();
    assert!(status.health == "ok" && !since_removal.contains("stopping"), "{timeline}");
}

/// Harm: the status quotes a fault that has been repaired; or a counter in the output causes a write and an alert at every run.
#[test]
#[ignore = "needs root: ./run test"]
fn the_status_follows_the_reason_of_a_failing_check_but_not_its_counter() {
    let testbed = new_pair("10.77.0.50/24/eth0 needs::sh::/mnt/ha.d/probe", FAST_CHECK_CONFIG);
    let set_probe = |node, body: &str| {
        let directory = testbed.cluster.lab.host_dir(node).join("ha.d");
        std::fs::write(directory.join("probe.new"), body).unwrap();
        std::fs::rename(directory.join("probe.new"), directory.join("probe")).unwrap();
    };
    ["a", "b"].into_iter().for_each(|node| set_probe(node, "exit 0"));
    testbed.cluster.start("a").and_then(|()| testbed.cluster.start("b")).unwrap();
    testbed.wait_until_settled("a");

    let fail_with =
        |text| set_probe("b", &format!("echo >>/run/runs; echo \"{text} in run $(wc -l </run/runs)\"; exit 1"));
    fail_with("queue is stuck");
    await_summary(&testbed, "a", "queue is stuck");
    fail_with("licence has expired");
    await_summary(&testbed, "a", "licence has expired");

    let quoted_run = || {
        let summary = testbed.cluster.status("a").unwrap().summary;
        let digits = summary.split_once("in run ").unwrap().1.split(|ch: char| !ch.is_numeric()).next();
        digits.unwrap().parse::<u32>().unwrap()
    };
    let first = quoted_run();
    let run_count = || run_shell(&testbed, "b", "wc -l </run/runs").trim().parse::<u32>().unwrap();
    testbed.wait_for_status("a", "the check has run 40 more times", |_| run_count() > first + 40);
    assert_eq!(quoted_run(), first);
    let (_, timeline) = testbed.cluster.run_command("b", &["timeline", "--json"]).unwrap();
    assert_eq!(timeline.matches("\"check-failed\"").count(), 1, "{timeline}");
}

/// Harm: a node whose check cannot run counts as ready, and takes an address that it cannot serve.
#[test]
#[ignore = "needs root: ./run test"]
fn a_named_check_fails_once_its_program_is_removed() {
    let ha_cf = format!("{FAST_CHECK_CONFIG}script role /mnt/ha.d/resource.d/hook\n");
    let testbed = new_pair("10.77.0.50/24/eth0 needs::script:role", &ha_cf).start_all();
    run_shell(&testbed, "b", "rm /mnt/ha.d/resource.d/hook");
    testbed.wait_for_status("a", "the check of b fails", |status| {
        status.health == "degraded" && status.summary.contains("hook is missing")
    });
}
