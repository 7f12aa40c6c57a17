//! Adds a node to the text of ha.cf or removes one, and leaves all other lines unchanged.

use crate::directives::canonical_directive;
use crate::lex::{Word, lines, strip_comment, words};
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

fn add_node(ha_cf: &str, node: &NodeName, ucast: &[(String, IpAddr)]) -> Result<String, NodeListError> {
    if lines(ha_cf).any(|(_, line)| lists_node(line, node)) {
        return Ok(ha_cf.to_string());
    }
    if !is_safe_word(node.as_str()) {
        return Err(NodeListError::InvalidName(node.clone()));
    }

    let mut interfaces: Vec<&str> = Vec::new();
    for (interface, _) in lines(ha_cf).filter_map(|(_, line)| ucast_values(line)) {
        if !interfaces.contains(&interface) {
            interfaces.push(interface);
        }
    }

    if let Some(missing) =
        interfaces.iter().find(|name| !ucast.iter().any(|(interface_name, _)| interface_name == *name))
    {
        return Err(NodeListError::MissingAddress { node: node.clone(), interface: (*missing).to_string() });
    }
    if let Some((unused, _)) = ucast.iter().find(|(interface_name, _)| !interfaces.contains(&interface_name.as_str())) {
        return Err(NodeListError::UnusedAddress { node: node.clone(), interface: unused.clone() });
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
            for (interface, address) in ucast {
                let kind = if address.is_ipv6() { "ucast6" } else { "ucast" };
                text.push_str(&format!("{kind} {interface} {address}\n"));
            }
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
