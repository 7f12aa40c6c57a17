//! The note and the lease in /run, for the next daemon of the same boot (R-TAKE-4).

use crate::spare;
use hearth_types::Timestamp;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Boot id (36), end (16 hexadecimal digits), the same again inverted, so that half a write is seen.
const RECORD: usize = 36 + 16 + 16;
/// The space that is reserved for the note, in bytes. A standby needs it for all resources that it may take over.
const NOTE_RESERVE: u64 = 128 << 10;

/// Until when the next daemon may tick. It is written with every tick of the gate.
#[derive(Debug)]
pub(crate) struct LeaseFile {
    file: File,
    boot: String,
    is_failing: bool,
}

/// What runs here. With hundreds of resources a write takes milliseconds.
#[derive(Debug)]
pub(crate) struct NoteFile {
    path: PathBuf,
    boot: String,
}

/// What is in the run folder.
#[derive(Debug)]
pub(crate) struct Volatile {
    pub(crate) lease: LeaseFile,
    pub(crate) note: NoteFile,
    /// What the daemon before left in this boot: the note and the end of its right.
    pub(crate) left: (Option<String>, Option<Timestamp>),
}

impl Volatile {
    /// Makes the folder, where the agents note what they mount, and reads it. What is unreadable or of another boot counts as
    /// nothing.
    ///
    /// # Errors
    /// The folder cannot be made or written.
    pub(crate) fn open(directory: &Path) -> io::Result<Volatile> {
        std::fs::create_dir_all(directory)?;
        hearth_agents::filesystem::remember_in(directory);
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned();
        let note = NoteFile { path: directory.join("note"), boot: boot.clone() };
        let text = std::fs::read_to_string(&note.path).ok();
        let text =
            text.and_then(|text| Some(text.strip_prefix(boot.as_str())?.strip_prefix('\n')?.trim_end().to_owned()));
        let path = directory.join("lease");
        let file = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(path)?;
        // A standby writes its first lease during a failover. If there is no space even now, that write reports it.
        let _ = spare::reserve(&file, RECORD as u64);
        let mut record = [0; RECORD];
        let until = file.read_exact_at(&mut record, 0).ok().and_then(|()| parse(&record, &boot));
        Ok(Volatile { lease: LeaseFile { file, boot, is_failing: false }, note, left: (text, until) })
    }
}

impl NoteFile {
    /// Replaces the note.
    ///
    /// # Errors
    /// Those of the file system.
    pub(crate) fn write(&self, text: &str) -> io::Result<()> {
        spare::replace_text(&self.path, &format!("{}\n{text}", self.boot), NOTE_RESERVE)
    }
}

impl LeaseFile {
    /// Writes until when the next daemon may tick. Logs only the first of a series of failures.
    pub(crate) fn write(&mut self, until: Timestamp) {
        let record = format!("{:<36.36}{:016x}{:016x}", self.boot, until.0, !until.0);
        let result = self.file.write_all_at(record.as_bytes(), 0);
        if let (false, Err(error)) = (std::mem::replace(&mut self.is_failing, result.is_err()), result) {
            tracing::warn!("cannot save the lease for the next hearthd: {error}");
        }
    }
}

fn parse(record: &[u8; RECORD], boot: &str) -> Option<Timestamp> {
    let text = std::str::from_utf8(record).ok()?;
    let end = u64::from_str_radix(text.get(36..52)?, 16).ok()?;
    let inverted = u64::from_str_radix(text.get(52..)?, 16).ok()?;
    (text.get(..36)? == boot && end == !inverted).then_some(Timestamp(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r_take_4_the_next_daemon_of_the_same_boot_finds_note_and_lease() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Volatile::open(folder.path()).unwrap();
        let mut first = open();
        assert_eq!(first.left, (None, None));
        first.note.write("{}\nx").unwrap();
        first.lease.write(Timestamp(77));
        assert_eq!(open().left, (Some("{}\nx".to_owned()), Some(Timestamp(77))));
        std::fs::write(folder.path().join("lease"), "x".repeat(RECORD)).unwrap();
        std::fs::write(folder.path().join("note"), "other-boot\n{}").unwrap();
        assert_eq!(open().left, (None, None));
    }
}
