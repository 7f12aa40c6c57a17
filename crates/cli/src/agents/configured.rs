//! Values that resources.crm gives to resources, nodes and the cluster, for agents that query them.

use super::FAILED;
use hearth_control::AttributeOf;
use hearth_model::{Meta, Model, Target};
use std::path::PathBuf;

/// Returns the configuration directory of the daemon that runs the calling agent.
pub(crate) fn directory() -> Option<PathBuf> {
    std::env::var_os("HEARTH_DIR").map(PathBuf::from)
}

/// Reads resources.crm. Without that file the model is empty.
pub(super) fn model() -> Result<Model, (String, u8)> {
    let path = directory().unwrap_or_else(|| "/etc/ha.d".into()).join("resources.crm");
    let text = hearth_runtime::files::read_text(&path);
    let text = text.map_err(|error| (format!("cannot read {}: {error}", path.display()), FAILED))?;
    Ok(hearth_crm::read(&text.unwrap_or_default()).0)
}

/// Returns a permanent node attribute, a node's utilization or a cluster property.
pub(super) fn attribute(model: &Model, of: &AttributeOf, name: &str) -> Option<String> {
    let node = |name: &str| model.nodes.iter().find(|node| node.name.text.eq_ignore_ascii_case(name));
    let properties = &model.properties;
    match of {
        AttributeOf::Node { node: of } => value(&node(of)?.attributes, name),
        AttributeOf::Capacity { node: of } => value(&node(of)?.room, name),
        AttributeOf::Set { .. } => match name {
            "maintenance-mode" => text(properties.maintenance),
            "stop-all-resources" => text(properties.stop_all),
            "symmetric-cluster" => text(properties.symmetric),
            _ => None,
        },
        AttributeOf::Run { .. } | AttributeOf::Private { .. } => None,
    }
}

/// Returns a meta attribute of a primitive, group or clone, including an inherited one.
pub(super) fn meta_attribute(model: &Model, resource: &str, name: &str) -> Option<String> {
    let unit = model.units.iter().find(|unit| unit.names().any(|known| known.text == resource))?;
    let member = unit.members.iter().find(|member| member.id.text == resource);
    let group = unit.group.as_ref().filter(|group| group.id.text == resource);
    let meta = match (member, group) {
        (Some(member), _) => unit.meta_of(member, &model.defaults),
        (None, Some(group)) => group.meta.over(&unit.meta(&model.defaults)),
        (None, None) => unit.meta(&model.defaults),
    };
    meta_value(&meta, name)
}

fn meta_value(meta: &Meta, name: &str) -> Option<String> {
    match name {
        "target-role" => text(meta.target.map(|role| match role {
            Target::Started => "Started",
            Target::Stopped => "Stopped",
            Target::Unpromoted => "Unpromoted",
            Target::Promoted => "Promoted",
        })),
        "is-managed" => text(meta.managed),
        "maintenance" => text(meta.maintenance),
        "priority" => text(meta.priority),
        "resource-stickiness" => text(meta.stickiness),
        "migration-threshold" => text(meta.threshold),
        "failure-timeout" => text(meta.failure_timeout.map(|timeout| timeout.as_secs())),
        "allow-migrate" => text(meta.migrates),
        "stateless" => text(meta.stateless),
        "promotable" => text(meta.promotable),
        "promoted-max" | "master-max" => text(meta.promoted_max),
        "clone-max" => text(meta.copies),
        "clone-node-max" => text(meta.per_node),
        "interleave" => text(meta.interleave),
        "ordered" => text(meta.ordered),
        "notify" => text(meta.notify),
        "globally-unique" => text(meta.unique),
        _ => value(&meta.custom, name),
    }
}

/// Returns the value of that name in a list of pairs.
pub(super) fn value(pairs: &[(String, impl ToString)], name: &str) -> Option<String> {
    pairs.iter().find(|(known, _)| known == name).map(|(_, value)| value.to_string())
}

fn text(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}
