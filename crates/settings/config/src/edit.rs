//! Adds a node or its `ucast` lines to the text of ha.cf, or removes them, and leaves all other lines unchanged.

use crate::address::network_contains;
use crate::ha_cf::canonical_directive;
use crate::lex::{Word, lines, strip_comment, words};
use crate::{Config, Environment, HaCfChange};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use hearth_types::NodeName;
use serde::{Deserialize, Serialize};

/// A change to the node list, which is applied to the ha.cf of every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeListChange {
    /// Appends a node to the list.
    Add {
        /// The name of the new node.
        node: NodeName,
        /// The node's addresses, one for each interface that has `ucast` lines.
        ucast: Vec<(String, IpAddr)>,
    },
    /// Removes a node from the list.
    Remove {
        /// The name of the node to remove.
        node: NodeName,
        /// The source addresses of the node's packets. The `ucast` lines for them, and for the node's name, are
        /// removed too.
        addresses: Vec<IpAddr>,
    },
}

/// Why a [`NodeListChange`] cannot be written into ha.cf.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the message of each variant describes it")]
pub enum NodeListError {
    #[error("`{0}` is not a valid node name")]
    InvalidName(NodeName),
    #[error(
        "ha.cf has `ucast {interface}` lines, so the address of {node} on that interface is required (--ucast \
         {interface}=ADDRESS)"
    )]
    MissingAddress { node: NodeName, interface: String },
    #[error("ha.cf has no `ucast {interface}` line, so {node} needs no address on that interface")]
    UnusedAddress { node: NodeName, interface: String },
    #[error("ha.cf has no `node` line")]
    NoNodeLine,
}

impl NodeListChange {
    /// Returns the node that is added or removed.
    pub fn node(&self) -> &NodeName {
        match self {
            NodeListChange::Add { node, .. } | NodeListChange::Remove { node, .. } => node,
        }
    }

    /// Returns the node list after this change.
    pub fn applied_to(&self, nodes: &[NodeName]) -> Vec<NodeName> {
        let mut list = nodes.to_vec();
        match self {
            NodeListChange::Add { node, .. } if list.contains(node) => {}
            NodeListChange::Add { node, .. } => list.push(node.clone()),
            NodeListChange::Remove { node, .. } => list.retain(|name| name != node),
        }
        list
    }

    /// Returns the text of ha.cf with this change applied. The text is unchanged if it already has the change.
    ///
    /// # Errors
    /// Fails if the node cannot be written into the file, or if its addresses do not match the
    /// file's heartbeat paths.
    pub fn apply_to_ha_cf(&self, ha_cf: &str) -> Result<String, NodeListError> {
        match self {
            NodeListChange::Add { node, ucast } => add_node(ha_cf, node, ucast),
            NodeListChange::Remove { node, addresses } => Ok(remove_node(ha_cf, node, addresses)),
        }
    }

    /// Returns this change as it applies to the copy of the local `ha_cf` that a new node receives. Where the `ucast`
    /// lines name only peers, the copy needs a line for the local node instead of one for the new node.
    pub fn for_new_node(&self, ha_cf: &str, config: &Config, environment: &dyn Environment) -> NodeListChange {
        let mut change = self.clone();
        if let NodeListChange::Add { ucast, .. } = &mut change {
            for (interface, address) in ucast {
                *address = unlisted_local_address(ha_cf, interface, config, environment).unwrap_or(*address);
            }
        }
        change
    }
}

/// Returns the new text of `change`, with a `ucast` line for the local node on each new path that names only its peers.
/// Without that line, the peers would send nothing to this node on the path. `config` is the parsed new text.
pub fn with_local_ucast_lines(change: HaCfChange<'_>, config: &Config, environment: &dyn Environment) -> String {
    let (mut text, mut seen) = (String::new(), Vec::new());
    for line in change.new.split_inclusive('\n') {
        if let Some((interface, peer)) = ucast_values(line).filter(|(interface, _)| !seen.contains(interface)) {
            seen.push(interface);
            let is_new = ucast_lines(change.old).all(|old| old.0 != interface && old.1 != peer);
            let address = is_new.then(|| unlisted_local_address(change.new, interface, config, environment)).flatten();
            text.extend(address.map(|address| ucast_line(interface, address)));
        }
        text.push_str(line);
    }
    text
}

/// Returns the local address on `interface`, unless a `ucast` line of that interface names the local node.
fn unlisted_local_address(
    ha_cf: &str,
    interface: &str,
    config: &Config,
    environment: &dyn Environment,
) -> Option<IpAddr> {
    let hosts = || ucast_lines(ha_cf).filter(|line| line.0 == interface).map(|(_, host)| host);
    let peers: Vec<IpAddr> = hosts().flat_map(|host| environment.resolve(host).unwrap_or_default()).collect();
    let networks = environment.interface(config.addressing.interface_names.local_name(interface))?.addresses;
    if hosts().any(|host| NodeName::new(host) == config.cluster.local)
        || networks.iter().any(|(address, _)| peers.contains(address))
    {
        return None;
    }

    let peer = *peers.first()?;
    let candidates = networks.iter().filter(|(address, _)| address.is_ipv6() == peer.is_ipv6());
    candidates.min_by_key(|network| !network_contains(**network, peer)).map(|(address, _)| *address)
}

/// Returns true if `word` can safely be written into ha.cf as a single word. The value comes from another node.
fn is_safe_word(word: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-:@".contains(c);
    !word.is_empty() && word.len() <= 64 && word.chars().all(is_allowed)
}

