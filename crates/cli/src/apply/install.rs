//! Commits the versions of a reviewed change, and waits until the nodes have installed them and the resources have followed.

use super::ChangeOptions;
use super::change::Change;
use super::cluster::{Cluster, poll, random_id, unexpected};
use super::guards::refuse_objections;
use super::verify::{Observer, Outcome};
use crate::connection::{ask, misplaced};
use crate::page::clean;
use crate::trouble::{Exit, Trouble};
use hearth_control::{ConfigFiles, FileOperation, FileResult, Progress, Reply, Request};
use hearth_types::{ConfigVersion, NodeName, VersionKind};
use std::path::Path;
use std::time::{Duration, SystemTime};

/// How long the cluster may take to commit a version, and a node to install it.
const INSTALL_WITHIN: Duration = Duration::from_secs(30);
/// New heartbeat paths get this long to come up, plus one deadtime.
const PATHS_WITHIN: Duration = Duration::from_secs(5);

/// How long the cluster may take to configure the resources that a node has loaded.
const CURRENT_WITHIN: Duration = Duration::from_secs(2);
/// The comment of a version that holds files which no command has recorded.
pub(super) const UNRECORDED: &str = "the files that were running before the next version";

/// The result of a change that was committed.
pub(super) struct Installed {
    pub(super) number: u64,
    /// Why the resources are not as planned.
    pub(super) problem: Option<String>,
    /// The version that has restored the previous files, if the change was reverted.
    pub(super) reverted_as: Option<u64>,
    /// The operator's next step, or the first line of the status.
    summary: String,
}

impl Installed {
    pub(super) fn text(&self, cluster: &Cluster<'_>) -> String {
        let (number, nodes, summary) = (self.number, cluster.history.online.join(", "), clean(&self.summary));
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
    cluster: &'a Cluster<'a>,
    latest: u64,
    /// The cluster reverts the next version if a running group fails with it.
    may_revert: bool,
}

/// Carries out `change`, and waits for the resources.
pub(super) fn install(cluster: &Cluster<'_>, change: &Change, options: &ChangeOptions) -> Result<Installed, Trouble> {
    let (node, before) = &change.before;
    let mut committer = Committer::after_saving(cluster, node, before)?;
    let local = &cluster.history.local;
    if let Some(bridge) = &change.bridge {
        let step = ConfigFiles { ha_cf: Some(bridge.ha_cf.clone()), ..before.clone() };
        committer.commit(VersionKind::Step, local, &step, &format!("intermediate step: {}", bridge.description))?;
        let within = PATHS_WITHIN + change.config.cluster.timing.deadtime;
        if let Err(refusal) = poll(within, || Ok(refuse_objections(&cluster.check(&change.files)?)))? {
            // This also replaces the edited files, with which a restarted daemon would lose its peers.
            committer.commit(VersionKind::Applied, node, before, "intermediate step undone")?;
            let text = "the new heartbeat paths or times do not work, so the old ones were restored";
            return Err(Trouble::new(Exit::Configuration, text)
                .help("check interfaces, addresses and firewalls; all nodes get the same ha.cf, so it needs a `ucast` line for each")
                .help("your edited files are in /var/lib/hearth/versions/replaced")
                .help(refusal.text));
        }
    }
    let observer = Observer::before_change(cluster.socket)?;
    committer.may_revert = change.may_revert;
    committer.commit(VersionKind::Applied, local, &change.files, &change.comment)?;
    let number = committer.latest;
    if !change.restart_reasons.is_empty() {
        let summary = "It takes effect when you restart hearthd, on one node after the other.".to_owned();
        return Ok(Installed { number, problem: None, reverted_as: None, summary });
    }

    let (planned, timeout) = (Some(&change.plan.started_groups), Duration::from_secs(options.timeout));
    let Outcome { summary, problem, is_reverted } = observer.wait(planned, timeout, !options.json)?;
    let versions = Cluster::open(cluster.socket, false)?.history.versions;
    let reverted_as = versions.last().filter(|_| is_reverted).map(|revert| revert.number);
    Ok(Installed { number, problem, reverted_as, summary })
}

/// Runs a command that changes files without a version, and then adds its change to the history.
///
/// The change does not depend on the history, which needs root and quorum. The next `hearth apply` saves what is missing.
pub(crate) fn recorded<T>(
    socket: &Path,
    name: &str,
    command: impl FnOnce() -> Result<T, Trouble>,
) -> Result<T, Trouble> {
    let running = || -> Option<(Cluster<'_>, ConfigFiles)> {
        let cluster = Cluster::open(socket, true).ok().filter(|cluster| cluster.history.can_revert)?;
        // Without the referenced files, which other nodes would write.
        let files = cluster.running(&cluster.history.local).ok()?;
        Some((cluster, files))
    };
    let before = running();
    let result = command()?;

    let record = || -> Option<()> {
        let (earlier, before) = before?;
        let (_, after) = running().filter(|(_, after)| *after != before)?;
        let if_current = || Ok(Some(Cluster::open(socket, true)?).filter(|it| it.history.is_current).ok_or(()));
        let cluster = poll(CURRENT_WITHIN, if_current).ok()?.ok()?;
        let local = &cluster.history.local;
        let mut committer = Committer::new(&cluster);
        if committer.latest_files().ok()?.is_some_and(|(_, files)| files == after) {
            return None;
        }
        if earlier.history.is_current {
            committer = Committer::after_saving(&cluster, local, &before).ok()?;
        }
        committer.commit(VersionKind::Saved, local, &after, name).ok()
    };
    record();
    Ok(result)
}

impl<'a> Committer<'a> {
    fn new(cluster: &'a Cluster<'a>) -> Committer<'a> {
        let latest = cluster.history.versions.last().map_or(0, |version| version.number);
        Committer { cluster, latest, may_revert: false }
    }

