//! The real state outside the controllers: hosts, links, operator commands and the timeline. The checkers see only
//! this.

pub(super) mod excuses;
mod features;

use crate::Mutant;
use crate::clock::Clock;
use crate::database::Server;
use crate::disk_state::SharedDisk;
use crate::host::Host;
use crate::layout::{Layout, LinkKind};
use crate::network::Network;
use crate::rng::Rng;
use crate::third_machines::RouterMode;
use excuses::Excuses;
use hearth_api::{Request, Status};
use hearth_config::Config;
use hearth_types::{EpochName, REPLICATION_WIRE_VERSION, ResourceId, ResourceKind, ResourceSpec, Timestamp};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

/// A command that the operator has given.
#[derive(Clone, Debug)]
pub struct OperatorCommand {
    /// The node on which the command was given.
    pub node: usize,
    /// The incarnation of the daemon that received the command.
    pub incarnation: u64,
    /// The request that was sent to the daemon.
    pub request: Request,
    /// The time at which the command was given.
    pub at: Timestamp,
    /// True if the daemon has sent its final reply.
    pub done: bool,
}

/// The state of the simulated world, without the event queue and the checkers.
#[derive(Clone)]
pub struct Site {
    /// The current real time.
    pub now: Timestamp,
    /// The description of the cluster.
    pub layout: Layout,
    /// The longest deadtime that any node has had. The manual says that a failover may take that long.
    pub longest_deadtime: std::time::Duration,
    /// The hosts, by node index.
    pub hosts: Vec<Host>,
    /// The database server of each host; empty unless the layout has a replicated resource.
    pub servers: Vec<Server>,
    /// The links between the hosts.
    pub network: Network,
    /// The behaviour of the default router, if the layout has one.
    pub router: RouterMode,
    /// The disk that all hosts share.
    pub shared_disk: SharedDisk,
    /// The nodes that have a key to write to the service disks; `None` if no key is needed.
    pub disk_keys: Option<BTreeSet<usize>>,
    /// The situations in which two owners are currently permitted.
    pub excuses: Excuses,
    /// The operator's commands, by token.
    pub commands: BTreeMap<u64, OperatorCommand>,
    /// The resources whose agent has really failed. The cluster cannot know whether they would work by now.
    pub failed_agents: BTreeSet<ResourceId>,
    /// The time at which the last command to a faulty power switch is answered or times out.
    pub slow_fence_ends_at: Timestamp,
    /// The time at which the operator last cleared failures during the recovery phase.
    pub cleared_at: Option<Timestamp>,
    /// The node to which the provider sends the packets for each address.
    pub provider_assignments: BTreeMap<std::net::IpAddr, usize>,
    /// The variant of the files in each version that `hearth apply` has stored, by the version's id.
    pub versions: BTreeMap<u64, usize>,
    /// The list of nodes in each configuration version that changes it, by version id.
    pub node_lists: BTreeMap<u64, Vec<hearth_types::NodeName>>,
    /// The highest wire version that any node has had in use.
    pub wire_version: u8,
    /// The faults, commands and hardware actions so far, in real time.
    pub timeline: Vec<(Timestamp, String)>,
    /// The defect that is injected on purpose, if any.
    pub mutant: Option<Mutant>,
    /// The nodes that every ha.cf lists once the operator has completed a change to the list.
    pub final_node_list: Option<Vec<usize>>,
    /// For each node and resource, the key of the operation after which the driver repeats its monitor.
    pub driver_monitor_keys: BTreeMap<(usize, ResourceId), u64>,
    /// The actions of the simulated OCF agents and their nodes, if the journal is enabled.
    pub journal: Option<Vec<crate::crm::JournalEntry>>,
    /// The last result of [`Site::has_duplicates`], with the count of changes for which it is valid.
    duplicates_cache: Cell<Option<(u64, bool)>>,
}

/// Returns a node's files as a daemon with the defect `mutant` understands them.
pub(crate) fn node_config_with_mutant(layout: &Layout, node: usize, variant: usize, mutant: Option<Mutant>) -> Config {
    let mut config = layout.config(node, variant);
    let resources = config.resources.groups.iter_mut().flat_map(|group| &mut group.resources);
    let services = resources.filter(|spec| spec.kind == ResourceKind::Script && !spec.is_promoted_role());
    match mutant {
        Some(Mutant::AssumesConsent) => config.cluster.unfenced_takeover = Some(true),
        Some(Mutant::WitnessRuns) => config.resources.witnesses.clear(),
        Some(Mutant::ForgetsStateless) => {
            services.for_each(|spec| _ = spec.exclusive_objects.insert(format!("script:{}", spec.id)))
        }
        Some(Mutant::MakesAllStateless) => services.for_each(|spec| spec.exclusive_objects.clear()),
        _ => {}
    }
    config
}

