//! Resolves the configured device of a mount on this node.

use super::table::{self, MountEntry};
use super::{Mount, disk, none_if_not_found, run_blocking, system_program};
use crate::cancel::Cancel;
use crate::process::{self, Termination};
use anyhow::{Context, Result, bail};
use nix::sys::stat::major;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The timeout for blkid(8), which reads every disk.
const BLKID_TIMEOUT: Duration = Duration::from_secs(10);

/// The resolved device of a mount.
#[derive(Debug)]
pub(super) struct MountSource {
    /// The name that is passed to the mount call.
    pub name: String,
    pub kind: SourceKind,
    /// The error of a failed query, if `kind` is incomplete. A mount that is not recognised may then still be this
    /// device.
    pub query_error: Option<anyhow::Error>,
}

/// The kind of a mount source.
#[derive(Clone, Debug)]
pub(super) enum SourceKind {
    /// A block device, with the numbers of all devices that expose the same data.
    Disk(BTreeSet<u64>),
    /// An image file, with the numbers of the loop devices over it.
    Image(BTreeSet<u64>),
    /// The source of a bind mount: the device number of its file system, and its path within that file system.
    Bind(u64, PathBuf),
    /// A network share, or any other name that the file system type interprets.
    Other,
    /// A disk or path that does not currently exist on this node.
    Missing,
}

impl MountSource {
    fn new(name: String, kind: SourceKind) -> MountSource {
        MountSource { name, kind, query_error: None }
    }

    /// Returns true if only one node at a time may mount this source.
    pub fn is_disk(&self) -> bool {
        self.disk().is_some()
    }

    /// Returns the path of the disk or image file.
    pub fn disk(&self) -> Option<&Path> {
        matches!(self.kind, SourceKind::Disk(_) | SourceKind::Image(_)).then(|| Path::new(&self.name))
    }

    /// Returns the disk behind a mounted entry. The configured name may by now lead to another disk, such as a snapshot
    /// with the same UUID.
    pub fn disk_of(&self, entry: &MountEntry) -> Option<PathBuf> {
        let mounted_disk =
            |kind: &SourceKind| matches!(kind, SourceKind::Disk(_)).then(|| disk::device_path(entry.device)).flatten();
        mounted_disk(&self.kind).or_else(|| self.disk().map(Path::to_path_buf))
    }

    /// Returns the disk behind a mounted entry if the configured name no longer exists.
    pub fn lost_disk_of(&self, entry: &MountEntry) -> Option<PathBuf> {
        matches!(self.kind, SourceKind::Missing).then(|| disk::device_path(entry.device)).flatten()
    }

    /// Returns the device numbers of the underlying disks.
    pub fn device_numbers(&self) -> BTreeSet<u64> {
        match &self.kind {
            SourceKind::Disk(device_numbers) | SourceKind::Image(device_numbers) => device_numbers.clone(),
            SourceKind::Bind(..) | SourceKind::Other | SourceKind::Missing => BTreeSet::new(),
        }
    }

    /// Returns true if the entry is a mount of this source. Compares device numbers, and names only if there are no
    /// numbers.
    pub fn is_source_of(&self, entry: &MountEntry, mount: &Mount) -> bool {
        match &self.kind {
            SourceKind::Disk(device_numbers) | SourceKind::Image(device_numbers) => {
                device_numbers.contains(&entry.device)
                    // Btrfs, FUSE and others use an anonymous device number, and name one or more disks as the source.
                    || major(entry.device) == 0 && entry.source.starts_with('/') && {
                        let parts = entry.source.split(':').chain([entry.source.as_str()]);
                        parts.filter_map(|part| disk::device_number(Path::new(part))).any(|part| device_numbers.contains(&part))
                    }
            }
            SourceKind::Bind(device, root) => (entry.device, &entry.root) == (*device, root),
            SourceKind::Other => is_same_share(&entry.source, &self.name) && !self.differs_in_type(entry, mount),
            SourceKind::Missing => false,
        }
    }

