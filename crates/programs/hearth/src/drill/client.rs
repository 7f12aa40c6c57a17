//! Measures the interruption that a client sees: several nodes connect to the virtual IP repeatedly, and the longest gap
//! between their responses is the result.
//!
//! A node reaches its own address over loopback, past the network and its firewall. Only the responses that a node
//! receives from another node therefore show that the group is serving.

use crate::connection::{query, reply_error};
use anyhow::{Context, anyhow, bail};
use hearth_api::{FileOperation, FileResult, GroupView, ProbeReport, Reply, Request, ResponsePeriod, Status};
use hearth_display::sanitize;
use hearth_runtime::PortProbe;
use hearth_types::resource::check::{CHECK_KEYWORD, HealthCheck};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLL_TIMEOUT: Duration = Duration::from_secs(4);
/// The number of peers that measure. With two, a node without the address remains while one is disconnected or fenced.
const MAX_PEERS: usize = 2;

/// The probes of the local node and of its peers. They are polled in the background until this is dropped.
pub(super) struct ProbeClient {
    started_at: Instant,
    /// The local node comes first.
    logs: Vec<Arc<Mutex<NodeLog>>>,
}

impl ProbeClient {
    /// Starts probing `target`, the virtual IP of `group`. Fails if no peer can measure.
    pub(super) fn start(socket: &Path, status: &Status, group: &GroupView, target: SocketAddr) -> anyhow::Result<Self> {
        let started_at = Instant::now();
        // The local probe runs in this process, because `--kill` ends the daemon.
        let probe = PortProbe::start(target).context("cannot start a thread")?;
        let mut logs = vec![NodeLog::follow(&status.local, move || Ok(probe.read_report()))?];

        // The owner comes first, because it is known to be connected to the network of the address.
        let mut peers: Vec<_> =
            status.nodes.iter().filter(|node| node.online && !node.local && !node.witness).collect();
        peers.sort_by_key(|node| group.node.as_ref() != Some(&node.name));
        let mut error = anyhow!("no other node is online");
        let followed = peers.into_iter().filter_map(|peer| {
            let operation = Box::new(FileOperation::ProbeGroup(group.id.clone(), target.port()));
            let (socket, request) = (socket.to_owned(), Request::Files { node: peer.name.clone(), operation });
            NodeLog::follow(&peer.name, move || query_peer(&socket, &request)).map_err(|new| error = new).ok()
        });
        logs.extend(followed.take(MAX_PEERS));
        if logs.len() > 1 { Ok(ProbeClient { started_at, logs }) } else { Err(error) }
    }

    /// Returns the names of the measuring nodes, beginning with the local one.
    pub(super) fn node_names(&self) -> Vec<String> {
        self.logs().map(|log| log.node.clone()).collect()
    }

    /// Returns true if a service has accepted a connection, as opposed to the address only refusing it.
    pub(super) fn has_reached_service(&self) -> bool {
        self.logs().any(|log| log.periods.iter().any(|period| period.is_accepted && period.last_at > self.started_at))
    }

    /// Returns true if every node has been polled after `since`, so that no earlier response is still unreported.
    pub(super) fn is_current(&self, since: Instant) -> bool {
        self.logs().all(|log| log.polled_at > since)
    }

    /// Returns true if a node has received a response from another node after `since`.
    pub(super) fn has_response_since(&self, since: Instant) -> bool {
        self.responses(false).iter().any(|period| period.last_at > since)
    }

    /// Returns the reason why responses after `since` may have gone unnoticed, if there is one.
    pub(super) fn blind_spot(&self, since: Instant) -> Option<String> {
        let has_address = |log: &NodeLog| log.periods.iter().any(|period| period.is_local && period.last_at > since);
        let is_local_everywhere = self.logs().all(|log| has_address(&log));
        let describe = |log: &NodeLog| {
            log.error.clone().or_else(|| (log.polled_at <= since).then(|| format!("{} is not responding", log.node)))
        };
        let error = self.logs().find_map(|log| describe(&log));
        error.or_else(|| is_local_everywhere.then(|| "every measuring node has the address itself".to_owned()))
    }

    /// Returns the longest gap between responses that overlaps the time from `from` to `to`, including a gap that is
    /// still going on. With `trusts_local`, the responses that the local node gets from itself count too.
    pub(super) fn longest_gap(&self, from: Instant, to: Instant, trusts_local: bool) -> Duration {
        let (mut longest, mut served_at) = (Duration::ZERO, self.started_at);
        let responses = self.responses(trusts_local).into_iter().map(|period| (period.first_at, period.last_at));
        for (first_at, last_at) in responses.chain([(Instant::now(), to)]) {
            if first_at > from && served_at <= to {
                longest = longest.max(first_at.saturating_duration_since(served_at));
            }
            served_at = served_at.max(last_at);
        }
        longest
    }

