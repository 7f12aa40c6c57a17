//! Stop: unmounts, ends whoever is in the way in the order that loses least, and asks the disk whether it is free (R-TAKE-8).

use super::holders::{self, Found, Target};
use super::notes::{self, Note};
use super::table::{self, Entry};
use super::{Mount, State, blocking, disk, elsewhere, helper, look, spaces};
use crate::cancel::Cancel;
use crate::process::{self, census};
use hearth_types::OpOutcome;
use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Most time for a holder to end after TERM.
const TERM_WAIT: Duration = Duration::from_secs(5);
/// The length of a whole stop with `fast_stop=true`.
const FAST_STOP: Duration = Duration::from_secs(6);
/// Network file systems whose pending requests a forced unmount aborts.
const FORCEABLE: [&str; 6] = ["nfs", "nfs4", "efs", "cifs", "smb3", "smbfs"];
/// Time kept at the end to say what happened before the operation's own deadline does.
const LAST_WORDS: Duration = Duration::from_millis(200);
/// Nobody is ended who is gone by himself so soon, as `df` and `ls` are.
const PASSERS_BY: Duration = Duration::from_millis(100);
/// Between the first two searches for holders, then twice as long each time: each reads all of /proc.
const SEARCH_AGAIN: Duration = Duration::from_millis(300);
/// Never longer between two searches.
const SEARCH_RARELY: Duration = Duration::from_secs(2);

/// Unmounts it; done if it is not mounted and its disk is free. `remark`: whom that took.
pub(super) async fn stop(mount: &Mount, deadline: Instant, remark: &mut Option<String>) -> Result<OpOutcome, String> {
    let look = look(mount).await?;
    let disks = look.source.numbers();
    let target = match (look.state, look.note) {
        (State::Mounted(entry) | State::Covered(entry, _), Some(note)) => {
            if entry.directory.parent().is_none() {
                return Err(format!(
                    "{} is the root file system of this node, and will not be unmounted",
                    mount.title()
                ));
            }
            let lost = Target::of_lost(note, disks);
            target(lost, &entry, &table::read()?, &notes::others(mount)?)
        }
        (State::Held, Some(note)) => Target::of_lost(note, disks),
        (State::Elsewhere(entry), _) => return Err(elsewhere(mount, &entry)),
        _ => return Ok(OpOutcome::Ok),
    };
    let mut clearing = Clearing::new(mount, target, deadline);
    clearing.run().await?;
    notes::forget(mount);
    *remark = Some(clearing.told()).filter(|told| !told.is_empty());
    Ok(OpOutcome::Ok)
}

/// Why a disk is still in use here though our mount of it is gone; none: it is free, or used by another mount of ours.
pub(super) fn is_held(note: &Note, entries: &[Entry], others: &[Note]) -> Result<Option<String>, String> {
    let Some(disk) = note.disk.as_ref().filter(|_| !shares_disk(note, entries, others)) else { return Ok(None) };
    Ok(match disk::claim_of_any(disk, note.device)? {
        disk::Claim::Free => None,
        disk::Claim::Mounted => Some("it is unmounted here, but its disk is still in use".into()),
        disk::Claim::Below(names) => Some(format!("{} on its disk is in use", names.join(", "))),
    })
}

/// Whether another mount of ours has the same disk: another subvolume of one btrfs. The last of them frees it.
fn shares_disk(note: &Note, entries: &[Entry], others: &[Note]) -> bool {
    let mut same = others.iter().filter(|other| other.disk.is_some() && other.device == note.device);
    same.any(|other| entries.iter().any(|entry| other.is(entry)))
}

/// What has to go with a mount that is there.
fn target(lost: Target, entry: &Entry, entries: &[Entry], others: &[Note]) -> Target {
    // The root file system stays, whatever else shows it.
    let is_root = table::on_top(entries, Path::new("/")).is_none_or(|root| root.device == entry.device);
    let whole = lost.note.disk.is_some() && !is_root && !shares_disk(&lost.note, entries, others);
    let mut target = Target { root: entry.root.clone(), peers: entry.peers.clone(), whole, ..lost };
    if whole {
        // A container whose root directory is such an overlay has nothing else that leads to the disk.
        let going = table::with_all_above(entries, &target.ids(entries, true)).into_iter();
        let unclear = going.filter(|entry| entry.layers().any(|path| !path.starts_with('/')));
        target.more = unclear.map(|entry| entry.device).collect();
    }
    target
}

/// What one round of unmounting has come to.
enum Left {
    Nothing,
    /// That is still there, in words.
    Busy(String),
}

