//! The kernel's sync daemons: one machine tells its connections, another one keeps them until it takes over.
//!
//! A daemon tells a connection only when packets come. What was idle, or began while nobody listened, is told by
//! [`SyncSender`]: the same datagrams, made of the whole table.

use super::ipvs::{DAEMON, Ipvs, Listed, nested, number, value};
use hearth_director::balance::{Method, Service};
use hearth_net::netlink::text;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};

const NEW_DAEMON: u8 = 9;
const DEL_DAEMON: u8 = 10;
const GET_DAEMON: u8 = 11;

/// Where sync daemons listen.
const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 81), 8848);
/// Most bytes of connections in a datagram: it fits an Ethernet frame, and its count a byte.
const IN_ONE: usize = 1400;

/// Marks of a connection (linux/ip_vs.h): it is ending; it stands for a client that returns, not for a connection.
const INACTIVE: u32 = 0x0100;
const TEMPLATE: u32 = 0x1000;
/// The kind of an IPv6 message.
const IPV6: u8 = 1;

/// States of TCP, by their numbers in the kernel.
const TCP: [&str; 11] = [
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

/// One sync daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Daemon {
    /// Tells, else listens.
    pub is_master: bool,
    /// The interface that it uses.
    pub interface: String,
    /// Daemons of one number belong together.
    pub id: u8,
}

impl Daemon {
    fn state(is_master: bool) -> u32 {
        if is_master { 1 } else { 2 }
    }
}

impl Ipvs {
    /// Daemons that run: at most one of each kind.
    ///
    /// # Errors
    /// The kernel does not answer.
    pub fn daemons(&self) -> io::Result<Vec<Daemon>> {
        let found = self.list(GET_DAEMON, |_| {})?;
        let read = |attributes: &[u8]| {
            Some(Daemon {
                is_master: number(attributes, 1)? == Daemon::state(true),
                interface: text(value(attributes, 2)?),
                id: number(attributes, 3)? as u8,
            })
        };
        Ok(found.iter().filter_map(|message| read(nested(message, DAEMON)?)).collect())
    }

    /// Makes one daemon run as it is given, and no other one of its kind.
    ///
    /// # Errors
    /// The kernel refuses; there is no such interface.
    pub fn run_daemon(&self, wanted: &Daemon) -> io::Result<()> {
        if let Some(old) = self.daemons()?.into_iter().find(|old| old.is_master == wanted.is_master) {
            if old == *wanted {
                return Ok(());
            }
            self.end_daemon(old.is_master)?;
        }
        self.order(NEW_DAEMON, |out| {
            out.nest(DAEMON, |out| {
                out.attribute(1, &Daemon::state(wanted.is_master).to_ne_bytes());
                out.text(2, &wanted.interface);
                out.attribute(3, &u32::from(wanted.id).to_ne_bytes());
            });
        })
    }

    /// Ends the daemon of that kind; good if there is none.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn end_daemon(&self, is_master: bool) -> io::Result<()> {
        if !self.daemons()?.iter().any(|daemon| daemon.is_master == is_master) {
            return Ok(());
        }
        let state = Daemon::state(is_master).to_ne_bytes();
        self.order(DEL_DAEMON, |out| out.nest(DAEMON, |out| out.attribute(1, &state)))
    }
}

/// Who is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To {
    /// The other machines.
    Others,
    /// This one too: its own daemon ties connections that came before their virtual servers to these.
    Everybody,
}

/// A socket that sends connections to the backup daemons.
pub struct SyncSender {
    socket: Socket,
    id: u8,
    /// The source of each connection's forwarding method.
    table: Vec<Listed>,
}

impl SyncSender {
    /// Opens a socket on the interface that has the address `interface`.
    ///
    /// # Errors
    /// No interface has that address.
    pub fn open(interface: Ipv4Addr, id: u8, table: Vec<Listed>, to: To) -> io::Result<SyncSender> {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_multicast_if_v4(&interface)?;
        socket.set_multicast_loop_v4(to == To::Everybody)?;
        Ok(SyncSender { socket, id, table })
    }

    /// Sends the connections whose real servers are in the table.
    ///
    /// # Errors
    /// A datagram cannot be sent.
    pub fn send(&self, connections: &[Connection]) -> io::Result<()> {
        let encoded: Vec<Vec<u8>> = connections.iter().filter_map(|one| one.told(&self.table)).collect();
        for datagram in datagrams(&encoded, self.id) {
            self.socket.send_to(&datagram, &GROUP.into())?;
        }
        Ok(())
    }
}

