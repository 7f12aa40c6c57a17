//! `hearth disk`: manages the slots on a disk that all nodes share, for `stonith disk`.

use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use clap::{Args, Subcommand};
use hearth_runtime::{files, slots};
use hearth_types::NodeName;
use std::fmt::Display;
use std::path::{Path, PathBuf};

#[derive(Debug, Subcommand)]
pub(crate) enum DiskCommand {
    /// Create a slot for each node on a shared disk; refuses a disk that contains data
    Init(DiskInitOptions),
    /// Add a slot for another node
    Add {
        /// The disk
        device: PathBuf,
        /// The node
        node: String,
    },
    /// Show the slot of each node: when it was last read, and whether it holds a fence request (poison pill)
    Show {
        /// The disk
        device: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(crate) struct DiskInitOptions {
    /// The disk, partition or volume; it must not be used for anything else
    pub(crate) device: PathBuf,
    /// Nodes that get a slot [default: the nodes in ha.cf]
    pub(crate) nodes: Vec<String>,
    /// Directory of ha.cf
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// Overwrite existing data on the disk
    #[arg(long)]
    pub(crate) anyway: bool,
}

/// Runs a `hearth disk` subcommand. Needs no daemon.
pub(crate) fn run(command: &DiskCommand) -> Result<Exit, CliError> {
    match command {
        DiskCommand::Init(options) => init_disk(options),
        DiskCommand::Add { device, node } => {
            slots::add_node_slot(device, &NodeName::new(node)).map_err(|reason| disk_error(device, &reason))?;
            write_stdout(&format!("{node} has a slot on {}.\n", device.display()))?;
            Ok(Exit::Success)
        }
        DiskCommand::Show { device } => {
            let lines = slots::describe_disk(device).map_err(|reason| disk_error(device, &reason))?;
            write_stdout(&(lines.join("\n") + "\n"))?;
            Ok(Exit::Success)
        }
    }
}

fn disk_error(device: &Path, reason: &dyn Display) -> CliError {
    CliError::new(Exit::Error, format!("{}: {reason:#}", device.display()))
}

fn init_disk(options: &DiskInitOptions) -> Result<Exit, CliError> {
    let mut nodes: Vec<NodeName> = options.nodes.iter().map(|name| NodeName::new(name)).collect();
    if nodes.is_empty() {
        nodes = configured_nodes(&options.directory)?;
    }

    slots::initialise_disk(&options.device, &nodes, options.anyway).map_err(|reason| {
        disk_error(&options.device, &reason)
            .help("use a dedicated partition or volume of at least 512 KiB")
            .help("to overwrite existing data, stop hearthd on all nodes and run `hearth disk init --anyway`")
    })?;

    let names: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
    let device = options.device.display();
    write_stdout(&format!(
        "{device} has slots for {}. Add `stonith disk {device}` or `tiebreaker disk {device}` to ha.cf on all of them.\n",
        names.join(", ")
    ))?;
    Ok(Exit::Success)
}

/// Returns the nodes that ha.cf lists. Fails if the configuration cannot be read or has errors.
fn configured_nodes(directory: &Path) -> Result<Vec<NodeName>, CliError> {
    let remedy = "name the nodes: hearth disk init DEVICE NODE NODE";
    let config_error =
        |reason: String| CliError::new(Exit::Error, format!("cannot determine the nodes: {reason}")).help(remedy);

    let sources = files::read_sources(directory).map_err(|error| config_error(error.to_string()))?;
    let parsed = hearth_config::parse(&sources, &files::LocalEnvironment::new(directory));
    let config = parsed
        .config
        .ok_or_else(|| config_error(format!("the configuration in {} has errors", directory.display())))?;
    Ok(config.cluster.nodes)
}
