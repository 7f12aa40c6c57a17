//! Node checks, hooks, providers, probe ports and service checks in crm syntax. They are read as the words of haresources are.

use crate::haresources::ResourceReader;
use crate::lex::Word;
use crate::report::error;
use alloc::format;
use alloc::vec::Vec;
use hearth_model::{MetaAttributes, Model, Name, PlacementUnit, Primitive};
use hearth_types::{GroupId, ResourceSpec};

/// The name of the agent in crm syntax that is equivalent to `check::` in haresources.
pub(super) const CHECK_AGENT: &str = "ocf:hearth:check";
/// The only parameter of the `ocf:hearth:check` agent.
pub(super) const CHECK_PARAMETER: &str = "test";

/// Returns true if a text has one of the `hearth-` meta attributes.
pub(crate) fn has_extensions(text: &str) -> bool {
    let is_extension = |word: &alloc::string::String| {
        let name = word.strip_prefix("hearth-").filter(|rest| rest.contains('=')).unwrap_or_default();
        ["needs", "prefers", "ready", "files", "notify", "assigned", "probe"]
            .iter()
            .any(|keyword| name.starts_with(keyword))
    };
    text.contains("hearth-")
        && hearth_crm::split_definitions(text).iter().flat_map(|definition| &definition.tokens).any(is_extension)
}

/// Builds a primitive of [`CHECK_AGENT`], or returns `None` after reporting an error.
pub(super) fn build_service_check(
    member: &Primitive,
    is_cloned: bool,
    reader: &mut ResourceReader<'_>,
) -> Option<ResourceSpec> {
    let title = match &member.params[..] {
        _ if is_cloned => format!("`{}` is a check, and cannot be part of a clone", member.id.text),
        [(name, test)] if name == CHECK_PARAMETER => {
            let spec = reader.build_check(&Word { text: &format!("check::{test}"), span: member.id.range.clone() })?;
            return Some(ResourceSpec { id: member.id.text.as_str().into(), ..spec });
        }
        _ => format!("{CHECK_AGENT} takes exactly one parameter, `{CHECK_PARAMETER}`"),
    };

    let help = format!(
        "write: primitive ID {CHECK_AGENT} params {CHECK_PARAMETER}=127.0.0.1:80, in a group after its service"
    );
    reader.report.push(error("bad-check", member.id.range.clone(), title).help(help));
    None
}

/// Reads the `hearth-` meta attributes of a primitive, group or clone. `specs` are the resources of its members.
pub(super) fn add_extensions(unit: &PlacementUnit, specs: &[ResourceSpec], reader: &mut ResourceReader<'_>) {
    let containers = unit.group.iter().chain(&unit.clone).map(|shell| (&shell.id, &shell.meta, None));
    let members = unit.members.iter().zip(specs).map(|(member, spec)| (&member.id, &member.meta, Some(spec)));
    let group = GroupId::from(unit.id().text.as_str());
    for (id, meta, spec) in containers.chain(members).filter(|(_, meta, _)| !meta.extensions.is_empty()) {
        if unit.clone.is_some() {
            refuse_extensions(id, meta, "a clone", reader);
            continue;
        }
        let address = spec.and_then(|spec| Some((0, spec.id.clone(), spec.address()?.clone())));
        let words = meta.extensions.iter().map(|text| Word { text, span: id.range.clone() });
        let (addressing, observers): (Vec<_>, Vec<_>) =
            words.partition(|word| word.text.starts_with("assigned") || word.text.starts_with("probe"));
        reader.add_checks_and_hooks(&group, &observers);
        reader.add_addressing(&group, &addressing, address.as_slice());
    }
}

/// Rejects `hearth-` meta attributes in `rsc_defaults`.
pub(super) fn check_defaults(model: &Model, reader: &mut ResourceReader<'_>) {
    if let Some(unit) = model.units.first().filter(|_| !model.defaults.extensions.is_empty()) {
        refuse_extensions(unit.id(), &model.defaults, "`rsc_defaults`", reader);
    }
}

fn refuse_extensions(at: &Name, meta: &MetaAttributes, context: &str, reader: &mut ResourceReader<'_>) {
    let keyword = meta.extensions[0].split("::").next().unwrap_or_default();
    let title = format!("`hearth-{keyword}` is not supported in {context}");
    reader
        .report
        .push(error("not-yet", at.range.clone(), title).help("write it on a group or primitive that is not cloned"));
}
