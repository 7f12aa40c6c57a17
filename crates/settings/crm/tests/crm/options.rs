//! Tests the consistency of the option table, how the parser applies it, and the reference page in the manual.

use hearth_crm::{
    Level, OptionContext, OptionLookup, OptionRow, OptionSupport, OptionValues, allows_start, option_rows, read,
};
use std::fmt::Write as _;
use std::time::Duration;

const REFERENCE_HEADING: &str = "# crm options\n";
const REFERENCE_INTRODUCTION: &str = "
`hearth check` explains each option of your file that is not obeyed.

* An **obeyed** option works as in Pacemaker, unless this page or [crm syntax](crm.md) describes it.
* A **harmless** option has no effect, and causes a note. This includes `stonith-enabled` and `no-quorum-policy`,
  because [`ha.cf`](configuration.md#failover) decides on fencing and quorum.
* An **ignored** option has no effect although it would have one in Pacemaker, and causes a warning.
* A **refused** option causes a warning at startup, and blocks changes of the file until you remove it. On a fence
  device it is an error.

A name without a value stands for all values that are not listed separately. Other meta attributes and operation
attributes are passed to the agent, unless they look like a misspelling. This page is generated from the option table.
";

/// The obeyed options whose effect the page describes, because Pacemaker lacks them or treats them differently. The page
/// also describes every obeyed option of a fence device, because those are used without crm syntax too.
const DESCRIBED_OPTIONS: &[&str] = &[
    "stateless",
    "data",
    "maintenance-mode",
    "stop-all-resources",
    "stonith-action",
    "stonith-timeout",
    "priority-fencing-delay",
    "node-health-green",
    "node-health-yellow",
    "node-health-red",
    "standby",
];

fn context_title(context: OptionContext) -> &'static str {
    match context {
        OptionContext::Resource => "Meta attributes of all resources",
        OptionContext::Group => "Meta attributes of groups",
        OptionContext::Clone => "Meta attributes of clones",
        OptionContext::Action => "Operations",
        OptionContext::Operation => "Operation attributes",
        OptionContext::OperationDefaults => "Exceptions in op_defaults",
        OptionContext::Property => "Cluster properties",
        OptionContext::Node => "Node attributes",
        OptionContext::Location => "Location constraints",
        OptionContext::Colocation => "Colocation constraints",
        OptionContext::Order => "Order constraints",
        OptionContext::Set => "Resource sets",
        OptionContext::Rule => "Built-in attributes in rules",
        OptionContext::Fence => "Parameters of fence devices",
        OptionContext::FenceMeta => "Meta attributes of fence devices",
    }
}

/// Returns the row's options in Markdown, each with its values if the row applies only to some.
fn format_options(row: &OptionRow) -> Vec<String> {
    let values = match row.values {
        OptionValues::Is(value) => format!("={value}"),
        OptionValues::Zero => "=0".into(),
        OptionValues::Keywords(keywords) => format!("={}", keywords.join("|")),
        _ => String::new(),
    };
    row.names.iter().map(|name| format!("`{name}{values}`")).collect()
}

/// Returns the row's effect if the page describes it.
fn described_effect(row: &OptionRow) -> Option<&'static str> {
    let OptionSupport::Obeyed { effect } = row.support else { return None };
    let is_fence_option = matches!(row.context, OptionContext::Fence | OptionContext::FenceMeta);
    (is_fence_option || DESCRIBED_OPTIONS.contains(&row.names[0])).then_some(effect)
}

fn support_title(row: &OptionRow) -> &'static str {
    match row.support {
        OptionSupport::Obeyed { .. } => "Obeyed",
        OptionSupport::Harmless { .. } => "Harmless",
        OptionSupport::Ignored { .. } => "Ignored",
        OptionSupport::Refused { .. } => "Refused",
    }
}

fn render_reference() -> String {
    let mut rows: Vec<&OptionRow> = option_rows().collect();
    rows.sort_by_key(|row| row.context);
    let mut text = format!("{REFERENCE_HEADING}{REFERENCE_INTRODUCTION}");

    for rows in rows.chunk_by(|a, b| a.context == b.context) {
        write!(text, "\n## {}\n\n", context_title(rows[0].context)).unwrap();
        for row in rows {
            if let Some(effect) = described_effect(row) {
                writeln!(text, "* {} (obeyed): {effect}.", format_options(row).join(", ")).unwrap();
            }
        }
        for support in ["Obeyed", "Harmless", "Ignored", "Refused"] {
            let listed = rows.iter().filter(|row| support_title(row) == support && described_effect(row).is_none());
            let options: Vec<String> = listed.flat_map(|row| format_options(row)).collect();
            if !options.is_empty() {
                writeln!(text, "* {support}: {}.", options.join(", ")).unwrap();
            }
        }
    }
    text
}

#[test]
fn the_manual_lists_every_option() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/crm-options.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(path, render_reference()).unwrap();
    }
    let manual = std::fs::read_to_string(path).unwrap();
    assert!(manual == render_reference(), "docs/reference/crm-options.md is out of date: UPDATE_GOLDEN=1 rewrites it");
}

