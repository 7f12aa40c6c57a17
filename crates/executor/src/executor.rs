//! The executor's state, and how each input changes it. `reconcile` decides which operations follow.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, MemberState};
use hearth_model::graph::Graph;
use hearth_types::{
    AssignmentId, EpochName, FailurePolicy, GroupId, Incarnation, MembershipGeneration, NodeName, OpId, ResourceId,
    Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::index::ResourceIndex;
use crate::local::{DirtyReason, LocalResource, ResourcePhase, is_default};
use crate::outbox::{Outbox, local_member};
use crate::started::StartedList;
use crate::{
    ExecutorInput, ExecutorOutput, ExecutorPolicy, ExecutorTimer, LocalState, NodeContext, OpenFailure, OutgoingReport,
    Permissions, ResourceEvent, ResourceEventKind, StartedResource, UnmetCheck,
};

/// The state machine that runs this node's part of the plan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Executor {
    pub(crate) local: NodeName,
    pub(crate) incarnation: Incarnation,
    #[serde(rename = "record")]
    pub(crate) cluster_state: Option<ClusterState>,
    #[serde(rename = "rights")]
    pub(crate) permissions: Permissions,
    pub(crate) policy: ExecutorPolicy,
    #[serde(default)]
    #[serde(rename = "failing")]
    pub(crate) failure_policy: FailurePolicy,
    /// The graph in effect.
    #[serde(default, skip_serializing_if = "Graph::is_empty")]
    pub(crate) graph: Graph,
    /// The last [`ExecutorInput::Graph`]: its digest, the graph, and whether that has taken effect.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) configured: (u64, Graph, bool),
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) context: NodeContext,
    /// The last [`ExecutorInput::Peers`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) peers: Option<BTreeMap<NodeName, Incarnation>>,
    /// The last [`ExecutorInput::UnmetChecks`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unmet_checks: BTreeMap<GroupId, UnmetCheck>,
    /// True if this node has the attribute `maintenance`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) node_in_maintenance: bool,
    pub(crate) stop_everything: bool,
    pub(crate) now: Timestamp,
    /// True if both the permissions and the cluster state allow this node to keep its resources, as of the last input.
    #[serde(rename = "kept")]
    pub(crate) has_lease: bool,
    pub(crate) resources: BTreeMap<ResourceId, LocalResource>,
    pub(crate) outbox: Outbox,
    /// The membership generation for which `ProbesDone` has been sent.
    pub(crate) probes_done: Option<MembershipGeneration>,
    /// The results of the requested address conflict probes. An error holds the hardware address of the host that
    /// answered, if known.
    #[serde(rename = "wire")]
    pub(crate) conflict_results: BTreeMap<ResourceId, Result<(), Option<String>>>,
    #[serde(rename = "need_wire")]
    pub(crate) conflict_probes: BTreeSet<ResourceId>,
    /// Addresses that a node already has, each with the reason for waiting.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) foreign: BTreeMap<ResourceId, String>,
    /// The foreign addresses that the driver has been asked to adopt.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) adopted_foreign: BTreeSet<ResourceId>,
    pub(crate) adoptable: BTreeMap<ResourceId, StartedResource>,
    pub(crate) started: StartedList,
    /// The failures from the previous daemon that are waiting for an operator, until they can be reported to the
    /// cluster state.
    #[serde(default)]
    #[serde(rename = "failed_before")]
    pub(crate) inherited_failures: BTreeMap<ResourceId, OpenFailure>,
    /// All failures on this node that are waiting for an operator.
    #[serde(default)]
    #[serde(rename = "open")]
    pub(crate) open_failures: BTreeMap<ResourceId, OpenFailure>,
    pub(crate) last_op: u64,
    /// The assignments that previous daemons have given back, and the epoch in whose lineage they are valid (R-TAKE-1).
    #[serde(rename = "remembered")]
    pub(crate) inherited_spent: Option<(EpochName, BTreeMap<ResourceId, AssignmentId>)>,
    /// The next deadline. It is cached after every input, like `served_addresses`, because both are queried on every
    /// heartbeat.
    due: Option<(Timestamp, ExecutorTimer)>,
    #[serde(rename = "running")]
    pub(crate) served_addresses: Arc<BTreeSet<ResourceId>>,
    #[serde(skip)]
    pub(crate) index: ResourceIndex,
    /// The resources that the latest cluster state has removed.
    #[serde(skip)]
    pub(crate) dropped: Vec<ResourceId>,
    /// The operations whose recurring monitors the driver still runs for those resources.
    #[serde(skip)]
    pub(crate) obsolete_monitors: BTreeSet<OpId>,
    #[serde(skip)]
    pub(crate) evaluations: u64,
}

