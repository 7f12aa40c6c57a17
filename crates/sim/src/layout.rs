//! The hardware of a simulated cluster, and the configuration of its nodes.

pub use crate::specs::{address, check, database, filesystem, group, script};

use hearth_config::{
    AlertScript, Alerts, ClusterConfig, CompiledModel, Config, FenceDevice, FenceKind, Fencing, HeartbeatPath, Keys,
    Permits, PingTarget, SelfFence, Timing, WatchdogDevice,
};
use hearth_types::{
    AutoFailback, FailurePolicy, GroupSpec, NodeName, ResourceId, ResourceKind, ResourceModel, ResourceSpec,
};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// Returns a duration of this many milliseconds.
pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns a duration of this many microseconds.
pub const fn us(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

/// Returns the default name of a node: `a` to `z`, then `za`, `zb` and so on.
pub(crate) fn name(node: usize) -> NodeName {
    let character = char::from(b'a' + (node % 26) as u8);
    NodeName::new(&format!("{}{character}", "z".repeat(node / 26)))
}

/// The names of a node's two power supplies.
pub const POWER_SUPPLY_SIDES: [&str; 2] = ["left", "right"];

/// The link of the clients, the virtual IPs and the third machines.
pub const SERVICE_LINK: usize = 0;

/// The link that [`Layout::direct_cable`] turns into a direct cable.
pub const DIRECT_CABLE: usize = 1;

/// The kind of a link that connects all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkKind {
    /// A network. The interface for link N is `ethN` on every node.
    Network,
    /// A null-modem cable between two nodes.
    Serial {
        /// Bits per second.
        baud: u32,
    },
}

/// The number of power supplies of each node, and the configuration of their power strips. A node has power while any
/// of its supplies has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerSupplies {
    /// One supply, without a power strip.
    One,
    /// Two supplies, and fencing must switch off both strips (`fencing_topology a: left-a,right-a`).
    BothRequired,
    /// Two supplies, and switching off either strip counts as fencing. This is a misconfiguration.
    EitherSuffices,
}

