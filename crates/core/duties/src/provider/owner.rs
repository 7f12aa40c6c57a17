//! The calls of the node that owns an address.

use super::ProviderCall;
use hearth_config::ProviderConfig;
use hearth_controller::{AddressDuties, ProviderState};
use hearth_types::address::AddressLocation;
use hearth_types::{ResourceId, Timestamp};
use std::time::Duration;

/// The pause before the first query after a change. Each further pause is twice as long, or more if many addresses share the
/// program.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause while an accepted request has not taken effect, for each address that shares the program.
const WAITING_PAUSE_MAX: Duration = Duration::from_secs(5);
/// The longest pause after errors while clients may not reach this node, for each address that shares the program.
const ERROR_PAUSE_MAX: Duration = Duration::from_secs(15);
/// An address is overdue after this many failed calls in a row, which take about 15 s, even if a request may take longer.
const ERRORS_UNTIL_OVERDUE: u32 = 6;
/// The maximum number of requests by a node that must yield to its unreachable peer. The first takes the address, and
/// the second corrects a request of the peer that took effect late.
const CONTESTED_REQUESTS_MAX: u32 = 2;
/// The number of query intervals for which the address must stay assigned to this node before earlier requests are
/// forgotten.
const QUIET_INTERVALS: u32 = 10;

/// The parts of [`AddressDuties`] that concern one provider. A change of any of them causes a query.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct OwnerConditions {
    must_yield: bool,
    in_maintenance: bool,
    /// A peer that returns may have requested the address while it was cut off.
    live_peers: usize,
}

impl OwnerConditions {
    pub(super) fn from_duties(duties: &AddressDuties, id: &ResourceId) -> OwnerConditions {
        let in_maintenance = duties.in_maintenance.contains(id);
        OwnerConditions { must_yield: duties.must_yield, in_maintenance, live_peers: duties.live_peers.len() }
    }
}

/// The owner's state, from which its next call and the pause before it are decided.
#[derive(Clone, Debug)]
pub(super) struct OwnerState {
    provider: ProviderConfig,
    /// The number of addresses that share the provider's rate limit, including this one.
    sharing_addresses: u32,
    conditions: OwnerConditions,
    state: ProviderState,
    pause: Duration,
    /// The number of consecutive failed calls.
    consecutive_errors: u32,
    /// The time at which the provider accepted a request that has not taken effect yet.
    requested_at: Option<Timestamp>,
    /// The number of recently accepted requests.
    accepted_requests: u32,
    /// The number of times that this node has claimed the address against an unreachable peer.
    contested_requests: u32,
    assigned_here_since: Option<Timestamp>,
    /// The time since which the address has been requested without success, not counting maintenance.
    waiting_since: Option<Timestamp>,
}

impl OwnerState {
    /// Creates the state of an owner. `is_new` is false for an address that an earlier daemon has added, and that
    /// presumably points to this node.
    pub(super) fn new(provider: ProviderConfig, sharing_addresses: u32, is_new: bool) -> OwnerState {
        OwnerState {
            provider,
            sharing_addresses,
            conditions: OwnerConditions::default(),
            state: if is_new { ProviderState::Waiting(None) } else { ProviderState::Here },
            pause: FIRST_PAUSE,
            consecutive_errors: 0,
            requested_at: None,
            accepted_requests: 0,
            contested_requests: u32::from(!is_new),
            assigned_here_since: None,
            waiting_since: None,
        }
    }

    pub(super) fn conditions(&self) -> OwnerConditions {
        self.conditions
    }

    pub(super) fn set_conditions(&mut self, conditions: OwnerConditions) {
        (self.conditions, self.pause) = (conditions, FIRST_PAUSE);
    }

