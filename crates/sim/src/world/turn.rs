//! One turn of one daemon: it is told something, and what it orders is carried out, once its disk has written.

use super::{World, hash};
use crate::check::{Complaint, Seen};
use crate::mutant::Mutant;
use crate::queue::What;
use crate::twin::Twin;
use hearth_controller::{Controller, Input, Next, Output, overtakes};
use hearth_types::OpAction;
use hearth_wire::Message;

/// Packets that the sockets of a frozen daemon hold.
const BUFFERED: usize = 1000;

impl World {
    /// Tells a daemon something; it waits while the daemon is frozen.
    pub fn feed(&mut self, node: usize, input: Input) {
        let machine = &mut self.site.machines[node];
        let stands = machine.stands();
        if machine.controller.is_none() {
            return;
        }
        // A daemon that was thawed comes to what waited in its order; only its timer may be first.
        if !stands || (machine.drowsy && !matches!(input, Input::Deadline)) {
            if machine.backlog.len() < BUFFERED || !matches!(input, Input::Packet { .. }) {
                machine.backlog.push_back(input);
            }
            return;
        }
        let Some(controller) = machine.controller.as_mut() else { return };
        let now = machine.clock.local(self.site.now);
        let mut out = std::mem::take(&mut self.spare);
        let beats = is_beat(&input);
        let looked = beats || matches!(input, Input::OpFinished(_));
        if let Some(recorder) = self.recorder.as_mut() {
            recorder.told(node, now, &input);
        }
        let known = |controller: &Controller| controller.record().map(|record| (record.epoch.clone(), record.applied));
        let before = self.restless.then(|| known(controller));
        if self.restless {
            controller.rouse();
            controller.look_at_all();
        }
        let twin = (self.twins && looked).then(|| Twin::of(controller, now, &input)).flatten();
        controller.handle(now, input, &mut out);
        if self.site.mutant == Some(Mutant::TicksTooLong) {
            lengthen_ticks(&mut out);
        }
        let violation = machine.invariants.check(controller, &out).err();
        let violation = violation.map(|text| format!("on {}: {text}", machine.config.cluster.local));
        self.complaints.extend(violation.map(|text| Complaint { at: self.site.now, checker: "invariant", text }));
        machine.driver.on_outputs(&out);
        let local = &machine.config.cluster.local;
        if out.iter().any(|output| matches!(output, Output::Event(event) if event.is_shutdown_of(local))) {
            machine.leaving_run = Some(machine.run);
        }
        // The checker of agreement looks only where something was said.
        let silent = out.is_empty() && before.is_some_and(|before| before != known(controller));
        assert!(!silent, "the record of machine {node} changed, and it said nothing");
        let differs = twin.and_then(|twin| twin.differs(controller, &out));
        self.complaints.extend(differs.map(|text| Complaint { at: self.site.now, checker: "rest", text }));
        if let Some(recorder) = self.recorder.as_mut() {
            recorder.ordered(node, &out);
        }
        self.inputs += 1;
        crate::excuse::resumes_by_copy(&mut self.site, node, &out);
        let is_usual = |output: &Output| overtakes(output) && !is_question(output);
        let eventful = !(beats && out.iter().all(is_usual));
        if eventful && !(looked && out.iter().all(|output| is_usual(output) || looks(output))) {
            self.stirred_at = self.site.now;
        }
        if let Some(moments) = self.moments.as_mut().filter(|known| eventful && known.last() != Some(&self.site.now)) {
            moments.push(self.site.now);
        }
        self.obey(node, &mut out);
        self.spare = out;
    }

