//! What a file leaves open and a simulation has to assume: nodes, and whether anything can be fenced.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_model::{Agent, Constraint, Meta, Model, Name, OnFail, Primitive, Rule, Test, Unit, Wish, Worth};

/// What was assumed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assumed {
    /// Nodes in order.
    pub nodes: Vec<String>,
    /// Every assumption, in words.
    pub said: Vec<String>,
}

/// Assumes what has to be true for Pacemaker to start anything. A fence device that is missing is added to the model.
pub fn assume(model: &mut Model, text: &str) -> Assumed {
    let nodes = model.nodes.iter().map(|node| node.name.text.clone()).collect();
    let mut assumed = Assumed { nodes, said: Vec::new() };
    if assumed.nodes.is_empty() {
        assumed.nodes = guessed(model, text);
        assumed.said.push(format!("nodes {}", assumed.nodes.join(" ")));
    }
    let has_device = model.primitives().any(|(_, member)| member.agent.class == "stonith");
    let fences = |member: &Primitive| member.operations.iter().any(|op| op.on_fail == Some(OnFail::Fence));
    if !has_device && model.properties.fencing.is_none() && model.primitives().any(|(_, member)| fences(member)) {
        let name = |text: &str| Name { text: text.to_string(), at: 0..0 };
        let agent = Agent { class: "stonith".into(), provider: String::new(), name: "fence_dummy".into() };
        let device = Primitive { id: name("assumed-fencing"), agent, meta: Meta::default(), ..Primitive::default() };
        model.units.push(Unit { clone: None, group: None, members: [device].into() });
        assumed.said.push("a fence device, because the file uses on-fail=fence".to_string());
    } else if !has_device && model.properties.fencing != Some(false) {
        let text =
            "stonith-enabled=false, because the file has no fence device and Pacemaker would otherwise start nothing";
        assumed.said.push(text.to_string());
    }
    assumed
}

/// Nodes that a file without `node` lines speaks of, at least two.
fn guessed(model: &Model, text: &str) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    let mut add = |name: &str| {
        let is_name = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '.' | '-');
        if !name.is_empty() && name.chars().all(is_name) && !names.iter().any(|known| known == name) {
            names.push(name.to_string());
        }
    };
    for constraint in &model.constraints {
        if let Constraint::Location(location) = constraint {
            for wish in &location.wishes {
                if let Wish::Node(_, node) = wish {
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
    let says_three = |key: &str| {
        text.match_indices(key).any(|(at, _)| text[at + key.len()..].trim_start_matches('"').starts_with('3'))
    };
    let galera = text.match_indices("gcomm://").any(|(at, key)| {
        let is_list = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | ',');
        let end = text[at + key.len()..].find(|letter| !is_list(letter)).unwrap_or(text.len() - at - key.len());
        text[at + key.len()..][..end].split(',').filter(|name| !name.is_empty()).count() >= 3
    });
    let wanted = if says_three("clone-max=") || says_three("master-max=") || galera { 3 } else { 2 };
    for number in 1.. {
        if names.len() >= wanted {
            break;
        }
        let name = format!("node{number}");
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Returns the attributes that rules test, each with the value that its agent is assumed to set: for `ping` the value if all
/// hosts answer, and otherwise 1.
pub fn assumed_attributes(model: &Model) -> BTreeMap<String, String> {
    fn of<'a>(rule: &'a Rule, names: &mut BTreeSet<&'a str>) {
        if let Worth::Attribute(name) = &rule.worth {
            names.insert(name);
        }
        for test in &rule.tests {
            match test {
                Test::Rule(inner) => of(inner, names),
                Test::Date(_) => {}
                Test::Defined(name, _) | Test::Compare { attribute: name, .. } => _ = names.insert(name),
            }
        }
    }
    let mut names = BTreeSet::new();
    for constraint in &model.constraints {
        let Constraint::Location(location) = constraint else { continue };
        for wish in &location.wishes {
            if let Wish::Rule(rule) = wish {
                of(rule, &mut names);
            }
        }
    }
    names.retain(|name| !name.starts_with('#'));
    let mut values: BTreeMap<String, String> = names.iter().map(|name| (name.to_string(), "1".to_string())).collect();
    for (_, member) in model.primitives().filter(|(_, member)| matches!(&*member.agent.name, "ping" | "pingd")) {
        let param = |name: &str| member.params.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let hosts = param("host_list").unwrap_or("x").split_whitespace().count() as i64;
        let each: i64 = param("multiplier").and_then(|text| text.parse().ok()).unwrap_or(1);
        if let Some(value) = values.get_mut(param("name").unwrap_or("pingd")) {
            *value = format!("{}", each.saturating_mul(hosts));
        }
    }
    values
}
