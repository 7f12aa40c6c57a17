//! Stores the text of resources.crm after it was changed for all nodes. A node that has an older text installs the
//! stored one, even if it rejoins later.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Capability, ChangeKind, ClusterState, Rejection};

/// The maximum size of the file, in bytes. The whole cluster state is sent to every new member.
pub const MAX_CRM_FILE_BYTES: usize = 256 << 10;
/// The number of digests of superseded texts that are kept.
const MAX_REPLACED_DIGESTS: usize = 64;

/// The stored resources.crm. It is immutable, and its clones share their storage.
#[derive(Clone, PartialEq, Eq)]
pub struct CrmFile(Arc<CrmFileContents>);

/// The text of a [`CrmFile`], and the digests of the texts that it replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrmFileContents {
    /// The text without fence devices, whose passwords stay on each node.
    pub text: String,
    /// The digest of the stored resources.crm text.
    pub digest: u64,
    /// The digests of the superseded texts, newest last.
    #[serde(rename = "replaced")]
    pub replaced_digests: Vec<u64>,
    /// The digest of the resource configuration when the change was requested.
    #[serde(rename = "was")]
    resources_before: u64,
    /// The digest of the resource configuration once the change has taken effect.
    #[serde(rename = "became")]
    resources_after: Option<u64>,
}

impl Deref for CrmFile {
    type Target = CrmFileContents;

    fn deref(&self) -> &CrmFileContents {
        &self.0
    }
}

impl CrmFile {
    /// Returns true if the text has not taken effect yet.
    pub fn is_pending(&self) -> bool {
        self.resources_after.is_none()
    }
}

/// Prints only the digests, because they identify the text.
impl fmt::Debug for CrmFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.digest, &self.replaced_digests, self.resources_before, self.resources_after).fmt(f)
    }
}

impl Serialize for CrmFile {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for CrmFile {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<CrmFile, D::Error> {
        CrmFileContents::deserialize(deserializer).map(|text| CrmFile(Arc::new(text)))
    }
}

impl ClusterState {
    /// Replaces the text whose digest is `before`. A change that is based on an older text is rejected, because it
    /// would undo the changes in between.
    pub(crate) fn rewrite_crm_file(&mut self, before: u64, digest: u64, text: &str) -> Result<(), Rejection> {
        self.require(Capability::Rewrite)?;
        if text.len() > MAX_CRM_FILE_BYTES {
            return Err(Rejection::FileTooLarge { bytes: text.len() });
        }
        if self.crm_file.as_ref().is_some_and(|written| written.digest != before) {
            return Err(Rejection::ConcurrentChange);
        }

        let mut replaced_digests =
            self.crm_file.as_ref().map_or_else(Vec::new, |written| written.replaced_digests.clone());
        replaced_digests.retain(|old_digest| *old_digest != digest && *old_digest != before);
        replaced_digests.push(before);
        let surplus = replaced_digests.len().saturating_sub(MAX_REPLACED_DIGESTS);
        replaced_digests.drain(..surplus);

        let text = CrmFileContents {
            text: text.into(),
            digest,
            replaced_digests,
            resources_before: self.digest,
            resources_after: None,
        };
        self.crm_file = Some(CrmFile(Arc::new(text)));
        (self.versions.verification, self.versions.last_revert) = (None, None);
        self.record_change(ChangeKind::Rewritten, &[]);
        Ok(())
    }

    /// Updates the stored file when the resource configuration with `digest` takes effect.
    ///
    /// If that configuration has another source, such as a reload after a manual edit, the stored text is no longer the
    /// newest and is dropped.
    pub(crate) fn update_crm_file(&mut self, digest: u64) {
        let Some(written) = &self.crm_file else { return };
        match written.resources_after {
            Some(resources_after) if resources_after != digest => self.crm_file = None,
            None if written.resources_before != digest => {
                let text = CrmFileContents { resources_after: Some(digest), ..CrmFileContents::clone(&written.0) };
                self.crm_file = Some(CrmFile(Arc::new(text)));
            }
            _ => {}
        }
    }
}
