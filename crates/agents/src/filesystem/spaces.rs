//! Mount namespaces of others: containers, and services with PrivateTmp= or ProtectSystem=.

use super::table::{self, Entry};
use crate::process::census::Stat;
use nix::fcntl::{OFlag, open, openat};
use nix::mount::{MntFlags, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::Mode;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

/// One mount namespace, as those see it who have one root directory.
#[derive(Debug)]
pub(super) struct Space {
    /// Whether it is that of this process.
    pub is_ours: bool,
    /// Who is in it.
    pub members: Vec<Stat>,
    /// Its mounts.
    pub entries: Vec<Entry>,
}

/// All of them in which any of `processes` is.
pub(super) fn all(processes: Vec<Stat>) -> Vec<Space> {
    let place = |pid: &str| {
        let link = |name: &str| fs::read_link(format!("/proc/{pid}/{name}")).unwrap_or_default();
        (link("ns/mnt"), link("root"))
    };
    let ours = place("self").0;
    let mut spaces: BTreeMap<(PathBuf, PathBuf), Space> = BTreeMap::new();
    for stat in processes {
        let key = place(&stat.pid.to_string());
        if key.0.as_os_str().is_empty() {
            // It is gone, or not ours to look at.
            continue;
        }
        let is_ours = key.0 == ours;
        let space = spaces.entry(key).or_insert_with(|| {
            let entries = table::of(stat.pid);
            Space { is_ours, members: Vec::new(), entries }
        });
        space.members.push(stat);
    }
    spaces.into_values().collect()
}

/// Unmounts what has one of these numbers in the namespace of a process; the numbers of what is left there.
/// Returns `None` if the namespace could not be entered or read.
///
/// On a thread of its own: it never comes back into our namespace.
pub(super) fn unmount(member: i32, ids: BTreeSet<u64>) -> Option<BTreeSet<u64>> {
    let work = std::thread::spawn(move || leave(member, &ids));
    work.join().ok().flatten()
}

fn leave(member: i32, ids: &BTreeSet<u64>) -> Option<BTreeSet<u64>> {
    let space = File::open(format!("/proc/{member}/ns/mnt")).ok()?;
    // There /proc may show other processes, or none.
    let proc = open("/proc", OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty()).ok()?;
    unshare(CloneFlags::CLONE_FS).ok()?;
    setns(&space, CloneFlags::CLONE_NEWNS).ok()?;
    let read = || {
        let table = openat(&proc, "thread-self/mountinfo", OFlag::O_RDONLY | OFlag::O_CLOEXEC, Mode::empty()).ok()?;
        let mut text = Vec::new();
        File::from(table).read_to_end(&mut text).ok()?;
        Some(table::parse_all(&text))
    };
    let entries = read()?;
    for entry in table::with_all_above(&entries, ids).into_iter().rev() {
        if entry.directory != Path::new("/") {
            let _ = umount2(&entry.directory, MntFlags::UMOUNT_NOFOLLOW);
        }
    }
    Some(read()?.iter().map(|entry| entry.id).filter(|id| ids.contains(id)).collect())
}
