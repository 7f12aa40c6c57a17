//! Warns of a full state disk before the next write fails. An idle cluster may write nothing for weeks.

use hearth_control::Status;
use nix::sys::statvfs::statvfs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The free space below which the disk counts as full, in bytes.
const MIN_FREE: u64 = 64 << 10;
/// How long a status waits for the measurement. After that it uses the previous one.
const TIMEOUT: Duration = Duration::from_millis(100);

/// The file system of the state directory.
#[derive(Debug, Default)]
pub(super) struct StateDisk {
    pub(super) directory: OnceLock<PathBuf>,
    is_full: AtomicBool,
    /// True while a measurement is running, so that a file system that hangs blocks only one thread.
    is_measuring: AtomicBool,
}

impl StateDisk {
    /// Measures the free space.
    pub(super) async fn measure(self: &Arc<StateDisk>) {
        let Some(directory) = self.directory.get().cloned() else { return };
        if self.is_measuring.swap(true, Ordering::AcqRel) {
            return;
        }
        let disk = Arc::clone(self);
        let measurement = tokio::task::spawn_blocking(move || {
            let is_full = statvfs(&directory).is_ok_and(|space| {
                // File systems without a limit report a size of zero.
                let free = u128::from(space.blocks_free()) * u128::from(space.fragment_size());
                (space.blocks() > 0 && free < MIN_FREE.into()) || (space.files() > 0 && space.files_free() == 0)
            });
            disk.is_full.store(is_full, Ordering::Release);
            disk.is_measuring.store(false, Ordering::Release);
        });
        let _ = tokio::time::timeout(TIMEOUT, measurement).await;
    }

    /// Adds a warning to the summary if the disk is full. Once a write has failed, the controller reports that instead.
    pub(super) fn add_warning(&self, status: &mut Status) {
        let has_failed = status.nodes.iter().any(|node| node.local && node.cannot_write);
        let Some(directory) = self.directory.get().filter(|_| self.is_full.load(Ordering::Acquire) && !has_failed)
        else {
            return;
        };
        status.summary += &format!(
            " The state disk of {} is full, so that node may be unable to take over. Free space in {}.",
            status.local,
            directory.display()
        );
        if status.health == "ok" {
            "degraded".clone_into(&mut status.health);
        }
    }
}
