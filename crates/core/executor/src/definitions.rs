//! Keeps the definition of each resource in step with the cluster state and this node's graph.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::ClusterState;
use hearth_model::graph::{Graph, Vertex};
use hearth_types::{GroupId, Incarnation, NodeName, ResourceId, ResourceSpec};

use crate::changes::is_same_definition;
use crate::local::LocalResource;
use crate::replacement::FormerPosition;
use crate::{Executor, NodeContext, StartedResource};

impl Executor {
    /// Returns true if the executor has already received this ordering graph and digest, so that sending them again
    /// would change nothing.
    pub fn has_graph(&self, graph: &Graph, digest: u64) -> bool {
        let (configured_digest, configured, _) = &self.configured_graph;
        configured == graph && (*configured_digest == digest || (graph.is_empty() && self.latest_graph().is_empty()))
    }

    /// Returns the node context that the executor received last.
    pub fn context(&self) -> NodeContext {
        self.context
    }

    /// Returns the responsive peers with their incarnations, or `None` if the executor has not received them yet.
    pub fn peers(&self) -> Option<&BTreeMap<NodeName, Incarnation>> {
        self.peers.as_ref()
    }

    /// Takes over the list of resources that the previous daemon has started, and their stop order.
    pub(crate) fn inherit_resources(&mut self, started: Vec<StartedResource>) {
        self.inherited_graph = Graph::from_stop_edges(started.iter().flat_map(|resource| {
            resource.stop_edges.iter().map(|edge| (Vertex::from_spec(&resource.spec), edge.clone()))
        }));
        self.adoptable_resources = started.into_iter().map(|resource| (resource.spec.id.clone(), resource)).collect();
        self.invalidate_index();
    }

    /// Returns the active graph, or the previous daemon's stop order if no graph is active yet.
    pub(crate) fn latest_graph(&self) -> &Graph {
        if self.graph.is_empty() { &self.inherited_graph } else { &self.graph }
    }

    /// Activates the ordering graph from this node's files if it has the digest of the cluster state. Returns true if this
    /// call activated it.
    pub(crate) fn activate_graph(&mut self, state: &ClusterState) -> bool {
        let ((configured_digest, graph, is_active), previous) = (&self.configured_graph, self.latest_graph());
        if *is_active || *configured_digest != state.digest || (graph.is_empty() && previous.is_empty()) {
            return false;
        }
        let held = self.resources.values().filter(|resource| resource.may_be_active());
        let unprobed = self.adoptable_resources.values().map(|resource| &resource.spec);
        // A local stop may have to wait for a removed resource on another node.
        let active = held.map(|resource| &*resource.spec).chain(unprobed).chain(state.orphaned_resources.values());
        let active: BTreeSet<&str> = active.map(ResourceSpec::primitive).collect();
        self.graph = graph.with_orphans_of(previous, |name| active.contains(name));
        self.inherited_graph = Graph::default();
        self.configured_graph.2 = true;
        true
    }

    /// Updates all definitions from the cluster state. An unchanged definition is kept, so the resource that runs under
    /// it is not touched.
    pub(crate) fn update_specs(&mut self, state: &ClusterState) {
        let former_positions = self.former_positions(state);
        let was_configured = |id: &ResourceId| self.resources.get(id).is_some_and(|resource| resource.in_model);
        let adds_or_removes_resources = !state.model.resources().all(|(_, spec)| was_configured(&spec.id))
            || self.resources.iter().any(|(id, resource)| resource.in_model && state.model.resource(id).is_none());

        self.resources.values_mut().for_each(|resource| resource.in_model = false);
        let (is_reconfigured, mut added) = (self.probed_generation.is_some(), BTreeSet::new());
        for group in &state.model.groups {
            for (position, spec) in group.resources.iter().enumerate() {
                let is_new = is_reconfigured && !self.resources.contains_key(&spec.id);
                added.extend(is_new.then_some(&spec.id));
                let resource = self.upsert_resource(spec, &group.id);
                // A newly configured address may already be in use on another node that has not had time to report it,
                // so probe for a conflict.
                if is_new && resource.is_address() {
                    resource.ownership.contest();
                }
                resource.in_model = true;
                (resource.former_predecessor, resource.former_dependents) = (None, Vec::new());
                resource.group = group.id.clone();
                resource.position = position;
            }
        }

        if adds_or_removes_resources {
            self.mark_replacements(state, &added);
        }

        for spec in state.orphaned_resources.values() {
            // An orphan may have returned to the model with different exclusive objects. The old instance is then
            // stopped with the definition that it was started with.
            if state.model.resource(&spec.id).is_none() && self.tracked_orphan(state, &spec.id).is_some() {
                self.upsert_resource(spec, &GroupId::from(spec.id.as_str()));
            }
        }

        // The previous daemon may have started resources that the cluster state does not contain, for example because a
        // diverged epoch has won. Track them, so that they are probed and stopped.
        for StartedResource { spec, .. } in self.adoptable_resources.clone().into_values() {
            if state.spec(&spec.id).is_none() {
                self.upsert_resource(&spec, &GroupId::from(spec.id.as_str()));
            }
        }

        for FormerPosition { id, predecessor, dependents } in former_positions {
            if let Some(resource) = self.resources.get_mut(&id) {
                (resource.former_predecessor, resource.former_dependents) = (predecessor, dependents);
            }
        }

        let obsolete = self.resources.iter().filter(|(id, resource)| !self.is_tracked(state, id, resource));
        let obsolete: Vec<ResourceId> = obsolete.map(|(id, _)| id.clone()).collect();
        obsolete.iter().for_each(|id| self.remove_resource(id));
    }

