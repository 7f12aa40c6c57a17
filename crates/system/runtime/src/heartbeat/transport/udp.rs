//! Heartbeats over one UDP socket on one interface.

use super::{LinkSet, PacketSource, PortFailure, ReceivedPacket};
use crate::os::clock;
use anyhow::anyhow;
use hearth_config::HeartbeatPath;
use hearth_net::SourceSelector;
use nix::errno::Errno;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{
    ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, setsockopt,
    sockopt::{Ipv4PacketInfo, Ipv4RecvErr, Ipv6RecvErr, Ipv6RecvPacketInfo, ReceiveTimestampns},
};
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, SockAddr, Socket, Type};
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::num::NonZeroU32;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::Duration;

/// The receive buffer size. It exceeds any valid packet, so that an oversized packet is recognised.
const BUFFER_SIZE: usize = hearth_wire::MAX_HEARTBEAT_PACKET + 512;
/// The DSCP class CS6 (network control).
const TRAFFIC_CLASS: u32 = 0xc0;
/// The maximum number of queued errors, caused by packets to other peers, that are discarded at once.
const MAX_DRAINED_ERRORS: usize = 64;
const NO_INTERFACE: Option<NonZeroU32> = NonZeroU32::new(i32::MAX as u32);

pub(super) struct UdpPort {
    socket: Socket,
    interface: String,
    interface_index: u32,
    sources: SourceSelector,
}

/// The buffer that is reused for every received packet. Clearing a new one each time would cost more than processing
/// the packet, and would evict everything else from the CPU caches.
pub(super) struct ReceiveBuffer {
    packet: Box<[u8]>,
    control: Vec<u8>,
}

impl Default for ReceiveBuffer {
    fn default() -> ReceiveBuffer {
        let control = nix::cmsg_space!(nix::sys::time::TimeSpec, libc::in6_pktinfo);
        ReceiveBuffer { packet: vec![0; BUFFER_SIZE].into(), control }
    }
}

impl UdpPort {
    /// Opens a socket for lines that share an interface, port and address family.
    pub(super) fn open(paths: &[&HeartbeatPath]) -> anyhow::Result<UdpPort> {
        let (interface, port, is_ipv6) = super::port_key(paths[0]);
        let interface_index = if_nametoindex(interface).map_err(|_| anyhow!("there is no interface {interface}"))?;
        let describe = |error: io::Error| {
            let remedy = match error.kind() {
                io::ErrorKind::AddrInUse => {
                    "; `ss -lnup` shows which program uses it: stop that program, which may be the old Heartbeat"
                }
                _ => "",
            };
            anyhow!("port {port} on {interface} cannot be used: {error}{remedy}")
        };

        let socket = create_socket(interface, is_ipv6).map_err(describe)?;
        let wildcard: IpAddr = if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        socket.bind(&SockAddr::from(SocketAddr::new(wildcard, port))).map_err(describe)?;

        for path in paths {
            join_group(&socket, path, interface_index)
                .and_then(|()| set_multicast_options(&socket, path, interface_index))
                .map_err(describe)?;
        }
        request_destination_info(&socket, paths).map_err(describe)?;
        Ok(UdpPort { socket, interface: interface.to_owned(), interface_index, sources: SourceSelector::on(interface) })
    }

    /// Adapts the open socket to a new set of heartbeat paths on the same interface and port. Packets that are queued
    /// in the socket are kept.
    pub(super) fn update_paths(&self, old: &[&HeartbeatPath], new: &[&HeartbeatPath]) -> io::Result<()> {
        let is_among =
            |path: &HeartbeatPath, others: &[&HeartbeatPath]| others.iter().any(|other| path.is_same_path(other));
        for path in old.iter().filter(|path| !is_among(path, new)) {
            leave_group(&self.socket, path, self.interface_index)?;
        }
        for path in new {
            if !is_among(path, old) {
                join_group(&self.socket, path, self.interface_index)?;
            }
            set_multicast_options(&self.socket, path, self.interface_index)?;
        }
        request_destination_info(&self.socket, new)
    }

    /// Returns true if the interface name still refers to the interface that the socket is bound to.
    pub(super) fn is_current(&self) -> bool {
        if_nametoindex(self.interface.as_str()).is_ok_and(|index| index == self.interface_index)
    }

