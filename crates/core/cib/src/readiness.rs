//! Reads what the nodes have published about their readiness to run a group.

use crate::ClusterState;
use hearth_types::{GroupSpec, NodeFact, NodeName};

impl ClusterState {
    /// Returns the reason why a readiness test of a group is failing on a node.
    pub fn failed_test(&self, node: &NodeName, group: &GroupSpec) -> Option<&str> {
        let id = group.id.as_str();
        self.fact(node, NodeFact::Unready(id)).or_else(|| self.fact(node, NodeFact::PathFails(id)))
    }

    /// Returns how the shared files of a group differ on a node from those of the owner.
    pub fn differing_files(&self, node: &NodeName, group: &GroupSpec) -> Option<&str> {
        let id = group.id.as_str();
        self.fact(node, NodeFact::OlderFiles(id)).or_else(|| self.fact(node, NodeFact::OtherFiles(id)))
    }

    /// Returns true if a restart on a node has not made a check of the group pass again (R-TAKE-23).
    pub fn is_unrepaired(&self, node: &NodeName, group: &GroupSpec) -> bool {
        let mut checks = group.resources.iter().filter(|member| member.is_check());
        checks.any(|check| self.fact(node, NodeFact::Unrepaired(check.id.as_str())).is_some())
    }

    /// Returns true if a node is in service and has finished its readiness tests, and nothing suggests that the group would fail there.
    /// Other files do not count, because an edit on the owner may be the reason why the group is failing.
    pub fn is_ready_backup(&self, node: &NodeName, group: &GroupSpec) -> bool {
        let has = |fact| self.fact(node, fact).is_some();
        self.is_admitted(node)
            && !(self.model.is_witness(node) || self.overrides.standby.contains_key(node))
            && !(has(NodeFact::Untested) || self.failed_test(node, group).is_some() || self.is_unrepaired(node, group))
            && !group.resources.iter().any(|member| has(NodeFact::StartFailed(member.id.as_str())))
    }
}
