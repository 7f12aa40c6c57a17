//! Runs the planner on the DC.
//!
//! Only groups that are affected by a change are planned, and only a limited number for each input, so that no
//! heartbeat waits for a decision about hundreds of groups. In a large cluster, the driver computes the placement for
//! `resources.crm` on another thread.

use crate::background::{Deferred, is_large_cluster};
use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::dc::adoption::{pin_if_adopted, propose_adoptions};
use crate::dc::throttle::PlanThrottle;
use crate::effects::Effects;
use crate::fencing::Fencing;
use crate::requests::Requests;
use crate::{Output, Severity};
use hearth_cib::ClusterState;
use hearth_scheduler::{ComputedPlacement, IncrementalPlanner, LiveView};
use hearth_types::shell::quote;
use hearth_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The number of groups that are evaluated for one input. At about 3 us each, that takes a few tenths of a millisecond.
const GROUPS_PER_INPUT: usize = 128;
/// The number of entries that are proposed for one input. Each has to be applied, stored and sent.
const ENTRIES_PER_INPUT: usize = 32;
/// The number of consecutive placements from the driver's thread that may be outdated on arrival. After that many, the
/// controller computes the placement itself, so that planning always makes progress.
const MAX_OUTDATED_PLACEMENTS: u32 = 4;

/// The progress of planning on the DC. A checkpoint omits the fields that planning all groups again would restore.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct PlanningState {
    /// The incremental planner. Every group that is not pending was planned from its current state.
    planner: IncrementalPlanner,
    throttle: PlanThrottle,
    /// The groups that remain to be evaluated, by their index in the model.
    #[serde(skip)]
    pending_groups: BTreeSet<usize>,
    /// The time of the last input that ran the planner. `group_budget` and `entry_budget` apply to that input.
    #[serde(skip)]
    input_at: Timestamp,
    #[serde(skip)]
    group_budget: usize,
    #[serde(skip)]
    entry_budget: usize,
    /// True if the remaining groups are waiting only for the next input.
    #[serde(skip)]
    continues_next_input: bool,
    /// The placement that the driver is computing, and whether it has finished.
    #[serde(skip)]
    requested_placement: Option<(Deferred<ComputedPlacement>, bool)>,
    /// True if the planner has kept its placement across its own entries, and must compute a new one once no group is pending.
    #[serde(skip)]
    is_placement_kept: bool,
    /// The number of placements that were requested since one was last used.
    #[serde(skip)]
    placement_attempts: u32,
    /// The total number of group evaluations.
    #[serde(skip)]
    pub groups_evaluated: u64,
}

impl PlanningState {
    fn begin_input(&mut self, now: Timestamp) {
        if self.input_at != now {
            self.input_at = now;
            self.group_budget = GROUPS_PER_INPUT;
            self.entry_budget = ENTRIES_PER_INPUT;
        }
    }

    /// Returns true if no group is waiting to be planned.
    pub(crate) fn is_complete(&self) -> bool {
        self.pending_groups.is_empty() && self.requested_placement.is_none() && !self.is_placement_kept
    }

    /// Marks `groups` as needing a plan, or all groups if it is `None`.
    fn mark_pending(&mut self, state: &ClusterState, groups: Option<BTreeSet<GroupId>>) {
        match groups {
            Some(groups) => self.pending_groups.extend(groups.iter().filter_map(|id| state.model.group_position(id))),
            None => self.pending_groups = (0..state.model.groups.len()).collect(),
        }
    }

    /// Advances the planner to `state`. Returns false if the driver must first compute the placement, which is
    /// requested through `request_placement`.
    fn advance_to(
        &mut self,
        state: &ClusterState,
        alive: &LiveView,
        request_placement: impl FnOnce(Deferred<ComputedPlacement>),
    ) -> bool {
        if self.pending_groups.is_empty() && std::mem::take(&mut self.is_placement_kept) {
            self.planner.expire_placement();
        }
        if let Some((placement, _)) = self.requested_placement.take() {
            let groups = self.planner.advance_to_placement(placement.get());
            self.mark_pending(state, groups);
            if self.planner.is_advanced_to(state, alive) {
                self.placement_attempts = 0;
                return true;
            }
        }

        if is_large_cluster(state)
            && self.placement_attempts < MAX_OUTDATED_PLACEMENTS
            && self.planner.needs_placement(state, alive)
        {
            let placement = Deferred::new(self.planner.placement_job(state, alive));
            (self.requested_placement, self.placement_attempts) =
                (Some((placement.clone(), false)), self.placement_attempts + 1);
            request_placement(placement);
            return false;
        }

        self.placement_attempts = 0;
        let groups = self.planner.advance(state, alive);
        self.mark_pending(state, groups);
        true
    }

