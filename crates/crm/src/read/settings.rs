//! Cluster properties, defaults and node attributes.

use super::crm::options;
use super::draft::Draft;
use super::rule::rule;
use super::values::Setting;
use crate::options::Context;
use crate::report::{Report, UNSUPPORTED_OPTION};
use alloc::format;
use hearth_model::Defaults;
use hearth_model::{Meta, Name, Node, Operation, Rule, Test};

/// `property`, `rsc_defaults` and `op_defaults`, each with or without the name of its set.
pub(super) fn read(draft: &mut Draft<'_>, at: &Name, rest: &[Name]) {
    let is_set = |word: &Name| !word.text.contains('=') || word.text.starts_with("$id");
    // Who writes the same set twice has typed it.
    let set = rest.first().filter(|word| is_set(word)).map_or("", |word| word.text.trim_start_matches("$id="));
    let set = alloc::format!("{} {}", at.text, set.trim_end_matches(':'));
    draft.keeps_order |= !draft.sets.insert(set);
    let is_rule = |word: &Name| word.text.eq_ignore_ascii_case("rule");
    let rest = if rest.first().is_some_and(|word| is_set(word) && !is_rule(word)) { &rest[1..] } else { rest };
    let kind = at.text.to_ascii_lowercase();
    if rest.len() > 1 && is_rule(&rest[0]) && kind != "property" {
        let Some((rule, rest)) = rule(draft, rest, true) else { return };
        let options = options(draft, rest);
        // A rule on the date has its own diagnostic.
        if !rule.tests.iter().any(|test| matches!(test, Test::Date(_))) {
            let (title, help) = ("defaults that depend on a rule are not supported", "set the values on each resource");
            draft.report.unsupported(UNSUPPORTED_OPTION, &at.at, title, help);
        }
        return defaults(draft, &kind, Some(rule), &options);
    }
    let options = options(draft, rest);
    options.iter().for_each(|option| apply(draft, &kind, option));
    defaults(draft, &kind, None, &options);
}

/// Remembers a set of defaults by itself: it may depend on a rule, or stand behind one that does.
fn defaults(draft: &mut Draft<'_>, kind: &str, rule: Option<Rule>, options: &[Setting<'_>]) {
    let (mut meta, mut operation) = (Meta::default(), Operation::default());
    // What is wrong with those without a rule has been said.
    let mut unheard = Report::default();
    let report = if rule.is_some() { &mut draft.report } else { &mut unheard };
    match kind {
        "rsc_defaults" => options.iter().for_each(|option| option.meta(Context::Clone, &mut meta, report)),
        "op_defaults" => {
            options.iter().for_each(|option| option.operation(Context::OperationDefaults, &mut operation, report))
        }
        _ => return,
    }
    draft.model.sets.push(Defaults { rule, meta, operation });
}

/// One option of `property`, `rsc_defaults` or `op_defaults`.
fn apply(draft: &mut Draft<'_>, kind: &str, option: &Setting<'_>) {
    match kind {
        "rsc_defaults" => option.meta(Context::Clone, &mut draft.model.defaults, &mut draft.report),
        "op_defaults" => option.operation(Context::OperationDefaults, &mut draft.model.operations, &mut draft.report),
        _ => option.property(&mut draft.model, &mut draft.report),
    }
}

/// A node, unless there is one of that name.
pub(super) fn add_node(draft: &mut Draft<'_>, node: Node) {
    if draft.node_names.insert(node.name.text.clone()) {
        draft.model.nodes.push(node);
    } else if !draft.report.counts("duplicate-node") {
        let title = format!("the node `{}` is defined twice", node.name.text);
        draft.report.error("duplicate-node", &node.name.at, title, "remove one of the two");
    }
}
