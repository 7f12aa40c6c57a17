//! The source NAT that FULLNAT needs in addition to IPVS's NAT. Real servers see the virtual IP instead of the client's
//! address, so their responses return to whichever node has that address.
//!
//! In nft(8) syntax, with one rule for each pair of a virtual IP and one of its real servers:
//!
//! ```text
//! table ip hearth-fullnat-FILE {
//!   chain outgoing { type nat hook postrouting priority srcnat
//!                    ct original ip daddr VIRTUAL ip daddr REAL snat to VIRTUAL }
//! }
//! ```
//!
//! A new owner knows the connections, but not that their source was translated. A response that arrived before the
//! client's next packet would match no connection, and the kernel would reset it. [`ConnectionAdopter`] therefore adds
//! each connection to the new owner's connection tracking.

use super::sync::IpvsConnection;
use hearth_director::balance::{ForwardingMethod, Service, VirtualServer};
use hearth_net::netlink::{ACK, APPEND, CREATE, MessageBuilder, Netlink, REQUEST};
use hearth_net::{FULLNAT_PREFIX, encode_identifier};
use nix::sys::socket::SockProtocol;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

const CHAIN: &str = "outgoing";
const NF_TABLES: u16 = 10 << 8;
const CONNTRACK_NEW: u16 = 1 << 8;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
const POSTROUTING: u32 = 4;
/// The hook priority at which source addresses are translated.
const SRCNAT_PRIORITY: u32 = 100;
/// The conntrack status bits `SEEN_REPLY`, `ASSURED` and `CONFIRMED`.
const ESTABLISHED_STATUS: u32 = 0x0e;
/// Makes the kernel report an existing entry as `EEXIST`; otherwise it tries to update the entry and fails.
const EXCLUSIVE: u16 = libc::NLM_F_EXCL as u16;
/// The maximum number of messages in one write.
const MAX_BATCH: usize = 100;

/// Pairs of a virtual IP and a real server that is reached from it by FULLNAT.
pub type AddressPairs = BTreeSet<(IpAddr, IpAddr)>;

/// Returns the FULLNAT address pairs of these virtual servers.
pub fn fullnat_pairs(servers: &[VirtualServer]) -> AddressPairs {
    let pairs_of = |server: &VirtualServer| {
        let virtual_ip = server.service.address().map(|address| address.ip());
        let reals: Vec<IpAddr> = server
            .servers
            .iter()
            .filter(|real| real.method == ForwardingMethod::FullNat)
            .map(|real| real.address.ip())
            .collect();
        virtual_ip.into_iter().flat_map(move |virtual_ip| reals.clone().into_iter().map(move |real| (virtual_ip, real)))
    };
    servers.iter().flat_map(pairs_of).collect()
}

fn ip_octets(ip: IpAddr) -> Vec<u8> {
    hearth_net::octets(ip)
}

fn table_name(file: &str) -> String {
    format!("{FULLNAT_PREFIX}{}", encode_identifier(file))
}

/// Returns the rules for the configuration file `file` as the kernel lists them, for noticing that a firewall reload
/// has removed or replaced them.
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

/// Replaces the rules for the configuration file `file` with those for `pairs`, in one transaction per address family.
/// A family without pairs has no table.
///
/// # Errors
/// The kernel refuses the rules, or lacks nft_nat.
pub fn install_rules(file: &str, pairs: &AddressPairs) -> io::Result<()> {
    let (netlink, table) = (Netlink::open(SockProtocol::NetlinkNetFilter, 0)?, table_name(file));
    for (family, is_ipv4) in [(libc::NFPROTO_IPV4 as u8, true), (libc::NFPROTO_IPV6 as u8, false)] {
        let of_family: Vec<_> = pairs.iter().filter(|(virtual_ip, _)| virtual_ip.is_ipv4() == is_ipv4).collect();
        let header = [family, 0, 0, 0];
        let mut batch = MessageBuilder::default();
        batch.message(BATCH_BEGIN, REQUEST, 0, &[0, 0, 0, 10], |_| {});

        let first = netlink.next_sequence();
        let mut last = first;
        let mut add = |kind: u16, flags: u16, body: &dyn Fn(&mut MessageBuilder)| {
            batch.message(NF_TABLES | kind, REQUEST | ACK | flags, last, &header, |message| {
                message.text(1, &table);
                body(message);
            });
            last += 1;
        };

        // Create the table first, so that its deletion succeeds whether or not it existed.
        add(0, CREATE, &|_| {});
        add(2, 0, &|_| {});
        if !of_family.is_empty() {
            add(0, CREATE, &|_| {});
            add(3, CREATE, &|message| {
                message.text(3, CHAIN);
                message.nest(4, |hook| {
                    hook.number(1, POSTROUTING);
                    hook.number(2, SRCNAT_PRIORITY);
                });
                message.text(7, "nat");
            });
        }

        for (virtual_ip, real) in of_family {
            add(6, CREATE | APPEND, &|message| {
                message.text(2, CHAIN);
                message.nest(4, |rule| encode_snat_rule(rule, *virtual_ip, *real));
            });
        }

        netlink.reserve_sequences(last);
        batch.message(BATCH_END, REQUEST, 0, &[0, 0, 0, 10], |_| {});
        netlink.commit(batch.bytes(), first, last - 1).map_err(|refusal| refusal.error)?;
    }
    Ok(())
}

fn encode_expression(rule: &mut MessageBuilder, name: &str, body: impl FnOnce(&mut MessageBuilder)) {
    rule.nest(1, |expression| {
        expression.text(1, name);
        expression.nest(2, body);
    });
}

