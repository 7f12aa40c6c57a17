//! Mount namespaces of other processes: containers, and services with `PrivateTmp=` or `ProtectSystem=`.

use super::table::{self, MountEntry};
use crate::process::procfs::ProcessStat;
use nix::fcntl::{OFlag, open, openat};
use nix::mount::{MntFlags, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::Mode;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

/// A mount namespace, as seen by the processes that share one root directory.
#[derive(Debug)]
pub(super) struct MountNamespace {
    /// True if this is the namespace of this process.
    pub is_local: bool,
    /// The processes in the namespace.
    pub members: Vec<ProcessStat>,
    /// The mount table.
    pub entries: Vec<MountEntry>,
}

/// Groups `processes` by mount namespace and root directory.
pub(super) fn group_by_namespace(processes: Vec<ProcessStat>) -> Vec<MountNamespace> {
    let namespace_key = |pid: &str| {
        let link = |name: &str| fs::read_link(format!("/proc/{pid}/{name}")).unwrap_or_default();
        (link("ns/mnt"), link("root"))
    };
    let local = namespace_key("self").0;

    let mut namespaces: BTreeMap<(PathBuf, PathBuf), MountNamespace> = BTreeMap::new();
    for stat in processes {
        let key = namespace_key(&stat.pid.to_string());
        if key.0.as_os_str().is_empty() {
            // The process is gone, or we are not permitted to inspect it.
            continue;
        }
        let is_local = key.0 == local;
        let namespace = namespaces.entry(key).or_insert_with(|| {
            let entries = table::read_for_pid(stat.pid);
            MountNamespace { is_local, members: Vec::new(), entries }
        });
        namespace.members.push(stat);
    }
    namespaces.into_values().collect()
}

/// Unmounts the mounts with these ids in the namespace of the process `member`, and returns the ids that remain
/// mounted. Returns `None` if the namespace could not be entered or read.
///
/// The work runs on a dedicated thread, which never returns to our namespace.
pub(super) fn unmount(member: i32, ids: BTreeSet<u64>) -> Option<BTreeSet<u64>> {
    let work = std::thread::spawn(move || enter_and_unmount(member, &ids));
    work.join().ok().flatten()
}

fn enter_and_unmount(member: i32, ids: &BTreeSet<u64>) -> Option<BTreeSet<u64>> {
    let namespace = File::open(format!("/proc/{member}/ns/mnt")).ok()?;
    // Open /proc first, because in the other namespace it may show different processes, or none.
    let proc = open("/proc", OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty()).ok()?;
    unshare(CloneFlags::CLONE_FS).ok()?;
    setns(&namespace, CloneFlags::CLONE_NEWNS).ok()?;

    let read = || {
        let table = openat(&proc, "thread-self/mountinfo", OFlag::O_RDONLY | OFlag::O_CLOEXEC, Mode::empty()).ok()?;
        let mut text = Vec::new();
        File::from(table).read_to_end(&mut text).ok()?;
        Some(table::parse_lenient(&text))
    };

    let entries = read()?;
    for entry in table::with_submounts(&entries, ids).into_iter().rev() {
        if entry.directory != Path::new("/") {
            let _ = umount2(&entry.directory, MntFlags::UMOUNT_NOFOLLOW);
        }
    }
    Some(read()?.iter().map(|entry| entry.id).filter(|id| ids.contains(id)).collect())
}
