//! Caches the inputs of a plan, so that the cost of the next plan depends on what has changed and not on the size of
//! the cluster.

use crate::management::is_in_maintenance;
use crate::steps::Planner;
use crate::steps::sequence::has_sequenced_actions;
use crate::targets::{GroupTarget, PlacementTransition, Targets, compute_targets, refresh_running};
use crate::{LiveView, PlannedAction};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::ClusterState;
use hearth_model::graph::FAILBACK_ATTRIBUTE;
use hearth_types::{GroupId, OnFail};
use serde::{Deserialize, Serialize};

/// A planner that tracks the cluster state from one plan to the next.
///
/// Only the transition in progress is serialised. The other fields are a cache, which does not affect any decision.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct IncrementalPlanner {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    transition: Option<Arc<PlacementTransition>>,
    #[serde(skip)]
    inputs: Option<(ClusterState, LiveView)>,
    #[serde(skip)]
    targets: Arc<Targets>,
    /// The promoted roles that have a target node but are not assigned yet. They may be waiting for any group that is
    /// starting.
    #[serde(skip)]
    pending_promotions: Vec<GroupId>,
    /// The groups whose actions may have to wait for groups that are not their direct predecessors or dependents in
    /// `targets`.
    #[serde(skip)]
    sequenced_groups: Vec<GroupId>,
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
            && self.affected_groups(state, view).is_none_or(|groups| !self.is_placement_valid(state, &groups))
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
        if state.attributes != previous.attributes && crate::provider::have_provider_reports_changed(state, previous) {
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
            && affected.as_ref().is_some_and(|groups| self.is_placement_valid(state, groups));
        let placement = (!is_valid).then(|| place(self));
        self.inputs = Some((state.clone(), view.clone()));
        let renewed = placement.map(|placement| self.replace_targets(placement));

        let Some(mut affected) = affected else {
            let groups = state.model.groups.iter().filter(|group| has_sequenced_actions(&view.model.graph, group));
            self.sequenced_groups = groups.map(|group| group.id.clone()).collect();
            return None;
        };
        if view.model.rules.is_empty() {
            return Some(affected);
        }

        let changed =
            renewed.unwrap_or_else(|| refresh_running(state, view, Arc::make_mut(&mut self.targets), &affected));
        affected.extend(changed);

        let neighbours_of =
            |target: &GroupTarget| target.successors.iter().chain(&target.stops_after).cloned().collect::<Vec<_>>();
        let neighbours: Vec<GroupId> =
            affected.iter().filter_map(|id| self.targets.get(id)).flat_map(neighbours_of).collect();
        affected.extend(neighbours);
        self.add_recovering_dependents(state, &mut affected);

        if !affected.is_empty() {
            affected.extend(self.pending_promotions.iter().cloned());
            affected.extend(self.sequenced_groups.iter().filter(|id| !self.is_group_idle(state, id)).cloned());
        }
        Some(affected)
    }

    /// Adds the direct and indirect dependents that are assigned but not running to `affected`.
    ///
    /// They must be planned again for two reasons. Whether such a group may restart in place depends on all of its
    /// predecessors, and a predecessor that must move waits for the group to stop.
    fn add_recovering_dependents(&self, state: &ClusterState, affected: &mut BTreeSet<GroupId>) {
        let is_recovering = |id: &&GroupId| {
            let group = state.model.group(id).filter(|_| state.assignments.contains_key(*id));
            group
                .zip(self.targets.get(*id))
                .is_some_and(|(group, target)| target.running < state.included_members(group).len())
        };

        let mut stack: Vec<GroupId> = affected.iter().filter(is_recovering).cloned().collect();
        while let Some(id) = stack.pop() {
            let dependents = self.targets.get(&id).into_iter().flat_map(|target| &target.successors);
            stack.extend(
                dependents.filter(is_recovering).filter(|dependent| affected.insert((*dependent).clone())).cloned(),
            );
        }
    }

    /// Returns true if a group has no pending start or stop.
    fn is_group_idle(&self, state: &ClusterState, id: &GroupId) -> bool {
        let Some((group, target)) = state.model.group(id).zip(self.targets.get(id)) else { return true };
        match state.assignments.get(id) {
            Some(_) => {
                target.node.is_some() && [target.running, state.included_members(group).len()] == [target.members; 2]
            }
            None => target.node.is_none(),
        }
    }

    /// Returns the actions for these groups in the order of the model, based on the cluster state to which the planner
    /// was last advanced.
    pub fn plan_for<'a>(&self, groups: impl IntoIterator<Item = &'a GroupId>) -> Vec<PlannedAction> {
        let Some((state, view)) = &self.inputs else { return Vec::new() };
        Planner::new(state, view).run_for(groups, Some(&self.targets))
    }

    /// Returns true if the cached placement is still valid: only the states of resources have changed, and the
    /// placement depends on none of them.
    fn is_placement_valid(&self, state: &ClusterState, affected: &BTreeSet<GroupId>) -> bool {
        let Some((previous, _)) = &self.inputs else { return false };
        let affects_placement = |id: &GroupId| self.targets.get(id).is_some_and(GroupTarget::state_affects_placement);
        state.assignments == previous.assignments
            && state.placements == previous.placements
            && state.failures == previous.failures
            && state.attributes == previous.attributes
            && !affected.iter().any(affects_placement)
    }

    /// Installs a new placement, and returns the groups whose target has changed.
    fn replace_targets(&mut self, placement: ComputedPlacement) -> Vec<GroupId> {
        let ComputedPlacement { inputs: (state, _), transition, targets: next } = placement;
        let has_changed = |(id, target): &(&GroupId, &GroupTarget)| {
            !self.targets.get(*id).is_some_and(|previous| previous.is_equivalent(target))
        };
        let changed = next.iter().filter(has_changed).map(|(id, _)| id.clone()).collect();

        let is_due = |(id, target): &(&GroupId, &GroupTarget)| {
            !target.instances.is_empty() && target.node.is_some() && !state.assignments.contains_key(id)
        };
        self.pending_promotions = next.iter().filter(is_due).map(|(id, _)| id.clone()).collect();

        (self.transition, self.targets) = (transition, next);
        changed
    }
}
