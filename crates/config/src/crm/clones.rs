//! The groups that stand for a clone in the cluster state.

use super::resources::{period, timeout_of, timeouts};
use crate::haresources::Nodes;
use alloc::vec::Vec;
use hearth_model::{Meta, Operation, Unit};
use hearth_types::{CloneOptions, GroupSpec, Instance, NodeName, ResourceSpec};

/// More instances than the cluster state can hold, so that the size check refuses a larger clone.
const MAX_NUMBERED: usize = 4096;

/// Adds a group for the instance on each node, and one for each of the `promoted-max` promoted roles.
pub(super) fn copies(
    unit: &Unit,
    meta: &Meta,
    specs: &[ResourceSpec],
    defaults: &Operation,
    nodes: Nodes<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    let able: Vec<&NodeName> = nodes.all.iter().filter(|node| !nodes.witnesses.contains(node)).collect();
    let options = options(meta, able.len());
    for (number, node) in able.iter().enumerate() {
        let mut group = instance_group(unit, specs, Instance::OnNode(node.as_str()), number, &options);
        // Only its own node may run it.
        group.preferred = [(*node).clone(), NodeName::new("nobody")].into();
        for (spec, member) in group.resources.iter_mut().zip(&unit.members) {
            spec.timeouts.notify = timeout_of(member, defaults, "notify").filter(|_| options.is_notified);
        }
        groups.push(group);
    }
    for number in 0..options.promoted_max.unwrap_or(0).min(able.len()) {
        let mut group = instance_group(unit, specs, Instance::Promoted(number), number, &options);
        for (spec, member) in group.resources.iter_mut().zip(&unit.members) {
            spec.timeouts = timeouts(member, defaults, spec.timeouts, ["promote", "demote"]);
            spec.monitor = period(member, true).or(spec.monitor);
        }
        groups.push(group);
    }
}

/// Adds a group for each instance of a clone of which a node may run several.
pub(super) fn numbered(
    unit: &Unit,
    meta: &Meta,
    specs: &[ResourceSpec],
    nodes: Nodes<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    let able = nodes.all.len().saturating_sub(nodes.witnesses.len());
    let options = options(meta, able);
    let numbers = 0..options.max.min(able.saturating_mul(options.node_max)).min(MAX_NUMBERED);
    groups.extend(numbers.map(|number| instance_group(unit, specs, Instance::Numbered(number), number, &options)));
}

fn instance_group(
    unit: &Unit,
    specs: &[ResourceSpec],
    instance: Instance<'_>,
    number: usize,
    options: &CloneOptions,
) -> GroupSpec {
    let resources = specs.iter().map(|spec| spec.to_instance(instance, number, options)).collect();
    GroupSpec { id: instance.id(&unit.id().text), preferred: Vec::new(), resources }
}

/// Returns the options of a clone in a cluster where `nodes` nodes can run resources.
fn options(meta: &Meta, nodes: usize) -> CloneOptions {
    CloneOptions {
        max: meta.copies.map_or(nodes, |count| count as usize),
        node_max: meta.per_node.unwrap_or(1) as usize,
        is_unique: meta.unique == Some(true),
        is_notified: meta.notify == Some(true),
        is_interleaved: meta.interleave == Some(true),
        is_ordered: meta.ordered == Some(true),
        promoted_max: (meta.promotable == Some(true)).then(|| meta.promoted_max.unwrap_or(1) as usize),
    }
}
