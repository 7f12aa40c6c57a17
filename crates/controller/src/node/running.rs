//! What runs here: the executor is told what it has to know, and its orders are carried out.

use crate::admin::shutdown::{ask_to_leave, end_shutdown, tell_partner};
use crate::admin::stop_all::tell_all;
use crate::epoch::give_way::{could_go_on, makes_room, say_that_nothing_runs};
use crate::node::Node;
use crate::report::addressing::{LOCAL_SETTINGS, local_settings};
use crate::resources::adoption::advance_adoption;
use crate::resources::{executor_policy, note_executor};
use crate::verifier::RELOADING;
use crate::{Output, Severity};
use hearth_cib::{Entry, ReportKind};
use hearth_config::Medium;
use hearth_executor::{AddressChange, ExecutorInput, ExecutorOutput, Rights};
use hearth_types::{OpAction, ResourceId, Timestamp};

impl Node {
    pub(super) fn tell(&mut self, now: Timestamp, input: ExecutorInput<'_>) {
        if let ExecutorInput::OpFinished(result) = &input
            && self.resources.take_told(&self.cluster, &mut self.fx, now, result)
        {
            return;
        }
        let mut orders = Vec::new();
        self.resources.take_back_silence(&self.cluster, now, &mut orders);
        self.resources.executor_mut().handle(now, input, &mut orders);
        for order in orders {
            self.carry_out_order(now, order);
        }
    }

    /// What the daemon before us had started, and how to act: told once, before the first record.
    pub(crate) fn brief_executor(&mut self, now: Timestamp) {
        let adoptable = self.lease.inherited().to_vec();
        let policy = executor_policy(&self.cluster);
        self.tell(now, ExecutorInput::Policy(policy));
        self.tell(now, ExecutorInput::Failing(self.cluster.failing()));
        self.tell(now, ExecutorInput::Started { adoptable });
        self.tell(now, ExecutorInput::OpenFailures(self.lease.failures().clone()));
        if let Some(graph) = self.resources.new_graph(&self.cluster) {
            self.tell(now, graph);
        }
    }

    /// Passes the results of the node checks to the DC and the executor.
    ///
    /// This precedes [`Node::run_executor`]. The DC must drop the results of an earlier daemon before this node reports its
    /// probes, and the executor must know the checks of a group before it sees the assignment.
    pub(super) fn follow_node_checks(&mut self, now: Timestamp) {
        if !self.resources.follow_node_checks(&self.cluster, &mut self.fx, now) {
            return;
        }
        self.resources.attributes_mut().tell_attributes(&mut self.cluster, &mut self.agreement, now);
        if let Some(unmet) = self.resources.new_unmet_checks(&self.cluster) {
            self.tell(now, unmet);
        }
    }

    /// Publishes the faults that only this node can see, so that the status is the same on every node.
    pub(super) fn publish_local_faults(&mut self, now: Timestamp) {
        let (cluster, local) = (&self.cluster, self.cluster.local());
        let Some(record) = cluster.record().filter(|record| record.wire_version >= hearth_cib::ATTRIBUTES_FROM) else {
            return;
        };
        // The cluster state accepts attributes only from the run that it has admitted.
        if !record.is_admitted(local) || record.nodes[local].incarnation != cluster.incarnation() {
            return;
        }

        self.resources.publish_blocked_starts(cluster, record, now);
        let cannot_lock = self.lease.disk_claim().has_error().then(|| "yes".to_owned());
        // With only network paths the peer could not learn of it, and the write would only delay this node's stops.
        let is_not_a_network = |it: &Medium| matches!(it, Medium::Serial { .. } | Medium::Disk { .. });
        let is_heard = || cluster.config().cluster.media.iter().any(is_not_a_network);
        let no_carrier = (self.lease.is_cut_off(cluster) && is_heard()).then(|| "yes".to_owned());
        let is_reloading = record.versions.verification.is_some() && self.resources.executor().is_reloading();
        let attributes = self.resources.attributes_mut();
        attributes.set_local(cluster, now, RELOADING, is_reloading.then(|| "yes".to_owned()));
        attributes.set_local(cluster, now, hearth_forecast::NO_CARRIER, no_carrier);
        attributes.set_local(cluster, now, hearth_forecast::CANNOT_FENCE, self.fencing.unfenceable_nodes(cluster));
        attributes.set_local(cluster, now, hearth_forecast::CANNOT_LOCK, cannot_lock);
        attributes.set_local(cluster, now, LOCAL_SETTINGS, local_settings(cluster, record));
    }

