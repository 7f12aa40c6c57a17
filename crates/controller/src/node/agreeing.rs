//! What is agreed: what the ledger has decided is carried out, and the DC is given what it owes the record.

use crate::agreement::message::PeerMessage;
use crate::dc::node_loss::{judge_losses, shrink_voters};
use crate::dc::{let_leavers_go, propose_admissions, propose_graph};
use crate::epoch::refused::propose_refused;
use crate::epoch::voters::tell_learners;
use crate::fencing::failed_stop::is_led_by_unstopped;
use crate::node::Node;
use crate::verifier::Verifier;
use crate::{Output, Severity};
use hearth_cib::Record;
use hearth_ledger::LedgerOut;
use hearth_types::{EpochName, NodeName, Timestamp};

impl Node {
    /// Turns what the ledger has to say into outputs, in its order. True if the record changed.
    pub(super) fn drain_ledger(&mut self, now: Timestamp) -> bool {
        let items = self.cluster.ledger_mut().drain();
        self.carry_out(now, items)
    }

    /// Turns what the ledger has to say into outputs at the end of an input, with what nothing waits for.
    pub(super) fn settle_ledger(&mut self, now: Timestamp) {
        let items = self.cluster.ledger_mut().settle();
        self.carry_out(now, items);
    }

    fn carry_out(&mut self, now: Timestamp, items: Vec<LedgerOut>) -> bool {
        let mut changed = false;
        let mut first = None;
        for item in items {
            match item {
                LedgerOut::Persist { state, lines, mark } => {
                    // What was said before stands before it.
                    self.agreement.poll_channels(&self.cluster, &mut self.fx, now);
                    let ticket = self.cluster.begin_write(now, mark);
                    self.fx.out.push(Output::Persist { ticket, state, log: lines });
                }
                LedgerOut::Say { to, message } => {
                    self.agreement.send_to(&self.cluster, &to, &PeerMessage::Ledger(message))
                }
                LedgerOut::Applied { index, entry, rejection } => {
                    changed = true;
                    first = first.or(Some(index));
                    // Only some entries are a change to people: the others leave its text, and so its time.
                    let newest = self.cluster.ledger().record().and_then(|record| record.last_change.as_ref());
                    if newest.is_some_and(|change| change.index == index) {
                        self.requests.note_record_change(now, index);
                    }
                    self.epoch.forget_older_word(&entry);
                    if let (hearth_cib::Entry::Clear { subject, .. }, None) = (&*entry, &rejection) {
                        self.resources.clear_missed_addresses(&self.cluster, subject);
                    }
                    if rejection.is_none() {
                        self.merger.on_applied(&entry);
                    }
                    self.dc.note_applied(&self.cluster, &mut self.fx, now, &entry, rejection);
                }
                LedgerOut::EpochBegan { epoch, voters } => {
                    changed = true;
                    self.begin_epoch(now, &epoch, &voters);
                }
            }
        }
        if let Some(first) = first {
            tell_learners(&mut self.cluster, first);
        }
        if changed {
            self.fx.record_changed = true;
            self.cluster.note_admissions();
            if self.cluster.pending_record().is_some() && !self.cluster.ledger().has_undecided() {
                self.cluster.forget_proposals();
            }
            let wall_ms = self.cluster.wall_ms(now).unwrap_or(0);
            if self.cluster.ledger_mut().stamp_changes(wall_ms) {
                // The stamp of a command must be durable before its success is reported.
                self.drain_ledger(now);
            }
        }
        changed
    }

