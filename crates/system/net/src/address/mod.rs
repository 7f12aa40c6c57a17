//! Starts, stops, probes and monitors virtual IPs over netlink. The addresses have a kernel lifetime (R-LEASE-11).

mod adoption;
mod gate_health;
mod handover;
mod ownership;
mod precedence;
mod renewal;
mod settings;
mod virtual_mac;

pub use adoption::HeartbeatEndpoint;

use super::held::{HeldAddress, HeldAddresses};
use super::interface_cache::InterfaceCache;
use super::link::{Address, IFA_PROTO, Link, NetworkSnapshot};
use super::marker::HEARTH_PROTOCOL;
use super::netlink::{ACK, CREATE, MessageBuilder, Netlink, REPLACE, REQUEST};
use super::onlink;
use super::rules::octets;
use crate::ScopedIp;
use crate::sysctl::BorrowedSettings;
use anyhow::{Context, Result, bail};
use handover::Handover;
use hearth_types::{AddressSpec, OpAction, OpOutcome, OpRequest, ResourceKind, Timestamp};
use nix::sys::socket::SockProtocol;
use nix::time::{ClockId, clock_gettime};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The kernel's size limit for an address label, including the terminating NUL.
const MAX_LABEL_SIZE: usize = 16;
const READ_FAILED: &str = "the kernel's list of addresses cannot be read";

/// The native agent for IPaddr, IPaddr2 and IPv6addr. All calls take microseconds and may be made from any thread.
#[derive(Debug)]
pub struct AddressAgent {
    netlink: Netlink,
    /// The socket for routine renewals of lifetimes, whose events the cache ignores.
    renewal_socket: Netlink,
    held: HeldAddresses,
    /// Addresses that were due for renewal but were not found. Only a start adds them again.
    absent: Mutex<BTreeSet<ScopedIp>>,
    /// Addresses that hearthd has added and not removed yet, for kernels that store no protocol number.
    added: Mutex<BTreeSet<ScopedIp>>,
    /// Addresses that something else added and hearthd has taken over.
    adopted: Mutex<BTreeMap<ScopedIp, adoption::AdoptedAddress>>,
    cache: Arc<InterfaceCache>,
    handover: Handover,
    /// The queue of the latest renewal.
    renewal_queue: Mutex<Option<renewal::RenewalQueue>>,
    virtual_macs: Mutex<virtual_mac::VirtualMacs>,
    borrowed_settings: Mutex<BorrowedSettings>,
    gate_health: Mutex<gate_health::GateHealth>,
}

impl AddressAgent {
    /// Opens the agent's netlink sockets.
    pub fn new() -> io::Result<AddressAgent> {
        let netlink = Netlink::open(SockProtocol::NetlinkRoute, 0)?;
        let renewal_socket = Netlink::open(SockProtocol::NetlinkRoute, 0)?;
        let held = HeldAddresses::default();
        let cache = Arc::new(InterfaceCache::ignoring_port(renewal_socket.port())?);
        let (absent, added, adopted, handover, renewal_queue, virtual_macs) = Default::default();
        Ok(AddressAgent {
            netlink,
            renewal_socket,
            held,
            absent,
            added,
            adopted,
            cache,
            handover,
            renewal_queue,
            virtual_macs,
            borrowed_settings: Mutex::default(),
            gate_health: Mutex::default(),
        })
    }

    /// Returns the agent's cache of interfaces and addresses.
    pub fn interface_cache(&self) -> Arc<InterfaceCache> {
        self.cache.clone()
    }

    /// Returns the port of the netlink socket that adds and removes addresses.
    pub(crate) fn setter_port(&self) -> u32 {
        self.netlink.port()
    }

    /// Returns a handle to the addresses that the agent holds.
    pub fn held(&self) -> HeldAddresses {
        self.held.clone()
    }

    /// Runs one operation on an address resource; any other resource is refused.
    pub fn run(&self, request: &OpRequest) -> OpOutcome {
        let ResourceKind::Address(spec) = &request.resource.kind else {
            return failed_outcome(format!("{} is not an address", request.resource.id));
        };

        let result = match request.action {
            OpAction::Probe | OpAction::Monitor => self.snapshot_for(&[spec.into()]).and_then(|snapshot| {
                self.probe_or_monitor(request.action, spec, target_interface_index(&snapshot, spec), &snapshot)
            }),
            OpAction::Start => self.start(spec, request.lifetime, request.not_after).map(|()| true),
            OpAction::Stop => self.withdraw(spec).map(|_| true),
            _ => Ok(true),
        };
        to_outcome(result)
    }

