//! Ends all processes that a test has started. Tests repeat every few seconds, so whatever they leave behind piles up, and may hold
//! the port or the files of the service.

use super::cgroup::Cgroup;
use super::{Invocation, ProcessTracker};
use std::sync::atomic::{AtomicU64, Ordering};

/// The variable that identifies the processes of one call where there are no control groups.
const MARKER_VARIABLE: &str = "HEARTH_TEST_CALL";

tokio::task_local! {
    /// Set while a future that was passed to [`confine`] is being polled.
    static CONFINED: ();
}

/// Runs `test` so that no descendant of a program that it runs outlives that call, whether the program exits, times out, or its
/// future is dropped. The programs' standard error is merged into their standard output. Blocks while killed processes exit.
pub(crate) async fn confine<T>(test: impl Future<Output = T>) -> T {
    CONFINED.scope((), test).await
}

/// A guard that kills the processes of one call when it is dropped.
pub(super) struct Confinement {
    /// The call, with the marker in its environment.
    pub invocation: Invocation,
    pub processes: ProcessTracker,
}

impl Confinement {
    /// Returns the guard for a call inside [`confine`], and `None` for any other call.
    pub(super) fn for_current_task(invocation: &Invocation) -> Option<Confinement> {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        CONFINED.try_get().ok()?;
        let id = format!("{}-{}", std::process::id(), CALLS.fetch_add(1, Ordering::Relaxed));
        let marker = format!("{MARKER_VARIABLE}={id}");
        // The call gets a parent group of its own, because removing the cluster's could race with the start of a resource.
        let cgroup = Cgroup::for_resource(&marker, "test");
        let mut invocation = invocation.clone();
        invocation.env.push((MARKER_VARIABLE.into(), id.into()));
        Some(Confinement { invocation, processes: ProcessTracker::new(vec![marker], cgroup) })
    }
}

impl Drop for Confinement {
    fn drop(&mut self) {
        self.processes.kill_blocking();
    }
}
