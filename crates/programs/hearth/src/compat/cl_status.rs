//! `cl_status`: Heartbeat's status command.

use super::heartbeat_status::{HeartbeatNode, resource_status};
use crate::error::{CliError, Exit};
use crate::status::fetch_status;
use hearth_api::Status;
use hearth_display::sanitize;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

/// The exit code for success, or for a positive answer.
const EXIT_OK: u8 = 0;
/// The exit code for a negative answer, or if no daemon is running.
const EXIT_NEGATIVE: u8 = 1;
/// The exit code for an invalid sub-command, argument or node.
const EXIT_BAD_PARAMETER: u8 = 11;
/// The exit code if the daemon does not respond in time.
const EXIT_TIMED_OUT: u8 = 12;
/// The exit code for an unknown link.
const EXIT_UNKNOWN_LINK: u8 = 13;
/// The time after which Heartbeat's own `cl_status` gives up.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) const CL_STATUS_HELP: &str = "\
usage: cl_status SUB-COMMAND [OPTIONS] [ARGUMENTS]

  hbstatus [-v]                 is the cluster running on this machine?
  listnodes [-p|-n] [-v]        names of all nodes; -p ping nodes only, -n others only
  nodestatus NODE               init, up, active, dead, ping
  nodetype NODE                 normal or ping
  nodeweight NODE               always 100
  nodesite NODE                 always empty
  listhblinks NODE [-v]         heartbeat links of a node
  hblinkstatus NODE LINK        up or dead
  clientstatus NODE CLIENT      always offline: Hearth has no clients of this kind
  rscstatus                     none, local, foreign, all, transition
  hbparameter -p NAME           the value of NAME in ha.cf

  -m  print human-readable sentences
Hearth emulates this Heartbeat tool; see also: hearth status
";

/// The options of all sub-commands. As with getopt(3), they may appear anywhere on the command line.
#[derive(Debug, Default)]
struct ClStatusOptions {
    human_readable: bool,
    verbose: bool,
    ping_only: bool,
    normal_only: bool,
    parameter: Option<String>,
    operands: Vec<String>,
}

/// The output and the exit code. `Ok` is printed to stdout, and `Err` to stderr.
type CommandResult = Result<(String, u8), (String, u8)>;

/// Runs `cl_status`, and returns the exit code.
pub(crate) fn run(socket: &Path, arguments: &[String]) -> u8 {
    let (out, err, code) = match run_subcommand(socket, arguments) {
        Ok((out, code)) => (out, String::new(), code),
        Err((err, code)) => (String::new(), err, code),
    };
    if !err.is_empty() {
        eprint!("{err}");
    }

    match crate::output::write_stdout(&out) {
        Ok(_) => code,
        Err(error) => {
            error.print("cl_status");
            EXIT_NEGATIVE
        }
    }
}

fn run_subcommand(socket: &Path, arguments: &[String]) -> CommandResult {
    let Some((command, args)) = arguments.split_first() else { return Ok((CL_STATUS_HELP.to_owned(), EXIT_OK)) };
    if matches!(command.as_str(), "-h" | "--help") {
        return Ok((CL_STATUS_HELP.to_owned(), EXIT_OK));
    }

    let commands = ["hbstatus", "listnodes", "nodestatus", "nodetype", "nodeweight", "nodesite", "listhblinks"];
    let more_commands = ["hblinkstatus", "clientstatus", "rscstatus", "hbparameter"];
    if !commands.contains(&command.as_str()) && !more_commands.contains(&command.as_str()) {
        return Err((
            format!("{} is not a valid cl_status sub-command; `cl_status -h` lists them\n", sanitize(command)),
            EXIT_BAD_PARAMETER,
        ));
    }

    let options = parse_options(args)?;
    let status = fetch_status(socket, STATUS_TIMEOUT);
    if command == "hbstatus" {
        return hbstatus(&options, status);
    }

    let status = status.map_err(|error| signon_error(&error))?;
    match command.as_str() {
        "listnodes" => Ok((list_nodes(&options, &status), EXIT_OK)),
        "rscstatus" => {
            let held = resource_status(&status);
            Ok((format_output(&options, held, || format!("This node is holding {held} resources.")), EXIT_OK))
        }
        "hbparameter" => query_parameter(&options, &status),
        command => query_node(command, &options, &status),
    }
}

