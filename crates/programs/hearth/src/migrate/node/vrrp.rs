//! Listens for VRRP advertisements of the cluster's addresses.
//!
//! A VRRP backup is silent, so a machine that the operator has not named can only be found after keepalived has ended
//! on the named nodes: it then declares itself MASTER. From that moment, every advertisement comes from such a machine.

use super::system;
use anyhow::Context;
use hearth_import::Statement;
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, Socket, Type};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::{Duration, Instant};

const VRRP_PROTOCOL: u8 = 112;
/// The protocol of the authentication header, which precedes an advertisement with `auth_type AH`.
const AH_PROTOCOL: u8 = 51;
const VRRP_HEADER_LEN: usize = 8;
const STANDARD_GROUPS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(224, 0, 0, 18)), IpAddr::V6(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0x12))];
/// The limit for the packets that one poll reads from a socket, so that a flood cannot block the helper.
const MAX_PACKETS_PER_POLL: usize = 10_000;

/// Raw sockets that receive the advertisements on all interfaces.
pub(super) struct VrrpListener {
    /// The standard library has no type for a raw socket, but a `UdpSocket` reads any datagram.
    sockets: Vec<UdpSocket>,
    /// Sockets that only hold a multicast membership each, because the kernel limits the memberships of one socket.
    _memberships: Vec<Socket>,
    /// The time by which every backup has declared itself MASTER.
    complete_at: Instant,
}

impl VrrpListener {
    /// Starts to listen, with the multicast groups and the intervals of this keepalived.conf.
    pub(super) fn open(conf: &Statement) -> anyhow::Result<VrrpListener> {
        let open = |domain: Domain, protocol: u8| {
            let socket = Socket::new(domain, Type::RAW, Some(Protocol::from(i32::from(protocol))))?;
            socket.set_nonblocking(true).map(|()| UdpSocket::from(socket))
        };
        let open_ipv4 = |protocol| open(Domain::IPV4, protocol).context("cannot listen for VRRP");
        let mut sockets = vec![open_ipv4(VRRP_PROTOCOL)?, open_ipv4(AH_PROTOCOL)?];
        // IPv6 may be disabled.
        sockets.extend(open(Domain::IPV6, VRRP_PROTOCOL));

        let settings = || conf.children.iter().flat_map(|block| &block.children);
        let custom_groups = settings().filter(|setting| setting.keyword().contains("mcast_"));
        let groups = custom_groups.filter_map(|setting| setting.token(1).parse().ok()).filter(IpAddr::is_multicast);
        let links = system::network_snapshot()?.links;
        // A join fails on an interface without multicast, on which keepalived has not used multicast either.
        let join_all = |group| links.keys().filter_map(move |index| join_group(group, *index).ok());
        let memberships = groups.chain(STANDARD_GROUPS).flat_map(join_all).collect();

        let intervals = settings().filter(|setting| setting.keyword() == "advert_int");
        let interval = intervals.filter_map(|setting| setting.token(1).parse::<f64>().ok()).fold(1.0, f64::max);
        // A backup waits for three intervals, and for up to one more if its priority is low.
        let complete_at = Instant::now() + Duration::from_secs_f64(interval.min(255.0) * 4.0 + 0.5);
        Ok(VrrpListener { sockets, _memberships: memberships, complete_at })
    }

    /// Returns true once a machine that shares an address must have advertised it.
    pub(super) fn is_complete(&self) -> bool {
        Instant::now() >= self.complete_at
    }

    /// Returns the first machine that has advertised one of `addresses` since the last call, and that address.
    pub(super) fn find_speaker(&self, addresses: &[IpAddr]) -> Option<(IpAddr, IpAddr)> {
        let mut buffer = [0; 4200];
        self.sockets.iter().find_map(|socket| {
            let packets = std::iter::from_fn(|| {
                let (length, source) = socket.recv_from(&mut buffer).ok()?;
                Some((source.ip(), advertised_addresses(&buffer[..length], source.is_ipv4()).unwrap_or_default()))
            });
            packets.take(MAX_PACKETS_PER_POLL).find_map(|(source, advertised)| {
                Some((source, advertised.into_iter().find(|address| addresses.contains(address))?))
            })
        })
    }
}

fn join_group(group: IpAddr, interface: u32) -> std::io::Result<Socket> {
    let socket = Socket::new(if group.is_ipv4() { Domain::IPV4 } else { Domain::IPV6 }, Type::DGRAM, None)?;
    match group {
        IpAddr::V4(group) => socket.join_multicast_v4_n(&group, &InterfaceIndexOrAddress::Index(interface))?,
        IpAddr::V6(group) => socket.join_multicast_v6(&group, interface)?,
    }
    Ok(socket)
}

/// Returns the addresses in an advertisement of version 2 or 3, or `None` for another packet. A raw socket delivers
/// the IP header only for IPv4.
fn advertised_addresses(packet: &[u8], is_ipv4: bool) -> Option<Vec<IpAddr>> {
    let mut message = packet;
    if is_ipv4 {
        message = packet.get(usize::from(packet.first()? & 0x0f) * 4..)?;
        if *packet.get(9)? == AH_PROTOCOL {
            let length = (usize::from(*message.get(1)?) + 2) * 4;
            message = message.get(length..).filter(|_| message[0] == VRRP_PROTOCOL)?;
        }
    }

    // The priority 0 announces that the sender has given the addresses up.
    let ([0x21 | 0x31, _, 1..=255, count, ..], list) = message.split_first_chunk::<VRRP_HEADER_LEN>()? else {
        return None;
    };
    let addresses: Vec<IpAddr> = match is_ipv4 {
        true => list.as_chunks::<4>().0.iter().map(|octets| IpAddr::from(*octets)).collect(),
        false => list.as_chunks::<16>().0.iter().map(|octets| IpAddr::from(*octets)).collect(),
    };
    Some(addresses.into_iter().take(usize::from(*count)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ipv4_packet(protocol: u8, payload: &[u8]) -> Vec<u8> {
        [&[0x45, 0, 0, 0, 0, 0, 0, 0, 255, protocol, 0, 0, 192, 0, 2, 3, 224, 0, 0, 18], payload].concat()
    }

    #[test]
    fn the_addresses_are_found_behind_every_header_and_the_password_is_not_one() {
        let advertisement = [&[0x21, 7, 90, 1, 1, 1, 0, 0, 192, 0, 2, 50], &b"password"[..]].concat();
        let signed = [&[VRRP_PROTOCOL, 4][..], &[0; 22], &advertisement].concat();
        for packet in [ipv4_packet(VRRP_PROTOCOL, &advertisement), ipv4_packet(AH_PROTOCOL, &signed)] {
            assert_eq!(advertised_addresses(&packet, true), Some(vec![IpAddr::from([192, 0, 2, 50])]));
            for length in 0..packet.len() - 8 {
                assert!(advertised_addresses(&packet[..length], true).unwrap_or_default().is_empty());
            }
        }

        let address: Ipv6Addr = "2001:db8::50".parse().unwrap();
        let packet = [&[0x31, 7, 90, 1, 0, 100, 0, 0][..], &address.octets()].concat();
        assert_eq!(advertised_addresses(&packet, false), Some(vec![address.into()]));
    }

    #[test]
    fn a_master_that_resigns_is_not_a_speaker() {
        let packet = ipv4_packet(VRRP_PROTOCOL, &[0x21, 7, 0, 1, 0, 1, 0, 0, 192, 0, 2, 50]);
        assert_eq!(advertised_addresses(&packet, true), None);
    }
}
