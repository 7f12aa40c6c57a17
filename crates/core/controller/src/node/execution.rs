//! Connects the executor to the node: supplies its inputs, and carries out its outputs.

use crate::admin::shutdown::{finish_shutdown, notify_peer_of_leave, request_leave};
use crate::admin::stop_all::broadcast_stop;
use crate::epoch::resign::{peer_can_continue_alone, send_resignation, should_stop_for_peer};
use crate::fencing::right::FencingRight;
use crate::fencing::turns::turn_attribute;
use crate::node::Node;
use crate::report::addressing::local_settings;
use crate::resources::adoption::advance_adoption;
use crate::resources::{executor_policy, log_executor_event};
use crate::{Output, Severity};
use hearth_cib::{Entry, ReportKind};
use hearth_config::HeartbeatPath;
use hearth_executor::{AddressChange, ExecutorInput, ExecutorOutput, OutgoingReport, Permissions};
use hearth_types::NodeFact;
use hearth_types::{OpAction, OpResult, ResourceId, Timestamp};

impl Node {
    /// Passes an input to the executor, and carries out the resulting outputs. The results of notify actions are
    /// handled here instead.
    pub(super) fn send_to_executor(&mut self, now: Timestamp, input: ExecutorInput<'_>) {
        if let ExecutorInput::OpFinished(result) = &input
            && self.resources.handle_notify_result(context!(self, now), result)
        {
            return;
        }

        let outputs = self.call_executor(now, [input]);
        self.handle_executor_outputs(now, outputs);
    }

    /// Passes the results of several operations to the executor.
    pub(super) fn handle_op_results(&mut self, now: Timestamp, watched: Vec<ResourceId>, mut results: Vec<OpResult>) {
        results.retain(|result| !self.resources.handle_notify_result(context!(self, now), result));
        let delegated = watched.into_iter().map(|resource| ExecutorInput::MonitorDelegated { resource });
        let outputs = self.call_executor(now, delegated.chain(results.into_iter().map(ExecutorInput::OpFinished)));
        self.handle_executor_outputs(now, outputs);
    }

    /// Carries out the outputs of one evaluation. Its reports share a message, so that the DC plans and writes only once.
    fn handle_executor_outputs(&mut self, now: Timestamp, outputs: Vec<ExecutorOutput>) {
        let mut entries = Vec::new();
        for output in outputs {
            match output {
                ExecutorOutput::Report(report) => entries.push(self.prepare_report(now, &report)),
                output => self.handle_executor_output(now, output),
            }
        }
        if !entries.is_empty() {
            self.agreement.submit_entries(&mut self.cluster, entries);
        }
    }

