//! What the wire says of addresses that may have to be taken without their old owner's word (R-TAKE-6).

use crate::cluster::Cluster;
use crate::cluster::address_names::names;
use crate::cluster::connectivity::describe_reply;
use crate::cluster::quorum::Protocol;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::epoch::blocking::remedy;
use crate::epoch::proofs::holder_is_late;
use crate::later::is_large;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_cib::MemberState;
use hearth_membership::PeerView;
use hearth_types::{NodeName, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the wire must have been asked before its silence counts (R-TAKE-6).
const ASKS_MIN: u32 = 3;
/// A reply of this age is still taken for the one that the operator has seen in the status.
const RECENT: Duration = Duration::from_secs(1);
/// The most hardware addresses that are remembered for one address. The driver tests no more at a time.
const RESPONDERS_MAX: usize = 8;

/// What the wire said about one address.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Ask {
    count: u32,
    first_at: Timestamp,
    last_at: Timestamp,
    /// The time from which the latest reply counts, and the description of the replies since the last silence.
    answered: Option<(Timestamp, String)>,
    /// The hardware addresses that have replied since the last silence.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    responders: BTreeSet<String>,
    trouble: Option<String>,
    /// People know that it is answered for.
    #[serde(default)]
    told: bool,
}

impl Ask {
    /// When its last answer is too old to count.
    pub(super) fn forgets_at(&self, silence: Duration) -> Option<Timestamp> {
        self.answered.as_ref().map(|(at, _)| *at + silence)
    }

    /// Returns the description of the replies, unless the latest is too old to count.
    pub(super) fn evidence(&self, now: Timestamp, silence: Duration) -> Option<&str> {
        self.answered.as_ref().filter(|(at, _)| now.since(*at) < silence).map(|(_, evidence)| evidence.as_str())
    }

    /// Forgets the replies, and returns their senders.
    pub(super) fn take_responders(&mut self) -> BTreeSet<String> {
        let is_current = self.answered.take().is_some_and(|(at, _)| self.last_at.since(at) < RECENT);
        Some(std::mem::take(&mut self.responders)).filter(|_| is_current).unwrap_or_default()
    }
}

/// Whether the peer has been silent for so long that evidence is gathered (R-TAKE-6): from warntime on.
fn peer_is_late(cluster: &Cluster, now: Timestamp) -> bool {
    match cluster.protocol() {
        // Dozens of nodes that ask for hundreds of addresses would flood the network: who is given one asks then.
        Protocol::Majority => !cluster.record().is_some_and(is_large) && holder_is_late(cluster, now),
        Protocol::Pair(peer) => {
            let silent = now.since(cluster.members().silent_since(peer)) >= cluster.config().cluster.timing.warntime;
            silent || !cluster.members().is_alive(peer)
        }
        Protocol::Single => false,
    }
}

/// The node that may have an address by the record, and whether it is still counted on: then its answer is no news.
fn holder_of<'a>(cluster: &'a Cluster, now: Timestamp, resource: &'a ResourceId) -> Option<(&'a NodeName, bool)> {
    let record = cluster.ledger().record()?;
    let holder = record.active_nodes(resource).find(|node| **node != *cluster.local())?;
    let lost = record.nodes.get(holder).is_none_or(|node| node.member == MemberState::Lost);
    Some((holder, !lost && (cluster.is_many() || !cluster.members().is_dead(holder, now))))
}

/// Whether something may be active on a lost peer that only its silence clears: it is asked until then.
fn waits_for_silence(cluster: &Cluster, peer: &NodeName) -> bool {
    let held_there = || cluster.ledger().record().is_some_and(|record| record.active_on(peer).next().is_some());
    !cluster.members().is_alive(peer) && held_there()
}

