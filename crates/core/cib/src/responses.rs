//! Interprets the failures in the cluster state according to a failure policy.

use hearth_types::{FailurePolicy, NodeName, OnFail, OpAction, ResourceId};

use crate::{ClusterState, Failure, ResourceState};

impl ClusterState {
    /// Returns a failure that keeps a resource on a node until an operator clears it, with its action and response.
    pub fn blocking_failure(
        &self,
        policy: &FailurePolicy,
        id: &ResourceId,
        node: &NodeName,
    ) -> Option<(OpAction, OnFail, &Failure)> {
        let failure = |action| self.failures.get(&(id.clone(), node.clone(), action));
        policy.blocking_responses(id).find_map(|(action, response)| Some((action, response, failure(action)?)))
    }

    /// Returns true if a start or monitor has failed with `on-fail=fence`, and the resource has not been recovered since.
    pub fn has_fatal_failure(&self, policy: &FailurePolicy, id: &ResourceId, node: &NodeName) -> bool {
        let is_fatal =
            |action| policy.failure_response(id, action) == OnFail::Fence && self.failure_count(id, node, action) > 0;
        [OpAction::Monitor, OpAction::Start].into_iter().any(is_fatal)
            && self.states.get(&(id.clone(), node.clone())) == Some(&ResourceState::Failed)
    }

    /// Returns true if a failed start bans a resource from a node. There is no ban while the `on-fail` response keeps
    /// the resource on that node.
    pub fn is_banned_by_failed_start(&self, policy: &FailurePolicy, id: &ResourceId, node: &NodeName) -> bool {
        self.failure_count(id, node, OpAction::Start) > 0
            && !policy.failure_response(id, OpAction::Start).needs_operator()
            && !self.has_fatal_failure(policy, id, node)
    }
}
