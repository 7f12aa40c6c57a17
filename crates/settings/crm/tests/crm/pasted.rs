//! Tests that pasted text means the same as clean text, or else that the diagnostic names the cause.

use hearth_crm::{Level, read, split_definitions};

const CLEAN_CONFIG: &str = "primitive ip IPaddr2 \\\n  params ip=192.0.2.7\nprimitive web apache\ngroup site ip web\n";

fn tokens(text: &str) -> Vec<Vec<String>> {
    split_definitions(text).into_iter().map(|definition| definition.tokens).collect()
}

#[test]
fn prompts_and_whitespace_do_not_change_the_definitions() {
    let prefixed = |prefix: &str| {
        CLEAN_CONFIG.replace("primitive", &format!("{prefix}primitive")).replace("group", &format!("{prefix}group"))
    };
    let prefixes = [
        "crm configure ",
        "sudo crm -F configure ",
        "$ sudo crm configure ",
        "crm(live/alpha)configure# ",
        "[root@alpha ~]# crm configure ",
        "root@alpha:/etc# crm configure ",
        "alpha:~ # crm configure ",
        "\u{a0}\u{a0}",
    ];
    let others = [
        CLEAN_CONFIG.replace('\n', "\r\n"),
        CLEAN_CONFIG.replace(' ', "\u{a0}"),
        CLEAN_CONFIG.replace("\\\n", "\\ "),
        CLEAN_CONFIG.replace("\\\n", "\\\\\n"),
        CLEAN_CONFIG.replace("  params", "   > params"),
        CLEAN_CONFIG.replace("2.7\n", "2.7 \\\n#  op monitor interval=5\n  ").replace("apache\n", "apache \\\n\n    "),
        format!("crm(live)# configure\n{CLEAN_CONFIG}crm(live)configure#\n"),
    ];

    for text in prefixes.map(prefixed).into_iter().chain(others) {
        assert_eq!(tokens(&text), tokens(CLEAN_CONFIG), "{text}");
        assert_eq!(read(&text).1, [], "{text}");
    }
}

#[test]
fn a_continued_line_may_begin_with_a_resource_that_is_named_like_a_keyword() {
    assert_eq!(tokens("group g \\\n  master \\\n  crm user"), [["group", "g", "master", "crm", "user"]]);
}

#[test]
fn the_diagnostic_names_the_paste_error() {
    for (text, level, cause) in [
        ("primitive a Dummy params state=“/run/a”", Level::Error, "typographic quote (U+201C)"),
        ("primitive a Dummy params state=‘/run/a b’", Level::Error, "typographic quote (U+2018)"),
        ("primitive a Dummy\nlocation l a rule −inf: #uname eq n1", Level::Error, "typographic dash (U+2212)"),
        ("primitive a Dummy meta target‑role=Stopped", Level::Error, "typographic dash (U+2011)"),
        ("primitive a Dummy params state=&quot;/run/a&quot;", Level::Error, "HTML entity `&quot;`"),
        ("primitive a Dummy params state=/run/a<br>", Level::Error, "HTML tag `<br>`"),
        ("primitive a Dummy params state＝/run/a", Level::Error, "full-width character"),
        ("primitive a Dummy params options=\"–v\"", Level::Note, "typographic dash (U+2013)"),
        ("primitive a Dummy params options=\"-a\u{a0}-b\"", Level::Note, "no-break space"),
        ("# crm configure primitive a Dummy", Level::Note, "`#` begins a comment"),
        ("primitive a Dummy\n  params state=/run/a", Level::Error, "end the previous line with \\"),
        ("\u{1b}[33mprimitive\u{1b}[0m a Dummy", Level::Error, "terminal colour code"),
        ("```\nprimitive a Dummy", Level::Error, "Markdown"),
        ("1. primitive a Dummy", Level::Error, "line number"),
        ("crm resource start a", Level::Error, "command of the crm shell"),
        ("[root@n1 ~]# pcs resource create a Dummy", Level::Error, "pcs cluster cib"),
        (
            " Resource: a (class=ocf provider=heartbeat type=Dummy)\n  Attributes: x=1",
            Level::Error,
            "output of `pcs config`",
        ),
        ("Cluster name: shop\nCluster Summary:\n  * Stack: corosync", Level::Error, "status output"),
    ] {
        let diagnostics = read(text).1;
        let is_named = diagnostics.iter().any(|diagnostic| {
            diagnostic.level == level && format!("{} {}", diagnostic.title, diagnostic.advice()).contains(cause)
        });
        assert!(is_named, "{text}: {diagnostics:#?}");
    }
}

#[test]
fn intended_characters_are_accepted() {
    let text = "primitive a Dummy params motto='“a” – &amp;' owner=l’équipe url=http://x/?a=1&b=2;c";
    let (model, diagnostics) = read(text);
    assert_eq!(diagnostics, []);
    assert_eq!(model.units[0].members[0].params[0].1, "“a” – &amp;");
}
