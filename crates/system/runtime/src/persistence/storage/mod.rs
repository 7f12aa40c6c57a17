//! The durable state of a node: a state that is replaced as a whole, and a log of the changes since then.
//!
//! The files are preallocated and overwritten in place (see `files.rs`), so a write needs one sync, and neither a rename nor
//! free space. The state and the log carry a generation number, and the log of an older state is ignored.
//!
//! An incomplete last write is dropped. After any other damage, the files are set aside and the node starts without state
//! (R-LEDGER-3).

#[cfg(test)]
mod crash_tests;
mod files;
mod format;
mod recovery;
mod restart;
#[cfg(test)]
mod tests;
mod worker;

use crate::os::spare;
use crate::persistence::vault;
use files::{BLOCK_BYTES, Layout, ReservedFile, Slot, StateFiles};
use recovery::Recovered;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub use crate::messages::WriteError;
pub(crate) use restart::set_stopping;
pub use worker::has_reserve;
pub(crate) use worker::spawn_storage_thread;

const STATE_FILE: &str = "state";
const LOG_FILE: &str = "log";
const SPARE_FILE: &str = "spare";
const LOCK_FILE: &str = "lock";
const DATA_FILES: [&str; 3] = [STATE_FILE, SPARE_FILE, LOG_FILE];
/// The length of each of the three files, unless the state is large or the file system is tiny. It has room for the
/// 1,000 log entries of a small cluster. An entry typically takes less than 1 KiB, and encryption doubles that.
const RESERVE_BYTES: u64 = 2 << 20;
/// The growth of a file that the failover of a small cluster may cause.
const FAILOVER_BYTES: u64 = 16 << 10;
/// The most that the checksums and the encryption add to a text, apart from doubling its length.
const OVERHEAD_BYTES: u64 = 128;
/// How long to wait for the lock. A daemon that is shutting down exits within this time after it has reported its stop.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the time since the state or the log was last written, by the wall clock. Must be called before the storage is opened.
pub(crate) fn last_write_age(directory: &Path) -> Option<Duration> {
    let modified_at = |name| std::fs::metadata(directory.join(name)).ok()?.modified().ok();
    modified_at(STATE_FILE).max(modified_at(LOG_FILE))?.elapsed().ok()
}

/// The contents of the state directory at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredState {
    /// The text of the state file.
    pub state: Option<String>,
    /// The complete log lines that follow the state.
    pub log: Vec<String>,
    /// True if an incomplete last write was dropped.
    pub torn: bool,
    /// If the files were damaged: which file, how, and where they were moved. The other fields are then as for an empty
    /// directory.
    pub damage: Option<String>,
}

/// The reason why the state directory cannot be used. Nothing was changed on disk.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file cannot be read or created.
    #[error("{path}: {error}")]
    Io {
        /// The path of the file or directory.
        path: String,
        /// The error from the operating system.
        error: io::Error,
    },
    /// Another daemon holds the lock.
    #[error("{path} is in use: is another hearthd running here?")]
    InUse {
        /// The path of the lock file.
        path: String,
    },
}

/// The locked state directory.
#[derive(Debug)]
pub struct Storage {
    directory: PathBuf,
    /// The durable state and its log, in plain text. They are kept so that the files can be rewritten.
    state: Option<String>,
    lines: Vec<String>,
    generation: u64,
    /// The copy of the state that is known to be durable, and that the next write must therefore leave alone.
    durable_slot: Slot,
    /// The open files; `None` if they must be rewritten before the next write.
    files: Option<StateFiles>,
    is_encrypted: bool,
    /// The source of the requirement to encrypt, which tests replace.
    is_encryption_required: fn() -> bool,
    /// The length that the files should have at least, if there is space.
    reserve_bytes: u64,
    /// The size in bytes of the largest state or log that this daemon has written, or tried to write.
    largest_content_bytes: u64,
    /// The error of the first failed write. Nothing is written after it, because the contents of the disk are unknown.
    write_error: Option<WriteError>,
    _lock: nix::fcntl::Flock<File>,
}

