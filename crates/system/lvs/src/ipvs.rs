//! Reads and changes the kernel's table of virtual servers over generic netlink (linux/ip_vs.h). Each network namespace
//! has its own table.

use hearth_director::balance::{Destination, Destinations, ForwardingMethod, Service, ServiceSettings, TableChange};
use hearth_net::netlink::{
    ACK, AttributeIter, MessageBuilder, Netlink, NetlinkMessage, REQUEST, parse_string_attribute, u16_at, u32_at,
};
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The generic netlink controller family, and its request that lists all families.
const GENL_ID_CTRL: u16 = 0x10;
const LIST_FAMILIES: [u8; 4] = [3, 1, 0, 0];
/// The length of a generic netlink header.
const GENL_HEADER_LEN: usize = 4;
const IPVS_GENL_VERSION: u8 = 1;

const NEW_SERVICE: u8 = 1;
const SET_SERVICE: u8 = 2;
const DEL_SERVICE: u8 = 3;
const GET_SERVICE: u8 = 4;
const NEW_SERVER: u8 = 5;
const SET_SERVER: u8 = 6;
const DEL_SERVER: u8 = 7;
const GET_SERVER: u8 = 8;

pub(super) const SERVICE_ATTRIBUTE: u16 = 1;
pub(super) const SERVER_ATTRIBUTE: u16 = 2;
pub(super) const DAEMON_ATTRIBUTE: u16 = 3;

const PERSISTENT: u32 = 0x01;
/// The service flags that can be configured. The kernel manages the others.
const CONFIGURABLE_FLAGS: u32 = 0x3c;
/// The maximum number of messages in one write, so that they fit into the socket's send buffer with all their
/// attributes.
const MAX_BATCH: usize = 200;

/// The traffic totals of a virtual or real server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficCounters {
    /// The number of connections.
    pub connections: u64,
    /// The number of incoming and outgoing packets.
    pub packets: (u64, u64),
    /// The number of incoming and outgoing bytes.
    pub bytes: (u64, u64),
    /// The recent rates per second of the five totals above, in the same order.
    pub rates: [u64; 5],
}

/// A real server as the kernel lists it, with its current load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RealServerEntry {
    /// The server's forwarding method, weight and connection thresholds.
    pub destination: Destination,
    /// The number of established connections.
    pub active_connections: u32,
    /// The number of connections in any other state, such as those that are closing.
    pub inactive_connections: u32,
    /// The number of clients that persistence binds to the server.
    pub persistent_clients: u32,
    /// The server's traffic totals.
    pub counters: TrafficCounters,
}

/// A virtual server as the kernel lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceEntry {
    /// The traffic that the virtual server receives.
    pub service: Service,
    /// The scheduler, flags and persistence.
    pub settings: ServiceSettings,
    /// The real servers, in the kernel's order.
    pub servers: Vec<(SocketAddr, RealServerEntry)>,
    /// The virtual server's traffic totals.
    pub counters: TrafficCounters,
}

impl ServiceEntry {
    /// Returns the settings of the real servers by address.
    pub fn destinations(&self) -> Destinations {
        self.servers.iter().map(|(address, entry)| (*address, entry.destination)).collect()
    }
}

/// A handle to the IPVS table of the network namespace in which it was opened.
#[derive(Debug)]
pub struct Ipvs {
    pub(super) netlink: Netlink,
    family: u16,
}

impl Ipvs {
    /// Opens the table, and loads the kernel module if necessary.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] if the kernel has no IPVS. After any other error the table may exist.
    pub fn open() -> io::Result<Ipvs> {
        let netlink = Netlink::open(SockProtocol::NetlinkGeneric, 0)?;
        let mut family = find_family_id(&netlink)?;
        if family.is_none() {
            // A failure of modprobe is ignored, because the error below is clearer.
            let _ = std::process::Command::new("modprobe")
                .args(["-q", "ip_vs"])
                .stderr(std::process::Stdio::null())
                .status();
            family = self::find_family_id(&netlink)?;
        }

        let family = family.ok_or_else(|| {
            io::Error::new(io::ErrorKind::Unsupported, "this kernel has no IPVS (modprobe ip_vs fails)")
        })?;
        Ok(Ipvs { netlink, family })
    }

