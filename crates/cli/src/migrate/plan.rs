//! Translates the old configuration, and checks that a migration or its undo can succeed before anything is changed.

use super::protocol::{ConfigSummary, GroupSummary, HelperRequest, HelperResponse, NodeFacts, OldManager};
use super::session::{NodeSessions, unexpected_response};
use crate::error::{CliError, Exit};
use crate::import::{new_authkeys, read_keepalived, require_complete, translate_keepalived, translate_pacemaker};
use crate::output::write_stdout;
use hearth_display::{sanitize, sanitize_lines};
use hearth_import::{ImportResult, OutputFile, pacemaker};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

/// The shortest dead time that allows a migration. With a shorter dead time, one of the old daemons could take over
/// resources before the daemons on all nodes have been stopped.
const MIN_DEADTIME: Duration = Duration::from_millis(900);

/// A migration plan that has been checked and shown to the operator.
pub(super) struct MigrationPlan {
    from: OldManager,
    files: Vec<OutputFile>,
    inspection: ConfigSummary,
}

fn refusal_error(text: String, help: &str) -> CliError {
    CliError::new(Exit::Configuration, text).help(help)
}

/// Returns the nodes that have an address of the group.
fn address_holders<'a>(nodes: &'a [NodeFacts], group: &GroupSummary) -> Vec<&'a NodeFacts> {
    nodes.iter().filter(|facts| group.addresses.iter().any(|address| has_address(facts, *address))).collect()
}

fn has_address(facts: &NodeFacts, address: IpAddr) -> bool {
    facts.addresses.iter().any(|(held, _, interface)| *held == address && interface != "lo")
}

fn is_in_network(address: IpAddr, network: IpAddr, prefix: u8) -> bool {
    let common_bits = match (address, network) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => return false,
    };
    common_bits >= prefix.into()
}

/// Validates Hearth's files on all nodes, and checks that the command line names exactly the nodes of ha.cf.
pub(super) fn require_all_nodes(nodes: &mut NodeSessions, files: &[OutputFile]) -> Result<ConfigSummary, CliError> {
    let responses = nodes
        .call_all(&HelperRequest::Inspect(files.to_vec()))
        .map_err(|error| CliError { exit: Exit::Configuration, ..error })?;
    let Some(HelperResponse::Inspection(inspection)) = responses.into_iter().next() else {
        return Err(unexpected_response());
    };

    let given_names: BTreeSet<String> = nodes.facts.iter().map(|facts| facts.name.to_lowercase()).collect();
    let configured_names: BTreeSet<String> = inspection.nodes.iter().map(|name| name.to_lowercase()).collect();
    let has_duplicates = given_names.len() < nodes.facts.len();
    if has_duplicates || given_names != configured_names {
        return Err(refusal_error(
            format!("the cluster consists of {}", inspection.nodes.join(", ")),
            "name each of its nodes once",
        ));
    }

    if inspection.has_watchdog {
        let help = "remove `watchdog` from ha.cf and restart the daemons one after the other; add it again afterwards";
        return Err(refusal_error("a watchdog would reset the nodes while the daemons are exchanged".to_owned(), help));
    }
    Ok(inspection)
}

fn translate_old_config(nodes: &mut NodeSessions, from: OldManager) -> Result<ImportResult, CliError> {
    match from {
        OldManager::Heartbeat => Ok(ImportResult::default()),
        OldManager::Keepalived => {
            let sessions = nodes.sessions.iter_mut().zip(&nodes.facts);
            let parsed = sessions.map(|(session, facts)| read_keepalived(&facts.name, &facts.keepalived_conf, session));
            translate_keepalived(&parsed.collect::<Result<Vec<_>, _>>()?)
        }
        OldManager::Pacemaker => {
            let HelperResponse::Text(cib) = nodes.sessions[0].call(&HelperRequest::ReadCib)? else {
                return Err(unexpected_response());
            };
            let interface = |address| {
                let mut local_addresses = nodes.facts[0].addresses.iter();
                local_addresses
                    .find(|(network, prefix, _)| is_in_network(address, *network, *prefix))
                    .map(|(.., name)| name.clone())
            };
            translate_pacemaker(
                Path::new("/etc/corosync/corosync.conf"),
                &mut nodes.sessions[0],
                ("the CIB", &cib),
                &pacemaker::NetworkLookup { resolve: &pacemaker::resolve_host, interface: &interface },
            )
        }
    }
}

