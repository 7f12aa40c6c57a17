//! Validates new files on every online node, and refuses those that would do harm.

use super::cluster::ClusterClient;
use super::transition::Transition;
use crate::error::{CliError, Exit};
use hearth_control::{CONFIG_BYTES_MAX, ConfigFiles, FileCheck};

/// Returns the result of checking `files` on each online node, the local one first.
pub(super) fn validate_files<'a>(
    cluster: &'a ClusterClient<'_>,
    files: &ConfigFiles,
) -> Result<Vec<(&'a str, FileCheck)>, CliError> {
    let refusal = |text: String| CliError::new(Exit::Configuration, text);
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

/// Refuses a change that is most likely a mistake. The first of `checks` must be that of the local node.
pub(super) fn reject_risky_change(checks: &[(&str, FileCheck)], is_rollback: bool) -> Result<(), CliError> {
    let refusal = |text: String, help: String| {
        Err(CliError::new(Exit::Configuration, text).help(format!("{help}, or add --force")))
    };
    if let Some((local, check)) = checks.first().filter(|(_, check)| !is_rollback && !check.undone.is_empty()) {
        let current = checks.iter().find(|(_, check)| check.is_current).map_or("a current node", |(node, _)| node);
        let text = format!("the files on {local} are outdated, and would undo {}", check.undone.join(", "));
        return refusal(text, format!("make the change on {current} and run `hearth apply` there"));
    }

    let mut missing = checks.iter().filter_map(|(_, check)| check.missing.as_ref());
    let missing_on_first = missing.next().into_iter().flatten();
    if let Some(resource) = missing_on_first.into_iter().find(|id| missing.clone().all(|others| others.contains(id))) {
        let problem = match checks.iter().find_map(|(_, check)| check.unready.get(resource)) {
            Some(reason) => format!("no online node can start {resource} ({reason})"),
            None => format!("no online node has the agent, program or interface of {resource}"),
        };
        let text = format!("{problem}, so this change would stop a running resource");
        return refusal(text, "correct the name or install what is missing".to_owned());
    }

    let mut failing =
        checks.iter().filter(|(_, check)| check.missing.is_some()).map(|(_, check)| &check.failing_checks);
    let mut failing_on_first = failing.next().into_iter().flatten();
    if let Some((name, reason)) =
        failing_on_first.find(|(name, _)| failing.clone().all(|others| others.contains_key(*name)))
    {
        let text = format!("the new check {name} fails on every online node ({reason}), so its group could not run");
        return refusal(text, "correct the check or start what it tests".to_owned());
    }
    Ok(())
}

/// Fails if any node refuses the files, and reports the reasons of the first such node.
pub(super) fn require_nodes_accept(checks: &[(&str, FileCheck)]) -> Result<(), CliError> {
    let Some((node, check)) = checks.iter().find(|(_, check)| !check.objections.is_empty()) else { return Ok(()) };
    Err(CliError::new(Exit::Configuration, format!("{node} refuses the files: {}", check.objections.join("\n"))))
}

/// Checks the intermediate step of a change. `has_other_steps` is true if the change also needs a restart, or changes
/// the node list.
pub(super) fn check_transition(
    cluster: &ClusterClient<'_>,
    transition: &Transition,
    has_other_steps: bool,
) -> Result<(), CliError> {
    if has_other_steps {
        let text =
            "heartbeat paths and times cannot change together with the nodes, or with a setting that needs a restart";
        return Err(CliError::new(Exit::Configuration, text).help("apply these changes one after the other"));
    }

    if let Some(node) = cluster.history.offline.first().filter(|_| transition.needs_all_nodes) {
        let text = format!("{node} is offline, and with its old heartbeat paths or times it could not rejoin");
        return Err(CliError::new(Exit::Configuration, text).help(format!("start {node} first, or remove it")));
    }

    let checked = cluster.check_files(&transition.files).and_then(|checks| require_nodes_accept(&checks));
    checked.map_err(|error| error.help(format!("this concerns the intermediate step: {}", transition.description)))
}
