//! What the configured device is on this machine.

use super::table::{self, Entry};
use super::{Mount, blocking, disk, helper, if_exists};
use crate::cancel::Cancel;
use crate::process::{self, Ending};
use nix::sys::stat::major;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long blkid(8) may take: it reads every disk.
const BLKID_WITHIN: Duration = Duration::from_secs(10);

/// The device, found by whatever name it was given.
#[derive(Clone, Debug)]
pub(super) struct Source {
    /// What the mount call gets.
    pub name: String,
    pub kind: Kind,
    /// The query that failed, if `kind` is incomplete. A mount that is not recognised may then still be this device.
    pub unanswered: Option<String>,
}

/// What it is.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    /// A block device, with the numbers of all that show the same data.
    Disk(BTreeSet<u64>),
    /// A file with a file system in it, and the numbers of the loop devices over it.
    Image(BTreeSet<u64>),
    /// A directory or file that is to be seen at a second place: file system, and path within that.
    Bound(u64, PathBuf),
    /// A server's share, or whatever the type makes of the name.
    Named,
    /// A disk, or a path, that is not on this machine at present.
    Missing,
}

impl Source {
    fn new(name: String, kind: Kind) -> Source {
        Source { name, kind, unanswered: None }
    }

    /// Whether no two machines may have it mounted.
    pub fn is_disk(&self) -> bool {
        self.disk().is_some()
    }

    /// The disk, or the file that is one.
    pub fn disk(&self) -> Option<&Path> {
        matches!(self.kind, Kind::Disk(_) | Kind::Image(_)).then(|| Path::new(&self.name))
    }

    /// The same of what is mounted: a name may lead to another disk by now, such as a snapshot, which has the same UUID.
    pub fn disk_of(&self, entry: &Entry) -> Option<PathBuf> {
        let own = |kind: &Kind| matches!(kind, Kind::Disk(_)).then(|| disk::path_of(entry.device)).flatten();
        own(&self.kind).or_else(|| self.disk().map(Path::to_path_buf))
    }

    /// The same where the device has no name any more.
    pub fn lost_disk_of(&self, entry: &Entry) -> Option<PathBuf> {
        matches!(self.kind, Kind::Missing).then(|| disk::path_of(entry.device)).flatten()
    }

    /// Device numbers of the disks under it.
    pub fn numbers(&self) -> BTreeSet<u64> {
        match &self.kind {
            Kind::Disk(numbers) | Kind::Image(numbers) => numbers.clone(),
            Kind::Bound(..) | Kind::Named | Kind::Missing => BTreeSet::new(),
        }
    }

    /// Whether a mount shows this device, by numbers, and by names only where nothing else exists.
    pub fn is_in(&self, entry: &Entry, mount: &Mount) -> bool {
        match &self.kind {
            Kind::Disk(numbers) | Kind::Image(numbers) => {
                numbers.contains(&entry.device)
                    // Btrfs, FUSE and others count with a number of their own and name the disk, or several of them.
                    || major(entry.device) == 0 && entry.source.starts_with('/') && {
                        let parts = entry.source.split(':').chain([entry.source.as_str()]);
                        parts.filter_map(|part| disk::number_of(Path::new(part))).any(|part| numbers.contains(&part))
                    }
            }
            Kind::Bound(device, root) => (entry.device, &entry.root) == (*device, root),
            Kind::Named => same_share(&entry.source, &self.name) && !self.differs_in_type(entry, mount),
            Kind::Missing => false,
        }
    }

    /// Whether a mount is certainly something else than this device. What a server or a helper program calls its mounts is
    /// their own affair: one that nobody can tell from ours counts as ours.
    pub fn is_not(&self, entry: &Entry, mount: &Mount) -> bool {
        if self.differs_in_type(entry, mount) {
            return true;
        }
        match &self.kind {
            Kind::Disk(_) | Kind::Image(_) => {
                let hidden = matches!(entry.fstype.as_str(), "btrfs" | "bcachefs" | "zfs");
                let hidden = hidden || entry.fstype.starts_with("fuse");
                major(entry.device) != 0 || !hidden || disk::number_of(Path::new(&entry.source)).is_some()
            }
            // What a bound directory lay on may have been unmounted since.
            Kind::Bound(..) => !Path::new(&mount.device).ends_with(entry.root.strip_prefix("/").unwrap_or(&entry.root)),
            Kind::Named => {
                share(&entry.source).is_some_and(|there| share(&self.name).is_some_and(|here| here != there))
            }
            Kind::Missing => false,
        }
    }

    fn differs_in_type(&self, entry: &Entry, mount: &Mount) -> bool {
        let family = |fstype: &str| match fstype {
            "ext2" | "ext3" | "ext4" => "ext".to_string(),
            "nfs4" => "nfs".to_string(),
            "smb3" => "cifs".to_string(),
            other => other.to_string(),
        };
        let open = mount.fstype.is_empty() || matches!(mount.fstype.as_str(), "auto" | "none");
        let helped = entry.fstype.starts_with("fuse") || mount.fstype.starts_with("fuse");
        !open && !helped && family(&entry.fstype) != family(&mount.fstype)
    }
}

