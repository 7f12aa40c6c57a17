//! The native agent of `VirtualMAC`: a macvlan interface, and the kernel settings that it depends on.
//!
//! Rule R-LEASE-16: The interface passes packets only while the address gate is open for one of its virtual IPs.
//! Otherwise a frozen node could teach the switch that the MAC address is still on its port.

use super::{AddressAgent, to_outcome};
use crate::link::{Link, NetworkSnapshot};
use crate::link_request::send_link_request;
use crate::netlink::CREATE;
use crate::sysctl::{self, BorrowedSettings};
use anyhow::{Context, Result, anyhow, bail};
use hearth_types::{AddressSpec, OpAction, OpOutcome, VirtualMac};
use std::collections::BTreeMap;
use std::io;
use std::sync::{MutexGuard, PoisonError};

const MACVLAN_KIND: &str = "macvlan";
/// `IFLA_MACVLAN_MODE` and `MACVLAN_MODE_VEPA` of linux/if_link.h. In private mode, the parent would not receive the multicast
/// frames that another node sends from the same MAC address, and would miss the owner's response to an IPv6 address probe.
const VEPA_MODE: (u16, u32) = (1, 2);
/// The values of `rp_filter`.
const RP_FILTER_STRICT: u32 = 1;
const RP_FILTER_LOOSE: u32 = 2;

/// The virtual MACs that the agent knows, by interface name.
#[derive(Debug, Default)]
pub(super) struct VirtualMacs {
    configured: BTreeMap<String, VirtualMac>,
    /// The virtual MACs that were started or found on this node. Only these are repaired, because otherwise two nodes
    /// could have the same MAC address.
    started: BTreeMap<String, VirtualMac>,
}

impl AddressAgent {
    /// Replaces the list of the cluster's virtual MACs.
    pub fn set_virtual_macs(&self, specs: impl IntoIterator<Item = VirtualMac>) {
        self.virtual_macs().configured = specs.into_iter().map(|spec| (spec.name.clone(), spec)).collect();
    }

    /// Runs one operation on a virtual MAC. A stop blocks for some tens of milliseconds.
    pub fn run_virtual_mac(&self, action: OpAction, spec: &VirtualMac) -> OpOutcome {
        to_outcome(match action {
            OpAction::Start => self.start_virtual_mac(spec).map(|()| true),
            OpAction::Stop => self.stop_virtual_mac(spec).map(|()| true),
            OpAction::Probe | OpAction::Monitor => self.inspect_virtual_mac(action, spec),
            _ => Ok(true),
        })
    }

    /// Restores the settings of the started virtual MACs, and returns the errors. udev applies the files of sysctl.d to every
    /// new interface shortly after it appears.
    pub fn restore_virtual_mac_settings(&self) -> Vec<String> {
        let virtual_macs = self.virtual_macs();
        let errors = virtual_macs
            .started
            .values()
            .filter_map(|spec| apply_sysctl_settings(spec, &mut self.borrowed_settings()).err());
        errors.map(|error| format!("{error:#}")).collect()
    }

    /// Returns true if another interface has the name of this virtual MAC, so that it cannot start.
    pub fn is_name_taken(&self, spec: &VirtualMac, snapshot: &NetworkSnapshot) -> bool {
        let virtual_macs = self.virtual_macs();
        let is_ours = |link| {
            is_virtual_mac_link(link, spec)
                || virtual_macs.started.get(&spec.name).is_some_and(|started| is_virtual_mac_link(link, started))
        };
        virtual_macs.configured.contains_key(&spec.name) && snapshot.link(&spec.name).is_some_and(|link| !is_ours(link))
    }

