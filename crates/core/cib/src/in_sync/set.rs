//! The rules of the in-sync set. They do not depend on the rest of the cluster state, so the model checker calls them too.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use hearth_types::NodeName;
use hearth_types::replication::DataStamp;
use serde::{Deserialize, Serialize};

/// The amount by which a forced promotion raises the revision, so that it outranks every stamp of the abandoned lineage.
const REVISIONS_PER_LINEAGE: u64 = 1 << 32;

/// The nodes that have every acknowledged write of a replicated resource (R-SYNC-1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InSyncSet {
    /// The history to which the data of the members belongs.
    pub lineage: u64,
    /// A number that rises with every change of the primary, the members or the joining node.
    pub revision: u64,
    /// The node that was promoted last.
    pub primary: Option<NodeName>,
    /// The nodes that have every acknowledged write, including the primary.
    pub members: BTreeSet<NodeName>,
    /// The replica for which the primary already waits, but which may still lack earlier writes.
    pub joining: Option<NodeName>,
    /// The nodes that have not reported their stamp since they joined the cluster, or since the recovery began.
    pub unreported: BTreeSet<NodeName>,
    /// True while the set is being recovered from the stamps. The primary is only the best candidate until then.
    pub is_recovering: bool,
    /// True if an operator has forced the promotion of the current primary, and that node has changed nothing since.
    pub is_forced: bool,
}

/// A change of the in-sync set that only the primary may make (R-SYNC-2).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MembershipChange {
    /// The primary will wait for this replica from now on.
    Invite(NodeName),
    /// The joining replica has every acknowledged write, and becomes a member.
    Admit(NodeName),
    /// The primary may stop waiting for this replica.
    Remove(NodeName),
}

impl InSyncSet {
    /// Returns true if `node` provably has every acknowledged write.
    pub fn may_promote(&self, node: &NodeName) -> bool {
        !self.is_recovering && self.members.contains(node) && !self.unreported.contains(node)
    }

    /// Returns true if `node` may act as the primary.
    pub fn is_led_by(&self, node: &NodeName) -> bool {
        self.primary.as_ref() == Some(node) && self.may_promote(node)
    }

    /// Returns true if the primary waits for `node`, or `node` is the primary.
    pub fn includes(&self, node: &NodeName) -> bool {
        self.members.contains(node) || self.joining.as_ref() == Some(node)
    }

    /// Returns the replicas that must confirm each commit, beginning with the joining one.
    pub fn synchronous(&self) -> Vec<NodeName> {
        self.joining.iter().chain(&self.members).filter(|node| self.primary.as_ref() != Some(node)).cloned().collect()
    }

    /// Returns the stamp that the primary must store before it acts on this revision.
    pub fn stamp(&self) -> DataStamp {
        DataStamp { lineage: self.lineage, revision: self.revision, is_alone: self.synchronous().is_empty() }
    }

    /// Makes a member the primary, and removes all others. Returns false if `node` must not be promoted (R-SYNC-3).
    ///
    /// A primary that is merely started again keeps its replicas.
    pub fn promote(&mut self, node: &NodeName) -> bool {
        if self.may_promote(node) && !self.is_led_by(node) {
            self.leave_only(node, self.revision + 1);
        }
        self.is_led_by(node)
    }

    /// Makes any node the primary of a new lineage, on an operator's request (R-SYNC-5).
    pub fn force(&mut self, node: &NodeName, lineage: u64) {
        self.leave_only(node, (self.revision / REVISIONS_PER_LINEAGE + 1) * REVISIONS_PER_LINEAGE + 1);
        (self.lineage, self.is_recovering, self.is_forced) = (lineage, false, true);
        self.unreported.remove(node);
    }

    /// Applies a change that `author` has derived from `revision`. Returns false if a promotion or another change came first.
    pub fn change(&mut self, author: &NodeName, revision: u64, change: &MembershipChange) -> bool {
        if !self.is_led_by(author) || revision != self.revision {
            return false;
        }
        match change {
            MembershipChange::Invite(node) if self.joining.is_none() && !self.includes(node) => {
                self.joining = Some(node.clone());
            }
            MembershipChange::Admit(node) if self.joining.as_ref() == Some(node) => {
                self.members.extend(self.joining.take());
            }
            MembershipChange::Remove(node) if node != author && self.includes(node) => self.remove(node),
            _ => return false,
        }
        (self.revision, self.is_forced) = (revision + 1, false);
        true
    }

    /// Forgets the members, because another part of the cluster may have changed the set (R-SYNC-4). `nodes` are all
    /// nodes that have a copy of the data.
    pub fn begin_recovery(&mut self, nodes: BTreeSet<NodeName>) {
        *self = InSyncSet {
            lineage: self.lineage,
            revision: self.revision - self.revision % REVISIONS_PER_LINEAGE,
            unreported: nodes,
            is_recovering: true,
            ..InSyncSet::default()
        };
    }

    /// Applies the stamp that a node has found with its data. Returns false if no report of that node is due, or if the
    /// stamp proves nothing.
    ///
    /// A node without a stamp stays unreported. It may have been the last primary, so the stamps of the others cannot replace
    /// its own.
    pub fn report(&mut self, node: &NodeName, stamp: Option<DataStamp>) -> bool {
        // A node whose promotion was forced may have restarted before it could store a stamp of the new lineage.
        let accepts_any_lineage = self.is_recovering || (self.is_forced && self.primary.as_ref() == Some(node));
        let Some(stamp) = stamp.filter(|stamp| accepts_any_lineage || stamp.lineage == self.lineage) else {
            return false;
        };
        if !self.unreported.remove(node) {
            return false;
        }

        let is_newer = stamp.revision > self.revision;
        if self.is_recovering {
            if is_newer {
                self.leave_only(node, stamp.revision);
                self.lineage = stamp.lineage;
            }
            if self.unreported.is_empty() || (is_newer && stamp.is_alone) {
                (self.is_recovering, self.revision) = (false, self.revision + 1);
            }
        } else if is_newer && self.primary.as_ref() == Some(node) {
            // The only member has continued in an epoch that was abandoned later. Its stamps must keep rising.
            self.revision = stamp.revision + 1;
        }
        true
    }

    /// Forgets a node that can no longer be promoted. The caller must raise the revision.
    pub(crate) fn remove(&mut self, node: &NodeName) {
        self.members.remove(node);
        self.joining.take_if(|joining| joining == node);
    }

    fn leave_only(&mut self, node: &NodeName, revision: u64) {
        (self.primary, self.members, self.joining) = (Some(node.clone()), BTreeSet::from([node.clone()]), None);
        (self.revision, self.is_forced) = (revision, false);
    }
}
