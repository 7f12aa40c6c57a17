//! Produces the outputs other than operations: reports, conflict probe requests, announcements and reasons for waiting.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{MemberState, ReportKind, ResourceState};
use hearth_model::graph::{Action, Graph};
use hearth_types::{OnStopFail, OpAction, ResourceId, ResourceSpec, Timestamp};

use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{
    ANNOUNCE_PERIOD, DirtyReason, EARLY_ANNOUNCE_PERIOD, EARLY_ANNOUNCEMENTS, LocalResource, ResourcePhase, RunningOp,
};
use crate::migration::MigrationRole;
use crate::outbox::local_member;
use crate::{Executor, ExecutorOutput, StartedResource};

impl Executor {
    pub(crate) fn report_changes(
        &mut self,
        now: Timestamp,
        ids: &[ResourceId],
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        self.request_conflict_probes(ids, evaluation, out);
        self.report_wait_reasons(now, ids, evaluation, out);
        self.announce_addresses(now, ids, evaluation, out);
        self.report_inherited_failures();
        ids.iter().for_each(|id| self.report_unexpected_instance(now, id));
        self.report_states(ids, evaluation);
        self.report_outlooks(ids, evaluation);
        self.persist_open_failures(ids, out);

        let Some(state) = &self.cluster_state else { return };
        let released = self.outbox.number_new_reports(state, &self.local, self.incarnation);
        out.extend(released.iter().cloned().map(ExecutorOutput::Report));
        self.report_probes_done(out);
    }

    /// Saves the list of started resources for the next daemon. The output is inserted at `index`, so that it precedes
    /// the starts that it lists (R-TAKE-4).
    pub(crate) fn persist_started_resources(
        &mut self,
        ids: &[ResourceId],
        index: usize,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let mut has_changed = false;
        for id in ids.iter().chain(&self.removed_ids) {
            let current =
                self.resources.get(id).and_then(|resource| to_started_resource(resource, self.latest_graph()));
            // The previous daemon's entry remains valid until the resource has been probed.
            let started = current.or_else(|| self.adoptable_resources.get(id).cloned());
            has_changed |= self.started_resources.set_entry(id, started);
        }
        if has_changed {
            out.insert(index, ExecutorOutput::Started(self.started_resources.clone()));
        }
    }

    fn request_conflict_probes(
        &mut self,
        ids: &[ResourceId],
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let needs_probe = |id: &ResourceId| {
            self.resources.get(id).is_some_and(|resource| {
                resource.state == ResourcePhase::Stopped
                    && resource.op.is_none()
                    && evaluation.intent(id) == ResourceIntent::Run
                    && self.requires_conflict_probe(id, resource)
            })
        };

        let differs = |id: &&ResourceId| needs_probe(id) != self.conflict_probes.contains(*id);
        let changed: Vec<ResourceId> = ids.iter().chain(&self.removed_ids).filter(differs).cloned().collect();
        if !changed.is_empty() {
            for id in changed {
                if self.conflict_probes.remove(&id) {
                    self.conflict_results.remove(&id);
                } else {
                    self.conflict_probes.insert(id);
                }
            }
            out.push(ExecutorOutput::ProbeAddresses(self.conflict_probes.clone()));
        }
    }

    /// Reports why resources are waiting, and records which of them are stalled.
    fn report_wait_reasons(
        &mut self,
        now: Timestamp,
        ids: &[ResourceId],
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        for id in ids {
            let Some(resource) = self.resources.get(id) else { continue };
            let (reason, is_persistent) = self.wait_reason(now, resource, evaluation).unwrap_or_default();
            let reason = reason.or_else(|| resource.describe_delay());
            let blocks_start = is_persistent && !evaluation.must_stop(id) && resource.state != ResourcePhase::Running;
            // Whether a restart must be announced depends on the assignments of its dependents.
            if resource.op.is_none() && self.restart_concerns_peers(resource, evaluation) {
                self.index.reevaluate_on_next_input(id);
            }

            let Some(resource) = self.resources.get_mut(id) else { continue };
            resource.is_stalled = is_persistent && !self.graph.is_empty();
            if reason != resource.waiting_reason {
                resource.waiting_reason.clone_from(&reason);
                out.push(ExecutorOutput::Waiting { resource: id.clone(), reason, blocks_start });
            }
        }
    }

