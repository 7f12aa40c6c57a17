//! Proposes the operators' changes from an abandoned epoch again, once this node is a member of the next one (R-LEDGER-10).

use crate::Severity;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::requests::Requests;
use hearth_cib::{ClusterState, Entry};
use hearth_ledger::{LocalFiles, Merge, NeedsWireVersion, Stamps};
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A merge that has been submitted to the DC.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Proposal {
    merge: Merge,
    /// When it will be submitted again. `None` while there is no DC to submit it to.
    repeat_at: Option<Timestamp>,
    is_applied: bool,
}

/// The progress of this node's merge.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Merger {
    /// The latest stamps of each peer. A peer sends them before it offers its epoch.
    peers: BTreeMap<NodeName, Stamps>,
    proposal: Option<Proposal>,
    /// The protocol version that the last attempt needed.
    #[serde(rename = "needs_wire")]
    required_version: u8,
}

impl Merger {
    /// Returns true while a merge is waiting to be decided. The node then withholds its `Probed` entry, so that it is assigned
    /// nothing that the merge will forbid.
    pub(crate) fn is_merging(&self) -> bool {
        self.proposal.is_some()
    }

    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.proposal.as_ref()?.repeat_at
    }

    pub(crate) fn store_stamps(&mut self, peer: &NodeName, stamps: Stamps) {
        self.peers.insert(peer.clone(), stamps);
    }

    pub(crate) fn forget_peer(&mut self, peer: &NodeName) {
        self.peers.remove(peer);
    }

    /// Handles an entry that the cluster state has accepted.
    pub(crate) fn on_applied(&mut self, entry: &Entry) {
        if let Some(proposal) = self.proposal.as_mut().filter(|proposal| proposal.merge.entries == entry.parts()) {
            proposal.is_applied = true;
        }
    }

    /// Plans, submits or completes the merge. Returns true if a submitted merge has just ended.
    pub(crate) fn advance(
        &mut self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        requests: &mut Requests,
        fx: &mut Effects,
        now: Timestamp,
    ) -> bool {
        let was_merging = self.is_merging();
        let is_member = |state: &&ClusterState| {
            let node = state.nodes.get(cluster.local());
            state.is_admitted(cluster.local()) && node.is_some_and(|node| node.incarnation == cluster.incarnation())
        };
        let Some(state) = cluster.cluster_state().filter(|_| cluster.replica().has_unmerged()).filter(is_member) else {
            self.proposal = None;
            return was_merging;
        };

        let is_due = |proposal: &Proposal| !proposal.is_applied && proposal.repeat_at.is_none_or(|at| at <= now);
        // A batch that is rejected was overtaken by another change, or has arrived in a snapshot.
        self.proposal.take_if(|proposal| {
            is_due(proposal) && state.clone().apply(state.applied.next(), &proposal.batch()).is_err()
        });
        if self.proposal.is_none() && state.wire_version >= self.required_version {
            self.plan(cluster, requests);
        }

        if let Some(proposal) = self.proposal.take_if(|proposal| proposal.is_applied) {
            report(&proposal.merge, cluster, fx, now);
            let wall_ms = cluster.wall_ms(now).unwrap_or(0);
            cluster.replica_mut().finish_merge(wall_ms);
            self.required_version = 0;
        } else if let Some(proposal) = self.proposal.as_mut().filter(|proposal| is_due(proposal)) {
            let is_sent = agreement.submit(cluster, vec![proposal.batch()]);
            proposal.repeat_at = is_sent.then(|| now + agreement.dc_retry_interval(cluster, RETRY_INTERVAL));
        }
        was_merging && !self.is_merging()
    }

    fn plan(&mut self, cluster: &Cluster, requests: &mut Requests) {
        let peers: Vec<&Stamps> = self.peers.values().collect();
        let files = LocalFiles { digest: cluster.digest().1, entry: cluster.configuration_with_agreed_nodes() };
        match cluster.replica().plan_merge(&peers, &files, &mut || requests.next_request(cluster)) {
            Ok(merge) => {
                self.proposal = Some(Proposal { is_applied: merge.entries.is_empty(), merge, repeat_at: None })
            }
            Err(NeedsWireVersion(version)) => self.required_version = version,
        }
    }
}

impl Proposal {
    fn batch(&self) -> Entry {
        Entry::Batch(self.merge.entries.clone())
    }
}

fn report(merge: &Merge, cluster: &Cluster, fx: &mut Effects, now: Timestamp) {
    let local = cluster.local();
    if !merge.restored.is_empty() {
        let text = format!("Restored from the earlier cluster state of {local}: {}.", merge.restored.join("; "));
        fx.events.note(now, Severity::Info, "changes-merged", local.clone(), text);
    }
    if !merge.dropped.is_empty() {
        let text = format!(
            "These commands were given while {local} was running alone, and are no longer in force because the other side has \
             a later command or does not have the resource: {}.",
            merge.dropped.join("; ")
        );
        fx.events.note(now, Severity::Error, "requests-lost", local.clone(), text);
    }
    if merge.has_conflict {
        let text = format!(
            "The configuration was changed on both sides while the nodes were apart, and the change on {local} is not in \
             force. {}",
            cluster
                .cluster_state()
                .and_then(set_aside_remedy)
                .unwrap_or_else(|| "Repeat it if you still need it.".to_owned())
        );
        fx.events.note(now, Severity::Error, "change-set-aside", local.clone(), text);
    }
}

fn set_aside_remedy(state: &ClusterState) -> Option<String> {
    let number = state.versions.latest_superseded()?.number;
    Some(format!("`hearth history {number}` shows it, and `hearth rollback {number}` puts it into force instead."))
}

/// Returns the status note about a version that a merge has set aside. It ends with the next version.
pub(crate) fn conflict_note(state: &ClusterState) -> Option<String> {
    let node = &state.versions.latest_superseded()?.node;
    let remedy = set_aside_remedy(state)?;
    Some(format!("A configuration change on {node} conflicted with one on another node, and is not in force. {remedy}"))
}
