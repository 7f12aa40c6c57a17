//! Source addresses for the daemon's own packets: heartbeats and pings.
//!
//! The kernel prefers a virtual IP while `IPsrcaddr` is active, and while a network manager has removed the node's own
//! address. Firewalls drop such heartbeats, and so does the address gate once the lease has ended. A virtual IP is recognised
//! by its protocol number, which Linux stores from version 5.18 on. Without that number, a short lifetime makes an address
//! suspect, and a long-lived address of the same network replaces it.

use crate::ScopedIp;
use crate::link::{Address, NetworkSnapshot, is_link_local, network_contains};
use crate::marker::{HEARTH_PROTOCOL, looks_like_virtual_ip};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg};
use socket2::{Domain, SockAddr, Socket, Type};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

/// How long the source for a neighbour is used before the kernel's routes are queried again.
const SELECTION_TTL: Duration = Duration::from_secs(1);

/// The source address for one destination.
#[derive(Clone, Debug)]
struct SourceSelection {
    /// The source that the kernel would have used.
    preferred: IpAddr,
    source: Address,
    /// True if no better source can appear later, because `source` is the kernel's own choice or is on the same
    /// interface.
    is_final: bool,
    selected_at: Instant,
}

/// A sender of datagrams that never uses a virtual IP as their source.
///
/// The node's addresses are listed only when the kernel's choice changes, because listing them can block.
#[derive(Debug, Default)]
pub struct SourceSelector {
    interface: Option<String>,
    selections: BTreeMap<IpAddr, SourceSelection>,
}

impl SourceSelector {
    /// Creates a selector for a socket that is bound to `interface`.
    pub fn on(interface: &str) -> SourceSelector {
        SourceSelector { interface: Some(interface.to_owned()), selections: BTreeMap::new() }
    }

    /// Sends `packet` from one of the node's own addresses.
    ///
    /// # Errors
    /// Fails if `sendmsg` fails, or with `AddrNotAvailable` if the node has only virtual IPs to send from.
    pub fn send(&mut self, socket: &Socket, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        let sent = send_from(socket, packet, self.select_source(to)?, to);
        let source_is_gone = |error: &io::Error| matches!(error.raw_os_error(), Some(libc::ENETUNREACH | libc::EINVAL));
        if sent.as_ref().is_err_and(source_is_gone) && self.selections.contains_key(&to.ip()) {
            self.selections.clear();
            return send_from(socket, packet, self.select_source(to)?, to);
        }
        sent
    }

    /// Returns the source for `to`, or `None` to leave the choice to the kernel.
    fn select_source(&mut self, to: SocketAddr) -> io::Result<Option<IpAddr>> {
        let destination = to.ip();
        if let Some(selection) = self.selections.get(&destination)
            && selection.selected_at.elapsed() < SELECTION_TTL
            && selection.is_final
            && (network_contains(&selection.source, destination) || destination == Ipv4Addr::BROADCAST)
        {
            return Ok(Some(selection.source.ip));
        }

        let Some(preferred) = self.preferred_source(to) else { return Ok(None) };
        let is_reusable = |selection: &&SourceSelection| selection.preferred == preferred && selection.is_final;
        let for_destination = self.selections.get(&destination).filter(is_reusable);
        let unreplaced = || self.selections.values().find(|selection| selection.source.ip == preferred);
        let (source, is_final) = match for_destination.or_else(unreplaced) {
            Some(selection) => (selection.source.clone(), true),
            None => {
                // A heartbeat from the wrong address is better than none.
                let Ok(snapshot) = NetworkSnapshot::read() else { return Ok(None) };
                let Some(found) = find_local_source(&snapshot, self.interface.as_deref(), preferred, destination)?
                else {
                    return Ok(None);
                };
                found
            }
        };

        let ip = source.ip;
        self.selections
            .insert(destination, SourceSelection { preferred, source, is_final, selected_at: Instant::now() });
        Ok(Some(ip))
    }

    /// Queries the kernel's routes by connecting a UDP socket, which sends nothing.
    fn preferred_source(&self, to: SocketAddr) -> Option<IpAddr> {
        let socket = Socket::new(Domain::for_address(to), Type::DGRAM, None).ok()?;
        if let Some(interface) = &self.interface {
            socket.bind_device(Some(interface.as_bytes())).ok()?;
        }
        socket.set_broadcast(true).ok()?;
        socket.connect(&SockAddr::from(to)).ok()?;
        Some(socket.local_addr().ok()?.as_socket()?.ip()).filter(|ip| !ip.is_unspecified())
    }
}

