//! The start operation, which mounts the file system.

use super::helper::{self, PendingMount};
use super::source::{MountSource, SourceKind};
use super::{Mount, MountState, mounted_elsewhere_error, prepare, query_status, run_blocking, system_program};
use crate::operation::format_duration;
use crate::process::Termination;
use anyhow::{Result, anyhow, bail};
use hearth_types::OpOutcome;
use nix::errno::Errno;
use nix::mount::MsFlags;
use std::path::Path;
use std::time::{Duration, Instant};

/// The options that mount(8) turns into flags: the name, the flag, and whether the option sets or clears the flag.
const MOUNT_FLAG_OPTIONS: &[(&str, MsFlags, bool)] = &[
    ("ro", MsFlags::MS_RDONLY, true),
    ("rw", MsFlags::MS_RDONLY, false),
    ("nosuid", MsFlags::MS_NOSUID, true),
    ("suid", MsFlags::MS_NOSUID, false),
    ("nodev", MsFlags::MS_NODEV, true),
    ("dev", MsFlags::MS_NODEV, false),
    ("noexec", MsFlags::MS_NOEXEC, true),
    ("exec", MsFlags::MS_NOEXEC, false),
    ("sync", MsFlags::MS_SYNCHRONOUS, true),
    ("async", MsFlags::MS_SYNCHRONOUS, false),
    ("dirsync", MsFlags::MS_DIRSYNC, true),
    ("noatime", MsFlags::MS_NOATIME, true),
    ("atime", MsFlags::MS_NOATIME, false),
    ("nodiratime", MsFlags::MS_NODIRATIME, true),
    ("diratime", MsFlags::MS_NODIRATIME, false),
    ("relatime", MsFlags::MS_RELATIME, true),
    ("norelatime", MsFlags::MS_RELATIME, false),
    ("strictatime", MsFlags::MS_STRICTATIME, true),
    ("nostrictatime", MsFlags::MS_STRICTATIME, false),
    ("silent", MsFlags::MS_SILENT, true),
    ("loud", MsFlags::MS_SILENT, false),
];
/// Options that are meant for other readers of fstab.
const IGNORED_OPTIONS: &[&str] = &["defaults", "auto", "noauto", "nouser", "_netdev", "nofail", "comment"];
/// Options that only mount(8) understands. `user` and its relatives imply `nosuid` and `nodev`.
const HELPER_ONLY_OPTIONS: &[&str] = &[
    "loop",
    "offset",
    "sizelimit",
    "bind",
    "rbind",
    "move",
    "encryption",
    "context",
    "remount",
    "user",
    "users",
    "owner",
    "group",
    "iversion",
    "noiversion",
    "nosymfollow",
    "shared",
    "rshared",
    "slave",
    "rslave",
    "private",
    "rprivate",
    "unbindable",
    "runbindable",
];
/// Types that have their own mount helper, or that need more than one system call.
const HELPER_ONLY_TYPES: &[&str] =
    &["nfs", "nfs4", "cifs", "smb3", "ntfs", "ntfs-3g", "fuse", "glusterfs", "ceph", "ocfs2", "gfs2", "zfs"];

/// The time that a newly activated device may take to get its device file.
const DEVICE_APPEAR_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of retries of a mount whose disk is busy.
const BUSY_RETRIES: u32 = 10;
/// The OCF exit code for "not installed", which is reported if the device does not exist on this node.
pub(super) const NOT_INSTALLED: i32 = 5;

