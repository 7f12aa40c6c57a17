//! Queues reports until the cluster state shows them.

use alloc::collections::{BTreeSet, VecDeque};
use hearth_cib::{ClusterState, NodeState, ReportKind};
use hearth_types::{AssignmentId, Incarnation, NodeName, ResourceId};
use serde::{Deserialize, Serialize};

use crate::OutgoingReport;

/// The maximum number of pending reports. Further failures are not counted, and states are reported once there is
/// space. This bounds the queue of an isolated node that restarts a resource every two seconds.
pub(crate) const MAX_PENDING_REPORTS: usize = 1024;

/// The reports that the cluster state does not show yet. They are numbered only once this incarnation has joined.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outbox {
    /// The reports in order. Those from index `sent` onwards have no valid number yet.
    reports: VecDeque<OutgoingReport>,
    sent: usize,
    /// The number of the newest numbered report.
    last: u64,
}

impl Outbox {
    /// Appends a report. Returns false if the queue is full.
    pub(crate) fn push(&mut self, resource: &ResourceId, upto: AssignmentId, kind: ReportKind) -> bool {
        if self.reports.len() >= MAX_PENDING_REPORTS {
            return false;
        }
        self.reports.push_back(OutgoingReport { number: 0, resource: resource.clone(), upto, kind });
        true
    }

    /// Drops all reports, because the cluster state now belongs to a different lineage.
    pub(crate) fn reset(&mut self) {
        *self = Outbox::default();
    }

    /// Removes the reports that the cluster state shows, and returns the resources that they were about.
    pub(crate) fn confirm(
        &mut self,
        state: &ClusterState,
        local: &NodeName,
        incarnation: Incarnation,
    ) -> BTreeSet<ResourceId> {
        let mut confirmed = BTreeSet::new();
        let Some(node) = local_member(state, local, incarnation) else { return confirmed };
        while self.sent > 0 && self.reports.front().is_some_and(|report| report.number <= node.reported) {
            confirmed.extend(self.reports.pop_front().map(|report| report.resource));
            self.sent -= 1;
        }
        if self.sent == 0 {
            self.last = node.reported;
        }
        confirmed
    }

    /// Numbers the new reports and returns them for sending, provided that this incarnation has joined.
    pub(crate) fn release(
        &mut self,
        state: &ClusterState,
        local: &NodeName,
        incarnation: Incarnation,
    ) -> &[OutgoingReport] {
        if local_member(state, local, incarnation).is_none() {
            return &[];
        }
        let from = self.sent;
        for report in self.reports.iter_mut().skip(from) {
            self.last += 1;
            report.number = self.last;
        }
        self.sent = self.reports.len();
        &self.reports.make_contiguous()[from..]
    }

    /// Returns the reports that were sent but that the cluster state does not show yet.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = &OutgoingReport> {
        self.reports.iter().take(self.sent)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.reports.is_empty()
    }

    /// Returns true if any pending report about `resource` matches.
    pub(crate) fn any(&self, resource: &ResourceId, matches: impl Fn(&ReportKind) -> bool) -> bool {
        self.reports.iter().any(|report| &report.resource == resource && matches(&report.kind))
    }

    /// Returns the newest waiting report about the state of a resource.
    pub(crate) fn newest(&self, resource: &ResourceId) -> Option<&OutgoingReport> {
        self.reports
            .iter()
            .rev()
            .find(|report| &report.resource == resource && !matches!(report.kind, ReportKind::Outlook(_)))
    }
}

/// Returns this node's entry in the cluster state, if this incarnation has joined.
pub(crate) fn local_member<'a>(
    state: &'a ClusterState,
    local: &NodeName,
    incarnation: Incarnation,
) -> Option<&'a NodeState> {
    let node = state.nodes.get(local)?;
    (node.incarnation == incarnation && node.identity.is_some()).then_some(node)
}
