//! The ICMP echo check, which tests whether a host is reachable at all.

use super::{describe_error, format_duration};
use anyhow::{Result, bail};
use hearth_net::checksum;
use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// The number of requests that are sent within the timeout, because one may be lost.
const PING_ATTEMPTS: u32 = 3;

/// A counter that distinguishes the checks of this process. The process id distinguishes them from those of other
/// processes.
static NEXT_SERIAL: AtomicU64 = AtomicU64::new(1);

/// Pings `ip` until it replies or `limit` has passed.
pub(super) async fn ping(ip: IpAddr, limit: Duration) -> Result<()> {
    let socket = open_socket(ip).map_err(describe_error)?;
    let payload = (u64::from(std::process::id()) << 32 | NEXT_SERIAL.fetch_add(1, Ordering::Relaxed)).to_be_bytes();
    for _ in 0..PING_ATTEMPTS {
        if let Err(error) = socket.send(&build_echo_request(ip, payload)).await {
            return Err(describe_error(error));
        }
        match timeout(limit / PING_ATTEMPTS, wait_for_reply(&socket, payload)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => return Err(describe_error(error)),
            Err(_) => {}
        }
    }
    bail!("no ping reply within {}", format_duration(limit))
}

/// Opens a socket that receives only from `ip`. It is wrapped as a `UdpSocket`, so that tokio polls it like any
/// datagram socket.
fn open_socket(ip: IpAddr) -> io::Result<UdpSocket> {
    let (domain, protocol) = match ip {
        IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4),
        IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6),
    };
    let socket =
        Socket::new(domain, Type::RAW, Some(protocol)).or_else(|_| Socket::new(domain, Type::DGRAM, Some(protocol)))?;
    socket.set_nonblocking(true)?;
    socket.connect(&SockAddr::from(SocketAddr::new(ip, 0)))?;
    UdpSocket::from_std(socket.into())
}

fn build_echo_request(ip: IpAddr, payload: [u8; 8]) -> Vec<u8> {
    let kind = if ip.is_ipv4() { 8 } else { 128 };
    let identifier = (std::process::id() as u16).to_be_bytes();
    let mut packet = vec![kind, 0, 0, 0, identifier[0], identifier[1], 0, 1];
    packet.extend_from_slice(&payload);
    if ip.is_ipv4() {
        // For IPv6, the kernel fills in the checksum.
        let sum = checksum(&packet);
        packet[2..4].copy_from_slice(&sum.to_be_bytes());
    }
    packet
}

async fn wait_for_reply(socket: &UdpSocket, payload: [u8; 8]) -> io::Result<()> {
    loop {
        let mut buffer = [0; 256];
        let count = socket.recv(&mut buffer).await?;
        if is_matching_reply(&buffer[..count], payload) {
            return Ok(());
        }
    }
}

/// Returns true for an echo reply with this payload. A raw IPv4 socket includes the IP header, and a host that pings
/// itself also receives its own request.
fn is_matching_reply(packet: &[u8], payload: [u8; 8]) -> bool {
    let header_len = packet.first().filter(|first| **first >> 4 == 4).map_or(0, |first| usize::from(first & 0x0f) * 4);
    let icmp = packet.get(header_len..).unwrap_or_default();
    matches!(icmp.first(), Some(0 | 129)) && icmp.get(8..16) == Some(&payload[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reply_with_the_same_payload_counts() {
        let mut packet = build_echo_request(IpAddr::from([192, 0, 2, 1]), *b"12345678");
        assert!(!is_matching_reply(&packet, *b"12345678"), "a request is not a reply");
        packet[0] = 0;
        assert!(is_matching_reply(&packet, *b"12345678"));
        assert!(!is_matching_reply(&packet, *b"12345679"));
        let with_header = [&[0x45; 20][..], &packet].concat();
        assert!(is_matching_reply(&with_header, *b"12345678"));
        assert!(!is_matching_reply(&[0x45], *b"12345678"));
    }
}