    /// Returns the state to report to the controller. An address that has been waiting too long is reported as overdue.
    pub(super) fn state_to_report(&mut self, now: Timestamp) -> ProviderState {
        let (ProviderState::Waiting(error), false) = (&self.state, self.conditions.in_maintenance) else {
            self.waiting_since = None;
            return self.state.clone();
        };
        let waited = now.since(*self.waiting_since.get_or_insert(now));
        match waited >= self.provider.take_timeout || self.consecutive_errors >= ERRORS_UNTIL_OVERDUE {
            true => ProviderState::Overdue(error.clone()),
            false => self.state.clone(),
        }
    }

    pub(super) fn on_request_result(&mut self, result: Result<(), String>, now: Timestamp) -> (ProviderCall, Duration) {
        if let Err(error) = result {
            self.state = ProviderState::Waiting(Some(error));
            return (ProviderCall::Where, self.back_off(ERROR_PAUSE_MAX * self.sharing_addresses));
        }

        self.requested_at = Some(now);
        self.accepted_requests += 1;
        self.pause = FIRST_PAUSE;
        self.contested_requests = if self.conditions.must_yield { self.contested_requests + 1 } else { 1 };
        (self.state, self.consecutive_errors) = (ProviderState::Waiting(None), 0);
        (ProviderCall::Where, Duration::ZERO)
    }

    pub(super) fn on_query_result(
        &mut self,
        result: Result<AddressLocation, String>,
        now: Timestamp,
    ) -> (ProviderCall, Duration) {
        match result {
            Ok(AddressLocation::Here) => self.on_assigned_here(now),
            Ok(location) => self.on_assigned_elsewhere(location, now),
            Err(error) => self.on_query_error(error, now),
        }
    }

    fn on_assigned_here(&mut self, now: Timestamp) -> (ProviderCall, Duration) {
        if self.assigned_here_since.is_none() {
            self.pause = FIRST_PAUSE;
        }
        let is_quiet =
            now.since(*self.assigned_here_since.get_or_insert(now)) >= self.provider.interval * QUIET_INTERVALS;
        self.accepted_requests = if is_quiet { 0 } else { self.accepted_requests };
        self.contested_requests = if is_quiet || !self.conditions.must_yield { 1 } else { self.contested_requests };
        (self.state, self.consecutive_errors, self.requested_at) = (ProviderState::Here, 0, None);
        (ProviderCall::Where, self.next_pause(self.provider.interval))
    }

    fn on_assigned_elsewhere(&mut self, location: AddressLocation, now: Timestamp) -> (ProviderCall, Duration) {
        let has_moved_away = self.assigned_here_since.take().is_some();
        if !matches!(self.state, ProviderState::Waiting(_)) || self.requested_at.is_some() {
            (self.state, self.consecutive_errors) = (ProviderState::Waiting(None), 0);
        }

        if self.conditions.in_maintenance {
            return (ProviderCall::Where, self.next_pause(self.provider.interval));
        }
        if self.is_request_pending(now) {
            return (ProviderCall::Where, self.next_pause(WAITING_PAUSE_MAX * self.sharing_addresses));
        }
        if self.has_exhausted_requests() && location == AddressLocation::Elsewhere {
            self.state = ProviderState::Yielded;
            return (ProviderCall::Where, self.next_pause(self.provider.interval));
        }

        // Whatever keeps moving the address away, the corrections must not use up the provider's rate limit.
        let damping = FIRST_PAUSE * ((1 << self.accepted_requests.min(9)) / 4);
        (ProviderCall::Take, if has_moved_away { damping.min(self.provider.interval) } else { Duration::ZERO })
    }

    fn on_query_error(&mut self, error: String, now: Timestamp) -> (ProviderCall, Duration) {
        match self.state {
            ProviderState::Waiting(_) => {
                self.state = ProviderState::Waiting(Some(error));
                let may_take =
                    !self.is_request_pending(now) && !self.has_exhausted_requests() && !self.conditions.in_maintenance;
                return (
                    if may_take { ProviderCall::Take } else { ProviderCall::Where },
                    self.back_off(ERROR_PAUSE_MAX * self.sharing_addresses),
                );
            }
            // A single error is not worth an alert.
            ProviderState::Here if self.consecutive_errors > 0 => self.state = ProviderState::Unknown(error),
            _ => {}
        }
        (ProviderCall::Where, self.back_off(self.provider.interval))
    }

