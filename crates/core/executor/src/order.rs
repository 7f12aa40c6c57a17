//! Describes the resources to the action graph, and asks it what a start or stop must wait for.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use hearth_actions::{
    ActionGraph, Blocker, BlockerKind, Control, Definitions, Instance, Phase, Presence, RemovedResource, Replacement,
    StopCause,
};
use hearth_cib::{ClusterState, ResourceState};
use hearth_model::graph::{Action, Management};
use hearth_types::{GroupId, NodeName, OpAction, ResourceId, ResourceSpec};

use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{DirtyReason, LocalResource, ResourcePhase};
use crate::{Executor, LocalState};

/// The reason why the order does not allow a start or stop yet.
pub(crate) struct OrderBlocker {
    /// The reason, as it is shown in the status.
    pub reason: String,
    /// True if the wait will not end by itself soon.
    pub is_persistent: bool,
    /// True if the wait is too ordinary to be shown for a stop. If a failed member of the same group is the cause, that member
    /// is shown instead.
    pub is_ordinary: bool,
}

impl OrderBlocker {
    pub(crate) fn transient(reason: String) -> OrderBlocker {
        OrderBlocker { reason, is_persistent: false, is_ordinary: false }
    }
}

impl Executor {
    /// Returns a graph of the current definitions that has no instances yet.
    pub(crate) fn new_action_graph(&self, state: &ClusterState) -> ActionGraph {
        let removed: Vec<&LocalResource> = self.resources.values().filter(|resource| !resource.in_model).collect();
        let replacements = self.resources.values().filter(|resource| resource.in_model && !removed.is_empty());
        let replacements = replacements.filter_map(|resource| {
            let conflicts = self.lookalikes(resource, removed.iter().copied());
            (resource.is_replacement || !conflicts.is_empty())
                .then_some(Replacement { id: &resource.spec.id, conflicts })
        });

        let removed = removed.iter().map(|resource| RemovedResource {
            spec: &resource.spec,
            earlier: resource.former_predecessor.as_ref(),
            later: &resource.former_dependents,
        });
        let remote = state.orphaned_resources.values().filter(|spec| !self.resources.contains_key(&spec.id));
        let remote = remote.map(|spec| RemovedResource { spec, earlier: None, later: &[] });
        ActionGraph::new(&Definitions {
            model: &state.model,
            graph: &self.graph,
            observer: Some(&self.local),
            removed: removed.chain(remote).collect(),
            replacements: replacements.collect(),
            colocated_groups: Vec::new(),
        })
    }

    /// Returns the instances of a resource that can affect the actions of this node.
    pub(crate) fn instances_of(&self, id: &ResourceId) -> Vec<Instance> {
        let Some(state) = self.cluster_state.as_ref() else { return Vec::new() };
        let resource = self.resources.get(id);
        let Some(spec) = resource.map(|resource| &*resource.spec).or_else(|| state.spec(id)) else { return Vec::new() };
        let mut instances = Vec::from_iter(resource.and_then(|resource| self.local_instance(state, resource)));

        // A node that is giving everything up keeps only the order of its own resources.
        if self.has_lease && !self.stop_everything && self.index.actions.spans_nodes(id) {
            let peers = state.active_nodes(id).filter(|node| **node != self.local && state.is_admitted(node));
            instances.extend(peers.map(|node| self.remote_instance(state, spec, node)));
        }
        instances
    }

