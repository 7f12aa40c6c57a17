//! Encodes lists of virtual IPs for heartbeats. A packet has space for a few dozen names, but a node may have hundreds
//! of addresses. An oversized heartbeat would not be sent, and a healthy node would count as dead.

use hearth_cib::ClusterState;
use hearth_types::ResourceId;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The most bytes of names in one list. A heartbeat with two such lists and reports on 95 peers still fits into a
/// packet.
const MAX_ADDRESS_LIST_BYTES: usize = 1000;
/// The wildcard name that matches every virtual IP. No resource can have this name. An older daemon treats it as an
/// unknown resource, and waits longer.
const ALL_ADDRESSES_WILDCARD: &str = "*";

/// Returns the names of `resources`, or only the wildcard if they do not fit.
pub(crate) fn encode_address_list<'a>(resources: impl Iterator<Item = &'a ResourceId> + Clone) -> Vec<ResourceId> {
    let mut length = 0;
    let fits = resources.clone().all(|id| {
        length += id.as_str().len() + 2;
        length <= MAX_ADDRESS_LIST_BYTES
    });
    if fits { resources.cloned().collect() } else { vec![ALL_ADDRESSES_WILDCARD.into()] }
}

/// Returns true if an encoded address list is the wildcard, which matches every virtual IP.
fn is_wildcard(list: &[ResourceId]) -> bool {
    list.first().is_some_and(|id| id.as_str() == ALL_ADDRESSES_WILDCARD)
}

/// Returns true if an encoded list includes the address `id`.
pub(crate) fn address_list_contains(list: &[ResourceId], id: &ResourceId) -> bool {
    is_wildcard(list) || list.contains(id)
}

/// Returns the addresses in an encoded list. The wildcard expands to all virtual IPs of the cluster state, sorted by
/// name.
pub(crate) fn expand_address_list<'a>(state: &ClusterState, list: &'a [ResourceId]) -> Cow<'a, [ResourceId]> {
    if !is_wildcard(list) {
        return Cow::Borrowed(list);
    }
    let resources = state.model.groups.iter().flat_map(|group| &group.resources);
    let addresses = resources.filter(|spec| spec.address().is_some()).map(|spec| spec.id.clone());
    addresses.collect::<BTreeSet<ResourceId>>().into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_address_list_becomes_a_wildcard() {
        let ids = |count: u8| (0..count).map(|last| format!("192.168.100.{last}").as_str().into()).collect();
        let (few, many): (BTreeSet<ResourceId>, BTreeSet<ResourceId>) = (ids(50), ids(250));
        assert!(encode_address_list(few.iter()).iter().eq(&few));
        assert!(
            address_list_contains(&encode_address_list(few.iter()), &"192.168.100.9".into())
                && !address_list_contains(&encode_address_list(few.iter()), &"other".into())
        );
        let encoded = encode_address_list(many.iter());
        assert_eq!(encoded.len(), 1);
        assert!(many.iter().all(|id| address_list_contains(&encoded, id)));
        assert!(encode_address_list([].iter()).is_empty() && !is_wildcard(&[]));
    }
}