    /// Returns true if the entry is certainly not a mount of this source. Servers and helper programs name their mounts
    /// as they like, so a mount that cannot be distinguished from ours counts as ours.
    pub fn is_certainly_not_source_of(&self, entry: &MountEntry, mount: &Mount) -> bool {
        if self.differs_in_type(entry, mount) {
            return true;
        }
        match &self.kind {
            SourceKind::Disk(_) | SourceKind::Image(_) => {
                let hides_device = matches!(entry.fstype.as_str(), "btrfs" | "bcachefs" | "zfs");
                let hides_device = hides_device || entry.fstype.starts_with("fuse");
                major(entry.device) != 0 || !hides_device || disk::device_number(Path::new(&entry.source)).is_some()
            }
            // The file system that held the source directory may have been unmounted since.
            SourceKind::Bind(..) => {
                !Path::new(&mount.device).ends_with(entry.root.strip_prefix("/").unwrap_or(&entry.root))
            }
            SourceKind::Other => {
                let configured = share_path(&self.name);
                share_path(&entry.source)
                    .is_some_and(|mounted| configured.is_some_and(|configured| configured != mounted))
            }
            SourceKind::Missing => false,
        }
    }

    fn differs_in_type(&self, entry: &MountEntry, mount: &Mount) -> bool {
        let family = |fstype: &str| match fstype {
            "ext2" | "ext3" | "ext4" => "ext".to_string(),
            "nfs4" => "nfs".to_string(),
            "smb3" => "cifs".to_string(),
            other => other.to_string(),
        };
        let is_unspecified = mount.fstype.is_empty() || matches!(mount.fstype.as_str(), "auto" | "none");
        let is_fuse = entry.fstype.starts_with("fuse") || mount.fstype.starts_with("fuse");
        !is_unspecified && !is_fuse && family(&entry.fstype) != family(&mount.fstype)
    }
}

/// Returns the path in `server:/share`, which does not depend on the name of the server.
fn share_path(name: &str) -> Option<&str> {
    let index = name.find(":/")?;
    Some(name[index + 1..].trim_end_matches('/'))
}

fn is_same_share(first: &str, second: &str) -> bool {
    first.trim_end_matches('/') == second.trim_end_matches('/')
}

/// Resolves the device. A failed query is recorded in [`MountSource::query_error`], so that a known mount can still be
/// stopped.
pub(super) async fn resolve_source(mount: &Mount) -> Result<MountSource> {
    let name = match parse_tag(&mount.device) {
        Some((tag, value)) => find_by_tag(tag, value).await,
        None => Ok(Some(mount.device.clone())),
    };

    let (is_bind_mount, missing) = (mount.is_bind_mount(), MountSource::new(mount.device.clone(), SourceKind::Missing));
    let found = run_blocking(move || name?.map(|name| resolve_name(name, is_bind_mount)).transpose()).await?;
    let mut source = match found {
        Ok(source) => source.unwrap_or(missing),
        // Treat an unresolvable bind source as missing. Any mount at the mount point then counts as this resource, and
        // a bind mount cannot be active anywhere else.
        Err(_) if is_bind_mount => missing,
        Err(reason) => MountSource { query_error: Some(reason), ..missing },
    };

    if let (Some((tag, value)), SourceKind::Disk(_)) = (parse_tag(&mount.device), &source.kind) {
        match (find_disk_with_same_tag(mount, &source, tag, value).await, &mut source.kind) {
            (Ok(Some(device)), SourceKind::Disk(device_numbers)) => device_numbers.extend([device]),
            (Ok(_), _) => {}
            (Err(reason), _) => source.query_error = Some(reason),
        }
    }
    Ok(source)
}

