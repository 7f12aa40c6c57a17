//! Heartbeat media: every line of ha.cf becomes a link; each port is independent and never blocks (R-WIRE-7).
//!
//! All lines of one interface, UDP port and address family share one socket: two wildcard sockets would take unicast
//! packets from each other. Which of its lines a packet belongs to is told by the address that it was sent to, and among
//! lines that this does not tell apart by its authenticated header. The sender's number alone would not do: its file may
//! have the lines in another order, or was reloaded earlier or later than ours.

mod arrival;
mod disk;
mod serial;
mod udp;

use crate::clock;
pub(crate) use arrival::{Arrival, Links, Source};
use disk::Board;
use hearth_config::Medium;
use hearth_types::{LinkId, NodeName, Timestamp};
use serial::Line;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use udp::{Room, Udp};

/// A port that could not be opened is tried again after this, and at once when interfaces change.
const RETRY: Duration = Duration::from_secs(1);

/// How often a port was opened.
static OPENINGS: AtomicU64 = AtomicU64::new(1);

/// What became of a link.
pub(crate) type Change = (LinkId, Option<String>);

enum Wire {
    Udp(Udp),
    Line(Box<Line>),
    Disk(Board),
}

/// What is needed besides a line to use a shared disk: whose slot is ours, and how often a heartbeat is due.
#[derive(Clone)]
struct Own {
    name: NodeName,
    keepalive: Duration,
}

/// One line of ha.cf.
struct Lane {
    link: LinkId,
    /// The first line of its path: packets of all of them are numbered so.
    path: LinkId,
    medium: Medium,
    /// A ucast line that names an address of this machine carries nothing, so that the file is equal on all nodes.
    leads_here: bool,
    /// The last packet, where the kernel hands us a copy of it: known without looking into it. (A filter in the kernel
    /// would count each as an error of UDP.)
    looped: Option<Vec<u8>>,
    /// As reported last.
    trouble: Option<String>,
}

struct Port {
    lanes: Vec<Lane>,
    open: Option<Wire>,
    /// Which opening that is, of all that there were.
    opening: u64,
    /// Whether there may be something to read.
    readable: bool,
    retry_at: Timestamp,
}

/// All ports.
pub(crate) struct Media {
    ports: Vec<Port>,
    beats: Own,
    /// Where `receive` goes on, so that one flooded port does not starve the next.
    turn: usize,
    room: Room,
}

impl Media {
    /// Ports for these lines, none open yet.
    pub(crate) fn new(media: &[Medium]) -> Media {
        let mut ports: Vec<Port> = Vec::new();
        for (number, medium) in media.iter().enumerate() {
            // Not open and not said: whatever comes first is news.
            let trouble = Some(String::new());
            let looped = matches!(medium, Medium::Bcast { .. } | Medium::Mcast { .. } | Medium::Mcast6 { .. });
            let looped = looped.then(Vec::new);
            let path = LinkId(hearth_config::path(media, number).unwrap_or(number) as u8);
            let link = LinkId(number as u8);
            let lane = Lane { link, path, medium: medium.clone(), leads_here: false, looped, trouble };
            match ports.iter_mut().find(|port| port.key() == key(medium)) {
                Some(port) => port.lanes.push(lane),
                None => ports.push(Port {
                    lanes: vec![lane],
                    open: None,
                    opening: 0,
                    readable: false,
                    retry_at: Timestamp::ZERO,
                }),
            }
        }
        let beats = Own { name: NodeName::new(""), keepalive: Duration::ZERO };
        let mut media = Media { ports, beats, turn: 0, room: Room::default() };
        media.find_own_lines();
        media
    }

    fn find_own_lines(&mut self) {
        let own = own_addresses();
        for lane in self.ports.iter_mut().flat_map(|port| &mut port.lanes) {
            lane.leads_here = matches!(&lane.medium, Medium::Ucast { peer, .. } if own.contains(peer));
        }
    }

    /// Whose slot on a shared disk is ours, and how often a heartbeat is due.
    pub(crate) fn follow(&mut self, name: NodeName, keepalive: Duration) {
        self.beats = Own { name, keepalive };
        for port in &self.ports {
            if let Some(Wire::Disk(board)) = &port.open {
                board.set_keepalive(self.beats.keepalive);
            }
        }
    }

