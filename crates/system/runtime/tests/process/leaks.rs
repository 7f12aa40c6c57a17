//! Checks that many reloads leak no descriptors, threads, tasks or memory.

use crate::node::{HA_CF, TestNode, wait_for};
use hearth_api::{Reply, Request};
use nix::sys::signal::Signal;
use std::fs;
use std::os::unix::fs::PermissionsExt;

const RELOADS: usize = 1000;
/// The number of reloads between two changes of the files. The reloads in between find them unchanged.
const RELOADS_PER_CHANGE: usize = 10;
/// Reloads before the first measurement, so that thread stacks and caches exist.
const WARM_UP_RELOADS: usize = 200;
/// Descriptors, threads or tasks that running scripts and announcements may hold at one moment. A leak of one for each change of
/// the files amounts to 80.
const MAX_TRANSIENT_HANDLES: usize = 40;
/// Allowed growth of memory. The event log takes about 1.9 MB of it: it grows until it has 4,096 events, and these reloads add
/// 1,800. The rest detects a leak of 1.5 kB for each reload.
const MAX_GROWTH_KB: usize = 3072;

/// A service with one process, which ends with the daemon at the latest.
const SERVICE_SCRIPT: &str = r#"#!/bin/sh
file=$(dirname "$0")/$1.pid
case $2 in
start) tail -f --pid=$PPID /dev/null >/dev/null 2>&1 & echo $! >"$file" ;;
stop) [ ! -e "$file" ] || kill "$(cat "$file")"; rm -f "$file" ;;
status) if [ -e "$file" ]; then echo running; else echo stopped; exit 3; fi ;;
esac
"#;
/// A fence agent or an alert script that always succeeds.
const SUCCEEDING_SCRIPT: &str = "#!/bin/sh\ncat >/dev/null\n";

#[derive(Debug)]
struct ResourceUsage {
    descriptors: usize,
    threads: usize,
    tasks: usize,
    memory_kb: usize,
}

fn install_script(node: &TestNode, name: &str, text: &str) -> String {
    let name = format!("resource.d/{name}");
    node.write(&name, text);
    let path = node.path("ha.d").join(name);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path.display().to_string()
}

/// Writes files whose service, address, heartbeat paths, ping node, fence device and alert differ from the previous version's.
/// Two services stay.
fn write_files(node: &TestNode, version: usize) {
    let (fence, alert) =
        (install_script(node, &format!("fence_{version}"), SUCCEEDING_SCRIPT), node.path("ha.d/resource.d/alert"));
    let ha_cf = format!(
        "{HA_CF}monitor 200ms\ndebugfile {log}\nmcast eth0 239.7.0.{host} {port} 1 0\nping 10.77.1.{host}\n\
         stonith_host alpha {fence} pcmk_host_list=beta\nstonith_host beta {fence} pcmk_host_list=alpha\n\
         alert {alert} operator{version}\n",
        log = node.path("debug.log").display(),
        alert = alert.display(),
        host = version + 1,
        port = 7000 + version,
    );
    node.write("ha.cf", &ha_cf);

    let groups =
        format!("alpha service::one\nalpha service::two\nalpha 10.77.0.{} service::v{version}\n", 100 + version);
    node.write("haresources", &groups);
}

fn reload(node: &TestNode) {
    let reply = node.request(&Request::Reload { force: false });
    assert!(matches!(reply, Some(Reply::Done { .. })), "{reply:?}");
}

fn wait_for_services(node: &TestNode, version: usize) {
    wait_for("the services of the new files are running", || {
        let resources = node.status()?.resources;
        let is_current = resources.iter().any(|resource| resource.id == format!("service::v{version}"));
        (is_current && resources.len() == 4 && resources.iter().all(|resource| resource.state == "started"))
            .then_some(())
    });
}

/// Reloads once more, which logs the number of tasks, and measures.
fn measure_usage(node: &TestNode) -> ResourceUsage {
    reload(node);
    let process = format!("/proc/{}", node.pid());
    let count = |directory: &str| fs::read_dir(format!("{process}/{directory}")).unwrap().count();
    let number_after = |text: String, label: &str| -> usize {
        text.rsplit_once(label).expect(label).1.split_whitespace().next().unwrap().parse().unwrap()
    };
    ResourceUsage {
        descriptors: count("fd"),
        threads: count("task"),
        tasks: number_after(fs::read_to_string(node.path("debug.log")).unwrap(), "tasks="),
        memory_kb: number_after(fs::read_to_string(format!("{process}/status")).unwrap(), "RssAnon:"),
    }
}

/// Harm: a daemon that is reloaded with every log rotation runs out of descriptors or memory, and can no longer stop a service.
pub fn thousand_reloads() {
    let mut node = TestNode::new(HA_CF, "");
    fs::create_dir(node.path("ha.d/resource.d")).unwrap();
    install_script(&node, "service", SERVICE_SCRIPT);
    install_script(&node, "alert", SUCCEEDING_SCRIPT);
    write_files(&node, 0);

    node.start_with_compact_heap();
    wait_for("the absent peer is confirmed off", || {
        matches!(node.request(&Request::ConfirmOff { node: "beta".into() })?, Reply::Done { .. }).then_some(())
    });
    wait_for_services(&node, 0);

    let run = |reloads: std::ops::Range<usize>| {
        for version in reloads.step_by(RELOADS_PER_CHANGE).map(|number| number / RELOADS_PER_CHANGE + 1) {
            write_files(&node, version);
            (0..RELOADS_PER_CHANGE).for_each(|_| reload(&node));
            wait_for_services(&node, version);
        }
    };

    run(0..WARM_UP_RELOADS);
    let before = measure_usage(&node);
    run(WARM_UP_RELOADS..RELOADS);
    let after = measure_usage(&node);

    let figures = format!("after {WARM_UP_RELOADS} reloads: {before:?}; after {RELOADS}: {after:?}");
    println!("{figures}");
    assert!(after.descriptors <= before.descriptors + MAX_TRANSIENT_HANDLES, "{figures}");
    assert!(after.threads <= before.threads + MAX_TRANSIENT_HANDLES, "{figures}");
    assert!(after.tasks <= before.tasks + MAX_TRANSIENT_HANDLES, "{figures}");
    assert!(after.memory_kb <= before.memory_kb + MAX_GROWTH_KB, "{figures}");

    node.signal(Signal::SIGTERM);
    assert_eq!(node.wait_for_exit().code(), Some(0));
}
