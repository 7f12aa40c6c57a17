//! Start, stop, probe and monitor of an address over netlink, with a kernel lifetime (R-LEASE-11).

mod adoption;
mod ownership;
mod precedence;
mod renewal;
mod virtual_mac;

pub use adoption::HeartbeatPath;
pub use ownership::{LONGEST_UNMARKED, is_a_daemons};

use super::held::{Held, HeldAddress};
use super::link::{Address, Link, MADE_BY, Snapshot};
use super::mirror::Mirror;
use super::netlink::{ACK, Builder, CREATE, Netlink, REPLACE, REQUEST};
use super::onlink::{self, MADE_BY_US};
use super::relay::Handover;
use super::rules::octets;
use crate::{ScopedIp, sysctl};
use hearth_types::{AddressSpec, OpAction, OpOutcome, OpRequest, ResourceKind, Timestamp};
use nix::sys::socket::SockProtocol;
use nix::time::{ClockId, clock_gettime};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The kernel's limit for a label, its closing zero included.
const LABEL: usize = 16;
/// The native agent of IPaddr, IPaddr2 and IPv6addr. All calls take microseconds; any thread may make them.
#[derive(Debug)]
pub struct AddressAgent {
    netlink: Netlink,
    /// Renews, and nothing else: what it does is no news to [`super::Watch`].
    renewals: Netlink,
    held: Held,
    /// Looked for when they were to be renewed, and not found: they come by a start, if at all.
    absent: Mutex<BTreeSet<ScopedIp>>,
    /// Addresses that hearthd has added and not removed yet, for kernels that store no protocol number.
    added: Mutex<BTreeSet<ScopedIp>>,
    /// Addresses that something else added and hearthd has taken over.
    adopted: Mutex<BTreeMap<ScopedIp, adoption::Adopted>>,
    lists: Arc<Mirror>,
    pub(super) handover: Handover,
    /// What was renewed last.
    renewed: Mutex<Option<renewal::Queue>>,
    virtual_macs: Mutex<virtual_mac::VirtualMacs>,
}

impl AddressAgent {
    /// Opens its sockets.
    pub fn new() -> io::Result<AddressAgent> {
        let netlink = Netlink::open(SockProtocol::NetlinkRoute, 0)?;
        let renewals = Netlink::open(SockProtocol::NetlinkRoute, 0)?;
        let held = Held::changed_by(netlink.port(), renewals.port());
        let lists = Arc::new(Mirror::without(renewals.port())?);
        let (absent, added, adopted, handover, renewed, virtual_macs) = Default::default();
        Ok(AddressAgent { netlink, renewals, held, absent, added, adopted, lists, handover, renewed, virtual_macs })
    }

    /// The kernel's lists, as this agent sees them.
    pub fn lists(&self) -> Arc<Mirror> {
        self.lists.clone()
    }

    /// What it did, for [`super::Watch::start`].
    pub fn held(&self) -> Held {
        self.held.clone()
    }

    /// Runs one operation on an address resource; any other resource is refused.
    pub fn run(&self, request: &OpRequest) -> OpOutcome {
        let ResourceKind::Address(spec) = &request.resource.kind else {
            return failed(format!("{} is not an address", request.resource.id));
        };
        let result = match request.action {
            OpAction::Probe | OpAction::Monitor => {
                self.now(spec.ip).and_then(|lists| self.look(request.action, spec, home(&lists, spec), &lists))
            }
            OpAction::Start => self.start(spec, request.lifetime, request.not_after).map(|()| true),
            OpAction::Stop => self.withdraw(spec).map(|_| true),
            _ => Ok(true),
        };
        outcome(result)
    }

    /// The answers to probes and monitors, in their order, by one look at the kernel's lists: hundreds cost little more than
    /// one.
    pub fn look_at(&self, requests: &[&OpRequest]) -> Vec<OpOutcome> {
        // One of IPv6, if there is any, is asked for in another way.
        let ips = requests.iter().filter_map(|request| Some(request.resource.address()?.ip));
        let lists = match self.now(ips.max_by_key(IpAddr::is_ipv6).unwrap_or(Ipv4Addr::UNSPECIFIED.into())) {
            Ok(lists) => lists,
            Err(error) => return vec![failed(error); requests.len()],
        };
        let networks = lists.networks();
        let answer = |request: &&OpRequest| match request.resource.address() {
            Some(spec) => outcome(self.look(request.action, spec, home(&networks, spec), &lists)),
            None => failed(format!("{} is not an address", request.resource.id)),
        };
        requests.iter().map(answer).collect()
    }

    fn now(&self, ip: IpAddr) -> Result<Arc<Snapshot>, String> {
        self.lists.look(ip).map_err(unreadable)
    }

