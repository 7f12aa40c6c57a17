//! What this machine can do for its clients: carriers (R-MEM-7), ping targets (R-MEM-9) and scripts.

mod address_checks;
mod awaited;
mod homes;
pub(crate) mod scripts;
#[cfg(test)]
mod table;

use crate::Carrier;
pub(crate) use address_checks::describe_reply;

use crate::cluster::foreign_addresses::ForeignReports;
use address_checks::Wire;
use awaited::AwaitedInterfaces;
pub(crate) use awaited::Predecessors;
use hearth_config::{ClusterConfig, Config, Medium};
use hearth_types::{NodeName, ResourceId, Timestamp};
use homes::Homes;
use scripts::Scripts;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// How long a carrier must stay before it counts as back; doubled with each flap within [`FLAP_WINDOW`].
const BACK_AFTER: Duration = Duration::from_secs(1);
/// Longest such wait.
const BACK_AFTER_MAX: Duration = Duration::from_secs(300);
/// Span in which flaps add up.
const FLAP_WINDOW: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Port {
    carrier: Carrier,
    since: Timestamp,
    /// Returns after a loss, within the window, oldest first.
    flaps: Vec<Timestamp>,
    /// It counted as there when it was lost.
    was_back: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Target {
    name: String,
    /// Send time of the newest answered echo.
    answered: Option<Timestamp>,
    #[serde(default)]
    addresses: Vec<IpAddr>,
}

/// Facts of this machine's own network.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Connectivity {
    ports: BTreeMap<String, Port>,
    homes: Homes,
    /// Addresses that were here when their carrier came back, and have not left since.
    stayed: BTreeSet<ResourceId>,
    /// Addresses whose carrier has only just come back, and that nobody else could serve.
    #[serde(default)]
    spared: BTreeSet<ResourceId>,
    targets: Vec<Target>,
    /// Addresses of targets that machines of the cluster speak from.
    #[serde(default)]
    members: BTreeMap<IpAddr, NodeName>,
    /// In which targets they count for nothing therefore.
    #[serde(default)]
    own_pings: BTreeSet<(String, NodeName)>,
    #[serde(default)]
    nodes: Vec<NodeName>,
    /// Addresses of groups: they answer to all but the node that has them.
    #[serde(default)]
    moving: BTreeSet<IpAddr>,
    /// Since when more than half of the targets have answered without a break of a lease.
    majority_since: Option<Timestamp>,
    media: BTreeSet<String>,
    /// No medium is open, whatever carrier there is.
    #[serde(default)]
    deaf: bool,
    /// What the wire was asked.
    #[serde(default)]
    pub wire: Wire,
    /// Scripts that it has or lacks.
    #[serde(default)]
    pub scripts: Scripts,
    /// Interfaces that groups may create.
    #[serde(default, skip_serializing_if = "AwaitedInterfaces::is_empty")]
    pub awaited: AwaitedInterfaces,
    /// Virtual IPs that nodes have although Hearth did not add them.
    #[serde(default, skip_serializing_if = "ForeignReports::is_empty")]
    pub foreign: ForeignReports,
    /// When each peer last began to report resources that it cannot serve, for example because it has lost a carrier.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    peer_faults: BTreeMap<NodeName, Timestamp>,
}

impl Connectivity {
    /// For these files; `digest` is that of their resources.
    pub(crate) fn new(config: &Config, digest: u64) -> Connectivity {
        let mut standing = Connectivity {
            ports: BTreeMap::new(),
            homes: Homes::default(),
            stayed: BTreeSet::new(),
            spared: BTreeSet::new(),
            targets: Vec::new(),
            members: BTreeMap::new(),
            own_pings: BTreeSet::new(),
            nodes: Vec::new(),
            moving: BTreeSet::new(),
            majority_since: None,
            media: BTreeSet::new(),
            deaf: false,
            wire: Wire::default(),
            scripts: Scripts::default(),
            awaited: AwaitedInterfaces::default(),
            foreign: ForeignReports::default(),
            peer_faults: BTreeMap::new(),
        };
        standing.reconfigure(config, digest);
        standing
    }