    /// Runs probes and monitors against a single snapshot, so that hundreds cost little more than one. Returns the
    /// outcomes in the order of the requests.
    pub fn check_all(&self, requests: &[&OpRequest]) -> Vec<OpOutcome> {
        let ips: Vec<ScopedIp> =
            requests.iter().filter_map(|request| Some(request.resource.address()?.into())).collect();
        let snapshot = match self.snapshot_for(&ips) {
            Ok(snapshot) => snapshot,
            Err(error) => return vec![to_outcome(Err(error)); requests.len()],
        };

        let networks = snapshot.reduce_to_networks();
        let check_request = |request: &&OpRequest| match request.resource.address() {
            Some(spec) => to_outcome(self.probe_or_monitor(
                request.action,
                spec,
                target_interface_index(&networks, spec),
                &snapshot,
            )),
            None => failed_outcome(format!("{} is not an address", request.resource.id)),
        };
        requests.iter().map(check_request).collect()
    }

    /// Returns true if this node has the address, whichever program added it.
    ///
    /// # Errors
    /// The addresses cannot be listed.
    pub fn has_address(&self, spec: &AddressSpec) -> Result<bool> {
        Ok(self.snapshot_for(&[spec.into()])?.find_address(spec).next().is_some())
    }

    fn snapshot(&self) -> Result<Arc<NetworkSnapshot>> {
        self.cache.snapshot().context(READ_FAILED)
    }

    /// Returns a snapshot in which the absence of any of `ips` is certain. Two kinds of address can exist without an
    /// event: a new IPv6 address, and a held one that a routine renewal has restored.
    fn snapshot_for(&self, ips: &[ScopedIp]) -> Result<Arc<NetworkSnapshot>> {
        let snapshot = self.snapshot()?;
        let may_be_restored = |ip: &ScopedIp| {
            let index = self.held.lock().get(ip).filter(|held| !held.is_lost).map(|held| held.index);
            index.is_some_and(|index| snapshot.find_address(*ip).all(|(address, _)| address.index != index))
        };
        if ips.iter().any(may_be_restored) {
            return self.cache.reload().context(READ_FAILED);
        }

        let is_absent_ipv6 = |ip: &&ScopedIp| ip.ip.is_ipv6() && snapshot.find_address(**ip).next().is_none();
        let zone_index = |ip: &ScopedIp| {
            let mut links = snapshot.links.values();
            ip.zone.map_or(Some(0), |_| Some(links.find(|link| ip.applies_to_interface(&link.name))?.index))
        };
        let absent: Vec<_> =
            ips.iter().filter(is_absent_ipv6).filter_map(|ip| Some((ip.ip, zone_index(ip)?))).collect();
        if absent.is_empty() {
            return Ok(snapshot);
        }
        drop(snapshot);
        absent.into_iter().try_for_each(|(ip, index)| self.cache.query_ipv6_address(ip, index)).context(READ_FAILED)?;
        self.snapshot()
    }

    /// Runs a probe or a monitor. A probe checks whether the address is present at all, and a monitor whether it is
    /// working on the interface with the index `home`.
    fn probe_or_monitor(
        &self,
        action: OpAction,
        spec: &AddressSpec,
        home: Option<u32>,
        snapshot: &NetworkSnapshot,
    ) -> Result<bool> {
        match action {
            OpAction::Monitor => self.monitor(spec, home, snapshot),
            _ => Ok(snapshot.find_address(spec).any(|(address, _)| self.is_managed_address(address))),
        }
    }

    /// Adds a route to the virtual IP's network if the kernel did not add one. No route is needed if a local address on
    /// the same interface already provides a route that covers the network.
    fn add_prefix_route(&self, ip: IpAddr, held: &HeldAddress) -> Result<()> {
        let source = held
            .overlapping_local_network
            .filter(|(_, prefix)| ip.is_ipv4() && *prefix > held.prefix)
            .map(|(local_ip, _)| local_ip);
        let is_host = held.prefix == if ip.is_ipv4() { 32 } else { 128 };
        if is_host || (ip.is_ipv4() && source.is_none() && !held.is_on_virtual_mac) {
            return Ok(());
        }

        // Use the shorter of the two prefixes. A route with a longer prefix than the parent interface's would take
        // precedence despite its high metric.
        let prefix =
            held.overlapping_local_network.map_or(held.prefix, |(_, local_prefix)| local_prefix.min(held.prefix));
        onlink::add_route(&self.netlink, &Address::new(held.index, ip, prefix), source)
            .with_context(|| format!("cannot add a route to the network of {ip}/{}", held.prefix))
    }

