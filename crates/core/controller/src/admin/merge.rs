//! Proposes the operators' changes from an abandoned epoch again, once this node is a member of the next one (R-LEDGER-10).

use crate::Severity;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::Cluster;
use crate::context::{Context, ContextMut};
use crate::requests::Requests;
use hearth_cib::{ClusterState, Entry};
use hearth_ledger::{ChangeStamps, LocalFiles, MergePlan};
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A merge that has been submitted to the DC.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct MergeProposal {
    merge: MergePlan,
    /// The time at which the merge will be submitted again. `None` while there is no DC to submit it to.
    repeat_at: Option<Timestamp>,
    is_applied: bool,
}

/// The progress of this node's merge.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MergeState {
    /// The latest change stamps of each peer, which order conflicting operator commands. A peer sends them before it
    /// offers its epoch.
    peer_stamps: BTreeMap<NodeName, ChangeStamps>,
    proposal: Option<MergeProposal>,
}

impl MergeState {
    /// Returns true while a merge is waiting to be decided. The node withholds its `Probed` entry meanwhile, so that
    /// the DC assigns it no resource that the merged commands would forbid.
    pub(crate) fn is_merging(&self) -> bool {
        self.proposal.is_some()
    }

    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.proposal.as_ref()?.repeat_at
    }

    pub(crate) fn store_peer_stamps(&mut self, peer: &NodeName, stamps: ChangeStamps) {
        self.peer_stamps.insert(peer.clone(), stamps);
    }

    pub(crate) fn forget_peer(&mut self, peer: &NodeName) {
        self.peer_stamps.remove(peer);
    }

    /// Handles an entry that the cluster state has accepted. The DC may have appended assignments to a merge.
    pub(crate) fn on_applied(&mut self, entry: &Entry) {
        if let Some(proposal) =
            self.proposal.as_mut().filter(|proposal| entry.flatten_batch().starts_with(&proposal.merge.entries))
        {
            proposal.is_applied = true;
        }
    }

    /// Plans, submits or completes the merge. Returns true if a submitted merge has just ended.
    pub(crate) fn advance_merge(
        &mut self,
        cx: &mut ContextMut<'_>,
        agreement: &mut Agreement,
        requests: &mut Requests,
    ) -> bool {
        let now = cx.now;
        let was_merging = self.is_merging();
        let is_member = |state: &&ClusterState| {
            let node = state.nodes.get(cx.cluster.local());
            state.is_admitted(cx.cluster.local())
                && node.is_some_and(|node| node.incarnation == cx.cluster.incarnation())
        };
        let Some(state) =
            cx.cluster.cluster_state().filter(|_| cx.cluster.replica().has_unmerged_changes()).filter(is_member)
        else {
            self.proposal = None;
            return was_merging;
        };

        let is_due = |proposal: &MergeProposal| !proposal.is_applied && proposal.repeat_at.is_none_or(|at| at <= now);
        // Drop the proposal if the cluster state would reject it. Another change has then superseded it, or a snapshot
        // already contains it.
        self.proposal.take_if(|proposal| {
            is_due(proposal) && state.clone().apply(state.applied.next(), &proposal.batch()).is_err()
        });
        if self.proposal.is_none() {
            self.plan_merge(cx.cluster, requests);
        }

        if let Some(proposal) = self.proposal.take_if(|proposal| proposal.is_applied) {
            report_merge(&proposal.merge, &mut cx.shared());
            let wall_ms = cx.cluster.wall_ms(now).unwrap_or(0);
            cx.cluster.replica_mut().finish_merge(wall_ms);
        } else if let Some(proposal) = self.proposal.as_mut().filter(|proposal| is_due(proposal)) {
            let is_sent = agreement.submit_entries(cx.cluster, vec![proposal.batch()]);
            proposal.repeat_at = is_sent.then(|| now + agreement.dc_retry_interval(cx.cluster, RETRY_INTERVAL));
        }
        was_merging && !self.is_merging()
    }

    fn plan_merge(&mut self, cluster: &Cluster, requests: &mut Requests) {
        let peers: Vec<&ChangeStamps> = self.peer_stamps.values().collect();
        let files = LocalFiles { digest: cluster.digest().1, entry: cluster.configuration_with_agreed_nodes() };
        let merge = cluster.replica().plan_merge(&peers, &files, &mut || requests.next_request(cluster));
        self.proposal = Some(MergeProposal { is_applied: merge.entries.is_empty(), merge, repeat_at: None });
    }
}

impl MergeProposal {
    fn batch(&self) -> Entry {
        Entry::Batch(self.merge.entries.clone())
    }
}

fn report_merge(merge: &MergePlan, cx: &mut Context<'_>) {
    let local = cx.cluster.local();
    if !merge.restored_changes.is_empty() {
        let text =
            format!("Restored from the earlier cluster state of {local}: {}.", merge.restored_changes.join("; "));
        cx.note(Severity::Info, "changes-merged", local.clone(), text);
    }
    if !merge.dropped_commands.is_empty() {
        let text = format!(
            "These commands were given while {local} was running alone, and are no longer in force because the other side has \
             a later command or does not have the resource: {}.",
            merge.dropped_commands.join("; ")
        );
        cx.note(Severity::Error, "requests-lost", local.clone(), text);
    }
    if merge.has_conflict {
        let text = format!(
            "The configuration was changed on both sides while the nodes were apart, and the change on {local} is not in \
             force. {}",
            cx.cluster
                .cluster_state()
                .and_then(superseded_version_remedy)
                .unwrap_or_else(|| "Repeat it if you still need it.".to_owned())
        );
        cx.note(Severity::Error, "change-set-aside", local.clone(), text);
    }
}

fn superseded_version_remedy(state: &ClusterState) -> Option<String> {
    let number = state.versions.latest_superseded()?.number;
    Some(format!("`hearth history {number}` shows it, and `hearth rollback {number}` puts it into force instead."))
}

/// Returns the status note about a configuration version that lost a conflict in a merge. The note disappears when the
/// next version is applied.
pub(crate) fn conflict_note(state: &ClusterState) -> Option<String> {
    let node = &state.versions.latest_superseded()?.node;
    let remedy = superseded_version_remedy(state)?;
    Some(format!("A configuration change on {node} conflicted with one on another node, and is not in force. {remedy}"))
}
