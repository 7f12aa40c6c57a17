//! Polls the event sources of the core loop: its timer, its mailbox, the address gate and the heartbeat paths.
//!
//! The sources are registered with the kernel once instead of for every wait, because each heartbeat involves two or
//! three waits.

use crate::heartbeat::transport::HeartbeatPorts;
use crate::os::clock;
use crate::os::sys::Epoll;
use hearth_types::Timestamp;
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

const TIMER_TOKEN: u64 = 0;
const MAILBOX_TOKEN: u64 = 1;
const GATE_TOKEN: u64 = 2;
/// The epoll token of the first heartbeat socket. The other sockets follow consecutively.
const FIRST_PORT_TOKEN: u64 = 3;

/// The timer and the epoll instance of the core loop.
pub(crate) struct Poller {
    timer: TimerFd,
    armed_for: Option<Timestamp>,
    epoll: Epoll,
    /// The registered sources: the gate's descriptor, and an id for each heartbeat socket that changes when the socket
    /// is reopened.
    registered_sources: Option<(Option<RawFd>, Vec<u64>)>,
}

/// The sources that are readable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Readiness {
    pub(crate) mailbox: bool,
    pub(crate) gate: bool,
    /// The readable heartbeat sockets, with one bit for each of [`HeartbeatPorts::sockets`].
    pub(crate) ports: u64,
}

impl Poller {
    pub(crate) fn new() -> io::Result<Poller> {
        let timer = TimerFd::new(ClockId::CLOCK_BOOTTIME, TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC)?;
        Ok(Poller { timer, armed_for: None, epoll: Epoll::new()?, registered_sources: None })
    }

    /// Sets the sources to wait for. Makes no system call if they are unchanged.
    pub(crate) fn set_sources(
        &mut self,
        (mailbox, gate): (BorrowedFd<'_>, Option<BorrowedFd<'_>>),
        paths: &HeartbeatPorts,
    ) -> io::Result<()> {
        let gate_fd = gate.map(|gate| gate.as_raw_fd());
        let is_unchanged = |(gate, socket_ids): &(Option<RawFd>, Vec<u64>)| {
            *gate == gate_fd && paths.sockets().map(|(socket_id, _)| socket_id).eq(socket_ids.iter().copied())
        };
        if !self.registered_sources.as_ref().is_some_and(is_unchanged) {
            self.register_sources(mailbox, gate, paths)?;
        }
        Ok(())
    }

    /// Waits until a source is readable or `due` is reached. Does not block if `poll_only` is set.
    pub(crate) fn wait(&mut self, due: Option<Timestamp>, poll_only: bool) -> io::Result<Readiness> {
        self.arm_timer(due)?;
        let mut ready = Readiness::default();
        // An error on a socket also counts as readable, so that the next read reports it.
        self.epoll.wait(poll_only, |token| match token {
            TIMER_TOKEN => {}
            MAILBOX_TOKEN => ready.mailbox = true,
            GATE_TOKEN => ready.gate = true,
            port => ready.ports |= 1 << (port - FIRST_PORT_TOKEN),
        })?;
        Ok(ready)
    }

    /// Registers all sources with a new epoll instance, because a new socket may have reused the descriptor of a closed
    /// one.
    fn register_sources(
        &mut self,
        mailbox: BorrowedFd<'_>,
        gate: Option<BorrowedFd<'_>>,
        paths: &HeartbeatPorts,
    ) -> io::Result<()> {
        let epoll = Epoll::new()?;
        epoll.add(self.timer.as_fd(), TIMER_TOKEN)?;
        epoll.add(mailbox, MAILBOX_TOKEN)?;
        if let Some(gate) = gate {
            epoll.add(gate, GATE_TOKEN)?;
        }
        for (port, (_, socket)) in (FIRST_PORT_TOKEN..).zip(paths.sockets()) {
            epoll.add(socket, port)?;
        }

        let socket_ids = paths.sockets().map(|(socket_id, _)| socket_id).collect();
        (self.epoll, self.registered_sources) = (epoll, Some((gate.map(|gate| gate.as_raw_fd()), socket_ids)));
        Ok(())
    }

    fn arm_timer(&mut self, due: Option<Timestamp>) -> io::Result<()> {
        // A timer that fired stays readable until it is set again.
        let has_fired = self.armed_for.is_some_and(|at| clock::now() >= at);
        if due == self.armed_for && !has_fired {
            return Ok(());
        }

        self.armed_for = due;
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
