//! A full state disk or run directory prevents no failover, and a disk that cannot be written is reported before it is needed.

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, TIMEOUT, Testbed};
use hearth_api::Status;
use hearth_lab::{ConfigFiles, now, wait_until};
use std::time::Duration;

/// Commands that mount a small file system on the state directory.
const MOUNT_EXT4: &str =
    "truncate -s 64M /mnt/image && mkfs.ext4 -qF -m0 -N 128 /mnt/image && mount -o loop /mnt/image /mnt/state";
const MOUNT_XFS: &str = "truncate -s 300M /mnt/image && mkfs.xfs -qf /mnt/image && mount -o loop /mnt/image /mnt/state";
const MOUNT_BTRFS: &str =
    "truncate -s 128M /mnt/image && mkfs.btrfs -qf /mnt/image && mount -o loop /mnt/image /mnt/state";
const MOUNT_TMPFS: &str = "mount -t tmpfs -o size=1m,nr_inodes=64 tmpfs /mnt/state";

fn run_shell(testbed: &Testbed, node: &str, command: &str) {
    testbed.cluster.lab.host(node).unwrap().run(&["sh", "-c", command]).unwrap();
}

/// Returns a pair whose daemons have not started, after running `prepare` on both nodes.
fn new_pair(prepare: &str) -> Testbed {
    let testbed =
        Testbed::new_pair(ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() }, ECHO_PORT);
    ["a", "b"].iter().for_each(|node| run_shell(&testbed, node, prepare));
    testbed
}

/// Uses up all free blocks and inodes of a directory's file system, and keeps using up those that are freed.
fn fill_disk(testbed: &Testbed, node: &str, directory: &str) {
    let fill_blocks = format!("cat /dev/zero >>{directory}/fill");
    let fill_inodes = format!("for n in $(seq 200); do touch {directory}/fill-$$-$n || break; done");
    // Btrfs releases unused reservations at a sync, so that smaller writes fit again.
    let fill_gaps = format!(
        "for size in 64K 4K 4K; do dd if=/dev/zero of={directory}/fill bs=$size oflag=append conv=notrunc; sync -f {directory}; done"
    );
    let steps = format!("fallocate -l 1G {directory}/big; {fill_blocks}; sync -f {directory}; {fill_gaps}");
    run_shell(testbed, node, &format!("exec 2>/dev/null; {steps}; {fill_inodes}"));

    let keep_filling =
        format!("while sleep 0.02; do {fill_blocks}; touch {directory}/more-$((n += 1)); done 2>/dev/null");
    let log = testbed.cluster.lab.host_dir(node).join("log/neighbour.log");
    testbed.cluster.lab.host(node).unwrap().spawn_detached(&["sh", "-c", &keep_filling], &[], &log).unwrap();
}

/// Moves the address to `b` and back, restarts both daemons, and then cuts the owner's power.
fn move_restart_and_fail_over(mut testbed: Testbed) {
    for (option, owner) in [("--from", "b"), ("--to", "a")] {
        testbed.run_command("a", &["move", option, "a"]);
        testbed.wait_until_settled(owner);
    }

    for node in ["a", "b"] {
        testbed.cluster.lab.kill_daemon(node, false).unwrap();
        testbed.wait_until_settled("a");
    }

    let powered_off_at = testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_until_served_by("b", powered_off_at);
}

fn wait_until_all_report_disk(testbed: &Testbed, broken_node: &str) {
    for node in ["a", "b"] {
        let is_reported = |status: &Status| {
            let is_named = node == broken_node || status.summary.contains(&format!(" {broken_node}"));
            is_named && status.health != "ok" && status.summary.contains("state disk")
        };
        // The daemon tests the disk every 5 s, and a test counts as hung after 3 s.
        if let Err(error) = testbed.cluster.wait_for_status(node, TIMEOUT * 2, "the disk is reported", is_reported) {
            testbed.fail(&format!("{error:#}"));
        }
    }
}

/// Harm: a log fills /var on every node, and weeks later nothing fails over.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_full_state_disks_prevent_no_move_restart_or_failover() {
    for mount in [MOUNT_EXT4, MOUNT_XFS, MOUNT_BTRFS, MOUNT_TMPFS] {
        eprintln!("{mount}");
        let testbed = new_pair(mount).start_all();
        for node in ["a", "b"] {
            fill_disk(&testbed, node, "/mnt/state");
            testbed.wait_for_status(node, "the status warns about the full disk", |status| {
                status.summary.contains(&format!("state disk of {node} is full"))
            });
        }
        move_restart_and_fail_over(testbed);
    }
}

