//! A mock system bus for tests. It accepts one connection, and responds through the test's callback.

use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use std::io::IoSlice;
use std::os::fd::{AsRawFd, RawFd};
use std::path::{Path, PathBuf};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use zbus::Message;

/// A reaction to a method call.
pub(super) enum MockAction {
    Send(Message),
    Disconnect,
}

/// Returns an empty response to a call.
pub(super) fn empty_response(call: &Message) -> MockAction {
    MockAction::Send(Message::method_return(&call.header()).build(&()).unwrap())
}

/// Returns an error response to a call.
pub(super) fn error_response(call: &Message, name: &str) -> MockAction {
    MockAction::Send(Message::error(&call.header(), name).build(&"refused").unwrap())
}

/// Starts the bus and returns its socket. `respond` handles every call but `Hello`.
pub(super) fn spawn_bus(
    directory: &Path,
    mut respond: impl FnMut(&Message) -> Vec<MockAction> + Send + 'static,
) -> PathBuf {
    let socket = directory.join("bus");
    let listener = UnixListener::bind(&socket).unwrap();
    tokio::spawn(async move {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        authenticate(&mut stream).await;
        while let Some(call) = receive(&mut stream).await {
            let actions = match call.header().member().unwrap().as_str() {
                "Hello" => vec![MockAction::Send(Message::method_return(&call.header()).build(&":1.1").unwrap())],
                _ => respond(&call),
            };
            for action in actions {
                let MockAction::Send(message) = action else { return };
                // The client may have disconnected already.
                let _ = send(stream.get_mut(), &message).await;
            }
        }
    });
    socket
}

/// Sends a message. Its file descriptors accompany the first byte.
async fn send(stream: &mut UnixStream, message: &Message) -> std::io::Result<()> {
    let data = message.data();
    let descriptors: Vec<RawFd> = data.fds().iter().map(AsRawFd::as_raw_fd).collect();
    if descriptors.is_empty() {
        return stream.write_all(data).await;
    }
    let rights = [ControlMessage::ScmRights(&descriptors)];
    sendmsg::<()>(stream.as_raw_fd(), &[IoSlice::new(&data[..1])], &rights, MsgFlags::empty(), None)?;
    stream.write_all(&data[1..]).await
}

async fn authenticate(stream: &mut BufReader<UnixStream>) {
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await.unwrap();
        let response = match line.trim_matches(['\0', '\r', '\n']) {
            "BEGIN" => return,
            "NEGOTIATE_UNIX_FD" => "AGREE_UNIX_FD\r\n",
            _ => "OK 0123456789abcdef0123456789abcdef\r\n",
        };
        stream.write_all(response.as_bytes()).await.unwrap();
    }
}

async fn receive(stream: &mut BufReader<UnixStream>) -> Option<Message> {
    let mut bytes = vec![0; 16];
    stream.read_exact(&mut bytes).await.ok()?;
    let length = |offset: usize| u32::from_ne_bytes(bytes[offset..offset + 4].try_into().unwrap()) as usize;
    let (body, fields) = (length(4), length(12));
    bytes.resize(16 + fields.next_multiple_of(8) + body, 0);
    stream.read_exact(&mut bytes[16..]).await.ok()?;
    Some(Message::from_parts(bytes, &mut Vec::new()).unwrap())
}