impl Site {
    pub(crate) fn new(layout: Layout, seed: u64, mutant: Option<Mutant>) -> Site {
        let mut rng = Rng::new(seed, "clocks");
        let host = |node: usize| {
            // Any two clocks differ by at most 5 % (R-LEASE-9).
            let rate = match mutant {
                Some(Mutant::ClockDrifts) => {
                    if node.is_multiple_of(2) {
                        800
                    } else {
                        1200
                    }
                }
                _ if layout.drift => 976 + rng.below(49),
                _ => 1000,
            };

            let mut config = node_config_with_mutant(&layout, node, 0, mutant);
            config.cluster.permits.unfenced &= mutant != Some(Mutant::NeverTakesOver);
            if mutant == Some(Mutant::NeverExpiresFailures) {
                config.cluster.timing.failure_timeout = None;
            }
            if mutant == Some(Mutant::ShortDeadtime) && node == 0 {
                let timing = &mut config.cluster.timing;
                timing.deadtime /= 8;
                timing.keepalive /= 8;
                timing.warntime /= 8;
            }

            let host_rng = Rng::new(seed, &format!("machine {node}"));
            let probe_rng = Rng::new(seed, &format!("third machines {node}"));
            let mut host =
                Host::new(config, Clock::boot(Timestamp::ZERO, rate), layout.links.len(), host_rng, probe_rng);
            host.agents.trusts_status = mutant == Some(Mutant::TrustsStatus);
            host
        };

        let hosts: Vec<Host> = (0..layout.names.len()).map(host).collect();
        let has_database = layout.variants.iter().flatten().any(|group| group.replicated().next().is_some());
        let first_data_node = usize::from(layout.witness == Some(0));
        let server = |node: usize| Server::new(node == first_data_node, Rng::new(seed, &format!("database {node}")));
        Site {
            servers: (0..hosts.len()).filter(|_| has_database).map(server).collect(),
            now: Timestamp(1_000_000),
            network: Network::new(layout.links.clone(), hosts.len(), seed),
            router: RouterMode::Works,
            excuses: Excuses::new(&layout),
            hosts,
            shared_disk: SharedDisk::new(&layout.names),
            disk_keys: None,
            longest_deadtime: layout.timing.deadtime,
            layout,
            commands: BTreeMap::new(),
            failed_agents: BTreeSet::new(),
            slow_fence_ends_at: Timestamp::ZERO,
            cleared_at: None,
            provider_assignments: BTreeMap::new(),
            versions: BTreeMap::new(),
            node_lists: BTreeMap::new(),
            wire_version: hearth_wire::OLDEST_VERSION,
            timeline: Vec::new(),
            mutant,
            final_node_list: None,
            driver_monitor_keys: BTreeMap::new(),
            journal: None,
            duplicates_cache: Cell::new(None),
        }
    }

    /// Returns true if `node`, which announces `epoch`, cannot know about any other epoch. This requires, for every
    /// node in another epoch, that the two node lists differ and that neither node has received the other's epoch since
    /// it booted.
    pub fn is_unaware_of_other_epochs(&self, node: usize, epoch: &EpochName) -> bool {
        let host = &self.hosts[node];
        let is_in_other_epoch = |other: &&usize| {
            let state = self.hosts[**other].controller.as_ref().and_then(|controller| controller.cluster_state());
            state.is_some_and(|state| state.epoch != *epoch)
        };
        let nodes: Vec<usize> = self.nodes().collect();
        nodes.iter().filter(is_in_other_epoch).all(|other| {
            let peer = &self.hosts[*other];
            let has_seen_epoch = |host: &Host, sender: usize| {
                host.peers_seen_since_boot & (1 << sender) != 0 && host.epoch_announcers & (1 << sender) != 0
            };
            let has_seen = has_seen_epoch(host, *other) || has_seen_epoch(peer, node);
            let peer_state = peer.controller.as_ref().and_then(|controller| controller.cluster_state());
            let agreed = peer_state.map(|state| &state.node_order);
            let has_other_list = agreed.is_some_and(|agreed| !agreed.is_empty() && *agreed != host.node_list);
            !has_seen && (has_other_list || peer.node_list != host.node_list)
        })
    }

