//! The typed, validated configuration.

mod devices;
mod recorded;

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use core::time::Duration;
use hearth_model::CompiledModel;
use hearth_types::named_script::{NamedScript, SCRIPT_PREFIX};
use hearth_types::{NodeName, ResourceModel};
use serde::{Deserialize, Serialize};

pub use devices::{ActionTimeouts, FenceDevice, FenceKind, FenceSettings, Fencing};

/// The validated contents of all configuration files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "recorded::RecordedConfig", into = "recorded::RecordedConfig")]
pub struct Config {
    /// The settings from ha.cf.
    pub cluster: ClusterConfig,
    /// The resources to run: those from haresources, then those from resources.crm.
    pub resources: ResourceModel,
    /// The constraints, orders, node checks and failure policy of these resources.
    pub model: CompiledModel,
    /// The form in which the cluster state stores `model`. It is empty if it would not fit there.
    pub source: hearth_crm::GraphSource,
    /// The policies of native mounts that differ from the default, by mount point as configured.
    pub mounts: BTreeMap<String, hearth_types::MountPolicy>,
    /// The operations whose timeout is configured, and is therefore obeyed even if it equals the default. Only the agents
    /// need them, so they are neither recorded nor part of the digest.
    pub configured_timeouts: alloc::collections::BTreeSet<(hearth_types::ResourceId, hearth_types::OpAction)>,
    /// The aliases that `name::` gives to groups of haresources. They are local, and not part of the digest.
    pub names: BTreeMap<hearth_types::GroupId, String>,
    /// The programs of `notify::`. They are local, and not part of the digest.
    pub hooks: BTreeMap<hearth_types::GroupId, Vec<Hook>>,
    /// The `ready::` and `files::` words of each group. They may contain passwords, so only their number is recorded.
    pub readiness_tests: BTreeMap<hearth_types::GroupId, Vec<String>>,
    /// The `script` lines of ha.cf for all nodes. They may contain passwords, so only their names and programs are recorded.
    pub scripts: Vec<NamedScript>,
    /// How clients reach the virtual IPs, and how they learn of a move.
    pub addressing: crate::Addressing,
    /// The keys from authkeys. They are never serialised, because a node's recordings are read by people who must not
    /// be able to sign packets.
    pub keys: Keys,
}

impl Config {
    /// Returns true if this node's addresses answer only through the address gate (R-LEASE-8). A witness has no
    /// addresses, so it needs no kernel support for the gate.
    pub fn is_gated(&self) -> bool {
        self.cluster.gate && !self.resources.is_witness(&self.cluster.local)
    }

    /// Returns false if this node is a witness, or if the group's list of nodes excludes it.
    pub fn may_run_locally(&self, group: &hearth_types::GroupSpec) -> bool {
        let (local, nodes) = (&self.cluster.local, &group.preferred_nodes);
        let is_closed = nodes.iter().any(|name| name.is_nobody() && !self.cluster.nodes.contains(name));
        !self.resources.is_witness(local) && (!is_closed || nodes.contains(local))
    }

    /// Returns the groups that this node may run, without those that a location constraint bans from it by name, or for which it
    /// must not call the agents.
    pub fn permitted_groups(&self) -> impl Iterator<Item = &hearth_types::GroupSpec> {
        let local = &self.cluster.local;
        let banned = self.model.rules.scored_model().resources_banned_from(local.as_str());
        self.resources.groups.iter().filter(move |group| {
            self.may_run_locally(group)
                && !banned.contains(group.id.as_str())
                && group
                    .resources
                    .iter()
                    .all(|spec| !banned.contains(spec.id.as_str()) && self.model.graph.is_probed_on(spec, local))
        })
    }

    /// Returns the paths that the `files::` words of a group name.
    pub fn shared_paths(&self, group: &hearth_types::GroupId) -> Vec<&str> {
        self.readiness_tests.get(group).into_iter().flatten().flat_map(|word| crate::paths_of(word)).collect()
    }

    /// Returns the name of a group for messages: its alias (`name::`), or else its id.
    pub fn group_label<'a>(&'a self, group: &'a hearth_types::GroupId) -> &'a str {
        self.names.get(group).map_or(group.as_str(), String::as_str)
    }

