//! What the kernel and the wire say about addresses, what is asked and announced there, and which scripts are missing.

mod lacking;
mod virtual_macs;

pub(crate) use lacking::missing_agents;

use crate::files::System;
use crate::messages::{News, Post};
use crate::urgent;
use hearth_config::{Config, Medium};
use hearth_controller::{AddressChange, Carrier, ForeignAddress, Input};
use hearth_net::address::HeartbeatPath;
use hearth_net::{
    AddressAgent, Announcer, AskEvent, Asker, Loss, NetEvent, Question, Relay, ScopedIp, Snapshot, Watch,
};
use hearth_types::{AddressSpec, NodeName, ResourceId, ResourceKind, ResourceSpec};
use lacking::Lacking;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use virtual_macs::VirtualMacs;

/// A watch that failed is started anew after this.
const AGAIN: Duration = Duration::from_millis(100);
/// Between two looks where addresses belong, unless interfaces changed.
const BETWEEN_LOOKS: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Resource(ResourceId),
    Peer(NodeName, IpAddr),
}

/// The network side of the main thread.
pub(crate) struct Network {
    post: Post,
    agent: Arc<AddressAgent>,
    announcer: Arc<Announcer>,
    asker: Asker<Subject>,
    events: mpsc::Receiver<NetEvent>,
    addresses: BTreeMap<ResourceId, AddressSpec>,
    homes: BTreeMap<ResourceId, Option<String>>,
    /// Addresses of this machine came or went since the last look at `homes`.
    changed: bool,
    looked_at: Instant,
    /// Whether the last attempt to list the addresses failed.
    is_stale: bool,
    /// The virtual IPs that something else has added on this node, as last reported.
    foreign: BTreeMap<ResourceId, ForeignAddress>,
    asked: Vec<ResourceId>,
    probed: BTreeMap<NodeName, Vec<IpAddr>>,
    lacking: Lacking,
    virtual_macs: VirtualMacs,
    /// The errors of the last attempt to restore the settings of virtual MACs.
    setting_errors: Vec<String>,
}

impl Network {
    /// Starts to watch. Needs the tokio runtime.
    ///
    /// # Errors
    /// Sockets are refused: CAP_NET_ADMIN or CAP_NET_RAW is missing.
    pub(crate) fn start(post: Post, agent: Arc<AddressAgent>, realtime: Option<u8>) -> io::Result<Network> {
        let (_, events) = Watch::start(agent.held())?;
        let teller = post.clone();
        let asker = Asker::telling(move || urgent::here(realtime), move |answer| answered(&teller, answer))?;
        let announcer = Arc::new(Announcer::new(agent.lists())?);
        match Relay::start(move || urgent::here(realtime)) {
            Ok(relay) => agent.pass_on_by(relay),
            Err(error) => tracing::warn!("requests that arrive during a planned move will not be relayed: {error}"),
        }
        Ok(Network {
            post,
            agent,
            announcer,
            asker,
            events,
            addresses: BTreeMap::new(),
            homes: BTreeMap::new(),
            changed: false,
            looked_at: Instant::now(),
            is_stale: false,
            foreign: BTreeMap::new(),
            asked: Vec::new(),
            probed: BTreeMap::new(),
            lacking: Lacking::default(),
            virtual_macs: VirtualMacs::default(),
            setting_errors: Vec::new(),
        })
    }

    /// Looks for the scripts of these files, and says which this machine lacks.
    pub(crate) fn look_for_scripts(&mut self, config: &Config, system: System) {
        self.virtual_macs.set_scripted(system.has_virtual_mac_script(), &self.agent);
        self.lacking.follow(config, system, self.post.clone());
    }

    /// Adopts those of the addresses that this node has permanently. The others stay foreign.
    pub(crate) fn adopt(&mut self, resources: &[ResourceSpec], media: &[Medium]) {
        let snapshot = match Snapshot::read() {
            Ok(snapshot) => snapshot,
            Err(error) => return tracing::warn!("cannot adopt addresses, because they cannot be listed: {error}"),
        };
        let path = |medium: &Medium| {
            let (interface, destination) = match medium {
                Medium::Ucast { interface, peer, .. } => (interface, *peer),
                Medium::Bcast { interface, .. } => (interface, Ipv4Addr::BROADCAST.into()),
                Medium::Mcast { interface, group, .. } => (interface, (*group).into()),
                Medium::Mcast6 { interface, group, .. } => (interface, (*group).into()),
                Medium::Serial { .. } | Medium::Disk { .. } => return None,
            };
            Some(HeartbeatPath { interface: interface.clone(), destination })
        };
        let paths: Vec<HeartbeatPath> = media.iter().filter_map(path).collect();
        for address in resources.iter().filter_map(ResourceSpec::address) {
            if let Err(reason) = self.agent.adopt(address, &snapshot, &paths) {
                tracing::warn!("{} is not adopted: {reason}", address.ip);
            }
        }
        self.changed = true;
    }

