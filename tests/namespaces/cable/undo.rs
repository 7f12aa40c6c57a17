//! After any command, the groups that were running still are, or the command has been undone (R-JOIN-7).

use crate::apply::{SERVER_SCRIPT, assert_undisturbed, edit_config, read_config, run_hearth, start_with_server};
use crate::testbed::{ADDRESS_LINE, ECHO_PORT, TIMEOUT, Testbed, programs};
use hearth_lab::{ConfigFiles, now};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

/// Starts a pair whose server takes `seconds` to fail with a bad argument.
fn start_with_slow_failure(seconds: u32) -> Testbed {
    let testbed = start_with_server();
    for node in ["a", "b"] {
        edit_config(&testbed, node, "resource.d/server", |text| {
            text.replace("start)", &format!("start) [ $1 != bad ] || sleep {seconds};"))
        });
    }
    testbed
}

fn await_revert(testbed: &Testbed, original: &str) {
    testbed.wait_for_status("b", "the change is reverted", |status| {
        status.health == "ok"
            && status.notes.iter().any(|note| note.contains("was reverted, because shop has not started"))
    });
    assert_eq!(["a", "b"].map(|node| read_config(testbed, node, "haresources")), [original; 2]);
}

/// Harm: the group stays down because the operator's connection has ended, or its address moves for a typo.
#[test]
#[ignore = "needs root: ./run test"]
fn a_change_is_reverted_in_place_after_its_command_has_ended() {
    let (testbed, since) = (start_with_slow_failure(4), now());
    let original = read_config(&testbed, "a", "haresources");
    edit_config(&testbed, "a", "haresources", |text| text.replace("::one", "::bad"));
    assert!(run_hearth(&testbed, "a", &["apply", "--yes", "--timeout", "1"], 2).contains("Version 2 is installed"));
    await_revert(&testbed, &original);
    assert_undisturbed(&testbed, since);
}

/// Harm: the fallback of the second change is the first one, which fails too.
#[test]
#[ignore = "needs root: ./run test"]
fn a_second_bad_change_falls_back_to_the_working_version() {
    let testbed = start_with_slow_failure(6);
    let original = read_config(&testbed, "a", "haresources");
    edit_config(&testbed, "a", "haresources", |text| text.replace("::one", "::bad"));
    run_hearth(&testbed, "a", &["apply", "--yes", "--timeout", "1"], 2);
    edit_config(&testbed, "a", "haresources", |_| {
        original.replace("server::", "10.77.0.51/24/eth0 server::").replace("::one", "::bad")
    });
    run_hearth(&testbed, "a", &["apply", "--yes"], 2);
    await_revert(&testbed, &original);
}

/// Harm: a broken script replaces the last good copy.
#[test]
#[ignore = "needs root: ./run test"]
fn an_edited_script_is_tried_before_it_is_copied() {
    let testbed = start_with_server();
    for broken in [SERVER_SCRIPT.replace("esac", "easc"), SERVER_SCRIPT.replace("status) [ -e", "status) [ ! -e")] {
        edit_config(&testbed, "b", "resource.d/server", |_| broken);
        assert!(run_hearth(&testbed, "b", &["apply", "--yes"], 6).contains("an edited script fails"));
        assert_eq!(read_config(&testbed, "a", "resource.d/server"), SERVER_SCRIPT);
    }

    edit_config(&testbed, "b", "resource.d/server", |_| format!("{SERVER_SCRIPT}# edited\n"));
    assert!(run_hearth(&testbed, "b", &["apply", "--yes"], 0).contains("+# edited"));
    assert!(run_hearth(&testbed, "a", &["history", "2"], 0).contains("+# edited"));
    run_hearth(&testbed, "a", &["rollback", "--yes"], 0);
    assert_eq!(["a", "b"].map(|node| read_config(&testbed, node, "resource.d/server")), [SERVER_SCRIPT; 2]);
}

/// Harm: the backup node keeps the broken script of a reverted change, so the next failover fails.
#[test]
#[ignore = "needs root: ./run test"]
fn the_correction_of_a_rejected_script_reaches_every_node() {
    let testbed = start_with_server();
    let working = SERVER_SCRIPT.replace("/port", "/report");
    for (script, code) in [(working.replace("start)", "start) exit 1;"), 2), (working.clone(), 0)] {
        let path = testbed.cluster.lab.host_dir("a").join("ha.d/resource.d/report");
        std::fs::write(&path, script).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        edit_config(&testbed, "a", "haresources", |text| text.replace("::one", "::one report::daily"));
        run_hearth(&testbed, "a", &["apply", "--yes"], code);
    }
    assert_eq!(read_config(&testbed, "b", "resource.d/report"), working);
}