    /// Returns the periods in which the group was serving, ordered by their beginning.
    fn responses(&self, trusts_local: bool) -> BTreeSet<Period> {
        // If the port has never been open, a refusal shows that the address is up. Otherwise, it means that the
        // service is down, or that a firewall rejects its clients.
        let is_port_open = self.has_reached_service();
        let mut responses = BTreeSet::new();
        for (index, log) in self.logs().enumerate() {
            let is_trusted = |period: &&Period| !period.is_local || (trusts_local && index == 0);
            responses
                .extend(log.periods.iter().filter(is_trusted).filter(|period| period.is_accepted || !is_port_open));
        }
        responses
    }

    fn logs(&self) -> impl Iterator<Item = MutexGuard<'_, NodeLog>> {
        self.logs.iter().map(|log| log.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A [`ResponsePeriod`] on the local clock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Period {
    first_at: Instant,
    last_at: Instant,
    is_accepted: bool,
    is_local: bool,
}

/// The measurements of one node.
struct NodeLog {
    node: String,
    /// The start of the node's probe on the local clock. The estimate is never too late, or a response from the
    /// previous owner could count for the next one.
    origin_at: Option<Instant>,
    /// The time at which the latest completed poll began.
    polled_at: Instant,
    /// The reason why that poll failed, if it did.
    error: Option<String>,
    periods: BTreeSet<Period>,
}

impl NodeLog {
    /// Returns a log that a thread keeps filling with the reports from `read`. Fails if the first read fails.
    fn follow(
        node: &str,
        read: impl Fn() -> anyhow::Result<ProbeReport> + Send + 'static,
    ) -> anyhow::Result<Arc<Mutex<NodeLog>>> {
        let (node, context) = (node.to_owned(), format!("{node} cannot measure"));
        let read = move || read().context(context.clone());
        let polled_at = Instant::now();
        read()?;
        let log = Arc::new(Mutex::new(NodeLog { node, origin_at: None, polled_at, error: None, periods: [].into() }));
        let weak = Arc::downgrade(&log);
        std::thread::spawn(move || {
            while let Some(log) = weak.upgrade() {
                let (polled_at, result) = (Instant::now(), read());
                log.lock().unwrap_or_else(PoisonError::into_inner).record_poll(polled_at, result);
                std::thread::sleep(POLL_INTERVAL);
            }
        });
        Ok(log)
    }

    fn record_poll(&mut self, polled_at: Instant, result: anyhow::Result<ProbeReport>) {
        (self.polled_at, self.error) = (polled_at, result.as_ref().err().map(|error| format!("{error:#}")));
        let Ok(ProbeReport { elapsed_ms, periods }) = result else { return };
        // The fastest poll gives the best estimate. A probe that has been restarted has a later origin, too.
        self.origin_at = self.origin_at.max(polled_at.checked_sub(Duration::from_millis(elapsed_ms)));
        let Some(origin_at) = self.origin_at else { return };
        for ResponsePeriod { first_ms, last_ms, is_accepted, is_local } in periods {
            let [first_at, last_at] = [first_ms, last_ms].map(|ms| origin_at + Duration::from_millis(ms));
            self.periods.insert(Period { first_at, last_at, is_accepted, is_local });
        }
    }
}

fn query_peer(socket: &Path, request: &Request) -> anyhow::Result<ProbeReport> {
    match query(socket, request, POLL_TIMEOUT) {
        Ok(Reply::Files { result }) => match *result {
            FileResult::Probed(report) => Ok(report),
            FileResult::Failed(reason) => bail!("{}", sanitize(&reason)),
            _ => bail!("its response was not understood"),
        },
        Ok(other) => Err(reply_error(&other)).context("the local hearthd has not passed the request on"),
        // The error of the connection would blame the local daemon, which is usually waiting for the peer.
        Err(_) => bail!("no report has arrived"),
    }
}

/// Returns the port at which the first check among `resources` reaches `address`.
pub(super) fn checked_port(resources: &[String], address: std::net::IpAddr) -> Option<u16> {
    resources.iter().filter(|id| id.split("::").next() == Some(CHECK_KEYWORD)).find_map(|id| {
        let arguments = HealthCheck::parse_arguments(id);
        let server = HealthCheck::parse(&arguments).ok()?.server()?;
        (server.host.parse() == Ok(address)).then_some(server.port)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a drill passes on a node whose firewall blocks only the port of the service.
    #[test]
    fn the_port_of_the_service_comes_from_its_check() {
        let port =
            |ids: &[&str]| checked_port(&Vec::from_iter(ids.iter().map(|id| id.to_string())), [10, 0, 0, 5].into());
        assert_eq!(port(&["10.0.0.5", "check::127.0.0.1:81", "check::https://10.0.0.5/health::ok"]), Some(443));
        assert_eq!(port(&["10.0.0.5", "proxy::10.0.0.5:80", "check::pg_isready"]), None);
    }
}
