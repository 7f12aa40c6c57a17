//! Definitions of resources and groups, and the timeouts of their operations.

use crate::address::AddressSpec;
use crate::name::{Text, name_type};
use crate::node::NodeName;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};

pub mod check;
mod data;
pub mod mount;

name_type! {
    /// The name of a resource, which is unique in the cluster state.
    ///
    /// The name is the text from haresources (`10.0.0.50/24/eth0`, `Filesystem::/dev/sdb1::/srv::ext4`). Duplicates get
    /// a suffix, starting with `#2`.
    ResourceId
}
name_type! {
    /// The name of a group. As in Heartbeat, it is the first resource on the group's haresources line.
    GroupId
}

impl From<&str> for ResourceId {
    fn from(text: &str) -> Self {
        ResourceId(Text::from(text))
    }
}
impl From<&str> for GroupId {
    fn from(text: &str) -> Self {
        GroupId(Text::from(text))
    }
}

/// The calling convention of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AgentClass {
    /// Built into the daemon, and run without a fork (IPaddr, IPaddr2, IPv6addr, Filesystem).
    Native,
    /// A script in resource.d, called as `SCRIPT args... action`. The status is read from its output.
    Heartbeat,
    /// A script in init.d, called as `SCRIPT action`. The status is read from its exit code.
    Lsb,
}

impl fmt::Display for AgentClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            AgentClass::Native => "native",
            AgentClass::Heartbeat => "heartbeat",
            AgentClass::Lsb => "lsb",
        })
    }
}

/// The parsed name of a script, which determines how the script is called.
///
/// In the cluster state, OCF agents and systemd units have the same class as any other script. A daemon that does not
/// know these prefixes therefore treats them as scripts that are not installed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptName<'a> {
    /// A script of resource.d or init.d.
    Plain(&'a str),
    /// `ocf:PROVIDER:TYPE`: an OCF agent.
    Ocf {
        /// The provider, which is the agent's directory.
        provider: &'a str,
        /// The agent type, which is the agent's file name.
        kind: &'a str,
    },
    /// `systemd:UNIT`: a systemd unit. A name without a suffix denotes a service.
    Unit(&'a str),
}

impl<'a> ScriptName<'a> {
    /// Parses the name of a script.
    pub fn parse(name: &'a str) -> ScriptName<'a> {
        let ocf = name.strip_prefix("ocf:").and_then(|rest| rest.split_once(':'));
        match (ocf, name.strip_prefix("systemd:")) {
            (Some((provider, kind)), _) => ScriptName::Ocf { provider, kind },
            (None, Some(unit)) => ScriptName::Unit(unit),
            (None, None) => ScriptName::Plain(name),
        }
    }
}

/// The kind of a resource, in as much detail as the safety rules need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ResourceKind {
    /// A virtual IP that the native agent manages and the address gate protects (R-LEASE-8).
    Address(AddressSpec),
    /// A native mount.
    Filesystem {
        /// A block device, `UUID=...`, `LABEL=...`, or an NFS source.
        device: String,
        /// The mount point.
        directory: String,
        /// The file system type. If it is empty, the type is detected automatically.
        fstype: String,
        /// The comma-separated options, as for mount(8).
        options: String,
    },
    /// Any resource that a script manages.
    Script,
}

/// The response when every stage of a stop has failed (R-TAKE-8). No response lets an exclusive resource count as
/// stopped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnStopFail {
    /// The resource counts as possibly active on its node until an operator clears it or the node is lost.
    #[default]
    Block,
    /// The failure is reported and the group continues. This applies only to resources that are not exclusive.
    Ignore,
}

/// The time that each operation may take before its process is sent SIGTERM, and then SIGKILL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpTimeouts {
    /// The timeout of a start.
    #[serde(deserialize_with = "crate::time::bounded")]
    pub start: Duration,
    /// The timeout of each stage of a stop.
    #[serde(deserialize_with = "crate::time::bounded")]
    pub stop: Duration,
    /// The timeout of a monitor or probe.
    #[serde(deserialize_with = "crate::time::bounded")]
    pub monitor: Duration,
    /// The timeout of a clone notification. `None` selects the monitor timeout.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::time::bounded_option")]
    pub notify: Option<Duration>,
    /// The timeout of each half of a live migration. `None` selects the start timeout.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "crate::time::bounded_option")]
    pub migrate: Option<Duration>,
}

