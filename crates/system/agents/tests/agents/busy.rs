//! A stop finds the holders of a mount or its disk, evicts them in the order that loses the least data, and reports
//! them (R-TAKE-8). Needs root.

use crate::mounts::*;
use crate::support::*;
use hearth_types::{OpAction, OpOutcome};
use std::path::Path;
use std::time::Duration;

#[test]
#[ignore = "needs root: ./run test"]
fn submounts_are_unmounted_first() {
    in_mount_namespace(async {
        let mounted = MountFixture::in_memory().await;
        let mount_point = &mounted.mount_point;
        let below = mount_point.join("below");
        assert!(run_shell(&format!("mkdir {0} && mount -t tmpfs first {0} && mkdir {0}/deep", below.display())));
        assert!(run_shell(&format!("mount -t tmpfs second {}/deep", below.display())));

        let result = mounted.stop().await;
        assert_eq!((result.outcome, mount_count(mount_point), mount_count(&below)), (OpOutcome::Ok, 0, 0));
        let remark = result.remark.unwrap_or_default();
        assert!(remark.contains("first (tmpfs) unmounted from") && remark.contains("here/below/deep"), "{remark}");
    });
}

/// A service with `PrivateTmp=` has a file open in a mount namespace to which our mounts propagate.
#[test]
#[ignore = "needs root: ./run test"]
fn holder_in_a_slave_namespace_is_killed() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, other) = (make_dir(&site, "here"), make_dir(&site, "other"));
        assert!(run_shell("mount --make-rshared /"));
        let request = |action| mount_request(action, "tmpfs", &mount_point, "tmpfs", "");
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
        assert!(run_shell(&format!("mount -t tmpfs none {}", other.display())));

        let slave_namespace = ["unshare", "-m", "--propagation", "slave", "sh"];
        let open = |dir: &Path| format!("exec sleep 600 > {}/file", dir.display());
        let holder = MountHolder::in_namespace(Path::new("/"), &slave_namespace, &open(&mount_point)).await;
        // The bystander has a copy of the mount too, but uses a different mount.
        let bystander = MountHolder::in_namespace(Path::new("/"), &slave_namespace, &open(&other)).await;

        let result = site.run_for_result(request(OpAction::Stop)).await;
        assert_eq!(result.outcome, OpOutcome::Ok);
        assert!(!holder.is_alive() && bystander.is_alive());
        let remark = result.remark.unwrap_or_default();
        assert!(remark.contains("SIGTERM sent to sleep") && !remark.contains("SIGKILL"), "{remark}");
    });
}

/// A container has a private copy of the mount, to which this node's unmount does not propagate. Unless the stop checks
/// the disk itself, two nodes would write to it.
#[test]
#[ignore = "needs root: ./run test"]
fn disk_is_unmounted_in_containers_too() {
    in_mount_namespace(async {
        let mounted = MountFixture::on_disk().await;
        let mount_point = &mounted.mount_point;
        let idle = MountHolder::in_namespace(Path::new("/"), &CONTAINER_COMMAND, "exec sleep 600").await;
        let result = mounted.stop().await;
        assert_eq!((result.outcome, mounted.is_free()), (OpOutcome::Ok, true));
        assert!(idle.is_alive(), "an idle container loses its mount but is not killed");
        assert!(result.remark.is_some_and(|remark| remark.contains("in the mount namespace of sleep")));

        assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
        let writes = format!("exec sleep 600 > {}/file", mount_point.display());
        let writer = MountHolder::in_namespace(Path::new("/"), &CONTAINER_COMMAND, &writes).await;
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
        assert!(mounted.is_free() && !writer.is_alive());
    });
}

