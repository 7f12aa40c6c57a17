//! `hearth lvs roll`: runs a command on each real server in turn, without interrupting clients.

use crate::drain::{drain_real_server, set_weight, wait_until_idle};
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

/// Drains one real server, runs the command on it, and enables it again once it is healthy. A server that an operator
/// has already drained keeps its weights, and so stays out of service.
fn roll_server(socket: &Path, server: &str, options: &RollOptions) -> Result<(), CliError> {
    let timeout = Duration::from_secs(options.within);
    let directors = active_directors(socket);
    if let Some(service) = service_dependent_on(&directors, server) {
        return Err(CliError::new(Exit::Negative, format!("{server} is the last working real server of {service}"))
            .help("the command was not run on it; restore the other real servers first"));
    }

    let was_drained = is_drained(&directors, server);
    let restore_weight = || if was_drained { Ok(()) } else { set_weight(socket, server, None).map(drop) };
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
    let remedy = format!("it remains drained; once it is fixed, run: hearth lvs enable {}", quote_argument(server));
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

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_api::{BalanceReply, BalanceRequest, RealServerView, VirtualServerView};
    use std::io::{BufRead, BufReader, Write};
    use std::os::unix::net::UnixListener;
    use std::sync::mpsc::{Receiver, channel};

    /// Starts a mock director whose server 192.0.2.1 is drained. Returns the weights that are requested from it.
    fn start_director(run_dir: &Path) -> Receiver<Option<u16>> {
        let real_server = |address: &str, state, weight| RealServerView {
            address: address.into(),
            method: "dr".into(),
            weight,
            state,
            since_ms: 0,
            reason: None,
            check: String::new(),
            is_healthy: true,
        };
        let real_servers = vec![
            real_server("192.0.2.1:80", RealServerState::Drained, 0),
            real_server("192.0.2.2:80", RealServerState::Up, 1),
        ];
        let server = VirtualServerView { service: "shop".into(), scheduler: "rr".into(), real_servers, fallback: None };
        let view = BalanceView { is_owner: true, virtual_servers: vec![server], ..BalanceView::default() };

        let directory = run_dir.join("director");
        std::fs::create_dir(&directory).unwrap();
        std::fs::write(directory.join("shop.role"), "own").unwrap();
        let listener = UnixListener::bind(directory.join("shop.sock")).unwrap();
        let (sender, weights) = channel();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map(Result::unwrap) {
                let line = BufReader::new(&stream).lines().next().unwrap().unwrap();
                let reply = match serde_json::from_str(&line).unwrap() {
                    BalanceRequest::Weight { weight, .. } => {
                        sender.send(weight).unwrap();
                        BalanceReply::Done { text: String::new() }
                    }
                    _ => BalanceReply::View { view: view.clone() },
                };
                writeln!(stream, "{}", serde_json::to_string(&reply).unwrap()).unwrap();
            }
        });
        weights
    }

    /// Harm: an upgrade of all real servers sends clients to one that an operator has taken out of service.
    #[test]
    fn a_drained_server_stays_drained() {
        let run_dir = tempfile::tempdir().unwrap();
        let weights = start_director(run_dir.path());
        // A command that cannot be started restores the weight at once.
        let options = RollOptions { only: Vec::new(), via: "/nonexistent".into(), within: 1, command: Vec::new() };

        assert!(roll_server(&run_dir.path().join("control"), "192.0.2.1", &options).is_err());
        assert_eq!(weights.try_iter().collect::<Vec<_>>(), []);
    }
}
