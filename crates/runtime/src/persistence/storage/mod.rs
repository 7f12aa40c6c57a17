//! The durable state of a node: a state file that is replaced as a whole, and a log of the changes since then.
//!
//! A torn last write to the log is dropped. After any other damage, both files are set aside and the node starts without state
//! (R-LEDGER-3). Both files carry a generation number, and the log of an older state is ignored, so a crash between their two
//! replacements loses nothing and repeats nothing.
//!
//! The two files and one spare file have their space reserved and swap roles (see `spare.rs`), so a full disk causes no
//! write to fail.

mod encryption;
mod format;
mod restart;
#[cfg(test)]
mod tests;
mod worker;

use crate::os::spare;
use crate::persistence::vault;
use anyhow::anyhow;
use format::{Damage, parse_log, parse_state};
use nix::unistd::{AccessFlags, access};
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub use crate::messages::WriteError;
pub(crate) use encryption::apply_wire_version;
pub(crate) use restart::set_stopping;
pub(crate) use worker::spawn_storage_thread;

const STATE_FILE: &str = "state";
const LOG_FILE: &str = "log";
const SPARE_FILE: &str = "spare";
/// The space that is reserved for each of the three files, unless the state is large or the file system is tiny. The state file
/// grows with the replicated log, which is cut at 1,000 entries of typically less than 1 KiB, or twice that when encrypted.
const RESERVE_BYTES: u64 = 2 << 20;
/// The growth of a file that the failover of a small cluster may cause.
const FAILOVER_BYTES: u64 = 16 << 10;
/// The maximum number of copies of damaged files that are kept.
const MAX_DAMAGED_COPIES: u32 = 8;

/// Returns the time since the state or the log was last written, by the wall clock. Must be called before the storage is opened.
pub(crate) fn last_write_age(directory: &Path) -> Option<Duration> {
    let modified_at = |name| std::fs::metadata(directory.join(name)).ok()?.modified().ok();
    modified_at(STATE_FILE).max(modified_at(LOG_FILE))?.elapsed().ok()
}

/// How long to wait for the lock. A daemon that is shutting down exits within this time after it has reported its stop.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);

/// The contents of the state directory at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredState {
    /// The text of the state file.
    pub state: Option<String>,
    /// The complete log lines that follow the state.
    pub log: Vec<String>,
    /// True if a torn last line was dropped.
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
    /// The open log file, and the offset at which its padding begins. `None` until a log has been written for the
    /// current generation of the state file.
    log: Option<(File, u64)>,
    generation: u64,
    /// The size in bytes of the largest content that this daemon has written, or tried to write, to either file.
    largest_content_bytes: u64,
    /// True if both files are entirely encrypted, false if they are entirely plain text; `None` until they have been
    /// checked.
    is_encrypted: Option<bool>,
    /// The error of the first failed write. Nothing is written after it, because the contents of the disk are unknown.
    write_error: Option<WriteError>,
    /// The number of syncs that writes have waited for.
    sync_count: u64,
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
        let (stored, generation, valid_len) = match read_stored(directory)? {
            Ok(contents) => contents,
            Err(damage) => {
                let aside = move_damaged_files(directory).map_err(io_error(directory))?;
                let damage = format!("{damage}; the files were moved to {}", aside.display());
                (StoredState { damage: Some(damage), ..StoredState::default() }, 0, 0)
            }
        };

        let path = directory.join(LOG_FILE);
        let log = (valid_len > 0)
            .then(|| reopen_log(&path, valid_len as u64, stored.torn))
            .transpose()
            .map_err(io_error(&path))?;
        sync_directory(directory).map_err(io_error(directory))?;

        let largest_content_bytes = stored.state.as_ref().map_or(0, String::len).max(valid_len) as u64;
        let directory = directory.to_owned();
        Ok((
            Storage {
                directory,
                log,
                generation,
                largest_content_bytes,
                is_encrypted: None,
                write_error: None,
                sync_count: 0,
                _lock: lock,
            },
            stored,
        ))
    }

    /// Durably writes `state`, which empties the log, and then appends the lines of `log`.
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

    /// Reserves space for later writes, as far as it is available.
    ///
    /// # Errors
    /// There is not enough space for one more failover, or a file cannot be opened for writing.
    fn reserve_space(&self) -> io::Result<()> {
        let mut files = vec![spare::open(&self.directory.join(SPARE_FILE))?];
        for name in [STATE_FILE, LOG_FILE] {
            match OpenOptions::new().write(true).open(self.directory.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => files.push(file?),
            }
        }

        let required = self.largest_content_bytes + self.largest_content_bytes / 2 + FAILOVER_BYTES;
        files.iter().try_for_each(|file| spare::reserve_space(file, required))?;

        let space = nix::sys::statvfs::statvfs(&self.directory)?;
        let limit = space.blocks().saturating_mul(space.fragment_size()) / 8;
        let preferred_bytes = RESERVE_BYTES.max(4 * self.largest_content_bytes).next_power_of_two().min(limit);
        // A failure is ignored: the required space is reserved, and the next call tries again.
        let _ = files.iter().try_for_each(|file| spare::reserve_space(file, preferred_bytes));
        Ok(())
    }

    /// Tests whether the next write would succeed. Changes neither the state nor the log, and blocks while the disk hangs.
    fn test_write(&self) -> io::Result<()> {
        // After a failed swap, the directory on disk may still list the spare file as the state file.
        if self.write_error.is_some() {
            sync_directory(&self.directory)?;
        }
        access(&self.directory, AccessFlags::W_OK)?;

        self.reserve_space()?;
        if encryption::is_encryption_required() == Some(true) {
            vault::load_or_create_key(&self.directory)?;
        }

        let mut spare = spare::open(&self.directory.join(SPARE_FILE))?;
        spare.write_all(&[spare::PADDING; 512])?;
        spare.sync_all()
    }

    /// Writes the state and the log lines, encrypted if that is required. Converts the existing files first if the
    /// requirement has changed.
    fn write(&mut self, state: Option<&str>, log: &[String]) -> io::Result<()> {
        let must_encrypt = encryption::is_encryption_required();
        if let Some(sealed) = must_encrypt.filter(|_| must_encrypt != self.is_encrypted) {
            self.convert_encryption(sealed)?;
        }
        self.is_encrypted = must_encrypt;

        if must_encrypt != Some(true) {
            return self.write_raw(state, log);
        }
        let encrypt = |text: &str| vault::encrypt(&self.directory, text);
        let (state, log) =
            (state.map(encrypt).transpose()?, log.iter().map(|line| encrypt(line)).collect::<io::Result<Vec<_>>>()?);
        self.write_raw(state.as_deref(), &log)
    }

    fn write_raw(&mut self, state: Option<&str>, lines: &[String]) -> io::Result<()> {
        if let Some(state) = state {
            self.replace_state(self.generation + 1, state)?;
            (self.generation, self.log) = (self.generation + 1, None);
            // The old log is obsolete now. Replacing it costs two more syncs, which a takeover should not wait for.
            if lines.is_empty() {
                return Ok(());
            }
        }

        let Some((log, end)) = &mut self.log else { return self.replace_log(lines) };
        if !lines.is_empty() {
            let bytes = format::encode_append(lines);
            self.largest_content_bytes = self.largest_content_bytes.max(*end + bytes.len() as u64);
            log.write_all_at(&bytes, *end)?;
            log.sync_data()?;
            self.sync_count += 1;
            *end += bytes.len() as u64;
        }
        Ok(())
    }

    fn replace_state(&mut self, generation: u64, state: &str) -> io::Result<()> {
        let (head, body) = format::encode_state(generation, state);
        self.replace_file(STATE_FILE, &head, &body).map(drop)
    }

    fn replace_log(&mut self, lines: &[String]) -> io::Result<()> {
        let bytes = format::encode_log(self.generation, lines);
        self.log = Some((self.replace_file(LOG_FILE, &bytes, &[])?, bytes.len() as u64));
        Ok(())
    }

    /// Replaces a file atomically and durably, and returns it.
    fn replace_file(&mut self, name: &str, head: &[u8], tail: &[u8]) -> io::Result<File> {
        self.largest_content_bytes = self.largest_content_bytes.max((head.len() + tail.len()) as u64);
        let path = self.directory.join(SPARE_FILE);
        let file = spare::overwrite_padded(&path, head, tail)?;
        file.sync_data()?;
        spare::swap_with_target(&path, &self.directory.join(name))?;
        sync_directory(&self.directory)?;
        self.sync_count += 2;
        Ok(file)
    }
}

