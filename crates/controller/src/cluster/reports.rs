//! The log entries for this node's reports on its resources.

use crate::cluster::Cluster;
use hearth_cib::{Entry, Report};
use hearth_executor::OutgoingReport;
use hearth_ledger::SpentAssignments;
use hearth_types::Timestamp;

impl Cluster {
    pub(crate) fn as_entry(&self, report: &OutgoingReport) -> Entry {
        Entry::Report(Report {
            node: self.local.clone(),
            incarnation: self.incarnation,
            number: report.number,
            resource: report.resource.clone(),
            upto: report.upto,
            what: report.what.clone(),
            wall_ms: self.failed_at.get(&report.resource).copied().filter(|_| report.what.is_failure()),
        })
    }

    /// Notes the wall time of a new report of a failure, so that the report keeps it however often it is repeated.
    pub(crate) fn note_failure_time(&mut self, now: Timestamp, report: &OutgoingReport) {
        let Some(wall_ms) = self.wall_ms(now).filter(|_| report.what.is_failure()) else { return };
        let record = self.ledger.record();
        self.failed_at.retain(|resource, _| record.is_none_or(|record| record.spec(resource).is_some()));
        self.failed_at.insert(report.resource.clone(), wall_ms);
    }

    /// Among more than two a report is decided without this node's disk: what it gives back is written here first
    /// (R-TAKE-1). True if that has to stand in the outputs before the report is handed in: to another
    /// node, as our own proposal is written together with it.
    pub(crate) fn note_spent(&mut self, report: &OutgoingReport) -> bool {
        if !self.is_many() || !report.spends() {
            return false;
        }
        let Some(record) = self.ledger.record() else { return false };
        let (epoch, mut spent) = self
            .ledger
            .spent_assignments()
            .filter(|(epoch, _)| record.descends_from(epoch))
            .unwrap_or_else(|| (record.epoch.clone(), SpentAssignments::new()));
        spent.retain(|id, _| record.spec(id).is_some());
        let newest = spent.entry(report.resource.clone()).or_insert(report.upto);
        *newest = report.upto.max(*newest);
        self.ledger.set_spent_assignments(&epoch, &spent);
        !self.ledger.is_dc()
    }
}
