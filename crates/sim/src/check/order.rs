//! Checks that the members of a group start in order and stop in reverse order. At the end of a lease, all addresses
//! stop first (docs/internals/protocol.md, section 8, item 6).

use super::{Checker, Observation, ViolationReporter};
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{OpAction, ResourceId, ResourceSpec};

/// Checks the order of starts and stops within a group. It needs no state, because the simulated kernels record when
/// each resource stopped.
#[derive(Clone, Debug, Default)]
pub struct GroupOrderChecker;

impl Checker for GroupOrderChecker {
    fn name(&self) -> &'static str {
        "order"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::OpStarted { node, action: OpAction::Start, spec } => check_start(site, *node, spec, reporter),
            Observation::OpStarted { node, action: OpAction::Stop, spec } => check_stop(site, *node, spec, reporter),
            _ => {}
        }
    }
}

/// Returns the group members before and after a resource, according to the node's own configuration files. Both lists
/// are empty if those files no longer contain the resource. A node that has also lost its cluster state knows such a
/// resource only by name, and cannot order it.
fn group_members_around(site: &Site, node: usize, id: &ResourceId) -> (Vec<ResourceSpec>, Vec<ResourceSpec>) {
    for group in &site.layout.variants[site.hosts[node].variant] {
        if let Some(index) = group.resources.iter().position(|spec| spec.id == *id) {
            return (group.resources[..index].to_vec(), group.resources[index + 1..].to_vec());
        }
    }
    (Vec::new(), Vec::new())
}

/// Returns true if the daemon may not have noticed yet that a resource has died. It finds out with the next monitor,
/// which a freeze or a hanging disk can delay.
fn may_have_missed_failure(site: &Site, node: usize, id: &ResourceId) -> bool {
    let host = &site.hosts[node];
    let stopped_at = host.kernel.stopped_at.get(id);
    let resumed_at = host.thawed_at.max(host.disk.hung_until);
    let has_died_recently = stopped_at.is_some_and(|at| site.now.since(resumed_at.max(*at)) < ms(2500));
    has_died_recently || site.excuses.may_be_misreported(id)
}

fn check_start(site: &Site, node: usize, spec: &ResourceSpec, reporter: &mut ViolationReporter<'_>) {
    // Consecutive addresses start together.
    let is_in_same_run = |other: &ResourceSpec| spec.address().is_some() && other.address().is_some();
    for predecessor in group_members_around(site, node, &spec.id).0.into_iter().rev().skip_while(is_in_same_run) {
        if !site.hosts[node].kernel.is_running(&predecessor.id) && !may_have_missed_failure(site, node, &predecessor.id)
        {
            reporter.report(format!("{} starts {} before {}", site.name(node), spec.id, predecessor.id));
        }
    }
}

fn check_stop(site: &Site, node: usize, spec: &ResourceSpec, reporter: &mut ViolationReporter<'_>) {
    let host = &site.hosts[node];
    if spec.address().is_some() || host.agents.failure_permille > 0 || !host.agents.faults.is_empty() {
        return;
    }
    for successor in group_members_around(site, node, &spec.id).1 {
        let is_stopping = host.ops.values().any(|op| op.action == OpAction::Stop && op.spec.id == successor.id);
        let is_script = successor.address().is_none();
        if is_script
            && host.kernel.is_running(&successor.id)
            && !is_stopping
            && !site.excuses.may_be_misreported(&successor.id)
        {
            reporter.report(format!("{} stops {} before {}", site.name(node), spec.id, successor.id));
        }
    }
}
