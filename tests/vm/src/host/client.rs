//! A client of the virtual IP, simulated on the guests' network. It records which guest uses the address, and when.

use super::event::GuestIndex;
use super::network::VirtualNetwork;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// The address that the cluster serves.
pub const VIRTUAL_IP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 50);
/// The client's address. The client does not answer ARP, so guests need a static entry for it.
pub const CLIENT_IP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 99);
/// The client's hardware address.
pub const CLIENT_MAC: [u8; 6] = [0x52, 0x54, 0, 0, 0, 0x99];

const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const ETHERTYPE_IP: &[u8] = &[8, 0];
const ETHERTYPE_ARP: &[u8] = &[8, 6];

/// The kind of a frame whose source is the virtual IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameKind {
    /// An ARP reply, request or announcement.
    Arp,
    /// A reply to the client's ping.
    EchoReply,
    /// An IP packet that the guest sent unprompted.
    Outbound,
}

/// A frame whose source is the virtual IP.
#[derive(Clone, Copy, Debug)]
pub struct ObservedFrame {
    /// The time at which the frame reached the network.
    pub at: Instant,
    /// The guest that sent the frame.
    pub guest: GuestIndex,
    /// The kind of frame: ARP, echo reply or other outbound traffic.
    pub traffic: FrameKind,
}

/// A running client. Dropping it ends the probes.
pub struct ProbeClient {
    /// The frames from the virtual IP, in the order in which they reached the network.
    pub samples: Receiver<ObservedFrame>,
    _stop: Sender<()>,
}

impl ProbeClient {
    /// Starts sending ARP requests and pings to both guests, as clients with a current and a stale ARP entry would.
    pub fn start(network: Arc<VirtualNetwork>) -> Self {
        let (sender, samples) = channel();
        network.set_tap(Box::new(move |guest, frame| {
            if let Some(traffic) = classify_frame(frame) {
                // The client may have been dropped.
                let _ = sender.send(ObservedFrame { at: Instant::now(), guest, traffic });
            }
        }));

        let (stop, stopped) = channel();
        std::thread::spawn(move || {
            while stopped.recv_timeout(PROBE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                for guest in 0..2 {
                    network.inject_frame(guest, &build_arp_request());
                    network.inject_frame(guest, &build_echo_request(guest));
                }
            }
        });
        Self { samples, _stop: stop }
    }
}

/// Returns the kind of an Ethernet frame, or `None` if its source is not the virtual IP.
fn classify_frame(frame: &[u8]) -> Option<FrameKind> {
    let packet = frame.get(14..42)?;
    let is_echo_reply = packet[9] == 1 && packet[20] == 0;
    let (source, traffic) = match &frame[12..14] {
        ETHERTYPE_ARP => (&packet[14..18], FrameKind::Arp),
        ETHERTYPE_IP => (&packet[12..16], if is_echo_reply { FrameKind::EchoReply } else { FrameKind::Outbound }),
        _ => return None,
    };
    (source == VIRTUAL_IP.octets()).then_some(traffic)
}

fn build_arp_request() -> Vec<u8> {
    // Ethernet, IPv4, their address lengths, request.
    let header: &[u8] = &[0, 1, 8, 0, 6, 4, 0, 1];
    let request = [header, &CLIENT_MAC, &CLIENT_IP.octets(), &[0; 6], &VIRTUAL_IP.octets()].concat();
    [&[0xff; 6][..], &CLIENT_MAC, ETHERTYPE_ARP, &request].concat()
}

fn build_echo_request(guest: GuestIndex) -> Vec<u8> {
    // IPv4, 28 bytes, TTL 64, ICMP.
    let fixed: &[u8] = &[0x45, 0, 0, 28, 0, 0, 0, 0, 64, 1, 0, 0];
    let mut header = [fixed, &CLIENT_IP.octets(), &VIRTUAL_IP.octets()].concat();
    let sum: u32 = header.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    header[10..12].copy_from_slice(&(!((sum % 0xffff) as u16)).to_be_bytes());

    let echo = [8, 0, 0xf7, 0xff, 0, 0, 0, 0];
    let first_card: &[u8] = &[0x52, 0x54, 0, 0, 0, guest as u8 + 1];
    [first_card, &CLIENT_MAC, ETHERTYPE_IP, &header, &echo].concat()
}
