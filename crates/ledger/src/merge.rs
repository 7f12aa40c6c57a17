//! Decides which retained changes survive in the present epoch, and turns them into ordinary entries (R-LEDGER-10).

use crate::ReplicatedLog;
use crate::retained::{Abandoned, Stamp, Stamps};
use hearth_cib::{Author, ClusterState, Command, Entry, MAX_ANCESTORS, Rejection, RequestId};
use hearth_types::{ConfigVersion, VersionKind};
use serde::{Deserialize, Serialize};

/// The most versions that a conflict adds to the history, so that they do not displace those in force.
const SET_ASIDE_MAX: usize = 8;

/// The configuration files of this node.
#[derive(Clone, Debug)]
pub struct LocalFiles {
    /// The digest of their resources.
    pub digest: u64,
    /// The entry, or batch, that configures these resources.
    pub entry: Entry,
}

/// The result of a merge.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Merge {
    /// The entries to propose, as one batch.
    pub entries: Vec<Entry>,
    /// Descriptions of the changes that the entries restore.
    pub restored: Vec<String>,
    /// Descriptions of the commands that only this node knew and that do not survive.
    pub dropped: Vec<String>,
    /// True if this node changed the configuration, and that of the present epoch stays in force.
    pub has_conflict: bool,
}

/// A merge that needs a higher wire version than the one in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NeedsWireVersion(pub u8);

struct Planner<'a> {
    log: &'a ReplicatedLog,
    peers: &'a [&'a Stamps],
    next_request: &'a mut dyn FnMut() -> RequestId,
    /// True if the present epoch does not descend from one of this node's, so that it may lack even shared changes.
    is_unrelated: bool,
    /// The cluster state after the entries so far.
    cluster_state: ClusterState,
    merge: Merge,
}

impl ReplicatedLog {
    /// Plans the merge of the abandoned epoch. This node must be a member, and `peers` are the stamps of the other nodes.
    ///
    /// # Errors
    /// An entry cannot be decided before the wire version has been raised.
    pub fn plan_merge(
        &self,
        peers: &[&Stamps],
        files: &LocalFiles,
        next_request: &mut dyn FnMut() -> RequestId,
    ) -> Result<Merge, NeedsWireVersion> {
        let (Some(state), Some(abandoned)) = (self.cluster_state.clone(), &self.retained.abandoned) else {
            return Ok(Merge::default());
        };
        // A full lineage may have dropped the common ancestor.
        let is_unrelated = state.ancestors.len() < MAX_ANCESTORS
            && !self.abandoned_epochs().iter().any(|epoch| state.descends_from(epoch));
        let mut planner =
            Planner { log: self, peers, next_request, is_unrelated, cluster_state: state, merge: Merge::default() };
        // The configuration comes first, because a command may name a resource that it adds.
        planner.merge_configuration(abandoned, files)?;
        planner.merge_commands()?;
        Ok(planner.merge)
    }
}

