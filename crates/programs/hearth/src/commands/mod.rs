//! Operator commands that the daemon carries out, such as move, clear, reload and stop.

mod options;
mod reload_service;

pub(crate) use options::{
    AlertCommand, AlertTestOptions, ClearOptions, ConfirmOffOptions, FenceOptions, MaintenanceOptions, MoveOptions,
    NodeStandbyOptions, ResourceCommand, StopOptions, WaitOptions,
};

use crate::connection::{Connection, RESPONSE_TIMEOUT, ReceiveOutcome, closed_error, print_reply, reply_error};
use crate::error::{CliError, Exit};
use crate::output::{ask_yes, write_stdout};
use hearth_api::{BalanceRequest, NodeView, Reply, Request, ResourceAction, RunState};
use hearth_display::status::directors::run_dir;
use hearth_display::{OutputStyle, sanitize};
use hearth_runtime::director::query_all;
use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

pub(crate) fn run_move(socket: &Path, options: MoveOptions) -> Result<Exit, CliError> {
    let MoveOptions { resource: name, node, from, to, back, wait } = options;
    if back {
        return run_command(socket, &Request::Failback { wait: !wait.no_wait }, reply_timeout(&wait));
    }

    let (from, to) = (from.filter(|node| !node.is_empty()), node.or(to));
    if from.as_ref().zip(to.as_ref()).is_some_and(|(from, to)| from.eq_ignore_ascii_case(to)) {
        let error = CliError::new(Exit::Usage, "--from and --to name the same node");
        return Err(error.help("name another target, or omit --to"));
    }
    run_command(socket, &Request::Move { name, from, to, wait: !wait.no_wait }, reply_timeout(&wait))
}

pub(crate) fn node_standby(socket: &Path, options: NodeStandbyOptions) -> Result<Exit, CliError> {
    let NodeStandbyOptions { node, force, wait } = options;
    run_command(socket, &Request::NodeStandby { node, on: true, force, wait: !wait.no_wait }, reply_timeout(&wait))
}

pub(crate) fn node_online(socket: &Path, node: Option<String>) -> Result<Exit, CliError> {
    run_command(socket, &Request::NodeStandby { node, on: false, force: false, wait: true }, RESPONSE_TIMEOUT)
}

pub(crate) fn run_resource_command(socket: &Path, command: ResourceCommand) -> Result<Exit, CliError> {
    let (action, options) = match command {
        ResourceCommand::Stop(options) => (ResourceAction::Stop, options),
        ResourceCommand::Start(options) => (ResourceAction::Start, options),
        ResourceCommand::Restart(options) => (ResourceAction::Restart, options),
        ResourceCommand::Reload { name } => return reload_service::run(socket, &name),
    };
    run_command(
        socket,
        &Request::Resource { action, name: options.name, wait: !options.wait.no_wait },
        reply_timeout(&options.wait),
    )
}

pub(crate) fn clear_failures(socket: &Path, resource: Option<String>) -> Result<Exit, CliError> {
    // Also restore the real servers that are excluded because they failed too often.
    if resource.as_ref().is_none_or(|name| ["ldirectord", "balance"].iter().any(|agent| name.starts_with(agent))) {
        drop(query_all(run_dir(socket), &BalanceRequest::Clear));
    }
    run_command(socket, &Request::Clear { resource }, RESPONSE_TIMEOUT)
}

pub(crate) fn reload_config(socket: &Path, force: bool) -> Result<Exit, CliError> {
    match send_command(socket, &Request::Reload { force }, RELOAD_TIMEOUT)? {
        // If the reload was refused for any reason other than missing quorum, the configuration has errors.
        reply @ Reply::Refused { quorum: false, .. } => {
            Err(CliError { exit: Exit::Configuration, ..reply_error(&reply) })
        }
        reply => print_reply(reply),
    }
}

pub(crate) fn set_maintenance(
    socket: &Path,
    options: &MaintenanceOptions,
    style: &OutputStyle,
) -> Result<Exit, CliError> {
    let now = jiff::ZonedDateTime::now().with_time_zone(style.zone.clone());
    let request = Request::Maintenance {
        on: options.switch.eq_ignore_ascii_case("on"),
        name: options.name.clone().filter(|name| !name.eq_ignore_ascii_case("all")),
        since: now.strftime("%a %b %e %H:%M %Z").to_string(),
        since_ms: u64::try_from(now.timestamp().as_millisecond()).unwrap_or(0),
    };
    run_command(socket, &request, Duration::from_secs(options.timeout))
}

pub(crate) fn stop_daemon(socket: &Path, options: &StopOptions) -> Result<Exit, CliError> {
    if !options.all && !options.force && std::io::stdin().is_terminal() {
        confirm_last_node(socket)?;
    }
    let request = if options.all { Request::StopAll } else { Request::Stop };
    run_command(socket, &request, Duration::from_secs(options.timeout))
}

/// Asks for confirmation if this node is running or starting a group, and no other node is in service and ready.
fn confirm_last_node(socket: &Path) -> Result<(), CliError> {
    let Ok(status) = crate::status::fetch_status(socket, RESPONSE_TIMEOUT) else { return Ok(()) };
    let can_serve = |node: &NodeView| {
        !node.local && node.online && !node.standby && !node.witness && status.is_node_ready(&node.name)
    };
    let running = status.groups.iter().find(|group| {
        matches!(group.state, RunState::Started | RunState::Starting) && group.node.as_ref() == Some(&status.local)
    });
    let Some(group) = running.filter(|_| !status.nodes.iter().any(can_serve)) else { return Ok(()) };

    write_stdout(&format!("No other node is ready to take over, so {} may stay down.\n", sanitize(group.label())))?;
    match crate::output::ask_confirmation("stop")? {
        true => Ok(()),
        false => {
            Err(CliError::new(Exit::Negative, "not confirmed: nothing was changed").help("to stop anyway, add --force"))
        }
    }
}

