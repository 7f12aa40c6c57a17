//! The history of the configuration.
//!
//! Rule R-JOIN-6: The cluster state lists the versions, and each member installs the latest one, which it fetches from
//! a peer if necessary. The files hold passwords, which even a hash would expose to guessing, so they appear in no log
//! entry and no recording. A version never overwrites newer resource definitions.

use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{ConfigVersion, Index, NodeName};
use serde::{Deserialize, Serialize};

use crate::{ChangeKind, ChangeVerification, ClusterState, Rejection};

/// The number of versions that are kept.
pub const MAX_VERSIONS_KEPT: usize = 32;
/// The number of digests of replaced resource configurations that are kept.
const MAX_REPLACED_DIGESTS: usize = 64;

/// The versions that `hearth apply` has committed, and the resource configurations that were in force before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The versions, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "list")]
    pub history: Vec<ConfigVersion>,
    /// The value of [`ClusterState::digest`] when the latest installable version was committed. That version's
    /// resources may replace only this configuration, never a newer one. The field is reset to zero once the
    /// configuration has been replaced, because a later change may restore the same digest.
    #[serde(default)]
    #[serde(rename = "base")]
    pub base_digest: u64,
    /// The nodes that were configured when the latest installable version was committed. A node that is added later
    /// keeps its own files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// Earlier values of [`ClusterState::digest`], oldest first. Files with one of these digests are outdated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "replaced")]
    pub replaced_digests: Vec<u64>,
    /// The change whose effect is not known yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<ChangeVerification>,
    /// The log index of the latest change and the reason for reverting it, or `None` if it was not reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_revert: Option<(Index, String)>,
}

impl Versions {
    /// Returns true if the configuration has never changed.
    pub fn is_empty(&self) -> bool {
        *self == Versions::default()
    }

    /// Returns true if the history contains this version, under any number. A later rollback to the same files counts
    /// as a different version.
    pub fn contains(&self, version: &ConfigVersion) -> bool {
        self.history.iter().any(|stored| (stored.id, stored.wall_ms) == (version.id, version.wall_ms))
    }

    /// Returns the latest version that was installed, rather than only saved.
    pub fn latest_installed(&self) -> Option<&ConfigVersion> {
        self.history.iter().rfind(|version| version.kind.is_installed())
    }

    /// Returns the latest version that a merge has superseded, unless an operator has applied another one since.
    pub fn latest_superseded(&self) -> Option<&ConfigVersion> {
        // A merge commits the winning version again under the same id. That repetition does not count as a new version.
        let is_new = |version: &ConfigVersion| {
            let is_same = |other: &&ConfigVersion| (other.id, other.wall_ms) == (version.id, version.wall_ms);
            version.kind.is_installed() && self.history.iter().filter(is_same).count() == 1
        };
        self.history.iter().rev().take_while(|version| !is_new(version)).find(|version| version.is_superseded())
    }
}

impl ClusterState {
    /// Returns the version whose files a node should have.
    pub fn version_to_install(&self, node: &NodeName) -> Option<&ConfigVersion> {
        self.versions.latest_installed().filter(|_| self.versions.nodes.contains(node))
    }

    pub(crate) fn next_version_number(&self) -> u64 {
        self.versions.history.last().map_or(1, |latest| latest.number.saturating_add(1))
    }

    /// Appends a configuration version to the history.
    ///
    /// A version that does not have the next number has lost a race with another one. It is ignored instead of
    /// rejected, so that its request is still recorded as finished.
    pub(crate) fn commit_version(&mut self, version: &ConfigVersion) -> Result<(), Rejection> {
        let can_verify = self.has_rules_of(7);
        if version.number != self.next_version_number() {
            return Ok(());
        }

        let versions = &mut self.versions;
        versions.history.push(version.clone());
        versions.history.drain(..versions.history.len().saturating_sub(MAX_VERSIONS_KEPT));
        if version.kind.is_installed() || !can_verify {
            versions.base_digest = self.digest;
            versions.nodes.clone_from(&self.node_order);
        }
        if version.kind.is_installed() {
            (versions.verification, versions.last_revert) = (None, None);
            // The version includes resources.crm, so drop the separately stored text. After a rollback, that text could
            // list the restored file as outdated.
            self.crm_file = None;
            self.record_change(ChangeKind::VersionAdded, &[&version.number, &version.by, &version.node]);
        }
        Ok(())
    }

    /// Remembers the resource configuration that `digest` is about to replace.
    pub(crate) fn remember_replaced_digest(&mut self, digest: u64) {
        if !self.has_rules_of(6) || digest == self.digest {
            return;
        }

        if self.has_rules_of(7) {
            self.versions.base_digest = 0;
        }
        let replaced = &mut self.versions.replaced_digests;
        replaced.retain(|stored| *stored != digest);
        replaced.push(self.digest);
        replaced.drain(..replaced.len().saturating_sub(MAX_REPLACED_DIGESTS));
    }
}
