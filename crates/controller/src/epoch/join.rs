//! How a node comes into an epoch: the first one, one that others have, and one that followed while it takes part (protocol
//! section 7).

use crate::Severity;
use crate::agreement::message::PeerMessage;
use crate::agreement::{Agreement, REPEAT};
use crate::alerts::alert_alone;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::effects::alert::AlertKind;
use crate::epoch::split_brain::OtherSide;
use crate::epoch::voters::{learners_here, may_found};
use crate::epoch::{EpochState, Waiting};
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_cib::Record;
use hearth_ledger::{Join, LedgerMessage, is_learner_of};
use hearth_types::{NodeName, PermitKind, ResourceId, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus};
use std::time::Duration;

/// For how long a node that lost a split waits for its own stops before it asks to be let in.
pub(super) const SPLIT_TOLD_WITHIN: Duration = Duration::from_secs(2);

impl EpochState {
    /// Founds or rejoins an epoch if this node needs one. Returns false if it is in no condition to act.
    pub(crate) fn seek_epoch(
        &mut self,
        cluster: &mut Cluster,
        resources: &mut Resources,
        lease: &mut Lease,
        fx: &mut Effects,
        now: Timestamp,
    ) -> bool {
        self.waiting = None;
        let is_stopping = cluster.shutdown().is_some() && self.resigned.is_none();
        if is_stopping || cluster.disk_failed().is_some() || lease.is_suspended() {
            return false;
        }
        self.come_back_in(cluster, resources, lease, fx, now);
        self.give_up_empty_epoch(cluster, resources, lease, fx, now);
        if let Some(refusal) = cluster.own_refusal() {
            self.waiting = Some(Waiting::new(refusal));
            return false;
        }
        self.found(cluster, now);
        true
    }

    /// Founds the first epoch with those who are there, if nobody remembers one.
    pub(crate) fn found(&mut self, cluster: &mut Cluster, now: Timestamp) {
        if !cluster.ledger().has_no_epoch() {
            return;
        }
        let reachable: Vec<NodeName> = cluster
            .members()
            .peers()
            .filter(|(name, peer)| peer.is_alive() && !peer.is_cloned() && may_found(cluster, name))
            .filter(|(_, peer)| {
                let claimed = peer.last_heartbeat.as_ref();
                claimed.is_some_and(|claimed| claimed.epoch.is_none() && claimed.digest.0 == cluster.digest().0)
            })
            .map(|(name, _)| name.clone())
            .collect();
        // Where an epoch is heard of, what this machine and others have forgotten is not founded anew beside it.
        self.note_epochs_heard_of(cluster);
        let known = !self.forgotten.heard_of.is_empty();
        if known {
            self.waiting = self.waits_to_be_let_in(cluster).map(Waiting::new);
        }
        if cluster.config().cluster.nodes.len() == 1
            || (!reachable.is_empty() && !known && may_found(cluster, cluster.local()))
        {
            let waited_for = now >= cluster.members().boot_ends() || cluster.members().are_absent_off();
            cluster.ledger_mut().poll_founding(now, &reachable, waited_for);
        }
    }

    /// An end of the epoch without us was decided, though this run does not leave: an earlier run had asked for it, or the
    /// other machine had taken us for gone. Who does not vote of two machines, or is not the machine that the record
    /// knows, takes no part: it asks to be let in.
    pub(crate) fn come_back_in(
        &mut self,
        cluster: &mut Cluster,
        resources: &mut Resources,
        lease: &mut Lease,
        fx: &mut Effects,
        now: Timestamp,
    ) {
        let left_out = !cluster.ledger().has_no_epoch() && !cluster.ledger().takes_part();
        let heard = || cluster.members().peers().find(|(_, peer)| peer.is_alive()).map(|(name, _)| name.clone());
        let Some(peer) = cluster.peer().or_else(|| heard().filter(|_| cluster.is_many())).filter(|_| left_out) else {
            return;
        };
        let text = format!("{peer} continued without this node. This node is now rejoining.");
        fx.events.record_cause(now, Severity::Warning, "left-out", cluster.local().clone(), text);
        let other = OtherSide { peer: &peer, since: now, is_rival: false };
        self.abandon_epoch(cluster, resources, lease, fx, now, other);
        // It was agreed on, so there were no two sides.
        self.split = None;
    }

