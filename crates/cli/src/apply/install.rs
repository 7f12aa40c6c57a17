//! Commits the versions of a reviewed change, and waits until the nodes have installed them and the resources have followed.

use super::change::{Change, refuse_objections};
use super::cluster::{Cluster, poll, random_id, unexpected};
use super::verify::{Outcome, clear_new_failures, verify};
use crate::connection::{PATIENCE, ask, misplaced};
use crate::page::clean;
use crate::trouble::{Exit, Trouble};
use hearth_control::{ConfigFiles, FileOperation, FileResult, Progress, Reply, Request};
use hearth_types::{ConfigVersion, NodeName, VersionKind};
use std::time::{Duration, SystemTime};

/// How long the cluster may take to commit a version, and a node to install it.
const INSTALL_WITHIN: Duration = Duration::from_secs(30);
/// New heartbeat paths get this long to come up, plus one deadtime.
const PATHS_WITHIN: Duration = Duration::from_secs(5);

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

/// Returns the comment of the version that reverts version `number`.
pub(super) fn revert_comment(number: u64) -> String {
    format!("automatic revert of version {number}")
}

/// Numbers and commits the versions of one change.
struct Committer<'a> {
    cluster: &'a Cluster<'a>,
    latest: u64,
}

/// Carries out `change`, and waits at most `timeout` for the resources.
pub(super) fn install(cluster: &Cluster<'_>, change: &Change, timeout: Duration) -> Result<Installed, Trouble> {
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
    let earlier = crate::status::fetch(cluster.socket, PATIENCE)?;
    committer.commit(VersionKind::Applied, local, &change.files, &change.comment)?;
    let number = committer.latest;
    if !change.restart_reasons.is_empty() {
        let summary = "It takes effect when you restart hearthd, on one node after the other.".to_owned();
        return Ok(Installed { number, problem: None, reverted_as: None, summary });
    }
    let Outcome { summary, problem, is_harmful } = verify(cluster, &earlier, &change.plan.started_groups, timeout)?;
    if !is_harmful || !change.may_revert {
        return Ok(Installed { number, problem, reverted_as: None, summary });
    }

    committer.commit(VersionKind::Applied, local, before, &revert_comment(number))?;
    clear_new_failures(cluster, &earlier)?;
    let Outcome { summary, .. } = verify(cluster, &earlier, &Default::default(), timeout)?;
    Ok(Installed { number, problem, reverted_as: Some(committer.latest), summary })
}

/// Adds the running files to the history before a change that `hearth apply` does not make, so that a rollback undoes only that change.
/// Does nothing before the first version.
pub(crate) fn save_running_files(socket: &std::path::Path) -> Result<(), Trouble> {
    let cluster = Cluster::open(socket, true)?;
    let local = &cluster.history.local;
    if !cluster.history.versions.is_empty() && cluster.history.is_current {
        Committer::after_saving(&cluster, local, &cluster.running(local)?)?;
    }
    Ok(())
}

impl<'a> Committer<'a> {
    /// Commits the `running` files of `node` as a saved version, unless they are the latest version already.
    fn after_saving(cluster: &'a Cluster<'a>, node: &str, running: &ConfigFiles) -> Result<Committer<'a>, Trouble> {
        let latest = cluster.history.versions.last();
        let mut committer = Committer { cluster, latest: latest.map_or(0, |version| version.number) };
        if latest.map(|version| cluster.fetch(version)).transpose()?.flatten().as_ref() != Some(running) {
            committer.commit(
                VersionKind::Saved,
                node,
                running,
                "the files that were running before the next version",
            )?;
        }
        Ok(committer)
    }

    /// Stores `files` on the online nodes, commits them as the next version, and waits until those nodes have installed it.
    fn commit(&mut self, kind: VersionKind, node: &str, files: &ConfigFiles, comment: &str) -> Result<(), Trouble> {
        let (cluster, id, number) = (self.cluster, random_id()?, self.latest + 1);
        for node in cluster.nodes() {
            cluster.on(node, FileOperation::Store(id, files.clone()))?;
        }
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
        match ask(cluster.socket, &Request::CommitVersion { version }, INSTALL_WITHIN)? {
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
        let progress = || match self.cluster.try_on(node, FileOperation::Progress(id))? {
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
