//! Tests `hearth apply`, `rollback`, `key rotate` and harmful reloads, while a client uses the service (R-JOIN-6).

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, TIMEOUT, Testbed};
use hearth_lab::{ConfigFiles, Net, now, wait_until};
use std::time::Duration;

const SECOND_GROUP: &str = "a 10.77.0.51/24/eth0\n";
const THIRD_GROUP: &str = "b 10.77.0.52/24/eth0\n";

/// Runs `hearth`, requires the exit `code`, and returns what it printed.
#[track_caller]
pub fn run_hearth(testbed: &Testbed, node: &str, args: &[&str], code: i32) -> String {
    let directory: &[&str] = if ["apply", "rollback"].contains(&args[0]) { &["-d", "/mnt/ha.d"] } else { &[] };
    let output = testbed.cluster.run_hearth(node, &[args, directory].concat()).unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.code() != Some(code) {
        testbed.fail(&format!("{args:?} on {node}: {:?}, not {code}\n{text}", output.status.code()));
    }
    text
}

pub fn read_config(testbed: &Testbed, node: &str, name: &str) -> String {
    std::fs::read_to_string(testbed.cluster.lab.host_dir(node).join("ha.d").join(name)).unwrap()
}

pub fn edit_config(testbed: &Testbed, node: &str, name: &str, change: impl FnOnce(String) -> String) {
    let text = change(read_config(testbed, node, name));
    std::fs::write(testbed.cluster.lab.host_dir(node).join("ha.d").join(name), text).unwrap();
}

pub fn await_groups(testbed: &Testbed, node: &str, count: usize) {
    testbed.wait_for_status(node, &format!("{count} groups are running"), |status| {
        status.groups.len() == count && status.groups.iter().all(|group| group.state == "started")
    });
}

#[track_caller]
pub fn assert_undisturbed(testbed: &Testbed, since: u64) {
    let sample = testbed.sample(since, now());
    if sample.has_moved_from("a") || sample.ownership.overlap > 0 {
        testbed.fail(&format!("the address has moved: {:?}", sample.ownership));
    }
    let timelines = ["a", "b"].map(|node| run_hearth(testbed, node, &["timeline", "--json"], 0)).concat();
    assert!(sample.stall_exceeded_lease || !timelines.contains("\"node-died\""), "{timelines}");
}

/// Returns every byte that `node` has stored, apart from its private copies of the files.
fn stored_bytes(testbed: &Testbed, node: &str) -> Vec<u8> {
    let (mut bytes, mut paths) = (Vec::new(), vec![testbed.cluster.lab.host_dir(node).join("state")]);
    while let Some(path) = paths.pop() {
        match std::fs::read_dir(&path) {
            Ok(_) if path.ends_with("versions") => {}
            Ok(entries) => paths.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => bytes.extend(std::fs::read(&path).unwrap_or_default()),
        }
    }
    bytes
}

