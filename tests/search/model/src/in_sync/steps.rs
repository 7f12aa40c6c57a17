//! The events of the in-sync model, their preconditions and their effects.

use super::node::{Duty, NAMES, Node};
use super::{FIRST_REVISION, InSyncModel, LINEAGE, Safeguard, State, Write};
use hearth_cib::{InSyncSet, MembershipChange};
use hearth_types::replication::DataStamp;
use std::sync::Arc;

pub(super) const COPIED_STAMP: DataStamp = DataStamp { lineage: LINEAGE, revision: 0, is_alone: false };

/// An event. The numbers are nodes; of two numbers, the first is the primary and the second is a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The node's view advances to its next duty.
    Learn(usize),
    /// The DC's promotion of the node is decided.
    Promote(usize),
    /// An invitation is decided.
    Invite(usize, usize),
    /// A removal is decided.
    Remove(usize, usize),
    /// The primary proposes to admit the replica.
    ProposeAdmission(usize, usize),
    /// The admission that the node has proposed is decided.
    DecideAdmission(usize),
    /// The node proposes a report of its stamp.
    ProposeReport(usize),
    /// The node's report is decided.
    DecideReport(usize),
    /// The node joins its epoch after a boot.
    Join(usize),
    /// The node stores its stamp, and then configures its server.
    Store(usize),
    /// The node configures its server although the stamp is not stored yet.
    ConfigureEarly(usize),
    /// The server applies its configuration.
    Apply(usize),
    /// The server stops waiting for a replica although no removal is decided yet.
    StopWaiting(usize, usize),
    /// The server ends its replication and becomes a primary.
    Start(usize),
    /// The server of an old primary stops.
    Stop(usize),
    /// A client sends the write to the node.
    Write(usize),
    /// The node receives the write from its upstream server.
    Receive(usize),
    /// The replica rewinds, or copies the data if it has none.
    Rewind(usize, usize),
    /// The node loses power, or is fenced.
    PowerOff(usize),
    /// The node loses its data.
    LoseData(usize),
    /// All nodes lose power and their cluster state.
    LoseState,
    /// The node has fenced its peer, and forces an epoch that keeps the set.
    ForceAndKeep(usize),
    /// The node forces an epoch that recovers the set.
    ForceAndRecover(usize),
    /// The nodes meet, and the epoch that this node has forced wins.
    Win(usize),
}

impl InSyncModel {
    pub(super) fn list_log_steps(&self, state: &State, node: usize, steps: &mut Vec<Step>) {
        let (local, set) = (&state.nodes[node], state.set(node));
        steps.extend((local.duties.len() > 1).then_some(Step::Learn(node)));
        steps.extend(local.forced_set.is_some().then_some(Step::Win(node)));
        // The shared epoch of a pair decides nothing once either node has left it.
        if state.is_split() && local.forced_set.is_none() {
            return;
        }

        steps.push(Step::Promote(node));
        steps.extend(local.proposed_admission.map(|_| Step::DecideAdmission(node)));
        if !local.is_up() {
            steps.push(Step::Join(node));
        } else if set.unreported.contains(&NAMES[node]) {
            steps.push(local.proposed_report.map_or(Step::ProposeReport(node), |_| Step::DecideReport(node)));
        }

        let Duty::Lead(settings) = local.duty() else { return };
        for (other, replica) in state.nodes.iter().enumerate().filter(|(other, _)| *other != node) {
            steps.push(if settings.waits_for[other] { Step::Remove(node, other) } else { Step::Invite(node, other) });
            let is_awaited = local.is_primary && local.applied == Some(settings) && settings.joining == Some(other);
            // A replica with a write that the primary lacks has diverged, and cannot stream.
            let is_streaming = replica.upstream == Some(node) && (local.has_write || !replica.has_write);
            let is_behind = local.catch_up_needs_write && !replica.has_write;
            if is_awaited && is_streaming && !(is_behind && self.has(Safeguard::CatchUpBeforeAdmission)) {
                steps.push(Step::ProposeAdmission(node, other));
            }
        }
    }