/// Mounts the file system. Succeeds if it is already mounted.
pub(super) async fn start(mount: &Mount, deadline: Instant) -> Result<OpOutcome> {
    let mut status = query_status(mount).await?;
    if !mount.directory.is_absolute() || status.directory.parent().is_none() {
        let directory = mount.directory.display();
        bail!("{directory} cannot be a mount point: it must be a full path and not the root directory");
    }

    // A disk that a preceding resource has just activated gets its device file a moment later.
    let wait_until = Instant::now() + DEVICE_APPEAR_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()) / 2);
    while matches!((&status.state, &status.source.kind), (MountState::Absent, SourceKind::Missing))
        && Instant::now() < wait_until
    {
        tokio::time::sleep(Duration::from_millis(100)).await;
        status = query_status(mount).await?;
    }

    match status.state {
        MountState::Mounted(entry) if entry.directory == status.directory => return Ok(OpOutcome::Ok),
        MountState::Mounted(entry) | MountState::MountedElsewhere(entry) => {
            return Err(mounted_elsewhere_error(mount, &entry));
        }
        MountState::Covered(_, other) => {
            bail!("{} is mounted, but {} was mounted over it", mount.describe(), other.describe());
        }
        MountState::DiskBusy => {
            bail!("the disk of {} is still in use by an earlier mount of it", mount.describe());
        }
        MountState::Occupied(other) => {
            bail!(
                "mount point {} is in use by {}; unmount that or choose another directory",
                mount.directory.display(),
                other.describe()
            );
        }
        MountState::Absent => {}
    }

    if let Some(missing) = missing_device_error(mount, &status.source) {
        return Ok(OpOutcome::Failed { code: Some(NOT_INSTALLED), message: missing });
    }
    prepare::prepare_mount(mount, &status.source, deadline).await?;
    if needs_helper(mount, &status.source) {
        mount_by_helper(mount, &status.source, deadline).await
    } else {
        mount_by_syscall(mount, status.source.name, deadline).await
    }?;

    match query_status(mount).await?.state {
        MountState::Mounted(_) => Ok(OpOutcome::Ok),
        MountState::Covered(_, other) => {
            bail!("{} was mounted over {} meanwhile", other.describe(), mount.describe())
        }
        _ => bail!("mounting {} reported success, but it is not in the mount table", mount.describe()),
    }
}

/// Returns an error message if the device does not exist on this node.
pub(super) fn missing_device_error(mount: &Mount, source: &MountSource) -> Option<String> {
    if !matches!(source.kind, SourceKind::Missing) {
        return None;
    }
    Some(match mount.device.starts_with('/') {
        true => format!("device {} does not exist on this node", mount.device),
        false => format!("no device on this node has {}; blkid(8) lists the devices", mount.device),
    })
}

/// Returns true if the mount needs mount(8), because a single mount(2) call cannot handle its type, source or options.
fn needs_helper(mount: &Mount, source: &MountSource) -> bool {
    let fstype = mount.fstype.as_str();
    let is_type_unknown = matches!(fstype, "" | "auto" | "none");
    let is_non_disk_path = !matches!(source.kind, SourceKind::Disk(_)) && source.name.starts_with('/');
    let is_helper_type = HELPER_ONLY_TYPES.contains(&fstype) || fstype.starts_with("fuse.");
    let has_helper_option = HELPER_ONLY_OPTIONS.iter().any(|option| mount.has_option(option))
        || mount.options.split(',').any(|option| option.starts_with("X-") || option.starts_with("helper="));
    let is_helper_installed =
        || ["/sbin", "/usr/sbin"].iter().any(|dir| Path::new(dir).join(format!("mount.{fstype}")).exists());
    is_type_unknown || is_non_disk_path || is_helper_type || has_helper_option || is_helper_installed()
}

/// Splits the options into the flags of mount(2) and the data that the file system parses.
fn split_options(options: &str) -> (MsFlags, String) {
    let mut flags = MsFlags::empty();
    let mut data = Vec::new();
    for option in options.split(',').map(str::trim).filter(|option| !option.is_empty()) {
        let name = option.split('=').next().unwrap_or(option);
        match MOUNT_FLAG_OPTIONS.iter().find(|(flag_name, ..)| *flag_name == option) {
            Some((_, flag, sets)) => flags.set(*flag, *sets),
            None if IGNORED_OPTIONS.contains(&name) || name.starts_with("x-") => {}
            None => data.push(option),
        }
    }
    (flags, data.join(","))
}

