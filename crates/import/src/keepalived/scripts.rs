//! Translates the tracked checks and the notify scripts of a VRRP instance. Each program runs as the same user as under
//! keepalived.

use super::KeepalivedNode;
use super::resources::is_plain_argument;
use crate::ImportVerdict;
use crate::blocks::Statement;
use std::fmt::Write as _;

/// The shell function `run USER COMMAND`. If USER is empty, it chooses the user as keepalived does.
const RUN_AS_USER_FUNCTION: &str = r#"run() {
	user=$1
	[ -n "$user" ] || { id keepalived_script >/dev/null 2>&1 && user=keepalived_script; } || user=root
	[ "$user" != root ] || { sh -c "$2"; return; }
	setpriv --reuid "$user" --regid "$(id -g "$user")" --init-groups sh -c "$2"
}
"#;

/// A script, process or interface that a VRRP instance tracks on one node.
#[derive(Clone)]
pub(super) struct TrackedCheck<'a> {
    /// The entry of a `track_*` list that refers to the check.
    pub(super) statement: &'a Statement,
    pub(super) name: String,
    /// The equivalent built-in check for haresources, if no script is needed.
    pub(super) builtin_check: Option<String>,
    /// The shell line that runs the check.
    pub(super) shell_line: String,
    pub(super) weight: i32,
    /// The check's lines for ha.cf, without the name of the check.
    pub(super) settings: Vec<String>,
}

fn shell_quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns a name that is safe as a file name and in haresources.
pub(super) fn safe_file_name(name: &str) -> String {
    name.chars().map(|ch| if ch.is_ascii_alphanumeric() || ch == '-' { ch } else { '_' }).take(100).collect()
}

/// Returns a shell script that runs the body for the node on which it is executed. `bodies` pairs each node with its
/// body.
pub(super) fn render_script(comment: &str, bodies: &[(&str, String)]) -> String {
    let mut text = format!("#!/bin/sh\n# {}\n{RUN_AS_USER_FUNCTION}", hearth_display::sanitize(comment));
    if let Some((_, body)) = bodies.first().filter(|(_, first)| bodies.iter().all(|(_, body)| body == first)) {
        return text + body;
    }

    text.push_str("case $(uname -n) in\n");
    for (node, body) in bodies {
        let _ = writeln!(text, "{0} | {0}.*)\n{body};;", shell_quote(node));
    }
    text + "*) echo \"$(uname -n) is not a node of this script\" >&2 && exit 1 ;;\nesac\n"
}

/// Returns the line that runs a command as `user`, or else as the node's `script_user`.
pub(super) fn run_as_user_line(node: &KeepalivedNode, user: Option<&str>, command: &str) -> String {
    format!("run {} {}", shell_quote(user.or_else(|| node.script_user()).unwrap_or("")), shell_quote(command))
}

/// Returns the command of a `script` statement. Without quotes, keepalived 2 reads all of the statement's tokens.
fn script_command(statement: &Statement) -> String {
    statement.tokens[1..].join(" ")
}

