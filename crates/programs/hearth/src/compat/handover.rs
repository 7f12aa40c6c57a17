//! `hb_standby` and `hb_takeover`: send the command, and do not wait for the move to finish.

use crate::connection::{RESPONSE_TIMEOUT, query, reply_error};
use crate::error::CliError;
use crate::output::write_stdout;
use hearth_api::{GroupSelector, Reply, Request};
use std::path::Path;

pub(super) const STANDBY_HELP: &str = "\
usage: hb_standby [all|foreign|local|failback]

  all        all groups on this node (default)
  local      groups that prefer this node
  foreign    groups that prefer another node
  failback   the same as foreign

This command does not wait for the move; `hearth move` waits and reports the result.
Hearth emulates this Heartbeat tool; see also: hearth move --help
";

pub(super) const TAKEOVER_HELP: &str = "\
usage: hb_takeover [all|foreign|local|failback]

  all        all groups on other nodes (default)
  local      groups that prefer this node
  foreign    groups that prefer another node
  failback   the same as local

This command does not wait for the move; `hearth move` waits and reports the result.
Hearth emulates this Heartbeat tool; see also: hearth move --help
";

/// Runs `hb_standby [all|foreign|local|failback]`, and returns the exit code.
pub(crate) fn run_hb_standby(socket: &Path, arguments: &[String]) -> u8 {
    send_handover_request("hb_standby", STANDBY_HELP, socket, arguments, |scope, which| {
        (format!("Going standby [{scope}].\n"), Request::Standby { which, wait: false })
    })
}

/// Runs `hb_takeover [all|foreign|local|failback]`, and returns the exit code. The scope is relative to this node.
pub(crate) fn run_hb_takeover(socket: &Path, arguments: &[String]) -> u8 {
    send_handover_request("hb_takeover", TAKEOVER_HELP, socket, arguments, |scope, which| {
        // `failback` takes over the groups that prefer this node. Heartbeat's tool took all groups, by an oversight
        // (docs/reference/cli.md).
        let which = if scope == "failback" { GroupSelector::Local } else { which };
        (String::new(), Request::Takeover { which: invert_for_takeover(which), wait: false })
    })
}

/// Swaps `local` and `foreign`. The operator means them relative to this node, but a takeover request interprets them
/// relative to the node that gives up the groups.
fn invert_for_takeover(selector: GroupSelector) -> GroupSelector {
    match selector {
        GroupSelector::Local => GroupSelector::Foreign,
        GroupSelector::Foreign => GroupSelector::Local,
        other => other,
    }
}

fn send_handover_request(
    program: &str,
    help: &str,
    socket: &Path,
    arguments: &[String],
    build_request: impl Fn(&str, GroupSelector) -> (String, Request),
) -> u8 {
    let (scope, which) = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] | ["all"] => ("all", GroupSelector::All),
        ["local"] => ("local", GroupSelector::Local),
        ["foreign"] => ("foreign", GroupSelector::Foreign),
        ["failback"] => ("failback", GroupSelector::Foreign),
        ["-h" | "--help"] => return write_stdout(help).map_or_else(|error| report_failure(program, &error), |_| 0),
        _ => {
            eprintln!("usage: {program} [all|foreign|local|failback]");
            return 1;
        }
    };

    let (message, request) = build_request(scope, which);
    let result = write_stdout(&message).and_then(|_| match query(socket, &request, RESPONSE_TIMEOUT)? {
        Reply::Done { .. } => Ok(()),
        other => Err(reply_error(&other)),
    });
    match result {
        Ok(()) => 0,
        Err(error) => report_failure(program, &error),
    }
}

fn report_failure(program: &str, error: &CliError) -> u8 {
    error.print(program);
    1
}
