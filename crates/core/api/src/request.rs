//! The requests of the control socket.

use crate::AttributeScope;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A query or command for the daemon.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "request")]
pub enum Request {
    /// Queries the whole status once. Answered by [`crate::Reply::Status`].
    Status,
    /// Streams the status now and at each change, at most ten times a second, until the connection closes.
    Watch,
    /// Queries the input of a dry run. Answered by [`crate::Reply::State`], and only to root, because it holds all
    /// parameters.
    State,
    /// Hands groups over to the peer (hb_standby).
    Standby {
        /// The groups to hand over.
        which: GroupSelector,
        /// Delays the reply until the groups have moved.
        wait: bool,
    },
    /// Takes groups over from the peer (hb_takeover).
    Takeover {
        /// The groups to take over.
        which: GroupSelector,
        /// Delays the reply until the groups have moved.
        wait: bool,
    },
    /// Moves groups back to their preferred nodes.
    Failback {
        /// Delays the reply until the groups have moved.
        wait: bool,
    },
    /// Lists events, oldest first.
    Timeline {
        /// Limits the list to this many of the newest events; `None` lists all that are retained.
        last: Option<usize>,
        /// Limits the list to the events of this resource, group or node.
        subject: Option<String>,
        /// Streams new events until the connection closes.
        follow: bool,
    },
    /// Explains the placement of a resource or group.
    Why {
        /// Resource or group, or an unambiguous part of its name.
        resource: String,
    },
    /// Clears the failures of a resource, so that it may be started again where it failed.
    Clear {
        /// The resource or group, or a node whose quarantine ends; `None` clears everything.
        resource: Option<String>,
    },
    /// Sets or deletes an attribute on behalf of an agent. The change is accepted at once, and committed when that is
    /// possible.
    Attribute {
        /// The attribute's scope.
        of: AttributeScope,
        /// The attribute's name.
        name: String,
        /// The new value; `None` deletes the attribute.
        value: Option<String>,
        /// The time to wait for further changes before this one is published, in milliseconds.
        #[serde(default)]
        delay_ms: u64,
    },
    /// Makes a node the primary of a replicated resource, although it may lack acknowledged writes.
    Promote {
        /// The id of the resource.
        resource: String,
        /// The new primary.
        node: String,
    },
    /// Ends the quarantine of a node, or clears the failures of a resource.
    Release {
        /// The name of the node, group or resource to release.
        name: String,
    },
    /// Loads the configuration files again. The runtime handles it.
    Reload {
        /// Accepts files that undo a newer change, or that replace a running resource by one whose agent is missing.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        force: bool,
    },
    /// Shuts this node down gracefully, after its groups have moved away.
    Stop,
    /// Stops all nodes. Every resource stops where it is running.
    StopAll,
    /// Lists the versions of the configuration. Answered by [`crate::Reply::History`].
    History {
        /// If true, the request is refused unless a new configuration version could be committed now.
        for_change: bool,
    },
    /// Reviews or installs a change of the files of all nodes. Only for root, unless its source is
    /// [`crate::ChangeSource::Resources`]. The runtime answers with [`crate::Reply::Change`].
    Change {
        /// The files and the options.
        change: Box<crate::ChangeRequest>,
    },
    /// Validates a change of the node list, and shuts down a node that it removes. Answered by [`crate::Reply::NodesPrepared`].
    PrepareNodes {
        /// The request that adds or removes the node.
        command: Box<Request>,
    },
    /// Commits a version whose files the nodes have stored. Only for root.
    CommitVersion {
        /// The configuration version to commit.
        version: hearth_types::ConfigVersion,
        /// Returns to the previous version if a group that is running fails with this one.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        may_revert: bool,
    },
    /// Carries out an operation on the files of a node. The runtime handles it, and answers with [`crate::Reply::Files`].
    Files {
        /// The node whose files are accessed.
        node: String,
        /// The file operation to perform.
        operation: Box<crate::FileOperation>,
    },
    /// Fences a lost node now. The reply is sent once a device has fenced the node.
    Fence {
        /// The node to fence.
        node: String,
    },
    /// Checks every device with which this node would fence `node`, without fencing anything.
    FenceTest {
        /// The node whose devices are checked.
        node: String,
    },
    /// Fences a member that is running no resources, to verify that its fence device works. The reply is sent once a
    /// device has fenced the node.
    FenceIdle {
        /// The node to fence.
        node: String,
    },
    /// Reports the start or the result of a drill to the timeline and the alerts.
    Drill {
        /// The text of the report.
        text: String,
    },
    /// Wraps a command, so that every node reports it as part of a drill.
    AsDrill {
        /// The wrapped command.
        order: Box<Request>,
    },
    /// Sends a test alert to every alert script of this node. The reply is sent once all scripts have exited.
    AlertTest,
    /// Adds a node to ha.cf on every node.
    NodeAdd {
        /// The name of the new node.
        node: String,
        /// The new node's address on each interface that has `ucast` lines, as (interface, address).
        ucast: Vec<(String, String)>,
    },
    /// Shuts a node down gracefully and removes it from ha.cf on every node.
    NodeRemove {
        /// The name of the node to remove.
        node: String,
    },
    /// Records an operator's confirmation that a lost node is off.
    ConfirmOff {
        /// The lost node.
        node: String,
    },
    /// Moves resources to another node.
    Move {
        /// The group, resource or clone; `None` moves everything that is running on `from`.
        name: Option<String>,
        /// The source node. `None` is the local one, or every other node if `to` is given.
        from: Option<String>,
        /// The destination; `None` allows any other node.
        to: Option<String>,
        /// Delays the reply until the move is complete.
        wait: bool,
    },
    /// Begins or ends maintenance, which suspends monitors and recovery.
    Maintenance {
        /// True begins maintenance.
        on: bool,
        /// The group or node; `None` is the whole cluster.
        name: Option<String>,
        /// The current time, formatted by the operator's client.
        #[serde(default)]
        since: String,
        /// The operator's current time, in milliseconds since 1970.
        #[serde(default)]
        since_ms: u64,
    },
    /// Puts a node into standby, or ends that.
    NodeStandby {
        /// The node; `None` is the local one.
        node: Option<String>,
        /// True begins the standby.
        on: bool,
        /// If true, the standby is accepted even if no other node is left to run resources.
        force: bool,
        /// Delays the reply until the resources have moved.
        wait: bool,
    },
    /// Stops, starts or restarts a resource, group or clone.
    Resource {
        /// The action to perform on the resource.
        action: ResourceAction,
        /// The name of the resource, group or clone, or an unambiguous part of that name.
        name: String,
        /// Delays the reply until the action is complete.
        wait: bool,
    },
}

/// The action of a [`Request::Resource`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceAction {
    /// Disables the resource, which also stops its dependents.
    Stop,
    /// Enables a resource that was disabled by `Stop`.
    Start,
    /// Stops and starts the resource and its dependents on their current node.
    Restart,
}

/// A selection of groups, from the perspective of the node that gives them up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "which", content = "groups")]
pub enum GroupSelector {
    /// All groups.
    All,
    /// The groups that prefer this node.
    Local,
    /// The groups that prefer another node.
    Foreign,
    /// The groups with these names.
    Groups(Vec<String>),
}
