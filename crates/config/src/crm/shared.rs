//! resources.crm as all nodes share it. Fence devices stay on each machine: their passwords travel over no network.

use super::extensions::has_extensions;
use super::resources::{Devices, runs_something};
use crate::digest::Fnv;
use crate::lex::lines;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_codec::Source;
use hearth_crm::{Definition, definitions, outline, split_words};
use hearth_model::Rules;
use hearth_types::FailurePolicy;

/// Equal where two files want the same to run; zero where nothing is to run.
///
/// Nodes of different versions compare this value, so it does not depend on how the lexer finds definitions. It covers the
/// words of each logical line, including prompts and trailing comments.
pub fn crm_digest(text: &str) -> u64 {
    if !runs_something(text) {
        return 0;
    }
    let (shared, mut logical_lines) = (without_devices(text), Vec::from([Vec::new()]));
    for line in lines(&shared).map(|(_, line)| line.trim()).filter(|line| !line.starts_with('#')) {
        let continued = line.strip_suffix('\\');
        logical_lines.last_mut().into_iter().for_each(|words| words.extend(split_words(continued.unwrap_or(line))));
        if continued.is_none() {
            logical_lines.push(Vec::new());
        }
    }
    let mut hash = Fnv::new();
    for words in logical_lines.iter().filter(|words| !words.is_empty()) {
        hash.texts(words.iter().map(String::as_str));
    }
    // Releases before 0.3 only pass these attributes to the agent. With another digest, such a node never agrees to the file.
    if has_extensions(text) {
        hash.texts(["extensions"].into_iter());
    }
    hash.value()
}

/// Returns the graph of a file as the cluster state stores it. `can_fence` decides what `on-fail=fence` means.
pub(crate) fn graph_source(text: &str, rules: &Rules, failing: &FailurePolicy, can_fence: bool) -> Source {
    let text = outline(text);
    // Each node may define its devices at another place in its file.
    let mut devices: Vec<&str> = of_devices(&text).into_iter().map(|it| &text[it.lines]).collect();
    devices.sort_unstable();
    devices.extend(can_fence.then_some("can fence"));
    let mut hash = Fnv::new();
    hash.texts(devices.into_iter());
    let (digest, failing) = (rules.digest(), failing.configured().clone());
    Source { text: text.into(), digest, devices: hash.value(), failing, ..Source::default() }
}

/// Returns each definition that is a fence device or names one.
fn of_devices(text: &str) -> Vec<Definition> {
    let mut all = definitions(text);
    let devices = Devices::of(&all);
    all.retain(|definition| devices.are_meant(definition));
    all
}

/// The text without fence devices.
pub fn without_devices(text: &str) -> String {
    let (mut rest, mut from) = (String::new(), 0);
    for Definition { lines, .. } in of_devices(text) {
        rest.push_str(text.get(from..lines.start).unwrap_or_default());
        from = from.max(lines.end);
    }
    rest + &text[from..]
}

/// A text without fence devices, with those of another one behind it.
pub fn with_devices_of(shared: &str, own: &str) -> String {
    let mut text = String::from(shared);
    for Definition { lines, .. } in of_devices(own) {
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        text.push_str(&own[lines]);
    }
    text
}

/// Where a text defines a fence device that the other one has not, or has in another way: its place, and the name.
pub fn other_device(text: &str, own: &str) -> Option<(usize, String)> {
    let known = of_devices(own);
    let other = of_devices(text).into_iter().find(|definition| known.iter().all(|it| it.words != definition.words))?;
    Some((other.spans[0].start, other.words.get(1).cloned().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "# ours\nprimitive f stonith:fence_x params ip=10.0.0.9 \\\n  passwd=geheim\nprimitive a Dummy\n\
                       location l f -inf: n1\nlocation m a 5: n1";

    /// Harm: the password of a power switch goes over the network, and stands in the state of every node.
    #[test]
    fn devices_stay_where_they_are() {
        let shared = without_devices(OWN);
        assert_eq!(shared, "# ours\nprimitive a Dummy\nlocation m a 5: n1");
        let whole = with_devices_of(&shared, OWN);
        assert_eq!(crm_digest(&whole), crm_digest(OWN));
        assert_eq!(other_device(&whole, OWN), None);
        assert!(whole.ends_with("passwd=geheim\nlocation l f -inf: n1\n"), "{whole}");
        assert_eq!(other_device(OWN, &shared), Some((7, "f".into())));
    }

    #[test]
    fn only_what_is_to_run_counts() {
        assert_eq!(crm_digest("# nothing\n"), 0);
        assert_eq!(crm_digest("primitive a   Dummy\n# why\n"), crm_digest("\nprimitive a Dummy"));
        assert_ne!(crm_digest("primitive a Dummy"), crm_digest("primitive b Dummy"));
    }
}
