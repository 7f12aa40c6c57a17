//! Commits the versions of a reviewed change. Then waits until the nodes have installed the files and the resources
//! have settled.

use super::ChangeOptions;
use super::change::ReviewedChange;
use super::cluster::{ClusterClient, poll_until_ok, random_id, unexpected_response};
use super::guards::require_nodes_accept;
use super::verify::{ChangeObserver, ChangeOutcome};
use crate::connection::{query, reply_error};
use crate::error::{CliError, Exit};
use hearth_control::{ConfigFiles, FileOperation, FileResult, Progress, Reply, Request};
use hearth_display::sanitize;
use hearth_types::{ConfigVersion, NodeName, VersionKind};
use std::path::Path;
use std::time::{Duration, SystemTime};

/// How long the cluster may take to commit a version, and a node to install it.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that new heartbeat paths get to come up, in addition to one deadtime.
const NEW_PATHS_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the cluster may take to configure the resources that a node has loaded.
const CONFIGURE_TIMEOUT: Duration = Duration::from_secs(2);
/// The history comment of an automatically saved version. Such a version preserves files that were running but had
/// never been added to the history.
pub(super) const UNRECORDED_COMMENT: &str = "the files that were running before the next version";

/// The result of a change that was committed.
pub(super) struct InstalledChange {
    pub(super) version_number: u64,
    /// The reason why the resources did not reach their planned state, or `None` if they did.
    pub(super) problem: Option<String>,
    /// The version that has restored the previous files, if the change was reverted.
    pub(super) reverted_as: Option<u64>,
    /// The operator's next step, or the first line of the status.
    summary: String,
}

impl InstalledChange {
    pub(super) fn text(&self, cluster: &ClusterClient<'_>) -> String {
        let (number, nodes, summary) =
            (self.version_number, cluster.history.online.join(", "), sanitize(&self.summary));
        match self.reverted_as {
            None => format!("Version {number} is installed on {nodes}.\n{summary}\n"),
            Some(next) => format!(
                "Version {number} was reverted: version {next} restores the previous files on {nodes}.\n{summary}\n"
            ),
        }
    }
}

/// Numbers and commits the versions of one change.
struct VersionCommitter<'a> {
    cluster: &'a ClusterClient<'a>,
    latest_version: u64,
    /// True if the cluster should revert the next version when a running group fails with it.
    may_revert: bool,
}

/// Commits and installs `change`, and waits until the resources have settled.
pub(super) fn install_change(
    cluster: &ClusterClient<'_>,
    change: &ReviewedChange,
    options: &ChangeOptions,
) -> Result<InstalledChange, CliError> {
    let (node, before) = &change.previous_files;
    let mut committer = VersionCommitter::save_running_files(cluster, node, before)?;
    let local = &cluster.history.local;

    if let Some(transition) = &change.transition {
        committer.commit_version(
            VersionKind::Step,
            local,
            &transition.files,
            &format!("intermediate step: {}", transition.description),
        )?;
        let timeout = NEW_PATHS_TIMEOUT + change.config.cluster.timing.deadtime;
        if let Err(refusal) = poll_until_ok(timeout, || Ok(require_nodes_accept(&cluster.check_files(&change.files)?)))?
        {
            // Restore the previous version. Doing so also overwrites the edited files on disk, which would otherwise
            // cut a restarted daemon off from its peers.
            committer.commit_version(VersionKind::Applied, node, before, "intermediate step undone")?;
            let text = "the new heartbeat paths or times do not work, so the old ones were restored";
            return Err(CliError::new(Exit::Configuration, text)
                .help("check interfaces, addresses and firewalls; a new `ucast` path needs a line for each peer")
                .help("your edited files are in /var/lib/hearth/versions/replaced")
                .help(refusal.text));
        }
    }

    let observer = ChangeObserver::before_change(cluster.socket)?;
    committer.may_revert = change.may_revert;
    committer.commit_version(VersionKind::Applied, local, &change.files, &change.comment)?;
    let version_number = committer.latest_version;

    if !change.restart_reasons.is_empty() {
        let summary = "It takes effect when you restart hearthd, on one node after the other.".to_owned();
        return Ok(InstalledChange { version_number, problem: None, reverted_as: None, summary });
    }

    let (planned, timeout) = (Some(&change.plan.started_groups), Duration::from_secs(options.timeout));
    let ChangeOutcome { summary, problem, is_reverted } = observer.wait_for_outcome(planned, timeout, !options.json)?;
    let versions = ClusterClient::open(cluster.socket, false)?.history.versions;
    let reverted_as = versions.last().filter(|_| is_reverted).map(|revert| revert.number);
    Ok(InstalledChange { version_number, problem, reverted_as, summary })
}

