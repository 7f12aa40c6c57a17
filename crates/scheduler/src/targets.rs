//! Computes the target node of each group of resources.crm. Also counts the group's members that are running and whose
//! predecessors are running too.

pub(crate) mod confined;
mod demand;
pub(crate) mod facts;
mod failures;
mod orders;
mod tiers;
mod transition;

use crate::eligible::{NodeTier, TierDeficit};
use crate::management::management_mode;
use crate::score::UnitPlacement;
use crate::{Cause, LiveView};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, OVERRIDES_WIRE_VERSION, ResourceState};
use hearth_model::graph::Management;
use hearth_model::{PlacementUnit, Score};
use hearth_types::{GroupId, GroupSpec, NodeName, OnFail, ResourceSpec};

pub use demand::Demand;
pub(crate) use demand::group_demands;
pub(crate) use facts::PlacementContext;
pub(crate) use transition::PlacementTransition;

/// The node on which a group should run and the number of members that should run, with the group's progress and order
/// constraints.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupTarget {
    /// The target node, or `None` if the group should not run.
    pub(crate) node: Option<NodeName>,
    /// The index of the target node in the cluster state.
    pub(crate) node_index: Option<usize>,
    /// The score of each node, in the order of the cluster state. It is empty for a clone instance.
    pub(crate) scores: Vec<Score>,
    /// The tier of each node, in the same order, or `None` for a node that is banned anyway. The list is empty if the
    /// tiers are equal.
    pub(crate) tiers: Vec<Option<NodeTier>>,
    /// Why the group goes to the target node, if the reason is not in `scores`.
    pub(crate) move_reason: Option<(Cause, String)>,
    /// The number of leading members that should run on the target node.
    pub(crate) members: usize,
    /// The number of leading members that are running on the target node, and whose mandatory predecessors are all
    /// running.
    pub(crate) running: usize,
    /// True if the group is unmanaged or in maintenance, so that it keeps running without its predecessors.
    pub(crate) is_unmanaged: bool,
    /// True if all members allow live migration.
    pub(crate) allows_migration: bool,
    /// True if the group is running and can reach its target node by live migration (R-TAKE-11).
    pub(crate) is_migrating_live: bool,
    /// The groups that start before this one.
    pub(crate) predecessors: Vec<Predecessor>,
    /// The groups that stop before this one.
    pub(crate) dependents: Vec<Dependent>,
    /// The groups that list this one in their `predecessors`.
    pub(crate) successors: Vec<GroupId>,
    /// The groups that list this one in their `dependents`.
    pub(crate) stops_after: Vec<GroupId>,
    /// True for the instances and roles of a promotable clone, whose reports influence where it is promoted.
    pub(crate) is_promotable: bool,
    /// For a promoted role, all instances of its clone.
    pub(crate) instances: Vec<GroupId>,
}

impl GroupTarget {
    /// Updates how much of the group is running on its node, and whether it can migrate there.
    fn update_progress(&mut self, state: &ClusterState, view: &LiveView, id: &GroupId) {
        let assigned = state.assignments.get(id).map(|assignment| &assignment.node);
        self.is_unmanaged =
            state.model.group(id).is_some_and(|group| management_mode(state, view, group) != Management::Managed);

        let on_target = state.model.group(id).zip(assigned).filter(|_| assigned == self.node.as_ref());
        // An unmanaged group keeps its target when its node shuts down, but it stops all the same.
        self.running = on_target.filter(|(_, node)| !view.leaving.contains(*node)).map_or(0, |(group, node)| {
            let is_running = |member: &&ResourceSpec| match state.states.get(&(member.id.clone(), node.clone())) {
                Some(ResourceState::Failed) => view.model.failure_policy.on_fail(&member.id) == OnFail::Ignore,
                state => state == Some(&ResourceState::Started),
            };
            state.included_members(group).iter().take(self.members).take_while(is_running).count()
        });

        self.is_migrating_live = self.node.as_ref().is_some_and(|node| {
            self.allows_migration
                && self.members > 0
                && match state.migration_of(id) {
                    Some(migration) => migration.is_in_progress() && migration.to == *node,
                    None => state.check_migration(id, node).is_ok(),
                }
        });
    }

