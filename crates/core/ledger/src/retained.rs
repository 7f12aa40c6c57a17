//! The operators' changes that a node retains when it abandons an epoch (R-LEDGER-10). `merge.rs` brings them into the
//! next epoch.
//!
//! The cluster state shows which operator commands are in force, but not which were withdrawn, or when. Each node
//! therefore stamps every change that it observes with an epoch number and the time. Each epoch has a higher number
//! than its ancestors. If a stamp's epoch is later than the last epoch that the node shared with another voter, no peer
//! can know of that change.
//!
//! This module does not touch membership, assignments or flags, so it cannot allow two owners.

use crate::ReplicatedLog;
use hearth_cib::{Author, ClusterState, CrmFile, PersistentCommand, Versions};
use hearth_types::NodeName;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;

/// The key of the durable note that stores [`RetainedChanges`].
const RETAINED_CHANGES_KEY: &str = "retained";

/// A record of when an operator command was last issued or withdrawn.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ChangeStamp {
    /// The author of the command, or `None` if it was withdrawn.
    pub author: Option<Author>,
    /// The epoch number of the change. If this node was the sole voter, it is the epoch in which the change was made.
    /// Otherwise it is the last epoch that this node shared with another voter.
    pub epoch: u64,
    /// The wall-clock time of the change, in milliseconds since 1970. It is used only to order changes that two nodes
    /// made independently.
    pub wall_ms: u64,
    /// True if the change comes from an abandoned epoch, and has not been compared with the present one yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unmerged: bool,
}

/// One node's records of when operator commands and the configuration last changed. Peers exchange these records, so
/// that a merge can distinguish a withdrawn command from one that was never issued.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ChangeStamps {
    #[serde(serialize_with = "serialize_pairs", deserialize_with = "deserialize_pairs")]
    pub(crate) commands: BTreeMap<PersistentCommand, ChangeStamp>,
    /// The last epoch in which this node changed the configuration as the sole voter, or zero.
    #[serde(rename = "configured_in")]
    pub(crate) config_change_epoch: u64,
}

impl ChangeStamps {
    /// Returns true if the stamps contain nothing that a peer needs.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.config_change_epoch == 0
    }
}

// JSON allows only strings as the keys of a map.
fn serialize_pairs<S: Serializer>(
    map: &BTreeMap<PersistentCommand, ChangeStamp>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(map)
}

fn deserialize_pairs<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<PersistentCommand, ChangeStamp>, D::Error> {
    Vec::deserialize(deserializer).map(BTreeMap::from_iter)
}

/// The configuration of an abandoned epoch. The resources themselves are in the node's files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct AbandonedConfig {
    pub wire_version: u8,
    pub nodes: Vec<NodeName>,
    pub digest: u64,
    pub versions: Versions,
    #[serde(rename = "written")]
    pub crm_file: Option<CrmFile>,
}

/// The operator changes that a node tracks for a later merge: its change stamps, and the configuration of an abandoned
/// epoch that has not been merged yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RetainedChanges {
    pub stamps: ChangeStamps,
    /// The number of the last epoch in which this node saw an entry decided together with another voter.
    #[serde(rename = "shared")]
    pub last_shared_epoch: u64,
    /// The digest of the resources and the id of the installed version, as last observed.
    #[serde(rename = "configuration")]
    config_fingerprint: Option<(u64, Option<u64>)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned: Option<AbandonedConfig>,
}

fn config_fingerprint(state: &ClusterState) -> Option<(u64, Option<u64>)> {
    (!state.node_order.is_empty()).then(|| (state.digest, state.versions.latest_installed().map(|version| version.id)))
}

impl RetainedChanges {
    /// Derives the change stamps from the cluster state at the start of the epoch, for a node that has no stored
    /// stamps.
    fn from_base(base: &ClusterState) -> RetainedChanges {
        let unstamped = |(command, author)| (command, ChangeStamp { author: Some(author), ..ChangeStamp::default() });
        RetainedChanges {
            stamps: ChangeStamps {
                commands: base.persistent_commands().into_iter().map(unstamped).collect(),
                config_change_epoch: 0,
            },
            last_shared_epoch: base.ancestors.first().map_or(0, |parent| parent.number),
            config_fingerprint: config_fingerprint(base),
            abandoned: None,
        }
    }

