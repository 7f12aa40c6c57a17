//! The part of resources.crm that all nodes share. Fence devices stay local, so that their passwords never cross the
//! network.

use super::extensions::has_extensions;
use super::resources::DeviceNames;
use crate::crm_definitions::has_resources;
use crate::digest::FieldHasher;
use crate::lex::lines;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_crm::{Definition, GraphSource, placement_outline, split_definitions, split_tokens};
use hearth_model::Rules;
use hearth_types::FailurePolicy;

/// Returns a digest that is equal for two files that define the same resources, or zero if the file has no resources.
///
/// Nodes of different versions compare this value, so it does not depend on how the lexer finds definitions. It covers
/// the words of each logical line, including prompts and trailing comments.
pub fn crm_digest(text: &str) -> u64 {
    if !has_resources(text) {
        return 0;
    }

    let (shared, mut logical_lines) = (without_devices(text), Vec::from([Vec::new()]));
    for line in lines(&shared).map(|(_, line)| line.trim()).filter(|line| !line.starts_with('#')) {
        let continued = line.strip_suffix('\\');
        logical_lines.last_mut().into_iter().for_each(|words| words.extend(split_tokens(continued.unwrap_or(line))));
        if continued.is_none() {
            logical_lines.push(Vec::new());
        }
    }

    let mut hash = FieldHasher::new();
    for words in logical_lines.iter().filter(|words| !words.is_empty()) {
        hash.write_texts(words.iter().map(String::as_str));
    }
    // Releases before 0.3 do not implement the `hearth-` attributes, and only pass them to the agent. Changing the
    // digest ensures that a node with such a release never reports the same configuration.
    if has_extensions(text) {
        hash.write_texts(["extensions"].into_iter());
    }
    hash.value()
}

/// Returns the graph of a file as the cluster state stores it. `can_fence` decides what `on-fail=fence` means.
pub(crate) fn graph_source(text: &str, rules: &Rules, failing: &FailurePolicy, can_fence: bool) -> GraphSource {
    let text = placement_outline(text);
    // The devices may be at a different position in each node's file.
    let mut devices: Vec<&str> =
        device_definitions(&text).into_iter().map(|definition| &text[definition.lines]).collect();
    devices.sort_unstable();
    devices.extend(can_fence.then_some("can fence"));

    let mut hash = FieldHasher::new();
    hash.write_texts(devices.into_iter());
    let (crm_digest, failure_settings) = (rules.digest(), failing.crm_settings().clone());
    GraphSource {
        text: text.into(),
        crm_digest,
        fence_devices_digest: hash.value(),
        failure_settings,
        ..GraphSource::default()
    }
}

/// Returns each definition that is a fence device or names one.
fn device_definitions(text: &str) -> Vec<Definition> {
    let mut all = split_definitions(text);
    let devices = DeviceNames::new(&all);
    all.retain(|definition| devices.is_device_definition(definition));
    all
}

/// Returns the text without its fence devices.
pub fn without_devices(text: &str) -> String {
    let (mut shared, mut from) = (String::new(), 0);
    for Definition { lines, .. } in device_definitions(text) {
        shared.push_str(text.get(from..lines.start).unwrap_or_default());
        from = from.max(lines.end);
    }
    shared + &text[from..]
}

/// Returns `shared`, which has no fence devices, followed by the fence devices of `local`.
pub fn with_devices_of(shared: &str, local: &str) -> String {
    let mut text = String::from(shared);
    for Definition { lines, .. } in device_definitions(local) {
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        text.push_str(&local[lines]);
    }
    text
}

/// Returns the offset and name of the first fence device in `text` that `local` lacks or defines differently.
pub fn find_changed_device(text: &str, local: &str) -> Option<(usize, String)> {
    let local_devices = device_definitions(local);
    let changed = device_definitions(text)
        .into_iter()
        .find(|definition| local_devices.iter().all(|local_device| local_device.tokens != definition.tokens))?;
    Some((changed.ranges[0].start, changed.tokens.get(1).cloned().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CRM_WITH_DEVICE: &str = "# ours\nprimitive f stonith:fence_x params ip=10.0.0.9 \\\n  passwd=geheim\nprimitive a Dummy\n\
                       location l f -inf: n1\nlocation m a 5: n1";

    /// Harm: the password of a power switch crosses the network, and is stored in every node's cluster state.
    #[test]
    fn fence_devices_are_not_shared() {
        let shared = without_devices(CRM_WITH_DEVICE);
        assert_eq!(shared, "# ours\nprimitive a Dummy\nlocation m a 5: n1");
        let merged = with_devices_of(&shared, CRM_WITH_DEVICE);
        assert_eq!(crm_digest(&merged), crm_digest(CRM_WITH_DEVICE));
        assert_eq!(find_changed_device(&merged, CRM_WITH_DEVICE), None);
        assert!(merged.ends_with("passwd=geheim\nlocation l f -inf: n1\n"), "{merged}");
        assert_eq!(find_changed_device(CRM_WITH_DEVICE, &shared), Some((7, "f".into())));
    }

    #[test]
    fn digest_depends_only_on_the_resources() {
        assert_eq!(crm_digest("# nothing\n"), 0);
        assert_eq!(crm_digest("primitive a   Dummy\n# why\n"), crm_digest("\nprimitive a Dummy"));
        assert_ne!(crm_digest("primitive a Dummy"), crm_digest("primitive b Dummy"));
    }
}
