//! The durable state of a node: a state file that is replaced as a whole, and a log of the changes since then.
//!
//! A torn last write to the log is dropped. After any other damage, both files are set aside and the node starts without state
//! (R-LEDGER-3). Both files carry a generation number, and the log of an older state is ignored, so a crash between their two
//! replacements loses nothing and repeats nothing.
//!
//! The two files and one spare file have their space reserved and take turns (see `spare.rs`), so a full disk fails no write.

mod format;
mod restart;
mod sealing;
#[cfg(test)]
mod tests;
mod worker;

use crate::{spare, vault};
use format::{parse_log, parse_state};
use nix::unistd::{AccessFlags, access};
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub(crate) use restart::leaves;
pub(crate) use sealing::follow_wire_version;
pub(crate) use worker::start;

const STATE: &str = "state";
const LOG: &str = "log";
const SPARE: &str = "spare";
/// The space that is reserved for each of the three files, unless the state is large or the file system is tiny. The state file
/// grows with the replicated log, which is cut at 1,000 entries of typically less than 1 KiB, or twice that when encrypted.
const RESERVE: u64 = 2 << 20;
/// The growth of a file that the failover of a small cluster may cause.
const FAILOVER_BYTES: u64 = 16 << 10;
/// Copies of damaged files that are kept.
const ASIDE_MAX: u32 = 8;

/// How long ago anything was written there, by the wall clock. To be asked before the folder is opened.
pub(crate) fn written_ago(directory: &Path) -> Option<Duration> {
    std::fs::metadata(directory.join(LOG)).ok()?.modified().ok()?.elapsed().ok()
}

/// A daemon that stops has ended so long after it said so: its lock is waited for.
const ENDS_WITHIN: Duration = Duration::from_millis(500);

/// What was found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The state file's text.
    pub state: Option<String>,
    /// Whole lines behind it.
    pub log: Vec<String>,
    /// A torn last line was left out.
    pub torn: bool,
    /// The files were damaged: which, how, and where they are now. Everything else is as in an empty folder.
    pub damage: Option<String>,
}

/// Why the state cannot be used. Nothing was changed on disk.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The files cannot be read or made.
    #[error("{path}: {error}")]
    Io {
        /// Which.
        path: String,
        /// Why.
        error: io::Error,
    },
    /// Another daemon uses it.
    #[error("{path} is in use: is another hearthd running here?")]
    InUse {
        /// Which.
        path: String,
    },
}

/// The folder, locked.
#[derive(Debug)]
pub struct Storage {
    directory: PathBuf,
    /// The log, and the offset of its padding; `None` until this generation has one.
    log: Option<(File, u64)>,
    generation: u64,
    /// The largest content, in bytes, that either file has had or should have had in this run.
    largest: u64,
    /// Whether all of both files is encrypted, or none of it; `None` until they were checked.
    sealed: Option<bool>,
    /// After a failed write nothing more is written: what is on disk then is not known.
    failed: Option<String>,
    _lock: nix::fcntl::Flock<File>,
}

impl Storage {
    /// Locks the folder (made if absent) and reads what is there.
    ///
    /// # Errors
    /// See [`StorageError`].
    pub fn open(directory: &Path) -> Result<(Storage, Found), StorageError> {
        let at = |path: &Path| {
            let path = path.display().to_string();
            move |error| StorageError::Io { path, error }
        };
        std::fs::create_dir_all(directory).map_err(at(directory))?;
        let lock = lock(directory)?;
        let (found, generation, whole) = match look(directory)? {
            Ok(read) => read,
            Err(damage) => {
                let aside = set_aside(directory).map_err(at(directory))?;
                let damage = format!("{damage}; the files were moved to {}", aside.display());
                (Found { damage: Some(damage), ..Found::default() }, 0, 0)
            }
        };
        let path = directory.join(LOG);
        let log = (whole > 0).then(|| reopen_log(&path, whole as u64, found.torn)).transpose().map_err(at(&path))?;
        sync_directory(directory).map_err(at(directory))?;
        let largest = found.state.as_ref().map_or(0, String::len).max(whole) as u64;
        let directory = directory.to_owned();
        Ok((Storage { directory, log, generation, largest, sealed: None, failed: None, _lock: lock }, found))
    }