    /// Removes a resource and ends its recurring monitor, which the driver would otherwise run until the daemon stops.
    pub(crate) fn remove_resource(&mut self, id: &ResourceId) {
        let forgotten = self.resources.remove(id);
        forgotten.iter().for_each(|resource| self.close_gap(resource));
        let monitor = forgotten.and_then(|resource| resource.delegated_monitor);
        // The first state of a new cluster lists no resources, so do not cancel monitors before the initial probes are
        // done. The resources return with the next state, and their probes replace the monitors.
        self.obsolete_monitors.extend(monitor.filter(|_| self.probed_generation.is_some()));
        self.index.mark_dirty(id);
        self.removed_ids.push(id.clone());
    }

    /// Returns the local state of a resource, creating it or updating its definition as needed.
    pub(crate) fn upsert_resource(&mut self, spec: &ResourceSpec, group: &GroupId) -> &mut LocalResource {
        let operations = self.graph.operations(spec);
        let refined = operations.map(|operations| operations.applied_to(spec));
        let (spec, operations) = (refined.as_ref().unwrap_or(spec), operations.cloned().unwrap_or_default());
        let spent = self.inherited_released_assignments.as_ref().and_then(|(_, spent)| spent.get(&spec.id)).copied();
        let adoptable = self.adoptable_resources.get(&spec.id);
        let new = || {
            let group = adoptable.and_then(|adoptable| adoptable.group.as_ref()).unwrap_or(group);
            let mut resource = LocalResource::new(Arc::new(spec.clone()), group.clone());
            if let Some(saved) = adoptable {
                resource.position = saved.position;
                resource.former_predecessor.clone_from(&saved.former_predecessor);
                resource.former_dependents.clone_from(&saved.former_dependents);
            }
            resource.released_assignment = spent.unwrap_or(resource.released_assignment);
            resource
        };
        let (now, resource) = (self.now, self.resources.entry(spec.id.clone()).or_insert_with(new));

        if *resource.spec != *spec || resource.operations != operations {
            // The driver keeps repeating a delegated monitor with the old interval, timeouts and environment until it gets
            // a new request.
            let has_new_environment = resource.operations != operations
                || resource.spec.timeouts != spec.timeouts
                || (resource.spec.args != spec.args && !resource.has_outdated_definition());
            let needs_reschedule =
                (resource.spec.monitor != spec.monitor || has_new_environment) && resource.delegated_monitor.is_some();
            if resource.operations != operations {
                resource.operations = operations;
                resource.monitors_due.clear();
            }
            resource.spec = Arc::new(spec.clone());
            if resource.started_spec.as_ref().is_some_and(|running| is_same_definition(running, spec)) {
                resource.started_spec = Some(resource.spec.clone());
            }
            if spec.monitor.is_none() {
                resource.monitor_at = None;
            }
            if needs_reschedule {
                // The next monitor gives the driver the new interval, or tells it that monitoring has ended.
                resource.monitor_at = resource.first_monitor_at(&spec.id, now).or(Some(now));
            }
        }
        resource
    }
}
