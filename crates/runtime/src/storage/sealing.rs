//! Whether the state and its log are encrypted, and the conversion of files that have the wrong form.

use super::{Found, LOG, SPARE, STATE, Storage, parse_log, parse_state, read};
use crate::{secrets, spare, vault};
use hearth_config::ClusterConfig;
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
    if KEEP_PLAIN.load(Ordering::Relaxed) { Some(false) } else { secrets::are_in_names().then_some(true) }
}

impl Storage {
    /// Rewrites both files if any part of them has the other form.
    pub(super) fn convert(&mut self, sealed: bool) -> io::Result<()> {
        let stored = self.read_stored()?;
        if stored.state.iter().chain(&stored.log).any(|text| vault::is_sealed(text) != sealed) {
            let converted = |text: String| {
                let plain =
                    vault::open(&self.directory, text).ok_or_else(|| io::Error::other("its key has changed"))?;
                if sealed { vault::close(&self.directory, &plain) } else { Ok(plain) }
            };
            let state = stored.state.map(converted).transpose()?;
            let log = stored.log.into_iter().map(converted).collect::<io::Result<_>>()?;
            self.rewrite(&Found { state, log, ..Found::default() })?;
        }
        let path = self.directory.join(SPARE);
        // The spare file holds an earlier version, which may not be encrypted.
        if sealed && path.exists() { spare::fill(&path, &[], &[]).map(drop) } else { Ok(()) }
    }

    /// Rewrites files that Btrfs would not overwrite in place, such as those of an earlier release.
    pub(super) fn disable_copy_on_write(&mut self) -> io::Result<()> {
        if !self.log.as_ref().is_some_and(|(log, _)| spare::is_copy_on_write(log)) {
            return Ok(());
        }
        self.rewrite(&self.read_stored()?)
    }

    /// Returns the texts of both files without decrypting them.
    fn read_stored(&self) -> io::Result<Found> {
        let state = read(&self.directory.join(STATE))?.map(parse_state).transpose().map_err(io::Error::other)?;
        let mut found = Found { state: state.map(|(_, text)| text), ..Found::default() };
        let log = read(&self.directory.join(LOG))?.unwrap_or_default();
        parse_log(&log, self.generation, &mut found).map_err(io::Error::other)?;
        Ok(found)
    }

    /// Replaces both files. Their meaning and generation stay the same, so a crash in between loses nothing.
    fn rewrite(&mut self, stored: &Found) -> io::Result<()> {
        if let Some(state) = &stored.state {
            self.replace_state(self.generation, state)?;
        }
        self.replace_log(&stored.log)
    }
}
