//! Manages this node's epoch, and decides whether it may continue without other nodes (protocol sections 5 to 7).
//!
//! | question | file |
//! | --- | --- |
//! | **May this node take over, or resume alone?** | `evidence`, `takeover`; the explanation is in `waiting` |
//! | May a node that has booted use data? | `data` |
//! | May a minority continue, or a majority take over without fencing? | `survivor` |
//! | Does another host use an address that this node will add? | `address_probe`; explanation and override in `blocking` |
//! | Has a lost node of a cluster of three or more stopped? | `proofs` |
//! | How does a node join an epoch? | `join`, `refused`, `voters` |
//! | Which of two diverged epochs wins? | `offer`, `split_brain`; with three or more nodes, `lost_epoch` |
//! | What may this node start and keep? | `rights` |
//! | May the peer take over because this node's disk has failed? | `resign` |

mod address_probe;
mod blocking;
pub(crate) mod data;
pub(crate) mod evidence;
mod join;
mod lost_epoch;
mod offer;
pub(crate) mod proofs;
pub(crate) mod refused;
pub(crate) mod resign;
pub(crate) mod rights;
mod split_brain;
pub(crate) mod survivor;
mod takeover;
pub(crate) mod voters;
pub(crate) mod waiting;

use crate::agreement::retries::RetryTimers;
use crate::epoch::address_probe::AddressProbe;
use crate::epoch::lost_epoch::LostEpochs;
use crate::epoch::split_brain::{EpochComparison, LostSplit, SplitReport};
use crate::epoch::waiting::WaitCondition;
use hearth_cib::Entry;
use hearth_ledger::JoinRequest;
use hearth_types::{EpochName, Incarnation, NodeName, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The state of takeover decisions, joins and diverged epochs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct EpochState {
    address_probes: BTreeMap<ResourceId, AddressProbe>,
    /// The time since which the peer's host addresses have been probed.
    peer_probed_since: Option<Timestamp>,
    peer_replied_at: BTreeMap<NodeName, Timestamp>,
    /// The epoch in which the peer has given up its vote.
    peer_resigned_epoch: Option<EpochName>,
    /// The time since which the peer voter has reported that it has left this epoch, and the resources that may still
    /// be running on that peer.
    peer_still_running: Option<(Timestamp, Vec<ResourceId>)>,
    /// The condition that this node is waiting for before it continues.
    wait_condition: Option<WaitCondition>,
    /// The retransmission timers of this node's join requests.
    join_retries: RetryTimers,
    invited_at: Timestamp,
    /// The retransmission timers of offers to voters that have missed an epoch.
    epoch_offers: RetryTimers,
    /// The members without a vote, and when each was last sent the cluster state of a new epoch.
    snapshots_sent: BTreeMap<NodeName, Timestamp>,
    /// The time since which a peer has reported a successor of the local epoch, in which this node has no vote.
    newer_epoch_seen_since: Option<Timestamp>,
    /// The nodes that have asked to join.
    join_requests: BTreeMap<NodeName, JoinRequest>,
    /// The peers that are trying to found an epoch with release 0.4.0.
    older_founders: BTreeSet<NodeName>,
    /// The nodes that have reported that they run nothing, with the incarnation that reported it.
    idle_nodes: BTreeMap<NodeName, Incarnation>,
    /// The incarnation of the peer that has been notified that this node runs no resources. Used by a node of a pair
    /// that cannot write its state.
    idle_reported_to: Option<Incarnation>,
    /// The comparison with a diverged epoch that is in progress.
    epoch_comparison: Option<EpochComparison>,
    split_report: Option<SplitReport>,
    /// The split-brain in which this node's epoch was abandoned. It is kept until the local resources have stopped.
    lost_split: Option<LostSplit>,
    /// The log entry that lists the resources on the losing side of a split-brain, and when it was sent to the DC. No
    /// resource starts until the cluster state shows the entry.
    unrecorded_split: Option<(Entry, Timestamp)>,
    /// The epochs whose voters have lost their state, in a cluster of three or more.
    lost_epochs: LostEpochs,
    /// The overlap of the last split-brain of this node: the time for which resources may have run on both
    /// sides. The status shows it.
    split_overlap: Option<Duration>,
    /// The time at which `overlap` was reported.
    overlap_reported_at: Timestamp,
    /// The split-brain overlap (the time with two possible owners) that this node sends to the winning side in its join
    /// request. It is cleared once this node is admitted, so that no split is reported twice.
    overlap_to_report: Option<Duration>,
    /// The time at which the current epoch began on this node.
    epoch_began_at: Timestamp,
    /// The virtual IPs that the driver is probing.
    probed_addresses: BTreeSet<ResourceId>,
    /// The peers whose own addresses the driver is probing.
    probed_peers: BTreeSet<NodeName>,
    /// For each node that an operator has confirmed as off, the hardware addresses whose replies for a virtual IP are ignored.
    ignored_responders: BTreeMap<NodeName, BTreeMap<ResourceId, BTreeSet<String>>>,
}

/// Getters for the other modules of the controller.
impl EpochState {
    pub(crate) fn probed_addresses(&self) -> &BTreeSet<ResourceId> {
        &self.probed_addresses
    }

    pub(crate) fn epoch_began_at(&self) -> Timestamp {
        self.epoch_began_at
    }

    pub(crate) fn join_requests(&self) -> &BTreeMap<NodeName, JoinRequest> {
        &self.join_requests
    }

    pub(crate) fn split_overlap(&self) -> Option<Duration> {
        self.split_overlap
    }

    pub(crate) fn overlap_reported_at(&self) -> Timestamp {
        self.overlap_reported_at
    }

    pub(crate) fn peer_probed_since(&self) -> Option<Timestamp> {
        self.peer_probed_since
    }

    pub(crate) fn probed_peers(&self) -> &BTreeSet<NodeName> {
        &self.probed_peers
    }

    pub(crate) fn wait_condition(&self) -> Option<&WaitCondition> {
        self.wait_condition.as_ref()
    }
}

impl EpochState {
    /// Returns a description of what this node is waiting for.
    pub(crate) fn wait_reason(&self) -> Option<&str> {
        self.wait_condition.as_ref().map(|waiting| waiting.reason.as_str())
    }

    /// Forgets a node that has been removed from `ha.cf`.
    pub(crate) fn forget_peer(&mut self, node: &NodeName) {
        self.handle_peer_restart(node);
        self.peer_replied_at.remove(node);
        self.ignored_responders.remove(node);
        self.snapshots_sent.remove(node);
        self.lost_epochs.reported_epochs.remove(node);
        self.lost_epochs.diverged_nodes.remove(node);
    }

    /// Returns true if this incarnation of `node` has reported that it runs nothing. It starts nothing until it is
    /// admitted.
    pub(crate) fn has_reported_idle(&self, node: &NodeName, incarnation: Option<Incarnation>) -> bool {
        incarnation.is_some() && self.idle_nodes.get(node).copied() == incarnation
    }

    pub(crate) fn handle_peer_restart(&mut self, node: &NodeName) {
        self.idle_nodes.remove(node);
        self.older_founders.remove(node);
        self.join_requests.remove(node);
        self.peer_resigned_epoch = None;
        self.peer_still_running = None;
        self.epoch_comparison = None;
    }

    /// Returns true if no join, takeover, split or address probe is in progress.
    pub(crate) fn is_settled(&self) -> bool {
        self.peer_resigned_epoch.is_none()
            && self.wait_condition.is_none()
            && self.join_requests.is_empty()
            && self.epoch_comparison.is_none()
            && self.lost_split.is_none()
            && self.unrecorded_split.is_none()
            && self.newer_epoch_seen_since.is_none()
            && self.address_probes.is_empty()
    }

    pub(crate) fn next_deadline(&self, now: Timestamp, quiet_period: Duration) -> Option<Timestamp> {
        let probes = self.address_probes.values().filter_map(|probe| probe.reply_expires_at(quiet_period));
        let comparison = self.epoch_comparison.as_ref().and_then(EpochComparison::resend_at);
        probes
            .chain(self.wait_condition.as_ref().and_then(|waiting| waiting.until))
            .chain(comparison)
            .filter(|at| *at > now)
            .min()
    }

    /// Records that an epoch with these voters has begun.
    pub(crate) fn on_epoch_began(&mut self, now: Timestamp, local: &NodeName, voters: &[NodeName]) {
        self.epoch_began_at = now;
        self.join_requests.retain(|name, _| !voters.contains(name));
        if voters.iter().any(|name| name != local) {
            self.overlap_to_report = None;
        }
    }

    /// Starts to probe the peers' addresses again, because a new one has become known.
    pub(crate) fn restart_peer_probes(&mut self) {
        self.probed_peers.clear();
    }
}
