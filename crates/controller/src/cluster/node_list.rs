//! The list of nodes: what ha.cf names here against what is agreed (R-JOIN-4, R-LEDGER-4). Each daemon goes
//! over to another list by itself, when it starts or by a reload; the record follows when the files of all
//! machines say the same.

use crate::Severity;
use crate::cluster::Cluster;
use crate::cluster::quorum::Protocol;
use crate::effects::Effects;
use hearth_cib::{Entry, MemberState, Record, VOTERS_MAX};
use hearth_config::Config;
use hearth_ledger::Relation;
use hearth_membership::{Liveness, Params, PeerView};
use hearth_types::{EpochName, Incarnation, NodeName, ResourceId, Timestamp};
use hearth_wire::Heartbeat;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Strangers that are remembered at once: whoever holds the key could make up any number of names.
const STRANGERS_MAX: usize = 8;

/// Who is heard and not named here, and who hears us and does not name us. Nothing follows from either but that people are
/// told: it may be a recording.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Unlisted {
    strangers: BTreeMap<NodeName, Timestamp>,
    not_named_by: BTreeMap<NodeName, Timestamp>,
    /// When this run last went over to another list; zero: it has not.
    pub changed_at: Timestamp,
}

impl Unlisted {
    /// Strangers heard within deadtime, for a heartbeat.
    pub(crate) fn strangers(&self, now: Timestamp, deadtime: Duration) -> Option<Vec<NodeName>> {
        let heard: Vec<NodeName> = within(&self.strangers, now, deadtime).cloned().collect();
        (!heard.is_empty()).then_some(heard)
    }

    /// Whether everybody who is heard names everybody else.
    pub(crate) fn rests(&self, now: Timestamp, deadtime: Duration) -> bool {
        [&self.strangers, &self.not_named_by].iter().all(|heard| within(heard, now, deadtime).next().is_none())
    }
}

fn within(
    heard: &BTreeMap<NodeName, Timestamp>,
    now: Timestamp,
    deadtime: Duration,
) -> impl Iterator<Item = &NodeName> {
    heard.iter().filter(move |(_, at)| now.since(**at) < deadtime).map(|(name, _)| name)
}

/// What membership is made from.
pub(crate) fn member_params(config: &Config, incarnation: Incarnation) -> Params {
    let settings = &config.cluster;
    Params {
        local: settings.local.clone(),
        incarnation,
        peers: settings.nodes.iter().filter(|name| **name != settings.local).cloned().collect(),
        keepalive: settings.timing.keepalive,
        deadtime: settings.timing.deadtime,
        warntime: settings.timing.warntime,
        initdead: settings.timing.initdead,
    }
}

/// The first of the list found; the others are let in.
pub(crate) fn founders(config: &Config) -> Vec<NodeName> {
    config.cluster.nodes.iter().take(VOTERS_MAX).cloned().collect()
}

impl Cluster {
    /// What the files say, for the record: the resources of this node's, and the machines that are agreed, for what one
    /// machine's file alone names nobody else may know.
    pub(crate) fn own_configuration(&self) -> Entry {
        let agreed = self.ledger.record().map(|record| &record.node_order).filter(|order| !order.is_empty());
        self.configuration(agreed.unwrap_or(&self.config.cluster.nodes).clone())
    }

    /// The entry that configures the record with the machines of this node's ha.cf: where the files of all say the same, or nothing is agreed.
    pub(crate) fn whole_configuration(&self) -> Entry {
        self.configuration(self.config.cluster.nodes.clone())
    }

    /// Returns one entry, so that no node acts on the new resources by the old graph.
    fn configuration(&self, nodes: Vec<NodeName>) -> Entry {
        let resources = self.resources_entry(nodes);
        match self.ledger.record().and_then(|record| self.graph_entry(record)) {
            Some(graph) => Entry::Batch(vec![resources, graph]),
            None => resources,
        }
    }

    /// Returns the entry that configures the resources of this node's files on these nodes.
    pub(crate) fn resources_entry(&self, nodes: Vec<NodeName>) -> Entry {
        let mut model = self.config.resources.clone();
        if let Some(record) = self.ledger.record() {
            self.connectivity.scripts.called_as_before(&mut model, &record.model);
        }
        Entry::Configure { model, digest: self.digest.1, nodes }
    }

    /// Returns the voters in the peer's newest heartbeat that ha.cf does not name here.
    pub(crate) fn unlisted_voters(&self, peer: &NodeName) -> Vec<&str> {
        let heartbeat = self.members.peer(peer).and_then(|peer| peer.last_heartbeat.as_ref());
        let voters = heartbeat.into_iter().flat_map(|heartbeat| &heartbeat.voters);
        voters.filter(|name| !self.config.cluster.nodes.contains(name)).map(NodeName::as_str).collect()
    }

