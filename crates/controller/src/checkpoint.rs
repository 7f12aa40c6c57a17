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
        node.cluster.ledger_mut().join_up();
        node.dc.take_up_plans(&node.cluster);
        Ok(Controller { node })
    }
}
