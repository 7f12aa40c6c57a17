//! Addresses by name in heartbeats. A packet has room for some dozens of names, and a node may have hundreds: a heartbeat
//! that does not fit is not sent, and a healthy node counts as dead.

use hearth_cib::Record;
use hearth_types::ResourceId;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Bytes of names in one list: of 95 peers, and with two such lists, a heartbeat still fits into a packet.
const ROOM: usize = 1000;
/// Stands for every address. No resource has this name. An older daemon takes it for an unknown one, and waits longer.
const ALL: &str = "*";

/// The names, or, where there is no room for them, the word for all.
pub(crate) fn named<'a>(resources: impl Iterator<Item = &'a ResourceId> + Clone) -> Vec<ResourceId> {
    let mut length = 0;
    let fits = resources.clone().all(|id| {
        length += id.as_str().len() + 2;
        length <= ROOM
    });
    if fits { resources.cloned().collect() } else { vec![ALL.into()] }
}

/// Whether such a list stands for every address.
fn is_all(list: &[ResourceId]) -> bool {
    list.first().is_some_and(|id| id.as_str() == ALL)
}

/// Whether such a list names that address.
pub(crate) fn names(list: &[ResourceId], id: &ResourceId) -> bool {
    is_all(list) || list.contains(id)
}

/// Every name that such a list stands for, in their order.
pub(crate) fn spelt_out<'a>(record: &Record, list: &'a [ResourceId]) -> Cow<'a, [ResourceId]> {
    if !is_all(list) {
        return Cow::Borrowed(list);
    }
    let resources = record.model.groups.iter().flat_map(|group| &group.resources);
    let addresses = resources.filter(|spec| spec.address().is_some()).map(|spec| spec.id.clone());
    addresses.collect::<BTreeSet<ResourceId>>().into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hundreds_of_addresses_do_not_fit_into_a_heartbeat() {
        let ids = |count: u8| (0..count).map(|last| format!("192.168.100.{last}").as_str().into()).collect();
        let (some, many): (BTreeSet<ResourceId>, BTreeSet<ResourceId>) = (ids(50), ids(250));
        assert!(named(some.iter()).iter().eq(&some));
        assert!(names(&named(some.iter()), &"192.168.100.9".into()) && !names(&named(some.iter()), &"other".into()));
        let said = named(many.iter());
        assert_eq!(said.len(), 1);
        assert!(many.iter().all(|id| names(&said, id)));
        assert!(named([].iter()).is_empty() && !is_all(&[]));
    }
}
