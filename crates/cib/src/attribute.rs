//! Attributes: what agents want the whole cluster to know, such as how good a copy of a database is.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use hearth_types::{Incarnation, NodeName, Table};
use serde::{Deserialize, Serialize};

use crate::record::MemberState;
use crate::{Record, Rejection, list};

/// The wire version from which on the record has attributes: a daemon of before could not read them (R-WIRE-6).
pub const ATTRIBUTES_FROM: u8 = 5;
/// Most bytes of a name, and of a value: the record goes to every new member as a whole.
pub const ATTRIBUTE_BYTES: usize = 1024;
/// Most attributes of a record.
pub const ATTRIBUTES_MAX: usize = 4096;

/// Whose attribute it is, and how long it is kept.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Holder {
    /// A node, until it leaves or is lost (`reboot`).
    Run(NodeName),
    /// A node, for as long as ha.cf names it (`forever`).
    Node(NodeName),
    /// What a node has to give (utilization); kept in the same way.
    Capacity(NodeName),
    /// The cluster, in a set of that name.
    Set(String),
}

impl Holder {
    /// The node, if it belongs to one.
    pub fn node(&self) -> Option<&NodeName> {
        match self {
            Holder::Run(node) | Holder::Node(node) | Holder::Capacity(node) => Some(node),
            Holder::Set(_) => None,
        }
    }
}

/// An attribute that gets another value, or none any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeChange {
    /// Whose.
    pub of: Holder,
    /// Its name.
    pub name: String,
    /// None: it is taken away.
    pub value: Option<String>,
}

/// All attributes.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    #[serde(with = "list")]
    values: Table<(Holder, String), String>,
    /// Number of the newest entry of each node, in its run: what an older one says has been overtaken.
    said: BTreeMap<NodeName, (Incarnation, u64)>,
}

impl Attributes {
    /// Whether there never was any.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.said.is_empty()
    }

    /// One of them.
    pub fn get(&self, of: &Holder, name: &str) -> Option<&str> {
        self.values.get(&(of.clone(), String::from(name))).map(String::as_str)
    }

    /// Number of the newest entry that was applied of that run of a node; 0: none.
    pub fn said_by(&self, node: &NodeName, incarnation: Incarnation) -> u64 {
        self.said.get(node).filter(|(run, _)| *run == incarnation).map_or(0, |(_, number)| *number)
    }

    /// Returns the names of the attributes that a node has until it leaves.
    pub fn of_run<'a>(&'a self, node: &NodeName) -> impl Iterator<Item = &'a str> + use<'a> {
        let holder = Holder::Run(node.clone());
        self.values.range(move |(of, _)| of.cmp(&holder)).map(|((_, name), _)| name.as_str())
    }

    /// All of them: whose, name, value.
    pub fn iter(&self) -> impl Iterator<Item = (&Holder, &str, &str)> {
        self.values.iter().map(|((of, name), value)| (of, name.as_str(), value.as_str()))
    }
}

impl fmt::Debug for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.values.iter()).entries(&self.said).finish()
    }
}

impl Record {
    /// What an attribute of a node is: one that it has until it leaves goes before one that stays, as in Pacemaker.
    pub fn attribute(&self, node: &NodeName, name: &str) -> Option<&str> {
        let of = |holder: Holder| self.attributes.get(&holder, name);
        of(Holder::Run(node.clone())).or_else(|| of(Holder::Node(node.clone())))
    }

    /// How much an agent wants that copy to be promoted: what it said by `crm_master`. None: not at all.
    pub fn promotion_score(&self, instance: &str, node: &NodeName) -> Option<&str> {
        self.attribute(node, &alloc::format!("master-{instance}"))
    }

    /// Refused where nothing would change: an agent that says the same every ten seconds writes nothing.
    pub(crate) fn set_attributes(
        &mut self,
        by: &NodeName,
        incarnation: Incarnation,
        number: u64,
        changes: &[AttributeChange],
    ) -> Result<(), Rejection> {
        self.spoken_from(ATTRIBUTES_FROM)?;
        let node = self.node_mut(by)?;
        if node.incarnation != incarnation {
            return Err(Rejection::Incarnation { node: by.clone(), known: node.incarnation, named: incarnation });
        }
        if number <= self.attributes.said_by(by, incarnation) {
            return Err(Rejection::AttributesKnown { node: by.clone() });
        }
        let news: Vec<&AttributeChange> = changes.iter().filter(|change| self.is_news(change)).collect();
        if news.is_empty() {
            return Err(Rejection::AttributesKnown { node: by.clone() });
        }
        for AttributeChange { of, name, value } in news {
            let key = (of.clone(), name.clone());
            match value {
                Some(value) => drop(self.attributes.values.insert(key, value.clone())),
                None => drop(self.attributes.values.remove(&key)),
            }
        }
        self.attributes.said.insert(by.clone(), (incarnation, number));
        Ok(())
    }

    /// Whether it can be had, and is not so already.
    pub fn is_news(&self, change: &AttributeChange) -> bool {
        let AttributeChange { of, name, value } = change;
        let is_there = |node: &NodeName| self.nodes.get(node).map(|node| node.member);
        let can_have = match of {
            Holder::Run(node) => is_there(node) == Some(MemberState::Admitted),
            Holder::Node(node) | Holder::Capacity(node) => is_there(node).is_some(),
            Holder::Set(_) => true,
        };
        let fits = name.len() <= ATTRIBUTE_BYTES && value.as_ref().is_none_or(|value| value.len() <= ATTRIBUTE_BYTES);
        let known = self.attributes.get(of, name);
        let has_room = known.is_some() || self.attributes.values.len() < ATTRIBUTES_MAX;
        can_have && fits && has_room && known != value.as_deref()
    }

    /// What a node has until it leaves is over.
    pub(crate) fn forget_run(&mut self, name: &NodeName) {
        self.attributes.values.retain(|(of, _), _| *of != Holder::Run(name.clone()));
    }

    /// Nodes that the list does not name any more have taken theirs with them.
    pub(crate) fn forget_attributes(&mut self) {
        let nodes = &self.nodes;
        self.attributes.values.retain(|(of, _), _| of.node().is_none_or(|node| nodes.contains_key(node)));
        self.attributes.said.retain(|node, _| nodes.contains_key(node));
    }
}
