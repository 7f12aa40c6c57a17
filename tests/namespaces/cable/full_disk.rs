//! A full state disk or run directory prevents no failover, and a disk that cannot be written is reported before it is needed.

use crate::bench::{ADDRESS_LINE, Bench, PATIENCE, UDP};
use hearth_control::Status;
use hearth_lab::{Files, now, wait_until};
use std::time::Duration;

/// Commands that mount a small file system on the state directory.
const EXT4: &str =
    "truncate -s 64M /mnt/image && mkfs.ext4 -qF -m0 -N 128 /mnt/image && mount -o loop /mnt/image /mnt/state";
const XFS: &str = "truncate -s 300M /mnt/image && mkfs.xfs -qf /mnt/image && mount -o loop /mnt/image /mnt/state";
const BTRFS: &str = "truncate -s 128M /mnt/image && mkfs.btrfs -qf /mnt/image && mount -o loop /mnt/image /mnt/state";
const TMPFS: &str = "mount -t tmpfs -o size=1m,nr_inodes=64 tmpfs /mnt/state";

fn shell(bench: &Bench, node: &str, command: &str) {
    bench.cluster.lab.machine(node).unwrap().run(&["sh", "-c", command]).unwrap();
}

/// Returns a pair whose daemons have not started, after running `prepare` on both nodes.
fn pair(prepare: &str) -> Bench {
    let bench = Bench::cold(Files { haresources: ADDRESS_LINE.into(), ..Files::default() }, UDP);
    ["a", "b"].iter().for_each(|node| shell(&bench, node, prepare));
    bench
}

/// Takes all free blocks and inodes of a directory's file system, and goes on taking those that are freed.
fn fill(bench: &Bench, node: &str, directory: &str) {
    let blocks = format!("cat /dev/zero >>{directory}/fill");
    let inodes = format!("for n in $(seq 200); do touch {directory}/fill-$$-$n || break; done");
    shell(
        bench,
        node,
        &format!(
            "exec 2>/dev/null; fallocate -l 1G {directory}/big; {blocks}; sync -f {directory}; {blocks}; {inodes}"
        ),
    );
    let neighbour = format!("while sleep 0.02; do {blocks}; touch {directory}/more-$((n += 1)); done 2>/dev/null");
    let log = bench.cluster.lab.room(node).join("log/neighbour.log");
    bench.cluster.lab.machine(node).unwrap().detach(&["sh", "-c", &neighbour], &[], &log).unwrap();
}

/// Moves the address to `b` and back, restarts both daemons, and then cuts the owner's power.
fn move_restart_and_fail_over(mut bench: Bench) {
    for (command, owner) in [("standby", "b"), ("takeover", "a")] {
        bench.order("a", &[command]);
        bench.settled(owner);
    }
    for node in ["a", "b"] {
        bench.cluster.lab.kill_daemon(node, false).unwrap();
        bench.settled("a");
    }
    let off = bench.cluster.lab.power_off("a").unwrap();
    bench.served_by("b", off);
}

fn await_all_report(bench: &Bench, broken: &str) {
    for node in ["a", "b"] {
        let is_reported = |status: &Status| {
            let is_named = node == broken || status.summary.contains(&format!(" {broken}"));
            is_named && status.health != "ok" && status.summary.contains("state disk")
        };
        // A test every 5 s, and 3 s until it counts as hung.
        if let Err(error) = bench.cluster.wait(node, PATIENCE * 2, "the disk is reported", is_reported) {
            bench.fail(&format!("{error:#}"));
        }
    }
}

/// Harm: a log fills /var on every node, and weeks later nothing fails over.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_full_state_disks_prevent_no_move_restart_or_failover() {
    for mount in [EXT4, XFS, BTRFS, TMPFS] {
        eprintln!("{mount}");
        let bench = pair(mount).warm();
        for node in ["a", "b"] {
            fill(&bench, node, "/mnt/state");
            bench.wait(node, "it warns", |status| status.summary.contains(&format!("state disk of {node} is full")));
        }
        move_restart_and_fail_over(bench);
    }
}

