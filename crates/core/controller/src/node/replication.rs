//! Applies the outputs of the replicated log, and makes the proposals that are due while this node is the DC.

use crate::agreement::message::PeerMessage;
use crate::dc::admission::{propose_admissions, remove_leaving_nodes};
use crate::dc::node_loss::{evaluate_losses, shrink_voters};
use crate::dc::{propose_data_returns, propose_graph};
use crate::epoch::refused::propose_refused_peer_reports;
use crate::epoch::survivor::awaits_possible_survivor;
use crate::epoch::voters::send_decided_to_learners;
use crate::fencing::failed_stop::dc_needs_fencing;
use crate::node::Node;
use crate::verifier::ChangeVerifier;
use crate::{Output, Severity};
use hearth_cib::ClusterState;
use hearth_ledger::{LogOutput, Note};
use hearth_types::{EpochName, NodeName, Timestamp};

impl Node {
    /// Processes the pending outputs of the replicated log in order. Returns true if the cluster state has changed.
    pub(super) fn drain_log(&mut self, now: Timestamp) -> bool {
        let items = self.cluster.replica_mut().drain();
        self.apply_log_outputs(now, items)
    }

    /// Processes the outputs of the replicated log at the end of an input, including the writes that nothing waits for.
    pub(super) fn flush_log(&mut self, now: Timestamp) {
        let items = self.cluster.replica_mut().drain_all();
        self.apply_log_outputs(now, items);
        self.fold_log_into_state();
    }

    /// Turns the last write of this input into a state file if an earlier write of this input is one. The driver then
    /// writes only that file, and a takeover waits for one disk sync instead of two.
    fn fold_log_into_state(&mut self) {
        let mut writes = self.fx.out.iter_mut().filter_map(|output| match output {
            Output::Persist { state, log, .. } => Some((state, log)),
            _ => None,
        });
        if let Some((state @ None, log)) = writes.next_back()
            && writes.any(|(state, _)| state.is_some())
            && let Some(state_file) = self.cluster.replica().drained_state_file()
        {
            (*state, *log) = (Some(state_file), Vec::new());
        }
    }

    fn apply_log_outputs(&mut self, now: Timestamp, items: Vec<LogOutput>) -> bool {
        let (mut changed, mut has_new_epoch) = (false, false);
        let mut first_applied = None;
        for item in items {
            match item {
                LogOutput::Persist { state, lines, write_counter } => {
                    // Messages that were queued earlier must precede this write, so that they do not wait for it.
                    self.agreement.poll_channels(context!(self, now));
                    let ticket = self.cluster.begin_write(now, write_counter);
                    self.fx.out.push(Output::Persist { ticket, state, log: lines });
                }
                LogOutput::Send { to, message } => {
                    self.agreement.send_to(&self.cluster, &to, &PeerMessage::Log(message))
                }
                LogOutput::Applied { index, entry, rejection } => {
                    changed = true;
                    first_applied = first_applied.or(Some(index));
                    // Only some entries count as a change that is shown to the operator. Other entries leave the
                    // description and the time of the last change as they are.
                    let newest =
                        self.cluster.cluster_state().and_then(|cluster_state| cluster_state.last_change.as_ref());
                    if newest.is_some_and(|change| change.index == index) {
                        self.requests.note_state_change(now, index);
                    }

                    self.epoch.drop_stale_join_request(&entry);
                    if let (hearth_cib::Entry::Clear { subject, .. }, None) = (&*entry, &rejection) {
                        self.resources.clear_missed_addresses(&self.cluster, subject);
                    }
                    if rejection.is_none() {
                        self.merger.on_applied(&entry);
                        self.resources.remember_expired_start(&self.cluster, &entry);
                        self.outages.record_entry(&self.cluster, &self.fx.alerts.history.last_owners, &entry, now);
                    }
                    // With the present time, the events of old entries would look like a new incident.
                    self.fx.events.set_muted(self.is_replaying_epoch(now));
                    self.dc.report_applied_entry(context!(self, now), &self.outages, &entry, rejection);
                    self.fx.events.set_muted(false);
                }
                LogOutput::EpochBegan { epoch, voters } => {
                    (changed, has_new_epoch) = (true, true);
                    self.begin_epoch(now, &epoch, &voters);
                }
            }
        }

        if let Some(first_applied) = first_applied {
            send_decided_to_learners(&mut self.cluster, first_applied);
        }

        if let Some(state) = self.cluster.cluster_state().filter(|_| has_new_epoch) {
            self.fx.alerts.history.record_owners(state);
            self.outages.begin_epoch(state);
        }
        if changed {
            self.track_outages(now);
            self.review.is_outdated = true;
            if self.outages.is_unsaved() {
                self.requests.update_watchers();
            }
            self.fx.state_changed = true;
            self.cluster.update_generations();
            if !self.cluster.replica().has_undecided_entries() {
                self.cluster.forget_proposals();
            }

            let wall_ms = self.cluster.wall_ms(now).unwrap_or(0);
            if self.cluster.replica_mut().stamp_changes(wall_ms) {
                // The record of when a command took effect must be durable before the command's success is reported.
                self.drain_log(now);
            }
        }
        changed
    }