/// The description of a cluster before the simulation begins.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The names of the nodes, in ha.cf order.
    pub names: Vec<NodeName>,
    /// The links between the nodes. The first one is the service network, which clients use.
    pub links: Vec<LinkKind>,
    /// True if link 1 is a cable between the two nodes of a pair. It has a carrier only while both ends have power.
    pub direct_cable: bool,
    /// True if ha.cf has a heartbeat path on the service network.
    pub service_heartbeats: bool,
    /// True if the networks are configured as `ucast` (pairs only) instead of `bcast`.
    pub ucast: bool,
    /// True if the nodes have a default router on the service network.
    pub default_router: bool,
    /// The timers of ha.cf.
    pub timing: Timing,
    /// True if ha.cf has `tiebreaker ping`.
    pub tiebreaker: bool,
    /// True if ha.cf has a `ping` line even without that tiebreaker.
    pub ping_nodes: bool,
    /// True if the `ping` line also names the cluster's own nodes.
    pub pings_members: bool,
    /// True if ha.cf has `tiebreaker disk`. This overrides `tiebreaker` and `unfenced_takeover`.
    pub tiebreaker_disk: bool,
    /// The value of `unfenced_takeover` in the ha.cf of a pair; `None` if it has no such line.
    pub unfenced_takeover: Option<bool>,
    /// The value of `unfenced_takeover` in an ha.cf with three or more nodes.
    pub majority_unfenced_takeover: Option<bool>,
    /// True if an ha.cf with three or more nodes has `quorum no`.
    pub without_majority: bool,
    /// True if each node's power switch is a fence device for the other nodes. No weaker protection is configured then.
    pub stonith: bool,
    /// True if the power switches are replaced by the device `null`, which reports success and does nothing.
    pub null_device: bool,
    /// The node whose power switch is the only fence device in each node's ha.cf. Empty if every file has all devices.
    pub only_fence_targets: Vec<usize>,
    /// True if the power switches and strips are driven by fence-agents programs, which can report whether a node is
    /// off.
    pub fence_agents: bool,
    /// True if a pair has `wait_for_all no`. A node then starts alone if a fence agent reports that its peer is off.
    pub starts_without_peer: bool,
    /// The power supplies. Their strips are fence devices that are tried before the power switches.
    pub supplies: PowerSupplies,
    /// True if a shared disk with slots is a fence device (`stonith disk`). The watchdog timeout must then suit
    /// `fence_timeout`.
    pub shared_disk: bool,
    /// True if groups return to their preferred node automatically.
    pub auto_failback: bool,
    /// True if the address gate is enabled.
    pub gate: bool,
    /// The groups in each variant of the configuration files. All nodes begin with variant 0.
    pub variants: Vec<Vec<GroupSpec>>,
    /// The `resources.crm` of each variant; empty if the groups come from haresources.
    pub crm: Vec<crate::crm::CrmFile>,
    /// The haresources that every `resources.crm` is combined with.
    pub haresources: Option<String>,
    /// The checks, hooks, providers and anycast addresses of each variant; empty if there are none, or with `resources.crm`.
    pub duties: Vec<std::sync::Arc<Config>>,
    /// True if the operator changes the files with `hearth apply`, instead of editing and reloading them on each node.
    pub uses_hearth_apply: bool,
    /// True if `hearth apply` lets the cluster revert a harmful change.
    pub reverts_bad_changes: bool,
    /// The reaction to the failure of a running resource.
    pub failure_policy: FailurePolicy,
    /// True if packets are really encoded and authenticated, so that corruption affects their bytes.
    pub authenticates_packets: bool,
    /// True if each clock drifts by its own rate of up to 2.4 %.
    pub drift: bool,
    /// True if drivers repeat monitors by themselves, so that the controller need not request each one.
    pub driver_monitors: bool,
    /// True if results of operations that end at about the same time reach a daemon as one input.
    pub batches_results: bool,
    /// True if OCF agents leave their promotion score in place when they stop.
    pub keeps_promotion_scores: bool,
    /// The node that votes but runs no resources.
    pub witness: Option<usize>,
    /// The timeout after which an armed watchdog that is not petted resets its node; `None` if the nodes have no
    /// watchdogs.
    pub watchdog: Option<Duration>,
    /// True if the timeout must expire twice before the reset, as with Intel's TCO timer.
    pub late_watchdog: bool,
    /// The `self_fence` delay: a daemon resets its node this long after the lease of a resource that it cannot stop has
    /// expired. `None` disables that.
    pub self_fence: Option<Duration>,
    /// The timeout for a command to a fence device.
    pub fence_timeout: Duration,
    /// True if `fence_timeout` is only a limit, as `stonith-timeout` is, so that a turn also has a window for retries.
    pub has_retry_window: bool,
    /// True with `priority-fencing-delay`.
    pub prefers_owner: bool,
    /// True if every node has an alert script.
    pub alerts: bool,
    /// True if the drivers store the outage history and review the findings, as hearthd does.
    pub records_outages: bool,
    /// The node that is added to or removed from the list of nodes during the run.
    pub changing_node: Option<usize>,
    /// True if the changing node is being added. It is then the last node, and initially only its own ha.cf lists it.
    pub adds_node: bool,
}

impl Layout {
    /// Returns the time from the last pet of a watchdog to the reset.
    pub fn watchdog_reset_delay(&self) -> Option<Duration> {
        self.watchdog.map(|timeout| timeout * if self.late_watchdog { 2 } else { 1 })
    }

    /// Returns a layout with the nodes `a`, `b`, ... (at most 96), two networks, short timers and no groups.
    pub fn new(nodes: usize) -> Layout {
        let names = (0..nodes).map(name).collect();
        Layout {
            names,
            links: vec![LinkKind::Network, LinkKind::Network],
            direct_cable: false,
            service_heartbeats: true,
            ucast: nodes == 2,
            default_router: true,
            timing: Timing {
                keepalive: ms(50),
                deadtime: ms(500),
                warntime: ms(250),
                initdead: ms(1500),
                is_initdead_explicit: false,
                deadping: ms(500),
                carrier_grace: ms(50),
                failure_timeout: None,
            },
            tiebreaker: false,
            ping_nodes: false,
            pings_members: false,
            tiebreaker_disk: false,
            unfenced_takeover: None,
            majority_unfenced_takeover: None,
            without_majority: false,
            stonith: false,
            null_device: false,
            only_fence_targets: Vec::new(),
            supplies: PowerSupplies::One,
            shared_disk: false,
            auto_failback: false,
            gate: true,
            variants: vec![Vec::new()],
            crm: Vec::new(),
            haresources: None,
            duties: Vec::new(),
            uses_hearth_apply: false,
            reverts_bad_changes: true,
            failure_policy: FailurePolicy::default(),
            authenticates_packets: false,
            drift: false,
            driver_monitors: false,
            batches_results: false,
            keeps_promotion_scores: false,
            fence_agents: false,
            starts_without_peer: false,
            witness: None,
            watchdog: None,
            late_watchdog: false,
            self_fence: None,
            fence_timeout: ms(1000),
            has_retry_window: false,
            prefers_owner: false,
            alerts: false,
            records_outages: false,
            changing_node: None,
            adds_node: false,
        }
    }