    /// Returns the reason to show if a resource is waiting, and whether the wait will outlast the actions in progress.
    fn wait_reason(
        &self,
        now: Timestamp,
        resource: &LocalResource,
        evaluation: &ResourceEvaluation,
    ) -> Option<(Option<String>, bool)> {
        let (id, intent) = (&resource.spec.id, evaluation.intent(&resource.spec.id));
        if let Some(dependent) = self.index.actions.verdict(id, &self.local).and_then(|it| it.postponed_by.as_ref()) {
            return Some((Some(format!("it cannot restart while {dependent} is active")), true));
        }
        if resource.op.is_some() {
            return None;
        }
        if evaluation.must_stop(id) {
            let wait = self.order_blocker(resource, Action::Stop, evaluation)?;
            return Some(((!wait.is_ordinary).then_some(wait.reason), wait.is_persistent));
        }

        let is_paused =
            self.cluster_state.as_ref().is_some_and(|state| state.maintenance_of(&resource.group).is_some());
        if resource.stopped_in_maintenance
            && resource.state == ResourcePhase::Stopped
            && intent == ResourceIntent::HandsOff
            && is_paused
        {
            let reason = format!("{id} was not running at its last probe, and maintenance keeps it from being started");
            return Some((Some(reason), true));
        }

        let is_due = intent == ResourceIntent::Run || (self.is_banned_by_check(resource) && self.is_assigned_here(id));
        let is_waiting = matches!(resource.state, ResourcePhase::Stopped | ResourcePhase::Missing) && is_due;
        let blocker = is_waiting.then(|| self.find_start_blocker(now, resource, evaluation))??;
        Some((Some(blocker.reason), blocker.is_persistent))
    }

    fn announce_addresses(
        &mut self,
        now: Timestamp,
        ids: &[ResourceId],
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        for id in ids.iter().filter(|id| evaluation.intent(id) == ResourceIntent::Run) {
            let is_announcement_due = |resource: &&mut LocalResource| {
                resource.state == ResourcePhase::Running
                    && !resource.is_running_action(OpAction::Stop)
                    && resource.announce_at.is_some_and(|at| at <= now)
            };
            let Some(resource) = self.resources.get_mut(id).filter(is_announcement_due) else { continue };
            resource.announcement_count = resource.announcement_count.saturating_add(1);
            let period = if resource.announcement_count <= EARLY_ANNOUNCEMENTS {
                EARLY_ANNOUNCE_PERIOD
            } else {
                ANNOUNCE_PERIOD
            };
            resource.announce_at = Some(align_announcement(now + period));
            out.push(ExecutorOutput::Announce { resource: id.clone(), burst: false });
        }
    }

    /// Reports each local state that neither the cluster state nor a pending report shows.
    fn report_states(&mut self, ids: &[ResourceId], evaluation: &ResourceEvaluation) {
        let Some(state) = &self.cluster_state else { return };
        let applied = self.applied_index();
        for id in ids {
            let has_failed = self.resources.get(id).is_some_and(|resource| resource.is_failure_ignored)
                && self.is_only_monitored(id);
            let is_untouched = self.is_blocked_by_failure(id) || has_failed;
            // A resource that may still arrive by migration must not be reported as stopped.
            let is_awaited = matches!(
                self.migration_role(id),
                Some(MigrationRole::AwaitingSource(_) | MigrationRole::MigratingIn(_))
            );
            let stays_down = self.is_stopped_but_reported_started(state, id, evaluation);
            // Do not report the stop if this node is about to be fenced for the resource's failure, because the report
            // would clear that failure.
            let awaits_fence = state.has_fatal_failure(&self.failure_policy, id, &self.local)
                && !state.is_admitted(&self.local)
                && !self.stop_everything;
            let Some(resource) = self.resources.get(id).filter(|_| !awaits_fence) else { continue };
            let is_stale = self.is_restarting(resource, evaluation) || self.should_report_stop(state, resource);
            let withholds_start =
                resource.withholds_start_report && self.index.actions.has_unstopped_dependent(id, &self.local);
            let Some(resource) = self.resources.get_mut(id) else { continue };
            resource.withholds_start_report = withholds_start;

            let newest = self.outbox.newest_state_report(id);
            let is_reported_started = match newest {
                Some(report) => matches!(report.kind, ReportKind::Started | ReportKind::Running),
                None => state.is_started(id, &self.local),
            };
            let flag = state.active_flag(id, &self.local);

            let kind = match resource.state {
                ResourcePhase::Stopped
                    if resource.op.is_none()
                        && !is_awaited
                        && (stays_down
                            || (evaluation.intent(id) == ResourceIntent::Stop
                                && is_permanently_stopped(state, resource, id, self.stop_everything, &self.local))) =>
                {
                    let is_pending = newest.is_some_and(|report| {
                        clears_active_flag(&report.kind, &resource.spec)
                            && flag.is_none_or(|flag| flag <= report.applied_index)
                    });
                    if flag.is_none() || is_pending {
                        continue;
                    }
                    resource.released_assignment = resource.released_assignment.max(applied);
                    if stays_down {
                        self.index.reevaluate_soon(id);
                    }
                    match resource.started_at {
                        Some(_) => ReportKind::Stopped,
                        None => ReportKind::NotRunning,
                    }
                }
                _ if is_stale && is_reported_started => ReportKind::Stale,
                _ if is_stale => continue,
                ResourcePhase::Running if withholds_start && flag.is_some() => {
                    self.index.reevaluate_on_next_input(id);
                    continue;
                }
                ResourcePhase::Running if state.spec(id).is_some() && !is_untouched => {
                    if is_reported_started && (newest.is_some() || flag.is_some()) {
                        continue;
                    }
                    match resource.started_at {
                        Some(_) => ReportKind::Started,
                        None => ReportKind::Running,
                    }
                }
                // A clone instance that failed through its promoted role has no failure report of its own. Report it
                // here, because its stop may be blocked for a long time.
                ResourcePhase::Dirty(DirtyReason::Failed)
                    if resource.is_stalled && newest.is_none() && is_reported_started =>
                {
                    ReportKind::ProbeFailed { code: None, message: "it has failed, and cannot be stopped yet".into() }
                }
                // The resource is active, but the cluster state does not show that, because the earlier report went to
                // an abandoned epoch. Report it again before the current epoch relies on this node's probes.
                _ if flag.is_none()
                    && (resource.is_active() || resource.is_running_action(OpAction::Start))
                    && state.spec(id).is_some() =>
                {
                    if newest.is_some() {
                        continue;
                    }
                    ReportKind::ProbeFailed { code: None, message: "it may still be running here from before".into() }
                }
                _ => continue,
            };

            if !self.outbox.push(id, applied, kind) {
                // The queue is full, so try again with the next input.
                self.index.mark_dirty(id);
            }
        }
    }

