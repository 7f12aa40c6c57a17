//! The knowledge of one node: its configuration, its observations of the peers (heartbeats, paths, carriers, ping
//! nodes, versions), and its replica of the cluster state. Every other module reads this one, which makes no decisions
//! itself.
//!
//! The replica is kept together with the observations because almost every query needs both, such as whether a voter is
//! alive.

pub(crate) mod acknowledgements;
pub(crate) mod address_names;
mod addresses;
pub(crate) mod adoption;
mod blocked_ports;
mod boot;
pub(crate) mod connectivity;
mod data_owners;
mod fence_targets;
pub(crate) mod foreign_addresses;
mod graph;
pub(crate) mod heartbeat;
pub(crate) mod lease_bounds;
pub(crate) mod node_list;
pub(crate) mod paths;
mod proposals;
pub(crate) mod quorum;
mod reach;
mod reload;
pub(crate) mod replica;
mod reports;
pub(crate) mod rollback;
mod settings;
pub(crate) mod shutdown;
pub(crate) mod signs_of_life;
pub(crate) mod storage_health;
pub(crate) mod unmanaged;
pub(crate) mod unreachable;
pub(crate) mod wire_version;

use crate::cluster::acknowledgements::LocalRevocation;
use crate::cluster::adoption::Adoptions;
use crate::cluster::connectivity::Connectivity;
use crate::cluster::lease_bounds::LeaseBounds;
use crate::cluster::node_list::{UnlistedPeers, member_params};
use crate::cluster::replica::Replica;
use crate::cluster::rollback::RollbackDetector;
use crate::cluster::wire_version::WireVersions;
use hearth_cib::ClusterState;
use hearth_config::Config;
use hearth_membership::Membership;
use hearth_types::{EpochName, Incarnation, Index, MembershipGeneration, NodeName, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// One node's view of the cluster: its configuration, its observations of the peers, and its replica of the cluster
/// state.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Cluster {
    config: Config,
    /// The digests of ha.cf and of the resources.
    digest: (u64, u64),
    local: NodeName,
    incarnation: Incarnation,
    version: String,
    members: Membership,
    connectivity: Connectivity,
    wire_versions: WireVersions,
    rollback: RollbackDetector,
    unlisted: UnlistedPeers,
    /// The sender and source address of the heartbeat that will be handled next.
    heartbeat_source: Option<(NodeName, IpAddr)>,
    /// The source addresses of each peer's packets.
    peer_addresses: BTreeMap<NodeName, BTreeSet<IpAddr>>,
    /// The error of each heartbeat path that cannot be used, by link number.
    path_errors: BTreeMap<u8, String>,
    /// The number of refused packets for each reason.
    refused_packets: BTreeMap<String, u64>,
    /// The nodes that are shutting down, which may include this one.
    leaving: BTreeSet<NodeName>,
    last_wake_at: Timestamp,
    replica: Replica,
    /// The cluster state as it will be once the proposals of this DC are decided.
    pending_state: Option<ClusterState>,
    disk_error: Option<String>,
    writes: crate::cluster::storage_health::PendingWrites,
    /// The ticket of the newest write.
    ticket: u64,
    /// All writes up to this ticket are durable.
    durable_ticket: u64,
    /// The membership generations that this voter no longer acknowledges (R-LEASE-3).
    revoked: BTreeMap<NodeName, LocalRevocation>,
    lease_bounds: LeaseBounds,
    /// The membership generation of each node, and the first log index at which a statement can refer to that
    /// generation.
    generations: BTreeMap<NodeName, (MembershipGeneration, Index)>,
    next_keepalive_at: Timestamp,
    /// The number of reachable ping nodes in this node's newest heartbeat.
    reported_pings: u16,
    shutdown: Option<Shutdown>,
    /// The tiebreaker that the peer of a pair was using, according to the previous daemon.
    inherited_peer_tiebreaker: Option<hearth_wire::Tiebreaker>,
    /// The wall time of the boot in milliseconds since 1970, from the newest [`crate::Input::WallClock`]. The only
    /// decision that depends on it is which of two conflicting commands a merge keeps.
    boot_wall_ms: Option<u64>,
    /// Wall time of the newest failure of each resource on this node, in milliseconds since 1970.
    failed_at: BTreeMap<ResourceId, u64>,
    adoptions: Adoptions,
    /// The node for which each group that holds data is waiting (R-TAKE-21).
    data_owners: BTreeMap<hearth_types::GroupId, NodeName>,
    /// The time at which those groups stop waiting for nodes that have rejoined.
    data_returns_end_at: Timestamp,
    /// The nodes that a fence command of this node may still switch off.
    local_fence_targets: Vec<NodeName>,
}

impl Cluster {
    pub(crate) fn generations(&self) -> &BTreeMap<NodeName, (MembershipGeneration, Index)> {
        &self.generations
    }

