//! The safeguards and parameters that the native mount adopts from `ocf:heartbeat:Filesystem`, and the handling of
//! failed queries. Needs root and e2fsprogs.

use crate::mounts::*;
use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::filesystem::{self, Mount};
use hearth_types::{MountPolicy, OpAction, OpOutcome};
use std::path::Path;
use std::time::Duration;

async fn run_action(mount: &Mount, action: OpAction, seconds: u64) -> OpOutcome {
    filesystem::run(mount, action, Duration::from_secs(seconds), &mut Cancel::never(), &mut None).await
}

fn mount_with_policy(device: &str, directory: &Path, fstype: &str, policy: MountPolicy) -> Mount {
    Mount { policy: Some(policy), ..Mount::new(device, &directory.display().to_string(), fstype, "") }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_missing_mount_point_is_created_by_a_start_only() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = site.file("not/yet");
        let request = |action| mount_request(action, "tmpfs", &mount_point, "tmpfs", "user");
        assert_eq!((site.run(request(OpAction::Probe)).await, mount_point.exists()), (OpOutcome::NotRunning, false));
        assert_eq!((site.run(request(OpAction::Start)).await, mount_count(&mount_point)), (OpOutcome::Ok, 1));
        assert!(
            run_shell("grep '/not/yet ' /proc/self/mountinfo | grep -q nosuid,nodev,noexec"),
            "`user` implies these"
        );
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);

        let (source, target) = (site.file("settings"), site.file("etc/settings"));
        std::fs::write(&source, "shared").expect("a file");
        let bind = |action| mount_request(action, &source.display().to_string(), &target, "none", "bind");
        assert_eq!(site.run(bind(OpAction::Start)).await, OpOutcome::Ok);
        assert_eq!(site.read_file("etc/settings"), "shared");
        assert_eq!(site.run(bind(OpAction::Stop)).await, OpOutcome::Ok);
    });
}

/// Harm: the hidden file system cannot be unmounted any more, and its service writes to the wrong one.
#[test]
#[ignore = "needs root: ./run test"]
fn a_mount_does_not_hide_another() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (outer, inner) = (site.file("outer"), site.file("outer/inner"));
        assert_eq!(site.run(mount_request(OpAction::Start, "tmpfs", &inner, "tmpfs", "")).await, OpOutcome::Ok);
        let error = failure_message(site.run(mount_request(OpAction::Start, "tmpfs", &outer, "tmpfs", "")).await);
        assert!(error.contains("would hide") && error.contains("outer/inner"), "{error}");
        assert_eq!(site.run(mount_request(OpAction::Stop, "tmpfs", &inner, "tmpfs", "")).await, OpOutcome::Ok);
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn force_unmount_false_kills_nothing_even_after_the_mount_left_the_configuration() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let no_force = mount_with_policy(
            "tmpfs",
            &mount_point,
            "tmpfs",
            MountPolicy { force_unmount: false, ..MountPolicy::default() },
        );
        assert_eq!(run_action(&no_force, OpAction::Start, 20).await, OpOutcome::Ok);
        let holder = MountHolder::spawn(&mount_point, "exec sleep 600").await;
        for policy in [no_force.policy, None] {
            let error = failure_message(run_action(&Mount { policy, ..no_force.clone() }, OpAction::Stop, 1).await);
            assert!(error.contains("force_unmount=false") && holder.is_alive(), "{error}");
        }
        assert_eq!(
            run_action(&mount_with_policy("tmpfs", &mount_point, "tmpfs", MountPolicy::default()), OpAction::Stop, 20)
                .await,
            OpOutcome::Ok
        );
        assert!(!holder.is_alive());
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn fast_stop_gives_up_long_before_the_stop_timeout() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let fast = mount_with_policy(
            "tmpfs",
            &mount_point,
            "tmpfs",
            MountPolicy { force_unmount: false, fast_stop: Some(true), run_fsck: true },
        );
        assert_eq!(run_action(&fast, OpAction::Start, 20).await, OpOutcome::Ok);
        let holder = MountHolder::spawn(&mount_point, "exec sleep 600").await;
        let stop = tokio::time::timeout(Duration::from_secs(60), run_action(&fast, OpAction::Stop, 3600));
        assert!(failure_message(stop.await.expect("the stop gives up")).contains("is busy"));
        drop(holder);
        assert_eq!(run_action(&fast, OpAction::Stop, 20).await, OpOutcome::Ok);
    });
}

/// Harm: a file system without a journal is written to after its node crashed, and the damage spreads.
#[test]
#[ignore = "needs root: ./run test"]
fn a_file_system_without_a_journal_is_checked_first() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount_point = make_dir(&site, "here");
        let disk = LoopDisk::with_format(&site.file("disk"), "8M", "mkfs.ext2 -q");
        for (fstype, run_fsck) in [("ext2", true), ("", true), ("ext2", false)] {
            assert!(run_shell(&format!("debugfs -w -R 'ssv state 0' {} 2>/dev/null", disk.0)));
            let config =
                mount_with_policy(&disk.0, &mount_point, fstype, MountPolicy { run_fsck, ..MountPolicy::default() });
            assert_eq!(run_action(&config, OpAction::Start, 60).await, OpOutcome::Ok);
            assert_eq!(run_action(&config, OpAction::Stop, 60).await, OpOutcome::Ok);
            let is_clean = run_shell(&format!("dumpe2fs -h {} 2>/dev/null | grep -q 'state: *clean'", disk.0));
            assert_eq!(is_clean, run_fsck, "{fstype:?}");
        }
    });
}

