//! Which epoch this node is in, and whether it may go on without others (protocol sections 5 to 7).
//!
//! | question | file |
//! | --- | --- |
//! | **may this node take over, or resume alone?** | `evidence`, `takeover`; the explanation in `waiting` |
//! | does another machine use an address that this node will add? | `address_probe`; the explanation and the override in `blocking` |
//! | has a lost node of three or more stopped? | `proofs` |
//! | how does it come into an epoch? | `join`, `refused`, `voters` |
//! | two epochs meet: who gives way? | `split_brain`; of three and more `lost_epoch` |
//! | what may it start and keep? | `rights` |
//! | its disk fails: may the other one have everything? | `give_way` |

mod address_probe;
mod blocking;
pub(crate) mod evidence;
pub(crate) mod give_way;
mod join;
mod lost_epoch;
pub(crate) mod proofs;
pub(crate) mod refused;
pub(crate) mod rights;
mod split_brain;
mod takeover;
pub(crate) mod voters;
mod waiting;

use crate::agreement::repeats::Repeats;
use crate::epoch::address_probe::Ask;
use crate::epoch::lost_epoch::LostEpochs;
use crate::epoch::split_brain::{Met, Rival, Split};
use crate::epoch::waiting::Waiting;
use hearth_cib::Entry;
use hearth_ledger::Join;
use hearth_types::{EpochName, Incarnation, NodeName, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Which epoch this node is in, what it would take to go on alone, and who wants to be let in.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct EpochState {
    asks: BTreeMap<ResourceId, Ask>,
    /// Since when the peer is asked whether it is there.
    peer_asked_since: Option<Timestamp>,
    peer_answered: BTreeMap<NodeName, Timestamp>,
    resigned: Option<EpochName>,
    /// Since when the other one of two voters has said that it has no part in this epoch, and what may still run there.
    #[serde(default)]
    still_runs: Option<(Timestamp, Vec<ResourceId>)>,
    /// What this node waits for before it goes on.
    #[serde(default)]
    waiting: Option<Waiting>,
    /// Who was asked to let this node in.
    #[serde(default)]
    asked_to_join: Repeats,
    invited_at: Timestamp,
    /// Voters that were offered an epoch that they had missed.
    #[serde(default)]
    offered: Repeats,
    /// Nodes that take part without a vote, and when they were last handed the record of a new epoch.
    handed: BTreeMap<NodeName, Timestamp>,
    /// Since when an epoch is heard of that follows ours, and in which this node does not vote.
    ahead_since: Option<Timestamp>,
    /// Nodes that want to be let in.
    joins: BTreeMap<NodeName, Join>,
    /// Who has said that it runs nothing, and in which run.
    #[serde(default)]
    idle: BTreeMap<NodeName, Incarnation>,
    /// To which run of the other one of two machines this one, which cannot write, has said that.
    #[serde(default)]
    idle_told: Option<Incarnation>,
    rival: Option<Rival>,
    met: Option<Met>,
    split: Option<Split>,
    /// What the loser of a split ran, while the record does not show it, and when the DC was told. Nothing starts before.
    #[serde(default)]
    untold: Option<(Entry, Timestamp)>,
    /// Of three and more: epochs that voters have forgotten.
    forgotten: LostEpochs,
    /// Of the last split that this node lost, for status.
    overlap: Option<Duration>,
    /// When that was told.
    #[serde(default)]
    overlap_at: Timestamp,
    /// Length of that split for the other side, which asks for it when it lets this node in: no older split is told twice.
    overlap_to_tell: Option<Duration>,
    /// When the current epoch began here.
    epoch_began_at: Timestamp,
    /// Addresses that the driver asks the wire for.
    asked_wire: BTreeSet<ResourceId>,
    /// Peers that it asks whether they are there.
    probed_peers: BTreeSet<NodeName>,
    /// For each node that an operator has confirmed as off, the hardware addresses whose replies for a virtual IP are ignored.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    overruled: BTreeMap<NodeName, BTreeMap<ResourceId, BTreeSet<String>>>,
}

/// Read access for the other parts.
impl EpochState {
    pub(crate) fn asked_wire(&self) -> &BTreeSet<ResourceId> {
        &self.asked_wire
    }

    pub(crate) fn epoch_began_at(&self) -> Timestamp {
        self.epoch_began_at
    }

    pub(crate) fn joins(&self) -> &BTreeMap<NodeName, Join> {
        &self.joins
    }

    pub(crate) fn overlap(&self) -> Option<Duration> {
        self.overlap
    }

    pub(crate) fn overlap_at(&self) -> Timestamp {
        self.overlap_at
    }

    pub(crate) fn peer_asked_since(&self) -> Option<Timestamp> {
        self.peer_asked_since
    }

    pub(crate) fn probed_peers(&self) -> &BTreeSet<NodeName> {
        &self.probed_peers
    }

    pub(crate) fn waiting(&self) -> Option<&Waiting> {
        self.waiting.as_ref()
    }
}

impl EpochState {
    /// In words, what this node waits for.
    pub(crate) fn waits_for(&self) -> Option<&str> {
        self.waiting.as_ref().map(|waiting| waiting.reason.as_str())
    }

    /// ha.cf names that machine no more.
    pub(crate) fn forget_peer(&mut self, node: &NodeName) {
        self.peer_restarted(node);
        self.peer_answered.remove(node);
        self.overruled.remove(node);
        self.handed.remove(node);
        self.forgotten.heard_of.remove(node);
        self.forgotten.strangers.remove(node);
    }

    /// Whether it has said in that run that it runs nothing; it starts nothing before it is let in.
    pub(crate) fn is_idle(&self, node: &NodeName, run: Option<Incarnation>) -> bool {
        run.is_some() && self.idle.get(node).copied() == run
    }

    pub(crate) fn peer_restarted(&mut self, node: &NodeName) {
        self.idle.remove(node);
        self.joins.remove(node);
        self.resigned = None;
        self.still_runs = None;
        self.rival = None;
    }

    /// Whether nobody is to be let in, to go on alone, or to give way.
    pub(crate) fn rests(&self) -> bool {
        self.resigned.is_none()
            && self.waiting.is_none()
            && self.joins.is_empty()
            && self.rival.is_none()
            && self.split.is_none()
            && self.untold.is_none()
            && self.ahead_since.is_none()
            && self.asks.is_empty()
    }

    pub(crate) fn next_deadline(&self, now: Timestamp, silence: Duration) -> Option<Timestamp> {
        let silence = self.asks.values().filter_map(|ask| ask.forgets_at(silence));
        let rival = self.rival.as_ref().and_then(Rival::says_again_at);
        silence.chain(self.waiting.as_ref().and_then(|waiting| waiting.until)).chain(rival).filter(|at| *at > now).min()
    }

    /// Records that an epoch with these voters has begun.
    pub(crate) fn on_epoch_began(&mut self, now: Timestamp, local: &NodeName, voters: &[NodeName]) {
        self.epoch_began_at = now;
        self.joins.retain(|name, _| !voters.contains(name));
        if voters.iter().any(|name| name != local) {
            self.overlap_to_tell = None;
        }
    }

    /// Starts to probe the peers' addresses again, because a new one has become known.
    pub(crate) fn restart_peer_probes(&mut self) {
        self.probed_peers.clear();
    }
}
