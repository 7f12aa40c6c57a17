//! Attributes: values that agents publish to the whole cluster, such as the promotion score of a database replica.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use hearth_types::NodeFact;
use hearth_types::{GroupId, Incarnation, NodeName, Table};
use serde::{Deserialize, Serialize};

use crate::state::MemberState;
use crate::{ClusterState, Rejection, list};

/// The maximum length of a name or a value, in bytes. The whole cluster state is sent to every new member.
pub const MAX_ATTRIBUTE_BYTES: usize = 1024;
/// The maximum number of attributes in the cluster state.
pub const MAX_ATTRIBUTES: usize = 4096;

/// The owner and the lifetime of an attribute.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AttributeOwner {
    /// A node attribute that lasts until the node leaves or is lost (lifetime `reboot`).
    #[serde(rename = "run")]
    Transient(NodeName),
    /// A node attribute that lasts as long as ha.cf lists the node (lifetime `forever`).
    Node(NodeName),
    /// A capacity of a node (utilization), which lasts as long as ha.cf lists the node.
    Capacity(NodeName),
    /// A cluster attribute in the named set.
    Set(String),
}

impl AttributeOwner {
    /// Returns the node that owns the attribute, or `None` for a cluster attribute.
    pub fn node(&self) -> Option<&NodeName> {
        match self {
            AttributeOwner::Transient(node) | AttributeOwner::Node(node) | AttributeOwner::Capacity(node) => Some(node),
            AttributeOwner::Set(_) => None,
        }
    }
}

/// An update or deletion of one attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeChange {
    /// The owner and the lifetime of the attribute.
    #[serde(rename = "of")]
    pub owner: AttributeOwner,
    /// The name of the attribute.
    pub name: String,
    /// The new value, or `None` to delete the attribute.
    pub value: Option<String>,
}

/// All attributes in the cluster state.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    #[serde(with = "list")]
    values: Table<(AttributeOwner, String), String>,
    /// The incarnation and the number of each node's newest applied update. Older updates are obsolete.
    #[serde(rename = "said")]
    last_updates: BTreeMap<NodeName, (Incarnation, u64)>,
}

impl Attributes {
    /// Returns true if there are no attributes and no node has sent an update.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.last_updates.is_empty()
    }

    /// Returns the value of an attribute.
    pub fn get(&self, owner: &AttributeOwner, name: &str) -> Option<&str> {
        self.values.find(|(other, other_name)| (other, other_name.as_str()).cmp(&(owner, name))).map(String::as_str)
    }

    /// Returns the number of the newest applied update from this incarnation of `node`, or zero if there is none.
    pub fn last_update_number(&self, node: &NodeName, incarnation: Incarnation) -> u64 {
        self.last_updates.get(node).filter(|(stored, _)| *stored == incarnation).map_or(0, |(_, number)| *number)
    }

    /// Returns the names of a node's transient attributes, which last until the node leaves or is lost.
    pub fn transient_names<'a>(&'a self, node: &NodeName) -> impl Iterator<Item = &'a str> + use<'a> {
        self.names_of(AttributeOwner::Transient(node.clone()))
    }

    /// Returns the names of the attributes that have this owner.
    pub fn names_of(&self, owner: AttributeOwner) -> impl Iterator<Item = &str> {
        self.of(owner).map(|(name, _)| name.as_str())
    }

    /// Returns the names and values of the attributes that have this owner.
    pub fn of(&self, owner: AttributeOwner) -> impl Iterator<Item = (&String, &String)> {
        self.values.range(move |(other, _)| other.cmp(&owner)).map(|((_, name), value)| (name, value))
    }

    /// Iterates over the owner, name and value of every attribute.
    pub fn iter(&self) -> impl Iterator<Item = (&AttributeOwner, &str, &str)> {
        self.values.iter().map(|((owner, name), value)| (owner, name.as_str(), value.as_str()))
    }
}

impl fmt::Debug for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.values.iter()).entries(&self.last_updates).finish()
    }
}

