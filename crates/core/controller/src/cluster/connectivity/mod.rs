//! Tracks whether this node can serve clients: the carriers of its interfaces (R-MEM-7), its ping nodes (R-MEM-9) and
//! its installed scripts.

mod address_interfaces;
mod address_probes;
mod awaited_interfaces;
mod isolation;
pub(crate) mod scripts;
#[cfg(test)]
mod table;
pub(crate) mod third_machines;

use crate::Carrier;
pub(crate) use address_probes::describe_probe_reply;

use crate::cluster::foreign_addresses::ForeignAddressReports;
use address_interfaces::AddressInterfaces;
use address_probes::AddressProbes;
use awaited_interfaces::AwaitedInterfaces;
pub(crate) use awaited_interfaces::PredecessorState;
use hearth_config::{Config, HeartbeatPath};
use hearth_types::{NodeName, ResourceId, Timestamp};
use scripts::InstalledScripts;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use third_machines::ThirdMachines;

/// How long a carrier must be present before it counts as restored. The delay doubles with each flap within
/// [`CARRIER_FLAP_WINDOW`].
const CARRIER_SETTLE_DELAY: Duration = Duration::from_secs(1);
/// The upper limit of the delay after which a flapping carrier counts as restored.
const MAX_CARRIER_SETTLE_DELAY: Duration = Duration::from_secs(300);
/// The period within which repeated losses of a carrier increase its settle delay.
const CARRIER_FLAP_WINDOW: Duration = Duration::from_secs(600);

/// The carrier history of one interface.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct CarrierHistory {
    carrier: Carrier,
    since: Timestamp,
    /// The times within [`CARRIER_FLAP_WINDOW`] at which the carrier returned after a loss, oldest first.
    flaps: Vec<Timestamp>,
    /// True if the carrier had settled before it was last lost.
    was_settled: bool,
}

/// A ping node, or a group of hosts of which any may reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct PingTarget {
    name: String,
    /// The send time of the newest echo request that was answered.
    answered_sent_at: Option<Timestamp>,
    addresses: Vec<IpAddr>,
}

/// The state of this node's own network.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Connectivity {
    ports: BTreeMap<String, CarrierHistory>,
    address_interfaces: AddressInterfaces,
    /// The virtual IPs that this node held when their carrier returned, and has held ever since.
    kept_addresses: BTreeSet<ResourceId>,
    /// The virtual IPs whose carrier has not settled yet, but which no other node could serve.
    last_resort_addresses: BTreeSet<ResourceId>,
    targets: Vec<PingTarget>,
    /// The addresses of ping nodes that have turned out to belong to cluster nodes.
    member_addresses: BTreeMap<IpAddr, NodeName>,
    /// Each ping target whose address belongs to a cluster node, with that node's name. Replies from such an address
    /// are ignored.
    member_targets: BTreeSet<(String, NodeName)>,
    nodes: Vec<NodeName>,
    /// The configured virtual IPs. They are useless as ping nodes, because all nodes except the owner reach them.
    virtual_ips: BTreeSet<IpAddr>,
    /// The time since which more than half of the ping nodes have replied, without a gap as long as a lease.
    majority_since: Option<Timestamp>,
    /// The interfaces that carry heartbeats.
    path_interfaces: BTreeSet<String>,
    /// True if no heartbeat path is open, regardless of the carriers.
    has_no_open_path: bool,
    /// The state of the address probes.
    pub probes: AddressProbes,
    /// The configured scripts, and which of them are missing on this node.
    pub scripts: InstalledScripts,
    /// Interfaces that groups may create.
    pub awaited: AwaitedInterfaces,
    /// Virtual IPs that nodes have although Hearth did not add them.
    pub foreign: ForeignAddressReports,
    /// When each peer last began to report resources that it cannot serve, for example because it has lost a carrier.
    peer_faults: BTreeMap<NodeName, Timestamp>,
    pub third_machines: ThirdMachines,
}

impl Connectivity {
    /// Creates the initial state for `config`. `digest` is the digest of its resources.
    pub(crate) fn new(config: &Config, digest: u64) -> Connectivity {
        let mut connectivity = Connectivity {
            ports: BTreeMap::new(),
            address_interfaces: AddressInterfaces::default(),
            kept_addresses: BTreeSet::new(),
            last_resort_addresses: BTreeSet::new(),
            targets: Vec::new(),
            member_addresses: BTreeMap::new(),
            member_targets: BTreeSet::new(),
            nodes: Vec::new(),
            virtual_ips: BTreeSet::new(),
            majority_since: None,
            path_interfaces: BTreeSet::new(),
            has_no_open_path: false,
            third_machines: ThirdMachines::default(),
            probes: AddressProbes::default(),
            scripts: InstalledScripts::default(),
            awaited: AwaitedInterfaces::default(),
            foreign: ForeignAddressReports::default(),
            peer_faults: BTreeMap::new(),
        };
        connectivity.reconfigure(config, digest);
        connectivity
    }

