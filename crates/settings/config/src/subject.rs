//! Resolves the resource that a line of ha.cf names.

use crate::Diagnostic;
use crate::report::error;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_types::lookup::{NameMatch, closest_matches};
use hearth_types::{GroupId, GroupSpec, ResourceId, ResourceSpec};

/// The aliases that `name::` gives to groups.
pub(crate) type GroupAliases = BTreeMap<GroupId, String>;

/// The most names that a diagnostic offers.
const MAX_SUGGESTIONS: usize = 20;

/// Returns the resources that `name` refers to. The set is empty if the name is unknown.
///
/// The name of an agent, a clone or a group selects all of its resources. Any other short name must be unambiguous. A
/// mere substring of a name is not accepted, because a typo must not change the setting of another resource.
pub(crate) fn resolve_resources(groups: &[GroupSpec], aliases: &GroupAliases, name: &str) -> BTreeSet<ResourceId> {
    let resources = || groups.iter().flat_map(|group| &group.resources);
    let has_name =
        |resource: &&ResourceSpec| [resource.id.as_str(), resource.primitive(), agent_name(resource)].contains(&name);
    let mut found: Vec<&ResourceSpec> = resources().filter(has_name).collect();

    if found.is_empty() {
        let matches_group = |group: &&GroupSpec| {
            let alias = aliases.get(&group.id).map(String::as_str);
            NameMatch::of_group(group.id.as_str(), alias, name).is_some_and(|quality| quality <= NameMatch::Instance)
        };
        found = groups.iter().filter(matches_group).flat_map(|group| &group.resources).collect();
    }
    if found.is_empty()
        && let Some((NameMatch::Case | NameMatch::Word, candidates)) = similar_resources(groups, name)
        && candidates.iter().all(|resource| resource.primitive() == candidates[0].primitive())
    {
        found = candidates;
    }
    found.into_iter().map(|resource| resource.id.clone()).collect()
}

fn agent_name(resource: &ResourceSpec) -> &str {
    resource.id.as_str().split("::").next().unwrap_or_default()
}

fn similar_resources<'a>(groups: &'a [GroupSpec], name: &str) -> Option<(NameMatch, Vec<&'a ResourceSpec>)> {
    closest_matches(
        groups
            .iter()
            .flat_map(|group| &group.resources)
            .map(|resource| (resource, NameMatch::of(resource.primitive(), name))),
    )
}

/// Returns the diagnostic for a name that [`resolve_resources`] does not accept.
pub(crate) fn unknown_resource_error(groups: &[GroupSpec], name: &str, span: &Range<usize>) -> Diagnostic {
    let all = groups.iter().flat_map(|group| &group.resources);
    let candidates = similar_resources(groups, name).map(|(_, candidates)| candidates);
    let names: BTreeSet<&str> =
        candidates.clone().unwrap_or_else(|| all.collect()).iter().map(|resource| resource.primitive()).collect();
    let suggestions = names.iter().copied().take(MAX_SUGGESTIONS).collect::<Vec<_>>().join(", ");

    if candidates.is_some() {
        let title = format!("unknown resource `{name}`; did you mean {suggestions}?");
        return error("unknown-resource", span.clone(), title).help("write the full name");
    }
    error("unknown-resource", span.clone(), format!("unknown resource `{name}`"))
        .help(format!("use a name from haresources or resources.crm, such as: {suggestions}"))
        .suggest_closest(name, names.into_iter())
}
