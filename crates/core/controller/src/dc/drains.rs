//! Watches the drains in progress.
//!
//! Rule R-TAKE-22: A drain that was not forced is undone if a group cannot start elsewhere, and `hearth node online`
//! takes a group back whose start hangs.

use crate::Severity;
use crate::background::is_large_cluster;
use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::dc::Dc;
use crate::requests::Requests;
use crate::requests::overrides::{are_groups_up, describe_harm, groups_down, settled_plan};
use crate::resources::blocked_starts::delayed_operation;
use hearth_cib::{ClusterState, DrainGuard, Entry, NodeState, Override, RequestKind, RequestLabel};
use hearth_types::{GroupId, NodeName};

/// The next step for a drain.
enum DrainStep {
    /// Ends the drain for this reason.
    Undo(String),
    /// Moves these groups to the node, which is online again.
    TakeBack(Vec<GroupId>),
    EndWatch,
}

impl Dc {
    /// Proposes the next step for one of the drains in progress.
    pub(crate) fn follow_drains(&mut self, cx: &mut ContextMut<'_>, requests: &mut Requests) {
        let Some(state) = cx.cluster.cluster_state().filter(|state| !state.overrides.drains.is_empty()) else { return };
        let is_current = cx.cluster.state_with_pending().is_some_and(|pending| pending.applied == state.applied);
        // The planner of a large cluster pauses between its steps. The state in such a pause is not worth another plan.
        let is_planning = is_large_cluster(state) && !self.planning.is_complete();
        if !is_current || is_planning || self.drains_checked_at.replace(state.applied) == Some(state.applied) {
            return;
        }
        let mut drains = state.overrides.drains.iter();
        let step = drains.find_map(|(node, guard)| {
            Some((node.clone(), guard.clone(), self.next_step(cx.cluster, state, node, guard)?))
        });
        let Some((node, guard, step)) = step else { return };

        let request = requests.next_request(cx.cluster);
        // The entry that ends the watch repeats the node's present state.
        let (change, by) = match state.overrides.standby.get(&node) {
            Some(by) if matches!(step, DrainStep::EndWatch) => (Override::Standby(node.clone()), by.clone()),
            _ => (Override::Online(node.clone()), "hearthd".to_owned()),
        };
        let entry = match step {
            DrainStep::Undo(reason) => {
                let text = format!("Ending the drain of {node}, because {reason}.");
                cx.fx.events.record_cause(cx.now, Severity::Warning, "change-reverted", &node, text);
                Entry::Override { request, change, by, guard: Some(DrainGuard { undo_reason: Some(reason), ..guard }) }
            }
            DrainStep::TakeBack(groups) => {
                let by = RequestLabel { kind: RequestKind::Move, requester: "`hearth node online`" }.encode();
                Entry::Move { request, groups, to: Some(node), away_from: None, by }
            }
            DrainStep::EndWatch => Entry::Override { request, change, by, guard: Some(DrainGuard::default()) },
        };
        cx.cluster.propose(entry);
    }

    fn next_step(
        &self,
        cluster: &Cluster,
        state: &ClusterState,
        node: &NodeName,
        guard: &DrainGuard,
    ) -> Option<DrainStep> {
        let (is_drained, down) = (state.overrides.standby.contains_key(node), || groups_down(state, &guard.groups));
        let is_emptying = is_drained && state.resources_active_on(node).next().is_some();
        if !is_emptying && are_groups_up(state, &guard.groups) {
            return Some(DrainStep::EndWatch);
        }

        let hanging = (!is_drained).then(down).into_iter().flatten().filter(|group| {
            let is_elsewhere = state.assignments.get(&group.id).is_some_and(|assignment| assignment.node != *node);
            let is_requested = state.placements.get(&group.id).is_some_and(|placement| placement.allows_node(node));
            is_elsewhere && !is_requested && !group.is_instance() && delayed_operation(state, group).is_some()
        });
        let hanging: Vec<GroupId> = hanging.map(|group| group.id.clone()).collect();
        if !hanging.is_empty() && state.check_node_assignable(node).is_ok() {
            return Some(DrainStep::TakeBack(hanging));
        }

        let (alive, plan) = settled_plan(cluster, state, || self.live_view(cluster))?;
        let may_undo = guard.may_undo && is_drained && !(is_emptying && state.is_admitted(node));
        let harm = may_undo.then(|| describe_harm(cluster, state, &alive, &plan, &Vec::from_iter(down()))).flatten();
        // A node that is silent or still probing may yet get the groups, and fail to start them.
        let is_undecided = |(name, it): (&NodeName, &NodeState)| {
            state.is_admitted(name) && !(alive.alive.contains(name) && it.has_probed)
        };
        harm.map(DrainStep::Undo).or_else(|| (!state.nodes.iter().any(is_undecided)).then_some(DrainStep::EndWatch))
    }
}