    pub(crate) fn reconfigure(&mut self, config: &Config, digest: u64) {
        self.scripts.reconfigure(config, digest);
        let addresses = config.resources.resources().filter_map(|(_, spec)| spec.address());
        self.virtual_ips = addresses.map(|address| address.ip).collect();

        let config = &config.cluster;
        self.path_interfaces = config.heartbeat_paths.iter().filter_map(interface_of).collect();
        let old = std::mem::take(&mut self.targets);
        self.member_targets.clear();
        self.nodes.clone_from(&config.nodes);
        self.member_addresses.retain(|_, node| config.nodes.contains(node));
        self.peer_faults.retain(|node, _| config.nodes.contains(node));

        for target in config.ping_targets.iter().filter(|target| target.is_usable()) {
            let answered_sent_at =
                old.iter().find(|previous| previous.name == target.name).and_then(|previous| previous.answered_sent_at);
            self.targets.push(PingTarget {
                name: target.name.clone(),
                answered_sent_at,
                addresses: target.addresses.clone(),
            });
        }
        self.exclude_member_targets();
    }

    /// Records that a fresh heartbeat of `node` came from `address`. Ping replies from a cluster node are no evidence
    /// about the network (R-MEM-9). Returns true if the address belongs to a ping target and this is new information.
    pub(crate) fn note_member_address(&mut self, now: Timestamp, node: &NodeName, address: IpAddr) -> bool {
        if !self.is_ping_address(address) || self.member_addresses.get(&address) == Some(node) {
            return false;
        }
        self.member_addresses.insert(address, node.clone());
        self.exclude_member_targets();
        // The set of ping targets has changed, so the time for which a majority of them has replied starts again.
        self.majority_since = Some(now);
        true
    }

    fn is_ping_address(&self, address: IpAddr) -> bool {
        self.targets.iter().any(|target| target.addresses.contains(&address))
    }

    /// Returns the ping addresses that belong to cluster nodes. They must be stored, because a node that is down after
    /// a restart sends no heartbeats, and would count as an unreachable ping node.
    pub(crate) fn node_addresses(&self) -> &BTreeMap<IpAddr, NodeName> {
        &self.member_addresses
    }

    /// Restores the ping addresses of cluster nodes that a previous incarnation stored.
    pub(crate) fn restore_member_addresses(&mut self, members: BTreeMap<IpAddr, NodeName>) {
        self.member_addresses = members.into_iter().filter(|(_, node)| self.nodes.contains(node)).collect();
        self.exclude_member_targets();
    }

    fn exclude_member_targets(&mut self) {
        for target in &self.targets {
            let nodes = target.addresses.iter().filter_map(|address| self.member_addresses.get(address));
            self.member_targets.extend(nodes.map(|node| (target.name.clone(), node.clone())));
        }

        let (member_addresses, virtual_ips) = (&self.member_addresses, &self.virtual_ips);
        let is_cluster_address =
            |address: &IpAddr| member_addresses.contains_key(address) || virtual_ips.contains(address);
        self.targets.retain(|target| target.addresses.is_empty() || !target.addresses.iter().all(is_cluster_address));
    }

    /// Returns each ping target that includes a cluster node, with that node's name.
    pub(crate) fn member_targets(&self) -> impl Iterator<Item = (&String, &NodeName)> {
        self.member_targets.iter().map(|(target, node)| (target, node))
    }

    /// Records the carrier of an interface, and returns true if it has changed. A loss that is shorter than `grace`
    /// does not count as a flap.
    pub(crate) fn on_carrier_changed(
        &mut self,
        now: Timestamp,
        interface: &str,
        carrier: Carrier,
        grace: Duration,
    ) -> bool {
        let Some(port) = self.ports.get_mut(interface) else {
            // The first report gives the initial state. A carrier that is present then need not settle, and an absence
            // is timed from now.
            let since = if carrier == Carrier::Down { now } else { Timestamp::ZERO };
            self.ports
                .insert(interface.to_owned(), CarrierHistory { carrier, since, flaps: Vec::new(), was_settled: false });
            return true;
        };
        if port.carrier == carrier {
            return false;
        }

        let was_lost = port.carrier == Carrier::Down && now.since(port.since) >= grace;
        if was_lost {
            port.flaps.retain(|at| now.since(*at) < CARRIER_FLAP_WINDOW);
            if port.flaps.len() < 16 {
                port.flaps.push(now);
            }
        }

        if carrier == Carrier::Down {
            port.was_settled = Self::is_carrier_settled(port, now);
        }
        port.since = now;
        port.carrier = carrier;
        if was_lost {
            // Whether another node could serve these addresses must be evaluated again.
            self.last_resort_addresses.retain(|resource| self.address_interfaces.get(resource) != Some(interface));
        }
        true
    }

