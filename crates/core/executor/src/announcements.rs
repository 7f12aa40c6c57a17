//! Puts the restarts that this node intends into the cluster state, so that the planner and the other nodes derive the same
//! pending actions.
//!
//! A restart in place that may have dependents on other nodes runs as follows:
//!
//! 1. This node reports the resource as failed or stale, and waits until that is agreed. No dependent can start after that.
//! 2. The planner stops the dependents on other nodes, and their flags clear.
//! 3. This node restarts the resource and reports it as started. The planner starts the dependents again.
//!
//! The restart does not wait for an unresponsive node. The final report is then withheld until the dependents on that
//! node have stopped, or until the node is lost. This ensures that those dependents are still restarted.

use alloc::format;

use hearth_actions::BlockerKind;
use hearth_cib::{ActionForecast, ClusterState, ReportKind, ResourceState};
use hearth_model::graph::{Action, Management, Vertex};
use hearth_types::{OpAction, ResourceId};

use crate::Executor;
use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{DirtyReason, LocalResource, ResourcePhase};
use crate::order::OrderBlocker;

impl Executor {
    /// Returns true if a resource is being restarted in place. Other nodes
    /// need the report to stop dependents, to verify a changed definition, and to show that the resource is not running.
    pub(crate) fn is_restarting(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        let (id, intent) = (&resource.spec.id, evaluation.intent(&resource.spec.id));
        let is_restarting = match resource.state {
            ResourcePhase::Running | ResourcePhase::Dirty(DirtyReason::Failed) => {
                intent == ResourceIntent::Run && evaluation.must_stop(id)
            }
            // Restoring an address does not restart its dependents.
            ResourcePhase::Stopped if resource.is_address() && resource.has_run => false,
            ResourcePhase::Stopped => {
                intent != ResourceIntent::HandsOff
                    && self.agreed_state(id).is_some_and(|agreed| agreed != ResourceState::Stopped)
            }
            ResourcePhase::Unknown | ResourcePhase::Missing | ResourcePhase::Dirty(_) => false,
        };

        is_restarting && self.is_assigned_here(id) && self.cluster_state.is_some()
    }

    /// Returns true if a resource is being restarted in place and may have a mandatory dependent on another node.
    pub(crate) fn restart_concerns_peers(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        let Some((state, edges)) = self.cluster_state.as_ref().zip(self.graph.edges(&resource.spec)) else {
            return false;
        };
        let is_only_here = |vertex: &Vertex| {
            !vertex.promoted && state.assignment_for(&vertex.resource.as_str().into(), &self.local).is_some()
        };
        !edges.remote_dependents.iter().all(is_only_here) && self.is_restarting(resource, evaluation)
    }

    /// Returns true if other nodes may wait for the actions of a resource.
    fn is_observed(&self, resource: &LocalResource) -> bool {
        let group = self.cluster_state.as_ref().and_then(|state| state.model.group(&resource.group));
        self.graph.is_observed(&resource.spec, group.map_or(&[], |group| &group.resources))
    }

    /// Returns true if a resource is stopping, and other nodes must no longer count it as started. The planner may assign
    /// it here again before the stop has ended, and would then start its dependents.
    pub(crate) fn should_report_stop(&self, state: &ClusterState, resource: &LocalResource) -> bool {
        resource.is_running_action(OpAction::Stop)
            && state.active_flag(&resource.spec.id, &self.local).is_some()
            && self.graph.edges(&resource.spec).is_some_and(|edges| edges.is_awaited_remotely || edges.is_observed)
    }

    /// Returns true if a new daemon has found a resource of resources.crm stopped. The assignment is from before a reboot, and
    /// its constraints may no longer be met, so the node releases it and lets the planner decide again.
    pub(crate) fn must_release_old_assignment(&self, resource: &LocalResource) -> bool {
        let id = &resource.spec.id;
        let can_agree = self.peers.as_ref().is_some_and(|peers| !peers.is_empty());
        resource.state == ResourcePhase::Stopped
            && resource.started_at.is_none()
            && !resource.has_run
            && can_agree
            && self.graph.edges(&resource.spec).is_some()
            && matches!(self.agreed_state(id), Some(ResourceState::Started | ResourceState::Stale))
    }

    /// Returns the state of a resource on this node as the cluster state shows it.
    pub(crate) fn agreed_state(&self, id: &ResourceId) -> Option<ResourceState> {
        self.cluster_state.as_ref()?.states.get(&(id.clone(), self.local.clone())).copied()
    }

