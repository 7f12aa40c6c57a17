//! Reads the state directory at startup, whichever release wrote it and wherever a crash interrupted a write.

use super::files::{BLOCK_BYTES, Layout, Slot};
use super::format::{Damage, ParsedLog, StateCopy, parse_log, parse_state};
use super::{LOG_FILE, STATE_FILE, StoredState};
use crate::os::spare::PADDING;
use crate::persistence::vault;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The maximum number of copies of damaged files that are kept.
pub(super) const MAX_DAMAGED_COPIES: u32 = 8;

/// The bytes of `state`, `spare` and `log`; `None` for a missing file.
pub(super) type FileContents = [Option<Vec<u8>>; 3];

/// The state that the files hold.
#[derive(Debug)]
pub(super) struct Recovered {
    pub stored: StoredState,
    pub generation: u64,
    /// The file from which the state was read.
    pub slot: Slot,
    /// The layout, if the files can be used without a rewrite.
    pub layout: Option<Layout>,
    /// True if any part is encrypted.
    pub is_encrypted: bool,
}

impl Recovered {
    pub(super) fn empty(damage: Option<String>) -> Recovered {
        let stored = StoredState { damage, ..StoredState::default() };
        Recovered { stored, generation: 0, slot: Slot::State, layout: None, is_encrypted: false }
    }
}

/// Returns the state that `contents` hold, or the name of the damaged file and its damage. `directory` has the key.
pub(super) fn recover(directory: &Path, contents: &FileContents) -> Result<Recovered, (&'static str, Damage)> {
    let [state, spare, log_bytes] = contents.each_ref().map(|bytes| bytes.as_deref().unwrap_or_default());
    // An operator resets a node by removing `state` and `log`, so `spare` does not count by itself.
    let spare_copy = parse_state(spare).ok().filter(|_| contents[0].is_some());
    let spare_form = spare_copy.as_ref().map(|copy| vault::is_encrypted(&copy.text));
    let parse_log_of = |generation: u64| parse_log(log_bytes, generation).map_err(|damage| (LOG_FILE, damage));

    let (slot, StateCopy { generation, text }, log) = match (parse_state(state), spare_copy) {
        (Ok(copy), spare) => {
            let newer = spare.filter(|spare| copy.generation.checked_add(1) == Some(spare.generation));
            let (slot, copy) = newer.map_or((Slot::State, copy), |spare| (Slot::Spare, spare));
            let log = parse_log_of(copy.generation)?;
            (slot, copy, log)
        }
        // A write to `state` was interrupted, unless the log belongs to a newer state than `spare`.
        (Err(damage), Some(spare)) => {
            let log = parse_log_of(spare.generation).map_err(|_| (STATE_FILE, damage))?;
            (Slot::Spare, spare, ParsedLog { is_torn: true, ..log })
        }
        // The first write was interrupted after it had created the files.
        (Err(_), None) if contents[0].is_none() || (state.is_empty() && log_bytes.is_empty()) => {
            return parse_log_of(0).map(|_| Recovered::empty(None));
        }
        (Err(damage), None) => return Err((STATE_FILE, damage)),
    };

    let forms = || log.lines.iter().chain([&text]).map(|text| vault::is_encrypted(text));
    let is_encrypted = forms().any(|is_encrypted| is_encrypted);
    let is_reusable = slot == Slot::State
        && !log.is_torn
        && [spare.len(), log_bytes.len()] == [state.len(); 2]
        && forms().all(|form| Some(form) == spare_form);
    let layout = log.tag.zip(log.end).filter(|_| is_reusable).map(|(log_tag, log_bytes)| Layout {
        capacity: state.len() as u64,
        text_bytes: [state, spare].map(text_bytes),
        log_bytes,
        log_tag,
        is_log_obsolete: false,
    });

    let decrypt = |text: String| vault::decrypt(directory, text).ok_or(("key", Damage::WrongKey));
    let lines = log.lines.into_iter().map(decrypt).collect::<Result<_, _>>()?;
    let stored = StoredState { state: Some(decrypt(text)?), log: lines, torn: log.is_torn, damage: None };
    Ok(Recovered { stored, generation, slot, layout, is_encrypted })
}

/// Returns the number of bytes from the end of a copy's padding to the end of the file.
fn text_bytes(copy: &[u8]) -> u64 {
    copy.iter().skip(BLOCK_BYTES as usize).skip_while(|byte| **byte == PADDING).count() as u64
}

/// Moves the damaged state and log files unchanged into a new subdirectory. A crash between the two moves leaves a log
/// without its state, so the next start moves the log away too.
pub(super) fn move_damaged_files(directory: &Path) -> io::Result<PathBuf> {
    let candidate = |number| directory.join(format!("damaged-{number}"));
    // Overwrite the last copy, so that a disk that damages the files every day does not fill up with them.
    let number = (1..MAX_DAMAGED_COPIES).find(|number| !candidate(*number).exists()).unwrap_or(MAX_DAMAGED_COPIES);
    let aside = candidate(number);
    std::fs::create_dir_all(&aside)?;

    for name in [STATE_FILE, LOG_FILE] {
        match std::fs::rename(directory.join(name), aside.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    File::open(&aside)?.sync_all()?;
    Ok(aside)
}
