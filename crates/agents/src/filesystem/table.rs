//! Mount tables, from /proc/PID/mountinfo.

use nix::sys::stat::makedev;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// One mounted file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The kernel's number of this mount; no other one has it at the same time, in whatever namespace.
    pub id: u64,
    /// Number of the mount on which it lies.
    pub parent: u64,
    /// Device number of the file system. Only a file system on one disk has that of its disk.
    pub device: u64,
    /// The directory of the file system that is shown there.
    pub root: PathBuf,
    /// Where.
    pub directory: PathBuf,
    /// Groups of mounts to which an unmount goes on from here, or from which it comes.
    pub peers: BTreeSet<u64>,
    /// Type.
    pub fstype: String,
    /// What was mounted, in the words of whoever did it.
    pub source: String,
    /// Options of the file system itself, which turn `ro` when the kernel gave up writing.
    pub super_options: String,
}

impl Entry {
    /// What systemd or autofs waits with until somebody looks; the file system itself is mounted over it.
    pub fn is_trap(&self) -> bool {
        self.fstype == "autofs"
    }

    /// `/dev/sdb1 (ext4)`, for messages.
    pub fn title(&self) -> String {
        format!("{} ({})", self.source, self.fstype)
    }

    /// Directories of which an overlay is made. Whoever mounted it may have named them from where he was: Docker does.
    pub fn layers(&self) -> impl Iterator<Item = &str> {
        let options = self.super_options.split(',').filter(|_| self.fstype == "overlay");
        let pairs = options.filter_map(|option| option.split_once('='));
        let layers = pairs.filter(|(name, _)| name.trim_end_matches('+').ends_with("dir"));
        layers.flat_map(|(_, paths)| paths.split(':')).filter(|path| !path.is_empty())
    }

    /// Whether looking at its files may wait for another machine.
    pub fn is_remote(&self) -> bool {
        let known = ["nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "afs", "ocfs2", "gfs2", "lustre"];
        known.contains(&self.fstype.as_str()) || self.fstype.starts_with("fuse.")
    }
}

/// That of this process, in mount order: of two at one place the later lies on top.
pub(super) fn read() -> Result<Vec<Entry>, String> {
    let text =
        fs::read("/proc/self/mountinfo").map_err(|error| format!("cannot read /proc/self/mountinfo: {error}"))?;
    parse_complete(&text).ok_or_else(|| "/proc/self/mountinfo is empty or has a line that is not understood".to_owned())
}

/// Parses a whole table. Returns `None` if it is empty or has a malformed line, which might describe the mount in question.
fn parse_complete(text: &[u8]) -> Option<Vec<Entry>> {
    let entries: Vec<Entry> = String::from_utf8_lossy(text).lines().map(parse).collect::<Option<_>>()?;
    (!entries.is_empty()).then_some(entries)
}

/// That of another process, as it sees it; empty if it is gone.
pub(super) fn of(pid: i32) -> Vec<Entry> {
    parse_all(&fs::read(format!("/proc/{pid}/mountinfo")).unwrap_or_default())
}

/// All lines that are of that form.
pub(super) fn parse_all(text: &[u8]) -> Vec<Entry> {
    String::from_utf8_lossy(text).lines().filter_map(parse).collect()
}

/// One line; none if it is not of that form.
pub(super) fn parse(line: &str) -> Option<Entry> {
    let (mount, rest) = line.split_once(" - ")?;
    let mount: Vec<&str> = mount.split(' ').collect();
    let mut rest = rest.split(' ');
    let peers = mount.get(6..).unwrap_or_default().iter().filter_map(|field| field.split_once(':'));
    Some(Entry {
        id: mount.first()?.parse().ok()?,
        parent: mount.get(1)?.parse().ok()?,
        device: number(mount.get(2)?)?,
        root: PathBuf::from(unescape(mount.get(3)?)),
        directory: PathBuf::from(unescape(mount.get(4)?)),
        peers: peers.filter(|(name, _)| *name != "propagate_from").filter_map(|(_, id)| id.parse().ok()).collect(),
        fstype: rest.next()?.to_string(),
        source: unescape(rest.next()?),
        super_options: rest.next().unwrap_or_default().to_string(),
    })
}

/// `8:17` as the kernel counts devices.
pub(super) fn number(text: &str) -> Option<u64> {
    let (major, minor) = text.trim().split_once(':')?;
    Some(makedev(major.parse().ok()?, minor.parse().ok()?))
}

/// Undoes the kernel's octal escapes: `\040` is a blank.
pub(super) fn unescape(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut plain = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let octal =
            bytes.get(at + 1..at + 4).filter(|digits| bytes[at] == b'\\' && digits.iter().all(u8::is_ascii_digit));
        match octal.and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok()) {
            Some(byte) => {
                plain.push(byte);
                at += 4;
            }
            None => {
                plain.push(bytes[at]);
                at += 1;
            }
        }
    }
    String::from_utf8_lossy(&plain).into_owned()
}