    /// Other lines. A port that still has one stays open, and nothing that came in on it is lost; one that has none is
    /// closed, and a new one is opened by the next [`Media::mend`] unless it is among the `ready` ones.
    pub(crate) fn change(&mut self, media: &[Medium], ready: Vec<Ready>) {
        let beats = self.beats.clone();
        let mut old = std::mem::replace(self, Media { beats, ..Media::new(media) }).ports;
        old.extend(ready.into_iter().map(|ready| ready.0));
        for port in &mut self.ports {
            let Some(known) = old.iter_mut().find(|known| known.key() == port.key()) else { continue };
            // What does not take the change is opened anew.
            port.open = known.open.take().and_then(|mut wire| port.tune(&mut wire, known).is_ok().then_some(wire));
            // The poller identifies a socket by this number, which `Media::new` has reset.
            (port.opening, port.retry_at) = (OPENINGS.fetch_add(1, Ordering::Relaxed), known.retry_at);
            for lane in &mut port.lanes {
                let before = known.lanes.iter_mut().find(|before| before.medium == lane.medium);
                // A line that is new to an open port has no trouble yet.
                let of_port = lane.trouble.take().filter(|_| port.open.is_none());
                lane.trouble = before.map_or(of_port, |before| before.trouble.take());
            }
        }
    }

    /// Opens what is due; `interfaces_changed`: also looks whether open ports still sit on the right interface.
    pub(crate) fn mend(&mut self, now: Timestamp, interfaces_changed: bool) -> Vec<Change> {
        let mut changes = Vec::new();
        if interfaces_changed {
            self.find_own_lines();
        }
        for port in &mut self.ports {
            if interfaces_changed
                && let Some(Wire::Udp(udp)) = &port.open
                && !udp.is_current()
            {
                port.open = None;
            }
            if port.open.is_none() && (interfaces_changed || now >= port.retry_at) {
                let opened = port.open_now(&self.beats);
                let trouble = opened.err();
                port.retry_at = now + RETRY;
                port.report_all(trouble.as_deref(), &mut changes);
            }
        }
        changes
    }

    /// Sends on a link. On slow lines what has no topic, a heartbeat, overtakes the rest, and a packet takes the place of
    /// one of its topic that still waits. A closed port drops silently: it was reported.
    pub(crate) fn send(
        &mut self,
        now: Timestamp,
        link: LinkId,
        packet: &[u8],
        topic: Option<u64>,
        changes: &mut Vec<Change>,
    ) {
        let found = self.ports.iter_mut().find_map(|port| {
            let lane = port.lanes.iter().position(|lane| lane.link == link)?;
            Some((port, lane))
        });
        let Some((port, lane)) = found else { return };
        if port.lanes[lane].leads_here {
            // A send may have failed while this node lacked the address. Nothing else would clear that error.
            if port.open.is_some() {
                port.lanes[lane].report(None, changes);
            }
            return;
        }
        let result = match &mut port.open {
            None => return,
            Some(Wire::Udp(udp)) => udp.send(&port.lanes[lane].medium, packet),
            Some(Wire::Line(line)) => line.send(now, packet, topic),
            Some(Wire::Disk(board)) => board.send(now, packet, topic),
        };
        if let Some(looped) = &mut port.lanes[lane].looped {
            looped.clear();
            looped.extend_from_slice(packet);
            port.readable = true;
        }
        match result {
            // What one line cannot send says nothing about another one of the same port.
            Ok(()) => port.lanes[lane].report(None, changes),
            Err(Failure::Passing(trouble)) => port.lanes[lane].report(Some(&trouble), changes),
            Err(Failure::Closed(trouble)) => port.close(now, &trouble, changes),
        }
    }

    /// Returns the links that are neither a serial line nor a disk.
    pub(crate) fn network_links(&self) -> Vec<LinkId> {
        let ports = self.ports.iter().filter(|port| matches!(port.open, Some(Wire::Udp(_))));
        ports.flat_map(|port| &port.lanes).map(|lane| lane.link).collect()
    }

