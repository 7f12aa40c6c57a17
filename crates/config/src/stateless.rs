//! Stateless resources, which may start on another node while a lost node could still be running them.
//!
//! A resource is exclusive because of the keys that it owns, so a stateless one simply owns none.

use crate::haresources::is_built_in;
use crate::report::{Report, error};
use crate::subject::{self, Aliases};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use core::ops::Range;
use hearth_model::Model;
use hearth_types::{GroupSpec, ResourceKind, ResourceSpec};

/// Applies the `stateless` lines of ha.cf.
pub(crate) fn declare(
    (groups, aliases): (&mut [GroupSpec], &Aliases),
    names: &[(String, Range<usize>)],
    report: &mut Report,
) {
    for (name, span) in names {
        let meant = subject::resolve(groups, aliases, name);
        let resources = groups.iter_mut().flat_map(|group| &mut group.resources);
        let accepted = resources.filter(|it| meant.contains(&it.id)).map(make_stateless).reduce(|all, one| all && one);
        match accepted {
            Some(true) => {}
            Some(false) => report.push(refusal(name, span)),
            None if report.counts("unknown-resource") => {}
            None => report.push(subject::unknown(groups, name, span)),
        }
    }
}

/// Applies `meta stateless=true`. An inherited value skips the resources that cannot be stateless.
pub(crate) fn declare_by_meta(groups: &mut [GroupSpec], model: &Model, report: &mut Report) {
    let declared = model.primitives().filter(|(unit, it)| unit.meta_of(it, &model.defaults).stateless == Some(true));
    let declared: BTreeMap<&str, _> = declared.map(|(_, member)| (member.id.text.as_str(), member)).collect();
    for resource in groups.iter_mut().flat_map(|group| &mut group.resources) {
        let Some(member) = declared.get(resource.primitive()) else { continue };
        if !make_stateless(resource) && member.meta.stateless.is_some() {
            report.push(refusal(&member.id.text, &member.id.at));
        }
    }
}

/// Makes a resource stateless. Returns false, and changes nothing, if two instances of it would conflict.
fn make_stateless(resource: &mut ResourceSpec) -> bool {
    let mut stateless = resource.clone();
    stateless.owns.clear();
    let is_service = resource.kind == ResourceKind::Script
        && resource.owns.iter().all(|key| key.starts_with("script:"))
        && !resource.is_promoted_role()
        && !is_built_in(&resource.agent)
        // A site's own script called `check` is told from the built-in check only by its key.
        && stateless.is_check() == resource.is_check();
    if is_service {
        *resource = stateless;
    }
    is_service
}

fn refusal(name: &str, span: &Range<usize>) -> crate::Complaint {
    error("not-stateless", span.clone(), format!("`{name}` cannot be stateless")).help(
        "only services can be stateless: virtual IPs, file systems, virtual servers and promoted roles \
             always have a single owner",
    )
}
