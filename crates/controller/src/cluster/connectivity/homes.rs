//! On which interface this machine serves each address.

use hearth_types::ResourceId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

type ByAddress = BTreeMap<ResourceId, Option<String>>;

/// None: on none that it has. Hundreds of addresses are on a few interfaces, and what is judged at every heartbeat is the same
/// for all of one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "ByAddress", into = "ByAddress")]
pub(super) struct Homes {
    by_address: ByAddress,
    by_interface: BTreeMap<Option<String>, BTreeSet<ResourceId>>,
}

impl Homes {
    /// True if it is news.
    pub(super) fn put(&mut self, resource: ResourceId, interface: Option<String>) -> bool {
        match self.by_address.get(&resource) {
            Some(known) if *known == interface => return false,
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

    /// The addresses of each interface.
    pub(super) fn interfaces(&self) -> impl Iterator<Item = (Option<&str>, &BTreeSet<ResourceId>)> {
        self.by_interface.iter().map(|(interface, resources)| (interface.as_deref(), resources))
    }

    /// The addresses of that interface.
    pub(super) fn on(&self, interface: &str) -> impl Iterator<Item = &ResourceId> {
        self.interfaces().filter(move |(name, _)| *name == Some(interface)).flat_map(|(_, resources)| resources)
    }
}

impl From<ByAddress> for Homes {
    fn from(homes: ByAddress) -> Homes {
        let mut all = Homes::default();
        for (resource, interface) in homes {
            all.put(resource, interface);
        }
        all
    }
}

impl From<Homes> for ByAddress {
    fn from(homes: Homes) -> ByAddress {
        homes.by_address
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_on_one_interface() {
        let mut homes = Homes::from(ByAddress::from([("a".into(), Some("eth0".into())), ("b".into(), None)]));
        assert!(!homes.put("a".into(), Some("eth0".into())) && homes.put("a".into(), Some("eth1".into())));
        assert!(homes.put("b".into(), Some("eth1".into())));
        assert_eq!((homes.get(&"a".into()), homes.get(&"c".into())), (Some("eth1"), None));
        assert!(homes.on("eth1").eq([&ResourceId::from("a"), &"b".into()]) && homes.on("eth0").next().is_none());
        assert_eq!(homes.interfaces().map(|(_, resources)| resources.len()).sum::<usize>(), 2);
        assert_eq!(ByAddress::from(homes).len(), 2);
    }
}