#[test]
#[ignore = "needs root: ./run test"]
fn stopping_the_last_node_is_confirmed_on_a_terminal_or_forced() {
    let testbed = Testbed::start_with_address("");
    testbed.run_command("a", &["node", "standby", "b"]);
    let answer_no = |args: &[&str]| {
        let terminal = nix::pty::openpty(None, None).unwrap();
        let mut keyboard = std::fs::File::from(terminal.master);
        keyboard.write_all(b"n\n").unwrap();
        let mut command = testbed.cluster.lab.host("a").unwrap().command(programs().hearth);
        command.args(args).stdin(terminal.slave).output().unwrap()
    };

    let declined = answer_no(&["stop"]);
    assert_eq!(declined.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&declined.stdout).contains("No other node is ready"));
    testbed.wait_until_served_by("a", now());
    assert!(answer_no(&["stop", "--force"]).status.success());
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_drain_is_undone_if_the_group_starts_nowhere_else() {
    let testbed = start_with_server();
    edit_config(&testbed, "b", "resource.d/server", |text| text.replace("start)", "start) exit 1;"));
    assert!(run_hearth(&testbed, "a", &["node", "standby"], 2).contains("the drain was undone"));
    testbed.wait_until_served_by("a", now());
    assert_eq!(read_config(&testbed, "a", "port"), "one\n");
}

/// Harm: a refused edit is forgotten, and keeps the node out of the cluster after its next reboot.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_boots_although_its_files_have_errors() {
    let testbed = Testbed::start_with_address("");
    let await_note = || {
        testbed.wait_for_status("a", "the errors on b are reported", |status| {
            status.health == "ok" && status.notes.iter().any(|note| note.contains("files on b have errors"))
        })
    };
    edit_config(&testbed, "b", "ha.cf", |text| text + "deadtime soon\n");
    await_note();
    let status = testbed.cluster.status("a").unwrap();
    let stored: Vec<_> =
        status.attributes.iter().filter(|it| it.name == "unusable-files").map(|it| &*it.value).collect();
    assert_eq!(stored, ["fallback"], "other releases read this attribute");
    testbed.run_command("b", &["stop"]);
    testbed.cluster.start("b").unwrap();
    await_note();
    testbed.wait_until_served_by("b", testbed.run_command("a", &["node", "standby"]));
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_first_node_of_a_pair_accepts_commands() {
    let testbed =
        Testbed::new_pair(ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() }, ECHO_PORT);
    testbed.cluster.start("a").unwrap();
    testbed.wait_until_served_by("a", now());
    let timeout = Duration::from_secs(15) + TIMEOUT;
    testbed
        .cluster
        .wait_for_status("a", timeout, "the newest protocol is in use", |status| status.protocol_version >= Some(7))
        .unwrap();
    assert!(run_hearth(&testbed, "a", &["resource", "stop", "10.77.0.50"], 0).contains("when the nodes meet"));
    testbed.run_command("a", &["resource", "start", "10.77.0.50"]);
    testbed.cluster.start("b").unwrap();
    testbed.wait_until_settled("a");
}

/// Harm: a mistyped key is refused and forgotten, and the node cannot rejoin after its next reboot.
#[test]
#[ignore = "needs root: ./run test"]
fn a_wrong_key_on_disk_degrades_the_health() {
    let testbed = Testbed::start_with_address("");
    let original = read_config(&testbed, "b", "authkeys");
    edit_config(&testbed, "b", "authkeys", |text| text.trim_end().to_owned() + "x\n");
    testbed.wait_for_status("a", "the key on b is reported", |status| {
        status.health == "degraded" && status.summary.contains("authkeys on b lacks the key that is in use")
    });
    edit_config(&testbed, "b", "authkeys", |_| original.clone());
    testbed.wait_for_status("a", "the warning ends", |status| status.health == "ok");
}

/// Harm: the probe of an edited address finds the old one, whose stop then removes it while the status calls it started.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_that_leaves_its_virtual_mac_is_started_again() {
    let script = "#!/bin/sh\ncase $1 in start) touch /run/db ;; stop) sleep 0.3; rm -f /run/db ;;\n\
                  *) [ -e /run/db ] && echo running && exit; echo stopped; exit 3 ;; esac\n";
    let old = "VirtualMAC::vmac0::eth0::00:00:5e:00:01:30 10.77.0.50/24/vmac0";
    let (haresources, scripts) = (format!("a name::shop {old} db\n"), vec![("db".into(), script.into())]);
    let testbed =
        Testbed::new_pair(ConfigFiles { haresources, scripts, ..ConfigFiles::default() }, ECHO_PORT).start_all();

    edit_config(&testbed, "a", "haresources", |text| text.replace(old, "10.77.0.50/24/eth0"));
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    testbed.wait_until_served_by("a", now());
    assert_eq!(testbed.cluster.status("a").unwrap().failures, []);
}
