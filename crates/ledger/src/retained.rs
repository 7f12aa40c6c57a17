//! The operators' changes that a node retains when it abandons an epoch (R-LEDGER-10). `merge.rs` brings them into the
//! next epoch.
//!
//! The cluster state shows which commands are in force, but not which were withdrawn, or when. Each node therefore
//! stamps every change that it observes. Epoch numbers rise along every history, so a stamp above the last epoch that
//! the node has shared with another voter marks a change that no peer can know.
//!
//! This module does not touch membership, assignments or flags, so it cannot allow two owners.

use crate::ReplicatedLog;
use hearth_cib::{Author, ClusterState, Command, CrmFile, Versions};
use hearth_types::NodeName;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;

/// The key of the durable note that stores [`Retained`].
const RETAINED: &str = "retained";

/// The latest change of one command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// The author of the command, or `None` if it was withdrawn.
    pub author: Option<Author>,
    /// The number of the epoch if this node was its sole voter, and otherwise that of the last shared epoch.
    pub epoch: u64,
    /// Milliseconds since 1970. They order only changes that two nodes made without knowing of each other.
    pub wall_ms: u64,
    /// True if the change comes from an abandoned epoch, and has not been compared with the present one yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unmerged: bool,
}

/// The stamps of one node. Peers exchange them, so that a merge can tell a withdrawn command from one that was never given.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stamps {
    #[serde(serialize_with = "serialize_pairs", deserialize_with = "deserialize_pairs")]
    pub(crate) commands: BTreeMap<Command, Stamp>,
    /// The last epoch in which this node changed the configuration as the sole voter, or zero.
    pub(crate) configured_in: u64,
}

impl Stamps {
    /// Returns true if the stamps contain nothing that a peer needs.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.configured_in == 0
    }
}

// JSON allows only strings as the keys of a map.
fn serialize_pairs<S: Serializer>(map: &BTreeMap<Command, Stamp>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(map)
}

fn deserialize_pairs<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<Command, Stamp>, D::Error> {
    Vec::deserialize(deserializer).map(BTreeMap::from_iter)
}

/// The configuration of an abandoned epoch. The resources themselves are in the node's files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Abandoned {
    pub wire_version: u8,
    pub nodes: Vec<NodeName>,
    pub digest: u64,
    pub versions: Versions,
    pub written: Option<CrmFile>,
}

/// The stamps, and the configuration of an abandoned epoch until it has been merged.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Retained {
    pub stamps: Stamps,
    /// The number of the last epoch in which this node saw an entry decided together with another voter.
    pub shared: u64,
    /// The digest of the resources and the id of the installed version, as last observed.
    configuration: Option<(u64, Option<u64>)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned: Option<Abandoned>,
}

fn configuration_of(state: &ClusterState) -> Option<(u64, Option<u64>)> {
    (!state.node_order.is_empty()).then(|| (state.digest, state.versions.installed().map(|version| version.id)))
}

impl Retained {
    /// Returns the stamps of a node that has none stored, as of the beginning of its epoch.
    fn from_base(base: &ClusterState) -> Retained {
        let unstamped = |(command, author)| (command, Stamp { author: Some(author), ..Stamp::default() });
        Retained {
            stamps: Stamps { commands: base.commands().into_iter().map(unstamped).collect(), configured_in: 0 },
            shared: base.ancestors.first().map_or(0, |parent| parent.number),
            configuration: configuration_of(base),
            abandoned: None,
        }
    }

    /// Stamps the commands that were given or withdrawn since the last call. Returns true if there were any.
    fn stamp_commands(&mut self, state: &ClusterState, epoch: u64, wall_ms: u64) -> bool {
        let (in_force, stamps) = (state.commands(), &mut self.stamps.commands);
        let is_in_force = |command: &Command| stamps.get(command).is_some_and(|stamp| stamp.author.is_some());
        let given = in_force.keys().filter(|command| !is_in_force(command));
        let withdrawn = stamps.keys().filter(|command| is_in_force(command) && !in_force.contains_key(command));
        let is_merged = |command: &&Command| stamps.get(command).is_none_or(|stamp| !stamp.is_unmerged);
        let changed: Vec<Command> = given.chain(withdrawn).filter(is_merged).cloned().collect();

        for command in &changed {
            let stamp = stamps.entry(command.clone()).or_default();
            // A clock that was set back must not put a change before the one that it replaces.
            let wall_ms = wall_ms.max(stamp.wall_ms.saturating_add(1));
            *stamp = Stamp { author: in_force.get(command).cloned(), epoch, wall_ms, is_unmerged: false };
        }
        !changed.is_empty()
    }

