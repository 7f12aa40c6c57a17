//! Answers a load balancer's health probes on the port of `probe::` while the group is running here.

use super::{LeaseEnd, TaskContext};
use hearth_controller::AddressReport;
use hearth_net::PortGuard;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const HTTP_OK_RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
/// The maximum number of open connections. Further connections are closed at once, so that no client can exhaust the
/// daemon's file descriptors.
const MAX_CONNECTIONS: usize = 64;
/// The maximum lifetime of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of bytes that are read from one connection.
const MAX_REQUEST_BYTES: u64 = 16 << 10;
/// The time between two attempts to open a port that is in use.
const BIND_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after each connection. It keeps a flood from occupying the main thread, which has real-time priority.
const ACCEPT_PAUSE: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, PartialEq)]
pub(super) struct ProbePortSettings {
    /// How long the port stays reachable after the daemon has frozen.
    pub(super) lifetime: Duration,
    /// Whether the group has a virtual IP, whose lease then also limits the port.
    pub(super) is_leased: bool,
}

/// Answers health probes on `port` until the future is dropped.
pub(super) async fn serve_probe_port(context: TaskContext, port: u16, settings: ProbePortSettings) {
    let mut reported_error = None;
    let listener = loop {
        match listen_on_all_addresses(port) {
            Ok(listener) => break listener,
            Err(error) if reported_error.replace(error.kind()) == Some(error.kind()) => {}
            Err(error) => context.report(AddressReport::Probe { port, error: Some(error.to_string()) }),
        }
        tokio::time::sleep(BIND_RETRY_INTERVAL).await;
    };
    context.report(AddressReport::Probe { port, error: None });

    let warn_unguarded = |error: &io::Error| {
        tracing::warn!("the probe port {port} would accept connections even if hearthd were frozen: {error}");
    };
    let mut guard = PortGuard::new(port, settings.lifetime).inspect_err(warn_unguarded).ok();
    let lease = settings.is_leased.then_some(&context.lease);
    let (mut renewals, mut connections) = (tokio::time::interval(settings.lifetime / 8), JoinSet::new());
    renewals.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

    loop {
        tokio::select! {
            biased;
            _ = renewals.tick() => {
                let renewal = guard.as_ref().filter(|_| !lease.is_some_and(LeaseEnd::has_passed)).map(PortGuard::renew);
                // A guard that cannot be renewed would close the port of a healthy node.
                if let Some(Err(error)) = renewal {
                    warn_unguarded(&error);
                    guard = None;
                }
            }
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => {
                if let Ok((stream, _)) = accepted && connections.len() < MAX_CONNECTIONS {
                    connections.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, respond_to_probe(stream, lease.cloned())));
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Listens on all addresses of both families, or of IPv4 if the kernel has no IPv6.
fn listen_on_all_addresses(port: u16) -> io::Result<TcpListener> {
    let (socket, wildcard) = match Socket::new(Domain::IPV6, Type::STREAM, None) {
        Ok(socket) => socket.set_only_v6(false).map(|()| (socket, Ipv6Addr::UNSPECIFIED.into()))?,
        Err(_) => (Socket::new(Domain::IPV4, Type::STREAM, None)?, Ipv4Addr::UNSPECIFIED.into()),
    };

    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::new(wildcard, port).into())?;
    socket.listen(MAX_CONNECTIONS as i32)?;
    TcpListener::from_std(socket.into())
}

async fn respond_to_probe(mut stream: TcpStream, lease: Option<LeaseEnd>) -> io::Result<()> {
    if stream.read(&mut [0; 1024]).await? == 0 || lease.is_some_and(|lease| lease.has_passed()) {
        return Ok(());
    }

    stream.write_all(HTTP_OK_RESPONSE).await?;
    stream.shutdown().await?;
    // Closing with unread bytes would reset the connection, and the response could be lost.
    tokio::io::copy(&mut stream.take(MAX_REQUEST_BYTES), &mut tokio::io::sink()).await.map(drop)
}
