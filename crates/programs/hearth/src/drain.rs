//! Changes the weight of a real server in the whole cluster, and waits for its connections to end.

use crate::connection::{RESPONSE_TIMEOUT, query, reply_error, run_on_node};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::status::query_status;
use hearth_api::{
    AttributeScope, AttributeView, BalanceReply, BalanceRequest, CONFIGURED_WEIGHT, FileOperation, FileResult, Reply,
    Request, Status, WEIGHT_SET,
};
use hearth_director::{RealServerSelector, WeightOverrides};
use hearth_display::sanitize_lines;
use hearth_display::status::directors::run_dir;
use hearth_runtime::director::{DIRECTOR_AGENTS, parse_target, query_all};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// The interval between checks of the connection count while a server is draining.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the cluster may take to commit a weight. That is enough for the election of a DC.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a node may take to count connections. It exceeds the time after which the daemon gives up on a peer.
const COUNT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a count may take at the end of the operator's time limit.
const MIN_COUNT_TIMEOUT: Duration = Duration::from_secs(3);

/// Sets the weight of a real server in every director of the cluster. `None` restores the configured weight.
pub(crate) fn set_weight(socket: &Path, server: &str, weight: Option<u16>) -> Result<Exit, CliError> {
    // An earlier weight for a single port would take precedence over one for the address.
    set_weights(socket, parse_server(server)?, |_| weight)?;
    Ok(Exit::Success)
}

/// Returns the weights that operators have set for the address of `server`, and for its single ports.
pub(crate) fn query_weights(socket: &Path, server: &str) -> Result<WeightOverrides, CliError> {
    let (ip, status) = (parse_server(server)?.ip, query_status(socket, RESPONSE_TIMEOUT)?);
    Ok(weights(&status)
        .filter_map(|(it, attribute)| Some((it, attribute.value.parse().ok().filter(|_| it.ip == ip)?)))
        .collect())
}

/// Restores the weights that [`query_weights`] has returned.
pub(crate) fn restore_weights(socket: &Path, server: &str, earlier: &WeightOverrides) -> Result<(), CliError> {
    set_weights(socket, parse_server(server)?, |selector| earlier.get(selector).copied())
}

fn parse_server(server: &str) -> Result<RealServerSelector, CliError> {
    parse_target(server).ok_or_else(|| {
        CliError::new(Exit::Negative, format!("`{server}` is not a valid real server address"))
            .help("`hearth lvs` lists the servers; use a name from that list")
    })
}

/// Sets the weight of `selector` and, if that is an address, of each of its ports that has a weight of its own.
fn set_weights(
    socket: &Path,
    selector: RealServerSelector,
    weight_of: impl Fn(&RealServerSelector) -> Option<u16>,
) -> Result<(), CliError> {
    let text = set_local_weight(run_dir(socket), &selector.to_string(), weight_of(&selector))?;
    let status = commit_weights(socket, selector, &weight_of).map_err(|error| {
        let text = format!("only this node has the new weight, so a failover may undo it: {}", error.text);
        CliError::new(error.exit, text).help("check `hearth status`, then repeat the command")
    })?;

    let all_ports = RealServerSelector { port: None, ..selector };
    let applies = |(other, it): (_, &AttributeView)| other == all_ports && it.value != CONFIGURED_WEIGHT;
    if weight_of(&selector).is_none() && weights(&status).any(applies) {
        return Err(CliError::new(Exit::Negative, format!("the weight for all ports of {all_ports} still applies"))
            .help(format!("run `hearth lvs enable {all_ports}`")));
    }
    write_stdout(&(sanitize_lines(&text) + "\n")).map(drop)
}

/// Sets the weight in the directors of this node, which also validate `server`. Returns their confirmations.
fn set_local_weight(run_dir: &Path, server: &str, weight: Option<u16>) -> Result<String, CliError> {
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

    Ok(confirmed.join("\n"))
}

