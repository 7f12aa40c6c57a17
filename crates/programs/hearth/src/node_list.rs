//! `hearth node add` and `hearth node remove`. Both first show how failover will change.

use crate::agents::configured::agent_config_dir;
use crate::commands::send_command;
use crate::connection::{RESPONSE_TIMEOUT, print_reply, query};
use crate::error::{CliError, Exit};
use crate::output::{ask_confirmation, format_section, write_stdout};
use crate::plan::compare_failover;
use crate::setup::join;
use clap::Args;
use hearth_api::{Reply, Request};
use hearth_config::{Config, NodeListChange, Sources};
use hearth_display::sanitize;
use hearth_runtime::files;
use hearth_types::NodeName;
use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

#[derive(Debug, Args)]
pub(crate) struct NodeAddOptions {
    /// Name of the new node, as `uname -n` prints it there
    pub(crate) node: String,
    /// Address of the new node, for each interface that has ucast lines in ha.cf
    #[arg(long, value_name = "INTERFACE=ADDRESS")]
    pub(crate) ucast: Vec<String>,
    /// Also copy the configuration and the key to this host using ssh, and start hearthd there
    #[arg(long, value_name = "HOST")]
    pub(crate) ssh: Option<String>,
    /// Replace an existing configuration on that host; the old files are kept in /etc/ha.d/old-TIME
    #[arg(long, requires = "ssh")]
    pub(crate) replace: bool,
    /// Do not ask for confirmation, even if the change reduces the cluster's protection against failures
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct NodeRemoveOptions {
    /// The node
    pub(crate) node: String,
    /// Do not ask for confirmation, even if the change reduces the cluster's protection against failures
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

pub(crate) fn add_node(socket: &Path, options: &NodeAddOptions) -> Result<Exit, CliError> {
    let mut ucast = Vec::new();
    for argument in &options.ucast {
        let Some((interface, address)) = argument.split_once('=') else {
            let error = CliError::new(Exit::Usage, format!("`{}` is not INTERFACE=ADDRESS", sanitize(argument)));
            return Err(error.help("write: --ucast eth0=192.0.2.3"));
        };
        ucast.push((interface.to_owned(), address.to_owned()));
    }

    // The daemon refuses an address that cannot be parsed.
    let addresses = ucast.iter().filter_map(|(interface, address)| Some((interface.clone(), address.parse().ok()?)));
    let change = NodeListChange::Add { node: NodeName::new(&options.node), ucast: addresses.collect() };
    let mirrored = mirrored_ha_cf(socket, &change);
    let remote_change = mirrored.as_ref().map_or(&change, |(change, _)| change);
    let new_node =
        options.ssh.as_deref().map(|host| join::check_new_node(host, remote_change, options.replace)).transpose()?;
    confirm_change(socket, &change, options.yes)?;

    let request = Request::NodeAdd { node: options.node.clone(), ucast };
    let mut reply = send_command(socket, &request, Duration::from_secs(options.timeout))?;
    match (&mut reply, &mirrored) {
        // The notes list manual steps that `--ssh` performs automatically.
        (Reply::Done { notes, .. }, _) if new_node.is_some() => notes.clear(),
        (Reply::Done { notes, .. }, Some((NodeListChange::Add { node, ucast }, _))) => {
            let addresses: Vec<String> = ucast.iter().map(|(name, address)| format!("{address} on {name}")).collect();
            let note = format!(
                "in the ha.cf of {node}, the `ucast` lines must name this node ({}) instead of {node}",
                addresses.join(", ")
            );
            notes.insert(notes.len().min(1), note);
        }
        _ => {}
    }

    let exit = print_reply(reply)?;
    if let Some(new_node) = new_node.filter(|_| exit == Exit::Success) {
        join::install_and_start(&new_node, mirrored.as_ref().map(|(_, text)| text.as_str()))?;
    }
    Ok(exit)
}

/// Returns the change as it applies to the new node, and the ha.cf of that node. Returns `None` if the new node can use
/// the local file, because the `ucast` lines name this node too.
fn mirrored_ha_cf(socket: &Path, change: &NodeListChange) -> Option<(NodeListChange, String)> {
    let (config, sources) = running_config(socket)?;
    let environment = files::LocalEnvironment::new(Path::new(&sources.directory));
    let ha_cf = sources.ha_cf?;
    let mirrored = change.for_new_node(&ha_cf, &config, &environment);
    // If the node is already listed, the command is being repeated, and its lines are made again.
    let NodeListChange::Add { node, ucast } = change else { return None };
    let removal = NodeListChange::Remove { node: node.clone(), addresses: ucast.iter().map(|line| line.1).collect() };
    let text = mirrored.apply_to_ha_cf(&removal.apply_to_ha_cf(&ha_cf).ok()?).ok()?;
    (mirrored != *change).then_some((mirrored, text))
}

pub(crate) fn remove_node(socket: &Path, options: &NodeRemoveOptions) -> Result<Exit, CliError> {
    let change = NodeListChange::Remove { node: NodeName::new(&options.node), addresses: Vec::new() };
    confirm_change(socket, &change, options.yes)?;

    let request = Request::NodeRemove { node: options.node.clone() };
    print_reply(send_command(socket, &request, Duration::from_secs(options.timeout))?)
}

/// Prints how the new node list will change failover. If the protection gets weaker and stdin is a terminal, asks for
/// confirmation.
fn confirm_change(socket: &Path, change: &NodeListChange, yes: bool) -> Result<(), CliError> {
    let Some((old, _)) = running_config(socket) else { return Ok(()) };
    let mut new = old.clone();
    new.cluster.nodes = change.applied_to(&old.cluster.nodes);
    if new.cluster.nodes == old.cluster.nodes
        || hearth_config::node_list_refusal(&old.cluster.nodes, &new.cluster.nodes).is_some()
    {
        return Ok(());
    }

    // Unless ha.cf sets it, `unfenced_takeover` is on in a pair without a fence device or a disk tiebreaker.
    let cluster = &mut new.cluster;
    if cluster.unfenced_takeover.is_none() {
        cluster.permits.unfenced =
            cluster.nodes.len() <= 2 && !cluster.fencing.is_configured() && cluster.tiebreaker_disk.is_none();
    }
    cluster.permits.without_majority &= cluster.nodes.len() > 2;

    let failover = compare_failover(&old, &new);
    write_stdout(&format_section("failover", &failover.lines))?;
    if failover.is_weaker && !yes && std::io::stdin().is_terminal() && !ask_confirmation("apply")? {
        return Err(CliError::new(Exit::Negative, "not confirmed: nothing was changed"));
    }
    Ok(())
}

/// Returns the configuration that the local daemon is running, and its files. `None` if this user may not read it.
fn running_config(socket: &Path) -> Option<(Config, Sources)> {
    let directory = &agent_config_dir().unwrap_or_else(|| crate::apply::DEFAULT_CONFIG_DIR.into());
    let mut sources: Sources = files::read_sources(directory).ok().filter(|sources| sources.ha_cf.is_some())?;
    if let Ok(Reply::Status { status }) = query(socket, &Request::Status, RESPONSE_TIMEOUT) {
        sources.nodeinfo = Some(status.local);
    }
    Some((hearth_config::parse(&sources, &files::LocalEnvironment::new(directory)).config?, sources))
}
