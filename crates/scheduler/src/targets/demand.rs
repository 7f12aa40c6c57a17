//! What should be running according to the configuration and the overrides.
//!
//! This does not follow from the actual placement, or a resource that no node can run would look healthy. It comes from a
//! placement on the same online nodes without any failure.

use super::Targets;
use super::facts::Groups;
use crate::Alive;
use crate::management::is_in_maintenance;
use crate::score::Place;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use hearth_cib::Record;
use hearth_model::{Target, Unit};
use hearth_types::{GroupId, GroupSpec};
use serde::{Deserialize, Serialize};

/// Whether a group should be running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Demand {
    /// So many leading members should be running, and at least one.
    Members(usize),
    /// It was stopped on purpose, or it depends on something that was.
    Disabled,
    /// It is an instance or a promoted role that its clone does not need.
    Spare,
}

/// Returns the demand for every group of the cluster state, in their order.
pub(crate) fn demands(record: &Record, view: &Alive, targets: &Targets) -> Vec<Demand> {
    let is_whole = |group: &GroupSpec| targets.get(&group.id).is_none_or(|target| target.up == group.resources.len());
    let reduced = match record.model.groups.iter().all(is_whole) {
        true => BTreeMap::new(),
        false => Groups::new(record, view).demands(targets),
    };
    let demand = |group: &GroupSpec| match (record.overrides.enabled_members(group).len(), reduced.get(&group.id)) {
        (0, _) => Demand::Disabled,
        (enabled, None) => Demand::Members(enabled),
        (enabled, Some(Demand::Members(members))) => Demand::Members(enabled.min(*members)),
        (_, Some(demand)) => *demand,
    };
    record.model.groups.iter().map(demand).collect()
}

impl Groups<'_> {
    /// Returns the demand for the groups of resources.crm that need not run as a whole.
    fn demands(&self, targets: &Targets) -> BTreeMap<GroupId, Demand> {
        let (record, mut present) = (self.record, self.running());
        for (at, node) in record.node_order.iter().enumerate() {
            let is_online =
                record.is_admitted(node) && self.view.alive.contains(node) && !self.view.leaving.contains(node);
            if !is_online || record.model.is_witness(node) || record.overrides.standby.contains_key(node) {
                continue;
            }
            match record.maintenance.nodes.contains_key(node) || is_in_maintenance(record, self.view, node) {
                true => present.keep(at),
                false => present.open(at),
            }
        }
        let faultless = present.place();
        (0..self.model.units.len()).for_each(|unit| present.suspend_target_role(unit));
        let all_enabled = present.place();
        let mut demands = BTreeMap::new();
        for (unit, (place, enabled)) in self.model.units.iter().zip(faultless.iter().zip(&all_enabled)) {
            self.add_demands(unit, place, enabled, targets, &mut demands);
        }
        demands
    }

    /// Adds the demands of one unit. `place` is its place without faults, and `enabled` the same if nothing were disabled.
    fn add_demands(
        &self,
        unit: &Unit,
        place: &Place,
        enabled: &Place,
        targets: &Targets,
        demands: &mut BTreeMap<GroupId, Demand>,
    ) {
        let (instances, roles) = (self.all(unit, false), self.rights(unit));
        let longest = |place: &Place| place.members.iter().copied().max().unwrap_or(0);
        let members = Some(longest(place)).filter(|members| *members < longest(enabled));
        let members = if self.view.model.rules.is_off(&unit.id().text) { Some(0) } else { members };
        if let Some(members) = members {
            let demand = if members == 0 { Demand::Disabled } else { Demand::Members(members) };
            demands.extend(instances.iter().chain(&roles).map(|id| (id.clone(), demand)));
        }
        if unit.clone.is_none() || members == Some(0) {
            return;
        }
        let count = place.nodes.len().max(1);
        // The instances that are in use count first, then those that would be without the faults.
        let mut mark_spare = |groups: &[GroupId], nodes: &[usize], count: usize| {
            let is_used = |id: &GroupId| targets.get(id).is_some_and(|target| target.node.is_some());
            let known = groups.iter().enumerate().filter(|(_, id)| self.record.model.group(id).is_some());
            let mut ranked: Vec<(usize, &GroupId)> = known.collect();
            ranked.sort_by_key(|(at, id)| (!is_used(id), !nodes.contains(at)));
            let spare = ranked.into_iter().skip(count).filter(|(_, id)| !is_used(id));
            demands.extend(spare.map(|(_, id)| (id.clone(), Demand::Spare)));
        };
        mark_spare(&instances, &place.nodes, count);
        mark_spare(&roles, &[], count);
        let is_demoted = unit.meta(&self.model.defaults).target == Some(Target::Unpromoted);
        if is_demoted || (place.promoted.is_empty() && !enabled.promoted.is_empty()) {
            demands.extend(roles.into_iter().map(|id| (id, Demand::Disabled)));
        }
    }
}
