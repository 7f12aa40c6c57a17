//! Groups that the planner must leave where they are because a member is unmanaged or in maintenance.

use super::limit::Extent;
use super::{Choice, Planner};
use crate::{Alive, Cause};
use alloc::format;
use hearth_cib::Record;
use hearth_model::graph::{MAINTENANCE_ATTRIBUTE, Management};
use hearth_types::{GroupSpec, MultipleActive, NodeName, ResourceSpec};

/// Returns the most restrictive management mode among a group's members and its node. `hearth maintenance` counts too.
pub(crate) fn management(record: &Record, view: &Alive, group: &GroupSpec) -> Management {
    let node = record.assignments.get(&group.id).map(|assignment| &assignment.node);
    if record.maintenance_of(&group.id).is_some() || node.is_some_and(|node| is_in_maintenance(record, view, node)) {
        return Management::Maintenance;
    }
    let is_blocked =
        |member: &ResourceSpec| record.overrides.duplicates_of(&member.id, MultipleActive::Block).is_some();
    let blocked = group.resources.iter().any(is_blocked).then_some(Management::Unmanaged);
    group.resources.iter().map(|member| view.graph.management(member)).chain(blocked).max().unwrap_or_default()
}

/// Returns true if a node has the attribute `maintenance`, in resources.crm or in the cluster state.
pub(crate) fn is_in_maintenance(record: &Record, view: &Alive, node: &NodeName) -> bool {
    view.graph.is_node_in_maintenance(node, record.attribute(node, MAINTENANCE_ATTRIBUTE))
}

impl Planner<'_> {
    /// Assigns an unassigned group to the node where an operator has started its first members, so that they keep running
    /// there when management resumes. Returns true if it did.
    pub(super) fn adopt(&mut self, group: &GroupSpec) -> bool {
        let record = &self.record;
        let running = |node: &NodeName| {
            let runs = |it: &&ResourceSpec| record.flag(&it.id, node).is_some() && record.is_started(&it.id, node);
            group.resources.iter().take_while(runs).count()
        };
        let stays = |node: &&NodeName| self.view.alive.contains(*node) && !self.view.leaving.contains(*node);
        let mut found = record.node_order.iter().filter(stays).map(|node| (node.clone(), running(node)));
        let Some((node, members)) = found.find(|(_, members)| *members > 0) else { return false };
        let reason = group.resources.get(members).map(|next| format!("{} was not found running", next.id));
        let choice = Choice { node, cause: Cause::Placed, reason: "it was found running there".into() };
        self.set_limit(group, &Extent { members, reason }).and_then(|()| self.assign(group, choice)).is_ok()
    }
}