impl ClusterState {
    /// Returns a node attribute. As in Pacemaker, a transient value takes precedence over a permanent one.
    pub fn attribute(&self, node: &NodeName, name: &str) -> Option<&str> {
        let get = |owner: AttributeOwner| self.attributes.get(&owner, name);
        get(AttributeOwner::Transient(node.clone())).or_else(|| get(AttributeOwner::Node(node.clone())))
    }

    /// Returns the value of a fact that a node has published.
    pub fn fact(&self, node: &NodeName, fact: NodeFact<'_>) -> Option<&str> {
        if self.attributes.is_empty() { None } else { self.attribute(node, &fact.name()) }
    }

    /// Returns the owner of a group and the error, if a script of the group is broken there. Its stop would fail.
    pub fn broken_script(&self, group: &GroupId) -> Option<(&NodeName, &str)> {
        let node = &self.assignments.get(group).filter(|_| !self.attributes.is_empty())?.node;
        Some((node, self.fact(node, NodeFact::BrokenScript(group.as_str()))?))
    }

    /// Returns the promotion score that the agent of an instance has set with `crm_master`. `None` means that the
    /// instance must not be promoted.
    pub fn promotion_score(&self, instance: &str, node: &NodeName) -> Option<&str> {
        self.attribute(node, &alloc::format!("master-{instance}"))
    }

    /// Applies an update of attributes. It is rejected if it changes nothing, so an agent that repeats a value every
    /// ten seconds causes no writes.
    pub(crate) fn set_attributes(
        &mut self,
        sender: &NodeName,
        incarnation: Incarnation,
        number: u64,
        changes: &[AttributeChange],
    ) -> Result<(), Rejection> {
        let node = self.node_mut(sender)?;
        if node.incarnation != incarnation {
            return Err(Rejection::Incarnation { node: sender.clone(), known: node.incarnation, named: incarnation });
        }
        if number <= self.attributes.last_update_number(sender, incarnation) {
            return Err(Rejection::StaleAttributes { node: sender.clone() });
        }

        let effective: Vec<&AttributeChange> =
            changes.iter().filter(|change| self.is_effective_attribute_change(change)).collect();
        if effective.is_empty() {
            return Err(Rejection::StaleAttributes { node: sender.clone() });
        }

        for AttributeChange { owner, name, value } in effective {
            let key = (owner.clone(), name.clone());
            match value {
                Some(value) => drop(self.attributes.values.insert(key, value.clone())),
                None => drop(self.attributes.values.remove(&key)),
            }
        }
        self.attributes.last_updates.insert(sender.clone(), (incarnation, number));
        Ok(())
    }

    /// Returns true if `change` is valid, is within the limits, and differs from the current value.
    pub fn is_effective_attribute_change(&self, change: &AttributeChange) -> bool {
        let AttributeChange { owner, name, value } = change;
        let member_state = |node: &NodeName| self.nodes.get(node).map(|node| node.member);
        let has_valid_owner = match owner {
            AttributeOwner::Transient(node) => member_state(node) == Some(MemberState::Admitted),
            AttributeOwner::Node(node) | AttributeOwner::Capacity(node) => member_state(node).is_some(),
            AttributeOwner::Set(_) => true,
        };

        let fits =
            name.len() <= MAX_ATTRIBUTE_BYTES && value.as_ref().is_none_or(|value| value.len() <= MAX_ATTRIBUTE_BYTES);
        let current = self.attributes.get(owner, name);
        let has_space = current.is_some() || self.attributes.values.len() < MAX_ATTRIBUTES;
        has_valid_owner && fits && has_space && current != value.as_deref()
    }

    /// Removes the transient attributes of a node.
    pub(crate) fn clear_transient_attributes(&mut self, name: &NodeName) {
        self.attributes.values.retain(|(owner, _), _| *owner != AttributeOwner::Transient(name.clone()));
    }

    /// Removes the attributes of nodes that are no longer configured.
    pub(crate) fn drop_obsolete_attributes(&mut self) {
        let nodes = &self.nodes;
        self.attributes.values.retain(|(owner, _), _| owner.node().is_none_or(|node| nodes.contains_key(node)));
        self.attributes.last_updates.retain(|node, _| nodes.contains_key(node));
    }
}
