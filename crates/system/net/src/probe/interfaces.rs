//! The prober's view of the interfaces.

use super::ProbeWorker;
use crate::link::{Link, NetworkSnapshot};
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

impl<K> ProbeWorker<K> {
    /// Returns the interfaces, after confirming the carrier of those that are probed. The kernel reports the loss of a
    /// carrier up to a second late, and silence on such an interface must not count as evidence (R-TAKE-6).
    pub(super) fn read_interfaces(&self) -> io::Result<Arc<NetworkSnapshot>> {
        let snapshot = self.cache.snapshot()?;
        let names: BTreeSet<&str> =
            self.target_states.iter().filter_map(|state| state.target.interface.as_deref()).collect();
        let ports: BTreeSet<u32> =
            names.into_iter().filter_map(|name| Some(snapshot.carrier_source(snapshot.link(name)?)?.index)).collect();
        for index in ports {
            if !Link::query(&self.netlink, index)?.is_some_and(|port| port.has_lower_up()) {
                return NetworkSnapshot::read_with(&self.netlink).map(Arc::new);
            }
        }
        Ok(snapshot)
    }
}
