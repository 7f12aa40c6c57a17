//! Checks the promises of the manual for node checks, hooks, providers, anycast, ping nodes, standby and `hearth
//! apply`.
//!
//! Each rule compares the real state with the promised one. A difference is an *obligation*, and must not outlast its timeout.

mod cluster;
mod node;

use super::{Checker, Observation, ViolationReporter};
use crate::layout::ms;
use crate::network::LinkQuality;
use crate::site::Site;
use hearth_types::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval between two samples.
const SAMPLE_INTERVAL: Duration = ms(100);

/// The open obligations: a description that begins with the name of the feature, and the timeout.
type OpenObligations = Vec<(String, Duration)>;

/// Tracks since when each obligation has been open.
#[derive(Clone, Debug, Default)]
pub struct ObligationChecker {
    next_sample_at: Timestamp,
    open_since: BTreeMap<String, Timestamp>,
}

impl Checker for ObligationChecker {
    fn name(&self) -> &'static str {
        "obligations"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        // Nothing is sampled while all daemons are absent, and a new daemon gets the full timeout to act.
        if matches!(observation, Observation::Event { event, .. } if event.name == "started") {
            self.open_since.clear();
        }

        // A fault or command is observed before it takes effect. Sampling at that moment ensures that the state between
        // two faults is never missed.
        let is_due = match observation {
            Observation::Act(_) => true,
            Observation::Deadline { .. } => site.now >= self.next_sample_at,
            _ => false,
        };
        if !is_due {
            return;
        }
        self.next_sample_at = site.now + SAMPLE_INTERVAL;

        let open = open_obligations(site);
        self.open_since.retain(|tracked, _| open.iter().any(|(text, _)| text == tracked));
        for (text, timeout) in open {
            let since = self.open_since.entry(text.clone()).or_insert(site.now);
            if site.now.since(*since) > timeout {
                reporter.report(format!("{text}, since {since}"));
                *since = site.now;
            }
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}

/// Returns the description of an open obligation, if there is one.
pub(crate) fn unmet_obligation(site: &Site) -> Option<String> {
    open_obligations(site).pop().map(|(text, _)| text)
}

fn open_obligations(site: &Site) -> OpenObligations {
    let mut open = Vec::new();
    if site.layout.has_duties() {
        site.nodes().for_each(|node| node::check_node_obligations(site, node, &mut open));
    }
    if (site.layout.has_duties() || site.layout.has_ping_nodes()) && is_cluster_stable(site) {
        cluster::check_cluster_obligations(site, &mut open);
    }
    open
}

/// Returns true if a node's daemon is running, and neither its disk nor its agents hold it up.
pub(super) fn is_node_healthy(site: &Site, node: usize) -> bool {
    let host = &site.hosts[node];
    let has_good_agents = host.agents.failure_permille == 0 && host.agents.faults.is_empty();
    host.is_responsive() && has_good_agents && host.disk.is_healthy(site.now) && !site.is_outdated(node)
}

/// Returns true if all nodes are healthy members of the same epoch, and their network has no faults.
pub(super) fn is_cluster_stable(site: &Site) -> bool {
    let epoch = |node: usize| {
        let announced = site.hosts[node].announced.as_ref();
        announced.filter(|announced| announced.is_member).map(|announced| &announced.epoch)
    };
    let is_connected = |node: usize| {
        let host = &site.hosts[node];
        let has_links = host.has_working_ports() && !host.drops_heartbeats && !host.port_taken;
        has_links && host.pending_resets == 0 && host.uses_wrong_key == site.hosts[0].uses_wrong_key
    };
    let is_member = |node: usize| epoch(node).is_some() && epoch(node) == epoch(0) && !site.is_shutting_down(node);

    site.nodes().all(|node| is_node_healthy(site, node) && is_connected(node) && is_member(node))
        && site.network.cut.is_empty()
        && site.network.quality.iter().all(|quality| *quality == LinkQuality::GOOD)
        && !site.excuses.is_active()
        && !site.excuses.had_duplicate
        && site.layout.changing_node.is_none()
}
