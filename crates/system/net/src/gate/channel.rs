//! Delivers the marked packets that renew the address gate to one of its nftables tables (R-LEASE-8).

use super::missing_table_error;
use crate::netlink::Netlink;
use crate::packet::{self, LOOPBACK_INDEX};
use crate::rules::{self, TableFamily, fallback};
use nix::sys::socket::SockProtocol;
use socket2::{Domain, MsgHdr, Protocol, Socket, Type};
use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

/// The time between two checks whether the kernel has processed an ARP packet.
const ARP_POLL_INTERVAL: Duration = Duration::from_micros(200);
/// The length of a `struct cmsghdr`: its length, its level and its type.
const CMSG_HEADER_LEN: usize = size_of::<usize>() + 8;

/// The socket through which renewal packets reach one table of the address gate.
///
/// One socket sends all marks: the kernel takes some 10 ms to close each packet socket, and a killed daemon is replaced only when
/// all of its sockets are closed.
#[derive(Debug)]
pub(super) enum TickChannel {
    /// A packet socket, for the egress hook of lo.
    Netdev(Socket),
    /// A raw IP socket, for the output hook.
    Inet(Socket),
    /// A packet socket, for the ARP input hook. The sender does not learn the verdict of that hook, so it queries the table.
    Arp(Socket, Netlink),
}

impl TickChannel {
    pub(super) fn open(family: TableFamily) -> io::Result<TickChannel> {
        Ok(match family {
            rules::INET => {
                let protocol = Protocol::from(libc::IPPROTO_RAW);
                let socket = Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(protocol))?;
                // A routing rule for packet marks could otherwise send the ticks to another interface.
                socket.bind_device(Some(b"lo"))?;
                TickChannel::Inet(socket)
            }
            rules::ARP => TickChannel::Arp(packet::open_sender()?, Netlink::open(SockProtocol::NetlinkNetFilter, 0)?),
            _ => TickChannel::Netdev(packet::open_sender()?),
        })
    }

    /// Arms the gate renewal with this number, so that the kernel will accept its packets. Returns true once the kernel
    /// has done so, and false if the kernel is too slow.
    pub(super) fn arm_renewal(&self, number: u32, lease: Duration) -> io::Result<bool> {
        if !self.send(number, rules::tick_mark(lease, rules::ARM_STEP))? {
            return Err(missing_table_error());
        }
        let TickChannel::Arp(_, netlink) = self else { return Ok(true) };
        // A busy kernel leaves received packets to ksoftirqd. If the tick were armed after the caller has read the clock, the
        // node could answer ARP after the end of its lease.
        let deadline = Instant::now() + rules::arm_timeout(lease) / 4;
        while !fallback::is_armed(netlink, (rules::ARP, fallback::TABLE), number)? {
            if Instant::now() >= deadline {
                return Ok(false);
            }
            std::thread::sleep(ARP_POLL_INTERVAL);
        }
        Ok(true)
    }

    /// Sends one marked packet. Returns true if a rule has matched. A matching rule drops the packet, which the
    /// kernel reports as an error. An ARP packet always counts as matched; if it was not, the table closes too early.
    pub(super) fn send(&self, number: u32, mark: u32) -> io::Result<bool> {
        let (result, drop_errno) = match self {
            TickChannel::Netdev(socket) => {
                (send_frame(socket, packet::IPV4, &packet::tick_frame(number), mark), libc::ENOBUFS)
            }
            TickChannel::Inet(socket) => {
                // Before Linux 5.4, IP sockets ignore a mark in a control message.
                socket.set_mark(mark)?;
                let to = SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into();
                (socket.send_to(&packet::tick_frame(number)[libc::ETH_HLEN as usize..], &to), libc::EPERM)
            }
            TickChannel::Arp(socket, _) => {
                return send_frame(socket, packet::ARP, &packet::arp_tick_frame(number), mark).map(|_| true);
            }
        };
        match result {
            Err(error) if error.raw_os_error() == Some(drop_errno) => Ok(true),
            result => result.map(|_| false),
        }
    }
}

/// Sends a frame on lo. The mark is in a control message (`SO_MARK`), which saves a system call.
fn send_frame(socket: &Socket, protocol: u16, frame: &[u8], mark: u32) -> io::Result<usize> {
    let mut control = [0; CMSG_HEADER_LEN + 4];
    let (length, tail) = control.split_at_mut(size_of::<usize>());
    length.copy_from_slice(&(CMSG_HEADER_LEN + 4).to_ne_bytes());
    tail.copy_from_slice(
        [libc::SOL_SOCKET.to_ne_bytes(), libc::SO_MARK.to_ne_bytes(), mark.to_ne_bytes()].as_flattened(),
    );
    let (to, buffers) = (packet::egress_address(LOOPBACK_INDEX, protocol), [IoSlice::new(frame)]);
    socket.sendmsg(&MsgHdr::new().with_addr(&to).with_buffers(&buffers).with_control(&control), 0)
}
