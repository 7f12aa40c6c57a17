//! The queries of a node that does not own an address. They find an expired token before a failover needs it.

use hearth_config::Provider;
use hearth_controller::{AddressDuties, ProviderState};
use hearth_types::ResourceId;
use hearth_types::address::Location;
use std::time::Duration;

/// A standby waits this long before its first query, which leaves the provider's rate limit to the new owner.
const FIRST_QUERY_DELAY: Duration = Duration::from_secs(10);

/// The reasons to query at once.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct QueryTriggers {
    /// The address has not reached its owner.
    is_overdue: bool,
    /// Another program has added the address on this node, as cloud images do at boot.
    is_foreign: bool,
}

impl QueryTriggers {
    pub(super) fn from_duties(duties: &AddressDuties, id: &ResourceId) -> QueryTriggers {
        QueryTriggers { is_overdue: duties.overdue.contains(id), is_foreign: duties.foreign.contains(id) }
    }
}

/// A standby's state, from which the pause before its next query is decided.
#[derive(Clone, Debug)]
pub(super) struct StandbyState {
    provider: Provider,
    pub(super) triggers: QueryTriggers,
    pub(super) state: ProviderState,
    /// The number of consecutive failed queries, up to three.
    errors: u32,
    /// True if the provider has confirmed that the foreign address points to this node.
    pub(super) is_confirmed: bool,
}

impl StandbyState {
    pub(super) fn new(provider: Provider) -> StandbyState {
        let state = ProviderState::Standby(None);
        StandbyState { provider, triggers: QueryTriggers::default(), state, errors: 0, is_confirmed: false }
    }

    pub(super) fn first_pause(&self) -> Duration {
        FIRST_QUERY_DELAY.min(self.provider.interval)
    }

    /// Handles the result of a query, and returns the pause before the next one.
    pub(super) fn on_where(&mut self, result: Result<Location, String>) -> Duration {
        let QueryTriggers { is_overdue, is_foreign } = self.triggers;
        self.is_confirmed = is_foreign && (self.is_confirmed || result == Ok(Location::Here));
        self.errors = if result.is_err() { (self.errors + 1).min(3) } else { 0 };
        match result {
            Ok(_) if is_overdue => self.state = ProviderState::Ready,
            Err(_) if self.errors > 2 => {}
            // A single error is not worth an alert.
            result => self.state = ProviderState::Standby(result.err().filter(|_| self.errors == 2)),
        }

        let is_urgent = is_overdue || (is_foreign && !self.is_confirmed);
        match self.errors {
            0 if !is_urgent => self.provider.standby_interval(),
            1 => self.first_pause(),
            2.. if is_urgent => self.provider.interval / 4,
            _ => self.provider.interval,
        }
    }
}