    /// Makes durable: `state` first, which empties the log, then the lines.
    ///
    /// # Errors
    /// For people. After one failure every further call fails: a disk that lost one write cannot be reasoned about. When it
    /// takes writes again the whole daemon starts anew.
    pub fn persist(&mut self, state: Option<&str>, log: &[String]) -> Result<(), String> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        self.write(state, log).map_err(|error| self.fail(&error))
    }

    /// Refuses all further writes, and returns the message for the operator.
    fn fail(&mut self, error: &io::Error) -> String {
        self.failed.insert(format!("{} cannot be written: {error}", self.directory.display())).clone()
    }

    /// Reserves the space for later writes, as far as the disk has it.
    ///
    /// # Errors
    /// There is not enough for one more failover, or a file cannot be opened for writing.
    fn reserve(&self) -> io::Result<()> {
        let mut files = vec![spare::open(&self.directory.join(SPARE))?];
        for name in [STATE, LOG] {
            match OpenOptions::new().write(true).open(self.directory.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => files.push(file?),
            }
        }
        let required = self.largest + self.largest / 2 + FAILOVER_BYTES;
        files.iter().try_for_each(|file| spare::reserve(file, required))?;
        let space = nix::sys::statvfs::statvfs(&self.directory)?;
        let share = space.blocks().saturating_mul(space.fragment_size()) / 8;
        let wanted = RESERVE.max(4 * self.largest).next_power_of_two().min(share);
        // The required space is there, and the next call tries again.
        let _ = files.iter().try_for_each(|file| spare::reserve(file, wanted));
        Ok(())
    }

    /// Tests whether the next write would succeed. Changes neither the state nor the log, and blocks while the disk hangs.
    fn test(&self) -> io::Result<()> {
        // After a failed swap, the disk may still know the spare file as the state.
        sync_directory(&self.directory)?;
        access(&self.directory, AccessFlags::W_OK)?;
        self.reserve()?;
        if sealing::required() == Some(true) {
            vault::key(&self.directory)?;
        }
        let mut spare = spare::open(&self.directory.join(SPARE))?;
        spare.write_all(&[spare::PADDING; 512])?;
        spare.sync_all()
    }

    /// Encrypts what it writes where that is required.
    fn write(&mut self, state: Option<&str>, log: &[String]) -> io::Result<()> {
        let required = sealing::required();
        if let Some(sealed) = required.filter(|_| required != self.sealed) {
            self.convert(sealed)?;
        }
        self.sealed = required;
        if required != Some(true) {
            return self.write_as_it_is(state, log);
        }
        let close = |text: &str| vault::close(&self.directory, text);
        let (state, log) =
            (state.map(close).transpose()?, log.iter().map(|line| close(line)).collect::<io::Result<Vec<_>>>()?);
        self.write_as_it_is(state.as_deref(), &log)
    }

    fn write_as_it_is(&mut self, state: Option<&str>, lines: &[String]) -> io::Result<()> {
        if let Some(state) = state {
            self.replace_state(self.generation + 1, state)?;
            (self.generation, self.log) = (self.generation + 1, None);
        }
        let Some((log, end)) = &mut self.log else { return self.replace_log(lines) };
        if !lines.is_empty() {
            let bytes = format::appended(lines);
            self.largest = self.largest.max(*end + bytes.len() as u64);
            log.write_all_at(&bytes, *end)?;
            log.sync_data()?;
            *end += bytes.len() as u64;
        }
        Ok(())
    }

    fn replace_state(&mut self, generation: u64, state: &str) -> io::Result<()> {
        let (head, body) = format::state(generation, state);
        self.replace(STATE, &head, &body).map(drop)
    }

    fn replace_log(&mut self, lines: &[String]) -> io::Result<()> {
        let bytes = format::log(self.generation, lines);
        self.log = Some((self.replace(LOG, &bytes, &[])?, bytes.len() as u64));
        Ok(())
    }

    /// Replaces a file atomically and durably, and returns it.
    fn replace(&mut self, name: &str, head: &[u8], tail: &[u8]) -> io::Result<File> {
        self.largest = self.largest.max((head.len() + tail.len()) as u64);
        let path = self.directory.join(SPARE);
        let file = spare::fill(&path, head, tail)?;
        file.sync_data()?;
        spare::swap(&path, &self.directory.join(name))?;
        sync_directory(&self.directory)?;
        Ok(file)
    }
}

