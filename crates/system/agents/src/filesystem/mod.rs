//! The native file system agent, which mounts, unmounts, and evicts the processes that keep a mount busy.
//!
//! A mount is identified by device numbers, by the kernel's mount id and by the record written when it was mounted.
//! Names alone are never enough, because a device has many. A disk counts as stopped once the kernel allows an
//! exclusive open, which it refuses while any mount namespace has the disk mounted.
//!
//! A failed query is an error, never "not mounted". The agent never unmounts lazily, which would hide that the disk is
//! still in use here while another node mounts it. The agent signals only processes that use the very mount that must
//! be unmounted.

mod disk;
mod helper;
mod holders;
mod mount;
mod namespaces;
mod prepare;
mod readiness;
mod records;
mod source;
mod table;
mod umount;

pub(crate) use helper::working_tasks;
pub(crate) use readiness::test_mount;
pub use records::set_run_dir;
pub use source::parse_tag;
pub use table::unescape;

use crate::cancel::Cancel;
use crate::operation::format_duration;
use crate::process::Invocation;
use anyhow::{Context, Result, anyhow, bail};
use hearth_types::{MountPolicy, OpAction, OpOutcome};
use records::MountRecord;
use source::MountSource;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};
use table::MountEntry;

/// A mount, as configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// A block device, `UUID=...`, `LABEL=...`, a network source, or any other source that the type accepts.
    pub device: String,
    /// The mount point, without a trailing slash.
    pub directory: PathBuf,
    /// The file system type. If it is empty, mount(8) detects the type.
    pub fstype: String,
    /// The options, in the syntax of mount(8).
    pub options: String,
    /// The policy for fsck and forced unmounts, or `None` if the mount is no longer in this node's configuration.
    pub policy: Option<MountPolicy>,
}

/// The state of a mount on this node.
#[derive(Debug)]
enum MountState {
    /// The file system is mounted, and is the topmost mount at its mount point.
    Mounted(MountEntry),
    /// The file system is mounted (first entry), but another one (second entry) was mounted over it.
    Covered(MountEntry, MountEntry),
    /// The file system was unmounted, but its disk is still in use.
    DiskBusy,
    /// The disk is mounted on another directory, and not by an agent.
    MountedElsewhere(MountEntry),
    /// The file system is not mounted, and another one occupies its mount point.
    Occupied(MountEntry),
    /// The file system is not mounted anywhere.
    Absent,
}

/// The result of inspecting a mount.
#[derive(Debug)]
struct MountStatus {
    state: MountState,
    source: MountSource,
    /// The mount point as the mount table names it.
    directory: PathBuf,
    /// The record of the mount, kept while it is mounted or its disk is in use.
    record: Option<MountRecord>,
}

impl Mount {
    /// Creates a mount, and removes trailing slashes from `directory`.
    pub fn new(device: &str, directory: &str, fstype: &str, options: &str) -> Mount {
        let trimmed = directory.trim_end_matches('/');
        let directory = if trimmed.is_empty() { directory } else { trimmed };
        Mount {
            device: device.to_string(),
            directory: PathBuf::from(directory),
            fstype: fstype.to_string(),
            options: options.to_string(),
            policy: None,
        }
    }

    fn describe(&self) -> String {
        format!("{} on {}", self.device, self.directory.display())
    }

    /// Returns true for a bind mount.
    fn is_bind_mount(&self) -> bool {
        self.has_option("bind") || self.has_option("rbind")
    }

    /// Returns true if an option is given, as `name` or `name=...`.
    fn has_option(&self, name: &str) -> bool {
        self.options.split(',').any(|option| option.split('=').next() == Some(name))
    }
}

/// The extra time after the timeout for killing a hanging helper program and verifying that it has exited.
const CLEANUP_MARGIN: Duration = Duration::from_secs(4);

/// Runs one operation on a mount. Returns by `timeout`, or up to 4 s later if a helper program had to be killed. A
/// hanging system call is left behind on its own thread. `remark` receives the processes that a stop had to kill.
pub async fn run(
    mount: &Mount,
    action: OpAction,
    timeout: Duration,
    cancel: &mut Cancel,
    remark: &mut Option<String>,
) -> OpOutcome {
    let deadline = Instant::now() + timeout;
    let work = async {
        if let Some(outcome) = helper::settle_earlier_call(mount, action, timeout).await {
            return Ok(outcome);
        }
        match action {
            OpAction::Probe => probe(mount, false).await,
            OpAction::Monitor => probe(mount, true).await,
            OpAction::Start => mount::start(mount, deadline).await,
            OpAction::Stop => umount::stop(mount, deadline, remark).await,
            _ => Ok(OpOutcome::Ok),
        }
    };

    tokio::select! {
        outcome = work => outcome.unwrap_or_else(|error| OpOutcome::Failed { code: None, message: format!("{error:#}") }),
        _ = tokio::time::sleep_until((deadline + CLEANUP_MARGIN).into()) => OpOutcome::TimedOut {
            message: format!(
                "{action} of {} took longer than {}; a system call is hanging",
                mount.describe(),
                format_duration(timeout)
            ),
        },
        _ = cancel.cancelled() => OpOutcome::Cancelled,
    }
}

