//! Records of the mounts that the agent has made, which survive a restart of the daemon.
//!
//! The kernel's mount id identifies a mount whatever the mount table calls its device. A record is kept until the mount
//! is gone and its disk is free. While a record exists, the disk may be in use on this node.

use super::table::MountEntry;
use super::{Mount, list_dir, none_if_not_found};
use crate::hash::stable_hash;
use anyhow::{Context, Result, bail};
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The directory of the records. After a reboot it is empty, or its records carry an older boot id.
static RECORD_DIR: OnceLock<PathBuf> = OnceLock::new();

/// Stores the records of all mounts below this daemon's `run_dir`. Call it once, before the first operation. Without
/// records, a mount is identified only by its device.
pub fn set_run_dir(run_dir: &Path) {
    let _ = RECORD_DIR.set(run_dir.join("mounts"));
}

/// The record of one mount that the agent manages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MountRecord {
    /// The kernel's mount id.
    pub id: u64,
    /// The device number of the file system.
    pub device: u64,
    /// The device number that `stat` reports for files on the mount. Btrfs has one for each subvolume.
    pub file_device: u64,
    /// The disk or image file, if only one node at a time may mount it.
    pub disk: Option<PathBuf>,
    /// The mount point.
    pub directory: PathBuf,
}

impl MountRecord {
    /// Creates the record for an entry of the mount table.
    pub fn from_entry(entry: &MountEntry, disk: Option<&Path>) -> MountRecord {
        let metadata = if entry.is_remote() { None } else { fs::symlink_metadata(&entry.directory).ok() };
        let file_device = metadata.map_or(entry.device, |metadata| metadata.dev());
        let (disk, directory) = (disk.map(Path::to_path_buf), entry.directory.clone());
        MountRecord { id: entry.id, device: entry.device, file_device, disk, directory }
    }

    /// Returns true if the entry is the recorded mount. The device is compared too, because mount ids are reused after
    /// an unmount.
    pub fn matches(&self, entry: &MountEntry) -> bool {
        (self.id, self.device) == (entry.id, entry.device)
    }

    /// Returns true if a file with this device number is on the recorded file system.
    pub fn has_device(&self, device: u64) -> bool {
        device == self.device || device == self.file_device
    }

    fn serialize(&self, boot: &str) -> Vec<u8> {
        let mut text = format!("{boot}\n{} {} {}\n", self.id, self.device, self.file_device).into_bytes();
        // NUL is the only byte that a path cannot contain.
        text.extend(self.directory.as_os_str().as_bytes());
        text.push(0);
        text.extend(self.disk.iter().flat_map(|disk| disk.as_os_str().as_bytes()));
        text
    }

    fn parse(text: &[u8], boot: &str) -> Option<MountRecord> {
        let mut parts = text.splitn(3, |byte| *byte == b'\n');
        let mut line = || std::str::from_utf8(parts.next()?).ok();
        if line()? != boot {
            return None;
        }

        let mut fields = line()?.split(' ');
        let mut number = || fields.next()?.parse().ok();
        let (id, device, file_device) = (number()?, number()?, number()?);

        let mut names = parts.next()?.split(|byte| *byte == 0);
        let mut name = || Some(PathBuf::from(std::ffi::OsString::from_vec(names.next()?.to_vec())));
        let (directory, disk) = (name()?, name()?);
        Some(MountRecord {
            id,
            device,
            file_device,
            disk: Some(disk).filter(|disk| !disk.as_os_str().is_empty()),
            directory,
        })
    }
}

/// Returns the path of a mount's record. There is one file for each pair of device and directory.
fn record_path(dir: &Path, mount: &Mount) -> PathBuf {
    let key = [mount.device.as_bytes(), b"\0", mount.directory.as_os_str().as_bytes()].concat();
    dir.join(format!("{:016x}", stable_hash(key)))
}

/// Returns the path of the empty file that records `force_unmount=false`.
fn no_force_marker(dir: &Path, mount: &Mount) -> PathBuf {
    record_path(dir, mount).with_extension("spare")
}

/// Returns the path of the file that notes a running helper program.
pub(super) fn call_path(mount: &Mount) -> Option<PathBuf> {
    RECORD_DIR.get().map(|dir| record_path(dir, mount).with_extension("call"))
}

