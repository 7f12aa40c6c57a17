//! Checks that after the faults have ended, every resource that can run is running exactly once and every command was
//! answered (docs/internals/protocol.md, section 8, item 8).

use crate::site::Site;
use hearth_controller::Controller;
use hearth_types::NodeName;

/// Describes the first way in which the cluster falls short of full health, or returns `None` if it is healthy. Only
/// the nodes that have power must provide the service.
pub fn health_problem(site: &Site) -> Option<String> {
    if let Some(node) = site.nodes().find(|node| site.hosts[*node].pending_resets > 0) {
        return Some(format!("{} is still waiting for a reset or a boot", site.name(node)));
    }
    if site.now < site.slow_fence_ends_at {
        return Some("a power switch has not answered yet".to_owned());
    }

    let members = site.final_nodes();
    let survivors: Vec<usize> = members.iter().copied().filter(|node| site.hosts[*node].powered).collect();
    let all_present = survivors.len() == members.len();
    let mut epochs = Vec::new();
    for node in &survivors {
        let name = site.name(*node);
        let Some(announced) = &site.hosts[*node].announced else { return Some(format!("{name} is silent")) };

        // A complete pair has two voters again. A larger cluster may have reduced its voters, or may still count absent
        // ones.
        let has_valid_voters = match (members.len(), all_present) {
            (2, true) => announced.voters == 2,
            (2, false) => announced.voters == 1,
            // A cluster of three or more never shrinks below three voters, and one that has grown from a pair has
            // reached three.
            (3.., true) if announced.voters < 3 => false,
            (_, _) => announced.voters <= 2 * survivors.len(),
        };

        if let Some(problem) =
            quorum_problem(site, *node, &survivors).or_else(|| node_list_problem(site, *node, &members))
        {
            return Some(problem);
        }
        if announced.epoch.is_none() || !has_valid_voters || !announced.is_member {
            let (epoch, count, is_member) = (&announced.epoch, announced.voters, announced.is_member);
            return Some(format!("{name} is in epoch {epoch:?} of {count} voters, admitted: {is_member}"));
        }
        epochs.push((name, &announced.epoch));
    }

    if let Some((name, epoch)) = epochs.iter().find(|(_, epoch)| *epoch != epochs[0].1) {
        return Some(format!("{} is in {:?}, {name} in {epoch:?}", epochs[0].0, epochs[0].1));
    }
    if site.excuses.allows_two_addresses || site.excuses.allows_two_scripts || site.excuses.has_false_fence() {
        return Some("a resource may still be running twice".to_owned());
    }

    resource_problem(site, &survivors, all_present)
        .or_else(|| status_problem(site, &survivors, all_present))
        .or_else(|| super::lost_write::replication_problem(site))
        .or_else(|| unanswered_command(site))
        .or_else(|| wire_version_problem(site, &survivors, all_present))
}

/// Checks that the final list of nodes matches the list that the daemon has loaded, the agreed list and the voters
/// (R-JOIN-4).
fn node_list_problem(site: &Site, node: usize, members: &[usize]) -> Option<String> {
    site.final_node_list.as_ref()?;
    let host = &site.hosts[node];
    let state = host.controller.as_ref()?.cluster_state()?;

    let names: Vec<&NodeName> = members.iter().map(|node| &site.layout.names[*node]).collect();
    let text = |list: &[NodeName]| list.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    let name = site.name(node);
    let differs = |list: &[NodeName]| list.len() != names.len() || !list.iter().all(|name| names.contains(&name));

    if differs(&host.node_list) {
        return Some(format!("{name} has loaded the node list {}", text(&host.node_list)));
    }
    if differs(&state.node_order) {
        return Some(format!("the cluster state of {name} lists the nodes {}", text(&state.node_order)));
    }
    let unlisted = state.voters.iter().find(|voter| !names.contains(&&voter.name))?;
    Some(format!("{} is a voter in the cluster state of {name}, but is not in the node list", unlisted.name))
}

