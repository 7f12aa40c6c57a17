//! Resolves the resource that a line of ha.cf names.

use crate::Complaint;
use crate::report::error;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_types::lookup::{Match, closest};
use hearth_types::{GroupId, GroupSpec, ResourceId, ResourceSpec};

/// The aliases that `name::` gives to groups.
pub(crate) type Aliases = BTreeMap<GroupId, String>;

/// The most names that a diagnostic offers.
const OFFERED: usize = 20;

/// Returns the resources that `name` stands for, or none.
///
/// The name of an agent, a clone or a group stands for all of its resources. Any other short name must be unambiguous. A mere part
/// of a name is not accepted, because a typo must not change the setting of another resource.
pub(crate) fn resolve(groups: &[GroupSpec], aliases: &Aliases, name: &str) -> BTreeSet<ResourceId> {
    let resources = || groups.iter().flat_map(|group| &group.resources);
    let is_called = |it: &&ResourceSpec| [it.id.as_str(), it.primitive(), agent_word(it)].contains(&name);
    let mut found: Vec<&ResourceSpec> = resources().filter(is_called).collect();

    if found.is_empty() {
        let is_meant = |group: &&GroupSpec| {
            let alias = aliases.get(&group.id).map(String::as_str);
            Match::of_group(group.id.as_str(), alias, name).is_some_and(|it| it <= Match::Instance)
        };
        found = groups.iter().filter(is_meant).flat_map(|group| &group.resources).collect();
    }
    if found.is_empty()
        && let Some((Match::Case | Match::Word, close)) = similar(groups, name)
        && close.iter().all(|it| it.primitive() == close[0].primitive())
    {
        found = close;
    }
    found.into_iter().map(|it| it.id.clone()).collect()
}

fn agent_word(resource: &ResourceSpec) -> &str {
    resource.id.as_str().split("::").next().unwrap_or_default()
}

fn similar<'a>(groups: &'a [GroupSpec], name: &str) -> Option<(Match, Vec<&'a ResourceSpec>)> {
    closest(groups.iter().flat_map(|group| &group.resources).map(|it| (it, Match::of(it.primitive(), name))))
}

/// Returns the diagnostic for a name that [`resolve`] does not accept.
pub(crate) fn unknown(groups: &[GroupSpec], name: &str, span: &Range<usize>) -> Complaint {
    let all = groups.iter().flat_map(|group| &group.resources);
    let close = similar(groups, name).map(|(_, close)| close);
    let names: BTreeSet<&str> =
        close.clone().unwrap_or_else(|| all.collect()).iter().map(|it| it.primitive()).collect();
    let offered = names.iter().copied().take(OFFERED).collect::<Vec<_>>().join(", ");

    if close.is_some() {
        let title = format!("unknown resource `{name}`; did you mean {offered}?");
        return error("unknown-resource", span.clone(), title).help("write the full name");
    }
    error("unknown-resource", span.clone(), format!("unknown resource `{name}`"))
        .help(format!("use a name from haresources or resources.crm, such as: {offered}"))
        .nearest(name, names.into_iter())
}
