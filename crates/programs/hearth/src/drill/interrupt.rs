//! Handles Ctrl-C, a closed terminal and the end of the session, so that a drill moves the group back before it exits.

use nix::sys::signal::{SigSet, Signal};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A flag that is set when a signal asks the drill to end.
#[derive(Clone, Debug)]
pub(super) struct InterruptFlag(Arc<AtomicBool>);

impl InterruptFlag {
    /// Blocks SIGINT, SIGTERM and SIGHUP, so that they only set the flag. Threads that are started later inherit the
    /// signal mask.
    pub(super) fn catch_signals() -> nix::Result<InterruptFlag> {
        let signals: SigSet = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP].into_iter().collect();
        signals.thread_block()?;

        let requested = Arc::new(AtomicBool::new(false));
        let interrupt = InterruptFlag(requested.clone());
        std::thread::spawn(move || {
            while signals.wait().is_ok() {
                requested.store(true, Ordering::Relaxed);
                // Ignore write errors, because the terminal may have been closed.
                let _ = writeln!(std::io::stderr(), "hearth: interrupted; moving the group back before exiting");
            }
        });
        Ok(interrupt)
    }

    pub(super) fn is_requested(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
