//! Encodes lists of virtual IPs for heartbeats. A packet has space for a few dozen names, but a node may have hundreds
//! of addresses. An oversized heartbeat would not be sent, and a healthy node would count as dead.

use hearth_cib::ClusterState;
use hearth_types::{ResourceId, ResourceSpec};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The most bytes of names in one list. A heartbeat with two such lists and reports on 95 peers still fits into a
/// packet.
const MAX_ADDRESS_LIST_BYTES: usize = 1000;
/// The wildcard name that matches every virtual IP. No resource can have this name.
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

/// Cuts the name of each script after its first `::`, because heartbeats are not encrypted and an argument may be a password.
pub(crate) fn without_arguments(
    resources: BTreeSet<ResourceId>,
    scripts: &BTreeSet<ResourceId>,
) -> BTreeSet<ResourceId> {
    resources.into_iter().map(|id| script_prefix(&id).filter(|_| scripts.contains(&id)).unwrap_or(id)).collect()
}

fn script_prefix(id: &ResourceId) -> Option<ResourceId> {
    Some(id.as_str()[..id.as_str().find("::")? + 2].into())
}

/// Returns true if an encoded address list is the wildcard, which matches every virtual IP.
fn is_wildcard(list: &[ResourceId]) -> bool {
    list.first().is_some_and(|id| id.as_str() == ALL_ADDRESSES_WILDCARD)
}

/// Returns true if an encoded list includes the address `id`.
pub(crate) fn address_list_contains(list: &[ResourceId], id: &ResourceId) -> bool {
    is_wildcard(list) || list.contains(id)
}

/// Returns the resources in an encoded list, sorted by name. The wildcard stands for all virtual IPs of the cluster state, and
/// a name that [`without_arguments`] has cut for all resources of that script.
pub(crate) fn expand_address_list<'a>(state: &ClusterState, list: &'a [ResourceId]) -> Cow<'a, [ResourceId]> {
    if !is_wildcard(list) && !list.iter().any(|id| id.as_str().ends_with("::")) {
        return Cow::Borrowed(list);
    }
    let is_listed = |spec: &&ResourceSpec| match spec.address() {
        Some(_) => address_list_contains(list, &spec.id),
        None => list.contains(&spec.id) || script_prefix(&spec.id).is_some_and(|prefix| list.contains(&prefix)),
    };
    let resources = state.model.groups.iter().flat_map(|group| &group.resources).filter(is_listed);
    resources.map(|spec| spec.id.clone()).collect::<BTreeSet<ResourceId>>().into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a node that lacks a script broadcasts the script's password.
    #[test]
    fn a_missing_script_is_named_without_its_arguments() {
        let ids = |names: &[&str]| names.iter().map(|name| ResourceId::from(*name)).collect::<BTreeSet<_>>();
        let named =
            without_arguments(ids(&["share::ops::walnut", "web", "fd00::5"]), &ids(&["share::ops::walnut", "web"]));
        assert_eq!(named, ids(&["share::", "web", "fd00::5"]));
    }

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
