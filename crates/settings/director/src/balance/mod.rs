//! The description of virtual servers: the virtual address, the real servers, the forwarding method and the health
//! checks.
//!
//! The parsers, the state machine and the IPVS code share these types, which have almost no behaviour.

mod table;

pub use table::{Destination, Destinations, ServiceSettings, TableChange};

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

/// The packets that a virtual server handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Service {
    /// TCP packets to this address and port. Port 0 means all ports.
    Tcp(SocketAddr),
    /// UDP packets to this address and port. Port 0 means all ports.
    Udp(SocketAddr),
    /// Packets that a firewall rule has marked.
    Mark {
        /// The firewall mark.
        mark: u32,
        /// True for IPv6 packets, false for IPv4.
        is_ipv6: bool,
    },
}

impl Service {
    /// Returns the virtual address, or `None` for a firewall mark.
    pub fn address(&self) -> Option<SocketAddr> {
        match self {
            Service::Tcp(address) | Service::Udp(address) => Some(*address),
            Service::Mark { .. } => None,
        }
    }

    /// Returns true if the service handles IPv6 packets.
    pub fn is_ipv6(&self) -> bool {
        match self {
            Service::Mark { is_ipv6, .. } => *is_ipv6,
            Service::Tcp(address) | Service::Udp(address) => address.is_ipv6(),
        }
    }

    /// Returns the port, which is 0 for a firewall mark and for all ports.
    pub fn port(&self) -> u16 {
        self.address().map_or(0, |address| address.port())
    }
}

/// Parses the text that [`fmt::Display`] writes.
impl core::str::FromStr for Service {
    type Err = ();

    fn from_str(text: &str) -> Result<Service, ()> {
        let (name, suffix) = text.split_once('/').unwrap_or((text, ""));
        match (name.strip_prefix("mark "), suffix) {
            (Some(mark), "" | "ipv6") => {
                Ok(Service::Mark { mark: mark.parse().map_err(drop)?, is_ipv6: suffix == "ipv6" })
            }
            (None, "") => name.parse().map(Service::Tcp).map_err(drop),
            (None, "udp") => name.parse().map(Service::Udp).map_err(drop),
            _ => Err(()),
        }
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Service::Tcp(address) => write!(f, "{address}"),
            Service::Udp(address) => write!(f, "{address}/udp"),
            Service::Mark { mark, is_ipv6: false } => write!(f, "mark {mark}"),
            Service::Mark { mark, is_ipv6: true } => write!(f, "mark {mark}/ipv6"),
        }
    }
}

/// The way in which packets are forwarded to a real server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ForwardingMethod {
    /// Direct routing (DR) to the server's hardware address. The server responds to the client directly.
    Direct,
    /// Tunnelling (TUN) inside another packet. The server responds to the client directly.
    Tunnel,
    /// NAT: the director translates the packets in both directions.
    Nat,
    /// NAT that also replaces the client's address with the virtual IP, so the server needs no route through the
    /// director.
    FullNat,
}

impl ForwardingMethod {
    /// Returns true if a real server may use another port than its virtual server, which requires NAT.
    pub fn maps_ports(self) -> bool {
        matches!(self, ForwardingMethod::Nat | ForwardingMethod::FullNat)
    }
}

impl fmt::Display for ForwardingMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            ForwardingMethod::Direct => "dr",
            ForwardingMethod::Tunnel => "tunnel",
            ForwardingMethod::Nat => "nat",
            ForwardingMethod::FullNat => "fullnat",
        })
    }
}