    /// Tells the executor what changed since it was last told, and runs what is due.
    pub(super) fn run_executor(&mut self, now: Timestamp) {
        let failing = self.cluster.failing();
        if *self.resources.executor().failing() != failing {
            self.tell(now, ExecutorInput::Failing(failing));
        }
        if let Some(graph) = self.resources.new_graph(&self.cluster) {
            self.tell(now, graph);
        }
        if let Some(peers) = self.resources.new_peers(&self.cluster, now) {
            self.tell(now, peers);
        }
        // A wait for the files begins before the executor sees a new record, and ends after that.
        let awaits_files = self.rewriting.is_writing(&self.cluster);
        let was_waiting = self.resources.executor().context().awaits_files;
        if let Some(context) = self.resources.new_context(&self.cluster, awaits_files || was_waiting) {
            self.tell(now, context);
        }
        let rights = self.epoch.rights(&self.cluster, &self.lease, now);
        let news = self.resources.told_rights() != Some(rights);
        let is_record_due = self.is_record_due(now);
        if news && is_record_due {
            // Nothing is started by an old record under a new right, nor by a new record under an old one.
            self.tell(now, ExecutorInput::Rights(Rights { start: false, ..rights }));
        }
        if std::mem::take(&mut self.fx.record_changed) {
            self.resources.invalidate_guard();
        }
        if is_record_due {
            let record = match self.cluster.ledger().record() {
                Some(record) => Some(record.clone()),
                None => self.resources.shadow().cloned(),
            };
            if let Some(record) = record {
                self.resources.notify_implied_stops(&self.cluster, &record, now);
                self.tell(now, ExecutorInput::RecordChanged(&record));
            }
        }
        if !self.fx.record_changed {
            advance_adoption(&mut self.agreement, &mut self.cluster, &mut self.fx, self.lease.term().holds(now));
        }
        if let Some(context) = self.resources.new_context(&self.cluster, awaits_files) {
            self.tell(now, context);
        }
        // What was silent before somebody turned up who cannot be read starts nothing: then the wire is told first.
        let doubted = self.lease.doubted_for(&self.cluster, now);
        self.resources.note_rights(rights);
        if news && doubted.is_none() {
            self.tell(now, ExecutorInput::Rights(rights));
        }
        self.resources.forget_silent_wire(&mut self.cluster, now);
        for resource in self.resources.needs_wire().clone() {
            if let Some((clear, answered_by)) =
                self.epoch.news_of_wire(&self.cluster, &mut self.resources, now, &resource, doubted.as_ref())
            {
                self.tell(now, ExecutorInput::WireClear { resource, clear, answered_by });
            }
        }
        if news && doubted.is_some() {
            self.tell(now, ExecutorInput::Rights(rights));
        }
        if self.resources.executor().next_deadline().is_some_and(|(at, _)| at <= now) {
            self.tell(now, ExecutorInput::Deadline);
        }
        while let Some((resource, action)) =
            self.resources.next_heard(&self.cluster, &mut self.agreement, &mut self.fx, now)
        {
            self.tell(now, ExecutorInput::CopiesTold { resource, action });
        }
        self.resources.set_shadow_probed(self.cluster.ledger().has_no_epoch() && self.resources.everything_is_known());
    }

    /// Returns true if the executor must be given the cluster state.
    ///
    /// A node without a vote keeps no log, so its saved state can be much older than its assignments. After a restart it waits for
    /// the current state, for at most `deadtime`. Otherwise it would stop resources that are still assigned to it.
    fn is_record_due(&self, now: Timestamp) -> bool {
        if self.resources.executor().has_record() || self.cluster.record().is_none() {
            return self.fx.record_changed;
        }
        !(self.cluster.ledger().is_learner() && self.lease.is_undecided(&self.cluster, now))
    }

