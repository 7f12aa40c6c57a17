//! Who keeps a mounted file system busy.

use super::spaces::{self, Space};
use super::table::{self, Entry};
use super::{disk, notes::Note};
use crate::process::census::{self, Stat};
use nix::fcntl::{OFlag, open};
use nix::sys::stat::{Mode, fstat};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// What has to go.
#[derive(Clone, Debug)]
pub(super) struct Target {
    /// The mount, as it is or was.
    pub note: Note,
    /// Where its file system begins that it shows.
    pub root: PathBuf,
    /// To which groups of mounts it belongs.
    pub peers: BTreeSet<u64>,
    /// Device numbers of what else has to go: file systems in files on it.
    pub more: BTreeSet<u64>,
    /// Numbers of the disks under it, of which there may be several.
    pub disks: BTreeSet<u64>,
    /// Whether all of the file system has to go, wherever it is mounted, so that another machine can have its disk. Else only
    /// this mount, and whoever uses the same files by another one is left alone.
    pub whole: bool,
}

/// Who and what is in the way.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// Processes that use it, in whatever namespace.
    pub processes: Vec<Stat>,
    /// Of them those that are never ended: pid 1, this process and its parents.
    pub spared: Vec<Stat>,
    /// Those that have the disk itself open, such as fsck: to end them could destroy it.
    pub on_disk: Vec<Stat>,
    /// Copies in other mount namespaces: somebody who is there, everybody who is, and the numbers of the mounts.
    pub copies: Vec<(i32, Vec<Stat>, BTreeSet<u64>)>,
    /// Swap files on it.
    pub swaps: Vec<PathBuf>,
    /// Loop devices over files on it.
    pub loops: Vec<(String, PathBuf)>,
    /// What lies on these, the uppermost first: partitions, logical volumes, encrypted disks. Name and device number.
    pub towers: Vec<(String, u64)>,
    /// Processes that have any of these devices open.
    pub on_towers: Vec<Stat>,
}

impl Target {
    /// Of what is mounted no more, and whose disk is in use all the same.
    pub fn of_lost(note: Note, disks: BTreeSet<u64>) -> Target {
        let (root, peers, more) = (PathBuf::from("/"), BTreeSet::new(), BTreeSet::new());
        Target { note, root, peers, more, disks, whole: true }
    }

    /// Numbers of the mounts in a table that have to go, without what lies on them.
    pub fn ids(&self, entries: &[Entry], ours: bool) -> BTreeSet<u64> {
        let goes = |entry: &&Entry| {
            let same = entry.device == self.note.device;
            self.more.contains(&entry.device)
                || same && self.whole
                || same && ours && entry.id == self.note.id
                // An unmount here takes a copy there along, and fails if that is busy.
                || same && !ours && entry.root == self.root && !entry.peers.is_disjoint(&self.peers)
        };
        let mut ids: BTreeSet<u64> = entries.iter().filter(goes).map(|entry| entry.id).collect();
        // An overlay keeps the disks of its layers in use, wherever it is mounted itself.
        let going: BTreeSet<u64> = table::with_all_above(entries, &ids).iter().map(|entry| entry.id).collect();
        let is_shown = entries.iter().any(|entry| entry.device == self.note.device);
        let on_it = |path: &str| match is_shown {
            true => table::showing(entries, Path::new(path)).is_some_and(|it| going.contains(&it.id)),
            // A container has a root directory of its own, in which the disk is not to be seen.
            false => self.whole && Path::new(path).starts_with(&self.note.directory),
        };
        let overlays = entries.iter().filter(|entry| entry.layers().any(on_it));
        ids.extend(overlays.map(|entry| entry.id));
        ids
    }
}

