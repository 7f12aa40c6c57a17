//! Reconciles the local resources with the assignments in the cluster state.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, MemberState, NodeState};
use hearth_model::graph::Action;
use hearth_types::shell::quote;
use hearth_types::{
    AssignmentId, MembershipGeneration, NodeName, OpAction, OpId, OpOptions, OpRequest, ResourceId, ResourceSpec,
    Timestamp,
};

use crate::changes::changed_parameters;
use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::executor::emit_event;
use crate::local::{
    DirtyReason, LocalResource, OpDelay, PROBE_BEFORE_STOP_TIMEOUT, Presumption, ResourcePhase, RunningOp,
};
use crate::migration::MigrationRole;
use crate::outbox::local_member;
use crate::ownership::Ownership;
use crate::{Executor, ExecutorOutput, ExecutorTimer, ResourceEventKind};

/// The reason why a resource that should run here cannot start now.
pub(crate) struct StartBlocker {
    /// The reason for the delay, as it is shown in the status.
    pub reason: String,
    /// True if the cause will not go away by itself soon.
    pub is_persistent: bool,
}

impl StartBlocker {
    fn transient(reason: impl Into<String>) -> Option<StartBlocker> {
        Some(StartBlocker { reason: reason.into(), is_persistent: false })
    }

    pub(crate) fn persistent(reason: impl Into<String>) -> Option<StartBlocker> {
        Some(StartBlocker { reason: reason.into(), is_persistent: true })
    }
}

impl Executor {
    /// Issues the operations that are due, and returns the resources that it evaluated.
    pub(crate) fn reconcile(&mut self, now: Timestamp, out: &mut Vec<ExecutorOutput>) -> Vec<ResourceId> {
        self.enforce_lease(out);
        if self.cluster_state.is_none() {
            return Vec::new();
        }

        let ids = self.take_changed_resources(now);
        ids.iter().for_each(|id| self.skip_forbidden_probe(id));
        ids.iter().for_each(|id| self.transfer_promotion(id));
        let mut evaluation = self.resolve_intents(ids);
        let ids = evaluation.ids();
        for id in &ids {
            self.detect_delay(now, id, out);
            self.detect_overdue_check(now, id, out);
            self.cancel_obsolete_operation(id, &evaluation, out);
        }

        // Stop virtual IPs first. Once the lease has expired, a peer may add them at any moment (R-LEASE-5).
        let (addresses, others): (Vec<_>, Vec<_>) = ids.iter().partition(|id| self.needs_urgent_stop(id));
        for id in addresses.into_iter().chain(others) {
            self.issue_run(id, Action::Stop, &mut evaluation, out);
        }

        let before_starts = out.len();
        for id in &ids {
            self.probe_if_due(now, id, out);
            self.migrate_if_due(now, id, &evaluation, out);
            self.issue_run(id, Action::Start, &mut evaluation, out);
            self.reload_if_due(id, &evaluation, out);
            self.monitor_if_due(now, id, &evaluation, out);
            self.reprobe_if_due(now, id, &evaluation, out);
        }

        let ids = evaluation.ids();
        self.persist_started_resources(&ids, before_starts, out);
        self.report_changes(now, &ids, &evaluation, out);
        ids
    }

    /// Issues the start or stop of a resource if it is due, and then those of the addresses that were waiting for it to begin.
    fn issue_run(
        &mut self,
        first: &ResourceId,
        action: Action,
        evaluation: &mut ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let mut next = Some(first.clone());
        while let Some(id) = next {
            self.add_to_evaluation(&id, evaluation);
            let is_issued = match action {
                Action::Start => self.start_if_due(self.now, &id, evaluation, out),
                Action::Stop => self.stop_if_due(self.now, &id, evaluation, out),
            };

            let is_passed = id != *first && self.index.actions.pending(&id, &self.local, action).is_none();
            next = self.index.actions.next_in_run(&id, action).filter(|_| is_issued || is_passed).cloned();
        }
    }

    fn needs_urgent_stop(&self, id: &ResourceId) -> bool {
        !self.has_lease && self.resources.get(id).is_some_and(LocalResource::is_address)
    }

