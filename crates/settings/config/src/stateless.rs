//! A resource is exclusive because it has exclusive objects, so a stateless resource simply has none.

use crate::haresources::is_built_in;
use crate::report::{Report, error};
use crate::subject::{self, GroupAliases};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use core::ops::Range;
use hearth_model::Model;
use hearth_types::{GroupSpec, ResourceKind, ResourceSpec};

/// Applies the `stateless` lines of ha.cf.
pub(crate) fn apply_directives(
    (groups, aliases): (&mut [GroupSpec], &GroupAliases),
    names: &[(String, Range<usize>)],
    report: &mut Report,
) {
    for (name, span) in names {
        let matches = subject::resolve_resources(groups, aliases, name);
        let resources = groups.iter_mut().flat_map(|group| &mut group.resources);
        let accepted = resources
            .filter(|resource| matches.contains(&resource.id))
            .map(make_stateless)
            .reduce(|all, accepted| all && accepted);
        match accepted {
            Some(true) => {}
            Some(false) => report.push(not_stateless_error(name, span)),
            None if report.count_if_suppressed("unknown-resource") => {}
            None => report.push(subject::unknown_resource_error(groups, name, span)),
        }
    }
}

/// Applies `meta stateless=true`. An inherited value skips the resources that cannot be stateless.
pub(crate) fn apply_meta_attributes(groups: &mut [GroupSpec], model: &Model, report: &mut Report) {
    let declared =
        model.primitives().filter(|(unit, member)| unit.meta_of(member, &model.defaults).stateless == Some(true));
    let declared: BTreeMap<&str, _> = declared.map(|(_, member)| (member.id.text.as_str(), member)).collect();
    for resource in groups.iter_mut().flat_map(|group| &mut group.resources) {
        let Some(member) = declared.get(resource.primitive()) else { continue };
        if !make_stateless(resource) && member.meta.stateless.is_some() {
            report.push(not_stateless_error(&member.id.text, &member.id.range));
        }
    }
}

/// Makes a resource stateless. Returns false, and changes nothing, if two instances of it would conflict.
fn make_stateless(resource: &mut ResourceSpec) -> bool {
    let mut stateless = resource.clone();
    stateless.exclusive_objects.clear();
    let is_service = resource.kind == ResourceKind::Script
        && resource.exclusive_objects.iter().all(|key| key.starts_with("script:"))
        && !resource.is_promoted_role()
        && !is_built_in(&resource.agent)
        // A site's own script called `check` differs from the built-in check only by having an exclusive object.
        // Clearing that must not turn the script into the built-in check.
        && stateless.is_check() == resource.is_check();
    if is_service {
        *resource = stateless;
    }
    is_service
}

fn not_stateless_error(name: &str, span: &Range<usize>) -> crate::Diagnostic {
    error("not-stateless", span.clone(), format!("`{name}` cannot be stateless")).help(
        "only services can be stateless: virtual IPs, file systems, virtual servers and promoted roles \
             always have a single owner",
    )
}

/// Returns true if a resource shares no data with other nodes, so that it may run on both sides of a split: a virtual IP,
/// a virtual server, or anything that owns nothing (R-PAIR-7).
pub fn tolerates_split(resource: &ResourceSpec) -> bool {
    resource.address().is_some() || resource.exclusive_objects.is_empty() || is_built_in(&resource.agent)
}

/// Rejects `quorum no`, whose value is at `span`, if a resource must not run on both sides of a split.
pub(crate) fn check_no_quorum(groups: &[GroupSpec], span: Option<&Range<usize>>, report: &mut Report) {
    let mut resources = groups.iter().flat_map(|group| &group.resources);
    let Some((span, resource)) = span.zip(resources.find(|resource| !tolerates_split(resource))) else { return };

    let title = format!("`quorum no` would let `{}` run on several nodes during a split", resource.id);
    let help = match make_stateless(&mut resource.clone()) {
        true => "remove the line; or, if that service writes to nothing shared, declare it `stateless`",
        false => "remove the line: it is only for virtual IPs, routes, virtual servers and stateless services",
    };
    report.push(error("needs-quorum", span.clone(), title).help(help));
}
