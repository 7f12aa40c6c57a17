//! Tells resources from fence devices in resources.crm, without building the model.

use hearth_crm::{Definition, split_definitions};

/// Returns true if the file defines any resource other than fence devices.
pub(crate) fn has_resources(text: &str) -> bool {
    split_definitions(text).iter().any(is_resource)
}

pub(crate) fn is_primitive(definition: &Definition) -> bool {
    definition.tokens[0].eq_ignore_ascii_case("primitive")
}

pub(crate) fn is_resource(definition: &Definition) -> bool {
    is_primitive(definition) && definition.tokens.get(2).is_some_and(|class| !is_device(class))
}

pub(crate) fn is_device(class: &str) -> bool {
    class.get(..8).is_some_and(|prefix| prefix.eq_ignore_ascii_case("stonith:"))
}
