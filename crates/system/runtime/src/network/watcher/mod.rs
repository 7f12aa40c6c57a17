//! Watches interfaces and addresses, probes for and announces virtual IPs, and reports missing resource scripts.

mod client_interfaces;
mod virtual_macs;

use crate::config::files::LocalEnvironment;
use crate::messages::{LoopMessage, LoopSender};
use crate::os::realtime;
use hearth_config::{Config, HeartbeatPath};
use hearth_controller::{AddressChange, Carrier, ForeignAddress, Input, THIRD_MACHINE_INTERVAL, ThirdMachineProbe};
use hearth_net::address::HeartbeatEndpoint;
use hearth_net::probe::third_machines::{RoundResult, ThirdMachineProber};
use hearth_net::{
    AddressAgent, AddressLoss, AddressProber, Announcer, InterfaceCache, NetEvent, NetworkSnapshot, NetworkWatcher,
    ProbeEvent, ProbeTarget, Relay, ScopedIp,
};
use hearth_types::{AddressSpec, NodeName, ResourceId, ResourceKind, ResourceSpec};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use virtual_macs::VirtualMacs;

/// The minimum time between two updates of the address gate for interfaces that carry neither heartbeats nor virtual
/// IPs. The kernel validates all chains for each update, and a container host changes such interfaces all the time.
const MIN_GATE_UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time between two lookups of the interface of each virtual IP, unless the interfaces themselves have
/// changed.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ProbeSubject {
    Resource(ResourceId),
    Peer(NodeName, IpAddr),
}

/// The part of the main thread that deals with the network.
pub(crate) struct Network {
    to_loop: LoopSender,
    agent: Arc<AddressAgent>,
    announcer: Arc<Announcer>,
    prober: AddressProber<ProbeSubject>,
    third_machines: ThirdMachineProber,
    cache: Arc<InterfaceCache>,
    watcher: NetworkWatcher,
    /// True if unwatched interfaces have changed since the last update of the address gate.
    is_gate_update_due: bool,
    /// The earliest time for the next such update.
    gate_update_at: Instant,
    addresses: BTreeMap<ResourceId, AddressSpec>,
    /// The interface on which each virtual IP would be served; `None` if no interface fits.
    interfaces: BTreeMap<ResourceId, Option<String>>,
    /// True if other interfaces may have to be watched in place of those of the virtual IPs. They are chosen only once for
    /// each configuration, because a network manager removes the default route when its interface loses the carrier.
    may_need_client_interfaces: bool,
    /// True if local addresses were added or removed since `interfaces` was last refreshed.
    needs_refresh: bool,
    refreshed_at: Instant,
    /// The time of the last announcement for `garp_refresh`.
    announced_at: Instant,
    /// Whether the last attempt to list the addresses failed.
    is_address_list_stale: bool,
    /// The virtual IPs that something else has added on this node, as last reported.
    foreign_addresses: BTreeMap<ResourceId, ForeignAddress>,
    probed_addresses: Vec<ResourceId>,
    probed_peers: BTreeMap<NodeName, Vec<IpAddr>>,
    virtual_macs: VirtualMacs,
    /// The errors of the last attempt to restore the settings of virtual MACs.
    setting_errors: Vec<String>,
}

