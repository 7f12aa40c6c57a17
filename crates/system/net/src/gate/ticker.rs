//! Sends ticks, the marked packets that keep the address gate open for a limited time (R-LEASE-8).

use super::channel::TickChannel;
use super::mode::{self, GateMode};
use super::{GateError, listing};
use crate::rules::{self, fallback};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The number of packets that a test sends to a table. On a busy node, one may arrive late or expire before it is seen.
const TEST_ATTEMPTS: u32 = 20;

/// The result of a tick, which is one attempt to renew the address gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TickOutcome {
    /// The gate stays open for this long after the tick.
    Renewed(Duration),
    /// Nothing was renewed, because the lease ends before the shortest available duration.
    LeaseTooShort,
    /// The renewal came too long after the clock was read, and did not reach every table. The tick can be retried.
    TooLate,
}

/// The sender of the ticks that keep the gate open. Clones share the sockets, and any thread may tick.
#[derive(Clone, Debug)]
pub struct GateTicker {
    mode: GateMode,
    state: Arc<Mutex<TickState>>,
    lease_ns: Arc<AtomicU64>,
}

#[derive(Debug)]
struct TickState {
    /// One channel for each nftables table of the address gate.
    channels: Vec<TickChannel>,
    /// The number of the last gate renewal. The first number is random, so that a late packet from a previous daemon
    /// matches no renewal of this one.
    last_tick_number: u32,
}

impl GateTicker {
    pub(super) fn new(mode: GateMode, lease: Duration) -> io::Result<GateTicker> {
        let channels = mode.tables().iter().map(|(family, _)| TickChannel::open(*family)).collect::<io::Result<_>>()?;
        let state = TickState { channels, last_tick_number: RandomState::new().hash_one(0) as u32 };
        let ticker = GateTicker { mode, state: Arc::new(Mutex::new(state)), lease_ns: Arc::default() };
        ticker.set_lease(lease);
        Ok(ticker)
    }

    pub(super) fn set_lease(&self, lease: Duration) {
        self.lease_ns.store(lease.as_nanos() as u64, Ordering::SeqCst);
    }

    /// Returns the most likely reason why ticks do not reach the gate, with its remedy.
    pub fn explain_failure(&self) -> String {
        let remedy = match self.mode {
            GateMode::Protected => "make sure that lo is up",
            GateMode::Fallback => "make sure that lo is up and has ARP enabled (`ip link set lo up arp on`)",
        };
        format!(
            "the address gate does not open, because its packets on lo are lost; {remedy}, or add `gate no` to ha.cf"
        )
    }

    /// Returns false if a tick would not reach an installed gate. The test only arms a tick, which opens nothing. It has its own
    /// sockets, so that it delays no renewal, and blocks for some tens of milliseconds.
    ///
    /// # Errors
    /// The gate cannot be queried.
    pub fn test(&self) -> Result<bool, GateError> {
        let (socket, number) = (mode::open_socket()?, RandomState::new().hash_one(0) as u32);
        let existing = listing::existing_tables(&socket)?;
        for &table in self.mode.tables().iter().filter(|table| existing.contains(&(**table, true))) {
            let channel = TickChannel::open(table.0)?;
            let reaches_table = |attempt: u32| {
                std::thread::sleep(Duration::from_millis(attempt.into()));
                let lease = Duration::from_nanos(self.lease_ns.load(Ordering::SeqCst));
                let number = number.wrapping_add(attempt);
                let _ = channel.send(number, rules::tick_mark(lease, rules::ARM_STEP));
                fallback::is_armed(&socket, table, number).unwrap_or(true)
            };
            if !(0..TEST_ATTEMPTS).any(reaches_table) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Keeps the gate open for the longest available duration that ends within the `remaining` time of the lease.
    ///
    /// The tick is armed first, `remaining` is called after that, and the kernel accepts the renewal only while the
    /// tick is armed. A node that freezes in between, for however long, therefore opens nothing beyond the end of its
    /// lease.
    ///
    /// An error means that nothing was renewed, for example because the table is missing.
    pub fn tick(&self, remaining: &dyn Fn() -> Duration) -> io::Result<TickOutcome> {
        let lease = Duration::from_nanos(self.lease_ns.load(Ordering::SeqCst));
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.last_tick_number = state.last_tick_number.wrapping_add(1);

        let mut armed = 0;
        while armed < state.channels.len() && state.channels[armed].arm_renewal(state.last_tick_number, lease)? {
            armed += 1;
        }

        let remaining = remaining().saturating_sub(rules::arm_timeout(lease));
        let Some((step, duration)) = rules::renewal_steps(lease).rev().find(|(_, duration)| *duration <= remaining)
        else {
            return Ok(TickOutcome::LeaseTooShort);
        };

        let mut is_complete = armed == state.channels.len();
        // ARP opens before IP. Otherwise the ARP request for a first response could be dropped, and the kernel repeats it only
        // after a second.
        for channel in state.channels[..armed].iter().rev() {
            is_complete &= channel.send(state.last_tick_number, rules::tick_mark(lease, step))?;
        }
        Ok(if is_complete { TickOutcome::Renewed(duration) } else { TickOutcome::TooLate })
    }
}
