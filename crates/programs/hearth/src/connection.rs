//! The client side of the control socket. A request is one line, and its response is one or more lines.

use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use hearth_api::{FileOperation, FileResult, Reply, Request, Status};
use hearth_display::{clock, sanitize, sanitize_lines};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The default path of the control socket.
pub(crate) const DEFAULT_SOCKET: &str = "/run/hearth/control";
/// The time limit for a response. The daemon always responds promptly, so one that exceeds this limit is hung.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The size limit for one response. A real response is never longer: 10,000 events of 1 KB each are 10 MB.
const MAX_LINE_BYTES: usize = 16 << 20;

/// A connection to the control socket of the daemon.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: UnixStream,
    path: PathBuf,
    read_buffer: Vec<u8>,
}

impl Connection {
    /// Connects to the daemon and sends the request.
    ///
    /// # Errors
    /// Fails if the daemon is not reachable, or if this user may not connect.
    pub(crate) fn open(path: &Path, request: &Request) -> Result<Connection, CliError> {
        let stream = connect(path)?;
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT)).map_err(|error| connection_lost_error(path, &error))?;

        let mut line = serde_json::to_string(request)
            .map_err(|error| CliError::new(Exit::Error, format!("cannot encode the request: {error}")))?;
        line.push('\n');

        let mut connection = Connection { stream, path: path.to_owned(), read_buffer: Vec::new() };
        match connection.stream.write_all(line.as_bytes()) {
            Ok(()) => Ok(connection),
            // A daemon that refuses this user sends a reply and closes the connection at once. That reply may still be
            // readable.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(connection),
            Err(error) => Err(connection_lost_error(path, &error)),
        }
    }

    /// Returns the next reply, or `None` if the daemon has closed the connection. Waits forever if `timeout` is `None`.
    ///
    /// # Errors
    /// Fails on a timeout, a broken connection, or a response that cannot be parsed.
    pub(crate) fn next_reply(&mut self, timeout: Option<Duration>) -> Result<Option<Reply>, CliError> {
        match self.receive(timeout)? {
            ReceiveOutcome::Reply(reply) => Ok(Some(reply)),
            ReceiveOutcome::Closed => Ok(None),
            ReceiveOutcome::TimedOut => Err(self.timeout_error(timeout.unwrap_or_default())),
        }
    }

    /// Waits for the next reply, and returns a timeout or a closed connection as a value. Waits forever if `timeout` is
    /// `None`.
    ///
    /// # Errors
    /// Fails on a broken connection, or a response that cannot be parsed.
    pub(crate) fn receive(&mut self, timeout: Option<Duration>) -> Result<ReceiveOutcome, CliError> {
        let line = match self.read_line(timeout)? {
            LineOutcome::Complete(line) => line,
            LineOutcome::Closed => return Ok(ReceiveOutcome::Closed),
            LineOutcome::TimedOut => return Ok(ReceiveOutcome::TimedOut),
        };

        serde_json::from_slice(&line).map(ReceiveOutcome::Reply).map_err(|error| {
            CliError::new(Exit::Error, format!("cannot parse the response of hearthd: {error}"))
                .help("hearth and hearthd are different versions, or another program is listening on the socket")
                .help(format!("compare `hearth --version` with `hearthd --version`; socket {}", self.path.display()))
        })
    }

    fn read_line(&mut self, timeout: Option<Duration>) -> Result<LineOutcome, CliError> {
        let deadline = timeout.map(|duration| Instant::now() + duration);
        let mut searched = 0;
        let mut chunk = [0; 16 << 10];

        loop {
            if let Some(end) = self.read_buffer[searched..].iter().position(|byte| *byte == b'\n') {
                let remainder = self.read_buffer.split_off(searched + end + 1);
                return Ok(LineOutcome::Complete(std::mem::replace(&mut self.read_buffer, remainder)));
            }

            searched = self.read_buffer.len();
            if searched > MAX_LINE_BYTES {
                return Err(CliError::new(Exit::Error, format!("the response on {} is too long", self.path.display())));
            }

            let remaining = deadline.map(|at| at.saturating_duration_since(Instant::now()));
            if remaining == Some(Duration::ZERO) {
                return Ok(LineOutcome::TimedOut);
            }

            self.stream.set_read_timeout(remaining).map_err(|error| connection_lost_error(&self.path, &error))?;
            match self.stream.read(&mut chunk) {
                Ok(0) => return Ok(LineOutcome::Closed),
                Ok(length) => self.read_buffer.extend_from_slice(&chunk[..length]),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // If the daemon is killed, the connection is reset instead of closed.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return Ok(LineOutcome::Closed),
                Err(error) => return Err(connection_lost_error(&self.path, &error)),
            }
        }
    }

    fn timeout_error(&self, waited: Duration) -> CliError {
        CliError::new(
            Exit::NoDaemon,
            format!("hearthd did not respond on {} within {} s", self.path.display(), waited.as_secs()),
        )
        .help("hearthd is hung or overloaded, and its services may be down; see `journalctl -u hearthd`")
        .mark_timeout()
    }
}

