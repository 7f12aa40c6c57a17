//! Tells the groups that the configuration ties to one node from those that only lack a healthy standby.

use super::facts::Groups;
use crate::Alive;
use crate::verdict::obstacle;
use alloc::collections::BTreeSet;
use hearth_cib::Record;
use hearth_model::Score;
use hearth_types::{GroupId, GroupSpec, NodeName};

/// Returns the groups that could not run without `node`, even if every other node were as healthy as `node` is now.
pub fn confined_groups(record: &Record, view: &Alive, node: &NodeName) -> BTreeSet<GroupId> {
    let others = || record.node_order.iter().enumerate().filter(|(_, other)| *other != node);
    let is_excluded = |group: &&GroupSpec| {
        !group.is_instance()
            && others().all(|(_, other)| obstacle(record, view, group, other).is_some_and(|it| it.is_configured()))
    };
    let mut confined: BTreeSet<GroupId> =
        record.model.groups.iter().filter(is_excluded).map(|it| it.id.clone()).collect();
    if view.model.rules.is_empty() {
        return confined;
    }

    let groups = Groups::new(record, view);
    let mut present = groups.running();
    for (at, _) in others().filter(|(_, other)| !record.model.is_witness(other)) {
        present.open(at);
        for (_, name, value) in record.attributes.iter().filter(|(of, ..)| of.node() == Some(node)) {
            present.set_attribute(at, name, value);
        }
        for (_, member) in groups.model.primitives().filter(|(unit, _)| unit.clone.is_some()) {
            present.set_promotion(&member.id.text, at, Score::new(1));
        }
    }
    for (unit, place) in groups.model.units.iter().zip(present.place()) {
        let instances = groups.all(unit, false);
        let mut specs = instances.iter().filter_map(|id| record.model.group(id));
        let running = specs.clone().filter(|it| record.assignments.contains_key(&it.id));
        let needed = running.map(|it| record.included_members(it).len()).max().unwrap_or(1);
        if specs.next().is_some() && !place.members.iter().any(|members| *members >= needed) {
            confined.extend(instances);
        }
        if place.promoted.is_empty() {
            confined.extend(groups.rights(unit));
        }
    }
    confined
}
