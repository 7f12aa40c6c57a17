//! Decides whether the state and its log are encrypted.

use crate::secrets;
use hearth_config::ClusterConfig;
use std::sync::atomic::{AtomicBool, Ordering};

/// The newest protocol version of release 0.1.0, which cannot read an encrypted state.
const LAST_UNENCRYPTED_VERSION: u8 = 4;

/// True if `wire_version` promises that a downgrade to release 0.1.0 is possible.
static MUST_STAY_UNENCRYPTED: AtomicBool = AtomicBool::new(false);

/// Applies `wire_version` of the files in use, from the next write on.
pub(crate) fn apply_wire_version(cluster: &ClusterConfig) {
    MUST_STAY_UNENCRYPTED.store(cluster.wire_version <= LAST_UNENCRYPTED_VERSION, Ordering::Relaxed);
}

/// Returns whether the files must be encrypted; `None` if either form will do, because no password is known.
pub(super) fn is_encryption_required() -> Option<bool> {
    if MUST_STAY_UNENCRYPTED.load(Ordering::Relaxed) {
        Some(false)
    } else {
        secrets::has_secrets_in_names().then_some(true)
    }
}