/// Harm: after its next restart, a node has forgotten the outages from the time when its disk was full.
#[test]
#[ignore = "needs root: ./run test"]
fn the_availability_history_is_saved_once_the_disk_has_room_again() {
    let testbed = new_pair(MOUNT_TMPFS.replace("1m", "8m").as_str()).start_all();
    run_shell(&testbed, "b", "cat /dev/zero >/mnt/state/fill || true");
    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.wait_until_settled("b");
    let is_saved =
        || testbed.cluster.lab.host("b").unwrap().run(&["grep", "planned move", "/mnt/state/served"]).is_ok();
    assert!(!is_saved());

    run_shell(&testbed, "b", "rm /mnt/state/fill");
    testbed.wait_for_status("b", "the history is saved", |_| is_saved());
}

/// Harm: a backup shares the blocks of the state, so that the reserve is gone when the disk fills up later.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_the_reserve_is_renewed_after_a_snapshot() {
    let snapshots = [
        (MOUNT_BTRFS, "btrfs subvolume snapshot /mnt/state /mnt/state/snapshot"),
        (MOUNT_XFS, "cd /mnt/state && mkdir backup && cp --reflink=always state spare log backup"),
    ];
    for (mount, snapshot) in snapshots {
        let testbed = new_pair(mount).start_all();
        ["a", "b"].iter().for_each(|node| run_shell(&testbed, node, snapshot));
        for node in ["a", "b"] {
            let list = ["sh", "-c", "cd /mnt/state && filefrag -v state spare log"];
            let is_unshared = || !testbed.cluster.lab.host(node).unwrap().run(&list).unwrap().contains("shared");
            assert!(
                wait_until(TIMEOUT, Duration::from_millis(100), || is_unshared().then_some(())).is_some(),
                "{mount}"
            );
            fill_disk(&testbed, node, "/mnt/state");
        }
        move_restart_and_fail_over(testbed);
    }
}

/// Harm: the state files inherit an attribute for compression, so Btrfs needs free space to overwrite them.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_compression_attributes_do_not_defeat_the_reserve() {
    let testbed = new_pair(&format!("{MOUNT_BTRFS} && chattr +c /mnt/state")).start_all();
    // A restore from a backup leaves files that already have contents and the attribute.
    testbed.cluster.lab.kill_daemon("b", true).unwrap();
    let restore = "cat $file >copy && mv copy $file";
    run_shell(
        &testbed,
        "b",
        &format!("cd /mnt/state && chattr -c . && chattr +m . && for file in state spare log; do {restore}; done"),
    );
    testbed.cluster.start("b").unwrap();
    testbed.wait_until_settled("a");

    for node in ["a", "b"] {
        let list = ["sh", "-c", "cd /mnt/state && lsattr -l state spare log"];
        let count = || testbed.cluster.lab.host(node).unwrap().run(&list).unwrap().matches("No_COW").count();
        let in_place = wait_until(TIMEOUT * 2, Duration::from_millis(100), || (count() == 3).then_some(()));
        assert!(in_place.is_some(), "the files of {node} are not overwritten in place");
        fill_disk(&testbed, node, "/mnt/state");
    }
    move_restart_and_fail_over(testbed);
}

/// Harm: /run is full, so a restarted daemon finds an outdated list of its resources or no lease there, and stops a
/// healthy service.
#[test]
#[ignore = "needs root: ./run test"]
fn r_take_4_a_full_run_directory_loses_no_note() {
    let testbed = new_pair("mount -o remount,size=2m /run").start_all();
    for node in ["a", "b"] {
        fill_disk(&testbed, node, "/run");
        testbed.wait_for_status(node, "the status warns about the full run directory", |status| {
            status.summary.contains(&format!("run directory of {node} is full"))
        });
    }

    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.wait_until_settled("b");
    run_shell(&testbed, "b", "grep -q 10.77.0.50 /run/hearth/note && test -s /run/hearth/lease");
    run_shell(&testbed, "a", "! grep -q 10.77.0.50 /run/hearth/note");

    testbed.run_command("a", &["move", "--to", "a"]);
    testbed.wait_until_settled("a");
    move_restart_and_fail_over(testbed);
}

/// Harm: the supervisor dies while writing its own log message, and the daemon is not restarted.
#[test]
#[ignore = "needs root: ./run test"]
fn standard_error_on_a_full_disk_prevents_no_restart() {
    let testbed = new_pair("true");
    let log = testbed.cluster.lab.host_dir("b").join("log/hearthd.log");
    let _ = std::fs::remove_file(&log);
    std::os::unix::fs::symlink("/dev/full", &log).unwrap();
    testbed.cluster.start("b").unwrap();
    // The supervisor keeps the device open. Remove the link, because a failing test would read the log without end.
    std::fs::remove_file(&log).unwrap();

    let is_up = || wait_until(TIMEOUT, Duration::from_millis(20), || testbed.cluster.status("b").ok()).is_some();
    assert!(is_up());
    testbed.cluster.lab.kill_daemon("b", false).unwrap();
    testbed.cluster.start("a").unwrap();
    testbed.wait_for_status("a", "b has joined", |status| status.nodes.iter().all(|node| node.online));
}

