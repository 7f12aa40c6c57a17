//! The transports of the heartbeat paths. Every heartbeat line of ha.cf becomes a link.
//!
//! Rule R-WIRE-7: Heartbeats are sent on every path. A port that fails, blocks or disappears delays no other, and is
//! reopened when it returns.
//!
//! All lines with the same interface, UDP port and address family share one socket, because two wildcard sockets would
//! steal unicast packets from each other. A packet is attributed to a line by its destination address and, if that is
//! ambiguous, by the link number in its authenticated header. That number alone is not enough: the sender's file may
//! list the lines in another order, or may have been reloaded earlier or later than the local one.

mod arrival;
mod disk;
mod serial;
mod udp;

use crate::os::clock;
pub(crate) use arrival::{LinkSet, PacketSource, ReceivedPacket};
use disk::DiskLink;
use hearth_config::HeartbeatPath;
use hearth_types::{LinkId, NodeName, Timestamp};
use serial::SerialLine;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use udp::{ReceiveBuffer, UdpPort};

/// The delay before a port that could not be opened is tried again. A change of the interfaces triggers a retry at
/// once.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// The counter that gives each opening of a port a unique id.
static NEXT_OPEN_ID: AtomicU64 = AtomicU64::new(1);

/// A link and its new state: an error message, or `None` if the link works.
pub(crate) type LinkChange = (LinkId, Option<String>);

enum Transport {
    Udp(UdpPort),
    Serial(Box<SerialLine>),
    Disk(DiskLink),
}

/// The settings that a shared disk needs besides its line: the name that selects this node's slot, and the heartbeat
/// interval.
#[derive(Clone)]
struct DiskSettings {
    name: NodeName,
    keepalive: Duration,
}

/// One heartbeat line of ha.cf.
struct PathEntry {
    link: LinkId,
    /// The link number of the first ha.cf line of the same heartbeat path. Packets carry this number, whichever line of
    /// the path sends them.
    path_id: LinkId,
    config: HeartbeatPath,
    /// True for a ucast line of ha.cf that names an address of this node. No packets are sent for it. The line exists
    /// so that ha.cf can be identical on all nodes.
    is_to_self: bool,
    /// The last packet sent, on lines where the kernel loops a copy back. The copy can then be dropped without decoding
    /// it. A socket filter would count each copy as a UDP error.
    last_looped_packet: Option<Vec<u8>>,
    /// The error that was last reported for this line.
    error: Option<String>,
}

/// A UDP socket, serial device or shared disk, with the ha.cf lines that use it.
struct Port {
    lines: Vec<PathEntry>,
    transport: Option<Transport>,
    /// An id that is unique to each time the port is opened. The poller uses it to recognise a new socket.
    open_id: u64,
    /// True if there may be something to read.
    readable: bool,
    retry_at: Timestamp,
}

/// The ports of all heartbeat paths.
pub(crate) struct HeartbeatPorts {
    ports: Vec<Port>,
    disk_settings: DiskSettings,
    /// The port at which the next `receive` starts, so that one flooded port does not starve the others.
    next_port: usize,
    buffer: ReceiveBuffer,
}

impl HeartbeatPorts {
    /// Creates the ports for these heartbeat paths, without opening them.
    pub(crate) fn new(paths: &[HeartbeatPath]) -> HeartbeatPorts {
        let mut ports: Vec<Port> = Vec::new();
        for (number, path) in paths.iter().enumerate() {
            // The empty error differs from every real state, so the first state is always reported.
            let error = Some(String::new());
            let loops_back = matches!(
                path,
                HeartbeatPath::Bcast { .. } | HeartbeatPath::Mcast { .. } | HeartbeatPath::Mcast6 { .. }
            );
            let last_looped_packet = loops_back.then(Vec::new);
            let path_id = LinkId(hearth_config::first_line_of_path(paths, number).unwrap_or(number) as u8);
            let link = LinkId(number as u8);
            let line = PathEntry { link, path_id, config: path.clone(), is_to_self: false, last_looped_packet, error };

            match ports.iter_mut().find(|port| port.key() == port_key(path)) {
                Some(port) => port.lines.push(line),
                None => ports.push(Port {
                    lines: vec![line],
                    transport: None,
                    open_id: 0,
                    readable: false,
                    retry_at: Timestamp::ZERO,
                }),
            }
        }

        let disk_settings = DiskSettings { name: NodeName::new(""), keepalive: Duration::ZERO };
        let mut this = HeartbeatPorts { ports, disk_settings, next_port: 0, buffer: ReceiveBuffer::default() };
        this.mark_lines_to_self();
        this
    }

