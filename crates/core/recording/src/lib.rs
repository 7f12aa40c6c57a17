//! The recording format: a node's initial state and all of its inputs, for offline replay.
//!
//! The daemon and the simulator write recordings ([`RecordingWriter`]). `hearth replay` and the tests read them ([`RecordingReader`]) and
//! run them through the same controller ([`Replay`]). The crate writes to an `io::Write` and reads bytes; the caller
//! manages files and rotation. A recording cannot contain keys, because neither inputs nor the serialised configuration
//! hold any.
//!
//! A recording is one line of text that names the format and the release, followed by blocks of length, CRC-32 and content.
//! A truncated block ends the recording. The content is a list of records: the initial state ([`RecordingHead`]), inputs, gaps, wall times
//! and the end. An input is CBOR with field names, stored as its difference from the last input of the same length. It
//! carries the time since the previous input, and two bytes of a checksum over all inputs and outputs so far.
//!
//! Only the release that wrote a recording decodes and replays it. The framing and the members of [`StoredHead`] are the
//! same in all releases, so [`StoredReader`] and [`cbor_to_json`] open any recording.
//!
//! Invariants:
//! * Reading returns exactly what was written, up to the last input of the last complete block.
//! * If an input was changed, dropped or added, or the controller now produces other outputs, the replay detects that
//!   at that input.
#![forbid(unsafe_code)]

mod bytes;
mod checkpoint;
mod checksum;
mod delta;
mod json;
mod read;
mod replay;
mod stored;
mod write;

pub use checkpoint::{CheckpointError, ResumeError, checkpoint, resume, state_as_json};
pub use checksum::Checksum;
pub use json::cbor_to_json;
pub use read::{ReadError, Record, RecordingReader};
pub use replay::{Bookmark, Replay, ReplayError, ReplayStep};
pub use stored::{StoredHead, StoredReader, StoredRecord};
pub use write::{InitialState, RecordingHead, RecordingWriter};

/// The beginning of the first line in the recordings of all releases.
pub const MAGIC_PREFIX: &[u8] = b"hearth-recording ";
/// The first line of this release's recordings. It names the format and the release.
pub const MAGIC: &[u8] = concat!("hearth-recording 2 (", env!("CARGO_PKG_VERSION"), ")\n").as_bytes();