    /// Issues the stop of a resource if it is due. Returns true if it was issued.
    fn stop_if_due(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) -> bool {
        let Some(resource) = self.resources.get(id) else { return false };
        if resource.op.is_some()
            || !evaluation.must_stop(id)
            || resource.stop_retry_at > now
            || self.awaits_revision(resource)
            || self.is_stop_retry_blocked(resource)
        {
            return false;
        }
        if self.probe_before_stop(id, out) {
            return false;
        }
        let Some(resource) = self.resources.get(id) else { return false };
        if !self.needs_urgent_stop(id)
            && (evaluation.probing || self.order_blocker(resource, Action::Stop, evaluation).is_some())
        {
            return false;
        }

        let spec = resource.active_spec();
        let reason = match evaluation.intent(id) {
            ResourceIntent::Stop if !self.has_lease => "stopping (this node is no longer allowed to run resources)",
            ResourceIntent::Stop if self.is_banned_by_check(resource) => {
                "stopping (a needs:: check fails on this node)"
            }
            ResourceIntent::Stop => "stopping (it should no longer run on this node)",
            _ if matches!(resource.state, ResourcePhase::Dirty(DirtyReason::StartFailed { .. })) => {
                "stopping, to clean up after its failed start"
            }
            _ if self.is_group_halted(resource) => "stopping after a failure (on_fail stop)",
            _ => "stopping, to restart it",
        };

        if self.awaits_notification(id, OpAction::Stop, out) {
            return false;
        }
        emit_event(out, ResourceEventKind::Stopping, Some(id), reason);
        self.issue_operation(id, OpAction::Stop, spec, out);
        true
    }

    /// Returns true if the planner has stopped a healthy group by a late decision, and may still take that back. The stop is not
    /// urgent, because no other node can start the group before it has ended.
    fn awaits_revision(&self, resource: &LocalResource) -> bool {
        let is_only_withdrawn = |state: &ClusterState| {
            let id = &resource.spec.id;
            state.nodes.get(&self.local).is_some_and(|node| node.unclean.is_none())
                && !state.assignments.contains_key(&resource.group)
                && state.active_nodes(id).all(|node| *node == self.local)
        };
        self.now < self.revision_ends_at
            && resource.state == ResourcePhase::Running
            && resource.in_model
            && self.has_lease
            && !self.stop_everything
            && !self.context.is_releasing
            && !self.is_banned_by_check(resource)
            && self.cluster_state.as_ref().is_some_and(is_only_withdrawn)
    }

    /// Returns true if `resource-discovery` forbids a probe. A resource that Hearth may have started here is always probed.
    pub(crate) fn is_probe_forbidden(&self, resource: &LocalResource) -> bool {
        let id = &resource.spec.id;
        !self.graph.is_probed_on(&resource.spec, &self.local)
            && !self.adoptable_resources.contains_key(id)
            && self.cluster_state.as_ref().is_some_and(|state| state.active_flag(id, &self.local).is_none())
    }

    /// Treats a resource that must not be probed as stopped.
    fn skip_forbidden_probe(&mut self, id: &ResourceId) {
        let is_due = |resource: &LocalResource| {
            resource.state == ResourcePhase::Unknown && resource.op.is_none() && self.is_probe_forbidden(resource)
        };
        if self.resources.get(id).is_some_and(is_due) {
            self.resources.get_mut(id).into_iter().for_each(LocalResource::set_stopped);
        }
    }

    fn probe_if_due(&mut self, now: Timestamp, id: &ResourceId, out: &mut Vec<ExecutorOutput>) {
        let Some(resource) = self.resources.get(id) else { return };
        if resource.state == ResourcePhase::Unknown
            && resource.op.is_none()
            && resource.retry_at <= now
            && !self.is_probe_forbidden(resource)
        {
            let spec = resource.spec.clone();
            self.issue_operation(id, OpAction::Probe, spec, out);
        }
    }

