//! The executor's state, and how each input changes it. `reconcile` decides which operations follow.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_cib::{ClusterState, MemberState};
use hearth_model::graph::Graph;
use hearth_types::{
    AssignmentId, EpochName, FailurePolicy, GroupId, Incarnation, MembershipGeneration, NodeName, OpAction, OpId,
    ResourceId, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::index::ResourceIndex;
use crate::local::{DirtyReason, LocalResource, ResourcePhase};
use crate::outbox::{ReportOutbox, local_member};
use crate::started::StartedResourceList;
use crate::{
    ExecutorInput, ExecutorOutput, ExecutorPolicy, ExecutorTimer, LocalState, NodeContext, OutgoingReport, Permissions,
    PlannerIntentions, ResourceEvent, ResourceEventKind, StartedResource, UnclearedFailure, UnmetCheck,
};

/// The time that the planner gets to revise late decisions, after the nodes have sent it their current facts.
const REVISION_PERIOD: Duration = Duration::from_millis(250);

/// The state machine that runs this node's part of the plan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Executor {
    pub(crate) local: NodeName,
    pub(crate) incarnation: Incarnation,
    pub(crate) cluster_state: Option<ClusterState>,
    pub(crate) permissions: Permissions,
    pub(crate) policy: ExecutorPolicy,
    pub(crate) failure_policy: FailurePolicy,
    /// The ordering graph that the executor currently uses.
    pub(crate) graph: Graph,
    /// The stop order that the previous daemon has saved, until the first graph is activated.
    pub(crate) inherited_graph: Graph,
    /// The ordering graph from this node's files, as a tuple: the digest of the resources, the graph, and whether it
    /// has been activated.
    pub(crate) configured_graph: (u64, Graph, bool),
    pub(crate) context: NodeContext,
    /// The peers that can respond to a change of the cluster state, with their incarnations. `None` means that all
    /// peers are assumed to respond.
    pub(crate) peers: Option<BTreeMap<NodeName, Incarnation>>,
    pub(crate) intentions: PlannerIntentions,
    /// The groups whose assignments are about to change.
    pub(crate) undecided_groups: BTreeSet<GroupId>,
    /// The groups whose `needs::` checks do not all pass on this node.
    pub(crate) unmet_checks: BTreeMap<GroupId, UnmetCheck>,
    /// True if this node has the attribute `maintenance`.
    pub(crate) node_in_maintenance: bool,
    /// The time until which the planner may take back a stop that it has decided long ago.
    pub(crate) revision_ends_at: Timestamp,
    pub(crate) stop_everything: bool,
    pub(crate) now: Timestamp,
    /// True if both the permissions and the cluster state allow this node to keep its resources, as of the last input.
    pub(crate) has_lease: bool,
    pub(crate) resources: BTreeMap<ResourceId, LocalResource>,
    pub(crate) outbox: ReportOutbox,
    /// The membership generation for which `ProbesDone` has been sent.
    pub(crate) probed_generation: Option<MembershipGeneration>,
    /// The results of the requested address conflict probes. An error holds the hardware address of the host that
    /// answered, if known.
    pub(crate) conflict_results: BTreeMap<ResourceId, Result<(), Option<String>>>,
    pub(crate) conflict_probes: BTreeSet<ResourceId>,
    /// The virtual IPs that must not be added because they are already configured on a node, each with the reason to
    /// show in the status.
    pub(crate) conflicting_addresses: BTreeMap<ResourceId, String>,
    /// The conflicting addresses that the driver has been asked to adopt.
    pub(crate) addresses_being_adopted: BTreeSet<ResourceId>,
    pub(crate) adoptable_resources: BTreeMap<ResourceId, StartedResource>,
    pub(crate) started_resources: StartedResourceList,
    /// The failures that the previous daemon left for an operator to clear. They are kept here until they can be
    /// reported to the cluster state.
    pub(crate) inherited_failures: BTreeMap<ResourceId, UnclearedFailure>,
    /// All failures on this node that are waiting for an operator.
    pub(crate) open_failures: BTreeMap<ResourceId, UnclearedFailure>,
    /// The errors of the running resources whose last monitor found their script broken.
    pub(crate) script_errors: BTreeMap<ResourceId, String>,
    /// The checks that have not passed in time since their last restart.
    pub(crate) overdue_checks: BTreeSet<ResourceId>,
    pub(crate) last_op_id: u64,
    /// The assignments that previous daemons on this node have released, and the epoch that they belong to. They are
    /// valid in that epoch and its descendants (R-TAKE-1).
    pub(crate) inherited_released_assignments: Option<(EpochName, BTreeMap<ResourceId, AssignmentId>)>,
    /// The next deadline. It is cached after every input, like `served_addresses`, because both are queried on every
    /// heartbeat.
    next_deadline: Option<(Timestamp, ExecutorTimer)>,
    pub(crate) served_addresses: Arc<BTreeSet<ResourceId>>,
    #[serde(skip)]
    pub(crate) index: ResourceIndex,
    /// The resources that were removed while handling the current input, because the cluster state no longer contains
    /// them.
    #[serde(skip)]
    pub(crate) removed_ids: Vec<ResourceId>,
    /// The delegated monitors of removed resources, which the driver is still running and must cancel.
    #[serde(skip)]
    pub(crate) obsolete_monitors: BTreeSet<OpId>,
    #[serde(skip)]
    pub(crate) evaluation_count: u64,
}

