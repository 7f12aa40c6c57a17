//! The file system agent, in mount tables of its own: each test runs once more in a child that shares no mount with
//! this machine. Needs root.

use crate::mounts::*;
use crate::support::*;
use hearth_types::{OpAction, OpOutcome};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[test]
#[ignore = "needs root: ./run test"]
fn a_mount_comes_and_goes() {
    in_own_mounts(async {
        let site = Site::new();
        let here = place(&site, "with blank");
        let order = |action| filesystem(action, "tmpfs", &here, "tmpfs", "size=1m,noexec,_netdev");
        assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::NotRunning);
        assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
        assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
        assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok, "mounted already");
        assert_eq!(site.run(order(OpAction::Monitor)).await, OpOutcome::Ok);
        let table = std::fs::read_to_string("/proc/self/mountinfo").expect("mountinfo");
        let line = table.lines().find(|line| line.contains("with\\040blank")).expect("its line");
        assert!(line.contains("noexec") && line.contains("size=1024k"), "{line}");
        assert_eq!(table.matches("with\\040blank").count(), 1, "mounted once");
        let slash = PathBuf::from(format!("{}/", here.display()));
        assert_eq!(site.run(filesystem(OpAction::Stop, "tmpfs", &slash, "tmpfs", "")).await, OpOutcome::Ok);
        assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::NotRunning);
    });
}

