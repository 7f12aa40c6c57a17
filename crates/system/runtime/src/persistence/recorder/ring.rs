//! The recorder's writer thread. It maintains a ring of files, and deletes the oldest file as a whole.

use super::{RecordedInput, WriterCommand};
use crate::os::clock;
use crate::persistence::vault::RecordingFile;
use hearth_recording::{InitialState, RecordingHead, RecordingWriter};
use hearth_types::Timestamp;
use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::Receiver;

/// The number of recording files (parts) in the ring. The oldest file is deleted as a whole.
const FILES_PER_RING: u64 = 8;
/// A wall clock that differs from its expected value by more than this has been stepped.
const CLOCK_STEP_THRESHOLD_MS: u64 = 1000;

/// The state of the writer thread: the ring of files.
pub(super) struct RingWriter {
    directory: PathBuf,
    max_bytes: u64,
    head: RecordingHead,
    pub(super) writer: RecordingWriter<RecordingFile>,
    header_bytes: u64,
    file_number: u64,
    /// The number of inputs that were skipped because the current recording file was full and the next one had not been
    /// started.
    skipped_inputs: u64,
    wants_next_part: Arc<AtomicBool>,
    /// True if the next recording file has been requested. Its checkpoint may be queued behind batches for the current
    /// file.
    is_next_part_requested: bool,
    must_encrypt: Arc<AtomicBool>,
}

