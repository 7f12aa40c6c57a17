//! What FULLNAT needs besides the kernel's NAT: clients of a virtual server get its own address towards the real ones, so that
//! answers come back to whoever has that address.
//!
//! In the words of nft(8), with a rule for each virtual address and each real server behind it:
//!
//! ```text
//! table ip hearth-fullnat-FILE {
//!   chain out { type nat hook postrouting priority srcnat
//!               ct original ip daddr VIRTUAL ip daddr REAL snat to VIRTUAL }
//! }
//! ```
//!
//! A new owner knows the connections, but not that they were translated: an answer that came before the client's next packet
//! would find nobody, and the kernel would end the connection. So [`Adopter`] tells its connection tracking of each of them.

use super::sync::Connection;
use hearth_director::balance::{Method, Service, VirtualServer};
use hearth_net::netlink::{ACK, APPEND, Builder, CREATE, Netlink, REQUEST};
use hearth_net::{FULLNAT_PREFIX, identifier};
use nix::sys::socket::SockProtocol;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

const CHAIN: &str = "out";
const NF_TABLES: u16 = 10 << 8;
const TRACKING: u16 = 1 << 8;
const BEGIN: u16 = 0x10;
const END: u16 = 0x11;
const POSTROUTING: u32 = 4;
/// Where source addresses are translated.
const SOURCE: u32 = 100;
/// Seen both ways, sure, and in the table.
const ESTABLISHED: u32 = 0x0e;
/// Makes the kernel report an existing entry as `EEXIST`; otherwise it tries to update the entry and fails.
const EXCLUSIVE: u16 = libc::NLM_F_EXCL as u16;
/// Messages of one write.
const BATCH: usize = 100;

/// Virtual addresses with each real server behind them that is reached so.
pub type Pairs = BTreeSet<(IpAddr, IpAddr)>;

/// The pairs of these virtual servers.
pub fn pairs(servers: &[VirtualServer]) -> Pairs {
    let of = |server: &VirtualServer| {
        let own = server.service.address().map(|address| address.ip());
        let reals: Vec<IpAddr> =
            server.servers.iter().filter(|real| real.method == Method::FullNat).map(|real| real.address.ip()).collect();
        own.into_iter().flat_map(move |own| reals.clone().into_iter().map(move |real| (own, real)))
    };
    servers.iter().flat_map(of).collect()
}

fn bytes(ip: IpAddr) -> Vec<u8> {
    hearth_net::octets(ip)
}

fn table_name(file: &str) -> String {
    format!("{FULLNAT_PREFIX}{}", identifier(file))
}

/// Returns the rules of that file as the kernel lists them, for noticing that a firewall reload has removed or replaced them.
///
/// # Errors
/// The rules cannot be listed.
pub fn installed_rules(file: &str) -> io::Result<Vec<Vec<u8>>> {
    const GET_RULE: u16 = 7;
    const HEADER: usize = 4;
    let netlink = Netlink::open(SockProtocol::NetlinkNetFilter, 0)?;
    let mut rules = Vec::new();
    for family in [libc::NFPROTO_IPV4, libc::NFPROTO_IPV6] {
        let header = [family as u8, 0, 0, 0];
        rules.extend(netlink.dump(NF_TABLES | GET_RULE, &header, |request| request.text(1, &table_name(file)))?);
    }
    Ok(rules.iter().map(|rule| rule.body.get(HEADER..).unwrap_or_default().to_vec()).collect())
}

/// Makes the rules of that file those of `pairs`, in one step; without any there is no table.
///
/// # Errors
/// The kernel refuses, or lacks nft_nat.
pub fn set(file: &str, pairs: &Pairs) -> io::Result<()> {
    let (netlink, table) = (Netlink::open(SockProtocol::NetlinkNetFilter, 0)?, table_name(file));
    for (family, is_ipv4) in [(libc::NFPROTO_IPV4 as u8, true), (libc::NFPROTO_IPV6 as u8, false)] {
        let of_family: Vec<_> = pairs.iter().filter(|(own, _)| own.is_ipv4() == is_ipv4).collect();
        let header = [family, 0, 0, 0];
        let mut batch = Builder::default();
        batch.message(BEGIN, REQUEST, 0, &[0, 0, 0, 10], |_| {});
        let first = netlink.sequence();
        let mut last = first;
        let mut add = |kind: u16, flags: u16, body: &dyn Fn(&mut Builder)| {
            batch.message(NF_TABLES | kind, REQUEST | ACK | flags, last, &header, |message| {
                message.text(1, &table);
                body(message);
            });
            last += 1;
        };
        // One that is made can be deleted, whatever was there.
        add(0, CREATE, &|_| {});
        add(2, 0, &|_| {});
        if !of_family.is_empty() {
            add(0, CREATE, &|_| {});
            add(3, CREATE, &|message| {
                message.text(3, CHAIN);
                message.nest(4, |hook| {
                    hook.number(1, POSTROUTING);
                    hook.number(2, SOURCE);
                });
                message.text(7, "nat");
            });
        }
        for (own, real) in of_family {
            add(6, CREATE | APPEND, &|message| {
                message.text(2, CHAIN);
                message.nest(4, |rule| translation(rule, *own, *real));
            });
        }
        netlink.reserve(last);
        batch.message(END, REQUEST, 0, &[0, 0, 0, 10], |_| {});
        netlink.commit(batch.bytes(), first, last - 1).map_err(|refusal| refusal.error)?;
    }
    Ok(())
}

