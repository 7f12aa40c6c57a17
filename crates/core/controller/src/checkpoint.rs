//! Serializes a running node into a checkpoint, and restores it. The encoding is chosen in `hearth-recording`, so that
//! a change to a rule in this crate does not recompile all the serialization code.

use crate::Controller;
use crate::node::Node;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Serializes the complete state of the node, except for the authentication keys.
impl Serialize for Controller {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.node.serialize(serializer)
    }
}

/// Restores a node from a checkpoint. The restored node behaves exactly like the original.
impl<'de> Deserialize<'de> for Controller {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Controller, D::Error> {
        let mut node = Box::<Node>::deserialize(deserializer)?;
        node.dc.restore_plans(&node.cluster);
        Ok(Controller { node })
    }
}