    /// Returns the id and the files of the latest version at the beginning of the command, if an online node has them.
    fn latest_files(&self) -> Result<Option<(u64, ConfigFiles)>, Trouble> {
        let Some(latest) = self.cluster.history.versions.last() else { return Ok(None) };
        Ok(self.cluster.fetch(latest)?.map(|files| (latest.id, files)))
    }

    /// Makes the `running` files of `node` the latest version, and stores them on every online node, so that a revert finds them.
    fn after_saving(cluster: &'a Cluster<'a>, node: &str, running: &ConfigFiles) -> Result<Committer<'a>, Trouble> {
        let mut committer = Committer::new(cluster);
        match committer.latest_files()? {
            Some((id, files)) if files == *running && files.has_referenced_of(running) => {
                committer.store(id, &files)?
            }
            _ => committer.commit(VersionKind::Saved, node, running, UNRECORDED)?,
        }
        Ok(committer)
    }

    fn store(&self, id: u64, files: &ConfigFiles) -> Result<(), Trouble> {
        self.cluster
            .nodes()
            .try_for_each(|node| self.cluster.on(node, FileOperation::Store(id, files.clone())).map(drop))
    }

    /// Stores `files` on the online nodes, commits them as the next version, and waits until those nodes have installed it.
    fn commit(&mut self, kind: VersionKind, node: &str, files: &ConfigFiles, comment: &str) -> Result<(), Trouble> {
        let (cluster, id, number) = (self.cluster, random_id()?, self.latest + 1);
        self.store(id, files)?;
        let wall_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64);
        let version = ConfigVersion {
            number,
            id,
            kind,
            by: user(),
            node: NodeName::new(node),
            wall_ms,
            comment: comment.to_owned(),
        };
        match ask(cluster.socket, &Request::CommitVersion { version, may_revert: self.may_revert }, INSTALL_WITHIN)? {
            Reply::Done { .. } => {}
            other => return Err(misplaced(&other)),
        }
        if Cluster::open(cluster.socket, false)?.history.versions.iter().all(|version| version.id != id) {
            let trouble = Trouble::new(Exit::Error, "another change was applied meanwhile, so this one was not");
            return Err(
                trouble.help("see `hearth history`; the replaced files are in /var/lib/hearth/versions/replaced")
            );
        }
        self.latest = number;
        cluster.nodes().filter(|_| kind.is_installed()).try_for_each(|node| self.await_installed(node, id))
    }

    fn await_installed(&self, node: &str, id: u64) -> Result<(), Trouble> {
        let is_replaced = || {
            let versions = Cluster::open(self.cluster.socket, false)?.history.versions;
            Ok::<_, Trouble>(versions.iter().any(|it| it.number > self.latest && it.kind.is_installed()))
        };
        let progress = || match self.cluster.try_on(node, FileOperation::Progress(id))? {
            // A slow node skips a version that has been reverted meanwhile.
            _ if self.may_revert && is_replaced()? => Ok(Ok(())),
            Ok(FileResult::Progress(Progress::Installed)) => Ok(Ok(())),
            Ok(FileResult::Progress(Progress::Pending)) => Ok(Err("the installation has not begun".to_owned())),
            Ok(FileResult::Progress(Progress::Failed(reason))) | Err(reason) => Ok(Err(reason)),
            Ok(_) => Err(unexpected(node)),
        };
        poll(INSTALL_WITHIN, progress)?.map_err(|reason| {
            Trouble::new(
                Exit::Error,
                format!("version {} is committed, but not installed on {node}: {reason}", self.latest),
            )
            .help(format!("{node} keeps trying; fix the cause, and run this command again to complete the change"))
        })
    }
}

/// Returns the name of the operator, also under sudo.
fn user() -> String {
    let login = nix::unistd::User::from_uid(nix::unistd::getuid()).ok().flatten().map(|user| user.name);
    let name = std::env::var("SUDO_USER").ok().filter(|name| !name.is_empty()).or(login);
    clean(&name.unwrap_or_else(|| "root".to_owned())).chars().take(32).collect()
}
