//! The disk below the node's state (R-LEDGER-3): which writes are under way, one that takes too long, one that failed.

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::event::{DISK_SLOW, DISK_WELL};
use crate::effects::{Effects, refused};
use hearth_cib::MemberState;
use hearth_control::Reply;
use hearth_types::{NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// For so long a write may take, however short deadtime is.
const ORDINARY: Duration = Duration::from_millis(100);

/// Writes that are not durable yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Writes {
    /// Their tickets, and since when; oldest first.
    under_way: VecDeque<(u64, Timestamp)>,
    /// The oldest takes so long that this node decides nothing until it is done.
    slow: bool,
    /// The newest that is done took so long: what it has held back is judged again.
    #[serde(default)]
    was_slow: bool,
    /// It was the one by which this node goes on alone, and by now something shows that the other one lives.
    #[serde(default)]
    contradicted: bool,
    /// The driver's test of the disk is overdue, so the next write would hang too.
    #[serde(default)]
    is_hung: bool,
}

impl Cluster {
    /// How long a write may take before a leader stops acting as one. Any disk needs some ten milliseconds now and then.
    fn patience_with_disk(&self) -> Duration {
        self.stale_after().max(ORDINARY)
    }

    /// When what a write has held back is judged again.
    fn stale_after(&self) -> Duration {
        self.config.cluster.timing.deadtime / 2
    }

    /// When a write under way begins to take too long.
    pub(crate) fn disk_deadline(&self) -> Option<Timestamp> {
        let oldest = self.writes.under_way.front().filter(|_| !self.writes.slow && self.disk_failed.is_none())?;
        Some(oldest.1 + self.patience_with_disk())
    }

    /// Whether the newest write that is done took so long that what it has held back is judged again.
    pub(crate) fn was_held_up(&self) -> bool {
        self.writes.was_slow
    }

    /// Whether the disk keeps this node from what it has decided, or has done so for too long.
    pub(crate) fn is_held_up(&self) -> bool {
        self.writes.slow || self.writes.contradicted
    }

    /// Whether this node may start nothing, because what it would start by is contradicted.
    pub(crate) fn is_contradicted(&self) -> bool {
        self.writes.contradicted
    }

    /// Whether this node can promise nothing now, because it cannot write it down.
    pub(crate) fn cannot_write(&self) -> bool {
        self.disk_failed.is_some() || self.writes.slow
    }

    /// What an order is told while this node writes nothing: nothing that it would promise could leave it (R-LEDGER-3), and
    /// what waits for a disk that hangs would be done when nobody expects it any more.
    pub(crate) fn refused_by_disk(&self) -> Option<Reply> {
        let slow = || {
            let reason =
                format!("the state disk of {} is not responding, so this node cannot carry out commands", self.local);
            refused(reason, Some("run the command on another node"), false)
        };
        self.refused_by_failed_disk().or_else(|| self.writes.slow.then(slow))
    }

    /// The answer to an order that cannot be written down because the disk has failed, now or later; none: it has not.
    pub(crate) fn refused_by_failed_disk(&self) -> Option<Reply> {
        let error = self.disk_failed.as_ref()?;
        let reason = format!("{} cannot write its state ({error}), so it cannot carry out commands", self.local);
        let help =
            "free or repair its disk, and hearthd there restarts itself; until then run the command on another node";
        Some(refused(reason, Some(help), false))
    }

    /// Whether a node that is a member by the record says that it takes no part: it cannot write what it would promise. It
    /// speaks of the admission that it has here, so it is not behind.
    pub(crate) fn says_it_cannot_write(&self, name: &NodeName) -> bool {
        let claimed =
            self.members.peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        let takes_no_part = |claimed: &&Arc<Heartbeat>| matches!(claimed.status, NodeStatus::Up | NodeStatus::Init);
        let Some(claimed) = claimed.filter(takes_no_part) else { return false };
        let known = self.ledger.record().and_then(|record| record.nodes.get(name));
        known.is_some_and(|known| known.member == MemberState::Admitted && claimed.admission == Some(known.admission))
    }

    /// Registers a write that brings the disk to `mark`, and returns its ticket.
    pub(crate) fn begin_write(&mut self, now: Timestamp, mark: u64) -> u64 {
        self.ticket += 1;
        self.rollback.will_reach(self.ticket, mark);
        self.writes.under_way.push_back((self.ticket, now));
        self.ticket
    }

    /// Records whether the driver's test of the disk is overdue. That counts as a slow write, but holds back no output.
    pub(crate) fn set_disk_hung(&mut self, is_hung: bool) {
        self.writes.is_hung = is_hung;
    }

    /// Stops the ledger after a failed write. Returns true for the first failure.
    pub(crate) fn fail_storage(&mut self, error: String) -> bool {
        self.ledger.stop();
        self.rollback.failed();
        self.forget_proposals();
        self.disk_failed.replace(error).is_none()
    }

    /// Says when the disk begins to hold this node up, and when that is over.
    pub(crate) fn judge_disk(&mut self, fx: &mut Effects, now: Timestamp, epoch_began_at: Timestamp) {
        let (patience, stale) = (self.patience_with_disk(), self.stale_after());
        let durable = self.durable_ticket;
        while let Some((_, since)) = self.writes.under_way.front().copied().filter(|(ticket, _)| *ticket <= durable) {
            self.writes.under_way.pop_front();
            self.writes.was_slow = now.since(since) >= stale;
            self.writes.contradicted |= self.writes.was_slow && epoch_began_at >= since;
        }
        self.heed_contradiction(fx, now);
        let is_overdue = self.writes.under_way.front().is_some_and(|(_, since)| now.since(*since) >= patience);
        let late = is_overdue || self.writes.is_hung;
        if late == self.writes.slow || self.disk_failed.is_some() {
            return;
        }
        self.writes.slow = late;
        // Who has to decide instead, and who is to get nothing, should know it at once.
        fx.beat_now = true;
        let (name, severity, text) = if late {
            let problem = match is_overdue {
                true => format!("A write to the state disk has been pending for {} ms", patience.as_millis()),
                false => "A test write to the state disk is hanging".to_owned(),
            };
            let text = format!("{problem}. Until it completes, this node cannot start resources or make decisions.");
            (DISK_SLOW, Severity::Warning, text)
        } else {
            (DISK_WELL, Severity::Info, "The state disk is completing writes again.".to_owned())
        };
        // It comes from outside, and nothing that this input brings follows from it.
        let before = fx.events.set_cause(None);
        fx.events.note(now, severity, name, self.local.clone(), text);
        fx.events.set_cause(before);
    }

    /// Who went on alone, and could write that down only much later, looks again whether the other one is silent: nothing has
    /// been started by that yet, and nothing is while something shows that it lives (R-MEM-6).
    fn heed_contradiction(&mut self, fx: &mut Effects, now: Timestamp) {
        if !self.writes.contradicted {
            return;
        }
        let other = self.only_other().filter(|_| self.ledger.is_sole());
        let sign = other.and_then(|other| self.deaf_because().or_else(|| self.refused_words(now, &other)));
        self.writes.contradicted = sign.is_some();
        if let Some(why) = sign {
            let text = format!("A slow state disk delayed the failover, which is now cancelled: {why}.");
            let local = self.local.to_string();
            fx.problem(now, Severity::Error, "held-up", &local, text);
        }
    }
}
