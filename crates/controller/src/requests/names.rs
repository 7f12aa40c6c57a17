//! Finds the group, resource or clone that a command names.

use crate::cluster::Cluster;
use crate::effects::refused;
use hearth_cib::Record;
use hearth_control::Reply;
use hearth_types::lookup::{Match, closest};
use hearth_types::{GroupSpec, NodeName, ResourceSpec};

/// What a name stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Named<'a> {
    /// A group.
    Group(&'a GroupSpec),
    /// One of its resources.
    Resource(&'a GroupSpec, &'a ResourceSpec),
    /// All instances and promoted roles of a clone, or of one primitive in it. None of them is itself a clone.
    Clone(Vec<Named<'a>>),
}

impl<'a> Named<'a> {
    /// Returns the one group that a command acts on. For a clone, that is its promoted role, or else its first instance.
    pub(crate) fn group(&self) -> &'a GroupSpec {
        match self {
            Named::Group(group) | Named::Resource(group, _) => group,
            Named::Clone(parts) => parts.iter().find(|it| !it.group().is_instance()).unwrap_or(&parts[0]).group(),
        }
    }

    /// Returns the parts of a clone, or else itself.
    pub(crate) fn parts(&self) -> &[Named<'a>] {
        match self {
            Named::Clone(parts) => parts,
            _ => std::slice::from_ref(self),
        }
    }
}

/// Returns what `name` stands for.
///
/// # Errors
/// Nothing matches, or several things match equally well. The refusal lists the choices.
pub(crate) fn find<'a>(cluster: &Cluster, record: &'a Record, name: &str) -> Result<Named<'a>, Reply> {
    let (config, groups) = (cluster.config(), &record.model.groups);
    let in_group = |group: &'a GroupSpec| {
        let own = Match::of_group(group.id.as_str(), config.names.get(&group.id).map(String::as_str), name);
        match closest(group.resources.iter().map(|member| (member, Match::of(member.id.as_str(), name)))) {
            Some((found, members)) if own.is_none_or(|own| found < own) => match members[..] {
                [member] => (Named::Resource(group, member), Some(found)),
                _ => (Named::Group(group), Some(found)),
            },
            _ => (Named::Group(group), own),
        }
    };

    match closest(groups.iter().map(in_group)) {
        Some((Match::Instance, parts)) if parts.iter().all(|it| it.group().clone_role().is_some()) => {
            Ok(Named::Clone(parts))
        }
        Some((_, mut one)) if one.len() == 1 => Ok(one.remove(0)),
        Some((_, several)) => {
            let several: Vec<&str> = several.iter().map(|it| config.label(&it.group().id)).collect();
            let reason = format!("`{name}` can mean more than one group: {}", several.join(", "));
            Err(refused(reason, Some("give more of its name"), false))
        }
        None if record.nodes.contains_key(&NodeName::new(name)) => {
            let help = format!("to move everything off that node and keep it empty, run `hearth node standby {name}`");
            Err(refused(format!("`{name}` is a node, not a group or resource"), Some(&help), false))
        }
        None => {
            let known: Vec<&str> = groups.iter().map(|group| config.label(&group.id)).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            Err(refused(format!("unknown group or resource `{name}`"), Some(&format!("groups: {known}")), false))
        }
    }
}

/// Returns the one group that `name` stands for.
///
/// # Errors
/// As for [`find`], or the name is that of a clone.
pub(crate) fn find_group<'a>(cluster: &Cluster, record: &'a Record, name: &str) -> Result<&'a GroupSpec, Reply> {
    let named = find(cluster, record, name)?;
    if named.parts().len() == 1 {
        return Ok(named.group());
    }
    let parts: Vec<&str> = named.parts().iter().map(|it| it.group().id.as_str()).collect();
    Err(refused(format!("`{name}` is a clone"), Some(&format!("name one of its parts: {}", parts.join(", "))), false))
}
