//! Tracks the health of the state disk: the writes in progress, and writes that are slow or have failed (R-LEDGER-3).

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::event::{DISK_RECOVERED, DISK_SLOW};
use crate::effects::{Effects, refused};
use hearth_api::Reply;
use hearth_cib::MemberState;
use hearth_types::{NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The time that a write may always take, however short `deadtime` is.
const MIN_SLOW_WRITE_TIMEOUT: Duration = Duration::from_millis(100);

/// The writes that are not durable yet, and the resulting state of the disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct PendingWrites {
    /// The ticket and start time of each write, oldest first.
    in_progress: VecDeque<(u64, Timestamp)>,
    /// True if the oldest write is overdue. This node makes no decisions until it completes.
    is_slow: bool,
    /// True if the last completed write was so slow that the outputs that waited for it must be checked again.
    was_slow: bool,
    /// True if a slow write stored the decision to continue without the peer, and there is now evidence that the peer
    /// may be alive.
    failover_contradicted: bool,
    /// True if the driver's test of the state disk is overdue, so that the next write would hang too.
    is_hung: bool,
}

impl Cluster {
    /// Returns how long a write may take before a leader stops leading. The lower limit exists because every disk
    /// occasionally needs tens of milliseconds.
    fn slow_write_timeout(&self) -> Duration {
        self.stale_write_threshold().max(MIN_SLOW_WRITE_TIMEOUT)
    }

    /// Returns the duration of a write after which the outputs that waited for it must be checked again.
    fn stale_write_threshold(&self) -> Duration {
        self.config.cluster.timing.deadtime / 2
    }

    /// Returns when the oldest write in progress will count as slow.
    pub(crate) fn disk_deadline(&self) -> Option<Timestamp> {
        let oldest = self.writes.in_progress.front().filter(|_| !self.writes.is_slow && self.disk_error.is_none())?;
        Some(oldest.1 + self.slow_write_timeout())
    }

    /// Returns true if the last completed write was so slow that the outputs that waited for it must be checked again.
    pub(crate) fn was_last_write_slow(&self) -> bool {
        self.writes.was_slow
    }

    /// Returns true if a slow write is blocking this node, or has delayed a failover until the peer showed a sign of
    /// life again.
    pub(crate) fn is_blocked_by_disk(&self) -> bool {
        self.writes.is_slow || self.writes.failover_contradicted
    }

    /// Returns true if this node must start nothing, because a sign of life contradicts its delayed decision to
    /// continue alone.
    pub(super) fn is_failover_contradicted(&self) -> bool {
        self.writes.failover_contradicted
    }

    /// Returns true if the disk has failed or is slow, so that this node cannot make any durable promise.
    pub(crate) fn cannot_write(&self) -> bool {
        self.disk_error.is_some() || self.writes.is_slow
    }

    /// Returns the refusal for a command while this node cannot write. No promise could be sent (R-LEDGER-3), and a
    /// command that waited for a hung disk would take effect when the operator no longer expects it.
    pub(crate) fn disk_refusal(&self) -> Option<Reply> {
        let slow_refusal = || {
            let reason =
                format!("the state disk of {} is not responding, so this node cannot carry out commands", self.local);
            refused(reason, Some("run the command on another node"), false)
        };
        self.failed_disk_refusal().or_else(|| self.writes.is_slow.then(slow_refusal))
    }

    /// Returns the refusal for a command if the disk has failed permanently.
    pub(crate) fn failed_disk_refusal(&self) -> Option<Reply> {
        let error = self.disk_error.as_ref()?;
        let reason = format!("{} cannot write its state ({error}), so it cannot carry out commands", self.local);
        let help =
            "free or repair its disk, and hearthd there restarts itself; until then run the command on another node";
        Some(refused(reason, Some(help), false))
    }

