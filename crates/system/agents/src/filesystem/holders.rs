//! Finds the processes and devices that keep a mounted file system busy.

use super::namespaces::{self, MountNamespace};
use super::table::{self, MountEntry};
use super::{disk, records::MountRecord};
use crate::process::procfs::{self, ProcessStat};
use nix::fcntl::{OFlag, open};
use nix::sys::stat::{Mode, fstat};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The mount that must be unmounted.
#[derive(Clone, Debug)]
pub(super) struct UnmountTarget {
    /// The record of the mount, which may already be unmounted.
    pub record: MountRecord,
    /// The path within the file system that is the root of the mount.
    pub root: PathBuf,
    /// The propagation peer groups of the mount.
    pub peers: BTreeSet<u64>,
    /// The device numbers of file systems in image files on the mount, which must be unmounted too.
    pub nested_devices: BTreeSet<u64>,
    /// The device numbers of the underlying disks. There may be several.
    pub disks: BTreeSet<u64>,
    /// True if every mount of the file system must be unmounted, so that another node can use its disk. Otherwise only
    /// this mount is affected, and processes that reach the same files through another mount are left alone.
    pub entire_device: bool,
}

/// The processes and devices that keep a mount busy.
#[derive(Debug, Default)]
pub(super) struct MountHolders {
    /// The processes that use the mount, in any namespace.
    pub processes: Vec<ProcessStat>,
    /// The users of the mount that are never killed: pid 1, this process and its parents.
    pub protected: Vec<ProcessStat>,
    /// The processes that have the disk itself open, such as fsck. Killing them could corrupt the disk.
    pub disk_users: Vec<ProcessStat>,
    /// The copies of the mount in other mount namespaces. Each tuple holds the pid of one process in the namespace, all
    /// its processes, and the mount ids.
    pub namespace_copies: Vec<(i32, Vec<ProcessStat>, BTreeSet<u64>)>,
    /// The swap files on the mount.
    pub swap_files: Vec<PathBuf>,
    /// The loop devices whose backing files are on the mount.
    pub loops: Vec<(String, PathBuf)>,
    /// The name and number of each device stacked on those loop devices, topmost first: partitions, logical volumes,
    /// encrypted disks.
    pub stacked_devices: Vec<(String, u64)>,
    /// The processes that have one of the loop devices or stacked devices open.
    pub stacked_device_users: Vec<ProcessStat>,
}

impl UnmountTarget {
    /// Creates the target for a file system that is no longer mounted, but whose disk is still in use.
    pub fn for_detached_mount(record: MountRecord, disks: BTreeSet<u64>) -> UnmountTarget {
        let (root, peers, nested_devices) = (PathBuf::from("/"), BTreeSet::new(), BTreeSet::new());
        UnmountTarget { record, root, peers, nested_devices, disks, entire_device: true }
    }

    /// Returns the ids of the mounts in a table that must be unmounted, excluding the mounts on top of them.
    pub fn mount_ids(&self, entries: &[MountEntry], is_local_namespace: bool) -> BTreeSet<u64> {
        let must_unmount = |entry: &&MountEntry| {
            let same_device = entry.device == self.record.device;
            let is_target_itself = is_local_namespace && entry.id == self.record.id;
            // An unmount propagates to copies in other namespaces, and fails if one of them is busy.
            let is_propagated_copy =
                !is_local_namespace && entry.root == self.root && !entry.peers.is_disjoint(&self.peers);
            self.nested_devices.contains(&entry.device)
                || same_device && (self.entire_device || is_target_itself || is_propagated_copy)
        };
        let mut mount_ids: BTreeSet<u64> = entries.iter().filter(must_unmount).map(|entry| entry.id).collect();

        // An overlay keeps the disks of its layers in use, wherever the overlay itself is mounted.
        let to_unmount: BTreeSet<u64> =
            table::with_submounts(entries, &mount_ids).iter().map(|entry| entry.id).collect();
        let is_visible = entries.iter().any(|entry| entry.device == self.record.device);
        let is_on_target = |path: &str| match is_visible {
            true => {
                table::mount_containing(entries, Path::new(path)).is_some_and(|entry| to_unmount.contains(&entry.id))
            }
            // A container has its own root directory, in which the disk is not visible.
            false => self.entire_device && Path::new(path).starts_with(&self.record.directory),
        };
        let overlays = entries.iter().filter(|entry| entry.layers().any(is_on_target));
        mount_ids.extend(overlays.map(|entry| entry.id));
        mount_ids
    }
}

