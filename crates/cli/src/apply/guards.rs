//! Validates new files on every online node, and refuses those that would do harm.

use super::cluster::Cluster;
use crate::trouble::{Exit, Trouble};
use hearth_config::Bridge;
use hearth_control::{CONFIG_BYTES_MAX, ConfigFiles, FileCheck};

/// Returns the result of checking `files` on each online node, the local one first.
pub(super) fn validate<'a>(
    cluster: &'a Cluster<'_>,
    files: &ConfigFiles,
) -> Result<Vec<(&'a str, FileCheck)>, Trouble> {
    let refusal = |text: String| Trouble::new(Exit::Configuration, text);
    let size = files.size();
    if size > CONFIG_BYTES_MAX {
        let trouble =
            refusal(format!("the files have {} KiB, and the limit is {}", size >> 10, CONFIG_BYTES_MAX >> 10));
        return Err(trouble.help("copy them to every node, and run `hearth reload` on each"));
    }
    let checks = cluster.check(files)?;
    if checks.iter().any(|(node, check)| *node == cluster.history.local && check.has_key_edits) {
        let trouble = refusal("authkeys was edited, and this command does not distribute keys".to_owned());
        return Err(trouble.help("undo the edit and use `hearth key rotate`, or load it with `hearth reload`"));
    }
    Ok(checks)
}

/// Refuses what is most likely a mistake. The first of `checks` is the local node's.
pub(super) fn refuse_risks(checks: &[(&str, FileCheck)], is_rollback: bool) -> Result<(), Trouble> {
    let refusal = |text: String, help: String| {
        Err(Trouble::new(Exit::Configuration, text).help(format!("{help}, or add --force")))
    };
    if let Some((local, check)) = checks.first().filter(|(_, check)| !is_rollback && !check.undone.is_empty()) {
        let current = checks.iter().find(|(_, check)| check.is_current).map_or("a current node", |(node, _)| node);
        let text = format!("the files on {local} are outdated, and would undo {}", check.undone.join(", "));
        return refusal(text, format!("make the change on {current} and run `hearth apply` there"));
    }
    let mut missing = checks.iter().filter_map(|(_, check)| check.missing.as_ref());
    let first = missing.next().into_iter().flatten();
    if let Some(resource) = first.into_iter().find(|id| missing.clone().all(|others| others.contains(id))) {
        let text = format!(
            "no online node has the agent, program or interface of {resource}, so this change would stop a running resource"
        );
        return refusal(text, "correct the name or install what is missing".to_owned());
    }
    let mut failing =
        checks.iter().filter(|(_, check)| check.missing.is_some()).map(|(_, check)| &check.failing_checks);
    let mut first = failing.next().into_iter().flatten();
    if let Some((name, reason)) = first.find(|(name, _)| failing.clone().all(|others| others.contains_key(*name))) {
        let text = format!("the new check {name} fails on every online node ({reason}), so its group could not run");
        return refusal(text, "correct the check or start what it tests".to_owned());
    }
    Ok(())
}

/// Returns the first objection of any node.
pub(super) fn refuse_objections(checks: &[(&str, FileCheck)]) -> Result<(), Trouble> {
    let Some((node, check)) = checks.iter().find(|(_, check)| !check.objections.is_empty()) else { return Ok(()) };
    Err(Trouble::new(Exit::Configuration, format!("{node} refuses the files: {}", check.objections.join("\n"))))
}

/// Checks the intermediate step. `has_other_steps`: the change also needs a restart, or changes the node list.
pub(super) fn check_bridge(
    cluster: &Cluster<'_>,
    bridge: &Bridge,
    before: &ConfigFiles,
    has_other_steps: bool,
) -> Result<(), Trouble> {
    if has_other_steps {
        let text =
            "heartbeat paths and times cannot change together with the nodes, or with a setting that needs a restart";
        return Err(Trouble::new(Exit::Configuration, text).help("apply these changes one after the other"));
    }
    if let Some(node) = cluster.history.offline.first().filter(|_| bridge.needs_all_nodes) {
        let text = format!("{node} is offline, and with its old heartbeat paths or times it could not rejoin");
        return Err(Trouble::new(Exit::Configuration, text).help(format!("start {node} first, or remove it")));
    }
    let step = ConfigFiles { ha_cf: Some(bridge.ha_cf.clone()), ..before.clone() };
    let checked = cluster.check(&step).and_then(|checks| refuse_objections(&checks));
    checked.map_err(|trouble| trouble.help(format!("this concerns the intermediate step: {}", bridge.description)))
}