/// Harm: the status is healthy although the standby could not store a takeover.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_a_read_only_disk_is_reported_by_every_idle_node_and_disturbs_no_service() {
    let testbed = new_pair(MOUNT_TMPFS).start_all();
    for node in ["b", "a"] {
        let from = now();
        run_shell(&testbed, node, "mount --bind -o ro /mnt/state /mnt/state");
        wait_until_all_report_disk(&testbed, node);
        testbed.observe_for(4 * crate::testbed::DEADTIME);
        testbed.wait_until_served_by("a", from);
        run_shell(&testbed, node, "umount /mnt/state");
        testbed.wait_for_status(node, "the daemon has restarted", |status| {
            status.nodes.iter().all(|node| !node.cannot_write)
        });
        testbed.wait_until_settled("a");
    }
}

/// A frozen state disk. Dropping it thaws the disk, because the node's processes could not be killed otherwise.
struct FrozenDisk<'a>(&'a Testbed, &'a str);

impl Drop for FrozenDisk<'_> {
    fn drop(&mut self) {
        let _ = self.0.cluster.lab.host(self.1).unwrap().run(&["fsfreeze", "--unfreeze", "/mnt/state"]);
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_a_hung_disk_is_reported_by_every_idle_node_and_disturbs_no_service() {
    let testbed = new_pair(MOUNT_EXT4).start_all();
    for node in ["b", "a"] {
        let frozen = FrozenDisk(&testbed, node);
        run_shell(&testbed, node, "mountpoint -q /mnt/state && fsfreeze --freeze /mnt/state");
        wait_until_all_report_disk(&testbed, node);
        testbed.wait_until_served_by("a", testbed.observe_for(4 * crate::testbed::DEADTIME));
        drop(frozen);
        testbed.wait_until_settled("a");
    }
}

/// Harm: a failover is waiting for a hung disk, but the status only says that the database is starting.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_a_hung_disk_that_delays_a_failover_is_reported_and_the_owner_keeps_the_group() {
    let database = "#!/bin/sh\ncase $1 in\nstart) touch /run/db /run/db-was-started ;;\nstop) rm -f /run/db ;;\n\
                    status) if [ -e /run/db ]; then echo running; else echo stopped; exit 3; fi ;;\nesac\n";
    // The failover must begin before the daemon's own test of the disk counts as hung, which takes at least 3 s.
    let files = ConfigFiles {
        ha_cf: "keepalive 50ms\ndeadtime 1500ms\ninitdead 10s\n".into(),
        haresources: "a db 10.77.0.50/24/eth0\n".into(),
        scripts: vec![("db".into(), database.into())],
        ..ConfigFiles::default()
    };
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    run_shell(&testbed, "b", MOUNT_EXT4);
    let testbed = testbed.start_all();
    run_shell(&testbed, "b", "rm -f /run/db-was-started");

    let from = testbed.cluster.lab.partition("a", "b").unwrap();
    let frozen = FrozenDisk(&testbed, "b");
    run_shell(&testbed, "b", "mountpoint -q /mnt/state && fsfreeze --freeze /mnt/state");
    testbed.wait_for_status("b", "the failover is waiting for the disk", |status| {
        status.groups[0].node.as_deref() == Some("b") && status.summary.contains("state disk of b")
    });

    testbed.cluster.lab.heal().unwrap();
    testbed.wait_for_status("b", "a is back", |status| status.nodes[0].state != "dead");
    drop(frozen);
    testbed.wait_until_settled("a");

    if testbed.cluster.lab.host("b").unwrap().run(&["test", "!", "-e", "/run/db-was-started"]).is_err() {
        testbed.fail("b started the database, although it was running on a");
    }
    assert_eq!(testbed.sample(from, now()).ownership.owner_sequence(), ["a"]);
}

/// Harm: a node that could never reserve its space looks ready, or needs an operator to restart it after space is freed.
#[test]
#[ignore = "needs root: ./run test"]
fn r_ledger_3_a_node_without_a_reserve_is_reported_and_recovers_when_space_is_freed() {
    let testbed = new_pair(MOUNT_TMPFS).start_all();
    testbed.cluster.lab.kill_daemon("b", true).unwrap();
    // An earlier release leaves no spare file.
    run_shell(&testbed, "b", "rm /mnt/state/spare; cat /dev/zero >/mnt/state/fill 2>/dev/null || true");

    testbed.cluster.start("b").unwrap();
    testbed.wait_for_status("b", "b reports its disk", |status| status.summary.contains("cannot write its state"));
    testbed.wait_for_status("a", "the cluster is not healthy", |status| status.health != "ok");

    run_shell(&testbed, "b", "rm /mnt/state/fill");
    testbed
        .wait_for_status("b", "the daemon has restarted", |status| status.nodes.iter().all(|node| !node.cannot_write));
    testbed.wait_until_settled("a");
}
