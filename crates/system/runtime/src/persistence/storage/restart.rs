//! Restarts the daemon once a disk that has failed works again.

use nix::sys::signal::SigSet;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// True once the daemon has been told to stop. It is then not restarted.
static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Records that an orderly stop has been requested.
pub(crate) fn set_stopping() {
    IS_STOPPING.store(true, Ordering::Relaxed);
}

/// Replaces this process with a new instance of the same program, because after a lost write the state in memory
/// differs from the state on disk (R-LEDGER-3). Services keep running, as when the daemon is killed and restarted at
/// once (R-LEAVE-2). Returns only if the daemon is stopping or the restart fails.
pub(super) fn restart_daemon() {
    if IS_STOPPING.load(Ordering::Relaxed) {
        return;
    }

    tracing::warn!(
        "the state can be written again: hearthd is restarting from the saved state, and services keep running"
    );

    let mut arguments = std::env::args_os();
    // Use the program's path, so that the process keeps its name. A program file that has been replaced no longer has a
    // path.
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }

    // A signal that arrives in the meantime stays pending for the new program, as under a supervisor.
    let blocked = SigSet::all().thread_block();
    let error = command.args(arguments).exec();
    if blocked.is_ok() {
        let _ = SigSet::all().thread_unblock();
    }
    tracing::error!("hearthd cannot restart itself ({error}): restart it by hand");
}