fn expression(rule: &mut Builder, name: &str, body: impl FnOnce(&mut Builder)) {
    rule.nest(1, |expression| {
        expression.text(1, name);
        expression.nest(2, body);
    });
}

fn equals(rule: &mut Builder, ip: IpAddr) {
    expression(rule, "cmp", |data| {
        data.number(1, 1);
        data.number(2, libc::NFT_CMP_EQ as u32);
        data.nest(3, |value| value.attribute(1, &bytes(ip)));
    });
}

fn translation(rule: &mut Builder, own: IpAddr, real: IpAddr) {
    expression(rule, "ct", |data| {
        data.number(1, 1);
        data.number(2, libc::NFT_CT_DST as u32);
        data.attribute(3, &[0]);
    });
    equals(rule, own);
    let (offset, length, family) =
        if real.is_ipv4() { (16, 4, libc::NFPROTO_IPV4) } else { (24, 16, libc::NFPROTO_IPV6) };
    expression(rule, "payload", |data| {
        for (kind, value) in [(1, 1), (2, 1), (3, offset), (4, length)] {
            data.number(kind, value);
        }
    });
    equals(rule, real);
    expression(rule, "immediate", |data| {
        data.number(1, 1);
        data.nest(2, |value| value.attribute(1, &bytes(own)));
    });
    expression(rule, "nat", |data| {
        for (kind, value) in [(1, libc::NFT_NAT_SNAT as u32), (2, family as u32), (3, 1), (4, 1)] {
            data.number(kind, value);
        }
    });
}

/// A netlink socket that adds the FULLNAT connections of the previous owner to this node's connection tracking.
pub struct Adopter {
    netlink: Netlink,
    /// Each virtual server with each of its FULLNAT real servers.
    translated: BTreeSet<(Service, SocketAddr)>,
}

impl Adopter {
    /// Returns `None` if no real server uses FULLNAT.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub fn new(servers: &[VirtualServer]) -> io::Result<Option<Adopter>> {
        let reals = servers.iter().flat_map(|server| server.servers.iter().map(|real| (server.service, real)));
        let translated = reals.filter(|(_, real)| real.method == Method::FullNat);
        let translated: BTreeSet<_> = translated.map(|(service, real)| (service, real.address)).collect();
        if translated.is_empty() {
            return Ok(None);
        }
        Ok(Some(Adopter { netlink: Netlink::open(SockProtocol::NetlinkNetFilter, 0)?, translated }))
    }

    /// Adds the FULLNAT connections among `connections`. An entry that already exists is left unchanged.
    ///
    /// # Errors
    /// The kernel has no connection tracking over netlink.
    pub fn adopt(&self, connections: &[Connection]) -> io::Result<()> {
        let is_translated = |one: &&Connection| {
            let service = if one.protocol == 17 { Service::Udp(one.to) } else { Service::Tcp(one.to) };
            !one.is_template() && self.translated.contains(&(service, one.server))
        };
        let all: Vec<&Connection> = connections.iter().filter(is_translated).collect();
        for some in all.chunks(BATCH) {
            let mut batch = Builder::default();
            let numbers: Vec<u32> = some.iter().map(|_| self.netlink.sequence()).collect();
            for (one, number) in some.iter().zip(&numbers) {
                let family = if one.to.is_ipv4() { libc::NFPROTO_IPV4 } else { libc::NFPROTO_IPV6 };
                let header = [family as u8, 0, 0, 0];
                batch.message(TRACKING, REQUEST | ACK | CREATE | EXCLUSIVE, *number, &header, |message| {
                    tracked(message, one)
                });
            }
            match self.netlink.commit(batch.bytes(), numbers[0], numbers[numbers.len() - 1]) {
                Err(refusal) if refusal.error.raw_os_error() != Some(libc::EEXIST) => return Err(refusal.error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// A connection as it was before its source was translated, and that translation: the kernel makes the rest of it.
fn tracked(message: &mut Builder, one: &Connection) {
    tuple(message, 1, one.protocol, one.from, one.to);
    tuple(message, 2, one.protocol, one.server, one.from);
    message.number(3, ESTABLISHED);
    if one.protocol == 6 {
        message.nest(4, |info| info.nest(1, |tcp| tcp.attribute(1, &[3])));
    }
    message.number(7, one.expires_s.max(1));
    message.nest(6, |source| {
        let (least, most) = if one.to.is_ipv4() { (1, 2) } else { (4, 5) };
        source.attribute(least, &bytes(one.to.ip()));
        source.attribute(most, &bytes(one.to.ip()));
        source.nest(3, |ports| {
            ports.attribute(1, &one.from.port().to_be_bytes());
            ports.attribute(2, &one.from.port().to_be_bytes());
        });
    });
}

fn tuple(message: &mut Builder, kind: u16, protocol: u8, from: SocketAddr, to: SocketAddr) {
    message.nest(kind, |tuple| {
        tuple.nest(1, |ips| {
            let (source, destination) = if from.is_ipv4() { (1, 2) } else { (3, 4) };
            ips.attribute(source, &bytes(from.ip()));
            ips.attribute(destination, &bytes(to.ip()));
        });
        tuple.nest(2, |ports| {
            ports.attribute(1, &[protocol]);
            ports.attribute(2, &from.port().to_be_bytes());
            ports.attribute(3, &to.port().to_be_bytes());
        });
    });
}
