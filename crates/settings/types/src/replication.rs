//! The values that the core exchanges with the driver of a replicated resource, such as a database (R-SYNC-1).

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{AgentClass, GroupSpec, NodeName, OpAction, OpId, OpOutcome, ResourceSpec};

/// The agent of a replicated resource. Its first argument names the driver, as in `replicated::postgresql::DIRECTORY`.
pub const REPLICATED_AGENT: &str = "replicated";

/// The file beside ha.cf that holds the password with which replicas connect to their primary.
pub const PASSWORD_FILE: &str = "replication-password";

/// Returns the password in the text of [`PASSWORD_FILE`], whichever editor has saved it.
pub fn parse_password(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim().lines().next().unwrap_or_default()
}

impl ResourceSpec {
    /// Returns true if every node has a copy of this resource's data. The resource itself is the role of the primary.
    pub fn is_replicated(&self) -> bool {
        self.class == AgentClass::Native && self.agent == REPLICATED_AGENT
    }
}

impl GroupSpec {
    /// Returns the members whose data is replicated.
    pub fn replicated(&self) -> impl Iterator<Item = &ResourceSpec> {
        self.resources.iter().filter(|spec| spec.is_replicated())
    }
}

/// The record that a node stores with its data, before it acts as the primary. The node with the highest revision was the
/// last primary, so the in-sync set can be recovered from the stamps (R-SYNC-4).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DataStamp {
    /// The history to which the data belongs. A forced promotion begins a new one.
    pub lineage: u64,
    /// The revision of the in-sync set on which the node has last acted as the primary, or 0 for a copy of another node.
    pub revision: u64,
    /// True if that revision has no other member and no joining node, so that no later primary can exist.
    pub is_alone: bool,
}

/// The task of the local server. Only a start of the resource promotes it, and only a stop ends that role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationDuty {
    /// Change nothing.
    #[default]
    Hold,
    /// Be the primary once the resource is started.
    Lead(PrimaryDuty),
    /// Run as a replica.
    Follow(ReplicaDuty),
    /// Do not run.
    Stop,
    /// Stop, and leave the server to the operator. No further duty follows.
    Release,
}

/// The task of the primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryDuty {
    /// The stamp that must be durable before anything else in this duty takes effect.
    pub stamp: DataStamp,
    /// True if an operator has chosen this node, so that its data may have any stamp or none.
    pub is_forced: bool,
    /// The replicas that must confirm each commit. A joining node comes first.
    pub synchronous: Vec<NodeName>,
    /// All nodes that should have a replica.
    pub replicas: Vec<NodeName>,
    /// The time without progress after which a replica counts as stalled.
    pub stall_timeout: Duration,
}

/// The task of a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDuty {
    /// The node to follow.
    pub primary: NodeName,
    /// The addresses of that node, or else its name.
    pub hosts: Vec<String>,
    /// The lineage of the primary. Data of another lineage may hold acknowledged writes, and must never be discarded.
    pub lineage: u64,
    /// True if the node is outside the in-sync set, and may therefore discard writes that the primary lacks.
    pub may_rewind: bool,
}

/// The state of the local server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerState {
    /// The node has not reported the state.
    #[default]
    Unknown,
    /// The server is not running.
    Stopped,
    /// The server is the primary.
    Primary,
    /// The server is a replica that receives the primary's changes.
    Streaming,
    /// The server should be a replica, and is starting, rewinding or waiting for its primary.
    Connecting,
    /// The data is being copied from the primary.
    Copying,
    /// The server cannot do its duty. The driver keeps trying.
    Failed,
    /// The data cannot follow the primary. An operator must have it copied again.
    NeedsRebuild,
}

/// The spellings of the states in the JSON output and in [`crate::NodeFact::Server`], which is a stored format.
const STATE_NAMES: [(ServerState, &str); 8] = [
    (ServerState::Unknown, "unknown"),
    (ServerState::Stopped, "stopped"),
    (ServerState::Primary, "primary"),
    (ServerState::Streaming, "streaming"),
    (ServerState::Connecting, "connecting"),
    (ServerState::Copying, "copying"),
    (ServerState::Failed, "failed"),
    (ServerState::NeedsRebuild, "needs_rebuild"),
];

impl ServerState {
    /// Returns the name of the state.
    pub fn as_str(self) -> &'static str {
        STATE_NAMES[self as usize].1
    }

    /// Returns the state with this name. A name that a later release has added is [`ServerState::Unknown`].
    pub fn parse(name: &str) -> ServerState {
        STATE_NAMES.iter().find(|(_, known)| *known == name).map_or(ServerState::Unknown, |(state, _)| *state)
    }
}

/// The progress of a replica, as its primary sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaProgress {
    /// Commits that wait for this replica would hang.
    Stalled,
    /// The replica is catching up, or has only just disconnected.
    Behind,
    /// The replica keeps up with the primary.
    Current,
}

/// The driver's view of the local server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationReport {
    /// The state of the server.
    pub state: ServerState,
    /// The reason why the server cannot do its duty.
    pub problem: Option<String>,
    /// The stamp of the data, or `None` if the data is missing, incomplete, or has never been part of a cluster.
    pub stamp: Option<DataStamp>,
    /// On a primary that responds: the progress of each replica, and its lag in bytes if it is connected.
    pub replicas: BTreeMap<NodeName, (ReplicaProgress, Option<u64>)>,
    /// On a primary: the revision whose synchronous replicas have every commit that was or will be acknowledged.
    pub confirmed_revision: Option<u64>,
}

/// A line that the daemon writes to the standard input of a driver.
#[derive(Serialize, Deserialize)]
pub enum DriverCommand {
    /// Replaces the duty, and the password of the replication user.
    Duty(ReplicationDuty, String),
    /// Runs an operation of the resource. A notification announces a planned stop. Each operation except a probe or monitor
    /// cancels the previous one, whose result is then never sent.
    Operate(OpId, OpAction),
}

/// A line that a driver writes to its standard output.
#[derive(Debug, Serialize, Deserialize)]
pub enum DriverMessage {
    /// The state of the server has changed.
    Report(ReplicationReport),
    /// An operation has finished.
    Finished(OpId, OpOutcome),
}