/// Runs a probe, or a monitor if `is_monitor` is set. A monitor also fails if the mount is covered, moved or read-only.
async fn probe(mount: &Mount, is_monitor: bool) -> Result<OpOutcome> {
    let status = query_status(mount).await?;
    let entry = match status.state {
        MountState::Mounted(entry) => entry,
        MountState::Covered(_, top) if is_monitor => {
            bail!("{} is mounted, but {} was mounted over it", mount.describe(), top.describe());
        }
        MountState::Covered(entry, _) => entry,
        MountState::DiskBusy => {
            bail!(
                "{} was unmounted, but its disk is still in use on this node: by a container, or by a process that \
                 had files open during a lazy unmount (umount -l)",
                mount.describe()
            );
        }
        MountState::MountedElsewhere(entry) => return Err(mounted_elsewhere_error(mount, &entry)),
        MountState::Absent | MountState::Occupied(_) => {
            // A probe reports a missing device as "not installed", so that the resource is not started on this node.
            let missing =
                mount::missing_device_error(mount, &status.source).filter(|_| !is_monitor && !mount.is_bind_mount());
            return Ok(missing.map_or(OpOutcome::NotRunning, |message| OpOutcome::Failed {
                code: Some(mount::NOT_INSTALLED),
                message,
            }));
        }
    };

    if is_monitor && entry.directory != status.directory {
        return Err(mounted_elsewhere_error(mount, &entry));
    }

    let writable = matches!(entry.fstype.as_str(), "ext2" | "ext3" | "ext4" | "xfs" | "btrfs" | "f2fs");
    let read_only = entry.super_options.split(',').any(|option| option == "ro");
    if is_monitor && writable && read_only && !mount.has_option("ro") {
        bail!(
            "{} is mounted, but became read-only after an error; see the kernel log, then check the file system",
            mount.describe()
        );
    }
    Ok(OpOutcome::Ok)
}

fn mounted_elsewhere_error(mount: &Mount, entry: &MountEntry) -> anyhow::Error {
    let directory = entry.directory.display();
    anyhow!(
        "{} is mounted elsewhere on this node: on {directory}; unmount it there (umount {directory}) first",
        mount.device
    )
}

/// Inspects a mount off the async threads, because resolving a name may block on a disk.
async fn query_status(mount: &Mount) -> Result<MountStatus> {
    if helper::is_hanging(&mount.directory).await {
        bail!("an earlier attempt to mount {} is still hanging in the kernel", mount.describe());
    }
    let source = source::resolve_source(mount).await?;
    let mount = mount.clone();
    run_blocking(move || inspect_mount(&mount, source)).await?
}

/// Determines the state of a mount, and updates or removes its record.
fn inspect_mount(mount: &Mount, source: MountSource) -> Result<MountStatus> {
    let record = records::load(mount)?;
    let is_listed = |entries: &[MountEntry]| {
        record.as_ref().is_some_and(|record| entries.iter().any(|entry| record.matches(entry)))
    };
    let mut entries = table::read()?;
    if record.is_some() && !is_listed(&entries) {
        // Before Linux 5.8, a reader can miss a line while other mounts come and go.
        entries = table::read()?;
    }

    let others = if is_listed(&entries) { Vec::new() } else { records::load_others(mount)? };
    let resolved = resolve_mount_point(&entries, &mount.directory);
    let directory = resolved.as_ref().unwrap_or(&mount.directory).clone();
    let state = classify_mount(mount, &source, &directory, &entries, record.as_ref(), &others);

    let record = match &state {
        MountState::Mounted(entry) | MountState::Covered(entry, _) => {
            let recorded_disk = record.filter(|record| record.matches(entry)).and_then(|record| record.disk);
            // Keep the recorded disk if its device name has disappeared since the mount.
            let disk = source.disk_of(entry).or(recorded_disk).or_else(|| source.lost_disk_of(entry));
            let record = MountRecord::from_entry(entry, disk.as_deref());
            records::save(mount, &record);
            Some(record)
        }
        MountState::Absent | MountState::Occupied(_) => {
            // Check the disk instead of the mount table, because another mount namespace may still have it mounted.
            let busy_reason = record
                .as_ref()
                .map(|record| umount::disk_busy_reason(record, &entries, &others))
                .transpose()?
                .flatten();
            if busy_reason.is_some() {
                return Ok(MountStatus { state: MountState::DiskBusy, source, directory, record });
            }
            if let Some(reason) = source.query_error.as_ref().or(resolved.as_ref().err()) {
                bail!("cannot tell whether {} is mounted: {reason:#}", mount.describe());
            }
            records::remove(mount);
            None
        }
        MountState::DiskBusy | MountState::MountedElsewhere(_) => record,
    };
    Ok(MountStatus { state, source, directory, record })
}