    /// Asks the DC that this heartbeat names; its sender if that DC is not heard, or there is none.
    pub(super) fn ask_to_join(
        &mut self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        resources: &Resources,
        fx: &mut Effects,
        now: Timestamp,
        heartbeat: &Heartbeat,
    ) {
        cluster.detect_former_membership(fx, now, heartbeat);
        // What this node ran must be known before it is let in: it has probed everything, or says what may run.
        if !resources.shadow_probed() || is_bystander(cluster, heartbeat) {
            return;
        }
        // What the split cost is told with the request; a stop that hangs is not waited for.
        if let Some(split) = self.split.clone() {
            if now.since(split.lost_at) < SPLIT_TOLD_WITHIN {
                return;
            }
            if !split.told {
                let overlap = now.since(split.since);
                self.tell_overlap(cluster, fx, now, &split.peer, overlap);
            }
        }
        let dc = heartbeat.dc.as_ref().filter(|dc| cluster.is_many() && **dc != heartbeat.from);
        let asked = dc.filter(|dc| cluster.members().is_alive(dc)).unwrap_or(&heartbeat.from);
        let is_relayed = dc.is_some_and(|dc| dc != asked);
        // A relayed request could overtake the report that this node is adopting, and the DC would make it stop everything.
        if (is_relayed && cluster.adoptions().is_under_way()) || !self.asked_to_join.take_turn(asked, now) {
            return;
        }
        let may_run: Vec<ResourceId> = resources.held();
        let join = Join {
            identity: cluster.ledger().identity(),
            incarnation: cluster.incarnation(),
            may_run,
            number_seen: cluster.ledger().number_seen(),
            overlap_ms: self.overlap_to_tell.map(|span| span.as_millis() as u64),
            given_up: cluster.ledger().given_up().to_vec(),
        };
        if is_relayed {
            let message = Box::new(PeerMessage::Ledger(Box::new(LedgerMessage::Join(join))));
            let relay = PeerMessage::Relay { origin: cluster.local().clone(), message };
            agreement.send_to(cluster, asked, &relay);
        } else {
            cluster.ledger_mut().ask_to_join(asked, join);
        }
    }

    pub(crate) fn take_join(
        &mut self,
        cluster: &mut Cluster,
        lease: &Lease,
        fx: &mut Effects,
        now: Timestamp,
        from: &NodeName,
        join: Join,
    ) {
        cluster.ledger_mut().saw_number(join.number_seen);
        // Who waited for that word is confirmed by the next heartbeat.
        fx.beat_now |= !lease.confirmed();
        let claimed = cluster.members().peer(from).and_then(|peer| peer.last_heartbeat.as_ref());
        if cluster.rolled_back_from(from).is_some() && claimed.is_some_and(|claimed| claimed.identity == join.identity)
        {
            // It asks as what it was; that it must not be it hears with our heartbeat.
            return;
        }
        if join.may_run.is_empty() {
            self.idle.insert(from.clone(), join.incarnation);
        }
        let Some(record) = cluster.ledger().record() else { return };
        // A stop may never end, and nothing is decided while it has a vote.
        let is_stuck = |(since, _): &(Timestamp, _)| now.since(*since) >= SPLIT_TOLD_WITHIN;
        let has_waited = join.overlap_ms.is_some() || self.still_runs.as_ref().is_some_and(is_stuck);
        let voter = record.voters.iter().find(|voter| voter.name == *from).map(|voter| voter.identity);
        let gave_up = join.given_up.contains(&record.epoch);
        match voter {
            Some(identity) if identity == join.identity && !gave_up && !cluster.is_refused(from) => {
                cluster.ledger_mut().offer(from)
            }
            Some(_) if cluster.is_many() && cluster.other_of_two().as_ref() != Some(from) => {
                _ = self.joins.insert(from.clone(), join)
            }
            Some(_) if !join.may_run.is_empty() && !has_waited => {
                self.still_runs.get_or_insert((now, join.may_run));
            }
            Some(_) => {
                // It is the voter's machine without the voter's state, or with a daemon that had to give it up (R-WIRE-6):
                // its word that it does not vote (section 5).
                if self.resigned.is_none() {
                    let runs =
                        if join.may_run.is_empty() { "is running no resources" } else { "has not stopped everything" };
                    let text = format!("{from} started without the cluster state and {runs}.");
                    fx.events.record_cause(now, Severity::Warning, "resigned", from, text);
                }
                self.resigned = Some(record.epoch.clone());
                self.still_runs.get_or_insert((now, Vec::new())).1 = join.may_run;
            }
            None => {
                if let Some(ms) = join.overlap_ms.filter(|_| !self.joins.contains_key(from)) {
                    let text =
                        format!("Split-brain: {from} reports that both nodes may have served for up to {ms} ms.");
                    fx.events.record_cause(now, Severity::Error, "two-owners-possible", from, text.clone());
                    let overlap = Duration::from_millis(ms);
                    alert_alone(&mut fx.alerts, cluster, now, AlertKind::SplitHealed { overlap }, from, text);
                }
                self.joins.insert(from.clone(), join);
            }
        }
    }

