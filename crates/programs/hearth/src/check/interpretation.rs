//! Shows how each line of the configuration was interpreted, so that the operator notices a line that does not mean
//! what was intended.

use super::forecast::{Forecast, Placement};
use hearth_config::{Config, Environment, FenceDevice, PingTarget};
use hearth_display::Page;
use hearth_runtime::files::LocalEnvironment;
use hearth_types::resource::check::CheckSchedule;
use hearth_types::{AgentClass, AutoFailback, GroupSpec, NodeName, ResourceKind, ResourceSpec, ScriptName};

/// Appends every heartbeat path, ping node, group and fence device to the page.
pub(super) fn append_interpretation(
    page: &mut Page,
    config: &Config,
    forecast: &Forecast<'_>,
    system: &LocalEnvironment,
) {
    let cluster = &config.cluster;
    page.push_heading("Heartbeat paths:");
    for path in &cluster.heartbeat_paths {
        page.push(&format!("  * {path}")).end_line();
    }

    if !cluster.ping_targets.is_empty() {
        page.push_heading("Ping nodes:");
    }
    for target in &cluster.ping_targets {
        page.push(&format!("  * {}", describe_ping_target(target))).end_line();
    }

    if !config.resources.groups.is_empty() {
        page.push_heading("Groups, each started from top to bottom:");
    }
    for group in &config.resources.groups {
        let line = match forecast.placement(group) {
            Some(placement) => format!("{}: {}", group.id, placement.text),
            None => haresources_placement(config, group).text,
        };
        page.push(&format!("  * {line}")).end_line();
        for resource in &group.resources {
            let line = format!("      {:<40} {}", resource.id.to_string(), describe_resource(resource, system));
            page.push(&line).end_line();
        }
        for (name, effect) in checks_and_hooks(config, group) {
            page.push(&format!("      {name:<40} {effect}")).end_line();
        }
    }

    if cluster.fencing.is_configured() {
        page.push_heading("Fence devices and their parameters:");
    }
    for device in &cluster.fencing.devices {
        page.push(&format!("  * {}", describe_device(device))).end_line();
    }
}

/// Returns the node checks, priorities and hooks of a group, each with its effect.
pub(super) fn checks_and_hooks(config: &Config, group: &GroupSpec) -> Vec<(String, String)> {
    let checks = config.model.graph.checks().get(&group.id).into_iter().flatten().map(|check| {
        let CheckSchedule { interval, rise, fall, .. } = check.schedule;
        let effect = if check.is_required { "required" } else { "preferred" };
        (check.attribute.clone(), format!("{effect}; runs on every node every {interval:?}, fall {fall}, rise {rise}"))
    });

    let hooks = config.hooks.get(&group.id).into_iter().flatten();
    let hooks = hooks
        .map(|hook| (format!("notify::{}", hook.program), "called on each node when the state changes".to_owned()));
    let priorities = config.model.graph.priorities().get(&group.id).into_iter().flatten().map(|(node, priority)| {
        let (passing, failing) = (priority.effective(|_| true), priority.effective(|_| false));
        let failing = if failing == passing { String::new() } else { format!(", or {failing} if all checks fail") };
        let preemption = if priority.preempts { "" } else { "; does not preempt" };
        (format!("priority of {node}"), format!("{passing}{failing}{preemption}"))
    });
    let tests = config.readiness_tests.get(&group.id).into_iter().flatten();
    let tests = tests.map(|token| match hearth_config::paths_of(token).next() {
        Some(_) => (token.clone(), "must be equal on all nodes; `hearth sync` copies them".to_owned()),
        None => (token.clone(), "tests the backup nodes; a failure only warns".to_owned()),
    });
    checks.chain(tests).chain(priorities).chain(hooks).collect()
}

fn describe_ping_target(target: &PingTarget) -> String {
    let addresses: Vec<String> = target.addresses.iter().map(ToString::to_string).collect();
    match &addresses[..] {
        [] => format!("{}: ignored, because it is a cluster node", target.name),
        [address] if *address == target.name => target.name.clone(),
        _ => format!("{}: {}", target.name, addresses.join(", ")),
    }
}

/// Returns the nodes that can run a group, preferred nodes first.
fn node_order<'a>(config: &'a Config, group: &'a GroupSpec) -> Vec<&'a NodeName> {
    let nodes = &config.cluster.nodes;
    let others = nodes
        .iter()
        .filter(|node| !group.preferred_nodes.contains(node) && !is_restricted_to_named_nodes(config, group));
    let preferred = group.preferred_nodes.iter().filter(|node| nodes.contains(node));
    preferred.chain(others.filter(|node| !config.resources.is_witness(node))).collect()
}