    /// Stamps the operator commands that were issued or withdrawn since the last call. Returns true if there were any.
    fn stamp_commands(&mut self, state: &ClusterState, epoch: u64, wall_ms: u64) -> bool {
        let (in_force, stamps) = (state.persistent_commands(), &mut self.stamps.commands);
        let is_in_force = |command: &PersistentCommand| stamps.get(command).is_some_and(|stamp| stamp.author.is_some());
        let issued = in_force.keys().filter(|command| !is_in_force(command));
        let withdrawn = stamps.keys().filter(|command| is_in_force(command) && !in_force.contains_key(command));
        let is_merged = |command: &&PersistentCommand| stamps.get(command).is_none_or(|stamp| !stamp.is_unmerged);
        let changed: Vec<PersistentCommand> = issued.chain(withdrawn).filter(is_merged).cloned().collect();

        for command in &changed {
            let stamp = stamps.entry(command.clone()).or_default();
            // Keep the time increasing. Even if the clock was set back, a change must be newer than the change that it
            // replaces.
            let wall_ms = wall_ms.max(stamp.wall_ms.saturating_add(1));
            *stamp = ChangeStamp { author: in_force.get(command).cloned(), epoch, wall_ms, is_unmerged: false };
        }
        !changed.is_empty()
    }

    /// Forgets the commands for nodes and resources that were removed. This does not count as a withdrawal, and it
    /// bounds the number of stamps.
    fn prune_stamps(&mut self, state: &ClusterState) {
        let is_configured = state.configured_command_filter();
        self.stamps.commands.retain(|command, stamp| stamp.is_unmerged || is_configured(command));
    }
}

impl ReplicatedLog {
    /// Loads the retained operator changes from their durable note after a restart.
    pub(crate) fn load_retained_changes(&mut self) {
        let stored: Option<RetainedChanges> = self.read_json_note(RETAINED_CHANGES_KEY);
        self.retained = match (stored, &self.durable.epoch) {
            // Use the stored note unless the node has neither an epoch nor an abandoned configuration. In that case, an
            // older release has run since the note was written, and the note is outdated.
            (Some(stored), epoch) if epoch.is_some() || stored.abandoned.is_some() => stored,
            (_, Some(epoch)) => RetainedChanges::from_base(&epoch.base_state),
            (_, None) => RetainedChanges::default(),
        };
        // The log may contain changes that were applied after the note was last written.
        self.update_stamps(0);
    }

    /// Adds the retained operator changes to the pending disk write, if they have been modified.
    pub(crate) fn store_retained_changes(&mut self) {
        if std::mem::take(&mut self.is_retained_dirty) {
            self.set_json_note(RETAINED_CHANGES_KEY, Some(self.retained.clone()));
        }
    }

    /// Stamps the operator changes that were applied since the last call. `wall_ms` is the time in milliseconds since
    /// 1970.
    ///
    /// Returns true if the stamps must be written to disk at once, because this node is the sole voter and no other
    /// node knows of the change. Otherwise they are stored with the next write.
    pub fn stamp_changes(&mut self, wall_ms: u64) -> bool {
        let is_urgent = self.update_stamps(wall_ms) && self.is_sole_voter();
        if is_urgent {
            self.store_retained_changes();
        }
        is_urgent
    }

    /// Stamps new changes to operator commands and to the configuration. Returns true if the stamps must be stored.
    pub(crate) fn update_stamps(&mut self, wall_ms: u64) -> bool {
        let (is_sole, has_note) = (self.is_sole_voter(), self.note(RETAINED_CHANGES_KEY).is_some());
        let Some(state) = self.cluster_state.as_ref().filter(|state| !state.node_order.is_empty()) else {
            return false;
        };
        let retained = &mut self.retained;
        let (is_merged, shared_before) = (retained.abandoned.is_none(), retained.last_shared_epoch);
        // Only a decided entry proves that another voter has received the snapshot with which the epoch began.
        if is_merged && state.voters.len() > 1 && self.applied_count > 0 {
            retained.last_shared_epoch = state.epoch.number;
        }

        let epoch = if is_sole { state.epoch.number } else { retained.last_shared_epoch };
        let has_commands = retained.stamp_commands(state, epoch, wall_ms);
        let configuration = config_fingerprint(state);
        let before = if is_merged { std::mem::replace(&mut retained.config_fingerprint, configuration) } else { None };
        let is_reconfigured = before.is_some() && before != configuration;
        if is_reconfigured && is_sole {
            retained.stamps.config_change_epoch = epoch;
        }
        if is_reconfigured || has_commands {
            retained.prune_stamps(state);
        }

        // Avoid disk writes while there are no stamps. Until then, everything can be derived from the cluster state at
        // the start of the epoch.
        let has_changed = has_commands || is_reconfigured || retained.last_shared_epoch != shared_before;
        let needs_store = has_changed && (has_note || !retained.stamps.is_empty());
        self.is_retained_dirty |= needs_store;
        needs_store
    }

    /// Retains the changes of the epoch that is about to be abandoned.
    pub(crate) fn retain_changes(&mut self) {
        self.update_stamps(0);
        let Some(state) = self.cluster_state.as_ref().filter(|state| !state.node_order.is_empty()) else { return };

        self.retained.stamps.commands.values_mut().for_each(|stamp| stamp.is_unmerged = true);
        self.retained.abandoned.get_or_insert_with(|| AbandonedConfig {
            wire_version: state.wire_version,
            nodes: state.node_order.clone(),
            digest: state.digest,
            versions: state.versions.clone(),
            crm_file: state.crm_file.clone(),
        });
        self.is_retained_dirty = true;
    }

