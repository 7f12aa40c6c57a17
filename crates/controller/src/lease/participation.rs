//! How far a run goes by what it knows to be agreed: a new one, and one that stood still, listen first (R-LEASE-5, R-MEM-5).

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::effects::event::{PAUSED, RESUMED};
use crate::lease::Lease;
use crate::lease::rules::LeaseTerm;
use hearth_cib::Record;
use hearth_ledger::Relation;
use hearth_types::{MessageNumber, Timestamp};
use hearth_wire::Heartbeat;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How far this run goes by what it knows to be agreed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Participation {
    /// Nothing but its own disk says that it is current: it keeps what it may, and starts nothing (R-LEASE-5).
    Unconfirmed,
    /// It did not run, or had no carrier, for longer than a lease: it listens before it does anything new (R-MEM-5).
    Listening,
    /// It knows what is decided.
    Full,
}

/// An own pause that is not over yet (R-MEM-5).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Suspension {
    pub since: Timestamp,
    /// A packet counts if its sender heard a message above this one, made after the pause.
    number: MessageNumber,
}

/// Whether a peer is heard whose epoch does not lead to ours, or whose run has not said yet where it stands: who goes on
/// is settled first, or two would serve.
pub(super) fn hears_another_line(cluster: &Cluster) -> bool {
    let mut heard = cluster.members().peers().map(|(_, peer)| peer).filter(|peer| peer.is_heard());
    heard.any(|peer| {
        let said = peer.last_heartbeat.as_ref().filter(|claimed| Some(claimed.incarnation) == peer.incarnation);
        let relation = said.map(|claimed| cluster.ledger().relation(claimed.epoch.as_ref(), &claimed.lineage));
        matches!(relation, None | Some(Relation::Ahead | Relation::Rival))
    })
}

/// A sole voter that, as it persisted, has not heard the other machine since it went on alone (R-MEM-8).
pub(crate) fn may_resume_alone(cluster: &Cluster) -> bool {
    cluster.ledger().is_sole() && !cluster.ledger().has_heard_peer()
}

impl Lease {
    /// Whether heartbeats ask to be answered at once: the lease is past half, or there is none, or nothing is known yet
    /// (R-MEM-1). Where that stays so, two would ask each other for ever, as fast as the wire carries it.
    pub(super) fn wants_answer(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let (timing, record) = (&cluster.config().cluster.timing, cluster.record());
        let past_half = matches!(self.term, LeaseTerm::Until(end) if end.since(now) < cluster.lease() / 2);
        let lacks_lease = record.is_some_and(Record::has_leases) && !self.term.holds(now);
        let since = self.suspended.map_or(self.news_at, |suspension| suspension.since.max(self.news_at));
        past_half
            || (now.since(since) < timing.deadtime && (lacks_lease || self.participation() != Participation::Full))
    }

    /// Whether this node may act, as far as that hangs on what it knows.
    pub(crate) fn participation(&self) -> Participation {
        match (self.confirmed, self.suspended) {
            (false, _) => Participation::Unconfirmed,
            (true, Some(_)) => Participation::Listening,
            (true, None) => Participation::Full,
        }
    }

    /// Whether a voter said within `span` that what this node knows is current (R-LEASE-5).
    pub(crate) fn is_current(&self, now: Timestamp, span: Duration) -> bool {
        now.since(self.current_at) <= span
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    pub(super) fn resume(&mut self, cluster: &Cluster, fx: &mut Effects, now: Timestamp, why: &str) {
        if self.suspended.take().is_some() {
            fx.events.note(
                now,
                Severity::Info,
                RESUMED,
                cluster.local().clone(),
                format!("This node is resuming normal operation: {why}."),
            );
            self.next_tick_at = now;
            fx.announce_burst = true;
        }
    }

    /// A heartbeat may show that what this node knows is current (R-LEASE-5, R-MEM-5).
    pub(crate) fn confirm(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        heartbeat: &Heartbeat,
        relation: Relation,
    ) {
        let Some(record) = cluster.ledger().record() else { return };
        // Who has forgotten what was decided confirms nothing (R-LEDGER-3).
        let alive = cluster.members().is_alive(&heartbeat.from) && cluster.rolled_back_from(&heartbeat.from).is_none();
        if alive && heartbeat.epoch.as_ref() == Some(&record.epoch) {
            self.last_together = Some(now);
        }
        let current = match relation {
            Relation::Same if heartbeat.epoch.as_ref() == Some(&record.epoch) => heartbeat.decided <= record.applied,
            // Its word that it knows no newer epoch than ours.
            Relation::Same | Relation::Behind => cluster.ledger().is_sole(),
            Relation::Ahead | Relation::Rival => false,
        };
        // Only a voter knows what is decided; beside a sole one, all others that could have gone on.
        let votes = !cluster.is_many()
            || record.voters.iter().any(|voter| voter.name == heartbeat.from)
            || (cluster.ledger().is_sole() && cluster.hears_all_behind(record));
        if !alive || !current || !votes || !cluster.ledger().takes_part() {
            return;
        }
        self.current_at = now;
        self.doubts = false;
        if !self.confirmed {
            self.set_confirmed();
            let text = format!("{} has confirmed this node's cluster state.", heartbeat.from);
            fx.events.note(now, Severity::Info, "confirmed", cluster.local().clone(), text);
            fx.record_changed = true;
        }
        let heard = heartbeat.peers.iter().find(|report| report.node == *cluster.local()).map(|report| report.heard);
        if self.suspended.is_some_and(|suspension| heard.is_some_and(|heard| heard > suspension.number)) {
            self.resume(cluster, fx, now, &format!("{} has the same cluster state", heartbeat.from));
        }
    }

    /// This node did not run for longer than a lease (R-MEM-5).
    pub(crate) fn paused(&mut self, cluster: &mut Cluster, fx: &mut Effects, now: Timestamp, gap: Duration) {
        let text = format!(
            "This node was frozen for {} ms: it will start nothing until it has contact with the cluster again.",
            gap.as_millis()
        );
        fx.events.record_cause(now, Severity::Warning, PAUSED, cluster.local().clone(), text);
        self.suspend(cluster, fx, now);
        cluster.schedule_keepalive(now);
    }

    /// From now on nothing is started, repaired or announced before the current epoch was heard, or deadtime has passed.
    pub(super) fn suspend(&mut self, cluster: &mut Cluster, fx: &mut Effects, now: Timestamp) {
        let number = cluster.members_mut().next_message(now);
        self.suspended = Some(Suspension { since: now, number });
        fx.beat_now = true;
    }

    /// The longest that the other side can have gone on without us: since it was last known to be with us, and as long as
    /// this run lasts if it never was.
    pub(crate) fn split_bound(&self, cluster: &Cluster, now: Timestamp) -> Duration {
        now.since(self.last_together.unwrap_or(cluster.members().started_at()))
    }

    /// Records that this node's cluster state is current. Nothing else sets that after the start.
    pub(crate) fn set_confirmed(&mut self) {
        self.confirmed = true;
    }

    /// Records that this node has given up its epoch.
    pub(crate) fn revoke_confirmation(&mut self, now: Timestamp) {
        (self.confirmed, self.news_at) = (false, now);
    }

    /// Records a change among the peers, after which heartbeats request an immediate answer.
    pub(crate) fn note_peer_change(&mut self, now: Timestamp) {
        self.news_at = now;
    }
}
