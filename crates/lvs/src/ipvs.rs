//! The kernel's table of virtual servers, over generic netlink (linux/ip_vs.h). Each network namespace has one of its own.

use hearth_director::balance::{Change, Held, Method, Service, Share, Shares};
use hearth_net::netlink::{ACK, Attributes, Builder, Netlink, REQUEST, Received, text, u16_at, u32_at};
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The family that knows all families, and its question for them.
const CONTROL: u16 = 0x10;
const LIST_FAMILIES: [u8; 4] = [3, 1, 0, 0];
/// Length of a generic netlink header.
const GENERIC: usize = 4;
const VERSION: u8 = 1;

const NEW_SERVICE: u8 = 1;
const SET_SERVICE: u8 = 2;
const DEL_SERVICE: u8 = 3;
const GET_SERVICE: u8 = 4;
const NEW_SERVER: u8 = 5;
const SET_SERVER: u8 = 6;
const DEL_SERVER: u8 = 7;
const GET_SERVER: u8 = 8;

pub(super) const SERVICE: u16 = 1;
pub(super) const SERVER: u16 = 2;
pub(super) const DAEMON: u16 = 3;

const PERSISTENT: u32 = 0x01;
/// Flags that a service is given; others are the kernel's own.
const GIVEN: u32 = 0x3c;
/// Messages of one write: with all of their attributes they stay below what a socket may send at once.
const BATCH: usize = 200;

/// What went through so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Connections.
    pub connections: u64,
    /// Packets in and out.
    pub packets: (u64, u64),
    /// Bytes in and out.
    pub bytes: (u64, u64),
    /// The first five again, for each second of late.
    pub rates: [u64; 5],
}

/// A real server with what it has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counted {
    /// Its share.
    pub share: Share,
    /// Connections that live.
    pub active: u32,
    /// Connections that are ending.
    pub inactive: u32,
    /// Clients that return to it.
    pub persistent: u32,
    /// What went through it.
    pub counters: Counters,
}

/// A virtual server as the kernel lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// What it takes.
    pub service: Service,
    /// Its settings.
    pub held: Held,
    /// Its real servers, in the kernel's order.
    pub servers: Vec<(SocketAddr, Counted)>,
    /// What went through it.
    pub counters: Counters,
}

impl Listed {
    /// Its real servers by their addresses.
    pub fn shares(&self) -> Shares {
        self.servers.iter().map(|(address, counted)| (*address, counted.share)).collect()
    }
}

/// The table of the network namespace in which it was opened.
#[derive(Debug)]
pub struct Ipvs {
    pub(super) netlink: Netlink,
    family: u16,
}

impl Ipvs {
    /// Opens it; loads the kernel's module if that is not there yet.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] if the kernel has no IPVS. After any other error the table may exist.
    pub fn open() -> io::Result<Ipvs> {
        let netlink = Netlink::open(SockProtocol::NetlinkGeneric, 0)?;
        let mut family = family(&netlink)?;
        if family.is_none() {
            // Its own words on failure are said better below.
            let _ = std::process::Command::new("modprobe")
                .args(["-q", "ip_vs"])
                .stderr(std::process::Stdio::null())
                .status();
            family = self::family(&netlink)?;
        }
        let family = family.ok_or_else(|| {
            io::Error::new(io::ErrorKind::Unsupported, "this kernel has no IPVS (modprobe ip_vs fails)")
        })?;
        Ok(Ipvs { netlink, family })
    }

    pub(super) fn list(&self, command: u8, body: impl Fn(&mut Builder)) -> io::Result<Vec<Received>> {
        self.netlink.dump(self.family, &[command, VERSION, 0, 0], body)
    }

    pub(super) fn order(&self, command: u8, body: impl FnOnce(&mut Builder)) -> io::Result<()> {
        let number = self.netlink.sequence();
        let mut builder = Builder::default();
        builder.message(self.family, REQUEST | ACK, number, &[command, VERSION, 0, 0], body);
        self.netlink.commit(builder.bytes(), number, number).map_err(|refusal| refusal.error)
    }

    /// Everything that is in the table, whoever put it there.
    ///
    /// # Errors
    /// The kernel does not answer.
    pub fn table(&self) -> io::Result<Vec<Listed>> {
        let services = self.list(GET_SERVICE, |_| {})?;
        let mut all: Vec<Listed> = services.iter().filter_map(|message| listed(nested(message, SERVICE)?)).collect();
        for one in &mut all {
            let service = one.service;
            let servers = self.list(GET_SERVER, |out| out.nest(SERVICE, |out| name(out, service)))?;
            one.servers = servers.iter().filter_map(|message| counted(nested(message, SERVER)?, service)).collect();
        }
        Ok(all)
    }

