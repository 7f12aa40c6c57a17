//! Commits the versions of a reviewed change, and waits until the nodes have installed them.

use super::Transaction;
use super::cluster::{ClusterClient, overtaken_error, poll_until_ok, reply_error, unexpected_response};
use super::guards::require_nodes_accept;
use super::review::ReviewedChange;
use hearth_api::{ChangeError, ChangeReview, ConfigFiles, FileOperation, FileResult, Progress, Reply, Request};
use hearth_types::{ConfigVersion, NodeName, VersionKind};
use std::time::{Duration, SystemTime};

/// How long the cluster may take to commit a version, and a node to install it.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that new heartbeat paths get to come up, in addition to one deadtime.
const NEW_PATHS_TIMEOUT: Duration = Duration::from_secs(5);

/// The history comment of an automatically saved version. Such a version preserves files that were running but had
/// never been added to the history.
pub const UNRECORDED_COMMENT: &str = "the files that were running before the next version";

/// Numbers and commits the versions of one change.
struct VersionCommitter<'a> {
    cluster: &'a ClusterClient<'a>,
    latest_version: u64,
    /// True if the cluster should revert the next version when a running group fails with it.
    may_revert: bool,
}

impl ReviewedChange {
    /// Commits and installs the change, unless the cluster is running its files already.
    pub(super) fn install(&mut self, cluster: &ClusterClient<'_>) -> Result<(), ChangeError> {
        let ChangeReview { files, previous: before, conflict, has_changes: true, .. } = &self.review else {
            return Ok(());
        };
        conflict.clone().map_or(Ok(()), |conflict| Err(conflict.help("nothing was changed")))?;
        let (node, local) = (&self.current_node, &cluster.history.local);
        let mut committer = VersionCommitter::save_running_files(cluster, node, before)?;

        if let Some(transition) = &self.transition {
            committer.commit_version(
                VersionKind::Step,
                local,
                &transition.files,
                &format!("intermediate step: {}", transition.description),
            )?;
            let timeout = NEW_PATHS_TIMEOUT + self.config.cluster.timing.deadtime;
            if let Err(refusal) = poll_until_ok(timeout, || Ok(require_nodes_accept(&cluster.check_files(files)?)))? {
                // Restore the previous version. Doing so also overwrites the edited files on disk, which would otherwise
                // cut a restarted daemon off from its peers.
                committer.commit_version(VersionKind::Applied, node, before, "intermediate step undone")?;
                let text = "the new heartbeat paths or times do not work, so the old ones were restored";
                return Err(ChangeError::refused(text)
                    .help("check interfaces, addresses and firewalls; a new `ucast` path needs a line for each peer")
                    .help("your edited files are in /var/lib/hearth/versions/replaced")
                    .help(refusal.text));
            }
        }

        committer.may_revert = self.may_revert;
        committer.commit_version(VersionKind::Applied, local, files, &self.comment)?;
        self.review.installed = Some(committer.latest_version);
        Ok(())
    }
}

/// Adds the running files of this node to the history, after the `previous` ones. The versions have no referenced files, because
/// other nodes would write those to disk.
pub(super) fn save_reloaded_files(transaction: &Transaction, previous: Option<ConfigFiles>) -> Result<(), ChangeError> {
    let cluster = ClusterClient::open_settled(transaction)?;
    if !cluster.history.is_current {
        return Ok(());
    }

    let (local, mut current, mut committer) =
        (&cluster.history.local, cluster.current_files()?, VersionCommitter::new(&cluster));
    let reloaded = current.distribute(&current.running[0].1, local);
    let latest = committer.latest_files()?;
    let is_latest =
        |files: &ConfigFiles| latest.as_ref().is_some_and(|(_, latest)| cluster.is_same_version(latest, files));
    if is_latest(&reloaded) {
        return Ok(());
    }
    if let Some(previous) = previous {
        // The peers are taken as they are now, because their own lines are not part of this change.
        current.running[0].1 = previous.clone();
        let previous = current.distribute(&previous, local);
        if !is_latest(&previous) {
            committer.commit_version(VersionKind::Saved, local, &previous, UNRECORDED_COMMENT)?;
        }
    }
    committer.commit_version(VersionKind::Saved, local, &reloaded, "hearth reload")
}

