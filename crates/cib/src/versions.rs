//! The history of the configuration (R-JOIN-6). The files themselves are not in the cluster state, since they hold passwords.

use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{ConfigVersion, Index, NodeName};
use serde::{Deserialize, Serialize};

use crate::{ChangeKind, ClusterState, Rejection, VERIFICATION_WIRE_VERSION, Verification};

/// The first wire version with a history. An older daemon could not read it.
pub const HISTORY_WIRE_VERSION: u8 = 6;
/// The number of versions that are kept.
pub const VERSIONS_KEPT: usize = 32;
/// The number of replaced digests that are kept.
const REPLACED_KEPT: usize = 64;

/// The versions that `hearth apply` has committed, and the resource configurations that were in force before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The versions, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub list: Vec<ConfigVersion>,
    /// [`ClusterState::digest`] when the latest installable version was committed. Its resources replace only those, never newer ones.
    /// Zero once they have been replaced, because a later change may restore the same digest.
    #[serde(default)]
    pub base: u64,
    /// The nodes at that time. A node that is added later brings its own files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// Earlier values of [`ClusterState::digest`], oldest first. Files with one of these digests are outdated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<u64>,
    /// The change whose effect is not known yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
    /// The entry that committed the latest change and the reason, if that change was reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_revert: Option<(Index, String)>,
}

impl Versions {
    /// Returns true if the configuration has never changed.
    pub fn is_empty(&self) -> bool {
        *self == Versions::default()
    }

    /// Returns true if the history has this version, under any number. A later return to the same files is another version.
    pub fn contains(&self, version: &ConfigVersion) -> bool {
        self.list.iter().any(|stored| (stored.id, stored.wall_ms) == (version.id, version.wall_ms))
    }

    /// Returns the latest version that was installed, rather than only saved.
    pub fn installed(&self) -> Option<&ConfigVersion> {
        self.list.iter().rfind(|version| version.kind.is_installed())
    }

    /// Returns the latest version that a merge has superseded, unless an operator has applied another one since.
    pub fn latest_superseded(&self) -> Option<&ConfigVersion> {
        // The merge itself repeats the version that stays in force, with its id.
        let is_new = |version: &ConfigVersion| {
            let is_same = |other: &&ConfigVersion| (other.id, other.wall_ms) == (version.id, version.wall_ms);
            version.kind.is_installed() && self.list.iter().filter(is_same).count() == 1
        };
        self.list.iter().rev().take_while(|version| !is_new(version)).find(|version| version.is_superseded())
    }
}

impl ClusterState {
    /// Returns the version whose files a node should have.
    pub fn version_to_install(&self, node: &NodeName) -> Option<&ConfigVersion> {
        // In older wire versions, a saved version overwrites `base` and `nodes`.
        let candidates = if self.wire_version < VERIFICATION_WIRE_VERSION { 1 } else { VERSIONS_KEPT };
        let mut newest_first = self.versions.list.iter().rev().take(candidates);
        newest_first.find(|version| version.kind.is_installed()).filter(|_| self.versions.nodes.contains(node))
    }

    pub(crate) fn next_version_number(&self) -> u64 {
        self.versions.list.last().map_or(1, |latest| latest.number.saturating_add(1))
    }

    /// Appends a version. One that does not have the next number has lost a race and is ignored, so its request still ends.
    pub(crate) fn commit_version(&mut self, version: &ConfigVersion) -> Result<(), Rejection> {
        self.require_wire_version(HISTORY_WIRE_VERSION)?;
        if version.number != self.next_version_number() {
            return Ok(());
        }

        let versions = &mut self.versions;
        versions.list.push(version.clone());
        versions.list.drain(..versions.list.len().saturating_sub(VERSIONS_KEPT));
        if version.kind.is_installed() || self.wire_version < VERIFICATION_WIRE_VERSION {
            versions.base = self.digest;
            versions.nodes.clone_from(&self.node_order);
        }
        if version.kind.is_installed() {
            (versions.verification, versions.last_revert) = (None, None);
            // The version contains resources.crm, and may be a return to a text that counts as replaced.
            self.crm_file = None;
            self.record_change(ChangeKind::VersionAdded, &[&version.number, &version.by, &version.node]);
        }
        Ok(())
    }

    /// Remembers the resource configuration that `digest` is about to replace.
    pub(crate) fn remember_replaced(&mut self, digest: u64) {
        if self.wire_version < HISTORY_WIRE_VERSION || digest == self.digest {
            return;
        }

        if self.wire_version >= VERIFICATION_WIRE_VERSION {
            self.versions.base = 0;
        }
        let replaced = &mut self.versions.replaced;
        replaced.retain(|stored| *stored != digest);
        replaced.push(self.digest);
        replaced.drain(..replaced.len().saturating_sub(REPLACED_KEPT));
    }
}
