//! Announces virtual IPs by gratuitous ARP (request and reply) or unsolicited neighbour advertisement.
//!
//! Rule R-TAKE-7: An address is announced after its start, when a split heals, when its link comes up or changes its
//! MAC address or active port, and periodically. If another program removes the address or a route, the node restores
//! it without a stop, and reports that.

use super::interface_cache::InterfaceCache;
use super::netlink::Netlink;
use super::packet::{self, ARP, ARP_REPLY, ARP_REQUEST, IPV6};
use super::rules::fallback;
use crate::{ScopedIp, sysctl};
use nix::sys::socket::SockProtocol;
use socket2::Socket;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The times at which the announcements of a burst are sent, counted from the start of the burst.
pub const ANNOUNCE_BURST: [Duration; 4] =
    [Duration::ZERO, Duration::from_millis(50), Duration::from_millis(150), Duration::from_millis(500)];

/// The sender of announcements. The address gate lets them pass only while the address is open.
#[derive(Debug)]
pub struct Announcer {
    socket: Socket,
    cache: Arc<InterfaceCache>,
    /// The socket for querying the fallback address gate, which cannot drop announcements itself. `None` if the kernel
    /// has no netfilter.
    netfilter: Option<Netlink>,
}

impl Announcer {
    /// Opens the sockets, which needs CAP_NET_RAW. `cache` is used to locate interfaces and addresses.
    pub fn new(cache: Arc<InterfaceCache>) -> io::Result<Announcer> {
        let netfilter = match Netlink::open(SockProtocol::NetlinkNetFilter, 0) {
            Err(error) if error.raw_os_error() == Some(libc::EPROTONOSUPPORT) => None,
            result => Some(result?),
        };
        Ok(Announcer { socket: packet::open_sender()?, cache, netfilter })
    }

    /// Announces `ip` once on `interface`. Does nothing on an interface that is not Ethernet.
    ///
    /// The interface's index and MAC address are looked up each time, because they change with bonding and hot
    /// plugging.
    ///
    /// Fails if the address is not on the interface. Otherwise a node that froze during a burst would resume it after
    /// the thaw and, without an address gate, would divert clients from the new owner.
    pub fn announce(&self, interface: &str, ip: IpAddr) -> io::Result<()> {
        let snapshot = self.cache.snapshot()?;
        let link = snapshot.link(interface).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::NotFound,
                format!("{ip} cannot be announced: there is no interface {interface}"),
            )
        })?;
        if !self.is_on_link(ip, link.index)? {
            return Err(io::Error::new(
                io::ErrorKind::AddrNotAvailable,
                format!("{ip} is not announced: it is not on {interface} any more"),
            ));
        }

        let Some(mac) = link.mac() else { return Ok(()) };
        let frames = match ip {
            IpAddr::V4(ip) => {
                vec![
                    (ARP, packet::arp_frame(ARP_REQUEST, mac, ip, ip)),
                    (ARP, packet::arp_frame(ARP_REPLY, mac, ip, ip)),
                ]
            }
            IpAddr::V6(ip) => {
                // Set the Router flag if forwarding is enabled, as the kernel does in its own advertisements.
                let forwarding = sysctl::read("ipv6", interface, "forwarding").map_err(io::Error::other)?;
                vec![(IPV6, packet::advertisement_frame(mac, ip, forwarding.is_some_and(|value| value != 0)))]
            }
        };

        let dropped = || {
            io::Error::other(format!("the announcement of {ip} was dropped on {interface}: the address gate is closed"))
        };
        for (protocol, frame) in frames {
            if let Some(netfilter) = &self.netfilter
                && fallback::is_address_closed(netfilter, ScopedIp::on(ip, interface))?
            {
                return Err(dropped());
            }
            match self.socket.send_to(&frame, &packet::egress_address(link.index, protocol)) {
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => return Err(dropped()),
                other => other?,
            };
        }
        Ok(())
    }

    fn is_on_link(&self, ip: IpAddr, index: u32) -> io::Result<bool> {
        let is_cached = || -> io::Result<bool> {
            Ok(self.cache.snapshot()?.find_address(ip).any(|(_, holder)| holder.index == index))
        };
        // The kernel reports a new IPv6 address late.
        if ip.is_ipv6() && !is_cached()? {
            self.cache.query_ipv6_address(ip, index)?;
        }
        is_cached()
    }

    /// Announces a newly added address at each time of [`ANNOUNCE_BURST`].
    ///
    /// A failed announcement does not end the burst, and the first error is returned. Needs a tokio runtime with
    /// timers. Dropping the future ends the burst.
    pub async fn announce_burst(&self, interface: &str, ip: IpAddr) -> io::Result<()> {
        let start = tokio::time::Instant::now();
        let mut result = Ok(());
        for offset in ANNOUNCE_BURST {
            tokio::time::sleep_until(start + offset).await;
            let sent = self.announce(interface, ip);
            result = result.and(sent);
        }
        result
    }
}