    pub(crate) fn reconfigure(&mut self, config: &Config, digest: u64) {
        self.scripts.reconfigure(config, digest);
        let addresses = config.resources.resources().filter_map(|(_, it)| it.address());
        self.moving = addresses.map(|address| address.ip).collect();
        let config = &config.cluster;
        self.media = config.media.iter().filter_map(interface_of).collect();
        let old = std::mem::take(&mut self.targets);
        self.own_pings.clear();
        self.nodes.clone_from(&config.nodes);
        self.members.retain(|_, node| config.nodes.contains(node));
        self.peer_faults.retain(|node, _| config.nodes.contains(node));
        for target in config.ping_targets.iter().filter(|target| target.counts()) {
            let answered = old.iter().find(|known| known.name == target.name).and_then(|known| known.answered);
            self.targets.push(Target { name: target.name.clone(), answered, addresses: target.addresses.clone() });
        }
        self.leave_out_members();
    }

    /// A fresh heartbeat of a machine of the cluster came from there: its answer says nothing of the network (R-MEM-9). True
    /// if that is news of a target.
    pub(crate) fn member_speaks_from(&mut self, now: Timestamp, node: &NodeName, address: IpAddr) -> bool {
        if !self.asked_at(address) || self.members.get(&address) == Some(node) {
            return false;
        }
        self.members.insert(address, node.clone());
        self.leave_out_members();
        // Another majority than before.
        self.majority_since = Some(now);
        true
    }

    fn asked_at(&self, address: IpAddr) -> bool {
        self.targets.iter().any(|target| target.addresses.contains(&address))
    }

    /// Targets that machines of the cluster speak from, to be written down: one that is gone is heard no more, and its silence
    /// would count.
    pub(crate) fn node_addresses(&self) -> &BTreeMap<IpAddr, NodeName> {
        &self.members
    }

    /// What the run before wrote down.
    pub(crate) fn recall_members(&mut self, members: BTreeMap<IpAddr, NodeName>) {
        self.members = members.into_iter().filter(|(_, node)| self.nodes.contains(node)).collect();
        self.leave_out_members();
    }

    fn leave_out_members(&mut self) {
        for target in &self.targets {
            let of = target.addresses.iter().filter_map(|address| self.members.get(address));
            self.own_pings.extend(of.map(|node| (target.name.clone(), node.clone())));
        }
        let (members, moving) = (&self.members, &self.moving);
        let is_own = |address: &IpAddr| members.contains_key(address) || moving.contains(address);
        self.targets.retain(|target| target.addresses.is_empty() || !target.addresses.iter().all(is_own));
    }

    /// Ping targets that are machines of the cluster, and which.
    pub(crate) fn own_pings(&self) -> impl Iterator<Item = (&String, &NodeName)> {
        self.own_pings.iter().map(|(target, node)| (target, node))
    }

    /// True if it is news. A loss shorter than `grace` is none.
    pub(crate) fn carrier_changed(
        &mut self,
        now: Timestamp,
        interface: &str,
        carrier: Carrier,
        grace: Duration,
    ) -> bool {
        let Some(port) = self.ports.get_mut(interface) else {
            // The first word on an interface says how it is; only its absence is something that has to settle.
            let since = if carrier == Carrier::Down { now } else { Timestamp::ZERO };
            self.ports.insert(interface.to_owned(), Port { carrier, since, flaps: Vec::new(), was_back: false });
            return true;
        };
        if port.carrier == carrier {
            return false;
        }
        let lost = port.carrier == Carrier::Down && now.since(port.since) >= grace;
        if lost {
            port.flaps.retain(|at| now.since(*at) < FLAP_WINDOW);
            if port.flaps.len() < 16 {
                port.flaps.push(now);
            }
        }
        if carrier == Carrier::Down {
            port.was_back = Self::is_back(port, now);
        }
        port.since = now;
        port.carrier = carrier;
        if lost {
            // Whether somebody else could serve it by now is asked again.
            self.spared.retain(|resource| self.homes.get(resource) != Some(interface));
        }
        true
    }

