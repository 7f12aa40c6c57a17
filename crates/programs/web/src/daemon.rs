//! An asynchronous client for the daemon's control socket.

use hearth_api::{Reply, Request, Status, TimelineEvent};
use hearth_display::status::directors;
use hearth_display::status::directors::run_dir;
use hearth_runtime::director::director_views;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};

/// The time after which an unresponsive daemon is considered dead. Load balancers do not wait longer either.
pub(crate) const DAEMON_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum size of a reply in bytes. The daemon never sends a longer one.
const MAX_REPLY_BYTES: u64 = 16 << 20;
/// The number of recent events from which failovers are reconstructed.
const EVENT_HISTORY_LEN: usize = 1000;

/// The reason why a query failed. It can be cloned, because queries that wait at the same time share one result.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum DaemonError {
    #[error("hearthd is not accepting connections on this node")]
    NotAccepting,
    #[error("hearthd is not running on this node")]
    NotRunning,
    #[error("permission denied: this user is not in the group hearth-view")]
    PermissionDenied,
    #[error("cannot connect to hearthd on this node: {0}")]
    Connect(Arc<std::io::Error>),
    #[error("hearthd was stopped or restarted on this node")]
    Closed,
    #[error("hearthd did not respond within {} s on this node", DAEMON_TIMEOUT.as_secs())]
    Timeout,
    #[error("hearthd refused the request: {reason}{}", .help.as_ref().map(|help| format!("; {help}")).unwrap_or_default())]
    Refused { reason: String, help: Option<String> },
    #[error("{0}")]
    Encode(Arc<serde_json::Error>),
    #[error("cannot parse the response of hearthd: {0}")]
    Decode(Arc<serde_json::Error>),
    #[error("hearthd sent an unexpected response")]
    UnexpectedResponse,
    #[error("hearthd sent no events")]
    NoEvents,
}

/// A connection to the control socket, which carries one request at a time.
#[derive(Debug)]
pub(crate) struct DaemonConnection {
    reader: BufReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    /// The part of a reply that has arrived so far.
    partial_reply: Vec<u8>,
}

impl DaemonConnection {
    /// Connects to the daemon.
    ///
    /// # Errors
    /// The connection failed or timed out.
    pub(crate) async fn open(socket: &Path) -> Result<DaemonConnection, DaemonError> {
        let connect = tokio::time::timeout(DAEMON_TIMEOUT, UnixStream::connect(socket));
        let stream = connect.await.map_err(|_| DaemonError::NotAccepting)?;
        let stream = stream.map_err(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => DaemonError::NotRunning,
            ErrorKind::PermissionDenied => DaemonError::PermissionDenied,
            _ => DaemonError::Connect(Arc::new(error)),
        })?;

        let (reader, writer) = stream.into_split();
        Ok(DaemonConnection { reader: BufReader::new(reader), writer, partial_reply: Vec::new() })
    }

    /// Sends a request and returns its first reply.
    ///
    /// # Errors
    /// As [`DaemonConnection::read_reply`].
    pub(crate) async fn request(&mut self, request: &Request) -> Result<Reply, DaemonError> {
        let mut line = serde_json::to_vec(request).map_err(|error| DaemonError::Encode(Arc::new(error)))?;
        line.push(b'\n');
        // If the daemon refuses this user, it closes the connection at once. Ignore the write error and read the
        // refusal.
        let _ = self.writer.write_all(&line).await;
        self.read_reply().await
    }

    /// Waits for the next reply, without a timeout. No data is lost if the future is dropped.
    ///
    /// # Errors
    /// The daemon closed the connection, refused the request, or sent an invalid reply.
    pub(crate) async fn read_reply(&mut self) -> Result<Reply, DaemonError> {
        let remaining = MAX_REPLY_BYTES.saturating_sub(self.partial_reply.len() as u64);
        let read = (&mut self.reader).take(remaining).read_until(b'\n', &mut self.partial_reply).await;
        let line = std::mem::take(&mut self.partial_reply);
        match read {
            Ok(_) if line.last() == Some(&b'\n') => {}
            _ => return Err(DaemonError::Closed),
        }

        match serde_json::from_slice(&line) {
            Ok(Reply::Refused { reason, help, .. }) => Err(DaemonError::Refused { reason, help }),
            Ok(reply) => Ok(reply),
            Err(error) => Err(DaemonError::Decode(Arc::new(error))),
        }
    }
}

type Responder<T> = oneshot::Sender<Result<T, DaemonError>>;

enum DaemonQuery {
    Status(Responder<Arc<Status>>),
    Events(Responder<Arc<Vec<TimelineEvent>>>),
}

/// Queries the daemon for any number of HTTP clients over one connection.
///
/// Queries that wait at the same time share one reply. Nothing is cached: a reply is always newer than the query that it
/// answers, so a load balancer is never told about a former owner.
#[derive(Clone, Debug)]
pub(crate) struct DaemonClient {
    /// The queue of pending queries. Each HTTP connection has one query at a time, so the connection limit bounds the
    /// queue.
    queries: mpsc::UnboundedSender<DaemonQuery>,
}

impl DaemonClient {
    /// Starts the task that owns the connection. It connects when the first query arrives.
    pub(crate) fn start(socket: PathBuf) -> DaemonClient {
        let (queries, receiver) = mpsc::unbounded_channel();
        tokio::spawn(DaemonSession { socket, connection: None }.serve_queries(receiver));
        DaemonClient { queries }
    }

