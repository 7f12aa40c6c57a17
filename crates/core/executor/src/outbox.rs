//! Queues reports until the cluster state shows them.

use alloc::collections::{BTreeSet, VecDeque};
use hearth_cib::{ActionForecast, ClusterState, NodeState, ReportKind};
use hearth_types::{AssignmentId, Incarnation, NodeName, ResourceId};
use serde::{Deserialize, Serialize};

use crate::OutgoingReport;

/// The maximum number of pending reports. While the queue is full, further failures are not reported, and state changes
/// are reported once there is space again. This bounds the queue of an isolated node that restarts a resource every two
/// seconds.
pub(crate) const MAX_PENDING_REPORTS: usize = 1024;

/// The queue of resource reports that the cluster state does not show yet. Reports get sequence numbers only after this
/// daemon has joined the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReportOutbox {
    /// The pending reports, oldest first. Only those that have been sent have a valid sequence number.
    reports: VecDeque<OutgoingReport>,
    sent_count: usize,
    /// The sequence number that was last given to a report.
    last_number: u64,
}

impl ReportOutbox {
    /// Appends a report. Returns false if the queue is full.
    pub(crate) fn push(&mut self, resource: &ResourceId, applied_index: AssignmentId, kind: ReportKind) -> bool {
        if self.reports.len() >= MAX_PENDING_REPORTS {
            return false;
        }
        self.reports.push_back(OutgoingReport { number: 0, resource: resource.clone(), applied_index, kind });
        true
    }

    /// Drops all reports. This is needed when the new cluster state does not descend from the one that they were meant
    /// for.
    pub(crate) fn reset(&mut self) {
        *self = ReportOutbox::default();
    }

    /// Removes the reports that the cluster state shows, and returns the resources that they were about.
    pub(crate) fn remove_confirmed(
        &mut self,
        state: &ClusterState,
        local: &NodeName,
        incarnation: Incarnation,
    ) -> BTreeSet<ResourceId> {
        let mut confirmed = BTreeSet::new();
        let Some(node) = local_member(state, local, incarnation) else { return confirmed };
        while self.sent_count > 0 && self.reports.front().is_some_and(|report| report.number <= node.last_report_number)
        {
            confirmed.extend(self.reports.pop_front().map(|report| report.resource));
            self.sent_count -= 1;
        }
        if self.sent_count == 0 {
            self.last_number = node.last_report_number;
        }
        confirmed
    }

    /// Numbers the new reports and returns them for sending, provided that this incarnation has joined.
    pub(crate) fn number_new_reports(
        &mut self,
        state: &ClusterState,
        local: &NodeName,
        incarnation: Incarnation,
    ) -> &[OutgoingReport] {
        if local_member(state, local, incarnation).is_none() {
            return &[];
        }
        let from = self.sent_count;
        // The DC plans after each report. When it learns of a failure, it must already know which stops that has caused here.
        let is_warning = |report: &OutgoingReport| report.kind == ReportKind::Outlook(Some(ActionForecast::MayRestart));
        self.reports.make_contiguous()[from..].sort_by_key(|report| !is_warning(report));
        for report in self.reports.iter_mut().skip(from) {
            self.last_number += 1;
            report.number = self.last_number;
        }
        self.sent_count = self.reports.len();
        &self.reports.make_contiguous()[from..]
    }

    /// Returns the reports that were sent but that the cluster state does not show yet.
    pub(crate) fn unconfirmed_reports(&self) -> impl Iterator<Item = &OutgoingReport> {
        self.reports.iter().take(self.sent_count)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.reports.is_empty()
    }

    /// Returns true if any pending report about `resource` matches.
    pub(crate) fn has_pending_report(&self, resource: &ResourceId, matches: impl Fn(&ReportKind) -> bool) -> bool {
        self.reports.iter().any(|report| &report.resource == resource && matches(&report.kind))
    }

    /// Returns the newest pending report about the state of a resource. Reports of its outlook are skipped.
    pub(crate) fn newest_state_report(&self, resource: &ResourceId) -> Option<&OutgoingReport> {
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
