//! The scheduling priority of the two threads that run the core loop.

use crate::os::sys;
use nix::unistd::Pid;
use std::sync::{Arc, OnceLock};

/// The scheduling priority of the `heartbeat` and `decisions` threads. Both have the same priority, because `decisions`
/// renews the lease and must not wait for other real-time threads.
pub(crate) struct LoopPriority {
    /// The SCHED_RR priority; `None` if real-time scheduling is disabled.
    pub(crate) realtime: Option<u8>,
    pub(crate) heartbeat_thread: Arc<OnceLock<Pid>>,
}

impl LoopPriority {
    pub(crate) fn new(realtime: Option<u8>) -> LoopPriority {
        LoopPriority { realtime, heartbeat_thread: Arc::default() }
    }

    /// Changes the priority of both threads, and must be called on the thread `decisions`. The main thread has already
    /// tested the new priority, and has locked or unlocked the memory.
    pub(crate) fn set(&mut self, realtime: Option<u8>) {
        if std::mem::replace(&mut self.realtime, realtime) == realtime {
            return;
        }

        for thread in [sys::CURRENT_THREAD, *self.heartbeat_thread.wait()] {
            let result = realtime
                .map_or_else(|| sys::set_normal_priority(thread), |priority| sys::set_realtime(thread, priority));
            if let Err(error) = result {
                tracing::warn!("the heartbeat thread keeps its old priority: {error}");
            }
        }
    }

    /// Gives the calling thread real-time priority and locks the memory, if that is configured. Failures are only
    /// logged.
    pub(crate) fn enter_realtime(&self) {
        let Some(priority) = self.realtime else { return };
        if let Err(error) = sys::set_realtime(sys::CURRENT_THREAD, priority) {
            tracing::warn!(
                "the heartbeat thread has no real-time priority ({error}): a busy machine may delay heartbeats. \
                 Check that hearthd has CAP_SYS_NICE, and that no systemd unit enables the cpu controller for it"
            );
        }

        // Avoid locking the pages that only the startup needed.
        crate::os::pages::release_clean_pages();
        if let Err(error) = sys::lock_memory() {
            tracing::warn!("memory is not locked ({error}): a machine that swaps may delay heartbeats");
        }
    }
}
