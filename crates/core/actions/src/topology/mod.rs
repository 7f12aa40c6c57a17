//! The relations between resources that follow from their definitions alone.

mod components;

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use hearth_cib::IndexedModel;
use hearth_model::graph::{Action, EdgeStrength, Graph, Management};
use hearth_types::{GroupId, Instance, NodeName, ResourceId, ResourceSpec};

/// The old and new definitions of the resources.
pub struct Definitions<'a> {
    /// The configured groups.
    pub model: &'a IndexedModel,
    /// Their order constraints.
    pub graph: &'a Graph,
    /// The node whose executor uses the graph, or `None` for the planner.
    pub observer: Option<&'a NodeName>,
    /// The removed resources that may be active.
    pub removed: Vec<RemovedResource<'a>>,
    /// The resources that were added while others were removed.
    pub replacements: Vec<Replacement<'a>>,
    /// The sets of groups that mandatory colocations tie to one node. Only the planner needs them.
    pub colocated_groups: Vec<Vec<GroupId>>,
}

/// A removed resource, with its place in its former group.
pub struct RemovedResource<'a> {
    /// The definition with which it was started.
    pub spec: &'a ResourceSpec,
    /// An earlier member, whose stop waits for it.
    pub earlier: Option<&'a ResourceId>,
    /// Later members, which stop before it.
    pub later: &'a [ResourceId],
}

/// A resource that starts after the removed resources have stopped, because it may need their ports or files.
pub struct Replacement<'a> {
    /// The new resource.
    pub id: &'a ResourceId,
    /// The removed resources that it must wait for even if they cannot stop.
    pub conflicts: Vec<&'a ResourceId>,
}

/// A resource, with its relations to other resources by their indices.
#[derive(Clone, Debug)]
pub(crate) struct Resource {
    pub id: ResourceId,
    pub vertex: usize,
    /// The index of its group in the model, or `None` if it was removed.
    pub group: Option<usize>,
    /// The number of its set of resources that must run on the same node. The set includes the rest of its group.
    pub colocation_set: Option<usize>,
    pub previous: Option<usize>,
    pub next: Option<usize>,
    /// For an address, the first of the consecutive addresses that it belongs to.
    pub run: Option<usize>,
    /// For the clone instance of one node, that node.
    pub home: Option<NodeName>,
    /// The removed members that came before it, and without which it cannot keep running.
    pub former_predecessors: Vec<usize>,
    /// The members that came after it, if it or they were removed.
    pub former_followers: Vec<usize>,
    /// The resources that must not be active when it starts.
    pub conflicts: Vec<usize>,
    /// For the first member of an `ordered` clone's instance, the last members of the earlier instances.
    pub starts_after: Vec<usize>,
    /// For the last member of such an instance, the first members of the later instances.
    pub stops_after: Vec<usize>,
    pub is_exclusive: bool,
    pub is_replacement: bool,
    /// True if a member of its group is unmanaged. The planner then leaves the whole group alone.
    pub is_pinned: bool,
    /// True if its node reports whether the stop of a restart is still pending.
    pub is_observed: bool,
    pub uses_capacity: bool,
    pub component: usize,
    /// The position in the component, which comes after those of all its predecessors.
    pub rank: usize,
}

/// A primitive in one role. The constraints relate vertices, and apply to all their resources.
#[derive(Clone, Debug, Default)]
pub(crate) struct Vertex {
    pub resources: Vec<usize>,
    pub needs: Vec<Need>,
    /// The needs that end when this vertex stops, each as its vertex and its position there.
    pub dependents: Vec<(usize, usize)>,
    pub orders: Vec<Order>,
    /// For a promoted role, the vertex of the clone's instances.
    pub instances: Option<usize>,
    /// For the instances of a promotable clone, the vertex of its promoted role.
    pub role: Option<usize>,
    /// The number of instances that may be active at once, if `clone-max` limits it.
    pub max_instances: Option<usize>,
}

/// A requirement that some instances are running.
#[derive(Clone, Debug)]
pub(crate) struct Need {
    /// The vertices whose instances count.
    pub vertices: Vec<usize>,
    /// The number of instances that a start needs.
    pub count: usize,
    /// The number of the set of alternatives, for `require-all=false`.
    pub choice: Option<usize>,
    pub same_node: bool,
    /// True if the dependent must stop when no instance is left.
    pub propagates: bool,
}

/// A constraint by which an action waits for the pending actions of another vertex.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub action: Action,
    pub other: usize,
    pub other_action: Action,
    pub strength: EdgeStrength,
    pub same_node: bool,
}

/// Resources whose actions may affect each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct Component {
    /// The resources, by rank.
    pub resources: Vec<usize>,
    pub spans_nodes: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Topology {
    pub observer: Option<NodeName>,
    pub resources: Vec<Resource>,
    pub vertices: Vec<Vertex>,
    pub components: Vec<Component>,
    indices: BTreeMap<ResourceId, usize>,
}

