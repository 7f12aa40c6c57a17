//! Checks for actions that a node must not take yet: a start before its required check has passed, a second instance of
//! a stateless service in a steady cluster, and a request for an address that belongs to a successor.

use super::obligations::is_cluster_stable;
use super::{Checker, Observation, ViolationReporter};
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{OpAction, ResourceSpec, Timestamp};
use std::time::Duration;

/// The time within which a rejoining node must stop its duplicate instance of a stateless service.
const REJOIN_TIMEOUT: Duration = ms(3000);

/// Tracks since when the cluster has been steady.
#[derive(Clone, Debug, Default)]
pub struct PrematureActionChecker {
    next_sample_at: Timestamp,
    unsteady_at: Timestamp,
}

impl Checker for PrematureActionChecker {
    fn name(&self) -> &'static str {
        "premature"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(_) => self.sample_stability(site),
            Observation::Deadline { .. } if site.now >= self.next_sample_at => self.sample_stability(site),
            Observation::OpStarted { node, action: OpAction::Start, spec }
                if !site.excuses.may_be_misreported(&spec.id) =>
            {
                self.sample_stability(site);
                self.check_stateless(site, *node, spec, reporter);
                check_needs(site, *node, spec, reporter);
            }
            Observation::AddressRequested { node, resource }
                if !site.excuses.allows_two_addresses && !site.excuses.may_be_misreported(resource) =>
            {
                let serves = |node: usize| site.hosts[node].answers_until(resource) > site.now;
                if let Some(successor) = site.nodes().find(|other| serves(*other)).filter(|_| !serves(*node)) {
                    let (name, successor) = (site.name(*node), site.name(successor));
                    reporter.report(format!("provider: {name} requests {resource}, which {successor} is serving"));
                }
            }
            _ => {}
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}

impl PrematureActionChecker {
    fn sample_stability(&mut self, site: &Site) {
        self.next_sample_at = site.now + ms(100);
        if !is_cluster_stable(site) {
            self.unsteady_at = site.now;
        }
    }

    /// Checks that a planned move stops a stateless service before it starts the new instance.
    fn check_stateless(&self, site: &Site, node: usize, spec: &ResourceSpec, reporter: &mut ViolationReporter<'_>) {
        let other = site.running_on(&spec.id).into_iter().find(|other| *other != node);
        if let Some(other) = other.filter(|_| site.now.since(self.unsteady_at) > REJOIN_TIMEOUT)
            && site.is_stateless(&spec.id)
            && !site.failed_agents.contains(&spec.id)
        {
            reporter.report(format!(
                "stateless: {} starts {} while {} runs it",
                site.name(node),
                spec.id,
                site.name(other)
            ));
        }
    }
}

/// Checks that a new daemon starts a group only after its required checks have passed.
fn check_needs(site: &Site, node: usize, spec: &ResourceSpec, reporter: &mut ViolationReporter<'_>) {
    let host = &site.hosts[node];
    let Some(controller) = host.controller.as_ref() else { return };
    let (local, agreed) = controller.resource_digests();
    let config = controller.config();
    let Some((group, _)) = config.resources.resource(&spec.id).filter(|_| agreed == Some(local)) else { return };

    // Restoring an address that was running under the previous daemon does not count as a start of the group.
    if group.resources.iter().any(|member| host.kernel.is_running(&member.id)) {
        return;
    }

    for check in config.model.graph.checks().get(&group.id).into_iter().flatten().filter(|check| check.is_required) {
        if host.programs.failing_checks.get(&check.attribute).is_some_and(|since| *since <= host.started_at) {
            reporter.report(format!("needs: {} starts {}, but the check has never passed", site.name(node), spec.id));
        }
    }
}
