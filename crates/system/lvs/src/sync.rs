//! The kernel's IPVS sync daemons: the master sends its connections, and a backup stores them until it takes over.
//!
//! The master daemon sends a connection only when its packets arrive. [`SyncSender`] covers connections that were idle,
//! or that began while no backup was listening: it builds the same datagrams from the whole table.

use super::ipvs::{DAEMON_ATTRIBUTE, Ipvs, ServiceEntry, find_attribute, nested_attribute, u32_attribute};
use hearth_director::balance::{ForwardingMethod, Service};
use hearth_net::netlink::parse_string_attribute;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};

const NEW_DAEMON: u8 = 9;
const DEL_DAEMON: u8 = 10;
const GET_DAEMON: u8 = 11;

/// The multicast group on which sync daemons listen.
const SYNC_GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 81), 8848);
/// The maximum size of the connections in one datagram, in bytes. The datagram then fits into an Ethernet frame, and
/// its connection count into a byte.
const MAX_DATAGRAM_PAYLOAD: usize = 1400;

/// The connection flags of linux/ip_vs.h for a connection that is not established, and for a persistence template. A
/// template is not a real connection; it binds a returning client to its real server.
const INACTIVE: u32 = 0x0100;
const TEMPLATE: u32 = 0x1000;
/// The message type of an IPv6 connection.
const IPV6_MESSAGE: u8 = 1;

/// The names of the TCP states, indexed by the kernel's numbers.
const TCP_STATES: [&str; 11] = [
    "NONE",
    "ESTABLISHED",
    "SYN_SENT",
    "SYN_RECV",
    "FIN_WAIT",
    "TIME_WAIT",
    "CLOSE",
    "CLOSE_WAIT",
    "LAST_ACK",
    "LISTEN",
    "SYNACK",
];

/// The settings of one of the kernel's sync daemons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncDaemon {
    /// True for a master, which sends connections; false for a backup, which receives them.
    pub is_master: bool,
    /// The interface that the daemon uses.
    pub interface: String,
    /// The sync id. Only daemons with the same id exchange connections.
    pub id: u8,
}

impl SyncDaemon {
    fn role_code(is_master: bool) -> u32 {
        if is_master { 1 } else { 2 }
    }
}

impl Ipvs {
    /// Returns the running sync daemons: at most one master and one backup.
    ///
    /// # Errors
    /// The kernel does not respond.
    pub fn sync_daemons(&self) -> io::Result<Vec<SyncDaemon>> {
        let listed = self.dump_entries(GET_DAEMON, |_| {})?;
        let parse = |attributes: &[u8]| {
            Some(SyncDaemon {
                is_master: u32_attribute(attributes, 1)? == SyncDaemon::role_code(true),
                interface: parse_string_attribute(find_attribute(attributes, 2)?),
                id: u32_attribute(attributes, 3)? as u8,
            })
        };
        Ok(listed.iter().filter_map(|message| parse(nested_attribute(message, DAEMON_ATTRIBUTE)?)).collect())
    }

    /// Starts the wanted daemon unless it is already running. Replaces a daemon of the same role that has other
    /// settings.
    ///
    /// # Errors
    /// The kernel refuses the daemon, for example because the interface does not exist.
    pub fn ensure_daemon(&self, wanted: &SyncDaemon) -> io::Result<()> {
        if let Some(old) = self.sync_daemons()?.into_iter().find(|old| old.is_master == wanted.is_master) {
            if old == *wanted {
                return Ok(());
            }
            self.stop_daemon(old.is_master)?;
        }

        self.send_command(NEW_DAEMON, |out| {
            out.nest(DAEMON_ATTRIBUTE, |out| {
                out.attribute(1, &SyncDaemon::role_code(wanted.is_master).to_ne_bytes());
                out.text(2, &wanted.interface);
                out.attribute(3, &u32::from(wanted.id).to_ne_bytes());
            });
        })
    }

    /// Stops the master or the backup daemon. Succeeds if it is not running.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn stop_daemon(&self, is_master: bool) -> io::Result<()> {
        if !self.sync_daemons()?.iter().any(|daemon| daemon.is_master == is_master) {
            return Ok(());
        }
        let state = SyncDaemon::role_code(is_master).to_ne_bytes();
        self.send_command(DEL_DAEMON, |out| out.nest(DAEMON_ATTRIBUTE, |out| out.attribute(1, &state)))
    }
}

