//! Maps the addresses on virtual MACs to the interfaces that connect them to the network (R-LEASE-16).

use hearth_net::{AddressAgent, Carrier, NetworkSnapshot};
use hearth_types::{AddressSpec, ResourceSpec, VirtualMac};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The virtual MACs of the cluster state.
#[derive(Default)]
pub(super) struct VirtualMacs {
    by_name: BTreeMap<String, VirtualMac>,
    /// True if a site's own script creates the interfaces, so the agent must leave them alone.
    is_scripted: bool,
}

impl VirtualMacs {
    pub(super) fn set_resources(&mut self, resources: &[ResourceSpec], agent: &AddressAgent) {
        self.by_name =
            resources.iter().filter_map(ResourceSpec::virtual_mac).map(|mac| (mac.name.clone(), mac)).collect();
        self.set_scripted(self.is_scripted, agent);
    }

    pub(super) fn set_scripted(&mut self, is_scripted: bool, agent: &AddressAgent) {
        self.is_scripted = is_scripted;
        agent.set_virtual_macs(self.by_name.values().filter(|_| !is_scripted).cloned());
    }

    /// Returns `address` with the interface that is used for carrier detection and probes. For an address on a virtual
    /// MAC, that is the parent interface, which also exists on a standby. If an operator has set the virtual MAC down,
    /// the address is returned unchanged.
    ///
    /// # Errors
    /// Fails if the virtual MAC cannot be created on this node.
    pub(super) fn resolve_physical_interface<'a>(
        &self,
        address: &'a AddressSpec,
        snapshot: &NetworkSnapshot,
        agent: &AddressAgent,
    ) -> anyhow::Result<Cow<'a, AddressSpec>> {
        match self.for_address(address) {
            Some(spec) if agent.is_name_taken(spec, snapshot) => {
                anyhow::bail!("another interface has the name of the virtual MAC {}", spec.name)
            }
            Some(spec) if self.is_scripted || snapshot.link(&spec.name).is_none_or(|link| link.is_up()) => {
                Ok(Cow::Owned(AddressSpec { interface: Some(spec.parent.clone()), ..address.clone() }))
            }
            _ => Ok(Cow::Borrowed(address)),
        }
    }

    /// Returns true if `interface` is a virtual MAC that was only being created or deleted when it reported no carrier.
    pub(super) fn is_changing(&self, interface: &str, snapshot: &NetworkSnapshot) -> bool {
        let has_no_carrier = || snapshot.link(interface).is_some() && snapshot.carrier(interface) == Carrier::Down;
        self.by_name.contains_key(interface) && !has_no_carrier()
    }

    /// Returns the names of the virtual MACs and of their parents.
    pub(super) fn interfaces(&self) -> impl Iterator<Item = &str> {
        self.by_name.values().flat_map(|spec| [spec.name.as_str(), spec.parent.as_str()])
    }

    pub(super) fn for_address(&self, address: &AddressSpec) -> Option<&VirtualMac> {
        self.by_name.get(address.interface.as_ref()?)
    }
}