    /// Returns the nodes that the ha.cf of `node` lists at the beginning.
    pub fn initial_node_list(&self, node: usize) -> Vec<NodeName> {
        let is_new = self.adds_node && node + 1 == self.names.len();
        let count = self.names.len() - usize::from(self.adds_node && !is_new);
        self.names[..count].to_vec()
    }

    /// Returns the permits in an ha.cf that lists `node_count` nodes.
    pub fn permits(&self, node_count: usize) -> Permits {
        let allows_weak_permits = node_count <= 2 && !self.prevents_split_brain();
        Permits {
            tiebreaker_ping: allows_weak_permits && self.tiebreaker,
            unfenced: if node_count > 2 {
                self.allows_unfenced_majority()
            } else {
                allows_weak_permits && self.allows_unfenced()
            },
            without_majority: node_count > 2 && self.without_majority,
        }
    }

    /// Returns true unless the ha.cf of a pair has `unfenced_takeover no`.
    pub fn allows_unfenced(&self) -> bool {
        self.unfenced_takeover != Some(false)
    }

    /// Returns true if an ha.cf with three or more nodes has `unfenced_takeover yes`.
    pub fn allows_unfenced_majority(&self) -> bool {
        self.majority_unfenced_takeover == Some(true)
    }

    /// Returns the value of `unfenced_takeover` in an ha.cf that lists `node_count` nodes. In a pair, it is never `yes`
    /// beside a protection with which the parser would reject that.
    pub fn written_unfenced_takeover(&self, node_count: usize) -> Option<bool> {
        let may_consent = self.null_device || !self.prevents_split_brain();
        match node_count {
            3.. => self.majority_unfenced_takeover,
            _ => self.unfenced_takeover.filter(|is_yes| !is_yes || may_consent),
        }
    }

    /// Returns true if some ha.cf of the run may have `unfenced_takeover yes`, which lets data fail over without proof.
    pub fn has_consent_for_data(&self) -> bool {
        let count = self.names.len();
        let smallest = count - usize::from(self.changing_node.is_some());
        (smallest..=count).any(|count| self.written_unfenced_takeover(count) == Some(true))
    }

    /// Returns true if a watchdog's timeout can count as proof that a node has been reset.
    pub fn relies_on_watchdog(&self) -> bool {
        self.watchdog.is_some() && (self.names.len() > 2 || self.tiebreaker_disk || self.shared_disk)
    }

    /// Returns the tiebreaker disk in an ha.cf that lists `node_count` nodes.
    pub fn tiebreaker_device(&self, node_count: usize) -> Option<String> {
        (self.tiebreaker_disk && node_count <= 2 && !self.is_fenced()).then(|| "/dev/shared".to_owned())
    }

    /// Returns true if ha.cf has a `ping` line.
    pub fn has_ping_nodes(&self) -> bool {
        self.ping_nodes || self.tiebreaker
    }

    /// Returns true if some variant may have checks, hooks, providers or anycast addresses.
    pub fn has_duties(&self) -> bool {
        !self.duties.is_empty() || self.haresources.is_some()
    }

