//! How clients reach virtual IPs other than by ARP, and how they learn of a move.

use crate::report::{Report, error};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;
use hearth_model::graph::NodeCheck;
use hearth_types::{AddressSpec, GroupId, GroupSpec, ResourceId};
use serde::{Deserialize, Serialize};

/// The settings of `interface`, `garp_refresh`, `reset_clients`, `assigned::`, `probe::` and `everybody`. They are not
/// replicated: each node reads them from its own files.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Addressing {
    /// The virtual IPs whose clients are not reset after a move.
    pub without_reset: BTreeSet<ResourceId>,
    /// The providers, by the virtual IP that each one assigns.
    pub providers: BTreeMap<ResourceId, ProviderConfig>,
    /// The probe ports, each with the group that must be running.
    pub probes: BTreeMap<u16, GroupId>,
    /// The anycast addresses, with one entry for each haresources line that starts with `everybody`.
    pub anycast: Vec<AnycastConfig>,
    /// The interfaces that have another name on this node than in the files.
    #[serde(skip_serializing_if = "crate::InterfaceNames::is_empty")]
    pub interface_names: crate::InterfaceNames,
    /// The interval of additional announcements of the virtual IPs on this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub garp_refresh: Option<Duration>,
}

impl Addressing {
    /// Returns the addresses of all `everybody` lines.
    pub fn anycast_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.anycast.iter().flat_map(|line| &line.addresses).map(|address| address.ip)
    }

    /// Returns the number of virtual IPs that use the program of `provider`. They share the provider's rate limit.
    pub fn count_sharing_program(&self, provider: &ProviderConfig) -> u32 {
        self.providers.values().filter(|other| other.program == provider.program).count() as u32
    }

    /// Returns the number of providers, probe ports and anycast addresses. Each has a node attribute.
    pub fn attribute_count(&self) -> usize {
        self.providers.len() + self.probes.len() + self.anycast_addresses().count()
    }
}

/// The program that tells a cloud or hosting provider which node should receive the packets for one virtual IP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderConfig {
    /// The complete `assigned::` token as written in haresources.
    pub word: String,
    /// The virtual IP that the provider assigns.
    pub address: AddressSpec,
    /// A full path, the name of a script in resource.d, or `ocf:PROVIDER:TYPE`.
    pub program: String,
    /// The arguments that precede the subcommand, or the parameters of an OCF agent.
    pub args: Vec<String>,
    /// The longest time between two queries on the owner.
    pub interval: Duration,
    /// The timeout of the `where` subcommand.
    pub where_timeout: Duration,
    /// The timeout of the `take` subcommand, and the time after which a `take` that had no effect is repeated.
    pub take_timeout: Duration,
}

impl ProviderConfig {
    /// Returns the time between two queries on a standby node: an hour by default.
    pub fn standby_interval(&self) -> Duration {
        self.interval.saturating_mul(60)
    }
}

/// Addresses that every node has while its checks pass.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AnycastConfig {
    /// The anycast addresses, which are all configured on `lo`.
    pub addresses: Vec<AddressSpec>,
    /// The `needs::` checks that must pass for a node to have the addresses.
    pub checks: Vec<NodeCheck>,
}

/// One `reset_clients` line of ha.cf.
pub(crate) struct ResetClientsLine {
    pub(crate) is_on: bool,
    /// The virtual IP as written, with its location. `None` means all.
    pub(crate) subject: Option<(String, Range<usize>)>,
}

/// Returns the virtual IPs whose clients are not reset. A line that names an address outranks one that does not.
pub(crate) fn ips_without_reset(
    lines: &[ResetClientsLine],
    (groups, aliases): (&[GroupSpec], &crate::subject::GroupAliases),
    report: &mut Report,
) -> BTreeSet<ResourceId> {
    let addresses =
        || groups.iter().flat_map(|group| &group.resources).filter_map(|spec| Some((&spec.id, spec.address()?.ip)));
    let is_on = lines.iter().rfind(|line| line.subject.is_none()).is_none_or(|line| line.is_on);
    let mut excluded: BTreeSet<ResourceId> = addresses().filter(|_| !is_on).map(|(id, _)| id.clone()).collect();

    for (is_on, (name, span)) in lines.iter().filter_map(|line| Some((line.is_on, line.subject.as_ref()?))) {
        // A link-local address may be on several interfaces.
        let matches = crate::subject::resolve_resources(groups, aliases, name);
        let selected: Vec<_> =
            addresses().filter(|(id, ip)| matches.contains(*id) || name.parse() == Ok(*ip)).collect();
        if selected.is_empty() {
            let ips: Vec<String> = addresses().map(|(_, ip)| ip.to_string()).collect();
            let diagnostic = error("unknown-resource", span.clone(), format!("no group has the virtual IP `{name}`"));
            let diagnostic = diagnostic.help("write the address, or the name of its resource");
            report.push(diagnostic.suggest_closest(name, ips.iter().map(String::as_str)));
        }

        for (id, _) in selected {
            if is_on {
                excluded.remove(id);
            } else {
                excluded.insert(id.clone());
            }
        }
    }
    excluded
}