    /// Returns true if the cluster is a pair, in which a node may continue alone with a permit. While a third node is
    /// being added, the cluster remains a pair until some cluster state contains that node.
    pub fn is_pair(&self) -> bool {
        let knows_third_node = |host: &Host| {
            let state = host.controller.as_ref().and_then(|controller| controller.cluster_state());
            state.is_some_and(|state| {
                let third = self.layout.names.get(2);
                state.node_order.len() > 2 || state.voters.iter().any(|voter| Some(&voter.name) == third)
            })
        };
        let is_growing = self.hosts.len() == 3 && self.layout.adds_node;
        self.hosts.len() == 2 || (is_growing && !self.hosts.iter().any(knows_third_node))
    }

    /// Returns true if no other daemon lists this node, because it has not been added yet or was removed.
    pub fn is_unlisted(&self, node: usize) -> bool {
        let name = &self.layout.names[node];
        let mut others =
            self.hosts.iter().enumerate().filter(|(other, host)| *other != node && host.controller.is_some());
        self.layout.changing_node == Some(node) && !others.any(|(_, host)| host.node_list.contains(name))
    }

    /// Returns the nodes that are members once the cluster has recovered.
    pub fn final_nodes(&self) -> Vec<usize> {
        self.final_node_list.clone().unwrap_or_else(|| self.nodes().collect())
    }

    /// Returns true if an operator has ever run `hearth node confirm-off` on this node.
    pub(crate) fn has_confirmed_off(&self, node: usize) -> bool {
        self.commands.values().any(|it| it.node == node && matches!(it.request, Request::ConfirmOff { .. }))
    }

    /// Returns true if an operator has ever run `hearth promote`.
    pub(crate) fn was_promotion_forced(&self) -> bool {
        self.commands.values().any(|command| matches!(command.request, Request::Promote { .. }))
    }

    /// Returns the name of a node.
    pub fn name(&self, node: usize) -> &str {
        self.layout.names[node].as_str()
    }

    /// Returns the indices of all nodes.
    pub fn nodes(&self) -> std::ops::Range<usize> {
        0..self.hosts.len()
    }

    /// Returns true if a probe or its response gets through on a link in one direction.
    pub fn probe_passes(&self, from: usize, to: usize, link: usize) -> bool {
        self.reaches(from, to, link) && self.mutant != Some(Mutant::IgnoresProbeResponses)
    }

    /// Returns true if the kernels of two nodes can answer each other's probes. A response returns on the link of its probe.
    pub(crate) fn can_probe(&self, first: usize, second: usize) -> bool {
        let mut networks = (0..self.layout.links.len()).filter(|link| self.layout.links[*link] == LinkKind::Network);
        networks.any(|link| self.reaches(first, second, link) && self.reaches(second, first, link))
    }

    /// Returns true if a link physically carries packets in one direction, regardless of the daemons.
    pub fn reaches(&self, from: usize, to: usize, link: usize) -> bool {
        let (sender, receiver) = (&self.hosts[from], &self.hosts[to]);
        let is_connected = sender.forwards(link) && receiver.forwards(link);
        sender.is_kernel_running()
            && receiver.is_kernel_running()
            && is_connected
            && self.network.is_uncut(from, to, link)
    }

    /// Returns true if heartbeats get through on a link in one direction.
    pub fn carries_heartbeats(&self, from: usize, to: usize, link: usize) -> bool {
        let (sender, receiver) = (&self.hosts[from], &self.hosts[to]);
        let blocked = receiver.drops_heartbeats || sender.port_taken || receiver.port_taken;
        self.layout.heartbeat_links().contains(&link)
            && self.reaches(from, to, link)
            && !(blocked && self.layout.links[link] == LinkKind::Network)
    }

    /// Returns true if heartbeats get through in both directions, and both nodes have the same key.
    pub fn can_communicate(&self, first: usize, second: usize) -> bool {
        let has_path = |from, to| (0..self.layout.links.len()).any(|link| self.carries_heartbeats(from, to, link));
        let [first_key, second_key] = [first, second].map(|node| self.hosts[node].uses_wrong_key);
        has_path(first, second) && has_path(second, first) && first_key == second_key
    }

    /// Returns true if the resources on a node can write to the service disks.
    pub fn can_write(&self, node: usize) -> bool {
        self.disk_keys.as_ref().is_none_or(|disk_keys| disk_keys.contains(&node))
    }

