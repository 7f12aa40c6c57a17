//! The native file system agent: mount, umount, who is in the way.
//!
//! What is mounted is judged by device numbers, by the kernel's number of the mount and by what was noted when it was made,
//! never by names alone: a device has many. A disk counts as stopped when the kernel gives it to an exclusive opener, which it
//! does not while any mount namespace has it.
//!
//! A query that fails is an error, never "not mounted". The agent never unmounts lazily (that would hide that it is still in use here while
//! another machine mounts it), and never signals anybody who does not use the very mount that has to go.

mod disk;
mod holders;
mod mount;
mod notes;
mod prepare;
mod source;
mod spaces;
mod table;
mod umount;

pub use notes::remember_in;

use crate::cancel::Cancel;
use crate::operation::span;
use crate::process::Invocation;
use hearth_types::{MountPolicy, OpAction, OpOutcome};
use notes::Note;
use source::Source;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use table::Entry;

/// One mount as the configuration wants it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// Block device, `UUID=...`, `LABEL=...`, a network source, or whatever the type takes.
    pub device: String,
    /// Mount point, without a slash at its end.
    pub directory: PathBuf,
    /// Type; empty: mount(8) finds out.
    pub fstype: String,
    /// Options as mount(8) takes them.
    pub options: String,
    /// `None` if the mount is no longer in this node's configuration.
    pub policy: Option<MountPolicy>,
}

/// How things stand with a mount.
#[derive(Debug)]
enum State {
    /// It is mounted, and on top.
    Mounted(Entry),
    /// It is mounted, and something else was mounted over it.
    Covered(Entry, Entry),
    /// It was mounted here and is not any more, and its disk is in use all the same.
    Held,
    /// Its disk is mounted at another place, by somebody else.
    Elsewhere(Entry),
    /// It is not mounted; something else lies at its mount point.
    Taken(Entry),
    /// Nothing of it is mounted.
    Absent,
}

/// A look at a mount.
#[derive(Debug)]
struct Look {
    state: State,
    source: Source,
    /// The mount point as the mount table names it.
    directory: PathBuf,
    /// What is known of our mount, while there is one or its disk is in use.
    note: Option<Note>,
}

impl Mount {
    /// A mount; slashes at the end of `directory` are dropped.
    pub fn new(device: &str, directory: &str, fstype: &str, options: &str) -> Mount {
        let trimmed = directory.trim_end_matches('/');
        let directory = if trimmed.is_empty() { directory } else { trimmed };
        Mount {
            device: device.to_string(),
            directory: PathBuf::from(directory),
            fstype: fstype.to_string(),
            options: options.to_string(),
            policy: None,
        }
    }

    fn title(&self) -> String {
        format!("{} on {}", self.device, self.directory.display())
    }

    /// Whether a directory is to be seen at a second place.
    fn is_bound(&self) -> bool {
        self.has_option("bind") || self.has_option("rbind")
    }

    /// Whether an option is given, as `name` or `name=...`.
    fn has_option(&self, name: &str) -> bool {
        self.options.split(',').any(|option| option.split('=').next() == Some(name))
    }
}

/// How long it takes at most, beyond the timeout, to end a helper program that hangs and to look whether it is gone.
const AFTERMATH: Duration = Duration::from_secs(4);

/// Does one operation. Ends at `timeout`, at the latest 4 s after it, when a helper program had to be ended; a system
/// call that hangs is left behind on a thread of its own. `remark`: who was ended so that a stop could end well.
pub async fn run(
    mount: &Mount,
    action: OpAction,
    timeout: Duration,
    cancel: &mut Cancel,
    remark: &mut Option<String>,
) -> OpOutcome {
    let deadline = Instant::now() + timeout;
    let work = async {
        match action {
            OpAction::Probe => probe(mount, false).await,
            OpAction::Monitor => probe(mount, true).await,
            OpAction::Start => mount::start(mount, deadline).await,
            OpAction::Stop => umount::stop(mount, deadline, remark).await,
            _ => Ok(OpOutcome::Ok),
        }
    };
    tokio::select! {
        outcome = work => outcome.unwrap_or_else(failed),
        _ = tokio::time::sleep_until((deadline + AFTERMATH).into()) => OpOutcome::TimedOut {
            message: format!(
                "{action} of {} took longer than {}; a system call is hanging",
                mount.title(),
                span(timeout)
            ),
        },
        _ = cancel.cancelled() => OpOutcome::Cancelled,
    }
}

