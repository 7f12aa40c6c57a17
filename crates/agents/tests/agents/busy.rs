//! Who keeps a mount or its disk busy is found and ended in the order that loses least, and named (R-TAKE-8). Needs root.

use crate::mounts::*;
use crate::support::*;
use hearth_types::{OpAction, OpOutcome};
use std::path::Path;
use std::time::Duration;

#[test]
#[ignore = "needs root: ./run test"]
fn what_is_mounted_below_goes_first() {
    in_own_mounts(async {
        let mounted = Mounted::in_memory().await;
        let here = &mounted.here;
        let below = here.join("below");
        assert!(shell(&format!("mkdir {0} && mount -t tmpfs first {0} && mkdir {0}/deep", below.display())));
        assert!(shell(&format!("mount -t tmpfs second {}/deep", below.display())));
        let done = mounted.stop().await;
        assert_eq!((done.outcome, shown(here), shown(&below)), (OpOutcome::Ok, 0, 0));
        let told = done.remark.unwrap_or_default();
        assert!(told.contains("first (tmpfs) unmounted from") && told.contains("here/below/deep"), "{told}");
    });
}

/// A service with PrivateTmp= has a mount table that follows ours, and a file open in it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_holder_in_a_namespace_that_follows_ours_is_ended() {
    in_own_mounts(async {
        let site = Site::new();
        let (here, other) = (place(&site, "here"), place(&site, "other"));
        assert!(shell("mount --make-rshared /"));
        let order = |action| filesystem(action, "tmpfs", &here, "tmpfs", "");
        assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
        assert!(shell(&format!("mount -t tmpfs none {}", other.display())));
        let follows = ["unshare", "-m", "--propagation", "slave", "sh"];
        let open = |at: &Path| format!("exec sleep 600 > {}/file", at.display());
        let holder = Holder::in_namespace(Path::new("/"), &follows, &open(&here)).await;
        // That one has a copy of the mount, and uses another.
        let bystander = Holder::in_namespace(Path::new("/"), &follows, &open(&other)).await;
        let done = site.result(order(OpAction::Stop)).await;
        assert_eq!(done.outcome, OpOutcome::Ok);
        assert!(!holder.is_alive() && bystander.is_alive());
        let told = done.remark.unwrap_or_default();
        assert!(told.contains("SIGTERM sent to sleep") && !told.contains("SIGKILL"), "{told}");
    });
}

/// A container has a copy of the mount that an unmount here does not reach: without a look at the disk two machines write.
#[test]
#[ignore = "needs root: ./run test"]
fn a_disk_that_a_container_has_is_taken_from_it() {
    in_own_mounts(async {
        let mounted = Mounted::on_disk().await;
        let here = &mounted.here;
        let idle = Holder::in_namespace(Path::new("/"), &CONTAINER, "exec sleep 600").await;
        let done = mounted.stop().await;
        assert_eq!((done.outcome, mounted.is_free()), (OpOutcome::Ok, true));
        assert!(idle.is_alive(), "who only has a copy loses that, not its life");
        assert!(done.remark.is_some_and(|told| told.contains("in the mount namespace of sleep")));

        assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
        let writes = format!("exec sleep 600 > {}/file", here.display());
        let writer = Holder::in_namespace(Path::new("/"), &CONTAINER, &writes).await;
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
        assert!(mounted.is_free() && !writer.is_alive());
    });
}

