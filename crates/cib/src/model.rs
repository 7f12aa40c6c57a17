//! What should run, with a register of its names: whoever asks for one resource of hundreds does not look through all.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;
use hearth_model::graph::Vertex;
use hearth_types::{GroupId, GroupSpec, Instance, ResourceId, ResourceModel, ResourceSpec};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A model as the record holds it. It is never changed, only replaced; copies share it.
#[derive(Clone, Default)]
pub struct Model(Arc<Register>);

#[derive(Default)]
struct Register {
    model: ResourceModel,
    groups: BTreeMap<GroupId, usize>,
    /// Group, and place in it. Of two with one name the first counts, here as everywhere.
    resources: BTreeMap<ResourceId, (usize, usize)>,
    /// Who owns what (R-TAKE-9), in the order of the model.
    owners: BTreeMap<String, Vec<(usize, usize)>>,
}

impl Model {
    /// The group of that name.
    pub fn group(&self, id: &GroupId) -> Option<&GroupSpec> {
        self.position(id).map(|at| &self.groups[at])
    }

    /// Its place among the groups.
    pub fn position(&self, id: &GroupId) -> Option<usize> {
        self.0.groups.get(id).copied()
    }

    /// The resource of that name and its group.
    pub fn resource(&self, id: &ResourceId) -> Option<(&GroupSpec, &ResourceSpec)> {
        self.0.resources.get(id).map(|place| self.at(*place))
    }

    /// The place of a resource: that of its group, and in it.
    pub fn place(&self, id: &ResourceId) -> Option<(usize, usize)> {
        self.0.resources.get(id).copied()
    }

    /// Returns the instances of a vertex, each as its group and its position there.
    pub fn instances<'a>(&'a self, vertex: &'a Vertex) -> impl Iterator<Item = (&'a GroupSpec, usize)> {
        let suffixed = self.0.resources.range(Instance::id_range(&vertex.resource, vertex.promoted));
        let places = self.place(&vertex.resource.as_str().into()).into_iter().chain(suffixed.map(|(_, place)| *place));
        let is_instance = move |place: &(usize, usize)| vertex.includes(self.at(*place).1);
        places.filter(is_instance).map(|(group, position)| (&self.groups[group], position))
    }

    /// All resources that own something that this one owns, itself included if it is one of them, in their order.
    pub fn sharing(&self, spec: &ResourceSpec) -> impl Iterator<Item = &ResourceSpec> {
        let places: BTreeSet<(usize, usize)> =
            spec.owns.iter().filter_map(|key| self.0.owners.get(key)).flatten().copied().collect();
        places.into_iter().map(|place| self.at(place).1)
    }

    /// Whether both are copies of one: true only if they are equal.
    pub fn is_copy(&self, other: &Model) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn at(&self, (group, place): (usize, usize)) -> (&GroupSpec, &ResourceSpec) {
        let group = &self.groups[group];
        (group, &group.resources[place])
    }
}

impl Deref for Model {
    type Target = ResourceModel;

    fn deref(&self) -> &ResourceModel {
        &self.0.model
    }
}

impl From<ResourceModel> for Model {
    fn from(model: ResourceModel) -> Model {
        let mut register = Register::default();
        for (at, group) in model.groups.iter().enumerate() {
            register.groups.entry(group.id.clone()).or_insert(at);
            for (place, spec) in group.resources.iter().enumerate() {
                register.resources.entry(spec.id.clone()).or_insert((at, place));
                for key in &spec.owns {
                    register.owners.entry(key.clone()).or_default().push((at, place));
                }
            }
        }
        register.model = model;
        Model(Arc::new(register))
    }
}

impl PartialEq for Model {
    fn eq(&self, other: &Model) -> bool {
        self.is_copy(other) || **self == **other
    }
}

impl Eq for Model {}

impl fmt::Debug for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Serialize for Model {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Model {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Model, D::Error> {
        ResourceModel::deserialize(deserializer).map(Model::from)
    }
}
