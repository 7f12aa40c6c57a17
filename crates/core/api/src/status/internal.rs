//! The part of a status that stays inside the daemon.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Facts from which the runtime, which has the wall clock and the outage history, completes a status.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InternalStatus {
    /// The first part of the summary: whether clients are served.
    pub service: String,
    /// The remaining sentences of the summary. The report of a failover goes after them.
    pub details: Vec<String>,
    /// The latest incident of each group, by group id.
    pub incidents: BTreeMap<String, Incident>,
    /// The ids of the groups that got their node after this node had joined.
    pub assigned_since_join: BTreeSet<String>,
    /// True while the cluster state may be outdated. That is the case if it shows the membership of an earlier daemon on this
    /// node, if the node has no link, or if the node is waiting for its peers after a pause or the return of a link.
    pub is_outdated: bool,
    /// The membership generation of each node, which changes when its daemon is restarted.
    pub generations: BTreeMap<String, u64>,
    /// The nodes whose present daemon has not finished probing. The cluster state shows what they ran before.
    pub unprobed_nodes: BTreeSet<String>,
    /// The ids of the resources that are checks, and so serve no clients.
    pub checks: BTreeSet<String>,
    /// True if this node has left the cluster cleanly, and has not joined again.
    pub has_left: bool,
    /// True while the merge of a diverged epoch may still restore groups that are missing from this status.
    pub is_merging: bool,
}

/// An interruption of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Incident {
    /// The node on which the group was running.
    pub node: String,
    /// The kind of its cause.
    pub kind: IncidentKind,
    /// The cause, as a clause in the past tense.
    pub cause: String,
    /// True once the cause names a failed start or stop.
    pub has_failed_recovery: bool,
    /// True if the fault is a failed stop, which has only delayed a move that was already decided.
    #[serde(default)]
    pub is_delayed_move: bool,
    /// The time in milliseconds for which the fault had lasted when Hearth acted on it, if that follows from the timers.
    #[serde(default)]
    pub detection_ms: u64,
    /// The index of the log at which the group was running again.
    pub ended_at: Option<u64>,
}

impl Incident {
    /// Returns true if a move of the group to another node counts as a failover.
    pub fn is_failover(&self) -> bool {
        self.kind == IncidentKind::Fault && !self.is_delayed_move
    }
}

/// The kind of an incident's cause. A later variant replaces an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum IncidentKind {
    /// Neither a log entry nor the state of the node explains it.
    Unknown,
    /// The planner has moved or stopped the group to follow the configuration.
    Decision,
    /// An operator has moved or stopped the group or its node.
    Planned,
    /// A node, a link, a check or a resource has failed.
    Fault,
}