impl Executor {
    /// Creates an executor that runs no operation until it receives a cluster state.
    pub fn new(local: NodeName, incarnation: Incarnation) -> Executor {
        Executor {
            local,
            incarnation,
            cluster_state: None,
            permissions: Permissions { keep: true, start: false, restart_only: false, not_after: None },
            policy: ExecutorPolicy::default(),
            failure_policy: FailurePolicy::default(),
            graph: Graph::default(),
            configured: Default::default(),
            context: NodeContext::default(),
            peers: None,
            unmet_checks: BTreeMap::new(),
            node_in_maintenance: false,
            stop_everything: false,
            now: Timestamp::ZERO,
            has_lease: true,
            resources: BTreeMap::new(),
            outbox: Outbox::default(),
            probes_done: None,
            conflict_results: BTreeMap::new(),
            conflict_probes: BTreeSet::new(),
            foreign: BTreeMap::new(),
            adopted_foreign: BTreeSet::new(),
            adoptable: BTreeMap::new(),
            started: StartedList::default(),
            inherited_failures: BTreeMap::new(),
            open_failures: BTreeMap::new(),
            last_op: 0,
            inherited_spent: None,
            due: None,
            served_addresses: Arc::default(),
            index: ResourceIndex::default(),
            dropped: Vec::new(),
            obsolete_monitors: BTreeSet::new(),
            evaluations: 0,
        }
    }

    /// Restores the assignments that earlier incarnations gave back with a report, so that nothing is ever started
    /// under them again (R-TAKE-1).
    ///
    /// Call this before passing the first cluster state. The assignments are forgotten when a cluster state arrives
    /// that does not descend from `epoch`, because their ids mean nothing there.
    pub fn restore_spent_assignments(&mut self, epoch: EpochName, spent: BTreeMap<ResourceId, AssignmentId>) {
        self.inherited_spent = Some((epoch, spent));
    }

    /// Handles one input, and appends the resulting outputs to `out` in order.
    pub fn handle(&mut self, now: Timestamp, input: ExecutorInput<'_>, out: &mut Vec<ExecutorOutput>) {
        self.now = now;
        match input {
            ExecutorInput::ClusterStateChanged(state) => self.update_cluster_state(state),
            ExecutorInput::Permissions(permissions) => {
                // Every heartbeat extends the lease, and that alone needs no reconciliation.
                let is_renewal = self.permissions.is_renewed_by(&permissions, now);
                self.permissions = permissions;
                if is_renewal && self.due.is_none_or(|(due, _)| due > now) {
                    return;
                }
            }
            ExecutorInput::Policy(policy) => self.policy = policy,
            ExecutorInput::Graph { graph, digest } => {
                self.configured = (digest, graph, false);
                if let Some(state) = self.cluster_state.clone() {
                    self.update_cluster_state(&state);
                }
            }
            ExecutorInput::Context(context) => {
                self.context = context;
                if self.postpone_large_survey() {
                    self.due = self.earliest_deadline();
                    return;
                }
            }
            ExecutorInput::UnmetChecks(unmet) => self.set_unmet_checks(unmet),
            ExecutorInput::Peers(peers) => self.peers = Some(peers),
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
                self.on_operation_finished(now, result, out);
                check.iter().for_each(|check| self.restart_checked_services(check));
            }
            ExecutorInput::AddressChanged { resource, change } => self.on_address_changed(now, &resource, change, out),
            ExecutorInput::InterfaceChanged { resource, present } => self.on_interface_changed(now, &resource, present),
            ExecutorInput::ForeignAddresses(foreign) => self.set_foreign(now, foreign),
            ExecutorInput::ProcessEnded { resource } => self.on_process_ended(now, &resource),
            ExecutorInput::MonitorDelegated { resource } => {
                if let Some(op) = self.resources.get_mut(&resource).and_then(|local| local.op.as_mut()) {
                    op.delegates_monitor = true;
                }
                return;
            }
            ExecutorInput::AddressProbed { resource, clear, answered_by } => {
                self.mark_dirty(&resource);
                if self.conflict_probes.contains(&resource) {
                    self.conflict_results.insert(resource, if clear { Ok(()) } else { Err(answered_by) });
                }
            }
            ExecutorInput::Started { adoptable } => {
                self.adoptable = adoptable.into_iter().map(|local| (local.spec.id.clone(), local)).collect();
                self.invalidate_index();
            }
            ExecutorInput::InstancesNotified { resource, action } => {
                self.on_notification_acknowledged(&resource, action)
            }
            ExecutorInput::Deadline => {}
            ExecutorInput::StopEverything => self.stop_everything = true,
        }

        let had_lease = self.has_lease;
        let evaluated = self.reconcile(now, out);
        self.refresh_index(&evaluated);
        self.due = self.earliest_deadline();
        self.update_served_addresses(had_lease, &evaluated);
        self.dropped.clear();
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