impl Resource {
    /// Returns true if both resources belong to the same consecutive addresses of a group.
    pub(crate) fn is_in_run_with(&self, other: &Resource) -> bool {
        self.run.is_some() && self.run == other.run
    }
}

impl Topology {
    pub(crate) fn new(definitions: &Definitions<'_>) -> Topology {
        let Definitions { model, graph, observer, removed, replacements, colocated_groups } = definitions;
        let topology = Topology { observer: observer.cloned(), ..Topology::default() };
        let mut builder = TopologyBuilder { topology, graph, specs: Vec::new(), vertex_indices: BTreeMap::new() };

        let mut colocation_sets: Vec<usize> = (0..model.groups.len()).collect();
        for groups in colocated_groups {
            let indices: Vec<usize> = groups.iter().filter_map(|id| model.group_position(id)).collect();
            indices.iter().for_each(|index| colocation_sets[*index] = indices[0]);
        }
        for (index, group) in model.groups.iter().enumerate() {
            builder.add_group(index, colocation_sets[index], &group.resources);
        }
        removed.iter().for_each(|resource| _ = builder.add_resource(resource.spec, &[]));
        removed.iter().for_each(|resource| builder.add_former_order(resource));
        replacements.iter().for_each(|replacement| builder.add_replacement(replacement));
        for vertex in 0..builder.topology.vertices.len() {
            builder.add_role(vertex);
            builder.add_constraints(vertex);
            builder.add_instance_order(vertex);
        }
        if observer.is_none() {
            builder.add_planned_relations(model);
        }

        builder.topology.divide_into_components();
        builder.topology
    }

    pub(crate) fn index_of(&self, id: &ResourceId) -> Option<usize> {
        self.indices.get(id).copied()
    }

    pub(crate) fn vertex_of(&self, resource: usize) -> &Vertex {
        &self.vertices[self.resources[resource].vertex]
    }

    /// Returns the resources that can satisfy a need.
    pub(crate) fn providers<'a>(&'a self, need: &'a Need) -> impl Iterator<Item = usize> + 'a {
        need.vertices.iter().flat_map(|vertex| self.vertices[*vertex].resources.iter().copied())
    }

    /// Returns the resources that stop with `resource` because of a need, each with the position of that need and the need.
    pub(crate) fn dependents_of(&self, resource: usize) -> impl Iterator<Item = (usize, usize, &Need)> {
        self.vertex_of(resource).dependents.iter().flat_map(|(vertex, position)| {
            let vertex = &self.vertices[*vertex];
            vertex.resources.iter().map(move |dependent| (*dependent, *position, &vertex.needs[*position]))
        })
    }
}

struct TopologyBuilder<'a> {
    topology: Topology,
    graph: &'a Graph,
    /// The definition of each resource.
    specs: Vec<&'a ResourceSpec>,
    /// The vertices, by their primitive and by whether they are its promoted role.
    vertex_indices: BTreeMap<(&'a str, bool), usize>,
}

impl<'a> TopologyBuilder<'a> {
    fn add_resource(&mut self, spec: &'a ResourceSpec, members: &[ResourceSpec]) -> usize {
        let Topology { resources, vertices, indices, .. } = &mut self.topology;
        let vertex = *self.vertex_indices.entry((spec.primitive(), spec.is_promoted_role())).or_insert_with(|| {
            vertices.push(Vertex::default());
            vertices.len() - 1
        });

        let index = resources.len();
        vertices[vertex].resources.push(index);
        indices.insert(spec.id.clone(), index);
        self.specs.push(spec);
        resources.push(Resource {
            id: spec.id.clone(),
            vertex,
            group: None,
            colocation_set: None,
            previous: None,
            next: None,
            run: None,
            home: if let Instance::OnNode(node) = spec.instance() { Some(node.into()) } else { None },
            former_predecessors: Vec::new(),
            former_followers: Vec::new(),
            conflicts: Vec::new(),
            starts_after: Vec::new(),
            stops_after: Vec::new(),
            is_exclusive: false,
            is_replacement: false,
            is_pinned: false,
            is_observed: self.graph.is_observed(spec, members),
            uses_capacity: false,
            component: 0,
            rank: 0,
        });
        index
    }

    fn add_group(&mut self, group: usize, colocation_set: usize, members: &'a [ResourceSpec]) {
        let is_pinned = members.iter().any(|member| self.graph.management(member) != Management::Managed);
        let (mut previous, mut run) = (None, None);
        for member in members {
            let index = self.add_resource(member, members);
            run = run.or(Some(index)).filter(|_| member.address().is_some());

            let resources = &mut self.topology.resources;
            let resource = &mut resources[index];
            (resource.group, resource.previous, resource.run, resource.is_pinned) =
                (Some(group), previous, run, is_pinned);
            resource.colocation_set = Some(colocation_set);
            if let Some(previous) = previous.replace(index) {
                resources[previous].next = Some(index);
            }
        }
    }

