//! Translates what an instance tracks and whom it notifies. A program keeps the user that keepalived ran it as.

use super::Node;
use super::resources::is_plain;
use crate::import::Verdict;
use crate::import::blocks::Item;
use std::fmt::Write as _;

/// Defines `run USER COMMAND`. Without a user, it chooses as keepalived does.
const RUN: &str = r#"run() {
	user=$1
	[ -n "$user" ] || { id keepalived_script >/dev/null 2>&1 && user=keepalived_script; } || user=root
	[ "$user" != root ] || { sh -c "$2"; return; }
	setpriv --reuid "$user" --regid "$(id -g "$user")" --init-groups sh -c "$2"
}
"#;

/// A tracked script, process or interface of one node.
#[derive(Clone)]
pub(super) struct Track<'a> {
    /// The entry that tracks it.
    pub(super) item: &'a Item,
    pub(super) name: String,
    /// The check in haresources, if it needs no script.
    pub(super) native: Option<String>,
    /// The line of a script that runs it.
    pub(super) shell: String,
    pub(super) weight: i32,
    /// Its lines of ha.cf, without the name of the check.
    pub(super) settings: Vec<String>,
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns a name that is safe as a file name and in haresources.
pub(super) fn file_name(name: &str) -> String {
    name.chars().map(|it| if it.is_ascii_alphanumeric() || it == '-' { it } else { '_' }).take(100).collect()
}

/// Returns a script that runs the body of the local node.
pub(super) fn script(comment: &str, bodies: &[(&str, String)]) -> String {
    let mut text = format!("#!/bin/sh\n# {}\n{RUN}", crate::page::clean(comment));
    if let Some((_, body)) = bodies.first().filter(|(_, first)| bodies.iter().all(|(_, body)| body == first)) {
        return text + body;
    }
    text.push_str("case $(uname -n) in\n");
    for (node, body) in bodies {
        let _ = writeln!(text, "{0} | {0}.*)\n{body};;", quoted(node));
    }
    text + "*) echo \"$(uname -n) is not a node of this script\" >&2 && exit 1 ;;\nesac\n"
}

/// Returns the line that runs a command as `user`, or else as the node's `script_user`.
pub(super) fn call(node: &Node, user: Option<&str>, command: &str) -> String {
    format!("run {} {}", quoted(user.or_else(|| node.script_user()).unwrap_or("")), quoted(command))
}

/// Returns the command of a `script` statement. Without quotes, keepalived 2 reads all of its words.
fn command(item: &Item) -> String {
    item.words[1..].join(" ")
}

/// Returns what a block tracks. `watched` are the interfaces of its addresses, which Hearth watches anyway.
pub(super) fn tracks<'a>(node: &'a Node, block: &'a Item, watched: &[&str]) -> Vec<Track<'a>> {
    let mut tracks = Vec::new();
    for (list, kind) in [("track_script", "vrrp_script"), ("track_process", "vrrp_track_process")] {
        for entry in block.entries(list) {
            let Some(definition) = node.root.find(kind).find(|it| it.word(1) == entry.keyword()) else {
                entry.mark(Verdict::Warning, format!("there is no {kind} of this name, so keepalived ignores it too"));
                continue;
            };
            let track = if list == "track_script" {
                tracked_script(node, entry, definition)
            } else {
                process(entry, definition)
            };
            let written = definition.take().get("weight");
            let weight = entry.after("weight").or(written.map(|it| it.word(1))).unwrap_or("0");
            let is_reversed = |item: &Item| item.words.iter().any(|word| word == "reverse");
            match (track, weight.parse()) {
                _ if is_reversed(entry) || written.is_some_and(is_reversed) => {
                    entry.mark(Verdict::Refused, "`reverse` is not supported; negate the script instead");
                }
                (Some(track), Ok(weight)) => tracks.push(Track { weight, ..track }),
                (_, Err(_)) => entry.mark(Verdict::Refused, format!("`{weight}` is not a valid weight")),
                (None, _) => {}
            }
        }
    }
    for entry in block.entries("track_interface") {
        if watched.contains(&entry.keyword()) {
            entry.mark(Verdict::Dropped, "Hearth watches the interface of every virtual IP");
        } else if is_plain(entry.keyword()) {
            tracks.push(carrier(
                entry,
                entry.keyword(),
                entry.after("weight").and_then(|it| it.parse().ok()).unwrap_or(0),
            ));
        } else {
            entry.mark(Verdict::Refused, "this is not a valid interface name");
        }
    }
    tracks
}

/// Returns the check of an interface's link.
pub(super) fn carrier<'a>(item: &'a Item, interface: &str, weight: i32) -> Track<'a> {
    let settings = ["monitor 100ms", "fall 1", "rise 1"].map(str::to_owned).into();
    let shell = format!("[ \"$(cat {})\" = 1 ]", quoted(&format!("/sys/class/net/{interface}/carrier")));
    Track {
        item,
        name: format!("link-{interface}"),
        native: Some(format!("carrier:{interface}")),
        shell,
        weight,
        settings,
    }
}

