//! The core loop, which owns the controller, the heartbeat paths and the address gate. `threads.rs` decides which
//! thread runs it.
//!
//! Each iteration handles expired deadlines first, then a bounded number of packets, then everything else, so that a
//! flood cannot delay a timer. The loop never waits for a disk, a process or a client (R-WIRE-7, R-LEDGER-3).

mod dispatch;
mod pacing;
mod poller;
pub(crate) mod priority;
mod receive;
mod results;
pub(crate) mod threads;

use crate::core_loop::pacing::Pacing;
use crate::core_loop::poller::Poller;
use crate::core_loop::priority::LoopPriority;
use crate::core_loop::results::ResultBatch;
use crate::fencing::gatekeeper::Gatekeeper;
use crate::fencing::watchdog::WatchdogThread;
use crate::heartbeat::peers::PeerAddresses;
use crate::heartbeat::phase::HeartbeatPhase;
use crate::heartbeat::refused::RefusedPackets;
use crate::heartbeat::sender::{PacketSender, SharedSender};
use crate::heartbeat::signers::PeerKeys;
use crate::messages::{LoopMessage, Mailbox, MainMessage, PersistRequest, ReloadedConfig};
use crate::network::addresses::{LeaseEnd, ListInbox};
use crate::os::clock;
use crate::os::self_fence::ResetTrigger;
use crate::persistence::recorder::Recorder;
use crate::persistence::volatile::LeaseFile;
use hearth_controller::{AddressDuties, BarrierAction, Controller, Input, Output, PersistBarrier, ReloadPrecedence};
use hearth_types::Timestamp;
use std::collections::VecDeque;
use std::os::fd::AsFd;
use std::sync::mpsc;
use std::time::Duration;

/// The maximum number of messages from other threads that are handled before deadlines are checked again.
const MAX_MESSAGES_PER_ITERATION: usize = 64;
/// The time without an expensive input after which the node counts as idle. Cheap inputs, such as heartbeats, do not
/// restart it. It is long enough for the consequences of a change to arrive.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// The factor by which the pause between two computations of the address duties exceeds the duration of the last one.
/// Without the pause, a move of a thousand addresses would compute the duties a thousand times.
const DUTIES_PAUSE_FACTOR: u32 = 50;
const MAX_DUTIES_PAUSE: Duration = Duration::from_millis(100);

/// The mode in which a thread runs the core loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoopMode {
    /// Handles only cheap inputs, and returns at the first expensive one.
    Idle,
    /// Handles all inputs, and returns once they have all been cheap for `IDLE_AFTER`.
    Deciding,
}

/// The components that the core loop owns.
pub(crate) struct LoopComponents {
    pub(crate) controller: Controller,
    pub(crate) sender: SharedSender,
    pub(crate) peers: PeerAddresses,
    pub(crate) gate: Gatekeeper,
    pub(crate) lease_file: LeaseFile,
    pub(crate) watchdog: WatchdogThread,
    /// The means to reset this node, or the reason why it is unavailable. `None` if ha.cf has no `self_fence`.
    pub(crate) reset_trigger: Option<anyhow::Result<ResetTrigger>>,
    pub(crate) mailbox: Mailbox,
    pub(crate) to_main: tokio::sync::mpsc::UnboundedSender<MainMessage>,
    pub(crate) to_storage: mpsc::Sender<PersistRequest>,
    pub(crate) priority: LoopPriority,
    pub(crate) recorder: Option<Recorder>,
    pub(crate) client_lists: ListInbox,
    pub(crate) lease_end: LeaseEnd,
}

/// The core loop and its state, which moves between the threads `heartbeat` and `decisions`.
pub(crate) struct CoreLoop {
    core: LoopComponents,
    barrier: PersistBarrier,
    refused_packets: RefusedPackets,
    peer_keys: PeerKeys,
    heartbeat_phase: HeartbeatPhase,
    inputs: VecDeque<Input>,
    out: Vec<Output>,
    mode: LoopMode,
    /// The time of the last expensive input. `None` if an expensive input has reached the `heartbeat` thread, which
    /// must then hand the loop over to the `decisions` thread.
    last_expensive_at: Option<Timestamp>,
    /// The messages that wait until the `decisions` thread has taken over the loop, in order of arrival.
    deferred_messages: VecDeque<LoopMessage>,
    /// True if the last iteration left work undone, so the next one must not block.
    has_backlog: bool,
    poller: Poller,
    pacing: Pacing,
    /// True if the last poll found the mailbox readable; this saves a system call when it is empty. The gate and the
    /// heartbeat paths track their own readiness.
    has_messages: bool,
    /// True if at least one heartbeat path is open, as last reported to the controller.
    is_listening: bool,
    /// The address duties that were last sent to the main thread.
    duties: Option<AddressDuties>,
    /// True if resources are active on this node, as last reported to the main thread.
    holds_resources: bool,
    /// True if `duties` or `holds_resources` may have changed since they were sent.
    are_duties_stale: bool,
    /// The earliest time at which the duties may be computed again.
    duties_due_at: Timestamp,
    /// The invariant checker, which is present if `HEARTH_CHECK_INVARIANTS` is set, as it is in the tests.
    invariants: Option<hearth_controller::InvariantChecker>,
    halted: bool,
}