/// Returns the device number of the disk at the mount point, if that disk differs from `source` but has the same tag.
/// This happens with a snapshot and its origin, or with two paths to one disk without multipath.
async fn find_disk_with_same_tag(mount: &Mount, source: &MountSource, tag: &str, value: &str) -> Result<Option<u64>> {
    let directory = mount.directory.clone();
    let top = run_blocking(move || {
        let entries = table::read()?;
        super::resolve_mount_point(&entries, &directory)
            .map(|directory| table::topmost_mount(&entries, &directory).cloned())
    });
    let is_candidate = |entry: &MountEntry| {
        major(entry.device) != 0
            && !source.device_numbers().contains(&entry.device)
            && !source.differs_in_type(entry, mount)
    };
    let Some(entry) = top.await??.filter(is_candidate) else { return Ok(None) };

    let path = disk::device_path(entry.device)
        .with_context(|| format!("{} at the mount point has no device file", entry.describe()))?;
    let name = match tag {
        "PARTUUID" => "PART_ENTRY_UUID",
        "PARTLABEL" => "PART_ENTRY_NAME",
        other => other,
    };
    Ok(read_tag(&path, name).await?.eq_ignore_ascii_case(value.trim_matches('"')).then_some(entry.device))
}

/// Returns the value of a tag such as `TYPE`, read from the disk itself. It is empty if the disk has no such tag.
pub(super) async fn read_tag(disk: &Path, name: &str) -> Result<String> {
    Ok(blkid(&["-p", "-o", "value", "-s", name, &disk.display().to_string()]).await?.unwrap_or_default())
}

/// Returns the first line that blkid(8) prints, or `None` if it reports that nothing matches.
async fn blkid(args: &[&str]) -> Result<Option<String>> {
    let mut invocation = system_program("blkid", args, BLKID_TIMEOUT).context("blkid(8) is not installed")?;
    // Disable the cache, which may describe the previous contents of a disk. The option `-c` alone does not disable it
    // (util-linux 2.38).
    invocation.env.push(("BLKID_FILE".into(), "/dev/null".into()));
    let finished = process::run(&invocation, Cancel::never()).await.context("blkid")?;
    match finished.termination {
        Termination::Exited(0) => Ok(finished.stdout.lines().next().map(str::to_owned)),
        Termination::Exited(2) => Ok(None),
        Termination::TimedOut { .. } => {
            bail!("blkid did not finish within {}", crate::operation::format_duration(BLKID_TIMEOUT))
        }
        _ => bail!("blkid failed: {}", finished.output),
    }
}

