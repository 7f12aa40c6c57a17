//! The typed value of the three files.

mod devices;
mod recorded;

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use core::time::Duration;
use hearth_model::CompiledModel;
use hearth_types::{NodeName, ResourceModel};
use serde::{Deserialize, Serialize};

pub use devices::{ActionTimeouts, FenceDevice, FenceKind, FenceSettings, Fencing};

/// Everything that the files say, checked.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "recorded::RecordedConfig", into = "recorded::RecordedConfig")]
pub struct Config {
    /// ha.cf.
    pub cluster: ClusterConfig,
    /// What is to run: haresources, then resources.crm.
    pub resources: ResourceModel,
    /// The constraints, orders, node checks and failure policy of these resources.
    pub model: CompiledModel,
    /// The form in which the cluster state stores `model`. It is empty if it would not fit there.
    pub source: hearth_codec::Source,
    /// The policies of native mounts that differ from the default, by mount point as configured.
    pub mounts: BTreeMap<String, hearth_types::MountPolicy>,
    /// The aliases that `name::` gives to groups of haresources. They are local, and no part of the digest.
    pub names: BTreeMap<hearth_types::GroupId, String>,
    /// The programs of `notify::`. They are local, and no part of the digest.
    pub hooks: BTreeMap<hearth_types::GroupId, Vec<Hook>>,
    /// How clients reach the virtual IPs, and how they learn of a move.
    pub addressing: crate::Addressing,
    /// authkeys. Never serialised: whatever is written down of a node is read by others than those who may sign.
    pub keys: Keys,
}

impl Config {
    /// Whether addresses on this machine answer only through the kernel gate (R-LEASE-8). A witness holds none: any kernel
    /// is good enough for it.
    pub fn is_gated(&self) -> bool {
        self.cluster.gate && !self.resources.is_witness(&self.cluster.local)
    }

    /// Returns the name of a group for messages: its alias (`name::`), or else its id.
    pub fn label<'a>(&'a self, group: &'a hearth_types::GroupId) -> &'a str {
        self.names.get(group).map_or(group.as_str(), String::as_str)
    }

    /// Returns the names of all resources, node checks, hooks and providers. In haresources, a name includes the arguments.
    pub fn words(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let resources = self.resources.resources().map(|(_, resource)| resource.id.as_str());
        let anycast = self.addressing.anycast.iter().flat_map(|line| &line.checks);
        let checks = self.model.graph.checks().values().flatten().chain(anycast).map(|check| check.attribute.as_str());
        let providers = self.addressing.providers.values().map(|provider| provider.word.as_str());
        let hooks = self.hooks.values().flatten().map(|hook| Cow::Owned(hook.word()));
        resources.chain(checks).chain(providers).map(Cow::Borrowed).chain(hooks)
    }
}

/// A program that is called when the state of a group changes on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    /// Its full path.
    pub program: String,
    /// The arguments that precede those of the change.
    pub args: Vec<String>,
    /// The longest time of one call.
    pub timeout: Duration,
}

impl Hook {
    /// Returns the hook as written in haresources.
    pub fn word(&self) -> String {
        self.args.iter().fold(alloc::format!("notify::{}", self.program), |word, argument| word + "::" + argument)
    }
}

/// What ha.cf says.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterConfig {
    /// Name of the cluster (`cluster`), part of every tag (R-WIRE-2, R-WIRE-5). Default `linux-ha`.
    pub name: String,
    /// This machine.
    pub local: NodeName,
    /// All machines in file order, this one included; one to 32.
    pub nodes: Vec<NodeName>,
    /// Media in file order; the position is the [`hearth_types::LinkId`].
    pub media: Vec<Medium>,
    /// Ping nodes and groups in file order.
    pub ping_targets: Vec<PingTarget>,
    /// Times.
    pub timing: Timing,
    /// What lets one of two go on alone.
    pub permits: Permits,
    /// `tiebreaker disk`: path of the disk on which one of two claims to go on alone. No weaker permit is used beside it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiebreaker_disk: Option<String>,
    /// Whether native addresses answer only through the kernel gate (R-LEASE-8). Default true.
    pub gate: bool,
    /// SCHED_RR and mlock for the heartbeat thread. Default true.
    pub realtime: bool,
    /// Its priority.
    pub rtprio: u8,
    /// What resets this machine when it cannot stop what it lost the right to (R-LEASE-6). None: nothing does.
    #[serde(default)]
    pub watchdog: Option<WatchdogDevice>,
    /// The same without a watchdog: the kernel resets this machine when a stop fails (`self_fence`). No other machine goes by
    /// it. None: nothing does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub self_fence: Option<SelfFence>,
    /// Bytes kept of what this node is told (`record`); none: nothing is recorded. Default 8 MiB.
    pub record: Option<u64>,
    /// Where log lines go.
    pub logging: Logging,
    /// Newest wire version that this node speaks (R-WIRE-6): the newest of this hearthd, or `wire_version`, with which
    /// a node can be held back so that an older package can still be put in its place. Read of each node alone.
    /// A configuration that does not say it is a recorded one, of a daemon that spoke the oldest only.
    #[serde(default = "oldest_wire_version")]
    pub wire_version: u8,
    /// Fence devices (`stonith`, `stonith_host`).
    #[serde(default)]
    pub fencing: Fencing,
    /// `env NAME=VALUE`: handed to scripts as HA_NAME. Values may be secrets: only their names are ever written down.
    #[serde(serialize_with = "names_only")]
    pub env: BTreeMap<String, String>,
    /// Who is told of what a person should know (`alert`). Read of each node alone.
    #[serde(default)]
    pub alerts: Alerts,
}