/// Looks for all of it, as far as /proc can be read. A holder that is missed makes the stop fail, never succeed.
pub(super) fn of(target: &Target) -> Found {
    let spared = census::spared();
    let spaces = spaces::all(census::all().into_iter().flatten().filter(Stat::is_alive).collect());
    let known: BTreeSet<u64> = spaces.iter().flat_map(|space| &space.entries).map(|entry| entry.id).collect();
    let mut going = Vec::with_capacity(spaces.len());
    for space in &spaces {
        let ids = target.ids(&space.entries, space.is_ours);
        let with_all_above = table::with_all_above(&space.entries, &ids);
        going.push((space, ids, with_all_above));
    }
    // Of all: who has its root directory on the mount does not see that in its own table.
    let hot: BTreeSet<u64> = going.iter().flat_map(|(.., entries)| entries).map(|entry| entry.id).collect();
    let mut found = Found::default();
    let mut sockets = Sockets::default();
    for (space, ids, going) in going {
        let search = Search { target, space, going, hot: &hot, known: &known };
        let users = space.members.iter().filter(|stat| search.uses(stat.pid, &mut sockets)).cloned();
        let (kept, users): (Vec<Stat>, Vec<Stat>) = users.partition(|stat| spared.contains(&stat.pid));
        found.processes.extend(users);
        found.spared.extend(kept);
        found.on_disk.extend(space.members.iter().filter(|stat| has_disk_open(stat.pid, &target.disks)).cloned());
        if let Some(first) = space.members.first().filter(|_| !space.is_ours && !ids.is_empty()) {
            let members = space.members.iter().filter(|stat| !spared.contains(&stat.pid)).cloned().collect();
            found.copies.push((first.pid, members, ids));
        }
        if space.is_ours && found.swaps.is_empty() && found.loops.is_empty() {
            let is_there = |name: &str| disk::file_system_of_loop(name).is_some_and(|device| target.note.has(device));
            found.loops =
                disk::loops_over(|name, file| search.shows(file) || target.whole && is_there(name)).unwrap_or_default();
            let loops: Vec<u64> = found.loops.iter().filter_map(|(name, _)| disk::number_by_name(name).ok()?).collect();
            found.towers = loops.iter().flat_map(|number| disk::tower(*number)).collect();
            let devices: BTreeSet<u64> =
                loops.into_iter().chain(found.towers.iter().map(|(_, number)| *number)).collect();
            let is_one = |file: &Path| disk::number_of(file).is_some_and(|number| devices.contains(&number));
            found.swaps = swaps().into_iter().filter(|file| search.shows(file) || is_one(file)).collect();
            if !devices.is_empty() {
                let all = spaces.iter().flat_map(|space| &space.members).filter(|stat| !spared.contains(&stat.pid));
                found.on_towers = all.filter(|stat| has_disk_open(stat.pid, &devices)).cloned().collect();
            }
        }
    }
    found.processes.sort();
    found
}

fn has_disk_open(pid: i32, disks: &BTreeSet<u64>) -> bool {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut devices = files.filter(|file| fs::read_link(file).is_ok_and(|path| path.starts_with("/dev")));
    devices.any(|file| disk::number_of(&file).is_some_and(|number| disks.contains(&number)))
}

/// Files that the kernel swaps to.
fn swaps() -> Vec<PathBuf> {
    let text = fs::read_to_string("/proc/swaps").unwrap_or_default();
    let files = text.lines().filter_map(|line| line.split_whitespace().next()).filter(|name| name.starts_with('/'));
    files.map(|name| PathBuf::from(table::unescape(name))).collect()
}

/// The search among those of one mount namespace.
struct Search<'a> {
    target: &'a Target,
    space: &'a Space,
    /// Mounts that have to go, with what lies on them.
    going: Vec<&'a Entry>,
    hot: &'a BTreeSet<u64>,
    /// Mounts of all namespaces: what is in none was unmounted lazily.
    known: &'a BTreeSet<u64>,
}

