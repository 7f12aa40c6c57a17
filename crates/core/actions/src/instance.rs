//! The facts about one resource on one node, from which the actions are derived.

use hearth_cib::{ActionForecast, ClusterState, Migration, ResourceState};
use hearth_model::graph::Graph;
use hearth_types::{AssignmentId, FailurePolicy, MultipleActive, NodeName, OnFail, ResourceSpec};

/// The current activity of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The instance has not been probed since its daemon started.
    Unknown,
    /// The instance is not active.
    Stopped,
    /// A start is in progress. On another node, the start may also still be waiting.
    Starting,
    /// The instance is serving its dependents.
    Running,
    /// The instance is active, but is not serving its dependents.
    Failed,
    /// A stop is in progress.
    Stopping,
    /// Another node is restarting the instance in place, and may have stopped it already.
    Restarting,
}

/// The reason why an instance must stop, whatever its predecessors do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopCause {
    /// The node does not know yet whether the instance must restart, for example because a reload is pending.
    Undecided,
    /// The instance is restored underneath its dependents, like an address.
    Repair,
    /// The definition has changed. The restart is postponed while a dependent cannot stop.
    Change,
    /// The instance has failed, or its node is restarting it for another reason.
    Failure,
    /// The planner has withdrawn it from the node, or is going to.
    Placement,
}

/// The extent to which Hearth can act on an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Control {
    /// There is no restriction.
    Managed,
    /// The node may restart the instance, but the planner does not withdraw it.
    Pinned,
    /// The instance is neither started nor stopped.
    Unmanaged,
    /// The stop of the instance has failed.
    Stuck,
}

/// The state of an instance's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The node follows the cluster state.
    Online,
    /// The node is shutting down, so its stops do not wait for those that cannot happen.
    Leaving,
    /// The node is a member, but does not respond. The planner waits for its stops until it is lost; other nodes do not.
    Silent,
    /// The node is not a member.
    Lost,
}

/// A resource on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// The node on which the resource may be active or should run.
    pub node: NodeName,
    /// The state of that node.
    pub presence: Presence,
    /// The current activity.
    pub phase: Phase,
    /// True if the instance should be running in the end.
    pub is_wanted: bool,
    /// True if the node may run the instance now. Only the node itself knows of reasons outside the cluster state, such as a lost lease.
    pub is_assigned: bool,
    /// The log entry under which the instance became active on the node, if it is.
    pub assigned_at: Option<AssignmentId>,
    /// The instance's own reason to stop.
    pub stop_cause: Option<StopCause>,
    /// The extent to which Hearth can act on the instance.
    pub control: Control,
    /// True if something other than an order keeps the instance from starting soon.
    pub is_stalled: bool,
    /// True if the cluster state shows that the instance has failed, as opposed to restarting for another reason.
    pub has_failed: bool,
    /// True if the start of a local instance has failed, and other nodes still see it as starting.
    pub has_unreported_failure: bool,
    /// True for both ends of a live migration, during which the dependents keep running.
    pub is_migrating: bool,
    /// True if the earlier members of its group, or the clone instance of this role, may stop while it is active.
    pub is_expendable: bool,
}

impl Instance {
    /// Returns a managed instance on an online node that is stopped and not wanted.
    pub fn stopped(node: &NodeName) -> Instance {
        Instance {
            node: node.clone(),
            presence: Presence::Online,
            phase: Phase::Stopped,
            is_wanted: false,
            is_assigned: false,
            assigned_at: None,
            stop_cause: None,
            control: Control::Managed,
            is_stalled: false,
            has_failed: false,
            has_unreported_failure: false,
            is_migrating: false,
            is_expendable: false,
        }
    }

    /// Returns an instance as the cluster state shows it, with its assignment as its target.
    pub fn recorded(
        state: &ClusterState,
        graph: &Graph,
        policy: &FailurePolicy,
        spec: &ResourceSpec,
        node: &NodeName,
        presence: Presence,
    ) -> Instance {
        let id = &spec.id;
        if state.active_flag(id, node).is_none() {
            return Instance { presence, ..Instance::stopped(node) };
        }

        let is_assigned = state.assignment_for(id, node).is_some();
        let forecast = state.action_forecast(id, node);
        let (may_restart, is_stalled) =
            (forecast == Some(ActionForecast::MayRestart), forecast == Some(ActionForecast::Stalled));
        let reported = match state.states.get(&(id.clone(), node.clone())) {
            Some(ResourceState::Failed) if policy.on_fail(id) == OnFail::Ignore => Some(&ResourceState::Started),
            reported => reported,
        };

        // A node that shuts down also stops its unmanaged resources.
        let is_given_up = presence == Presence::Leaving || reported == Some(&ResourceState::Stale);
        let is_managed = is_managed(state, graph, spec, node) || (!is_assigned && is_given_up);

        let phase = match reported {
            Some(ResourceState::Started) if state.nodes.get(node).is_some_and(|node| node.has_probed) => Phase::Running,
            Some(ResourceState::Started) => Phase::Unknown,
            Some(ResourceState::Stopped) if !is_managed => Phase::Stopped,
            Some(ResourceState::Stopped) | None => Phase::Starting,
            Some(ResourceState::Blocked) => Phase::Failed,
            // A node withdraws its forecast when the stop of a restart has ended.
            Some(_) if is_assigned && !may_restart => Phase::Restarting,
            Some(_) => Phase::Failed,
        };
        let stop_cause = match phase {
            _ if !is_managed => None,
            _ if !is_assigned => Some(StopCause::Placement),
            _ if reported == Some(&ResourceState::Failed) && spec.address().is_some() => Some(StopCause::Repair),
            Phase::Failed | Phase::Restarting => Some(StopCause::Failure),
            _ => may_restart.then_some(StopCause::Undecided),
        };
        let control = match reported {
            _ if !is_managed => Control::Unmanaged,
            Some(ResourceState::Blocked) => Control::Stuck,
            Some(ResourceState::Started) if is_stalled && !is_assigned => Control::Stuck,
            _ => Control::Managed,
        };

        Instance {
            presence,
            phase,
            is_wanted: is_assigned,
            is_assigned,
            assigned_at: state.active_flag(id, node),
            stop_cause,
            control,
            is_stalled,
            has_failed: matches!(reported, Some(ResourceState::Failed | ResourceState::Unknown)),
            is_migrating: state.migrations.get(id).is_some_and(Migration::is_in_progress),
            ..Instance::stopped(node)
        }
    }

    /// Lets a running promotion continue although its role was removed, because it will take over another role of its clone.
    pub fn retain_promotion(&mut self) {
        if self.phase == Phase::Running {
            self.stop_cause = None;
        }
    }

    /// Returns true unless the instance is known to be stopped.
    pub fn is_active(&self) -> bool {
        self.phase != Phase::Stopped
    }
}

/// Returns true if `node` may start and stop a resource.
fn is_managed(state: &ClusterState, graph: &Graph, spec: &ResourceSpec, node: &NodeName) -> bool {
    state.crm_manages(graph, spec, node)
        && state.model.resource(&spec.id).is_none_or(|(group, _)| state.maintenance_of(&group.id).is_none())
        && state.overrides.duplicates_of(&spec.id, MultipleActive::Block).is_none()
}
