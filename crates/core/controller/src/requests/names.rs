//! Finds the group, resource or clone that a command names.

use crate::cluster::Cluster;
use crate::effects::refused;
use hearth_api::Reply;
use hearth_cib::ClusterState;
use hearth_types::lookup::{NameMatch, closest_matches};
use hearth_types::{GroupSpec, NodeName, ResourceSpec};

/// The object that a name in a command refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NameTarget<'a> {
    /// A group.
    Group(&'a GroupSpec),
    /// A resource, with the group that contains it.
    Resource(&'a GroupSpec, &'a ResourceSpec),
    /// All instances and promoted roles of a clone, or of one primitive in it. None of them is itself a clone.
    Clone(Vec<NameTarget<'a>>),
}

impl<'a> NameTarget<'a> {
    /// Returns the one group that a command acts on. For a clone, that is its promoted role, or else its first instance.
    pub(crate) fn group(&self) -> &'a GroupSpec {
        match self {
            NameTarget::Group(group) | NameTarget::Resource(group, _) => group,
            NameTarget::Clone(parts) => {
                parts.iter().find(|part| !part.group().is_instance()).unwrap_or(&parts[0]).group()
            }
        }
    }

    /// Returns the instances and promoted roles of a clone. For a group or a resource, returns only that target.
    pub(crate) fn parts(&self) -> &[NameTarget<'a>] {
        match self {
            NameTarget::Clone(parts) => parts,
            _ => std::slice::from_ref(self),
        }
    }
}

/// Returns the group, resource or clone that `name` refers to.
///
/// # Errors
/// Fails if nothing matches, or if several objects match equally well. The refusal lists the choices.
pub(crate) fn resolve_name<'a>(
    cluster: &Cluster,
    state: &'a ClusterState,
    name: &str,
) -> Result<NameTarget<'a>, Reply> {
    let (config, groups) = (cluster.config(), &state.model.groups);
    let in_group = |group: &'a GroupSpec| {
        let group_match = NameMatch::of_group(group.id.as_str(), config.names.get(&group.id).map(String::as_str), name);
        match closest_matches(group.resources.iter().map(|member| (member, NameMatch::of(member.id.as_str(), name)))) {
            Some((found, members)) if group_match.is_none_or(|group_match| found < group_match) => match members[..] {
                [member] => (NameTarget::Resource(group, member), Some(found)),
                _ => (NameTarget::Group(group), Some(found)),
            },
            _ => (NameTarget::Group(group), group_match),
        }
    };

    match closest_matches(groups.iter().map(in_group)) {
        Some((NameMatch::Instance, parts)) if parts.iter().all(|part| part.group().clone_role().is_some()) => {
            Ok(NameTarget::Clone(parts))
        }
        Some((_, mut matches)) if matches.len() == 1 => Ok(matches.remove(0)),
        Some((_, several)) => {
            let several: Vec<&str> = several.iter().map(|target| config.group_label(&target.group().id)).collect();
            let reason = format!("`{name}` can mean more than one group: {}", several.join(", "));
            Err(refused(reason, Some("give more of its name"), false))
        }
        None if state.nodes.contains_key(&NodeName::new(name)) => {
            let help = format!(
                "`hearth move --from {name}` moves its groups away; `hearth node drain {name}` also keeps it empty"
            );
            Err(refused(format!("`{name}` is a node, not a group or resource"), Some(&help), false))
        }
        None => {
            let labels: Vec<&str> = groups.iter().map(|group| config.group_label(&group.id)).collect();
            let labels = if labels.is_empty() { "none".to_owned() } else { labels.join(", ") };
            Err(refused(format!("unknown group or resource `{name}`"), Some(&format!("groups: {labels}")), false))
        }
    }
}

/// Returns the single group that `name` refers to.
///
/// # Errors
/// Fails if the name is unknown or ambiguous, or if it refers to a clone.
pub(crate) fn resolve_group<'a>(
    cluster: &Cluster,
    state: &'a ClusterState,
    name: &str,
) -> Result<&'a GroupSpec, Reply> {
    let named = resolve_name(cluster, state, name)?;
    if named.parts().len() == 1 {
        return Ok(named.group());
    }
    let parts: Vec<&str> = named.parts().iter().map(|part| part.group().id.as_str()).collect();
    Err(refused(format!("`{name}` is a clone"), Some(&format!("name one of its parts: {}", parts.join(", "))), false))
}