    /// Returns true if this node holds an address that clients reach by an announced route, such as one on loopback.
    pub fn holds_routed_address(&self) -> bool {
        self.held.lock().values().any(|held| held.is_routed)
    }

    fn monitor(&self, spec: &AddressSpec, home: Option<u32>, snapshot: &NetworkSnapshot) -> Result<bool> {
        let holders = || snapshot.find_address(spec).filter(|(address, _)| self.is_managed_address(address));
        let Some((address, link)) = holders().find(|(address, _)| home.is_none_or(|home| home == address.index)) else {
            return match holders().next() {
                Some((_, link)) => bail!("{} is on the wrong interface, {}", spec.ip, link.name),
                None => Ok(false),
            };
        };

        if !link.is_up() {
            bail!("{} is on {}, which is down", spec.ip, link.name);
        }
        if address.flags & libc::IFA_F_DADFAILED != 0 {
            bail!("another host on the network of {} has {} (duplicate address)", link.name, spec.ip);
        }
        Ok(true)
    }

    /// Adds the address to its interface, or takes over an address of hearthd that is already there.
    ///
    /// `lifetime` is rounded up to whole seconds; `None` makes the address permanent. Fails without adding the address
    /// once `not_after` has passed.
    pub fn start(&self, spec: &AddressSpec, lifetime: Option<Duration>, not_after: Option<Timestamp>) -> Result<()> {
        self.require_working_gate()?;
        self.handover.reclaim(spec.ip);
        self.restore_interface(spec)?;
        let snapshot = self.snapshot_for(&[spec.into()])?;
        if let Some((address, holder)) = self.find_unmanaged_address(spec, &snapshot) {
            let (ip, prefix, name) = (spec.ip, address.prefix, &holder.name);
            bail!(
                "{ip} is already configured on {name}, but not by hearthd, so it is left alone. Remove it from \
                 haresources, or, if nothing else needs it, run `ip addr del {ip}/{prefix} dev {name}`"
            );
        }

        let (link, prefix) = snapshot.placement(spec)?;
        if !link.is_up() {
            bail!("{} is down, so {} cannot be served; run: ip link set {} up", link.name, spec.ip, link.name);
        }

        let is_in_place = |address: &Address| {
            address.index == link.index && spec.prefix.is_none_or(|prefix| prefix == address.prefix)
        };
        for (address, holder) in
            snapshot.find_address(spec).filter(|(address, _)| !is_in_place(address) && self.is_managed_address(address))
        {
            // The address is on the wrong interface or has another prefix, and would answer from there too.
            self.protect_secondaries(holder, address)?;
            self.delete_address(address).with_context(|| format!("{} cannot be moved off {}", spec.ip, holder.name))?;
        }

        let existing = snapshot.find_address(spec).map(|(address, _)| address).find(|address| is_in_place(address));
        let prefix = existing.map_or(prefix, |address| address.prefix);
        self.protect_secondaries(link, &Address::new(link.index, spec.ip, prefix))?;
        let held = self.new_held_address(spec, link, prefix, &snapshot)?;

        let mut entries = self.held.lock_for_change();
        check_deadline(spec.ip, not_after)?;
        let added_at = Instant::now();
        self.added().insert(spec.into());
        add_or_replace_address(&self.netlink, spec.ip, &held, lifetime)
            .with_context(|| format!("the kernel refused {}/{} on {}", spec.ip, held.prefix, link.name))?;
        self.add_prefix_route(spec.ip, &held)?;

        entries.insert(
            spec.into(),
            HeldAddress { valid_until: lifetime.map(|duration| added_at + round_up_to_seconds(duration)), ..held },
        );
        drop((entries, snapshot));
        if spec.ip.is_ipv6() {
            self.cache.query_ipv6_address(spec.ip, held.index).context(READ_FAILED)?;
        }
        Ok(())
    }

    /// Returns the entry for an address that is on `link` or about to be added there.
    fn new_held_address(
        &self,
        spec: &AddressSpec,
        link: &Link,
        prefix: u8,
        snapshot: &NetworkSnapshot,
    ) -> Result<HeldAddress> {
        let parent = self.virtual_mac_parent(link, snapshot);
        Ok(HeldAddress {
            label: make_label(spec, link)?,
            broadcast: broadcast_address(spec, prefix),
            overlapping_local_network: self.overlapping_network(
                snapshot,
                &Address::new(link.index, spec.ip, prefix),
                parent,
            ),
            is_on_virtual_mac: parent.is_some(),
            ..HeldAddress::new(link, prefix)
        })
    }

