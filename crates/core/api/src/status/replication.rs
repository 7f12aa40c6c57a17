//! The state of a replicated resource.

use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::replication::ServerState;
use serde::{Deserialize, Serialize};

/// A resource of whose data every node has a copy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReplicationView {
    /// The id of the resource.
    pub resource: String,
    /// The label of its group.
    pub group: String,
    /// The node of the primary.
    pub primary: Option<String>,
    /// The primary's addresses; empty on the primary.
    ///
    /// Replicas reach the primary there.
    pub primary_hosts: Vec<String>,
    /// The nodes that have a copy.
    ///
    /// The list is in the order of ha.cf.
    pub nodes: Vec<ReplicaView>,
}

/// The copy of a replicated resource on one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReplicaView {
    /// The name of the node.
    pub node: String,
    /// The state of its server.
    pub state: ServerState,
    /// True if it has every acknowledged write.
    pub in_sync: bool,
    /// The replica's approximate lag in bytes.
    ///
    /// This is the amount of log that a connected replica has not stored yet.
    pub lag_bytes: Option<u64>,
    /// The server's problem.
    ///
    /// The text gives the reason why the server cannot do its duty.
    pub problem: Option<String>,
}