/// The recipients of the connections that a [`SyncSender`] sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncScope {
    /// Only the other nodes.
    OtherNodes,
    /// All nodes, including this one. Connections that this node received before their virtual servers existed are then
    /// bound to those servers by its backup daemon.
    AllNodes,
}

/// A socket that sends connections to the backup daemons.
pub struct SyncSender {
    socket: Socket,
    id: u8,
    /// The source of each connection's forwarding method.
    table: Vec<ServiceEntry>,
}

impl SyncSender {
    /// Opens a socket on the interface that has the address `interface`.
    ///
    /// # Errors
    /// No interface has that address.
    pub fn open(interface: Ipv4Addr, id: u8, table: Vec<ServiceEntry>, scope: SyncScope) -> io::Result<SyncSender> {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_multicast_if_v4(&interface)?;
        socket.set_multicast_loop_v4(scope == SyncScope::AllNodes)?;
        Ok(SyncSender { socket, id, table })
    }

    /// Sends the connections whose real servers are in the table.
    ///
    /// # Errors
    /// A datagram cannot be sent.
    pub fn send(&self, connections: &[IpvsConnection]) -> io::Result<()> {
        let encoded: Vec<Vec<u8>> =
            connections.iter().filter_map(|connection| connection.encode(&self.table)).collect();
        for datagram in build_datagrams(&encoded, self.id) {
            self.socket.send_to(&datagram, &SYNC_GROUP.into())?;
        }
        Ok(())
    }
}

/// Packs encoded connections into datagrams of version 1 of the kernel's sync protocol. Each has a header and one part
/// per connection.
fn build_datagrams(connections: &[Vec<u8>], id: u8) -> Vec<Vec<u8>> {
    let (mut datagrams, mut start) = (Vec::new(), 0);
    while start < connections.len() {
        let mut size = 0;
        let fits = connections[start..].iter().take_while(|encoded| {
            size += encoded.len();
            size <= MAX_DATAGRAM_PAYLOAD
        });
        let chunk = &connections[start..start + fits.count().max(1)];
        start += chunk.len();
        let body = chunk.concat();

        let mut message = vec![0, id];
        message.extend(((8 + body.len()) as u16).to_be_bytes());
        message.extend([chunk.len() as u8, 1, 0, 0]);
        message.extend(body);
        datagrams.push(message);
    }
    datagrams
}

/// Parses an address in the kernel's connection table: eight hexadecimal digits for IPv4, or eight groups for IPv6.
fn parse_address(text: &str) -> Option<IpAddr> {
    match text.len() {
        8 => Some(Ipv4Addr::from(u32::from_str_radix(text, 16).ok()?).into()),
        _ => text.parse::<Ipv6Addr>().ok().map(IpAddr::from),
    }
}

fn leading_32_bits(ip: IpAddr) -> u32 {
    match ip {
        IpAddr::V4(ip) => ip.into(),
        IpAddr::V6(ip) => (u128::from(ip) >> 96) as u32,
    }
}

/// Returns the forwarding method of a connection's real server, and the firewall mark of its virtual server (0 if it
/// has none). Returns `None` if the real server is no longer in the table.
fn find_forwarding(
    table: &[ServiceEntry],
    protocol: u8,
    to: SocketAddr,
    server: SocketAddr,
) -> Option<(ForwardingMethod, u32)> {
    let server_method = |entry: &ServiceEntry| {
        let is_server = |listed: SocketAddr| listed.ip() == server.ip() && [0, server.port()].contains(&listed.port());
        entry.servers.iter().find(|(address, _)| is_server(*address)).map(|(_, real)| real.destination.method)
    };

    // Prefer the most specific service: by address and port, then by address alone, then by mark.
    let rank = |service: Service| match service {
        Service::Tcp(address) | Service::Udp(address) if address == to => 0,
        Service::Tcp(address) | Service::Udp(address) if address.ip() == to.ip() && address.port() == 0 => 1,
        Service::Mark { .. } => 2,
        _ => 3,
    };
    let accepts = |entry: &&ServiceEntry| match entry.service {
        Service::Tcp(_) => protocol == 6,
        Service::Udp(_) => protocol == 17,
        // The persistence template of a firewall-mark service has the mark in place of its address.
        Service::Mark { mark, is_ipv6 } => {
            is_ipv6 == to.is_ipv6() && (protocol != 0 || leading_32_bits(to.ip()) == mark)
        }
    };

    let candidates = table.iter().filter(accepts).filter(|entry| rank(entry.service) < 3);
    let (entry, method) = candidates
        .filter_map(|entry| Some((entry, server_method(entry)?)))
        .min_by_key(|(entry, _)| rank(entry.service))?;
    let mark = if let Service::Mark { mark, .. } = entry.service { mark } else { 0 };
    Some((method, mark))
}

