//! Sends this node's reports to the DC until the cluster state shows them.

use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_cib::{Entry, MemberState};
use hearth_types::Timestamp;
use std::time::Duration;

/// The interval after which reports that the cluster state does not show are sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);

impl Lease {
    /// Returns the `Leased` log entry, by which this node declares that it keeps resources only while it has a lease.
    /// Returns `None` if the cluster state already shows that for this epoch and incarnation (R-LEASE-4).
    pub(crate) fn leased_entry(&self, cluster: &Cluster) -> Option<Entry> {
        let state = cluster.cluster_state().filter(|state| state.has_leases() && self.confirmed)?;
        let node = state.nodes.get(cluster.local())?;
        let due = !node.uses_lease && node.incarnation == cluster.incarnation() && node.member == MemberState::Admitted;
        (due && !cluster.adoptions().is_joining()).then(|| Entry::Leased {
            node: cluster.local().clone(),
            incarnation: cluster.incarnation(),
            epoch: state.epoch.clone(),
        })
    }

    /// Returns the log entry that reports the timeout or the loss of this node's hardware watchdog. Returns `None` if
    /// the cluster state is already up to date (R-LEASE-7, R-TAKE-2).
    pub(crate) fn watchdog_entry(&self, cluster: &Cluster) -> Option<Entry> {
        let state = cluster.cluster_state()?;
        let node = state.nodes.get(cluster.local())?;
        let timeout_ms = self.watchdog.hardware_reset_ms();
        // Only a failure of the device retracts the report. Being lost or unconfirmed does not disarm the watchdog.
        let watchdog_matters = state.has_leases() || cluster.config().cluster.tiebreaker_disk.is_some();
        let may_report = watchdog_matters && self.confirmed && node.member == MemberState::Admitted;
        let due = node.watchdog_ms != timeout_ms
            && node.incarnation == cluster.incarnation()
            && (timeout_ms.is_none() || may_report);
        due.then(|| Entry::WatchdogStatus {
            node: cluster.local().clone(),
            incarnation: cluster.incarnation(),
            timeout_ms,
        })
    }

    /// Returns true while this node is waiting for a peer to confirm its cluster state. Meanwhile it neither stops nor
    /// renews the resources that it found running, and only the address gate limits them. With majority leases this
    /// lasts at most `deadtime`, the time needed to reach the peers.
    pub(crate) fn awaits_confirmation(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let has_leases = cluster.has_majority_leases();
        let is_listening =
            !has_leases || now < cluster.members().started_at() + cluster.config().cluster.timing.deadtime;
        !self.confirmed && !cluster.has_no_epoch() && !self.is_isolated() && is_listening
    }

    /// Reports a change of the watchdog to the DC immediately, because a node that takes over relies on the recorded
    /// timeout (R-TAKE-2). Returns true if a report was submitted.
    ///
    /// An unconfirmed report is resent periodically with the other reports, and not on every change of the cluster
    /// state.
    fn report_watchdog(&self, cluster: &mut Cluster, agreement: &mut Agreement, resources: &mut Resources) -> bool {
        let Some(entry) = self.watchdog_entry(cluster) else { return false };
        let Entry::WatchdogStatus { timeout_ms, .. } = &entry else { return false };

        let state = cluster.cluster_state();
        let generation = state.and_then(|state| state.nodes.get(cluster.local())).map(|node| node.generation);
        let reported = state.map(|state| state.epoch.clone()).zip(generation);
        let reported = reported.map(|(epoch, generation)| (epoch, generation, *timeout_ms));

        let submitted =
            resources.watchdog_report() != reported.as_ref() && agreement.submit_entries(cluster, vec![entry]);
        if submitted {
            resources.note_watchdog_report(reported);
        }
        submitted
    }

    /// Resends the reports that the cluster state does not show yet. The `Probed` entry is withheld while `is_merging`
    /// is true (R-LEDGER-10).
    pub(crate) fn send_reports(
        &self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        resources: &mut Resources,
        now: Timestamp,
        is_merging: bool,
    ) {
        let dc = if cluster.replica().is_learner() { cluster.known_dc() } else { cluster.replica().dc() };
        resources.update_last_dc(now, dc);

        if let Some(entry) = self.leased_entry(cluster).filter(|_| resources.lease_reported_for() != cluster.epoch())
            && agreement.submit_entries(cluster, vec![entry])
        {
            resources.note_lease_report(cluster.epoch().cloned());
        }

        let just_reported = self.report_watchdog(cluster, agreement, resources);
        if now < resources.resend_at() || cluster.cluster_state().is_none() {
            return;
        }

        resources.schedule_resend(now + agreement.dc_retry_interval(cluster, RESEND_INTERVAL));
        let mut entries: Vec<Entry> =
            resources.executor().unconfirmed_reports().map(|report| cluster.report_entry(report)).collect();
        // An entry that this node has already proposed as the DC needs no duplicate.
        let node = cluster.state_with_pending().and_then(|state| state.nodes.get(cluster.local()));
        let probed = node.is_some_and(|node| node.has_probed);
        if resources.executor().are_probes_reported() && !probed && !is_merging {
            entries.push(Entry::Probed { node: cluster.local().clone(), incarnation: cluster.incarnation() });
        }

        entries.extend(self.leased_entry(cluster));
        entries.extend(self.watchdog_entry(cluster).filter(|_| !just_reported));
        if !entries.is_empty() {
            agreement.submit_entries(cluster, entries);
        }
    }
}
