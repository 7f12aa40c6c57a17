//! The machine itself: what it knows, and how an input changes that. What follows from it is in `settle`.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::{MemberState, Record};
use hearth_model::graph::Graph;
use hearth_types::{
    Admission, AssignmentId, EpochName, FailurePolicy, GroupId, Incarnation, NodeName, OpAction, OpId, ResourceId,
    Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::index::Index;
use crate::local::{Local, REPAIR_PERIOD, State, is_default};
use crate::outbox::{Outbox, admitted};
use crate::started::StartedList;
use crate::{
    AddressChange, Context, ExecutorInput, ExecutorOutput, ExecutorTimer, LocalState, Note, NoteKind, OpenFailure,
    OutgoingReport, Policy, Rights, StartedResource, UnmetCheck,
};

/// This node's share of the plan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Executor {
    pub(crate) local: NodeName,
    pub(crate) incarnation: Incarnation,
    pub(crate) record: Option<Record>,
    pub(crate) rights: Rights,
    pub(crate) policy: Policy,
    #[serde(default)]
    pub(crate) failing: FailurePolicy,
    /// The graph in effect.
    #[serde(default, skip_serializing_if = "Graph::is_empty")]
    pub(crate) graph: Graph,
    /// The last [`ExecutorInput::Graph`]: its digest, the graph, and whether that has taken effect.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) configured: (u64, Graph, bool),
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) context: Context,
    /// The last [`ExecutorInput::Peers`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) peers: Option<BTreeMap<NodeName, Incarnation>>,
    /// The last [`ExecutorInput::UnmetChecks`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unmet_checks: BTreeMap<GroupId, UnmetCheck>,
    /// This node has the attribute `maintenance`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) node_in_maintenance: bool,
    pub(crate) stop_everything: bool,
    pub(crate) now: Timestamp,
    /// Whether what leases protect may stand (rights and record), as of the last input.
    pub(crate) kept: bool,
    pub(crate) resources: BTreeMap<ResourceId, Local>,
    pub(crate) outbox: Outbox,
    /// The admission for which `ProbesDone` was said.
    pub(crate) probes_done: Option<Admission>,
    /// Whether the wire is clear, of those that were asked for.
    pub(crate) wire: BTreeMap<ResourceId, Result<(), Option<String>>>,
    pub(crate) need_wire: BTreeSet<ResourceId>,
    /// Addresses that a node already has, each with the reason for waiting.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) foreign: BTreeMap<ResourceId, String>,
    /// The foreign addresses that the driver has been asked to adopt.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    adopted_foreign: BTreeSet<ResourceId>,
    pub(crate) adoptable: BTreeMap<ResourceId, StartedResource>,
    pub(crate) started: StartedList,
    /// What had failed under the daemon before us and waits for people, until the record can be told.
    #[serde(default)]
    pub(crate) failed_before: BTreeMap<ResourceId, OpenFailure>,
    /// All that waits for them here.
    #[serde(default)]
    pub(crate) open: BTreeMap<ResourceId, OpenFailure>,
    pub(crate) last_op: u64,
    /// What the daemons before us gave back for good, and in which line of epochs (R-TAKE-1).
    pub(crate) remembered: Option<(EpochName, BTreeMap<ResourceId, AssignmentId>)>,
    /// Both follow from the rest at the end of every input, and are asked for at every heartbeat.
    due: Option<(Timestamp, ExecutorTimer)>,
    running: Arc<BTreeSet<ResourceId>>,
    #[serde(skip)]
    pub(crate) index: Index,
    /// Resources that were forgotten with the newest record.
    #[serde(skip)]
    pub(crate) gone: Vec<ResourceId>,
    /// The operations whose recurring monitors the driver still runs for those resources.
    #[serde(skip)]
    pub(crate) obsolete_monitors: BTreeSet<OpId>,
    #[serde(skip)]
    pub(crate) looks: u64,
}

