//! `hearth lvs roll`: runs a command on each real server in turn, without interrupting clients.

use crate::drain::{drain_real_server, query_weights, restore_weights, wait_until_idle};
use crate::error::{CliError, Exit};
use crate::output::{quote_argument, write_stdout};
use clap::Args;
use hearth_api::{BalanceView, RealServerState};
use hearth_display::sanitize_lines;
use hearth_display::status::directors::run_dir;
use hearth_runtime::director::director_views;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// The interval between health checks while waiting for a server to return.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a server must stay healthy after the command. Otherwise, a service that restarts with a delay
/// would appear to be back already.
const MIN_HEALTHY_DURATION: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(crate) struct RollOptions {
    /// Only the real servers with these addresses [default: all]
    #[arg(long, value_name = "ADDRESS")]
    only: Vec<String>,
    /// Program that connects to a real server; it is called with the address and the command
    #[arg(long, value_name = "PROGRAM", default_value = "ssh")]
    via: String,
    /// Time limit for each of two waits: for a server to drain, and for it to respond after the command
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    within: u64,
    /// The command to run on each real server
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Runs the command on each selected real server in turn, and stops at the first one that does not return to service.
pub(crate) fn run_rolling_command(socket: &Path, options: &RollOptions) -> Result<Exit, CliError> {
    let directors = active_directors(socket);
    let servers: BTreeSet<String> =
        real_servers(&directors).map(|real_server| host_of_address(&real_server.address)).collect();
    if let Some(name) = options.only.iter().find(|name| !servers.contains(*name)) {
        return Err(CliError::new(Exit::Usage, format!("there is no real server {name} here"))
            .help("`hearth lvs` lists them; run it on the node that has the virtual IP"));
    }

    let selected: Vec<&String> =
        servers.iter().filter(|name| options.only.is_empty() || options.only.contains(name)).collect();
    if selected.is_empty() {
        return Err(CliError::new(Exit::Negative, "no virtual servers are active on this node")
            .help("run the command on the node that has the virtual IP"));
    }

    for server in &selected {
        roll_server(socket, server, options)?;
    }
    write_stdout(&format!("Done on {}.\n", hearth_display::status::format_count(selected.len(), "real server")))?;
    Ok(Exit::Success)
}

fn active_directors(socket: &Path) -> Vec<BalanceView> {
    director_views(run_dir(socket)).into_iter().filter(|view| view.is_owner).collect()
}

fn real_servers(views: &[BalanceView]) -> impl Iterator<Item = &hearth_api::RealServerView> {
    views.iter().flat_map(|view| &view.virtual_servers).flat_map(|virtual_server| &virtual_server.real_servers)
}

fn host_of_address(address: &str) -> String {
    address.parse::<SocketAddr>().map_or_else(|_| address.to_owned(), |address| address.ip().to_string())
}

/// Drains one real server, runs the command on it, and restores its weights once it is healthy. A server or a port that
/// an operator has already drained stays out of service.
fn roll_server(socket: &Path, server: &str, options: &RollOptions) -> Result<(), CliError> {
    let timeout = Duration::from_secs(options.within);
    let directors = active_directors(socket);
    if let Some(service) = service_dependent_on(&directors, server) {
        return Err(CliError::new(Exit::Negative, format!("{server} is the last working real server of {service}"))
            .help("the command was not run on it; restore the other real servers first"));
    }

    // A director can have drained the server without a weight in the cluster state.
    let was_drained = is_drained(&directors, server);
    let earlier = query_weights(socket, server)?;
    let restore_weight = || if was_drained { Ok(()) } else { restore_weights(socket, server, &earlier) };
    if was_drained {
        write_stdout(&format!("{server} is already drained, and will stay drained until `hearth lvs enable`.\n"))?;
        wait_until_idle(socket, server, Some(timeout))?;
    } else if let Err(error) = drain_real_server(socket, server, Some(timeout)) {
        restore_weight()?;
        return Err(
            error.help("the command was not run on it, and it receives connections again; try a longer --within")
        );
    }

    write_stdout(&(sanitize_lines(&format!("{server}: {}", options.command.join(" "))) + "\n"))?;
    let mut words = options.via.split_whitespace();
    let result = Command::new(words.next().unwrap_or("ssh")).args(words).arg(server).args(&options.command).status();
    let mut remedy = format!("it remains drained; once it is fixed, run: hearth lvs enable {}", quote_argument(server));
    for (selector, weight) in earlier.iter().filter(|_| !was_drained) {
        remedy += &format!("; hearth lvs weight {} {weight}", quote_argument(selector.to_string()));
    }
    match result {
        Ok(status) if status.success() => {}
        Ok(status) => {
            let text = format!("the command failed on {server} ({status}); the remaining servers were skipped");
            return Err(CliError::new(Exit::Negative, text).help(remedy));
        }
        Err(error) => {
            restore_weight()?;
            return Err(CliError::new(Exit::Error, format!("{} cannot be started: {error}", options.via)));
        }
    }

    let deadline = Instant::now() + timeout + MIN_HEALTHY_DURATION;
    let mut healthy_since = None;
    while healthy_since.is_none_or(|since: Instant| since.elapsed() < MIN_HEALTHY_DURATION) {
        if Instant::now() > deadline {
            let text =
                format!("{server} did not come back within {} s; the remaining servers were skipped", options.within);
            return Err(CliError::new(Exit::Negative, text).help(remedy));
        }

        std::thread::sleep(POLL_INTERVAL);
        let directors = active_directors(socket);
        let mut entries =
            real_servers(&directors).filter(|real_server| host_of_address(&real_server.address) == server).peekable();
        let is_healthy = entries.peek().is_some() && entries.all(|real_server| real_server.is_healthy);
        healthy_since = if is_healthy { healthy_since.or_else(|| Some(Instant::now())) } else { None };
    }

    restore_weight()
}

/// Returns true if an operator has drained `server` in every virtual server that uses it.
fn is_drained(views: &[BalanceView], server: &str) -> bool {
    let mut entries = real_servers(views).filter(|real_server| host_of_address(&real_server.address) == server);
    entries.all(|real_server| real_server.state == RealServerState::Drained)
}

/// Returns a virtual server that would have no working real server without `server`.
fn service_dependent_on<'a>(views: &'a [BalanceView], server: &str) -> Option<&'a str> {
    let virtual_servers = views.iter().flat_map(|view| &view.virtual_servers);
    let is_needed = |virtual_server: &&hearth_api::VirtualServerView| {
        let uses_server =
            virtual_server.real_servers.iter().any(|real_server| host_of_address(&real_server.address) == server);
        let is_serving = |real_server: &hearth_api::RealServerView| {
            real_server.state == RealServerState::Up && real_server.weight > 0
        };
        uses_server
            && !virtual_server
                .real_servers
                .iter()
                .any(|real_server| host_of_address(&real_server.address) != server && is_serving(real_server))
    };
    virtual_servers.filter(is_needed).map(|virtual_server| virtual_server.service.as_str()).next()
}