/// Translates and checks the configuration, and prints it with the plan.
pub(super) fn make_plan(nodes: &mut NodeSessions, from: OldManager) -> Result<MigrationPlan, CliError> {
    for facts in &nodes.facts {
        if !facts.running_managers.contains(&from) {
            return Err(refusal_error(format!("{from} is not running on {}", facts.name), "start it first"));
        }
        if facts.runs_hearthd || facts.has_state {
            let help = "stop hearthd there and empty /var/lib/hearth: only a new node adopts running resources";
            return Err(refusal_error(format!("hearthd has been used on {}", facts.name), help));
        }
        if facts.has_ha_cf && from != OldManager::Heartbeat && facts.progress.is_none() {
            return Err(refusal_error(
                format!("{} has a file /etc/ha.d/ha.cf already", facts.name),
                "move the files in /etc/ha.d away",
            ));
        }
    }

    let translation = translate_old_config(nodes, from)?;
    write_stdout(&(translation.files_text() + &translation.report_text(false)))?;
    require_complete(&translation)?;

    let mut files = translation.files;
    files.extend((from != OldManager::Heartbeat).then(new_authkeys).transpose()?);
    let inspection = require_all_nodes(nodes, &files)?;
    hearth_runtime::secrets::collect_names(inspection.groups.iter().map(|group| &group.name));

    if from != OldManager::Pacemaker && inspection.deadtime < MIN_DEADTIME {
        let text = format!(
            "{from} fails over in less than {MIN_DEADTIME:?}, which leaves too little time to stop it on all nodes"
        );
        return Err(refusal_error(text, "raise advert_int or deadtime on all nodes first"));
    }

    let mut text = sanitize_lines(inspection.warnings.trim_end());
    text.push_str(if text.is_empty() { "Plan:\n" } else { "\n\nPlan:\n" });
    for group in &inspection.groups {
        let _ = writeln!(text, "  {} stays {}.", sanitize(&group.name), describe_placement(&nodes.facts, group, from)?);
    }
    let _ = writeln!(
        text,
        "  {from} will be terminated on {} and will not start again. hearthd will adopt the running resources, and \
         will start at boot.\n  No resource is stopped or started. Failover is unavailable for a few seconds.",
        nodes.names()
    );
    write_stdout(&text)?;
    Ok(MigrationPlan { from, files, inspection })
}

/// Describes where a group is running. Fails if the group cannot be adopted.
fn describe_placement(nodes: &[NodeFacts], group: &GroupSummary, from: OldManager) -> Result<String, CliError> {
    if let Some(member) = group.non_address_members.first().filter(|_| from == OldManager::Keepalived) {
        let text = format!("{} has {member}, and only virtual IPs can be adopted from keepalived", group.name);
        return Err(refusal_error(text, "switch with a short outage instead; see hearth-from-keepalived(7)"));
    }

    match address_holders(nodes, group)[..] {
        [owner] if group.addresses.iter().all(|address| has_address(owner, *address)) => {
            Ok(format!("on {}", owner.name))
        }
        // A Pacemaker resource may be stopped on purpose.
        [] if group.addresses.is_empty() || from == OldManager::Pacemaker => Ok("as it is".to_owned()),
        _ => Err(refusal_error(
            format!("{} is not running completely on exactly one node", group.name),
            "repair the cluster first",
        )),
    }
}