fn bytes_contain(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_change_reaches_every_node_and_can_be_rolled_back() {
    let (testbed, since) = (Testbed::start_with_address(""), now());
    run_hearth(&testbed, "b", &["apply", "--yes"], 1);
    edit_config(&testbed, "b", "haresources", |text| text + SECOND_GROUP);
    let plan = run_hearth(&testbed, "b", &["apply", "--dry-run"], 0);
    assert!(plan.contains(&format!("+{SECOND_GROUP}")) && plan.contains("start 10.77.0.51/24/eth0 on a"), "{plan}");
    run_hearth(&testbed, "b", &["apply"], 1);
    assert_eq!(read_config(&testbed, "a", "haresources"), ADDRESS_LINE, "an unconfirmed change must not be applied");

    let result: serde_json::Value =
        serde_json::from_str(&run_hearth(&testbed, "b", &["apply", "--yes", "--json"], 0)).unwrap();
    assert_eq!((&result["changed"], &result["version"]), (&true.into(), &2.into()), "{result}");
    let status = testbed.cluster.status("b").unwrap();
    let all_started = status.groups.iter().all(|group| group.state == "started");
    assert!(status.groups.len() == 2 && all_started, "apply returned before the new group had started");
    assert_eq!(read_config(&testbed, "a", "haresources"), [ADDRESS_LINE, SECOND_GROUP].concat());
    assert!(run_hearth(&testbed, "a", &["history"], 0).contains("root@b"));
    assert!(run_hearth(&testbed, "a", &["history", "2"], 0).contains(&format!("+{SECOND_GROUP}")));

    run_hearth(&testbed, "a", &["rollback", "--yes"], 0);
    assert_eq!(["a", "b"].map(|node| read_config(&testbed, node, "haresources")), [ADDRESS_LINE; 2]);
    await_groups(&testbed, "b", 1);
    assert_undisturbed(&testbed, since);
}

/// Harm: a change or its rollback turns old comments into U+FFFD, or the files count as edited afterwards.
#[test]
#[ignore = "needs root: ./run test"]
fn comments_in_other_encodings_survive_a_change_and_its_rollback() {
    let testbed = Testbed::start_with_address("");
    let path = |node: &str| testbed.cluster.lab.host_dir(node).join("ha.d/haresources");
    let read = |node| std::fs::read(path(node)).unwrap();
    let commented = [b"# B\xfcro\n# \xd6\xd0\x95\x5c\n", ADDRESS_LINE.as_bytes()].concat();
    let changed = [&commented, SECOND_GROUP.as_bytes()].concat();
    for node in ["a", "b"] {
        std::fs::write(path(node), &commented).unwrap();
    }
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);

    std::fs::write(path("a"), &changed).unwrap();
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    await_groups(&testbed, "b", 2);
    assert_eq!(read("b"), changed);
    run_hearth(&testbed, "b", &["apply", "--yes"], 1);

    run_hearth(&testbed, "b", &["rollback", "--yes"], 0);
    assert_eq!(["a", "b"].map(read), [commented.clone(), commented]);
}

/// Harm: a change that only takes effect after a restart cannot be undone, and surprises the operator at the next boot.
#[test]
#[ignore = "needs root: ./run test"]
fn version_that_needs_a_restart_can_be_rolled_back() {
    let testbed = Testbed::start_with_address("");
    let before = read_config(&testbed, "b", "ha.cf");
    edit_config(&testbed, "a", "ha.cf", |text| text + "gate no\n");
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 0).contains("restart"));
    assert!(read_config(&testbed, "b", "ha.cf").contains("gate no"));

    run_hearth(&testbed, "b", &["apply", "--yes"], 1);
    assert!(run_hearth(&testbed, "b", &["rollback", "--yes"], 0).contains("Version 3 is installed"));
    assert_eq!(["a", "b"].map(|node| read_config(&testbed, node, "ha.cf")), [before.clone(), before]);
}

/// Harm: a node returns with last week's files, or brings back a version that a reload has replaced since.
#[test]
#[ignore = "needs root: ./run test"]
fn node_that_was_offline_receives_the_newest_files() {
    let testbed = Testbed::start_with_address("");
    testbed.run_command("b", &["stop"]);
    edit_config(&testbed, "b", "ha.cf", |text| format!("env SITE=b\n{text}"));

    edit_config(&testbed, "a", "ha.cf", |text| text + "unfenced_takeover no\n");
    edit_config(&testbed, "a", "haresources", |text| text + SECOND_GROUP);
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 0).contains("b is offline"));
    assert!(run_hearth(&testbed, "a", &["key", "rotate"], 2).contains("b is offline"));
    edit_config(&testbed, "a", "haresources", |text| text + THIRD_GROUP);
    run_hearth(&testbed, "a", &["reload"], 0);

    testbed.cluster.start("b").unwrap();
    let is_equal = || {
        let has_file = |(name, own_lines): (&str, &str)| {
            read_config(&testbed, "b", name) == own_lines.to_owned() + &read_config(&testbed, "a", name)
        };
        [("ha.cf", "env SITE=b\n"), ("haresources", "")].into_iter().all(has_file)
    };
    if wait_until(TIMEOUT, Duration::from_millis(50), || is_equal().then_some(())).is_none() {
        testbed.fail("b has kept its old files");
    }
    testbed.wait_for_status("b", "no files differ", |status| status.notes.iter().all(|note| !note.contains("differs")));
    await_groups(&testbed, "b", 3);
}

