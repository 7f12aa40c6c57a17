//! Delays planned actions for four reasons: an order between a stop and a start, `kind=Serialize`, a lack of capacity
//! on a node, and a demotion that the replicas must wait for.
//!
//! None of these affects the placement. They only delay an entry until other pending actions have completed.

use super::Planner;
use crate::obstacles::NodeObstacles;
use crate::targets::{ALL_MEMBERS, GroupTarget, missing_predecessor};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{ActionForecast, ResourceState};
use hearth_model::graph::{Action, Edge, EdgeStrength, Graph, Vertex};
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceSpec};

/// An instance that the plan is going to start or stop.
struct PendingAction<'a> {
    group: &'a GroupSpec,
    spec: &'a ResourceSpec,
    node: &'a NodeName,
}

impl PendingAction<'_> {
    fn reason(&self, action: Action) -> String {
        let verb = if action == Action::Start { "start" } else { "stop" };
        format!("{} must {verb} on {} first", self.spec.id, self.node)
    }
}

/// Returns true if an action of the group may be delayed by a mixed or serialized order, by a lack of capacity or by a
/// demotion.
pub(crate) fn has_sequenced_actions(graph: &Graph, group: &GroupSpec) -> bool {
    group.resources.iter().any(|member| {
        let edges = |action| sequencing_edges(graph, member, action).next().is_some();
        edges(Action::Start) || edges(Action::Stop) || graph.uses_capacity(member) || graph.is_promotable(member)
    })
}

/// Returns the edges of an action that order a start against a stop, and those of `kind=Serialize`.
fn sequencing_edges<'a>(
    graph: &'a Graph,
    member: &ResourceSpec,
    action: Action,
) -> impl Iterator<Item = &'a Edge> + use<'a> {
    let all = graph.edges(member).into_iter().flat_map(move |edges| edges.awaited_by(action));
    all.filter(move |edge| edge.action != action || edge.strength == EdgeStrength::Exclusive)
}

