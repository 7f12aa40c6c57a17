//! The guards and parameters that the native mount takes over from `ocf:heartbeat:Filesystem`, and queries that get no
//! answer. Needs root and e2fsprogs.

use crate::mounts::*;
use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::filesystem::{self, Mount};
use hearth_types::{MountPolicy, OpAction, OpOutcome};
use std::path::Path;
use std::time::Duration;

async fn run(mount: &Mount, action: OpAction, seconds: u64) -> OpOutcome {
    filesystem::run(mount, action, Duration::from_secs(seconds), &mut Cancel::never(), &mut None).await
}

fn mount(device: &str, directory: &Path, fstype: &str, policy: MountPolicy) -> Mount {
    Mount { policy: Some(policy), ..Mount::new(device, &directory.display().to_string(), fstype, "") }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_missing_mount_point_is_created_by_a_start_only() {
    in_own_mounts(async {
        let site = Site::new();
        let here = site.file("not/yet");
        let order = |action| filesystem(action, "tmpfs", &here, "tmpfs", "user");
        assert_eq!((site.run(order(OpAction::Probe)).await, here.exists()), (OpOutcome::NotRunning, false));
        assert_eq!((site.run(order(OpAction::Start)).await, shown(&here)), (OpOutcome::Ok, 1));
        assert!(shell("grep '/not/yet ' /proc/self/mountinfo | grep -q nosuid,nodev,noexec"), "`user` implies these");
        assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
        let (source, target) = (site.file("settings"), site.file("etc/settings"));
        std::fs::write(&source, "shared").expect("a file");
        let bind = |action| filesystem(action, &source.display().to_string(), &target, "none", "bind");
        assert_eq!(site.run(bind(OpAction::Start)).await, OpOutcome::Ok);
        assert_eq!(site.content("etc/settings"), "shared");
        assert_eq!(site.run(bind(OpAction::Stop)).await, OpOutcome::Ok);
    });
}

/// Harm: the hidden file system cannot be unmounted any more, and its service writes to the wrong one.
#[test]
#[ignore = "needs root: ./run test"]
fn a_mount_does_not_hide_another() {
    in_own_mounts(async {
        let site = Site::new();
        let (outer, inner) = (site.file("outer"), site.file("outer/inner"));
        assert_eq!(site.run(filesystem(OpAction::Start, "tmpfs", &inner, "tmpfs", "")).await, OpOutcome::Ok);
        let said = message(site.run(filesystem(OpAction::Start, "tmpfs", &outer, "tmpfs", "")).await);
        assert!(said.contains("would hide") && said.contains("outer/inner"), "{said}");
        assert_eq!(site.run(filesystem(OpAction::Stop, "tmpfs", &inner, "tmpfs", "")).await, OpOutcome::Ok);
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn force_unmount_false_kills_nothing_even_after_the_mount_left_the_configuration() {
    in_own_mounts(async {
        let site = Site::new();
        let here = place(&site, "here");
        let gentle = mount("tmpfs", &here, "tmpfs", MountPolicy { force_unmount: false, ..MountPolicy::default() });
        assert_eq!(run(&gentle, OpAction::Start, 20).await, OpOutcome::Ok);
        let holder = Holder::of(&here, "exec sleep 600").await;
        for policy in [gentle.policy, None] {
            let said = message(run(&Mount { policy, ..gentle.clone() }, OpAction::Stop, 1).await);
            assert!(said.contains("force_unmount=false") && holder.is_alive(), "{said}");
        }
        assert_eq!(
            run(&mount("tmpfs", &here, "tmpfs", MountPolicy::default()), OpAction::Stop, 20).await,
            OpOutcome::Ok
        );
        assert!(!holder.is_alive());
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn fast_stop_gives_up_long_before_the_stop_timeout() {
    in_own_mounts(async {
        let site = Site::new();
        let here = place(&site, "here");
        let fast =
            mount("tmpfs", &here, "tmpfs", MountPolicy { force_unmount: false, fast_stop: Some(true), run_fsck: true });
        assert_eq!(run(&fast, OpAction::Start, 20).await, OpOutcome::Ok);
        let holder = Holder::of(&here, "exec sleep 600").await;
        let stop = tokio::time::timeout(Duration::from_secs(60), run(&fast, OpAction::Stop, 3600));
        assert!(message(stop.await.expect("it gives up")).contains("is busy"));
        drop(holder);
        assert_eq!(run(&fast, OpAction::Stop, 20).await, OpOutcome::Ok);
    });
}

/// Harm: a file system without a journal is written to after its node crashed, and the damage spreads.
#[test]
#[ignore = "needs root: ./run test"]
fn a_file_system_without_a_journal_is_checked_first() {
    in_own_mounts(async {
        let site = Site::new();
        let here = place(&site, "here");
        let disk = Disk::made(&site.file("disk"), "8M", "mkfs.ext2 -q");
        for (fstype, run_fsck) in [("ext2", true), ("", true), ("ext2", false)] {
            assert!(shell(&format!("debugfs -w -R 'ssv state 0' {} 2>/dev/null", disk.0)));
            let wanted = mount(&disk.0, &here, fstype, MountPolicy { run_fsck, ..MountPolicy::default() });
            assert_eq!(run(&wanted, OpAction::Start, 60).await, OpOutcome::Ok);
            assert_eq!(run(&wanted, OpAction::Stop, 60).await, OpOutcome::Ok);
            let is_clean = shell(&format!("dumpe2fs -h {} 2>/dev/null | grep -q 'state: *clean'", disk.0));
            assert_eq!(is_clean, run_fsck, "{fstype:?}");
        }
    });
}

/// Harm: a disk that is mounted here counts as stopped, and the other node mounts it too.
#[test]
#[ignore = "needs root: ./run test"]
fn a_failed_lookup_of_a_label_is_not_a_stopped_disk() {
    in_own_mounts(async {
        let site = Site::new();
        let (here, there) = (place(&site, "here"), place(&site, "there"));
        let label = format!("q{}", std::process::id());
        let disk = Disk::made(&site.file("disk"), "8M", &format!("mkfs.ext4 -q -L {label}"));
        let order = |action| filesystem(action, &format!("LABEL={label}"), &here, "ext4", "");
        // Hides udev, so that blkid is asked.
        assert!(shell("for d in /run/udev /dev/disk; do [ ! -d $d ] || mount -t tmpfs none $d || exit; done"));
        assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
        program(&site.file("blkid"), "#!/bin/sh\necho out of memory >&2; exit 4\n");
        assert!(shell(&format!("mount --bind {} /sbin/blkid", site.file("blkid").display())));
        assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok, "its own mount needs no lookup");
        assert!(shell(&format!("mount {} {}", disk.0, there.display())));
        for action in [OpAction::Probe, OpAction::Stop] {
            let outcome = site.run(order(action)).await;
            assert!(matches!(outcome, OpOutcome::Failed { code: None, .. }), "{outcome:?}");
            assert!(message(outcome).contains("out of memory"));
        }
    });
}

/// Harm: the same for a file whose loop device cannot be looked up.
#[test]
#[ignore = "needs root: ./run test"]
fn without_sysfs_only_a_free_disk_counts_as_stopped() {
    in_own_mounts(async {
        let site = Site::new();
        let (here, there) = (place(&site, "here"), place(&site, "there"));
        let image = site.file("image");
        let disk = Disk::new(&image);
        assert!(shell(&format!("mount {} {} && mount -t tmpfs none /sys", disk.0, there.display())));
        for action in [OpAction::Probe, OpAction::Stop] {
            let said = message(site.run(filesystem(action, &image.display().to_string(), &here, "ext4", "loop")).await);
            assert!(said.contains("cannot tell") && said.contains("/sys"), "{said}");
        }
        assert!(shell(&format!("umount {}", there.display())));
        assert_eq!(site.run(filesystem(OpAction::Probe, &disk.0, &here, "ext4", "")).await, OpOutcome::NotRunning);
        assert!(shell("umount /sys"));
    });
}
