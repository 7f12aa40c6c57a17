//! Groups that the planner must leave where they are because a member is unmanaged or in maintenance.

use super::{Choice, Planner};
use crate::{Alive, Cause};
use hearth_cib::{Record, ResourceState};
use hearth_graph::{MAINTENANCE_ATTRIBUTE, Management};
use hearth_types::{GroupSpec, NodeName};

/// Returns the most restrictive management mode among a group's members and its node. `hearth maintenance` counts too.
pub(crate) fn management(record: &Record, view: &Alive, group: &GroupSpec) -> Management {
    let node = record.assignments.get(&group.id).map(|assignment| &assignment.node);
    if record.maintenance_of(&group.id).is_some() || node.is_some_and(|node| is_in_maintenance(record, view, node)) {
        return Management::Maintenance;
    }
    group.resources.iter().map(|member| view.graph.management(member)).max().unwrap_or_default()
}

/// Returns true if a node has the attribute `maintenance`, in resources.crm or in the cluster state.
pub(crate) fn is_in_maintenance(record: &Record, view: &Alive, node: &NodeName) -> bool {
    view.graph.is_node_in_maintenance(node, record.attribute(node, MAINTENANCE_ATTRIBUTE))
}

impl Planner<'_> {
    /// Assigns an unassigned group to the node where an operator has started all of it, so that it keeps running there when
    /// management resumes. Returns true if it did.
    pub(super) fn adopt(&mut self, group: &GroupSpec) -> bool {
        let record = &self.record;
        let runs_on = |node: &&NodeName| {
            let is_started = |member: &hearth_types::ResourceSpec| {
                let state = record.states.get(&(member.id.clone(), (*node).clone()));
                record.flag(&member.id, node).is_some() && state == Some(&ResourceState::Started)
            };
            self.view.alive.contains(*node)
                && !self.view.leaving.contains(*node)
                && group.resources.iter().all(is_started)
        };
        let Some(node) = record.node_order.iter().find(runs_on).cloned() else { return false };
        self.assign(group, Choice { node, cause: Cause::Placed, reason: "it was found running there".into() }).is_ok()
    }
}