async fn mount_by_syscall(mount: &Mount, name: String, deadline: Instant) -> Result<()> {
    let config = mount.clone();
    let pending = PendingMount::new(&mount.directory);
    let result = run_blocking(move || {
        pending.enter_thread();
        let (flags, data) = split_options(&config.options);
        let data = (!data.is_empty()).then_some(data.as_str());
        let mut retries = 0..BUSY_RETRIES;
        loop {
            let result =
                nix::mount::mount(Some(name.as_str()), &config.directory, Some(config.fstype.as_str()), flags, data);
            // Retry on EBUSY, because a concurrent check of whether the disk is free opens it exclusively for an
            // instant.
            if result != Err(Errno::EBUSY) || retries.next().is_none() {
                return result;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    });

    let result = tokio::time::timeout_at(deadline.into(), result).await;
    let result = result.map_err(|_| anyhow!("mounting {} timed out: the system call is hanging", mount.describe()))?;
    result?.map_err(|errno| {
        let hint = match errno {
            Errno::EINVAL => "wrong file system type, bad option, or bad superblock; see the kernel log",
            Errno::ENODEV => "this kernel has no such file system type; its module may be missing",
            Errno::EBUSY => "the device is in use by something else, such as md, LVM or dm",
            Errno::EROFS | Errno::EACCES => "the device is write-protected; option ro mounts it for reading",
            Errno::ENOTBLK => "it is not a block device",
            Errno::ENXIO | Errno::ENOMEDIUM => "the device has no medium; for DRBD: it is not primary on this node",
            Errno::EUCLEAN | Errno::EIO => "the file system needs repair; run fsck on it on one node only",
            Errno::EPERM => "not allowed; mounting needs CAP_SYS_ADMIN",
            _ => errno.desc(),
        };
        anyhow!("cannot mount {} as {}: {hint} ({errno:?})", mount.describe(), mount.fstype)
    })
}

async fn mount_by_helper(mount: &Mount, source: &MountSource, deadline: Instant) -> Result<()> {
    let directory = mount.directory.display().to_string();
    let device = if source.is_disk() { &source.name } else { &mount.device };
    let mut args = Vec::new();
    if !mount.fstype.is_empty() {
        args.extend(["-t", mount.fstype.as_str()]);
    }
    if !mount.options.is_empty() {
        args.extend(["-o", mount.options.as_str()]);
    }
    args.extend(["--", device.as_str(), directory.as_str()]);

    let remaining = deadline.saturating_duration_since(Instant::now());
    let Some(invocation) = system_program("mount", &args, remaining) else {
        bail!("mounting {} needs mount(8), which is not installed", mount.describe());
    };

    let finished = helper::run(mount, "mount", &invocation).await?;
    match finished.termination {
        Termination::Exited(0) => Ok(()),
        Termination::Exited(code) => {
            bail!("cannot mount {}: mount(8) exited with {code}: {}", mount.describe(), finished.output)
        }
        Termination::TimedOut { all_exited: false } => {
            bail!(
                "mounting {}: mount(8) was sent SIGKILL after {}, but is hanging in the kernel",
                mount.describe(),
                format_duration(remaining)
            )
        }
        Termination::TimedOut { .. } => {
            bail!("mounting {} took longer than {} and was aborted", mount.describe(), format_duration(remaining))
        }
        _ => bail!("mounting {}: mount(8) was killed: {}", mount.describe(), finished.output),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_flags_and_data() {
        let (flags, data) = split_options("defaults,ro,noatime,errors=remount-ro,_netdev,x-systemd.automount,acl");
        assert_eq!(flags, MsFlags::MS_RDONLY | MsFlags::MS_NOATIME);
        assert_eq!(data, "errors=remount-ro,acl");
        assert_eq!(split_options("ro,rw"), (MsFlags::empty(), String::new()));
    }
}
