//! Tests `hearth drill` on a pair: the owner is cut off from one network or the standby is fenced, and afterwards
//! everything is restored.

use crate::fence;
use crate::testbed::{ADDRESS_LINE, ECHO_PORT, TIMEOUT, Testbed, programs};
use crate::three::start_three_nodes;
use hearth_api::{FileOperation, FileResult, Reply, Request};
use hearth_lab::{ConfigFiles, Net, wait_until};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::process::{Output, Stdio};
use std::time::Duration;

/// A replacement for ssh. It leaves the script in a file, which the test runs on the owner, and waits for the exit code
/// and the output.
const FAKE_SSH: &str = "#!/bin/sh\ncat >/mnt/script.new\nmv /mnt/script.new /mnt/script\n\
                   until [ -s /mnt/code ]; do sleep 0.01; done\ncat /mnt/output\ncat /mnt/words >&2\nread -r code </mnt/code\nrm /mnt/code\n\
                   exit \"$code\"\n";

/// Runs a drill on `b`, and executes on `a` the scripts that the drill sends through ssh.
fn run_drill(testbed: &Testbed, args: &[&str]) -> Output {
    run_drill_of(testbed, "10.77.0.50", args)
}

fn run_drill_of(testbed: &Testbed, group: &str, args: &[&str]) -> Output {
    let (host_dir, lab, hearth) = (testbed.cluster.lab.host_dir("b"), &testbed.cluster.lab, programs().hearth);
    std::fs::write(host_dir.join("ssh"), FAKE_SSH).unwrap();
    std::fs::set_permissions(host_dir.join("ssh"), PermissionsExt::from_mode(0o755)).unwrap();

    let mut command = lab.host("b").unwrap().command(&hearth);
    command.args(["drill", group, "--yes", "--json", "--keep", "/mnt/drills"]).args(args);
    command.env("HEARTH_SSH", "/mnt/ssh").stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();

    let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", hearth.parent().unwrap().display());
    let exit_status = wait_until(6 * TIMEOUT, Duration::from_millis(5), || {
        if let Ok(script) = std::fs::read_to_string(host_dir.join("script")) {
            std::fs::remove_file(host_dir.join("script")).unwrap();
            let mut shell = lab.host("a").unwrap().command("sh");
            let output = shell.args(["-c", &script]).env("PATH", &path).output().unwrap();
            std::fs::write(host_dir.join("output"), output.stdout).unwrap();
            std::fs::write(host_dir.join("words"), output.stderr).unwrap();
            std::fs::write(host_dir.join("code.new"), format!("{}\n", output.status.code().unwrap())).unwrap();
            std::fs::rename(host_dir.join("code.new"), host_dir.join("code")).unwrap();
        }
        child.try_wait().unwrap()
    });

    if exit_status.is_none() {
        child.kill().unwrap();
        testbed.fail("the drill did not finish");
    }
    child.wait_with_output().unwrap()
}

/// Returns the name, the error and the note of each step in the drill's JSON report.
fn parse_steps(output: &Output) -> Vec<(String, Option<String>, Option<String>)> {
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("no JSON report: {output:?}"));
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let step = |step: &Value| (text(&step["step"]).unwrap(), text(&step["trouble"]), text(&step["note"]));
    report["steps"].as_array().unwrap().iter().map(step).collect()
}

/// Returns for each step whether its wait was partly measured on the owner.
fn measured_on_owner(output: &Output) -> Vec<bool> {
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    report["steps"].as_array().unwrap().iter().map(|step| step["measured_on_owner"] == true).collect()
}

/// Returns the names of the steps that have failed.
fn failed_steps(output: &Output) -> Vec<String> {
    parse_steps(output).into_iter().filter_map(|(step, error, _)| error.map(|_| step)).collect()
}

/// Runs a drill that needs no ssh on any node.
fn run_drill_on(testbed: &Testbed, node: &str, args: &[&str]) -> Output {
    let args = [&["drill", "10.77.0.50", "--yes", "--json", "--keep", "/mnt/drills"], args].concat();
    testbed.cluster.run_hearth(node, &args).unwrap()
}

/// Installs a firewall that applies `verdict` to a TCP port, but lets the node reach itself, as most firewalls do.
fn block_clients(testbed: &Testbed, node: &str, port: u16, verdict: &str) {
    let rules = format!(
        "table inet firewall {{ chain input {{ type filter hook input priority 0; iif lo accept; tcp dport {port} {verdict}; }}; }}"
    );
    testbed.cluster.lab.host(node).unwrap().run(&["nft", &rules]).unwrap();
}

