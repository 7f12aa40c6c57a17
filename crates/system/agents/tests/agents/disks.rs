//! A disk has many names, and a mount table shows only one, so mounts are identified by device numbers. Otherwise a
//! mounted disk would count as stopped, and two nodes would mount it (R-TAKE-3). Needs root, e2fsprogs, xfsprogs and
//! btrfs-progs.

use crate::mounts::*;
use crate::support::*;
use hearth_types::{OpAction, OpOutcome, OpRequest};
use std::path::Path;
use std::process::Command;

/// Runs a probe, start, monitor and stop cycle, and checks that the disk is in use exactly while it is mounted.
async fn assert_mount_lifecycle(site: &TestSite, case: &str, disk: &str, request: impl Fn(OpAction) -> OpRequest) {
    let expected = [
        (OpAction::Probe, OpOutcome::NotRunning),
        (OpAction::Stop, OpOutcome::Ok),
        (OpAction::Start, OpOutcome::Ok),
        (OpAction::Start, OpOutcome::Ok),
        (OpAction::Probe, OpOutcome::Ok),
        (OpAction::Monitor, OpOutcome::Ok),
        (OpAction::Stop, OpOutcome::Ok),
        (OpAction::Probe, OpOutcome::NotRunning),
    ];
    for (step, (action, outcome)) in expected.into_iter().enumerate() {
        assert_eq!(site.run(request(action)).await, outcome, "{case}: {action}, step {step}");
        assert_eq!(is_disk_free(disk), !(2..6).contains(&step), "{case}: after {action}, step {step}");
    }
}

fn blkid(disk: &str, tag: &str) -> String {
    let output = Command::new("blkid").args(["-p", "-o", "value", "-s", tag, disk]).output().expect("blkid");
    String::from_utf8_lossy(&output.stdout).trim().to_string()
}

#[test]
#[ignore = "needs root: ./run test"]
fn disk_is_recognised_by_every_name() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let label = format!("l{}", std::process::id());
        let disk = LoopDisk::with_format(&site.file("disk"), "8M", &format!("mkfs.ext4 -q -L {label}"));
        let link = site.file("ip-192.0.2.5:3260-iscsi-iqn.x-lun-0");
        std::os::unix::fs::symlink(&disk.0, &link).expect("a link");
        let uuid = blkid(&disk.0, "UUID");

        let names = [
            disk.0.clone(),
            link.display().to_string(),
            format!("LABEL={label}"),
            format!("-L{label}"),
            format!("UUID={uuid}"),
            format!("-U{uuid}"),
        ];
        for name in names {
            for fstype in ["ext4", ""] {
                let case = format!("{name} as {fstype:?}");
                assert_mount_lifecycle(&site, &case, &disk.0, |action| {
                    mount_request(action, &name, &mount_point, fstype, "")
                })
                .await;
            }
        }
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn mount_point_is_recognised_by_every_name() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "with blank");
        let link = site.file("link");
        std::os::unix::fs::symlink(&mount_point, &link).expect("a link");
        let disk = LoopDisk::with_format(&site.file("disk"), "320M", "mkfs.xfs -q -f");
        let path = mount_point.display().to_string();
        let names = [path.clone(), format!("{path}/"), path.replace("with", "/./with"), link.display().to_string()];
        for name in names {
            assert_mount_lifecycle(&site, &name, &disk.0, |action| {
                mount_request(action, &disk.0, Path::new(&name), "xfs", "")
            })
            .await;
        }

        // The link now points elsewhere, but the original mount must still be stopped.
        let request = |action| mount_request(action, &disk.0, &link, "xfs", "");
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
        let other = make_dir(&site, "other");
        assert!(run_shell(&format!("ln -sfn {} {}", other.display(), link.display())));
        let error = failure_message(site.run(request(OpAction::Monitor)).await);
        assert!(error.contains("elsewhere"), "{error}");
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
        assert!(is_disk_free(&disk.0));
    });
}

/// The mount table names one disk of a btrfs, and not always the one that was mounted.
#[test]
#[ignore = "needs root: ./run test"]
fn either_disk_of_a_btrfs_identifies_the_file_system() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let (first, second) = (site.file("one"), site.file("other"));
        let (first, second) =
            (LoopDisk::with_format(&first, "128M", "true"), LoopDisk::with_format(&second, "128M", "true"));
        assert!(run_shell(&format!("mkfs.btrfs -q -f -d raid1 -m raid1 {} {}", first.0, second.0)));
        assert!(run_shell(&format!("btrfs device scan {} {} >/dev/null", first.0, second.0)));
        for disk in [&first.0, &second.0] {
            assert_mount_lifecycle(&site, disk, disk, |action| mount_request(action, disk, &mount_point, "btrfs", ""))
                .await;
        }
        run_shell(&format!("btrfs device scan --forget {}; btrfs device scan --forget {}", first.0, second.0));
    });
}

/// blkid(8) caches the contents of a device for two seconds.
#[test]
#[ignore = "needs root: ./run test"]
fn label_is_found_on_a_reused_device() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        for label in ["one", "two", "three"].map(|name| format!("{name}{}", std::process::id())) {
            let _disk = LoopDisk::with_format(&site.file(&label), "16M", &format!("mkfs.ext4 -q -L {label}"));
            let probe = mount_request(OpAction::Probe, &format!("LABEL={label}"), &mount_point, "ext4", "");
            assert_eq!(site.run(probe).await, OpOutcome::NotRunning, "{label}");
        }
    });
}

