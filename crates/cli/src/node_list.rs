//! `hearth node add` and `hearth node remove`. Both say beforehand how failover will change.

use crate::apply::recorded;
use crate::args::{NodeAddOptions, NodeRemoveOptions};
use crate::check::forecast;
use crate::configure::{confirmed, section};
use crate::connection::{PATIENCE, ask, said};
use crate::moves::given;
use crate::page::{clean, write_out};
use crate::setup::join;
use crate::trouble::{Exit, Trouble};
use hearth_config::{Config, ListChange, Sources};
use hearth_control::{Reply, Request};
use hearth_runtime::files;
use hearth_types::NodeName;
use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

/// The most groups that a warning names.
const NAMED_MAX: usize = 5;
/// The most nodes that vote (R-LEDGER-2).
const VOTERS_MAX: usize = 7;

pub(crate) fn add(socket: &Path, options: &NodeAddOptions) -> Result<Exit, Trouble> {
    let mut ucast = Vec::new();
    for word in &options.ucast {
        let Some((interface, address)) = word.split_once('=') else {
            let trouble = Trouble::new(Exit::Usage, format!("`{}` is not INTERFACE=ADDRESS", clean(word)));
            return Err(trouble.help("write: --ucast eth0=192.0.2.3"));
        };
        ucast.push((interface.to_owned(), address.to_owned()));
    }
    // The daemon refuses an address that cannot be parsed.
    let addresses = ucast.iter().filter_map(|(interface, address)| Some((interface.clone(), address.parse().ok()?)));
    let change = ListChange::Add { node: NodeName::new(&options.node), ucast: addresses.collect() };
    let machine =
        options.ssh.as_deref().map(|host| join::check_new_node(host, &change, options.replace)).transpose()?;
    announce(socket, &change, options.yes)?;
    let request = Request::NodeAdd { node: options.node.clone(), ucast };
    let mut reply =
        recorded(socket, "hearth node add", || given(socket, &request, Duration::from_secs(options.timeout)))?;
    // The notes describe what `--ssh` does by itself.
    if let (Reply::Done { notes, .. }, true) = (&mut reply, machine.is_some()) {
        notes.clear();
    }
    let done = said(reply)?;
    machine.filter(|_| done == Exit::Done).map_or(Ok(()), |machine| join::join(&machine))?;
    Ok(done)
}

pub(crate) fn remove(socket: &Path, options: &NodeRemoveOptions) -> Result<Exit, Trouble> {
    announce(socket, &ListChange::Remove { node: NodeName::new(&options.node), addresses: Vec::new() }, options.yes)?;
    let request = Request::NodeRemove { node: options.node.clone() };
    said(recorded(socket, "hearth node remove", || given(socket, &request, Duration::from_secs(options.timeout)))?)
}

/// Prints how failover will change. On a terminal, asks for confirmation if it gets weaker.
fn announce(socket: &Path, change: &ListChange, yes: bool) -> Result<(), Trouble> {
    let Some(old) = running_config(socket) else { return Ok(()) };
    let mut new = old.clone();
    new.cluster.nodes = change.applied_to(&old.cluster.nodes);
    if new.cluster.nodes == old.cluster.nodes
        || hearth_config::list_refusal(&old.cluster.nodes, &new.cluster.nodes).is_some()
    {
        return Ok(());
    }
    if new.cluster.nodes.len() == 2 && old.cluster.nodes.len() > 2 {
        // A larger cluster has no permits, so the default of a pair comes into force.
        new.cluster.permits.unfenced = !new.cluster.fencing.is_configured();
    }
    let forecast = forecast(&old, &new);
    write_out(&section("failover", &forecast.lines))?;
    if forecast.is_weaker && !yes && std::io::stdin().is_terminal() && !confirmed(true)? {
        return Err(Trouble::new(Exit::False, "not confirmed: nothing was changed"));
    }
    Ok(())
}

/// Returns the configuration that the local daemon is running. `None` if this user may not read it.
fn running_config(socket: &Path) -> Option<Config> {
    let directory = Path::new(crate::apply::DIRECTORY);
    let mut sources: Sources = files::read(directory).ok().filter(|sources| sources.ha_cf.is_some())?;
    if let Ok(Reply::Status { status }) = ask(socket, &Request::Status, PATIENCE) {
        sources.nodeinfo = Some(status.local);
    }
    hearth_config::parse(&sources, &files::System::new(directory)).config
}

/// How failover changes with the number of nodes.
pub(crate) struct Forecast {
    pub(crate) lines: Vec<String>,
    is_weaker: bool,
}

/// Compares the failover of two configurations with different node lists.
pub(crate) fn forecast(old: &Config, new: &Config) -> Forecast {
    let (before, after) = (old.cluster.nodes.len(), new.cluster.nodes.len());
    let mut lines = Vec::new();
    let (was, will_be) = (forecast::Forecast::new(old), forecast::Forecast::new(new));
    let unprotected: BTreeSet<_> = was.risks().map(|(group, _)| &group.id).collect();
    let ended = will_be.risks().filter(|(group, _)| !unprotected.contains(&group.id));
    let mut ended: Vec<&str> = ended.map(|(group, _)| new.label(&group.id)).collect();
    ended.dedup();
    if !ended.is_empty() {
        let more =
            if ended.len() > NAMED_MAX { format!(" and {} more", ended.len() - NAMED_MAX) } else { String::new() };
        let names = ended[..ended.len().min(NAMED_MAX)].join(", ");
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
    if was.protection() == will_be.protection() {
        lines.push("The rules for failover stay the same.".to_owned());
    } else {
        lines.push(format!("Afterwards: {}", will_be.protection()));
    }
    if after > 2 {
        let voters = after.min(VOTERS_MAX);
        lines.push(format!("{} of the {voters} voting nodes must be online.", voters / 2 + 1));
    }
    Forecast { lines, is_weaker: may_split || !ended.is_empty() }
}
