//! Holds outputs back until the writes that precede them are durable (R-LEDGER-3). Every driver must keep this order,
//! so the daemon and the simulator share this code.

use crate::{Input, Output};
use hearth_api::Reply;
use hearth_types::{OpId, OpOutcome, OpResult};
use hearth_wire::Message;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const WRITE_FAILED: &str = "this node cannot write its state to disk, so the command was not carried out";
const WRITE_TOO_SLOW: &str = "the state disk was so slow that the command was no longer valid";
const OUTCOME_UNKNOWN: &str =
    "this node cannot write its state to disk, so it does not know whether the command took effect";

/// The number of most recent outputs that are searched for an earlier copy of a segment. The search happens only when
/// at least this many outputs are waiting for one write.
const DEDUP_WINDOW: usize = 64;

/// The driver's next step for a held output, once the write has finished.
#[derive(Debug)]
pub enum BarrierAction {
    /// Carry out this output.
    Execute(Output),
    /// Do not carry out the output, and pass this input to the controller instead.
    Report(Input),
}

/// The queue of outputs that are waiting for writes in progress.
#[derive(Clone, Debug, Default)]
pub struct PersistBarrier {
    /// The ticket of each write, with the outputs between that write and the next.
    batches: VecDeque<(u64, Vec<Output>)>,
}

impl PersistBarrier {
    /// Returns the number of writes in progress.
    pub fn len(&self) -> usize {
        self.batches.len()
    }

    /// Returns true if no write is in progress.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Registers a write. Later outputs are held until it has finished.
    pub fn begin_write(&mut self, ticket: u64) {
        self.batches.push_back((ticket, Vec::new()));
    }

    /// Returns `output` if it may be carried out now, and otherwise holds it.
    pub fn offer(&mut self, output: Output) -> Option<Output> {
        match self.batches.back_mut() {
            Some((_, batch)) if !bypasses_barrier(&output) => {
                let newest = batch.len().checked_sub(DEDUP_WINDOW).map(|from| &mut batch[from..]);
                match newest.into_iter().flatten().find(|held| is_retransmission(&output, held)) {
                    Some(held) => *held = output,
                    None => batch.push(output),
                }
                None
            }
            _ => Some(output),
        }
    }

    /// Removes the starts and fences that were waiting for `ticket` and must no longer begin. Returns the inputs that
    /// report this to the controller. Call it before [`PersistBarrier::release`].
    ///
    /// An output is removed if it was cancelled meanwhile, or if `is_valid` rejects it
    /// ([`crate::Controller::is_still_valid`]). Otherwise, a node whose state disk hung for seconds would mount a
    /// shared file system long after contact with its owner had returned.
    pub fn cancel_obsolete_outputs(&mut self, ticket: u64, is_valid: impl Fn(&Output) -> bool) -> Vec<Input> {
        let held = self.batches.iter().flat_map(|(_, batch)| batch);
        let cancelled: BTreeSet<OpId> =
            held.filter_map(|output| if let Output::CancelOp(id) = output { Some(*id) } else { None }).collect();
        let is_obsolete = |output: &mut Output| {
            let output: &Output = output;
            let is_cancelled = match output {
                Output::StartOp(request) if request.action.activates_resource() => cancelled.contains(&request.id),
                Output::Fence { .. } => false,
                _ => return false,
            };
            is_cancelled || !is_valid(output)
        };

        let due = self.batches.iter_mut().take_while(|(front, _)| *front <= ticket);
        due.flat_map(|(_, batch)| batch.extract_if(.., is_obsolete)).filter_map(cancellation_result).collect()
    }

    /// Releases the outputs that were waiting for the writes up to `ticket`. If the write has failed, the outputs that
    /// depend on it are dropped, and reported as failed where a result is expected.
    pub fn release(&mut self, ticket: u64, has_failed: bool) -> Vec<BarrierAction> {
        let mut released = Vec::new();
        while self.batches.front().is_some_and(|(front, _)| *front <= ticket) {
            let Some((_, batch)) = self.batches.pop_front() else { break };
            if has_failed {
                released.extend(batch.into_iter().filter_map(action_after_failed_write));
            } else {
                released.extend(batch.into_iter().map(BarrierAction::Execute));
            }
        }
        released
    }
}

