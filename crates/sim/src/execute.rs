//! Executes a daemon's outputs on the simulated kernel, agents and network.

use crate::agent::{self, AgentFault, PlannedOutcome, RunningOp};
use crate::check::Observation;
use crate::crm::JournalFact;
use crate::crm::service::is_service;
use crate::kernel::ActiveResource;
use crate::layout::{ms, us};
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::world::Simulator;
use hearth_controller::{AddressChange, Input, Output};
use hearth_types::{OpAction, OpId, OpOutcome, OpRequest, OpResult, ResourceId, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// The longest delay with which the kernel removes an address whose lifetime has ended.
const ADDRESS_EXPIRY_DELAY_MAX: Duration = ms(1000);

impl Simulator {
    pub(crate) fn execute_output(&mut self, node: usize, output: Output) {
        let now = self.site.now;
        self.site.hosts[node].halted |= matches!(output, Output::Halt { .. });
        self.execute_duty(node, &output);
        self.command_database_driver(node, &output);
        let host = &mut self.site.hosts[node];

        match output {
            Output::Send { link, version, mut message } => {
                if let (hearth_wire::Message::Heartbeat(heartbeat), Some(version)) =
                    (&mut message, host.outdated_version)
                {
                    std::sync::Arc::make_mut(heartbeat).wire_version = Some(version);
                }
                if self.site.mutant == Some(Mutant::PetsWhileUnclean) && host.reset_at.is_some() {
                    self.pet_watchdog(node);
                }
                self.send_message(node, link, version, message);
            }
            Output::PetWatchdog { not_after, .. } => self.pet_watchdog_before(node, not_after),
            Output::CloseWatchdog => host.reset_at = None,
            Output::ResetSelf { description } => self.reset_self(node, &description),
            Output::StartOp(request) => self.start_op_with_mutants(node, &request),
            Output::CancelOp(id) => self.cancel_op(node, id),
            Output::GateTick { resources, hold, decided_at } => {
                let fails_open = self.site.mutant == Some(Mutant::GateFailsOpen);
                let until = if fails_open { Timestamp(u64::MAX) } else { host.clock.to_real(decided_at + hold) };
                for resource in resources.iter().cloned() {
                    host.kernel.gate.insert(resource, until);
                }
            }
            Output::CloseGate { resources } => {
                if self.site.mutant == Some(Mutant::IgnoresIsolation) {
                    return;
                }
                for resource in resources {
                    host.kernel.gate.remove(&resource);
                    if host.kernel.running.get(&resource).is_some_and(|active| active.spec.address().is_some()) {
                        host.kernel.remove(now, &resource);
                    }
                }
            }
            Output::RenewLifetime { resources, lifetime, not_after } => {
                if host.clock.to_local(now) <= not_after {
                    for resource in resources.iter() {
                        let expires = self.address_expiry_time(node, lifetime);
                        self.site.hosts[node].kernel.running.set_expiry(resource, expires);
                    }
                }
            }
            Output::Slot { command } => self.handle_slot_command(node, command),
            Output::Tiebreaker { command } => self.handle_tiebreaker_command(node, command),
            Output::Fence { id, device, node: target, task, timeout, last_packet_at } => {
                self.execute_fence(node, &device, (id, &target, task), (timeout, last_packet_at));
            }
            Output::CancelFence(id) => _ = host.retrying_fences.remove(&(host.incarnation, id)),
            Output::Alert { id, alert, .. } => {
                let incarnation = host.incarnation;
                let line = format!("{} tells people: {}: {}", self.site.name(node), alert.name(), alert.text);
                self.add_to_timeline(line);
                self.schedule(ms(20), SimEvent::AlertDone { node, incarnation, id });
            }
            Output::ProbeAddresses { resources } => {
                host.probed_addresses = resources.into_iter().collect();
                self.start_probing(node);
            }
            Output::ProbePeer { nodes } => {
                host.probed_peers = nodes.keys().filter_map(|name| self.site.layout.node(name.as_str())).collect();
                self.start_probing(node);
            }
            Output::ProbeThirdMachines { interval, .. } => self.pace_third_machine_probes(node, interval),
            Output::WriteBootNote { text } => host.boot_note = Some(stored_boot_note(&text, self.site.mutant)),
            Output::WriteLeaseEnd { until } => host.stored_lease_end = Some(until),
            Output::Reply { token, reply, more } => self.handle_reply(node, token, *reply, more),
            Output::ReplyLater { token, reply, more } => self.handle_reply(node, token, reply.get().clone(), more),
            Output::Plan { number, .. } => self.schedule_plan(node, number),
            Output::SaveOutages(history) => host.outage_history = history,
            Output::Review(review) => {
                if let (incarnation, Some(report)) = (host.incarnation, review.get().report.clone()) {
                    self.schedule(ms(1), SimEvent::Reviewed { node, incarnation, report });
                }
            }
            Output::Event(event) => self.handle_event(node, event),
            Output::Halt { .. } => {
                host.absent_since = Some(now);
                host.discard_daemon();
                self.site.hosts[node].has_missed_writes |= self.site.hosts.iter().any(|peer| peer.controller.is_some());
                self.close_watchdog(node);
                self.append_journal(JournalFact::DaemonExited(node));
            }
            Output::InstallVersion { version, base } => self.begin_installation(node, version, base),
            Output::ConfigureGate { resources } => self.find_other_interfaces(node, &resources),
            // `execute_duty`, `command_database_driver` and `offer` have handled these.
            Output::RunChecks { .. } | Output::Notify(_) | Output::MembersStopped(_) => {}
            Output::Replicate { .. } | Output::Persist { .. } => {}
            // These outputs need no simulation: the simulated kernel needs no setup, the simulated drivers fetch
            // files from each other directly, and there are no directors.
            Output::AdoptAddresses { .. } | Output::Announce { .. } | Output::FromPeer { .. } => {}
            Output::SetWeights(_) => {}
        }
    }

    /// Ends a running operation after a short delay. If there is no such operation, `id` belongs to a watch, which ends.
    fn cancel_op(&mut self, node: usize, id: OpId) {
        let host = &mut self.site.hosts[node];
        let incarnation = host.incarnation;
        let Some((&key, op)) = host.ops.iter_mut().find(|(_, op)| op.incarnation == incarnation && op.id == id) else {
            host.agents.cancelled_watches.insert((incarnation, id));
            return;
        };

        op.cancelled = true;
        let duration = host.rng.duration(us(100), ms(5));
        self.schedule(duration, SimEvent::OpDone { node, key });
    }

    fn start_op_with_mutants(&mut self, node: usize, request: &OpRequest) {
        self.start_op(node, request);
        if self.site.mutant == Some(Mutant::StartsOutOfOrder) && request.action == OpAction::Start {
            self.start_later_member(node, request);
        }
        if self.site.mutant == Some(Mutant::StartsTwice) && request.action == OpAction::Start {
            self.start_op(node, request);
        }
    }

    pub(crate) fn handle_reply(&mut self, node: usize, token: u64, reply: hearth_api::Reply, more: bool) {
        if let hearth_api::Reply::NodesPrepared { json } = &reply {
            return self.begin_node_list_change(node, token, json);
        }
        if self.site.mutant == Some(Mutant::NeverAnswers) {
            return;
        }
        if !more {
            self.observe(&Observation::Answered { token, reply: &reply });
        }
        self.site.hosts[node].replies.insert(token, reply);
        if let Some(command) = self.site.commands.get_mut(&token) {
            command.done |= !more;
        }
    }

    fn handle_event(&mut self, node: usize, mut event: hearth_controller::Event) {
        if self.site.mutant == Some(Mutant::ForgetsCauses) {
            event.cause = None;
        }
        if self.site.mutant == Some(Mutant::SkipsQuarantine) && event.name == "node-left-out" {
            self.schedule_release(node, &event.subject, ms(1));
        }

        if event.name == "node-lost"
            && let Some(lost) = self.site.nodes().find(|other| self.site.name(*other) == event.subject)
        {
            self.append_journal(crate::crm::JournalFact::DeclaredLost(lost));
        }

        self.site.hosts[node].disk.is_restored &= event.name != "epoch-began";
        self.site.hosts[node].has_missed_writes |= matches!(&*event.name, "superseded" | "split-lost");
        let host = &self.site.hosts[node];
        let logged = crate::host::LoggedEvent { at: self.site.now, incarnation: host.incarnation, event };
        self.observe(&Observation::Event { node, event: &logged.event });
        self.site.hosts[node].events.push(logged);
    }

    /// Schedules a release, for a mutant that ends every quarantine at once.
    fn schedule_release(&mut self, node: usize, name: &str, delay: Duration) {
        let request = hearth_api::Request::Release { name: name.to_owned() };
        self.schedule(delay, SimEvent::RepeatRequest { node, request, remaining: 0 });
    }

    /// Returns the real time at which the kernel removes an address whose lifetime begins now.
    fn address_expiry_time(&mut self, node: usize, lifetime: Duration) -> Timestamp {
        let now = self.site.now;
        let host = &mut self.site.hosts[node];
        let lateness = host.rng.duration(Duration::ZERO, ADDRESS_EXPIRY_DELAY_MAX);
        host.clock.to_real(host.clock.to_local(now) + lifetime + lateness)
    }

    fn schedule_plan(&mut self, node: usize, number: u64) {
        let host = &mut self.site.hosts[node];
        let (duration, incarnation) = (host.rng.duration(us(100), ms(20)), host.incarnation);
        self.schedule(duration, SimEvent::Planned { node, incarnation, number });
    }

    /// Schedules the first probe, unless one is scheduled already or there is nothing to probe.
    fn start_probing(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        if !host.is_probing && (!host.probed_peers.is_empty() || !host.probed_addresses.is_empty()) {
            host.is_probing = true;
            self.schedule(ms(1), SimEvent::Probe { node });
        }
    }

    /// Starts the third member of a group together with the first, for a mutant.
    fn start_later_member(&mut self, node: usize, request: &OpRequest) {
        let groups = &self.site.layout.variants[self.site.hosts[node].variant];
        let group = groups.iter().find(|group| group.resources[0].id == request.resource.id);
        if let Some(last) = group.and_then(|group| group.resources.get(2)).cloned() {
            self.start_op(node, &OpRequest { id: OpId(u64::MAX), resource: Arc::new(last), ..request.clone() });
        }
    }

    fn start_op(&mut self, node: usize, request: &OpRequest) {
        let spec = (*request.resource).clone();
        let now = self.site.now;
        let local_now = self.site.hosts[node].local_time(now);
        // The runner does not begin a start that was held back until its lease had expired (R-LEASE-5).
        let is_late = request.action == OpAction::Start && request.not_after.is_some_and(|limit| local_now > limit);
        if !is_late {
            self.observe(&Observation::OpStarted { node, action: request.action, spec: &spec });
        }

        let host = &mut self.site.hosts[node];
        let incarnation = host.incarnation;
        if matches!(request.action, OpAction::Start | OpAction::Stop) {
            // An unfinished operation of an earlier daemon ends with the stop that follows the probe.
            host.ops.retain(|_, op| op.incarnation == incarnation || op.spec.id != spec.id);
        }

        let (planned, mut duration) =
            host.agents.plan_outcome(&mut host.rng, request, host.kernel.is_running(&spec.id));
        if self.site.mutant == Some(Mutant::MovesForever) {
            // Keep the operations short, because slow agents would interrupt the endless moves that this mutant must
            // cause.
            duration = duration.min(ms(1));
        }
        let planned = if is_late { PlannedOutcome::Late } else { planned };
        match request.action {
            OpAction::Start if is_late => duration = us(100),
            OpAction::Start => {
                *host.start_counts.entry(spec.id.clone()).or_default() += 1;
                if spec.address().is_none() && !is_service(&spec) && !spec.is_replicated() {
                    // Whatever the outcome of the start, parts of the resource may be running from now on.
                    let active = ActiveResource { spec: spec.clone(), expires: None };
                    host.kernel.running.entry(spec.id.clone()).or_insert(active);
                }
            }
            OpAction::Stop => {
                host.stop_count += 1;
                if spec.address().is_some() && planned == PlannedOutcome::Succeeds {
                    host.kernel.remove(now, &spec.id);
                }
            }
            _ => {}
        }

        let op = RunningOp {
            incarnation,
            id: request.id,
            action: request.action,
            spec,
            began_at: now,
            options: request.options.clone(),
            lifetime: request.lifetime,
            not_after: request.not_after,
            planned,
            cancelled: false,
        };

        if is_service(&op.spec) {
            self.begin_service_op(node, &op);
        }

        let key = self.next_key();
        self.site.hosts[node].ops.insert(key, op);
        self.schedule(duration, SimEvent::OpDone { node, key });
    }

    /// Returns true if `op` probes a script of which an earlier daemon has left an action running (R-TAKE-4).
    fn awaits_earlier_action(&self, node: usize, op: &RunningOp) -> bool {
        let is_left_over = |other: &RunningOp| {
            other.incarnation != op.incarnation
                && other.spec.id == op.spec.id
                && !matches!(other.action, OpAction::Probe | OpAction::Monitor)
        };
        let is_script_probe = op.action == OpAction::Probe && op.spec.address().is_none() && !op.cancelled;
        let host = &self.site.hosts[node];
        is_script_probe && op.incarnation == host.incarnation && host.ops.values().any(is_left_over)
    }

    /// Applies the effect of an operation, and reports the outcome if the daemon that requested it is still the current
    /// one.
    pub(crate) fn finish_operation(&mut self, node: usize, key: u64) {
        let (now, mutant) = (self.site.now, self.site.mutant);
        if !self.site.hosts[node].is_kernel_running() {
            return;
        }
        let has_time = |op: &RunningOp| now.since(op.began_at) < op.spec.timeouts.monitor;
        let is_blocked = self.site.hosts[node].ops.get(&key).is_some_and(|op| self.awaits_earlier_action(node, op));
        let is_waiting = |op: &RunningOp| (is_blocked && has_time(op)) || self.is_database_op_waiting(node, op);
        if self.site.hosts[node].ops.get(&key).is_some_and(is_waiting) {
            return self.schedule(ms(20), SimEvent::OpDone { node, key });
        }
        let Some(op) = self.site.hosts[node].ops.remove(&key) else { return };

        let expires = op.lifetime.map(|lifetime| self.address_expiry_time(node, lifetime));
        let host = &mut self.site.hosts[node];
        let is_script = op.spec.address().is_none();
        let is_check = matches!(op.action, OpAction::Probe | OpAction::Monitor);
        let false_status = host.agents.false_address_status(&op.spec.id).filter(|_| is_check);
        let outcome = match (mutant, op.action) {
            _ if is_blocked => {
                self.site.failed_agents.insert(op.spec.id.clone());
                OpOutcome::Failed { code: None, message: "an action of the previous daemon is still running".into() }
            }
            _ if op.spec.is_replicated() => self.finish_database_op(node, &op),
            _ if is_service(&op.spec) => self.end_service_op(node, &op),
            (Some(Mutant::StopLies), OpAction::Stop) if is_script => OpOutcome::Ok,
            // The resource has arrived by migration, and this node has never started it.
            (Some(Mutant::KeepsMigratedResources), OpAction::Stop) if !host.start_counts.contains_key(&op.spec.id) => {
                OpOutcome::Ok
            }
            (_, OpAction::MigrateTo | OpAction::MigrateFrom) => self.finish_migration_op(node, &op),
            (Some(Mutant::ProbesReportStopped), OpAction::Probe) => OpOutcome::NotRunning,
            (Some(Mutant::ProbesReportRunning), OpAction::Probe) => OpOutcome::Ok,
            _ if false_status.is_some() && !op.cancelled => false_status.unwrap_or(OpOutcome::Ok),
            _ => {
                let local_now = host.clock.to_local(now);
                agent::finish_op(&mut host.kernel, now, local_now, &op, expires, &mut host.rng)
            }
        };

        let host = &mut self.site.hosts[node];
        let has_lifetime = host.kernel.running.get(&op.spec.id).is_some_and(|active| active.expires.is_some());
        if op.action == OpAction::Start && has_lifetime {
            self.schedule(ms(500), SimEvent::AddressExpiry { node, resource: op.spec.id.clone() });
        }

        if matches!(outcome, OpOutcome::Failed { code: Some(_), .. } | OpOutcome::TimedOut { .. }) {
            self.site.failed_agents.insert(op.spec.id.clone());
        }
        if op.action == OpAction::Stop {
            let failed_stops = &mut self.site.hosts[node].agents.failed_stops;
            if outcome == OpOutcome::Ok {
                failed_stops.remove(&op.spec.id);
            } else {
                failed_stops.insert(op.spec.id.clone());
            }
        }

        self.observe(&Observation::OpEnded { node, op: &op, outcome: &outcome });
        let is_failed_start = op.action == OpAction::Start && outcome != OpOutcome::Ok;
        if self.site.mutant == Some(Mutant::SkipsQuarantine) && is_failed_start {
            let delay = self.site.layout.timing.failure_timeout.unwrap_or_default();
            self.schedule_release(node, op.spec.id.as_str(), delay);
        }

        if op.incarnation == self.site.hosts[node].incarnation {
            let duration = now.since(op.began_at);
            let needs_kill = self.site.hosts[node].agents.faults.get(&op.spec.id) == Some(&AgentFault::KillStop);
            let forced = needs_kill && op.action == OpAction::Stop && outcome == OpOutcome::Ok;
            let remark = forced.then(|| "its stop did nothing; KILL sent to it".to_owned());
            let remark =
                remark.or_else(|| (op.planned == PlannedOutcome::CannotTell).then(|| "it has no status".to_owned()));
            let is_broken = self.site.hosts[node].agents.faults.get(&op.spec.id) == Some(&AgentFault::ShellError);
            let remark =
                remark.or_else(|| (is_broken && op.action == OpAction::Monitor).then(|| "its status fails".to_owned()));
            let watched = self.start_driver_monitor(node, key, &op, &outcome).then(|| op.spec.id.clone());
            self.report_result(node, OpResult { id: op.id, outcome, duration, remark }, watched);
        }
    }

    /// Removes an address whose kernel lifetime has ended, or schedules the next check.
    pub(crate) fn expire_address(&mut self, node: usize, resource: ResourceId) {
        let fails_open = self.site.mutant == Some(Mutant::GateFailsOpen);
        let now = self.site.now;
        let host = &mut self.site.hosts[node];
        let Some(at) = host.kernel.running.get(&resource).and_then(|active| active.expires) else { return };

        if now < at || fails_open || !host.is_kernel_running() {
            let wait = at.since(now).max(ms(500));
            return self.schedule(wait, SimEvent::AddressExpiry { node, resource });
        }
        host.kernel.remove(now, &resource);
        self.feed_input(node, Input::AddressChanged { resource, change: AddressChange::Expired });
    }

    /// Probes the network for the addresses and peers that the daemon has asked about, and schedules the next round.
    pub(crate) fn send_probes(&mut self, node: usize) {
        let host = &self.site.hosts[node];
        if host.controller.is_none() || (host.probed_peers.is_empty() && host.probed_addresses.is_empty()) {
            self.site.hosts[node].is_probing = false;
            return;
        }

        let period = host.config.cluster.timing.address_probe_interval();
        self.schedule(period, SimEvent::Probe { node });
        let host = &self.site.hosts[node];
        if !host.is_unfrozen() {
            return;
        }

        let (peers, addresses) = (host.probed_peers.clone(), host.probed_addresses.clone());
        let has_carrier = host.carrier[0];
        if has_carrier && !addresses.is_empty() {
            self.feed_input(node, Input::AddressProbesSent { resources: addresses.iter().cloned().collect() });
        }

        for resource in addresses {
            if !has_carrier {
                self.feed_input(node, Input::AddressProbeFailed { resource, error: "the network is down".into() });
                continue;
            }
            for other in self.site.nodes().filter(|other| *other != node) {
                let is_connected = self.site.probe_passes(node, other, 0) && self.site.probe_passes(other, node, 0);
                let answers = self.site.hosts[other].answers_until(&resource) > self.site.now;
                if is_connected && answers && !self.drops_packet(0) {
                    let hardware = mac_address(other);
                    self.feed_input(
                        node,
                        Input::AddressProbeAnswered { resource: resource.clone(), hardware, is_echo: false },
                    );
                }
            }
        }

        for peer in peers {
            let is_connected =
                |link| self.site.probe_passes(node, peer, link) && self.site.probe_passes(peer, node, link);
            // A node knows only the addresses from which its peer sends heartbeats.
            if self.site.layout.heartbeat_links().any(is_connected) && !self.drops_packet(0) {
                let name = self.site.layout.names[peer].clone();
                let is_on_service_network =
                    self.site.layout.service_heartbeats && self.site.probe_passes(node, peer, 0);
                let hardware = is_on_service_network.then(|| mac_address(peer));
                let is_fenced = self.site.hosts[node].config.cluster.fencing.is_configured();
                if is_fenced && self.site.hosts[peer].probed_peers.contains(&node) {
                    self.feed_input(peer, Input::ProbedByPeer);
                }
                // The echo reply arrives too, but only fencing distinguishes it from the ARP reply.
                if is_fenced && hardware.is_some() {
                    self.feed_input(node, Input::PeerAnswered { node: name.clone(), is_echo: true, hardware: None });
                }
                self.feed_input(node, Input::PeerAnswered { node: name, is_echo: hardware.is_none(), hardware });
            }
        }
    }

    fn drops_packet(&mut self, link: usize) -> bool {
        let permille = self.site.network.quality[link].loss;
        self.site.network.chance(permille)
    }

    pub(crate) fn send_pings(&mut self, node: usize, incarnation: u64) {
        let host = &self.site.hosts[node];
        if host.incarnation != incarnation || host.controller.is_none() {
            return;
        }

        self.schedule(self.site.layout.timing.keepalive.max(ms(50)), SimEvent::Ping { node, incarnation });
        let host = &self.site.hosts[node];
        if !(host.forwards(0) && host.is_unfrozen()) {
            return;
        }

        let sent_at = host.local_time(self.site.now);
        if host.pingable || self.site.mutant == Some(Mutant::HidesPingLoss) {
            self.site.hosts[node].prober.answered_at = Some(self.site.now);
            self.feed_input(node, Input::PingAnswered { target: "router".into(), sent_at, from: None });
        }

        if self.site.layout.pings_members {
            let answers = |other: &usize| {
                let is_up = self.site.hosts[*other].powered && self.site.hosts[*other].carrier[0];
                *other != node && is_up && self.site.reaches(node, *other, 0) && self.site.reaches(*other, node, 0)
            };
            let members: Vec<usize> = self.site.final_nodes().into_iter().filter(answers).collect();
            for member in members {
                let target = self.site.name(member).to_owned();
                self.feed_input(node, Input::PingAnswered { target, sent_at, from: None });
            }
        }
    }
}

/// Returns the MAC address of a node's interface on the service network.
fn mac_address(node: usize) -> String {
    format!("02:00:00:00:00:{node:02x}")
}

/// Returns the boot note as the next daemon will read it.
fn stored_boot_note(text: &str, mutant: Option<Mutant>) -> String {
    match mutant {
        Some(Mutant::ForgetsArmed) => text.replace("\"watchdog\":", "\"_\":").replace("\"armed\":", "\"__\":"),
        _ => text.to_owned(),
    }
}
