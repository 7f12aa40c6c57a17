//! Tests `hearth drill` on a pair: the owner is cut off from one network or the standby is fenced, and afterwards
//! everything is restored.

use crate::fence;
use crate::testbed::{ADDRESS_LINE, ECHO_PORT, TIMEOUT, Testbed, programs};
use hearth_api::{Reply, Request};
use hearth_lab::{ConfigFiles, Net, wait_until};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::process::{Output, Stdio};
use std::time::Duration;

/// A replacement for ssh. It leaves the script in a file, which the test runs on the owner, and waits for the exit code
/// and stderr.
const FAKE_SSH: &str = "#!/bin/sh\ncat >/mnt/script.new\nmv /mnt/script.new /mnt/script\n\
                   until [ -s /mnt/code ]; do sleep 0.01; done\ncat /mnt/words >&2\nread -r code </mnt/code\nrm /mnt/code\n\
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
    assert_eq!(steps[0], ("move".to_owned(), Some("the limit is 5000 ms".to_owned()), None), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(report["steps"][0]["waited_ms"].as_u64().unwrap() < 60_000, "{report}");
    assert!(!output.status.success(), "{output:?}");
    testbed.wait_until_settled("a");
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
