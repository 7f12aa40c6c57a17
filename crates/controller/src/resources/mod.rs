//! This node's executor: what it is told, and what becomes of its orders.

mod addresses;
pub(crate) mod addressing;
pub(crate) mod adoption;
pub(crate) mod blocked;
pub(crate) mod copies;
pub(crate) mod hooks;
mod merged;
pub(crate) mod node_attributes;
mod node_checks;
mod notify_variables;
mod progress;

use crate::Severity;
use crate::alerts::facts::alert_local_failure;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::resources::copies::Notices;
use crate::resources::node_attributes::Told;
use hearth_cib::{Record, ReportKind};
use hearth_control::WaitView;
use hearth_executor::{
    Context, Executor, ExecutorInput, ExecutorOutput, LocalState, NoteKind, OutgoingReport, Policy, Rights,
};
use hearth_types::{Admission, EpochName, Incarnation, NodeName, ResourceId, ResourceSpec, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What runs here, what the executor was told, and what the DC still has to hear of it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Resources {
    executor: Executor,
    told_rights: Option<Rights>,
    told_wire: BTreeMap<ResourceId, (bool, Option<String>)>,
    needs_wire: BTreeSet<ResourceId>,
    waiting: BTreeMap<ResourceId, String>,
    /// Whether this run has told the record that everything was probed.
    probes_done: bool,
    resend_at: Timestamp,
    /// The DC that reports were last sent to.
    last_dc: Option<NodeName>,
    /// For which epoch this run has said that it keeps things only by its lease.
    leased_said: Option<EpochName>,
    /// What this run has said of its watchdog, and to which epoch under which admission.
    #[serde(default)]
    watched_said: Option<(EpochName, Admission, Option<u32>)>,
    /// What the executor works by while this node has no epoch: nothing is wanted.
    shadow: Option<Record>,
    /// Everything that the shadow record names was probed.
    shadow_probed: bool,
    guarded: Vec<ResourceSpec>,
    guard_dirty: bool,
    /// What agents have told and the record does not show yet.
    #[serde(default)]
    attributes: Told,
    /// What copies hear of each other.
    #[serde(default)]
    notices: Notices,
    /// Since when this node has had no quorum. Only kept for a cluster with resources.crm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    without_quorum_since: Option<Timestamp>,
    /// When it last had none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    without_quorum_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "node_checks::NodeChecks::is_empty")]
    node_checks: node_checks::NodeChecks,
    /// The state that the hooks of each group were last told.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    hook_states: BTreeMap<hearth_types::GroupId, hooks::HookState>,
    /// The members of each group whose former hooks are waiting for it to stop.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    watched_members: BTreeSet<BTreeSet<ResourceId>>,
    /// The node attributes that follow from the driver's reports on addresses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    address_attributes: BTreeMap<String, Option<String>>,
    /// The virtual IPs whose provider has not assigned them in time to their owner, which is another node.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    overdue_addresses: BTreeSet<ResourceId>,
    /// Since when the start of each resource has been held up by a lasting cause.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    blocked_since: BTreeMap<ResourceId, Timestamp>,
}

/// Read access for the other parts.
impl Resources {
    pub(crate) fn attributes(&self) -> &Told {
        &self.attributes
    }

    pub(crate) fn executor(&self) -> &Executor {
        &self.executor
    }

    pub(crate) fn guard_dirty(&self) -> bool {
        self.guard_dirty
    }

    pub(crate) fn guarded(&self) -> &[ResourceSpec] {
        &self.guarded
    }

    pub(crate) fn last_dc(&self) -> Option<&NodeName> {
        self.last_dc.as_ref()
    }

    pub(crate) fn leased_said(&self) -> Option<&EpochName> {
        self.leased_said.as_ref()
    }

    pub(crate) fn needs_wire(&self) -> &BTreeSet<ResourceId> {
        &self.needs_wire
    }

    pub(crate) fn notices(&self) -> &Notices {
        &self.notices
    }

    pub(crate) fn probes_done(&self) -> bool {
        self.probes_done
    }

    pub(crate) fn resend_at(&self) -> Timestamp {
        self.resend_at
    }

    pub(crate) fn shadow(&self) -> Option<&Record> {
        self.shadow.as_ref()
    }

    pub(crate) fn shadow_probed(&self) -> bool {
        self.shadow_probed
    }

    pub(crate) fn told_rights(&self) -> Option<Rights> {
        self.told_rights
    }

    pub(crate) fn told_wire(&self) -> &BTreeMap<ResourceId, (bool, Option<String>)> {
        &self.told_wire
    }

    pub(crate) fn waiting(&self) -> &BTreeMap<ResourceId, String> {
        &self.waiting
    }

    pub(crate) fn watched_said(&self) -> Option<&(EpochName, Admission, Option<u32>)> {
        self.watched_said.as_ref()
    }
}

/// For how many deadtimes a restart waits for other nodes while nothing can be agreed.
const AGREEMENT_DEADTIMES: u32 = 4;

impl Resources {
    /// Nothing runs here, as far as anybody knows.
    pub(crate) fn new(local: NodeName, incarnation: Incarnation, now: Timestamp) -> Resources {
        Resources {
            executor: Executor::new(local, incarnation),
            told_rights: None,
            told_wire: BTreeMap::new(),
            needs_wire: BTreeSet::new(),
            waiting: BTreeMap::new(),
            probes_done: false,
            resend_at: now,
            last_dc: None,
            leased_said: None,
            watched_said: None,
            shadow: None,
            shadow_probed: false,
            guarded: Vec::new(),
            guard_dirty: true,
            attributes: Told::default(),
            notices: Notices::default(),
            without_quorum_since: None,
            without_quorum_at: None,
            node_checks: Default::default(),
            hook_states: BTreeMap::new(),
            watched_members: BTreeSet::new(),
            address_attributes: BTreeMap::new(),
            overdue_addresses: BTreeSet::new(),
            blocked_since: BTreeMap::new(),
        }
    }
}

pub(crate) fn executor_policy(cluster: &Cluster) -> Policy {
    Policy { stop_all_on_loss: true, lifetime: Some(cluster.lifetime()) }
}

/// What a resource does follows from what was decided for its group.
pub(crate) fn cause_of(cluster: &Cluster, fx: &Effects, resource: Option<&ResourceId>) -> Option<crate::EventId> {
    let record = cluster.ledger().record()?;
    let (group, _) = record.model.resource(resource?)?;
    fx.events.latest_of(group.id.as_str())
}

pub(crate) fn note_executor(fx: &mut Effects, cluster: &Cluster, now: Timestamp, mut note: hearth_executor::Note) {
    if note.kind == NoteKind::FoundRunning && cluster.adoptions().is_under_way() {
        (note.kind, note.text) = (NoteKind::Adopted, "found running; it is left running for adoption".into());
    }
    alert_local_failure(&mut fx.alerts, cluster, now, &note);
    let (severity, name) = match note.kind {
        NoteKind::Starting => (Severity::Info, "resource-starting"),
        NoteKind::Started => (Severity::Info, "resource-started"),
        NoteKind::Stopping => (Severity::Info, "resource-stopping"),
        NoteKind::Stopped => (Severity::Info, "resource-stopped"),
        NoteKind::StopForced => (Severity::Warning, "stop-forced"),
        NoteKind::Adopted => (Severity::Info, "resource-adopted"),
        NoteKind::FoundRunning => (Severity::Warning, "resource-found"),
        NoteKind::ProbeFailed => (Severity::Error, "probe-failed"),
        NoteKind::StartFailed => (Severity::Error, "start-failed"),
        NoteKind::StopFailed => (Severity::Error, "stop-failed"),
        NoteKind::MonitorFailed => (Severity::Error, "monitor-failed"),
        NoteKind::StartCancelled => (Severity::Warning, "start-cancelled"),
        NoteKind::Reloaded => (Severity::Info, "resource-reloaded"),
        NoteKind::ReloadFailed => (Severity::Warning, "resource-reload-failed"),
        NoteKind::Sent => (Severity::Info, "resource-sent"),
        NoteKind::MigrationFailed => (Severity::Error, "migration-failed"),
        NoteKind::AddressDisturbed => (Severity::Warning, "address-disturbed"),
        NoteKind::AddressRepaired => (Severity::Info, "address-repaired"),
        NoteKind::AddressExpired => (Severity::Warning, "address-expired"),
        NoteKind::RightsEnded => (Severity::Error, "rights-ended"),
    };
    let subject = note.resource.as_ref().map_or_else(|| cluster.local().to_string(), ToString::to_string);
    let mut text = match &note.resource {
        // The cause says who goes on instead.
        None if note.kind == NoteKind::RightsEnded && cluster.ledger().has_no_epoch() => {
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
    let before = fx.events.set_cause(None);
    let cause = before.or_else(|| cause_of(cluster, fx, note.resource.as_ref()));
    // What was decided before this run began follows from what this node has learned since (section 8).
    let cause = cause.or_else(|| fx.events.latest_of(cluster.local().as_str()));
    fx.events.set_cause(cause);
    fx.events.note(now, severity, name, subject, text);
    fx.events.set_cause(before);
}

impl Resources {
    /// A wire that was silent is not any more once nobody has asked for a while: nothing is taken on that word (R-TAKE-6).
    pub(crate) fn take_back_silence(&mut self, cluster: &Cluster, now: Timestamp, orders: &mut Vec<ExecutorOutput>) {
        if self.told_wire.is_empty() || cluster.connectivity().wire.is_asked(now, cluster.silence()) {
            return;
        }
        for (resource, (told, _)) in self.told_wire.iter_mut().filter(|(_, (clear, _))| *clear) {
            if self.guarded.iter().any(|spec| spec.id == *resource && spec.wire_check) {
                *told = false;
                let unclear = ExecutorInput::WireClear { resource: resource.clone(), clear: false, answered_by: None };
                self.executor.handle(now, unclear, orders);
            }
        }
    }

    /// Returns the graph in force as an input, unless the executor has it.
    pub(crate) fn new_graph(&self, cluster: &Cluster) -> Option<ExecutorInput<'static>> {
        let (graph, digest) = (cluster.graph(), cluster.graph_digest());
        (!self.executor.has_graph(graph, digest)).then(|| ExecutorInput::Graph { graph: graph.clone(), digest })
    }

    /// Returns this node's circumstances as an input, unless the executor has them.
    pub(crate) fn new_context(&self, cluster: &Cluster, awaits_files: bool) -> Option<ExecutorInput<'static>> {
        let is_releasing = cluster.shutdown().is_some() || cluster.ledger().record().is_none();
        let context = Context { is_releasing, awaits_files, is_adopting: cluster.adoptions().is_under_way() };
        (context != self.executor.context()).then_some(ExecutorInput::Context(context))
    }

    /// Returns the peers that a restart waits for as an input, unless the executor has them or needs none.
    pub(crate) fn new_peers(&mut self, cluster: &Cluster, now: Timestamp) -> Option<ExecutorInput<'static>> {
        if cluster.graph().is_empty() {
            return None;
        }
        self.without_quorum_since = (!cluster.has_quorum()).then(|| self.without_quorum_since.unwrap_or(now));
        self.without_quorum_at = self.without_quorum_since.map(|_| now).or(self.without_quorum_at);
        let timeout = cluster.config().cluster.timing.deadtime * AGREEMENT_DEADTIMES;
        let is_settled = self.without_quorum_at.is_none_or(|at| now.since(at) >= timeout);
        let can_agree = self.without_quorum_since.is_none_or(|since| now.since(since) < timeout);
        let responds = |name: &NodeName| can_agree && cluster.is_there(name) && !cluster.says_it_cannot_write(name);
        let incarnation = |name: &NodeName| {
            // A node that only the others hear is known from the cluster state alone. When a quorum has just returned,
            // that state is from before the outage, so the node's present run is unknown.
            let heard = cluster.members().peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.incarnation);
            let recorded = || Some(cluster.ledger().record()?.nodes.get(name)?.incarnation);
            heard.or_else(|| if is_settled { recorded() } else { Some(Incarnation::default()) })
        };
        let peers =
            || cluster.others().filter(|name| responds(name)).filter_map(|name| Some((name, incarnation(name)?)));
        let is_known = |known: &BTreeMap<NodeName, Incarnation>| {
            known.len() == peers().count() && peers().all(|(name, incarnation)| known.get(name) == Some(&incarnation))
        };
        let input = || ExecutorInput::Peers(peers().map(|(name, incarnation)| (name.clone(), incarnation)).collect());
        (!self.executor.peers().is_some_and(is_known)).then(input)
    }

    pub(crate) fn everything_is_known(&self) -> bool {
        self.shadow.is_some() && !self.executor.has_unknown()
    }

    /// What is not confirmed stopped here.
    pub(crate) fn held(&self) -> Vec<ResourceId> {
        self.executor.held().into_iter().collect()
    }

    /// Whether a report says that an address is gone though nobody has taken it away.
    pub(crate) fn is_wrongly_missed(&self, report: &OutgoingReport) -> bool {
        matches!(report.what, ReportKind::MonitorFailed { .. }) && self.is_missed(&report.resource)
    }

    /// For which addresses the executor waits until the wire is silent.
    pub(crate) fn take_wire_wish(&mut self, cluster: &mut Cluster, resources: BTreeSet<ResourceId>) {
        self.told_wire.retain(|resource, _| resources.contains(resource));
        cluster.connectivity_mut().wire.is_needed(&resources);
        self.needs_wire = &resources | &cluster.connectivity().wire.just_taken();
    }

    /// What a resource waits for; none: for nothing any more.
    pub(crate) fn waits(&mut self, resource: ResourceId, reason: Option<String>) {
        match reason {
            Some(reason) => self.waiting.insert(resource, reason),
            None => self.waiting.remove(&resource),
        };
    }

    /// What is here was asked for once more: nobody has answered.
    pub(crate) fn forget_silent_wire(&mut self, cluster: &mut Cluster, now: Timestamp) {
        for resource in cluster.connectivity_mut().wire.asked_enough(now) {
            if !self.told_wire.contains_key(&resource) {
                self.needs_wire.remove(&resource);
            }
        }
    }

    fn is_missed(&self, resource: &ResourceId) -> bool {
        let is_address = self.guarded.iter().any(|spec| spec.id == *resource && spec.address().is_some());
        is_address && self.executor.local_state(resource) == hearth_executor::LocalState::Stopped
    }

    pub(crate) fn everything_held_is_known(&self) -> bool {
        self.executor.held().iter().all(|id| self.executor.local_state(id) != LocalState::Unknown)
    }

    pub(crate) fn wait_views(&self) -> Vec<WaitView> {
        let waiting = self.waiting.iter();
        waiting.map(|(id, reason)| WaitView { resource: id.to_string(), reason: reason.clone() }).collect()
    }

    pub(crate) fn executor_mut(&mut self) -> &mut Executor {
        &mut self.executor
    }

    pub(crate) fn attributes_mut(&mut self) -> &mut Told {
        &mut self.attributes
    }

    pub(crate) fn notices_mut(&mut self) -> &mut Notices {
        &mut self.notices
    }
}
