//! Reports the facts about the host that the status shows: full file systems, unusable files, an unfinished migration, the start at
//! boot, and the directors.

use crate::admin::deploy::DeployService;
use crate::config::fallback::FileExaminer;
use crate::config::setup::Directories;
use crate::messages::LoopSender;
use hearth_controller::{HostFacts, Input};
use nix::sys::statvfs::statvfs;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The file in the run directory that exists while a `hearth migrate` or its undo is unfinished. Until then, a node that boots waits
/// for all others, or does not start hearthd at all.
pub const UNFINISHED_MIGRATION_FILE: &str = "unfinished-migration";
/// The free space below which a file system counts as full, in bytes, unless that is more than a sixteenth of its size. Some file
/// systems refuse writes before they report no free space.
const MIN_FREE_BYTES: u64 = 2 << 20;
/// How long a status request waits for the present facts. After that it uses the previous ones.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
const EXAMINATION_INTERVAL: Duration = Duration::from_secs(10);
/// The interval while the files have errors, so that the warning ends soon after a correction, and while a client is watching.
pub(super) const SHORT_INTERVAL: Duration = Duration::from_secs(1);

/// The source of [`Input::Host`].
pub(crate) struct HostWatcher {
    directories: Directories,
    to_loop: LoopSender,
    reported: Mutex<HostFacts>,
    /// One lock for each probe, so that a file system or a director that hangs blocks only one thread, and no other probe.
    probes: [Arc<tokio::sync::Mutex<()>>; 2],
}

fn full_directory(directory: &Path) -> Option<String> {
    let space = statvfs(directory).ok()?;
    // File systems without a limit report a size of zero. Use the available blocks, because the free blocks of ext4
    // include unusable ones.
    let bytes = |blocks: u64| blocks.saturating_mul(space.fragment_size());
    let has_no_blocks = bytes(space.blocks_available()) < MIN_FREE_BYTES.min(bytes(space.blocks()) / 16);
    (has_no_blocks || (space.files() > 0 && space.files_free() == 0)).then(|| directory.display().to_string())
}

impl HostWatcher {
    pub(crate) fn new(directories: Directories, to_loop: LoopSender) -> Arc<HostWatcher> {
        Arc::new(HostWatcher { directories, to_loop, reported: Mutex::default(), probes: Default::default() })
    }

    pub(crate) fn report(&self, change: impl FnOnce(&mut HostFacts)) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = reported.clone();
        change(&mut reported);
        if *reported != previous {
            self.to_loop.send_input(Input::Host(reported.clone()));
        }
    }

    fn probe_file_systems(&self) {
        let Directories { state, run, .. } = &self.directories;
        let found = (full_directory(state), full_directory(run), run.join(UNFINISHED_MIGRATION_FILE).exists());
        self.report(|facts| {
            (facts.full_state_dir, facts.full_run_dir, facts.is_migration_unfinished) = found;
            facts.lacks_reserve = !crate::persistence::storage::has_reserve();
        });
    }

    fn probe_directors(&self) {
        let directors = crate::director::director_views(&self.directories.run).into_iter().filter(|view| view.is_owner);
        let faults = directors.flat_map(|view| view.virtual_servers).filter_map(|server| server.fault()).collect();
        self.report(|facts| facts.virtual_servers = faults);
    }

    /// Reports the present state of the file systems and the directors. Waits at most for [`REFRESH_TIMEOUT`].
    pub(crate) async fn refresh(self: &Arc<HostWatcher>) {
        let run = async |index: usize, probe: fn(&HostWatcher)| {
            let (lock, watcher) = (self.probes[index].clone().lock_owned().await, self.clone());
            let _ = tokio::task::spawn_blocking(move || (probe(&watcher), drop(lock))).await;
        };
        let both =
            async { tokio::join!(run(0, HostWatcher::probe_file_systems), run(1, HostWatcher::probe_directors)) };
        let _ = tokio::time::timeout(REFRESH_TIMEOUT, both).await;
    }

    /// Examines the host for as long as the daemon runs.
    pub(crate) async fn watch(self: Arc<HostWatcher>, deploy: DeployService) {
        let mut examiner = FileExaminer::default();
        loop {
            self.refresh().await;
            let source = deploy.clone();
            let examine = move || {
                let effect = examiner.examine(source.directories(), &source.running_sources());
                (effect, crate::config::files::is_disabled_at_boot(), examiner)
            };
            let Ok((effect, is_disabled, returned)) = tokio::task::spawn_blocking(examine).await else { return };
            examiner = returned;
            self.report(|facts| (facts.unusable_files, facts.is_disabled_at_boot) = (effect, is_disabled));
            let interval = if effect.is_some() { SHORT_INTERVAL } else { EXAMINATION_INTERVAL };
            let _ = tokio::time::timeout(interval, deploy.wait_for_load()).await;
        }
    }
}
