//! The controller's part of `hearth apply` (R-JOIN-6): it commits configuration versions, and notifies the driver of
//! the one to install.

use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::{Effects, refused};
use crate::lease::Lease;
use crate::requests::{CommandGoal, CommandProposal, Requests};
use crate::{Output, Severity};
use hearth_api::{History, Reply};
use hearth_cib::{ClusterState, Entry, RevertTarget, VerificationStage};
use hearth_types::{ConfigVersion, NodeName};
use serde::{Deserialize, Serialize};

/// A tracker that passes each new configuration version to the driver once.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct VersionInstaller {
    /// The id of the last version that was passed to the driver.
    last_version_id: Option<u64>,
    /// The id of the last version that the driver has installed.
    installed_id: Option<u64>,
}

impl VersionInstaller {
    pub(crate) fn finish_installation(&mut self, id: u64) {
        self.installed_id = Some(id);
    }

    /// Returns true if this node has the files of the latest version, and the cluster is running their resources.
    pub(crate) fn is_in_effect(&self, cluster: &Cluster, state: &ClusterState) -> bool {
        let is_installed = |version: &ConfigVersion| self.installed_id == Some(version.id);
        state.version_to_install(cluster.local()).is_none_or(is_installed) && state.digest == cluster.digest().1
    }

    pub(crate) fn install_latest_version(&mut self, cluster: &Cluster, lease: &Lease, fx: &mut Effects) {
        // A saved state may name a version that the cluster has long replaced.
        let is_member = |state: &&ClusterState| lease.confirmed() && state.is_admitted(cluster.local());
        let Some(state) = cluster.cluster_state().filter(is_member) else { return };
        let Some(version) = state.version_to_install(cluster.local()) else { return };
        if self.last_version_id.replace(version.id) != Some(version.id) {
            fx.out.push(Output::InstallVersion { version: version.clone(), base: state.versions.base_digest });
        }
    }
}

/// Returns the reply to `Request::History`.
pub(crate) fn history_reply(cluster: &Cluster, installer: &VersionInstaller, state: &ClusterState) -> Reply {
    let is_online = |name: &&NodeName| *name == cluster.local() || cluster.is_live_member(state, name);
    let (online, offline): (Vec<&NodeName>, Vec<&NodeName>) = state.node_order.iter().partition(is_online);
    let names = |nodes: Vec<&NodeName>| nodes.into_iter().map(ToString::to_string).collect();
    let is_current = state.digest == cluster.digest().1;
    let history = History {
        versions: state.versions.history.clone(),
        local: cluster.local().to_string(),
        online: names(online),
        offline: names(offline),
        is_current,
        is_in_effect: installer.is_in_effect(cluster, state),
        is_settled: is_current && !state.has_removed_resource_running(),
        is_verifying: state.versions.verification.is_some(),
        last_revert: state.versions.last_revert.clone().map(|(index, harm)| (index.0, harm)),
    };
    Reply::History { history: Box::new(history) }
}

/// Turns a version into a request to the DC. With `may_revert`, the cluster returns to the previous version if this one does harm.
pub(crate) fn commit_version_request(
    requests: &mut Requests,
    cluster: &Cluster,
    version: ConfigVersion,
    may_revert: bool,
) -> Result<CommandProposal, Reply> {
    let versions = cluster.cluster_state().map(|state| &state.versions);
    let open = versions.and_then(|versions| versions.verification.as_ref());
    // The resources of the earlier change would be mistaken for those of this one, which then would not be verified.
    if may_revert && open.is_some_and(|open| open.stage != VerificationStage::InEffect) {
        if versions.and_then(|versions| versions.history.last()).is_some_and(|latest| latest.number >= version.number) {
            return Err(Reply::Conflict);
        }
        let help = "see `hearth status`, and repeat this command in a minute, or add --no-revert";
        return Err(refused("the previous change is still being installed".to_owned(), Some(help), false));
    }

    let request = requests.next_request(cluster);
    let goal = CommandGoal::Message(format!("Version {} was submitted.", version.number));
    // The fallback is the last version that was verified.
    let inherited = open
        .and_then(|open| open.fallback.clone())
        .filter(|fallback| matches!(fallback, RevertTarget::BeforeVersion { .. }));
    let fallback = inherited.unwrap_or(RevertTarget::BeforeVersion { number: version.number, id: version.id });
    let change = Entry::Version { request: request.clone(), version };
    let entry = if may_revert { Entry::Batch(vec![change, Entry::Verify { fallback }]) } else { change };
    Ok(CommandProposal::new(request, entry, goal))
}

/// Reports that this node could not install a configuration version, and keeps running with its old files.
pub(crate) fn report_install_failure(cx: &mut Context<'_>, number: u64, reason: &str) {
    let text = format!("Configuration version {number} is not in effect on {}: {reason}", cx.cluster.local());
    cx.fx.events.record_cause(cx.now, Severity::Error, "file-kept", cx.cluster.local().clone(), text);
}