    /// Makes changes in their order. Each is tried, whatever became of the others.
    ///
    /// # Errors
    /// The first refusal, with the change.
    pub fn change(&self, changes: &[Change]) -> Result<(), (Change, io::Error)> {
        let mut refused = None;
        for batch in changes.chunks(BATCH) {
            let mut builder = Builder::default();
            let numbers: Vec<u32> = batch.iter().map(|_| self.netlink.sequence()).collect();
            for (change, number) in batch.iter().zip(&numbers) {
                let command = [command(change), VERSION, 0, 0];
                builder.message(self.family, REQUEST | ACK, *number, &command, |out| write(out, change));
            }
            let (first, last) = (numbers[0], numbers[numbers.len() - 1]);
            if let Err(refusal) = self.netlink.commit(builder.bytes(), first, last) {
                let which = numbers.iter().position(|number| *number == refusal.sequence).unwrap_or(0);
                refused.get_or_insert((batch[which].clone(), refusal.error));
            }
        }
        refused.map_or(Ok(()), Err)
    }
}

fn family(netlink: &Netlink) -> io::Result<Option<u16>> {
    let families = netlink.dump(CONTROL, &LIST_FAMILIES, |_| {})?;
    Ok(families.iter().find_map(|message| {
        let value = |wanted: u16| message.attributes(GENERIC).find(|(kind, _)| *kind == wanted).map(|(_, value)| value);
        (text(value(2)?) == "IPVS").then(|| u16_at(value(1)?, 0))?
    }))
}

pub(super) fn nested(message: &Received, kind: u16) -> Option<&[u8]> {
    message.attributes(GENERIC).find(|(found, _)| *found == kind).map(|(_, value)| value)
}

fn command(change: &Change) -> u8 {
    match change {
        Change::Add(..) => NEW_SERVICE,
        Change::Edit(..) => SET_SERVICE,
        Change::Remove(_) => DEL_SERVICE,
        Change::AddServer(..) => NEW_SERVER,
        Change::EditServer(..) => SET_SERVER,
        Change::RemoveServer(..) => DEL_SERVER,
    }
}

fn write(out: &mut Builder, change: &Change) {
    let service = change.service();
    out.nest(SERVICE, |out| {
        name(out, service);
        if let Change::Add(_, held) | Change::Edit(_, held) = change {
            settings(out, service, held);
        }
    });
    match change {
        Change::AddServer(_, address, share) | Change::EditServer(_, address, share) => {
            out.nest(SERVER, |out| {
                place(out, *address);
                let method: u32 = match share.method {
                    Method::Nat | Method::FullNat => 0,
                    Method::Tunnel => 2,
                    Method::Direct => 3,
                };
                for (kind, value) in [(3, method), (4, share.weight), (5, share.upper), (6, share.lower)] {
                    out.attribute(kind, &value.to_ne_bytes());
                }
            });
        }
        Change::RemoveServer(_, address) => out.nest(SERVER, |out| place(out, *address)),
        Change::Add(..) | Change::Edit(..) | Change::Remove(_) => {}
    }
}

/// Sixteen bytes, of which IPv4 uses four.
fn wide(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V6(ip) => ip.octets(),
        IpAddr::V4(ip) => {
            let mut wide = [0; 16];
            wide[..4].copy_from_slice(&ip.octets());
            wide
        }
    }
}

fn address_family(is_ipv6: bool) -> u16 {
    (if is_ipv6 { libc::AF_INET6 } else { libc::AF_INET }) as u16
}

/// What names a service.
fn name(out: &mut Builder, service: Service) {
    out.attribute(1, &address_family(service.is_ipv6()).to_ne_bytes());
    let (protocol, address) = match service {
        Service::Mark { mark, .. } => return out.attribute(5, &mark.to_ne_bytes()),
        Service::Tcp(address) => (libc::IPPROTO_TCP, address),
        Service::Udp(address) => (libc::IPPROTO_UDP, address),
    };
    out.attribute(2, &(protocol as u16).to_ne_bytes());
    out.attribute(3, &wide(address.ip()));
    out.attribute(4, &address.port().to_be_bytes());
}

