//! R-TAKE-11: something like a virtual machine, whose memory goes from one machine to the other while it runs.

use crate::bench::{Bench, UDP};
use crate::promoted::start_with;
use hearth_lab::{Files, wait_until};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Its memory is a number that it finds when it is started, and takes along when it moves. What lies in `lost` befalls it.
const AGENT: &str = r#"#!/bin/sh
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

/// It runs on a.
fn bench(way: &tempfile::TempDir) -> Bench {
    let crm = format!(
        "primitive vm ocf:lab:vm params way={} op monitor interval=1s meta allow-migrate=true\nlocation l vm 1: a\n\
         rsc_defaults resource-stickiness=10\n",
        way.path().display()
    );
    let bench = Bench::cold(Files { crm: Some(crm), ..Files::default() }, UDP);
    start_with(&bench, "vm", AGENT);
    runs_on(&bench, "a");
    bench
}

fn runs_on(bench: &Bench, name: &str) {
    bench.wait(name, &format!("it runs on {name}"), |status| {
        status.groups.iter().any(|group| group.state == "started" && group.node.as_deref() == Some(name))
    });
}

fn file(bench: &Bench, name: &str, end: &str) -> PathBuf {
    PathBuf::from(format!("/proc/{}/root/run/vm.{end}", bench.cluster.lab.machine(name).unwrap().pid()))
}

fn memory(bench: &Bench, name: &str) -> String {
    std::fs::read_to_string(file(bench, name, "memory")).unwrap_or_else(|error| bench.fail(&error.to_string()))
}

/// Moves it to b, and looks all the time that it does not run twice.
fn moves(bench: &Bench) {
    let places = ["a", "b"].map(|name| file(bench, name, "pid"));
    let ends = Arc::new(AtomicBool::new(false));
    let until = ends.clone();
    let watch = std::thread::spawn(move || {
        let mut twice = false;
        wait_until(Duration::from_secs(600), Duration::from_millis(1), || {
            twice |= places.iter().all(|place| place.exists());
            until.load(Ordering::Relaxed).then_some(())
        });
        twice
    });
    bench.order("a", &["move", "vm", "b"]);
    runs_on(bench, "b");
    ends.store(true, Ordering::Relaxed);
    if watch.join().unwrap() {
        bench.fail("it runs twice");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn it_keeps_its_memory() {
    let way = tempfile::tempdir().unwrap();
    let bench = bench(&way);
    let before = memory(&bench, "a");
    moves(&bench);
    assert_eq!(memory(&bench, "b"), before);
    let left = wait_until(Duration::from_secs(10), Duration::from_millis(20), || {
        let status = bench.cluster.status("b").ok()?;
        status.resources.iter().all(|it| it.may_be_active == ["b"]).then_some(())
    });
    if left.is_none() {
        bench.fail("a has not cleaned up");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn what_is_lost_on_the_way_is_started_anew() {
    let way = tempfile::tempdir().unwrap();
    let bench = bench(&way);
    let before = memory(&bench, "a");
    std::fs::write(way.path().join("lost"), "").unwrap();
    moves(&bench);
    assert_ne!(memory(&bench, "b"), before);
}
