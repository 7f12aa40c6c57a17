//! Expiry of old failures (`failure_timeout`).

use hearth_types::{Index, NodeName, OpAction, ResourceId};

use crate::{ChangeKind, ClusterState, Rejection};

impl ClusterState {
    /// Removes the failure that the entry at `index` recorded.
    ///
    /// A failed stop or probe never expires, because the resource may still be active (R-TAKE-8). The entry is also
    /// rejected if a newer failure has been applied since, because its proposer had not seen that one.
    pub(crate) fn expire_failure(
        &mut self,
        resource: &ResourceId,
        node: &NodeName,
        action: OpAction,
        index: Index,
    ) -> Result<(), Rejection> {
        let key = (resource.clone(), node.clone(), action);
        let is_newest = self.failures.get(&key).is_some_and(|failure| failure.index == index);
        if !is_newest || matches!(action, OpAction::Stop | OpAction::Probe) {
            return Err(Rejection::FailureNotExpirable {
                resource: resource.clone(),
                node: node.clone(),
                action,
                index: index.0,
            });
        }

        self.failures.remove(&key);
        self.record_change(ChangeKind::FailureExpired, &[&action, &resource, &node]);
        Ok(())
    }
}