    /// Returns the parent of `link` if it is a virtual MAC.
    pub(crate) fn virtual_mac_parent<'a>(&self, link: &Link, snapshot: &'a NetworkSnapshot) -> Option<&'a Link> {
        let parent = snapshot.macvlan_parent(link)?;
        let virtual_macs = self.virtual_macs();
        (virtual_macs.configured.contains_key(&link.name) || virtual_macs.started.contains_key(&link.name))
            .then_some(parent)
    }

    /// Creates the interface of an address again if it is a started virtual MAC that another program has deleted.
    pub(super) fn restore_interface(&self, address: &AddressSpec) -> Result<()> {
        let started = address.interface.as_ref().and_then(|name| self.virtual_macs().started.get(name).cloned());
        match started {
            Some(spec) if self.snapshot()?.link(&spec.name).is_none() => self.start_virtual_mac(&spec),
            _ => Ok(()),
        }
    }

    fn virtual_macs(&self) -> MutexGuard<'_, VirtualMacs> {
        self.virtual_macs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start_virtual_mac(&self, spec: &VirtualMac) -> Result<()> {
        let VirtualMac { name, parent, .. } = spec;
        let snapshot = self.snapshot()?;
        let lower = snapshot.link(parent).with_context(|| format!("this node has no interface {parent}"))?;

        match snapshot.link(name) {
            Some(link) if is_virtual_mac_link(link, spec) => {}
            Some(_) => {
                bail!(
                    "an interface {name} already exists with another type or MAC address, so it is left alone. Choose \
                     another name, or, if nothing else needs it, run `ip link delete {name}`"
                );
            }
            None => create_macvlan(spec, lower.index).map_err(|error| match error.raw_os_error() {
                Some(libc::EOPNOTSUPP) => anyhow!("cannot create {name}: install the kernel module {MACVLAN_KIND}"),
                _ => anyhow!("the kernel refused to create {name} on {parent}: {error}"),
            })?,
        }

        apply_sysctl_settings(spec, &mut self.borrowed_settings())?;
        send_link_request(libc::RTM_SETLINK, 0, libc::IFF_UP as u32, name, |_| {})
            .with_context(|| format!("cannot bring {name} up"))?;
        self.virtual_macs().started.insert(name.clone(), spec.clone());
        Ok(())
    }

    fn stop_virtual_mac(&self, spec: &VirtualMac) -> Result<()> {
        self.virtual_macs().started.retain(|_, started| started != spec);
        if self.snapshot()?.link(&spec.name).is_some_and(|link| is_virtual_mac_link(link, spec))
            && let Err(error) = send_link_request(libc::RTM_DELLINK, 0, 0, &spec.name, |_| {})
            && error.raw_os_error() != Some(libc::ENODEV)
        {
            bail!("cannot delete {}: {error}", spec.name);
        }

        let virtual_macs = self.virtual_macs();
        let is_parent_needed = virtual_macs.started.values().any(|other| other.parent == spec.parent);
        self.borrowed_settings().restore(|interface, name| {
            interface == spec.name || (interface == spec.parent && name.starts_with("arp_") && !is_parent_needed)
        });
        Ok(())
    }

    fn inspect_virtual_mac(&self, action: OpAction, spec: &VirtualMac) -> Result<bool> {
        let snapshot = self.snapshot()?;
        let Some(link) = snapshot.link(&spec.name).filter(|link| is_virtual_mac_link(link, spec)) else {
            return Ok(false);
        };
        self.virtual_macs().started.insert(spec.name.clone(), spec.clone());
        let settings = apply_sysctl_settings(spec, &mut self.borrowed_settings());
        match action {
            OpAction::Monitor if !link.is_up() => bail!("{} is down", spec.name),
            OpAction::Monitor => settings.map(|()| true),
            _ => Ok(true),
        }
    }
}

fn is_virtual_mac_link(link: &Link, spec: &VirtualMac) -> bool {
    link.kind.as_deref() == Some(MACVLAN_KIND) && link.mac() == Some(spec.mac)
}

fn create_macvlan(spec: &VirtualMac, parent: u32) -> io::Result<()> {
    send_link_request(libc::RTM_NEWLINK, CREATE | libc::NLM_F_EXCL as u16, 0, &spec.name, |message| {
        message.attribute(libc::IFLA_LINK, &parent.to_ne_bytes());
        message.attribute(libc::IFLA_ADDRESS, &spec.mac);
        message.nest(libc::IFLA_LINKINFO, |info| {
            info.text(libc::IFLA_INFO_KIND, MACVLAN_KIND);
            info.nest(libc::IFLA_INFO_DATA, |data| data.attribute(VEPA_MODE.0, &VEPA_MODE.1.to_ne_bytes()));
        });
    })
}

fn apply_sysctl_settings(VirtualMac { name, parent, .. }: &VirtualMac, borrowed: &mut BorrowedSettings) -> Result<()> {
    // Each interface must use only its own addresses in ARP, or neighbours would learn the other one's MAC address for them.
    for interface in [name, parent] {
        borrowed.require(interface, "arp_ignore", 1, sysctl::hides_other_addresses)?;
        borrowed.require(interface, "arp_announce", 2, |current| current >= 2)?;
    }

    // Requests arrive on the virtual MAC, but the routes back to the clients use the parent.
    sysctl::set("ipv4", name, "arp_filter", 0)?;
    if sysctl::read("ipv4", "all", "rp_filter")?.max(sysctl::read("ipv4", name, "rp_filter")?) == Some(RP_FILTER_STRICT)
    {
        sysctl::set("ipv4", name, "rp_filter", RP_FILTER_LOOSE)?;
    }

    // Addresses that are derived from the MAC address would be the same on every node, and would have no lease.
    sysctl::set("ipv6", name, "addr_gen_mode", 1)?;
    sysctl::set("ipv6", name, "accept_ra", 0)?;

    // A gateway must forward what its clients send to the virtual MAC.
    for family in ["ipv4", "ipv6"] {
        sysctl::raise_to_minimum(family, name, "forwarding", sysctl::read(family, parent, "forwarding")?.unwrap_or(0))?;
    }
    Ok(())
}
