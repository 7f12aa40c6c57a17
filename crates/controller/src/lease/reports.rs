//! What this node says to the DC until the record shows it.

use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_cib::{Entry, MemberState, WATCHED_FROM};
use hearth_types::Timestamp;
use std::time::Duration;

/// Span after which reports that the record does not show are sent again.
const RESEND: Duration = Duration::from_millis(500);

impl Lease {
    /// Says to the DC that this node keeps things only by its lease, once for each epoch and run until the record shows
    /// it (R-LEASE-4).
    pub(crate) fn leased_entry(&self, cluster: &Cluster) -> Option<Entry> {
        let record = cluster.ledger().record().filter(|record| record.has_leases() && self.confirmed)?;
        let node = record.nodes.get(cluster.local())?;
        let due = !node.leased && node.incarnation == cluster.incarnation() && node.member == MemberState::Admitted;
        (due && !cluster.adoptions().is_joining()).then(|| Entry::Leased {
            node: cluster.local().clone(),
            incarnation: cluster.incarnation(),
            epoch: record.epoch.clone(),
        })
    }

    /// Says to the DC what resets this machine when it cannot stop in time, or that nothing does any more, until the record
    /// shows it (R-LEASE-7, R-TAKE-2).
    pub(crate) fn watched_entry(&self, cluster: &Cluster) -> Option<Entry> {
        let record = cluster.ledger().record().filter(|record| record.wire_version >= WATCHED_FROM)?;
        let node = record.nodes.get(cluster.local())?;
        let timeout_ms = self.watchdog.outlives_the_kernel();
        // Only the device takes it back: what this node has lost, or does not know yet, disarms nothing.
        let matters = record.has_leases() || cluster.config().cluster.tiebreaker_disk.is_some();
        let leases = matters && self.confirmed && node.member == MemberState::Admitted;
        let due = node.watchdog_ms != timeout_ms
            && node.incarnation == cluster.incarnation()
            && (timeout_ms.is_none() || leases);
        due.then(|| Entry::Watched { node: cluster.local().clone(), incarnation: cluster.incarnation(), timeout_ms })
    }

    /// Before anything is confirmed, what was found running is neither ended nor extended: the gate decides. Where leases
    /// bind, only for as long as it takes to hear the others.
    pub(crate) fn is_undecided(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let leases = cluster.has_leases();
        let listens = !leases || now < cluster.members().started_at() + cluster.config().cluster.timing.deadtime;
        !self.confirmed && !cluster.ledger().has_no_epoch() && !self.is_isolated() && listens
    }

    /// Whoever goes on without this node must know by then what resets it (R-TAKE-2): said at once, and repeated with the
    /// reports, not with every change of the record. True if it was said now.
    fn report_watchdog(&self, cluster: &mut Cluster, agreement: &mut Agreement, resources: &mut Resources) -> bool {
        let Some(entry) = self.watched_entry(cluster) else { return false };
        let Entry::Watched { timeout_ms, .. } = &entry else { return false };
        let record = cluster.ledger().record();
        let admission = record.and_then(|record| record.nodes.get(cluster.local())).map(|node| node.admission);
        let said = record.map(|record| record.epoch.clone()).zip(admission);
        let said = said.map(|(epoch, admission)| (epoch, admission, *timeout_ms));
        let is_news = resources.watched_said() != said.as_ref() && agreement.submit(cluster, vec![entry]);
        if is_news {
            resources.note_watchdog_report(said);
        }
        is_news
    }

    /// Repeats reports that the record does not show. `Probed` waits while the node `is_merging` (R-LEDGER-10).
    pub(crate) fn report(
        &self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        resources: &mut Resources,
        now: Timestamp,
        is_merging: bool,
    ) {
        let dc = if cluster.ledger().is_learner() { cluster.known_dc() } else { cluster.ledger().dc() };
        resources.follow_dc(now, dc);
        if let Some(entry) = self.leased_entry(cluster).filter(|_| resources.leased_said() != cluster.ledger().epoch())
            && agreement.submit(cluster, vec![entry])
        {
            resources.note_lease_report(cluster.ledger().epoch().cloned());
        }
        let just_said = self.report_watchdog(cluster, agreement, resources);
        if now < resources.resend_at() || cluster.ledger().record().is_none() {
            return;
        }
        resources.schedule_resend(now + agreement.repeat_to_dc_after(cluster, RESEND));
        let mut entries: Vec<Entry> =
            resources.executor().unconfirmed_reports().map(|report| cluster.as_entry(report)).collect();
        // What the DC itself has under way already needs no second entry.
        let node = cluster.record_with_pending().and_then(|record| record.nodes.get(cluster.local()));
        let probed = node.is_some_and(|node| node.probed);
        if resources.executor().probes_reported() && !probed && !is_merging {
            entries.push(Entry::Probed { node: cluster.local().clone(), incarnation: cluster.incarnation() });
        }
        entries.extend(self.leased_entry(cluster));
        entries.extend(self.watched_entry(cluster).filter(|_| !just_said));
        if !entries.is_empty() {
            agreement.submit(cluster, entries);
        }
    }
}