    /// The number that packets on that line carry.
    pub(crate) fn path_of(&self, link: LinkId) -> LinkId {
        let mut lanes = self.ports.iter().flat_map(|port| &port.lanes);
        lanes.find(|lane| lane.link == link).map_or(link, |lane| lane.path)
    }

    /// Goes on writing what waits for slow lines.
    pub(crate) fn pump(&mut self, now: Timestamp, changes: &mut Vec<Change>) {
        for port in &mut self.ports {
            if let Some(Wire::Line(line)) = &mut port.open
                && let Err(Failure::Closed(trouble)) = line.pump(now)
            {
                port.close(now, &trouble, changes);
            }
        }
    }

    /// Hands at most `limit` packets to `take`; says whether more may wait.
    pub(crate) fn receive(
        &mut self,
        now: Timestamp,
        limit: usize,
        changes: &mut Vec<Change>,
        take: &mut dyn FnMut(Arrival<'_>),
    ) -> bool {
        let count = self.ports.len();
        let share = (limit / count.max(1)).max(1);
        let mut more = false;
        for offset in 0..count {
            let port = &mut self.ports[(self.turn + offset) % count];
            if !std::mem::take(&mut port.readable) {
                continue;
            }
            let links = port.links();
            let lanes = &port.lanes;
            let mut take_foreign = |arrival: Arrival<'_>| {
                if !lanes.iter().any(|lane| lane.looped.as_deref() == Some(arrival.bytes)) {
                    take(arrival);
                }
            };
            let result = match &mut port.open {
                None => continue,
                Some(Wire::Udp(udp)) => {
                    udp.receive(share, &|to| Links::carrying(lanes, to), &mut self.room, &mut take_foreign)
                }
                Some(Wire::Line(line)) => line.receive(now, links, take),
                Some(Wire::Disk(board)) => board.receive(now, links, share, take),
            };
            match result {
                Ok(full) => more |= full,
                Err(Failure::Passing(trouble)) => port.report_all(Some(&trouble), changes),
                Err(Failure::Closed(trouble)) => port.close(now, &trouble, changes),
            }
        }
        self.turn = self.turn.wrapping_add(1);
        more
    }

    /// Whether anything can come in: some port is open, and a disk answers.
    pub(crate) fn listens(&self) -> bool {
        self.ports.iter().any(|port| match &port.open {
            Some(Wire::Disk(board)) => board.trouble(clock::now()).is_none(),
            open => open.is_some(),
        })
    }

    /// What to wait on for packets, each with a number that no other opening has.
    pub(crate) fn sockets(&self) -> impl Iterator<Item = (u64, BorrowedFd<'_>)> {
        self.ports.iter().filter_map(|port| Some((port.opening, port.open.as_ref()?))).map(|(opening, wire)| {
            let socket = match wire {
                Wire::Udp(udp) => udp.socket(),
                Wire::Line(line) => line.device(),
                Wire::Disk(board) => board.socket(),
            };
            (opening, socket)
        })
    }

    /// Those of [`Media::sockets`] have something to read, a bit each.
    pub(crate) fn set_readable(&mut self, sockets: u64) {
        for (number, port) in self.ports.iter_mut().filter(|port| port.open.is_some()).enumerate() {
            port.readable |= sockets >> number & 1 == 1;
        }
    }

    /// How many lines there are.
    pub(crate) fn links(&self) -> usize {
        self.ports.iter().map(|port| port.lanes.len()).sum()
    }

    /// When `mend` or `pump` has something to do.
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        let due = |port: &Port| match &port.open {
            None => Some(port.retry_at),
            Some(Wire::Line(line)) => line.next_deadline(),
            Some(Wire::Udp(_) | Wire::Disk(_)) => None,
        };
        self.ports.iter().filter_map(due).min()
    }
}

/// A port that was opened beside the running ones, for lines to come.
pub(crate) struct Ready(Port);

