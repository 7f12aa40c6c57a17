//! The processes of this node, as /proc lists them. A listing that cannot be read completely is an error, never a shorter list.

use anyhow::{Context, Result};
use nix::unistd::{Pid, getpid};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// The longest time that a scan of /proc may take.
const SCAN_TIMEOUT: Duration = Duration::from_secs(20);

/// The fields of /proc/PID/stat that Hearth uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessStat {
    /// The process id.
    pub pid: i32,
    /// The process name, which the kernel truncates to 15 bytes.
    pub name: String,
    /// The state, such as `R`, `S`, `D` or `Z`.
    pub state: char,
    /// The pid of the parent.
    pub parent: i32,
    /// The process group id.
    pub group: i32,
    /// The session id.
    pub session: i32,
    /// The start time in clock ticks since boot. Together with the pid, it identifies a process uniquely.
    pub start_time: u64,
}

impl ProcessStat {
    /// Returns the state of a process, or `None` if it is gone.
    ///
    /// # Errors
    /// /proc cannot be read, so the process may exist.
    pub fn read(pid: i32) -> io::Result<Option<ProcessStat>> {
        Ok(read_file(pid, "stat")?.and_then(|line| ProcessStat::parse(&String::from_utf8_lossy(&line))))
    }

    /// Returns the state of a process, or `None` if it is gone or cannot be read. Use [`ProcessStat::read`] to prove that it
    /// is gone.
    pub fn try_read(pid: i32) -> Option<ProcessStat> {
        ProcessStat::read(pid).ok().flatten()
    }

    fn parse(line: &str) -> Option<ProcessStat> {
        // The name may contain spaces and parentheses, so it ends at the last closing parenthesis.
        let (pid, tail) = line.split_once(" (")?;
        let (name, tail) = tail.rsplit_once(") ")?;
        let fields: Vec<&str> = tail.split(' ').collect();
        let state = match (fields.first()?.chars().next()?, fields.get(17)?.parse::<u32>().ok()?) {
            // Only the main thread has exited; the others may still be writing.
            ('Z', 2..) => 'S',
            (state, _) => state,
        };

        Some(ProcessStat {
            pid: pid.parse().ok()?,
            name: name.to_string(),
            state,
            parent: fields.get(1)?.parse().ok()?,
            group: fields.get(2)?.parse().ok()?,
            session: fields.get(3)?.parse().ok()?,
            start_time: fields.get(19)?.parse().ok()?,
        })
    }

    /// Returns true unless the process is a zombie or dead.
    pub fn is_alive(&self) -> bool {
        !matches!(self.state, 'Z' | 'X' | 'x')
    }
}

/// Reads a file in /proc/PID. Returns `None` if the process is gone, or if access is denied, which means that this
/// daemon did not start it.
fn read_file(pid: i32, name: &str) -> io::Result<Option<Vec<u8>>> {
    let path = format!("/proc/{pid}/{name}");
    match fs::read(&path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH | libc::EACCES | libc::EPERM)) => {
            Ok(None)
        }
        Err(error) => Err(read_error(path.as_ref(), &error)),
    }
}

/// Adds the path to an error.
pub(crate) fn read_error(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
}

/// Returns all processes.
///
/// # Errors
/// /proc cannot be read, or is not mounted.
pub fn list_processes() -> io::Result<Vec<ProcessStat>> {
    let failed = |error| read_error(Path::new("/proc"), &error);
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").map_err(failed)? {
        if let Some(pid) = entry.map_err(failed)?.file_name().to_str().and_then(|name| name.parse().ok()) {
            found.extend(ProcessStat::read(pid)?);
        }
    }
    if found.is_empty() { Err(io::Error::other("/proc is not mounted")) } else { Ok(found) }
}

/// Runs a scan of /proc outside the async threads. Reading the environment of a process that hangs in the kernel can hang too.
///
/// # Errors
/// The scan failed or did not finish in time.
pub(crate) async fn scan_in_background<T: Send + 'static>(
    scan: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    match tokio::time::timeout(SCAN_TIMEOUT, tokio::task::spawn_blocking(scan)).await {
        Ok(finished) => finished?,
        Err(_) => Err(io::Error::other(format!("/proc could not be read within {} s", SCAN_TIMEOUT.as_secs()))),
    }
}

