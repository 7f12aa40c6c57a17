//! Checks that an owner whose cables are all unplugged has stopped its resources, or was reset, before another node may
//! start them (docs/internals/protocol.md, section 8, item 3). A node of a pair that has lost its peer and its third machines
//! behind silent switch ports must do the same once it can know that, and must neither fence nor start anything (R-MEM-11).

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::host::WATCHDOG_INTERVAL;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{OpAction, ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time after the end of its lease that a daemon may need to remove its addresses.
const ADDRESS_REMOVAL_MARGIN: Duration = ms(100);

/// Tracks since when each node with a responsive daemon has been isolated.
#[derive(Clone, Debug, Default)]
pub struct IsolatedOwnerChecker {
    isolated_since: BTreeMap<usize, Timestamp>,
}

impl Checker for IsolatedOwnerChecker {
    fn name(&self) -> &'static str {
        "isolated owner"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        // A slow disk can hold back a command that was given earlier.
        let must_be_passive =
            |node: usize| site.must_count_as_isolated(node) && site.hosts[node].disk.is_healthy(site.now);
        match observation {
            Observation::FenceRequested { node, target } if must_be_passive(*node) => {
                reporter.report(format!("{} is isolated, and fences {}", site.name(*node), site.name(*target)));
            }
            Observation::OpStarted { node, action: OpAction::Start, spec } if must_be_passive(*node) => {
                reporter.report(format!("{} is isolated, and starts {}", site.name(*node), spec.id));
            }
            _ => {}
        }

        let (Observation::Act(Act::Start(node) | Act::Thaw(node) | Act::Resume(node) | Act::Plug { node, .. })
        | Observation::Event { node, .. }) = observation
        else {
            return;
        };
        if matches!(observation, Observation::Act(_)) || !is_isolated(site, *node) {
            self.isolated_since.remove(node);
        }
    }

    fn on_time_passing(&mut self, site: &Site, until: Timestamp, reporter: &mut ViolationReporter<'_>) {
        for node in site.nodes() {
            if !is_isolated(site, node) {
                self.isolated_since.remove(&node);
                continue;
            }

            let since = *self.isolated_since.entry(node).or_insert(site.now);
            // On the slowest permitted clock, a lease ends 5 % late.
            let limit = since + hearth_config::lease_of(site.longest_deadtime) * 106 / 100 + ADDRESS_REMOVAL_MARGIN;

            // A start that a slow disk has held back may add the address late, but its gate stays closed.
            let kernel = &site.hosts[node].kernel;
            let is_gate_open = |id: &ResourceId| kernel.gate_open_until(id, site.layout.gate) > site.now;
            let mut addresses = kernel.running.values().filter(|active| active.spec.address().is_some());
            // The daemon is not responsible for an address that was added by hand and is not in the agreed
            // configuration.
            let state = site.hosts[node].controller.as_ref().and_then(|controller| controller.cluster_state());
            let is_unmanaged = |id: &ResourceId| {
                site.excuses.was_started_by_hand(id) && state.is_some_and(|state| state.model.resource(id).is_none())
            };
            let held = addresses.find(|active| is_gate_open(&active.spec.id) && !is_unmanaged(&active.spec.id));

            self.check_watchdog(site, node, since, until, reporter);
            if let Some(active) = held.filter(|_| until > limit) {
                let (name, id) = (site.name(node), &active.spec.id);
                reporter.report(format!("{name} has been isolated since {since} and still answers for {id}"));
                self.isolated_since.insert(node, until);
            }
        }
    }
}

impl IsolatedOwnerChecker {
    /// Checks that a node with a watchdog has stopped all resources, or was reset, within the watchdog's timeout after
    /// the end of its lease (R-LEASE-6).
    fn check_watchdog(
        &mut self,
        site: &Site,
        node: usize,
        since: Timestamp,
        until: Timestamp,
        reporter: &mut ViolationReporter<'_>,
    ) {
        let Some(timeout) = site.layout.watchdog_reset_delay() else { return };
        let host = &site.hosts[node];
        // A node whose heartbeats still arrive over a serial line is not isolated.
        let has_serial_line = (0..site.layout.links.len()).any(|link| site.layout.interface(link).is_none());
        let lease_end = since + hearth_config::lease_of(site.longest_deadtime) * 106 / 100;
        let limit = lease_end + timeout + WATCHDOG_INTERVAL + ADDRESS_REMOVAL_MARGIN;
        if has_serial_line || host.reset_at.is_none() || until <= limit {
            return;
        }

        // The daemon does not know about resources that were started by hand.
        let is_known = |id: &&ResourceId| !site.excuses.started_by_hand.contains(*id);
        if let Some(id) = host.kernel.running.keys().find(is_known) {
            let name = site.name(node);
            reporter.report(format!(
                "{name} has been isolated since {since}, runs {id}, and its watchdog has not reset it"
            ));
            self.isolated_since.insert(node, until);
        }
    }
}

/// Returns true if the node's daemon is responsive, but none of its networks has a carrier, or no machine answers it.
fn is_isolated(site: &Site, node: usize) -> bool {
    let host = &site.hosts[node];
    let networks = (0..site.layout.links.len()).filter(|link| site.layout.interface(*link).is_some());
    (host.is_responsive() && networks.into_iter().all(|link| !host.carrier[link])) || site.must_count_as_isolated(node)
}
