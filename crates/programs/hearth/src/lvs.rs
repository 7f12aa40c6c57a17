//! `hearth lvs` and `hearth realserver`: the virtual servers of this node, and their real servers.

use crate::drain::{drain_real_server, set_weight};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::roll::{self, RollOptions};
use clap::{Args, Subcommand};
use hearth_display::sanitize_lines;
use hearth_display::status::directors::run_dir;
use hearth_runtime::director::listing::{self, ListingColumns};
use hearth_runtime::director::{director_views, real_server};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct LvsOptions {
    #[command(subcommand)]
    pub(crate) command: Option<LvsCommand>,
    /// Show the total connections, packets and bytes
    #[arg(long, conflicts_with_all = ["rate", "save", "json"])]
    pub(crate) stats: bool,
    /// Show connections, packets and bytes per second
    #[arg(long, conflicts_with_all = ["save", "json"])]
    pub(crate) rate: bool,
    /// Print the table in the format that `ipvsadm -R` reads
    #[arg(long, conflicts_with = "json")]
    pub(crate) save: bool,
    /// Print the state of each real server as JSON
    #[arg(long, short)]
    pub(crate) json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LvsCommand {
    /// Stop sending new connections to a real server, and wait until it has none left
    Drain {
        /// ADDRESS, or ADDRESS:PORT
        server: String,
        /// Wait at most this many seconds; the server stays drained after a timeout
        #[arg(long, value_name = "SECONDS")]
        within: Option<u64>,
    },
    /// Send connections to a real server again, with its configured weight
    Enable {
        /// ADDRESS, or ADDRESS:PORT
        server: String,
    },
    /// Run a command on each real server in turn: drain it first, and enable it again once it responds
    Roll(RollOptions),
    /// Override the configured weight of a real server
    Weight {
        /// ADDRESS, or ADDRESS:PORT
        server: String,
        /// 0 to 65535
        weight: u16,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RealServerCommand {
    /// Add virtual IPs to lo, without announcing them on the network
    Start {
        /// The virtual IPs
        #[arg(required = true)]
        addresses: Vec<IpAddr>,
        /// Also accept tunnelled packets
        #[arg(long)]
        tunnel: bool,
    },
    /// Remove virtual IPs from lo
    Stop {
        /// The virtual IPs
        #[arg(required = true)]
        addresses: Vec<IpAddr>,
    },
    /// Check that this machine is set up as a real server; list any problems and exit with 1
    Check {
        /// The virtual IPs
        #[arg(required = true)]
        addresses: Vec<IpAddr>,
        /// Also check the setup for tunnelled packets
        #[arg(long)]
        tunnel: bool,
    },
}

/// Shows the virtual servers, or changes the weight of real servers.
pub(crate) fn run(socket: &Path, options: &LvsOptions) -> Result<Exit, CliError> {
    match &options.command {
        None => show_virtual_servers(run_dir(socket), options),
        Some(LvsCommand::Roll(options)) => roll::run_rolling_command(socket, options),
        Some(LvsCommand::Drain { server, within }) => {
            drain_real_server(socket, server, within.map(Duration::from_secs))
        }
        Some(LvsCommand::Enable { server }) => set_weight(socket, server, None),
        Some(LvsCommand::Weight { server, weight }) => set_weight(socket, server, Some(*weight)),
    }
}

fn show_virtual_servers(directory: &Path, options: &LvsOptions) -> Result<Exit, CliError> {
    let directors = director_views(directory);
    if options.json {
        let text =
            serde_json::to_string_pretty(&directors).map_err(|error| CliError::new(Exit::Error, error.to_string()))?;
        write_stdout(&(text + "\n"))?;
        return Ok(Exit::Success);
    }

    let table = listing::read_table().map_err(|error| {
        CliError::new(Exit::Error, format!("cannot read the kernel's virtual server table: {error}"))
            .help("run it as root, on a machine whose kernel has ip_vs")
    })?;
    if options.save {
        write_stdout(&listing::format_rules(&table))?;
        return Ok(Exit::Success);
    }

    let numbers = match (options.stats, options.rate) {
        (true, _) => ListingColumns::Total,
        (_, true) => ListingColumns::Rate,
        _ => ListingColumns::Current,
    };
    let mut text = listing::format_table(&table, &directors, numbers);

    for view in &directors {
        for error in &view.errors {
            text += &format!("\n{}: {error}", view.file);
        }
        if view.is_owner || view.virtual_servers.is_empty() {
            continue;
        }

        text += &format!(
            "\n{}: its virtual IPs are on another node; its real servers, as checked from this node:\n",
            view.file
        );
        for virtual_server in &view.virtual_servers {
            text += &format!("  {} {}\n", virtual_server.service, virtual_server.scheduler);
            for real_server in &virtual_server.real_servers {
                text += &format!("  -> {:<28} {}\n", real_server.address, listing::describe_state(real_server));
            }
        }
    }

    write_stdout(&(sanitize_lines(&text) + "\n"))?;
    Ok(Exit::Success)
}

/// Sets up this host as a real server, undoes that setup, or checks it.
pub(crate) fn run_real_server(command: &RealServerCommand) -> Result<Exit, CliError> {
    let to_error = |error: std::io::Error| CliError::new(Exit::Error, error.to_string()).help("run it as root");
    match command {
        RealServerCommand::Start { addresses, tunnel } => {
            let messages = real_server::start(addresses, *tunnel).map_err(to_error)?;
            write_stdout(&(messages.join("\n") + "\n"))?;
        }
        RealServerCommand::Stop { addresses } => real_server::stop(addresses).map_err(to_error)?,
        RealServerCommand::Check { addresses, tunnel } => {
            let problems = real_server::find_problems(addresses, *tunnel).map_err(to_error)?;
            if !problems.is_empty() {
                return Err(CliError::new(Exit::Negative, problems.join("\n")));
            }
            write_stdout("This machine is ready to be a real server for these addresses.\n")?;
        }
    }
    Ok(Exit::Success)
}
