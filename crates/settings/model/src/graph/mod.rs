//! The resource graph: which actions wait for which, which resources are managed, and how each is monitored.
//!
//! [`Graph::compile`] derives the graph from a parsed `resources.crm`, and the cluster state
//! stores it. The order within a group, and the order between a clone
//! instance and its promoted role, are implicit and have no edges. The compiler guarantees that the edges and these
//! implicit orders together form no cycle of starts or of stops.

mod checks;
mod cycles;
mod discovery;
mod operations;
mod orders;
mod priorities;
mod stop_time;

pub use crate::ordered::Action;
use crate::{Model, PlacementStrategy, is_true};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_types::{NodeName, ResourceSpec};
use serde::{Deserialize, Serialize};

pub use checks::{FAILBACK_ATTRIBUTE, NodeCheck, NodeChecks};
pub use operations::{Operation, Operations};
pub use priorities::{NodePriority, Priorities};

/// A resource in one role. Promotion is the start of the promoted vertex, and demotion is its stop.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Vertex {
    /// The name of the primitive.
    pub resource: String,
    /// True for the promoted role.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub promoted: bool,
}

impl Vertex {
    /// Returns the vertex that a resource of the cluster state is an instance of.
    pub fn from_spec(spec: &ResourceSpec) -> Vertex {
        Vertex { resource: spec.primitive().into(), promoted: spec.is_promoted_role() }
    }

    /// Returns true if a resource of the cluster state is an instance of this vertex.
    pub fn includes_resource(&self, spec: &ResourceSpec) -> bool {
        spec.primitive() == self.resource && spec.is_promoted_role() == self.promoted
    }
}

/// How strictly an action waits for the action at the other end of an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EdgeStrength {
    /// A mandatory order. A start requires the other vertex to be running, or waits without a time limit for its stop.
    /// A stop forces the dependent vertex to stop, and waits for that.
    Mandatory,
    /// A start requires one of the vertices whose edges have this number (`require-all=false`).
    AnyOf(usize),
    /// The action waits only if the other action is going to happen anyway.
    Optional,
    /// The action waits only while the other action is in progress (`kind=Serialize`).
    Exclusive,
}

/// An action that another action waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// The vertex that acts first.
    pub other: Vertex,
    /// The action of `other`.
    pub action: Action,
    /// How strictly that action is waited for.
    pub strength: EdgeStrength,
    /// True if only the other vertex's instance on the same node counts, because the two resources are colocated,
    /// anti-colocated or interleaved.
    pub same_node: bool,
    /// True if the waiting vertex must stop whenever the other vertex stops or restarts.
    pub propagates: bool,
    /// The action waits for every instance on other nodes that is about to act. This is false for the ordinary mandatory order
    /// after a single instance, which [`VertexEdges::remote_dependents`] covers.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub awaits_peers: bool,
}

/// The edges of one vertex.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VertexEdges {
    /// The actions that the start of this vertex waits for.
    pub start: Vec<Edge>,
    /// The actions that the stop of this vertex waits for.
    pub stop: Vec<Edge>,
    /// The vertices that stop whenever this one does, and may be running on another node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remote_dependents: Vec<Vertex>,
    /// True if a vertex that may be on another node waits for the start of this one.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_awaited_remotely: bool,
    /// True if an action on another node may wait for the pending actions of this vertex, so its node reports which
    /// ones to expect.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_observed: bool,
}

impl VertexEdges {
    /// Returns the actions that an action of this vertex waits for.
    pub fn awaited_by(&self, action: Action) -> &[Edge] {
        match action {
            Action::Start => &self.start,
            Action::Stop => &self.stop,
        }
    }
}

/// Whether Hearth may act on a resource. A later variant is more restrictive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Management {
    /// Monitored and recovered.
    #[default]
    Managed,
    /// Monitored, but never started, stopped or moved.
    Unmanaged,
    /// Neither monitored nor acted on.
    Maintenance,
}

