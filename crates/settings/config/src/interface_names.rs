//! The `interface` lines of ha.cf, for interfaces whose names differ between nodes.

use crate::lex::{Word, lines, strip_comment, words};
use crate::report::{Report, error, warning};
use crate::{Config, Environment, HeartbeatPath, Sources};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use core::ops::Range;
use hearth_types::{AddressSpec, NodeName, ResourceKind, ResourceSpec, VirtualMac};
use serde::{Deserialize, Serialize};

const CARRIER_PREFIX: &str = "carrier:";
const SYNTAX_HELP: &str = "write the name in the files, then each node that has another: interface eth0 lb2=enp1s0";

/// The names that interfaces have on this node, by the names that the files use for them.
///
/// The resources in the cluster state have the names of the files, so that they are equal on all nodes. A node
/// translates them when it acts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InterfaceNames(BTreeMap<String, String>);

impl InterfaceNames {
    /// Reads the `interface` lines, and returns the names for the local node, and every node that the lines name.
    /// This precedes the other directives, because the lines apply to the whole file.
    pub(crate) fn parse(
        sources: &Sources,
        environment: &dyn Environment,
        report: &mut Report,
    ) -> (InterfaceNames, BTreeMap<NodeName, Range<usize>>) {
        let (mut names, mut nodes, mut seen) = (InterfaceNames::default(), BTreeMap::new(), BTreeSet::new());
        let local = NodeName::new(sources.nodeinfo.clone().unwrap_or_else(|| environment.host_name()).trim());
        for (start, line) in lines(sources.ha_cf.as_deref().unwrap_or_default()) {
            let line = words(strip_comment(line), start, true);
            let [directive, name, entries @ ..] = &line[..] else { continue };
            if !directive.text.eq_ignore_ascii_case("interface") {
                continue;
            }

            let mut reject = |word: &Word<'_>, title: &str| {
                report.push(error("bad-interface", word.span.clone(), title).help(SYNTAX_HELP));
            };
            if entries.is_empty() || !is_interface_name(name.text) {
                reject(name, "`interface` needs a name, and at least one NODE=NAME");
                continue;
            }
            for entry in entries {
                let Some((node, device)) = entry.text.split_once('=').filter(|(_, device)| is_interface_name(device))
                else {
                    reject(entry, "expected a node, `=` and the name of its interface");
                    continue;
                };
                let node = NodeName::new(node);
                if !seen.insert((name.text, node.clone())) {
                    reject(entry, &format!("{node} already has a name for `{}`", name.text));
                } else if node == local {
                    names.0.insert(name.text.to_string(), device.to_string());
                }
                nodes.insert(node, entry.span.clone());
            }
        }
        (names, nodes)
    }

    /// Returns true if this node uses the names of the files.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the name that an interface has on this node.
    pub fn local_name<'a>(&'a self, name: &'a str) -> &'a str {
        self.0.get(name).map_or(name, String::as_str)
    }

    /// Returns a node check such as `needs::carrier:eth0` with the name that its interface has on this node.
    pub fn local_check(&self, token: &str) -> String {
        match token.split_once("::").and_then(|(kind, test)| Some((kind, test.strip_prefix(CARRIER_PREFIX)?))) {
            Some((kind, name)) => format!("{kind}::{CARRIER_PREFIX}{}", self.local_name(name)),
            None => token.to_string(),
        }
    }

    /// Gives an address, virtual MAC, route, rule or carrier check the interface names of this node.
    pub fn localize(&self, spec: &mut ResourceSpec) {
        if let ResourceKind::Address(address) = &mut spec.kind {
            return self.localize_address(address);
        }
        for index in 0..spec.args.len() {
            let follows_option = index > 0 && ["dev", "iif", "oif"].contains(&spec.args[index - 1].as_str());
            let prefix = match spec.agent.as_str() {
                VirtualMac::AGENT if index == 1 => "",
                "IProute" | "IPrule" if follows_option => "",
                _ if index == 0 && spec.is_check() => CARRIER_PREFIX,
                _ => continue,
            };
            if let Some(name) = spec.args[index].strip_prefix(prefix).and_then(|name| self.0.get(name)) {
                spec.args[index] = format!("{prefix}{name}");
            }
        }
    }

    fn localize_address(&self, address: &mut AddressSpec) {
        address.interface.iter_mut().for_each(|name| *name = self.local_name(name).to_string());
    }

    /// Stores these names in `config`, and applies them to the settings that are not replicated.
    pub(crate) fn apply_to(&self, config: &mut Config) {
        for path in &mut config.cluster.heartbeat_paths {
            match path {
                HeartbeatPath::Ucast { interface, .. }
                | HeartbeatPath::Bcast { interface, .. }
                | HeartbeatPath::Mcast { interface, .. }
                | HeartbeatPath::Mcast6 { interface, .. } => *interface = self.local_name(interface).to_string(),
                HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => {}
            }
        }
        config.addressing.providers.values_mut().for_each(|provider| self.localize_address(&mut provider.address));
        config.addressing.interface_names = self.clone();
    }
}

/// Warns about the nodes of `interface` lines that ha.cf does not list. This is not an error, so that a node can be removed.
pub(crate) fn report_unknown_nodes(named: BTreeMap<NodeName, Range<usize>>, nodes: &[NodeName], report: &mut Report) {
    for (node, span) in named.into_iter().filter(|(node, _)| !nodes.contains(node)) {
        let diagnostic = warning("no-effect", span, format!("`{node}` is not a node, so this name has no effect"));
        report.push(diagnostic.help("correct the node's name, or remove the entry"));
    }
}

fn is_interface_name(name: &str) -> bool {
    (1..=15).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic() && !b"/:=\"'".contains(&byte))
}
