//! `hearth apply`, `rollback` and `key rotate`, and reloads that would do harm, under a client (R-JOIN-6).

use crate::bench::{ADDRESS_LINE, Bench, PATIENCE};
use hearth_lab::{Files, now, wait_until};
use std::time::Duration;

const SECOND: &str = "a 10.77.0.51/24/eth0\n";
const THIRD: &str = "b 10.77.0.52/24/eth0\n";

/// Runs `hearth`, requires the exit `code`, and returns what it printed.
#[track_caller]
fn run(bench: &Bench, node: &str, words: &[&str], code: i32) -> String {
    let directory: &[&str] = if ["apply", "rollback"].contains(&words[0]) { &["-d", "/mnt/ha.d"] } else { &[] };
    let output = bench.cluster.hearth(node, &[words, directory].concat()).unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.code() != Some(code) {
        bench.fail(&format!("{words:?} on {node}: {:?}, not {code}\n{text}", output.status.code()));
    }
    text
}

pub fn file(bench: &Bench, node: &str, name: &str) -> String {
    std::fs::read_to_string(bench.cluster.lab.room(node).join("ha.d").join(name)).unwrap()
}

pub fn edit(bench: &Bench, node: &str, name: &str, change: impl FnOnce(String) -> String) {
    let text = change(file(bench, node, name));
    std::fs::write(bench.cluster.lab.room(node).join("ha.d").join(name), text).unwrap();
}

fn await_groups(bench: &Bench, node: &str, count: usize) {
    bench.wait(node, &format!("{count} groups are running"), |status| {
        status.groups.len() == count && status.groups.iter().all(|group| group.state == "started")
    });
}

#[track_caller]
fn assert_undisturbed(bench: &Bench, since: u64) {
    let sample = bench.sample(since, now());
    if sample.has_left("a") || sample.owners.two > 0 {
        bench.fail(&format!("the address has moved: {:?}", sample.owners));
    }
    let alarms = ["a", "b"].map(|node| run(bench, node, &["timeline", "--json"], 0)).concat();
    assert!(sample.was_frozen || !alarms.contains("\"node-died\""), "{alarms}");
}