impl Default for OpTimeouts {
    fn default() -> Self {
        let minute = Duration::from_secs(60);
        OpTimeouts { start: minute, stop: minute, monitor: Duration::from_secs(20), notify: None, migrate: None }
    }
}

/// The definition of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceSpec {
    /// The name of the resource.
    pub id: ResourceId,
    /// The calling convention of the agent.
    pub class: AgentClass,
    /// The agent's name: `IPaddr`, `Filesystem`, `apache2` ...
    pub agent: String,
    /// The arguments that follow `::` in haresources.
    pub args: Vec<String>,
    /// The kind of the resource.
    pub kind: ResourceKind,
    /// The objects that the resource owns exclusively (R-TAKE-9): `address:10.0.0.50`, `device:/dev/sdb1`,
    /// `mount:/srv`, `script:NAME::ARGS`.
    #[serde(rename = "owns")]
    pub exclusive_objects: BTreeSet<String>,
    /// The timeouts of the resource's operations.
    pub timeouts: OpTimeouts,
    /// The monitor interval, or `None` if the resource is not monitored.
    #[serde(default, deserialize_with = "crate::time::bounded_option")]
    pub monitor: Option<Duration>,
    /// The response to a failed stop.
    pub on_stop_fail: OnStopFail,
    /// True if the network is probed for an address before the address is added (R-TAKE-6).
    #[serde(rename = "wire_check")]
    pub probe_before_add: bool,
    /// True if the configuration declares the resource as `data`. See [`ResourceSpec::holds_data`].
    #[serde(default, rename = "data", skip_serializing_if = "core::ops::Not::not")]
    pub is_declared_data: bool,
}

impl ResourceSpec {
    /// Returns the address if the resource is a virtual IP.
    pub fn address(&self) -> Option<&AddressSpec> {
        match &self.kind {
            ResourceKind::Address(spec) => Some(spec),
            _ => None,
        }
    }

    /// Returns the agent's name with its class, for display: `native:IPaddr`, `lsb:apache2`, `ocf:heartbeat:pgsql`.
    pub fn qualified_agent_name(&self) -> String {
        match ScriptName::parse(&self.agent) {
            ScriptName::Plain(name) => alloc::format!("{}:{name}", self.class),
            ScriptName::Ocf { .. } | ScriptName::Unit(_) => self.agent.clone(),
        }
    }
}

/// Resources that run together on one node: started in order, stopped in reverse.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSpec {
    /// The name of the group.
    pub id: GroupId,
    /// The configured nodes, in order of preference. All other nodes follow in the order of ha.cf.
    #[serde(rename = "preferred")]
    pub preferred_nodes: Vec<NodeName>,
    /// The resources in start order. The list is never empty.
    pub resources: Vec<ResourceSpec>,
}

/// Whether a group returns to its preferred node by itself. `legacy` is read as `On`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AutoFailback {
    /// Groups stay where they are (infinite stickiness).
    #[default]
    Off,
    /// Groups return to their preferred node when it is available again.
    On,
}

/// All configured groups and resources, as the cluster state stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceModel {
    /// The groups, in configuration order.
    pub groups: Vec<GroupSpec>,
    /// Whether groups return to their preferred nodes.
    pub auto_failback: AutoFailback,
    /// The nodes that vote but run no resources (R-LEDGER-2), in configuration order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub witnesses: Vec<NodeName>,
}

impl ResourceModel {
    /// Returns every resource together with its group.
    pub fn resources(&self) -> impl Iterator<Item = (&GroupSpec, &ResourceSpec)> {
        self.groups.iter().flat_map(|group| group.resources.iter().map(move |resource| (group, resource)))
    }

    /// Returns true if the node votes but runs no resources.
    pub fn is_witness(&self, node: &NodeName) -> bool {
        self.witnesses.contains(node)
    }

    /// Returns the group with the given id.
    pub fn group(&self, id: &GroupId) -> Option<&GroupSpec> {
        self.groups.iter().find(|group| &group.id == id)
    }

    /// Returns the resource with the given id, together with its group.
    pub fn resource(&self, id: &ResourceId) -> Option<(&GroupSpec, &ResourceSpec)> {
        self.resources().find(|(_, resource)| &resource.id == id)
    }
}
