//! Caches the inputs of a plan, so that the cost of the next plan depends on what has changed and not on the size of
//! the cluster.

use crate::eligible::tier_facts;
use crate::management::is_in_maintenance;
use crate::steps::Planner;
use crate::targets::facts::awaits_fence;
use crate::targets::{GroupTarget, PlacementTransition, Targets, compute_targets};
use crate::{LiveView, PlannedAction};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_actions::ActionGraph;
use hearth_cib::ClusterState;
use hearth_model::graph::FAILBACK_ATTRIBUTE;
use hearth_types::{GroupId, OnFail};
use serde::{Deserialize, Serialize};

/// A planner that tracks the cluster state from one plan to the next.
///
/// Only the transition in progress is serialised. The other fields are a cache, which does not affect any decision.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct IncrementalPlanner {
    transition: Option<Arc<PlacementTransition>>,
    #[serde(skip)]
    inputs: Option<(ClusterState, LiveView)>,
    #[serde(skip)]
    targets: Arc<Targets>,
    #[serde(skip)]
    actions: Arc<ActionGraph>,
    #[serde(skip)]
    is_placement_expired: bool,
}

/// The placement that resources.crm gives for one cluster state. This is the expensive part of a plan.
#[derive(Clone, Debug)]
pub struct ComputedPlacement {
    inputs: (ClusterState, LiveView),
    transition: Option<Arc<PlacementTransition>>,
    targets: Arc<Targets>,
}

impl IncrementalPlanner {
    /// Advances to this cluster state. Returns the groups whose plan may have changed, or `None` for all of them.
    pub fn advance(&mut self, state: &ClusterState, view: &LiveView) -> Option<BTreeSet<GroupId>> {
        self.advance_with(state, view, |planner| planner.placement_job(state, view)())
    }

    /// Advances the planner to the cluster state of a placement that [`IncrementalPlanner::placement_job`] has
    /// computed. Returns the groups whose plan may have changed, or `None` for all of them.
    pub fn advance_to_placement(&mut self, placement: &ComputedPlacement) -> Option<BTreeSet<GroupId>> {
        self.advance_with(&placement.inputs.0, &placement.inputs.1, |_| placement.clone())
    }

    /// Advances to a cluster state that differs from the previous one only by the planner's own actions, and keeps the
    /// placement. Returns the groups whose plan may have changed, or `None` for all of them.
    pub fn advance_keeping_placement(&mut self, state: &ClusterState, view: &LiveView) -> Option<BTreeSet<GroupId>> {
        self.advance_with(state, view, |planner| ComputedPlacement {
            inputs: (state.clone(), view.clone()),
            transition: planner.transition.clone(),
            targets: planner.targets.clone(),
        })
    }

    /// Makes the next advance compute a placement, even if nothing has changed.
    pub fn expire_placement(&mut self) {
        self.is_placement_expired = true;
    }

    /// Discards the cache, so that the next plan evaluates every group.
    pub fn clear_cache(&mut self) {
        *self = IncrementalPlanner { transition: self.transition.take(), ..IncrementalPlanner::default() };
    }

    /// Returns a function that computes the placement for this cluster state. It may be called on another thread.
    pub fn placement_job(
        &self,
        state: &ClusterState,
        view: &LiveView,
    ) -> impl FnOnce() -> ComputedPlacement + Send + use<> {
        let (earlier, inputs) = (self.transition.clone(), (state.clone(), view.clone()));
        move || {
            let (targets, transition) = compute_targets(&inputs.0, &inputs.1, earlier.as_deref());
            ComputedPlacement { inputs, transition: transition.map(Arc::new), targets: Arc::new(targets) }
        }
    }

    /// Returns true if the planner was last advanced to this cluster state and view.
    pub fn is_advanced_to(&self, state: &ClusterState, view: &LiveView) -> bool {
        let is_same = |previous: &ClusterState| (&previous.epoch, previous.applied) == (&state.epoch, state.applied);
        self.inputs.as_ref().is_some_and(|(previous, cached_view)| is_same(previous) && cached_view == view)
    }

    /// Returns true if [`IncrementalPlanner::advance`] would recompute the whole placement.
    /// [`IncrementalPlanner::placement_job`] can do that on another thread.
    pub fn needs_placement(&self, state: &ClusterState, view: &LiveView) -> bool {
        !view.model.rules.is_empty()
            && self.affected_groups(state, view).is_none_or(|groups| !self.is_placement_valid(state, view, &groups))
    }

