//! Compares the actual state of each group with its desired state. The status, `/health` and the metrics all use the
//! result.

use crate::cluster::Cluster;
use hearth_api::{GroupHealth, GroupView, RunState};
use hearth_cib::ClusterState;
use hearth_scheduler::{Demand, Plan};
use hearth_types::GroupSpec;
use std::collections::BTreeSet;

/// Fills in the health of all groups. `views` and the plan's placements are in the order of the cluster state.
pub(super) fn assess_group_health(cluster: &Cluster, state: &ClusterState, plan: &Plan, views: &mut [GroupView]) {
    let groups = || state.model.groups.iter().zip(&*views);
    let individual: Vec<GroupHealth> = groups()
        .zip(&plan.placements)
        .map(|((group, view), placement)| individual_health(cluster, state, group, view, placement.demand))
        .collect();
    let running: BTreeSet<_> = groups()
        .filter(|(_, view)| view.state == RunState::Started)
        .filter_map(|(group, _)| group.clone_role())
        .collect();

    for (index, (group, view)) in state.model.groups.iter().zip(views).enumerate() {
        view.health = Some(match individual[index] {
            GroupHealth::Failed if individual[root_cause_group(state, plan, index)] == GroupHealth::Changing => {
                GroupHealth::Changing
            }
            GroupHealth::Failed if group.clone_role().is_some_and(|role| running.contains(&role)) => {
                GroupHealth::Degraded
            }
            health => health,
        });
    }
}

/// Returns true if an online node has not reported the first result of a check of the group yet.
fn awaits_check(cluster: &Cluster, state: &ClusterState, group: &GroupSpec) -> bool {
    let checks = cluster.graph().checks().get(&group.id);
    let reports = |node: &&hearth_types::NodeName| {
        state.is_admitted(node)
            && !state.model.is_witness(node)
            && (*node == cluster.local() || cluster.is_reachable(node))
    };
    let mut checks = checks.into_iter().flatten();
    checks.any(|check| {
        state.node_order.iter().filter(reports).any(|node| state.attribute(node, &check.attribute).is_none())
    })
}

/// Returns the health of a group without regard to other groups.
fn individual_health(
    cluster: &Cluster,
    state: &ClusterState,
    group: &GroupSpec,
    view: &GroupView,
    demand: Demand,
) -> GroupHealth {
    let is_unmanaged = || state.maintenance_of(&group.id).is_some() || cluster.unmanaged_reason(state, group).is_some();
    let is_restarting = || group.resources.iter().any(|member| state.overrides.restarting.contains(&member.id));
    match (&view.state, demand) {
        (RunState::Started, _) if is_unmanaged() => GroupHealth::Unmanaged,
        (RunState::Started, _) => GroupHealth::Ok,
        (RunState::Starting | RunState::Stopping, _) => GroupHealth::Changing,
        (RunState::Stopped, Demand::Disabled) => GroupHealth::Disabled,
        (RunState::Stopped, Demand::Spare) => GroupHealth::Spare,
        (RunState::Stopped, _) if is_restarting() || awaits_check(cluster, state, group) => GroupHealth::Changing,
        _ => GroupHealth::Failed,
    }
}

/// Follows the predecessors that the group at `index` is waiting for, and returns the index of the last one.
pub(crate) fn root_cause_group(state: &ClusterState, plan: &Plan, index: usize) -> usize {
    let awaited = |index: &usize| state.model.group_position(plan.placements.get(*index)?.waits_for.as_ref()?);
    // The search is bounded, because order constraints may form a cycle.
    std::iter::successors(Some(index), awaited).take(plan.placements.len()).last().unwrap_or(index)
}