/// Returns true if only the nodes that the group's line names may run the group.
fn is_restricted_to_named_nodes(config: &Config, group: &GroupSpec) -> bool {
    group.preferred_nodes.iter().any(|node| node.is_nobody() && !config.cluster.nodes.contains(node))
}

/// Returns where a group of haresources will run.
pub(super) fn haresources_placement<'a>(config: &'a Config, group: &'a GroupSpec) -> Placement<'a> {
    let nodes = node_order(config, group);
    let names: Vec<&str> = nodes.iter().map(|node| node.as_str()).collect();

    let priorities = config.model.graph.priorities().get(&group.id);
    let preempts = |node: &&NodeName| priorities.is_none_or(|all| all.get(*node).is_some_and(|own| own.preempts));
    let is_on = config.resources.auto_failback == AutoFailback::On;
    let failback_text = match config.resources.auto_failback {
        _ if names.len() < 2 => "",
        _ if priorities.is_some() && !(is_on && nodes.iter().any(preempts)) => {
            "; stays on its owner even if another node has a higher priority"
        }
        _ if priorities.is_some() => "; moves to a preempting node that has a higher priority",
        AutoFailback::On => "; moves back when its preferred node is online again",
        AutoFailback::Off => "; does not move back when its preferred node returns",
    };
    let restriction_text = if is_restricted_to_named_nodes(config, group) { ", else nowhere" } else { "" };
    let delay = config.model.graph.failback_delay().filter(|_| names.len() > 1);
    let delay = delay.map(|delay| format!(" for {delay:?}")).unwrap_or_default();

    let text = format!("on {}{restriction_text}{failback_text}{delay}", names.join(", else "));
    Placement { fails_back: is_on && nodes.first().is_some_and(preempts), nodes, text }
}

/// Returns a short description of what a resource is on this node.
pub(crate) fn describe_resource(resource: &ResourceSpec, system: &LocalEnvironment) -> String {
    if let Some(spec) = resource.virtual_mac().filter(|_| !system.has_virtual_mac_script()) {
        return format!("virtual MAC {} on {}", spec.name, spec.parent);
    }

    match &resource.kind {
        ResourceKind::Address(address) => {
            let interface_text = address.interface.as_ref().map(|name| format!(" on {name}")).unwrap_or_default();
            format!("address {}{interface_text}", address.ip)
        }
        ResourceKind::Filesystem { device, directory, fstype, .. } => {
            let kind = if fstype.is_empty() { String::new() } else { format!(", {fstype}") };
            format!("mounts {device} at {directory}{kind}")
        }
        ResourceKind::Script if resource.is_replicated() => "the primary; the other nodes run replicas".into(),
        ResourceKind::Script
            if hearth_runtime::director::director_file_name(resource).is_some() && !system.is_site_script(resource) =>
        {
            format!("virtual servers of {}", hearth_runtime::director::director_file_name(resource).unwrap_or_default())
        }
        ResourceKind::Script if resource.is_check() => {
            resource.configured_args().fold("built-in check".to_owned(), |text, argument| format!("{text} {argument}"))
        }
        ResourceKind::Script => {
            // Of the primitives of resources.crm, only OCF agents and scripts of resource.d receive parameters.
            let receives_arguments = resource.id.as_str().contains("::") || resource.class != AgentClass::Lsb;
            let arguments = resource.configured_args().filter(|arguments| receives_arguments && !arguments.is_empty());
            let arguments = arguments.map(|arguments| format!(" {arguments}")).collect::<String>();
            match ScriptName::parse(&resource.agent) {
                ScriptName::Plain(name) => match system.script(name) {
                    Some((_, path)) if path.contains("/ocf/resource.d/") => {
                        format!("OCF agent heartbeat:{name}{arguments}")
                    }
                    Some((_, path)) if path.contains("/systemd/") => format!("systemd unit {name}"),
                    _ => format!("{} script {name}{arguments}", resource.class),
                },
                ScriptName::Ocf { provider, kind } => format!("OCF agent {provider}:{kind}{arguments}"),
                ScriptName::Unit(name) => format!("systemd unit {name}"),
            }
        }
    }
}

fn describe_device(device: &FenceDevice) -> String {
    let targets: Vec<String> = device
        .targets
        .iter()
        .map(|(node, port)| if port.is_empty() { node.to_string() } else { format!("{node} ({port})") })
        .collect();
    let parameters: Vec<String> =
        device.params.iter().map(|(name, value)| hearth_config::display_parameter(name, value)).collect();
    let parameters = if parameters.is_empty() { String::new() } else { format!(" {}", parameters.join(" ")) };
    format!("{}, for {}: {}{parameters}", device.name, targets.join(", "), device.program)
}