    /// Does what the executor orders. What it orders of the machine goes out as it is.
    fn carry_out_order(&mut self, now: Timestamp, order: ExecutorOutput) {
        match order {
            ExecutorOutput::StartOp(request) => {
                if request.action == OpAction::Start && request.resource.address().is_some() {
                    // The gate opens with the address, not up to an eighth of a lease later.
                    self.lease.request_tick();
                    if request.resource.wire_check && self.resources.needs_wire().contains(&request.resource.id) {
                        self.cluster.connectivity_mut().wire.takes(now, &request.resource.id);
                    }
                }
                self.fx.out.push(Output::StartOp(self.resources.with_words(&self.cluster, request)));
            }
            ExecutorOutput::Report(report) => {
                let is_gone = matches!(report.what, ReportKind::NotRunning) && self.lease.has_left(&report.resource);
                if is_gone || self.resources.is_wrongly_missed(&report) {
                    // The look was wrong, perhaps, and then it would go on answering here, whoever takes it (R-MEM-7).
                    self.fx.out.push(Output::GateShut { resources: vec![report.resource.clone()] });
                }
                if self.cluster.note_spent(&report) {
                    self.drain_ledger(now);
                }
                self.cluster.note_failure_time(now, &report);
                let entry = self.cluster.as_entry(&report);
                self.agreement.submit(&mut self.cluster, vec![entry]);
            }
            ExecutorOutput::ProbesDone => {
                self.resources.finish_probes();
                self.fx.volatile_dirty = true;
                let entry =
                    Entry::Probed { node: self.cluster.local().clone(), incarnation: self.cluster.incarnation() };
                if !self.merger.is_merging() {
                    self.agreement.submit(&mut self.cluster, vec![entry]);
                }
            }
            // A round that came due while this node did not run would lead clients back to it (R-MEM-5).
            ExecutorOutput::Announce { resource, burst } => {
                if self.lease.may_announce(now) {
                    self.fx.out.push(Output::Announce { resources: vec![resource], burst });
                }
            }
            ExecutorOutput::Started(started) => {
                self.lease.note_started(started);
                self.fx.volatile_dirty = true;
            }
            ExecutorOutput::OpenFailures(failures) => {
                self.lease.note_failures(failures);
                self.fx.volatile_dirty = true;
            }
            ExecutorOutput::NeedWire(resources) => self.resources.take_wire_wish(&mut self.cluster, resources),
            ExecutorOutput::TellCopies { resource, action, is_done } => {
                self.resources.tell_copies(&self.cluster, now, resource, action, is_done);
            }
            ExecutorOutput::Waiting { resource, reason, blocks_start } => {
                self.resources.set_start_blocked(&resource, blocks_start, now);
                self.resources.waits(resource, reason);
            }
            ExecutorOutput::Note(note) => note_executor(&mut self.fx, &self.cluster, now, note),
            ExecutorOutput::CancelOp(id) => self.fx.out.push(Output::CancelOp(id)),
            ExecutorOutput::Shut(resources) => self.fx.out.push(Output::GateShut { resources }),
        }
    }

    /// The right to keep, and everything that hangs on it.
    pub(super) fn renew_lease(&mut self, now: Timestamp) {
        let (mut held, dark) = self.lease.judge_right(&mut self.cluster, &self.resources, &mut self.fx, now);
        let term = self.lease.term();
        self.end_addresses(now, dark);
        if self.lease.is_suspended() || !term.holds(now) {
            return;
        }
        let contested = self.lease.withdraw_contested(&self.cluster, &mut self.fx, now, &mut held);
        self.end_addresses(now, contested);
        self.lease.serve(&self.cluster, &mut self.fx, now, term, &held);
    }

    /// Addresses are not ours any more: they are taken again only by the wire check.
    pub(super) fn end_addresses(&mut self, now: Timestamp, resources: Vec<ResourceId>) {
        for resource in resources {
            self.tell(now, ExecutorInput::AddressChanged { resource, change: AddressChange::Expired });
        }
    }

    /// Brings an orderly stop further.
    pub(super) fn go_on_with_shutdown(&mut self, now: Timestamp) {
        let Some(mut shutdown) = self.cluster.shutdown().cloned().filter(|shutdown| !shutdown.halted) else { return };
        let is_idle = !self.resources.executor().holds_anything();
        tell_all(&mut self.agreement, &self.cluster, now, &mut shutdown, is_idle);
        let leaving = ask_to_leave(&mut self.agreement, &self.cluster, now, &mut shutdown);
        if !leaving.follows_plan {
            // Nobody is there to take it, or it has been taken: what is left here is stopped.
            self.tell(now, ExecutorInput::StopEverything);
            tell_partner(&mut self.agreement, &self.cluster, now, &mut shutdown);
        }
        let (cluster, fx) = (&mut self.cluster, &mut self.fx);
        end_shutdown(&mut self.lease, cluster, &self.resources, fx, now, &leaving, &mut shutdown);
        self.cluster.update_shutdown(shutdown);
    }

    /// One of two machines that cannot write gives way (R-LEDGER-3). To be called at the pace of the ledger.
    pub(super) fn give_way(&mut self, now: Timestamp) {
        if self.cluster.disk_failed().is_none() || self.cluster.ledger().is_sole() {
            return;
        }
        let Some(peer) = self.cluster.peer() else { return };
        if !self.cluster.ledger().takes_part() || !could_go_on(&self.cluster, &peer) {
            return self.epoch.say_idle(&self.cluster, &mut self.agreement, &self.resources, &peer);
        }
        if self.resources.executor().holds_anything() {
            if makes_room(&self.resources, &self.cluster, &mut self.fx, now, &peer) {
                self.tell(now, ExecutorInput::StopEverything);
            }
            return;
        }
        let text = format!(
            "This node cannot write its state and has given up its vote until it can, so {peer} continues without it."
        );
        self.fx.problem(now, Severity::Warning, "gives-way", peer.as_str(), text);
        // Before it says so (R-PAIR-3).
        self.fencing.give_up_right(&mut self.fx);
        self.fx.volatile_dirty = true;
        self.lease.write_volatile(&self.cluster, &self.resources, &mut self.fx, self.fencing.right().noted());
        say_that_nothing_runs(&mut self.agreement, &self.cluster, &peer, self.cluster.ledger().epoch().cloned());
    }
}