    /// Returns true if a member reports that it is not active, which means that it cannot write its state. Its
    /// heartbeat must carry its current membership generation, which rules out that it is merely lagging.
    pub(crate) fn peer_cannot_write(&self, name: &NodeName) -> bool {
        let heartbeat =
            self.members.peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        let is_inactive = |heartbeat: &&Arc<Heartbeat>| matches!(heartbeat.status, NodeStatus::Up | NodeStatus::Init);
        let Some(heartbeat) = heartbeat.filter(is_inactive) else { return false };

        let node = self.cluster_state().and_then(|state| state.nodes.get(name));
        node.is_some_and(|node| node.member == MemberState::Admitted && heartbeat.generation == Some(node.generation))
    }

    /// Registers a write that raises the write counter to `write_counter`, and returns its ticket.
    pub(crate) fn begin_write(&mut self, now: Timestamp, write_counter: u64) -> u64 {
        self.ticket += 1;
        self.rollback.on_write_started(self.ticket, write_counter);
        self.writes.in_progress.push_back((self.ticket, now));
        self.ticket
    }

    /// Records whether the driver's test of the disk is overdue. That counts as a slow write, but holds back no output.
    pub(crate) fn set_disk_hung(&mut self, is_hung: bool) {
        self.writes.is_hung = is_hung;
    }

    /// Stops the replicated log after a failed write. Returns true for the first failure.
    pub(crate) fn fail_storage(&mut self, error: String) -> bool {
        self.replica.stop();
        self.rollback.on_write_failed();
        self.forget_proposals();
        self.disk_error.replace(error).is_none()
    }

    /// Updates whether the disk counts as slow, and logs each change.
    pub(crate) fn evaluate_disk(&mut self, fx: &mut Effects, now: Timestamp, epoch_began_at: Timestamp) {
        let (timeout, stale) = (self.slow_write_timeout(), self.stale_write_threshold());
        let durable = self.durable_ticket;
        // The driver combines queued writes and releases all their outputs at once, so the oldest write sets the delay.
        if let Some((_, since)) = self.writes.in_progress.front().copied().filter(|(ticket, _)| *ticket <= durable) {
            self.writes.in_progress.retain(|(ticket, _)| *ticket > durable);
            self.writes.was_slow = now.since(since) >= stale;
            self.writes.failover_contradicted |= self.writes.was_slow && epoch_began_at >= since;
        }
        self.recheck_delayed_failover(fx, now);

        let is_overdue = self.writes.in_progress.front().is_some_and(|(_, since)| now.since(*since) >= timeout);
        let is_slow = is_overdue || self.writes.is_hung;
        if is_slow == self.writes.is_slow || self.disk_error.is_some() {
            return;
        }

        self.writes.is_slow = is_slow;
        // The peers should learn of this at once, so that another node can lead and nothing is assigned to this one.
        fx.heartbeat_now = true;
        let (severity, name, text) = if is_slow {
            let problem = match is_overdue {
                true => format!("A write to the state disk has been pending for {} ms", timeout.as_millis()),
                false => "A test write to the state disk is hanging".to_owned(),
            };
            let text = format!("{problem}. Until it completes, this node cannot start resources or make decisions.");
            (Severity::Warning, DISK_SLOW, text)
        } else {
            (Severity::Info, DISK_RECOVERED, "The state disk is completing writes again.".to_owned())
        };

        // This event has an external cause, and is not the cause of the other events of this input.
        let previous_cause = fx.events.set_cause(None);
        fx.events.note(now, severity, name, self.local.clone(), text);
        fx.events.set_cause(previous_cause);
    }

    /// Checks again that the peer is silent, after a slow write has delayed the decision to continue without it.
    /// Nothing has been started under that decision yet, and nothing will be while the peer shows a sign of life
    /// (R-MEM-6).
    fn recheck_delayed_failover(&mut self, fx: &mut Effects, now: Timestamp) {
        if !self.writes.failover_contradicted {
            return;
        }

        let peer = self.any_pair_peer().filter(|_| self.is_sole_voter());
        let sign = peer.and_then(|peer| self.no_open_path_reason().or_else(|| self.describe_refused_peer(now, &peer)));
        self.writes.failover_contradicted = sign.is_some();
        if let Some(reason) = sign {
            let text = format!("A slow state disk delayed the failover, which is now cancelled: {reason}.");
            let local = self.local.to_string();
            fx.report_problem(now, Severity::Error, "held-up", &local, text);
        }
    }
}
