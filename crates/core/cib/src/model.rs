//! The configured resources, indexed by id and by exclusive object, so that a lookup among hundreds of resources needs
//! no linear search.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;
use hearth_model::graph::Vertex;
use hearth_types::{AgentClass, GroupId, GroupSpec, Instance, ResourceId, ResourceKind, ResourceModel, ResourceSpec};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The resource model as the cluster state holds it. It is immutable, and its clones share their storage.
#[derive(Clone, Default)]
pub struct IndexedModel(Arc<ModelIndex>);

#[derive(Default)]
struct ModelIndex {
    model: ResourceModel,
    groups: BTreeMap<GroupId, usize>,
    /// The index of each resource's group and its position in that group. If an id is duplicated, the first one counts,
    /// as everywhere else.
    resources: BTreeMap<ResourceId, (usize, usize)>,
    /// The positions of the resources that use each exclusive object (R-TAKE-9), in configuration order.
    object_owners: BTreeMap<String, Vec<(usize, usize)>>,
    has_replicated_resources: bool,
}

impl IndexedModel {
    /// Returns the group with the given id.
    pub fn group(&self, id: &GroupId) -> Option<&GroupSpec> {
        self.group_position(id).map(|index| &self.groups[index])
    }

    /// Returns the position of a group in the configuration.
    pub fn group_position(&self, id: &GroupId) -> Option<usize> {
        self.0.groups.get(id).copied()
    }

    pub(crate) fn has_replicated_resources(&self) -> bool {
        self.0.has_replicated_resources
    }

    /// Returns the number of resources in all groups.
    pub fn resource_count(&self) -> usize {
        self.0.resources.len()
    }

    /// Returns the resource with the given id, together with its group.
    pub fn resource(&self, id: &ResourceId) -> Option<(&GroupSpec, &ResourceSpec)> {
        self.0.resources.get(id).map(|location| self.resource_at(*location))
    }

    /// Returns the position of a resource's group, and the position of the resource in that group.
    pub fn resource_position(&self, id: &ResourceId) -> Option<(usize, usize)> {
        self.0.resources.get(id).copied()
    }

    /// Returns the resource instances that a vertex of the resource graph represents. Each is returned as its group and
    /// its position in that group.
    pub fn instances<'a>(&'a self, vertex: &'a Vertex) -> impl Iterator<Item = (&'a GroupSpec, usize)> {
        let suffixed = self.0.resources.range(Instance::id_range(&vertex.resource, vertex.promoted));
        let locations = self
            .resource_position(&vertex.resource.as_str().into())
            .into_iter()
            .chain(suffixed.map(|(_, location)| *location));
        let is_instance = move |location: &(usize, usize)| vertex.includes_resource(self.resource_at(*location).1);
        locations.filter(is_instance).map(|(group, position)| (&self.groups[group], position))
    }

    /// Returns, in configuration order, all resources that share an exclusive object with `spec`. That includes `spec`
    /// itself if it is configured.
    pub fn resources_sharing_objects(&self, spec: &ResourceSpec) -> impl Iterator<Item = &ResourceSpec> {
        let locations: BTreeSet<(usize, usize)> =
            spec.exclusive_objects.iter().filter_map(|key| self.0.object_owners.get(key)).flatten().copied().collect();
        locations.into_iter().map(|location| self.resource_at(location).1)
    }

    /// Copies the classes of scripts into a `new` model, because a changed class would restart the resource. The node that has
    /// read the new files cannot determine the class of a script that `is_missing` there.
    pub fn keep_agent_classes(&self, new: &mut ResourceModel, is_missing: impl Fn(&ResourceId) -> bool) {
        let specs = new.groups.iter_mut().flat_map(|group| &mut group.resources);
        for spec in specs.filter(|spec| spec.kind == ResourceKind::Script) {
            let Some((_, old)) = self.resource(&spec.id).filter(|(_, old)| old.agent == spec.agent) else { continue };
            // The Heartbeat class searches all script directories, so it finds the script wherever it is installed.
            if is_missing(&spec.id) || old.class == AgentClass::Heartbeat {
                spec.class = old.class;
            }
        }
    }

    /// Returns true if both models share their storage. This implies that they are equal, but equal models need not
    /// share it.
    pub fn ptr_eq(&self, other: &IndexedModel) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn resource_at(&self, (group, position): (usize, usize)) -> (&GroupSpec, &ResourceSpec) {
        let group = &self.groups[group];
        (group, &group.resources[position])
    }
}

impl Deref for IndexedModel {
    type Target = ResourceModel;

    fn deref(&self) -> &ResourceModel {
        &self.0.model
    }
}

impl From<ResourceModel> for IndexedModel {
    fn from(model: ResourceModel) -> IndexedModel {
        let mut index = ModelIndex::default();
        for (group_index, group) in model.groups.iter().enumerate() {
            index.groups.entry(group.id.clone()).or_insert(group_index);
            for (position, spec) in group.resources.iter().enumerate() {
                index.resources.entry(spec.id.clone()).or_insert((group_index, position));
                for key in &spec.exclusive_objects {
                    index.object_owners.entry(key.clone()).or_default().push((group_index, position));
                }
            }
        }

        index.has_replicated_resources = model.resources().any(|(_, spec)| spec.is_replicated());
        index.model = model;
        IndexedModel(Arc::new(index))
    }
}

impl PartialEq for IndexedModel {
    fn eq(&self, other: &IndexedModel) -> bool {
        self.ptr_eq(other) || **self == **other
    }
}

impl Eq for IndexedModel {}

impl fmt::Debug for IndexedModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Serialize for IndexedModel {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for IndexedModel {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<IndexedModel, D::Error> {
        ResourceModel::deserialize(deserializer).map(IndexedModel::from)
    }
}