impl Executor {
    /// Creates an executor that runs no operation until it receives a cluster state.
    pub fn new(local: NodeName, incarnation: Incarnation) -> Executor {
        Executor {
            local,
            incarnation,
            cluster_state: None,
            permissions: Permissions {
                may_keep: true,
                may_start: false,
                restart_only: false,
                blocks_data: false,
                not_after: None,
            },
            policy: ExecutorPolicy::default(),
            failure_policy: FailurePolicy::default(),
            graph: Graph::default(),
            configured_graph: Default::default(),
            context: NodeContext::default(),
            peers: None,
            intentions: PlannerIntentions::default(),
            undecided_groups: BTreeSet::new(),
            unmet_checks: BTreeMap::new(),
            node_in_maintenance: false,
            revision_ends_at: Timestamp::ZERO,
            stop_everything: false,
            now: Timestamp::ZERO,
            has_lease: true,
            resources: BTreeMap::new(),
            outbox: ReportOutbox::default(),
            probed_generation: None,
            conflict_results: BTreeMap::new(),
            conflict_probes: BTreeSet::new(),
            conflicting_addresses: BTreeMap::new(),
            addresses_being_adopted: BTreeSet::new(),
            adoptable_resources: BTreeMap::new(),
            inherited_graph: Graph::default(),
            started_resources: StartedResourceList::default(),
            inherited_failures: BTreeMap::new(),
            open_failures: BTreeMap::new(),
            script_errors: BTreeMap::new(),
            overdue_checks: BTreeSet::new(),
            last_op_id: 0,
            inherited_released_assignments: None,
            next_deadline: None,
            served_addresses: Arc::default(),
            index: ResourceIndex::default(),
            removed_ids: Vec::new(),
            obsolete_monitors: BTreeSet::new(),
            evaluation_count: 0,
        }
    }

    /// Restores the assignments that earlier daemons on this node released by reporting a stop. No resource is ever
    /// started under these assignments again (R-TAKE-1).
    ///
    /// Call this before passing the first cluster state. The assignments are forgotten when a cluster state arrives
    /// that does not descend from `epoch`, because their ids mean nothing there.
    pub fn restore_released_assignments(&mut self, epoch: EpochName, released: BTreeMap<ResourceId, AssignmentId>) {
        self.inherited_released_assignments = Some((epoch, released));
    }

    /// Handles one input, and appends the resulting outputs to `out` in order.
    pub fn handle(&mut self, now: Timestamp, input: ExecutorInput<'_>, out: &mut Vec<ExecutorOutput>) {
        self.handle_all(now, [input], out);
    }

