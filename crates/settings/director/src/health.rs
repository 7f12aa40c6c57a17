//! The health of a real server according to one check: whether it may receive connections, and when it is checked next.

use crate::balance::CheckTiming;
use alloc::string::String;
use core::time::Duration;
use hearth_types::Timestamp;

/// The delay before a first failure or a first success is checked again. Most outages are either over or certain by
/// then.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A server that has been up for this long does not count as flapping.
const STABLE_AFTER: Duration = Duration::from_secs(600);
/// The minimum time for which a flapping server stays out of service after its second outage in quick succession. Each
/// further outage doubles it.
const INITIAL_HOLD_DOWN: Duration = Duration::from_secs(1);
const MAX_HOLD_DOWN: Duration = Duration::from_secs(300);

/// The health of a real server, which decides whether it may receive connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthState {
    /// The server has not been checked yet. It may receive connections, because it was configured in the belief that it
    /// is running.
    Unchecked,
    /// The server has not been checked yet, and was out of service before this process started.
    PresumedDown,
    /// The server is healthy.
    Up,
    /// The server is failing its check.
    Down,
    /// The server is responding, but has been flapping. It is used only if no other server is left.
    HeldDown,
}

/// The state and recent results of one check.
#[derive(Clone, Debug)]
pub(crate) struct ServerHealth {
    pub(crate) state: HealthState,
    /// The time of the last change of `state`.
    pub(crate) since: Timestamp,
    /// The reason for the last failure.
    pub(crate) reason: String,
    /// True while a check is running and its result has not arrived.
    pub(crate) is_in_progress: bool,
    /// The time at which the next check is due.
    pub(crate) next_check_at: Timestamp,
    check_started_at: Timestamp,
    last_success_at: Option<Timestamp>,
    consecutive_failures: u32,
    consecutive_successes: u32,
    recent_outages: u32,
    held_until: Timestamp,
}

impl ServerHealth {
    pub(crate) fn new(now: Timestamp) -> ServerHealth {
        ServerHealth {
            state: HealthState::Unchecked,
            since: now,
            reason: String::new(),
            is_in_progress: false,
            next_check_at: now,
            check_started_at: now,
            last_success_at: None,
            consecutive_failures: 0,
            consecutive_successes: 0,
            recent_outages: 0,
            held_until: now,
        }
    }

    /// Returns the health for a new check of the same server. The state is kept, and the check is due immediately.
    pub(crate) fn carry_over(&self, now: Timestamp) -> ServerHealth {
        ServerHealth {
            is_in_progress: false,
            next_check_at: now,
            consecutive_failures: 0,
            consecutive_successes: 0,
            ..self.clone()
        }
    }

    /// Records the start of a check.
    pub(crate) fn on_check_started(&mut self, now: Timestamp) {
        (self.is_in_progress, self.check_started_at) = (true, now);
    }

    /// Records the result of a check, and schedules the next one. Returns true if the state has changed.
    pub(crate) fn on_check_finished(
        &mut self,
        now: Timestamp,
        timing: &CheckTiming,
        result: Result<(), String>,
    ) -> bool {
        self.is_in_progress = false;
        let before = self.state;
        match result {
            Ok(()) => self.on_success(now, timing),
            Err(reason) => self.on_failure(now, timing, reason),
        }

        let needs_confirmation = match self.state {
            HealthState::Down => self.consecutive_successes > 0,
            _ => self.consecutive_failures > 0,
        };
        self.next_check_at = if needs_confirmation {
            now + RETRY_INTERVAL.min(timing.interval)
        } else {
            (self.check_started_at + timing.interval).max(now + RETRY_INTERVAL)
        };
        before != self.state
    }

    /// Makes the next check due immediately. A check in progress is not affected.
    pub(crate) fn check_now(&mut self, now: Timestamp) {
        self.next_check_at = self.next_check_at.min(now);
    }

    /// Marks the server as down because its host has not responded to probes from the time `since` on. Does nothing if
    /// a check has succeeded after that time. Returns true if the state has changed.
    pub(crate) fn on_host_silent(&mut self, now: Timestamp, since: Timestamp, reason: &str) -> bool {
        if self.state == HealthState::Down || self.last_success_at.is_some_and(|at| at >= since) {
            return false;
        }
        (self.consecutive_successes, self.reason) = (0, reason.into());
        self.mark_down(now);
        true
    }

    fn on_success(&mut self, now: Timestamp, timing: &CheckTiming) {
        self.last_success_at = Some(now);
        (self.consecutive_failures, self.consecutive_successes) = (0, self.consecutive_successes.saturating_add(1));
        match self.state {
            HealthState::Unchecked | HealthState::PresumedDown => self.set_state(HealthState::Up, now),
            HealthState::Down if self.consecutive_successes >= timing.rise && now < self.held_until => {
                self.set_state(HealthState::HeldDown, now)
            }
            HealthState::Down if self.consecutive_successes >= timing.rise => self.set_state(HealthState::Up, now),
            _ => {
                self.release_hold_down(now);
            }
        }
    }

    fn on_failure(&mut self, now: Timestamp, timing: &CheckTiming, reason: String) {
        (self.consecutive_failures, self.consecutive_successes) = (self.consecutive_failures.saturating_add(1), 0);
        self.reason = reason;
        if self.state != HealthState::Down && self.consecutive_failures >= timing.fall {
            self.mark_down(now);
        }
    }

    fn mark_down(&mut self, now: Timestamp) {
        let was_stable = self.state == HealthState::Up && now.since(self.since) >= STABLE_AFTER;
        let is_first = matches!(self.state, HealthState::Unchecked | HealthState::PresumedDown);
        self.recent_outages = if was_stable || is_first { 0 } else { self.recent_outages.saturating_add(1) };

        let hold = match self.recent_outages {
            0 | 1 => Duration::ZERO,
            count => INITIAL_HOLD_DOWN.saturating_mul(1 << (count - 2).min(16)).min(MAX_HOLD_DOWN),
        };

        self.held_until = now + hold;
        self.set_state(HealthState::Down, now);
    }

    /// Returns the server to service if its hold-down has expired. Returns true in that case.
    pub(crate) fn release_hold_down(&mut self, now: Timestamp) -> bool {
        let is_over = self.state == HealthState::HeldDown && now >= self.held_until;
        if is_over {
            self.set_state(HealthState::Up, now);
        }
        is_over
    }

    /// Forgets the earlier outages, so that a current hold-down expires immediately.
    pub(crate) fn reset_hold_down(&mut self, now: Timestamp) {
        (self.recent_outages, self.held_until) = (0, now);
    }

    /// Returns the time at which the next check is due or the hold-down expires, whichever is earlier. The next
    /// check counts only if `may_start_check` is true.
    pub(crate) fn next_deadline(&self, may_start_check: bool) -> Option<Timestamp> {
        let held = (self.state == HealthState::HeldDown).then_some(self.held_until);
        let next = (may_start_check && !self.is_in_progress).then_some(self.next_check_at);
        [held, next].into_iter().flatten().min()
    }

    /// Returns the remaining time of the hold-down.
    pub(crate) fn remaining_hold_down(&self, now: Timestamp) -> Duration {
        self.held_until.since(now)
    }

    fn set_state(&mut self, state: HealthState, now: Timestamp) {
        (self.state, self.since) = (state, now);
    }
}