    /// Returns the index of the node with this name.
    pub fn node(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|candidate| candidate.as_str() == name)
    }

    /// Returns the interface of a network link, or `None` for a serial line.
    pub fn interface(&self, link: usize) -> Option<String> {
        match self.links.get(link)? {
            LinkKind::Network => Some(format!("eth{link}")),
            LinkKind::Serial { .. } => None,
        }
    }

    /// Returns the IP address of a node on a link.
    pub fn address(&self, node: usize, link: usize) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 0, link as u8, 1 + node as u8))
    }

    /// Returns the links on which ha.cf initially has a heartbeat path.
    pub fn heartbeat_links(&self) -> std::ops::Range<usize> {
        usize::from(!self.service_heartbeats)..self.links.len()
    }

    /// Returns true if `link` is the direct cable.
    pub fn is_direct_cable(&self, link: usize) -> bool {
        self.direct_cable && link == DIRECT_CABLE
    }

    /// Returns true if `link` connects the nodes through a switch.
    pub fn has_switch(&self, link: usize) -> bool {
        self.links[link] == LinkKind::Network && !self.is_direct_cable(link)
    }

    /// Returns the link of each of a node's heartbeat paths, in the same order.
    pub fn links_of_paths(&self, node: usize, paths: &[HeartbeatPath]) -> Vec<usize> {
        let link = |path: &HeartbeatPath| (0..self.links.len()).find(|link| self.heartbeat_path(node, *link) == *path);
        paths.iter().filter_map(link).collect()
    }

    /// Returns the heartbeat path that a node's ha.cf configures for a link.
    pub fn heartbeat_path(&self, node: usize, link: usize) -> HeartbeatPath {
        match self.links[link] {
            LinkKind::Serial { baud } => HeartbeatPath::Serial { device: format!("/dev/ttyS{link}"), baud },
            LinkKind::Network if self.ucast => {
                let peer = self.address(1 - node, link);
                HeartbeatPath::Ucast { interface: format!("eth{link}"), peer, port: 694 }
            }
            LinkKind::Network => HeartbeatPath::Bcast { interface: format!("eth{link}"), port: 694 },
        }
    }

    /// Returns true if a lost node is fenced before any resource fails over.
    pub fn is_fenced(&self) -> bool {
        self.stonith || self.shared_disk || self.supplies != PowerSupplies::One
    }

    /// Returns true if the nodes of a pair can never both continue, even in a full split.
    pub fn prevents_split_brain(&self) -> bool {
        self.is_fenced() || self.tiebreaker_disk
    }

    /// Returns true if a lost node is switched off or reset before anything except addresses fails over.
    pub fn powers_off_lost_nodes(&self) -> bool {
        self.is_fenced() || (self.tiebreaker_disk && self.watchdog.is_some())
    }

    /// Returns true if a pair starts this resource without proof that the old owner has stopped it.
    pub fn fails_over_unguarded(&self, spec: &ResourceSpec) -> bool {
        let waits = self.tiebreaker_disk && matches!(spec.kind, ResourceKind::Filesystem { .. });
        !self.powers_off_lost_nodes() && !waits && (!spec.holds_data() || self.has_consent_for_data())
    }

    /// Returns the fencing configuration of a node. By default, every node can use the power strips and the power switch
    /// of every other.
    fn fencing(&self, node: usize) -> Fencing {
        let retry_window = if self.has_retry_window { self.fence_timeout / 3 } else { Duration::ZERO };
        let timing = Fencing {
            timeout: self.fence_timeout,
            retry_window,
            prefers_owner: self.prefers_owner,
            ..Fencing::default()
        };
        let device = |kind: &str, name: &NodeName| FenceDevice {
            name: format!("{kind}-{name}"),
            program: format!("/usr/lib/stonith/plugins/external/{}", if self.null_device { "null" } else { "switch" }),
            kind: if self.fence_agents { FenceKind::Agent } else { FenceKind::Plugin },
            user: None,
            barred: Default::default(),
            targets: [(name.clone(), String::new())].into(),
            stays_off: false,
            settings: Default::default(),
            params: Vec::new(),
        };

        if let Some(target) = self.only_fence_targets.get(node) {
            let devices = vec![FenceDevice { name: "switch".into(), ..device("switch", &self.names[*target]) }];
            let covers_only_peer = *target != node;
            return Fencing { devices, covers_only_peer, ..timing };
        }

        let disk = FenceDevice {
            name: "disk".into(),
            program: "/dev/shared".into(),
            kind: FenceKind::Disk,
            targets: self.names.iter().map(|name| (name.clone(), String::new())).collect(),
            ..device("disk", &self.names[0])
        };

        let strips: &[&str] = if self.supplies == PowerSupplies::One { &[] } else { &POWER_SUPPLY_SIDES };
        let kinds: Vec<&str> = strips.iter().copied().chain(self.stonith.then_some("switch")).collect();
        let devices: Vec<FenceDevice> =
            self.names.iter().flat_map(|name| kinds.iter().map(move |kind| device(kind, name))).collect();

        let levels_of = |number: usize| {
            let mut levels: Vec<Vec<usize>> =
                (0..kinds.len()).map(|index| vec![number * kinds.len() + index]).collect();
            if self.supplies == PowerSupplies::BothRequired {
                let right = levels.remove(1);
                levels[0].extend(right);
            }
            levels
        };

        let names = self.names.iter().enumerate().filter(|_| self.supplies != PowerSupplies::One);
        let topology = names.map(|(number, name)| (name.clone(), levels_of(number))).collect();
        let devices = devices.into_iter().chain(self.shared_disk.then_some(disk)).collect();
        Fencing { devices, topology, starts_alone: self.starts_without_peer, ..timing }
    }

    /// Returns the configuration of a node in one variant.
    pub fn config(&self, node: usize, variant: usize) -> Config {
        let nodes = self.initial_node_list(node);
        let config = Config {
            scripts: Vec::new(),
            cluster: ClusterConfig {
                name: "sim".into(),
                permits: self.permits(nodes.len()),
                unfenced_takeover: self.written_unfenced_takeover(nodes.len()),
                tiebreaker_disk: self.tiebreaker_device(nodes.len()),
                nodes,
                heartbeat_paths: self.heartbeat_links().map(|link| self.heartbeat_path(node, link)).collect(),
                ping_targets: self.ping_targets(node),
                timing: self.timing,
                fencing: self.fencing(node),
                gate: self.gate,
                realtime: false,
                rtprio: 1,
                watchdog: self.watchdog.map(|timeout| WatchdogDevice { device: "/dev/watchdog".into(), timeout }),
                self_fence: self.self_fence.map(|within| SelfFence { within: Some(within) }),
                record: None,
                alerts: self.alerts(),
                ..ClusterConfig::new(self.names[node].clone())
            },
            resources: ResourceModel {
                groups: self.variants[variant].clone(),
                auto_failback: if self.auto_failback { AutoFailback::On } else { AutoFailback::Off },
                witnesses: self.witness.map(|node| self.names[node].clone()).into_iter().collect(),
            },
            model: CompiledModel { failure_policy: self.failure_policy.clone(), ..CompiledModel::default() },
            source: Default::default(),
            mounts: Default::default(),
            configured_timeouts: Default::default(),
            readiness_tests: Default::default(),
            names: Default::default(),
            hooks: Default::default(),
            addressing: Default::default(),
            keys: Keys { signing: 1, keys: BTreeMap::new() },
        };

        if let Some(duties) = self.duties.get(variant) {
            let Config { model, source, hooks, addressing, .. } = Config::clone(duties);
            let model = CompiledModel { graph: model.graph, ..config.model };
            return Config { model, source, hooks, addressing, ..config };
        }

        let Some(file) = self.crm.get(variant) else { return config };
        let Config { cluster, resources, keys, .. } = config;
        Config { cluster, resources, keys, ..Config::clone(&file.config) }
    }

    /// Returns the ping targets as the parser would: a target that the files show to be a cluster node has no
    /// addresses.
    fn ping_targets(&self, node: usize) -> Vec<PingTarget> {
        let router = PingTarget { name: "router".into(), addresses: vec![IpAddr::from([10, 0, 0, 254])] };
        let members = self.names.iter().enumerate().filter(|_| self.pings_members).map(|(number, name)| {
            let is_unrecognised = number != node && !self.ucast;
            let addresses = is_unrecognised.then(|| self.address(number, 0)).into_iter().collect();
            PingTarget { name: name.to_string(), addresses }
        });
        [router].into_iter().chain(members).filter(|_| self.has_ping_nodes()).collect()
    }

    fn alerts(&self) -> Alerts {
        let script = AlertScript { program: "/etc/ha.d/alert".into(), recipients: Vec::new() };
        Alerts { scripts: self.alerts.then_some(script).into_iter().collect(), ..Alerts::default() }
    }

    /// Returns the resources of all variants, without duplicates.
    pub fn resources(&self) -> Vec<ResourceSpec> {
        let mut all: BTreeMap<ResourceId, ResourceSpec> = BTreeMap::new();
        for spec in self.variants.iter().flatten().flat_map(|group| &group.resources) {
            all.entry(spec.id.clone()).or_insert_with(|| spec.clone());
        }
        all.into_values().collect()
    }
}