    /// Carries out what a daemon has ordered in one turn.
    fn obey(&mut self, node: usize, out: &mut Vec<Output>) {
        let (count, writes) = (out.len(), out.iter().filter(|it| matches!(it, Output::Persist { .. })).count());
        if writes > 0 {
            self.note_wire_version(node);
        }
        // What a step says and what it orders is one moment: the checkers hear the reason first.
        let written = out.iter().rposition(|output| matches!(output, Output::Persist { .. })).map_or(0, |at| at + 1);
        out[written..].sort_by_key(|output| !matches!(output, Output::Event(_)));
        for output in out.drain(..) {
            if let Some(trace) = self.trace.as_mut() {
                // The serialised form does not change when a field is renamed in the code.
                let json = serde_json::to_string(&output).expect("outputs can be serialised");
                hash(&mut trace.outputs, &mut self.lines, format_args!("{node} {} {json}", self.site.now));
            }
            if let Some(ordered) = self.ordered.as_mut() {
                ordered.push((self.site.now, node, output.clone()));
            }
            // What it says behind its own end nobody hears, and nothing of it is written.
            if self.site.machines[node].controller.is_some() {
                self.offer(node, output);
            }
        }
        let machine = &mut self.site.machines[node];
        machine.ask_deadline();
        if let (Some(trace), Some(controller)) = (self.trace.as_mut(), &machine.controller) {
            let deadline = controller.next_deadline().map(|(at, kind)| (at.0, kind as u8));
            hash(&mut trace.outputs, &mut self.lines, format_args!("{node} {deadline:?}"));
        }
        if self.site.mutant == Some(Mutant::DeadlineSpins) && node == 0 && self.complaints.is_empty() {
            self.site.machines[node].due = Some(self.site.now);
        }
        self.see(&Seen::Outputs { node, count, writes });
    }

    fn offer(&mut self, node: usize, output: Output) {
        let early = self.site.mutant == Some(Mutant::VisibleBeforeDurable);
        let machine = &mut self.site.machines[node];
        self.sent += u64::from(matches!(output, Output::Send { .. }));
        if let Output::Persist { ticket, state, log } = output {
            self.written += 1;
            if !early {
                machine.held.barrier(ticket);
            }
            let state = state.map(|state| state.to_string());
            machine.disk.writes.push_back(crate::disk::Write { ticket, state, log });
            self.write_next(node);
        } else if machine.held.is_empty() {
            self.execute(node, output);
        } else if is_question(&output) && self.site.mutant == Some(Mutant::AsksBehindWrites) {
            // Dropped: behind a disk that hangs it would not be asked either.
        } else if let Some(output) = machine.held.offer(output) {
            self.execute(node, output);
        }
    }

    fn write_next(&mut self, node: usize) {
        let machine = &mut self.site.machines[node];
        if machine.disk.writing || machine.disk.writes.is_empty() {
            return;
        }
        (machine.disk.writing, machine.disk.began_at) = (true, self.site.now);
        let (span, run) = (machine.disk.span(&mut machine.rng), machine.run);
        self.push(span, What::Written { node, run });
    }

    /// The write under way has ended.
    pub(crate) fn written(&mut self, node: usize) {
        let disk = &mut self.site.machines[node].disk;
        disk.writing = false;
        if self.site.now.since(disk.began_at) >= self.site.layout.timing.deadtime / 2 {
            disk.hung_until = self.site.now;
        }
        let Some(write) = disk.writes.pop_front() else { return };
        disk.failed |= disk.mode == crate::disk::DiskMode::Full;
        let (ticket, lost) = (write.ticket, disk.failed);
        if lost {
            self.feed(node, Input::PersistFailed { ticket, error: "no space left on device".into() });
        } else {
            disk.put(write.state, write.log);
            disk.written_at = Some(self.site.now);
            self.see(&Seen::Written { node });
            self.feed(node, Input::Persisted { ticket });
        }
        let broken = lost || self.site.mutant == Some(Mutant::StartsWhatWasHeldBack);
        let machine = &mut self.site.machines[node];
        let is_right = |order: &Output| {
            broken || machine.controller.as_ref().is_none_or(|controller| controller.is_still_right(order))
        };
        let taken_back = machine.held.take_back(ticket, is_right);
        for next in self.site.machines[node].held.release(ticket, lost) {
            match next {
                Next::Do(output) => self.execute(node, output),
                Next::Tell(input) => self.feed(node, input),
            }
        }
        taken_back.into_iter().for_each(|input| self.feed(node, input));
        self.write_next(node);
    }
}

fn lengthen_ticks(outputs: &mut [Output]) {
    for output in outputs {
        if let Output::GateTick { hold, .. } = output {
            *hold *= 2;
        }
    }
}

/// What comes again and again while nothing happens.
fn is_beat(input: &Input) -> bool {
    matches!(
        input,
        Input::Packet { message: Message::Heartbeat(_), .. }
            | Input::Deadline
            | Input::PingAnswered { .. }
            | Input::WireRound { .. }
    )
}

/// An order to look at what runs.
fn looks(output: &Output) -> bool {
    matches!(output, Output::StartOp(request) if matches!(request.action, OpAction::Probe | OpAction::Monitor))
}

fn is_question(output: &Output) -> bool {
    matches!(output, Output::AskWire { .. } | Output::ProbePeer { .. })
}
