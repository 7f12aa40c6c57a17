//! Every parameter of the agents that Hearth replaces, as of resource-agents 4.12, and what Hearth does with it.
//!
//! Which parameters select the real agent is part of the configuration digest. Moving a row between
//! [`Handling::is_native`] and the rest makes nodes of different releases disagree about an unchanged file.

use Handling::{Identity, Ignored, Policy, RealAgent, Switch};

/// The way in which Hearth handles a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    /// The native agent applies the parameter, and a change restarts the resource.
    Identity,
    /// The native agent applies the parameter, and a change does not restart the resource.
    Policy,
    /// The native agent behaves as if the parameter were off. Switching it on selects the real agent.
    Switch,
    /// Setting the parameter selects the real agent.
    RealAgent,
    /// The parameter has no effect, and `hearth check` warns about it.
    Ignored,
}

impl Handling {
    /// Returns true if the native agent runs whatever the value is.
    pub fn is_native(self) -> bool {
        matches!(self, Identity | Policy | Ignored)
    }
}

/// One parameter of a replaced agent.
#[derive(Clone, Copy, Debug)]
pub struct AgentParameterInfo {
    /// The name of the parameter, which is case-sensitive.
    pub name: &'static str,
    /// The way in which Hearth handles the parameter.
    pub handling: Handling,
    /// Details for the agent's metadata. For an ignored parameter, also the text of the warning.
    pub detail: &'static str,
}

/// An agent of `ocf:heartbeat` that Hearth replaces.
#[derive(Clone, Copy, Debug)]
pub struct ReplacedAgent {
    /// The agent's name without class and provider.
    pub name: &'static str,
    /// The agent's name in the cluster state if it runs natively. `None` means that the real agent always runs.
    pub native_name: Option<&'static str>,
    /// All parameters of the agent. The first one is the address or device.
    pub parameters: &'static [AgentParameterInfo],
}

const fn row(name: &'static str, handling: Handling, detail: &'static str) -> AgentParameterInfo {
    AgentParameterInfo { name, handling, detail }
}

const ARP_TIMING_NOTE: &str = "Hearth announces an address four times within 500 ms, then once a minute";
const ARP_BACKGROUND_NOTE: &str = "Hearth always announces an address in the background";
const ARP_SENDER_NOTE: &str = "Hearth sends the announcements itself";

const IP_PARAM: AgentParameterInfo = row("ip", Identity, "IPv4 or IPv6 address");
const NIC_PARAM: AgentParameterInfo = row("nic", Identity, "default: the interface whose network contains the address");
const PREFIX_PARAM: AgentParameterInfo =
    row("cidr_netmask", Identity, "prefix length or dotted mask; default: that of the network");
const NETMASK_PARAM: AgentParameterInfo = row("netmask", RealAgent, "old name of `cidr_netmask`");
const BROADCAST_PARAM: AgentParameterInfo =
    row("broadcast", Identity, "an address, `+` or `-`; `-` needs `cidr_netmask`");
const LABEL_PARAM: AgentParameterInfo = row("iflabel", Identity, "IPv4 only; a label in `nic` takes precedence");
const LVS_PARAM: AgentParameterInfo =
    row("lvs_support", Switch, "the native agent leaves the same address on `lo` in place");

const IPADDR_PARAMS: &[AgentParameterInfo] = &[
    IP_PARAM,
    NIC_PARAM,
    PREFIX_PARAM,
    NETMASK_PARAM,
    BROADCAST_PARAM,
    LABEL_PARAM,
    LVS_PARAM,
    row("local_start_script", RealAgent, ""),
    row("local_stop_script", RealAgent, ""),
    row("ARP_INTERVAL_MS", Ignored, ARP_TIMING_NOTE),
    row("ARP_REPEAT", Ignored, ARP_TIMING_NOTE),
    row("ARP_BACKGROUND", Ignored, ARP_BACKGROUND_NOTE),
    row("ARP_NETMASK", Ignored, ARP_SENDER_NOTE),
    row("OCF_CHECK_LEVEL", Switch, "the real monitor also pings the address"),
];

