//! Prints the groups of haresources in crm syntax.
//!
//! Every struct is destructured without `..`, so a new field must be translated or named before this module compiles.

use super::{CHECK_AGENT, CHECK_PARAMETER};
use crate::{Addressing, Config};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Write;
use hearth_types::{
    AddressSpec, AgentClass, AutoFailback, GroupSpec, MountPolicy, ResourceId, ResourceKind, ResourceModel,
    ResourceSpec, ScriptName,
};

/// The difference in location score between two consecutive nodes in a group's list of preferred nodes.
const SCORE_STEP: usize = 100;

/// Returns the groups of a configuration without resources.crm in crm syntax. Comments name what must stay in haresources.
pub fn to_crm(config: &Config) -> String {
    // The ignored fields need no translation here. ha.cf and authkeys stay in use, `source` is derived, and the printer
    // reads the other fields itself.
    let Config {
        cluster: _,
        keys: _,
        scripts: _,
        model: _,
        source: _,
        mounts: _,
        configured_timeouts: _,
        readiness_tests: _,
        hooks: _,
        names,
        resources,
        addressing,
    } = config;
    let ResourceModel { groups, auto_failback, witnesses: _ } = resources;
    let Addressing { without_reset: _, providers: _, probes: _, interface_names: _, garp_refresh: _, anycast } =
        addressing;

    let mut printer = CrmPrinter { config, ids: names.values().cloned().collect(), text: String::new() };
    groups.iter().for_each(|group| printer.print_group(group));
    for address in anycast.iter().flat_map(|line| &line.addresses) {
        let _ = writeln!(
            printer.text,
            "# {}: an `everybody` line cannot be written in crm syntax; keep it in haresources",
            address.ip
        );
    }
    if *auto_failback == AutoFailback::Off {
        printer.text.push_str("rsc_defaults resource-stickiness=inf\n");
    }
    printer.text
}

struct CrmPrinter<'a> {
    config: &'a Config,
    /// The ids that are in use.
    ids: BTreeSet<String>,
    text: String,
}

