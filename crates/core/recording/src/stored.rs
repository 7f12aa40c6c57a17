//! Reads the framing of a recording, which is the same in all releases.

use crate::bytes::{read_bytes, read_varint};
use crate::delta::DeltaCodec;
use crate::read::decode_cbor;
use crate::write::{TAG_END, TAG_GAP, TAG_HEAD, TAG_INPUT, TAG_WALL};
use crate::{MAGIC, MAGIC_PREFIX, ReadError};
use hearth_types::{Incarnation, NodeName, Timestamp};
use serde::Deserialize;

/// The maximum length of the text after [`MAGIC_PREFIX`] in the first line, including the newline.
const MAX_FORMAT_LEN: usize = 40;

/// A [`crate::Record`] of any release, whose content has not been decoded.
#[derive(Clone, Debug)]
pub enum StoredRecord {
    /// The header that starts the recording, or another file of it.
    Head(StoredHead),
    /// An input to the controller.
    Input {
        /// The time at which the controller received the input.
        at: Timestamp,
        /// The input in CBOR.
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

/// The members of [`crate::RecordingHead`] that every release writes. Their names and types must not change.
#[derive(Clone, Debug, Deserialize)]
pub struct StoredHead {
    /// The version of hearthd that wrote the recording.
    pub version: String,
    /// The name of the recorded node.
    pub node: NodeName,
    /// The incarnation of the daemon.
    pub incarnation: Incarnation,
    /// The start time of this part, on the node's clock.
    pub at: Timestamp,
    /// The start time of this part in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// True if this release wrote the part, and can therefore replay it.
    #[serde(skip)]
    pub is_replayable: bool,
    /// The whole head in CBOR.
    #[serde(skip)]
    pub bytes: Vec<u8>,
}

impl StoredHead {
    /// Reads the first head of a recording. Returns `None` if there is none, as in a file that has only just been created.
    pub fn read(data: &[u8]) -> Option<StoredHead> {
        StoredReader::new(data).ok()?.heads().next()
    }
}

/// An iterator over the records of any release's recording. A clone continues from the same position.
#[derive(Clone, Debug)]
pub struct StoredReader<'a> {
    data: &'a [u8],
    remaining: &'a [u8],
    block: &'a [u8],
    /// True if the current file begins with this release's first line.
    is_replayable: bool,
    delta: DeltaCodec,
    last_at: Timestamp,
    is_truncated: bool,
    has_failed: bool,
}

impl<'a> StoredReader<'a> {
    /// Creates a reader, and checks that the recording starts with a head.
    ///
    /// # Errors
    /// [`ReadError::NotARecording`], [`ReadError::Format`] or [`ReadError::Empty`], or the error of the first record.
    pub fn new(data: &'a [u8]) -> Result<StoredReader<'a>, ReadError> {
        let Some((format, remaining)) = split_first_line(data) else {
            let is_truncated = !data.is_empty() && (MAGIC_PREFIX.starts_with(data) || data.starts_with(MAGIC_PREFIX));
            return Err(if is_truncated { ReadError::Empty } else { ReadError::NotARecording });
        };
        let reader = StoredReader {
            data,
            remaining,
            block: &[],
            is_replayable: data.starts_with(MAGIC),
            delta: DeltaCodec::default(),
            last_at: Timestamp::ZERO,
            is_truncated: false,
            has_failed: false,
        };

        match reader.clone().next() {
            Some(Ok(StoredRecord::Head(_))) => Ok(reader),
            _ if !matches!(format, b"1" | [b'2', b' ', ..]) => {
                Err(ReadError::Format(String::from_utf8_lossy(format).into_owned()))
            }
            Some(Err(error)) => Err(error),
            Some(Ok(_)) => Err(ReadError::Damaged(reader.offset())),
            None => Err(ReadError::Empty),
        }
    }

    /// Returns the heads of all files, up to the first error.
    pub fn heads(self) -> impl Iterator<Item = StoredHead> {
        self.filter_map(|record| if let Ok(StoredRecord::Head(head)) = record { Some(head) } else { None })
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
            if let Some((_, remaining)) = split_first_line(self.remaining) {
                (self.is_replayable, self.remaining) = (self.remaining.starts_with(MAGIC), remaining);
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
            match (0..self.remaining.len()).find(|at| split_first_line(&self.remaining[*at..]).is_some()) {
                Some(next) => self.remaining = &self.remaining[next..],
                None if block.is_none() || cursor.is_empty() => self.remaining = &[],
                None => return Err(ReadError::Damaged(self.offset())),
            }
            self.is_truncated = true;
        }
    }

    fn read_record(&mut self) -> Result<StoredRecord, ReadError> {
        let damaged = ReadError::Damaged(self.offset());
        let cursor = &mut self.block;
        let kind = read_bytes(cursor, 1).ok_or_else(|| damaged.clone())?[0];
        let item = match kind {
            TAG_HEAD => {
                let length = read_varint(cursor).ok_or_else(|| damaged.clone())?;
                let bytes = read_bytes(cursor, length as usize).ok_or(damaged)?;
                let head: StoredHead = decode_cbor(bytes)?;
                self.delta = DeltaCodec::default();
                self.last_at = head.at;
                StoredRecord::Head(StoredHead { is_replayable: self.is_replayable, bytes: bytes.to_vec(), ..head })
            }
            TAG_INPUT => {
                let elapsed_ns = read_varint(cursor).ok_or_else(|| damaged.clone())?;
                let bytes = self.delta.decode(cursor).ok_or_else(|| damaged.clone())?;
                let checksum = read_bytes(cursor, 2).and_then(|checksum| checksum.try_into().ok()).ok_or(damaged)?;
                self.last_at = Timestamp(self.last_at.0.wrapping_add(elapsed_ns));
                StoredRecord::Input { at: self.last_at, bytes, checksum }
            }
            TAG_GAP => StoredRecord::Gap(read_varint(cursor).ok_or(damaged)?),
            TAG_WALL => {
                let at = read_varint(cursor).ok_or_else(|| damaged.clone())?;
                StoredRecord::WallTime(Timestamp(at), read_varint(cursor).ok_or(damaged)?)
            }
            TAG_END => StoredRecord::End,
            other => return Err(ReadError::Unknown(format!("record {other}"))),
        };
        Ok(item)
    }
}

impl Iterator for StoredReader<'_> {
    type Item = Result<StoredRecord, ReadError>;

    fn next(&mut self) -> Option<Result<StoredRecord, ReadError>> {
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

/// Returns the format that the first line of a file names, and the data after that line.
fn split_first_line(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = data.strip_prefix(MAGIC_PREFIX)?;
    let end = rest.iter().take(MAX_FORMAT_LEN).position(|byte| *byte == b'\n')?;
    Some((&rest[..end], &rest[end + 1..]))
}