    /// Handles the start of a new epoch, which may be the first one.
    fn begin_epoch(&mut self, now: Timestamp, epoch: &EpochName, voters: &[NodeName]) {
        let names: Vec<&str> = voters.iter().map(NodeName::as_str).collect();
        let text = format!("Epoch {epoch} began; voters: {}.", names.join(", "));
        self.fx.events.note(now, Severity::Info, "epoch-began", self.cluster.local().clone(), text);
        self.epoch.on_epoch_began(now, self.cluster.local(), voters);

        // No entry records the change that the new epoch itself represents.
        if let Some(index) = self.cluster.cluster_state().and_then(ClusterState::epoch_change_index) {
            self.requests.note_state_change(now, index);
        }

        self.cluster.forget_proposals();
        self.resources.schedule_resend(now);
        self.fx.heartbeat_now = true;
        self.epoch.send_snapshots(&mut self.cluster, &self.resources, now);
        self.cluster.on_epoch_began();

        if voters.len() == 1 && voters[0] == *self.cluster.local() {
            self.lease.set_confirmed();
            self.cluster.replica_mut().store_note(Note::HeardPeer(false));
        }
    }

    /// Sends the DC the reports that the cluster state does not show yet.
    pub(super) fn send_reports(&mut self, now: Timestamp) {
        self.lease.send_reports(
            &mut self.cluster,
            &mut self.agreement,
            &mut self.resources,
            now,
            self.merger.is_merging(),
        );
    }

    /// Advances the merge of an abandoned epoch. Once the merge is complete, schedules the report to the DC that was
    /// held back during the merge.
    pub(super) fn advance_merge(&mut self, now: Timestamp) {
        if self.merger.advance_merge(context!(mut self, now), &mut self.agreement, &mut self.requests) {
            self.resources.schedule_resend(now);
        }
    }

    /// Brings this node's files up to date with the cluster state.
    pub(super) fn install_agreed_files(&mut self) {
        // This node's files may hold the change that the merge is about to restore.
        if !self.cluster.replica().has_unmerged_changes() {
            self.installer.install_latest_version(&self.cluster, &self.lease, &mut self.fx);
        }
    }

    /// Starts an election if there is no DC, or if the current DC should be replaced.
    pub(super) fn campaign_if_needed(&mut self, now: Timestamp) {
        let is_dc_lost = self.cluster.is_majority_mode() && self.lease.is_leader_gone(&self.cluster, now);
        let is_witness = self.cluster.config().resources.is_witness(self.cluster.local());
        let must_replace_dc = !is_witness && dc_needs_fencing(&self.cluster, &self.requests, &self.lease);
        self.agreement.campaign_if_needed(&mut self.cluster, now, is_dc_lost, must_replace_dc);
    }

    /// Proposes all entries that are due, if this node is the DC and is able to decide.
    pub(super) fn propose_due_entries(&mut self, now: Timestamp) {
        let verifier = self.verifier.take();
        self.dc.pause_planning();
        if !self.cluster.is_dc() || self.cluster.cannot_write() || !self.lease.confirmed() {
            self.cluster.forget_proposals();
            self.dc.forget_plans();
            return;
        }

        if self.cluster.cluster_state().is_some_and(ClusterState::needs_upgrade) {
            // The planner and the executors rely on the rules of the baseline version, which the next epoch has (R-WIRE-6).
            return self.cluster.replica_mut().renew_epoch();
        }

        self.cluster.begin_proposals();
        if self.cluster.replica().is_stuck() {
            // A proposal could not be decided now, so proposing resumes when the log makes progress again.
            return;
        }

        self.dc.propose_configuration(context!(mut self, now));
        propose_admissions(context!(mut self, now), &self.fencing, &self.epoch);
        evaluate_losses(context!(mut self, now), &self.requests, &self.lease, &mut self.fencing, &self.epoch);
        propose_refused_peer_reports(&mut self.cluster, &self.epoch);
        self.epoch.propose_diverged_nodes_unclean(context!(mut self, now));
        self.cluster.propose_version_upgrade();
        propose_graph(&mut self.cluster);
        self.dc.propose_connectivity(&mut self.cluster, now);
        remove_leaving_nodes(&mut self.cluster);
        shrink_voters(&mut self.cluster, &self.lease, now);
        self.epoch.invite_voters(&mut self.cluster, &self.lease, now);
        self.dc.propose_placement_ends(&mut self.cluster);
        propose_data_returns(&mut self.cluster, &mut self.requests);
        // A move that began now would keep its group down until starts are allowed again.
        if !awaits_possible_survivor(&self.cluster, now) {
            self.dc.propose_plan(&mut self.cluster, &mut self.requests, &mut self.fencing, &mut self.fx);
            self.dc.end_data_returns(&mut self.cluster);
            self.dc.follow_drains(context!(mut self, now), &mut self.requests);
        }
        // Until the plan has placed it, the group of a lost node would count as running nowhere, and lose its failures.
        self.dc.propose_expired_failures(&mut self.cluster, now);

        let (verifier, verdict) = ChangeVerifier::advance_verification(verifier, &self.view(), &self.installer, now);
        self.verifier = verifier;
        if let Some(entry) = verdict {
            self.cluster.propose(entry);
        }
    }
}
