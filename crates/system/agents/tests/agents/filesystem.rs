//! Tests of the file system agent. Each test runs in a child with a private mount namespace. Needs root.

use crate::mounts::*;
use crate::support::*;
use hearth_types::{OpAction, OpOutcome};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[test]
#[ignore = "needs root: ./run test"]
fn mount_is_started_monitored_and_stopped() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "with blank");
        let request = |action| mount_request(action, "tmpfs", &mount_point, "tmpfs", "size=1m,noexec,_netdev");
        assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::NotRunning);
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok, "mounted already");
        assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::Ok);

        let table = std::fs::read_to_string("/proc/self/mountinfo").expect("mountinfo");
        let line = table.lines().find(|line| line.contains("with\\040blank")).expect("its line");
        assert!(line.contains("noexec") && line.contains("size=1024k"), "{line}");
        assert_eq!(table.matches("with\\040blank").count(), 1, "mounted once");

        let slash = PathBuf::from(format!("{}/", mount_point.display()));
        assert_eq!(site.run(mount_request(OpAction::Stop, "tmpfs", &slash, "tmpfs", "")).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::NotRunning);
    });
}

/// Harm: each node of a cluster file system unmounts it repeatedly, because it probes the other nodes' instances and
/// finds its own.
#[test]
#[ignore = "needs root: ./run test"]
fn clone_instance_of_another_node_is_not_found_locally() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let request = |action, node: &str| {
            let mut op = mount_request(action, "tmpfs", &mount_point, "tmpfs", "");
            let spec = std::sync::Arc::make_mut(&mut op.resource);
            spec.id = format!("disk@{node}").as_str().into();
            spec.args.push("CRM_meta_clone=0".into());
            spec.exclusive_objects.clear();
            op
        };
        assert_eq!(site.run(request(OpAction::Start, "nodea")).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Probe, "nodeb")).await, OpOutcome::NotRunning);
        assert_eq!(site.run(request(OpAction::Stop, "nodeb")).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Monitor, "nodea")).await, OpOutcome::Ok);
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn failed_start_names_its_cause() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let error = failure_message(
            site.run(mount_request(OpAction::Start, "tmpfs", Path::new("/proc/missing"), "tmpfs", "")).await,
        );
        assert!(error.contains("cannot create mount point /proc/missing"), "{error}");
        let error =
            failure_message(site.run(mount_request(OpAction::Start, "/dev/nonesuch", &mount_point, "ext4", "")).await);
        assert!(error.contains("/dev/nonesuch does not exist"), "{error}");
        let error = failure_message(
            site.run(mount_request(OpAction::Start, "UUID=no-such-thing", &mount_point, "ext4", "")).await,
        );
        assert!(error.contains("no device on this node has UUID=no-such-thing"), "{error}");
        let error =
            failure_message(site.run(mount_request(OpAction::Start, "tmpfs", &mount_point, "nonesuchfs", "")).await);
        assert!(error.contains("no such file system type"), "{error}");
        let error =
            failure_message(site.run(mount_request(OpAction::Start, "tmpfs", Path::new("/"), "tmpfs", "")).await);
        assert!(error.contains("cannot be a mount point"), "{error}");

        assert!(run_shell(&format!("mount -t ramfs another {}", mount_point.display())));
        let error = failure_message(site.run(mount_request(OpAction::Start, "tmpfs", &mount_point, "tmpfs", "")).await);
        assert!(error.contains("in use by another (ramfs)"), "{error}");
        let stop = mount_request(OpAction::Stop, "tmpfs", &mount_point, "tmpfs", "");
        assert_eq!(site.run(stop).await, OpOutcome::Ok, "an unrelated mount is left alone");
        assert!(run_shell(&format!("grep -q ' {} .* ramfs another ' /proc/self/mountinfo", mount_point.display())));
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn disk_is_mounted_on_one_directory_only() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, other_dir) = (make_dir(&site, "here"), make_dir(&site, "there"));
        let disk = LoopDisk::new(&site.file("disk"));
        assert!(run_shell(&format!("mount {} {}", disk.0, other_dir.display())));
        for action in [OpAction::Start, OpAction::Probe, OpAction::Stop] {
            let error = failure_message(site.run(mount_request(action, &disk.0, &mount_point, "ext4", "")).await);
            assert!(
                error.contains("elsewhere on this node") && error.contains(&other_dir.display().to_string()),
                "{error}"
            );
        }

        assert!(run_shell(&format!("umount {}", other_dir.display())));
        assert_eq!(
            site.run(mount_request(OpAction::Start, &disk.0, &mount_point, "ext4", "noatime")).await,
            OpOutcome::Ok
        );
        // A later bind mount of the disk is unmounted and reported too. Otherwise no other node could use the disk.
        assert!(run_shell(&format!("mount --bind {} {}", mount_point.display(), other_dir.display())));
        let result = site.run_for_result(mount_request(OpAction::Stop, &disk.0, &mount_point, "ext4", "")).await;
        assert_eq!((result.outcome, mount_count(&other_dir), is_disk_free(&disk.0)), (OpOutcome::Ok, 0, true));
        assert!(result.remark.as_ref().is_some_and(|remark| remark.contains("unmounted from")), "{:?}", result.remark);

        assert_eq!(
            site.run(mount_request(OpAction::Start, &disk.0, &mount_point, "", "")).await,
            OpOutcome::Ok,
            "type found by mount(8)"
        );
        assert!(run_shell(&format!("mount -o remount,ro {}", mount_point.display())));
        let error =
            failure_message(site.run(mount_request(OpAction::Monitor, &disk.0, &mount_point, "ext4", "")).await);
        assert!(error.contains("became read-only"), "{error}");
        assert_eq!(site.run(mount_request(OpAction::Probe, &disk.0, &mount_point, "ext4", "")).await, OpOutcome::Ok);
        assert_eq!(site.run(mount_request(OpAction::Stop, &disk.0, &mount_point, "ext4", "")).await, OpOutcome::Ok);
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_file_is_mounted_by_a_loop_device() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let image = site.file("image");
        assert!(run_shell(&format!("truncate -s 8M {0} && mkfs.ext4 -q {0}", image.display())));
        let image = image.display().to_string();
        let request = |action| mount_request(action, &image, &mount_point, "ext4", "loop");
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
        assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::NotRunning);
    });
}