    pub(super) fn list_server_steps(&self, state: &State, node: usize, steps: &mut Vec<Step>) {
        let local = &state.nodes[node];
        let is_leading = matches!(local.duty(), Duty::Lead(_));
        let can_receive = |source: usize| state.nodes[source].is_up() && state.nodes[source].has_write;
        let candidates = [
            (local.is_store_due, Step::Store(node)),
            (local.is_store_due && !self.has(Safeguard::StoreStampFirst), Step::ConfigureEarly(node)),
            (local.configured != local.applied, Step::Apply(node)),
            (is_leading && !local.is_primary && local.applied.is_some(), Step::Start(node)),
            (!is_leading && local.is_primary, Step::Stop(node)),
            (local.is_primary && state.write.is_none(), Step::Write(node)),
            (!local.has_write && local.upstream.is_some_and(can_receive), Step::Receive(node)),
        ];
        steps.extend(candidates.into_iter().filter_map(|(is_possible, step)| is_possible.then_some(step)));

        if is_leading && !self.has(Safeguard::WaitUntilRemoval) {
            steps.extend((0..self.nodes).map(|other| Step::StopWaiting(node, other)));
        }
        if let Duty::Follow { primary, may_rewind: true } = local.duty() {
            let source = &state.nodes[primary];
            let is_usable = source.is_primary
                || (!self.has(Safeguard::RewindOnlyFromPrimary) && source.is_up() && source.stamp.is_some());
            steps.extend((is_usable && !local.is_primary).then_some(Step::Rewind(primary, node)));
        }
    }

    pub(super) fn list_faults(&self, state: &State, node: usize, steps: &mut Vec<Step>) {
        let local = &state.nodes[node];
        steps.extend((!local.is_up() && local.stamp.is_some()).then_some(Step::LoseData(node)));
        if state.faults < self.faults {
            steps.extend((self.loses_power && local.is_up()).then_some(Step::PowerOff(node)));
            steps.extend(self.forces_epochs.then_some(Step::ForceAndRecover(node)));
        }
        // The power loss of the peer was the fault.
        if self.forces_epochs && local.forced_set.is_none() && !state.nodes[1 - node].is_up() {
            let may_keep_set = local.is_up() || !self.has(Safeguard::RecoverAfterBoot);
            steps.extend(may_keep_set.then_some(Step::ForceAndKeep(node)));
        }
    }

    /// Applies a step. Returns `None` if the step is rejected, or exceeds the bounds of the search.
    pub(super) fn apply(&self, state: &mut State, step: Step) -> Option<()> {
        match step {
            Step::Learn(node) => state.nodes[node].advance_view(),
            Step::Promote(node) => self.decide(state, node, |set| {
                if !self.has(Safeguard::PromoteOnlyMembers) {
                    set.members.insert(NAMES[node].clone());
                }
                set.promote(&NAMES[node]);
            })?,
            Step::Invite(node, other) | Step::Remove(node, other) => {
                let is_invitation = matches!(step, Step::Invite(..));
                let change = if is_invitation { MembershipChange::Invite } else { MembershipChange::Remove };
                let revision = state.nodes[node].requested?.stamp.revision;
                self.decide_change(state, node, revision, &change(NAMES[other].clone()))?;
            }
            Step::ProposeAdmission(node, other) => {
                state.nodes[node].proposed_admission = Some((state.nodes[node].applied?.stamp.revision, other));
            }
            Step::DecideAdmission(node) => {
                let (revision, other) = state.nodes[node].proposed_admission.take()?;
                self.decide_change(state, node, revision, &MembershipChange::Admit(NAMES[other].clone()))?;
            }
            Step::ProposeReport(node) => state.nodes[node].proposed_report = Some(state.nodes[node].highest_stamp()),
            Step::DecideReport(node) => {
                let stamp = state.nodes[node].proposed_report.take()?;
                self.decide(state, node, |set| _ = set.report(&NAMES[node], stamp))?;
            }
            Step::Join(node) => self.join(state, node)?,
            Step::Store(node) => {
                let local = &mut state.nodes[node];
                (local.stamp, local.configured) = (Some(local.requested?.stamp), local.requested);
                local.is_store_due = false;
            }
            Step::ConfigureEarly(node) => state.nodes[node].configured = state.nodes[node].requested,
            Step::Apply(node) => {
                state.nodes[node].applied = state.nodes[node].configured;
                state.nodes[node].record_catch_up_position();
            }
            Step::StopWaiting(node, other) => state.nodes[node].applied.as_mut()?.waits_for[other] = false,
            Step::Start(node) => self.start_primary(state, node),
            Step::Stop(node) => state.nodes[node].is_primary = false,
            Step::Write(node) => {
                state.write = Some(Write { node, is_late: node != state.last_primary, is_acknowledged: false });
                state.nodes[node].has_write = true;
            }
            Step::Receive(node) => state.nodes[node].has_write = true,
            Step::Rewind(primary, node) => {
                let source_has_write = state.nodes[primary].has_write;
                let local = &mut state.nodes[node];
                local.has_write = source_has_write && (local.has_write || local.stamp.is_none());
                (local.stamp, local.is_store_due) = (Some(COPIED_STAMP), false);
            }
            Step::LoseData(node) => (state.nodes[node].stamp, state.nodes[node].has_write) = (None, false),
            Step::PowerOff(node) => {
                state.nodes[node].power_off();
                state.faults += 1;
            }
            Step::LoseState => {
                state.nodes.iter_mut().for_each(Node::power_off);
                state.nodes.iter_mut().for_each(|node| node.forced_set = None);
                state.shared_set = Arc::default();
                state.faults += 1;
                self.begin_recovery(state, 0)?;
            }
            Step::ForceAndKeep(node) => {
                state.nodes[node].forced_set = Some(state.shared_set.clone());
                if !state.nodes[node].is_up() {
                    self.join(state, node)?;
                }
            }
            Step::ForceAndRecover(node) => {
                state.nodes[node].forced_set.get_or_insert_with(|| state.shared_set.clone());
                state.faults += 1;
                self.begin_recovery(state, node)?;
                self.join(state, node)?;
            }
            Step::Win(node) => {
                state.shared_set = state.nodes[node].forced_set.take()?;
                state.nodes[1 - node].forced_set = None;
                self.join(state, 1 - node)?;
            }
        }
        Some(())
    }