    /// Another epoch is ours from now on, the first one or one that follows.
    fn begin_epoch(&mut self, now: Timestamp, epoch: &EpochName, voters: &[NodeName]) {
        let names: Vec<&str> = voters.iter().map(NodeName::as_str).collect();
        let text = format!("Epoch {epoch} began; voters: {}.", names.join(", "));
        self.fx.events.note(now, Severity::Info, "epoch-began", self.cluster.local().clone(), text);
        self.epoch.on_epoch_began(now, self.cluster.local(), voters);
        // No entry tells of the change that the epoch itself is.
        if let Some(index) = self.cluster.ledger().record().and_then(Record::epoch_is_news) {
            self.requests.note_record_change(now, index);
        }
        if let Some(record) = self.cluster.ledger().record() {
            self.fx.alerts.facts.learn(record);
        }
        self.cluster.forget_proposals();
        self.resources.schedule_resend(now);
        self.fx.beat_now = true;
        self.epoch.hand_over_to_all(&mut self.cluster, &self.resources, now);
        self.cluster.on_epoch_began();
        if voters.len() == 1 && voters[0] == *self.cluster.local() {
            self.lease.set_confirmed();
            self.cluster.ledger_mut().set_heard_peer(false);
        }
    }

    /// Sends the DC the reports that the cluster state does not show yet.
    pub(super) fn send_reports(&mut self, now: Timestamp) {
        self.lease.report(&mut self.cluster, &mut self.agreement, &mut self.resources, now, self.merger.is_merging());
    }

    /// Advances the merge of an abandoned epoch, and then releases the report that it has held back.
    pub(super) fn advance_merge(&mut self, now: Timestamp) {
        if self.merger.advance(&mut self.cluster, &mut self.agreement, &mut self.requests, &mut self.fx, now) {
            self.resources.schedule_resend(now);
        }
    }

    /// Brings this node's files up to date with the cluster state.
    pub(super) fn install_agreed_files(&mut self, now: Timestamp) {
        // This node's files may hold the change that the merge is about to restore.
        if !self.merger.is_merging() {
            self.rewriting.go_on_with_file(&mut self.cluster, &mut self.agreement, &mut self.fx, now);
        }
        if !self.cluster.ledger().has_unmerged() {
            self.installer.follow(&self.cluster, &self.lease, &mut self.fx);
        }
    }

    /// Whoever leads, and should not, is replaced.
    pub(super) fn elect(&mut self, now: Timestamp) {
        let gone = self.cluster.is_many() && self.lease.leader_is_gone(&self.cluster, now);
        let is_witness = self.cluster.config().resources.is_witness(self.cluster.local());
        let by_unstopped = !is_witness && is_led_by_unstopped(&self.cluster, &self.requests, &self.lease);
        self.agreement.elect(&mut self.cluster, now, gone, by_unstopped);
    }

    /// Everything that the DC owes the record at this moment.
    pub(super) fn update_record(&mut self, now: Timestamp) {
        let verifier = self.verifier.take();
        if !self.cluster.ledger().is_dc() || self.cluster.cannot_write() || !self.lease.confirmed() {
            self.cluster.forget_proposals();
            self.dc.forget_plans();
            self.cluster.postpone_wire_upgrade();
            return;
        }
        self.cluster.begin_proposals();
        if self.cluster.ledger().is_stuck() {
            // What is proposed now could not be decided: it is proposed when it can.
            self.cluster.postpone_wire_upgrade();
            return;
        }
        self.dc.propose_configuration(&mut self.cluster, &mut self.fx, now);
        propose_admissions(&mut self.cluster, &self.fencing, &self.epoch, &mut self.fx, now);
        judge_losses(&mut self.cluster, &self.requests, &self.lease, &mut self.fencing, &self.epoch, &mut self.fx, now);
        propose_refused(&mut self.cluster, &self.epoch);
        self.epoch.propose_strangers(&mut self.cluster, &mut self.fx, now);
        self.cluster.propose_wire(now);
        propose_graph(&mut self.cluster);
        self.dc.propose_standings(&mut self.cluster, now);
        self.dc.propose_aged(&mut self.cluster, now);
        let_leavers_go(&mut self.cluster);
        shrink_voters(&mut self.cluster, &self.lease, now);
        self.epoch.invite(&mut self.cluster, &self.lease, now);
        self.dc.propose_placement_ends(&mut self.cluster);
        self.dc.propose_plan(&mut self.cluster, &mut self.requests, &mut self.fencing, &mut self.fx);

        let (verifier, verdict) = Verifier::advance(verifier, &self.view(), now);
        self.verifier = verifier;
        if let Some(entry) = verdict {
            self.cluster.propose(entry);
        }
    }
}
