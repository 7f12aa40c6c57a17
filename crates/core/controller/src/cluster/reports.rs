//! The log entries for this node's reports on its resources.

use crate::cluster::Cluster;
use hearth_cib::{Entry, Report};
use hearth_executor::OutgoingReport;
use hearth_ledger::{Note, ReleasedAssignments};
use hearth_types::Timestamp;

impl Cluster {
    /// Returns the log entry for a report of the local executor.
    pub(crate) fn report_entry(&self, report: &OutgoingReport) -> Entry {
        Entry::Report(Report {
            node: self.local.clone(),
            incarnation: self.incarnation,
            number: report.number,
            resource: report.resource.clone(),
            up_to_assignment: report.applied_index,
            kind: report.kind.clone(),
            wall_ms: self.failed_at.get(&report.resource).copied().filter(|_| report.kind.is_failure()),
        })
    }

    /// Notes the wall time of a new report of a failure, so that the report keeps it however often it is repeated.
    pub(crate) fn note_failure_time(&mut self, now: Timestamp, report: &OutgoingReport) {
        let Some(wall_ms) = self.wall_ms(now).filter(|_| report.kind.is_failure()) else { return };
        let state = self.replica.cluster_state();
        self.failed_at.retain(|resource, _| state.is_none_or(|state| state.spec(resource).is_some()));
        self.failed_at.insert(report.resource.clone(), wall_ms);
    }

    /// Stores that `report` releases an assignment, so that the assignment cannot start the resource again. With three
    /// or more nodes, a report can be decided without this node's disk, so the node must store the fact itself first
    /// (R-TAKE-1).
    ///
    /// Returns true if the write must be emitted before the report is submitted. That is not necessary on the DC, which
    /// writes both together.
    pub(crate) fn persist_released_assignment(&mut self, report: &OutgoingReport) -> bool {
        if !self.is_majority_mode() || !report.releases_assignment() {
            return false;
        }

        let Some(state) = self.cluster_state() else { return false };
        let (epoch, mut completed) = self
            .replica
            .released_assignments()
            .filter(|(epoch, _)| state.descends_from(epoch))
            .unwrap_or_else(|| (state.epoch.clone(), ReleasedAssignments::new()));

        completed.retain(|id, _| state.spec(id).is_some());
        let newest = completed.entry(report.resource.clone()).or_insert(report.applied_index);
        *newest = report.applied_index.max(*newest);
        self.replica.store_note(Note::SpentAssignments(&epoch, &completed));
        !self.is_dc()
    }
}