/// After a manual `umount -l`, the mount table shows nothing while a program keeps writing.
#[test]
#[ignore = "needs root: ./run test"]
fn lazily_unmounted_disk_is_not_stopped_while_a_file_is_open() {
    in_mount_namespace(async {
        let mounted = MountFixture::on_disk().await;
        let mount_point = &mounted.mount_point;
        let writer =
            MountHolder::spawn(Path::new("/"), &format!("exec sleep 600 > {}/file", mount_point.display())).await;
        assert!(run_shell(&format!("umount -l {}", mount_point.display())));
        for action in [OpAction::Probe, OpAction::Monitor, OpAction::Start] {
            let error = failure_message(mounted.run(action).await);
            assert!(error.contains("still in use"), "{action}: {error}");
        }
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
        assert!(mounted.is_free() && !writer.is_alive());
        assert_eq!(mounted.run(OpAction::Probe).await, OpOutcome::NotRunning);
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn owners_of_bound_sockets_and_mapped_files_are_killed() {
    in_mount_namespace(async {
        let mounted = MountFixture::in_memory().await;
        let mount_point = &mounted.mount_point;
        let python = |body: &str| format!("exec python3 -c 'import mmap,os,socket,time\n{body}\ntime.sleep(600)'");
        let dir = mount_point.display();
        let bodies = [
            format!("s=socket.socket(socket.AF_UNIX)\ns.bind(\"{dir}/socket\")\nopen(\"{dir}/ready\",\"w\")"),
            format!(
                "f=open(\"{dir}/mapped\",\"w+b\")\nf.truncate(4096)\nm=mmap.mmap(f.fileno(),4096)\nf.close()\n\
                 open(\"{dir}/ready\",\"w\")"
            ),
        ];
        for body in bodies {
            assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
            let holder = MountHolder::spawn(Path::new("/"), &python(&body)).await;
            eventually("the holder is ready", || mount_point.join("ready").exists()).await;
            let result = mounted.stop().await;
            assert_eq!(result.outcome, OpOutcome::Ok, "{body}");
            assert!(!holder.is_alive() && result.remark.is_some_and(|remark| remark.contains("python3")), "{body}");
        }
    });
}

/// A file on the mount is attached to a loop device and mounted itself. No process holds either of them.
#[test]
#[ignore = "needs root: ./run test"]
fn loop_device_on_the_mount_is_unmounted_and_detached() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, other_dir) = (make_dir(&site, "here"), make_dir(&site, "there"));
        let request = |action| mount_request(action, "tmpfs", &mount_point, "tmpfs", "");
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
        let inner = LoopDisk::new(&mount_point.join("image"));
        assert!(run_shell(&format!("mount {} {}", inner.0, other_dir.display())));

        let result = site.run_for_result(request(OpAction::Stop)).await;
        assert_eq!((result.outcome, mount_count(&mount_point), mount_count(&other_dir)), (OpOutcome::Ok, 0, 0));
        assert!(result.remark.is_some_and(|remark| remark.contains("detached")));
        std::mem::forget(inner);
    });
}

/// A process that uses the same files through another mount does not block a bind mount.
#[test]
#[ignore = "needs root: ./run test"]
fn stop_of_a_bind_mount_kills_only_its_own_users() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, other_dir) = (make_dir(&site, "here"), make_dir(&site, "there"));
        let bind = |action| mount_request(action, &mount_point.display().to_string(), &other_dir, "none", "bind");
        assert_eq!(site.run(bind(OpAction::Start)).await, OpOutcome::Ok);
        let (bystander, holder) = (
            MountHolder::spawn(&mount_point, "exec sleep 600").await,
            MountHolder::spawn(&other_dir, "exec sleep 600").await,
        );
        assert_eq!(site.run(bind(OpAction::Stop)).await, OpOutcome::Ok);
        assert!(bystander.is_alive() && !holder.is_alive());
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn protected_holder_is_named_in_the_error() {
    in_mount_namespace(async {
        let mounted = MountFixture::in_memory().await;
        let mount_point = &mounted.mount_point;
        // The holder is this process, which Hearth never kills.
        let file = std::fs::File::create(mount_point.join("file")).expect("a file");
        let error = failure_message(
            mounted.site.run(with_timeout(mounted.request(OpAction::Stop), Duration::from_secs(1))).await,
        );
        assert!(error.contains("here is busy") && error.contains("which Hearth never kills"), "{error}");
        drop(file);
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
    });
}