    /// Returns the names of all resources, node checks, hooks and providers. In haresources, a name includes the arguments.
    pub fn configured_names(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let resources = self.resources.resources().map(|(_, resource)| resource.id.as_str());
        let anycast = self.addressing.anycast.iter().flat_map(|line| &line.checks);
        let checks = self.model.graph.checks().values().flatten().chain(anycast).map(|check| check.attribute.as_str());
        let providers = self.addressing.providers.values().map(|provider| provider.word.as_str());
        let hooks = self.hooks.values().flatten().map(|hook| Cow::Owned(hook.haresources_token()));
        let tests = self.readiness_tests.values().flatten().map(String::as_str);
        resources.chain(checks).chain(tests).chain(providers).map(Cow::Borrowed).chain(hooks)
    }
}

/// A program that is called when the state of a group changes on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    /// The full path of the program, or `script:NAME`.
    pub program: String,
    /// The arguments that precede those that describe the change.
    pub args: Vec<String>,
    /// The timeout of one call.
    pub timeout: Duration,
}

impl Hook {
    /// Returns the name of the script in ha.cf that the hook runs, if it does not run a program.
    pub fn script_name(&self) -> Option<&str> {
        self.program.strip_prefix(SCRIPT_PREFIX)
    }

    /// Returns the hook as written in haresources.
    pub fn haresources_token(&self) -> String {
        self.args.iter().fold(alloc::format!("notify::{}", self.program), |word, argument| word + "::" + argument)
    }
}

/// The settings from ha.cf.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterConfig {
    /// The cluster name (`cluster`), which is part of every authentication tag (R-WIRE-2, R-WIRE-5). The default is
    /// `linux-ha`.
    pub name: String,
    /// The name of the local node.
    pub local: NodeName,
    /// All nodes in file order, including the local one.
    pub nodes: Vec<NodeName>,
    /// The heartbeat paths in file order. The index is the [`hearth_types::LinkId`].
    pub heartbeat_paths: Vec<HeartbeatPath>,
    /// The ping nodes and ping groups in file order.
    pub ping_targets: Vec<PingTarget>,
    /// The heartbeat intervals and timeouts.
    pub timing: Timing,
    /// The permits with which one node of a pair may continue without its peer.
    pub permits: Permits,
    /// The value of `unfenced_takeover`, if ha.cf has that line. Only `Some(true)` lets a group that holds data fail over
    /// without proof (R-TAKE-20), and only `Some(false)` makes waiting for an operator a deliberate choice.
    pub unfenced_takeover: Option<bool>,
    /// The path of the disk whose lock allows one node of a pair to continue without its peer (`tiebreaker disk`). If
    /// it is set, no weaker permit is used.
    pub tiebreaker_disk: Option<String>,
    /// True if native addresses answer only through the address gate (R-LEASE-8). The default is true.
    pub gate: bool,
    /// True if the heartbeat thread uses SCHED_RR and mlock. The default is true.
    pub realtime: bool,
    /// The real-time priority of the heartbeat thread.
    pub rtprio: u8,
    /// The watchdog that resets this node if it cannot stop its resources after losing its lease (R-LEASE-6).
    pub watchdog: Option<WatchdogDevice>,
    /// The fallback for nodes without a watchdog: the kernel resets this node when a stop fails (`self_fence`). Other
    /// nodes do not rely on it.
    pub self_fence: Option<SelfFence>,
    /// The number of bytes of this node's inputs that are recorded (`record`). `None` disables recording. The default
    /// is 8 MiB.
    pub record: Option<u64>,
    /// The log destinations and level.
    pub logging: Logging,
    /// The newest protocol version that this node uses (R-WIRE-6). Each node has its own value.
    ///
    /// The default is the newest version that this hearthd supports. `wire_version` holds a node back, so that it can
    /// still be downgraded. A recording without this field comes from a daemon that supported only the oldest version.
    pub wire_version: u8,
    /// The fence devices (`stonith`, `stonith_host`).
    pub fencing: Fencing,
    /// The variables from `env NAME=VALUE`, which scripts receive as HA_NAME. The values may be secrets, so only the
    /// names are serialised.
    #[serde(serialize_with = "serialize_names_only")]
    pub env: BTreeMap<String, String>,
    /// The scripts that notify operators (`alert`). Each node has its own settings.
    pub alerts: Alerts,
    /// True if a key could be guessed from a packet, and the network is not trusted.
    pub has_short_key: bool,
}