/// Harm: each node of a cluster file system unmounts it again and again, for it looks for the copies of the others and finds
/// its own.
#[test]
#[ignore = "needs root: ./run test"]
fn the_copy_of_another_node_is_not_looked_for_here() {
    in_own_mounts(async {
        let site = Site::new();
        let here = place(&site, "here");
        let order = |action, node: &str| {
            let mut order = filesystem(action, "tmpfs", &here, "tmpfs", "");
            let copy = std::sync::Arc::make_mut(&mut order.resource);
            copy.id = format!("disk@{node}").as_str().into();
            copy.args.push("CRM_meta_clone=0".into());
            order
        };
        assert_eq!(site.run(order(OpAction::Start, "nodea")).await, OpOutcome::Ok);
        assert_eq!(site.run(order(OpAction::Probe, "nodeb")).await, OpOutcome::NotRunning);
        assert_eq!(site.run(order(OpAction::Stop, "nodeb")).await, OpOutcome::Ok);
        assert_eq!(site.run(order(OpAction::Monitor, "nodea")).await, OpOutcome::Ok);
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn what_is_in_the_way_is_named() {
    in_own_mounts(async {
        let site = Site::new();
        let here = place(&site, "here");
        let said =
            message(site.run(filesystem(OpAction::Start, "tmpfs", Path::new("/proc/missing"), "tmpfs", "")).await);
        assert!(said.contains("cannot create mount point /proc/missing"), "{said}");
        let said = message(site.run(filesystem(OpAction::Start, "/dev/nonesuch", &here, "ext4", "")).await);
        assert!(said.contains("/dev/nonesuch does not exist"), "{said}");
        let said = message(site.run(filesystem(OpAction::Start, "UUID=no-such-thing", &here, "ext4", "")).await);
        assert!(said.contains("no device on this node has UUID=no-such-thing"), "{said}");
        let said = message(site.run(filesystem(OpAction::Start, "tmpfs", &here, "nonesuchfs", "")).await);
        assert!(said.contains("no such file system type"), "{said}");
        let said = message(site.run(filesystem(OpAction::Start, "tmpfs", Path::new("/"), "tmpfs", "")).await);
        assert!(said.contains("cannot be a mount point"), "{said}");
        assert!(shell(&format!("mount -t ramfs another {}", here.display())));
        let said = message(site.run(filesystem(OpAction::Start, "tmpfs", &here, "tmpfs", "")).await);
        assert!(said.contains("in use by another (ramfs)"), "{said}");
        let stop = filesystem(OpAction::Stop, "tmpfs", &here, "tmpfs", "");
        assert_eq!(site.run(stop).await, OpOutcome::Ok, "what is not ours stays");
        assert!(shell(&format!("grep -q ' {} .* ramfs another ' /proc/self/mountinfo", here.display())));
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_disk_is_mounted_at_one_place_only() {
    in_own_mounts(async {
        let site = Site::new();
        let (here, there) = (place(&site, "here"), place(&site, "there"));
        let disk = Disk::new(&site.file("disk"));
        assert!(shell(&format!("mount {} {}", disk.0, there.display())));
        for action in [OpAction::Start, OpAction::Probe, OpAction::Stop] {
            let said = message(site.run(filesystem(action, &disk.0, &here, "ext4", "")).await);
            assert!(said.contains("elsewhere on this node") && said.contains(&there.display().to_string()), "{said}");
        }
        assert!(shell(&format!("umount {}", there.display())));
        assert_eq!(site.run(filesystem(OpAction::Start, &disk.0, &here, "ext4", "noatime")).await, OpOutcome::Ok);
        // What was bound from it since goes with it, and is named: else no other machine could have the disk.
        assert!(shell(&format!("mount --bind {} {}", here.display(), there.display())));
        let done = site.result(filesystem(OpAction::Stop, &disk.0, &here, "ext4", "")).await;
        assert_eq!((done.outcome, shown(&there), is_free(&disk.0)), (OpOutcome::Ok, 0, true));
        assert!(done.remark.as_ref().is_some_and(|told| told.contains("unmounted from")), "{:?}", done.remark);
        assert_eq!(
            site.run(filesystem(OpAction::Start, &disk.0, &here, "", "")).await,
            OpOutcome::Ok,
            "type found by mount(8)"
        );
        assert!(shell(&format!("mount -o remount,ro {}", here.display())));
        let said = message(site.run(filesystem(OpAction::Monitor, &disk.0, &here, "ext4", "")).await);
        assert!(said.contains("became read-only"), "{said}");
        assert_eq!(site.run(filesystem(OpAction::Probe, &disk.0, &here, "ext4", "")).await, OpOutcome::Ok);
        assert_eq!(site.run(filesystem(OpAction::Stop, &disk.0, &here, "ext4", "")).await, OpOutcome::Ok);
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_file_is_mounted_by_a_loop_device() {
    in_own_mounts(async {
        let site = Site::new();
        let here = place(&site, "here");
        let image = site.file("image");
        assert!(shell(&format!("truncate -s 8M {0} && mkfs.ext4 -q {0}", image.display())));
        let image = image.display().to_string();
        let order = |action| filesystem(action, &image, &here, "ext4", "loop");
        assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
        assert_eq!(site.run(order(OpAction::Monitor)).await, OpOutcome::Ok);
        assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
        assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::NotRunning);
    });
}

/// R-TAKE-8: who holds it gets TERM, then KILL.
#[test]
#[ignore = "needs root: ./run test"]
fn holders_are_ended() {
    in_own_mounts(async {
        let mounted = Mounted::in_memory().await;
        let here = &mounted.here;
        let bystander = Holder::of(mounted.site.dir.path(), "exec sleep 600").await;
        let polite = Holder::of(here, "exec sleep 600").await;
        // It ended well, and everybody is told whom that took.
        let done = mounted.stop().await;
        assert_eq!(done.outcome, OpOutcome::Ok);
        let told = done.remark.unwrap_or_default();
        assert!(told.contains("SIGTERM sent to sleep") && !told.contains("SIGKILL") && !polite.is_alive(), "{told:?}");
        assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
        assert_eq!(mounted.stop().await.remark, None, "nobody was in the way");
        assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
        let deaf = Holder::of(Path::new("/"), &format!("trap '' TERM; exec sleep 600 >{}/open", here.display())).await;
        assert_eq!(
            mounted.site.run(within(mounted.order(OpAction::Stop), Duration::from_secs(6))).await,
            OpOutcome::Ok
        );
        assert!(!deaf.is_alive() && bystander.is_alive());
    });
}
