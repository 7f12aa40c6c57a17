//! The components of a node, and the order in which they process one input.
//!
//! In one file: safety depends on the order of the steps, so a reviewer must be able to read all of them together.

/// Lends the cluster and the effects of a node as a context. A method would also borrow the part that receives it.
macro_rules! context {
    ($node:ident, $now:expr) => {
        &mut crate::context::Context::new(&$node.cluster, &mut $node.fx, $now)
    };
    (mut $node:ident, $now:expr) => {
        &mut crate::context::ContextMut::new(&mut $node.cluster, &mut $node.fx, $now)
    };
}

mod commands;
mod deadlines;
mod execution;
pub(crate) mod observation;
mod receiving;
mod replication;

use crate::admin::merge::MergeState;
use crate::admin::node_list::NodeListChanges;
use crate::admin::review::ReloadPrecedence;
use crate::admin::versions::{VersionInstaller, report_install_failure};
use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::alerts::{alert_program_failure, handle_alert_result, report_hook_failure, send_alerts};
use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::idle::{IdleState, has_unchanged_permissions, is_node_idle};
use crate::lease::Lease;
use crate::outages::Outages;
use crate::report::view::ReportContext;
use crate::requests::Requests;
use crate::resources::Resources;
use crate::verifier::ChangeVerifier;
use crate::{Input, Output, TimerKind};
use hearth_executor::{ExecutorInput, Permissions};
use hearth_types::{OpAction, Timestamp};
use hearth_wire::Message;
use serde::{Deserialize, Serialize};

/// The most rounds of deciding, applying and planning for one input. Any remaining work waits for the next input. A
/// takeover of any size needs four rounds; the limit only keeps a looping planner from blocking the heartbeats.
const MAX_DECISION_ROUNDS: usize = 32;

/// The complete state of one node.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Node {
    pub cluster: Cluster,
    pub agreement: Agreement,
    pub resources: Resources,
    pub lease: Lease,
    /// The nodes that must be fenced, and the state of the fence devices.
    pub fencing: Fencing,
    pub epoch: EpochState,
    pub dc: Dc,
    pub requests: Requests,
    /// The changes to the node list that are in progress.
    pub node_changes: NodeListChanges,
    pub installer: VersionInstaller,
    pub verifier: Option<ChangeVerifier>,
    pub merger: MergeState,
    pub fx: Effects,
    pub outages: Outages,
    /// The driver's latest report about the host.
    pub host: crate::HostFacts,
    pub review: observation::ReviewTimer,
    /// The next deadline, as computed after the last input.
    pub next_deadline: (Timestamp, TimerKind),
    /// The idle state, in which a keepalive tick skips the full evaluation.
    #[serde(skip)]
    pub idle: IdleState,
}

