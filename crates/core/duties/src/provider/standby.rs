//! The queries of a node that does not own an address. They find an expired token before a failover needs it.

use hearth_config::ProviderConfig;
use hearth_controller::{AddressDuties, ProviderState};
use hearth_types::ResourceId;
use hearth_types::address::AddressLocation;
use std::time::Duration;

/// A standby waits this long before its first query, which leaves the provider's rate limit to the new owner.
const FIRST_QUERY_DELAY: Duration = Duration::from_secs(10);

/// The conditions that make a standby query the provider at once.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct QueryTriggers {
    /// True if the provider has not assigned the address to its owner in time.
    is_overdue: bool,
    /// True if another program has added the address on this node, as cloud images do at boot.
    is_added_externally: bool,
}

impl QueryTriggers {
    pub(super) fn from_duties(duties: &AddressDuties, id: &ResourceId) -> QueryTriggers {
        QueryTriggers {
            is_overdue: duties.overdue_addresses.contains(id),
            is_added_externally: duties.foreign_addresses.contains(id),
        }
    }
}

/// A standby's state, from which the pause before its next query is decided.
#[derive(Clone, Debug)]
pub(super) struct StandbyState {
    provider: ProviderConfig,
    pub(super) triggers: QueryTriggers,
    pub(super) state: ProviderState,
    /// The number of consecutive failed queries, up to three.
    consecutive_errors: u32,
    /// True if the provider has confirmed that the address, which another program added, is assigned to this node.
    pub(super) is_confirmed: bool,
}

impl StandbyState {
    pub(super) fn new(provider: ProviderConfig) -> StandbyState {
        let state = ProviderState::Standby(None);
        StandbyState { provider, triggers: QueryTriggers::default(), state, consecutive_errors: 0, is_confirmed: false }
    }

    pub(super) fn first_pause(&self) -> Duration {
        FIRST_QUERY_DELAY.min(self.provider.interval)
    }

    /// Handles the result of a query, and returns the pause before the next one.
    pub(super) fn on_query_result(&mut self, result: Result<AddressLocation, String>) -> Duration {
        let QueryTriggers { is_overdue, is_added_externally } = self.triggers;
        self.is_confirmed = is_added_externally && (self.is_confirmed || result == Ok(AddressLocation::Here));
        self.consecutive_errors = if result.is_err() { (self.consecutive_errors + 1).min(3) } else { 0 };
        match result {
            Ok(_) if is_overdue => self.state = ProviderState::Ready,
            Err(_) if self.consecutive_errors > 2 => {}
            // A single error is not worth an alert.
            result => self.state = ProviderState::Standby(result.err().filter(|_| self.consecutive_errors == 2)),
        }

        let is_urgent = is_overdue || (is_added_externally && !self.is_confirmed);
        match self.consecutive_errors {
            0 if !is_urgent => self.provider.standby_interval(),
            1 => self.first_pause(),
            2.. if is_urgent => self.provider.interval / 4,
            _ => self.provider.interval,
        }
    }
}
