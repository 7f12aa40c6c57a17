//! Compares the state of each group with what is wanted. Status, `/health` and the metrics all use the result.

use crate::cluster::Cluster;
use hearth_cib::Record;
use hearth_control::{GroupHealth, GroupView, RunState};
use hearth_scheduler::{Demand, Plan};
use hearth_types::GroupSpec;
use std::collections::BTreeSet;

/// Fills in the health of all groups. `views` and the plan's placements are in the order of the cluster state.
pub(super) fn assess_health(cluster: &Cluster, record: &Record, plan: &Plan, views: &mut [GroupView]) {
    let groups = || record.model.groups.iter().zip(&*views);
    let own: Vec<GroupHealth> = groups()
        .zip(&plan.placements)
        .map(|((group, view), it)| own_health(cluster, record, group, view, it.demand))
        .collect();
    let running: BTreeSet<_> =
        groups().filter(|(_, view)| view.state == RunState::Started).filter_map(|(it, _)| it.clone_role()).collect();
    for (at, (group, view)) in record.model.groups.iter().zip(views).enumerate() {
        view.health = Some(match own[at] {
            GroupHealth::Failed if own[root_cause(record, plan, at)] == GroupHealth::Changing => GroupHealth::Changing,
            GroupHealth::Failed if group.clone_role().is_some_and(|it| running.contains(&it)) => GroupHealth::Degraded,
            health => health,
        });
    }
}

/// Returns true if an online node has not reported the first result of a check of the group yet.
fn awaits_check(cluster: &Cluster, record: &Record, group: &GroupSpec) -> bool {
    let checks = cluster.graph().checks().get(&group.id).filter(|_| record.wire_version >= hearth_cib::ATTRIBUTES_FROM);
    let reports = |node: &&hearth_types::NodeName| {
        record.is_admitted(node)
            && !record.model.is_witness(node)
            && (*node == cluster.local() || cluster.is_there(node))
    };
    let mut checks = checks.into_iter().flatten();
    checks.any(|check| {
        record.node_order.iter().filter(reports).any(|node| record.attribute(node, &check.attribute).is_none())
    })
}

/// Returns the health of a group without regard to other groups.
fn own_health(cluster: &Cluster, record: &Record, group: &GroupSpec, view: &GroupView, demand: Demand) -> GroupHealth {
    let is_unmanaged = || record.maintenance_of(&group.id).is_some() || cluster.unmanaged(record, group).is_some();
    let is_restarting = || group.resources.iter().any(|member| record.overrides.restarting.contains(&member.id));
    match (&view.state, demand) {
        (RunState::Started, _) if is_unmanaged() => GroupHealth::Unmanaged,
        (RunState::Started, _) => GroupHealth::Ok,
        (RunState::Starting | RunState::Stopping, _) => GroupHealth::Changing,
        (RunState::Stopped, Demand::Disabled) => GroupHealth::Disabled,
        (RunState::Stopped, Demand::Spare) => GroupHealth::Spare,
        (RunState::Stopped, _) if is_restarting() || awaits_check(cluster, record, group) => GroupHealth::Changing,
        _ => GroupHealth::Failed,
    }
}

/// Follows the predecessors that the group at `at` is waiting for, and returns the index of the last one.
pub(crate) fn root_cause(record: &Record, plan: &Plan, at: usize) -> usize {
    let awaited = |at: &usize| record.model.position(plan.placements.get(*at)?.waits_for.as_ref()?);
    // Bounded, because orders may form a cycle.
    std::iter::successors(Some(at), awaited).take(plan.placements.len()).last().unwrap_or(at)
}
