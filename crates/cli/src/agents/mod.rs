//! What agents call to speak with the cluster: Pacemaker's programs, by their names. `hearthd` keeps a folder of links to this
//! program, and shows it to agents alone; what DRBD and dlm call lies there, too. Words and exit codes are Pacemaker's; docs/cli.md says what is left out.

mod attribute;
pub(crate) mod configured;
mod dlm;
mod drbd;
mod node;
pub(crate) mod options;
mod resource;

use crate::connection::{PATIENCE, ask, misplaced};
use crate::trouble::{Exit, Trouble};
use hearth_control::{AttributeOf, NodeView, Reply, Request, Status};
use options::Given;
use std::path::Path;
use std::time::Duration;

/// Pacemaker's exit codes.
const FAILED: u8 = 1;
const USAGE: u8 = 64;
const DISCONNECTED: u8 = 102;
pub(crate) const NO_SUCH: u8 = 105;

/// What is printed, or what is said of it on stderr and the exit code.
pub(crate) type Answer = Result<String, (String, u8)>;

/// Answers as the program of that name; none: there is no such one, or these arguments are for people.
pub(crate) fn run(program: &str, socket: &Path, arguments: &[String]) -> Option<u8> {
    let answer = match program {
        "crm_attribute" => attribute::crm_attribute(socket, arguments),
        "crm_master" => attribute::crm_master(socket, arguments),
        "attrd_updater" => attribute::attrd_updater(socket, arguments),
        "crm_node" => node::run(socket, arguments)?,
        "crm_resource" => resource::run(socket, arguments)?,
        "crm_failcount" => resource::crm_failcount(socket, arguments)?,
        "cibadmin" => crate::old::cibadmin::run(socket, arguments)?,
        "pacemakerd" => pacemakerd(arguments),
        "dlm-fence" => dlm::fence(socket),
        "drbd-fence-peer" => drbd::fence_peer(socket),
        "drbd-unfence-peer" => drbd::unfence_peer(socket),
        _ => return None,
    };
    let (text, code) = match answer {
        Ok(text) => (text, 0),
        Err((why, code)) => {
            eprintln!("{program}: {}", crate::page::clean_lines(&why));
            return Some(code);
        }
    };
    // What an agent reads is the value as it was given.
    Some(if crate::page::write_unmasked(&text).is_ok() { code } else { FAILED })
}

/// Prints the version of Pacemaker whose interface agents get. Their libraries only call `crm_node -n` for the node's name if this
/// answers, and otherwise use the host name.
fn pacemakerd(arguments: &[String]) -> Answer {
    match arguments {
        [option] if option == "-$" || option == "--version" => {
            Ok(format!("Pacemaker 2.1.5 (emulated by Hearth {})\n", env!("CARGO_PKG_VERSION")))
        }
        _ => Err(usage("this cluster is run by Hearth, so only --version is supported".to_owned())),
    }
}

pub(crate) fn usage(why: String) -> (String, u8) {
    (why, USAGE)
}

fn lost(trouble: &Trouble) -> (String, u8) {
    let code = if trouble.exit == Exit::NoDaemon { DISCONNECTED } else { FAILED };
    (trouble.text.clone(), code)
}

pub(crate) fn status(socket: &Path) -> Result<Status, (String, u8)> {
    crate::status::fetch(socket, PATIENCE).map_err(|trouble| lost(&trouble))
}

fn set(socket: &Path, of: AttributeOf, name: &str, value: Option<&str>, delay: Duration) -> Result<(), (String, u8)> {
    let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
    let request = Request::Attribute { of, name: name.to_owned(), value: value.map(str::to_owned), delay_ms };
    match ask(socket, &request, PATIENCE).map_err(|trouble| lost(&trouble))? {
        Reply::Done { .. } => Ok(()),
        Reply::Refused { reason, .. } => Err((reason, NO_SUCH)),
        other => Err(lost(&misplaced(&other))),
    }
}

/// The name of this node: agents are told, anybody else must ask.
fn local(socket: &Path) -> Result<String, (String, u8)> {
    match std::env::var(hearth_types::meta_variable("on_node")) {
        Ok(node) if !node.is_empty() => Ok(node),
        _ => status(socket).map(|status| status.local),
    }
}

/// Returns the node that `--node` names, or the local node. Agents also pass the host name, which may differ from the node's name.
fn node_option(status: &Status, given: &Given) -> Result<String, (String, u8)> {
    let Some(name) = given.value("node") else { return Ok(status.local.clone()) };
    let is_host_name = || nix::unistd::gethostname().is_ok_and(|host| host.eq_ignore_ascii_case(name));
    match node_named(status, name) {
        Some(node) => Ok(node.name.clone()),
        None if matches!(name, "" | "auto" | "localhost") || is_host_name() => Ok(status.local.clone()),
        None => Err((format!("{name} is not a node of this cluster; `crm_node -l` lists the nodes"), NO_SUCH)),
    }
}

/// Returns the node that DRBD or corosync calls `name`. Case is ignored, and one of the two names may lack the domain.
fn node_named<'a>(status: &'a Status, name: &str) -> Option<&'a NodeView> {
    let is_host_of = |host: &str, full: &str| full.split('.').next().is_some_and(|it| it.eq_ignore_ascii_case(host));
    let exact = status.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name));
    let mut similar = status.nodes.iter().filter(|node| is_host_of(&node.name, name) || is_host_of(name, &node.name));
    exact.or_else(|| similar.next().filter(|_| similar.next().is_none()))
}

/// By which number Pacemaker would know a node.
pub(crate) fn number(status: &Status, node: &str) -> usize {
    status.nodes.iter().position(|known| known.name.eq_ignore_ascii_case(node)).map_or(0, |at| at + 1)
}
