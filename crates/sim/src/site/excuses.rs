//! The situations that currently permit two owners. [`crate::excuse`] updates them.

use crate::layout::Layout;
use hearth_types::{EpochName, Incarnation, MessageNumber, ResourceId, ResourceKind, ResourceSpec, Timestamp};
use hearth_wire::Heartbeat;
use std::collections::{BTreeMap, BTreeSet};

/// The excuses for two owners that are currently in effect.
#[derive(Clone, Debug, Default)]
pub struct Excuses {
    /// The time since which at least one direction between the nodes of a pair has been cut. It stays set after a
    /// repair, until a heartbeat could have shown that repair.
    pub(crate) split_since: Option<Timestamp>,
    /// The time at which each node of a pair last received a heartbeat from its peer; zero if it has received none
    /// since either node was off.
    pub(crate) last_heartbeat_at: [Timestamp; 2],
    /// The incarnation and number of the last heartbeat that each node of a pair received.
    last_heartbeat: [Option<(Incarnation, MessageNumber)>; 2],
    /// The time since which one daemon of a pair has been unable to receive the other's heartbeats, for any reason.
    pub(crate) out_of_contact_since: Option<Timestamp>,
    /// The time since which all nodes have agreed and no resource has run twice.
    pub(crate) resolved_since: Option<Timestamp>,
    /// For each node, true if it reached the ping target during the split.
    pub(crate) reached_ping: Vec<bool>,
    /// True if two nodes may answer for an address.
    pub allows_two_addresses: bool,
    /// True if two nodes may run a script resource.
    pub allows_two_scripts: bool,
    /// True if two nodes may mount a file system.
    pub(crate) allows_two_mounts: bool,
    /// True if two nodes may use the same data although no operator has accepted that, because a proof was false.
    pub(crate) allows_two_data_owners: bool,
    /// True if ha.cf has `unfenced_takeover yes`. Only then do the excuses for scripts and file systems cover data.
    has_consent_for_data: bool,
    /// The resources that were started by hand.
    pub started_by_hand: BTreeSet<ResourceId>,
    /// The resources whose agent has ever reported a false status. This does not permit two owners; it only explains
    /// why a node may be wrong about them.
    pub misreported: BTreeSet<ResourceId>,
    /// The nodes that a fence device has falsely reported as off.
    pub(crate) false_fences: BTreeMap<usize, FalseFence>,
    /// The nodes that a cluster state may wrongly show as running nothing during this episode.
    pub(crate) undetectable_owners: BTreeSet<usize>,
    /// True if a node has lost its stored state, including its Paxos promises, or has been downgraded to a version that
    /// cannot read that state.
    pub state_was_lost: bool,
    /// True if two hosts have used the same node name. Neither host then has all Paxos promises that were made under
    /// that name.
    pub had_duplicate: bool,
    /// The epochs that were founded without a predecessor.
    founded_epochs: BTreeSet<EpochName>,
    /// The number of the current episode in which two owners of an address are excused.
    pub episode: u64,
    /// True if both daemons ran throughout the episode, so that they must report the whole overlap.
    pub is_fully_observed: bool,
    /// The incarnations of both daemons when the episode began.
    pub(crate) incarnations: Vec<u64>,
}

impl Excuses {
    pub(crate) fn new(layout: &Layout) -> Excuses {
        let (reached_ping, has_consent_for_data) = (vec![false; layout.names.len()], layout.has_consent_for_data());
        Excuses { reached_ping, has_consent_for_data, ..Excuses::default() }
    }

    /// Records that a node of a pair has received a heartbeat from its peer. A late copy from a slow serial line is not
    /// a sign of life (R-WIRE-4).
    pub(crate) fn on_heartbeat(&mut self, node: usize, now: Timestamp, heartbeat: &Heartbeat) {
        let is_newer = |(incarnation, number): (Incarnation, MessageNumber)| {
            incarnation != heartbeat.incarnation || number < heartbeat.number
        };
        if self.last_heartbeat[node].is_none_or(is_newer) {
            self.last_heartbeat[node] = Some((heartbeat.incarnation, heartbeat.number));
            self.last_heartbeat_at[node] = now;
        }
    }

