//! A timer based on timerfd. A tokio timer that is seconds away wakes its thread three times, which is noticeable on an
//! idle node.

use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::time::Instant;

pub(super) struct PreciseTimer {
    timer: TimerFd,
    expired: AsyncFd<OwnedFd>,
}

impl PreciseTimer {
    /// Creates the timer. Must be called inside the tokio runtime.
    pub(super) fn new() -> io::Result<PreciseTimer> {
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC)?;
        let expired = crate::os::sys::register_readable(timer.as_fd().try_clone_to_owned()?)?;
        Ok(PreciseTimer { timer, expired })
    }

    /// Waits until the given time. May return early if a previous wait was cancelled.
    pub(super) async fn wait_until(&self, until: Instant) {
        // A duration of zero would disarm the timer.
        let remaining = until.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
        if self.timer.set(Expiration::OneShot(remaining.into()), TimerSetTimeFlags::empty()).is_ok()
            && let Ok(mut expired) = self.expired.readable().await
        {
            return expired.clear_ready();
        }
        tokio::time::sleep_until(until).await;
    }
}
