//! Waits for the pending actions of other nodes, and notifies them of the actions to expect from this node.
//!
//! The planner orders the actions that it decides. It does not see restarts in place, the starts after a reboot, or
//! which instances of a clone are still busy. For those, an action waits here while [`ClusterState::expects`] the
//! action at the other end of an edge. No wait applies to a node that does not respond.

use alloc::format;
use hearth_cib::{ClusterState, OVERRIDES_WIRE_VERSION, Outlook, ReportKind, ResourceState};
use hearth_model::graph::{Action, Edge, Management, Vertex};
use hearth_types::{NodeName, ResourceId};

use crate::Executor;
use crate::blocker::Wait;
use crate::evaluation::{Evaluation, Intent};
use crate::local::{LocalResource, ResourcePhase};

impl Executor {
    /// Returns the action on another node that must complete before a resource may start or stop.
    pub(crate) fn peer_blocker(
        &self,
        resource: &LocalResource,
        action: Action,
        evaluation: &Evaluation,
    ) -> Option<Wait> {
        let can_wait = |state: &&ClusterState| {
            state.wire_version >= OVERRIDES_WIRE_VERSION && self.has_lease && !self.stop_everything
        };
        let state = self.cluster_state.as_ref().filter(can_wait)?;

        let for_role = match action {
            Action::Start => self.unreported_instance(resource),
            Action::Stop => self.pending_demotion(state, resource),
        };
        if for_role.is_some() {
            return for_role;
        }

        self.edges_before(resource, action).iter().filter(|edge| edge.awaits_peers).find_map(|edge| {
            let (id, node) = self.expected_elsewhere(state, &edge.other, edge.action)?;
            if (action, edge.action) == (Action::Stop, Action::Start)
                && !self.may_await_start(state, resource, edge, evaluation)
            {
                return None;
            }
            let verb = if edge.action == Action::Start { "start" } else { "stop" };
            Some(Wait::Remote { reason: format!("it is waiting for {id} to {verb} on {node}"), is_lasting: false })
        })
    }

    /// Returns the wait of a promotion for the report that its instance has started. The DC may have withdrawn the role while the
    /// instance had no score, and that decision precedes the report in the log.
    fn unreported_instance(&self, role: &LocalResource) -> Option<Wait> {
        let has_peers = self.peers.as_ref().is_none_or(|peers| !peers.is_empty());
        let id = &self.instance_of_role(role).filter(|resource| has_peers && !resource.withholds_start)?.spec.id;
        let is_pending = self.outbox.newest(id).is_some() || self.agreed_state(id) == Some(ResourceState::Stale);
        is_pending.then(|| Wait::Remote { reason: format!("it is announcing the start of {id}"), is_lasting: false })
    }

    /// Returns the demotion on another node that a running replica must wait for. Otherwise the primary would acknowledge writes
    /// that no replica has.
    fn pending_demotion(&self, state: &ClusterState, resource: &LocalResource) -> Option<Wait> {
        let is_replica =
            resource.spec.is_cloned() && !resource.spec.is_promoted_role() && resource.state == ResourcePhase::Running;
        let role = is_replica.then(|| Vertex { promoted: true, ..Vertex::from_spec(&resource.spec) })?;
        let (_, node) = self.expected_elsewhere(state, &role, Action::Stop)?;
        let reason = format!("it is waiting for {} to be demoted on {node}", role.resource);
        Some(Wait::Remote { reason, is_lasting: false })
    }

