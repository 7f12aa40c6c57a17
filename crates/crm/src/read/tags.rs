//! Tags: one name for several resources, wherever constraints name some.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_model::{Constraint, Name, Parts, Set, Together};

/// Members of each tag.
pub(super) type Tags = BTreeMap<String, Vec<Name>>;

/// Puts members in the place of tags.
pub(super) fn expand(constraint: &mut Constraint, tags: &Tags) {
    match constraint {
        Constraint::Location(location) => names(&mut location.of, tags),
        Constraint::Ticket(_, of) => names(of, tags),
        Constraint::Together(together) => parts(&mut together.parts, tags),
        Constraint::Order(order) => parts(&mut order.parts, tags),
    }
}

/// Returns true for the short form of a colocation with a tag on both sides.
pub(super) fn colocates_two_tags(constraint: &Constraint, tags: &Tags) -> bool {
    let Constraint::Together(Together { parts: Parts::Pair((a, _), (b, _)), .. }) = constraint else { return false };
    tags.contains_key(&a.text) && tags.contains_key(&b.text)
}

/// The resources that a name means, at its place.
fn members(name: &Name, tags: &Tags) -> Option<Vec<Name>> {
    let of = tags.get(&name.text)?;
    Some(of.iter().map(|member| Name { text: member.text.clone(), at: name.at.clone() }).collect())
}

fn names(all: &mut Vec<Name>, tags: &Tags) {
    if all.iter().any(|name| tags.contains_key(&name.text)) {
        let old = core::mem::take(all);
        all.extend(old.into_iter().flat_map(|name| members(&name, tags).unwrap_or_else(|| [name].into())));
    }
}

fn parts<Q: Copy>(parts: &mut Parts<Q>, tags: &Tags) {
    match parts {
        Parts::Sets(sets) => sets.iter_mut().for_each(|set| names(&mut set.members, tags)),
        // Who is meant by a tag is treated alike.
        Parts::Pair(a, b) if tags.contains_key(&a.0.text) || tags.contains_key(&b.0.text) => {
            let set = |(name, what): &(Name, Option<Q>)| {
                let members = members(name, tags).unwrap_or_else(|| [name.clone()].into());
                Set { members, what: *what, sequential: false, all: true }
            };
            *parts = Parts::Sets([set(a), set(b)].into());
        }
        Parts::Pair(..) => {}
    }
    // A tag may have no members.
    if let Parts::Sets(sets) = parts {
        sets.retain(|set| !set.members.is_empty());
    }
}
