//! Applies stored logs from before the baseline wire version by the rules under which they were written, and raises their
//! state to that version (R-WIRE-6). The first epoch of release 0.4.0 also begins with such a log.

use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_types::BASELINE_WIRE_VERSION;
use serde::{Deserialize, Serialize};

use crate::{ChangeKind, ClusterState, Rejection, RevertTarget};

/// The number of digests of superseded texts that are kept.
const MAX_REPLACED_DIGESTS: usize = 64;

/// The resources.crm that [`crate::Entry::Rewrite`] has stored. No node installs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrmFile {
    /// The text without fence devices.
    text: Arc<str>,
    digest: u64,
    /// The digests of the superseded texts, newest last.
    #[serde(rename = "replaced")]
    replaced_digests: Vec<u64>,
    /// The digest of the resource configuration when the change was requested.
    #[serde(rename = "was")]
    resources_before: u64,
    /// The digest of the resource configuration once the change has taken effect.
    #[serde(rename = "became")]
    resources_after: Option<u64>,
}

impl ClusterState {
    /// Returns true if the state is below the baseline version. Its epoch must then end before the DC plans anything.
    pub fn needs_upgrade(&self) -> bool {
        !self.has_rules_of(BASELINE_WIRE_VERSION)
    }

    /// Returns true if entries are applied by the rules that wire `version` has introduced.
    pub(crate) fn has_rules_of(&self, version: u8) -> bool {
        self.wire_version >= version
    }

    /// Raises an older state to the baseline version. Call it only for the first state of an epoch.
    pub(crate) fn upgrade(&mut self) {
        if self.needs_upgrade() {
            self.wire_version = BASELINE_WIRE_VERSION;
            // Such a revert would be reported, but never carried out.
            self.versions.verification.take_if(|open| matches!(open.fallback, Some(RevertTarget::Text { .. })));
        }
    }

    /// Replaces the text whose digest is `before`, and rejects a change that is based on an older one.
    pub(crate) fn rewrite_crm_file(&mut self, before: u64, digest: u64, text: &str) -> Result<(), Rejection> {
        if self.crm_file.as_ref().is_some_and(|written| written.digest != before) {
            return Err(Rejection::ConcurrentChange);
        }

        let mut replaced_digests = self.crm_file.take().map(|written| written.replaced_digests).unwrap_or_default();
        replaced_digests.retain(|old_digest| *old_digest != digest && *old_digest != before);
        replaced_digests.push(before);
        replaced_digests.drain(..replaced_digests.len().saturating_sub(MAX_REPLACED_DIGESTS));

        let (text, resources_before) = (text.into(), self.digest);
        self.crm_file = Some(CrmFile { text, digest, replaced_digests, resources_before, resources_after: None });
        (self.versions.verification, self.versions.last_revert) = (None, None);
        self.record_change(ChangeKind::Rewritten, &[]);
        Ok(())
    }

    /// Restores the text of a [`RevertTarget::Text`]. Returns false if another change has replaced the stored file.
    pub(crate) fn revert_crm_file(&mut self, digest: u64, text: &str) -> bool {
        let current = self.crm_file.as_ref().map(|written| written.digest);
        current.is_some_and(|current| self.rewrite_crm_file(current, digest, text).is_ok())
    }

    /// Updates the stored file when the resource configuration with `digest` takes effect. The file is dropped if that
    /// configuration has another source, such as a reload.
    pub(crate) fn update_crm_file(&mut self, digest: u64) {
        self.crm_file.take_if(|written| written.resources_after.is_some_and(|after| after != digest));
        if let Some(written) = self.crm_file.as_mut().filter(|written| written.resources_before != digest) {
            written.resources_after = Some(digest);
        }
    }
}
