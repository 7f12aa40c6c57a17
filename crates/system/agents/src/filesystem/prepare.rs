//! Prepares a mount: the mount point, the disk's cache, and fsck where the file system has no journal.

use super::source::{self, MountSource, SourceKind};
use super::{Mount, helper, run_blocking, system_program, table};
use crate::process::Termination;
use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::fcntl::{OFlag, PosixFadviseAdvice, open, posix_fadvise};
use nix::sys::stat::{Mode, SFlag};
use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Instant;

/// Types that recover from a crash by themselves, or that several nodes mount at once.
const TYPES_WITHOUT_FSCK: &[&str] = &[
    "ext3", "ext4", "ext4dev", "reiserfs", "reiser4", "nss", "xfs", "jfs", "vfat", "fat", "btrfs", "bcachefs", "ocfs2",
    "gfs2", "gpfs", "lustre", "zfs", "cvfs", "none",
];

/// The lowest exit code by which fsck reports errors that it did not correct.
const FSCK_UNCORRECTED: i32 = 4;

/// Prepares for the mount call: drops the disk's cache, creates the mount point, and runs fsck if necessary.
pub(super) async fn prepare_mount(mount: &Mount, source: &MountSource, deadline: Instant) -> Result<()> {
    let disk = source.disk().filter(|_| matches!(source.kind, SourceKind::Disk(_)));
    let (config, cached) = (mount.clone(), disk.map(Path::to_path_buf));
    run_blocking(move || {
        cached.iter().for_each(|disk| drop_cache(disk));
        make_mount_point(&config).and_then(|()| reject_hidden_submounts(&config))
    })
    .await??;

    let should_run_fsck = mount.policy.unwrap_or_default().run_fsck && !mount.has_option("ro");
    match disk.filter(|_| should_run_fsck) {
        Some(disk) => fsck(mount, disk, deadline).await,
        None => Ok(()),
    }
}

/// Discards blocks that were cached before another node wrote to the disk. The kernel keeps them while any process has the
/// disk open. A disk that cannot be opened is left for the mount call to report.
fn drop_cache(disk: &Path) {
    if let Ok(file) = open(disk, OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC, Mode::empty()) {
        let _ = posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    }
}

fn make_mount_point(mount: &Mount) -> Result<()> {
    if has_mount_point(mount)? {
        return Ok(());
    }
    create_mount_point(mount).with_context(|| format!("cannot create mount point {}", mount.directory.display()))
}

/// Returns true if the mount point exists, and fails if it is unusable.
pub(super) fn has_mount_point(mount: &Mount) -> Result<bool> {
    let directory = mount.directory.display();
    // Avoid `fs::metadata`, which would trigger a systemd automount.
    match nix::sys::stat::stat(&mount.directory) {
        Ok(stat) if SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT == SFlag::S_IFDIR => Ok(true),
        // A file can be bound over a file.
        Ok(_) if mount.is_bind_mount() => Ok(true),
        Ok(_) => bail!("mount point {directory} is not a directory"),
        Err(Errno::ENOENT) => Ok(false),
        Err(errno) => bail!("mount point {directory}: {}", errno.desc()),
    }
}

/// Creates the mount point with its parents: a directory, or an empty file if a file is to be bound there.
fn create_mount_point(mount: &Mount) -> io::Result<()> {
    let make = |path: &Path| DirBuilder::new().recursive(true).mode(0o755).create(path);
    match mount.directory.parent().filter(|_| mount.is_bind_mount() && !Path::new(&mount.device).is_dir()) {
        Some(parent) => make(parent).and_then(|()| File::create_new(&mount.directory)).map(drop),
        None => make(&mount.directory),
    }
}

/// Fails if something is mounted below the mount point. The new mount would hide it, and it could no longer be unmounted.
pub(super) fn reject_hidden_submounts(mount: &Mount) -> Result<()> {
    let entries = table::read()?;
    let directory = super::resolve_mount_point(&entries, &mount.directory)?;
    let parent = table::mount_containing(&entries, &directory).map(|entry| entry.id);
    match entries.iter().find(|entry| Some(entry.parent) == parent && entry.directory.starts_with(&directory)) {
        Some(entry) => bail!(
            "cannot mount {}: it would hide {}, which is mounted on {}; unmount that first",
            mount.describe(),
            entry.describe(),
            entry.directory.display()
        ),
        None => Ok(()),
    }
}

/// Runs `fsck -p` unless the type needs no check.
async fn fsck(mount: &Mount, disk: &Path, deadline: Instant) -> Result<()> {
    let fstype = match mount.fstype.as_str() {
        configured if !matches!(configured, "" | "auto") && !configured.contains(',') => configured.to_owned(),
        _ => source::read_tag(disk, "TYPE").await?,
    };
    // If the disk holds no file system that blkid knows, the mount call reports that.
    if fstype.is_empty() || TYPES_WITHOUT_FSCK.contains(&fstype.as_str()) {
        return Ok(());
    }

    run_fsck(mount, &disk.display().to_string(), &fstype, deadline)
        .await
        .with_context(|| format!("{} was not mounted", mount.describe()))
}

async fn run_fsck(mount: &Mount, disk: &str, fstype: &str, deadline: Instant) -> Result<()> {
    let remaining = deadline.saturating_duration_since(Instant::now());
    let invocation = system_program("fsck", &["-T", "-t", fstype, disk, "--", "-p"], remaining)
        .context("fsck(8) is not installed; install it, or set run_fsck=no")?;
    let finished = helper::run(mount, "fsck", &invocation).await?;
    match finished.termination {
        Termination::Exited(code) if code < FSCK_UNCORRECTED => Ok(()),
        Termination::Exited(code) => {
            bail!("fsck exited with {code}; repair the file system on one node only: {}", finished.output)
        }
        Termination::TimedOut { .. } => {
            bail!("fsck did not finish in time; raise `timeout start`, or set run_fsck=no")
        }
        _ => bail!("fsck was killed: {}", finished.output),
    }
}
