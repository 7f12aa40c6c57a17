//! Translates the old configuration, and checks that a migration or its undo can succeed before anything is changed.

use super::protocol::{
    ConfigSummary, GroupSummary, HeartbeatUse, HelperRequest, HelperResponse, NodeFacts, NodeObservation, OldManager,
};
use super::session::{NodeSessions, unexpected_response};
use crate::check::differences::{UNFENCED_TAKEOVER, WAIT_FOR_PROOF, offer_unfenced_takeover};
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

/// The name of the change by which a group without an address gets its owner anew.
const NEW_ELECTION: &str = "new-election";
/// The name of the change by which the planner disagrees with the old manager about a running group.
const DIFFERENT_OWNER: &str = "different-owner";

/// A migration plan that has been checked and shown to the operator.
pub(super) struct MigrationPlan {
    from: OldManager,
    files: Vec<OutputFile>,
    /// The configuration as each node has parsed it. The summaries differ only in interface names and warnings.
    inspections: Vec<ConfigSummary>,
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

/// Validates Hearth's files on all nodes, and checks that the command line names exactly the nodes of ha.cf.
pub(super) fn require_all_nodes(
    nodes: &mut NodeSessions,
    files: &[OutputFile],
) -> Result<Vec<ConfigSummary>, CliError> {
    let responses = nodes
        .call_all(&HelperRequest::Inspect(files.to_vec()))
        .map_err(|error| CliError { exit: Exit::Configuration, ..error })?;
    let expect_summary = |response| match response {
        HelperResponse::Inspection(summary) => Ok(summary),
        _ => Err(unexpected_response()),
    };
    let inspections = responses.into_iter().map(expect_summary).collect::<Result<Vec<_>, _>>()?;
    let inspection = &inspections[0];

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
    Ok(inspections)
}

fn translate_old_config(
    nodes: &mut NodeSessions,
    from: OldManager,
    accepted: &[String],
) -> Result<ImportResult, CliError> {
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
            let facts = nodes.facts.iter();
            let machines: Vec<_> = facts
                .map(|facts| pacemaker::NodeAddresses { name: &facts.name, addresses: &facts.addresses })
                .collect();
            translate_pacemaker(
                Path::new("/etc/corosync/corosync.conf"),
                &mut nodes.sessions[0],
                ("the CIB", &cib),
                &pacemaker::NetworkLookup { resolve: &pacemaker::resolve_host, nodes: &machines },
                accepted,
            )
        }
    }
}