impl Search<'_> {
    /// Whether a path leads there.
    fn shows(&self, path: &Path) -> bool {
        table::showing(&self.space.entries, path).is_some_and(|entry| self.hot.contains(&entry.id))
    }

    fn uses(&self, pid: i32, sockets: &mut Sockets) -> bool {
        let mut links = ["cwd", "root", "exe"].into_iter().map(|name| PathBuf::from(format!("/proc/{pid}/{name}")));
        links.any(|link| self.leads_there(&link)) || self.has_open(pid, sockets) || self.maps(pid)
    }

    /// Whether a link of /proc leads to a file there. What another machine serves is judged by its path: looking at it would
    /// wait for ever where that does not answer.
    fn leads_there(&self, link: &Path) -> bool {
        let Ok(path) = fs::read_link(link) else { return false };
        match table::showing(&self.space.entries, &path) {
            Some(entry) if entry.is_remote() => self.hot.contains(&entry.id),
            _ => opened(link).is_some_and(|file| {
                let id = mount_of(&format!("/proc/self/fdinfo/{}", file.as_raw_fd()));
                id.is_some_and(|id| self.is_there(id, || fstat(&file).map(|data| data.st_dev).ok()))
            }),
        }
    }

    /// Whether the mount of an open file has to go. One that was unmounted lazily has no place any more, and is known by the
    /// device of the file.
    fn is_there(&self, id: u64, device: impl Fn() -> Option<u64>) -> bool {
        let detached = || {
            let note = &self.target.note;
            device().is_some_and(|device| note.has(device))
        };
        self.hot.contains(&id) || self.target.whole && !self.known.contains(&id) && detached()
    }

    fn has_open(&self, pid: i32, sockets: &mut Sockets) -> bool {
        let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.any(|file| {
            let number = file.file_name();
            let device = || fs::metadata(file.path()).map(|data| data.dev()).ok();
            let id = mount_of(&format!("/proc/{pid}/fdinfo/{}", number.to_string_lossy()));
            id.is_some_and(|id| self.is_there(id, device)) || {
                let link = fs::read_link(file.path()).unwrap_or_default();
                let inode =
                    link.to_str().and_then(|link| link.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok());
                inode.is_some_and(|inode| self.is_bound_there(pid, inode, sockets))
            }
        })
    }

    /// Whether a Unix socket was bound to a path there: it keeps the mount busy for as long as it lives.
    fn is_bound_there(&self, pid: i32, inode: u64, sockets: &mut Sockets) -> bool {
        let Some(path) = sockets.path(pid, inode) else { return false };
        if path.is_absolute() {
            return self.shows(path);
        }
        let from = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default();
        self.shows(&from.join(path))
    }

    fn maps(&self, pid: i32) -> bool {
        let Ok(text) = fs::read(format!("/proc/{pid}/maps")) else { return false };
        let devices: BTreeSet<u64> =
            self.going.iter().map(|entry| entry.device).chain([self.target.note.device]).collect();
        String::from_utf8_lossy(&text).lines().any(|line| {
            // 7f01...-7f02... r--p 00000000 08:01 1234   /path
            let mut fields = line.split_whitespace();
            let (Some(range), Some(device)) = (fields.next(), fields.nth(2)) else { return false };
            if !hexadecimal(device).is_some_and(|device| devices.contains(&device)) {
                return false;
            }
            let range: Vec<&str> = range.split('-').map(|end| end.trim_start_matches('0')).collect();
            self.leads_there(Path::new(&format!("/proc/{pid}/map_files/{}", range.join("-"))))
        })
    }
}

/// `08:01` as /proc/PID/maps has it.
fn hexadecimal(text: &str) -> Option<u64> {
    let (major, minor) = text.split_once(':')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    Some(nix::sys::stat::makedev(number(major)?, number(minor)?))
}

fn opened(link: &Path) -> Option<OwnedFd> {
    open(link, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty()).ok()
}

/// The number of the mount on which an open file lies.
fn mount_of(fdinfo: &str) -> Option<u64> {
    let text = fs::read_to_string(fdinfo).ok()?;
    text.lines().find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok())
}

