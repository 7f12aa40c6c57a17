//! Validates new files on every online node, and refuses those that would do harm.

use super::cluster::{ClusterClient, poll_until_ok};
use super::proposal::Proposal;
use super::transition::Transition;
use hearth_api::{CONFIG_BYTES_MAX, ChangeError, ConfigFiles, FileCheck};
use hearth_config::{Config, NodeListChange};
use hearth_types::NodeName;
use std::collections::BTreeSet;
use std::net::IpAddr;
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

/// Refuses a change that is most likely a mistake. The first of `checks` must be that of the local node.
pub(super) fn reject_risky_change(checks: &[(String, FileCheck)], is_rollback: bool) -> Result<(), ChangeError> {
    let refusal = |text: String, help: String| Err(ChangeError::refused(text).help(format!("{help}, or add --force")));
    if let Some((local, check)) = checks.first().filter(|(_, check)| !is_rollback && !check.undone.is_empty()) {
        let current = checks.iter().find(|(_, check)| check.is_current).map_or("a current node", |(node, _)| node);
        let text = format!("the files on {local} are outdated, and would undo {}", check.undone.join(", "));
        return refusal(text, format!("make the change on {current} and run `hearth apply` there"));
    }

    if let Some((_, check)) = checks.first().filter(|(_, check)| !check.stranded.is_empty()) {
        return refusal(check.stranded.join("\n"), "correct the cause".to_owned());
    }
    if let Some((node, reason)) = checks.iter().find_map(|(node, check)| Some((node, check.broken_script.as_ref()?))) {
        return refusal(format!("an edited script fails on {node}: {reason}"), "correct the script".to_owned());
    }

    let mut missing = checks.iter().filter_map(|(_, check)| check.missing.as_ref());
    let missing_on_first = missing.next().into_iter().flatten();
    if let Some(resource) = missing_on_first.into_iter().find(|id| missing.clone().all(|others| others.contains(id))) {
        let problem = match checks.iter().find_map(|(_, check)| check.unready.get(resource)) {
            Some(reason) => format!("no online node can start {resource} ({reason})"),
            None => format!("no online node has the agent, program or interface of {resource}"),
        };
        let text = format!("{problem}, so this change would harm a running service");
        return refusal(text, "correct the mistake or install what is missing".to_owned());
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

/// Refuses a change that removes a virtual IP which a check still tests. The check is not restarted, so it would fail only after
/// the time for a revert, and then take its group down on every node.
pub(super) fn reject_outdated_checks(old: &Config, new: &Config) -> Result<(), ChangeError> {
    let virtual_ips = |config: &Config| -> BTreeSet<IpAddr> {
        config.resources.resources().filter_map(|(_, spec)| Some(spec.address()?.ip)).collect()
    };
    let removed = &virtual_ips(old) - &virtual_ips(new);
    let members = new.resources.resources().filter(|(_, spec)| spec.is_check());
    let members = members.map(|(_, spec)| (spec.id.as_str(), spec.args.join("::")));
    let node_checks = new.model.graph.checks().values().flatten().map(|check| &check.attribute);
    let others = node_checks.chain(new.readiness_tests.values().flatten()).map(|word| (word.as_str(), word.clone()));
    for (name, command) in members.chain(others) {
        if let Some(ip) = removed.iter().find(|ip| names_address(&command, **ip)) {
            let text = format!("this change removes {ip}, but {} still tests that address", crate::secrets::mask(name));
            return Err(ChangeError::refused(text).help("change the check too, or add --force"));
        }
    }
    Ok(())
}

/// Returns true if `text` contains `ip`, and not only as a part of a longer address or name.
fn names_address(text: &str, ip: IpAddr) -> bool {
    let (text, ip) = (text.to_ascii_lowercase(), ip.to_string());
    let continues = |character: char| character.is_ascii_alphanumeric() || character == '.';
    text.match_indices(&ip).any(|(at, _)| {
        let after = &text[at + ip.len()..];
        let has_more_groups = ip.contains(':') && after.starts_with(':') && !after.starts_with("::");
        !text[..at].ends_with(continues) && !after.starts_with(continues) && !has_more_groups
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_found_only_as_a_whole() {
        let names = |text, ip: &str| names_address(text, ip.parse().unwrap());
        for text in ["tcp::10.0.0.5::80", "http://10.0.0.5:8080/", "dig::@10.0.0.5", "--host=10.0.0.5"] {
            assert!(names(text, "10.0.0.5"), "{text}");
        }
        for text in ["http://10.0.0.50/", "110.0.0.5", "10.0.0.5.example.org"] {
            assert!(!names(text, "10.0.0.5"), "{text}");
        }
        assert!(names("http://[2001:DB8::5]:80/", "2001:db8::5") && names("ping::2001:db8::5::-c1", "2001:db8::5"));
        assert!(!names("2001:db8::5:1", "2001:db8::5") && !names("2001:db8::5a", "2001:db8::5"));
    }
}