/// The result of waiting for a reply.
#[derive(Debug)]
pub(crate) enum ReceiveOutcome {
    /// A reply has arrived.
    Reply(Reply),
    /// The daemon closed the connection.
    Closed,
    /// No reply arrived before the timeout.
    TimedOut,
}

enum LineOutcome {
    Complete(Vec<u8>),
    Closed,
    TimedOut,
}

/// The interval after which a live display queries the status if the daemon has sent no update. Polling is needed
/// because latency and packet loss change without an event, and a hung daemon sends no updates.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// The status polling interval of non-interactive clients. The interval is long because every query wakes an idle node.
const BACKGROUND_REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The response timeout for a live display. It is short so that the operator soon sees that the daemon is hung.
const INTERACTIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Waits for the next status change, or queries the status after the refresh interval. The returned flag is true if the
/// daemon reported a change.
///
/// # Errors
/// Fails if the daemon closes the connection, does not respond in time, or replies with something other than a status.
pub(crate) fn next_status(watch: &mut Connection, is_interactive: bool) -> Result<(Box<Status>, bool), CliError> {
    let (interval, timeout) = if is_interactive {
        (REFRESH_INTERVAL, INTERACTIVE_TIMEOUT)
    } else {
        (BACKGROUND_REFRESH_INTERVAL, RESPONSE_TIMEOUT)
    };
    let (reply, is_new) = match watch.receive(Some(interval))? {
        ReceiveOutcome::Reply(reply) => (reply, true),
        ReceiveOutcome::Closed => return Err(closed_error(&watch.path)),
        ReceiveOutcome::TimedOut => (query(&watch.path, &Request::Status, timeout)?, false),
    };

    match reply {
        Reply::Status { status } => Ok((status, is_new)),
        other => Err(reply_error(&other)),
    }
}

/// Sends one request on a new connection, and returns the reply.
///
/// # Errors
/// The same as for [`Connection::open`] and [`Connection::next_reply`]. Also fails if the daemon closes the connection
/// without a reply.
pub(crate) fn query(path: &Path, request: &Request, timeout: Duration) -> Result<Reply, CliError> {
    Connection::open(path, request)?.next_reply(Some(timeout))?.ok_or_else(|| closed_error(path))
}

/// Runs a file operation on `node`. The outer error means that the request to the local daemon failed. The inner
/// error is the failure that `node` reported.
pub(crate) fn run_on_node(
    socket: &Path,
    node: &str,
    operation: FileOperation,
    timeout: Duration,
) -> Result<Result<FileResult, String>, CliError> {
    match query(socket, &Request::Files { node: node.to_owned(), operation: Box::new(operation) }, timeout)? {
        Reply::Files { result } => Ok(match *result {
            FileResult::Failed(reason) => Err(reason),
            result => Ok(result),
        }),
        other => Err(reply_error(&other)),
    }
}

/// Returns the error for a connection that the daemon has closed.
pub(crate) fn closed_error(path: &Path) -> CliError {
    CliError::new(Exit::NoDaemon, format!("hearthd closed the connection on {}", path.display()))
        .help("hearthd was stopped or restarted, or it refused this user (queries need the group hearth-view, and changes need root)")
}