    /// Returns true if the placement depends on whether the group is running. That holds for a promotable clone, and for
    /// a group that needs a predecessor only to start.
    pub(crate) fn state_affects_placement(&self) -> bool {
        self.is_promotable
            || self.predecessors.iter().any(|predecessor| predecessor.is_mandatory && !predecessor.propagates)
    }

    /// Returns why the node with this index is in a lower tier than the chosen one.
    pub(crate) fn tier_deficit(&self, node_index: usize) -> Option<TierDeficit> {
        let tier = |node_index: usize| *self.tiers.get(node_index)?;
        tier(node_index)?.deficit(tier(self.node_index?)?)
    }

    /// Returns true if the scores allow another node than the chosen one.
    pub(crate) fn has_alternative(&self) -> bool {
        let is_open =
            |(node_index, score): (usize, &Score)| score.value() >= 0 || self.tier_deficit(node_index).is_some();
        self.scores.iter().enumerate().any(|(index, score)| Some(index) != self.node_index && is_open((index, score)))
    }

    /// Returns true if both targets lead to the same plan. The scores are only used in explanations, so they are not
    /// compared.
    pub(crate) fn is_equivalent(&self, other: &GroupTarget) -> bool {
        (&self.node, self.members, self.running, self.is_migrating_live, &self.predecessors, &self.dependents)
            == (
                &other.node,
                other.members,
                other.running,
                other.is_migrating_live,
                &other.predecessors,
                &other.dependents,
            )
    }
}

/// A predecessor of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Predecessor {
    /// The groups that can satisfy this order, of which any one is enough. Each comes with the number of its leading
    /// members that must be running.
    pub(crate) alternatives: Vec<(GroupId, usize)>,
    /// The position of the first member that waits.
    pub(crate) first_member: usize,
    /// True if the waiting group may not start without the predecessor.
    pub(crate) is_mandatory: bool,
    /// True if the waiting group may not keep running without the predecessor either. False for `symmetrical=false`.
    pub(crate) propagates: bool,
    /// Set for `require-all=false`: any predecessor with the same number is enough.
    pub(crate) choice: Option<usize>,
}

/// A group that stops before another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Dependent {
    pub(crate) group: GroupId,
    /// The position of the dependent group's first member that must stop.
    pub(crate) first_member: usize,
    /// The number of the predecessor's leading members that the dependent group needs.
    pub(crate) needed_members: usize,
    /// True if the dependent group may not run without the predecessor's members.
    pub(crate) is_mandatory: bool,
    /// True if another instance of the same clone can serve the dependent instead.
    pub(crate) has_alternative: bool,
}

pub(crate) type Targets = BTreeMap<GroupId, GroupTarget>;

/// Returns the targets of the groups that resources.crm defines, and the transition that leads to them. `earlier` is
/// the transition of the previous plan.
pub(crate) fn compute_targets(
    state: &ClusterState,
    view: &LiveView,
    earlier: Option<&PlacementTransition>,
) -> (Targets, Option<PlacementTransition>) {
    let mut targets = Targets::new();
    if view.model.rules.is_empty() {
        return (targets, None);
    }

    let groups = PlacementContext::new(state, view);
    let (placements, transition) = groups.place(earlier);
    for (unit, placement) in groups.model.units.iter().zip(placements).filter(|(unit, _)| !unit.is_fence_device()) {
        groups.add_targets(unit, placement, &mut targets);
    }

    groups.add_tiers(&mut targets);
    groups.add_orders(&mut targets);

    for (group, target) in &mut targets {
        target.update_progress(state, view, group);
    }
    let groups = targets.keys().cloned().collect();
    propagate_stops(&mut targets, groups, |_| ALL_MEMBERS);
    (targets, transition)
}

/// Updates the running members of the `changed` groups and their successors from the cluster state. Returns the groups
/// whose progress has changed.
pub(crate) fn refresh_running(
    state: &ClusterState,
    view: &LiveView,
    targets: &mut Targets,
    changed: &BTreeSet<GroupId>,
) -> Vec<GroupId> {
    let mut stack: Vec<GroupId> = changed.iter().cloned().collect();
    let mut snapshots: BTreeMap<GroupId, (usize, bool)> = BTreeMap::new();
    while let Some(id) = stack.pop() {
        let Some(target) = targets.get_mut(&id).filter(|_| !snapshots.contains_key(&id)) else { continue };
        let previous = (target.running, target.is_migrating_live);
        target.update_progress(state, view, &id);
        stack.extend(target.successors.iter().cloned());
        snapshots.insert(id, previous);
    }

    propagate_stops(targets, snapshots.keys().cloned().collect(), |_| ALL_MEMBERS);
    snapshots.retain(|id, previous| {
        targets.get(id).is_some_and(|target| (target.running, target.is_migrating_live) != *previous)
    });
    snapshots.into_keys().collect()
}

