//! Checks that a node of a pair never starts a resource whose data its peer has used since their last contact (R-TAKE-20,
//! R-MEM-12). The node has missed those writes, and the peer could still return with them.
//!
//! The rule does not apply with a written `unfenced_takeover yes`, or once a device or an operator could have proved that a
//! node is off.

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{OpAction, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval between two samples.
const SAMPLE_INTERVAL: Duration = ms(20);

/// Tracks when each node last used each resource that holds data.
#[derive(Clone, Debug, Default)]
pub struct StaleDataChecker {
    next_sample_at: Timestamp,
    /// The resources that hold data and have been started.
    data: BTreeSet<ResourceId>,
    used_at: BTreeMap<(usize, ResourceId), Timestamp>,
    /// True once an operator has restored an outdated disk.
    was_restored: bool,
}

impl Checker for StaleDataChecker {
    fn name(&self) -> &'static str {
        "stale data"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(Act::Restore(_)) => self.was_restored = true,
            Observation::Act(_) => self.sample(site),
            Observation::Deadline { .. } if site.now >= self.next_sample_at => self.sample(site),
            Observation::OpStarted { node, action: OpAction::Start, spec }
                if self.applies(site) && spec.holds_data() =>
            {
                self.data.insert(spec.id.clone());
                let (peer, host) = (1 - node, &site.hosts[*node]);
                let missed_at = self.used_at.get(&(peer, spec.id.clone())).filter(|at| **at > host.last_packet_at);
                if let Some(at) = missed_at.filter(|_| !site.excuses.was_started_by_hand(&spec.id)) {
                    let (name, peer, id) = (site.name(*node), site.name(peer), &spec.id);
                    reporter.report(format!("{name} starts {id}, but has missed the writes of {peer} until {at}"));
                }
            }
            _ => {}
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}

impl StaleDataChecker {
    fn applies(&self, site: &Site) -> bool {
        let can_prove_loss = site.layout.powers_off_lost_nodes() && !site.layout.null_device;
        site.hosts.len() == 2
            && !site.layout.has_consent_for_data()
            && !can_prove_loss
            && !self.was_restored
            && !site.nodes().any(|node| site.has_confirmed_off(node))
    }

    fn sample(&mut self, site: &Site) {
        self.next_sample_at = site.now + SAMPLE_INTERVAL;
        for id in &self.data {
            self.used_at.extend(site.running_on(id).into_iter().map(|node| ((node, id.clone()), site.now)));
        }
    }
}