impl Storage {
    /// Creates the directory if necessary, locks it, and reads the stored state.
    ///
    /// # Errors
    /// See [`StorageError`].
    pub fn open(directory: &Path) -> Result<(Storage, StoredState), StorageError> {
        let io_error = |path: &Path| {
            let path = path.display().to_string();
            move |error| StorageError::Io { path, error }
        };

        std::fs::create_dir_all(directory).map_err(io_error(directory))?;
        let lock = lock_directory(directory)?;
        let [state, spare, log] =
            DATA_FILES.map(|name| directory.join(name)).map(|path| read_durably(&path).map_err(io_error(&path)));
        let recovered = match recovery::recover(directory, &[state?, spare?, log?]) {
            Ok(recovered) => recovered,
            Err((name, damage)) => {
                let aside = recovery::move_damaged_files(directory).map_err(io_error(directory))?;
                let (path, aside) = (directory.join(name), aside.display());
                Recovered::empty(Some(format!(
                    "{} is damaged ({damage}); the files were moved to {aside}",
                    path.display()
                )))
            }
        };
        File::open(directory).and_then(|directory| directory.sync_all()).map_err(io_error(directory))?;

        let Recovered { stored, generation, slot, layout, is_encrypted } = recovered;
        // If the files cannot be opened, the attempt to rewrite them will report that.
        let open_files = |layout: Layout| StateFiles::open(directory, layout).ok();
        let storage = Storage {
            directory: directory.to_owned(),
            state: stored.state.clone(),
            lines: stored.log.clone(),
            generation,
            durable_slot: slot,
            files: layout.and_then(open_files),
            is_encrypted,
            is_encryption_required: crate::secrets::has_secrets_in_names,
            reserve_bytes: RESERVE_BYTES,
            largest_content_bytes: 0,
            write_error: None,
            _lock: lock,
        };
        Ok((storage, stored))
    }

    /// Durably writes `state`, which empties the log, and then appends the lines of `log`. Each part costs one sync.
    ///
    /// # Errors
    /// After one failure every further call fails, because the contents of a disk that has
    /// lost a write are unknown. When the disk accepts writes again, the whole daemon restarts.
    pub fn persist(&mut self, state: Option<&str>, log: &[String]) -> Result<(), WriteError> {
        if let Some(error) = &self.write_error {
            return Err(error.clone());
        }
        self.write(state, log).map_err(|error| self.record_failure(error))
    }

    /// Refuses all further writes, and returns the error that they will report.
    fn record_failure(&mut self, cause: io::Error) -> WriteError {
        let error = WriteError { directory: self.directory.display().to_string(), cause: cause.into() };
        self.write_error.insert(error).clone()
    }

    fn write(&mut self, state: Option<&str>, lines: &[String]) -> io::Result<()> {
        if let Some(state) = state {
            (self.state, self.lines) = (Some(state.to_owned()), Vec::new());
        }
        self.measure_contents(lines);

        let fits = self.capacity().is_some_and(|capacity| capacity >= self.largest_content_bytes + BLOCK_BYTES);
        if !fits || self.is_encrypted != self.should_encrypt() {
            self.rewrite_files(self.reserve_space()?)?;
        } else if let Some(state) = state {
            let text = self.encode(state)?;
            (self.generation, self.durable_slot) = (self.generation + 1, self.durable_slot.other());
            self.files.iter_mut().try_for_each(|files| files.write_state(self.durable_slot, self.generation, &text))?;
        }

        if !lines.is_empty() {
            let encoded = lines.iter().map(|line| self.encode(line)).collect::<io::Result<Vec<_>>>()?;
            let files = self.files.as_mut().ok_or_else(|| io::Error::other("a log cannot precede the first state"))?;
            files.append(self.generation, &encoded)?;
            self.lines.extend_from_slice(lines);
        }
        Ok(())
    }

    /// Rewrites the files if a later write would otherwise have to, or would need free space. After a failed write, only checks
    /// that there is enough space.
    ///
    /// # Errors
    /// There is not enough space for one more failover, or a write has failed.
    fn maintain(&mut self) -> io::Result<()> {
        self.measure_contents(&[]);
        let is_intact = self.is_encrypted == self.should_encrypt()
            && self.files.as_ref().map(StateFiles::have_lost_reserve).transpose()? == Some(false);
        let capacity = self.capacity().filter(|_| is_intact).unwrap_or(0);
        if capacity >= self.preferred_capacity()? {
            return Ok(());
        }

        let reserved = self.reserve_space()?;
        if reserved > capacity && self.write_error.is_none() { self.rewrite_files(reserved) } else { Ok(()) }
    }

    /// Returns true if writes need no free space. Files that the first write has yet to create count as reserved.
    fn has_reserve(&self) -> bool {
        self.write_error.is_none() && self.files.as_ref().is_none_or(StateFiles::are_reserved)
    }

    fn capacity(&self) -> Option<u64> {
        self.files.as_ref().map(StateFiles::capacity)
    }

    fn should_encrypt(&self) -> bool {
        self.is_encrypted || (self.is_encryption_required)()
    }