/// Harm: a reload or an apply on a node with outdated files removes what was added since.
#[test]
#[ignore = "needs root: ./run test"]
fn outdated_files_do_not_undo_newer_changes() {
    let testbed = Testbed::start_with_address("");
    edit_config(&testbed, "a", "haresources", |text| text + SECOND_GROUP);
    run_hearth(&testbed, "a", &["reload"], 0);
    await_groups(&testbed, "b", 2);

    assert!(run_hearth(&testbed, "b", &["reload"], 0).contains("outdated"));
    assert!(run_hearth(&testbed, "b", &["apply", "--yes"], 6).contains("10.77.0.51"));
    edit_config(&testbed, "b", "haresources", |text| text + THIRD_GROUP);
    assert!(run_hearth(&testbed, "b", &["reload"], 6).contains("10.77.0.51"));
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 6).contains("edits that were never applied"));
    await_groups(&testbed, "b", 2);
    assert!(!run_hearth(&testbed, "a", &["timeline", "--json"], 0).contains("\"resource-stopping\""));

    edit_config(&testbed, "b", "haresources", |text| text + SECOND_GROUP);
    assert!(run_hearth(&testbed, "b", &["reload"], 0).contains("10.77.0.52/24/eth0 is new"));
    await_groups(&testbed, "a", 3);
    assert!(run_hearth(&testbed, "a", &["reload", "--force"], 0).contains("10.77.0.52/24/eth0 is removed"));
    await_groups(&testbed, "b", 2);
}

/// Harm: an operator who has made an edit on both nodes learns to use `--force`.
#[test]
#[ignore = "needs root: ./run test"]
fn an_edit_that_both_nodes_have_is_no_conflict() {
    let testbed = Testbed::start_with_address("");
    ["a", "b"].into_iter().for_each(|node| edit_config(&testbed, node, "ha.cf", |text| text + "failure_timeout 77s\n"));
    edit_config(&testbed, "a", "haresources", |text| text + SECOND_GROUP);
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    await_groups(&testbed, "b", 2);
}

/// Harm: one mistyped character stops the service on all nodes.
#[test]
#[ignore = "needs root: ./run test"]
fn a_mistyped_agent_stops_nothing() {
    let (testbed, since) = (Testbed::start_with_group(""), now());
    for typo in ["wbe", "web extra"] {
        edit_config(&testbed, "a", "haresources", |_| format!("a 10.77.0.50/24/eth0 {typo}\n"));
        assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 6).contains("no online node has the agent"));
        assert!(run_hearth(&testbed, "a", &["reload"], 6).contains("--force"));
    }
    assert_undisturbed(&testbed, since);

    assert!(run_hearth(&testbed, "a", &["apply", "--yes", "--force"], 2).contains("hearth rollback"));
    run_hearth(&testbed, "b", &["rollback", "--yes"], 0);
    await_groups(&testbed, "b", 1);
}

