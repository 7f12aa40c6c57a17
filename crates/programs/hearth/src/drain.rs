//! Changes the weight of a real server, and waits for its connections to end.

use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use hearth_api::{BalanceReply, BalanceRequest};
use hearth_display::sanitize_lines;
use hearth_runtime::director::{listing, query_all};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

/// The interval between checks of the connection count while a server is draining.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Sets the weight of a real server in every director on this node. `None` restores the configured weight.
pub(crate) fn set_weight(run_dir: &Path, server: &str, weight: Option<u16>) -> Result<Exit, CliError> {
    let request = BalanceRequest::Weight { server: server.to_owned(), weight };
    let (mut confirmed, mut refused, mut unconfirmed) = (Vec::new(), Vec::new(), Vec::new());
    for (name, response) in query_all(run_dir, &request) {
        match response {
            Ok(BalanceReply::Done { text }) => confirmed.push(format!("{name}: {text}")),
            Ok(BalanceReply::Refused { reason }) => refused.push(reason),
            Ok(BalanceReply::View { .. }) => {}
            Err(error) => unconfirmed.push(format!("{name}: {error}")),
        }
    }

    if !unconfirmed.is_empty() {
        let text = [confirmed, unconfirmed].concat().join("\n");
        return Err(CliError::new(Exit::Negative, text)
            .help("not every director confirmed the change; see `hearth lvs`, then retry"));
    }
    if confirmed.is_empty() {
        let reason =
            if refused.is_empty() { "no virtual servers are running on this node".into() } else { refused.join("\n") };
        return Err(
            CliError::new(Exit::Negative, reason).help("`hearth lvs` lists the servers; use a name from that list")
        );
    }

    let text = format!(
        "{}\nThis applies to this node only. Run the same command on the other director.",
        confirmed.join("\n")
    );
    write_stdout(&(sanitize_lines(&text) + "\n"))?;
    Ok(Exit::Success)
}

/// Stops sending new connections to a real server, and waits until its existing connections have ended.
pub(crate) fn drain_real_server(run_dir: &Path, server: &str, timeout: Option<Duration>) -> Result<Exit, CliError> {
    set_weight(run_dir, server, Some(0))?;
    wait_until_idle(server, timeout)
}

/// Waits until a real server has no connections left.
pub(crate) fn wait_until_idle(server: &str, timeout: Option<Duration>) -> Result<Exit, CliError> {
    let socket_address = server.parse::<SocketAddr>().ok();
    let ip = server.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let is_server = |address: &SocketAddr| Some(*address) == socket_address || Some(address.ip()) == ip;

    let started = Instant::now();
    loop {
        let table = listing::read_table().map_err(|error| CliError::new(Exit::Error, error.to_string()))?;
        let remaining = listing::active_connections(&table, is_server);
        if remaining == 0 {
            write_stdout(&format!("{server} has no connections left.\n"))?;
            return Ok(Exit::Success);
        }
        if timeout.is_some_and(|timeout| started.elapsed() >= timeout) {
            return Err(CliError::new(Exit::Negative, format!("{server} still has {remaining} connections")).help(
                "it receives no new connections; run the command again to keep waiting, or close them on the server",
            ));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
