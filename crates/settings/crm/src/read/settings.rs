//! Parses cluster properties and defaults, and registers nodes.

use super::draft::DraftModel;
use super::rule::parse_rule;
use super::tokens::parse_options;
use super::values::Setting;
use crate::options::OptionContext;
use crate::report::{DiagnosticCollector, UNSUPPORTED_OPTION_CODE};
use alloc::format;
use hearth_model::{DefaultsSet, MetaAttributes, Name, Node, Operation, Rule, RuleExpression};

/// Reads `property`, `rsc_defaults` or `op_defaults`, with or without the name of the set.
pub(super) fn read_settings(draft: &mut DraftModel<'_>, keyword: &Name, args: &[Name]) {
    let is_set_id = |token: &Name| !token.text.contains('=') || token.text.starts_with("$id");
    // If the same set appears twice, the text was typed into crmsh, so resources keep their order.
    let set = args.first().filter(|token| is_set_id(token)).map_or("", |token| token.text.trim_start_matches("$id="));
    let set = alloc::format!("{} {}", keyword.text, set.trim_end_matches(':'));
    draft.keeps_order |= !draft.settings_sets.insert(set);

    let is_rule = |token: &Name| token.text.eq_ignore_ascii_case("rule");
    let has_set_id = args.first().is_some_and(|token| is_set_id(token) && !is_rule(token));
    let args = if has_set_id { &args[1..] } else { args };
    let kind = keyword.text.to_ascii_lowercase();
    if args.len() > 1 && is_rule(&args[0]) && kind != "property" {
        let Some((rule, args)) = parse_rule(draft, args, true) else { return };
        let options = parse_options(draft, args);
        // Do not report a date rule here, because the rule parser has already reported it.
        if !rule.tests.iter().any(|test| matches!(test, RuleExpression::Date(_))) {
            let (title, help) = ("defaults that depend on a rule are not supported", "set the values on each resource");
            draft.report.unsupported(UNSUPPORTED_OPTION_CODE, &keyword.range, title, help);
        }
        return record_defaults_set(draft, &kind, Some(rule), &options);
    }

    let options = parse_options(draft, args);
    options.iter().for_each(|option| apply_option(draft, &kind, option));
    record_defaults_set(draft, &kind, None, &options);
}

/// Records a set of `rsc_defaults` or `op_defaults` as its own entry in the model. Sets are kept apart because a set
/// may depend on a rule, or be the fallback for a set that does.
fn record_defaults_set(draft: &mut DraftModel<'_>, kind: &str, rule: Option<Rule>, options: &[Setting<'_>]) {
    let (mut meta, mut operation) = (MetaAttributes::default(), Operation::default());
    // Discard the diagnostics of a set without a rule, because the caller has already reported them.
    let mut discarded = DiagnosticCollector::default();
    let report = if rule.is_some() { &mut draft.report } else { &mut discarded };
    match kind {
        "rsc_defaults" => options.iter().for_each(|option| option.store_meta(OptionContext::Clone, &mut meta, report)),
        "op_defaults" => options
            .iter()
            .for_each(|option| option.store_in_operation(OptionContext::OperationDefaults, &mut operation, report)),
        _ => return,
    }
    draft.model.sets.push(DefaultsSet { rule, meta, operation });
}

/// Stores one option of `property`, `rsc_defaults` or `op_defaults` in the model.
fn apply_option(draft: &mut DraftModel<'_>, kind: &str, option: &Setting<'_>) {
    match kind {
        "rsc_defaults" => option.store_meta(OptionContext::Clone, &mut draft.model.defaults, &mut draft.report),
        "op_defaults" => {
            option.store_in_operation(OptionContext::OperationDefaults, &mut draft.model.operations, &mut draft.report)
        }
        _ => option.store_property(&mut draft.model, &mut draft.report),
    }
}

/// Adds a node to the model, or reports that its name is already defined.
pub(super) fn add_node(draft: &mut DraftModel<'_>, node: Node) {
    if draft.node_names.insert(node.name.text.clone()) {
        draft.model.nodes.push(node);
    } else if !draft.report.count_if_suppressed("duplicate-node") {
        let title = format!("the node `{}` is defined twice", node.name.text);
        draft.report.error("duplicate-node", &node.name.range, title, "remove one of the two");
    }
}
