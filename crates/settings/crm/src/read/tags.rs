//! Expands tags. A tag is a name that refers to several resources in a constraint.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_model::{Colocation, Constraint, ConstraintMembers, Name, ResourceSet};

/// The member resources of each tag, by the name of the tag.
pub(super) type Tags = BTreeMap<String, Vec<Name>>;

/// Replaces the tags in a constraint with their members.
pub(super) fn expand_tags(constraint: &mut Constraint, tags: &Tags) {
    match constraint {
        Constraint::Location(location) => expand_names(&mut location.resources, tags),
        Constraint::Ticket(_, tagged) => expand_names(tagged, tags),
        Constraint::Colocation(colocation) => expand_members(&mut colocation.parts, tags),
        Constraint::Order(order) => expand_members(&mut order.parts, tags),
    }
}

/// Returns true for the short form of a colocation with a tag on both sides.
pub(super) fn colocates_two_tags(constraint: &Constraint, tags: &Tags) -> bool {
    let Constraint::Colocation(Colocation { parts: ConstraintMembers::Pair((a, _), (b, _)), .. }) = constraint else {
        return false;
    };
    tags.contains_key(&a.text) && tags.contains_key(&b.text)
}

/// Returns the members of the tag `name`, each with the position of `name`. Returns `None` if there is no such tag.
fn tag_members(name: &Name, tags: &Tags) -> Option<Vec<Name>> {
    let tagged = tags.get(&name.text)?;
    Some(tagged.iter().map(|member| Name { text: member.text.clone(), range: name.range.clone() }).collect())
}

fn expand_names(names: &mut Vec<Name>, tags: &Tags) {
    if names.iter().any(|name| tags.contains_key(&name.text)) {
        let old = core::mem::take(names);
        names.extend(old.into_iter().flat_map(|name| tag_members(&name, tags).unwrap_or_else(|| [name].into())));
    }
}

fn expand_members<Q: Copy>(members: &mut ConstraintMembers<Q>, tags: &Tags) {
    match members {
        ConstraintMembers::Sets(sets) => sets.iter_mut().for_each(|set| expand_names(&mut set.members, tags)),
        // The members of a tag form an unordered set.
        ConstraintMembers::Pair(a, b) if tags.contains_key(&a.0.text) || tags.contains_key(&b.0.text) => {
            let set = |(name, qualifier): &(Name, Option<Q>)| {
                let members = tag_members(name, tags).unwrap_or_else(|| [name.clone()].into());
                ResourceSet { members, qualifier: *qualifier, sequential: false, require_all: true }
            };
            *members = ConstraintMembers::Sets([set(a), set(b)].into());
        }
        ConstraintMembers::Pair(..) => {}
    }

    // Remove the resource sets that are empty because their tag has no members.
    if let ConstraintMembers::Sets(sets) = members {
        sets.retain(|set| !set.members.is_empty());
    }
}
