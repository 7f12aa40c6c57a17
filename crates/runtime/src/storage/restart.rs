//! Restarts the daemon once a disk that has failed works again.

use nix::sys::signal::SigSet;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// Somebody has ordered this daemon to stop: it is not started anew.
static LEAVES: AtomicBool = AtomicBool::new(false);

/// An orderly stop was ordered.
pub(crate) fn leaves() {
    LEAVES.store(true, Ordering::Relaxed);
}

/// Replaces this process by the same program: what a run that lost a write believes is not what is on its disk (R-LEDGER-3).
/// Services go on as when a daemon is killed and started again at once (R-LEAVE-2). Returns only if that cannot be done.
pub(super) fn restart() {
    if LEAVES.load(Ordering::Relaxed) {
        return;
    }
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
