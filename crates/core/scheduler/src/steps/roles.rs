//! Keeps an instance promoted when a lower `promoted-max` removes the role under which it was promoted.

use super::Planner;
use crate::LiveView;
use alloc::collections::BTreeSet;
use hearth_cib::ClusterState;
use hearth_model::graph::{Action, Vertex};
use hearth_types::{NodeName, ResourceId, ResourceSpec};

/// Returns the promoted roles that a change has removed, and that still count against `promoted-max`.
pub(crate) fn removed_roles(state: &ClusterState) -> impl Iterator<Item = &ResourceSpec> {
    state.orphaned_resources.values().filter(|spec| spec.is_promoted_role() && state.model.resource(&spec.id).is_none())
}

/// Returns the removed roles whose instances must not be demoted, because the planner will give them a remaining role.
///
/// No log entry announces that in time, so every node derives it. `view` is called only if a role was removed.
pub fn retained_promotions(state: &ClusterState, view: impl FnOnce() -> LiveView) -> BTreeSet<ResourceId> {
    if removed_roles(state).next().is_none() {
        return BTreeSet::new();
    }

    let view = view();
    let mut planner = Planner::new(state, &view);
    planner.prepare_shared_facts(None);
    let will_succeed = |removed: &ResourceSpec, node: &NodeName| {
        planner.successor_role(removed, node).is_some_and(|role| {
            state.assignment_for(role, node).is_some()
                || planner.actions.pending(role, node, Action::Start).is_some_and(|start| start.is_possible)
        })
    };
    let is_retained = |spec: &&ResourceSpec| state.active_nodes(&spec.id).all(|node| will_succeed(spec, node));
    removed_roles(state).filter(is_retained).map(|spec| spec.id.clone()).collect()
}

impl Planner<'_> {
    /// Returns the role of the same primitive as `removed` whose target is `node`.
    pub(super) fn successor_role(&self, removed: &ResourceSpec, node: &NodeName) -> Option<&ResourceId> {
        let (model, vertex) = (&self.cluster_state.model, Vertex::from_spec(removed));
        let (group, position) = model.instances(&vertex).find(|(group, position)| {
            let target = self.targets.get(&group.id);
            target.is_some_and(|target| target.node.as_ref() == Some(node) && *position < target.members)
        })?;
        Some(&model.group(&group.id)?.resources[position].id)
    }
}
