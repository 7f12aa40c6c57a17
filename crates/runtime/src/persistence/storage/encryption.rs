//! Decides whether the state and its log are encrypted, and converts files that have the wrong form.

use super::{LOG_FILE, SPARE_FILE, STATE_FILE, Storage, StoredState, parse_log, parse_state, read_if_exists};
use crate::os::spare;
use crate::persistence::vault;
use crate::secrets;
use hearth_config::ClusterConfig;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

/// The newest protocol version of release 0.1.0, which cannot read an encrypted state.
const LAST_UNENCRYPTED_VERSION: u8 = 4;

/// True if `wire_version` promises that a downgrade to release 0.1.0 is possible.
static MUST_STAY_UNENCRYPTED: AtomicBool = AtomicBool::new(false);

/// Applies `wire_version` of the files in use, from the next write on.
pub(crate) fn apply_wire_version(cluster: &ClusterConfig) {
    MUST_STAY_UNENCRYPTED.store(cluster.wire_version <= LAST_UNENCRYPTED_VERSION, Ordering::Relaxed);
}

/// Returns whether the files must be encrypted; `None` if either form will do, because no password is known.
pub(super) fn is_encryption_required() -> Option<bool> {
    if MUST_STAY_UNENCRYPTED.load(Ordering::Relaxed) {
        Some(false)
    } else {
        secrets::has_secrets_in_names().then_some(true)
    }
}

impl Storage {
    /// Rewrites the state file and the log if any of their contents does not match `encrypted`.
    pub(super) fn convert_encryption(&mut self, encrypted: bool) -> io::Result<()> {
        let stored = self.read_stored()?;
        // A log of an older state is not read, but may not be encrypted either.
        let has_obsolete_log = self.log.is_none() && stored.state.is_some();
        if has_obsolete_log || stored.state.iter().chain(&stored.log).any(|text| vault::is_encrypted(text) != encrypted)
        {
            let converted = |text: String| {
                let plaintext =
                    vault::decrypt(&self.directory, text).ok_or_else(|| io::Error::other("its key has changed"))?;
                if encrypted { vault::encrypt(&self.directory, &plaintext) } else { Ok(plaintext) }
            };
            let state = stored.state.map(converted).transpose()?;
            let log = stored.log.into_iter().map(converted).collect::<io::Result<_>>()?;
            self.rewrite_files(&StoredState { state, log, ..StoredState::default() })?;
        }

        let path = self.directory.join(SPARE_FILE);
        // The spare file holds an earlier version, which may not be encrypted.
        if encrypted && path.exists() { spare::overwrite_padded(&path, &[], &[]).map(drop) } else { Ok(()) }
    }

    /// Rewrites files that Btrfs would not overwrite in place, such as those of an earlier release.
    pub(super) fn disable_copy_on_write(&mut self) -> io::Result<()> {
        if !self.log.as_ref().is_some_and(|(log, _)| spare::is_copy_on_write(log)) {
            return Ok(());
        }
        self.rewrite_files(&self.read_stored()?)
    }

    /// Returns the contents of the state file and the log without decrypting them.
    fn read_stored(&self) -> io::Result<StoredState> {
        let state =
            read_if_exists(&self.directory.join(STATE_FILE))?.map(parse_state).transpose().map_err(io::Error::other)?;
        let mut stored = StoredState { state: state.map(|(_, text)| text), ..StoredState::default() };
        let log = read_if_exists(&self.directory.join(LOG_FILE))?.unwrap_or_default();
        parse_log(&log, self.generation, &mut stored).map_err(io::Error::other)?;
        Ok(stored)
    }

    /// Replaces the state file and the log. Their meaning and generation stay the same, so a crash between the two
    /// writes loses nothing.
    fn rewrite_files(&mut self, stored: &StoredState) -> io::Result<()> {
        if let Some(state) = &stored.state {
            self.replace_state(self.generation, state)?;
        }
        self.replace_log(&stored.log)
    }
}