fn failed(message: String) -> OpOutcome {
    OpOutcome::Failed { code: None, message }
}

async fn probe(mount: &Mount, well: bool) -> Result<OpOutcome, String> {
    let look = look(mount).await?;
    let entry = match look.state {
        State::Mounted(entry) => entry,
        State::Covered(_, by) if well => {
            return Err(format!("{} is mounted, but {} was mounted over it", mount.title(), by.title()));
        }
        State::Covered(entry, _) => entry,
        State::Held => {
            return Err(format!(
                "{} was unmounted, but its disk is still in use on this node: by a container, or by a process that \
                 had files open during a lazy unmount (umount -l)",
                mount.title()
            ));
        }
        State::Elsewhere(entry) => return Err(elsewhere(mount, &entry)),
        State::Absent | State::Taken(_) => {
            // Told apart so that it is not started where its disk is not.
            let missing = mount::missing(mount, &look.source).filter(|_| !well && !mount.is_bound());
            return Ok(missing.map_or(OpOutcome::NotRunning, |message| OpOutcome::Failed {
                code: Some(mount::NOT_INSTALLED),
                message,
            }));
        }
    };
    if well && entry.directory != look.directory {
        return Err(elsewhere(mount, &entry));
    }
    let writable = matches!(entry.fstype.as_str(), "ext2" | "ext3" | "ext4" | "xfs" | "btrfs" | "f2fs");
    let read_only = entry.super_options.split(',').any(|option| option == "ro");
    if well && writable && read_only && !mount.has_option("ro") {
        return Err(format!(
            "{} is mounted, but became read-only after an error; see the kernel log, then check the file system",
            mount.title()
        ));
    }
    Ok(OpOutcome::Ok)
}

fn elsewhere(mount: &Mount, entry: &Entry) -> String {
    let there = entry.directory.display();
    format!("{} is mounted elsewhere on this node: on {there}; unmount it there (umount {there}) first", mount.device)
}

/// Looks at it, away from the async threads: resolving a name may wait for a disk.
async fn look(mount: &Mount) -> Result<Look, String> {
    if mount::is_pending(&mount.directory) {
        return Err(format!("an earlier attempt to mount {} is still hanging in the kernel", mount.title()));
    }
    let source = source::find(mount).await?;
    let mount = mount.clone();
    blocking(move || inspect(&mount, source)).await?
}

fn inspect(mount: &Mount, source: Source) -> Result<Look, String> {
    let note = notes::of(mount)?;
    let is_listed = |entries: &[Entry]| note.as_ref().is_some_and(|note| entries.iter().any(|entry| note.is(entry)));
    let mut entries = table::read()?;
    if note.is_some() && !is_listed(&entries) {
        // Before Linux 5.8, a reader can miss a line while other mounts come and go.
        entries = table::read()?;
    }
    let others = if is_listed(&entries) { Vec::new() } else { notes::others(mount)? };
    let resolved = resolve(&entries, &mount.directory);
    let directory = resolved.clone().unwrap_or_else(|_| mount.directory.clone());
    let state = judge(mount, &source, &directory, &entries, note.as_ref(), &others);
    let note = match &state {
        State::Mounted(entry) | State::Covered(entry, _) => {
            let known = note.filter(|note| note.is(entry)).and_then(|note| note.disk);
            // A disk that has lost its name meanwhile is still that disk.
            let disk = source.disk_of(entry).or(known).or_else(|| source.lost_disk_of(entry));
            let note = Note::of(entry, disk.as_deref());
            notes::keep(mount, &note);
            Some(note)
        }
        State::Absent | State::Taken(_) => {
            // The disk answers, not the table: a mount namespace of somebody else may still have it.
            let held = note.as_ref().map(|note| umount::is_held(note, &entries, &others)).transpose()?.flatten();
            if held.is_some() {
                return Ok(Look { state: State::Held, source, directory, note });
            }
            if let Some(why) = source.unanswered.as_ref().or(resolved.as_ref().err()) {
                return Err(format!("cannot tell whether {} is mounted: {why}", mount.title()));
            }
            notes::forget(mount);
            None
        }
        State::Held | State::Elsewhere(_) => note,
    };
    Ok(Look { state, source, directory, note })
}

