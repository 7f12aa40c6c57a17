//! The TCP connections of virtual IPs: lists and destroys local sockets (sock_diag), and makes clients notice that a
//! connection no longer exists.

use crate::netlink::{ACK, MessageBuilder, Netlink, REQUEST};
use crate::packet::checksum;
use crate::rules::octets;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockProtocol, SockaddrStorage, recvmsg, setsockopt, sockopt};
use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::os::fd::AsRawFd;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
/// The states in which a client may be waiting: ESTABLISHED, FIN_WAIT1, CLOSE_WAIT, LAST_ACK and CLOSING. A service that stops
/// after its address was removed leaves its sockets in FIN_WAIT1, because the FIN never reaches the client.
const WAITING_STATES: u32 = 1 << 1 | 1 << 4 | 1 << 8 | 1 << 9 | 1 << 11;
/// The size of `struct inet_diag_sockid`.
const SOCKET_ID_LEN: usize = 48;
/// The size of the send buffer in bytes. It is large because packets for a neighbour that does not answer ARP stay in
/// the buffer for seconds, and must not block other packets.
const SEND_BUFFER_BYTES: usize = 8 << 20;
/// The buffer size for the segments that a busy node receives between two reads.
const RECEIVE_BUFFER_BYTES: usize = 2 << 20;
const FLAG_SYN: u8 = 0x02;
const FLAG_RST: u8 = 0x04;
const FLAG_ACK: u8 = 0x10;

/// A TCP connection as the node that holds `local` sees it. IPv4-mapped addresses are stored as IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TcpConnection {
    /// The virtual IP.
    pub local: IpAddr,
    /// The service's port.
    pub local_port: u16,
    /// The client's address.
    pub remote: IpAddr,
    /// The client's port.
    pub remote_port: u16,
}

/// The kernel's handle of one socket.
#[derive(Clone, Copy)]
struct SocketId {
    family: u8,
    id: [u8; SOCKET_ID_LEN],
}

impl SocketId {
    /// Reads the start of a `struct inet_diag_msg`.
    fn parse(message: &[u8]) -> Option<SocketId> {
        Some(SocketId { family: *message.first()?, id: *message.get(4..)?.first_chunk()? })
    }

    fn connection(&self) -> TcpConnection {
        let ip = |offset: usize| {
            let bytes: [u8; 16] = std::array::from_fn(|index| self.id[offset + index]);
            match i32::from(self.family) {
                libc::AF_INET => IpAddr::from([bytes[0], bytes[1], bytes[2], bytes[3]]),
                _ => IpAddr::from(bytes).to_canonical(),
            }
        };
        let port = |offset: usize| u16::from_be_bytes([self.id[offset], self.id[offset + 1]]);
        TcpConnection { local: ip(4), local_port: port(0), remote: ip(20), remote_port: port(2) }
    }

    /// Returns a `struct inet_diag_req_v2`.
    fn request(&self) -> Vec<u8> {
        [&[self.family, libc::IPPROTO_TCP as u8, 0, 0][..], &WAITING_STATES.to_ne_bytes(), &self.id].concat()
    }
}

/// The TCP sockets of this network namespace.
#[derive(Debug)]
pub struct TcpSocketTable(Netlink);

impl TcpSocketTable {
    /// Opens the netlink socket.
    ///
    /// # Errors
    /// The kernel has no sock_diag.
    pub fn open() -> io::Result<TcpSocketTable> {
        Netlink::open(SockProtocol::NetlinkSockDiag, 0).map(TcpSocketTable)
    }

    /// Calls `on_found` for every connection. Takes time in proportion to their number.
    ///
    /// # Errors
    /// The kernel cannot list TCP sockets. `on_found` may have been called for some of them.
    pub fn list_connections(&self, mut on_found: impl FnMut(TcpConnection)) -> io::Result<()> {
        self.for_each_socket(|socket| on_found(socket.connection()))
    }

