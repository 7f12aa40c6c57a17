//! Enforces the order of starts and stops on this node: within groups, between roles, and by order constraints.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_cib::ClusterState;
use hearth_model::graph::{Action, Edge, Strength, Vertex};
use hearth_types::{Instance, NodeName, OpAction, ResourceId};

use crate::Executor;
use crate::evaluation::{Effect, Evaluation, GroupProgress, Intent};
use crate::local::{LocalResource, ResourcePhase};

/// The event that an action is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// An action of this resource on this node.
    Local(ResourceId),
    /// A mandatory predecessor that is not assigned to this node and not known to be running elsewhere.
    Absent(Vertex),
    /// An action or acknowledgement on another node.
    Remote { reason: String, is_lasting: bool },
}

impl Wait {
    fn on(resource: &LocalResource) -> Wait {
        Wait::Local(resource.spec.id.clone())
    }

    /// Returns the reason as status shows it.
    pub(crate) fn reason(&self) -> String {
        match self {
            Wait::Local(id) => format!("it is waiting for {id}"),
            Wait::Absent(Vertex { resource, promoted: false }) => format!("it needs {resource}, which is not running"),
            Wait::Absent(Vertex { resource, .. }) => format!("it needs {resource}, which is not promoted"),
            Wait::Remote { reason, .. } => reason.clone(),
        }
    }
}

impl Executor {
    /// Returns the event that a start or stop of the resource must wait for, or `None` if the order allows the action
    /// now.
    pub(crate) fn order_blocker(
        &self,
        resource: &LocalResource,
        action: Action,
        evaluation: &Evaluation,
    ) -> Option<Wait> {
        let local = match action {
            Action::Start => self.start_blocker(resource, evaluation),
            Action::Stop => self.stop_blocker(resource, evaluation),
        };
        local
            .or_else(|| self.remote_blocker(resource, evaluation))
            .or_else(|| self.peer_blocker(resource, action, evaluation))
    }

    fn start_blocker(&self, resource: &LocalResource, evaluation: &Evaluation) -> Option<Wait> {
        let GroupProgress { first_down, last_stopping } = self.progress(resource, evaluation);
        let earlier = first_down.filter(|(position, _)| *position < resource.position);
        if let Some((_, id)) = earlier.or(last_stopping.filter(|(position, _)| *position > resource.position)) {
            return Some(Wait::Local(id));
        }

        let instance = || self.instance_of_role(resource).filter(|instance| !self.is_up(instance, evaluation));
        // Two promoted roles on one node would act on the same process.
        let is_conflicting_role =
            |role: &&LocalResource| role.spec.id != resource.spec.id && (role.is_active() || role.is_changing());
        let role =
            || self.roles_of(resource).find(|role| resource.spec.is_promoted_role() && is_conflicting_role(role));
        if let Some(other) = instance().or_else(role) {
            return Some(Wait::on(other));
        }

        let edges = self.edges_before(resource, Action::Start);
        let wait = edges.iter().find_map(|edge| self.start_edge_blocker(edge, edges, evaluation));
        // The dependents of the resource's previous run must have stopped.
        let is_stale =
            |other: &LocalResource, mandatory: bool| mandatory && other.in_model && self.is_stopping(other, evaluation);
        wait.or_else(|| self.find_dependent(resource, resource.restarting, is_stale).map(Wait::on))
    }

    fn progress(&self, resource: &LocalResource, evaluation: &Evaluation) -> GroupProgress {
        evaluation.groups.get(&resource.group).cloned().unwrap_or_else(|| self.measure_progress(resource, evaluation))
    }

    /// Returns the progress of a resource's group.
    pub(crate) fn measure_progress(&self, resource: &LocalResource, evaluation: &Evaluation) -> GroupProgress {
        let members = || self.group_members(resource).filter(|member| member.in_model);
        let position_and_id = |member: &LocalResource| (member.position, member.spec.id.clone());
        GroupProgress {
            first_down: members().filter(|member| !self.is_up(member, evaluation)).map(position_and_id).min(),
            last_stopping: members().filter(|member| self.is_stopping(member, evaluation)).map(position_and_id).max(),
        }
    }