    /// Returns true if the checkers currently tolerate two owners of a resource, or if a split has begun that may lead
    /// to this.
    pub fn is_active(&self) -> bool {
        self.allows_two_addresses
            || self.allows_two_scripts
            || self.has_false_fence()
            || self.split_since.is_some()
            || self.out_of_contact_since.is_some()
    }

    /// Returns true if a fence device has falsely reported a running node as off, and that report can still affect the
    /// cluster.
    pub fn has_false_fence(&self) -> bool {
        self.false_fences.values().any(|fence| !fence.is_over)
    }

    /// Returns true if a resource may run on both nodes because a fence device lied about one of them.
    pub fn is_falsely_fenced(&self, node: usize, other: usize, resource: &ResourceId) -> bool {
        let covers_resource = |fence: &FalseFence| fence.resources.contains(resource);
        [node, other].iter().any(|node| self.false_fences.get(node).is_some_and(covers_resource))
    }

    /// Returns true if two nodes may run a resource of this kind now.
    pub fn permits_two_owners(&self, spec: &ResourceSpec) -> bool {
        match spec.kind {
            ResourceKind::Address(_) => self.allows_two_addresses,
            _ if !self.has_consent_for_data && spec.holds_data() => self.allows_two_data_owners,
            ResourceKind::Filesystem { .. } => self.allows_two_mounts,
            _ => self.allows_two_scripts,
        }
    }

    /// Returns true if the resource was ever started by hand, without the cluster's knowledge.
    pub fn was_started_by_hand(&self, resource: &ResourceId) -> bool {
        self.started_by_hand.contains(resource)
    }

    /// Returns true if a node may be wrong about whether the resource is running on it.
    pub fn may_be_misreported(&self, resource: &ResourceId) -> bool {
        self.was_started_by_hand(resource) || self.misreported.contains(resource)
    }

    /// Records that a node has announced an epoch without a predecessor, and excuses two owners if a second such epoch
    /// was unavoidable.
    ///
    /// Voters that have lost their state can found a new epoch while another node still remembers the old one, because
    /// no majority is left to prevent it (R-LEDGER-3). A second epoch is also unavoidable if the nodes have different
    /// configurations and have never received each other's heartbeats; the last argument is true in that case.
    pub(crate) fn on_epoch_founded(&mut self, epoch: &EpochName, is_pair: bool, is_unaware_of_other_epoch: bool) {
        let forbidden = !is_unaware_of_other_epoch && (is_pair || !self.state_was_lost);
        if self.founded_epochs.insert(epoch.clone()) && self.founded_epochs.len() > 1 && !forbidden {
            (self.allows_two_addresses, self.allows_two_data_owners) = (true, true);
            (self.allows_two_scripts, self.allows_two_mounts) = (true, true);
            self.is_fully_observed = false;
            self.episode += 1;
        }
    }

    /// Excuses two owners because no other node can know that `node` is still running resources, as with a paused
    /// virtual machine. `is_proof_false` is true if the other nodes may even have proof that it has stopped.
    pub(crate) fn excuse_undetectable_owner(&mut self, node: usize, is_proof_false: bool) {
        self.allows_two_data_owners |= is_proof_false;
        self.undetectable_owners.insert(node);
        if !self.allows_two_addresses {
            self.episode += 1;
        }
        self.allows_two_addresses = true;
        (self.allows_two_scripts, self.allows_two_mounts) = (true, true);
        self.is_fully_observed = false;
    }
}

/// A fence device's false report that a running node is off.
#[derive(Clone, Debug, Default)]
pub(crate) struct FalseFence {
    /// The resources that may run both on the falsely fenced node and elsewhere. These are the resources that the node
    /// ran, or was believed to run, at the time of the false report. Resources that it has since taken over by fencing
    /// other nodes are added.
    pub(crate) resources: BTreeSet<ResourceId>,
    /// The time since which the node has been a member again.
    pub(crate) rejoined_at: Option<Timestamp>,
    /// The nodes that received the false report, and may have it in their log.
    pub(crate) misinformed_nodes: BTreeSet<usize>,
    /// True if the report has no effect any more, except on misinformed nodes that are off.
    pub(crate) is_over: bool,
}
