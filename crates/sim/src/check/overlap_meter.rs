//! Measures the time for which two nodes really answered for the same address, whether or not that was excused.

use crate::site::Site;
use hearth_types::{ResourceId, Timestamp};
use std::time::Duration;

/// The accumulated time with two owners of an address.
#[derive(Clone, Debug, Default)]
pub struct OverlapMeter {
    total: Duration,
}

impl OverlapMeter {
    /// Adds the overlap between now and `until`.
    pub fn on_time_passing(&mut self, site: &Site, until: Timestamp) {
        self.total += overlap_until(site, until, |_| true);
    }

    /// Returns the overlap since the beginning of the run.
    pub fn total(&self) -> Duration {
        self.total
    }
}

/// Returns the time between now and `until` for which two nodes answer for the same address. Only addresses that
/// satisfy `is_counted` are considered.
pub fn overlap_until(site: &Site, until: Timestamp, is_counted: impl Fn(&ResourceId) -> bool) -> Duration {
    if !site.has_duplicates() {
        return Duration::ZERO;
    }

    let mut end = site.now;
    for node in site.nodes() {
        for other in node + 1..site.hosts.len() {
            let (a, b) = (&site.hosts[node], &site.hosts[other]);
            let addresses = a.kernel.running.iter().filter(|(_, active)| active.spec.address().is_some());
            for (resource, _) in addresses.filter(|(id, _)| b.kernel.is_running(id) && is_counted(id)) {
                let both_answer_until = a.answers_until(resource).min(b.answers_until(resource));
                end = end.max(both_answer_until.min(until));
            }
        }
    }
    end.since(site.now)
}