    /// A probe asks whether it is here at all, a monitor whether it is as it should be: on the interface `home`.
    fn look(
        &self,
        action: OpAction,
        spec: &AddressSpec,
        home: Option<u32>,
        snapshot: &Snapshot,
    ) -> Result<bool, String> {
        match action {
            OpAction::Monitor => self.monitor(spec, home, snapshot),
            _ => Ok(snapshot.holders(spec).any(|(address, _)| self.is_ours(address))),
        }
    }

    /// Adds the prefix route that the kernel omitted, unless the route of a local address on the same interface covers the
    /// network.
    fn reach_neighbours(&self, ip: IpAddr, held: &HeldAddress) -> Result<(), String> {
        let source = held.overlapping.filter(|(_, prefix)| ip.is_ipv4() && *prefix > held.prefix).map(|(own, _)| own);
        let is_host = held.prefix == if ip.is_ipv4() { 32 } else { 128 };
        if is_host || (ip.is_ipv4() && source.is_none() && !held.is_on_virtual_mac) {
            return Ok(());
        }
        // A longer prefix than the parent's would win despite its metric.
        let prefix = held.overlapping.map_or(held.prefix, |(_, own)| own.min(held.prefix));
        onlink::add(&self.netlink, &Address::new(held.index, ip, prefix), source)
            .map_err(|error| format!("cannot add a route to the network of {ip}/{}: {error}", held.prefix))
    }

    /// Returns true if this node holds an address that clients reach by an announced route, such as one on loopback.
    pub fn holds_routed(&self) -> bool {
        self.held.lock().values().any(|held| held.is_routed)
    }

    fn monitor(&self, spec: &AddressSpec, home: Option<u32>, snapshot: &Snapshot) -> Result<bool, String> {
        let holders = || snapshot.holders(spec).filter(|(address, _)| self.is_ours(address));
        let Some((address, link)) = holders().find(|(address, _)| home.is_none_or(|home| home == address.index)) else {
            return match holders().next() {
                Some((_, link)) => Err(format!("{} is on the wrong interface, {}", spec.ip, link.name)),
                None => Ok(false),
            };
        };
        if !link.is_up() {
            return Err(format!("{} is on {}, which is down", spec.ip, link.name));
        }
        if address.flags & libc::IFA_F_DADFAILED != 0 {
            return Err(format!("another host on the network of {} has {} (duplicate address)", link.name, spec.ip));
        }
        Ok(true)
    }

    /// Puts the address onto its interface (`lifetime` in whole seconds, rounded up; none: for ever), or takes over one
    /// that is there. Not after `not_after`.
    pub fn start(
        &self,
        spec: &AddressSpec,
        lifetime: Option<Duration>,
        not_after: Option<Timestamp>,
    ) -> Result<(), String> {
        self.handover.take_back(spec.ip);
        self.restore_interface(spec)?;
        let snapshot = self.now(spec.ip)?;
        if let Some((address, holder)) = self.find_foreign(spec, &snapshot) {
            let (ip, prefix, name) = (spec.ip, address.prefix, &holder.name);
            return Err(format!(
                "{ip} is already configured on {name}, but not by hearthd, so it is left alone. Remove it from \
                 haresources, or, if nothing else needs it, run `ip addr del {ip}/{prefix} dev {name}`"
            ));
        }
        let (link, prefix) = snapshot.home(spec)?;
        if !link.is_up() {
            return Err(format!(
                "{} is down, so {} cannot be served; run: ip link set {} up",
                link.name, spec.ip, link.name
            ));
        }
        let present = |address: &Address| {
            address.index == link.index && spec.prefix.is_none_or(|prefix| prefix == address.prefix)
        };
        for (address, holder) in snapshot.holders(spec).filter(|(it, _)| !present(it) && self.is_ours(it)) {
            // Here on the wrong interface or with another prefix: it would answer from there too.
            promote_secondaries(holder, spec.ip)?;
            self.delete(address)
                .map_err(|error| format!("{} cannot be moved off {}: {error}", spec.ip, holder.name))?;
        }
        promote_secondaries(link, spec.ip)?;
        let kept = snapshot.holders(spec).map(|(address, _)| address).find(|address| present(address));
        let prefix = kept.map_or(prefix, |address| address.prefix);
        let held = self.describe(spec, link, prefix, &snapshot)?;
        let mut all = self.held.change();
        not_too_late(spec.ip, not_after)?;
        let before = Instant::now();
        self.added().insert(spec.into());
        set(&self.netlink, spec.ip, &held, lifetime)
            .map_err(|error| format!("the kernel refused {}/{} on {}: {error}", spec.ip, held.prefix, link.name))?;
        self.reach_neighbours(spec.ip, &held)?;
        all.insert(spec.into(), HeldAddress { valid_until: lifetime.map(|span| before + whole_seconds(span)), ..held });
        Ok(())
    }