impl MigrationPlan {
    /// Writes the files on all nodes, and tests the required checks and the heartbeat paths.
    pub(super) fn prepare_nodes(&self, nodes: &mut NodeSessions) -> Result<(), CliError> {
        nodes.call_all(&HelperRequest::Prepare(self.from, self.files.clone()))?;
        for (response, facts) in nodes.call_all(&HelperRequest::TryChecks)?.into_iter().zip(&nodes.facts) {
            let HelperResponse::Failures(failures) = response else { return Err(unexpected_response()) };
            let owned_groups = self
                .inspection
                .groups
                .iter()
                .filter(|group| group.addresses.iter().any(|address| has_address(facts, *address)));
            if let Some((check, reason)) =
                owned_groups.flat_map(|group| &group.required_checks).find_map(|check| failures.get_key_value(check))
            {
                let text = format!("{check} fails on {} ({reason}), so its group would not stay there", facts.name);
                return Err(refusal_error(text, "run the check by hand there"));
            }
        }

        // The heartbeat paths need no test when migrating from Heartbeat, because Heartbeat is still using the same
        // paths and ports.
        if self.from == OldManager::Heartbeat { Ok(()) } else { self.test_heartbeat_paths(nodes) }
    }

    fn test_heartbeat_paths(&self, nodes: &mut NodeSessions) -> Result<(), CliError> {
        let is_virtual =
            |address: &IpAddr| self.inspection.groups.iter().any(|group| group.addresses.contains(address));
        let mut targets = Vec::new();
        for (address, _, interface) in
            nodes.facts.iter().flat_map(|facts| &facts.addresses).filter(|entry| !is_virtual(&entry.0))
        {
            let paths = self.inspection.paths.iter().filter(|(name, _)| name == interface);
            targets.extend(paths.map(|(_, port)| SocketAddr::new(*address, *port)));
        }

        nodes.call_all(&HelperRequest::Listen)?;
        let responses = nodes.call_all(&HelperRequest::ProbePaths(targets, nodes.facts.len() - 1))?;
        for (response, facts) in responses.into_iter().zip(&nodes.facts) {
            let HelperResponse::Names(received_names) = response else { return Err(unexpected_response()) };
            if let Some(peer) =
                nodes.facts.iter().find(|peer| peer.name != facts.name && !received_names.contains(&peer.name))
            {
                let text = format!("heartbeats from {} would not reach {}", peer.name, facts.name);
                return Err(refusal_error(text, "open UDP port 694 between the nodes"));
            }
        }
        Ok(())
    }
}

/// Checks that the old manager can take over the resources where they are running now.
pub(super) fn check_undo(nodes: &mut NodeSessions, from: OldManager) -> Result<(), CliError> {
    let inspection = require_all_nodes(nodes, &[])?;
    if from != OldManager::Heartbeat {
        return Ok(());
    }

    // Heartbeat starts each group on its preferred node, without checking whether another node is running it.
    let daemon_index = nodes.facts.iter().position(|facts| facts.runs_hearthd);
    let status = daemon_index
        .map(|index| nodes.sessions[index].call(&HelperRequest::Status).and_then(super::expect_status))
        .transpose()?;

    for group in &inspection.groups {
        let views = status.iter().flat_map(|status| &status.groups).filter(|view| view.label() == group.name);
        let holder_names = address_holders(&nodes.facts, group).into_iter().map(|facts| &facts.name);
        let mut owners = holder_names.chain(views.filter_map(|view| view.node.as_ref()));
        if let Some(owner) =
            owners.find(|owner| group.preferred.as_ref().is_none_or(|preferred| !preferred.eq_ignore_ascii_case(owner)))
        {
            let text = format!(
                "{} is running on {owner}, and Heartbeat would also start it on its preferred node",
                group.name
            );
            return Err(refusal_error(
                text,
                "run `hearth failback` first. If the migration was interrupted, finish it before that",
            ));
        }
    }
    Ok(())
}
