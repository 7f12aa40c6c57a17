//! Runs fsck(8) and mount(8), and keeps track of the calls that may still change a mount.
//!
//! Such a call may continue after a start was cancelled or the daemon was killed. The state of the mount is unknown until
//! the call has ended.

use super::{Mount, records};
use crate::cancel::Cancel;
use crate::process::{self, Call, GroupLeader, Invocation, ProcessResult, SpawnError, Termination, procfs};
use hearth_types::{OpAction, OpOutcome};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The time that the mount call of an abandoned start has to return. Without it, the stop that follows a cancelled start
/// would fail, which may get the node fenced.
const PENDING_TIMEOUT: Duration = Duration::from_secs(2);
const PENDING_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The longest interval between two checks for a killed helper, each of which reads all of /proc.
const MAX_HELPER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The mount points with a mount call that has not returned. An abandoned start may still succeed, so the state of such
/// a mount point is unknown until the call returns. The value is the thread that makes the system call.
static PENDING_MOUNTS: Mutex<BTreeMap<PathBuf, Option<Pid>>> = Mutex::new(BTreeMap::new());

fn is_pending(directory: &Path) -> bool {
    PENDING_MOUNTS.lock().unwrap_or_else(PoisonError::into_inner).contains_key(directory)
}

/// Waits up to [`PENDING_TIMEOUT`] for a mount call on this mount point to return. Returns true if the call is hanging.
pub(super) async fn is_hanging(directory: &Path) -> bool {
    let deadline = Instant::now() + PENDING_TIMEOUT;
    while is_pending(directory) {
        if Instant::now() >= deadline {
            return true;
        }
        tokio::time::sleep(PENDING_POLL_INTERVAL).await;
    }
    false
}

/// A guard that keeps a mount point in [`PENDING_MOUNTS`] until it is dropped.
pub(super) struct PendingMount(PathBuf);

impl PendingMount {
    pub fn new(directory: &Path) -> PendingMount {
        PENDING_MOUNTS.lock().unwrap_or_else(PoisonError::into_inner).insert(directory.to_path_buf(), None);
        PendingMount(directory.to_path_buf())
    }

    /// Records that the calling thread makes the system call.
    pub fn enter_thread(&self) {
        PENDING_MOUNTS
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(self.0.clone(), Some(nix::unistd::gettid()));
    }
}

impl Drop for PendingMount {
    fn drop(&mut self) {
        PENDING_MOUNTS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.0);
    }
}

/// A guard that keeps a mount point pending after it is dropped, until the process group of a helper is gone. A helper
/// that was killed on a timeout or cancellation may be stuck in the kernel, and may still complete the mount.
struct HelperGuard {
    pending: Option<PendingMount>,
    group: Option<Pid>,
}

impl Drop for HelperGuard {
    fn drop(&mut self) {
        let (Some(group), Ok(runtime)) = (self.group, tokio::runtime::Handle::try_current()) else { return };
        let pending = self.pending.take();
        runtime.spawn(async move {
            let mut backoff = PENDING_POLL_INTERVAL;
            while procfs::is_group_alive(group) {
                tokio::time::sleep(backoff).await;
                backoff = MAX_HELPER_POLL_INTERVAL.min(backoff * 2);
            }
            drop(pending);
        });
    }
}

/// Returns the directories in /proc of the thread or the helper's processes that are working on a mount.
pub(crate) async fn working_tasks(mount: &Mount) -> Option<Vec<String>> {
    let thread = PENDING_MOUNTS.lock().unwrap_or_else(PoisonError::into_inner).get(&mount.directory).copied().flatten();
    let Some(call) = records::call_path(mount).and_then(|path| Call::find_running(&path)) else {
        return Some(Vec::from_iter(thread.map(|thread| format!("/proc/self/task/{thread}"))));
    };
    let processes = procfs::scan_in_background(move || procfs::descendants(call.leader.pid)).await;
    Some(process::progress::task_paths(processes.ok()?))
}

/// Runs the helper program `name` for a mount.
pub(super) async fn run(mount: &Mount, name: &str, invocation: &Invocation) -> Result<ProcessResult, SpawnError> {
    let note = records::call_path(mount);
    let mut guard = HelperGuard { pending: Some(PendingMount::new(&mount.directory)), group: None };
    let mut on_spawn = |leader: GroupLeader| {
        guard.group = Some(Pid::from_raw(leader.pid));
        note.iter().for_each(|path| Call::note(path, name, leader));
    };
    let finished = process::run_action(invocation, None, Cancel::never(), &mut on_spawn).await?;
    if finished.termination != (Termination::TimedOut { all_exited: false }) {
        // A process that remains after mount(8) has ended, such as a FUSE server, belongs to the mount.
        guard.group = None;
        note.iter().for_each(|path| Call::forget(path));
    }
    Ok(finished)
}

/// Lets a stop end a helper that the previous daemon has left running, and lets any other operation wait for it (R-TAKE-4).
/// Returns the outcome of an operation that has waited in vain.
pub(super) async fn settle_earlier_call(mount: &Mount, action: OpAction, timeout: Duration) -> Option<OpOutcome> {
    // A pending call belongs to this daemon, and `is_hanging` waits for it.
    let call = Call::find_running(&records::call_path(mount).filter(|_| !is_pending(&mount.directory))?)?;
    if action != OpAction::Stop {
        return call.wait(timeout, &Cancel::never()).await;
    }
    // The guard makes the stop fail if the helper survives SIGKILL.
    let group = Some(Pid::from_raw(call.leader.pid));
    let _guard = HelperGuard { pending: Some(PendingMount::new(&mount.directory)), group };
    call.leader.wait_or_terminate(Duration::ZERO).await;
    None
}