    /// Returns true from a failed start or promotion until the stop that cleans up after it has ended.
    pub fn has_failed_start(&self, resource: &ResourceId) -> bool {
        self.resources
            .get(resource)
            .is_some_and(|local| matches!(local.state, ResourcePhase::Dirty(DirtyReason::StartFailed { .. })))
    }

    /// Returns when the next [`ExecutorInput::Deadline`] is due, and why.
    pub fn next_deadline(&self) -> Option<(Timestamp, ExecutorTimer)> {
        self.due
    }

    /// Returns the reports that the cluster state does not show yet, in order. The caller must resend them periodically
    /// and whenever the DC changes.
    pub fn unconfirmed_reports(&self) -> impl Iterator<Item = &OutgoingReport> {
        self.outbox.unconfirmed()
    }

    /// Returns the last value of [`ExecutorInput::ForeignAddresses`].
    pub fn foreign_addresses(&self) -> &BTreeMap<ResourceId, String> {
        &self.foreign
    }

    /// Returns the last value of [`ExecutorInput::InterfaceChanged`] for an address, or `None` if the address is unknown.
    pub fn has_interface(&self, address: &ResourceId) -> Option<bool> {
        self.resources.get(address).map(|local| local.has_interface)
    }

    /// Returns the state of a resource on this node.
    pub fn local_state(&self, resource: &ResourceId) -> LocalState {
        self.resources.get(resource).map_or(LocalState::Unknown, LocalResource::reported_state)
    }

    /// Returns all resources that are not confirmed to be stopped on this node.
    pub fn held_resources(&self) -> BTreeSet<ResourceId> {
        let held_resources = self.resources.iter().filter(|(_, resource)| resource.is_held());
        held_resources.map(|(id, _)| id.clone()).chain(self.adoptable.keys().cloned()).collect()
    }

    /// Returns true if this incarnation has probed every resource and the cluster state shows all its reports, so that
    /// the DC may be notified.
    pub fn probes_reported(&self) -> bool {
        let Some(node) =
            self.cluster_state.as_ref().and_then(|state| local_member(state, &self.local, self.incarnation))
        else {
            return false;
        };
        node.member == MemberState::Admitted && !self.has_unknown() && !self.has_backlog() && self.outbox.is_empty()
    }

    /// Returns the index for which a result measured now, or an operation issued now, is valid (R-TAKE-1). This node
    /// knows every assignment up to that index.
    pub(crate) fn applied_index(&self) -> AssignmentId {
        AssignmentId(self.cluster_state.as_ref().map_or(0, |state| state.applied.0))
    }

    fn update_cluster_state(&mut self, state: &ClusterState) {
        let reported = |state| local_member(state, &self.local, self.incarnation).map(|node| node.reported);
        let is_same_lineage = self.cluster_state.as_ref().is_none_or(|old| {
            // An epoch founded from a restored disk descends from the current one, but lacks some of its reports.
            let has_lost_reports = reported(old).zip(reported(state)).is_some_and(|(before, now)| now < before);
            let has_not_regressed = state.epoch != old.epoch || state.applied >= old.applied;
            state.descends_from(&old.epoch) && has_not_regressed && !has_lost_reports
        });

        if self.inherited_spent.as_ref().is_some_and(|(epoch, _)| !state.descends_from(epoch)) {
            self.inherited_spent = None;
        }

        if !is_same_lineage {
            // A diverged epoch has won (R-LEDGER-6). It has not received the reports sent to the old epoch, and the
            // assignment ids given back there mean nothing in it.
            self.outbox.reset();
            self.probes_done = None;
            self.resources.values_mut().for_each(|resource| resource.spent = AssignmentId(0));
        }

        for id in self.outbox.confirm(state, &self.local, self.incarnation) {
            self.mark_dirty(&id);
        }

        let generation = |state| local_member(state, &self.local, self.incarnation).map(|node| node.generation);
        if !is_same_lineage || self.cluster_state.as_ref().and_then(generation) != generation(state) {
            self.retry_unreported_stops(state);
        }

        let has_new_graph = self.activate_graph(state.digest);
        let attribute = state.attribute(&self.local, hearth_model::graph::MAINTENANCE_ATTRIBUTE);
        self.node_in_maintenance = self.graph.is_node_in_maintenance(&self.local, attribute);
        if !is_same_lineage || has_new_graph || !self.apply_incrementally(state) {
            self.cluster_state = Some(state.clone());
            self.update_specs(state);
            self.invalidate_index();
        }
    }

    /// Schedules an immediate monitor or probe, whose result decides what the event means.
    fn on_process_ended(&mut self, now: Timestamp, id: &ResourceId) {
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
