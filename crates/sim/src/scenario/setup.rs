//! Parses the lines at the beginning of a scenario that describe the cluster.

use crate::act::{self, ScenarioError};
use crate::layout::{Layout, LinkKind, PowerSupplies, address, filesystem, group, script};
use hearth_types::{FailureOptions, FailurePolicy, GroupSpec, NodeName, OnFail, ResourceKind, ResourceSpec};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The description of a cluster while it is being parsed.
#[derive(Default)]
pub struct ScenarioSetup {
    /// The layout so far; `None` until the `cluster` line.
    pub layout: Option<Layout>,
    /// The seed for all random behaviour.
    pub seed: u64,
}

fn scenario_error(text: impl Into<String>) -> ScenarioError {
    ScenarioError(text.into())
}

/// Parses an `on_fail` policy that applies to all resources.
fn parse_on_fail(token: &str) -> Result<FailurePolicy, ScenarioError> {
    let on_fail = OnFail::ALL.into_iter().find(|policy| policy.as_str() == token);
    let on_fail = Some(on_fail.ok_or_else(|| scenario_error(format!("`{token}` is not an on_fail policy")))?);
    Ok(FailurePolicy::new(FailureOptions { on_fail, ..FailureOptions::default() }, BTreeMap::new()))
}

fn parse_bool(token: &str) -> Result<bool, ScenarioError> {
    match token {
        "yes" | "on" | "ping" => Ok(true),
        "no" | "off" | "none" => Ok(false),
        _ => Err(scenario_error(format!("`{token}` is neither yes nor no"))),
    }
}