    /// Returns true if a resource is stopped and will not start soon, but the cluster state still shows it as started.
    /// Correcting that needs a stop report, which also releases the assignment. The planner then assigns the resource
    /// again.
    fn is_stopped_but_reported_started(
        &self,
        state: &hearth_cib::ClusterState,
        id: &ResourceId,
        evaluation: &ResourceEvaluation,
    ) -> bool {
        let Some(resource) = self.resources.get(id).filter(|resource| resource.state == ResourcePhase::Stopped) else {
            return false;
        };
        let is_held_back = match evaluation.intent(id) {
            ResourceIntent::HandsOff => {
                self.is_unmanaged(resource, true) && state.maintenance_of(&resource.group).is_none()
            }
            ResourceIntent::Run => {
                (resource.is_stalled && self.order_blocker(resource, Action::Start, evaluation).is_some())
                    || self.must_release_old_assignment(resource)
            }
            ResourceIntent::Keep | ResourceIntent::Stop => false,
        };
        is_held_back
            && self.outbox.newest_state_report(id).is_none()
            && matches!(self.agreed_state(id), Some(ResourceState::Started | ResourceState::Stale))
    }

    fn report_probes_done(&mut self, out: &mut Vec<ExecutorOutput>) {
        let Some(state) = &self.cluster_state else { return };
        let Some(node) = local_member(state, &self.local, self.incarnation) else { return };
        let (generation, is_awaited) = (node.generation, !node.has_probed && node.member == MemberState::Admitted);
        if is_awaited && self.probed_generation != Some(generation) && self.are_probes_reported() {
            self.probed_generation = Some(generation);
            out.push(ExecutorOutput::ProbesDone);
        }
    }
}

/// Returns the saved form of a resource that is running or starting, with its place in the stop order.
fn to_started_resource(resource: &LocalResource, graph: &Graph) -> Option<StartedResource> {
    let is_start = |op: &&RunningOp| matches!(op.action, OpAction::Start | OpAction::MigrateFrom);
    let starting = resource.op.as_ref().filter(is_start).map(|op| &op.spec);
    let spec = ResourceSpec::clone(starting.or(resource.started_spec.as_ref())?);
    Some(StartedResource {
        stop_edges: graph.edges(&spec).map(|edges| edges.stop.clone()).unwrap_or_default(),
        spec,
        group: Some(resource.group.clone()),
        position: resource.position,
        passed_after_ms: resource.passed_after_ms,
        former_predecessor: resource.former_predecessor.clone(),
        former_dependents: resource.former_dependents.clone(),
    })
}

/// Returns true if a stop is permanent. A resource that was stopped only because the lease ended starts again under the
/// same assignment, and a restart in place reports no stop (R-TAKE-1).
fn is_permanently_stopped(
    state: &hearth_cib::ClusterState,
    resource: &LocalResource,
    id: &ResourceId,
    stop_everything: bool,
    local: &hearth_types::NodeName,
) -> bool {
    stop_everything
        || state.assignment_for(id, local).is_none_or(|assignment| assignment <= resource.released_assignment)
}

/// Returns true if a report clears the may-be-active flag for assignments up to its index.
fn clears_active_flag(kind: &ReportKind, spec: &ResourceSpec) -> bool {
    match kind {
        ReportKind::Stopped | ReportKind::NotRunning | ReportKind::StartFailed { .. } => true,
        ReportKind::StopFailed { .. } => spec.exclusive_objects.is_empty() && spec.on_stop_fail == OnStopFail::Ignore,
        _ => false,
    }
}

/// Rounds the time of an address announcement up to a multiple of 250 ms, so that hundreds of addresses share one
/// wake-up.
pub(crate) fn align_announcement(at: Timestamp) -> Timestamp {
    const ANNOUNCE_ALIGNMENT_NS: u64 = 250_000_000;
    Timestamp(at.0.next_multiple_of(ANNOUNCE_ALIGNMENT_NS))
}
