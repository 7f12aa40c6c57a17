//! Lists the resources of files that cannot be validated yet, as at the beginning of a boot.

use crate::{KEYWORDS, crm, lex};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Returns the agent of each resource, followed by its arguments as haresources writes them. Fence devices and words such as
/// `check::` are left out. Nothing is looked up, and an error in a file hides no other resource.
pub fn list_resources(ha_cf: &str, haresources: &str, crm: &str) -> Vec<Vec<String>> {
    let (mut resources, mut is_continued) = (Vec::new(), false);
    for line in haresources.lines().map(|line| lex::strip_comment(line).trim_end()) {
        let mut words = line.trim_end_matches('\\').split_whitespace().peekable();
        // A line that begins with another word than a node may follow a forgotten backslash.
        words.next_if(|word| !is_continued && ["node", "witness"].iter().any(|name| lists_node(ha_cf, name, word)));
        resources.extend(words.map(|word| word.split("::").map(ToOwned::to_owned).collect::<Vec<_>>()));
        is_continued = line.ends_with('\\');
    }
    resources.retain(|words| words.len() == 1 || !KEYWORDS.contains(&words[0].to_lowercase().as_str()));

    let (model, _) = hearth_crm::read(crm);
    resources.extend(model.primitives().filter(|(_, member)| member.agent.class != "stonith").map(|(_, member)| {
        let params = member.params.iter().map(|(name, value)| format!("{name}={value}"));
        [crm::haresources_agent_name(&member.agent)].into_iter().chain(params).collect()
    }));
    resources
}

/// Returns true if a line of ha.cf with this directive names `node`.
pub fn lists_node(ha_cf: &str, directive: &str, node: &str) -> bool {
    ha_cf.lines().any(|line| {
        let mut words = lex::words(lex::strip_comment(line), 0, true).into_iter().map(|word| word.text);
        words.next().is_some_and(|first| first.eq_ignore_ascii_case(directive))
            && words.any(|word| word.eq_ignore_ascii_case(node))
    })
}