/// Counts the members that lack a mandatory predecessor as stopped. Begins with the groups in `stack`, and continues
/// with their dependents. `running` gives the number of a group's leading members that are already running, as
/// [`missing_predecessor`] needs it.
pub(crate) fn propagate_stops(targets: &mut Targets, mut stack: Vec<GroupId>, running: impl Fn(&GroupId) -> usize) {
    while let Some(id) = stack.pop() {
        let Some(target) = targets.get(&id).filter(|target| !target.is_unmanaged) else { continue };
        let first_blocked =
            missing_predecessor(target, targets, running(&id)).map(|predecessor| predecessor.first_member);
        let Some(first_member) =
            first_blocked.filter(|first_member| *first_member < target.running || target.is_migrating_live)
        else {
            continue;
        };
        stack.extend(target.successors.iter().cloned());
        if let Some(target) = targets.get_mut(&id) {
            (target.running, target.is_migrating_live) = (target.running.min(first_member), false);
        }
    }
}

/// A member count that means all members of a group.
pub(crate) const ALL_MEMBERS: usize = usize::MAX;

/// A predecessor that is not running.
#[derive(Clone, Copy)]
pub(crate) struct MissingPredecessor<'a> {
    pub(crate) group: &'a GroupId,
    /// The position of the first member that waits for it.
    pub(crate) first_member: usize,
}

/// Returns the missing predecessor that holds back the most members of a group.
///
/// The first `running` members need only the predecessors that they may not run without. The others have yet to start, and
/// also wait for predecessors that are about to start.
pub(crate) fn missing_predecessor<'a>(
    target: &'a GroupTarget,
    targets: &Targets,
    running: usize,
) -> Option<MissingPredecessor<'a>> {
    missing_predecessor_except(target, targets, running, |_, _| false)
}

/// Returns the missing predecessor that blocks the most members of a group, as [`missing_predecessor`] does. However,
/// members that are already running tolerate a missing predecessor if `is_excused` returns true for its group and the
/// number of its members that are needed.
pub(crate) fn missing_predecessor_except<'a>(
    target: &'a GroupTarget,
    targets: &Targets,
    running: usize,
    is_excused: impl Fn(&GroupId, usize) -> bool,
) -> Option<MissingPredecessor<'a>> {
    let is_unmet = |predecessor: &&Predecessor| {
        let starts = predecessor.first_member >= running;
        let is_up = |(group, needed_members): &(GroupId, usize)| {
            targets
                .get(group)
                .is_none_or(|target| target.running >= *needed_members || (target.is_migrating_live && !starts))
        };
        let will_start = |(group, needed_members): &(GroupId, usize)| {
            targets.get(group).is_some_and(|target| target.members >= *needed_members)
        };
        let applies = predecessor.propagates
            || (starts && (predecessor.is_mandatory || predecessor.alternatives.iter().any(will_start)));
        let is_tolerated = || {
            !starts && predecessor.alternatives.iter().any(|(group, needed_members)| is_excused(group, *needed_members))
        };
        applies && !predecessor.alternatives.iter().any(is_up) && !is_tolerated()
    };

    let predecessor = target.predecessors.iter().filter(is_unmet).min_by_key(|predecessor| predecessor.first_member)?;
    predecessor
        .alternatives
        .first()
        .map(|(group, _)| MissingPredecessor { group, first_member: predecessor.first_member })
}

/// Returns true if the cluster can run part of a group. With older protocol versions, a group runs as a whole or not at
/// all.
pub(crate) fn supports_partial_groups(state: &ClusterState) -> bool {
    state.wire_version >= OVERRIDES_WIRE_VERSION
}

