//! Owns the local executor, and tracks the inputs that it has received and the reports that the DC still needs.

mod addresses;
pub(crate) mod addressing;
pub(crate) mod adoption;
pub(crate) mod blocked_starts;
pub(crate) mod hooks;
mod merged_notices;
pub(crate) mod node_attributes;
mod node_checks;
pub(crate) mod notifications;
mod notify_variables;
mod progress;
pub(crate) mod readiness;
pub(crate) mod replication;
mod weights;

use crate::Severity;
use crate::agreement::RETRY_INTERVAL;
use crate::alerts::triggers::alert_local_failure;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::Effects;
use crate::resources::node_attributes::PendingAttributes;
use crate::resources::notifications::CloneNotices;
use hearth_api::WaitingAddressView;
use hearth_cib::{ClusterState, Entry, ReportKind};
use hearth_executor::{
    Executor, ExecutorInput, ExecutorOutput, ExecutorPolicy, LocalState, NodeContext, OutgoingReport, Permissions,
    ResourceEventKind,
};
use hearth_types::{
    EpochName, GroupId, Incarnation, MembershipGeneration, NodeName, ResourceId, ResourceSpec, Timestamp,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The local resources: the executor, the inputs that it was last given, and the state of the reports to the DC.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Resources {
    executor: Executor,
    executor_permissions: Option<Permissions>,
    /// The last probe result that the executor was given for each virtual IP: whether the address is unused, and which
    /// host replied.
    probe_results: BTreeMap<ResourceId, (bool, Option<String>)>,
    addresses_to_probe: BTreeSet<ResourceId>,
    /// The reason why each resource is waiting.
    wait_reasons: BTreeMap<ResourceId, String>,
    /// True once this incarnation has probed all its resources.
    probes_done: bool,
    resend_at: Timestamp,
    /// The DC that reports were last sent to.
    last_dc: Option<NodeName>,
    /// The epoch for which this incarnation has reported that it keeps resources only under a lease.
    lease_reported_for: Option<EpochName>,
    /// The epoch, membership generation and timeout in milliseconds for which this incarnation has reported its
    /// watchdog.
    watchdog_report: Option<(EpochName, MembershipGeneration, Option<u32>)>,
    /// The cluster state that the executor uses while this node has no epoch. It has no assignments.
    shadow_state: Option<ClusterState>,
    /// True once all resources of the shadow state have been probed.
    shadow_probed: bool,
    gated_addresses: Vec<ResourceSpec>,
    gate_dirty: bool,
    /// The attribute changes that the cluster state does not reflect yet.
    attributes: PendingAttributes,
    /// The notifications between clone instances that are in progress.
    notices: CloneNotices,
    /// The time since which this node has had no quorum. Only kept for a cluster with resources.crm.
    without_quorum_since: Option<Timestamp>,
    /// The last time at which this node had no quorum.
    without_quorum_at: Option<Timestamp>,
    /// The time since which the cluster has been unable to decide, for lack of a quorum or a disk.
    undecided_since: Option<Timestamp>,
    /// The time at which the last long outage of that kind ended.
    recovered_at: Option<Timestamp>,
    node_checks: node_checks::NodeChecks,
    /// The state that was last reported to the hooks of each group.
    hook_states: BTreeMap<GroupId, hooks::HookState>,
    /// The members of each group whose hooks were removed from the configuration. Those hooks get their last call once
    /// the members have stopped.
    watched_members: BTreeSet<BTreeSet<ResourceId>>,
    /// The node attributes that follow from the driver's reports on addresses.
    address_attributes: BTreeMap<String, Option<String>>,
    /// The virtual IPs whose provider has not assigned them in time to their owner, which is another node.
    overdue_addresses: BTreeSet<ResourceId>,
    /// The time since which a persistent cause has blocked the start of each resource.
    blocked_since: BTreeMap<ResourceId, Timestamp>,
    readiness: Option<readiness::LocalReadiness>,
    /// The latest response of each check whose start is waiting for its service.
    check_responses: BTreeMap<ResourceId, String>,
    replication: replication::Replication,
    /// The weights of real servers that the driver has received.
    weights: BTreeMap<String, String>,
}

impl Resources {
    pub(crate) fn attributes(&self) -> &PendingAttributes {
        &self.attributes
    }

    pub(crate) fn executor(&self) -> &Executor {
        &self.executor
    }

    pub(crate) fn gate_dirty(&self) -> bool {
        self.gate_dirty
    }

    pub(crate) fn gated_addresses(&self) -> &[ResourceSpec] {
        &self.gated_addresses
    }

    pub(crate) fn last_dc(&self) -> Option<&NodeName> {
        self.last_dc.as_ref()
    }

    pub(crate) fn lease_reported_for(&self) -> Option<&EpochName> {
        self.lease_reported_for.as_ref()
    }

    pub(crate) fn addresses_to_probe(&self) -> &BTreeSet<ResourceId> {
        &self.addresses_to_probe
    }

    pub(crate) fn notices(&self) -> &CloneNotices {
        &self.notices
    }

    pub(crate) fn probes_done(&self) -> bool {
        self.probes_done
    }

    pub(crate) fn resend_at(&self) -> Timestamp {
        self.resend_at
    }

    pub(crate) fn shadow_state(&self) -> Option<&ClusterState> {
        self.shadow_state.as_ref()
    }

    pub(crate) fn shadow_probed(&self) -> bool {
        self.shadow_probed
    }

    pub(crate) fn executor_permissions(&self) -> Option<Permissions> {
        self.executor_permissions
    }

    pub(crate) fn probe_results(&self) -> &BTreeMap<ResourceId, (bool, Option<String>)> {
        &self.probe_results
    }

    pub(crate) fn wait_reasons(&self) -> &BTreeMap<ResourceId, String> {
        &self.wait_reasons
    }

    pub(crate) fn watchdog_report(&self) -> Option<&(EpochName, MembershipGeneration, Option<u32>)> {
        self.watchdog_report.as_ref()
    }
}

/// The number of deadtimes for which a restart waits for other nodes while there is no quorum.
const QUORUM_WAIT_DEADTIMES: u32 = 4;

impl Resources {
    /// Creates the initial state, in which no resource is known to be running.
    pub(crate) fn new(local: NodeName, incarnation: Incarnation, now: Timestamp) -> Resources {
        Resources {
            executor: Executor::new(local, incarnation),
            executor_permissions: None,
            probe_results: BTreeMap::new(),
            addresses_to_probe: BTreeSet::new(),
            wait_reasons: BTreeMap::new(),
            probes_done: false,
            resend_at: now,
            last_dc: None,
            lease_reported_for: None,
            watchdog_report: None,
            shadow_state: None,
            shadow_probed: false,
            gated_addresses: Vec::new(),
            gate_dirty: true,
            attributes: PendingAttributes::default(),
            notices: CloneNotices::default(),
            without_quorum_since: None,
            without_quorum_at: None,
            undecided_since: None,
            recovered_at: None,
            node_checks: Default::default(),
            hook_states: BTreeMap::new(),
            watched_members: BTreeSet::new(),
            address_attributes: BTreeMap::new(),
            overdue_addresses: BTreeSet::new(),
            blocked_since: BTreeMap::new(),
            readiness: None,
            check_responses: BTreeMap::new(),
            replication: Default::default(),
            weights: BTreeMap::new(),
        }
    }
}

pub(crate) fn executor_policy(cluster: &Cluster) -> ExecutorPolicy {
    ExecutorPolicy { stop_all_on_lease_loss: true, address_lifetime: Some(cluster.address_lifetime()) }
}

/// Returns true if the cluster has the quorum and the disks that a decision needs.
fn can_decide(cluster: &Cluster) -> bool {
    let lacks_disk = cluster.pair_peer().is_some_and(|peer| cluster.peer_cannot_write(&peer));
    cluster.has_quorum() && !lacks_disk && !cluster.cannot_write()
}

/// Returns the newest event about the group of `resource`, which is the cause of the resource's operations.
pub(crate) fn group_cause_event(
    cluster: &Cluster,
    fx: &Effects,
    resource: Option<&ResourceId>,
) -> Option<crate::EventId> {
    let state = cluster.cluster_state()?;
    let (group, _) = state.model.resource(resource?)?;
    fx.events.latest_event_of(group.id.as_str())
}

/// Logs a resource event of the executor, and alerts about a failure if there is no quorum.
pub(crate) fn log_executor_event(cx: &mut Context<'_>, mut note: hearth_executor::ResourceEvent) {
    let (cluster, now) = (cx.cluster, cx.now);
    if note.kind == ResourceEventKind::FoundRunning && cluster.adoptions().is_in_progress() {
        note.kind = ResourceEventKind::Adopted;
        note.text = "found running; it is left running for adoption".into();
    }
    alert_local_failure(&mut cx.fx.alerts, cluster, now, &note);

    let (severity, name) = match note.kind {
        ResourceEventKind::Starting => (Severity::Info, "resource-starting"),
        ResourceEventKind::Started => (Severity::Info, "resource-started"),
        ResourceEventKind::Stopping => (Severity::Info, "resource-stopping"),
        ResourceEventKind::Stopped => (Severity::Info, "resource-stopped"),
        ResourceEventKind::StopForced => (Severity::Warning, "stop-forced"),
        ResourceEventKind::Adopted => (Severity::Info, "resource-adopted"),
        ResourceEventKind::FoundRunning => (Severity::Warning, "resource-found"),
        ResourceEventKind::ProbeFailed => (Severity::Error, "probe-failed"),
        ResourceEventKind::StartFailed => (Severity::Error, "start-failed"),
        ResourceEventKind::StopFailed => (Severity::Error, "stop-failed"),
        ResourceEventKind::MonitorFailed => (Severity::Error, "monitor-failed"),
        ResourceEventKind::StartCancelled => (Severity::Warning, "start-cancelled"),
        ResourceEventKind::Delayed => (Severity::Warning, "resource-delayed"),
        ResourceEventKind::CheckOverdue => (Severity::Warning, "check-overdue"),
        ResourceEventKind::Reloaded => (Severity::Info, "resource-reloaded"),
        ResourceEventKind::ReloadFailed => (Severity::Warning, "resource-reload-failed"),
        ResourceEventKind::Sent => (Severity::Info, "resource-sent"),
        ResourceEventKind::MigrationFailed => (Severity::Error, "migration-failed"),
        ResourceEventKind::AddressDisturbed => (Severity::Warning, "address-disturbed"),
        ResourceEventKind::AddressRepaired => (Severity::Info, "address-repaired"),
        ResourceEventKind::AddressExpired => (Severity::Warning, "address-expired"),
        ResourceEventKind::RightsEnded => (Severity::Error, "rights-ended"),
    };

    let subject = note.resource.as_ref().map_or_else(|| cluster.local().to_string(), ToString::to_string);
    let mut text = match &note.resource {
        // This text need not name the node that continues instead, because the event's cause already does.
        None if note.kind == ResourceEventKind::RightsEnded && cluster.has_no_epoch() => {
            format!(
                "{} must not run resources until it has rejoined the cluster: removing its addresses immediately",
                *cluster.local()
            )
        }
        Some(resource) => format!("{resource}: {}", note.text),
        None => note.text,
    };
    if !text.ends_with('.') {
        text.push('.');
    }

    let previous_cause = cx.fx.events.set_cause(None);
    let cause = previous_cause.or_else(|| group_cause_event(cluster, cx.fx, note.resource.as_ref()));
    // An action that was decided before this incarnation began is attributed to the newest event about this node
    // (section 8 of docs/internals/protocol.md).
    let cause = cause.or_else(|| cx.fx.events.latest_event_of(cluster.local().as_str()));
    cx.fx.events.set_cause(cause);
    cx.note(severity, name, subject, text);
    cx.fx.events.set_cause(previous_cause);
}

impl Resources {
    /// Withdraws the probe results that declared addresses free, once probing has paused. No address may be started on
    /// outdated silence (R-TAKE-6).
    pub(crate) fn invalidate_stale_probes(
        &mut self,
        cluster: &Cluster,
        now: Timestamp,
        outputs: &mut Vec<ExecutorOutput>,
    ) {
        if self.probe_results.is_empty() || cluster.connectivity().probes.is_probing(now, cluster.quiet_period()) {
            return;
        }
        for (resource, (is_clear, _)) in self.probe_results.iter_mut().filter(|(_, (clear, _))| *clear) {
            if self.gated_addresses.iter().any(|spec| spec.id == *resource && spec.probe_before_add) {
                *is_clear = false;
                let input =
                    ExecutorInput::AddressProbed { resource: resource.clone(), is_unused: false, answered_by: None };
                self.executor.handle(now, input, outputs);
            }
        }
    }

    /// Returns the executor input with the current resource graph, or `None` if the executor already has that graph.
    pub(crate) fn changed_graph_input(&self, cluster: &Cluster) -> Option<ExecutorInput<'static>> {
        let (graph, digest) = (cluster.graph(), cluster.graph_digest());
        (!self.executor.has_graph(graph, digest)).then(|| ExecutorInput::Graph { graph: graph.clone(), digest })
    }

    /// Returns the executor input that states whether this node is releasing or adopting resources.
    /// Returns `None` if that is unchanged.
    pub(crate) fn changed_context_input(&self, cluster: &Cluster) -> Option<ExecutorInput<'static>> {
        let is_releasing = cluster.shutdown().is_some() || cluster.cluster_state().is_none();
        let context = NodeContext { is_releasing, is_adopting: cluster.adoptions().is_in_progress() };
        (context != self.executor.context()).then_some(ExecutorInput::Context(context))
    }

    /// Returns the executor input that lists the peers for which a resource restart must wait. Returns `None` if those
    /// peers have not changed, or if the resource graph is empty.
    pub(crate) fn changed_peers_input(&mut self, cluster: &Cluster, now: Timestamp) -> Option<ExecutorInput<'static>> {
        if cluster.graph().is_empty() {
            return None;
        }

        self.without_quorum_since = (!cluster.has_quorum()).then(|| self.without_quorum_since.unwrap_or(now));
        self.without_quorum_at = self.without_quorum_since.map(|_| now).or(self.without_quorum_at);
        let timeout = cluster.config().cluster.timing.deadtime * QUORUM_WAIT_DEADTIMES;
        let is_settled = self.without_quorum_at.is_none_or(|at| now.since(at) >= timeout);
        let can_agree = self.without_quorum_since.is_none_or(|since| now.since(since) < timeout);

        let responds = |name: &NodeName| can_agree && cluster.is_reachable(name) && !cluster.peer_cannot_write(name);
        let incarnation = |name: &NodeName| {
            // A node that only the other nodes can reach is known from the cluster state alone. When a quorum has just
            // returned, that state is from before the outage, so the node's current incarnation is unknown.
            let live = cluster.members().peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.incarnation);
            let recorded = || Some(cluster.cluster_state()?.nodes.get(name)?.incarnation);
            live.or_else(|| if is_settled { recorded() } else { Some(Incarnation::default()) })
        };

        let peers =
            || cluster.other_nodes().filter(|name| responds(name)).filter_map(|name| Some((name, incarnation(name)?)));
        let is_known = |current: &BTreeMap<NodeName, Incarnation>| {
            current.len() == peers().count()
                && peers().all(|(name, incarnation)| current.get(name) == Some(&incarnation))
        };
        let input = || ExecutorInput::Peers(peers().map(|(name, incarnation)| (name.clone(), incarnation)).collect());
        (!self.executor.peers().is_some_and(is_known)).then(input)
    }

    /// Returns the groups whose assignments are about to change, or `None` if the executor already knows them. Only the orders
    /// of resources.crm depend on them.
    pub(crate) fn changed_undecided_groups(&self, cluster: &Cluster) -> Option<BTreeSet<GroupId>> {
        let mut groups = BTreeSet::new();
        if !cluster.graph().is_empty() && cluster.replica().has_undecided_entries() && can_decide(cluster) {
            groups.extend(cluster.replica().undecided_entries().filter_map(Entry::planned_group).cloned());
        }
        (groups != *self.executor.undecided_groups()).then_some(groups)
    }

    /// Returns true if the entries that are decided now may have been proposed before an outage of the quorum or of a disk.
    pub(crate) fn are_decisions_late(&mut self, cluster: &Cluster, now: Timestamp) -> bool {
        // Every change of the epoch is a short outage, which makes no decision late.
        if self.undecided_since.is_some_and(|since| now.since(since) >= RETRY_INTERVAL) {
            self.recovered_at = Some(now);
        }
        // A peer that responds again may still be unable to vote.
        let has_backlog = self.undecided_since.is_some() && cluster.replica().has_undecided_entries();
        let is_outage = (!can_decide(cluster) || has_backlog) && cluster.cluster_state().is_some();
        self.undecided_since = is_outage.then(|| self.undecided_since.unwrap_or(now));
        self.recovered_at.is_some_and(|at| now.since(at) < RETRY_INTERVAL)
    }

    pub(crate) fn is_shadow_fully_probed(&self) -> bool {
        self.shadow_state.is_some() && !self.executor.has_unprobed_resources()
    }

    /// Returns the resources that are not confirmed stopped on this node.
    pub(crate) fn held_resources(&self) -> Vec<ResourceId> {
        self.executor.possibly_active_resources().into_iter().collect()
    }

    /// Returns true if `report` states that a monitor has found a virtual IP missing, although Hearth did not remove
    /// it.
    pub(crate) fn is_unexpected_address_loss(&self, report: &OutgoingReport) -> bool {
        matches!(report.kind, ReportKind::MonitorFailed { .. }) && self.is_stopped_address(&report.resource)
    }

    /// Sets the virtual IPs for which the executor is waiting for an address probe.
    pub(crate) fn set_required_probes(&mut self, cluster: &mut Cluster, resources: BTreeSet<ResourceId>) {
        self.probe_results.retain(|resource, _| resources.contains(resource));
        cluster.connectivity_mut().probes.on_start_pending(&resources);
        self.addresses_to_probe = &resources | &cluster.connectivity().probes.recently_started_addresses();
    }

    /// Records why a resource is waiting. `None` means that it no longer is.
    pub(crate) fn set_wait_reason(&mut self, resource: ResourceId, reason: Option<String>) {
        match reason {
            Some(reason) => self.wait_reasons.insert(resource, reason),
            None => self.wait_reasons.remove(&resource),
        };
    }

    /// Stops probing the virtual IPs that were started long enough ago without another host replying. A start can wait
    /// for a slow write, and its probing then continues, because the old owner may return meanwhile.
    pub(crate) fn end_finished_probes(&mut self, cluster: &mut Cluster, now: Timestamp) {
        for resource in cluster.connectivity_mut().probes.take_expired_addresses(now) {
            if self.executor.is_starting(&resource) {
                cluster.connectivity_mut().probes.on_address_started(now, &resource);
            } else if !self.probe_results.contains_key(&resource) {
                self.addresses_to_probe.remove(&resource);
            }
        }
    }

    fn is_stopped_address(&self, resource: &ResourceId) -> bool {
        let is_address = self.gated_addresses.iter().any(|spec| spec.id == *resource && spec.address().is_some());
        is_address && self.executor.local_state(resource) == hearth_executor::LocalState::Stopped
    }

    pub(crate) fn are_held_states_known(&self) -> bool {
        self.executor.possibly_active_resources().iter().all(|id| self.executor.local_state(id) != LocalState::Unknown)
    }

    pub(crate) fn waiting_address_views(&self) -> Vec<WaitingAddressView> {
        let waiting = self.wait_reasons.iter();
        waiting.map(|(id, reason)| WaitingAddressView { resource: id.to_string(), reason: reason.clone() }).collect()
    }

    pub(crate) fn executor_mut(&mut self) -> &mut Executor {
        &mut self.executor
    }

    pub(crate) fn attributes_mut(&mut self) -> &mut PendingAttributes {
        &mut self.attributes
    }

    pub(crate) fn notices_mut(&mut self) -> &mut CloneNotices {
        &mut self.notices
    }
}