impl Executor {
    /// An executor that knows nothing yet: it waits for a record.
    pub fn new(local: NodeName, incarnation: Incarnation) -> Executor {
        Executor {
            local,
            incarnation,
            record: None,
            rights: Rights { keep: true, start: false, only_again: false, not_after: None },
            policy: Policy::default(),
            failing: FailurePolicy::default(),
            graph: Graph::default(),
            configured: Default::default(),
            context: Context::default(),
            peers: None,
            unmet_checks: BTreeMap::new(),
            node_in_maintenance: false,
            stop_everything: false,
            now: Timestamp::ZERO,
            kept: true,
            resources: BTreeMap::new(),
            outbox: Outbox::default(),
            probes_done: None,
            wire: BTreeMap::new(),
            need_wire: BTreeSet::new(),
            foreign: BTreeMap::new(),
            adopted_foreign: BTreeSet::new(),
            adoptable: BTreeMap::new(),
            started: StartedList::default(),
            failed_before: BTreeMap::new(),
            open: BTreeMap::new(),
            last_op: 0,
            remembered: None,
            due: None,
            running: Arc::default(),
            index: Index::default(),
            gone: Vec::new(),
            obsolete_monitors: BTreeSet::new(),
            looks: 0,
        }
    }

    /// What earlier runs of this node gave back by a report, up to which assignment, and in which epoch: nothing is
    /// started under those ids again, in any incarnation (R-TAKE-1). To be called before the first record is taken;
    /// forgotten when a record comes that does not descend from that epoch, where the ids mean nothing.
    pub fn remember_spent(&mut self, epoch: EpochName, spent: BTreeMap<ResourceId, AssignmentId>) {
        self.remembered = Some((epoch, spent));
    }

    /// Records that the driver is adopting a foreign address, which is then probed when its conflict ends.
    pub fn expect_adoption(&mut self, address: ResourceId) {
        self.adopted_foreign.insert(address);
    }

    /// Takes one input and appends what is to be done, in order.
    pub fn handle(&mut self, now: Timestamp, input: ExecutorInput<'_>, out: &mut Vec<ExecutorOutput>) {
        self.now = now;
        match input {
            ExecutorInput::RecordChanged(record) => self.take_record(record),
            ExecutorInput::Rights(rights) => {
                // A lease that goes on moves its end at every heartbeat: nothing follows from that.
                let goes_on = self.rights.goes_on_as(&rights, now);
                self.rights = rights;
                if goes_on && self.due.is_none_or(|(due, _)| due > now) {
                    return;
                }
            }
            ExecutorInput::Policy(policy) => self.policy = policy,
            ExecutorInput::Graph { graph, digest } => {
                self.configured = (digest, graph, false);
                if let Some(record) = self.record.clone() {
                    self.take_record(&record);
                }
            }
            ExecutorInput::Context(context) => {
                self.context = context;
                if self.postpone_large_survey() {
                    self.due = self.first_due();
                    return;
                }
            }
            ExecutorInput::UnmetChecks(unmet) => self.set_unmet_checks(unmet),
            ExecutorInput::Peers(peers) => self.peers = Some(peers),
            ExecutorInput::Failing(failing) => {
                self.failing = failing;
                self.rouse();
            }
            ExecutorInput::OpenFailures(failures) => {
                self.open.clone_from(&failures);
                self.failed_before = failures;
                self.rouse();
            }
            ExecutorInput::OpFinished(result) => {
                let check = self.asked_by(result.id);
                self.finish(now, result, out);
                check.iter().for_each(|check| self.restart_checked(check));
            }
            ExecutorInput::AddressChanged { resource, change } => self.disturbed(now, &resource, change, out),
            ExecutorInput::AddressHome { resource, present } => self.address_home(now, &resource, present),
            ExecutorInput::ForeignAddresses(foreign) => self.set_foreign(now, foreign),
            ExecutorInput::ProcessEnded { resource } => self.process_ended(now, &resource),
            ExecutorInput::Watched { resource } => {
                if let Some(op) = self.resources.get_mut(&resource).and_then(|it| it.op.as_mut()) {
                    op.watched = true;
                }
                return;
            }
            ExecutorInput::WireClear { resource, clear, answered_by } => {
                self.touch(&resource);
                if self.need_wire.contains(&resource) {
                    self.wire.insert(resource, if clear { Ok(()) } else { Err(answered_by) });
                }
            }
            ExecutorInput::Started { adoptable } => {
                self.adoptable = adoptable.into_iter().map(|it| (it.spec.id.clone(), it)).collect();
                self.rouse();
            }
            ExecutorInput::CopiesTold { resource, action } => self.copies_told(&resource, action),
            ExecutorInput::Deadline => {}
            ExecutorInput::StopEverything => self.stop_everything = true,
        }
        let kept = self.kept;
        let looked_at = self.settle(now, out);
        self.note(&looked_at);
        self.due = self.first_due();
        self.note_running(kept, &looked_at);
        self.gone.clear();
        out.extend(core::mem::take(&mut self.obsolete_monitors).into_iter().map(ExecutorOutput::CancelOp));
    }

