//! The node itself: what it is made of, and the order in which one input runs through it.

mod agreeing;
mod hearing;
mod people;
mod running;

use crate::admin::change_nodes::NodeChanges;
use crate::admin::merge::Merger;
use crate::admin::review::Precedence;
use crate::admin::rewrite::Rewriting;
use crate::admin::shutdown::shutdown_deadline;
use crate::admin::versions::{Installer, report_failure};
use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::alerts::{alert_alone, alert_program, report_hook_failure, send_alerts, take_alert};
use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::idle::{Idle, is_at_rest, keeps_its_rights};
use crate::lease::Lease;
use crate::report::view::View;
use crate::requests::Requests;
use crate::resources::Resources;
use crate::verifier::Verifier;
use crate::{AlertKind, Input, Output, TimerKind};
use hearth_executor::{ExecutorInput, Rights};
use hearth_types::{OpAction, Timestamp};
use hearth_wire::Message;
use serde::{Deserialize, Serialize};

/// Rounds of "decide, apply, plan" that one input may cause before the rest waits for the next one. A takeover of any
/// size needs four; the bound only keeps a planner that never rests from stopping the heartbeats.
const ROUNDS_MAX: usize = 32;

/// Everything of one node.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Node {
    pub cluster: Cluster,
    pub agreement: Agreement,
    pub resources: Resources,
    pub lease: Lease,
    /// Machines to be turned off, and the devices that do it.
    pub fencing: Fencing,
    pub epoch: EpochState,
    pub dc: Dc,
    pub requests: Requests,
    /// Changes of the list of nodes under way.
    pub node_changes: NodeChanges,
    #[serde(default)]
    pub rewriting: Rewriting,
    #[serde(default)]
    pub installer: Installer,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verifier: Option<Verifier>,
    #[serde(default)]
    pub merger: Merger,
    pub fx: Effects,
    /// When time alone brings something next, as of the last input.
    pub due: (Timestamp, TimerKind),
    /// Whether a beat may leave out what could only judge the same again.
    #[serde(skip)]
    pub idle: Idle,
}

