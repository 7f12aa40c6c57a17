//! Waits for local services to read their pending datagrams, using the kernel's list of UDP sockets.

use crate::rules::octets;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The time that a service is given to respond to a datagram that it has read.
const SERVICE_RESPONSE_TIME: Duration = Duration::from_micros(150);
/// The maximum time that a service on a busy node is given to read a datagram.
const READ_TIMEOUT: Duration = Duration::from_millis(20);

/// The typical size of a socket list, in bytes.
const SOCKET_LIST_CAPACITY: usize = 16 << 10;
/// The number of consecutive timeouts after which a socket is assumed to have no reader, and is no longer waited for.
const MAX_TIMEOUTS: u32 = 3;

/// The state for waiting on local UDP services.
#[derive(Default)]
pub struct SocketDrain {
    /// The number of stops at which each socket has timed out, by inode. An entry is removed as soon as its socket is
    /// found empty.
    timeouts: BTreeMap<String, u32>,
}

impl SocketDrain {
    /// Waits until the datagrams that have arrived for these addresses have been read and answered.
    pub fn wait_until_drained(&mut self, ips: &[IpAddr]) {
        let started = Instant::now();
        loop {
            let unread = unread_sockets(ips);
            self.timeouts.retain(|socket, _| unread.contains(socket));
            if unread.iter().all(|socket| self.timeouts.get(socket).is_some_and(|count| *count >= MAX_TIMEOUTS)) {
                break;
            }
            if started.elapsed() > READ_TIMEOUT {
                unread.into_iter().for_each(|socket| *self.timeouts.entry(socket).or_default() += 1);
                return;
            }
            std::thread::sleep(SERVICE_RESPONSE_TIME);
        }
        std::thread::sleep(SERVICE_RESPONSE_TIME);
    }
}

/// Returns the inodes of the sockets that have an unread datagram, and are bound to one of `ips` or to the wildcard
/// address.
fn unread_sockets(ips: &[IpAddr]) -> BTreeSet<String> {
    let list = |name| {
        // The kernel fills the whole buffer, so a large buffer reads a long list in few calls.
        let mut list = String::with_capacity(SOCKET_LIST_CAPACITY);
        let file = File::open(format!("/proc/thread-self/net/{name}"));
        let _ = file.and_then(|mut file| file.read_to_string(&mut list));
        list
    };
    let lists = [list("udp"), list("udp6")];
    lists
        .iter()
        .flat_map(|list| list.lines().skip(1))
        .filter_map(|line| parse_unread_socket(line, ips))
        .map(str::to_owned)
        .collect()
}

/// Returns the inode if the line describes a socket for `ips` that has unread data.
///
/// The format is `number: local:port remote:port state unsent:unread timer retransmits uid timeout inode ...`. An
/// address is written as native-endian 32-bit numbers in hexadecimal.
fn parse_unread_socket<'a>(line: &'a str, ips: &[IpAddr]) -> Option<&'a str> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let (&[_, local, _, _, queues], inode) = (fields.first_chunk()?, fields.get(9)?);
    let ((local, _), (_, unread)) = (local.split_once(':')?, queues.split_once(':')?);

    let to_proc_format = |ip: &IpAddr| -> String {
        let numbers =
            octets(*ip).chunks(4).map(|chunk| chunk.try_into().map_or(0, u32::from_ne_bytes)).collect::<Vec<_>>();
        numbers.iter().map(|number| format!("{number:08X}")).collect()
    };
    let is_zero = |text: &str| text.bytes().all(|byte| byte == b'0');
    // An IPv6 socket can be bound to an IPv4 address, or to the IPv4 wildcard, in the form ::ffff:a.b.c.d.
    let mapped_prefix = format!("{:016X}{:08X}", 0, u32::from_ne_bytes([0, 0, 0xff, 0xff]));
    let local = local.strip_prefix(&mapped_prefix).unwrap_or(local);
    let is_affected = is_zero(local) || ips.iter().any(|ip| to_proc_format(ip) == local);
    (is_affected && !is_zero(unread)).then_some(inode)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;

    /// Harm: a service that uses only IPv6 sockets, as Java does, loses its pending requests in a planned move.
    #[test]
    fn a_socket_with_an_ipv4_mapped_address_is_awaited() {
        let word = |bytes| format!("{:08X}", u32::from_ne_bytes(bytes));
        let local = [[0; 4], [0; 4], [0, 0, 0xff, 0xff], [192, 0, 2, 1]].map(word).concat();
        let line = format!("7: {local}:0035 {:032}:0000 07 00000000:00000300 00:00000000 00000000 0 0 4711 2", 0);
        assert_eq!(parse_unread_socket(&line, &[[192, 0, 2, 1].into()]), Some("4711"));
        assert_eq!(parse_unread_socket(&line, &[[192, 0, 2, 2].into()]), None);
    }

    /// Harm: a service that is waiting for the CPU loses its pending requests, or a dead service slows down every move.
    #[test]
    fn unread_sockets_are_awaited_a_limited_number_of_times() {
        let local: IpAddr = [127, 0, 0, 1].into();
        for (bind_address, target, other) in
            [("127.0.0.1:0", local, [127, 0, 0, 2].into()), ("[::1]:0", "::1".parse().unwrap(), local)]
        {
            let socket = UdpSocket::bind(bind_address).unwrap();
            let mut drain = SocketDrain::default();
            let before = unread_sockets(&[target]);
            let client = UdpSocket::bind(bind_address).unwrap();
            client.send_to(b"?", socket.local_addr().unwrap()).unwrap();
            let count_unread = || unread_sockets(&[target]).difference(&before).count();
            assert_eq!(count_unread(), 1);
            assert_eq!(unread_sockets(&[other]).difference(&before).count(), 0);

            for count in 1..=MAX_TIMEOUTS {
                drain.wait_until_drained(&[target]);
                assert!(
                    drain.timeouts.values().any(|timeouts| *timeouts == count),
                    "the unread socket should count a timeout: {count}"
                );
            }

            drain.wait_until_drained(&[target]);
            assert!(
                drain.timeouts.values().all(|timeouts| *timeouts <= MAX_TIMEOUTS),
                "a socket without a reader was waited for again"
            );

            socket.recv(&mut [0; 8]).unwrap();
            assert_eq!(count_unread(), 0);
            drain.wait_until_drained(&[target]);
            assert!(
                drain.timeouts.keys().all(|socket| before.contains(socket)),
                "a drained socket should be forgotten"
            );
        }
    }
}
