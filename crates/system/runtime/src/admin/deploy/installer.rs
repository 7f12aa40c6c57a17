//! Installs the latest configuration version on this node. The procedure is the same whether the node was online or has
//! missed the version.

use super::DeployService;
use crate::admin::reload::ConfigEdit;
use crate::admin::versions::comments::with_comments_of;
use crate::admin::versions::store::VersionStore;
use crate::admin::versions::variants;
use anyhow::bail;
use hearth_api::{ConfigFiles, FileOperation, FileResult};
use hearth_controller::Input;
use hearth_types::{ConfigVersion, VersionKind};
use std::time::Duration;

/// The initial and the maximum delay after a failed attempt.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));

impl DeployService {
    /// Installs `version` in the background, and keeps trying until that succeeds or is superseded.
    pub(crate) fn install_version(&self, version: ConfigVersion, base: u64) {
        let mut state = self.state();
        let is_late = state.target_version.is_none();
        (state.target_version, state.install_error) = (Some(version.id), None);
        tokio::spawn(self.clone().install_with_retries(version, base, is_late));
    }

    /// Abandons a version that could not be installed, because an operator has loaded other files instead.
    pub(crate) fn on_manual_change(&self) {
        let mut state = self.state();
        let Some(id) = state.install_error.take().and_then(|_| state.target_version.take()) else { return };
        self.0.loop_sender.send_input(Input::InstallFinished { id });
        let this = self.clone();
        // If this cannot be written, the next daemon tries the version again.
        tokio::spawn(async move { this.with_store(move |store| store.set_installed(id)).await });
    }

    /// Retries the installation until it succeeds or the version is superseded.
    ///
    /// `is_late` is true if the version may have been committed long ago, so that its files may have been edited and
    /// reloaded since.
    async fn install_with_retries(self, version: ConfigVersion, base: u64, mut is_late: bool) {
        let mut pause = RETRY_DELAYS.0;
        while self.state().target_version == Some(version.id) {
            let Err(error) = self.try_install(&version, base, is_late).await else {
                if self.state().target_version == Some(version.id) {
                    self.0.loop_sender.send_input(Input::InstallFinished { id: version.id });
                }
                return;
            };
            let reason = format!("{error:#}");
            is_late = true;

            let is_new = {
                let mut state = self.state();
                state.target_version == Some(version.id)
                    && state.install_error.replace(reason.clone()).as_ref() != Some(&reason)
            };
            if is_new {
                self.report_not_installed(&version, reason);
            }

            tokio::time::sleep(pause).await;
            pause = RETRY_DELAYS.1.min(pause * 2);
        }
    }

    fn report_not_installed(&self, version: &ConfigVersion, reason: String) {
        self.0.loop_sender.send_input(Input::InstallFailed { number: version.number, reason });
    }

    async fn try_install(&self, version: &ConfigVersion, base: u64, is_late: bool) -> anyhow::Result<()> {
        let (id, _installing) = (version.id, self.0.install_lock.lock().await);
        if self.with_store(VersionStore::installed_id).await? == Some(id) {
            return Ok(());
        }

        let files = match self.with_store(move |store| store.read_version(id)).await? {
            Some(files) if is_late && version.node != self.0.local => match self.download_version(version).await {
                Ok(files) => files,
                Err(_) => self.localize_and_store(id, files).await?,
            },
            Some(files) => self.localize_and_store(id, files).await?,
            None => self.download_version(version).await?,
        };
        if self.state().target_version != Some(id) {
            return Ok(());
        }

        let (number, keeps_edits) = (version.number, version.kind == VersionKind::Step);
        let outcome =
            self.load_with_edit(ConfigEdit::Version { files: files.clone(), number, base, keeps_edits }).await?;
        self.clone().update_baseline(Some(files)).await;
        if !outcome.check.needs_restart.is_empty() {
            self.report_not_installed(version, "the files are installed; restart hearthd to load them".to_owned());
        }

        self.state().install_error = None;
        Ok(self.with_store(move |store| store.set_installed(id)).await??)
    }

    /// Fetches a version from a peer. Returns the peer's running files instead if those are newer.
    async fn download_version(&self, version: &ConfigVersion) -> anyhow::Result<ConfigFiles> {
        let mut peers = self.state().nodes.clone();
        peers.retain(|node| *node != self.0.local);
        peers.sort_by_key(|node| *node != version.node);

        for peer in peers.into_iter().take_while(|_| self.state().target_version == Some(version.id)) {
            if let FileResult::Fetched { files, newer } =
                self.run_on_node(&peer, FileOperation::Fetch(version.id)).await
            {
                // Store the version only if the peer has no newer files. Otherwise a retry would install the stored
                // version instead of the newer files.
                return match newer {
                    Some(newer) => self.localize(newer).await,
                    None => self.localize_and_store(version.id, files).await,
                };
            }
        }
        bail!("no node that has its files is online")
    }

    /// Returns a version with the ha.cf that this node should have.
    async fn localize(&self, files: ConfigFiles) -> anyhow::Result<ConfigFiles> {
        let current = self.current_files().await?;
        let installed = self.with_store(VersionStore::installed_files).await?;
        let running = current.ha_cf.as_deref().unwrap_or_default();
        Ok(with_comments_of(variants::localize(files, self.0.local.as_str(), running, installed.as_ref()), &current))
    }

    /// Localizes a version and stores the result, by which this node later recognises the installed files on disk.
    async fn localize_and_store(&self, id: u64, files: ConfigFiles) -> anyhow::Result<ConfigFiles> {
        let files = self.localize(files).await?;
        self.with_store(move |store| {
            if store.read_version(id).as_ref() != Some(&files) {
                store.write_version(id, &files)?;
            }
            Ok(files)
        })
        .await?
    }
}