/// Harm: a restarted daemon finds an outdated note or no lease, and stops a healthy service.
#[test]
#[ignore = "needs root: ./run test"]
fn r_take_4_a_full_run_directory_loses_no_note() {
    let bench = pair("mount -o remount,size=2m /run").warm();
    for node in ["a", "b"] {
        fill(&bench, node, "/run");
        bench.wait(node, "it warns", |status| status.summary.contains(&format!("run directory of {node} is full")));
    }
    bench.order("a", &["standby"]);
    bench.settled("b");
    shell(&bench, "b", "grep -q 10.77.0.50 /run/hearth/note && test -s /run/hearth/lease");
    shell(&bench, "a", "! grep -q 10.77.0.50 /run/hearth/note");
    bench.order("a", &["takeover"]);
    bench.settled("a");
    move_restart_and_fail_over(bench);
}

/// Harm: the supervisor dies of its own message, and the daemon is not restarted.
#[test]
#[ignore = "needs root: ./run test"]
fn standard_error_on_a_full_disk_prevents_no_restart() {
    let bench = pair("true");
    let log = bench.cluster.lab.room("b").join("log/hearthd.log");
    let _ = std::fs::remove_file(&log);
    std::os::unix::fs::symlink("/dev/full", &log).unwrap();
    bench.cluster.start("b").unwrap();
    // The supervisor keeps the device open. A failing test would read it without end.
    std::fs::remove_file(&log).unwrap();
    let is_up = || wait_until(PATIENCE, Duration::from_millis(20), || bench.cluster.status("b").ok()).is_some();
    assert!(is_up());
    bench.cluster.lab.kill_daemon("b", false).unwrap();
    bench.cluster.start("a").unwrap();
    bench.wait("a", "b has joined", |status| status.nodes.iter().all(|node| node.online));
}

/// Harm: the status is healthy although the standby could not store a takeover.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_a_read_only_disk_is_reported_by_every_idle_node_and_disturbs_no_service() {
    let bench = pair(TMPFS).warm();
    for node in ["b", "a"] {
        let from = now();
        shell(&bench, node, "mount --bind -o ro /mnt/state /mnt/state");
        await_all_report(&bench, node);
        bench.watch(4 * crate::bench::DEADTIME);
        bench.served_by("a", from);
        shell(&bench, node, "umount /mnt/state");
        bench.wait(node, "it has restarted", |status| status.nodes.iter().all(|it| !it.cannot_write));
        bench.settled("a");
    }
}

/// A frozen state disk. Dropping it thaws the disk, or the node's processes could never be ended.
struct Frozen<'a>(&'a Bench, &'a str);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        let _ = self.0.cluster.lab.machine(self.1).unwrap().run(&["fsfreeze", "--unfreeze", "/mnt/state"]);
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_a_hung_disk_is_reported_by_every_idle_node_and_disturbs_no_service() {
    let bench = pair(EXT4).warm();
    for node in ["b", "a"] {
        let frozen = Frozen(&bench, node);
        shell(&bench, node, "mountpoint -q /mnt/state && fsfreeze --freeze /mnt/state");
        await_all_report(&bench, node);
        bench.served_by("a", bench.watch(4 * crate::bench::DEADTIME));
        drop(frozen);
        bench.settled("a");
    }
}

/// Harm: a node that could never reserve its space looks ready, or needs an operator to restart it after space is freed.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_a_node_without_a_reserve_is_reported_and_recovers_when_space_is_freed() {
    let bench = pair(TMPFS).warm();
    bench.cluster.lab.kill_daemon("b", true).unwrap();
    // An earlier release leaves no spare file.
    shell(&bench, "b", "rm /mnt/state/spare; cat /dev/zero >/mnt/state/fill 2>/dev/null || true");
    bench.cluster.start("b").unwrap();
    bench.wait("b", "it reports the disk", |status| status.summary.contains("cannot write its state"));
    bench.wait("a", "it is not healthy", |status| status.health != "ok");
    shell(&bench, "b", "rm /mnt/state/fill");
    bench.wait("b", "it has restarted", |status| status.nodes.iter().all(|it| !it.cannot_write));
    bench.settled("a");
}
