//! Builds and parses the IPv4 frames that the observer and the flood use.

use crate::frames6;
use crate::probe_response::ProbeResponse;
use std::net::Ipv4Addr;

const ETHERTYPE_ARP: u16 = 0x0806;
const ETHERTYPE_IPV4: u16 = 0x0800;
const PROTOCOL_UDP: u8 = 17;
/// The offset of the IP header, which follows the Ethernet header and has no options.
const IP_OFFSET: usize = 14;
const UDP_OFFSET: usize = 34;
/// The offset of the UDP payload in a frame.
pub(crate) const PAYLOAD_OFFSET: usize = 42;

/// The source and destination addresses of an IPv4 frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoints {
    pub(crate) source_mac: [u8; 6],
    pub(crate) source: Ipv4Addr,
    pub(crate) destination_mac: [u8; 6],
    pub(crate) destination: Ipv4Addr,
}

/// Builds a unicast ARP request for the destination address.
pub(crate) fn arp_request(endpoints: &Endpoints) -> Vec<u8> {
    let mut frame = Vec::with_capacity(42);
    frame.extend(endpoints.destination_mac);
    frame.extend(endpoints.source_mac);
    frame.extend(ETHERTYPE_ARP.to_be_bytes());
    frame.extend([0, 1, 8, 0, 6, 4, 0, 1]);
    frame.extend(endpoints.source_mac);
    frame.extend(endpoints.source.octets());
    frame.extend([0; 6]);
    frame.extend(endpoints.destination.octets());
    frame
}

/// Builds a UDP frame without a UDP checksum.
pub(crate) fn udp_frame(endpoints: &Endpoints, source_port: u16, destination_port: u16, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(PAYLOAD_OFFSET + payload.len());
    frame.extend(endpoints.destination_mac);
    frame.extend(endpoints.source_mac);
    frame.extend(ETHERTYPE_IPV4.to_be_bytes());
    frame.extend([0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, PROTOCOL_UDP, 0, 0]);
    frame.extend(endpoints.source.octets());
    frame.extend(endpoints.destination.octets());
    frame.extend(source_port.to_be_bytes());
    frame.extend(destination_port.to_be_bytes());
    frame.extend([0; 4]);
    frame.extend(payload);
    update_headers(&mut frame);
    frame
}

/// Updates the lengths and the IP header checksum after the payload of a UDP frame has changed, and clears the UDP
/// checksum.
pub(crate) fn update_headers(frame: &mut [u8]) {
    let length = (frame.len() - IP_OFFSET) as u16;
    frame[16..18].copy_from_slice(&length.to_be_bytes());
    frame[38..40].copy_from_slice(&(length - 20).to_be_bytes());
    frame[40..42].copy_from_slice(&[0, 0]);
    frame[24..26].copy_from_slice(&[0, 0]);

    let mut sum: u32 =
        frame[IP_OFFSET..UDP_OFFSET].chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    frame[24..26].copy_from_slice(&(!(sum as u16)).to_be_bytes());
}

/// Parses a frame. Returns `None` unless it is an ARP reply, a neighbour advertisement or a UDP packet.
pub(crate) fn parse_response(frame: &[u8]) -> Option<ProbeResponse> {
    let ether_type = u16::from_be_bytes([*frame.get(12)?, *frame.get(13)?]);
    match ether_type {
        ETHERTYPE_ARP if frame.len() >= 42 && frame[20..22] == [0, 2] => {
            Some(ProbeResponse::Neighbour(address_at(frame, 28).into()))
        }
        ETHERTYPE_IPV4 if is_udp(frame) => Some(ProbeResponse::Udp(address_at(frame, 26).into())),
        frames6::ETHERTYPE_IPV6 => frames6::parse_response(frame),
        _ => None,
    }
}

/// Returns true if the frame is a UDP packet over IPv4 that has a payload and no IP options.
pub(crate) fn is_udp(frame: &[u8]) -> bool {
    frame.len() > PAYLOAD_OFFSET
        && frame[12..14] == ETHERTYPE_IPV4.to_be_bytes()
        && frame[IP_OFFSET] == 0x45
        && frame[23] == PROTOCOL_UDP
}

fn address_at(frame: &[u8], offset: usize) -> Ipv4Addr {
    Ipv4Addr::new(frame[offset], frame[offset + 1], frame[offset + 2], frame[offset + 3])
}