/// Opens a log whose valid lines end at `end`, and erases the remains of a torn write.
fn reopen_log(path: &Path, end: u64, is_torn: bool) -> io::Result<(File, u64)> {
    let log = OpenOptions::new().write(true).open(path)?;
    spare::restrict_permissions(&log);
    if is_torn {
        log.write_all_at(&vec![spare::PADDING; log.metadata()?.len().saturating_sub(end) as usize], end)?;
    }
    // This daemon will act on lines that a killed daemon may not have flushed, so they must be made durable first.
    log.sync_data()?;
    Ok((log, end))
}

fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Reads the state and the log. Returns them with the state's generation and the length in bytes of the valid part of
/// the log. The inner error describes damage.
fn read_stored(directory: &Path) -> Result<anyhow::Result<(StoredState, u64, usize)>, StorageError> {
    let read_file = |name| {
        let path = directory.join(name);
        let bytes = read_if_exists(&path);
        bytes.map_err(|error| StorageError::Io { path: path.display().to_string(), error })
    };
    let (state, log) = (read_file(STATE_FILE)?, read_file(LOG_FILE)?.unwrap_or_default());
    let damaged = |name, detail: Damage| anyhow!("{} is damaged ({detail})", directory.join(name).display());

    let (mut stored, mut generation) = (StoredState::default(), 0);
    if let Some(state) = state {
        match parse_state(state) {
            Ok((number, text)) => (generation, stored.state) = (number, Some(text)),
            Err(detail) => return Ok(Err(damaged(STATE_FILE, detail))),
        }
    }
    let valid_len = parse_log(&log, generation, &mut stored);

    let decrypt = |text: String| vault::decrypt(directory, text);
    let state = stored.state.take().map(decrypt);
    let log: Option<Vec<String>> = std::mem::take(&mut stored.log).into_iter().map(decrypt).collect();
    let (Some(log), None | Some(Some(_))) = (log, &state) else {
        return Ok(Err(damaged("key", Damage::WrongKey)));
    };
    (stored.state, stored.log) = (state.flatten(), log);
    Ok(valid_len.map(|valid_len| (stored, generation, valid_len)).map_err(|detail| damaged(LOG_FILE, detail)))
}

/// Moves the damaged state and log files unchanged into a new subdirectory. A crash between the two moves leaves a log
/// without its state, so the next start moves the log away too.
fn move_damaged_files(directory: &Path) -> io::Result<PathBuf> {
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

fn lock_directory(directory: &Path) -> Result<nix::fcntl::Flock<File>, StorageError> {
    let path = directory.join("lock");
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

fn read_if_exists(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match File::open(path) {
        Ok(mut file) => file.read_to_end(&mut bytes).map(|_| Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