    pub(crate) fn adoptions(&self) -> &Adoptions {
        &self.adoptions
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn connectivity(&self) -> &Connectivity {
        &self.connectivity
    }

    pub(crate) fn digest(&self) -> (u64, u64) {
        self.digest
    }

    pub(crate) fn disk_error(&self) -> Option<&str> {
        self.disk_error.as_deref()
    }

    pub(crate) fn durable_ticket(&self) -> u64 {
        self.durable_ticket
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    pub(crate) fn last_wake_at(&self) -> Timestamp {
        self.last_wake_at
    }

    pub(crate) fn leaving(&self) -> &BTreeSet<NodeName> {
        &self.leaving
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.replica
    }

    pub(crate) fn local(&self) -> &NodeName {
        &self.local
    }

    pub(crate) fn path_errors(&self) -> &BTreeMap<u8, String> {
        &self.path_errors
    }

    pub(crate) fn members(&self) -> &Membership {
        &self.members
    }

    pub(crate) fn next_keepalive_at(&self) -> Timestamp {
        self.next_keepalive_at
    }

    pub(crate) fn refused_packets(&self) -> &BTreeMap<String, u64> {
        &self.refused_packets
    }

    pub(crate) fn revoked(&self) -> &BTreeMap<NodeName, LocalRevocation> {
        &self.revoked
    }

    pub(crate) fn rollback(&self) -> &RollbackDetector {
        &self.rollback
    }

    pub(crate) fn shutdown(&self) -> Option<&Shutdown> {
        self.shutdown.as_ref()
    }

    pub(crate) fn ticket(&self) -> u64 {
        self.ticket
    }

    pub(crate) fn unlisted(&self) -> &UnlistedPeers {
        &self.unlisted
    }

    pub(crate) fn version(&self) -> &str {
        &self.version
    }

    pub(crate) fn wire_versions(&self) -> &WireVersions {
        &self.wire_versions
    }
}

/// A clean shutdown in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Shutdown {
    pub by: String,
    pub since: Timestamp,
    /// The tokens of the requests that are waiting for the shutdown to complete.
    pub tokens: Vec<u64>,
    /// True once all resources are stopped and reported.
    pub resources_stopped: bool,
    /// Set once the peer has been notified. This node may exit when the peer confirms, or at this time.
    pub leave_at: Option<Timestamp>,
    /// The time of the last request to the DC for permission to leave.
    pub requested_at: Timestamp,
    /// The time since which this node has had no quorum, with three or more nodes.
    pub quorum_lost_at: Option<Timestamp>,
    pub halted: bool,
    /// Set by `hearth stop --all`.
    pub cluster_wide: Option<shutdown::ClusterShutdown>,
}

impl Cluster {
    /// Creates the cluster view of a node that has not received any input yet.
    pub(crate) fn new(
        config: Config,
        digest: (u64, u64),
        mut replica: Replica,
        daemon: DaemonStart,
        now: Timestamp,
    ) -> Cluster {
        let incarnation = daemon.incarnation;
        Cluster {
            digest,
            incarnation,
            version: daemon.version,
            members: Membership::new(member_params(&config, incarnation), now),
            connectivity: Connectivity::new(&config, digest.1),
            wire_versions: WireVersions::default(),
            rollback: RollbackDetector::new(
                replica.write_counter_at_start(),
                daemon.had_state && config.cluster.nodes.len() > 2,
            ),
            unlisted: UnlistedPeers::default(),
            heartbeat_source: None,
            peer_addresses: BTreeMap::new(),
            path_errors: BTreeMap::new(),
            refused_packets: BTreeMap::new(),
            leaving: BTreeSet::new(),
            last_wake_at: Timestamp::ZERO,
            pending_state: None,
            disk_error: None,
            writes: Default::default(),
            ticket: 0,
            durable_ticket: 0,
            revoked: BTreeMap::new(),
            lease_bounds: LeaseBounds::restore(&mut replica, &config.cluster.local, config.cluster.timing.deadtime),
            generations: BTreeMap::new(),
            next_keepalive_at: now,
            boot_wall_ms: None,
            failed_at: BTreeMap::new(),
            adoptions: Default::default(),
            data_owners: BTreeMap::new(),
            local_fence_targets: Vec::new(),
            data_returns_end_at: Timestamp::ZERO,
            reported_pings: 0,
            shutdown: None,
            inherited_peer_tiebreaker: daemon.inherited_peer_tiebreaker,
            local: config.cluster.local.clone(),
            config,
            replica,
        }
    }

    pub(crate) fn replica_mut(&mut self) -> &mut Replica {
        &mut self.replica
    }

    pub(crate) fn members_mut(&mut self) -> &mut Membership {
        &mut self.members
    }

    pub(crate) fn connectivity_mut(&mut self) -> &mut Connectivity {
        &mut self.connectivity
    }

    /// Records the time of the input that is being handled.
    pub(crate) fn record_input_time(&mut self, now: Timestamp) {
        self.last_wake_at = now;
    }

    /// Records the wall time of the boot, in milliseconds since 1970.
    pub(crate) fn set_boot_time(&mut self, boot_ms: u64) {
        self.boot_wall_ms = Some(boot_ms);
    }

    /// Returns `now` in milliseconds since 1970, once the driver has reported the wall clock.
    pub(crate) fn wall_ms(&self, now: Timestamp) -> Option<u64> {
        Some(self.boot_wall_ms?.saturating_add(now.0 / 1_000_000))
    }
}

/// The facts about this incarnation of the daemon that a [`Cluster`] starts with.
pub(crate) struct DaemonStart {
    pub incarnation: Incarnation,
    pub version: String,
    /// Whether there was a state file.
    pub had_state: bool,
    /// The peer's tiebreaker, from the note of the previous daemon.
    pub inherited_peer_tiebreaker: Option<hearth_wire::Tiebreaker>,
}

/// The most common queries of the replica.
impl Cluster {
    /// Returns the decided cluster state, or `None` while this node has no epoch.
    pub(crate) fn cluster_state(&self) -> Option<&ClusterState> {
        self.replica.cluster_state()
    }

    pub(crate) fn epoch(&self) -> Option<&EpochName> {
        self.replica.epoch()
    }

    pub(crate) fn has_no_epoch(&self) -> bool {
        self.replica.has_no_epoch()
    }

    pub(crate) fn is_dc(&self) -> bool {
        self.replica.is_dc()
    }

    pub(crate) fn is_sole_voter(&self) -> bool {
        self.replica.is_sole_voter()
    }
}