    /// Lets the virtual IPs that this node holds stay on an interface whose carrier has returned, although the carrier
    /// has not settled yet.
    ///
    /// Addresses that arrive later get no such exemption. Otherwise, the planner's preference for this node would
    /// depend on where the address currently is, and the address could move back and forth.
    pub(crate) fn on_carrier_restored(&mut self, interface: &str, is_held: impl Fn(&ResourceId) -> bool) {
        self.kept_addresses
            .extend(self.address_interfaces.addresses_on(interface).filter(|resource| is_held(resource)).cloned());
    }

    /// Returns true if this node still holds a virtual IP that it held when the carrier returned.
    pub(crate) fn has_kept_addresses(&self) -> bool {
        !self.kept_addresses.is_empty()
    }

    /// Removes the virtual IPs that this node no longer holds, or whose carrier has settled, from those that may stay
    /// on an unsettled carrier. An address that has moved away may return only after the carrier has settled.
    pub(crate) fn prune_kept_addresses(&mut self, now: Timestamp, is_held: impl Fn(&ResourceId) -> bool) {
        let mut kept_addresses = std::mem::take(&mut self.kept_addresses);
        let port = |resource: &ResourceId| self.ports.get(self.address_interface(resource)?);
        kept_addresses.retain(|resource| {
            is_held(resource) && port(resource).is_some_and(|port| !Self::is_carrier_settled(port, now))
        });
        self.kept_addresses = kept_addresses;
    }

    /// Returns the virtual IPs that this node cannot serve only because their carrier has not settled yet.
    pub(crate) fn unsettled_addresses(&self, now: Timestamp) -> impl Iterator<Item = &ResourceId> {
        let is_settling =
            move |port: &CarrierHistory| port.carrier != Carrier::Down && !Self::is_carrier_settled(port, now);
        let waiting =
            self.address_interfaces.interfaces().filter(move |(name, _)| self.port(*name).is_some_and(is_settling));
        waiting.flat_map(|(_, resources)| resources).filter(|resource| !self.is_exempt_from_settling(resource))
    }

    /// Returns true if the interfaces of all virtual IPs have a carrier, but an address is waiting for one to settle after repeated flaps.
    pub(crate) fn is_only_settling(&self, now: Timestamp) -> bool {
        let mut ports = self.address_interfaces.interfaces().map(|(name, _)| (name.is_some(), self.port(name)));
        let is_avoided = |port: &CarrierHistory| port.flaps.len() > 1 && !Self::is_carrier_settled(port, now);
        self.ports.values().any(is_avoided)
            && self.unsettled_addresses(now).next().is_some()
            && ports.all(|(exists, port)| exists && port.is_none_or(|port| port.carrier != Carrier::Down))
    }

    /// Allows virtual IPs that no other node could serve to move here at once, until the carrier is lost again.
    pub(crate) fn allow_as_last_resort(&mut self, resources: impl IntoIterator<Item = ResourceId>) {
        self.last_resort_addresses.extend(resources);
    }

    /// Returns true if `resource` may use a carrier that has not settled yet.
    fn is_exempt_from_settling(&self, resource: &ResourceId) -> bool {
        self.kept_addresses.contains(resource) || self.last_resort_addresses.contains(resource)
    }

    /// Records the interface of a virtual IP. For a script, `interface` only indicates whether the script is installed.
    /// Returns true if the interface of a virtual IP has changed.
    pub(crate) fn set_address_interface(&mut self, resource: ResourceId, interface: Option<String>) -> bool {
        if self.scripts.set_installed(&resource, interface.is_some()) {
            return false;
        }
        self.address_interfaces.insert(resource, interface)
    }

    pub(crate) fn address_interface(&self, resource: &ResourceId) -> Option<&str> {
        self.address_interfaces.get(resource)
    }

    /// Notes that a peer reports a new list of resources that it cannot serve.
    pub(crate) fn note_peer_fault(&mut self, peer: &NodeName, at: Timestamp) {
        self.peer_faults.insert(peer.clone(), at);
    }

