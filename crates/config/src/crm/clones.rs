//! The groups that stand for a clone in the cluster state.

use super::resources::{period, timeout_of, timeouts};
use crate::haresources::Nodes;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_model::{Meta, Operation, Primitive, Unit};
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId, ResourceSpec, copy_name, promoted_name};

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
    let told = told(meta, able.len());
    for (number, node) in able.iter().enumerate() {
        let copy = |(spec, member): (&ResourceSpec, &Primitive)| {
            let mut spec = spec.clone();
            spec.timeouts.notify = timeout_of(member, defaults, "notify").filter(|_| meta.notify == Some(true));
            spec.id = ResourceId::from(copy_name(spec.id.as_str(), node.as_str()));
            // It is no trouble that others run it, too.
            spec.owns = BTreeSet::new();
            spec.args.extend(told.iter().cloned());
            spec.args.push(format!("CRM_meta_clone={number}"));
            spec
        };
        let id = GroupId::from(copy_name(&unit.id().text, node.as_str()));
        // Its node, and nobody else.
        let preferred = [(*node).clone(), NodeName::new("nobody")].into();
        groups.push(GroupSpec { id, preferred, resources: specs.iter().zip(&unit.members).map(copy).collect() });
    }
    let rights = if meta.promotable == Some(true) { meta.promoted_max.unwrap_or(1) as usize } else { 0 };
    for number in 0..rights.min(able.len()) {
        let right = |(spec, member): (&ResourceSpec, &Primitive)| {
            let mut spec = spec.clone();
            let name = promoted_name(spec.id.as_str(), number);
            // R-TAKE-3: never more of them than may be.
            spec.owns = [name.clone()].into();
            spec.id = ResourceId::from(name);
            spec.args.extend(told.iter().cloned());
            spec.mark_as_right();
            spec.timeouts = timeouts(member, defaults, spec.timeouts, ["promote", "demote"]);
            spec.monitor = period(member, true).or(spec.monitor);
            spec
        };
        let id = GroupId::from(promoted_name(&unit.id().text, number));
        let resources = specs.iter().zip(&unit.members).map(right).collect();
        groups.push(GroupSpec { id, preferred: Vec::new(), resources });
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
    let room = able.saturating_mul(meta.per_node.unwrap_or(1) as usize);
    let told = told(meta, able);
    for number in 0..meta.copies.map_or(able, |count| count as usize).min(room).min(MAX_NUMBERED) {
        let name = |id: &str| copy_name(id, &number.to_string());
        let instance = |spec: &ResourceSpec| {
            let mut spec = spec.clone();
            spec.owns = [name(spec.id.as_str())].into();
            spec.id = name(spec.id.as_str()).into();
            spec.args.extend(told.iter().cloned().chain([format!("CRM_meta_clone={number}")]));
            spec
        };
        let resources = specs.iter().map(instance).collect();
        groups.push(GroupSpec { id: name(&unit.id().text).into(), preferred: Vec::new(), resources });
    }
}

/// Returns the meta attributes of a clone as arguments for its agents.
fn told(meta: &Meta, nodes: usize) -> Vec<String> {
    let flag = |value: Option<bool>| value.unwrap_or(false).to_string();
    let number = |value: Option<u32>, usual: usize| value.map_or(usual.to_string(), |value| value.to_string());
    let mut told = Vec::from([
        ("clone_max", number(meta.copies, nodes)),
        ("clone_node_max", number(meta.per_node, 1)),
        ("globally_unique", flag(meta.unique)),
        ("notify", flag(meta.notify)),
        ("interleave", flag(meta.interleave)),
        ("ordered", flag(meta.ordered)),
    ]);
    if meta.promotable == Some(true) {
        let most = number(meta.promoted_max, 1);
        told.extend([
            ("promotable", "true".to_string()),
            ("promoted_max", most.clone()),
            ("promoted_node_max", "1".to_string()),
            ("master_max", most),
            ("master_node_max", "1".to_string()),
        ]);
    }
    told.into_iter().map(|(name, value)| format!("CRM_meta_{name}={value}")).collect()
}
