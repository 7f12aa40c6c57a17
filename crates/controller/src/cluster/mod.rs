//! What a node knows, in one place: its files, what it has heard of the others, and what is agreed. Every part may read it and
//! ask it; nothing here decides. Who writes it: `peers` what was heard, `agreement` what is agreed, `admin` the files.

pub(crate) mod address_names;
mod addresses;
pub(crate) mod adoption;
mod boot;
pub(crate) mod connectivity;
pub(crate) mod foreign_addresses;
mod graph;
pub(crate) mod heartbeat;
pub(crate) mod node_list;
pub(crate) mod paths;
mod proposals;
pub(crate) mod quorum;
mod reports;
pub(crate) mod rollback;
mod settings;
mod shutdown;
pub(crate) mod signs_of_life;
pub(crate) mod storage_health;
pub(crate) mod unmanaged;
pub(crate) mod vouches;
pub(crate) mod wire_version;

use crate::cluster::adoption::Adoptions;
use crate::cluster::connectivity::Connectivity;
use crate::cluster::node_list::Unlisted;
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
    pub config: Config,
    pub digest: (u64, u64),
    pub local: NodeName,
    pub incarnation: Incarnation,
    pub version: String,
    pub members: Members,
    pub connectivity: Connectivity,
    pub wire_versions: WireVersions,
    pub rollback: RollbackDetector,
    pub unlisted: Unlisted,
    /// Where the next heartbeat comes from.
    pub heard_from: Option<(NodeName, IpAddr)>,
    /// Addresses that packets of peers came from.
    pub peer_addresses: BTreeMap<NodeName, BTreeSet<IpAddr>>,
    pub media_trouble: BTreeMap<u8, String>,
    pub refused: BTreeMap<String, u64>,
    /// Nodes that asked to leave, and whether we do.
    pub leaving: BTreeSet<NodeName>,
    pub last_wake_at: Timestamp,
    pub ledger: Ledger,
    /// The record with everything that this DC has proposed and that is not decided yet.
    pub pending_record: Option<Record>,
    pub disk_failed: Option<String>,
    pub writes: crate::cluster::storage_health::Writes,
    pub ticket: u64,
    /// Everything written up to this ticket is durable.
    pub durable_ticket: u64,
    /// What this voter vouches for no more (R-LEASE-3).
    pub revoked: BTreeMap<NodeName, Revoked>,
    /// Admissions of nodes, and the index from which on a statement can be about them.
    pub admissions: BTreeMap<NodeName, (Admission, Index)>,
    pub next_keepalive_at: Timestamp,
    /// Ping targets reached, as our newest heartbeat says.
    pub said_pings: u16,
    pub shutdown: Option<Shutdown>,
    /// The tiebreaker by which the daemon before knew the other one of two to go on alone.
    #[serde(default)]
    pub counted_before: Option<hearth_wire::Tiebreaker>,
    /// The newest [`crate::Input::WallClock`]. No decision depends on it.
    #[serde(default)]
    pub boot_wall_ms: Option<u64>,
    /// Wall time of the newest failure of each resource on this node, in milliseconds since 1970.
    #[serde(default)]
    pub failed_at: BTreeMap<ResourceId, u64>,
    #[serde(default, skip_serializing_if = "Adoptions::is_empty")]
    pub adoptions: Adoptions,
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
}

impl Cluster {
    /// The record as agreed; none while this node has no epoch.
    pub(crate) fn record(&self) -> Option<&Record> {
        self.ledger.record()
    }
}