impl RingWriter {
    pub(super) fn open(
        directory: &Path,
        max_bytes: u64,
        head: RecordingHead,
        (wants_next_part, must_encrypt): (Arc<AtomicBool>, Arc<AtomicBool>),
    ) -> io::Result<RingWriter> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let file_number = list_parts(directory)?.last().map_or(1, |(number, _)| number + 1);
        let writer = create_part(directory, max_bytes, file_number, &head, must_encrypt.load(Ordering::Relaxed))?;
        let header_bytes = writer.bytes_written();
        let directory = directory.to_owned();
        Ok(RingWriter {
            directory,
            max_bytes,
            head,
            writer,
            header_bytes,
            file_number,
            skipped_inputs: 0,
            wants_next_part,
            is_next_part_requested: false,
            must_encrypt,
        })
    }

    /// Executes commands until the recording ends or a write fails, and decrements `queued` for each.
    pub(super) fn run(mut self, commands: Receiver<WriterCommand>, queued: &AtomicUsize) {
        for command in commands {
            queued.fetch_sub(1, Ordering::Relaxed);
            let is_last = matches!(command, WriterCommand::End);
            if let Err(error) = self.execute(command) {
                tracing::warn!(
                    "the recording of this run ends here: {} cannot be written: {error}. Nothing else depends on it",
                    self.directory.display()
                );
                return;
            }
            if is_last {
                return;
            }
        }
    }

    fn execute(&mut self, command: WriterCommand) -> io::Result<()> {
        match command {
            WriterCommand::Batch(batch) => {
                self.record_clock_step(batch.first().map(|recorded| recorded.at));
                for recorded in &batch {
                    self.write_input(recorded)?;
                }
            }
            WriterCommand::Lost(inputs) => {
                self.writer.write_gap(inputs);
                self.request_next_part();
            }
            WriterCommand::Checkpoint(at, node) => match hearth_recording::checkpoint(&node) {
                Ok(checkpoint) => self.begin_part(at, checkpoint)?,
                // A later checkpoint may succeed.
                Err(_) => self.is_next_part_requested = false,
            },
            WriterCommand::Sync(done) => {
                self.writer.flush()?;
                self.writer.get_ref().file().sync_data()?;
                drop(done);
            }
            WriterCommand::End => self.writer.write_end(),
        }

        self.writer.flush()?;
        if self.part_bytes() >= self.max_bytes / FILES_PER_RING {
            self.request_next_part();
        }
        Ok(())
    }

    /// Requests the checkpoint that starts the next recording file. The request is made only once, because a second
    /// checkpoint would create an empty file.
    fn request_next_part(&mut self) {
        if !std::mem::replace(&mut self.is_next_part_requested, true) {
            self.wants_next_part.store(true, Ordering::Relaxed);
        }
    }

    fn part_bytes(&self) -> u64 {
        self.writer.bytes_written() - self.header_bytes
    }

    fn write_input(&mut self, recorded: &RecordedInput) -> io::Result<()> {
        // Once a resource name contains a password, inputs go into a new, encrypted recording file that only this node
        // can read.
        let needs_encrypted_part = self.must_encrypt.load(Ordering::Relaxed) && !self.writer.get_ref().is_encrypted();
        if needs_encrypted_part {
            self.request_next_part();
        }

        if self.skipped_inputs > 0 || needs_encrypted_part || self.part_bytes() >= 2 * self.max_bytes / FILES_PER_RING {
            self.skipped_inputs += 1;
            return Ok(());
        }
        self.writer.write_input(recorded.at, &recorded.input, &recorded.outputs)
    }

    fn begin_part(&mut self, at: Timestamp, checkpoint: Vec<u8>) -> io::Result<()> {
        if self.skipped_inputs > 0 {
            self.writer.write_gap(std::mem::take(&mut self.skipped_inputs));
        }
        self.writer.flush()?;

        self.head.at = at;
        self.head.wall_ms = clock::wall_ms(at);
        self.head.inputs_before = self.writer.input_count();
        self.head.checksum = self.writer.checksum().value();
        self.head.initial_state = InitialState::checkpoint(checkpoint);

        self.file_number += 1;
        // The new file also needs room for its checkpoint, which is about as large as the last one, and for a last input.
        let reserved_bytes = (2 * self.header_bytes).min(self.max_bytes / FILES_PER_RING);
        self.writer = create_part(
            &self.directory,
            self.max_bytes - reserved_bytes,
            self.file_number,
            &self.head,
            self.must_encrypt.load(Ordering::Relaxed),
        )?;
        self.header_bytes = self.writer.bytes_written();
        self.is_next_part_requested = false;
        Ok(())
    }

    /// Records a step of the wall clock, so that a replay shows the same times as the log.
    fn record_clock_step(&mut self, at: Option<Timestamp>) {
        let Some(at) = at else { return };
        let expected = self.head.wall_ms.saturating_add(at.since(self.head.at).as_millis() as u64);
        let wall_ms = clock::wall_ms(at);
        if wall_ms.abs_diff(expected) > CLOCK_STEP_THRESHOLD_MS {
            self.writer.write_wall_time(at, wall_ms);
            (self.head.at, self.head.wall_ms) = (at, wall_ms);
        }
    }
}

/// Deletes old recording files until there is space, and creates the file with the given `number`.
fn create_part(
    directory: &Path,
    size: u64,
    number: u64,
    head: &RecordingHead,
    must_encrypt: bool,
) -> io::Result<RecordingWriter<RecordingFile>> {
    let mut old = list_parts(directory)?;
    let mut total_bytes: u64 = old.iter().map(|(_, bytes)| bytes).sum();
    old.reverse();
    while total_bytes > size - 2 * (size / FILES_PER_RING)
        && let Some((oldest, bytes)) = old.pop()
    {
        std::fs::remove_file(part_path(directory, oldest))?;
        total_bytes -= bytes;
    }

    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(part_path(directory, number))?;
    RecordingWriter::new(RecordingFile::new(file, directory.parent().filter(|_| must_encrypt))?, head)
}

pub(super) fn part_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:08}.rec"))
}

/// Returns the number and size of each recording file, oldest first.
pub(super) fn list_parts(directory: &Path) -> io::Result<Vec<(u64, u64)>> {
    let mut parts = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(".rec")?.parse().ok());
        if let Some(number) = number {
            parts.push((number, entry.metadata()?.len()));
        }
    }
    parts.sort_unstable();
    Ok(parts)
}
