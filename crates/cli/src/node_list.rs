//! `hearth node add` and `hearth node remove`. Both first show how failover will change.

use crate::apply::with_history_entry;
use crate::args::{NodeAddOptions, NodeRemoveOptions};
use crate::check::forecast;
use crate::commands::send_command;
use crate::connection::{RESPONSE_TIMEOUT, print_reply, query};
use crate::error::{CliError, Exit};
use crate::output::{ask_confirmation, section, write_stdout};
use crate::setup::join;
use hearth_config::{Config, NodeListChange, Sources};
use hearth_control::{Reply, Request};
use hearth_display::sanitize;
use hearth_runtime::files;
use hearth_types::NodeName;
use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

/// The maximum number of groups that a warning names.
const MAX_NAMED_GROUPS: usize = 5;
/// The maximum number of voters (R-LEDGER-2).
const MAX_VOTERS: usize = 7;

pub(crate) fn add(socket: &Path, options: &NodeAddOptions) -> Result<Exit, CliError> {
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
    let new_node =
        options.ssh.as_deref().map(|host| join::check_new_node(host, &change, options.replace)).transpose()?;
    confirm_change(socket, &change, options.yes)?;

    let request = Request::NodeAdd { node: options.node.clone(), ucast };
    let mut reply = with_history_entry(socket, "hearth node add", || {
        send_command(socket, &request, Duration::from_secs(options.timeout))
    })?;
    // The notes list manual steps that `--ssh` performs automatically.
    if let (Reply::Done { notes, .. }, true) = (&mut reply, new_node.is_some()) {
        notes.clear();
    }

    let exit = print_reply(reply)?;
    if let Some(new_node) = new_node.filter(|_| exit == Exit::Success) {
        join::install_and_start(&new_node)?;
    }
    Ok(exit)
}

pub(crate) fn remove(socket: &Path, options: &NodeRemoveOptions) -> Result<Exit, CliError> {
    let change = NodeListChange::Remove { node: NodeName::new(&options.node), addresses: Vec::new() };
    confirm_change(socket, &change, options.yes)?;

    let request = Request::NodeRemove { node: options.node.clone() };
    let send_request = || send_command(socket, &request, Duration::from_secs(options.timeout));
    print_reply(with_history_entry(socket, "hearth node remove", send_request)?)
}

/// Prints how failover will change. On a terminal, asks for confirmation if it gets weaker.
fn confirm_change(socket: &Path, change: &NodeListChange, yes: bool) -> Result<(), CliError> {
    let Some(old) = running_config(socket) else { return Ok(()) };
    let mut new = old.clone();
    new.cluster.nodes = change.applied_to(&old.cluster.nodes);
    if new.cluster.nodes == old.cluster.nodes
        || hearth_config::node_list_refusal(&old.cluster.nodes, &new.cluster.nodes).is_some()
    {
        return Ok(());
    }

    if new.cluster.nodes.len() == 2 && old.cluster.nodes.len() > 2 {
        // A larger cluster has no permits, so the default of a pair comes into force.
        new.cluster.permits.unfenced = !new.cluster.fencing.is_configured();
    }

    let failover = compare_failover(&old, &new);
    write_stdout(&section("failover", &failover.lines))?;
    if failover.is_weaker && !yes && std::io::stdin().is_terminal() && !ask_confirmation(true)? {
        return Err(CliError::new(Exit::Negative, "not confirmed: nothing was changed"));
    }
    Ok(())
}

/// Returns the configuration that the local daemon is running. `None` if this user may not read it.
fn running_config(socket: &Path) -> Option<Config> {
    let directory = Path::new(crate::apply::DIRECTORY);
    let mut sources: Sources = files::read(directory).ok().filter(|sources| sources.ha_cf.is_some())?;
    if let Ok(Reply::Status { status }) = query(socket, &Request::Status, RESPONSE_TIMEOUT) {
        sources.nodeinfo = Some(status.local);
    }
    hearth_config::parse(&sources, &files::System::new(directory)).config
}

/// A description of how failover changes with the number of nodes.
pub(crate) struct FailoverChange {
    pub(crate) lines: Vec<String>,
    is_weaker: bool,
}

/// Compares the failover of two configurations with different node lists.
pub(crate) fn compare_failover(old: &Config, new: &Config) -> FailoverChange {
    let (before, after) = (old.cluster.nodes.len(), new.cluster.nodes.len());
    let mut lines = Vec::new();
    let (old_forecast, new_forecast) = (forecast::Forecast::new(old), forecast::Forecast::new(new));

    let already_at_risk: BTreeSet<_> = old_forecast.risks().map(|(group, _)| &group.id).collect();
    let newly_at_risk = new_forecast.risks().filter(|(group, _)| !already_at_risk.contains(&group.id));
    let mut newly_at_risk: Vec<&str> = newly_at_risk.map(|(group, _)| new.label(&group.id)).collect();
    newly_at_risk.dedup();
    if !newly_at_risk.is_empty() {
        let more = if newly_at_risk.len() > MAX_NAMED_GROUPS {
            format!(" and {} more", newly_at_risk.len() - MAX_NAMED_GROUPS)
        } else {
            String::new()
        };
        let names = newly_at_risk[..newly_at_risk.len().min(MAX_NAMED_GROUPS)].join(", ");
        lines.push(format!("WARNING: with {after} nodes, {names}{more} will no longer fail over when a node dies."));
        lines.push(
            "Only virtual IPs move without proof that their node is off. To keep failover, configure a fence device or a \
             hardware watchdog, or declare the services `stateless` (hearth-split-brain(7))."
                .to_owned(),
        );
    }

    let may_split = before > 2 && after == 2 && !new.cluster.fencing.is_configured();
    if may_split {
        lines.push("WARNING: two nodes have no majority. Add a tiebreaker or a fence device afterwards.".to_owned());
    }

    if old_forecast.protection() == new_forecast.protection() {
        lines.push("The rules for failover stay the same.".to_owned());
    } else {
        lines.push(format!("Afterwards: {}", new_forecast.protection()));
    }
    if after > 2 {
        let voters = after.min(MAX_VOTERS);
        lines.push(format!("{} of the {voters} voting nodes must be online.", voters / 2 + 1));
    }
    FailoverChange { lines, is_weaker: may_split || !newly_at_risk.is_empty() }
}