    /// Returns the nodes on which a resource is running, or an address is configured.
    pub fn running_on(&self, resource: &ResourceId) -> Vec<usize> {
        self.nodes().filter(|node| self.hosts[*node].kernel.is_running(resource)).collect()
    }

    /// Returns true if a resource is running on a node, whichever kind of agent manages it.
    pub fn is_running(&self, node: usize, spec: &ResourceSpec) -> bool {
        let kernel = &self.hosts[node].kernel;
        kernel.is_running(&spec.id) || kernel.services.contains_key(spec.primitive())
    }

    /// Returns true if a resource is declared stateless, regardless of how a daemon treats it.
    pub fn is_stateless(&self, resource: &ResourceId) -> bool {
        let mut specs = self.layout.variants.iter().flatten().flat_map(|group| &group.resources);
        specs.any(|spec| spec.id == *resource && spec.exclusive_objects.is_empty())
    }

    /// Returns the newest wire version that a package supports, or that has been in use. A test can install the package
    /// of a future release, which differs only in this number.
    pub fn newest_version(&self) -> u8 {
        self.hosts.iter().map(|host| host.package_version).fold(self.wire_version, u8::max)
    }

    /// Returns the wire version that a complete cluster should use. Only a replicated resource needs the version that adds
    /// the in-sync sets.
    pub fn expected_version(&self) -> u8 {
        match self.newest_version() {
            REPLICATION_WIRE_VERSION if self.servers.is_empty() => self.wire_version.max(REPLICATION_WIRE_VERSION - 1),
            newest => newest,
        }
    }

    /// Returns true if a node's daemon is too old for the wire version in use. Such a node is not a member.
    pub fn is_outdated(&self, node: usize) -> bool {
        self.hosts[node].config.cluster.wire_version < self.wire_version
    }

    /// Returns the current status of a node's daemon, as altered by the mutant; `None` if no daemon is running.
    pub fn status(&self, node: usize) -> Option<Status> {
        let host = &self.hosts[node];
        if let Some(old) = host.stale_status.as_ref().filter(|_| self.mutant == Some(Mutant::StaleStatus)) {
            return Some(old.clone());
        }
        let mut status = host.status(self.now)?;
        if self.mutant == Some(Mutant::GivesNoReasons) {
            status.groups.iter_mut().for_each(|group| group.reason.clear());
        }
        Some(status)
    }

    /// Returns true if any resource or address is active on two nodes.
    pub fn has_duplicates(&self) -> bool {
        let changes = self.hosts.iter().map(|host| host.kernel.running.change_count()).sum();

        if let Some((_, has_duplicates)) =
            self.duplicates_cache.get().filter(|(cached_changes, _)| *cached_changes == changes)
        {
            return has_duplicates;
        }

        let mut seen = BTreeSet::new();
        let mut running = self.hosts.iter().flat_map(|host| host.kernel.running.keys());
        let has_duplicates = running.any(|id| !seen.insert(id));
        self.duplicates_cache.set(Some((changes, has_duplicates)));
        has_duplicates
    }

    /// Returns true if the checkers must see the passing of time: something is excused, nodes are separated, or a
    /// resource runs twice.
    pub(crate) fn needs_time_checks(&self) -> bool {
        let is_separated = |node: usize| {
            let host = &self.hosts[node];
            let is_cut_off_from = |other: usize| self.hosts[other].powered && !self.can_communicate(node, other);
            let has_fault = !host.is_responsive() || host.silent_ports.contains(&true);
            host.powered && (has_fault || (node + 1..self.hosts.len()).any(is_cut_off_from))
        };
        self.excuses.is_active()
            || (!self.is_fully_connected() && self.nodes().any(is_separated))
            || self.has_duplicates()
    }

    /// Returns true if every powered host has a responsive daemon, no link is unplugged, cut or blocked, and all keys
    /// are equal. This is a cheap test for the common case.
    fn is_fully_connected(&self) -> bool {
        let mut powered = self.hosts.iter().filter(|host| host.powered);
        let wrong_key = self.hosts.iter().find(|host| host.powered).is_some_and(|host| host.uses_wrong_key);
        let has_uncut_links = !self.layout.links.is_empty() && self.network.cut.is_empty();
        let can_receive = |host: &Host| !host.drops_heartbeats && !host.port_taken && host.has_working_ports();
        has_uncut_links
            && powered.all(|host| host.is_responsive() && host.uses_wrong_key == wrong_key && can_receive(host))
    }
}