/// Guards against a table row that refuses a value never applying, because an earlier row accepts the value.
#[test]
fn no_row_is_hidden_by_an_earlier_one() {
    for row in option_rows() {
        let values: &[&str] = match &row.values {
            OptionValues::Keywords(keywords) => keywords,
            OptionValues::Is(true) | OptionValues::Boolean => &["true"],
            OptionValues::Is(false) => &["false"],
            OptionValues::Zero => &["0"],
            _ => &["7"],
        };
        for (name, value) in row.names.iter().flat_map(|name| values.iter().map(move |value| (name, value))) {
            let found = row.context.lookup(name, value);
            assert!(
                matches!(found, OptionLookup::Found(found) if std::ptr::eq(found, row)),
                "{name}={value}: {found:?}"
            );
        }
    }
}

/// Parses a text that must have exactly one diagnostic. Returns its level, whether the daemon would still start, and
/// its title.
fn only_diagnostic(text: &str) -> (Level, bool, String) {
    let diagnostics = read(&format!("primitive other Dummy\n{text}\n")).1;
    let [only] = &diagnostics[..] else { panic!("{text}: {diagnostics:#?}") };
    (only.level, only.level == Level::Note || allows_start(only.code), only.title.clone())
}

/// Guards against a wrong "did you mean clone-max?" hint, which could lead an operator to change the number of
/// instances.
#[test]
fn unsupported_option_is_reported_by_name_not_as_a_misspelling() {
    for (text, level, expected) in [
        ("clone c other meta promoted-node-max=2", Level::Unsupported, "`promoted-node-max=2` is not supported"),
        ("primitive a Dummy meta remote-node=guest", Level::Unsupported, "`remote-node` is not supported"),
        ("group g other meta ordered=false", Level::Unsupported, "`ordered=false` is not supported"),
        ("property shutdown-lock=yes", Level::Unsupported, "`shutdown-lock=yes` is not supported"),
        ("property fencing-max-attempts=3", Level::Note, "`fencing-max-attempts` has no effect"),
        ("property maintenance_mode=true", Level::Unsupported, "obsolete spelling"),
        ("primitive a Dummy meta target_role=Stopped", Level::Unsupported, "obsolete spelling"),
        ("primitive a Dummy params target-role=Stopped", Level::Unsupported, "is a meta attribute"),
        ("primitive a Dummy meta notify=true", Level::Note, "it is an option of a clone"),
        ("primitive a Dummy op moniter interval=5", Level::Unsupported, "did you mean `monitor`?"),
        ("primitive a Dummy op start interval=5", Level::Note, "applies to recurring monitors"),
        ("primitive a Dummy op start start-delay=5", Level::Note, "applies to recurring monitors"),
        ("primitive a Dummy op monitor op_meta timeout=9", Level::Unsupported, "`timeout` is not supported here"),
        ("primitive a Dummy op monitor enabled=perhaps", Level::Error, "expected true or false"),
        ("primitive a Dummy params $id-ref=shared", Level::Unsupported, "`$id-ref` is not supported"),
        ("primitive a lsb:mail params config=/etc/mail", Level::Note, "lsb resources take no parameters"),
        ("group g other params port=80", Level::Unsupported, "members do not inherit parameters"),
        ("op_defaults interval=5s", Level::Unsupported, "`interval=5s` is not supported"),
        ("rsc_defaults rule defined rack priority=1", Level::Unsupported, "depend on a rule"),
        ("node n1 attributes standby=soon", Level::Error, "expected true or false"),
        ("property placement-strategy=even", Level::Error, "expected default, utilization, minimal or balanced"),
    ] {
        let found = only_diagnostic(text);
        assert!(found.0 == level && found.1 && found.2.contains(expected), "{text}: {found:?}");
    }
}

/// Guards against the daemon starting a resource that a misspelled `is-managed=false` was meant to protect.
#[test]
fn a_misspelling_of_an_obeyed_option_keeps_the_daemon_from_starting() {
    for text in [
        "primitive a Dummy meta is-manged=false",
        "primitive a Dummy meta is-managed=flase",
        "property maintenence-mode=on",
    ] {
        assert!(!only_diagnostic(text).1, "{text}");
    }
}

#[test]
fn unknown_attributes_are_kept_for_the_agent() {
    let text = "primitive a Dummy meta owner=shop op monitor interval=5 trace_ra=1 op_params OCF_CHECK_LEVEL=10 \
                op monitor interval=9 role=Stopped";
    let (model, diagnostics) = read(text);
    assert_eq!(
        diagnostics.iter().map(|diagnostic| diagnostic.code).collect::<Vec<_>>(),
        ["agent-option", "agent-option", "no-effect"]
    );

    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let member = &model.units[0].members[0];
    assert_eq!(member.meta.custom, [pair("owner", "shop")]);
    let [monitor] = &member.operations[..] else { panic!("{:?}", member.operations) };
    assert_eq!(monitor.params, [pair("trace_ra", "1"), pair("OCF_CHECK_LEVEL", "10")]);
}

#[test]
fn op_defaults_overrides_the_default_action_timeout() {
    let timeout = |text: &str| read(text).0.operations.timeout;
    assert_eq!(timeout("property default-action-timeout=4min"), Some(Duration::from_secs(240)));
    assert_eq!(timeout("op_defaults timeout=7\nproperty default-action-timeout=4min"), Some(Duration::from_secs(7)));
}
