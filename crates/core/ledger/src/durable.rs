//! The state that survives a restart of the daemon: a state file, and the journal lines written after it.

use crate::founding::AcceptorState;
use crate::storage::{EpochLog, JournalLine, collect_lost_nodes};
use hearth_cib::{ClusterState, MAX_ANCESTORS, Voter};
use hearth_types::{EpochName, MembershipGeneration, NodeIdentity, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// All persistent state of one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DurableState {
    /// The format version of the state file.
    pub format: u32,
    /// The name of the node that the identity belongs to (R-JOIN-5).
    pub name: NodeName,
    /// The persistent identity under which this node votes.
    pub identity: NodeIdentity,
    /// The number of writes that other nodes may depend on, including this one (see `rollback.rs`).
    #[serde(rename = "mark")]
    pub write_counter: u64,
    /// The highest epoch number that this node has ever seen.
    #[serde(rename = "number_seen")]
    pub highest_epoch_number: u64,
    /// The epochs that this node has abandoned, oldest first, at most [`MAX_ABANDONED_EPOCHS`]. The node has forgotten
    /// the entries that it accepted in them, so it must never vote in them again.
    #[serde(rename = "given_up")]
    pub abandoned_epochs: Vec<EpochName>,
    /// The Paxos promises and acceptances that this node has made while founding the first epoch.
    #[serde(rename = "consent")]
    pub acceptor_state: AcceptorState,
    /// The epoch that this node is in.
    pub epoch: Option<EpochState>,
    /// A cluster state received with an invitation to become a voter. It grants no lease or vote.
    #[serde(rename = "stored")]
    pub staged_state: Option<ClusterState>,
    /// For each node, the newest membership generation that a `lost` entry has revoked. An entry counts as soon as this
    /// voter has accepted it, even if it is not decided. The voter never again acknowledges heartbeats of that
    /// generation or an older one (R-LEASE-3).
    pub revoked: BTreeMap<NodeName, MembershipGeneration>,
    /// The durable key-value notes that the node keeps beside the log. `notes.rs` defines their keys and types.
    pub notes: BTreeMap<String, String>,
}

/// The persistent state of one epoch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct EpochState {
    /// The cluster state at the start of the epoch, which includes its name and voters.
    #[serde(rename = "base")]
    pub base_state: ClusterState,
    /// The entries accepted since the start of the epoch.
    pub log: EpochLog,
}

/// The name and voters of the next epoch, stored as the metadata of a stop-sign.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct NextEpoch {
    pub epoch: EpochName,
    pub voters: Vec<Voter>,
}

/// The maximum number of abandoned epochs that a node remembers, including their ancestors.
const MAX_ABANDONED_EPOCHS: usize = 4 * MAX_ANCESTORS;

/// The current format version of the state file.
pub(crate) const STATE_FILE_FORMAT: u32 = 1;

/// The reason why the stored state cannot be used. Journal lines are numbered from 1.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The state file cannot be parsed.
    #[error("the state file: {0}")]
    MalformedState(serde_json::Error),
    /// The state file has a format version that this daemon does not know.
    #[error("the state file has format {0}, this daemon reads {STATE_FILE_FORMAT}")]
    UnknownFormat(u32),
    /// A line of the journal cannot be parsed.
    #[error("line {0} of the log: {1}")]
    MalformedLine(usize, serde_json::Error),
    /// A line of the journal changes the log of an epoch, but the state file has no epoch.
    #[error("line {0} of the log belongs to no epoch")]
    LineWithoutEpoch(usize),
    /// Another node has written the state (R-JOIN-5).
    #[error("it belongs to node {stored}, and this node is {local}: a copied disk, or a renamed machine")]
    OtherNode {
        /// The name in the state file.
        stored: NodeName,
        /// The name of this node.
        local: NodeName,
    },
}

impl DurableState {
    pub(crate) fn fresh(name: NodeName, identity: NodeIdentity) -> DurableState {
        DurableState {
            format: STATE_FILE_FORMAT,
            name,
            identity,
            write_counter: 0,
            highest_epoch_number: 0,
            abandoned_epochs: Vec::new(),
            acceptor_state: AcceptorState::default(),
            epoch: None,
            staged_state: None,
            revoked: BTreeMap::new(),
            notes: BTreeMap::new(),
        }
    }

    /// Records that this node has abandoned `epoch` and its ancestors. `lineage` lists them newest first.
    pub(crate) fn abandon_epoch(&mut self, epoch: EpochName, lineage: &[EpochName]) {
        for name in lineage.iter().rev().cloned().chain([epoch]) {
            self.abandoned_epochs.retain(|existing| *existing != name);
            self.abandoned_epochs.push(name);
        }

        let excess = self.abandoned_epochs.len().saturating_sub(MAX_ABANDONED_EPOCHS);
        self.abandoned_epochs.drain(..excess);
    }

    /// Records that this voter no longer acknowledges the membership of `node`, up to and including `generation`.
    /// Returns true if this revocation is new.
    pub(crate) fn revoke_generation(&mut self, node: &NodeName, generation: MembershipGeneration) -> bool {
        let is_newer = self.revoked.get(node).is_none_or(|existing| *existing < generation);
        if is_newer {
            self.revoked.insert(node.clone(), generation);
        }
        is_newer
    }

    /// Parses a state file and replays the journal lines written after it.
    pub(crate) fn read(state_file: &str, lines: &[String]) -> Result<DurableState, RestoreError> {
        let mut durable: DurableState = serde_json::from_str(state_file).map_err(RestoreError::MalformedState)?;
        if durable.format != STATE_FILE_FORMAT {
            return Err(RestoreError::UnknownFormat(durable.format));
        }

        for (number, text) in (1..).zip(lines) {
            let line: JournalLine =
                serde_json::from_str(text).map_err(|error| RestoreError::MalformedLine(number, error))?;

            // A torn write may have stored an entry without its `Revoked` lines, so derive them from the entry.
            let mut lost = Vec::new();
            line.entries().into_iter().for_each(|entry| collect_lost_nodes(entry, &mut lost));
            for (node, generation) in lost {
                durable.revoke_generation(&node, generation);
            }

            durable.write_counter = durable.write_counter.saturating_add(u64::from(line.increments_write_counter()));
            match (line, &mut durable.epoch) {
                (JournalLine::Note(key, value), _) => {
                    durable.notes.insert(key, value);
                }
                (JournalLine::Revoked(node, generation), _) => {
                    durable.revoke_generation(&node, generation);
                }
                (line, Some(epoch)) => epoch.log.replay(line),
                (_, None) => return Err(RestoreError::LineWithoutEpoch(number)),
            }
        }
        Ok(durable)
    }
}

/// Returns a state file that has the same effect as `state_file` followed by the journal `lines`.
///
/// # Errors
/// The state file or a line cannot be parsed.
pub fn apply_journal(state_file: &str, lines: &[String]) -> Result<String, RestoreError> {
    serde_json::to_string(&DurableState::read(state_file, lines)?).map_err(RestoreError::MalformedState)
}