fn process<'a>(entry: &'a Item, definition: &'a Item) -> Option<Track<'a>> {
    let Some(name) = definition.get("process").filter(|it| it.words.len() == 2 && is_plain(it.word(1))) else {
        definition
            .mark(Verdict::Refused, "only one process name without arguments is supported; use a script with pgrep");
        return None;
    };
    if let Some(quorum) = definition.get("quorum").filter(|it| it.word(1) != "1") {
        quorum
            .mark(Verdict::Refused, "Hearth only checks that one such process is running; use a script with pgrep -c");
    }
    for delay in ["delay", "terminate_delay", "fork_delay"].into_iter().filter_map(|keyword| definition.get(keyword)) {
        delay.mark(Verdict::Warning, "ignored: the exit of the last process counts at once");
    }
    let (name, settings) = (name.word(1), vec!["fall 1".to_owned(), "rise 1".to_owned()]);
    let (native, shell) = (Some(format!("process:{name}")), format!("pgrep -x {} >/dev/null", quoted(name)));
    Some(Track { item: entry, name: entry.keyword().to_owned(), native, shell, weight: 0, settings })
}

fn tracked_script<'a>(node: &Node, entry: &'a Item, definition: &'a Item) -> Option<Track<'a>> {
    let Some(item) = definition.get("script").filter(|item| !item.word(1).is_empty()) else {
        definition.mark(Verdict::Warning, "it has no script, so keepalived ignores it too");
        return None;
    };
    let command = command(item);
    let user = definition.get("user").map(|it| it.word(1));
    warn_of_command(node, item, &command);
    let words: Vec<&str> = command.split_whitespace().collect();
    let native = match (words.first().and_then(|it| it.rsplit('/').next()), words.get(1..).unwrap_or_default()) {
        (Some("killall"), ["-0", name]) | (Some("pidof"), [name]) if is_plain(name) && !name.contains('/') => {
            Some(format!("process:{name}"))
        }
        _ if user.or_else(|| node.script_user()) != Some("root") => None,
        _ => (command.starts_with('/') && words.iter().all(|it| is_plain(it) && !it.contains(':')))
            .then(|| words.join("::")),
    };
    let interval = definition.value::<f64>("interval").filter(|it| *it >= 0.05).unwrap_or(1.0);
    let mut settings = vec![format!("monitor {interval}")];
    settings.extend(["fall", "rise"].map(|it| format!("{it} {}", definition.value(it).unwrap_or(1_u32).max(1))));
    settings
        .extend(definition.value::<f64>("timeout").filter(|it| *it >= 0.05).map(|it| format!("timeout monitor {it}")));
    Some(Track {
        item: entry,
        name: entry.keyword().to_owned(),
        native,
        shell: call(node, user, &command),
        weight: 0,
        settings,
    })
}

fn warn_of_command(node: &Node, item: &Item, command: &str) {
    if command.contains(['|', '&', '>', '<', ';']) {
        item.mark(
            Verdict::Warning,
            "Hearth runs it with sh. keepalived 2 may have passed `|` and `>` as plain arguments",
        );
    }
    let text =
        command.split_whitespace().next().and_then(|path| node.script_texts.get(path)).map_or("", String::as_str);
    let stops_keepalived =
        |line: &str| line.contains("keepalived") && ["stop", "kill"].iter().any(|word| line.contains(word));
    if text.lines().chain(command.split_once(' ').map(|(_, args)| args)).any(stops_keepalived) {
        item.mark(Verdict::Warning, "it seems to stop keepalived to force a move. Change it to exit with 1 instead");
    }
}

/// Returns the lines of a hook that call the notify scripts of a block. `kind` is `INSTANCE` or `GROUP`.
pub(super) fn notifications(node: &Node, block: &Item, kind: &str) -> String {
    let mut body = String::new();
    let states =
        [("notify_master", "MASTER"), ("notify_backup", "BACKUP"), ("notify_fault", "FAULT"), ("notify_stop", "STOP")];
    let line = |item: &Item| {
        // A second word is the user, unless the operator has left out the quotes around a command with arguments.
        let user = Some(item.word(2)).filter(|user| !user.is_empty());
        if let Some(user) = user {
            item.mark(
                Verdict::Warning,
                format!("`{user}` is read as a user, as keepalived does; quote a command with arguments"),
            );
        }
        call(node, user, item.word(1))
    };
    for (item, state) in states.into_iter().filter_map(|(keyword, state)| Some((block.get(keyword)?, state))) {
        let _ = writeln!(body, "[ \"$3\" != {state} ] || {} || status=$?", line(item));
    }
    if let Some(item) = block.get("notify") {
        let arguments = quoted(&format!(" {kind} {} ", quoted(block.word(1))));
        let _ = writeln!(body, "{}{arguments}\"$3 $4\" || status=$?", line(item));
    }
    body
}
