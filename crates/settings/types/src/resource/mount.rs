//! How a native mount is checked and unmounted.

use serde::{Deserialize, Serialize};

/// The parameters of `ocf:heartbeat:Filesystem` that do not identify the mount.
///
/// Each node reads them from its own configuration. They are not part of the cluster state, so changing one does not
/// remount the file system, and an older daemon in the same cluster cannot drop them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountPolicy {
    /// Whether processes that keep the file system busy are signalled.
    pub force_unmount: bool,
    /// Whether a file system without a journal is checked before it is mounted.
    pub run_fsck: bool,
    /// How long a stop waits for processes. `None` sends KILL 5 s after TERM, `Some(false)` after half of the stop timeout,
    /// and `Some(true)` limits the whole stop to 6 s.
    pub fast_stop: Option<bool>,
}

impl Default for MountPolicy {
    fn default() -> Self {
        MountPolicy { force_unmount: true, run_fsck: true, fast_stop: None }
    }
}