fn encode_ip_comparison(rule: &mut MessageBuilder, ip: IpAddr) {
    encode_expression(rule, "cmp", |data| {
        data.number(1, 1);
        data.number(2, libc::NFT_CMP_EQ as u32);
        data.nest(3, |value| value.attribute(1, &ip_octets(ip)));
    });
}

fn encode_snat_rule(rule: &mut MessageBuilder, virtual_ip: IpAddr, real: IpAddr) {
    encode_expression(rule, "ct", |data| {
        data.number(1, 1);
        data.number(2, libc::NFT_CT_DST as u32);
        data.attribute(3, &[0]);
    });
    encode_ip_comparison(rule, virtual_ip);

    let (offset, length, family) =
        if real.is_ipv4() { (16, 4, libc::NFPROTO_IPV4) } else { (24, 16, libc::NFPROTO_IPV6) };
    encode_expression(rule, "payload", |data| {
        for (kind, value) in [(1, 1), (2, 1), (3, offset), (4, length)] {
            data.number(kind, value);
        }
    });
    encode_ip_comparison(rule, real);

    encode_expression(rule, "immediate", |data| {
        data.number(1, 1);
        data.nest(2, |value| value.attribute(1, &ip_octets(virtual_ip)));
    });
    encode_expression(rule, "nat", |data| {
        for (kind, value) in [(1, libc::NFT_NAT_SNAT as u32), (2, family as u32), (3, 1), (4, 1)] {
            data.number(kind, value);
        }
    });
}

/// A netlink socket that adds the FULLNAT connections of the previous owner to this node's connection tracking.
pub struct ConnectionAdopter {
    netlink: Netlink,
    /// Each virtual server with each of its FULLNAT real servers.
    translated: BTreeSet<(Service, SocketAddr)>,
}

impl ConnectionAdopter {
    /// Returns `None` if no real server uses FULLNAT.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub fn new(servers: &[VirtualServer]) -> io::Result<Option<ConnectionAdopter>> {
        let reals = servers.iter().flat_map(|server| server.servers.iter().map(|real| (server.service, real)));
        let translated = reals.filter(|(_, real)| real.method == ForwardingMethod::FullNat);
        let translated: BTreeSet<_> = translated.map(|(service, real)| (service, real.address)).collect();
        if translated.is_empty() {
            return Ok(None);
        }
        Ok(Some(ConnectionAdopter { netlink: Netlink::open(SockProtocol::NetlinkNetFilter, 0)?, translated }))
    }

    /// Adds the FULLNAT connections among `connections`. An entry that already exists is left unchanged.
    ///
    /// # Errors
    /// The kernel has no connection tracking over netlink.
    pub fn adopt_connections(&self, connections: &[IpvsConnection]) -> io::Result<()> {
        let is_translated = |connection: &&IpvsConnection| {
            let service =
                if connection.protocol == 17 { Service::Udp(connection.to) } else { Service::Tcp(connection.to) };
            !connection.is_template() && self.translated.contains(&(service, connection.server))
        };
        let selected: Vec<&IpvsConnection> = connections.iter().filter(is_translated).collect();
        for chunk in selected.chunks(MAX_BATCH) {
            let mut batch = MessageBuilder::default();
            let sequences: Vec<u32> = chunk.iter().map(|_| self.netlink.next_sequence()).collect();
            for (connection, sequence) in chunk.iter().zip(&sequences) {
                let family = if connection.to.is_ipv4() { libc::NFPROTO_IPV4 } else { libc::NFPROTO_IPV6 };
                let header = [family as u8, 0, 0, 0];
                batch.message(CONNTRACK_NEW, REQUEST | ACK | CREATE | EXCLUSIVE, *sequence, &header, |message| {
                    encode_conntrack_entry(message, connection)
                });
            }
            match self.netlink.commit(batch.bytes(), sequences[0], sequences[sequences.len() - 1]) {
                Err(refusal) if refusal.error.raw_os_error() != Some(libc::EEXIST) => return Err(refusal.error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Encodes a connection as it was before source NAT, together with that translation. The kernel derives the rest of the
/// entry.
fn encode_conntrack_entry(message: &mut MessageBuilder, connection: &IpvsConnection) {
    encode_tuple(message, 1, connection.protocol, connection.from, connection.to);
    encode_tuple(message, 2, connection.protocol, connection.server, connection.from);
    message.number(3, ESTABLISHED_STATUS);
    if connection.protocol == 6 {
        message.nest(4, |info| info.nest(1, |tcp| tcp.attribute(1, &[3])));
    }

    message.number(7, connection.expires_s.max(1));
    message.nest(6, |source| {
        let (min_attribute, max_attribute) = if connection.to.is_ipv4() { (1, 2) } else { (4, 5) };
        source.attribute(min_attribute, &ip_octets(connection.to.ip()));
        source.attribute(max_attribute, &ip_octets(connection.to.ip()));
        source.nest(3, |ports| {
            ports.attribute(1, &connection.from.port().to_be_bytes());
            ports.attribute(2, &connection.from.port().to_be_bytes());
        });
    });
}

fn encode_tuple(message: &mut MessageBuilder, kind: u16, protocol: u8, from: SocketAddr, to: SocketAddr) {
    message.nest(kind, |tuple| {
        tuple.nest(1, |ips| {
            let (source, destination) = if from.is_ipv4() { (1, 2) } else { (3, 4) };
            ips.attribute(source, &ip_octets(from.ip()));
            ips.attribute(destination, &ip_octets(to.ip()));
        });
        tuple.nest(2, |ports| {
            ports.attribute(1, &[protocol]);
            ports.attribute(2, &from.port().to_be_bytes());
            ports.attribute(3, &to.port().to_be_bytes());
        });
    });
}
