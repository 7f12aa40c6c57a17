//! R-TAKE-11: live migration of a mock virtual machine, whose memory moves between nodes while it is running.

use crate::promoted::start_all_with_agent;
use crate::testbed::{ECHO_PORT, Testbed};
use hearth_lab::{ConfigFiles, wait_until};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The agent of the mock virtual machine. Its memory is a number that is chosen at the start and carried along by a
/// migration. The migration fails if the file `lost` exists in the transfer directory.
const VM_AGENT_SCRIPT: &str = r#"#!/bin/sh
run=/run/vm way=$OCF_RESKEY_way
live() { sleep 1000000 & echo $! >$run.pid; }
die() { [ ! -e $run.pid ] || kill "$(cat $run.pid)"; rm -f $run.pid; }
case $1 in
meta-data) echo '<resource-agent name="vm"><version>1.1</version><parameters/><actions/></resource-agent>' ;;
start) [ -e $run.pid ] || { date +%N >$run.memory; live; } ;;
stop) die; rm -f $run.memory ;;
monitor) [ -e $run.pid ] && kill -0 "$(cat $run.pid)" || exit 7 ;;
migrate_to) sleep 0.2; die; mv $run.memory "$way/$OCF_RESKEY_CRM_meta_migrate_target" ;;
migrate_from) [ ! -e "$way/lost" ] || exit 1; mv "$way/$OCF_RESKEY_CRM_meta_on_node" $run.memory && live ;;
*) exit 3 ;;
esac
"#;

/// Starts a pair, and waits until the virtual machine is running on a.
fn start_pair(transfer_dir: &tempfile::TempDir) -> Testbed {
    let crm = format!(
        "primitive vm ocf:lab:vm params way={} op monitor interval=1s meta allow-migrate=true\nlocation l vm 1: a\n\
         rsc_defaults resource-stickiness=10\n",
        transfer_dir.path().display()
    );
    let testbed = Testbed::new_pair(ConfigFiles { crm: Some(crm), ..ConfigFiles::default() }, ECHO_PORT);
    start_all_with_agent(&testbed, "vm", VM_AGENT_SCRIPT);
    wait_until_running_on(&testbed, "a");
    testbed
}

fn wait_until_running_on(testbed: &Testbed, name: &str) {
    testbed.wait_for_status(name, &format!("the virtual machine is running on {name}"), |status| {
        status.groups.iter().any(|group| group.state == "started" && group.node.as_deref() == Some(name))
    });
}

fn vm_file(testbed: &Testbed, name: &str, extension: &str) -> PathBuf {
    PathBuf::from(format!("/proc/{}/root/run/vm.{extension}", testbed.cluster.lab.host(name).unwrap().pid()))
}

fn read_memory(testbed: &Testbed, name: &str) -> String {
    std::fs::read_to_string(vm_file(testbed, name, "memory")).unwrap_or_else(|error| testbed.fail(&error.to_string()))
}

/// Moves the virtual machine to b, and checks continuously that it never runs on both nodes.
fn migrate_to_b(testbed: &Testbed) {
    let pid_files = ["a", "b"].map(|name| vm_file(testbed, name, "pid"));
    let stop = Arc::new(AtomicBool::new(false));
    let thread_stop = stop.clone();
    let watcher = std::thread::spawn(move || {
        let mut ran_twice = false;
        wait_until(Duration::from_secs(600), Duration::from_millis(1), || {
            ran_twice |= pid_files.iter().all(|pid_file| pid_file.exists());
            thread_stop.load(Ordering::Relaxed).then_some(())
        });
        ran_twice
    });

    testbed.run_command("a", &["move", "vm", "b"]);
    wait_until_running_on(testbed, "b");
    stop.store(true, Ordering::Relaxed);
    if watcher.join().unwrap() {
        testbed.fail("the virtual machine ran on both nodes");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn live_migration_keeps_the_memory() {
    let transfer_dir = tempfile::tempdir().unwrap();
    let testbed = start_pair(&transfer_dir);
    let before = read_memory(&testbed, "a");
    migrate_to_b(&testbed);
    assert_eq!(read_memory(&testbed, "b"), before);

    let cleaned_up = wait_until(Duration::from_secs(10), Duration::from_millis(20), || {
        let status = testbed.cluster.status("b").ok()?;
        status.resources.iter().all(|resource| resource.may_be_active == ["b"]).then_some(())
    });
    if cleaned_up.is_none() {
        testbed.fail("a has not cleaned up");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn failed_migration_restarts_the_resource_on_the_target() {
    let transfer_dir = tempfile::tempdir().unwrap();
    let testbed = start_pair(&transfer_dir);
    let before = read_memory(&testbed, "a");
    std::fs::write(transfer_dir.path().join("lost"), "").unwrap();
    migrate_to_b(&testbed);
    assert_ne!(read_memory(&testbed, "b"), before);
}
