//! The stop operation. Unmounts the file system, evicts its holders in the order that loses the least data, and
//! verifies that the disk is free (R-TAKE-8).

use super::holders::{self, MountHolders, UnmountTarget};
use super::records::{self, MountRecord};
use super::table::{self, MountEntry};
use super::{Mount, MountState, disk, mounted_elsewhere_error, namespaces, query_status, run_blocking, system_program};
use crate::cancel::Cancel;
use crate::process::{self, procfs};
use anyhow::{Result, anyhow, bail};
use hearth_types::OpOutcome;
use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The longest time that a holder has to exit after SIGTERM.
const SIGTERM_GRACE: Duration = Duration::from_secs(5);
/// The time limit for a whole stop with `fast_stop=true`.
const FAST_STOP_TIMEOUT: Duration = Duration::from_secs(6);
/// Network file systems whose pending requests a forced unmount aborts.
const FORCE_UNMOUNT_TYPES: [&str; 6] = ["nfs", "nfs4", "efs", "cifs", "smb3", "smbfs"];
/// The time that is reserved for reporting a failure before the operation's own deadline expires.
const REPORT_MARGIN: Duration = Duration::from_millis(200);
/// The delay before the first search for holders, so that short-lived processes such as `df` and `ls` are not killed.
const FIRST_SEARCH_DELAY: Duration = Duration::from_millis(100);
/// The interval between the first two searches for holders. It doubles each time, because each search reads all of
/// /proc.
const INITIAL_SEARCH_INTERVAL: Duration = Duration::from_millis(300);
/// The longest interval between two searches.
const MAX_SEARCH_INTERVAL: Duration = Duration::from_secs(2);

/// Unmounts the file system. Succeeds once it is not mounted and its disk is free. `remark` receives the actions that
/// this took, such as killed processes.
pub(super) async fn stop(mount: &Mount, deadline: Instant, remark: &mut Option<String>) -> Result<OpOutcome> {
    let status = query_status(mount).await?;
    let disks = status.source.device_numbers();
    let target = match (status.state, status.record) {
        (MountState::Mounted(entry) | MountState::Covered(entry, _), Some(record)) => {
            if entry.directory.parent().is_none() {
                bail!("{} is the root file system of this node, and will not be unmounted", mount.describe());
            }
            let base = UnmountTarget::for_detached_mount(record, disks);
            target_for_mounted(base, &entry, &table::read()?, &records::load_others(mount)?)
        }
        (MountState::DiskBusy, Some(record)) => UnmountTarget::for_detached_mount(record, disks),
        (MountState::MountedElsewhere(entry), _) => return Err(mounted_elsewhere_error(mount, &entry)),
        _ => return Ok(OpOutcome::Ok),
    };

    let mut unmounter = Unmounter::new(mount, target, deadline);
    unmounter.run().await?;
    records::remove(mount);
    *remark = Some(unmounter.describe_actions()).filter(|summary| !summary.is_empty());
    Ok(OpOutcome::Ok)
}

/// Returns the reason why a disk is still in use although our mount is gone. Returns `None` if the disk is free, or is
/// used by another of our mounts.
pub(super) fn disk_busy_reason(
    record: &MountRecord,
    entries: &[MountEntry],
    others: &[MountRecord],
) -> Result<Option<String>> {
    let Some(disk) = record.disk.as_ref().filter(|_| !shares_disk(record, entries, others)) else { return Ok(None) };
    Ok(match disk::usage_of_disk_or_image(disk, record.device)? {
        disk::DiskUsage::Free => None,
        disk::DiskUsage::Mounted => Some("it is unmounted here, but its disk is still in use".into()),
        disk::DiskUsage::UsedByHolders(names) => Some(format!("{} on its disk is in use", names.join(", "))),
    })
}

/// Returns true if another of our mounts uses the same disk, as the subvolumes of one btrfs do. The last one to stop
/// frees the disk.
fn shares_disk(record: &MountRecord, entries: &[MountEntry], others: &[MountRecord]) -> bool {
    let mut same_device = others.iter().filter(|other| other.disk.is_some() && other.device == record.device);
    same_device.any(|other| entries.iter().any(|entry| other.matches(entry)))
}

