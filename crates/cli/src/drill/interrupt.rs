//! Ctrl-C, a closed terminal, an end of the session: the drill ends, but first it puts back what it has moved.

use nix::sys::signal::{SigSet, Signal};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether somebody has asked the drill to end.
#[derive(Clone, Debug)]
pub(super) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// From now on these signals only say so. Threads that begin later do not get them either.
    pub(super) fn catch() -> nix::Result<Interrupt> {
        let signals: SigSet = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP].into_iter().collect();
        signals.thread_block()?;
        let asked = Arc::new(AtomicBool::new(false));
        let interrupt = Interrupt(asked.clone());
        std::thread::spawn(move || {
            while signals.wait().is_ok() {
                asked.store(true, Ordering::Relaxed);
                // The terminal may be gone.
                let _ = writeln!(std::io::stderr(), "hearth: interrupted; moving the group back before exiting");
            }
        });
        Ok(interrupt)
    }

    pub(super) fn is_asked(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