impl Network {
    /// Subscribes to network events, and opens the sockets for probes and announcements. Needs the tokio runtime.
    ///
    /// # Errors
    /// A socket cannot be opened, because CAP_NET_ADMIN or CAP_NET_RAW is missing.
    pub(crate) fn start(to_loop: LoopSender, agent: Arc<AddressAgent>, realtime: Option<u8>) -> io::Result<Network> {
        let (cache, watcher) = (agent.interface_cache(), NetworkWatcher::start(&agent)?);
        let sender = to_loop.clone();
        let prober = AddressProber::with_callback(
            cache.clone(),
            move || realtime::set_helper_priority(realtime),
            move |event| report_probe_event(&sender, event),
        )?;
        let sender = to_loop.clone();
        let report = move |result| report_third_machines(&sender, result);
        let third_machines =
            ThirdMachineProber::start(cache.clone(), move || realtime::set_helper_priority(realtime), report)?;
        third_machines.configure(|settings| settings.interval = THIRD_MACHINE_INTERVAL);
        let announcer = Arc::new(Announcer::new(cache.clone())?);
        match Relay::start(move || realtime::set_helper_priority(realtime)) {
            Ok(relay) => agent.set_relay(relay),
            Err(error) => tracing::warn!("requests that arrive during a planned move will not be relayed: {error}"),
        }

        Ok(Network {
            to_loop,
            agent,
            announcer,
            prober,
            third_machines,
            cache,
            watcher,
            is_gate_update_due: false,
            gate_update_at: Instant::now(),
            addresses: BTreeMap::new(),
            interfaces: BTreeMap::new(),
            may_need_client_interfaces: false,
            needs_refresh: false,
            refreshed_at: Instant::now(),
            announced_at: Instant::now(),
            is_address_list_stale: false,
            foreign_addresses: BTreeMap::new(),
            probed_addresses: Vec::new(),
            probed_peers: BTreeMap::new(),
            virtual_macs: VirtualMacs::default(),
            setting_errors: Vec::new(),
        })
    }

    /// Adapts to `config`.
    pub(crate) fn reconfigure(&mut self, config: &Config, system: &LocalEnvironment) {
        if config.resources.resources().all(|(_, spec)| spec.address().is_none()) {
            (self.may_need_client_interfaces, self.needs_refresh) = (true, true);
        }
        self.virtual_macs.set_scripted(system.has_virtual_mac_script(), &self.agent);

        let cluster = &config.cluster;
        self.third_machines.configure(|settings| {
            let needs_probes = cluster.nodes.len() == 2 || cluster.permits.without_majority;
            settings.peer_count = if needs_probes { cluster.nodes.len() - 1 } else { 0 };
            settings.ping_nodes = cluster.ping_targets.iter().flat_map(|target| target.addresses.clone()).collect();
            // The first round precedes the controller's list, and the default router may be a virtual IP.
            settings.virtual_ips.extend(config.resources.resources().filter_map(|(_, spec)| Some(spec.address()?.ip)));
        });
    }

    /// Sets the pace of the probes for third machines, and the addresses that belong to peers (R-MEM-11).
    pub(crate) fn set_third_machine_probes(&self, interval: Duration, peer_addresses: Vec<IpAddr>) {
        self.third_machines
            .configure(|settings| (settings.interval, settings.peer_addresses) = (interval, peer_addresses));
    }

    /// Adopts those of the given virtual IPs that are configured permanently on this node. The others are still treated
    /// as addresses that another program has added.
    pub(crate) fn adopt_addresses(&mut self, resources: &[ResourceSpec], heartbeat_paths: &[HeartbeatPath]) {
        let snapshot = match self.cache.reload() {
            Ok(snapshot) => snapshot,
            Err(error) => return tracing::warn!("cannot adopt addresses, because they cannot be listed: {error}"),
        };

        let endpoint = |endpoint: &HeartbeatPath| {
            let (interface, destination) = match endpoint {
                HeartbeatPath::Ucast { interface, peer, .. } => (interface, *peer),
                HeartbeatPath::Bcast { interface, .. } => (interface, Ipv4Addr::BROADCAST.into()),
                HeartbeatPath::Mcast { interface, group, .. } => (interface, (*group).into()),
                HeartbeatPath::Mcast6 { interface, group, .. } => (interface, (*group).into()),
                HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => return None,
            };
            Some(HeartbeatEndpoint { interface: interface.clone(), destination })
        };
        let endpoints: Vec<HeartbeatEndpoint> = heartbeat_paths.iter().filter_map(endpoint).collect();

        for address in resources.iter().filter_map(ResourceSpec::address) {
            if let Err(reason) = self.agent.adopt(address, &snapshot, &endpoints) {
                tracing::warn!("{} is not adopted: {reason:#}", address.ip);
            }
        }
        self.needs_refresh = true;
    }