    /// Returns the latest time at which either end of the path to a peer may have lost its carrier.
    pub(crate) fn path_disturbed_at(&self, peer: &NodeName, interface: &str) -> Timestamp {
        let local = self.ports.get(interface).map(|port| port.since);
        local.max(self.peer_faults.get(peer).copied()).unwrap_or(Timestamp::ZERO)
    }

    /// Returns the interfaces that carry heartbeats, each with its virtual IPs.
    pub(crate) fn heartbeat_interface_addresses(&self) -> impl Iterator<Item = (&str, &BTreeSet<ResourceId>)> {
        let named = self.address_interfaces.interfaces().filter_map(|(name, addresses)| Some((name?, addresses)));
        named.filter(|(name, _)| self.path_interfaces.contains(*name))
    }

    fn port(&self, interface: Option<&str>) -> Option<&CarrierHistory> {
        self.ports.get(interface?)
    }

    /// Records an echo reply from a ping target. For a ping group, `from` is the host that replied. Returns false if
    /// the reply is ignored, because it comes from the cluster itself.
    pub(crate) fn on_ping_reply(
        &mut self,
        now: Timestamp,
        (target, from): (&str, Option<IpAddr>),
        sent_at: Timestamp,
        lease: Duration,
    ) -> bool {
        if from.is_some_and(|from| self.member_addresses.contains_key(&from) || self.virtual_ips.contains(&from)) {
            return false;
        }

        let had_majority = self.ping_majority_until(lease).is_some_and(|end| now < end);
        for entry in self.targets.iter_mut().filter(|entry| entry.name == target) {
            entry.answered_sent_at = entry.answered_sent_at.max(Some(sent_at));
        }
        let has_majority = self.ping_majority_until(lease).is_some_and(|end| now < end);
        if has_majority && !had_majority {
            self.majority_since = Some(now);
        }
        true
    }

