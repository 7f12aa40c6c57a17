//! Counts failovers, failed operations and fence attempts since the start of the daemon.

use hearth_api::{Counters, FailoverCount, FailureCount, FenceCount};
use hearth_types::{GroupId, NodeName, OpAction, ResourceId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Totals that only rise: `hearth clear` and `failure_timeout` do not affect them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FailureTotals {
    failovers: BTreeMap<GroupId, u64>,
    failures: BTreeMap<ResourceId, BTreeMap<OpAction, u64>>,
    /// The numbers of successful and of failed fence attempts against each node.
    fences: BTreeMap<NodeName, (u64, u64)>,
}

impl FailureTotals {
    pub(crate) fn count_failover(&mut self, group: &GroupId) {
        *self.failovers.entry(group.clone()).or_default() += 1;
    }

    pub(crate) fn count_failure(&mut self, resource: &ResourceId, action: OpAction) {
        *self.failures.entry(resource.clone()).or_default().entry(action).or_default() += 1;
    }

    pub(crate) fn count_fence(&mut self, node: &NodeName, has_succeeded: bool) {
        let (succeeded, failed) = self.fences.entry(node.clone()).or_default();
        *(if has_succeeded { succeeded } else { failed }) += 1;
    }

    /// Returns the totals for the status.
    pub(crate) fn to_counters(&self, outages: Vec<hearth_api::OutageHistogram>) -> Counters {
        let failovers = self.failovers.iter().map(|(group, &count)| FailoverCount { group: group.to_string(), count });
        let failures = self.failures.iter().flat_map(|(resource, actions)| {
            actions.iter().map(move |(action, &count)| FailureCount {
                resource: resource.to_string(),
                action: action.to_string(),
                count,
            })
        });
        let fences = self.fences.iter().map(|(node, &(succeeded, failed))| FenceCount {
            node: node.to_string(),
            succeeded,
            failed,
        });
        Counters { failovers: failovers.collect(), failures: failures.collect(), fences: fences.collect(), outages }
    }
}
