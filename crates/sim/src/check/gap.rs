//! Measures the outage that clients see: the time for which no node answered for an address.

use crate::site::Site;
use hearth_types::{ResourceId, Timestamp};
use std::time::Duration;

/// The gaps in the service of one address.
#[derive(Clone, Debug, Default)]
pub struct GapMeter {
    address: Option<ResourceId>,
    served_until: Timestamp,
    longest_gap: Duration,
}

impl GapMeter {
    /// Returns true if an address is being measured.
    pub fn is_measuring(&self) -> bool {
        self.address.is_some()
    }

    /// Starts a new measurement of this address.
    pub fn start(&mut self, now: Timestamp, resource: ResourceId) {
        *self = GapMeter { address: Some(resource), served_until: now, longest_gap: Duration::ZERO };
    }

    /// Accounts for the interval from now to `until`.
    pub fn on_time_passing(&mut self, site: &Site, until: Timestamp) {
        let Some(resource) = &self.address else { return };
        let end = site.hosts.iter().map(|host| host.answers_until(resource)).max().unwrap_or_default();
        if end > site.now {
            self.longest_gap = self.longest_gap.max(site.now.since(self.served_until));
            self.served_until = end.min(until).max(self.served_until);
        }
    }

    /// Returns the longest gap, including one that has not ended yet.
    pub fn longest_gap(&self, now: Timestamp) -> Duration {
        self.longest_gap.max(now.since(self.served_until))
    }
}