    pub(super) fn dump_entries(
        &self,
        command: u8,
        body: impl Fn(&mut MessageBuilder),
    ) -> io::Result<Vec<NetlinkMessage>> {
        self.netlink.dump(self.family, &[command, IPVS_GENL_VERSION, 0, 0], body)
    }

    pub(super) fn send_command(&self, command: u8, body: impl FnOnce(&mut MessageBuilder)) -> io::Result<()> {
        let sequence = self.netlink.next_sequence();
        let mut builder = MessageBuilder::default();
        builder.message(self.family, REQUEST | ACK, sequence, &[command, IPVS_GENL_VERSION, 0, 0], body);
        self.netlink.commit(builder.bytes(), sequence, sequence).map_err(|refusal| refusal.error)
    }

    /// Returns all entries of the table, including those of other programs.
    ///
    /// # Errors
    /// The kernel does not respond.
    pub fn read_table(&self) -> io::Result<Vec<ServiceEntry>> {
        let services = self.dump_entries(GET_SERVICE, |_| {})?;
        let mut entries: Vec<ServiceEntry> = services
            .iter()
            .filter_map(|message| parse_service(nested_attribute(message, SERVICE_ATTRIBUTE)?))
            .collect();
        for entry in &mut entries {
            let service = entry.service;
            let servers = self
                .dump_entries(GET_SERVER, |out| out.nest(SERVICE_ATTRIBUTE, |out| encode_service_id(out, service)))?;
            entry.servers = servers
                .iter()
                .filter_map(|message| parse_real_server(nested_attribute(message, SERVER_ATTRIBUTE)?, service))
                .collect();
        }
        Ok(entries)
    }

    /// Applies changes in order. Each is attempted even if an earlier one failed.
    ///
    /// # Errors
    /// Returns the first change that the kernel refused, with its error.
    pub fn apply_changes(&self, changes: &[TableChange]) -> Result<(), (TableChange, io::Error)> {
        let mut first_refusal = None;
        for batch in changes.chunks(MAX_BATCH) {
            let mut builder = MessageBuilder::default();
            let sequences: Vec<u32> = batch.iter().map(|_| self.netlink.next_sequence()).collect();
            for (change, sequence) in batch.iter().zip(&sequences) {
                let command = [command_for(change), IPVS_GENL_VERSION, 0, 0];
                builder.message(self.family, REQUEST | ACK, *sequence, &command, |out| encode_change(out, change));
            }
            let (first, last) = (sequences[0], sequences[sequences.len() - 1]);
            if let Err(refusal) = self.netlink.commit(builder.bytes(), first, last) {
                let index = sequences.iter().position(|sequence| *sequence == refusal.sequence).unwrap_or(0);
                first_refusal.get_or_insert((batch[index].clone(), refusal.error));
            }
        }
        first_refusal.map_or(Ok(()), Err)
    }
}

fn find_family_id(netlink: &Netlink) -> io::Result<Option<u16>> {
    let families = netlink.dump(GENL_ID_CTRL, &LIST_FAMILIES, |_| {})?;
    Ok(families.iter().find_map(|message| {
        let value =
            |wanted: u16| message.attributes(GENL_HEADER_LEN).find(|(kind, _)| *kind == wanted).map(|(_, value)| value);
        (parse_string_attribute(value(2)?) == "IPVS").then(|| u16_at(value(1)?, 0))?
    }))
}

pub(super) fn nested_attribute(message: &NetlinkMessage, kind: u16) -> Option<&[u8]> {
    message.attributes(GENL_HEADER_LEN).find(|(attribute_kind, _)| *attribute_kind == kind).map(|(_, value)| value)
}

fn command_for(change: &TableChange) -> u8 {
    match change {
        TableChange::Add(..) => NEW_SERVICE,
        TableChange::Edit(..) => SET_SERVICE,
        TableChange::Remove(_) => DEL_SERVICE,
        TableChange::AddServer(..) => NEW_SERVER,
        TableChange::EditServer(..) => SET_SERVER,
        TableChange::RemoveServer(..) => DEL_SERVER,
    }
}

