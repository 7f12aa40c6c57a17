//! Enforces the order of starts and stops on this node: within groups, between roles, and by order constraints.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_cib::ClusterState;
use hearth_model::graph::{Action, Edge, EdgeStrength, Vertex};
use hearth_types::{Instance, NodeName, OpAction, ResourceId};

use crate::Executor;
use crate::evaluation::{DependentEffect, GroupProgress, ResourceEvaluation, ResourceIntent};
use crate::local::{LocalResource, ResourcePhase};

/// The ordering dependency that keeps a start or stop from being issued now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OrderBlocker {
    /// The action must wait for an operation on the given resource on this node.
    Local(ResourceId),
    /// The action needs a mandatory predecessor that is not assigned to this node and not known to be running
    /// elsewhere.
    Absent(Vertex),
    /// The action must wait for an operation or acknowledgement on another node.
    Remote { reason: String, is_persistent: bool },
}

impl OrderBlocker {
    fn for_resource(resource: &LocalResource) -> OrderBlocker {
        OrderBlocker::Local(resource.spec.id.clone())
    }

    /// Returns the reason for waiting, as it is shown in the status.
    pub(crate) fn reason(&self) -> String {
        match self {
            OrderBlocker::Local(id) => format!("it is waiting for {id}"),
            OrderBlocker::Absent(Vertex { resource, promoted: false }) => {
                format!("it needs {resource}, which is not running")
            }
            OrderBlocker::Absent(Vertex { resource, .. }) => format!("it needs {resource}, which is not promoted"),
            OrderBlocker::Remote { reason, .. } => reason.clone(),
        }
    }
}

impl Executor {
    /// Returns the ordering dependency that blocks a start or stop of the resource, or `None` if the action may be
    /// issued now.
    pub(crate) fn order_blocker(
        &self,
        resource: &LocalResource,
        action: Action,
        evaluation: &ResourceEvaluation,
    ) -> Option<OrderBlocker> {
        let local = match action {
            Action::Start => self.start_blocker(resource, evaluation),
            Action::Stop => self.postponed_restart(resource).or_else(|| self.stop_blocker(resource, evaluation)),
        };
        local
            .or_else(|| self.remote_blocker(resource, evaluation))
            .or_else(|| self.peer_blocker(resource, action, evaluation))
    }

