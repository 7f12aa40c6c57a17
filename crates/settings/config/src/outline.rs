//! Lists the resources of files that cannot be validated yet, as at the beginning of a boot.

use crate::{crm, lex};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Returns the agent of each resource, followed by its arguments as haresources writes them. The list also contains the
/// other words of haresources, such as node names. Errors in the files are ignored.
pub fn list_resources(haresources: &str, crm: &str) -> Vec<Vec<String>> {
    let words = haresources.lines().flat_map(|line| lex::strip_comment(line).trim_end_matches('\\').split_whitespace());
    let (model, _) = hearth_crm::read(crm);
    let primitives = model.primitives().map(|(_, member)| {
        let params = member.params.iter().map(|(name, value)| format!("{name}={value}"));
        [crm::haresources_agent_name(&member.agent)].into_iter().chain(params).collect()
    });
    words.map(|word| word.split("::").map(ToOwned::to_owned).collect()).chain(primitives).collect()
}
