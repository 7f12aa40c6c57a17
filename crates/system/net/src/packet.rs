//! AF_PACKET sockets, and the few frames that Hearth builds and parses itself.

use crate::sys::link_address;
use socket2::{Domain, SockAddr, SockFilter, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub const IPV4: u16 = libc::ETH_P_IP as u16;
pub const ARP: u16 = libc::ETH_P_ARP as u16;
pub const IPV6: u16 = libc::ETH_P_IPV6 as u16;
/// The index of the loopback interface in every network namespace.
pub const LOOPBACK_INDEX: u32 = 1;
pub const BROADCAST_MAC: [u8; 6] = [0xff; 6];
pub const ARP_REQUEST: u8 = 1;
pub const ARP_REPLY: u8 = 2;
const ECHO_REPLY_V6: u8 = 129;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
// The instructions of classic BPF.
const LOAD_BYTE: u16 = 0x30;
const LOAD_HALF_WORD: u16 = 0x28;
const JUMP_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;

/// Opens a non-blocking packet socket that only sends.
pub fn open_sender() -> io::Result<Socket> {
    let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Opens a socket that receives the frames of one protocol on one interface.
pub fn open_listener(index: u32, protocol: u16) -> io::Result<Socket> {
    let socket = open_sender()?;
    socket.bind(&link_address(index, protocol))?;
    Ok(socket)
}

/// Returns the socket address for sending a frame of `protocol` on the interface `index`.
pub fn egress_address(index: u32, protocol: u16) -> SockAddr {
    link_address(index, protocol)
}

fn ethernet_header(to: [u8; 6], from: [u8; 6], protocol: u16) -> Vec<u8> {
    let mut frame = Vec::with_capacity(128);
    frame.extend_from_slice(&to);
    frame.extend_from_slice(&from);
    frame.extend_from_slice(&protocol.to_be_bytes());
    frame
}

/// Builds a broadcast ARP frame.
pub fn arp_frame(operation: u8, mac: [u8; 6], sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    let mut frame = ethernet_header(BROADCAST_MAC, mac, ARP);
    frame.extend_from_slice(&[0, 1, 8, 0, 6, 4, 0, operation]);
    frame.extend_from_slice(&mac);
    frame.extend_from_slice(&sender.octets());
    frame.extend_from_slice(if operation == ARP_REPLY { &BROADCAST_MAC } else { &[0; 6] });
    frame.extend_from_slice(&target.octets());
    frame
}

/// Builds an ARP request or a neighbour solicitation for `target`, and returns it with its protocol. Returns `None` if
/// the address families differ.
pub fn neighbour_request(mac: [u8; 6], sender: IpAddr, target: IpAddr) -> Option<(u16, Vec<u8>)> {
    match (sender, target) {
        (IpAddr::V4(sender), IpAddr::V4(target)) => Some((ARP, arp_frame(ARP_REQUEST, mac, sender, target))),
        (IpAddr::V6(sender), IpAddr::V6(target)) => Some((IPV6, solicitation_frame(mac, sender, target))),
        _ => None,
    }
}

/// Returns the sender's IP and MAC address if the frame is an ARP reply.
pub fn parse_arp_reply(frame: &[u8]) -> Option<(IpAddr, [u8; 6])> {
    let packet = frame.get(14..42)?;
    if packet[..8] != [0, 1, 8, 0, 6, 4, 0, ARP_REPLY] {
        return None;
    }
    let mac: [u8; 6] = packet[8..14].try_into().ok()?;
    Some((Ipv4Addr::new(packet[14], packet[15], packet[16], packet[17]).into(), mac))
}

/// An ARP reply or a neighbour advertisement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NeighbourReply {
    /// The address that the reply resolves.
    pub ip: IpAddr,
    /// The sender's MAC address.
    pub mac: [u8; 6],
    /// The sender address of the request. `None` for the reply to a duplicate address probe, and for an announcement.
    pub requester: Option<IpAddr>,
    /// True if the reply lacks the Override flag, as the advertisements of a proxy do (RFC 4861, section 7.2.8).
    pub is_proxied: bool,
}

/// Parses a frame of that protocol as an ARP reply or a neighbour advertisement.
pub fn parse_neighbour_reply(protocol: u16, frame: &[u8]) -> Option<NeighbourReply> {
    let ((ip, mac), to, is_proxied) = match protocol {
        ARP => (parse_arp_reply(frame)?, IpAddr::from(<[u8; 4]>::try_from(&frame[38..42]).ok()?), false),
        IPV6 => (parse_advertisement(frame)?, <[u8; 16]>::try_from(&frame[38..54]).ok()?.into(), frame[58] & 0x20 == 0),
        _ => return None,
    };
    let requester = Some(to).filter(|to| !to.is_unspecified() && !to.is_multicast() && *to != ip);
    Some(NeighbourReply { ip, mac, requester, is_proxied })
}

/// Returns an ICMP echo request and its protocol. Each end is a hardware address and an IP address. `None` if the families
/// differ.
pub fn echo_request(from: ([u8; 6], IpAddr), to: ([u8; 6], IpAddr), payload: &[u8]) -> Option<(u16, Vec<u8>)> {
    let message = |kind: u8| [&[kind, 0, 0, 0, b'H', b'A', 0, 1], payload].concat();
    match (from.1, to.1) {
        (IpAddr::V4(source), IpAddr::V4(target)) => {
            let mut body = message(8);
            let sum = checksum(&body);
            body[2..4].copy_from_slice(&sum.to_be_bytes());

            let mut header = vec![0x45, 0, 0, 20 + body.len() as u8, 0, 0, 0x40, 0, 64, libc::IPPROTO_ICMP as u8, 0, 0];
            header.extend(source.octets().into_iter().chain(target.octets()));
            let sum = checksum(&header);
            header[10..12].copy_from_slice(&sum.to_be_bytes());
            Some((IPV4, [ethernet_header(to.0, from.0, IPV4), header, body].concat()))
        }
        (IpAddr::V6(source), IpAddr::V6(target)) => {
            let mut frame = icmp6_frame(from.0, source, target, message(128));
            frame[..6].copy_from_slice(&to.0);
            Some((IPV6, frame))
        }
        _ => None,
    }
}

/// Returns the sender and the payload of an ICMP echo reply.
pub fn parse_echo_reply(protocol: u16, frame: &[u8]) -> Option<(IpAddr, &[u8])> {
    let (source, body, kind): (IpAddr, _, _) = match protocol {
        IPV4 if *frame.get(23)? == libc::IPPROTO_ICMP as u8 => {
            let body = frame.get(14 + usize::from(frame[14] & 0x0f) * 4..)?;
            (<[u8; 4]>::try_from(frame.get(26..30)?).ok()?.into(), body, 0)
        }
        IPV6 if *frame.get(20)? == libc::IPPROTO_ICMPV6 as u8 => {
            (<[u8; 16]>::try_from(frame.get(22..38)?).ok()?.into(), frame.get(54..)?, ECHO_REPLY_V6)
        }
        _ => return None,
    };
    (*body.first()? == kind).then_some((source, body.get(8..)?))
}

/// Builds a neighbour solicitation. With an unspecified `sender`, as in duplicate address detection, it updates no
/// neighbour cache.
pub fn solicitation_frame(mac: [u8; 6], sender: Ipv6Addr, target: Ipv6Addr) -> Vec<u8> {
    const SOURCE_LINK_LAYER: u8 = 1;
    let target_octets = target.octets();
    let group = Ipv6Addr::new(
        0xff02,
        0,
        0,
        0,
        0,
        1,
        0xff00 | u16::from(target_octets[13]),
        u16::from_be_bytes([target_octets[14], target_octets[15]]),
    );

    let mut body = vec![SOLICITATION, 0, 0, 0, 0, 0, 0, 0];
    body.extend_from_slice(&target_octets);
    if !sender.is_unspecified() {
        body.extend_from_slice(&[SOURCE_LINK_LAYER, 1]);
        body.extend_from_slice(&mac);
    }
    icmp6_frame(mac, sender, group, body)
}

/// Builds an unsolicited neighbour advertisement to all nodes, with the Override flag so that it replaces their cache
/// entries.
///
/// A router must set `is_router`, or hosts remove their default routes through `target` (RFC 4861, section 7.2.5).
pub fn advertisement_frame(mac: [u8; 6], target: Ipv6Addr, is_router: bool) -> Vec<u8> {
    const ROUTER: u8 = 0x80;
    const OVERRIDE: u8 = 0x20;
    const TARGET_LINK_LAYER: u8 = 2;

    let flags = if is_router { ROUTER | OVERRIDE } else { OVERRIDE };
    let mut body = vec![ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0];
    body.extend_from_slice(&target.octets());
    body.extend_from_slice(&[TARGET_LINK_LAYER, 1]);
    body.extend_from_slice(&mac);
    icmp6_frame(mac, target, Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1), body)
}