    fn add_former_order(&mut self, removed: &RemovedResource<'_>) {
        let Topology { resources, indices, .. } = &mut self.topology;
        let index = indices[&removed.spec.id];
        if let Some(earlier) = removed.earlier.and_then(|id| indices.get(id)) {
            resources[*earlier].former_followers.push(index);
        }
        for later in removed.later.iter().filter_map(|id| indices.get(id)) {
            resources[index].former_followers.push(*later);
            resources[*later].former_predecessors.extend(removed.spec.supports_later_members().then_some(index));
        }
    }

    fn add_replacement(&mut self, replacement: &Replacement<'_>) {
        let Topology { resources, indices, .. } = &mut self.topology;
        let resource = &mut resources[indices[replacement.id]];
        resource.is_replacement = true;
        resource.conflicts.extend(replacement.conflicts.iter().filter_map(|id| indices.get(*id)));
    }

    fn spec_of(&self, vertex: usize) -> &'a ResourceSpec {
        self.specs[self.topology.vertices[vertex].resources[0]]
    }

    /// Makes a promoted role need the clone instance on its node.
    fn add_role(&mut self, vertex: usize) {
        let spec = self.spec_of(vertex);
        let instances = self.vertex_indices.get(&(spec.primitive(), false)).filter(|_| spec.is_promoted_role());
        let Some(instances) = instances.copied() else { return };

        self.topology.vertices[instances].role = Some(vertex);
        let role = &mut self.topology.vertices[vertex];
        role.instances = Some(instances);
        role.needs.push(Need { vertices: vec![instances], count: 1, choice: None, same_node: true, propagates: true });
    }

    /// Adds the order constraints of a vertex. An order on a resource that the cluster state lacks is left out, because the
    /// constraints may come from outdated files.
    fn add_constraints(&mut self, vertex: usize) {
        let Some(edges) = self.graph.edges(self.spec_of(vertex)) else { return };
        let edges = [Action::Start, Action::Stop]
            .into_iter()
            .flat_map(|action| edges.awaited_by(action).iter().map(move |edge| (action, edge)));
        for (action, edge) in edges {
            let Some(other) = self.vertex_indices.get(&(&edge.other.resource, edge.other.promoted)).copied() else {
                continue;
            };

            let (graph, other_spec) = (self.graph, self.spec_of(other));
            let Vertex { needs, orders, .. } = &mut self.topology.vertices[vertex];
            let (same_node, propagates, strength) = (edge.same_node, edge.propagates, edge.strength);
            let need = |count, choice| Need { vertices: vec![other], count, choice, same_node, propagates };
            match (action, edge.action, strength) {
                (Action::Start, Action::Start, EdgeStrength::AnyOf(number)) => {
                    match needs.iter_mut().find(|need| need.choice == Some(number)) {
                        Some(need) => {
                            need.vertices.push(other);
                            need.same_node &= same_node;
                        }
                        None => needs.push(need(1, Some(number))),
                    }
                    continue;
                }
                (Action::Start, Action::Start, EdgeStrength::Mandatory) => {
                    needs.push(need(if same_node { 1 } else { graph.min_instances(other_spec).max(1) }, None));
                }
                _ => {}
            }
            orders.push(Order { action, other, other_action: edge.action, strength, same_node });
        }
    }

    /// Makes the instances of an `ordered` clone start one after the other, and stop in reverse.
    fn add_instance_order(&mut self, vertex: usize) {
        if !self.graph.has_ordered_instances(self.spec_of(vertex)) {
            return;
        }

        let Topology { resources, vertices, .. } = &mut self.topology;
        let heads: Vec<usize> =
            vertices[vertex].resources.iter().copied().filter(|head| resources[*head].previous.is_none()).collect();
        let tail_of = |head: &usize| core::iter::successors(Some(*head), |index| resources[*index].next).last();
        let tails: Vec<usize> = heads.iter().filter_map(tail_of).collect();
        for (position, (head, tail)) in heads.iter().zip(&tails).enumerate() {
            resources[*head].starts_after = tails[..position].to_vec();
            resources[*tail].stops_after = heads[position + 1..].to_vec();
        }
    }

    /// Adds exclusive objects, `clone-max` and capacity. They delay only the arrival of a resource on a node, which is always the
    /// planner's decision.
    fn add_planned_relations(&mut self, model: &IndexedModel) {
        let Topology { resources, vertices, indices, .. } = &mut self.topology;
        for (resource, spec) in resources.iter_mut().zip(&self.specs) {
            let others = model.resources_sharing_objects(spec).filter(|other| other.id != spec.id);
            resource.conflicts.extend(others.filter_map(|other| indices.get(&other.id)));
            resource.is_exclusive = !spec.exclusive_objects.is_empty();
            resource.uses_capacity = self.graph.uses_capacity(spec);
            // A numbered instance moves like a primitive, and needs no limit.
            vertices[resource.vertex].max_instances =
                self.graph.max_instances(spec).filter(|_| resource.home.is_some());
        }
    }
}
