//! The files that `files::` names: the operations by which `hearth sync` compares them and copies them to a peer.
//!
//! Rule R-JOIN-8: A difference only ranks the nodes and raises an alert. Digests have a random key, and travel
//! encrypted as the files do.

mod compare;
mod install;
pub(crate) mod scan;
#[cfg(test)]
mod tests;

pub(crate) use install::recover;

use super::DeployService;
use anyhow::{Context, Result, anyhow, bail, ensure};
use compare::{Comparison, bucket_digests, bucket_of, sum_of};
use hearth_api::{
    CopyOptions, DigestKey, EntryKind, FileDifference, FileOperation, FileResult, SharedEntry, SharedOperation,
    SharedResult,
};
use hearth_controller::Input;
use hearth_types::{GroupId, NodeName};
use install::StagedFile;
use scan::{Listing, MAX_BYTES, MAX_FILES, Scanner, compare_entries};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;

/// The size from which the pieces of a copy are sent. The replicated log shares the channel, and must not wait long.
const PIECE_BYTES: usize = 32 << 10;
/// The time after which a copy whose sender has fallen silent is discarded.
const STAGING_TIMEOUT: Duration = Duration::from_secs(60);
/// The time after which a listing counts as hung.
const LIST_TIMEOUT: Duration = Duration::from_secs(12);

/// The state of this node's comparisons and copies.
pub(super) struct SharedFiles {
    key: DigestKey,
    /// The scanner of each group. An installation holds the lock too, so that no comparison sees half of it.
    scanners: Arc<tokio::sync::Mutex<BTreeMap<GroupId, Scanner>>>,
    comparisons: Mutex<BTreeMap<GroupId, Comparison>>,
    staged: Mutex<Option<StagedCopy>>,
}

/// A copy that this node is receiving. It stays in memory until it is complete.
struct StagedCopy {
    id: u64,
    files: Vec<StagedFile>,
    bytes: u64,
    extended_at: Instant,
}

impl SharedFiles {
    pub(super) fn new(key: DigestKey) -> SharedFiles {
        SharedFiles { key, scanners: Arc::default(), comparisons: Mutex::default(), staged: Mutex::default() }
    }

    /// Forgets the comparisons, so that the next round of readiness tests repeats them.
    pub(super) fn reset(&self) {
        self.comparisons().clear();
    }

    fn comparisons(&self) -> MutexGuard<'_, BTreeMap<GroupId, Comparison>> {
        self.comparisons.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn staged(&self) -> MutexGuard<'_, Option<StagedCopy>> {
        self.staged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn drop_abandoned_copy(&self) {
        self.staged().take_if(|copy| copy.extended_at.elapsed() > STAGING_TIMEOUT);
    }

    /// Adds pieces to a copy. A copy begins without pieces, and then replaces any other.
    fn stage(&self, id: u64, pieces: Vec<(Option<SharedEntry>, String)>) -> Result<()> {
        let mut staged = self.staged();
        if pieces.is_empty() {
            *staged = Some(StagedCopy { id, files: Vec::new(), bytes: 0, extended_at: Instant::now() });
        }
        let copy = staged.as_mut().filter(|copy| copy.id == id).context(INTERRUPTED)?;
        for (entry, contents) in pieces {
            copy.files.extend(entry.map(|entry| (entry, Vec::new())));
            (copy.bytes, copy.extended_at) = (copy.bytes + contents.len() as u64 / 2, Instant::now());
            // Each node may have as many files as the limit allows, and none in common.
            ensure!(copy.bytes <= MAX_BYTES && copy.files.len() <= 3 * MAX_FILES, "the copy is too large");
            copy.files.last_mut().context(INTERRUPTED)?.1.extend(hex::decode(contents)?);
        }
        Ok(())
    }
}

const INTERRUPTED: &str = "another copy has begun meanwhile, or hearthd was restarted";