/// `umount -l` by hand: the table shows nothing, and a program goes on writing.
#[test]
#[ignore = "needs root: ./run test"]
fn what_was_unmounted_lazily_is_not_stopped_while_somebody_has_it_open() {
    in_own_mounts(async {
        let mounted = Mounted::on_disk().await;
        let here = &mounted.here;
        let writer = Holder::of(Path::new("/"), &format!("exec sleep 600 > {}/file", here.display())).await;
        assert!(shell(&format!("umount -l {}", here.display())));
        for action in [OpAction::Probe, OpAction::Monitor, OpAction::Start] {
            let said = message(mounted.run(action).await);
            assert!(said.contains("still in use"), "{action}: {said}");
        }
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
        assert!(mounted.is_free() && !writer.is_alive());
        assert_eq!(mounted.run(OpAction::Probe).await, OpOutcome::NotRunning);
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_bound_socket_and_a_mapped_file_have_an_owner() {
    in_own_mounts(async {
        let mounted = Mounted::in_memory().await;
        let here = &mounted.here;
        let python = |body: &str| format!("exec python3 -c 'import mmap,os,socket,time\n{body}\ntime.sleep(600)'");
        let at = here.display();
        let bodies = [
            format!("s=socket.socket(socket.AF_UNIX)\ns.bind(\"{at}/socket\")\nopen(\"{at}/ready\",\"w\")"),
            format!(
                "f=open(\"{at}/mapped\",\"w+b\")\nf.truncate(4096)\nm=mmap.mmap(f.fileno(),4096)\nf.close()\n\
                 open(\"{at}/ready\",\"w\")"
            ),
        ];
        for body in bodies {
            assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
            let holder = Holder::of(Path::new("/"), &python(&body)).await;
            eventually("it is ready", || here.join("ready").exists()).await;
            let done = mounted.stop().await;
            assert_eq!(done.outcome, OpOutcome::Ok, "{body}");
            assert!(!holder.is_alive() && done.remark.is_some_and(|told| told.contains("python3")), "{body}");
        }
    });
}

/// A file on it is a disk itself, and mounted: neither has a process.
#[test]
#[ignore = "needs root: ./run test"]
fn what_the_kernel_itself_uses_is_taken_from_it() {
    in_own_mounts(async {
        let site = Site::new();
        let (here, there) = (place(&site, "here"), place(&site, "there"));
        let order = |action| filesystem(action, "tmpfs", &here, "tmpfs", "");
        assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
        let inner = Disk::new(&here.join("image"));
        assert!(shell(&format!("mount {} {}", inner.0, there.display())));
        let done = site.result(order(OpAction::Stop)).await;
        assert_eq!((done.outcome, shown(&here), shown(&there)), (OpOutcome::Ok, 0, 0));
        assert!(done.remark.is_some_and(|told| told.contains("detached")));
        std::mem::forget(inner);
    });
}

/// Whoever uses the same files by another mount is not in the way of a bound directory.
#[test]
#[ignore = "needs root: ./run test"]
fn only_users_of_a_bound_directory_are_ended_with_it() {
    in_own_mounts(async {
        let site = Site::new();
        let (here, there) = (place(&site, "here"), place(&site, "there"));
        let bound = |action| filesystem(action, &here.display().to_string(), &there, "none", "bind");
        assert_eq!(site.run(bound(OpAction::Start)).await, OpOutcome::Ok);
        let (bystander, holder) =
            (Holder::of(&here, "exec sleep 600").await, Holder::of(&there, "exec sleep 600").await);
        assert_eq!(site.run(bound(OpAction::Stop)).await, OpOutcome::Ok);
        assert!(bystander.is_alive() && !holder.is_alive());
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn who_cannot_be_ended_is_named() {
    in_own_mounts(async {
        let mounted = Mounted::in_memory().await;
        let here = &mounted.here;
        // This process itself, which Hearth never kills.
        let file = std::fs::File::create(here.join("file")).expect("a file");
        let said = message(mounted.site.run(within(mounted.order(OpAction::Stop), Duration::from_secs(1))).await);
        assert!(said.contains("here is busy") && said.contains("which Hearth never kills"), "{said}");
        drop(file);
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
    });
}

/// To end fsck could destroy the file system; and no other machine may mount it meanwhile.
#[test]
#[ignore = "needs root: ./run test"]
fn who_works_on_the_disk_itself_is_left_alone_and_named() {
    in_own_mounts(async {
        let mounted = Mounted::on_disk().await;
        let here = &mounted.here;
        assert!(shell(&format!("umount {}", here.display())));
        let open =
            format!("import os,time\nf=os.open(\"{}\",os.O_RDONLY|os.O_EXCL)\ntime.sleep(600)", mounted.device());
        let check = Holder::of(Path::new("/"), &format!("exec python3 -c '{open}'")).await;
        eventually("it has the disk", || !mounted.is_free()).await;
        let said = message(mounted.site.run(within(mounted.order(OpAction::Stop), Duration::from_secs(1))).await);
        assert!(said.contains("python3") && said.contains("uses the block device directly"), "{said}");
        assert!(check.is_alive());
        drop(check);
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
    });
}

/// A name server has its root directory on the disk, and so does not see the mount in its own table.
#[test]
#[ignore = "needs root: ./run test"]
fn a_holder_whose_root_directory_is_there_is_ended() {
    in_own_mounts(async {
        let mounted = Mounted::in_memory().await;
        let here = &mounted.here;
        let words = "import os, time; os.chroot(\".\"); open(\"/there\", \"w\").close(); time.sleep(600)";
        let holder = Holder::of(here, &format!("mkdir jail; cd jail; exec python3 -c '{words}'")).await;
        eventually("it has its root there", || here.join("jail/there").exists()).await;
        assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok);
        assert!(!holder.is_alive() && shown(here) == 0);
    });
}

/// Docker names the layers of a container from its own folder, and the container sees nothing but what is made of them.
#[test]
#[ignore = "needs root: ./run test"]
fn a_container_that_is_made_of_files_there_is_ended() {
    in_own_mounts(async {
        let mounted = Mounted::on_disk().await;
        let here = &mounted.here;
        for layers in ["lowerdir=low,upperdir=up,workdir=work", "lowerdir=$PWD/low,upperdir=$PWD/up,workdir=$PWD/work"]
        {
            assert_eq!(mounted.run(OpAction::Start).await, OpOutcome::Ok);
            let make = format!("cd {} && mkdir -p low up work merged && rm -f up/*", here.display());
            assert!(shell(&format!("{make} && mount -t overlay -o {layers} box merged")));
            let words = "import os, time; os.chroot(\".\"); open(\"/there\", \"w\").close(); time.sleep(600)";
            let script = format!("exec python3 -c '{words}'");
            let holder = Holder::in_namespace(&here.join("merged"), &CONTAINER, &script).await;
            eventually("it has its root there", || here.join("up/there").exists()).await;
            assert_eq!(mounted.run(OpAction::Stop).await, OpOutcome::Ok, "{layers}");
            assert!(mounted.is_free() && !holder.is_alive(), "{layers}");
        }
    });
}

/// The mount is gone, and with it the name of the file that is a disk itself.
#[test]
#[ignore = "needs root: ./run test"]
fn a_disk_in_a_file_is_taken_from_what_was_unmounted_lazily() {
    in_own_mounts(async {
        let mounted = Mounted::on_disk().await;
        let here = &mounted.here;
        assert!(shell(&format!("truncate -s 1M {0}/image && losetup -f {0}/image && umount -l {0}", here.display())));
        let done = mounted.stop().await;
        assert_eq!((done.outcome, mounted.is_free()), (OpOutcome::Ok, true));
        assert!(done.remark.is_some_and(|told| told.contains("detached")));
    });
}