/// Stores weights in the cluster state, and returns the first status in which they are committed.
fn commit_weights(
    socket: &Path,
    selector: RealServerSelector,
    weight_of: impl Fn(&RealServerSelector) -> Option<u16>,
) -> Result<Status, CliError> {
    let mut selectors = BTreeSet::from([selector]);
    if selector.port.is_none() {
        for port in query_weights(socket, &selector.to_string())?.into_keys().filter(|it| it.port.is_some()) {
            // The daemon delivers the weight too, but possibly after this command has ended. A director refuses a port
            // that is not in its file, which is harmless.
            let _ = set_local_weight(run_dir(socket), &port.to_string(), weight_of(&port));
            selectors.insert(port);
        }
    }

    for selector in &selectors {
        let value = weight_of(selector).map_or_else(|| CONFIGURED_WEIGHT.to_owned(), |weight| weight.to_string());
        let of = AttributeScope::Set { set: WEIGHT_SET.to_owned() };
        let request = Request::Attribute { of, name: selector.to_string(), value: Some(value), delay_ms: 0 };
        match query(socket, &request, RESPONSE_TIMEOUT)? {
            Reply::Done { .. } => {}
            other => return Err(reply_error(&other)),
        }
    }

    let deadline = Instant::now() + COMMIT_TIMEOUT;
    while Instant::now() < deadline {
        let status = query_status(socket, RESPONSE_TIMEOUT)?;
        if !weights(&status).any(|(other, attribute)| attribute.is_pending && selectors.contains(&other)) {
            return Ok(status);
        }
        std::thread::sleep(COMMIT_POLL_INTERVAL);
    }
    Err(CliError::new(Exit::NoQuorum, "the cluster has not committed it yet"))
}

/// Returns the weights in the cluster state, including the changes that this node is still submitting.
fn weights(status: &Status) -> impl Iterator<Item = (RealServerSelector, &AttributeView)> {
    let is_weight = |it: &&AttributeView| matches!(&it.of, AttributeScope::Set { set } if set == WEIGHT_SET);
    status.attributes.iter().filter(is_weight).filter_map(|it| Some((parse_target(&it.name)?, it)))
}

/// Stops sending new connections to a real server, and waits until its existing connections have ended.
pub(crate) fn drain_real_server(socket: &Path, server: &str, timeout: Option<Duration>) -> Result<Exit, CliError> {
    set_weight(socket, server, Some(0))?;
    wait_until_idle(socket, server, timeout)
}

/// Waits until no node forwards connections to a real server any more.
pub(crate) fn wait_until_idle(socket: &Path, server: &str, timeout: Option<Duration>) -> Result<Exit, CliError> {
    let started = Instant::now();
    loop {
        let remaining = timeout.map_or(COUNT_TIMEOUT, |timeout| timeout.saturating_sub(started.elapsed()));
        let problem = match count_connections(socket, server, remaining.clamp(MIN_COUNT_TIMEOUT, COUNT_TIMEOUT))? {
            Some(0) => {
                write_stdout(&format!("{server} has no connections left.\n"))?;
                return Ok(Exit::Success);
            }
            Some(count) => CliError::new(Exit::Negative, format!("{server} still has {count} connections")).help(
                "it receives no new connections; run the command again to keep waiting, or close them on the server",
            ),
            None => CliError::new(Exit::Negative, format!("{server} still receives new connections"))
                .help("see `hearth lvs` on the node that has the virtual IP"),
        };
        if timeout.is_some_and(|timeout| started.elapsed() >= timeout) {
            return Err(problem);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the number of connections that the active directors forward to `server`, or `None` if one still sends new ones.
fn count_connections(socket: &Path, server: &str, timeout: Duration) -> Result<Option<u64>, CliError> {
    let status = query_status(socket, RESPONSE_TIMEOUT)?;
    let is_director = |agent: &str| agent.rsplit(':').next().is_some_and(|name| DIRECTOR_AGENTS.contains(&name));
    let balancers = status.resources.iter().filter(|resource| is_director(&resource.agent));
    let mut nodes: BTreeSet<&String> = balancers.filter_map(|resource| resource.node.as_ref()).collect();
    nodes.insert(&status.local);

    let mut counts = Vec::new();
    for node in nodes {
        let reason = match run_on_node(socket, node, FileOperation::CountConnections(server.into()), timeout) {
            Ok(Ok(FileResult::Connections(count))) => {
                counts.push(count);
                continue;
            }
            Ok(Ok(_)) => "its response is invalid".to_owned(),
            Ok(Err(reason)) => reason,
            Err(error) if error.is_timeout => format!("it has not responded within {} s", timeout.as_secs()),
            Err(error) => return Err(error),
        };
        let help = if *node == status.local { "see `hearth lvs`".into() } else { format!("run the command on {node}") };
        return Err(CliError::new(Exit::Error, format!("cannot count the connections on {node}: {reason}")).help(help));
    }
    Ok(counts.into_iter().sum())
}