/// Checks that a majority of the voters is present in a cluster of three or more. Nodes that do not vote are no
/// substitute.
fn quorum_problem(site: &Site, node: usize, survivors: &[usize]) -> Option<String> {
    let state = site.hosts[node].controller.as_ref()?.cluster_state().filter(|_| site.final_nodes().len() > 2)?;
    let voters = || state.voters.iter().filter_map(|voter| site.layout.node(voter.name.as_str()));
    let present = voters().filter(|voter| survivors.contains(voter)).count();
    let total = state.voters.len();
    (present * 2 <= total).then(|| {
        format!("only {present} of the {total} voters in the cluster state of {} are present", site.name(node))
    })
}

/// Checks that every group is running completely on exactly one node.
fn resource_problem(site: &Site, survivors: &[usize], all_present: bool) -> Option<String> {
    let first = survivors.first().map(|node| &site.hosts[*node])?;
    // Changed files apply once every node has them. While nodes are missing, the groups in the cluster state apply.
    let state = first.controller.as_ref().and_then(|controller| controller.cluster_state()).filter(|_| !all_present);
    let groups = state.map_or(&site.layout.variants[first.variant], |state| &state.model.groups);

    for group in groups {
        let mut owner = None;
        // With three or more nodes, the expiry of a lost node's lease lets only its virtual IPs fail over (R-TAKE-2).
        let is_waiting = |spec: &hearth_types::ResourceSpec| {
            state.is_some_and(|state| state.has_leases() && state.blocking_lost_node(spec).is_some())
        };
        if !site.layout.is_fenced() && group.resources.iter().any(is_waiting) {
            continue;
        }

        for spec in &group.resources {
            let running_on = site.running_on(&spec.id);
            let [node] = running_on[..] else { return Some(format!("{} runs on {} nodes", spec.id, running_on.len())) };
            if spec.address().is_some() && site.hosts[node].answers_until(&spec.id) <= site.now {
                return Some(format!("{} is configured but does not answer", spec.id));
            }
            if *owner.get_or_insert(node) != node {
                return Some(format!("{} is split across two nodes", group.id));
            }
        }
    }
    None
}

/// Returns the controller for direct queries, which are much cheaper than a full status. Returns `None` with a mutant,
/// which may falsify the status.
fn unmutated_controller(site: &Site, node: usize) -> Option<&Controller> {
    site.hosts[node].controller.as_ref().filter(|_| site.mutant.is_none())
}

/// Checks that every node reports every group as started. A group that is running but counts as failed still needs an
/// operator.
fn status_problem(site: &Site, survivors: &[usize], all_present: bool) -> Option<String> {
    survivors.iter().find_map(|node| {
        if unmutated_controller(site, *node).is_some_and(Controller::groups_started) {
            return None;
        }
        let status = site.status(*node)?;
        let may_be_blocked = !all_present && site.final_nodes().len() > 2 && !site.layout.is_fenced();
        let group = status.groups.iter().find(|group| group.state != "started" && !may_be_blocked)?;
        Some(format!("{} reports {} as {}: {}", site.name(*node), group.id, group.state, group.reason))
    })
}

/// Checks that the newest wire version that the cluster needs is in use. This is not required while a node is
/// missing (R-WIRE-6).
fn wire_version_problem(site: &Site, survivors: &[usize], all_present: bool) -> Option<String> {
    survivors.iter().filter(|_| all_present).find_map(|node| {
        let version = match unmutated_controller(site, *node) {
            Some(daemon) => daemon.cluster_state().map(|state| state.wire_version),
            None => site.status(*node)?.protocol_version,
        };
        (version != Some(site.expected_version()))
            .then(|| format!("{} has wire version {version:?} in use", site.name(*node)))
    })
}

fn unanswered_command(site: &Site) -> Option<String> {
    let is_waiting = |command: &crate::site::OperatorCommand| {
        let host = &site.hosts[command.node];
        !command.done && host.incarnation == command.incarnation && host.controller.is_some()
    };
    let unanswered = site.commands.iter().find(|(_, command)| is_waiting(command));
    unanswered.map(|(token, command)| format!("command {token} on {} was never answered", site.name(command.node)))
}