const IPADDR2_PARAMS: &[AgentParameterInfo] = &[
    IP_PARAM,
    NIC_PARAM,
    PREFIX_PARAM,
    NETMASK_PARAM,
    BROADCAST_PARAM,
    LABEL_PARAM,
    LVS_PARAM,
    row("lvs_ipv6_addrlabel", Switch, ""),
    row("lvs_ipv6_addrlabel_value", RealAgent, ""),
    row("mac", RealAgent, ""),
    row("clusterip_hash", RealAgent, "allows a clone"),
    row("unique_clone_address", Switch, "allows a clone; needs IPv4 and `globally-unique=true`"),
    row("arp_interval", Ignored, ARP_TIMING_NOTE),
    row("arp_count", Ignored, ARP_TIMING_NOTE),
    row("arp_count_refresh", Ignored, ARP_TIMING_NOTE),
    row("arp_bg", Ignored, ARP_BACKGROUND_NOTE),
    row("arp_sender", Ignored, ARP_SENDER_NOTE),
    row("send_arp_opts", Ignored, ARP_SENDER_NOTE),
    row("flush_routes", Switch, ""),
    row("run_arping", Ignored, "`wire_check` in ha.cf controls the check for a duplicate address"),
    row("nodad", Switch, "the native agent uses `wire_check` instead of the kernel's duplicate address detection"),
    row("noprefixroute", Switch, ""),
    row("preferred_lft", RealAgent, ""),
    row("network_namespace", RealAgent, ""),
];

const IPV6ADDR_PARAMS: &[AgentParameterInfo] =
    &[row("ipv6addr", Identity, "address, with or without `/PREFIX`"), PREFIX_PARAM, NIC_PARAM];

const FILESYSTEM_PARAMS: &[AgentParameterInfo] = &[
    row("device", Identity, "a path, a network share, `LABEL=`, `UUID=`, `-L`, `-U`, `--label` or `--uuid`"),
    row("directory", Identity, "created if it is missing"),
    row("fstype", Identity, "default: mount(8) detects it"),
    row("options", Identity, "as for mount(8)"),
    row("statusfile_prefix", Ignored, "only the real agent writes a status file, with `OCF_CHECK_LEVEL=20`"),
    row("run_fsck", Switch, "the native agent obeys `auto` and `no`; `force` selects the real agent"),
    row("fast_stop", Policy, "true: the stop gives up after 6 s; false: KILL after half of the stop timeout"),
    row("force_clones", Switch, "allows a clone of a local file system with a journal"),
    row("force_unmount", Policy, "false: no process is signalled, and a busy file system fails to stop"),
    row("OCF_CHECK_LEVEL", Switch, "the real monitor reads the device (10) or writes a status file (20)"),
];

const IPSRCADDR_PARAMS: &[AgentParameterInfo] = &[
    row("ipaddress", RealAgent, "the shipped script `IPsrcaddr::IP` needs no package"),
    row("cidr_netmask", RealAgent, ""),
    row("destination", RealAgent, ""),
    row("proto", RealAgent, ""),
    row("metric", RealAgent, ""),
    row("table", RealAgent, ""),
];

/// The agents that Hearth replaces, in the order of the manual.
pub const REPLACED_AGENTS: &[ReplacedAgent] = &[
    ReplacedAgent { name: "IPaddr", native_name: Some("IPaddr2"), parameters: IPADDR_PARAMS },
    ReplacedAgent { name: "IPaddr2", native_name: Some("IPaddr2"), parameters: IPADDR2_PARAMS },
    ReplacedAgent { name: "IPv6addr", native_name: Some("IPv6addr"), parameters: IPV6ADDR_PARAMS },
    ReplacedAgent { name: "Filesystem", native_name: Some("Filesystem"), parameters: FILESYSTEM_PARAMS },
    ReplacedAgent { name: "IPsrcaddr", native_name: None, parameters: IPSRCADDR_PARAMS },
];

impl ReplacedAgent {
    /// Returns the agent with a full name such as `ocf:heartbeat:IPaddr2`, if it can run natively.
    pub(crate) fn find(agent: &str) -> Option<&'static ReplacedAgent> {
        let name = agent.strip_prefix("ocf:heartbeat:")?;
        REPLACED_AGENTS.iter().find(|candidate| candidate.name == name && candidate.native_name.is_some())
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&'static AgentParameterInfo> {
        self.parameters.iter().find(|parameter| parameter.name == name)
    }

    /// Returns true if this setting selects the real agent.
    pub(super) fn needs_real_agent(&self, name: &str, value: &str) -> bool {
        let is_native = match self.parameter(name) {
            Some(parameter) => parameter.handling.is_native(),
            // An unknown parameter selects the real agent, because a newer version of that agent may support it. The
            // exception is a harmless parameter of another replaced agent, which was probably copied by mistake.
            None => REPLACED_AGENTS
                .iter()
                .filter_map(|other| other.parameter(name))
                .any(|parameter| matches!(parameter.handling, Policy | Ignored)),
        };
        !is_native && !is_off(value)
    }
}

/// Returns true for a value that asks for no extra behaviour.
pub(super) fn is_off(value: &str) -> bool {
    matches!(value.to_ascii_lowercase().as_str(), "" | "no" | "false" | "0" | "off" | "auto")
}

/// Returns true for exactly the values that the real agents take as true.
pub(super) fn is_true(value: &str) -> bool {
    matches!(value, "yes" | "true" | "1" | "YES" | "TRUE" | "True" | "ja" | "on" | "ON")
}
