//! Recognises a resource after an edit. In haresources its id includes its arguments, so every edit gives it a new id.

use crate::IndexedModel;
use hearth_types::ResourceSpec;

impl IndexedModel {
    /// Returns the resource that `old` has become through an edit, which is the most similar new resource with the same
    /// agent. Returns `None` if the id of `old` still exists.
    pub(crate) fn find_edited_resource(&self, before: &IndexedModel, old: &ResourceSpec) -> Option<&ResourceSpec> {
        if self.resource(&old.id).is_some() {
            return None;
        }

        let similarity = |new: &&ResourceSpec| {
            let shared_args = new.args.iter().filter(|arg| old.args.contains(arg)).count();
            let shared_prefix =
                new.id.as_str().bytes().zip(old.id.as_str().bytes()).take_while(|(a, b)| a == b).count();
            (!new.exclusive_objects.is_disjoint(&old.exclusive_objects), shared_args, shared_prefix)
        };

        let added = self.resources().map(|(_, spec)| spec).filter(|spec| before.resource(&spec.id).is_none());
        added.filter(|new| new.agent == old.agent && new.is_cloned() == old.is_cloned()).max_by_key(similarity)
    }
}
