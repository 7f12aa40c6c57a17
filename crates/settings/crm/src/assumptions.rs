//! Supplies what a simulation needs but a file may omit: the nodes, and whether fencing is possible.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_model::{
    Agent, Constraint, LocationPreference, MetaAttributes, Model, Name, OnFail, PlacementUnit, Primitive, Rule,
    RuleExpression, RuleScore,
};

/// The assumptions that were made to simulate an incomplete file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assumptions {
    /// The names of the nodes, in order.
    pub nodes: Vec<String>,
    /// A description of each assumption, for the operator.
    pub descriptions: Vec<String>,
}

/// Makes the assumptions without which Pacemaker would start nothing. Adds a dummy fence device to the model if the
/// file needs a device and has none.
pub fn fill_in_assumptions(model: &mut Model, text: &str) -> Assumptions {
    let nodes = model.nodes.iter().map(|node| node.name.text.clone()).collect();
    let mut assumptions = Assumptions { nodes, descriptions: Vec::new() };
    if assumptions.nodes.is_empty() {
        assumptions.nodes = guess_nodes(model, text);
        assumptions.descriptions.push(format!("nodes {}", assumptions.nodes.join(" ")));
    }

    let has_device = model.primitives().any(|(_, member)| member.agent.class == "stonith");
    let fences_on_failure = |member: &Primitive| member.operations.iter().any(|op| op.on_fail == Some(OnFail::Fence));
    if !has_device
        && model.properties.fencing.is_none()
        && model.primitives().any(|(_, member)| fences_on_failure(member))
    {
        let name = |text: &str| Name { text: text.to_string(), range: 0..0 };
        let agent = Agent { class: "stonith".into(), provider: String::new(), name: "fence_dummy".into() };
        let device =
            Primitive { id: name("assumed-fencing"), agent, meta: MetaAttributes::default(), ..Primitive::default() };
        model.units.push(PlacementUnit { clone: None, group: None, members: [device].into() });
        assumptions.descriptions.push("a fence device, because the file uses on-fail=fence".to_string());
    } else if !has_device && model.properties.fencing != Some(false) {
        let text =
            "stonith-enabled=false, because the file has no fence device and Pacemaker would otherwise start nothing";
        assumptions.descriptions.push(text.to_string());
    }
    assumptions
}

/// Guesses the nodes of a file without `node` lines from the names that the file mentions. Pads the list to two nodes,
/// or to three if a clone limit or a Galera address suggests three.
fn guess_nodes(model: &Model, text: &str) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    let mut add = |name: &str| {
        let is_name_char = |ch: char| ch.is_alphanumeric() || matches!(ch, '_' | '.' | '-');
        if !name.is_empty() && name.chars().all(is_name_char) && !names.iter().any(|existing| existing == name) {
            names.push(name.to_string());
        }
    };

    for constraint in &model.constraints {
        if let Constraint::Location(location) = constraint {
            for preference in &location.preferences {
                if let LocationPreference::Node(_, node) = preference {
                    add(&node.text);
                }
            }
        }
    }

    for (_, member) in model.primitives() {
        for (_, value) in member.params.iter().filter(|(name, _)| name == "pcmk_host_list" || name == "node_list") {
            value.split([' ', ',']).for_each(&mut add);
        }
    }

    let is_set_to_three = |key: &str| {
        text.match_indices(key).any(|(offset, _)| text[offset + key.len()..].trim_start_matches('"').starts_with('3'))
    };
    let has_three_galera_nodes = text.match_indices("gcomm://").any(|(offset, key)| {
        let is_list_char = |ch: char| ch.is_alphanumeric() || matches!(ch, '_' | ',');
        let after_key = &text[offset + key.len()..];
        let end = after_key.find(|ch| !is_list_char(ch)).unwrap_or(after_key.len());
        after_key[..end].split(',').filter(|name| !name.is_empty()).count() >= 3
    });

    let min_nodes =
        if is_set_to_three("clone-max=") || is_set_to_three("master-max=") || has_three_galera_nodes { 3 } else { 2 };
    for number in 1.. {
        if names.len() >= min_nodes {
            break;
        }
        let name = format!("node{number}");
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Returns the node attributes that location rules test, each with the value that its agent is assumed to set. A `ping`
/// attribute gets the value for all hosts responding, and every other attribute gets 1.
pub fn assumed_attributes(model: &Model) -> BTreeMap<String, String> {
    fn collect_attributes<'a>(rule: &'a Rule, names: &mut BTreeSet<&'a str>) {
        if let RuleScore::Attribute(name) = &rule.score {
            names.insert(name);
        }
        for expression in &rule.tests {
            match expression {
                RuleExpression::Rule(inner) => collect_attributes(inner, names),
                RuleExpression::Date(_) => {}
                RuleExpression::Defined(name, _) | RuleExpression::Compare { attribute: name, .. } => {
                    _ = names.insert(name)
                }
            }
        }
    }

    let mut names = BTreeSet::new();
    for constraint in &model.constraints {
        let Constraint::Location(location) = constraint else { continue };
        for preference in &location.preferences {
            if let LocationPreference::Rule(rule) = preference {
                collect_attributes(rule, &mut names);
            }
        }
    }
    names.retain(|name| !name.starts_with('#'));

    let mut values: BTreeMap<String, String> = names.iter().map(|name| (name.to_string(), "1".to_string())).collect();
    for (_, member) in model.primitives().filter(|(_, member)| matches!(&*member.agent.name, "ping" | "pingd")) {
        let param = |name: &str| member.params.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let host_count = param("host_list").unwrap_or("x").split_whitespace().count() as i64;
        let multiplier: i64 = param("multiplier").and_then(|text| text.parse().ok()).unwrap_or(1);
        if let Some(value) = values.get_mut(param("name").unwrap_or("pingd")) {
            *value = format!("{}", multiplier.saturating_mul(host_count));
        }
    }
    values
}