/// The entry on top at a directory, traps aside.
pub(super) fn on_top<'a>(entries: &'a [Entry], directory: &Path) -> Option<&'a Entry> {
    entries.iter().rev().find(|entry| entry.directory == directory && !entry.is_trap())
}

/// The entry that shows a path.
pub(super) fn showing<'a>(entries: &'a [Entry], path: &Path) -> Option<&'a Entry> {
    let depth = |entry: &&Entry| entry.directory.components().count();
    // Of equals the last, which lies on top.
    entries.iter().filter(|entry| path.starts_with(&entry.directory)).max_by_key(depth)
}

/// The mounts of `ids` and all that lie on them, in mount order.
pub(super) fn with_all_above<'a>(entries: &'a [Entry], ids: &BTreeSet<u64>) -> Vec<&'a Entry> {
    let mut found = ids.clone();
    // A mount that was moved stands before the one on which it lies.
    while let Some(more) = entries.iter().find(|it| found.contains(&it.parent) && !found.contains(&it.id)) {
        found.insert(more.id);
    }
    entries.iter().filter(|entry| found.contains(&entry.id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(lines: &[&str]) -> Vec<Entry> {
        parse_all(lines.join("\n").as_bytes())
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
    fn a_damaged_table_is_not_a_table_without_the_mount() {
        let root = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n";
        assert_eq!(
            parse_complete(format!("{root}2 1 0:5 / /srv rw - tmpfs  rw\n").as_bytes()).map(|all| all.len()),
            Some(2)
        );
        assert_eq!(parse_complete(format!("{root}2 1 8:17 / /srv rw").as_bytes()), None);
        assert_eq!(parse_complete(b""), None);
    }

    #[test]
    fn the_later_of_two_lies_on_top_and_a_trap_below_all() {
        let mut entries = table(&["1 0 8:1 / /srv rw - ext4 /dev/sda1 rw", "2 1 0:5 / /srv rw - tmpfs none rw"]);
        assert_eq!(on_top(&entries, Path::new("/srv")).map(|entry| entry.id), Some(2));
        assert_eq!(showing(&entries, Path::new("/srv/a")).map(|entry| entry.id), Some(2));
        entries = table(&["1 0 0:9 / /srv rw - autofs systemd-1 rw"]);
        assert_eq!(on_top(&entries, Path::new("/srv")), None);
    }

    #[test]
    fn what_lies_on_a_mount_is_found_by_number_and_not_by_path() {
        let entries = table(&[
            "5 4 0:9 / /srv/data/sub/moved rw - tmpfs moved rw",
            "2 1 0:7 / /srv/data/hidden rw - tmpfs under-it rw",
            "3 1 8:1 / /srv/data rw - ext4 /dev/sda1 rw",
            "4 3 0:8 / /srv/data/sub rw - tmpfs on-it rw",
        ]);
        let ids: Vec<u64> = with_all_above(&entries, &BTreeSet::from([3])).iter().map(|entry| entry.id).collect();
        assert_eq!(ids, [5, 3, 4]);
    }
}