fn encode_change(out: &mut MessageBuilder, change: &TableChange) {
    let service = change.service();
    out.nest(SERVICE_ATTRIBUTE, |out| {
        encode_service_id(out, service);
        if let TableChange::Add(_, settings) | TableChange::Edit(_, settings) = change {
            encode_settings(out, service, settings);
        }
    });
    match change {
        TableChange::AddServer(_, address, destination) | TableChange::EditServer(_, address, destination) => {
            out.nest(SERVER_ATTRIBUTE, |out| {
                encode_server_address(out, *address);
                let method: u32 = match destination.method {
                    ForwardingMethod::Nat | ForwardingMethod::FullNat => 0,
                    ForwardingMethod::Tunnel => 2,
                    ForwardingMethod::Direct => 3,
                };
                for (kind, value) in [
                    (3, method),
                    (4, destination.weight),
                    (5, destination.upper_threshold),
                    (6, destination.lower_threshold),
                ] {
                    out.attribute(kind, &value.to_ne_bytes());
                }
            });
        }
        TableChange::RemoveServer(_, address) => out.nest(SERVER_ATTRIBUTE, |out| encode_server_address(out, *address)),
        TableChange::Add(..) | TableChange::Edit(..) | TableChange::Remove(_) => {}
    }
}

/// Returns the address as 16 bytes, of which IPv4 uses the first four.
fn padded_octets(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V6(ip) => ip.octets(),
        IpAddr::V4(ip) => {
            let mut padded_octets = [0; 16];
            padded_octets[..4].copy_from_slice(&ip.octets());
            padded_octets
        }
    }
}

fn address_family(is_ipv6: bool) -> u16 {
    (if is_ipv6 { libc::AF_INET6 } else { libc::AF_INET }) as u16
}

/// Writes the attributes that identify a service.
fn encode_service_id(out: &mut MessageBuilder, service: Service) {
    out.attribute(1, &address_family(service.is_ipv6()).to_ne_bytes());
    let (protocol, address) = match service {
        Service::Mark { mark, .. } => return out.attribute(5, &mark.to_ne_bytes()),
        Service::Tcp(address) => (libc::IPPROTO_TCP, address),
        Service::Udp(address) => (libc::IPPROTO_UDP, address),
    };
    out.attribute(2, &(protocol as u16).to_ne_bytes());
    out.attribute(3, &padded_octets(address.ip()));
    out.attribute(4, &address.port().to_be_bytes());
}

fn encode_settings(out: &mut MessageBuilder, service: Service, settings: &ServiceSettings) {
    out.text(6, &settings.scheduler);
    let persistent = if settings.persistence.is_some() { PERSISTENT } else { 0 };
    let flags = [(settings.flags & CONFIGURABLE_FLAGS) | persistent, CONFIGURABLE_FLAGS | PERSISTENT];
    out.attribute(7, &flags.map(u32::to_ne_bytes).concat());
    out.attribute(8, &settings.persistence.unwrap_or(0).to_ne_bytes());

    let length = u32::from(settings.client_prefix);
    let mask = match service.is_ipv6() {
        true => length.to_ne_bytes(),
        false => u32::MAX.checked_shl(32 - length).unwrap_or(0).to_be_bytes(),
    };
    out.attribute(9, &mask);
}

fn encode_server_address(out: &mut MessageBuilder, address: SocketAddr) {
    out.attribute(1, &padded_octets(address.ip()));
    out.attribute(2, &address.port().to_be_bytes());
    out.attribute(11, &address_family(address.is_ipv6()).to_ne_bytes());
}

/// Returns the value of the attribute of type `wanted`.
pub(super) fn find_attribute(attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    AttributeIter(attributes).find(|(kind, _)| *kind == wanted).map(|(_, value)| value)
}

pub(super) fn u32_attribute(attributes: &[u8], wanted: u16) -> Option<u32> {
    u32_at(find_attribute(attributes, wanted)?, 0)
}

