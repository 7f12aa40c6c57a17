//! Reads the records of a recording.

use crate::bytes::{read_bytes, read_varint};
use crate::delta::DeltaCodec;
use crate::write::{TAG_END, TAG_GAP, TAG_HEAD, TAG_INPUT, TAG_WALL};
use crate::{MAGIC, RecordingHead};
use hearth_controller::Input;
use hearth_types::Timestamp;

/// A record in a recording.
#[derive(Clone, Debug)]
pub enum Record {
    /// The header that starts the recording, or another file of it.
    Head(Box<RecordingHead>),
    /// An input to the controller.
    Input {
        /// The time at which the controller received the input.
        at: Timestamp,
        /// The decoded input.
        input: Box<Input>,
        /// The encoded input, over which the checksum is computed.
        bytes: Vec<u8>,
        /// Two bytes of the checksum after this input.
        checksum: [u8; 2],
    },
    /// A gap in the recording, with the number of missing inputs.
    Gap(u64),
    /// A timestamp and its wall time, in milliseconds since the Unix epoch.
    WallTime(Timestamp, u64),
    /// The daemon shut down cleanly at this point.
    End,
}

/// The reason why a recording cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The first line is not that of a recording.
    #[error("it is not a hearthd recording")]
    NotARecording,
    /// The recording has another format version.
    #[error("it is a recording in format {0}; this version of hearth reads format 1")]
    Format(String),
    /// The recording ends before its first header is complete.
    #[error("it is truncated before its first input")]
    Empty,
    /// A block at this offset has a wrong CRC or invalid content.
    #[error("it is damaged at byte {0}")]
    Damaged(usize),
    /// A complete record that this version cannot decode.
    #[error("it was written by another version of hearth ({0})")]
    Unknown(String),
}

/// An iterator over the records of a recording. A clone continues from the same position.
#[derive(Clone, Debug)]
pub struct RecordingReader<'a> {
    data: &'a [u8],
    remaining: &'a [u8],
    block: &'a [u8],
    delta: DeltaCodec,
    last_at: Timestamp,
    is_truncated: bool,
    has_failed: bool,
}

impl<'a> RecordingReader<'a> {
    /// Creates a reader, and checks that the recording starts with a head.
    ///
    /// # Errors
    /// [`ReadError::NotARecording`], [`ReadError::Format`] or [`ReadError::Empty`], or the error of the first record.
    pub fn new(data: &'a [u8]) -> Result<RecordingReader<'a>, ReadError> {
        let Some(remaining) = data.strip_prefix(MAGIC) else { return Err(header_error(data)) };
        let reader = RecordingReader {
            data,
            remaining,
            block: &[],
            delta: DeltaCodec::default(),
            last_at: Timestamp::ZERO,
            is_truncated: false,
            has_failed: false,
        };

        match reader.clone().next() {
            Some(Ok(Record::Head(_))) => Ok(reader),
            Some(Err(error)) => Err(error),
            Some(Ok(_)) => Err(ReadError::Damaged(MAGIC.len())),
            None => Err(ReadError::Empty),
        }
    }

    /// Returns true if a block was truncated. The result is final once everything has been read.
    pub fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// Returns the number of bytes that have been read.
    pub fn offset(&self) -> usize {
        self.data.len() - self.remaining.len() - self.block.len()
    }

    /// Moves to the next intact block. Returns false at the end of the data.
    fn next_block(&mut self) -> Result<bool, ReadError> {
        loop {
            // Concatenated files are read as one recording.
            if let Some(remaining) = self.remaining.strip_prefix(MAGIC) {
                self.remaining = remaining;
            }
            if self.remaining.is_empty() {
                return Ok(false);
            }

            let mut cursor = self.remaining;
            let block = (|| {
                let length = u32::from_le_bytes(read_bytes(&mut cursor, 4)?.try_into().ok()?);
                let crc = u32::from_le_bytes(read_bytes(&mut cursor, 4)?.try_into().ok()?);
                Some((read_bytes(&mut cursor, length as usize)?, crc))
            })();
            if let Some((block, crc)) = block
                && crc32fast::hash(block) == crc
            {
                (self.block, self.remaining) = (block, cursor);
                return Ok(true);
            }

            // A bad block can be the last write of a killed daemon, but only at the end of the data or before another
            // file.
            match self.remaining.windows(MAGIC.len()).position(|window| window == MAGIC) {
                Some(next) => self.remaining = &self.remaining[next..],
                None if block.is_none() || cursor.is_empty() => self.remaining = &[],
                None => return Err(ReadError::Damaged(self.offset())),
            }
            self.is_truncated = true;
        }
    }

    fn read_record(&mut self) -> Result<Record, ReadError> {
        let damaged = ReadError::Damaged(self.offset());
        let cursor = &mut self.block;
        let kind = read_bytes(cursor, 1).ok_or_else(|| damaged.clone())?[0];
        let item = match kind {
            TAG_HEAD => {
                let length = read_varint(cursor).ok_or_else(|| damaged.clone())?;
                let bytes = read_bytes(cursor, length as usize).ok_or(damaged)?;
                let head: RecordingHead = decode_cbor(bytes)?;
                self.delta = DeltaCodec::default();
                self.last_at = head.at;
                Record::Head(Box::new(head))
            }
            TAG_INPUT => {
                let elapsed_ns = read_varint(cursor).ok_or_else(|| damaged.clone())?;
                let bytes = self.delta.decode(cursor).ok_or_else(|| damaged.clone())?;
                let checksum = read_bytes(cursor, 2).and_then(|checksum| checksum.try_into().ok()).ok_or(damaged)?;
                let input = decode_cbor(&bytes)?;
                self.last_at = Timestamp(self.last_at.0.wrapping_add(elapsed_ns));
                Record::Input { at: self.last_at, input: Box::new(input), bytes, checksum }
            }
            TAG_GAP => Record::Gap(read_varint(cursor).ok_or(damaged)?),
            TAG_WALL => {
                let at = read_varint(cursor).ok_or_else(|| damaged.clone())?;
                Record::WallTime(Timestamp(at), read_varint(cursor).ok_or(damaged)?)
            }
            TAG_END => Record::End,
            other => return Err(ReadError::Unknown(format!("record {other}"))),
        };
        Ok(item)
    }
}

impl Iterator for RecordingReader<'_> {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Result<Record, ReadError>> {
        if self.has_failed {
            return None;
        }

        while self.block.is_empty() {
            match self.next_block() {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => {
                    self.has_failed = true;
                    return Some(Err(error));
                }
            }
        }

        let item = self.read_record();
        self.has_failed = item.is_err();
        Some(item)
    }
}

fn header_error(data: &[u8]) -> ReadError {
    let Some(version) = data.strip_prefix(b"hearth-recording ") else {
        return if !data.is_empty() && MAGIC.starts_with(data) { ReadError::Empty } else { ReadError::NotARecording };
    };
    let line = version.split(|byte| *byte == b'\n').next().unwrap_or_default();
    ReadError::Format(String::from_utf8_lossy(&line[..line.len().min(16)]).into_owned())
}

/// Decodes CBOR, and refuses input that is nested deeply enough to overflow the stack.
fn decode_cbor<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, ReadError> {
    if !hearth_wire::is_within_nesting_limit(bytes) {
        return Err(ReadError::Unknown("it is nested too deeply".to_owned()));
    }
    minicbor_serde::from_slice(bytes).map_err(|error| ReadError::Unknown(error.to_string()))
}
