//! The wire version in use, which is raised when every node supports the next one and is never lowered (R-WIRE-6).

use hearth_types::{MembershipGeneration, NodeName};

use crate::state::MemberState;
use crate::{ChangeKind, ClusterState, Rejection, VersionSupport};

impl ClusterState {
    /// Raises the wire version by one, if every node is a member and its admitted incarnation has reported support for
    /// it.
    ///
    /// A node without that support could not read any heartbeat from then on, and would take over the resources of live
    /// nodes.
    pub(crate) fn raise_wire_version(&mut self, version: u8, support: &[VersionSupport]) -> Result<(), Rejection> {
        let current = self.wire_version;
        if current.checked_add(1) != Some(version) {
            return Err(Rejection::WireVersion { version, current });
        }

        if let Some(voter) = self.voters.iter().find(|voter| !self.nodes.contains_key(&voter.name)) {
            return Err(Rejection::UnknownNode { node: voter.name.clone() });
        }
        for (name, node) in self.nodes_deciding_version() {
            if node.member != MemberState::Admitted {
                return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
            }
            let is_supported = |report: &VersionSupport| {
                &report.node == name && report.incarnation == node.incarnation && report.newest_version >= version
            };
            if !support.iter().any(is_supported) {
                return Err(Rejection::VersionUnsupported { node: name.clone(), version });
            }
        }

        self.wire_version = version;
        self.configure_in_sync_sets();
        self.record_change(ChangeKind::ProtocolRaised, &[&version]);
        Ok(())
    }

    /// Returns the nodes that must support a new protocol version: all of them, or the only one that has ever been a member.
    fn nodes_deciding_version(&self) -> impl Iterator<Item = (&NodeName, &crate::NodeState)> {
        let has_joined = |node: &crate::NodeState| node.generation != MembershipGeneration::default();
        let is_alone = self.voters.len() == 1 && self.nodes.values().filter(|node| has_joined(node)).count() == 1;
        self.nodes.iter().filter(move |(_, node)| !is_alone || has_joined(node))
    }
}