    /// An interface has carrier again: what is here may stay. Only that: if whatever came here counted, an address would be
    /// wanted here while it is elsewhere, and not any more when it has come.
    pub(crate) fn carrier_is_back(&mut self, interface: &str, is_here: impl Fn(&ResourceId) -> bool) {
        self.stayed.extend(self.homes.on(interface).filter(|resource| is_here(resource)).cloned());
    }

    /// Whether anything was here when its carrier came back, and is here still.
    pub(crate) fn has_stayed(&self) -> bool {
        !self.stayed.is_empty()
    }

    /// What has left since comes back only to a carrier that has been there long enough.
    pub(crate) fn let_go(&mut self, now: Timestamp, is_here: impl Fn(&ResourceId) -> bool) {
        let mut stayed = std::mem::take(&mut self.stayed);
        let port = |resource: &ResourceId| self.ports.get(self.home(resource)?);
        stayed.retain(|resource| is_here(resource) && port(resource).is_some_and(|port| !Self::is_back(port, now)));
        self.stayed = stayed;
    }

    /// Addresses that nothing but the time since their carrier came back keeps away from here.
    pub(crate) fn unsettled(&self, now: Timestamp) -> impl Iterator<Item = &ResourceId> {
        let waits = move |port: &Port| port.carrier != Carrier::Down && !Self::is_back(port, now);
        let waiting = self.homes.interfaces().filter(move |(name, _)| self.port(*name).is_some_and(waits));
        waiting.flat_map(|(_, resources)| resources).filter(|resource| !self.may_stay(resource))
    }

    /// Nobody else could serve them: they may come here at once, for as long as this carrier lasts.
    pub(crate) fn spare(&mut self, resources: impl IntoIterator<Item = ResourceId>) {
        self.spared.extend(resources);
    }

    /// Whether a carrier that has not settled yet is good enough for it.
    fn may_stay(&self, resource: &ResourceId) -> bool {
        self.stayed.contains(resource) || self.spared.contains(resource)
    }

    /// Where an address belongs, or whether a script is there. True if an address belongs elsewhere than before.
    pub(crate) fn home_changed(&mut self, resource: ResourceId, interface: Option<String>) -> bool {
        if self.scripts.told(&resource, interface.is_some()) {
            return false;
        }
        self.homes.put(resource, interface)
    }

