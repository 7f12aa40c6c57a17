//! Orders local actions after the pending actions of other nodes, and reports which actions those nodes should expect
//! from this one.
//!
//! The planner orders only the actions that it decides itself. It does not see restarts in place, the starts after a
//! reboot, or which instances of a clone are still busy. In those cases, a local action waits for as long as the
//! cluster state expects its prerequisite on another node ([`ClusterState::is_action_expected`]). An unresponsive node
//! is never waited for.

use alloc::format;
use hearth_cib::{ActionForecast, ClusterState, OVERRIDES_WIRE_VERSION, ReportKind, ResourceState};
use hearth_model::graph::{Action, Edge, EdgeStrength, Management, Vertex};
use hearth_types::{NodeName, ResourceId};

use crate::Executor;
use crate::blocker::OrderBlocker;
use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{LocalResource, ResourcePhase};

impl Executor {
    /// Returns the action on another node that must complete before a resource may start or stop.
    pub(crate) fn peer_blocker(
        &self,
        resource: &LocalResource,
        action: Action,
        evaluation: &ResourceEvaluation,
    ) -> Option<OrderBlocker> {
        let can_wait = |state: &&ClusterState| {
            state.wire_version >= OVERRIDES_WIRE_VERSION && self.has_lease && !self.stop_everything
        };
        let state = self.cluster_state.as_ref().filter(can_wait)?;

        let for_role = match action {
            Action::Start => self.unreported_start_blocker(resource),
            Action::Stop => self.demotion_blocker(state, resource),
        };
        if for_role.is_some() {
            return for_role;
        }

        self.edges_before(resource, action).iter().filter(|edge| edge.awaits_peers).find_map(|edge| {
            let (id, node) = self.find_expected_remote_action(state, &edge.other, edge.action)?;
            if (action, edge.action) == (Action::Stop, Action::Start)
                && !self.may_await_start(state, resource, edge, evaluation)
            {
                return None;
            }
            let verb = if edge.action == Action::Start { "start" } else { "stop" };
            Some(OrderBlocker::Remote {
                reason: format!("it is waiting for {id} to {verb} on {node}"),
                is_persistent: false,
            })
        })
    }

    /// Blocks a promotion until the cluster state shows that its clone instance has started. The DC may have withdrawn
    /// the role while the instance had no promotion score. That decision precedes the start report in the log, so this
    /// node will see it before promoting.
    fn unreported_start_blocker(&self, role: &LocalResource) -> Option<OrderBlocker> {
        let has_peers = self.peers.as_ref().is_none_or(|peers| !peers.is_empty());
        let id = &self.instance_of_role(role).filter(|resource| has_peers && !resource.withholds_start_report)?.spec.id;
        let is_pending =
            self.outbox.newest_state_report(id).is_some() || self.agreed_state(id) == Some(ResourceState::Stale);
        is_pending.then(|| OrderBlocker::Remote {
            reason: format!("it is announcing the start of {id}"),
            is_persistent: false,
        })
    }

    /// Blocks the stop of a running replica until a pending demotion on another node has finished. Otherwise, the
    /// primary would acknowledge writes that no replica has.
    fn demotion_blocker(&self, state: &ClusterState, resource: &LocalResource) -> Option<OrderBlocker> {
        let is_replica =
            resource.spec.is_cloned() && !resource.spec.is_promoted_role() && resource.state == ResourcePhase::Running;
        let role = is_replica.then(|| Vertex { promoted: true, ..Vertex::from_spec(&resource.spec) })?;
        let (_, node) = self.find_expected_remote_action(state, &role, Action::Stop)?;
        let reason = format!("it is waiting for {} to be demoted on {node}", role.resource);
        Some(OrderBlocker::Remote { reason, is_persistent: false })
    }