impl ClusterConfig {
    /// Returns the settings of an empty ha.cf on the node `local`.
    pub fn new(local: NodeName) -> ClusterConfig {
        let second = Duration::from_secs(1);
        ClusterConfig {
            name: "linux-ha".into(),
            local,
            nodes: Vec::new(),
            heartbeat_paths: Vec::new(),
            ping_targets: Vec::new(),
            timing: Timing {
                keepalive: second / 5,
                deadtime: second * 2,
                warntime: second,
                initdead: second * 10,
                is_initdead_explicit: false,
                deadping: second * 2,
                carrier_grace: second / 20,
                failure_timeout: None,
            },
            permits: Permits { unfenced: true, ..Permits::default() },
            unfenced_takeover: None,
            tiebreaker_disk: None,
            gate: true,
            realtime: true,
            // Leaves a lower priority for the work that a failover waits for. At equal priority, that work could delay
            // heartbeats by 100 ms.
            rtprio: 2,
            watchdog: None,
            self_fence: None,
            // This is a few hours at the default keepalive.
            record: Some(8 << 20),
            wire_version: hearth_types::NEWEST_WIRE_VERSION,
            logging: Logging::default(),
            fencing: Fencing::default(),
            env: BTreeMap::new(),
            alerts: Alerts::default(),
            has_short_key: false,
        }
    }
}

/// The alert scripts and their timeout, from the `alert` lines of ha.cf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alerts {
    /// The scripts in file order.
    pub scripts: Vec<AlertScript>,
    /// The time that a script may run for one alert (`timeout alert`). The default is 30 s.
    pub timeout: Duration,
}

impl Default for Alerts {
    fn default() -> Self {
        Alerts { scripts: Vec::new(), timeout: Duration::from_secs(30) }
    }
}

impl Alerts {
    /// Returns each script paired with each of its recipients. A script without recipients appears once, with `None`.
    pub fn receivers(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.scripts.iter().flat_map(|script| {
            let without_recipient = script.recipients.is_empty().then_some(None);
            let with_recipient = script.recipients.iter().map(|recipient| Some(recipient.as_str()));
            without_recipient.into_iter().chain(with_recipient).map(|recipient| (script.program.as_str(), recipient))
        })
    }
}

/// An alert script and its recipients, from one `alert` line of ha.cf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertScript {
    /// The full path of the program.
    pub program: String,
    /// The recipients. The program runs once for each, or once without a recipient if the list is empty.
    pub recipients: Vec<String>,
}

/// The settings of the `watchdog` line of ha.cf. They may differ between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchdogDevice {
    /// The path of the watchdog device, such as `/dev/watchdog`.
    pub device: String,
    /// The requested timeout, in whole seconds. The timeout that the device then reports is the one that applies. The
    /// default is 10 s.
    pub timeout: Duration,
}

/// The settings of the `self_fence` line of ha.cf. They may differ between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelfFence {
    /// The time allowed for stopping. If `None`, it follows from the agents' timeouts ([`crate::self_fence_budget`]).
    pub within: Option<Duration>,
}

/// The intervals and timeouts of the membership protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The interval between heartbeats (K in the protocol).
    pub keepalive: Duration,
    /// The silence after which a peer is declared dead (D in the protocol).
    pub deadtime: Duration,
    /// The delay after which a heartbeat is reported as late.
    pub warntime: Duration,
    /// The deadtime that applies from the start of the daemon until a peer's first packet (R-MEM-8).
    pub initdead: Duration,
    /// True if ha.cf sets `initdead`. Only the default may end early, when a tiebreaker, witness or fence device
    /// answers.
    pub is_initdead_explicit: bool,
    /// The silence after which a ping node is declared dead.
    pub deadping: Duration,
    /// The time for which the carrier must be lost before a group moves (R-MEM-7). The default is 50 ms.
    pub carrier_grace: Duration,
    /// The time after which a failed start or monitor expires if no further failure occurs (`failure_timeout`). If
    /// `None`, it counts until it is cleared.
    pub failure_timeout: Option<Duration>,
}

impl Timing {
    /// Returns the length of a lease, which is 4/5 of the deadtime.
    #[inline]
    pub fn lease(&self) -> Duration {
        lease_of(self.deadtime)
    }
}

/// Returns the length of a lease under `deadtime`.
#[inline]
pub fn lease_of(deadtime: Duration) -> Duration {
    deadtime * 4 / 5
}

/// Returns the kernel lifetime of an ungated virtual IP: 5/4 of the lease, rounded up to whole seconds (R-LEASE-11).
pub fn address_lifetime(lease: Duration) -> Duration {
    Duration::from_secs(((lease * 5 / 4).as_millis().div_ceil(1000) as u64).max(1))
}

impl PingTarget {
    /// Returns true if a reply from this target shows that the network works.
    pub fn is_usable(&self) -> bool {
        !self.addresses.is_empty()
    }
}