    /// Returns the current status.
    ///
    /// # Errors
    /// The daemon did not answer in time.
    pub(crate) async fn status(&self) -> Result<Arc<Status>, DaemonError> {
        self.query(DaemonQuery::Status).await
    }

    /// Returns the newest events, oldest first, including those of earlier runs of the daemon.
    ///
    /// # Errors
    /// The daemon did not answer in time.
    pub(crate) async fn events(&self) -> Result<Arc<Vec<TimelineEvent>>, DaemonError> {
        self.query(DaemonQuery::Events).await
    }

    async fn query<T>(&self, query: fn(Responder<T>) -> DaemonQuery) -> Result<T, DaemonError> {
        let (responder, response) = oneshot::channel();
        // If the query cannot be delivered, its responder is dropped, and the caller gets the timeout error below.
        let _ = self.queries.send(query(responder));
        response.await.unwrap_or(Err(DaemonError::Timeout))
    }
}

struct DaemonSession {
    socket: PathBuf,
    connection: Option<DaemonConnection>,
}

impl DaemonSession {
    async fn serve_queries(mut self, mut queries: mpsc::UnboundedReceiver<DaemonQuery>) {
        let mut batch = Vec::new();
        while queries.recv_many(&mut batch, usize::MAX).await > 0 {
            let (mut status_responders, mut event_responders) = (Vec::new(), Vec::new());
            for query in batch.drain(..) {
                match query {
                    DaemonQuery::Status(responder) => status_responders.push(responder),
                    DaemonQuery::Events(responder) => event_responders.push(responder),
                }
            }

            if !status_responders.is_empty() {
                let status = self.status().await.map(Arc::new);
                if matches!(status, Err(DaemonError::Timeout)) {
                    // The daemon hangs, so fail the queries that arrived in the meantime too. They would otherwise wait
                    // for a second timeout.
                    while queries.try_recv().is_ok() {}
                    continue;
                }
                status_responders.into_iter().for_each(|responder| _ = responder.send(status.clone()));
            }

            if !event_responders.is_empty() {
                let events = self.events().await.map(Arc::new);
                event_responders.into_iter().for_each(|responder| _ = responder.send(events.clone()));
            }
        }
    }

    async fn status(&mut self) -> Result<Status, DaemonError> {
        let Reply::Status { mut status } = self.request(&Request::Status).await? else {
            return Err(DaemonError::UnexpectedResponse);
        };

        let run_directory = run_dir(&self.socket).to_owned();
        // If the directors do not respond, the status contains only the daemon's information.
        let director_views =
            tokio::task::spawn_blocking(move || director_views(&run_directory)).await.unwrap_or_default();
        status.directors = directors::listed_directors(director_views);
        Ok(*status)
    }

    async fn events(&mut self) -> Result<Vec<TimelineEvent>, DaemonError> {
        match self.request(&Request::Timeline { last: Some(EVENT_HISTORY_LEN), subject: None, follow: false }).await? {
            Reply::Timeline { events, .. } => Ok(with_unique_ids(events)),
            _ => Err(DaemonError::NoEvents),
        }
    }

    /// Sends a request. The connection is reused only after a reply, so that a late reply is never mistaken for the
    /// reply to the next request.
    async fn request(&mut self, request: &Request) -> Result<Reply, DaemonError> {
        let exchange = async {
            // The daemon closes idle connections, and may have been restarted.
            if let Some(mut connection) = self.connection.take()
                && let Ok(reply) = connection.request(request).await
            {
                return Ok::<_, DaemonError>((reply, connection));
            }
            let mut connection = DaemonConnection::open(&self.socket).await?;
            Ok((connection.request(request).await?, connection))
        };

        let (reply, connection) =
            tokio::time::timeout(DAEMON_TIMEOUT, exchange).await.map_err(|_| DaemonError::Timeout)??;
        self.connection = Some(connection);
        Ok(reply)
    }
}

/// Shifts the ids of each run of the daemon past those of the run before it. Every run counts from 1, so a cause would
/// otherwise be found in the wrong run.
fn with_unique_ids(mut events: Vec<TimelineEvent>) -> Vec<TimelineEvent> {
    let mut offset = 0_u64;
    for run in events.chunk_by_mut(|first, second| first.incarnation == second.incarnation) {
        let shift = move |id: u64| id.saturating_add(offset);
        for event in run {
            (event.id, event.cause) = (shift(event.id), event.cause.map(shift));
            offset = offset.max(event.id);
        }
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: the page blames a failover on an unrelated event from before a restart.
    #[test]
    fn a_cause_is_never_an_event_of_another_run() {
        let event = |(run, id, cause): (&str, u64, Option<u64>)| {
            let json = serde_json::json!({"run": run, "id": id, "cause": cause, "wall_ms": 0, "at_ns": 0,
                "severity": "info", "name": "", "subject": "", "text": ""});
            serde_json::from_value(json).unwrap()
        };
        let events = [("old", 2, None), ("old", 3, Some(2)), ("new", 1, None), ("new", 2, None), ("new", 3, Some(2))];
        let events = with_unique_ids(events.map(event).into());
        let ids: Vec<_> = events.iter().map(|event| (event.id, event.cause)).collect();
        assert_eq!(ids, [(2, None), (3, Some(2)), (4, None), (5, None), (6, Some(5))]);
    }
}