/// Prints a [`Reply::Done`] with its duration and notes. Any other reply is returned as an error.
pub(crate) fn print_reply(reply: Reply) -> Result<Exit, CliError> {
    let Reply::Done { text, took_ms, notes } = reply else { return Err(reply_error(&reply)) };

    let (text, details) = text.split_once('\n').unwrap_or((&text, ""));
    let colon = if details.is_empty() { "" } else { ":" };
    let mut lines =
        format!("{} ({}){colon}\n", sanitize(text.trim_end_matches(['.', ':'])), clock::format_duration_ms(took_ms));
    if !details.is_empty() {
        lines.push_str(&format!("{}\n", sanitize_lines(details)));
    }

    for note in notes {
        // A note of several lines is a diagnostic about a file, which has its own label.
        let note_text =
            if note.trim_end().contains('\n') { sanitize_lines(&note) } else { format!("note: {}", sanitize(&note)) };
        lines.push_str(&format!("{note_text}\n"));
    }

    write_stdout(&lines)?;
    Ok(Exit::Success)
}

/// Converts a refusal, a failure or an unexpected reply into an error.
pub(crate) fn reply_error(reply: &Reply) -> CliError {
    match reply {
        Reply::Refused { reason, help, quorum } => {
            let exit = if *quorum { Exit::NoQuorum } else { Exit::Error };
            let error = CliError::new(exit, format!("refused: {reason}"));
            help.iter().fold(error, |error, line| error.help(line.as_str()))
        }
        Reply::Failed { reason, help } => {
            let error = CliError::new(Exit::Error, format!("failed: {reason}"));
            help.iter().fold(error, |error, line| error.help(line.as_str()))
        }
        Reply::ChangeFailed { error } => error.clone().into(),
        _ => CliError::new(Exit::Error, "hearthd sent an unexpected response")
            .help("hearth and hearthd are probably different versions"),
    }
}

fn connect(path: &Path) -> Result<UnixStream, CliError> {
    // connect(2) on a Unix socket has no timeout, and blocks while the backlog of the listener is full.
    let (sender, receiver) = mpsc::channel();
    let target = path.to_owned();
    std::thread::spawn(move || sender.send(UnixStream::connect(target)));

    match receiver.recv_timeout(RESPONSE_TIMEOUT) {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(connect_error(path, &error)),
        Err(_) => {
            Err(CliError::new(Exit::NoDaemon, format!("hearthd is not accepting connections on {}", path.display()))
                .help("hearthd is hung or overloaded, and its services may be down; see `journalctl -u hearthd`")
                .mark_timeout())
        }
    }
}

fn connect_error(path: &Path, error: &std::io::Error) -> CliError {
    // A daemon with another socket may have another directory too.
    let ha_cf = Path::new(crate::apply::DEFAULT_CONFIG_DIR).join("ha.cf");
    let is_unconfigured = path == Path::new(DEFAULT_SOCKET) && ha_cf.try_exists().is_ok_and(|exists| !exists);
    let path = path.display();
    match error.kind() {
        ErrorKind::NotFound if is_unconfigured => CliError::new(
            Exit::NoDaemon,
            format!("hearthd is not running on this node, which has no {}", ha_cf.display()),
        )
        .help(crate::help::FIRST_STEP)
        .help("to reach an existing cluster, add --node HOST"),
        ErrorKind::NotFound => {
            CliError::new(Exit::NoDaemon, format!("hearthd is not running on this node (no socket {path})"))
                .help("start it with `systemctl start hearthd`, or run `hearth status` on another node")
        }
        ErrorKind::ConnectionRefused => CliError::new(
            Exit::NoDaemon,
            format!("hearthd has died on this node, and nothing restarted it (socket {path})"),
        )
        .help("start it with `systemctl start hearthd`; `journalctl -u hearthd` shows why it died"),
        ErrorKind::PermissionDenied => {
            CliError::new(Exit::Error, format!("this user has no permission to connect to hearthd ({path})"))
                .help("to see the status, join the group hearth-view; to make changes, use sudo")
        }
        _ => CliError::new(Exit::NoDaemon, format!("cannot connect to hearthd on {path}: {error}"))
            .help("if hearthd uses another socket, pass --socket PATH or set HEARTH_SOCKET"),
    }
}

fn connection_lost_error(path: &Path, error: &std::io::Error) -> CliError {
    CliError::new(Exit::NoDaemon, format!("the connection to hearthd on {} was lost: {error}", path.display()))
        .help("hearthd was stopped or restarted; try again")
}
