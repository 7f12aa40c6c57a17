//! Waits for the pending actions of other nodes, and tells them which ones to expect from this node.
//!
//! The planner orders the actions that it decides. It does not see restarts in place, the starts after a reboot, or which
//! instances of a clone are still busy. For those, an action waits here while [`Record::expects`] the action at the other end of
//! an edge. No wait applies to a node that does not respond.

use alloc::format;
use hearth_cib::{OVERRIDES_FROM, Outlook, Record, ReportKind, ResourceState};
use hearth_model::graph::{Action, Edge, Management, Vertex};
use hearth_types::{NodeName, ResourceId};

use crate::Executor;
use crate::blocker::Wait;
use crate::local::{Local, State};
use crate::survey::{Intent, Survey};

impl Executor {
    /// Returns the action on another node that must complete before a resource may start or stop.
    pub(crate) fn peer_blocker(&self, it: &Local, action: Action, survey: &Survey) -> Option<Wait> {
        let can_wait = |record: &&Record| record.wire_version >= OVERRIDES_FROM && self.kept && !self.stop_everything;
        let record = self.record.as_ref().filter(can_wait)?;
        let for_role = match action {
            Action::Start => self.unreported_instance(it),
            Action::Stop => self.pending_demotion(record, it),
        };
        if for_role.is_some() {
            return for_role;
        }
        self.edges_before(it, action).iter().filter(|edge| edge.awaits_peers).find_map(|edge| {
            let (id, node) = self.expected_elsewhere(record, &edge.other, edge.action)?;
            if (action, edge.action) == (Action::Stop, Action::Start) && !self.may_await_start(record, it, edge, survey)
            {
                return None;
            }
            let verb = if edge.action == Action::Start { "start" } else { "stop" };
            Some(Wait::Remote { reason: format!("it is waiting for {id} to {verb} on {node}"), is_lasting: false })
        })
    }

    /// Returns the wait of a promotion for the report that its instance has started. The DC may have withdrawn the role while the
    /// instance had no score, and that decision precedes the report in the log.
    fn unreported_instance(&self, role: &Local) -> Option<Wait> {
        let has_peers = self.peers.as_ref().is_none_or(|peers| !peers.is_empty());
        let id = &self.copy_of_role(role).filter(|it| has_peers && !it.withholds_start)?.spec.id;
        let is_pending = self.outbox.newest(id).is_some() || self.agreed_state(id) == Some(ResourceState::Stale);
        is_pending.then(|| Wait::Remote { reason: format!("it is announcing the start of {id}"), is_lasting: false })
    }

    /// Returns the demotion on another node that a running replica must wait for. Otherwise the primary would acknowledge writes
    /// that no replica has.
    fn pending_demotion(&self, record: &Record, it: &Local) -> Option<Wait> {
        let is_replica = it.spec.is_cloned() && !it.spec.is_promoted_role() && it.state == State::Running;
        let role = is_replica.then(|| Vertex { promoted: true, ..Vertex::of(&it.spec) })?;
        let (_, node) = self.expected_elsewhere(record, &role, Action::Stop)?;
        let reason = format!("it is waiting for {} to be demoted on {node}", role.resource);
        Some(Wait::Remote { reason, is_lasting: false })
    }