/// The processes that keep a mount busy are sent SIGTERM, then SIGKILL (R-TAKE-8).
#[test]
#[ignore = "needs root: ./run test"]
fn holders_are_killed() {
    in_mount_namespace(async {
        let mounted = MountFixture::in_memory().await;
        let mount_point = &mounted.mount_point;
        let bystander = MountHolder::spawn(mounted.site.dir.path(), "exec sleep 600").await;
        let cooperative = MountHolder::spawn(mount_point, "exec sleep 600").await;
        // The stop succeeds, and its remark names the killed process.
        let result = mounted.stop().await;
        assert_eq!(result.outcome, OpOutcome::Ok);
        let remark = result.remark.unwrap_or_default();
        assert!(
            remark.contains("SIGTERM sent to sleep") && !remark.contains("SIGKILL") && !cooperative.is_alive(),
            "{remark:?}"
        );

        assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
        assert_eq!(mounted.stop().await.remark, None, "there was no holder");

        assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
        let ignores_term = MountHolder::spawn(
            Path::new("/"),
            &format!("trap '' TERM; exec sleep 600 >{}/open", mount_point.display()),
        )
        .await;
        assert_eq!(
            mounted.site.run(with_timeout(mounted.request(OpAction::Stop), Duration::from_secs(6))).await,
            OpOutcome::Ok
        );
        assert!(!ignores_term.is_alive() && bystander.is_alive());
    });
}