    /// Replaces the set of virtual IPs, and reports the interface on which each would be served.
    pub(crate) fn set_virtual_ips(&mut self, resources: &[ResourceSpec]) {
        let address = |spec: &ResourceSpec| match &spec.kind {
            ResourceKind::Address(address) => Some((spec.id.clone(), address.clone())),
            _ => None,
        };
        self.addresses = resources.iter().filter_map(address).collect();
        self.virtual_macs.set_resources(resources, &self.agent);
        self.interfaces.retain(|id, _| self.addresses.contains_key(id));
        self.prober.set_virtual_ips(self.addresses.values().map(|address| address.ip).collect());
        self.may_need_client_interfaces = true;
        self.refresh_interfaces();
        // The controller may have requested probes for these addresses before they were known here.
        if !self.probed_addresses.is_empty() {
            self.update_probe_targets();
        }
    }

    /// Replaces the set of virtual IPs to probe the network for, and sets the probe interval.
    pub(crate) fn set_probed_addresses(&mut self, resources: Vec<ResourceId>, period: Duration) {
        self.prober.set_period(period);
        self.probed_addresses = resources;
        self.update_probe_targets();
    }

    /// Replaces the set of peers to probe.
    pub(crate) fn set_probed_peers(&mut self, nodes: BTreeMap<NodeName, Vec<IpAddr>>) {
        self.probed_peers = nodes;
        self.update_probe_targets();
    }

    /// Announces virtual IPs to their networks. If an address has moved in the meantime, the address gate drops its
    /// announcement.
    pub(crate) fn announce_addresses(&mut self, resources: &[ResourceId], burst: bool) {
        // The kernel reports no change of the ARP settings, so the periodic announcement checks them.
        self.restore_virtual_mac_settings();
        for id in resources {
            let (Some(address), Some(Some(serving_interface))) = (self.addresses.get(id), self.interfaces.get(id))
            else {
                continue;
            };
            let interface = address.interface.as_ref().unwrap_or(serving_interface);
            let (announcer, interface, ip) = (self.announcer.clone(), interface.clone(), address.ip);
            tokio::spawn(async move {
                let result = if burst {
                    announcer.announce_burst(&interface, ip).await
                } else {
                    announcer.announce(&interface, ip)
                };
                if let Err(error) = result {
                    tracing::warn!("{error}");
                }
            });
        }
    }

