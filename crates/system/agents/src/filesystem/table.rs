//! Mount tables, from /proc/PID/mountinfo.

use anyhow::{Context, Result};
use nix::sys::stat::makedev;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// One mounted file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MountEntry {
    /// The kernel's mount id, which is unique across all namespaces at any one time.
    pub id: u64,
    /// The id of the parent mount.
    pub parent: u64,
    /// The device number of the file system. It equals that of the disk only for a file system on a single disk.
    pub device: u64,
    /// The directory of the file system that is the root of this mount.
    pub root: PathBuf,
    /// The mount point.
    pub directory: PathBuf,
    /// The peer groups to which, or from which, an unmount propagates.
    pub peers: BTreeSet<u64>,
    /// The file system type.
    pub fstype: String,
    /// The source, as it was passed to the mount call.
    pub source: String,
    /// The superblock options. They change to `ro` when the kernel stops writing after an error.
    pub super_options: String,
}

impl MountEntry {
    /// Returns true for an automount trigger of systemd or autofs. The real file system is mounted over it on first
    /// access.
    pub fn is_automount(&self) -> bool {
        self.fstype == "autofs"
    }

    /// Describes the mount for messages, such as `/dev/sdb1 (ext4)`.
    pub fn describe(&self) -> String {
        format!("{} ({})", self.source, self.fstype)
    }

    /// Returns the layer directories of an overlay. They may be relative to the working directory of the process that
    /// mounted it, as Docker's are.
    pub fn layers(&self) -> impl Iterator<Item = &str> {
        let options = self.super_options.split(',').filter(|_| self.fstype == "overlay");
        let pairs = options.filter_map(|option| option.split_once('='));
        let layers = pairs.filter(|(name, _)| name.trim_end_matches('+').ends_with("dir"));
        layers.flat_map(|(_, paths)| paths.split(':')).filter(|path| !path.is_empty())
    }

    /// Returns true if accessing the files may block on another host.
    pub fn is_remote(&self) -> bool {
        let remote_types = ["nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "afs", "ocfs2", "gfs2", "lustre"];
        remote_types.contains(&self.fstype.as_str()) || self.fstype.starts_with("fuse.")
    }
}

/// Returns the mount table of this process in mount order. Of two mounts on one directory, the later one is on top.
pub(super) fn read() -> Result<Vec<MountEntry>> {
    let text = fs::read("/proc/self/mountinfo").context("cannot read /proc/self/mountinfo")?;
    parse_strict(&text).context("/proc/self/mountinfo is empty or has a line that is not understood")
}

/// Parses a whole table. Returns `None` if it is empty or has a malformed line, which might describe the mount in question.
fn parse_strict(text: &[u8]) -> Option<Vec<MountEntry>> {
    let entries: Vec<MountEntry> = String::from_utf8_lossy(text).lines().map(parse).collect::<Option<_>>()?;
    (!entries.is_empty()).then_some(entries)
}

/// Returns the mount table as another process sees it, or an empty one if the process is gone.
pub(super) fn read_for_pid(pid: i32) -> Vec<MountEntry> {
    parse_lenient(&fs::read(format!("/proc/{pid}/mountinfo")).unwrap_or_default())
}

/// Parses all well-formed lines, and skips the others.
pub(super) fn parse_lenient(text: &[u8]) -> Vec<MountEntry> {
    String::from_utf8_lossy(text).lines().filter_map(parse).collect()
}

/// Parses one line. Returns `None` if it is malformed.
pub(super) fn parse(line: &str) -> Option<MountEntry> {
    let (mount, fs_fields) = line.split_once(" - ")?;
    let mount: Vec<&str> = mount.split(' ').collect();
    let mut fs_fields = fs_fields.split(' ');
    let peers = mount.get(6..).unwrap_or_default().iter().filter_map(|field| field.split_once(':'));
    Some(MountEntry {
        id: mount.first()?.parse().ok()?,
        parent: mount.get(1)?.parse().ok()?,
        device: parse_device_number(mount.get(2)?)?,
        root: PathBuf::from(unescape(mount.get(3)?)),
        directory: PathBuf::from(unescape(mount.get(4)?)),
        peers: peers.filter(|(name, _)| *name != "propagate_from").filter_map(|(_, id)| id.parse().ok()).collect(),
        fstype: fs_fields.next()?.to_string(),
        source: unescape(fs_fields.next()?),
        super_options: fs_fields.next().unwrap_or_default().to_string(),
    })
}

/// Parses a device number such as `8:17`.
pub(super) fn parse_device_number(text: &str) -> Option<u64> {
    let (major, minor) = text.trim().split_once(':')?;
    Some(makedev(major.parse().ok()?, minor.parse().ok()?))
}

/// Decodes the kernel's octal escapes, such as `\040` for a space.
pub fn unescape(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut unescaped = Vec::with_capacity(bytes.len());
    let mut index = 0;
    while index < bytes.len() {
        let octal = bytes
            .get(index + 1..index + 4)
            .filter(|digits| bytes[index] == b'\\' && digits.iter().all(u8::is_ascii_digit));
        match octal.and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok()) {
            Some(byte) => {
                unescaped.push(byte);
                index += 4;
            }
            None => {
                unescaped.push(bytes[index]);
                index += 1;
            }
        }
    }
    String::from_utf8_lossy(&unescaped).into_owned()
}