    fn encode(&self, text: &str) -> io::Result<String> {
        if self.is_encrypted { vault::encrypt(&self.directory, text) } else { Ok(text.to_owned()) }
    }

    /// Updates `largest_content_bytes` for the state, and for the log with `new_lines` appended.
    fn measure_contents(&mut self, new_lines: &[String]) {
        let factor = 1 + u64::from(self.should_encrypt());
        let size = |text: &String| factor * text.len() as u64 + OVERHEAD_BYTES;
        let log_bytes = self.lines.iter().chain(new_lines).map(size).sum();
        self.largest_content_bytes = self.largest_content_bytes.max(self.state.as_ref().map_or(0, size)).max(log_bytes);
    }

    /// Returns the length of the files that is enough for one more failover.
    fn required_capacity(&self) -> u64 {
        (self.largest_content_bytes * 3 / 2 + FAILOVER_BYTES).next_multiple_of(BLOCK_BYTES)
    }

    fn preferred_capacity(&self) -> io::Result<u64> {
        let space = nix::sys::statvfs::statvfs(&self.directory)?;
        let limit = space.blocks().saturating_mul(space.fragment_size()) / 8 / BLOCK_BYTES * BLOCK_BYTES;
        let wanted = self.reserve_bytes.max(4 * self.largest_content_bytes).next_power_of_two();
        Ok(wanted.min(limit).max(self.required_capacity()))
    }

    /// Allocates blocks for the files, and returns the length that they can now have. That is never less than they have.
    ///
    /// # Errors
    /// There is not enough space for one more failover, or a file cannot be opened for writing.
    fn reserve_space(&self) -> io::Result<u64> {
        let open = |name: &str| spare::open_unchanged(&self.directory.join(name));
        if self.generation == 0 {
            // A state from before a reset must not become valid when `state` is created.
            let spare = ReservedFile::open(self.directory.join(SPARE_FILE))?;
            spare.erase(0..spare.len()?.min(BLOCK_BYTES))?;
            spare.sync()?;
        }

        let files = [open(STATE_FILE)?, open(SPARE_FILE)?, open(LOG_FILE)?];
        let longest = files.iter().try_fold(0, |longest, file| file.metadata().map(|data| data.len().max(longest)))?;
        let reserve = |bytes: u64| {
            let bytes = bytes.max(longest).next_multiple_of(BLOCK_BYTES);
            files.iter().try_for_each(|file| spare::reserve_space(file, bytes)).map(|()| bytes)
        };
        let required = reserve(self.required_capacity())?;
        Ok(reserve(self.preferred_capacity()?).unwrap_or(required))
    }

    /// Rewrites all files with this length, and encrypts or decrypts them as required. The log becomes part of the state,
    /// because it cannot be replaced atomically.
    fn rewrite_files(&mut self, mut capacity: u64) -> io::Result<()> {
        let Some(mut state) = self.state.clone() else { return Ok(()) };
        if !self.lines.is_empty() {
            state =
                hearth_controller::apply_journal(&state, &std::mem::take(&mut self.lines)).map_err(io::Error::other)?;
            self.state = Some(state.clone());
            self.measure_contents(&[]);
            capacity = capacity.max(self.required_capacity());
        }

        (self.is_encrypted, self.generation) = (self.should_encrypt(), self.generation + 1);
        let state = (self.generation, &*self.encode(&state)?);
        self.files = Some(StateFiles::create(&self.directory, capacity, state, self.durable_slot.other())?);
        self.durable_slot = Slot::State;
        Ok(())
    }
}

/// Reads a file, and syncs it: this daemon will act on contents that a killed daemon may not have flushed. Returns `None` if
/// the file does not exist.
fn read_durably(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match File::open(path) {
        Ok(file) => file.sync_data().and_then(|()| std::fs::read(path)).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn lock_directory(directory: &Path) -> Result<nix::fcntl::Flock<File>, StorageError> {
    let path = directory.join(LOCK_FILE);
    let display_path = path.display().to_string();
    let mut file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(|error| StorageError::Io { path: display_path.clone(), error })?;

    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match nix::fcntl::Flock::lock(file, nix::fcntl::FlockArg::LockExclusiveNonblock) {
            Ok(lock) => return Ok(lock),
            Err((returned_file, nix::errno::Errno::EWOULDBLOCK)) if Instant::now() < deadline => file = returned_file,
            Err((_, nix::errno::Errno::EWOULDBLOCK)) => return Err(StorageError::InUse { path: display_path }),
            Err((_, error)) => return Err(StorageError::Io { path: display_path, error: error.into() }),
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}
