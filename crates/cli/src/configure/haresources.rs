//! `hearth configure from-haresources`: what haresources says, in crm syntax.

use super::read;
use crate::page::write_configuration;
use crate::trouble::{Exit, Trouble};
use hearth_config::{Level, parse};
use hearth_runtime::files;
use hearth_types::{AgentClass, AutoFailback, GroupSpec, MountPolicy, ResourceKind, ResourceSpec, ScriptName};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

pub(super) fn from_haresources(directory: &Path) -> Result<Exit, Trouble> {
    let mut sources = read(directory)?;
    // What stands there already is no part of the translation.
    sources.crm = None;
    let parsed = parse(&sources, &files::System::new(directory));
    let Some(config) = parsed.config else {
        let errors = parsed.complaints.iter().filter(|complaint| complaint.level == Level::Error).count();
        let text = format!("{errors} errors in {}", directory.display());
        return Err(Trouble::new(Exit::Configuration, text).help("`hearth check` shows them"));
    };
    let mut names = BTreeSet::new();
    let mut text =
        String::from("# haresources in crm syntax. Save this as resources.crm next to ha.cf, and empty haresources.\n");
    for group in &config.resources.groups {
        translate(group, &config.mounts, &mut names, &mut text);
    }
    if config.resources.auto_failback == AutoFailback::Off {
        text.push_str("rsc_defaults resource-stickiness=inf\n");
    }
    write_configuration(&text)?;
    Ok(Exit::Done)
}

/// A group with its members, and a location for each node that it prefers.
fn translate(
    group: &GroupSpec,
    mounts: &BTreeMap<String, MountPolicy>,
    names: &mut BTreeSet<String>,
    text: &mut String,
) {
    let mut members = Vec::new();
    for spec in &group.resources {
        let Some(agent) = agent(spec, mounts) else {
            let _ = writeln!(
                text,
                "# {}: a resource.d script cannot be written in crm syntax; keep it in haresources",
                spec.id
            );
            continue;
        };
        let name = name(spec, names);
        let _ = writeln!(text, "primitive {name} {agent}");
        members.push(name);
    }
    let id = match &members[..] {
        [] => return,
        [one] => one.clone(),
        several => {
            let id = unique(&format!("{}-group", several[0]), names);
            let _ = writeln!(text, "group {id} {}", several.join(" "));
            id
        }
    };
    let is_closed = group.preferred.last().is_some_and(|node| node.is_nobody());
    let nodes: Vec<&str> = group.preferred.iter().filter(|node| !node.is_nobody()).map(|node| node.as_str()).collect();
    for (at, node) in nodes.iter().enumerate() {
        let _ = writeln!(text, "location {id}-on-{node} {id} {}: {node}", 100 * (nodes.len() - at));
    }
    if is_closed {
        let others: Vec<String> = nodes.iter().map(|node| format!("#uname ne {node}")).collect();
        let _ = writeln!(text, "location {id}-nowhere-else {id} rule -inf: {}", others.join(" and "));
    }
}

/// Agent and parameters; none: only haresources can call it.
fn agent(spec: &ResourceSpec, mounts: &BTreeMap<String, MountPolicy>) -> Option<String> {
    let pair = |name: &str, value: &str| match value {
        "" => String::new(),
        value => format!(" {name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"")),
    };
    match &spec.kind {
        ResourceKind::Address(address) => {
            let prefix = address.prefix.map(|prefix| prefix.to_string()).unwrap_or_default();
            let more = [
                pair("cidr_netmask", &prefix),
                pair("nic", address.interface.as_deref().unwrap_or("")),
                pair("iflabel", address.label.as_deref().unwrap_or("")),
                pair("broadcast", &address.broadcast.map(|ip| ip.to_string()).unwrap_or_default()),
            ];
            Some(format!("ocf:heartbeat:IPaddr2 params ip={}{}", address.ip, more.concat()))
        }
        ResourceKind::Filesystem { device, directory, fstype, options } => {
            let MountPolicy { force_unmount, run_fsck, fast_stop } = mounts.get(directory).copied().unwrap_or_default();
            let more = [
                pair("directory", directory),
                pair("fstype", fstype),
                pair("options", options),
                pair("force_unmount", if force_unmount { "" } else { "false" }),
                pair("run_fsck", if run_fsck { "" } else { "no" }),
                pair("fast_stop", &fast_stop.map(|fast| fast.to_string()).unwrap_or_default()),
            ];
            Some(format!("ocf:heartbeat:Filesystem params{}{}", pair("device", device), more.concat()))
        }
        ResourceKind::Script => match ScriptName::of(&spec.agent) {
            ScriptName::Ocf { .. } | ScriptName::Unit(_) => {
                let pairs = spec.args.iter().filter_map(|arg| arg.split_once('='));
                let params: String = pairs.map(|(name, value)| pair(name, value)).collect();
                let word = if params.is_empty() { "" } else { " params" };
                Some(format!("{}{word}{params}", spec.agent))
            }
            ScriptName::Plain(name) => {
                (spec.class == AgentClass::Lsb && spec.args.is_empty()).then(|| format!("lsb:{name}"))
            }
        },
    }
}

/// A short name, as people would give.
fn name(spec: &ResourceSpec, names: &mut BTreeSet<String>) -> String {
    let text = match &spec.kind {
        ResourceKind::Address(address) => format!("ip-{}", address.ip),
        ResourceKind::Filesystem { directory, .. } => format!("fs-{}", directory.trim_matches('/')),
        ResourceKind::Script => spec.agent.rsplit(':').next().unwrap_or(&spec.agent).to_owned(),
    };
    let plain = text.chars().map(|letter| if letter.is_ascii_alphanumeric() || letter == '.' { letter } else { '-' });
    unique(&plain.collect::<String>(), names)
}

fn unique(text: &str, names: &mut BTreeSet<String>) -> String {
    let mut name = text.to_owned();
    for number in 2.. {
        if names.insert(name.clone()) {
            break;
        }
        name = format!("{text}-{number}");
    }
    name
}
