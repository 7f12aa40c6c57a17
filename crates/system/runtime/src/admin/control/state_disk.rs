//! Warns of a full state disk or run directory. The daemon has reserved its own space, but services may need some to start.

use hearth_api::Status;
use nix::sys::statvfs::statvfs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The free space below which a file system counts as full, in bytes, unless that is more than a sixteenth of its size. Some file
/// systems refuse writes before they report no free space.
const MIN_FREE_BYTES: u64 = 2 << 20;
/// How long a status request waits for the measurement of the free space. After that it uses the previous result.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_millis(100);
const DIRECTORY_LABELS: [&str; 2] = ["state disk", "run directory"];

/// The file systems of the daemon's directories.
#[derive(Debug, Default)]
pub(crate) struct StateDisk {
    /// The state directory and the run directory.
    pub(crate) directories: OnceLock<[PathBuf; 2]>,
    is_full: [AtomicBool; 2],
    /// True while a measurement is running, so that a file system that hangs blocks only one thread.
    is_measuring: AtomicBool,
}

fn is_full(directory: &Path) -> bool {
    statvfs(directory).is_ok_and(|space| {
        // File systems without a limit report a size of zero. Use the available blocks, because the free blocks of ext4
        // include unusable ones.
        let bytes = |blocks: u64| blocks.saturating_mul(space.fragment_size());
        let has_no_blocks = bytes(space.blocks_available()) < MIN_FREE_BYTES.min(bytes(space.blocks()) / 16);
        has_no_blocks || (space.files() > 0 && space.files_free() == 0)
    })
}

impl StateDisk {
    /// Measures whether the state and run directories are full. Waits at most for [`MEASUREMENT_TIMEOUT`], and does
    /// nothing if a measurement is already running.
    pub(super) async fn measure_free_space(self: &Arc<StateDisk>) {
        let Some(directories) = self.directories.get().cloned() else { return };
        if self.is_measuring.swap(true, Ordering::AcqRel) {
            return;
        }
        let disk = Arc::clone(self);
        let measurement = tokio::task::spawn_blocking(move || {
            for (flag, directory) in disk.is_full.iter().zip(&directories) {
                flag.store(is_full(directory), Ordering::Release);
            }
            disk.is_measuring.store(false, Ordering::Release);
        });
        let _ = tokio::time::timeout(MEASUREMENT_TIMEOUT, measurement).await;
    }

    /// Adds a warning to the summary if a file system is full. Once the state cannot be written, the controller reports that instead.
    pub(crate) fn add_warning(&self, status: &mut Status) {
        let has_failed = status.nodes.iter().any(|node| node.local && node.cannot_write);
        let full = self.is_full.iter().position(|flag| flag.load(Ordering::Acquire)).filter(|_| !has_failed);
        let Some((index, directories)) = full.zip(self.directories.get()) else { return };
        status.summary += &format!(
            " The {} of {} is full. Failover still works, but services that write there may not start. Free space in {}.",
            DIRECTORY_LABELS[index],
            status.local,
            directories[index].display()
        );
        status.degrade();
    }
}