    /// Issues the start of a resource if it is due. Returns true if it was issued.
    fn start_if_due(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) -> bool {
        let Some(resource) = self.resources.get(id) else { return false };
        let is_startable = matches!(resource.state, ResourcePhase::Stopped | ResourcePhase::Missing);
        if !is_startable || resource.op.is_some() || evaluation.intent(id) != ResourceIntent::Run {
            return false;
        }
        if self.find_start_blocker(now, resource, evaluation).is_some() {
            return false;
        }

        let (spec, is_repair) = (resource.spec.clone(), resource.state == ResourcePhase::Missing);
        let role = self.migration_role(id);
        let skips_dependent = self.restart_concerns_peers(resource, evaluation)
            && self.index.actions.has_unstopped_dependent(id, &self.local);
        if self.awaits_notification(id, OpAction::Start, out) {
            return false;
        }

        self.expect_repair(now, id);
        if let Some(resource) = self.resources.get_mut(id) {
            resource.withholds_start_report = skips_dependent;
            if is_repair {
                resource.repaired_at = Some(now);
                resource.repair_count += u32::from(resource.is_address());
            } else {
                resource.started_at = Some(now);
            }
        }

        let (action, text) = match role {
            Some(MigrationRole::MigratingIn(from)) => (OpAction::MigrateFrom, format!("migrating live from {from}")),
            _ => (OpAction::Start, "starting".into()),
        };
        if !is_repair {
            emit_event(out, ResourceEventKind::Starting, Some(id), &text);
        }
        self.issue_operation(id, action, spec, out);
        true
    }

    /// Returns why a resource that is wanted here cannot start now. This is checked again immediately before the start
    /// is issued (R-LEASE-5).
    pub(crate) fn find_start_blocker(
        &self,
        now: Timestamp,
        resource: &LocalResource,
        evaluation: &ResourceEvaluation,
    ) -> Option<StartBlocker> {
        let obstacle = self.start_obstacle(now, resource);
        if obstacle.is_some() || resource.state == ResourcePhase::Missing {
            return obstacle;
        }
        if evaluation.probing {
            return StartBlocker::transient("Hearth is still probing the resources on this node");
        }

        let order = self.order_blocker(resource, Action::Start, evaluation);
        order
            .map(|wait| StartBlocker { reason: wait.reason, is_persistent: wait.is_persistent })
            .or_else(|| self.address_conflict(resource))
    }

    /// Returns true if something other than the order keeps a resource from starting soon.
    pub(crate) fn is_start_stalled(&self, resource: &LocalResource) -> bool {
        let blocker = || self.start_obstacle(self.now, resource).or_else(|| self.address_conflict(resource));
        !self.permissions.may_start || blocker().is_some_and(|blocker| blocker.is_persistent)
    }

