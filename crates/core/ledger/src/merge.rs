//! Merges the operator changes that a node retained from an abandoned epoch into the current epoch. Decides which
//! changes survive, and turns them into ordinary log entries (R-LEDGER-10).

use crate::ReplicatedLog;
use crate::retained::{AbandonedConfig, ChangeStamp, ChangeStamps};
use hearth_cib::{Author, ClusterState, Entry, MAX_ANCESTORS, PersistentCommand, RequestId};
use hearth_types::{ConfigVersion, VersionKind};
use serde::{Deserialize, Serialize};

/// The maximum number of configuration versions that a merge conflict adds to the history. The limit keeps them from
/// pushing the installed versions out of the history.
const MAX_UNINSTALLED_VERSIONS: usize = 8;

/// The resource configuration in this node's local files.
#[derive(Clone, Debug)]
pub struct LocalFiles {
    /// The digest of the resources that the local files define.
    pub digest: u64,
    /// The log entry, or batch of entries, that configures the resources in the local files.
    pub entry: Entry,
}

/// The log entries that merge an abandoned epoch into the current one, with a summary for the operator.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MergePlan {
    /// The entries to propose, as one batch.
    pub entries: Vec<Entry>,
    /// Descriptions of the changes that the entries restore.
    pub restored_changes: Vec<String>,
    /// Descriptions of the operator commands that the merge discards, and that no other node knew of.
    pub dropped_commands: Vec<String>,
    /// True if this node changed the configuration in the abandoned epoch, but the merge keeps the configuration of the
    /// current epoch.
    pub has_conflict: bool,
}

struct MergePlanner<'a> {
    log: &'a ReplicatedLog,
    peer_stamps: &'a [&'a ChangeStamps],
    next_request_id: &'a mut dyn FnMut() -> RequestId,
    /// True if the current epoch does not descend from any epoch that this node has abandoned. It may then lack even
    /// the changes that were replicated before the split.
    is_unrelated: bool,
    /// The cluster state with all entries applied that the merge has planned so far.
    cluster_state: ClusterState,
    merge: MergePlan,
}

impl ReplicatedLog {
    /// Plans the merge of the abandoned epoch into the current one. This node must be a member. `peers` holds the
    /// change stamps that the other nodes have reported.
    pub fn plan_merge(
        &self,
        peer_stamps: &[&ChangeStamps],
        files: &LocalFiles,
        next_request_id: &mut dyn FnMut() -> RequestId,
    ) -> MergePlan {
        let (Some(state), Some(abandoned)) = (self.cluster_state.clone(), &self.retained.abandoned) else {
            return MergePlan::default();
        };
        // The list of ancestors is limited. If it is full, the common ancestor may have been dropped from it, so the
        // epochs may still be related.
        let is_unrelated = state.ancestors.len() < MAX_ANCESTORS
            && !self.abandoned_epochs().iter().any(|epoch| state.descends_from(epoch));
        let mut planner = MergePlanner {
            log: self,
            peer_stamps,
            next_request_id,
            is_unrelated,
            cluster_state: state,
            merge: MergePlan::default(),
        };
        // The configuration comes first, because a command may name a resource that it adds.
        planner.merge_configuration(abandoned, files);
        planner.merge_commands();
        planner.merge
    }
}

