//! Examines this node's configuration files at intervals, so that the status can warn of errors in them.

use super::ControlClients;
use crate::admin::deploy::DeployService;
use crate::config::fallback::FileExaminer;
use std::sync::PoisonError;
use std::time::Duration;

const EXAMINATION_INTERVAL: Duration = Duration::from_secs(10);
/// The interval while the files have errors, so that the warning ends soon after a correction.
const INTERVAL_AFTER_ERROR: Duration = Duration::from_secs(1);

impl ControlClients {
    /// Examines the files for as long as the daemon runs.
    pub(crate) async fn watch_files(self, deploy: DeployService) {
        let mut examiner = FileExaminer::default();
        loop {
            let source = deploy.clone();
            let examine = move || (examiner.examine(source.directories(), &source.running_sources()), examiner);
            let Ok((effect, returned)) = tokio::task::spawn_blocking(examine).await else { return };
            examiner = returned;
            if std::mem::replace(&mut *self.unusable_files.lock().unwrap_or_else(PoisonError::into_inner), effect)
                != effect
            {
                self.notify_state_changed();
            }
            let interval = if effect.is_some() { INTERVAL_AFTER_ERROR } else { EXAMINATION_INTERVAL };
            let _ = tokio::time::timeout(interval, deploy.wait_for_load()).await;
        }
    }
}