    /// Keeps the set of addresses that answer true, of which only these can have changed, unless all have.
    fn note_running(&mut self, kept: bool, ids: &[ResourceId]) {
        if kept != self.kept || !self.adoptable.is_empty() {
            if !self.addresses().eq(self.running.iter()) {
                self.running = Arc::new(self.addresses().cloned().collect());
            }
            return;
        }
        for id in ids.iter().chain(&self.gone) {
            let answers = self.answers(id) && !self.resources.get(id).is_some_and(|it| self.is_found_address(it));
            if answers != self.running.contains(id) {
                let running = Arc::make_mut(&mut self.running);
                if answers {
                    running.insert(id.clone())
                } else {
                    running.remove(id)
                };
            }
        }
    }

    /// Returns true once the executor has received a cluster state. It runs no operation before that.
    pub fn has_record(&self) -> bool {
        self.record.is_some()
    }

    /// Returns the cluster state that the executor received last.
    pub fn cluster_state(&self) -> Option<&Record> {
        self.record.as_ref()
    }

    /// Returns true from a failed start or promotion until the stop that cleans up after it has ended.
    pub fn has_failed_start(&self, resource: &ResourceId) -> bool {
        use crate::local::{State, Why};
        self.resources.get(resource).is_some_and(|it| matches!(it.state, State::Dirty(Why::StartFailed { .. })))
    }

    /// When [`ExecutorInput::Deadline`] is due next, and why.
    pub fn next_deadline(&self) -> Option<(Timestamp, ExecutorTimer)> {
        self.due
    }

    /// Reports that the record does not show yet, in order of their numbers. To be sent again when the DC changes and
    /// every so often.
    pub fn unconfirmed_reports(&self) -> impl Iterator<Item = &OutgoingReport> {
        self.outbox.unconfirmed()
    }

    /// Returns the last value of [`ExecutorInput::ForeignAddresses`].
    pub fn foreign_addresses(&self) -> &BTreeMap<ResourceId, String> {
        &self.foreign
    }

    /// Returns the last value of [`ExecutorInput::AddressHome`] for an address, or `None` if the address is unknown.
    pub fn has_interface(&self, address: &ResourceId) -> Option<bool> {
        self.resources.get(address).map(|it| it.home)
    }

    /// A resource on this node.
    pub fn local_state(&self, resource: &ResourceId) -> LocalState {
        self.resources.get(resource).map_or(LocalState::Unknown, Local::shown)
    }

    /// Everything that is not confirmed stopped here.
    pub fn held(&self) -> BTreeSet<ResourceId> {
        let held = self.resources.iter().filter(|(_, it)| it.is_held());
        held.map(|(id, _)| id.clone()).chain(self.adoptable.keys().cloned()).collect()
    }