    fn mark_lines_to_self(&mut self) {
        let local = local_addresses();
        for line in self.ports.iter_mut().flat_map(|port| &mut port.lines) {
            line.is_to_self = matches!(&line.config, HeartbeatPath::Ucast { peer, .. } if local.contains(peer));
        }
    }

    /// Sets the name that selects this node's slot on a shared disk, and the heartbeat interval.
    pub(crate) fn set_disk_settings(&mut self, name: NodeName, keepalive: Duration) {
        self.disk_settings = DiskSettings { name, keepalive };
        for port in &self.ports {
            if let Some(Transport::Disk(disk)) = &port.transport {
                disk.set_keepalive(self.disk_settings.keepalive);
            }
        }
    }

    /// Applies a new list of heartbeat paths. A port that is still in use stays open and loses no received packets, and
    /// an unused port is closed. A new port is taken from `ready`, or else opened by the next
    /// [`HeartbeatPorts::reopen_ports`].
    pub(crate) fn reconfigure(&mut self, paths: &[HeartbeatPath], ready: Vec<PreparedPort>) {
        let disk_settings = self.disk_settings.clone();
        let mut old = std::mem::replace(self, HeartbeatPorts { disk_settings, ..HeartbeatPorts::new(paths) }).ports;
        old.extend(ready.into_iter().map(|ready| ready.0));

        for port in &mut self.ports {
            let Some(old_port) = old.iter_mut().find(|old_port| old_port.key() == port.key()) else { continue };
            // A port that cannot apply the change is reopened.
            port.transport = old_port
                .transport
                .take()
                .and_then(|mut transport| port.adapt_transport(&mut transport, old_port).is_ok().then_some(transport));
            // The poller identifies a socket by this number, which `HeartbeatPorts::new` has reset.
            (port.open_id, port.retry_at) = (NEXT_OPEN_ID.fetch_add(1, Ordering::Relaxed), old_port.retry_at);

            for line in &mut port.lines {
                let old_line = old_port.lines.iter_mut().find(|old_line| old_line.config == line.config);
                // A line that is new on an open port starts without an error.
                let port_error = line.error.take().filter(|_| port.transport.is_none());
                line.error = old_line.map_or(port_error, |old_line| old_line.error.take());
            }
        }
    }

    /// Opens the closed ports whose retry is due. If `interfaces_changed`, retries all of them, and also reopens ports
    /// whose interface has been replaced.
    pub(crate) fn reopen_ports(&mut self, now: Timestamp, interfaces_changed: bool) -> Vec<LinkChange> {
        let mut changes = Vec::new();
        let is_any_open = self.ports.iter().any(|port| port.transport.is_some());
        if interfaces_changed || !is_any_open {
            self.mark_lines_to_self();
        }
        // A node that is still waiting for DHCP could exchange broadcasts, but only until it starts a virtual IP (R-MEM-7).
        let awaits_address = !is_any_open && self.ports.iter().all(Port::lacks_address);

        for port in &mut self.ports {
            if interfaces_changed
                && let Some(Transport::Udp(udp)) = &port.transport
                && !udp.is_current()
            {
                port.transport = None;
            }

            if port.transport.is_none() && (interfaces_changed || now >= port.retry_at) {
                let opened = match awaits_address {
                    true => Err(anyhow::anyhow!("{} has no address of its own yet", port.key().0)),
                    false => port.open_now(&self.disk_settings),
                };
                let error = opened.err().map(|error| format!("{error:#}"));
                port.retry_at = now + REOPEN_INTERVAL;
                port.report_all_lines(error.as_deref(), &mut changes);
            }
        }
        changes
    }