/// Harm: a disk that is mounted here counts as stopped, and the other node mounts it too.
#[test]
#[ignore = "needs root: ./run test"]
fn a_failed_lookup_of_a_label_is_not_a_stopped_disk() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, other_dir) = (make_dir(&site, "here"), make_dir(&site, "there"));
        let label = format!("q{}", std::process::id());
        let disk = LoopDisk::with_format(&site.file("disk"), "8M", &format!("mkfs.ext4 -q -L {label}"));
        let request = |action| mount_request(action, &format!("LABEL={label}"), &mount_point, "ext4", "");

        // Hide udev, so that blkid is used.
        assert!(run_shell("for d in /run/udev /dev/disk; do [ ! -d $d ] || mount -t tmpfs none $d || exit; done"));
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);

        write_program(&site.file("blkid"), "#!/bin/sh\necho out of memory >&2; exit 4\n");
        assert!(run_shell(&format!("mount --bind {} /sbin/blkid", site.file("blkid").display())));
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok, "a recorded mount needs no lookup");

        assert!(run_shell(&format!("mount {} {}", disk.0, other_dir.display())));
        for action in [OpAction::Probe, OpAction::Stop] {
            let outcome = site.run(request(action)).await;
            assert!(matches!(outcome, OpOutcome::Failed { code: None, .. }), "{outcome:?}");
            assert!(failure_message(outcome).contains("out of memory"));
        }
    });
}

/// Harm: an image file whose loop device cannot be looked up counts as stopped, and the other node mounts it too.
#[test]
#[ignore = "needs root: ./run test"]
fn without_sysfs_only_a_free_disk_counts_as_stopped() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let (mount_point, other_dir) = (make_dir(&site, "here"), make_dir(&site, "there"));
        let image = site.file("image");
        let disk = LoopDisk::new(&image);
        assert!(run_shell(&format!("mount {} {} && mount -t tmpfs none /sys", disk.0, other_dir.display())));
        for action in [OpAction::Probe, OpAction::Stop] {
            let error = failure_message(
                site.run(mount_request(action, &image.display().to_string(), &mount_point, "ext4", "loop")).await,
            );
            assert!(error.contains("cannot tell") && error.contains("/sys"), "{error}");
        }
        assert!(run_shell(&format!("umount {}", other_dir.display())));
        assert_eq!(
            site.run(mount_request(OpAction::Probe, &disk.0, &mount_point, "ext4", "")).await,
            OpOutcome::NotRunning
        );
        assert!(run_shell("umount /sys"));
    });
}

/// Replaces mount(8) in this namespace with a script, and cancels a start of `mount` once `is_ready` accepts the
/// `stat` and `syscall` files of the script's process.
async fn cancel_start(site: &TestSite, mount: &Mount, script: &str, is_ready: impl Fn(&str, &str) -> bool) {
    let program = site.file("mount");
    write_program(&program, &format!("#!/bin/sh\necho $$ >{}\n{script}\n", site.file("pid").display()));
    assert!(run_shell(&format!("mount --bind {} /bin/mount", program.display())));

    let (handle, mut cancel) = Cancel::with_handle();
    let cancel_when_ready = async {
        let read = |name: &str| {
            std::fs::read_to_string(format!("/proc/{}/{name}", site.read_file("pid").trim())).unwrap_or_default()
        };
        eventually("the helper to block", || is_ready(&read("stat"), &read("syscall"))).await;
        handle.cancel();
    };
    let mut remark = None;
    let start = filesystem::run(mount, OpAction::Start, Duration::from_secs(60), &mut cancel, &mut remark);
    assert_eq!(tokio::join!(start, cancel_when_ready).0, OpOutcome::Cancelled);
}

/// A frozen file system, on which a write cannot be killed. Dropping the value thaws it.
struct Frozen<'a>(&'a Path);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        run_shell(&format!("fsfreeze --unfreeze {}", self.0.display()));
    }
}

/// Harm: the stop succeeds, another node mounts the disk, and then the mount completes on this node.
#[test]
#[ignore = "needs root: ./run test"]
fn a_stop_fails_while_the_helper_of_a_cancelled_start_hangs_in_the_kernel() {
    in_mount_namespace(async {
        let other = MountFixture::on_disk().await;
        let mount = mount_with_policy("tmpfs", &make_dir(&other.site, "late"), "auto", MountPolicy::default());
        assert!(run_shell(&format!("fsfreeze --freeze {}", other.mount_point.display())));
        let frozen = Frozen(&other.mount_point);
        let script = format!("exec mkdir {}/blocked", other.mount_point.display());
        // The state D alone is not enough: the process also has it while the program is read from the disk, and can still
        // be killed then. The argument 0x1ff is the mode that only the call of mkdir has.
        let is_blocked = |stat: &str, syscall: &str| stat.contains("(mkdir) D") && syscall.contains(" 0x1ff ");
        cancel_start(&other.site, &mount, &script, is_blocked).await;

        let error = failure_message(run_action(&mount, OpAction::Stop, 20).await);
        assert!(error.contains("still hanging in the kernel"), "{error}");
        drop(frozen);
        assert_eq!(run_action(&mount, OpAction::Stop, 20).await, OpOutcome::Ok);
    });
}

/// Harm: the node is fenced, because the stop fails while the killed helper is exiting.
#[test]
#[ignore = "needs root: ./run test"]
fn a_stop_succeeds_right_after_a_cancelled_start() {
    in_mount_namespace(async {
        let site = TestSite::new();
        let mount = mount_with_policy("tmpfs", &make_dir(&site, "late"), "auto", MountPolicy::default());
        cancel_start(&site, &mount, "exec sleep 600", |stat, _| stat.contains("(sleep)")).await;
        assert_eq!(run_action(&mount, OpAction::Stop, 20).await, OpOutcome::Ok);
    });
}
