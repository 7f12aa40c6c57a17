//! The scheduling priority of the two threads that run the core loop.

use crate::sys;
use nix::unistd::Pid;
use std::sync::{Arc, OnceLock};

/// The priority of both threads. Both have the same: decisions renew the lease, and must not wait for what else is urgent.
pub(crate) struct Priority {
    /// Of SCHED_RR; none: not wanted.
    pub(crate) realtime: Option<u8>,
    pub(crate) heartbeat: Arc<OnceLock<Pid>>,
}

impl Priority {
    pub(crate) fn new(realtime: Option<u8>) -> Priority {
        Priority { realtime, heartbeat: Arc::default() }
    }

    /// Takes another one, or none; for the thread `decisions`. The main thread has tried it already, and has locked the memory
    /// or let it go.
    pub(crate) fn change(&mut self, realtime: Option<u8>) {
        if std::mem::replace(&mut self.realtime, realtime) == realtime {
            return;
        }
        for thread in [sys::HERE, *self.heartbeat.wait()] {
            let taken = realtime.map_or_else(|| sys::ordinary(thread), |priority| sys::realtime(thread, priority));
            if let Err(error) = taken {
                tracing::warn!("the heartbeat thread keeps its old priority: {error}");
            }
        }
    }

    pub(crate) fn harden(&self) {
        let Some(priority) = self.realtime else { return };
        if let Err(error) = sys::realtime(sys::HERE, priority) {
            tracing::warn!(
                "the heartbeat thread has no real-time priority ({error}): a busy machine may delay heartbeats. \
                 Check that hearthd has CAP_SYS_NICE, and that no systemd unit enables the cpu controller for it"
            );
        }
        // What only a start needs is not locked with the rest.
        crate::pages::let_go();
        if let Err(error) = sys::lock_memory() {
            tracing::warn!("memory is not locked ({error}): a machine that swaps may delay heartbeats");
        }
    }
}