    /// Sends a packet on a link. On slow links, a packet without a topic (a heartbeat) overtakes the others, and a
    /// packet replaces a queued one with the same topic. A closed port drops the packet silently, because its error has
    /// already been reported.
    pub(crate) fn send(
        &mut self,
        now: Timestamp,
        link: LinkId,
        packet: &[u8],
        topic: Option<u64>,
        changes: &mut Vec<LinkChange>,
    ) {
        let found = self.ports.iter_mut().find_map(|port| {
            let line = port.lines.iter().position(|line| line.link == link)?;
            Some((port, line))
        });
        let Some((port, line)) = found else { return };

        if port.lines[line].is_to_self {
            // A send may have failed while this node lacked the address. Nothing else would clear that error.
            if port.transport.is_some() {
                port.lines[line].report_state(None, changes);
            }
            return;
        }

        let result = match &mut port.transport {
            None => return,
            Some(_) if port.lines[line].config.is_unresolved() => {
                Err(PortFailure::Transient("its host name does not resolve".to_owned()))
            }
            Some(Transport::Udp(udp)) => udp.send(&port.lines[line].config, packet),
            Some(Transport::Serial(serial)) => serial.send(now, packet, topic),
            Some(Transport::Disk(disk)) => disk.send(now, packet, topic),
        };

        if let Some(last_looped_packet) = &mut port.lines[line].last_looped_packet {
            last_looped_packet.clear();
            last_looped_packet.extend_from_slice(packet);
            port.readable = true;
        }

        match result {
            // A send error affects only this link. The other links of the same port may still work.
            Ok(()) => port.lines[line].report_state(None, changes),
            Err(PortFailure::Transient(error)) => port.lines[line].report_state(Some(&error), changes),
            Err(PortFailure::Closed(error)) => port.close(now, &error, changes),
        }
    }

    /// Returns the links that are neither a serial line nor a disk.
    pub(crate) fn network_links(&self) -> Vec<LinkId> {
        let ports = self.ports.iter().filter(|port| matches!(port.transport, Some(Transport::Udp(_))));
        ports.flat_map(|port| &port.lines).map(|line| line.link).collect()
    }

    /// Returns the link number that packets on this line carry.
    pub(crate) fn path_of(&self, link: LinkId) -> LinkId {
        let mut lines = self.ports.iter().flat_map(|port| &port.lines);
        lines.find(|line| line.link == link).map_or(link, |line| line.path_id)
    }

    /// Continues writing the data that is queued for serial lines.
    pub(crate) fn flush_serial(&mut self, now: Timestamp, changes: &mut Vec<LinkChange>) {
        for port in &mut self.ports {
            if let Some(Transport::Serial(serial)) = &mut port.transport
                && let Err(PortFailure::Closed(error)) = serial.flush(now)
            {
                port.close(now, &error, changes);
            }
        }
    }

    /// Passes at most `limit` packets to `on_packet`. Returns true if more may be waiting.
    pub(crate) fn receive(
        &mut self,
        now: Timestamp,
        limit: usize,
        changes: &mut Vec<LinkChange>,
        on_packet: &mut dyn FnMut(ReceivedPacket<'_>),
    ) -> bool {
        let count = self.ports.len();
        let per_port_limit = (limit / count.max(1)).max(1);
        let mut has_more = false;

        for offset in 0..count {
            let port = &mut self.ports[(self.next_port + offset) % count];
            if !std::mem::take(&mut port.readable) {
                continue;
            }

            let links = port.links();
            let lines = &port.lines;
            let mut skip_looped = |arrival: ReceivedPacket<'_>| {
                if !lines.iter().any(|line| line.last_looped_packet.as_deref() == Some(arrival.bytes)) {
                    on_packet(arrival);
                }
            };

            let result = match &mut port.transport {
                None => continue,
                Some(Transport::Udp(udp)) => udp.receive(
                    per_port_limit,
                    &|to| LinkSet::for_destination(lines, to),
                    &mut self.buffer,
                    &mut skip_looped,
                ),
                Some(Transport::Serial(serial)) => serial.receive(now, links, on_packet),
                Some(Transport::Disk(disk)) => disk.receive(now, links, per_port_limit, on_packet),
            };

            match result {
                Ok(is_full) => has_more |= is_full,
                Err(PortFailure::Transient(error)) => port.report_all_lines(Some(&error), changes),
                Err(PortFailure::Closed(error)) => port.close(now, &error, changes),
            }
        }

        self.next_port = self.next_port.wrapping_add(1);
        has_more
    }