/// Returns the topmost mount on a directory, ignoring automount triggers.
pub(super) fn topmost_mount<'a>(entries: &'a [MountEntry], directory: &Path) -> Option<&'a MountEntry> {
    entries.iter().rev().find(|entry| entry.directory == directory && !entry.is_automount())
}

/// Returns the mount that contains a path.
pub(super) fn mount_containing<'a>(entries: &'a [MountEntry], path: &Path) -> Option<&'a MountEntry> {
    let depth = |entry: &&MountEntry| entry.directory.components().count();
    // Among equally deep mounts, `max_by_key` returns the last one, which is on top.
    entries.iter().filter(|entry| path.starts_with(&entry.directory)).max_by_key(depth)
}

/// Returns the mounts in `ids` and all mounts on top of them, in mount order.
pub(super) fn with_submounts<'a>(entries: &'a [MountEntry], ids: &BTreeSet<u64>) -> Vec<&'a MountEntry> {
    let mut found = ids.clone();
    // A mount that was moved is listed before its parent.
    while let Some(child) = entries.iter().find(|entry| found.contains(&entry.parent) && !found.contains(&entry.id)) {
        found.insert(child.id);
    }
    entries.iter().filter(|entry| found.contains(&entry.id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(lines: &[&str]) -> Vec<MountEntry> {
        parse_lenient(lines.join("\n").as_bytes())
    }

    #[test]
    fn escapes_and_optional_fields_are_read() {
        let line =
            "36 35 98:0 / /mnt/a\\040b\\134c rw,noatime master:1 shared:2 - ext3 /dev/my\\011disk rw,errors=continue";
        let entry = parse(line).expect("a mountinfo line");
        assert_eq!(entry.directory, Path::new("/mnt/a b\\c"));
        assert_eq!((entry.device, entry.fstype.as_str()), (makedev(98, 0), "ext3"));
        assert_eq!((entry.id, entry.parent, entry.source.as_str()), (36, 35, "/dev/my\tdisk"));
        assert_eq!(entry.peers, BTreeSet::from([1, 2]));
        assert_eq!(unescape("\\9"), "\\9");
    }

    #[test]
    fn damaged_table_is_an_error_and_not_an_absent_mount() {
        let root = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n";
        assert_eq!(
            parse_strict(format!("{root}2 1 0:5 / /srv rw - tmpfs  rw\n").as_bytes()).map(|entries| entries.len()),
            Some(2)
        );
        assert_eq!(parse_strict(format!("{root}2 1 8:17 / /srv rw").as_bytes()), None);
        assert_eq!(parse_strict(b""), None);
    }

    #[test]
    fn later_mount_is_on_top_and_automounts_are_skipped() {
        let mut entries = table(&["1 0 8:1 / /srv rw - ext4 /dev/sda1 rw", "2 1 0:5 / /srv rw - tmpfs none rw"]);
        assert_eq!(topmost_mount(&entries, Path::new("/srv")).map(|entry| entry.id), Some(2));
        assert_eq!(mount_containing(&entries, Path::new("/srv/a")).map(|entry| entry.id), Some(2));
        entries = table(&["1 0 0:9 / /srv rw - autofs systemd-1 rw"]);
        assert_eq!(topmost_mount(&entries, Path::new("/srv")), None);
    }

    #[test]
    fn submounts_are_found_by_id_and_not_by_path() {
        let entries = table(&[
            "5 4 0:9 / /srv/data/sub/moved rw - tmpfs moved rw",
            "2 1 0:7 / /srv/data/hidden rw - tmpfs under-it rw",
            "3 1 8:1 / /srv/data rw - ext4 /dev/sda1 rw",
            "4 3 0:8 / /srv/data/sub rw - tmpfs on-it rw",
        ]);
        let ids: Vec<u64> = with_submounts(&entries, &BTreeSet::from([3])).iter().map(|entry| entry.id).collect();
        assert_eq!(ids, [5, 3, 4]);
    }
}
