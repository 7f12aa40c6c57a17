//! Commits the versions of a reviewed change, and waits until the nodes have installed them and the resources have followed.

use super::ChangeOptions;
use super::change::ReviewedChange;
use super::cluster::{ClusterClient, poll, random_id, unexpected_response};
use super::guards::refuse_objections;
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
/// The comment of a version that saves running files which no command has added to the history.
pub(super) const UNRECORDED_COMMENT: &str = "the files that were running before the next version";

/// The result of a change that was committed.
pub(super) struct Installed {
    pub(super) number: u64,
    /// The reason why the resources are not as planned, if they are not.
    pub(super) problem: Option<String>,
    /// The version that has restored the previous files, if the change was reverted.
    pub(super) reverted_as: Option<u64>,
    /// The operator's next step, or the first line of the status.
    summary: String,
}

impl Installed {
    pub(super) fn text(&self, cluster: &ClusterClient<'_>) -> String {
        let (number, nodes, summary) = (self.number, cluster.history.online.join(", "), sanitize(&self.summary));
        match self.reverted_as {
            None => format!("Version {number} is installed on {nodes}.\n{summary}\n"),
            Some(next) => format!(
                "Version {number} was reverted: version {next} restores the previous files on {nodes}.\n{summary}\n"
            ),
        }
    }
}

/// Numbers and commits the versions of one change.
struct Committer<'a> {
    cluster: &'a ClusterClient<'a>,
    latest: u64,
    /// True if the cluster should revert the next version when a running group fails with it.
    may_revert: bool,
}

/// Commits and installs `change`, and waits until the resources have settled.
pub(super) fn install(
    cluster: &ClusterClient<'_>,
    change: &ReviewedChange,
    options: &ChangeOptions,
) -> Result<Installed, CliError> {
    let (node, before) = &change.before;
    let mut committer = Committer::after_saving(cluster, node, before)?;
    let local = &cluster.history.local;

    if let Some(transition) = &change.transition {
        let step = ConfigFiles { ha_cf: Some(transition.ha_cf.clone()), ..before.clone() };
        committer.commit(VersionKind::Step, local, &step, &format!("intermediate step: {}", transition.description))?;
        let timeout = NEW_PATHS_TIMEOUT + change.config.cluster.timing.deadtime;
        if let Err(refusal) = poll(timeout, || Ok(refuse_objections(&cluster.check(&change.files)?)))? {
            // This also replaces the edited files, with which a restarted daemon would lose its peers.
            committer.commit(VersionKind::Applied, node, before, "intermediate step undone")?;
            let text = "the new heartbeat paths or times do not work, so the old ones were restored";
            return Err(CliError::new(Exit::Configuration, text)
                .help("check interfaces, addresses and firewalls; all nodes get the same ha.cf, so it needs a `ucast` line for each")
                .help("your edited files are in /var/lib/hearth/versions/replaced")
                .help(refusal.text));
        }
    }

    let observer = ChangeObserver::before_change(cluster.socket)?;
    committer.may_revert = change.may_revert;
    committer.commit(VersionKind::Applied, local, &change.files, &change.comment)?;
    let number = committer.latest;

    if !change.restart_reasons.is_empty() {
        let summary = "It takes effect when you restart hearthd, on one node after the other.".to_owned();
        return Ok(Installed { number, problem: None, reverted_as: None, summary });
    }

    let (planned, timeout) = (Some(&change.plan.started_groups), Duration::from_secs(options.timeout));
    let ChangeOutcome { summary, problem, is_reverted } = observer.wait(planned, timeout, !options.json)?;
    let versions = ClusterClient::open(cluster.socket, false)?.history.versions;
    let reverted_as = versions.last().filter(|_| is_reverted).map(|revert| revert.number);
    Ok(Installed { number, problem, reverted_as, summary })
}

/// Runs a command that changes the files without creating a version, and then adds its change to the history.
///
/// The change does not depend on the history, which needs root and quorum. If the entry cannot be added, the next
/// `hearth apply` saves the missing version.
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
        let cluster = poll(CONFIGURE_TIMEOUT, open_if_current).ok()?.ok()?;

        let local = &cluster.history.local;
        let mut committer = Committer::new(&cluster);
        if committer.latest_files().ok()?.is_some_and(|(_, files)| files == after) {
            return None;
        }
        if cluster_before.history.is_current {
            committer = Committer::after_saving(&cluster, local, &before).ok()?;
        }
        committer.commit(VersionKind::Saved, local, &after, name).ok()
    };
    add_to_history();
    Ok(result)
}

impl<'a> Committer<'a> {
    fn new(cluster: &'a ClusterClient<'a>) -> Committer<'a> {
        let latest = cluster.history.versions.last().map_or(0, |version| version.number);
        Committer { cluster, latest, may_revert: false }
    }

    /// Returns the id and the files of the latest version at the beginning of the command, if an online node has them.
    fn latest_files(&self) -> Result<Option<(u64, ConfigFiles)>, CliError> {
        let Some(latest) = self.cluster.history.versions.last() else { return Ok(None) };
        Ok(self.cluster.fetch_version(latest)?.map(|files| (latest.id, files)))
    }

    /// Makes the `running` files of `node` the latest version, and stores them on every online node, so that a revert finds them.
    fn after_saving(
        cluster: &'a ClusterClient<'a>,
        node: &str,
        running: &ConfigFiles,
    ) -> Result<Committer<'a>, CliError> {
        let mut committer = Committer::new(cluster);
        match committer.latest_files()? {
            Some((id, files)) if files == *running && files.has_same_referenced_files(running) => {
                committer.store(id, &files)?
            }
            _ => committer.commit(VersionKind::Saved, node, running, UNRECORDED_COMMENT)?,
        }
        Ok(committer)
    }

    fn store(&self, id: u64, files: &ConfigFiles) -> Result<(), CliError> {
        self.cluster
            .nodes()
            .try_for_each(|node| self.cluster.run_on(node, FileOperation::Store(id, files.clone())).map(drop))
    }

    /// Stores `files` on the online nodes, commits them as the next version, and waits until those nodes have installed it.
    fn commit(&mut self, kind: VersionKind, node: &str, files: &ConfigFiles, comment: &str) -> Result<(), CliError> {
        let (cluster, id, number) = (self.cluster, random_id()?, self.latest + 1);
        self.store(id, files)?;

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

        self.latest = number;
        cluster.nodes().filter(|_| kind.is_installed()).try_for_each(|node| self.await_installed(node, id))
    }

    fn await_installed(&self, node: &str, id: u64) -> Result<(), CliError> {
        let is_replaced = || {
            let versions = ClusterClient::open(self.cluster.socket, false)?.history.versions;
            Ok::<_, CliError>(
                versions.iter().any(|version| version.number > self.latest && version.kind.is_installed()),
            )
        };
        let progress = || match self.cluster.try_run_on(node, FileOperation::Progress(id))? {
            // A slow node skips a version that has been reverted meanwhile.
            _ if self.may_revert && is_replaced()? => Ok(Ok(())),
            Ok(FileResult::Progress(Progress::Installed)) => Ok(Ok(())),
            Ok(FileResult::Progress(Progress::Pending)) => Ok(Err("the installation has not begun".to_owned())),
            Ok(FileResult::Progress(Progress::Failed(reason))) | Err(reason) => Ok(Err(reason)),
            Ok(_) => Err(unexpected_response(node)),
        };

        poll(INSTALL_TIMEOUT, progress)?.map_err(|reason| {
            CliError::new(
                Exit::Error,
                format!("version {} is committed, but not installed on {node}: {reason}", self.latest),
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