/// Returns every byte that `node` has stored, apart from its private copies of the files.
fn stored(bench: &Bench, node: &str) -> Vec<u8> {
    let (mut bytes, mut paths) = (Vec::new(), vec![bench.cluster.lab.room(node).join("state")]);
    while let Some(path) = paths.pop() {
        match std::fs::read_dir(&path) {
            Ok(_) if path.ends_with("versions") => {}
            Ok(entries) => paths.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => bytes.extend(std::fs::read(&path).unwrap_or_default()),
        }
    }
    bytes
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_change_reaches_every_node_and_can_be_rolled_back() {
    let (bench, since) = (Bench::address(""), now());
    run(&bench, "b", &["apply", "--yes"], 1);
    edit(&bench, "b", "haresources", |text| text + SECOND);
    let plan = run(&bench, "b", &["apply", "--dry-run"], 0);
    assert!(plan.contains(&format!("+{SECOND}")) && plan.contains("start 10.77.0.51/24/eth0 on a"), "{plan}");
    run(&bench, "b", &["apply"], 1);
    assert_eq!(file(&bench, "a", "haresources"), ADDRESS_LINE, "nobody has confirmed it");

    let result: serde_json::Value = serde_json::from_str(&run(&bench, "b", &["apply", "--yes", "--json"], 0)).unwrap();
    assert_eq!((&result["changed"], &result["version"]), (&true.into(), &2.into()), "{result}");
    let status = bench.cluster.status("b").unwrap();
    assert!(status.groups.len() == 2 && status.groups.iter().all(|it| it.state == "started"), "it returned too early");
    assert_eq!(file(&bench, "a", "haresources"), [ADDRESS_LINE, SECOND].concat());
    assert!(run(&bench, "a", &["history"], 0).contains("root@b"));
    assert!(run(&bench, "a", &["history", "2"], 0).contains(&format!("+{SECOND}")));

    run(&bench, "a", &["rollback", "--yes"], 0);
    assert_eq!(["a", "b"].map(|node| file(&bench, node, "haresources")), [ADDRESS_LINE; 2]);
    await_groups(&bench, "b", 1);
    assert_undisturbed(&bench, since);
}

/// Harm: files that wait for a restart cannot be taken back, and surprise the operator at the next boot.
#[test]
#[ignore = "needs root: ./run test"]
fn a_version_that_waits_for_a_restart_can_be_rolled_back() {
    let bench = Bench::address("");
    let before = file(&bench, "b", "ha.cf");
    edit(&bench, "a", "ha.cf", |text| text + "gate no\n");
    assert!(run(&bench, "a", &["apply", "--yes"], 0).contains("restart"));
    assert!(file(&bench, "b", "ha.cf").contains("gate no"));
    run(&bench, "b", &["apply", "--yes"], 1);
    assert!(run(&bench, "b", &["rollback", "--yes"], 0).contains("Version 3 is installed"));
    assert_eq!(["a", "b"].map(|node| file(&bench, node, "ha.cf")), [before.clone(), before]);
}

/// Harm: a node returns with last week's files, or brings back a version that a reload has replaced since.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_that_was_off_gets_the_newest_files() {
    let bench = Bench::address("");
    bench.order("b", &["stop"]);
    edit(&bench, "a", "ha.cf", |text| text + "unfenced_takeover no\n");
    edit(&bench, "a", "haresources", |text| text + SECOND);
    assert!(run(&bench, "a", &["apply", "--yes"], 0).contains("b is offline"));
    assert!(run(&bench, "a", &["key", "rotate"], 2).contains("b is offline"));
    edit(&bench, "a", "haresources", |text| text + THIRD);
    run(&bench, "a", &["reload"], 0);
    bench.cluster.start("b").unwrap();
    let is_equal = || ["ha.cf", "haresources"].iter().all(|name| file(&bench, "a", name) == file(&bench, "b", name));
    if wait_until(PATIENCE, Duration::from_millis(50), || is_equal().then_some(())).is_none() {
        bench.fail("b has kept its old files");
    }
    bench.wait("b", "no files differ", |status| status.notes.iter().all(|note| !note.contains("differs")));
    await_groups(&bench, "b", 3);
}

/// Harm: a reload or an apply on a node with outdated files removes what was added since.
#[test]
#[ignore = "needs root: ./run test"]
fn outdated_files_undo_nothing() {
    let bench = Bench::address("");
    edit(&bench, "a", "haresources", |text| text + SECOND);
    run(&bench, "a", &["reload"], 0);
    await_groups(&bench, "b", 2);
    assert!(run(&bench, "b", &["reload"], 0).contains("outdated"));
    assert!(run(&bench, "b", &["apply", "--yes"], 6).contains("10.77.0.51"));
    edit(&bench, "b", "haresources", |text| text + THIRD);
    assert!(run(&bench, "b", &["reload"], 6).contains("10.77.0.51"));
    assert!(run(&bench, "a", &["apply", "--yes"], 6).contains("edits that were never applied"));
    await_groups(&bench, "b", 2);
    assert!(!run(&bench, "a", &["timeline", "--json"], 0).contains("\"resource-stopping\""));

    edit(&bench, "b", "haresources", |text| text + SECOND);
    assert!(run(&bench, "b", &["reload"], 0).contains("10.77.0.52/24/eth0 is new"));
    await_groups(&bench, "a", 3);
    assert!(run(&bench, "a", &["reload", "--force"], 0).contains("10.77.0.52/24/eth0 is removed"));
    await_groups(&bench, "b", 2);
}

/// Harm: one wrong letter stops the service on all nodes.
#[test]
#[ignore = "needs root: ./run test"]
fn a_mistyped_agent_stops_nothing() {
    let (bench, since) = (Bench::group(""), now());
    for typo in ["wbe", "web extra"] {
        edit(&bench, "a", "haresources", |_| format!("a 10.77.0.50/24/eth0 {typo}\n"));
        assert!(run(&bench, "a", &["apply", "--yes"], 6).contains("no online node has the agent"));
        assert!(run(&bench, "a", &["reload"], 6).contains("--force"));
    }
    assert_undisturbed(&bench, since);
    assert!(run(&bench, "a", &["apply", "--yes", "--force"], 2).contains("hearth rollback"));
    run(&bench, "b", &["rollback", "--yes"], 0);
    await_groups(&bench, "b", 1);
}

