//! Translates the `MISC_CHECK`s of a virtual server. ldirectord.cf has one program for all real servers, so a generated script
//! selects the command.

use super::programs::{read_command, select_account};
use super::source::endpoint_at;
use super::{KeepalivedNode, safe_file_name};
use crate::blocks::Statement;
use crate::{ImportVerdict, OutputFile};
use hearth_display::shell_quote;
use std::fmt::Write as _;

const SCRIPT_HEAD: &str = "#!/bin/sh
# Checks a real server. The arguments are the address and port of the virtual server, and those of the real server.
case $3:$4 in
";

fn script_name(virtual_server: &Statement) -> String {
    format!("keepalived/misc-{}", safe_file_name(&virtual_server.tokens[1..].join("-")))
}

fn quote(word: &str) -> String {
    shell_quote(word.as_ref()).display().to_string()
}

/// Returns the lines of ldirectord.cf for one `MISC_CHECK` block.
pub(super) fn check_lines(virtual_server: &Statement, check: &Statement) -> String {
    let timeout = check.consume_value::<f64>("misc_timeout").or_else(|| virtual_server.consume_value("delay_loop"));
    let (name, timeout) = (script_name(virtual_server), timeout.unwrap_or(60.0).ceil().max(1.0));
    let failures = u16::from(check.consume_value::<u8>("retry").unwrap_or(0)) + 1;
    format!(
        "\tchecktype=external\n\tcheckcommand=\"/etc/ha.d/{name}\"\n\tchecktimeout={timeout}\n\tfailurecount={failures}\n"
    )
}

/// Returns the script that runs the commands of a virtual server, or `None` if it has no `MISC_CHECK`.
pub(super) fn render_script(node: &KeepalivedNode, virtual_server: &Statement) -> Option<OutputFile> {
    let mut text = String::new();
    for real_server in virtual_server.children_named("real_server") {
        let Some(check) = real_server.children_named("MISC_CHECK").next() else { continue };
        let command = check.consume_last("misc_path").and_then(|path| shell_command(node, virtual_server, check, path));
        let pattern = endpoint_at(real_server, 1).map(|endpoint| quote(&endpoint.to_string()))?;
        let pattern = if pattern.ends_with(":0") { pattern.trim_end_matches('0').to_owned() + "*" } else { pattern };
        let _ = writeln!(text, "{pattern}) {} ;;", command.as_deref().unwrap_or("exit 0"));
    }
    (!text.is_empty())
        .then(|| OutputFile::new(&script_name(virtual_server), format!("{SCRIPT_HEAD}{text}esac\n"), 0o755))
}

fn shell_command(
    node: &KeepalivedNode,
    virtual_server: &Statement,
    check: &Statement,
    path: &Statement,
) -> Option<String> {
    let mut command: Vec<String> = read_command(path)?.iter().map(|word| quote(word)).collect();
    let facts = node.facts_about(path);
    if facts.is_missing || facts.needs_stand_in {
        let text =
            "it was not found, or it stops keepalived. The real server is taken out of service whenever it fails";
        path.add_finding(ImportVerdict::Changed("unread-script"), text);
    }
    if let Some(setting) = node.global_setting("enable_script_security") {
        setting.add_finding(ImportVerdict::Changed("virtual-servers"), "it does not apply to a `MISC_CHECK`");
    }

    let account = check.consume_last("user").map_or(&[][..], |user| &user.tokens[1..]);
    let [user, group] = select_account(node, virtual_server, account);
    if user != "root" || !group.is_empty() {
        let user =
            if user.is_empty() { "\"$(id -u keepalived_script 2>/dev/null || echo 0)\"".into() } else { quote(user) };
        let group = if group.is_empty() { format!("\"$(id -g {user})\"") } else { quote(group) };
        command.insert(0, format!("setpriv --reuid {user} --regid {group} --clear-groups"));
    }

    let Some(dynamic) = check.consume_last("misc_dynamic") else { return Some(format!("exec {}", command.join(" "))) };
    dynamic.add_finding(
        ImportVerdict::Changed("virtual-servers"),
        "exit codes above 1 pass, but do not change the weight",
    );
    Some(format!("{}; [ $? != 1 ]", command.join(" ")))
}