/// The part of `server:/share` that is the same whatever the server is called.
fn share(name: &str) -> Option<&str> {
    let at = name.find(":/")?;
    Some(name[at + 1..].trim_end_matches('/'))
}

fn same_share(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

/// Finds the device. A query that fails is recorded in [`Source::unanswered`], so that a known mount can still be stopped.
pub(super) async fn find(mount: &Mount) -> Result<Source, String> {
    let name = match tag(&mount.device) {
        Some((tag, value)) => tagged(tag, value).await,
        None => Ok(Some(mount.device.clone())),
    };
    let (bound, missing) = (mount.is_bound(), Source::new(mount.device.clone(), Kind::Missing));
    let found = blocking(move || name?.map(|name| of_name(name, bound)).transpose()).await?;
    let mut source = match found {
        Ok(source) => source.unwrap_or(missing),
        // Whatever is at the mount point of a missing source counts as ours, and a bind mount can be nowhere else.
        Err(_) if bound => missing,
        Err(why) => Source { unanswered: Some(why), ..missing },
    };
    if let (Some((tag, value)), Kind::Disk(_)) = (tag(&mount.device), &source.kind) {
        match (twin(mount, &source, tag, value).await, &mut source.kind) {
            (Ok(Some(device)), Kind::Disk(numbers)) => numbers.extend([device]),
            (Ok(_), _) => {}
            (Err(why), _) => source.unanswered = Some(why),
        }
    }
    Ok(source)
}

/// Returns the disk at the mount point if it is another one with the same tag: a snapshot and its origin, or two paths to
/// one disk without multipath.
async fn twin(mount: &Mount, source: &Source, tag: &str, value: &str) -> Result<Option<u64>, String> {
    let directory = mount.directory.clone();
    let there = blocking(move || {
        let entries = table::read()?;
        super::resolve(&entries, &directory).map(|directory| table::on_top(&entries, &directory).cloned())
    });
    let is_candidate = |entry: &Entry| {
        major(entry.device) != 0 && !source.numbers().contains(&entry.device) && !source.differs_in_type(entry, mount)
    };
    let Some(entry) = there.await??.filter(is_candidate) else { return Ok(None) };
    let path = disk::path_of(entry.device)
        .ok_or_else(|| format!("{} at the mount point has no device file", entry.title()))?;
    let name = match tag {
        "PARTUUID" => "PART_ENTRY_UUID",
        "PARTLABEL" => "PART_ENTRY_NAME",
        other => other,
    };
    Ok(read_tag(&path, name).await?.eq_ignore_ascii_case(value.trim_matches('"')).then_some(entry.device))
}

/// Returns the value of a tag such as `TYPE`, read from the disk itself. It is empty if the disk has no such tag.
pub(super) async fn read_tag(disk: &Path, name: &str) -> Result<String, String> {
    Ok(blkid(&["-p", "-o", "value", "-s", name, &disk.display().to_string()]).await?.unwrap_or_default())
}

/// Returns the first line that blkid(8) prints, or `None` if it reports that nothing matches.
async fn blkid(args: &[&str]) -> Result<Option<String>, String> {
    let mut call = helper("blkid", args, BLKID_WITHIN).ok_or("blkid(8) is not installed")?;
    // Without its cache, which takes a disk for what lay there a moment ago: the option alone does not switch it off (util-linux
    // 2.38).
    call.env.push(("BLKID_FILE".into(), "/dev/null".into()));
    let found = process::run(&call, Cancel::never()).await.map_err(|error| format!("blkid: {error}"))?;
    match found.ending {
        Ending::Exited(0) => Ok(found.stdout.lines().next().map(str::to_owned)),
        Ending::Exited(2) => Ok(None),
        Ending::TimedOut { .. } => Err(format!("blkid did not finish within {}", crate::operation::span(BLKID_WITHIN))),
        _ => Err(format!("blkid failed: {}", found.said)),
    }
}

/// `LABEL=data`, or as options of mount(8): `-Ldata`, `-U uuid`, `--label=data`, `--uuid uuid`.
fn tag(device: &str) -> Option<(&str, &str)> {
    let options = [
        ("-L", "LABEL"),
        ("--label=", "LABEL"),
        ("--label ", "LABEL"),
        ("-U", "UUID"),
        ("--uuid=", "UUID"),
        ("--uuid ", "UUID"),
    ];
    let by_option =
        options.into_iter().find_map(|(option, tag)| Some((tag, device.strip_prefix(option)?.trim_start())));
    by_option.or_else(|| {
        device.split_once('=').filter(|(tag, _)| matches!(*tag, "UUID" | "LABEL" | "PARTUUID" | "PARTLABEL"))
    })
}

fn of_name(name: String, bound: bool) -> Result<Source, String> {
    if !name.starts_with('/') {
        return Ok(Source::new(name, Kind::Named));
    }
    // A link of udev may have colons in its name, as a server's share has.
    let found = fs::canonicalize(&name).and_then(|path| Ok((fs::metadata(&path)?, path)));
    if found.is_err() && name.starts_with("//") {
        return Ok(Source::new(name, Kind::Named));
    }
    let Some((data, path)) = if_exists(Path::new(&name), found)? else { return Ok(Source::new(name, Kind::Missing)) };
    let mut unanswered = None;
    let kind = if bound {
        place_of(&path)?.map_or(Kind::Missing, |(device, root)| Kind::Bound(device, root))
    } else if data.file_type().is_block_device() {
        Kind::Disk(disk::kin(data.rdev()).unwrap_or_else(|why| {
            // Without sysfs, an exclusive open can still prove that nothing uses the disk under any name.
            unanswered = Some(why).filter(|_| disk::claim(&path) != Ok(disk::Claim::Free));
            BTreeSet::from([data.rdev()])
        }))
    } else if data.is_file() {
        let loops = disk::loops_over(|_, file| file == path)?;
        Kind::Image(
            loops.iter().filter_map(|(name, _)| disk::number_by_name(name).transpose()).collect::<Result<_, _>>()?,
        )
    } else {
        return Ok(Source::new(name, Kind::Named));
    };
    Ok(Source { name: path.display().to_string(), kind, unanswered })
}

/// The file system on which a path lies, and the path within that.
fn place_of(path: &Path) -> Result<Option<(u64, PathBuf)>, String> {
    Ok(table::showing(&table::read()?, path).and_then(|entry| {
        let within = path.strip_prefix(&entry.directory).ok()?;
        // Joining an empty path would add a slash.
        let root = if within.as_os_str().is_empty() { entry.root.clone() } else { entry.root.join(within) };
        Some((entry.device, root))
    }))
}

/// The device with a tag: by udev's links, or where there is no udev by blkid(8).
async fn tagged(tag: &str, value: &str) -> Result<Option<String>, String> {
    let value = value.trim_matches('"');
    let link = PathBuf::from(format!("/dev/disk/by-{}/{}", tag.to_lowercase(), link_name(value)));
    if if_exists(&link, fs::metadata(&link))?.is_some() {
        return Ok(Some(link.display().to_string()));
    }
    if Path::new("/run/udev/control").exists() {
        return Ok(None);
    }
    // Of several the one that can be mounted.
    blkid(&["-c", "/dev/null", "-l", "-o", "device", "-t", &format!("{tag}={value}")]).await
}

/// A label as udev writes it into the name of a link.
fn link_name(value: &str) -> String {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "#+-.:=@_".contains(letter) || !letter.is_ascii();
    let coded = |letter: char| if plain(letter) { letter.to_string() } else { format!("\\x{:02x}", letter as u32) };
    value.chars().map(coded).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_looked_for_as_udev_writes_it() {
        assert_eq!(link_name("my data/1"), "my\\x20data\\x2f1");
        assert_eq!(link_name("größe_2"), "größe_2");
    }

    fn entry(line: &str) -> Entry {
        table::parse(line).expect("a mountinfo line")
    }

    #[test]
    fn only_what_is_certainly_something_else_is_not_ours() {
        let nfs = entry("9 1 0:50 / /srv rw - nfs4 10.0.0.9:/data rw");
        let share = |device: &str| {
            let source = Source::new(device.into(), Kind::Named);
            let mount = Mount::new(device, "/srv", "nfs", "");
            (source.is_in(&nfs, &mount), source.is_not(&nfs, &mount))
        };
        assert_eq!(share("10.0.0.9:/data/"), (true, false));
        assert_eq!(share("filer:/data"), (false, false), "the same share by another name of its server");
        assert_eq!(share("filer:/home"), (false, true));
        let gone = Source::new("/dev/sdb1".into(), Kind::Missing);
        let disk = Mount::new("/dev/sdb1", "/srv", "ext4", "");
        assert!(!gone.is_not(&entry("9 1 8:33 / /srv rw - ext4 /dev/sdc1 rw"), &disk), "a disk that lost its name");
        assert!(gone.is_not(&entry("9 1 0:44 / /srv rw - tmpfs none rw"), &disk));
    }

    #[test]
    fn tags_are_told_from_names() {
        assert_eq!(tag("-Ldata"), Some(("LABEL", "data")));
        assert_eq!(tag("UUID=0a-b"), Some(("UUID", "0a-b")));
        assert_eq!(tag("--label my data"), Some(("LABEL", "my data")));
        assert_eq!(tag("--uuid=0a-b"), Some(("UUID", "0a-b")));
        assert_eq!(tag("server:/a=b"), None);
    }
}
