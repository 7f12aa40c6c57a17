//! Commits the versions of a reviewed change, and waits until the nodes have installed them and the resources have followed.

use super::change::{Change, refuse_objections};
use super::cluster::{Cluster, poll, random_id, unexpected};
use crate::connection::{PATIENCE, ask, misplaced};
use crate::page::clean;
use crate::trouble::{Exit, Trouble};
use hearth_control::{ConfigFiles, FileOperation, FileResult, GroupHealth, Progress, Reply, Request, Status};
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
    /// The operator's next step, or the first line of the status.
    summary: String,
}

impl Installed {
    pub(super) fn text(&self, cluster: &Cluster<'_>) -> String {
        format!(
            "Version {} is installed on {}.\n{}\n",
            self.number,
            cluster.history.online.join(", "),
            clean(&self.summary)
        )
    }
}

/// Numbers and commits the versions of one change.
struct Committer<'a> {
    cluster: &'a Cluster<'a>,
    latest: u64,
}

/// Carries out `change`, and waits at most `timeout` for the resources.
pub(super) fn install(cluster: &Cluster<'_>, change: &Change, timeout: Duration) -> Result<Installed, Trouble> {
    let latest = cluster.history.versions.last();
    let mut committer = Committer { cluster, latest: latest.map_or(0, |version| version.number) };
    let (node, before) = &change.before;
    if latest.map(|version| cluster.fetch(version)).transpose()?.flatten().as_ref() != Some(before) {
        committer.commit(VersionKind::Saved, node, before, "the files that were running before the next version")?;
    }
    let local = &cluster.history.local;
    if let Some(bridge) = &change.bridge {
        let step = ConfigFiles { ha_cf: Some(bridge.ha_cf.clone()), ..before.clone() };
        committer.commit(VersionKind::Step, local, &step, &format!("intermediate step: {}", bridge.description))?;
        let within = PATHS_WITHIN + change.config.cluster.timing.deadtime;
        if let Err(refusal) = poll(within, || Ok(refuse_objections(&cluster.check(&change.files)?)))? {
            committer.commit(VersionKind::Step, node, before, "intermediate step undone")?;
            let text = "the new heartbeat paths or times do not work, so the old ones were restored";
            return Err(Trouble::new(Exit::Configuration, text)
                .help("check interfaces, addresses and firewalls; all nodes get the same ha.cf, so it needs a `ucast` line for each")
                .help(refusal.text));
        }
    }
    committer.commit(VersionKind::Applied, local, &change.files, &change.comment)?;
    let number = committer.latest;
    if !change.restart_reasons.is_empty() {
        let summary = "It takes effect when you restart hearthd, on one node after the other.".to_owned();
        return Ok(Installed { number, problem: None, summary });
    }
    let (summary, problem) = match poll(timeout, || settled(cluster))? {
        Ok(status) => (status.summary.clone(), failed_start(&status, change)),
        Err(summary) => (summary, Some(format!("the resources have not settled within {} s", timeout.as_secs()))),
    };
    Ok(Installed { number, problem, summary })
}

/// Returns the status once the cluster runs the new resources and none is starting or stopping; until then its summary.
fn settled(cluster: &Cluster<'_>) -> Result<Result<Box<Status>, String>, Trouble> {
    let is_current = Cluster::open(cluster.socket, false)?.history.is_settled;
    let status = Box::new(crate::status::fetch(cluster.socket, PATIENCE)?);
    let is_changing = status.groups.iter().any(|group| group.health == Some(GroupHealth::Changing));
    Ok(if is_current && !is_changing { Ok(status) } else { Err(status.summary) })
}

fn failed_start(status: &Status, change: &Change) -> Option<String> {
    let mut planned = status.groups.iter().filter(|group| change.plan.started_groups.contains(&group.id));
    planned.find(|group| group.is_down()).map(|group| format!("{} has not started: {}", group.label(), group.reason))
}

impl Committer<'_> {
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
