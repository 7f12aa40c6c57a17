//! Detects the exit of a service immediately, through a pidfd for each of its main processes.

use super::procfs::ProcessStat;
use crate::sys;
use std::os::fd::OwnedFd;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::io::unix::AsyncFd;

/// The longest time to wait for the parent to reap an exited process.
const REAP_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval between two checks of whether the process has been reaped.
const REAP_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The maximum number of watched processes per service.
const MAX_WATCHED_PROCESSES: usize = 32;

/// A watch on the main processes of a service, which are those that no other process of the service has started. Their
/// children come and go, and are not watched.
#[derive(Debug)]
pub struct ProcessWatch {
    pidfds: Vec<AsyncFd<OwnedFd>>,
    stats: Vec<ProcessStat>,
    /// True if one of the processes exited before it could be watched.
    has_exited: bool,
}

impl ProcessWatch {
    /// Starts watching the processes. Returns `None` if there are none, or if the kernel lacks pidfds (before Linux
    /// 5.3).
    pub(crate) fn new(leaders: &[ProcessStat]) -> Option<ProcessWatch> {
        let mut watch = ProcessWatch { pidfds: Vec::new(), stats: leaders.to_vec(), has_exited: false };
        for leader in leaders.iter().take(MAX_WATCHED_PROCESSES) {
            match sys::open_pidfd(leader.pid) {
                Ok(process) => watch.pidfds.push(process),
                Err(error) if error.raw_os_error() == Some(libc::ESRCH) => watch.has_exited = true,
                Err(_) => return None,
            }
            // The pid may have been reused by another process.
            watch.has_exited |= ProcessStat::try_read(leader.pid)
                .is_none_or(|current| current.start_time != leader.start_time || !current.is_alive());
        }
        (!leaders.is_empty()).then_some(watch)
    }

    /// Waits until one of the processes has exited. The service's monitor decides whether the service has failed.
    pub async fn wait_for_exit(self) {
        if !self.has_exited {
            std::future::poll_fn(|context| {
                let has_ended = |process: &AsyncFd<OwnedFd>| process.poll_read_ready(context).is_ready();
                if self.pidfds.iter().any(has_ended) { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
        }

        // Until its parent has reaped it, the process seems alive to a script that sends signal 0.
        let deadline = Instant::now() + REAP_TIMEOUT;
        let is_zombie = |stat: &ProcessStat| {
            ProcessStat::try_read(stat.pid)
                .is_some_and(|current| current.start_time == stat.start_time && !current.is_alive())
        };
        while self.stats.iter().any(is_zombie) && Instant::now() < deadline {
            tokio::time::sleep(REAP_POLL_INTERVAL).await;
        }
    }
}