/// Installs the files of a peer below `roots`, and undoes that unless they have the expected contents and pass `test`. Blocks.
fn receive_files(
    state: &Path,
    (scanner, roots, key): (&mut Scanner, &[&str], &DigestKey),
    (files, options): (&[StagedFile], &CopyOptions),
    test: impl FnOnce() -> Result<()>,
) -> Result<Option<String>> {
    let present = scanner.list(roots, key)?;
    for (entry, _) in files {
        let path = &entry.path;
        let is_named = hearth_config::is_plain_path(path) && roots.iter().any(|root| Path::new(path).starts_with(root));
        ensure!(is_named, "no files:: of that group names {path} on this node");
        let is_newer =
            compare_entries(present.get(path), Some(entry)).is_some_and(|it| it.is_newer_on_peer == Some(false));
        ensure!(
            !is_newer || options.is_forced || entry.kind == EntryKind::Deleted,
            "{path} has been changed there meanwhile"
        );
    }

    let verify = || {
        let installed = scanner.list(roots, key)?;
        let written = files.iter().map(|(entry, _)| entry).filter(|entry| entry.kind != EntryKind::Deleted);
        match written.filter_map(|entry| compare_entries(installed.get(&entry.path), Some(entry))).next() {
            Some(difference) => bail!("{} has changed during the copy", difference.path),
            None => test(),
        }
    };
    Ok(install::install(state, files, verify)?.map(|kept| kept.display().to_string()))
}

impl DeployService {
    pub(super) async fn run_shared(&self, group: GroupId, operation: SharedOperation) -> Result<SharedResult> {
        let key = match operation {
            SharedOperation::Stage(id, pieces) => {
                return self.0.shared.stage(id, pieces).map(|()| SharedResult::Done(None));
            }
            SharedOperation::Install(id, key, options) => return self.install_copy(group, id, key, options).await,
            SharedOperation::Digests(key, _) | SharedOperation::Entries(key, _) => key,
            SharedOperation::Compare(_) | SharedOperation::Copy(..) => self.0.shared.key,
        };
        let Some(local) = self.list_shared(&group, key).await? else { return Ok(SharedResult::NotShared) };
        let (peer, options) = match operation {
            SharedOperation::Digests(_, known) => {
                let digests = bucket_digests(&local);
                return Ok(SharedResult::Digests(if sum_of(&digests) == known { Vec::new() } else { digests }));
            }
            SharedOperation::Entries(_, bucket) => {
                let entries = local.into_values().filter(|entry| bucket_of(&entry.path) == bucket);
                return Ok(SharedResult::Entries(entries.collect()));
            }
            SharedOperation::Copy(peer, options, compared) => (NodeName::new(&peer), Some((options, compared))),
            SharedOperation::Compare(peer) => (NodeName::new(&peer), None),
            SharedOperation::Stage(..) | SharedOperation::Install(..) => return Ok(SharedResult::NotShared),
        };
        let Some(digests) = self.fetch_digests(&group, &peer, &local).await? else {
            return Ok(SharedResult::NotShared);
        };
        let differences = self.fetch_differences(&group, &peer, &local, &digests).await?;
        let identity = sum_of(&digests[0]) ^ sum_of(&digests[1]).rotate_left(1);
        let Some((options, compared)) = options else { return Ok(SharedResult::Differences(differences, identity)) };
        ensure!(
            compared == identity,
            "nothing was copied to {peer}, because files have changed since they were listed"
        );
        self.send_copy(&group, &peer, (&local, differences), options).await
    }

    async fn request_shared(
        &self,
        peer: &NodeName,
        group: &GroupId,
        operation: SharedOperation,
    ) -> Result<SharedResult> {
        let result = match self.run_on_peer(peer, &FileOperation::Shared(group.to_string(), operation)).await {
            Ok(FileResult::Shared(result)) => Ok(result),
            Ok(FileResult::Failed(reason)) => Err(anyhow!(reason)),
            other => other.and(Err(anyhow!(super::OTHER_VERSION))),
        };
        result.with_context(|| peer.to_string())
    }