/// Returns true if the node has no address of its own from which to send to `destination` over the interface `index`.
///
/// An interface without an address borrows one from another. That counts only on a node with a default route, because the bridge of a
/// container engine has its address before DHCP has responded.
///
/// # Errors
/// Fails if the addresses or routes cannot be listed.
pub fn lacks_source(index: u32, destination: IpAddr) -> io::Result<bool> {
    let fits = |local: &Address| {
        let is_in_scope = !is_link_local(local.ip) || is_link_local(destination) || destination.is_multicast();
        local.index == index
            && local.ip.is_ipv4() == destination.is_ipv4()
            && is_in_scope
            && local.protocol != Some(HEARTH_PROTOCOL)
    };
    let family = if destination.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    Ok(!Address::read_all()?.iter().any(fits) && crate::tables::default_routes(family)?.is_empty())
}

/// Returns `preferred`, or the best replacement if it is a virtual IP, with the value for [`SourceSelection::is_final`].
/// Returns `None` if the node does not have `preferred` any more.
fn find_local_source(
    snapshot: &NetworkSnapshot,
    interface: Option<&str>,
    preferred: IpAddr,
    destination: IpAddr,
) -> io::Result<Option<(Address, bool)>> {
    let is_virtual = |address: &Address| address.protocol == Some(HEARTH_PROTOCOL);
    let is_ready = |local: &Address| local.flags & (libc::IFA_F_TENTATIVE | libc::IFA_F_DADFAILED) == 0;
    let scoped = interface.map_or(preferred.into(), |name| ScopedIp::on(preferred, name));
    let occurrences = || snapshot.find_address(scoped).map(|(address, _)| address);
    let Some(virtual_ip) = occurrences().find(|address| is_virtual(address)) else {
        let Some(unmarked) = occurrences().next() else { return Ok(None) };
        let is_better = |local: &&Address| {
            local.index == unmarked.index
                && network_contains(local, preferred)
                && is_ready(local)
                && !looks_like_virtual_ip(local)
        };
        let better = looks_like_virtual_ip(unmarked).then(|| snapshot.addresses.iter().find(is_better)).flatten();
        return Ok(Some((better.unwrap_or(unmarked).clone(), true)));
    };

    let index = interface.and_then(|name| snapshot.link(name)).map_or(virtual_ip.index, |link| link.index);
    let is_usable = |local: &&Address| {
        let is_in_scope = !is_link_local(local.ip) || local.index == index;
        local.ip.is_ipv4() == preferred.is_ipv4() && !local.ip.is_loopback() && is_in_scope && is_ready(local)
    };

    let candidates = snapshot.addresses.iter().filter(is_usable);
    // A real server has the virtual IP on lo as well.
    let is_copy = |local: &Address, other: &Address| !is_link_local(local.ip) || local.index == other.index;
    let candidates = candidates
        .filter(|local| !snapshot.find_address(local.ip).any(|(other, _)| is_copy(local, other) && is_virtual(other)));

    let rank = |local: &&Address| {
        let other_scope = is_link_local(local.ip) != is_link_local(preferred);
        (
            other_scope,
            local.index != index,
            !network_contains(local, destination),
            local.flags & libc::IFA_F_DEPRECATED != 0,
        )
    };
    let local = candidates.min_by_key(rank).ok_or_else(|| {
        io::Error::new(io::ErrorKind::AddrNotAvailable, "this node has only virtual IPs to send from")
    })?;
    Ok(Some((local.clone(), local.index == index && is_link_local(local.ip) == is_link_local(preferred))))
}

/// Returns the index of the interface to which the socket is bound, or 0.
fn bound_interface(socket: &Socket) -> io::Result<u32> {
    match socket.device_index_v4() {
        // Linux before 5.1 reports only the name.
        Err(error) if error.raw_os_error() == Some(libc::ENOPROTOOPT) => {
            Ok(socket.device()?.map_or(Ok(0), |name| nix::net::if_::if_nametoindex(&name[..]))?)
        }
        result => result.map(|index| index.map_or(0, u32::from)),
    }
}

fn send_from(socket: &Socket, packet: &[u8], source: Option<IpAddr>, to: SocketAddr) -> io::Result<()> {
    let send = |control: &[ControlMessage<'_>]| {
        let to = SockaddrStorage::from(to);
        sendmsg(socket.as_raw_fd(), &[IoSlice::new(packet)], control, MsgFlags::empty(), Some(&to))
    };
    // On older kernels an interface index of 0 would undo the socket's binding to its interface.
    let index = || bound_interface(socket);
    match source {
        None => send(&[]),
        Some(IpAddr::V4(ip)) => send(&[ControlMessage::Ipv4PacketInfo(&libc::in_pktinfo {
            ipi_ifindex: index()? as libc::c_int,
            ipi_spec_dst: libc::in_addr { s_addr: ip.to_bits().to_be() },
            ipi_addr: libc::in_addr { s_addr: 0 },
        })]),
        Some(IpAddr::V6(ip)) => send(&[ControlMessage::Ipv6PacketInfo(&libc::in6_pktinfo {
            ipi6_addr: libc::in6_addr { s6_addr: ip.octets() },
            ipi6_ifindex: index()? as _,
        })]),
    }?;
    Ok(())
}