/// Finds all processes and devices that keep the target mount busy, as far as /proc can be read. Missing one is safe:
/// the stop then fails, and never succeeds wrongly.
pub(super) fn find_holders(target: &UnmountTarget) -> MountHolders {
    let protected_pids = procfs::protected_pids();
    let namespaces = namespaces::group_by_namespace(
        procfs::list_processes().into_iter().flatten().filter(ProcessStat::is_alive).collect(),
    );
    let all_mount_ids: BTreeSet<u64> =
        namespaces.iter().flat_map(|namespace| &namespace.entries).map(|entry| entry.id).collect();

    let mut to_unmount = Vec::with_capacity(namespaces.len());
    for namespace in &namespaces {
        let mount_ids = target.mount_ids(&namespace.entries, namespace.is_local);
        let with_all_above = table::with_submounts(&namespace.entries, &mount_ids);
        to_unmount.push((namespace, mount_ids, with_all_above));
    }

    // Collect the ids of all namespaces, because a process whose root directory is on the mount does not see it in its
    // own table.
    let target_mount_ids: BTreeSet<u64> =
        to_unmount.iter().flat_map(|(.., entries)| entries).map(|entry| entry.id).collect();
    let mut holders = MountHolders::default();
    let mut sockets = SocketPaths::default();
    for (namespace, mount_ids, to_unmount) in to_unmount {
        let search = HolderSearch {
            target,
            namespace,
            to_unmount,
            target_mount_ids: &target_mount_ids,
            all_mount_ids: &all_mount_ids,
        };
        let users = namespace.members.iter().filter(|stat| search.process_uses_target(stat.pid, &mut sockets)).cloned();
        let (protected, users): (Vec<ProcessStat>, Vec<ProcessStat>) =
            users.partition(|stat| protected_pids.contains(&stat.pid));
        holders.processes.extend(users);
        holders.protected.extend(protected);
        holders
            .disk_users
            .extend(namespace.members.iter().filter(|stat| has_disk_open(stat.pid, &target.disks)).cloned());

        if let Some(first) = namespace.members.first().filter(|_| !namespace.is_local && !mount_ids.is_empty()) {
            let members =
                namespace.members.iter().filter(|stat| !protected_pids.contains(&stat.pid)).cloned().collect();
            holders.namespace_copies.push((first.pid, members, mount_ids));
        }

        if namespace.is_local && holders.swap_files.is_empty() && holders.loops.is_empty() {
            let is_backed_by_target =
                |name: &str| disk::file_system_of_loop(name).is_some_and(|device| target.record.has_device(device));
            holders.loops = disk::loop_devices(|name, file| {
                search.is_on_target(file) || target.entire_device && is_backed_by_target(name)
            })
            .unwrap_or_default();
            let loops: Vec<u64> =
                holders.loops.iter().filter_map(|(name, _)| disk::device_number_by_name(name).ok()?).collect();
            holders.stacked_devices = loops.iter().flat_map(|number| disk::stacked_devices(*number)).collect();
            let devices: BTreeSet<u64> =
                loops.into_iter().chain(holders.stacked_devices.iter().map(|(_, number)| *number)).collect();
            let is_stacked_device =
                |file: &Path| disk::device_number(file).is_some_and(|number| devices.contains(&number));
            holders.swap_files = active_swaps()
                .into_iter()
                .filter(|file| search.is_on_target(file) || is_stacked_device(file))
                .collect();
            if !devices.is_empty() {
                let all = namespaces
                    .iter()
                    .flat_map(|namespace| &namespace.members)
                    .filter(|stat| !protected_pids.contains(&stat.pid));
                holders.stacked_device_users = all.filter(|stat| has_disk_open(stat.pid, &devices)).cloned().collect();
            }
        }
    }

    holders.processes.sort();
    holders
}

fn has_disk_open(pid: i32, disks: &BTreeSet<u64>) -> bool {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut devices = files.filter(|file| fs::read_link(file).is_ok_and(|path| path.starts_with("/dev")));
    devices.any(|file| disk::device_number(&file).is_some_and(|number| disks.contains(&number)))
}

/// Returns the active swap files and devices.
fn active_swaps() -> Vec<PathBuf> {
    let text = fs::read_to_string("/proc/swaps").unwrap_or_default();
    let files = text.lines().filter_map(|line| line.split_whitespace().next()).filter(|name| name.starts_with('/'));
    files.map(|name| PathBuf::from(table::unescape(name))).collect()
}