    fn start_edge_blocker(&self, edge: &Edge, edges: &[Edge], evaluation: &Evaluation) -> Option<Wait> {
        let mut instances = self.instances(&edge.other).into_iter();
        match (edge.strength, edge.action) {
            (Strength::Exclusive, _) => instances.find(|other| other.is_changing()).map(Wait::on),
            (_, Action::Stop) => instances.find(|other| self.is_going_down(other, evaluation)).map(Wait::on),
            (Strength::Optional, _) => {
                let will_start =
                    |other: &&LocalResource| self.intent(other, evaluation) == Intent::Run && !other.is_stalled;
                instances.filter(will_start).find(|other| !self.is_up(other, evaluation)).map(Wait::on)
            }
            (Strength::Mandatory, _) => self.missing_predecessor(edge, evaluation),
            (Strength::AnyOf(_), _) => {
                let mut alternatives = edges.iter().filter(|other| other.strength == edge.strength);
                // Only the first edge of a set is evaluated, on behalf of all of them.
                let is_first = alternatives.next().is_some_and(|first| core::ptr::eq(first, edge));
                let wait = is_first.then(|| self.missing_predecessor(edge, evaluation)).flatten();
                wait.filter(|_| alternatives.all(|other| self.missing_predecessor(other, evaluation).is_some()))
                    .map(|_| Wait::Absent(edge.other.clone()))
            }
        }
    }

    /// Returns the wait for a mandatory predecessor that is not running.
    fn missing_predecessor(&self, edge: &Edge, evaluation: &Evaluation) -> Option<Wait> {
        let instances = self.instances(&edge.other);
        // A predecessor that the cluster state lacks is left to the planner, because this node's files may be outdated.
        if instances.is_empty() || instances.iter().any(|other| self.is_up(other, evaluation)) {
            return None;
        }
        match instances.iter().find(|other| self.is_wanted(&other.spec.id)) {
            Some(other) => Some(Wait::on(other)),
            None if self.is_served_remotely(edge, |state, node| self.is_current(state, node)) => None,
            None => Some(Wait::Absent(edge.other.clone())),
        }
    }

    fn stop_blocker(&self, resource: &LocalResource, evaluation: &Evaluation) -> Option<Wait> {
        let is_awaited = |(position, id): &(usize, ResourceId)| {
            *position > resource.position
                && self.resources.get(id).is_some_and(|later| self.is_going_down(later, evaluation))
        };
        if let Some((_, id)) = self.progress(resource, evaluation).last_stopping.filter(is_awaited) {
            return Some(Wait::Local(id));
        }

        let delays_stop = |other: &LocalResource, mandatory: bool| {
            if other.ends_with_instance
                && other.op.is_none()
                && self.instance_of_role(other).is_some_and(|instance| instance.spec.id == resource.spec.id)
            {
                return false;
            }
            let intent = self.intent(other, evaluation);
            let is_starting = other.is_doing(OpAction::Start) || other.is_doing(OpAction::MigrateFrom);
            let is_starting = is_starting && (mandatory || intent != Intent::Run);
            // `on_fail block` protects only the failed member, not the rest of its group.
            let is_exempt = other.group == resource.group && self.is_blocked_by_failure(&other.spec.id);
            let is_kept_up = mandatory && other.lacks_predecessor && other.is_active() && !is_exempt;
            let may_be_active = other.state == ResourcePhase::Unknown && intent == Intent::Stop;
            self.is_going_down(other, evaluation) || is_starting || is_kept_up || may_be_active
        };

        let is_about_to_start = |other: &LocalResource| {
            let is_due = other.state == ResourcePhase::Stopped && self.intent(other, evaluation) == Intent::Run;
            is_due && self.find_start_blocker(self.now, other, evaluation).is_none()
        };

        let edge_blocker = |edge: &Edge| {
            let mut instances = self.instances(&edge.other).into_iter();
            match (edge.strength, edge.action) {
                (Strength::Exclusive, _) => instances.find(|other| other.is_changing()),
                // Waiting for a start that is itself waiting could deadlock.
                (_, Action::Start) => {
                    instances.find(|other| other.is_doing(OpAction::Start) || is_about_to_start(other))
                }
                (_, Action::Stop) => None,
            }
        };

        let dependent = self.find_dependent(resource, true, delays_stop);
        dependent.or_else(|| self.edges_before(resource, Action::Stop).iter().find_map(edge_blocker)).map(Wait::on)
    }