    /// Forgets all retained changes, because they come from an outdated copy of the disk.
    pub fn discard_retained_changes(&mut self) {
        (self.retained, self.is_retained_dirty) = (RetainedChanges::default(), false);
        self.set_json_note::<RetainedChanges>(RETAINED_CHANGES_KEY, None);
    }

    /// Completes a merge. If a retained command differs from the cluster state, its stamp is updated to match the
    /// cluster state.
    pub fn finish_merge(&mut self, wall_ms: u64) {
        let Some(state) = &self.cluster_state else { return };
        let (retained, in_force) = (&mut self.retained, state.persistent_commands());
        let Some(abandoned) = retained.abandoned.take() else { return };

        for (command, stamp) in &mut retained.stamps.commands {
            if std::mem::take(&mut stamp.is_unmerged) && stamp.author.is_some() != in_force.contains_key(command) {
                (stamp.author, stamp.epoch) = (in_force.get(command).cloned(), retained.last_shared_epoch);
            }
        }

        if abandoned.digest != state.digest {
            retained.stamps.config_change_epoch = retained.stamps.config_change_epoch.min(retained.last_shared_epoch);
        }

        retained.config_fingerprint = config_fingerprint(state);
        retained.prune_stamps(state);
        self.update_stamps(wall_ms);
        // If a crash comes before the next write, the merge is repeated and finds nothing to do.
        self.is_retained_dirty = true;
    }

    /// Returns true while changes of an abandoned epoch are waiting to be merged.
    pub fn has_unmerged_changes(&self) -> bool {
        self.retained.abandoned.is_some()
    }

    /// Returns the wire version of the abandoned epoch, until it has been merged.
    pub fn retained_wire_version(&self) -> Option<u8> {
        self.retained.abandoned.as_ref().map(|abandoned| abandoned.wire_version)
    }

    /// Returns this node's change stamps, which are sent to its peers for merging.
    pub fn stamps(&self) -> &ChangeStamps {
        &self.retained.stamps
    }

    /// Copies the wire version and the configuration history of the abandoned epoch into the initial cluster state of a
    /// new epoch.
    ///
    /// The list of ancestors is not copied. Otherwise, a peer that is still in the abandoned epoch would consider the
    /// new epoch its successor, and give up its own state without comparing the two.
    pub(crate) fn inherit_from_abandoned(&self, first: ClusterState) -> ClusterState {
        let Some(AbandonedConfig { wire_version, versions, crm_file, .. }) = self.retained.abandoned.clone() else {
            return first;
        };
        // A verification refers to log indexes and members of the abandoned epoch.
        let versions = Versions { verification: None, last_revert: None, ..versions };
        ClusterState { wire_version: wire_version.max(first.wire_version), versions, crm_file, ..first }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LocalFiles, LogParams};
    use hearth_cib::{Entry, RequestId};
    use hearth_types::{Incarnation, NodeIdentity, PermitKind, ResourceModel};

    /// Harm: after an upgrade, a node that boots alone has lost the commands and versions that it had retained.
    #[test]
    fn the_stored_note_is_merged_into_a_new_epoch() {
        let stored = include_str!("../tests/stored/retained.json").trim_end();
        let (local, identity, incarnation) = (NodeName::new("a"), NodeIdentity(1), Incarnation(1));
        let (nodes, retry_interval) = (vec![local.clone(), NodeName::new("b")], std::time::Duration::from_secs(1));
        let params = LogParams {
            local: local.clone(),
            fresh_identity: identity,
            nodes: nodes.clone(),
            digest: 1,
            retry_interval,
            seed: 1,
        };
        let mut log = ReplicatedLog::restore(params, None, &[]).unwrap();
        log.set_note(RETAINED_CHANGES_KEY, stored);
        log.load_retained_changes();
        assert_eq!(serde_json::to_string(&log.retained).unwrap(), stored);

        let entry = Entry::Configure { model: ResourceModel::default(), digest: 77, nodes };
        let admit = Entry::Admit { node: local.clone(), identity, incarnation };
        log.force_epoch(PermitKind::Unfenced, incarnation, vec![entry.clone(), admit]);
        let versions = &log.cluster_state().unwrap().versions;
        assert!(
            versions.history[0].is_superseded()
                && versions.latest_installed().is_some_and(|version| version.number == 5)
        );
        let mut requests = (1..).map(|number| RequestId { origin: local.clone(), incarnation, number });
        let merge = log.plan_merge(&[], &LocalFiles { digest: 77, entry }, &mut || requests.next().unwrap());
        assert_eq!(merge.restored_changes, ["maintenance on b", "node drain b"]);
        assert_eq!(merge.dropped_commands, ["resource stop billing"]);
    }
}