/// Two subvolumes are two mounts of one disk, which is free once both are unmounted.
#[test]
#[ignore = "needs root: ./run test"]
fn subvolumes_share_their_disk() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, other_dir, top_level) =
            (make_dir(&site, "here"), make_dir(&site, "there"), make_dir(&site, "whole"));
        let label = format!("l{}", std::process::id());
        let disk = LoopDisk::with_format(&site.file("disk"), "128M", &format!("mkfs.btrfs -q -L {label}"));
        let make = format!(
            "mount {0} {1} && btrfs -q subvolume create {1}/@a && btrfs -q subvolume create {1}/@b && umount {1}",
            disk.0,
            top_level.display()
        );
        assert!(run_shell(&make));

        let label = format!("LABEL={label}");
        let first = |action| mount_request(action, &disk.0, &mount_point, "btrfs", "subvol=@a");
        let second = |action| mount_request(action, &label, &other_dir, "btrfs", "subvol=@b");

        assert_eq!(site.run(first(OpAction::Start)).await, OpOutcome::Ok);
        assert_eq!(site.run(second(OpAction::Probe)).await, OpOutcome::NotRunning);
        assert_eq!(site.run(second(OpAction::Start)).await, OpOutcome::Ok);

        let user = MountHolder::spawn(&mount_point, "exec sleep 600").await;
        assert_eq!(site.run(second(OpAction::Stop)).await, OpOutcome::Ok);
        assert!(
            user.is_alive() && mount_count(&mount_point) == 1 && mount_count(&other_dir) == 0 && !is_disk_free(&disk.0)
        );
        assert_eq!(site.run(first(OpAction::Monitor)).await, OpOutcome::Ok);
        assert_eq!(site.run(first(OpAction::Stop)).await, OpOutcome::Ok);
        assert!(!user.is_alive() && is_disk_free(&disk.0));
        run_shell(&format!("btrfs device scan --forget {}", disk.0));
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn bind_mount_is_distinguished_from_the_mount_of_its_disk() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, other_dir) = (make_dir(&site, "here"), make_dir(&site, "there"));
        let disk = LoopDisk::new(&site.file("disk"));
        let request = |action| mount_request(action, &disk.0, &mount_point, "ext4", "");
        let www = mount_point.join("www").display().to_string();
        for fstype in ["none", ""] {
            let bind = |action| mount_request(action, &www, &other_dir, fstype, "bind");
            assert_eq!(site.run(bind(OpAction::Probe)).await, OpOutcome::NotRunning, "its disk is not mounted");
            assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
            assert!(run_shell(&format!("mkdir -p {www}")));
            assert_eq!(site.run(bind(OpAction::Start)).await, OpOutcome::Ok);
            assert_eq!(site.run(bind(OpAction::Monitor)).await, OpOutcome::Ok);
            assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::Ok);
            assert_eq!(site.run(bind(OpAction::Stop)).await, OpOutcome::Ok);
            assert_eq!((mount_count(&mount_point), mount_count(&other_dir)), (1, 0));
            assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
            assert!(is_disk_free(&disk.0));
        }
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn covering_mount_is_unmounted_too() {
    in_mount_namespace(async {
        let mounted = MountFixture::on_disk().await;
        let mount_point = &mounted.mount_point;
        assert!(run_shell(&format!("mount -t tmpfs cover {}", mount_point.display())));
        assert_eq!(mounted.run(OpAction::Probe).await, OpOutcome::Ok, "it is mounted");
        let error = failure_message(mounted.run(OpAction::Monitor).await);
        assert!(error.contains("cover (tmpfs) was mounted over it"), "{error}");
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
        assert_eq!((mount_count(mount_point), mounted.is_free()), (0, true));
    });
}

/// The device file is gone, as after a logout from an iSCSI target, but the file system is still mounted.
#[test]
#[ignore = "needs root: ./run test"]
fn mounted_disk_without_a_device_file_still_counts_as_running() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, link) = (make_dir(&site, "here"), site.file("san"));
        let disk = LoopDisk::new(&site.file("disk"));
        let name = link.display().to_string();
        let request = |action| mount_request(action, &name, &mount_point, "ext4", "");
        let absent = OpOutcome::Failed { code: Some(5), message: format!("device {name} does not exist on this node") };
        assert_eq!(site.run(request(OpAction::Probe)).await, absent);

        std::os::unix::fs::symlink(&disk.0, &link).expect("a link");
        assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::NotRunning);
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);

        std::fs::remove_file(&link).expect("a link");
        assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
        assert!(is_disk_free(&disk.0) && mount_count(&mount_point) == 0);
    });
}

/// A snapshot has the same tags as its origin, as has a second path to a disk. The mount table may name one device
/// while a lookup finds the other.
#[test]
#[ignore = "needs root: ./run test"]
fn mounted_disk_is_recognised_despite_a_duplicate_label() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let label = format!("l{}", std::process::id());
        let original = LoopDisk::with_format(&site.file("one"), "8M", &format!("mkfs.ext4 -q -L {label}"));
        let copy = format!("cp {} ", site.file("one").display());
        let snapshot = LoopDisk::with_format(&site.file("other"), "8M", &copy);

        let request = |action| mount_request(action, &format!("LABEL={label}"), &mount_point, "ext4", "");
        for disk in [&original.0, &snapshot.0] {
            assert!(run_shell(&format!("mount {disk} {}", mount_point.display())));
            assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::Ok, "{disk}");
            // The mounted disk must become free, whichever disk the lookup finds.
            let container = MountHolder::in_namespace(Path::new("/"), &CONTAINER_COMMAND, "exec sleep 600").await;
            assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok, "{disk}");
            assert!(is_disk_free(disk) && mount_count(&mount_point) == 0 && container.is_alive(), "{disk}");
        }
    });
}
