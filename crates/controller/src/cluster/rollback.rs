//! A disk that was put back to an older copy (R-LEDGER-3): a snapshot of a virtual machine, a file system rolled back, a
//! backup restored while the daemon was off.
//!
//! Heartbeats and segments state how far the sender's disk has come; nothing leaves before it is durable.  Who knows of
//! more than a run began with takes nothing that it says in the ledger, tells it, and it comes back under a new identity.
//! Among more than two a voter that restarted takes no part in the ledger before the others could have told it so: of those
//! who know and those who do not, the latter may be the first to be heard.

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use hearth_cib::Record;
use hearth_ledger::Relation;
use hearth_membership::PeerView;
use hearth_types::{MessageNumber, NodeName, Timestamp};
use hearth_wire::{Heartbeat, Mark, PeerReport};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};

/// What is known of our own mark and said of those of others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RollbackDetector {
    /// Durable on this disk.
    reached: u64,
    /// What becomes durable with which ticket, oldest first.
    under_way: VecDeque<(u64, u64)>,
    /// This run takes part in the ledger only when the others have had the time to say what they know.
    pub listening: bool,
    /// Peers of which it was told that their disk is older than their word.
    told: BTreeSet<NodeName>,
    /// Why this node has taken a new identity, until it is let in.
    pub forgot: Option<String>,
    /// What others say of messages up to this one is of an identity that this node had before.
    pub named_at: MessageNumber,
}

impl RollbackDetector {
    /// Of a disk that was read up to that mark; `listening`: it may have voted.
    pub(crate) fn new(reached: u64, listening: bool) -> RollbackDetector {
        RollbackDetector { reached, listening, ..RollbackDetector::default() }
    }

    pub(crate) fn will_reach(&mut self, ticket: u64, mark: u64) {
        self.under_way.push_back((ticket, mark));
    }

    /// What everything that is ordered up to now has brought the disk to, once it is durable.
    pub(crate) fn ordered(&self) -> u64 {
        self.under_way.back().map_or(self.reached, |(_, mark)| *mark)
    }

    /// What is durable.
    pub(crate) fn reached(&self) -> u64 {
        self.reached
    }

    /// A write failed: what was ordered never comes to be.
    pub(crate) fn failed(&mut self) {
        self.under_way.clear();
    }

    /// Everything up to that ticket is durable. True if that is further than before.
    pub(crate) fn persisted(&mut self, ticket: u64) -> bool {
        let before = self.reached;
        while let Some((_, mark)) = self.under_way.front().filter(|(under_way, _)| *under_way <= ticket) {
            self.reached = self.reached.max(*mark);
            self.under_way.pop_front();
        }
        self.reached > before
    }
}

impl Cluster {
    /// What this node's heartbeats state of its disk: what is durable and no more, or a write that is lost would look like a
    /// disk that was put back.
    pub(crate) fn own_mark(&self) -> Mark {
        Mark { began: self.ledger.mark_at_start(), reached: self.rollback.reached }
    }

    /// The mark that a peer's disk has forgotten, if it was put back to an older copy. Only where it could vote with what
    /// is left: who went on alone by a permit meanwhile is judged as anybody who did (R-LEDGER-6).
    pub(crate) fn rolled_back_from(&self, peer: &NodeName) -> Option<u64> {
        self.rolled_back_by(self.members.peer(peer)?.last_heartbeat.as_ref()?)
    }

    /// How far the disk of the sender of this heartbeat had come before it was put back; none: it was not.
    pub(crate) fn rolled_back_by(&self, claimed: &Heartbeat) -> Option<u64> {
        let votes_here = || {
            let relation = self.ledger.relation(claimed.epoch.as_ref(), &claimed.lineage);
            matches!(relation, Relation::Same | Relation::Behind)
        };
        let beyond = self.ledger.mark_beyond(claimed.identity, claimed.incarnation, claimed.mark?.began)?;
        (!self.ledger.has_no_epoch() && votes_here()).then_some(beyond)
    }

    /// Says in the reports of peers whose disk has forgotten what it said.
    pub(crate) fn report_marks(&self, reports: &mut [PeerReport]) {
        for report in reports {
            let claimed = self.members.peer(&report.node).and_then(|peer| peer.last_heartbeat.as_ref());
            let claimed = claimed.filter(|claimed| claimed.incarnation == report.incarnation);
            report.beyond = claimed.and_then(|claimed| self.rolled_back_by(claimed));
        }
    }

    /// Every other voter has heard this run, or has been silent for so long that it is late (R-MEM-2).
    fn could_be_told(&self, now: Timestamp) -> bool {
        let warntime = self.config.cluster.timing.warntime;
        let heard_us = |peer: &PeerView| {
            let of_us = |report: &&PeerReport| report.node == self.local && report.incarnation == self.incarnation;
            let report = peer.last_heartbeat.as_ref().and_then(|claimed| claimed.peers.iter().find(of_us));
            // A run that does not count there yet was not judged.
            peer.is_alive() && report.is_some_and(|report| report.age_us < u32::MAX)
        };
        let listened = |name: &NodeName| now.since(self.members.silent_since(name)) >= warntime;
        self.members.peers().all(|(name, peer)| heard_us(peer) || listened(name))
    }

