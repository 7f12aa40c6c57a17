//! The promises of the manual for node checks, hooks, providers, anycast, ping nodes, standby and `hearth apply`.
//!
//! Each rule compares the real state with the promised one. A difference is an *obligation*, and must not outlast its timeout.

mod cluster;
mod node;

use super::{Blame, Checker, Seen};
use crate::layout::ms;
use crate::network::Quality;
use crate::site::Site;
use hearth_types::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval between two samples.
const EVERY: Duration = ms(100);

/// The open obligations: a description that begins with the name of the feature, and the timeout.
type Open = Vec<(String, Duration)>;

/// Tracks since when each obligation has been open.
#[derive(Clone, Debug, Default)]
pub struct Obligations {
    next_at: Timestamp,
    since: BTreeMap<String, Timestamp>,
}

impl Checker for Obligations {
    fn name(&self) -> &'static str {
        "obligations"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        // Nothing is sampled while all daemons are absent, and a new daemon has its own time to act.
        if matches!(seen, Seen::Event { event, .. } if event.name == "started") {
            self.since.clear();
        }
        // An act is seen before it takes effect, so no state between two acts is missed.
        let is_due = match seen {
            Seen::Act(_) => true,
            Seen::Deadline { .. } => site.now >= self.next_at,
            _ => false,
        };
        if !is_due {
            return;
        }
        self.next_at = site.now + EVERY;

        let open = open_obligations(site);
        self.since.retain(|known, _| open.iter().any(|(text, _)| text == known));
        for (text, timeout) in open {
            let since = self.since.entry(text.clone()).or_insert(site.now);
            if site.now.since(*since) > timeout {
                blame.that(format!("{text}, since {since}"));
                *since = site.now;
            }
        }
    }

    fn sees_inputs(&self) -> bool {
        true
    }
}

/// Returns the description of an open obligation, if there is one.
pub(crate) fn unmet_obligation(site: &Site) -> Option<String> {
    open_obligations(site).pop().map(|(text, _)| text)
}

fn open_obligations(site: &Site) -> Open {
    let mut open = Vec::new();
    if site.layout.has_duties() {
        site.nodes().for_each(|node| node::check(site, node, &mut open));
    }
    if (site.layout.has_duties() || site.layout.has_ping_nodes()) && is_steady(site) {
        cluster::check(site, &mut open);
    }
    open
}

/// Returns true if a node's daemon is running, and neither its disk nor its agents hold it up.
pub(super) fn is_sound(site: &Site, node: usize) -> bool {
    let machine = &site.machines[node];
    let has_good_agents = machine.agents.trouble == 0 && machine.agents.flaws.is_empty();
    machine.awake() && has_good_agents && machine.disk.works(site.now) && !site.is_outdated(node)
}

/// Returns true if all nodes are sound members of one epoch, and their network is faultless.
pub(super) fn is_steady(site: &Site) -> bool {
    let epoch = |node: usize| site.machines[node].stated.as_ref().filter(|it| it.admitted).map(|it| &it.epoch);
    let is_connected = |node: usize| {
        let machine = &site.machines[node];
        let has_links = !machine.carrier.contains(&false) && !machine.deaf && !machine.port_taken;
        has_links && machine.switching == 0 && machine.key_in_use == site.machines[0].key_in_use
    };
    let is_member = |node: usize| epoch(node).is_some() && epoch(node) == epoch(0) && !site.is_leaving(node);
    site.nodes().all(|node| is_sound(site, node) && is_connected(node) && is_member(node))
        && site.network.cut.is_empty()
        && site.network.quality.iter().all(|quality| *quality == Quality::GOOD)
        && !site.excuse.is_any()
        && !site.excuse.cloned
        && site.layout.moving.is_none()
}
