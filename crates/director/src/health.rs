//! What is known of one check: whether its server may have connections, and when it is looked at again.

use crate::balance::Pace;
use alloc::string::String;
use core::time::Duration;
use hearth_types::Timestamp;

/// After a first failure, or a first good answer, the next look follows at once: most outages are over or certain by then.
const RETRY: Duration = Duration::from_millis(200);
/// Who was up for so long has not flapped.
const STEADY: Duration = Duration::from_secs(600);
/// How long the second outage within that time keeps a server out at least; each further one doubles it.
const HOLD: Duration = Duration::from_secs(1);
const HOLD_MAX: Duration = Duration::from_secs(300);

/// Whether a server may have connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Nobody has looked yet: it may, for whoever wrote it down thinks that it runs.
    New,
    /// Nobody has looked yet, and it was out before this process began.
    Doubted,
    /// It may.
    Up,
    /// It fails.
    Down,
    /// It answers, and went out too often of late: only if nobody else is left.
    Held,
}

/// One check.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    pub(crate) state: State,
    /// Since when it is in that state.
    pub(crate) since: Timestamp,
    /// What was wrong last.
    pub(crate) reason: String,
    /// Whether an answer is waited for.
    pub(crate) is_open: bool,
    /// When it is looked at next.
    pub(crate) next_at: Timestamp,
    began_at: Timestamp,
    good_at: Option<Timestamp>,
    failures: u32,
    successes: u32,
    outages: u32,
    held_until: Timestamp,
}

impl Health {
    pub(crate) fn new(now: Timestamp) -> Health {
        Health {
            state: State::New,
            since: now,
            reason: String::new(),
            is_open: false,
            next_at: now,
            began_at: now,
            good_at: None,
            failures: 0,
            successes: 0,
            outages: 0,
            held_until: now,
        }
    }

    /// The same server with another check: what is known goes on, and it is looked at now.
    pub(crate) fn carried(&self, now: Timestamp) -> Health {
        Health { is_open: false, next_at: now, failures: 0, successes: 0, ..self.clone() }
    }

    /// A look begins.
    pub(crate) fn begin(&mut self, now: Timestamp) {
        (self.is_open, self.began_at) = (true, now);
    }

    /// A look has ended. True if the state is another one now.
    pub(crate) fn end(&mut self, now: Timestamp, pace: &Pace, verdict: Result<(), String>) -> bool {
        self.is_open = false;
        let before = self.state;
        match verdict {
            Ok(()) => self.good(now, pace),
            Err(reason) => self.bad(now, pace, reason),
        }
        let is_unsure = match self.state {
            State::Down => self.successes > 0,
            _ => self.failures > 0,
        };
        self.next_at =
            if is_unsure { now + RETRY.min(pace.every) } else { (self.began_at + pace.every).max(now + RETRY) };
        before != self.state
    }

    /// It is looked at now, if nobody is looking.
    pub(crate) fn hurry(&mut self, now: Timestamp) {
        self.next_at = self.next_at.min(now);
    }

    /// Its host has been silent since then: it goes out, unless a look has ended well since. True if it does.
    pub(crate) fn silent(&mut self, now: Timestamp, since: Timestamp, reason: &str) -> bool {
        if self.state == State::Down || self.good_at.is_some_and(|at| at >= since) {
            return false;
        }
        (self.successes, self.reason) = (0, reason.into());
        self.go_out(now);
        true
    }

    fn good(&mut self, now: Timestamp, pace: &Pace) {
        self.good_at = Some(now);
        (self.failures, self.successes) = (0, self.successes.saturating_add(1));
        match self.state {
            State::New | State::Doubted => self.become_(State::Up, now),
            State::Down if self.successes >= pace.rise && now < self.held_until => self.become_(State::Held, now),
            State::Down if self.successes >= pace.rise => self.become_(State::Up, now),
            _ => {
                self.release(now);
            }
        }
    }

    fn bad(&mut self, now: Timestamp, pace: &Pace, reason: String) {
        (self.failures, self.successes) = (self.failures.saturating_add(1), 0);
        self.reason = reason;
        if self.state != State::Down && self.failures >= pace.fall {
            self.go_out(now);
        }
    }

    fn go_out(&mut self, now: Timestamp) {
        let is_steady = self.state == State::Up && now.since(self.since) >= STEADY;
        let is_first = matches!(self.state, State::New | State::Doubted);
        self.outages = if is_steady || is_first { 0 } else { self.outages.saturating_add(1) };
        let hold = match self.outages {
            0 | 1 => Duration::ZERO,
            more => HOLD.saturating_mul(1 << (more - 2).min(16)).min(HOLD_MAX),
        };
        self.held_until = now + hold;
        self.become_(State::Down, now);
    }

    /// Ends what keeps it out once its time is over. True if it does.
    pub(crate) fn release(&mut self, now: Timestamp) -> bool {
        let is_over = self.state == State::Held && now >= self.held_until;
        if is_over {
            self.become_(State::Up, now);
        }
        is_over
    }

    /// Forgets how often it went out.
    pub(crate) fn forgive(&mut self, now: Timestamp) {
        (self.outages, self.held_until) = (0, now);
    }

    /// When something happens without an answer.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        let held = (self.state == State::Held).then_some(self.held_until);
        let next = (!self.is_open).then_some(self.next_at);
        [held, next].into_iter().flatten().min()
    }

    /// How long it is still kept out.
    pub(crate) fn held_for(&self, now: Timestamp) -> Duration {
        self.held_until.since(now)
    }

    fn become_(&mut self, state: State, now: Timestamp) {
        (self.state, self.since) = (state, now);
    }
}