/// Returns true if `output` retransmits the segment in `held`. Without this check, all retransmissions would pile up
/// behind a hung disk, and would then be sent at once.
fn is_retransmission(output: &Output, held: &Output) -> bool {
    fn segment_key(output: &Output) -> Option<impl PartialEq> {
        let Output::Send { link, message: Message::Segment(segment), .. } = output else { return None };
        Some((
            segment.number,
            link,
            segment.session,
            segment.to_session,
            segment.wants_response,
            segment.to_incarnation,
            &segment.to,
        ))
    }
    segment_key(output).is_some_and(|key| segment_key(held) == Some(key))
}

/// Returns true if `output` need not wait for earlier writes. This applies to:
/// * heartbeats, the address gate and other lease mechanisms, which do not depend on the state disk;
/// * read-only replies and refusals, because the daemon must always respond. A reply that reports success does wait;
/// * events about a slow or failed disk, which could not be reported otherwise;
/// * probes, because a delayed probe would count as unanswered.
pub fn bypasses_barrier(output: &Output) -> bool {
    let is_read_only = |reply: &Reply| {
        let is_query =
            matches!(reply, Reply::Status { .. } | Reply::State { .. } | Reply::Timeline { .. } | Reply::Why { .. });
        is_query || matches!(reply, Reply::History { .. } | Reply::Refused { .. } | Reply::Conflict)
    };

    if let Output::Reply { reply, .. } = output {
        return is_read_only(reply);
    }
    if let Output::Event(event) = output {
        return event.is_about_disk();
    }

    matches!(
        output,
        Output::Send { message: Message::Heartbeat(_), .. }
            | Output::GateTick { .. }
            | Output::CloseGate { .. }
            | Output::RenewLifetime { .. }
            | Output::WriteLeaseEnd { .. }
            | Output::PetWatchdog { .. }
            | Output::ResetSelf { .. }
            | Output::ProbeAddresses { .. }
            | Output::ProbePeer { .. }
            | Output::ProbeThirdMachines { .. }
            | Output::Plan { .. }
            | Output::ReplyLater { .. }
            | Output::Review(_)
            | Output::SaveOutages(_)
            | Output::Slot { .. }
            | Output::Tiebreaker { .. }
    )
}

/// Returns the input that reports a cancelled start or fence to the controller.
fn cancellation_result(output: Output) -> Option<Input> {
    match action_after_failed_write(output)? {
        BarrierAction::Report(Input::OpFinished(result)) => {
            Some(Input::OpFinished(OpResult { outcome: OpOutcome::Cancelled, ..result }))
        }
        BarrierAction::Report(Input::FenceFinished { id, duration, .. }) => {
            Some(Input::FenceFinished { id, result: Err(WRITE_TOO_SLOW.into()), duration })
        }
        _ => None,
    }
}

