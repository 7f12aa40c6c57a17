//! One loop iteration of a daemon: it handles an input, and its outputs are executed once the preceding writes are
//! durable.

use super::{Simulator, add_to_hash};
use crate::check::{Observation, Violation};
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::twin::NeverIdleClone;
use hearth_controller::{BarrierAction, Controller, Input, Output, bypasses_barrier};
use hearth_types::OpAction;
use hearth_wire::Message;

/// The number of packets that the sockets of a frozen daemon can hold.
const BUFFERED_PACKETS_MAX: usize = 1000;

impl Simulator {
    /// Passes an input to a node's daemon and executes the outputs. The input is queued while the daemon is frozen, and
    /// dropped if none is running.
    pub fn feed_input(&mut self, node: usize, input: Input) {
        // Only packets and timers can overtake a result. All other inputs share its mailbox.
        if !matches!(input, Input::Packet { .. } | Input::Deadline) {
            self.deliver_results(node);
        }

        let host = &mut self.site.hosts[node];
        let is_unfrozen = host.is_unfrozen();
        if host.controller.is_none() {
            return;
        }

        // A thawed daemon processes its backlog in order. Only its timer may overtake the backlog.
        if !is_unfrozen || (host.is_waking && !matches!(input, Input::Deadline)) {
            if host.backlog.len() < BUFFERED_PACKETS_MAX || !matches!(input, Input::Packet { .. }) {
                host.backlog.push_back(input);
            }
            return;
        }

        let Some(controller) = host.controller.as_mut() else { return };
        let now = host.clock.to_local(self.site.now);
        let mut out = std::mem::take(&mut self.output_buffer);
        let is_periodic = is_periodic_input(&input);
        let is_routine = is_periodic || matches!(input, Input::OpFinished(_) | Input::OpsFinished { .. });
        if let Some(recorder) = self.recorder.as_mut() {
            recorder.on_input(node, now, &input);
        }

        let position =
            |controller: &Controller| controller.cluster_state().map(|state| (state.epoch.clone(), state.applied));
        let before = self.never_idle.then(|| position(controller));
        if self.never_idle {
            controller.end_idle();
            controller.force_full_evaluation();
        }
        let twin = (self.compare_with_twins && is_routine)
            .then(|| NeverIdleClone::after_input(controller, now, &input))
            .flatten();

        controller.handle(now, input, &mut out);
        if self.site.mutant == Some(Mutant::TicksTooLong) {
            double_gate_hold_times(&mut out);
        }

        let violation = host.invariants.check(controller, &out).err();
        let violation = violation.map(|text| format!("on {}: {text}", host.config.cluster.local));
        self.violations.extend(violation.map(|text| Violation { at: self.site.now, checker: "invariant", text }));

        host.driver.on_outputs(&out);
        let local = &host.config.cluster.local;
        if out.iter().any(|output| matches!(output, Output::Event(event) if event.is_shutdown_of(local))) {
            host.leaving_incarnation = Some(host.incarnation);
        }

        // The agreement checker examines only iterations with outputs, so the cluster state must not change without
        // one.
        let changed_silently = out.is_empty() && before.is_some_and(|before| before != position(controller));
        assert!(!changed_silently, "the cluster state of node {node} changed without any output");
        let difference = twin.and_then(|twin| twin.describe_difference(controller, &out));
        self.violations.extend(difference.map(|text| Violation { at: self.site.now, checker: "rest", text }));

        if let Some(recorder) = self.recorder.as_mut() {
            recorder.on_outputs(node, &out);
        }
        self.inputs += 1;
        crate::excuse::excuse_resume_from_backup(&mut self.site, node, &out);

        let is_usual = |output: &Output| bypasses_barrier(output) && !is_network_probe(output);
        let eventful = !(is_periodic && out.iter().all(is_usual));
        let only_monitors = is_routine && out.iter().all(|output| is_usual(output) || is_monitor(output));
        if eventful && !only_monitors {
            self.last_activity_at = self.site.now;
        }
        if let Some(times) = self.event_times.as_mut().filter(|times| eventful && times.last() != Some(&self.site.now))
        {
            times.push(self.site.now);
        }

        self.execute_outputs(node, &mut out);
        self.output_buffer = out;
    }