/// Returns the target and the sender's MAC address if the frame is a neighbour advertisement.
pub fn parse_advertisement(frame: &[u8]) -> Option<(IpAddr, [u8; 6])> {
    const HOP_LIMIT: u8 = 255;
    let packet = frame.get(14..14 + 40 + 24)?;
    if packet[6] != libc::IPPROTO_ICMPV6 as u8 || packet[7] != HOP_LIMIT || packet[40] != ADVERTISEMENT {
        return None;
    }
    let target: [u8; 16] = packet[48..64].try_into().ok()?;
    Some((Ipv6Addr::from(target).into(), frame.get(6..12)?.try_into().ok()?))
}

fn icmp6_frame(mac: [u8; 6], source: Ipv6Addr, group: Ipv6Addr, mut body: Vec<u8>) -> Vec<u8> {
    let octets = group.octets();
    let mut frame = ethernet_header([0x33, 0x33, octets[12], octets[13], octets[14], octets[15]], mac, IPV6);
    frame.extend_from_slice(&[0x60, 0, 0, 0, 0, body.len() as u8, libc::IPPROTO_ICMPV6 as u8, 255]);
    frame.extend_from_slice(&source.octets());
    frame.extend_from_slice(&octets);

    let mut pseudo_header = [source.octets(), octets].concat();
    pseudo_header.extend_from_slice(&[0, 0, 0, body.len() as u8, 0, 0, 0, libc::IPPROTO_ICMPV6 as u8]);
    pseudo_header.extend_from_slice(&body);
    body[2..4].copy_from_slice(&checksum(&pseudo_header).to_be_bytes());
    frame.extend_from_slice(&body);
    frame
}