    /// Forgets the commands for nodes and resources that were removed. This does not count as a withdrawal, and it
    /// bounds the number of stamps.
    fn prune(&mut self, state: &ClusterState) {
        let is_configured = state.command_filter();
        self.stamps.commands.retain(|command, stamp| stamp.is_unmerged || is_configured(command));
    }
}

impl ReplicatedLog {
    /// Reads the note after a restart.
    pub(crate) fn load_retained(&mut self) {
        let stored: Option<Retained> = self.value(RETAINED);
        self.retained = match (stored, &self.durable.epoch) {
            // Without an epoch and without `abandoned`, an older release has run since the note was written.
            (Some(stored), epoch) if epoch.is_some() || stored.abandoned.is_some() => stored,
            (_, Some(epoch)) => Retained::from_base(&epoch.base),
            (_, None) => Retained::default(),
        };
        // The log may be ahead of the note.
        self.stamp(0);
    }

    /// Adds the note to the write that is being prepared, if it has changed.
    pub(crate) fn store_retained(&mut self) {
        if std::mem::take(&mut self.is_retained_unstored) {
            self.set_value(RETAINED, Some(self.retained.clone()));
        }
    }

    /// Stamps the changes that were applied since the last call. `wall_ms` is the time in milliseconds since 1970.
    ///
    /// Returns true if that needs a write of its own, because no other node knows the change. Other stamps wait for the next write.
    pub fn stamp_changes(&mut self, wall_ms: u64) -> bool {
        let is_urgent = self.stamp(wall_ms) && self.is_sole_voter();
        if is_urgent {
            self.store_retained();
        }
        is_urgent
    }

    /// Stamps new changes. Returns true if the result has to be stored.
    pub(crate) fn stamp(&mut self, wall_ms: u64) -> bool {
        let (is_sole, has_note) = (self.is_sole_voter(), self.note(RETAINED).is_some());
        let Some(state) = self.cluster_state.as_ref().filter(|state| !state.node_order.is_empty()) else {
            return false;
        };
        let retained = &mut self.retained;
        let (is_merged, shared_before) = (retained.abandoned.is_none(), retained.shared);
        // Only a decided entry proves that another voter has received the snapshot with which the epoch began.
        if is_merged && state.voters.len() > 1 && self.applied > 0 {
            retained.shared = state.epoch.number;
        }

        let epoch = if is_sole { state.epoch.number } else { retained.shared };
        let has_commands = retained.stamp_commands(state, epoch, wall_ms);
        let configuration = configuration_of(state);
        let before = if is_merged { std::mem::replace(&mut retained.configuration, configuration) } else { None };
        let is_reconfigured = before.is_some() && before != configuration;
        if is_reconfigured && is_sole {
            retained.stamps.configured_in = epoch;
        }
        if is_reconfigured || has_commands {
            retained.prune(state);
        }

        // Until there is a stamp, `Retained::from_base` restores everything, and the cluster is spared the writes.
        let has_changed = has_commands || is_reconfigured || retained.shared != shared_before;
        let needs_store = has_changed && (has_note || !retained.stamps.is_empty());
        self.is_retained_unstored |= needs_store;
        needs_store
    }

    /// Retains the changes of the epoch that is about to be abandoned.
    pub(crate) fn retain_changes(&mut self) {
        self.stamp(0);
        let Some(state) = self.cluster_state.as_ref().filter(|state| !state.node_order.is_empty()) else { return };

        self.retained.stamps.commands.values_mut().for_each(|stamp| stamp.is_unmerged = true);
        self.retained.abandoned.get_or_insert_with(|| Abandoned {
            wire_version: state.wire_version,
            nodes: state.node_order.clone(),
            digest: state.digest,
            versions: state.versions.clone(),
            written: state.crm_file.clone(),
        });
        self.is_retained_unstored = true;
    }