    /// Returns a resource of the graph vertex on which another node is expected to perform `action`, together with that
    /// node.
    fn find_expected_remote_action<'a>(
        &self,
        state: &'a ClusterState,
        vertex: &'a Vertex,
        action: Action,
    ) -> Option<(&'a ResourceId, &'a NodeName)> {
        let ids = state.model.instances(vertex).map(|(group, position)| &group.resources[position].id);
        let orphans =
            state.orphaned_resources.values().filter(|spec| Vertex::from_spec(spec) == *vertex).map(|spec| &spec.id);
        let mut active = ids.chain(orphans).flat_map(|id| state.active_nodes(id).map(move |node| (id, node)));
        active.find(|(id, node)| {
            // A node that has not finished its probes may have to start anything that is assigned to it.
            let is_expected = || match self.has_current_reports(state, node) {
                true => state.is_action_expected(action, id, node),
                false => state.assignment_for(id, node).is_some() == (action == Action::Start),
            };
            **node != self.local
                && state.is_admitted(node)
                && self.is_peer_responsive(node)
                && is_expected()
                && self.can_be_stopped(state, id, node)
        })
    }

    /// Returns true if the stop of a resource should wait for a start on another node.
    ///
    /// This also applies to a stop that the planner has decided, because the start may have been decided later. To
    /// avoid a deadlock, the stop does not wait if the remote start may itself be waiting for it.
    fn may_await_start(
        &self,
        state: &ClusterState,
        resource: &LocalResource,
        edge: &Edge,
        evaluation: &ResourceEvaluation,
    ) -> bool {
        let is_pending = |vertex: &Vertex, action: Action| {
            let is_due = |local: &LocalResource| match action {
                Action::Start => self.is_assigned_here(&local.spec.id) && !self.is_stably_running(local, evaluation),
                Action::Stop => self.is_due_to_stop(local, evaluation),
            };
            // A restart on another node may be waiting for a planned stop without having announced all of its steps.
            !self.is_assigned_here(&resource.spec.id)
                || self.local_instances(vertex).into_iter().any(is_due)
                || self.find_expected_remote_action(state, vertex, action).is_some()
        };
        let local_stop = (Vertex::from_spec(&resource.spec), Action::Stop);
        !self.graph.prerequisites(&edge.other, Action::Start, is_pending).contains(&local_stop)
    }

    /// Reports each resource's outlook (whether it may restart or is stalled), if it differs from the one in the
    /// cluster state.
    pub(crate) fn report_outlooks(&mut self, ids: &[ResourceId], evaluation: &ResourceEvaluation) {
        let mut has_doubts = None;
        for id in ids {
            let Some((resource, state)) = self.resources.get(id).zip(self.cluster_state.as_ref()) else { continue };
            let is_observed = self.graph.is_observed(&resource.spec) || self.is_stalled_before_start(resource);
            let agreed = state.action_forecast(id, &self.local);
            let is_reported =
                state.wire_version >= OVERRIDES_WIRE_VERSION && state.active_flag(id, &self.local).is_some();
            if !is_reported || (!is_observed && agreed.is_none()) || resource.state == ResourcePhase::Unknown {
                continue;
            }

            let outlook = self.compute_outlook(state, resource, evaluation).filter(|_| is_observed);
            if outlook == agreed || self.outbox.has_pending_report(id, |kind| matches!(kind, ReportKind::Outlook(_))) {
                continue;
            }

            let is_withdrawn = (agreed, outlook) == (Some(ActionForecast::MayRestart), None) && resource.is_active();
            let is_premature = is_withdrawn && *has_doubts.get_or_insert_with(|| self.has_possible_restarts());
            let (group, applied) = (resource.group.clone(), self.applied_index());
            if is_premature || !self.outbox.push(id, applied, ReportKind::Outlook(outlook)) {
                self.index.reevaluate_on_next_input(&group);
            }
        }
    }

    /// Returns true if a resource that needs a predecessor only to start (`symmetrical=false`) is stopped and cannot
    /// start. Unless the planner learns of that, it leaves the resource on this node as if it were running.
    fn is_stalled_before_start(&self, resource: &LocalResource) -> bool {
        let is_needed_only_to_start = |edge: &Edge| {
            (edge.action, edge.strength, edge.propagates) == (Action::Start, EdgeStrength::Mandatory, false)
        };
        resource.is_stalled
            && resource.state == ResourcePhase::Stopped
            && self.edges_before(resource, Action::Start).iter().any(is_needed_only_to_start)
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
            // cluster state when management resumes.
            ResourceIntent::HandsOff
                if self.management_mode(resource) != Management::Managed
                    || state.maintenance_of(&resource.group).is_some() =>
            {
                Some(ActionForecast::MayRestart)
            }
            ResourceIntent::HandsOff
                if self.migration_role(id).is_some() || (self.context.awaits_files && !resource.in_model) =>
            {
                None
            }
            ResourceIntent::HandsOff => Some(ActionForecast::Stalled),
            _ if resource.is_stalled => Some(ActionForecast::Stalled),
            ResourceIntent::Run if resource.is_active() && (evaluation.must_stop(id) || resource.needs_monitor) => {
                Some(ActionForecast::MayRestart)
            }
            ResourceIntent::Run | ResourceIntent::Keep | ResourceIntent::Stop => None,
        }
    }

    /// Returns true if a pending reload, or the first monitor after maintenance, may still cause a restart that affects
    /// dependents.
    fn has_possible_restarts(&self) -> bool {
        let is_in_doubt = |resource: &LocalResource| {
            resource.state == ResourcePhase::Running
                && (resource.needs_monitor || resource.has_outdated_definition())
                && self.intent_of(resource) == ResourceIntent::Run
                && !self.has_to_stop(resource, ResourceIntent::Run)
        };
        self.has_backlog() || self.resources.values().any(is_in_doubt)
    }
}
