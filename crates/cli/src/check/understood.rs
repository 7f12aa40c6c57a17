//! What was understood, line for line: that is how a file that means something else is seen.

use super::forecast::{Forecast, Home};
use crate::page::Page;
use hearth_config::{Config, Environment, FenceDevice, PingTarget};
use hearth_runtime::files::System;
use hearth_types::resource::check::Schedule;
use hearth_types::{AgentClass, AutoFailback, GroupSpec, NodeName, ResourceKind, ResourceSpec, ScriptName};

/// Every link, ping node, group and fence device.
pub(super) fn write(page: &mut Page, config: &Config, forecast: &Forecast<'_>, machine: &System) {
    let cluster = &config.cluster;
    page.heading("Heartbeat paths:");
    for medium in &cluster.media {
        page.put(&format!("  * {medium}")).end();
    }
    if !cluster.ping_targets.is_empty() {
        page.heading("Ping nodes:");
    }
    for target in &cluster.ping_targets {
        page.put(&format!("  * {}", ping(target))).end();
    }
    if !config.resources.groups.is_empty() {
        page.heading("Groups, each started from top to bottom:");
    }
    for group in &config.resources.groups {
        let line = match forecast.home(group) {
            Some(home) => format!("{}: {}", group.id, home.text),
            None => home(config, group).text,
        };
        page.put(&format!("  * {line}")).end();
        for resource in &group.resources {
            let line = format!("      {:<40} {}", resource.id.to_string(), what(resource, machine));
            page.put(&line).end();
        }
        for (word, effect) in observers(config, group) {
            page.put(&format!("      {word:<40} {effect}")).end();
        }
    }
    if cluster.fencing.is_configured() {
        page.heading("Fence devices and their parameters:");
    }
    for device in &cluster.fencing.devices {
        page.put(&format!("  * {}", device_line(device))).end();
    }
}

/// Returns the node checks and hooks of a group, each with its effect.
pub(super) fn observers(config: &Config, group: &GroupSpec) -> Vec<(String, String)> {
    let checks = config.model.graph.checks().get(&group.id).into_iter().flatten().map(|check| {
        let Schedule { interval, rise, fall, .. } = check.schedule;
        let effect = if check.is_required { "required" } else { "preferred" };
        (check.attribute.clone(), format!("{effect}; runs on every node every {interval:?}, fall {fall}, rise {rise}"))
    });
    let hooks = config.hooks.get(&group.id).into_iter().flatten();
    let hooks = hooks
        .map(|hook| (format!("notify::{}", hook.program), "called on each node when the state changes".to_owned()));
    checks.chain(hooks).collect()
}

fn ping(target: &PingTarget) -> String {
    let addresses: Vec<String> = target.addresses.iter().map(ToString::to_string).collect();
    match &addresses[..] {
        [] => format!("{}: ignored, because it is a cluster node", target.name),
        [one] if *one == target.name => target.name.clone(),
        _ => format!("{}: {}", target.name, addresses.join(", ")),
    }
}

/// Machines that can run a group, those that it prefers first.
fn order<'a>(config: &'a Config, group: &'a GroupSpec) -> Vec<&'a NodeName> {
    let known = &config.cluster.nodes;
    let others = known.iter().filter(|node| !group.preferred.contains(node) && !is_closed(config, group));
    let named = group.preferred.iter().filter(|node| known.contains(node));
    named.chain(others.filter(|node| !config.resources.is_witness(node))).collect()
}

/// Whether no other machine may run it than those that its line names.
fn is_closed(config: &Config, group: &GroupSpec) -> bool {
    group.preferred.iter().any(|node| node.is_nobody() && !config.cluster.nodes.contains(node))
}

/// Returns where a group of haresources will run.
pub(super) fn home<'a>(config: &'a Config, group: &'a GroupSpec) -> Home<'a> {
    let order = order(config, group);
    let names: Vec<&str> = order.iter().map(|node| node.as_str()).collect();
    let stays = match config.resources.auto_failback {
        _ if names.len() < 2 => "",
        AutoFailback::On => "; moves back when its preferred node is online again",
        AutoFailback::Off => "; does not move back when its preferred node returns",
    };
    let ends = if is_closed(config, group) { ", else nowhere" } else { "" };
    let delay = config.model.graph.failback_delay().filter(|_| names.len() > 1);
    let delay = delay.map(|delay| format!(" for {delay:?}")).unwrap_or_default();
    let text = format!("on {}{ends}{stays}{delay}", names.join(", else "));
    Home { nodes: order, fails_back: config.resources.auto_failback == AutoFailback::On, text }
}

/// What a resource is on this machine, in a few words.
pub(crate) fn what(resource: &ResourceSpec, machine: &System) -> String {
    if let Some(spec) = resource.virtual_mac().filter(|_| !machine.has_virtual_mac_script()) {
        return format!("virtual MAC {} on {}", spec.name, spec.parent);
    }
    match &resource.kind {
        ResourceKind::Address(address) => {
            let on = address.interface.as_ref().map(|name| format!(" on {name}")).unwrap_or_default();
            format!("address {}{on}", address.ip)
        }
        ResourceKind::Filesystem { device, directory, fstype, .. } => {
            let kind = if fstype.is_empty() { String::new() } else { format!(", {fstype}") };
            format!("mounts {device} at {directory}{kind}")
        }
        ResourceKind::Script
            if hearth_runtime::director::file_of(resource).is_some() && !machine.is_site_script(resource) =>
        {
            format!("virtual servers of {}", hearth_runtime::director::file_of(resource).unwrap_or_default())
        }
        ResourceKind::Script => {
            // Of the primitives of resources.crm, only OCF agents and scripts of resource.d receive parameters.
            let is_told = resource.id.as_str().contains("::") || resource.class != AgentClass::Lsb;
            let told = resource.own_args().filter(|told| is_told && !told.is_empty());
            let told = told.map(|told| format!(" {told}")).collect::<String>();
            match ScriptName::of(&resource.agent) {
                ScriptName::Plain(name) => match machine.script(name) {
                    Some((_, path)) if path.contains("/ocf/resource.d/") => format!("OCF agent heartbeat:{name}{told}"),
                    Some((_, path)) if path.contains("/systemd/") => format!("systemd unit {name}"),
                    _ => format!("{} script {name}{told}", resource.class),
                },
                ScriptName::Ocf { provider, kind } => format!("OCF agent {provider}:{kind}{told}"),
                ScriptName::Unit(name) => format!("systemd unit {name}"),
            }
        }
    }
}

fn device_line(device: &FenceDevice) -> String {
    let targets: Vec<String> = device
        .targets
        .iter()
        .map(|(node, port)| if port.is_empty() { node.to_string() } else { format!("{node} ({port})") })
        .collect();
    let told: Vec<String> = device.params.iter().map(|(name, value)| hearth_config::shown(name, value)).collect();
    let told = if told.is_empty() { String::new() } else { format!(" {}", told.join(" ")) };
    format!("{}, for {}: {}{told}", device.name, targets.join(", "), device.program)
}