impl Node {
    /// All of it, for whoever only reads.
    pub(crate) fn view(&self) -> View<'_> {
        View {
            cluster: &self.cluster,
            agreement: &self.agreement,
            requests: &self.requests,
            resources: &self.resources,
            lease: &self.lease,
            fencing: &self.fencing,
            epoch: &self.epoch,
            dc: &self.dc,
            node_changes: &self.node_changes,
            rewriting: &self.rewriting,
            fx: &self.fx,
        }
    }

    pub(crate) fn handle(&mut self, now: Timestamp, mut input: Input) {
        if let Input::Pulsed(pulsed) = &input {
            // Only bookkeeping: what is due by now is judged with the next input.
            let mut clock = self.cluster.last_wake_at();
            for step in &pulsed.steps {
                let Some((at, link, message)) = self.lease.replay_step(&mut self.cluster, *step) else { continue };
                clock = clock.max(at);
                if self.take_packet(clock, link, message, at) {
                    self.idle.end();
                }
            }
            self.lease.replay_timers(&mut self.cluster, pulsed);
            return self.note_deadlines();
        }
        self.wake(now);
        if let Input::WireAsked { resource } = &input {
            input = Input::WireRound { resources: vec![resource.clone()] };
        }
        // The copy of a heartbeat that came over another link changes nothing but that link's own figures.
        let heartbeat = matches!(input, Input::Packet { message: Message::Heartbeat(_), .. });
        let question = matches!(input, Input::WireRound { .. });
        // What a look has found, if it is what was expected, brings no more than time does.
        let slight = matches!(input, Input::Deadline | Input::OpFinished(_));
        let copy = match input {
            Input::Packet { link, message, received_at, .. } => !self.take_packet(now, link, message, received_at),
            Input::Watched { resource } => {
                // Only for the end of its operation, which comes next.
                self.tell(now, ExecutorInput::Watched { resource });
                true
            }
            Input::WireRound { resources } => {
                // Nobody wants to know at rest; what comes late is forgotten at the next turn.
                self.idle.end();
                !(self.epoch.take_questions(&mut self.cluster, now, &resources) || self.fx.beat_now)
            }
            input => {
                self.take(now, input);
                false
            }
        };
        if !copy || now >= self.due.0 {
            self.advance(now, (copy || slight) && self.idle.lasts(now));
            self.fx.events.set_cause(None);
        } else if question || (heartbeat && self.due.1 != TimerKind::Silence) {
            // It was heard, which only puts silence off; and no deadline depends on how often something was asked.
            return;
        }
        self.note_deadlines();
    }

    /// Judges the gap since the last wake-up before anything else is looked at (R-MEM-5).
    fn wake(&mut self, now: Timestamp) {
        let gap = now.since(self.cluster.last_wake_at());
        let expected = self.cluster.next_keepalive_at();
        if self.cluster.last_wake_at() > Timestamp::ZERO {
            let late = now.since(expected);
            if late > self.cluster.config().cluster.timing.keepalive / 2 {
                self.idle.end();
                self.cluster.members_mut().paused(now, gap);
            }
            if gap > self.cluster.lease() {
                self.lease.paused(&mut self.cluster, &mut self.fx, now, gap);
                self.withdraw_start_right(now);
            }
        }
        self.cluster.wake(now);
    }

    /// Withdraws the right to start before the executor handles the first input after a pause, because the peer may have taken over.
    fn withdraw_start_right(&mut self, now: Timestamp) {
        let Some(previous) = self.resources.told_rights().filter(|rights| rights.start) else { return };
        if !self.epoch.rights(&self.cluster, &self.lease, now).start {
            let rights = Rights { start: false, not_after: None, ..previous };
            self.resources.note_rights(rights);
            self.tell(now, ExecutorInput::Rights(rights));
        }
    }

    fn take(&mut self, now: Timestamp, input: Input) {
        match input {
            // Taken before: they tell whether anything follows from them.
            Input::Packet { .. } | Input::WireRound { .. } | Input::WireAsked { .. } | Input::Watched { .. } => {}
            Input::Pulsed(_) => {}
            Input::Refused { link, reason, source, count } => {
                self.cluster.take_refused(&mut self.fx, now, link, reason, source, count)
            }
            Input::LinkChanged { link, trouble } => self.cluster.take_link(&mut self.fx, now, link, trouble),
            Input::CarrierChanged { interface, carrier } => {
                self.lease.take_carrier(&mut self.cluster, &self.resources, &mut self.fx, now, &interface, carrier)
            }
            Input::AddressHome { resource, interface } => {
                if let Some(input) = self.resources.handle_address_home(&mut self.cluster, resource, interface) {
                    self.tell(now, input);
                }
            }
            Input::ForeignAddresses(addresses) => {
                self.agreement.publish_foreign_addresses(&mut self.cluster, addresses)
            }
            Input::ProcessEnded { resource } => self.tell(now, ExecutorInput::ProcessEnded { resource }),
            Input::PingAnswered { target, sent_at, from } => {
                let lease = self.cluster.config().cluster.timing.lease();
                self.cluster.connectivity_mut().ping_answered(now, (&target, from), sent_at, lease);
            }
            Input::OpFinished(result) => self.tell(now, ExecutorInput::OpFinished(result)),
            Input::FenceFinished { id, result, took } => {
                if !self.fencing.take_status(&mut self.cluster, &mut self.fx, now, id, result.is_ok()) {
                    self.fencing.take_fence(&self.cluster, &mut self.fx, now, id, result, took);
                }
            }
            Input::FenceTimeouts(advised) => self.cluster.set_advised_timeouts(advised),
            Input::WallClock { boot_ms } => self.cluster.set_boot_time(boot_ms),
            Input::AlertFinished { id, result, took } => take_alert(&mut self.fx, now, id, result, took),
            Input::WireAnswered { resource, hardware, is_echo } => {
                self.on_address_reply(now, resource, hardware, is_echo)
            }
            Input::WireTrouble { resource, trouble } => self.epoch.trouble(&resource, trouble),
            Input::PeerAnswered { node, hardware, is_echo } => self.on_host_reply(now, &node, hardware, is_echo),
            Input::Listening(listens) => self.cluster.take_listening(&mut self.fx, now, listens),
            Input::PeerRefused { node, address, reason } => {
                if self.cluster.take_peer_refused(&mut self.fx, now, node, address, reason) {
                    // It is asked there whether it is.
                    self.epoch.restart_peer_probes();
                }
            }
            Input::AddressChanged { resource, change } => {
                self.tell(now, ExecutorInput::AddressChanged { resource, change })
            }
            Input::GateSeen { whole, trouble } => {
                self.lease.take_gate(&self.cluster, &mut self.fx, now, whole, trouble)
            }
            Input::WatchdogSeen(seen) => self.lease.take_watchdog(&self.cluster, &mut self.fx, now, seen),
            Input::SelfFenceSeen(able) => {
                self.lease.self_reset_mut().take_self_fence(&self.cluster, &mut self.fx, now, able)
            }
            Input::SlotSeen(seen) => self.lease.fence_slot_mut().take_slot(&self.cluster, &mut self.fx, now, seen),
            Input::TiebreakerSeen(seen) => {
                self.lease.disk_claim_mut().take_tiebreaker(&self.cluster, &mut self.fx, now, seen)
            }
            Input::Persisted { ticket } => self.cluster.take_persisted(&mut self.fx, ticket),
            Input::DiskHung(is_hung) => self.cluster.set_disk_hung(is_hung),
            Input::PersistFailed { error, .. } => {
                self.agreement.take_disk_failure(&mut self.cluster, &mut self.fx, now, error)
            }
            Input::Request { token, request, by } => {
                self.cluster.overrule_signs(&request);
                self.take_request(now, token, request, by);
            }
            Input::PeerAddress { node, address } => self.cluster.take_peer_address(node, address),
            Input::RequestEnded { token } => self.forget_request(token),
            Input::Reconfigured(config) => self.reconfigure(now, *config, Precedence::UnlessOutdated),
            Input::Installed { config, precedence } => self.reconfigure(now, *config, precedence),
            Input::NotInstalled { number, reason } => report_failure(&self.cluster, &mut self.fx, now, number, &reason),
            Input::ToPeer { node, payload } => {
                self.agreement.send_to(&self.cluster, &node, &PeerMessage::Encrypted(payload));
            }
            Input::CheckResult { name, result } => self.handle_check_result(now, &name, result),
            Input::HookFailed { program, text } => {
                report_hook_failure(&mut self.fx, &self.cluster, now, &program, text)
            }
            Input::Condition { condition, holds, text } => {
                let what = AlertKind::Condition { condition, holds };
                alert_alone(&mut self.fx.alerts, &self.cluster, now, what, self.cluster.local(), text);
            }
            Input::WatchMembers(members) => self.resources.watch_members(members),
            Input::Address(report) => self.resources.on_address_report(&self.cluster, &mut self.fx, now, report),
            Input::ListChanged { id, result } => {
                self.rewriting.take_file_written(&self.cluster, &mut self.fx, now, id, &result);
                self.node_changes.take_list_changed(&self.cluster, &mut self.agreement, id, result);
            }
            Input::Planned { number } => self.dc.take_planned(number),
            Input::Deadline => {}
            Input::Repeated { of, number, sequence } => {
                self.cluster.take_repeated(&mut self.fx, of, (number, sequence))
            }
            Input::Rhythm { at } => self.cluster.schedule_keepalive(self.cluster.next_keepalive_at().min(at)),
            Input::Shutdown { by } => self.cluster.begin_shutdown(&mut self.fx, now, by, None),
        }
    }

    fn forget_request(&mut self, token: u64) {
        self.requests.forget(token);
        self.fencing.forget_fence_request(token);
        self.fx.alerts.forget_request(token);
    }

    fn handle_check_result(&mut self, now: Timestamp, name: &str, result: Result<(), String>) {
        if let Some(text) = self.resources.on_check_result(&mut self.fx, now, name, result) {
            alert_program(&mut self.fx, &self.cluster, now, (name, OpAction::Monitor), &text);
        }
    }

    /// What a new daemon does first. `beyond`: how far its disk had come before it was put back.
    pub(crate) fn take_up(&mut self, now: Timestamp, beyond: Option<u64>) {
        if let Some(beyond) = beyond {
            let what = self.cluster.heed_own_note(beyond);
            self.come_back_as_another(now, &what);
        }
        self.brief_executor(now);
        // Nothing is here yet that could be ordered anything.
        self.fx.out.clear();
    }

    /// Everything that follows from what is known by `now`; of a node that rests only what time alone brings.
    fn advance(&mut self, now: Timestamp, rests: bool) {
        if !rests {
            self.judge(now);
        }
        let rests = rests && !self.rest_on(now);
        if !rests {
            self.decide(now);
        }
        self.say_all(now, rests);
        if !rests {
            self.idle.set_found(is_at_rest(&self.view()) && !self.merger.is_merging());
        }
    }

    /// A beat of which nothing follows but itself. True if the ledger's clock brought something: then all of it is judged.
    fn rest_on(&mut self, now: Timestamp) -> bool {
        self.renew_lease(now);
        let leads = (self.cluster.ledger().leader(), self.cluster.ledger().dc());
        let has_ticked = self.agreement.tick_ledger(&mut self.cluster, now);
        if has_ticked && leads != (self.cluster.ledger().leader(), self.cluster.ledger().dc()) {
            // An election is counted from this tick on.
            self.elect(now);
        }
        let moved = self.drain_ledger(now);
        if !moved && !self.fx.record_changed && keeps_its_rights(&self.view(), now) {
            self.run_executor(now);
        }
        let stirred = moved
            || self.cluster.ledger().has_output()
            || self.cluster.ledger().has_undecided()
            || leads != (self.cluster.ledger().leader(), self.cluster.ledger().dc())
            || !keeps_its_rights(&self.view(), now)
            || self.fx.record_changed
            || self.fx.beat_now
            || self.resources.guard_dirty()
            || !self.resources.needs_wire().is_empty()
            || self.resources.executor().unconfirmed_reports().next().is_some()
            || self.fx.events.has_fresh();
        if !stirred {
            self.send_reports(now);
        }
        stirred
    }

    /// What is known by `now`, and what this node may keep by that.
    fn judge(&mut self, now: Timestamp) {
        self.cluster.judge_disk(&mut self.fx, now, self.epoch.epoch_began_at());
        self.cluster.note_who_answers(now, self.lease.disk_claim().answers());
        self.agreement.judge_members(&mut self.cluster, &mut self.fx, now);
        self.cluster.judge_wire_versions(&mut self.fx, now);
        self.cluster.judge_rollback(&mut self.fx, now);
        let is_last_resort = |cluster: &Cluster, address: &_| self.dc.is_last_resort(cluster, address);
        for input in self.resources.review_awaited_interfaces(&mut self.cluster, now, is_last_resort) {
            self.tell(now, input);
        }
        self.lease.let_addresses_go(&mut self.cluster, &self.resources, now);
        self.renew_lease(now);
        self.fencing.forget_wanted();
        self.fencing.earn_fencing_right(&self.cluster, &self.lease, &mut self.fx);
        let confirmed = self.lease.confirmed();
        self.cluster.judge_signs(now, self.epoch.peer_asked_since(), |cluster, peer| {
            self.fencing.fencing_confirmation(cluster, peer).is_some()
        });
        let Node { cluster, agreement, requests, resources, lease, fencing, epoch, fx, .. } = self;
        epoch.settle_splits(cluster, agreement, resources, lease, fx, now);
        if epoch.seek_epoch(cluster, resources, lease, fx, now)
            && let Some(peer) = cluster.peer()
        {
            fencing.fence_unstopped_peer(cluster, requests, lease, fx, now, &peer);
        }
        if epoch.evaluate_takeover(cluster, requests, lease, fencing, fx, now) {
            self.drain_ledger(now);
        }
        self.epoch.explain_waiting(&self.cluster, now);
        if self.lease.confirmed() && !confirmed {
            // What was found running is judged by the right that this node has now, not by the one that it had.
            self.renew_lease(now);
        }
        self.dc.spare_the_last(&mut self.cluster, &self.lease, &mut self.fx, now);
        if self.agreement.tick_ledger(&mut self.cluster, now) {
            self.give_way(now);
            self.elect(now);
        } else if self.cluster.is_many() {
            // Who owns something waits for the election: it does not wait for a tick.
            self.elect(now);
        }
    }

    /// What is agreed and what is planned, and what this node does of it.
    fn decide(&mut self, now: Timestamp) {
        for _ in 0..ROUNDS_MAX {
            let moved = self.drain_ledger(now);
            self.advance_merge(now);
            self.dc.follow_failures(&self.cluster, now);
            self.dc.follow_placements(&self.cluster);
            self.fencing.order_keys(&self.cluster, &self.resources, &self.lease, &mut self.fx, now);
            if let Some(input) = self.resources.review_foreign_addresses(&self.cluster, &mut self.fx, now) {
                self.tell(now, input);
            }
            self.follow_node_checks(now);
            self.run_executor(now);
            self.send_reports(now);
            self.resources.follow_address_reports(&self.cluster, &mut self.fx, now);
            self.publish_local_faults(now);
            self.resources.attributes_mut().tell_attributes(&mut self.cluster, &mut self.agreement, now);
            self.update_record(now);
            self.answer_orders(now);
            self.fencing.answer_by_hand(&mut self.cluster, &mut self.agreement, &self.lease, &mut self.fx, now);
            if !moved && !self.cluster.ledger().has_output() && !self.fx.record_changed {
                break;
            }
        }
        self.node_changes.go_on_with_list(&self.cluster, &mut self.agreement, &mut self.fx, now);
        self.install_agreed_files(now);
        self.resources.follow_hooks(&self.cluster, &mut self.fx, now);
        self.go_on_with_shutdown(now);
    }

    /// Everything that others are told, and what is asked of the machine.
    fn say_all(&mut self, now: Timestamp, rests: bool) {
        if self.lease.take_tick_request() {
            self.lease.tick_now();
            self.renew_lease(now);
        }
        if self.cluster.track_local_deadtime(now) {
            self.agreement.share_lease_bounds(&self.cluster);
        }
        self.settle_ledger(now);
        if !rests {
            self.cluster.note_revocations(now);
        }
        self.lease.pet_watchdog(&self.cluster, &self.resources, &mut self.fx, now);
        let reset = self.lease.fence_itself(&self.cluster, &self.resources, &mut self.fx, now);
        self.lease.order_slot(&self.cluster, &mut self.fx, now);
        let has_disk = self.cluster.config().cluster.tiebreaker_disk.is_some();
        let other = self.cluster.peer().filter(|_| has_disk);
        let is_off = other.is_some_and(|other| self.fencing.is_void(&self.cluster, &other));
        self.lease.order_tiebreaker(&self.cluster, &self.resources, &mut self.fx, now, is_off);
        let epoch_age = self.epoch.epoch_age(&self.cluster, now);
        self.lease.beat(&mut self.cluster, &self.agreement, &self.resources, &mut self.fx, now, epoch_age);
        // What a disk or a watchdog brings ends the rest.
        if self.fx.events.has_fresh() || self.fx.beat_now {
            self.idle.end();
        }
        if !rests || !self.idle.found() {
            self.lease.guard(&self.cluster, &mut self.resources, &mut self.fx);
            self.epoch.ask_wire(&self.cluster, &self.resources, &self.lease, &mut self.fx, now);
            self.lease.announce(&self.resources, &mut self.fx, now);
        }
        self.agreement.poll_channels(&self.cluster, &mut self.fx, now);
        self.lease.write_volatile(&self.cluster, &self.resources, &mut self.fx, self.fencing.right().noted());
        if !rests || !self.idle.found() {
            self.fencing.order_fences(&self.cluster, &self.resources, &mut self.lease, &mut self.fx, now);
            send_alerts(&mut self.fx, &self.cluster, now, self.epoch.waits_for());
        }
        for event in self.fx.events.take_fresh() {
            self.fx.out.push(Output::Event(event));
        }
        self.fx.out.extend(reset);
    }

    /// When time alone brings something next and why; and when that ends a rest.
    fn note_deadlines(&mut self) {
        let rest_ends = self.lease.right_ends_at().unwrap_or(Timestamp(u64::MAX));
        let mut soonest = Soonest { next: (self.cluster.next_keepalive_at(), TimerKind::Keepalive), rest_ends };
        let (silence, operation) =
            (self.cluster.members().next_deadline(), self.resources.executor().next_deadline().map(|(at, _)| at));
        let timing = &self.cluster.config().cluster.timing;
        soonest.acts(self.lease.out_of_turn_at(&self.cluster, &self.agreement, &self.fx), TimerKind::Keepalive);
        soonest.acts(silence, TimerKind::Silence);
        let (grace, lease, deadping) = (timing.carrier_grace, timing.lease(), timing.deadping);
        soonest.judges(
            self.cluster.connectivity().next_deadline(self.cluster.last_wake_at(), grace, lease, deadping),
            TimerKind::Silence,
        );
        soonest.judges(self.dc.settled_at(&self.cluster), TimerKind::Silence);
        soonest
            .judges(self.epoch.next_deadline(self.cluster.last_wake_at(), self.cluster.silence()), TimerKind::Silence);
        soonest.acts(self.lease.next_deadline(self.cluster.last_wake_at()), TimerKind::Keepalive);
        soonest.acts(operation, TimerKind::Operation);
        soonest.judges(self.requests.next_deadline(), TimerKind::Operation);
        soonest.judges(self.fencing.next_deadline(self.cluster.last_wake_at()), TimerKind::Operation);
        soonest.judges(self.fx.alerts.next_deadline(self.cluster.last_wake_at()), TimerKind::Operation);
        soonest.judges(self.node_changes.list_deadline(&self.cluster), TimerKind::Operation);
        soonest.judges(self.rewriting.rewrite_deadline(&self.cluster), TimerKind::Operation);
        soonest.judges(self.verifier.map(|verifier| verifier.due), TimerKind::Operation);
        soonest.judges(self.merger.next_deadline(), TimerKind::Operation);
        soonest.judges(shutdown_deadline(&self.cluster), TimerKind::Operation);
        soonest.judges(self.lease.self_reset().self_fence_deadline(&self.cluster), TimerKind::Operation);
        soonest.judges(self.cluster.disk_deadline(), TimerKind::Ledger);
        soonest.judges(self.dc.failure_deadline(&self.cluster), TimerKind::Operation);
        soonest.judges(self.resources.attributes().attributes_due(&self.cluster), TimerKind::Ledger);
        soonest.judges(self.resources.node_check_deadline(&self.cluster), TimerKind::Operation);
        soonest.judges(self.resources.blocked_deadline(self.cluster.last_wake_at()), TimerKind::Operation);
        soonest.judges(self.cluster.wire_due(), TimerKind::Ledger);
        // While nothing is under way the ledger's clock runs along with the heartbeats.
        let without_dc = !self.cluster.ledger().has_dc() && !self.cluster.ledger().is_learner();
        let electing = self.cluster.is_many() && self.agreement.without_dc_since().is_some();
        let under_way = self.cluster.ledger().has_undecided() || without_dc || electing;
        soonest.judges(Some(self.agreement.next_ledger_at()).filter(|_| under_way), TimerKind::Ledger);
        for channel in self.agreement.channels().values() {
            soonest.judges(channel.next_deadline(), TimerKind::Ledger);
        }
        self.due = soonest.next;
        self.idle.set_end(silence.map_or(soonest.rest_ends, |at| at.min(soonest.rest_ends)));
    }
}

/// The earliest of several moments.
struct Soonest {
    next: (Timestamp, TimerKind),
    rest_ends: Timestamp,
}

impl Soonest {
    /// Something is to be done then that a node at rest does, too.
    fn acts(&mut self, at: Option<Timestamp>, kind: TimerKind) {
        if let Some(at) = at.filter(|at| *at < self.next.0) {
            self.next = (at, kind);
        }
    }

    /// Something is to be judged then.
    fn judges(&mut self, at: Option<Timestamp>, kind: TimerKind) {
        self.rest_ends = at.map_or(self.rest_ends, |at| at.min(self.rest_ends));
        self.acts(at, kind);
    }
}