    /// Writes down that the other one of two goes by another ha.cf, by its own heartbeat or by that of a stranger that hears
    /// it. This node may be restarted before it is asked to go on alone.
    pub(crate) fn note_other_files(&mut self, heartbeat: &Heartbeat) {
        if heartbeat.digest.0 == self.digest.0 || !self.ledger.has_no_epoch() || heartbeat.from == self.local {
            return;
        }
        let Protocol::Pair(peer) = self.protocol() else { return };
        let mut with = heartbeat.peers.iter().map(|report| &report.node).chain(&heartbeat.voters);
        if heartbeat.from == *peer || with.any(|name| name == peer) {
            self.ledger.set_mismatched_config(Some(self.digest.0));
        }
    }

    /// Returns true if the peer was heard with a ha.cf that differs from the current one here (R-JOIN-2).
    pub(crate) fn peer_had_other_files(&self) -> bool {
        self.ledger.mismatched_config() == Some(self.digest.0)
    }

    /// Of a sole voter: whether every other machine that could have gone on, by what is agreed, is heard, and knows of no epoch
    /// but ours and those before it.
    pub(crate) fn hears_all_behind(&self, record: &Record) -> bool {
        let is_behind = |name: &NodeName| {
            let claimed =
                self.members.peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
            claimed.is_some_and(|claimed| {
                let relation = self.ledger.relation(claimed.epoch.as_ref(), &claimed.lineage);
                matches!(relation, Relation::Same | Relation::Behind) && self.rolled_back_from(name).is_none()
            })
        };
        record.node_order.iter().filter(|node| **node != self.local).all(is_behind)
    }

    /// Since when at the latest this run has heard nothing of a machine and vouched for it no more, because ha.cf does not name
    /// it here: a voter that says nothing of it would leave the others without a majority that counts it as lost (R-LEASE-2).
    pub(crate) fn unlisted_since(&self, name: &NodeName) -> Option<Timestamp> {
        let listed = *name == self.local || self.config.cluster.nodes.contains(name);
        (!listed).then(|| self.unlisted.changed_at.max(self.members.started_at()))
    }

    /// Whether a machine takes part in our epoch, in the run that it is heard in.
    pub(crate) fn is_with_us(&self, record: &Record, name: &NodeName) -> bool {
        let peer = self.members.peer(name).filter(|peer| peer.is_alive() && !peer.is_cloned());
        let claimed = peer.and_then(|peer| peer.last_heartbeat.as_ref());
        let ours = claimed.is_some_and(|claimed| claimed.epoch.as_ref() == self.ledger.epoch());
        ours && record.is_admitted(name)
    }

    /// Why a machine cannot be taken out of the list now. [Its lease would end while it serves, or what it runs would be
    /// started beside it: nobody here would hear it any more.]
    pub(crate) fn objection_to_loss(&self, record: &Record, name: &NodeName) -> Option<String> {
        let liveness = self.members.peer(name).map(|peer| peer.liveness);
        if matches!(liveness, Some(Liveness::Alive | Liveness::OneWay)) {
            return Some(format!(
                "{name} is removed from ha.cf but is still running: first run `hearth stop` there, which moves its \
                 groups away"
            ));
        }
        let known = record.nodes.get(name)?;
        if known.member == MemberState::Admitted {
            return Some(format!(
                "{name} is removed from ha.cf but is still a member: first run `hearth stop` there; if it is dead, \
                 wait until it is declared lost"
            ));
        }
        if known.unclean.is_some() {
            return Some(format!(
                "{name} is removed from ha.cf but is unclean: start it, and run `hearth stop` there when it is clean"
            ));
        }
        let held = record.active_on(name).filter(|id| record.awaits_stop(id, name));
        let held: Vec<&str> = held.map(ResourceId::as_str).collect();
        (!held.is_empty()).then(|| {
            format!(
                "{name} is removed from ha.cf, but {} may still be running there: start the node, run `hearth fence \
                 {name}`, or switch it off and run `hearth node confirm-off {name}`",
                held.join(", ")
            )
        })
    }

    fn stranger_way(&self, name: &NodeName) -> String {
        format!("ha.cf on this node does not list it; stop hearthd there, or run `hearth node add {name}` here")
    }

    fn outcast_way(&self, by: &NodeName) -> String {
        let local = &self.local;
        format!(
            "ha.cf on {by} does not list {local}, which was removed; stop hearthd here, or run `hearth node add \
             {local}` there"
        )
    }

    /// Whoever is heard and does not name us, with the way out; for a node that takes no part.
    pub(crate) fn outcast(&self, now: Timestamp) -> Option<String> {
        let mut by = within(&self.unlisted.not_named_by, now, self.config.cluster.timing.deadtime);
        by.find(|name| !self.members.is_alive(name)).map(|name| self.outcast_way(name))
    }

    /// Who is heard and not named, and who does not name us, for status.
    pub(crate) fn unlisted_notes(&self, now: Timestamp) -> Vec<String> {
        let deadtime = self.config.cluster.timing.deadtime;
        let here = within(&self.unlisted.strangers, now, deadtime)
            .map(|name| format!("{name} sends heartbeats but is not a member: {}.", self.stranger_way(name)));
        let there = within(&self.unlisted.not_named_by, now, deadtime)
            .filter(|name| !self.members.is_alive(name))
            .map(|name| format!("{name} ignores this node: {}.", self.outcast_way(name)));
        here.chain(there).collect()
    }

