//! Writes recordings.

use crate::bytes::{Bytes, write_varint};
use crate::checksum::ChecksumScratch;
use crate::delta::DeltaCodec;
use crate::{Checksum, MAGIC};
use hearth_controller::{Input, Output, Start};
use hearth_types::{Incarnation, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::io::{self, Write};

/// The tags of the record types.
pub(crate) const TAG_HEAD: u8 = 0;
pub(crate) const TAG_INPUT: u8 = 1;
pub(crate) const TAG_GAP: u8 = 2;
pub(crate) const TAG_WALL: u8 = 3;
pub(crate) const TAG_END: u8 = 4;

/// The header record that starts each file (or part) of a recording. Consecutive files of one incarnation form a single
/// recording when they are concatenated. Other releases read the members of [`crate::StoredHead`], and search the checkpoint
/// in `begin` for secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecordingHead {
    /// The version of hearthd that wrote the recording.
    pub version: String,
    /// The name of the recorded node.
    pub node: NodeName,
    /// The incarnation of the daemon.
    pub incarnation: Incarnation,
    /// The number of inputs of this incarnation that precede this part.
    pub inputs_before: u64,
    /// The start time of this part, on the node's clock.
    pub at: Timestamp,
    /// The start time of this part in milliseconds since the Unix epoch, for display only.
    pub wall_ms: u64,
    /// The checksum over all preceding inputs and outputs.
    #[serde(rename = "check")]
    pub checksum: u64,
    /// The state from which the controller is created.
    #[serde(rename = "begin")]
    pub initial_state: InitialState,
}

/// The state from which a replay creates the controller.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum InitialState {
    /// The state with which the daemon started.
    Start(Box<Start>),
    /// A serialized controller; see [`crate::checkpoint()`].
    Checkpoint(Bytes),
}

impl InitialState {
    /// Wraps the bytes of a checkpoint.
    pub fn checkpoint(bytes: Vec<u8>) -> InitialState {
        InitialState::Checkpoint(Bytes(bytes))
    }
}

/// Writes a recording block by block. Records that have not been flushed are lost when the writer is dropped.
#[derive(Debug)]
pub struct RecordingWriter<W> {
    sink: W,
    block: Vec<u8>,
    delta: DeltaCodec,
    last_at: Timestamp,
    checksum: Checksum,
    input_count: u64,
    bytes_written: u64,
    scratch: ChecksumScratch,
}

impl<W: Write> RecordingWriter<W> {
    /// Starts a recording, and writes its head.
    ///
    /// # Errors
    /// Writing to `sink` fails.
    pub fn new(mut sink: W, head: &RecordingHead) -> io::Result<RecordingWriter<W>> {
        sink.write_all(MAGIC)?;
        let mut writer = RecordingWriter {
            sink,
            block: Vec::new(),
            delta: DeltaCodec::default(),
            last_at: head.at,
            checksum: Checksum::from_value(head.checksum),
            input_count: head.inputs_before,
            bytes_written: MAGIC.len() as u64,
            scratch: ChecksumScratch::default(),
        };

        let bytes = minicbor_serde::to_vec(head).map_err(|error| io::Error::other(error.to_string()))?;
        writer.block.push(TAG_HEAD);
        write_varint(bytes.len() as u64, &mut writer.block);
        writer.block.extend_from_slice(&bytes);
        writer.flush()?;
        Ok(writer)
    }

    /// Adds an input with the time at which the controller received it. The outputs only enter the checksum.
    ///
    /// # Errors
    /// The input cannot be serialized, which is a bug. Nothing was added.
    pub fn write_input(&mut self, at: Timestamp, handled: &Input, outputs: &[Output]) -> io::Result<()> {
        let bytes = minicbor_serde::to_vec(handled).map_err(|error| io::Error::other(error.to_string()))?;
        self.checksum.add_input(at, &bytes, outputs, &mut self.scratch);
        self.write_encoded(at, &bytes, self.checksum.truncated());
        Ok(())
    }

    /// Adds an encoded input with a given checksum. Tools that shorten a recording use this to copy inputs.
    pub fn write_encoded(&mut self, at: Timestamp, bytes: &[u8], checksum: [u8; 2]) {
        self.input_count += 1;
        self.block.push(TAG_INPUT);
        // A node's clock never goes backwards. If it did, the difference would wrap around here, and wrap back in the
        // reader.
        write_varint(at.0.wrapping_sub(self.last_at.0), &mut self.block);
        self.last_at = at;
        self.delta.encode(bytes, &mut self.block);
        self.block.extend_from_slice(&checksum);
    }

    /// Records that inputs are missing from here up to the next head.
    pub fn write_gap(&mut self, inputs: u64) {
        self.input_count += inputs;
        self.block.push(TAG_GAP);
        write_varint(inputs, &mut self.block);
    }

    /// Records the wall time of a timestamp, after the wall clock has been stepped.
    pub fn write_wall_time(&mut self, at: Timestamp, wall_ms: u64) {
        self.block.push(TAG_WALL);
        write_varint(at.0, &mut self.block);
        write_varint(wall_ms, &mut self.block);
    }

    /// Records a clean shutdown.
    pub fn write_end(&mut self) {
        self.block.push(TAG_END);
    }

    /// Writes the current block, unless it is empty.
    ///
    /// # Errors
    /// Writing to the sink fails. A reader ignores a partly written last block.
    pub fn flush(&mut self) -> io::Result<()> {
        if self.block.is_empty() {
            return Ok(());
        }

        let mut bytes = Vec::with_capacity(self.block.len() + 8);
        bytes.extend_from_slice(&(self.block.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&crc32fast::hash(&self.block).to_le_bytes());
        bytes.append(&mut self.block);
        self.bytes_written += bytes.len() as u64;
        self.sink.write_all(&bytes)?;
        self.sink.flush()
    }

    /// Returns the number of bytes written so far, including the first line.
    pub fn bytes_written(&self) -> u64 {
        self.bytes_written
    }

    /// Returns the number of inputs of this incarnation so far.
    pub fn input_count(&self) -> u64 {
        self.input_count
    }

    /// Returns the current checksum.
    pub fn checksum(&self) -> Checksum {
        self.checksum
    }

    /// Continues writing to another sink, which also receives the records that have not been flushed.
    pub fn with_sink<V: Write>(self, sink: V) -> RecordingWriter<V> {
        let RecordingWriter { block, delta, last_at, checksum, input_count, bytes_written, scratch, .. } = self;
        RecordingWriter { sink, block, delta, last_at, checksum, input_count, bytes_written, scratch }
    }

    /// Returns a reference to the sink.
    pub fn get_ref(&self) -> &W {
        &self.sink
    }

    /// Returns the sink. Records that have not been flushed are lost.
    pub fn into_inner(self) -> W {
        self.sink
    }
}
