//! The director's control socket. A request and its reply are one line of JSON each.

use hearth_api::{BalanceReply, BalanceRequest};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

/// The maximum length of a request.
const MAX_REQUEST_BYTES: u64 = 4096;
/// How long a client may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A request and the channel for its reply.
pub(super) type PendingRequest = (BalanceRequest, oneshot::Sender<BalanceReply>);

/// Creates the socket. An existing socket file is stale and is replaced, because the lock shows that no other director
/// is running.
pub(super) fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }

    let listener = UnixListener::bind(path)?;
    crate::admin::control::give_to_admins(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
    Ok(listener)
}

/// Accepts connections until the future is dropped.
pub(super) async fn accept_connections(listener: UnixListener, requests: mpsc::Sender<PendingRequest>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let connection = handle_connection(stream, requests.clone());
                tokio::spawn(tokio::time::timeout(REQUEST_TIMEOUT * 6, connection));
            }
            // The process is out of file descriptors. The open connections will end within their timeout.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Reads one request and writes its reply. A client that disconnects early gets no reply.
async fn handle_connection(stream: UnixStream, requests: mpsc::Sender<PendingRequest>) {
    let (reader, mut writer) = stream.into_split();
    let mut line = String::new();
    let mut reader = BufReader::new(reader.take(MAX_REQUEST_BYTES));
    let read = tokio::time::timeout(REQUEST_TIMEOUT, reader.read_line(&mut line)).await;

    let reply = match (read, serde_json::from_str(&line)) {
        (Ok(Ok(_)), Ok(request)) => {
            let (reply_tx, reply_rx) = oneshot::channel();
            if requests.send((request, reply_tx)).await.is_err() {
                return;
            }
            let Ok(reply) = reply_rx.await else { return };
            reply
        }
        _ => BalanceReply::Refused { reason: "invalid request".into() },
    };

    if let Ok(text) = serde_json::to_string(&reply) {
        let _ = writer.write_all((text + "\n").as_bytes()).await;
    }
}