/// Harm: the nodes lose contact while only one has the new port or the new timing, and both run the service.
#[test]
#[ignore = "needs root: ./run test"]
fn heartbeat_paths_and_timing_change_in_steps() {
    let (testbed, since) = (Testbed::start_with_address(""), now());
    let timing_lines = ConfigFiles::default().ha_cf;
    let original = read_config(&testbed, "a", "ha.cf");
    edit_config(&testbed, "a", "ha.cf", |text| text.replace(&timing_lines, "udpport 1694\nkeepalive 1\ndeadtime 10\n"));
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 0).contains("side by side"));
    assert_eq!(read_config(&testbed, "a", "ha.cf"), read_config(&testbed, "b", "ha.cf"));
    run_hearth(&testbed, "b", &["rollback", "--yes"], 0);
    assert_eq!(["a", "b"].map(|node| read_config(&testbed, node, "ha.cf")), [original.clone(), original.clone()]);

    // No node has these addresses.
    let mistyped = |line: &str| if line.starts_with("ucast") { format!("{line}9\n") } else { format!("{line}\n") };
    for port in ["udpport 1695\n", ""] {
        let edited = format!("{port}{}", original.lines().map(mistyped).collect::<String>());
        edit_config(&testbed, "a", "ha.cf", |_| edited.clone());
        assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 6).contains("the old ones were restored"));
        assert_eq!(["a", "b"].map(|node| read_config(&testbed, node, "ha.cf")), [original.as_str(); 2]);
        let replaced = testbed.cluster.lab.host_dir("a").join("state/versions/replaced/ha.cf");
        assert_eq!(std::fs::read_to_string(replaced).unwrap(), edited);
    }
    assert_undisturbed(&testbed, since);
}

/// Harm: a node gets its peer's `ucast` line, sends its heartbeats to itself, and both nodes run the service.
#[test]
#[ignore = "needs root: ./run test"]
fn each_node_keeps_the_ucast_line_that_names_its_peer() {
    let haresources = "a name::shop 10.77.0.50/24/eth0 server::one\n".into();
    let (scripts, nets) = (vec![("server".into(), SERVER_SCRIPT.into())], vec![Net::ALL[0]]);
    let testbed = Testbed::new_pair(ConfigFiles { haresources, scripts, nets, ..ConfigFiles::default() }, ECHO_PORT);
    let line =
        |node, net: Net| format!("ucast {} {}\n", net.interface(), testbed.cluster.lab.address(node, net).unwrap());
    let second_path = ["a", "b"].map(|node| line(node, Net::ALL[1]));
    for node in ["a", "b"] {
        edit_config(&testbed, node, "ha.cf", |text| text.replace(&line(node, Net::ALL[0]), ""));
    }
    let (testbed, since) = (testbed.start_all(), now());
    let both_files = || ["a", "b"].map(|node| read_config(&testbed, node, "ha.cf"));
    let original = both_files();
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 1).contains("ha.cf on b differs in ucast"));

    let with_port = |text: String| text.replace("keepalive", "udpport 1694\nkeepalive");
    edit_config(&testbed, "b", "ha.cf", with_port);
    assert!(run_hearth(&testbed, "b", &["apply", "--yes"], 0).contains("side by side"));
    assert_eq!(both_files(), original.clone().map(with_port));
    run_hearth(&testbed, "a", &["rollback", "--yes"], 0);
    assert_eq!(both_files(), original);

    edit_config(&testbed, "a", "ha.cf", |text| text + &second_path[1]);
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    let extended = original.map(|text| text + &second_path.concat());
    assert_eq!(both_files(), extended);
    assert_undisturbed(&testbed, since);

    edit_config(&testbed, "a", "ha.cf", |text| text + "debug 1\n");
    edit_config(&testbed, "a", "haresources", |text| text.replace("::one", "::bad"));
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 2).contains("was reverted"));
    assert_eq!(both_files(), extended);
}

/// Harm: the operator is sent to check the cable of a new path that is about to come up.
#[test]
#[ignore = "needs root: ./run test"]
fn a_new_heartbeat_path_is_not_reported_as_down() {
    let testbed = Testbed::start_with_address("");
    edit_config(&testbed, "a", "ha.cf", |text| text + "bcast eth1\n");
    let output = run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    assert!(!output.contains("Check the cable"), "{output}");
}