/// Returns `None` if the error proves that `path` does not exist. Any other error leaves that unknown and is passed on.
fn if_exists<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>, String> {
    use nix::libc::{ELOOP, ENAMETOOLONG, ENOENT, ENOTDIR};
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.raw_os_error(), Some(ENOENT | ENOTDIR | ELOOP | ENAMETOOLONG)) => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Returns the paths in a directory, or none if it does not exist.
fn list(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let paths = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    Ok(if_exists(directory, paths)?.unwrap_or_default())
}

/// Runs something that may wait for the kernel on a thread where that holds up nobody.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| format!("internal error: {error}"))
}

/// The directory as the mount table names it: links are followed, but only those above it are looked at if it is a mount
/// point already, since a network file system that does not answer would keep the caller waiting.
fn resolve(entries: &[Entry], directory: &Path) -> Result<PathBuf, String> {
    if table::on_top(entries, directory).is_some() {
        return Ok(directory.to_path_buf());
    }
    Ok(if_exists(directory, fs::canonicalize(directory))?.unwrap_or_else(|| directory.to_path_buf()))
}

/// What the mount table says. A mount that our own call made is ours whatever the table calls its device, and so is one at our
/// mount point that is not certainly something else: "not mounted" lets another machine mount it.
fn judge(
    mount: &Mount,
    source: &Source,
    directory: &Path,
    entries: &[Entry],
    note: Option<&Note>,
    others: &[Note],
) -> State {
    let noted = |entry: &&Entry| note.is_some_and(|note| note.is(entry));
    if let Some(entry) = entries.iter().find(noted).filter(|entry| entry.directory != directory) {
        // The mount point was a link that leads elsewhere by now, or the mount was moved.
        return State::Mounted(entry.clone());
    }
    let here: Vec<&Entry> = entries.iter().filter(|entry| entry.directory == directory && !entry.is_trap()).collect();
    let ours = here.iter().rposition(|entry| noted(entry) || source.is_in(entry, mount));
    match (ours, here.last()) {
        (Some(at), Some(top)) if at + 1 < here.len() => State::Covered(here[at].clone(), (*top).clone()),
        (Some(at), _) => State::Mounted(here[at].clone()),
        (None, Some(top)) if !source.is_not(top, mount) => State::Mounted((*top).clone()),
        (None, top) => {
            let theirs = |entry: &Entry| others.iter().any(|note| note.is(entry));
            // Two subvolumes of one btrfs are two mounts of one disk; what lies at another place by hand is not ours to end.
            let mut there = entries.iter().filter(|entry| source.is_disk() && source.is_in(entry, mount));
            match (there.find(|entry| !theirs(entry)), top) {
                (Some(entry), _) => State::Elsewhere(entry.clone()),
                (None, Some(top)) => State::Taken((*top).clone()),
                (None, None) => State::Absent,
            }
        }
    }
}

/// A program of the system, if it is installed.
fn helper(name: &str, args: &[&str], timeout: Duration) -> Option<Invocation> {
    let program = ["/sbin", "/bin", "/usr/sbin", "/usr/bin"].map(|directory| Path::new(directory).join(name));
    Some(Invocation {
        program: program.into_iter().find(|path| path.is_file())?,
        args: args.iter().map(Into::into).collect(),
        env: vec![("PATH".into(), "/usr/sbin:/usr/bin:/sbin:/bin".into()), ("LC_ALL".into(), "C".into())],
        stdin: None,
        timeout,
        grace: Duration::from_secs(1),
    })
}
