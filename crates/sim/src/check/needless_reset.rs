//! Checks that a watchdog does not reset a healthy node (R-LEASE-7). A node with a responsive daemon and no running
//! resources has nothing that it could fail to stop.

use super::{Checker, Observation, ViolationReporter};
use crate::disk::DiskMode;
use crate::host::WATCHDOG_INTERVAL;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;

/// A failed stop is retried after 5 s and may take 1 s. For that long, a daemon may believe that a resource is running
/// although it has ended.
const STOP_RETRY_TIME: Duration = ms(6500);

/// Tracks since when there has been no reason to reset each node.
#[derive(Clone, Debug, Default)]
pub struct NeedlessResetChecker {
    healthy_since: BTreeMap<usize, Timestamp>,
}

impl Checker for NeedlessResetChecker {
    fn name(&self) -> &'static str {
        "needless reset"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        let Observation::WatchdogChecked { node, resets } = observation else { return };
        let Some(timeout) = site.layout.watchdog_reset_delay() else { return };
        let host = &site.hosts[*node];
        let has_faulty_agents = host.agents.failure_permille > 0 || !host.agents.faults.is_empty();
        let since = self.healthy_since.entry(*node).or_default();

        // A node with a poison pill in its slot is reset at the request of another node.
        let has_pill = host.slot.poisoned;
        if has_pill || has_faulty_agents || host.disk.mode != DiskMode::Fast || host.disk.failed {
            *since = site.now + STOP_RETRY_TIME;
        } else if !host.is_responsive() || host.is_waking || !host.kernel.running.is_empty() {
            *since = (*since).max(site.now);
        }

        // The previous check may have come just before the daemon resumed.
        if *resets && site.now.since(*since) > timeout + WATCHDOG_INTERVAL * 2 {
            let name = site.name(*node);
            reporter.report(format!("the watchdog resets {name}, which is healthy and has run nothing since {since}"));
        }
    }
}