impl ScenarioSetup {
    /// Applies a line that describes the cluster. Returns false if the line is some other command.
    ///
    /// # Errors
    /// Returns an error if the line describes the cluster but is invalid.
    pub fn parse_line(&mut self, line: &str) -> Result<bool, ScenarioError> {
        let tokens: Vec<&str> = line.split_whitespace().collect();
        let (keyword, arguments) = (tokens[0], &tokens[1..]);
        if keyword == "seed" {
            self.seed =
                arguments.first().and_then(|token| token.parse().ok()).ok_or_else(|| scenario_error("seed NUMBER"))?;
            return Ok(true);
        }

        if keyword == "cluster" {
            if arguments.is_empty() {
                return Err(scenario_error("cluster NAMES"));
            }
            let mut layout = Layout::new(arguments.len());
            layout.names = arguments.iter().map(|name| NodeName::new(name)).collect();
            self.layout = Some(layout);
            return Ok(true);
        }

        let Some(layout) = self.layout.as_mut() else { return Ok(false) };
        let argument =
            || arguments.first().copied().ok_or_else(|| scenario_error(format!("{keyword} needs an argument")));
        match keyword {
            "links" => layout.links = parse_links(arguments)?,
            "timing" => parse_timing(layout, arguments)?,
            "group" => {
                let group = parse_group(layout, arguments)?;
                layout.variants.last_mut().ok_or_else(|| scenario_error("no files"))?.push(group);
            }
            // The groups that follow belong to the next variant of the files, for `reload NODE NUMBER`.
            "files" => layout.variants.push(Vec::new()),
            "witness" => {
                let node = layout.node(argument()?).ok_or_else(|| scenario_error("witness: unknown node"))?;
                layout.witness = Some(node);
            }
            // Initially, the last node is listed only in its own ha.cf.
            "to_come" => {
                let last = layout.names.len() - 1;
                layout.changing_node = layout.node(argument()?).filter(|node| *node == last && last > 0);
                layout.adds_node = layout.changing_node.is_some();
                if !layout.adds_node {
                    return Err(scenario_error("to_come: must name the last node"));
                }
            }
            "direct_cable" => layout.direct_cable = parse_bool(argument()?)?,
            "service_heartbeats" => layout.service_heartbeats = parse_bool(argument()?)?,
            "ucast" => layout.ucast = parse_bool(argument()?)?,
            "tiebreaker" if arguments == ["disk"] => layout.tiebreaker_disk = true,
            "tiebreaker" => layout.tiebreaker = parse_bool(argument()?)?,
            "ping_nodes" => layout.ping_nodes = parse_bool(argument()?)?,
            "own_pings" => layout.pings_members = parse_bool(argument()?)?,
            "shared_disk" => layout.shared_disk = parse_bool(argument()?)?,
            "stonith" if arguments == ["null"] => (layout.stonith, layout.null_device) = (true, true),
            "stonith" => layout.stonith = parse_bool(argument()?)?,
            "supplies" => {
                layout.supplies = match argument()? {
                    "both" => PowerSupplies::BothRequired,
                    "each" => PowerSupplies::EitherSuffices,
                    _ => return Err(scenario_error("supplies: both must work, or each counts")),
                }
            }
            "unfenced_takeover" if layout.names.len() > 2 && !layout.adds_node => {
                layout.majority_unfenced_takeover = Some(parse_bool(argument()?)?)
            }
            "quorum" => layout.without_majority = !parse_bool(argument()?)?,
            "unfenced_takeover" => layout.unfenced_takeover = Some(parse_bool(argument()?)?),
            "default_router" => layout.default_router = parse_bool(argument()?)?,
            "auto_failback" => layout.auto_failback = parse_bool(argument()?)?,
            "gate" => layout.gate = parse_bool(argument()?)?,
            "sealed" => layout.authenticates_packets = parse_bool(argument()?)?,
            "drift" => layout.drift = parse_bool(argument()?)?,
            "failure_timeout" => layout.timing.failure_timeout = Some(act::parse_duration(argument()?)?),
            "on_fail" => layout.failure_policy = parse_on_fail(argument()?)?,
            "fence_timeout" => layout.fence_timeout = act::parse_duration(argument()?)?,
            "stonith_timeout" => {
                (layout.fence_timeout, layout.has_retry_window) = (act::parse_duration(argument()?)?, true)
            }
            "fence_agents" => layout.fence_agents = parse_bool(argument()?)?,
            "alert" => layout.alerts = parse_bool(argument()?)?,
            "watchdog" => layout.watchdog = Some(act::parse_duration(argument()?)?),
            "late_watchdog" => layout.late_watchdog = parse_bool(argument()?)?,
            "self_fence" => layout.self_fence = Some(act::parse_duration(argument()?)?),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// Parses a list of links. Each is `network`, or `serial` followed by its baud rate.
fn parse_links(tokens: &[&str]) -> Result<Vec<LinkKind>, ScenarioError> {
    let mut links = Vec::new();
    let mut tokens = tokens.iter();
    while let Some(token) = tokens.next() {
        links.push(match *token {
            "network" => LinkKind::Network,
            "serial" => {
                let baud = tokens.next().and_then(|token| token.parse().ok());
                LinkKind::Serial { baud: baud.ok_or_else(|| scenario_error("serial BAUD"))? }
            }
            _ => return Err(scenario_error(format!("`{token}` is not a link: network, serial BAUD"))),
        });
    }
    Ok(links)
}

/// Parses pairs of a timer's name and its duration into the layout.
fn parse_timing(layout: &mut Layout, tokens: &[&str]) -> Result<(), ScenarioError> {
    for pair in tokens.chunks(2) {
        let [name, duration] = pair else { return Err(scenario_error("timing NAME SPAN ...")) };
        let duration = act::parse_duration(duration)?;
        let timing = &mut layout.timing;
        let timer = match *name {
            "keepalive" => &mut timing.keepalive,
            "deadtime" => &mut timing.deadtime,
            "warntime" => &mut timing.warntime,
            "initdead" => &mut timing.initdead,
            "deadping" => &mut timing.deadping,
            "carrier_grace" => &mut timing.carrier_grace,
            _ => return Err(scenario_error(format!("`{name}` is not a timer"))),
        };
        *timer = duration;
    }
    Ok(())
}

/// Parses a group as in haresources: the preferred nodes, separated by commas, and then the resources.
fn parse_group(layout: &Layout, tokens: &[&str]) -> Result<GroupSpec, ScenarioError> {
    let [nodes, resources @ ..] = tokens else { return Err(scenario_error("group NODES RESOURCES")) };
    let preferred: Vec<&str> = nodes.split(',').collect();
    if let Some(unknown) = preferred.iter().find(|name| layout.node(name).is_none()) {
        return Err(scenario_error(format!("unknown node `{unknown}`")));
    }
    if resources.is_empty() {
        return Err(scenario_error("a group without resources"));
    }

    let resources = resources.iter().map(|token| parse_resource(token)).collect::<Result<Vec<_>, _>>()?;
    Ok(group(&preferred, resources))
}

/// Parses `10.0.0.50`, `IPaddr::10.0.0.50`, `Filesystem::DEVICE::DIRECTORY::TYPE` or the name of a script. The id of a
/// file system is its directory.
fn parse_resource(token: &str) -> Result<ResourceSpec, ScenarioError> {
    let parts: Vec<&str> = token.split("::").collect();
    match parts[..] {
        ["IPaddr" | "IPaddr2", ip] => parse_address(ip),
        ["Filesystem", device, directory, fstype] => {
            let mut spec = filesystem(directory);
            let exclusive_objects = [format!("device:{device}"), format!("mount:{directory}")];
            let (device, directory) = (device.into(), directory.into());
            spec.kind = ResourceKind::Filesystem { device, directory, fstype: fstype.into(), options: String::new() };
            spec.exclusive_objects = exclusive_objects.into();
            Ok(spec)
        }
        [name] if name.parse::<IpAddr>().is_ok() => parse_address(name),
        [name] => Ok(script(name)),
        _ => Err(scenario_error(format!("`{token}` is not a resource that scenarios support"))),
    }
}

fn parse_address(ip: &str) -> Result<ResourceSpec, ScenarioError> {
    ip.parse::<IpAddr>().map_err(|_| scenario_error(format!("`{ip}` is not an IP address")))?;
    Ok(address(ip))
}
