//! Applies the `data` lines of ha.cf and `meta data=true`, which declare that a service holds data (R-TAKE-20).

use crate::report::{Report, error};
use crate::stateless::tolerates_split;
use crate::subject::{self, GroupAliases};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use core::ops::Range;
use hearth_model::Model;
use hearth_types::{GroupSpec, ResourceSpec};

/// Marks the declared resources. The name of a group, and an inherited attribute, skip the members that cannot hold data.
pub(crate) fn apply_declarations(
    (groups, aliases): (&mut [GroupSpec], &GroupAliases),
    names: &[(String, Range<usize>)],
    model: &Model,
    [ha_cf_report, crm_report]: [&mut Report; 2],
) {
    for (name, span) in names {
        let matches = subject::resolve_resources(groups, aliases, name);
        let resources = groups.iter_mut().flat_map(|group| &mut group.resources);
        match resources.filter(|resource| matches.contains(&resource.id)).map(declare_data).max() {
            Some(true) => {}
            Some(false) => ha_cf_report.push(not_data_error(name, span)),
            None if ha_cf_report.count_if_suppressed("unknown-resource") => {}
            None => ha_cf_report.push(subject::unknown_resource_error(groups, name, span)),
        }
    }

    let declared = model.primitives().filter(|(unit, member)| unit.meta_of(member, &model.defaults).data == Some(true));
    let mut declared: BTreeMap<&str, _> = declared.map(|(_, member)| (&*member.id.text, (member, false))).collect();
    for resource in groups.iter_mut().flat_map(|group| &mut group.resources) {
        declared
            .get_mut(resource.primitive())
            .into_iter()
            .for_each(|(_, is_accepted)| *is_accepted |= declare_data(resource));
    }
    for (member, _) in declared.into_values().filter(|(member, is_accepted)| member.meta.data.is_some() && !is_accepted)
    {
        crm_report.push(not_data_error(&member.id.text, &member.id.range));
    }
}

/// Declares that a resource holds data. Returns false, and changes nothing, if it may run on several nodes at once.
fn declare_data(resource: &mut ResourceSpec) -> bool {
    resource.is_declared_data = !tolerates_split(resource);
    resource.is_declared_data
}

fn not_data_error(name: &str, span: &Range<usize>) -> crate::Diagnostic {
    error("not-data", span.clone(), format!("`{name}` cannot hold data")).help(
        "name a service or a file system: virtual IPs, virtual servers, stateless services and clone instances \
         never wait for proof",
    )
}
