//! Whether the state and its log are encrypted, and the conversion of files that have the other form.

use super::{Found, LOG, STATE, Storage, frame, parse_log, parse_state, read, replace, write_state};
use crate::hidden;
use crate::vault;
use hearth_config::ClusterConfig;
use std::fs::OpenOptions;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

/// The newest protocol version of release 0.1.0, which cannot read an encrypted state.
const LAST_PLAIN_VERSION: u8 = 4;

/// Whether `wire_version` promises that release 0.1.0 can be put back.
static KEEP_PLAIN: AtomicBool = AtomicBool::new(false);

/// Applies `wire_version` of the files in use, from the next write on.
pub(crate) fn follow_wire_version(cluster: &ClusterConfig) {
    KEEP_PLAIN.store(cluster.wire_version <= LAST_PLAIN_VERSION, Ordering::Relaxed);
}

/// Returns whether the files must be encrypted; `None` if either form will do, because no password is known.
pub(super) fn required() -> Option<bool> {
    if KEEP_PLAIN.load(Ordering::Relaxed) { Some(false) } else { hidden::is_any().then_some(true) }
}

impl Storage {
    /// Rewrites both files if any part of them has the other form. Content and generation stay the same, and each file is replaced
    /// atomically, so a crash loses nothing.
    pub(super) fn convert(&mut self, sealed: bool) -> io::Result<()> {
        let directory = &self.directory;
        let state = read(&directory.join(STATE))?.map(parse_state).transpose().map_err(io::Error::other)?;
        let mut found = Found { state: state.map(|(_, text)| text), ..Found::default() };
        let log = read(&directory.join(LOG))?.unwrap_or_default();
        parse_log(&log, self.generation, &mut found).map_err(io::Error::other)?;
        if found.state.iter().chain(&found.log).all(|text| vault::is_sealed(text) == sealed) {
            return Ok(());
        }
        let converted = |text: String| {
            let plain = vault::open(directory, text).ok_or_else(|| io::Error::other("its key has changed"))?;
            if sealed { vault::close(directory, &plain) } else { Ok(plain) }
        };
        if let Some(state) = found.state {
            write_state(directory, self.generation, &converted(state)?)?;
        }
        let mut log = Vec::new();
        frame(&format!("generation {}", self.generation), &mut log);
        for line in found.log {
            frame(&converted(line)?, &mut log);
        }
        replace(&directory.join(LOG), &[&log])?;
        self.log = OpenOptions::new().append(true).open(directory.join(LOG))?;
        Ok(())
    }
}