impl EpochState {
    /// Keeps the driver asking the wire for what may have to be taken without its old owner's word.
    pub(crate) fn ask_wire(
        &mut self,
        cluster: &Cluster,
        resources: &Resources,
        lease: &Lease,
        fx: &mut Effects,
        now: Timestamp,
    ) {
        self.overruled.retain(|node, _| !cluster.members().is_alive(node));
        // What the disk holds up is judged again when that is back.
        let decided = cluster.ledger().is_sole() && lease.confirmed() && !cluster.is_held_up();
        let late = peer_is_late(cluster, now) && !decided;
        let needed = resources.needs_wire();
        let wanted: Cow<'_, BTreeSet<ResourceId>> = match late {
            true => {
                let held = lease.held_addresses(resources);
                let others = resources.guarded().iter().map(|spec| &spec.id).filter(|id| !held.contains(*id));
                Cow::Owned(needed.iter().chain(others).cloned().collect())
            }
            false => Cow::Borrowed(needed),
        };
        if *wanted != self.asked_wire {
            self.asks.retain(|resource, _| wanted.contains(resource));
            self.asked_wire = wanted.into_owned();
            fx.out.push(Output::AskWire { resources: self.asked_wire.iter().cloned().collect() });
        }
        let silent = cluster.peer().filter(|peer| late || waits_for_silence(cluster, peer));
        // Refused packets count only while their address answers (R-MEM-6).
        let is_refused = |peer: &NodeName| cluster.members().refused_of(peer, now).is_some();
        let peers: BTreeSet<NodeName> =
            silent.or_else(|| cluster.only_other().filter(is_refused)).into_iter().collect();
        if peers != self.probed_peers {
            self.probed_peers.clone_from(&peers);
            self.peer_asked_since = (!peers.is_empty()).then_some(now);
            self.peer_answered.clear();
            let nodes = peers.iter().map(|peer| (peer.clone(), cluster.addresses_to_ask(peer))).collect();
            fx.out.push(Output::ProbePeer { nodes });
        }
    }

    pub(crate) fn take_wire_answer(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        resource: ResourceId,
        (hardware, is_echo): (String, bool),
    ) {
        let claimed = |peer: &PeerView| peer.last_heartbeat.as_ref().is_some_and(|it| names(&it.gated, &resource));
        let gated = cluster.members().peers().any(|(_, peer)| claimed(peer));
        // Three in a row are lost by chance, nine are not, and nothing else shows that the kernel of a frozen machine has it.
        let counts_from = if gated { now } else { now + cluster.silence() * 2 };
        if let Some(ask) = self.asks.get_mut(&resource) {
            // The first description stays, so that the status does not alternate between two kinds of reply.
            let evidence = ask.evidence(now, cluster.silence()).map(str::to_owned).unwrap_or_else(|| {
                ask.responders.clear();
                describe_reply(Some(&hardware), is_echo)
            });
            ask.answered = Some((counts_from, evidence));
            if ask.responders.len() < RESPONDERS_MAX {
                ask.responders.insert(hardware.clone());
            }
        }
        if !cluster.ledger().has_no_epoch() {
            self.tell_answer(cluster, fx, now, &resource, &hardware);
        }
    }

    /// Says once that an address cannot be taken because somebody has it who should not.
    fn tell_answer(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        resource: &ResourceId,
        hardware: &str,
    ) {
        let who = match holder_of(cluster, now, resource) {
            Some((_, true)) => return,
            Some((holder, false)) => format!("{holder}, or another machine ({hardware}), still"),
            None => format!("Another machine ({hardware})"),
        };
        let Some(ask) = self.asks.get_mut(resource).filter(|ask| !ask.told) else { return };
        ask.told = true;
        let text =
            format!("{who} uses the address {resource}, so this node will not start it until the address is free.");
        fx.events.note(now, Severity::Warning, "wire-answered", resource, text);
    }

    /// Fifty times a second, for as long as nobody may take them, the wire is asked for these: only silence that becomes long
    /// enough is news. True if there is any.
    pub(crate) fn take_questions(&mut self, cluster: &mut Cluster, now: Timestamp, resources: &[ResourceId]) -> bool {
        let silence = cluster.silence();
        let before: Vec<_> = resources.iter().map(|resource| self.wire_is_clear(now, resource, silence)).collect();
        self.note_question(cluster, now);
        resources.iter().for_each(|resource| self.asked(now, resource));
        resources.iter().zip(before).any(|(resource, before)| self.wire_is_clear(now, resource, silence) != before)
    }

    fn asked(&mut self, now: Timestamp, resource: &ResourceId) {
        if !self.asked_wire.contains(resource) {
            // It comes late: nobody wants to know any more.
            return;
        }
        let new = Ask { first_at: now, last_at: now, ..Ask::default() };
        let ask = self.asks.entry(resource.clone()).or_insert(new);
        ask.count = ask.count.saturating_add(1);
        ask.last_at = now;
        ask.trouble = None;
    }

    pub(crate) fn trouble(&mut self, resource: &ResourceId, trouble: String) {
        if let Some(ask) = self.asks.get_mut(resource) {
            ask.count = 0;
            ask.trouble = Some(trouble);
        }
    }

    pub(crate) fn peer_answered(&mut self, now: Timestamp, node: &NodeName) {
        self.peer_answered.insert(node.clone(), now);
    }

    /// Whether the wire was asked often enough and is silent; else who answers, if anybody.
    pub(crate) fn wire_is_clear(
        &self,
        now: Timestamp,
        resource: &ResourceId,
        silence: Duration,
    ) -> (bool, Option<String>) {
        let Some(ask) = self.asks.get(resource) else { return (false, None) };
        let evidence = ask.evidence(now, silence);
        let long_enough = ask.count >= ASKS_MIN && ask.last_at.since(ask.first_at) >= silence * 2 / 3;
        (evidence.is_none() && long_enough, evidence.map(str::to_owned).or_else(|| ask.trouble.clone()))
    }

    /// The wire is asked: behind a pause all that is known of its silence begins anew (R-TAKE-6).
    fn note_question(&mut self, cluster: &mut Cluster, now: Timestamp) {
        let silence = cluster.silence();
        if cluster.connectivity_mut().wire.asked(now, silence) {
            for resource in self.asked_wire.clone() {
                self.trouble(&resource, "the address has not been probed recently".to_owned());
            }
        }
    }

    /// What the executor is to be told of the wire for an address: whether it is silent, else who answers; none: it knows.
    pub(crate) fn news_of_wire(
        &self,
        cluster: &Cluster,
        resources: &mut Resources,
        now: Timestamp,
        resource: &ResourceId,
        doubted: Option<&String>,
    ) -> Option<(bool, Option<String>)> {
        if cluster.connectivity().wire.has_just_taken(now, resource) {
            return None;
        }
        let (silent, answered_by) = self.wire_is_clear(now, resource, cluster.silence());
        let has_reply = self.asks.get(resource).is_some_and(|ask| ask.evidence(now, cluster.silence()).is_some());
        let answered_by = answered_by.map(|text| if has_reply { format!("{text}; {}", remedy(cluster)) } else { text });
        let clear = silent && doubted.is_none() && cluster.connectivity().wire.is_asked(now, cluster.silence());
        let mut found = (clear, answered_by.or_else(|| doubted.cloned()));
        // Looked for last: with hundreds of addresses every input would look for each among all.
        let is_told = |found: &(bool, Option<String>)| resources.told_wire().get(resource) == Some(found);
        if !is_told(&found) && resources.guarded().iter().any(|spec| spec.id == *resource && !spec.wire_check) {
            found = (true, None);
        }
        let is_news = !is_told(&found);
        is_news.then(|| {
            resources.note_address_check(resource, found.clone());
            found
        })
    }
}
