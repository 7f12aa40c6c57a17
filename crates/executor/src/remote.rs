//! Stops the mandatory dependents on other nodes while a resource is restarted in place.
//!
//! The planner orders all other starts and stops across nodes. A restart is this node's own decision, so it runs as follows:
//!
//! 1. This node reports the resource as failed or stale, and waits until that is agreed. No dependent can start after that.
//! 2. The planner stops the dependents on other nodes, and their flags clear.
//! 3. This node restarts the resource and reports it as started. The planner starts the dependents again.
//!
//! A node that cannot respond is not waited for. The last report is then withheld until its dependents have stopped or the
//! node is lost, so that they are restarted after all.

use alloc::format;
use hearth_cib::{ClusterState, OVERRIDES_WIRE_VERSION, ResourceState};
use hearth_model::graph::{MAINTENANCE_ATTRIBUTE, Management, Vertex};
use hearth_types::{NodeName, ResourceId};

use crate::Executor;
use crate::blocker::Wait;
use crate::evaluation::{Evaluation, Intent};
use crate::local::{DirtyReason, LocalResource, ResourcePhase};

/// A dependent that may be active on another node.
struct Dependent<'a> {
    id: ResourceId,
    node: &'a NodeName,
    /// False if the dependent is unmanaged or in maintenance, or its stop has failed.
    can_stop: bool,
}

impl Executor {
    /// Returns true if a resource is being restarted in place, and the cluster state can say so.
    fn is_restarting(&self, resource: &LocalResource, evaluation: &Evaluation) -> bool {
        let (id, intent) = (&resource.spec.id, evaluation.intent(&resource.spec.id));
        let is_restarting = match resource.state {
            ResourcePhase::Running | ResourcePhase::Dirty(DirtyReason::Failed) => {
                intent == Intent::Run && evaluation.must_stop(id)
            }
            // Putting back an address restarts nothing.
            ResourcePhase::Stopped if resource.is_address() && resource.has_run => false,
            ResourcePhase::Stopped => {
                intent != Intent::HandsOff
                    && self.agreed_state(id).is_some_and(|agreed| agreed != ResourceState::Stopped)
            }
            ResourcePhase::Unknown | ResourcePhase::Missing | ResourcePhase::Dirty(_) => false,
        };
        is_restarting
            && self.is_wanted(id)
            && self.cluster_state.as_ref().is_some_and(|state| state.wire_version >= OVERRIDES_WIRE_VERSION)
    }

    /// Returns true if a resource is being restarted in place and may have a mandatory dependent on another node.
    pub(crate) fn restart_concerns_peers(&self, resource: &LocalResource, evaluation: &Evaluation) -> bool {
        let Some(state) = self.cluster_state.as_ref().filter(|_| !self.remote_vertices(resource).is_empty()) else {
            return false;
        };
        let is_only_here =
            |vertex: &Vertex| state.assignment_for(&vertex.resource.as_str().into(), &self.local).is_some();
        self.is_restarting(resource, evaluation)
            && !self.remote_vertices(resource).iter().all(|vertex| !vertex.promoted && is_only_here(vertex))
    }

    /// Returns true if a restart is to be reported. Besides dependents, it delays starts and promotions on other nodes.
    pub(crate) fn reports_restart(&self, resource: &LocalResource, evaluation: &Evaluation) -> bool {
        // The DC verifies a new definition by the start that follows.
        let is_verified = self
            .cluster_state
            .as_ref()
            .is_some_and(|state| state.wire_version >= hearth_cib::VERIFICATION_WIRE_VERSION);
        if is_verified && resource.needs_restart() && self.is_restarting(resource, evaluation) {
            return true;
        }

        let Some(edges) = self.graph.edges(&resource.spec) else { return false };
        let is_awaited = edges.is_awaited_remotely && (edges.remote_dependents.is_empty() || edges.is_observed);
        let delays_others = || is_awaited || self.roles_of(resource).next().is_some();
        self.restart_concerns_peers(resource, evaluation)
            || (delays_others() && self.is_restarting(resource, evaluation))
    }

