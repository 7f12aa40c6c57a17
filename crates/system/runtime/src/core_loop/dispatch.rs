//! Passes an input to the controller, and executes or forwards the resulting outputs.

use super::CoreLoop;
use crate::messages::{MainMessage, PersistRequest};
use crate::persistence::recorder::Recorder;
use hearth_api::Request;
use hearth_controller::{AddressDuties, Input, Output};
use hearth_types::Timestamp;
use std::sync::mpsc;
use std::time::Duration;

/// How long a node that resets itself waits for the log and the recording to be written.
const RESET_FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

impl CoreLoop {
    pub(super) fn handle_input(&mut self, now: Timestamp, input: Input) {
        if matches!(input, Input::Shutdown { .. } | Input::Request { request: Request::Stop | Request::StopAll, .. }) {
            crate::persistence::storage::set_stopping();
        }

        let mut out = std::mem::take(&mut self.out);
        if let Input::PeerAddress { address, .. } = &input {
            self.core.gate.add_node_address(*address);
        }

        let controller = &mut self.core.controller;
        let digests = controller.resource_digests();
        let is_reconfigured = matches!(input, Input::Reconfigured(_) | Input::Installed { .. });
        let recorded_input = self.core.recorder.as_mut().map(|recorder| {
            recorder.checkpoint_if_due(now, controller);
            input.clone()
        });

        controller.handle(now, input, &mut out);

        if let Some(Err(violation)) = self.invariants.as_mut().map(|checker| checker.check(controller, &out)) {
            // Stop checking after the first violation, because later reports would only repeat it.
            self.invariants = None;
            tracing::error!("an invariant is broken, which is a bug in hearthd: {violation}");
        }

        if is_reconfigured || controller.resource_digests() != digests {
            // Collect the new names before they are reported or recorded.
            let must_seal = crate::secrets::collect_names(
                controller.resource_names().map(Into::into).chain(controller.config().configured_names()),
            );
            self.core.recorder.iter().filter(|_| must_seal).for_each(Recorder::start_encrypting);
        }
        if let Some((recorder, input)) = self.core.recorder.as_mut().zip(recorded_input) {
            recorder.record(now, input, &out);
        }

        localize_interfaces(&self.core.controller.config().addressing.interface_names, &mut out);
        self.are_duties_stale |= out.iter().any(AddressDuties::may_change_with);
        self.core.gate.note_pending_stops(&out);
        self.pacing.note_outputs(now, &out);
        self.dispatch_outputs(&mut out);
        self.out = out;
    }

    /// Carries out the outputs of one input. Its writes reach the storage thread as one, so that they share their syncs.
    fn dispatch_outputs(&mut self, out: &mut Vec<Output>) {
        let mut remaining_writes = out.iter().filter(|output| matches!(output, Output::Persist { .. })).count();
        let mut writes = Vec::new();
        for output in out.drain(..) {
            if let Output::Persist { ticket, state, log } = output {
                self.barrier.begin_write(ticket);
                writes.push(PersistRequest { ticket, state, log });
                remaining_writes -= 1;
                if remaining_writes == 0
                    && let Some(merged) = writes.drain(..).reduce(PersistRequest::merge)
                {
                    // Fails only when the storage thread is gone, which ends the daemon anyway.
                    let _ = self.core.to_storage.send(merged);
                }
            } else if let Some(output) = self.barrier.offer(output) {
                self.execute_output(output);
            }
        }
    }

    pub(super) fn execute_output(&mut self, output: Output) {
        match output {
            Output::Send { link, version, message } => self.core.sender.lock().send_message(link, version, &message),
            Output::GateTick { resources, decided_at, hold } => {
                self.core.lease_end.set(decided_at + hold);
                // The address gate opens in steps of one sixteenth of the lease. Reloads and lease grants change the
                // lease duration, so pass on the current value.
                self.core.gate.set_lease(self.core.controller.lease());
                self.inputs.extend(self.core.gate.renew_gate(&resources, decided_at + hold));
            }
            Output::RenewLifetime { resources, lifetime, not_after } => {
                self.core.gate.renew_lifetimes(resources, lifetime, not_after);
            }
            Output::WriteLeaseEnd { until } => self.core.lease_file.write(until),
            Output::CloseGate { resources } => self.core.gate.close_addresses(&resources),
            Output::PetWatchdog { device, not_after } => self.core.watchdog.pet(device, not_after),
            Output::CloseWatchdog => self.core.watchdog.close(),
            Output::ResetSelf { description } => self.reset_node(description),
            Output::ConfigureGate { resources } => {
                let inputs = self.core.gate.configure(&resources);
                self.inputs.extend(inputs);
                self.forward_to_main(Output::ConfigureGate { resources });
            }
            Output::Halt { reason } => {
                self.forward_to_main(Output::Halt { reason });
                self.halted = true;
            }
            other => self.forward_to_main(other),
        }
    }

    /// Reports to the controller whether this node can reset itself.
    pub(super) fn report_self_fence_status(&mut self) {
        if let Some(trigger) = &self.core.reset_trigger {
            let status = trigger.as_ref().map(|_| ()).map_err(|error| format!("{error:#}"));
            self.feed_input(Input::SelfFenceStatus(status));
        }
    }

    /// Resets this node once the log and the recording contain the reason, or after a short timeout if they hang.
    ///
    /// This thread does no logging itself, because a log on a hung disk would prevent the reset.
    fn reset_node(&mut self, description: String) {
        let (done, all_done) = mpsc::channel::<()>();
        if let Some(recorder) = &mut self.core.recorder {
            recorder.sync(done.clone());
        }

        // Fails only when the main thread has ended.
        let _ = self.core.to_main.send(MainMessage::AboutToReset(description, done));
        // Nothing is sent on this channel. The wait ends when every sender has been dropped.
        let _ = all_done.recv_timeout(RESET_FLUSH_TIMEOUT);

        let error = match &mut self.core.reset_trigger {
            Some(Ok(trigger)) => trigger.reset(),
            Some(Err(error)) => format!("{error:#}"),
            None => "ha.cf does not enable it".to_owned(),
        };
        self.inputs.push_back(Input::SelfFenceStatus(Err(error)));
    }

    fn forward_to_main(&mut self, output: Output) {
        // Fails only when the main thread has ended, which ends the daemon.
        let _ = self.core.to_main.send(MainMessage::Output(Box::new(output)));
    }
}

/// Gives the resources in the outputs the names that their interfaces have on this node.
fn localize_interfaces(names: &hearth_config::InterfaceNames, outputs: &mut [Output]) {
    for output in outputs.iter_mut().filter(|_| !names.is_empty()) {
        match output {
            Output::StartOp(request) => names.localize(std::sync::Arc::make_mut(&mut request.resource)),
            Output::ConfigureGate { resources } | Output::AdoptAddresses { resources } => {
                resources.iter_mut().for_each(|spec| names.localize(spec));
            }
            _ => {}
        }
    }
}
