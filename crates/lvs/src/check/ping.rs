//! ICMP echo: whether a machine is there at all.

use super::{Verdict, plain, span};
use hearth_net::checksum;
use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// So many questions in the time that there is: one may get lost.
const TRIES: u32 = 3;

/// Each question is told from all others of this process, and of another one by its identifier.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// Asks until it answers, for that long.
pub(super) async fn ask(ip: IpAddr, limit: Duration) -> Verdict {
    let socket = open(ip).map_err(|error| plain(&error))?;
    let payload = (u64::from(std::process::id()) << 32 | NEXT.fetch_add(1, Ordering::Relaxed)).to_be_bytes();
    for _ in 0..TRIES {
        if let Err(error) = socket.send(&question(ip, payload)).await {
            return Err(plain(&error));
        }
        match timeout(limit / TRIES, answer(&socket, payload)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => return Err(plain(&error)),
            Err(_) => {}
        }
    }
    Err(format!("no ping reply within {}", span(limit)))
}

/// A socket that hears that machine only. tokio waits for it as for any socket of datagrams.
fn open(ip: IpAddr) -> io::Result<UdpSocket> {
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

fn question(ip: IpAddr, payload: [u8; 8]) -> Vec<u8> {
    let kind = if ip.is_ipv4() { 8 } else { 128 };
    let identifier = (std::process::id() as u16).to_be_bytes();
    let mut packet = vec![kind, 0, 0, 0, identifier[0], identifier[1], 0, 1];
    packet.extend_from_slice(&payload);
    if ip.is_ipv4() {
        // Of IPv6 the kernel fills it in.
        let sum = checksum(&packet);
        packet[2..4].copy_from_slice(&sum.to_be_bytes());
    }
    packet
}

async fn answer(socket: &UdpSocket, payload: [u8; 8]) -> io::Result<()> {
    loop {
        let mut buffer = [0; 256];
        let count = socket.recv(&mut buffer).await?;
        if is_answer(&buffer[..count], payload) {
            return Ok(());
        }
    }
}

/// A raw socket of IPv4 gives the header of the packet too. A machine that asks itself hears its own question as well.
fn is_answer(packet: &[u8], payload: [u8; 8]) -> bool {
    let header = packet.first().filter(|first| **first >> 4 == 4).map_or(0, |first| usize::from(first & 0x0f) * 4);
    let icmp = packet.get(header..).unwrap_or_default();
    matches!(icmp.first(), Some(0 | 129)) && icmp.get(8..16) == Some(&payload[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_to_this_question_counts() {
        let mut answer = question(IpAddr::from([192, 0, 2, 1]), *b"12345678");
        assert!(!is_answer(&answer, *b"12345678"), "the question itself");
        answer[0] = 0;
        assert!(is_answer(&answer, *b"12345678"));
        assert!(!is_answer(&answer, *b"12345679"));
        let with_header = [&[0x45; 20][..], &answer].concat();
        assert!(is_answer(&with_header, *b"12345678"));
        assert!(!is_answer(&[0x45], *b"12345678"));
    }
}
