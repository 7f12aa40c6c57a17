//! ICMP echo with a random payload that only the recipient can know (R-MEM-9).

use super::packet::checksum;
use super::source::SourceSelector;
use nix::errno::Errno;
use nix::sys::socket::{SockaddrStorage, recvfrom};
use socket2::{Domain, Protocol, Socket, Type};
use std::fs::File;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::{Mutex, PoisonError};

const ECHO_REQUEST: [u8; 2] = [8, 128];
const ECHO_REPLY: [u8; 2] = [0, 129];
/// The sequence number by which a daemon recognises the echo requests with which its peer probes it (R-PAIR-2).
const PEER_PROBE_SEQUENCE: [u8; 2] = *b"HT";

/// A non-blocking sender of echo requests and receiver of their replies, for IPv4 and IPv6.
#[derive(Debug)]
pub struct Pinger {
    v4: Socket,
    /// The IPv6 socket; `None` on a node without IPv6.
    v6: Option<Socket>,
    random: File,
    identifier: u16,
    sources: Mutex<SourceSelector>,
}

impl Pinger {
    /// Opens raw sockets (CAP_NET_RAW), or else unprivileged ICMP sockets if `ping_group_range` allows them.
    pub fn new() -> io::Result<Pinger> {
        let v4 = open_socket(Domain::IPV4, Protocol::ICMPV4)?;
        let v6 = open_socket(Domain::IPV6, Protocol::ICMPV6).ok();
        Ok(Pinger {
            v4,
            v6,
            random: File::open("/dev/urandom")?,
            identifier: std::process::id() as u16,
            sources: Mutex::default(),
        })
    }

    /// Sends an echo request, and returns the payload that identifies its reply.
    pub fn send(&self, to: IpAddr) -> io::Result<u64> {
        self.send_with_sequence(to, [0, 1])
    }

    /// Sends an echo request that [`Pinger::receive_with_probes`] recognises on the recipient.
    pub(crate) fn probe_peer(&self, to: IpAddr) -> io::Result<u64> {
        self.send_with_sequence(to, PEER_PROBE_SEQUENCE)
    }

    fn send_with_sequence(&self, to: IpAddr, sequence: [u8; 2]) -> io::Result<u64> {
        let mut payload = [0; 8];
        (&self.random).read_exact(&mut payload)?;

        let family = usize::from(to.is_ipv6());
        let mut packet = vec![ECHO_REQUEST[family], 0, 0, 0];
        packet.extend_from_slice(&self.identifier.to_be_bytes());
        packet.extend_from_slice(&sequence);
        packet.extend_from_slice(&payload);
        if to.is_ipv4() {
            // For IPv6, the kernel fills in the checksum.
            let sum = checksum(&packet);
            packet[2..4].copy_from_slice(&sum.to_be_bytes());
        }

        let socket = match to {
            IpAddr::V4(_) => &self.v4,
            IpAddr::V6(_) => self.v6.as_ref().ok_or_else(|| io::Error::from(Errno::EAFNOSUPPORT))?,
        };
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).send(socket, &packet, SocketAddr::new(to, 0))?;
        Ok(u64::from_be_bytes(payload))
    }

    /// Returns the sender and payload of each reply that has arrived. Replies to other programs are included, so the
    /// caller must compare the payloads with those that it sent.
    pub fn receive(&self) -> Vec<(IpAddr, u64)> {
        self.receive_with_probes().0
    }

    /// Returns the replies, and whether a peer's probe has arrived. A raw socket receives every request that the kernel answers.
    pub(crate) fn receive_with_probes(&self) -> (Vec<(IpAddr, u64)>, bool) {
        let (mut replies, mut is_probed) = (Vec::new(), false);
        for socket in std::iter::once(&self.v4).chain(&self.v6) {
            let mut buffer = [0; 2048];
            // Each pending error, such as an unreachable host, is reported once and carries no reply.
            loop {
                match recvfrom::<SockaddrStorage>(socket.as_raw_fd(), &mut buffer) {
                    Ok((length, from)) => {
                        is_probed |= is_peer_probe(&buffer[..length]);
                        replies
                            .extend(from.and_then(|from| Some((sender_ip(&from)?, parse_reply(&buffer[..length])?))));
                    }
                    Err(Errno::EAGAIN | Errno::EBADF) => break,
                    Err(_) => {}
                }
            }
        }
        (replies, is_probed)
    }

    /// Returns the sockets to poll: the IPv4 socket, and the IPv6 socket if there is one.
    pub fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        std::iter::once(self.v4.as_fd()).chain(self.v6.as_ref().map(AsFd::as_fd))
    }
}

fn open_socket(domain: Domain, protocol: Protocol) -> io::Result<Socket> {
    let socket =
        Socket::new(domain, Type::RAW, Some(protocol)).or_else(|_| Socket::new(domain, Type::DGRAM, Some(protocol)))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn sender_ip(from: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = from.as_sockaddr_in().map(|from| IpAddr::V4(from.ip()));
    v4.or_else(|| from.as_sockaddr_in6().map(|from| IpAddr::V6(from.ip())))
}

/// Returns an echo message of one of the given types. Skips the IP header, which a raw IPv4 socket includes.
fn echo_message(packet: &[u8], kinds: [u8; 2]) -> Option<&[u8]> {
    let first = *packet.first()?;
    let header_len = if first >> 4 == 4 && first & 0x0f >= 5 { usize::from(first & 0x0f) * 4 } else { 0 };
    packet.get(header_len..header_len + 16).filter(|icmp| kinds.contains(&icmp[0]))
}

/// Returns the payload of an echo reply.
fn parse_reply(packet: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(echo_message(packet, ECHO_REPLY)?[8..].try_into().ok()?))
}

fn is_peer_probe(packet: &[u8]) -> bool {
    echo_message(packet, ECHO_REQUEST).is_some_and(|icmp| icmp[6..8] == PEER_PROBE_SEQUENCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_read_with_and_without_ip_header() {
        let icmp = [0u8, 0, 0, 0, 1, 1, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7];
        assert_eq!(parse_reply(&icmp), Some(7));
        let mut with_header = vec![0u8; 20];
        with_header[0] = 0x45;
        with_header.extend_from_slice(&icmp);
        assert_eq!(parse_reply(&with_header), Some(7));
        for length in 0..with_header.len() {
            assert_eq!(parse_reply(&with_header[..length]), None);
        }
    }
}
