//! The boot note and the lease file in /run, which pass state to the next daemon within the same boot (R-TAKE-4).

use crate::os::spare;
use hearth_types::Timestamp;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The length of the lease file: the boot id (36 bytes), the end of the lease (16 hexadecimal digits), and its
/// complement, which reveals a partial write.
const LEASE_RECORD_LEN: usize = 36 + 16 + 16;
/// The space that is reserved for the note, in bytes. A standby needs it for all resources that it may take over.
const NOTE_RESERVE_BYTES: u64 = 128 << 10;

/// The file that tells the next daemon until when it may keep the address gate open. It is written with every renewal
/// of the gate.
#[derive(Debug)]
pub(crate) struct LeaseFile {
    file: File,
    boot_id: String,
    is_failing: bool,
}

/// The boot note, which lists the resources on this node for the next daemon. With hundreds of resources a write takes
/// milliseconds.
#[derive(Debug)]
pub(crate) struct BootNoteFile {
    path: PathBuf,
    boot_id: String,
}

/// The files in the run directory.
#[derive(Debug)]
pub(crate) struct VolatileFiles {
    pub(crate) lease: LeaseFile,
    pub(crate) note: BootNoteFile,
    /// The note and the end of the lease that the previous daemon has left during this boot.
    pub(crate) inherited: (Option<String>, Option<Timestamp>),
}

impl VolatileFiles {
    /// Creates the run directory, in which the agents also record their mounts, and reads the files. A file that is
    /// unreadable or from another boot is ignored.
    ///
    /// # Errors
    /// The directory cannot be created or written.
    pub(crate) fn open(directory: &Path) -> io::Result<VolatileFiles> {
        std::fs::create_dir_all(directory)?;
        hearth_agents::filesystem::set_run_dir(directory);
        let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned();

        let note = BootNoteFile { path: directory.join("note"), boot_id: boot_id.clone() };
        let text = std::fs::read_to_string(&note.path).ok();
        let text =
            text.and_then(|text| Some(text.strip_prefix(boot_id.as_str())?.strip_prefix('\n')?.trim_end().to_owned()));

        let path = directory.join("lease");
        let file = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(path)?;
        // Reserve the space now, because a standby writes its first lease during a failover. If the reservation fails,
        // that later write reports the error.
        let _ = spare::reserve_space(&file, LEASE_RECORD_LEN as u64);
        let mut record = [0; LEASE_RECORD_LEN];
        let lease_end = file.read_exact_at(&mut record, 0).ok().and_then(|()| parse_lease_record(&record, &boot_id));
        Ok(VolatileFiles { lease: LeaseFile { file, boot_id, is_failing: false }, note, inherited: (text, lease_end) })
    }
}

impl BootNoteFile {
    /// Returns true if the note in `directory` lists a resource that the previous daemon has left running.
    pub(crate) fn lists_resources(directory: &Path) -> bool {
        std::fs::read_to_string(directory.join("note")).is_ok_and(|text| text.contains("\n{\"started\":[{"))
    }

    /// Replaces the contents of the boot note with `text`.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn write(&self, text: &str) -> io::Result<()> {
        spare::replace_text(&self.path, &format!("{}\n{text}", self.boot_id), NOTE_RESERVE_BYTES)
    }
}

impl LeaseFile {
    /// Saves the end of the lease for the next daemon. Logs only the first of a series of failures.
    pub(crate) fn write(&mut self, lease_end: Timestamp) {
        let record = format!("{:<36.36}{:016x}{:016x}", self.boot_id, lease_end.0, !lease_end.0);
        let result = self.file.write_all_at(record.as_bytes(), 0);
        if let (false, Err(error)) = (std::mem::replace(&mut self.is_failing, result.is_err()), result) {
            tracing::warn!("cannot save the lease for the next hearthd: {error}");
        }
    }
}

fn parse_lease_record(record: &[u8; LEASE_RECORD_LEN], boot_id: &str) -> Option<Timestamp> {
    let text = std::str::from_utf8(record).ok()?;
    let end = u64::from_str_radix(text.get(36..52)?, 16).ok()?;
    let inverted = u64::from_str_radix(text.get(52..)?, 16).ok()?;
    (text.get(..36)? == boot_id && end == !inverted).then_some(Timestamp(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r_take_4_the_next_daemon_of_the_same_boot_finds_note_and_lease() {
        let directory = tempfile::tempdir().unwrap();
        let open = || VolatileFiles::open(directory.path()).unwrap();
        let mut first = open();
        assert_eq!(first.inherited, (None, None));
        first.note.write("{}\nx").unwrap();
        first.lease.write(Timestamp(77));
        assert_eq!(open().inherited, (Some("{}\nx".to_owned()), Some(Timestamp(77))));
        std::fs::write(directory.path().join("lease"), "x".repeat(LEASE_RECORD_LEN)).unwrap();
        std::fs::write(directory.path().join("note"), "other-boot\n{}").unwrap();
        assert_eq!(open().inherited, (None, None));
    }
}
