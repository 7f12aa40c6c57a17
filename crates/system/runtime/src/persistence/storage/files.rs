//! The three preallocated files of the state directory, and the order in which they are overwritten.
//!
//! `state` and `spare` each hold a copy of the state. A write goes to the copy that the last write did not sync, so a crash
//! leaves the other one intact. Earlier releases read only `state`, so a write to `spare` is repeated there, without a sync.

use super::format::{self, LogTag, SECTOR_BYTES};
use super::{LOG_FILE, SPARE_FILE, STATE_FILE};
use crate::os::spare::{self, PADDING};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The unit in which a copy of the state is written, in bytes. To change part of a page, the kernel may have to read it first.
pub(super) const BLOCK_BYTES: u64 = 4096;

/// One of the two files that hold the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Slot {
    State,
    Spare,
}

impl Slot {
    pub(super) fn other(self) -> Slot {
        if self == Slot::State { Slot::Spare } else { Slot::State }
    }

    pub(super) fn file_name(self) -> &'static str {
        if self == Slot::State { STATE_FILE } else { SPARE_FILE }
    }
}

/// The contents of files that can be used without a rewrite.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    /// The length of each file in bytes.
    pub capacity: u64,
    /// For `state` and `spare`, the number of bytes at the end that may differ from the padding.
    pub text_bytes: [u64; 2],
    /// The length of the log without its padding.
    pub log_bytes: u64,
    pub log_tag: LogTag,
    /// True if the log belongs to an older state, so that the next lines must replace it.
    pub is_log_obsolete: bool,
}

/// An open file with its path.
#[derive(Debug)]
pub(super) struct ReservedFile {
    path: PathBuf,
    file: File,
}

impl ReservedFile {
    /// Opens a file, and creates it if necessary. Discards its contents if Btrfs would not overwrite them in place.
    pub(super) fn open(path: PathBuf) -> io::Result<ReservedFile> {
        Ok(ReservedFile { file: spare::open(&path)?, path })
    }

    /// Writes `bytes` at `offset`.
    pub(super) fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    /// Overwrites a range with padding.
    pub(super) fn erase(&self, range: Range<u64>) -> io::Result<()> {
        let padding = [PADDING; 16 << 10];
        let chunk = |offset: u64| &padding[..padding.len().min((range.end - offset) as usize)];
        range.clone().step_by(padding.len()).try_for_each(|offset| self.write(chunk(offset), offset))
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        #[cfg(test)]
        super::crash_tests::before_sync(&self.path);
        self.file.sync_data()
    }

    pub(super) fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    /// Writes a copy of the state, whose text lies at the end. `old_bytes` at the end are erased.
    fn write_state(&self, capacity: u64, (head, tail): &(Vec<u8>, Vec<u8>), old_bytes: u64) -> io::Result<()> {
        let text_start = capacity - tail.len() as u64;
        let start = (text_start.min(capacity - old_bytes) / BLOCK_BYTES * BLOCK_BYTES).max(BLOCK_BYTES);
        let block_start = text_start / BLOCK_BYTES * BLOCK_BYTES;
        let padding = |bytes: u64| vec![PADDING; bytes as usize];

        self.write(&[&head[..], &padding(BLOCK_BYTES - head.len() as u64)].concat(), 0)?;
        self.erase(start..block_start)?;
        self.write(&[&padding(text_start - block_start)[..], tail].concat(), block_start)
    }
}

/// The open files.
#[derive(Debug)]
pub(super) struct StateFiles {
    /// `state` and `spare`.
    copies: [ReservedFile; 2],
    log: ReservedFile,
    layout: Layout,
    /// True if writes needed new blocks even after a rewrite, so that another one would not help.
    is_rewrite_futile: bool,
}

impl StateFiles {
    /// Opens files whose contents `layout` describes.
    pub(super) fn open(directory: &Path, layout: Layout) -> io::Result<StateFiles> {
        let open = |name: &str| {
            let path = directory.join(name);
            let file = File::options().write(true).open(&path)?;
            spare::restrict_permissions(&file);
            io::Result::Ok(ReservedFile { path, file })
        };
        Ok(StateFiles {
            copies: [open(STATE_FILE)?, open(SPARE_FILE)?],
            log: open(LOG_FILE)?,
            layout,
            is_rewrite_futile: false,
        })
    }

