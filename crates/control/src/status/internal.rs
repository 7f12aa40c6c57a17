//! The part of a status that stays inside the daemon.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

/// Facts from which the runtime, which has the wall clock and the outage history, completes a status.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InternalStatus {
    /// The first part of the summary: whether clients are served.
    pub service: String,
    /// The remaining sentences of the summary. The report of a failover goes after them.
    pub details: Vec<String>,
    /// The reason for each group that the cluster decided to stop or move within the last seconds, by group id.
    pub stop_reasons: BTreeMap<String, String>,
    /// The ids of the groups that got their node after this node had joined.
    pub assigned_since_join: BTreeSet<String>,
    /// True if the resource configuration changed within the last minute.
    pub is_reconfigured: bool,
    /// True while the cluster state shows the membership of an earlier daemon on this node, and may therefore be outdated.
    pub awaits_admission: bool,
    /// True if this node has left the cluster cleanly, and has not joined again.
    pub has_left: bool,
    /// True while the merge of a diverged epoch may still restore groups that are missing from this status.
    pub is_merging: bool,
    /// The failing node checks of each group as (node, check), by group id.
    pub failed_checks: BTreeMap<String, Vec<(String, String)>>,
}