    /// Lets the pending groups follow the same placement as the entries that have led from `planned` to `proposed`. They are
    /// parts of one plan, and a new placement for each part would make a move of many groups take quadratic time.
    fn keep_placement(&mut self, planned: &ClusterState, proposed: &ClusterState, alive: &LiveView) {
        let has_placement = is_large_cluster(planned) && !alive.model.rules.is_empty();
        if has_placement && proposed.applied != planned.applied && !self.pending_groups.is_empty() {
            let groups = self.planner.advance_keeping_placement(proposed, alive);
            self.mark_pending(proposed, groups);
            self.is_placement_kept = true;
        }
    }

    /// Returns true if groups that the throttle has deferred may be planned now.
    fn has_due_groups(&self) -> bool {
        self.throttle.due_at().is_some_and(|at| at <= self.input_at)
    }

    /// Returns the groups to plan for this input.
    fn next_batch(&mut self, state: &ClusterState, alive: &LiveView) -> Vec<GroupId> {
        let released = self.throttle.release_due_groups(self.input_at, state, alive);
        self.mark_pending(state, Some(released));

        let remaining = self
            .pending_groups
            .iter()
            .nth(self.group_budget)
            .copied()
            .map(|index| self.pending_groups.split_off(&index))
            .unwrap_or_default();
        let batch = std::mem::replace(&mut self.pending_groups, remaining);
        self.group_budget -= batch.len();
        self.groups_evaluated += batch.len() as u64;

        let groups = batch.iter().filter_map(|index| state.model.groups.get(*index));
        let mut groups = groups.map(|group| group.id.clone()).collect();
        self.throttle.defer_throttled_groups(self.input_at, &mut groups);
        groups
    }
}

