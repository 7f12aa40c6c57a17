//! Stops the mandatory dependents on other nodes while a resource is restarted in place.
//!
//! The planner orders all other starts and stops across nodes. A restart is this node's own decision, so it runs as follows:
//!
//! 1. This node reports the resource as failed or stale, and waits until that is agreed. No dependent can start after that.
//! 2. The planner stops the dependents on other nodes, and their flags clear.
//! 3. This node restarts the resource and reports it as started. The planner starts the dependents again.
//!
//! The restart does not wait for an unresponsive node. The final report is then withheld until the dependents on that
//! node have stopped, or until the node is lost. This ensures that those dependents are still restarted.

use alloc::format;
use hearth_cib::{ClusterState, OVERRIDES_WIRE_VERSION, ResourceState};
use hearth_model::graph::{MAINTENANCE_ATTRIBUTE, Management, Vertex};
use hearth_types::{NodeName, OpAction, ResourceId};

use crate::Executor;
use crate::blocker::OrderBlocker;
use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{DirtyReason, LocalResource, ResourcePhase};

/// The first wire version in which a planned stop is reported when it begins. An older daemon would announce that report
/// as a restart.
const STOP_REPORT_WIRE_VERSION: u8 = 7;

/// A dependent that may be active on another node.
struct RemoteDependent<'a> {
    id: ResourceId,
    node: &'a NodeName,
    /// False if the dependent is unmanaged or in maintenance, or its stop has failed.
    can_be_stopped: bool,
}

impl Executor {
    /// Returns true if a resource is being restarted in place, and the cluster's wire version supports reporting that.
    fn is_restarting(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        let (id, intent) = (&resource.spec.id, evaluation.intent(&resource.spec.id));
        let is_restarting = match resource.state {
            ResourcePhase::Running | ResourcePhase::Dirty(DirtyReason::Failed) => {
                intent == ResourceIntent::Run && evaluation.must_stop(id) && self.postponed_restart(resource).is_none()
            }
            // Restoring an address does not restart its dependents.
            ResourcePhase::Stopped if resource.is_address() && resource.has_run => false,
            ResourcePhase::Stopped => {
                intent != ResourceIntent::HandsOff
                    && self.agreed_state(id).is_some_and(|agreed| agreed != ResourceState::Stopped)
            }
            ResourcePhase::Unknown | ResourcePhase::Missing | ResourcePhase::Dirty(_) => false,
        };
        is_restarting
            && self.is_assigned_here(id)
            && self.cluster_state.as_ref().is_some_and(|state| state.wire_version >= OVERRIDES_WIRE_VERSION)
    }

    /// Returns true if a resource is being restarted in place and may have a mandatory dependent on another node.
    pub(crate) fn restart_concerns_peers(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        let Some(state) = self.cluster_state.as_ref().filter(|_| !self.remote_dependent_vertices(resource).is_empty())
        else {
            return false;
        };
        let is_only_here =
            |vertex: &Vertex| state.assignment_for(&vertex.resource.as_str().into(), &self.local).is_some();
        self.is_restarting(resource, evaluation)
            && !self.remote_dependent_vertices(resource).iter().all(|vertex| !vertex.promoted && is_only_here(vertex))
    }

    /// Returns true if a local restart must be reported to the cluster. Other nodes need the report to stop dependents,
    /// and to delay their own starts and promotions.
    pub(crate) fn should_report_restart(&self, resource: &LocalResource, evaluation: &ResourceEvaluation) -> bool {
        // The DC verifies a changed definition by observing the start that follows the restart, so it must learn of the
        // restart.
        let is_verified = self
            .cluster_state
            .as_ref()
            .is_some_and(|state| state.wire_version >= hearth_cib::VERIFICATION_WIRE_VERSION);
        if is_verified && resource.needs_restart() && self.is_restarting(resource, evaluation) {
            return true;
        }

        let Some(edges) = self.graph.edges(&resource.spec) else { return false };
        let is_awaited = edges.is_awaited_remotely && (edges.remote_dependents.is_empty() || edges.is_observed);
        let delays_others = || is_awaited || self.promoted_roles_of(resource).next().is_some();
        self.restart_concerns_peers(resource, evaluation)
            || (delays_others() && self.is_restarting(resource, evaluation))
    }

    /// Returns true if a resource is stopping, and other nodes must no longer count it as started. The planner may assign
    /// it here again before the stop has ended, and would then start its dependents.
    pub(crate) fn should_report_stop(&self, state: &ClusterState, resource: &LocalResource) -> bool {
        resource.is_running_action(OpAction::Stop)
            && state.wire_version >= STOP_REPORT_WIRE_VERSION
            && state.active_flag(&resource.spec.id, &self.local).is_some()
            && self.graph.edges(&resource.spec).is_some_and(|edges| edges.is_awaited_remotely)
    }