/// Returns the number of leading members that no operator has disabled or is restarting.
pub(crate) fn permitted_members(state: &ClusterState, group: &GroupSpec) -> usize {
    let enabled = state.overrides.enabled_members(group);
    enabled.iter().take_while(|member| !state.overrides.restarting.contains(&member.id)).count()
}

impl PlacementContext<'_> {
    /// Returns the target of a group on a node, where the placement runs `placed` members of its unit.
    fn target_on_node(
        &self,
        unit: &PlacementUnit,
        id: &GroupId,
        node_index: Option<usize>,
        placed: usize,
    ) -> GroupTarget {
        // The cluster state may be newer than this node's file and have more members.
        let is_whole = placed >= unit.enabled_members(&self.model.defaults).len();
        let node_index = node_index.filter(|_| is_whole || supports_partial_groups(self.cluster_state));
        let group = self.cluster_state.model.group(id).filter(|_| node_index.is_some());
        let permitted = group.map_or(0, |group| permitted_members(self.cluster_state, group));
        let members = if is_whole { permitted } else { permitted.min(placed) };
        GroupTarget {
            node: node_index.map(|node_index| self.cluster_state.node_order[node_index].clone()),
            node_index,
            members,
            ..GroupTarget::default()
        }
    }

    /// Returns the index in `placement.nodes` for each instance of a clone. A numbered instance stays on its node if it
    /// can.
    fn instance_slots(
        &self,
        unit: &PlacementUnit,
        instances: &[GroupId],
        placement: &UnitPlacement,
    ) -> Vec<Option<usize>> {
        if !self.is_numbered(unit) {
            return (0..instances.len())
                .map(|instance| placement.nodes.iter().position(|node| *node == instance))
                .collect();
        }

        let mut free: Vec<usize> = (0..placement.nodes.len()).collect();
        let mut keep = |id: &GroupId| {
            let node = self.node_of(id)?;
            Some(free.remove(free.iter().position(|slot| placement.nodes[*slot] == node)?))
        };
        let kept: Vec<Option<usize>> = instances.iter().map(&mut keep).collect();
        let mut free = free.into_iter();
        kept.into_iter().map(|slot| slot.or_else(|| free.next())).collect()
    }

    fn add_targets(&self, unit: &PlacementUnit, placement: UnitPlacement, targets: &mut Targets) {
        if unit.clone.is_none() {
            let id = GroupId::from(unit.id().text.as_str());
            let is_live = |member| unit.meta_of(member, &self.model.defaults).migrates == Some(true);
            let allows_migration = unit.members.iter().all(is_live);
            let target = self.target_on_node(
                unit,
                &id,
                placement.nodes.first().copied(),
                placement.members.first().copied().unwrap_or(0),
            );
            targets.insert(id, GroupTarget { scores: placement.scores, allows_migration, ..target });
            return;
        }

        let (roles, instances) = (self.promoted_roles(unit), self.groups_of(unit, false));
        let is_promotable = !roles.is_empty();
        for (id, slot) in instances.iter().zip(self.instance_slots(unit, &instances, &placement)) {
            let target = self.target_on_node(
                unit,
                id,
                slot.map(|slot| placement.nodes[slot]),
                slot.map_or(0, |slot| placement.members[slot]),
            );
            targets.insert(id.clone(), GroupTarget { is_promotable, ..target });
        }

        if unit.meta(&self.model.defaults).ordered == Some(true) {
            self.order_instances(&instances, targets);
        }

        // A promoted role stays on its node if the placement promotes an instance there. An adoption can put two roles
        // on one node, in which case the first one stays.
        let mut free = placement.promoted.clone();
        let mut keep = |role: &GroupId| {
            let node = self.node_of(role)?;
            Some(free.remove(free.iter().position(|candidate| *candidate == node)?))
        };
        let kept: Vec<Option<usize>> = roles.iter().map(&mut keep).collect();
        let mut free = free.into_iter();

        for (role, kept) in roles.iter().zip(kept) {
            let target = self.target_on_node(unit, role, kept.or_else(|| free.next()), ALL_MEMBERS);
            targets.insert(
                role.clone(),
                GroupTarget { scores: placement.scores.clone(), is_promotable, instances: instances.clone(), ..target },
            );
            self.order_promoted_role(role, &instances, targets);
        }
    }
}