/// An entry of the kernel's connection table.
pub struct IpvsConnection {
    pub(super) protocol: u8,
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) server: SocketAddr,
    state: usize,
    pub(super) expires_s: u32,
}

impl IpvsConnection {
    pub(super) fn parse(line: &str) -> Option<IpvsConnection> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [name, from, from_port, to, to_port, server, server_port, state, expires, ..] = fields[..] else {
            return None;
        };
        let parse_endpoint =
            |ip: &str, port: &str| Some(SocketAddr::new(parse_address(ip)?, u16::from_str_radix(port, 16).ok()?));
        let (from, to, server) =
            (parse_endpoint(from, from_port)?, parse_endpoint(to, to_port)?, parse_endpoint(server, server_port)?);

        let protocol = match name {
            "TCP" => 6,
            "UDP" => 17,
            "IP" if from.port() == 0 => 0,
            _ => return None,
        };
        let state = match protocol {
            6 if from.port() != 0 => TCP_STATES.iter().position(|state_name| *state_name == state)?,
            _ => 0,
        };
        Some(IpvsConnection { protocol, from, to, server, state, expires_s: expires.parse().ok()? })
    }

    /// Returns true for a persistence template, which binds a returning client to its real server and has neither a
    /// port nor a state.
    pub(super) fn is_template(&self) -> bool {
        self.from.port() == 0
    }

    /// Encodes the connection as the kernel's master daemon does. Returns `None` if its real server is no longer in the
    /// table, or if it mixes address families.
    fn encode(&self, table: &[ServiceEntry]) -> Option<Vec<u8>> {
        let (method, mark) = find_forwarding(table, self.protocol, self.to, self.server)?;
        let method: u32 = match method {
            ForwardingMethod::Nat | ForwardingMethod::FullNat => 0,
            ForwardingMethod::Tunnel => 2,
            ForwardingMethod::Direct => 3,
        };

        let is_inactive = self.protocol == 6 && !self.is_template() && TCP_STATES[self.state] != "ESTABLISHED";
        let flags = method | if self.is_template() { TEMPLATE } else { 0 } | if is_inactive { INACTIVE } else { 0 };
        let addresses: Vec<u8> = match (self.from.ip(), self.to.ip(), self.server.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to), IpAddr::V4(server)) => [from, to, server].map(|ip| ip.octets()).concat(),
            (IpAddr::V6(from), IpAddr::V6(to), IpAddr::V6(server)) => [from, to, server].map(|ip| ip.octets()).concat(),
            _ => return None,
        };

        let mut out = vec![if self.from.is_ipv6() { IPV6_MESSAGE } else { 0 }, self.protocol];
        out.extend((24 + addresses.len() as u16).to_be_bytes());
        out.extend(flags.to_be_bytes());
        for value in [self.state as u16, self.from.port(), self.to.port(), self.server.port()] {
            out.extend(value.to_be_bytes());
        }
        for value in [mark, self.expires_s] {
            out.extend(value.to_be_bytes());
        }
        out.extend(addresses);
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RealServerEntry, TrafficCounters};
    use hearth_director::balance::{Destination, ServiceSettings};

    fn table(service: Service, server: &str, method: ForwardingMethod) -> Vec<ServiceEntry> {
        let destination = Destination { method, weight: 1, upper_threshold: 0, lower_threshold: 0 };
        let real = RealServerEntry {
            destination,
            active_connections: 0,
            inactive_connections: 0,
            persistent_clients: 0,
            counters: TrafficCounters::default(),
        };
        let settings = ServiceSettings { scheduler: "rr".into(), flags: 0, persistence: None, client_prefix: 32 };
        let servers = vec![(server.parse().expect("an address"), real)];
        vec![ServiceEntry { service, settings, servers, counters: TrafficCounters::default() }]
    }

    fn encode_line(line: &str, table: &[ServiceEntry]) -> Option<Vec<u8>> {
        IpvsConnection::parse(line)?.encode(table)
    }

    fn web(method: ForwardingMethod) -> Vec<ServiceEntry> {
        table(Service::Tcp(([10, 0, 0, 100], 80).into()), "10.0.0.11:80", method)
    }

    const LINE: &str = "TCP 0A000009 C350 0A000064 0050 0A00000B 0050 ESTABLISHED     897";

    /// Harm: a standby that has no virtual servers yet mistakes direct routing for NAT, and every connection is lost
    /// with its director.
    #[test]
    fn a_connection_is_encoded_in_the_kernels_format() {
        for (method, flags) in
            [(ForwardingMethod::Nat, 0u32), (ForwardingMethod::Tunnel, 2), (ForwardingMethod::Direct, 3)]
        {
            let encoded = encode_line(LINE, &web(method)).expect("a connection");
            assert_eq!((encoded.len(), &encoded[..4]), (36, &[0, 6, 0, 36][..]));
            assert_eq!(encoded[4..8], flags.to_be_bytes());
            assert_eq!(encoded[8..16], [0, 1, 0xc3, 0x50, 0, 80, 0, 80]);
            assert_eq!(encoded[20..24], 897u32.to_be_bytes());
            assert_eq!(encoded[24..28], [10, 0, 0, 9]);
        }
        let ending =
            encode_line(&LINE.replace("ESTABLISHED", "FIN_WAIT"), &web(ForwardingMethod::Nat)).expect("a connection");
        assert_eq!((&ending[4..8], &ending[8..10]), (&INACTIVE.to_be_bytes()[..], &[0, 4][..]));
    }

    #[test]
    fn persistence_templates_are_encoded_too() {
        let line = "TCP 0A000009 0000 0A000064 0050 0A00000B 0050 NONE            290";
        let encoded = encode_line(line, &web(ForwardingMethod::Direct)).expect("a client");
        assert_eq!((&encoded[4..8], &encoded[8..12]), (&(TEMPLATE | 3).to_be_bytes()[..], &[0; 4][..]));
        let marked = table(Service::Mark { mark: 7, is_ipv6: false }, "10.0.0.11:0", ForwardingMethod::Direct);
        let line = "IP  0A000009 0000 00000007 0000 0A00000B 0000 ASSURED         290";
        let encoded = encode_line(line, &marked).expect("a client of a mark");
        assert_eq!((encoded[1], &encoded[16..20]), (0, &7u32.to_be_bytes()[..]));
    }

    #[test]
    fn ipv6_uses_its_own_message_type() {
        let service = Service::Tcp("[2001:db8::50]:80".parse().expect("an address"));
        let table = table(service, "[2001:db8::11]:80", ForwardingMethod::Direct);
        let full = |last: &str| format!("2001:0db8:0000:0000:0000:0000:0000:{last}");
        let line = format!("TCP {} C350 {} 0050 {} 0050 ESTABLISHED 897", full("0009"), full("0050"), full("0011"));
        let encoded = encode_line(&line, &table).expect("a connection");
        assert_eq!((encoded.len(), &encoded[..4], encoded[71]), (72, &[1, 6, 0, 72][..], 0x11));
    }

    #[test]
    fn datagrams_are_filled_and_state_their_size_and_count() {
        let encoded = encode_line(LINE, &web(ForwardingMethod::Nat)).expect("a connection");
        let datagrams = build_datagrams(&vec![encoded; 100], 7);
        assert_eq!(datagrams.iter().map(|message| usize::from(message[4])).sum::<usize>(), 100);
        for message in &datagrams {
            assert_eq!(usize::from(u16::from_be_bytes([message[2], message[3]])), message.len());
            assert!(message.len() == 8 + 36 * usize::from(message[4]) && message.len() < 1472 && message[1] == 7);
        }
        assert_eq!(datagrams.len(), 3);
    }

    #[test]
    fn invalid_lines_and_connections_without_a_server_are_skipped() {
        let other = LINE.replace("0A00000B", "0A00000C");
        for line in
            ["Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Expires PEName PEData", &other, "TCP x", ""]
        {
            assert_eq!(encode_line(line, &web(ForwardingMethod::Nat)), None, "{line}");
        }
    }
}