/// A virtual server: one service whose connections are distributed among real servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VirtualServer {
    /// The packets that the virtual server handles.
    pub service: Service,
    /// The name of the kernel's scheduler.
    pub scheduler: String,
    /// The scheduler's options (`sh-port`, `mh-fallback`), as kernel flags.
    pub scheduler_flags: u32,
    /// True if each UDP packet is scheduled separately.
    pub one_packet: bool,
    /// The time in seconds for which a client keeps being sent to the same real server.
    pub persistence: Option<u32>,
    /// The prefix length of the addresses that count as one client for persistence.
    pub client_prefix: u8,
    /// The real servers among which the connections are distributed.
    pub servers: Vec<RealServer>,
    /// The server that is used while no real server is usable.
    pub fallback: Option<RealServer>,
    /// A command that is run with `start` when the last real server fails, and with `stop` when that situation ends.
    pub fallback_command: Option<String>,
    /// True if a failed server stays in the table with weight 0, false if it is removed.
    pub is_quiescent: bool,
}

/// A server to which a virtual server forwards connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RealServer {
    /// The destination address and port. Port 0 keeps the original port.
    pub address: SocketAddr,
    /// The way in which packets are forwarded to this server.
    pub method: ForwardingMethod,
    /// The configured weight, which determines the server's share of the connections.
    pub weight: u16,
    /// The number of connections above which the server receives no new ones; 0 for no limit.
    pub upper_threshold: u32,
    /// The number of connections below which an overloaded server receives new ones again.
    pub lower_threshold: u32,
    /// The health check that decides whether this server receives connections.
    pub check: ServerCheck,
    /// The source of load reports that adjust the weight, if any.
    pub agent: Option<LoadAgent>,
}

/// The source of a real server's load reports.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LoadAgent {
    /// The real server itself, which speaks HAProxy's agent protocol on this port.
    Port(u16),
    /// A program on the director, which receives the address and port as arguments and prints a report in the same
    /// format.
    Program(String),
}

/// A report from a load agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportedLoad {
    /// A percentage of the configured weight.
    Percent(u16),
    /// An absolute weight.
    Weight(u16),
}

impl ReportedLoad {
    /// Returns the effective weight for a configured weight. A percentage above zero results in a weight of at least 1.
    pub fn weight(self, configured: u16) -> u16 {
        match self {
            ReportedLoad::Weight(weight) => weight,
            ReportedLoad::Percent(0) => 0,
            ReportedLoad::Percent(percent) => {
                (u32::from(configured) * u32::from(percent) / 100).clamp(1, u32::from(u16::MAX)) as u16
            }
        }
    }
}

/// A health check of one address. Virtual servers with equal checks share a single one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServerCheck {
    /// The address of the real server.
    pub ip: IpAddr,
    /// The port to check.
    pub port: u16,
    /// The test to perform.
    pub kind: CheckKind,
    /// The interval, timeouts and thresholds.
    pub timing: CheckTiming,
}

/// The interval, timeouts and thresholds of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckTiming {
    /// The time from the start of one check to the start of the next.
    pub interval: Duration,
    /// The maximum time to establish a connection.
    pub connect_timeout: Duration,
    /// The maximum time for the response once the connection is established.
    pub response_timeout: Duration,
    /// The number of consecutive failures that takes a server out of service.
    pub fall: u32,
    /// The number of consecutive successes that returns a server to service.
    pub rise: u32,
}

/// The test that a health check performs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckKind {
    /// No test: the server always counts as up.
    AlwaysUp,
    /// No test: the server always counts as down.
    AlwaysDown,
    /// The server must accept a TCP connection.
    Connect,
    /// The server must answer an HTTP request.
    Http(HttpCheck),
    /// The server must respond to a TLS handshake.
    Tls,
    /// The server must answer a DNS query.
    Dns {
        /// The name or address that is looked up.
        name: String,
        /// A value that the response must contain.
        expect: Option<String>,
        /// True for TCP, false for UDP.
        over_tcp: bool,
    },
    /// The server must send the greeting of this protocol.
    Greeting(GreetingProtocol),
    /// The server must respond to an arbitrary text.
    Text {
        /// The text to send.
        send: String,
        /// A regular expression that the response must match; `None` accepts any response.
        pattern: Option<String>,
        /// True for TCP, false for UDP.
        over_tcp: bool,
    },
    /// The host must answer an ICMP echo request.
    Ping,
    /// The host must answer an ICMP echo request, and must not refuse the UDP port.
    Datagram,
    /// A program must exit with code 0.
    Command {
        /// The path of the program.
        program: String,
        /// The arguments of the program.
        arguments: Vec<String>,
    },
}

