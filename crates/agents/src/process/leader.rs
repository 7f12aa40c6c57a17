//! A child that the next daemon must be able to find, if this one dies while the child is running.

use super::census::Stat;
use super::{LOOK_AGAIN, end_group};
use nix::unistd::Pid;
use std::time::{Duration, Instant};

/// How long its group may take to end after TERM.
const GRACE: Duration = Duration::from_secs(1);

/// The leader of a process group. It is valid until the node boots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The process id.
    pub pid: i32,
    /// The start time in clock ticks since the boot, which distinguishes it from a later process with the same id.
    pub started: u64,
}

impl Leader {
    pub(super) fn of(pid: Pid) -> Option<Leader> {
        Stat::of(pid.as_raw()).map(|stat| Leader { pid: stat.pid, started: stat.started })
    }

    /// Waits until the leader has exited. After `timeout`, ends its whole group, as its parent would have done.
    pub async fn wait_or_end(self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        while Stat::of(self.pid).is_some_and(|stat| stat.started == self.started && stat.is_alive()) {
            if Instant::now() >= deadline {
                end_group(Pid::from_raw(self.pid), GRACE).await;
                return;
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
}
