//! What was mounted here by an agent, for the daemons after this one.
//!
//! The kernel's number of a mount names it whatever the mount table calls its device. A note stays until the mount is gone
//! and its disk is free: while there is one, the disk may be in use here.

use super::table::Entry;
use super::{Mount, if_exists, list};
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Where the notes lie: a folder that a boot empties, or whose notes name an older boot.
static FOLDER: OnceLock<PathBuf> = OnceLock::new();

/// Has all mounts noted below `run`, which belongs to this daemon. To be called once, before the first operation; without it
/// a mount is known by its device only.
pub fn remember_in(run: &Path) {
    let _ = FOLDER.set(run.join("mounts"));
}

/// One mount of ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Note {
    /// The kernel's number of it.
    pub id: u64,
    /// Device number of the file system.
    pub device: u64,
    /// Device number that its files state: btrfs has one for each subvolume.
    pub files: u64,
    /// Its disk, or the file that is one, if no two machines may have it mounted.
    pub disk: Option<PathBuf>,
    /// Where it was mounted.
    pub directory: PathBuf,
}

impl Note {
    /// Of what was found mounted.
    pub fn of(entry: &Entry, disk: Option<&Path>) -> Note {
        let files = if entry.is_remote() { None } else { fs::symlink_metadata(&entry.directory).ok() };
        let files = files.map_or(entry.device, |data| data.dev());
        let (disk, directory) = (disk.map(Path::to_path_buf), entry.directory.clone());
        Note { id: entry.id, device: entry.device, files, disk, directory }
    }

    /// Whether that mount is this one: numbers are used again after an unmount.
    pub fn is(&self, entry: &Entry) -> bool {
        (self.id, self.device) == (entry.id, entry.device)
    }

    /// Whether a file with that device number is of this file system.
    pub fn has(&self, device: u64) -> bool {
        device == self.device || device == self.files
    }

    fn text(&self, boot: &str) -> Vec<u8> {
        let mut text = format!("{boot}\n{} {} {}\n", self.id, self.device, self.files).into_bytes();
        // Names may have any character but this one.
        text.extend(self.directory.as_os_str().as_bytes());
        text.push(0);
        text.extend(self.disk.iter().flat_map(|disk| disk.as_os_str().as_bytes()));
        text
    }

    fn parse(text: &[u8], boot: &str) -> Option<Note> {
        let mut parts = text.splitn(3, |byte| *byte == b'\n');
        let mut line = || std::str::from_utf8(parts.next()?).ok();
        if line()? != boot {
            return None;
        }
        let mut fields = line()?.split(' ');
        let mut number = || fields.next()?.parse().ok();
        let (id, device, files) = (number()?, number()?, number()?);
        let mut names = parts.next()?.split(|byte| *byte == 0);
        let mut name = || Some(PathBuf::from(std::ffi::OsString::from_vec(names.next()?.to_vec())));
        let (directory, disk) = (name()?, name()?);
        Some(Note { id, device, files, disk: Some(disk).filter(|disk| !disk.as_os_str().is_empty()), directory })
    }
}

/// Name of the file for a mount: one for each pair of device and directory.
fn place(folder: &Path, mount: &Mount) -> PathBuf {
    let bytes = mount.device.bytes().chain([0]).chain(mount.directory.as_os_str().as_bytes().iter().copied());
    // FNV-1a: the next version must find the same file.
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    folder.join(format!("{hash:016x}"))
}

/// Returns the path of the empty file that records `force_unmount=false`.
fn spare_marker(folder: &Path, mount: &Mount) -> PathBuf {
    place(folder, mount).with_extension("spare")
}

fn boot() -> Result<String, String> {
    let path = "/proc/sys/kernel/random/boot_id";
    Ok(fs::read_to_string(path).map_err(|error| format!("cannot read {path}: {error}"))?.trim().to_string())
}

fn read(path: &Path) -> Result<Option<Note>, String> {
    let Some(text) = if_exists(path, fs::read(path))? else { return Ok(None) };
    let boot = boot()?;
    match Note::parse(&text, &boot) {
        None if text.starts_with(boot.as_bytes()) => Err(format!(
            "{} is damaged; make sure that the disk is not in use on this node, then remove the file",
            path.display()
        )),
        note => Ok(note),
    }
}

/// What is known of that mount since it was made; none: it was not made here in this boot, or is gone.
pub(super) fn of(mount: &Mount) -> Result<Option<Note>, String> {
    FOLDER.get().map_or(Ok(None), |folder| read(&place(folder, mount)))
}

/// Returns the notes of all other mounts. Leaving out one that is unreadable can only make this mount count as in use.
pub(super) fn others(mount: &Mount) -> Result<Vec<Note>, String> {
    let Some(folder) = FOLDER.get() else { return Ok(Vec::new()) };
    let own = place(folder, mount);
    let files = list(folder)?.into_iter().filter(|path| *path != own && path.extension().is_none());
    Ok(files.filter_map(|path| read(&path).ok().flatten()).collect())
}

/// Returns true if a stop may signal processes. A mount that was removed from the configuration keeps its last setting.
pub(super) fn may_signal(mount: &Mount) -> bool {
    let is_unmarked = |folder: &PathBuf| spare_marker(folder, mount).try_exists().is_ok_and(|exists| !exists);
    mount.policy.map_or_else(|| FOLDER.get().is_none_or(is_unmarked), |policy| policy.force_unmount)
}

/// Writes it down, if it is not there already.
pub(super) fn keep(mount: &Mount, note: &Note) {
    let Some(folder) = FOLDER.get() else { return };
    if let Err(error) = write(folder, mount, note) {
        tracing::warn!(folder = %folder.display(), %error, "cannot record which disk is mounted");
    }
}

fn write(folder: &Path, mount: &Mount, note: &Note) -> std::io::Result<()> {
    let (path, text) = (place(folder, mount), note.text(&boot().map_err(std::io::Error::other)?));
    if !fs::read(&path).is_ok_and(|known| known == text) {
        let fresh = path.with_extension("new");
        fs::create_dir_all(folder).and_then(|()| fs::write(&fresh, text)).and_then(|()| fs::rename(fresh, path))?;
    }
    let marker = spare_marker(folder, mount);
    match mount.policy.map(|policy| (policy.force_unmount, marker.exists())) {
        Some((false, false)) => fs::write(marker, ""),
        Some((true, true)) => fs::remove_file(marker),
        _ => Ok(()),
    }
}

/// It is gone, and its disk is free.
pub(super) fn forget(mount: &Mount) {
    if let Some(folder) = FOLDER.get() {
        let _ = fs::remove_file(place(folder, mount));
        let _ = fs::remove_file(spare_marker(folder, mount));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_counts_in_its_own_boot_only() {
        let directory = PathBuf::from("/srv/with\nline");
        let disk = Some(PathBuf::from("/dev/sdb1"));
        let note = Note { id: 36, device: 2049, files: 53, disk, directory };
        let text = note.text("boot-1");
        assert_eq!(Note::parse(&text, "boot-1"), Some(note.clone()));
        let note = Note { disk: None, ..note };
        assert_eq!(Note::parse(&note.text("boot-1"), "boot-1"), Some(note));
        assert_eq!(Note::parse(&text, "boot-2"), None);
        assert_eq!(Note::parse(b"boot-1\n36 20", "boot-1"), None);
    }
}