    /// Returns the groups that are affected by the changes since the cached cluster state, or `None` if all groups are.
    fn affected_groups(&self, state: &ClusterState, view: &LiveView) -> Option<BTreeSet<GroupId>> {
        // A node that the plan itself confirms as clean becomes a candidate for every group.
        let has_confirmation = state.nodes.values().any(|node| node.unclean.is_some() && node.has_probed);
        let (previous, _) = self.inputs.as_ref().filter(|(_, cached_view)| cached_view == view && !has_confirmation)?;

        let maintenance_changed =
            |node| is_in_maintenance(state, view, node) != is_in_maintenance(previous, view, node);
        let readiness_changed =
            |node| state.attribute(node, FAILBACK_ATTRIBUTE) != previous.attribute(node, FAILBACK_ATTRIBUTE);
        if state.attributes != previous.attributes
            && state.node_order.iter().any(|node| maintenance_changed(node) || readiness_changed(node))
        {
            return None;
        }
        let is_broken = |state: &ClusterState, group| state.broken_script(group).is_some();
        let scripts_changed = || state.assignments.keys().any(|id| is_broken(state, id) != is_broken(previous, id));
        if state.attributes != previous.attributes
            && (scripts_changed()
                || !tier_facts(state).eq(tier_facts(previous))
                || crate::provider::have_provider_reports_changed(state, previous))
        {
            return None;
        }

        let mut groups = state.groups_affected_since(previous)?;
        if !view.model.graph.checks().is_empty() && state.attributes != previous.attributes {
            groups.extend(view.model.graph.checks().keys().cloned());
        }

        // With `on-fail=standby`, the failure of one group moves all groups off its node.
        (groups.is_empty() || !view.model.failure_policy.uses_response(OnFail::Standby)).then_some(groups)
    }

    fn advance_with(
        &mut self,
        state: &ClusterState,
        view: &LiveView,
        place: impl FnOnce(&IncrementalPlanner) -> ComputedPlacement,
    ) -> Option<BTreeSet<GroupId>> {
        let affected = self.affected_groups(state, view);
        let is_valid = !view.model.rules.is_empty()
            && affected.as_ref().is_some_and(|groups| self.is_placement_valid(state, view, groups));
        let placement = (!is_valid).then(|| place(self));
        self.inputs = Some((state.clone(), view.clone()));
        let renewed = placement.map(|placement| self.replace_targets(placement));

        if view.model.rules.is_empty() {
            self.actions = Arc::default();
            return affected;
        }

        let planner = Planner::with_targets(state, view, &self.targets);
        let Some(mut affected) = affected else {
            self.actions = Arc::new(planner.new_action_graph());
            return None;
        };
        affected.extend(renewed.into_iter().flatten());
        affected.extend(planner.update_action_graph(Arc::make_mut(&mut self.actions), &affected));
        Some(affected)
    }

    /// Returns the actions for these groups in the order of the model, based on the cluster state to which the planner
    /// was last advanced.
    pub fn plan_for<'a>(&self, groups: impl IntoIterator<Item = &'a GroupId>) -> Vec<PlannedAction> {
        let Some((state, view)) = &self.inputs else { return Vec::new() };
        Planner::new(state, view).run_for(groups, Some((&self.targets, &self.actions)))
    }

    /// Returns true if the cached placement is still valid: only the states of resources have changed, and the
    /// placement depends on none of them.
    fn is_placement_valid(&self, state: &ClusterState, view: &LiveView, affected: &BTreeSet<GroupId>) -> bool {
        let Some((previous, _)) = self.inputs.as_ref().filter(|_| !self.is_placement_expired) else { return false };
        // A provisional placement holds only while the awaited instance can start.
        let component_of = |id: &GroupId| self.actions.component_of(&state.model.group(id)?.resources[0].id);
        let awaited = self.targets.values().filter_map(|target| target.awaited_instance.as_ref());
        let provisional: BTreeSet<Option<usize>> = awaited.map(component_of).collect();

        let affects_placement = |id: &GroupId| {
            let mut members = state.model.group(id).into_iter().flat_map(|group| &group.resources);
            self.targets.get(id).is_some_and(|target| {
                target.is_promotable
                    || provisional.contains(&component_of(id))
                    || members.any(|member| view.model.graph.needs_predecessor_only_to_start(member))
            })
        };
        state.assignments == previous.assignments
            && state.placements == previous.placements
            && state.failures == previous.failures
            && state.attributes == previous.attributes
            && state.node_order.iter().all(|node| awaits_fence(state, node) == awaits_fence(previous, node))
            && !affected.iter().any(affects_placement)
    }

    /// Installs a new placement, and returns the groups whose target has changed.
    fn replace_targets(&mut self, placement: ComputedPlacement) -> Vec<GroupId> {
        let ComputedPlacement { transition, targets: next, .. } = placement;
        self.is_placement_expired = false;
        if Arc::ptr_eq(&next, &self.targets) {
            return Vec::new();
        }
        let has_changed = |(id, target): &(&GroupId, &GroupTarget)| {
            !self.targets.get(*id).is_some_and(|previous| previous.is_equivalent(target))
        };
        let changed = next.iter().filter(has_changed).map(|(id, _)| id.clone()).collect();

        (self.transition, self.targets) = (transition, next);
        changed
    }
}