/// Harm: the nodes lose each other while one has the new port or the new times, and both serve.
#[test]
#[ignore = "needs root: ./run test"]
fn paths_and_times_change_in_steps() {
    let (bench, since) = (Bench::address(""), now());
    let times = Files::default().ha_cf;
    let original = file(&bench, "a", "ha.cf");
    edit(&bench, "a", "ha.cf", |text| text.replace(&times, "udpport 1694\nkeepalive 1\ndeadtime 10\n"));
    assert!(run(&bench, "a", &["apply", "--yes"], 0).contains("side by side"));
    assert_eq!(file(&bench, "a", "ha.cf"), file(&bench, "b", "ha.cf"));
    run(&bench, "b", &["rollback", "--yes"], 0);
    assert_eq!(["a", "b"].map(|node| file(&bench, node, "ha.cf")), [original.clone(), original.clone()]);

    // No node has these addresses.
    let mistyped = |line: &str| if line.starts_with("ucast") { format!("{line}9\n") } else { format!("{line}\n") };
    edit(&bench, "a", "ha.cf", |text| {
        text.lines().map(mistyped).collect::<String>().replacen("keepalive", "udpport 1695\nkeepalive", 1)
    });
    let edited = file(&bench, "a", "ha.cf");
    run(&bench, "a", &["apply", "--yes"], 6);
    assert_eq!(["a", "b"].map(|node| file(&bench, node, "ha.cf")), [original.clone(), original]);
    assert_eq!(
        std::fs::read_to_string(bench.cluster.lab.room("a").join("state/versions/replaced/ha.cf")).unwrap(),
        edited
    );
    assert_undisturbed(&bench, since);
}

/// R-WIRE-3. Harm: the rotation splits the cluster, or a key or a password ends up in a file that is sent to support.
#[test]
#[ignore = "needs root: ./run test"]
fn keys_and_passwords_travel_unseen() {
    let (bench, since) = (Bench::address("record 8M\n"), now());
    let old = file(&bench, "a", "authkeys");
    run(&bench, "b", &["key", "rotate"], 0);
    let new = file(&bench, "a", "authkeys");
    assert!(new != old && new == file(&bench, "b", "authkeys") && new.lines().count() == 2, "{new}");
    let agent = "#!/bin/sh\ncat >/dev/null\n";
    for node in ["a", "b"] {
        let files =
            Files { authkeys: new.clone(), scripts: vec![("fence_x".into(), agent.into())], ..bench.files.clone() };
        bench.cluster.write(node, &files).unwrap();
    }
    let device = "stonith_host * /mnt/ha.d/resource.d/fence_x pcmk_host_list=a,b password=correct-horse\n";
    edit(&bench, "a", "ha.cf", |text| text + device);
    assert!(!run(&bench, "a", &["apply", "--yes"], 0).contains("correct-horse"));
    assert!(file(&bench, "b", "ha.cf").contains("correct-horse"));
    assert_undisturbed(&bench, since);

    run(&bench, "b", &["stop", "--all"], 0);
    for node in ["a", "b"] {
        wait_until(PATIENCE, Duration::from_millis(20), || bench.cluster.status(node).err()).expect("the daemon exits");
        let bytes = stored(&bench, node);
        assert!(contains(&bytes, "10.77.0.50"), "the state was not found");
        assert!(!contains(&bytes, "correct-horse") && !contains(&bytes, new.split_whitespace().last().unwrap()));
    }
}

/// Serves one "port" with its second argument, fails to start with `bad`, and takes a moment to stop.
pub const SERVER: &str = "#!/bin/sh\ncase $2 in\n\
    start) [ $1 != bad ] && [ ! -e /mnt/ha.d/port ] && echo $1 >/mnt/ha.d/port;;\n\
    stop) sleep 0.3; rm -f /mnt/ha.d/port;;\n\
    status) [ -e /mnt/ha.d/port ] && echo running || { echo stopped; exit 3; };;\nesac\n";

