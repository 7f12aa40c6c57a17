//! What the loop waits for: its timer, news, the gate, and packets.
//!
//! The kernel is told of them once and not with every wait: a beat waits two or three times.

use crate::clock;
use crate::media::Media;
use crate::sys::Epoll;
use hearth_types::Timestamp;
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

const TIMER: u64 = 0;
const NEWS: u64 = 1;
const GATE: u64 = 2;
/// The first port of the media, and so on.
const MEDIA: u64 = 3;

/// Timer and sources.
pub(crate) struct Waiting {
    timer: TimerFd,
    armed: Option<Timestamp>,
    sources: Epoll,
    /// What the kernel was told of: the gate, and each opening of a port.
    told: Option<(Option<RawFd>, Vec<u64>)>,
}

/// What has something to say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ready {
    pub(crate) news: bool,
    pub(crate) gate: bool,
    /// Which of [`Media::sockets`], a bit each.
    pub(crate) ports: u64,
}

impl Waiting {
    pub(crate) fn new() -> io::Result<Waiting> {
        let timer = TimerFd::new(ClockId::CLOCK_BOOTTIME, TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC)?;
        Ok(Waiting { timer, armed: None, sources: Epoll::new()?, told: None })
    }

    /// These are the sources from now on.
    pub(crate) fn follow(
        &mut self,
        (news, gate): (BorrowedFd<'_>, Option<BorrowedFd<'_>>),
        media: &Media,
    ) -> io::Result<()> {
        let gate_number = gate.map(|gate| gate.as_raw_fd());
        let known = |(gate, openings): &(Option<RawFd>, Vec<u64>)| {
            *gate == gate_number && media.sockets().map(|(opening, _)| opening).eq(openings.iter().copied())
        };
        if !self.told.as_ref().is_some_and(known) {
            self.tell(news, gate, media)?;
        }
        Ok(())
    }

    /// Waits until `due` at the latest, or only looks.
    pub(crate) fn wait(&mut self, due: Option<Timestamp>, only_looks: bool) -> io::Result<Ready> {
        self.arm(due)?;
        let mut ready = Ready::default();
        // Errors count as well: whoever reads learns of them.
        self.sources.wait(only_looks, |source| match source {
            TIMER => {}
            NEWS => ready.news = true,
            GATE => ready.gate = true,
            port => ready.ports |= 1 << (port - MEDIA),
        })?;
        Ok(ready)
    }

    /// Begins anew: a socket that was closed may have left its number to another one.
    fn tell(&mut self, news: BorrowedFd<'_>, gate: Option<BorrowedFd<'_>>, media: &Media) -> io::Result<()> {
        let sources = Epoll::new()?;
        sources.add(self.timer.as_fd(), TIMER)?;
        sources.add(news, NEWS)?;
        if let Some(gate) = gate {
            sources.add(gate, GATE)?;
        }
        for (port, (_, socket)) in (MEDIA..).zip(media.sockets()) {
            sources.add(socket, port)?;
        }
        let openings = media.sockets().map(|(opening, _)| opening).collect();
        (self.sources, self.told) = (sources, Some((gate.map(|gate| gate.as_raw_fd()), openings)));
        Ok(())
    }

    fn arm(&mut self, due: Option<Timestamp>) -> io::Result<()> {
        // A timer that fired stays readable until it is set again.
        let fired = self.armed.is_some_and(|at| clock::now() >= at);
        if due == self.armed && !fired {
            return Ok(());
        }
        self.armed = due;
        match due {
            None => self.timer.unset()?,
            Some(due) => {
                let at = TimeSpec::from(Duration::from_nanos(due.0.max(1)));
                self.timer.set(Expiration::OneShot(at), TimerSetTimeFlags::TFD_TIMER_ABSTIME)?;
            }
        }
        Ok(())
    }
}