/// A heartbeat path, as configured by one line of ha.cf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HeartbeatPath {
    /// Unicast to one peer. A line with the local node's address stays in the list, but is not used.
    Ucast {
        /// The network interface over which heartbeats are sent to the peer.
        interface: String,
        /// The address of the peer.
        peer: IpAddr,
        /// The UDP port of the unicast heartbeats.
        port: u16,
    },
    /// IPv4 broadcast on one interface.
    Bcast {
        /// The network interface on which heartbeats are broadcast.
        interface: String,
        /// The UDP port of the broadcast heartbeats.
        port: u16,
    },
    /// IPv4 multicast.
    Mcast {
        /// The network interface on which the IPv4 multicast group is joined.
        interface: String,
        /// The address of the IPv4 multicast group.
        group: Ipv4Addr,
        /// The UDP port of the IPv4 multicast heartbeats.
        port: u16,
        /// The time to live, in hops.
        ttl: u8,
        /// True if this node receives its own packets.
        loopback: bool,
    },
    /// IPv6 multicast.
    Mcast6 {
        /// The network interface on which the IPv6 multicast group is joined.
        interface: String,
        /// The address of the IPv6 multicast group.
        group: Ipv6Addr,
        /// The UDP port of the IPv6 multicast heartbeats.
        port: u16,
        /// The IPv6 hop limit of the multicast heartbeats.
        hops: u8,
        /// True if this node receives its own packets.
        loopback: bool,
    },
    /// A null-modem cable.
    Serial {
        /// The path of the serial device.
        device: String,
        /// The speed in bits per second.
        baud: u32,
    },
    /// A disk that all nodes share, with a slot for each.
    Disk {
        /// The path of the block device.
        device: String,
    },
}

impl HeartbeatPath {
    /// Returns true for a `ucast` line whose host name has no address yet.
    pub fn is_unresolved(&self) -> bool {
        matches!(self, HeartbeatPath::Ucast { peer, .. } if peer.is_unspecified())
    }

    /// Returns the speed of a slow path in bits per second, or `None` for a network. Slow paths are used sparingly
    /// while a network path works (R-WIRE-8).
    pub fn baud(&self) -> Option<u32> {
        match self {
            HeartbeatPath::Serial { baud, .. } => Some(*baud),
            HeartbeatPath::Disk { .. } => Some(crate::DISK_BAUD),
            _ => None,
        }
    }
}

/// A ping node or ping group, which is sent ICMP echo requests to test the network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PingTarget {
    /// The host as written, or the name of the ping group.
    pub name: String,
    /// The addresses, of which any one must reply. The list is empty if the target belongs to the cluster and is
    /// therefore ignored.
    pub addresses: Vec<IpAddr>,
}

/// The permits with which a node may continue without its peers (protocol section 5).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permits {
    /// True if `tiebreaker ping` is set.
    pub tiebreaker_ping: bool,
    /// True if a node may continue on silence alone: by default in a pair, or with `unfenced_takeover yes`. It applies
    /// only if no tiebreaker is configured (R-PAIR-1).
    pub unfenced: bool,
    /// True with `quorum no` and three or more nodes (R-PAIR-7).
    pub without_majority: bool,
}

/// The log destinations and level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logging {
    /// The `debug` level. 0 disables debug output.
    pub debug: u8,
    /// The path given by `logfile`.
    pub logfile: Option<String>,
    /// The path given by `debugfile`.
    pub debugfile: Option<String>,
    /// The validated syslog facility from `logfacility`.
    pub facility: Option<String>,
}

/// The contents of authkeys. `Debug` never shows the keys, and they are never serialised.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keys {
    /// The index of the key that signs outgoing packets (`auth N`).
    pub signing: u8,
    /// All keys by index, for verifying incoming packets.
    pub keys: BTreeMap<u8, Key>,
}

/// A key from authkeys.
#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    /// The authentication method.
    pub method: KeyMethod,
    /// The secret key as written in authkeys. It is empty for `crc`.
    pub text: Vec<u8>,
}

/// The authentication method of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMethod {
    /// CRC-32 without a key, which authenticates nothing.
    Crc,
    /// HMAC-MD5.
    Md5,
    /// HMAC-SHA-1.
    Sha1,
    /// HMAC-SHA-256.
    Sha256,
    /// AES-256-SIV, which also encrypts.
    AesSiv,
}

impl core::fmt::Debug for Keys {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Keys").field("signing", &self.signing).field("keys", &self.keys).finish()
    }
}

impl core::fmt::Debug for Key {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Key").field("method", &self.method).finish_non_exhaustive()
    }
}

fn serialize_names_only<S: serde::Serializer>(
    env: &BTreeMap<String, String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(env.keys().map(|name| (name, "")))
}