/// Returns `None` if the error proves that `path` does not exist. Any other error leaves that unknown and is passed on.
fn none_if_not_found<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>> {
    use nix::libc::{ELOOP, ENAMETOOLONG, ENOENT, ENOTDIR};
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.raw_os_error(), Some(ENOENT | ENOTDIR | ELOOP | ENAMETOOLONG)) => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Returns the paths in a directory, or none if it does not exist.
fn list_dir(directory: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    Ok(none_if_not_found(directory, paths)?.unwrap_or_default())
}

/// Runs work that may block in the kernel on a thread where it delays nothing else.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.context("internal error")
}

/// Returns the directory as the mount table names it, with symbolic links resolved. A path that is already a mount
/// point is not accessed, because an unresponsive network file system would block the caller.
fn resolve_mount_point(entries: &[MountEntry], directory: &Path) -> Result<PathBuf> {
    if table::topmost_mount(entries, directory).is_some() {
        return Ok(directory.to_path_buf());
    }
    Ok(none_if_not_found(directory, fs::canonicalize(directory))?.unwrap_or_else(|| directory.to_path_buf()))
}

/// Derives the state of a mount from the mount table.
///
/// A recorded mount belongs to this resource, whatever the table calls its device. Any other mount at the configured
/// mount point also counts as this resource, unless it certainly has a different source. This is the safe choice,
/// because reporting "not mounted" allows another node to mount the disk.
fn classify_mount(
    mount: &Mount,
    source: &MountSource,
    directory: &Path,
    entries: &[MountEntry],
    record: Option<&MountRecord>,
    others: &[MountRecord],
) -> MountState {
    let is_recorded = |entry: &&MountEntry| record.is_some_and(|record| record.matches(entry));
    if let Some(entry) = entries.iter().find(is_recorded).filter(|entry| entry.directory != directory) {
        // The mount point was a symbolic link whose target has changed, or the mount was moved.
        return MountState::Mounted(entry.clone());
    }

    let stacked: Vec<&MountEntry> =
        entries.iter().filter(|entry| entry.directory == directory && !entry.is_automount()).collect();
    let ours = stacked.iter().rposition(|entry| is_recorded(entry) || source.is_source_of(entry, mount));
    match (ours, stacked.last()) {
        (Some(index), Some(top)) if index + 1 < stacked.len() => {
            MountState::Covered(stacked[index].clone(), (*top).clone())
        }
        (Some(index), _) => MountState::Mounted(stacked[index].clone()),
        (None, Some(top)) if !source.is_certainly_not_source_of(top, mount) => MountState::Mounted((*top).clone()),
        (None, top) => {
            let is_other_resource = |entry: &MountEntry| others.iter().any(|record| record.matches(entry));
            // Two subvolumes of one btrfs are two mounts of one disk. A manual mount on another directory is not ours
            // to unmount.
            let mut same_disk = entries.iter().filter(|entry| source.is_disk() && source.is_source_of(entry, mount));
            match (same_disk.find(|entry| !is_other_resource(entry)), top) {
                (Some(entry), _) => MountState::MountedElsewhere(entry.clone()),
                (None, Some(top)) => MountState::Occupied((*top).clone()),
                (None, None) => MountState::Absent,
            }
        }
    }
}

/// Returns the invocation of a system program, or `None` if the program is not installed.
fn system_program(name: &str, args: &[&str], timeout: Duration) -> Option<Invocation> {
    let program = ["/sbin", "/bin", "/usr/sbin", "/usr/bin"].map(|directory| Path::new(directory).join(name));
    Some(Invocation {
        program: program.into_iter().find(|path| path.is_file())?,
        args: args.iter().map(Into::into).collect(),
        env: vec![("PATH".into(), "/usr/sbin:/usr/bin:/sbin:/bin".into()), ("LC_ALL".into(), "C".into())],
        stdin: None,
        timeout,
        grace: Duration::from_secs(1),
    })
}