    /// Returns the entry for an address that is on `link` or about to be added there.
    fn describe(
        &self,
        spec: &AddressSpec,
        link: &Link,
        prefix: u8,
        snapshot: &Snapshot,
    ) -> Result<HeldAddress, String> {
        let parent = self.parent_of(link, snapshot);
        Ok(HeldAddress {
            label: label(spec, link)?,
            broadcast: broadcast(spec, prefix),
            overlapping: self.overlapping(snapshot, &Address::new(link.index, spec.ip, prefix), parent),
            is_on_virtual_mac: parent.is_some(),
            ..HeldAddress::new(link, prefix)
        })
    }

    /// Returns true if this daemon holds the address and it is on its interface.
    pub fn is_serving(&self, spec: &AddressSpec) -> bool {
        self.held.lock().get(&spec.into()).is_some_and(|held| !held.lost)
    }

    /// Takes the address away from every interface; says whether it was here.
    pub fn withdraw(&self, ip: impl Into<ScopedIp>) -> Result<bool, String> {
        let ip = ip.into();
        let lists = self.now(ip.ip)?;
        self.withdraw_by(ip, &lists)
    }

    /// The same with many; what went wrong, for people.
    pub fn withdraw_all(&self, ips: &[ScopedIp]) -> Vec<String> {
        match Snapshot::read() {
            Ok(snapshot) => ips.iter().filter_map(|ip| self.withdraw_by(*ip, &snapshot).err()).collect(),
            Err(error) => vec![unreadable(error)],
        }
    }

    fn withdraw_by(&self, ip: ScopedIp, snapshot: &Snapshot) -> Result<bool, String> {
        let ours: Vec<_> = snapshot.holders(ip).filter(|(address, _)| self.is_ours(address)).collect();
        self.held.change().remove(&ip);
        let mut was_here = false;
        for (address, link) in ours {
            was_here = true;
            promote_secondaries(link, ip.ip)?;
            self.delete(address).map_err(|error| format!("{ip} cannot be removed from {}: {error}", link.name))?;
        }
        self.added().remove(&ip);
        self.adopted().remove(&ip);
        Ok(was_here)
    }

    fn delete(&self, address: &Address) -> io::Result<()> {
        if (address.ip.is_ipv6() || address.flags & libc::IFA_F_NOPREFIXROUTE != 0)
            && !self.held.lock().iter().any(|(other, held)| shares_route(address, other.ip, held))
        {
            onlink::remove(&self.netlink, address)?;
        }
        match request(&self.netlink, libc::RTM_DELADDR, 0, address.ip, address.prefix, address.index, |_| {}) {
            Err(error) if matches!(error.raw_os_error(), Some(libc::EADDRNOTAVAIL | libc::ENODEV)) => Ok(()),
            other => other,
        }
    }
}

/// The interface on which it belongs, if it belongs anywhere here.
fn home(lists: &Snapshot, spec: &AddressSpec) -> Option<u32> {
    lists.home(spec).ok().map(|(link, _)| link.index)
}

/// Whether another address that is held reaches its neighbours by the same route.
fn shares_route(address: &Address, other: IpAddr, held: &HeldAddress) -> bool {
    other != address.ip
        && (held.index, held.prefix) == (address.index, address.prefix)
        && super::link::contains(address, other)
}

fn set(netlink: &Netlink, ip: IpAddr, held: &HeldAddress, lifetime: Option<Duration>) -> io::Result<()> {
    let seconds = lifetime.map_or(u32::MAX, |span| whole_seconds(span).as_secs().min(u64::from(u32::MAX - 1)) as u32);
    // An IPv6 address without a preferred lifetime answers as usual, but the kernel does not choose it as a source.
    let preferred = if ip.is_ipv6() { 0 } else { seconds };
    let cache: Vec<u8> = [preferred, seconds, 0, 0].iter().flat_map(|value| value.to_ne_bytes()).collect();
    request(netlink, libc::RTM_NEWADDR, CREATE | REPLACE, ip, held.prefix, held.index, |message| {
        message.attribute(libc::IFA_CACHEINFO, &cache);
        if ip.is_ipv6() {
            // R-TAKE-6 has asked the wire already; waiting for the kernel's own question costs a second.
            let flags = libc::IFA_F_NODAD | libc::IFA_F_NOPREFIXROUTE;
            message.attribute(libc::IFA_FLAGS, &flags.to_ne_bytes());
        } else if held.overlapping.is_some() || held.is_on_virtual_mac {
            message.attribute(libc::IFA_FLAGS, &libc::IFA_F_NOPREFIXROUTE.to_ne_bytes());
        }
        message.attribute(MADE_BY, &[MADE_BY_US]);
        if let Some(broadcast) = held.broadcast {
            message.attribute(libc::IFA_BROADCAST, &broadcast.octets());
        }
        if let Some(label) = &held.label {
            message.text(libc::IFA_LABEL, label);
        }
    })
}

