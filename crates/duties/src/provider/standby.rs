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
pub(super) struct Occasion {
    /// The address has not reached its owner.
    is_overdue: bool,
    /// Something else has added the address here, as cloud images do at boot.
    is_foreign: bool,
}

impl Occasion {
    pub(super) fn of(duties: &AddressDuties, id: &ResourceId) -> Occasion {
        Occasion { is_overdue: duties.overdue.contains(id), is_foreign: duties.foreign.contains(id) }
    }
}

/// Decides the pause before a standby's next query.
#[derive(Clone, Debug)]
pub(super) struct Standby {
    provider: Provider,
    pub(super) occasion: Occasion,
    pub(super) state: ProviderState,
    /// The failed queries in a row, up to three.
    errors: u32,
    /// Whether the provider has confirmed that the foreign address points here.
    pub(super) is_confirmed: bool,
}

impl Standby {
    pub(super) fn new(provider: Provider) -> Standby {
        let state = ProviderState::Standby(None);
        Standby { provider, occasion: Occasion::default(), state, errors: 0, is_confirmed: false }
    }

    pub(super) fn first_pause(&self) -> Duration {
        FIRST_QUERY_DELAY.min(self.provider.interval)
    }

    /// Handles the result of a query, and returns the pause before the next one.
    pub(super) fn on_where(&mut self, result: Result<Location, String>) -> Duration {
        let Occasion { is_overdue, is_foreign } = self.occasion;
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