    /// Aborts the selected connections, so that their programs get `ECONNABORTED`. Returns their number.
    ///
    /// # Errors
    /// The sockets cannot be listed, or the kernel was built without `CONFIG_INET_DIAG_DESTROY`.
    pub fn abort_connections(&self, is_selected: impl Fn(&TcpConnection) -> bool) -> io::Result<usize> {
        let mut selected = Vec::new();
        self.for_each_socket(|socket| selected.extend(is_selected(&socket.connection()).then_some(socket)))?;
        for socket in &selected {
            let (sequence, mut builder) = (self.0.next_sequence(), MessageBuilder::default());
            builder.message(SOCK_DESTROY, REQUEST | ACK, sequence, &socket.request(), |_| {});
            match self.0.commit(builder.bytes(), sequence, sequence) {
                // The connection has ended since it was listed.
                Err(refusal) if matches!(refusal.error.raw_os_error(), Some(libc::ENOENT | libc::ESTALE)) => {}
                result => result.map_err(|refusal| refusal.error)?,
            }
        }
        Ok(selected.len())
    }

    /// Lists both families, because an IPv6 socket may carry an IPv4 connection.
    fn for_each_socket(&self, mut on_found: impl FnMut(SocketId)) -> io::Result<()> {
        for family in [libc::AF_INET, libc::AF_INET6] {
            let request = SocketId { family: family as u8, id: [0; SOCKET_ID_LEN] }.request();
            self.0.stream_dump(SOCK_DIAG_BY_FAMILY, &request, usize::MAX, |body| {
                SocketId::parse(body).into_iter().for_each(&mut on_found)
            })?;
        }
        Ok(())
    }
}

/// Returns the kernel's counters of opened and established TCP connections, or `None` if they cannot be read. If the
/// counters are unchanged, so is the list of connections, which is far more expensive to read.
pub fn connection_counters() -> Option<[u64; 3]> {
    let text = std::fs::read_to_string("/proc/net/snmp").ok()?;
    let mut lines = text.lines().filter(|line| line.starts_with("Tcp:"));
    let (names, values) = (lines.next()?, lines.next()?);
    let counter = |name| names.split(' ').zip(values.split(' ')).find(|(column, _)| *column == name)?.1.parse().ok();
    Some([counter("ActiveOpens")?, counter("PassiveOpens")?, counter("CurrEstab")?])
}

/// A sender of segments that make the clients of one virtual IP reveal their sequence numbers.
///
/// A client answers an ACK outside its window, and any SYN (RFC 5961, section 4), with an ACK of its own. A kernel that does not
/// know the connection answers that with a reset which the client accepts. A connection that still exists is not affected.
pub struct AckSender {
    socket: Socket,
    /// The interface of a link-local address, else 0.
    scope: u32,
}

impl AckSender {
    /// Opens a raw socket that is bound to `ip`, so that routing rules for that source apply.
    ///
    /// # Errors
    /// This node does not have the address, or the process lacks `CAP_NET_RAW`.
    pub fn open(ip: IpAddr, interface: Option<&str>) -> io::Result<AckSender> {
        let domain = if ip.is_ipv4() { Domain::IPV4 } else { Domain::IPV6 };
        // A socket of this protocol receives nothing, and sends packets that include their IP header.
        let socket = Socket::new(domain, Type::RAW, Some(Protocol::from(libc::IPPROTO_RAW)))?;
        socket.set_nonblocking(true)?;
        if setsockopt(&socket, sockopt::SndBufForce, &SEND_BUFFER_BYTES).is_err() {
            socket.set_send_buffer_size(SEND_BUFFER_BYTES)?;
        }

        let scope = interface.and_then(|name| nix::net::if_::if_nametoindex(name).ok()).unwrap_or(0);
        let sender = AckSender { socket, scope };
        sender.socket.bind(&sender.address(ip))?;
        Ok(sender)
    }

    /// Sends an ACK and a SYN-ACK. Repetitions should differ in `sequence`, in case it happens to lie in the client's window.
    ///
    /// Linux's connection tracking, at a client or its NAT gateway, drops the ACK as out of window, but passes a SYN-ACK of the server
    /// unchecked. The ACK is for connections that the virtual IP has opened, and makes this node's own firewall expect the answer.
    ///
    /// # Errors
    /// There is no route to the client, or a firewall on this node has dropped a packet.
    pub fn send(&self, connection: &TcpConnection, sequence: u32) -> io::Result<()> {
        let send =
            |flags| self.socket.send_to(&build_segment(connection, sequence, flags), &self.address(connection.remote));
        send(FLAG_ACK).and(send(FLAG_SYN | FLAG_ACK)).map(drop)
    }

    fn address(&self, ip: IpAddr) -> SockAddr {
        match ip {
            IpAddr::V6(ip) if ip.is_unicast_link_local() => SocketAddrV6::new(ip, 0, 0, self.scope).into(),
            _ => SocketAddr::new(ip, 0).into(),
        }
    }
}