/// Parses a tag, written as `LABEL=data` or as an option of mount(8): `-Ldata`, `-U uuid`, `--label=data`, `--uuid
/// uuid`.
pub fn parse_tag(device: &str) -> Option<(&str, &str)> {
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

fn resolve_name(name: String, is_bind_mount: bool) -> Result<MountSource> {
    if !name.starts_with('/') {
        return Ok(MountSource::new(name, SourceKind::Other));
    }

    // A udev link may contain colons, as the name of a network share does.
    let found = fs::canonicalize(&name).and_then(|path| Ok((fs::metadata(&path)?, path)));
    if found.is_err() && name.starts_with("//") {
        return Ok(MountSource::new(name, SourceKind::Other));
    }
    let Some((metadata, path)) = none_if_not_found(Path::new(&name), found)? else {
        return Ok(MountSource::new(name, SourceKind::Missing));
    };

    let mut query_error = None;
    let kind = if is_bind_mount {
        locate_in_file_system(&path)?.map_or(SourceKind::Missing, |(device, root)| SourceKind::Bind(device, root))
    } else if metadata.file_type().is_block_device() {
        SourceKind::Disk(disk::related_devices(metadata.rdev()).unwrap_or_else(|reason| {
            // Without sysfs, an exclusive open can still prove that nothing uses the disk under any name.
            query_error = (!matches!(disk::query_usage(&path), Ok(disk::DiskUsage::Free))).then_some(reason);
            BTreeSet::from([metadata.rdev()])
        }))
    } else if metadata.is_file() {
        let loops = disk::loop_devices(|_, file| file == path)?;
        SourceKind::Image(
            loops
                .iter()
                .filter_map(|(name, _)| disk::device_number_by_name(name).transpose())
                .collect::<Result<_, _>>()?,
        )
    } else {
        return Ok(MountSource::new(name, SourceKind::Other));
    };
    Ok(MountSource { name: path.display().to_string(), kind, query_error })
}

/// Returns the device number of the file system that holds a path, and the path within that file system.
fn locate_in_file_system(path: &Path) -> Result<Option<(u64, PathBuf)>> {
    Ok(table::mount_containing(&table::read()?, path).and_then(|entry| {
        let relative = path.strip_prefix(&entry.directory).ok()?;
        // Joining an empty path would add a slash.
        let root = if relative.as_os_str().is_empty() { entry.root.clone() } else { entry.root.join(relative) };
        Some((entry.device, root))
    }))
}

/// Finds the device with a tag through udev's links, or through blkid(8) if udev is not running.
async fn find_by_tag(tag: &str, value: &str) -> Result<Option<String>> {
    let value = value.trim_matches('"');
    let link = PathBuf::from(format!("/dev/disk/by-{}/{}", tag.to_lowercase(), link_name(value)));
    if none_if_not_found(&link, fs::metadata(&link))?.is_some() {
        return Ok(Some(link.display().to_string()));
    }

    if Path::new("/run/udev/control").exists() {
        return Ok(None);
    }
    // If several devices have the tag, `-l` selects the one that can be mounted.
    blkid(&["-c", "/dev/null", "-l", "-o", "device", "-t", &format!("{tag}={value}")]).await
}

/// Escapes a label as udev does in the name of a link.
fn link_name(value: &str) -> String {
    let is_literal =
        |character: char| character.is_ascii_alphanumeric() || "#+-.:=@_".contains(character) || !character.is_ascii();
    let encode = |character: char| {
        if is_literal(character) { character.to_string() } else { format!("\\x{:02x}", character as u32) }
    };
    value.chars().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_is_escaped_as_udev_does() {
        assert_eq!(link_name("my data/1"), "my\\x20data\\x2f1");
        assert_eq!(link_name("größe_2"), "größe_2");
    }

    fn entry(line: &str) -> MountEntry {
        table::parse(line).expect("a mountinfo line")
    }

    #[test]
    fn mount_counts_as_another_source_only_if_it_certainly_differs() {
        let nfs = entry("9 1 0:50 / /srv rw - nfs4 10.0.0.9:/data rw");
        let share = |device: &str| {
            let source = MountSource::new(device.into(), SourceKind::Other);
            let mount = Mount::new(device, "/srv", "nfs", "");
            (source.is_source_of(&nfs, &mount), source.is_certainly_not_source_of(&nfs, &mount))
        };
        assert_eq!(share("10.0.0.9:/data/"), (true, false));
        assert_eq!(share("filer:/data"), (false, false), "the same share by another name of its server");
        assert_eq!(share("filer:/home"), (false, true));

        let gone = MountSource::new("/dev/sdb1".into(), SourceKind::Missing);
        let disk = Mount::new("/dev/sdb1", "/srv", "ext4", "");
        assert!(
            !gone.is_certainly_not_source_of(&entry("9 1 8:33 / /srv rw - ext4 /dev/sdc1 rw"), &disk),
            "a disk that lost its name"
        );
        assert!(gone.is_certainly_not_source_of(&entry("9 1 0:44 / /srv rw - tmpfs none rw"), &disk));
    }

    #[test]
    fn tags_are_distinguished_from_device_names() {
        assert_eq!(parse_tag("-Ldata"), Some(("LABEL", "data")));
        assert_eq!(parse_tag("UUID=0a-b"), Some(("UUID", "0a-b")));
        assert_eq!(parse_tag("--label my data"), Some(("LABEL", "my data")));
        assert_eq!(parse_tag("--uuid=0a-b"), Some(("UUID", "0a-b")));
        assert_eq!(parse_tag("server:/a=b"), None);
    }
}
