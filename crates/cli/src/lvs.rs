//! `hearth lvs` and `hearth realserver`: virtual servers of this machine, and the machines behind them.

use crate::drain::{drain, weigh};
use crate::page::{clean_lines, write_out};
use crate::roll::{self, RollOptions};
use crate::trouble::{Exit, Trouble};
use clap::{Args, Subcommand};
use hearth_runtime::director::listing::{self, Numbers};
use hearth_runtime::director::{real_server, views};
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

/// The folder of the directors' sockets lies beside the daemon's.
pub(crate) fn run_folder(socket: &Path) -> &Path {
    socket.parent().unwrap_or(Path::new("/run/hearth"))
}

/// Shows virtual servers, or changes what a real server gets.
pub(crate) fn run(socket: &Path, options: &LvsOptions) -> Result<Exit, Trouble> {
    let run = run_folder(socket);
    match &options.command {
        None => show(run, options),
        Some(LvsCommand::Roll(options)) => roll::run(run, options),
        Some(LvsCommand::Drain { server, within }) => drain(run, server, within.map(Duration::from_secs)),
        Some(LvsCommand::Enable { server }) => weigh(run, server, None),
        Some(LvsCommand::Weight { server, weight }) => weigh(run, server, Some(*weight)),
    }
}

fn show(run: &Path, options: &LvsOptions) -> Result<Exit, Trouble> {
    let known = views(run);
    if options.json {
        let text =
            serde_json::to_string_pretty(&known).map_err(|error| Trouble::new(Exit::Error, error.to_string()))?;
        write_out(&(text + "\n"))?;
        return Ok(Exit::Done);
    }
    let table = listing::table().map_err(|error| {
        Trouble::new(Exit::Error, format!("cannot read the kernel's virtual server table: {error}"))
            .help("run it as root, on a machine whose kernel has ip_vs")
    })?;
    if options.save {
        write_out(&listing::saved(&table))?;
        return Ok(Exit::Done);
    }
    let numbers = match (options.stats, options.rate) {
        (true, _) => Numbers::Total,
        (_, true) => Numbers::Rate,
        _ => Numbers::Now,
    };
    let mut text = listing::text(&table, &known, numbers);
    for view in &known {
        for trouble in &view.trouble {
            text += &format!("\n{}: {trouble}", view.file);
        }
        if view.owns || view.virtual_servers.is_empty() {
            continue;
        }
        text += &format!(
            "\n{}: its virtual IPs are on another node; its real servers, as checked from this node:\n",
            view.file
        );
        for one in &view.virtual_servers {
            text += &format!("  {} {}\n", one.service, one.scheduler);
            for real in &one.real_servers {
                text += &format!("  -> {:<28} {}\n", real.address, listing::said(real));
            }
        }
    }
    write_out(&(clean_lines(&text) + "\n"))?;
    Ok(Exit::Done)
}

/// Makes this machine a real server, ends that, or says what is wrong.
pub(crate) fn real(command: &RealServerCommand) -> Result<Exit, Trouble> {
    let failed = |error: std::io::Error| Trouble::new(Exit::Error, error.to_string()).help("run it as root");
    match command {
        RealServerCommand::Start { addresses, tunnel } => {
            let done = real_server::start(addresses, *tunnel).map_err(failed)?;
            write_out(&(done.join("\n") + "\n"))?;
        }
        RealServerCommand::Stop { addresses } => real_server::stop(addresses).map_err(failed)?,
        RealServerCommand::Check { addresses, tunnel } => {
            let wrong = real_server::wrong(addresses, *tunnel).map_err(failed)?;
            if !wrong.is_empty() {
                return Err(Trouble::new(Exit::False, wrong.join("\n")));
            }
            write_out("This machine is ready to be a real server for these addresses.\n")?;
        }
    }
    Ok(Exit::Done)
}