    fn local_instance(&self, state: &ClusterState, resource: &LocalResource) -> Option<Instance> {
        let id = &resource.spec.id;
        let phase = match (resource.op.as_ref().map(|op| op.action), &resource.state) {
            (Some(OpAction::Start | OpAction::MigrateFrom), _) => Phase::Starting,
            (Some(OpAction::Stop), _) => Phase::Stopping,
            (_, ResourcePhase::Unknown) if resource.spec.belongs_to_other_node(self.local.as_str()) => Phase::Stopped,
            (_, ResourcePhase::Unknown) => Phase::Unknown,
            (_, ResourcePhase::Stopped) => Phase::Stopped,
            (_, ResourcePhase::Running) => Phase::Running,
            (_, ResourcePhase::Missing | ResourcePhase::Dirty(_)) => Phase::Failed,
        };

        let intent = self.intent_of(resource);
        let is_assigned = intent != ResourceIntent::Stop && self.is_assigned_here(id);
        let awaits_assignment = intent == ResourceIntent::Stop && self.awaits_assignment(resource);
        if phase == Phase::Stopped && !is_assigned && !awaits_assignment {
            return None;
        }

        let has_failed_stop = resource.is_error_reported && matches!(resource.state, ResourcePhase::Dirty(_));
        let control = match intent {
            ResourceIntent::HandsOff => Control::Unmanaged,
            _ if has_failed_stop => Control::Stuck,
            _ => Control::Managed,
        };
        let is_wanted = intent == ResourceIntent::Run || awaits_assignment;
        let is_blocked = intent == ResourceIntent::HandsOff && self.is_blocked_by_failure(id);
        Some(Instance {
            presence: if self.context.is_releasing { Presence::Leaving } else { Presence::Online },
            phase,
            is_wanted,
            is_assigned,
            assigned_at: state.active_flag(id, &self.local),
            stop_cause: self.stop_cause(resource, intent, phase),
            control,
            is_stalled: is_wanted && phase != Phase::Running && self.is_start_stalled(resource),
            has_unreported_failure: phase == Phase::Failed
                && matches!(self.agreed_state(id), None | Some(ResourceState::Stopped)),
            is_migrating: self.is_migration_source(id) || resource.state == ResourcePhase::Dirty(DirtyReason::Migrated),
            // `on_fail block` protects only the failed member, not the rest of its group.
            is_expendable: match resource.spec.is_promoted_role() {
                true => resource.ends_with_instance && resource.op.is_none(),
                false => is_blocked,
            },
            ..Instance::stopped(&self.local)
        })
    }

    /// Returns true if the planner is about to extend the group's assignment to a member that was added, or has been released.
    pub(crate) fn awaits_assignment(&self, resource: &LocalResource) -> bool {
        let (id, Some(state)) = (&resource.spec.id, self.cluster_state.as_ref()) else { return false };
        resource.state == ResourcePhase::Stopped
            && resource.op.as_ref().is_none_or(|op| op.action == OpAction::Monitor)
            && resource.in_model
            && self.has_lease
            && !self.stop_everything
            && !self.is_assigned_here(id)
            && state.assignments.get(&resource.group).is_some_and(|assignment| assignment.node == self.local)
            && !state.is_excluded_by_limit(id)
            && !self.has_failed(id, OpAction::Start)
            && self.management_mode(resource) == Management::Managed
    }

    fn stop_cause(&self, resource: &LocalResource, intent: ResourceIntent, phase: Phase) -> Option<StopCause> {
        let is_dirty = matches!(resource.state, ResourcePhase::Dirty(_));
        match intent {
            ResourceIntent::Stop if resource.restarting && phase == Phase::Stopped => Some(StopCause::Failure),
            ResourceIntent::Stop => Some(StopCause::Placement),
            ResourceIntent::HandsOff => {
                let is_stopped_by_hand =
                    phase == Phase::Stopped && self.management_mode(resource) == Management::Unmanaged;
                is_stopped_by_hand.then_some(StopCause::Failure)
            }
            _ if resource.restarting && phase == Phase::Running => Some(StopCause::Change),
            // The dependents stopped before this start began.
            _ if phase == Phase::Starting => None,
            _ if resource.restarting => Some(StopCause::Failure),
            _ if is_dirty || phase == Phase::Stopping => Some(StopCause::Repair),
            ResourceIntent::Run => self.may_have_to_restart(resource).then_some(StopCause::Undecided),
            ResourceIntent::Keep => None,
        }
    }

    /// Returns true if a pending reload, or the first monitor after maintenance, may still end in a restart.
    pub(crate) fn may_have_to_restart(&self, resource: &LocalResource) -> bool {
        resource.state == ResourcePhase::Running
            && (resource.needs_monitor || (resource.has_outdated_definition() && self.can_apply_changes()))
    }

    fn remote_instance(&self, state: &ClusterState, spec: &ResourceSpec, node: &NodeName) -> Instance {
        let presence = match self.is_peer_responsive(node) {
            false => Presence::Silent,
            true if self.intentions.leaving.contains(node) => Presence::Leaving,
            true => Presence::Online,
        };
        let mut instance = Instance::recorded(state, &self.graph, &self.failure_policy, spec, node, presence);
        if instance.phase == Phase::Running && !self.has_current_reports(state, node) {
            instance.phase = Phase::Unknown;
        }
        if self.intentions.retained_promotions.contains(&spec.id) {
            instance.retain_promotion();
        }
        instance
    }

    /// Returns true if the states that a node has reported are current: they are not from before its reboot or its loss.
    pub(crate) fn has_current_reports(&self, state: &ClusterState, node: &NodeName) -> bool {
        let is_live = |incarnation| self.peers.as_ref().is_none_or(|peers| peers.get(node) == Some(incarnation));
        state.nodes.get(node).is_some_and(|member| member.has_probed && is_live(&member.incarnation))
    }