fn parse_options(arguments: &[String]) -> Result<ClStatusOptions, (String, u8)> {
    let mut options = ClStatusOptions::default();
    let mut args = arguments.iter();
    while let Some(argument) = args.next() {
        let Some(flags) = argument.strip_prefix('-').filter(|flags| !flags.is_empty()) else {
            options.operands.push(argument.clone());
            continue;
        };
        for (index, flag) in flags.char_indices() {
            match flag {
                'm' => options.human_readable = true,
                'v' => options.verbose = true,
                'n' => options.normal_only = true,
                'p' if flags[index + 1..].is_empty() => {
                    // `listnodes` takes a bare -p, and `hbparameter` takes -p NAME. Both are recorded, and each
                    // sub-command uses its own.
                    options.ping_only = true;
                    options.parameter = args.clone().next().cloned();
                }
                'p' => {
                    options.parameter = Some(flags[index + 1..].to_owned());
                    break;
                }
                other => {
                    return Err((
                        format!("cl_status: unknown option -{}\n", sanitize(&other.to_string())),
                        EXIT_BAD_PARAMETER,
                    ));
                }
            }
        }
    }
    Ok(options)
}

fn format_output(options: &ClStatusOptions, bare: &str, sentence: impl FnOnce() -> String) -> String {
    if options.human_readable { format!("{}\n", sanitize(&sentence())) } else { format!("{}\n", sanitize(bare)) }
}

fn hbstatus(options: &ClStatusOptions, status: Result<Status, CliError>) -> CommandResult {
    let status = match status {
        Ok(status) => status,
        Err(error) => {
            let detail = if options.verbose { format!("({})\n", sanitize(&error.text)) } else { String::new() };
            // A daemon that refuses this user or does not respond in time must not be reported as stopped.
            let (message, code) = match error.exit {
                _ if error.is_timeout => {
                    return Err((format!("cl_status: {}\n", sanitize(&error.text)), EXIT_TIMED_OUT));
                }
                Exit::NoDaemon => ("Heartbeat is stopped on this machine.", EXIT_NEGATIVE),
                _ => ("Heartbeat is apparently running on this machine, but refuses my connection", EXIT_OK),
            };
            return Ok((format!("{message}\n{detail}"), code));
        }
    };

    if !options.verbose {
        return Ok(("Heartbeat is running on this machine.\n".to_owned(), EXIT_OK));
    }

    let mut text = if options.human_readable {
        format!("Heartbeat version {} (Hearth)\nResources controlled by \"haresources\"\n", sanitize(&status.version))
    } else {
        format!("version:\t{} (Hearth)\nmanaged by:\t\"haresources\"\n", sanitize(&status.version))
    };
    text.push_str(&list_nodes(
        &ClStatusOptions { verbose: true, human_readable: options.human_readable, ..ClStatusOptions::default() },
        &status,
    ));
    Ok((text, EXIT_OK))
}

fn list_nodes(options: &ClStatusOptions, status: &Status) -> String {
    let mut text = String::new();
    if options.human_readable {
        text.push_str("The nodes are as follow:\n");
    }

    let (ping, normal) = if options.ping_only && options.normal_only {
        (false, false)
    } else {
        (options.ping_only, options.normal_only)
    };
    for node in HeartbeatNode::all(status) {
        let is_ping = node.node_type() == "ping";
        if (ping && !is_ping) || (normal && is_ping) {
            continue;
        }
        if options.verbose {
            let _ = writeln!(text, "\n{}\t{}\t(nodetype: {})", sanitize(node.name()), node.state(), node.node_type());
            text.push_str(&list_links(
                node,
                &ClStatusOptions {
                    verbose: true,
                    human_readable: options.human_readable,
                    ..ClStatusOptions::default()
                },
            ));
        } else {
            let _ = writeln!(text, "{}", sanitize(node.name()));
        }
    }
    text
}

fn list_links(node: HeartbeatNode<'_>, options: &ClStatusOptions) -> String {
    let mut text = String::new();
    if options.human_readable {
        text.push_str("\tthis node has the following heartbeat links:\n");
    }
    for (name, state) in node.links() {
        let _ = if options.verbose {
            writeln!(text, "\t{}\t{state}", sanitize(name))
        } else {
            writeln!(text, "\t{}", sanitize(name))
        };
    }
    text
}