/// Determines what must be unmounted together with a mount that is still in the table.
fn target_for_mounted(
    base: UnmountTarget,
    entry: &MountEntry,
    entries: &[MountEntry],
    others: &[MountRecord],
) -> UnmountTarget {
    // Never unmount the root file system, even if this mount exposes the same device.
    let is_root = table::topmost_mount(entries, Path::new("/")).is_none_or(|root| root.device == entry.device);
    let entire_device = base.record.disk.is_some() && !is_root && !shares_disk(&base.record, entries, others);
    let mut target = UnmountTarget { root: entry.root.clone(), peers: entry.peers.clone(), entire_device, ..base };
    if entire_device {
        // Layers with relative paths cannot be traced to the disk from inside a container whose root is such an
        // overlay, so its device is recorded here.
        let to_unmount = table::with_submounts(entries, &target.mount_ids(entries, true)).into_iter();
        let relative_overlays = to_unmount.filter(|entry| entry.layers().any(|path| !path.starts_with('/')));
        target.nested_devices = relative_overlays.map(|entry| entry.device).collect();
    }
    target
}

/// The result of one unmount pass.
enum UnmountProgress {
    Complete,
    /// Something is still mounted or in use, for the given reason.
    Busy(String),
}

/// The state of one stop operation.
struct Unmounter<'a> {
    mount: &'a Mount,
    target: UnmountTarget,
    deadline_with_margin: Instant,
    term_grace: Duration,
    last_resort_at: Instant,
    /// True if holders may be sent signals; false with `force_unmount=false`.
    may_signal: bool,
    /// The processes that were sent SIGTERM, and when.
    terminated: BTreeMap<procfs::ProcessStat, Instant>,
    killed: BTreeSet<procfs::ProcessStat>,
    /// The loop devices whose detachment was requested, with their backing files.
    loops: BTreeMap<String, PathBuf>,
    /// Descriptions of the other actions that were taken.
    actions: Vec<String>,
}