/// The compiled configuration of one primitive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct GraphResource {
    management: Management,
    /// The edges and operations of the started role, then those of the promoted role.
    roles: [(VertexEdges, Operations); 2],
    /// The number of instances that must be running before a dependent starts (`clone-min`).
    #[serde(default)]
    min_instances: usize,
    /// The number of instances that may be active at once (`clone-max`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_instances: Option<u32>,
    /// True if the instances of its clone start one after the other (`ordered`).
    #[serde(default)]
    has_ordered_instances: bool,
    /// True if the resource counts against the capacity of its node.
    #[serde(default)]
    uses_capacity: bool,
    #[serde(default, skip_serializing_if = "discovery::UnprobedNodes::is_empty")]
    unprobed: discovery::UnprobedNodes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct CompiledGraph {
    resources: BTreeMap<String, GraphResource>,
    /// True if the cluster property `maintenance-mode=true` is set.
    in_maintenance: bool,
    /// Nodes with the attribute `maintenance`.
    nodes_in_maintenance: BTreeSet<NodeName>,
    #[serde(default)]
    checks: NodeChecks,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failback_delay: Option<core::time::Duration>,
    #[serde(default, skip_serializing_if = "Priorities::is_empty")]
    priorities: Priorities,
}

/// The resource graph. Cloning it is cheap, because the data is shared.
#[derive(Clone, Debug, Default, Eq, Serialize, Deserialize)]
pub struct Graph(Arc<CompiledGraph>);

impl PartialEq for Graph {
    fn eq(&self, other: &Graph) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

/// The node attribute that puts a node into maintenance.
pub const MAINTENANCE_ATTRIBUTE: &str = "maintenance";

impl Graph {
    /// Compiles a model. An order that would close a cycle is dropped, optional orders first. If a start requires it, that
    /// vertex needs itself instead.
    pub fn compile(model: &Model) -> Graph {
        let (mut resources, discovery) = (BTreeMap::new(), discovery::DiscoveryConstraints::new(model));
        let members = model.units.iter().flat_map(|unit| (0..unit.members.len()).map(move |position| (unit, position)));
        for (unit, position) in members {
            let member = &unit.members[position];

            // Maintenance of a group or clone also covers members that set `maintenance=false` themselves.
            let collectives = unit.group.iter().chain(&unit.clone);
            let meta = unit.meta_of(member, &model.defaults);
            let mut maintenance = collectives.map(|collective| collective.meta.maintenance).chain([meta.maintenance]);
            let management = match (maintenance.any(|value| value == Some(true)), meta.managed) {
                (true, _) => Management::Maintenance,
                (false, Some(false)) => Management::Unmanaged,
                (false, _) => Management::Managed,
            };

            let role =
                |promoted| (VertexEdges::default(), Operations::compile(member, &meta, &model.operations, promoted));
            let is_promotable = unit.clone.is_some() && unit.meta(&model.defaults).promotable == Some(true);
            let roles = [role(false), if is_promotable { role(true) } else { Default::default() }];

            let clone = unit.clone.as_ref().map(|_| unit.meta(&model.defaults));
            let min_instances = clone.as_ref().and_then(|meta| meta.min_instances).unwrap_or(0) as usize;
            let max_instances = clone.as_ref().and_then(|meta| meta.clone_max);
            let has_ordered_instances = clone.is_some_and(|meta| meta.ordered == Some(true));
            let uses_capacity = model.properties.strategy != PlacementStrategy::Default
                && member.utilization.iter().any(|(_, amount)| *amount > 0);
            let names = unit.group.iter().chain(&unit.clone).map(|collective| &collective.id).chain([&member.id]);
            let unprobed = discovery.unprobed_nodes(names.map(|name| name.text.as_str()));

            let resource = GraphResource {
                management,
                roles,
                min_instances,
                max_instances,
                has_ordered_instances,
                uses_capacity,
                unprobed,
            };
            resources.insert(member.id.text.clone(), resource);
        }

        let is_set = |(name, value): &(String, String)| name == MAINTENANCE_ATTRIBUTE && is_true(value);
        let nodes = model.nodes.iter().filter(|node| node.attributes.iter().any(is_set));
        let mut compiled = CompiledGraph {
            resources,
            in_maintenance: model.properties.maintenance == Some(true),
            nodes_in_maintenance: nodes.map(|node| NodeName::new(&node.name.text)).collect(),
            ..CompiledGraph::default()
        };

        for (vertex, action, edge) in orders::compile_orders(model) {
            compiled.insert(&vertex, action, edge);
        }
        compiled.observe_possible_cycles();
        Graph(Arc::new(compiled))
    }

    /// Returns true if resources.crm contributes nothing to the graph.
    pub fn is_empty(&self) -> bool {
        self.0.resources.is_empty() && !self.0.in_maintenance && self.0.nodes_in_maintenance.is_empty()
    }

