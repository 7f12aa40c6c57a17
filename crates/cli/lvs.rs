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
    /// Connections, packets and bytes since the begin
    #[arg(long, conflicts_with_all = ["rate", "save", "json"])]
    pub(crate) stats: bool,
    /// The same for each second
    #[arg(long, conflicts_with_all = ["save", "json"])]
    pub(crate) rate: bool,
    /// Print it as `ipvsadm -R` reads it
    #[arg(long, conflicts_with = "json")]
    pub(crate) save: bool,
    /// Print what is known of each real server as JSON
    #[arg(long, short)]
    pub(crate) json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LvsCommand {
    /// Give a real server no new connections, and wait until it has none left
    Drain {
        /// ADDRESS, or ADDRESS:PORT
        server: String,
        /// Wait at most so many seconds; it stays drained
        #[arg(long, value_name = "SECONDS")]
        within: Option<u64>,
    },
    /// Give it connections again, as the file says
    Enable {
        /// ADDRESS, or ADDRESS:PORT
        server: String,
    },
    /// Run a command on one real server after the other, each drained before and taken back when it answers again
    Roll(RollOptions),
    /// Give it another share than the file says
    Weight {
        /// ADDRESS, or ADDRESS:PORT
        server: String,
        /// 0 to 65535
        weight: u16,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RealServerCommand {
    /// Put virtual addresses on lo, and keep the wire from hearing of them
    Start {
        /// The virtual addresses
        #[arg(required = true)]
        addresses: Vec<IpAddr>,
        /// Take packets out of tunnels too
        #[arg(long)]
        tunnel: bool,
    },
    /// Take virtual addresses off lo
    Stop {
        /// The virtual addresses
        #[arg(required = true)]
        addresses: Vec<IpAddr>,
    },
    /// Say what keeps this machine from being a real server; exit with 1 if anything does
    Check {
        /// The virtual addresses
        #[arg(required = true)]
        addresses: Vec<IpAddr>,
        /// Packets come in tunnels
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
        Trouble::new(Exit::Error, format!("the kernel's table of virtual servers cannot be read: {error}"))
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
        text += &format!("\n{}: another machine has its addresses; from here its real servers are:\n", view.file);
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
            write_out("This machine can be a real server of these addresses.\n")?;
        }
    }
    Ok(Exit::Done)
}