fn settings(out: &mut Builder, service: Service, held: &Held) {
    out.text(6, &held.scheduler);
    let persistent = if held.persistence.is_some() { PERSISTENT } else { 0 };
    let flags = [(held.flags & GIVEN) | persistent, GIVEN | PERSISTENT];
    out.attribute(7, &flags.map(u32::to_ne_bytes).concat());
    out.attribute(8, &held.persistence.unwrap_or(0).to_ne_bytes());
    let length = u32::from(held.client_prefix);
    let mask = match service.is_ipv6() {
        true => length.to_ne_bytes(),
        false => u32::MAX.checked_shl(32 - length).unwrap_or(0).to_be_bytes(),
    };
    out.attribute(9, &mask);
}

fn place(out: &mut Builder, address: SocketAddr) {
    out.attribute(1, &wide(address.ip()));
    out.attribute(2, &address.port().to_be_bytes());
    out.attribute(11, &address_family(address.is_ipv6()).to_ne_bytes());
}

/// A value of some attributes, by its number.
pub(super) fn value(attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    Attributes(attributes).find(|(kind, _)| *kind == wanted).map(|(_, value)| value)
}

pub(super) fn number(attributes: &[u8], wanted: u16) -> Option<u32> {
    u32_at(value(attributes, wanted)?, 0)
}

fn ip(bytes: &[u8], is_ipv6: bool) -> Option<IpAddr> {
    match is_ipv6 {
        true => Some(IpAddr::V6(Ipv6Addr::from(<[u8; 16]>::try_from(bytes.get(..16)?).ok()?))),
        false => Some(IpAddr::V4(Ipv4Addr::from(<[u8; 4]>::try_from(bytes.get(..4)?).ok()?))),
    }
}

fn port(attributes: &[u8], wanted: u16) -> Option<u16> {
    Some(u16::from_be_bytes(value(attributes, wanted)?.get(..2)?.try_into().ok()?))
}

fn listed(attributes: &[u8]) -> Option<Listed> {
    let is_ipv6 = u16_at(value(attributes, 1)?, 0)? == address_family(true);
    let service = match number(attributes, 5).filter(|mark| *mark != 0) {
        Some(mark) => Service::Mark { mark, is_ipv6 },
        None => {
            let address = SocketAddr::new(ip(value(attributes, 3)?, is_ipv6)?, port(attributes, 4)?);
            match i32::from(u16_at(value(attributes, 2)?, 0)?) {
                libc::IPPROTO_TCP => Service::Tcp(address),
                libc::IPPROTO_UDP => Service::Udp(address),
                // SCTP is nobody's here, and stays as it is.
                _ => return None,
            }
        }
    };
    let flags = u32_at(value(attributes, 7)?, 0)?;
    let mask = value(attributes, 9)?;
    let client_prefix = match is_ipv6 {
        true => u32_at(mask, 0)?,
        false => u32::from_be_bytes(mask.get(..4)?.try_into().ok()?).count_ones(),
    };
    let held = Held {
        scheduler: text(value(attributes, 6)?),
        flags: flags & GIVEN,
        persistence: number(attributes, 8).filter(|_| flags & PERSISTENT != 0),
        client_prefix: client_prefix as u8,
    };
    Some(Listed { service, held, servers: Vec::new(), counters: counters(value(attributes, 12)) })
}

fn counted(attributes: &[u8], service: Service) -> Option<(SocketAddr, Counted)> {
    // A real server may be of another family than its service, in a tunnel.
    let is_ipv6 = value(attributes, 11).and_then(|family| u16_at(family, 0));
    let is_ipv6 = is_ipv6.map_or(service.is_ipv6(), |family| family == address_family(true));
    let address = SocketAddr::new(ip(value(attributes, 1)?, is_ipv6)?, port(attributes, 2)?);
    let method = match number(attributes, 3)? {
        0 => Method::Nat,
        2 => Method::Tunnel,
        _ => Method::Direct,
    };
    let one = |kind| number(attributes, kind);
    let share = Share { method, weight: one(4)?, upper: one(5)?, lower: one(6)? };
    let counted = Counted {
        share,
        active: one(7).unwrap_or(0),
        inactive: one(8).unwrap_or(0),
        persistent: one(9).unwrap_or(0),
        counters: counters(value(attributes, 12)),
    };
    Some((address, counted))
}

fn counters(attributes: Option<&[u8]>) -> Counters {
    let attributes = attributes.unwrap_or_default();
    let one = |kind| {
        let bytes = value(attributes, kind).and_then(|value| value.get(..8)?.try_into().ok());
        bytes.map_or(0, u64::from_ne_bytes)
    };
    Counters {
        connections: one(1),
        packets: (one(2), one(3)),
        bytes: (one(4), one(5)),
        rates: [one(6), one(7), one(8), one(9), one(10)],
    }
}
