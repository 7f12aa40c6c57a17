//! Validates new files on every online node, and refuses a change that could not be installed safely.

use super::cluster::{ClusterClient, poll_until_ok};
use super::proposal::Proposal;
use super::transition::Transition;
use hearth_api::{CONFIG_BYTES_MAX, ChangeError, ConfigFiles, FileCheck};
use hearth_config::NodeListChange;
use hearth_types::NodeName;
use std::time::Duration;

/// The time for which a change waits for the verdict on the previous one.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the result of checking `files` on each online node, the local one first.
pub(super) fn validate_files(
    cluster: &ClusterClient<'_>,
    files: &ConfigFiles,
) -> Result<Vec<(String, FileCheck)>, ChangeError> {
    let refusal = |text: String| ChangeError::refused(text);
    let size = files.total_size();
    if size > CONFIG_BYTES_MAX {
        let error = refusal(format!("the files have {} KiB, and the limit is {}", size >> 10, CONFIG_BYTES_MAX >> 10));
        return Err(error.help("copy them to every node, and run `hearth reload` on each"));
    }

    let checks = cluster.check_files(files)?;
    if checks.iter().any(|(node, check)| *node == cluster.history.local && check.has_key_edits) {
        let error = refusal("authkeys was edited, and this command does not distribute keys".to_owned());
        return Err(error.help("undo the edit and use `hearth key rotate`, or load it with `hearth reload`"));
    }
    Ok(checks)
}

/// Fails if any node refuses the files, and reports the reasons of the first such node.
pub(super) fn require_nodes_accept(checks: &[(String, FileCheck)]) -> Result<(), ChangeError> {
    let Some((node, check)) = checks.iter().find(|(_, check)| !check.objections.is_empty()) else { return Ok(()) };
    Err(ChangeError::refused(format!("{node} refuses the files: {}", check.objections.join("\n"))))
}

/// Checks the intermediate step of a change. `has_other_steps` is true if the change also needs a restart, or changes
/// the node list.
pub(super) fn check_transition(
    cluster: &ClusterClient<'_>,
    transition: &Transition,
    has_other_steps: bool,
) -> Result<(), ChangeError> {
    if has_other_steps {
        let text =
            "heartbeat paths and times cannot change together with the nodes, or with a setting that needs a restart";
        return Err(ChangeError::refused(text).help("apply these changes one after the other"));
    }

    if let Some(node) = cluster.history.offline.first().filter(|_| transition.needs_all_nodes) {
        let text = format!("{node} is offline, and with its old heartbeat paths or times it could not rejoin");
        return Err(ChangeError::refused(text).help(format!("start {node} first, or remove it")));
    }

    let checked = cluster.check_files(&transition.files).and_then(|checks| require_nodes_accept(&checks));
    checked.map_err(|error| error.help(format!("this concerns the intermediate step: {}", transition.description)))
}

/// Refuses to shut a node down for its removal if the files could not be changed afterwards. The controller refuses a node that is
/// unknown or local.
pub(super) fn check_removal(cluster: &ClusterClient<'_>, node: &NodeName) -> Result<(), ChangeError> {
    if !cluster.history.online_nodes().skip(1).any(|name| name == node.as_str()) {
        return Ok(());
    }
    let proposal =
        Proposal::from_node_list(cluster, &NodeListChange::Remove { node: node.clone(), addresses: Vec::new() })?;
    for name in cluster.history.online_nodes().filter(|name| *name != node.as_str()) {
        let check = cluster.check_on(name, &proposal.files)?;
        if check.overwrites_edits && check.equivalent_files.is_none() && name != cluster.history.local {
            let text = format!("the files on {name} have edits that were never applied, and would be overwritten");
            return Err(ChangeError::refused(text).help("nothing was changed; apply or undo them first"));
        }
    }
    Ok(())
}

/// Waits until the previous change is kept or reverted. A version without a fallback would end its verification.
pub(super) fn await_earlier_verdict(cluster: &ClusterClient<'_>) -> Result<(), ChangeError> {
    let has_verdict = || {
        let error =
            ChangeError::failed("the previous change is still being verified, and could not be undone after this one");
        let error = error.help("wait until its groups have started, run `hearth rollback`, or add --no-revert");
        Ok(if cluster.reopen()?.history.is_verifying { Err(error) } else { Ok(()) })
    };
    poll_until_ok(VERDICT_TIMEOUT, has_verdict)?
}