    /// Returns why a resource could not start now even if the order allowed it.
    fn start_obstacle(&self, now: Timestamp, resource: &LocalResource) -> Option<StartBlocker> {
        let id = &resource.spec.id;
        if let Some(reason) = self.node_check_blocker(resource) {
            return StartBlocker::transient(reason);
        }
        if !self.permissions.may_start || self.permissions.not_after.is_some_and(|limit| now >= limit) {
            return StartBlocker::transient("this node is not allowed to start resources at the moment");
        }
        if self.permissions.restart_only && !resource.has_run {
            return StartBlocker::persistent("it may be running on a node whose heartbeats are refused or blocked");
        }
        let group = || Some(self.cluster_state.as_ref()?.model.resource(id)?.0);
        if self.permissions.blocks_data && !resource.has_run && group().is_some_and(|group| group.holds_data()) {
            return StartBlocker::persistent(
                "it holds data, which the peer may have taken over while this node was off. Check this node's switch ports, and \
                 start the peer; if the peer is off and has not run since, run `hearth node confirm-off` for it",
            );
        }
        if !resource.has_interface {
            return StartBlocker::persistent("there is no interface for it");
        }
        if resource.retry_at > now {
            return StartBlocker::transient("it failed a moment ago and will be retried soon");
        }
        if let Some(failed) = self.find_halting_failure(id, resource) {
            return StartBlocker::persistent(format!(
                "{failed} has failed, and stays stopped (on_fail stop) until `hearth clear {word}`",
                word = quote(&failed)
            ));
        }

        if resource.state == ResourcePhase::Missing {
            return None;
        }
        if let Some(reason) = self.conflicting_addresses.get(id) {
            return StartBlocker::persistent(reason.clone());
        }

        let node = self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation));
        if node.is_none_or(|node| node.member != MemberState::Admitted) {
            return StartBlocker::transient("this node has not joined yet");
        }

        // After a split has healed, the losing node may still be running the resource although it is assigned here. The
        // cluster state shows that, and the start must wait (R-TAKE-3).
        let holder_of =
            |id| self.cluster_state.as_ref().and_then(|state| state.active_nodes(id).find(|node| **node != self.local));
        // A virtual IP must not attract clients while the data of its group waits for another node (R-TAKE-20).
        let members = group()
            .filter(|_| resource.is_address() && !resource.has_run)
            .into_iter()
            .flat_map(|group| &group.resources);
        let mut data = members.filter(|member| member.holds_data());
        let holder = holder_of(id).or_else(|| data.find_map(|member| holder_of(&member.id)));
        match (self.migration_role(id), holder.filter(|_| !resource.spec.exclusive_objects.is_empty())) {
            (Some(role), _) => StartBlocker::transient(self.migration_blocker(id, &role)?),
            (None, holder) => StartBlocker::persistent(format!("it may still be running on {}", holder?)),
        }
    }

    /// Returns a blocker if an address has to wait for a conflict probe, or another machine has answered that probe.
    fn address_conflict(&self, resource: &LocalResource) -> Option<StartBlocker> {
        let id = &resource.spec.id;
        match self.requires_conflict_probe(id, resource).then(|| self.conflict_results.get(id))? {
            Some(Ok(())) => None,
            Some(Err(Some(hardware))) => {
                StartBlocker::persistent(format!("another machine uses the address: {hardware}"))
            }
            Some(Err(None)) | None => {
                StartBlocker::transient("Hearth is checking whether another machine uses the address")
            }
        }
    }

    /// Returns true if an address needs a conflict probe before it starts (R-TAKE-6).
    ///
    /// A probe is always needed while one node of several is the sole voter. No report then proves that an address is
    /// free, even if this node stopped it itself, because another node may have taken it since. A probe is also needed
    /// until every configured node has joined and reported its resources, because such a node may be serving the address
    /// under another cluster manager, or under a cluster state of its own.
    pub(crate) fn requires_conflict_probe(&self, id: &ResourceId, resource: &LocalResource) -> bool {
        let may_be_in_use = |state: &ClusterState| {
            let decides_alone = state.voters.len() == 1 && state.node_order.len() > 1;
            decides_alone || state.needs_address_probe.contains(id) || self.has_unreported_peer(state)
        };
        resource.is_address()
            && resource.spec.probe_before_add
            && match resource.ownership {
                Ownership::Free => self.cluster_state.as_ref().is_some_and(may_be_in_use),
                Ownership::Contested | Ownership::Withdrawn => true,
                Ownership::Acquired | Ownership::Disputed => false,
            }
    }

    /// Returns true if another configured node has never reported its resources.
    pub(crate) fn has_unreported_peer(&self, state: &ClusterState) -> bool {
        state.node_order.iter().any(|name| *name != self.local && has_never_reported(state, name))
    }

    /// Records a new operation on the resource, and appends the request to run it.
    pub(crate) fn issue_operation(
        &mut self,
        id: &ResourceId,
        action: OpAction,
        spec: Arc<ResourceSpec>,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let known_index: AssignmentId = self.applied_index();
        self.last_op_id += 1;
        let op = OpId(self.last_op_id);
        let is_start = action == OpAction::Start;
        let not_after = self.permissions.not_after.filter(|_| action.activates_resource());

        let timeout = match action {
            OpAction::Start | OpAction::Reload => spec.timeouts.start,
            OpAction::Stop => spec.timeouts.stop,
            OpAction::Probe | OpAction::Monitor | OpAction::Notify => spec.timeouts.monitor,
            OpAction::MigrateTo | OpAction::MigrateFrom => spec.timeouts.migrate.unwrap_or(spec.timeouts.start),
        };
        let agent_spec = match action {
            OpAction::MigrateTo | OpAction::MigrateFrom => self.spec_with_migration_nodes(id, &spec),
            _ => spec.clone(),
        };
        let lifetime = self.policy.address_lifetime.filter(|_| is_start && spec.address().is_some());

        let stopping = self.resources.get(id).filter(|_| action == OpAction::Stop);
        let is_urgent = stopping.is_some_and(|resource| self.is_stop_urgent(resource));
        let follows_fault = stopping.is_some_and(|resource| self.is_stop_due_to_local_fault(resource));
        let times_out_early = action == OpAction::Monitor && self.may_time_out_early(id);

        if let Some(resource) = self.resources.get_mut(id) {
            let settings = resource.operation_settings(action);
            let timeout = settings.and_then(|settings| settings.timeout).unwrap_or(timeout);
            let delays_stop = action == OpAction::Probe && resource.is_probed_before_stop();
            let timeout = if delays_stop { timeout.min(PROBE_BEFORE_STOP_TIMEOUT) } else { timeout };
            let reloaded = resource.started_spec.as_ref().filter(|_| action == OpAction::Reload);
            let options = OpOptions {
                variables: resource.operations.variables(settings),
                changed_parameters: reloaded.map(|running| changed_parameters(running, &spec)).unwrap_or_default(),
                explicit_monitors: !resource.operations.explicit_monitors().is_empty(),
                presumes_running: action == OpAction::Probe && resource.presumption == Presumption::Running,
                is_urgent,
                follows_fault,
                times_out_early,
            };
            // The next input evaluates the effect on other resources.
            self.index.mark_dirty(id);
            resource.op = Some(RunningOp {
                id: op,
                action,
                applied_index: known_index,
                spec,
                not_after,
                cancelled: false,
                delegates_monitor: false,
                delay: OpDelay::new(resource, action, timeout, self.now),
            });
            out.push(ExecutorOutput::StartOp(OpRequest {
                id: op,
                action,
                resource: agent_spec,
                timeout,
                lifetime,
                not_after,
                options,
            }));
        }
    }

    /// Returns the next time at which an action on the resource may become due. Past times are ignored, because such an
    /// action is waiting for something else.
    pub(crate) fn resource_deadline(&self, resource: &LocalResource) -> Option<(Timestamp, ExecutorTimer)> {
        let is_idle = resource.op.is_none();
        let is_running = resource.state == ResourcePhase::Running;
        let times = [
            ((is_idle && resource.state != ResourcePhase::Running).then_some(resource.retry_at), ExecutorTimer::Retry),
            ((is_idle && resource.is_active()).then_some(resource.stop_retry_at), ExecutorTimer::Retry),
            (
                resource
                    .monitor_at
                    .filter(|_| is_idle && matches!(resource.state, ResourcePhase::Running | ResourcePhase::Stopped)),
                ExecutorTimer::Monitor,
            ),
            (self.awaits_revision(resource).then_some(self.revision_ends_at), ExecutorTimer::Retry),
            (resource.op.as_ref().and_then(|op| op.delay?.delayed_at), ExecutorTimer::Retry),
            (resource.repair_due_at, ExecutorTimer::Retry),
            (resource.announce_at.filter(|_| is_running), ExecutorTimer::Announce),
        ];
        let due = times.into_iter().filter_map(|(at, kind)| at.filter(|at| *at > self.now).map(|at| (at, kind)));
        due.min()
    }
}

fn has_never_reported(state: &ClusterState, name: &NodeName) -> bool {
    let never_admitted = MembershipGeneration::default();
    let is_in_first_probes = |node: &NodeState| {
        node.generation == never_admitted.next() && node.member == MemberState::Admitted && !node.has_probed
    };
    !state.model.is_witness(name)
        && state.nodes.get(name).is_none_or(|node| node.generation == never_admitted || is_in_first_probes(node))
}