    pub(crate) fn home(&self, resource: &ResourceId) -> Option<&str> {
        self.homes.get(resource)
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
    pub(crate) fn shared_interfaces(&self) -> impl Iterator<Item = (&str, &BTreeSet<ResourceId>)> {
        let named = self.homes.interfaces().filter_map(|(name, addresses)| Some((name?, addresses)));
        named.filter(|(name, _)| self.media.contains(*name))
    }

    fn port(&self, interface: Option<&str>) -> Option<&Port> {
        self.ports.get(interface?)
    }

    /// Of a group, `from` says which machine answered.
    pub(crate) fn ping_answered(
        &mut self,
        now: Timestamp,
        (target, from): (&str, Option<IpAddr>),
        sent_at: Timestamp,
        lease: Duration,
    ) {
        if from.is_some_and(|from| self.members.contains_key(&from) || self.moving.contains(&from)) {
            return;
        }
        let before = self.favoured_until(lease).is_some_and(|end| now < end);
        for known in self.targets.iter_mut().filter(|known| known.name == target) {
            known.answered = known.answered.max(Some(sent_at));
        }
        let after = self.favoured_until(lease).is_some_and(|end| now < end);
        if after && !before {
            self.majority_since = Some(now);
        }
    }

    /// For how long more than half of the targets have answered without a break of `lease`.
    pub(crate) fn favoured_for(&self, now: Timestamp, lease: Duration) -> Duration {
        let favoured = self.favoured_until(lease).is_some_and(|end| now < end);
        self.majority_since.filter(|_| favoured).map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Whether anything can be heard: a medium is open, and any interface of the links has carrier, or gives no evidence.
    pub(crate) fn links_have_carrier(&self) -> bool {
        !self.deaf && self.any_carrier(&self.media)
    }

    /// Whether any medium is open.
    pub(crate) fn is_listening(&self) -> bool {
        !self.deaf
    }

    /// Whether any medium is open has changed.
    pub(crate) fn listens(&mut self, listens: bool) {
        self.deaf = !listens;
    }

    /// Whether no interface of the links is known to have lost its carrier.
    pub(crate) fn all_links_have_carrier(&self) -> bool {
        let mut ports = self.media.iter().filter_map(|name| self.ports.get(name));
        ports.all(|port| port.carrier != Carrier::Down)
    }

    /// Whether a link would have carrier with the media of other files.
    pub(crate) fn would_have_carrier(&self, config: &ClusterConfig) -> bool {
        self.any_carrier(&config.media.iter().filter_map(interface_of).collect())
    }

    fn any_carrier(&self, interfaces: &BTreeSet<String>) -> bool {
        let mut ports = interfaces.iter().map(|name| self.ports.get(name));
        interfaces.is_empty() || ports.any(|port| port.is_none_or(|port| port.carrier != Carrier::Down))
    }

    /// Whether a port has carrier and has had it long enough to count as back.
    fn is_back(port: &Port, now: Timestamp) -> bool {
        let settled = port.flaps.last().is_none_or(|back_at| now.since(*back_at) >= Self::back_after(port));
        port.carrier != Carrier::Down && settled
    }

    fn back_after(port: &Port) -> Duration {
        let doubled = BACK_AFTER * (1 << port.flaps.len().saturating_sub(1).min(9));
        doubled.min(BACK_AFTER_MAX)
    }

    /// Whether an interface is without carrier for `span`, without a break.
    fn is_dark(&self, interface: &str, now: Timestamp, span: Duration) -> bool {
        self.ports.get(interface).is_some_and(|port| port.carrier == Carrier::Down && now.since(port.since) >= span)
    }

    /// What this machine could not serve: scripts that it lacks, and addresses without an interface, without carrier for the
    /// grace, or not back long enough (R-MEM-7).
    pub(crate) fn unservable(&self, now: Timestamp, grace: Duration) -> BTreeSet<ResourceId> {
        let mut unservable = self.scripts.lacking().clone();
        for (interface, resources) in self.homes.interfaces() {
            let (all, those_that_stay) = match self.port(interface) {
                // A loss that may be over in a moment moves nothing away, and nothing here: one that had not settled yet
                // is no better for having been lost again.
                Some(port) if port.carrier == Carrier::Down => {
                    let is_short = now.since(port.since) < grace;
                    (is_short && port.was_back, is_short)
                }
                // Nothing moves towards a carrier that has just come back; what is there already stays, and what nobody else
                // could serve comes.
                Some(port) => (Self::is_back(port, now), true),
                None => (interface.is_some(), false),
            };
            if !all {
                let servable = |resource: &ResourceId| {
                    (those_that_stay && self.may_stay(resource)) || self.awaited.is_expected(resource)
                };
                unservable.extend(resources.iter().filter(|resource| !servable(resource)).cloned());
            }
        }
        unservable
    }

    /// Addresses whose interface has been dark for `span`: they are withdrawn.
    pub(crate) fn dark_addresses(&self, now: Timestamp, span: Duration) -> BTreeSet<ResourceId> {
        if self.ports.values().all(|port| port.carrier != Carrier::Down) {
            return BTreeSet::new();
        }
        let dark = self.homes.interfaces().filter(|(name, _)| name.is_some_and(|name| self.is_dark(name, now, span)));
        dark.flat_map(|(_, resources)| resources).cloned().collect()
    }

    /// Ports of links and of held addresses; one that is both comes twice.
    fn own_ports<'a>(&'a self, held: &'a BTreeSet<ResourceId>) -> impl Iterator<Item = &'a Port> {
        let homes = held.iter().filter_map(|resource| self.home(resource));
        self.media.iter().map(String::as_str).chain(homes).filter_map(|name| self.ports.get(name))
    }

    /// Whether none of the interfaces of links and of held addresses has had carrier for `span` (R-MEM-7). An
    /// interface that gives no evidence neither proves nor disproves it.
    pub(crate) fn is_isolated(&self, now: Timestamp, held: &BTreeSet<ResourceId>, span: Duration) -> bool {
        let mut dark = false;
        for port in self.own_ports(held) {
            match port.carrier {
                Carrier::Up => return false,
                Carrier::Down if now.since(port.since) >= span => dark = true,
                Carrier::Down => return false,
                Carrier::Unknown => {}
            }
        }
        dark
    }

    /// Whether any of those interfaces has carrier.
    pub(crate) fn has_carrier(&self, held: &BTreeSet<ResourceId>) -> bool {
        self.own_ports(held).any(|port| port.carrier != Carrier::Down)
    }

    /// How many of those interfaces have carrier.
    pub(crate) fn carriers(&self) -> u32 {
        self.own_ports(&BTreeSet::new()).filter(|port| port.carrier == Carrier::Up).count() as u32
    }

    /// Targets that answered an echo sent within `span`, and how many there are.
    pub(crate) fn pings(&self, now: Timestamp, span: Duration) -> (u16, u16) {
        let reached = self.targets.iter().filter(|target| Self::is_reached(target, now, span)).count();
        (reached as u16, self.targets.len() as u16)
    }

    /// Until when more than half of the targets favour this machine, judged by the send times of answered echoes.
    pub(crate) fn favoured_until(&self, span: Duration) -> Option<Timestamp> {
        let mut answered: Vec<Timestamp> = self.targets.iter().filter_map(|target| target.answered).collect();
        answered.sort_unstable_by(|a, b| b.cmp(a));
        // The (n/2 + 1)-th newest answer decides until when a majority answers.
        answered.get(self.targets.len() / 2).map(|at| *at + span)
    }

    /// Every target: name, whether it is reached, age of its newest answered echo.
    pub(crate) fn targets(&self, now: Timestamp, span: Duration) -> Vec<(String, bool, Option<Duration>)> {
        let view = |target: &Target| {
            (target.name.clone(), Self::is_reached(target, now, span), target.answered.map(|at| now.since(at)))
        };
        self.targets.iter().map(view).collect()
    }

    fn is_reached(target: &Target, now: Timestamp, span: Duration) -> bool {
        target.answered.is_some_and(|at| now.since(at) < span)
    }

    /// The next moment at which one of these judgements could change by time alone.
    pub(crate) fn next_deadline(
        &self,
        now: Timestamp,
        grace: Duration,
        lease: Duration,
        deadping: Duration,
    ) -> Option<Timestamp> {
        let ports = self.ports.values().flat_map(|port| {
            let back = port.flaps.last().map(|at| *at + Self::back_after(port));
            [Some(port.since + grace), Some(port.since + lease), back]
        });
        let answers = self.targets.iter().filter_map(|target| target.answered);
        let targets = answers.flat_map(|at| [Some(at + deadping), Some(at + lease)]);
        ports
            .chain(targets)
            .chain([self.wire.next_deadline()])
            .chain(self.awaited.deadlines())
            .flatten()
            .filter(|at| *at > now)
            .min()
    }
}

/// The interface of a medium; none for a serial line and a disk.
pub(crate) fn interface_of(medium: &Medium) -> Option<String> {
    match medium {
        Medium::Ucast { interface, .. }
        | Medium::Bcast { interface, .. }
        | Medium::Mcast { interface, .. }
        | Medium::Mcast6 { interface, .. } => Some(interface.clone()),
        Medium::Serial { .. } | Medium::Disk { .. } => None,
    }
}