/// Splits a line into words as the parser does, at whitespace and commas.
fn line_words(line: &str) -> Vec<Word<'_>> {
    words(strip_comment(line), 0, true)
}

/// Returns the directive of a line in its canonical spelling.
fn directive_name(line: &str) -> Option<&'static str> {
    canonical_directive(line_words(line).first()?.text)
}

fn lists_node(line: &str, node: &NodeName) -> bool {
    matches!(directive_name(line), Some("node" | "witness"))
        && line_words(line).iter().skip(1).any(|word| NodeName::new(word.text) == *node)
}

/// Returns the interface and the peer of a `ucast` line. The peer is a host name or an address, without its scope.
fn ucast_values(line: &str) -> Option<(&str, &str)> {
    match (directive_name(line)?, &line_words(line)[..]) {
        ("ucast" | "ucast6", [_, interface, peer, ..]) => Some((interface.text, peer.text.split('%').next()?)),
        _ => None,
    }
}

fn ucast_lines(ha_cf: &str) -> impl Iterator<Item = (&str, &str)> {
    lines(ha_cf).filter_map(|(_, line)| ucast_values(line))
}

fn ucast_line(interface: &str, address: IpAddr) -> String {
    format!("{} {interface} {address}\n", if address.is_ipv6() { "ucast6" } else { "ucast" })
}

/// Returns the interface of `ha_cf` that leads to `address`, which the operator has given for the interface `name`. The
/// file may have another name for it, so the interface with the closest peer in the same /16 or /64 is the fallback.
fn interface_for<'a>(ha_cf: &'a str, name: &'a str, address: IpAddr) -> &'a str {
    if ucast_lines(ha_cf).any(|(interface, _)| interface == name) {
        return name;
    }
    let leads_to_address = |length: u8| {
        ucast_lines(ha_cf).find(|(_, peer)| peer.parse().is_ok_and(|peer| network_contains((peer, length), address)))
    };
    let lengths = if address.is_ipv6() { 64..128 } else { 16..32 };
    lengths.rev().find_map(leads_to_address).map_or(name, |(interface, _)| interface)
}

fn add_node(ha_cf: &str, node: &NodeName, ucast: &[(String, IpAddr)]) -> Result<String, NodeListError> {
    if lines(ha_cf).any(|(_, line)| lists_node(line, node)) {
        return Ok(ha_cf.to_string());
    }
    if !is_safe_word(node.as_str()) {
        return Err(NodeListError::InvalidName(node.clone()));
    }

    let mut interfaces: Vec<&str> = Vec::new();
    for (interface, _) in ucast_lines(ha_cf) {
        if !interfaces.contains(&interface) {
            interfaces.push(interface);
        }
    }

    let mut given = Vec::new();
    for (name, address) in ucast {
        let interface = interface_for(ha_cf, name, *address);
        if !interfaces.contains(&interface) || (interface != name && ucast.iter().any(|other| other.0 == interface)) {
            return Err(NodeListError::UnusedAddress { node: node.clone(), interface: name.clone() });
        }
        given.push((interface, *address));
    }
    if let Some(missing) = interfaces.iter().find(|name| given.iter().all(|(interface, _)| interface != *name)) {
        return Err(NodeListError::MissingAddress { node: node.clone(), interface: (*missing).to_string() });
    }

    let last_line_of = |kinds: &[&str]| {
        lines(ha_cf).filter(|(_, line)| directive_name(line).is_some_and(|name| kinds.contains(&name))).last()
    };
    let Some((last_node_line, _)) = last_line_of(&["node", "witness"]) else {
        return Err(NodeListError::NoNodeLine);
    };
    let last_ucast_line = last_line_of(&["ucast", "ucast6"]).map(|(at, _)| at);

    let (mut text, mut offset) = (String::new(), 0);
    for raw_line in ha_cf.split_inclusive('\n') {
        let at = offset;
        offset += raw_line.len();
        text.push_str(raw_line);
        let (is_last_node_line, is_last_ucast_line) = (at == last_node_line, Some(at) == last_ucast_line);
        if (is_last_node_line || is_last_ucast_line) && !raw_line.ends_with('\n') {
            text.push('\n');
        }
        if is_last_node_line {
            text.push_str(&format!("node {node}\n"));
        }
        if is_last_ucast_line {
            text.extend(given.iter().map(|(interface, address)| ucast_line(interface, *address)));
        }
    }
    Ok(text)
}

fn remove_node(ha_cf: &str, node: &NodeName, addresses: &[IpAddr]) -> String {
    let mut text = String::new();
    for raw_line in ha_cf.split_inclusive('\n') {
        let line = raw_line.trim_end_matches(['\n', '\r']);
        let is_node = |peer: &str| match peer.parse() {
            Ok(address) => addresses.contains(&address),
            Err(_) => NodeName::new(peer) == *node,
        };
        if ucast_values(line).is_some_and(|(_, peer)| is_node(peer)) {
            continue;
        }

        if !lists_node(line, node) {
            text.push_str(raw_line);
            continue;
        }

        let tokens = line_words(line);
        let remaining: Vec<&str> =
            tokens.iter().skip(1).map(|word| word.text).filter(|word| NodeName::new(word) != *node).collect();
        if remaining.is_empty() {
            continue;
        }
        // Keep any comment or whitespace after the names.
        let end = tokens.last().map_or(0, |word| word.span.end);
        text.push_str(&format!("{} {}{}", tokens[0].text, remaining.join(" "), &raw_line[end..]));
    }
    text
}
