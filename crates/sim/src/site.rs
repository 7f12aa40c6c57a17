//! Everything outside of the nodes' heads: machines, links, orders, and what was done. Checkers see this and no more.

mod features;

use crate::Mutant;
use crate::clock::Clock;
use crate::excuse::Excuse;
use crate::layout::{Layout, LinkKind};
use crate::machine::Machine;
use crate::network::Network;
use crate::rng::Rng;
use crate::shared::Bytes;
use hearth_config::Config;
use hearth_control::{Request, Status};
use hearth_types::{EpochName, ResourceId, ResourceKind, ResourceSpec, Timestamp};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

/// An order that a person gave.
#[derive(Clone, Debug)]
pub struct Order {
    /// On which machine.
    pub node: usize,
    /// In which run of its daemon.
    pub run: u64,
    /// The command.
    pub request: Request,
    /// When it was given.
    pub at: Timestamp,
    /// Whether it was answered.
    pub done: bool,
}

/// The world without the checkers.
#[derive(Clone)]
pub struct Site {
    /// True time.
    pub now: Timestamp,
    /// What the cluster is made of.
    pub layout: Layout,
    /// The longest deadtime that any node has had. The manual says that a failover may take that long.
    pub longest_deadtime: std::time::Duration,
    /// Its machines, by number.
    pub machines: Vec<Machine>,
    /// Its links.
    pub network: Network,
    /// The disk that they share.
    pub shared: Bytes,
    /// Machines that the service disks let write, where a key is needed for that; none: all may.
    pub keys: Option<BTreeSet<usize>>,
    /// When two owners are permitted.
    pub excuse: Excuse,
    /// By token.
    pub orders: BTreeMap<u64, Order>,
    /// Resources whose agent has really failed. Nobody can know whether it would work by now.
    pub failed_agents: BTreeSet<ResourceId>,
    /// When the last fence that was ordered from a faulty power switch is answered, or times out.
    pub slow_fence_ends_at: Timestamp,
    /// When an operator last cleared failures, while everything heals.
    pub cleared_at: Option<Timestamp>,
    /// The node to which the provider sends the packets for each address.
    pub assigned: BTreeMap<std::net::IpAddr, usize>,
    /// The variant of the files in each version that `hearth apply` has stored, by the version's id.
    pub versions: BTreeMap<u64, usize>,
    /// The highest wire version that any node has had in use.
    pub wire_version: u8,
    /// What was done, in true time.
    pub story: Vec<(Timestamp, String)>,
    /// What is broken on purpose.
    pub mutant: Option<Mutant>,
    /// The machines that the files of all name in the end, once somebody has seen to that.
    pub list: Option<Vec<usize>>,
    /// Behind which operation a driver looks at a resource of its machine.
    pub watched: BTreeMap<(usize, ResourceId), u64>,
    /// What the simulated OCF agents and their nodes did, if that is wanted.
    pub journal: Option<Vec<crate::crm::Entry>>,
    /// [`Site::doubles`] as it was found last, and by how many changes of what runs.
    doubled: Cell<Option<(u64, bool)>>,
}

/// Returns a node's files as a daemon with the defect `mutant` understands them.
pub(crate) fn configuration(layout: &Layout, node: usize, variant: usize, mutant: Option<Mutant>) -> Config {
    let mut config = layout.config(node, variant);
    let resources = config.resources.groups.iter_mut().flat_map(|group| &mut group.resources);
    let services = resources.filter(|it| it.kind == ResourceKind::Script && !it.is_promoted_role());
    match mutant {
        Some(Mutant::WitnessRuns) => config.resources.witnesses.clear(),
        Some(Mutant::ForgetsStateless) => services.for_each(|it| _ = it.owns.insert(format!("script:{}", it.id))),
        Some(Mutant::MakesAllStateless) => services.for_each(|it| it.owns.clear()),
        _ => {}
    }
    config
}