    /// Returns an instance of a vertex on which another node is expected to perform an action.
    fn expected_elsewhere<'a>(
        &self,
        record: &'a Record,
        vertex: &'a Vertex,
        action: Action,
    ) -> Option<(&'a ResourceId, &'a NodeName)> {
        let ids = record.model.instances(vertex).map(|(group, position)| &group.resources[position].id);
        let orphans = record.orphans.values().filter(|spec| Vertex::of(spec) == *vertex).map(|spec| &spec.id);
        let mut active = ids.chain(orphans).flat_map(|id| record.active_nodes(id).map(move |node| (id, node)));
        active.find(|(id, node)| {
            // A node that has not finished its probes may have to start anything that is assigned to it.
            let is_expected = || match self.is_current(record, node) {
                true => record.expects(action, id, node),
                false => record.wants(id, node).is_some() == (action == Action::Start),
            };
            **node != self.local
                && record.is_admitted(node)
                && self.responds(node)
                && is_expected()
                && self.can_stop(record, id, node)
        })
    }

    /// Returns true if the stop of a resource may wait for a start on another node. The planner has already done so for a stop
    /// that it ordered. The stop of a restart may wait unless that start is waiting for it.
    fn may_await_start(&self, record: &Record, it: &Local, edge: &Edge, survey: &Survey) -> bool {
        let is_pending = |vertex: &Vertex, action: Action| {
            let is_due = |local: &Local| match action {
                Action::Start => self.wanted(&local.spec.id) && !self.is_up(local, survey),
                Action::Stop => self.is_going_down(local, survey),
            };
            self.instances(vertex).into_iter().any(is_due) || self.expected_elsewhere(record, vertex, action).is_some()
        };
        let own = (Vertex::of(&it.spec), Action::Stop);
        self.wanted(&it.spec.id) && !self.graph.prerequisites(&edge.other, Action::Start, is_pending).contains(&own)
    }

    /// Reports the outlooks that differ from those in the cluster state.
    pub(crate) fn report_outlooks(&mut self, ids: &[ResourceId], survey: &Survey) {
        let mut has_doubts = None;
        for id in ids {
            let Some((it, record)) = self.resources.get(id).zip(self.record.as_ref()) else { continue };
            let is_observed =
                it.spec.is_promoted_role() || self.graph.edges(&it.spec).is_some_and(|edges| edges.is_observed);
            let agreed = record.outlook(id, &self.local);
            let is_reported = record.wire_version >= OVERRIDES_FROM && record.flag(id, &self.local).is_some();
            if !is_reported || (!is_observed && agreed.is_none()) || it.state == State::Unknown {
                continue;
            }
            let outlook = self.outlook(record, it, survey).filter(|_| is_observed);
            if outlook == agreed || self.outbox.any(id, |what| matches!(what, ReportKind::Outlook(_))) {
                continue;
            }
            let is_withdrawn = (agreed, outlook) == (Some(Outlook::MayRestart), None) && it.holds();
            let is_early = is_withdrawn && *has_doubts.get_or_insert_with(|| self.has_doubts());
            let (group, applied) = (it.group.clone(), self.applied());
            if is_early || !self.outbox.push(id, applied, ReportKind::Outlook(outlook)) {
                self.index.await_any_change(&group);
            }
        }
    }

    fn outlook(&self, record: &Record, it: &Local, survey: &Survey) -> Option<Outlook> {
        let id = &it.spec.id;
        match survey.intent(id) {
            // Other nodes ignore an unmanaged instance. The outlook is in place for the moment when management resumes.
            Intent::Rest
                if self.management(it) != Management::Managed || record.maintenance_of(&it.group).is_some() =>
            {
                Some(Outlook::MayRestart)
            }
            Intent::Rest if self.half(id).is_some() || (self.context.awaits_files && !it.in_model) => None,
            Intent::Rest => Some(Outlook::Stalled),
            _ if it.is_stalled => Some(Outlook::Stalled),
            Intent::Run if it.holds() && (survey.must_stop(id) || it.unwatched) => Some(Outlook::MayRestart),
            Intent::Run | Intent::Leave | Intent::Stop => None,
        }
    }

    /// Returns true while a reload, or the first monitor after maintenance, may still end in a restart that spreads to dependents.
    fn has_doubts(&self) -> bool {
        let is_in_doubt = |it: &Local| {
            it.state == State::Running
                && (it.unwatched || it.changed())
                && self.intent_of(it) == Intent::Run
                && !self.has_to_stop(it, Intent::Run)
        };
        self.is_behind() || self.resources.values().any(is_in_doubt)
    }
}
