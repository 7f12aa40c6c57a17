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
use hearth_cib::{OVERRIDES_FROM, Record, ResourceState};
use hearth_model::graph::{MAINTENANCE_ATTRIBUTE, Management, Vertex};
use hearth_types::{NodeName, ResourceId};

use crate::Executor;
use crate::blocker::Wait;
use crate::local::{Local, State, Why};
use crate::survey::{Intent, Survey};

/// A dependent that may be active on another node.
struct Dependent<'a> {
    id: ResourceId,
    node: &'a NodeName,
    /// False if it is unmanaged, in maintenance, or its stop has failed.
    can_stop: bool,
}

impl Executor {
    /// Returns true if a resource is being restarted in place, and the cluster state can say so.
    fn is_restarting(&self, it: &Local, survey: &Survey) -> bool {
        let (id, intent) = (&it.spec.id, survey.intent(&it.spec.id));
        let is_restarting = match it.state {
            State::Running | State::Dirty(Why::Failed) => intent == Intent::Run && survey.must_stop(id),
            // Putting back an address restarts nothing.
            State::Stopped if it.is_address() && it.has_run => false,
            State::Stopped => {
                intent != Intent::Rest && self.agreed_state(id).is_some_and(|it| it != ResourceState::Stopped)
            }
            State::Unknown | State::Gone | State::Dirty(_) => false,
        };
        is_restarting && self.wanted(id) && self.record.as_ref().is_some_and(|it| it.wire_version >= OVERRIDES_FROM)
    }

    /// Returns true if a resource is being restarted in place and may have a mandatory dependent on another node.
    pub(crate) fn restart_concerns_peers(&self, it: &Local, survey: &Survey) -> bool {
        let Some(record) = self.record.as_ref().filter(|_| !self.remote_vertices(it).is_empty()) else { return false };
        let is_only_here = |vertex: &Vertex| record.wants(&vertex.resource.as_str().into(), &self.local).is_some();
        self.is_restarting(it, survey)
            && !self.remote_vertices(it).iter().all(|vertex| !vertex.promoted && is_only_here(vertex))
    }

    /// Returns true if a restart is to be reported. Besides dependents, it delays starts and promotions on other nodes.
    pub(crate) fn reports_restart(&self, it: &Local, survey: &Survey) -> bool {
        // The DC verifies a new definition by the start that follows.
        let is_verified = self.record.as_ref().is_some_and(|record| record.wire_version >= hearth_cib::VERIFIES_FROM);
        if is_verified && it.needs_restart() && self.is_restarting(it, survey) {
            return true;
        }

        let Some(edges) = self.graph.edges(&it.spec) else { return false };
        let is_awaited = edges.is_awaited_remotely && (edges.remote_dependents.is_empty() || edges.is_observed);
        let delays_others = || is_awaited || self.roles_of(it).next().is_some();
        self.restart_concerns_peers(it, survey) || (delays_others() && self.is_restarting(it, survey))
    }

    /// Returns what the stop or start of a restart must wait for on other nodes.
    pub(crate) fn remote_blocker(&self, it: &Local, survey: &Survey) -> Option<Wait> {
        let is_alone = self.peers.as_ref().is_some_and(|peers| peers.is_empty());
        let record = self.record.as_ref().filter(|_| !is_alone && self.restart_concerns_peers(it, survey))?;
        let id = &it.spec.id;
        if self.outbox.newest(id).is_some() || self.agreed_state(id) == Some(ResourceState::Started) {
            return Some(Wait::Remote {
                reason: "it is announcing its restart to the other nodes".into(),
                is_lasting: false,
            });
        }
        // Once the resource is down, a dependent that cannot stop is better off if it comes back.
        let counts = |other: &Dependent<'_>| (other.can_stop || it.holds()) && self.responds(other.node);
        let Dependent { id, node, can_stop } = self.remote_dependents(record, it).find(counts)?;
        Some(Wait::Remote { reason: format!("it is waiting for {id} to stop on {node}"), is_lasting: !can_stop })
    }

    /// Returns true if a dependent on another node is still to be stopped for a restart of this resource.
    pub(crate) fn has_stale_dependent(&self, it: &Local) -> bool {
        self.record.as_ref().is_some_and(|record| self.remote_dependents(record, it).any(|other| other.can_stop))
    }

    /// Returns true if the states that a node has reported are current: they are not from before its reboot or its loss.
    pub(crate) fn is_current(&self, record: &Record, node: &NodeName) -> bool {
        let is_heard = |incarnation| self.peers.as_ref().is_none_or(|peers| peers.get(node) == Some(incarnation));
        record.nodes.get(node).is_some_and(|known| known.probed && is_heard(&known.incarnation))
    }

    /// Returns the state of a resource on this node as the cluster state shows it.
    pub(crate) fn agreed_state(&self, id: &ResourceId) -> Option<ResourceState> {
        self.record.as_ref()?.states.get(&(id.clone(), self.local.clone())).copied()
    }

    pub(crate) fn responds(&self, node: &NodeName) -> bool {
        self.peers.as_ref().is_none_or(|peers| peers.contains_key(node))
    }

    fn remote_vertices(&self, it: &Local) -> &[Vertex] {
        self.graph.edges(&it.spec).map_or(&[], |edges| &edges.remote_dependents)
    }

    /// Returns the dependents on other members. There are none while another instance of the same clone serves them.
    fn remote_dependents<'a>(&'a self, record: &'a Record, it: &'a Local) -> impl Iterator<Item = Dependent<'a>> {
        let peers = move || record.node_order.iter().filter(move |node| **node != self.local);
        let own = Vertex::of(&it.spec);
        let serves = |node: &NodeName| self.instance_ids(&own, node).iter().any(|id| record.is_started(id, node));
        let vertices = if it.spec.is_cloned() && peers().any(serves) { &[] } else { self.remote_vertices(it) };
        peers().filter(|node| record.is_admitted(node)).flat_map(move |node| {
            let ids = vertices.iter().flat_map(move |vertex| self.instance_ids(vertex, node));
            let active = ids.filter(move |id| record.flag(id, node).is_some());
            active.map(move |id| Dependent { can_stop: self.can_stop(record, &id, node), id, node })
        })
    }

    /// Returns true if another node may act on its instance of a resource.
    pub(crate) fn can_stop(&self, record: &Record, id: &ResourceId, node: &NodeName) -> bool {
        let is_managed = record.model.resource(id).is_none_or(|(group, _)| {
            let mut modes = group.resources.iter().map(|member| self.graph.management(member));
            record.maintenance_of(&group.id).is_none() && modes.all(|mode| mode == Management::Managed)
        });
        is_managed
            && !self.graph.is_node_in_maintenance(node, record.attribute(node, MAINTENANCE_ATTRIBUTE))
            && !record.is_blocked(id, node)
    }
}