impl CoreLoop {
    /// Opens the heartbeat paths and runs the controller once, which produces its first heartbeats, probes and write.
    ///
    /// # Errors
    /// The timer cannot be created.
    pub(crate) fn start(core: LoopComponents) -> std::io::Result<CoreLoop> {
        let mut core_loop = CoreLoop {
            core,
            barrier: PersistBarrier::default(),
            refused_packets: RefusedPackets::default(),
            peer_keys: PeerKeys::default(),
            heartbeat_phase: HeartbeatPhase::default(),
            inputs: VecDeque::new(),
            out: Vec::new(),
            mode: LoopMode::Deciding,
            last_expensive_at: None,
            deferred_messages: VecDeque::new(),
            has_backlog: true,
            poller: Poller::new()?,
            pacing: Pacing::default(),
            has_messages: false,
            is_listening: true,
            duties: None,
            holds_resources: false,
            are_duties_stale: true,
            duties_due_at: Timestamp::ZERO,
            invariants: std::env::var_os("HEARTH_CHECK_INVARIANTS").map(|_| Default::default()),
            halted: false,
        };

        let mut sender = core_loop.core.sender.lock();
        sender.paths.set_disk_settings(core_loop.core.peers.local().clone(), core_loop.core.controller.keepalive());
        sender.reopen_paths(false);
        drop(sender);

        crate::secrets::collect_names(core_loop.core.controller.resource_names());
        core_loop.feed_input(Input::Deadline);
        core_loop.report_self_fence_status();
        Ok(core_loop)
    }

    /// Runs the loop until the controller halts, or until the other thread should take over.
    ///
    /// # Errors
    /// The kernel refuses to set the timer or to poll.
    pub(crate) fn run(&mut self, mode: LoopMode) -> std::io::Result<()> {
        self.mode = mode;
        self.last_expensive_at.get_or_insert_with(clock::now);
        while let Some(message) = self.deferred_messages.pop_front() {
            self.handle_message(message);
        }

        while !self.halted {
            self.feed_queued_inputs();
            self.publish_duties();
            let is_idle = |at: Timestamp| mode == LoopMode::Deciding && clock::now().since(at) > IDLE_AFTER;
            if self.last_expensive_at.is_none_or(is_idle) {
                break;
            }
            self.wait_for_events()?;
            self.run_iteration();
        }
        self.publish_duties();
        Ok(())
    }

    /// Sends the address duties to the main thread if they have changed. Computing them is expensive, so the
    /// `heartbeat` thread hands the loop over to the `decisions` thread instead.
    fn publish_duties(&mut self) {
        if !self.are_duties_stale {
            return;
        }
        let started_at = clock::now();
        if !self.halted && (!self.may_run_on_this_thread(started_at, false) || started_at < self.duties_due_at) {
            return;
        }

        self.are_duties_stale = false;
        let holds_resources = self.core.controller.holds_resources();
        if std::mem::replace(&mut self.holds_resources, holds_resources) != holds_resources {
            // Fails only when the main thread has ended, which ends the daemon.
            let _ = self.core.to_main.send(MainMessage::HoldsResources(holds_resources));
        }

        let duties = self.core.controller.address_duties();
        if self.duties.as_ref() != Some(&duties) {
            self.duties = Some(duties.clone());
            // Fails only when the main thread has ended, which ends the daemon.
            let _ = self.core.to_main.send(MainMessage::Duties(Box::new(duties)));
        }

        self.duties_due_at = started_at + (clock::now().since(started_at) * DUTIES_PAUSE_FACTOR).min(MAX_DUTIES_PAUSE);
    }

    pub(crate) fn has_halted(&self) -> bool {
        self.halted
    }

