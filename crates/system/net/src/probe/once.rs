//! Finds out with a few packets whether a neighbour answers on an interface.

use super::neighbour_source;
use crate::link::{Link, NetworkSnapshot};
use crate::packet;
use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

const ATTEMPTS: usize = 5;
const REPLY_TIMEOUT: Duration = Duration::from_millis(400);

/// Returns true if a host answers ARP or ND for `ip` on `link`. Blocks for about two seconds if none does.
///
/// # Errors
/// The request cannot be sent on this interface.
pub fn is_neighbour_answering(snapshot: &NetworkSnapshot, link: &Link, ip: IpAddr) -> io::Result<bool> {
    // A solicitation without a source would make a host that is adding the address give it up.
    let source = neighbour_source(snapshot, link, ip).or(ip.is_ipv4().then_some(Ipv4Addr::UNSPECIFIED.into()));
    let request = link.mac().zip(source).and_then(|(mac, source)| packet::neighbour_request(mac, source, ip));
    let (protocol, request) = request.ok_or_else(|| io::Error::other("it has no address from which to send"))?;
    let socket = packet::open_reply_listener((link.index, protocol))?;
    socket.set_nonblocking(false)?;
    socket.set_read_timeout(Some(REPLY_TIMEOUT))?;

    let mut frame = [0; 1514];
    for _ in 0..ATTEMPTS {
        socket.send_to(&request, &packet::egress_address(link.index, protocol))?;
        let sent_at = Instant::now();
        while sent_at.elapsed() < REPLY_TIMEOUT {
            match (&socket).read(&mut frame).map(|length| packet::parse_neighbour_reply(protocol, &frame[..length])) {
                Ok(Some(reply)) if reply.ip == ip => return Ok(true),
                Err(error) if !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                    return Err(error);
                }
                _ => {}
            }
        }
    }
    Ok(false)
}