impl Dc {
    /// Returns the time at which planning continues without any other input.
    pub(crate) fn planning_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        // One nanosecond later counts as a new input, with a new budget.
        let next_input = self.planning.continues_next_input.then_some(Timestamp(cluster.last_wake_at().0 + 1));
        next_input.or(self.planning.throttle.due_at().filter(|at| *at > cluster.last_wake_at()))
    }

    /// Withdraws the request for another input. Only [`Dc::propose_plan`] renews it, so a DC that may not plan does not spin.
    pub(crate) fn pause_planning(&mut self) {
        self.planning.continues_next_input = false;
    }

    /// Records that the driver has finished the placement with this number.
    pub(crate) fn handle_placement_done(&mut self, number: u64) {
        if let Some((_, is_done)) =
            self.planning.requested_placement.as_mut().filter(|_| number == self.placement_count)
        {
            *is_done = true;
        }
    }

    /// Discards the planner's state, because this node is no longer the DC.
    pub(crate) fn forget_plans(&mut self) {
        if self.last_plan_inputs.take().is_some() || !self.planning.is_complete() {
            self.planning =
                PlanningState { groups_evaluated: self.planning.groups_evaluated, ..PlanningState::default() };
        }
    }

    /// Returns true if a node that is restored from a checkpoint with [`Dc::restore_plans`] would plan exactly as this
    /// node does. That is always so in a small cluster, where the planner evaluates all groups at once.
    pub(crate) fn can_restore_from_checkpoint(&self, cluster: &Cluster) -> bool {
        let Some(state) = cluster.state_with_pending().filter(|state| is_large_cluster(state)) else { return true };
        self.planning.is_complete() && (self.last_plan_inputs.is_none() || self.is_planned(cluster, state))
    }

    /// Recomputes the planner's state that a checkpoint omits.
    pub(crate) fn restore_plans(&mut self, cluster: &Cluster) {
        let Some(state) = cluster.state_with_pending().filter(|state| is_large_cluster(state)) else { return };
        if let Some((_, alive, _)) = self.last_plan_inputs.as_mut() {
            alive.model = cluster.planning_model();
            self.planning.planner.advance(state, alive);
        }
    }

    pub(crate) fn propose_plan(
        &mut self,
        cluster: &mut Cluster,
        requests: &mut Requests,
        fencing: &mut Fencing,
        fx: &mut Effects,
    ) {
        self.planning.begin_input(cluster.last_wake_at());
        if propose_adoptions(cluster, requests, fencing, fx) {
            return;
        }

        let Some(state) = cluster.state_with_pending() else { return };
        let is_done = self.is_planned(cluster, state) && self.planning.is_complete() && !self.planning.has_due_groups();
        if is_done || fencing.wait_for_unjoined_nodes(cluster, fx) {
            return;
        }
        if cluster.replica().undecided_count() >= ENTRIES_PER_INPUT
            || matches!(self.planning.requested_placement, Some((_, false)))
        {
            // Planning resumes with the input that reports the decided entries or the finished placement.
            return;
        }
        if self.planning.group_budget == 0 || self.planning.entry_budget == 0 {
            self.planning.continues_next_input = true;
            return;
        }

        let Some(state) = cluster.state_with_pending().cloned() else { return };
        let alive = self.live_view(cluster);
        let request_placement = |placement| {
            self.placement_count += 1;
            fx.out.push(Output::Plan { number: self.placement_count, placements: placement });
        };
        if !self.planning.advance_to(&state, &alive, request_placement) {
            return;
        }

        let groups = self.planning.next_batch(&state, &alive);
        let mut actions = self.planning.planner.plan_for(&groups).into_iter();
        self.last_plan_inputs = Some((state.applied, alive.clone(), state.epoch.clone()));
        for action in actions.by_ref().take(self.planning.entry_budget) {
            self.planning.entry_budget -= 1;
            if let Some(group) = self.planning.throttle.count_entry(self.planning.input_at, &action.entry) {
                let text = format!(
                    "The placement of {group} keeps changing, so further changes are delayed by up to a second. Look for a \
                     check or an attribute that flaps; `hearth why {word}` shows the latest reason.",
                    word = quote(group)
                );
                fx.events.note(self.planning.input_at, Severity::Warning, "planning-throttled", group, text);
            }
            pin_if_adopted(cluster, requests, &action.entry);
            cluster.propose(action.entry);
        }

        if actions.next().is_some() {
            // The remaining actions will be found again when these groups are replanned.
            self.planning.pending_groups.extend(groups.iter().filter_map(|id| state.model.group_position(id)));
        }
        if let Some(proposed) = cluster.state_with_pending() {
            self.planning.keep_placement(&state, proposed, &alive);
        }
        self.planning.continues_next_input = !self.planning.is_complete();
    }

    /// Returns true if the last plan was made for this cluster state, and for the nodes that are available now.
    fn is_planned(&self, cluster: &Cluster, state: &ClusterState) -> bool {
        let Some((applied, availability, epoch)) = &self.last_plan_inputs else { return false };
        let (nodes, model) = (&cluster.config().cluster.nodes, cluster.planning_model());
        *applied == state.applied
            && *epoch == state.epoch
            && availability.leaving == *cluster.leaving()
            && availability.without_disk.iter().all(|name| nodes.contains(name))
            && nodes.iter().all(|name| availability.without_disk.contains(name) == cluster.peer_cannot_write(name))
            && availability.quarantined == self.quarantined_nodes(cluster)
            && availability.foreign_addresses == cluster.foreign_addresses()
            && availability.blocked_ports == cluster.blocked_failbacks()
            && availability.fence_targets == cluster.fence_targets()
            && availability.data_owners == *cluster.data_owners()
            && availability.model.rules == model.rules
            && availability.model.failure_policy == model.failure_policy
            && cluster.other_nodes().all(|name| availability.alive.contains(name) == cluster.is_reachable(name))
    }

    /// Plans again with the next input, even if the cluster state has not changed.
    pub(crate) fn replan(&mut self) {
        self.last_plan_inputs = None;
    }

    /// Discards the planner's progress, so that it evaluates every group.
    pub(crate) fn reset_plans(&mut self) {
        let PlanningState { mut planner, throttle, .. } = std::mem::take(&mut self.planning);
        planner.clear_cache();
        self.planning = PlanningState { planner, throttle, ..PlanningState::default() };
    }
}