/// Version 1 of the kernel's messages: a header, and one part for each connection.
fn datagrams(connections: &[Vec<u8>], id: u8) -> Vec<Vec<u8>> {
    let (mut all, mut from) = (Vec::new(), 0);
    while from < connections.len() {
        let mut size = 0;
        let fits = connections[from..].iter().take_while(|one| {
            size += one.len();
            size <= IN_ONE
        });
        let some = &connections[from..from + fits.count().max(1)];
        from += some.len();
        let body = some.concat();
        let mut message = vec![0, id];
        message.extend(((8 + body.len()) as u16).to_be_bytes());
        message.extend([some.len() as u8, 1, 0, 0]);
        message.extend(body);
        all.push(message);
    }
    all
}

/// An address in the kernel's list: eight digits, or eight groups of them.
fn address(text: &str) -> Option<IpAddr> {
    match text.len() {
        8 => Some(Ipv4Addr::from(u32::from_str_radix(text, 16).ok()?).into()),
        _ => text.parse::<Ipv6Addr>().ok().map(IpAddr::from),
    }
}

fn first_word(ip: IpAddr) -> u32 {
    match ip {
        IpAddr::V4(ip) => ip.into(),
        IpAddr::V6(ip) => (u128::from(ip) >> 96) as u32,
    }
}

/// How packets of a connection reach its server, and the mark by which its virtual server takes them. None: nobody here has
/// that server any more.
fn way(table: &[Listed], protocol: u8, to: SocketAddr, server: SocketAddr) -> Option<(Method, u32)> {
    let behind = |one: &Listed| {
        let is_it = |found: SocketAddr| found.ip() == server.ip() && [0, server.port()].contains(&found.port());
        one.servers.iter().find(|(address, _)| is_it(*address)).map(|(_, counted)| counted.share.method)
    };
    // The closest one first: by address and port, by the address alone, by a mark.
    let rank = |service: Service| match service {
        Service::Tcp(address) | Service::Udp(address) if address == to => 0,
        Service::Tcp(address) | Service::Udp(address) if address.ip() == to.ip() && address.port() == 0 => 1,
        Service::Mark { .. } => 2,
        _ => 3,
    };
    let takes = |one: &&Listed| match one.service {
        Service::Tcp(_) => protocol == 6,
        Service::Udp(_) => protocol == 17,
        // A client that returns to a mark stands there with the mark as address.
        Service::Mark { mark, is_ipv6 } => is_ipv6 == to.is_ipv6() && (protocol != 0 || first_word(to.ip()) == mark),
    };
    let known = table.iter().filter(takes).filter(|one| rank(one.service) < 3);
    let (one, method) = known.filter_map(|one| Some((one, behind(one)?))).min_by_key(|(one, _)| rank(one.service))?;
    let mark = if let Service::Mark { mark, .. } = one.service { mark } else { 0 };
    Some((method, mark))
}

/// One line of the kernel's list.
pub struct Connection {
    pub(super) protocol: u8,
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) server: SocketAddr,
    state: usize,
    pub(super) expires_s: u32,
}

