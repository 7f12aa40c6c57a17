//! Builds the groups that represent a clone in the cluster state.

use super::resources::{monitor_interval, timeout_of, timeouts};
use crate::haresources::Nodes;
use alloc::vec::Vec;
use hearth_model::{Meta, Operation, Unit};
use hearth_types::{CloneOptions, GroupSpec, Instance, NodeName, ResourceSpec};

/// More instances than the cluster state can hold, so that the size check refuses a larger clone.
const MAX_NUMBERED: usize = 4096;

/// Adds a group for the instance on each node, and one for each of the `promoted-max` promoted roles.
pub(super) fn add_per_node_instances(
    unit: &Unit,
    meta: &Meta,
    specs: &[ResourceSpec],
    defaults: &Operation,
    nodes: Nodes<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    let resource_nodes: Vec<&NodeName> = nodes.all.iter().filter(|node| !nodes.witnesses.contains(node)).collect();
    let options = clone_options(meta, resource_nodes.len());

    for (number, node) in resource_nodes.iter().enumerate() {
        let mut group = instance_group(unit, specs, Instance::OnNode(node.as_str()), number, &options);
        // Only its own node may run it.
        group.preferred = [(*node).clone(), NodeName::new("nobody")].into();
        for (spec, member) in group.resources.iter_mut().zip(&unit.members) {
            spec.timeouts.notify = timeout_of(member, defaults, "notify").filter(|_| options.is_notified);
        }
        groups.push(group);
    }

    for number in 0..options.promoted_max.unwrap_or(0).min(resource_nodes.len()) {
        let mut group = instance_group(unit, specs, Instance::Promoted(number), number, &options);
        for (spec, member) in group.resources.iter_mut().zip(&unit.members) {
            spec.timeouts = timeouts(member, defaults, spec.timeouts, ["promote", "demote"]);
            spec.monitor = monitor_interval(member, true).or(spec.monitor);
        }
        groups.push(group);
    }
}

/// Adds a group for each instance of a clone of which a node may run several.
pub(super) fn add_numbered_instances(
    unit: &Unit,
    meta: &Meta,
    specs: &[ResourceSpec],
    nodes: Nodes<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    let node_count = nodes.all.len().saturating_sub(nodes.witnesses.len());
    let options = clone_options(meta, node_count);
    let numbers = 0..options.max.min(node_count.saturating_mul(options.node_max)).min(MAX_NUMBERED);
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
fn clone_options(meta: &Meta, nodes: usize) -> CloneOptions {
    CloneOptions {
        max: meta.clone_max.map_or(nodes, |count| count as usize),
        node_max: meta.clone_node_max.unwrap_or(1) as usize,
        is_unique: meta.unique == Some(true),
        is_notified: meta.notify == Some(true),
        is_interleaved: meta.interleave == Some(true),
        is_ordered: meta.ordered == Some(true),
        promoted_max: (meta.promotable == Some(true)).then(|| meta.promoted_max.unwrap_or(1) as usize),
    }
}
