//! Tests the `script` lines of ha.cf.

use super::{BASE_HA_CF, KEYS, parse_files};
use hearth_config::{FileKind, Level, ParseResult, mask_secrets};
use hearth_types::named_script::{NamedScript, ScriptArgument};

fn parse(lines: &str, words: &str) -> ParseResult {
    parse_files(&format!("{BASE_HA_CF}{lines}\n"), &format!("alpha 10.0.0.50/24/eth0 {words}\n"), KEYS)
}

#[test]
fn options_quotes_and_placeholders_are_read() {
    let line = r#"Script web node=beta state=master user=www:adm secure=yes /bin/tell 'a #b' --text="c \"d\"" $STATE '$STATE' # note"#;
    let parsed = parse(line, "notify::script:web");
    let text = |text: &str| ScriptArgument::Text(text.into());
    let expected = NamedScript {
        name: "web".into(),
        node: Some("beta".into()),
        state: Some("MASTER".into()),
        user: Some("www".into()),
        group: Some("adm".into()),
        is_secure: true,
        program: "/bin/tell".into(),
        arguments: vec![text("a #b"), text("--text=c \"d\""), ScriptArgument::State, text("$STATE")],
    };
    assert_eq!(parsed.config.map(|config| config.scripts), Some(vec![expected]), "{:?}", parsed.diagnostics);
}

/// Harm: a mistyped line leaves a check without a command, and it passes for ever.
#[test]
fn each_mistake_gets_one_error() {
    for (lines, words, code) in [
        ("script", "", "bad-script"),
        ("script /bin/probe", "", "bad-script"),
        ("script web user=www", "needs::script:web", "bad-script"),
        ("script web usr=www /bin/probe", "needs::script:web", "bad-script"),
        ("script web state=up /bin/probe", "notify::script:web", "bad-script"),
        ("script web /bin/probe 'open", "needs::script:web", "open-quotes"),
        ("script web node=gamma /bin/probe", "needs::script:web", "unknown-node"),
        ("script web /bin/probe", "needs::script:wbe", "unknown-script"),
        ("script web /bin/probe", "Notify::script:wbe", "unknown-script"),
        ("script web /bin/probe", "notify::script:web::up", "bad-notify"),
        ("script web /bin/probe", "needs::script:web::up", "bad-check"),
        ("script web /bin/probe $STATE", "prefers::script:web", "bad-check"),
    ] {
        let diagnostics = parse(lines, words).diagnostics;
        let errors = diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error);
        assert_eq!(errors.map(|diagnostic| diagnostic.code).collect::<Vec<_>>(), [code], "{lines}; {words}");
    }
}

#[test]
fn a_password_in_a_command_is_masked() {
    let masked =
        mask_secrets(FileKind::HaCf, "script db mysqladmin -uroot -phush ping\nscript kv redis-cli -a hush ping\n");
    assert!(!masked.contains("hush") && masked.contains("mysqladmin -uroot"), "{masked}");
}