/// Returns the checks that a block tracks. `watched` lists the interfaces of its addresses, which Hearth always
/// monitors.
pub(super) fn read_tracked_checks<'a>(
    node: &'a KeepalivedNode,
    block: &'a Statement,
    watched: &[&str],
) -> Vec<TrackedCheck<'a>> {
    let mut tracks = Vec::new();
    for (list, kind) in [("track_script", "vrrp_script"), ("track_process", "vrrp_track_process")] {
        for entry in block.consume_entries(list) {
            let Some(definition) =
                node.root.children_named(kind).find(|candidate| candidate.token(1) == entry.keyword())
            else {
                entry.add_finding(
                    ImportVerdict::Changed("scripts"),
                    format!("there is no {kind} of this name, so keepalived ignores it too"),
                );
                continue;
            };
            let track = if list == "track_script" {
                script_check(node, entry, definition)
            } else {
                process_check(entry, definition)
            };

            let defined_weight = definition.consume().consume_last("weight");
            let weight = entry.token_after("weight").or(defined_weight.map(|setting| setting.token(1))).unwrap_or("0");
            let is_reversed = |statement: &Statement| statement.tokens.iter().any(|token| token == "reverse");
            match (track, weight.parse()) {
                _ if is_reversed(entry) || defined_weight.is_some_and(is_reversed) => {
                    entry.add_finding(
                        ImportVerdict::Impossible,
                        "`reverse` is not supported; negate the script instead",
                    );
                }
                (Some(track), Ok(weight)) => tracks.push(TrackedCheck { weight, ..track }),
                (_, Err(_)) => {
                    entry.add_finding(ImportVerdict::Impossible, format!("`{weight}` is not a valid weight"))
                }
                (None, _) => {}
            }
        }
    }

    for entry in block.consume_entries("track_interface") {
        if watched.contains(&entry.keyword()) {
            entry.add_finding(ImportVerdict::Same, "Hearth watches the interface of every virtual IP");
        } else if is_plain_argument(entry.keyword()) {
            tracks.push(carrier_check(
                entry,
                entry.keyword(),
                entry.token_after("weight").and_then(|text| text.parse().ok()).unwrap_or(0),
            ));
        } else {
            entry.add_finding(ImportVerdict::Impossible, "this is not a valid interface name");
        }
    }
    tracks
}

/// Returns a check that tests whether an interface has a carrier.
pub(super) fn carrier_check<'a>(statement: &'a Statement, interface: &str, weight: i32) -> TrackedCheck<'a> {
    let settings = ["monitor 100ms", "fall 1", "rise 1"].map(str::to_owned).into();
    let shell_line = format!("[ \"$(cat {})\" = 1 ]", shell_quote(&format!("/sys/class/net/{interface}/carrier")));
    TrackedCheck {
        statement,
        name: format!("link-{interface}"),
        builtin_check: Some(format!("carrier:{interface}")),
        shell_line,
        weight,
        settings,
    }
}

fn process_check<'a>(entry: &'a Statement, definition: &'a Statement) -> Option<TrackedCheck<'a>> {
    let Some(name) = definition
        .consume_last("process")
        .filter(|setting| setting.tokens.len() == 2 && is_plain_argument(setting.token(1)))
    else {
        definition.add_finding(
            ImportVerdict::Impossible,
            "only one process name without arguments is supported; use a script with pgrep",
        );
        return None;
    };

    if let Some(quorum) = definition.consume_last("quorum").filter(|setting| setting.token(1) != "1") {
        quorum.add_finding(
            ImportVerdict::Impossible,
            "Hearth only checks that one such process is running; use a script with pgrep -c",
        );
    }
    for delay in
        ["delay", "terminate_delay", "fork_delay"].into_iter().filter_map(|keyword| definition.consume_last(keyword))
    {
        delay.add_finding(ImportVerdict::Changed("scripts"), "ignored: the exit of the last process counts at once");
    }

    let (name, settings) = (name.token(1), vec!["fall 1".to_owned(), "rise 1".to_owned()]);
    let (builtin_check, shell_line) =
        (Some(format!("process:{name}")), format!("pgrep -x {} >/dev/null", shell_quote(name)));
    Some(TrackedCheck {
        statement: entry,
        name: entry.keyword().to_owned(),
        builtin_check,
        shell_line,
        weight: 0,
        settings,
    })
}