    /// Returns a blocker if the cluster state must show a report of this node before an action may begin.
    pub(crate) fn announcement_blocker(
        &self,
        resource: &LocalResource,
        action: Action,
        evaluation: &ResourceEvaluation,
    ) -> Option<OrderBlocker> {
        if self.cluster_state.is_none() || self.peers.as_ref().is_some_and(|peers| peers.is_empty()) {
            return None;
        }

        let is_outdated = |id: &ResourceId, shown: ResourceState| {
            self.outbox.newest_state_report(id).is_some() || self.agreed_state(id) == Some(shown)
        };
        let is_unannounced =
            self.restart_concerns_peers(resource, evaluation) && is_outdated(&resource.spec.id, ResourceState::Started);
        // When management resumes, the planner may release a start on another node that is ordered before this one.
        let has_just_resumed = action == Action::Start
            && resource.stopped_in_maintenance
            && self.cluster_state.as_ref().is_some_and(|state| {
                state.action_forecast(&resource.spec.id, &self.local) == Some(ActionForecast::MayRestart)
            });
        if is_unannounced || has_just_resumed || self.must_release_old_assignment(resource) {
            return Some(OrderBlocker::transient("it is announcing its restart to the other nodes".into()));
        }

        // The DC may have withdrawn a promoted role while its instance had no promotion score. That decision precedes the
        // instance's start in the log.
        let instance = self.instance_of_role(resource).filter(|instance| !instance.withholds_start_report)?;
        let id = &instance.spec.id;
        // The result of a monitor or reload decides whether the dependents must stop first. A failing monitor withdraws that
        // score before it exits.
        let is_planned_demotion = resource.state == ResourcePhase::Running && self.has_lease && !self.stop_everything;
        let is_checked = instance.is_running_action(OpAction::Monitor) || instance.is_running_action(OpAction::Reload);
        if is_planned_demotion && is_checked {
            return Some(OrderBlocker::transient(format!("it is waiting for an operation of {id}")));
        }
        (action == Action::Start && is_outdated(id, ResourceState::Stale))
            .then(|| OrderBlocker::transient(format!("it is announcing the start of {id}")))
    }

    /// Reports each resource's outlook (whether it may restart or is stalled), if it differs from the one in the
    /// cluster state.
    pub(crate) fn report_outlooks(&mut self, ids: &[ResourceId], evaluation: &ResourceEvaluation) {
        let mut has_doubts = None;
        for id in ids {
            let Some((resource, state)) = self.resources.get(id).zip(self.cluster_state.as_ref()) else { continue };
            let is_observed = self.is_observed(resource) || self.is_stalled_before_start(resource);
            let agreed = state.action_forecast(id, &self.local);
            let is_reported = state.active_flag(id, &self.local).is_some();
            if !is_reported || (!is_observed && agreed.is_none()) || resource.state == ResourcePhase::Unknown {
                continue;
            }

            let outlook = self.compute_outlook(state, resource, evaluation).filter(|_| is_observed);
            if outlook == agreed || self.outbox.has_pending_report(id, |kind| matches!(kind, ReportKind::Outlook(_))) {
                continue;
            }

            let is_withdrawn = (agreed, outlook) == (Some(ActionForecast::MayRestart), None) && resource.is_active();
            let is_premature = is_withdrawn && *has_doubts.get_or_insert_with(|| self.has_possible_restarts());
            if is_premature || !self.outbox.push(id, self.applied_index(), ReportKind::Outlook(outlook)) {
                self.index.reevaluate_on_next_input(id);
            }
        }
    }

    /// Returns true if a resource that needs a predecessor only to start (`symmetrical=false`) is stopped and cannot
    /// start. Unless the planner learns of that, it leaves the resource on this node as if it were running.
    fn is_stalled_before_start(&self, resource: &LocalResource) -> bool {
        resource.is_stalled
            && resource.state == ResourcePhase::Stopped
            && self.graph.needs_predecessor_only_to_start(&resource.spec)
    }

    fn compute_outlook(
        &self,
        state: &ClusterState,
        resource: &LocalResource,
        evaluation: &ResourceEvaluation,
    ) -> Option<ActionForecast> {
        let id = &resource.spec.id;
        match evaluation.intent(id) {
            // Other nodes ignore the outlook of an unmanaged instance. It is reported now so that it is already in the
            // cluster state when management resumes or begins.
            ResourceIntent::HandsOff
                if self.management_mode(resource) != Management::Managed
                    || self.awaits_adoption(resource)
                    || state.maintenance_of(&resource.group).is_some() =>
            {
                Some(ActionForecast::MayRestart)
            }
            ResourceIntent::HandsOff if self.migration_role(id).is_some() => None,
            ResourceIntent::HandsOff => Some(ActionForecast::Stalled),
            _ if resource.is_stalled => Some(ActionForecast::Stalled),
            ResourceIntent::Run if resource.is_active() && (evaluation.must_stop(id) || resource.needs_monitor) => {
                Some(ActionForecast::MayRestart)
            }
            // The stop of a group is not complete while a later member is active.
            ResourceIntent::Run if !resource.is_active() && self.awaits_stop_of_member(id) => {
                Some(ActionForecast::MayRestart)
            }
            // The planner may assign it here again before the stop has ended, and must still wait for that stop.
            ResourceIntent::Stop if resource.is_running_action(OpAction::Stop) => Some(ActionForecast::MayRestart),
            ResourceIntent::Run | ResourceIntent::Keep | ResourceIntent::Stop => None,
        }
    }

    fn awaits_stop_of_member(&self, id: &ResourceId) -> bool {
        let start = self.index.actions.pending(id, &self.local, Action::Start);
        let blocker = start.and_then(|start| start.blocker.as_ref());
        blocker.is_some_and(|blocker| (blocker.kind, blocker.action) == (BlockerKind::Member, Action::Stop))
    }

    /// Returns true if a pending reload, or the first monitor after maintenance, may still cause a restart that affects
    /// dependents.
    fn has_possible_restarts(&self) -> bool {
        let is_in_doubt = |resource: &LocalResource| {
            let verdict = self.index.actions.verdict(&resource.spec.id, &self.local);
            self.may_have_to_restart(resource)
                && self.intent_of(resource) == ResourceIntent::Run
                && verdict.is_some_and(|verdict| verdict.stop.is_none() && verdict.postponed_by.is_none())
        };
        self.has_backlog() || self.resources.values().any(is_in_doubt)
    }
}