    /// The complete set of addresses; says for each where it would be served.
    pub(crate) fn guard(&mut self, resources: &[ResourceSpec]) {
        let address = |spec: &ResourceSpec| match &spec.kind {
            ResourceKind::Address(address) => Some((spec.id.clone(), address.clone())),
            _ => None,
        };
        self.addresses = resources.iter().filter_map(address).collect();
        self.virtual_macs.set_resources(resources, &self.agent);
        self.homes.retain(|id, _| self.addresses.contains_key(id));
        self.asker.set_in_use(self.addresses.values().map(|address| address.ip).collect());
        self.look_for_homes();
        // `ask` may have named these addresses before they were known here.
        if !self.asked.is_empty() {
            self.question();
        }
    }

    /// The complete set of addresses to ask the wire for, and how often.
    pub(crate) fn ask(&mut self, resources: Vec<ResourceId>, period: Duration) {
        self.asker.set_period(period);
        self.asked = resources;
        self.question();
    }

    /// The complete set of peers to probe.
    pub(crate) fn probe(&mut self, nodes: BTreeMap<NodeName, Vec<IpAddr>>) {
        self.probed = nodes;
        self.question();
    }

    /// Announces. An address that moved meanwhile is not let out by the gate.
    pub(crate) fn announce(&mut self, resources: &[ResourceId], burst: bool) {
        // The kernel reports no change of the ARP settings, so the periodic announcement checks them.
        self.restore_settings();
        for id in resources {
            let (Some(address), Some(Some(home))) = (self.addresses.get(id), self.homes.get(id)) else { continue };
            let interface = address.interface.as_ref().unwrap_or(home);
            let (announcer, interface, ip) = (self.announcer.clone(), interface.clone(), address.ip);
            tokio::spawn(async move {
                let result =
                    if burst { announcer.burst(&interface, ip).await } else { announcer.announce(&interface, ip) };
                if let Err(error) = result {
                    tracing::warn!("{error}");
                }
            });
        }
    }

    /// Waits for the next event and reports it. To be called again and again.
    pub(crate) async fn next(&mut self) {
        // Hundreds of addresses come and go together: one look is for many of them.
        let pause = BETWEEN_LOOKS.saturating_sub(self.looked_at.elapsed());
        tokio::select! {
            biased;
            event = self.events.recv() => match event {
                Some(event) => self.happened(event).await,
                None => self.watch_again("it ended").await,
            },
            () = tokio::time::sleep(pause), if self.changed => {
                self.look_for_homes();
                if self.is_stale && !self.changed {
                    self.is_stale = false;
                    self.question();
                }
            }
        }
    }

    async fn happened(&mut self, event: NetEvent) {
        match event {
            NetEvent::Carrier { interface, carrier: hearth_net::Carrier::Down }
                if self.virtual_macs.is_changing(&interface) => {}
            NetEvent::Carrier { interface, carrier } => {
                let carrier = match carrier {
                    hearth_net::Carrier::Up => Carrier::Up,
                    hearth_net::Carrier::Down => Carrier::Down,
                    hearth_net::Carrier::Unknown => Carrier::Unknown,
                };
                self.post.input(Input::CarrierChanged { interface, carrier });
            }
            NetEvent::Interfaces => {
                self.post.send(News::Interfaces);
                self.look_for_homes();
                self.question();
            }
            NetEvent::Addresses => self.changed = true,
            NetEvent::Settings => self.restore_settings(),
            NetEvent::Relocated { interface } => self.announce_on(&interface),
            NetEvent::Lost { ip, loss } => self.changed(
                ip,
                match loss {
                    Loss::Removed => AddressChange::Removed,
                    Loss::Expired => AddressChange::Expired,
                    Loss::InterfaceGone => AddressChange::InterfaceGone,
                },
            ),
            NetEvent::LifetimeChanged { ip } => self.changed(ip, AddressChange::LifetimeChanged),
            NetEvent::Failed { error } => self.watch_again(&error).await,
        }
    }

    /// Announces the addresses that this node is serving on an interface, or on a virtual MAC above it (R-TAKE-7).
    fn announce_on(&mut self, interface: &String) {
        let is_affected = |(id, address): &(&ResourceId, &AddressSpec)| {
            let home = self.homes.get(*id).and_then(Option::as_ref);
            let interfaces = [home, address.interface.as_ref()];
            interfaces.contains(&Some(interface)) && self.agent.is_serving(address)
        };
        let resources: Vec<ResourceId> = self.addresses.iter().filter(is_affected).map(|(id, _)| id.clone()).collect();
        self.announce(&resources, true);
    }

    fn restore_settings(&mut self) {
        let errors = self.agent.restore_virtual_mac_settings();
        for error in errors.iter().filter(|error| !self.setting_errors.contains(error)) {
            tracing::warn!("clients may not reach a virtual MAC: {error}");
        }
        self.setting_errors = errors;
    }

    fn changed(&self, ip: ScopedIp, change: AddressChange) {
        for resource in
            self.addresses.iter().filter(|(_, address)| ScopedIp::from(*address) == ip).map(|(id, _)| id.clone())
        {
            self.post.input(Input::AddressChanged { resource, change });
        }
    }