    /// Returns true if any packet can be received: at least one port is open and, if it is a disk, responding.
    ///
    /// A port does not count while it lacks the addresses of all peers. They may be unable to resolve this node's name too.
    pub(crate) fn can_receive(&self) -> bool {
        let lacks_peers = |port: &Port| {
            port.lines.iter().any(|line| line.config.is_unresolved())
                && port.lines.iter().all(|line| line.config.is_unresolved() || line.is_to_self)
        };
        self.ports.iter().filter(|port| !lacks_peers(port)).any(|port| match &port.transport {
            Some(Transport::Disk(disk)) => disk.error(clock::now()).is_none(),
            open => open.is_some(),
        })
    }

    /// Returns the descriptors to poll for packets, each with the unique id of its opening.
    pub(crate) fn sockets(&self) -> impl Iterator<Item = (u64, BorrowedFd<'_>)> {
        self.ports.iter().filter_map(|port| {
            let socket = match port.transport.as_ref()? {
                Transport::Udp(udp) => udp.socket(),
                Transport::Serial(serial) => serial.device(),
                Transport::Disk(disk) => disk.socket(),
            };
            Some((port.open_id, socket))
        })
    }

    /// Marks ports as readable. `sockets` has one bit for each entry of [`HeartbeatPorts::sockets`].
    pub(crate) fn set_readable(&mut self, sockets: u64) {
        for (number, port) in self.ports.iter_mut().filter(|port| port.transport.is_some()).enumerate() {
            port.readable |= (sockets >> number) & 1 == 1;
        }
    }

    /// Returns the number of links, which is the number of heartbeat lines in ha.cf.
    pub(crate) fn link_count(&self) -> usize {
        self.ports.iter().map(|port| port.lines.len()).sum()
    }

    /// Returns the time at which a port must be reopened or a serial line can take more data.
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        let due = |port: &Port| match &port.transport {
            None => Some(port.retry_at),
            Some(Transport::Serial(serial)) => serial.next_deadline(),
            Some(Transport::Udp(_) | Transport::Disk(_)) => None,
        };
        self.ports.iter().filter_map(due).min()
    }
}

/// A port that has been opened alongside the running ones, for the lines of a new configuration.
pub(crate) struct PreparedPort(Port);

/// Opens the ports that `new` needs and `old` does not have. A port whose device does not exist yet is skipped, and
/// opened when the device appears.
///
/// # Errors
/// Fails with a message for the operator if a port cannot be opened.
pub(crate) fn prepare_ports(old: &[HeartbeatPath], new: &[HeartbeatPath]) -> anyhow::Result<Vec<PreparedPort>> {
    let mut ready = Vec::new();
    let HeartbeatPorts { ports, disk_settings, .. } = HeartbeatPorts::new(new);
    // A disk is opened later by its own thread, so it cannot fail here.
    for mut port in ports.into_iter().filter(|port| !matches!(port.lines[0].config, HeartbeatPath::Disk { .. })) {
        if port.device_exists() && old.iter().all(|path| port_key(path) != port.key()) {
            port.open_now(&disk_settings)?;
            port.lines.iter_mut().for_each(|line| line.error = None);
            ready.push(PreparedPort(port));
        }
    }
    Ok(ready)
}

impl Port {
    fn links(&self) -> LinkSet {
        LinkSet::for_destination(&self.lines, None)
    }

    fn key(&self) -> (&str, u16, bool) {
        port_key(&self.lines[0].config)
    }