/// Opens a log whose valid lines end at `end`, and erases the remains of a torn write.
fn reopen_log(path: &Path, end: u64, is_torn: bool) -> io::Result<(File, u64)> {
    let log = OpenOptions::new().write(true).open(path)?;
    spare::restrict(&log);
    if is_torn {
        log.write_all_at(&vec![spare::PADDING; log.metadata()?.len().saturating_sub(end) as usize], end)?;
    }
    // This daemon acts on lines that a killed one may not have flushed, so they must not be lost any more.
    log.sync_data()?;
    Ok((log, end))
}

fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// What is in the folder, with the number of the state and how much of the log is whole; else what is damaged.
fn look(directory: &Path) -> Result<Result<(Found, u64, usize), String>, StorageError> {
    let bytes = |name| {
        let path = directory.join(name);
        let bytes = read(&path);
        bytes.map_err(|error| StorageError::Io { path: path.display().to_string(), error })
    };
    let (state, log) = (bytes(STATE)?, bytes(LOG)?.unwrap_or_default());
    let damaged = |name, what: String| format!("{} is damaged ({what})", directory.join(name).display());
    let (mut found, mut generation) = (Found::default(), 0);
    if let Some(state) = state {
        match parse_state(state) {
            Ok((number, text)) => (generation, found.state) = (number, Some(text)),
            Err(what) => return Ok(Err(damaged(STATE, what.to_owned()))),
        }
    }
    let whole = parse_log(&log, generation, &mut found);
    let open = |text: String| vault::open(directory, text);
    let state = found.state.take().map(open);
    let log: Option<Vec<String>> = std::mem::take(&mut found.log).into_iter().map(open).collect();
    let (Some(log), None | Some(Some(_))) = (log, &state) else {
        return Ok(Err(damaged("key", "the state was written with a different key".to_owned())));
    };
    (found.state, found.log) = (state.flatten(), log);
    Ok(whole.map(|whole| (found, generation, whole)).map_err(|what| damaged(LOG, what)))
}

/// Moves both files, as they are, into a folder of their own. A crash in between leaves one of them: the log alone is of
/// a state that is not there, so that it is set aside by the next start.
fn set_aside(directory: &Path) -> io::Result<PathBuf> {
    let folder = |number| directory.join(format!("damaged-{number}"));
    // A disk that damages its files each day does not fill itself with them: the last copy gives way.
    let number = (1..ASIDE_MAX).find(|number| !folder(*number).exists()).unwrap_or(ASIDE_MAX);
    let aside = folder(number);
    std::fs::create_dir_all(&aside)?;
    for name in [STATE, LOG] {
        match std::fs::rename(directory.join(name), aside.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    File::open(&aside)?.sync_all()?;
    Ok(aside)
}

fn lock(directory: &Path) -> Result<nix::fcntl::Flock<File>, StorageError> {
    let path = directory.join("lock");
    let shown = path.display().to_string();
    let mut file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(|error| StorageError::Io { path: shown.clone(), error })?;
    let until = Instant::now() + ENDS_WITHIN;
    loop {
        match nix::fcntl::Flock::lock(file, nix::fcntl::FlockArg::LockExclusiveNonblock) {
            Ok(lock) => return Ok(lock),
            Err((held, nix::errno::Errno::EWOULDBLOCK)) if Instant::now() < until => file = held,
            Err((_, nix::errno::Errno::EWOULDBLOCK)) => return Err(StorageError::InUse { path: shown }),
            Err((_, error)) => return Err(StorageError::Io { path: shown, error: error.into() }),
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match File::open(path) {
        Ok(mut file) => file.read_to_end(&mut bytes).map(|_| Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
