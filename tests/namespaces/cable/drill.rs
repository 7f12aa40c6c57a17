//! `hearth drill` on a pair: the owner is silent on one network, or the standby is fenced, and all is put back.

use crate::bench::{ADDRESS_LINE, Bench, PATIENCE, UDP, programs};
use crate::fence;
use hearth_control::{Reply, Request};
use hearth_lab::{Files, Net, wait_until};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::process::{Output, Stdio};
use std::time::Duration;

/// An ssh to the owner: the test, which stands outside of all machines, carries the script there and its end back.
const SSH: &str = "#!/bin/sh\ncat >/mnt/script.new\nmv /mnt/script.new /mnt/script\n\
                   until [ -s /mnt/code ]; do sleep 0.01; done\ncat /mnt/words >&2\nread -r code </mnt/code\nrm /mnt/code\n\
                   exit \"$code\"\n";

/// Runs a drill on `b`, whose orders to `a` arrive there.
fn drill(bench: &Bench, words: &[&str]) -> Output {
    let (room, lab, hearth) = (bench.cluster.lab.room("b"), &bench.cluster.lab, programs().hearth);
    std::fs::write(room.join("ssh"), SSH).unwrap();
    std::fs::set_permissions(room.join("ssh"), PermissionsExt::from_mode(0o755)).unwrap();
    let mut command = lab.machine("b").unwrap().command(&hearth);
    command.args(["drill", "10.77.0.50", "--yes", "--json", "--keep", "/mnt/drills"]).args(words);
    command.env("HEARTH_SSH", "/mnt/ssh").stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", hearth.parent().unwrap().display());
    let ended = wait_until(6 * PATIENCE, Duration::from_millis(5), || {
        if let Ok(script) = std::fs::read_to_string(room.join("script")) {
            std::fs::remove_file(room.join("script")).unwrap();
            let mut shell = lab.machine("a").unwrap().command("sh");
            let done = shell.args(["-c", &script]).env("PATH", &path).output().unwrap();
            std::fs::write(room.join("words"), done.stderr).unwrap();
            std::fs::write(room.join("code.new"), format!("{}\n", done.status.code().unwrap())).unwrap();
            std::fs::rename(room.join("code.new"), room.join("code")).unwrap();
        }
        child.try_wait().unwrap()
    });
    if ended.is_none() {
        child.kill().unwrap();
        bench.fail("the drill does not end");
    }
    child.wait_with_output().unwrap()
}

/// The steps by name: whether something was wrong, and what was noted.
fn steps(output: &Output) -> Vec<(String, Option<String>, Option<String>)> {
    let record: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("no figures: {output:?}"));
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let step = |step: &Value| (text(&step["step"]).unwrap(), text(&step["trouble"]), text(&step["note"]));
    record["steps"].as_array().unwrap().iter().map(step).collect()
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_owner_without_its_service_network_is_relieved_and_gets_the_group_back() {
    let bench = Bench::address("ping 10.77.0.1\ndeadping 500ms\n");
    let output = drill(&bench, &["--cable", "eth0", "--seconds", "4"]);
    let done = |step: &str, note: Option<&str>| (step.to_owned(), None, note.map(str::to_owned));
    let wanted = [done("move", None), done("back", None), done("cable", Some("b took over")), done("back", None)];
    assert_eq!(steps(&output), wanted, "{output:?}");
    assert!(output.status.success(), "{output:?}");
    bench.settled("a");
    let timeline = |name| String::from_utf8(bench.cluster.hearth(name, &["timeline"]).unwrap().stdout).unwrap();
    let (here, there) = (timeline("b"), timeline("a"));
    assert!(here.contains("Drill by root: 10.77.0.50") && here.contains("finished, all steps passed"), "{here}");
    assert!(there.contains("takeover by root as a drill"), "{there}");
    let tables = bench.cluster.lab.machine("a").unwrap().run(&["nft", "list", "tables"]).unwrap();
    assert!(!tables.contains("hearth-drill"), "{tables}");
}

/// Harm: a drill that takes the only network away makes two owners.
#[test]
#[ignore = "needs root: ./run test"]
fn the_only_network_stays() {
    let files = Files { haresources: ADDRESS_LINE.into(), nets: vec![Net::Service], ..Files::default() };
    let bench = Bench::cold(files, UDP).warm();
    let output = drill(&bench, &["--cable", "eth0"]);
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && text.contains("eth0 is the only heartbeat path to b"), "{output:?}");
    assert!(output.stdout.is_empty(), "something was moved: {output:?}");
}

/// R-PAIR-5: the device is believed, the owner goes on, and the node comes home.
#[test]
#[ignore = "needs root: ./run test"]
fn an_idle_standby_is_fenced_and_comes_home() {
    let mut bench = fence::bench();
    let mut command = bench.cluster.lab.machine("a").unwrap().command(programs().hearth);
    command.args(["drill", "10.77.0.50", "--fence", "b", "--window", "00:00-00:00", "--yes", "--json"]);
    command.args(["--keep", "/mnt/drills"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    assert_eq!(fence::ordered(&bench, "a"), "reboot");
    bench.cluster.lab.power_off("b").unwrap();
    fence::answer(&bench, "a", "ok");
    bench.wait("a", "b is lost", |status| status.nodes.iter().any(|node| node.name == "b" && !node.online));
    bench.cluster.lab.power_on("b").unwrap();
    bench.cluster.start("b").unwrap();
    if wait_until(2 * PATIENCE, Duration::from_millis(20), || child.try_wait().unwrap()).is_none() {
        child.kill().unwrap();
        bench.fail("the drill does not end");
    }
    let output = child.wait_with_output().unwrap();
    let steps = steps(&output);
    let names: Vec<&str> = steps.iter().map(|(name, ..)| name.as_str()).collect();
    assert_eq!(names, ["move", "back", "fence", "fenced"], "{output:?}");
    assert!(output.status.success() && steps.iter().all(|(_, trouble, _)| trouble.is_none()), "{output:?}");
    let record: Value = serde_json::from_slice(&output.stdout).unwrap();
    let fenced = &record["steps"][3];
    assert!(fenced["back_ms"].as_u64() > fenced["device_ms"].as_u64(), "{fenced}");
    bench.settled("a");
}

/// Harm: to try a fence device costs the service that it is for.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_that_runs_something_is_not_fenced_for_a_drill() {
    let bench = fence::bench();
    match bench.cluster.ask("b", &Request::FenceIdle { node: "a".into() }, PATIENCE).unwrap() {
        Reply::Refused { reason, .. } => assert!(reason.contains("a is running 10.77.0.50/24/eth0"), "{reason}"),
        other => panic!("{other:?}"),
    }
    let words = ["drill", "10.77.0.50", "--fence", "a", "--window", "00:00-00:00", "--yes", "--keep", "/mnt/drills"];
    let refused = bench.cluster.hearth("b", &words).unwrap();
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(refused.status.code() == Some(2) && text.contains("hearth move --from a"), "{refused:?}");
    assert!(!bench.cluster.lab.room("b").join("switch/order").exists(), "a machine was turned off");
    bench.settled("a");
}