    /// Whether this node only listens: its run is new, or its disk has held up a failover that is contradicted by now.
    pub(crate) fn is_listening(&self) -> bool {
        self.rollback.listening || self.is_contradicted()
    }

    /// One sentence on a peer whose state is older than its word, for status.
    pub(crate) fn rolled_back_reason(&self, peer: &NodeName) -> Option<String> {
        self.rollback.told.contains(peer).then(|| {
            "its saved state is older than the state it reported earlier, so it will rejoin as a new member".to_owned()
        })
    }

    /// What was seen of others is written while the disk has nothing else to do, at the pace of the ledger's clock.
    pub(crate) fn keep_marks(&mut self) {
        if self.rollback.under_way.is_empty() {
            self.ledger.note_marks();
        }
    }

    fn saw_mark(&mut self, claimed: &Heartbeat, reached: u64) {
        let Some(mark) = claimed.mark else { return };
        if self.ledger.mark_beyond(claimed.identity, claimed.incarnation, mark.began).is_none() {
            self.ledger.saw_mark(claimed.identity, claimed.incarnation, reached);
        }
    }

    /// What a segment states: whoever acts on it knows of what it rests on, also if no heartbeat follows.
    pub(crate) fn saw_segment_mark(&mut self, from: &NodeName, reached: u64) {
        if let Some(claimed) = self.members.peer(from).and_then(|peer| peer.last_heartbeat.clone()) {
            self.saw_mark(&claimed, reached);
        }
    }

    /// Tells of whom it is known, and begins to take part when everybody could have been told of us.
    pub(crate) fn judge_rollback(&mut self, fx: &mut Effects, now: Timestamp) {
        if self.rollback.listening && self.could_be_told(now) {
            self.rollback.listening = false;
            let peers: Vec<NodeName> = self.members.peers().map(|(name, _)| name.clone()).collect();
            // What was left unread meanwhile is said again.
            peers.iter().for_each(|peer| self.ledger.reconnected(peer));
        }
        let is_older = |peer: &PeerView| {
            peer.is_alive()
                && peer.last_heartbeat.as_ref().is_some_and(|claimed| self.rolled_back_by(claimed).is_some())
        };
        let older = self.members.peers().filter(|(_, peer)| is_older(peer)).map(|(name, _)| name);
        if older.clone().eq(&self.rollback.told) {
            return;
        }
        let older: BTreeSet<NodeName> = older.cloned().collect();
        for name in older.difference(&self.rollback.told) {
            let text = format!(
                "The state of {name} is older than the state it reported earlier. Was a snapshot or a backup restored? \
                 Its vote is ignored, and it will rejoin as a new member."
            );
            fx.events.record_cause(now, Severity::Error, "node-rolled-back", name, text);
        }
        self.rollback.told = older;
    }

    /// Takes what a fresh heartbeat states of its sender's disk. Says what is wrong with ours by its word; none: nothing.
    pub(crate) fn heed_marks(&mut self, heartbeat: &Heartbeat) -> Option<String> {
        match heartbeat.mark {
            Some(mark) => self.saw_mark(heartbeat, mark.reached),
            None => self.ledger.forget_mark(heartbeat.identity),
        }
        let of_us = |report: &&PeerReport| report.node == self.local && report.incarnation == self.incarnation;
        // Of an identity that was drawn in this run no disk has forgotten anything, unless it is on a copied one, too.
        let named = |report: &&PeerReport| report.heard > self.rollback.named_at;
        let beyond = heartbeat.peers.iter().find(of_us).filter(named).and_then(|report| report.beyond);
        let began = self.ledger.mark_at_start();
        let told = beyond.filter(|beyond| *beyond > began);
        told.map(|beyond| {
            format!(
                "older than the state it reported earlier ({began} writes, but {} has seen {beyond})",
                heartbeat.from
            )
        })
    }

    /// The note in /run knows of more than this disk does: it was put back within one boot, and nobody need be asked.
    pub(crate) fn heed_own_note(&self, beyond: u64) -> String {
        let began = self.ledger.mark_at_start();
        format!("older than the state it has reported since it booted ({began} writes instead of {beyond})")
    }

    /// An epoch that follows ours, and in which a machine of our name votes that this one is not: it lost its disk and was
    /// let in anew since, and this copy is from before that.
    pub(crate) fn is_superseded_by(&self, record: &Record) -> bool {
        let follows = self.ledger.epoch().is_some_and(|epoch| record.lineage.contains(epoch));
        let own = record.voters.iter().find(|voter| voter.name == self.local);
        follows && own.is_some_and(|own| own.identity != self.ledger.identity())
    }

    /// Takes a new identity, because the disk was restored from an older copy.
    pub(crate) fn replace_identity(&mut self, now: Timestamp) {
        self.ledger.take_new_identity();
        self.rollback.named_at = self.members.next_message(now);
        let cause = "its disk was restored from an older copy, so it must rejoin as a new member";
        self.rollback.forgot = Some(cause.to_owned());
    }

    /// Forgets the reasons why this node had no epoch, because one has begun.
    pub(crate) fn on_epoch_began(&mut self) {
        self.forget_given_up();
        self.ledger.set_mismatched_config(None);
        self.rollback.forgot = None;
    }
}
