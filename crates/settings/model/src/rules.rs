//! The resources and constraints of resources.crm, in the form that the daemons keep.

use crate::model::{MetaAttributes, Model, PlacementUnit, TargetRole};
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// The parsed resources.crm with its digest. Cloning it is cheap, because the model is shared.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rules {
    model: Arc<Model>,
    digest: u64,
    /// The model with its fence devices, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    with_devices: Option<Arc<Model>>,
}

impl Rules {
    /// Creates the rules of a model. Agent parameters do not affect placement and may be secrets, so they are removed.
    pub fn new(mut model: Model, digest: u64) -> Rules {
        model.units.iter_mut().flat_map(|unit| &mut unit.members).for_each(|member| member.params.clear());
        let with_devices = model.units.iter().any(PlacementUnit::is_fence_device).then(|| Arc::new(model.clone()));
        model.units.retain(|unit| !unit.is_fence_device());
        Rules { model: Arc::new(model), digest, with_devices }
    }

    /// Returns the model for the scoring engine. It includes the fence devices, which count when resources are balanced.
    pub fn scored_model(&self) -> &Model {
        self.with_devices.as_ref().unwrap_or(&self.model)
    }

    /// Returns true if there are no resources to place.
    pub fn is_empty(&self) -> bool {
        self.model.units.is_empty()
    }

    /// Returns true if a top-level resource has this id.
    pub fn has_unit(&self, unit: &str) -> bool {
        self.model.units.iter().any(|candidate| candidate.id().text == unit)
    }

    /// Returns true if `target-role` or `stop-all-resources` stops the top-level resource with this id.
    pub fn is_disabled(&self, unit: &str) -> bool {
        let is_stopped = |unit: &PlacementUnit| {
            let meta = unit.meta_of(&unit.members[0], &self.model.defaults);
            meta.target == Some(TargetRole::Stopped) || self.model.properties.stop_all == Some(true)
        };
        self.model.units.iter().find(|candidate| candidate.id().text == unit).is_some_and(is_stopped)
    }

    /// Returns the model without parameters and fence devices.
    pub fn model(&self) -> &Model {
        &self.model
    }

    /// Returns the digest of the file. Files with the same configuration have the same digest.
    pub fn digest(&self) -> u64 {
        self.digest
    }
}

impl PartialEq for Rules {
    fn eq(&self, other: &Rules) -> bool {
        let is_shared = Arc::ptr_eq(&self.model, &other.model);
        self.digest == other.digest && (is_shared || self.scored_model() == other.scored_model())
    }
}

impl Eq for Rules {}

impl PlacementUnit {
    /// Returns true if this resource is a clone of which one node may run several instances.
    pub fn has_numbered_instances(&self, defaults: &MetaAttributes) -> bool {
        self.clone.as_ref().is_some_and(|clone| {
            clone.meta.unique.or(defaults.unique) == Some(true)
                && clone.meta.clone_node_max.or(defaults.clone_node_max) > Some(1)
        })
    }

    /// Returns true if this resource is a fence device or contains one. Hearth does not start such a resource.
    pub fn is_fence_device(&self) -> bool {
        self.members.iter().any(|member| member.agent.class == "stonith")
    }
}
