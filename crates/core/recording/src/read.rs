//! Decodes the records of a recording that this release wrote.

use crate::{RecordingHead, StoredReader, StoredRecord};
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
    /// The recording has a format with another framing.
    #[error("it is a recording in format {0}, which this version of hearth cannot read")]
    Format(String),
    /// Another release, which has this version, wrote the recording. [`StoredReader`] can still read it.
    #[error("it was written by hearth {0}, and only that release can replay it")]
    OtherRelease(String),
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
pub struct RecordingReader<'a>(StoredReader<'a>);

impl<'a> RecordingReader<'a> {
    /// Creates a reader, and checks that the recording starts with a head of this release.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn new(data: &'a [u8]) -> Result<RecordingReader<'a>, ReadError> {
        let reader = RecordingReader(StoredReader::new(data)?);
        reader.clone().next().transpose()?;
        Ok(reader)
    }

    /// Returns true if a block was truncated. The result is final once everything has been read.
    pub fn is_truncated(&self) -> bool {
        self.0.is_truncated()
    }
}

impl Iterator for RecordingReader<'_> {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Result<Record, ReadError>> {
        Some(self.0.next()?.and_then(decode_record))
    }
}

fn decode_record(record: StoredRecord) -> Result<Record, ReadError> {
    Ok(match record {
        StoredRecord::Head(head) if head.is_replayable => Record::Head(decode_cbor(&head.bytes)?),
        StoredRecord::Head(head) => return Err(ReadError::OtherRelease(head.version)),
        StoredRecord::Input { at, bytes, checksum } => {
            Record::Input { at, input: decode_cbor(&bytes)?, bytes, checksum }
        }
        StoredRecord::Gap(inputs) => Record::Gap(inputs),
        StoredRecord::WallTime(at, wall_ms) => Record::WallTime(at, wall_ms),
        StoredRecord::End => Record::End,
    })
}

pub(crate) fn decode_cbor<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, ReadError> {
    check_nesting(bytes)?;
    minicbor_serde::from_slice(bytes).map_err(|error| ReadError::Unknown(error.to_string()))
}

/// Refuses CBOR that is nested deeply enough to overflow the stack.
pub(crate) fn check_nesting(bytes: &[u8]) -> Result<(), ReadError> {
    let is_allowed = hearth_wire::is_within_nesting_limit(bytes);
    is_allowed.ok_or_else(|| ReadError::Unknown("it is nested too deeply".to_owned()))
}
