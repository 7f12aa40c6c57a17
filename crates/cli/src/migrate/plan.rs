//! Translates the old configuration, and checks that a migration or its undo can work before anything is touched.

use super::protocol::{Facts, Group, Inspection, Manager, Request, Response};
use super::session::{Nodes, unexpected};
use crate::import::{OutputFile, Translation, keepalived, new_authkeys, pacemaker};
use crate::page::{clean, clean_lines, write_out};
use crate::trouble::{Exit, Trouble};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

/// With a shorter dead time, the old daemons cannot be ended on all nodes before one of them takes over.
const DEADTIME_MIN: Duration = Duration::from_millis(900);

/// A migration that was shown to the operator.
pub(super) struct Plan {
    from: Manager,
    files: Vec<OutputFile>,
    inspection: Inspection,
}

fn refusal(text: String, help: &str) -> Trouble {
    Trouble::new(Exit::Configuration, text).help(help)
}

/// Returns the nodes that have an address of the group.
fn holders<'a>(nodes: &'a [Facts], group: &Group) -> Vec<&'a Facts> {
    nodes.iter().filter(|facts| group.addresses.iter().any(|address| has(facts, *address))).collect()
}

fn has(facts: &Facts, address: IpAddr) -> bool {
    facts.addresses.iter().any(|(own, _, interface)| *own == address && interface != "lo")
}

fn is_in_network(address: IpAddr, network: IpAddr, prefix: u8) -> bool {
    let differing = match (address, network) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => return false,
    };
    differing >= prefix.into()
}

/// Checks Hearth's files on all nodes, and that the command names exactly the nodes of ha.cf.
pub(super) fn require_all_nodes(nodes: &mut Nodes, files: &[OutputFile]) -> Result<Inspection, Trouble> {
    let answers =
        nodes.all(&Request::Inspect(files.to_vec())).map_err(|it| Trouble { exit: Exit::Configuration, ..it })?;
    let Some(Response::Inspection(inspection)) = answers.into_iter().next() else { return Err(unexpected()) };
    let named: BTreeSet<String> = nodes.facts.iter().map(|facts| facts.name.to_lowercase()).collect();
    if named.len() < nodes.facts.len() || named != inspection.nodes.iter().map(|name| name.to_lowercase()).collect() {
        return Err(refusal(
            format!("the cluster consists of {}", inspection.nodes.join(", ")),
            "name each of its nodes once",
        ));
    }
    if inspection.has_watchdog {
        let help = "remove `watchdog` from ha.cf and restart the daemons one after the other; add it again afterwards";
        return Err(refusal("a watchdog would reset the nodes while the daemons are exchanged".to_owned(), help));
    }
    Ok(inspection)
}

fn translate(nodes: &mut Nodes, from: Manager) -> Result<Translation, Trouble> {
    match from {
        Manager::Heartbeat => Ok(Translation::default()),
        Manager::Keepalived => {
            let all = nodes.sessions.iter_mut().zip(&nodes.facts);
            let read = all.map(|(session, facts)| keepalived::Node::read(&facts.name, &facts.keepalived_conf, session));
            keepalived::translate(&read.collect::<Result<Vec<_>, _>>()?)
        }
        Manager::Pacemaker => {
            let Response::Text(cib) = nodes.sessions[0].ask(&Request::ReadCib)? else { return Err(unexpected()) };
            let interface = |address| {
                let mut own = nodes.facts[0].addresses.iter();
                own.find(|(network, prefix, _)| is_in_network(address, *network, *prefix))
                    .map(|(.., name)| name.clone())
            };
            pacemaker::translate(
                Path::new("/etc/corosync/corosync.conf"),
                &mut nodes.sessions[0],
                ("the CIB", &cib),
                &pacemaker::Network { resolve: &pacemaker::resolve, interface: &interface },
            )
        }
    }
}

/// Translates and checks the configuration, and prints it with the plan.
pub(super) fn make(nodes: &mut Nodes, from: Manager) -> Result<Plan, Trouble> {
    for facts in &nodes.facts {
        if !facts.running.contains(&from) {
            return Err(refusal(format!("{from} is not running on {}", facts.name), "start it first"));
        }
        if facts.runs_hearthd || facts.has_state {
            let help = "stop hearthd there and empty /var/lib/hearth: only a new node adopts running resources";
            return Err(refusal(format!("hearthd has been used on {}", facts.name), help));
        }
        if facts.has_ha_cf && from != Manager::Heartbeat && facts.progress.is_none() {
            return Err(refusal(
                format!("{} has a file /etc/ha.d/ha.cf already", facts.name),
                "move the files in /etc/ha.d away",
            ));
        }
    }
    let translation = translate(nodes, from)?;
    write_out(&(translation.files_text() + &translation.report_text(false)))?;
    translation.require_complete()?;
    let mut files = translation.files;
    files.extend((from != Manager::Heartbeat).then(new_authkeys).transpose()?);
    let inspection = require_all_nodes(nodes, &files)?;
    hearth_runtime::secrets::collect_names(inspection.groups.iter().map(|group| &group.name));
    if from != Manager::Pacemaker && inspection.deadtime < DEADTIME_MIN {
        let text = format!(
            "{from} fails over in less than {DEADTIME_MIN:?}, which leaves too little time to stop it on all nodes"
        );
        return Err(refusal(text, "raise advert_int or deadtime on all nodes first"));
    }
    let mut text = clean_lines(inspection.warnings.trim_end());
    text.push_str(if text.is_empty() { "Plan:\n" } else { "\n\nPlan:\n" });
    for group in &inspection.groups {
        let _ = writeln!(text, "  {} stays {}.", clean(&group.name), place(&nodes.facts, group, from)?);
    }
    let _ = writeln!(
        text,
        "  {from} will be terminated on {} and will not start again. hearthd will adopt the running resources, and \
         will start at boot.\n  No resource is stopped or started. Failover is unavailable for a few seconds.",
        nodes.names()
    );
    write_out(&text)?;
    Ok(Plan { from, files, inspection })
}