/// Translates and checks the configuration, and prints it with the plan.
/// Fails if a change in behaviour is not among the `accepted` names.
pub(super) fn make_plan(
    nodes: &mut NodeSessions,
    from: OldManager,
    accepted: &[String],
) -> Result<MigrationPlan, CliError> {
    for facts in &nodes.facts {
        if !facts.running_managers.contains(&from) {
            return Err(refusal_error(format!("{from} is not running on {}", facts.name), "start it first"));
        }
        if facts.runs_hearthd || facts.has_state {
            let help = "stop hearthd there and empty /var/lib/hearth: only a new node adopts running resources";
            return Err(refusal_error(format!("hearthd has been used on {}", facts.name), help));
        }
        if facts.runs_dlm && from == OldManager::Pacemaker {
            let text = format!("the lock manager (dlm) is running on {}, and cannot work without Corosync", facts.name);
            return Err(refusal_error(text, "stop dlm and everything that uses it; see hearth-services(7)"));
        }
        if facts.has_ha_cf && from != OldManager::Heartbeat && facts.progress.is_none() {
            return Err(refusal_error(
                format!("{} has a file /etc/ha.d/ha.cf already", facts.name),
                "move the files in /etc/ha.d away",
            ));
        }
    }

    let translation = translate_old_config(nodes, from, accepted)?;
    // Heartbeat's files are not translated, so their verdict depends on the scripts that are searched below.
    if from != OldManager::Heartbeat {
        write_stdout(&(translation.files_text() + &translation.report_text(false)))?;
    }
    require_complete(&translation)?;

    let mut changes = translation.changes();
    let mut authkeys = new_authkeys(&translation)?;
    if from == OldManager::Heartbeat {
        authkeys.name = super::node::STAGED_KEYS.to_owned();
    }
    let files: Vec<OutputFile> = translation.files.into_iter().chain([authkeys]).collect();
    let inspections = require_all_nodes(nodes, &files)?;
    let inspection = &inspections[0];
    hearth_runtime::secrets::collect_names(inspection.groups.iter().map(|group| &group.name));

    if from != OldManager::Pacemaker && inspection.deadtime < MIN_DEADTIME {
        let text = format!(
            "{from} fails over in less than {MIN_DEADTIME:?}, which leaves too little time to stop it on all nodes"
        );
        return Err(refusal_error(text, "raise advert_int or deadtime on all nodes first"));
    }

    require_matching_files(&nodes.facts, &inspections)?;

    let mut text = sanitize_lines(inspection.warnings.trim_end());
    text.push_str(if text.is_empty() { "Plan:\n" } else { "\n\nPlan:\n" });
    for group in &inspection.groups {
        if group.addresses.is_empty() && from == OldManager::Keepalived {
            changes.insert(NEW_ELECTION);
            let _ = writeln!(
                text,
                "  [{NEW_ELECTION}] {} has no address that shows its owner. Its hooks will be called with BACKUP on all \
                 nodes, and then with MASTER on one.",
                sanitize(&group.name)
            );
            continue;
        }
        let _ = writeln!(text, "  {} stays {}.", sanitize(&group.name), describe_placement(&nodes.facts, group, from)?);
    }
    let _ = writeln!(
        text,
        "  {from} will be terminated on {} and will not start again. hearthd will adopt the running resources, and \
         will start at boot.\n  No resource is stopped or started. Failover is unavailable for a few seconds.",
        nodes.names()
    );
    if from != OldManager::Keepalived {
        text.push_str(
            "  The packages of the agents will be marked as manually installed, so that they outlast its removal.\n",
        );
    }
    if from == OldManager::Heartbeat {
        text.push_str("  authkeys will get a new key. The old file is kept as authkeys.heartbeat, for --undo.\n");
        text.push_str(&describe_script_changes(nodes, inspection, &mut changes)?);
        if inspection.data_wait.is_some() && accepted.iter().any(|name| name == UNFENCED_TAKEOVER) {
            text.push_str(
                "  `unfenced_takeover yes` will be added to ha.cf, so data will fail over without fencing.\n",
            );
        } else if let Some(wait) = &inspection.data_wait {
            changes.insert(WAIT_FOR_PROOF);
            let _ = writeln!(text, "  [{WAIT_FOR_PROOF}] {}.", sanitize(&offer_unfenced_takeover(wait)));
        }
        text.push_str(if changes.is_empty() { "Verdict: same behaviour\n" } else { "Verdict: changed behaviour\n" });
    }
    write_stdout(&text)?;
    require_accepted(changes, accepted)?;
    Ok(MigrationPlan { from, files, inspections })
}

/// Fails if the nodes disagree about their settings. Heartbeat accepts that, but hearthd would start nothing.
fn require_matching_files(nodes: &[NodeFacts], inspections: &[ConfigSummary]) -> Result<(), CliError> {
    let matching = [Some(inspections[0].settings_digest), inspections[0].mirrored_digest];
    let differs = |(_, other): &(_, &ConfigSummary)| !matching.contains(&Some(other.settings_digest));
    let Some((facts, _)) = nodes.iter().zip(inspections).find(differs) else { return Ok(()) };
    let help = "give every ha.cf the same nodes, ping nodes and types of fence devices, and the same number and kinds of \
        heartbeat paths in the same order; see hearth-from-heartbeat(7)";
    Err(refusal_error(format!("ha.cf on {} does not match ha.cf on {}", facts.name, nodes[0].name), help))
}

/// Describes what a migration means for the scripts around Heartbeat, and adds the names of the changes to `changes`.
fn describe_script_changes(
    nodes: &mut NodeSessions,
    inspection: &ConfigSummary,
    changes: &mut BTreeSet<&str>,
) -> Result<String, CliError> {
    let mut text = "  As an exception, a service that is also running on its backup node will be stopped there.\n  \
        cl_status, hb_standby and hb_takeover will act on Hearth, and a start or stop of the service heartbeat \
        will start or stop hearthd.\n"
        .to_owned();
    if inspection.may_kill_script {
        let _ = writeln!(text, "  Unlike under Heartbeat, {}.", crate::check::scripts::HUNG_SCRIPT);
    }
    if inspection.loses_labels {
        text.push_str(
            "  An address loses its label, such as eth0:0, when it next starts, and `ifconfig` then does not show it. To keep \
             a label, write it in haresources: ADDRESS/PREFIX/eth0:0.\n",
        );
    }

    for (response, facts) in nodes.call_all(&HelperRequest::SearchScripts)?.into_iter().zip(&nodes.facts) {
        let HelperResponse::Scripts(findings) = response else { return Err(unexpected_response()) };
        for finding in findings {
            let (name, effect) = match finding.kind {
                HeartbeatUse::AddressLabel => ("address-label", "uses such a label, and will not find the address"),
                HeartbeatUse::Internals => (
                    "heartbeat-internals",
                    "kills Heartbeat or calls one of its internal programs, which has no effect on Hearth; see \
                     hearth-from-heartbeat(7)",
                ),
            };
            changes.insert(name);
            let _ = writeln!(text, "  [{name}] {} on {} {effect}.", sanitize(&finding.location), facts.name);
        }
    }
    Ok(text)
}