fn boot_id() -> Result<String> {
    let path = "/proc/sys/kernel/random/boot_id";
    Ok(fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?.trim().to_string())
}

fn read_record(path: &Path) -> Result<Option<MountRecord>> {
    let Some(text) = none_if_not_found(path, fs::read(path))? else { return Ok(None) };
    let boot = boot_id()?;
    match MountRecord::parse(&text, &boot) {
        None if text.starts_with(boot.as_bytes()) => bail!(
            "{} is damaged; make sure that the disk is not in use on this node, then remove the file",
            path.display()
        ),
        record => Ok(record),
    }
}

/// Returns the record of a mount, or `None` if it was not mounted here since the last boot or is gone.
pub(super) fn load(mount: &Mount) -> Result<Option<MountRecord>> {
    RECORD_DIR.get().map_or(Ok(None), |dir| read_record(&record_path(dir, mount)))
}

/// Returns the records of all other mounts. Unreadable records are skipped. That is safe, because at worst this mount's
/// disk then counts as still in use.
pub(super) fn load_others(mount: &Mount) -> Result<Vec<MountRecord>> {
    let Some(dir) = RECORD_DIR.get() else { return Ok(Vec::new()) };
    let excluded = record_path(dir, mount);
    let files = list_dir(dir)?.into_iter().filter(|path| *path != excluded && path.extension().is_none());
    Ok(files.filter_map(|path| read_record(&path).ok().flatten()).collect())
}

/// Returns true if a stop may signal processes. A mount that was removed from the configuration keeps its last setting.
pub(super) fn may_signal_holders(mount: &Mount) -> bool {
    let is_unmarked = |dir: &PathBuf| no_force_marker(dir, mount).try_exists().is_ok_and(|exists| !exists);
    mount.policy.map_or_else(|| RECORD_DIR.get().is_none_or(is_unmarked), |policy| policy.force_unmount)
}

/// Writes the record, unless it is already stored.
pub(super) fn save(mount: &Mount, record: &MountRecord) {
    let Some(dir) = RECORD_DIR.get() else { return };
    if let Err(error) = write_record(dir, mount, record) {
        tracing::warn!(folder = %dir.display(), error = %format_args!("{error:#}"), "cannot record which disk is mounted");
    }
}

fn write_record(dir: &Path, mount: &Mount, record: &MountRecord) -> Result<()> {
    let (path, text) = (record_path(dir, mount), record.serialize(&boot_id()?));
    if !fs::read(&path).is_ok_and(|stored| stored == text) {
        let temp_path = path.with_extension("new");
        fs::create_dir_all(dir)
            .and_then(|()| fs::write(&temp_path, text))
            .and_then(|()| fs::rename(temp_path, path))?;
    }

    let marker = no_force_marker(dir, mount);
    match mount.policy.map(|policy| (policy.force_unmount, marker.exists())) {
        Some((false, false)) => fs::write(marker, "")?,
        Some((true, true)) => fs::remove_file(marker)?,
        _ => {}
    }
    Ok(())
}

/// Removes the record of a mount that is gone and whose disk is free.
pub(super) fn remove(mount: &Mount) {
    if let Some(dir) = RECORD_DIR.get() {
        let _ = fs::remove_file(record_path(dir, mount));
        let _ = fs::remove_file(no_force_marker(dir, mount));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_is_valid_only_in_the_boot_that_wrote_it() {
        let directory = PathBuf::from("/srv/with\nline");
        let disk = Some(PathBuf::from("/dev/sdb1"));
        let record = MountRecord { id: 36, device: 2049, file_device: 53, disk, directory };
        let text = record.serialize("boot-1");
        assert_eq!(MountRecord::parse(&text, "boot-1"), Some(record.clone()));
        let record = MountRecord { disk: None, ..record };
        assert_eq!(MountRecord::parse(&record.serialize("boot-1"), "boot-1"), Some(record));
        assert_eq!(MountRecord::parse(&text, "boot-2"), None);
        assert_eq!(MountRecord::parse(b"boot-1\n36 20", "boot-1"), None);
    }
}