/// Killing fsck could corrupt the file system, and no other node may mount it while fsck is running.
#[test]
#[ignore = "needs root: ./run test"]
fn user_of_the_block_device_is_named_but_not_killed() {
    in_mount_namespace(async {
        let mounted = MountFixture::on_disk().await;
        let mount_point = &mounted.mount_point;
        assert!(run_shell(&format!("umount {}", mount_point.display())));
        let open =
            format!("import os,time\nf=os.open(\"{}\",os.O_RDONLY|os.O_EXCL)\ntime.sleep(600)", mounted.device());
        let fsck = MountHolder::spawn(Path::new("/"), &format!("exec python3 -c '{open}'")).await;
        eventually("the process has opened the disk", || !mounted.is_free()).await;

        let error = failure_message(
            mounted.site.run(with_timeout(mounted.request(OpAction::Stop), Duration::from_secs(1))).await,
        );
        assert!(error.contains("python3") && error.contains("uses the block device directly"), "{error}");
        assert!(fsck.is_alive());
        drop(fsck);
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
    });
}

/// A chrooted name server has its root directory on the disk, and so does not see the mount in its own table.
#[test]
#[ignore = "needs root: ./run test"]
fn holder_chrooted_into_the_mount_is_killed() {
    in_mount_namespace(async {
        let mounted = MountFixture::in_memory().await;
        let mount_point = &mounted.mount_point;
        let code = "import os, time; os.chroot(\".\"); open(\"/there\", \"w\").close(); time.sleep(600)";
        let holder = MountHolder::spawn(mount_point, &format!("mkdir jail; cd jail; exec python3 -c '{code}'")).await;
        eventually("the holder has changed its root", || mount_point.join("jail/there").exists()).await;
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
        assert!(!holder.is_alive() && mount_count(mount_point) == 0);
    });
}

/// Docker gives the layers of a container as relative paths, and the container sees only the overlay.
#[test]
#[ignore = "needs root: ./run test"]
fn container_with_overlay_layers_on_the_mount_is_killed() {
    in_mount_namespace(async {
        let mounted = MountFixture::on_disk().await;
        let mount_point = &mounted.mount_point;
        for layers in ["lowerdir=low,upperdir=up,workdir=work", "lowerdir=$PWD/low,upperdir=$PWD/up,workdir=$PWD/work"]
        {
            assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
            let make = format!("cd {} && mkdir -p low up work merged && rm -f up/*", mount_point.display());
            assert!(run_shell(&format!("{make} && mount -t overlay -o {layers} box merged")));
            let code = "import os, time; os.chroot(\".\"); open(\"/there\", \"w\").close(); time.sleep(600)";
            let script = format!("exec python3 -c '{code}'");
            let holder = MountHolder::in_namespace(&mount_point.join("merged"), &CONTAINER_COMMAND, &script).await;
            eventually("the container has changed its root", || mount_point.join("up/there").exists()).await;
            assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok, "{layers}");
            assert!(mounted.is_free() && !holder.is_alive(), "{layers}");
        }
    });
}

/// After the lazy unmount, the path of the loop device's backing file no longer leads to the disk.
#[test]
#[ignore = "needs root: ./run test"]
fn loop_device_on_a_lazily_unmounted_disk_is_detached() {
    in_mount_namespace(async {
        let mounted = MountFixture::on_disk().await;
        let mount_point = &mounted.mount_point;
        assert!(run_shell(&format!(
            "truncate -s 1M {0}/image && losetup -f {0}/image && umount -l {0}",
            mount_point.display()
        )));
        let result = mounted.stop().await;
        assert_eq!((result.outcome, mounted.is_free()), (OpOutcome::Ok, true));
        assert!(result.remark.is_some_and(|remark| remark.contains("detached")));
    });
}
