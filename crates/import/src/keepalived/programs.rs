//! Generates the shell scripts that start check scripts and notify scripts as keepalived does.

use super::{KeepalivedNode, stand_in, words};
use crate::blocks::Statement;
use crate::{FileSource, ImportVerdict};
use hearth_display::shell_quote;
use std::fmt::Write as _;
use std::path::Path;

/// The facts that a node's files reveal about a command.
#[derive(Clone, Copy, Default)]
pub(super) struct CommandFacts {
    is_missing: bool,
    needs_stand_in: bool,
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
    /// The call of the shell function `run`, to which further arguments can be appended.
    pub(super) shell_line: String,
    pub(super) needs_stand_in: bool,
}

/// Translates the command of `statement`, which belongs to the top-level `block`. `account` is the user and the group
/// that are given for this command, if any. Returns `None` if keepalived cannot read the command.
pub(super) fn read_program(
    node: &KeepalivedNode,
    block: &Statement,
    statement: &Statement,
    account: &[String],
) -> Option<Program> {
    let Some(mut command) = words::split_command(statement.token(1)).filter(|words| !words.is_empty()) else {
        statement
            .add_finding(ImportVerdict::Same, "it is empty or has an unmatched quote, so keepalived ignores it too");
        return None;
    };

    let is_shell_syntax = |word: &String| ["|", "||", "&&", ";"].contains(&word.as_str()) || word.starts_with('>');
    let is_redirection = command[0].strip_prefix('<').is_some_and(|path| path.trim_start().starts_with('/'));
    if is_redirection {
        let quoted = command[1..].iter().map(|word| shell_quote(word.as_ref()).display().to_string());
        let line = std::iter::once(command[0].clone()).chain(quoted).collect::<Vec<_>>().join(" ");
        command = vec!["/bin/sh".to_owned(), "-c".to_owned(), line];
    } else if command.iter().any(is_shell_syntax) {
        let text = "as in keepalived 2, no shell reads this command, so `|`, `&&` and `>` are plain arguments";
        statement.add_finding(ImportVerdict::Same, text);
    }

    let facts = node.commands.get(statement.token(1)).copied().unwrap_or_default();
    if facts.needs_stand_in {
        statement.add_finding(ImportVerdict::Same, stand_in::EXPLANATION);
    }
    if facts.is_missing {
        let text = format!(
            "{} was not found. If the node has it, make sure that it does not stop keepalived to move an address. \
             Otherwise it is skipped, as it was by keepalived",
            command[0]
        );
        statement.add_finding(ImportVerdict::Changed("unread-script"), text);
    }

    let security: Vec<&Statement> =
        node.global_defs().filter_map(|globals| globals.consume_last("enable_script_security")).collect();
    for setting in &security {
        setting.add_finding(
            ImportVerdict::Same,
            "scripts are still skipped if other users can change them and they would run as root, or if neither \
             `script_user` nor the user keepalived_script exists",
        );
    }

    let [user, group] = select_account(node, block, account);
    let rule = if security.is_empty() { "any" } else { "secure" };
    let words = ["run", user, group, rule].into_iter().chain(command.iter().map(String::as_str));
    let shell_line = words.map(|word| shell_quote(word.as_ref()).display().to_string()).collect::<Vec<_>>().join(" ");
    Some(Program { shell_line, needs_stand_in: facts.needs_stand_in })
}

/// Returns the user and the group for `run`. Only the `global_defs` above a script's block apply to it.
fn select_account<'a>(node: &'a KeepalivedNode, block: &Statement, account: &'a [String]) -> [&'a str; 2] {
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

/// Returns a shell script that runs `preamble`, and then the body for the node on which it is executed. `bodies` pairs
/// each node of the cluster with its body.
pub(super) fn render_script(comment: &str, preamble: &str, bodies: &[(&str, String)]) -> String {
    let functions = include_str!("run.sh").split_once('\n').map_or("", |(_, functions)| functions);
    let mut text = format!("#!/bin/sh\n# {}\n\n{functions}\n{preamble}", hearth_display::sanitize(comment));
    if let Some((_, body)) = bodies.first().filter(|(_, first)| bodies.iter().all(|(_, body)| body == first)) {
        return text + body;
    }

    text.push_str("node=${HA_CURHOST:-$(uname -n)}\ncase $node in\n");
    for (node, body) in bodies {
        let _ = writeln!(text, "{0} | {0}.*)\n{body};;", node.to_lowercase());
    }
    text + "*) echo \"$node is not a node of this script\" >&2 && exit 1 ;;\nesac\n"
}

/// Returns the calls of the notify scripts of a block. `kind` is `INSTANCE` or `GROUP`.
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
        calls.extend(read(&format!("notify_{}", state.to_lowercase())).map(|program| Program {
            shell_line: format!("[ \"$state\" != {state} ] || ({})", program.shell_line),
            ..program
        }));
    }
    let (name, priority) = (
        shell_quote(block.token(1).as_ref()).display().to_string(),
        if kind == "GROUP" { "0" } else { "\"$priority\"" },
    );
    calls.extend(read("notify").map(|program| Program {
        shell_line: format!("({} {kind} {name} \"$state\" {priority})", program.shell_line),
        ..program
    }));
    calls
}