/// Returns false if a process group is known to have no member that is alive.
///
/// Signalling the group also succeeds for zombies, and an orphan may remain one for a while, so each member is
/// inspected.
pub fn is_group_alive(group: Pid) -> bool {
    let has_member = |all: Vec<ProcessStat>| all.iter().any(|stat| stat.group == group.as_raw() && stat.is_alive());
    nix::sys::signal::killpg(group, None) != Err(nix::errno::Errno::ESRCH) && list_processes().map_or(true, has_member)
}

/// Returns the processes that must never be signalled: pid 1, this process and its ancestors.
pub fn protected_pids() -> BTreeSet<i32> {
    let mut protected = BTreeSet::from([1]);
    let mut next = getpid().as_raw();
    while next > 0 && protected.insert(next) {
        next = ProcessStat::try_read(next).map_or(0, |stat| stat.parent);
    }
    protected
}

/// Removes the [`protected_pids`] from a list.
pub(crate) fn without_protected(mut stats: Vec<ProcessStat>) -> Vec<ProcessStat> {
    if !stats.is_empty() {
        let protected = protected_pids();
        stats.retain(|stat| !protected.contains(&stat.pid));
    }
    stats
}

/// Returns the live processes whose environment contains all of `markers` (`NAME=VALUE`), except the protected ones.
///
/// # Errors
/// /proc cannot be read.
pub fn find_by_environment(markers: &[String]) -> io::Result<Vec<ProcessStat>> {
    let mut found = Vec::new();
    for stat in without_protected(list_processes()?).into_iter().filter(ProcessStat::is_alive) {
        let Some(environment) = read_file(stat.pid, "environ")? else { continue };
        if markers.iter().all(|marker| environment.split(|byte| *byte == 0).any(|entry| entry == marker.as_bytes())) {
            found.push(stat);
        }
    }
    Ok(found)
}

/// Returns true if a live process has this name, or is listed in a pid file of this name. The result does not show who
/// started the process.
pub(crate) fn is_running_by_name(name: &str) -> io::Result<bool> {
    let dir = PathBuf::from("/run").join(name);
    let files = fs::read_dir(&dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = files
        .chain([dir.with_extension("pid")])
        .filter(|path| path.extension().is_some_and(|extension| extension == "pid"));
    let pids = files.filter_map(|path| fs::read_to_string(path).ok()?.lines().next()?.trim().parse().ok());
    let pids: BTreeSet<i32> = pids.collect();

    // The kernel keeps 15 bytes of a name.
    let comm = name.get(..15).unwrap_or(name);
    Ok(without_protected(list_processes()?)
        .iter()
        .any(|stat| stat.is_alive() && (stat.name == comm || pids.contains(&stat.pid))))
}

/// Returns a process, its descendants, and all processes that share a session with one of them. Protected processes and
/// their sessions are excluded.
pub(crate) fn descendants(leader: i32) -> io::Result<Vec<ProcessStat>> {
    let protected = protected_pids();
    let all: Vec<ProcessStat> = list_processes()?.into_iter().filter(ProcessStat::is_alive).collect();
    let protected_sessions: BTreeSet<i32> =
        all.iter().filter(|stat| protected.contains(&stat.pid)).map(|stat| stat.session).collect();
    let (mut pids, mut sessions) = (BTreeSet::from([leader]), BTreeSet::new());

    loop {
        let before = (pids.len(), sessions.len());
        for stat in all.iter().filter(|stat| !protected.contains(&stat.pid)) {
            if pids.contains(&stat.pid) || pids.contains(&stat.parent) || sessions.contains(&stat.session) {
                pids.insert(stat.pid);
                sessions.extend(Some(stat.session).filter(|session| !protected_sessions.contains(session)));
            }
        }
        if before == (pids.len(), sessions.len()) {
            return Ok(all
                .into_iter()
                .filter(|stat| pids.contains(&stat.pid) && !protected.contains(&stat.pid))
                .collect());
        }
    }
}

/// Returns the processes whose parent is not in the list.
pub fn top_level_processes(stats: Vec<ProcessStat>) -> Vec<ProcessStat> {
    let pids: BTreeSet<i32> = stats.iter().map(|stat| stat.pid).collect();
    stats.into_iter().filter(|stat| !pids.contains(&stat.parent)).collect()
}

/// Sends a signal to each target, unless its pid has been reused by another process.
pub fn signal_all(targets: &[ProcessStat], signal: nix::sys::signal::Signal) {
    for target in targets {
        if ProcessStat::try_read(target.pid).is_some_and(|current| current.start_time == target.start_time) {
            let _ = nix::sys::signal::kill(Pid::from_raw(target.pid), signal);
        }
    }
}

/// Resumes the targets that a signal or a terminal has stopped. A stopped process cannot exit, so the service's stop
/// would wait for it.
pub fn resume_stopped(targets: &[ProcessStat]) {
    let stopped: Vec<ProcessStat> = targets.iter().filter(|stat| stat.state == 'T').cloned().collect();
    signal_all(&stopped, nix::sys::signal::Signal::SIGCONT);
}

/// Returns true if SIGTERM kills a process immediately, because the process neither catches nor ignores it.
pub fn has_default_sigterm_action(pid: i32) -> bool {
    let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) else { return false };
    let masks = status.lines().filter_map(|line| line.strip_prefix("SigCgt:").or_else(|| line.strip_prefix("SigIgn:")));
    let bit = 1_u64 << (nix::sys::signal::Signal::SIGTERM as i32 - 1);
    masks.filter_map(|mask| u64::from_str_radix(mask.trim(), 16).ok()).all(|mask| mask & bit == 0)
}

