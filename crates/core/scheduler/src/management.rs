//! Determines whether Hearth may start, stop or move a group.

use crate::LiveView;
use hearth_cib::ClusterState;
use hearth_model::graph::Management;
use hearth_types::{GroupSpec, MultipleActive, NodeName, ResourceSpec};

/// Returns the most restrictive management mode among a group's members and its node. `hearth maintenance` counts too.
pub(crate) fn management_mode(state: &ClusterState, view: &LiveView, group: &GroupSpec) -> Management {
    let node = state.assignments.get(&group.id).map(|assignment| &assignment.node);
    if state.maintenance_of(&group.id).is_some() || node.is_some_and(|node| is_in_maintenance(state, view, node)) {
        return Management::Maintenance;
    }

    let is_blocked = |member: &ResourceSpec| state.overrides.duplicates_of(&member.id, MultipleActive::Block).is_some();
    let blocked = group.resources.iter().any(is_blocked).then_some(Management::Unmanaged);
    group.resources.iter().map(|member| view.model.graph.management(member)).chain(blocked).max().unwrap_or_default()
}

/// Returns true if a node has the attribute `maintenance`, in resources.crm or in the cluster state.
pub(crate) fn is_in_maintenance(state: &ClusterState, view: &LiveView, node: &NodeName) -> bool {
    state.has_maintenance_attribute(&view.model.graph, node)
}