fn script_check<'a>(
    node: &KeepalivedNode,
    entry: &'a Statement,
    definition: &'a Statement,
) -> Option<TrackedCheck<'a>> {
    let Some(statement) = definition.consume_last("script").filter(|statement| !statement.token(1).is_empty()) else {
        definition.add_finding(ImportVerdict::Changed("scripts"), "it has no script, so keepalived ignores it too");
        return None;
    };

    let command = script_command(statement);
    let user = definition.consume_last("user").map(|setting| setting.token(1));
    warn_about_command(node, statement, &command);

    let tokens: Vec<&str> = command.split_whitespace().collect();
    let program = tokens.first().and_then(|path| path.rsplit('/').next());
    let arguments = tokens.get(1..).unwrap_or_default();
    let builtin_check = match (program, arguments) {
        (Some("killall"), ["-0", name]) | (Some("pidof"), [name]) if is_plain_argument(name) && !name.contains('/') => {
            Some(format!("process:{name}"))
        }
        _ if user.or_else(|| node.script_user()) != Some("root") => None,
        _ => (command.starts_with('/') && tokens.iter().all(|token| is_plain_argument(token) && !token.contains(':')))
            .then(|| tokens.join("::")),
    };

    let interval = definition.consume_value::<f64>("interval").filter(|seconds| *seconds >= 0.05).unwrap_or(1.0);
    let mut settings = vec![format!("monitor {interval}")];
    settings.extend(
        ["fall", "rise"]
            .map(|keyword| format!("{keyword} {}", definition.consume_value(keyword).unwrap_or(1_u32).max(1))),
    );
    settings.extend(
        definition
            .consume_value::<f64>("timeout")
            .filter(|seconds| *seconds >= 0.05)
            .map(|seconds| format!("timeout monitor {seconds}")),
    );

    Some(TrackedCheck {
        statement: entry,
        name: entry.keyword().to_owned(),
        builtin_check,
        shell_line: run_as_user_line(node, user, &command),
        weight: 0,
        settings,
    })
}

fn warn_about_command(node: &KeepalivedNode, statement: &Statement, command: &str) {
    if command.contains(['|', '&', '>', '<', ';']) {
        statement.add_finding(
            ImportVerdict::Changed("scripts"),
            "Hearth runs it with sh. keepalived 2 may have passed `|` and `>` as plain arguments",
        );
    }

    let text =
        command.split_whitespace().next().and_then(|path| node.script_texts.get(path)).map_or("", String::as_str);
    let stops_keepalived =
        |line: &str| line.contains("keepalived") && ["stop", "kill"].iter().any(|token| line.contains(token));
    let arguments = command.split_once(' ').map(|(_, args)| args);
    if text.lines().chain(arguments).any(stops_keepalived) {
        statement.add_finding(
            ImportVerdict::Changed("scripts"),
            "it seems to stop keepalived to force a move. Change it to exit with 1 instead",
        );
    }
}

/// Returns the lines of a hook that call the notify scripts of a block. `kind` is `INSTANCE` or `GROUP`.
pub(super) fn notify_lines(node: &KeepalivedNode, block: &Statement, kind: &str) -> String {
    let mut body = String::new();
    let states =
        [("notify_master", "MASTER"), ("notify_backup", "BACKUP"), ("notify_fault", "FAULT"), ("notify_stop", "STOP")];
    let line = |statement: &Statement| {
        // keepalived reads a second token as the user name. Warn about it, because the operator may instead have
        // forgotten to quote a command with arguments.
        let user = Some(statement.token(2)).filter(|user| !user.is_empty());
        if let Some(user) = user {
            statement.add_finding(
                ImportVerdict::Changed("scripts"),
                format!("`{user}` is read as a user, as keepalived does; quote a command with arguments"),
            );
        }
        run_as_user_line(node, user, statement.token(1))
    };

    for (statement, state) in
        states.into_iter().filter_map(|(keyword, state)| Some((block.consume_last(keyword)?, state)))
    {
        let _ = writeln!(body, "[ \"$3\" != {state} ] || {} || status=$?", line(statement));
    }
    if let Some(statement) = block.consume_last("notify") {
        let arguments = shell_quote(&format!(" {kind} {} ", shell_quote(block.token(1))));
        let _ = writeln!(body, "{}{arguments}\"$3 $4\" || status=$?", line(statement));
    }
    body
}