pub(crate) fn fence_node(socket: &Path, options: &FenceOptions) -> Result<Exit, CliError> {
    let request = match &options.words[..] {
        [argument, node] if argument == "test" => Request::FenceTest { node: node.clone() },
        [node] if node != "test" => Request::Fence { node: node.clone() },
        _ => {
            let error = CliError::new(Exit::Usage, "name one node");
            return Err(error.help("write: hearth fence NODE, or hearth fence test NODE"));
        }
    };
    run_command(socket, &request, Duration::from_secs(options.timeout))
}

pub(crate) fn alert_test(socket: &Path, options: &AlertTestOptions) -> Result<Exit, CliError> {
    run_command(socket, &Request::AlertTest, Duration::from_secs(options.timeout))
}

/// Fails if `node` is unknown or online, in which case the operator must not be asked to confirm that it is off.
fn require_offline_node(nodes: &[NodeView], node: &str) -> Result<(), CliError> {
    match nodes.iter().find(|view| view.name.eq_ignore_ascii_case(node)) {
        Some(found) if found.online => {
            let error = CliError::new(Exit::Error, format!("{node} is online, so it is not off"));
            Err(error.help("`hearth status` shows which node is offline"))
        }
        Some(_) => Ok(()),
        None => {
            let names = nodes.iter().map(|view| view.name.as_str()).collect::<Vec<_>>().join(", ");
            let error = CliError::new(Exit::Error, format!("unknown node {node}; the nodes are: {names}"));
            Err(error.help("if the node was removed from ha.cf and still blocks resources, add --yes"))
        }
    }
}

pub(crate) fn confirm_off(socket: &Path, options: &ConfirmOffOptions) -> Result<Exit, CliError> {
    let node = sanitize(&options.node);
    if !options.yes {
        // Do not prompt for a node that is unknown or online.
        if let Ok(status) = crate::status::fetch_status(socket, RESPONSE_TIMEOUT) {
            require_offline_node(&status.nodes, &node)?;
        }

        let text = format!(
            "Is {node} really powered off? Its groups will start on another node at once. If it is still running, \
             shared disks will be corrupted and two nodes will use the same addresses.\nType yes if you have checked \
             that it is off: "
        );
        if !ask_yes(&text)? {
            let error = CliError::new(Exit::Negative, "not confirmed: nothing was changed");
            return Err(error.help("in a script: hearth node confirm-off NODE --yes"));
        }
    }

    run_command(socket, &Request::ConfirmOff { node: options.node.clone() }, Duration::from_secs(options.timeout))
}

/// The time after which a command that is still running reports what it is waiting for.
const PROGRESS_NOTICE_DELAY: Duration = Duration::from_secs(3);

/// The time limit for a reload. It is long because reading the files may wait for a name server.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(60);

fn reply_timeout(options: &WaitOptions) -> Duration {
    if options.no_wait { RESPONSE_TIMEOUT } else { Duration::from_secs(options.timeout) }
}

/// Sends a command to the daemon, and prints its result.
pub(crate) fn run_command(socket: &Path, request: &Request, timeout: Duration) -> Result<Exit, CliError> {
    let exit = print_reply(send_command(socket, request, timeout)?)?;

    let waited_for_move = matches!(
        request,
        Request::Move { wait: true, .. } | Request::Failback { wait: true } | Request::NodeStandby { wait: true, .. }
    );
    if waited_for_move && let Ok(status) = crate::status::fetch_status(socket, RESPONSE_TIMEOUT) {
        // A group whose members are all running still counts as starting until its provider or load balancer sends it
        // clients.
        let starting = status.groups.iter().filter(|group| group.state == RunState::Starting);
        let unreachable =
            starting.filter(|group| status.group_members(group).all(|member| member.state == RunState::Started));
        for group in unreachable {
            write_stdout(&format!("{}. `hearth status` shows when clients can reach it.\n", sanitize(&group.reason)))?;
        }
    }
    Ok(exit)
}

/// Sends a command, and waits for the reply. Unlike the timeout of a query, the error for a timeout explains that the
/// command may still complete.
pub(crate) fn send_command(socket: &Path, request: &Request, timeout: Duration) -> Result<Reply, CliError> {
    let mut connection = Connection::open(socket, request)?;
    let mut received = connection.receive(Some(timeout.min(PROGRESS_NOTICE_DELAY)))?;
    if matches!(received, ReceiveOutcome::TimedOut) && timeout > PROGRESS_NOTICE_DELAY {
        if let Request::NodeRemove { node } = request {
            // Do not print the status summary here, because it would advise starting the removed node again.
            CliError::new(Exit::Success, format!("still waiting for {node} to shut down and leave the cluster"))
                .print("hearth");
        } else if let Ok(status) = crate::status::fetch_status(socket, RESPONSE_TIMEOUT) {
            CliError::new(Exit::Success, format!("still waiting: {}", status.summary)).print("hearth");
        }
        received = connection.receive(Some(timeout - PROGRESS_NOTICE_DELAY))?;
    }

    match received {
        ReceiveOutcome::Reply(reply) => Ok(reply),
        ReceiveOutcome::Closed => Err(closed_error(socket)),
        ReceiveOutcome::TimedOut => {
            let text = format!(
                "not finished within {} s; the command remains in effect and may still complete",
                timeout.as_secs()
            );
            Err(CliError::new(Exit::Error, text)
                .help("follow its progress with `hearth status` or `hearth timeline --follow`"))
        }
    }
}