    fn has_exhausted_requests(&self) -> bool {
        self.conditions.must_yield && self.contested_requests >= CONTESTED_REQUESTS_MAX
    }

    /// Returns true while an accepted request may still take effect.
    ///
    /// Normally the request is repeated before its timeout, because an older request may have overwritten it between
    /// two queries. A node that must yield has only a few requests, so it waits for the full timeout.
    fn is_request_pending(&self, now: Timestamp) -> bool {
        let timeout = self.provider.take_timeout;
        let early = (timeout / 24 * (1 << self.accepted_requests.min(5))).min(timeout);
        let repeat_after = if self.conditions.must_yield { timeout } else { early };
        self.requested_at.is_some_and(|at| now.since(at) < repeat_after)
    }

    fn next_pause(&mut self, max_pause: Duration) -> Duration {
        let pause = self.pause.min(max_pause).min(self.provider.interval);
        self.pause = pause * (2 + self.sharing_addresses / 8);
        pause
    }

    fn back_off(&mut self, max_pause: Duration) -> Duration {
        self.consecutive_errors += 1;
        (FIRST_PAUSE * (1 << self.consecutive_errors.min(12))).min(max_pause).min(self.provider.interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_types::AddressSpec;

    const SECOND: Duration = Duration::from_secs(1);

    fn provider() -> ProviderConfig {
        let address =
            AddressSpec { ip: [192, 0, 2, 1].into(), prefix: None, interface: None, label: None, broadcast: None };
        let (word, program, args) = Default::default();
        let (interval, where_timeout, take_timeout) = (SECOND * 60, SECOND * 20, SECOND * 60);
        ProviderConfig { word, address, program, args, interval, where_timeout, take_timeout }
    }

    /// Runs nodes for an hour of virtual time, and returns their final states. Each node is given as (has just added
    /// the address, must yield). `respond` gets the time, the node and the call.
    fn simulate(
        nodes: &[(bool, bool)],
        mut respond: impl FnMut(Duration, usize, ProviderCall) -> Result<AddressLocation, String>,
    ) -> Vec<ProviderState> {
        let (provider, start) = (provider(), Timestamp::ZERO);
        let node = |&(is_new, must_yield): &(bool, bool)| {
            let conditions = OwnerConditions { must_yield, ..OwnerConditions::default() };
            let first = if is_new { ProviderCall::Take } else { ProviderCall::Where };
            (Duration::ZERO, first, OwnerState { conditions, ..OwnerState::new(provider.clone(), 1, is_new) })
        };
        let mut nodes: Vec<_> = nodes.iter().map(node).collect();
        while let Some((index, (at, call, owner))) =
            nodes.iter_mut().enumerate().filter(|(_, node)| node.0 < SECOND * 3600).min_by_key(|(_, node)| node.0)
        {
            let (result, now) = (respond(*at, index, *call), start + *at);
            let (next, pause) = match call {
                ProviderCall::Where => owner.on_query_result(result, now),
                ProviderCall::Take => owner.on_request_result(result.map(drop), now),
            };
            (*at, *call) = (*at + pause + SECOND / 10, next);
        }
        nodes.into_iter().map(|(.., owner)| owner.state).collect()
    }

    /// Harm: both sides of a split take the address from each other for as long as it lasts.
    #[test]
    fn in_a_split_the_address_moves_at_most_four_times() {
        for first_owner in [0, 1] {
            let (mut holder, mut changes) = (first_owner, 0);
            let states = simulate(&[(first_owner != 0, false), (first_owner != 1, true)], |_, node, call| {
                if call == ProviderCall::Take && std::mem::replace(&mut holder, node) != node {
                    changes += 1;
                }
                Ok(if holder == node { AddressLocation::Here } else { AddressLocation::Elsewhere })
            });
            assert_eq!(states, [ProviderState::Here, ProviderState::Yielded]);
            assert!(changes <= 4, "{changes}");
        }
    }

    /// Harm: the survivor of a pair mistakes a slow provider, or one late request of the dead node, for a live peer.
    #[test]
    fn a_slow_provider_and_a_late_request_are_no_reason_to_yield() {
        let mut arrivals = vec![(SECOND * 70, AddressLocation::Elsewhere)];
        let states = simulate(&[(true, true)], |at, _, call| {
            arrivals.extend((call == ProviderCall::Take).then_some((at + SECOND * 50, AddressLocation::Here)));
            let arrived = arrivals.iter().filter(|(due, _)| *due <= at).max_by_key(|(due, _)| *due);
            Ok(arrived.map_or(AddressLocation::Elsewhere, |(_, location)| *location))
        });
        assert_eq!((states, arrivals.len()), (vec![ProviderState::Here], 3));
    }

    /// Calls the provider for one of `sharing_addresses` addresses during an hour. Returns the number of calls, and when it was overdue.
    fn run_shared(
        sharing_addresses: u32,
        respond: impl Fn(ProviderCall) -> Result<AddressLocation, String>,
    ) -> (u32, Option<Duration>) {
        let provider = ProviderConfig { interval: SECOND * 60 * sharing_addresses.div_ceil(5), ..provider() };
        let (mut owner, start) = (OwnerState::new(provider.clone(), sharing_addresses, true), Timestamp::ZERO);
        let (mut at, mut call, mut calls, mut overdue_at) = (Duration::ZERO, ProviderCall::Take, 0, None);
        while at < SECOND * 3600 {
            if matches!(owner.state_to_report(start + at), ProviderState::Overdue(_)) {
                overdue_at.get_or_insert(at);
            }
            let (next, pause) = match call {
                ProviderCall::Where => owner.on_query_result(respond(call), start + at),
                ProviderCall::Take => owner.on_request_result(respond(call).map(drop), start + at),
            };
            (at, call, calls) = (at + pause + SECOND / 10, next, calls + 1);
        }
        (calls, overdue_at)
    }

    fn read_only(call: ProviderCall) -> Result<AddressLocation, String> {
        if call == ProviderCall::Take { Err("403".into()) } else { Ok(AddressLocation::Elsewhere) }
    }

    /// Harm: a group stays forever on a node that its clients cannot reach.
    #[test]
    fn an_address_that_does_not_arrive_becomes_overdue() {
        let overdue_after = |respond: fn(ProviderCall) -> _| run_shared(1, respond).1.map(|at| at.as_secs());
        assert_eq!(overdue_after(|_| Ok(AddressLocation::Here)), None);
        assert!(matches!(overdue_after(|_| Ok(AddressLocation::Elsewhere)), Some(60..70)));
        assert!(matches!(overdue_after(read_only), Some(15..35)));
    }

    /// Harm: routine queries for many addresses use up the rate limit that a failover needs. A query costs three requests.
    #[test]
    fn many_addresses_stay_within_a_shared_rate_limit() {
        for sharing_addresses in [1, 5, 20, 64] {
            let requests = run_shared(sharing_addresses, |_| Ok(AddressLocation::Here)).0 * sharing_addresses * 3;
            assert!(requests < 2400, "{sharing_addresses}: {requests}");
        }
    }

    /// Harm: retries keep a rate limit exhausted. Hetzner Cloud allows 3,600 requests an hour.
    #[test]
    fn failures_cost_few_requests() {
        let refused = || Err("429".to_owned());
        for (is_new, max_calls, state) in
            [(true, 300, ProviderState::Waiting(Some("429".into()))), (false, 70, ProviderState::Unknown("429".into()))]
        {
            let mut calls = Vec::new();
            let states = simulate(&[(is_new, false)], |_, _, call| {
                calls.push(call);
                refused()
            });
            assert_eq!(states, [state]);
            assert!(calls.len() < max_calls, "{}", calls.len());
            assert_eq!(calls.contains(&ProviderCall::Take), is_new, "unknown must not cause a request");
        }
    }
}
