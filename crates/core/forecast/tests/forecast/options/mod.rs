//! Tests that every row of the option table does what it claims, using dry runs of the daemon's planner and executors.

mod cib;
mod combined;
mod examples;
mod placement_examples;

use crate::host;
use hearth_config::{Config, Diagnostic, Fencing, Level};
use hearth_crm::{OptionContext, OptionRow, OptionSupport, OptionValues, option_rows, translate_xml};
use hearth_forecast::dry_run::{DryRunEvent, DryRunTrace, InitialState, dry_run};
use hearth_types::{FailurePolicy, NodeName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The observable behaviour of a configuration. A dry run does not fence, expire failures, or run checks, hooks and
/// providers, so the settings for those features are compared directly.
type ObservedBehaviour = (DryRunTrace, Fencing, FailurePolicy, BTreeSet<String>);

fn parse_config(crm: &str) -> Config {
    let parsed = host::parse_crm(crm);
    let is_accepted = !parsed.diagnostics.iter().any(Diagnostic::blocks_changes);
    parsed.config.filter(|_| is_accepted).unwrap_or_else(|| panic!("{crm}\n{:#?}", parsed.diagnostics))
}

/// Starts the resources, lets `x` crash, and then changes a parameter of `x` and makes node b attractive for `y`.
fn observe_behaviour(crm: &str) -> ObservedBehaviour {
    let first = parse_config(crm);
    let attraction = if crm.contains("primitive y ") { "\nlocation attraction y 50: b" } else { "" };
    let second = parse_config(&(crm.replace("level=1", "level=2") + attraction));

    let nodes = ["a", "b"].map(NodeName::new);
    let wait = DryRunEvent::Wait(Duration::from_secs(12));
    let events = [
        DryRunEvent::Configure(&first),
        wait,
        DryRunEvent::Crash("x", &nodes[0]),
        wait,
        DryRunEvent::Configure(&second),
    ];
    let trace = dry_run(&InitialState::empty(&nodes), &events, &|_, _| true).expect("the configuration is valid");
    assert!(trace.is_settled, "{crm}");

    let ports = first.addressing.probes.keys().map(u16::to_string);
    let extensions = first.configured_names().map(String::from).chain(ports).collect();
    (trace, first.cluster.fencing, first.model.failure_policy, extensions)
}

/// Returns every spelling of a row as it is written in crm syntax, each with its name. `value` is used unless the row lists values.
fn option_spellings(row: &OptionRow, value: &str) -> Vec<(String, String)> {
    let values = match row.values {
        OptionValues::Keywords(keywords) => keywords.to_vec(),
        OptionValues::Is(value) => vec![if value { "true" } else { "false" }],
        OptionValues::Zero => vec!["0"],
        _ => vec![value],
    };

    let spell = |name: &str, value: &str| match row.context {
        OptionContext::Action if name == "monitor" => "op monitor interval=7".to_owned(),
        OptionContext::Action => format!("op {name} timeout=77"),
        OptionContext::Rule => format!("or defined {name}"),
        _ => format!("{name}={value}"),
    };
    let names = row.names.iter().map(|name| name.replace('*', "x"));
    names.flat_map(|name| values.iter().map(|value| (name.clone(), spell(&name, value))).collect::<Vec<_>>()).collect()
}

fn sample_value(row: &OptionRow) -> &'static str {
    match row.values {
        OptionValues::Boolean => "false",
        _ => "7",
    }
}

/// Describes the difference if a configuration behaves differently after a round trip through XML.
fn check_translation(crm: &str, expected: &ObservedBehaviour) -> Option<String> {
    let translation = translate_xml(&cib::to_xml(crm));
    let is_same = translation.diagnostics.is_empty() && observe_behaviour(&translation.text) == *expected;
    (!is_same).then(|| format!("the XML form differs:\n{crm}\nbecame\n{}", translation.text))
}

/// Harm: an operator relies on an option that is accepted and does nothing.
#[test]
fn every_supported_option_changes_the_cluster_behaviour() {
    let mut failures = Vec::new();
    for row in option_rows().filter(|row| matches!(row.support, OptionSupport::Obeyed { .. })) {
        let Some((value, template)) = placement_examples::example_for(row).or_else(|| examples::example_for(row))
        else {
            failures.push(format!("{:?} {:?} {:?} has no example", row.context, row.names, row.values));
            continue;
        };
        let without = observe_behaviour(&template.replace("{}", ""));
        for (_, option) in option_spellings(row, value) {
            let crm = template.replace("{}", &option);
            let with = observe_behaviour(&crm);
            if with == without {
                failures.push(format!("`{option}` changes nothing in\n{crm}"));
            }
            failures.extend(check_translation(&crm, &with));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn every_harmless_or_ignored_option_changes_nothing_and_prints_its_note() {
    let (mut failures, mut baselines) = (Vec::new(), BTreeMap::new());
    for row in option_rows() {
        let (level, note) = match row.support {
            OptionSupport::Harmless { note } => (Level::Note, note),
            OptionSupport::Ignored { note } => (Level::Warning, note),
            OptionSupport::Obeyed { .. } | OptionSupport::Refused { .. } => continue,
        };
        let template = examples::template(row.context);
        let without = baselines.entry(row.context).or_insert_with(|| observe_behaviour(&template.replace("{}", "")));
        for (name, option) in option_spellings(row, sample_value(row)) {
            let crm = template.replace("{}", &option);
            let is_note = |diagnostic: &Diagnostic| {
                diagnostic.level == level && diagnostic.title.contains(&name) && diagnostic.title.ends_with(note)
            };
            if !host::parse_crm(&crm).diagnostics.iter().any(is_note) {
                failures.push(format!("`{option}` has no note in\n{crm}"));
            } else if observe_behaviour(&crm) != *without {
                failures.push(format!("`{option}` has an effect in\n{crm}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn every_refused_option_blocks_changes_and_names_its_remedy() {
    let mut failures = Vec::new();
    for row in option_rows() {
        let OptionSupport::Refused { remedy } = row.support else { continue };
        for (name, option) in option_spellings(row, sample_value(row)) {
            let crm = examples::template(row.context).replace("{}", &option);
            let is_refusal = |diagnostic: &Diagnostic| {
                (diagnostic.level == Level::Error || diagnostic.blocks_changes())
                    && diagnostic.title.contains(&name)
                    && diagnostic.help.as_deref() == Some(remedy)
            };
            let diagnostics = host::parse_crm(&crm).diagnostics;
            if !diagnostics.iter().any(is_refusal) {
                failures.push(format!("`{option}` is not refused in\n{crm}\n{diagnostics:?}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
