//! Totals since the start of the daemon, for Prometheus. They never decrease while the daemon is running.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Inclusive upper bounds of the buckets of an [`OutageHistogram`], in milliseconds.
pub const OUTAGE_BUCKETS_MS: [u64; 9] = [100, 500, 1_000, 3_000, 10_000, 30_000, 60_000, 300_000, 3_600_000];

/// The event counters since the daemon started. Groups, resources and nodes whose count is zero are omitted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Counters {
    /// Completed failovers in the whole cluster.
    pub failovers: Vec<FailoverCount>,
    /// The failures of operations on any node.
    pub failures: Vec<FailureCount>,
    /// The fences that this node has attempted.
    pub fences: Vec<FenceCount>,
    /// Outages that have ended.
    pub outages: Vec<OutageHistogram>,
}

/// The number of times that a group was started on another node because of a fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailoverCount {
    /// The id of the group.
    pub group: String,
    /// The count of failovers.
    pub count: u64,
}

/// The number of times that an operation of a resource failed, on any node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailureCount {
    /// The id of the resource.
    pub resource: String,
    /// The action that failed.
    pub action: String,
    /// The count of failures.
    pub count: u64,
}

/// The results of the attempts to fence one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FenceCount {
    /// The node that was to be fenced.
    pub node: String,
    /// The attempts that succeeded.
    ///
    /// The node was then confirmed to be off.
    pub succeeded: u64,
    /// Attempts in which a device failed.
    pub failed: u64,
}

/// The durations of the outages of one group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OutageHistogram {
    /// The id of the group.
    pub group: String,
    /// How many lasted at most 0.1, 0.5, 1, 3, 10, 30, 60, 300 and 3,600 s.
    ///
    /// These are the bounds of [`OUTAGE_BUCKETS_MS`].
    pub buckets: [u64; OUTAGE_BUCKETS_MS.len()],
    /// The count of outages.
    pub count: u64,
    /// The sum of their durations, in milliseconds.
    pub sum_ms: u64,
}

impl OutageHistogram {
    /// Adds an outage that lasted `took_ms` milliseconds to the histogram.
    pub fn record_outage(&mut self, took_ms: u64) {
        for (bucket, bound_ms) in self.buckets.iter_mut().zip(OUTAGE_BUCKETS_MS) {
            *bucket += u64::from(took_ms <= bound_ms);
        }
        self.count += 1;
        self.sum_ms = self.sum_ms.saturating_add(took_ms);
    }
}