    /// Forgets all retained changes, because they come from an outdated copy of the disk or cannot be used by this daemon.
    pub fn discard_retained(&mut self) {
        (self.retained, self.is_retained_unstored) = (Retained::default(), false);
        self.set_value::<Retained>(RETAINED, None);
    }

    /// Ends a merge. Where the cluster state differs from a retained command, the cluster state is right from now on.
    pub fn finish_merge(&mut self, wall_ms: u64) {
        let Some(state) = &self.cluster_state else { return };
        let (retained, in_force) = (&mut self.retained, state.commands());
        let Some(abandoned) = retained.abandoned.take() else { return };

        for (command, stamp) in &mut retained.stamps.commands {
            if std::mem::take(&mut stamp.is_unmerged) && stamp.author.is_some() != in_force.contains_key(command) {
                (stamp.author, stamp.epoch) = (in_force.get(command).cloned(), retained.shared);
            }
        }

        if abandoned.digest != state.digest {
            retained.stamps.configured_in = retained.stamps.configured_in.min(retained.shared);
        }

        retained.configuration = configuration_of(state);
        retained.prune(state);
        self.stamp(wall_ms);
        // If a crash comes before the next write, the merge is repeated and finds nothing to do.
        self.is_retained_unstored = true;
    }

    /// Returns true while changes of an abandoned epoch are waiting to be merged.
    pub fn has_unmerged(&self) -> bool {
        self.retained.abandoned.is_some()
    }

    /// Returns the wire version of the abandoned epoch, until it has been merged.
    pub fn retained_wire_version(&self) -> Option<u8> {
        self.retained.abandoned.as_ref().map(|abandoned| abandoned.wire_version)
    }

    /// Returns this node's stamps, for its peers.
    pub fn stamps(&self) -> &Stamps {
        &self.retained.stamps
    }

    /// Gives the first state of a new epoch the wire version and the configuration history of the abandoned one.
    ///
    /// The lineage is not inherited: a peer that has continued in the abandoned epoch would yield to it without a comparison.
    pub(crate) fn inherit(&self, first: ClusterState) -> ClusterState {
        let Some(Abandoned { wire_version, versions, written: crm_file, .. }) = self.retained.abandoned.clone() else {
            return first;
        };
        // A verification refers to log indexes and members of the abandoned epoch.
        let versions = Versions { verification: None, last_revert: None, ..versions };
        ClusterState { wire_version, versions, crm_file, ..first }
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
        let stored = include_str!("../../../tests/cargo/stored/retained.json").trim_end();
        let (local, identity, incarnation) = (NodeName::new("a"), NodeIdentity(1), Incarnation(1));
        let (nodes, retry) = (vec![local.clone(), NodeName::new("b")], std::time::Duration::from_secs(1));
        let params = LogParams {
            local: local.clone(),
            fresh_identity: identity,
            nodes: nodes.clone(),
            digest: 1,
            retry,
            seed: 1,
        };
        let mut log = ReplicatedLog::restore(params, None, &[]).unwrap();
        log.set_note(RETAINED, stored);
        log.load_retained();
        assert_eq!(serde_json::to_string(&log.retained).unwrap(), stored);

        let entry = Entry::Configure { model: ResourceModel::default(), digest: 77, nodes };
        let admit = Entry::Admit { node: local.clone(), identity, incarnation };
        log.force_epoch(PermitKind::Unfenced, vec![entry.clone(), admit]);
        let versions = &log.cluster_state().unwrap().versions;
        assert!(versions.list[0].is_superseded() && versions.installed().is_some_and(|version| version.number == 5));
        let mut requests = (1..).map(|number| RequestId { origin: local.clone(), incarnation, number });
        let merge = log.plan_merge(&[], &LocalFiles { digest: 77, entry }, &mut || requests.next().unwrap()).unwrap();
        assert_eq!(merge.restored, ["maintenance on b", "node standby b"]);
        assert_eq!(merge.dropped, ["resource stop billing"]);
    }
}