    /// Closes the address gate, the watchdog and the recording. Called only after a clean shutdown, when no virtual IP
    /// is left for the gate to silence.
    pub(crate) fn finish(self) {
        let LoopComponents { gate, watchdog, recorder, .. } = self.core;
        gate.close();
        watchdog.wait_for_exit();
        recorder.into_iter().for_each(Recorder::finish);
    }

    /// Records whether the next piece of work is cheap, and returns true if the current thread may do it.
    ///
    /// The `heartbeat` thread does only cheap work. Once it has met expensive work, this returns false for all later
    /// work too, which preserves the order of inputs.
    fn may_run_on_this_thread(&mut self, now: Timestamp, is_cheap: bool) -> bool {
        if !is_cheap {
            self.last_expensive_at = (self.mode == LoopMode::Deciding).then_some(now);
        }
        self.last_expensive_at.is_some()
    }

    fn run_iteration(&mut self) {
        self.handle_deadline();
        self.has_backlog = self.receive_packets();
        self.handle_deadline();
        self.has_backlog |= self.handle_messages();

        let now = clock::now();
        if !self.may_run_on_this_thread(now, !self.has_backlog && !self.core.gate.is_check_due()) {
            // The other thread must finish this iteration without waiting for a wakeup.
            self.has_backlog = true;
            return;
        }

        let mut sender = self.core.sender.lock();
        let PacketSender { paths, link_changes, .. } = &mut *sender;
        paths.flush_serial(now, link_changes);
        if paths.next_deadline().is_some_and(|due| now >= due) {
            sender.reopen_paths(false);
        }
        let is_listening = sender.paths.can_receive();
        drop(sender);

        for input in self.core.gate.check_gate() {
            self.feed_input(input);
        }
        self.report_link_changes();
        if std::mem::replace(&mut self.is_listening, is_listening) != is_listening {
            self.feed_input(Input::Listening(is_listening));
        }
        for input in self.refused_packets.take_due_reports(now) {
            self.feed_input(input);
        }

        if let Some(recorder) = &mut self.core.recorder {
            recorder.flush_if_due(now);
        }
    }

    fn report_link_changes(&mut self) {
        let changes = std::mem::take(&mut self.core.sender.lock().link_changes);
        for (link, error) in changes {
            self.feed_input(Input::LinkChanged { link, error });
        }
    }

    fn handle_deadline(&mut self) {
        if self.core.controller.next_deadline().is_some_and(|(due, _)| clock::now() >= due) {
            self.feed_input(Input::Deadline);
        }
    }

    /// Handles a bounded number of messages from other threads. Returns true if more may be waiting.
    fn handle_messages(&mut self) -> bool {
        if !self.has_messages {
            return false;
        }
        for _ in 0..MAX_MESSAGES_PER_ITERATION {
            let (results, next) = ResultBatch::collect(|| self.core.mailbox.try_recv());
            let (is_full, is_empty) = (results.is_full(), next.is_none());
            for input in results.into_inputs() {
                self.feed_input(input);
            }
            next.into_iter().for_each(|message| self.handle_message(message));
            if is_full || is_empty {
                return is_full;
            }
        }
        true
    }

    fn handle_message(&mut self, message: LoopMessage) {
        if !matches!(message, LoopMessage::Input(_) | LoopMessage::ClientList(_))
            && !self.may_run_on_this_thread(clock::now(), false)
        {
            return self.deferred_messages.push_back(message);
        }

        match message {
            LoopMessage::Input(input) => self.feed_input(*input),
            LoopMessage::ClientList(bytes) => {
                self.core.sender.lock().send_client_list(self.core.peers.local().clone(), bytes)
            }
            LoopMessage::InterfacesChanged => {
                self.core.sender.lock().reopen_paths(true);
                self.core.gate.interfaces_changed();
            }
            LoopMessage::OtherInterfacesChanged => self.core.gate.other_interfaces_changed(),
            LoopMessage::ReloadQuery(query) => {
                let (now, deadtime) = (clock::now(), query.config.cluster.timing.deadtime);
                let mut objections = self.core.controller.reload_refusal_reasons(now, &query.config);
                objections.extend(self.peer_keys.reload_refusal_reasons(now, deadtime, &query.removed_keys));
                // If the requester has stopped waiting, the reload does not happen.
                let _ = query
                    .reply_tx
                    .send((objections, self.core.controller.review_config(&query.config, &query.failures)));
            }
            LoopMessage::Reconfigured(reload) => self.reconfigure(*reload),
            LoopMessage::Persisted(ticket, result) => {
                let is_lost = result.is_err();
                self.feed_input(match result {
                    Ok(()) => Input::Persisted { ticket },
                    Err(error) => Input::PersistFailed { ticket, error: error.to_string() },
                });

                let controller = &self.core.controller;
                let cancelled =
                    self.barrier.cancel_obsolete_outputs(ticket, |output| is_lost || controller.is_still_valid(output));
                self.inputs.extend(cancelled);
                for action in self.barrier.release(ticket, is_lost) {
                    match action {
                        BarrierAction::Execute(output) => self.execute_output(output),
                        BarrierAction::Report(input) => self.inputs.push_back(input),
                    }
                }
            }
        }
    }