/// The work of one stop.
struct Clearing<'a> {
    mount: &'a Mount,
    target: Target,
    end: Instant,
    patience: Duration,
    last_resort_at: Instant,
    /// False with `force_unmount=false`.
    may_signal: bool,
    /// Who got TERM, and when.
    asked: BTreeMap<census::Stat, Instant>,
    killed: BTreeSet<census::Stat>,
    /// Loop devices that are told to go, and the files behind them.
    loops: BTreeMap<String, PathBuf>,
    /// What else was done, in words.
    done: Vec<String>,
}

impl Clearing<'_> {
    fn new(mount: &Mount, target: Target, deadline: Instant) -> Clearing<'_> {
        let (now, fast_stop) = (Instant::now(), mount.policy.and_then(|policy| policy.fast_stop));
        let deadline = if fast_stop == Some(true) { deadline.min(now + FAST_STOP) } else { deadline };
        let end = deadline.checked_sub(LAST_WORDS).unwrap_or(deadline);
        let half = end.saturating_duration_since(now) / 2;
        let patience = if fast_stop.is_some() { half } else { TERM_WAIT.min(half) };
        let (last_resort_at, may_signal) = (now + patience / 2, notes::may_signal(mount));
        let (asked, killed, loops, done) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new(), Vec::new());
        Clearing { mount, target, end, patience, last_resort_at, may_signal, asked, killed, loops, done }
    }

    /// Until all of it is gone and the disk is free.
    async fn run(&mut self) -> Result<(), String> {
        let (mut search_at, mut search_again) = (Instant::now() + PASSERS_BY, SEARCH_AGAIN);
        let mut pause = Duration::from_millis(5);
        let mut found = Found::default();
        loop {
            let Left::Busy(why) = self.unmount().await? else { return Ok(()) };
            // Checked before the search, so that a KILL at the last moment is still followed by an unmount.
            if Instant::now() + pause >= self.end {
                return Err(self.failure(&why, &found));
            }
            if Instant::now() >= search_at {
                let target = self.target.clone();
                found = blocking(move || holders::of(&target)).await?;
                self.end_holders(&found).await?;
                // KILL is sent by a search, and a short stop timeout leaves no time for a late one.
                let kills = self.asked.values().map(|at| *at + self.patience).filter(|due| *due > search_at);
                search_at = kills.fold(Instant::now() + search_again, Instant::min);
                search_again = SEARCH_RARELY.min(search_again * 2);
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(Duration::from_millis(100));
        }
    }

    /// One round: what lies on it first, then itself.
    async fn unmount(&mut self) -> Result<Left, String> {
        let (mount, target) = (self.mount.clone(), self.target.clone());
        // Aborting requests can lose writes, so the file system first gets time to become idle.
        let force = FORCEABLE.contains(&mount.fstype.as_str()) && Instant::now() >= self.last_resort_at;
        let (left, done) = blocking(move || round(&mount, &target, force)).await??;
        self.done.extend(done);
        Ok(left)
    }

    /// Nothing is lost by an unmount elsewhere, by swapping in, and by taking a loop device away; then TERM, then KILL.
    async fn end_holders(&mut self, found: &Found) -> Result<(), String> {
        for file in &found.swaps {
            let file = file.display().to_string();
            if self.helped("swapoff", &[&file]).await {
                self.done.push(format!("swap file {file} switched off"));
            }
        }
        // What is mounted from any of these goes in the next round.
        self.target.more.extend(found.towers.iter().map(|(_, number)| *number));
        for (name, _) in &found.towers {
            if let Some(name) = disk::mapped_name(name)
                && self.helped("dmsetup", &["remove", &name]).await
            {
                self.done.push(format!("/dev/mapper/{name} removed"));
            }
        }
        for (name, file) in &found.loops {
            self.target.more.extend(disk::number_by_name(name).ok().flatten());
            // One that is in use goes when it is not any more.
            if self.helped("losetup", &["-d", &format!("/dev/{name}")]).await {
                self.loops.insert(name.clone(), file.clone());
            }
        }
        let mut targets = found.processes.clone();
        if Instant::now() >= self.last_resort_at {
            targets.extend(found.on_towers.iter().filter(|stat| !found.processes.contains(stat)).cloned());
        }
        for (member, members, ids) in found.copies.iter().filter(|_| self.target.whole) {
            let (member, ids) = (*member, ids.clone());
            let Some(left) = blocking(move || spaces::unmount(member, ids)).await? else { continue };
            if left.is_empty() {
                self.done.push(format!("unmounted in the mount namespace of {}", census::names(members)));
            } else if found.processes.is_empty() && Instant::now() >= self.last_resort_at {
                // Nobody there has anything open, and it cannot be taken from them: the disk is free when they are gone.
                targets.extend(members.iter().cloned());
            }
        }
        if !self.may_signal {
            return Ok(());
        }
        let now = Instant::now();
        let is_due = |stat: &census::Stat| self.asked.get(stat).is_some_and(|at| now >= *at + self.patience);
        let due: Vec<census::Stat> = targets.iter().filter(|stat| is_due(stat)).cloned().collect();
        targets.retain(|stat| !self.asked.contains_key(stat));
        self.signal(&targets, Signal::SIGTERM);
        self.signal(&due, Signal::SIGKILL);
        self.asked.extend(targets.into_iter().map(|stat| (stat, now)));
        self.killed.extend(due);
        Ok(())
    }

    fn signal(&self, targets: &[census::Stat], signal: Signal) {
        if !targets.is_empty() {
            census::signal(targets, signal);
            let (mount, holders) = (self.mount.title(), census::names(targets));
            tracing::warn!(mount, holders, signal = signal.as_str(), "busy");
        }
    }

    async fn helped(&self, program: &str, args: &[&str]) -> bool {
        let Some(call) = helper(program, args, self.end.saturating_duration_since(Instant::now())) else {
            return false;
        };
        process::run(&call, Cancel::never()).await.is_ok_and(|it| it.ending == process::Ending::Exited(0))
    }

    /// What was done, and to whom.
    fn told(&self) -> String {
        let mut told = self.done.clone();
        // Its name may be another file's by now.
        let is_gone = |name: &str, file: &Path| {
            disk::loops_over(|other, of| (other, of) == (name, file)).is_ok_and(|loops| loops.is_empty())
        };
        let gone = self.loops.iter().filter(|(name, file)| is_gone(name, file));
        told.extend(gone.map(|(name, file)| format!("loop device {name} for {} detached", file.display())));
        let asked: Vec<census::Stat> = self.asked.keys().cloned().collect();
        let killed: Vec<census::Stat> = self.killed.iter().cloned().collect();
        for (signal, stats) in [(Signal::SIGTERM, asked), (Signal::SIGKILL, killed)] {
            if !stats.is_empty() {
                told.push(format!("{} sent to {}", signal.as_str(), census::names(&stats)));
            }
        }
        told.join("; ")
    }

    fn failure(&self, why: &str, found: &Found) -> String {
        let mut parts = vec![why.to_string()];
        if !found.processes.is_empty() {
            parts.push(format!("still held by {}", census::names(&found.processes)));
        }
        if !found.spared.is_empty() {
            parts.push(format!("held by {}, which Hearth never kills", census::names(&found.spared)));
        }
        if !found.on_disk.is_empty() {
            parts.push(format!("{} uses the block device directly and is left alone", census::names(&found.on_disk)));
        }
        for (_, members, _) in &found.copies {
            parts.push(format!("still mounted in the mount namespace of {}", census::names(members)));
        }
        parts.extend(found.swaps.iter().map(|file| format!("the swap file {} is in use", file.display())));
        parts.extend(found.loops.iter().map(|(name, file)| format!("loop device {name} uses {}", file.display())));
        if parts.len() == 1 {
            parts.push("no process here holds it: look for NFS exports (exportfs -v)".into());
        }
        if !self.may_signal {
            parts.push("no process was signalled because of force_unmount=false".into());
        }
        parts.extend(Some(self.told()).filter(|told| !told.is_empty()));
        format!("cannot unmount {}: {}", self.mount.title(), parts.join("; "))
    }
}

