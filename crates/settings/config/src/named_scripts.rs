//! The `script` lines of ha.cf, and the words of haresources that refer to them.

use crate::fence_device::open_quotes_error;
use crate::lex::{Word, lines, parse_boolean, strip_comment, words};
use crate::quotes::parse_quoted_value;
use crate::report::{Report, error};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_types::NodeName;
use hearth_types::named_script::{NamedScript, SCRIPT_PREFIX, ScriptArgument, is_script_name};

const SYNTAX_HELP: &str =
    "write: script NAME [node=NODE] [state=STATE] [user=USER[:GROUP]] [secure=yes] PROGRAM ARGUMENT...";
const HOOK_STATES: [&str; 4] = ["MASTER", "BACKUP", "FAULT", "STOP"];

/// A `script` line with the location of its name.
pub(crate) struct ScriptLine {
    pub(crate) script: NamedScript,
    pub(crate) span: Range<usize>,
}

/// Parses the words after `script`, or returns `None` after reporting an error.
pub(crate) fn parse_line(directive: &Word<'_>, values: &[Word<'_>], report: &mut Report) -> Option<ScriptLine> {
    let mut refuse = |word: &Word<'_>, title: &str| {
        report.push(error("bad-script", word.span.clone(), title).help(SYNTAX_HELP));
        None
    };
    let Some((name, mut rest)) = values.split_first().filter(|(name, _)| is_script_name(name.text)) else {
        let title = "a script needs a name that begins with a letter, and has only letters, digits, `_`, `-` and `.`";
        return refuse(values.first().unwrap_or(directive), title);
    };

    let mut script = NamedScript { name: name.text.to_owned(), ..NamedScript::default() };
    while let Some((word, later)) = rest.split_first()
        && let Some((option, value)) = word.text.split_once('=').filter(|(option, _)| is_script_name(option))
    {
        let value = parse_quoted_value(value).unwrap_or_default();
        let state = HOOK_STATES.into_iter().find(|state| state.eq_ignore_ascii_case(&value));
        match option.to_ascii_lowercase().as_str() {
            "node" | "user" if value.is_empty() => return refuse(word, "this option has no value"),
            "node" if script.node.is_none() => script.node = Some(NodeName::new(&value)),
            "user" if script.user.is_none() => {
                let mut names = value.splitn(2, ':').map(str::to_owned);
                (script.user, script.group) = (names.next(), names.next());
            }
            "state" if state.is_none() => return refuse(word, "the state must be MASTER, BACKUP, FAULT or STOP"),
            "state" if script.state.is_none() => script.state = state.map(str::to_owned),
            "secure" if parse_boolean(&value).is_none() => return refuse(word, "`secure` must be yes or no"),
            "secure" => script.is_secure = parse_boolean(&value) == Some(true),
            "node" | "user" | "state" => return refuse(word, "this option is set twice"),
            _ => return refuse(word, "this is not an option of `script`"),
        }
        rest = later;
    }

    let mut arguments = Vec::new();
    for word in rest {
        arguments.push(match (word.text, unquote(word.text)) {
            ("$STATE", _) if !arguments.is_empty() => ScriptArgument::State,
            ("$PRIORITY", _) if !arguments.is_empty() => ScriptArgument::Priority,
            (_, Some(text)) => ScriptArgument::Text(text),
            (_, None) => {
                report.push(open_quotes_error("", word.span.clone()));
                return None;
            }
        });
    }

    let mut arguments = arguments.into_iter();
    let Some(ScriptArgument::Text(program)) = arguments.next() else {
        return refuse(name, "this script has no program");
    };
    let script = NamedScript { program, arguments: arguments.collect(), ..script };
    Some(ScriptLine { script, span: name.span.clone() })
}

/// Removes the quotes around a word, or around the value in `--option="a b"`.
fn unquote(word: &str) -> Option<String> {
    match word.split_once('=').filter(|_| !word.starts_with(['"', '\''])) {
        Some((option, value)) => Some(format!("{option}={}", parse_quoted_value(value)?)),
        None => parse_quoted_value(word),
    }
}

/// Reports the words of haresources that refer to a script that ha.cf does not define, or that use a hook as a check.
pub(crate) fn check_references(haresources: &str, defined: &[ScriptLine], report: &mut Report) {
    for word in lines(haresources).flat_map(|(start, line)| words(strip_comment(line), start, false)) {
        let Some((keyword, target)) = word.text.split_once("::") else { continue };
        let is_one_of = |keywords: &[&str]| keywords.iter().any(|known| known.eq_ignore_ascii_case(keyword));
        let name = target.strip_prefix(SCRIPT_PREFIX).filter(|name| is_script_name(name));
        let Some(name) = name.filter(|_| is_one_of(&["check", "needs", "prefers", "ready", "notify"])) else {
            continue;
        };

        let scripts = || defined.iter().map(|line| &line.script).filter(|script| script.name == name);
        let needs_state = |script: &NamedScript| {
            script.state.is_some()
                || script.arguments.iter().any(|argument| !matches!(argument, ScriptArgument::Text(_)))
        };
        if scripts().next().is_none() {
            let diagnostic = error("unknown-script", word.span, format!("ha.cf defines no script `{name}`"));
            report.push(diagnostic.help(format!("add a line to ha.cf: script {name} PROGRAM ARGUMENT...")));
        } else if !is_one_of(&["notify"]) && scripts().any(needs_state) {
            let title = format!("the script `{name}` uses `state=`, `$STATE` or `$PRIORITY`, which only a hook has");
            report.push(error("bad-check", word.span, title).help("define a separate script for the check"));
        }
    }
}
