//! What may be asked.

use crate::AttributeOf;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// One question or order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "request")]
pub enum Request {
    /// The whole status, once. Answered by [`crate::Reply::Status`].
    Status,
    /// The status now and again at each change, at most ten times a second, until the connection closes.
    Watch,
    /// The input of a dry run. Answered by [`crate::Reply::State`], and only to root, because it holds all parameters.
    State,
    /// Give groups up to the peer (hb_standby).
    Standby {
        /// Which.
        which: Which,
        /// Whether to answer only when it is done.
        wait: bool,
    },
    /// Take groups from the peer (hb_takeover).
    Takeover {
        /// Which.
        which: Which,
        /// Whether to answer only when it is done.
        wait: bool,
    },
    /// Bring groups to the node that they prefer.
    Failback {
        /// Whether to answer only when it is done.
        wait: bool,
    },
    /// Events, oldest first.
    Timeline {
        /// At most so many, the newest; none: all that are kept.
        last: Option<usize>,
        /// Only of this subject (resource, group, node).
        subject: Option<String>,
        /// Goes on with new events until the connection closes.
        follow: bool,
    },
    /// Why a resource or group is where it is.
    Why {
        /// Resource or group, or an unambiguous part of its name.
        resource: String,
    },
    /// Forget failures of a resource so that it may be started again where it failed.
    Clear {
        /// Resource or group; none: all.
        resource: Option<String>,
    },
    /// Keep an attribute, or take it away: for agents. It is taken at once, and agreed on when that is possible.
    Attribute {
        /// Whose.
        of: AttributeOf,
        /// Its name.
        name: String,
        /// None: it is taken away.
        value: Option<String>,
        /// How long others may come before it is told, in milliseconds.
        #[serde(default)]
        delay_ms: u64,
    },
    /// End the quarantine of a node, or forget failures of a resource.
    Release {
        /// Node, group or resource.
        name: String,
    },
    /// Loads the configuration files again. The runtime handles it.
    Reload {
        /// Accepts files that undo a newer change, or that replace a running resource by one whose agent is missing.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        force: bool,
    },
    /// Stop this node in order: its groups move away first.
    Stop,
    /// Stops all nodes. Every resource stops where it is running.
    StopAll,
    /// Lists the versions of the configuration. Answered by [`crate::Reply::History`].
    History {
        /// Refuses unless a version could be committed now.
        for_change: bool,
    },
    /// Commits a version whose files the nodes have stored. Only for root.
    CommitVersion {
        /// The version.
        version: hearth_types::ConfigVersion,
        /// Returns to the previous version if a group that is running fails with this one.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        may_revert: bool,
    },
    /// Carries out an operation on the files of a node. The runtime handles it, and answers with [`crate::Reply::Files`].
    Files {
        /// The node.
        node: String,
        /// The operation.
        operation: Box<crate::FileOperation>,
    },
    /// Fence a lost node now; answered when a device has.
    Fence {
        /// Which.
        node: String,
    },
    /// Ask every device that this node would fence that one with whether it would work; harms nobody.
    FenceTest {
        /// Which.
        node: String,
    },
    /// Fence a node that takes part and runs nothing, to see that its device does what it says; answered when one has.
    FenceIdle {
        /// Which.
        node: String,
    },
    /// Tell timeline and alerts that a drill begins, or how it has ended.
    Drill {
        /// In words.
        text: String,
    },
    /// An order of which every node says that it belongs to a drill.
    AsDrill {
        /// Which.
        order: Box<Request>,
    },
    /// Send one alert that says that it is a trial to every script of this node; answered when all have ended.
    AlertTest,
    /// A machine more: ha.cf of every machine names it from now on.
    NodeAdd {
        /// Its name.
        node: String,
        /// Interface and address, for each interface with `ucast` lines.
        ucast: Vec<(String, String)>,
    },
    /// A machine less: it stops in order, and no ha.cf names it any more.
    NodeRemove {
        /// Its name.
        node: String,
    },
    /// A person says that a lost node is off.
    ConfirmOff {
        /// Which.
        node: String,
    },
    /// Something is to run on another node.
    Move {
        /// Group, resource or clone; none: all that runs on `from`.
        name: Option<String>,
        /// That node; none: this one.
        from: Option<String>,
        /// Where to; none: to any other node.
        to: Option<String>,
        /// Whether to answer only when it is done.
        wait: bool,
    },
    /// Another text of resources.crm on all nodes.
    Rewrite {
        /// Digest of the text that it was made from.
        before: u64,
        /// The new one, without fence devices.
        text: String,
        /// The text that it was made from, which is restored if a group that is running fails with the new one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        previous: Option<String>,
    },
    /// Monitors and recovery rest, or go on: people work on something.
    Maintenance {
        /// They rest.
        on: bool,
        /// Of which group or node; none: of all.
        name: Option<String>,
        /// Now, as that person's clock shows it.
        #[serde(default)]
        since: String,
        /// The same in milliseconds since 1970.
        #[serde(default)]
        since_ms: u64,
    },
    /// Puts a node into standby, or ends that.
    NodeStandby {
        /// The node; `None` is the local one.
        node: Option<String>,
        /// True begins the standby.
        on: bool,
        /// Accepts that no other node is left to run resources.
        force: bool,
        /// Delays the reply until the resources have moved.
        wait: bool,
    },
    /// Stops, starts or restarts a resource, group or clone.
    Resource {
        /// The action.
        action: ResourceAction,
        /// The name, or an unambiguous part of it.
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
    /// Enables it again.
    Start,
    /// Stops and starts it on its node, with its dependents.
    Restart,
}

/// Which groups, seen from the node that gives them up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "which", content = "groups")]
pub enum Which {
    /// All.
    All,
    /// Those that prefer this node.
    Local,
    /// Those that prefer another node.
    Foreign,
    /// By name.
    Groups(Vec<String>),
}