    /// Returns the edges of a resource, or `None` if the configuration does not name it.
    pub fn edges(&self, spec: &ResourceSpec) -> Option<&VertexEdges> {
        self.role(spec).map(|(edges, _)| edges)
    }

    /// Returns true if actions on other nodes may wait for a resource, so that its node announces its restarts. An order on a
    /// group names the first or last of its `members`, but applies to all of them.
    pub fn is_observed(&self, spec: &ResourceSpec, members: &[ResourceSpec]) -> bool {
        let mut named = [Some(spec), members.first(), members.last()].into_iter().flatten();
        spec.is_promoted_role() || named.any(|spec| self.edges(spec).is_some_and(|edges| edges.is_observed))
    }

    /// Returns true if a resource has a mandatory predecessor without which it may keep running (`symmetrical=false`). Its placement
    /// then depends on whether it is running.
    pub fn needs_predecessor_only_to_start(&self, spec: &ResourceSpec) -> bool {
        let mut edges = self.edges(spec).into_iter().flat_map(|edges| &edges.start);
        edges.any(|edge| {
            let is_required = matches!(edge.strength, EdgeStrength::Mandatory | EdgeStrength::AnyOf(_));
            edge.action == Action::Start && is_required && !edge.propagates
        })
    }

    /// Returns the operations of a resource, or `None` if the configuration does not name it.
    pub fn operations(&self, spec: &ResourceSpec) -> Option<&Operations> {
        self.role(spec).map(|(_, operations)| operations)
    }

    fn role(&self, spec: &ResourceSpec) -> Option<&(VertexEdges, Operations)> {
        if self.0.resources.is_empty() {
            return None;
        }
        self.0.resources.get(spec.primitive()).map(|resource| &resource.roles[usize::from(spec.is_promoted_role())])
    }

    /// Returns the management mode of a resource, apart from the maintenance of its node.
    pub fn management(&self, spec: &ResourceSpec) -> Management {
        if self.0.in_maintenance {
            return Management::Maintenance;
        }
        self.0.resources.get(spec.primitive()).map_or(Management::Managed, |resource| resource.management)
    }

    /// Returns true if a resource counts against the capacity of its node. A promotion takes no further capacity.
    pub fn uses_capacity(&self, spec: &ResourceSpec) -> bool {
        !spec.is_promoted_role()
            && self.0.resources.get(spec.primitive()).is_some_and(|resource| resource.uses_capacity)
    }

    /// Returns the number of a clone's instances that must be running before a dependent starts, or 0 without `clone-min`.
    pub fn min_instances(&self, spec: &ResourceSpec) -> usize {
        let resource = self.0.resources.get(spec.primitive()).filter(|_| !spec.is_promoted_role());
        resource.map_or(0, |resource| resource.min_instances)
    }

    /// Returns the number of a clone's instances that may be active at once, or `None` without `clone-max`.
    pub fn max_instances(&self, spec: &ResourceSpec) -> Option<usize> {
        let resource = self.0.resources.get(spec.primitive()).filter(|_| !spec.is_promoted_role())?;
        resource.max_instances.map(|max| max as usize)
    }

    /// Returns true for an instance of a clone whose instances start one after the other.
    pub fn has_ordered_instances(&self, spec: &ResourceSpec) -> bool {
        let resource = self.0.resources.get(spec.primitive()).filter(|_| !spec.is_promoted_role());
        resource.is_some_and(|resource| resource.has_ordered_instances)
    }

    /// Returns true unless `resource-discovery` keeps a node from probing a resource.
    pub fn is_probed_on(&self, spec: &ResourceSpec, node: &NodeName) -> bool {
        self.0.resources.get(spec.primitive()).is_none_or(|resource| !resource.unprobed.contains(node.as_str()))
    }

    /// Returns true if the cluster property `maintenance-mode=true` is set.
    pub fn is_in_maintenance(&self) -> bool {
        self.0.in_maintenance
    }

    /// Returns true if a node is in maintenance. `attribute` is its [`MAINTENANCE_ATTRIBUTE`] in the cluster state.
    pub fn is_node_in_maintenance(&self, node: &NodeName, attribute: Option<&str>) -> bool {
        self.0.nodes_in_maintenance.contains(node) || attribute.is_some_and(is_true)
    }