    /// Switches to a reloaded configuration. Pending reports that refer to links by number are delivered first, because
    /// the numbers may change.
    fn reconfigure(&mut self, reload: ReloadedConfig) {
        let ReloadedConfig { config, precedence, ring, ports, gate, reset_trigger } = reload;
        for input in self.refused_packets.take_all_reports() {
            self.feed_input(input);
        }
        self.report_link_changes();

        let mut sender = self.core.sender.lock();
        (sender.ring, sender.timing) = (ring, config.cluster.timing);
        sender.packet_cache.clear();
        sender.paths.reconfigure(&config.cluster.heartbeat_paths, ports);
        sender.paths.set_disk_settings(config.cluster.local.clone(), config.cluster.timing.keepalive);
        drop(sender);

        self.core.peers.set_nodes(&config.cluster.nodes);
        self.core.priority.set(config.cluster.realtime.then_some(config.cluster.rtprio));
        if let Some(gate) = gate {
            // Install the gate before a heartbeat announces it. The next heartbeat opens it for the addresses that this
            // node holds.
            for input in self.core.gate.install_gate(gate) {
                self.feed_input(input);
            }
        }

        let opened = self.core.sender.lock().paths.reopen_ports(clock::now(), false);
        let kept = self.core.reset_trigger.take().filter(|_| config.cluster.self_fence.is_some());
        self.core.reset_trigger = reset_trigger.map(Ok).or(kept);
        self.feed_input(match precedence {
            ReloadPrecedence::UnlessOutdated => Input::Reconfigured(Box::new(config)),
            precedence => Input::Installed { config: Box::new(config), precedence },
        });
        self.report_self_fence_status();
        self.core.sender.lock().link_changes.extend(opened);
    }

    fn feed_queued_inputs(&mut self) {
        while let Some(input) = self.inputs.pop_front() {
            self.feed_input(input);
        }
    }

    /// Passes an input to the controller, or defers it if it must wait for the thread `decisions`.
    fn feed_input(&mut self, input: Input) {
        let now = clock::now();
        let is_cheap = self.core.controller.is_cheap_input(now, &input)
            && self.core.gate.is_cheap_to_drive()
            && !self.core.recorder.as_ref().is_some_and(|recorder| recorder.may_checkpoint(now));
        if !self.may_run_on_this_thread(now, is_cheap) {
            return self.deferred_messages.push_back(LoopMessage::Input(Box::new(input)));
        }

        let repeated = self.core.sender.lock().repeater.take_repetition_notice();
        if let Some(repeated) = repeated {
            self.handle_input(now, repeated);
        }
        self.handle_input(now, input);
    }

    /// Blocks until the next deadline, packet, message or gate event.
    fn wait_for_events(&mut self) -> std::io::Result<()> {
        let sender = self.core.sender.lock();
        let due = [
            self.core.controller.next_deadline().map(|(due, _)| due),
            sender.paths.next_deadline(),
            self.refused_packets.next_deadline(),
            self.are_duties_stale.then_some(self.duties_due_at),
            self.core.recorder.as_ref().and_then(Recorder::next_deadline),
        ];
        let poll_only = self.has_backlog || !sender.link_changes.is_empty();
        self.poller.set_sources((self.core.mailbox.as_fd(), self.core.gate.as_fd()), &sender.paths)?;
        drop(sender);

        if !poll_only {
            std::thread::sleep(self.pacing.pause(clock::now(), self.core.controller.keepalive()));
        }
        let ready = self.poller.wait(due.into_iter().flatten().min(), poll_only)?;
        self.core.sender.lock().paths.set_readable(ready.ports);
        // Messages left over from the last iteration may already have consumed their wakeup.
        self.has_messages = ready.mailbox || self.has_backlog;
        if ready.gate {
            self.core.gate.on_ruleset_changed();
        }
        Ok(())
    }
}
