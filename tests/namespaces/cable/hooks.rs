//! `notify::` ends in the true state, whatever happens to the daemon, the node or the configuration.

use crate::bench::{Bench, PATIENCE, UDP};
use hearth_lab::{Files, wait_until};
use std::path::PathBuf;
use std::time::Duration;

const ADDRESS: &str = "a 10.77.0.50/24/eth0";
const NOTIFY: &str = "notify::/mnt/ha.d/resource.d/hook";
/// Appends `LABEL:NAME:STATE` to `calls` when it ends. It does not end while `hold-STATE` exists.
const HOOK: &str = r#"#!/bin/sh
cd /mnt/ha.d || exit 1
echo $$ >"began-$4"
while [ -e "hold-$4" ]; do sleep 0.05; done
printf '%s ' "$1:$3:$4" >>calls
"#;

fn pair(haresources: &str, ha_cf: &str) -> Bench {
    let scripts = vec![("hook".to_owned(), HOOK.to_owned())];
    let mut files = Files { haresources: format!("{haresources}\n"), scripts, ..Files::default() };
    files.ha_cf.push_str(ha_cf);
    Bench::cold(files, UDP).warm()
}

fn path(bench: &Bench, node: &str, name: &str) -> PathBuf {
    bench.cluster.lab.room(node).join("ha.d").join(name)
}

/// Waits until exactly these calls have ended since the previous use of this function.
#[track_caller]
fn await_calls(bench: &Bench, node: &str, expected: &str) {
    let calls = || std::fs::read_to_string(path(bench, node, "calls")).unwrap_or_default();
    if wait_until(PATIENCE, Duration::from_millis(10), || (calls().trim() == expected).then_some(())).is_none() {
        bench.fail(&format!("{node} was told `{}`, not `{expected}`", calls()));
    }
    std::fs::remove_file(path(bench, node, "calls")).unwrap();
}

fn apply(bench: &Bench, haresources: &str) {
    std::fs::write(path(bench, "a", "haresources"), format!("{haresources}\n")).unwrap();
    bench.order("a", &["apply", "--yes", "-d", "/mnt/ha.d"]);
}

/// Kills the daemon of b during its call for MASTER, and starts it again once a has taken the group back.
fn crash_during_a_call(ha_cf: &str) -> Bench {
    let bench = pair(&format!("{ADDRESS} name::web {NOTIFY}::x"), ha_cf);
    await_calls(&bench, "b", "x:web:BACKUP");
    std::fs::write(path(&bench, "b", "hold-MASTER"), "").unwrap();
    bench.order("a", &["standby"]);
    bench.wait("b", "the hook is running", |_| path(&bench, "b", "began-MASTER").exists());
    bench.served_by("a", bench.cluster.lab.kill_daemon("b", true).unwrap());
    bench.order("a", &["takeover"]);
    bench.cluster.start("b").unwrap();
    bench.settled("a");
    bench
}

/// Harm: the call of a dead daemon ends after that of the next one, and both nodes act as MASTER.
#[test]
#[ignore = "needs root: ./run test"]
fn a_call_that_outlives_its_daemon_is_followed_by_the_true_state() {
    let bench = crash_during_a_call("timeout start 60s\n");
    std::fs::remove_file(path(&bench, "b", "hold-MASTER")).unwrap();
    await_calls(&bench, "b", "x:web:MASTER x:web:BACKUP");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_call_that_outlives_its_daemon_still_times_out() {
    let bench = crash_during_a_call("timeout start 6s\n");
    await_calls(&bench, "b", "x:web:BACKUP");
    let is_gone = "! grep -q '^State:.[RS]' /proc/$(cat /mnt/ha.d/began-MASTER)/status";
    bench.cluster.lab.machine("b").unwrap().run(&["sh", "-c", is_gone]).unwrap();
}

/// Harm: whatever a hook has switched on stays on for ever, because its group is gone.
#[test]
#[ignore = "needs root: ./run test"]
fn the_hook_of_a_removed_group_is_told_to_stop() {
    let bench = pair(&format!("{ADDRESS}\na 10.77.0.51/24/eth0 name::mail {NOTIFY}::x"), "");
    await_calls(&bench, "a", "x:mail:BACKUP x:mail:MASTER");
    await_calls(&bench, "b", "x:mail:BACKUP");
    apply(&bench, ADDRESS);
    ["a", "b"].into_iter().for_each(|node| await_calls(&bench, node, "x:mail:STOP"));
}

/// Harm: the owner's hook stays MASTER, or gets BACKUP, because the peer's files have removed the group before its own.
#[test]
#[ignore = "needs root: ./run test"]
fn the_hook_of_a_group_that_the_peer_removes_is_told_to_stop() {
    let bench = pair(&format!("{ADDRESS}\na 10.77.0.51/24/eth0 name::mail {NOTIFY}::x"), "");
    await_calls(&bench, "a", "x:mail:BACKUP x:mail:MASTER");
    await_calls(&bench, "b", "x:mail:BACKUP");
    std::fs::write(path(&bench, "b", "haresources"), format!("{ADDRESS}\n")).unwrap();
    bench.order("b", &["reload"]);
    ["a", "b"].into_iter().for_each(|node| await_calls(&bench, node, "x:mail:STOP"));
}

/// Harm: a changed hook never learns the state, or its former self stops a service that is running or stays MASTER.
#[test]
#[ignore = "needs root: ./run test"]
fn changed_hooks_and_renamed_groups_end_in_the_true_state() {
    let bench = pair(&format!("{ADDRESS} name::web {NOTIFY}::old"), "");
    await_calls(&bench, "a", "old:web:BACKUP old:web:MASTER");
    apply(&bench, &format!("{ADDRESS} name::web {NOTIFY}::new"));
    await_calls(&bench, "a", "new:web:MASTER");
    apply(&bench, &format!("{ADDRESS} name::shop {NOTIFY}::new"));
    await_calls(&bench, "a", "new:shop:MASTER");
    bench.order("a", &["standby"]);
    await_calls(&bench, "a", "old:web:STOP new:web:STOP new:shop:BACKUP");
}

/// Harm: a node that has lost power as MASTER never tells the hook, because the group was removed in the meantime.
#[test]
#[ignore = "needs root: ./run test"]
fn a_hook_that_is_removed_while_its_node_is_off_is_told_to_stop() {
    let mut bench = pair(&format!("{ADDRESS} name::web {NOTIFY}::x"), "");
    await_calls(&bench, "a", "x:web:BACKUP x:web:MASTER");
    let list = bench.cluster.lab.room("a").join("state/hooks.json");
    bench.wait("a", "the hook is on the state disk", |_| list.exists());
    let off = bench.cluster.lab.power_off("a").unwrap();
    bench.served_by("b", off);
    bench.cluster.lab.power_on("a").unwrap();
    std::fs::write(path(&bench, "a", "haresources"), format!("{ADDRESS}\n")).unwrap();
    bench.cluster.start("a").unwrap();
    await_calls(&bench, "a", "x:web:STOP");
}