/// Harm: the drill passes on a node that serves no client, because its own client connects over loopback.
#[test]
#[ignore = "needs root: ./run test"]
fn drill_finds_the_firewall_of_the_backup_node_wherever_it_is_started() {
    let testbed = Testbed::start_with_group("");
    let healthy = run_drill_on(&testbed, "b", &["--port", "80"]);
    assert!(healthy.status.success(), "{healthy:?}");

    for (node, verdict) in [("b", "reject with tcp reset"), ("a", "drop"), ("b", "drop")] {
        testbed.wait_until_settled("a");
        block_clients(&testbed, "b", 80, verdict);
        let output = run_drill_on(&testbed, node, &["--port", "80"]);
        assert_eq!(output.status.code(), Some(1), "{verdict}, on {node}: {output:?}");
        assert_eq!(failed_steps(&output)[0], "move", "{verdict}, on {node}: {output:?}");
        testbed.cluster.lab.host("b").unwrap().run(&["nft", "delete table inet firewall"]).unwrap();
    }
}

/// Harm: the group returns to a node that serves no client, and the drill reports success.
#[test]
#[ignore = "needs root: ./run test"]
fn drill_on_the_owner_verifies_the_way_back() {
    // The firewall closes once the group has left.
    let script = "#!/bin/sh\ncase $1 in\nstart) touch /run/on ;;\nstatus) [ -e /run/on ] && echo running || exit 3 ;;\n\
                  stop) [ ! -e /run/on ] || [ ! -e /mnt/rules ] || nft -f /mnt/rules; rm -f /run/on ;;\nesac\n";
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0 site\n".into(), ..ConfigFiles::default() };
    files.scripts.push(("site".into(), script.into()));
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    let rules =
        "table inet site { chain input { type filter hook input priority 0; iif eth0 tcp dport 694 drop; }; }\n";
    std::fs::write(testbed.cluster.lab.host_dir("a").join("rules"), rules).unwrap();

    let output = run_drill_on(&testbed, "a", &[]);
    assert_eq!((output.status.code(), failed_steps(&output)), (Some(1), vec!["back".to_owned()]), "{output:?}");

    // Now the owner is unreachable from the beginning.
    testbed.wait_until_settled("a");
    let output = run_drill_on(&testbed, "a", &[]);
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(2) && text.contains("does not respond to another node"), "{output:?}");
}

/// Harm: a pair's cable drill trusts the backup node's own view, although that node serves no client.
#[test]
#[ignore = "needs root: ./run test"]
fn cable_drill_finds_the_firewall_of_the_backup_node() {
    let testbed = Testbed::start_with_address("ping 10.77.0.1\ndeadping 500ms\n");
    block_clients(&testbed, "b", 694, "drop");
    let output = run_drill(&testbed, &["--cable", "eth0", "--seconds", "3"]);
    let failed = failed_steps(&output);
    assert!(failed.contains(&"move".into()) && failed.contains(&"cable".into()), "{output:?}");
}

