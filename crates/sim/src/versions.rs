//! `hearth apply`: the command stores and commits a version of the files, and each driver installs it.

use crate::layout::ms;
use crate::queue::SimEvent;
use crate::{Mutant, Simulator};
use hearth_api::{History, Reply, Request};
use hearth_controller::{Input, ReloadPrecedence};
use hearth_types::{ConfigVersion, VersionKind};
use std::collections::BTreeSet;
use std::time::Duration;

/// The initial and the maximum delay before a failed installation is retried, as in the daemon.
const INSTALL_RETRY_DELAYS: (Duration, Duration) = (ms(250), ms(30_000));

/// The simulated `versions` directory of one node, which stores the configuration versions.
#[derive(Clone, Debug, Default)]
pub struct VersionStore {
    stored_ids: BTreeSet<u64>,
    pub(crate) installed_id: Option<u64>,
}

/// A configuration version that a node's driver is trying to install.
#[derive(Clone, Debug)]
pub struct Installation {
    version: ConfigVersion,
    base_digest: u64,
    /// The delay before the installation is retried if the next attempt fails.
    pub retry_delay: Duration,
}

impl Simulator {
    /// Runs `hearth apply` on a node. The command ends without a change if the daemon refuses it or does not respond.
    pub(crate) fn apply_variant(&mut self, node: usize, variant: usize) {
        let (history, online) = match self.open_cluster(node) {
            Ok(cluster) => cluster,
            Err(reason) => return self.add_to_timeline(format!("apply {reason}")),
        };

        let running = self.site.hosts[node].variant;
        let latest = history.versions.last();
        let next = latest.map_or(1, |latest| latest.number + 1);
        let may_revert = history.is_current && self.site.layout.reverts_bad_changes;
        if history.is_verifying && (!may_revert || variant == running) {
            return self.add_to_timeline("apply is refused during a verification");
        }
        let is_saved = latest.and_then(|latest| self.site.versions.get(&latest.id)) == Some(&running);
        let saved = (may_revert && !is_saved).then_some((VersionKind::Saved, running));

        let commits = saved.into_iter().chain([(VersionKind::Applied, variant)]);
        for (number, (kind, files)) in (next..).zip(commits) {
            let version = self.store_version(node, &online, number, kind, files);
            for other in &online {
                self.site.hosts[*other].versions.stored_ids.extend(latest.filter(|_| is_saved).map(|latest| latest.id));
            }
            let may_revert = may_revert && kind.is_installed() && variant != running;
            self.request(node, Request::CommitVersion { version, may_revert });
        }
    }

    /// Returns the history and the online nodes, or why the driver of `node` cannot change the configuration now.
    pub(crate) fn open_cluster(&mut self, node: usize) -> Result<(Box<History>, Vec<usize>), &'static str> {
        let token = self.request(node, Request::History { for_change: true });
        let Some(Reply::History { history }) = self.site.hosts[node].replies.get(&token).cloned() else {
            return Err("is refused");
        };
        let online: Vec<usize> = history.online.iter().filter_map(|name| self.site.layout.node(name)).collect();
        match online.iter().all(|other| self.can_reach_driver(node, *other)) {
            true => Ok((history, online)),
            false => Err("cannot reach every online node"),
        }
    }

    /// Stores the files of a variant on the `online` nodes, and returns them as a version that `node` can commit.
    pub(crate) fn store_version(
        &mut self,
        node: usize,
        online: &[usize],
        number: u64,
        kind: VersionKind,
        variant: usize,
    ) -> ConfigVersion {
        let id = self.next_key();
        self.site.versions.insert(id, variant);
        for other in online {
            self.site.hosts[*other].versions.stored_ids.insert(id);
        }
        let (node, comment) = (self.site.layout.names[node].clone(), format!("files {variant}"));
        ConfigVersion { number, id, kind, by: "root".into(), node, wall_ms: 0, comment }
    }

    /// Handles [`hearth_controller::Output::InstallVersion`].
    pub(crate) fn begin_installation(&mut self, node: usize, version: ConfigVersion, base_digest: u64) {
        if self.site.mutant == Some(Mutant::SkipsInstallation) && node == 1 {
            return;
        }
        let host = &mut self.site.hosts[node];
        host.installation = Some(Installation { version, base_digest, retry_delay: INSTALL_RETRY_DELAYS.0 });
        let (delay, incarnation) = (host.rng.duration(ms(2), ms(80)), host.incarnation);
        self.schedule(delay, SimEvent::Install { node, incarnation });
    }

    pub(crate) fn attempt_installation(&mut self, node: usize, incarnation: u64) {
        let host = &self.site.hosts[node];
        let Some(Installation { version, base_digest, retry_delay }) =
            host.installation.clone().filter(|_| host.incarnation == incarnation)
        else {
            return;
        };
        if !host.is_unfrozen() {
            return self.schedule(ms(50), SimEvent::Install { node, incarnation });
        }

        let has_files = |other: usize| self.site.hosts[other].versions.stored_ids.contains(&version.id);
        let names =
            self.site.node_lists.get(&version.id).filter(|_| host.versions.installed_id != Some(version.id)).cloned();
        let failure = match self.site.nodes().any(|other| has_files(other) && self.can_reach_driver(node, other)) {
            true => names.as_ref().and_then(|names| self.node_list_refusal(node, names)),
            false => Some("no node that has its files is online".to_owned()),
        };
        if let Some(reason) = failure {
            self.site.hosts[node]
                .installation
                .iter_mut()
                .for_each(|installation| installation.retry_delay = INSTALL_RETRY_DELAYS.1.min(retry_delay * 2));
            self.schedule(retry_delay, SimEvent::Install { node, incarnation });
            return self.feed_input(node, Input::InstallFailed { number: version.number, reason });
        }

        if let Some(names) = names {
            self.write_node_list(node, names);
        }
        let host = &mut self.site.hosts[node];
        host.installation = None;
        host.versions.stored_ids.insert(version.id);
        if host.versions.installed_id.replace(version.id) != Some(version.id) {
            let variant = self.site.versions[&version.id];
            self.add_to_timeline(format!("{} installs files {variant}", self.site.name(node)));
            self.load_variant(node, variant, ReloadPrecedence::Over(base_digest));
        }
        self.feed_input(node, Input::InstallFinished { id: version.id });
    }

    /// Returns true if the driver of `node` gets a response from the driver of `other`.
    fn can_reach_driver(&self, node: usize, other: usize) -> bool {
        self.site.hosts[other].is_responsive() && (node == other || self.site.can_communicate(node, other))
    }
}