impl Unmounter<'_> {
    fn new(mount: &Mount, target: UnmountTarget, deadline: Instant) -> Unmounter<'_> {
        let (now, fast_stop) = (Instant::now(), mount.policy.and_then(|policy| policy.fast_stop));
        let deadline = if fast_stop == Some(true) { deadline.min(now + FAST_STOP_TIMEOUT) } else { deadline };
        let deadline_with_margin = deadline.checked_sub(REPORT_MARGIN).unwrap_or(deadline);
        let half = deadline_with_margin.saturating_duration_since(now) / 2;
        let term_grace = if fast_stop.is_some() { half } else { SIGTERM_GRACE.min(half) };
        let (last_resort_at, may_signal) = (now + term_grace / 2, records::may_signal_holders(mount));
        let (terminated, killed, loops, actions) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new(), Vec::new());
        Unmounter {
            mount,
            target,
            deadline_with_margin,
            term_grace,
            last_resort_at,
            may_signal,
            terminated,
            killed,
            loops,
            actions,
        }
    }

    /// Unmounts and evicts holders until all mounts are gone and the disk is free, or the deadline is reached.
    async fn run(&mut self) -> Result<()> {
        let (mut search_at, mut search_interval) = (Instant::now() + FIRST_SEARCH_DELAY, INITIAL_SEARCH_INTERVAL);
        let mut backoff = Duration::from_millis(5);
        let mut found = MountHolders::default();

        loop {
            let UnmountProgress::Busy(reason) = self.unmount().await? else { return Ok(()) };
            // Check the deadline before the search, so that a SIGKILL at the last moment is still followed by an
            // unmount.
            if Instant::now() + backoff >= self.deadline_with_margin {
                return Err(self.failure_message(&reason, &found));
            }
            if Instant::now() >= search_at {
                let target = self.target.clone();
                found = run_blocking(move || holders::find_holders(&target)).await?;
                self.evict_holders(&found).await?;
                // Schedule the next search no later than the next SIGKILL is due. SIGKILL is only sent after a search,
                // and with a short stop timeout a later search would come too late.
                let kill_times =
                    self.terminated.values().map(|at| *at + self.term_grace).filter(|due| *due > search_at);
                search_at = kill_times.fold(Instant::now() + search_interval, Instant::min);
                search_interval = MAX_SEARCH_INTERVAL.min(search_interval * 2);
            }

            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(Duration::from_millis(100));
        }
    }

    /// Runs one unmount pass: first the mounts on top of the target, then the target itself.
    async fn unmount(&mut self) -> Result<UnmountProgress> {
        let (mount, target) = (self.mount.clone(), self.target.clone());
        // Aborting requests can lose writes, so the file system first gets time to become idle.
        let force = FORCE_UNMOUNT_TYPES.contains(&mount.fstype.as_str()) && Instant::now() >= self.last_resort_at;
        let (progress, actions) = run_blocking(move || unmount_once(&mount, &target, force)).await??;
        self.actions.extend(actions);
        Ok(progress)
    }

    /// Evicts the holders. The steps that lose no data come first: swapping in, removing stacked and loop devices, and
    /// unmounting in other namespaces. SIGTERM and then SIGKILL follow.
    async fn evict_holders(&mut self, found: &MountHolders) -> Result<()> {
        for file in &found.swap_files {
            let file = file.display().to_string();
            if self.run_helper("swapoff", &[&file]).await {
                self.actions.push(format!("swap file {file} switched off"));
            }
        }

        // File systems on any of these devices are unmounted in the next pass.
        self.target.nested_devices.extend(found.stacked_devices.iter().map(|(_, number)| *number));
        for (name, _) in &found.stacked_devices {
            if let Some(name) = disk::mapped_name(name)
                && self.run_helper("dmsetup", &["remove", &name]).await
            {
                self.actions.push(format!("/dev/mapper/{name} removed"));
            }
        }

        for (name, file) in &found.loops {
            self.target.nested_devices.extend(disk::device_number_by_name(name).ok().flatten());
            // A loop device that is still in use detaches itself once it is released.
            if self.run_helper("losetup", &["-d", &format!("/dev/{name}")]).await {
                self.loops.insert(name.clone(), file.clone());
            }
        }

        let mut targets = found.processes.clone();
        if Instant::now() >= self.last_resort_at {
            targets.extend(found.stacked_device_users.iter().filter(|stat| !found.processes.contains(stat)).cloned());
        }
        for (member, members, ids) in found.namespace_copies.iter().filter(|_| self.target.entire_device) {
            let (member, ids) = (*member, ids.clone());
            let Some(remaining) = run_blocking(move || namespaces::unmount(member, ids)).await? else { continue };
            if remaining.is_empty() {
                self.actions.push(format!("unmounted in the mount namespace of {}", procfs::format_list(members)));
            } else if found.processes.is_empty() && Instant::now() >= self.last_resort_at {
                // No process has a file open, yet the unmount failed there. The disk becomes free once the namespace's
                // members are gone.
                targets.extend(members.iter().cloned());
            }
        }

        if !self.may_signal {
            return Ok(());
        }

        let now = Instant::now();
        let is_due =
            |stat: &procfs::ProcessStat| self.terminated.get(stat).is_some_and(|at| now >= *at + self.term_grace);
        let due: Vec<procfs::ProcessStat> = targets.iter().filter(|stat| is_due(stat)).cloned().collect();
        targets.retain(|stat| !self.terminated.contains_key(stat));
        self.signal_processes(&targets, Signal::SIGTERM);
        self.signal_processes(&due, Signal::SIGKILL);
        self.terminated.extend(targets.into_iter().map(|stat| (stat, now)));
        self.killed.extend(due);
        Ok(())
    }

    fn signal_processes(&self, targets: &[procfs::ProcessStat], signal: Signal) {
        if !targets.is_empty() {
            procfs::signal_all(targets, signal);
            let (mount, holders) = (self.mount.describe(), procfs::format_list(targets));
            tracing::warn!(mount, holders, signal = signal.as_str(), "busy");
        }
    }

    /// Runs a system program, and returns true if it exited with 0.
    async fn run_helper(&self, program: &str, args: &[&str]) -> bool {
        let Some(invocation) =
            system_program(program, args, self.deadline_with_margin.saturating_duration_since(Instant::now()))
        else {
            return false;
        };
        process::run(&invocation, Cancel::never())
            .await
            .is_ok_and(|finished| finished.termination == process::Termination::Exited(0))
    }

    /// Describes the actions that were taken, and the processes that were signalled.
    fn describe_actions(&self) -> String {
        let mut actions = self.actions.clone();

        // The device name may have been reused for another file.
        let is_gone = |name: &str, file: &Path| {
            disk::loop_devices(|other, backing_file| (other, backing_file) == (name, file))
                .is_ok_and(|loops| loops.is_empty())
        };
        let gone = self.loops.iter().filter(|(name, file)| is_gone(name, file));
        actions.extend(gone.map(|(name, file)| format!("loop device {name} for {} detached", file.display())));

        let terminated: Vec<procfs::ProcessStat> = self.terminated.keys().cloned().collect();
        let killed: Vec<procfs::ProcessStat> = self.killed.iter().cloned().collect();
        for (signal, stats) in [(Signal::SIGTERM, terminated), (Signal::SIGKILL, killed)] {
            if !stats.is_empty() {
                actions.push(format!("{} sent to {}", signal.as_str(), procfs::format_list(&stats)));
            }
        }
        actions.join("; ")
    }

    fn failure_message(&self, reason: &str, found: &MountHolders) -> anyhow::Error {
        let mut parts = vec![reason.to_string()];
        if !found.processes.is_empty() {
            parts.push(format!("still held by {}", procfs::format_list(&found.processes)));
        }
        if !found.protected.is_empty() {
            parts.push(format!("held by {}, which Hearth never kills", procfs::format_list(&found.protected)));
        }
        if !found.disk_users.is_empty() {
            parts.push(format!(
                "{} uses the block device directly and is left alone",
                procfs::format_list(&found.disk_users)
            ));
        }
        for (_, members, _) in &found.namespace_copies {
            parts.push(format!("still mounted in the mount namespace of {}", procfs::format_list(members)));
        }
        parts.extend(found.swap_files.iter().map(|file| format!("the swap file {} is in use", file.display())));
        parts.extend(found.loops.iter().map(|(name, file)| format!("loop device {name} uses {}", file.display())));

        if parts.len() == 1 {
            parts.push("no process here holds it: look for NFS exports (exportfs -v)".into());
        }
        if !self.may_signal {
            parts.push("no process was signalled because of force_unmount=false".into());
        }
        parts.extend(Some(self.describe_actions()).filter(|summary| !summary.is_empty()));
        anyhow!("cannot unmount {}: {}", self.mount.describe(), parts.join("; "))
    }
}