/// The search for holders within one mount namespace.
struct HolderSearch<'a> {
    target: &'a UnmountTarget,
    namespace: &'a MountNamespace,
    /// The mounts that must be unmounted, including those on top of them.
    to_unmount: Vec<&'a MountEntry>,
    target_mount_ids: &'a BTreeSet<u64>,
    /// The mount ids of all namespaces. A mount that is in none of them was unmounted lazily.
    all_mount_ids: &'a BTreeSet<u64>,
}

impl HolderSearch<'_> {
    /// Returns true if a path is on one of the target mounts.
    fn is_on_target(&self, path: &Path) -> bool {
        table::mount_containing(&self.namespace.entries, path)
            .is_some_and(|entry| self.target_mount_ids.contains(&entry.id))
    }

    fn process_uses_target(&self, pid: i32, sockets: &mut SocketPaths) -> bool {
        let mut links = ["cwd", "root", "exe"].into_iter().map(|name| PathBuf::from(format!("/proc/{pid}/{name}")));
        links.any(|link| self.link_is_on_target(&link)) || self.has_open_file(pid, sockets) || self.has_mapped_file(pid)
    }

    /// Returns true if a link in /proc leads to a file on a target mount. A file on a network file system is checked by
    /// its path alone, because accessing it would block for ever if the server does not respond.
    fn link_is_on_target(&self, link: &Path) -> bool {
        let Ok(path) = fs::read_link(link) else { return false };
        match table::mount_containing(&self.namespace.entries, &path) {
            Some(entry) if entry.is_remote() => self.target_mount_ids.contains(&entry.id),
            _ => open_path(link).is_some_and(|file| {
                let id = mount_id_of(&format!("/proc/self/fdinfo/{}", file.as_raw_fd()));
                id.is_some_and(|id| self.is_target_mount(id, || fstat(&file).map(|metadata| metadata.st_dev).ok()))
            }),
        }
    }

    /// Returns true if the mount of an open file must be unmounted. A lazily unmounted file system has no mount point
    /// any more, so it is recognised by the file's device number.
    fn is_target_mount(&self, id: u64, device: impl Fn() -> Option<u64>) -> bool {
        let detached = || {
            let record = &self.target.record;
            device().is_some_and(|device| record.has_device(device))
        };
        self.target_mount_ids.contains(&id)
            || self.target.entire_device && !self.all_mount_ids.contains(&id) && detached()
    }

    fn has_open_file(&self, pid: i32, sockets: &mut SocketPaths) -> bool {
        let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.any(|file| {
            let number = file.file_name();
            let device = || fs::metadata(file.path()).map(|metadata| metadata.dev()).ok();
            let id = mount_id_of(&format!("/proc/{pid}/fdinfo/{}", number.to_string_lossy()));
            id.is_some_and(|id| self.is_target_mount(id, device)) || {
                let link = fs::read_link(file.path()).unwrap_or_default();
                let inode =
                    link.to_str().and_then(|link| link.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok());
                inode.is_some_and(|inode| self.socket_is_on_target(pid, inode, sockets))
            }
        })
    }

    /// Returns true if a Unix socket is bound to a path on a target mount. Such a socket keeps the mount busy while it
    /// exists.
    fn socket_is_on_target(&self, pid: i32, inode: u64, sockets: &mut SocketPaths) -> bool {
        let Some(path) = sockets.path(pid, inode) else { return false };
        if path.is_absolute() {
            return self.is_on_target(path);
        }
        let cwd = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default();
        self.is_on_target(&cwd.join(path))
    }

    fn has_mapped_file(&self, pid: i32) -> bool {
        let Ok(text) = fs::read(format!("/proc/{pid}/maps")) else { return false };
        let devices: BTreeSet<u64> =
            self.to_unmount.iter().map(|entry| entry.device).chain([self.target.record.device]).collect();
        String::from_utf8_lossy(&text).lines().any(|line| {
            // 7f01...-7f02... r--p 00000000 08:01 1234   /path
            let mut fields = line.split_whitespace();
            let (Some(range), Some(device)) = (fields.next(), fields.nth(2)) else { return false };
            if !parse_hex_device(device).is_some_and(|device| devices.contains(&device)) {
                return false;
            }
            let range: Vec<&str> = range.split('-').map(|end| end.trim_start_matches('0')).collect();
            self.link_is_on_target(Path::new(&format!("/proc/{pid}/map_files/{}", range.join("-"))))
        })
    }
}

/// Parses a device number in the format of /proc/PID/maps, such as `08:01`.
fn parse_hex_device(text: &str) -> Option<u64> {
    let (major, minor) = text.split_once(':')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    Some(nix::sys::stat::makedev(number(major)?, number(minor)?))
}

