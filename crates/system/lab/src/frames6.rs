//! Builds and parses the observer's IPv6 probes: a neighbour solicitation and a UDP packet.

use crate::probe_response::ProbeResponse;
use std::net::{IpAddr, Ipv6Addr};

/// The EtherType of IPv6.
pub(crate) const ETHERTYPE_IPV6: u16 = 0x86dd;
const PROTOCOL_UDP: u8 = 17;
const PROTOCOL_ICMPV6: u8 = 58;
const NEIGHBOUR_SOLICITATION: u8 = 135;
const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
const IP_OFFSET: usize = 14;
/// The offset of the IPv6 payload in a frame without extension headers.
const PAYLOAD_OFFSET: usize = 54;

/// The source and destination addresses of an IPv6 frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoints6 {
    pub(crate) source_mac: [u8; 6],
    pub(crate) source: Ipv6Addr,
    pub(crate) destination_mac: [u8; 6],
    pub(crate) destination: Ipv6Addr,
}

/// Builds a unicast neighbour solicitation for the destination address.
pub(crate) fn solicitation(endpoints: &Endpoints6) -> Vec<u8> {
    let mut body = vec![NEIGHBOUR_SOLICITATION, 0, 0, 0, 0, 0, 0, 0];
    body.extend(endpoints.destination.octets());
    body.extend([1, 1]);
    body.extend(endpoints.source_mac);
    build_frame(endpoints, PROTOCOL_ICMPV6, 2, body)
}

/// Builds a UDP frame.
pub(crate) fn udp_frame(endpoints: &Endpoints6, source_port: u16, destination_port: u16, payload: &[u8]) -> Vec<u8> {
    let mut body = Vec::with_capacity(8 + payload.len());
    body.extend(source_port.to_be_bytes());
    body.extend(destination_port.to_be_bytes());
    body.extend((8 + payload.len() as u16).to_be_bytes());
    body.extend([0, 0]);
    body.extend(payload);
    build_frame(endpoints, PROTOCOL_UDP, 6, body)
}

/// Parses an IPv6 frame. Returns `None` unless it is a neighbour advertisement or a UDP packet.
pub(crate) fn parse_response(frame: &[u8]) -> Option<ProbeResponse> {
    let body = frame.get(PAYLOAD_OFFSET..)?;
    match frame[IP_OFFSET + 6] {
        PROTOCOL_ICMPV6 if *body.first()? == NEIGHBOUR_ADVERTISEMENT => {
            Some(ProbeResponse::Neighbour(parse_address(body.get(8..24)?)?))
        }
        PROTOCOL_UDP if body.len() > 8 => {
            Some(ProbeResponse::Udp(parse_address(frame.get(IP_OFFSET + 8..IP_OFFSET + 24)?)?))
        }
        _ => None,
    }
}

fn parse_address(bytes: &[u8]) -> Option<IpAddr> {
    Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?))
}

/// Prepends the Ethernet and IPv6 headers to `body`, and fills in its checksum. The checksum field at `checksum_offset`
/// must still be zero.
fn build_frame(endpoints: &Endpoints6, protocol: u8, checksum_offset: usize, mut body: Vec<u8>) -> Vec<u8> {
    let length = body.len() as u16;
    let mut checksum_input = Vec::with_capacity(40 + body.len());
    checksum_input.extend(endpoints.source.octets());
    checksum_input.extend(endpoints.destination.octets());
    checksum_input.extend([0, 0]);
    checksum_input.extend(length.to_be_bytes());
    checksum_input.extend([0, 0, 0, protocol]);
    checksum_input.extend(&body);

    let mut sum: u32 = checksum_input
        .chunks(2)
        .map(|pair| u32::from(u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)])))
        .sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    // In UDP, a checksum of zero would mean that there is no checksum.
    let sum = if sum == 0xffff { 0xffff } else { !(sum as u16) };
    body[checksum_offset..checksum_offset + 2].copy_from_slice(&sum.to_be_bytes());

    let mut frame = Vec::with_capacity(PAYLOAD_OFFSET + body.len());
    frame.extend(endpoints.destination_mac);
    frame.extend(endpoints.source_mac);
    frame.extend(ETHERTYPE_IPV6.to_be_bytes());
    frame.extend([0x60, 0, 0, 0]);
    frame.extend(length.to_be_bytes());
    // Hosts ignore a neighbour solicitation unless its hop limit is 255, which proves that it passed no router.
    frame.extend([protocol, 255]);
    frame.extend(endpoints.source.octets());
    frame.extend(endpoints.destination.octets());
    frame.extend(body);
    frame
}
