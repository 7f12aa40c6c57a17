//! Identifies a child process so that a restarted daemon can find it, if this daemon dies while the child is running.

use super::procfs::ProcessStat;
use super::{POLL_INTERVAL, terminate_group};
use nix::unistd::Pid;
use std::time::{Duration, Instant};

/// The time that the process group has to exit after SIGTERM.
const SIGTERM_GRACE: Duration = Duration::from_secs(1);

/// The leader of a process group. The value is valid until the node reboots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLeader {
    /// The process id.
    pub pid: i32,
    /// The start time in clock ticks since the boot, which distinguishes it from a later process with the same id.
    pub start_time: u64,
}

impl GroupLeader {
    pub(super) fn from_pid(pid: Pid) -> Option<GroupLeader> {
        ProcessStat::try_read(pid.as_raw()).map(|stat| GroupLeader { pid: stat.pid, start_time: stat.start_time })
    }

    pub(super) fn is_alive(self) -> bool {
        ProcessStat::try_read(self.pid).is_some_and(|stat| stat.start_time == self.start_time && stat.is_alive())
    }

    /// Waits until the leader has exited. Returns false if it is still running after `timeout`.
    pub(super) async fn wait(self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while self.is_alive() {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// Waits until the leader has exited. After `timeout`, kills its whole group, as its parent would have done.
    pub async fn wait_or_terminate(self, timeout: Duration) {
        if !self.wait(timeout).await {
            terminate_group(Pid::from_raw(self.pid), SIGTERM_GRACE).await;
        }
    }
}
