//! Kernel interfaces without a safe wrapper: the only unsafe code of this crate.
#![allow(unsafe_code)]

use socket2::SockAddr;
use std::mem::size_of;
use std::os::fd::{AsRawFd, OwnedFd};
use tokio::io::unix::AsyncFd;

/// Returns the address of an AF_PACKET socket for one protocol on one interface. No dependency can build a
/// `sockaddr_ll`.
pub(crate) fn link_address(index: u32, protocol: u16) -> SockAddr {
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: protocol.to_be(),
        sll_ifindex: index as i32,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 6,
        sll_addr: [0; 8],
    };
    let mut storage = socket2::SockAddrStorage::zeroed();
    // SAFETY: a sockaddr_ll is smaller than the storage, which is aligned for every kind of socket address, and its
    // length and family are those that were written.
    unsafe {
        *storage.view_as::<libc::sockaddr_ll>() = address;
        SockAddr::new(storage, size_of::<libc::sockaddr_ll>() as libc::socklen_t)
    }
}

/// Enables the virtio-net header before each frame of a packet socket, in both directions. The header describes the
/// offloads that the kernel or the card still has to apply: a checksum, or the segmentation of an oversized frame.
pub(crate) fn enable_offload_header(socket: &socket2::Socket) -> std::io::Result<()> {
    /// The constant from linux/if_packet.h.
    const PACKET_VNET_HDR: libc::c_int = 15;
    enable_packet_option(socket, PACKET_VNET_HDR)
}

/// Turns on a boolean option of a packet socket.
pub(crate) fn enable_packet_option(socket: &socket2::Socket, option: libc::c_int) -> std::io::Result<()> {
    let (on, length) = (1 as libc::c_int, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the kernel reads one number, which lives through the call; the descriptor is open.
    let result =
        unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_PACKET, option, (&raw const on).cast(), length) };
    if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

/// Makes an interface accept frames for another MAC address until the packet socket is closed.
pub(crate) fn accept_mac(socket: &socket2::Socket, index: u32, mac: [u8; 6]) -> std::io::Result<()> {
    let mut request = libc::packet_mreq {
        mr_ifindex: index as libc::c_int,
        mr_type: libc::PACKET_MR_UNICAST as u16,
        mr_alen: mac.len() as u16,
        mr_address: [0; 8],
    };
    request.mr_address[..mac.len()].copy_from_slice(&mac);
    let (option, length) = (libc::PACKET_ADD_MEMBERSHIP, size_of::<libc::packet_mreq>() as libc::socklen_t);
    // SAFETY: the kernel reads one structure of that length, which lives through the call; the descriptor is open.
    let result =
        unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_PACKET, option, (&raw const request).cast(), length) };
    if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

/// Registers a netlink socket with tokio.
pub(crate) fn register_with_tokio(socket: OwnedFd) -> std::io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the socket owns its descriptor, always names the same one, and lives as long as its registration.
    unsafe { Ok(AsyncFd::register(socket)?) }
}