    /// Lists the shared files of a group. Returns `None` if it has none, or if this node may not run it.
    async fn list_shared(&self, group: &GroupId, key: DigestKey) -> Result<Option<Listing>> {
        let (config, group) = (self.0.readiness.config(), group.clone());
        if config.shared_paths(&group).is_empty() || config.permitted_groups().all(|spec| spec.id != group) {
            return Ok(None);
        }
        // The thread takes the lock with it, so a hanging file system blocks only one.
        let list = async {
            let mut scanners = self.0.shared.scanners.clone().lock_owned().await;
            spawn_blocking(move || scanners.entry(group.clone()).or_default().list(&config.shared_paths(&group), &key))
                .await?
        };
        let listing = tokio::time::timeout(LIST_TIMEOUT, list).await;
        listing
            .map_err(|_| anyhow!("the files have not been read within {LIST_TIMEOUT:?}; a file system may be hanging"))?
            .map(Some)
    }

    async fn send_copy(
        &self,
        group: &GroupId,
        peer: &NodeName,
        (local, differences): (&Listing, Vec<FileDifference>),
        options: CopyOptions,
    ) -> Result<SharedResult> {
        let id = crate::os::random::random_id()?;
        let stage = |pieces| self.request_shared(peer, group, SharedOperation::Stage(id, pieces));
        stage(Vec::new()).await?;
        let (mut pieces, mut bytes) = (Vec::new(), 0);
        for FileDifference { path, .. } in differences.into_iter().filter(|it| options.ends(it)) {
            let entry = local
                .get(&path)
                .cloned()
                .unwrap_or_else(|| SharedEntry { path: path.clone(), ..SharedEntry::default() });
            let (has_contents, name) = (entry.kind == EntryKind::File && entry.link.is_none(), path.clone());
            let contents =
                spawn_blocking(move || if has_contents { scan::read_file(&name) } else { Ok(Vec::new()) }).await?;
            let contents = contents.with_context(|| format!("cannot read {path}"))?;
            bytes += 200 + path.len() + entry.link.as_ref().map_or(0, String::len);
            pieces.push((Some(entry), String::new()));
            for chunk in contents.chunks(PIECE_BYTES).chain([&[][..]]) {
                pieces.push((None, hex::encode(chunk)));
                bytes += chunk.len();
                if bytes >= PIECE_BYTES {
                    bytes = 0;
                    stage(std::mem::take(&mut pieces)).await?;
                }
            }
        }
        if !pieces.is_empty() {
            stage(pieces).await?;
        }
        self.request_shared(peer, group, SharedOperation::Install(id, self.0.shared.key, options)).await
    }

    async fn install_copy(
        &self,
        group: GroupId,
        id: u64,
        key: DigestKey,
        options: CopyOptions,
    ) -> Result<SharedResult> {
        let files = self.0.shared.staged().take_if(|copy| copy.id == id).context(INTERRUPTED)?.files;
        let scanners = tokio::time::timeout(LIST_TIMEOUT, self.0.shared.scanners.clone().lock_owned()).await;
        let (mut scanners, this) =
            (scanners.context("another copy is in progress, or a file system is hanging")?, self.clone());
        let install = move || {
            let (config, readiness) = (this.0.readiness.config(), &this.0.readiness);
            let target = (scanners.entry(group.clone()).or_default(), &config.shared_paths(&group)[..], &key);
            let copy = readiness.begin_copy(&group);
            let test = || tokio::runtime::Handle::current().block_on(readiness.test_new_files(&group));
            let result = receive_files(&this.0.directories.state, target, (&files, &options), test);
            drop(copy);
            let (count, label) = (files.len(), config.group_label(&group));
            let text = match &result {
                Ok(_) => format!("`hearth sync` has changed {count} of the files of {label}."),
                Err(error) => format!("`hearth sync` has failed: {error:#}."),
            };
            this.0.loop_sender.send_input(Input::FilesChanged(text));
            readiness.retest();
            result
        };
        spawn_blocking(install).await?.map(SharedResult::Done)
    }
}
