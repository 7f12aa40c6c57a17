//! Actions that a node must not take yet: a start before its required check has passed, a second instance of a stateless
//! service in a steady cluster, and a request for an address that belongs to a successor.

use super::obligations::is_steady;
use super::{Blame, Checker, Seen};
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{OpAction, ResourceSpec, Timestamp};
use std::time::Duration;

/// A node that returns stops a stateless service within this time.
const REJOINED_WITHIN: Duration = ms(3000);

/// Tracks since when the cluster has been steady.
#[derive(Clone, Debug, Default)]
pub struct Premature {
    next_at: Timestamp,
    unsteady_at: Timestamp,
}

impl Checker for Premature {
    fn name(&self) -> &'static str {
        "premature"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        match seen {
            Seen::Act(_) => self.sample(site),
            Seen::Deadline { .. } if site.now >= self.next_at => self.sample(site),
            Seen::OpStarted { node, action: OpAction::Start, spec } if !site.excuse.misleads(&spec.id) => {
                self.sample(site);
                self.check_stateless(site, *node, spec, blame);
                check_needs(site, *node, spec, blame);
            }
            Seen::AddressRequested { node, resource } if !site.excuse.addresses && !site.excuse.misleads(resource) => {
                let serves = |node: usize| site.machines[node].answers_until(resource) > site.now;
                if let Some(successor) = site.nodes().find(|other| serves(*other)).filter(|_| !serves(*node)) {
                    let (name, successor) = (site.name(*node), site.name(successor));
                    blame.that(format!("provider: {name} requests {resource}, which {successor} is serving"));
                }
            }
            _ => {}
        }
    }

    fn sees_inputs(&self) -> bool {
        true
    }
}

impl Premature {
    fn sample(&mut self, site: &Site) {
        self.next_at = site.now + ms(100);
        if !is_steady(site) {
            self.unsteady_at = site.now;
        }
    }

    /// A planned move stops a stateless service first.
    fn check_stateless(&self, site: &Site, node: usize, spec: &ResourceSpec, blame: &mut Blame<'_>) {
        let other = site.running_on(&spec.id).into_iter().find(|other| *other != node);
        if let Some(other) = other.filter(|_| site.now.since(self.unsteady_at) > REJOINED_WITHIN)
            && site.is_stateless(&spec.id)
            && !site.failed_agents.contains(&spec.id)
        {
            blame.that(format!("stateless: {} starts {} while {} runs it", site.name(node), spec.id, site.name(other)));
        }
    }
}

/// A new daemon starts a group only after its required checks have passed.
fn check_needs(site: &Site, node: usize, spec: &ResourceSpec, blame: &mut Blame<'_>) {
    let machine = &site.machines[node];
    let Some(controller) = machine.controller.as_ref() else { return };
    let (own, agreed) = controller.resource_files();
    let config = controller.config();
    let Some((group, _)) = config.resources.resource(&spec.id).filter(|_| agreed == Some(own)) else { return };
    // Putting back an address that was running under the previous daemon is no start of the group.
    if group.resources.iter().any(|member| machine.kernel.runs(&member.id)) {
        return;
    }
    for check in config.model.graph.checks().get(&group.id).into_iter().flatten().filter(|check| check.is_required) {
        if machine.programs.failing_checks.get(&check.attribute).is_some_and(|since| *since <= machine.started_at) {
            blame.that(format!("needs: {} starts {}, but the check has never passed", site.name(node), spec.id));
        }
    }
}
