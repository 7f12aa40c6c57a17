//! One input goes through the controller, and what that orders is done here or handed on.

use super::Loop;
use crate::messages::{Persist, ToMain};
use crate::recorder::Recorder;
use hearth_control::Request;
use hearth_controller::{AddressDuties, Input, Output};
use hearth_types::{OpAction, Timestamp};
use std::net::IpAddr;
use std::sync::mpsc;
use std::time::Duration;

/// How long a machine that resets itself waits for what is written of it.
const LAST_WORDS: Duration = Duration::from_millis(500);

impl Loop {
    pub(super) fn handle(&mut self, now: Timestamp, input: Input) {
        if matches!(input, Input::Shutdown { .. } | Input::Request { request: Request::Stop | Request::StopAll, .. }) {
            crate::storage::leaves();
        }
        let mut out = std::mem::take(&mut self.out);
        if let Input::PeerAddress { address, .. } = &input {
            self.core.gate.met(*address);
        }
        let controller = &mut self.core.controller;
        let files = controller.resource_files();
        let is_reconfigured = matches!(input, Input::Reconfigured(_) | Input::Installed { .. });
        let noted = self.core.recorder.as_mut().map(|recorder| {
            recorder.before(now, controller);
            input.clone()
        });
        let applied = controller.record().map(|record| record.applied);
        controller.handle(now, input, &mut out);
        let has_event = || out.iter().any(|output| matches!(output, Output::Event(_)));
        if controller.record().map(|record| record.applied) != applied && !has_event() {
            // Fails only when the main thread has ended, which ends the daemon.
            let _ = self.core.orders.send(ToMain::StateChanged);
        }
        if let Some(Err(violation)) = self.invariants.as_mut().map(|checker| checker.check(controller, &out)) {
            // Later reports would only repeat the first.
            self.invariants = None;
            tracing::error!("an invariant is broken, which is a bug in hearthd: {violation}");
        }
        if is_reconfigured || controller.resource_files() != files {
            // Before anybody is told of new names, or they are written down.
            let seals = crate::secrets::collect_names(
                controller.resource_names().map(Into::into).chain(controller.config().words()),
            );
            self.core.recorder.iter().filter(|_| seals).for_each(Recorder::seal);
        }
        if let Some((recorder, input)) = self.core.recorder.as_mut().zip(noted) {
            recorder.note(now, input, &out);
        }
        self.are_duties_stale |= out.iter().any(AddressDuties::may_change_with);
        self.core.gate.foresee(&out);
        for output in out.drain(..) {
            if let Output::Persist { ticket, state, log } = output {
                self.held.barrier(ticket);
                // Fails only when the storage thread is gone, which ends the daemon anyway.
                let _ = self.core.persists.send(Persist { ticket, state, log });
            } else if let Some(output) = self.held.offer(output) {
                self.execute(output);
            }
        }
        self.out = out;
    }

    pub(super) fn execute(&mut self, output: Output) {
        match output {
            Output::Send { link, version, message } => self.core.voice.take().say(link, version, &message),
            Output::GateTick { resources, decided_at, hold } => {
                self.core.lease_end.set(decided_at + hold);
                // The gate opens only for sixteenths of a lease, whose length changes with reloads and grants.
                self.core.gate.set_lease(self.core.controller.lease());
                self.inputs.extend(self.core.gate.tick(&resources, decided_at + hold));
            }
            Output::RenewLifetime { resources, lifetime, not_after } => {
                self.core.gate.renew(resources, lifetime, not_after);
            }
            Output::VolatileLease { until } => self.core.lease.write(until),
            Output::GateShut { resources } => self.core.gate.shut(&resources),
            Output::PetWatchdog { device, not_after } => self.core.watchdog.pet(device, not_after),
            Output::CloseWatchdog => self.core.watchdog.close(),
            Output::ResetSelf { what } => self.reset(what),
            Output::Guard { resources } => {
                let news = self.core.gate.guard(&resources);
                self.inputs.extend(news);
                self.order(Output::Guard { resources });
            }
            Output::Halt { reason } => {
                self.order(Output::Halt { reason });
                self.halted = true;
            }
            other => self.order(other),
        }
    }

    /// Whether this machine can be reset.
    pub(super) fn tell_trigger(&mut self) {
        if let Some(trigger) = &self.core.trigger {
            let able = trigger.as_ref().map(|_| ()).map_err(Clone::clone);
            self.feed(Input::SelfFenceSeen(able));
        }
    }

    /// Ends everything here, when log and recording say why, or a moment later where they hang: nothing else is done here,
    /// for a log on a disk that hangs would keep the machine from its end.
    fn reset(&mut self, what: String) {
        let (done, all_done) = mpsc::channel::<()>();
        if let Some(recorder) = &mut self.core.recorder {
            recorder.settle(done.clone());
        }
        // Fails only when the main thread ended.
        let _ = self.core.orders.send(ToMain::LastWords(what, done));
        // Nobody says anything there: it ends when each of them has dropped its end.
        let _ = all_done.recv_timeout(LAST_WORDS);
        let trouble = match &mut self.core.trigger {
            Some(Ok(trigger)) => trigger.pull(),
            Some(Err(why)) => why.clone(),
            None => "ha.cf does not enable it".to_owned(),
        };
        self.inputs.push_back(Input::SelfFenceSeen(Err(trouble)));
    }

    /// What is stopped right behind an address: all that stands before it in its group, up to the first that is none.
    fn stopped_with(&self, output: &Output) -> Option<Vec<IpAddr>> {
        let Output::StartOp(request) = output else { return None };
        let (id, record) = (&request.resource.id, self.core.controller.record()?);
        let (group, _) = record.model.resource(id).filter(|_| request.action == OpAction::Stop)?;
        if record.wants(id, self.core.peers.local()).is_some() {
            return None;
        }
        let behind = group.resources.iter().rev().skip_while(|spec| spec.id != *id);
        let ips: Vec<IpAddr> = behind.map_while(|spec| Some(spec.address()?.ip)).collect();
        (ips.len() > 1).then_some(ips)
    }

    fn order(&mut self, output: Output) {
        if let Some(ips) = self.stopped_with(&output) {
            let _ = self.core.orders.send(ToMain::GivesUp(ips));
        }
        // Fails only when the main thread ended, which ends the daemon.
        let _ = self.core.orders.send(ToMain::Output(Box::new(output)));
    }
}
