//! Reads a recording from a single file, or from the files of the newest incarnation in a directory.

use crate::error::{CliError, Exit};
use crate::past_events::recording_files;
use hearth_recording::{ReadError, ReplayError, StoredHead};
use hearth_runtime::vault::read_recording;
use std::path::Path;

/// The maximum size of a recording in bytes, which is also the limit of the `record` directive.
const MAX_RECORDING_BYTES: u64 = 2 << 30;

/// Reads a file. For a directory, concatenates all files of the newest incarnation, oldest first.
pub(crate) fn load_recording(path: &Path) -> Result<Vec<u8>, CliError> {
    let unreadable = |error: std::io::Error| {
        CliError::new(Exit::Error, format!("{}: {error}", path.display()))
            .help("hearthd keeps its recordings in /var/lib/hearth/recording, which only root can read")
    };

    let metadata = std::fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_dir() {
        if metadata.len() > MAX_RECORDING_BYTES {
            return Err(replay_error(path, ReadError::NotARecording.into()));
        }
        return read_recording(path).map_err(unreadable);
    }

    let mut files = recording_files(path).map_err(unreadable)?;
    let (mut incarnation, mut parts) = (None, Vec::new());
    while let Some(file) = files.pop() {
        let bytes = read_recording(&file).map_err(unreadable)?;
        // Skip a file that has no complete header yet, and stop at the first file of another daemon incarnation.
        let Some(head) = StoredHead::read(&bytes) else { continue };
        if *incarnation.get_or_insert(head.incarnation) != head.incarnation {
            break;
        }
        parts.push(bytes);
    }

    if parts.is_empty() {
        return Err(CliError::new(Exit::Error, format!("{}: there is no recording in this directory", path.display()))
            .help("hearthd keeps its recordings in /var/lib/hearth/recording, unless ha.cf has `record off`"));
    }
    parts.reverse();
    Ok(parts.concat())
}

/// Converts a replay error to a CLI error with a remedy.
pub(crate) fn replay_error(path: &Path, error: ReplayError) -> CliError {
    let help = match &error {
        ReplayError::Read(ReadError::NotARecording) => "name /var/lib/hearth/recording, or a file in it",
        ReplayError::Read(ReadError::Empty | ReadError::Damaged(_)) => "other files of the same run may be intact",
        ReplayError::Read(ReadError::Format(_) | ReadError::OtherRelease(_) | ReadError::Unknown(_))
        | ReplayError::Begin { .. } => "replay it with the version of hearth that recorded it",
    };
    CliError::new(Exit::Error, format!("{}: {error}", path.display())).help(help)
}