    /// Returns the event on other nodes that the stop or start of a restart must wait for.
    pub(crate) fn remote_blocker(&self, resource: &LocalResource, evaluation: &Evaluation) -> Option<Wait> {
        let is_alone = self.peers.as_ref().is_some_and(|peers| peers.is_empty());
        let state =
            self.cluster_state.as_ref().filter(|_| !is_alone && self.restart_concerns_peers(resource, evaluation))?;
        let id = &resource.spec.id;
        if self.outbox.newest(id).is_some() || self.agreed_state(id) == Some(ResourceState::Started) {
            return Some(Wait::Remote {
                reason: "it is announcing its restart to the other nodes".into(),
                is_lasting: false,
            });
        }

        // Once the resource is down, a dependent that cannot stop is better off if it comes back.
        let must_await = |other: &Dependent<'_>| (other.can_stop || resource.is_active()) && self.responds(other.node);
        let Dependent { id, node, can_stop } = self.remote_dependents(state, resource).find(must_await)?;
        Some(Wait::Remote { reason: format!("it is waiting for {id} to stop on {node}"), is_lasting: !can_stop })
    }

    /// Returns true if a dependent on another node is still to be stopped for a restart of this resource.
    pub(crate) fn has_stale_dependent(&self, resource: &LocalResource) -> bool {
        self.cluster_state
            .as_ref()
            .is_some_and(|state| self.remote_dependents(state, resource).any(|other| other.can_stop))
    }

    /// Returns true if the states that a node has reported are current: they are not from before its reboot or its loss.
    pub(crate) fn is_current(&self, state: &ClusterState, node: &NodeName) -> bool {
        let is_live = |incarnation| self.peers.as_ref().is_none_or(|peers| peers.get(node) == Some(incarnation));
        state.nodes.get(node).is_some_and(|member| member.probed && is_live(&member.incarnation))
    }

    /// Returns the state of a resource on this node as the cluster state shows it.
    pub(crate) fn agreed_state(&self, id: &ResourceId) -> Option<ResourceState> {
        self.cluster_state.as_ref()?.states.get(&(id.clone(), self.local.clone())).copied()
    }

    pub(crate) fn responds(&self, node: &NodeName) -> bool {
        self.peers.as_ref().is_none_or(|peers| peers.contains_key(node))
    }

    fn remote_vertices(&self, resource: &LocalResource) -> &[Vertex] {
        self.graph.edges(&resource.spec).map_or(&[], |edges| &edges.remote_dependents)
    }

    /// Returns the dependents on other members. There are none while another instance of the same clone serves them.
    fn remote_dependents<'a>(
        &'a self,
        state: &'a ClusterState,
        resource: &'a LocalResource,
    ) -> impl Iterator<Item = Dependent<'a>> {
        let peers = move || state.node_order.iter().filter(move |node| **node != self.local);
        let vertex = Vertex::from_spec(&resource.spec);
        let serves = |node: &NodeName| self.instance_ids(&vertex, node).iter().any(|id| state.is_started(id, node));
        let vertices =
            if resource.spec.is_cloned() && peers().any(serves) { &[] } else { self.remote_vertices(resource) };
        peers().filter(|node| state.is_admitted(node)).flat_map(move |node| {
            let ids = vertices.iter().flat_map(move |vertex| self.instance_ids(vertex, node));
            let active = ids.filter(move |id| state.flag(id, node).is_some());
            active.map(move |id| Dependent { can_stop: self.can_stop(state, &id, node), id, node })
        })
    }

    /// Returns true if another node may act on its instance of a resource.
    pub(crate) fn can_stop(&self, state: &ClusterState, id: &ResourceId, node: &NodeName) -> bool {
        let is_managed = state.model.resource(id).is_none_or(|(group, _)| {
            let mut modes = group.resources.iter().map(|member| self.graph.management(member));
            state.maintenance_of(&group.id).is_none() && modes.all(|mode| mode == Management::Managed)
        });
        is_managed
            && !self.graph.is_node_in_maintenance(node, state.attribute(node, MAINTENANCE_ATTRIBUTE))
            && !state.is_blocked(id, node)
    }
}
