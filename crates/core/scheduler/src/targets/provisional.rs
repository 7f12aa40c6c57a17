//! Keeps resources where they are while promotion scores are missing only because their instances are starting, or their
//! nodes are joining.
//!
//! A placement from such scores would be revised a moment later, after it has stopped healthy services. No failover is delayed,
//! because a promotion waits for the same instances anyway.

use super::facts::{PlacementContext, promotion_score};
use super::{PlacementTransition, Targets};
use crate::score::ScoringEngine;
use crate::steps::Planner;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_actions::ActionGraph;
use hearth_cib::ResourceState;
use hearth_model::PlacementUnit;
use hearth_model::graph::Action;
use hearth_types::{GroupId, NodeName, ResourceId, ResourceSpec};

/// The stickiness of each member while a promotion is undecided. It outweighs any usual preference, but never a ban.
const PROVISIONAL_STICKINESS: i32 = 100_000;

impl PlacementContext<'_> {
    /// Returns targets that keep the present promotions of the clones with starting instances, if they stop only part of
    /// what `scored` stops. If they stop something else, the targets only postpone the moves for a preference or for the load.
    /// `pending` is the transition to `scored`, and `earlier` is that of the previous plan.
    pub(super) fn provisional_targets(
        &self,
        (scored, pending): &(Targets, Option<PlacementTransition>),
        earlier: Option<&PlacementTransition>,
    ) -> Option<(Targets, Option<PlacementTransition>)> {
        let (units, displaced) = (&self.model.units, self.displaced_groups(scored));
        let is_incomplete = |unit: &usize| {
            let has_unstarted = || self.unstarted_members(&units[*unit], scored).next().is_some();
            !displaced.is_empty() && (has_unstarted() || self.awaits_probe(&units[*unit], scored))
        };
        let mut undecided: Vec<usize> = (0..units.len()).filter(is_incomplete).collect();

        // A move in progress may be the reason why the instances are restarting. If it were cancelled, it would begin again as
        // soon as they are running.
        let departures = |transition: Option<&PlacementTransition>| {
            transition.filter(|_| !undecided.is_empty()).map(|it| it.departures(&self.positions)).unwrap_or_default()
        };
        let moving_units = &Vec::from_iter(&departures(earlier) & &departures(pending.as_ref()))[..];

        let mut keeps_promotions = true;
        while !undecided.is_empty() {
            let context = PlacementContext {
                undecided_clones: &undecided,
                keeps_promotions,
                suspends_balancing: true,
                moving_units,
                ..self.clone()
            };
            let (mut targets, transition) = context.targets(earlier);
            self.withhold_speculative_starts(scored, &mut targets);
            for unit in undecided.iter().filter(|_| keeps_promotions) {
                self.withhold_unscored_roles(&units[*unit], &mut targets);
            }
            let remaining = transition.as_ref().map(|it| it.departures(&self.positions)).unwrap_or_default();
            let cancels_move = moving_units.iter().any(|unit| !remaining.contains(unit));
            let still_displaced = self.displaced_groups(&targets);
            let is_harmful = cancels_move || !still_displaced.is_subset(&displaced);
            if is_harmful && core::mem::take(&mut keeps_promotions) {
                continue;
            }
            if is_harmful || still_displaced == displaced {
                return None;
            }

            let targets = Arc::new(targets);
            let actions = Planner::with_targets(self.cluster_state, self.view, &targets).new_action_graph();
            let awaited = |unit: &usize| {
                let instance = self.starting_instance(&units[*unit], &targets, &actions);
                (instance.is_some() || self.awaits_probe(&units[*unit], scored)).then_some((*unit, instance))
            };
            let awaited: Vec<(usize, Option<GroupId>)> = undecided.iter().filter_map(awaited).collect();
            if awaited.len() < undecided.len() {
                undecided = awaited.into_iter().map(|(unit, _)| unit).collect();
                continue;
            }

            let mut targets = Arc::unwrap_or_clone(targets);
            for (unit, instance) in awaited.into_iter().filter(|_| keeps_promotions) {
                for role in self.promoted_roles(&units[unit]) {
                    targets.entry(role).and_modify(|target| target.awaited_instance.clone_from(&instance));
                }
            }
            return Some((targets, transition));
        }
        None
    }

    /// Keeps the undecided clones, and the resources that are connected with them, from moving for a mere preference. The score
    /// that is missing may outweigh that preference, or lead to a promotion that bans the preferred node.
    pub(super) fn postpone_preferred_moves(&self, engine: &mut ScoringEngine<'_>) {
        if !self.undecided_clones.is_empty() {
            let related = self.resting_units().filter(self.relation_to(self.undecided_clones));
            related.for_each(|unit| engine.raise_stickiness(unit, PROVISIONAL_STICKINESS));
        }
    }

    /// Returns the top-level resources whose moves have not begun.
    pub(super) fn resting_units(&self) -> impl Iterator<Item = usize> {
        (0..self.model.units.len()).filter(|unit| !self.moving_units.contains(unit))
    }

    /// Returns true if an instance is starting or restarting, and has not failed.
    pub(super) fn is_instance_starting(&self, unit: &PlacementUnit, node: &NodeName) -> bool {
        let group = self.cluster_state.model.group(&self.group_on(unit, node));
        let members = group.map_or(&[][..], |group| self.cluster_state.overrides.enabled_members(group));
        members.iter().any(|member| !self.is_up(member, node))
            && !members.iter().any(|member| self.has_failed(member, node))
    }

    /// Returns true if an instance of a promotable clone has failed, or if a primary has lost its promotion score to another
    /// instance. A failing monitor withdraws the score before it exits.
    pub(super) fn is_promotable_recovering(&self, unit: &PlacementUnit) -> bool {
        let roles = if unit.clone.is_some() { self.promoted_roles(unit) } else { Vec::new() };
        if roles.is_empty() {
            return false;
        }

        let state = self.cluster_state;
        let members = |id: &GroupId| state.model.group(id).into_iter().flat_map(|group| &group.resources);
        let has_failed =
            |member: &ResourceSpec| state.active_nodes(&member.id).any(|node| self.has_failed(member, node));
        let is_outscored = |role: &ResourceSpec| {
            let has_score = |node: &NodeName| promotion_score(state, self.model, role.primitive(), node).is_some();
            !state.active_nodes(&role.id).all(has_score) && state.node_order.iter().any(has_score)
        };
        roles.iter().flat_map(members).any(is_outscored)
            || self.groups_of(unit, false).iter().flat_map(members).any(has_failed)
    }

    fn is_up(&self, member: &ResourceSpec, node: &NodeName) -> bool {
        self.cluster_state.assignment_for(&member.id, node).is_some() && self.cluster_state.is_started(&member.id, node)
    }

    fn has_failed(&self, member: &ResourceSpec, node: &NodeName) -> bool {
        let reported = self.cluster_state.states.get(&(member.id.clone(), node.clone()));
        matches!(reported, Some(ResourceState::Failed | ResourceState::Unknown | ResourceState::Blocked))
    }

    /// Returns the groups that must leave their nodes to reach `targets`.
    fn displaced_groups(&self, targets: &Targets) -> BTreeSet<&GroupId> {
        let must_leave = |id, node| targets.get(id).is_some_and(|target| target.node.as_ref() != Some(node));
        self.cluster_state.assignments.iter().filter(|(id, now)| must_leave(*id, &now.node)).map(|(id, _)| id).collect()
    }

    /// Returns the members of a promotable clone's instances that have a node, and have neither started nor failed there.
    fn unstarted_members<'b>(
        &'b self,
        unit: &'b PlacementUnit,
        targets: &'b Targets,
    ) -> impl Iterator<Item = (&'b GroupId, &'b ResourceId, &'b NodeName)> {
        let state = self.cluster_state;
        let instances = self.groups_of(unit, false).into_iter().filter_map(move |id| {
            let target = targets.get(&id).filter(|target| target.is_promotable)?;
            let node = target.node.as_ref().or_else(|| Some(&state.assignments.get(&id)?.node))?;
            Some((state.model.group(&id).filter(|_| self.is_instance_starting(unit, node))?, node))
        });
        instances.flat_map(|(group, node)| group.resources.iter().map(move |member| (&group.id, &member.id, node)))
    }

    /// Returns true if a promotion in `targets` must wait for a joining node, whose instance may get the best score.
    fn awaits_probe(&self, unit: &PlacementUnit, targets: &Targets) -> bool {
        let state = self.cluster_state;
        let is_pending = |role: &&GroupId| {
            !state.assignments.contains_key(*role) && targets.get(*role).is_some_and(|target| target.node.is_some())
        };
        let role = self.promoted_roles(unit).iter().find(is_pending).and_then(|role| state.model.group(role));
        role.is_some_and(|role| Planner::new(state, self.view).awaited_joining_node(role).is_some())
    }

    /// Returns an instance of a promotable clone whose start will happen.
    fn starting_instance(&self, unit: &PlacementUnit, targets: &Targets, actions: &ActionGraph) -> Option<GroupId> {
        let will_start = |id, node| actions.pending(id, node, Action::Start).is_some_and(|start| start.is_possible);
        let (group, ..) = self.unstarted_members(unit, targets).find(|(_, id, node)| will_start(id, node))?;
        Some(group.clone())
    }

    /// Keeps groups from starting if they can run only once a missing score appears, because the start might have to be undone.
    fn withhold_speculative_starts(&self, scored: &Targets, targets: &mut Targets) {
        for (id, unplaced) in scored.iter().filter(|(_, target)| target.node.is_none()) {
            if targets.get(id).is_some_and(|target| target.node_index != self.node_of(id)) {
                targets.insert(id.clone(), unplaced.clone());
            }
        }
    }

    /// Suspends the roles whose instances have no score. Their nodes would otherwise promote them right after the start,
    /// whatever their agents then say about the data.
    fn withhold_unscored_roles(&self, unit: &PlacementUnit, targets: &mut Targets) {
        let is_scored = |node: &NodeName| {
            let mut scores = unit
                .members
                .iter()
                .map(|member| promotion_score(self.cluster_state, self.model, &member.id.text, node));
            self.is_running_or_restarting(&self.group_on(unit, node), node) && scores.any(|score| score.is_some())
        };
        for role in self.promoted_roles(unit) {
            if let Some(target) = targets.get_mut(&role)
                && target.node.as_ref().is_some_and(|node| self.is_instance_starting(unit, node) && !is_scored(node))
            {
                target.members = 0;
            }
        }
    }
}
