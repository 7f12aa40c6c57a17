//! Checks that the last call of a `notify::` hook reports the actual state, whatever happens to the daemon, the node or
//! the configuration.

use crate::testbed::{ECHO_PORT, TIMEOUT, Testbed};
use hearth_lab::{ConfigFiles, wait_until};
use std::path::PathBuf;
use std::time::Duration;

const ADDRESS_GROUP: &str = "a 10.77.0.50/24/eth0";
const NOTIFY_RESOURCE: &str = "notify::/mnt/ha.d/resource.d/hook";
/// A hook that appends `LABEL:NAME:STATE` to the file `calls` when it finishes. It does not finish while `hold-STATE`
/// exists.
const HOOK_SCRIPT: &str = r#"#!/bin/sh
cd /mnt/ha.d || exit 1
echo $$ >"began-$4"
while [ -e "hold-$4" ]; do sleep 0.05; done
printf '%s ' "$1:$3:$4" >>calls
"#;

fn start_pair(haresources: &str, ha_cf: &str) -> Testbed {
    let scripts = vec![("hook".to_owned(), HOOK_SCRIPT.to_owned())];
    let mut files = ConfigFiles { haresources: format!("{haresources}\n"), scripts, ..ConfigFiles::default() };
    files.ha_cf.push_str(ha_cf);
    Testbed::new_pair(files, ECHO_PORT).start_all()
}

fn config_path(testbed: &Testbed, node: &str, name: &str) -> PathBuf {
    testbed.cluster.lab.host_dir(node).join("ha.d").join(name)
}

/// Waits until the hook on `node` has completed exactly the `expected` calls, and then clears its call log.
#[track_caller]
fn await_calls(testbed: &Testbed, node: &str, expected: &str) {
    let calls = || std::fs::read_to_string(config_path(testbed, node, "calls")).unwrap_or_default();
    if wait_until(TIMEOUT, Duration::from_millis(10), || (calls().trim() == expected).then_some(())).is_none() {
        testbed.fail(&format!("the hook on {node} received `{}`, not `{expected}`", calls()));
    }
    std::fs::remove_file(config_path(testbed, node, "calls")).unwrap();
}

fn apply_haresources(testbed: &Testbed, haresources: &str) {
    std::fs::write(config_path(testbed, "a", "haresources"), format!("{haresources}\n")).unwrap();
    testbed.run_command("a", &["apply", "--yes", "-d", "/mnt/ha.d"]);
}

/// Kills the daemon of b during its call for MASTER, and starts it again once a has taken the group back.
fn crash_during_a_call(ha_cf: &str) -> Testbed {
    let testbed = start_pair(&format!("{ADDRESS_GROUP} name::web {NOTIFY_RESOURCE}::x"), ha_cf);
    await_calls(&testbed, "b", "x:web:BACKUP");

    std::fs::write(config_path(&testbed, "b", "hold-MASTER"), "").unwrap();
    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.wait_for_status("b", "the hook is running", |_| config_path(&testbed, "b", "began-MASTER").exists());

    testbed.wait_until_served_by("a", testbed.cluster.lab.kill_daemon("b", true).unwrap());
    testbed.run_command("a", &["move", "--to", "a"]);
    testbed.cluster.start("b").unwrap();
    testbed.wait_until_settled("a");
    testbed
}