#[test]
#[ignore = "needs root: ./run test"]
fn third_node_measures_while_the_owner_is_disconnected() {
    let testbed = start_three_nodes(None, "ping 10.77.0.1\ndeadping 500ms\n");
    let output = run_drill(&testbed, &["--cable", "eth0", "--seconds", "6"]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(measured_on_owner(&output), [false; 4], "{output:?}");

    testbed.wait_until_settled("a");
    block_clients(&testbed, "c", 694, "drop");
    let output = run_drill_on(&testbed, "c", &[]);
    assert_eq!((output.status.code(), failed_steps(&output)[0].as_str()), (Some(1), "move"), "{output:?}");
}

/// Harm: operators need root for a drill, or can run the programs of the readiness tests on a peer.
#[test]
#[ignore = "needs root: ./run test"]
fn a_member_of_haclient_may_have_a_peer_measure_but_not_run_programs() {
    let testbed = Testbed::start_with_address("");
    let host = testbed.cluster.lab.host("a").unwrap();
    // The user may have no access to the directory of the build.
    let prepare = "echo haclient:x:7002: >/mnt/group && mount --bind /mnt/group /etc/group && touch /mnt/hearth && \
                   mount --bind \"$0\" /mnt/hearth && chmod a+rX /mnt";
    host.run(&["sh", "-c", prepare, env!("CARGO_BIN_EXE_hearth")]).unwrap();
    let drill = |args: &[&str]| {
        let user = ["--reuid=7002", "--regid=7002", "--clear-groups", "/mnt/hearth", "drill"];
        host.command("setpriv").args(user).args(args).output().unwrap()
    };

    let output = drill(&["10.77.0.50", "--yes", "--keep", "/dev/null"]);
    assert!(output.status.success(), "{output:?}");
    let output = drill(&["--dry-run"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("only root"), "{output:?}");
}

/// Harm: a request makes a node connect to a host that is not one of the cluster's virtual IPs.
#[test]
#[ignore = "needs root: ./run test"]
fn a_peer_probes_only_virtual_ips_and_only_a_few_ports() {
    let testbed = Testbed::start_with_address("");
    let probe = |group: &str, port| {
        let operation = Box::new(FileOperation::ProbeGroup(group.into(), port));
        match testbed.cluster.request("a", &Request::Files { node: "b".into(), operation }, TIMEOUT).unwrap() {
            Reply::Files { result } => matches!(*result, FileResult::Probed(_)),
            other => panic!("{other:?}"),
        }
    };
    assert!(!probe("10.77.0.10", 80) && !probe("IPaddr::10.77.0.10/24/eth0", 80));

    let group = testbed.cluster.status("a").unwrap().groups.remove(0).id;
    assert!((1..=8).all(|port| probe(&group, port)) && !probe(&group, 9));
    let has_capacity = wait_until(2 * TIMEOUT, Duration::from_millis(200), || probe(&group, 9).then_some(()));
    assert!(has_capacity.is_some(), "the probes did not end by themselves");
}

#[test]
#[ignore = "needs root: ./run test"]
fn cable_drill_moves_the_group_to_the_standby_and_back() {
    let testbed = Testbed::start_with_address("ping 10.77.0.1\ndeadping 500ms\n");
    let output = run_drill(&testbed, &["--cable", "eth0", "--seconds", "4"]);

    let passed = |step: &str, note: Option<&str>| (step.to_owned(), None, note.map(str::to_owned));
    let expected =
        [passed("move", None), passed("back", None), passed("cable", Some("b took over")), passed("back", None)];
    assert_eq!(parse_steps(&output), expected, "{output:?}");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(measured_on_owner(&output), [false, false, true, false], "{output:?}");
    testbed.wait_until_settled("a");

    let timeline = |name| String::from_utf8(testbed.cluster.run_hearth(name, &["timeline"]).unwrap().stdout).unwrap();
    let (timeline_b, timeline_a) = (timeline("b"), timeline("a"));
    assert!(
        timeline_b.contains("Drill by root: 10.77.0.50") && timeline_b.contains("finished, all steps passed"),
        "{timeline_b}"
    );
    assert!(timeline_a.contains("takeover by root as a drill"), "{timeline_a}");

    let tables = testbed.cluster.lab.host("a").unwrap().run(&["nft", "list", "tables"]).unwrap();
    assert!(!tables.contains("hearth-drill"), "{tables}");
}

/// Harm: a site that came from Pacemaker cannot test its failover, because the ids of its addresses are plain names.
#[test]
#[ignore = "needs root: ./run test"]
fn drill_finds_the_address_of_a_group_in_crm_syntax() {
    let crm =
        "primitive vip ocf:heartbeat:IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0\nlocation home vip 100: a\n";
    let files = ConfigFiles { crm: Some(crm.into()), haresources: String::new(), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    let output = run_drill_of(&testbed, "vip", &[]);
    assert_eq!(parse_steps(&output), ["move", "back"].map(|step| (step.to_owned(), None, None)), "{output:?}");
    testbed.wait_until_settled("a");
}

/// Harm: the standby's firewall drops the service's port, and the drill leaves the group there for a minute.
#[test]
#[ignore = "needs root: ./run test"]
fn drill_moves_a_silent_service_back_without_waiting_a_minute() {
    let testbed = Testbed::start_with_address("");
    let rules = "table inet firewall { chain input { type filter hook input priority 0; tcp dport 694 drop; }; }";
    testbed.cluster.lab.host("b").unwrap().run(&["nft", rules]).unwrap();
    let output = run_drill(&testbed, &[]);

    let steps = parse_steps(&output);
    let reason = "the service does not respond to other nodes; check the firewall of its node";
    assert_eq!(steps[0], ("move".to_owned(), Some(reason.to_owned()), None), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(report["steps"][0]["waited_ms"].as_u64().unwrap() < 60_000, "{report}");
    assert!(!output.status.success(), "{output:?}");
    testbed.wait_until_settled("a");
}

/// Harm: the clients of a drill wait for the whole start timeout of a check that cannot pass on the backup node.
#[test]
#[ignore = "needs root: ./run test"]
fn drill_moves_a_group_back_whose_check_does_not_pass() {
    let haresources = "a 10.77.0.50/24/eth0 check::test::!::-e::/run/sick\n".into();
    let testbed = Testbed::new_pair(ConfigFiles { haresources, ..ConfigFiles::default() }, ECHO_PORT).start_all();
    testbed.cluster.lab.host("b").unwrap().run(&["touch", "/run/sick"]).unwrap();
    let output = run_drill(&testbed, &[]);
    let steps = parse_steps(&output);
    assert_eq!(steps[0], ("move".to_owned(), Some("its check does not pass on b".to_owned()), None), "{output:?}");
    assert_eq!(steps[1], ("back".to_owned(), None, None), "{output:?}");
    testbed.wait_until_settled("a");
}

/// Harm: a service that needs some seconds to warm up fails every drill, whatever the operator allows.
#[test]
#[ignore = "needs root: ./run test"]
fn drill_waits_for_a_slow_check_as_long_as_allowed() {
    // The check passes on b from 7 s after its first attempt.
    let check = "#!/bin/sh\n[ -e /run/cold ] || exit 0\n[ -s /run/cold ] || date +%s >/run/cold\n\
        [ $(($(date +%s) - $(cat /run/cold))) -ge 7 ]\n";
    let files = ConfigFiles {
        haresources: "a 10.77.0.50/24/eth0 check::/mnt/ha.d/resource.d/warm\n".into(),
        scripts: vec![("warm".into(), check.into())],
        ..ConfigFiles::default()
    };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    testbed.cluster.lab.host("b").unwrap().run(&["touch", "/run/cold"]).unwrap();
    let output = run_drill(&testbed, &["--allowed", "30000"]);
    assert!(output.status.success(), "{output:?}");
}

/// Harm: a drill that cuts the only heartbeat path causes split-brain.
#[test]
#[ignore = "needs root: ./run test"]
fn drill_refuses_to_cut_the_only_heartbeat_path() {
    let files = ConfigFiles { haresources: ADDRESS_LINE.into(), nets: vec![Net::Service], ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    let output = run_drill(&testbed, &["--cable", "eth0"]);
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && text.contains("eth0 is the only heartbeat path to b"), "{output:?}");
    assert!(output.stdout.is_empty(), "something was moved: {output:?}");
}

/// R-PAIR-5: the fence device's confirmation is trusted, the owner keeps running, and the fenced node rejoins.
#[test]
#[ignore = "needs root: ./run test"]
fn fence_drill_fences_an_idle_standby_and_waits_for_it_to_rejoin() {
    let mut testbed = fence::start_pair();
    let mut command = testbed.cluster.lab.host("a").unwrap().command(programs().hearth);
    command.args(["drill", "10.77.0.50", "--fence", "b", "--window", "00:00-00:00", "--yes", "--json"]);
    command.args(["--keep", "/mnt/drills"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();

    assert_eq!(fence::wait_for_fence_action(&testbed, "a"), "reboot");
    testbed.cluster.lab.power_off("b").unwrap();
    fence::set_switch_response(&testbed, "a", "ok");
    testbed
        .wait_for_status("a", "b is lost", |status| status.nodes.iter().any(|node| node.name == "b" && !node.online));

    testbed.cluster.lab.power_on("b").unwrap();
    testbed.cluster.start("b").unwrap();
    if wait_until(2 * TIMEOUT, Duration::from_millis(20), || child.try_wait().unwrap()).is_none() {
        child.kill().unwrap();
        testbed.fail("the drill did not finish");
    }

    let output = child.wait_with_output().unwrap();
    let steps = parse_steps(&output);
    let names: Vec<&str> = steps.iter().map(|(name, ..)| name.as_str()).collect();
    assert_eq!(names, ["move", "back", "fence", "fenced"], "{output:?}");
    assert!(output.status.success() && steps.iter().all(|(_, error, _)| error.is_none()), "{output:?}");

    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let fenced = &report["steps"][3];
    assert!(fenced["back_ms"].as_u64() > fenced["device_ms"].as_u64(), "{fenced}");
    testbed.wait_until_settled("a");
}

/// Harm: testing a fence device takes down the service that the device should protect.
#[test]
#[ignore = "needs root: ./run test"]
fn drill_refuses_to_fence_a_node_that_runs_resources() {
    let testbed = fence::start_pair();
    match testbed.cluster.request("b", &Request::FenceIdle { node: "a".into() }, TIMEOUT).unwrap() {
        Reply::Refused { reason, .. } => assert!(reason.contains("a is running 10.77.0.50/24/eth0"), "{reason}"),
        other => panic!("{other:?}"),
    }

    let args = ["drill", "10.77.0.50", "--fence", "a", "--window", "00:00-00:00", "--yes", "--keep", "/mnt/drills"];
    let refused = testbed.cluster.run_hearth("b", &args).unwrap();
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(refused.status.code() == Some(2) && text.contains("hearth move --from a"), "{refused:?}");
    assert!(!testbed.cluster.lab.host_dir("b").join("switch/order").exists(), "a node was fenced");
    testbed.wait_until_settled("a");
}