    /// Returns a matching resource that is ordered to stop before `resource`. `matches` also receives whether that
    /// order is mandatory.
    ///
    /// A deep search continues through mandatory dependents that are not active here. Otherwise an address that was
    /// removed first, or a resource on another node, would break the chain.
    fn find_dependent<'a>(
        &'a self,
        resource: &'a LocalResource,
        is_deep: bool,
        matches: impl Fn(&LocalResource, bool) -> bool,
    ) -> Option<&'a LocalResource> {
        let mut seen: BTreeSet<&ResourceId> = BTreeSet::new();
        // Each resource is paired with whether the rest of its group still has to be searched.
        let mut pending = vec![(resource, true)];

        while let Some((next, with_group)) = pending.pop() {
            let later =
                self.group_members(next).take_while(|_| with_group).filter(|other| other.position > next.position);
            let roles = self.roles_of(next).filter(|_| !next.spec.is_promoted_role());
            let is_order = |edge: &&Edge| edge.action == Action::Stop && edge.strength != Strength::Exclusive;
            let ordered = self.edges_before(next, Action::Stop).iter().filter(is_order).flat_map(|edge| {
                self.instances(&edge.other).into_iter().map(|other| (other, edge.strength == Strength::Mandatory))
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

    /// Returns true if a mandatory predecessor outside its group is going down, so that a resource must stop first.
    pub(crate) fn loses_predecessor(&self, resource: &LocalResource) -> bool {
        let forces_stop = |edge: &Edge| {
            let instances = self.instances(&edge.other);
            let stays_active =
                |other: &&LocalResource| other.effect == Effect::None && other.is_active() && other.spec.is_numbered();
            instances.iter().any(|other| match other.effect {
                Effect::None => false,
                Effect::Interrupts => true,
                Effect::Leaves => !instances.iter().any(stays_active) && !self.is_served_remotely(edge, |_, _| true),
            })
        };
        self.instance_of_role(resource).is_some_and(|instance| instance.effect != Effect::None)
            || self.edges_before(resource, Action::Start).iter().filter(|edge| edge.propagates).any(forces_stop)
    }

    /// Returns the resources outside its group that stop whenever a resource does.
    pub(crate) fn dependents<'a>(&'a self, resource: &'a LocalResource) -> impl Iterator<Item = &'a LocalResource> {
        let ordered = self.graph.edges(&resource.spec).into_iter().flat_map(|edges| &edges.dependents);
        ordered.flat_map(|vertex| self.instances(vertex)).chain(self.roles_of(resource))
    }

    /// Returns the actions that an action on a resource waits for.
    pub(crate) fn edges_before(&self, resource: &LocalResource, action: Action) -> &[Edge] {
        let edges =
            self.graph.edges(&resource.spec).filter(|_| !resource.spec.belongs_to_other_node(self.local.as_str()));
        edges.map_or(&[], |edges| edges.before(action))
    }

    /// Returns all members of a resource's group, including the resource, sorted by name.
    pub(crate) fn group_members<'a>(&'a self, resource: &'a LocalResource) -> impl Iterator<Item = &'a LocalResource> {
        self.members(&resource.group).filter_map(|id| self.resources.get(id))
    }

    /// Returns the resources that represent a vertex on this node.
    pub(crate) fn instances(&self, vertex: &Vertex) -> Vec<&LocalResource> {
        let ids = self.instance_ids(vertex, &self.local);
        let existing = ids.iter().filter_map(|id| self.resources.get(id));
        existing.filter(|resource| vertex.includes(&resource.spec)).collect()
    }

    /// Returns the ids that an instance of a vertex can have on a node.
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

    /// Returns true if the cluster state shows an instance that satisfies a start edge on another node for which
    /// `is_eligible` holds.
    fn is_served_remotely(&self, edge: &Edge, is_eligible: impl Fn(&ClusterState, &NodeName) -> bool) -> bool {
        let Some(state) = self.cluster_state.as_ref().filter(|_| !edge.same_node) else { return false };
        let mut peers = state.node_order.iter().filter(|node| **node != self.local && state.is_admitted(node));
        peers.any(|node| {
            let is_running = |id: &ResourceId| state.flag(id, node).is_some() && state.is_started(id, node);
            is_eligible(state, node) && self.instance_ids(&edge.other, node).iter().any(is_running)
        })
    }

    fn intent(&self, resource: &LocalResource, evaluation: &Evaluation) -> Intent {
        evaluation.intent.get(&resource.spec.id).copied().unwrap_or_else(|| self.intent_of(resource))
    }

    pub(crate) fn is_going_down(&self, resource: &LocalResource, evaluation: &Evaluation) -> bool {
        resource.is_active() && self.has_to_stop(resource, self.intent(resource, evaluation))
    }

    fn is_stopping(&self, resource: &LocalResource, evaluation: &Evaluation) -> bool {
        self.is_going_down(resource, evaluation) || resource.is_doing(OpAction::Stop)
    }

    /// Returns true if a resource is running and will stay so. A pending reload may still end in a restart, and after
    /// maintenance nothing is known until the first monitor.
    pub(crate) fn is_up(&self, resource: &LocalResource, evaluation: &Evaluation) -> bool {
        let is_in_doubt = resource.needs_monitor || (resource.is_outdated() && self.applies_changes());
        let is_in_doubt = is_in_doubt && self.intent(resource, evaluation) == Intent::Run;
        resource.state == ResourcePhase::Running
            && !resource.is_doing(OpAction::Stop)
            && !is_in_doubt
            && !self.is_going_down(resource, evaluation)
    }
}