/// Harm: a hook call that a killed daemon started finishes after the call of the new daemon, so both nodes act as
/// MASTER.
#[test]
#[ignore = "needs root: ./run test"]
fn call_that_outlives_its_daemon_is_followed_by_a_call_for_the_current_state() {
    let testbed = crash_during_a_call("timeout start 60s\n");
    std::fs::remove_file(config_path(&testbed, "b", "hold-MASTER")).unwrap();
    await_calls(&testbed, "b", "x:web:MASTER x:web:BACKUP");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_call_that_outlives_its_daemon_still_times_out() {
    let testbed = crash_during_a_call("timeout start 6s\n");
    await_calls(&testbed, "b", "x:web:BACKUP");
    let is_gone = "! grep -q '^State:.[RS]' /proc/$(cat /mnt/ha.d/began-MASTER)/status";
    testbed.cluster.lab.host("b").unwrap().run(&["sh", "-c", is_gone]).unwrap();
}

/// Harm: whatever a hook has switched on stays on forever, because its group is gone.
#[test]
#[ignore = "needs root: ./run test"]
fn hook_of_a_removed_group_receives_stop() {
    let testbed = start_pair(&format!("{ADDRESS_GROUP}\na 10.77.0.51/24/eth0 name::mail {NOTIFY_RESOURCE}::x"), "");
    await_calls(&testbed, "a", "x:mail:BACKUP x:mail:MASTER");
    await_calls(&testbed, "b", "x:mail:BACKUP");
    apply_haresources(&testbed, ADDRESS_GROUP);
    ["a", "b"].into_iter().for_each(|node| await_calls(&testbed, node, "x:mail:STOP"));
}

/// Harm: the owner's hook stays MASTER, or gets BACKUP, because the group was removed from the peer's files before the
/// owner's.
#[test]
#[ignore = "needs root: ./run test"]
fn hook_of_a_group_that_the_peer_removes_receives_stop() {
    let testbed = start_pair(&format!("{ADDRESS_GROUP}\na 10.77.0.51/24/eth0 name::mail {NOTIFY_RESOURCE}::x"), "");
    await_calls(&testbed, "a", "x:mail:BACKUP x:mail:MASTER");
    await_calls(&testbed, "b", "x:mail:BACKUP");
    std::fs::write(config_path(&testbed, "b", "haresources"), format!("{ADDRESS_GROUP}\n")).unwrap();
    testbed.run_command("b", &["reload"]);
    ["a", "b"].into_iter().for_each(|node| await_calls(&testbed, node, "x:mail:STOP"));
}

/// Harm: a changed hook never learns the state, or the previous hook stops a running service or stays MASTER.
#[test]
#[ignore = "needs root: ./run test"]
fn changed_hooks_and_renamed_groups_receive_the_current_state() {
    let testbed = start_pair(&format!("{ADDRESS_GROUP} name::web {NOTIFY_RESOURCE}::old"), "");
    await_calls(&testbed, "a", "old:web:BACKUP old:web:MASTER");
    apply_haresources(&testbed, &format!("{ADDRESS_GROUP} name::web {NOTIFY_RESOURCE}::new"));
    await_calls(&testbed, "a", "new:web:MASTER");
    apply_haresources(&testbed, &format!("{ADDRESS_GROUP} name::shop {NOTIFY_RESOURCE}::new"));
    await_calls(&testbed, "a", "new:shop:MASTER");
    testbed.run_command("a", &["move", "--from", "a"]);
    await_calls(&testbed, "a", "old:web:STOP new:web:STOP new:shop:BACKUP");
}

/// Harm: a node that lost power as MASTER never notifies the hook, because the group was removed in the meantime.
#[test]
#[ignore = "needs root: ./run test"]
fn hook_that_is_removed_while_its_node_is_off_receives_stop() {
    let mut testbed = start_pair(&format!("{ADDRESS_GROUP} name::web {NOTIFY_RESOURCE}::x"), "");
    await_calls(&testbed, "a", "x:web:BACKUP x:web:MASTER");
    let hooks_file = testbed.cluster.lab.host_dir("a").join("state/hooks.json");
    testbed.wait_for_status("a", "the hook is on the state disk", |_| hooks_file.exists());

    let powered_off_at = testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_until_served_by("b", powered_off_at);
    testbed.cluster.lab.power_on("a").unwrap();
    std::fs::write(config_path(&testbed, "a", "haresources"), format!("{ADDRESS_GROUP}\n")).unwrap();
    testbed.cluster.start("a").unwrap();
    await_calls(&testbed, "a", "x:web:STOP");
}
