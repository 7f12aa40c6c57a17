//! A timer of the kernel. One of tokio's that is seconds away wakes its thread three times, which a node at rest would feel.

use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::time::Instant;

pub(super) struct Alarm {
    timer: TimerFd,
    rung: AsyncFd<OwnedFd>,
}

impl Alarm {
    /// Needs the tokio runtime.
    pub(super) fn new() -> io::Result<Alarm> {
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC)?;
        let rung = crate::sys::readable(timer.as_fd().try_clone_to_owned()?)?;
        Ok(Alarm { timer, rung })
    }

    /// Waits until then; behind a wait that was given up it may end early.
    pub(super) async fn wait(&self, until: Instant) {
        // No time at all would stop the timer.
        let left = until.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
        if self.timer.set(Expiration::OneShot(left.into()), TimerSetTimeFlags::empty()).is_ok()
            && let Ok(mut rung) = self.rung.readable().await
        {
            return rung.clear_ready();
        }
        tokio::time::sleep_until(until).await;
    }
}
