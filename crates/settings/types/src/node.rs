//! Identifiers of nodes and heartbeat paths.

use crate::name::name_type;
use alloc::string::String;
use core::fmt;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

name_type! {
    /// The name of a configured node, in lower case, because Heartbeat ignored case.
    NodeName
}

impl NodeName {
    /// Creates a node name, converting it to lower case.
    pub fn new(text: &str) -> Self {
        NodeName::from(text.to_lowercase())
    }

    /// Returns true for the keyword `nobody`. At the end of a group's node list, it restricts the group to the listed
    /// nodes.
    pub fn is_nobody(&self) -> bool {
        self.as_str() == "nobody"
    }
}

impl From<&str> for NodeName {
    fn from(text: &str) -> Self {
        NodeName::new(text)
    }
}

/// A random 64-bit number that a node persists with its state (R-JOIN-5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode)]
#[cbor(transparent)]
#[serde(transparent)]
pub struct NodeIdentity(#[n(0)] pub u64);

/// The index of a heartbeat path in ha.cf. It is the same on all nodes that have the same configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode)]
#[cbor(transparent)]
#[serde(transparent)]
pub struct LinkId(#[n(0)] pub u8);

impl fmt::Display for LinkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "link{}", self.0)
    }
}