impl Site {
    pub(crate) fn new(layout: Layout, seed: u64, mutant: Option<Mutant>) -> Site {
        let mut rng = Rng::new(seed, "clocks");
        let machine = |node: usize| {
            // R-LEASE-9: any two clocks differ by at most 5 %.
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
            let mut config = configuration(&layout, node, 0, mutant);
            config.cluster.permits.unfenced &= mutant != Some(Mutant::NeverTakesOver);
            if mutant == Some(Mutant::NeverForgets) {
                config.cluster.timing.failure_timeout = None;
            }
            if mutant == Some(Mutant::Impatient) && node == 0 {
                let timing = &mut config.cluster.timing;
                timing.deadtime /= 8;
                timing.keepalive /= 8;
                timing.warntime /= 8;
            }
            let own = Rng::new(seed, &format!("machine {node}"));
            let mut machine = Machine::new(config, Clock::boot(Timestamp::ZERO, rate), layout.links.len(), own);
            machine.agents.believes = mutant == Some(Mutant::BelievesStatus);
            machine
        };
        let machines: Vec<Machine> = (0..layout.names.len()).map(machine).collect();
        Site {
            now: Timestamp(1_000_000),
            network: Network::new(layout.links.clone(), machines.len(), seed),
            excuse: Excuse::new(machines.len()),
            machines,
            shared: Bytes::new(&layout.names),
            keys: None,
            longest_deadtime: layout.timing.deadtime,
            layout,
            orders: BTreeMap::new(),
            failed_agents: BTreeSet::new(),
            slow_fence_ends_at: Timestamp::ZERO,
            cleared_at: None,
            assigned: BTreeMap::new(),
            versions: BTreeMap::new(),
            wire_version: hearth_wire::OLDEST_VERSION,
            story: Vec::new(),
            mutant,
            list: None,
            watched: BTreeMap::new(),
            journal: None,
            doubled: Cell::new(None),
        }
    }

    /// Whether a machine that states an epoch goes by other files than all that are in another one, and neither it nor they
    /// have heard of the other's epoch since they booted.
    pub fn are_strangers(&self, node: usize, epoch: &EpochName) -> bool {
        let machine = &self.machines[node];
        let elsewhere = |other: &&usize| {
            let record = self.machines[**other].controller.as_ref().and_then(|it| it.record());
            record.is_some_and(|record| record.epoch != *epoch)
        };
        let all: Vec<usize> = self.nodes().collect();
        all.iter().filter(elsewhere).all(|other| {
            let theirs = &self.machines[*other];
            let told = |machine: &Machine, of: usize| {
                machine.heard_since_boot & (1 << of) != 0 && machine.told_epoch & (1 << of) != 0
            };
            let heard = told(machine, *other) || told(theirs, node);
            let agreed = theirs.controller.as_ref().and_then(|it| it.record()).map(|record| &record.node_order);
            let by_another = agreed.is_some_and(|agreed| !agreed.is_empty() && *agreed != machine.listed);
            !heard && (by_another || theirs.listed != machine.listed)
        })
    }

    /// Whether one of the first two machines may go on alone by a permit: there are no more, or none has agreed on more.
    pub fn is_pair(&self) -> bool {
        let agreed = |machine: &Machine| {
            let record = machine.controller.as_ref().and_then(|it| it.record());
            record.is_some_and(|record| {
                let third = self.layout.names.get(2);
                record.node_order.len() > 2 || record.voters.iter().any(|voter| Some(&voter.name) == third)
            })
        };
        let grows = self.machines.len() == 3 && self.layout.is_to_come;
        self.machines.len() == 2 || (grows && !self.machines.iter().any(agreed))
    }

    /// Whether a machine is in nobody's list but its own: it was not added yet, or was taken out.
    pub fn is_outside(&self, node: usize) -> bool {
        let name = &self.layout.names[node];
        let mut others =
            self.machines.iter().enumerate().filter(|(other, it)| *other != node && it.controller.is_some());
        self.layout.moving == Some(node) && !others.any(|(_, machine)| machine.listed.contains(name))
    }

    /// The machines that take part once everything has healed.
    pub fn all(&self) -> Vec<usize> {
        self.list.clone().unwrap_or_else(|| self.nodes().collect())
    }

    /// Name of a machine.
    pub fn name(&self, node: usize) -> &str {
        self.layout.names[node].as_str()
    }

    /// Numbers of all machines.
    pub fn nodes(&self) -> std::ops::Range<usize> {
        0..self.machines.len()
    }

    /// Whether what somebody asks on a network, or answers, arrives.
    pub fn passes(&self, from: usize, to: usize, link: usize) -> bool {
        self.reaches(from, to, link) && self.mutant != Some(Mutant::IgnoresWire)
    }

    /// Whether a link carries anything in one direction, whatever daemons do.
    pub fn reaches(&self, from: usize, to: usize, link: usize) -> bool {
        let (one, other) = (&self.machines[from], &self.machines[to]);
        let lit = one.carrier[link] && other.carrier[link];
        one.lives() && other.lives() && lit && self.network.passes(from, to, link)
    }

