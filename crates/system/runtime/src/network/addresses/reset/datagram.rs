//! The format of a connection list on the network.
//!
//! A datagram starts with the format number. Sections follow: a byte that is 1 for open connections and 0 for closed ones, the
//! length of an address (4 or 16), the number of connections, and the virtual IP. Each connection is the service's port, the
//! client's address and the client's port. Ports are big-endian.

use hearth_net::octets;
use hearth_net::tcp::TcpConnection;
use std::net::IpAddr;

const FORMAT_VERSION: u8 = 1;
/// The maximum datagram length in bytes. A segment has 1,357 bytes, of which its other fields take up to 130.
pub(super) const MAX_DATAGRAM_BYTES: usize = 1200;

/// A connection, and whether it is open.
pub(super) type ConnectionEntry = (TcpConnection, bool);

/// A datagram that is being filled.
pub(super) struct Datagram {
    bytes: Vec<u8>,
    /// The virtual IP and state of the last section, and the offset of its count.
    section: Option<(IpAddr, bool, usize)>,
}

impl Datagram {
    pub(super) fn new() -> Datagram {
        Datagram { bytes: vec![FORMAT_VERSION], section: None }
    }

    /// Appends an entry. Returns false, and appends nothing, if the datagram is full.
    pub(super) fn push(&mut self, (connection, is_open): ConnectionEntry) -> bool {
        let (local, remote) = (octets(connection.local), octets(connection.remote));
        if self.bytes.len() + 7 + local.len() + remote.len() > MAX_DATAGRAM_BYTES {
            return false;
        }

        match self.section {
            // At most 150 connections fit, so the count cannot overflow.
            Some((ip, state, count_at)) if (ip, state) == (connection.local, is_open) => self.bytes[count_at] += 1,
            _ => {
                self.section = Some((connection.local, is_open, self.bytes.len() + 2));
                self.bytes.extend([u8::from(is_open), local.len() as u8, 1]);
                self.bytes.extend(local);
            }
        }

        self.bytes.extend(connection.local_port.to_be_bytes());
        self.bytes.extend(remote);
        self.bytes.extend(connection.remote_port.to_be_bytes());
        true
    }

    /// Returns the encoded datagram, or `None` if it has no entries.
    pub(super) fn into_bytes(self) -> Option<Vec<u8>> {
        self.section.map(|_| self.bytes)
    }
}

fn read_bytes<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, remaining) = bytes.split_first_chunk()?;
    *bytes = remaining;
    Some(*first)
}

fn read_ip(bytes: &mut &[u8], length: u8) -> Option<IpAddr> {
    match length {
        4 => read_bytes::<4>(bytes).map(IpAddr::from),
        16 => read_bytes::<16>(bytes).map(IpAddr::from),
        _ => None,
    }
}

/// Returns the entries of a datagram, or `None` if it is malformed or has another format.
pub(super) fn decode_entries(bytes: &[u8]) -> Option<Vec<ConnectionEntry>> {
    let (mut remaining, mut entries) = (bytes.strip_prefix(&[FORMAT_VERSION])?, Vec::new());
    let bytes = &mut remaining;
    while !bytes.is_empty() {
        let [state @ (0 | 1), length, count] = read_bytes(bytes)? else { return None };
        let local = read_ip(bytes, length)?;
        for _ in 0..count {
            let local_port = u16::from_be_bytes(read_bytes(bytes)?);
            let remote = read_ip(bytes, length)?;
            let remote_port = u16::from_be_bytes(read_bytes(bytes)?);
            entries.push((TcpConnection { local, local_port, remote, remote_port }, state == 1));
        }
    }
    Some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_types::{Incarnation, LinkId};
    use hearth_wire::{Message, Segment};

    fn entry(local: &str, remote: &str, remote_port: u16, is_open: bool) -> ConnectionEntry {
        let (local, remote) = (local.parse().unwrap(), remote.parse().unwrap());
        (TcpConnection { local, local_port: 5432, remote, remote_port }, is_open)
    }

    /// Harm: during an upgrade, the next owner cannot read the list of the previous one.
    #[test]
    fn stored_datagram_round_trips() {
        let text = include_str!("../../../../tests/stored/client-list-1.txt");
        let digits: String =
            text.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace).collect();
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        let stored: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        let entries = [
            entry("10.0.0.50", "10.0.0.7", 40000, true),
            entry("10.0.0.50", "192.0.2.9", 1024, true),
            entry("10.0.0.50", "10.0.0.7", 40001, false),
            entry("2001:db8::50", "2001:db8::7", 40000, true),
        ];

        assert_eq!(decode_entries(&stored).unwrap(), entries);
        let mut datagram = Datagram::new();
        assert!(entries.into_iter().all(|entry| datagram.push(entry)));
        assert_eq!(datagram.into_bytes().unwrap(), stored);

        for length in 0..stored.len() {
            assert!(decode_entries(&stored[..length]).is_none_or(|part| entries.starts_with(&part)), "{length}");
        }
        assert_eq!(decode_entries(&[&[FORMAT_VERSION + 1], &stored[1..]].concat()), None);
    }

    /// Harm: a node with a long name sends no list.
    #[test]
    fn a_full_datagram_fits_a_packet() {
        let mut datagram = Datagram::new();
        let count = (0..).take_while(|port| datagram.push(entry("10.0.0.50", "10.0.0.7", *port, true))).count();
        let bytes = datagram.into_bytes().unwrap();
        assert_eq!(decode_entries(&bytes).unwrap().len(), count);

        let segment = Segment {
            incarnation: Incarnation(u64::MAX),
            ..crate::heartbeat::sender::list_segment("n".repeat(64).as_str().into(), bytes)
        };
        let ring = crate::samples::test_key_ring("home", 1);
        ring.seal(1, LinkId(0), &Message::Segment(segment.into()), &mut Vec::new()).unwrap();
    }
}