    /// Machines that ha.cf names here and nothing agreed does, and the other way round.
    fn list_differs<'a>(&'a self, record: Option<&'a Record>) -> Option<(Vec<&'a str>, Vec<&'a str>)> {
        let agreed = &record.filter(|record| !record.node_order.is_empty())?.node_order;
        let named = &self.config.cluster.nodes;
        if agreed == named {
            return None;
        }
        let new: Vec<&str> = named.iter().filter(|name| !agreed.contains(name)).map(NodeName::as_str).collect();
        let gone: Vec<&str> = agreed.iter().filter(|name| !named.contains(name)).map(NodeName::as_str).collect();
        (!new.is_empty() || !gone.is_empty()).then_some((new, gone))
    }

    /// Whether ha.cf names here what a record does not, or not what it does. The DC asks that of the record that is coming, or
    /// it would propose the same again until it is decided.
    pub(crate) fn names_others(&self, record: &Record) -> bool {
        self.list_differs(Some(record)).is_some()
    }

    /// The difference for people, with the way out.
    pub(crate) fn list_note(&self) -> Option<String> {
        let (new, gone) = self.list_differs(self.ledger.record())?;
        if gone.is_empty() {
            let is_pair = self.other_of_two().is_some();
            let risk = if is_pair { " Until it joins, this node will not take over." } else { "" };
            return Some(format!(
                "{} is in ha.cf here, but not a member yet.{risk} Make ha.cf the same on every node, run `hearth reload` on \
                 each, and start hearthd on all of them. If the name is a mistake, remove it and run `hearth reload`.",
                new.join(", ")
            ));
        }
        Some(format!(
            "{0} is missing from ha.cf on this node, but is still a voting member, so a failover may fail without it. \
             Add it to ha.cf again, or remove it with `hearth node remove`.",
            gone.join(", ")
        ))
    }

    /// Where a script lies is part of the digest, and who lacks it cannot know: as soon as one machine does, all state the
    /// digest without that, or the same files would pass for different ones (R-JOIN-4).
    pub(crate) fn state_files_alike(&mut self) {
        let anywhere = self.connectivity.scripts.anywhere;
        if self.digest.1 == anywhere {
            return;
        }
        let by_record = self.ledger.record().is_some_and(|record| record.digest == anywhere);
        let is_said =
            |peer: &PeerView| peer.last_heartbeat.as_ref().is_some_and(|claimed| claimed.digest.1 == anywhere);
        let by_peer = self.members.peers().any(|(_, peer)| is_said(peer));
        if !self.connectivity.scripts.lacking().is_empty() || by_record || by_peer {
            self.connectivity.scripts.says_anywhere = true;
            self.digest.1 = anywhere;
        }
    }

    /// A heartbeat of a machine that no line here names, or of one that says so of us: a machine that was taken out and came
    /// back with its old files, or one that was never added.
    pub(crate) fn note_unlisted(&mut self, fx: &mut Effects, now: Timestamp, heartbeat: &Heartbeat, is_listed: bool) {
        let (from, deadtime) = (&heartbeat.from, self.config.cluster.timing.deadtime);
        let known = |heard: &BTreeMap<NodeName, Timestamp>| within(heard, now, deadtime).any(|name| name == from);
        if *from == self.local {
            return;
        }
        if !is_listed {
            let room = self.unlisted.strangers.contains_key(from) || self.unlisted.strangers.len() < STRANGERS_MAX;
            if !known(&self.unlisted.strangers) && room {
                let text = format!("{from} sends heartbeats but is not a member: {}.", self.stranger_way(from));
                fx.events.record_cause(now, Severity::Warning, "node-not-listed", from, text);
                fx.beat_now = true;
            }
            self.unlisted.strangers.retain(|_, at| now.since(*at) < deadtime);
            if self.unlisted.strangers.len() < STRANGERS_MAX || self.unlisted.strangers.contains_key(from) {
                self.unlisted.strangers.insert(from.clone(), now);
            }
            return;
        }
        if heartbeat.strangers.as_ref().is_some_and(|strangers| strangers.contains(&self.local)) {
            if !known(&self.unlisted.not_named_by) {
                let text = format!("This node is not a member of the cluster of {from}: {}.", self.outcast_way(from));
                fx.events.record_cause(now, Severity::Error, "not-listed", self.local.clone(), text);
            }
            self.unlisted.not_named_by.insert(from.clone(), now);
        }
    }

    /// The record of a node that has no epoch: the resources of its own files, none of them wanted.
    pub(crate) fn empty_shadow(&self) -> Option<Record> {
        let name = EpochName { number: 0, founder: self.local.clone(), nonce: 0 };
        let mut record = Record::found(name, Vec::new());
        let index = record.applied.next();
        record.apply(index, &self.resources_entry(self.config.cluster.nodes.clone())).ok()?;
        Some(record)
    }
}