    /// Returns true if this daemon holds the address and it is on its interface.
    pub fn is_serving(&self, spec: &AddressSpec) -> bool {
        self.held.lock().get(&spec.into()).is_some_and(|held| !held.is_lost)
    }

    /// Removes the address from every interface. Returns true if it was present.
    pub fn withdraw(&self, ip: impl Into<ScopedIp>) -> Result<bool> {
        let ip = ip.into();
        let snapshot = self.snapshot_for(&[ip])?;
        self.withdraw_with_snapshot(ip, &snapshot)
    }

    /// Removes several addresses, and returns an error message for each failure.
    pub fn withdraw_all(&self, ips: &[ScopedIp]) -> Vec<String> {
        let errors = match self.snapshot_for(ips) {
            Ok(snapshot) => {
                // Primary addresses go last, so that the kernel promotes none of the others.
                let (primaries, others): (Vec<ScopedIp>, Vec<ScopedIp>) =
                    ips.iter().partition(|ip| snapshot.has_secondaries(ip.ip));
                others
                    .into_iter()
                    .chain(primaries)
                    .filter_map(|ip| self.withdraw_with_snapshot(ip, &snapshot).err())
                    .collect()
            }
            Err(error) => vec![error],
        };
        errors.iter().map(|error| format!("{error:#}")).collect()
    }

    fn withdraw_with_snapshot(&self, ip: ScopedIp, snapshot: &NetworkSnapshot) -> Result<bool> {
        let ours: Vec<_> = snapshot.find_address(ip).filter(|(address, _)| self.is_managed_address(address)).collect();
        let held = self.held.lock_for_change().remove(&ip);
        if let Some(held) = held.filter(|held| ours.iter().all(|(address, _)| address.index != held.index)) {
            // A renewal may have restored the address since the snapshot was taken.
            self.delete_address(&Address::new(held.index, ip.ip, held.prefix))
                .with_context(|| format!("{ip} cannot be removed"))?;
        }

        let mut was_present = false;
        for (address, link) in ours {
            was_present = true;
            self.protect_secondaries(link, address)?;
            self.delete_address(address).with_context(|| format!("{ip} cannot be removed from {}", link.name))?;
        }

        self.added().remove(&ip);
        self.adopted().remove(&ip);
        Ok(was_present)
    }

    fn delete_address(&self, address: &Address) -> io::Result<()> {
        if (address.ip.is_ipv6() || address.flags & libc::IFA_F_NOPREFIXROUTE != 0)
            && !self.held.lock().iter().any(|(other, held)| shares_route(address, other.ip, held))
        {
            onlink::remove_route(&self.netlink, address)?;
        }
        match make_address_request(
            &self.netlink,
            libc::RTM_DELADDR,
            0,
            address.ip,
            address.prefix,
            address.index,
            |_| {},
        ) {
            Err(error) if matches!(error.raw_os_error(), Some(libc::EADDRNOTAVAIL | libc::ENODEV)) => Ok(()),
            other => other,
        }
    }
}

/// Returns the index of the interface on which the address belongs, or `None` if no interface fits.
fn target_interface_index(snapshot: &NetworkSnapshot, spec: &AddressSpec) -> Option<u32> {
    snapshot.placement(spec).ok().map(|(link, _)| link.index)
}

/// Returns true if the held address `other` uses the same network route as `address`, so that the route must be kept.
fn shares_route(address: &Address, other: IpAddr, held: &HeldAddress) -> bool {
    other != address.ip
        && (held.index, held.prefix) == (address.index, address.prefix)
        && super::link::network_contains(address, other)
}