fn request(
    netlink: &Netlink,
    kind: u16,
    flags: u16,
    ip: IpAddr,
    prefix: u8,
    index: u32,
    body: impl FnOnce(&mut Builder),
) -> io::Result<()> {
    let family = if ip.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let mut header = vec![family as u8, prefix, 0, 0];
    header.extend_from_slice(&index.to_ne_bytes());
    let sequence = netlink.sequence();
    let mut builder = Builder::default();
    builder.message(kind, REQUEST | ACK | flags, sequence, &header, |message| {
        message.attribute(libc::IFA_LOCAL, &octets(ip));
        message.attribute(libc::IFA_ADDRESS, &octets(ip));
        body(message);
    });
    netlink.commit(builder.bytes(), sequence, sequence).map_err(|refusal| refusal.error)
}

fn outcome(result: Result<bool, String>) -> OpOutcome {
    match result {
        Ok(true) => OpOutcome::Ok,
        Ok(false) => OpOutcome::NotRunning,
        Err(message) => failed(message),
    }
}

fn failed(message: String) -> OpOutcome {
    OpOutcome::Failed { code: None, message }
}

fn unreadable(error: io::Error) -> String {
    format!("the kernel's list of addresses cannot be read: {error}")
}

fn whole_seconds(span: Duration) -> Duration {
    Duration::from_secs((span.as_secs() + u64::from(span.subsec_nanos() > 0)).max(1))
}

/// The right to start is judged at the last moment (R-LEASE-5).
fn not_too_late(ip: IpAddr, not_after: Option<Timestamp>) -> Result<(), String> {
    let Some(limit) = not_after else { return Ok(()) };
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME).map_err(|error| format!("the clock cannot be read: {error}"))?;
    let now = Timestamp(now.tv_sec() as u64 * 1_000_000_000 + now.tv_nsec() as u64);
    if now >= limit {
        return Err(format!(
            "the lease for {ip} expired {} ms ago, so nothing was changed",
            now.since(limit).as_millis()
        ));
    }
    Ok(())
}

/// Without it an expiring or removed first address takes the others of its network with it (R-LEASE-11).
fn promote_secondaries(link: &Link, ip: IpAddr) -> Result<(), String> {
    if ip.is_ipv6() {
        return Ok(());
    }
    sysctl::raise("ipv4", &link.name, "promote_secondaries", 1)
        .map_err(|error| format!("{error}: other addresses of {} would vanish with {ip}", link.name))
}

fn label(spec: &AddressSpec, link: &Link) -> Result<Option<String>, String> {
    let Some(label) = spec.label.as_ref().filter(|_| spec.ip.is_ipv4()) else { return Ok(None) };
    let label = format!("{}:{label}", link.name);
    if label.len() >= LABEL {
        return Err(format!("the label {label} exceeds the kernel's limit of {} characters", LABEL - 1));
    }
    Ok(Some(label))
}

/// As IPaddr2 does: the last address of the network, unless the configuration names one.
fn broadcast(spec: &AddressSpec, prefix: u8) -> Option<Ipv4Addr> {
    match (spec.ip, spec.broadcast) {
        (IpAddr::V4(_), Some(IpAddr::V4(broadcast))) => Some(broadcast),
        (IpAddr::V4(ip), _) if (1..=30).contains(&prefix) => {
            Some(Ipv4Addr::from_bits(ip.to_bits() | (u32::MAX >> prefix)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(ip: &str, broadcast: Option<&str>) -> AddressSpec {
        AddressSpec {
            ip: ip.parse().unwrap(),
            prefix: None,
            interface: None,
            label: None,
            broadcast: broadcast.map(|ip| ip.parse().unwrap()),
        }
    }

    #[test]
    fn broadcast_is_derived_unless_given() {
        let of = |spec: &AddressSpec, prefix| broadcast(spec, prefix).map(|ip| ip.to_string());
        assert_eq!(of(&spec("10.1.2.50", None), 24).as_deref(), Some("10.1.2.255"));
        assert_eq!(of(&spec("10.1.2.50", Some("10.1.2.240")), 24).as_deref(), Some("10.1.2.240"));
        assert_eq!(of(&spec("10.1.2.50", None), 32), None);
        assert_eq!(of(&spec("fd00::50", None), 64), None);
    }

    #[test]
    fn lifetimes_are_whole_seconds_and_at_least_one() {
        assert_eq!(whole_seconds(Duration::from_millis(10)).as_secs(), 1);
        assert_eq!(whole_seconds(Duration::from_secs(2)).as_secs(), 2);
        assert_eq!(whole_seconds(Duration::from_millis(2001)).as_secs(), 3);
    }
}
