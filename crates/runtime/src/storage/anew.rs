//! A disk that lost a write is tried until it takes writes again; then the daemon starts anew, by what is on it.

use nix::sys::signal::SigSet;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How often it is tried.
const TRY_EVERY: Duration = Duration::from_secs(5);
/// What is written for it, and how much more than the state needs.
const TRIAL: &str = "trial";
const SPARE: u64 = 64 << 10;

/// Somebody has ordered this daemon to stop: it is not started anew.
static LEAVES: AtomicBool = AtomicBool::new(false);

/// An orderly stop was ordered.
pub(crate) fn leaves() {
    LEAVES.store(true, Ordering::Relaxed);
}

/// Waits on a thread of its own for room in that folder, and starts this program anew.
pub(super) fn watch(folder: PathBuf) {
    let wait = move || {
        while !LEAVES.load(Ordering::Relaxed) {
            std::thread::sleep(TRY_EVERY);
            if has_room(&folder) && !LEAVES.load(Ordering::Relaxed) {
                begin();
            }
        }
    };
    let started = std::thread::Builder::new().name("disk-watch".into()).stack_size(crate::sys::STACK).spawn(wait);
    if let Err(error) = started {
        tracing::error!("cannot monitor the state disk ({error}): restart hearthd when the disk has free space");
    }
}

/// Whether the state and its log could be written anew.
fn has_room(folder: &Path) -> bool {
    let length = |name| std::fs::metadata(folder.join(name)).map_or(0, |file| file.len());
    let path = folder.join(TRIAL);
    let written = File::create(&path).and_then(|mut file| {
        let wanted = 2 * (length(super::STATE) + length(super::LOG)) + SPARE;
        io::copy(&mut io::repeat(b'.').take(wanted), &mut file)?;
        file.sync_all()
    });
    // It holds nothing; one that stays is overwritten by the next trial.
    let removed = std::fs::remove_file(&path);
    written.and(removed).is_ok()
}

/// Replaces this process by the same program: what a run that lost a write believes is not what is on its disk (R-LEDGER-3).
/// Services go on as when a daemon is killed and started again at once (R-LEAVE-2). Returns only if that cannot be done.
fn begin() {
    tracing::warn!(
        "the state can be written again: hearthd is restarting from the saved state, and services keep running"
    );
    let mut arguments = std::env::args_os();
    // By its path, so that the process keeps its name; a program that was replaced meanwhile has none any more.
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    // A signal that comes meanwhile waits for the new program, as under a supervisor.
    let blocked = SigSet::all().thread_block();
    let error = command.args(arguments).exec();
    if blocked.is_ok() {
        let _ = SigSet::all().thread_unblock();
    }
    tracing::error!("hearthd cannot restart itself ({error}): restart it by hand");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a daemon starts anew again and again on a disk that is as full as before.
    #[test]
    fn r_ledger_3_room_is_found_by_writing_and_leaves_nothing_behind() {
        let folder = tempfile::tempdir().unwrap();
        let files = || std::fs::read_dir(folder.path()).unwrap().count();
        assert!(has_room(folder.path()));
        assert_eq!(files(), 0);
        // Nothing can be written where a folder stands in its place.
        std::fs::create_dir(folder.path().join(TRIAL)).unwrap();
        assert!(!has_room(folder.path()));
    }
}