    /// Returns an instance of a vertex on which another node is expected to perform an action.
    fn expected_elsewhere<'a>(
        &self,
        state: &'a ClusterState,
        vertex: &'a Vertex,
        action: Action,
    ) -> Option<(&'a ResourceId, &'a NodeName)> {
        let ids = state.model.instances(vertex).map(|(group, position)| &group.resources[position].id);
        let orphans = state.orphans.values().filter(|spec| Vertex::from_spec(spec) == *vertex).map(|spec| &spec.id);
        let mut active = ids.chain(orphans).flat_map(|id| state.active_nodes(id).map(move |node| (id, node)));
        active.find(|(id, node)| {
            // A node that has not finished its probes may have to start anything that is assigned to it.
            let is_expected = || match self.is_current(state, node) {
                true => state.expects(action, id, node),
                false => state.assignment_for(id, node).is_some() == (action == Action::Start),
            };
            **node != self.local
                && state.is_admitted(node)
                && self.responds(node)
                && is_expected()
                && self.can_stop(state, id, node)
        })
    }

    /// Returns true if the stop of a resource may wait for a start on another node. The planner has already done so for a stop
    /// that it ordered. The stop of a restart may wait unless that start is waiting for it.
    fn may_await_start(
        &self,
        state: &ClusterState,
        resource: &LocalResource,
        edge: &Edge,
        evaluation: &Evaluation,
    ) -> bool {
        let is_pending = |vertex: &Vertex, action: Action| {
            let is_due = |local: &LocalResource| match action {
                Action::Start => self.is_wanted(&local.spec.id) && !self.is_up(local, evaluation),
                Action::Stop => self.is_going_down(local, evaluation),
            };
            self.instances(vertex).into_iter().any(is_due) || self.expected_elsewhere(state, vertex, action).is_some()
        };
        let local_stop = (Vertex::from_spec(&resource.spec), Action::Stop);
        self.is_wanted(&resource.spec.id)
            && !self.graph.prerequisites(&edge.other, Action::Start, is_pending).contains(&local_stop)
    }

    /// Reports the outlooks that differ from those in the cluster state.
    pub(crate) fn report_outlooks(&mut self, ids: &[ResourceId], evaluation: &Evaluation) {
        let mut has_doubts = None;
        for id in ids {
            let Some((resource, state)) = self.resources.get(id).zip(self.cluster_state.as_ref()) else { continue };
            let is_observed = resource.spec.is_promoted_role()
                || self.graph.edges(&resource.spec).is_some_and(|edges| edges.is_observed);
            let agreed = state.outlook(id, &self.local);
            let is_reported = state.wire_version >= OVERRIDES_WIRE_VERSION && state.flag(id, &self.local).is_some();
            if !is_reported || (!is_observed && agreed.is_none()) || resource.state == ResourcePhase::Unknown {
                continue;
            }

            let outlook = self.outlook(state, resource, evaluation).filter(|_| is_observed);
            if outlook == agreed || self.outbox.any(id, |kind| matches!(kind, ReportKind::Outlook(_))) {
                continue;
            }

            let is_withdrawn = (agreed, outlook) == (Some(Outlook::MayRestart), None) && resource.is_active();
            let is_early = is_withdrawn && *has_doubts.get_or_insert_with(|| self.has_doubts());
            let (group, applied) = (resource.group.clone(), self.applied_index());
            if is_early || !self.outbox.push(id, applied, ReportKind::Outlook(outlook)) {
                self.index.await_any_change(&group);
            }
        }
    }

    fn outlook(&self, state: &ClusterState, resource: &LocalResource, evaluation: &Evaluation) -> Option<Outlook> {
        let id = &resource.spec.id;
        match evaluation.intent(id) {
            // Other nodes ignore an unmanaged instance. The outlook is in place for the moment when management resumes.
            Intent::HandsOff
                if self.management(resource) != Management::Managed
                    || state.maintenance_of(&resource.group).is_some() =>
            {
                Some(Outlook::MayRestart)
            }
            Intent::HandsOff
                if self.migration_role(id).is_some() || (self.context.awaits_files && !resource.in_model) =>
            {
                None
            }
            Intent::HandsOff => Some(Outlook::Stalled),
            _ if resource.is_stalled => Some(Outlook::Stalled),
            Intent::Run if resource.is_active() && (evaluation.must_stop(id) || resource.needs_monitor) => {
                Some(Outlook::MayRestart)
            }
            Intent::Run | Intent::Keep | Intent::Stop => None,
        }
    }

    /// Returns true while a reload, or the first monitor after maintenance, may still end in a restart that spreads to dependents.
    fn has_doubts(&self) -> bool {
        let is_in_doubt = |resource: &LocalResource| {
            resource.state == ResourcePhase::Running
                && (resource.needs_monitor || resource.is_outdated())
                && self.intent_of(resource) == Intent::Run
                && !self.has_to_stop(resource, Intent::Run)
        };
        self.has_backlog() || self.resources.values().any(is_in_doubt)
    }
}
