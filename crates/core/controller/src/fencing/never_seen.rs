//! Handles nodes that have never joined the first epoch.
//!
//! The voters may have founded that epoch after losing their state, so a node that has never joined may still be
//! running resources from an earlier epoch. If a fence device can switch the node off, the node is fenced before any
//! resource starts (R-JOIN-1, R-TAKE-3).

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::fencing::Fencing;
use hearth_cib::{ClusterState, MemberState, NodeState};
use hearth_types::NodeName;
use std::collections::BTreeMap;
use std::time::Duration;

impl Fencing {
    /// Returns the nodes that may still be running resources from an earlier epoch: they have not joined this first
    /// epoch, and nothing has been assigned in it yet.
    fn never_joined_nodes<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = &'a NodeName> {
        let is_first_epoch = |state: &&ClusterState| cluster.is_majority_mode() && is_fresh_first_epoch(state);
        let state = cluster.state_with_pending().filter(is_first_epoch);
        let waited_for = move |(name, node): &(&NodeName, &NodeState)| {
            node.member == MemberState::NeverJoined
                && !state.is_some_and(|state| state.model.is_witness(name))
                && self.fencing_confirmation(cluster, name).is_none()
        };
        state.into_iter().flat_map(|state| &state.nodes).filter(waited_for).map(|(name, _)| name)
    }

    /// Returns the nodes that have never joined and that a device can switch off.
    fn fenceable_unjoined_nodes(&self, cluster: &Cluster) -> Vec<NodeName> {
        self.never_joined_nodes(cluster).filter(|name| !cluster.fence_levels(name).is_empty()).cloned().collect()
    }

    /// Returns the nodes that have never joined but show a sign of life other than a valid heartbeat, with a
    /// description of that sign (R-MEM-6).
    pub(crate) fn unjoined_with_signs_of_life<'a>(
        &'a self,
        cluster: &'a Cluster,
    ) -> impl Iterator<Item = (NodeName, String)> + 'a {
        let sign = |name: &NodeName| Some((name.clone(), cluster.sign_of_life(cluster.last_wake_at(), name)?.text));
        self.never_joined_nodes(cluster).filter_map(sign)
    }

    /// Returns true if the first plan is waiting for `node` to join or be fenced.
    pub(crate) fn is_fenceable_unjoined(&self, cluster: &Cluster, node: &NodeName) -> bool {
        self.fenceable_unjoined_nodes(cluster).contains(node)
    }

    /// Returns true while the first plan must wait for nodes that have not joined, and fences those that have been
    /// silent for `initdead`.
    ///
    /// The wait for a node ends when it joins, is fenced, or is confirmed off by an operator. A node without a fence
    /// device is waited for only while it shows a sign of life.
    pub(crate) fn wait_for_unjoined_nodes(&mut self, cluster: &Cluster, fx: &mut Effects) -> bool {
        let showing_life: BTreeMap<NodeName, String> = self.unjoined_with_signs_of_life(cluster).collect();
        let mut unseen = self.fenceable_unjoined_nodes(cluster);
        unseen.retain(|name| !showing_life.contains_key(name));

        let (now, initdead) = (cluster.last_wake_at(), cluster.config().cluster.timing.initdead);
        let within_initdead = now < cluster.members().initdead_ends_at();
        for name in &unseen {
            let text = format!(
                "Nothing is started yet: {name} has not joined, and may still be running services from before. It will \
                 be fenced when it has been silent for initdead ({initdead:?}); if it is off, run `hearth node \
                 confirm-off {name}`."
            );
            fx.report_problem(now, Severity::Warning, "unseen", name.as_str(), text);

            // Fence a node only if the decided node list contains it. A list that is merely proposed may lose against a
            // different one that was proposed earlier.
            let decided = cluster.cluster_state().is_some_and(|state| state.nodes.contains_key(name));
            let is_off = cluster.members().peer(name).is_some_and(|peer| peer.is_reported_off);
            let is_overdue = is_off || !within_initdead;
            let is_silent = || !cluster.members().is_alive(name) && !cluster.is_alive_for_majority(name);
            if decided && is_overdue && is_silent() {
                self.require_fence(cluster, now, name, Duration::ZERO, None);
            }
        }

        for (name, sign) in &showing_life {
            fx.report_problem(
                now,
                Severity::Warning,
                "unread",
                name.as_str(),
                format!("Nothing is started yet: {sign}."),
            );
        }
        !unseen.is_empty() || !showing_life.is_empty()
    }
}

/// Returns true if the epoch has no ancestor and no permit, and has no assignments.
fn is_fresh_first_epoch(state: &ClusterState) -> bool {
    state.ancestors.is_empty() && state.permit.is_none() && state.assignments.is_empty()
}