    async fn watch_again(&mut self, why: &str) {
        tracing::warn!("the kernel's network events were lost ({why}); subscribing again");
        tokio::time::sleep(AGAIN).await;
        match Watch::start(self.agent.held()) {
            Ok((_, events)) => {
                self.events = events;
                self.post.send(News::Interfaces);
                self.look_for_homes();
            }
            Err(error) => tracing::error!("cannot subscribe to the kernel's network events: {error}"),
        }
    }

    fn look_for_homes(&mut self) {
        (self.changed, self.looked_at) = (false, Instant::now());
        let snapshot = match Snapshot::read() {
            Ok(snapshot) => snapshot,
            Err(error) => return self.retry_later(&error),
        };
        self.agent.forget_absent(&snapshot);
        self.agent.review_precedence(&snapshot);
        self.report_foreign(&snapshot);
        let networks = snapshot.networks();
        for (resource, address) in &self.addresses {
            let address = self.virtual_macs.on_network(address, &networks, &self.agent);
            let interface = address.and_then(|address| networks.home(&address).map(|(link, _)| link.name.clone())).ok();
            if self.homes.get(resource) != Some(&interface) {
                self.homes.insert(resource.clone(), interface.clone());
                self.post.input(Input::AddressHome { resource: resource.clone(), interface });
            }
        }
    }

    /// Keeps what is known and schedules another attempt: a list that cannot be read is not an empty list.
    fn retry_later(&mut self, error: &io::Error) {
        if !std::mem::replace(&mut self.is_stale, true) {
            tracing::warn!("this node's addresses cannot be listed, retrying: {error}");
        }
        self.changed = true;
    }

    fn report_foreign(&mut self, snapshot: &Snapshot) {
        let snapshot = &self.agent.without_own(snapshot);
        let find = |(resource, spec): (&ResourceId, &AddressSpec)| {
            let (address, link) = self.agent.find_foreign(spec, snapshot)?;
            let found = ForeignAddress { ip: address.ip, prefix: address.prefix, interface: link.name.clone() };
            Some((resource.clone(), found))
        };
        let foreign: BTreeMap<_, _> = self.addresses.iter().filter_map(find).collect();
        if foreign != self.foreign {
            self.foreign.clone_from(&foreign);
            self.post.input(Input::ForeignAddresses(foreign));
        }
    }

    fn question(&mut self) {
        let snapshot = match Snapshot::read() {
            Ok(snapshot) => snapshot,
            Err(error) => {
                for resource in &self.asked {
                    self.post.input(Input::WireTrouble { resource: resource.clone(), trouble: error.to_string() });
                }
                return self.retry_later(&error);
            }
        };
        let (mut questions, networks) = (Vec::new(), snapshot.networks());
        for resource in &self.asked {
            let Some(address) = self.addresses.get(resource) else { continue };
            let virtual_mac = self.virtual_macs.of(address).map(|it| it.mac);
            let address = self.virtual_macs.on_network(address, &networks, &self.agent);
            match address
                .and_then(|address| Question::address(Subject::Resource(resource.clone()), &address, &networks))
            {
                Ok(question) => questions.push(Question { virtual_mac, ..question }),
                Err(trouble) => self.post.input(Input::WireTrouble { resource: resource.clone(), trouble }),
            }
        }
        for (node, addresses) in &self.probed {
            let peer = |ip: &IpAddr| Question::peer(Subject::Peer(node.clone(), *ip), *ip, &snapshot);
            // ha.cf is the same on both nodes: of its addresses those of this machine are not the peer's.
            questions.extend(addresses.iter().filter(|ip| snapshot.holders(**ip).next().is_none()).map(peer));
        }
        self.asker.set(questions);
    }
}

/// What came of asking the wire, told on the thread that asks.
fn answered(post: &Post, answer: AskEvent<Subject>) {
    match answer {
        AskEvent::Asked { keys } => {
            let resource = |key| if let Subject::Resource(resource) = key { Some(resource) } else { None };
            let resources: Vec<ResourceId> = keys.into_iter().filter_map(resource).collect();
            if !resources.is_empty() {
                post.input(Input::WireRound { resources });
            }
        }
        AskEvent::Answered { key: Subject::Resource(resource), hardware, is_echo } => {
            post.input(Input::WireAnswered { resource, hardware, is_echo });
        }
        AskEvent::Trouble { key: Subject::Resource(resource), trouble } => {
            post.input(Input::WireTrouble { resource, trouble });
        }
        AskEvent::Answered { key: Subject::Peer(node, _), hardware, is_echo } => {
            let hardware = Some(hardware).filter(|hardware| hardware != hearth_net::ECHO);
            post.input(Input::PeerAnswered { node, hardware, is_echo });
        }
        AskEvent::Proxy { key, hardware } => {
            let subject = match key {
                Subject::Resource(resource) => resource.to_string(),
                Subject::Peer(_, ip) => ip.to_string(),
            };
            tracing::warn!(
                "ignoring the ARP or ND replies of {hardware} for {subject}: they come from a table or a proxy (proxy ARP)"
            );
        }
        AskEvent::Trouble { key: Subject::Peer(..), .. } => {}
    }
}
