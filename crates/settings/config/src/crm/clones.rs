//! Builds the groups that represent a clone in the cluster state.

use super::operations::{monitor_interval, operation_timeouts, timeout_of};
use crate::haresources::NodeLists;
use alloc::vec::Vec;
use hearth_model::{MetaAttributes, Operation, PlacementUnit};
use hearth_types::{CloneOptions, GroupSpec, Instance, NodeName, ResourceSpec};

/// The maximum number of instances that are generated for one clone. It exceeds what the cluster state can hold, so the
/// size check rejects a larger clone instead of it being truncated silently.
const MAX_NUMBERED_INSTANCES: usize = 4096;

/// Adds a group for the instance on each node, and one for each of the `promoted-max` promoted roles.
pub(super) fn add_per_node_instances(
    unit: &PlacementUnit,
    meta: &MetaAttributes,
    specs: &[ResourceSpec],
    defaults: &Operation,
    nodes: NodeLists<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    let resource_nodes: Vec<&NodeName> = nodes.all.iter().filter(|node| !nodes.witnesses.contains(node)).collect();
    let options = clone_options(meta, resource_nodes.len());

    for (number, node) in resource_nodes.iter().enumerate() {
        let mut group = instance_group(unit, specs, Instance::OnNode(node.as_str()), number, &options);
        // A per-node clone instance may run only on the node that it is named after.
        group.preferred_nodes = [(*node).clone(), NodeName::new("nobody")].into();
        for (spec, member) in group.resources.iter_mut().zip(&unit.members) {
            spec.timeouts.notify = timeout_of(member, defaults, "notify").filter(|_| options.is_notified);
        }
        groups.push(group);
    }

    for number in 0..options.promoted_max.unwrap_or(0).min(resource_nodes.len()) {
        let mut group = instance_group(unit, specs, Instance::Promoted(number), number, &options);
        for (spec, member) in group.resources.iter_mut().zip(&unit.members) {
            spec.timeouts = operation_timeouts(member, defaults, spec.timeouts, ["promote", "demote"]);
            spec.monitor = monitor_interval(member, true).or(spec.monitor);
        }
        groups.push(group);
    }
}

/// Adds a group for each instance of a clone of which a node may run several.
pub(super) fn add_numbered_instances(
    unit: &PlacementUnit,
    meta: &MetaAttributes,
    specs: &[ResourceSpec],
    nodes: NodeLists<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    let node_count = nodes.all.len().saturating_sub(nodes.witnesses.len());
    let options = clone_options(meta, node_count);
    let numbers = 0..options.clone_max.min(node_count.saturating_mul(options.node_max)).min(MAX_NUMBERED_INSTANCES);
    groups.extend(numbers.map(|number| instance_group(unit, specs, Instance::Numbered(number), number, &options)));
}

fn instance_group(
    unit: &PlacementUnit,
    specs: &[ResourceSpec],
    instance: Instance<'_>,
    number: usize,
    options: &CloneOptions,
) -> GroupSpec {
    let resources = specs.iter().map(|spec| spec.to_instance(instance, number, options)).collect();
    GroupSpec { id: instance.id(&unit.id().text), preferred_nodes: Vec::new(), resources }
}

/// Returns the options of a clone in a cluster where `nodes` nodes can run resources.
fn clone_options(meta: &MetaAttributes, nodes: usize) -> CloneOptions {
    CloneOptions {
        clone_max: meta.clone_max.map_or(nodes, |count| count as usize),
        node_max: meta.clone_node_max.unwrap_or(1) as usize,
        is_unique: meta.unique == Some(true),
        is_notified: meta.notify == Some(true),
        is_interleaved: meta.interleave == Some(true),
        is_ordered: meta.ordered == Some(true),
        promoted_max: (meta.promotable == Some(true)).then(|| meta.promoted_max.unwrap_or(1) as usize),
    }
}