    pub(crate) fn is_peer_responsive(&self, node: &NodeName) -> bool {
        self.peers.as_ref().is_none_or(|peers| peers.contains_key(node))
    }

    /// Returns what a start or stop of the resource must wait for, or `None` if the order allows it now.
    pub(crate) fn order_blocker(
        &self,
        resource: &LocalResource,
        action: Action,
        evaluation: &ResourceEvaluation,
    ) -> Option<OrderBlocker> {
        let pending = self.index.actions.pending(&resource.spec.id, &self.local, action)?;
        let op_action = if action == Action::Start { OpAction::Start } else { OpAction::Stop };
        let has_begun = |leader: &&ResourceId| {
            let op = self.resources.get(*leader).and_then(|leader| leader.op.as_ref());
            // An address is restored whatever the state of the earlier members.
            op.is_some_and(|op| op.action == op_action && !op.cancelled)
                && (action == Action::Stop || self.local_state(leader) == LocalState::Starting)
        };
        let leader = pending.follows.as_ref().filter(|leader| !has_begun(leader)).map(|leader| Blocker {
            kind: BlockerKind::Member,
            resource: leader.clone(),
            node: Some(self.local.clone()),
            action,
        });

        let Some(blocker) = pending.blocker.as_ref().or(leader.as_ref()) else {
            return self.announcement_blocker(resource, action, evaluation).or_else(|| self.decision_blocker(resource));
        };
        let is_local = blocker.node.as_ref() == Some(&self.local);
        Some(OrderBlocker {
            reason: self.describe_blocker(blocker, action),
            is_persistent: !pending.is_possible,
            is_ordinary: is_local && (pending.is_possible || blocker.kind == BlockerKind::Member),
        })
    }

    /// Returns a blocker while a step of the planner for a related group is undecided. Another node may learn of the decision
    /// first, and begin an action that this one must follow.
    fn decision_blocker(&self, resource: &LocalResource) -> Option<OrderBlocker> {
        let (id, actions) = (&resource.spec.id, &self.index.actions);
        let may_wait = self.has_lease && !self.stop_everything && actions.spans_nodes(id);
        let component = actions.component_of(id).filter(|_| may_wait)?;
        let group = self.undecided_groups.iter().find(|group| self.component_of_group(group) == Some(component))?;
        Some(OrderBlocker::transient(format!("it is waiting for the cluster's decision on {group}")))
    }

    fn component_of_group(&self, group: &GroupId) -> Option<usize> {
        self.index.actions.component_of(&self.cluster_state.as_ref()?.model.group(group)?.resources.first()?.id)
    }

    /// Returns the groups of the last [`ExecutorInput::UndecidedGroups`](crate::ExecutorInput::UndecidedGroups).
    pub fn undecided_groups(&self) -> &BTreeSet<GroupId> {
        &self.undecided_groups
    }

    pub(crate) fn set_undecided_groups(&mut self, groups: BTreeSet<GroupId>) {
        let components = |groups: &BTreeSet<GroupId>| -> BTreeSet<usize> {
            groups.iter().filter_map(|group| self.component_of_group(group)).collect()
        };
        let decided = &components(&self.undecided_groups) - &components(&groups);
        let ready =
            decided.into_iter().flat_map(|component| self.index.actions.ready_resources(component, &self.local));
        for id in ready.cloned().collect::<Vec<_>>() {
            self.mark_dirty(&id);
        }
        self.undecided_groups = groups;
    }

    /// Returns why `action` is waiting, as the status shows it.
    fn describe_blocker(&self, blocker: &Blocker, action: Action) -> String {
        let id = &blocker.resource;
        let spec = self.resources.get(id).map(|resource| &resource.spec);
        let name = spec.map_or(id.as_str(), |spec| spec.primitive());
        match (blocker.kind, blocker.node.as_ref()) {
            (BlockerKind::Removal, _) => format!("it is waiting for {id} to stop"),
            (BlockerKind::Predecessor, None) if spec.is_some_and(|spec| spec.is_promoted_role()) => {
                format!("it needs {name}, which is not promoted")
            }
            (BlockerKind::Predecessor, None) => format!("it needs {name}, which is not running"),
            (BlockerKind::Demotion, Some(node)) => format!("it is waiting for {name} to be demoted on {node}"),
            (_, Some(node)) if *node != self.local => {
                let verb = if blocker.action == Action::Start { "start" } else { "stop" };
                format!("it is waiting for {id} to {verb} on {node}")
            }
            _ if action == Action::Stop => format!("it cannot stop while {id} is active"),
            _ => format!("it is waiting for {id}"),
        }
    }
}
