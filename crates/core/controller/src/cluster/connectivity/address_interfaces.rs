//! Maps each virtual IP to the interface on which this node serves it.

use hearth_types::ResourceId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

type InterfaceByAddress = BTreeMap<ResourceId, Option<String>>;

/// The interface of each virtual IP, or `None` if this node has no suitable one.
///
/// There is also an index by interface. Hundreds of addresses share a few interfaces, and the check at each heartbeat
/// has the same result for all addresses of one interface.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "InterfaceByAddress", into = "InterfaceByAddress")]
pub(super) struct AddressInterfaces {
    by_address: InterfaceByAddress,
    by_interface: BTreeMap<Option<String>, BTreeSet<ResourceId>>,
}

impl AddressInterfaces {
    /// Sets the interface of a virtual IP. Returns true if that is a change.
    pub(super) fn insert(&mut self, resource: ResourceId, interface: Option<String>) -> bool {
        match self.by_address.get(&resource) {
            Some(current) if *current == interface => return false,
            Some(old) => {
                if let Some(others) = self.by_interface.get_mut(old) {
                    others.remove(&resource);
                }
            }
            None => {}
        }
        self.by_interface.entry(interface.clone()).or_default().insert(resource.clone());
        self.by_address.insert(resource, interface);
        true
    }

    pub(super) fn get(&self, resource: &ResourceId) -> Option<&str> {
        self.by_address.get(resource)?.as_deref()
    }

    /// Returns each interface with its virtual IPs.
    pub(super) fn interfaces(&self) -> impl Iterator<Item = (Option<&str>, &BTreeSet<ResourceId>)> {
        self.by_interface.iter().map(|(interface, resources)| (interface.as_deref(), resources))
    }

    /// Returns the virtual IPs of one interface.
    pub(super) fn addresses_on(&self, interface: &str) -> impl Iterator<Item = &ResourceId> {
        self.interfaces().filter(move |(name, _)| *name == Some(interface)).flat_map(|(_, resources)| resources)
    }
}

impl From<InterfaceByAddress> for AddressInterfaces {
    fn from(interfaces: InterfaceByAddress) -> AddressInterfaces {
        let mut result = AddressInterfaces::default();
        for (resource, interface) in interfaces {
            result.insert(resource, interface);
        }
        result
    }
}

impl From<AddressInterfaces> for InterfaceByAddress {
    fn from(interfaces: AddressInterfaces) -> InterfaceByAddress {
        interfaces.by_address
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_belongs_to_exactly_one_interface() {
        let mut interfaces =
            AddressInterfaces::from(InterfaceByAddress::from([("a".into(), Some("eth0".into())), ("b".into(), None)]));
        assert!(
            !interfaces.insert("a".into(), Some("eth0".into())) && interfaces.insert("a".into(), Some("eth1".into()))
        );
        assert!(interfaces.insert("b".into(), Some("eth1".into())));
        assert_eq!((interfaces.get(&"a".into()), interfaces.get(&"c".into())), (Some("eth1"), None));
        assert!(
            interfaces.addresses_on("eth1").eq([&ResourceId::from("a"), &"b".into()])
                && interfaces.addresses_on("eth0").next().is_none()
        );
        assert_eq!(interfaces.interfaces().map(|(_, resources)| resources.len()).sum::<usize>(), 2);
        assert_eq!(InterfaceByAddress::from(interfaces).len(), 2);
    }
}
