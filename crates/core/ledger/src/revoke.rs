//! Tracks revoked membership generations, for which this voter no longer acknowledges heartbeats (R-LEASE-3). Every
//! `lost` entry that the voter accepts revokes a generation, even if the entry is not decided. Revocations are stored
//! beside the log, so that they remain if the entry is discarded.

use crate::replicated_log::ReplicatedLog;
use crate::storage::{JournalLine, collect_lost_nodes};
use hearth_cib::{ClusterState, Entry, MemberState};
use hearth_types::{MembershipGeneration, NodeName};

impl ReplicatedLog {
    /// Returns, for each node, the newest generation for which this voter has accepted a `lost` entry. The result is
    /// durable once the output drained so far is durable.
    pub fn revoked_generations(&self) -> impl Iterator<Item = (&NodeName, MembershipGeneration)> {
        self.durable.revoked.iter().map(|(node, generation)| (node, *generation))
    }

    /// Returns true if this voter no longer acknowledges that membership generation of `node`.
    pub fn is_revoked(&self, node: &NodeName, generation: MembershipGeneration) -> bool {
        self.durable.revoked.get(node).is_some_and(|revoked| generation <= *revoked)
    }

    /// Appends a `Revoked` line for each new `lost` entry in the lines that are about to be written.
    pub(crate) fn revoke_by_lines(&mut self, lines: &mut Vec<JournalLine>) {
        let mut lost = Vec::new();
        for entry in lines.iter().flat_map(JournalLine::entries) {
            collect_lost_nodes(entry, &mut lost);
        }
        for (node, generation) in lost {
            if self.durable.revoke_generation(&node, generation) {
                lines.push(JournalLine::Revoked(node, generation));
            }
        }
    }

    /// Records the revocations that follow from an entry that is being applied.
    pub(crate) fn revoke_by_entry(&mut self, entry: &Entry) {
        let mut lost = Vec::new();
        collect_lost_nodes(entry, &mut lost);
        for (node, generation) in lost {
            if self.durable.revoke_generation(&node, generation) {
                self.journal.push(JournalLine::Revoked(node, generation));
            }
        }
    }

    /// Records the revocations that follow from the lost nodes in an adopted cluster state. The caller rewrites the
    /// state file.
    pub(crate) fn revoke_by_state(&mut self, state: &ClusterState) {
        for (node, member) in state.nodes.iter().filter(|(_, member)| member.member == MemberState::Lost) {
            self.durable.revoke_generation(node, member.generation);
        }
    }
}