/// Computes the internet checksum (RFC 1071).
pub fn checksum(bytes: &[u8]) -> u16 {
    let mut sum = 0u32;
    for pair in bytes.chunks(2) {
        sum += u32::from(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)]));
    }
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

/// Builds the packet that renews the address gate. Its source address field carries the number of the renewal. The
/// packet never leaves the loopback interface.
pub fn tick_frame(number: u32) -> Vec<u8> {
    const NO_NEXT_HEADER: u8 = 59;
    let mut frame = ethernet_header([0; 6], [0; 6], IPV4);
    frame.extend_from_slice(&[0x45, 0, 0, 20, 0, 0, 0, 0, 1, NO_NEXT_HEADER, 0, 0]);
    frame.extend_from_slice(&number.to_ne_bytes());
    frame.extend_from_slice(&Ipv4Addr::LOCALHOST.octets());
    let sum = checksum(&frame[14..34]);
    frame[24..26].copy_from_slice(&sum.to_be_bytes());
    frame
}

/// Returns the ARP counterpart of [`tick_frame`]. The operation is 0, so the kernel ignores the packet if no rule drops
/// it.
pub fn arp_tick_frame(number: u32) -> Vec<u8> {
    arp_frame(0, [0; 6], number.to_ne_bytes().into(), Ipv4Addr::LOCALHOST)
}

/// Opens a socket for replies. For IP, it receives only echo replies and neighbour advertisements, so that a busy
/// interface costs little.
pub(crate) fn open_reply_listener((index, protocol): (u32, u16)) -> io::Result<Socket> {
    let socket = open_listener(index, protocol)?;
    let (protocol_offset, icmp, type_offset, types) = match protocol {
        IPV4 => (23, libc::IPPROTO_ICMP, 34, [0, 0]),
        IPV6 => (20, libc::IPPROTO_ICMPV6, 54, [ADVERTISEMENT, ECHO_REPLY_V6]),
        _ => return Ok(socket),
    };

    socket.attach_filter(&[
        SockFilter::new(LOAD_BYTE, 0, 0, protocol_offset),
        SockFilter::new(JUMP_EQUAL, 0, 4, icmp as u32),
        SockFilter::new(LOAD_BYTE, 0, 0, type_offset),
        SockFilter::new(JUMP_EQUAL, 1, 0, types[0].into()),
        SockFilter::new(JUMP_EQUAL, 0, 1, types[1].into()),
        SockFilter::new(RETURN, 0, 0, 0xffff),
        SockFilter::new(RETURN, 0, 0, 0),
    ])?;
    Ok(socket)
}