    /// Waits for the next network event and reports it, or announces the served addresses every `garp_refresh`. Must be
    /// called in a loop.
    pub(crate) async fn handle_next_event(&mut self, garp_refresh: Option<Duration>) {
        let announce_delay = garp_refresh.unwrap_or_default().saturating_sub(self.announced_at.elapsed());
        // Hundreds of addresses may be added or removed together, so one refresh covers many changes.
        let delay = MIN_REFRESH_INTERVAL.saturating_sub(self.refreshed_at.elapsed());
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(self.gate_update_at.into()), if self.is_gate_update_due => {
                self.gate_update_at = Instant::now() + MIN_GATE_UPDATE_INTERVAL;
                self.is_gate_update_due = false;
                self.to_loop.send(LoopMessage::OtherInterfacesChanged);
                // A peer may be reachable through one of these interfaces.
                if !self.probed_peers.is_empty() {
                    self.update_probe_targets();
                }
            }
            events = self.watcher.next_events() => match events {
                Ok(events) => events.into_iter().for_each(|event| self.handle_event(event)),
                Err(error) => self.schedule_refresh_retry(&error),
            },
            () = tokio::time::sleep(announce_delay), if garp_refresh.is_some() => {
                self.announced_at = Instant::now();
                let served = self.addresses.iter().filter(|(_, address)| self.agent.is_serving(address));
                let served: Vec<ResourceId> = served.map(|(id, _)| id.clone()).collect();
                self.announce_addresses(&served, false);
            }
            () = tokio::time::sleep(delay), if self.needs_refresh => {
                self.refresh_interfaces();
                if self.is_address_list_stale && !self.needs_refresh {
                    self.is_address_list_stale = false;
                    self.update_probe_targets();
                }
            }
        }
    }

    fn handle_event(&mut self, event: NetEvent) {
        match event {
            NetEvent::Carrier { interface, carrier: hearth_net::Carrier::Down }
                if self.cache.snapshot().is_ok_and(|snapshot| self.virtual_macs.is_changing(&interface, &snapshot)) => {
            }
            NetEvent::Carrier { interface, carrier } => report_carrier(&self.to_loop, interface, carrier),
            NetEvent::OtherInterfacesChanged => self.is_gate_update_due = true,
            NetEvent::InterfacesChanged => {
                self.to_loop.send(LoopMessage::InterfacesChanged);
                self.refresh_interfaces();
                self.update_probe_targets();
            }
            NetEvent::AddressesChanged => self.needs_refresh = true,
            NetEvent::SettingsChanged => self.restore_virtual_mac_settings(),
            NetEvent::Relocated { interface } => self.announce_on_interface(&interface),
            NetEvent::AddressLost { ip, loss } => self.report_address_change(
                ip,
                match loss {
                    AddressLoss::Removed => AddressChange::Removed,
                    AddressLoss::Expired => AddressChange::Expired,
                    AddressLoss::InterfaceGone => AddressChange::InterfaceGone,
                },
            ),
            NetEvent::LifetimeChanged { ip } => self.report_address_change(ip, AddressChange::LifetimeChanged),
        }
    }

    /// Announces the addresses that this node is serving on an interface, or on a virtual MAC above it (R-TAKE-7).
    fn announce_on_interface(&mut self, interface: &String) {
        let is_affected = |(id, address): &(&ResourceId, &AddressSpec)| {
            let serving_interface = self.interfaces.get(*id).and_then(Option::as_ref);
            let candidates = [serving_interface, address.interface.as_ref()];
            candidates.contains(&Some(interface)) && self.agent.is_serving(address)
        };
        let resources: Vec<ResourceId> = self.addresses.iter().filter(is_affected).map(|(id, _)| id.clone()).collect();
        self.announce_addresses(&resources, true);
    }

    fn restore_virtual_mac_settings(&mut self) {
        let errors = self.agent.restore_virtual_mac_settings();
        for error in errors.iter().filter(|error| !self.setting_errors.contains(error)) {
            tracing::warn!("clients may not reach a virtual MAC: {error}");
        }
        self.setting_errors = errors;
    }

    fn report_address_change(&self, ip: ScopedIp, change: AddressChange) {
        for resource in
            self.addresses.iter().filter(|(_, address)| ScopedIp::from(*address) == ip).map(|(id, _)| id.clone())
        {
            self.to_loop.send_input(Input::AddressChanged { resource, change });
        }
    }

    /// Reports changes to the interface of each virtual IP, and to the virtual IPs that another program has added on this
    /// node.
    fn refresh_interfaces(&mut self) {
        (self.needs_refresh, self.refreshed_at) = (false, Instant::now());
        if let Err(error) = self.try_refresh_interfaces() {
            self.schedule_refresh_retry(&error);
        }
    }

    fn try_refresh_interfaces(&mut self) -> io::Result<()> {
        // Watch before reading, so that no change in between is missed.
        self.cache.watch_virtual_ips(self.addresses.values().map(|address| address.ip).collect())?;
        let configured = self.addresses.values().filter_map(|address| address.interface.as_deref());
        watch_interfaces(&self.cache, configured.chain(self.virtual_macs.interfaces()), &self.to_loop)?;

        let snapshot = self.cache.snapshot()?;
        self.agent.forget_absent_adoptions(&snapshot);
        self.agent.review_precedence(&snapshot);
        self.report_foreign_addresses(&snapshot);

        let networks = snapshot.reduce_to_networks();
        for (resource, address) in &self.addresses {
            let address = self.virtual_macs.resolve_physical_interface(address, &networks, &self.agent);
            let interface =
                address.ok().and_then(|address| networks.placement(&address).ok()).map(|(link, _)| link.name.clone());
            if self.interfaces.get(resource) != Some(&interface) {
                watch_interfaces(&self.cache, interface.as_deref(), &self.to_loop)?;
                self.interfaces.insert(resource.clone(), interface.clone());
                self.to_loop.send_input(Input::AddressInterface { resource: resource.clone(), interface });
            }
        }

        // A daemon that has not received the list of virtual IPs yet keeps those of its configuration.
        if !self.addresses.is_empty() {
            self.third_machines.configure(|settings| {
                settings.virtual_ips = self.addresses.values().map(|address| address.ip).collect();
                settings.interfaces = self.interfaces.values().flatten().cloned().collect();
            });
        }

        let is_virtual = |name: &Option<String>| {
            name.as_ref().is_some_and(|name| snapshot.carrier(name) == hearth_net::Carrier::Unknown)
        };
        if self.may_need_client_interfaces && self.interfaces.values().all(is_virtual) {
            let names = client_interfaces::client_interfaces(&snapshot)?;
            watch_interfaces(&self.cache, names.iter().map(String::as_str), &self.to_loop)?;
            self.may_need_client_interfaces = names.is_empty();
        }
        Ok(())
    }

    /// Schedules another attempt after the addresses could not be listed. The previous results are kept, because a
    /// failed query does not mean that the addresses are gone.
    fn schedule_refresh_retry(&mut self, error: &io::Error) {
        if !std::mem::replace(&mut self.is_address_list_stale, true) {
            tracing::warn!("this node's addresses cannot be listed, retrying: {error}");
        }
        self.needs_refresh = true;
    }

    fn report_foreign_addresses(&mut self, snapshot: &NetworkSnapshot) {
        let snapshot = &self.agent.without_virtual_ips(snapshot);
        let find = |(resource, spec): (&ResourceId, &AddressSpec)| {
            let (address, link) = self.agent.find_unmanaged_address(spec, snapshot)?;
            let found = ForeignAddress { ip: address.ip, prefix: address.prefix, interface: link.name.clone() };
            Some((resource.clone(), found))
        };
        let foreign: BTreeMap<_, _> = self.addresses.iter().filter_map(find).collect();
        if foreign != self.foreign_addresses {
            self.foreign_addresses.clone_from(&foreign);
            self.to_loop.send_input(Input::ForeignAddresses(foreign));
        }
    }

    fn update_probe_targets(&mut self) {
        let snapshot = match self.cache.snapshot() {
            Ok(snapshot) => snapshot,
            Err(error) => {
                for resource in &self.probed_addresses {
                    self.to_loop
                        .send_input(Input::AddressProbeFailed { resource: resource.clone(), error: error.to_string() });
                }
                return self.schedule_refresh_retry(&error);
            }
        };

        let (mut targets, networks) = (Vec::new(), snapshot.reduce_to_networks());
        for resource in &self.probed_addresses {
            let Some(address) = self.addresses.get(resource) else { continue };
            let virtual_mac = self.virtual_macs.for_address(address).map(|virtual_mac| virtual_mac.mac);
            let address = self.virtual_macs.resolve_physical_interface(address, &networks, &self.agent);
            let subject = ProbeSubject::Resource(resource.clone());
            match address.and_then(|address| Ok(ProbeTarget::for_virtual_ip(subject, &address, &networks)?)) {
                Ok(target) => targets.push(ProbeTarget { virtual_mac, ..target }),
                Err(error) => {
                    let error = format!("{error:#}");
                    self.to_loop.send_input(Input::AddressProbeFailed { resource: resource.clone(), error });
                }
            }
        }

        for (node, addresses) in &self.probed_peers {
            let peer = |ip: &IpAddr| ProbeTarget::for_peer(ProbeSubject::Peer(node.clone(), *ip), *ip, &snapshot);
            // ha.cf is the same on both nodes, so the list may include local addresses, which are not the peer's.
            targets.extend(addresses.iter().filter(|ip| snapshot.find_address(**ip).next().is_none()).map(peer));
        }

        self.prober.set_targets(targets);
    }
}