/// Formats the first eight processes for a message, such as `mysqld (4711), sh (4712)`.
pub fn format_list(stats: &[ProcessStat]) -> String {
    let mut shown: Vec<String> = stats.iter().take(8).map(|stat| format!("{} ({})", stat.name, stat.pid)).collect();
    if stats.len() > shown.len() {
        shown.push(format!("and {} more", stats.len() - shown.len()));
    }
    shown.join(", ")
}

/// Returns the id of a live process with that name. The search runs on another thread, because reading /proc may block.
pub(crate) async fn find_process(name: &str) -> Result<libc::pid_t> {
    let name = name.to_owned();
    tokio::task::spawn_blocking(move || search_proc(&name)).await?
}

fn search_proc(name: &str) -> Result<libc::pid_t> {
    let wanted = &name.as_bytes()[..name.len().min(MAX_PROCESS_NAME_BYTES)];
    let is_wanted = |pid: &libc::pid_t| {
        // The file reads `PID (NAME) STATE ...`, and the name may contain parentheses.
        let stat = std::fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
        let name = stat.iter().position(|byte| *byte == b'(').zip(stat.iter().rposition(|byte| *byte == b')'));
        name.is_some_and(|(open, close)| {
            stat.get(open + 1..close) == Some(wanted) && !matches!(stat.get(close + 2), Some(b'Z' | b'X'))
        })
    };

    let entries = std::fs::read_dir("/proc").context("/proc cannot be read")?;
    let mut pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    pids.find(is_wanted).with_context(|| format!("no process {name} is running"))
}

/// The number of bytes of a process name that the kernel keeps.
const MAX_PROCESS_NAME_BYTES: usize = 15;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_with_spaces_and_parentheses_is_parsed_in_full() {
        let line = "42 (a) b (c) S 7 9 8 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 12345 1 2";
        let stat = ProcessStat::parse(line).expect("a stat line");
        assert_eq!((stat.pid, stat.name.as_str(), stat.state), (42, "a) b (c", 'S'));
        assert_eq!((stat.parent, stat.group, stat.session, stat.start_time), (7, 9, 8, 12345));
    }

    /// Harm: a database counts as stopped while its worker threads are still writing.
    #[test]
    fn a_process_is_alive_while_any_of_its_threads_is() {
        let stat =
            |threads| ProcessStat::parse(&format!("42 (db) Z 7 9 8 0 -1 0 1 0 0 0 0 0 0 0 20 0 {threads} 0 12345 1 2"));
        assert_eq!([1, 5].map(|threads| stat(threads).expect("a stat line").is_alive()), [false, true]);
    }

    #[test]
    fn pid_1_and_this_process_are_protected() {
        let protected = protected_pids();
        assert!(protected.contains(&1) && protected.contains(&getpid().as_raw()));
    }
}