/// Runs a sub-command that queries one node.
fn query_node(command: &str, options: &ClStatusOptions, status: &Status) -> CommandResult {
    let needed = if matches!(command, "hblinkstatus" | "clientstatus") { 2 } else { 1 };
    if options.operands.len() < needed {
        return Err((
            format!("Not enough parameters: `cl_status -h` shows what {command} takes\n"),
            EXIT_BAD_PARAMETER,
        ));
    }

    let name = options.operands[0].as_str();
    let Some(node) = HeartbeatNode::find(status, name) else {
        let code =
            if matches!(command, "listhblinks" | "hblinkstatus") { EXIT_UNKNOWN_LINK } else { EXIT_BAD_PARAMETER };
        return Err((format!("Error. May be due to incorrect node name: unknown node {}\n", sanitize(name)), code));
    };

    Ok(match command {
        "nodestatus" => {
            let state = node.state();
            let code = if matches!(state, "active" | "up" | "ping") { EXIT_OK } else { EXIT_NEGATIVE };
            (format_output(options, state, || format!("The cluster node {name} is {state}")), code)
        }
        "nodetype" => (
            format_output(options, node.node_type(), || format!("The node {name}'s type: {}", node.node_type())),
            EXIT_OK,
        ),
        "nodeweight" => {
            (format_output(options, "100", || format!("The weight of the cluster node {name} is 100")), EXIT_OK)
        }
        "nodesite" => (format_output(options, "", || format!("The site of the cluster node {name} is ")), EXIT_OK),
        "listhblinks" => (list_links(node, options), EXIT_OK),
        "clientstatus" => ("offline\n".to_owned(), EXIT_NEGATIVE),
        _ => {
            let link = options.operands[1].as_str();
            let Some((_, state)) = node.links().into_iter().find(|(link_name, _)| *link_name == link) else {
                return Err((
                    format!("Cannot get heartbeat link status: {} has no link {}\n", sanitize(name), sanitize(link)),
                    EXIT_UNKNOWN_LINK,
                ));
            };
            let sentence = || format!("The node {name}'s heartbeat link {link} is {state}");
            (format_output(options, state, sentence), if state == "up" { EXIT_OK } else { EXIT_NEGATIVE })
        }
    })
}

/// Runs `hbparameter`, which prints the value of a directive in ha.cf. As in Heartbeat, the last line wins.
fn query_parameter(options: &ClStatusOptions, status: &Status) -> CommandResult {
    let Some(name) = options.parameter.as_deref().or(options.operands.first().map(String::as_str)) else {
        return Err(("parameter name required\n".to_owned(), EXIT_BAD_PARAMETER));
    };

    let directory = std::env::var("HA_DIR").unwrap_or_else(|_| "/etc/ha.d".to_owned());
    let value = match name {
        "hbversion" => Some(status.version.clone()),
        _ => {
            let file = Path::new(&directory).join("ha.cf");
            let decode = |bytes: Vec<u8>| hearth_runtime::files::decode_text(&bytes).map_err(std::io::Error::other);
            let text = std::fs::read(&file).and_then(decode).map_err(|error| {
                (
                    format!("Cannot get parameter {}'s value: {}: {error}\n", sanitize(name), file.display()),
                    EXIT_NEGATIVE,
                )
            })?;
            find_directive(&text, name)
        }
    };

    let Some(value) = value else {
        return Err((
            format!("Cannot get parameter {}'s value: {directory}/ha.cf does not set it\n", sanitize(name)),
            EXIT_NEGATIVE,
        ));
    };
    Ok((format_output(options, &value, || format!("Heartbeat parameter {name}'s value: {value}")), EXIT_OK))
}

fn find_directive(text: &str, name: &str) -> Option<String> {
    let mut found = None;
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or("").trim();
        if let Some((keyword, value)) = line.split_once(char::is_whitespace)
            && keyword == name
        {
            found = Some(value.trim().to_owned());
        }
    }
    found
}

fn signon_error(error: &CliError) -> (String, u8) {
    let code = if error.is_timeout { EXIT_TIMED_OUT } else { EXIT_NEGATIVE };
    let reason = sanitize(&error.text);
    (format!("cl_status: ERROR: Cannot signon with heartbeat\ncl_status: ERROR: REASON: {reason}\n"), code)
}

#[cfg(test)]
mod tests {
    use super::find_directive;

    #[test]
    fn the_last_directive_in_ha_cf_wins_and_comments_are_ignored() {
        let text = "keepalive 2 # seconds\r\n#keepalive 9\n\tkeepalive\t500ms\nkeepalives 3\n";
        assert_eq!(find_directive(text, "keepalive").as_deref(), Some("500ms"));
        assert_eq!(find_directive(text, "deadtime"), None);
    }
}