/// Returns ` NAME="VALUE"`, or nothing for an empty value.
fn format_parameter(name: &str, value: &str) -> String {
    match value {
        "" => String::new(),
        value => format!(" {name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"")),
    }
}

/// Returns the `meta` section for words of haresources such as `needs::process:nginx`.
fn format_meta(words: &[String]) -> String {
    let mut text = String::from(if words.is_empty() { "" } else { " meta" });
    for (at, word) in words.iter().enumerate() {
        let (keyword, value) = word.split_once("::").unwrap_or((word, ""));
        let suffix = match words[..at].iter().filter(|earlier| earlier.starts_with(keyword)).count() {
            0 => String::new(),
            earlier => format!("-{}", earlier + 1),
        };
        text += &format_parameter(&format!("hearth-{keyword}{suffix}"), value);
    }
    text
}

impl CrmPrinter<'_> {
    /// Prints a group with its members, and a location for each node that it prefers.
    fn print_group(&mut self, group: &GroupSpec) {
        let (config, GroupSpec { id, preferred_nodes, resources }) = (self.config, group);
        if config.model.graph.priorities().contains_key(id) {
            let _ = writeln!(self.text, "# {id}: `priority::` cannot be written in crm syntax; keep it in haresources");
            return;
        }
        let checks = config.model.graph.checks().get(id).into_iter().flatten().map(|check| check.attribute.clone());
        let hooks = config.hooks.get(id).into_iter().flatten().map(|hook| hook.haresources_token());
        let probes =
            config.addressing.probes.iter().filter(|(_, owner)| *owner == id).map(|(port, _)| format!("probe::{port}"));
        let tests = config.readiness_tests.get(id).into_iter().flatten().cloned();
        let mut extensions: Vec<String> = checks.chain(tests).chain(hooks).chain(probes).collect();

        let mut members = Vec::new();
        for spec in resources {
            match self.format_agent(spec) {
                Some(agent) => members.push((spec, agent)),
                None => {
                    let note = "a resource.d script cannot be written in crm syntax; keep it in haresources";
                    let _ = writeln!(self.text, "# {}: {note}", spec.id);
                }
            }
        }

        let alias = config.names.get(id);
        let is_single = members.len() == 1;
        let mut ids = Vec::new();
        for (spec, agent) in members {
            let name = alias.filter(|_| is_single).cloned().unwrap_or_else(|| self.unique_id(&short_name(spec)));
            let mut words = Vec::from_iter(self.provider_token(&spec.id));
            if is_single {
                words.append(&mut extensions);
            }
            let _ = writeln!(self.text, "primitive {name} {agent}{}", format_meta(&words));
            ids.push(name);
        }

        let id = match &ids[..] {
            [] => return,
            [single] => single.clone(),
            several => {
                let id = alias.cloned().unwrap_or_else(|| self.unique_id(&format!("{}-group", several[0])));
                let _ = writeln!(self.text, "group {id} {}{}", several.join(" "), format_meta(&extensions));
                id
            }
        };

        let nodes: Vec<&str> =
            preferred_nodes.iter().filter(|node| !node.is_nobody()).map(|node| node.as_str()).collect();
        for (at, node) in nodes.iter().enumerate() {
            let _ = writeln!(self.text, "location {id}-on-{node} {id} {}: {node}", SCORE_STEP * (nodes.len() - at));
        }
        if nodes.len() < preferred_nodes.len() {
            let others: Vec<String> = nodes.iter().map(|node| format!("#uname ne {node}")).collect();
            let _ = writeln!(self.text, "location {id}-nowhere-else {id} rule -inf: {}", others.join(" and "));
        }
    }

    fn provider_token(&self, address: &ResourceId) -> Option<String> {
        self.config.addressing.providers.get(address).map(|provider| provider.word.clone())
    }

    /// Returns the agent and its parameters, or `None` if only haresources can call the resource.
    fn format_agent(&self, spec: &ResourceSpec) -> Option<String> {
        // ha.cf sets the remaining fields, and it stays in force.
        let ResourceSpec {
            id: _,
            class,
            agent,
            args,
            kind,
            exclusive_objects: _,
            timeouts: _,
            monitor: _,
            on_stop_fail: _,
            probe_before_add: _,
            is_declared_data: _,
        } = spec;
        let optional = |name: &str, value: Option<String>| format_parameter(name, &value.unwrap_or_default());
        match kind {
            ResourceKind::Address(AddressSpec { ip, prefix, interface, label, broadcast }) => {
                let optional_params = [
                    optional("cidr_netmask", prefix.map(|prefix| prefix.to_string())),
                    optional("nic", interface.clone()),
                    optional("iflabel", label.clone()),
                    optional("broadcast", broadcast.map(|ip| ip.to_string())),
                ];
                Some(format!("ocf:heartbeat:IPaddr2 params ip={ip}{}", optional_params.concat()))
            }
            ResourceKind::Filesystem { device, directory, fstype, options } => {
                let MountPolicy { force_unmount, run_fsck, fast_stop } =
                    self.config.mounts.get(directory).copied().unwrap_or_default();
                let params = [
                    format_parameter("device", device),
                    format_parameter("directory", directory),
                    format_parameter("fstype", fstype),
                    format_parameter("options", options),
                    format_parameter("force_unmount", if force_unmount { "" } else { "false" }),
                    format_parameter("run_fsck", if run_fsck { "" } else { "no" }),
                    optional("fast_stop", fast_stop.map(|fast| fast.to_string())),
                ];
                Some(format!("ocf:heartbeat:Filesystem params{}", params.concat()))
            }
            ResourceKind::Script if spec.is_replicated() => None,
            ResourceKind::Script if spec.is_check() => {
                Some(format!("{CHECK_AGENT} params{}", format_parameter(CHECK_PARAMETER, &args.join("::"))))
            }
            ResourceKind::Script => match ScriptName::parse(agent) {
                ScriptName::Ocf { .. } | ScriptName::Unit(_) => {
                    let pairs = args.iter().filter_map(|arg| arg.split_once('='));
                    let params: String = pairs.map(|(name, value)| format_parameter(name, value)).collect();
                    let keyword = if params.is_empty() { "" } else { " params" };
                    Some(format!("{agent}{keyword}{params}"))
                }
                ScriptName::Plain(name) => {
                    (*class == AgentClass::Lsb && args.is_empty()).then(|| format!("lsb:{name}"))
                }
            },
        }
    }

    fn unique_id(&mut self, text: &str) -> String {
        let mut name = text.to_owned();
        for number in 2.. {
            if self.ids.insert(name.clone()) {
                break;
            }
            name = format!("{text}-{number}");
        }
        name
    }
}

/// Returns a short id for a resource.
fn short_name(spec: &ResourceSpec) -> String {
    let text = match &spec.kind {
        ResourceKind::Address(address) => format!("ip-{}", address.ip),
        ResourceKind::Filesystem { directory, .. } => format!("fs-{}", directory.trim_matches('/')),
        ResourceKind::Script => spec.agent.rsplit(':').next().unwrap_or(&spec.agent).to_owned(),
    };
    text.chars()
        .map(|character| if character.is_ascii_alphanumeric() || character == '.' { character } else { '-' })
        .collect()
}