/// Paths of bound Unix sockets by inode, for each network namespace.
#[derive(Default)]
struct Sockets(BTreeMap<PathBuf, BTreeMap<u64, PathBuf>>);

impl Sockets {
    fn path(&mut self, pid: i32, inode: u64) -> Option<&PathBuf> {
        let space = fs::read_link(format!("/proc/{pid}/ns/net")).ok()?;
        let read = || {
            let text = fs::read(format!("/proc/{pid}/net/unix")).unwrap_or_default();
            String::from_utf8_lossy(&text).lines().filter_map(bound).collect()
        };
        self.0.entry(space).or_insert_with(read).get(&inode)
    }
}

/// Inode and path of a line of /proc/net/unix; none: it has no path in a file system.
fn bound(line: &str) -> Option<(u64, PathBuf)> {
    let mut rest = line;
    let mut inode = None;
    for field in 0..7 {
        let (word, more) = rest.trim_start().split_once(' ')?;
        (inode, rest) = (Some(word).filter(|_| field == 6), more);
    }
    let path = rest.trim_start();
    (!path.is_empty() && !path.starts_with('@')).then(|| Some((inode?.parse().ok()?, PathBuf::from(path))))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_socket_has_an_inode_and_a_path() {
        let line = "0000000000000000: 00000002 00000000 00010000 0001 01 21535 /srv/my data/sock";
        assert_eq!(bound(line), Some((21535, PathBuf::from("/srv/my data/sock"))));
        assert_eq!(bound("0000000000000000: 00000002 00000000 00010000 0001 01 21535 @abstract"), None);
        assert_eq!(bound("0000000000000000: 00000003 00000000 00000000 0001 03 20144"), None);
    }

    #[test]
    fn only_copies_that_an_unmount_reaches_have_to_go_with_a_part_of_a_file_system() {
        let lines = [
            "40 1 8:1 /www /srv/www rw shared:7 - ext4 /dev/sda1 rw",
            "41 1 8:1 /www /srv/www rw master:7 - ext4 /dev/sda1 rw",
            "42 1 8:1 /www /srv/www rw - ext4 /dev/sda1 rw",
            "43 1 8:1 / /srv/data rw shared:6 - ext4 /dev/sda1 rw",
        ];
        let entries: Vec<Entry> = lines.iter().filter_map(|line| table::parse(line)).collect();
        let target = |whole| Target {
            note: Note::of(&entries[0], None),
            root: entries[0].root.clone(),
            peers: entries[0].peers.clone(),
            more: BTreeSet::new(),
            disks: BTreeSet::new(),
            whole,
        };
        assert_eq!(target(false).ids(&entries[..1], true), BTreeSet::from([40]));
        assert_eq!(target(false).ids(&entries[1..], false), BTreeSet::from([41]));
        assert_eq!(target(true).ids(&entries, true), BTreeSet::from([40, 41, 42, 43]));
    }

    #[test]
    fn an_overlay_goes_with_its_layers() {
        let lines = [
            "1 0 0:2 / / rw - overlay none rw,lowerdir=/,upperdir=/up",
            "43 1 8:1 / /srv/data rw - ext4 /dev/sda1 rw",
            "44 1 0:50 / /mnt/merged rw - overlay overlay rw,lowerdir=/usr:/srv/data/layer,upperdir=/up",
            "45 1 0:51 / /mnt/other rw - overlay overlay rw,lowerdir=/usr,upperdir=/up",
        ];
        let entries: Vec<Entry> = lines.iter().filter_map(|line| table::parse(line)).collect();
        let target = Target::of_lost(Note::of(&entries[1], None), BTreeSet::new());
        assert_eq!(target.ids(&entries, true), BTreeSet::from([43, 44]));
        let container = "1 0 0:50 / / rw - overlay overlay rw,lowerdir=/usr:/srv/data/layer,upperdir=/up";
        assert_eq!(target.ids(&[table::parse(container).expect("a mountinfo line")], false), BTreeSet::from([1]));
    }
}
