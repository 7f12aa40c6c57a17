//! What a node knows: its configuration, its observations of the peers (heartbeats, paths, carriers, ping nodes, versions), and
//! its replica of the cluster state. Every part reads it; nothing here decides.
//!
//! The replica stays beside the observations because almost every question needs both, such as whether a voter is alive.

pub(crate) mod address_names;
mod addresses;
pub(crate) mod adoption;
mod blocked_ports;
mod boot;
pub(crate) mod connectivity;
pub(crate) mod foreign_addresses;
mod graph;
pub(crate) mod heartbeat;
pub(crate) mod lease_bounds;
pub(crate) mod node_list;
pub(crate) mod paths;
mod proposals;
pub(crate) mod quorum;
mod reload;
mod reports;
pub(crate) mod rollback;
mod settings;
pub(crate) mod shutdown;
pub(crate) mod signs_of_life;
pub(crate) mod storage_health;
pub(crate) mod unmanaged;
pub(crate) mod vouches;
pub(crate) mod wire_version;

use crate::cluster::adoption::Adoptions;
use crate::cluster::connectivity::Connectivity;
use crate::cluster::lease_bounds::LeaseBounds;
use crate::cluster::node_list::{Unlisted, member_params};
use crate::cluster::rollback::RollbackDetector;
use crate::cluster::vouches::Revoked;
use crate::cluster::wire_version::WireVersions;
use hearth_cib::Record;
use hearth_config::Config;
use hearth_ledger::Ledger;
use hearth_membership::Members;
use hearth_types::{Admission, Incarnation, Index, NodeName, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// What a node knows: its files, what it has heard of the others, and what is agreed. Every part may read it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Cluster {
    config: Config,
    digest: (u64, u64),
    local: NodeName,
    incarnation: Incarnation,
    version: String,
    members: Members,
    connectivity: Connectivity,
    wire_versions: WireVersions,
    rollback: RollbackDetector,
    unlisted: Unlisted,
    /// Where the next heartbeat comes from.
    heard_from: Option<(NodeName, IpAddr)>,
    /// Addresses that packets of peers came from.
    peer_addresses: BTreeMap<NodeName, BTreeSet<IpAddr>>,
    media_trouble: BTreeMap<u8, String>,
    refused: BTreeMap<String, u64>,
    /// Nodes that asked to leave, and whether we do.
    leaving: BTreeSet<NodeName>,
    last_wake_at: Timestamp,
    ledger: Ledger,
    /// The record with everything that this DC has proposed and that is not decided yet.
    pending_record: Option<Record>,
    disk_failed: Option<String>,
    writes: crate::cluster::storage_health::Writes,
    ticket: u64,
    /// Everything written up to this ticket is durable.
    durable_ticket: u64,
    /// What this voter vouches for no more (R-LEASE-3).
    revoked: BTreeMap<NodeName, Revoked>,
    #[serde(default)]
    lease_bounds: LeaseBounds,
    /// Admissions of nodes, and the index from which on a statement can be about them.
    admissions: BTreeMap<NodeName, (Admission, Index)>,
    next_keepalive_at: Timestamp,
    /// Ping targets reached, as our newest heartbeat says.
    said_pings: u16,
    shutdown: Option<Shutdown>,
    /// The tiebreaker by which the daemon before knew the other one of two to go on alone.
    #[serde(default)]
    counted_before: Option<hearth_wire::Tiebreaker>,
    /// The newest [`crate::Input::WallClock`]. It decides only which of two contrary commands a merge keeps.
    #[serde(default)]
    boot_wall_ms: Option<u64>,
    /// Wall time of the newest failure of each resource on this node, in milliseconds since 1970.
    #[serde(default)]
    failed_at: BTreeMap<ResourceId, u64>,
    #[serde(default, skip_serializing_if = "Adoptions::is_empty")]
    adoptions: Adoptions,
}