/// Opens a socket that receives the ARP and ND packets of an interface. It is bound to all protocols, because only such a
/// socket sees the requests for a virtual IP that the address gate drops.
pub(crate) fn open_neighbour_listener(index: u32) -> io::Result<Socket> {
    let socket = open_sender()?;
    socket.attach_filter(&[
        SockFilter::new(LOAD_HALF_WORD, 0, 0, 12),
        SockFilter::new(JUMP_EQUAL, 6, 0, ARP.into()),
        SockFilter::new(JUMP_EQUAL, 0, 6, IPV6.into()),
        SockFilter::new(LOAD_BYTE, 0, 0, 20),
        SockFilter::new(JUMP_EQUAL, 0, 4, libc::IPPROTO_ICMPV6 as u32),
        SockFilter::new(LOAD_BYTE, 0, 0, 54),
        SockFilter::new(JUMP_EQUAL, 1, 0, SOLICITATION.into()),
        SockFilter::new(JUMP_EQUAL, 0, 1, ADVERTISEMENT.into()),
        SockFilter::new(RETURN, 0, 0, 0xffff),
        SockFilter::new(RETURN, 0, 0, 0),
    ])?;
    // This saves a clone of each packet that the node sends. Kernels before 4.20 lack the option.
    let _ = crate::sys::enable_packet_option(&socket, libc::PACKET_IGNORE_OUTGOING);
    socket.bind(&link_address(index, libc::ETH_P_ALL as u16))?;
    Ok(socket)
}

/// Returns the IP and MAC address that a frame from [`open_neighbour_listener`] shows to be in use.
pub(crate) fn parse_neighbour_sender(frame: &[u8]) -> Option<(IpAddr, [u8; 6])> {
    let ip = match frame.get(12..14)? == ARP.to_be_bytes() {
        true => frame.get(28..32),
        false if frame.get(54) == Some(&SOLICITATION) => frame.get(22..38),
        false => return parse_advertisement(frame),
    };
    Some((crate::link::parse_ip_bytes(ip?)?, frame[6..12].try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_parse_back_and_truncated_ones_are_rejected() {
        let mac = [2, 0, 0, 0, 0, 7];
        let ip: Ipv4Addr = "10.0.0.50".parse().unwrap();
        let reply = arp_frame(ARP_REPLY, mac, ip, ip);
        assert_eq!(parse_arp_reply(&reply), Some((ip.into(), mac)));
        assert_eq!(parse_arp_reply(&arp_frame(ARP_REQUEST, mac, ip, ip)), None);
        let target: Ipv6Addr = "fd00::50".parse().unwrap();
        let advert = advertisement_frame(mac, target, false);
        assert_eq!(parse_advertisement(&advert), Some((target.into(), mac)));
        assert_eq!(parse_advertisement(&solicitation_frame(mac, Ipv6Addr::UNSPECIFIED, target)), None);
        for length in 0..42 {
            assert_eq!(parse_arp_reply(&reply[..length]), None);
            assert_eq!(parse_advertisement(&advert[..length]), None);
        }
    }

    #[test]
    fn truncated_replies_are_not_parsed() {
        for (source, target, type_offset, kind) in
            [("10.0.0.1", "10.0.0.2", 34, 0), ("fd00::1", "fd00::2", 54, ECHO_REPLY_V6)]
        {
            let (source, target) = (source.parse().unwrap(), target.parse().unwrap());
            let (protocol, mut frame) = echo_request(([2; 6], source), ([4; 6], target), b"nonce").unwrap();
            assert_eq!(parse_echo_reply(protocol, &frame), None, "a request");
            frame[type_offset] = kind;
            assert_eq!(parse_echo_reply(protocol, &frame), Some((source, &b"nonce"[..])));
            for length in 0..type_offset + 8 {
                assert_eq!(parse_echo_reply(protocol, &frame[..length]), None);
                assert_eq!(parse_neighbour_reply(protocol, &frame[..length]), None);
            }
        }
    }

    #[test]
    fn checksum_matches_rfc_1071() {
        assert_eq!(checksum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7]), !0xddf2);
    }
}