    /// Executes the outputs of one loop iteration.
    fn execute_outputs(&mut self, node: usize, out: &mut Vec<Output>) {
        let count = out.len();
        let last_write = out.iter().rposition(|output| matches!(output, Output::Persist { .. }));
        if last_write.is_some() {
            self.note_wire_version(node);
        }

        // The events and commands of one iteration are simultaneous. Put the events first, so that the checkers learn
        // the reason before they see the action.
        let after_last_write = last_write.map_or(0, |index| index + 1);
        out[after_last_write..].sort_by_key(|output| !matches!(output, Output::Event(_)));
        for output in out.drain(..) {
            if let Some(trace) = self.trace.as_mut() {
                // Only a reply has a serialised form that must not change.
                let text = match &output {
                    Output::Reply { .. } => serde_json::to_string(&output).expect("outputs can be serialised"),
                    _ => format!("{output:?}"),
                };
                add_to_hash(&mut trace.outputs, &mut self.trace_lines, format_args!("{node} {} {text}", self.site.now));
            }
            if let Some(outputs) = self.outputs.as_mut() {
                outputs.push((self.site.now, node, output.clone()));
            }
            // Outputs that follow the daemon's exit are neither executed nor written.
            if self.site.hosts[node].controller.is_some() {
                self.route_output(node, output);
            }
        }

        let host = &mut self.site.hosts[node];
        host.refresh_deadline();
        if let (Some(trace), Some(controller)) = (self.trace.as_mut(), &host.controller) {
            let deadline = controller.next_deadline().map(|(at, kind)| (at.0, kind as u8));
            add_to_hash(&mut trace.outputs, &mut self.trace_lines, format_args!("{node} {deadline:?}"));
        }

        if self.site.mutant == Some(Mutant::DeadlineSpins) && node == 0 && self.violations.is_empty() {
            self.site.hosts[node].deadline = Some(self.site.now);
        }
        self.observe(&Observation::Outputs { node, count, has_write: last_write.is_some() });
    }

    /// Queues a write, executes an output, or holds the output back until the pending writes are durable.
    fn route_output(&mut self, node: usize, output: Output) {
        let skips_barrier = self.site.mutant == Some(Mutant::VisibleBeforeDurable);
        let host = &mut self.site.hosts[node];
        self.packets_sent += u64::from(matches!(output, Output::Send { .. }));
        if let Output::Persist { ticket, state, log } = output {
            self.disk_writes += 1;
            if !skips_barrier {
                host.barrier.begin_write(ticket);
            }
            let state = state.map(|state| state.to_string());
            host.disk.writes.push_back(crate::disk::PendingWrite { ticket, state, log });
            self.begin_next_write(node);
        } else if host.barrier.is_empty() {
            self.execute_output(node, output);
        } else if is_network_probe(&output) && self.site.mutant == Some(Mutant::DropsProbesDuringWrites) {
            // The mutant drops the probe, which has the same effect as waiting for a disk that hangs.
        } else if let Some(output) = host.barrier.offer(output) {
            self.execute_output(node, output);
        }
    }

    fn begin_next_write(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        if host.disk.is_writing || host.disk.writes.is_empty() {
            return;
        }
        (host.disk.is_writing, host.disk.began_at) = (true, self.site.now);
        let (duration, incarnation) = (host.disk.write_duration(&mut host.rng), host.incarnation);
        self.schedule(duration, SimEvent::WriteCompletes { node, incarnation });
    }

    /// Completes the write in progress, and releases the outputs that were waiting for it.
    pub(crate) fn complete_write(&mut self, node: usize) {
        let disk = &mut self.site.hosts[node].disk;
        disk.is_writing = false;
        let write = disk.writes.pop_front();
        if self.site.now.since(disk.began_at) >= self.site.layout.timing.deadtime / 2 {
            disk.hung_until = self.site.now;
            disk.merge_queued_writes();
        }

        let Some(write) = write else { return };
        disk.failed |= disk.mode == crate::disk::DiskMode::Full;
        let (ticket, has_failed) = (write.ticket, disk.failed);
        if has_failed {
            self.feed_input(node, Input::PersistFailed { ticket, error: "no space left on device".into() });
        } else {
            disk.persist(write.state, write.log);
            disk.written_at = Some(self.site.now);
            self.observe(&Observation::Written { node });
            self.feed_input(node, Input::Persisted { ticket });
        }

        let host = &mut self.site.hosts[node];
        let is_valid = |output: &Output| {
            has_failed || host.controller.as_ref().is_none_or(|controller| controller.is_still_valid(output))
        };
        let cancellations = match self.site.mutant {
            Some(Mutant::RunsObsoleteStarts) => Vec::new(),
            _ => host.barrier.cancel_obsolete_outputs(ticket, is_valid),
        };

        for next in self.site.hosts[node].barrier.release(ticket, has_failed) {
            match next {
                BarrierAction::Execute(output) => self.execute_output(node, output),
                BarrierAction::Report(input) => self.feed_input(node, input),
            }
        }
        cancellations.into_iter().for_each(|input| self.feed_input(node, input));
        self.begin_next_write(node);
    }
}

fn double_gate_hold_times(outputs: &mut [Output]) {
    for output in outputs {
        if let Output::GateTick { hold, .. } = output {
            *hold *= 2;
        }
    }
}

/// Returns true for the inputs that recur in an idle cluster.
fn is_periodic_input(input: &Input) -> bool {
    matches!(
        input,
        Input::Packet { message: Message::Heartbeat(_), .. }
            | Input::Deadline
            | Input::PingAnswered { .. }
            | Input::ThirdMachinesProbed(_)
            | Input::AddressProbesSent { .. }
    )
}

/// Returns true if the output starts a probe or monitor of a resource.
fn is_monitor(output: &Output) -> bool {
    matches!(output, Output::StartOp(request) if matches!(request.action, OpAction::Probe | OpAction::Monitor))
}

fn is_network_probe(output: &Output) -> bool {
    matches!(output, Output::ProbeAddresses { .. } | Output::ProbePeer { .. })
}
