//! A child that the next daemon must be able to find, if this one dies while the child is running.

use super::procfs::Stat;
use super::{POLL_INTERVAL, terminate_group};
use nix::unistd::Pid;
use std::time::{Duration, Instant};

/// The time that the process group has to exit after SIGTERM.
const GRACE: Duration = Duration::from_secs(1);

/// The leader of a process group. The value is valid until the node reboots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The process id.
    pub pid: i32,
    /// The start time in clock ticks since the boot, which distinguishes it from a later process with the same id.
    pub started: u64,
}

impl Leader {
    pub(super) fn from_pid(pid: Pid) -> Option<Leader> {
        Stat::of(pid.as_raw()).map(|stat| Leader { pid: stat.pid, started: stat.start_time })
    }

    /// Waits until the leader has exited. After `timeout`, kills its whole group, as its parent would have done.
    pub async fn wait_or_terminate(self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        while Stat::of(self.pid).is_some_and(|stat| stat.start_time == self.started && stat.is_alive()) {
            if Instant::now() >= deadline {
                terminate_group(Pid::from_raw(self.pid), GRACE).await;
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
