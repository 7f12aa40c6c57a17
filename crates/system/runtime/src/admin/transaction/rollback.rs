//! Finds the version that `hearth rollback` restores.

use super::cluster::ClusterClient;
use super::proposal::{Proposal, ProposalKind};
use crate::admin::versions::variants::ClusterFiles;
use hearth_api::{ChangeError, ConfigFiles};
use hearth_types::{ConfigVersion, VersionKind};
use std::collections::BTreeSet;

/// The start of a rollback's comment. The number of the restored version follows, and then a suffix if the operator has chosen it.
const ROLLBACK_COMMENT_PREFIX: &str = "rollback to version ";

/// Proposes the files of the version `number`, or else those from before the latest change that has not been undone.
pub(super) fn propose_rollback(cluster: &ClusterClient<'_>, number: Option<u64>) -> Result<Proposal, ChangeError> {
    let current = cluster.current_files()?;
    // A rollback to a chosen version is a change like any other, so the next step back undoes it.
    let suffix = if number.is_some() { ", chosen by number" } else { "" };
    let (number, files) = match number {
        Some(number) => (number, files_to_restore(cluster, &current, cluster.history.version(number)?)?),
        None => previous_version(cluster, &current)?,
    };
    require_same_nodes(cluster, &files, number)?;
    let comment = Some(format!("{ROLLBACK_COMMENT_PREFIX}{number}{suffix}"));
    Ok(Proposal { files, current, kind: ProposalKind::Rollback(number), comment, includes_local_edits: false })
}

/// Returns the files of a version, with an ha.cf also for the nodes that were offline when it was made.
fn files_to_restore(
    cluster: &ClusterClient<'_>,
    current: &ClusterFiles,
    version: &ConfigVersion,
) -> Result<ConfigFiles, ChangeError> {
    let local = cluster.history.local.as_str();
    let author = cluster.history.online_nodes().find(|node| *node == version.node.as_str()).unwrap_or(local);
    let missing = || ChangeError::failed(format!("no online node has the files of version {}", version.number));
    Ok(current
        .distribute(&cluster.fetch_version(version)?.ok_or_else(missing)?.for_node(author), author)
        .for_node(local))
}

/// Returns the version before the latest change that has not been undone.
fn previous_version(cluster: &ClusterClient<'_>, current: &ClusterFiles) -> Result<(u64, ConfigFiles), ChangeError> {
    let (local, running) = &current.running[0];
    let running = current.distribute(running, local);
    if !cluster.history.is_current {
        let error = ChangeError::failed("the files on this node are not those that the cluster runs");
        return Err(error.help("name a version from `hearth history`, or run this on another node"));
    }

    let versions = &cluster.history.versions;
    let was_in_force = |version: &ConfigVersion| version.kind != VersionKind::Step && !version.is_superseded();
    let mut max_number = u64::MAX;
    while let Some(version) = versions.iter().rfind(|version| version.number <= max_number && was_in_force(version)) {
        let files = files_to_restore(cluster, current, version)?;
        let replaces_script = || {
            let checks = cluster.check_files(&files)?;
            Ok::<_, ChangeError>(checks.iter().any(|(_, check)| check.copies.values().any(Option::is_some)))
        };
        if !cluster.is_same_version(&files, &running) || (!files.referenced.is_empty() && replaces_script()?) {
            return Ok((version.number, files));
        }

        // Skip the versions that a rollback or a revert has undone. A revert can be traced because it reuses the id of
        // the version that it restores.
        let rolled_back_to =
            version.comment.strip_prefix(ROLLBACK_COMMENT_PREFIX).and_then(|number| number.parse().ok());
        let first_with_id = versions.iter().find(|entry| entry.id == version.id);
        let original = first_with_id.map_or(version.number, |entry| entry.number);
        max_number = rolled_back_to.unwrap_or(original).min(version.number.saturating_sub(1));
    }
    Err(ChangeError::failed("there is no earlier version").help("`hearth history` lists the versions"))
}

/// Refuses to return to a version with a different node list. That is rarely intended, and it changes how failover
/// works.
fn require_same_nodes(cluster: &ClusterClient<'_>, files: &ConfigFiles, number: u64) -> Result<(), ChangeError> {
    let history = &cluster.history;
    let current_nodes: BTreeSet<&str> = history.online.iter().chain(&history.offline).map(String::as_str).collect();
    // The version may not list the local node, but it can be parsed as any node that it does list.
    let parse_as = |node: &&str| cluster.parse_as(node, files);
    let Some(config) = current_nodes.iter().find_map(parse_as) else { return Ok(()) };
    let version_nodes: BTreeSet<&str> = config.cluster.nodes.iter().map(|node| node.as_str()).collect();
    if version_nodes == current_nodes {
        return Ok(());
    }

    let text = format!("version {number} has other nodes: {}", Vec::from_iter(version_nodes).join(", "));
    Err(ChangeError::refused(text).help("change the nodes with `hearth node add` or `hearth node remove` first"))
}