fn parse_ip(bytes: &[u8], is_ipv6: bool) -> Option<IpAddr> {
    match is_ipv6 {
        true => Some(IpAddr::V6(Ipv6Addr::from(<[u8; 16]>::try_from(bytes.get(..16)?).ok()?))),
        false => Some(IpAddr::V4(Ipv4Addr::from(<[u8; 4]>::try_from(bytes.get(..4)?).ok()?))),
    }
}

fn port_attribute(attributes: &[u8], wanted: u16) -> Option<u16> {
    Some(u16::from_be_bytes(find_attribute(attributes, wanted)?.get(..2)?.try_into().ok()?))
}

fn parse_service(attributes: &[u8]) -> Option<ServiceEntry> {
    let is_ipv6 = u16_at(find_attribute(attributes, 1)?, 0)? == address_family(true);
    let service = match u32_attribute(attributes, 5).filter(|mark| *mark != 0) {
        Some(mark) => Service::Mark { mark, is_ipv6 },
        None => {
            let address =
                SocketAddr::new(parse_ip(find_attribute(attributes, 3)?, is_ipv6)?, port_attribute(attributes, 4)?);
            match i32::from(u16_at(find_attribute(attributes, 2)?, 0)?) {
                libc::IPPROTO_TCP => Service::Tcp(address),
                libc::IPPROTO_UDP => Service::Udp(address),
                // Hearth does not manage SCTP services, so they are left unchanged.
                _ => return None,
            }
        }
    };

    let flags = u32_at(find_attribute(attributes, 7)?, 0)?;
    let mask = find_attribute(attributes, 9)?;
    let client_prefix = match is_ipv6 {
        true => u32_at(mask, 0)?,
        false => u32::from_be_bytes(mask.get(..4)?.try_into().ok()?).count_ones(),
    };

    let settings = ServiceSettings {
        scheduler: parse_string_attribute(find_attribute(attributes, 6)?),
        flags: flags & CONFIGURABLE_FLAGS,
        persistence: u32_attribute(attributes, 8).filter(|_| flags & PERSISTENT != 0),
        client_prefix: client_prefix as u8,
    };
    Some(ServiceEntry {
        service,
        settings,
        servers: Vec::new(),
        counters: parse_counters(find_attribute(attributes, 12)),
    })
}

fn parse_real_server(attributes: &[u8], service: Service) -> Option<(SocketAddr, RealServerEntry)> {
    // With tunnelling, a real server may have another address family than its service.
    let is_ipv6 = find_attribute(attributes, 11).and_then(|family| u16_at(family, 0));
    let is_ipv6 = is_ipv6.map_or(service.is_ipv6(), |family| family == address_family(true));
    let address = SocketAddr::new(parse_ip(find_attribute(attributes, 1)?, is_ipv6)?, port_attribute(attributes, 2)?);

    let method = match u32_attribute(attributes, 3)? {
        0 => ForwardingMethod::Nat,
        2 => ForwardingMethod::Tunnel,
        _ => ForwardingMethod::Direct,
    };
    let field = |kind| u32_attribute(attributes, kind);
    let destination = Destination { method, weight: field(4)?, upper_threshold: field(5)?, lower_threshold: field(6)? };
    let entry = RealServerEntry {
        destination,
        active_connections: field(7).unwrap_or(0),
        inactive_connections: field(8).unwrap_or(0),
        persistent_clients: field(9).unwrap_or(0),
        counters: parse_counters(find_attribute(attributes, 12)),
    };
    Some((address, entry))
}

fn parse_counters(attributes: Option<&[u8]>) -> TrafficCounters {
    let attributes = attributes.unwrap_or_default();
    let field = |kind| {
        let bytes = find_attribute(attributes, kind).and_then(|value| value.get(..8)?.try_into().ok());
        bytes.map_or(0, u64::from_ne_bytes)
    };
    TrafficCounters {
        connections: field(1),
        packets: (field(2), field(3)),
        bytes: (field(4), field(5)),
        rates: [field(6), field(7), field(8), field(9), field(10)],
    }
}
