//! Tests the consistency of the option table, how the parser applies it, and the reference page in the manual.

use hearth_crm::{Context, Level, Lookup, OptionRow, Support, Values, allows_start, option_rows, read};
use std::fmt::Write as _;
use std::time::Duration;

const HEADING: &str = "# crm options\n";
const INTRODUCTION: &str = "
* An **obeyed** option takes effect.
* A **harmless** option has no effect, and `hearth check` prints a note.
* An **ignored** option has no effect although it would have one in Pacemaker, and `hearth check` prints a warning.
* A **refused** option is named with a remedy. hearthd warns and starts without it, but `hearth configure` and
  `hearth reload` accept no change of the file until it is removed. A refused option of a fence device is an error.

Other meta attributes and operation attributes are passed to the agent, unless they look like a misspelling. Bundles,
tickets and ACLs are refused together with their options. This page is generated from the option table.
";

fn title(context: Context) -> &'static str {
    match context {
        Context::Resource => "Meta attributes of all resources",
        Context::Group => "Meta attributes of groups",
        Context::Clone => "Meta attributes of clones",
        Context::Action => "Operations",
        Context::Operation => "Operation attributes",
        Context::OperationDefaults => "Exceptions in op_defaults",
        Context::Property => "Cluster properties",
        Context::Node => "Node attributes",
        Context::Location => "Location constraints",
        Context::Colocation => "Colocation constraints",
        Context::Order => "Order constraints",
        Context::Set => "Resource sets",
        Context::Rule => "Built-in attributes in rules",
        Context::Fence => "Parameters of fence devices",
        Context::FenceMeta => "Meta attributes of fence devices",
    }
}

fn render_reference() -> String {
    let code = |keywords: &[&str]| keywords.iter().map(|keyword| format!("`{keyword}`")).collect::<Vec<_>>().join(", ");

    let mut rows: Vec<&OptionRow> = option_rows().collect();
    rows.sort_by_key(|row| row.context);
    let mut text = format!("{HEADING}{INTRODUCTION}");

    for rows in rows.chunk_by(|a, b| a.context == b.context) {
        write!(text, "\n## {}\n\n| option | value | support |\n| --- | --- | --- |\n", title(rows[0].context)).unwrap();
        for (index, row) in rows.iter().enumerate() {
            let value = match row.values {
                Values::Any | Values::Count | Values::Time
                    if rows[..index].iter().any(|earlier| earlier.names == row.names) =>
                {
                    "other".into()
                }
                Values::Any => "any".into(),
                Values::Boolean => "boolean".into(),
                Values::Is(value) => format!("`{value}`"),
                Values::Count => "count".into(),
                Values::Number => "score".into(),
                Values::Time => "duration".into(),
                Values::Zero => "`0`".into(),
                Values::Keywords(keywords) => code(keywords),
            };

            let support = match row.support {
                Support::Obeyed { effect } => format!("obeyed: {effect}"),
                Support::Harmless { note } => format!("harmless: {note}"),
                Support::Ignored { note } => format!("ignored: {note}"),
                Support::Refused { remedy } => format!("refused: {remedy}"),
            };
            writeln!(text, "| {} | {value} | {support} |", code(row.names)).unwrap();
        }
    }
    text
}

#[test]
fn the_manual_lists_every_option() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/crm-options.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(path, render_reference()).unwrap();
    }
    let manual = std::fs::read_to_string(path).unwrap();
    assert!(manual == render_reference(), "docs/crm-options.md is out of date: UPDATE_GOLDEN=1 rewrites it");
}

/// Harm: a row that refuses a value never applies, because an earlier row accepts the value.
#[test]
fn no_row_is_hidden_by_an_earlier_one() {
    for row in option_rows() {
        let values: &[&str] = match &row.values {
            Values::Keywords(keywords) => keywords,
            Values::Is(true) | Values::Boolean => &["true"],
            Values::Is(false) => &["false"],
            Values::Zero => &["0"],
            _ => &["7"],
        };
        for (name, value) in row.names.iter().flat_map(|name| values.iter().map(move |value| (name, value))) {
            let found = row.context.lookup(name, value);
            assert!(matches!(found, Lookup::Found(found) if std::ptr::eq(found, row)), "{name}={value}: {found:?}");
        }
    }
}

/// Returns the only diagnostic of a text as its level, whether the daemon starts with it, and its title.
fn only_diagnostic(text: &str) -> (Level, bool, String) {
    let diagnostics = read(&format!("primitive other Dummy\n{text}\n")).1;
    let [only] = &diagnostics[..] else { panic!("{text}: {diagnostics:#?}") };
    (only.level, only.level == Level::Note || allows_start(only.code), only.title.clone())
}

/// Harm: an operator follows "did you mean clone-max?" and changes the number of instances.
#[test]
fn an_option_that_is_not_obeyed_is_named_and_not_called_a_misspelling() {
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

/// Harm: the daemon starts a resource that a misspelled `is-managed=false` was meant to protect.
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