/// Opens the ports of lines that are on none of the old ones. What is not there yet is opened when it comes.
///
/// # Errors
/// One of them cannot be opened: a line for people.
pub(crate) fn prepare(old: &[Medium], new: &[Medium]) -> Result<Vec<Ready>, String> {
    let mut ready = Vec::new();
    let Media { ports, beats, .. } = Media::new(new);
    // A disk is opened by its thread, whatever is in the way.
    for mut port in ports.into_iter().filter(|port| !matches!(port.lanes[0].medium, Medium::Disk { .. })) {
        if port.is_there() && old.iter().all(|medium| key(medium) != port.key()) {
            port.open_now(&beats)?;
            port.lanes.iter_mut().for_each(|lane| lane.trouble = None);
            ready.push(Ready(port));
        }
    }
    Ok(ready)
}

impl Port {
    fn links(&self) -> Links {
        Links::carrying(&self.lanes, None)
    }

    fn key(&self) -> (&str, u16, bool) {
        key(&self.lanes[0].medium)
    }

    fn is_there(&self) -> bool {
        match &self.lanes[0].medium {
            Medium::Serial { device, .. } | Medium::Disk { device } => std::path::Path::new(device).exists(),
            medium => nix::net::if_::if_nametoindex(key(medium).0).is_ok(),
        }
    }

    fn media(&self) -> Vec<&Medium> {
        self.lanes.iter().map(|lane| &lane.medium).collect()
    }

    /// Makes what is open for another port of this key serve this one.
    fn tune(&self, wire: &mut Wire, known: &Port) -> std::io::Result<()> {
        match (wire, &self.lanes[0].medium) {
            (Wire::Line(line), Medium::Serial { baud, .. }) => line.tune(*baud),
            (Wire::Udp(udp), _) => udp.tune(&known.media(), &self.media()),
            (Wire::Line(_) | Wire::Disk(_), _) => Ok(()),
        }
    }

    fn open_now(&mut self, beats: &Own) -> Result<(), String> {
        let media = self.media();
        self.open = Some(match media[0] {
            Medium::Serial { device, baud } => Wire::Line(Box::new(Line::open(device, *baud)?)),
            Medium::Disk { device } => Wire::Disk(Board::open(device, &beats.name, beats.keepalive)?),
            _ => Wire::Udp(Udp::open(&media)?),
        });
        self.opening = OPENINGS.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn close(&mut self, now: Timestamp, trouble: &str, changes: &mut Vec<Change>) {
        self.open = None;
        self.retry_at = now + RETRY;
        self.report_all(Some(trouble), changes);
    }

    fn report_all(&mut self, trouble: Option<&str>, changes: &mut Vec<Change>) {
        self.lanes.iter_mut().for_each(|lane| lane.report(trouble, changes));
    }
}

impl Lane {
    fn report(&mut self, trouble: Option<&str>, changes: &mut Vec<Change>) {
        if self.trouble.as_deref() != trouble {
            self.trouble = trouble.map(str::to_owned);
            changes.push((self.link, self.trouble.clone()));
        }
    }
}

/// How an open port failed.
pub(crate) enum Failure {
    /// It stays open.
    Passing(String),
    /// It must be opened anew.
    Closed(String),
}

/// Every address of this machine; none that can be read: every line carries what it is given.
pub(crate) fn own_addresses() -> BTreeSet<IpAddr> {
    let Ok(interfaces) = nix::ifaddrs::getifaddrs() else { return BTreeSet::new() };
    let address = |storage: nix::sys::socket::SockaddrStorage| {
        let v4 = storage.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
        v4.or_else(|| storage.as_sockaddr_in6().map(|it| IpAddr::V6(it.ip())))
    };
    interfaces.filter_map(|interface| interface.address).filter_map(address).collect()
}

/// What lines must have in common to share a port.
fn key(medium: &Medium) -> (&str, u16, bool) {
    match medium {
        Medium::Ucast { interface, peer, port } => (interface, *port, peer.is_ipv6()),
        Medium::Bcast { interface, port } | Medium::Mcast { interface, port, .. } => (interface, *port, false),
        Medium::Mcast6 { interface, port, .. } => (interface, *port, true),
        Medium::Serial { device, .. } | Medium::Disk { device } => (device, 0, false),
    }
}

#[cfg(test)]
mod tests;
