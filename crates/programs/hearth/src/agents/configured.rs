//! Values that resources.crm gives to resources, nodes and the cluster, for agents that query them.

use super::{EXIT_FAILED, ToolError};
use hearth_api::AttributeScope;
use hearth_crm::{OptionContext, OptionLookup};
use hearth_model::{MetaAttributes, Model, TargetRole};
use std::path::PathBuf;

/// Returns the configuration directory of the daemon that runs the calling agent.
pub(crate) fn agent_config_dir() -> Option<PathBuf> {
    std::env::var_os("HEARTH_DIR").map(PathBuf::from)
}

/// Reads resources.crm. Without that file the model is empty.
pub(super) fn read_model() -> Result<Model, ToolError> {
    Ok(hearth_crm::read(&read_crm_text()?).0)
}

fn read_crm_text() -> Result<String, ToolError> {
    let path = agent_config_dir().unwrap_or_else(|| "/etc/ha.d".into()).join("resources.crm");
    let text = hearth_runtime::files::read_text(&path);
    let text = text.map_err(|error| ToolError::new(format!("cannot read {}: {error}", path.display()), EXIT_FAILED))?;
    Ok(text.unwrap_or_default())
}

/// Returns a permanent node attribute, a node's utilization or a cluster property.
pub(super) fn configured_attribute(scope: &AttributeScope, name: &str) -> Result<Option<String>, ToolError> {
    let text = read_crm_text()?;
    let model = hearth_crm::read(&text).0;
    let node = |name: &str| model.nodes.iter().find(|node| node.name.text.eq_ignore_ascii_case(name));
    let properties = &model.properties;
    Ok(match scope {
        AttributeScope::Node { node: host } => node(host).and_then(|node| lookup_value(&node.attributes, name)),
        AttributeScope::Capacity { node: host } => node(host).and_then(|node| lookup_value(&node.capacity, name)),
        AttributeScope::Set { set } => match name {
            "maintenance-mode" => to_text(properties.maintenance),
            "stop-all-resources" => to_text(properties.stop_all),
            "symmetric-cluster" => to_text(properties.symmetric),
            _ if is_agent_state(scope, name) => agent_property(&text, set, name),
            _ => None,
        },
        AttributeScope::Run { .. } | AttributeScope::Private { .. } => None,
    })
}

/// Returns true if agents keep their state in this attribute, so that the file holds only its initial value.
pub(super) fn is_agent_state(scope: &AttributeScope, name: &str) -> bool {
    match scope {
        AttributeScope::Node { .. } => name.starts_with("master-"),
        AttributeScope::Set { .. } => matches!(OptionContext::Property.lookup(name, ""), OptionLookup::UnknownName),
        _ => false,
    }
}

/// Returns a property from the named set, or else from any set.
fn agent_property(text: &str, set: &str, name: &str) -> Option<String> {
    let mut sets = hearth_crm::split_definitions(text);
    sets.retain(|definition| definition.tokens[0].eq_ignore_ascii_case("property"));
    let is_named = |id: &String| id.trim_start_matches("$id=").trim_end_matches(':') == set;
    sets.sort_by_key(|definition| !definition.tokens.get(1).is_some_and(is_named));

    let mut tokens = sets.iter().flat_map(|definition| &definition.tokens);
    tokens.find_map(|token| token.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
}

/// Returns a meta attribute of a primitive, group or clone, including an inherited one.
pub(super) fn meta_attribute(model: &Model, resource: &str, name: &str) -> Option<String> {
    let unit = model.units.iter().find(|unit| unit.names().any(|id| id.text == resource))?;
    let member = unit.members.iter().find(|member| member.id.text == resource);
    let group = unit.group.as_ref().filter(|group| group.id.text == resource);

    let meta = match (member, group) {
        (Some(member), _) => unit.meta_of(member, &model.defaults),
        (None, Some(group)) => group.meta.with_fallback(&unit.meta(&model.defaults)),
        (None, None) => unit.meta(&model.defaults),
    };
    meta_value(&meta, name)
}

fn meta_value(meta: &MetaAttributes, name: &str) -> Option<String> {
    match name {
        "target-role" => to_text(meta.target.map(|role| match role {
            TargetRole::Started => "Started",
            TargetRole::Stopped => "Stopped",
            TargetRole::Unpromoted => "Unpromoted",
            TargetRole::Promoted => "Promoted",
        })),
        "is-managed" => to_text(meta.managed),
        "maintenance" => to_text(meta.maintenance),
        "priority" => to_text(meta.priority),
        "resource-stickiness" => to_text(meta.stickiness),
        "migration-threshold" => to_text(meta.threshold),
        "failure-timeout" => to_text(meta.failure_timeout.map(|timeout| timeout.as_secs())),
        "allow-migrate" => to_text(meta.migrates),
        "stateless" => to_text(meta.stateless),
        "data" => to_text(meta.data),
        "promotable" => to_text(meta.promotable),
        "promoted-max" | "master-max" => to_text(meta.promoted_max),
        "clone-max" => to_text(meta.clone_max),
        "clone-node-max" => to_text(meta.clone_node_max),
        "interleave" => to_text(meta.interleave),
        "ordered" => to_text(meta.ordered),
        "notify" => to_text(meta.notify),
        "globally-unique" => to_text(meta.unique),
        _ => lookup_value(&meta.custom, name),
    }
}

/// Returns the value for `name` in a list of name-value pairs.
pub(super) fn lookup_value(pairs: &[(String, impl ToString)], name: &str) -> Option<String> {
    pairs.iter().find(|(key, _)| key == name).map(|(_, value)| value.to_string())
}

fn to_text(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}
