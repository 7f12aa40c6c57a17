//! The `CRM_meta_notify_*` variables, which tell an agent what the instances of its clone are doing.

use crate::cluster::Cluster;
use hearth_cib::{ClusterState, ResourceState};
use hearth_types::{Instance, NodeName, NotifyList, OpAction, ResourceId};

/// The instance of a clone on one node.
pub(super) struct NodeInstance<'a> {
    pub(super) node: &'a NodeName,
    pub(super) is_active: bool,
    /// True if the instance is active, or may be starting.
    pub(super) may_be_active: bool,
    is_promoted: bool,
}

/// An operation on one instance, with the facts that tell which operations will follow it.
pub(super) struct InstanceTransition<'a> {
    /// The node of the instance.
    pub(super) node: &'a NodeName,
    /// `start`, `stop`, `promote` or `demote`.
    pub(super) operation: &'static str,
    /// True if the instance should be running when the transition is complete.
    pub(super) should_run: bool,
    /// True if the instance has failed, and will therefore be stopped.
    pub(super) has_failed: bool,
    /// True if the instance will be promoted again after its recovery.
    pub(super) keeps_role: bool,
    /// The node whose demotion began a switchover.
    pub(super) demoted: Option<&'a NodeName>,
}

/// Returns the OCF name of an operation on an instance or a promoted role.
pub(super) fn ocf_operation_name(resource: &ResourceId, action: OpAction) -> &'static str {
    match (Instance::split(resource.as_str()).1.is_promoted(), action) {
        (true, OpAction::Start) => "promote",
        (true, _) => "demote",
        (false, OpAction::Start) => "start",
        (false, _) => "stop",
    }
}

fn is_active(state: &ClusterState, id: &ResourceId, node: &NodeName) -> bool {
    use ResourceState::{Blocked, Failed, Stale, Started};
    state.active_flag(id, node).is_some()
        && matches!(state.states.get(&(id.clone(), node.clone())), Some(Started | Stale | Failed | Blocked))
}

/// Returns the instances of a primitive, in the order of the nodes. An instance on a silent node counts as inactive.
pub(super) fn clone_instances<'a>(
    cluster: &Cluster,
    state: &'a ClusterState,
    primitive: &str,
) -> Vec<NodeInstance<'a>> {
    let roles = (0..).map(|number| Instance::Promoted(number).id(primitive));
    let roles: Vec<ResourceId> = roles.take_while(|id| state.model.resource(id).is_some()).collect();
    let instance = |node: &'a NodeName| {
        let id = Instance::OnNode(node.as_str()).id(primitive);
        state.model.resource(&id)?;
        let is_alive = node == cluster.local() || cluster.members().is_alive(node);
        let is_running = |id: &ResourceId| is_alive && is_active(state, id, node);
        let may_be_active = is_alive && state.active_flag(&id, node).is_some();
        Some(NodeInstance {
            node,
            is_active: is_running(&id),
            may_be_active,
            is_promoted: roles.iter().any(is_running),
        })
    };
    state.node_order.iter().filter_map(instance).collect()
}

/// Returns the node and the primitive of each notified instance that counts as stopped in `current` because its node was lost.
pub(super) fn implied_stops<'a>(
    previous: &'a ClusterState,
    current: &'a ClusterState,
) -> impl Iterator<Item = (&'a NodeName, &'a str)> {
    let was_lost = |node: &&NodeName| !previous.is_admitted(node) || !current.is_admitted(node);
    previous.node_order.iter().filter(was_lost).flat_map(move |node| {
        let stopped = previous.resources_active_on(node).filter(move |id| current.active_flag(id, node).is_none());
        let specs = stopped.filter(move |id| is_active(previous, id, node)).filter_map(|id| previous.spec(id));
        specs.filter(|spec| spec.is_notified() && !spec.is_promoted_role()).map(move |spec| (node, spec.primitive()))
    })
}

impl InstanceTransition<'_> {
    /// Returns true if `operation` on the acting node belongs to this transition. Databases recognise a recovery by these lists.
    fn includes_operation(&self, operation: &str) -> bool {
        match (self.operation, operation) {
            ("stop", "start") => self.should_run,
            ("demote", "stop") => self.has_failed || !self.should_run,
            ("demote", "start") => self.has_failed && self.should_run,
            ("demote", "promote") => self.has_failed && self.should_run && self.keeps_role,
            (current, other) => current == other,
        }
    }

    /// Returns the variables as `NAME=VALUE`. As in Pacemaker, the roles are those before the transition.
    pub(super) fn variables(&self, primitive: &str, instances: &[NodeInstance<'_>]) -> Vec<String> {
        let is_running =
            |node: &&NodeName| instances.iter().any(|instance| instance.node == *node && instance.is_active);
        let demoted = self.demoted.filter(|_| self.operation == "promote").filter(is_running);
        let was_active = |instance: &NodeInstance<'_>| {
            if instance.node == self.node { self.operation != "start" } else { instance.is_active }
        };
        let was_promoted = |instance: &NodeInstance<'_>| match self.operation {
            "promote" if instance.node == self.node => demoted == Some(instance.node),
            "demote" if instance.node == self.node => true,
            _ => was_active(instance) && (instance.is_promoted || demoted == Some(instance.node)),
        };

        let mut variables = Vec::new();
        let mut add_list = |name: &str, contains: &dyn Fn(&NodeInstance<'_>) -> bool| {
            let listed = instances.iter().enumerate().filter(|(_, instance)| contains(instance));
            let instances = listed.map(|(number, instance)| (number, instance.node.as_str())).collect();
            variables.extend(NotifyList { name, instances }.encode(primitive));
        };
        for operation in ["start", "stop", "promote", "demote"] {
            add_list(operation, &|instance| {
                (instance.node == self.node && self.includes_operation(operation))
                    || (operation == "demote" && demoted == Some(instance.node))
            });
        }
        for name in ["master", "promoted"] {
            add_list(name, &was_promoted);
        }
        for name in ["slave", "unpromoted"] {
            add_list(name, &|instance| was_active(instance) && !was_promoted(instance));
        }
        add_list("active", &was_active);
        add_list("inactive", &|instance| !was_active(instance));
        variables
    }
}