/// A receiver of the ACKs with which clients respond to an [`AckSender`]. It gets a copy of every TCP segment of one
/// address family that passes this node's firewall, so it should be open only briefly.
pub struct AckReceiver(Socket);

impl AckReceiver {
    /// Opens a raw socket for IPv4 or IPv6.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_RAW`.
    pub fn open(is_ipv4: bool) -> io::Result<AckReceiver> {
        let socket = Socket::new(if is_ipv4 { Domain::IPV4 } else { Domain::IPV6 }, Type::RAW, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        // A failure is harmless: with the default buffer size, a busy node merely confirms fewer resets.
        let _ = setsockopt(&socket, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES);
        if !is_ipv4 {
            setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
        }
        Ok(AckReceiver(socket))
    }

    /// Reads up to `limit` waiting segments, and calls `on_found` for each one that the kernel answers with a reset if
    /// it does not know the connection. Never blocks.
    pub fn receive(&self, limit: usize, mut on_found: impl FnMut(TcpConnection)) {
        let (mut bytes, mut control) = ([0; 80], nix::cmsg_space!(libc::in6_pktinfo));
        for _ in 0..limit {
            let mut parts = [io::IoSliceMut::new(&mut bytes)];
            let received =
                recvmsg::<SockaddrStorage>(self.0.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty());
            let Ok(message) = received else { return };

            let local = message.cmsgs().into_iter().flatten().find_map(|control_message| match control_message {
                ControlMessageOwned::Ipv6PacketInfo(info) => Some(IpAddr::from(info.ipi6_addr.s6_addr)),
                _ => None,
            });
            let remote = message.address.and_then(|address| Some(IpAddr::from(address.as_sockaddr_in6()?.ip())));
            let length = message.bytes;
            parse_ack(&bytes[..length], local.zip(remote)).into_iter().for_each(&mut on_found);
        }
    }
}

/// Returns the connection of an ACK. An IPv6 segment comes with its local and remote address, and an IPv4 segment with its header.
fn parse_ack(bytes: &[u8], ipv6: Option<(IpAddr, IpAddr)>) -> Option<TcpConnection> {
    let ipv4 = |offset: usize| Some(IpAddr::from(*bytes.get(offset..)?.first_chunk::<4>()?));
    let ((local, remote), header) = match ipv6 {
        Some(addresses) => (addresses, 0),
        None => ((ipv4(16)?, ipv4(12)?), usize::from(bytes.first()? & 15) * 4),
    };
    let segment: &[u8; 14] = bytes.get(header..)?.first_chunk()?;
    let port = |offset: usize| u16::from_be_bytes([segment[offset], segment[offset + 1]]);
    let is_ack = segment[13] & (FLAG_SYN | FLAG_RST | FLAG_ACK) == FLAG_ACK;
    is_ack.then(|| TcpConnection { local, local_port: port(2), remote, remote_port: port(0) })
}

/// Builds an empty segment. The kernel fills in the checksum and the identification of an IPv4 header.
fn build_segment(connection: &TcpConnection, sequence: u32, flags: u8) -> Vec<u8> {
    const TCP: u8 = libc::IPPROTO_TCP as u8;
    const LENGTH: u8 = 20;
    const HOPS: u8 = 64;

    let addresses = [octets(connection.local), octets(connection.remote)].concat();
    let ports = [connection.local_port.to_be_bytes(), connection.remote_port.to_be_bytes()].concat();
    // Five words of header, the flags, a window of 1024, the checksum and the urgent pointer.
    let header_tail = [0x50, flags, 4, 0, 0, 0, 0, 0];
    let mut segment = [&ports[..], &sequence.to_be_bytes(), &sequence.to_be_bytes(), &header_tail].concat();
    // The pseudo-headers of both families have the same sum as this one.
    let sum = checksum(&[&addresses[..], &[0, TCP, 0, LENGTH], &segment].concat());
    segment[16..18].copy_from_slice(&sum.to_be_bytes());

    let header: &[u8] = match connection.local {
        IpAddr::V4(_) => &[0x45, 0, 0, 20 + LENGTH, 0, 0, 0x40, 0, HOPS, TCP, 0, 0],
        IpAddr::V6(_) => &[0x60, 0, 0, 0, 0, LENGTH, TCP, HOPS],
    };
    [header, &addresses, &segment].concat()
}