/// Fails unless the operator has accepted each of these changes by its name.
fn require_accepted(changes: BTreeSet<&str>, accepted: &[String]) -> Result<(), CliError> {
    let missing: Vec<&str> = changes.into_iter().filter(|change| accepted.iter().all(|name| name != change)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let help = format!(
        "read the lines above that are marked with these names. To accept them, add --accept {}",
        missing.join(",")
    );
    Err(refusal_error(format!("the cluster would behave differently: {}", missing.join(", ")), &help))
}

/// Describes where a group is running. Fails if the group cannot be adopted.
fn describe_placement(nodes: &[NodeFacts], group: &GroupSummary, from: OldManager) -> Result<String, CliError> {
    if let Some(member) = group.unadoptable_members.first().filter(|_| from == OldManager::Keepalived) {
        let text = format!("{} has {member}, which cannot be adopted from keepalived", group.name);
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
            "repair the cluster first. If another machine has the address, name that machine too",
        )),
    }
}

impl MigrationPlan {
    /// Writes the files on all nodes, and tests the checks, the placement and the heartbeat paths.
    pub(super) fn prepare_nodes(&self, nodes: &mut NodeSessions, accepted: &[String]) -> Result<(), CliError> {
        nodes.call_all(&HelperRequest::Prepare(self.from, self.files.clone()))?;
        let observations = self.run_checks(nodes)?;
        // Heartbeat's files are not translated, and Heartbeat is still using the same paths and ports.
        if self.from == OldManager::Heartbeat {
            return Ok(());
        }

        let HelperResponse::Names(differences) = nodes.sessions[0].call(&HelperRequest::CompareOwners(observations))?
        else {
            return Err(unexpected_response());
        };
        for difference in &differences {
            write_stdout(&format!("[{DIFFERENT_OWNER}] {}.\n", sanitize(difference)))?;
        }
        if differences.is_empty() {
            write_stdout(&format!("Hearth chooses the same nodes as {}.\n", self.from))?;
        } else {
            require_accepted([DIFFERENT_OWNER].into(), accepted)?;
        }
        self.test_heartbeat_paths(nodes)
    }

    /// Runs the checks on all nodes, and prints the failures. Fails if an owner does not pass a required check.
    fn run_checks(&self, nodes: &mut NodeSessions) -> Result<Vec<NodeObservation>, CliError> {
        let mut observations = Vec::new();
        for (response, facts) in nodes.call_all(&HelperRequest::TryChecks)?.into_iter().zip(&nodes.facts) {
            let HelperResponse::Failures(failed_checks) = response else { return Err(unexpected_response()) };
            let addresses = facts.addresses.iter().map(|(address, ..)| *address);
            let addresses: Vec<IpAddr> = addresses.filter(|address| has_address(facts, *address)).collect();
            let is_owned = |group: &&GroupSummary| group.addresses.iter().any(|address| addresses.contains(address));
            let owned_groups = || self.inspections[0].groups.iter().filter(is_owned);

            for (check, reason) in &failed_checks {
                let text = format!("{check} fails on {} ({reason})", facts.name);
                if owned_groups().any(|group| group.required_checks.contains(check)) {
                    return Err(refusal_error(
                        text + ", so its group would not stay there",
                        "run the check by hand there",
                    ));
                }
                write_stdout(&format!("{}.\n", sanitize(&text)))?;
            }
            observations.push(NodeObservation { name: facts.name.clone(), addresses, failed_checks });
        }
        Ok(observations)
    }

    fn test_heartbeat_paths(&self, nodes: &mut NodeSessions) -> Result<(), CliError> {
        let mut targets = Vec::new();
        for (facts, inspection) in nodes.facts.iter().zip(&self.inspections) {
            let is_virtual = |address: &IpAddr| inspection.groups.iter().any(|group| group.addresses.contains(address));
            for (address, _, interface) in facts.addresses.iter().filter(|entry| !is_virtual(&entry.0)) {
                let paths = inspection.paths.iter().filter(|(name, _)| name == interface);
                targets.extend(paths.map(|(_, port)| SocketAddr::new(*address, *port)));
            }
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
    let inspection = require_all_nodes(nodes, &[])?.remove(0);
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
                "run `hearth move --back` first. If the migration was interrupted, finish it before that",
            ));
        }
    }
    Ok(())
}