impl MergePlanner<'_> {
    /// Returns true if `epoch` is later than the last epoch that this node shared with another voter. A change made in
    /// such an epoch was not replicated.
    fn is_after_divergence(&self, epoch: u64) -> bool {
        epoch > self.log.retained.last_shared_epoch
    }

    /// Returns true if this node knew every change of `epoch` when it changed the configuration itself. A later epoch
    /// that both sides have shared proves this, even if no entry was decided in that epoch.
    fn was_inherited(&self, epoch: u64) -> bool {
        let own_change = self.log.retained.stamps.config_change_epoch;
        let mut shared = self.log.abandoned_epochs().iter().filter(|left| self.cluster_state.descends_from(left));
        shared.any(|shared| epoch < shared.number && shared.number < own_change)
    }

    /// Adds an entry to the merge plan. Returns false if the cluster state rejects the entry.
    fn add_entry(&mut self, entry: Entry) -> bool {
        let is_accepted = self.cluster_state.apply(self.cluster_state.applied.next(), &entry).is_ok();
        if is_accepted {
            self.merge.entries.extend_from_slice(entry.flatten_batch());
        }
        is_accepted
    }

    fn add_version(&mut self, version: ConfigVersion) {
        let number = self.cluster_state.versions.history.last().map_or(1, |latest| latest.number.saturating_add(1));
        let request = (self.next_request_id)();
        self.add_entry(Entry::Version { request, version: ConfigVersion { number, ..version } });
    }

    fn merge_configuration(&mut self, abandoned: &AbandonedConfig, files: &LocalFiles) {
        let is_changed_locally = self.is_after_divergence(self.log.retained.stamps.config_change_epoch);
        if !(is_changed_locally || self.is_unrelated) || abandoned.nodes != self.cluster_state.node_order {
            return;
        }
        let (digest, present) = (self.cluster_state.digest, self.cluster_state.versions.clone());
        let unknown = abandoned.versions.history.iter().rev().take_while(|version| !present.contains(version));
        let mut missing_versions: Vec<ConfigVersion> = unknown.cloned().collect();
        missing_versions.reverse();
        let has_new_files = missing_versions.iter().any(|version| version.kind.is_installed());
        let has_new_resources = abandoned.digest != digest && !present.replaced_digests.contains(&abandoned.digest);

        let has_peer_version = present.latest_installed().is_some_and(|version| !abandoned.versions.contains(version));
        let mut peer_changes = self.peer_stamps.iter().map(|peer| peer.config_change_epoch);
        let is_changed_remotely = has_peer_version
            || (digest != abandoned.digest && !abandoned.versions.replaced_digests.contains(&digest))
            || peer_changes.any(|epoch| self.is_after_divergence(epoch) && !self.was_inherited(epoch));
        if is_changed_remotely {
            self.merge.has_conflict = is_changed_locally && (has_new_files || has_new_resources);
            let in_force = present.history.iter().rfind(|version| has_peer_version && !version.is_superseded());
            return self.add_uninstalled_versions(&missing_versions, in_force);
        }

        for version in missing_versions {
            if version.kind.is_installed() {
                self.merge.restored_changes.push(format!("the configuration version \"{}\"", version.comment));
            }
            self.add_version(version);
        }
        // The resources can be restored only while this node's files still contain them.
        if abandoned.digest != digest && !(files.digest == abandoned.digest && self.add_entry(files.entry.clone())) {
            self.merge.has_conflict = is_changed_locally && !has_new_files;
        } else if abandoned.digest != digest && !has_new_files {
            self.merge.restored_changes.push("the configuration of the resources".to_owned());
        }
    }

    /// Adds configuration versions to the history without installing them. `in_force` is the version that the current
    /// epoch uses, if that epoch has installed a version that this node lacks.
    fn add_uninstalled_versions(&mut self, versions: &[ConfigVersion], in_force: Option<&ConfigVersion>) {
        for version in &versions[versions.len().saturating_sub(MAX_UNINSTALLED_VERSIONS)..] {
            // A reload is recorded as a saved version, after it has taken effect.
            let is_change = version.kind.is_installed() || Some(version) == versions.last();
            self.add_version(match self.merge.has_conflict && is_change {
                true => version.to_superseded(),
                false => ConfigVersion { kind: VersionKind::Saved, ..version.clone() },
            });
        }
        // The last version in the history counts as the current one, so append the version that stays in force once more.
        let Some(version) = in_force.filter(|_| !versions.is_empty()) else { return };
        let comment = format!("version {} stays in force", version.number);
        // An installed version would replace the resources of a later reload.
        self.add_version(ConfigVersion { kind: VersionKind::Saved, comment, ..version.clone() });
    }

    /// Returns true if this node's retained change to `command` (issuing or withdrawing it) should override the current
    /// cluster state.
    fn takes_precedence(&self, command: &PersistentCommand, local_stamp: &ChangeStamp) -> bool {
        let stamps = self.peer_stamps.iter().filter_map(|peer| peer.commands.get(command));
        let mut opposing_stamps =
            stamps.filter(|peer_stamp| peer_stamp.author.is_some() != local_stamp.author.is_some());
        if self.is_after_divergence(local_stamp.epoch) {
            !opposing_stamps.any(|peer_stamp| {
                self.is_after_divergence(peer_stamp.epoch) && peer_stamp.wall_ms >= local_stamp.wall_ms
            })
        } else {
            // The change was replicated before the split. If the current epoch is related, it contained the change, and
            // differs only because a newer change has overridden it.
            let is_newer = |peer_stamp: &ChangeStamp| {
                self.is_after_divergence(peer_stamp.epoch) || peer_stamp.wall_ms > local_stamp.wall_ms
            };
            self.is_unrelated && local_stamp.author.is_some() && !opposing_stamps.any(is_newer)
        }
    }

    fn merge_commands(&mut self) {
        let mut desired_commands = self.cluster_state.persistent_commands();
        let (state, mut withdrawn) = (self.cluster_state.clone(), Vec::new());
        let is_configured = state.configured_command_filter();
        for (command, local_stamp) in &self.log.retained.stamps.commands {
            let is_issued = local_stamp.author.is_some();
            if !local_stamp.is_unmerged || is_issued == desired_commands.contains_key(command) {
                continue;
            }
            if !is_configured(command) || !self.takes_precedence(command, local_stamp) {
                self.merge
                    .dropped_commands
                    .extend(self.is_after_divergence(local_stamp.epoch).then(|| command.command_line(is_issued)));
                continue;
            }
            self.merge.restored_changes.push(command.command_line(is_issued));
            match &local_stamp.author {
                Some(author) => _ = desired_commands.insert(command.clone(), author.clone()),
                None => withdrawn.extend(desired_commands.remove_entry(command).map(|(command, _)| command)),
            }
        }

        for command in withdrawn {
            let entry = command.to_entry((self.next_request_id)(), false, self.fallback_author());
            self.add_entry(entry);
        }
        // Withdrawing cluster-wide maintenance also ends the maintenance of individual nodes and groups. Issue every
        // desired command that is not in force now.
        let in_force = self.cluster_state.persistent_commands();
        for (command, author) in desired_commands.into_iter().filter(|(command, _)| !in_force.contains_key(command)) {
            let entry = command.to_entry((self.next_request_id)(), true, author);
            self.add_entry(entry);
        }
    }

    /// Returns the author to record for a change whose original author is unknown.
    fn fallback_author(&self) -> Author {
        Author::without_time(&format!("an operator on {}", self.log.params.local))
    }
}