    /// Returns for how long more than half of the ping nodes have replied, without a gap as long as `lease`.
    pub(crate) fn ping_majority_duration(&self, now: Timestamp, lease: Duration) -> Duration {
        let has_majority = self.ping_majority_until(lease).is_some_and(|end| now < end);
        self.majority_since.filter(|_| has_majority).map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Returns true if a port has had carrier for long enough to count as restored.
    fn is_carrier_settled(port: &CarrierHistory, now: Timestamp) -> bool {
        let settled = port.flaps.last().is_none_or(|restored_at| now.since(*restored_at) >= Self::settle_delay(port));
        port.carrier != Carrier::Down && settled
    }

    fn settle_delay(port: &CarrierHistory) -> Duration {
        let doubled = CARRIER_SETTLE_DELAY * (1 << port.flaps.len().saturating_sub(1).min(9));
        doubled.min(MAX_CARRIER_SETTLE_DELAY)
    }

    /// Returns true if an interface has been without carrier for at least `duration`.
    fn has_lost_carrier(&self, interface: &str, now: Timestamp, duration: Duration) -> bool {
        self.ports.get(interface).is_some_and(|port| port.carrier == Carrier::Down && now.since(port.since) >= duration)
    }

    /// Returns the unservable resources as a heartbeat names them.
    pub(crate) fn public_unservable_resources(&self, now: Timestamp, grace: Duration) -> BTreeSet<ResourceId> {
        super::address_names::without_arguments(self.unservable_resources(now, grace), self.scripts.missing_scripts())
    }

    /// Returns the resources that this node could not serve (R-MEM-7). These are missing scripts, and virtual IPs whose
    /// interface is missing, has been without carrier for `grace`, or has not settled yet.
    pub(crate) fn unservable_resources(&self, now: Timestamp, grace: Duration) -> BTreeSet<ResourceId> {
        let mut unservable = self.scripts.missing_scripts().clone();
        for (interface, resources) in self.address_interfaces.interfaces() {
            let (all_are_servable, exempt_are_servable) = match self.port(interface) {
                // A carrier loss that is shorter than `grace` may be transient, so it neither moves addresses away nor
                // lets new ones in. In particular, a carrier that had not settled before the loss stays unusable for
                // new addresses.
                Some(port) if port.carrier == Carrier::Down => {
                    let is_short = now.since(port.since) < grace;
                    (is_short && port.was_settled, is_short)
                }
                // No address moves to a carrier that has not settled, with two exceptions: addresses that are already
                // here stay, and those that no other node could serve may move here.
                Some(port) => (Self::is_carrier_settled(port, now), true),
                None => (interface.is_some(), false),
            };
            if !all_are_servable {
                let servable = |resource: &ResourceId| {
                    (exempt_are_servable && self.is_exempt_from_settling(resource))
                        || self.awaited.is_expected(resource)
                };
                unservable.extend(resources.iter().filter(|resource| !servable(resource)).cloned());
            }
        }
        unservable
    }

    /// Returns true if the interface of a virtual IP has no carrier, or one that has not settled yet.
    pub(crate) fn is_unsettled(&self, now: Timestamp, resource: &ResourceId) -> bool {
        let mut interfaces = self.address_interfaces.interfaces().filter(|(_, resources)| resources.contains(resource));
        interfaces.any(|(interface, _)| self.port(interface).is_some_and(|port| !Self::is_carrier_settled(port, now)))
    }

    /// Returns the time since which the interface of a virtual IP has had no carrier, or `None` if it has one.
    pub(crate) fn carrier_lost_at(&self, resource: &ResourceId) -> Option<Timestamp> {
        self.port(self.address_interface(resource)).filter(|port| port.carrier == Carrier::Down).map(|port| port.since)
    }

    /// Returns the virtual IPs whose interface has been without carrier for `duration`. They must be withdrawn.
    pub(crate) fn addresses_without_carrier(&self, now: Timestamp, duration: Duration) -> BTreeSet<ResourceId> {
        if self.ports.values().all(|port| port.carrier != Carrier::Down) {
            return BTreeSet::new();
        }
        let down_interfaces = self
            .address_interfaces
            .interfaces()
            .filter(|(name, _)| name.is_some_and(|name| self.has_lost_carrier(name, now, duration)));
        down_interfaces.flat_map(|(_, resources)| resources).cloned().collect()
    }

    /// Returns the number of ping targets that answered a request sent within `duration`, and the total number of
    /// targets.
    pub(crate) fn ping_counts(&self, now: Timestamp, duration: Duration) -> (u16, u16) {
        let reached =
            self.targets.iter().filter(|target| Self::is_ping_target_reachable(target, now, duration)).count();
        (reached as u16, self.targets.len() as u16)
    }

    /// Returns the time until which more than half of the ping targets have answered a request sent within `duration`.
    pub(crate) fn ping_majority_until(&self, duration: Duration) -> Option<Timestamp> {
        let mut answered: Vec<Timestamp> = self.targets.iter().filter_map(|target| target.answered_sent_at).collect();
        answered.sort_unstable_by(|a, b| b.cmp(a));
        // The (n/2 + 1)-th newest reply determines when the majority ends.
        answered.get(self.targets.len() / 2).map(|at| *at + duration)
    }

    /// Returns the name of each ping target, whether it is reachable, and the age of its newest answered request.
    pub(crate) fn ping_target_states(
        &self,
        now: Timestamp,
        duration: Duration,
    ) -> Vec<(String, bool, Option<Duration>)> {
        let view = |target: &PingTarget| {
            (
                target.name.clone(),
                Self::is_ping_target_reachable(target, now, duration),
                target.answered_sent_at.map(|at| now.since(at)),
            )
        };
        self.targets.iter().map(view).collect()
    }

    fn is_ping_target_reachable(target: &PingTarget, now: Timestamp, duration: Duration) -> bool {
        target.answered_sent_at.is_some_and(|at| now.since(at) < duration)
    }

    /// Returns the next time at which the passage of time alone could change the result of a query.
    pub(crate) fn next_deadline(
        &self,
        now: Timestamp,
        grace: Duration,
        lease: Duration,
        deadping: Duration,
    ) -> Option<Timestamp> {
        let ports = self.ports.values().flat_map(|port| {
            let settled_at = port.flaps.last().map(|at| *at + Self::settle_delay(port));
            [Some(port.since + grace), Some(port.since + lease), settled_at]
        });
        let answers = self.targets.iter().filter_map(|target| target.answered_sent_at);
        let targets = answers.flat_map(|at| [Some(at + deadping), Some(at + lease)]);
        ports
            .chain(targets)
            .chain([self.probes.next_deadline()])
            .chain(self.awaited.deadlines())
            .flatten()
            .filter(|at| *at > now)
            .min()
    }
}

/// Returns the interface of a heartbeat path, or `None` for a serial line or a disk.
pub(crate) fn interface_of(path: &HeartbeatPath) -> Option<String> {
    match path {
        HeartbeatPath::Ucast { interface, .. }
        | HeartbeatPath::Bcast { interface, .. }
        | HeartbeatPath::Mcast { interface, .. }
        | HeartbeatPath::Mcast6 { interface, .. } => Some(interface.clone()),
        HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => None,
    }
}
