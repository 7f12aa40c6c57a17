//! Gives one name to the interfaces that have the same role on all nodes, whatever each node calls them.

use super::KeepalivedNode;
use crate::blocks::Statement;
use std::collections::BTreeMap;

/// The names that Hearth's files use for the interfaces of one node, by their local names.
#[derive(Default)]
pub(super) struct SharedNames(BTreeMap<String, String>);

impl SharedNames {
    /// Returns the names for each node. An interface is named as on the first node that has one in the same role.
    pub(super) fn assign(nodes: &[KeepalivedNode]) -> Vec<SharedNames> {
        let mut by_role: BTreeMap<String, String> = BTreeMap::new();
        let assign = |node: &KeepalivedNode| {
            let mut names = SharedNames::default();
            for (role, local) in node.root.children_named("vrrp_instance").flat_map(interface_roles) {
                if !names.0.contains_key(local) {
                    let preferred = by_role.get(&role).map_or(local, String::as_str).to_owned();
                    let mut candidates = [preferred].into_iter().chain((1..).map(|number| format!("net{number}")));
                    let shared = candidates.find(|name| !names.is_taken(name)).unwrap_or_default();
                    names.0.insert(local.to_owned(), shared);
                }
                by_role.entry(role).or_insert_with(|| names.0[local].clone());
            }
            names
        };
        nodes.iter().map(assign).collect()
    }

    /// Returns the name of a local interface in Hearth's files, or `None` if its name denotes another interface there.
    pub(super) fn shared_name<'a>(&'a self, local: &'a str) -> Option<&'a str> {
        self.0.get(local).map(String::as_str).or((!self.is_taken(local)).then_some(local))
    }

    /// Returns the name in Hearth's files of an interface of an instance, an address, a route or a rule.
    pub(super) fn rename<'a>(&'a self, local: &'a str) -> &'a str {
        self.shared_name(local).unwrap_or(local)
    }

    /// Returns the `interface` lines of ha.cf for the node with these names.
    pub(super) fn ha_cf_lines(&self, node: &str) -> impl Iterator<Item = String> {
        let renamed = self.0.iter().filter(|(local, shared)| local != shared);
        renamed.map(move |(local, shared)| format!("interface {shared} {node}={local}\n"))
    }

    fn is_taken(&self, shared: &str) -> bool {
        self.0.values().any(|name| name == shared)
    }
}

/// Returns each interface that an instance names, after a text that identifies the same use on another node.
fn interface_roles(instance: &Statement) -> Vec<(String, &str)> {
    let value = |keyword| instance.children_named(keyword).next_back().map(|setting| setting.token(1));
    let entries = |list| instance.children_named(list).flat_map(|list| &list.children);
    let addresses = || entries("virtual_ipaddress").chain(entries("virtual_ipaddress_excluded"));
    let id = format!("{:?} {:?}", value("virtual_router_id"), addresses().map(Statement::keyword).min());

    let mut roles = Vec::from_iter(value("interface").map(|name| (id.clone(), name)));
    // A link-local address may be on several interfaces.
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in addresses() {
        let count = counts.entry(entry.keyword()).and_modify(|count| *count += 1).or_default();
        roles.extend(entry.token_after("dev").map(|name| (format!("{id} {} {count}", entry.keyword()), name)));
    }
    for (index, entry) in entries("virtual_routes").chain(entries("virtual_rules")).enumerate() {
        let options = entry.tokens.windows(2).filter(|pair| is_interface_option(&pair[0]));
        roles.extend(options.map(|pair| (format!("{id} {index} {}", pair[0]), pair[1].as_str())));
    }
    roles
}

/// Returns true if the name of an interface follows this word of a route or a rule.
pub(super) fn is_interface_option(word: &str) -> bool {
    ["dev", "iif", "oif"].contains(&word)
}