    fn start_blocker(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> Option<OrderBlocker> {
        let GroupProgress { first_down, last_stopping } = self.group_progress(resource, evaluation);
        let earlier = first_down.filter(|(position, _)| *position < resource.position);
        if let Some((_, id)) = earlier.or(last_stopping.filter(|(position, _)| *position > resource.position)) {
            return Some(OrderBlocker::Local(id));
        }

        let instance =
            || self.instance_of_role(resource).filter(|instance| !self.is_stably_running(instance, evaluation));
        // Two promoted roles on one node would act on the same process.
        let is_conflicting_role =
            |role: &&LocalResource| role.spec.id != resource.spec.id && (role.is_active() || role.is_changing_state());
        let role = || {
            self.promoted_roles_of(resource).find(|role| resource.spec.is_promoted_role() && is_conflicting_role(role))
        };
        if let Some(other) = instance().or_else(role) {
            return Some(OrderBlocker::for_resource(other));
        }

        let edges = self.edges_before(resource, Action::Start);
        let blocker = edges.iter().find_map(|edge| self.start_edge_blocker(edge, edges, evaluation));
        // If the resource is being restarted, its dependents must have stopped before it starts again.
        let is_stale =
            |other: &LocalResource, mandatory: bool| mandatory && other.in_model && self.is_stopping(other, evaluation);
        blocker.or_else(|| {
            self.find_dependent(resource, evaluation, resource.restarting, is_stale).map(OrderBlocker::for_resource)
        })
    }

    fn group_progress(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> GroupProgress {
        if !evaluation.follows_group_order(resource) {
            return GroupProgress::default();
        }
        evaluation
            .groups
            .get(&resource.group)
            .cloned()
            .unwrap_or_else(|| self.compute_group_progress(resource, evaluation))
    }

    /// Finds the first member of the resource's group that is not running, and the last member that is stopping.
    pub(crate) fn compute_group_progress(
        &self,
        resource: &LocalResource,
        evaluation: &ResourceEvaluation,
    ) -> GroupProgress {
        let members = || self.group_members(resource).filter(|member| member.in_model);
        let position_and_id = |member: &LocalResource| (member.position, member.spec.id.clone());
        GroupProgress {
            first_down: members()
                .filter(|member| !self.is_stably_running(member, evaluation))
                .map(position_and_id)
                .min(),
            last_stopping: members().filter(|member| self.is_stopping(member, evaluation)).map(position_and_id).max(),
        }
    }

    fn start_edge_blocker(&self, edge: &Edge, edges: &[Edge], evaluation: &ResourceEvaluation) -> Option<OrderBlocker> {
        let mut instances = self.local_instances(&edge.other).into_iter();
        match (edge.strength, edge.action) {
            (EdgeStrength::Exclusive, _) => {
                instances.find(|other| other.is_changing_state()).map(OrderBlocker::for_resource)
            }
            (_, Action::Stop) => {
                instances.find(|other| self.is_due_to_stop(other, evaluation)).map(OrderBlocker::for_resource)
            }
            (EdgeStrength::Optional, _) => {
                let will_start = |other: &&LocalResource| {
                    let is_due = self.evaluated_intent(other, evaluation) == ResourceIntent::Run && !other.is_stalled;
                    is_due || other.is_running_action(OpAction::Start)
                };
                instances
                    .filter(will_start)
                    .find(|other| !self.is_stably_running(other, evaluation))
                    .map(OrderBlocker::for_resource)
            }
            (EdgeStrength::Mandatory, _) => self.missing_predecessor(edge, evaluation),
            (EdgeStrength::AnyOf(_), _) => {
                let mut alternatives = edges.iter().filter(|other| other.strength == edge.strength);
                // Any one predecessor of the set is enough. Evaluate the whole set once, at its first edge.
                let is_first = alternatives.next().is_some_and(|first| core::ptr::eq(first, edge));
                let blocker = is_first.then(|| self.missing_predecessor(edge, evaluation)).flatten();
                blocker
                    .filter(|_| alternatives.all(|other| self.missing_predecessor(other, evaluation).is_some()))
                    .map(|_| OrderBlocker::Absent(edge.other.clone()))
            }
        }
    }

    /// Returns a blocker if the mandatory predecessor at the other end of `edge` is not running.
    fn missing_predecessor(&self, edge: &Edge, evaluation: &ResourceEvaluation) -> Option<OrderBlocker> {
        let instances = self.local_instances(&edge.other);
        // If the cluster state does not contain the predecessor, this node's files may be outdated. Leave that order to
        // the planner.
        if instances.is_empty() || instances.iter().any(|other| self.is_stably_running(other, evaluation)) {
            return None;
        }
        let keeps_running = |state: &ClusterState, id: &ResourceId, node: &NodeName| {
            self.has_current_reports(state, node)
                && (state.assignment_for(id, node).is_some() || !self.can_be_stopped(state, id, node))
        };
        match instances.iter().find(|other| self.is_assigned_here(&other.spec.id)) {
            Some(other) => Some(OrderBlocker::for_resource(other)),
            None if self.is_served_remotely(edge, keeps_running) => None,
            None => Some(OrderBlocker::Absent(edge.other.clone())),
        }
    }

    fn stop_blocker(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> Option<OrderBlocker> {
        let must_stop_first = |(_, id): &(usize, ResourceId)| {
            let later = self.resources.get(id).filter(|other| self.is_later_member(other, resource));
            later.is_some_and(|later| self.is_due_to_stop(later, evaluation))
        };
        if let Some((_, id)) = self.group_progress(resource, evaluation).last_stopping.filter(must_stop_first) {
            return Some(OrderBlocker::Local(id));
        }

        let delays_stop = |other: &LocalResource, mandatory: bool| {
            let is_role_of_resource =
                || self.instance_of_role(other).is_some_and(|instance| instance.spec.id == resource.spec.id);
            if other.ends_with_instance && other.op.is_none() && is_role_of_resource() {
                return false;
            }
            let intent = self.evaluated_intent(other, evaluation);
            let is_starting =
                other.is_running_action(OpAction::Start) || other.is_running_action(OpAction::MigrateFrom);
            let is_starting = is_starting && (mandatory || intent != ResourceIntent::Run);
            // `on_fail block` protects only the failed member, not the rest of its group.
            let is_exempt = other.group == resource.group && self.is_blocked_by_failure(&other.spec.id);
            let is_kept_up = mandatory && other.lacks_predecessor && other.is_active() && !is_exempt;
            let may_be_active = other.state == ResourcePhase::Unknown && intent == ResourceIntent::Stop;
            self.is_due_to_stop(other, evaluation) || is_starting || is_kept_up || may_be_active
        };

        let is_about_to_start = |other: &LocalResource| {
            let is_due = other.state == ResourcePhase::Stopped
                && self.evaluated_intent(other, evaluation) == ResourceIntent::Run;
            is_due && self.find_start_blocker(self.now, other, evaluation).is_none()
        };

        let edge_blocker = |edge: &Edge| {
            let mut instances = self.local_instances(&edge.other).into_iter();
            match (edge.strength, edge.action) {
                (EdgeStrength::Exclusive, _) => instances.find(|other| other.is_changing_state()),
                // Waiting for a start that is itself waiting could deadlock.
                (_, Action::Start) => {
                    instances.find(|other| other.is_running_action(OpAction::Start) || is_about_to_start(other))
                }
                (_, Action::Stop) => None,
            }
        };

        let dependent = self.find_dependent(resource, evaluation, true, delays_stop);
        dependent
            .or_else(|| self.edges_before(resource, Action::Stop).iter().find_map(edge_blocker))
            .map(OrderBlocker::for_resource)
    }

    /// Returns a resource that is ordered to stop before `resource` and satisfies `matches`. The second argument of
    /// `matches` is true if the order is mandatory.
    ///
    /// If `is_deep` is true, the search continues through mandatory dependents that are not active on this node.
    /// Otherwise, the dependency chain would end at a virtual IP that was already removed, or at a resource on another
    /// node.
    fn find_dependent<'a>(
        &'a self,
        resource: &'a LocalResource,
        evaluation: &ResourceEvaluation,
        is_deep: bool,
        matches: impl Fn(&LocalResource, bool) -> bool,
    ) -> Option<&'a LocalResource> {
        let mut seen: BTreeSet<&ResourceId> = BTreeSet::new();
        // Each resource is paired with whether the rest of its group still has to be searched.
        let mut pending = vec![(resource, evaluation.follows_group_order(resource))];

        while let Some((next, with_group)) = pending.pop() {
            let is_later = |other: &&LocalResource| self.is_later_member(other, next);
            let later = self.group_members(next).take_while(|_| with_group).filter(is_later);
            let later = later.chain(self.removed_dependents(next));
            let later = later.chain(next.former_dependents.iter().filter_map(|id| self.resources.get(id)));
            let roles = self.promoted_roles_of(next).filter(|_| !next.spec.is_promoted_role());
            let is_order = |edge: &&Edge| edge.action == Action::Stop && edge.strength != EdgeStrength::Exclusive;
            let ordered = self.edges_before(next, Action::Stop).iter().filter(is_order).flat_map(|edge| {
                self.local_instances(&edge.other)
                    .into_iter()
                    .map(|other| (other, edge.strength == EdgeStrength::Mandatory))
            });

            for (other, mandatory) in later.chain(roles).map(|other| (other, true)).chain(ordered) {
                if matches(other, mandatory) {
                    return Some(other);
                }
                let has_more = other.group != next.group || !self.graph.is_empty() || other.spec.is_cloned();
                if is_deep && mandatory && has_more && !other.is_active() && seen.insert(&other.spec.id) {
                    pending.push((other, other.group != next.group));
                }
            }
        }
        None
    }

    /// Returns true if the resource must stop because a mandatory predecessor outside its group is stopping or
    /// restarting, or because an earlier member of its group is being replaced.
    pub(crate) fn is_losing_predecessor(&self, resource: &LocalResource) -> bool {
        let forces_stop = |edge: &Edge| {
            let instances = self.local_instances(&edge.other);
            let stays_active = |other: &&LocalResource| {
                other.effect_on_dependents == DependentEffect::None && other.is_active() && other.spec.is_numbered()
            };
            instances.iter().any(|other| match other.effect_on_dependents {
                DependentEffect::None => false,
                DependentEffect::Interrupts => true,
                DependentEffect::Leaves => {
                    !instances.iter().any(stays_active) && !self.is_served_remotely(edge, |_, _, _| true)
                }
            })
        };
        self.instance_of_role(resource).is_some_and(|instance| instance.effect_on_dependents != DependentEffect::None)
            || self.replaced_predecessor(resource).is_some()
            || self.edges_before(resource, Action::Start).iter().filter(|edge| edge.propagates).any(forces_stop)
    }

    /// Returns the resources in other groups that must stop whenever `resource` stops. For a replaced member, also
    /// returns the members that followed it.
    pub(crate) fn dependents<'a>(&'a self, resource: &'a LocalResource) -> impl Iterator<Item = &'a LocalResource> {
        let ordered = self.graph.edges(&resource.spec).into_iter().flat_map(|edges| &edges.dependents);
        let former = resource.former_dependents.iter().filter_map(|id| self.resources.get(id));
        ordered.flat_map(|vertex| self.local_instances(vertex)).chain(self.promoted_roles_of(resource)).chain(former)
    }

    /// Returns the ordering edges to the actions that must complete before `action` may run on the resource.
    pub(crate) fn edges_before(&self, resource: &LocalResource, action: Action) -> &[Edge] {
        let edges =
            self.graph.edges(&resource.spec).filter(|_| !resource.spec.belongs_to_other_node(self.local.as_str()));
        edges.map_or(&[], |edges| edges.awaited_by(action))
    }

    /// Returns all members of a resource's group, including the resource, sorted by name.
    pub(crate) fn group_members<'a>(&'a self, resource: &'a LocalResource) -> impl Iterator<Item = &'a LocalResource> {
        self.members_of_group(&resource.group).filter_map(|id| self.resources.get(id))
    }

    /// Returns the local resources that are instances of a vertex of the ordering graph.
    pub(crate) fn local_instances(&self, vertex: &Vertex) -> Vec<&LocalResource> {
        let ids = self.instance_ids(vertex, &self.local);
        let existing = ids.iter().filter_map(|id| self.resources.get(id));
        existing.filter(|resource| vertex.includes_resource(&resource.spec)).collect()
    }

    /// Returns the resource ids that the instances of a graph vertex can have on `node`.
    pub(crate) fn instance_ids(&self, vertex: &Vertex, node: &NodeName) -> Vec<ResourceId> {
        match vertex.promoted {
            true => self.promoted_role_ids(&vertex.resource),
            false => {
                let instances = self.resources.range(Instance::id_range(&vertex.resource, false));
                let numbered = instances.filter(|(_, resource)| resource.spec.is_numbered()).map(|(id, _)| id.clone());
                let unnumbered =
                    [vertex.resource.as_str().into(), Instance::OnNode(node.as_str()).id(&vertex.resource)];
                unnumbered.into_iter().chain(numbered).collect()
            }
        }
    }

    /// Returns true if the predecessor in a start edge is running on another node, according to the cluster state. Only
    /// instances that satisfy `is_eligible` are considered.
    fn is_served_remotely(
        &self,
        edge: &Edge,
        is_eligible: impl Fn(&ClusterState, &ResourceId, &NodeName) -> bool,
    ) -> bool {
        let Some(state) = self.cluster_state.as_ref().filter(|_| !edge.same_node) else { return false };
        let mut peers = state.node_order.iter().filter(|node| **node != self.local && state.is_admitted(node));
        peers.any(|node| {
            let is_running = |id: &ResourceId| state.active_flag(id, node).is_some() && state.is_started(id, node);
            self.instance_ids(&edge.other, node).iter().any(|id| is_running(id) && is_eligible(state, id, node))
        })
    }

    fn evaluated_intent(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> ResourceIntent {
        evaluation.intent.get(&resource.spec.id).copied().unwrap_or_else(|| self.intent_of(resource))
    }

    pub(crate) fn is_due_to_stop(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        resource.is_active() && self.has_to_stop(resource, self.evaluated_intent(resource, evaluation))
    }

    fn is_stopping(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        self.is_due_to_stop(resource, evaluation) || resource.is_running_action(OpAction::Stop)
    }

    /// Returns true if a resource is running and is expected to keep running. That is not certain while a reload is
    /// pending, because the reload may end in a restart. Nor is it certain after maintenance, until the first monitor
    /// has run.
    pub(crate) fn is_stably_running(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        let is_in_doubt = resource.needs_monitor || (resource.has_outdated_definition() && self.can_apply_changes());
        let is_in_doubt = is_in_doubt && self.evaluated_intent(resource, evaluation) == ResourceIntent::Run;
        resource.state == ResourcePhase::Running
            && !resource.is_running_action(OpAction::Stop)
            && !is_in_doubt
            && !self.is_due_to_stop(resource, evaluation)
    }
}
