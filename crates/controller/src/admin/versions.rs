//! The controller's share of `hearth apply` (R-JOIN-6): it commits versions, and tells the driver which one to install.

use crate::cluster::Cluster;
use crate::effects::{Effects, refused};
use crate::lease::Lease;
use crate::requests::{Goal, Requests, Wish};
use crate::{Output, Severity};
use hearth_cib::{Entry, Fallback, Record, VERIFIES_FROM, VERSIONS_FROM};
use hearth_control::{History, Reply};
use hearth_types::{ConfigVersion, NodeName, Timestamp};
use serde::{Deserialize, Serialize};

/// Passes each new version to the driver once.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Installer {
    /// The id of the latest version that it has seen.
    seen: Option<u64>,
}

impl Installer {
    pub(crate) fn follow(&mut self, cluster: &Cluster, lease: &Lease, fx: &mut Effects) {
        // A saved state may name a version that the cluster has long replaced.
        let is_member = |record: &&Record| lease.confirmed() && record.is_admitted(cluster.local());
        let Some(record) = cluster.record().filter(is_member) else { return };
        let Some(version) = record.version_to_install(cluster.local()) else { return };
        if self.seen.replace(version.id) != Some(version.id) {
            fx.out.push(Output::InstallVersion { version: version.clone(), base: record.versions.base });
        }
    }
}

/// Refuses a command that needs wire version [`VERSIONS_FROM`] while an older one is in use.
pub(crate) fn require_wire_version(cluster: &Cluster) -> Result<(), Reply> {
    let wire = cluster.in_use();
    if wire >= VERSIONS_FROM {
        return Ok(());
    }
    let reason = format!("protocol version {wire} is in use, and this command needs {VERSIONS_FROM}");
    Err(refused(reason, cluster.wire_version_note().as_deref(), false))
}

/// Returns the reply to `Request::History`.
pub(crate) fn history(cluster: &Cluster, record: &Record) -> Reply {
    let is_online = |name: &&NodeName| *name == cluster.local() || cluster.is_with_us(record, name);
    let (online, offline): (Vec<&NodeName>, Vec<&NodeName>) = record.node_order.iter().partition(is_online);
    let names = |nodes: Vec<&NodeName>| nodes.into_iter().map(ToString::to_string).collect();
    let is_current = record.digest == cluster.digest().1;
    let history = History {
        versions: record.versions.list.clone(),
        local: cluster.local().to_string(),
        online: names(online),
        offline: names(offline),
        is_current,
        is_settled: is_current && !record.has_removed_running(),
        can_revert: record.wire_version >= VERIFIES_FROM,
        is_verifying: record.versions.verification.is_some(),
        last_revert: record.versions.last_revert.clone().map(|(index, harm)| (index.0, harm)),
    };
    Reply::History { history: Box::new(history) }
}

/// Turns a version into a request to the DC. With `may_revert`, the cluster returns to the previous version if this one does harm.
pub(crate) fn committing(
    requests: &mut Requests,
    cluster: &Cluster,
    version: ConfigVersion,
    may_revert: bool,
) -> Result<Wish, Reply> {
    require_wire_version(cluster)?;
    let request = requests.next_request(cluster);
    let goal = Goal::Said(format!("Version {} was submitted.", version.number));
    let fallback = may_revert.then_some(Fallback::BeforeVersion { number: version.number, id: version.id });
    Ok(Wish::new(request.clone(), verified(cluster, Entry::Version { request, version }, fallback), goal))
}

/// Returns the entry that commits `change` and begins its verification, if there is a fallback and the wire version has that.
pub(crate) fn verified(cluster: &Cluster, change: Entry, fallback: Option<Fallback>) -> Entry {
    match fallback.filter(|_| cluster.record().is_some_and(|record| record.wire_version >= VERIFIES_FROM)) {
        Some(fallback) => Entry::Batch(vec![change, Entry::Verify { fallback }]),
        None => change,
    }
}

/// Reports that this node keeps running its old files.
pub(crate) fn report_failure(cluster: &Cluster, fx: &mut Effects, now: Timestamp, number: u64, reason: &str) {
    let text = format!("Configuration version {number} is not in effect on {}: {reason}", cluster.local());
    fx.events.record_cause(now, Severity::Error, "file-kept", cluster.local().clone(), text);
}