    /// Addresses that run here or are being started: those that the gate should let answer.
    pub fn running_addresses(&self) -> &Arc<BTreeSet<ResourceId>> {
        &self.running
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &ResourceId> {
        let answers = |(_, it): &(&ResourceId, &Local)| {
            let stays = matches!(it.state, State::Running | State::Gone) && !it.doing(OpAction::Stop);
            it.is_address() && (stays || it.doing(OpAction::Start)) && !self.is_found_address(it)
        };
        let ours = self.resources.iter().filter(answers).map(|(id, _)| id);
        // What the daemon before us held stays open while we look (R-LEASE-8).
        let unseen = self.adoptable.values().map(|it| &it.spec).filter(|spec| spec.address().is_some());
        ours.chain(unseen.map(|spec| &spec.id)).filter(|_| self.kept)
    }

    /// Whether the record shows a probe of everything from this run; if it does not say so yet, the DC may be told.
    pub fn probes_reported(&self) -> bool {
        let Some(node) = self.record.as_ref().and_then(|record| admitted(record, &self.local, self.incarnation)) else {
            return false;
        };
        node.member == MemberState::Admitted && !self.has_unknown() && !self.is_behind() && self.outbox.is_empty()
    }

    /// The index that what is measured or ordered now speaks for (R-TAKE-1): every assignment up to it is known here.
    pub(crate) fn applied(&self) -> AssignmentId {
        AssignmentId(self.record.as_ref().map_or(0, |record| record.applied.0))
    }

    fn take_record(&mut self, record: &Record) {
        let reported = |record| admitted(record, &self.local, self.incarnation).map(|node| node.reported);
        let same_line = self.record.as_ref().is_none_or(|old| {
            // An epoch that was founded on a disk that was put back descends from ours, and knows less.
            let forgot = reported(old).zip(reported(record)).is_some_and(|(before, now)| now < before);
            record.descends_from(&old.epoch) && (record.epoch != old.epoch || record.applied >= old.applied) && !forgot
        });
        if self.remembered.as_ref().is_some_and(|(epoch, _)| !record.descends_from(epoch)) {
            self.remembered = None;
        }
        if !same_line {
            // A rival epoch won (R-LEDGER-6): what was said to the other record was never said to this one, and ids
            // that were given back there mean nothing here.
            self.outbox.reset();
            self.probes_done = None;
            self.resources.values_mut().for_each(|it| it.spent = AssignmentId(0));
        }
        for id in self.outbox.confirm(record, &self.local, self.incarnation) {
            self.touch(&id);
        }
        let admission = |record| admitted(record, &self.local, self.incarnation).map(|node| node.admission);
        if !same_line || self.record.as_ref().and_then(admission) != admission(record) {
            self.try_stops_anew(record);
        }
        let has_new_graph = self.activate_graph(record.digest);
        let attribute = record.attribute(&self.local, hearth_model::graph::MAINTENANCE_ATTRIBUTE);
        self.node_in_maintenance = self.graph.is_node_in_maintenance(&self.local, attribute);
        if !same_line || has_new_graph || !self.follow(record) {
            self.record = Some(record.clone());
            self.take_specs(record);
            self.rouse();
        }
    }

    pub(crate) fn disturbed(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        change: AddressChange,
        out: &mut Vec<ExecutorOutput>,
    ) {
        self.touch(id);
        let Some(it) = self.resources.get_mut(id) else { return };
        if it.doing(OpAction::Start) {
            it.disturbed = Some(change);
            return;
        }
        if !matches!(it.state, State::Running | State::Gone) || it.doing(OpAction::Stop) {
            return;
        }
        let (kind, text) = match change {
            AddressChange::Removed => (NoteKind::AddressDisturbed, "another program removed the address; restoring it"),
            AddressChange::LifetimeChanged => {
                (NoteKind::AddressDisturbed, "another program changed the lifetime of the address; correcting it")
            }
            AddressChange::InterfaceGone => (
                NoteKind::AddressDisturbed,
                "its interface is gone; the address will be restored when the interface is back",
            ),
            AddressChange::Expired => (
                NoteKind::AddressExpired,
                "the address expired in the kernel; it will be restored if no other machine uses it",
            ),
        };
        if change == AddressChange::Expired {
            // Nobody renewed it, so another may have it by now: it is no repair (R-LEASE-11).
            it.set_stopped();
            it.wire_owed = true;
        } else {
            it.state = State::Gone;
            // Without an interface the first try is for later, unless we are told that there is one.
            let first = if change == AddressChange::InterfaceGone { now + REPAIR_PERIOD } else { now };
            it.retry_at = it.repaired_at.map_or(first, |at| first.max(at + REPAIR_PERIOD));
        }
        note(out, kind, Some(id), text);
    }

    fn address_home(&mut self, now: Timestamp, id: &ResourceId, present: bool) {
        self.touch(id);
        if let Some(it) = self.resources.get_mut(id) {
            if present && it.state == State::Gone {
                it.retry_at = now;
            }
            it.home = present;
        }
    }

    /// A conflict also ends when the node that has the address goes silent, so the network is probed before the next start.
    /// If it ends because the driver has adopted the address, this node is probed as well.
    fn set_foreign(&mut self, now: Timestamp, foreign: BTreeMap<ResourceId, String>) {
        for id in core::mem::replace(&mut self.foreign, foreign).keys() {
            if let Some(it) = self.resources.get_mut(id) {
                it.wire_owed = true;
                let is_adopted = !self.foreign.contains_key(id) && self.adopted_foreign.remove(id);
                if is_adopted && it.state == State::Stopped {
                    it.monitor_at = Some(now);
                }
            }
        }
        self.rouse();
    }

    /// What that means is for its monitor, or for a look at it, to say.
    fn process_ended(&mut self, now: Timestamp, id: &ResourceId) {
        self.touch(id);
        let watched =
            |it: &&mut Local| matches!(it.state, State::Running | State::Stopped) && it.spec.monitor.is_some();
        if let Some(it) = self.resources.get_mut(id).filter(watched).filter(|it| !it.is_within_start_delay(now)) {
            it.monitor_at = Some(now);
        }
    }

    /// Ends leased things at once when the right or the record no longer covers them (R-LEASE-5, R-MEM-6).
    pub(crate) fn judge_rights(&mut self, out: &mut Vec<ExecutorOutput>) {
        let own = self.record.as_ref().and_then(|record| record.nodes.get(&self.local));
        // An adopting node that joins late counts as lost until its first admission.
        let lost = own.is_some_and(|node| node.member == MemberState::Lost) && !self.context.is_adopting;
        let kept = self.rights.keep && !lost;
        let before = core::mem::replace(&mut self.kept, kept);
        if kept && !before {
            self.take_withdrawn_again(out);
        }
        if !before || kept {
            return;
        }
        self.resources.values_mut().for_each(|it| (it.stop_retry_at, it.word) = (Timestamp::ZERO, None));
        let may_stand = |it: &&Local| it.is_address() && (it.state != State::Stopped || it.doing(OpAction::Start));
        let shut: Vec<ResourceId> = self.resources.values().filter(may_stand).map(|it| it.spec.id.clone()).collect();
        if !shut.is_empty() {
            let why = if lost {
                "The cluster has declared this node down"
            } else {
                "No other node acknowledges this node's heartbeats"
            };
            let text = format!("{why}: removing all addresses immediately");
            let is_seen = |id| self.adoptable.contains_key(id) || self.resources.get(id).is_some_and(Local::is_seen);
            let seen = shut.iter().any(is_seen);
            out.push(ExecutorOutput::Shut(shut));
            // What a machine that has booted has not looked for yet is shut all the same.
            if seen {
                note(out, NoteKind::RightsEnded, None, &text);
            }
        }
        let stands = |it: &&mut Local| it.is_address() && matches!(it.state, State::Running | State::Gone);
        self.resources.values_mut().filter(stands).for_each(|it| it.withdrawn = !it.doing(OpAction::Start));
    }

    /// What was taken away, has not been stopped since and is wanted here is to be taken again, now that the right to it is
    /// back: another may have it by now. What is not wanted its stop ends, and so what could not be taken away.
    fn take_withdrawn_again(&mut self, out: &mut Vec<ExecutorOutput>) {
        let gone = |it: &Local| it.withdrawn && !it.doing(OpAction::Stop) && !matches!(it.state, State::Dirty(_));
        let withdrawn = self.resources.iter().filter(|(_, it)| gone(it));
        let ids: Vec<ResourceId> = withdrawn.map(|(id, _)| id.clone()).filter(|id| self.wanted(id)).collect();
        for id in &ids {
            let Some(it) = self.resources.get_mut(id) else { continue };
            it.set_stopped();
            it.wire_owed = true;
            let text = "the lease lapsed briefly; the address will be restored if no other machine uses it";
            note(out, NoteKind::AddressExpired, Some(id), text);
        }
    }
}

/// Appends a note.
pub(crate) fn note(out: &mut Vec<ExecutorOutput>, kind: NoteKind, id: Option<&ResourceId>, text: &str) {
    out.push(ExecutorOutput::Note(Note { kind, resource: id.cloned(), text: String::from(text) }));
}
