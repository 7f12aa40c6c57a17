//! Kernel interfaces without a safe wrapper: the only unsafe code of this crate.
#![allow(unsafe_code)]

use socket2::SockAddr;
use std::mem::size_of;

/// Gives the calling thread real-time priority (SCHED_FIFO). None of the dependencies wraps this call.
pub(crate) fn set_realtime_priority() -> std::io::Result<()> {
    // SAFETY: `sched_param` contains only integers, so all zeroes are a valid value. The call reads it and keeps no
    // pointer.
    let result = unsafe {
        let mut parameter: libc::sched_param = std::mem::zeroed();
        parameter.sched_priority = 50;
        libc::sched_setscheduler(0, libc::SCHED_FIFO, &parameter)
    };
    if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

/// Returns the AF_PACKET address for all protocols on one interface. None of the dependencies builds a `sockaddr_ll`.
pub(crate) fn link_address(index: u32) -> SockAddr {
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: (libc::ETH_P_ALL as u16).to_be(),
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

/// Returns the address of a netlink socket that joins `groups`.
pub(crate) fn netlink_address(groups: u32) -> SockAddr {
    let mut storage = socket2::SockAddrStorage::zeroed();
    // SAFETY: a sockaddr_nl is smaller than the storage, which is aligned for every kind of socket address, and its
    // length and family are those that were written. The zeroed storage is a valid sockaddr_nl with process id 0, which
    // lets the kernel choose the id.
    unsafe {
        let address = storage.view_as::<libc::sockaddr_nl>();
        address.nl_family = libc::AF_NETLINK as u16;
        address.nl_groups = groups;
        SockAddr::new(storage, size_of::<libc::sockaddr_nl>() as libc::socklen_t)
    }
}
