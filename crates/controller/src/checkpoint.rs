//! A node in the middle of its run as a value that can be written down, and back. The bytes are made by
//! `hearth-recording`: whoever changes a rule need not wait for the compiler to write all of that again.

use crate::Controller;
use crate::node::Node;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Everything that this node is, keys left out.
impl Serialize for Controller {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.node.serialize(serializer)
    }
}

/// The node that was written down: it does from there on exactly what that one did.
impl<'de> Deserialize<'de> for Controller {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Controller, D::Error> {
        let mut node = Box::<Node>::deserialize(deserializer)?;
        node.cluster.ledger.join_up();
        node.dc.take_up_plans(&node.cluster);
        Ok(Controller { node })
    }
}

impl Controller {
    /// Whether this node can be written down now: nothing waits to be written, said or planned, and the epoch had no more messages
    /// than are kept. A clone of it, which another thread may write down, can be as well.
    pub fn can_be_written_down(&self) -> bool {
        self.node.cluster.ledger.is_at_rest() && self.node.dc.can_be_taken_up(&self.node.cluster)
    }

    /// Whether a clone can be made, which does from there on exactly what this node does and shares nothing with it: always
    /// between two inputs, but for an epoch that had more messages than are kept. Where it says no, a clone panics.
    pub fn can_be_cloned(&self) -> bool {
        self.node.cluster.ledger.can_be_cloned()
    }
}