/// Read access for the other parts.
impl Cluster {
    pub(crate) fn admissions(&self) -> &BTreeMap<NodeName, (Admission, Index)> {
        &self.admissions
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

    pub(crate) fn disk_failed(&self) -> Option<&str> {
        self.disk_failed.as_deref()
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

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub(crate) fn local(&self) -> &NodeName {
        &self.local
    }

    pub(crate) fn media_trouble(&self) -> &BTreeMap<u8, String> {
        &self.media_trouble
    }

    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    pub(crate) fn next_keepalive_at(&self) -> Timestamp {
        self.next_keepalive_at
    }

    pub(crate) fn pending_record(&self) -> Option<&Record> {
        self.pending_record.as_ref()
    }

    pub(crate) fn refused(&self) -> &BTreeMap<String, u64> {
        &self.refused
    }

    pub(crate) fn revoked(&self) -> &BTreeMap<NodeName, Revoked> {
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

    pub(crate) fn unlisted(&self) -> &Unlisted {
        &self.unlisted
    }

    pub(crate) fn version(&self) -> &str {
        &self.version
    }

    pub(crate) fn wire_versions(&self) -> &WireVersions {
        &self.wire_versions
    }
}

/// An orderly stop under way.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Shutdown {
    pub by: String,
    pub since: Timestamp,
    /// Tokens that wait for its end.
    pub tokens: Vec<u64>,
    /// Everything is stopped and said.
    pub finished: bool,
    /// The peer has been told; it may be left alone once it says so, or after this moment.
    pub leave_at: Option<Timestamp>,
    /// When the DC was last asked.
    pub said_at: Timestamp,
    pub halted: bool,
    /// Set by `hearth stop --all`.
    #[serde(default)]
    pub together: Option<shutdown::Together>,
}

impl Cluster {
    /// The record as agreed; none while this node has no epoch.
    pub(crate) fn record(&self) -> Option<&Record> {
        self.ledger.record()
    }

    /// Creates what a node knows before it has received anything.
    pub(crate) fn new(
        config: Config,
        digest: (u64, u64),
        mut ledger: Ledger,
        run: DaemonRun,
        now: Timestamp,
    ) -> Cluster {
        let incarnation = run.incarnation;
        Cluster {
            digest,
            incarnation,
            version: run.version,
            members: Members::new(member_params(&config, incarnation), now),
            connectivity: Connectivity::new(&config, digest.1),
            wire_versions: WireVersions::default(),
            rollback: RollbackDetector::new(ledger.mark_at_start(), run.had_state && config.cluster.nodes.len() > 2),
            unlisted: Unlisted::default(),
            heard_from: None,
            peer_addresses: BTreeMap::new(),
            media_trouble: BTreeMap::new(),
            refused: BTreeMap::new(),
            leaving: BTreeSet::new(),
            last_wake_at: Timestamp::ZERO,
            pending_record: None,
            disk_failed: None,
            writes: Default::default(),
            ticket: 0,
            durable_ticket: 0,
            revoked: BTreeMap::new(),
            lease_bounds: LeaseBounds::restore(&mut ledger, &config.cluster.local, config.cluster.timing.deadtime),
            admissions: BTreeMap::new(),
            next_keepalive_at: now,
            boot_wall_ms: None,
            failed_at: BTreeMap::new(),
            adoptions: Default::default(),
            said_pings: 0,
            shutdown: None,
            counted_before: run.counted_before,
            local: config.cluster.local.clone(),
            config,
            ledger,
        }
    }

    pub(crate) fn ledger_mut(&mut self) -> &mut Ledger {
        &mut self.ledger
    }

    pub(crate) fn members_mut(&mut self) -> &mut Members {
        &mut self.members
    }

    pub(crate) fn connectivity_mut(&mut self) -> &mut Connectivity {
        &mut self.connectivity
    }

    /// Records the time of the input that is being handled.
    pub(crate) fn wake(&mut self, now: Timestamp) {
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

/// The facts about this run of the daemon that a [`Cluster`] starts with.
pub(crate) struct DaemonRun {
    pub incarnation: Incarnation,
    pub version: String,
    /// Whether there was a state file.
    pub had_state: bool,
    /// The peer's tiebreaker, from the note of the previous daemon.
    pub counted_before: Option<hearth_wire::Tiebreaker>,
}