impl Node {
    /// Returns a read-only view of all components.
    pub(crate) fn view(&self) -> ReportContext<'_> {
        ReportContext {
            cluster: &self.cluster,
            agreement: &self.agreement,
            requests: &self.requests,
            resources: &self.resources,
            lease: &self.lease,
            fencing: &self.fencing,
            epoch: &self.epoch,
            dc: &self.dc,
            node_changes: &self.node_changes,
            fx: &self.fx,
            outages: &self.outages,
            host: &self.host,
        }
    }

    /// Handles one input: checks for a pause, applies the input, evaluates the consequences, and updates the deadlines.
    pub(crate) fn handle(&mut self, now: Timestamp, input: Input) {
        self.detect_pause(now);

        // A copy of a heartbeat that arrives over another link changes only the statistics of that link.
        let is_heartbeat = matches!(input, Input::Packet { message: Message::Heartbeat(_), .. });
        let is_probe_report = matches!(input, Input::AddressProbesSent { .. });
        // An operation with the expected result, such as a successful monitor, needs no more evaluation than a
        // deadline. Third machines matter only while a peer is late.
        let is_routine = matches!(
            input,
            Input::Deadline | Input::OpFinished(_) | Input::OpsFinished { .. } | Input::ThirdMachinesProbed(_)
        );
        let is_redundant = match input {
            Input::Packet { link, message, received_at, .. } => !self.handle_packet(now, link, message, received_at),
            Input::Watched { resource } => {
                // This input affects only the operation's result, which is the next input, so it needs no evaluation.
                self.send_to_executor(now, ExecutorInput::MonitorDelegated { resource });
                true
            }
            Input::AddressProbesSent { resources } => {
                // An idle node needs no probes. The next full evaluation discards a report that has arrived late.
                self.idle.end_idle();
                !(self.epoch.handle_probes_sent(&mut self.cluster, now, &resources) || self.fx.heartbeat_now)
            }
            input => {
                self.dispatch_input(now, input);
                false
            }
        };

        if !is_redundant || now >= self.next_deadline.0 {
            self.advance_state(now, (is_redundant || is_routine) && self.idle.is_idle_at(now));
            self.fx.events.set_cause(None);
        } else if is_probe_report || (is_heartbeat && self.next_deadline.1 != TimerKind::Silence) {
            // The deadlines are still valid: a heartbeat only postpones the liveness timers, and no deadline depends on
            // the number of probes.
            return;
        }
        self.update_deadlines();
    }

    /// Checks whether this node was paused since the last input. This must precede all other handling (R-MEM-5).
    fn detect_pause(&mut self, now: Timestamp) {
        let gap = now.since(self.cluster.last_wake_at());
        let expected = self.cluster.next_keepalive_at();
        if self.cluster.last_wake_at() > Timestamp::ZERO {
            let lateness = now.since(expected);
            if lateness > self.cluster.config().cluster.timing.keepalive / 2 {
                self.idle.end_idle();
                self.cluster.members_mut().on_local_stall(now, gap);
            }
            if gap > self.cluster.lease() {
                self.lease.handle_pause(context!(mut self, now), gap);
                self.withdraw_start_permission(now);
            }
        }
        self.cluster.record_input_time(now);
    }

    /// Withdraws the permission to start resources before the executor handles the first input after a pause, because
    /// the peer may have taken over.
    fn withdraw_start_permission(&mut self, now: Timestamp) {
        let Some(previous) = self.resources.executor_permissions().filter(|permissions| permissions.may_start) else {
            return;
        };
        if !self.epoch.executor_permissions(&self.cluster, &self.lease, now).may_start {
            let permissions = Permissions { may_start: false, not_after: None, ..previous };
            self.resources.note_permissions(permissions);
            self.send_to_executor(now, ExecutorInput::Permissions(permissions));
        }
    }

    /// Passes an input to the component that is responsible for it.
    fn dispatch_input(&mut self, now: Timestamp, input: Input) {
        let Node { cluster, lease, fx, .. } = self;
        match input {
            // `handle` has dealt with these inputs, because it needs to know whether they require an evaluation.
            Input::Packet { .. } | Input::AddressProbesSent { .. } | Input::Watched { .. } => {}
            Input::ThirdMachinesProbed(result) => cluster.handle_third_machine_round(now, result),
            Input::PacketsRefused { link, reason, source, count } => {
                cluster.handle_refused_packets(fx, now, link, reason, source, count)
            }
            Input::LinkChanged { link, error } => cluster.handle_link_change(fx, now, link, error),
            Input::CarrierChanged { interface, carrier } => {
                lease.handle_carrier_change(context!(mut self, now), &self.resources, &interface, carrier)
            }
            Input::AddressInterface { resource, interface } => {
                if let Some(input) = self.resources.handle_address_interface(cluster, resource, interface) {
                    self.send_to_executor(now, input);
                }
            }
            Input::ForeignAddresses(addresses) => self.agreement.publish_foreign_addresses(cluster, addresses),
            Input::ProcessExited { resource } => self.send_to_executor(now, ExecutorInput::ProcessExited { resource }),
            Input::PingAnswered { target, sent_at, from } => cluster.handle_ping_reply(now, (&target, from), sent_at),
            Input::OpFinished(result) => self.send_to_executor(now, ExecutorInput::OpFinished(result)),
            Input::OpsFinished { watched, results } => self.handle_op_results(now, watched, results),
            Input::FenceFinished { id, result, duration } => {
                if !self.fencing.handle_status_result(context!(mut self, now), id, &result) {
                    self.fencing.handle_fence_result(context!(self, now), id, result, duration);
                }
            }
            Input::FenceTimeouts(advised) => cluster.set_advised_timeouts(advised),
            Input::WallClock { boot_ms } => cluster.set_boot_time(boot_ms),
            Input::AlertFinished { id, result, duration } => handle_alert_result(fx, now, id, result, duration),
            Input::AddressProbeAnswered { resource, hardware, is_echo } => {
                self.on_address_reply(now, resource, hardware, is_echo)
            }
            Input::AddressProbeFailed { resource, error } => self.epoch.record_probe_error(&resource, error),
            Input::PeerAnswered { node, hardware, is_echo } => self.on_host_reply(now, &node, hardware, is_echo),
            Input::ProbedByPeer => self.fencing.record_peer_probe(now),
            Input::Listening(is_listening) => cluster.handle_listening_change(fx, now, is_listening),
            Input::PeerRefused { node, address, reason } => {
                if cluster.handle_peer_refused(fx, now, node, address, reason) {
                    // Probe the peer's addresses to find out whether the packets are really its own.
                    self.epoch.restart_peer_probes();
                }
            }
            Input::AddressChanged { resource, change } => {
                self.send_to_executor(now, ExecutorInput::AddressChanged { resource, change })
            }
            Input::GateChecked { is_intact, error } => lease.handle_gate_status(context!(self, now), is_intact, error),
            Input::WatchdogStatus(result) => lease.handle_watchdog_status(context!(self, now), result),
            Input::SelfFenceStatus(result) => lease.self_reset_mut().handle_capability(context!(self, now), result),
            Input::SlotRead(result) => lease.fence_slot_mut().handle_read(context!(self, now), result),
            Input::TiebreakerRead(result) => lease.disk_lock_mut().handle_response(context!(self, now), result),
            Input::Persisted { ticket } => cluster.handle_persisted(fx, ticket),
            Input::DiskHung(is_hung) => cluster.set_disk_hung(is_hung),
            Input::PersistFailed { error, .. } => self.agreement.handle_disk_failure(context!(mut self, now), error),
            Input::Request { token, request, by } => {
                cluster.overrule_signs_of_life(&request);
                self.handle_request(now, token, request, by);
            }
            Input::PeerAddress { node, address } => cluster.handle_peer_address(node, address),
            Input::ClientDisconnected { token } => self.forget_request(token),
            Input::Reconfigured(config) => self.reconfigure(now, *config, ReloadPrecedence::UnlessOutdated),
            Input::Installed { config, precedence } => self.reconfigure(now, *config, precedence),
            Input::InstallFailed { number, reason } => report_install_failure(context!(self, now), number, &reason),
            Input::InstallFinished { id } => self.installer.finish_installation(id),
            Input::ToPeer { node, payload } => {
                self.agreement.send_to(cluster, &node, &PeerMessage::Encrypted(payload));
            }
            Input::CheckResult { name, result } => self.handle_check_result(now, &name, result),
            Input::HookFailed { program, text } => report_hook_failure(context!(self, now), &program, text),
            Input::FilesChanged(text) => {
                _ = fx.events.note(now, crate::Severity::Info, "files-changed", cluster.local(), text)
            }
            Input::Replication { resource, report } => {
                self.resources.replication_mut().on_report(context!(self, now), resource, *report)
            }
            Input::Reviewed(report) => self.handle_review(now, report),
            Input::OutageHistory(history) => self.outages.load(history, cluster, now),
            Input::Host(facts) => {
                (self.host, self.review.is_outdated) = (facts, true);
                self.requests.update_watchers();
            }
            Input::Readiness(failures) => self.resources.set_failed_tests(Some(failures)),
            Input::ReadinessUnknown => self.resources.set_failed_tests(None),
            Input::StartWaiting { resource, reason } => self.resources.set_check_response(resource, reason),
            Input::WatchMembers(members) => self.resources.watch_members(members),
            Input::Address(report) => self.resources.on_address_report(context!(self, now), report),
            Input::Planned { number } => self.dc.handle_placement_done(number),
            Input::Deadline => {}
            Input::HeartbeatRepeated { original, number, sequence } => {
                cluster.handle_repeated_heartbeat(fx, original, (number, sequence))
            }
            Input::AlignHeartbeat { at } => cluster.schedule_keepalive(cluster.next_keepalive_at().min(at)),
            Input::Shutdown { by } => cluster.begin_shutdown(fx, now, by, None),
        }
    }

    fn forget_request(&mut self, token: u64) {
        self.requests.forget_client(token);
        self.fencing.forget_fence_request(token);
        self.fx.alerts.forget_request(token);
    }

    fn handle_check_result(&mut self, now: Timestamp, name: &str, result: Result<(), String>) {
        if let Some(text) = self.resources.on_check_result(&mut self.fx, now, name, result) {
            alert_program_failure(context!(self, now), (name, OpAction::Monitor), &text);
        }
    }

    /// Performs the first steps of a new daemon. If the disk was rolled back, `rolled_back_from` is the write counter
    /// that it had reached.
    pub(crate) fn initialize(&mut self, now: Timestamp, rolled_back_from: Option<u64>) {
        if let Some(rolled_back_from) = rolled_back_from {
            let description = self.cluster.describe_local_rollback(rolled_back_from);
            self.rejoin_with_new_identity(now, &description);
        }
        self.initialize_executor(now);
        // No resource is running under this daemon yet, so there is nothing for these outputs to act on.
        self.fx.out.clear();
    }

    /// Evaluates the state at `now`, makes decisions and emits the outputs. An idle node does only the work that its
    /// timers require.
    fn advance_state(&mut self, now: Timestamp, is_idle: bool) {
        if !is_idle {
            self.evaluate(now);
        }
        let is_idle = is_idle && !self.run_idle_tick(now);
        if !is_idle {
            self.decide(now);
        }
        self.emit_outputs(now, is_idle);
        if !is_idle {
            self.idle.set_idle(is_node_idle(&self.view()) && !self.merger.is_merging());
        }
    }

    /// Does the periodic work of an idle node. Returns true if that has changed something, so that a full evaluation is
    /// needed.
    fn run_idle_tick(&mut self, now: Timestamp) -> bool {
        self.renew_lease(now);

        let leadership = (self.cluster.replica().leader(), self.cluster.replica().dc());
        let has_ticked = self.agreement.tick_log(&mut self.cluster, now);
        if has_ticked && leadership != (self.cluster.replica().leader(), self.cluster.replica().dc()) {
            // The election timer starts at this tick.
            self.campaign_if_needed(now);
        }

        let has_applied = self.drain_log(now);
        if !has_applied && !self.fx.state_changed && has_unchanged_permissions(&self.view(), now) {
            self.run_executor(now);
        }

        let needs_evaluation = has_applied
            || self.cluster.replica().has_output()
            || self.cluster.replica().has_undecided_entries()
            || leadership != (self.cluster.replica().leader(), self.cluster.replica().dc())
            || !has_unchanged_permissions(&self.view(), now)
            || self.fx.state_changed
            || self.fx.heartbeat_now
            || self.resources.gate_dirty()
            || !self.resources.addresses_to_probe().is_empty()
            || self.resources.executor().unconfirmed_reports().next().is_some()
            || self.fx.events.has_unemitted();

        if !needs_evaluation {
            self.send_reports(now);
        }
        needs_evaluation
    }

    /// Evaluates the observations at `now`: the disk, the peers, the lease, the epoch, a possible takeover, and the
    /// election.
    fn evaluate(&mut self, now: Timestamp) {
        self.cluster.evaluate_disk(&mut self.fx, now, self.epoch.epoch_began_at());
        self.cluster.update_initdead(now, self.lease.disk_lock().is_responding());
        self.agreement.evaluate_membership(context!(mut self, now));
        self.cluster.report_version_mismatches(&mut self.fx, now);
        self.cluster.evaluate_rollbacks(&mut self.fx, now);

        let is_last_resort = |cluster: &Cluster, address: &_| self.dc.is_last_resort(cluster, address);
        for input in self.resources.update_awaited_interfaces(&mut self.cluster, now, is_last_resort) {
            self.send_to_executor(now, input);
        }

        self.lease.forget_moved_addresses(&mut self.cluster, &self.resources, now);
        self.renew_lease(now);
        self.fencing.clear_nodes_to_fence();
        self.fencing.publish_targets(&mut self.cluster, now);
        self.fencing.set_listening_since(self.epoch.peer_probed_since());
        self.fencing.update_fencing_right(&self.cluster, &self.lease, &mut self.fx);

        let was_confirmed = self.lease.confirmed();
        self.cluster.evaluate_signs_of_life(now, self.epoch.peer_probed_since(), |cluster, peer| {
            self.fencing.fencing_confirmation(cluster, peer).is_some()
        });

        let Node { agreement, requests, resources, lease, fencing, epoch, .. } = self;
        epoch.advance_split_recovery(context!(mut self, now), agreement, resources, lease);
        if epoch.found_or_rejoin_epoch(context!(mut self, now), resources, lease)
            && let Some(peer) = self.cluster.pair_peer()
        {
            fencing.fence_peer_after_failed_stop(context!(self, now), requests, lease, &peer);
        }
        if epoch.evaluate_takeover(context!(mut self, now), requests, lease, fencing) {
            self.drain_log(now);
        }

        self.epoch.refine_wait_reason(&self.cluster, now);
        if self.lease.confirmed() && !was_confirmed {
            // Resources that were found running must be evaluated under the lease that this node has now that it is
            // confirmed.
            self.renew_lease(now);
        }

        self.dc.waive_damping_if_last_resort(context!(mut self, now), &self.lease);
        if self.agreement.tick_log(&mut self.cluster, now) {
            self.resign_after_disk_failure(now);
            self.campaign_if_needed(now);
        } else if self.cluster.is_majority_mode() {
            // Owners of resources depend on the election, so it must not wait for a tick.
            self.campaign_if_needed(now);
        }
    }

    /// Applies decided entries, runs the executor and makes proposals, until nothing changes any more.
    fn decide(&mut self, now: Timestamp) {
        for _ in 0..MAX_DECISION_ROUNDS {
            let has_applied = self.drain_log(now);
            self.advance_merge(now);
            self.dc.track_failures(&self.cluster, now);
            self.dc.track_placements(&self.cluster);
            self.cluster.track_data_owners(now, self.lease.confirmed());

            self.fencing.register_disk_keys(context!(self, now), &self.resources, &self.lease);
            if let Some(input) = self.resources.update_foreign_addresses(context!(self, now)) {
                self.send_to_executor(now, input);
            }
            self.follow_node_checks(now);
            let local = self.cluster.cluster_state().and_then(|state| state.nodes.get(self.cluster.local()));
            if local.is_some_and(|local| !local.has_probed) {
                // The others rely on this node's attributes as soon as it has reported its probes.
                self.publish_local_faults(now);
                self.resources.attributes_mut().submit_pending_changes(&mut self.cluster, &mut self.agreement, now);
            }
            self.run_executor(now);
            if self.cluster.adoptions().is_in_progress() {
                // The first plan follows the probes, and would stop a resource whose rule needs one of these attributes.
                self.resources.attributes_mut().submit_pending_changes(&mut self.cluster, &mut self.agreement, now);
            }
            self.send_reports(now);
            self.resources.follow_in_sync_sets(context!(mut self, now), &mut self.agreement);

            self.resources.publish_address_reports(context!(self, now));
            self.publish_outages(now);
            self.publish_local_faults(now);
            self.resources.attributes_mut().submit_pending_changes(&mut self.cluster, &mut self.agreement, now);
            self.propose_due_entries(now);
            self.answer_pending_commands(now);
            self.fencing.reply_to_operators(context!(mut self, now), &mut self.agreement, &self.lease);

            if !has_applied && !self.cluster.replica().has_output() && !self.fx.state_changed {
                break;
            }
        }

        self.node_changes.advance_command(context!(self, now), &mut self.agreement);
        self.install_agreed_files();
        self.resources.follow_weights(context!(self, now));
        self.resources.notify_hooks(context!(self, now), self.lease.confirmed());
        self.advance_shutdown(now);
    }

    /// Emits the messages to the peers and the commands for the local host.
    fn emit_outputs(&mut self, now: Timestamp, is_idle: bool) {
        if self.lease.take_gate_tick_request() {
            self.lease.schedule_gate_tick_now();
            self.renew_lease(now);
        }

        if self.cluster.track_local_deadtime(now) {
            self.agreement.broadcast_lease_bounds(&self.cluster);
        }
        self.flush_log(now);
        if !is_idle {
            self.cluster.note_revocations(now);
        }

        self.lease.ping_watchdog(context!(self, now), &self.resources);
        let reset = self.lease.poll_self_reset(context!(self, now), &self.resources);
        self.lease.update_slot(context!(self, now));
        let has_disk = self.cluster.config().cluster.tiebreaker_disk.is_some();
        let peer = self.cluster.pair_peer().filter(|_| has_disk);
        let is_off = peer.is_some_and(|peer| self.fencing.peer_needs_no_disk_lock(&self.cluster, &peer));
        self.lease.update_tiebreaker(context!(self, now), &self.resources, is_off);

        let epoch_age = self.epoch.epoch_age(&self.cluster, now);
        self.lease.send_heartbeats(context!(mut self, now), &self.agreement, &self.resources, epoch_age);
        // An event from the disk or the watchdog ends the idle mode.
        if self.fx.events.has_unemitted() || self.fx.heartbeat_now {
            self.idle.end_idle();
        }

        if !is_idle || !self.idle.is_idle() {
            self.lease.update_gated_addresses(&self.cluster, &mut self.resources, &mut self.fx);
            self.epoch.update_probes(context!(self, now), &self.resources, &self.lease);
            self.lease.pace_third_machine_probes(context!(self, now));
            self.lease.announce_addresses(&self.resources, &mut self.fx, now);
        }

        self.agreement.poll_channels(context!(self, now));
        self.lease.write_boot_note(
            &self.cluster,
            &self.resources,
            &mut self.fx,
            self.fencing.to_boot_note(&self.cluster),
        );
        self.track_outages(now);
        if !is_idle || !self.idle.is_idle() {
            self.fencing.issue_fence_commands(context!(self, now), &self.resources, &mut self.lease);
            send_alerts(context!(self, now), self.epoch.wait_reason());
        }

        self.emit_review(now);
        for event in self.fx.events.take_unemitted() {
            self.fx.out.push(Output::Event(event));
        }
        self.fx.out.extend(reset);
    }
}
