//! Records the addresses that a host's kernel adds and removes, from its netlink notifications.

use crate::{namespaces::Namespaces, now, sys};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::{Domain, Protocol, Socket, Type};
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

/// A netlink notification about an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressChange {
    /// The time at which the notification was read.
    pub at: u64,
    /// The address that changed.
    pub address: IpAddr,
    /// The kind of change.
    pub kind: AddressChangeKind,
}

/// The kind of an address notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressChangeKind {
    /// The address was added, or its lifetime was renewed. The kernel does not distinguish the two.
    Present,
    /// The address was removed.
    Removed,
}

/// A background thread that records address changes until this value is dropped.
pub struct AddressWatch {
    stop: Arc<AtomicBool>,
    changes: Arc<Mutex<Vec<AddressChange>>>,
    thread: Option<JoinHandle<()>>,
}

impl AddressWatch {
    /// Starts watching a host. The notifications end without an error when the host is powered off.
    ///
    /// # Errors
    /// Fails if the netlink socket cannot be opened.
    pub fn start(host: &Namespaces) -> anyhow::Result<Self> {
        let socket = host.in_network(|| {
            let socket =
                Socket::new(Domain::from(libc::AF_NETLINK), Type::RAW, Some(Protocol::from(libc::NETLINK_ROUTE)))?;
            socket.set_recv_buffer_size(1 << 20)?;
            socket.bind(&sys::netlink_address((libc::RTMGRP_IPV4_IFADDR | libc::RTMGRP_IPV6_IFADDR) as u32))?;
            Ok(socket)
        })?;

        let stop = Arc::new(AtomicBool::new(false));
        let changes = Arc::new(Mutex::new(Vec::new()));
        let (thread_stop, thread_changes) = (stop.clone(), changes.clone());
        let run = move || read_changes(&socket, &thread_stop, &thread_changes);
        let thread = Some(std::thread::Builder::new().name("address watch".into()).spawn(run)?);
        Ok(Self { stop, changes, thread })
    }

    /// Returns the changes that were read at or after `from`.
    pub fn changes_since(&self, from: u64) -> Vec<AddressChange> {
        let changes = self.changes.lock().unwrap_or_else(PoisonError::into_inner);
        changes.iter().filter(|change| change.at >= from).cloned().collect()
    }
}

impl Drop for AddressWatch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has nothing left to clean up.
            let _ = thread.join();
        }
    }
}

fn read_changes(socket: &Socket, stop: &AtomicBool, changes: &Mutex<Vec<AddressChange>>) {
    let mut buffer = vec![0; 65536];
    while !stop.load(Ordering::Relaxed) {
        let mut poll_fds = [PollFd::new(socket.as_fd(), PollFlags::POLLIN)];
        if poll(&mut poll_fds, PollTimeout::from(50_u8)) != Ok(1) {
            continue;
        }

        let mut source = socket;
        let Ok(length) = source.read(&mut buffer) else { continue };
        let at = now();
        let mut list = changes.lock().unwrap_or_else(PoisonError::into_inner);
        parse_messages(&buffer[..length], |address, kind| list.push(AddressChange { at, address, kind }));
    }
}

/// Calls `on_change` for each address message. A message consists of an nlmsghdr (16 bytes), an ifaddrmsg (8 bytes) and
/// attributes, each padded to 4 bytes.
fn parse_messages(mut bytes: &[u8], mut on_change: impl FnMut(IpAddr, AddressChangeKind)) {
    while let (Some(length), Some(kind)) = (read_u32(bytes, 0), read_u16(bytes, 4)) {
        let length = length as usize;
        if length < 24 || length > bytes.len() {
            return;
        }

        let kind = match kind {
            libc::RTM_NEWADDR => Some(AddressChangeKind::Present),
            libc::RTM_DELADDR => Some(AddressChangeKind::Removed),
            _ => None,
        };
        if let (Some(kind), Some(address)) = (kind, parse_address(&bytes[24..length])) {
            on_change(address, kind);
        }
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or(&[]);
    }
}

/// Returns the attribute IFA_LOCAL if it exists (IPv4), and otherwise IFA_ADDRESS.
fn parse_address(mut attributes: &[u8]) -> Option<IpAddr> {
    let mut found = None;
    while let (Some(length), Some(kind)) = (read_u16(attributes, 0), read_u16(attributes, 2)) {
        let length = usize::from(length);
        let value = attributes.get(4..length)?;
        let as_v4 = <[u8; 4]>::try_from(value).ok().map(|octets| IpAddr::V4(Ipv4Addr::from(octets)));
        let as_v6 = <[u8; 16]>::try_from(value).ok().map(|octets| IpAddr::V6(Ipv6Addr::from(octets)));
        let address = as_v4.or(as_v6);

        match (kind, address) {
            (libc::IFA_LOCAL, Some(address)) => return Some(address),
            (libc::IFA_ADDRESS, Some(address)) => found = Some(address),
            _ => {}
        }
        attributes = attributes.get(length.next_multiple_of(4)..).unwrap_or(&[]);
    }
    found
}

fn read_u32(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(offset..offset + 4)?.try_into().ok()?))
}

fn read_u16(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(bytes.get(offset..offset + 2)?.try_into().ok()?))
}