fn with_server() -> Bench {
    let haresources = "a name::shop 10.77.0.50/24/eth0 server::one\n".into();
    let files = Files { haresources, scripts: vec![("server".into(), SERVER.into())], ..Files::default() };
    Bench::cold(files, crate::bench::UDP).warm()
}

/// Harm: the probe takes the old instance for the new one, or the new one finds its port in use.
#[test]
#[ignore = "needs root: ./run test"]
fn a_replacement_starts_after_the_old_resource_has_stopped() {
    let bench = with_server();
    edit(&bench, "a", "haresources", |text| text.replace("::one", "::two"));
    run(&bench, "a", &["apply", "--yes"], 0);
    assert_eq!(file(&bench, "a", "port"), "two\n");
    bench.wait("a", "nothing has failed", |status| status.health == "ok" && status.failures.is_empty());
}

/// Harm: a wrong argument leaves the service down until somebody finds the previous files.
#[test]
#[ignore = "needs root: ./run test"]
fn a_change_that_takes_a_running_group_down_is_reverted() {
    let bench = with_server();
    edit(&bench, "a", "haresources", |text| text + SECOND);
    run(&bench, "a", &["apply", "--yes"], 0);
    let good = file(&bench, "a", "haresources");

    edit(&bench, "a", "haresources", |text| text.replace("::one", "::bad"));
    assert!(run(&bench, "a", &["apply", "--yes"], 2).contains("Version 3 was reverted"));
    assert_eq!([file(&bench, "a", "haresources"), file(&bench, "b", "haresources")], [good.clone(), good]);
    await_groups(&bench, "b", 2);

    // A rollback undoes the last change that is still in force.
    run(&bench, "b", &["rollback", "--yes"], 0);
    await_groups(&bench, "b", 1);
    run(&bench, "b", &["rollback", "3", "--yes", "--no-revert"], 2);
    assert!(file(&bench, "a", "haresources").contains("::bad"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_typo_that_would_stop_a_service_or_drop_a_heartbeat_path_is_refused() {
    let (bench, since) = (with_server(), now());
    for (name, right, wrong, words) in [
        ("haresources", "/eth0", "/eht0", "interface of 10.77.0.50/24/eht0"),
        ("haresources", "::one", "::one check::is_redy", "of check::is_redy"),
        ("haresources", "::one", "::one needs::process:nothing", "needs::process:nothing fails"),
        ("ha.cf", "eth1", "eht1", "no interface eht1"),
        ("ha.cf", "keepalive", "wire_version 6\nkeepalive", "never returns to an older one"),
    ] {
        let good = file(&bench, "a", name);
        edit(&bench, "a", name, |text| text.replace(right, wrong));
        let refusal = run(&bench, "a", &["apply", "--yes"], 6);
        assert!(refusal.contains(words), "{refusal}");
        assert!(!bench.cluster.hearth("a", &["reload"]).unwrap().status.success(), "{wrong}");
        edit(&bench, "a", name, |_| good);
    }
    assert_undisturbed(&bench, since);
}

/// Harm: a database starts while an operator is working on its data, because one of its arguments was edited.
#[test]
#[ignore = "needs root: ./run test"]
fn an_edit_keeps_a_stop_and_does_not_end_maintenance() {
    let bench = with_server();
    run(&bench, "a", &["resource", "stop", "server"], 0);
    edit(&bench, "a", "haresources", |text| text.replace("::one", "::two"));
    run(&bench, "a", &["apply", "--yes"], 0);
    bench.wait("b", "it stays disabled", |it| it.resources.iter().any(|it| it.id == "server::two" && it.disabled));
    run(&bench, "a", &["resource", "start", "server"], 0);

    run(&bench, "a", &["maintenance", "on"], 0);
    edit(&bench, "a", "haresources", |text| text.replace("server::two", ""));
    assert!(run(&bench, "a", &["apply", "--yes"], 6).contains("running in maintenance"));
    assert_eq!(file(&bench, "a", "port"), "two\n");
}

/// Harm: the service stays down because the operator's ssh connection has ended before the revert.
#[test]
#[ignore = "needs root: ./run test"]
fn a_change_is_reverted_after_its_command_has_ended() {
    let bench = with_server();
    let good = file(&bench, "a", "haresources");
    edit(&bench, "a", "haresources", |text| text.replace("::one", "::bad"));
    assert!(run(&bench, "a", &["apply", "--yes", "--timeout", "1"], 2).contains("Version 2 is installed"));
    bench.wait("b", "the change is reverted", |status| {
        status.health == "ok"
            && status.notes.iter().any(|note| note.contains("was reverted, because shop has not started"))
    });
    assert_eq!([file(&bench, "a", "haresources"), file(&bench, "b", "haresources")], [good.clone(), good]);
}

/// Harm: a second rollback applies the change again that the first one has undone, or skips the change of a reload.
#[test]
#[ignore = "needs root: ./run test"]
fn each_rollback_goes_one_change_further_back() {
    let bench = Bench::address("");
    edit(&bench, "a", "haresources", |text| text + SECOND);
    run(&bench, "a", &["reload"], 0);
    edit(&bench, "a", "haresources", |text| text + THIRD);
    run(&bench, "a", &["apply", "--yes"], 0);
    assert!(run(&bench, "b", &["history"], 0).contains("hearth reload"));
    for groups in [2, 1] {
        run(&bench, "b", &["rollback", "--yes"], 0);
        await_groups(&bench, "a", groups);
    }
    assert!(run(&bench, "b", &["rollback", "--yes"], 2).contains("no earlier version"));
}

/// Harm: the standby lacks a script, or has last month's, which nobody notices before the failover.
#[test]
#[ignore = "needs root: ./run test"]
fn scripts_reach_every_node_unless_they_differ_on_purpose() {
    let bench = with_server();
    let script = |node, name: &str| file(&bench, node, &format!("resource.d/{name}"));
    let directory = bench.cluster.lab.room("a").join("ha.d/resource.d");
    std::fs::copy(directory.join("server"), directory.join("mail")).unwrap();
    edit(&bench, "a", "resource.d/mail", |text| text.replace("/port", "/mail-port"));
    edit(&bench, "a", "haresources", |text| text + "b mail::one\n");
    assert!(run(&bench, "a", &["apply", "--dry-run"], 0).contains("resource.d/mail to b"));
    run(&bench, "a", &["apply", "--yes"], 0);
    assert_eq!(file(&bench, "b", "mail-port"), "one\n");

    edit(&bench, "a", "resource.d/server", |text| text + "# second edition\n");
    run(&bench, "a", &["apply", "--yes"], 0);
    assert_eq!(script("b", "server"), script("a", "server"));
    run(&bench, "b", &["rollback", "--yes"], 0);
    assert_eq!([script("a", "server"), script("b", "server")], [SERVER; 2]);

    edit(&bench, "b", "resource.d/server", |text| text + "# only on b\n");
    edit(&bench, "a", "resource.d/server", |text| text + "# third edition\n");
    assert!(run(&bench, "a", &["apply", "--yes"], 1).contains("resource.d/server differs on b"));
    assert!(script("b", "server").ends_with("# only on b\n"));
}

/// Harm: a standby that was not reloaded takes a group over without its hook, under a healthy status.
#[test]
#[ignore = "needs root: ./run test"]
fn the_status_warns_while_only_one_node_has_loaded_a_hook() {
    let bench = Bench::address("");
    for node in ["a", "b"] {
        edit(&bench, node, "haresources", |text| text.replace('\n', " notify::/bin/true\n"));
    }
    run(&bench, "a", &["reload"], 0);
    for node in ["a", "b"] {
        bench
            .wait(node, "it warns", |status| status.health == "degraded" && status.summary.contains("different hooks"));
    }
    run(&bench, "b", &["reload"], 0);
    bench.wait("a", "it is healthy", |status| status.health == "ok");
}