    /// Who is heard again, and was left out by a permit that does not show that it is off: what it runs is not known before
    /// it asks to be let in (R-MEM-8).
    pub(crate) fn not_told_by(&self, cluster: &Cluster) -> Option<NodeName> {
        let may_live = |record: &&Record| record.permit.is_some_and(|permit| permit <= PermitKind::Tiebreaker);
        let record = cluster.ledger().record().filter(may_live)?;
        let mut known =
            cluster.members().peers().filter(|(name, peer)| peer.is_alive() && record.nodes.contains_key(*name));
        known.find_map(|(name, peer)| {
            let claimed = peer.last_heartbeat.as_ref()?;
            let has_told = claimed.status == NodeStatus::Leaving || self.joins.contains_key(name);
            (claimed.epoch.as_ref() != Some(&record.epoch) && !has_told).then(|| name.clone())
        })
    }

    /// Who asked to be let in takes part.
    pub(crate) fn has_joined(&mut self, cluster: &Cluster, heartbeat: &Heartbeat) {
        let is_in = |record: &Record| is_learner_of(record, &heartbeat.from, heartbeat.identity);
        let asked = self.joins.contains_key(&heartbeat.from);
        if asked && cluster.is_many() && cluster.ledger().record().is_some_and(is_in) {
            self.joins.remove(&heartbeat.from);
        }
    }

    /// Whether an epoch in which this node does not vote is waited for: its voters hand it over to who takes part in it.
    pub(crate) fn waits_to_be_handed(&mut self, cluster: &Cluster, now: Timestamp) -> bool {
        let leases = cluster.is_many() && cluster.has_leases();
        let since = *self.ahead_since.get_or_insert(now);
        leases && now.since(since) < cluster.config().cluster.timing.deadtime
    }

    /// An epoch began: the one who led before hands it to everybody who takes part in it without a vote.
    pub(crate) fn hand_over_to_all(&mut self, cluster: &mut Cluster, resources: &Resources, now: Timestamp) {
        self.handed.clear();
        self.ahead_since = None;
        let Some(record) = cluster.ledger().record().filter(|_| resources.last_dc() == Some(cluster.local())) else {
            return;
        };
        let names: Vec<NodeName> = learners_here(cluster, record).map(|(name, _)| name.clone()).collect();
        for name in names {
            cluster.ledger_mut().offer_membership(&name);
            self.handed.insert(name, now);
        }
    }

    /// Hands the record to a node that is heard in an epoch before ours: by any voter, if the one who led has not.
    pub(crate) fn hand_over(&mut self, cluster: &mut Cluster, now: Timestamp, heartbeat: &Heartbeat) {
        let takes_part = |record: &Record| is_learner_of(record, &heartbeat.from, heartbeat.identity);
        if !cluster.is_many() || !cluster.ledger().record().is_some_and(takes_part) {
            return;
        }
        let last = self.handed.get(&heartbeat.from).copied().unwrap_or(self.epoch_began_at);
        if now.since(last) >= REPEAT {
            self.handed.insert(heartbeat.from.clone(), now);
            cluster.ledger_mut().offer_membership(&heartbeat.from);
        }
    }
}

/// Whether the sender has no vote and knows of no DC, while a voter of its epoch is heard: it can let nobody in.
fn is_bystander(cluster: &Cluster, heartbeat: &Heartbeat) -> bool {
    let is_heard = |voter: &NodeName| {
        let said =
            cluster.members().peer(voter).filter(|peer| peer.is_alive()).and_then(|it| it.last_heartbeat.as_ref());
        said.is_some_and(|said| said.epoch == heartbeat.epoch)
    };
    heartbeat.dc.is_none() && !heartbeat.voters.contains(&heartbeat.from) && heartbeat.voters.iter().any(is_heard)
}
