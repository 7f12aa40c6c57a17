//! Determines which groups should be running according to the configuration and the overrides.
//!
//! The demand cannot be derived from the actual placement, because a resource that no node can run would then look
//! healthy. It is derived from a second placement on the same online nodes, which ignores all failures.

use super::Targets;
use super::facts::PlacementContext;
use crate::LiveView;
use crate::management::is_in_maintenance;
use crate::score::UnitPlacement;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use hearth_cib::ClusterState;
use hearth_model::{PlacementUnit, TargetRole};
use hearth_types::{GroupId, GroupSpec};
use serde::{Deserialize, Serialize};

/// Whether a group should be running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Demand {
    /// This number of leading members should be running. It is at least one.
    Members(usize),
    /// The group was stopped on purpose, or depends on a resource that was.
    Disabled,
    /// The group is an instance or a promoted role that its clone does not need.
    Spare,
}

/// Returns the demand for every group of the cluster state, in their order.
pub(crate) fn group_demands(state: &ClusterState, view: &LiveView, targets: &Targets) -> Vec<Demand> {
    let is_whole = |group: &GroupSpec| {
        targets.get(&group.id).is_none_or(|target| {
            let is_started = |node| group.resources.iter().all(|member| state.is_started(&member.id, node));
            target.members == group.resources.len() && target.node.as_ref().is_some_and(is_started)
        })
    };
    let reduced = match state.model.groups.iter().all(is_whole) {
        true => BTreeMap::new(),
        false => PlacementContext::new(state, view).group_demands(targets),
    };

    let demand = |group: &GroupSpec| match (state.overrides.enabled_members(group).len(), reduced.get(&group.id)) {
        (0, _) => Demand::Disabled,
        (enabled, None) => Demand::Members(enabled),
        (enabled, Some(Demand::Members(members))) => Demand::Members(enabled.min(*members)),
        (_, Some(demand)) => *demand,
    };
    state.model.groups.iter().map(demand).collect()
}

impl PlacementContext<'_> {
    /// Returns the demand for the groups of resources.crm that need not run as a whole.
    fn group_demands(&self, targets: &Targets) -> BTreeMap<GroupId, Demand> {
        let (state, mut engine) = (self.cluster_state, self.base_engine());
        for (index, node) in state.node_order.iter().enumerate() {
            let is_online = state.is_admitted(node) && self.view.is_staying(node);
            if !is_online || state.model.is_witness(node) || state.overrides.standby.contains_key(node) {
                continue;
            }
            match state.maintenance.nodes.contains_key(node) || is_in_maintenance(state, self.view, node) {
                true => engine.freeze_node(index),
                false => engine.set_online(index),
            }
        }

        let faultless = engine.place();
        (0..self.model.units.len()).for_each(|unit| engine.suspend_target_role(unit));
        let all_enabled = engine.place();

        let mut demands = BTreeMap::new();
        for (unit, (placement, enabled)) in self.model.units.iter().zip(faultless.iter().zip(&all_enabled)) {
            self.add_demands(unit, placement, enabled, targets, &mut demands);
        }
        demands
    }

    /// Adds the demands for the groups of one top-level resource. `placement` is its placement without failures, and
    /// `enabled` is its placement without failures if no resource were disabled.
    fn add_demands(
        &self,
        unit: &PlacementUnit,
        placement: &UnitPlacement,
        enabled: &UnitPlacement,
        targets: &Targets,
        demands: &mut BTreeMap<GroupId, Demand>,
    ) {
        let (instances, roles) = (self.groups_of(unit, false), self.promoted_roles(unit));
        let longest = |placement: &UnitPlacement| placement.members.iter().copied().max().unwrap_or(0);
        let members = Some(longest(placement)).filter(|members| *members < longest(enabled));
        let members = if self.view.model.rules.is_disabled(&unit.id().text) { Some(0) } else { members };
        if let Some(members) = members {
            let demand = if members == 0 { Demand::Disabled } else { Demand::Members(members) };
            demands.extend(instances.iter().chain(&roles).map(|id| (id.clone(), demand)));
        }

        if unit.clone.is_none() || members == Some(0) {
            return;
        }

        let count = placement.nodes.len().max(1);
        // Mark the surplus instances as spare. Instances that have a target node are kept first, followed by those that
        // would have one if there were no failures.
        let mut mark_spare = |groups: &[GroupId], nodes: &[usize], count: usize| {
            let is_used = |id: &GroupId| targets.get(id).is_some_and(|target| target.node.is_some());
            let existing = groups.iter().enumerate().filter(|(_, id)| self.cluster_state.model.group(id).is_some());
            let mut ranked: Vec<(usize, &GroupId)> = existing.collect();
            ranked.sort_by_key(|(index, id)| (!is_used(id), !nodes.contains(index)));
            let spare = ranked.into_iter().skip(count).filter(|(_, id)| !is_used(id));
            demands.extend(spare.map(|(_, id)| (id.clone(), Demand::Spare)));
        };
        mark_spare(&instances, &placement.nodes, count);
        mark_spare(&roles, &[], count);

        let is_demoted = unit.meta(&self.model.defaults).target == Some(TargetRole::Unpromoted);
        if is_demoted || (placement.promoted.is_empty() && !enabled.promoted.is_empty()) {
            demands.extend(roles.into_iter().map(|id| (id, Demand::Disabled)));
        }
    }
}
