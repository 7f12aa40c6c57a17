//! Computes the target node of each group of resources.crm, and how many of its members should run there.

mod demand;
pub(crate) mod facts;
mod failures;
mod provisional;
mod relations;
mod restriction;
mod tiers;
mod transition;

use crate::eligible::{NodeTier, TierDeficit};
use crate::score::UnitPlacement;
use crate::steps::roles::removed_roles;
use crate::{Cause, LiveView};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::ClusterState;
use hearth_model::{PlacementUnit, Score};
use hearth_types::{GroupId, GroupSpec, NodeName};

pub use demand::Demand;
pub(crate) use demand::group_demands;
pub(crate) use facts::PlacementContext;
pub(crate) use transition::PlacementTransition;

/// The node on which a group should run and the number of members that should run.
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
    /// The number of leading members that should run there once the restarts that an operator has requested are over.
    pub(crate) final_members: usize,
    /// True if all members allow live migration.
    pub(crate) allows_migration: bool,
    /// True for the instances and roles of a promotable clone, whose reports influence where it is promoted.
    pub(crate) is_promotable: bool,
    /// For a promoted role, the starting instance whose promotion score the placement is waiting for.
    pub(crate) awaited_instance: Option<GroupId>,
}

impl GroupTarget {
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
        (&self.node, self.members, self.final_members) == (&other.node, other.members, other.final_members)
    }
}

pub(crate) type Targets = BTreeMap<GroupId, GroupTarget>;

/// Returns the targets of the groups that resources.crm defines, and the transition that leads to them. `earlier` is
/// the transition of the previous plan.
pub(crate) fn compute_targets(
    state: &ClusterState,
    view: &LiveView,
    earlier: Option<&PlacementTransition>,
) -> (Targets, Option<PlacementTransition>) {
    if view.model.rules.is_empty() {
        return (Targets::new(), None);
    }

    // Every node decides which promotions are retained, and only the DC knows the transition. If they disagreed, an instance
    // would stay promoted beyond `promoted-max`.
    let earlier = earlier.filter(|_| removed_roles(state).next().is_none());
    let context = PlacementContext::new(state, view);
    let scored = context.targets(earlier);
    context.provisional_targets(&scored, earlier).unwrap_or(scored)
}

/// Returns the targets that follow from the present promotion scores, even if some are still missing.
pub(crate) fn predict_targets(state: &ClusterState, view: &LiveView) -> Targets {
    if view.model.rules.is_empty() { Targets::new() } else { PlacementContext::new(state, view).targets(None).0 }
}

/// A member count that means all members of a group.
const ALL_MEMBERS: usize = usize::MAX;

/// Returns the number of leading members that no operator has disabled or is restarting.
pub(crate) fn permitted_members(state: &ClusterState, group: &GroupSpec) -> usize {
    let enabled = state.overrides.enabled_members(group);
    enabled.iter().take_while(|member| !state.overrides.restarting.contains(&member.id)).count()
}

impl PlacementContext<'_> {
    fn targets(&self, earlier: Option<&PlacementTransition>) -> (Targets, Option<PlacementTransition>) {
        let (mut targets, (placements, transition)) = (Targets::new(), self.place(earlier));
        for (unit, placement) in self.model.units.iter().zip(placements).filter(|(unit, _)| !unit.is_fence_device()) {
            self.add_targets(unit, placement, &mut targets);
        }
        self.add_tiers(&mut targets);
        (targets, transition)
    }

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
        let group = self.cluster_state.model.group(id).filter(|_| node_index.is_some());
        let permitted = group.map_or(0, |group| permitted_members(self.cluster_state, group));
        let enabled = group.map_or(0, |group| self.cluster_state.overrides.enabled_members(group).len());
        let placed = if is_whole { ALL_MEMBERS } else { placed };
        GroupTarget {
            node: node_index.map(|node_index| self.cluster_state.node_order[node_index].clone()),
            node_index,
            members: permitted.min(placed),
            final_members: enabled.min(placed),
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

        // A promoted role stays on its node if the placement promotes an instance there.
        let mut free = placement.promoted.clone();
        let mut keep = |role: &GroupId| {
            let node = self.node_of(role)?;
            Some(free.remove(free.iter().position(|candidate| *candidate == node)?))
        };
        let kept: Vec<Option<usize>> = roles.iter().map(&mut keep).collect();
        let mut free = free.into_iter();

        for (role, kept) in roles.iter().zip(kept) {
            let target = self.target_on_node(unit, role, kept.or_else(|| free.next()), ALL_MEMBERS);
            targets.insert(role.clone(), GroupTarget { scores: placement.scores.clone(), is_promotable, ..target });
        }
    }
}