    fn device_exists(&self) -> bool {
        match &self.lines[0].config {
            HeartbeatPath::Serial { device, .. } | HeartbeatPath::Disk { device } => {
                std::path::Path::new(device).exists()
            }
            path => nix::net::if_::if_nametoindex(port_key(path).0).is_ok(),
        }
    }

    /// Returns true if the port's interface exists, but the node has no address for it yet.
    fn lacks_address(&self) -> bool {
        let destination = match &self.lines[0].config {
            HeartbeatPath::Ucast { peer, .. } => *peer,
            HeartbeatPath::Bcast { .. } | HeartbeatPath::Mcast { .. } => std::net::Ipv4Addr::BROADCAST.into(),
            HeartbeatPath::Mcast6 { group, .. } => (*group).into(),
            HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => return false,
        };
        nix::net::if_::if_nametoindex(self.key().0)
            .is_ok_and(|index| hearth_net::lacks_source(index, destination).unwrap_or(false))
    }

    fn paths(&self) -> Vec<&HeartbeatPath> {
        self.lines.iter().map(|line| &line.config).collect()
    }

    /// Adapts the open transport of another port with the same key to this port's lines.
    fn adapt_transport(&self, transport: &mut Transport, old_port: &Port) -> std::io::Result<()> {
        match (transport, &self.lines[0].config) {
            (Transport::Serial(serial), HeartbeatPath::Serial { baud, .. }) => serial.set_baud(*baud),
            (Transport::Udp(udp), _) => udp.update_paths(&old_port.paths(), &self.paths()),
            (Transport::Serial(_) | Transport::Disk(_), _) => Ok(()),
        }
    }

    fn open_now(&mut self, disk_settings: &DiskSettings) -> anyhow::Result<()> {
        let paths = self.paths();
        self.transport = Some(match paths[0] {
            HeartbeatPath::Serial { device, baud } => Transport::Serial(Box::new(SerialLine::open(device, *baud)?)),
            HeartbeatPath::Disk { device } => {
                Transport::Disk(DiskLink::open(device, &disk_settings.name, disk_settings.keepalive)?)
            }
            _ => Transport::Udp(UdpPort::open(&paths)?),
        });
        self.open_id = NEXT_OPEN_ID.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn close(&mut self, now: Timestamp, error: &str, changes: &mut Vec<LinkChange>) {
        self.transport = None;
        self.retry_at = now + REOPEN_INTERVAL;
        self.report_all_lines(Some(error), changes);
    }

    fn report_all_lines(&mut self, error: Option<&str>, changes: &mut Vec<LinkChange>) {
        self.lines.iter_mut().for_each(|line| line.report_state(error, changes));
    }
}

impl PathEntry {
    fn report_state(&mut self, error: Option<&str>, changes: &mut Vec<LinkChange>) {
        if self.error.as_deref() != error {
            self.error = error.map(str::to_owned);
            changes.push((self.link, self.error.clone()));
        }
    }
}

/// The failure of an open port.
pub(crate) enum PortFailure {
    /// The port stays open.
    Transient(String),
    /// The port must be reopened.
    Closed(String),
}

/// Returns all addresses of this node. If they cannot be read, the set is empty, so that no ucast line is skipped as
/// pointing to this node.
fn local_addresses() -> BTreeSet<IpAddr> {
    hearth_net::Address::read_all().into_iter().flatten().map(|address| address.ip).collect()
}

/// Returns the key that lines must share to use the same port: the interface or device, the UDP port, and whether it is
/// IPv6.
fn port_key(path: &HeartbeatPath) -> (&str, u16, bool) {
    match path {
        HeartbeatPath::Ucast { interface, peer, port } => (interface, *port, peer.is_ipv6()),
        HeartbeatPath::Bcast { interface, port } | HeartbeatPath::Mcast { interface, port, .. } => {
            (interface, *port, false)
        }
        HeartbeatPath::Mcast6 { interface, port, .. } => (interface, *port, true),
        HeartbeatPath::Serial { device, .. } | HeartbeatPath::Disk { device } => (device, 0, false),
    }
}

#[cfg(test)]
mod tests;