fn open_path(link: &Path) -> Option<OwnedFd> {
    open(link, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty()).ok()
}

/// Returns the mount id of an open file.
fn mount_id_of(fdinfo: &str) -> Option<u64> {
    let text = fs::read_to_string(fdinfo).ok()?;
    text.lines().find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok())
}

/// The paths of bound Unix sockets by inode, for each network namespace.
#[derive(Default)]
struct SocketPaths(BTreeMap<PathBuf, BTreeMap<u64, PathBuf>>);

impl SocketPaths {
    fn path(&mut self, pid: i32, inode: u64) -> Option<&PathBuf> {
        let namespace = fs::read_link(format!("/proc/{pid}/ns/net")).ok()?;
        let read = || {
            let text = fs::read(format!("/proc/{pid}/net/unix")).unwrap_or_default();
            String::from_utf8_lossy(&text).lines().filter_map(parse_bound_socket).collect()
        };
        self.0.entry(namespace).or_insert_with(read).get(&inode)
    }
}

/// Parses the inode and path from a line of /proc/net/unix. Returns `None` if the socket has no path in a file system.
fn parse_bound_socket(line: &str) -> Option<(u64, PathBuf)> {
    let mut remaining = line;
    let mut inode = None;
    for field in 0..7 {
        let (value, tail) = remaining.trim_start().split_once(' ')?;
        (inode, remaining) = ((field == 6).then_some(value), tail);
    }

    let path = remaining.trim_start();
    (!path.is_empty() && !path.starts_with('@')).then(|| Some((inode?.parse().ok()?, PathBuf::from(path))))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_socket_has_an_inode_and_a_path() {
        let line = "0000000000000000: 00000002 00000000 00010000 0001 01 21535 /srv/my data/sock";
        assert_eq!(parse_bound_socket(line), Some((21535, PathBuf::from("/srv/my data/sock"))));
        assert_eq!(parse_bound_socket("0000000000000000: 00000002 00000000 00010000 0001 01 21535 @abstract"), None);
        assert_eq!(parse_bound_socket("0000000000000000: 00000003 00000000 00000000 0001 03 20144"), None);
    }

    #[test]
    fn partial_unmount_selects_only_propagated_copies() {
        let lines = [
            "40 1 8:1 /www /srv/www rw shared:7 - ext4 /dev/sda1 rw",
            "41 1 8:1 /www /srv/www rw master:7 - ext4 /dev/sda1 rw",
            "42 1 8:1 /www /srv/www rw - ext4 /dev/sda1 rw",
            "43 1 8:1 / /srv/data rw shared:6 - ext4 /dev/sda1 rw",
        ];
        let entries: Vec<MountEntry> = lines.iter().filter_map(|line| table::parse(line)).collect();
        let target = |entire_device| UnmountTarget {
            record: MountRecord::from_entry(&entries[0], None),
            root: entries[0].root.clone(),
            peers: entries[0].peers.clone(),
            nested_devices: BTreeSet::new(),
            disks: BTreeSet::new(),
            entire_device,
        };
        assert_eq!(target(false).mount_ids(&entries[..1], true), BTreeSet::from([40]));
        assert_eq!(target(false).mount_ids(&entries[1..], false), BTreeSet::from([41]));
        assert_eq!(target(true).mount_ids(&entries, true), BTreeSet::from([40, 41, 42, 43]));
    }

    #[test]
    fn overlay_is_unmounted_with_its_layers() {
        let lines = [
            "1 0 0:2 / / rw - overlay none rw,lowerdir=/,upperdir=/up",
            "43 1 8:1 / /srv/data rw - ext4 /dev/sda1 rw",
            "44 1 0:50 / /mnt/merged rw - overlay overlay rw,lowerdir=/usr:/srv/data/layer,upperdir=/up",
            "45 1 0:51 / /mnt/other rw - overlay overlay rw,lowerdir=/usr,upperdir=/up",
        ];
        let entries: Vec<MountEntry> = lines.iter().filter_map(|line| table::parse(line)).collect();
        let target = UnmountTarget::for_detached_mount(MountRecord::from_entry(&entries[1], None), BTreeSet::new());
        assert_eq!(target.mount_ids(&entries, true), BTreeSet::from([43, 44]));
        let container = "1 0 0:50 / / rw - overlay overlay rw,lowerdir=/usr:/srv/data/layer,upperdir=/up";
        assert_eq!(target.mount_ids(&[table::parse(container).expect("a mountinfo line")], false), BTreeSet::from([1]));
    }
}
