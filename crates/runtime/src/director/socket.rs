//! Where a director is asked: one line of JSON, one line of answer.

use hearth_control::{BalanceReply, BalanceRequest};
use nix::unistd::{Group, chown};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

/// Longest request, and how long a client may take for it.
const LONGEST: u64 = 4096;
const PATIENCE: Duration = Duration::from_secs(10);
/// The group whose members may ask.
const GROUP: &str = "haclient";

/// A request, and where its answer goes.
pub(super) type Asked = (BalanceRequest, oneshot::Sender<BalanceReply>);

/// Makes the socket. One of a dead process is replaced: the lock has shown that no other one lives.
pub(super) fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    if let Ok(Some(group)) = Group::from_name(GROUP) {
        chown(path, None, Some(group.gid))?;
    }
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
    Ok(listener)
}

/// Serves for ever.
pub(super) async fn serve(listener: UnixListener, asked: mpsc::Sender<Asked>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(tokio::time::timeout(PATIENCE * 6, answer(stream, asked.clone())))),
            // Out of descriptors: those that are open end within their patience.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// A client that hangs up before its answer gets none.
async fn answer(stream: UnixStream, asked: mpsc::Sender<Asked>) {
    let (reader, mut writer) = stream.into_split();
    let mut line = String::new();
    let mut reader = BufReader::new(reader.take(LONGEST));
    let read = tokio::time::timeout(PATIENCE, reader.read_line(&mut line)).await;
    let reply = match (read, serde_json::from_str(&line)) {
        (Ok(Ok(_)), Ok(request)) => {
            let (sender, answer) = oneshot::channel();
            if asked.send((request, sender)).await.is_err() {
                return;
            }
            let Ok(reply) = answer.await else { return };
            reply
        }
        _ => BalanceReply::Refused { reason: "invalid request".into() },
    };
    if let Ok(text) = serde_json::to_string(&reply) {
        let _ = writer.write_all((text + "\n").as_bytes()).await;
    }
}
