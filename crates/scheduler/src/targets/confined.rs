//! Distinguishes the groups that the configuration ties to one node from those that only lack a healthy standby.

use super::facts::PlacementContext;
use crate::LiveView;
use crate::obstacles::find_obstacle;
use alloc::collections::BTreeSet;
use hearth_cib::ClusterState;
use hearth_model::Score;
use hearth_types::{GroupId, GroupSpec, NodeName};

/// Returns the groups that could not run without `node`, even if every other node were as healthy as `node` is now.
pub fn confined_groups(state: &ClusterState, view: &LiveView, node: &NodeName) -> BTreeSet<GroupId> {
    let others = || state.node_order.iter().enumerate().filter(|(_, other)| *other != node);
    let is_excluded = |group: &&GroupSpec| {
        !group.is_instance()
            && others().all(|(_, other)| {
                find_obstacle(state, view, group, other).is_some_and(|obstacle| obstacle.is_due_to_config())
            })
    };

    let mut confined: BTreeSet<GroupId> =
        state.model.groups.iter().filter(is_excluded).map(|group| group.id.clone()).collect();
    if view.model.rules.is_empty() {
        return confined;
    }

    let groups = PlacementContext::new(state, view);
    let mut engine = groups.base_engine();
    for (index, _) in others().filter(|(_, other)| !state.model.is_witness(other)) {
        engine.set_online(index);
        for (_, name, value) in state.attributes.iter().filter(|(holder, ..)| holder.node() == Some(node)) {
            engine.set_attribute(index, name, value);
        }
        for (_, member) in groups.model.primitives().filter(|(unit, _)| unit.clone.is_some()) {
            engine.set_promotion_score(&member.id.text, index, Score::new(1));
        }
    }

    for (unit, placement) in groups.model.units.iter().zip(engine.place()) {
        let instances = groups.groups_of(unit, false);
        let mut specs = instances.iter().filter_map(|id| state.model.group(id));
        let running = specs.clone().filter(|group| state.assignments.contains_key(&group.id));
        let needed = running.map(|group| state.included_members(group).len()).max().unwrap_or(1);
        if specs.next().is_some() && !placement.members.iter().any(|members| *members >= needed) {
            confined.extend(instances);
        }

        if placement.promoted.is_empty() {
            confined.extend(groups.promoted_roles(unit));
        }
    }
    confined
}