/// Decides what happens to an output whose preceding write has failed.
///
/// Messages, starts, fences and announcements are never carried out. Stops, probes and events remain valid. Without
/// them, the disk failure would go unreported and the daemon could not shut down.
fn action_after_failed_write(output: Output) -> Option<BarrierAction> {
    match output {
        // A reply that reports a failure or an unknown outcome promises nothing, so it may be sent.
        Output::Reply { token, reply, .. } if !matches!(*reply, Reply::Failed { .. }) => {
            let help = Some(
                "see `hearth timeline` on another node; free or repair the disk; hearthd then restarts itself".into(),
            );
            let reply = Box::new(Reply::Failed { reason: OUTCOME_UNKNOWN.into(), help });
            Some(BarrierAction::Execute(Output::Reply { token, reply, more: false }))
        }
        Output::StartOp(request) if request.action.activates_resource() => {
            let outcome = OpOutcome::Failed { code: None, message: WRITE_FAILED.into() };
            Some(BarrierAction::Report(Input::OpFinished(OpResult {
                id: request.id,
                outcome,
                duration: Duration::ZERO,
                remark: None,
            })))
        }
        Output::Fence { id, .. } => Some(BarrierAction::Report(Input::FenceFinished {
            id,
            result: Err(WRITE_FAILED.into()),
            duration: Duration::ZERO,
        })),
        Output::Alert { id, .. } => Some(BarrierAction::Report(Input::AlertFinished {
            id,
            result: Err(WRITE_FAILED.into()),
            duration: Duration::ZERO,
        })),
        Output::Send { .. } | Output::Announce { .. } => None,
        other => Some(BarrierAction::Execute(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_types::{FenceId, FenceTask, LinkId, OpAction, OpId, OpRequest, Timestamp};
    use std::sync::Arc;

    fn boot_note(text: &str) -> Output {
        Output::WriteBootNote { text: text.into() }
    }

    fn output_texts(outputs: Vec<BarrierAction>) -> Vec<String> {
        let text = |output| match output {
            BarrierAction::Execute(Output::WriteBootNote { text }) => text.to_string(),
            other => format!("{other:?}"),
        };
        outputs.into_iter().map(text).collect()
    }

    #[test]
    fn r_ledger_3_outputs_wait_for_the_preceding_write_but_lease_updates_do_not() {
        let mut barrier = PersistBarrier::default();
        assert!(barrier.offer(boot_note("before")).is_some());
        barrier.begin_write(1);
        assert!(barrier.offer(boot_note("a")).is_none());
        barrier.begin_write(2);
        assert!(barrier.offer(boot_note("b")).is_none());
        assert!(barrier.offer(Output::WriteLeaseEnd { until: Timestamp(1) }).is_some());
        assert_eq!(output_texts(barrier.release(1, false)), ["a"]);
        assert_eq!(output_texts(barrier.release(2, false)), ["b"]);
        assert!(barrier.offer(boot_note("after")).is_some());
    }

    #[test]
    fn r_ledger_3_only_read_only_replies_bypass_a_pending_write() {
        let mut barrier = PersistBarrier::default();
        barrier.begin_write(1);
        let reply = |reply: Reply| Output::Reply { token: 7, reply: Box::new(reply), more: false };
        assert!(barrier.offer(reply(Reply::Timeline { events: Vec::new(), dropped: 0 })).is_some());
        assert!(barrier.offer(reply(Reply::Refused { reason: String::new(), help: None, quorum: false })).is_some());
        assert!(barrier.offer(reply(Reply::Done { text: String::new(), took_ms: 0, notes: Vec::new() })).is_none());
    }

    fn start_output(id: u64) -> Output {
        let resource = hearth_types::ResourceSpec {
            id: "db".into(),
            class: hearth_types::AgentClass::Heartbeat,
            agent: "db".into(),
            args: Vec::new(),
            kind: hearth_types::ResourceKind::Script,
            exclusive_objects: Default::default(),
            timeouts: Default::default(),
            monitor: None,
            on_stop_fail: hearth_types::OnStopFail::Block,
            probe_before_add: true,
            is_declared_data: false,
        };
        Output::StartOp(OpRequest {
            id: OpId(id),
            action: OpAction::Start,
            resource: Arc::new(resource),
            timeout: Duration::from_secs(1),
            lifetime: None,
            not_after: None,
            options: Default::default(),
        })
    }

    /// Harm: after its state disk has hung, a node mounts a file system that the owner is using again.
    #[test]
    fn r_ledger_3_obsolete_start_is_cancelled_before_release() {
        let mut barrier = PersistBarrier::default();
        barrier.begin_write(1);
        for id in 1..=3 {
            assert!(barrier.offer(start_output(id)).is_none());
        }
        barrier.begin_write(2);
        assert!(barrier.offer(Output::CancelOp(OpId(1))).is_none());
        assert!(barrier.offer(start_output(4)).is_none());
        let is_valid = |output: &Output| !matches!(output, Output::StartOp(request) if request.id == OpId(2));

        let cancelled = barrier.cancel_obsolete_outputs(1, is_valid);
        let cancelled: Vec<u64> = cancelled
            .iter()
            .map(|input| match input {
                Input::OpFinished(OpResult { id, outcome: OpOutcome::Cancelled, .. }) => id.0,
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(cancelled, [1, 2], "the cancelled start and the obsolete start are both removed");
        assert!(
            matches!(&barrier.release(1, false)[..], [BarrierAction::Execute(Output::StartOp(request))] if request.id == OpId(3))
        );
        assert!(barrier.cancel_obsolete_outputs(2, |_| true).is_empty());
        assert_eq!(barrier.release(2, false).len(), 2);
    }

    /// Harm: a node logs nothing for as long as its disk hangs.
    #[test]
    fn r_ledger_3_disk_events_bypass_a_pending_write() {
        let event = |name: &str| {
            Output::Event(crate::Event {
                assignment: None,
                id: crate::EventId(1),
                at: Timestamp(1),
                cause: None,
                severity: crate::Severity::Warning,
                name: name.into(),
                subject: String::new(),
                text: String::new(),
            })
        };

        let mut barrier = PersistBarrier::default();
        barrier.begin_write(1);
        assert!(barrier.offer(event("disk-slow")).is_some());
        assert!(barrier.offer(event("disk-failed")).is_some());
        assert!(barrier.offer(event("group-assigned")).is_none());
    }

    #[test]
    fn r_ledger_3_failed_write_drops_the_outputs_that_depend_on_it() {
        let mut barrier = PersistBarrier::default();
        barrier.begin_write(1);
        let op = |id, action| match start_output(id) {
            Output::StartOp(request) => Output::StartOp(OpRequest { action, ..request }),
            other => other,
        };
        let done = Box::new(Reply::Done { text: String::new(), took_ms: 0, notes: Vec::new() });
        let promise = hearth_wire::Segment {
            from: "a".into(),
            incarnation: hearth_types::Incarnation(1),
            to: "b".into(),
            to_incarnation: hearth_types::Incarnation(2),
            number: 1,
            acknowledged: 0,
            ends_message: true,
            bytes: Vec::new(),
            session: 1,
            to_session: None,
            wants_response: false,
            write_counter: None,
            is_encrypted: None,
        };
        let promise = Message::Segment(Arc::new(promise));
        let device = hearth_config::FenceDevice {
            name: "fence_x".into(),
            program: "/usr/sbin/fence_x".into(),
            kind: hearth_config::FenceKind::Agent,
            user: None,
            barred: Default::default(),
            targets: Default::default(),
            stays_off: false,
            settings: Default::default(),
            params: Vec::new(),
        };
        let (task, timeout) = (FenceTask::Reboot, Duration::from_secs(1));
        let device = Box::new(device);
        let fence = Output::Fence { id: FenceId(3), device, node: "b".into(), task, timeout, last_packet_at: None };

        for output in [
            Output::Send { link: LinkId(0), version: 1, message: promise },
            Output::Announce { resources: Vec::new(), burst: true },
            fence,
            op(1, OpAction::Start),
            op(2, OpAction::Stop),
            op(3, OpAction::Probe),
            Output::Reply { token: 7, reply: done, more: true },
            Output::Halt { reason: String::new() },
        ] {
            assert!(barrier.offer(output).is_none());
        }

        let released = barrier.release(1, true);
        let [
            BarrierAction::Report(Input::FenceFinished { id: FenceId(3), result: Err(_), .. }),
            BarrierAction::Report(Input::OpFinished(OpResult {
                id: OpId(1), outcome: OpOutcome::Failed { .. }, ..
            })),
            BarrierAction::Execute(Output::StartOp(stop)),
            BarrierAction::Execute(Output::StartOp(probe)),
            BarrierAction::Execute(Output::Reply { token: 7, reply, more: false }),
            BarrierAction::Execute(Output::Halt { .. }),
        ] = &released[..]
        else {
            panic!("{released:?}");
        };
        assert_eq!((stop.id, probe.id), (OpId(2), OpId(3)));
        assert!(matches!(&**reply, Reply::Failed { .. }));
    }
}