    /// Whether heartbeats pass on a link in one direction.
    pub fn carries(&self, from: usize, to: usize, link: usize) -> bool {
        let (one, other) = (&self.machines[from], &self.machines[to]);
        let blocked = other.deaf || one.port_taken || other.port_taken;
        self.reaches(from, to, link) && !(blocked && self.layout.links[link] == LinkKind::Network)
    }

    /// Whether some link carries heartbeats both ways, and each can read those of the other.
    pub fn together(&self, one: usize, other: usize) -> bool {
        let any = |from, to| (0..self.layout.links.len()).any(|link| self.carries(from, to, link));
        let [one_key, other_key] = [one, other].map(|node| self.machines[node].key_in_use);
        any(one, other) && any(other, one) && one_key == other_key
    }

    /// Whether what runs on a machine can write to the service disks.
    pub fn writes(&self, node: usize) -> bool {
        self.keys.as_ref().is_none_or(|keys| keys.contains(&node))
    }

    /// Machines on which a resource runs, or an address is set.
    pub fn running_on(&self, resource: &ResourceId) -> Vec<usize> {
        self.nodes().filter(|node| self.machines[*node].kernel.runs(resource)).collect()
    }

    /// Returns true if a resource is running on a node, whichever kind of agent manages it.
    pub fn runs(&self, node: usize, spec: &ResourceSpec) -> bool {
        let kernel = &self.machines[node].kernel;
        kernel.runs(&spec.id) || kernel.services.contains_key(spec.primitive())
    }

    /// Returns true if a resource is declared stateless, whatever a daemon makes of that.
    pub fn is_stateless(&self, resource: &ResourceId) -> bool {
        let mut specs = self.layout.variants.iter().flatten().flat_map(|group| &group.resources);
        specs.any(|spec| spec.id == *resource && spec.owns.is_empty())
    }

    /// Returns true if a node's daemon is too old for the wire version in use. Such a node is not a member.
    pub fn is_outdated(&self, node: usize) -> bool {
        self.machines[node].config.cluster.wire_version < self.wire_version
    }

    /// What a daemon says of the cluster now.
    pub fn status(&self, node: usize) -> Option<Status> {
        let machine = &self.machines[node];
        if let Some(old) = machine.old_status.as_ref().filter(|_| self.mutant == Some(Mutant::StatusStandsStill)) {
            return Some(old.clone());
        }
        let mut status = machine.status(self.now)?;
        if self.mutant == Some(Mutant::GivesNoReasons) {
            status.groups.iter_mut().for_each(|group| group.reason.clear());
        }
        Some(status)
    }

    /// Whether anything runs, or is set, on two machines.
    pub fn doubles(&self) -> bool {
        let changes = self.machines.iter().map(|machine| machine.kernel.running.changes()).sum();
        if let Some((_, doubles)) = self.doubled.get().filter(|(then, _)| *then == changes) {
            return doubles;
        }
        let mut seen = BTreeSet::new();
        let doubles = self.machines.iter().flat_map(|machine| machine.kernel.running.keys()).any(|id| !seen.insert(id));
        self.doubled.set(Some((changes, doubles)));
        doubles
    }

    /// Whether anything is going on that checkers must see as time passes.
    pub(crate) fn is_hot(&self) -> bool {
        let apart = |one: usize| {
            let machine = &self.machines[one];
            machine.powered
                && (!machine.awake()
                    || (one + 1..self.machines.len())
                        .any(|other| self.machines[other].powered && !self.together(one, other)))
        };
        self.excuse.is_any() || (!self.is_whole() && self.nodes().any(apart)) || self.doubles()
    }

    /// Every daemon of a machine with power runs, nothing is unplugged, cut or blocked, and all have one key: nobody is apart.
    /// Most of the time, and seen at once.
    fn is_whole(&self) -> bool {
        let mut on = self.machines.iter().filter(|machine| machine.powered);
        let key = self.machines.iter().find(|machine| machine.powered).is_some_and(|machine| machine.key_in_use);
        let links = !self.layout.links.is_empty() && self.network.cut.is_empty();
        let hears = |machine: &Machine| !machine.deaf && !machine.port_taken && !machine.carrier.contains(&false);
        links && on.all(|machine| machine.awake() && machine.key_in_use == key && hears(machine))
    }
}