    /// Returns a graph that has only these stop edges, each with the vertex that waits.
    pub fn from_stop_edges(edges: impl IntoIterator<Item = (Vertex, Edge)>) -> Graph {
        let mut compiled = CompiledGraph::default();
        for (vertex, edge) in edges {
            for name in [&vertex.resource, &edge.other.resource] {
                compiled.resources.entry(name.clone()).or_default();
            }
            compiled.insert(&vertex, Action::Stop, edge);
        }
        Graph(Arc::new(compiled))
    }

    /// Returns this graph, extended by the stop order of orphans, so that a removed resource still stops in order. An
    /// orphan is a resource that only `previous` defines and for which `is_active` returns true. An edge that would
    /// close a cycle is dropped.
    #[must_use]
    pub fn with_orphans_of(&self, previous: &Graph, is_active: impl Fn(&str) -> bool) -> Graph {
        let is_orphan = |name: &str| !self.0.resources.contains_key(name) && is_active(name);
        if !previous.0.resources.keys().any(|name| is_orphan(name)) {
            return self.clone();
        }

        let mut merged = CompiledGraph::clone(&self.0);
        for (name, resource) in previous.0.resources.iter().filter(|(name, _)| is_orphan(name)) {
            let roles = resource.roles.clone().map(|(_, operations)| (VertexEdges::default(), operations));
            merged.resources.insert(name.clone(), GraphResource { roles, ..GraphResource::default() });
        }

        let mut stop_graph = cycles::WaitGraph::default();
        self.0.stop_edges().for_each(|(vertex, edge)| stop_graph.add_edge(&vertex, &edge.other));
        for (vertex, edge) in previous.0.stop_edges() {
            let has_orphan = is_orphan(&vertex.resource) || is_orphan(&edge.other.resource);
            if has_orphan && stop_graph.add_if_acyclic(&vertex, &edge.other) {
                let edge = Edge { strength: EdgeStrength::Optional, awaits_peers: !edge.same_node, ..edge.clone() };
                merged.insert(&vertex, Action::Stop, edge);
            }
        }

        Graph(Arc::new(merged))
    }
}

impl CompiledGraph {
    fn edges_mut(&mut self, vertex: &Vertex) -> Option<&mut VertexEdges> {
        self.resources.get_mut(&vertex.resource).map(|resource| &mut resource.roles[usize::from(vertex.promoted)].0)
    }

    fn insert(&mut self, vertex: &Vertex, action: Action, edge: Edge) {
        if let Some(other) = self.edges_mut(&edge.other) {
            other.remote_dependents.extend((edge.propagates && !edge.same_node).then(|| vertex.clone()));
            other.is_awaited_remotely |= edge.action == Action::Start && !edge.same_node;
            other.is_observed |= edge.awaits_peers || edge.strength == EdgeStrength::Exclusive;
        }

        if let Some(edges) = self.edges_mut(vertex) {
            match action {
                Action::Start => edges.start.push(edge),
                Action::Stop => edges.stop.push(edge),
            }
        }
    }

    /// Makes the nodes report the restarts of all ordered resources if any stop waits for a start. Such a wait can close a cycle
    /// through the restarts on several nodes, and each node must see the whole cycle to break it.
    fn observe_possible_cycles(&mut self) {
        let roles = self.resources.values().flat_map(|resource| &resource.roles);
        let mut stop_edges = roles.flat_map(|(edges, _)| &edges.stop);
        if stop_edges.any(|edge| edge.action == Action::Start && edge.strength != EdgeStrength::Exclusive) {
            for (edges, _) in self.resources.values_mut().flat_map(|resource| &mut resource.roles) {
                edges.is_observed |= !edges.start.is_empty() || !edges.stop.is_empty();
            }
        }
    }

    /// Returns every stop that waits for another stop to complete.
    fn stop_edges(&self) -> impl Iterator<Item = (Vertex, &Edge)> {
        let roles = self.resources.iter().flat_map(|(name, resource)| {
            [false, true].map(|promoted| (name, promoted, &resource.roles[usize::from(promoted)].0.stop))
        });
        roles.flat_map(|(name, promoted, edges)| {
            let waits =
                edges.iter().filter(|edge| edge.action == Action::Stop && edge.strength != EdgeStrength::Exclusive);
            waits.map(move |edge| (Vertex { resource: name.clone(), promoted }, edge))
        })
    }
}