/// Runs a command that changes the files without creating a version, and then adds its change to the history.
///
/// Recording the history needs root and quorum, so the command does not depend on it. If the entry cannot be added, the
/// next `hearth apply` saves the missing version.
pub(crate) fn with_history_entry<T>(
    socket: &Path,
    name: &str,
    command: impl FnOnce() -> Result<T, CliError>,
) -> Result<T, CliError> {
    let read_running_files = || -> Option<(ClusterClient<'_>, ConfigFiles)> {
        let cluster = ClusterClient::open(socket, true).ok().filter(|cluster| cluster.history.can_revert)?;
        // Omit the referenced files, because other nodes would write them to disk.
        let files = cluster.running_files(&cluster.history.local).ok()?;
        Some((cluster, files))
    };

    let before = read_running_files();
    let result = command()?;

    let add_to_history = || -> Option<()> {
        let (cluster_before, before) = before?;
        let (_, after) = read_running_files().filter(|(_, after)| *after != before)?;

        let open_if_current = || {
            let cluster = ClusterClient::open(socket, true)?;
            Ok(if cluster.history.is_current { Ok(cluster) } else { Err(()) })
        };
        let cluster = poll_until_ok(CONFIGURE_TIMEOUT, open_if_current).ok()?.ok()?;

        let local = &cluster.history.local;
        let mut committer = VersionCommitter::new(&cluster);
        let current = cluster.current_files().ok()?;
        let after = current.distribute(&after, local);
        if committer.latest_files().ok()?.is_some_and(|(_, files)| cluster.is_same_version(&files, &after)) {
            return None;
        }
        if cluster_before.history.is_current {
            // The peers are taken as they are now, because their own lines are not part of this change.
            let mut earlier = current;
            earlier.running[0].1 = before.clone();
            committer =
                VersionCommitter::save_running_files(&cluster, local, &earlier.distribute(&before, local)).ok()?;
        }
        committer.commit_version(VersionKind::Saved, local, &after, name).ok()
    };
    add_to_history();
    Ok(result)
}

impl<'a> VersionCommitter<'a> {
    fn new(cluster: &'a ClusterClient<'a>) -> VersionCommitter<'a> {
        let latest_version = cluster.history.versions.last().map_or(0, |version| version.number);
        VersionCommitter { cluster, latest_version, may_revert: false }
    }

    /// Returns the id and the files of the latest version at the beginning of the command, if an online node has them.
    fn latest_files(&self) -> Result<Option<(u64, ConfigFiles)>, CliError> {
        let Some(latest) = self.cluster.history.versions.last() else { return Ok(None) };
        Ok(self.cluster.fetch_version(latest)?.map(|files| (latest.id, files)))
    }

    /// Creates a committer after making sure that the `running` files of `node` are the latest version in the history.
    /// The files are stored on every online node, so that a later revert can restore them.
    fn save_running_files(
        cluster: &'a ClusterClient<'a>,
        node: &str,
        running: &ConfigFiles,
    ) -> Result<VersionCommitter<'a>, CliError> {
        let mut committer = VersionCommitter::new(cluster);
        match committer.latest_files()? {
            Some((id, files))
                if cluster.is_same_version(&files, running) && files.has_same_referenced_files(running) =>
            {
                committer.store_on_nodes(id, &ConfigFiles { variants: running.variants.clone(), ..files })?
            }
            _ => committer.commit_version(VersionKind::Saved, node, running, UNRECORDED_COMMENT)?,
        }
        Ok(committer)
    }

    fn store_on_nodes(&self, id: u64, files: &ConfigFiles) -> Result<(), CliError> {
        self.cluster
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
    ) -> Result<(), CliError> {
        let (cluster, id, number) = (self.cluster, random_id()?, self.latest_version + 1);
        self.store_on_nodes(id, files)?;

        let wall_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as u64);
        let version = ConfigVersion {
            number,
            id,
            kind,
            by: operator_name(),
            node: NodeName::new(node),
            wall_ms,
            comment: comment.to_owned(),
        };
        match query(cluster.socket, &Request::CommitVersion { version, may_revert: self.may_revert }, INSTALL_TIMEOUT)?
        {
            Reply::Done { .. } => {}
            other => return Err(reply_error(&other)),
        }

        let versions = ClusterClient::open(cluster.socket, false)?.history.versions;
        if versions.iter().all(|version| version.id != id) {
            let error = CliError::new(Exit::Error, "another change was applied meanwhile, so this one was not");
            return Err(error.help("see `hearth history`; the replaced files are in /var/lib/hearth/versions/replaced"));
        }

        self.latest_version = number;
        cluster.online_nodes().filter(|_| kind.is_installed()).try_for_each(|node| self.await_installed(node, id))
    }

    fn await_installed(&self, node: &str, id: u64) -> Result<(), CliError> {
        let is_replaced = || {
            let versions = ClusterClient::open(self.cluster.socket, false)?.history.versions;
            Ok::<_, CliError>(
                versions.iter().any(|version| version.number > self.latest_version && version.kind.is_installed()),
            )
        };
        let progress = || match self.cluster.try_run_on(node, FileOperation::Progress(id))? {
            // If the version has already been reverted, a slow node skips it and will never report it as installed.
            _ if self.may_revert && is_replaced()? => Ok(Ok(())),
            Ok(FileResult::Progress(Progress::Installed)) => Ok(Ok(())),
            Ok(FileResult::Progress(Progress::Pending)) => Ok(Err("the installation has not begun".to_owned())),
            Ok(FileResult::Progress(Progress::Failed(reason))) | Err(reason) => Ok(Err(reason)),
            Ok(_) => Err(unexpected_response(node)),
        };

        poll_until_ok(INSTALL_TIMEOUT, progress)?.map_err(|reason| {
            CliError::new(
                Exit::Error,
                format!("version {} is committed, but not installed on {node}: {reason}", self.latest_version),
            )
            .help(format!("{node} keeps trying; fix the cause, and run this command again to complete the change"))
        })
    }
}

/// Returns the name of the operator, also under sudo.
fn operator_name() -> String {
    let login = nix::unistd::User::from_uid(nix::unistd::getuid()).ok().flatten().map(|user| user.name);
    let name = std::env::var("SUDO_USER").ok().filter(|name| !name.is_empty()).or(login);
    sanitize(&name.unwrap_or_else(|| "root".to_owned())).chars().take(32).collect()
}