/// Reports the carrier of the interfaces of the heartbeat paths in `config`, now and whenever it changes.
///
/// # Errors
/// The interfaces cannot be listed.
pub(crate) fn watch_heartbeat_interfaces(
    cache: &InterfaceCache,
    config: &Config,
    to_loop: &LoopSender,
) -> io::Result<()> {
    let names = config.cluster.heartbeat_paths.iter().filter_map(|path| match path {
        HeartbeatPath::Ucast { interface, .. }
        | HeartbeatPath::Bcast { interface, .. }
        | HeartbeatPath::Mcast { interface, .. }
        | HeartbeatPath::Mcast6 { interface, .. } => Some(interface.as_str()),
        HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => None,
    });
    watch_interfaces(cache, names, to_loop)
}

fn watch_interfaces<'a>(
    cache: &InterfaceCache,
    names: impl IntoIterator<Item = &'a str>,
    to_loop: &LoopSender,
) -> io::Result<()> {
    let carriers = cache.watch_interfaces(names)?;
    if !carriers.is_empty() {
        // The gate may not filter a new interface yet, and must do so before a virtual IP is started there.
        to_loop.send(LoopMessage::InterfacesChanged);
    }
    for (interface, carrier) in carriers {
        report_carrier(to_loop, interface, carrier);
    }
    Ok(())
}

