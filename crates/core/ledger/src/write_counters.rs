//! The write counters that a node remembers, by which a rolled-back disk is detected.

use crate::durable::DurableState;
use crate::storage::WRITE_COUNTERS_KEY;
use hearth_types::{Incarnation, NodeIdentity};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The write counters of this node and its peers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WriteCounters {
    /// The write counter of the local disk when this incarnation started.
    pub at_start: u64,
    pub(crate) peer_counters: BTreeMap<NodeIdentity, (u64, Incarnation)>,
    pub(crate) is_dirty: bool,
}

impl WriteCounters {
    /// Loads the counters from the stored state. An unreadable note is treated as absent.
    pub(crate) fn read(durable: &DurableState) -> WriteCounters {
        let peer_counters =
            durable.notes.get(WRITE_COUNTERS_KEY).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        WriteCounters { at_start: durable.write_counter, peer_counters, is_dirty: false }
    }

    pub(crate) fn forget_all(&mut self, durable: &mut DurableState) {
        self.peer_counters.clear();
        self.is_dirty = false;
        durable.notes.remove(WRITE_COUNTERS_KEY);
    }
}