/// Returns where a group is running, or why it cannot be adopted.
fn place(nodes: &[Facts], group: &Group, from: Manager) -> Result<String, Trouble> {
    if let Some(member) = group.others.first().filter(|_| from == Manager::Keepalived) {
        let text = format!("{} has {member}, and only virtual IPs can be adopted from keepalived", group.name);
        return Err(refusal(text, "switch with a short outage instead; see hearth-from-keepalived(7)"));
    }
    match holders(nodes, group)[..] {
        [owner] if group.addresses.iter().all(|address| has(owner, *address)) => Ok(format!("on {}", owner.name)),
        // A resource of Pacemaker may be stopped on purpose.
        [] if group.addresses.is_empty() || from == Manager::Pacemaker => Ok("as it is".to_owned()),
        _ => Err(refusal(
            format!("{} is not running completely on exactly one node", group.name),
            "repair the cluster first",
        )),
    }
}

impl Plan {
    /// Writes the files, and tries the checks and the heartbeat paths.
    pub(super) fn prepare(&self, nodes: &mut Nodes) -> Result<(), Trouble> {
        nodes.all(&Request::Prepare(self.from, self.files.clone()))?;
        for (answer, facts) in nodes.all(&Request::TryChecks)?.into_iter().zip(&nodes.facts) {
            let Response::Failures(failures) = answer else { return Err(unexpected()) };
            let owned = self.inspection.groups.iter().filter(|group| group.addresses.iter().any(|it| has(facts, *it)));
            if let Some((check, reason)) =
                owned.flat_map(|group| &group.needs).find_map(|it| failures.get_key_value(it))
            {
                let text = format!("{check} fails on {} ({reason}), so its group would not stay there", facts.name);
                return Err(refusal(text, "run the check by hand there"));
            }
        }
        // Heartbeat is using the same paths and ports.
        if self.from == Manager::Heartbeat { Ok(()) } else { self.try_paths(nodes) }
    }

    fn try_paths(&self, nodes: &mut Nodes) -> Result<(), Trouble> {
        let is_virtual =
            |address: &IpAddr| self.inspection.groups.iter().any(|group| group.addresses.contains(address));
        let mut targets = Vec::new();
        for (address, _, interface) in
            nodes.facts.iter().flat_map(|facts| &facts.addresses).filter(|it| !is_virtual(&it.0))
        {
            let paths = self.inspection.paths.iter().filter(|(name, _)| name == interface);
            targets.extend(paths.map(|(_, port)| SocketAddr::new(*address, *port)));
        }
        nodes.all(&Request::Listen)?;
        let answers = nodes.all(&Request::Greet(targets, nodes.facts.len() - 1))?;
        for (answer, facts) in answers.into_iter().zip(&nodes.facts) {
            let Response::Names(heard) = answer else { return Err(unexpected()) };
            if let Some(peer) = nodes.facts.iter().find(|peer| peer.name != facts.name && !heard.contains(&peer.name)) {
                let text = format!("heartbeats from {} would not reach {}", peer.name, facts.name);
                return Err(refusal(text, "open UDP port 694 between the nodes"));
            }
        }
        Ok(())
    }
}

/// Checks that the old manager can take the resources as they are.
pub(super) fn check_undo(nodes: &mut Nodes, from: Manager) -> Result<(), Trouble> {
    let inspection = require_all_nodes(nodes, &[])?;
    if from != Manager::Heartbeat {
        return Ok(());
    }
    // Heartbeat starts each group on its preferred node, without looking whether another node is running it.
    let first = nodes.facts.iter().position(|facts| facts.runs_hearthd);
    let status = first.map(|index| nodes.sessions[index].ask(&Request::Status).and_then(super::status)).transpose()?;
    for group in &inspection.groups {
        let views = status.iter().flat_map(|status| &status.groups).filter(|view| view.label() == group.name);
        let mut owners =
            holders(&nodes.facts, group).into_iter().map(|it| &it.name).chain(views.filter_map(|it| it.node.as_ref()));
        if let Some(owner) =
            owners.find(|owner| group.preferred.as_ref().is_none_or(|first| !first.eq_ignore_ascii_case(owner)))
        {
            let text = format!(
                "{} is running on {owner}, and Heartbeat would also start it on its preferred node",
                group.name
            );
            return Err(refusal(
                text,
                "run `hearth failback` first. If the migration was interrupted, finish it before that",
            ));
        }
    }
    Ok(())
}