/// Unmounts what can be, the last mounted first, up to the first that is busy. Also what that was, beside the mount itself.
fn round(mount: &Mount, target: &Target, force: bool) -> Result<(Left, Vec<String>), String> {
    let entries = table::read()?;
    let ids = target.ids(&entries, true);
    let mut done = Vec::new();
    for entry in table::with_all_above(&entries, &ids).into_iter().rev() {
        let place = entry.directory.display();
        if entry.directory.parent().is_none() {
            continue;
        }
        let mut flags = MntFlags::UMOUNT_NOFOLLOW;
        flags.set(MntFlags::MNT_FORCE, force && entry.id == target.note.id);
        match umount2(&entry.directory, flags) {
            // Not mounted any more: somebody else did it.
            Err(Errno::EINVAL | Errno::ENOENT) => {}
            Ok(()) if entry.id == target.note.id => {}
            Ok(()) => done.push(format!("{} unmounted from {place}", entry.title())),
            Err(Errno::EBUSY) => return Ok((Left::Busy(format!("{place} is busy")), done)),
            Err(errno) => return Err(format!("cannot unmount {place}: {} ({errno:?})", errno.desc())),
        }
    }
    let entries = table::read()?;
    if let Some(entry) = entries.iter().find(|entry| ids.contains(&entry.id) && entry.directory.parent().is_some()) {
        return Ok((Left::Busy(format!("{} is still mounted", entry.directory.display())), done));
    }
    let held = is_held(&target.note, &entries, &notes::others(mount)?)?;
    Ok((held.map_or(Left::Nothing, Left::Busy), done))
}
