//! The obligations of a steady cluster: preferred checks, ping nodes, providers, standby and versions of the files.

use super::OpenObligations;
use crate::act::ProgramMode;
use crate::layout::ms;
use crate::site::Site;
use hearth_controller::ClusterState;
use hearth_types::GroupSpec;
use std::time::Duration;

/// The time until a check or a ping node counts as failed, plus the time for a move.
const MOVE_TIMEOUT: Duration = ms(4000);
/// The time within which a group must move if the provider does not assign its address. It covers the two seconds until
/// the address is overdue, the standby's query to the provider, and the move.
const OVERDUE_MOVE_TIMEOUT: Duration = ms(6000);

pub(super) fn check_cluster_obligations(site: &Site, open: &mut OpenObligations) {
    let Some(state) = site.hosts[0].controller.as_ref().and_then(|controller| controller.cluster_state()) else {
        return;
    };
    check_versions(site, state, open);

    let is_current = |node: usize| {
        site.hosts[node].controller.as_ref().is_some_and(|controller| controller.resource_digests().0 == state.digest)
    };
    if !site.nodes().all(is_current) {
        return;
    }

    for group in &state.model.groups {
        let has_failed = |id| site.failed_agents.contains(id) || site.excuses.may_be_misreported(id);
        let has_failures = state.failures.keys().any(|(id, ..)| group.resources.iter().any(|spec| spec.id == *id));
        let runs_group =
            |node: &usize| group.resources.iter().all(|spec| site.hosts[*node].kernel.is_running(&spec.id));
        let Some(owner) = site.nodes().find(runs_group) else { continue };
        if group.resources.iter().any(|spec| has_failed(&spec.id)) || !site.is_managed(state, group) {
            continue;
        }

        if site.is_in_standby(0, owner) {
            open.push((format!("standby: {} still runs {}", site.name(owner), group.id), MOVE_TIMEOUT));
        }
        let others: Vec<usize> =
            site.nodes().filter(|node| *node != owner && !has_failures && is_candidate(site, group, *node)).collect();
        check_preferences(site, state, group, (owner, &others), open);
        check_provider(site, group, (owner, &others), open);
    }
}

/// Returns true if nothing prevents a group from running on a node.
fn is_candidate(site: &Site, group: &GroupSpec, node: usize) -> bool {
    let host = &site.hosts[node];
    let mut events = site.hosts.iter().flat_map(|host| &host.events);
    let is_quarantined =
        events.any(|logged| logged.event.name == "node-left-out" && logged.event.subject == site.name(node));
    site.layout.witness != Some(node)
        && !site.is_in_standby(0, node)
        && site.passes_needs(node, &group.id)
        && !host.programs.provider_has_failed
        && host.carrier_flaps == 0
        && !is_quarantined
}

fn check_preferences(
    site: &Site,
    state: &ClusterState,
    group: &GroupSpec,
    nodes: (usize, &[usize]),
    open: &mut OpenObligations,
) {
    let (owner, others) = nodes;
    let reaches = |node: usize| site.layout.has_ping_nodes() && site.hosts[node].pingable;
    let passed = |node: usize| {
        let host = &site.hosts[node];
        let checks = host.config.model.graph.checks().get(&group.id).into_iter().flatten();
        checks
            .filter(|node_check| {
                !node_check.is_required && !host.programs.failing_checks.contains_key(&node_check.attribute)
            })
            .count()
    };

    let name = site.name(owner);
    if !reaches(owner) && others.iter().any(|node| reaches(*node)) {
        open.push((format!("ping: {} stays on {name}, which does not reach the ping node", group.id), MOVE_TIMEOUT));
    }
    // An operator's move overrides the checks that were already failing.
    let priority = |node: usize| {
        let host = &site.hosts[node];
        let priority = host.config.model.graph.priorities().get(&group.id)?.get(&site.layout.names[node])?;
        let effective = priority.effective(|check| !host.programs.failing_checks.contains_key(check));
        Some((effective, priority.preempts && site.layout.auto_failback))
    };
    let outranks_owner = |node: usize| match priority(node).zip(priority(owner)) {
        Some(((own, preempts), (owners, _))) => preempts && own > owners,
        None => passed(node) > passed(owner),
    };
    let is_better = |node: &usize| reaches(*node) >= reaches(owner) && outranks_owner(*node);
    if !state.placements.contains_key(&group.id) && others.iter().any(is_better) {
        open.push((
            format!("prefers: {} stays on {name}, although its checks or priority favour another node", group.id),
            MOVE_TIMEOUT,
        ));
    }
}

fn check_provider(site: &Site, group: &GroupSpec, (owner, others): (usize, &[usize]), open: &mut OpenObligations) {
    let (host, name) = (&site.hosts[owner], site.name(owner));
    for provider in group.resources.iter().filter_map(|spec| host.config.addressing.providers.get(&spec.id)) {
        let ip = provider.address.ip;
        match host.programs.provider {
            _ if site.provider_assignments.get(&ip) == Some(&owner) => {}
            ProgramMode::Works | ProgramMode::Slow => {
                open.push((format!("provider: {ip} does not point at its owner {name}"), MOVE_TIMEOUT));
            }
            // A provider that does not respond is no reason to move a group, unless the address was never assigned to
            // the owner after the group started.
            ProgramMode::ReadOnly if !others.is_empty() => {
                open.push((format!("overdue: {ip} stays on {name}, which cannot request it"), OVERDUE_MOVE_TIMEOUT));
            }
            ProgramMode::ReadOnly | ProgramMode::Fails => {}
        }
    }
}

/// Requires that every node has installed the latest version, and that the cluster runs its resources.
fn check_versions(site: &Site, state: &ClusterState, open: &mut OpenObligations) {
    let latest = state.versions.history.iter().rfind(|version| version.kind.is_installed());
    let Some(variant) = latest.and_then(|version| site.versions.get(&version.id)) else { return };
    // The files may be gone, or the cluster state may be older than them.
    if site.excuses.state_was_lost {
        return;
    }

    for (node, host) in site.hosts.iter().enumerate() {
        let timeout =
            MOVE_TIMEOUT + host.installation.as_ref().map_or(Duration::ZERO, |installation| installation.retry_delay);
        // A returning node installs the version when it has joined, which a fence command in progress can delay.
        if host.variant != *variant && state.is_admitted(&site.layout.names[node]) {
            open.push((format!("apply: {} has not installed files {variant}", site.name(node)), timeout));
        }
    }

    let is_installed = site.hosts.iter().all(|host| host.variant == *variant);
    let controller = site.hosts[0].controller.as_ref();
    if is_installed && controller.is_some_and(|controller| controller.resource_digests().0 != state.digest) {
        open.push((format!("apply: the cluster does not run the resources of files {variant}"), MOVE_TIMEOUT));
    }
}