/// R-WIRE-3. Harm: the rotation splits the cluster, or a key or a password ends up in a file that is sent to support.
#[test]
#[ignore = "needs root: ./run test"]
fn keys_and_passwords_are_distributed_without_being_exposed() {
    let (testbed, since) = (Testbed::start_with_address("record 8M\n"), now());
    let old = read_config(&testbed, "a", "authkeys");
    run_hearth(&testbed, "b", &["key", "rotate"], 0);
    let new = read_config(&testbed, "a", "authkeys");
    assert!(new != old && new == read_config(&testbed, "b", "authkeys") && new.lines().count() == 2, "{new}");

    let agent = "#!/bin/sh\ncat >/dev/null\n";
    for node in ["a", "b"] {
        let files = ConfigFiles {
            authkeys: new.clone(),
            scripts: vec![("fence_x".into(), agent.into())],
            ..testbed.files.clone()
        };
        testbed.cluster.write_config(node, &files).unwrap();
    }

    let device = "stonith_host * /mnt/ha.d/resource.d/fence_x pcmk_host_list=a,b password=correct-horse\n";
    edit_config(&testbed, "a", "ha.cf", |text| text + device);
    assert!(!run_hearth(&testbed, "a", &["apply", "--yes"], 0).contains("correct-horse"));
    assert!(read_config(&testbed, "b", "ha.cf").contains("correct-horse"));
    assert_undisturbed(&testbed, since);

    run_hearth(&testbed, "b", &["stop", "--all"], 0);
    for node in ["a", "b"] {
        wait_until(TIMEOUT, Duration::from_millis(20), || testbed.cluster.status(node).err())
            .expect("the daemon exits");
        let bytes = stored_bytes(&testbed, node);
        assert!(bytes_contain(&bytes, "10.77.0.50"), "the state was not found");
        assert!(
            !bytes_contain(&bytes, "correct-horse") && !bytes_contain(&bytes, new.split_whitespace().last().unwrap())
        );
    }
}

/// An agent that occupies a single "port" (a file) with its first argument. It fails to start if that argument is
/// `bad`, and takes 0.3 s to stop.
pub const SERVER_SCRIPT: &str = "#!/bin/sh\ncase $2 in\n\
    start) [ $1 != bad ] && [ ! -e /mnt/ha.d/port ] && echo $1 >/mnt/ha.d/port;;\n\
    stop) sleep 0.3; rm -f /mnt/ha.d/port;;\n\
    status) [ -e /mnt/ha.d/port ] && echo running || { echo stopped; exit 3; };;\nesac\n";

pub fn start_with_server() -> Testbed {
    let haresources = "a name::shop 10.77.0.50/24/eth0 server::one\n".into();
    let files =
        ConfigFiles { haresources, scripts: vec![("server".into(), SERVER_SCRIPT.into())], ..ConfigFiles::default() };
    Testbed::new_pair(files, ECHO_PORT).start_all()
}

/// Harm: the probe mistakes the old instance for the new one, or the new one finds its port in use.
#[test]
#[ignore = "needs root: ./run test"]
fn a_replacement_starts_after_the_old_resource_has_stopped() {
    let testbed = start_with_server();
    edit_config(&testbed, "a", "haresources", |text| text.replace("::one", "::two"));
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    assert_eq!(read_config(&testbed, "a", "port"), "two\n");
    testbed.wait_for_status("a", "nothing has failed", |status| status.health == "ok" && status.failures.is_empty());
}