    /// Handles inputs in order. Consecutive results about addresses, which arrive by the hundred, share one evaluation.
    pub fn handle_all<'a>(
        &mut self,
        now: Timestamp,
        inputs: impl IntoIterator<Item = ExecutorInput<'a>>,
        out: &mut Vec<ExecutorOutput>,
    ) {
        self.now = now;
        let mut needs_evaluation = false;
        for input in inputs {
            let can_wait = self.is_address_result(&input);
            needs_evaluation |= self.apply_input(now, input, out);
            if !can_wait && core::mem::take(&mut needs_evaluation) {
                self.evaluate(now, out);
            }
        }
        if needs_evaluation {
            self.evaluate(now, out);
        }
    }

    fn is_address_result(&self, input: &ExecutorInput<'_>) -> bool {
        let is_address = |id: &ResourceId| self.resources.get(id).is_some_and(LocalResource::is_address);
        match input {
            ExecutorInput::OpFinished(result) => {
                self.resource_of_operation(result.id).is_some_and(|id| is_address(&id))
            }
            ExecutorInput::MonitorDelegated { resource } | ExecutorInput::AddressProbed { resource, .. } => {
                is_address(resource)
            }
            _ => false,
        }
    }

    /// Records an input. Returns true if the resources must be evaluated.
    fn apply_input(&mut self, now: Timestamp, input: ExecutorInput<'_>, out: &mut Vec<ExecutorOutput>) -> bool {
        match input {
            ExecutorInput::ClusterStateChanged(state) => self.update_cluster_state(state),
            ExecutorInput::Permissions(permissions) => {
                // Every heartbeat extends the lease. A mere extension needs no reconciliation.
                let is_renewal = self.permissions.is_renewed_by(&permissions, now);
                self.permissions = permissions;
                if is_renewal && self.next_deadline.is_none_or(|(due, _)| due > now) {
                    return false;
                }
            }
            ExecutorInput::LateDecisions => {
                if self.revision_ends_at <= now {
                    self.revision_ends_at = now + REVISION_PERIOD;
                }
                return false;
            }
            ExecutorInput::Policy(policy) => self.policy = policy,
            ExecutorInput::Graph { graph, digest } => {
                self.configured_graph = (digest, graph, false);
                if let Some(state) = self.cluster_state.clone() {
                    self.update_cluster_state(&state);
                }
            }
            ExecutorInput::Context(context) => {
                self.context = context;
                if self.defer_large_evaluation() {
                    self.next_deadline = self.earliest_deadline();
                    return false;
                }
            }
            ExecutorInput::Intentions(intentions) => {
                if intentions != self.intentions {
                    self.intentions = intentions;
                    self.index.mark_remote_instances_dirty();
                }
                return false;
            }
            ExecutorInput::UndecidedGroups(groups) => {
                self.set_undecided_groups(groups);
                return false;
            }
            ExecutorInput::UnmetChecks(unmet) => self.set_unmet_checks(unmet),
            ExecutorInput::Peers(peers) => {
                self.peers = Some(peers);
                self.index.mark_remote_instances_dirty();
            }
            ExecutorInput::FailurePolicy(failure_policy) => {
                self.failure_policy = failure_policy;
                self.invalidate_index();
            }
            ExecutorInput::OpenFailures(failures) => {
                self.open_failures.clone_from(&failures);
                self.inherited_failures = failures;
                self.invalidate_index();
            }
            ExecutorInput::OpFinished(result) => {
                let check = self.check_monitored_by(result.id);
                self.record_check_start(&result);
                self.on_operation_finished(now, result, out);
                check.iter().for_each(|check| self.restart_checked_services(check));
            }
            ExecutorInput::AddressChanged { resource, change } => self.on_address_changed(now, &resource, change, out),
            ExecutorInput::InterfaceChanged { resource, present } => self.on_interface_changed(now, &resource, present),
            ExecutorInput::ConflictingAddresses(conflicting) => self.set_conflicting_addresses(now, conflicting),
            ExecutorInput::ProcessExited { resource } => self.on_process_exited(now, &resource),
            ExecutorInput::MonitorDelegated { resource } => {
                if let Some(op) = self.resources.get_mut(&resource).and_then(|local| local.op.as_mut()) {
                    op.delegates_monitor = true;
                }
                return false;
            }
            ExecutorInput::AddressProbed { resource, is_unused, answered_by } => {
                self.mark_dirty(&resource);
                if self.conflict_probes.contains(&resource) {
                    self.conflict_results.insert(resource, if is_unused { Ok(()) } else { Err(answered_by) });
                }
            }
            ExecutorInput::Started { adoptable } => self.inherit_resources(adoptable),
            ExecutorInput::InstancesNotified { resource, action } => {
                self.on_notification_acknowledged(&resource, action)
            }
            ExecutorInput::Deadline => {}
            ExecutorInput::StopEverything => self.stop_everything = true,
        }
        true
    }

    fn evaluate(&mut self, now: Timestamp, out: &mut Vec<ExecutorOutput>) {
        let had_lease = self.has_lease;
        let evaluated = self.reconcile(now, out);
        self.refresh_index(&evaluated);
        self.next_deadline = self.earliest_deadline();
        self.update_served_addresses(had_lease, &evaluated);
        self.removed_ids.clear();
        out.extend(core::mem::take(&mut self.obsolete_monitors).into_iter().map(ExecutorOutput::CancelOp));
    }

    /// Returns true once the executor has received a cluster state. It runs no operation before that.
    pub fn has_cluster_state(&self) -> bool {
        self.cluster_state.is_some()
    }

    /// Returns the cluster state that the executor received last.
    pub fn cluster_state(&self) -> Option<&ClusterState> {
        self.cluster_state.as_ref()
    }

    /// Returns true if a start or promotion of the resource has failed, and the stop that cleans up after it has not
    /// finished yet.
    pub fn has_failed_start(&self, resource: &ResourceId) -> bool {
        self.resources
            .get(resource)
            .is_some_and(|local| matches!(local.state, ResourcePhase::Dirty(DirtyReason::StartFailed { .. })))
    }

    /// Returns true if a start of the resource has been issued, and has neither finished nor been cancelled.
    pub fn is_starting(&self, resource: &ResourceId) -> bool {
        let op = self.resources.get(resource).and_then(|local| local.op.as_ref());
        op.is_some_and(|op| op.action == OpAction::Start && !op.cancelled)
    }

    /// Returns true if a start of the address has not finished, and the address must be removed again afterwards.
    pub fn is_lost_while_starting(&self, address: &ResourceId) -> bool {
        self.resources.get(address).is_some_and(LocalResource::is_lost_while_starting)
    }

    /// Returns when the next [`ExecutorInput::Deadline`] is due, and why.
    pub fn next_deadline(&self) -> Option<(Timestamp, ExecutorTimer)> {
        self.next_deadline
    }

    /// Returns the reports that the cluster state does not show yet, in order. The caller must resend them periodically
    /// and whenever the DC changes.
    pub fn unconfirmed_reports(&self) -> impl Iterator<Item = &OutgoingReport> {
        self.outbox.unconfirmed_reports()
    }

    /// Returns the virtual IPs that must not be added because they are already configured on a node, each with the
    /// reason.
    pub fn conflicting_addresses(&self) -> &BTreeMap<ResourceId, String> {
        &self.conflicting_addresses
    }

    /// Returns the running resources whose script can no longer report their status, each with the error.
    pub fn script_errors(&self) -> &BTreeMap<ResourceId, String> {
        &self.script_errors
    }

    /// Returns whether this node has a network interface for an address, or `None` if the address resource is unknown.
    pub fn has_interface(&self, address: &ResourceId) -> Option<bool> {
        self.resources.get(address).map(|local| local.has_interface)
    }

    /// Returns the state of a resource on this node.
    pub fn local_state(&self, resource: &ResourceId) -> LocalState {
        self.resources.get(resource).map_or(LocalState::Unknown, LocalResource::reported_state)
    }

    /// Returns all resources that are not confirmed to be stopped on this node.
    pub fn possibly_active_resources(&self) -> BTreeSet<ResourceId> {
        let held_resources = self.resources.iter().filter(|(_, resource)| resource.may_be_active());
        held_resources.map(|(id, _)| id.clone()).chain(self.adoptable_resources.keys().cloned()).collect()
    }

    /// Returns true if this incarnation has probed every resource and the cluster state shows all its reports, so that
    /// the DC may be notified.
    pub fn are_probes_reported(&self) -> bool {
        let Some(node) =
            self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation))
        else {
            return false;
        };
        node.member == MemberState::Admitted
            && !self.has_unprobed_resources()
            && !self.has_backlog()
            && self.outbox.is_empty()
    }

    /// Returns the index of the last log entry that this node has applied. A result that is measured now, or an
    /// operation that is issued now, covers all assignments up to this index (R-TAKE-1).
    pub(crate) fn applied_index(&self) -> AssignmentId {
        AssignmentId(self.cluster_state.as_ref().map_or(0, |state| state.applied.0))
    }

    fn update_cluster_state(&mut self, state: &ClusterState) {
        let reported = |state| local_member(state, &self.local, self.incarnation).map(|node| node.last_report_number);
        let is_same_lineage = self.cluster_state.as_ref().is_none_or(|old| {
            // An epoch founded from a restored disk descends from the current one, but lacks some of its reports.
            let has_lost_reports = reported(old).zip(reported(state)).is_some_and(|(before, now)| now < before);
            let has_not_regressed = state.epoch != old.epoch || state.applied >= old.applied;
            state.descends_from(&old.epoch) && has_not_regressed && !has_lost_reports
        });

        if self.inherited_released_assignments.as_ref().is_some_and(|(epoch, _)| !state.descends_from(epoch)) {
            self.inherited_released_assignments = None;
        }

        if !is_same_lineage {
            // A diverged epoch has won (R-LEDGER-6). The reports sent to the old epoch never reached it, and the log
            // indices of the old epoch are meaningless in it.
            self.outbox.reset();
            self.probed_generation = None;
            self.resources.values_mut().for_each(LocalResource::forget_log_indices);
        }

        for id in self.outbox.remove_confirmed(state, &self.local, self.incarnation) {
            self.mark_dirty(&id);
        }

        let generation = |state| local_member(state, &self.local, self.incarnation).map(|node| node.generation);
        let has_changed_stop_failure = |old: &ClusterState| {
            let changed = state.failures.changed_keys(&old.failures);
            changed.iter().any(|(_, node, action)| *node == self.local && *action == OpAction::Stop)
        };
        let old = self.cluster_state.as_ref();
        if !is_same_lineage
            || old.and_then(generation) != generation(state)
            || old.is_some_and(has_changed_stop_failure)
        {
            self.retry_unreported_stops(state);
        }

        let has_new_graph = self.activate_graph(state);
        self.node_in_maintenance = state.has_maintenance_attribute(&self.graph, &self.local);
        if !is_same_lineage || has_new_graph || !self.apply_incrementally(state) {
            self.cluster_state = Some(state.clone());
            self.update_specs(state);
            self.invalidate_index();
        }
    }

    /// Handles the exit of a service's process by scheduling an immediate monitor or probe. Its result decides whether
    /// the service has failed.
    fn on_process_exited(&mut self, now: Timestamp, id: &ResourceId) {
        self.mark_dirty(id);
        let is_monitored = |resource: &&mut LocalResource| {
            matches!(resource.state, ResourcePhase::Running | ResourcePhase::Stopped) && resource.spec.monitor.is_some()
        };
        if let Some(resource) =
            self.resources.get_mut(id).filter(is_monitored).filter(|resource| !resource.is_within_start_delay(now))
        {
            resource.monitor_at = Some(now);
        }
    }
}

/// Appends a timeline event to `out`.
pub(crate) fn emit_event(out: &mut Vec<ExecutorOutput>, kind: ResourceEventKind, id: Option<&ResourceId>, text: &str) {
    out.push(ExecutorOutput::Event(ResourceEvent { kind, resource: id.cloned(), text: String::from(text) }));
}