    fn call_executor<'a>(
        &mut self,
        now: Timestamp,
        inputs: impl IntoIterator<Item = ExecutorInput<'a>>,
    ) -> Vec<ExecutorOutput> {
        let mut outputs = Vec::new();
        self.resources.invalidate_stale_probes(&self.cluster, now, &mut outputs);
        let script_errors = self.resources.executor().script_errors().clone();
        self.resources.executor_mut().handle_all(now, inputs, &mut outputs);
        // Only a full evaluation publishes a script that has broken or been repaired.
        if *self.resources.executor().script_errors() != script_errors {
            self.idle.end_idle();
        }
        outputs
    }

    /// Gives the executor its policies and the resources that the previous daemon had started. Called once, before the
    /// first cluster state.
    pub(crate) fn initialize_executor(&mut self, now: Timestamp) {
        let adoptable = self.lease.inherited_resources().to_vec();
        let policy = executor_policy(&self.cluster);
        self.send_to_executor(now, ExecutorInput::Policy(policy));
        self.send_to_executor(now, ExecutorInput::FailurePolicy(self.cluster.failure_policy()));
        self.send_to_executor(now, ExecutorInput::Started { adoptable });
        self.send_to_executor(now, ExecutorInput::OpenFailures(self.lease.failures().clone()));
        if let Some(graph) = self.resources.changed_graph_input(&self.cluster) {
            self.send_to_executor(now, graph);
        }
    }

    /// Passes the results of the node checks to the DC and the executor.
    ///
    /// This precedes [`Node::run_executor`]. The DC must drop the results of an earlier daemon before this node reports its
    /// probes, and the executor must know the checks of a group before it sees the assignment.
    pub(super) fn follow_node_checks(&mut self, now: Timestamp) {
        if !self.resources.follow_node_checks(context!(self, now)) {
            return;
        }
        self.resources.attributes_mut().submit_pending_changes(&mut self.cluster, &mut self.agreement, now);
        if let Some(unmet) = self.resources.changed_unmet_checks_input(&self.cluster) {
            self.send_to_executor(now, unmet);
        }
    }

    /// Publishes the faults that only this node can see, so that the status is the same on every node.
    pub(super) fn publish_local_faults(&mut self, now: Timestamp) {
        let (cluster, local) = (&self.cluster, self.cluster.local());
        let Some(state) = cluster.cluster_state() else {
            return;
        };
        // The cluster state accepts attributes only from the incarnation that it has admitted.
        if !state.is_admitted(local) || state.nodes[local].incarnation != cluster.incarnation() {
            return;
        }

        self.resources.publish_blocked_starts(cluster, state, now);
        self.resources.publish_readiness(cluster, state, now);
        // Publish the loss of carrier only if a serial line or a disk can still reach the peer. With only network
        // paths, the peer could not learn of it, and the write would only delay the stops on this node.
        let is_non_network =
            |path: &HeartbeatPath| matches!(path, HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. });
        let has_non_network_path = || cluster.config().cluster.heartbeat_paths.iter().any(is_non_network);
        let is_reloading = state.versions.verification.is_some() && self.resources.executor().is_reloading();

        let flag = |is_set: bool| is_set.then(|| "yes".to_owned());
        let facts = [
            (NodeFact::Reloading, flag(is_reloading)),
            (NodeFact::Quarantines, self.dc.quarantines_attribute(cluster)),
            (NodeFact::NoCarrier, flag(self.lease.is_cut_off(cluster) && has_non_network_path())),
            (NodeFact::LinkSettling, flag(cluster.connectivity().is_only_settling(now))),
            (NodeFact::CannotFence, self.fencing.unfenceable_nodes(cluster)),
            (NodeFact::FenceTurn, turn_attribute(cluster)),
            (NodeFact::CannotLockDisk, flag(self.lease.disk_lock().has_error())),
            (NodeFact::LocalSettings, local_settings(cluster, state)),
        ];
        let host = self.host.published().map(|(fact, value)| (fact, value.map(str::to_owned)));
        for (fact, value) in facts.into_iter().chain(host) {
            self.resources.attributes_mut().set_local_attribute(cluster, now, &fact.name(), value);
        }
    }

    /// Prepares the executor for `state`, whose assignments alone do not show what will be stopped.
    fn send_intentions(&mut self, now: Timestamp, state: &hearth_cib::ClusterState) {
        let mut intentions = hearth_executor::PlannerIntentions::default();
        if !self.cluster.graph().is_empty() {
            intentions.leaving.clone_from(self.cluster.leaving());
            intentions.retained_promotions =
                hearth_scheduler::retained_promotions(state, || self.dc.live_view(&self.cluster));
        }
        self.send_to_executor(now, ExecutorInput::Intentions(intentions));
    }

    /// Passes all changes since the last call to the executor, and runs the operations that are due.
    pub(super) fn run_executor(&mut self, now: Timestamp) {
        let policy = self.cluster.failure_policy();
        if *self.resources.executor().failure_policy() != policy {
            self.send_to_executor(now, ExecutorInput::FailurePolicy(policy));
        }
        if let Some(graph) = self.resources.changed_graph_input(&self.cluster) {
            self.send_to_executor(now, graph);
        }
        if let Some(peers) = self.resources.changed_peers_input(&self.cluster, now) {
            self.send_to_executor(now, peers);
        }

        if let Some(context) = self.resources.changed_context_input(&self.cluster) {
            self.send_to_executor(now, context);
        }

        let permissions = self.epoch.executor_permissions(&self.cluster, &self.lease, now);
        let permissions_changed = self.resources.executor_permissions() != Some(permissions);
        let is_state_due = self.must_send_cluster_state(now);
        if permissions_changed && is_state_due {
            // Nothing may start under an old cluster state with new permissions, or under a new cluster state with old
            // permissions.
            self.send_to_executor(now, ExecutorInput::Permissions(Permissions { may_start: false, ..permissions }));
        }
        if std::mem::take(&mut self.fx.state_changed) {
            self.resources.invalidate_gate();
        }

        if self.resources.are_decisions_late(&self.cluster, now) && is_state_due {
            self.send_to_executor(now, ExecutorInput::LateDecisions);
        }
        if let Some(undecided) = self.resources.changed_undecided_groups(&self.cluster) {
            let has_shrunk = !self.resources.executor().undecided_groups().is_subset(&undecided);
            self.send_to_executor(now, ExecutorInput::UndecidedGroups(undecided));
            if has_shrunk && !is_state_due {
                self.send_to_executor(now, ExecutorInput::Deadline);
            }
        }
        if is_state_due {
            let state = match self.cluster.cluster_state() {
                Some(state) => Some(state.clone()),
                None => self.resources.shadow_state().cloned(),
            };
            if let Some(state) = state {
                self.resources.notify_implied_stops(&self.cluster, &state, now);
                self.send_intentions(now, &state);
                self.send_to_executor(now, ExecutorInput::ClusterStateChanged(&state));
            }
        }

        if !self.fx.state_changed {
            advance_adoption(&mut self.agreement, &mut self.cluster, &mut self.fx, self.lease.term().is_valid_at(now));
        }
        if let Some(context) = self.resources.changed_context_input(&self.cluster) {
            self.send_to_executor(now, context);
        }

        // Silence from before a peer's packets began to be refused must not allow a start. In that case, the executor
        // gets the probe results before the permissions.
        let suspected_takeover = self.lease.suspected_takeover(&self.cluster, now);
        self.resources.note_permissions(permissions);
        if permissions_changed && suspected_takeover.is_none() {
            self.send_to_executor(now, ExecutorInput::Permissions(permissions));
        }
        self.resources.end_finished_probes(&mut self.cluster, now);
        let mut probe_results = Vec::new();
        for resource in self.resources.addresses_to_probe().clone() {
            if let Some((is_unused, answered_by)) = self.epoch.changed_probe_result(
                &self.cluster,
                &mut self.resources,
                now,
                &resource,
                suspected_takeover.as_ref(),
            ) {
                probe_results.push(ExecutorInput::AddressProbed { resource, is_unused, answered_by });
            }
        }
        if !probe_results.is_empty() {
            for output in self.call_executor(now, probe_results) {
                self.handle_executor_output(now, output);
            }
        }
        if permissions_changed && suspected_takeover.is_some() {
            self.send_to_executor(now, ExecutorInput::Permissions(permissions));
        }

        if self.resources.executor().next_deadline().is_some_and(|(at, _)| at <= now) {
            self.send_to_executor(now, ExecutorInput::Deadline);
        }
        while let Some((resource, action)) = self.resources.poll_notifications(context!(self, now), &mut self.agreement)
        {
            self.send_to_executor(now, ExecutorInput::InstancesNotified { resource, action });
        }
        self.resources.set_shadow_probed(self.cluster.has_no_epoch() && self.resources.is_shadow_fully_probed());
    }

    /// Returns true if the executor must be given the cluster state.
    ///
    /// With an outdated state, the executor would stop resources that are still assigned to this node.
    fn must_send_cluster_state(&self, now: Timestamp) -> bool {
        if self.resources.executor().has_cluster_state() || self.cluster.cluster_state().is_none() {
            return self.fx.state_changed;
        }
        !self.is_replaying_epoch(now)
    }

    /// Returns true while a restarted learner is receiving the entries of its epoch again, for at most `deadtime`. A learner
    /// keeps no log, so its saved state can be much older than its assignments.
    pub(super) fn is_replaying_epoch(&self, now: Timestamp) -> bool {
        self.cluster.replica().is_learner() && self.lease.awaits_confirmation(&self.cluster, now)
    }

    /// Carries out an output of the executor. Commands for the local host are passed on to the driver.
    fn handle_executor_output(&mut self, now: Timestamp, output: ExecutorOutput) {
        match output {
            ExecutorOutput::StartOp(mut request) => {
                if request.action == OpAction::Stop
                    && let Some(state) = self.cluster.cluster_state()
                {
                    let group = state.model.resource(&request.resource.id).map(|(group, _)| &group.id);
                    let incident = group.and_then(|group| self.outages.logged_incident(group));
                    request.options.follows_fault |=
                        incident.is_some_and(|it| it.kind == crate::outages::incident::IncidentKind::Fault);
                }
                if request.action == OpAction::Start && request.resource.address().is_some() {
                    // Open the gate together with the address, and not up to an eighth of a lease later.
                    self.lease.request_gate_tick();
                    if request.resource.probe_before_add
                        && self.resources.addresses_to_probe().contains(&request.resource.id)
                    {
                        self.cluster.connectivity_mut().probes.on_address_started(now, &request.resource.id);
                    }
                }
                self.fx.out.push(Output::StartOp(self.resources.with_notify_variables(&self.cluster, request)));
            }
            ExecutorOutput::Report(report) => {
                let entry = self.prepare_report(now, &report);
                self.agreement.submit_entries(&mut self.cluster, vec![entry]);
            }
            ExecutorOutput::ProbesDone => {
                self.resources.finish_probes();
                self.fx.boot_note_dirty = true;
                let entry =
                    Entry::Probed { node: self.cluster.local().clone(), incarnation: self.cluster.incarnation() };
                if !self.merger.is_merging() {
                    self.agreement.submit_entries(&mut self.cluster, vec![entry]);
                }
            }
            // An announcement that became due while this node was paused would lead the clients back to it (R-MEM-5).
            ExecutorOutput::Announce { resource, burst } => {
                if self.lease.may_announce_addresses(now) {
                    self.fx.out.push(Output::Announce { resources: vec![resource], burst });
                }
            }
            ExecutorOutput::Started(started) => {
                self.lease.set_started_resources(started);
                // The note must precede the starts that it lists. At the end of this input, it could be held behind a write.
                self.write_boot_note_now();
            }
            ExecutorOutput::OpenFailures(failures) => {
                self.lease.set_failures(failures);
                self.fx.boot_note_dirty = true;
            }
            ExecutorOutput::ProbeAddresses(resources) => {
                self.resources.set_required_probes(&mut self.cluster, resources)
            }
            ExecutorOutput::NotifyInstances { resource, action, is_done } => {
                self.resources.notify_instances(&self.cluster, now, resource, action, is_done);
            }
            ExecutorOutput::Waiting { resource, reason, blocks_start } => {
                self.resources.set_start_blocked(&resource, blocks_start, now);
                self.resources.set_wait_reason(resource, reason);
            }
            ExecutorOutput::Event(note) => log_executor_event(context!(self, now), note),
            ExecutorOutput::CancelOp(id) => self.fx.out.push(Output::CancelOp(id)),
            ExecutorOutput::WithdrawAddresses(resources) => self.fx.out.push(Output::CloseGate { resources }),
        }
    }

    /// Does what must precede a report to the DC, and returns the report as a log entry.
    fn prepare_report(&mut self, now: Timestamp, report: &OutgoingReport) -> Entry {
        let is_gone =
            matches!(report.kind, ReportKind::NotRunning) && self.lease.has_inherited_address(&report.resource);
        if is_gone || self.resources.is_unexpected_address_loss(report) {
            // The address is reported as gone, but that check may have been wrong. Close the gate, or the address
            // could keep answering here after another node has taken it over (R-MEM-7).
            self.fx.out.push(Output::CloseGate { resources: vec![report.resource.clone()] });
        }

        if self.cluster.persist_released_assignment(report) {
            self.drain_log(now);
        }
        self.cluster.note_failure_time(now, report);
        self.cluster.report_entry(report)
    }

    /// Evaluates the lease, withdraws the virtual IPs that this node may no longer serve, and renews the gate for the
    /// others.
    pub(super) fn renew_lease(&mut self, now: Timestamp) {
        let is_extended = *self.fencing.fencing_right() != FencingRight::Missing
            && self.lease.extend_inherited_lease(&self.cluster, now);
        let (mut held, without_carrier) = self.lease.evaluate_lease(context!(mut self, now), &self.resources);
        self.expire_addresses(now, without_carrier);

        if self.lease.is_suspended() || !self.lease.term().is_valid_at(now) {
            return;
        }

        let contested = self.lease.withdraw_contested_addresses(context!(self, now), &mut held);
        self.expire_addresses(now, contested);
        let may_prolong = self.lease.confirmed() || is_extended;
        self.lease.renew_addresses(context!(self, now), &held, may_prolong);
    }

    /// Reports virtual IPs to the executor as expired. They can be started again only after an address probe.
    pub(super) fn expire_addresses(&mut self, now: Timestamp, resources: Vec<ResourceId>) {
        for resource in resources {
            self.send_to_executor(now, ExecutorInput::AddressChanged { resource, change: AddressChange::Expired });
        }
    }

    /// Advances a clean shutdown.
    pub(super) fn advance_shutdown(&mut self, now: Timestamp) {
        let Some(mut shutdown) = self.cluster.shutdown().cloned().filter(|shutdown| !shutdown.halted) else { return };
        let is_idle = !self.resources.executor().may_have_active_resources();
        broadcast_stop(&mut self.agreement, &self.cluster, now, &mut shutdown, is_idle);
        let leaving = request_leave(&mut self.agreement, &self.cluster, now, &mut shutdown);
        if !leaving.follows_plan {
            // The resources have moved, or no node can take them. Stop whatever is left here.
            self.send_to_executor(now, ExecutorInput::StopEverything);
            notify_peer_of_leave(&mut self.agreement, &self.cluster, now, &mut shutdown);
        }

        finish_shutdown(&mut self.lease, context!(mut self, now), &self.resources, &leaving, &mut shutdown);
        if shutdown.resources_stopped && leaving.follows_plan {
            // A start that is still waiting must not begin now, or its service would outlive the daemon.
            self.send_to_executor(now, ExecutorInput::StopEverything);
        }
        self.cluster.update_shutdown(shutdown);
    }

    /// Lets a node of a pair that cannot write give up its vote, so that the peer can decide alone (R-LEDGER-3). Called
    /// at each tick of the replicated log.
    pub(super) fn resign_after_disk_failure(&mut self, now: Timestamp) {
        if self.cluster.disk_error().is_none() || self.cluster.is_sole_voter() {
            return;
        }
        let Some(peer) = self.cluster.pair_peer() else { return };
        if !self.cluster.replica().is_member() || !peer_can_continue_alone(&self.cluster, &peer) {
            return self.epoch.report_idle(&self.cluster, &mut self.agreement, &self.resources, &peer);
        }

        if self.resources.executor().may_have_active_resources() {
            if should_stop_for_peer(&self.resources, context!(self, now), &peer) {
                self.send_to_executor(now, ExecutorInput::StopEverything);
            }
            return;
        }

        let text = format!(
            "This node cannot write its state and has given up its vote until it can, so {peer} continues without it."
        );
        self.fx.report_problem(now, Severity::Warning, "gives-way", peer.as_str(), text);

        // The right to fence must be given up, and noted in /run, before the peer learns of the resignation (R-PAIR-3).
        self.fencing.revoke_right(&mut self.fx);
        self.write_boot_note_now();
        send_resignation(&mut self.agreement, &self.cluster, &peer, self.cluster.epoch().cloned());
    }

    /// Writes the boot note before all further outputs. The note stays dirty, because the rest of the input may change it.
    fn write_boot_note_now(&mut self) {
        self.fx.boot_note_dirty = true;
        self.lease.write_boot_note(
            &self.cluster,
            &self.resources,
            &mut self.fx,
            self.fencing.to_boot_note(&self.cluster),
        );
        self.fx.boot_note_dirty = true;
    }
}