/// The `alert` lines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alerts {
    /// In the order of their lines.
    pub scripts: Vec<AlertScript>,
    /// `timeout alert`: the longest that one of them may run for one alert. Default 30 s.
    pub timeout: Duration,
}

impl Default for Alerts {
    fn default() -> Self {
        Alerts { scripts: Vec::new(), timeout: Duration::from_secs(30) }
    }
}

impl Alerts {
    /// Each script with each of its recipients; one without any stands once, with none.
    pub fn receivers(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.scripts.iter().flat_map(|script| {
            let alone = script.recipients.is_empty().then_some(None);
            let each = script.recipients.iter().map(|recipient| Some(recipient.as_str()));
            alone.into_iter().chain(each).map(|recipient| (script.program.as_str(), recipient))
        })
    }
}

/// One `alert` line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertScript {
    /// The program, by its full path.
    pub program: String,
    /// It is run once for each of them; none: once, and told none.
    pub recipients: Vec<String>,
}

/// The `watchdog` line. Read of each node alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchdogDevice {
    /// Path of the device.
    pub device: String,
    /// What it is asked for, in whole seconds; what counts is what it says then. Default 10 s.
    pub timeout: Duration,
}

/// The `self_fence` line. Read of each node alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelfFence {
    /// How long stopping may take; none: as the timeouts of the agents say ([`crate::self_fence_budget`]).
    pub within: Option<Duration>,
}

/// Times of membership. All are spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// K.
    pub keepalive: Duration,
    /// D.
    pub deadtime: Duration,
    /// A heartbeat later than this is reported.
    pub warntime: Duration,
    /// Replaces deadtime from daemon start until a peer's first packet (R-MEM-8).
    pub initdead: Duration,
    /// Whether ha.cf sets `initdead`. Only the default may end early, when a tiebreaker, witness or fence device answers.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub initdead_is_written: bool,
    /// Silence after which a ping node is dead.
    pub deadping: Duration,
    /// How long a carrier must be gone before the group moves (R-MEM-7). Default 50 ms.
    pub carrier_grace: Duration,
    /// How long a failed start or monitor counts without another one (`failure_timeout`); none: until it is cleared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_timeout: Option<Duration>,
}

impl Timing {
    /// L = 4/5 D, the span of a lease.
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
    /// Whether an answer of it says that the network is there.
    pub fn counts(&self) -> bool {
        !self.addresses.is_empty()
    }
}

/// One heartbeat medium.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Medium {
    /// One peer by address. A line that names this machine stays in the list and carries nothing.
    Ucast {
        /// Interface.
        interface: String,
        /// The peer.
        peer: IpAddr,
        /// UDP port.
        port: u16,
    },
    /// IPv4 broadcast on one interface.
    Bcast {
        /// Interface.
        interface: String,
        /// UDP port.
        port: u16,
    },
    /// IPv4 multicast.
    Mcast {
        /// Interface.
        interface: String,
        /// Group.
        group: Ipv4Addr,
        /// UDP port.
        port: u16,
        /// Time to live.
        ttl: u8,
        /// Whether own packets come back.
        loopback: bool,
    },
    /// IPv6 multicast.
    Mcast6 {
        /// Interface.
        interface: String,
        /// Group.
        group: Ipv6Addr,
        /// UDP port.
        port: u16,
        /// Hop limit.
        hops: u8,
        /// Whether own packets come back.
        loopback: bool,
    },
    /// Null-modem line.
    Serial {
        /// Device.
        device: String,
        /// Bits per second.
        baud: u32,
    },
    /// A disk that all machines share, with a slot for each.
    Disk {
        /// Its path.
        device: String,
    },
}

impl Medium {
    /// Bits per second of what is slow, and spared while a network does its work (R-WIRE-8); none: it is a network.
    pub fn baud(&self) -> Option<u32> {
        match self {
            Medium::Serial { baud, .. } => Some(*baud),
            Medium::Disk { .. } => Some(crate::DISK_BAUD),
            _ => None,
        }
    }
}

/// Something that is asked by ICMP echo whether the network is there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PingTarget {
    /// Its name: the host as written, or the group's name.
    pub name: String,
    /// It is reached when one of these answers. None: it is a machine of the cluster, which says nothing of the network, and
    /// counts for nothing.
    pub addresses: Vec<IpAddr>,
}

/// What lets one machine of two go on alone (protocol section 5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permits {
    /// `tiebreaker ping`.
    pub tiebreaker_ping: bool,
    /// `unfenced_takeover`, default true; used only where no tiebreaker is configured (R-PAIR-1).
    pub unfenced: bool,
}

/// Where log lines go.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logging {
    /// `debug` level: 0 none.
    pub debug: u8,
    /// `logfile`.
    pub logfile: Option<String>,
    /// `debugfile`.
    pub debugfile: Option<String>,
    /// `logfacility`, checked.
    pub facility: Option<String>,
}

/// What authkeys says. `Debug` never shows key text, and nothing serialises it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keys {
    /// Index of the key that signs (`auth N`).
    pub signing: u8,
    /// All keys by index, for checking.
    pub keys: BTreeMap<u8, Key>,
}

/// One key.
#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    /// Method.
    pub method: KeyMethod,
    /// Key text as written; empty for crc.
    pub text: Vec<u8>,
}

/// Method of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMethod {
    /// CRC-32 without key: authenticates nothing.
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

fn oldest_wire_version() -> u8 {
    hearth_types::OLDEST_WIRE_VERSION
}

fn names_only<S: serde::Serializer>(env: &BTreeMap<String, String>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(env.keys().map(|name| (name, "")))
}
