//! The client's end of the control socket, without waiting threads.

use crate::lvs::run_folder;
use crate::view::directors;
use hearth_control::{Reply, Request, Status, TimelineEvent};
use hearth_runtime::director::views;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};

/// A daemon that does not answer within this span is taken for dead: load balancers do not wait longer either.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);
/// A longer answer is not the daemon's.
const LONGEST: u64 = 16 << 20;
/// Events that failovers are read from.
const EVENTS: usize = 1000;

/// One connection, which carries one request at a time.
#[derive(Debug)]
pub(crate) struct Connection {
    reader: BufReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    /// The part of a reply that has arrived so far.
    line: Vec<u8>,
}

impl Connection {
    /// Connects to the daemon.
    ///
    /// # Errors
    /// Nobody answers there; the text is a sentence for people.
    pub(crate) async fn open(socket: &Path) -> Result<Connection, String> {
        let connect = tokio::time::timeout(PATIENCE, UnixStream::connect(socket));
        let stream = connect.await.map_err(|_| "hearthd is not accepting connections on this node".to_owned())?;
        let stream = stream.map_err(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => "hearthd is not running on this node".to_owned(),
            ErrorKind::PermissionDenied => "permission denied: this user is not in the group hearth-view".to_owned(),
            _ => format!("cannot connect to hearthd on this node: {error}"),
        })?;
        let (reader, writer) = stream.into_split();
        Ok(Connection { reader: BufReader::new(reader), writer, line: Vec::new() })
    }

    /// Sends a request and returns its first reply.
    ///
    /// # Errors
    /// As [`Connection::reply`].
    pub(crate) async fn request(&mut self, request: &Request) -> Result<Reply, String> {
        let mut line = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        line.push(b'\n');
        // A daemon that refuses this user closes at once: its word is there to read.
        let _ = self.writer.write_all(&line).await;
        self.reply().await
    }

    /// The next reply, however long that takes. No data is lost if the future is dropped.
    ///
    /// # Errors
    /// The daemon went away, refused, or gave an answer that is none.
    pub(crate) async fn reply(&mut self) -> Result<Reply, String> {
        let room = LONGEST.saturating_sub(self.line.len() as u64);
        let read = (&mut self.reader).take(room).read_until(b'\n', &mut self.line).await;
        let line = std::mem::take(&mut self.line);
        match read {
            Ok(_) if line.last() == Some(&b'\n') => {}
            _ => return Err("hearthd was stopped or restarted on this node".to_owned()),
        }
        match serde_json::from_slice(&line) {
            Ok(Reply::Refused { reason, help, .. }) => Err(format!(
                "hearthd refused the request: {reason}{}",
                help.map(|help| format!("; {help}")).unwrap_or_default()
            )),
            Ok(reply) => Ok(reply),
            Err(error) => Err(format!("cannot parse the response of hearthd: {error}")),
        }
    }
}

type Responder<T> = oneshot::Sender<Result<T, String>>;

enum Query {
    Status(Responder<Arc<Status>>),
    Events(Responder<Arc<Vec<TimelineEvent>>>),
}

/// Queries the daemon for any number of HTTP clients over one connection.
///
/// Queries that wait at the same time share one reply. Nothing is cached: a reply is always newer than the query that it
/// answers, so a load balancer is never told about a former owner.
#[derive(Clone, Debug)]
pub(crate) struct Daemon {
    /// Bounded by the number of HTTP connections, each of which has one query at a time.
    queries: mpsc::UnboundedSender<Query>,
}

impl Daemon {
    /// Starts the task that owns the connection. It connects when the first query arrives.
    pub(crate) fn start(socket: PathBuf) -> Daemon {
        let (queries, receiver) = mpsc::unbounded_channel();
        tokio::spawn(Session { socket, connection: None }.serve(receiver));
        Daemon { queries }
    }

    /// Returns the current status.
    ///
    /// # Errors
    /// The daemon did not answer in time.
    pub(crate) async fn status(&self) -> Result<Arc<Status>, String> {
        self.query(Query::Status).await
    }

    /// Returns the newest events, oldest first.
    ///
    /// # Errors
    /// The daemon did not answer in time.
    pub(crate) async fn events(&self) -> Result<Arc<Vec<TimelineEvent>>, String> {
        self.query(Query::Events).await
    }

    async fn query<T>(&self, query: fn(Responder<T>) -> Query) -> Result<T, String> {
        let (responder, response) = oneshot::channel();
        // A query that is not delivered drops its responder.
        let _ = self.queries.send(query(responder));
        response.await.unwrap_or_else(|_| Err(timed_out()))
    }
}

struct Session {
    socket: PathBuf,
    connection: Option<Connection>,
}

impl Session {
    async fn serve(mut self, mut queries: mpsc::UnboundedReceiver<Query>) {
        let mut batch = Vec::new();
        while queries.recv_many(&mut batch, usize::MAX).await > 0 {
            let (mut for_status, mut for_events) = (Vec::new(), Vec::new());
            for query in batch.drain(..) {
                match query {
                    Query::Status(responder) => for_status.push(responder),
                    Query::Events(responder) => for_events.push(responder),
                }
            }
            if !for_status.is_empty() {
                let status = self.status().await.map(Arc::new);
                if status.as_ref().is_err_and(|error| *error == timed_out()) {
                    // Queries that arrived meanwhile would otherwise wait twice as long for a daemon that hangs.
                    while queries.try_recv().is_ok() {}
                    continue;
                }
                for_status.into_iter().for_each(|responder| _ = responder.send(status.clone()));
            }
            if !for_events.is_empty() {
                let events = self.events().await.map(Arc::new);
                for_events.into_iter().for_each(|responder| _ = responder.send(events.clone()));
            }
        }
    }

    async fn status(&mut self) -> Result<Status, String> {
        let Reply::Status { mut status } = self.request(&Request::Status).await? else {
            return Err("hearthd sent an unexpected response".to_owned());
        };
        let run = run_folder(&self.socket).to_owned();
        // Without an answer of theirs the status is what the daemon knows.
        let known = tokio::task::spawn_blocking(move || views(&run)).await.unwrap_or_default();
        directors::join(&mut status, known);
        Ok(*status)
    }

    async fn events(&mut self) -> Result<Vec<TimelineEvent>, String> {
        match self.request(&Request::Timeline { last: Some(EVENTS), subject: None, follow: false }).await? {
            Reply::Timeline { events, .. } => Ok(events),
            _ => Err("hearthd sent no events".to_owned()),
        }
    }

    /// Sends a request. The connection is kept only after a reply, so that a late reply is never taken for the next one.
    async fn request(&mut self, request: &Request) -> Result<Reply, String> {
        let exchange = async {
            // The daemon closes idle connections, and may have been restarted.
            if let Some(mut connection) = self.connection.take()
                && let Ok(reply) = connection.request(request).await
            {
                return Ok::<_, String>((reply, connection));
            }
            let mut connection = Connection::open(&self.socket).await?;
            Ok((connection.request(request).await?, connection))
        };
        let (reply, connection) = tokio::time::timeout(PATIENCE, exchange).await.map_err(|_| timed_out())??;
        self.connection = Some(connection);
        Ok(reply)
    }
}

fn timed_out() -> String {
    format!("hearthd did not respond within {} s on this node", PATIENCE.as_secs())
}