    /// Rewrites every byte of the three files, with a new state and an empty log. `first` must not be the only durable copy of
    /// the previous state. Afterwards both copies are durable.
    pub(super) fn create(
        directory: &Path,
        capacity: u64,
        (generation, text): (u64, &str),
        first: Slot,
    ) -> io::Result<StateFiles> {
        let encoded = format::encode_state(generation, text);
        let write_copy = |slot: Slot| {
            let file = ReservedFile::open(directory.join(slot.file_name()))?;
            file.write_state(capacity, &encoded, capacity)?;
            file.sync()?;
            // The file may be new, and the other copy is overwritten next.
            File::open(directory)?.sync_all().map(|()| file)
        };
        let mut copies = [write_copy(first)?, write_copy(first.other())?];
        copies.rotate_left(first as usize);

        // The old lines may have any tag. Until they are gone, the old first line must show that they are obsolete.
        let log = ReservedFile::open(directory.join(LOG_FILE))?;
        log.erase(log.len()?.min(SECTOR_BYTES as u64)..capacity)?;
        log.sync()?;

        let layout = Layout {
            capacity,
            text_bytes: [encoded.1.len() as u64; 2],
            log_bytes: SECTOR_BYTES as u64,
            log_tag: LogTag::FIRST,
            is_log_obsolete: true,
        };
        let is_rewrite_futile = spare::needs_new_blocks(&copies[0].file);
        let mut files = StateFiles { copies, log, layout, is_rewrite_futile };
        files.append(generation, &[])?;
        File::open(directory)?.sync_all()?;
        Ok(files)
    }

    pub(super) fn capacity(&self) -> u64 {
        self.layout.capacity
    }

    /// Returns true if all three files can be overwritten on a full file system.
    pub(super) fn are_reserved(&self) -> bool {
        self.copies.iter().chain([&self.log]).all(|reserved| spare::is_reserved(&reserved.file, self.layout.capacity))
    }

    /// Returns true if a write would need new blocks, as after a snapshot, or if a file was removed, replaced or truncated.
    pub(super) fn have_lost_reserve(&self) -> io::Result<bool> {
        for ReservedFile { path, file } in self.copies.iter().chain([&self.log]) {
            let open = file.metadata()?;
            let is_in_place = path.metadata().is_ok_and(|named| (named.dev(), named.ino()) == (open.dev(), open.ino()));
            let needs_blocks = !self.is_rewrite_futile && spare::needs_new_blocks(file);
            if !is_in_place || open.len() != self.layout.capacity || needs_blocks {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Durably writes a state into `slot` with one sync, which makes the log obsolete.
    pub(super) fn write_state(&mut self, slot: Slot, generation: u64, text: &str) -> io::Result<()> {
        let encoded = format::encode_state(generation, text);
        let mut write = |slot: Slot| {
            let old_bytes = std::mem::replace(&mut self.layout.text_bytes[slot as usize], encoded.1.len() as u64);
            self.copies[slot as usize].write_state(self.layout.capacity, &encoded, old_bytes)
        };
        write(slot)?;
        self.copies[slot as usize].sync()?;
        if slot == Slot::Spare {
            write(Slot::State)?;
        }
        self.layout.is_log_obsolete = true;
        Ok(())
    }

    /// Durably adds lines to the log of the state with this `generation`, with one sync.
    pub(super) fn append(&mut self, generation: u64, lines: &[String]) -> io::Result<()> {
        let layout = &mut self.layout;
        let is_new = std::mem::take(&mut layout.is_log_obsolete);
        if is_new {
            layout.log_tag = layout.log_tag.other();
        }

        let bytes = format::encode_lines(is_new.then_some(generation), lines, layout.log_tag);
        let start = if is_new { 0 } else { layout.log_bytes };
        let end = start + bytes.len() as u64;
        self.log.write(&bytes, start)?;
        self.log.erase(end..layout.log_bytes)?;
        layout.log_bytes = end;
        self.log.sync()
    }
}