/// Unmounts the target's mounts in reverse mount order, and stops at the first busy one. Also returns a description of
/// each unmount other than that of the target itself.
fn unmount_once(mount: &Mount, target: &UnmountTarget, force: bool) -> Result<(UnmountProgress, Vec<String>)> {
    let entries = table::read()?;
    let ids = target.mount_ids(&entries, true);
    let mut actions = Vec::new();
    for entry in table::with_submounts(&entries, &ids).into_iter().rev() {
        let directory = entry.directory.display();
        if entry.directory.parent().is_none() {
            continue;
        }

        let mut flags = MntFlags::UMOUNT_NOFOLLOW;
        flags.set(MntFlags::MNT_FORCE, force && entry.id == target.record.id);
        match umount2(&entry.directory, flags) {
            // Another process has already unmounted it.
            Err(Errno::EINVAL | Errno::ENOENT) => {}
            Ok(()) if entry.id == target.record.id => {}
            Ok(()) => actions.push(format!("{} unmounted from {directory}", entry.describe())),
            Err(Errno::EBUSY) => return Ok((UnmountProgress::Busy(format!("{directory} is busy")), actions)),
            Err(errno) => bail!("cannot unmount {directory}: {} ({errno:?})", errno.desc()),
        }
    }

    let entries = table::read()?;
    if let Some(entry) = entries.iter().find(|entry| ids.contains(&entry.id) && entry.directory.parent().is_some()) {
        return Ok((UnmountProgress::Busy(format!("{} is still mounted", entry.directory.display())), actions));
    }
    let busy_reason = disk_busy_reason(&target.record, &entries, &records::load_others(mount)?)?;
    Ok((busy_reason.map_or(UnmountProgress::Complete, UnmountProgress::Busy), actions))
}