/// Harm: an edit of a mount's options unmounts it underneath the service, which is killed.
#[test]
#[ignore = "needs root: ./run test"]
fn a_service_stops_before_its_edited_file_system() {
    let script = "#!/bin/sh\ncase $1 in start) touch /run/db ;; stop) sleep 0.3; rm -f /run/db ;;\n\
                  *) [ -e /run/db ] && echo running && exit; echo stopped; exit 3 ;; esac\n\
                  echo $1 $(grep -c ' /mnt/data ' /proc/mounts) >>/mnt/ha.d/log\n";
    let haresources = "a name::shop 10.77.0.50/24/eth0 Filesystem::tmpfs::/mnt/data::tmpfs::size=1m db\n".into();
    let files = ConfigFiles { haresources, scripts: vec![("db".into(), script.into())], ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    for node in ["a", "b"] {
        testbed.cluster.lab.host(node).unwrap().run(&["mkdir", "-p", "/mnt/data"]).unwrap();
    }
    let testbed = testbed.start_all();

    edit_config(&testbed, "a", "haresources", |text| text.replace("=1m", "=2m"));
    let output = run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    let plan = ["1. stop db", "2. stop Filesystem", "3. start Filesystem", "4. start db", "pause     shop, "];
    assert!(plan.iter().all(|line| output.contains(line)), "{output}");
    assert_eq!(read_config(&testbed, "a", "log"), "start 1\nstop 1\nstart 1\n");
}

/// Harm: another agent for the same service, such as the unit instead of the init script, finds the old instance
/// running. The old agent then stops the service, and nothing starts it again.
#[test]
#[ignore = "needs root: ./run test"]
fn a_service_is_restarted_if_another_agent_takes_it_over() {
    // The second agent reports its result only after the first has stopped the service.
    let late_status = "#!/bin/sh\n/mnt/ha.d/resource.d/server \"$@\"; code=$?\n\
                       [ $2 != status ] || while grep -qs one /mnt/ha.d/port; do sleep 0.5; done; exit $code\n";
    for script in [SERVER_SCRIPT, late_status] {
        let testbed = start_with_server();
        let mut files = testbed.files.clone();
        files.scripts.push(("renamed".into(), script.into()));
        files.haresources = files.haresources.replace("server::one", "renamed::two");
        testbed.cluster.write_config("a", &files).unwrap();

        run_hearth(&testbed, "a", &["apply", "--yes"], 0);
        assert_eq!(read_config(&testbed, "a", "port"), "two\n");
        testbed
            .wait_for_status("a", "nothing has failed", |status| status.health == "ok" && status.failures.is_empty());
    }
}

/// Harm: a wrong argument leaves the service down until somebody finds the previous files.
#[test]
#[ignore = "needs root: ./run test"]
fn a_change_that_takes_a_running_group_down_is_reverted() {
    let testbed = start_with_server();
    edit_config(&testbed, "a", "haresources", |text| text + SECOND_GROUP);
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    let original = read_config(&testbed, "a", "haresources");

    edit_config(&testbed, "a", "haresources", |text| text.replace("::one", "::bad"));
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 2).contains("Version 3 was reverted"));
    assert_eq!(
        [read_config(&testbed, "a", "haresources"), read_config(&testbed, "b", "haresources")],
        [original.clone(), original]
    );
    await_groups(&testbed, "b", 2);

    // A rollback undoes the last change that is still in force.
    run_hearth(&testbed, "b", &["rollback", "--yes"], 0);
    await_groups(&testbed, "b", 1);
    run_hearth(&testbed, "b", &["rollback", "3", "--yes", "--no-revert"], 2);
    assert!(read_config(&testbed, "a", "haresources").contains("::bad"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_typo_that_would_stop_a_service_or_drop_a_heartbeat_path_is_refused() {
    let (testbed, since) = (start_with_server(), now());
    for (name, correct, wrong, expected) in [
        ("haresources", "/eth0", "/eht0", "interface of 10.77.0.50/24/eht0"),
        ("haresources", "/eth0", "/eth1", "its network is on eth0, not on eth1"),
        ("haresources", "0.50/", "0.200/", "is using the address"),
        ("haresources", "0.50/", "0.10/", "the address belongs to a"),
        ("haresources", "::one", "::one check::is_redy", "is_redy is not installed"),
        ("haresources", "::one", "::one needs::process:nothing", "needs::process:nothing fails"),
        ("ha.cf", "eth1", "eht1", "no interface eht1"),
        ("ha.cf", "keepalive", "wire_version 6\nkeepalive", "release 0.4.0 is still running"),
    ] {
        let original = read_config(&testbed, "a", name);
        edit_config(&testbed, "a", name, |text| text.replace(correct, wrong));
        let refusal = run_hearth(&testbed, "a", &["apply", "--yes"], 6);
        assert!(refusal.contains(expected), "{refusal}");
        assert!(!testbed.cluster.run_hearth("a", &["reload"]).unwrap().status.success(), "{wrong}");
        edit_config(&testbed, "a", name, |_| original);
    }
    assert_undisturbed(&testbed, since);
}

/// Harm: a database starts while an operator is working on its data, because one of its arguments was edited.
#[test]
#[ignore = "needs root: ./run test"]
fn edit_keeps_a_resource_stopped_and_does_not_end_maintenance() {
    let testbed = start_with_server();
    run_hearth(&testbed, "a", &["resource", "stop", "server"], 0);
    edit_config(&testbed, "a", "haresources", |text| text.replace("::one", "::two"));
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    testbed.wait_for_status("b", "the edited resource stays disabled", |status| {
        status.resources.iter().any(|resource| resource.id == "server::two" && resource.disabled)
    });
    run_hearth(&testbed, "a", &["resource", "start", "server"], 0);

    run_hearth(&testbed, "a", &["maintenance", "on"], 0);
    edit_config(&testbed, "a", "haresources", |text| text.replace("server::two", ""));
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 6).contains("running in maintenance"));
    assert_eq!(read_config(&testbed, "a", "port"), "two\n");
}