fn report_carrier(to_loop: &LoopSender, interface: String, carrier: hearth_net::Carrier) {
    let carrier = match carrier {
        hearth_net::Carrier::Up => Carrier::Up,
        hearth_net::Carrier::Down => Carrier::Down,
        hearth_net::Carrier::Unknown => Carrier::Unknown,
    };
    to_loop.send_input(Input::CarrierChanged { interface, carrier });
}

fn report_third_machines(to_loop: &LoopSender, result: RoundResult) {
    to_loop.send_input(Input::ThirdMachinesProbed(match result {
        RoundResult::Answered => ThirdMachineProbe::Answered,
        RoundResult::Ambiguous => ThirdMachineProbe::Ambiguous,
        RoundResult::Unanswered => ThirdMachineProbe::Unanswered,
        RoundResult::NoTarget => ThirdMachineProbe::NoTarget,
    }));
}

/// Turns a probe event into an input for the controller. Runs on the prober's thread.
fn report_probe_event(to_loop: &LoopSender, event: ProbeEvent<ProbeSubject>) {
    match event {
        ProbeEvent::Sent { keys } => {
            let resource = |key| if let ProbeSubject::Resource(resource) = key { Some(resource) } else { None };
            let resources: Vec<ResourceId> = keys.into_iter().filter_map(resource).collect();
            if !resources.is_empty() {
                to_loop.send_input(Input::AddressProbesSent { resources });
            }
        }
        ProbeEvent::Responded { key: ProbeSubject::Resource(resource), mac, is_echo } => {
            to_loop.send_input(Input::AddressProbeAnswered { resource, hardware: mac, is_echo });
        }
        ProbeEvent::Failed { key: ProbeSubject::Resource(resource), reason } => {
            to_loop.send_input(Input::AddressProbeFailed { resource, error: reason });
        }
        ProbeEvent::Responded { key: ProbeSubject::Peer(node, _), mac, is_echo } => {
            let hardware = Some(mac).filter(|hardware| hardware != hearth_net::ECHO_RESPONDER);
            to_loop.send_input(Input::PeerAnswered { node, hardware, is_echo });
        }
        ProbeEvent::ProbedByPeer => to_loop.send_input(Input::ProbedByPeer),
        ProbeEvent::Proxy { key, mac } => {
            let subject = match key {
                ProbeSubject::Resource(resource) => resource.to_string(),
                ProbeSubject::Peer(_, ip) => ip.to_string(),
            };
            tracing::warn!(
                "ignoring the ARP or ND replies of {mac} for {subject}: they come from a table or a proxy (proxy ARP)"
            );
        }
        ProbeEvent::Failed { key: ProbeSubject::Peer(..), .. } => {}
    }
}
