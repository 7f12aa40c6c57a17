//! Runs `hearth web` beside a real daemon, with the rights that its packaged unit has.

use crate::node_checks::new_pair;
use crate::testbed::programs;

/// Harm: after a crash or an upgrade of the daemon, the page no longer shows what has led to it.
#[test]
#[ignore = "needs root: ./run test"]
fn the_page_of_an_unprivileged_user_keeps_its_timeline_across_a_restart() {
    let check = "prefers::sh::/mnt/ha.d/probe::--password=sloe-gin-4";
    let testbed = new_pair(&format!("10.77.0.50/24/eth0 {check}"), "monitor 100ms prefers\n");
    let run = |node, script: &str| testbed.cluster.lab.host(node).unwrap().run(&["sh", "-c", script]);
    ["a", "b"].into_iter().for_each(|node| drop(run(node, ": >/mnt/ha.d/probe").unwrap()));
    // The daemon looks up the group in this host's own copy of the file.
    run("b", "echo hearth-view:x:64694: | cat - /etc/group >/run/group && mount --bind /run/group /etc/group").unwrap();
    let testbed = testbed.start_all();
    let host = testbed.cluster.lab.host("b").unwrap();
    let run = |script: &str| host.run(&["sh", "-c", script]);

    run("echo 'echo cache is cold with $1; exit 1' >/mnt/ha.d/probe").unwrap();
    testbed.wait_for_status("b", "the failure is stored", |_| run("grep -r 'cache is cold' /mnt/state/events").is_ok());
    run(": >/mnt/ha.d/probe").unwrap();
    testbed.cluster.lab.kill_daemon("b", false).unwrap();
    testbed.wait_until_settled("a");

    let as_viewer = "setpriv --reuid=64694 --regid=64694 --clear-groups";
    assert!(run(&format!("{as_viewer} ls /mnt/state/events")).is_err());
    // The user may not be able to enter the directory of the build.
    let serve = format!("exec {as_viewer} /proc/self/fd/3 web 3<{}", programs().hearth.display());
    host.spawn_detached(&["sh", "-c", &serve], &[], &testbed.cluster.lab.host_dir("b").join("log/web.log")).unwrap();

    let fetch = r"exec 3<>/dev/tcp/127.0.0.1/6694; printf 'GET / HTTP/1.0\r\n\r\n' >&3; cat <&3";
    let mut page = String::new();
    testbed.wait_for_status("b", "the page is served", |_| {
        page = host.run(&["bash", "-c", fetch]).unwrap_or_default();
        page.contains("id=timeline")
    });
    assert!(page.contains("cache is cold with --password=*") && !page.contains("sloe"), "{page}");

    let hearth = programs().hearth;
    let lines =
        run(&format!("HEARTH_RECORDING=/mnt/state/recording {} timeline --json -n 900", hearth.display())).unwrap();
    assert_eq!(lines.matches("\"check-failed\"").count(), 1, "{lines}");
}