/// An HTTP request, and the response that is expected.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HttpCheck {
    /// True for HTTPS. The name in the certificate is not verified.
    pub over_tls: bool,
    /// True for `HEAD`, false for `GET`.
    pub is_head: bool,
    /// The request target: a path, or a complete URL for a proxy.
    pub path: String,
    /// The `Host` header; `None` uses the server's address.
    pub host: Option<String>,
    /// The accepted status codes. An empty list accepts 200 to 299.
    pub statuses: Vec<u16>,
    /// A regular expression that the response must match.
    pub pattern: Option<String>,
}

/// Splits an absolute URL into its scheme, its authority, and the rest. Returns `None` for anything else, such as a path
/// whose query contains a URL.
pub fn split_url(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    (!scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphabetic())).then_some((scheme, authority, path))
}

/// The protocols whose servers are checked by their first message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GreetingProtocol {
    /// SMTP mail transfer.
    Smtp,
    /// FTP file transfer.
    Ftp,
    /// POP3 mail retrieval.
    Pop,
    /// IMAP4 mail access.
    Imap,
    /// NNTP (Usenet).
    Nntp,
    /// Secure shell.
    Ssh,
    /// MySQL and MariaDB.
    Mysql,
    /// The PostgreSQL database protocol.
    Postgres,
    /// The Redis protocol.
    Redis,
    /// LDAP, checked with an anonymous bind.
    Ldap,
}

impl fmt::Display for GreetingProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            GreetingProtocol::Smtp => "SMTP",
            GreetingProtocol::Ftp => "FTP",
            GreetingProtocol::Pop => "POP3",
            GreetingProtocol::Imap => "IMAP",
            GreetingProtocol::Nntp => "NNTP",
            GreetingProtocol::Ssh => "SSH",
            GreetingProtocol::Mysql => "MySQL",
            GreetingProtocol::Postgres => "PostgreSQL",
            GreetingProtocol::Redis => "Redis",
            GreetingProtocol::Ldap => "LDAP",
        })
    }
}

/// Describes the check in a short phrase for the operator.
impl fmt::Display for CheckKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CheckKind::AlwaysUp => f.write_str("not checked"),
            CheckKind::AlwaysDown => f.write_str("switched off"),
            CheckKind::Connect => f.write_str("accepts a connection"),
            CheckKind::Http(http) => {
                let scheme = if http.over_tls { "https" } else { "http" };
                write!(f, "answers {scheme} {}", http.path)?;
                http.pattern.as_ref().map_or(Ok(()), |pattern| write!(f, " with `{pattern}`"))
            }
            CheckKind::Tls => f.write_str("answers TLS"),
            CheckKind::Dns { name, expect, .. } => {
                write!(f, "resolves {name}")?;
                expect.as_ref().map_or(Ok(()), |expect| write!(f, " to {expect}"))
            }
            CheckKind::Greeting(protocol) => write!(f, "sends the {protocol} greeting"),
            CheckKind::Text { pattern: Some(pattern), .. } => write!(f, "answers with `{pattern}`"),
            CheckKind::Text { pattern: None, .. } => f.write_str("answers"),
            CheckKind::Ping => f.write_str("answers ping"),
            CheckKind::Datagram => f.write_str("answers ping, port not refused"),
            // For a Perl script, name the script instead of the interpreter.
            CheckKind::Command { program, arguments } => {
                let script = arguments.first().filter(|_| program.ends_with("/perl"));
                write!(f, "{} succeeds", script.unwrap_or(program))
            }
        }
    }
}