impl<'a> VersionCommitter<'a> {
    fn new(cluster: &'a ClusterClient<'a>) -> VersionCommitter<'a> {
        let latest_version = cluster.history.versions.last().map_or(0, |version| version.number);
        VersionCommitter { cluster, latest_version, may_revert: false }
    }

    /// Returns the id and the files of the latest version at the beginning of the command, if an online node has them.
    fn latest_files(&self) -> Result<Option<(u64, ConfigFiles)>, ChangeError> {
        let Some(latest) = self.cluster.history.versions.last() else { return Ok(None) };
        Ok(self.cluster.fetch_version(latest)?.map(|files| (latest.id, files)))
    }

    /// Creates a committer after making sure that the `running` files of `node` are the latest version in the history.
    /// The files are stored on every online node, so that a later revert can restore them.
    fn save_running_files(
        cluster: &'a ClusterClient<'a>,
        node: &str,
        running: &ConfigFiles,
    ) -> Result<VersionCommitter<'a>, ChangeError> {
        let mut committer = VersionCommitter::new(cluster);
        match committer.latest_files()? {
            Some((id, files))
                if cluster.is_same_version(&files, running) && files.has_same_referenced_files(running) =>
            {
                committer.store_on_nodes(
                    id,
                    &ConfigFiles { variants: running.variants.clone(), resources: running.resources.clone(), ..files },
                )?
            }
            _ => committer.commit_version(VersionKind::Saved, node, running, UNRECORDED_COMMENT)?,
        }
        Ok(committer)
    }

    fn store_on_nodes(&self, id: u64, files: &ConfigFiles) -> Result<(), ChangeError> {
        self.cluster
            .history
            .online_nodes()
            .try_for_each(|node| self.cluster.run_on(node, FileOperation::Store(id, files.clone())).map(drop))
    }

    /// Stores `files` on the online nodes, commits them as the next version, and waits until those nodes have installed it.
    fn commit_version(
        &mut self,
        kind: VersionKind,
        node: &str,
        files: &ConfigFiles,
        comment: &str,
    ) -> Result<(), ChangeError> {
        let id = crate::random_json_id().map_err(|error| ChangeError::failed(error.to_string()))?;
        let (cluster, number) = (self.cluster, self.latest_version + 1);
        self.store_on_nodes(id, files)?;

        let wall_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as u64);
        let version = ConfigVersion {
            number,
            id,
            kind,
            by: cluster.transaction.requester.operator.clone(),
            node: NodeName::new(node),
            wall_ms,
            comment: comment.to_owned(),
        };
        match cluster
            .transaction
            .query_controller(Request::CommitVersion { version, may_revert: self.may_revert }, INSTALL_TIMEOUT)?
        {
            Reply::Done { .. } => {}
            Reply::Conflict => return Err(overtaken_error()),
            other => return Err(reply_error(other)),
        }

        if cluster.reopen()?.history.versions.iter().all(|version| version.id != id) {
            return Err(overtaken_error());
        }

        self.latest_version = number;
        cluster
            .history
            .online_nodes()
            .filter(|_| kind.is_installed())
            .try_for_each(|node| self.await_installed(node, id))
    }

    fn await_installed(&self, node: &str, id: u64) -> Result<(), ChangeError> {
        let is_replaced = || {
            let versions = self.cluster.reopen()?.history.versions;
            Ok::<_, ChangeError>(
                versions.iter().any(|version| version.number > self.latest_version && version.kind.is_installed()),
            )
        };
        let progress = || match self.cluster.try_run_on(node, FileOperation::Progress(id))? {
            // If the version has already been reverted or replaced, a slow node skips it and will never report it as installed.
            _ if is_replaced()? => Ok(Ok(())),
            Ok(FileResult::Progress(Progress::Installed)) => Ok(Ok(())),
            Ok(FileResult::Progress(Progress::Pending)) => Ok(Err("the installation has not begun".to_owned())),
            Ok(FileResult::Progress(Progress::Failed(reason))) | Err(reason) => Ok(Err(reason)),
            Ok(_) => Err(unexpected_response(node)),
        };

        poll_until_ok(INSTALL_TIMEOUT, progress)?.map_err(|reason| {
            ChangeError::failed(format!(
                "version {} is committed, but not installed on {node}: {reason}",
                self.latest_version
            ))
            .help(format!("{node} keeps trying; fix the cause, and run this command again to complete the change"))
        })
    }
}
