//! Recognises a resource after an edit. In haresources its id includes its arguments, so every edit gives it a new id.

use crate::IndexedModel;
use hearth_types::ResourceSpec;

/// The wire version from which an edited resource keeps its stop and its maintenance.
pub(crate) const EDITS_KEEP_COMMANDS_WIRE_VERSION: u8 = 7;

impl IndexedModel {
    /// Returns the resource that `old` has become, if its id is gone: the most similar new resource with the same agent.
    pub(crate) fn find_edited(&self, before: &IndexedModel, old: &ResourceSpec) -> Option<&ResourceSpec> {
        if self.resource(&old.id).is_some() {
            return None;
        }

        let similarity = |new: &&ResourceSpec| {
            let shared_args = new.args.iter().filter(|arg| old.args.contains(arg)).count();
            let shared_prefix =
                new.id.as_str().bytes().zip(old.id.as_str().bytes()).take_while(|(a, b)| a == b).count();
            (!new.owns.is_disjoint(&old.owns), shared_args, shared_prefix)
        };

        let added = self.resources().map(|(_, spec)| spec).filter(|spec| before.resource(&spec.id).is_none());
        added.filter(|new| new.agent == old.agent && new.is_cloned() == old.is_cloned()).max_by_key(similarity)
    }
}