impl Connection {
    pub(super) fn read(line: &str) -> Option<Connection> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [name, from, from_port, to, to_port, server, server_port, state, expires, ..] = words[..] else {
            return None;
        };
        let place = |ip: &str, port: &str| Some(SocketAddr::new(address(ip)?, u16::from_str_radix(port, 16).ok()?));
        let (from, to, server) = (place(from, from_port)?, place(to, to_port)?, place(server, server_port)?);
        let protocol = match name {
            "TCP" => 6,
            "UDP" => 17,
            "IP" if from.port() == 0 => 0,
            _ => return None,
        };
        let state = match protocol {
            6 if from.port() != 0 => TCP.iter().position(|known| *known == state)?,
            _ => 0,
        };
        Some(Connection { protocol, from, to, server, state, expires_s: expires.parse().ok()? })
    }

    /// Whether it stands for a client that returns: it has no port, and is in no state.
    pub(super) fn is_template(&self) -> bool {
        self.from.port() == 0
    }

    /// As the kernel tells it itself. None: nobody has its server any more, or it is of two families.
    fn told(&self, table: &[Listed]) -> Option<Vec<u8>> {
        let (method, mark) = way(table, self.protocol, self.to, self.server)?;
        let method: u32 = match method {
            Method::Nat | Method::FullNat => 0,
            Method::Tunnel => 2,
            Method::Direct => 3,
        };
        let is_ending = self.protocol == 6 && !self.is_template() && TCP[self.state] != "ESTABLISHED";
        let flags = method | if self.is_template() { TEMPLATE } else { 0 } | if is_ending { INACTIVE } else { 0 };
        let addresses: Vec<u8> = match (self.from.ip(), self.to.ip(), self.server.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to), IpAddr::V4(server)) => [from, to, server].map(|ip| ip.octets()).concat(),
            (IpAddr::V6(from), IpAddr::V6(to), IpAddr::V6(server)) => [from, to, server].map(|ip| ip.octets()).concat(),
            _ => return None,
        };
        let mut out = vec![if self.from.is_ipv6() { IPV6 } else { 0 }, self.protocol];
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
    use crate::{Counted, Counters};
    use hearth_director::balance::{Held, Share};

    fn table(service: Service, server: &str, method: Method) -> Vec<Listed> {
        let share = Share { method, weight: 1, upper: 0, lower: 0 };
        let counted = Counted { share, active: 0, inactive: 0, persistent: 0, counters: Counters::default() };
        let held = Held { scheduler: "rr".into(), flags: 0, persistence: None, client_prefix: 32 };
        let servers = vec![(server.parse().expect("an address"), counted)];
        vec![Listed { service, held, servers, counters: Counters::default() }]
    }

    fn connection(line: &str, table: &[Listed]) -> Option<Vec<u8>> {
        Connection::read(line)?.told(table)
    }

    fn web(method: Method) -> Vec<Listed> {
        table(Service::Tcp(([10, 0, 0, 100], 80).into()), "10.0.0.11:80", method)
    }

    const LINE: &str = "TCP 0A000009 C350 0A000064 0050 0A00000B 0050 ESTABLISHED     897";

    /// Harm: a standby that has no virtual servers yet takes DR for NAT, and every connection ends with its director.
    #[test]
    fn a_connection_is_told_as_the_kernel_tells_it() {
        for (method, flags) in [(Method::Nat, 0u32), (Method::Tunnel, 2), (Method::Direct, 3)] {
            let told = connection(LINE, &web(method)).expect("a connection");
            assert_eq!((told.len(), &told[..4]), (36, &[0, 6, 0, 36][..]));
            assert_eq!(told[4..8], flags.to_be_bytes());
            assert_eq!(told[8..16], [0, 1, 0xc3, 0x50, 0, 80, 0, 80]);
            assert_eq!(told[20..24], 897u32.to_be_bytes());
            assert_eq!(told[24..28], [10, 0, 0, 9]);
        }
        let ending = connection(&LINE.replace("ESTABLISHED", "FIN_WAIT"), &web(Method::Nat)).expect("a connection");
        assert_eq!((&ending[4..8], &ending[8..10]), (&INACTIVE.to_be_bytes()[..], &[0, 4][..]));
    }

    #[test]
    fn a_client_that_returns_is_told_too() {
        let line = "TCP 0A000009 0000 0A000064 0050 0A00000B 0050 NONE            290";
        let told = connection(line, &web(Method::Direct)).expect("a client");
        assert_eq!((&told[4..8], &told[8..12]), (&(TEMPLATE | 3).to_be_bytes()[..], &[0; 4][..]));
        let marked = table(Service::Mark { mark: 7, is_ipv6: false }, "10.0.0.11:0", Method::Direct);
        let line = "IP  0A000009 0000 00000007 0000 0A00000B 0000 ASSURED         290";
        let told = connection(line, &marked).expect("a client of a mark");
        assert_eq!((told[1], &told[16..20]), (0, &7u32.to_be_bytes()[..]));
    }

    #[test]
    fn ipv6_has_messages_of_its_own() {
        let service = Service::Tcp("[2001:db8::50]:80".parse().expect("an address"));
        let table = table(service, "[2001:db8::11]:80", Method::Direct);
        let full = |last: &str| format!("2001:0db8:0000:0000:0000:0000:0000:{last}");
        let line = format!("TCP {} C350 {} 0050 {} 0050 ESTABLISHED 897", full("0009"), full("0050"), full("0011"));
        let told = connection(&line, &table).expect("a connection");
        assert_eq!((told.len(), &told[..4], told[71]), (72, &[1, 6, 0, 72][..], 0x11));
    }

    #[test]
    fn datagrams_are_full_and_say_how_much_is_in_them() {
        let one = connection(LINE, &web(Method::Nat)).expect("a connection");
        let all = datagrams(&vec![one; 100], 7);
        assert_eq!(all.iter().map(|message| usize::from(message[4])).sum::<usize>(), 100);
        for message in &all {
            assert_eq!(usize::from(u16::from_be_bytes([message[2], message[3]])), message.len());
            assert!(message.len() == 8 + 36 * usize::from(message[4]) && message.len() < 1472 && message[1] == 7);
        }
        assert_eq!(all.len(), 3);
    }

    #[test]
    fn what_is_no_connection_or_has_no_server_is_left_out() {
        let other = LINE.replace("0A00000B", "0A00000C");
        for line in
            ["Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Expires PEName PEData", &other, "TCP x", ""]
        {
            assert_eq!(connection(line, &web(Method::Nat)), None, "{line}");
        }
    }
}
