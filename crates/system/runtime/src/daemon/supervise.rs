//! A supervisor process that restarts the daemon when it dies (R-LEAVE-2).
//!
//! The daemon does not depend on the supervisor: killing the supervisor leaves the daemon and the service running.

use super::exit::{EXIT_CONFIG, EXIT_FAILED, EXIT_OK, EXIT_STATE, STABLE_AFTER};
use crate::report::log::print_error;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, Instant};

/// The number of consecutive failed starts that are retried without a delay.
const MAX_IMMEDIATE_RESTARTS: u32 = 5;
/// The first restart delay once the immediate restarts are used up. It doubles up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// Runs `command`, and restarts it until it exits cleanly or with a permanent error. Forwards SIGTERM, SIGINT and
/// SIGHUP. Returns the last exit code.
///
/// # Errors
/// The program cannot be started, or signals cannot be received.
pub fn supervise(mut command: impl FnMut() -> Command) -> io::Result<u8> {
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGCHLD]);
    signals.thread_block()?;

    // With real-time priority, the daemon is back before its peer declares it dead, even on a busy node. The daemon
    // replaces the inherited priority once it has started.
    let _ = crate::os::sys::set_inheritable_realtime(1);

    let (mut failed_starts, mut stopping) = (0, false);
    loop {
        let started_at = Instant::now();
        // With its own process group, the daemon receives a signal from the terminal only once, through the supervisor.
        let child = command().process_group(0).spawn()?;
        let child = Pid::from_raw(child.id() as i32);
        // Release the supervisor's pages. The daemon keeps the same executable resident, so they would only be counted
        // twice.
        crate::os::pages::release_clean_pages();

        let code = wait_for_child(child, &signals, &mut stopping)?;
        match code {
            Some(code @ (EXIT_OK | EXIT_CONFIG | EXIT_STATE)) => return Ok(code),
            code if stopping => return Ok(code.unwrap_or(EXIT_FAILED)),
            _ => {}
        }

        failed_starts = if started_at.elapsed() >= STABLE_AFTER { 0 } else { failed_starts + 1 };
        let cause = code.map_or_else(|| "was killed".to_owned(), |code| format!("exited with code {code}"));
        print_error(&format!("hearthd {cause} after {:?}; restarting it\n", started_at.elapsed()));
        if failed_starts > MAX_IMMEDIATE_RESTARTS {
            let backoff =
                (INITIAL_BACKOFF * (1 << (failed_starts - MAX_IMMEDIATE_RESTARTS - 1).min(8))).min(MAX_BACKOFF);
            if sleep_unless_stopped(&signals, backoff)? {
                return Ok(EXIT_FAILED);
            }
        }
    }
}

/// Forwards signals until the child has exited. Returns its exit code, or `None` if a signal killed it.
fn wait_for_child(child: Pid, signals: &SigSet, stopping: &mut bool) -> io::Result<Option<u8>> {
    loop {
        match signals.wait()? {
            signal @ (Signal::SIGTERM | Signal::SIGINT) => {
                *stopping = true;
                forward_signal(child, signal);
            }
            Signal::SIGHUP => forward_signal(child, Signal::SIGHUP),
            _ => {}
        }

        match waitpid(child, Some(WaitPidFlag::WNOHANG))? {
            WaitStatus::Exited(_, code) => return Ok(Some(code as u8)),
            WaitStatus::Signaled(..) => return Ok(None),
            _ => {}
        }
    }
}

fn forward_signal(child: Pid, signal: Signal) {
    // Only the caller reaps the child, so its pid cannot have been reused.
    let _ = kill(child, signal);
}

/// Sleeps for `backoff`. Returns true early if SIGTERM or SIGINT arrives.
fn sleep_unless_stopped(signals: &SigSet, backoff: Duration) -> io::Result<bool> {
    let deadline = Instant::now() + backoff;
    while let Some(signal) =
        crate::os::sys::wait_for_signal(signals, deadline.saturating_duration_since(Instant::now()))?
    {
        if matches!(signal, Signal::SIGTERM | Signal::SIGINT) {
            return Ok(true);
        }
    }
    Ok(false)
}