impl Planner<'_> {
    /// Returns true if a change in this epoch was made after this node last shared the cluster state.
    fn is_unshared(&self, epoch: u64) -> bool {
        epoch > self.log.retained.shared
    }

    /// Adds an entry. Returns false if the cluster state rejects it.
    fn add(&mut self, entry: Entry) -> Result<bool, NeedsWireVersion> {
        match self.cluster_state.apply(self.cluster_state.applied.next(), &entry) {
            Ok(()) => self.merge.entries.extend_from_slice(entry.parts()),
            Err(Rejection::VersionNotInUse { version, .. }) => return Err(NeedsWireVersion(version)),
            Err(_) => return Ok(false),
        }
        Ok(true)
    }

    fn add_version(&mut self, version: ConfigVersion) -> Result<(), NeedsWireVersion> {
        let number = self.cluster_state.versions.list.last().map_or(1, |latest| latest.number.saturating_add(1));
        let request = (self.next_request)();
        self.add(Entry::Version { request, version: ConfigVersion { number, ..version } }).map(drop)
    }

    fn merge_configuration(&mut self, abandoned: &Abandoned, files: &LocalFiles) -> Result<(), NeedsWireVersion> {
        let is_changed_locally = self.is_unshared(self.log.retained.stamps.configured_in);
        if !(is_changed_locally || self.is_unrelated) || abandoned.nodes != self.cluster_state.node_order {
            return Ok(());
        }
        let (digest, present) = (self.cluster_state.digest, self.cluster_state.versions.clone());
        let unknown = abandoned.versions.list.iter().rev().take_while(|version| !present.contains(version));
        let mut missing: Vec<ConfigVersion> = unknown.cloned().collect();
        missing.reverse();
        let has_new_files = missing.iter().any(|version| version.kind.is_installed());
        let has_new_resources = abandoned.digest != digest && !present.replaced.contains(&abandoned.digest);

        let foreign_version = present.installed().filter(|version| !abandoned.versions.contains(version));
        let is_changed_remotely = foreign_version.is_some()
            || (digest != abandoned.digest && !abandoned.versions.replaced.contains(&digest))
            || self.peers.iter().any(|peer| self.is_unshared(peer.configured_in));
        if is_changed_remotely {
            self.merge.has_conflict = is_changed_locally && (has_new_files || has_new_resources);
            return self.set_aside(&missing, foreign_version);
        }

        for version in missing {
            if version.kind.is_installed() {
                self.merge.restored.push(format!("the configuration version \"{}\"", version.comment));
            }
            self.add_version(version)?;
        }
        if abandoned.digest != digest && !self.restore_resources(abandoned, files)? {
            self.merge.has_conflict = is_changed_locally && !has_new_files;
        } else if abandoned.digest != digest && !has_new_files {
            self.merge.restored.push("the configuration of the resources".to_owned());
        }
        Ok(())
    }

    /// Puts the resources of the abandoned epoch into force. Returns false if this node's files lack them.
    fn restore_resources(&mut self, abandoned: &Abandoned, files: &LocalFiles) -> Result<bool, NeedsWireVersion> {
        if files.digest != abandoned.digest {
            return Ok(false);
        }
        let agreed = self.cluster_state.graph.as_ref().map_or(0, |graph| graph.source().digest);
        let before = self.cluster_state.crm_file.as_ref().map_or(agreed, |written| written.digest);
        // The other nodes copy this text into their resources.crm.
        if let Some(written) = abandoned.written.as_ref().filter(|written| written.digest != before) {
            let (request, by) = ((self.next_request)(), self.author().by);
            self.add(Entry::Rewrite { request, before, digest: written.digest, text: written.text.clone(), by })?;
        }
        self.add(files.entry.clone())
    }

    /// Adds versions to the history without installing them. `in_force` is a version that this node has yet to install.
    fn set_aside(
        &mut self,
        versions: &[ConfigVersion],
        in_force: Option<&ConfigVersion>,
    ) -> Result<(), NeedsWireVersion> {
        for version in &versions[versions.len().saturating_sub(SET_ASIDE_MAX)..] {
            // A reload is recorded as a saved version, after it has taken effect.
            let is_change = version.kind.is_installed() || Some(version) == versions.last();
            self.add_version(match self.merge.has_conflict && is_change {
                true => version.to_superseded(),
                false => ConfigVersion { kind: VersionKind::Saved, ..version.clone() },
            })?;
        }
        // Nodes install only the last version of the list.
        let Some(version) = in_force.filter(|_| !versions.is_empty()) else { return Ok(()) };
        let comment = format!("version {} stays in force", version.number);
        self.add_version(ConfigVersion { comment, ..version.clone() })
    }

    /// Returns true if the retained change of a command takes precedence over the present cluster state.
    fn prevails(&self, command: &Command, local_stamp: &Stamp) -> bool {
        let stamps = self.peers.iter().filter_map(|peer| peer.commands.get(command));
        let mut contrary = stamps.filter(|peer_stamp| peer_stamp.author.is_some() != local_stamp.author.is_some());
        if self.is_unshared(local_stamp.epoch) {
            !contrary.any(|peer_stamp| self.is_unshared(peer_stamp.epoch) && peer_stamp.wall_ms >= local_stamp.wall_ms)
        } else {
            // A related state has known the command, so it differs only because of a newer change.
            let is_newer =
                |peer_stamp: &Stamp| self.is_unshared(peer_stamp.epoch) || peer_stamp.wall_ms > local_stamp.wall_ms;
            self.is_unrelated && local_stamp.author.is_some() && !contrary.any(is_newer)
        }
    }

    fn merge_commands(&mut self) -> Result<(), NeedsWireVersion> {
        let mut wanted = self.cluster_state.commands();
        let (state, mut withdrawn) = (self.cluster_state.clone(), Vec::new());
        let is_configured = state.command_filter();
        for (command, local_stamp) in &self.log.retained.stamps.commands {
            let is_given = local_stamp.author.is_some();
            if !local_stamp.is_unmerged || is_given == wanted.contains_key(command) {
                continue;
            }
            if !is_configured(command) || !self.prevails(command, local_stamp) {
                self.merge.dropped.extend(self.is_unshared(local_stamp.epoch).then(|| command.describe(is_given)));
                continue;
            }
            self.merge.restored.push(command.describe(is_given));
            match &local_stamp.author {
                Some(author) => _ = wanted.insert(command.clone(), author.clone()),
                None => withdrawn.extend(wanted.remove_entry(command).map(|(command, _)| command)),
            }
        }

        for command in withdrawn {
            let entry = command.entry((self.next_request)(), false, self.author());
            self.add(entry)?;
        }
        // The end of the cluster's maintenance has also ended that of nodes and groups, which may have to begin again.
        let in_force = self.cluster_state.commands();
        for (command, author) in wanted.into_iter().filter(|(command, _)| !in_force.contains_key(command)) {
            let entry = command.entry((self.next_request)(), true, author);
            self.add(entry)?;
        }
        Ok(())
    }

    /// Returns the author of a change whose user the cluster state did not record.
    fn author(&self) -> Author {
        Author::named(&format!("an operator on {}", self.log.params.local))
    }
}
