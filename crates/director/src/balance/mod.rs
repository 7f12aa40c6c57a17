//! Virtual servers: one address in front of many machines, how packets reach these, and how they are looked at.
//!
//! Words alone: whoever reads files, decides, or speaks to the kernel uses the same ones. No behaviour beyond display.

mod table;

pub use table::{Change, Held, Share, Shares};

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

/// Which packets a virtual server takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Service {
    /// TCP to that address and port; port 0 stands for all ports.
    Tcp(SocketAddr),
    /// UDP, in the same way.
    Udp(SocketAddr),
    /// What a firewall rule marked.
    Mark {
        /// The mark.
        mark: u32,
        /// Packets of IPv6, else of IPv4.
        is_ipv6: bool,
    },
}

impl Service {
    /// The virtual address; none for a mark.
    pub fn address(&self) -> Option<SocketAddr> {
        match self {
            Service::Tcp(address) | Service::Udp(address) => Some(*address),
            Service::Mark { .. } => None,
        }
    }

    /// The family of its packets.
    pub fn is_ipv6(&self) -> bool {
        match self {
            Service::Mark { is_ipv6, .. } => *is_ipv6,
            Service::Tcp(address) | Service::Udp(address) => address.is_ipv6(),
        }
    }

    /// Its port; 0 for a mark and for all ports.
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

/// How a packet reaches a real server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Method {
    /// DR: to its hardware address; it answers the client itself.
    Direct,
    /// TUN: inside of another packet; it answers the client itself.
    Tunnel,
    /// NAT: the director translates both ways.
    Nat,
    /// NAT, and the client's address becomes the virtual one: the server needs no route through the director.
    FullNat,
}

impl Method {
    /// Whether ports can differ: only where packets are changed.
    pub fn maps_ports(self) -> bool {
        matches!(self, Method::Nat | Method::FullNat)
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Method::Direct => "dr",
            Method::Tunnel => "tunnel",
            Method::Nat => "nat",
            Method::FullNat => "fullnat",
        })
    }
}

/// One virtual server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VirtualServer {
    /// What it takes.
    pub service: Service,
    /// The kernel's scheduler, by its name.
    pub scheduler: String,
    /// What that scheduler is told (`sh-port`, `mh-fallback`), as bits of the kernel.
    pub scheduler_flags: u32,
    /// Each packet of UDP is scheduled for itself.
    pub one_packet: bool,
    /// How long a client returns to its server, in seconds.
    pub persistence: Option<u32>,
    /// How much of a client's address says that it is the same one.
    pub client_prefix: u8,
    /// Machines behind it.
    pub servers: Vec<RealServer>,
    /// Who answers while none of them can.
    pub fallback: Option<RealServer>,
    /// Run with `start` when the fallback begins to answer, and with `stop` when it ends.
    pub fallback_command: Option<String>,
    /// A server that is down keeps its place with weight 0; else it is taken out.
    pub is_quiescent: bool,
}

/// One machine behind a virtual server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RealServer {
    /// Where it gets its packets; port 0: at the port to which they went.
    pub address: SocketAddr,
    /// How packets reach it.
    pub method: Method,
    /// Its share.
    pub weight: u16,
    /// Above so many connections it gets no new ones; 0: no bound.
    pub upper: u32,
    /// Below so many it gets them again.
    pub lower: u32,
    /// How it is looked at.
    pub check: Check,
    /// Who says how much it can take; none: nobody.
    pub agent: Option<Agent>,
}

/// Who says how much a real server can take.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Agent {
    /// The machine itself, at that port, by HAProxy's agent protocol.
    Port(u16),
    /// A program on the director that gets address and port, and prints the same.
    Program(String),
}

/// What an agent says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// So much of the weight that the file gives.
    Percent(u16),
    /// That weight.
    Weight(u16),
}

impl Load {
    /// The weight that comes of the file's; whoever takes anything gets something.
    pub fn weight(self, written: u16) -> u16 {
        match self {
            Load::Weight(weight) => weight,
            Load::Percent(0) => 0,
            Load::Percent(percent) => {
                (u32::from(written) * u32::from(percent) / 100).clamp(1, u32::from(u16::MAX)) as u16
            }
        }
    }
}

/// One way to look at one address. Virtual servers with equal checks share them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Check {
    /// The machine.
    pub ip: IpAddr,
    /// The port that is asked.
    pub port: u16,
    /// What it is asked.
    pub question: Question,
    /// How often, and when that counts.
    pub pace: Pace,
}