    pub(super) fn socket(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    pub(super) fn send(&mut self, path: &HeartbeatPath, packet: &[u8]) -> Result<(), PortFailure> {
        let destination = match path {
            HeartbeatPath::Ucast { peer: IpAddr::V6(peer), port, .. } => self.scoped_address(*peer, *port),
            HeartbeatPath::Ucast { peer, port, .. } => SocketAddr::new(*peer, *port),
            HeartbeatPath::Bcast { port, .. } => SocketAddr::new(IpAddr::V4(Ipv4Addr::BROADCAST), *port),
            HeartbeatPath::Mcast { group, port, .. } => SocketAddr::new(IpAddr::V4(*group), *port),
            HeartbeatPath::Mcast6 { group, port, .. } => self.scoped_address(*group, *port),
            HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => return Ok(()),
        };

        let first = self.sources.send(&self.socket, packet, destination);
        let result = first.or_else(|_| {
            // The error may be another peer's ICMP rejection, which the kernel reports on the next send to any
            // destination.
            drain_errors(&self.socket);
            self.sources.send(&self.socket, packet, destination)
        });
        result.or_else(|error| self.classify_error(error))
    }

    /// Passes at most `limit` packets to `on_packet`. `links` maps a destination address to the links that carry it.
    /// Returns true if more packets may be waiting.
    pub(super) fn receive(
        &self,
        limit: usize,
        links: &dyn Fn(Option<IpAddr>) -> LinkSet,
        ReceiveBuffer { packet, control }: &mut ReceiveBuffer,
        on_packet: &mut dyn FnMut(ReceivedPacket<'_>),
    ) -> Result<bool, PortFailure> {
        for _ in 0..limit {
            let mut slices = [IoSliceMut::new(packet)];
            let flags = MsgFlags::MSG_DONTWAIT;
            let received = recvmsg::<SockaddrStorage>(self.socket.as_raw_fd(), &mut slices, Some(control), flags);
            let (length, source, PacketMetadata { timestamp, destination }) = match received {
                Ok(message) => (message.bytes, message.address, read_metadata(&message)),
                Err(Errno::EAGAIN) => return Ok(false),
                Err(Errno::EINTR) => continue,
                Err(error @ (Errno::ENODEV | Errno::EBADF | Errno::ENOTSOCK)) => {
                    return self.classify_error(error.into()).map(|_| false);
                }
                // A peer has rejected a packet, or the interface has gone down. Both are detected elsewhere.
                Err(_) => {
                    drain_errors(&self.socket);
                    continue;
                }
            };

            let received_at = timestamp.map_or_else(clock::now, clock::from_wall);
            let source = source.as_ref().and_then(to_socket_addr).map_or(PacketSource::Unknown, PacketSource::Address);
            on_packet(ReceivedPacket { bytes: &packet[..length], links: links(destination), source, received_at });
        }
        Ok(true)
    }

    fn scoped_address(&self, ip: Ipv6Addr, port: u16) -> SocketAddr {
        let needs_scope = ip.is_unicast_link_local() || ip.is_multicast();
        SocketAddr::V6(SocketAddrV6::new(ip, port, 0, if needs_scope { self.interface_index } else { 0 }))
    }

    fn classify_error(&self, error: io::Error) -> Result<(), PortFailure> {
        let text = format!("{}: {error}", self.interface);
        match error.raw_os_error() {
            // The kernel's buffer is full, or a peer has rejected an earlier packet. Neither is a fault of the path.
            // A rejection does not show that the peer is dead: a restarting daemon causes it too, and anyone can forge it.
            Some(libc::EAGAIN | libc::ENOBUFS | libc::ECONNREFUSED) => Ok(()),
            Some(libc::ENODEV | libc::EBADF | libc::ENXIO) => Err(PortFailure::Closed(text)),
            _ => Err(PortFailure::Transient(text)),
        }
    }
}

impl Drop for UdpPort {
    fn drop(&mut self) {
        release_port(&self.socket, NO_INTERFACE);
    }
}

/// Frees the socket's port on its interface, even if a child that is being started still has a copy of the socket.
///
/// The socket moves to `unused_index`, where it conflicts with no other. Linux before 5.1 cannot bind by index, so there it
/// moves to the loopback interface.
pub(super) fn release_port(socket: &Socket, unused_index: Option<NonZeroU32>) {
    // If both fail, the port becomes free when the child executes its program.
    let _ = socket.bind_device_by_index_v4(unused_index).or_else(|_| socket.bind_device(Some(b"lo")));
}

fn drain_errors(socket: &Socket) {
    let mut buffer = [0; BUFFER_SIZE];
    for _ in 0..MAX_DRAINED_ERRORS {
        let flags = MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT;
        let mut slices = [IoSliceMut::new(&mut buffer)];
        if recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut slices, None, flags).is_err() {
            return;
        }
    }
}

/// Creates a socket with all options set, ready to be bound.
fn create_socket(interface: &str, is_ipv6: bool) -> io::Result<Socket> {
    let socket = Socket::new(if is_ipv6 { Domain::IPV6 } else { Domain::IPV4 }, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(true)?;
    socket.bind_device(Some(interface.as_bytes()))?;
    if is_ipv6 {
        socket.set_only_v6(true)?;
        socket.set_tclass_v6(TRAFFIC_CLASS)?;
        setsockopt(&socket, Ipv6RecvErr, &true)?;
    } else {
        socket.set_broadcast(true)?;
        socket.set_tos_v4(TRAFFIC_CLASS)?;
        setsockopt(&socket, Ipv4RecvErr, &true)?;
    }
    setsockopt(&socket, ReceiveTimestampns, &true)?;
    Ok(socket)
}

/// Makes the kernel report each packet's destination address, but only if that distinguishes the lines, because it
/// costs a route lookup.
fn request_destination_info(socket: &Socket, paths: &[&HeartbeatPath]) -> io::Result<()> {
    let is_needed = paths.len() > 1 && !paths.iter().all(|path| matches!(path, HeartbeatPath::Ucast { .. }));
    let is_ipv6 = paths.first().is_some_and(|path| super::port_key(path).2);
    if is_ipv6 {
        setsockopt(socket, Ipv6RecvPacketInfo, &is_needed)?;
    } else {
        setsockopt(socket, Ipv4PacketInfo, &is_needed)?;
    }
    Ok(())
}

fn join_group(socket: &Socket, path: &HeartbeatPath, index: u32) -> io::Result<()> {
    match path {
        HeartbeatPath::Mcast { group, .. } => socket.join_multicast_v4_n(group, &InterfaceIndexOrAddress::Index(index)),
        HeartbeatPath::Mcast6 { group, .. } => socket.join_multicast_v6(group, index),
        _ => Ok(()),
    }
}

fn leave_group(socket: &Socket, path: &HeartbeatPath, index: u32) -> io::Result<()> {
    match path {
        HeartbeatPath::Mcast { group, .. } => {
            socket.leave_multicast_v4_n(group, &InterfaceIndexOrAddress::Index(index))
        }
        HeartbeatPath::Mcast6 { group, .. } => socket.leave_multicast_v6(group, index),
        _ => Ok(()),
    }
}

/// Sets the TTL and loopback of multicast packets. If several heartbeat paths share the socket, the settings of the
/// last one apply to all.
fn set_multicast_options(socket: &Socket, path: &HeartbeatPath, index: u32) -> io::Result<()> {
    match path {
        HeartbeatPath::Mcast { ttl, loopback, .. } => {
            socket.set_multicast_ttl_v4(u32::from(*ttl))?;
            socket.set_multicast_loop_v4(*loopback)
        }
        HeartbeatPath::Mcast6 { hops, loopback, .. } => {
            socket.set_multicast_if_v6(index)?;
            socket.set_multicast_hops_v6(u32::from(*hops))?;
            socket.set_multicast_loop_v6(*loopback)
        }
        _ => Ok(()),
    }
}

fn to_socket_addr(source: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = source.as_sockaddr_in().map(|source| SocketAddr::V4((*source).into()));
    v4.or_else(|| source.as_sockaddr_in6().map(|source| SocketAddr::V6((*source).into())))
}

/// The kernel's metadata of a packet, as far as the socket has requested it.
struct PacketMetadata {
    /// The arrival time by the wall clock.
    timestamp: Option<Duration>,
    destination: Option<IpAddr>,
}

fn read_metadata(message: &nix::sys::socket::RecvMsg<'_, '_, SockaddrStorage>) -> PacketMetadata {
    let (mut timestamp, mut destination) = (None, None);
    for control_message in message.cmsgs().into_iter().flatten() {
        match control_message {
            ControlMessageOwned::ScmTimestampns(at) => timestamp = Some(Duration::from(at)),
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                destination = Some(Ipv4Addr::from(u32::from_be(info.ipi_addr.s_addr)).into());
            }
            ControlMessageOwned::Ipv6PacketInfo(info) => {
                destination = Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into())
            }
            _ => {}
        }
    }
    PacketMetadata { timestamp, destination }
}
