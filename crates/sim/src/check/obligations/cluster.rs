//! The obligations of a steady cluster: preferred checks, ping nodes, providers, standby and versions of the files.

use super::Open;
use crate::act::ProgramMode;
use crate::layout::ms;
use crate::site::Site;
use hearth_controller::{ATTRIBUTES_FROM, Record};
use hearth_types::GroupSpec;
use std::time::Duration;

/// The time until a check or a ping node counts as failed, and a move.
const MOVED_WITHIN: Duration = ms(4000);
/// Two seconds until an address is overdue, the standby's query, and a move.
const OVERDUE_MOVED_WITHIN: Duration = ms(6000);

pub(super) fn check(site: &Site, open: &mut Open) {
    let Some(record) = site.machines[0].controller.as_ref().and_then(|it| it.record()) else { return };
    check_versions(site, record, open);
    let is_current =
        |node: usize| site.machines[node].controller.as_ref().is_some_and(|it| it.resource_files().0 == record.digest);
    if !site.nodes().all(is_current) {
        return;
    }

    for group in &record.model.groups {
        let has_failed = |id| site.failed_agents.contains(id) || site.excuse.misleads(id);
        let has_failures = record.failures.keys().any(|(id, ..)| group.resources.iter().any(|it| it.id == *id));
        let runs = |node: &usize| group.resources.iter().all(|spec| site.machines[*node].kernel.runs(&spec.id));
        let Some(owner) = site.nodes().find(runs) else { continue };
        if group.resources.iter().any(|spec| has_failed(&spec.id)) || !site.is_managed(record, group) {
            continue;
        }
        if site.is_in_standby(0, owner) {
            open.push((format!("standby: {} still runs {}", site.name(owner), group.id), MOVED_WITHIN));
        }
        let others: Vec<usize> =
            site.nodes().filter(|node| *node != owner && !has_failures && is_candidate(site, group, *node)).collect();
        check_preferences(site, record, group, (owner, &others), open);
        check_provider(site, group, (owner, if has_attributes(record) { &others } else { &[] }), open);
    }
}

/// Returns true if the protocol version in use lets the DC see the results of checks and providers.
fn has_attributes(record: &Record) -> bool {
    record.wire_version >= ATTRIBUTES_FROM
}

/// Returns true if nothing speaks against running a group on a node.
fn is_candidate(site: &Site, group: &GroupSpec, node: usize) -> bool {
    let machine = &site.machines[node];
    let mut events = site.machines.iter().flat_map(|machine| &machine.events);
    let is_quarantined = events.any(|it| it.event.name == "node-left-out" && it.event.subject == site.name(node));
    site.layout.witness != Some(node)
        && !site.is_in_standby(0, node)
        && site.passes_needs(node, &group.id)
        && !machine.programs.provider_has_failed
        && machine.flaps == 0
        && !is_quarantined
}

fn check_preferences(site: &Site, record: &Record, group: &GroupSpec, nodes: (usize, &[usize]), open: &mut Open) {
    let (owner, others) = nodes;
    let reaches = |node: usize| site.layout.has_ping_nodes() && site.machines[node].pingable;
    let passed = |node: usize| {
        let machine = &site.machines[node];
        let checks = machine.config.model.graph.checks().get(&group.id).into_iter().flatten();
        checks.filter(|it| !it.is_required && !machine.programs.failing_checks.contains_key(&it.attribute)).count()
    };
    let name = site.name(owner);
    if !reaches(owner) && others.iter().any(|node| reaches(*node)) {
        open.push((format!("ping: {} stays on {name}, which does not reach the ping node", group.id), MOVED_WITHIN));
    }
    // An operator's move overrides the checks that were already failing.
    let is_better = |node: &usize| reaches(*node) >= reaches(owner) && passed(*node) > passed(owner);
    if has_attributes(record) && !record.placements.contains_key(&group.id) && others.iter().any(is_better) {
        open.push((format!("prefers: {} stays on {name}, where its check fails", group.id), MOVED_WITHIN));
    }
}

fn check_provider(site: &Site, group: &GroupSpec, (owner, others): (usize, &[usize]), open: &mut Open) {
    let (machine, name) = (&site.machines[owner], site.name(owner));
    for provider in group.resources.iter().filter_map(|spec| machine.config.addressing.providers.get(&spec.id)) {
        let ip = provider.address.ip;
        match machine.programs.provider {
            _ if site.assigned.get(&ip) == Some(&owner) => {}
            ProgramMode::Works | ProgramMode::Slow => {
                open.push((format!("provider: {ip} does not point at its owner {name}"), MOVED_WITHIN));
            }
            // A provider that does not answer never moves a group, unless the address has not arrived since the start.
            ProgramMode::ReadOnly if !others.is_empty() => {
                open.push((format!("overdue: {ip} stays on {name}, which cannot request it"), OVERDUE_MOVED_WITHIN));
            }
            ProgramMode::ReadOnly | ProgramMode::Fails => {}
        }
    }
}

/// Requires that every node has installed the latest version, and that the cluster runs its resources.
fn check_versions(site: &Site, record: &Record, open: &mut Open) {
    let latest = record.versions.list.iter().rfind(|version| version.kind.is_installed());
    let Some(variant) = latest.and_then(|version| site.versions.get(&version.id)) else { return };
    // The files may be gone, or the cluster state may be older than them.
    if site.excuse.forgot {
        return;
    }
    for (node, machine) in site.machines.iter().enumerate() {
        let timeout = MOVED_WITHIN + machine.installation.as_ref().map_or(Duration::ZERO, |it| it.pause);
        if machine.variant != *variant {
            open.push((format!("apply: {} has not installed files {variant}", site.name(node)), timeout));
        }
    }
    let is_installed = site.machines.iter().all(|machine| machine.variant == *variant);
    if is_installed && site.machines[0].controller.as_ref().is_some_and(|it| it.resource_files().0 != record.digest) {
        open.push((format!("apply: the cluster does not run the resources of files {variant}"), MOVED_WITHIN));
    }
}