fn add_or_replace_address(
    netlink: &Netlink,
    ip: IpAddr,
    held: &HeldAddress,
    lifetime: Option<Duration>,
) -> io::Result<()> {
    let seconds = lifetime
        .map_or(u32::MAX, |duration| round_up_to_seconds(duration).as_secs().min(u64::from(u32::MAX - 1)) as u32);
    // An IPv6 address without a preferred lifetime answers as usual, but the kernel does not choose it as a source.
    let preferred = if ip.is_ipv6() { 0 } else { seconds };
    let cache_info: Vec<u8> = [preferred, seconds, 0, 0].iter().flat_map(|value| value.to_ne_bytes()).collect();

    make_address_request(netlink, libc::RTM_NEWADDR, CREATE | REPLACE, ip, held.prefix, held.index, |message| {
        message.attribute(libc::IFA_CACHEINFO, &cache_info);
        if ip.is_ipv6() {
            // The address has already been probed (R-TAKE-6), and the kernel's duplicate address detection would cost a
            // second.
            let flags = libc::IFA_F_NODAD | libc::IFA_F_NOPREFIXROUTE;
            message.attribute(libc::IFA_FLAGS, &flags.to_ne_bytes());
        } else if held.overlapping_local_network.is_some() || held.is_on_virtual_mac {
            message.attribute(libc::IFA_FLAGS, &libc::IFA_F_NOPREFIXROUTE.to_ne_bytes());
        }
        message.attribute(IFA_PROTO, &[HEARTH_PROTOCOL]);
        if let Some(broadcast) = held.broadcast {
            message.attribute(libc::IFA_BROADCAST, &broadcast.octets());
        }
        if let Some(label) = &held.label {
            message.text(libc::IFA_LABEL, label);
        }
    })
}

fn make_address_request(
    netlink: &Netlink,
    kind: u16,
    flags: u16,
    ip: IpAddr,
    prefix: u8,
    index: u32,
    body: impl FnOnce(&mut MessageBuilder),
) -> io::Result<()> {
    let family = if ip.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let mut header = vec![family as u8, prefix, 0, 0];
    header.extend_from_slice(&index.to_ne_bytes());

    let sequence = netlink.next_sequence();
    let mut builder = MessageBuilder::default();
    builder.message(kind, REQUEST | ACK | flags, sequence, &header, |message| {
        message.attribute(libc::IFA_LOCAL, &octets(ip));
        message.attribute(libc::IFA_ADDRESS, &octets(ip));
        body(message);
    });
    netlink.commit(builder.bytes(), sequence, sequence).map_err(|refusal| refusal.error)
}

fn to_outcome(result: Result<bool>) -> OpOutcome {
    match result {
        Ok(true) => OpOutcome::Ok,
        Ok(false) => OpOutcome::NotRunning,
        Err(error) => failed_outcome(format!("{error:#}")),
    }
}

fn failed_outcome(message: String) -> OpOutcome {
    OpOutcome::Failed { code: None, message }
}

fn round_up_to_seconds(duration: Duration) -> Duration {
    Duration::from_secs((duration.as_secs() + u64::from(duration.subsec_nanos() > 0)).max(1))
}

/// Fails if `not_after` has passed. The lease is checked at the last moment before an address is added (R-LEASE-5).
fn check_deadline(ip: IpAddr, not_after: Option<Timestamp>) -> Result<()> {
    let Some(limit) = not_after else { return Ok(()) };
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME).context("the clock cannot be read")?;
    let now = Timestamp(now.tv_sec() as u64 * 1_000_000_000 + now.tv_nsec() as u64);
    if now >= limit {
        bail!("the lease for {ip} expired {} ms ago, so nothing was changed", now.since(limit).as_millis());
    }
    Ok(())
}

fn make_label(spec: &AddressSpec, link: &Link) -> Result<Option<String>> {
    let Some(label) = spec.label.as_ref().filter(|_| spec.ip.is_ipv4()) else { return Ok(None) };
    let label = format!("{}:{label}", link.name);
    if label.len() >= MAX_LABEL_SIZE {
        bail!("the label {label} exceeds the kernel's limit of {} characters", MAX_LABEL_SIZE - 1);
    }
    Ok(Some(label))
}

/// Returns the configured broadcast address, or else the last address of the network, as IPaddr2 does.
fn broadcast_address(spec: &AddressSpec, prefix: u8) -> Option<Ipv4Addr> {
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
    fn broadcast_address_is_derived_unless_configured() {
        let derive = |spec: &AddressSpec, prefix| broadcast_address(spec, prefix).map(|ip| ip.to_string());
        assert_eq!(derive(&spec("10.1.2.50", None), 24).as_deref(), Some("10.1.2.255"));
        assert_eq!(derive(&spec("10.1.2.50", Some("10.1.2.240")), 24).as_deref(), Some("10.1.2.240"));
        assert_eq!(derive(&spec("10.1.2.50", None), 32), None);
        assert_eq!(derive(&spec("fd00::50", None), 64), None);
    }

    #[test]
    fn lifetimes_are_whole_seconds_and_at_least_one() {
        assert_eq!(round_up_to_seconds(Duration::from_millis(10)).as_secs(), 1);
        assert_eq!(round_up_to_seconds(Duration::from_secs(2)).as_secs(), 2);
        assert_eq!(round_up_to_seconds(Duration::from_millis(2001)).as_secs(), 3);
    }
}
