//! Probes a database or web server in its own protocol, and prints the time of each successful response.

use crate::options::option_value;
use anyhow::{Context, bail};
use std::ffi::OsString;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The interval between two probes. A probe does not wait for the response to an earlier one.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout for connecting, and for reading the response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The login request of an iSCSI discovery session (RFC 7143, 11.12). The status is in bytes 36 and 37 of the response.
const ISCSI_LOGIN: &[u8] =
    b"\x43\x87\0\0\0\0\0\x4a\x80\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\
    InitiatorName=iqn.2026-01.test:asks\0SessionType=Discovery\0AuthMethod=None\0\0\0";

/// A request to a service, and the bytes by which the response of a healthy server is recognised.
#[derive(Clone, Copy)]
struct ProbeExchange {
    request: &'static [u8],
    expected_bytes: &'static [u8],
    /// The offset of the expected bytes in the response.
    offset: usize,
}

fn exchange_for(kind: &str) -> Option<ProbeExchange> {
    let (request, expected_bytes, offset): (&[u8], &[u8], usize) = match kind {
        "http" => (b"GET / HTTP/1.0\r\n\r\n", b"200", 9),
        "redis" => (b"PING\r\n", b"+PONG", 0),
        // The server sends first, starting with protocol version 10. An error packet has 0xff at that offset.
        "mysql" => (b"", b"\x0a", 4),
        // A startup message of version 3.0. A server that is still replaying its log responds with an error instead of
        // `R`.
        "pgsql" => (b"\0\0\0\x25\0\x03\0\0user\0asks\0database\0postgres\0\0", b"R", 0),
        "iscsi" => (ISCSI_LOGIN, b"\0\0", 36),
        _ => return None,
    };
    Some(ProbeExchange { request, expected_bytes, offset })
}

/// Prints one line for each successful response: its wall-clock time in milliseconds. Exits when stdout is closed.
pub(crate) fn run(args: &[OsString]) -> anyhow::Result<()> {
    let kind = option_value(args, "--kind").context("--kind is missing")?;
    let exchange = exchange_for(&kind.to_string_lossy()).context("--kind is http, redis, mysql, pgsql or iscsi")?;
    let server: SocketAddr = option_value(args, "--at").context("--at is missing")?.to_string_lossy().parse()?;

    loop {
        std::thread::spawn(move || {
            if probe_server(server, exchange).is_ok() {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                if writeln!(std::io::stdout(), "{}", now.as_millis()).is_err() {
                    std::process::exit(0);
                }
            }
        });
        std::thread::sleep(PROBE_INTERVAL);
    }
}

fn probe_server(server: SocketAddr, exchange: ProbeExchange) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect_timeout(&server, PROBE_TIMEOUT)?;
    stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
    stream.write_all(exchange.request)?;

    let mut response = vec![0; exchange.offset + exchange.expected_bytes.len()];
    stream.read_exact(&mut response)?;
    if &response[exchange.offset..] != exchange.expected_bytes {
        bail!("unexpected response");
    }
    Ok(())
}
