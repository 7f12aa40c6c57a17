//! Start: mounts.

use super::source::{Kind, Source};
use super::{Mount, State, blocking, elsewhere, helper, look, prepare};
use crate::cancel::Cancel;
use crate::operation::span;
use crate::process::{self, Ending, census};
use hearth_types::OpOutcome;
use nix::errno::Errno;
use nix::mount::MsFlags;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Options that mount(8) turns into flags: name, flag, whether it sets or clears.
const FLAGS: &[(&str, MsFlags, bool)] = &[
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
/// Options that are for other readers of fstab.
const IGNORED: &[&str] = &["defaults", "auto", "noauto", "nouser", "_netdev", "nofail", "comment"];
/// Options that only mount(8) understands. `user` and its relatives imply `nosuid` and `nodev`.
const NEED_MOUNT: &[&str] = &[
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
/// Types that a helper of their own mounts, or that need more than the one call.
const NEED_HELPER: &[&str] =
    &["nfs", "nfs4", "cifs", "smb3", "ntfs", "ntfs-3g", "fuse", "glusterfs", "ceph", "ocfs2", "gfs2", "zfs"];

/// How long a device may take to get its name after it was switched on.
const NAMED_WITHIN: Duration = Duration::from_secs(3);
/// How often a mount is tried again whose disk is in use.
const BUSY_TRIES: u32 = 10;
/// Exit code that OCF gives to "not installed": what it would mount is not on this machine.
pub(super) const NOT_INSTALLED: i32 = 5;

/// Mount points for which a mount call has not come back. A start that was given up may still succeed, so nothing may be
/// said about such a place until the call is over.
static PENDING: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Whether a mount call for that place has not come back.
pub(super) fn is_pending(directory: &Path) -> bool {
    PENDING.lock().unwrap_or_else(PoisonError::into_inner).contains(directory)
}

/// A place in [`PENDING`], for as long as it lives.
struct Pending(PathBuf);

impl Pending {
    fn new(directory: &Path) -> Pending {
        PENDING.lock().unwrap_or_else(PoisonError::into_inner).insert(directory.to_path_buf());
        Pending(directory.to_path_buf())
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        PENDING.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.0);
    }
}

/// Mounts it; done if it is mounted already.
pub(super) async fn start(mount: &Mount, deadline: Instant) -> Result<OpOutcome, String> {
    let mut seen = look(mount).await?;
    if !mount.directory.is_absolute() || seen.directory.parent().is_none() {
        let directory = mount.directory.display();
        return Err(format!("{directory} cannot be a mount point: it must be a full path and not the root directory"));
    }
    // A disk that a script before us has switched on gets its name a moment later.
    let patience = Instant::now() + NAMED_WITHIN.min(deadline.saturating_duration_since(Instant::now()) / 2);
    while matches!((&seen.state, &seen.source.kind), (State::Absent, Kind::Missing)) && Instant::now() < patience {
        tokio::time::sleep(Duration::from_millis(100)).await;
        seen = look(mount).await?;
    }
    match seen.state {
        State::Mounted(entry) if entry.directory == seen.directory => return Ok(OpOutcome::Ok),
        State::Mounted(entry) | State::Elsewhere(entry) => return Err(elsewhere(mount, &entry)),
        State::Covered(_, by) => {
            return Err(format!("{} is mounted, but {} was mounted over it", mount.title(), by.title()));
        }
        State::Held => {
            return Err(format!("the disk of {} is still in use by an earlier mount of it", mount.title()));
        }
        State::Taken(by) => {
            return Err(format!(
                "mount point {} is in use by {}; unmount that or choose another directory",
                mount.directory.display(),
                by.title()
            ));
        }
        State::Absent => {}
    }
    if let Some(missing) = missing(mount, &seen.source) {
        return Ok(OpOutcome::Failed { code: Some(NOT_INSTALLED), message: missing });
    }
    prepare::run(mount, &seen.source, deadline).await?;
    if needs_helper(mount, &seen.source) {
        by_helper(mount, &seen.source, deadline).await
    } else {
        by_call(mount, seen.source.name, deadline).await
    }?;
    match look(mount).await?.state {
        State::Mounted(_) => Ok(OpOutcome::Ok),
        State::Covered(_, by) => Err(format!("{} was mounted over {} meanwhile", by.title(), mount.title())),
        _ => Err(format!("mounting {} reported success, but it is not in the mount table", mount.title())),
    }
}

/// That there is no such device here, in words; none: there is.
pub(super) fn missing(mount: &Mount, source: &Source) -> Option<String> {
    if !matches!(source.kind, Kind::Missing) {
        return None;
    }
    Some(match mount.device.starts_with('/') {
        true => format!("device {} does not exist on this node", mount.device),
        false => format!("no device on this node has {}; blkid(8) lists the devices", mount.device),
    })
}

fn needs_helper(mount: &Mount, source: &Source) -> bool {
    let fstype = mount.fstype.as_str();
    matches!(fstype, "" | "auto" | "none")
        || !matches!(source.kind, Kind::Disk(_)) && source.name.starts_with('/')
        || NEED_HELPER.contains(&fstype)
        || fstype.starts_with("fuse.")
        || NEED_MOUNT.iter().any(|option| mount.has_option(option))
        || mount.options.split(',').any(|option| option.starts_with("X-") || option.starts_with("helper="))
        || ["/sbin", "/usr/sbin"].iter().any(|place| Path::new(place).join(format!("mount.{fstype}")).exists())
}

/// Splits options into the flags of mount(2) and what the file system itself reads.
fn split(options: &str) -> (MsFlags, String) {
    let mut flags = MsFlags::empty();
    let mut data = Vec::new();
    for option in options.split(',').map(str::trim).filter(|option| !option.is_empty()) {
        let name = option.split('=').next().unwrap_or(option);
        match FLAGS.iter().find(|(known, ..)| *known == option) {
            Some((_, flag, sets)) => flags.set(*flag, *sets),
            None if IGNORED.contains(&name) || name.starts_with("x-") => {}
            None => data.push(option),
        }
    }
    (flags, data.join(","))
}

async fn by_call(mount: &Mount, name: String, deadline: Instant) -> Result<(), String> {
    let wanted = mount.clone();
    let pending = Pending::new(&mount.directory);
    let done = blocking(move || {
        let _pending = pending;
        let (flags, data) = split(&wanted.options);
        let data = (!data.is_empty()).then_some(data.as_str());
        let mut tries = 0..BUSY_TRIES;
        loop {
            let done =
                nix::mount::mount(Some(name.as_str()), &wanted.directory, Some(wanted.fstype.as_str()), flags, data);
            // Whoever asks the disk whether it is free has it for an instant.
            if done != Err(Errno::EBUSY) || tries.next().is_none() {
                return done;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    });
    let done = tokio::time::timeout_at(deadline.into(), done).await;
    let done = done.map_err(|_| format!("mounting {} timed out: the system call is hanging", mount.title()))?;
    done?.map_err(|errno| {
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
        format!("cannot mount {} as {}: {hint} ({errno:?})", mount.title(), mount.fstype)
    })
}

async fn by_helper(mount: &Mount, source: &Source, deadline: Instant) -> Result<(), String> {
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
    let left = deadline.saturating_duration_since(Instant::now());
    let Some(mut invocation) = helper("mount", &args, left) else {
        return Err(format!("mounting {} needs mount(8), which is not installed", mount.title()));
    };
    let mark = format!("HEARTH_MOUNT={directory}");
    invocation.env.push(("HEARTH_MOUNT".into(), directory.clone().into()));
    let pending = Pending::new(&mount.directory);
    let finished = process::run(&invocation, Cancel::never()).await.map_err(|error| error.to_string())?;
    match finished.ending {
        Ending::Exited(0) => Ok(()),
        Ending::Exited(code) => {
            Err(format!("cannot mount {}: mount(8) exited with {code}: {}", mount.title(), finished.said))
        }
        Ending::TimedOut { gone: false } => {
            // Killed, but stuck inside the kernel: it may still mount when that lets it go.
            tokio::spawn(async move {
                while !census::marked(std::slice::from_ref(&mark)).is_ok_and(|left| left.is_empty()) {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
                drop(pending);
            });
            Err(format!(
                "mounting {}: mount(8) was sent SIGKILL after {}, but is hanging in the kernel",
                mount.title(),
                span(left)
            ))
        }
        Ending::TimedOut { .. } => {
            Err(format!("mounting {} took longer than {} and was aborted", mount.title(), span(left)))
        }
        _ => Err(format!("mounting {}: mount(8) was killed: {}", mount.title(), finished.said)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_flags_and_data() {
        let (flags, data) = split("defaults,ro,noatime,errors=remount-ro,_netdev,x-systemd.automount,acl");
        assert_eq!(flags, MsFlags::MS_RDONLY | MsFlags::MS_NOATIME);
        assert_eq!(data, "errors=remount-ro,acl");
        assert_eq!(split("ro,rw"), (MsFlags::empty(), String::new()));
    }
}
