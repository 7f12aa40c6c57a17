//! Decides from the carriers whether this node can observe its peers, and whether it is isolated (R-MEM-7).
//!
//! A direct cable loses its carrier at both ends when either node loses power. A dark heartbeat interface alone
//! therefore does not show which node has failed, and the service interfaces decide.

use super::{CarrierHistory, Connectivity, interface_of};
use crate::Carrier;
use hearth_config::ClusterConfig;
use hearth_types::{ResourceId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

impl Connectivity {
    /// Records whether any heartbeat path is open.
    pub(crate) fn set_listening(&mut self, is_listening: bool) {
        self.has_no_open_path = !is_listening;
    }

    /// Returns true if any heartbeat path is open.
    pub(crate) fn is_listening(&self) -> bool {
        !self.has_no_open_path
    }

    /// Returns true if heartbeats can be received: a heartbeat path is open, and the interface of some path has carrier
    /// or provides no evidence.
    pub(crate) fn links_have_carrier(&self) -> bool {
        self.is_listening() && self.any_carrier(&self.path_interfaces)
    }

    /// Returns true if the silence of a peer counts as evidence: a heartbeat path is open, and a heartbeat or service
    /// interface has carrier.
    pub(crate) fn can_observe_peers(&self) -> bool {
        self.links_have_carrier() || (self.is_listening() && self.ports.values().any(CarrierHistory::is_up))
    }

    /// Returns the names of the heartbeat interfaces if all of them have lost their carrier.
    pub(crate) fn dark_heartbeat_interfaces(&self) -> Option<&BTreeSet<String>> {
        Some(&self.path_interfaces).filter(|interfaces| !self.any_carrier(interfaces))
    }

    /// Returns true if any heartbeat path of `config` would have carrier.
    pub(crate) fn would_have_carrier(&self, config: &ClusterConfig) -> bool {
        self.any_carrier(&config.heartbeat_paths.iter().filter_map(interface_of).collect())
    }

    /// Returns true if the interface of a virtual IP also carries heartbeats.
    pub(crate) fn carries_heartbeats(&self, address: &ResourceId) -> bool {
        self.address_interface(address).is_some_and(|name| self.path_interfaces.contains(name))
    }

    /// Returns true if the interface of any virtual IP has lost its carrier.
    pub(crate) fn has_dark_address_interface(&self) -> bool {
        let mut used = self.address_interfaces.interfaces().filter(|(_, addresses)| !addresses.is_empty());
        used.any(|(name, _)| self.port(name).is_some_and(|port| port.carrier == Carrier::Down))
    }

    /// Returns true if no heartbeat interface and no service interface has had carrier for `duration`. An interface
    /// that provides no evidence is ignored.
    ///
    /// The service interfaces are those of the virtual IPs in `local`. A link on another network must not count, or an
    /// owner that its peer cannot reach would keep its disk mounted. If `local` has no such address, every watched
    /// interface counts.
    pub(crate) fn is_isolated(&self, now: Timestamp, local: &BTreeSet<ResourceId>, duration: Duration) -> bool {
        let is_dark = |port: &CarrierHistory| port.carrier == Carrier::Down && now.since(port.since) >= duration;
        let is_evidence = |port: &&CarrierHistory| port.carrier != Carrier::Unknown;

        if self.address_ports(local).any(|port| is_evidence(&port)) {
            self.heartbeat_ports().chain(self.address_ports(local)).filter(is_evidence).all(is_dark)
        } else {
            let mut ports = self.ports.values().filter(is_evidence).peekable();
            ports.peek().is_some() && ports.all(is_dark)
        }
    }

    /// Returns true if any interface of a heartbeat path or of an address in `held` has not lost its carrier.
    pub(crate) fn has_carrier(&self, held: &BTreeSet<ResourceId>) -> bool {
        self.heartbeat_ports().chain(self.address_ports(held)).any(|port| port.carrier != Carrier::Down)
    }

    /// Returns the heartbeat interfaces that have lost their carrier.
    pub(crate) fn unplugged_interfaces(&self) -> Vec<String> {
        let is_down = |name: &&String| self.ports.get(*name).is_some_and(|port| port.carrier == Carrier::Down);
        self.path_interfaces.iter().filter(is_down).cloned().collect()
    }

    /// Returns the number of heartbeat interfaces that have carrier.
    pub(crate) fn carrier_count(&self) -> u32 {
        self.heartbeat_ports().filter(|port| port.is_up()).count() as u32
    }

    fn any_carrier(&self, interfaces: &BTreeSet<String>) -> bool {
        let mut ports = interfaces.iter().map(|name| self.ports.get(name));
        interfaces.is_empty() || ports.any(|port| port.is_none_or(|port| port.carrier != Carrier::Down))
    }

    fn heartbeat_ports(&self) -> impl Iterator<Item = &CarrierHistory> {
        self.path_interfaces.iter().filter_map(|name| self.ports.get(name))
    }

    /// Returns the port of each virtual IP among `resources`. A port may appear more than once.
    fn address_ports<'a>(&'a self, resources: &'a BTreeSet<ResourceId>) -> impl Iterator<Item = &'a CarrierHistory> {
        resources.iter().filter_map(|resource| self.port(self.address_interface(resource)))
    }
}

impl CarrierHistory {
    fn is_up(&self) -> bool {
        self.carrier == Carrier::Up
    }
}