/// Harm: `apply` waits for a start that maintenance prevents, and the cron jobs of the owner stop running.
#[test]
#[ignore = "needs root: ./run test"]
fn member_that_is_added_in_maintenance_starts_when_it_ends() {
    let testbed = start_with_server();
    run_hearth(&testbed, "a", &["maintenance", "on"], 0);
    edit_config(&testbed, "a", "haresources", |text| text.replace("::one", "::one 10.77.0.51/24/eth0"));
    let reply = run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    assert!(reply.contains("10.77.0.51/24/eth0 will start when the maintenance ends"), "{reply}");
    run_hearth(&testbed, "a", &["owns", "shop"], 0);

    run_hearth(&testbed, "a", &["maintenance", "off"], 0);
    for node in ["a", "b"] {
        let status =
            testbed.wait_for_status(node, "all run", |status| status.resources.iter().all(|it| it.state == "started"));
        assert_eq!(status.availability[0].outages, []);
    }
}

/// Harm: a second rollback restores the change that the first one has undone, or skips a change that a reload made.
#[test]
#[ignore = "needs root: ./run test"]
fn each_rollback_goes_one_change_further_back() {
    let testbed = Testbed::start_with_address("");
    edit_config(&testbed, "a", "haresources", |text| text + SECOND_GROUP);
    run_hearth(&testbed, "a", &["reload"], 0);
    edit_config(&testbed, "a", "haresources", |text| text + THIRD_GROUP);
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    assert!(run_hearth(&testbed, "b", &["history"], 0).contains("hearth reload"));

    for groups in [2, 1] {
        run_hearth(&testbed, "b", &["rollback", "--yes"], 0);
        await_groups(&testbed, "a", groups);
    }
    assert!(run_hearth(&testbed, "b", &["rollback", "--yes"], 2).contains("no earlier version"));

    run_hearth(&testbed, "b", &["rollback", "3", "--yes"], 0);
    await_groups(&testbed, "a", 3);
    run_hearth(&testbed, "b", &["rollback", "--yes"], 0);
    await_groups(&testbed, "a", 1);
}

/// Harm: a standby that was not reloaded takes a group over without its hook, under a healthy status.
#[test]
#[ignore = "needs root: ./run test"]
fn the_status_warns_while_only_one_node_has_loaded_a_hook() {
    let testbed = Testbed::start_with_address("");
    for node in ["a", "b"] {
        edit_config(&testbed, node, "haresources", |text| text.replace('\n', " notify::/bin/true\n"));
    }

    run_hearth(&testbed, "a", &["reload"], 0);
    for node in ["a", "b"] {
        testbed.wait_for_status(node, "the status warns about the hooks", |status| {
            status.health == "degraded" && status.summary.contains("different hooks")
        });
    }

    run_hearth(&testbed, "b", &["reload"], 0);
    testbed.wait_for_status("a", "the cluster is healthy", |status| status.health == "ok");
}
