//! Checks that `hearthd --adopt` interrupts nothing that it finds running (R-TAKE-14).

use super::{Checker, Observation, ViolationReporter};
use crate::act::{Act, FeatureAct};
use crate::host::Host;
use crate::site::Site;
use hearth_types::{OpAction, ResourceId};
use std::collections::BTreeSet;

/// Tracks the resources that were already running when the daemons started with `--adopt`. Tracking ends at the first
/// fault or command other than a start or kill of a daemon.
#[derive(Clone, Debug, Default)]
pub struct AdoptionChecker {
    adopting_nodes: BTreeSet<usize>,
    preexisting_resources: BTreeSet<ResourceId>,
}

impl Checker for AdoptionChecker {
    fn name(&self) -> &'static str {
        "adoption"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(Act::Feature(node, FeatureAct::Adopt)) => _ = self.adopting_nodes.insert(*node),
            Observation::Act(Act::Feature(node, FeatureAct::LeaveRunning(group)))
                if self.adopting_nodes.len() == site.hosts.len() =>
            {
                let group = site.hosts[*node].config.resources.group(&group.as_str().into());
                self.preexisting_resources
                    .extend(group.into_iter().flat_map(|group| &group.resources).map(|spec| spec.id.clone()));
            }
            // `--adopt` has no effect on a daemon whose predecessor has joined the cluster.
            Observation::Event { node, event }
                if event.name == "adopt-ignored" && site.hosts[*node].incarnation > 1 =>
            {
                self.preexisting_resources.clear();
            }
            Observation::Act(Act::Start(_) | Act::Kill(_)) => {}
            Observation::Act(_) => self.preexisting_resources.clear(),
            Observation::OpStarted { node, action: action @ (OpAction::Start | OpAction::Stop), spec } => {
                // Adoption is not guaranteed if some daemon has not started yet, or has been absent for half a lease.
                let is_late = |host: &Host| {
                    let limit = site.layout.timing.lease() / 2;
                    host.incarnation == 0 || host.absent_since.is_some_and(|since| site.now.since(since) >= limit)
                };
                if site.hosts.iter().any(is_late) {
                    self.preexisting_resources.clear();
                }
                if self.preexisting_resources.contains(&spec.id) && !site.excuses.was_started_by_hand(&spec.id) {
                    reporter.report(format!("{action:?} of the running {} on {}", spec.id, site.name(*node)));
                }
            }
            _ => {}
        }
    }
}