/// When a check is made, and what its outcomes mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pace {
    /// From the begin of one check to the next.
    pub every: Duration,
    /// How long a connection may take.
    pub connect: Duration,
    /// How long the answer may take after that.
    pub answer: Duration,
    /// So many failures in a row put it out.
    pub fall: u32,
    /// So many good answers in a row bring it back.
    pub rise: u32,
}

/// What a real server is asked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Question {
    /// Nothing: it counts as up.
    Nothing,
    /// Nothing: it counts as down.
    Off,
    /// Whether it takes a connection.
    Connect,
    /// A page.
    Http(Http),
    /// Whether it answers as TLS does.
    Tls,
    /// A name.
    Dns {
        /// The name or address that is looked up.
        name: String,
        /// What must be in the answer.
        expect: Option<String>,
        /// Over TCP, else UDP.
        over_tcp: bool,
    },
    /// What servers of that protocol say first.
    Greeting(Protocol),
    /// Any text, and a pattern for its answer.
    Text {
        /// What is sent.
        send: String,
        /// A regular expression; none: any answer.
        pattern: Option<String>,
        /// Over TCP, else UDP.
        over_tcp: bool,
    },
    /// ICMP echo.
    Ping,
    /// ICMP echo, and that the port is not refused.
    Datagram,
    /// A program: 0 is good.
    Command {
        /// Its path.
        program: String,
        /// Its arguments.
        arguments: Vec<String>,
    },
}

/// A request for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Http {
    /// Over TLS; certificates are not compared with names.
    pub over_tls: bool,
    /// `HEAD`, else `GET`.
    pub is_head: bool,
    /// What is asked for: a path, or of a proxy a whole URL.
    pub path: String,
    /// The `Host` header; none: the address.
    pub host: Option<String>,
    /// Statuses that are good; empty: 200 to 299.
    pub statuses: Vec<u16>,
    /// A regular expression that the answer must match.
    pub pattern: Option<String>,
}

/// Splits an absolute URL into its scheme, its authority, and the rest. Returns `None` for anything else, such as a path
/// whose query contains a URL.
pub fn split_url(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    (!scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphabetic())).then_some((scheme, authority, path))
}

/// Protocols whose servers are known by their first words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    /// Mail.
    Smtp,
    /// File transfer.
    Ftp,
    /// POP3.
    Pop,
    /// IMAP4.
    Imap,
    /// News.
    Nntp,
    /// Secure shell.
    Ssh,
    /// MySQL and MariaDB.
    Mysql,
    /// PostgreSQL.
    Postgres,
    /// Redis.
    Redis,
    /// LDAP: an anonymous bind.
    Ldap,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Protocol::Smtp => "SMTP",
            Protocol::Ftp => "FTP",
            Protocol::Pop => "POP3",
            Protocol::Imap => "IMAP",
            Protocol::Nntp => "NNTP",
            Protocol::Ssh => "SSH",
            Protocol::Mysql => "MySQL",
            Protocol::Postgres => "PostgreSQL",
            Protocol::Redis => "Redis",
            Protocol::Ldap => "LDAP",
        })
    }
}

/// One phrase for people: what is done at each look.
impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Question::Nothing => f.write_str("not checked"),
            Question::Off => f.write_str("switched off"),
            Question::Connect => f.write_str("accepts a connection"),
            Question::Http(http) => {
                let scheme = if http.over_tls { "https" } else { "http" };
                write!(f, "answers {scheme} {}", http.path)?;
                http.pattern.as_ref().map_or(Ok(()), |pattern| write!(f, " with `{pattern}`"))
            }
            Question::Tls => f.write_str("answers TLS"),
            Question::Dns { name, expect, .. } => {
                write!(f, "resolves {name}")?;
                expect.as_ref().map_or(Ok(()), |expect| write!(f, " to {expect}"))
            }
            Question::Greeting(protocol) => write!(f, "sends the {protocol} greeting"),
            Question::Text { pattern: Some(pattern), .. } => write!(f, "answers with `{pattern}`"),
            Question::Text { pattern: None, .. } => f.write_str("answers"),
            Question::Ping => f.write_str("answers ping"),
            Question::Datagram => f.write_str("answers ping, port not refused"),
            // Of a script that is read by another program, the script.
            Question::Command { program, arguments } => {
                let script = arguments.first().filter(|_| program.ends_with("/perl"));
                write!(f, "{} succeeds", script.unwrap_or(program))
            }
        }
    }
}
