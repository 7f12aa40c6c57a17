//! Translates check scripts and notify scripts into the `script` lines of ha.cf.

use super::{KeepalivedNode, stand_in, words};
use crate::blocks::Statement;
use crate::{FileSource, ImportVerdict};
use hearth_display::shell_quote;
use std::path::Path;

/// The facts that a node's files reveal about a command.
#[derive(Clone, Copy, Default)]
pub(super) struct CommandFacts {
    pub(super) is_missing: bool,
    pub(super) needs_stand_in: bool,
}

impl CommandFacts {
    /// Examines the command of a `script` or `notify` statement.
    pub(super) fn gather(command: &str, files: &mut dyn FileSource) -> CommandFacts {
        let words = words::split_command(command).unwrap_or_default();
        let path = Path::new(words.first().map_or("", String::as_str));
        let is_missing = path.is_absolute()
            && path.parent().zip(path.file_name()).is_some_and(|(directory, name)| {
                !files.list(directory).is_ok_and(|names| names.iter().any(|listed| name == listed.as_str()))
            });
        CommandFacts { is_missing, needs_stand_in: stand_in::is_needed_by(&words, files) }
    }
}

/// A check script or notify script.
#[derive(Clone)]
pub(super) struct Program {
    /// The options and the command, as they follow the name in a `script` line.
    pub(super) definition: String,
    pub(super) needs_stand_in: bool,
}

/// Returns a word in the quotes that ha.cf needs for it, if any.
pub(super) fn quote(word: &str) -> String {
    match word {
        _ if !word.is_empty() && word.chars().all(|ch| ch.is_ascii_alphanumeric() || "/._-=:,+@%".contains(ch)) => {
            word.into()
        }
        _ if !word.contains('\'') => format!("'{word}'"),
        _ => format!("\"{}\"", word.replace('\\', "\\\\").replace('"', "\\\"")),
    }
}

/// Returns the words of the command in `statement`, or `None` if keepalived cannot read them.
pub(super) fn read_command(statement: &Statement) -> Option<Vec<String>> {
    let Some(command) = words::split_command(statement.token(1)).filter(|words| !words.is_empty()) else {
        statement
            .add_finding(ImportVerdict::Same, "it is empty or has an unmatched quote, so keepalived ignores it too");
        return None;
    };

    let is_shell_syntax = |word: &String| ["|", "||", "&&", ";"].contains(&word.as_str()) || word.starts_with('>');
    let is_redirection = command[0].strip_prefix('<').is_some_and(|path| path.trim_start().starts_with('/'));
    if is_redirection {
        let quoted = command[1..].iter().map(|word| shell_quote(word.as_ref()).display().to_string());
        let line = std::iter::once(command[0].clone()).chain(quoted).collect::<Vec<_>>().join(" ");
        return Some(vec!["/bin/sh".to_owned(), "-c".to_owned(), line]);
    }
    if command.iter().any(is_shell_syntax) {
        let text = "as in keepalived 2, no shell reads this command, so `|`, `&&` and `>` are plain arguments";
        statement.add_finding(ImportVerdict::Same, text);
    }
    Some(command)
}