    /// Returns a mandatory dependent that is active on another node and cannot be stopped.
    pub(crate) fn unstoppable_remote_dependent(&self, resource: &LocalResource) -> Option<ResourceId> {
        let mut dependents = self.remote_dependents(self.cluster_state.as_ref()?, resource);
        dependents.find(|other| !other.can_be_stopped && self.is_peer_responsive(other.node)).map(|other| other.id)
    }

    /// Returns what a local restart must wait for on other nodes, before the resource is stopped or started again.
    pub(crate) fn remote_blocker(
        &self,
        resource: &LocalResource,
        evaluation: &ResourceEvaluation,
    ) -> Option<OrderBlocker> {
        let is_alone = self.peers.as_ref().is_some_and(|peers| peers.is_empty());
        let state =
            self.cluster_state.as_ref().filter(|_| !is_alone && self.restart_concerns_peers(resource, evaluation))?;
        let id = &resource.spec.id;
        if self.outbox.newest_state_report(id).is_some() || self.agreed_state(id) == Some(ResourceState::Started) {
            return Some(OrderBlocker::Remote {
                reason: "it is announcing its restart to the other nodes".into(),
                is_persistent: false,
            });
        }

        // Do not keep a stopped resource down for a dependent that cannot be stopped. That dependent is better served
        // if the resource starts again.
        let must_await = |other: &RemoteDependent<'_>| {
            (other.can_be_stopped || resource.is_active()) && self.is_peer_responsive(other.node)
        };
        let RemoteDependent { id, node, can_be_stopped } = self.remote_dependents(state, resource).find(must_await)?;
        Some(OrderBlocker::Remote {
            reason: format!("it is waiting for {id} to stop on {node}"),
            is_persistent: !can_be_stopped,
        })
    }

    /// Returns true if a dependent on another node still has to be stopped for a restart of this resource.
    pub(crate) fn has_unstopped_remote_dependent(&self, resource: &LocalResource) -> bool {
        self.cluster_state
            .as_ref()
            .is_some_and(|state| self.remote_dependents(state, resource).any(|other| other.can_be_stopped))
    }

    /// Returns true if the states that a node has reported are current: they are not from before its reboot or its loss.
    pub(crate) fn has_current_reports(&self, state: &ClusterState, node: &NodeName) -> bool {
        let is_live = |incarnation| self.peers.as_ref().is_none_or(|peers| peers.get(node) == Some(incarnation));
        state.nodes.get(node).is_some_and(|member| member.has_probed && is_live(&member.incarnation))
    }

    /// Returns the state of a resource on this node as the cluster state shows it.
    pub(crate) fn agreed_state(&self, id: &ResourceId) -> Option<ResourceState> {
        self.cluster_state.as_ref()?.states.get(&(id.clone(), self.local.clone())).copied()
    }

    pub(crate) fn is_peer_responsive(&self, node: &NodeName) -> bool {
        self.peers.as_ref().is_none_or(|peers| peers.contains_key(node))
    }

    fn remote_dependent_vertices(&self, resource: &LocalResource) -> &[Vertex] {
        self.graph.edges(&resource.spec).map_or(&[], |edges| &edges.remote_dependents)
    }

    /// Returns the mandatory dependents that may be active on other members. The result is empty if the resource is a
    /// clone and another of its instances is running, because that instance serves the dependents.
    fn remote_dependents<'a>(
        &'a self,
        state: &'a ClusterState,
        resource: &'a LocalResource,
    ) -> impl Iterator<Item = RemoteDependent<'a>> {
        let peers = move || state.node_order.iter().filter(move |node| **node != self.local);
        let vertex = Vertex::from_spec(&resource.spec);
        let serves = |node: &NodeName| self.instance_ids(&vertex, node).iter().any(|id| state.is_started(id, node));
        let vertices = if resource.spec.is_cloned() && peers().any(serves) {
            &[]
        } else {
            self.remote_dependent_vertices(resource)
        };
        peers().filter(|node| state.is_admitted(node)).flat_map(move |node| {
            let ids = vertices.iter().flat_map(move |vertex| self.instance_ids(vertex, node));
            let active = ids.filter(move |id| state.active_flag(id, node).is_some());
            active.map(move |id| RemoteDependent { can_be_stopped: self.can_be_stopped(state, &id, node), id, node })
        })
    }

    /// Returns true if `node` can stop its instance of a resource: the resource is managed, not in maintenance, and not
    /// blocked.
    pub(crate) fn can_be_stopped(&self, state: &ClusterState, id: &ResourceId, node: &NodeName) -> bool {
        let is_managed = state.model.resource(id).is_none_or(|(group, _)| {
            let mut modes = group.resources.iter().map(|member| self.graph.management(member));
            state.maintenance_of(&group.id).is_none() && modes.all(|mode| mode == Management::Managed)
        });
        is_managed
            && !self.graph.is_node_in_maintenance(node, state.attribute(node, MAINTENANCE_ATTRIBUTE))
            && !state.is_blocked(id, node)
    }
}
