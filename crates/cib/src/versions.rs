//! The history of the configuration (R-JOIN-6). The files themselves are not in the cluster state, since they hold passwords.

use alloc::vec::Vec;
use hearth_types::{ConfigVersion, NodeName};
use serde::{Deserialize, Serialize};

use crate::{ChangeKind, Record, Rejection};

/// The first wire version with a history. An older daemon could not read it.
pub const VERSIONS_FROM: u8 = 6;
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
    /// [`Record::digest`] when the latest version was committed. Its resources replace only those, never newer ones.
    #[serde(default)]
    pub base: u64,
    /// The nodes at that time. A node that is added later brings its own files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// Earlier values of [`Record::digest`], oldest first. Files with one of these digests are outdated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<u64>,
}

impl Versions {
    /// Returns true if the configuration has never changed.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty() && self.replaced.is_empty()
    }
}

impl Record {
    /// Appends a version. One that does not have the next number has lost a race and is ignored, so its request still ends.
    pub(crate) fn commit_version(&mut self, version: &ConfigVersion) -> Result<(), Rejection> {
        self.spoken_from(VERSIONS_FROM)?;
        let versions = &mut self.versions;
        if version.number != versions.list.last().map_or(1, |latest| latest.number.saturating_add(1)) {
            return Ok(());
        }
        versions.list.push(version.clone());
        versions.list.drain(..versions.list.len().saturating_sub(VERSIONS_KEPT));
        versions.base = self.digest;
        versions.nodes.clone_from(&self.node_order);
        if version.kind.is_installed() {
            // The version contains resources.crm, and may be a return to a text that counts as replaced.
            self.written = None;
            self.note(ChangeKind::VersionAdded, &[&version.number, &version.by, &version.node]);
        }
        Ok(())
    }

    /// Remembers the resource configuration that `digest` is about to replace.
    pub(crate) fn remember_replaced(&mut self, digest: u64) {
        if self.wire_version < VERSIONS_FROM || digest == self.digest {
            return;
        }
        let replaced = &mut self.versions.replaced;
        replaced.retain(|known| *known != digest);
        replaced.push(self.digest);
        replaced.drain(..replaced.len().saturating_sub(REPLACED_KEPT));
    }
}