/// Translates the command of `statement`, which belongs to the top-level `block`. `account` is the user and the group
/// that are given for this command, if any. Returns `None` if keepalived cannot read the command.
pub(super) fn read_program(
    node: &KeepalivedNode,
    block: &Statement,
    statement: &Statement,
    account: &[String],
) -> Option<Program> {
    let command = read_command(statement)?;
    if command.iter().chain(account).any(|word| word.contains(['\n', '\r'])) {
        let text = "a word of ha.cf cannot contain a line break; put the command into a script";
        statement.add_finding(ImportVerdict::Impossible, text);
    }

    let facts = node.facts_about(statement);
    if facts.needs_stand_in {
        statement.add_finding(ImportVerdict::Same, stand_in::EXPLANATION);
    }
    if facts.is_missing {
        let text = format!(
            "{} was not found. If the node has it, make sure that it does not stop keepalived to move an address. \
             Otherwise install it or remove it from the file: keepalived ignores a missing check, but in Hearth it fails",
            command[0]
        );
        statement.add_finding(ImportVerdict::Changed("unread-script"), text);
    }

    let mut words = match select_account(node, block, account) {
        ["", _] => Vec::new(),
        [user, ""] => vec![format!("user={}", quote(user))],
        [user, group] => vec![format!("user={}", quote(&format!("{user}:{group}")))],
    };
    words.extend(node.global_setting("enable_script_security").map(|_| "secure=yes".to_owned()));
    // Without quotes, a program such as `LANG=C` would be read as an option.
    let program = quote(&command[0]);
    words.push(if program == command[0] && program.contains('=') { format!("'{program}'") } else { program });
    words.extend(command[1..].iter().map(|word| quote(word)));
    Some(Program { definition: words.join(" "), needs_stand_in: facts.needs_stand_in })
}

/// Returns the user and the group of a script, each of which is empty for the default. Only the `global_defs` above a script's
/// block apply to it.
pub(super) fn select_account<'a>(node: &'a KeepalivedNode, block: &Statement, account: &'a [String]) -> [&'a str; 2] {
    let earlier = node.root.children.iter().take_while(|other| !std::ptr::eq(*other, block));
    let globals: Vec<&Statement> = earlier.filter(|other| other.keyword() == "global_defs").collect();
    let default = || globals.iter().rev().find_map(|globals| Some(&globals.consume_last("script_user")?.tokens[1..]));
    let is_secured = globals.iter().any(|globals| globals.children_named("enable_script_security").next().is_some());

    match Some(account).filter(|account| !account.is_empty()).or_else(default) {
        Some([user, rest @ ..]) => [user, rest.first().map_or("", String::as_str)],
        _ if is_secured => ["keepalived_script", ""],
        _ => ["", ""],
    }
}

/// Returns the `script` lines for the definitions that each node of the cluster has. A line that is the same on all nodes is
/// written once.
pub(super) fn render_script(name: &str, by_node: &[(&str, Vec<String>)]) -> String {
    let mut text = String::new();
    for index in 0..by_node.iter().map(|(_, definitions)| definitions.len()).max().unwrap_or(0) {
        let first = by_node[0].1.get(index);
        let is_shared = by_node.iter().all(|(_, definitions)| definitions.get(index) == first);
        for (node, definitions) in &by_node[..if is_shared { 1 } else { by_node.len() }] {
            let option = if is_shared { String::new() } else { format!(" node={node}") };
            text.extend(definitions.get(index).map(|definition| format!("script {name}{option} {definition}\n")));
        }
    }
    text
}

/// Returns the notify scripts of a block. `kind` is `INSTANCE` or `GROUP`.
pub(super) fn read_notify_scripts(node: &KeepalivedNode, block: &Statement, kind: &str) -> Vec<Program> {
    let read = |keyword: &str| {
        let mut statements = block.children_named(keyword);
        let statement = statements.next()?.consume();
        statements.for_each(|later| later.add_finding(ImportVerdict::Same, "keepalived uses only the first one"));
        let account = statement.tokens.get(2..).unwrap_or_default();
        if let Some(user) = account.first() {
            let text = format!("`{user}` is read as a user, as keepalived does; quote a command with arguments");
            statement.add_finding(ImportVerdict::Same, text);
        }
        read_program(node, block, statement, account)
    };

    let mut calls = Vec::new();
    for state in ["MASTER", "BACKUP", "FAULT", "STOP"] {
        let program = read(&format!("notify_{}", state.to_lowercase()));
        calls.extend(
            program.map(|program| Program { definition: format!("state={state} {}", program.definition), ..program }),
        );
    }
    let (name, priority) = (quote(block.token(1)), if kind == "GROUP" { "0" } else { "$PRIORITY" });
    calls.extend(read("notify").map(|program| Program {
        definition: format!("{} {kind} {name} $STATE {priority}", program.definition),
        ..program
    }));
    calls
}