    /// Decides an entry in the epoch of `node`. The nodes of that epoch will see it later.
    fn decide(&self, state: &mut State, node: usize, entry: impl FnOnce(&mut InSyncSet)) -> Option<()> {
        let is_forced = state.nodes[node].forced_set.is_some();
        entry(Arc::make_mut(state.nodes[node].forced_set.as_mut().unwrap_or(&mut state.shared_set)));
        for other in (0..self.nodes).filter(|other| *other == node || !is_forced) {
            let duty = Duty::derive(state.set(node), other, self.has(Safeguard::HoldDuringRecovery));
            let duties = &mut state.nodes[other].duties;
            if duties.last().is_some_and(|last| *last != duty) {
                duties.push(duty);
            }
        }
        (state.set(node).revision <= FIRST_REVISION + self.revisions).then_some(())
    }

    fn decide_change(&self, state: &mut State, node: usize, revision: u64, change: &MembershipChange) -> Option<()> {
        let revision = if self.has(Safeguard::CheckRevision) { revision } else { state.set(node).revision };
        self.decide(state, node, |set| _ = set.change(&NAMES[node], revision, change))
    }

    fn begin_recovery(&self, state: &mut State, node: usize) -> Option<()> {
        state.has_begun_recovery = true;
        self.decide(state, node, |set| set.begin_recovery(NAMES[..self.nodes].iter().cloned().collect()))
    }

    /// Makes a report of the node due, and brings its view up to date.
    fn join(&self, state: &mut State, node: usize) -> Option<()> {
        if !state.set(node).is_recovering || self.has(Safeguard::ReportAgainDuringRecovery) {
            self.decide(state, node, |set| _ = set.unreported.insert(NAMES[node].clone()))?;
        }
        state.nodes[node].duties = vec![Duty::derive(state.set(node), node, self.has(Safeguard::HoldDuringRecovery))];
        state.nodes[node].proposed_report.take_if(|_| self.has(Safeguard::RejectOldReports));
        Some(())
    }

    fn start_primary(&self, state: &mut State, node: usize) {
        if state.set(node).is_led_by(&NAMES[node]) {
            state.last_primary = node;
        }
        if self.has(Safeguard::ReadPositionAfterPromotion) {
            state.nodes[node].record_catch_up_position();
        }
        state.nodes[node].is_primary = true;
        state.nodes[node].upstream.take_if(|_| self.has(Safeguard::EndReplication));
    }
}
