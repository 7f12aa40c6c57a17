//! The list of resources running on this node, saved for the next daemon (R-TAKE-4).

use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_types::{ResourceId, Table};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::StartedResource;

/// The started resources, sorted by name. Clones of the list share their unchanged parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartedResourceList(Table<ResourceId, Arc<StartedResource>>);

impl StartedResourceList {
    /// Returns all resources, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &StartedResource> {
        self.0.values().map(|started| &**started)
    }

    /// Returns the resources that differ from `earlier`, each with its entry, or with `None` if it has been removed.
    pub fn changes_since<'a>(
        &'a self,
        earlier: &'a StartedResourceList,
    ) -> impl Iterator<Item = (&'a ResourceId, Option<Arc<StartedResource>>)> {
        self.0.changed_keys(&earlier.0).into_iter().map(|id| (id, self.0.get(id).cloned()))
    }

    /// Adds the resources whose names are not in the list yet.
    pub fn add_missing(&mut self, resources: &[StartedResource]) {
        for started in
            resources.iter().filter(|started| !self.0.contains_key(&started.spec.id)).cloned().collect::<Vec<_>>()
        {
            self.0.insert(started.spec.id.clone(), started.into());
        }
    }

    /// Inserts or replaces the entry for `id`, or removes it if given `None`. Returns true if the list has changed.
    pub(crate) fn set_entry(&mut self, id: &ResourceId, started: Option<StartedResource>) -> bool {
        match started {
            None => self.0.remove(id).is_some(),
            Some(started) if self.0.get(id).is_some_and(|existing| **existing == started) => false,
            Some(started) => {
                self.0.insert(id.clone(), started.into());
                true
            }
        }
    }
}

impl FromIterator<StartedResource> for StartedResourceList {
    fn from_iter<I: IntoIterator<Item = StartedResource>>(resources: I) -> StartedResourceList {
        StartedResourceList(resources.into_iter().map(|started| (started.spec.id.clone(), started.into())).collect())
    }
}

impl Serialize for StartedResourceList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for StartedResourceList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<StartedResourceList, D::Error> {
        Ok(Vec::<StartedResource>::deserialize(deserializer)?.into_iter().collect())
    }
}
