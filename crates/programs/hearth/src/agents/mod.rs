//! Emulates the Pacemaker tools that resource agents call to talk to the cluster. `hearthd` keeps a directory of links
//! to this program, which is visible only to agents. The handlers that DRBD and dlm call are in the same directory.
//! Options, output and exit codes follow Pacemaker; docs/reference/cli.md lists what is omitted.

mod attribute;
pub(crate) mod configured;
mod dlm;
mod drbd;
mod node;
pub(crate) mod options;
mod resource;

use crate::connection::{RESPONSE_TIMEOUT, query, reply_error};
use crate::error::{CliError, Exit};
use hearth_api::{AttributeScope, NodeView, Reply, Request, Status};
use options::ParsedOptions;
use std::path::Path;
use std::time::Duration;

/// Pacemaker's exit codes.
const EXIT_FAILED: u8 = 1;
const EXIT_USAGE: u8 = 64;
const EXIT_DISCONNECTED: u8 = 102;
pub(crate) const EXIT_NO_SUCH_OBJECT: u8 = 105;

/// The failure of an emulated tool.
#[derive(Debug)]
pub(crate) struct ToolError {
    /// The text for stderr.
    message: String,
    exit_code: u8,
}

impl ToolError {
    pub(crate) fn new(message: String, exit_code: u8) -> ToolError {
        ToolError { message, exit_code }
    }
}

/// The result of an emulated tool: the text for stdout, or an error.
pub(crate) type ToolResult = Result<String, ToolError>;

/// Runs the emulated tool `program`. Returns `None` if there is no such tool, or if the
/// arguments are those of an operator rather than an agent.
pub(crate) fn run(program: &str, socket: &Path, arguments: &[String]) -> Option<ToolResult> {
    Some(match program {
        "crm_attribute" => attribute::crm_attribute(socket, arguments),
        "crm_master" => attribute::crm_master(socket, arguments),
        "attrd_updater" => attribute::attrd_updater(socket, arguments),
        "crm_node" => node::run(socket, arguments)?,
        "crm_resource" => resource::run(socket, arguments)?,
        "crm_failcount" => resource::crm_failcount(socket, arguments)?,
        "pacemakerd" => run_pacemakerd(arguments),
        "dlm-fence" => dlm::run_fence_handler(socket),
        "drbd-fence-peer" => drbd::fence_peer(socket),
        "drbd-unfence-peer" => drbd::unfence_peer(socket),
        _ => return None,
    })
}

/// Prints the result of the emulated tool `program`, and returns its exit code.
pub(crate) fn print_result(program: &str, result: ToolResult) -> u8 {
    match result {
        // Do not mask secrets: an agent must read a value exactly as it was set.
        Ok(text) => crate::output::write_unmasked(&text).map_or(EXIT_FAILED, |_| 0),
        Err(error) => {
            eprintln!("{program}: {}", hearth_display::sanitize_lines(&error.message));
            error.exit_code
        }
    }
}

/// Prints the version of Pacemaker whose interface Hearth offers to agents. Their libraries call `crm_node -n` for the
/// node's name only if this command succeeds, and otherwise use the host name.
fn run_pacemakerd(arguments: &[String]) -> ToolResult {
    match arguments {
        [option] if option == "-$" || option == "--version" => {
            Ok(format!("Pacemaker 2.1.5 (emulated by Hearth {})\n", env!("CARGO_PKG_VERSION")))
        }
        _ => Err(usage_error("this cluster is run by Hearth, so only --version is supported".to_owned())),
    }
}

pub(crate) fn usage_error(reason: String) -> ToolError {
    ToolError::new(reason, EXIT_USAGE)
}

fn to_tool_error(error: &CliError) -> ToolError {
    let code = if error.exit == Exit::NoDaemon { EXIT_DISCONNECTED } else { EXIT_FAILED };
    ToolError::new(error.text.clone(), code)
}

pub(crate) fn fetch_status(socket: &Path) -> Result<Status, ToolError> {
    crate::status::fetch_status(socket, RESPONSE_TIMEOUT).map_err(|error| to_tool_error(&error))
}

fn set_attribute(
    socket: &Path,
    scope: AttributeScope,
    name: &str,
    value: Option<&str>,
    delay: Duration,
) -> Result<(), ToolError> {
    let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
    let request = Request::Attribute { of: scope, name: name.to_owned(), value: value.map(str::to_owned), delay_ms };
    match query(socket, &request, RESPONSE_TIMEOUT).map_err(|error| to_tool_error(&error))? {
        Reply::Done { .. } => Ok(()),
        Reply::Refused { reason, .. } => Err(ToolError::new(reason, EXIT_NO_SUCH_OBJECT)),
        other => Err(to_tool_error(&reply_error(&other))),
    }
}

/// Returns the name of this node. An agent receives the name in its environment; for other callers, the daemon is
/// queried.
fn local_node_name(socket: &Path) -> Result<String, ToolError> {
    match std::env::var(hearth_types::meta_variable("on_node")) {
        Ok(node) if !node.is_empty() => Ok(node),
        _ => fetch_status(socket).map(|status| status.local),
    }
}

/// Returns the node that `--node` names, or the local node. Agents also pass the host name, which may differ from the node's name.
fn node_option(status: &Status, options: &ParsedOptions) -> Result<String, ToolError> {
    let Some(name) = options.value("node") else { return Ok(status.local.clone()) };
    let is_host_name = || nix::unistd::gethostname().is_ok_and(|host| host.eq_ignore_ascii_case(name));
    match find_node_by_name(status, name) {
        Some(node) => Ok(node.name.clone()),
        None if matches!(name, "" | "auto" | "localhost") || is_host_name() => Ok(status.local.clone()),
        None => Err(ToolError::new(
            format!("{name} is not a node of this cluster; `crm_node -l` lists the nodes"),
            EXIT_NO_SUCH_OBJECT,
        )),
    }
}

/// Returns the node that DRBD or corosync calls `name`. Case is ignored, and one of the two names may lack the domain.
fn find_node_by_name<'a>(status: &'a Status, name: &str) -> Option<&'a NodeView> {
    let is_host_of = |host: &str, full: &str| {
        full.split('.').next().is_some_and(|first_label| first_label.eq_ignore_ascii_case(host))
    };
    let exact = status.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name));
    let mut similar = status.nodes.iter().filter(|node| is_host_of(&node.name, name) || is_host_of(name, &node.name));
    exact.or_else(|| similar.next().filter(|_| similar.next().is_none()))
}

/// Returns the id that Pacemaker would give a node: its position in the node list, counted from 1. Returns 0 for an
/// unknown node.
pub(crate) fn node_id(status: &Status, node: &str) -> usize {
    status.nodes.iter().position(|view| view.name.eq_ignore_ascii_case(node)).map_or(0, |index| index + 1)
}