impl Planner<'_> {
    /// Returns the first member from position `from` on that may not start on its target node yet, with the reason.
    pub(super) fn delayed_start(
        &self,
        group: &GroupSpec,
        target: &GroupTarget,
        from: usize,
    ) -> Option<(usize, String)> {
        let (graph, node) = (&self.view.model.graph, target.node.as_ref()?);
        let mut members = group.resources.iter().enumerate().take(target.members).skip(from);
        members.find_map(|(position, member)| {
            let for_edge = |edge: &Edge| match edge.strength {
                EdgeStrength::Exclusive => self.overlapping_action(group, edge),
                _ => {
                    let is_mandatory = edge.strength == EdgeStrength::Mandatory;
                    let stops = self.pending_actions(&edge.other, Action::Stop).into_iter();
                    let mut stops = stops.filter(|stop| !edge.same_node || stop.node == node);
                    stops
                        .find(|stop| self.may_await_stop(group, stop, is_mandatory))
                        .map(|stop| stop.reason(Action::Stop))
                }
            };

            let for_capacity = || {
                let mut stops = self.capacity_freeing_stops(member, node);
                stops.find(|stop| self.may_await_stop(group, stop, false)).map(|stop| stop.reason(Action::Stop))
            };

            Some((position, sequencing_edges(graph, member, Action::Start).find_map(for_edge).or_else(for_capacity)?))
        })
    }

    /// Returns why the members of a group from position `kept` on may not stop yet.
    pub(super) fn delayed_stop(&self, group: &GroupSpec, kept: usize) -> Option<String> {
        let members = group.resources.iter().take(self.assigned_members(group)).skip(kept);
        // A member that has stopped already, for example after a failed start, has no stop to delay.
        let members = members.filter(|member| self.cluster_state.active_nodes(&member.id).next().is_some());
        members.flat_map(|member| sequencing_edges(&self.view.model.graph, member, Action::Stop)).find_map(|edge| {
            if edge.strength == EdgeStrength::Exclusive {
                return self.overlapping_action(group, edge);
            }
            let reason = self.pending_actions(&edge.other, Action::Start).first()?.reason(Action::Start);
            self.can_complete_before(group, &edge.other, Action::Start).then_some(reason)
        })
    }

    /// Returns the pending demotion for which the members of a clone instance must wait, from position `kept` on.
    ///
    /// A primary that keeps running after its replicas have stopped would acknowledge writes that exist only on its own
    /// disk. However, the replicas do not wait for a demotion that is stuck or is on a silent node, because that would
    /// block the shutdown of every other node.
    pub(super) fn pending_demotion(&self, group: &GroupSpec, kept: usize) -> Option<String> {
        let node = &self.cluster_state.assignments.get(&group.id)?.node;
        let members = group.resources.iter().take(self.assigned_members(group)).skip(kept);
        let is_replica = |spec: &&ResourceSpec| !spec.is_promoted_role() && self.view.model.graph.is_promotable(spec);
        members.filter(is_replica).filter(|spec| self.cluster_state.active_flag(&spec.id, node).is_some()).find_map(
            |member| {
                let role = Vertex { promoted: true, ..Vertex::from_spec(member) };
                let primary = self.pending_actions(&role, Action::Stop).first()?.node;
                let completes = self.can_complete_before(group, &role, Action::Stop);
                completes.then(|| format!("{} must be demoted on {primary} first", role.resource))
            },
        )
    }

    /// Returns the action in progress with which an action of `group` would overlap.
    fn overlapping_action(&self, group: &GroupSpec, edge: &Edge) -> Option<String> {
        [Action::Stop, Action::Start].into_iter().find_map(|action| {
            let is_issued = |pending: &PendingAction<'_>| {
                pending.group.id != group.id
                    && self.cluster_state.action_forecast(&pending.spec.id, pending.node).is_none()
                    && self.cluster_state.is_action_expected(action, &pending.spec.id, pending.node)
            };
            let reason = self.pending_actions(&edge.other, action).into_iter().find(is_issued)?.reason(action);
            self.can_complete_before(group, &edge.other, action).then_some(reason)
        })
    }

    /// Returns the instances of a vertex for which the plan has an action that has not completed.
    fn pending_actions<'a>(&'a self, vertex: &'a Vertex, action: Action) -> Vec<PendingAction<'a>> {
        let mut found = Vec::new();
        for (group, position) in self.cluster_state.model.instances(vertex) {
            let spec = &group.resources[position];
            let pending = |node| PendingAction { group, spec, node };
            match action {
                Action::Start => {
                    let target = self
                        .targets
                        .get(&group.id)
                        .filter(|target| (target.running..target.members).contains(&position));
                    found.extend(target.and_then(|target| target.node.as_ref()).map(pending));
                }
                Action::Stop => {
                    let nodes = self.cluster_state.nodes_awaiting_stop(&spec.id);
                    found.extend(nodes.filter(|node| self.must_stop(group, position, node)).map(pending));
                }
            }
        }
        found
    }

    /// Returns true if a member that may be active on a node should not stay there.
    fn must_stop(&self, group: &GroupSpec, position: usize, node: &NodeName) -> bool {
        let leaves = |target: &GroupTarget| {
            let served = missing_predecessor(target, &self.targets, ALL_MEMBERS)
                .map_or(ALL_MEMBERS, |missing| missing.first_member);
            target.node.as_ref() != Some(node) || position >= target.members.min(served)
        };
        let member = &group.resources[position];
        // A restart in place never clears the may-be-active flag. Its stop has ended when the node withdraws its forecast.
        let has_stopped_for_restart = || {
            self.view.model.graph.is_observed(member)
                && !self.cluster_state.is_started(&member.id, node)
                && self.cluster_state.action_forecast(&member.id, node).is_none()
                && self.recovers_locally(group)
        };
        self.cluster_state.assignment_for(&member.id, node).is_none()
            || self.view.leaving.contains(node)
            || (self.targets.get(&group.id).is_some_and(leaves) && !has_stopped_for_restart())
    }

    /// Returns the stops on a node that may be needed to free capacity for `member`.
    fn capacity_freeing_stops<'a>(
        &'a self,
        member: &'a ResourceSpec,
        node: &'a NodeName,
    ) -> impl Iterator<Item = PendingAction<'a>> {
        let graph = &self.view.model.graph;
        let active =
            graph.uses_capacity(member).then(|| self.cluster_state.resources_active_on(node)).into_iter().flatten();
        active.filter(|id| **id != member.id).filter_map(move |id| {
            let (index, position) = self.cluster_state.model.resource_position(id)?;
            let group = &self.cluster_state.model.groups[index];
            let spec = &group.resources[position];
            (self.must_stop(group, position, node) && graph.uses_capacity(spec)).then_some(PendingAction {
                group,
                spec,
                node,
            })
        })
    }

    /// Returns true if the start of `group` should wait for a pending stop. With a mandatory order, the start waits
    /// even if the stop is stuck or is on a lost node.
    fn may_await_stop(&self, group: &GroupSpec, stop: &PendingAction<'_>, is_mandatory: bool) -> bool {
        let is_issued = self.cluster_state.assignment_for(&stop.spec.id, stop.node).is_none();
        let stays = || self.obstacle_on_node(stop.group, stop.node).is_some_and(|obstacle| obstacle.eviction.is_none());
        if stop.group.id == group.id || !self.is_managed(stop.group) || (!is_issued && stays()) {
            return false;
        }

        let vertex = Vertex::from_spec(stop.spec);
        let migrates = |group: &GroupSpec| self.targets.get(&group.id).is_some_and(|target| target.is_migrating_live);
        if !is_issued && migrates(group) {
            // A live migration is both a start and a stop. If several migrations wait for each other, the group that
            // comes first in the file goes first.
            let position = |group: &GroupSpec| self.cluster_state.model.group_position(&group.id);
            let prerequisites = self.prerequisites(&vertex, Action::Stop);
            let mut groups = prerequisites.iter().flat_map(|(vertex, _)| self.cluster_state.model.instances(vertex));
            if groups.any(|(other, _)| migrates(other) && position(other) >= position(group)) {
                return false;
            }
        }

        is_mandatory
            || self
                .prerequisites(&vertex, Action::Stop)
                .iter()
                .all(|(vertex, action)| self.can_perform_actions(vertex, *action))
    }

    fn prerequisites(&self, vertex: &Vertex, action: Action) -> Vec<(Vertex, Action)> {
        // A node expects an assigned instance to start, even if the plan is going to withdraw it.
        let is_expected_to_start = |stop: &PendingAction<'_>| {
            let (state, id) = (&self.cluster_state, &stop.spec.id);
            state.assignment_for(id, stop.node).is_some() && !state.is_started(id, stop.node)
        };
        self.view.model.graph.prerequisites(vertex, action, |vertex, action| {
            !self.pending_actions(vertex, action).is_empty()
                || (action == Action::Start
                    && self.pending_actions(vertex, Action::Stop).iter().any(is_expected_to_start))
        })
    }

    /// Returns true if an action can complete while `group` keeps running. Waiting for an action that cannot do so
    /// could last for ever.
    fn can_complete_before(&self, group: &GroupSpec, vertex: &Vertex, action: Action) -> bool {
        self.prerequisites(vertex, action).iter().all(|(vertex, action)| {
            // The graph has no edges for capacity, or for resources that own the same thing.
            let is_independent = |pending: &PendingAction<'_>| match action {
                Action::Stop => pending.group.id != group.id,
                Action::Start => {
                    self.cluster_state.model.resources_sharing_objects(pending.spec).nth(1).is_none()
                        && self.capacity_freeing_stops(pending.spec, pending.node).next().is_none()
                }
            };
            self.can_perform_actions(vertex, *action)
                && self.pending_actions(vertex, *action).iter().all(is_independent)
        })
    }

    /// Returns true if every mandatory predecessor of a group is running or is going to start.
    fn will_have_predecessors(&self, group: &GroupSpec) -> bool {
        let will_start =
            |(id, needs): &(GroupId, usize)| self.targets.get(id).is_none_or(|target| target.members >= *needs);
        let mut predecessors = self.targets.get(&group.id).into_iter().flat_map(|target| &target.predecessors);
        predecessors.all(|predecessor| !predecessor.is_mandatory || predecessor.alternatives.iter().any(will_start))
    }

    /// Returns true if the nodes can perform the pending actions of a vertex as soon as the order constraints allow it.
    fn can_perform_actions(&self, vertex: &Vertex, action: Action) -> bool {
        self.pending_actions(vertex, action).iter().all(|PendingAction { group, spec, node }| {
            let resource_state = self.cluster_state.states.get(&(spec.id.clone(), (*node).clone()));
            let is_possible = match action {
                Action::Start => self.obstacle_on_node(group, node).is_none() && self.will_have_predecessors(group),
                Action::Stop => {
                    let is_issued = self.cluster_state.assignment_for(&spec.id, node).is_none();
                    NodeObstacles::evaluate(&self.cluster_state, self.view, node).can_run_operations()
                        && (is_issued
                            || self.obstacle_on_node(group, node).is_none_or(|obstacle| obstacle.eviction.is_some()))
                }
            };

            // A node that shuts down also stops its unmanaged resources.
            is_possible
                && (self.is_managed(group) || self.view.leaving.contains(*node))
                && resource_state != Some(&ResourceState::Blocked)
                && self.cluster_state.action_forecast(&spec.id, node) != Some(ActionForecast::Stalled)
        })
    }
}
